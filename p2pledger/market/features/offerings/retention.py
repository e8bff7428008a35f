"""An offering is finished when it holds nothing any more. Its subscriptions retire with it, in pages."""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.offerings.rows import (
    PAGE,
    CampaignRow,
    OfferingRow,
    Subscriber,
    campaign_of,
    put_subscription,
    subscriptions,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.text.dates import DAY_MS


def _finished_ms(books: Books, key: bytes, row: OfferingRow) -> int | None:
    return row.ended_ms if row.status.has_ended else None


def _retire(books: Books, block: BlockContext, key: bytes, row: OfferingRow) -> int:
    identifier = key[1:33]
    page = list(islice(subscriptions(books, identifier), PAGE))
    for number, each in page:
        put_subscription(books, identifier, number, None)
        books.put(Subscriber, Subscriber.key(identifier, holder_of(books, each.account)), None)
    if len(page) < PAGE:
        books.put(OfferingRow, key, None)
        if campaign_of(books, identifier) is not None:
            books.put(CampaignRow, CampaignRow.key(identifier), None)
        remember(books, block, identifier, row.terms.closes_ms // DAY_MS)  # After that day its own close refuses it.
    return 1 + 2 * len(page)


RETENTIONS: Final = (Retention(OfferingRow, _finished_ms, _retire),)
