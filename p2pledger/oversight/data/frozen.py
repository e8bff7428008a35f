"""The table of frozen units. A freeze changes no holding, so the tables of holdings cannot show it."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.tables import NOBODY, Holding, Table
from p2pledger.market.conditions.held import holds_on
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.conditions.parties import owned_accounts
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Source, pages
from p2pledger.primitives.text.amounts import decimal_text


def frozen_units(source: Source) -> Iterator[Row]:
    reader, height = source.reader, source.selection.last
    for page in pages(_holdings_under_orders(source)):
        owners, place = source.owners((account for _, account, _ in page)), source.past.block_context(height)
        for asset, account, free in page:
            if not source.shows(height, asset, account) or (reader and reader.hides_customer(account, asset)):
                continue
            holds = holds_on(source.books, place, asset, account, FREE_SPOT)
            if frozen := sum(each.amount for each in holds if each.stay):
                name, decimals = source.asset(asset)
                amounts = (decimal_text(units, decimals) for units in (free, frozen, free - frozen))
                yield height, name, account.hex(), owners.name(account, height, asset), *amounts


def _holdings_under_orders(source: Source) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield the asset, account and free units of each holding that a regulatory order may reach."""
    scopes = {(key[:32], key[32:48]) for key, _ in source.books.rows(OrderOver)}
    if not scopes:
        return
    assets = {asset for subject, asset in scopes if subject == NOBODY}
    subjects = {subject for subject, _ in scopes} - {NOBODY}
    accounts = subjects | {account for each in subjects for account in owned_accounts(source.books, each)}
    for page in source.index.pages(Table.HOLDINGS, source.selection.last, source.selection.asset):
        for key, data in page:
            if key[:16] in assets or key[16:] in accounts:
                yield key[:16], key[16:], Holding.decode(data).free
