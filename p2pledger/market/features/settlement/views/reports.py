"""The entries of instructions, fails, limits and market claims in tasks, statements, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.feature import CashFlow, Receivable, direction
from p2pledger.market.features.settlement.actions.market_claims import amount_due, claims_end_ms, claims_of
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.credit.views import limit_tasks
from p2pledger.market.features.settlement.fails.collection import payers_of
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, Penalty
from p2pledger.market.features.settlement.indexes import (
    INSTRUCTIONS_BY_ASSET,
    OPEN_INSTRUCTIONS,
    UNPAID_PENALTIES,
    open_instructions,
    queued_instructions,
)
from p2pledger.market.features.settlement.legs.fees import visible_added_charges, visible_legs
from p2pledger.market.features.settlement.matching.venue_reports import firms_that_cancelled
from p2pledger.market.features.settlement.queue.views import cover_deadline_ms, priority_text, serving_order
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    Settlement,
    legs_of,
    participants_of,
    require_instruction,
)
from p2pledger.market.features.settlement.timing.closures import foreseen
from p2pledger.market.features.settlement.trade.obstacles import OVER_CAP, ObstacleKind, obstacle_of
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.features.settlement.views.breaks import Breaks, rival_name, rival_warning
from p2pledger.market.features.settlement.views.deadlines import agreement_deadline_ms
from p2pledger.market.features.settlement.views.firm_sides import further_reference
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.features.settlement.views.penalties import buy_in_tasks, debt_tasks, unpriced_tasks
from p2pledger.market.features.settlement.views.reasons import Standing, moved_text
from p2pledger.market.features.settlement.views.selection import queued_by_last_day, queued_in_assets
from p2pledger.market.features.settlement.views.shortfalls import is_funded_net, needed_free
from p2pledger.market.features.settlement.views.sides import rejection_tasks
from p2pledger.market.features.settlement.views.waits import Wait, equal_trades, is_asked_about, wait_of
from p2pledger.market.holdings.due import DueItem, DueKind, is_scheduled
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.asset_indexes import asset_subject
from p2pledger.market.reading.frozen import frozen_amount
from p2pledger.market.reading.indexes import is_complete
from p2pledger.market.reading.shortfalls import shortfall_text
from p2pledger.market.reading.terms import units_text
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.responses.labels import differences_text, labelled_differences
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import DAY_MS, day_text

_ASK_FOR_BOOKING: Final = "affirm it with the own reference of your booking, or reject it"
_Balances = dict[tuple[bytes, bytes], tuple[int, int]]
"""By account and asset: the units that earlier instructions leave available, and the frozen ones."""


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the tasks of these accounts from open instructions, market claims, limits and penalties."""
    left: _Balances = {}
    breaks = Breaks(read)
    for item in sorted(queued_instructions(read, accounts), key=partial(serving_order, read, accounts)):
        yield from _instruction_tasks(read, item.reference, accounts, left, breaks)
    if not read.block.has(Gate.CLAIMS_NEVER_LAPSE):  # Later an unpaid claim is an obligation.
        for item in read.scheduled(DueKind.PAY_CLAIMS):
            yield from _claim_tasks(read, item, accounts)
    yield from rejection_tasks(read, accounts)
    yield from limit_tasks(read, accounts)
    yield from unpriced_tasks(read, accounts)
    yield from debt_tasks(read, accounts)


class _About(NamedTuple):
    """Names an instruction in a task's sentence. Most have no task, so the names are read only when it is formatted."""

    read: Reading
    identifier: bytes
    row: InstructionRow
    accounts: set[bytes]

    def __str__(self) -> str:
        read, identifier, row, accounts = self
        about = f"instruction {row.name or identifier.hex()[:8]}"
        if row.by not in accounts:
            about += f" of {read.called(row.by)}"
        own = further_reference(read.books, identifier, accounts, row.name)
        return f"{about} (your {own})" if own else about


