"""Refuses a bid that would still stand after a coupon's record date, under rules that do not end it then.

A bond's price includes its coupon until the record date ends. Before rules version 10 a seller can take the coupon, and
then fill an earlier bid at the full price. A client sees only the coupons that are announced when the bid is made.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from p2pledger.client.api.checks.open_actions import decode_terms, fetch_open_actions
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.board import SendQuote
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.market.trading import EnterTradingOrder, Side, TimeInForce
from p2pledger.primitives.names import asset_text, is_valid_isin
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.primitives.text.dates import DAY_MS, time_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.schema.schemas import Operation


class _Bid(NamedTuple):
    security: bytes
    last_ms: int


async def require_expiry_before_coupons(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``old_rules`` for such an order, offer or quote. It takes at most two requests."""
    bids = await _fetch_order_bids(client, [each for each in operations if isinstance(each, EnterTradingOrder)])
    for each in operations:
        if isinstance(each, PlaceOffer) and is_valid_isin(asset_text(each.takes).partition("@")[0]):
            bids.append(_Bid(each.takes, each.expires_ms))
        elif isinstance(each, SendQuote) and each.side is Side.BUY:
            bids.append(_Bid(each.security, each.expires_ms))
    for security, actions in (await fetch_open_actions(client, [bid.security for bid in bids])).items():
        last_ms = max(bid.last_ms for bid in bids if bid.security == security)
        outlived = [line for line in actions.lines if line.status == "announced" and line.record_ms <= last_ms]
        for line in sorted(outlived, key=lambda line: line.record_ms):
            kind = decode_terms(line).kind
            if isinstance(kind, ActionKind) and kind.pays_income and not kind.has_ex_date:
                raise InvalidInput(
                    f"the bid would outlive the record date of a coupon of {asset_text(security)}",
                    why="before rules version 10 it could then pay for a coupon that it does not get",
                    hint=f"Let it expire before {time_text(line.record_ms)}",
                    code="old_rules",
                )


async def _fetch_order_bids(client: Client, orders: Sequence[EnterTradingOrder]) -> list[_Bid]:
    """Return the bids that can rest overnight. A venue without a timetable is taken to close its book once a day."""
    resting = [x for x in orders if x.side is Side.BUY and x.time_in_force in (TimeInForce.DAY, TimeInForce.GTC)]
    queries = [("view", ("book_terms", (book,))) for book in {order.book for order in resting}]
    answers = await client.read_shared(ViewAnswer, queries)
    lines = [unpack(BookLine, each.statement) for each in answers if isinstance(each, ViewAnswer)]
    books, bids = {line.book: line for line in lines}, []
    for order in resting:
        book, last_ms = books.get(order.book), order.expires_ms or U64_MAX
        if book and order.time_in_force is TimeInForce.GTC:
            bids.append(_Bid(book.security, last_ms))
        elif book and not book.timetable:
            bids.append(_Bid(book.security, min(last_ms, client.signing_clock.now_ms() + DAY_MS)))
    return bids
