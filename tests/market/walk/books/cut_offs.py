"""Two checks at each cut-off. They follow from the business, and know nothing of the queue.

1. No due trade without a hold is still open that would settle if it were tried alone.
2. With rules for fails, each day's fail has a payer, who held the trade, was short, or lacked a permission or
   eligibility. Nobody pays if any other rule stops it.

A day is checked if the network has run its tasks up to the cut-off, and its market's terms have not changed that day.
Where both legs are netted, a trade is due with the first cycle after its agreement, and a side that was short in the
last cycle could have removed the obstacle then.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import NO_CALENDAR, CalendarRow, require_calendar
from p2pledger.market.conditions.gridlock import usable_units
from p2pledger.market.conditions.markets import has_defaulted, market_of, next_cycle_ms
from p2pledger.market.conditions.order_effects import rows_over
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.netting.admission import may_use_credit, settle_against_cap
from p2pledger.market.features.netting.cycles import Cycle
from p2pledger.market.features.netting.novation import PrincipalTrade
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus, day_prefix
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of, participants_of
from p2pledger.market.features.settlement.settling.attempts import attempt_gross
from p2pledger.market.features.settlement.timing.outages import is_lost
from p2pledger.market.features.settlement.timing.settings import fail_rules_of
from p2pledger.market.holdings.due import Due, DueItem, DueKind
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.reasons import Reason
from tests.market.walk.books.barred import barred_sides, ineligible_sides, unpermitted_sides
from tests.market.walk.books.charges import needed_units
from tests.market.walk.books.records import Block, name

LEFT_OPEN = "could have settled by the cut-off"
NO_PAYER = "nobody pays for the fail"
WRONG_PAYER = "pays for a fail that it could not have cured"

_CURABLE = Reason.ON_HOLD, Reason.INSUFFICIENT_FREE, Reason.INSUFFICIENT_ALLOCATION
_BARS = {Reason.NOT_PERMITTED: unpermitted_sides, Reason.INELIGIBLE: ineligible_sides}
_CANNOT_MOVE = AssetFlag.INACTIVE | AssetFlag.QUARANTINED | AssetFlag.UNAPPROVED | AssetFlag.MATURED
_LAST_BLOCK_MS = 1_000
"""The tasks of the last block before a cut-off must run within this time for the day to be checked."""


@dataclass(frozen=True)
class CutOff:
    """A market's cut-off, and the state after the last block before it."""

    calendar: CalendarRow
    day: int
    books: Books
    place: BlockContext


@dataclass(frozen=True)
class Fail:
    calendar: CalendarRow
    day: int
    trade: bytes
    able: frozenset[bytes]
    """The accounts that could have removed the obstacle."""
    needs_payer: bool


