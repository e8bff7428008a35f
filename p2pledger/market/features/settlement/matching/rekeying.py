"""Indexes existing instructions by their present firms: all when rules version 8 or 9 begins, and those of an
account that is registered to a firm.

A pass places the waiting instructions again, and gives the trades their keys. The pass over all instructions reads
MATCHING first, ahead of other tasks, and then a page of INSTRUCTIONS in each block. An account's pass reads its
instructions twice: it lists all trades before it is in matching, and places a side.

Rules version 10 begins a pass of its own, over the pages of INSTRUCTIONS. It changes the instructions whose price is
another one now, the sides that version 9 may have left unlinked, and the listings of reports and allocations. Nothing
waits for it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from heapq import merge
from itertools import groupby, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.parties import (
    PRICE_PASS,
    KeyedAccount,
    Rekeying,
    former_firms_prefix,
    holder_of,
    rekeying_key,
)
from p2pledger.market.conditions.retired import horizon_day
from p2pledger.market.features.settlement.indexes import OPEN_INSTRUCTIONS, PARTICIPATIONS
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.rows import (
    PRICE_UPGRADE_KEY,
    InstructionRow,
    IsoReason,
    LegRow,
    MatchingUpgrade,
    Processing,
    Settlement,
    Situation,
    TradeId,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.search.firms import write_labels
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.timing.outages import has_unwatched_rules
from p2pledger.market.features.settlement.trade.record import record_of
from p2pledger.market.features.settlement.trade.trade_keys import (
    SIDE,
    KeyedInstruction,
    TradeKey,
    find_listing,
    key_of,
    list_by_terms,
    list_linked_report,
    list_report,
    list_side,
    list_side_by_terms,
    may_hold_back_report,
    replaces_allocation,
    subject_of,
)
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.reading.indexes import key_parts
from p2pledger.market.rule import BlockContext, Refused, WorkMeter
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST, MAX_EFFORT, SCHEDULED_TASK_WORK
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS
lazy from p2pledger.market.features.settlement.lifecycle.ending import terminate
lazy from p2pledger.market.features.settlement.lifecycle.holds import holders_of_firm
lazy from p2pledger.market.features.settlement.lifecycle.participants import require_able_to_trade
lazy from p2pledger.market.features.settlement.lifecycle.rejections import can_be_resent
lazy from p2pledger.market.features.settlement.matching.block_bookings import pass_bookings
lazy from p2pledger.market.features.settlement.matching.decision import decide_side, sides_awaiting
lazy from p2pledger.market.features.settlement.matching.former_firms import TOO_MANY_FORMER_KEYS, move_former_listings
lazy from p2pledger.market.features.settlement.matching.held_reports import release_next_report
lazy from p2pledger.market.features.settlement.matching.linking import conflicting_trade, sides_with
lazy from p2pledger.market.features.settlement.matching.placing import (
    offer_trade,
    place_instruction,
    retry_later,
    withdraw,
)
lazy from p2pledger.market.features.settlement.matching.venue_reports import pass_venue, place_report
lazy from p2pledger.market.features.settlement.trade.parts import Pieces, is_live, legs_before_parts
lazy from p2pledger.market.features.settlement.upgrades.earlier_prices import (
    list_for_first_venue,
    list_third_party_pair,
    mark_earlier_date,
    move_to_present_terms,
)
lazy from p2pledger.market.features.settlement.upgrades.earlier_trades import list_existing_trade

PAGE_ROWS: Final = 128
_FINAL: Final = (Reason.OVER_LIMIT, Reason.BAD_NETTING, Reason.EXPELLED)
"""The refusals that end a report which has only waited for a registration. They would have refused its entry."""
_ALL: Final = bytes(32)
"""The reference of the pass of rules versions 8 and 9. It may still be running beside ``PRICE_PASS``."""


type Rekey = Callable[[Books, BlockContext, TradeId, InstructionRow, bool], int]
"""``_rekey``, or its frozen predecessor."""


def begin_matching_upgrade(books: Books, block: BlockContext) -> bool:
    """Begin the pass if earlier rules may have left instructions or rules for fails. Return whether it did."""
    has_no_past = books.is_empty(Table.INSTRUCTIONS) and books.is_empty(Table.RULES) and books.is_empty(Table.FAILS)
    if not block.has(Gate.FIRMS_MATCH) or has_no_past or books.row(MatchingUpgrade, MatchingUpgrade.key()) is not None:
        return False
    if books.is_empty(Table.INSTRUCTIONS) and not horizon_day(books) and not has_unwatched_rules(books):
        return False
    books.put(MatchingUpgrade, MatchingUpgrade.key(), MatchingUpgrade(_day_after(block), block.height, block.time_ms))
    _continue(books, _ALL, Rekeying(is_in_matching=True), 0)
    return True


def begin_terms_upgrade(books: Books, block: BlockContext) -> bool:
    """Begin the pass again in the first block of rules version 9. Return whether it did."""
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key()) if block.has(Gate.PLACE_OF_TRADE) else None
    if upgrade is None or upgrade.terms_height:
        return False
    books.put(MatchingUpgrade, MatchingUpgrade.key(), replace(upgrade, terms_height=block.height))
    _continue(books, _ALL, Rekeying(is_in_matching=True), 0)
    return True


def begin_price_upgrade(books: Books, block: BlockContext) -> bool:
    """Begin the pass of rules version 10, before its first transaction. Return whether it did."""
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key()) if block.has(Gate.DEFINED_PRICE) else None
    if upgrade is None or upgrade.price_height:
        return False
    books.put(MatchingUpgrade, MatchingUpgrade.key(), replace(upgrade, price_height=block.height))
    # A new network gets here too, if retention begins before its first instruction. It has no earlier trades.
    if not books.is_empty(Table.INSTRUCTIONS) or books.has_rows(KeyedInstruction, KeyedInstruction.prefix()):
        books.put(MatchingUpgrade, PRICE_UPGRADE_KEY, MatchingUpgrade(_day_after(block)))
    _continue(books, PRICE_PASS, Rekeying(is_in_matching=True), 0)
    return True


def _day_after(block: BlockContext) -> int:
    """Return the first date that has begun in no market. A market's date can be ahead of UTC."""
    return block.time_ms // DAY_MS + 2


