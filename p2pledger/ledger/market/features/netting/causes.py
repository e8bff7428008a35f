"""The business causes of netting cycles and of clearing cover, and the trades behind novated sides."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.ledger.market.conditions.markets import MarketRow, market_key_of, market_of
from p2pledger.ledger.market.feature import MovementCauses
from p2pledger.ledger.market.features.netting.guarantees import Guarantee, account_facing
from p2pledger.ledger.market.features.netting.novation import NOVATED, side_id
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.reading.causes import (
    ExecutedBlock,
    Explanation,
    Original,
)
from p2pledger.primitives.market.business_causes import BusinessCause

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
    """Return the trade that a side replaced. It stays in the state while the side is open."""
    books = block.after
    row = books.row(InstructionRow, identifier)
    market = market_of(books, row.calendar) if row and not row.pair else None
    if row is None or market is None or row.by != market.central_counterparty:
        return None
    legs, account = legs_of(books, identifier), row.counterparty
    guarantee = block.row(Guarantee, Guarantee.key(market.id, account, identifier))
    trade = guarantee.original if guarantee else b""
    if not trade and account_facing(market, legs) == account and not _is_plain(market, legs):
        trade = _unlinked_sides(block).get(identifier, b"")
    if not trade:
        return None
    ends = ((at, end) for at, leg in enumerate(legs_of(books, trade)) for end in (leg.giver, leg.taker))
    return Original(trade, [at for at, end in ends if end == account])


def _is_plain(market: MarketRow, legs: Sequence[LegRow]) -> bool:
    """Return whether the legs are one delivery against one payment, which needs no search for an original."""
    return len(legs) == 2 and legs[0].giver != legs[1].giver and sum(leg.asset == market.money for leg in legs) == 1


def _unlinked_sides(block: ExecutedBlock) -> dict[bytes, bytes]:
    """Return the original of every side, by one scan of the instructions. Before rules version 5 no row names it."""
    sides: dict[bytes, bytes] | None = block.memo.get(NOVATED)
    if sides is None:
        sides = block.memo[NOVATED] = {}
        mark, last = NOVATED.encode(), None
        while page := block.scan(InstructionRow.table, b"", last, _PAGE):
            for key in [key for key, value in page if mark in value]:
                legs = legs_of(block.after, key)
                sides.update({side_id(key, end): key for leg in legs for end in (leg.giver, leg.taker)})
            last = page[-1][0]
    return sides


CAUSES: Final = MovementCauses(explain, (MarketRow,), original=original_of)
