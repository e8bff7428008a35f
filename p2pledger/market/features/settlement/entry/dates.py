"""The day on which a new instruction can settle, and the limits for one that comes late.

A firm's side may come after its settlement date, a cut-off, a reorganisation or the duplicate window, because its trade
may still be open. The checks for those cases run after matching, when it is known whether the side has found a trade.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.retired import horizon_day, require_in_window
from p2pledger.market.features.settlement.actions.late_sides import first_missed, require_present_units
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    MatchingUpgrade,
    TradeId,
    day_refused,
    expiry_ms,
    leg_rule,
    principal_of,
    require_instruction,
    settlement_day,
)
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.instructions import Instruct, Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS


def first_settlement_day(calendar: CalendarRow, block: BlockContext, operation: Instruct) -> tuple[int, str]:
    """Return the first day on which a new instruction can settle, and the text that names any closed days before it.

    That is its settlement date, unless the date has passed or is closed. Refuse with ``bad_value_date`` or ``late``.
    """
    day, today = operation.settle_day, calendar.day_of(block.time_ms)
    if day < today and may_be_overdue(operation, calendar, block):
        day = calendar.business_day_from(today)
    if operation.settle_day < operation.trade_day or day < today:
        raise day_refused(Reason.BAD_VALUE_DATE, calendar, operation.trade_day, block.time_ms, block.rules_version)
    if is_too_late_to_match(calendar, block, operation):
        day = calendar.business_day_from(today + 1)  # For now. ``require_before_cut_off`` decides.
    day, moved = calendar.moved_on(day)
    return settlement_day(calendar, day, block.time_ms, block.rules_version), moved


def may_be_late(block: BlockContext, operation: Instruct) -> bool:
    """Return whether an instruction is one of the kind that may come late: small, complete and between two parties."""
    is_bilateral = operation.origin is Origin.PARTY and bool(operation.counterparty)
    is_small = len(operation.legs) == operation.leg_count <= LEGS_IN_BASE_COST
    return block.has(Gate.LATE_SIDES) and is_bilateral and is_small


def require_timely(books: Books, block: BlockContext, identifier: TradeId, operation: Instruct) -> None:
    """Refuse an instruction whose trade date is too old, unless matching has shown that its trade is still open.

    Before the duplicate window, it may repeat a trade that the ledger has forgotten. Before a reorganisation, its legs
    count old units. A side may still wait with those, unless its trade may be too old to have a trade key.
    """
    if not may_be_late(block, operation):
        return
    _require_no_forgotten_trade(books, block, identifier, operation)
    assets, day = [leg.asset for leg in operation.legs], operation.trade_day
    missed = first_missed(books, assets, day)
    if day >= horizon_day(books) and not missed:
        return

    block.effort.note(SlowPath.OLD_TRADE_DATE)
    row = require_instruction(books, identifier)
    if not _has_found_its_trade(books, identifier, row):
        require_in_window(books, day)
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key())
    trade_may_lack_key = upgrade and missed and missed[0] < upgrade.time_ms
    may_wait = row.is_side and not trade_may_lack_key
    if not row.pair and not may_wait:
        _require_present_legs(books, assets, day)


def _has_found_its_trade(books: Books, identifier: TradeId, row: InstructionRow) -> bool:
    """Return whether an old instruction has matched in a way that rules out a second trade."""
    if row.is_side and row.reference:
        # The trade keys of its date may be gone, so only an equal common reference shows that no other trade has it.
        return _has_named_trade(books, identifier, row)
    return bool(row.pair)


def _require_present_legs(books: Books, assets: Sequence[bytes], trade_day: int) -> None:
    """Refuse the first leg whose asset has been reorganised since the trade date, and name its number."""
    for index, asset in enumerate(assets):
        try:
            require_present_units(books, [asset], trade_day)
        except Refused as refusal:
            raise Refused(refusal.reason, leg_rule(index, refusal)) from None


def _require_no_forgotten_trade(books: Books, block: BlockContext, identifier: TradeId, operation: Instruct) -> None:
    """Refuse a side whose common reference may name a trade that retired before it could get a trade key."""
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key()) or MatchingUpgrade()
    days_before = upgrade.time_ms // DAY_MS - operation.settle_day
    if not (operation.own_reference and operation.reference and days_before > 0):
        return
    block.effort.note(SlowPath.DUE_BEFORE_TRADE_KEYS)
    row = require_instruction(books, identifier)
    may_have_retired = horizon_day(books) and days_before >= block.spec.parameters.retention_days
    if may_have_retired and not (row.conflict or _has_named_trade(books, identifier, row)):
        raise Refused(Reason.BEFORE_WINDOW, "its common reference may name a trade retired under version 7")


def _has_named_trade(books: Books, identifier: TradeId, side: InstructionRow) -> bool:
    """Return whether a side is linked, or matched with an instruction that gives its common reference too."""
    if not side.pair:
        return False
    other = require_instruction(books, side.pair)
    return other.pair != identifier or other.reference == side.reference


def is_too_late_to_match(calendar: CalendarRow, block: BlockContext, operation: Instruct) -> bool:
    """Return whether a side has missed a strict cut-off, but may still name an existing trade."""
    if not (may_be_late(block, operation) and operation.own_reference and (operation.reference or operation.venue)):
        return False
    today = calendar.day_of(block.time_ms)
    is_closed = calendar.is_business_day(today) and block.time_ms > calendar.cut_off_ms(today)
    return calendar.late is Lateness.REFUSE and operation.settle_day <= today and is_closed


def require_before_cut_off(books: Books, block: BlockContext, identifier: TradeId, operation: Instruct) -> None:
    """Refuse a side that is too late to match, unless it has found an existing trade."""
    calendar = require_calendar(books, operation.calendar)
    if is_too_late_to_match(calendar, block, operation):
        _, trade = principal_of(books, identifier)
        if not (trade.conflict or trade.links):
            raise day_refused(Reason.LATE, calendar, calendar.day_of(block.time_ms), block.time_ms, block.rules_version)


def may_be_overdue(operation: Instruct, calendar: CalendarRow, block: BlockContext) -> bool:
    """Return whether an instruction may enter after its settlement date, which it keeps for matching and market claims.

    A venue may not: its instructions need no agreement, and the date decides who is entitled to income.
    """
    if not block.has(Gate.PAST_SETTLEMENT_DATES) or operation.origin is not Origin.PARTY or not operation.counterparty:
        return False
    day = calendar.moved_on(operation.settle_day)[0]
    return calendar.is_business_day(day) and block.time_ms <= expiry_ms(calendar, day)
