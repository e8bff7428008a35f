"""Holds: one participant's hold keeps an instruction from settling."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import holder_of, signer_of
from p2pledger.market.features.settlement.queue.listing import requeue
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Settlement,
    Situation,
    TradeId,
    affirmation_key,
    participants_of,
    put_instruction,
    require_instruction,
    require_participant,
    require_revocable,
    split_identifiers,
    waiting_reason,
)
from p2pledger.market.features.settlement.timing.real_time import retry_in_real_time, with_held_attempt
from p2pledger.market.features.settlement.trade.parts import MAX_SUCCESSORS, allocations_of
from p2pledger.market.features.settlement.trade.trade_keys import add_search_work
from p2pledger.market.features.settlement.upgrades.retry_lists import retry_released
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.reasons import Reason

MAX_PASSING_SIDES: Final = 64
"""The limit on the conflicting sides for which one participant holds a trade."""


def set_hold(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, account: bytes, *, on: bool
) -> None:
    """Set or release a participant's hold on a principal instruction."""
    affirmation = require_participant(books, identifier, account)
    require_revocable(row)
    if affirmation.held_for:  # From now on the hold is the participant's own.
        affirmation = replace(affirmation, held_for=b"")
        books.put(AffirmationRow, affirmation_key(identifier, account), affirmation)
    if affirmation.held == on:
        return
    books.put(AffirmationRow, affirmation_key(identifier, account), replace(affirmation, held=on))
    row = replace(row, holds=row.holds + (1 if on else -1))
    if row.reason in (IsoReason.FUTU, IsoReason.CYCL, IsoReason.PREA):
        row = replace(row, reason=waiting_reason(require_calendar(books, row.calendar), row, block.time_ms))
    put_instruction(books, identifier, with_held_attempt(books, block, identifier, row))
    if not on and row.settlement is Settlement.FAILING:
        retry_released(books, block, identifier, row)
    retry_in_real_time(books, block, identifier, row)
    requeue(books, block, identifier)


def holders_of_firm(books: Books, identifier: bytes, account: bytes) -> list[bytes]:
    """Return the participants of an account's firm that hold an instruction."""
    firm = holder_of(books, account)
    return [
        each
        for each, affirmation in participants_of(books, identifier)
        if affirmation.held and holder_of(books, each) == firm
    ]


def pass_holds(
    books: Books, block: BlockContext, side: bytes, sender: bytes, trade: TradeId, *, is_conflicting: bool = False
) -> None:
    """Copy the holds that a firm has put on its side to the side's trade, unless that has settled.

    Refuse if the trade can no longer be held. A side that conflicts with the trade may really mean another one. A hold
    that only such sides have caused is therefore marked, so that ``take_back_holds`` can release it.
    """
    for holder in holders_of_firm(books, side, sender):
        for identifier in _trades_to_hold(books, block, trade, holder):
            account = _participant_for(books, identifier, holder)
            before = require_participant(books, identifier, account)
            held_for = _with_passing_side(block, before, side) if is_conflicting else b""
            set_hold(books, block, identifier, require_instruction(books, identifier), account, on=True)
            if held_for:
                marked = replace(before, held=True, held_for=held_for)
                books.put(AffirmationRow, affirmation_key(identifier, account), marked)


def _trades_to_hold(books: Books, block: BlockContext, trade: TradeId, holder: bytes) -> list[TradeId]:
    """Return a trade unless it has settled; or, if it was replaced, its open successors in which a firm takes part."""
    row = require_instruction(books, trade)
    if not (row.is_replaced and block.has(Gate.SIDES_CAN_BE_WITHDRAWN)):
        return [] if row.settlement is Settlement.SETTLED else [trade]
    successors = list(islice(_successors_of(books, trade), MAX_SUCCESSORS + 1))
    if len(successors) > MAX_SUCCESSORS:
        raise Refused(Reason.NOT_PERMITTED, "its trade has too many allocations: hold those instead")
    add_search_work(block, len(successors) * SEARCH_STEP_WORK)
    firm = holder_of(books, holder)
    return [
        each
        for each in successors
        if require_instruction(books, each).is_open
        and any(holder_of(books, account) == firm for account, _ in participants_of(books, each))
    ]


def acting_participant(books: Books, identifier: bytes, account: bytes) -> bytes:
    """Return the participant by which an account holds or releases an instruction.

    A broker sends its customer's side from its main account, which takes no part in the venue's trade. It cannot know
    whether the side has been linked by now. So it acts by the participant with its keys that takes over its hold.
    """
    named = require_instruction(books, identifier)
    if named.is_principal or named.by != account:
        return account
    participant = _participant_for(books, TradeId(named.pair), account)
    return participant if signer_of(books, participant) == signer_of(books, account) else account


def _participant_for(books: Books, trade: TradeId, holder: bytes) -> bytes:
    """Return the participant that takes over an account's hold: that account, or else another of its firm."""
    signer = signer_of(books, holder)
    participants = [account for account, _ in participants_of(books, trade)]
    own = [account for account in participants if signer_of(books, account) == signer]
    # A hold also stops an account of the firm with other keys, which can then release it.
    own = own or [account for account in participants if holder_of(books, account) == holder_of(books, holder)]
    return own[0] if own and holder not in own else holder


def _successors_of(books: Books, trade: TradeId) -> Iterator[TradeId]:
    """Yield the allocations and novated sides that have replaced a trade, and then theirs."""
    originals = [trade]
    for original in originals:
        row = books.row(InstructionRow, original)
        successors = allocations_of(books, original)
        if row and row.situation is Situation.NOVATED:
            sides = (TradeId(side_id(original, account)) for account, _ in participants_of(books, original))
            successors = [each for each in sides if books.row(InstructionRow, each)]
        yield from successors
        originals += successors


def _with_passing_side(block: BlockContext, affirmation: AffirmationRow, side: bytes) -> bytes:
    """Return a participant's ``held_for`` after a conflicting side has passed its hold; empty if it has its own."""
    sides = split_identifiers(affirmation.held_for)
    if side in sides:
        return affirmation.held_for
    if affirmation.held and not (sides and block.has(Gate.SIDES_CAN_BE_WITHDRAWN)):
        return b""
    if len(sides) == MAX_PASSING_SIDES:
        raise Refused(Reason.NOT_PERMITTED, f"{MAX_PASSING_SIDES} conflicting sides hold this trade already")
    return affirmation.held_for + side


def take_back_holds(books: Books, block: BlockContext, side: bytes, trade: bytes) -> None:
    """Remove a conflicting side from the holds on its trade, if it has one, and on the trade's successors.

    A hold is released when its last side is removed.
    """
    if not trade:
        return
    successors: Iterable[TradeId] = allocations_of(books, trade)
    if block.has(Gate.SIDES_CAN_BE_WITHDRAWN):
        successors = islice(_successors_of(books, TradeId(trade)), MAX_SUCCESSORS)
    for identifier in (TradeId(trade), *successors):
        for account, affirmation in list(participants_of(books, identifier)):
            sides = split_identifiers(affirmation.held_for)
            row = books.row(InstructionRow, identifier) if side in sides else None
            if not row or not row.is_open or row.due_kind == DueKind.CYCLE:
                continue
            if others := b"".join(each for each in sides if each != side):
                books.put(AffirmationRow, affirmation_key(identifier, account), replace(affirmation, held_for=others))
            else:
                set_hold(books, block, identifier, row, account, on=False)
