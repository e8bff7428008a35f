"""Finds the columns that a draft must not leave out, since they may qualify a row.

A row can multiply out and still be no trade or position: a reversal, an order, a derivative, a short position or a
subtotal. Its only sign is then in a column that has no meaning in the import. The draft asks about that column, and the
user skips such rows or ignores it.

Known words catch the usual cases. Two rules need no language: a column that tells a row from the rows whose units it
repeats, and a column that splits a table in which nothing shows that a trade was executed.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from decimal import Decimal
from typing import Final

from p2pledger.primitives.decimals import EXACT, exactly
from p2pledger.services.importing import hints
from p2pledger.services.importing.assignment import Assignment
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import UNDECIDED, Format
from p2pledger.services.importing.products import MAX_FEE
from p2pledger.services.importing.profiles import Kind, Sample, is_blank
from p2pledger.services.importing.repeats import find_repeating_rows, find_varying_words, read_shapes
from p2pledger.services.importing.vocabulary import (
    CREDIT,
    DESCRIBES,
    EXECUTED,
    ORDER,
    TOTAL,
    UNFILLED,
    VENUE_CURRENCIES,
    key_of,
)

_FLAG: Final = re.compile(r"correct|korrekt|delet|\brev\b|\bcxl|\bbust|amend|\bshort(?: (?:s[ae]l|ind|flag|pos)|$)")
_NO: Final = re.compile(r"no?|non|nein|false|否")
_NO_TRADE: Final = re.compile(
    r"^(?:expired|deleted|failed|bust|lapsed|abgelaufen|geloscht|short|short s[ae]l[el]|cfd)$"
    r"|\b(?:cxl|reversal|reversed|cancell?ed|storno|storniert)\b"
)
_NO_POSITION: Final = re.compile(r"^(?:short|short position|cfd|unsettled|unvested|pending(?: \w+)?)$")
_TERM: Final = re.compile(r"term|period|gain|duration")
"""Matches the header of a column in which "short" is a length of time."""
_FILL: Final = re.compile(r"fill?|filled|execution|executed|done|trade")
_DERIVATIVE: Final = re.compile(r"^(?:call|put|opt(?:n|ions?)?|fut(?:ures?)?|warrants?)$|\b(?:call|put)\b.*\d")
_RESULT: Final = re.compile(r"result(?:ado|at)?|ergebnis|risultato")
"""Matches a header that is a status if it has words, and a profit if it has numbers."""
_INCOME: Final = re.compile(r"\bdiv\b|dividend|\bcoupon|\bdistribution\b|ausschuttung|红利入|股息")
_FUND: Final = re.compile(r"\b(?:etf|fund|fonds|index|trust|ucits)\b")
"""Matches the name of a fund, which may speak of dividends."""
_VALIDITY: Final = re.compile(r"validit|time in force|^tif$|good (?:till|until)|valid (?:to|till|until)|gultig")
_OPENING: Final = re.compile(r"\bopen|acqui|\bentry|purchase|\bbuy\b|bought")
_CLOSING: Final = re.compile(r"\bclos|dispos|\bexit|\bsale\b|\bsell\b|\bsold")
_MAX_CLASSES: Final = 4
_MAX_YIELD: Final = Decimal("0.2")
"""The share of a price below which a receipt per unit is more likely income than a sale."""
_REPORT_DATE: Final = re.compile(r"\bas (?:of|at)\b|report|statement|position|\bcob\b|business|stichtag|^dat(?:e|um)$")
_DEBIT_OR_CREDIT: Final = re.compile(r"dr?|db|cr?|debit|credit|soll|haben|[借贷]方?")
_CASH_MOVEMENT: Final = re.compile(f"{hints.DEBIT.pattern}|{hints.CREDIT.pattern}")


def has_qualifiers(layout: Layout, sample: Sample, format: Format) -> bool:
    """Return whether a table needs a question about its remarks, although all its headers are known."""
    meanings = {each.meaning for each in layout.headings}
    if layout.table not in ("trades", "holdings") or meanings.isdisjoint((DESCRIBES, "status")):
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
        reason = reason or _judge_repeats(columns, at)
        if reason := reason or (_judge_classes(columns, at) if columns.table == "trades" else ""):
            columns.proposed[at], columns.reasons[at] = UNDECIDED, reason
    for at in columns.having("status"):
        if reason := _judge_open_statuses(columns, at):
            columns.proposed[at], columns.reasons[at] = UNDECIDED, reason
    for at in columns.having("price") if UNDECIDED not in columns.proposed.values() else ():
        if reason := _judge_receipts(columns, at, sides):
            columns.proposed[at], columns.reasons[at] = UNDECIDED, reason


def _judge_receipts(columns: Assignment, price: int, sides: Sequence[str]) -> str:
    """Judge the prices of sales that only their signs show. A dividend has the same signs, and a rate per unit."""
    securities = columns.having("instrument")
    if columns.table != "trades" or columns.having("side") or columns.layout.headings[price].is_mapped:
        return ""
    prices = (each.copy_abs() for each in columns.sample.numbers(price) or ())
    rows = list(zip(prices, columns.sample.texts(securities[0]) if securities else (), sides, strict=False))
    highest = {code: each for each, code, _ in sorted(rows)}
    if any(side == "sell" and 0 < each < EXACT.multiply(highest[code], _MAX_YIELD) for each, code, side in rows):
        return "a receipt has a far lower one than other rows, so it may be a dividend. If so, skip it"
    return ""


def _judge_open_statuses(columns: Assignment, at: int) -> str:
    """Judge a status such as ``Open`` in a table without settlement dates. A list of orders is refused word by word."""
    sample, layout = columns.sample, columns.layout
    if layout.headings[at].is_mapped or any(map(sample.values, columns.having("settlement_date"))):
        return ""
    if any(map(ORDER.search, layout.names)) or any(EXECUTED.get(key_of(x)) == "order" for x in sample.values(at)):
        return ""
    if found := sorted(text for text in sample.values(at) if key_of(text) in UNFILLED):
        return f"rows with '{found[0]}' may be unfilled orders. If so, skip them. Then map it as status"
    return ""


def _judge_repeats(columns: Assignment, at: int) -> str:
    """Judge a column by the rows that it tells apart, in any language. They may be one trade or position, twice."""
    sample, quantity = columns.sample, next(iter(columns.having("quantity")), None)
    if quantity is None or sample.kind(at) is not Kind.TEXT or not columns.having("instrument"):
        return ""
    within, words = columns.having("party", "instrument", "side"), columns.words[at]
    if _is_venue(words, sample.values(at)) or hints.IDENTIFIER.search(words):
        return ""
    if columns.table == "trades":
        if _has_trade_references(columns):
            return ""
        for order in columns.hinted(hints.IDENTIFIER, columns.hinted(hints.ORDER, range(len(columns.words)))):
            numbered = sample.select(not is_blank(text) for text in sample.texts(order))
            if varying := find_varying_words(numbered, at, [order, quantity, *within]):
                return f"an order's units recur with '{varying[0]}' and '{varying[1]}', so the rows may be its events"
        within += columns.having("trade_date", "price")
    shapes = read_shapes(sample, at)
    repeating = find_repeating_rows(sample, quantity, within)
    marked = Counter(shapes[whole] for whole, parts in repeating if all(shapes[whole] != shapes[x] for x in parts))
    for shape, count in marked.items():
        if count == shapes.count(shape):  # Equal fills may differ in a word by chance, but not wherever it occurs.
            return f"rows with '{sample.texts(at)[shapes.index(shape)][:40]}' may repeat others. If so, skip them"
    return ""


def _is_venue(words: str, values: set[str]) -> bool:
    """Return whether a header only names exchanges. In Brazil, ``Mercado`` tells spot trades from forwards."""
    if words == "mercado":
        return all(text.upper() in VENUE_CURRENCIES for text in values)
    return bool(hints.VENUE.search(words))


def _has_trade_references(columns: Assignment) -> bool:
    return not all(map(columns.layout.is_order_number, columns.having("reference")))


def _shows_execution(columns: Assignment) -> bool:
    """Return whether a table has something that an order lacks: a trade's number, status, settlement or cash flow."""
    sample = columns.sample
    if _has_trade_references(columns) or any(map(sample.values, columns.having("settlement_date", "status", "kind"))):
        return True
    is_signed = any(each < 0 for at in columns.having("amount") for each in sample.numbers(at) or ())
    return is_signed or any(map(sample.values, (*columns.charges(), *columns.having(CREDIT))))


