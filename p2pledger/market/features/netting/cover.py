"""Cover: the collateral that a member pledges to its market, its value, and its distribution to creditors.

Cover counts toward a cap at a fresh price less the haircut. Creditors receive it in kind at the latest price, however
old and without a haircut: a close cannot wait for a publisher.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from fractions import Fraction
from functools import partial
from math import ceil
from typing import Annotated, ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.close_out_values import CloseOutValues, Entitlement
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.markets import MarketRow, Member
from p2pledger.market.conditions.omnibus import in_proportion
from p2pledger.market.conditions.orders import OrderRow, attachments_of
from p2pledger.market.conditions.parties import beneficial_owner_of
from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.reorganisations import changes_since, converting_assets, scope_of
from p2pledger.market.conditions.valuation import ANY_AGE, DatedPrice, Valuation
from p2pledger.market.holdings.buckets import FREE_SPOT, amount_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.codec import U64_MAX, join_excess, split_excess
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.schema.schemas import since
from p2pledger.primitives.text.rates import NO_RATE


@dataclass(frozen=True, slots=True)
class DebtSums:
    """The balance between a member that failed to perform and one creditor, as sums over the member's whole life.

    Amounts are in the market's money. ``owed`` is the creditor's claim, ``owes`` its debt in return, and ``recovered``
    its receipts from the cover. ``unsecured`` is the part of ``owed`` that arose after a regulatory order had reached
    the cover. ``carried`` and ``carried_gain`` are the parts of ``owed`` and ``owes`` that became obligations
    (``debts.py``).
    """

    owed: int = 0
    owes: int = 0
    recovered: int = 0
    unsecured: int = 0
    carried: int = 0
    carried_gain: int = 0

    @property
    def balance(self) -> int:
        """The claim that is neither recovered nor an obligation; negative if the creditor owes."""
        return self.owed - self.recovered - self.carried - self.owes + self.carried_gain

    @property
    def loss(self) -> int:
        return max(0, self.balance)


@dataclass(frozen=True, slots=True)
class Debt(PartRow):
    """The stored ``DebtSums``, keyed by market, member and creditor."""

    table: ClassVar[Table] = Table.NETTING
    kind: ClassVar[int] = 9

    owed: int = 0
    owes: int = 0
    recovered: int = 0
    unsecured: int = 0
    carried: Annotated[int, since(5)] = 0
    carried_gain: Annotated[int, since(5)] = 0
    excesses: Annotated[tuple[bytes, ...], since(10)] = ()
    """The part of each of the six sums beyond 64 bits (``split_excess``). Empty if they all fit."""

    @property
    def sums(self) -> DebtSums:
        fields = (self.owed, self.owes, self.recovered, self.unsecured, self.carried, self.carried_gain)
        return DebtSums(*(map(join_excess, fields, self.excesses, strict=True) if self.excesses else fields))


@dataclass(frozen=True, slots=True)
class CoverOutturn(PartRow):
    """Marks an asset that a reorganisation has put into a market's cover. Members cannot post more of it."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 202

    haircut: int


def debt_of(books: Books, market: MarketRow, debtor: bytes, creditor: bytes) -> DebtSums:
    row = books.row(Debt, Debt.key(market.id, debtor, creditor))
    return DebtSums() if row is None else row.sums


def claims_on(books: Books, market: MarketRow, debtor: bytes, after: bytes = b"") -> Iterator[tuple[bytes, DebtSums]]:
    """Yield (creditor, sums) for each creditor of a member, in account order."""
    start = Debt.key(market.id, debtor, after) if after else None
    for key, row in books.rows(Debt, Debt.prefix(market.id, debtor), start):
        yield key[49:], row.sums


def put_debt(
    books: Books, block: BlockContext, market: MarketRow, debtor: bytes, creditor: bytes, sums: DebtSums
) -> None:
    """Store a creditor's sums. Before rules version 10, each stops at 2^64 - 1."""
    totals = (sums.owed, sums.owes, sums.recovered, sums.unsecured, sums.carried, sums.carried_gain)
    fields, excesses = zip(*map(split_excess, totals), strict=True)
    row = Debt(*fields)
    if any(excesses) and block.has(Gate.BOUNDS_DECIDE_NOTHING):
        row = replace(row, excesses=excesses)
    books.put(Debt, Debt.key(market.id, debtor, creditor), row)


def add_debt(
    books: Books,
    block: BlockContext,
    market: MarketRow,
    debtor: bytes,
    creditor: bytes,
    owed: int,
    recovered: int = 0,
    *,
    is_secured: bool = True,
) -> None:
    """Add to a creditor's claim on a member. ``owed`` is negative if the creditor owes."""
    before = debt_of(books, market, debtor, creditor)
    after = replace(
        before,
        owed=before.owed + max(0, owed),
        owes=before.owes + max(0, -owed),
        recovered=before.recovered + recovered,
        unsecured=before.unsecured + (0 if is_secured else max(0, owed)),
    )
    put_debt(books, block, market, debtor, creditor, after)


