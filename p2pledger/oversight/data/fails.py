"""The tables of the settlement queue and of penalties."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.queue.listing import deliveries_of
from p2pledger.market.features.settlement.queue.rows import QueuedTrade
from p2pledger.market.features.settlement.rows import legs_of, require_instruction
from p2pledger.oversight.data.business import LAST_DAY
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Source, pages
from p2pledger.primitives.text.amounts import decimal_text


def settlement_queue(source: Source) -> Iterator[Row]:
    height, books = source.selection.last, source.books
    shown = (
        (key[1:33], queued, holding[:16], holding[16:])
        for key, queued in books.rows(QueuedTrade)
        for holding in deliveries_of(legs_of(books, key[1:33]))
        if source.shows(height, holding[:16], holding[16:])
    )
    for page in pages(shown):
        owners = source.owners((account for *_, account in page))
        for identifier, queued, asset, account in page:
            row = require_instruction(books, identifier)
            yield (
                height, identifier.hex(), source.asset(asset)[0], account.hex(), owners.name(account, height, asset),
                account in queued.urgent_for, row.settle_day if row.settle_day <= LAST_DAY else None, row.entry.time_ms,
            )  # fmt: skip


def penalties(source: Source) -> Iterator[Row]:
    height = source.selection.last
    shown = (
        (key[1:33], row)
        for key, row in source.books.rows(Penalty)
        if source.selects(height, (row.asset, row.money), (row.debtor, row.creditor))
        and (source.scope is None or source.scope.may_read_any((row.debtor, row.creditor)))
    )
    for page in pages(shown):
        owners = source.owners((side for _, row in page for side in (row.debtor, row.creditor)))
        for identifier, row in page:
            asset, decimals = source.asset(row.asset)
            money, money_decimals = source.asset(row.money)
            amount = decimal_text(row.amount, money_decimals) if row.status is PenaltyStatus.CHARGED else None
            yield (
                height, identifier.hex(), row.leg, row.day, row.cause, row.reported_status,
                row.debtor.hex(), owners.name(row.debtor, height),
                row.creditor.hex(), owners.name(row.creditor, height),
                asset, decimal_text(row.quantity, decimals), money, amount, decimal_text(row.paid, money_decimals),
            )  # fmt: skip