def _judge_classes(columns: Assignment, at: int) -> str:
    """Judge an unknown column of trades that may be orders. It is harmless if a row's known terms decide its word."""
    sample, words = columns.sample, columns.words[at]
    if columns.meanings[at] != UNDECIDED or _shows_execution(columns):
        return ""
    if _VALIDITY.search(words) and sample.values(at):
        return "only an order has a validity, and nothing shows that these were executed. If all were, ignore it"
    shapes, securities = read_shapes(sample, at), columns.having("instrument")
    classes = list(dict.fromkeys(shapes))
    if sample.kind(at) is not Kind.TEXT or _is_venue(words, sample.values(at)) or not securities:
        return ""
    if not 1 < len(classes) <= _MAX_CLASSES or len(classes) == len(shapes) > 2:
        return ""
    if not all(find_varying_words(sample, at, [each]) for each in columns.having("side", "party", "currency")):
        return ""
    is_untested = len(classes) < len(sample.values(securities[0])) == len(shapes)  # No security has a second row.
    if is_untested or find_varying_words(sample, at, securities):
        return f"it tells '{classes[0]}' from '{classes[1]}', and nothing shows that both were executed. Skip any other"
    return ""


def _is_round_trip(columns: Assignment, at: int) -> bool:
    """Return whether a column dates the opening or the closing of a position, and another column the other."""
    dates = [each for each in range(len(columns.words)) if columns.sample.kind(each) is Kind.DATE]
    opened, closed = columns.hinted(_OPENING, dates), columns.hinted(_CLOSING, dates)
    return bool(opened and closed) and at in (*opened, *closed)


def _judge_trades(columns: Assignment, at: int, sides: Sequence[str]) -> str:
    cells = _read_words(columns.sample, at)
    found = _find_marked(columns, columns.sample, at, _NO_TRADE)
    if any(map(_FILL.fullmatch, cells)):
        found += [cell for cell in cells if cell in UNFILLED or cell == "order"]
    if _RESULT.fullmatch(columns.words[at]) and columns.sample.kind(at) is Kind.TEXT:
        found += [cell for cell in cells if cell and key_of(cell) not in EXECUTED]
    if not columns.having("side"):  # The signs of a dividend may be those of a sale.
        found += [cell for cell in cells if len(cell.split()) <= 2 and hints.is_cash_event(cell)]
        received = (cell for cell, side in zip(cells, sides, strict=True) if side != "buy")
        found += [cell for cell in received if _INCOME.search(cell) and not _FUND.search(cell)]
    if found:
        return f"rows with '{found[0]}' may be no plain trades. If so, skip them"
    if _is_round_trip(columns, at):
        return "a row with an opening and a closing date is two trades, and only one can be read"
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
        found += [cell for cell in cells if TOTAL.fullmatch(cell)]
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