class CutOffs:
    """``check_open`` is a further check of each due trade that is open at a cut-off, in the states around it."""

    def __init__(
        self,
        counts: Counter[str],
        from_version: int = 0,
        check_open: Callable[[bytes, tuple[Books, ...]], Iterator[str]] | None = None,
    ) -> None:
        self._check_open = check_open
        self._counts, self._from_version = counts, from_version or Gate.RECORDED_OBSTACLES.since
        self._last_ms = 0
        self._changed_ms: dict[str, int] = {}
        """When each market's calendar, netting terms or rules for fails last changed."""
        self._disturbed_ms = 0
        """The time of the last block under earlier rules, or with a backlog."""
        self._agreed_ms: dict[bytes, int] = {}
        self._short_in_cycle: dict[bytes, set[bytes]] = {}
        self._passed: list[CutOff] = []
        self._fails: list[Fail] = []

    def block(self, block: Block, place: BlockContext) -> Iterator[str]:
        calendars = [NO_CALENDAR, *(row for _, row in block.before.rows(CalendarRow))]
        for calendar in calendars:
            day = calendar.day_of(self._last_ms)
            if calendar.is_business_day(day) and self._last_ms <= calendar.cut_off_ms(day) < block.time_ms:
                then = replace(place, time_ms=calendar.cut_off_ms(day))
                if _has_run_until(block.before, then.time_ms - _LAST_BLOCK_MS):
                    self._passed.append(CutOff(calendar, day, block.before, then))
        self._follow(block, place, calendars)
        for cut_off in list(self._passed):
            has_waited = not _has_run_until(cut_off.books, cut_off.place.time_ms + 1)
            if has_waited and block.time_ms > cut_off.place.time_ms + _LAST_BLOCK_MS:
                self._passed.remove(cut_off)
            elif not has_waited or _has_run_until(block.after, cut_off.place.time_ms + 1):
                self._passed.remove(cut_off)
                yield from self._check_day(cut_off, block.after if has_waited else cut_off.books)
        yield from self._check_payers(block)
        self._last_ms = block.time_ms

    def _follow(self, block: Block, place: BlockContext, calendars: list[CalendarRow]) -> None:
        if block.rules_version < self._from_version or block.has_backlog:
            self._disturbed_ms = block.time_ms
        for key, _, row in block.changed(InstructionRow):
            if row is not None and row.is_agreed:
                self._agreed_ms.setdefault(key, block.time_ms)
        for market in (each.name for each in calendars):
            if _terms_of(block.before, market) != _terms_of(block.after, market):
                self._changed_ms[market] = block.time_ms
            was, now = market_of(block.before, market), market_of(block.after, market)
            if was and now and was.cycle != now.cycle and now.mode is NettingMode.BOTH:
                for key, row in _open_trades(block.after, market):
                    states = () if row.holds else (block.before, block.after) if block.operations else (block.after,)
                    self._short_in_cycle[key] = {who for each in states for who in _short_of(each, place, key, row)}

    def _is_undisturbed(self, calendar: CalendarRow, day: int) -> bool:
        return max(self._disturbed_ms, self._changed_ms.get(calendar.name, 0)) < calendar.opening_ms(day)

    def _check_day(self, cut_off: CutOff, books: Books) -> Iterator[str]:
        """``books`` has the state after all tasks of that day."""
        calendar, day, place = cut_off.calendar, cut_off.day, cut_off.place
        if not self._is_undisturbed(calendar, day):
            return
        for key, row in _open_trades(books, calendar.name):
            if not self._is_due(cut_off, key, row):
                continue
            if self._check_open:
                yield from self._check_open(key, (cut_off.books, books))
            self._counts["cut-offs: open trades that were tried alone"] += 1
            reason = _try_alone(books, place, key, row)
            if reason is Reason.OK and _try_alone(cut_off.books, place, key, cut_off.books.row(InstructionRow, key)):
                continue  # A transaction after the cut-off has cured it.
            if reason is Reason.OK:
                yield f"trade {key.hex()[:8]} of {name(row.by)} {LEFT_OPEN}"
            elif not row.is_locked and fail_rules_of(books, calendar.name) is not None:
                able = {who for state in (cut_off.books, books) for who in self._able(state, place, key)}
                is_barred = reason in _BARS and bool(_BARS[reason](books, place, key))
                needs_payer = (reason in _CURABLE or is_barred) and bool(able) and not _is_exempt(books, place, key)
                self._fails.append(Fail(calendar, day, key, frozenset(able), needs_payer))

    def _is_due(self, cut_off: CutOff, key: bytes, row: InstructionRow) -> bool:
        books, calendar, time_ms = cut_off.books, cut_off.calendar, cut_off.place.time_ms
        agreed_ms, market = self._agreed_ms.get(key, time_ms + 1), market_of(books, calendar.name)
        if agreed_ms > time_ms or row.effective_day > cut_off.day:
            return False
        if calendar.opening_ms(cut_off.day) > self._changed_ms.get(calendar.name, 0) > agreed_ms:
            if row.due_kind == DueKind.SETTLE:
                return False  # It keeps the time of its first attempt.
        if market is None:
            return True
        if any(has_defaulted(books, market, who) for x in legs_of(books, key) for who in (x.giver, x.taker)):
            return False
        is_for_cycle = market.mode is NettingMode.BOTH and not row.is_locked
        return not is_for_cycle or next_cycle_ms(books, calendar, cut_off.day, agreed_ms + 1) <= time_ms

    def _able(self, books: Books, place: BlockContext, key: bytes) -> set[bytes]:
        row = books.row(InstructionRow, key)
        if row.holds:
            return {account for account, said in participants_of(books, key) if said.held}
        short = _short_of(books, place, key, row) | self._short_in_cycle.get(key, set())
        return short | barred_sides(books, place, key)

    def _check_payers(self, block: Block) -> Iterator[str]:
        for fail in list(self._fails):
            found = [
                row for _, row in block.after.rows(Penalty, day_prefix(fail.trade, fail.day)) if not row.matched_ms
            ]
            if any(each.status in (PenaltyStatus.PENDING, PenaltyStatus.LATE) for each in found):
                continue
            self._fails.remove(fail)
            if is_lost(block.after, fail.calendar, fail.day) or not self._is_undisturbed(fail.calendar, fail.day):
                continue
            self._counts["cut-offs: fails whose payer was checked"] += 1
            if fail.needs_payer and not found:
                yield f"{NO_PAYER} of trade {fail.trade.hex()[:8]}"
            for debtor in {each.debtor for each in found} - fail.able:
                yield f"{name(debtor)} {WRONG_PAYER}, of trade {fail.trade.hex()[:8]}"


