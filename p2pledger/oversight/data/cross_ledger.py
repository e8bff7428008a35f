"""The rows of the table of trades across ledgers."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.cross_ledger import CrossTradeRow, require_link
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Source, pages
from p2pledger.primitives.text.amounts import decimal_text


def cross_ledger_legs(source: Source) -> Iterator[Row]:
    height, scope = source.selection.last, source.scope
    shown = (
        (row, index, leg)
        for _, row in source.books.rows(CrossTradeRow)
        for index, leg in enumerate(row.legs)
        if source.selects(height, (leg.asset,), (leg.deliverer, leg.receiver))
        and (scope is None or scope.may_read_any((leg.deliverer, leg.receiver), leg.asset))
    )
    for page in pages(shown):
        owners = source.owners((side for _, _, leg in page for side in (leg.deliverer, leg.receiver)))
        books = Books(source.state)
        for row, index, leg in page:
            asset, decimals = source.asset(leg.asset)
            yield (
                height, row.id.hex(), index, leg.deliverer.hex(), owners.name(leg.deliverer, height),
                leg.receiver.hex(), owners.name(leg.receiver, height), asset, decimal_text(leg.amount, decimals),
                ",".join(require_link(books, ledger).name for ledger in row.others), row.status.name.lower(),
                row.is_forced, row.earmarked_ms, row.finished_ms or None,
            )  # fmt: skip
