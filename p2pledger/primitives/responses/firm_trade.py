"""The response with one firm's view of its trade. Every interface shows the firm these values."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class TradeLine:
    """A delivery, a payment or a charge, in the asset's smallest units.

    Of the ``agreed`` amount, ``settled`` has moved and ``open`` still can. The rest is cancelled. A charge counts as
    settled once it has fallen due, even if its payer still owes it.

    ``settled`` is None if it cannot be known: a reorganisation has transformed some of the trade's pieces, or a side
    that was novated before rules version 5 has retired. ``open`` is then an upper bound.
    """

    giver: bytes
    taker: bytes
    asset: bytes
    decimals: int
    agreed: int
    settled: int | None
    open: int


@dataclass(frozen=True, slots=True)
class TradePiece:
    """An instruction that moves some of a trade, and is not split any further.

    ``kind`` is ``part`` for a partial settlement. Otherwise it is ``whole``, ``allocation`` or ``novated``, and the
    piece has the amounts that remain after its parts. ``number`` counts the parts and allocations of one instruction
    from 1, and is 0 for other kinds. ``account`` is the firm's trading account in this piece.

    ``status`` is ``unmatched``, ``rejected``, ``pending``, ``failing``, ``settled`` or ``cancelled``. ``final_height``
    and ``final_ms`` are 0 until it has settled. ``reason`` is the code that the ledger stores for the piece, from the
    blocking side's point of view. ``is_locked`` and ``cancellation`` are as in ``FirmTrade``.
    """

    id: bytes
    kind: str
    number: int
    account: bytes
    deliveries: tuple[TradeLine, ...]
    price: tuple[TradeLine, ...]
    status: str
    final_height: int
    final_ms: int
    reason: str
    is_locked: bool
    cancellation: str

    @property
    def quantity(self) -> TradeLine | None:
        """The total of the deliveries; None unless they are in one security."""
        return total_of(self.deliveries)

    @property
    def amount(self) -> TradeLine | None:
        """The total of the price; None unless it is in one money."""
        return total_of(self.price)


@dataclass(frozen=True, slots=True)
class FirmTrade:
    """A trade as one firm sees it, over all its parts, allocations and sides with a central counterparty.

    ``trade`` is the instruction that stands for the trade, and ``side`` the firm's own instruction, if it has one.
    ``account`` is the account in which the firm trades. ``own_reference`` is the one that its side gave, or the common
    reference if it has no side.
    ``pair`` is the instruction that ``side``, or else ``trade``, is matched with or linked to.

    ``counterparty`` is the other firm, also after a novation. It is an account if a closed network hides its owner, and
    empty if there are several. ``delivers`` says whether the firm delivers the securities.

    ``price`` has the payments for the ``deliveries``. Money that passes through a paying agent is listed once.
    ``charges`` are those that the firm pays or receives, whichever instruction has stated them.

    ``status`` is ``unmatched``, ``rejected``, ``pending``, ``failing``, ``partly_settled``, ``settled``,
    ``partly_cancelled`` or ``cancelled``. It is ``open_unknown`` or ``finished_unknown`` if a novated side has retired.
    ``has_all_legs`` is false while an instruction that comes in several operations is incomplete.

    ``reason`` is the firm's ISO 20022 reason code, and ``why`` says it in words. They concern the piece
    ``reason_piece``: a failing one if there is any. All three are empty if the trade has settled.

    ``is_held``, ``is_locked`` and ``cancellation`` concern the open pieces. ``cancellation`` is ``ours`` if the firm
    has asked to cancel one, ``theirs`` if only others have, and otherwise ``none``.

    ``pieces`` is a page of at most 512 of the ``piece_count`` instructions that move the trade.
    """

    trade: bytes
    side: bytes
    pair: bytes
    account: bytes
    own_reference: str
    common_reference: str
    counterparty: bytes
    venue: bytes
    delivers: bool
    trade_day: int
    settle_day: int
    calendar: str
    deliveries: tuple[TradeLine, ...]
    price: tuple[TradeLine, ...]
    charges: tuple[TradeLine, ...]
    status: str
    has_all_legs: bool
    reason: str
    why: str
    reason_piece: bytes
    is_held: bool
    is_locked: bool
    cancellation: str
    piece_count: int
    pieces: tuple[TradePiece, ...]

    @property
    def quantity(self) -> TradeLine | None:
        """The total of the deliveries; None unless they are in one security."""
        return total_of(self.deliveries)

    @property
    def amount(self) -> TradeLine | None:
        """The total of the price; None unless it is in one money."""
        return total_of(self.price)

    @property
    def is_open(self) -> bool:
        """Whether any of the trade can still settle."""
        return self.status in ("unmatched", "pending", "failing", "partly_settled", "open_unknown")


def total_of(lines: Sequence[TradeLine]) -> TradeLine | None:
    """Return the sum of lines, with the accounts of the first.

    Return None if there are none, or if they cannot be added: they differ in their asset, or go in both directions.
    """
    if len({line.asset for line in lines}) != 1:
        return None
    first = lines[0]
    if len(lines) == 1:
        return first
    if not {line.giver for line in lines}.isdisjoint(line.taker for line in lines):
        return None
    known = [line.settled for line in lines if line.settled is not None]
    settled = sum(known) if len(known) == len(lines) else None
    agreed, still_open = sum(line.agreed for line in lines), sum(line.open for line in lines)
    return TradeLine(first.giver, first.taker, first.asset, first.decimals, agreed, settled, still_open)
