"""Final settlement of a trade, or of a part of it. It moves only reserved units, and all legs or none."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.actions.market_claims import note_claims
from p2pledger.market.features.settlement.credit.usage import free_credit
from p2pledger.market.features.settlement.fails.penalties import note_part
from p2pledger.market.features.settlement.queue.listing import leave_queue
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    IsoReason,
    LegRow,
    Moment,
    Settlement,
    TradeId,
    legs_of,
    put_instruction,
    require_instruction,
    require_open,
    with_due,
)
from p2pledger.market.features.settlement.settling.locking import lock_instruction
from p2pledger.market.features.settlement.settling.movements import move_legs
from p2pledger.market.features.settlement.settling.validation import (
    require_lockable,
    require_opened,
    require_ready,
    validate_senders,
)
from p2pledger.market.features.settlement.timing.closures import moved_on
from p2pledger.market.features.settlement.trade.added_charges import pay_or_owe_charges
from p2pledger.market.features.settlement.trade.parts import SplittableTrade, cut_off_part
from p2pledger.market.holdings.movement import Cause, Note
from p2pledger.market.reading.causes import Original
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace


def settle_instruction(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    operation: int,
    *,
    pays_added_charges: bool = True,
) -> None:
    """Settle an instruction and write its row, locking it first if necessary.

    A refusal may leave it half done, so the caller must discard the writes. Without ``pays_added_charges``, the caller
    has to pay those.
    """
    require_open(row)
    row = moved_on(books, row)
    if row.is_locked:
        require_opened(block, row.calendar, row.settle_from_ms)
        legs = legs_of(books, identifier)
    else:
        # The date is checked before the legs are read: that is cheap, and asked often.
        calendar, day = require_lockable(books, block, row)
        require_opened(block, row.calendar, calendar.opening_ms(day))
        row, legs = lock_instruction(books, block, identifier, row, operation)
    move_legs(books, block, identifier, legs, Cause.SETTLEMENT, operation)
    if pays_added_charges:
        mark_settled(books, block, identifier, row, legs)
    else:
        mark_final(books, block, identifier, row, legs)


def mark_settled(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, legs: Sequence[LegRow]
) -> None:
    """Make an instruction final after all its legs have moved, and pay or owe its added charges. It never refuses."""
    mark_final(books, block, identifier, row, legs)
    pay_or_owe_charges(books, block, identifier, row.added_charges)


def mark_final(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, legs: Sequence[LegRow]
) -> None:
    """Note a settled instruction's market claims, remove its task, and write its row.

    Every way of settling ends here. It never refuses.
    """
    leave_queue(books, block, identifier)
    free_credit(books, identifier, row)
    note_claims(books, block, identifier, row, legs)
    row = with_due(books, identifier, row, None, 0)
    final = Moment(block.height, block.time_ms)
    put_instruction(
        books, identifier, replace(row, settlement=Settlement.SETTLED, final=final, reason=IsoReason.NONE, rule="")
    )


def settle_part(
    books: Books,
    block: BlockContext,
    identifier: TradeId,
    row: InstructionRow,
    trade: SplittableTrade,
    quantity: int,
    operation: int,
) -> None:
    """Settle ``quantity`` units of an unlocked trade, and write the remainder. It refuses as ``settle_instruction``."""
    assert not row.is_locked, "a locked trade settles as a whole"
    require_ready(block, row)
    # A limit on the size of a trade applies to the whole trade, not to the part.
    validate_senders(books, block, identifier, row, trade.legs)
    part = cut_off_part(books, identifier, row, trade, quantity)
    books.report_entries.append(Note(part, Original(identifier, tuple(trade.numbers_in_piece(quantity)))))
    settle_instruction(books, block, part, require_instruction(books, part), operation)
    note_part(books, block, identifier, row)
