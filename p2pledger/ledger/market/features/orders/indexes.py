"""The index of releases, by the order that they lift."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.conditions.orders import OrderRow
from p2pledger.ledger.market.reading.indexes import Index

RELEASES: Final = Index(24, OrderRow, lambda books, key, row: (row.lifts,) if row.lifts else ())
