"""Finds the instructions that their senders marked as securities financing. The ledger does not store that."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from p2pledger.services.iso20022.elements import FINANCING_TYPES
from p2pledger.services.iso20022.inbox import Inbox, inbox_path
from p2pledger.services.iso20022.incoming import entered_request


@contextmanager
def financing_test(directory: Path, network_id: bytes) -> Iterator[Callable[[Sequence[bytes]], bool]]:
    """Yield a function that says whether the instructions of a trade are a loan, a repo or a move of collateral.

    That is so if at least one instruction came as a message, and all these messages have a financing transaction type.
    Financing is left out of transaction reports, so one side's message must not override the other's.
    """
    if not inbox_path(directory, network_id).exists():
        yield lambda instructions: False
        return
    with closing(Inbox(directory, network_id)) as inbox:

        def is_financing(instructions: Sequence[bytes]) -> bool:
            origins = filter(None, map(inbox.origin_of, instructions))
            types = {entered_request(inbox.body(origin.number)).transaction_type for origin in origins}
            return bool(types) and types <= set(FINANCING_TYPES.split())

        yield is_financing
