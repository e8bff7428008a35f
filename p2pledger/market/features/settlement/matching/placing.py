"""Places one firm's instruction with another. The first line that applies decides.

    the instruction                                     result
    has a firm whose accounts are being registered      it waits, and is placed again in the next block
    states an existing trade (``decision.py``)          it is linked to that trade
    differs from its trade, or may repeat one           it waits as a conflict, and can match nothing else
    names a venue                                       it waits for the venue's report
    equals a waiting instruction of the other firm      the two are paired (``pairing.py``)
    none of these                                       it waits for its counterpart

The first four lines apply only to a side with a trade key. A valid side that cannot proceed, as under a full limit,
keeps its time of entry, and is placed again later.

The core places the instructions that are new (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import Rekeying, holder_of, signer_of
from p2pledger.market.features.settlement.lifecycle.holds import pass_holds, take_back_holds
from p2pledger.market.features.settlement.lifecycle.participants import require_able_to_trade
from p2pledger.market.features.settlement.lifecycle.rejections import can_be_resent, reject, reopen
from p2pledger.market.features.settlement.lifecycle.waiting import stop_waiting, wait_for_counterpart
from p2pledger.market.features.settlement.matching.decision import Answer, Decision, decide_side, doubted_trade
from p2pledger.market.features.settlement.matching.former_firms import move_former_listings
from p2pledger.market.features.settlement.matching.linking import link_side, put_conflicting
from p2pledger.market.features.settlement.matching.long_search import has_room_to_search
from p2pledger.market.features.settlement.matching.pairing import pair
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Matched,
    Situation,
    TradeId,
    affirmation_key,
    participants_of,
    put_instruction,
    require_instruction,
)
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.firms import with_clients, with_firms
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.trade.added_charges import require_permitted_charges
from p2pledger.market.features.settlement.trade.record import TradeRecord, record_of
from p2pledger.market.features.settlement.trade.trade_keys import (
    SIDE,
    KeyedInstruction,
    TradeKey,
    has_listings,
    list_side,
    list_side_by_terms,
    subject_of,
    unlist,
)
from p2pledger.market.features.settlement.unusual import note_side
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason

MAX_BARRED: Final = 4
"""The limit on the counterparts of one instruction that are set aside, because they cannot trade or are in doubt."""
_RETRY_PERIODS_MS: Final = tuple(1_000 * 4**power for power in range(7))
"""From a second to 68 minutes."""
_RETRY_LEAD_MS: Final = 60_000
_OBSTACLES: Final = (Reason.OVER_LIMIT, Reason.NOT_MATCHED, Reason.BAD_NETTING)
"""The refusals of a match after which both sides wait. The one that came second may not be at fault."""


def place_instruction(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    last: bytes = b"",
    *,
    is_new: bool = True,
    answers: bytes = b"",
) -> None:
    """Link, pair or list an instruction that is in no index yet, and write its row.

    ``last`` is its sender if that has just entered or changed the terms, and so pays for a late match. ``is_new`` is
    false for an instruction that was on the ledger before, and so cannot be refused for its link any more. ``answers``
    names the only instruction with which it may be paired, or the only trade to which it may be linked.
    """
    assert row.is_bilateral, "a venue's report and an instruction without a counterparty are placed elsewhere"
    assert row.is_unmatched, "only an accepted instruction is placed, and only until it has matched"
    row = with_own_affirmations(books, identifier, row)
    row = with_clients(books, identifier, with_firms(books, identifier, row))
    side = record_of(books, identifier, row)
    if is_new and (charges := side.charges):
        require_permitted_charges(books, block, side.sender, side.legs, charges)
    note_side(books, block, row)

    key = subject_of(books, identifier, row) if row.is_side else None
    if key is None:
        _pair_or_wait(books, block, side, last, answers)
        return
    if is_being_rekeyed(books, key) or not move_former_listings(books, block, side, key):
        wait_for_registration(books, block, side)
        return
    answers_trade = bool(answers) and require_instruction(books, answers).matched is Matched.MATCHED
    decision = decide_side(books, block, side, key, answers if answers_trade else b"")
    if decision.answer is not Answer.NEW:
        _attach_to_trade(books, block, key, side, decision, is_new=is_new)
    elif row.venue:
        _wait_for_report(books, block, key, side)
        if decision.is_cut_short:
            retry_later(books, block, side)
    else:
        counterpart = _pair_or_wait(books, block, side, last, answers)
        if key.reference:
            _list_for_later_report(books, key, side, counterpart)


def _list_for_later_report(books: Books, key: TradeKey, side: TradeRecord, counterpart: TradeId | None) -> None:
    """List a side under its common reference, unless its counterpart is listed there: one half leads to the pair."""
    is_pair_listed = counterpart and books.row(KeyedInstruction, key.row_key(SIDE, counterpart))
    if not is_pair_listed:
        list_side(books, key, side.id)


def _wait_for_report(books: Books, block: BlockContext, key: TradeKey, side: TradeRecord) -> None:
    """List a side where its venue's report will look: under its common reference, or else under its terms."""
    put_instruction(books, side.id, replace(side.row, reason=IsoReason.CMIS))
    if key.reference:
        list_side(books, key, side.id)
    else:
        list_side_by_terms(books, key, side.id, side.row, may_overflow=block.has(Gate.EXACT_LINKS))


