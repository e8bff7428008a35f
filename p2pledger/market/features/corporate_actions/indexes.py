"""The index of serviced bonds that wait for a rate or for new terms."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.corporate_actions.bonds import BondRow
from p2pledger.market.reading.indexes import Index


def _accounts_if_waiting(books: Books, key: bytes, row: BondRow) -> Iterator[bytes]:
    if row.untold and row.next_ms:
        yield from (row.terms.by, *row.terms.publishers)


WAITING_BONDS: Final = Index(18, BondRow, _accounts_if_waiting, 32)
