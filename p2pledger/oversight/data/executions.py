"""The rows of the table ``executions``: every event of a trading order."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.index.executions import executions_at, may_read_execution
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Source, pages
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.executions import execution_id, trade_id
from p2pledger.primitives.text.amounts import decimal_text
from p2pledger.primitives.text.prices import price_text


def executions(source: Source) -> Iterator[Row]:
    """Yield the rows of the table ``executions``, in order.

    A filter by party keeps the party's own executions and, if it is a venue, all executions in its order books.
    """
    scope = source.scope
    for height in source.heights:
        shown = [
            (each, book)
            for each, book in (executions_at(source.index, height) if height else ())
            if source.selects(height, (book.security, book.money), (each.account, book.venue))
            and (scope is None or may_read_execution(scope, each, book))
        ]
        ids = source.index.receipts(height)[0] if shown else b""
        for page in pages(shown):
            owners = source.owners(one for each, book in page for one in (each.account, each.counterparty, book.venue))
            for each, book in page:
                (asset, units), (currency, cents) = source.asset(book.security), source.asset(book.money)
                index, fill = each.transaction - 1, tuple[str | None, ...]((None,) * 7)
                if each.trade:
                    fill = (
                        trade_id(height, each.trade), decimal_text(each.fill_quantity, units),
                        price_text(each.fill_price, book.tick), decimal_text(each.fill_value, cents),
                        each.liquidity.name.lower(), each.counterparty.hex(), owners.name(each.counterparty, height),
                    )  # fmt: skip
                yield (
                    height, *((index, ids[32 * index : 32 * index + 32].hex()) if each.transaction else (None, None)),
                    execution_id(height, each.number), each.kind.name.lower(),
                    owners.name(book.venue, height), book.symbol, asset, currency, each.order.hex(),
                    each.account.hex(), owners.name(each.account, height), each.side.name.lower(),
                    price_text(each.price, book.tick), decimal_text(each.quantity, units),
                    each.time_in_force.name.lower(), each.reference or None, decimal_text(each.filled, units),
                    decimal_text(each.value, cents), decimal_text(each.remaining, units), *fill,
                    each.replaces.hex() or None, each.cancelled_by or None,
                    *((Reason(each.reason).title, each.rule or None) if each.reason else (None, None)),
                )  # fmt: skip
