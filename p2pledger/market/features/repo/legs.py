"""Settles the start and end legs of a repo, collateral against cash.

    failed start   retried until its deadline, then cancelled. Interest accrues from the day it settles
    failed end     retried until it settles. After its deadline the other side may close out. Interest keeps accruing
                   only while the seller alone is short

Paired-off repos settle atomically. The two halves of a novation attempt that first, so the central counterparty needs
no assets of its own. If that fails, each half settles separately. From rules version 7 on, an unpaired repo whose side
is short settles together with the late repos and contracts that fund it (``contracts/gridlock.py``).
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.conditions.gridlock import MAX_STEPS, Candidates, DueStep
from p2pledger.market.conditions.reorganisations import closed_before
from p2pledger.market.features.contracts.gridlock import (
    late_contracts,
    settle_steps,
)
from p2pledger.market.features.contracts.lateness import is_blocked, outage_ms
from p2pledger.market.features.contracts.proceeds import has_matured
from p2pledger.market.features.repo.cover import margin_of
from p2pledger.market.features.repo.deadlines import delayed, retry_ms
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.income import actions_on, caught_up, is_held_back, since_agreed_start
from p2pledger.market.features.repo.rows import (
    ON_TIME,
    Delay,
    RepoRow,
    RepoStatus,
    ShortRepo,
    calendar_under,
    debts_under,
    derived_id,
    put_repo,
    require_agreement,
    require_repo,
    unused_id,
)
from p2pledger.market.holdings.due import Due, DueKind, due_key
from p2pledger.market.rule import (
    BlockContext,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.repos import (
    RepoKind,
)

_COST: Final = 8
"""The cost of one attempt to settle a repo, counted in settled legs."""
_WHILE_CLOSED_MS: Final = 60_000


def settle_repo(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: runs the next step of a repo, and of its paired repo."""
    row = require_repo(books, reference)
    calendar = calendar_under(books, row.agreement)
    today = calendar.day_of(block.time_ms)
    row = _after_outage(books, block, calendar, row)
    day = calendar.business_day_from(today)
    partners = [_after_outage(books, block, calendar, each) for each in _partner(books, row, day)]
    group, cost = _after_backlog(books, block, calendar, [row, *partners], day)
    if today < row.due_day or today != day:
        put_repo(books, block, group[0], calendar.next_settlement_ms(row.due_day, block.time_ms + 1))
        return cost + _COST
    if is_held_back(books, block, group) or any(_starts_after_closure(books, block, calendar, x) for x in group):
        put_repo(books, block, group[0], block.time_ms + _WHILE_CLOSED_MS)
        return cost + _COST
    for each in group:
        if _starts_after_maturity(books, block, each):
            put_repo(books, block, replace(each, status=RepoStatus.CANCELLED))
            if each.id == row.id:
                return cost + _COST
            group = group[:1]
    group = [with_late_days(each, today) for each in caught_up(books, block, group)]
    cost, failure = cost + _COST * len(group), _attempt(books, block, group, today)
    if failure and group[-1].agreement != row.agreement:
        group = group[:1]
        failure = _attempt(books, block, group, today)
    if failure and failure.short and len(group) == 1 and block.has(Gate.PAYMENTS_SETTLE_JOINTLY):
        first = _due_step(books, block, group[0], today)
        settled, joint_cost = settle_steps(books, block, first, partial(_funding, books, block))
        cost += 2 * joint_cost  # A repo's step costs twice a contract's.
        if settled:
            failure = None if row.id in settled else _attempt(books, block, group, today)
    if failure:
        _postpone(books, block, calendar, group, failure)
    return cost


def _funding(books: Books, block: BlockContext, account: bytes, asset: bytes) -> Candidates:
    yield from late_contracts(books, block, account, asset)
    for key, _ in list(islice(books.rows(ShortRepo, ShortRepo.prefix(account)), MAX_STEPS)):
        row = require_repo(books, key[33:65])
        if row.delay.short and asset in (row.money, *row.collateral):
            yield row.id, partial(_late_step, books, block, row)


def _late_step(books: Books, block: BlockContext, row: RepoRow) -> DueStep | None:
    """Return the step of another late repo, unless its own task would do more than retry it."""
    calendar = calendar_under(books, row.agreement)
    today, assets = calendar.day_of(block.time_ms), [row.money, *row.collateral]
    if not 0 < row.due_day <= today <= calendar.day_of(row.next_ms) or not calendar.is_business_day(today):
        return None
    if books.row(Due, due_key(row.next_ms, DueKind.REPO, row.id)) is None or _partner(books, row, today):
        return None
    if closed_before(books, assets, U64_MAX) or any(is_blocked(books, x) or has_matured(books, x) for x in assets):
        return None
    if is_held_back(books, block, [row]) or _starts_after_maturity(books, block, row):
        return None
    return _due_step(books, block, row, today)


