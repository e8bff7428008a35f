"""Checks a hash lock's beneficiary on a network whose rules do not."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final, cast

from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.reasons import Reason

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.chain.transactions import Operation
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.market.escrow import OpenEscrow

OPEN_ESCROW: Final = "OpenEscrow"
"""The operation is recognised by name, to avoid importing its module."""
_BARS: Final = (Reason.INELIGIBLE, Reason.HOLDER_LIMIT, Reason.NOT_PERMITTED)


async def require_deliverable(client: Client, operations: Sequence[Operation], keypairs: Sequence[Keypair]) -> None:
    """Raise InvalidInput, with the ledger's reason as its code, if a new hash lock could be claimed but not delivered.

    The node rehearses the opening and fulfilment of an escrow without the lock, in a transaction that it cannot submit.
    """
    escrows = [cast("OpenEscrow", each) for each in operations if type(each).__name__ == OPEN_ESCROW]
    locks = [each for each in escrows if each.preimage_hash]
    if not locks or await client.signing_clock.is_in_force(Gate.ESCROWS_CHECK_BENEFICIARY):
        return
    from p2pledger.primitives.market.escrow import FulfilEscrow

    for lock in locks:
        unlocked = replace(lock, preimage_hash=b"", signers=(), threshold=0, after_ms=1, after_height=0)
        trial = replace(await client.draft((unlocked, FulfilEscrow(lock.id, ())), lock.account), valid_until=0)
        for line in (await client.rehearse([trial.sign(keypairs)], client.signing_clock.now_ms())).lines:
            if line.operation == 1 and line.code in _BARS:
                raise InvalidInput(
                    "the beneficiary may not receive these units, so the hash lock was not opened",
                    why=line.rule,
                    code=Reason(line.code).title,
                )
