"""Turns cells into plain texts: numbers with a point, and dates as 2026-03-02.

Alone, 1.234 and 01/02/2026 each have two meanings. The other cells of the same table decide, or the user does. Without
either, the cell is refused.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date, datetime, timedelta, timezone
from functools import lru_cache, partial
from typing import Final

from p2pledger.client.api.preparing.zones import load_zone
from p2pledger.primitives.text.csv_writer import unescape_cell
from p2pledger.primitives.text.dates import NO_OFFSET, day_of_text, day_text
from p2pledger.primitives.text.typed_text import normalise_characters
from p2pledger.primitives.text.typed_times import read_day, read_utc_offset
from p2pledger.services.importing.columns import Column
from p2pledger.services.importing.mapping import UNDECIDED, VALUES_OF, Format
from p2pledger.services.importing.saved_tables import decimal_marks, normalise_number_cell
from p2pledger.services.importing.vocabulary import (
    CANCEL,
    CANCELLATIONS,
    MINOR_UNITS,
    NO_UNIT,
    STANDARD_CYCLE,
    UNFILLED,
    UTC_OFFSETS,
    VOID,
    WORDS,
    Unit,
    key_of,
    unit_of,
)

type Cell = str | tuple[str, ...]
"""A text, or a typed cell of a workbook: ``("date", "2026-03-02")``, ``("flag", "TRUE")``, ``("fault", why)``, or
``("number", "1.234", label)``, where ``label`` is the text that the cell's format shows beside the digits."""

_MONTHS: Final = (
    "january jan januar jänner", "february feb februar", "march mar märz mär mrz", "april apr", "may mai",
    "june jun juni", "july jul juli", "august aug", "september sep sept", "october oct oktober okt", "november nov",
    "december dec dezember dez",
)  # fmt: skip
_MONTH_NUMBERS: Final = {name: number for number, names in enumerate(_MONTHS, start=1) for name in names.split()}
_TIME: Final = re.compile(
    r"(?:T|,? +|-(?=\d\d:))(?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,]\d+)?)?"
    r"(?: ?(?P<half>[AaPp])[Mm]| Uhr)? ?(?P<zone>(?:UTC|GMT)?[+-]\d\d?(?::?\d\d)?|[A-Z]{1,4})?$",
    re.ASCII,
)
_NUMERIC: Final = re.compile(r"(\d\d?)([-/.]) ?(\d\d?)\2 ?(\d{4}|\d\d)", re.ASCII)
_DOTTED: Final = re.compile(r"(?<![\d.:])\d\d?\. ?\d\d?\. ?(\d{4}|\d\d)(?!\d)", re.ASCII)
_EMPTY: Final = re.compile(r"[-\u2013\u2014 ]*|-?0+([.,]0*)?")
_MONTH: Final = r"(?P<month>[A-Za-zä]+)\.?"
_DAY: Final = r"(?P<day>[0-9]{1,2})(?:st|nd|rd|th|\.)?"
_NAMED: Final = (
    re.compile(rf"{_DAY}[-/ ]?{_MONTH},?[-/ ]?(?P<year>[0-9]{{4}}|[0-9]{{2}})"),
    re.compile(rf"{_MONTH} {_DAY},? (?P<year>[0-9]{{4}})"),
    re.compile(rf"(?P<year>[0-9]{{4}})[-/ ]{_MONTH}[-/ ]{_DAY}"),
)
_WEEKDAY: Final = re.compile(
    r"^(?:(?:mon|tue|wed|thu|fri|sat|sun|die|mit|don|fre|sam|son)[a-z]*|mo|di|mi|do|fr|sa|so)\.?,? | ?星期.$", re.I
)
_LAST_SAFE_HOUR: Final = {"trade_date": 20, "settlement_date": 11}
"""For each date column, the last UTC hour in which a timestamp's date is accepted without a time zone option.

A later time may already be the next day for the sender: it could be in the local trading hours, or local midnight.
"""
_SPREADSHEET_ERROR: Final = re.compile(
    r"#(N/A( .*)?|NV|GETTING_DATA|DIV/0!|NAME\?|[A-ZÄÖÜ]{3,12}!|#+)|Err:5\d\d",
)
_RUN_TOGETHER: Final = re.compile(r"(\d\d)(\d\d)(20\d\d)", re.ASCII)
_NEAR: Final = timedelta(14)
_ROUNDED: Final = re.compile(r"\d([.,]\d+)?E\+\d+")
_MADE_A_DATE: Final = re.compile(r"\d\d?(?:-|\. )([A-Z][a-zä]{2})|([A-Z][a-zä]{2})[- ]\d\d", re.ASCII)
_SAVED_NUMBER: Final = re.compile(r"\+?(\d+|[1-9]\d{0,2}(?:,\d{3})+)(?:[.,]00?)?", re.ASCII)
_PLAIN_NUMBER: Final = re.compile(r"(?:0|[1-9][0-9]{0,30})(?:([.,])[0-9]{1,2})?")
"""Matches a number that has no thousands separator and only one possible meaning, which is the common case."""
_DRESSED_NUMBER: Final = re.compile(
    r"([^\d.,]*)((?:(?<!\w)[.,])?\d(?:[\d.,' ]*\d)?(?:E[+-]?\d+)?)(?:[.,]-+)?(.*)", re.I
)
_SIGNS: Final = {"": "", "+": "", "-": "-", "()": "-"}
_OFFSET: Final = re.compile(r"[Tt] ?\+ ?([0-9]{1,2})")
_MAX_DATE_LENGTH: Final = 60
_MAX_NUMBER_LENGTH: Final = 100
_MARK_NAMES: Final = {".": "point", ",": "comma"}
_FIRST: Final = {"dmy": "day", "mdy": "month", "ymd": "year"}


