"""The matching rule of rules version 8. ``matching/placing.py`` has the current one."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legacy.account_matching import match_by_account
from p2pledger.market.features.settlement.legacy.former_keys import list_from_former_keys
from p2pledger.market.features.settlement.legacy.joining import join
from p2pledger.market.features.settlement.legacy.linking import (
    attach_to_trade,
    attach_without_refusal,
    is_on_party_trade,
)
from p2pledger.market.features.settlement.lifecycle.agreement import match_if_all_agree
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.participants import require_able_to_trade
from p2pledger.market.features.settlement.lifecycle.rejections import can_be_resent, reject, reopen
from p2pledger.market.features.settlement.lifecycle.waiting import stop_waiting, wait_for_counterpart
from p2pledger.market.features.settlement.matching.linking import sides_with
from p2pledger.market.features.settlement.matching.placing import MAX_BARRED, with_own_affirmations
from p2pledger.market.features.settlement.matching.venue_reports import accept_report
from p2pledger.market.features.settlement.rows import (
    REPEATS_TRADE,
    TOO_MANY_SIDES,
    InstructionRow,
    IsoReason,
    Processing,
    TradeId,
    require_instruction,
)
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.firms import with_firms
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.trade_keys import (
    MAX_CANDIDATES,
    SIDE,
    KeyedInstruction,
    add_search_work,
    key_of,
    list_side,
)
from p2pledger.market.features.settlement.upgrades.earlier_trades import list_existing_trade
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin


def place_instruction(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, *, was_waiting: bool = False
) -> None:
    """Link or match a complete bilateral instruction, or let it wait."""
    row = with_firms(books, identifier, with_own_affirmations(books, identifier, row))
    key = key_of(books, identifier, row) if row.is_side else None
    if key and not was_waiting:
        list_from_former_keys(books, block, key)
    attach = attach_without_refusal if was_waiting else attach_to_trade
    if key and attach(books, block, identifier, row, key):
        return
    statement = statement_of(books, identifier, row)
    if other := _take_counterpart(books, block, identifier, row, statement):
        join(books, block, identifier, row, other)
    else:
        match_index.add(books, identifier, statement)
        wait_for_counterpart(books, block, identifier, row, match_index.nearest(books, statement, ends_at_large=True))
    # One half of a pair stands for both.
    if key and not (other and books.row(KeyedInstruction, key.row_key(SIDE, other))):
        list_side(books, key, identifier)


def _take_counterpart(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, statement: Statement
) -> bytes | None:
    """Take a matching instruction from the index. One that can no longer trade is rejected, as it hides others."""
    named = row.counterparty if row.counterparty != statement.counterparty else b""
    for _ in range(MAX_BARRED):
        if (other := match_index.take_counterpart(books, block, identifier, statement, named)) is None:
            return None
        other_row = require_instruction(books, other)
        try:
            require_able_to_trade(books, block, other, other_row)
        except Refused:
            block.effort.note(SlowPath.COUNTERPART_SKIPPED)
            reject(books, block, TradeId(other), other_row, b"")
        else:
            return other
    match_index.continue_search(books, block, identifier, statement)
    return None


def place_again(books: Books, block: BlockContext, identifier: bytes, trade: TradeId) -> None:
    """Offer a new trade to a waiting, conflicting or rejected side with its key. Otherwise the side stays as it is."""
    row = require_instruction(books, identifier)
    if not (row.is_unmatched or can_be_resent(books, identifier, row)):
        return
    if (key := key_of(books, identifier, row)) is None:
        return
    add_search_work(block, row.leg_count * SEARCH_STEP_WORK)
    mark = books.savepoint()
    if row.is_unmatched:
        stop_waiting(books, identifier, row)
    else:
        row = reopen(books, block, identifier, row)
    if not attach_without_refusal(books, block, identifier, replace(row, conflict=b"", rule=""), key, trade):
        books.roll_back_to(mark)


def place_report(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> None:
    """Make a venue's instruction a trade, unless its firms have matched that trade. Also before rules version 8."""
    key = key_of(books, identifier, row) if block.has(Gate.FIRMS_MATCH) else None
    if key:
        list_from_former_keys(books, block, key)
    sides = sides_with(books, block, key, SIDE) if key else []
    if any(is_on_party_trade(books, side) for side in sides):
        terminate(books, block, identifier, row, Processing.REJECTED, IsoReason.NARR, REPEATS_TRADE)
        return
    if len(sides) == MAX_CANDIDATES:  # A pair may be among the others.
        terminate(books, block, identifier, row, Processing.REJECTED, IsoReason.NARR, TOO_MANY_SIDES)
        return
    accept_report(books, block, identifier, row)
    for side in sides:
        place_again(books, block, side, identifier)


def place_accepted(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, last: bytes) -> None:
    """Match an accepted instruction or let it wait, before rules version 9. ``last`` has no effect."""
    if row.origin is Origin.VENUE:
        place_report(books, block, identifier, row)
    elif not row.counterparty:
        match_if_all_agree(books, block, identifier, row)
    elif block.has(Gate.FIRMS_MATCH):
        place_instruction(books, block, identifier, row)
    else:
        match_by_account(books, block, identifier, row)


def rekey(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, only_lists: bool) -> int:
    """Place a waiting instruction again, or list a trade under its key. Return the cost."""
    if row.is_unmatched and row.is_bilateral and not row.conflict and not only_lists:
        mark = books.savepoint()
        try:
            stop_waiting(books, identifier, row)
            place_instruction(books, block, identifier, row, was_waiting=True)
        except Refused:
            books.roll_back_to(mark)
        return row.leg_count
    if is_live(books, identifier, row) and (key := key_of(books, identifier, row)):
        list_existing_trade(books, key, identifier, row)
        for side in sides_with(books, block, key, SIDE) if only_lists else ():
            if books.row(InstructionRow, side):
                place_again(books, block, side, identifier)
    return 1
