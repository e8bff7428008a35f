"""The book of hash locks: once its secret is revealed, only the beneficiary can give one up."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from hashlib import sha256

from p2pledger.market.conditions.parties import same_party
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus
from p2pledger.primitives.market.escrow import FulfilEscrow, ReturnEscrow
from p2pledger.primitives.text.dates import DAY_MS
from tests.market.walk.books.records import Block


def _deferred_proofs(block: Block) -> Iterator[FulfilEscrow]:
    """Yield the timely proofs in deferred transactions, for which the beneficiary needs nobody's consent."""
    for transaction in block.deferred:
        for act in transaction.operations:
            row = block.after.row(EscrowRow, act.escrow) if isinstance(act, FulfilEscrow) else None
            if row is None or row.status is not EscrowStatus.OPEN:
                continue
            payer = transaction.fee_payer
            is_owner = [same_party(books, payer, row.account) for books in (block.before, block.after)]
            if payer != row.beneficiary and all(is_owner):
                continue
            is_timely = row.after_ms <= block.time_ms <= row.expires_ms and row.opened_ms < block.time_ms
            is_proved = is_timely and sha256(act.preimage).digest() == row.preimage_hash
            # The records lack the signatures and the height, so for these conditions a claim is only allowed.
            may_claim = row.threshold <= (row.beneficiary in row.signers) and act.preimage == row.preimage
            if (is_proved and not (row.threshold or row.after_height or any(is_owner))) or (
                may_claim and row.is_claimed
            ):
                yield act


@dataclass
class HashLocks:
    """``revealed`` has the secrets of the hash locks that wait for delivery, and ``delivered`` their deadlines."""

    counts: Counter[str]
    revealed: dict[bytes, bytes] = field(default_factory=dict)
    delivered: dict[bytes, int] = field(default_factory=dict)

    def block(self, block: Block) -> Iterator[str]:
        for act in block.operations if block.rules_version >= 5 else ():
            if isinstance(act, FulfilEscrow) and act.preimage and block.after.row(EscrowRow, act.escrow).preimage_hash:
                self.revealed.setdefault(act.escrow, act.preimage)
            elif isinstance(act, ReturnEscrow):
                self.revealed.pop(act.escrow, None)
        for act in _deferred_proofs(block) if block.rules_version >= 5 else ():
            self.counts["hash locks: secrets in deferred transactions"] += 1
            self.revealed.setdefault(act.escrow, act.preimage)
        for identifier, _, row in block.changed(EscrowRow):
            if row and row.is_claimed and row.status is EscrowStatus.OPEN and identifier not in self.revealed:
                yield f"hash lock {identifier.hex()[:8]} is claimed without a proof"
        self.delivered = {key: until_ms for key, until_ms in self.delivered.items() if block.time_ms <= until_ms}
        for identifier in self.delivered:
            if block.after.row(EscrowRow, identifier) is None:
                yield f"hash lock {identifier.hex()[:8]} retired with its secret before its deadline"
        for identifier, secret in list(self.revealed.items()):
            row = block.after.row(EscrowRow, identifier)
            if row.preimage != secret:
                yield f"hash lock {identifier.hex()[:8]} does not record its secret"
            if row.status is EscrowStatus.OPEN:
                continue
            del self.revealed[identifier]
            if row.status is EscrowStatus.FULFILLED:
                self.delivered[identifier] = min(row.expires_ms, row.ended_ms + 90 * DAY_MS)
            self.counts["hash locks: claims that ended"] += row.is_claimed
            if row.status is not EscrowStatus.FULFILLED and row.amount:  # A reorganisation may leave nothing.
                yield f"hash lock {identifier.hex()[:8]} went back to its owner after its secret was revealed"
