"""The business causes of netting cycles and of clearing cover, and the trades behind novated sides."""

from __future__ import annotations

from typing import Final

from p2pledger.market.conditions.markets import MarketRow, market_key_of, market_of
from p2pledger.market.feature import MovementCauses
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of
from p2pledger.market.features.settlement.trade.parts import PieceOf, Pieces
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
    Original,
)
from p2pledger.primitives.market.business_causes import BusinessCause
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.responses.matching import ALLOCATED, NOVATED

_PAGE: Final = 4_096


def explain(block: ExecutedBlock, movement: Movement, account: bytes) -> Explanation:
    is_in, is_back = movement.target_spot == movement.spot, movement.cause is Cause.RETURN
    if movement.purpose is None:
        market = block.row(MarketRow, market_key_of(movement.spot.reference))
        assert market is not None
        cause = BusinessCause.COVER_RETURN if is_back else BusinessCause.COVER_ENFORCEMENT
        return Explanation(BusinessCause.COVER_DEPOSIT if is_in else cause, detail=f"market {market.name}".strip())
    market = movement.purpose.record
    cause = BusinessCause.NET_REFUND if is_back else BusinessCause.NET_SETTLEMENT
    detail = f"cycle {market.cycle}" + (f" of market {market.name}" if market.name else "")
    # Net debtors pay net creditors in the order of their accounts, so the other account is no counterparty.
    return Explanation(BusinessCause.NET_PAY_IN if is_in else cause, detail=detail, counterparty=b"")


def original_of(block: ExecutedBlock, identifier: bytes) -> Original | None:
    """Return the original of a central counterparty's instruction: the trade that was novated, or the side that was
    allocated.

    Return None if it has no original. An original never retires before the instructions that replaced it.
    """
    books = block.after
    row = books.row(InstructionRow, identifier)
    market = market_of(books, row.calendar) if row and not row.pair else None
    if row is None or market is None or row.by != market.central_counterparty:
        return None
    link = books.row(PieceOf, PieceOf.key(identifier))
    is_linked = link is not None and identifier == side_id(link.original, row.counterparty)
    trade = link.original if link and is_linked else _novated_trades(block, row.reference).get(identifier)
    if trade is not None:
        numbered = ((at, leg) for at, leg in enumerate(legs_of(books, trade)) if not leg.is_charge)
        ends = ((at, end) for at, leg in numbered for end in (leg.giver, leg.taker))
        return Original(trade, [at for at, end in ends if end == row.counterparty])
    side = _allocated_sides(block, row.by).get(identifier)
    if side is None:
        return None
    # Legs whose share rounds to nothing are missing, and these are the smallest payments.
    legs = legs_of(books, side)
    ranked = sorted(range(len(legs)), key=lambda at: (legs[at].asset == market.money, -legs[at].amount))
    return Original(side, sorted(ranked[: row.leg_count]))


def _replaced(block: ExecutedBlock, rule: str, containing: bytes) -> list[bytes]:
    """Return the instructions that were closed with the rule name ``rule``, and whose rows contain these bytes.

    The table is scanned once for each block and rule.

    Only novated sides from before rules version 5 need this search. Later ones store their original's identifier, and
    are never split into allocations.
    """
    rows: list[tuple[bytes, bytes]] | None = block.memo.get(rule)
    if rows is None:
        rows = block.memo[rule] = []
        mark, last = rule.encode(), None
        while page := block.scan(InstructionRow.table, b"", last, _PAGE):
            rows += [each for each in page if mark in each[1]]
            last = page[-1][0]
    return [key for key, value in rows if containing in value]


def _novated_trades(block: ExecutedBlock, reference: str) -> dict[bytes, bytes]:
    """Map each novated side's identifier to that of its original trade, for the trades with this reference."""
    found: dict[bytes, bytes] | None = block.memo.get((NOVATED, reference))
    if found is None:
        found = block.memo[NOVATED, reference] = {
            side_id(trade, end): trade
            for trade in _replaced(block, NOVATED, reference.encode())
            for leg in legs_of(block.after, trade)
            for end in (leg.giver, leg.taker)
        }
    return found


def _allocated_sides(block: ExecutedBlock, central: bytes) -> dict[bytes, bytes]:
    """Map each allocation's identifier to the central counterparty's instruction that it was allocated from."""
    found: dict[bytes, bytes] | None = block.memo.get((ALLOCATED, central))
    if found is None:
        found = block.memo[ALLOCATED, central] = {}
        for side in _replaced(block, ALLOCATED, central):
            pieces = block.after.row(Pieces, Pieces.key(side)) or Pieces()
            found.update({part_id(side, pieces.parts + 1 + number): side for number in range(pieces.allocations)})
    return found


CAUSES: Final = MovementCauses(explain, (MarketRow,), original=original_of)
