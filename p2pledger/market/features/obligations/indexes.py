"""The indexes of debts in securities, of collateral that is retained for them, and of their queues."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.debts import Collection
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.reading.asset_indexes import by_asset, without_money

BY_ASSET: Final = (
    by_asset(48, Obligation, lambda books, key, row: without_money(books, row.asset, *row.secures)),
    by_asset(49, Collection, lambda books, key, row: without_money(books, row.asset)),
)
