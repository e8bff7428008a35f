"""The entry of an instruction: its legs are checked, and with the last one it is accepted.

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
    leg_key,
    leg_rule,
    put_instruction,
    settlement_day,
)
from p2pledger.market.features.settlement.search.firms import write_labels
from p2pledger.market.features.settlement.timing.closures import moved_on
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Leg, Origin, legs_digest
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

type Place = Callable[[Books, BlockContext, bytes, InstructionRow, bytes], None]
"""``place_accepted``, or its frozen predecessor."""


def take_legs(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    legs: Sequence[Leg],
    place: Place,
    *,
    is_changed: bool = True,
) -> None:
    """Append legs to an instruction, and enter it once its last leg has arrived.

    ``is_changed`` is false for a correction that changes nothing, whose sender has not caused a delay.
    """
    if row.legs_there + len(legs) > row.leg_count:
        raise Refused(Reason.BAD_LEGS, f"{row.leg_count} legs were announced")
    from_venue = row.origin is Origin.VENUE
    is_whole = len(legs) == row.leg_count
    known: set[bytes] = set()
    kinds: dict[bytes, AssetKind] = {}
    for index, leg in enumerate(legs, row.legs_there):
        try:
            if leg.amount == 0:
                raise Refused(Reason.ZERO_AMOUNT)
            if leg.giver == leg.taker or (from_venue and same_party(books, leg.giver, leg.taker)):
                raise Refused(Reason.SELF_TRADE)
            for account in (leg.giver, leg.taker):
                if account not in known:
                    require_account(books, account)
                    require_no_program(books, account)
                    known.add(account)
            if leg.asset not in kinds:
                kinds[leg.asset] = require_asset(books, leg.asset).kind
                if kinds[leg.asset] is AssetKind.SECURITY and not (is_whole and may_match_late(block, row)):
                    require_present_units(books, [leg.asset], row.trade_day)
                if from_venue and kinds[leg.asset] is AssetKind.SECURITY:
                    require_on(books, leg.asset, holder_of(books, row.by))
            require_deliverable(books, leg.asset, leg.giver, leg.taker)
        except Refused as refusal:
            raise Refused(refusal.reason, leg_rule(index, refusal)) from None
        books.put(LegRow, leg_key(identifier, index), LegRow(leg.giver, leg.taker, leg.asset, leg.amount))
    for deliverer in dict.fromkeys(leg.giver for leg in legs):
        row = with_participant(
            books, identifier, row, deliverer, affirmed=from_venue and has_authorised(books, row.by, deliverer)
        )
    row = replace(row, legs_there=row.legs_there + len(legs), legs_digest=legs_digest(legs, row.legs_digest))
    if row.legs_there == row.leg_count:
        if from_venue and len(legs) < row.leg_count and block.has(Gate.REVOKED_AUTHORITY_ENDS):
            row = without_authority(books, identifier, row, only_revoked=True)
        if block.has(Gate.LABELLED_CHARGES):
            write_labels(books, identifier, row)
        if row.venue or row.otc:
            _require_valid_place(books, identifier, row)
        _enter(books, block, identifier, row, place, is_changed=is_changed)
    else:
        put_instruction(books, identifier, row)


def _enter(
    books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, place: Place, *, is_changed: bool
) -> None:
    """Accept an instruction whose legs are complete, and match it with its counterpart or let it wait for one."""
    calendar = require_calendar(books, row.calendar)
    row = moved_on(books, row)
    day = settlement_day(calendar, row.effective_day, block.time_ms, block.rules_version)
    row = replace(
        row,
        processing=Processing.ACCEPTED,
        entry=row.entry if row.entry != NEVER else Moment(block.height, block.time_ms),
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        calendar_version=calendar.version,
    )
    if names_defaulter(books, block, identifier, row):
        # A status, not a refusal: a venue's other trades in the same transaction stand.
        block.effort.note(SlowPath.DEFAULTER)
        terminate(books, block, identifier, row, Processing.REJECTED, IsoReason.NARR, IN_DEFAULT)
        return
    place(books, block, identifier, row, row.by if is_changed else b"")


def place_accepted(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow, last: bytes) -> None:
    """Hand an accepted instruction to matching, which writes its row. The account ``last`` pays for a late match."""
    if row.origin is Origin.VENUE:
        place_report(books, block, identifier, row)
    elif row.counterparty:
        place_instruction(books, block, identifier, row, last)
    else:
        match_if_all_agree(books, block, identifier, row)


def _require_valid_place(books: Books, identifier: bytes, row: InstructionRow) -> None:
    if row.venue and row.otc:
        raise Refused(Reason.BAD_LEGS, "a trade is made at a venue or over the counter, not both")
    if not row.is_side or subject_of(books, identifier, row) is None:
        raise Refused(Reason.BAD_LEGS, "only a firm's side in one security names a place of trade")
    if row.venue and not has_role(books, row.venue, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "the place of trade is no venue")
