"""Each event of a contract is paid once and in order, only a side at fault is fined or defaults, and loans are repaid.

Every payment must be the sum of the next events of the books' own schedule. A contract without one (``schedules.py``)
is checked for blame alone. A calendar can merge events and amounts can be equal, so the books keep the set of all
positions in the schedule that explain the payments so far.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fractions import Fraction

from p2pledger.engine.ledger.books import Books
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.running import State
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus, MarginRow
from p2pledger.market.features.obligations.rows import DebtCause
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.names import AssetKind, asset_id
from tests.market.walk.books.close_outs import check_close_out
from tests.market.walk.books.outturns import Outturns
from tests.market.walk.books.records import Block, Task, is_quarantined, may_lack, name, redemption
from tests.market.walk.books.schedules import MAX_SHIFT_DAYS, Payment, daily_rate, schedule_of


@dataclass
class Deal:
    """One running contract. ``late`` has the sides that were ever short of a payment that could have been made."""

    agreed: AgreeContract
    terms: Terms
    schedule: list[Payment] | None
    positions: set[int] = field(default_factory=lambda: {0})
    late: set[bytes] = field(default_factory=set)
    assigned: Counter[bytes] = field(default_factory=Counter)
    """Claims on the issuer of a redeemed bond that passed to the other side, as part of the open payment."""
    cuts: dict[int, Fraction] = field(default_factory=dict)
    """Set-offs against the principal, by the number of payments before each."""
    today: int = 0
    """The latest local day of any task. An event that fell due stays due if the calendar's clock is set back."""

    @property
    def may_precede(self) -> bool:
        """Whether a calendar can move a payment to an earlier day."""
        return self.terms.businessDayConvention.endswith(("P", "MF"))

    @property
    def daily_rate(self) -> Fraction:
        return daily_rate(self.terms)

    def payer_of(self, amount: Fraction) -> bytes:
        return self.agreed.other if amount > 0 else self.agreed.by

    def max_fine(self, amount: Fraction, since: int, today: int) -> Fraction:
        return abs(amount) * Fraction(self.terms.delinquencyRate, ONE) * (today - since + MAX_SHIFT_DAYS) / 365


@dataclass
class Contracts:
    counts: Counter[str]
    deals: dict[bytes, Deal] = field(default_factory=dict)
    rules_version: int = 0

    def enter(self, block: Block) -> None:
        self.rules_version = block.rules_version
        for act in block.operations:
            if isinstance(act, AgreeContract):
                terms = Terms.decode(act.terms)
                self.deals[act.id] = Deal(act, terms, schedule_of(block.after, terms))

    def convert(self, outturns: Outturns) -> None:
        """From now on the contracts pay the outturns of the units that their terms name."""
        for deal in self.deals.values():
            for payment in deal.schedule or ():
                if units := int(payment.amounts.get(outturns.terms.asset, 0)):
                    self.counts["reorganisations: followed, scheduled payment of a contract"] += 1
                    for asset, gain in outturns.of_debt(abs(units), self.rules_version).items():
                        payment.amounts[asset] = payment.amounts.get(asset, 0) + (gain if units > 0 else -gain)

    def task(self, task: Task) -> Iterator[str]:
        if task.kind in (DueKind.CONTRACT, DueKind.REPO) and any(
            key[1:33] != task.reference for key, *_ in task.changed(ContractRow)
        ):
            yield from self._joint_payment(task)
            return
        deal = self.deals.get(task.reference) if task.kind in (DueKind.CONTRACT, DueKind.MARGIN) else None
        if deal is None:
            return
        row = task.after.row(ContractRow, ContractRow.key(task.reference))
        deal.today = max(deal.today, task.local_day(deal.terms.calendar))
        paid = task.paid(row.terms.other, row.terms.by)
        for debt, change in task.debts:
            if debt.cause is DebtCause.INCOME and debt.creditor == row.terms.by:
                deal.assigned[debt.asset] += change
        if paid or row.ended_ms:
            paid.update(deal.assigned)
            deal.assigned.clear()
        short, findings = _short_sides(task.before, row), []
        if task.kind is DueKind.CONTRACT:
            deal.late |= short
        if row.status in (ContractStatus.DEFAULTED, ContractStatus.DISSOLVED):
            self.counts["contracts that the ledger closed out"] += 1
            findings = [*_blame(task, deal, row, short), *_repayment(task, deal, paid)]
            findings = findings or [*check_close_out(task, deal, paid, short, self.counts)]
        elif deal.schedule is not None and (paid or row.status is ContractStatus.ENDED):
            self.counts["contract payments that matched the books' schedule"] += 1
            self.counts["contract payments after a missed tranche"] += bool(deal.cuts)
            findings = [*_payment(task, deal, paid, is_last=row.status is ContractStatus.ENDED)]
        elif deal.schedule is not None and _set_off(task, row) > 0:
            self.counts["missed tranches"] += 1
            findings = [*_missed_tranche(task, deal, row)]
        if findings or row.ended_ms:
            del self.deals[task.reference]
        yield from (f"{finding}: {deal.terms.given}" for finding in findings)

    def _joint_payment(self, task: Task) -> Iterator[str]:
        """Each account ends as if the late payments had been made one by one, apart from fines."""
        self.counts["contracts: joint payments"] += 1
        gains, has_fines = Counter(), False
        for key, was, row in task.changed(ContractRow):
            if row.owed:
                continue
            has_fines |= bool(was.decoded_terms().delinquencyRate)
            for each in was.owed:
                gains[each.payer, each.asset] -= each.total
                gains[was.other(each.payer), each.asset] += each.total
            if (deal := self.deals.get(key[1:33])) and deal.schedule is not None:
                yield from _payment(task, deal, was.owed_to_by(), is_last=False)
        for each in task.movements:
            if each.cause is Cause.OWNER:
                gains[each.source, each.asset] += each.amount
                gains[each.target, each.asset] -= each.amount
        if any(gains.values()) and not has_fines and task.kind is DueKind.CONTRACT:
            yield "a joint payment has moved other amounts than its contracts owed"


