"""Cover: the mutual obligations under an agreement, and the collateral pledged for them.

Margin and close-out use the same sum: margin at published prices less haircuts, close-out at the prices obtained.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from fractions import Fraction
from functools import cached_property

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.quotes import currency_of
from p2pledger.market.conditions.valuation import DatedPrice, Valuation
from p2pledger.market.features.repo.rows import (
    MAX_DEBTS,
    AgreementRow,
    RepoRow,
    debts_under,
    received_under,
)
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.rule import (
    BlockContext,
    Refused,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.rates import NO_RATE


class Prices:
    """Today's prices under an agreement, in smallest units. A missing or old price is refused with ``stale_price``.

    ``is_new`` asks for prices that admit new collateral. They need a currency under an older agreement too.
    """

    def __init__(
        self,
        books: Books,
        block: BlockContext,
        terms: AgreeRepoTerms,
        *,
        with_haircuts: bool = True,
        is_new: bool = False,
    ) -> None:
        self.books, self.block, self.terms = books, block, terms
        self.day = require_calendar(books, terms.calendar).day_of(block.time_ms)
        reported = Published(books=books, publishers=terms.publishers, greatest_age=terms.greatest_age)
        row = books.row(AgreementRow, AgreementRow.key(terms.id)) or AgreementRow(terms)
        received, needs_currency = row.received, is_new or row.needs_currency
        self._valuation = Valuation(
            books,
            reported,
            terms.money,
            self.day,
            received,
            rules_version=block.rules_version,
            needs_currency=needs_currency,
        )
        self._haircuts = {each.asset: each.haircut for each in (*received, *terms.eligible)} if with_haircuts else {}
        self._known: dict[bytes, Fraction] = {}
        self.missing = ""
        """The first price that ``value`` has lacked."""
        self.is_incomplete = False
        """Whether ``value`` has lacked a last price too."""

    def of(self, asset: bytes) -> Fraction:
        if asset not in self._known:
            self._known[asset] = self._look_up(asset)
        return self._known[asset]

    def override(self, asset: bytes, price: Fraction) -> None:
        self._known[asset] = price

    def worth(self, asset: bytes, units: int) -> int:
        """Return the value of these units of an asset, rounded down."""
        return int(units * self.of(asset)) if units else 0

    def value(self, asset: bytes, units: int, *, is_owed: bool = False) -> int:
        """Return ``worth``. From rules version 9 on, pledged units without a fresh price count as nothing.

        Units that a buyer owes count at their last price, and so do all units if the publishers have stopped.
        """
        try:
            return self.worth(asset, units)
        except Refused as refusal:
            if not self.block.has(Gate.CLOSE_OUT_VALUES):
                raise
            self.missing = self.missing or refusal.rule
        if not is_owed and not self._have_publishers_stopped:
            return 0
        price = self._valuation.last_price(asset, self._haircuts.get(asset, NO_RATE))
        self.is_incomplete |= price is None
        return int(units * (price or 0))

    @cached_property
    def _have_publishers_stopped(self) -> bool:
        return self._valuation.have_publishers_stopped(self._haircuts)

    def dated(self, asset: bytes) -> DatedPrice | None:
        """Return an asset's published price without a haircut; None if it has no fresh one."""
        return self._valuation.dated_price_or_par(asset)

    def worth_of(self, row: RepoRow) -> int:
        """Return the value of all of a repo's collateral."""
        return sum(self.worth(asset, units) for asset, units in row.collateral.items())

    def rate_of_debt(self, asset: bytes) -> Fraction | None:
        """Return the rate at which a debt is netted; None if it is in no money with a rate, and so stays apart."""
        if asset == self.terms.money:
            return Fraction(1)
        if not currency_of(asset) or not self.block.has(Gate.DEFAULT_BRINGS_NO_GAIN):
            return None
        return self._known.get(asset) or self._valuation.price_or_par(asset) or None

    def _look_up(self, asset: bytes) -> Fraction:
        try:
            return self._valuation.price(asset, self._haircuts.get(asset, NO_RATE))
        except InvalidInput as error:
            raise Refused(Reason.STALE_PRICE, error.what) from None


@dataclass(frozen=True, slots=True)
class Pledge:
    """Units in the bucket PLEDGED."""

    account: bytes
    asset: bytes
    reference: bytes
    units: int


def margin_of(books: Books, terms: AgreeRepoTerms) -> list[Pledge]:
    """Return the margin that both sides have pledged under the agreement itself, money first."""
    spot = Spot(Bucket.PLEDGED, terms.id)
    return [
        Pledge(account, asset, spot.reference, units)
        for asset in (terms.money, *(each.asset for each in (*terms.eligible, *received_under(books, terms.id))))
        for account in (terms.by, terms.other)
        if (units := amount_in(books, asset, account, spot))
    ]


def pledges_of(books: Books, terms: AgreeRepoTerms, repos: Sequence[RepoRow]) -> list[Pledge]:
    """Return the margin, then the collateral of the running repos without transfer of title."""
    pledged = [row for row in repos if row.is_running and not row.passes_title]
    return margin_of(books, terms) + [
        Pledge(row.seller, asset, row.pledged_under, units)
        for row in pledged
        for asset, units in row.collateral.items()
        if units
    ]


class TooManyDebts(Refused):
    """The refusal to value an agreement, because its net debt would lack some of its debts."""

    def __init__(self) -> None:
        super().__init__(Reason.BAD_REPO, f"more than {MAX_DEBTS} debts are unpaid under the agreement")


def net_debt(prices: Prices, repos: Sequence[RepoRow]) -> tuple[bytes, int]:
    """Return (debtor, amount) after setting off cash, interest, equivalent securities and debts."""
    terms, net = prices.terms, 0
    debts = debts_under(prices.books, terms.id, prices.block.rules_version)
    if len(debts) > MAX_DEBTS:
        raise TooManyDebts
    for row in repos:
        if row.is_running:
            securities = row.collateral.items() if row.passes_title else ()
            owed = row.amount_due(prices.block, prices.day) - sum(
                prices.value(*each, is_owed=True) for each in securities
            )
            net += owed if row.seller == terms.by else -owed
    for debt in debts:
        if rate := prices.rate_of_debt(debt.money):
            net += int(debt.total * rate) * (1 if debt.payer == terms.by else -1)
    amount = abs(net) if prices.block.has(Gate.EXACT_CONTRACT_AMOUNTS) else min(abs(net), U64_MAX)
    return terms.by if net > 0 else terms.other, amount


def shortfall(prices: Prices, repos: Sequence[RepoRow]) -> tuple[bytes, int]:
    """Return the net debtor, and the amount that its pledges do not cover. At most one side is short."""
    debtor, missing = net_debt(prices, repos)
    for each in pledges_of(prices.books, prices.terms, repos):
        if each.account == debtor:
            missing -= prices.value(each.asset, each.units)
    return debtor, max(0, missing)


def margin_needed(prices: Prices, row: AgreementRow, repos: Sequence[RepoRow]) -> tuple[bytes, int]:
    """Return the debtor and its shortfall or, if that cannot be computed, the sum of its open calls."""
    debtor = prices.terms.by
    with suppress(TooManyDebts):
        debtor, missing = shortfall(prices, repos)
        if not prices.is_incomplete:
            return debtor, missing
    return (row.call.short[0], row.total) if row.called else (debtor, 0)