def haircuts_of(books: Books, market: MarketRow) -> dict[bytes, int]:
    """Return the haircut of each asset that counts as cover, the money first."""
    haircuts = {market.money: NO_RATE, **{each.asset: each.haircut for each in market.eligible}}
    for key, row in books.rows(CoverOutturn, CoverOutturn.prefix(market.id)):
        haircuts.setdefault(key[17:33], row.haircut)
    return haircuts


def cover_of(books: Books, market: MarketRow, account: bytes) -> list[tuple[bytes, int, int]]:
    """Return (asset, units, haircut) for each asset that an account has pledged as cover, the money first."""
    spot, haircuts = market.cover_spot, haircuts_of(books, market)
    for asset in (each for each in converting_assets(books) if each in haircuts):
        outturns = (key[17:33] for key, _ in books.rows(CoverOutturn, CoverOutturn.prefix(market.id)))
        # A conversion of rules version 5 has no scope, and holds up all members.
        if not scope_of(books, asset) or any(amount_in(books, each, account, spot) for each in (asset, *outturns)):
            require_asset(books, asset)
    listed = haircuts.items()
    return [(asset, units, haircut) for asset, haircut in listed if (units := amount_in(books, asset, account, spot))]


def order_on_cover(books: Books, block: BlockContext, market: MarketRow, account: bytes) -> tuple[int, bytes] | None:
    """Return (height, identifier) of the oldest regulatory order that waits for units of an account's cover.

    Claims on the cover that are older than this order rank before it. Newer claims do not: otherwise a member could
    pass its frozen cover to an accomplice by failing on a trade with it.
    """
    if books.is_empty(Table.ORDERS):
        return None
    spot, found = market.cover_spot, []
    for asset, _, _ in cover_of(books, market, account):
        found += [held.order for held in holds_on(books, block, asset, account, spot)]
        for identifier, _, _, over in attachments_of(books, block, account, asset):
            found += [identifier for each in over.attached if each.spot == spot]
    return min(((row.entered_height, each) for each in found if (row := books.row(OrderRow, each))), default=None)


class Prices:
    """Prices in the money of a market, on the day of a time."""

    def __init__(self, books: Books, market: MarketRow, time_ms: int, rules_version: int = NEWEST_RULES) -> None:
        self._books, self._market, self._time_ms = books, market, time_ms
        self._valuation = partial(Valuation, books, rules_version=rules_version, needs_currency=market.needs_currency)
        self._day = require_calendar(books, market.name).day_of(time_ms)
        self._published = Published(books=books, publishers=market.publishers, greatest_age=market.greatest_age)
        self._rules_version = rules_version
        self._newest: dict[bytes, DatedPrice | None] = {}
        self.counts_income = Gate.CLOSE_OUT_VALUES.applies(rules_version)

    @classmethod
    def at(cls, books: Books, block: BlockContext, market: MarketRow) -> Prices:
        """Return the prices at a block's time, under its rules."""
        return cls(books, market, block.time_ms, block.rules_version)

    def _valuation_of(self, published: Published, asset: bytes) -> Valuation:
        books, market = self._books, self._market
        outturn = books.row(CoverOutturn, CoverOutturn.key(market.id, asset))
        received = () if outturn is None else (Eligible(asset, outturn.haircut),)
        return self._valuation(published, market.money, self._day, received)

    def _fix(self, price: Callable[[Published], DatedPrice]) -> DatedPrice | None:
        """Return a price as published by this object's time, so that all steps of a close-out agree.

        If there was none, return the current one, or None.
        """
        try:
            return self._published.fix(price, self._time_ms + 1, U64_MAX, lambda _: U64_MAX, self._rules_version)
        except InvalidInput:
            return None

    def fresh(self, asset: bytes, haircut: int = NO_RATE) -> Fraction | None:
        """Return an asset's price less the haircut, or None if the price is stale."""
        try:
            return self._valuation_of(self._published, asset).price(asset, haircut)
        except InvalidInput:
            return None

    def newest(self, asset: bytes) -> Fraction | None:
        """Return an asset's latest price, however old, or None if none was ever published."""
        price = self._newest_dated(asset)
        return None if price is None else price.value

    def unit_value(self, asset: bytes, entitlement: Entitlement, record_ms: int = 0) -> Fraction | None:
        """Return the close-out value of a unit at the latest price, or None.

        With ``record_ms``, it is a unit from before the reorganisation with that record date.
        """
        price = self._before(asset, record_ms) if record_ms else self._closing_price(asset)
        if price is None or not self.counts_income:
            return None if price is None else price.value
        values = CloseOutValues(
            self._books, self._market.money, lambda x: price if x == asset else self._newest_dated(x)
        )
        return values.unit_value(asset, entitlement)

    def unit_income(self, asset: bytes, entitlement: Entitlement) -> Fraction:
        return CloseOutValues(self._books, self._market.money, self._newest_dated).unit_income(asset, entitlement)

    def has_closing_price(self, asset: bytes) -> bool:
        return self._closing_price(asset) is not None

    def _closing_price(self, asset: bytes) -> DatedPrice | None:
        return self._newest_dated(asset)

    def _newest_dated(self, asset: bytes) -> DatedPrice | None:
        def price(published: Published) -> DatedPrice:
            try:
                return self._valuation_of(published, asset).dated_price(asset)
            except InvalidInput:
                return self._valuation_of(replace(published, greatest_age=ANY_AGE), asset).dated_price(asset)

        if asset not in self._newest:
            self._newest[asset] = self._fix(price)
        return self._newest[asset]

    def _before(self, asset: bytes, record_ms: int) -> DatedPrice | None:
        """Return an asset's newest price in the units from before the reorganisation with this record date, or None."""
        changes = changes_since(self._books, asset, record_ms - 1)
        day = min([self._day, *(each.terms.record_day for each in changes[:1])])

        def price(published: Published) -> DatedPrice:
            prices = replace(published, greatest_age=self._greatest_age_on(day)), self._market.money, day
            return self._valuation(*prices, is_historic=True).dated_price(asset)

        return self._fix(price)

    def _greatest_age_on(self, day: int) -> int:
        """Return the greatest age that a close-out's price may have on a day."""
        return ANY_AGE

    def cover_value(self, account: bytes) -> int:
        """Return the value of an account's cover after haircuts. Units with a stale price count as 0."""
        cover = cover_of(self._books, self._market, account)
        return sum(int(units * (self.fresh(asset, haircut) or 0)) for asset, units, haircut in cover)


