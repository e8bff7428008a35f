"""The index of open drafts. Any bytes of an operation may name an asset, so every reorganisation reads them all."""

from __future__ import annotations

from typing import Final

from p2pledger.market.features.drafts.rules import DraftRow, DraftStatus
from p2pledger.market.reading.asset_indexes import ANY_ASSET, by_asset

OPEN_DRAFTS: Final = by_asset(
    50, DraftRow, lambda books, key, row: (ANY_ASSET,) if row.status is DraftStatus.OPEN else ()
)
