"""The valuation that all rules use: units at a published price, in the smallest unit of a money.

``quotes.py`` finds the price. Before rules version 7 it is the number under the asset's name, whatever its currency.
All rounding is against the collateral provider.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from contextlib import suppress
from fractions import Fraction
from functools import partial
from math import ceil
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import register_of
from p2pledger.market.conditions import claims
from p2pledger.market.conditions.corporate_actions import ActionStatus, open_actions_of, require_action
from p2pledger.market.conditions.parties import beneficial_owner_of
from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.quotes import Quotes, currency_of
from p2pledger.market.conditions.reorganisations import Change, changes_since, outturn_since, timed_changes
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.observed import Observed
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.rates import BILLION, NO_RATE

ANY_AGE: Final = 2**32
_LAPSE_PRICE_DAYS: Final = 7
"""The maximum age, in days, of the price at which a lapsing subscription right is valued.

An older price must be accepted, because trading in rights ends some days before their deadline.
"""


def is_haircut(rate: int) -> bool:
    """Return whether an encoded rate is at least 0 % and below 100 %."""
    return NO_RATE <= rate < NO_RATE + BILLION


def with_outturns(
    books: Books, change: Change, money: bytes, eligible: Iterable[Eligible], received: tuple[Eligible, ...]
) -> tuple[Eligible, ...]:
    """Return the collateral list ``received``, extended by the outturns of a reorganised collateral asset.

    An outturn that is a security inherits the old asset's haircut. Money gets none.
    """
    haircuts = {money: NO_RATE} | {each.asset: each.haircut for each in (*received, *eligible)}
    added = [
        Eligible(asset, NO_RATE if require_asset(books, asset).kind is AssetKind.MONEY else haircuts[change.asset])
        for asset in change.others
        if change.asset in haircuts and asset not in haircuts
    ]
    return (*received, *added)


class DatedPrice(NamedTuple):
    """The price of a smallest unit, and the day for which it was published."""

    value: Fraction
    day: int


def par_rate(books: Books, asset: bytes, money: bytes) -> Fraction | None:
    """Return the rate of another bank's money in the same currency; None for any other asset."""
    if asset[:12] != money[:12]:
        return None
    return Fraction(*(10 ** require_asset(books, each).decimals for each in (money, asset)))


@dataclass(frozen=True, slots=True)
class Valuation:
    """Values assets in one money at the published prices of one day.

    A method raises InvalidInput ``not_observed`` if it needs a price and none is recent enough.
    """

    books: Books
    told: Observed
    money: bytes
    day: int
    received: Collection[Eligible] = ()
    """The assets that were received as outturns of eligible collateral.

    No publisher has agreed to quote them, so those in the same currency as ``money`` count at par.
    """
    is_historic: bool = False
    """Whether prices are per unit as it was on ``day``, before any later reorganisation."""
    rules_version: int = NEWEST_RULES
    """The rules version of the block."""
    assumed_currency: str = ""
    """See ``Quotes``."""
    needs_currency: bool = True
    """False for business from before rules version 7, which was agreed on bare prices in ``money``.

    It keeps that reading of an ambiguous price until a publisher quotes the asset in a named money.
    """

    def price(self, asset: bytes, haircut: int = NO_RATE) -> Fraction:
        """Return the price of an asset's smallest unit in the money's smallest units, less a
        haircut (an encoded rate).
        """
        if asset == self.money:
            return Fraction(1)
        return self.dated_price(asset).value * (BILLION + NO_RATE - haircut) / BILLION

    def dated_price(self, asset: bytes) -> DatedPrice:
        """Return an asset's price without a haircut. Its day is known from rules version 7 on."""
        day = self.day
        if asset == self.money:
            return DatedPrice(Fraction(1), day)
        if (redeemed_at := self._redeemed_at(asset)) is not None:
            return DatedPrice(redeemed_at, day)
        assert isinstance(self.told, Published), "collateral is valued at the prices of the ledger"
        if asset[:12] == self.money[:12] and any(each.asset == asset for each in self.received):
            published = Fraction(ONE)
        elif Gate.PRICES_HAVE_CURRENCIES.applies(self.rules_version):
            quotes = Quotes(self.books, self.told, self.money, self.day, int(self.is_historic), self.assumed_currency)
            if not self.needs_currency and not quotes.has_pairs(asset):
                quotes = replace(quotes, assumed_currency=currency_of(self.money))
            quote = quotes.best(asset)
            published, day = max(Fraction(0), quote.value * ONE), quote.sources[0].row.day
        else:
            published = max(Fraction(0), self.told.price(asset, self.day, is_historic=self.is_historic))
        above, below = (10 ** require_asset(self.books, each).decimals for each in (self.money, asset))
        return DatedPrice(published * Fraction(above, ONE * below), day)

    def last_price(self, asset: bytes, haircut: int = NO_RATE) -> Fraction | None:
        """Return the newest price less the haircut, however old it is; None if there is none."""
        assert isinstance(self.told, Published), "collateral is valued at the prices of the ledger"
        try:
            return replace(self, told=replace(self.told, greatest_age=ANY_AGE)).price(asset, haircut)
        except InvalidInput:
            return None

    def have_publishers_stopped(self, assets: Iterable[bytes]) -> bool:
        """Return whether none of the securities among these assets has a fresh price."""
        return not any(self.dated_price_or_par(asset) for asset in assets if not currency_of(asset))

    def dated_price_or_par(self, asset: bytes) -> DatedPrice | None:
        """Return the published price; else par for another bank's money in the same currency; else None."""
        try:
            return self.dated_price(asset)
        except InvalidInput:
            rate = par_rate(self.books, asset, self.money)
            return None if rate is None else DatedPrice(rate, self.day)

    def price_or_par(self, asset: bytes) -> Fraction | None:
        price = self.dated_price_or_par(asset)
        return None if price is None else price.value

    def _redeemed_at(self, asset: bytes) -> Fraction | None:
        """Return the redemption money per unit of a bond that is being redeemed in ``money``; otherwise None."""
        if require_asset(self.books, asset).flags & AssetFlag.MATURED:
            for identifier in open_actions_of(self.books, asset):
                row = require_action(self.books, identifier)
                is_redeemed = row.terms.kind is ActionKind.REDEMPTION and row.status is ActionStatus.PAYING
                if is_redeemed and row.terms.money == self.money:
                    funded = Fraction(row.paid_in, row.total_due) if row.total else 1
                    return Fraction(row.terms.amount, row.terms.per) * funded
        return None

    def worth(self, asset: bytes, units: int, haircut: int = NO_RATE) -> int:
        return int(units * self.price(asset, haircut)) if units else 0

    def units_for(self, asset: bytes, amount: int, most: int, haircut: int = NO_RATE) -> int:
        """Return the fewest units that are worth ``amount``, but at most ``most``."""
        if amount <= 0 or not most:
            return 0
        price = self.price(asset, haircut)
        return min(most, ceil(amount / price)) if price else most