class UnknownValue(ValueError):
    """A cell with an unknown value. The table ``kind`` of a mapping's values could translate it."""

    def __init__(self, kind: str, value: str, cause: str) -> None:
        super().__init__(
            f"{cause}. A mapping can translate it under [values.{kind}]" + ', also to "skip"' * (kind in WORDS)
        )
        self.kind, self.value = kind, value


class Spelling:
    """The decimal separator and the order of dates of one table. Observe all its cells before reading any.

    04.01.2027 has the day first, unless other dotted dates show otherwise. With ``has_dotted_days``, so has 28.12.26,
    which in East Asia has the year first. Such a date is refused if the table's other dates would give another day.
    """

    def __init__(self, given: Format, *, has_dotted_days: bool) -> None:
        self._given, self._has_dotted_days = given, has_dotted_days
        self._zone = load_zone(given.zone) if given.zone else None
        self._values = {
            kind: {normalise_value(text): meant for text, meant in values.items() if meant != UNDECIDED}
            for kind, values in given.values.items()
        }
        self._marks = Counter[str]()
        self._orders = Counter[str]()
        self._dotted_orders = Counter[str]()
        self._has_late_date_cell = self._has_open_date_text = False
        self._text_days: set[str] = set()
        self._mark = self._order = ""

    @property
    def mark(self) -> str:
        """The decimal separator after ``decide``; "" if no number shows it."""
        return self._mark

    @property
    def is_mark_tied(self) -> bool:
        """Whether as many numbers show a decimal point as a comma."""
        return self._marks["."] == self._marks[","]

    def observe_number(self, cell: Cell) -> None:
        if not isinstance(cell, str) or cell.isdecimal():
            return
        if plain := _PLAIN_NUMBER.fullmatch(cell):
            self._marks[plain[1]] += 1
        elif len(marks := decimal_marks(_undressed(cell)[1])) == 1:
            self._marks[marks[0]] += 1

    def observe_date(self, cell: Cell) -> None:
        if not isinstance(cell, str):
            self._has_late_date_cell |= cell[0] == "date" and cell[1][8:10] > "12"
        elif len(readings := _moment(cell[: _MAX_DATE_LENGTH + 1])[0]) == 1 and "" not in readings:
            self._orders.update(readings.keys())
            self._text_days.update(readings.values())
            if _DOTTED.search(cell):
                self._dotted_orders.update(readings.keys())
        elif "mdy" in readings and "dmy" in readings:
            self._has_open_date_text = True

    def decide(self) -> None:
        """Choose the decimal separator and date order by majority. Cells in the rarer spelling will be refused."""
        self._mark = self._given.decimal or max(self._marks, key=self._marks.__getitem__, default="")
        self._order = self._given.dates or max(self._orders, key=self._orders.__getitem__, default="")

    def reader(self, column: Column, note: str = "") -> Callable[[Cell], str]:
        """Return a function that converts a non-numeric cell to its value, or raises a ValueError that names the cause.

        ``note`` is the date order or the time zone that the column's header states.
        """
        if column.kind == "reference":
            return partial(self._reference, column)
        return lru_cache(1_024)(
            partial(self._date, column, note) if column.kind == "date" else partial(self._text, column)
        )

    def number(self, cell: Cell) -> tuple[str, Unit]:
        """Return a cell's number, or "", and the unit that the cell states."""
        if not isinstance(cell, str):
            if cell[0] == "number":
                return cell[1], self._unit(cell[2]) if cell[2] else NO_UNIT
        elif (plain := _PLAIN_NUMBER.fullmatch(cell)) and plain[1] in (None, self._mark):
            return cell.replace(",", ".").rstrip("0").rstrip(".") if plain[1] else cell, NO_UNIT
        if not (text := self._untyped(cell)):
            return "", NO_UNIT
        (sign, digits, label), mark = _undressed(text), self._mark
        try:
            number = normalise_number_cell(digits, mark or ".", is_whole="E" in digits.upper())
        except ValueError as error:
            if mark and decimal_marks(digits):
                raise ValueError(f"it is {text!r}, but this table has a decimal {_MARK_NAMES[mark]}") from None
            if not decimal_marks(digits):
                raise ValueError(f"it {error}") from None
            number = normalise_number_cell(digits, mark := ",")
        if not mark and len(decimal_marks(digits)) == 2 and (other := normalise_number_cell(digits, ",")) != number:
            raise ValueError(f"{text} may mean {number} or {other}. Name the decimal separator with --decimal")
        return number if number == "0" else sign + number, self._unit(label)

    def order_status(self, column: Column, cell: Cell) -> str:
        """Read a status in a list of orders, where only a mapping makes an open order a trade."""
        text = unwrapped(text_in(cell))
        if key_of(text) in UNFILLED and match_value(self._values.get("status", {}), text) is None:
            raise UnknownValue("status", text, f"{text!r} may mean an unfilled order rather than a new trade")
        return self._text(column, cell)

    def _unit(self, label: str) -> Unit:
        unit = unit_of(self._values.get("unit", {}).get(normalise_value(label), label))
        if unit is None:
            raise UnknownValue("unit", label, f"it is shown with {label[:40]!r}, which may change its meaning")
        return unit

    def _untyped(self, cell: Cell) -> str:
        if isinstance(cell, str):
            if _SPREADSHEET_ERROR.fullmatch(cell):
                raise ValueError(f"it is the spreadsheet's error {cell[:20]}")
            return unwrapped(cell)
        if cell[0] == "fault":
            raise ValueError(cell[1])
        if cell[0] == "date":
            raise ValueError(f"the spreadsheet has made it a date, {cell[1][:10]}. Format the column as text")
        if cell[0] == "flag":
            raise ValueError(f"it is {cell[1]}, which is not text, a number or a date")
        if cell[2] and self._values.get("unit", {}).get(normalise_value(cell[2])) != "":
            raise UnknownValue("unit", cell[2], f"it is {cell[1]}, but its format adds {cell[2][:40]!r}")
        return cell[1]

    def _reference(self, column: Column, cell: Cell) -> str:
        """Validate a reference cell, and return it as written, since an earlier release may have entered it so."""
        text = cell if isinstance(cell, str) and not cell.startswith("#") else self._untyped(cell)
        plain = _checked(column, plain_reference(text))
        if text.startswith("=") and plain.startswith("="):
            raise ValueError("it is a formula, which a spreadsheet would replace by its result")
        if (found := _MADE_A_DATE.fullmatch(plain)) and (found[1] or found[2]).lower() in _MONTH_NUMBERS:
            raise ValueError(f"the spreadsheet has made it a date, {plain}. Format the column as text")
        return text if plain else ""

    def _text(self, column: Column, cell: Cell) -> str:
        is_flag = column.kind == "word" and not isinstance(cell, str) and cell[0] == "flag"
        text, kind = cell[1] if is_flag else self._untyped(cell), VALUES_OF.get(column.name, "")
        values = self._values.get(kind, {})
        key = match_value(values, text) if column.kind == "word" else normalise_value(text)
        if key and kind == "instrument" and key not in values and key.upper() in values:
            key = key.upper()  # Messages and drafts show it so.
        if column.kind == "word" and key and key != normalise_value(text):
            _require_fitting_prefix(kind, text, key, values[key])
        text = _checked(column, text if key is None else values.get(key, text))
        if column.kind == "word" and text:
            if meaning := WORDS[column.name].get(key_of(text)):
                return meaning
            known = " or ".join(dict.fromkeys(WORDS[column.name].values()))
            raise UnknownValue(kind, text, f"{text!r} is not known to mean {known}")
        if column.kind == "asset":
            code, at, register = normalise_characters(text).partition("@")
            if code in MINOR_UNITS:
                return code + at + register.upper()
            if re.fullmatch("[A-Z]{2}[a-z]", code):
                raise UnknownValue(kind, text, f"{code} may be a minor unit of a currency, but is not known")
        return text if column.kind == "text" else normalise_characters(text).upper()

    def _date(self, column: Column, note: str, cell: Cell) -> str:
        is_typed = not isinstance(cell, str) and cell[0] == "date"
        text = cell[1] if is_typed else _checked(column, self._untyped(cell))[: _MAX_DATE_LENGTH + 1]
        if not text:
            return ""
        if column.name == "settlement_date" and (days := _OFFSET.fullmatch(text)):
            return f"T+{int(days[1])}"
        if column.name == "settlement_date" and text == STANDARD_CYCLE:
            return text
        readings, clock, zone = _moment(text)
        if is_typed and self._orders and not self._has_late_date_cell:
            self._require_not_swapped(text[:10])
        if not readings and text.isdecimal():
            readings = self._read_digits(text)
        day = self._day(text, readings, note if note in _FIRST else self._order_of(text))
        if note not in _FIRST and not self._given.dates:
            self._require_no_other_reading(text, readings, day)
        zone = zone or note * (note not in _FIRST)
        if not zone or not clock:  # Midnight is how spreadsheets write a date.
            return day
        offset = _offset(zone)
        if self._zone is None:
            if offset == timedelta() and clock // timedelta(hours=1) > _LAST_SAFE_HOUR.get(column.name, 11):
                raise ValueError(f"{text} in UTC may be on the market's next day. Name the market's zone with --zone")
            return day
        if offset is None:
            raise ValueError(f"{zone} does not identify a single time zone. Write an offset such as +08:00")
        try:
            moment = datetime.fromisoformat(day).replace(tzinfo=timezone(offset)) + clock
            return moment.astimezone(self._zone).date().isoformat()
        except OverflowError:
            raise ValueError(f"{text} is outside the supported range of dates") from None

    def _require_not_swapped(self, day: str) -> None:
        """Refuse a date cell among dates in text. A spreadsheet that expects the other order converts only some.

        The sender's order says nothing about the spreadsheet's. So with ``dates``, the cell must still lie near the
        dates in text, and its swapped reading must not. One of the two is enough if an ambiguous date has stayed a
        text, since such a spreadsheet would have converted it.
        """
        swapped = f"{day[:4]}-{day[8:]}-{day[5:7]}"
        if day == swapped:
            return
        if self._given.dates:
            signs = self._is_near_texts(day), not self._is_near_texts(swapped)
            if all(signs) or (any(signs) and self._has_open_date_text):
                return
        why = "the spreadsheet converted only the ambiguous dates to date cells, so day and month may be swapped"
        how = f"Import the sender's own file, or write the cell as the text {day} or {swapped}"
        raise ValueError(f"{why}. {how}" + f". If {day} is right, give --dates" * (not self._given.dates))

    def _is_near_texts(self, day: str) -> bool:
        first, last = (date.fromisoformat(pick(self._text_days)) for pick in (min, max))
        return first - date.fromisoformat(day) <= _NEAR and date.fromisoformat(day) - last <= _NEAR

    def _read_digits(self, text: str) -> dict[str, str]:
        """Read a date such as 11132026 in the stated order. Explain any other number that may stand for a date."""
        if len(text) == 5:
            how = "It may be a spreadsheet's serial number: format the column as a date"
        elif len(text) in (6, 7):
            how = "It has no separators, and may have lost a leading zero: save the column as text"
        elif not (parts := _RUN_TOGETHER.fullmatch(text)):
            return {}
        elif self._given.dates in ("dmy", "mdy"):
            return _dates("/".join(parts.groups()))
        else:
            how = "Without separators, it needs the year first, or --dates dmy or mdy"
        raise ValueError(f"{text!r} is not a date such as 2026-03-02. {how}")

    def _require_no_other_reading(self, text: str, readings: dict[str, str], day: str) -> None:
        """Refuse a dotted date that is another day in the order which some of the table's dates prove."""
        for order in self._orders if _DOTTED.search(text) else ():
            if readings.get(order, day) != day:
                why = f"other dates have the {_FIRST[order]} first"
                raise ValueError(f"{text} may mean {day} or {readings[order]}, since {why}. Give --dates")

    def _order_of(self, text: str) -> str:
        """Return the order of a date's parts. Dates with slashes do not decide that of one with dots."""
        dotted = None if self._given.dates else _DOTTED.search(text)
        if dotted and (self._has_dotted_days or len(dotted[1]) == 4):
            return max(self._dotted_orders, key=self._dotted_orders.__getitem__, default="dmy")
        return self._order

    def _day(self, text: str, readings: dict[str, str], order: str) -> str:
        if found := readings.get("") or readings.get(order):
            return found
        if not readings:
            raise ValueError(f"{text[:_MAX_DATE_LENGTH]!r} is not a date such as 2026-03-02")
        if order:
            raise ValueError(f"it is {text}, but this table has the {_FIRST[order]} first")
        days = list(dict.fromkeys(readings.values()))
        if days[1:]:
            raise ValueError(f"{text} may mean {' or '.join(days)}. Give --dates {' or '.join(readings)}")
        return days[0]


