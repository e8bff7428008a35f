"""Turns the rows of one sheet or CSV file into those of an import's table.

The rows are read twice: first to learn the table's spelling and to set totals and notes aside, then to convert them
with ``rows.py``.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from functools import partial
from itertools import product
from typing import Any, Final, NamedTuple

from p2pledger.primitives.decimals import EXACT, exactly
from p2pledger.services.importing.arithmetic import plain_text
from p2pledger.services.importing.cells import (
    Cell,
    Spelling,
    UnknownValue,
    is_cycle,
    is_empty,
    normalise_value,
    text_in,
)
from p2pledger.services.importing.columns import COLUMNS, TABLES
from p2pledger.services.importing.layout import Heading, Layout
from p2pledger.services.importing.mapping import EMPTY, IGNORE, UNDECIDED, Format
from p2pledger.services.importing.profiles import Witness
from p2pledger.services.importing.reversals import SkippedReversals
from p2pledger.services.importing.rows import TERMS, RowReader
from p2pledger.services.importing.skips import SkipRules
from p2pledger.services.importing.staging import PAGE, BadCell, Staging, State
from p2pledger.services.importing.vocabulary import (
    CANCEL,
    CANCELLATIONS,
    CLASSIFIER,
    CURRENCY_NAMES,
    DESCRIBES,
    EXECUTED,
    LOTS,
    MINOR_UNITS,
    MONEY,
    NET,
    NO_UNIT,
    NOMINAL,
    NOT_LIVE,
    OPEN_ORDERS,
    ORDER,
    SCALED,
    STANDARD_CYCLE,
    TOTAL,
    VOID,
    WORDS,
    Unit,
    factor_of,
    key_of,
    unit_of,
)
from p2pledger.services.importing.workbook import HIDDEN

type Rows = Iterable[tuple[int, Sequence[Cell], str]]
"""A table's rows, each with its line, and a word such as ``hidden`` if its sender may not have meant to include it."""

_MAX_LISTED_LINES: Final = 10
_MAX_KEPT_LINES: Final = 1_000
"""The maximum number of total lines that are compared, and of notes below a table."""
_MAX_STATUSES: Final = 200
_MAX_COMPARED_GROUPS: Final = 200
_HALF_A_CENT: Final = Decimal("0.005")
"""The tolerance of a total, since spreadsheets add in binary floating point."""
_NOTE: Final = re.compile(r"\D[:：]|^\W*end of ", re.IGNORECASE)
_NO_NUMBER: Final = ("", NO_UNIT)


class _Group(NamedTuple):
    """The key by which rows' amounts are summed to check a total.

    Multiplying by 10^``power`` converts the written amounts to whole units of ``asset``.
    """

    asset: str
    power: int
    side: str
    is_cancelled: bool
    is_negative: bool


class _Lines:
    """Counts line numbers, and lists the first few for a message."""

    def __init__(self) -> None:
        self._first, self._count = list[str](), 0

    def add(self, line: int) -> None:
        self._count += 1
        if self._count <= _MAX_LISTED_LINES:
            self._first.append(str(line))

    def __str__(self) -> str:
        more = self._count - len(self._first)
        named = f"row{'s' * (self._count > 1)} {', '.join(self._first)}" * bool(self._count)
        return named + f" and {more:,} more" * bool(more)


