"""The instructions that the core leaves to Python while surcharges apply (``execution/surcharges.py``).

The core must decline in each of these cases (``native/market/instruction_entry.c`` and ``settlement.c``).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.concerns import (
    RULED_ACCOUNT,
    RULED_ASSET,
    WATCHED_ASSET,
    is_concerned,
    trading_flags,
)
from p2pledger.market.conditions.corporate_actions import ClaimDays
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.features.settlement.credit.usage import UseRow
from p2pledger.market.features.settlement.queue.rows import queued_trade
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, leg_key, legs_of, require_instruction
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag, asset_flags
from p2pledger.market.rule import Refused, WorkMeter
from p2pledger.primitives.chain.work import LEG_WORK, LEGS_IN_BASE_COST
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.reasons import Reason

USUAL_SETTLED_LEGS: Final = 4
"""The number of legs that the charge of a simple *settle* covers: both sides of a trade, and their fees."""
USUAL_CLIENTS: Final = 4
USUAL_LINKS: Final = 2


def has_unusual_rows(books: Books, row: InstructionRow) -> bool:
    """Return whether an instruction or one of its followers has more than the core's rows have room for."""
    if row.added_charges or len(row.links) > 32 * USUAL_LINKS:
        return True
    is_unusual = len(row.clients) > 32 * USUAL_CLIENTS
    for follower in row.followers:
        is_unusual |= len(require_instruction(books, follower).clients) > 32 * USUAL_CLIENTS
    return is_unusual


def has_unusual_legs(books: Books, leg_count: int, legs: Sequence[Leg | LegRow]) -> bool:
    """Return whether the core leaves the entry and affirmation of an instruction with these legs to Python."""
    is_large = not len(legs) == leg_count <= LEGS_IN_BASE_COST
    return is_large or any(asset_flags(books, asset) & WATCHED_ASSET for asset in {leg.asset for leg in legs})


def is_unusual_settlement(books: Books, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether the core leaves this instruction's settlement to Python, even if the deliverers have the units."""
    if row.is_locked or row.transformed_ms or row.leg_count > USUAL_SETTLED_LEGS or queued_trade(books, identifier):
        return True
    if has_unusual_rows(books, row) or require_calendar(books, row.calendar).closed_day(row.effective_day) is not None:
        return True
    legs = legs_of(books, identifier)
    uses = (books.row(UseRow, UseRow.key(leg_key(identifier, index))) for index in range(len(legs)))
    if any(use is not None and (use.counted_for or use.drawn) for use in uses):
        return True
    return any(_is_guarded(books, identifier, leg) or _may_bring_claim(books, row, leg.asset) for leg in legs)


def charge_legs(effort: WorkMeter, row: InstructionRow) -> None:
    """Charge a simple transaction for the legs that it settles, if neither its own charge nor ``DueBudget`` covers
    them.
    """
    if effort.is_simple and USUAL_SETTLED_LEGS < row.leg_count <= LEGS_IN_BASE_COST:
        if not effort.has_room(row.leg_count * LEG_WORK):
            raise Refused(Reason.NOT_PERMITTED, "large operations need transactions of their own")
        effort.add(row.leg_count * LEG_WORK)


def _is_guarded(books: Books, identifier: bytes, leg: LegRow) -> bool:
    flags = trading_flags(books, leg.giver, leg.taker)
    if flags & ~RULED_ACCOUNT or asset_flags(books, leg.asset) & ~RULED_ASSET:
        return True
    orders = books.rows(OrderOver, leg.taker) if flags & AccountFlag.ORDERED else ()
    holds_proceeds = any(each.spot.reference == identifier for _, over in orders for each in over.attached)
    return holds_proceeds or is_concerned(books, flags, leg.asset, leg.giver, leg.taker)


def _may_bring_claim(books: Books, row: InstructionRow, asset: bytes) -> bool:
    if not asset_flags(books, asset) & AssetFlag.CLAIMS:
        return False
    days = books.row(ClaimDays, ClaimDays.key(asset))
    return days is None or row.settle_day < days.due_before or not days.made_before <= row.trade_day < days.made_from
