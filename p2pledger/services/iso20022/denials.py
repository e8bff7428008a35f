"""The reasons for which a cancellation request is denied (sese.027)."""

from __future__ import annotations

from typing import NamedTuple

from p2pledger.client.api.reading.firm_trades import find_piece
from p2pledger.primitives.responses.firm_trade import FirmTrade


class Denial(NamedTuple):
    """A code of ISO 20022's DeniedReason6Code, and the words that OTHR needs."""

    code: str
    why: str = ""


def find_denial(trade: FirmTrade, instruction: bytes) -> Denial | None:
    """Return why an instruction of a trade can no longer be cancelled; None if it can."""
    piece = find_piece(trade, instruction)
    status = piece.status if piece else trade.status
    if status == "settled":
        return Denial("DSET")
    if status in ("cancelled", "partly_cancelled", "rejected"):
        return Denial("DCAN")
    if piece is None:
        is_allocated = any(each.kind == "allocation" for each in trade.pieces)
        successors = "allocations" if is_allocated else "sides with the central counterparty"
        return Denial("OTHR", f"it was replaced by its {successors}, which must be cancelled one by one")
    return Denial("DPRG") if piece.is_locked else None


def is_cancelled_on_request(trade: FirmTrade, instruction: bytes) -> bool:
    """Return whether an instruction, or all that was open of its successors, was cancelled by its parties."""
    piece = find_piece(trade, instruction)
    ended = [piece] if piece else [each for each in trade.pieces if each.status != "settled"]
    return bool(ended) and all((each.status, each.reason) == ("cancelled", "CANI") for each in ended)


def is_request_gone(trade: FirmTrade, instruction: bytes) -> bool:
    """Return whether an instruction could be cancelled, but the ledger has no request of the firm to do so."""
    piece = find_piece(trade, instruction)
    return piece is not None and piece.cancellation != "ours" and find_denial(trade, instruction) is None
