"""The views of a hash lock. Its owner learns the secret from them, and its beneficiary whether a claim can succeed."""

from __future__ import annotations

from p2pledger.market.features.escrow.reports import status_of
from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.escrow import HashLock, HashLockConditions


def hash_lock(read: Reading, fields: Fields) -> HashLock:
    """The status of a hash-locked escrow, and its secret once that is revealed."""
    identifier = fields.binary("escrow", 32)
    row = _require_hash_lock(read, identifier)
    return HashLock(identifier, status_of(row), row.expires_ms, row.preimage_hash, row.preimage)


def hash_lock_conditions(read: Reading, fields: Fields) -> HashLockConditions:
    """The conditions of a hash-locked escrow, besides its secret."""
    row = _require_hash_lock(read, fields.binary("escrow", 32))
    return HashLockConditions(row.after_ms, row.after_height, row.signers, row.threshold)


def _require_hash_lock(read: Reading, identifier: bytes) -> EscrowRow:
    row = read.books.row(EscrowRow, identifier)
    if row is None or not row.preimage_hash or not read.scope.may_read_any((row.account, row.beneficiary)):
        raise NoView("unknown_escrow", f"there is no hash lock {identifier.hex()} that this key may read")
    return row
