"""The checks that a trade must pass before its units are reserved. They write nothing.

    require_ready      it is complete, matched, affirmed, not on hold and not expired
    require_lockable   that, and its market's cut-off has not passed
    require_opened     its market has opened on its settlement date; a lock does not need this
    validate_senders   its venue, senders and deliverers still have their permissions

The balances and the assets' holder rules are checked when the units move (``market/move.py``).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders, permissions
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.conditions.trades import check_trade
from p2pledger.market.conditions.venues import require_on
from p2pledger.market.features.settlement.legs.description import describe_instruction
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.rows import (
    EXPIRY_BUSINESS_DAYS,
    InstructionRow,
    LegRow,
    Matched,
    Processing,
    TradeId,
    accounts_in,
    require_instruction,
    require_open,
    settlement_day,
)
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import Affirm, Instruct, Origin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

_UNKNOWN: Final = TradeId(bytes(32))


def validate_instruction(
    books: Books, block: BlockContext, row: InstructionRow, legs: Sequence[LegRow], identifier: TradeId = _UNKNOWN
) -> bool:
    """Raise Refused unless the instruction may settle now, ignoring holdings. Return whether any guard applies.

    Without its identifier, legs that a reorganisation has replaced are checked as if they had been agreed.
    """
    calendar, day = require_lockable(books, block, row)
    require_opened(block, row.calendar, calendar.opening_ms(day))
    return validate_senders(books, block, identifier, row, legs)


def require_lockable(books: Books, block: BlockContext, row: InstructionRow) -> tuple[CalendarRow, int]:
    """Return the calendar and the settlement date for a lock made now, after all checks that need no legs."""
    require_ready(block, row)
    calendar = require_calendar(books, row.calendar)
    return calendar, _locked_day(calendar, row, block)


def require_ready(block: BlockContext, row: InstructionRow) -> None:
    """Refuse unless the instruction is complete, matched, fully affirmed, not on hold and not expired."""
    require_open(row)
    if row.processing is not Processing.ACCEPTED:
        raise Refused(Reason.BAD_LEGS, f"{row.legs_there} of {row.leg_count} legs are there")
    if row.matched is not Matched.MATCHED or row.affirmed != row.participants:
        raise Refused(Reason.NOT_MATCHED, f"{row.affirmed} of {row.participants} have affirmed")
    if row.holds:
        raise Refused(Reason.ON_HOLD)
    if block.as_of_ms > row.expires_ms:
        raise Refused(Reason.LATE, f"{EXPIRY_BUSINESS_DAYS} business days after the settlement day")


def _locked_day(calendar: CalendarRow, row: InstructionRow, block: BlockContext) -> int:
    """Return the settlement date of an instruction locked now: its own, or a later one if that is past or a holiday."""
    day = max(row.effective_day, calendar.day_of(block.as_of_ms))
    return settlement_day(calendar, calendar.business_day_from(day), block.as_of_ms, block.rules_version)


def require_opened(block: BlockContext, calendar: str, settle_from_ms: int) -> None:
    if block.time_ms < settle_from_ms:
        raise Refused(Reason.TOO_EARLY, f"calendar {calendar}" if calendar else "no calendar")


def validate_senders(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, legs: Sequence[LegRow]
) -> bool:
    """Check the venue, and the permissions of senders and deliverers.

    Senders need permission to *instruct* the instruction's total of each asset, and deliverers to *affirm* their own
    part. A transformed trade is checked as it was agreed, because its sides have not chosen the outturns.

    Return whether a guard watches one of its accounts or assets, so that a lock must rehearse the delivery. Each guard
    marks those with a flag, and this function reads them all anyway.
    """
    present = {leg.asset for leg in legs}
    agreed = (block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) and agreed_legs(books, identifier, row)) or legs
    totals, deliveries = _sum_amounts(agreed)
    for leg in agreed:
        if leg.asset not in present:  # A reorganisation has replaced it, so no guard will see this leg.
            holders.require_entitled(books, block, leg.asset, leg.giver, leg.taker)
    senders = (row.by, require_instruction(books, row.pair).by) if row.pair else (row.by,)
    if row.origin is Origin.VENUE and not has_role(books, row.by, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "venues alone instruct as venues")

    flags = 0
    for account in dict.fromkeys(accounts_in(legs)):
        flags |= require_account(books, account).flags
    for outturn in sorted(present - totals.keys()):
        flags |= require_asset(books, outturn).flags

    for asset, amount in totals.items():
        entry = require_asset(books, asset)
        flags |= entry.flags
        if row.origin is Origin.VENUE and entry.kind is AssetKind.SECURITY and asset in present:
            require_on(books, asset, holder_of(books, row.by))
        for sender in senders:
            permissions.require(books, block, sender, Instruct.code, asset=asset, amount=amount)
    for (deliverer, asset), amount in deliveries.items():
        if deliverer not in senders:
            permissions.require(books, block, deliverer, Affirm.code, asset=asset, amount=amount)
    check_trade(books, block, describe_instruction(row, agreed))

    if block.has(Gate.CLAIMS_NEVER_LAPSE):  # The flag may stay for good, and no guard has it.
        flags &= ~AssetFlag.CLAIMS.value
    return flags != 0


def _sum_amounts(legs: Sequence[LegRow]) -> tuple[dict[bytes, int], dict[tuple[bytes, bytes], int]]:
    """Return the sums of these legs by asset, and by (deliverer, asset), both in the order of the legs."""
    totals: dict[bytes, int] = {}
    deliveries: dict[tuple[bytes, bytes], int] = {}
    for leg in legs:
        totals[leg.asset] = totals.get(leg.asset, 0) + leg.amount
        deliveries[leg.giver, leg.asset] = deliveries.get((leg.giver, leg.asset), 0) + leg.amount
    return totals, deliveries
