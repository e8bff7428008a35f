"""The value of a position at a close-out, for central counterparties, repos and contracts.

A price drops on the ex-date, and whoever is entitled to the income gets that instead. So a unit is worth its price,
plus the income that belongs to the position and has left the price, less the income that is still in the price and
belongs to somebody else. A dividend with the matching fall in price then changes no value. A trade from the
ex-date of a bonus issue on is in new units, which are worth less than those in the register until these are converted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from fractions import Fraction

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.bonus_issues import pending_ratio
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    ClosedActions,
    actions_of,
    income_per_unit,
    open_actions_of,
    require_action,
)
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.valuation import DatedPrice, par_rate
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import require_asset
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.text.dates import DAY_MS


@dataclass(frozen=True, slots=True)
class Entitlement:
    """The income that belongs to a position: that of the record dates after ``from_ms``, up to ``until_ms``.

    The buyer under a trade must also have bought before the ex-date or, for interest, be due by the record date.
    """

    from_ms: int
    until_ms: int = U64_MAX
    trade_day: int = 0
    settle_day: int = 0

    def covers(self, action: ActionRow) -> bool:
        terms = action.terms
        is_cum = self.trade_day < terms.first_ex_day if terms.kind.has_ex_date else self.settle_day <= terms.record_day
        return is_cum and self.from_ms < action.record_ms <= self.until_ms

    @property
    def first_day(self) -> int:
        """A day that precedes every ex-date that it covers."""
        return max(min(self.trade_day, self.settle_day), self.from_ms // DAY_MS - 2)


@dataclass(frozen=True, slots=True)
class CloseOutValues:
    """Values in the smallest units of ``money``. ``price_of`` returns None for an asset without a price."""

    books: Books
    money: bytes
    price_of: Callable[[bytes], DatedPrice | None]

    def unit_value(self, asset: bytes, entitlement: Entitlement) -> Fraction | None:
        """Return the value of one smallest unit of a position, with its income; None if the asset has no price."""
        price = self.price_of(asset)
        if price is None:
            return None
        value = price.value
        for action in income_actions(self.books, asset, min(price.day, entitlement.first_day)):
            is_in_price = price.day < action.terms.first_ex_day
            if sign := entitlement.covers(action) - is_in_price:
                splits = [each for each in changes_since(self.books, asset, action.record_ms - 1) if each.is_rescaling]
                income = self._income_of(action)
                for split in splits:
                    income /= split.kept
                value += sign * income
        return max(value, Fraction(0)) / pending_ratio(self.books, asset, entitlement.trade_day)

    def unit_income(self, asset: bytes, entitlement: Entitlement) -> Fraction:
        """Return the income of one smallest unit that a reorganisation has since replaced."""
        actions = income_actions(self.books, asset, entitlement.first_day)
        return sum((self._income_of(action) for action in actions if entitlement.covers(action)), Fraction(0))

    def _income_of(self, action: ActionRow) -> Fraction:
        """Return the value of an action's payment for one unit. Income in an asset without a price is worth nothing."""
        price = self.price_of(action.terms.money)
        rate = price.value if price else par_rate(self.books, action.terms.money, self.money)
        return funded_income(action) * (rate or 0)


def funded_income(action: ActionRow) -> Fraction:
    """Return an action's payment for one smallest unit, less any part that its issuer has failed to pay."""
    return Fraction(*income_per_unit(action.terms)) * (
        Fraction(action.paid_in, action.total_due) if action.total else 1
    )


def income_actions(books: Books, asset: bytes, day: int) -> Iterator[ActionRow]:
    """Yield an asset's actions that pay income. Closed ones are read only if one of them went ex after ``day``."""
    if not require_asset(books, asset).flags & AssetFlag.CLAIMS:
        return
    closed = books.row(ClosedActions, ClosedActions.key(asset)) or ClosedActions()
    is_old = day < max(closed.made_before, closed.due_before)
    for identifier in actions_of(books, asset) if is_old else open_actions_of(books, asset):
        action = require_action(books, identifier)
        if action.terms.kind.pays_income and action.status is not ActionStatus.WITHDRAWN:
            yield action
