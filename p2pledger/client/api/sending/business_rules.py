"""Refuses business on a network whose rules are retired (``primitives/chain/retired_rules.py``).

Every tool sends through ``Submissions``, which applies this check. Services also make it when they start, and so
does business that takes another way: RSCoin's notes and the load generator.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.queries import decode_reply
from p2pledger.primitives.chain.retired_rules import is_retired, refuse_business
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.queries import CLOCK_QUERY, ClockAnswer
from p2pledger.primitives.schema.schemas import Operation

_UPGRADE_OPERATIONS: Final = frozenset(
    {"Propose", "CastVote", "WithdrawProposal", "Decree", "ActivateRules"}
    | {"SetValidators", "ReplaceNodeKey", "Report", "AttestLatency", "Stake", "Unstake"}  # These keep a quorum,
    | {"SetPolicy", "StartRecovery", "OrderRecovery", "CancelRecovery", "Pay"}  # and these a voter's keys and fees.
)
"""The operations that a network may need to reach newer rules. Their names save importing their modules."""


async def fetch_rules_version(client: Queries) -> int:
    """Return the rules version of the next block."""
    if client.genesis.rules == NEWEST_RULES:
        return NEWEST_RULES
    return decode_reply(ClockAnswer, CLOCK_QUERY, await client.query(CLOCK_QUERY)).rules_version


async def require_business_rules(client: Queries) -> None:
    """Raise InvalidInput ``old_rules``, with the command that upgrades the network, if its rules are retired."""
    if is_retired(client.genesis.rules) and is_retired(await fetch_rules_version(client)):
        await client.final_height()  # A node that lags states its rules unchecked. This waits for it, or leaves it.
        refuse_business(await fetch_rules_version(client))


def is_business(operations: Iterable[Operation]) -> bool:
    return any(type(each).__name__ not in _UPGRADE_OPERATIONS for each in operations)


def operations_in(transactions: Iterable[bytes]) -> Iterator[Operation]:
    """Yield the operations of signed transactions. Malformed ones are left for the node to refuse."""
    for signed in transactions:
        with suppress(PeerFault):
            yield from SignedTransaction.decode(signed, limit_bytes=len(signed)).transaction.operations
