"""Automatic execution of contracts: interest, redemption and exercise payments.

    running     waiting for the next event in its terms
    untold      the event is due, but a required price or rate is not published
    late        a party cannot make a payment
    ended       as agreed
    dissolved   by both parties, or because neither could pay
    defaulted   one party did not pay in time, and the other has its collateral

All events due at one time are computed once (``p2pledger/market/contracts``), summed per asset, and rounded to whole
smallest units; the fraction carries over to the next payment. The payments are then made atomically. The terms set the
deadlines for a party that is short:

    until ``gracePeriod`` ends          no consequence
    from then on                        its collateral is also used to pay
    until ``delinquencyPeriod`` ends    arrears accrue ``delinquencyRate``, on a 365-day year
    then                                it defaults, or as a lender has lent that much less (``close_out.py``)

Each side has its own clock for these deadlines, which runs only while that side is at fault (``lateness.py``).
Payments that depend on each other are settled jointly (``gridlock.py``).
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books, Savepoint
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.restrictions import require_deliverable
from p2pledger.market.conditions.valuation import lapse_of
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.running import Contract, State
from p2pledger.market.features.contracts.close_out import set_off, wind_up
from p2pledger.market.features.contracts.forfeiture import close_out, default
from p2pledger.market.features.contracts.gridlock import settle_jointly
from p2pledger.market.features.contracts.income import note_late_income, with_deliveries
from p2pledger.market.features.contracts.lateness import (
    advance_clocks,
    delay_ms,
    grace_terms_of,
    is_at_fault,
    outage_ms,
    start_clocks,
    with_penalties,
)
from p2pledger.market.features.contracts.proceeds import has_matured, with_proceeds
from p2pledger.market.features.contracts.rows import (
    Clock,
    ContractOf,
    ContractRow,
    ContractStatus,
    LateReceipt,
    MarginRow,
    Owed,
    Rest,
    end,
    hand_over,
    late_receipt_keys,
    require_contract,
    wake,
)
from p2pledger.market.features.contracts.terms import (
    RETRY_MS,
    calendar_of,
    cost_of,
    faults_of_terms,
    fix_next,
    named_assets,
    next_ms,
    recorded_progress,
    recorded_rules,
    recorded_time,
    unit_of,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.movement import Cause, Movement, Note, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.names import asset_id


def begin(books: Books, agreed: AgreeContract, contract: Contract, block: BlockContext) -> None:
    """Write a new contract, and schedule its first event."""
    row = ContractRow(
        agreed,
        contract.beginning().encode(),
        rules_version=recorded_rules(block),
        signed_ms=recorded_time(block, agreed),
    )
    existing = [asset for asset in named_assets(contract.terms) if books.asset(asset)]  # None may be converting.
    if any(changes_since(books, asset) for asset in existing):
        row = replace(row, basis_ms=block.time_ms)
    if block.has(Gate.EVENTS_HAPPEN_ONCE):
        row = replace(row, progress=recorded_progress(row.contract(books, block), State.decode(row.state)))
    for account in (agreed.by, agreed.other):
        books.put(ContractOf, ContractOf.key(account, agreed.id), ContractOf())
    _wait(books, block, agreed.id, row, contract)


def _wait(books: Books, block: BlockContext, identifier: bytes, row: ContractRow, contract: Contract) -> None:
    """Schedule the contract's next event, or end the contract as agreed if it has none."""
    time_ms = next_ms(books, contract, State.decode(row.state))
    owed_at = row.owed_at if block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT) else 0
    row = replace(row, status=ContractStatus.RUNNING, owed=(), owed_at=owed_at, deliveries=())
    if time_ms is None:
        end(books, block, identifier, row, ContractStatus.ENDED, 0)
    else:
        wake(books, identifier, row, max(time_ms, block.time_ms))