class TableReader:
    """Converts the rows of one sheet or file.

    After ``read``: ``count`` has the rows, ``totals`` their sums, and ``left_out`` names the other lines.
    """

    def __init__(
        self,
        staging: Staging,
        source: int,
        layout: Layout,
        format: Format,
        witnesses: Sequence[Witness],
        *,
        is_csv: bool,
    ) -> None:
        self._witnesses = witnesses
        self._staging, self._source, self._layout, self._format = staging, source, layout, format
        self._is_csv, self._table, self._columns = is_csv, layout.table, COLUMNS[layout.table]
        is_latin = all(max(name, default="") < "\u2e80" for name in layout.names)
        self._spelling = Spelling(format, has_dotted_days=is_latin)
        self._ignored = {key_of(name) for name in format.ignore}
        self._headings = {name: layout.headings[at] for name, at in layout.places.items()}
        self._summed = "amount" if self._table == "trades" else "quantity"
        self._rows = RowReader(layout, format, self._spelling)
        self._sums = self._rows.sums
        self._reversals = SkippedReversals(layout, format)
        self.skipped = Counter[str]()
        self.unnamed: dict[str, str] = {}
        """The columns that have cells but no header, for the draft of a mapping."""
        self._stated: list[tuple[int, Cell]] = []
        self._left_out: defaultdict[str, _Lines] = defaultdict(_Lines)
        self.hidden_rows = _Lines()
        stated = {*layout.places, *format.defaults}
        self._lacks_action = layout.table == "trades" and stated.isdisjoint(("action", "status", "cancelled"))
        self._is_net = self._headings.get("amount", Heading("")).notation == NET
        self._is_whole = True
        self._statuses: set[str] = set()
        self._has_settlement_dates = False
        self.count = 0

    @property
    def totals(self) -> dict[str, Decimal]:
        """The sums by currency without cancelled trades or, for holdings, by instrument."""
        totals: defaultdict[str, Decimal] = defaultdict(Decimal)
        for (asset, power, _, is_cancelled, _), total in sorted(self._sums.items()):
            if not is_cancelled:
                totals[asset] = EXACT.add(totals[asset], EXACT.scaleb(total, power))
        return {asset: Decimal(plain_text(total)) for asset, total in totals.items()}

    @property
    def left_out(self) -> list[str]:
        counted = {what: f"{count:,} skipped with {what}" for what, count in self.skipped.items()}
        return [f"{counted.get(what, what)}: {lines}" for what, lines in self._left_out.items()]

    def read(self, titles: Iterable[tuple[int, str]], header: int, rows: Rows, on_page: Callable[[], None]) -> None:
        """Read the table. ``titles``: the texts above the header, each with its line; the sheet's name has line 0."""
        for line, text in titles:
            self._check_remark(line, text)
            if self._table == "trades" and OPEN_ORDERS.fullmatch(text) and key_of(text) not in self._ignored:
                how = "Import a list of executions. If the line is not about these rows, --ignore its text"
                self._problem(line, "", f"{text!r} suggests that the rows are unfilled orders. {how}")
        pages = self._staging.spooled(self._pages(header, rows, on_page))
        self._spelling.decide()
        self._reversals.compare_as_numbers(lambda text: self._number_or_none(text)[0])
        self._convert(pages)

    def survey(self, rows: Rows) -> None:
        """Note the unknown words and unnamed columns of a table that lacks a column, for the draft of a mapping."""
        layout, rules = self._layout, SkipRules(self._layout, self._format)
        words = [(at, self._reader(name)) for name, at in layout.places.items() if name in WORDS]
        for line, row, _ in rows:
            if self._skips(rules, line, row):
                continue
            self.unnamed |= {f"#{at + 1}": UNDECIDED for at in layout.unnamed if _at(row, at)}
            for at, read in words:
                try:
                    read(_at(row, at))
                except ValueError as error:
                    if isinstance(error, UnknownValue):
                        self._staging.note_unknown(error.kind, error.value)

    def _skips(self, rules: SkipRules, line: int, row: Sequence[Cell]) -> bool:
        if what := rules.match(row):
            self.skipped[what] += 1
            self._leave_out(what, line)
        return bool(what)

    def _problem(self, line: int, column: str, cause: str) -> None:
        self._is_whole = False
        self._staging.problem(self._source, line, column, cause)

    def _leave_out(self, what: str, line: int) -> None:
        self._left_out[what].add(line)

    def _check_remark(self, line: int, text: str) -> None:
        if key_of(text) in self._ignored:
            return
        names = [name for name in ("amount", "quantity") if name in self._headings]
        names = [name for name in names if not self._headings[name].states_unit and self._may_scale(name, text)]
        # A remark about money is not answered by the quantity's scale. That of a market value is the amount's.
        remarks = SCALED.findall(text)
        answering = ["amount"] if "amount" in names and MONEY.search(text) and not remarks[1:] else [*names, "amount"]
        for remark in remarks:
            if not is_remark_applied(remark, self._format, answering):
                how = "Give that factor under [scale] in a mapping. If it concerns no column, --ignore this line's text"
                for name in names:
                    self._problem(line, name, f"it says {remark!r}, which may apply to this column. {how}")
        if self._lacks_action and CANCELLATIONS.search(text):
            how = 'Give action = "new" or "cancel" under [defaults] in a mapping, or add a column for it'
            self._problem(line, "", f"{text[:60]!r} suggests that rows are cancelled. {how}")

    def _may_scale(self, name: str, remark: str) -> bool:
        """Return whether a remark such as "in thousands" may apply to the column ``name``.

        A remark about money does not apply to a trade's quantity, unless that is a nominal amount.
        """
        is_count = name == "quantity" and self._table == "trades"
        return not is_count or not MONEY.search(remark) or bool(NOMINAL.search(self._header(name)))

    def _cancels_all(self) -> bool:
        """Return whether a default makes every row a cancellation, so that a remark may say so too."""
        defaults = self._format.defaults
        meanings = (WORDS[name].get(key_of(defaults.get(name, ""))) for name in ("action", "status", "cancelled"))
        return any(each in (CANCEL, VOID) for each in meanings)

    def _header(self, name: str) -> str:
        return self._layout.names[self._layout.places[name]]

    def _pages(self, header: int, rows: Rows, on_page: Callable[[], None]) -> Iterator[list[Any]]:
        """Yield pages of data rows, each row as its line number and the cells in use.

        A total has None for its cells. A skipped row has only its amount, in a tuple, since a total may include it.
        """
        layout, spelling = self._layout, self._spelling
        names, places = layout.names, [*layout.places.values(), *layout.charges, *layout.local_codes]
        # A row may end before the columns that only explain its amount.
        min_width = (
            1 + max(at for name, at in layout.places.items() if name not in TERMS)
            if self._is_net or self._table != "trades"
            else 1 + max(at for at in places if layout.headings[at].meaning != IGNORE)
        )
        places += [*layout.venues, *layout.exchanges]
        unnamed, width = layout.unnamed, 1 + max(places)
        of_kind = [(at, self._columns[name]) for at, name in enumerate(layout.places)]
        required = [at for at, column in of_kind if column.is_required]
        numbers, dates = ([at for at, column in of_kind if column.kind == kind] for kind in ("number", "date"))
        status_at = list(layout.places).index("status") if "status" in layout.places else None
        settled_at = list(layout.places).index("settlement_date") if "settlement_date" in layout.places else None
        actions = [layout.places[name] for name in ("action", "status", "cancelled") if name in layout.places]
        remarks = [
            at
            for at, each in enumerate(layout.headings if self._table == "trades" else ())
            if (each.meaning == DESCRIBES and (actions or not self._cancels_all()))
            or (each.meaning == IGNORE and CLASSIFIER.search(names[at]))
        ]
        rules, summed = SkipRules(layout, self._format), layout.places.get(self._summed)
        page: list[Any] = []
        notes: list[tuple[int, str]] = []
        previous, is_closed = header, False
        for line, row, state in rows:
            is_closed |= line > previous + 1
            previous = line
            cells = [row[at] for at in places] if len(row) >= width else [_at(row, at) for at in places]
            if rules and self._skips(rules, line, row):
                if not self._reversals.note(line, row):
                    self._problem(line, "", "too many cancellations are skipped. Remove them and their trades")
                if summed is not None:
                    page.append((line, (_at(row, summed),)))
                if len(page) >= PAGE:
                    yield page
                    page = []
                    on_page()
                continue
            if not all(map(cells.__getitem__, required)):
                texts = [text for cell in row if (text := text_in(cell))]
                if texts and key_of(texts[0]) in self._ignored:
                    self._leave_out("ignored", line)
                    continue
                if self._is_total(line, row, texts):
                    page.append((line, None))
                    is_closed = True
                    continue
                if len(notes) < _MAX_KEPT_LINES and self._is_note(cells, texts, is_closed=is_closed):
                    notes.append((line, " ".join(texts)))
                    continue
            if cells[0] == names[places[0]] and all(_at(row, at) == name for at, name in enumerate(names)):
                self._leave_out("repeated header", line)
                continue
            if state and self._format.hidden == "skip":
                self._leave_out(state, line)
                self._is_whole = False
                continue
            if state == HIDDEN:
                self.hidden_rows.add(line)
            elif state:
                self._problem(line, "", f"the row is {state}. Give --hidden read or --hidden skip")
                continue
            for at, text in notes:
                cause = f"{text[:60]!r} stands between rows, and may change their meaning. Leave it out with --ignore"
                self._problem(at, "", cause)
            notes.clear()
            is_closed = False
            if (unnamed or len(row) > len(names)) and (
                stray := [at for at in (*unnamed, *range(len(names), len(row))) if _at(row, at)]
            ):
                cause = f"cell {stray[0] + 1} has no name in the header"
                how = f' A mapping can name the column "#{stray[0] + 1}", and --ignore "#{stray[0] + 1}" leaves it out'
                self._problem(
                    line, "", cause + (". Does a value contain an unquoted comma?" if self._is_csv else ".") + how
                )
                self.unnamed |= {f"#{at + 1}": UNDECIDED for at in stray[:_MAX_LISTED_LINES]}
            elif self._is_csv and len(row) < min_width:
                how = ". If it is a note, leave it out with --ignore" * (len(row) == 1)
                self._problem(line, "", f"the row ends after cell {len(row)} of {min_width}{how}")
            else:
                if status_at is not None and len(self._statuses) < _MAX_STATUSES:
                    self._statuses.add(text_in(cells[status_at]))
                if settled_at is not None and cells[settled_at]:
                    self._has_settlement_dates = True
                for at in numbers:
                    spelling.observe_number(cells[at])
                for at in dates:
                    spelling.observe_date(cells[at])
                for at in layout.empty:
                    if not is_empty(_at(row, at)):
                        cause = f'the mapping calls the column "{EMPTY}", but this cell is not. Name its meaning there'
                        self._problem(line, layout.label(at)[:60], cause)
                for witness in self._witnesses:
                    if cause := witness.object_to(row):
                        self._problem(line, layout.label(witness.at)[:60], cause)
                for at in remarks:
                    if _is_cancelled_text(remark := _at(row, at)) and not any(_at(row, each) for each in actions):
                        how = "Name the column as status in a mapping, or skip such rows"
                        how += ", or leave it out with --ignore" * (not CLASSIFIER.search(names[at]))
                        self._problem(line, names[at][:60], f"{remark!r} suggests that the trade is cancelled. {how}")
                page.append((line, cells))
            if len(page) >= PAGE:
                yield page
                page = []
                on_page()
        for at, text in notes:
            self._check_remark(at, text)
            self._leave_out("note", at)
        yield page

    def _is_total(self, line: int, row: Sequence[Cell], texts: Sequence[str]) -> bool:
        """Return whether a row is a total, which has no identifying cells.

        A total of the whole table is remembered, to be compared with the sum of the rows.
        """
        places = self._layout.places
        if self._summed not in self._columns:
            return bool(texts) and all(TOTAL.fullmatch(each.rstrip(":：")) or each.isdecimal() for each in texts)
        label = next((text for text in texts if TOTAL.search(text)), "")
        filled = {name: cell for name, at in places.items() if (cell := _at(row, at)) and cell != label}
        if self._table == "holdings":
            is_total = bool(label) and filled.keys().isdisjoint(("party", "instrument"))
        elif label:
            is_total = not _has_date(filled) and not filled.keys() >= {"reference", "instrument"}
        else:
            is_total = "amount" in filled and filled.keys() <= {"quantity", "amount", "currency", *TERMS}
        if not is_total:
            return False
        found = TOTAL.search(label)
        is_plain = not found or (not found["part"] and unit_of(TOTAL.sub("", label).strip(" :：()")) is not None)
        is_plain &= filled.keys().isdisjoint(("party", "seller", "buyer", "counterparty", "instrument"))
        if is_plain and self._summed in filled and len(self._stated) < _MAX_KEPT_LINES:
            self._stated.append((line, filled[self._summed]))
        self._leave_out("total", line)
        return True

    def _is_note(self, cells: Sequence[Cell], texts: Sequence[str], *, is_closed: bool) -> bool:
        """Return whether a row is a remark such as ``Prepared by: AB``, rather than a data row with missing cells."""
        read = dict(zip(self._layout.places, cells, strict=False))
        if self._table == "holdings":
            read = {name: cell for name, cell in read.items() if name not in TERMS}
        if any(is_number(read.get(name, "")) for name in ("quantity", "amount")):
            return False
        if read.get("reference") and read.get("instrument"):
            return False
        is_sparse = 2 * sum(map(bool, read.values())) < sum(each.is_required for each in TABLES[self._table])
        return is_sparse and (is_closed or any(_NOTE.search(text) for text in texts[:1]))

    def _convert(self, pages: Iterable[list[Any]]) -> None:
        readers = [(name, self._reader(name)) for name in self._layout.places]
        fixed: dict[str, Any] = {name: _NO_NUMBER if c.kind == "number" else "" for name, c in self._columns.items()}
        fixed |= dict.fromkeys(TERMS, "")
        for name, text in self._format.defaults.items():
            if name in self._columns and name not in self._layout.places:
                try:
                    fixed[name] = self._reader(name)(text)
                except ValueError as error:
                    return self._problem(0, name, f"the mapping's default cannot be read: {error}")
        stated, before, open_totals = dict(self._stated), dict(self._sums), []
        for page in pages:
            staged = []
            for line, cells in page:
                if cells is None:
                    if line in stated and not self._adds_up(stated[line], before):
                        open_totals.append(line)
                    before = dict(self._sums) if len(self._sums) <= _MAX_COMPARED_GROUPS else {}
                    continue
                if isinstance(cells, tuple):
                    if number := self._number_or_none(cells[0])[0]:  # It counts like a cancellation.
                        group = "", 0, "", True, number[0] == "-"
                        self._sums[group] = EXACT.add(self._sums[group], Decimal(number).copy_abs())
                    continue
                if self._reversals and (reversal := self._reversals.take(cells)):
                    self._refuse_reversal(*reversal, line)
                values, state = fixed.copy(), State.NEW
                for (name, read), cell in zip(readers, cells, strict=False):
                    try:
                        values[name] = read(cell)
                    except ValueError as error:
                        values[name], state = None, State.UNREADABLE
                        self._refuse(line, name, error)
                try:
                    data: list[Any] | None = (
                        self._rows.read(line, values, cells[len(readers) :]) if state is State.NEW else None
                    )
                except BadCell as bad:
                    data, state = None, State.UNREADABLE
                    self._problem(line, bad.column, bad.cause)
                if data is None:  # Later checks want only the names of bad parties and instruments.
                    data = [values[each.name] if each.kind != "number" else None for each in TABLES[self._table]]
                staged.append((line, state, data))
            self._staging.add_all(self._table, self._source, staged)
            self.count += len(staged)
        for problem in self._rows.odd_signs():
            self._problem(*problem)
        for line in open_totals if self._is_whole else ():
            if not self._adds_up(stated[line], {}):  # A total may stand above its rows.
                cause = f"the total is {text_in(stated[line])}, but the rows do not add up to it. Is a row missing?"
                self._problem(line, self._summed, cause)
        return None

    def _refuse_reversal(self, line: int, entry: str, trade_line: int) -> None:
        cause = f"{entry[:60]!r} is skipped, but may cancel row {trade_line}, which would be booked"
        how = "Remove it and its trade from the file. If it cancels no row, list it under [skip] in the mapping"
        self._problem(line, "", f"{cause}. {how}")

    def _refuse(self, line: int, column: str, error: ValueError) -> None:
        if isinstance(error, UnknownValue):
            self._staging.note_unknown(error.kind, error.value)
        self._problem(line, column, str(error))

    def _reader(self, name: str) -> Callable[[Cell], Any]:
        column, number = self._columns[name], self._spelling.number
        if name in TERMS:
            return lambda cell: cell
        if column.kind == "number":
            return number
        read = self._spelling.reader(column, self._headings.get(name, Heading(name)).note)
        if name == "settlement_date" and is_cycle(cycle := normalise_value(self._format.defaults.get(name, ""))):
            return lambda cell: read(cell or cycle)
        if name == "status" and name in self._layout.places and self._lists_orders():
            return partial(self._spelling.order_status, column)
        return read

    def _lists_orders(self) -> bool:
        """Return whether the statuses seem to be those of orders. A list of trades may name their orders too."""
        names, places = self._layout.names, self._layout.places
        kinds = {EXECUTED.get(key_of(text)) for text in self._statuses}
        if "order" in kinds or ORDER.search(names[places["status"]]):
            return True
        if self._format.defaults.get("settlement_date") == STANDARD_CYCLE and not self._has_settlement_dates:
            return True  # The cycle is a draft's proposal, so nobody has said that an open row will settle.
        return any(map(ORDER.search, names)) and (any(kinds) or not self._has_settlement_dates)

    def _number_or_none(self, cell: Cell) -> tuple[str, Unit]:
        try:
            return self._spelling.number(cell)
        except ValueError:
            return _NO_NUMBER

    @exactly
    def _adds_up(self, cell: Cell, before: dict[tuple[str, int, str, bool, bool], Decimal]) -> bool:
        """Return whether a total matches the sum of all rows so far, or of the rows since the last total.

        It may cover one currency or one side, set sales against purchases, and leave out or subtract cancellations.
        """
        if not (stated := self._number_or_none(cell)[0]) or len(self._sums) > _MAX_COMPARED_GROUPS:
            return True
        sums: defaultdict[object, Decimal] = defaultdict(Decimal)
        for key, total in self._sums.items():
            group = _Group(*key)
            amounts = enumerate((total, total - before.get(key, 0)))
            signs = enumerate((1, -1 if group.is_negative else 1, -1 if group.side == "buy" else 1))
            weights = enumerate((1, 0, -1) if group.is_cancelled else (1, 1, 1))
            for (a, amount), (b, sign), (c, weight) in product(amounts, signs, weights):
                for asset, side in product({"", group.asset}, {"", group.side}):
                    sums[a, b, c, asset, side] += amount * sign * weight
        return any(abs(abs(each) - abs(Decimal(stated))) <= _HALF_A_CENT for each in (*sums.values(), Decimal()))


