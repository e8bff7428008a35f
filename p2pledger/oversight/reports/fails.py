"""Settlement fails: matched instructions that the ledger tried to settle and could not. A matched pair counts once."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from decimal import Decimal
from itertools import chain
from typing import Final

from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.legs.fees import visible_legs
from p2pledger.market.features.settlement.rows import IsoReason, require_instruction
from p2pledger.market.features.settlement.views.firm_legs import labelled_legs, price_legs
from p2pledger.market.features.settlement.views.reasons import Standing
from p2pledger.market.features.settlement.views.successors import Found
from p2pledger.market.index.past import Past
from p2pledger.market.index.unsettled import ended_fails, failed_trades, is_failing
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.causes import is_money
from p2pledger.oversight.reports.instructions import Instructions
from p2pledger.oversight.reports.names import party_text
from p2pledger.oversight.reports.outcomes import Timeline, may_have_failed
from p2pledger.oversight.reports.period import reading_at
from p2pledger.primitives.decimals import exactly
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.text.amounts import amount_of

_AGES: Final = ((0, "0 days"), (1, "1 day"), (4, "2-4 days"), (10, "5-10 days"))
_NO_CAUSES: Final = (IsoReason.CANI, IsoReason.CYCL, IsoReason.FUTU, IsoReason.NONE)
"""The reason codes, such as a cancellation request, that replace a fail's real cause in its row.

A fail with one of them is reported with its first reason instead.
"""
_OLDEST: Final = "over 10 days"
_GROUPINGS: Final = ("total", "party", "reason", "age")


@dataclass(frozen=True, slots=True)
class Fail:
    """A settlement fail, with its latest reason. A fail that pays in several monies has one line for each.

    ``parties`` are those at fault, and empty if a regulatory order or a rule blocks it. ``age`` counts business days
    from the settlement date to its end or to the report. ``status`` is failing, settled or cancelled. ``value`` is its
    price, without charges; a delivery free of payment has none.
    """

    id: bytes
    reference: str
    status: str
    settle_day: int
    age: int
    parties: tuple[str, ...]
    reason: str
    securities: tuple[bytes, ...]
    value: Decimal | None
    money: bytes
    why: str


@dataclass(frozen=True, slots=True)
class FailGroup:
    """The number and value of a group of fails in one money. ``by`` is ``total``, ``party``, ``reason`` or ``age``."""

    by: str
    group: str
    count: int
    value: Decimal | None
    money: bytes


def fails(past: Past, read: Reading, after: int | None = None) -> tuple[Fail, ...]:
    """Return the current fails, oldest first. With ``after``, include those that ended above that height."""
    found: list[Fail] = []
    instructions = Instructions(past, read)
    failing = (each for each in instructions.open(failed_trades(past.index, read.block.height)) if is_failing(each.row))
    for each in chain(failing, () if after is None else _ended(past, read, instructions, after)):
        key, row = each.key, each.row
        if not (row.is_principal and instructions.may_read(each)):
            continue
        timeline = Timeline(past, key, row, each.height)
        if not timeline.last_failing:
            continue
        then = read if row.is_open else reading_at(past, timeline.last_failing, read.scope)
        failed = require_instruction(then.books, key)
        if not failed.is_principal:  # It followed a trade that has its own line, and was parted from it at its end.
            continue
        if failed.reason in _NO_CAUSES:
            then = reading_at(past, timeline.first_failing(), read.scope)
        status = "failing" if row.is_open else "settled" if row.final.height else "cancelled"
        found += _lines(then, key, status, past.index.time_at(timeline.ended or read.block.height) or 0)
    return tuple(sorted(found, key=lambda fail: (-fail.age, fail.reference, fail.id)))


def _ended(past: Past, read: Reading, instructions: Instructions, after: int) -> Iterator[Found]:
    """Yield at least those instructions that have failed, and have ended above the height ``after``."""
    ends = ended_fails(past.index, max(after, past.index.base), read.block.height)
    if ends is None:
        ends = ((each.height, each.key) for each in instructions.ended(after) if may_have_failed(each.before))
    return (instructions.at(key, height) for height, key in ends)


def _lines(read: Reading, key: bytes, status: str, until_ms: int) -> Iterator[Fail]:
    """Yield a fail's lines, one for each money. ``read`` is a state in which the instruction is failing."""
    books = read.books
    row = require_instruction(books, key)
    standing, calendar = Standing(read, key, row), require_calendar(books, row.calendar)
    age = sum(map(calendar.is_business_day, range(row.effective_day + 1, calendar.day_of(until_ms) + 1)))
    parties = tuple(sorted({party_text(read.known, account) for account in standing.at_fault}))
    paid: Counter[bytes] = Counter()
    legs = labelled_legs(books, row, visible_legs(read.scope, books, key, row))
    for leg in price_legs(books, legs):
        paid[leg.asset] += leg.amount
    securities = tuple(sorted({leg.asset for leg in legs if not is_money(books, leg.asset)}))
    common = key, row.name, status, row.effective_day, age, parties, standing.code(NOBODY), securities
    for money in sorted(paid) or [b""]:
        yield Fail(*common, amount_of(paid[money], read.decimals(money)) if money else None, money, standing.sentence)


@exactly
def grouped(found: Iterable[Fail]) -> tuple[FailGroup, ...]:
    """Return the number and value of the fails in total, and grouped by party, by reason and by age.

    Parties that are at fault together form one group, so that each grouping adds up to the total.
    """
    groups: defaultdict[tuple[int, int, str, bytes], list[Decimal]] = defaultdict(list)
    for fail in found:
        age = next((each for each in _AGES if fail.age <= each[0]), (_AGES[-1][0] + 1, _OLDEST))
        for by, group in enumerate(((0, ""), (0, ", ".join(fail.parties)), (0, fail.reason), age)):
            groups[by, *group, fail.money].append(fail.value or Decimal(0))
    return tuple(
        FailGroup(_GROUPINGS[by], name, len(values), sum(values, Decimal(0)) if money else None, money)
        for (by, _, name, money), values in sorted(groups.items())
    )
