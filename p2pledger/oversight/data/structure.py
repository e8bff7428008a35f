"""The tables of the market's structure: markets, links between registers, and registered accounts."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.conditions.parties import Owner
from p2pledger.market.features.links.rules import Link
from p2pledger.market.features.settlement.timing.settings import FailRulesRow
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Source, pages
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.amounts import decimal_text


def markets(source: Source) -> Iterator[Row]:
    height, netting = source.selection.last, {row.name: row for _, row in source.books.rows(MarketRow)}
    penalising = {row.terms.calendar for _, row in source.books.rows(FailRulesRow)}
    for name in sorted(netting.keys() | penalising):
        row = netting.get(name)
        counterparty = row.central_counterparty.hex() if row and any(row.central_counterparty) else None
        yield height, name, row.mode.name.lower() if row else "gross", counterparty, name in penalising


def links(source: Source) -> Iterator[Row]:
    height = source.selection.last
    for key, row in source.books.rows(Link):
        asset, target = key[8:] + key[:4], key[8:] + key[4:8]
        if source.selection.asset in (b"", asset, target):
            name, decimals = source.asset(asset)
            is_open = row.is_open and not 0 < row.until_ms < (source.time_at(height) or 0)
            yield height, name, asset_text(target), decimal_text(row.limit, decimals), is_open


def accounts(source: Source) -> Iterator[Row]:
    height, scope = source.selection.last, source.scope
    shown = (
        (key, row)
        for key, row in source.books.rows(Owner)
        if (scope is None or scope.may_read(key, None)) and source.is_of_party(height, key)
    )
    for page in pages(shown):
        owners = source.owners((key for key, _ in page))
        for key, row in page:
            yield height, key.hex(), owners.name(key, height), row.tier.name.lower(), row.kind.name.lower()