def is_remark_applied(remark: str, format: Format, names: Iterable[str] = ("amount", "quantity")) -> bool:
    """Return whether a mapping gives one of these columns the unit of a remark such as "in thousands"."""
    scale, defaults = format.scale, format.defaults
    if factor := factor_of(remark):
        return any(scale.get(name) == factor for name in names)
    if LOTS.search(remark):
        return scale.get("quantity", 1) > 1 or "lot_size" in defaults
    currencies = (defaults.get(name, "").partition("@")[0] for name in ("currency", "price_currency"))
    return any(CURRENCY_NAMES.get(code, code) in MINOR_UNITS for code in currencies)


def _at(row: Sequence[Cell], at: int) -> Cell:
    return row[at] if at < len(row) else ""


def _is_cancelled_text(cell: Cell) -> bool:
    return isinstance(cell, str) and NOT_LIVE.match(cell) is not None


def is_number(cell: Cell) -> bool:
    if not isinstance(cell, str):
        return cell[0] != "date"  # A fault may be a formula.
    return re.fullmatch(r"\W*\d[\d\W]*", cell) is not None


def _has_date(filled: dict[str, Cell]) -> bool:
    """Return whether a row has a real date. A count such as ``3 trades`` may appear in a date column."""
    cells = [filled[name] for name in ("trade_date", "settlement_date") if name in filled]
    return any(cell[0] == "date" or len(re.findall(r"\d+", text_in(cell))) > 1 for cell in cells)
