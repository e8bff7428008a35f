"""The instructions that the ledger makes out of another: parts, allocations, and sides with a central counterparty."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.dealings.fails.parts import Pieces
from p2pledger.ledger.market.dealings.instructions import legs_of, require_instruction
from p2pledger.ledger.market.dealings.netting.novation import NOVATED, side_id
from p2pledger.primitives.market.fails import part_id

__all__ = ["successors_of"]


def successors_of(books: Books, principal: bytes) -> Iterator[bytes]:
    """The principal instructions that came from this one, directly or not."""
    waiting = [principal]
    while waiting:
        key = waiting.pop()
        pieces = books.row(Pieces, Pieces.key(key)) or Pieces()
        made = [part_id(key, number + 1) for number in range(pieces.parts + pieces.allocations)]
        if require_instruction(books, key).rule == NOVATED:
            made += sorted({side_id(key, side) for leg in legs_of(books, key) for side in (leg.giver, leg.taker)})
        yield from made
        waiting += made