def owed_for(
    books: Books, block: BlockContext, change: Change, units: int, creditor: bytes, publishers: tuple[bytes, ...] = ()
) -> dict[bytes, int]:
    """Return the amounts, by asset, that replace a debt of ``units`` in a reorganisation.

    Usually these are the outturns. Lapsing rights differ: the debtor could have sold or exercised them, and its
    creditor could not, so the debtor owes their value. The parties may have agreed on ``publishers`` of that value. If
    exercising costs nothing, the debtor owes the outturns of the first option, provided that the creditor could have
    elected it. Without a price, the debtor owes the rights until one is published (``lapse_of``).
    """
    terms = change.terms
    if terms.kind is not ReorganisationKind.EXERCISE or terms.default or not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        return change.outturn(units)
    exercise = Change(books, terms, change.circulating, 1)
    if terms.price:
        price = _price_of_right(books, block, exercise, publishers)
        asset, amount = (terms.asset, units) if price is None else (terms.money, int(units * price))
        return {asset: amount} if amount else {}
    try:
        for asset in exercise.others:
            claims.validate(books, block, asset, beneficial_owner_of(books, creditor))
    except Refused:
        return {}
    return exercise.outturn(units)


def _price_of_right(
    books: Books, block: BlockContext, exercise: Change, publishers: tuple[bytes, ...]
) -> Fraction | None:
    """Return a right's last price in the subscription money, or else the gain from exercising it; None if unknown.

    It is fixed at the end of the deadline. If neither price was published by then, the current ones count.
    """
    terms, [share] = exercise.terms, exercise.parts

    def price(fixed: Published, asset: bytes) -> Fraction:
        register = books.register(register_of(asset))
        assert register is not None, "the state is broken: an asset without a register"
        prices = books, replace(fixed, publishers=(register.depository, *publishers)), terms.money, terms.record_day
        version, currency = block.rules_version, currency_of(terms.money)
        return Valuation(*prices, is_historic=True, rules_version=version, assumed_currency=currency).price(asset)

    def value(fixed: Published) -> Fraction:
        with suppress(InvalidInput):
            return price(fixed, terms.asset)
        return share.ratio * max(price(fixed, share.asset) - exercise.price, Fraction(0))

    due_ms = U64_MAX
    if block.has(Gate.FIXINGS_KEEP_THEIR_TIME):
        lapses = (at_ms for at_ms, each in timed_changes(books, terms.asset, 0) if each.terms == terms)
        due_ms = next(lapses, 0) or require_action(books, exercise.id).record_ms
    try:
        published = Published(books=books, greatest_age=_LAPSE_PRICE_DAYS)
        return published.fix(value, due_ms, U64_MAX, lambda _: U64_MAX, block.rules_version)
    except InvalidInput:
        return None


def lapse_of(books: Books, block: BlockContext, asset: bytes) -> Change | None:
    """Return the reorganisation in which the subscription right ``asset`` lapsed, if exercising it had a price.

    Otherwise return None. The result is used to value debts that are still owed in the right.
    """
    if not block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) or not require_asset(books, asset).flags & AssetFlag.MATURED:
        return None
    return next((change for change in changes_since(books, asset) if change.terms.price), None)


def owed_since(
    books: Books, block: BlockContext, asset: bytes, units: int, time_ms: int, creditor: bytes
) -> Counter[bytes]:
    """Return the amounts, by asset, that a debt of ``units`` at a past time has become (see ``owed_for``)."""
    return outturn_since(books, asset, units, time_ms, convert=partial(owed_for, books, block, creditor=creditor))
