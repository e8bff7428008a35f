"""The index of shares in omnibus accounts, by beneficiary."""

from __future__ import annotations

from typing import Final

from p2pledger.ledger.market.conditions.custody import Beneficiary
from p2pledger.ledger.market.reading.indexes import Index
from p2pledger.ledger.tables import NOBODY

SHARES: Final = Index(10, Beneficiary, lambda books, key, row: {key[48:]} - {NOBODY}, 72)