def _due_step(books: Books, block: BlockContext, row: RepoRow, today: int) -> DueStep:
    def record(delivery: Delivery) -> None:
        [current] = caught_up(books, block, [row])
        _record_steps(books, block, [with_late_days(current, today)], today, delivery)

    mark = books.savepoint()
    record(delivery := Delivery())
    movements = list(delivery.movements(books))
    books.roll_back_to(mark)
    return DueStep(row.id, movements, lambda: record(Delivery()))


def _starts_after_closure(books: Books, block: BlockContext, calendar: CalendarRow, row: RepoRow) -> bool:
    """Return whether the collateral's register is closed for a record date before the start date.

    A start at midnight is due at the very moment of the closure, so the agenda does not postpone it.
    """
    if row.is_running or not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return False
    return bool(closed_before(books, row.collateral, calendar.time_ms(row.start_day, 0) + 1))


def _starts_after_maturity(books: Books, block: BlockContext, row: RepoRow) -> bool:
    """Return whether the collateral was redeemed before the agreed start, whether or not it has been paid yet."""
    if row.is_running or not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return False
    for asset, actions in actions_on(books, [row]).items():
        days = [each.terms.record_day for each in actions if each.terms.kind is ActionKind.REDEMPTION]
        if min(days) < row.start_day if days else has_matured(books, asset):
            return True
    return False


def _after_outage(books: Books, block: BlockContext, calendar: CalendarRow, row: RepoRow) -> RepoRow:
    """Return the repo with an outage excluded: a late side's deadline and interest do not run during it.

    An end date that has been closed moves.
    """
    if outage_ms(books, block, row.next_ms) and row.delay.short == (row.seller,):
        row = _skipping(row, calendar.day_of(block.time_ms) - calendar.day_of(row.next_ms))
    row = with_closed_days(block, calendar, row, calendar.day_of(block.time_ms))
    return replace(row, delay=row.delay.after_outage(books, block, row.next_ms))


def _after_backlog(
    books: Books, block: BlockContext, calendar: CalendarRow, group: list[RepoRow], day: int
) -> tuple[list[RepoRow], int]:
    """Return these repos without interest for the days that a backlog cost a late seller, and the cost of checking
    that.

    This applies if the backlog delayed the task past midnight, and a trial shows that the seller could settle now. No
    interest accrues from the task's day up to ``day``, the first day on which the repo can settle.
    """
    if not block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT):
        return group, 0
    excused = [
        _skipping(row, day - calendar.day_of(row.next_ms))
        if row.delay.short == (row.seller,)
        and calendar.day_of(row.next_ms) < calendar.day_of(block.time_ms)
        and not outage_ms(books, block, row.next_ms)
        else row
        for row in group
    ]
    if excused == group:
        return group, 0
    mark = books.savepoint()
    failure = _attempt(books, block, [with_late_days(each, day) for each in caught_up(books, block, excused)], day)
    books.roll_back_to(mark)
    short = failure.short if failure else ()
    return [old if old.seller in short else new for old, new in zip(group, excused, strict=True)], _COST * len(group)


def _skipping(row: RepoRow, days: int) -> RepoRow:
    """Return a late repo with its end ``days`` later, and no interest for those days."""
    if not row.is_running or row.rate_day or days <= 0:
        return row
    return replace(row, end_day=row.end_day + days, owed_day=row.owed_day + days)


def with_closed_days(block: BlockContext, calendar: CalendarRow, row: RepoRow, today: int) -> RepoRow:
    """Return the repo with its end on the next business day, if its end date has come and has been closed.

    The seller keeps the money meanwhile, and so owes the interest.
    """
    if block.has(Gate.CLOSE_OUT_VALUES) and row.is_running and 0 < row.end_day <= today and not row.delay.why:
        return replace(row, end_day=calendar.business_day_from(row.end_day))
    return row


def with_late_days(row: RepoRow, today: int) -> RepoRow:
    """Return the repo with today as its end date, if its seller alone has delayed the end. Interest then keeps
    accruing.
    """
    if row.is_running and row.delay.short == (row.seller,) and not row.rate_day:
        return replace(row, end_day=max(row.end_day, today))
    return row


def _partner(books: Books, row: RepoRow, today: int) -> list[RepoRow]:
    other = books.row(RepoRow, RepoRow.key(row.paired_with)) if row.paired_with else None
    if other is None:  # It has none, or that one has ended and retired.
        return []
    changes_rate = any(each.is_running and each.rate_day for each in (row, other))
    return [other] if other.paired_with == row.id and 0 < other.due_day <= today and not changes_rate else []


