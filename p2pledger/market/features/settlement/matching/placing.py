"""The matching rule from rules version 8 on (docs/reference/protocol/sides.md).

Each firm instructs from its own books, and each instruction matches once. Only references and equal terms decide.

The core places the instructions that name no existing trade (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.settlement.agreement import (
    join,
    require_able_to_trade,
    statement_of,
    stop_waiting,
    wait_for_counterpart,
)
from p2pledger.market.features.settlement.entry.rejections import can_be_resent, end_rejection, reject
from p2pledger.market.features.settlement.entry.unmatched import with_expiry
from p2pledger.market.features.settlement.legacy.earlier_trades import list_from_former_keys
from p2pledger.market.features.settlement.matching import match_index
from p2pledger.market.features.settlement.matching.firms import with_firms
from p2pledger.market.features.settlement.matching.linking import attach_to_trade, attach_without_refusal
from p2pledger.market.features.settlement.matching.terms import Statement
from p2pledger.market.features.settlement.matching.trade_keys import (
    SIDE,
    KeyedInstruction,
    charge,
    key_of,
    list_side,
)
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    Processing,
    affirmation_key,
    participants_of,
    require_instruction,
)
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace

MAX_BARRED: Final = 4
"""The limit on the counterparts of one instruction that are rejected because their accounts can no longer trade."""


def place_instruction(
    books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, *, was_waiting: bool = False
) -> None:
    """Link or match a complete bilateral instruction, or let it wait."""
    row = with_firms(books, identifier, _with_own_affirmations(books, identifier, row))
    key = key_of(books, identifier, row) if row.is_side else None
    if key and not was_waiting:
        list_from_former_keys(books, place, key)
    attach = attach_without_refusal if was_waiting else attach_to_trade
    if key and attach(books, place, identifier, row, key):
        return
    statement = statement_of(books, identifier, row)
    if other := _take_counterpart(books, place, identifier, row, statement):
        join(books, place, identifier, row, other)
    else:
        match_index.add(books, identifier, statement)
        wait_for_counterpart(books, place, identifier, row, match_index.nearest(books, statement, ends_at_large=True))
    # One half of a pair stands for both.
    if key and not (other and books.row(KeyedInstruction, key.row_key(SIDE, other))):
        list_side(books, key, identifier)


def _with_own_affirmations(books: Books, identifier: bytes, row: InstructionRow) -> InstructionRow:
    """Affirm for the deliverers that have the sender's keys. A counterparty always agrees for itself."""
    if row.participants == 2:
        return row
    for account, said in list(participants_of(books, identifier)):
        if not said.affirmed and account != row.counterparty and signer_of(books, account) == signer_of(books, row.by):
            books.put(AffirmationRow, affirmation_key(identifier, account), replace(said, affirmed=True))
            row = replace(row, affirmed=row.affirmed + 1)
    return row


def _take_counterpart(
    books: Books, place: BlockContext, identifier: bytes, row: InstructionRow, statement: Statement
) -> bytes | None:
    """Take a matching instruction from the index. One that can no longer trade is rejected, as it hides others."""
    named = row.counterparty if row.counterparty != statement.counterparty else b""
    for _ in range(MAX_BARRED):
        if (other := match_index.take_counterpart(books, place, identifier, statement, named)) is None:
            return None
        other_row = require_instruction(books, other)
        try:
            require_able_to_trade(books, place, other, other_row)
        except Refused:
            place.effort.is_unusual = True
            reject(books, place, other, other_row, b"")
        else:
            return other
    match_index.continue_search(books, place, identifier, statement)
    return None


def place_again(books: Books, place: BlockContext, identifier: bytes, trade: bytes) -> None:
    """Offer a new trade to a waiting, conflicting or rejected side with its key. Otherwise the side stays as it is."""
    row = require_instruction(books, identifier)
    if not (row.is_unmatched or can_be_resent(books, identifier, row)):
        return
    if (key := key_of(books, identifier, row)) is None:
        return
    charge(place, row.leg_count * SEARCH_STEP_WORK)
    mark = books.savepoint()
    if row.is_unmatched:
        stop_waiting(books, identifier, row)
    else:
        row = _reopen(books, place, identifier, row)
    if not attach_without_refusal(books, place, identifier, replace(row, conflict=b"", rule=""), key, trade):
        books.roll_back_to(mark)


def _reopen(books: Books, place: BlockContext, identifier: bytes, row: InstructionRow) -> InstructionRow:
    end_rejection(books, identifier, row)
    for account, said in list(participants_of(books, identifier)):
        books.put(AffirmationRow, affirmation_key(identifier, account), replace(said, cancels=False))
    return with_expiry(books, place, identifier, replace(row, processing=Processing.ACCEPTED, rule="", cancels=0))