def _short_sides(books: Books, row: ContractRow) -> set[bytes]:
    """Return the sides that lack an open payment. Nobody can pay in quarantine, or obtain a bond that is repaid."""
    if any(is_quarantined(books, each.asset) for each in row.owed):
        return set()
    owed = [each for each in row.owed if redemption(books, each.asset) is None]
    return {each.payer for each in owed if may_lack(books, each.payer, each.asset, each.total)}


def _set_off(task: Task, row: ContractRow) -> Fraction:
    """Return the amount that the task took off a loan's principal for its lender's missed payment, in whole units."""
    was = task.before.row(ContractRow, ContractRow.key(task.reference))
    return Fraction(State.decode(row.state).accrued2 - State.decode(was.state).accrued2, ONE)


def _missed_tranche(task: Task, deal: Deal, row: ContractRow) -> Iterator[str]:
    """The set-off is the lender's unpaid events with their penalty. The later payments follow the smaller principal."""
    money, schedule, today = asset_id(deal.terms.currency), deal.schedule, deal.today
    cut = _set_off(task, row) * 10 ** task.before.asset(money).decimals * (1 if schedule[0].principal > 0 else -1)
    lender, last_day, ends = deal.payer_of(-cut), State.decode(row.state).tick, set()
    if not may_lack(task.before, lender, money, abs(cut)) or is_quarantined(task.before, money):
        yield f"{name(lender)} lost a tranche that it could have paid, or that nobody could"
    deal.late.add(lender)
    for start in deal.positions:
        for end in range(start + 1, len(schedule)):
            if _fined(task.before, deal, schedule[start:end], {money: -cut}, today) is not None:
                ends.add(end)
    if not ends:
        yield f"{float(abs(cut))} was set off, and the lender had missed another amount"
        return
    end = max((each for each in ends if schedule[each - 1].day <= last_day), default=min(ends))
    deal.cuts[end] = cut
    deal.schedule, deal.positions = schedule_of(task.before, deal.terms, deal.cuts), {end}