def text_in(cell: Cell) -> str:
    """Return a cell's value as text, whatever its type; "" for an unreadable cell."""
    return cell if isinstance(cell, str) else "" if cell[0] == "fault" else cell[1]


def is_empty(cell: Cell) -> bool:
    """Return whether a cell is blank, a dash or 0."""
    return cell[:1] != ("fault",) and _EMPTY.fullmatch(unwrapped(text_in(cell))) is not None


def is_cycle(text: str) -> bool:
    """Return whether a settlement date is counted from the trade date, as ``T+2`` is."""
    return text == STANDARD_CYCLE or _OFFSET.fullmatch(text) is not None


def is_date(text: str) -> bool:
    return bool(possible_dates(text))


def possible_dates(text: str) -> dict[str, str]:
    """Return the dates that a text may mean, by order. It may have a time, which some brokers put after a semicolon."""
    return _moment(text.partition(";")[0][: _MAX_DATE_LENGTH + 1])[0]


def error_cell(text: str) -> Cell:
    """Return the cell of a workbook's error. A common one stays a text, by which a mapping can skip rows."""
    return text if _SPREADSHEET_ERROR.fullmatch(text) else ("fault", f"it is the spreadsheet's error {text[:20]}")


def unwrapped(text: str) -> str:
    """Remove a text's spreadsheet escapes, and a workbook's escape of a line end."""
    if text.startswith('="') and text.endswith('"') and '"' not in text[2:-1]:
        text = text[2:-1]
    return unescape_cell(text).replace("_x000D_", "").strip()


