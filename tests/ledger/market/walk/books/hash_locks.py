"""The book of hash locks: once its secret is revealed, only the beneficiary can give one up."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from p2pledger.ledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.primitives.market.escrow import FulfilEscrow, ReturnEscrow
from tests.ledger.market.walk.books.records import Block


@dataclass
class HashLocks:
    """``revealed`` has the secrets of the hash locks that wait for delivery."""

    counts: Counter[str]
    revealed: dict[bytes, bytes] = field(default_factory=dict)

    def block(self, block: Block) -> Iterator[str]:
        for act in block.operations if block.rules_version >= 5 else ():
            if isinstance(act, FulfilEscrow) and act.preimage and block.after.row(EscrowRow, act.escrow).preimage_hash:
                self.revealed.setdefault(act.escrow, act.preimage)
            elif isinstance(act, ReturnEscrow):
                self.revealed.pop(act.escrow, None)
        for identifier, secret in list(self.revealed.items()):
            row = block.after.row(EscrowRow, identifier)
            if row.preimage != secret:
                yield f"hash lock {identifier.hex()[:8]} does not record its secret"
            if row.status is EscrowStatus.OPEN:
                continue
            del self.revealed[identifier]
            self.counts["hash locks: claims that ended"] += row.is_claimed
            if row.status is not EscrowStatus.FULFILLED and row.amount:  # A reorganisation may leave nothing.
                yield f"hash lock {identifier.hex()[:8]} went back to its owner after its secret was revealed"
