"""Reads a firm's view of a trade with all its pieces, and finds the pieces that an instruction stands for."""

from __future__ import annotations

from dataclasses import replace

from p2pledger.client.api.reading.queries import Queries
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.responses.firm_trade import FirmTrade, TradePiece


async def fetch_whole_trade(client: Queries, instruction: bytes, account: bytes = b"") -> FirmTrade:
    """Return ``client.firm_trade`` with all pages of its pieces."""
    trade = (await client.firm_trade(instruction, account)).statement
    while len(trade.pieces) < trade.piece_count:
        page = (await client.firm_trade(instruction, account, skip=len(trade.pieces))).statement
        if page.piece_count == trade.piece_count:
            trade = replace(page, pieces=trade.pieces + page.pieces)
        else:  # A new piece has shifted the pages.
            trade = (await client.firm_trade(instruction, account)).statement
    return trade


def find_piece(trade: FirmTrade, instruction: bytes) -> TradePiece | None:
    """Return the piece on which an operation that names this instruction acts.

    Return None if allocations or novated sides have replaced the instruction.
    """
    pieces = {piece.id: piece for piece in trade.pieces}
    return pieces.get(instruction) or pieces.get(trade.trade)


def pieces_under(trade: FirmTrade, instruction: bytes) -> list[TradePiece]:
    """Return the pieces of one part, allocation or novated side. For any other instruction, return all pieces."""

    def belongs(piece: TradePiece) -> bool:
        wholes = instruction, side_id(instruction, piece.account)
        return piece.id in (*wholes, *(part_id(whole, piece.number) for whole in wholes if piece.number))

    own = [] if instruction == trade.trade else list(filter(belongs, trade.pieces))
    return own or list(trade.pieces)
