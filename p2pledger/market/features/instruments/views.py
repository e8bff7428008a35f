"""Breaks between mirrors and their external registers.

A statement is never replaced, so a break is never deleted: it is *open* until a later statement for the same mirror
agrees, and can still be listed afterwards.
"""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.features.instruments.mirrors import Statement, statements_of
from p2pledger.market.reading.access import PAGE, Reading, optional
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.pages import BreaksPage
from p2pledger.primitives.responses.views import BreakLine, Breaks
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text


def breaks(read: Reading, fields: Fields) -> Breaks:
    """The newest 1,000 breaks: those that are open, or all, of one mirror or of all."""
    return Breaks(tuple(_listed(read, fields)[:PAGE]))


def breaks_page(read: Reading, fields: Fields) -> BreaksPage:
    """A page of the open breaks or of all, of one mirror or of all, the newest first."""
    return BreaksPage(*page_of(_listed(read, fields), _position, cursor_of(fields)))


def _position(line: BreakLine) -> bytes:
    return bytes((not line.is_open,)) + (U64_MAX - line.day).to_bytes(8, "big") + line.asset


def _listed(read: Reading, fields: Fields) -> list[BreakLine]:
    asset, wants_all = optional(fields, "asset", 16), fields.boolean("all")
    return sorted((line for line in breaks_of(read, asset) if line.is_open or wants_all), key=_position)


def breaks_of(read: Reading, asset: bytes = b"") -> Iterator[BreakLine]:
    """Yield each mirror's breaks: runs of statements that disagree with the ledger, with the last one's figures."""
    present: tuple[bytes, int, int, Statement] | None = None
    for mirror, day, row in statements_of(read.version, asset):
        if present is not None and (mirror != present[0] or not row.difference):
            yield _line(read, *present, is_open=mirror != present[0])
            present = None
        if row.difference:
            present = mirror, present[1] if present else day, day, row
    if present is not None:
        yield _line(read, *present, is_open=True)


def _line(read: Reading, asset: bytes, since_day: int, day: int, row: Statement, *, is_open: bool) -> BreakLine:
    decimals = read.decimals(asset)
    return BreakLine(asset, decimals, day, since_day, row.total, row.held, row.statement, row.time_ms, is_open)


def break_text(line: BreakLine) -> str:
    """Describe a break: ``the ledger holds 1,000 DE0005140008@CCDC, the register outside 990, since 2026-03-02``."""
    held, stated = amount_text(line.held, line.decimals), amount_text(line.stated, line.decimals)
    since = day_text(line.since_day)
    return f"the ledger holds {held} {asset_text(line.asset)}, the register outside {stated}, since {since}"
