"""States whether a book trades, is halted or collects orders for an auction, in the fields of SecurityStatus (f)."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.responses.trading import BookDepth
from p2pledger.services.fix.gateway.fields import wire_text
from p2pledger.services.fix.message import Value
from p2pledger.services.fix.tags import Tag

_HALT, _READY, _NOT_AVAILABLE, _NOT_TRADED, _PRE_OPEN = 2, 17, 18, 19, 21
"""Values of SecurityTradingStatus (326) that FIX 4.4 and 5.0 SP2 share."""
_PHASES: Final = {
    "continuous": (_READY, "continuous trading"),
    "batch": (_READY, "batch auctions"),
    "call": (_PRE_OPEN, "auction call"),
    "locked_call": (_PRE_OPEN, "auction call without cancellations"),
    "closed": (_NOT_AVAILABLE, "closed"),
    "delisted": (_NOT_TRADED, "delisted"),
}


def status_fields(book: BookDepth) -> dict[int, Value]:
    """Return a book's status. In a call, HighPx and LowPx indicate the auction's price."""
    status, text = _PHASES[book.line.phase]
    if book.line.is_halted and status != _NOT_TRADED:
        status, text = _HALT, book.line.halt_reason or "halted"
    price = book.indicative.price if book.indicative and status == _PRE_OPEN else None
    return {Tag.SecurityTradingStatus: status, Tag.HighPx: price, Tag.LowPx: price, Tag.Text: wire_text(text)}