def plain_reference(text: str) -> str:
    """Return a reference as a spreadsheet would save it again: 777 for ``="777"`` or ``777.0``."""
    if text[:1].isalpha() and not text.endswith("_"):
        return text
    text = unwrapped(text).removeprefix("'")
    return found[1].replace(",", "") if (found := _SAVED_NUMBER.fullmatch(text)) else text


def match_value(values: Mapping[str, str], text: str) -> str | None:
    """Return the key of a mapping's ``values`` that a cell matches: itself, or else the longest ``PREFIX*``."""
    if (text := normalise_value(text)) in values:
        return text
    return max((key for key in values if key.endswith("*") and text.startswith(key[:-1])), key=len, default=None)


def normalise_value(text: str) -> str:
    """Normalise width and spaces. Letter case is kept, because GBp is not GBP."""
    return " ".join(normalise_characters(text).split())


def _require_fitting_prefix(kind: str, text: str, key: str, translation: str) -> None:
    """Refuse a word whose own meaning is not the one that a key such as ``Buy*`` gives it."""
    own, meant = (WORDS[kind].get(key_of(each)) for each in (text, translation))
    if meant in (CANCEL, VOID) and own in (None, CANCEL, VOID):
        return
    if CANCELLATIONS.search(text) and not CANCELLATIONS.search(key):
        raise UnknownValue(kind, text, f"{text!r} suggests that the trade is cancelled, although it matches {key!r}")
    if own and meant and own != meant:
        raise UnknownValue(kind, text, f"{text!r} means {own}, although it matches {key!r}")