def _instruction_tasks(
    read: Reading, identifier: bytes, accounts: set[bytes], left: _Balances, breaks: Breaks
) -> Iterator[TaskLine]:
    books = read.books
    row = books.row(InstructionRow, identifier)
    if row is None or not row.is_open:
        return
    row = foreseen(books, row)
    wait = wait_of(read, identifier, row)
    if wait and row.origin is Origin.VENUE:
        yield from _report_tasks(read, identifier, row, wait, accounts)
        return
    if (row.conflict or wait) and row.by not in accounts:
        return
    about = _About(read, identifier, row, accounts)
    if row.moved and row.matched is Matched.MATCHED:
        what = f"{about} {moved_text(row)}{'; there is nothing to do' if row.is_locked else ''}"
        for account, _ in participants_of(books, identifier):
            if account in accounts:
                yield TaskLine("wait", identifier, account, row.due_ms, what)
    if row.is_locked:
        return
    deadline_ms, expiry_ms = agreement_deadline_ms(books, row), row.deadline_ms or row.due_ms
    if row.legs_there < row.leg_count:
        missing = f"{row.leg_count - row.legs_there} of {row.leg_count} legs"
        if row.by in accounts:
            yield TaskLine("add_legs", identifier, row.by, deadline_ms, f"{about} lacks {missing}")
        return
    if wait:
        if wait.task:
            yield TaskLine(wait.task, identifier, row.by, deadline_ms, f"{about} is not matched: {wait.sentence}")
        if row.holds and not row.conflict:
            yield from (
                TaskLine("set_hold", identifier, account, deadline_ms, f"{about} is on hold at your request")
                for account, affirmation in participants_of(books, identifier)
                if affirmation.held and account in accounts
            )
        return
    if row.settlement is Settlement.FAILING:
        yield from buy_in_tasks(read, identifier, row, str(about), accounts)
    is_party = not accounts.isdisjoint((row.by, row.counterparty))
    found = breaks.line(identifier, row) if is_party and read.block.has(Gate.TRADES_SETTLE_ONCE) else None
    if found and row.by in accounts:
        theirs = f"{found.theirs.own_reference or found.theirs.reference or found.theirs.id.hex()[:8]}"
        theirs += f" of {read.called(found.theirs.by)}"
        if found.is_duplicate:
            yield TaskLine("cancel", identifier, row.by, expiry_ms, f"{about} may repeat {theirs}, which you affirmed")
        else:
            values = differences_text(labelled_differences(found, read.labels.account, read.labels.asset))
            due_ms = agreement_deadline_ms(books, row, found.theirs.settle_day)
            yield TaskLine(
                "correct_instruction", identifier, row.by, due_ms, f"{about} differs from {theirs}: {values}"
            )
    if row.conflict:
        if not found:
            what = f"{about} is not matched: {Standing(read, identifier, row).sentence}"
            yield TaskLine("correct_instruction", identifier, row.by, deadline_ms, what)
        return
    needs_booking = row.is_side and row.is_unmatched and read.block.has(Gate.FIRMS_MATCH)
    takes_part = False
    for account, affirmation in participants_of(books, identifier):
        if account not in accounts:
            continue
        takes_part = True
        if account == row.counterparty and (rival := breaks.rival(identifier, row)):
            if not found or found.is_duplicate:  # Otherwise its own side has the task.
                what = rival_warning(read, str(about), rival)
                if needs_booking:
                    what = f"{about} may be the same trade as {rival_name(read, rival)}; {_ASK_FOR_BOOKING}"
                yield TaskLine("compare", identifier, account, deadline_ms, what)
        elif needs_booking and account == row.counterparty:
            yield TaskLine(
                "affirm", identifier, account, deadline_ms, f"{about} waits for your side; {_ASK_FOR_BOOKING}"
            )
        elif (
            needs_booking
            and account != row.by
            and signer_of(books, account) == signer_of(books, row.counterparty)
            and not affirmation.held
        ):
            continue  # The counterparty's side will choose and affirm its accounts.
        elif not affirmation.affirmed:
            what = f"{about} waits to be affirmed{_difference(read, identifier, row, account, breaks)}"
            yield TaskLine("affirm", identifier, account, deadline_ms, what)
        if affirmation.held:
            yield TaskLine("set_hold", identifier, account, deadline_ms, f"{about} is on hold at your request")
        may_cancel = not row.is_bilateral or account in (row.by, row.counterparty)
        if row.cancels and may_cancel and not affirmation.cancels and row.matched is Matched.MATCHED:
            yield TaskLine("cancel", identifier, account, deadline_ms, f"{about} is asked to be cancelled")
    obstacle = obstacle_of(books, identifier)
    if obstacle is not None and obstacle.cause is ObstacleKind.RULE and obstacle.owner in accounts:
        what = f"{about} is failing: {Standing(read, identifier, row).sentence}"
        yield TaskLine("restricted", identifier, obstacle.owner, cover_deadline_ms(read, identifier, row), what)
    if takes_part and row.matched is Matched.MATCHED and not is_funded_net(read, row):
        yield from _cover_tasks(read, identifier, row, about, accounts, left)


