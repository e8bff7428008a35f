"""Parses the calendars and books of a venue file, validates them by the ledger's rules, and finds what differs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from p2pledger.client.api.preparing.zones import with_offsets
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import instruments
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.features.calendars.rules import require_sound
from p2pledger.market.features.exchange.terms import book_of_terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.calendars import MAX_OFFSET_CHANGES, SetCalendar
from p2pledger.primitives.market.trading import SetBook
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.amendments import parse_amendment
from p2pledger.primitives.notation.operations import format_operation_fields
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.primitives.schema.amendments import TermVersions, encode_terms, stated_fields
from p2pledger.primitives.schema.schemas import Operation

_MAX_SHOWN: Final = 60


def calendar_of(name: str, fields: Mapping[str, Any], names: Names, now_ms: int, kept: TermVersions) -> SetCalendar:
    """Parse and validate a calendar, with the ``kept`` terms that it omits. Raises InvalidInput or Refused."""
    given, _ = with_offsets("set_calendar", _with(fields, name=name), now_ms)
    calendar = parse_amendment(SetCalendar, given, names, b"", kept, now_ms)
    require_sound(calendar)
    return calendar


def calendar_change(wanted: SetCalendar, row: CalendarRow, names: Names, now_ms: int) -> str:
    """Describe how the wanted calendar differs from the ledger's, considering only the time from ``now_ms`` on.

    If the ledger's list of UTC offset changes is full, wanted changes beyond its end do not count as a difference.
    """
    present = SetCalendar(wanted.by, *(getattr(row, field.name) for field in stated_fields(SetCalendar)[1:]))
    present, wanted = _from(present, now_ms), _from(wanted, now_ms)
    if len(row.offset_changes) == MAX_OFFSET_CHANGES and present.offset_changes:
        wanted = replace(wanted, offset_changes=wanted.offset_changes[: len(present.offset_changes)])
    return _differences(present, wanted, names)


def _from(calendar: SetCalendar, now_ms: int) -> SetCalendar:
    past = [change.utc_offset for change in calendar.offset_changes if change.time_ms <= now_ms]
    offset = past[-1] if past else calendar.utc_offset
    return replace(calendar, utc_offset=offset, offset_changes=calendar.offset_changes[len(past) :])


def book_of(venue: bytes, symbol: str, fields: Mapping[str, Any], names: Names, kept: TermVersions = ()) -> SetBook:
    """Parse a book's terms, with the ``kept`` ones that it omits. Raises InvalidInput."""
    given = _with(fields, venue=venue.hex(), symbol=symbol)
    if isinstance(timetable := given.get("timetable"), list):
        given["timetable"] = [entry.split() if isinstance(entry, str) else entry for entry in timetable]
    return parse_amendment(SetBook, given, names, b"", kept, 0)


def book_change(books: Books, wanted: SetBook, line: BookLine | None, names: Names) -> tuple[SetBook, str]:
    """Return the operation to send, and the differences. Raises Refused as the ledger would.

    Each close moves the reference price, so the file's reference price applies only to a book that has none.
    """
    present, change, has_orders = None, "list", False
    if line is not None:
        old = _terms_of(line, names)
        present = book_of_terms(books, old, None, has_orders=False)
        if old.reference_price:
            wanted = replace(wanted, reference_price=0)
        old, has_orders = replace(old, reference_price=0), bool(line.ticker.best_bid or line.ticker.best_ask)
        change = "list again" if line.phase == "delisted" else _differences(old, wanted, names)
    if change:
        book_of_terms(books, wanted, present, has_orders=has_orders)
        instruments.validate(books, wanted.security)
        instruments.validate(books, wanted.money)
    return wanted, change


def book_terms(line: BookLine | None, names: Names) -> TermVersions:
    """Return the terms that a change of a book replaces."""
    return encode_terms(SetBook, () if line is None or line.phase == "delisted" else (_terms_of(line, names),))


def _terms_of(line: BookLine, names: Names) -> SetBook:
    texts = ("tick", "lot", "buy_lot", "reference_price", "price_limit", "auction_rule", "calendar")
    fields = {name: value for name in texts if (value := getattr(line, name))} | {
        "security": asset_text(line.security),
        "money": asset_text(line.money),
        "quoted_per": line.quoted_per,
        "members_only": line.members_only,
        "timetable": [[each.time, each.phase] for each in line.timetable],
    }
    return book_of(line.venue, line.symbol, fields, names)


def _with(fields: Mapping[str, Any], **implied: str) -> dict[str, Any]:
    if repeated := sorted(implied.keys() & fields.keys()):
        raise InvalidInput(
            f"{repeated[0]} is already given by the table's header", hint="Leave it out", code="bad_field"
        )
    return {**fields, **implied}


def _differences(present: Operation, wanted: Operation, names: Names) -> str:
    if present == wanted:
        return ""
    before, after = format_operation_fields(present, names), format_operation_fields(wanted, names)
    return "; ".join(
        f"{key} {_shown(before[key])} -> {_shown(after[key])}" for key in after if before[key] != after[key]
    )


def _shown(value: object) -> str:
    if isinstance(value, dict):
        return " ".join(map(_shown, value.values()))
    text = ", ".join(map(_shown, value)) if isinstance(value, list) else str(value)
    return (text if len(text) <= _MAX_SHOWN else f"{text[: _MAX_SHOWN // 2]}...{text[-_MAX_SHOWN // 2 :]}") or "none"
