"""An ex-date cancels the resting bids of its security, because their prices include the dividend.

A task reads the bids in pages. If a match or an auction reaches such a bid first, ``require_may_fill`` refuses it.
"""

from __future__ import annotations

from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.trades import require_current_price
from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.rows import BookOfSecurity, position_of
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.trading import Side

PAGE: Final = 32


@dataclass(frozen=True, slots=True)
class BidSweep(PartRow):
    """The progress of that task, keyed by its reference: the security and the start of the ex-date (16 bytes each).

    ``finished`` is the last ``BookOfSecurity`` key that is done, and ``after`` the last position read in ``book``.
    """

    table: ClassVar[Table] = Table.ORDER_BOOKS
    kind: ClassVar[int] = 13

    finished: bytes = b""
    book: bytes = b""
    after: bytes = b""


def cancel_old_bids(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: reads the next page of one book's bids. It cancels none if the dividend was withdrawn."""
    security, key = reference[:16], BidSweep.key(reference)
    sweep = books.row(BidSweep, key) or BidSweep()
    listed = next(books.rows(BookOfSecurity, BookOfSecurity.prefix(security), sweep.finished or None), None)
    if listed is None:
        books.put(BidSweep, key, None)
        return 1
    book = OrderBook(books, block, listed[0][49:81])
    bids = list(islice(book.queue(Side.BUY, sweep.after if sweep.book == book.id else b""), PAGE))
    for bid in bids:
        try:
            require_current_price(books, block, security, bid.order.entered_ms)
        except Refused as refusal:
            book.cancel(bid, refusal)
    if len(bids) == PAGE:
        books.put(BidSweep, key, BidSweep(sweep.finished, book.id, position_of(bids[-1].order)))
    else:
        books.put(BidSweep, key, BidSweep(listed[0]))
    schedule(books, block.time_ms, DueKind.CANCEL_OLD_BIDS, reference)
    return 1 + len(bids)
