"""Checks and stores an instruction's legs. With its last leg the instruction is *accepted*, and goes to matching.

The core enters instructions on the same rows (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import has_role, holder_of, same_party
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.conditions.restrictions import require_deliverable
from p2pledger.market.conditions.venues import require_on
from p2pledger.market.features.settlement.actions.late_sides import may_match_late, require_present_units
from p2pledger.market.features.settlement.legs.labels import foreign_legs, label_legs
from p2pledger.market.features.settlement.lifecycle.agreement import match_if_all_agree
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.participants import (
    IN_DEFAULT,
    has_authorised,
    names_defaulter,
    with_participant,
)
from p2pledger.market.features.settlement.matching.placing import place_instruction
from p2pledger.market.features.settlement.matching.venue_reports import place_report, without_authority
from p2pledger.market.features.settlement.rows import (
    NEVER,
    InstructionRow,
    IsoReason,
    LegRow,
    Moment,
    Processing,
    TradeId,
    leg_key,
    leg_rule,
    legs_of,
    put_instruction,
    settlement_day,
)
from p2pledger.market.features.settlement.search.firms import put_labels, write_labels
from p2pledger.market.features.settlement.timing.closures import moved_on
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.reading.readers import is_closed, may_be_closed
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Leg, LegLabel, Origin, legs_digest
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

type Place = Callable[[Books, BlockContext, TradeId, InstructionRow, bytes], None]
"""``place_accepted``, or its frozen predecessor."""


def take_legs(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    legs: Sequence[Leg],
    place: Place,
    *,
    labels: Sequence[LegLabel] = (),
    is_changed: bool = True,
) -> None:
    """Append legs to an instruction, and write its row. After its last leg, accept and ``place`` it.

    If it then matches late, its sender pays the penalty. ``is_changed`` is false for a correction that changes nothing:
    that has caused no delay, and so does not make its sender the payer.
    """
    assert row.processing is Processing.PENDING, "an accepted instruction has all of its legs"
    _validate_legs(books, block, row, legs)
    if labels and not len(labels) == len(legs) == row.leg_count:
        raise Refused(Reason.BAD_LEGS, "labels need all legs in one operation, and one label for each")
    row = _append_legs(books, identifier, row, legs)
    if row.legs_there < row.leg_count:
        put_instruction(books, identifier, row)
        return

    came_in_steps = len(legs) < row.leg_count
    if row.origin is Origin.VENUE and came_in_steps and block.has(Gate.REVOKED_AUTHORITY_ENDS):
        row = without_authority(books, identifier, row, only_revoked=True)
    if block.has(Gate.DEFINED_PRICE):
        _label(books, block, identifier, row, labels)
    elif block.has(Gate.LABELLED_CHARGES):
        write_labels(books, identifier, row)
    if row.venue or row.otc:
        _require_valid_place(books, identifier, row)
    row = _as_accepted(books, block, row)
    if names_defaulter(books, block, identifier, row):
        # A status, not a refusal: a venue's other trades in the same transaction stand.
        block.effort.note(SlowPath.DEFAULTER)
        terminate(books, block, identifier, row, Processing.REJECTED, IsoReason.NARR, IN_DEFAULT)
    else:
        pays_if_late = row.by if is_changed else b""
        place(books, block, identifier, row, pays_if_late)


def place_accepted(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, last: bytes) -> None:
    """Hand an accepted instruction to matching, which writes its row. The account ``last`` pays for a late match."""
    if row.origin is Origin.VENUE:
        place_report(books, block, identifier, row)
    elif row.counterparty:
        place_instruction(books, block, identifier, row, last)
    else:
        match_if_all_agree(books, block, identifier, row)


def _validate_legs(books: Books, block: BlockContext, row: InstructionRow, legs: Sequence[Leg]) -> None:
    """Refuse the first of an instruction's next legs that is invalid, and name its number."""
    if row.legs_there + len(legs) > row.leg_count:
        raise Refused(Reason.BAD_LEGS, f"{row.leg_count} legs were announced")
    from_venue = row.origin is Origin.VENUE
    may_have_old_units = len(legs) == row.leg_count and may_match_late(block, row)
    checked_accounts, checked_assets = set[bytes](), set[bytes]()
    for index, leg in enumerate(legs, row.legs_there):
        try:
            if leg.amount == 0:
                raise Refused(Reason.ZERO_AMOUNT)
            if leg.giver == leg.taker or (from_venue and same_party(books, leg.giver, leg.taker)):
                raise Refused(Reason.SELF_TRADE)
            for account in (leg.giver, leg.taker):
                if account not in checked_accounts:
                    checked_accounts.add(account)
                    require_account(books, account)
                    require_no_program(books, account)
            if leg.asset not in checked_assets:
                checked_assets.add(leg.asset)
                is_security = require_asset(books, leg.asset).kind is AssetKind.SECURITY
                if is_security and not may_have_old_units:
                    require_present_units(books, [leg.asset], row.trade_day)
                if is_security and from_venue:
                    require_on(books, leg.asset, holder_of(books, row.by))
            require_deliverable(books, leg.asset, leg.giver, leg.taker)
        except Refused as refusal:
            raise Refused(refusal.reason, leg_rule(index, refusal)) from None


