"""A proposal or decree is finished when it is neither open nor waiting to be enacted. Its row holds its votes."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.governance.rows import NumberRow, OptionsRow, ProposalRow, eight
from p2pledger.market.rule import BlockContext


def _finished_ms(books: Books, key: bytes, row: ProposalRow) -> int | None:
    return None if row.line.status.is_pending else 0


def _retire(books: Books, block: BlockContext, key: bytes, row: ProposalRow) -> int:
    """Delete a finished proposal. The counter of proposals stays, so no number is used twice."""
    books.put(ProposalRow, key, None)
    books.put(OptionsRow, OptionsRow.key(eight(row.line.number)), None)
    books.put(NumberRow, NumberRow.key(row.line.id), None)
    remember(books, block, row.line.id)
    return 3


RETENTIONS: Final = (Retention(ProposalRow, _finished_ms, _retire),)
