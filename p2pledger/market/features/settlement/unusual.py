"""The operations and states that make a simple transaction of instructions or trading orders *unusual*.

An unusual transaction bears a surcharge (``execution/surcharges.py``), and the compiled core must leave it to Python.
No business result depends on these conditions. A rule only says which step it has reached, by one call:

    step                    is unusual if
    note_entry              a leg or the counterparty is special, or the settlement date is closed
    note_side               the side or its counterpart is large
    note_search             the tolerance is wide
    note_comparison         the waiting instruction has many legs
    note_change             a reorganisation has transformed an instruction that matching writes
    note_match              the settlement date is closed
    note_affirmation        it is no plain consent to a plain instruction
    note_bare_affirmation   the side may be in doubt
    note_settlement         more than the legs' own units move, or a guard must see them
    note_order              a flag of the book's assets or of the account guards the order
    note_order_value        the value is too large
    note_fill               a regulatory order or a debt concerns either asset
    note_cancellation       neither the owner nor the book's venue cancels

Branches that show only while a rule runs are listed in ``market/slow_paths.py``.

The conditions and their limits (``primitives/chain/work.py``) are part of the protocol, so changing one takes a gate.
The core sizes its buffers by those limits. A core that executed an unusual transaction would fork the chain.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.concerns import (
    RULED_ACCOUNT,
    RULED_ASSET,
    WATCHED_ASSET,
    account_flags,
    is_concerned,
    trading_flags,
)
from p2pledger.market.conditions.corporate_actions import ClaimDays
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.conditions.parties import Rekeying
from p2pledger.market.conditions.programs import is_program
from p2pledger.market.features.settlement.credit.usage import UseRow
from p2pledger.market.features.settlement.queue.rows import queued_trade
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    TradeId,
    leg_key,
    legs_of,
    require_instruction,
)
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag, asset_flags
from p2pledger.market.rule import BlockContext, Refused, WorkMeter
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import (
    LEG_WORK,
    LEGS_IN_BASE_COST,
    USUAL_CLIENTS,
    USUAL_LINKS,
    USUAL_ORDER_VALUE_BITS,
    USUAL_SETTLED_LEGS,
    USUAL_TOLERANCE_BITS,
)
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin
from p2pledger.primitives.reasons import Reason

# The steps of an instruction


def note_entry(books: Books, block: BlockContext, operation: Instruct, calendar: CalendarRow) -> None:
    """Report an instruction that is being entered."""
    if block.effort.is_still_simple:
        block.effort.has_unusual_input |= (
            _is_closed(calendar, operation.settle_day)
            or _has_special_counterparty(books, operation)
            or _has_special_legs(books, operation.leg_count, operation.legs)
        )


def note_side(books: Books, block: BlockContext, row: InstructionRow) -> None:
    """Report a bilateral instruction that looks for its counterpart, or the counterpart that it has found."""
    block.effort.has_unusual_input |= _is_large(books, row)


def note_search(block: BlockContext, tolerance: int) -> None:
    """Report the start of a search for a counterpart."""
    block.effort.has_unusual_input |= _is_wide(tolerance)


def note_comparison(effort: WorkMeter, leg_count: int) -> None:
    """Report a waiting instruction that a search compares."""
    effort.has_unusual_input |= _has_many_legs(leg_count)


def note_change(block: BlockContext, *rows: InstructionRow) -> None:
    """Report instructions that matching is about to write."""
    block.effort.has_unusual_input |= any(map(_is_transformed, rows))


def note_match(block: BlockContext, calendar: CalendarRow, row: InstructionRow) -> None:
    """Report an instruction that becomes matched."""
    block.effort.has_unusual_input |= _is_closed(calendar, row.effective_day)


def note_affirmation(
    books: Books, block: BlockContext, operation: Affirm, identifier: TradeId, row: InstructionRow, said: AffirmationRow
) -> None:
    """Report an affirmation. ``said`` is what its account has said of the instruction so far."""
    if block.effort.is_still_simple:
        block.effort.has_unusual_input |= (
            _affirms_other_legs(operation, row)
            or _is_transformed(row)
            or _is_disputed(row, said)
            or _is_large(books, row)
            or _has_special_legs(books, row.leg_count, legs_of(books, identifier))
            or _may_answer_doubt(block, operation, row, said)
        )


def note_bare_affirmation(books: Books, block: BlockContext, row: InstructionRow) -> None:
    """Report an unmatched instruction that its counterparty affirms without a side of its own."""
    block.effort.has_unusual_input |= _may_be_in_doubt(books, row)


def note_settlement(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Report a trade that a participant asks to settle."""
    if block.effort.is_still_simple:
        block.effort.has_unusual_input |= (
            row.is_locked
            or _is_transformed(row)
            or _has_many_legs_to_settle(row)
            or _is_queued(books, identifier)
            or _is_large(books, row)
            or _is_closed(require_calendar(books, row.calendar), row.effective_day)
            or _has_watched_movements(books, identifier, row)
        )


def charge_legs(effort: WorkMeter, row: InstructionRow) -> None:
    """Charge a simple transaction for the legs that it settles, if neither its own charge nor ``DueBudget`` covers
    them.
    """
    if effort.is_simple and _has_many_legs_to_settle(row) and not _has_many_legs(row.leg_count):
        if not effort.has_room(row.leg_count * LEG_WORK):
            raise Refused(Reason.NOT_PERMITTED, "large operations need transactions of their own")
        effort.add(row.leg_count * LEG_WORK)


# The steps of a trading order