def _checked(column: Column, text: str) -> str:
    if not text and column.is_required:
        raise ValueError("it is empty")
    if not text.isprintable() and (hidden := [each for each in text if not each.isprintable() and each != "\u3000"]):
        raise ValueError(f"it contains the invisible character U+{ord(hidden[0]):04X}")
    if "\ufffd" in text:
        raise ValueError(
            "it contains U+FFFD: a character was cut in half, or lost when it was saved in another encoding"
        )
    if len(text.encode()) > column.max_bytes:
        raise ValueError(f"it has more than {column.max_bytes} bytes")
    if _ROUNDED.fullmatch(text):
        raise ValueError(f"it is {text}, rounded by a spreadsheet. Format the column as text")
    return text


def _undressed(cell: str) -> tuple[str, str, str]:
    """Return the sign, the digits and the unit of a text such as ``(£1,234.50)`` or ``1.234,50- EUR``."""
    found = (
        _DRESSED_NUMBER.fullmatch(normalise_characters(unwrapped(cell))) if len(cell) <= _MAX_NUMBER_LENGTH else None
    )
    if found is None:
        return "", cell, ""
    around = f"{found[1]} {found[3]}"
    sign = _SIGNS.get(re.sub(r"[^-+()]" if "(" in found[1] and ")" in found[3] else r"[^-+]", "", around))
    if sign is None or re.search(r"\d", around) or around.count("(") != around.count(")"):
        return "", cell, ""
    return sign, found[2], re.sub(r"[-+()]", "", around).strip()