def _report_tasks(
    read: Reading, identifier: bytes, row: InstructionRow, wait: Wait, accounts: set[bytes]
) -> Iterator[TaskLine]:
    """Ask each firm that has not answered whether a venue's report in doubt repeats its own trade."""
    books, participants = read.books, dict(participants_of(read.books, identifier))
    if not row.conflict or (key := subject_of(books, identifier, row)) is None:
        return
    if not is_asked_about(read, identifier, row, trades := equal_trades(read, key, identifier, row)):
        return
    answered = {0, *firms_that_cancelled(books, key, identifier)}
    what = (
        f"the report {row.name or identifier.hex()[:8]} of {read.called(row.by)} is held back, because {wait.sentence}"
    )
    if len(trades) > 1:
        what += ". You have several such trades"
    elif books.row(InstructionRow, row.conflict) and (own := further_reference(books, row.conflict, accounts, "")):
        what += f". That trade is your {own}"
    if len(answered) > 1:
        what += ". The other firm has cancelled the report"
    for account in participants:
        if account in accounts and key.bit_of(books, account) not in answered:
            answered.add(key.bit_of(books, account))
            yield TaskLine(wait.task, identifier, account, agreement_deadline_ms(books, row), what)


def _difference(read: Reading, identifier: bytes, row: InstructionRow, account: bytes, breaks: Breaks) -> str:
    """Describe how an instruction differs from the counterparty's own instruction, if that exists."""
    if account != row.counterparty or row.matched is Matched.MATCHED or row.own_reference:
        return ""  # With an own reference, a related instruction would be a break or a rival.
    standing = Standing(read, identifier, row, breaks.counterparts)
    return "" if standing.code(row.by) == IsoReason.CMIS else f"; compared with yours, {standing.sentence}"


def _cover_tasks(
    read: Reading,
    identifier: bytes,
    row: InstructionRow,
    about: _About,
    accounts: set[bytes],
    left: _Balances,
) -> Iterator[TaskLine]:
    """Yield a task for each shortfall that must be covered before the instruction's next attempt.

    Nothing is reserved for it yet, so deliveries of earlier instructions are deducted. Their receipts are not counted.
    """
    for (deliverer, asset), needed in needed_free(read, identifier, row).items():
        if deliverer not in accounts:
            continue
        if (deliverer, asset) not in left:
            frozen = frozen_amount(read, asset, deliverer)
            left[deliverer, asset] = read.books.holding(asset, deliverer).free - frozen, frozen
        available, frozen = left[deliverer, asset]
        if available >= needed:
            left[deliverer, asset] = available - needed, frozen
            continue
        if available + frozen >= needed:
            sentence = f"{about} is not covered while {units_text(read, frozen, asset)} are frozen"
            yield TaskLine("restricted", identifier, deliverer, cover_deadline_ms(read, identifier, row), sentence)
            continue
        lacks = shortfall_text(read, deliverer, asset, needed - available)
        market = market_of(read.books, row.calendar)
        is_guaranteed = market is not None and row.by == market.central_counterparty  # Such a side does not expire.
        last = "" if is_guaranteed else f"it is cancelled unless it settles by {day_text(row.expires_ms // DAY_MS)}"
        cure = _other_cure(read, identifier, deliverer)
        sentence = "; ".join(
            filter(None, (f"{lacks} for {about}", cure, priority_text(read, identifier, names_customers=True), last))
        )
        yield TaskLine("cover", identifier, deliverer, cover_deadline_ms(read, identifier, row), sentence)