def _append_legs(books: Books, identifier: TradeId, row: InstructionRow, legs: Sequence[Leg]) -> InstructionRow:
    """Write legs, and make their deliverers participants. Return the instruction's row, unwritten."""
    for index, leg in enumerate(legs, row.legs_there):
        books.put(LegRow, leg_key(identifier, index), LegRow(leg.giver, leg.taker, leg.asset, leg.amount))
    for deliverer in dict.fromkeys(leg.giver for leg in legs):
        has_agreed = row.origin is Origin.VENUE and has_authorised(books, row.by, deliverer)
        row = with_participant(books, identifier, row, deliverer, affirmed=has_agreed)
    return replace(row, legs_there=row.legs_there + len(legs), legs_digest=legs_digest(legs, row.legs_digest))


def _label(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, labels: Sequence[LegLabel]
) -> None:
    """Label a complete instruction's legs. In a closed network, refuse one that states another party's fee.

    The refusal comes before anything is compared, so a right and a wrong guess of that fee get the same answer.
    """
    stored = legs_of(books, identifier)
    legs = label_legs(books, stored, labels)
    put_labels(books, identifier, stored, legs)
    if row.is_bilateral and may_be_closed(books) and (foreign := foreign_legs(books, row.by, legs)):
        block.effort.note(SlowPath.FOREIGN_LEG)
        if is_closed(books):
            raise Refused(Reason.NOT_PERMITTED, f"leg {foreign[0]}: in a closed network, omit the fees of others")


def _as_accepted(books: Books, block: BlockContext, row: InstructionRow) -> InstructionRow:
    """Return a complete instruction's row with its time of entry. The date is checked again, as legs may take days."""
    calendar = require_calendar(books, row.calendar)
    row = moved_on(books, row)
    day = settlement_day(calendar, row.effective_day, block.time_ms, block.rules_version)
    return replace(
        row,
        processing=Processing.ACCEPTED,
        entry=row.entry if row.entry != NEVER else Moment(block.height, block.time_ms),
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        calendar_version=calendar.version,
    )


def _require_valid_place(books: Books, identifier: TradeId, row: InstructionRow) -> None:
    if row.venue and row.otc:
        raise Refused(Reason.BAD_LEGS, "a trade is made at a venue or over the counter, not both")
    if not row.is_side or subject_of(books, identifier, row) is None:
        raise Refused(Reason.BAD_LEGS, "only a firm's side in one security names a place of trade")
    if row.venue and not has_role(books, row.venue, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "the place of trade is no venue")
