"""Collateral valuation: units at a published price, in the smallest unit of a money.

A price is published under the asset's name, such as ``CND100000017@CSDC``, as money per unit, both in display units.
All rounding is against the collateral provider.
"""

from __future__ import annotations

from dataclasses import dataclass
from fractions import Fraction
from math import ceil

from p2pledger.contracts.decimals import ONE
from p2pledger.contracts.moments import DAY
from p2pledger.contracts.observed import Observed
from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import ActionStatus, open_actions_of, require_action
from p2pledger.ledger.rule import require_asset
from p2pledger.ledger.tables import AssetFlag
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import BILLION, NO_RATE

__all__ = ["Valuation", "is_haircut"]


def is_haircut(rate: int) -> bool:
    """Whether an encoded rate is at least 0 % and below 100 %."""
    return NO_RATE <= rate < NO_RATE + BILLION


@dataclass(frozen=True, slots=True)
class Valuation:
    """Prices in one money on one day. Every method raises InvalidInput ``not_observed`` where none is young enough."""

    books: Books
    told: Observed
    money: bytes
    day: int

    def price(self, asset: bytes, haircut: int = NO_RATE) -> Fraction:
        """Smallest units of the money for a smallest unit of the asset, less a haircut (an encoded rate)."""
        if asset == self.money:
            return Fraction(1)
        if (redeemed_at := self._redeemed_at(asset)) is not None:
            return redeemed_at * (BILLION + NO_RATE - haircut) / BILLION
        published = max(0, self.told.value(asset_text(asset), self.day * DAY, "collateral"))
        above, below = (10 ** require_asset(self.books, each).decimals for each in (self.money, asset))
        return Fraction(published * above * (BILLION + NO_RATE - haircut), ONE * below * BILLION)

    def _redeemed_at(self, asset: bytes) -> Fraction | None:
        """Nobody quotes a bond that is being redeemed. A unit of it is worth the money that waits for it."""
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
        """The fewest units that are worth an amount; ``most`` where so many are not."""
        if amount <= 0 or not most:
            return 0
        price = self.price(asset, haircut)
        return min(most, ceil(amount / price)) if price else most
