"""Places a venue's report or an allocation among the firms' own instructions.

A report that is new is a trade at once. If the firms have matched that trade already, the report takes its place, as
if it had come first. Once that is too late, the report is linked to the firms' trade and adds its charges.

A report in doubt waits until the firms say whether it repeats their trade (``decision.py``).

The core enters the reports that nothing concerns (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.actions.late_sides import with_missed_transformations
from p2pledger.market.features.settlement.credit.usage import free_credit, require_room_for_charges, use_commitments
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.lifecycle.agreement import match_instruction
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.participants import has_authorised, require_able_to_trade
from p2pledger.market.features.settlement.matching.block_bookings import bits_of, booking_firms
from p2pledger.market.features.settlement.matching.comparing import (
    lacking_charges,
    states_all_deliveries,
    whole_legs,
)
from p2pledger.market.features.settlement.matching.decision import (
    Answer,
    Decision,
    decide_report,
    decide_side,
    equal_unreported_trade,
    first_legs,
    sides_awaiting,
    with_nearest_charges,
)
from p2pledger.market.features.settlement.matching.former_firms import TOO_MANY_FORMER_KEYS, move_former_listings
from p2pledger.market.features.settlement.matching.held_reports import (
    HeldReport,
    forget_held_reports,
    release_held_reports,
)
from p2pledger.market.features.settlement.matching.linking import link_side, sides_with, unread_side, with_affirmation
from p2pledger.market.features.settlement.matching.placing import (
    is_being_rekeyed,
    offer_trade,
    retry_later,
    wait_for_registration,
)
from p2pledger.market.features.settlement.matching.repeated_reports import compare_with_reports
from p2pledger.market.features.settlement.queue.rows import queued_trade
from p2pledger.market.features.settlement.rows import (
    ALREADY_REPORTED,
    MAX_UNMATCHED_DAYS,
    REPEATS_TRADE,
    TOO_MANY_SIDES,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    Situation,
    TradeId,
    accounts_in,
    affirmation_key,
    leg_key,
    legs_of,
    participants_of,
    put_instruction,
    require_instruction,
    with_due,
)
from p2pledger.market.features.settlement.trade.added_charges import (
    add_charges,
    note_replacements,
    require_permitted_charges,
)
from p2pledger.market.features.settlement.trade.parts import (
    MAX_SUCCESSORS,
    Pieces,
    allocations_of,
    is_live,
    pass_consent,
)
from p2pledger.market.features.settlement.trade.record import TradeRecord, load_trade, record_of
from p2pledger.market.features.settlement.trade.trade_keys import (
    MAX_CANDIDATES,
    REPORTED,
    SIDE,
    UNREPORTED,
    KeyedInstruction,
    TradeKey,
    add_search_work,
    find_by_terms,
    find_listing,
    key_of,
    list_by_terms,
    list_linked_report,
    list_report,
    list_trade,
    reference_of,
    replaces_allocation,
    subject_of,
    terms_key,
    unbooked_by_terms,
    unlist,
    unlist_by_terms,
)
from p2pledger.market.features.settlement.upgrades.earlier_prices import list_third_party_pair
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS


def place_report(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, *, is_separate: bool = False
) -> None:
    """Act on the decision about a venue's complete instruction, and write its row.

    repeat        it is rejected
    counterpart   it takes the place of the firms' trade, or else is linked to it
    conflict      it waits in doubt, unless a firm has said that it ``is_separate``
    new           it becomes a trade, and is offered to the sides that wait for it
    """
    report = record_of(books, identifier, row)
    if (key := subject_of(books, identifier, row)) is None:  # No side can state it.
        accept_report(books, block, identifier, row)
        return
    if is_being_rekeyed(books, key) or not move_former_listings(books, block, report, key):
        wait_for_registration(books, block, report)
        return

    named = sides_with(books, block, key, SIDE) if key.reference else []
    among_reports = Decision(Answer.NEW)
    if key.reference and block.has(Gate.EXACT_LINKS):
        among_reports = compare_with_reports(books, block, report, key)
    if among_reports.answer is Answer.REPEAT:
        _reject(books, block, report, ALREADY_REPORTED)
        return

    awaiting, unread = sides_awaiting(books, block, report, key)
    sides = [*named, *awaiting]
    decision = decide_report(books, block, report, key, sides)
    if decision.answer is Answer.NEW:
        decision = among_reports
    if decision.answer is Answer.NEW and (unread := unread_side(named) or unread):
        decision = Decision(Answer.CONFLICT, unread, is_in_doubt=True)
    if is_separate and unread_side(named):  # One firm's answer must not override a hold of the other's unread side.
        raise Refused(Reason.AMBIGUOUS_AFFIRMATION, TOO_MANY_SIDES)
    has_too_many_sides = len(named) == MAX_CANDIDATES and not block.has(Gate.BOUNDS_DECIDE_NOTHING)
    trade = load_trade(books, decision.trade) if decision.trade else None
    if decision.answer is Answer.REPEAT or has_too_many_sides:
        _reject(books, block, report, REPEATS_TRADE if decision.trade else TOO_MANY_SIDES)
    elif decision.answer is Answer.COUNTERPART and trade:
        if not _try_to_take_over(books, block, key, report, trade):
            _link_report(books, block, key, report, trade)
    elif decision.answer is Answer.CONFLICT and not is_separate:
        _hold_back(books, block, key, report, decision)
    else:
        _make_trade(books, block, report)
        for side in sides:
            offer_trade(books, block, side, identifier)


def _make_trade(books: Books, block: BlockContext, report: TradeRecord) -> None:
    row = with_missed_transformations(books, block, report.id, _without_doubt(books, report))
    accept_report(books, block, report.id, row)


def _try_to_take_over(
    books: Books, block: BlockContext, key: TradeKey, report: TradeRecord, trade: TradeRecord
) -> bool:
    """Make a report the trade in place of the firms' pair, as if it had come first. Return whether that succeeded.

    It fails, with nothing changed, if the pair has a history or a third party's half, if neither firm has authorised
    the venue, or if the report would not bind both firms.
    """
    has_third_party = block.has(Gate.EXACT_LINKS) and not all(key.bit_of(books, side.by) for side in trade.sides)
    if has_third_party or _has_history(books, key, trade):
        return False
    mark, affirmed = books.savepoint(), _affirming_accounts(books, trade.id)
    with suppress(Refused):
        release_held_reports(books, block, trade.id)
        if not forget_held_reports(books, trade.id) and block.has(Gate.EXACT_LINKS):
            raise Refused(Reason.NOT_PERMITTED)  # Only the sweep of a trade deletes the remaining rows.
        halves = _dissolve_pair(books, trade)
        _make_trade(books, block, report)
        if _is_affirmed_by_a_firm(books, key, report.id):
            _link_halves(books, block, key, halves, report.id)
        if not block.has(Gate.EXACT_LINKS):  # A link that changes a half's amounts has cleared its affirmations.
            affirmed = _affirming_accounts(books, trade.id)
        row = _with_affirmations(books, block, trade, affirmed, report.id, legs_of(books, report.id))
        if row.is_agreed and len(row.followers) == len(halves):
            put_instruction(books, report.id, row)
            for account in sorted(set(accounts_in(trade.legs))):
                pass_consent(books, trade.id, trade.row, account, report.id, account)
            return True
    books.roll_back_to(mark)
    return False


def _has_history(books: Books, key: TradeKey, trade: TradeRecord) -> bool:
    """Return whether the firms' trade is anything but a pair of sides to which nothing has happened since its match."""
    row = trade.row
    is_plain_pair = len(trade.sides) == 2 and not row.links
    awaits_first_attempt = row.is_open and row.due_kind == DueKind.SETTLE
    has_changed = row.is_locked or row.transformed_ms or row.holds or row.cancels
    if not is_plain_pair or not awaits_first_attempt or has_changed:
        return True
    return (
        books.row(Pieces, Pieces.key(trade.id)) is not None
        or any(books.rows(Penalty, Penalty.prefix(trade.id)))
        or queued_trade(books, trade.id) is not None
        or replaces_allocation(books, key, trade.id)
    )