def _has_run_until(books: Books, time_ms: int) -> bool:
    """Return whether no task is left that was due by this time. A check for an outage settles nothing."""
    tasks = (DueItem.of(key) for key, _ in books.rows(Due))
    first = next((task for task in tasks if task.kind is not DueKind.WATCH_CUT_OFF), None)
    return first is None or first.time_ms > time_ms


def _terms_of(books: Books, market: str) -> tuple:
    netting = market_of(books, market)
    return require_calendar(books, market), netting and (netting.terms, netting.times), fail_rules_of(books, market)


def _open_trades(books: Books, market: str) -> list[tuple[bytes, InstructionRow]]:
    rows = books.rows(InstructionRow)
    return [(key, x) for key, x in rows if x.is_open and x.is_principal and x.is_agreed and x.calendar == market]


def _try_alone(books: Books, place: BlockContext, key: bytes, row: InstructionRow) -> Reason:
    """Try a trade gross, and where cash alone is netted also on credit. The results go nowhere."""
    market, scratch = market_of(books, row.calendar), Books(books.state)
    if market is not None and market.mode is NettingMode.CASH and not row.is_locked:
        if settle_against_cap(Cycle(scratch, place, market), PrincipalTrade(key, row, legs_of(books, key))):
            return Reason.OK
    refusal = attempt_gross(scratch, place, key, row)
    return Reason.OK if refusal is None else refusal.reason


def _short_of(books: Books, place: BlockContext, key: bytes, row: InstructionRow) -> set[bytes]:
    """Return the deliverers that lack units. A payer that may use its cap lacks no money."""
    legs, market, committed = legs_of(books, key), market_of(books, row.calendar), committed_to(books, key, row)
    needed = needed_units(legs)
    if market is not None and market.mode is NettingMode.CASH:
        if may_use_credit(Cycle(Books(books.state), place, market), PrincipalTrade(key, row, legs)):
            needed = {side: units for side, units in needed.items() if side[1] != market.money}
    return {x[0] for x, units in needed.items() if usable_units(books, place, *x) + committed.get(x, 0) < units}


def _is_exempt(books: Books, place: BlockContext, key: bytes) -> bool:
    """Return whether an asset cannot move, an order holds the units that a side needs, or one firm is on both sides."""
    legs = [leg for leg in legs_of(books, key) if not leg.is_charge]
    if any(books.asset(leg.asset).flags & _CANNOT_MOVE for leg in legs):
        return True
    if any(over.holds_everything for leg in legs for *_, over in rows_over(books, leg.asset, leg.giver)):
        return True
    for leg in (leg for leg in legs if any(rows_over(books, leg.asset, leg.giver))):
        if usable_units(books, place, leg.giver, leg.asset) < leg.amount <= books.holding(leg.asset, leg.giver).free:
            return True
    return all(holder_of(books, leg.giver) == holder_of(books, leg.taker) for leg in legs)