def _attach_to_trade(
    books: Books, block: BlockContext, key: TradeKey, side: TradeRecord, decision: Decision, *, is_new: bool
) -> None:
    """Act on the decision about a side that has found a trade, and write the side's row.

        cut short     it passes no hold, since its trade is unknown, and is placed again
        in doubt      it waits for its firm's answer
        counterpart   it is linked
        conflict      it passes its holds to the trade, and waits for a correction
        repeat        it is refused

    A link or a hold can be refused too. A refusal reaches the sender only if the side is new, and the cause is not a
    full limit. Otherwise the side waits as a conflict.
    """
    assert decision.answer is not Answer.NEW, "the side has found no trade"
    if decision.is_cut_short:
        retry_later(books, block, side)
        put_conflicting(books, key, side.id, side.row.with_situation(Situation.LINK_REFUSED), decision.trade)
        return
    if decision.is_in_doubt:
        _put_in_doubt(books, block, key, side, decision.trade)
        return
    mark = books.savepoint()
    try:
        _link_or_pass_holds(books, block, key, side, decision)
    except Refused as refusal:
        lacks_room = refusal.reason is Reason.OVER_LIMIT
        if is_new and not lacks_room:
            raise
        books.roll_back_to(mark)
        _put_unlinked(books, block, key, side, decision.trade, retries=lacks_room)
        return
    if decision.link is None:
        put_conflicting(books, key, side.id, side.row, decision.trade)


def _link_or_pass_holds(
    books: Books, block: BlockContext, key: TradeKey, side: TradeRecord, decision: Decision
) -> None:
    if decision.answer is Answer.REPEAT:
        raise Refused(Reason.RETIRED, "the trade with this common reference has settled")
    if decision.link is None:
        pass_holds(books, block, side.id, side.sender, decision.trade, is_conflicting=True)
    else:
        link_side(books, block, key, side, decision.trade, decision.link)


def _put_unlinked(
    books: Books, block: BlockContext, key: TradeKey, side: TradeRecord, trade: TradeId, *, retries: bool
) -> None:
    """Write a side as conflicting after a refused link. Otherwise it could match, and settle beside its trade."""
    with suppress(Refused):
        pass_holds(books, block, side.id, side.sender, trade, is_conflicting=True)
    if retries:
        retry_later(books, block, side)
    put_conflicting(books, key, side.id, side.row.with_situation(Situation.LINK_REFUSED), trade)


def _put_in_doubt(books: Books, block: BlockContext, key: TradeKey, side: TradeRecord, trade: TradeId) -> None:
    put_conflicting(books, key, side.id, side.row.with_situation(Situation.IN_DOUBT), trade)
    list_side_by_terms(books, key, side.id, side.row)
    if block.has(Gate.BOUNDS_DECIDE_NOTHING) and not has_room_to_search(block):
        retry_later(books, block, side)  # The doubt may come from a search that was cut short. A task has more room.


def _pair_or_wait(books: Books, block: BlockContext, side: TradeRecord, last: bytes, answers: bytes) -> TradeId | None:
    """Pair an instruction and return its counterpart, or let it wait for one."""
    row = side.row
    statement = statement_of(books, side.id, row, with_accounts=True)
    if answers:
        other = _take_answered(books, block, statement, TradeId(answers))
    else:
        other = _take_counterpart(books, block, side, statement)
    if other:
        note_side(books, block, other.row)
        if (obstacle := _try_to_pair(books, block, side, other, last)) is None:
            return other.id
        # Both wait, and show the obstacle.
        block.effort.note(SlowPath.PAIRING_REFUSED)
        row = row.with_situation(Situation.MATCH_REFUSED, obstacle)
        match_index.add(books, other.id, statement_of(books, other.id, other.row, with_accounts=True))
        put_instruction(books, other.id, other.row.with_situation(Situation.MATCH_REFUSED, obstacle))
        retry_later(books, block, side)
    match_index.add(books, side.id, statement)
    wait_for_counterpart(books, block, side.id, row, match_index.nearest(books, statement, ends_at_large=True))
    return None


def _try_to_pair(books: Books, block: BlockContext, side: TradeRecord, other: TradeRecord, last: bytes) -> str | None:
    """Pair two instructions, and return None.

    If one of ``_OBSTACLES`` stops a side, write nothing and return the name of that rule. Any other refusal is raised.
    """
    mark = books.savepoint()
    try:
        pair(books, block, side, other, last)
    except Refused as refusal:
        if not side.row.is_side or refusal.reason not in _OBSTACLES:
            raise
        books.roll_back_to(mark)
        return refusal.rule
    return None


def _take_counterpart(books: Books, block: BlockContext, side: TradeRecord, statement: Statement) -> TradeRecord | None:
    """Take a matching instruction out of the index. After ``MAX_BARRED`` unusable ones, a task continues the search."""
    for _ in range(MAX_BARRED):
        found = match_index.take_counterpart(books, block, side.id, statement, prefers_clients=bool(side.row.firms))
        if found is None:
            return None
        other = record_of(books, found, require_instruction(books, found))
        if not _set_aside_if_barred(books, block, other):
            return other
        block.effort.note(SlowPath.COUNTERPART_SKIPPED)
    match_index.continue_search(books, block, side.id, statement)
    return None


