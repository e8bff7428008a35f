"""A model of the penalties in ``docs/market/settlement-fails.md``. It shares no code with the product.

It computes each penalty exactly. The page leaves the order of simultaneous debits open, which matters when money or a
limit runs out. So the model takes a collection from the product, and validates it.
"""

from collections import Counter
from dataclasses import dataclass
from fractions import Fraction
from math import floor
from typing import NamedTuple

from tests.market.sides.model import firm_of
from tests.market.sides.queue.rules import DAILY_RATES, DAY, MAX_PRICE_AGE_DAYS, cut_off, is_business_day


class CollectionError(Exception):
    """No order of debits gives this collection."""


class PenaltyId(NamedTuple):
    day: int
    trade: str
    debtor: str


class Collection(NamedTuple):
    """The amounts that were just paid on each penalty, and debited to each account."""

    payments: Counter
    debits: Counter


@dataclass
class Price:
    cents: int
    published: int


@dataclass
class Penalty:
    creditor: str
    security: str
    quantity: int
    rate: Fraction
    price: Price | None = None
    amount: int = 0
    paid: int = 0

    def compute_amount(self):
        return floor(self.quantity * self.price.cents * self.rate + Fraction(1, 2))


class Penalties:
    def __init__(self, counts):
        self.counts = counts
        self.charged, self.prices = {}, {}
        self.limits, self.debited = Counter(), Counter()
        self.corrected = []
        self.due_debtors = set()
        """The accounts whose debts must be collected now."""

    def charge(self, now, day, terms, debtor, cause):
        is_seller = firm_of(debtor) == firm_of(terms.seller)
        creditor, asset = (terms.buyer, terms.security) if is_seller else (terms.seller, "cash")
        penalty = Penalty(creditor, terms.security, terms.quantity, DAILY_RATES[asset])
        self.charged[PenaltyId(day, terms.common_reference, debtor)] = penalty
        self.counts["penalties", cause] += 1
        self._fix_price(now, day, penalty)
        if penalty.amount:
            self.due_debtors.add(debtor)

    def end_day(self, now):
        for key, penalty in self.charged.items():
            if not penalty.price:
                self._fix_price(now, key.day, penalty)
            self.due_debtors.add(key.debtor)

    def _fix_price(self, now, day, penalty):
        """A missing price is sought again at each later cut-off."""
        newest_first = [self.prices.get((penalty.security, day - age)) for age in range(MAX_PRICE_AGE_DAYS + 1)]
        fixings = [time for time in range(cut_off(day), now + 1, DAY) if is_business_day(time // DAY)]
        usable = (price for time in fixings for price in newest_first if price and price.published <= time)
        penalty.price = next(usable, None)
        if not penalty.price:
            self.counts["prices", "missing"] += 1
            return
        penalty.amount = penalty.compute_amount()
        self.counts["prices", "of the day" if penalty.price is newest_first[0] else "older"] += 1
        self.counts["prices", "published late"] += penalty.price.published > cut_off(day)

    def correct(self, price, cents):
        self.counts["rare", "a price is corrected twice in one block"] += any(x is price for x in self.corrected)
        price.cents = cents
        self.corrected.append(price)

    def restate(self):
        """Apply the corrections of an instant. Nothing was collected between them, so the last counts."""
        corrected, self.corrected = self.corrected, []
        for penalty in self.charged.values():
            if not any(penalty.price is price for price in corrected):
                continue
            if penalty.paid and penalty.paid == penalty.amount:
                self.counts["corrections", "paid penalty stands"] += 1
                continue
            penalty.amount = max(penalty.paid, penalty.compute_amount())
            self.counts["corrections", "followed" if penalty.amount > penalty.paid else "stopped at paid part"] += 1

    def authorise(self, account, limit):
        self.limits[account] = limit
        if limit or account != firm_of(account):  # Without its own mandate, a sub-account still has its broker's.
            self.due_debtors.add(account)
            self.due_debtors.update(key.debtor for key in self.charged if firm_of(key.debtor) == account)

    def collect(self, today, balances, collection):
        self._validate(today, balances, collection)
        self.due_debtors.clear()
        for key, amount in collection.payments.items():
            penalty = self.charged[key]
            penalty.paid += amount
            balances[penalty.creditor, "cash"] += amount
            self.counts["collections", "in full" if penalty.paid == penalty.amount else "in part"] += 1
        for account, amount in collection.debits.items():
            balances[account, "cash"] -= amount
            self.debited[today, account] += amount

    def _validate(self, today, balances, collection):
        def allowance(account):
            return max(0, self.limits[account] - self.debited[today, account])

        def is_exhausted(account):
            return debits[account] >= min(allowance(account), balances[account, "cash"])

        payments, debits = collection
        _require(payments.keys() <= self.charged.keys(), "an unknown penalty is paid")
        paid_for, unpaid_since = Counter(), {}
        for key, penalty in sorted(self.charged.items()):
            owed, debtor = penalty.amount - penalty.paid, key.debtor
            _require(0 <= payments[key] <= owed, f"{key} owes {owed}")
            paid_for[debtor] += payments[key]
            if payments[key]:
                _require(debtor in self.due_debtors, f"{key} is paid at the wrong time")
                _require(unpaid_since.get(debtor, key.day) == key.day, f"{key} is paid before an older penalty")
            if payments[key] < owed and debtor in self.due_debtors:
                _require(is_exhausted(debtor) and is_exhausted(firm_of(debtor)), f"{key} could be paid")
                unpaid_since.setdefault(debtor, key.day)
                self.counts["collections", "no money" if debits[debtor] < allowance(debtor) else "over the limit"] += 1
        unexplained = Counter()
        for account in sorted({*paid_for, *debits}):
            _require(0 <= debits[account] <= allowance(account), f"{account} is debited outside its mandate")
            by_others = paid_for[account] - debits[account]
            unexplained[firm_of(account)] += by_others
            if by_others and account != firm_of(account):
                _require(by_others > 0 and is_exhausted(account), f"{account} does not pay its own penalties first")
                self.counts["collections", "from the broker"] += 1
        _require(not any(unexplained.values()), "a firm's debits differ from its payments")


def _require(condition, text):
    if not condition:
        raise CollectionError(text)
