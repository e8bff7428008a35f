"""The entry of an instruction: its legs are checked, and with the last one it is accepted.

The core enters instructions on the same rows (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, require_account, require_asset
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.conditions.restrictions import require_deliverable
from p2pledger.market.conditions.venues import require_on
from p2pledger.market.features.settlement.agreement import (
    IN_DEFAULT,
    has_authorised,
    match_if_all_agree,
    match_instruction,
    names_defaulter,
    terminate,
    with_participant,
)
from p2pledger.market.features.settlement.charges import label_charges
from p2pledger.market.features.settlement.closures import moved_on
from p2pledger.market.features.settlement.credit.usage import use_commitments
from p2pledger.market.features.settlement.legacy.account_matching import match_by_account
from p2pledger.market.features.settlement.legacy.earlier_trades import list_from_former_keys
from p2pledger.market.features.settlement.matching.late_sides import may_match_late, require_present_units
from p2pledger.market.features.settlement.matching.linking import is_on_party_trade, sides_with
from p2pledger.market.features.settlement.matching.placing import place_again, place_instruction
from p2pledger.market.features.settlement.matching.trade_keys import (
    MAX_CANDIDATES,
    SIDE,
    key_of,
)
from p2pledger.market.features.settlement.rows import (
    MAX_UNMATCHED_DAYS,
    REPEATS_TRADE,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Moment,
    Processing,
    affirmation_key,
    leg_key,
    leg_rule,
    legs_of,
    participants_of,
    put_instruction,
    settlement_day,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import (
    Leg,
    Origin,
    legs_digest,
)
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS


def take_legs(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, legs: Sequence[Leg]) -> None:
    """Append legs to an instruction, and enter it once its last leg has arrived."""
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
                if kinds[leg.asset] is AssetKind.SECURITY and not (is_whole and may_match_late(place, row)):
                    require_present_units(books, [leg.asset], row.trade_day)
                if from_venue and kinds[leg.asset] is AssetKind.SECURITY:
                    require_on(books, leg.asset, holder_of(books, row.by))
            require_deliverable(books, leg.asset, leg.giver, leg.taker)
        except Refused as refusal:
            raise Refused(refusal.reason, leg_rule(index, refusal)) from None
        books.put(LegRow, leg_key(identifier, index), LegRow(leg.giver, leg.taker, leg.asset, leg.amount))
    for giver in dict.fromkeys(leg.giver for leg in legs):
        row = with_participant(
            books, identifier, row, giver, affirmed=from_venue and has_authorised(books, row.by, giver)
        )
    row = replace(row, legs_there=row.legs_there + len(legs), legs_digest=legs_digest(legs, row.legs_digest))
    if row.legs_there == row.leg_count:
        if from_venue and len(legs) < row.leg_count and place.has(Gate.REVOKED_AUTHORITY_ENDS):
            row = _without_authority(books, identifier, row, only_revoked=True)
        if place.has(Gate.LABELLED_CHARGES):
            write_labels(books, identifier, row)
        _enter(books, place, identifier, row)
    else:
        put_instruction(books, identifier, row)


def write_labels(books: Books, identifier: bytes, row: InstructionRow) -> None:
    """Mark the charges among a complete instruction's legs."""
    for index, leg in enumerate(label_charges(books, legs_of(books, identifier), row.place_of_trade)):
        if leg.is_charge:
            books.put(LegRow, leg_key(identifier, index), leg)


def _enter(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """Accept an instruction whose legs are complete, and match it with its counterpart or let it wait for one."""
    calendar = require_calendar(books, row.calendar)
    row = moved_on(books, row)
    day = settlement_day(calendar, row.effective_day, place.time_ms, place.rules_version)
    row = replace(
        row,
        processing=Processing.ACCEPTED,
        entry=Moment(place.height, place.time_ms),
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        calendar_version=calendar.version,
    )
    if names_defaulter(books, place, identifier, row):
        # A status, not a refusal: a venue's other trades in the same transaction stand.
        place.effort.is_unusual = True
        terminate(books, place, identifier, row, Processing.REJECTED, IsoReason.NARR, IN_DEFAULT)
        return
    if row.origin is Origin.VENUE:
        _enter_for_venue(books, place, identifier, row)
    elif not row.counterparty:
        match_if_all_agree(books, place, identifier, row)
    elif place.has(Gate.FIRMS_MATCH):
        place_instruction(books, place, identifier, row)
    else:
        match_by_account(books, place, identifier, row)


def _enter_for_venue(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    key = key_of(books, identifier, row) if place.has(Gate.FIRMS_MATCH) else None
    if key:
        list_from_former_keys(books, place, key)
    sides = sides_with(books, place, key, SIDE) if key else []
    if any(is_on_party_trade(books, side) for side in sides):
        terminate(books, place, identifier, row, Processing.REJECTED, IsoReason.NARR, REPEATS_TRADE)
        return
    if len(sides) == MAX_CANDIDATES:  # A pair may be among the others.
        terminate(
            books, place, identifier, row, Processing.REJECTED, IsoReason.NARR, "too many sides have its reference"
        )
        return
    if all(require_asset(books, leg.asset).kind is AssetKind.MONEY for leg in legs_of(books, identifier)):
        place.effort.is_unusual = True
        row = _without_authority(books, identifier, row)
    else:
        row = use_commitments(books, place, identifier, row)
    if row.affirmed < row.participants and row.due_kind == DueKind.UNMATCHED_TIMEOUT:
        place.effort.is_unusual = True  # Matching replaces its task, so the timeout needs a second one.
        schedule(books, place.time_ms + MAX_UNMATCHED_DAYS * DAY_MS, DueKind.UNAFFIRMED_TIMEOUT, identifier)
    match_instruction(books, place, identifier, row)
    for side in sides:
        place_again(books, place, side, identifier)


def _without_authority(
    books: Books, identifier: bytes, row: InstructionRow, *, only_revoked: bool = False
) -> InstructionRow:
    """Withdraw the automatic affirmations of a venue's instruction, and return its row.

    All are withdrawn if it moves only money. Depositories enable and disable venues only for securities, so a venue
    that was disabled for every security could otherwise still take all of an account's money.
    """
    for account, said in list(participants_of(books, identifier)):
        if said.affirmed and account != row.by and not (only_revoked and has_authorised(books, row.by, account)):
            books.put(AffirmationRow, affirmation_key(identifier, account), replace(said, affirmed=False))
            row = replace(row, affirmed=row.affirmed - 1)
    return row