def _dissolve_pair(books: Books, trade: TradeRecord) -> list[TradeRecord]:
    """Undo the match of the firms' trade, and return its two halves."""
    unlist(books, trade.id, trade.row)
    free_credit(books, trade.id, trade.row)
    return [_detach(books, half) for half in (trade.id, trade.row.pair)]


def _detach(books: Books, half: bytes) -> TradeRecord:
    """Turn one half of a matched pair back into an unmatched side, and return its record.

    The pair must have no holds. The second half may still carry holds from before the match, so these are cleared.
    """
    for account, affirmation in list(participants_of(books, half)):
        books.put(AffirmationRow, affirmation_key(half, account), replace(affirmation, held=False))
    for index, leg in enumerate(legs_of(books, half)):  # Retention deletes the second half's copy.
        books.put(LegRow, leg_key(half, index), leg)
    row = replace(require_instruction(books, half), pair=b"", is_principal=True, holds=0, added_charges=())
    row = replace(row, matched=Matched.UNMATCHED)
    books.put(InstructionRow, half, row)
    return record_of(books, half, row)


def _is_affirmed_by_a_firm(books: Books, key: TradeKey, report: TradeId) -> bool:
    participants = participants_of(books, report)
    return any(affirmation.affirmed and key.bit_of(books, account) for account, affirmation in participants)