def _blame(task: Task, deal: Deal, row: ContractRow, short: set[bytes]) -> Iterator[str]:
    if row.status is not ContractStatus.DEFAULTED:
        is_plain = deal.schedule is not None and not any(redemption(task.before, each.asset) for each in row.owed)
        if task.kind is DueKind.CONTRACT and is_plain and len(short) < 2:
            yield "a contract was dissolved although not both sides were at fault"
        return
    if task.kind is DueKind.CONTRACT:
        if not short:
            yield "a contract defaulted although no side was at fault"
        return
    margin = task.before.row(MarginRow, MarginRow.key(task.reference)).terms
    if is_quarantined(task.before, margin.money):
        yield "a margin call ended in default during a quarantine"
    elif deal.schedule is not None and not margin.mark:
        most = sum(abs(amount) for each in deal.schedule for amount in each.amounts.values())
        if not any(may_lack(task.before, side, margin.money, most) for side in (row.terms.by, row.terms.other)):
            yield "a margin call ended in default although both sides had the money"


def _repayment(task: Task, deal: Deal, paid: Mapping[bytes, int]) -> Iterator[str]:
    """After a close-out the principal is paid or owed, unless a mark or the price of collateral has a say."""
    money, margin = asset_id(deal.terms.currency), task.before.row(MarginRow, MarginRow.key(task.reference))
    if deal.schedule is None or (margin and margin.terms.mark) or (deal.agreed.publishers and paid.keys() - {money}):
        return
    signs = {deal.agreed.by: 1, deal.agreed.other: -1}
    got = paid[money] + sum(change * signs[row.creditor] for row, change in task.debts if row.asset == money)
    lent = min((deal.schedule[at - 1].principal if at else 0 for at in deal.positions), key=abs)
    turnover = sum(abs(each.amounts.get(money, 0)) for each in deal.schedule)
    # A lender's fine for a late tranche is netted with the principal.
    fine = deal.max_fine(turnover, deal.schedule[0].day, deal.today) * (deal.payer_of(-lent) in deal.late)
    if lent and got * (1 if lent > 0 else -1) < abs(lent) - fine - 2:
        yield f"a loan vanished: {abs(lent)} was lent, and {abs(got)} is paid or owed"


def _payment(task: Task, deal: Deal, paid: Mapping[bytes, int], *, is_last: bool) -> Iterator[str]:
    today, schedule = deal.today, deal.schedule
    reached, fined = set(), set()
    for start in deal.positions:
        for end in [len(schedule)] if is_last else range(start + 1, len(schedule) + 1):
            payers = _fined(task.before, deal, schedule[start:end], paid, today)
            if payers is not None and payers <= deal.late:
                reached.add(end)
            elif payers is not None:
                fined |= payers - deal.late
    if not reached and fined:
        yield f"{name(min(fined))} was fined although it was never late"
    elif not reached:
        due = [[float(amount) for amount in each.amounts.values()] for each in schedule[min(deal.positions) :]]
        yield f"an event was repeated or skipped: {list(paid.values())} was paid, and the next events are {due}"
    deal.positions = reached


def _fined(books: Books, deal: Deal, events: Sequence[Payment], paid: Mapping[bytes, int], today: int) -> set | None:
    """Return the sides that paid a fine, if the payment is for these events; else None."""
    if any(each.day > today + MAX_SHIFT_DAYS * deal.may_precede for each in events if any(each.amounts.values())):
        return None
    due, paid, payers = Counter(), Counter(paid), set()
    for each in events:
        due.update(each.amounts)
    # The late seller of a security is fined out of its price.
    is_sale = deal.terms.contractType == "FXOUT" and any(books.asset(each).kind is AssetKind.SECURITY for each in due)
    prices = {asset: amount for asset, amount in due.items() if is_sale and books.asset(asset).kind is AssetKind.MONEY}
    for asset in list(due):
        # The redemption money replaces the bonds that were not delivered.
        if books.asset(asset).flags & AssetFlag.MATURED and (terms := redemption(books, asset)):
            if abs(paid[asset]) < abs(due[asset]):
                due[terms.money] += (due[asset] - paid[asset]) * Fraction(terms.amount, terms.per)
                due[asset] = paid[asset]
    for asset in {*due, *paid}:
        excess = (paid[asset] - due[asset]) * (1 if due[asset] > 0 else -1)
        if abs(excess) <= 1:
            continue
        if price := prices.get(asset):
            if abs(excess) > deal.max_fine(max(abs(price), abs(due[asset])), events[0].day, today) + 1:
                return None
            payers.add(deal.payer_of(paid[asset] - due[asset]))
            continue
        if not events or not 0 < excess <= deal.max_fine(due[asset], events[0].day, today) + 1:
            return None
        payers.add(deal.payer_of(due[asset]))
    return payers