def note_order(books: Books, block: BlockContext, account: bytes, reserved: bytes, wanted: bytes) -> None:
    """Report an order that is entered, cancelled or met. It offers the asset ``reserved`` for the asset ``wanted``."""
    if block.effort.is_still_simple:
        block.effort.has_unusual_input |= _is_guarded_order(books, account, reserved, wanted)


def note_order_value(block: BlockContext, value: int) -> None:
    """Report the value of a new order at its limit price, in the smallest units of money."""
    block.effort.has_unusual_input |= _is_huge(value)


def note_fill(books: Books, block: BlockContext, buyer: bytes, seller: bytes, assets: Sequence[bytes]) -> None:
    """Report a fill, before its assets move."""
    if block.effort.is_still_simple:
        block.effort.has_unusual_input |= _is_concerned_fill(books, buyer, seller, assets)


def note_cancellation(block: BlockContext, sender: bytes, owner: bytes, venue: bytes) -> None:
    """Report a request to cancel an order. ``venue`` is the account that opened the book."""
    block.effort.has_unusual_input |= _is_third_party(sender, owner, venue)


# Sizes


def _has_many_legs(leg_count: int) -> bool:
    return leg_count > LEGS_IN_BASE_COST


def _has_many_legs_to_settle(row: InstructionRow) -> bool:
    return row.leg_count > USUAL_SETTLED_LEGS


def _has_many_clients(row: InstructionRow) -> bool:
    return len(row.clients) > 32 * USUAL_CLIENTS


def _has_many_links(row: InstructionRow) -> bool:
    return len(row.links) > 32 * USUAL_LINKS


def _is_large(books: Books, row: InstructionRow) -> bool:
    """Return whether a trade has added charges or many linked sides, or one of its instructions many clients."""
    if row.added_charges or _has_many_links(row):
        return True
    followers = [require_instruction(books, follower) for follower in row.followers]
    return any(map(_has_many_clients, (row, *followers)))


def _is_wide(tolerance: int) -> bool:
    return tolerance.bit_length() > USUAL_TOLERANCE_BITS


def _is_huge(value: int) -> bool:
    return value.bit_length() > USUAL_ORDER_VALUE_BITS


# Terms and states of instructions


def _is_closed(calendar: CalendarRow, day: int) -> bool:
    """Return whether a day has been closed by *close_day*. A weekend or a holiday is no such day."""
    return calendar.closed_day(day) is not None


def _is_transformed(row: InstructionRow) -> bool:
    return bool(row.transformed_ms)


def _is_queued(books: Books, identifier: TradeId) -> bool:
    return queued_trade(books, identifier) is not None


def _has_special_counterparty(books: Books, operation: Instruct) -> bool:
    """Return whether a venue names a counterparty, or the counterparty is a program."""
    if not operation.counterparty:
        return False
    return operation.origin is Origin.VENUE or is_program(books, operation.counterparty)


def _has_special_legs(books: Books, leg_count: int, legs: Sequence[Leg | LegRow]) -> bool:
    """Return whether the legs are many or incomplete, or move a closed, restricted or certificated asset."""
    if len(legs) != leg_count or _has_many_legs(leg_count):
        return True
    return any(asset_flags(books, asset) & WATCHED_ASSET for asset in {leg.asset for leg in legs})


def _affirms_other_legs(operation: Affirm, row: InstructionRow) -> bool:
    """Return whether an affirmation names another accepted form of the legs, such as one without the fees."""
    return operation.legs != row.legs_digest


def _is_disputed(row: InstructionRow, said: AffirmationRow) -> bool:
    """Return whether an instruction conflicts with a trade, or a conflicting side holds it."""
    return bool(row.conflict or said.held_for)


def _may_answer_doubt(block: BlockContext, operation: Affirm, row: InstructionRow, said: AffirmationRow) -> bool:
    """Return whether an account that has already affirmed an unmatched instruction now calls it separate."""
    return block.has(Gate.PLACE_OF_TRADE) and row.is_unmatched and operation.separate and said.affirmed


def _may_be_in_doubt(books: Books, row: InstructionRow) -> bool:
    """Return whether a side waits under a rule, or any firm's trades are getting new trade keys."""
    return row.is_side and (bool(row.rule) or any(books.rows(Rekeying)))


# Movements


def _has_watched_movements(books: Books, identifier: TradeId, row: InstructionRow) -> bool:
    """Return whether a leg's limits have been passed on, a guard must see it, or it may bring a market claim."""
    legs = legs_of(books, identifier)
    if any(_is_passed_on(books, identifier, index) for index in range(len(legs))):
        return True
    return any(_is_guarded_leg(books, identifier, leg) or _may_bring_claim(books, row, leg.asset) for leg in legs)


def _is_passed_on(books: Books, identifier: TradeId, index: int) -> bool:
    """Return whether a cycle or another leg has taken over a leg's limits or commitment."""
    use = books.row(UseRow, UseRow.key(leg_key(identifier, index)))
    return use is not None and bool(use.counted_for or use.drawn)


def _is_guarded_leg(books: Books, identifier: TradeId, leg: LegRow) -> bool:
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


# Trading orders


def _is_guarded_order(books: Books, account: bytes, reserved: bytes, wanted: bytes) -> bool:
    flags = trading_flags(books, account)
    if flags & ~RULED_ACCOUNT or (asset_flags(books, reserved) | asset_flags(books, wanted)) & ~RULED_ASSET:
        return True
    return is_concerned(books, flags, reserved, account)


def _is_concerned_fill(books: Books, buyer: bytes, seller: bytes, assets: Sequence[bytes]) -> bool:
    flags = account_flags(books, buyer, seller)
    return any(is_concerned(books, flags, asset, buyer, seller) for asset in assets)


def _is_third_party(sender: bytes, owner: bytes, venue: bytes) -> bool:
    return sender not in (owner, venue)
