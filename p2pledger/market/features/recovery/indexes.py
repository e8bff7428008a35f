"""The indexes of running time locks, by the account, its guardians in force, and whoever started a recovery."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.recovery.rules import (
    GuardiansChange,
    GuardiansRow,
    RecoveryRow,
    RecoveryStatus,
    guardians_of,
)
from p2pledger.market.reading.indexes import Index


def _account_and_guardians(books: Books, key: bytes, row: GuardiansChange | RecoveryRow) -> tuple[bytes, ...]:
    return key[1:33], *guardians_of(books, key[1:33]).guardians


def _accounts_if_pending(books: Books, key: bytes, row: RecoveryRow) -> tuple[bytes, ...]:
    return (*_account_and_guardians(books, key, row), *row.by) if row.status is RecoveryStatus.PENDING else ()


PENDING_RECOVERIES: Final = Index(22, RecoveryRow, _accounts_if_pending, inputs=(GuardiansRow,))
GUARDIANS_CHANGES: Final = Index(23, GuardiansChange, _account_and_guardians, inputs=(GuardiansRow,))