def execute_contract(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: executes a contract's due events, or retries a payment."""
    row = books.row(ContractRow, ContractRow.key(reference))
    if row is None or row.ended_ms:
        return 1
    mark, contract, cost = books.savepoint(), None, 0
    try:
        state = State.decode(row.state)
        contract = row.contract(books, block)
        row = replace(row, progress=recorded_progress(contract, state), blocked="")
        time_ms, calendar = next_ms(books, contract, state), calendar_of(books, contract.terms)
        if not row.owed and (time_ms is None or time_ms > block.time_ms):  # The calendar has changed since.
            _wait(books, block, reference, row, contract)
        elif (
            not row.owed and block.has(Gate.EVENTS_HAPPEN_ONCE) and calendar.closed_day(calendar.day_of(block.time_ms))
        ):
            # Closing today has moved the event into the past.
            wake(books, reference, row, calendar.next_settlement_ms(0, block.time_ms))
        else:
            # Nobody is late while a price was missing or the market was closed.
            asked_ms = block.time_ms if row.status is ContractStatus.UNTOLD else time_ms or 0
            if block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT):
                cost = _attempt(books, block, _with_clocks(books, block, row, contract, asked_ms), contract)
            else:
                _settle(books, block, row if row.owed else _stepped(books, block, row, contract, asked_ms), contract)
    except faults_of_terms(block) as error:
        books.roll_back_to(mark)
        if isinstance(error, InvalidInput) and error.code == "not_observed":
            wake(books, reference, replace(row, status=ContractStatus.UNTOLD), block.time_ms + RETRY_MS)
        elif not block.has(Gate.CONTRACT_DEBTS_SURVIVE):
            end(books, block, reference, row, ContractStatus.DISSOLVED, 0)
        elif contract is None or (isinstance(error, Refused) and block.has(Gate.FAULTS_END_NO_CONTRACT)):
            raise  # Its debts are unknown, or its terms are not the cause. So it must not end.
        else:  # Its trial run succeeded when it was agreed, but with other prices and another calendar.
            _end_early(books, block, books.savepoint(), row, row, contract, b"")
    return cost + cost_of(contract)


