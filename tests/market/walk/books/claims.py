"""Whoever was owed the old units is owed their outturns, once; and a freeze holds the outturns of the units it held.

A *claim* is an amount that a trade, a debt, a repo, an escrow or a contract owes one account from another. The books
sum claims by these two accounts and the asset, so it makes no difference in which row an outturn comes to be owed.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.corporate_actions import ActionRow, payable, redeeming_action
from p2pledger.market.conditions.cross_ledger import CrossTradeRow
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.repo.rows import AgreementRow, DebtRow, RepoRow
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Settlement,
)
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import asset_text
from tests.market.walk.books import prices
from tests.market.walk.books.outturns import Outturns, is_ex
from tests.market.walk.books.records import Task, name

_ROWS = InstructionRow, LegRow, Obligation, RepoRow, DebtRow, EscrowRow, ContractRow, CrossTradeRow


class Claim(NamedTuple):
    """A *backed* claim has units set aside, which it may *share* with other claims. A *firm* one is never cancelled."""

    debtor: bytes
    creditor: bytes
    asset: bytes
    amount: int
    is_backed: bool = False
    is_firm: bool = True
    is_shared: bool = False


Business = tuple[str, bytes]
"""Its sort and its identifier."""


def claims_in(books: Books) -> dict[Business, list[Claim]]:
    found = defaultdict(list)
    for key, trade in books.rows(InstructionRow):
        if trade.is_open and trade.is_principal:
            sort = "trade" if trade.matched is Matched.MATCHED else "unmatched trade"
            for _, leg in books.rows(LegRow, key):
                found[sort, key].append(Claim(leg.giver, leg.taker, leg.asset, leg.amount, *[trade.is_locked] * 2))
    for key, debt in books.rows(Obligation):
        found["debt", key].append(Claim(debt.debtor, debt.creditor, debt.asset, debt.amount))
    pledges = Counter((row.seller, row.pledged_under) for _, row in books.rows(RepoRow) if row.is_running)
    for key, repo in books.rows(RepoRow):
        is_lent, is_pledged = (repo.is_running and repo.passes_title is each for each in (True, False))
        sides = (repo.buyer, repo.seller) if is_lent else (repo.seller, repo.buyer)
        is_shared = is_pledged and pledges[repo.seller, repo.pledged_under] > 1
        for asset, units in repo.collateral.items() if repo.is_open else ():
            found["repo", key].append(Claim(*sides, asset, units, is_pledged, repo.is_running, is_shared))
    for key, income in books.rows(DebtRow):
        found["income under a repo", key].append(Claim(income.payer, income.payee, income.money, income.total))
    for key, escrow in books.rows(EscrowRow):
        for (asset, owner), amount in escrow.contents.items():
            found["escrow", key].append(Claim(owner, escrow.beneficiary, asset, amount, is_backed=True))
    for key, row in books.rows(CrossTradeRow):
        for units in row.units if row.is_open else ():
            leg = row.legs[units.leg]
            found["earmark", key].append(Claim(leg.deliverer, leg.receiver, units.asset, units.amount, is_backed=True))
    for key, contract in books.rows(ContractRow):
        for each in () if contract.ended_ms else contract.owed:  # Its sides net what they owe each other.
            amount = each.total if each.payer == contract.terms.by else -each.total
            found["contract", key].append(Claim(contract.terms.by, contract.terms.other, each.asset, amount))
    return found


def _origin(books: Books, business: Business) -> tuple | None:
    """Return what identifies a debt apart from its asset; None for other business."""
    debt = books.row(Obligation, business[1]) if business[0] == "debt" else None
    return debt and (debt.debtor, debt.creditor, debt.cause, debt.reference, debt.customer)


def _redeem_lent_outturns(books: Books, due: Counter, old: list[Claim], new: list[Claim]) -> None:
    """A late reorganisation may deliver a bond that is being redeemed. A repo's buyer then owes its money instead."""
    if any(each.is_backed or not each.is_firm for each in old):
        return
    for (debtor, creditor, asset), units in list(due.items()):
        action = redeeming_action(books, asset)
        if units > 0 and action is not None and all(each.asset != asset for each in new):
            due[debtor, creditor, asset] = 0
            due[debtor, creditor, action.terms.money] += payable(action.terms, units)