def _link_halves(
    books: Books, block: BlockContext, key: TradeKey, halves: Sequence[TradeRecord], report: TradeId
) -> None:
    """Link the halves of a dissolved pair to a report, as far as they state its terms."""
    unlinked = []
    for half in halves:
        if not _try_to_link(books, block, key, half, report):
            unlinked.append(half)
    for half in unlinked:  # A half that states the other firm's charge links only after the other half has added it.
        _try_to_link(books, block, key, half, report)


def _try_to_link(books: Books, block: BlockContext, key: TradeKey, half: TradeRecord, report: TradeId) -> bool:
    """Link one half to a report if it states the report's terms. Return whether it does."""
    if (link := decide_side(books, block, half, key, report).link) is None:
        return False
    link_side(books, block, key, half, report, link)
    if first_digest := half.row.stated_digest:  # Its pair had changed its legs already. Keep what its firm first sent.
        row = require_instruction(books, half.id)
        stated_digest = b"" if first_digest == row.legs_digest else first_digest
        books.put(InstructionRow, half.id, replace(row, stated_digest=stated_digest))
    return True


def accept_report(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Make a venue's instruction a trade.

    Standing authorities do not count if it moves only money. Depositories enable and disable venues only for
    securities, so a venue that was disabled for every security could otherwise still take all of an account's money.
    """
    if all(require_asset(books, leg.asset).kind is AssetKind.MONEY for leg in legs_of(books, identifier)):
        block.effort.note(SlowPath.REPORT_OF_MONEY)
        row = without_authority(books, identifier, row)
    else:
        row = use_commitments(books, block, identifier, row)
    if row.affirmed < row.participants and row.due_kind == DueKind.UNMATCHED_TIMEOUT:
        block.effort.note(SlowPath.UNAFFIRMED_REPORT)
        # Matching replaces its task, so the timeout needs a second one.
        schedule(books, block.time_ms + MAX_UNMATCHED_DAYS * DAY_MS, DueKind.UNAFFIRMED_TIMEOUT, identifier)
    match_instruction(books, block, identifier, row)


def without_authority(
    books: Books, identifier: TradeId, row: InstructionRow, *, only_revoked: bool = False
) -> InstructionRow:
    """Withdraw the automatic affirmations of a venue's instruction, and return its row."""
    for account, affirmation in list(participants_of(books, identifier)):
        if affirmation.affirmed and account != row.by and not (only_revoked and has_authorised(books, row.by, account)):
            books.put(AffirmationRow, affirmation_key(identifier, account), replace(affirmation, affirmed=False))
            row = replace(row, affirmed=row.affirmed - 1)
    return row


def _reject(books: Books, block: BlockContext, report: TradeRecord, rule: str) -> None:
    terminate(books, block, report.id, replace(report.row, conflict=b""), Processing.REJECTED, IsoReason.NARR, rule)


def _hold_back(books: Books, block: BlockContext, key: TradeKey, report: TradeRecord, doubt: Decision) -> None:
    """Let a report wait in doubt, because it may repeat the firms' own trade.

    That trade does not retire meanwhile. If the transaction's limit has only cut a search short at that trade, the
    task searches again.
    """
    block.effort.note(SlowPath.REPORT_IN_DOUBT)
    trade = doubt.trade
    if books.row(InstructionRow, trade) and not doubt.is_cut_short:
        listing = find_by_terms(books, terms_key(books, key, report.row, report.legs), trade, (UNREPORTED,))
        books.put(HeldReport, HeldReport.key(trade, report.id), HeldReport(listing is not None))
    row = report.row
    if block.has(Gate.EXACT_LINKS):
        if row.conflict not in (b"", trade):  # The firms' answers were about another trade.
            row = _without_doubt(books, report)
        list_report(books, key, report.id, row)
    row = row.with_situation(Situation.IN_DOUBT)
    put_instruction(books, report.id, replace(row, conflict=trade, reason=IsoReason.NMAT))
    retry_later(books, block, report)


def _without_doubt(books: Books, report: TradeRecord) -> InstructionRow:
    """Forget a report's doubt, and the firms' answers to it. Return its row."""
    _unlist_doubt(books, report)
    for account, affirmation in list(participants_of(books, report.id)):
        if affirmation.cancels:
            books.put(AffirmationRow, affirmation_key(report.id, account), replace(affirmation, cancels=False))
    return replace(report.row, conflict=b"", cancels=0)


def _unlist_doubt(books: Books, report: TradeRecord) -> None:
    """Delete the listing by which a repeat finds a report in doubt."""
    key = key_of(books, report.id, report.row) if report.row.conflict else None
    if key and books.row(KeyedInstruction, key.row_key(REPORTED, report.id)):
        books.put(KeyedInstruction, key.row_key(REPORTED, report.id), None)


def _link_report(books: Books, block: BlockContext, key: TradeKey, report: TradeRecord, trade: TradeRecord) -> None:
    """Make a report follow the firms' trade. It is rejected if the venue may not take one of its further charges."""
    present = whole_legs(books, block, key, trade)
    charges = lacking_charges(books, report, present)
    if rule := _bar_to_charges(books, block, report, present, charges):
        _reject(books, block, report, rule)
        return

    # No later report may find the trade. Its listing has the report's terms or, after a doubt, other terms.
    listing = unlist_by_terms(books, terms_key(books, key, report.row, report.legs), trade.id, UNREPORTED)
    agreed = first_legs(books, trade, listing)
    unlist_by_terms(books, terms_key(books, key, trade.row, agreed), trade.id, UNREPORTED)

    _unlist_doubt(books, report)
    trade_row = _with_affirmations(books, block, report, _affirming_accounts(books, report.id), trade.id, agreed)
    report_row = with_due(books, report.id, replace(report.row, conflict=b""), None, 0)  # It keeps the firms' answers.
    books.put(InstructionRow, report.id, replace(report_row, pair=trade.id, is_principal=False))
    trade_row = replace(trade_row, venue=report.sender, links=trade.row.links + report.id)
    put_instruction(books, trade.id, trade_row)
    if block.has(Gate.EXACT_LINKS):
        list_linked_report(books, trade.id, trade_row)
    add_charges(books, block, trade.id, charges)
    if block.has(Gate.EXACT_LINKS):
        release_held_reports(books, block, trade.id)
        _offer_to_unbooked_firm(books, block, trade.id, listing)
        pass_venue(books, block, trade.id, report.sender)
    else:
        for allocation in allocations_of(books, trade.id):
            _give_venue(books, block, key, allocation, report.sender)


def _offer_to_unbooked_firm(
    books: Books, block: BlockContext, trade: TradeId, listing: KeyedInstruction | None
) -> None:
    """List a reported trade like a venue's own, for a firm that has affirmed it without a side."""
    row = require_instruction(books, trade)
    if (key := subject_of(books, trade, row)) is None or not unbooked_by_terms(books, key, trade, row):
        return
    if found := find_listing(books, key, trade):
        listing = found[1]
    list_by_terms(books, key, trade, row, listing.legs if listing else (), is_reported=True)
    # A third party's half may have matched while the firm's own side was waiting. The report now affirms for that firm.
    named = sides_with(books, block, key, SIDE) if list_third_party_pair(books, block, trade, row) else []
    for side in (*named, *sides_awaiting(books, block, record_of(books, trade, row), key, listing).found):
        offer_trade(books, block, side, trade)


def pass_venue(books: Books, block: BlockContext, trade: TradeId, venue: bytes) -> None:
    """Give a trade's venue to its allocations, and to theirs. Offer each to the sides that wait for that venue.

    It reaches ``MAX_SUCCESSORS`` allocations. For each block that is left, a task continues. It precedes all other
    tasks, since an attempt that is due would otherwise settle an allocation before a side's hold has reached it.
    """
    blocks = [trade]
    for each in blocks:
        pieces = books.row(Pieces, Pieces.key(each)) or Pieces()
        if not pieces.allocations:
            continue
        if each != trade and len(blocks) - 1 + pieces.allocations > MAX_SUCCESSORS:
            schedule(books, 0, DueKind.PLACE_AGAIN, each)
            continue
        allocations = allocations_of(books, each)
        add_search_work(block, len(allocations) * SEARCH_STEP_WORK)
        for identifier in allocations:
            # An allocation to another party is between other firms than its block.
            own_key = subject_of(books, identifier, require_instruction(books, identifier))
            _give_venue(books, block, own_key, identifier, venue)
        blocks += allocations


def _give_venue(books: Books, block: BlockContext, key: TradeKey | None, allocation: TradeId, venue: bytes) -> None:
    put_instruction(books, allocation, replace(require_instruction(books, allocation), venue=venue))
    piece = record_of(books, allocation, require_instruction(books, allocation))
    for side in sides_awaiting(books, block, piece, key).found if key else ():
        offer_trade(books, block, side, allocation)


def _affirming_accounts(books: Books, identifier: bytes) -> list[bytes]:
    return [account for account, affirmation in participants_of(books, identifier) if affirmation.affirmed]


def _with_affirmations(
    books: Books,
    block: BlockContext,
    source: TradeRecord,
    affirmed: Sequence[bytes],
    trade: TradeId,
    agreed: Sequence[LegRow],
) -> InstructionRow:
    """Affirm an open trade for the accounts that have ``affirmed`` its ``source``, a report or a pair.

    An affirmation counts only if the trade's ``agreed`` legs take no more from its account, and give it no less.
    Return the trade's row, unwritten.
    """
    row = require_instruction(books, trade)
    venue = source.row.place_of_trade or row.place_of_trade
    wanted = comparison_legs(books, row, agreed, venue)
    stated = comparison_legs(books, source.row, source.legs, venue)
    if not row.is_open:
        return row
    for account in affirmed:
        if not _has_same_share(account, wanted, stated):
            continue
        if books.row(AffirmationRow, affirmation_key(trade, account)) is not None:
            row = with_affirmation(books, block, trade, row, account)
    return row


def _has_same_share(account: bytes, wanted: Sequence[LegRow], stated: Sequence[LegRow]) -> bool:
    """Return whether an account has stated all of its deliveries in a trade, and gets all that it has stated."""
    receipts = Counter(leg for leg in principal_legs(stated) if leg.taker == account)
    return states_all_deliveries(wanted, account, stated) and receipts <= Counter(wanted)


def _bar_to_charges(
    books: Books, block: BlockContext, report: TradeRecord, present: Sequence[LegRow], charges: Sequence[LegRow]
) -> str:
    """Return why a venue may not add these charges to the ``present`` legs of the firms' trade; empty if it may."""
    agreeing = _affirming_accounts(books, report.id)
    if any(each.giver not in agreeing for each in charges):
        return "its trade has matched, and a payer has not authorised the venue"
    try:
        require_permitted_charges(books, block, report.sender, report.legs, charges)
        require_room_for_charges(books, block, report.id, report.row, present, charges)
    except Refused as refusal:
        return refusal.rule
    return ""


def firms_that_cancelled(books: Books, key: TradeKey, report: bytes) -> set[int]:
    """Return the bits of the firms that take a report in doubt for their own trade."""
    return {key.bit_of(books, account) for account, each in participants_of(books, report) if each.cancels} - {0}


def cancel_in_doubt(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, account: bytes
) -> None:
    """Record that a firm takes a report in doubt for its own trade. Once both do, the report is linked to that."""
    key, affirmation = subject_of(books, identifier, row), dict(participants_of(books, identifier))
    if key is None or not key.bit_of(books, account):
        raise Refused(Reason.NOT_A_PARTICIPANT, "its two firms say whether it repeats their trade")
    row = replace(row, cancels=row.cancels + (not affirmation[account].cancels))
    affirmation[account] = replace(affirmation[account], cancels=True)
    books.put(AffirmationRow, affirmation_key(identifier, account), affirmation[account])
    requested = {key.bit_of(books, each) for each in affirmation} - {0}
    report, trade = record_of(books, identifier, row), load_trade(books, row.conflict)
    if requested - firms_that_cancelled(books, key, identifier):
        put_instruction(books, identifier, row)
    elif repeated := _repeated_trade(books, block, key, report, trade):
        _link_report(books, block, key, report, repeated)
    elif trade and block.has(Gate.EXACT_LINKS) and _is_further_fill(books, block, report, trade):
        put_instruction(books, identifier, row)
        schedule(books, block.time_ms, DueKind.PLACE_AGAIN, identifier)
    elif trade is None and report.charges:  # The report came after the trade had retired.
        _reject(books, block, report, "its trade has retired, and may have paid its charges")
    else:
        terminate(books, block, identifier, replace(row, conflict=b""), Processing.CANCELLED, IsoReason.CANI)


def _repeated_trade(
    books: Books, block: BlockContext, key: TradeKey, report: TradeRecord, doubted: TradeRecord | None
) -> TradeRecord | None:
    """Return the trade to which both firms' answers link a report; None if no trade can take it."""
    trade = doubted
    if doubted and (doubted.row.place_of_trade or not is_live(books, doubted.id, doubted.row)):
        # The report's task has yet to see that.
        trade = equal_unreported_trade(books, block, report, key) if block.has(Gate.EXACT_LINKS) else None
    return with_nearest_charges(books, block, report, key, trade) if trade and block.has(Gate.EXACT_LINKS) else trade


def _is_further_fill(books: Books, block: BlockContext, report: TradeRecord, trade: TradeRecord) -> bool:
    """Return whether a report that both firms have taken for a trade is to become one of its own.

    That is so if they have given the same answer for another report, and no reference told them which one was right.
    """
    rows = (require_instruction(books, each) for each in (trade.id, *trade.row.followers))
    references = [row.reference for row in rows if row.origin is Origin.VENUE]
    if not references or reference_of(books, trade.row) in filter(None, references):
        return False
    with suppress(Refused):
        require_able_to_trade(books, block, report.id, report.row)
        return True
    return False


def place_allocations(books: Books, block: BlockContext, block_trade: TradeId, allocations: Sequence[TradeId]) -> None:
    """List a block's allocations as trades with the block's bookings, and offer them to the sides that name them.

    If the firms have matched an allocation already, their trade takes its place.
    """
    replacements: dict[bytes, bytes] = {}
    firms = booking_firms(books, block_trade) if block.has(Gate.EXACT_LINKS) else []
    for identifier in allocations:
        piece = record_of(books, identifier, require_instruction(books, identifier))
        if (key := subject_of(books, identifier, piece.row)) is None:
            continue
        if not move_former_listings(books, block, piece, key, is_in_pass=is_being_rekeyed(books, key)):
            raise Refused(Reason.NOT_PERMITTED, TOO_MANY_FORMER_KEYS)
        named = sides_with(books, block, key, SIDE)
        if unread_side(named):
            raise Refused(Reason.BAD_PART, TOO_MANY_SIDES)
        named = [each for each in named if not replaces_allocation(books, key, each)]
        decision = decide_report(books, block, piece, key, named)
        trade = load_trade(books, decision.trade) if decision.answer is Answer.COUNTERPART else None
        if trade:
            add_charges(books, block, trade.id, lacking_charges(books, piece, whole_legs(books, block, key, trade)))
            unlist(books, trade.id, trade.row)
            for side in (trade.id, *trade.row.followers):  # Only a report with its reference still finds it.
                books.put(KeyedInstruction, key.row_key(SIDE, side), KeyedInstruction(replaces_allocation=True))
            terminate(
                books, block, identifier, piece.row, Processing.CANCELLED, IsoReason.CANI, Situation.BOOKED_BY_FIRMS
            )
            replacements[identifier] = trade.id
            continue
        if decision.answer is not Answer.NEW and any(_has_matched(books, side) for side in named):
            raise Refused(Reason.BAD_PART, f"{key.reference} already names another trade")
        list_trade(books, key, identifier, piece.row, booked_with_block=bits_of(books, key, firms))
        list_by_terms(books, key, identifier, piece.row, is_reported=True)
        for side in (*named, *sides_awaiting(books, block, piece, key).found):
            offer_trade(books, block, side, identifier)
    note_replacements(books, block, block_trade, replacements)


def _has_matched(books: Books, side: bytes) -> bool:
    row = books.row(InstructionRow, side)
    return row is None or row.matched is Matched.MATCHED
