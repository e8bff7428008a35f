"""The market-wide stop: a regulatory order that suspends all business, while blocks and governance go on.

A stop is recorded as a freeze without a scope, so it is listed, appealed, lifted and retired like any other order. It
needs no guard, because units move only in operations and in scheduled tasks, and it suspends both by default:

    operations   refused unless they declare ``runs_in_stop``; the core executes none (``execution/transition.py``)
    tasks        postponed when they fall due, unless ``Feature.runs_in_stop`` lists them (``agenda.py``)

An operation may run only if no units change hands by it, except under a regulatory order. These do:

* consensus, governance, and the native money that pays for both;
* supervision and due process;
* keys, signatures and information. The operations of a draft are checked like any others;
* cancellations, and from rules version 6 on the close of a book, so that nobody meets the reopening with old prices;
* from rules version 7 on, holds, revocations and lower limits (``execution/protective.py``);
* rights with a deadline, and notices whose day matters, such as the claim of a hash lock. Their payments wait;
* relaying, since links would expire without headers. A decided trade waits for its scheduled task.

From rules version 6 on, a reorganisation that has begun to convert its register completes.

Afterwards the tasks return to the queue at their original times, before any transaction. The blocks of a stop are not
recorded in ``holdings/backlog.py``, so the tasks see an outage, for which nobody is at fault.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.orders import OrderRow, OrderStatus, end_order, name_of
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.holdings.backlog import backlog_of
from p2pledger.market.holdings.due import DueKind, resume_postponed, schedule
from p2pledger.market.holdings.stop import STOP_KEY, MarketStop, current_stop
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.orders import MAX_STOP_MS, Power, StopMarket
from p2pledger.primitives.market.trading import BookPhase, SetBookPhase
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS
lazy from p2pledger.market.features.orders.rules import require_approver

RESUME_PAGE: Final = 1_024
MAX_SERIES_MS: Final = 30 * DAY_MS
"""The limit on the total length of consecutive stops. After it, the market must open for a day."""


class StopMarketRule:
    """Stops all business on the ledger for a limited time. A further stop replaces the one in force.

    who may     two regulators that are different parties
    signed by   authority, then approver
    needs       an expiry within the next 7 days, and within 30 days of the last whole day without a stop
    changes     a new order, whose expiry is scheduled; until it ends, business is refused and its tasks wait
    refuses     not_permitted, second_approver, identifier_used, order_expired, bad_order
    """

    def must_sign(self, books: Books, operation: StopMarket) -> Iterator[bytes]:
        yield operation.authority
        yield operation.approver

    def execute(self, books: Books, operation: StopMarket, block: BlockContext) -> None:
        identifier, until_ms, now_ms = operation.id, operation.expires_ms, block.time_ms
        permissions.require(books, block, operation.authority, operation.code)
        require_approver(books, operation.authority, operation.approver)
        if books.row(OrderRow, identifier) is not None:
            raise Refused(Reason.IDENTIFIER_USED)
        require_not_retired(books, identifier)
        if until_ms < now_ms:
            raise Refused(Reason.ORDER_EXPIRED)
        if until_ms > now_ms + MAX_STOP_MS:
            raise Refused(Reason.BAD_ORDER, "a stop lasts at most 7 days")
        former, stop = current_stop(books), _following(books, MarketStop(identifier, now_ms, until_ms, now_ms))
        if until_ms > stop.series_ms + MAX_SERIES_MS:
            raise Refused(Reason.BAD_ORDER, "after 30 days of stops the market opens for a day")
        if former and (replaced := books.row(OrderRow, former.order)) and replaced.stands_at(now_ms):
            end_order(books, block, former.order, replaced, OrderStatus.LIFTED)
        order = OrderRow(
            Power.FREEZE, operation.authority, operation.approver, party=b"", account=b"", asset=b"", quantity=0,
            document=operation.document, entered_height=block.height, entered_ms=now_ms, expires_ms=until_ms,
            appeal_until_ms=0, consumes=(), catches_later=True, target=b"", lifts=b"",
        )  # fmt: skip
        books.put(OrderRow, identifier, order)
        books.put(MarketStop, STOP_KEY, stop)
        schedule(books, until_ms + 1, DueKind.ORDER_EXPIRY, identifier)


def _following(books: Books, stop: MarketStop) -> MarketStop:
    """Return a new stop merged with the previous one, if that is in force or ended less than a day ago.

    Tasks that have yet to run must keep the extra time that the previous stop gave them.
    """
    last, now_ms = books.row(MarketStop, STOP_KEY), stop.began_ms
    if last is None or (last.resumed_ms and now_ms >= last.resumed_ms + DAY_MS):
        return stop
    is_fresh = last.hits(now_ms) or (last.until_ms > last.began_ms and backlog_of(books) is not None)
    return replace(
        stop, began_ms=last.began_ms if is_fresh or not last.resumed_ms else now_ms, series_ms=last.series_ms
    )


def require_open(books: Books, block: BlockContext, operation: Operation) -> None:
    """Refuse with ``market_stopped`` if a stop suspends this operation."""
    if (stop := current_stop(books)) is None or operation.is_allowed_in_market_stop():
        return
    closes_book = isinstance(operation, SetBookPhase) and operation.phase is BookPhase.CLOSED
    if not (closes_book and block.has(Gate.DAY_ORDERS_END_WITH_DAY)):
        raise Refused(Reason.MARKET_STOPPED, name_of(stop.order))


def resume_market(books: Books, block: BlockContext, stop: MarketStop) -> bool:
    """Queue a page of the tasks of a stop that has ended. Return whether business goes on in this block."""
    if resume_postponed(books, RESUME_PAGE) == RESUME_PAGE:
        return False
    books.put(MarketStop, STOP_KEY, replace(stop, resumed_ms=block.time_ms))
    return True
