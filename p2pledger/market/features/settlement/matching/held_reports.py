"""The venues' reports that a firms' trade holds back. The trade does not retire while one of them is in doubt."""

from __future__ import annotations

from itertools import islice
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.trade.trade_keys import MAX_CANDIDATES
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class HeldReport(PartRow):
    """A report that is or was in doubt, keyed by the trade that it may repeat and by its own identifier."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 173

    has_same_figures: bool


def held_reports(books: Books, trade: bytes) -> dict[bytes, HeldReport]:
    """Return the reports that are still in doubt about a trade, by identifier. Only the first rows are read."""
    found = ((key[33:65], held, books.row(InstructionRow, key[33:65])) for key, held in _first_rows(books, trade))
    return {report: held for report, held, row in found if row and row.is_unmatched and row.conflict == trade}


def release_held_reports(books: Books, block: BlockContext, trade: bytes) -> None:
    """Have a trade's ``held_reports`` placed again at once. Any further ones follow at their usual times."""
    for report in held_reports(books, trade) if block.has(Gate.EXACT_LINKS) else ():
        schedule(books, block.time_ms, DueKind.PLACE_AGAIN, report)


def forget_held_reports(books: Books, trade: bytes) -> bool:
    """Delete a trade's first rows. Return whether none is left."""
    rows = _first_rows(books, trade)
    for key, _ in rows:
        books.put(HeldReport, key, None)
    return len(rows) < MAX_CANDIDATES


def _first_rows(books: Books, trade: bytes) -> list[tuple[bytes, HeldReport]]:
    return list(islice(books.rows(HeldReport, HeldReport.prefix(trade)), MAX_CANDIDATES))