def _continue(books: Books, reference: bytes, position: Rekeying, time_ms: int) -> None:
    books.put(Rekeying, rekeying_key(books, reference), position)
    schedule(books, time_ms, DueKind.REKEY_INSTRUCTIONS, reference)


def _rekey(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, only_lists: bool) -> int:
    """Place a waiting instruction again, or list a trade and offer it to its sides. Return the cost."""
    if row.is_unmatched and row.is_bilateral and not row.conflict and not only_lists:
        _place_waiting(books, block, identifier, row)
        return row.leg_count
    if not is_live(books, identifier, row):
        if block.has(Gate.EXACT_LINKS) and (subject := subject_of(books, identifier, row)):
            _relist_side(books, subject, identifier, row)
            _move_listings(books, block, subject, identifier, row)
        return 1
    subject = subject_of(books, identifier, row)
    if subject:
        _move_listings(books, block, subject, identifier, row)
        if block.has(Gate.EXACT_LINKS) and _keeps_its_listings(books, subject, identifier, row):
            return 1
    has_parts = block.has(Gate.EXACT_LINKS) and (books.row(Pieces, Pieces.key(identifier)) or Pieces()).parts
    whole = legs_before_parts(books, block, identifier, row) if has_parts else []
    if key := key_of(books, identifier, row):
        list_existing_trade(books, key, identifier, row, whole)
    if block.has(Gate.EXACT_LINKS):
        _list_bookings(books, block, identifier, row)
    if subject:
        listing = find_listing(books, subject, identifier)
        _relist_by_terms(books, block, subject, identifier, row, listing[1].legs if listing else whole)
        for side in sides_awaiting(books, block, record_of(books, identifier, row), subject).found:
            offer_trade(books, block, side, identifier)
    if key and only_lists:
        for side in sides_with(books, block, key, SIDE):  # They may name only the firm.
            if books.row(InstructionRow, side):
                offer_trade(books, block, side, identifier)
    return 1


def _move_listings(books: Books, block: BlockContext, key: TradeKey, identifier: TradeId, row: InstructionRow) -> None:
    """Move the former listings of an instruction and of its linked report, which may have another reference.

    Only those listings have its first legs and its block's bookings. If they outlived a cancelled instruction, they
    would also pass for a settled trade's.
    """
    record = record_of(books, identifier, row)
    references = [each.reference for each in record.followers if each.origin is Origin.VENUE]
    for reference in dict.fromkeys([key.reference, *references]):
        with suppress(Refused):
            move_former_listings(books, block, record, key._replace(reference=reference), is_in_pass=True)


def _keeps_its_listings(books: Books, key: TradeKey, identifier: TradeId, row: InstructionRow) -> bool:
    """Return whether a trade gets only its former listings, because another trade may stand for it.

    A block does so for a pair that has replaced its allocation, and a trade for its settled parts. A part looks like a
    settled allocation, but was never listed.
    """
    if replaces_allocation(books, key, identifier):
        return True
    _, slash, number = row.reference.rpartition("/")
    is_numbered = bool(slash) and number.isascii() and number.isdigit()
    may_be_part = is_numbered and row.settlement is Settlement.SETTLED and not row.own_reference
    prefixes = (former_firms_prefix(holder_of(books, firm)) for firm in key.firms)
    return may_be_part and any(books.has_rows(KeyedAccount, each) for each in prefixes)


