"""The response of the views ``board`` and ``negotiations``."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class PostingLine:
    """An open posting on the over-the-counter board. ``kind`` is indication, request, quote or counter_offer, and
    ``side`` is the side of its author ``by``.

    ``quantity``, ``lot`` and ``price`` (of one unit) are exact decimal texts; the last two are empty where the posting
    has none. ``quantity`` is the remaining quantity, but for an indication or request only the author sees it decrease.
    ``addressees`` are the accounts that may answer, as far as the reader may know them; none if everybody may.
    ``origin`` is the indication or request with which a quote's negotiation began.
    """

    posting: bytes
    kind: str
    by: bytes
    addressees: tuple[bytes, ...]
    side: str
    security: bytes
    quantity: str
    lot: str
    price: str
    money: bytes
    origin: bytes
    posted_ms: int
    expires_ms: int


@dataclass(frozen=True, slots=True)
class Postings:
    """A page of postings. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[PostingLine, ...]
    next: bytes
