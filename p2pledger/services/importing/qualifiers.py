"""Finds the columns that a draft must not leave out, since they may qualify a row.

A row can multiply out and still be no trade or position: a reversal, an order, a derivative, a short position or a
subtotal. Its only sign is then in a column that has no meaning in the import. The draft asks about that column, and the
user skips such rows or ignores it.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from p2pledger.primitives.decimals import exactly
from p2pledger.services.importing import hints
from p2pledger.services.importing.assignment import Assignment
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import UNDECIDED, Format
from p2pledger.services.importing.products import MAX_FEE
from p2pledger.services.importing.profiles import Kind, Sample
from p2pledger.services.importing.vocabulary import DESCRIBES, TOTAL, UNFILLED

_FLAG: Final = re.compile(r"correct|korrekt|delet|\brev\b|\bcxl|\bbust|amend|\bshort(?: (?:s[ae]l|ind|flag|pos)|$)")
_NO: Final = re.compile(r"no?|non|nein|false|否")
_NO_TRADE: Final = re.compile(
    r"^(?:expired|deleted|failed|bust|lapsed|abgelaufen|geloscht|short|short s[ae]l[el]|cfd)$"
    r"|\b(?:cxl|reversal|reversed|cancell?ed|storno|storniert)\b"
)
_NO_POSITION: Final = re.compile(r"^(?:short|short position|cfd|unsettled|pending(?: \w+)?)$")
_TERM: Final = re.compile(r"term|period|gain|duration")
"""Matches the header of a column in which "short" is a length of time."""
_FILL: Final = re.compile(r"fill?|filled|execution|executed|done|trade")
_DERIVATIVE: Final = re.compile(r"^(?:call|put|options?|futures?|warrants?)$|\b(?:call|put)\b.*\d")
_SUMMARY: Final = re.compile(r"all|summary|alle")
_REPORT_DATE: Final = re.compile(r"\bas (?:of|at)\b|report|statement|position|\bcob\b|business|stichtag|^dat(?:e|um)$")
_DEBIT_OR_CREDIT: Final = re.compile(r"dr?|db|cr?|debit|credit|soll|haben|[借贷]方?")
_CASH_MOVEMENT: Final = re.compile(r"debit|credit|\bsoll\b|\bhaben\b|belastung|gutschrift|\b(?:paid|money) (?:in|out)")


def has_qualifiers(layout: Layout, sample: Sample, format: Format) -> bool:
    """Return whether a table needs a question about its remarks, although all its headers are known."""
    if layout.table not in ("trades", "holdings") or all(each.meaning != DESCRIBES for each in layout.headings):
        return False
    columns = Assignment(layout.names, sample, format, layout.table)
    ask_about_qualifiers(columns, [""] * len(sample.rows))
    return bool(columns.proposed)


def ask_about_qualifiers(columns: Assignment, sides: Sequence[str]) -> None:
    """Turn each such column into a question. ``sides`` has the direction of each row."""
    for at in columns.free(*Kind):
        if at in columns.proposed or hints.SECURITY_CODE.search(columns.words[at]):
            continue
        reason = _judge_trades(columns, at, sides) if columns.table == "trades" else _judge_positions(columns, at)
        if reason:
            columns.proposed[at], columns.reasons[at] = UNDECIDED, reason


def _judge_trades(columns: Assignment, at: int, sides: Sequence[str]) -> str:
    cells = _read_words(columns.sample, at)
    found = _find_marked(columns, columns.sample, at, _NO_TRADE)
    if any(map(_FILL.fullmatch, cells)):
        found += [cell for cell in cells if cell in UNFILLED or cell == "order"]
    if found:
        return f"rows with '{found[0]}' may be no plain trades. If so, skip them"
    if _are_debits_or_credits(cells) and len(set(zip(cells, sides, strict=True))) > min(len({*cells}), len({*sides})):
        return "its debits and credits do not follow the sides, so a row may be a reversal"
    return _judge_payments(columns, at, sides)


@exactly
def _judge_payments(columns: Assignment, at: int, sides: Sequence[str]) -> str:
    """Judge a column that has the payments of some rows, as one of debits or of credits does."""
    numbers = columns.sample.numbers(at)
    amounts = columns.sample.numbers(next(iter(columns.having("amount")), None))
    if not (numbers and amounts and columns.may_be_payment(at)):
        return ""
    if all(numbers) and not _CASH_MOVEMENT.search(columns.words[at]):
        return ""
    gaps = [(abs(abs(each) - abs(paid)), abs(paid)) for each, paid in zip(numbers, amounts, strict=True) if each]
    is_near = all(gap <= paid * MAX_FEE for gap, paid in gaps)
    if not (gaps and (is_near or _CASH_MOVEMENT.search(columns.words[at]))):
        return ""
    if any(gap for gap, _ in gaps):
        return "it may be the payment, but differs from the amount"
    if len(set(zip(map(bool, numbers), sides, strict=True))) > len(set(sides)):
        return "it has the payments of only some purchases or sales, so a row may be a reversal"
    return ""


def _judge_positions(columns: Assignment, at: int) -> str:
    counts = columns.sample.numbers(next(iter(columns.having("quantity")), None)) or ()
    if not any(count > 0 for count in counts):
        return ""
    sample = columns.sample.select(count > 0 for count in counts)  # A negative quantity is read as it is.
    cells, found = _read_words(sample, at), _find_marked(columns, sample, at, _NO_POSITION)
    positions = list(zip(*map(sample.texts, columns.having("party", "instrument")), strict=True))
    if len(set(positions)) < len(positions):
        names = {"", *cells}
        subtotals = (cell for cell in cells if (name := TOTAL.sub("", cell).strip()) != cell and name in names)
        found += [*filter(_SUMMARY.fullmatch, cells), *subtotals]
        is_dated = sample.kind(at) is Kind.DATE and _REPORT_DATE.search(columns.words[at])
        if is_dated and len(set(zip(positions, cells, strict=True))) > len(set(positions)):
            return "a position has rows of several dates, which would add up. If they are no lots, skip all but one"
    if found:
        return f"rows with '{found[0]}' may be no settled long positions of their own. If so, skip them"
    if _are_debits_or_credits(cells):
        return "it has debits and credits, so a position may be short"
    return ""


def _find_marked(columns: Assignment, sample: Sample, at: int, marks: re.Pattern[str]) -> list[str]:
    """Return the cells that set a flag, have one of the ``marks``, or name a derivative beside a share's ticker."""
    cells = _read_words(sample, at)
    if _FLAG.search(columns.words[at]):
        return [cell for cell in cells if cell and not _NO.fullmatch(cell)]
    found = [cell for cell in cells if marks.search(cell) and not (cell == "short" and _TERM.search(columns.words[at]))]
    for codes in map(sample.texts, columns.having("instrument")):
        rows = zip(cells, codes, strict=True)
        found += [cell for cell, code in rows if _DERIVATIVE.search(cell) and not any(map(str.isdecimal, code))]
    return found


def _read_words(sample: Sample, at: int) -> list[str]:
    words = {text: hints.words_of(text) for text in sample.values(at)}
    return [words.get(text, "") for text in sample.texts(at)]


def _are_debits_or_credits(cells: Sequence[str]) -> bool:
    return len(set(cells)) > 1 and all(map(_DEBIT_OR_CREDIT.fullmatch, cells))