def step(block: BlockContext, row: RepoRow, today: int, delivery: Delivery, successor: bytes = b"") -> list[RepoRow]:
    """Return the repos that result from a repo's next step, and add the required movements to the delivery.

    ``successor`` is its identifier after a roll or a change of rate; by default the derived one.
    """
    successor = successor or derived_id(row.id, b"next")
    row, repaid = replace(row, delay=ON_TIME, noted_ms=block.time_ms), 0
    if not row.is_running and 0 < row.end_day < today:
        after = [replace(row, status=RepoStatus.CANCELLED)]
    elif not row.is_running:
        after = [replace(row, status=RepoStatus.RUNNING, start_day=today, owed_day=today)]
        repaid = 0 if row.repo_kind is RepoKind.PLEDGE else -row.cash
    elif row.rate_day:
        day = max(row.rate_day, row.owed_day)
        after = _renewed(
            successor, row, day, replace(row.with_amount_owed(row.amount_due(block, day)), rate=row.next_rate)
        )
    elif row.roll_to:
        after = _renewed(
            successor, row, row.end_day, replace(row.with_amount_owed(row.cash), end_day=max(row.roll_to, row.end_day))
        )
        repaid = row.amount_due(block, today) - row.cash
    else:
        after, repaid = [replace(row, status=RepoStatus.ENDED)], row.amount_due(block, today)
    cause = BusinessCause.REPO_INTEREST if after[1:] else BusinessCause.REPO_CLOSING
    delivery.change(cause if row.is_running else BusinessCause.REPO_OPENING, row, *after)
    delivery.transfer(row.money, row.seller, row.buyer, repaid)
    return after


def _renewed(identifier: bytes, old: RepoRow, day: int, new: RepoRow) -> list[RepoRow]:
    return [
        replace(old, status=RepoStatus.REPLACED, end_day=day, successors=(identifier,)),
        replace(new, id=identifier, start_day=day, owed_day=day, rate_day=0, roll_to=0),
    ]


def release_idle_margin(books: Books, agreement: bytes, delivery: Delivery) -> bool:
    """If nothing is owed under the agreement, add the release of all margin to the delivery and return True."""
    row = require_agreement(books, agreement)
    if row.open_count or debts_under(books, agreement):
        return False
    for each in margin_of(books, row.terms):
        delivery.pledge(each.asset, each.account, each.reference, -each.units)
    return True


def _record_steps(books: Books, block: BlockContext, group: Sequence[RepoRow], today: int, delivery: Delivery) -> None:
    for row in group:
        for after in step(block, row, today, delivery, unused_id(books, row.id, b"next")):
            put_repo(books, block, since_agreed_start(books, block, row, after))
    for row in group:
        _hand_on_partner(books, require_repo(books, row.id))
    # Margin comes back with the last repurchase, so nobody needs that money twice.
    for agreement in sorted({row.agreement for row in group}):
        release_idle_margin(books, agreement, delivery)


def _attempt(books: Books, block: BlockContext, group: Sequence[RepoRow], today: int) -> Delay | None:
    mark, delivery = books.savepoint(), Delivery()
    _record_steps(books, block, group, today, delivery)
    failure = delivery.attempt(books, block)
    if failure:
        books.roll_back_to(mark)
    return failure


def _hand_on_partner(books: Books, row: RepoRow) -> None:
    """Move a renewed repo's pairing to its successor. If the partner was renewed too, use the partner's successor."""
    if row.successors and row.paired_with:
        partner = books.row(RepoRow, RepoRow.key(row.paired_with))
        if partner is not None and partner.successors:
            partner = books.row(RepoRow, RepoRow.key(partner.successors[0]))
        if partner is not None and partner.paired_with == row.id:
            books.put(RepoRow, RepoRow.key(partner.id), replace(partner, paired_with=row.successors[0]))


def _postpone(
    books: Books, block: BlockContext, calendar: CalendarRow, group: Sequence[RepoRow], failure: Delay
) -> None:
    if block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT):
        # A seller that becomes the only obstacle owes interest from today, and none for the delay so far.
        today = calendar.day_of(block.time_ms)
        group = [
            _skipping(replace(row, owed_day=min(row.owed_day, row.end_day)), today - row.end_day)
            if row.is_running and not row.rate_day and failure.short == (row.seller,) != row.delay.short
            else row
            for row in group
        ]
    rows = [replace(row, delay=delayed(books, block, row.agreement, row.delay, failure)) for row in group]
    lapsed = [row.id for row in rows if row.delay.is_overdue and not row.is_running]
    for row in rows:
        if row.id in lapsed:
            put_repo(books, block, replace(row, status=RepoStatus.CANCELLED))
        elif lapsed:  # Without its partner it moves other amounts, for which nobody has been late yet.
            put_repo(books, block, replace(row, delay=ON_TIME))
        else:
            put_repo(books, block, row, retry_ms(calendar, block, row.delay))
