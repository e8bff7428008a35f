"""Invariants of restrictions and sales."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.restrictions import RestrictedShare, RestrictionRow
from p2pledger.market.features.restrictions.rows import (
    OpenSale,
    Participant,
    Phase,
    Queued,
    SaleBy,
    SaleRow,
    SaleTo,
    look_ups,
    spot_of,
    value_of,
)
from p2pledger.market.holdings.buckets import amount_in
from p2pledger.market.holdings.due import DueKind, is_scheduled
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import require_asset
from p2pledger.primitives.market.trading import Side


def check_restrictions(state: Readable) -> Iterator[str]:
    """Check the asset flags and index rows, that each open sale has a scheduled task, and that its participants are
    funded.
    """
    books = Books(state)
    flagged = [asset for asset, row in books.rows(Asset) if row.flags & AssetFlag.RESTRICTED]
    for kind in (RestrictionRow, RestrictedShare):
        if [key[1:17] for key, _ in books.rows(kind)] != flagged:
            yield f"the flag RESTRICTED differs from the rows {kind.__name__}"
    sales = {key[1:33]: row for key, row in books.rows(SaleRow) if row.phase is not Phase.ENDED}
    members = {key[1:33]: row for key, row in books.rows(Participant)}
    expected = [each for identifier, row in sales.items() for each in look_ups(identifier, row)]
    expected += [(each.queue_key(reference), Queued()) for reference, each in members.items()]
    if Counter(expected) != Counter(each for kind in (OpenSale, SaleBy, SaleTo, Queued) for each in books.rows(kind)):
        yield "the look-ups of sales differ from the sales"
    for identifier, row in sales.items():
        if not is_scheduled(books, row.due_ms, DueKind.SALE, identifier):
            yield f"sale {identifier.hex()} never ends"
    for reference, each in members.items():
        if (sale := sales.get(each.sale)) is None:
            yield f"participant {reference.hex()} has outlived its sale"
        elif sale.phase < Phase.DELIVERING and not require_asset(books, sale.asset).flags & AssetFlag.CLOSED:
            asset, needed = sale.asset, each.quantity
            if each.side is Side.BUY:
                asset, needed = sale.money, value_of(books, sale, needed, rounds_up=True)
            if amount_in(books, asset, each.account, spot_of(reference)) < needed:
                yield f"participant {reference.hex()} is not funded"