def _stepped(books: Books, block: BlockContext, row: ContractRow, contract: Contract, asked_ms: int) -> ContractRow:
    """Return a contract's row after its next events, with their payments open. These are payable from ``asked_ms``."""
    before = State.decode(row.state)
    events, state = fix_next(block, contract, before, row.signed_ms, Contract.step)
    books.report_entries.append(Note(row.terms.id, events))
    if block.has(Gate.EVENTS_HAPPEN_ONCE):
        row = replace(row, is_continued=before.rank >= 0 and before.time == state.time)
    exact = {each.asset: each.amount for each in row.rests}
    for event in events:
        if event.payoff:
            asset = asset_id(event.currency)
            exact[asset] = exact.get(asset, unit_of(books, asset) // 2) + event.payoff
    amounts, rests = {}, []
    for asset, payoff in sorted(exact.items()):
        amounts[asset], rest = divmod(payoff, unit_of(books, asset))
        rests.append(Rest(asset, rest))
    # A closed day or a missing price may have held up the previous payment, and this one with it.
    owed_at = max(state.time, row.owed_at, calendar_of(books, contract.terms).day_of(asked_ms) * DAY)
    row = replace(row, state=state.encode(), progress=recorded_progress(contract, state))
    row = with_deliveries(books, block, row, amounts)
    return replace(row.owing(block, row.in_present_units(books, amounts, block)), owed_at=owed_at, rests=tuple(rests))


def _with_clocks(books: Books, block: BlockContext, row: ContractRow, contract: Contract, asked_ms: int) -> ContractRow:
    """Return the row with its open payments computed, and both sides' clocks advanced to the block's time."""
    if not row.owed:
        return start_clocks(books, block, _stepped(books, block, row, contract, asked_ms), asked_ms)
    if not row.clocks:
        # Version 4 did not record who was at fault. A side that can pay now may have waited for a quarantine to end.
        mark = books.savepoint()
        short, is_forbidden = _pay(books, block, row, ())
        books.roll_back_to(mark)
        late = set() if is_forbidden else short
        due_ms = calendar_of(books, contract.terms).settlement_ms(row.owed_at // DAY)
        sides = (row.terms.by, row.terms.other)
        clocks = [Clock(side, row.next_ms) if side in late else Clock(side, due_ms, True) for side in sides]
        row = replace(row, clocks=tuple(clocks), tried_ms=row.next_ms)
    return advance_clocks(books, block, row)


def _is_prepaid(books: Books, row: ContractRow, contract: Contract) -> bool:
    """Return whether the open payment is the last one of a contract with a margin agreement.

    Margin then covers the payment, so the payer does not need the money twice.
    """
    has_margin = books.row(MarginRow, MarginRow.key(row.terms.id)) is not None
    return has_margin and contract.due_after(State.decode(row.state)) is None


def _attempt(books: Books, block: BlockContext, row: ContractRow, contract: Contract) -> int:
    """Try a contract's open payments with ``_collect``, and return the cost.

    If they stay late and a backlog delayed the task, try again with that delay added to the late sides' clocks.
    """
    cost = 0
    if row.status is ContractStatus.LATE and block.has(Gate.PAYMENTS_SETTLE_JOINTLY):
        has_paid, cost = settle_jointly(books, block, row)
        if has_paid:
            return cost
    mark, queued_ms = books.savepoint(), delay_ms(books, block, row.next_ms) - outage_ms(books, block, row.next_ms)
    cost += _collect(books, block, row, contract)
    after = books.row(ContractRow, ContractRow.key(row.terms.id))
    if not queued_ms or after is None or after.status is not ContractStatus.LATE:
        return cost
    books.roll_back_to(mark)
    clocks = [
        old if old.is_stopped or new.is_stopped else replace(old, time_ms=min(old.time_ms + queued_ms, block.time_ms))
        for old, new in zip(row.clocks, after.clocks, strict=True)
    ]
    return cost + _collect(books, block, replace(row, clocks=tuple(clocks)), contract)


def _collect(books: Books, block: BlockContext, row: ContractRow, contract: Contract) -> int:
    """Make a contract's open payments, or apply each late side's deadlines. Return the cost beyond evaluating the
    terms.
    """
    mark, unconverted = books.savepoint(), row.owed
    amounts, cost, is_assigned = with_proceeds(books, block, row, row.owed_to_by())
    row, calendar = row.owing(block, amounts), calendar_of(books, contract.terms)
    grace = {
        each.account: grace_terms_of(contract.terms, row.owed_at, calendar.day_of(each.time_ms)) for each in row.clocks
    }
    is_prepaid = _is_prepaid(books, row, contract)
    charged = row.owing(block, with_penalties(books, block, row, contract.terms, grace))
    secured = [
        each for each in charged.owed if is_prepaid or grace[each.payer].is_grace_over or has_matured(books, each.asset)
    ]
    short, is_forbidden = _pay(books, block, charged, secured)
    if not short and not is_forbidden:
        note_late_income(books, block, replace(row, owed=unconverted), calendar.settlement_ms(row.owed_at // DAY))
        _wait(books, block, row.terms.id, row, contract)
        return cost
    late = set() if is_forbidden else short
    # A side whose clock was stopped until now gets one more attempt.
    over = [
        each.account
        for each in row.clocks
        if each.account in late and grace[each.account].is_over and not each.is_stopped
    ]
    is_joint, retry_ms = block.has(Gate.PAYMENTS_SETTLE_JOINTLY), block.time_ms + RETRY_MS
    if over and is_joint and not require_contract(books, row.terms.id).owed:
        # This is the first attempt, so payments that are due to the side at the same time may not have run yet.
        over, retry_ms = [], max(row.next_ms + RETRY_MS, block.time_ms + 1)
    row = replace(row, clocks=tuple([replace(each, is_stopped=each.account not in late) for each in row.clocks]))
    if is_assigned:
        row = replace(row, owed=unconverted)
    if over and (state := set_off(books, block, charged, contract, grace)) is not None:
        books.roll_back_to(mark)
        _wait(books, block, row.terms.id, replace(row, state=state.encode()), contract)
    elif over:
        _end_early(books, block, mark, row, charged, contract, over[0] if len(over) == 1 else b"")
    else:
        books.roll_back_to(mark)
        wake(books, row.terms.id, replace(row, status=ContractStatus.LATE), retry_ms)
        for key in late_receipt_keys(row) if is_joint and late else ():
            books.put(LateReceipt, key, LateReceipt())
    return cost


def _end_early(
    books: Books,
    block: BlockContext,
    mark: Savepoint,
    row: ContractRow,
    charged: ContractRow,
    contract: Contract,
    defaulter: bytes,
) -> None:
    """Close out a contract. ``charged`` is its row with the penalties added.

    If the close-out is blocked, roll back to ``mark``, record the reason and schedule a retry.
    """
    try:
        status, blocked = ContractStatus.LATE, wind_up(books, block, charged, contract, defaulter)
    except InvalidInput as error:
        if error.code != "not_observed":
            raise
        status, blocked = ContractStatus.UNTOLD, error.what
    if blocked:
        books.roll_back_to(mark)
        wake(books, row.terms.id, replace(row, status=status, blocked=blocked), block.time_ms + RETRY_MS)


def _settle(books: Books, block: BlockContext, row: ContractRow, contract: Contract) -> None:
    """Make the open payments up to rules version 4, where both sides share the calendar's clock. See ``_collect``."""
    reference = row.terms.id
    grace = grace_terms_of(contract.terms, row.owed_at, calendar_of(books, contract.terms).day_of(block.time_ms))
    owed = tuple([Owed.of(block, each.asset, each.payer, grace.with_penalty(each.amount)) for each in row.owed])
    margin, charged = books.row(MarginRow, MarginRow.key(reference)), replace(row, owed=owed)
    is_secured = grace.is_grace_over or _is_prepaid(books, row, contract)
    short, is_forbidden = _pay(books, block, charged, owed if is_secured else ())
    if not short and not is_forbidden:
        _wait(books, block, reference, row, contract)
    elif is_forbidden or not grace.is_over:
        wake(books, reference, replace(row, status=ContractStatus.LATE), block.time_ms + RETRY_MS)
    elif len(short) > 1:
        end(books, block, reference, row, ContractStatus.DISSOLVED, 0)
    elif margin is not None:
        close_out(books, block, charged, margin.terms, contract, *short)
    else:
        default(books, block, reference, row, contract, owed, *short)


def _is_barred(books: Books, block: BlockContext, row: ContractRow, owed: Owed) -> bool:
    """Return whether a payment is impossible after a reorganisation.

    That is so if it is owed in lapsed rights that have no price, or in a successor asset whose rules forbid the
    delivery.
    """
    if block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) and row.is_successor(books, owed.asset):
        try:
            require_deliverable(books, owed.asset, owed.payer, row.other(owed.payer))
        except Refused:
            return True
    return lapse_of(books, block, owed.asset) is not None


def _pay(books: Books, block: BlockContext, row: ContractRow, secured: Sequence[Owed]) -> tuple[set[bytes], bool]:
    """Make all open payments or none; those in ``secured`` come from collateral first.

    Return the sides that are short, and whether a rule about an asset forbids a payment. That is nobody's fault, as
    when the payee may not hold the asset or money is in quarantine.
    """
    mark, short, is_forbidden, purpose = books.savepoint(), set(), False, Purpose(row, row.terms.id)
    for each in row.owed:
        asset, payer, pledged = each.asset, each.payer, 0
        if _is_barred(books, block, row, each):
            is_forbidden = True
            continue
        if each in secured:
            pledged = min(each.total, amount_in(books, asset, payer, Spot(Bucket.PLEDGED, row.terms.id)))
        route, is_outturn = (payer, FREE_SPOT, row.other(payer), FREE_SPOT), row.is_outturn(books, block, asset)
        rest = Movement(
            asset, *route, each.total - pledged, Cause.OWNER, 0, purpose, is_owed=True, is_outturn=is_outturn
        )
        try:
            hand_over(books, block, row, asset, payer, pledged, purpose)
            if rest.amount:
                move(books, block, rest)
        except Refused as refusal:
            if is_at_fault(books, block, rest, refusal):
                short.add(payer)
            else:
                is_forbidden = True
    if short or is_forbidden:
        books.roll_back_to(mark)
    return short, is_forbidden
