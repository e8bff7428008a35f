"""The index of shares in omnibus accounts, by beneficiary."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.reading.indexes import Index

SHARES: Final = Index(10, Beneficiary, lambda books, key, row: {key[48:]} - {NOBODY}, 72)
"""The index of shares by beneficiary. The core computes the same entries (``native/market/instruction_indexes.c``)."""