class ValidPrices(Prices):
    """The prices that value a defaulter's trades: those that are valid at its declaration, or else later ones.

    A price is valid if it is at most the market's ``greatest_age`` older than the day of the declaration.
    """

    def __init__(self, books: Books, block: BlockContext, market: MarketRow, declared_ms: int) -> None:
        super().__init__(books, market, declared_ms, block.rules_version)
        self._today = require_calendar(books, market.name).day_of(block.time_ms)

    def _closing_price(self, asset: bytes) -> DatedPrice | None:
        return self._valid_on(self._day, asset) or self._valid_on(self._today, asset)

    def _valid_on(self, day: int, asset: bytes) -> DatedPrice | None:
        def price(published: Published) -> DatedPrice:
            valuation = self._valuation_of(replace(published, greatest_age=self._greatest_age_on(day)), asset)
            return replace(valuation, day=day).dated_price(asset)

        return self._fix(price)

    def _greatest_age_on(self, day: int) -> int:
        return self._market.greatest_age + day - self._day


def share_cover(
    books: Books, block: BlockContext, market: MarketRow, debtor: bytes, claims: Mapping[bytes, int], prices: Prices
) -> int:
    """Pay claims from cover, asset by asset, pro rata if the cover is insufficient. Return the cost.

    A claim that can be met is rounded up to whole units. Units that a creditor may not hold are offered to the others.
    """
    left, cost = dict(claims), len(claims)
    for asset, units, _ in cover_of(books, market, debtor):
        price = prices.unit_value(asset, Entitlement(block.time_ms))
        if not price:
            continue
        creditors = list(left)
        for _ in range(2):
            wanted = {creditor: ceil(left[creditor] / price) for creditor in creditors}
            parts, barred = in_proportion(wanted, min(units, sum(wanted.values()))), set()
            for creditor, part in parts.items():
                if not part:
                    continue
                cost += 1
                if not _may_hold(books, block, market, asset, debtor, creditor, part):
                    barred.add(creditor)
                    continue
                passed = Movement(asset, debtor, market.cover_spot, creditor, FREE_SPOT, part, Cause.SETTLEMENT, 0)
                move(books, block, passed)
                worth = min(left[creditor], int(part * price))
                left[creditor] -= worth
                add_debt(books, block, market, debtor, creditor, 0, worth)
            creditors = [creditor for creditor in creditors if left[creditor] and creditor not in barred]
            units = amount_in(books, asset, debtor, market.cover_spot)
            if not barred or not creditors:
                break
    return cost


def _may_hold(
    books: Books, block: BlockContext, market: MarketRow, asset: bytes, debtor: bytes, creditor: bytes, units: int
) -> bool:
    if block.has(Gate.COVER_OBEYS_HOLDER_RULES):
        deliverer, holder = beneficial_owner_of(books, debtor), beneficial_owner_of(books, creditor)
        is_outturn = books.row(CoverOutturn, CoverOutturn.key(market.id, asset)) is not None
        try:
            holders.validate(books, block, asset, holder, units, deliverer, is_outturn=is_outturn)
        except Refused:
            return False
    return True


def end_membership(
    books: Books, block: BlockContext, market: MarketRow, account: bytes, operation: int, *, keeps_cover: bool = False
) -> None:
    """Remove a member from a market, and return the rest of its cover to it unless ``keeps_cover`` is set."""
    for asset, units, _ in [] if keeps_cover else cover_of(books, market, account):
        move(
            books,
            block,
            Movement(asset, account, market.cover_spot, account, FREE_SPOT, units, Cause.RETURN, operation),
        )
    books.put(Member, Member.key(market.id, account), None)
    books.put(MarketRow, MarketRow.key(market.id), replace(market, members=market.members - 1))
