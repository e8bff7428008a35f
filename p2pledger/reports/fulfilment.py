"""How much of a trade has settled, over all its parts, allocations and sides with a central counterparty.

An open or cancelled instruction's legs are the amounts that have not moved, and each successor's legs derive from its
original's by position. So the unsettled amounts are traced back to the legs of the trade, exactly.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

from p2pledger.ledger.market.features.netting.novation import NOVATED, side_id
from p2pledger.ledger.market.features.settlement.fails.parts import Pieces, trade_of
from p2pledger.ledger.market.features.settlement.rows import LegRow, Settlement, legs_of
from p2pledger.primitives.market.fails import part_id
from p2pledger.reports.instructions import Found, Instructions
from p2pledger.reports.successors import agreed_legs


class Fulfilment(NamedTuple):
    """``settled``: the units that have moved, by agreed leg. ``pieces``: the instructions that carry the rest."""

    trade: Found
    settled: dict[LegRow, int]
    pieces: list[Found]

    @property
    def is_open(self) -> bool:
        return any(each.row.is_open for each in self.pieces)

    @property
    def status(self) -> str:
        if all(each.row.final.height for each in self.pieces):
            return "settled"
        if any(self.settled.values()) or any(each.row.final.height for each in self.pieces):
            return "partly_settled" if self.is_open else "partly_cancelled"
        if not self.is_open:
            return "cancelled"
        is_failing = any(each.row.is_open and each.row.settlement is Settlement.FAILING for each in self.pieces)
        return "failing" if is_failing else "pending"


def fulfilment_of(
    instructions: Instructions, trade: Found, height: int, is_shown: Callable[[Found], bool]
) -> Fulfilment:
    """Return a trade's state at a height. A leg of a novated trade counts as far as its shown sides have settled."""
    pieces: list[Found] = []

    def unsettled(found: Found) -> list[int]:
        legs = legs_of(found.books, found.key)
        if found.row.rule == NOVATED:
            sides = list(_sides(instructions, found, legs, height))
            if sides := [each for each in sides if is_shown(each[0])] or sides:
                return _of_sides(legs, [(positions, unsettled(side)) for side, positions in sides])
        elif instructions.is_allocated(found):
            left = [0] * len(legs)
            for piece, positions in _allocations(instructions, found, height):
                for at, amount in zip(positions, unsettled(piece), strict=True):
                    left[at] += amount
            return left
        pieces.append(found)
        return [0 if found.row.final.height else leg.amount for leg in legs]

    trade = instructions.latest(trade.key, trade.height, height) or trade
    rest = list(zip(legs_of(trade.books, trade.key), unsettled(trade), strict=True))
    if trade.books.row(Pieces, Pieces.key(trade.key)) is None:
        return Fulfilment(trade, {leg: leg.amount - amount for leg, amount in rest}, pieces)
    left: Counter[tuple[bytes, bytes, bytes]] = Counter()
    for leg, amount in rest:
        left[leg.giver, leg.taker, leg.asset] += amount
    agreed = agreed_legs(trade.books, trade.key)
    return Fulfilment(trade, {leg: leg.amount - left[leg.giver, leg.taker, leg.asset] for leg in agreed}, pieces)


def _sides(
    instructions: Instructions, whole: Found, legs: list[LegRow], height: int
) -> Iterator[tuple[Found, list[int]]]:
    """Yield each side that the index has, with the positions of its legs in the whole."""
    since = instructions.closed_at(whole)
    for account in dict.fromkeys(account for leg in legs for account in (leg.giver, leg.taker)):
        if side := instructions.latest(side_id(whole.key, account), since, height):
            yield side, [at for at, leg in enumerate(legs) for end in (leg.giver, leg.taker) if end == account]


def _of_sides(legs: list[LegRow], sides: list[tuple[list[int], list[int]]]) -> list[int]:
    """Return the larger rest of each leg's two sides. A leg of no given side counts as unsettled."""
    left: dict[int, int] = {}
    for positions, amounts in sides:
        for at, amount in zip(positions, amounts, strict=True):
            left[at] = max(left.get(at, 0), amount)
    return [left.get(at, leg.amount) for at, leg in enumerate(legs)]


def _allocations(instructions: Instructions, whole: Found, height: int) -> Iterator[tuple[Found, list[int]]]:
    """Yield each allocation with the positions of its legs in the whole, by repeating the cuts."""
    cuts = whole.books.row(Pieces, Pieces.key(whole.key)) or Pieces()
    rest = trade_of(whole.books, whole.key, whole.row)
    for number in range(cuts.parts, cuts.parts + cuts.allocations):
        piece = instructions.latest(part_id(whole.key, number + 1), whole.height, height)
        assert piece is not None, "an allocation stays as long as its original"
        [quantity] = (leg.amount for leg in agreed_legs(piece.books, piece.key) if leg.asset == rest.delivery.asset)
        yield piece, list(rest.numbers_in_piece(quantity))
        rest = rest.cut(quantity)[1]
