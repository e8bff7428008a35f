"""The venues' reports that a firms' trade holds back. The trade does not retire while one of them is in doubt."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.features.settlement.rows import InstructionRow, require_instruction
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
    return dict(_in_doubt(books, trade))


def release_held_reports(books: Books, block: BlockContext, trade: bytes) -> None:
    """Have a trade's ``held_reports`` placed again at once. ``release_next_report`` reaches the further ones."""
    for report in held_reports(books, trade) if block.has(Gate.EXACT_LINKS) else ():
        schedule(books, block.time_ms, DueKind.PLACE_AGAIN, report)


def release_next_report(books: Books, block: BlockContext, trade: bytes, report: bytes) -> None:
    """Have the report after this one placed again at once, if the trade that held both back has its own by now.

    A report does so only when it leaves that trade. Otherwise each of its retries would place all later ones again.
    """
    row, has_left = books.row(InstructionRow, trade), require_instruction(books, report).conflict != trade
    if block.has(Gate.EXACT_LINKS) and has_left and row and row.place_of_trade:
        for later, _ in islice(_in_doubt(books, trade, HeldReport.key(trade, report)), 1):
            schedule(books, block.time_ms, DueKind.PLACE_AGAIN, later)


def forget_held_reports(books: Books, trade: bytes) -> bool:
    """Delete a trade's first rows. Return whether none is left."""
    rows = list(_first_rows(books, trade))
    for key, _ in rows:
        books.put(HeldReport, key, None)
    return len(rows) < MAX_CANDIDATES


def _in_doubt(books: Books, trade: bytes, after: bytes | None = None) -> Iterator[tuple[bytes, HeldReport]]:
    for key, held in _first_rows(books, trade, after):
        row = books.row(InstructionRow, key[33:65])
        if row and row.is_unmatched and row.conflict == trade:
            yield key[33:65], held


def _first_rows(books: Books, trade: bytes, after: bytes | None = None) -> Iterator[tuple[bytes, HeldReport]]:
    return islice(books.rows(HeldReport, HeldReport.prefix(trade), after), MAX_CANDIDATES)