def _take_answered(books: Books, block: BlockContext, statement: Statement, answered: TradeId) -> TradeRecord | None:
    """Take the instruction that a side answers out of the index, if it waits there and matches."""
    other = record_of(books, answered, require_instruction(books, answered))
    if not other.row.is_bilateral or not match_index.take_named(
        books, statement, answered, statement_of(books, answered, other.row)
    ):
        return None
    return None if _set_aside_if_barred(books, block, other) else other


def _set_aside_if_barred(books: Books, block: BlockContext, waiting: TradeRecord) -> bool:
    """Reject a waiting instruction that can no longer trade, or put it in doubt if a trade now equals it.

    Return whether either applies. If it stayed in the index, it would hide the counterparts after it.
    """
    try:
        require_able_to_trade(books, block, waiting.id, waiting.row)
    except Refused:
        reject(books, block, waiting.id, waiting.row, b"")
        return True
    if not waiting.row.is_side or not has_listings(books, waiting.row.trade_day):
        return False
    key = subject_of(books, waiting.id, waiting.row)
    if key is None or not (trade := doubted_trade(books, block, waiting, key)):
        return False
    _put_in_doubt(books, block, key, waiting, trade)
    return True


def withdraw(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Take an unmatched instruction out of all indexes and conflicts, to place it again. Return its row, unwritten."""
    if row.counterparty:
        stop_waiting(books, identifier, row)
    unlist(books, identifier, row)
    take_back_holds(books, block, identifier, row.conflict)
    return replace(row, conflict=b"", rule="")


def offer_trade(books: Books, block: BlockContext, identifier: bytes, trade: bytes) -> None:
    """Offer a new trade to a waiting, conflicting or rejected side. It stays as it is unless it states that trade."""
    row = books.row(InstructionRow, identifier)
    if row is None or not (row.is_unmatched or can_be_resent(books, identifier, row)):
        return
    if (key := subject_of(books, identifier, row)) is None:
        return
    side = TradeId(identifier)  # It has not matched, so it follows no other instruction.
    decision = decide_side(books, block, record_of(books, side, row), key, trade)
    if decision.is_cut_short:
        retry_later(books, block, record_of(books, side, row))
    if decision.answer is Answer.NEW or decision.is_in_doubt:
        return

    if not row.is_unmatched:  # It was rejected.
        row = reopen(books, block, side, row)
    row = withdraw(books, block, side, row)
    _attach_to_trade(books, block, key, record_of(books, side, row), decision, is_new=False)


def with_own_affirmations(books: Books, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Affirm for the deliverers that have the sender's keys. A counterparty always agrees for itself."""
    if row.participants == 2:
        return row
    for account, affirmation in list(participants_of(books, identifier)):
        if (
            not affirmation.affirmed
            and account != row.counterparty
            and signer_of(books, account) == signer_of(books, row.by)
        ):
            books.put(AffirmationRow, affirmation_key(identifier, account), replace(affirmation, affirmed=True))
            row = replace(row, affirmed=row.affirmed + 1)
    return row


def is_being_rekeyed(books: Books, key: TradeKey) -> bool:
    if not books.has_rows(Rekeying, Rekeying.prefix()):
        return False
    return any(books.has_rows(Rekeying, Rekeying.prefix(holder_of(books, firm))) for firm in key.firms)


def wait_for_registration(books: Books, block: BlockContext, record: TradeRecord) -> None:
    """Have an instruction placed again in the next block. Its firms' trades are getting new keys (``rekeying.py``)."""
    block.effort.note(SlowPath.REGISTRATION)
    row = record.row.with_situation(Situation.BEING_REGISTERED)
    put_instruction(books, record.id, replace(row, reason=IsoReason.NARR))
    schedule(books, block.time_ms + 1, DueKind.PLACE_AGAIN, record.id)


def retry_later(books: Books, block: BlockContext, record: TradeRecord) -> None:
    """Have an instruction placed again: after a period that grows with its age, or in time for today's settlement."""
    now_ms = block.time_ms
    age_ms = now_ms - record.row.entry.time_ms
    period_ms = max((each for each in _RETRY_PERIODS_MS if each <= age_ms), default=_RETRY_PERIODS_MS[0])
    period_end_ms = (now_ms // period_ms + 1) * period_ms  # A multiple, so that repeated requests give one task.

    calendar = require_calendar(books, record.row.calendar)
    today = calendar.day_of(now_ms)
    before_settlement_ms = calendar.settlement_ms(today) - _RETRY_LEAD_MS
    before_cut_off_ms = calendar.cut_off_ms(today) - _RETRY_LEAD_MS
    due_ms = min(each for each in (period_end_ms, before_settlement_ms, before_cut_off_ms) if each > now_ms)
    schedule(books, due_ms, DueKind.PLACE_AGAIN, record.id)
