"""The indexes of running time locks. Their rows do not name the guardians in force."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.features.recovery.rules import GuardiansChange, RecoveryRow, RecoveryStatus
from p2pledger.ledger.market.reading.indexes import EVERYBODY, Index


def _everybody_if_pending(books: Books, key: bytes, row: RecoveryRow) -> Iterator[bytes]:
    if row.status is RecoveryStatus.PENDING:
        yield EVERYBODY


PENDING_RECOVERIES: Final = Index(22, RecoveryRow, _everybody_if_pending)
GUARDIANS_CHANGES: Final = Index(23, GuardiansChange, lambda books, key, row: (EVERYBODY,))