def _offset(zone: str) -> timedelta | None:
    if zone in UTC_OFFSETS:
        return timedelta(hours=UTC_OFFSETS[zone])
    return None if zone.isalpha() else timedelta(minutes=read_utc_offset(zone) - NO_OFFSET)


@lru_cache(maxsize=1_024)
def _moment(cell: str) -> tuple[dict[str, str], timedelta, str]:
    """Parse a timestamp into its possible dates (as ``_dates`` returns them), its time of day and its time zone."""
    text = normalise_characters(unwrapped(cell))
    if (time := _TIME.search(text)) is None:
        return _dates(text), timedelta(), ""
    hour, minute, second = int(time["hour"]), int(time["minute"]), int(time["second"] or 0)
    if time["half"]:
        hour = hour % 12 + 12 * (time["half"] in "Pp")
    readings = _dates(text[: time.start()]) if hour < 24 and minute < 60 and second <= 60 else {}
    return readings, timedelta(hours=hour, minutes=minute, seconds=min(second, 59)), time["zone"] or ""


@lru_cache(maxsize=1_024)
def _dates(text: str) -> dict[str, str]:
    """Return the dates that a text may mean, keyed by field order (dmy, mdy or ymd).

    The key is "" if the order is clear.
    """
    text = _WEEKDAY.sub("", text)
    written: dict[str, str] = {}
    if found := _NUMERIC.fullmatch(text):
        one, _, other, last = found.groups()
        year = last if last[2:] else f"20{last}"
        written = {"dmy": f"{year}-{other:0>2}-{one:0>2}", "mdy": f"{year}-{one:0>2}-{other:0>2}"}
        if len(one) == len(last):
            written["ymd"] = f"20{one}-{other:0>2}-{last}"
    elif found := next(filter(None, (each.fullmatch(text) for each in _NAMED)), None):
        year = found["year"] if found["year"][2:] else f"20{found['year']}"
        written = {"": f"{year}-{_MONTH_NUMBERS.get(found['month'].lower(), 0):02}-{found['day']:0>2}"}
    elif not text.isdecimal() or re.fullmatch(r"(19|20)\d{6}", text):  # Spreadsheets count days from 1900 or 1904.
        with suppress(ValueError):
            written = {"": day_text(read_day(text))}
    readings = {}
    for order, day in written.items():
        with suppress(ValueError):
            readings[order] = day_text(day_of_text(day))
    return readings