def _relist_side(books: Books, key: TradeKey, identifier: TradeId, row: InstructionRow) -> None:
    """List a side that the pass does not place again, because it is conflicting, in doubt or rejected."""
    if row.is_side and (row.is_unmatched or can_be_resent(books, identifier, row)):
        if key.reference:
            list_side(books, key, identifier)
        if row.is_unmatched and row.situation is Situation.IN_DOUBT:
            list_side_by_terms(books, key, identifier, row)


def _relist_by_terms(
    books: Books, block: BlockContext, key: TradeKey, identifier: TradeId, row: InstructionRow, kept: Sequence[LegRow]
) -> None:
    if (
        not block.has(Gate.EXACT_LINKS)
        or row.origin is Origin.VENUE
        or may_hold_back_report(books, key, identifier, row)
    ):
        list_by_terms(books, key, identifier, row, kept)
    elif row.venue and row.is_open:  # A settled part has its trade's venue too, but no side may find it.
        list_by_terms(books, key, identifier, row, kept, is_reported=True)


def _reprice(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> int:
    """Upgrade an instruction to rules version 10. Return the cost.

    A matched trade keeps its stored labels, so its credit, its nets and its funding stay as they are.
    """
    mark_earlier_date(books, row.trade_day)
    if row.is_unmatched and row.is_bilateral:
        if _needs_placing(books, block, identifier, row):
            _place_waiting(books, block, identifier, row)
            return row.leg_count
        return 1
    if is_live(books, identifier, row):
        _list_bookings(books, block, identifier, row)
    if row.situation is Situation.ALLOCATED and row.venue:  # Version 9 gives it only to a block's own allocations.
        pass_venue(books, block, identifier, row.venue)
    has_other_price = move_to_present_terms(books, block, identifier, row)
    if is_live(books, identifier, row):
        list_third_party_pair(books, block, identifier, row)
        list_for_first_venue(books, block, identifier, row)
    if has_other_price and (subject := subject_of(books, identifier, row)):
        for side in sides_awaiting(books, block, record_of(books, identifier, row), subject).found:
            offer_trade(books, block, side, identifier)
        return row.leg_count
    return 1


def _needs_placing(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> bool:
    """Return whether rules version 10 may link or match an instruction that version 9 has left unmatched.

    A conflicting or doubtful side is never freed to match, since it could repeat a trade or revive a cancelled one.
    Placing a side also passes its hold again, which its firm may have released on the trade.
    """
    side = record_of(books, identifier, row)
    if not row.conflict:
        may_be_hidden = bool(row.venue) and not row.reference  # Version 9 reads only 64 equal sides or trades.
        return may_be_hidden or comparison_legs(books, row, side.legs) != list(side.legs)
    if not conflicting_trade(books, identifier, row) or (key := subject_of(books, identifier, row)) is None:
        return False
    decision = decide_side(books, block, side, key)
    if row.situation is Situation.IN_DOUBT:
        return decision.is_in_doubt  # It is listed by its terms, which may be others now.
    was_passed = holders_of_firm(books, identifier, row.by) and require_instruction(books, row.conflict).is_open
    is_released = was_passed and not holders_of_firm(books, row.conflict, row.by)
    return decision.link is not None and not is_released


def _list_bookings(books: Books, block: BlockContext, identifier: TradeId, trade: InstructionRow) -> None:
    """List a live report that no side seeks any more, and pass a block's bookings to its allocations."""
    list_linked_report(books, identifier, trade)
    if trade.origin is Origin.VENUE and len(trade.followers) == 2 and (key := key_of(books, identifier, trade)):
        # Parts leave only the rest in its legs. A linked side still has the whole.
        has_pieces = books.row(Pieces, Pieces.key(identifier)) is not None
        list_report(books, key, identifier, trade, legs_of(books, trade.followers[0]) if has_pieces else ())
    pass_bookings(books, block, identifier, ends_doubts=False)


def rekey_instructions(books: Books, block: BlockContext, reference: bytes, rekey: Rekey = _rekey) -> int:
    """Scheduled task: takes the next step of a pass.

    Each instruction costs 1, or its legs if it is placed again. Searches cost their work.
    """
    block = _with_own_meter(block)
    cost = _take_step(books, block, reference, rekey)
    return cost + block.effort.work // SCHEDULED_TASK_WORK


def place_again(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: places an instruction that could not proceed, or continues ``pass_venue`` at a block.

    The cost is its legs and the work of searches.
    """
    identifier, block = TradeId(reference), _with_own_meter(block)
    row = books.row(InstructionRow, identifier)
    if row and row.situation is Situation.ALLOCATED and row.venue and block.has(Gate.EXACT_LINKS):
        pass_venue(books, block, identifier, row.venue)
        return row.leg_count + block.effort.work // SCHEDULED_TASK_WORK
    if row is None or not row.is_unmatched or not (row.is_side or row.origin is Origin.VENUE):
        return 1
    refusal = _place_waiting(books, block, identifier, row)
    if row.origin is Origin.VENUE and row.conflict:
        release_next_report(books, block, row.conflict, identifier)
    is_final = refusal and (refusal.reason in _FINAL or refusal.rule == TOO_MANY_FORMER_KEYS)
    if refusal and is_final and row.origin is Origin.VENUE and not row.conflict:
        terminate(books, block, identifier, row, Processing.REJECTED, IsoReason.NARR, refusal.rule)
    elif refusal:
        retry_later(books, block, record_of(books, identifier, row))
    return row.leg_count + block.effort.work // SCHEDULED_TASK_WORK


def _with_own_meter(block: BlockContext) -> BlockContext:
    block = replace(block, effort=WorkMeter())
    block.effort.begin(U64_MAX, is_simple=False)  # A page ends early instead of a refusal.
    return block


def _place_waiting(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> Refused | None:
    """Place an unmatched instruction again. If that is refused, it waits as before, and the refusal is returned."""
    mark = books.savepoint()
    try:
        if block.has(Gate.DEFINED_PRICE) and row.conflict and (trade := books.row(InstructionRow, row.conflict)):
            move_to_present_terms(books, block, TradeId(row.conflict), trade)  # The pass may not have reached it yet.
        if row.origin is Origin.VENUE:
            require_able_to_trade(books, block, identifier, row)
            place_report(books, block, identifier, row)
        else:
            row = withdraw(books, block, identifier, row)
            write_labels(books, identifier, row)
            place_instruction(books, block, identifier, row, is_new=False)
    except Refused as refusal:
        books.roll_back_to(mark)
        return Refused(refusal.reason, refusal.rule)
    return None


def _take_step(books: Books, block: BlockContext, reference: bytes, rekey: Rekey) -> int:
    position = books.row(Rekeying, rekeying_key(books, reference)) or Rekeying()
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key()) or MatchingUpgrade()
    before_height = max(upgrade.height, upgrade.terms_height) if reference == _ALL else block.height
    if reference == PRICE_PASS:
        before_height = upgrade.price_height

    def visit(identifier: bytes, *, only_lists: bool) -> int:
        row = require_instruction(books, identifier)
        if row.entry.height >= before_height or not row.is_principal or row.leg_count > LEGS_IN_BASE_COST:
            return 1
        if reference == PRICE_PASS:
            return _reprice(books, block, TradeId(identifier), row)
        return rekey(books, block, TradeId(identifier), row, only_lists)

    if reference == _ALL and position.is_in_matching:
        key = next((key for key, _ in books.rows(Statement, after=position.after or None)), b"")
        _continue(books, reference, Rekeying(key, is_in_matching=bool(key)), 0)
        return visit(key[32:], only_lists=False) if key else 1
    only_lists = reference != _ALL and not position.is_in_matching
    cost = 1
    for count, identifier in enumerate(_next_page(books, reference, position.after), 1):
        cost += visit(identifier, only_lists=only_lists)
        if count == PAGE_ROWS or block.effort.work >= MAX_EFFORT:
            _continue(books, reference, replace(position, after=identifier), block.time_ms + 1)
            return cost
    if only_lists:
        _continue(books, reference, Rekeying(is_in_matching=True), 0)
        return cost
    books.put(Rekeying, rekeying_key(books, reference), None)
    if reference == _ALL:
        books.put(MatchingUpgrade, MatchingUpgrade.key(), replace(upgrade, day=0))
    return cost


def _next_page(books: Books, account: bytes, after: bytes) -> list[bytes]:
    if account in (_ALL, PRICE_PASS):
        keys = (key for key, _ in books.rows(InstructionRow, after=after or None))
    else:
        indexes = PARTICIPATIONS, OPEN_INSTRUCTIONS  # An account that only receives is no participant.
        parts = merge(*(key_parts(books.state, index, account, after[: index.width]) for index in indexes))
        keys = (key for part, _ in groupby(parts) for key, _ in books.rows(InstructionRow, part) if key > after)
    return list(islice(keys, PAGE_ROWS))
