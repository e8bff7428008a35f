"""Holds: one participant's hold keeps an instruction from settling."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import holder_of, signer_of
from p2pledger.market.features.settlement.queue.listing import requeue
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Settlement,
    TradeId,
    affirmation_key,
    participants_of,
    put_instruction,
    require_instruction,
    require_participant,
    require_revocable,
    waiting_reason,
)
from p2pledger.market.features.settlement.timing.real_time import retry_in_real_time, with_held_attempt
from p2pledger.market.features.settlement.trade.parts import allocations_of
from p2pledger.market.features.settlement.upgrades.retry_lists import retry_released
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace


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
    that only such a side has caused is therefore marked, so that ``take_back_holds`` can release it.
    """
    for holder in holders_of_firm(books, side, sender):
        row = require_instruction(books, trade)
        if row.settlement is Settlement.SETTLED:
            return
        signer = signer_of(books, holder)
        participants = [account for account, _ in participants_of(books, trade)]
        own = [account for account in participants if signer_of(books, account) == signer]
        # A hold also stops an account of the firm with other keys, which can then release it.
        own = own or [account for account in participants if holder_of(books, account) == holder_of(books, holder)]
        account = own[0] if own and holder not in own else holder
        before = require_participant(books, trade, account)
        set_hold(books, block, trade, row, account, on=True)
        if is_conflicting and (not before.held or before.held_for == side):
            books.put(AffirmationRow, affirmation_key(trade, account), replace(before, held=True, held_for=side))


def take_back_holds(books: Books, block: BlockContext, side: bytes, trade: bytes) -> None:
    """Release the holds that a conflicting side has passed to a trade, if it has one, and so to its allocations."""
    if not trade:
        return
    for identifier in (TradeId(trade), *allocations_of(books, trade)):
        for account, affirmation in list(participants_of(books, identifier)):
            row = require_instruction(books, identifier) if affirmation.held_for == side else None
            if row and row.is_open and row.due_kind != DueKind.CYCLE:
                set_hold(books, block, identifier, row, account, on=False)