@dataclass
class Claims:
    """The claims and freezes of one mandatory reorganisation, from its funding to its end."""

    outturns: Outturns
    counts: Counter[str]
    waiting: dict[Business, list[Claim]] = field(default_factory=dict)
    """The business that is still in old units."""
    frozen: dict[tuple[bytes, bytes], list[int]] = field(default_factory=dict)
    """By order and account: the old units that are held in each spot."""

    def begin(self, books: Books, place: BlockContext) -> None:
        asset = self.outturns.terms.asset
        self.waiting = {key: own for key, own in claims_in(books).items() if any(x.asset == asset for x in own)}
        for key, _ in books.rows(Holding, asset):
            if books.account(key[16:]).flags & AccountFlag.ORDERED:
                for held in holds_on(books, place, asset, key[16:]):
                    self.frozen.setdefault((held.order, key[16:]), []).append(held.amount)

    def task(self, task: Task) -> Iterator[str]:
        if not any(task.written.get(kind.table) for kind in _ROWS):
            return
        was, now, surplus, slack = claims_in(task.before), claims_in(task.after), Counter(), Counter()
        changed = [key for key in {**was, **now} if was[key] != now[key]]
        changed = [key for key in changed if not self._is_bonus_debt(task.after, key)]  # ``bonus.py`` checks these.
        # A repo notes the income of earlier record dates before it converts.
        changed = [key for key in changed if key[0] != "income under a repo" or key in self.waiting]
        if self.outturns.terms.kind is Kind.SPIN_OFF:  # A debt stays as it is, and gets a sibling for its outturn.
            siblings = {_origin(task.after, key) for key in changed} - {None}
            changed += [key for key in self.waiting if key not in changed and _origin(task.after, key) in siblings]
        for key in changed:
            old, due = was[key], Counter()
            if self.waiting.pop(key, None) is not None:
                if self._is_ex(task.before, key):
                    yield f"a trade of {name(old[0].debtor)} from the ex-date on does not keep its units"
                if self._keeps_units(task.before, key, task.rules_version):
                    yield f"an unmatched trade of {name(old[0].debtor)} does not keep the units of its trade date"
                if not now[key] and self._may_cancel(key[0], old):
                    self.counts[f"reorganisations: cancelled, {key[0]}"] += 1
                    continue
                self.counts[f"reorganisations: followed, {key[0]}"] += 1
                is_owed = key[0] == "trade" and self._is_owed_by_seller(task.before, key[1], old)
                if is_owed and task.rules_version >= 6 and not self.outturns.is_free_exercise:
                    yield f"a trade of {name(old[0].debtor)} goes on without a delivery, and its buyer has not failed"
                due = self._gains(old, slack, task.rules_version, is_owed=is_owed)
                if key[0] in ("repo", "income under a repo") and task.rules_version >= 6:
                    self._value_rights(task.before, key, old, due)
                if key[0] == "repo":
                    _redeem_lent_outturns(task.after, due, old, now[key])
            for claims, sign in ((now[key], 1), (old, -1)):
                for each in claims:
                    surplus[each[:3]] += sign * each.amount
            surplus.subtract(due)
        sorts = " or ".join(sorted({sort for sort, _ in changed}))
        for (debtor, creditor, asset), amount in surplus.items():
            if abs(amount) > slack[debtor, creditor, asset]:
                wrong = f"{abs(amount)} {asset_text(asset)} too {'many' if amount > 0 else 'few'}"
                yield f"{name(debtor)} owes {name(creditor)} {wrong} in a {sorts}"

    def end(self, books: Books, place: BlockContext) -> Iterator[str]:
        now, asset = claims_in(books), self.outturns.terms.asset
        for key, old in self.waiting.items():
            if now[key] and self._keeps_units(books, key, place.rules_version):
                self.counts["reorganisations: waited, unmatched trade"] += 1
                continue
            if now[key] and self._is_ex(books, key):
                self.counts["reorganisations: trades without the bonus"] += 1
                continue
            gains = self._gains(old, slack := Counter(), place.rules_version)
            if now[key] == old and any(abs(gain) > slack[at] for at, gain in gains.items()):
                yield f"a {key[0]} of {name(old[0].debtor)} stays in old units"
        for (order, account), spots in self.frozen.items():
            row, is_spin_off = books.row(OrderRow, order), self.outturns.terms.kind is Kind.SPIN_OFF
            if row is None:
                continue  # The order has ended and retired while the reorganisation waited.
            is_later = row.entered_ms >= books.row(ActionRow, ActionRow.key(self.outturns.terms.id)).record_ms
            if not row.stands_at(place.time_ms) or (is_spin_off and is_later and row.takes and row.asset):
                continue
            self.counts["reorganisations: followed, freeze"] += 1
            due = Counter({asset: sum(spots)})
            for units in spots:
                due.update(self.outturns.of_claim(units))
            takes_over = account == self.outturns.terms.by  # A buyer gets old units, which its freeze may catch.
            for each, amount in due.items():
                holds = holds_on(books, place, each, account)
                held, slack = sum(x.amount for x in holds), len(spots) * self.outturns.rounding()[each]
                if held < min(amount - slack, books.holding(each, account).total):
                    yield f"orders hold {held} {asset_text(each)} of {name(account)} instead of {amount}"
                elif each == asset and not takes_over and {x.order for x in holds} == {order} and held > amount + slack:
                    yield f"an order holds {held} {asset_text(each)} of {name(account)} instead of {amount}"

    def _is_ex(self, books: Books, business: Business) -> bool:
        is_trade = business[0] in ("trade", "unmatched trade")
        return is_trade and is_ex(self.outturns.terms, books.row(InstructionRow, business[1]).trade_day)

    def _keeps_units(self, books: Books, business: Business, rules_version: int) -> bool:
        """An instruction that waits for its counterparty, or a report in doubt, must still equal a firm's booking."""
        if business[0] != "unmatched trade" or rules_version < 8:
            return False
        row = books.row(InstructionRow, business[1])
        is_complete = row.legs_there == row.leg_count <= 16
        is_compared = row.is_bilateral or (row.origin is Origin.VENUE and rules_version >= 9)
        return is_compared and is_complete and row.trade_day <= self.outturns.terms.record_day

    def _gains(self, claims: list[Claim], slack: Counter, rules_version: int, *, is_owed: bool = False) -> Counter:
        """A call draws a position's units by lot, and the claims on one position share its rounding."""
        gains, terms = Counter(), self.outturns.terms
        for each in claims:
            if each.asset != terms.asset:
                continue
            units, is_debt = abs(each.amount), (each.is_firm or is_owed) and not each.is_backed
            gained = self.outturns.of_debt(units, rules_version) if is_debt else self.outturns.of_claim(units)
            for asset, gain in gained.items():
                gains[each.debtor, each.creditor, asset] += gain if each.amount > 0 else -gain
            if each.is_backed and (terms.kind is Kind.PARTIAL_CALL or each.is_shared):
                slack.update({(*each[:2], asset): most for asset, most in self.outturns.rounding().items()})
        return gains

    def _value_rights(self, books: Books, business: Business, claims: list[Claim], due: Counter) -> None:
        """Lapsing rights that a repo's buyer owes count at the agreement's price of the last 7 days."""
        terms, row = self.outturns.terms, books.row(RepoRow if business[0] == "repo" else DebtRow, business[1])
        agreed = replace(books.row(AgreementRow, AgreementRow.key(row.agreement)).terms, greatest_age=7)
        price = prices.price_of(books, agreed, terms.money, terms.record_day, terms.asset) if terms.price else None
        for each in claims if price is not None else ():
            if each.asset == terms.asset and each.is_firm and not each.is_backed:
                due[each[:3]] -= each.amount
                due[*each[:2], terms.money] += int(each.amount * price)

    def _is_bonus_debt(self, books: Books, business: Business) -> bool:
        origin, terms = _origin(books, business), self.outturns.terms
        return bool(terms.ex_day and origin) and origin[3] == terms.id

    def _is_owed_by_seller(self, books: Books, trade: bytes, claims: list[Claim]) -> bool:
        """Only a buyer that has locked the trade, lacks the money or holds it back bears the loss of a delivery."""
        lost = [x for x in claims if x.asset == self.outturns.terms.asset and not self.outturns.replacing(x.amount)]
        holding = {key[32:] for key, said in books.rows(AffirmationRow, trade) if said.held}
        row = books.row(InstructionRow, trade)
        has_failed = row.settlement is Settlement.FAILING and (row.reason is IsoReason.MONY or bool(holding))
        return any(not each.is_firm and (each.debtor in holding or not has_failed) for each in lost)

    def _may_cancel(self, sort: str, claims: list[Claim]) -> bool:
        """Business ends if it was not agreed, or if nothing or too much is left to deliver."""
        asset = self.outturns.terms.asset
        left = [self.outturns.replacing(x.amount) for x in claims if x.asset == asset and not x.is_firm]
        return sort == "unmatched trade" or any(not each or max(each.values()) >= 2**64 for each in left)