def _other_cure(read: Reading, identifier: bytes, account: bytes) -> str:
    obstacle = obstacle_of(read.books, identifier)
    is_over_cap = obstacle is not None and obstacle.owner == account and obstacle.rule.endswith(OVER_CAP)
    return "more room under its cap would settle it too" if is_over_cap else ""


def _claim_tasks(read: Reading, item: DueItem, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the market claims of these accounts: income that they received for the other side of a trade."""
    for identifier, action, claim in claims_of(read.books, item.reference):
        account, terms = claim.debtor, action.terms
        if account not in accounts or action.status is not ActionStatus.PAID:
            continue
        units = units_text(read, claim.units, terms.asset)
        about = f"the {terms.kind.name.lower()} of {units}, which belongs to {read.called(claim.creditor)}"
        until = f"it is tried until {day_text(claims_end_ms(read.books, action) // DAY_MS)}"
        amount, free = amount_due(read.books, identifier, action, claim), read.books.holding(terms.money, account).free
        if amount is None:
            yield TaskLine("wait", item.reference, account, item.time_ms, f"{about}, has not come to you; {until}")
        elif free < amount:
            lacks = shortfall_text(read, account, terms.money, amount - free)
            yield TaskLine("cover", item.reference, account, item.time_ms, f"{lacks} for {about}; {until}")
        else:
            yield TaskLine("wait", item.reference, account, item.time_ms, f"{about}, is passed on by itself; {until}")


def status(row: InstructionRow) -> str:
    """Return the status of an instruction, with its ISO 20022 reason code if it has one."""
    if row.settlement is Settlement.SETTLED:
        word = "settled"
    elif row.processing in (Processing.REJECTED, Processing.CANCELLED):
        word = row.processing.name.lower()
    elif row.is_locked:
        word = "locked"
    elif row.settlement is Settlement.FAILING:
        word = "failing"
    else:
        word = "matched" if row.matched is Matched.MATCHED else "unmatched"
    return f"{word} ({row.reported_reason})" if row.reason else word


def accounts_concerned(books: Books, key: bytes, row: InstructionRow) -> Iterator[bytes]:
    yield from (row.by, row.counterparty)
    for leg in legs_of(books, key):
        yield from (leg.giver, leg.taker)
    for account, _ in participants_of(books, key):
        yield account


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the legs of agreed, unsettled instructions, and unpaid penalties. A locked leg is secured."""
    for key, row in _open_instructions_of_subjects(read):
        if row.is_agreed and concerns(read, key, row):
            for leg in visible_legs(read.scope, read.books, key, row):
                yield Receivable(leg.taker, leg.giver, leg.asset, "trades", leg.amount)
                if row.is_locked:
                    yield Receivable(leg.taker, leg.giver, leg.asset, "secured", leg.amount)
        for leg in visible_added_charges(read.scope, read.books, key, row) if row.is_agreed else ():
            yield Receivable(leg.taker, leg.giver, leg.asset, "trades", leg.amount)
    for _, penalty in _unpaid_penalties(read, read.subjects or None):
        if read.scope.may_read_any((penalty.debtor, penalty.creditor)):
            yield Receivable(penalty.creditor, penalty.debtor, penalty.money, "overdue", penalty.amount - penalty.paid)


def _open_instructions_of_subjects(read: Reading) -> Iterator[tuple[bytes, InstructionRow]]:
    if not read.subjects:
        if read.securities and is_complete(read.books, INSTRUCTIONS_BY_ASSET.gate):
            return read.indexed(INSTRUCTIONS_BY_ASSET, set(map(asset_subject, read.securities)))
        return open_instructions(read)
    if read.has_indexes:
        return read.indexed(OPEN_INSTRUCTIONS, read.subjects)
    subjects = OPEN_INSTRUCTIONS.subjects
    return (each for each in open_instructions(read) if not read.subjects.isdisjoint(subjects(read.books, *each)))


def matched_legs(read: Reading, accounts: set[bytes], assets: set[bytes]) -> Iterator[tuple[InstructionRow, LegRow]]:
    """Yield the legs in these assets of agreed, open instructions that these accounts deliver or receive."""
    sides = _own_sides(read, accounts, queued_in_assets(read, accounts, assets))
    return ((row, leg) for _, row, legs in sides if row.is_agreed for leg in legs if leg.asset in assets)


def _own_sides(
    read: Reading, accounts: set[bytes], items: list[DueItem]
) -> Iterator[tuple[bytes, InstructionRow, list[LegRow]]]:
    books = read.books
    for item in items:
        row = books.row(InstructionRow, item.reference)
        if row is None or not row.is_open or not row.is_principal or row.conflict:
            continue
        if not is_scheduled(books, item.time_ms, item.kind, item.reference):
            continue  # A closing cycle has taken it, and netting lists the nets.
        stated = *legs_of(books, item.reference), *row.added_charges
        if legs := [leg for leg in stated if direction(accounts, leg.taker, leg.giver)]:
            yield item.reference, foreseen(books, row), legs


def _expected_day(books: Books, row: InstructionRow) -> int:
    """Return the business day of the first settlement attempt. A failing instruction stays overdue."""
    day, calendar = max(row.settle_day, row.effective_day), require_calendar(books, row.calendar)
    if row.due_kind in (DueKind.SETTLE, DueKind.RECYCLE) and row.settlement is not Settlement.FAILING:
        day = max(day, calendar.day_of(row.due_ms))
    return calendar.business_day_from(day)


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield the legs of open instructions, the money committed to them, and unpaid penalties."""
    for identifier, row, legs in _own_sides(read, accounts, queued_by_last_day(read, accounts)):
        day, is_agreed = _expected_day(read.books, row), row.is_agreed
        for leg in legs:
            yield CashFlow(
                leg.asset, day, direction(accounts, leg.taker, leg.giver) * leg.amount, "instruction", is_agreed
            )
        for (account, asset), amount in () if row.is_locked else committed_to(read.books, identifier, row).items():
            if account in accounts:
                yield CashFlow(asset, day, amount, "committed", is_agreed)
    for key, penalty in _unpaid_penalties(read, read.with_managed(accounts)):
        calendar, owed = require_instruction(read.books, key[1:33]).calendar, penalty.amount - penalty.paid
        payer, *fallback = payers_of(read.books, read.block, calendar, penalty)
        yield CashFlow(penalty.money, 0, direction(accounts, penalty.creditor, payer) * owed, "penalty")
        if payer not in accounts and accounts.intersection(fallback):
            yield CashFlow(penalty.money, 0, -owed, "penalty", is_agreed=False)


def _unpaid_penalties(read: Reading, accounts: Collection[bytes] | None) -> Iterator[tuple[bytes, Penalty]]:
    """Return these accounts' unpaid penalties by key. Without the indexes, those of other accounts are included."""
    if read.has_indexes:
        return read.indexed(UNPAID_PENALTIES, accounts)
    keys = (debt.penalty for _, debt in read.books.rows(Debt))
    return ((key, penalty) for key in keys if (penalty := read.books.row(Penalty, key)))
