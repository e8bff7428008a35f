"""Rejected sides. Their rows are cancelled, but their senders' books still expect the trades.

So a side keeps its own reference, its hold and its trade key until its deadline, and its sender has a task.
"""

from __future__ import annotations

from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.retired import list_cancellation
from p2pledger.market.features.settlement.lifecycle.ending import terminate
from p2pledger.market.features.settlement.lifecycle.expiry import with_expiry
from p2pledger.market.features.settlement.lifecycle.holds import holders_of_firm, take_back_holds
from p2pledger.market.features.settlement.rows import (
    MAX_UNMATCHED_DAYS,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    Matched,
    Processing,
    Settlement,
    Situation,
    TradeId,
    affirmation_key,
    participants_of,
    require_instruction,
)
from p2pledger.market.features.settlement.timing.outages import extended
from p2pledger.market.features.settlement.trade.trade_keys import key_of, list_side, unlist
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.dates import DAY_MS


@dataclass(frozen=True, slots=True)
class Rejection(PartRow):
    """A rejected side that its sender has neither corrected nor cancelled, keyed by sender and identifier."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 179

    deadline_ms: int


def rejection_of(books: Books, identifier: bytes, row: InstructionRow) -> Rejection | None:
    return books.row(Rejection, Rejection.key(row.by, identifier)) if row.was_rejected else None


def can_be_resent(books: Books, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether a side is rejected, and no half of a trade."""
    return row.matched is Matched.UNMATCHED and rejection_of(books, identifier, row) is not None


def reject(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow, account: bytes) -> None:
    """Cancel an instruction for one participant, or without one for the ledger. The others' sides become rejected."""
    sides = {each: require_instruction(books, each) for each in (identifier, *row.followers)}
    reason = IsoReason.CANI if account else IsoReason.CANS
    situation = Situation.REJECTED_BY_PARTICIPANT if account else Situation.CANNOT_TRADE
    terminate(books, block, identifier, row, Processing.CANCELLED, reason, situation)
    if not block.has(Gate.FIRMS_MATCH):
        return
    for each, side in sides.items():
        is_of_firm = bool(account) and holder_of(books, side.by) == holder_of(books, account)
        if not side.is_side or (is_of_firm and account != side.counterparty):
            continue
        deadline_ms = min(side.deadline_ms, block.time_ms + MAX_UNMATCHED_DAYS * DAY_MS)
        _keep_until(books, each, side, deadline_ms)
        if each not in (identifier, row.pair):
            side = _unlink(books, block, each, identifier)
        if side.matched is Matched.UNMATCHED and (key := key_of(books, each, side)):
            list_side(books, key, each)


def _keep_until(books: Books, identifier: bytes, side: InstructionRow, deadline_ms: int) -> None:
    books.put(Rejection, Rejection.key(side.by, identifier), Rejection(deadline_ms))
    schedule(books, deadline_ms + 1, DueKind.REJECTION_EXPIRY, identifier)


def _unlink(books: Books, block: BlockContext, identifier: bytes, principal: TradeId) -> InstructionRow:
    """Detach a side from its cancelled trade, with its firm's hold. Return its row."""
    trade, side = require_instruction(books, principal), require_instruction(books, identifier)
    links = b"".join(each for each in trade.followers if each not in (identifier, trade.pair))
    books.put(InstructionRow, principal, replace(trade, links=links))
    is_held = bool(holders_of_firm(books, principal, side.by))
    for account, affirmation in list(participants_of(books, identifier)):
        affirmation = replace(affirmation, held=is_held and account == side.by)
        books.put(AffirmationRow, affirmation_key(identifier, account), affirmation)
    side = replace(side, pair=b"", is_principal=True, holds=int(is_held))
    side = replace(side, matched=Matched.UNMATCHED, settlement=Settlement.PENDING)
    books.put(InstructionRow, identifier, side)
    list_cancellation(books, block, identifier, side.trade_day)
    return side


def end_rejection(books: Books, identifier: bytes, row: InstructionRow) -> None:
    """End a side's rejection, if it has one. Its row stays cancelled."""
    if (rejection := rejection_of(books, identifier, row)) is not None:
        books.put(Rejection, Rejection.key(row.by, identifier), None)
        unschedule(books, rejection.deadline_ms + 1, DueKind.REJECTION_EXPIRY, identifier)
        if row.matched is Matched.UNMATCHED:
            unlist(books, identifier, row)


def abandon_rejected(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> None:
    """End a side's rejection for good, if it has one, and with it the side's hold on a trade."""
    if block.has(Gate.SIDES_CAN_BE_WITHDRAWN) and rejection_of(books, identifier, row):
        take_back_holds(books, block, identifier, row.conflict)
    end_rejection(books, identifier, row)


def reopen(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> InstructionRow:
    """Make a rejected side an unmatched one again. Return its row, unwritten."""
    end_rejection(books, identifier, row)
    for account, affirmation in list(participants_of(books, identifier)):
        books.put(AffirmationRow, affirmation_key(identifier, account), replace(affirmation, cancels=False))
    return with_expiry(books, block, identifier, replace(row, processing=Processing.ACCEPTED, rule="", cancels=0))


def expire_rejection(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: lets a rejected side retire at its deadline. Outages extend that, as for a waiting side."""
    row = books.row(InstructionRow, reference)
    if row is None or (rejection := rejection_of(books, reference, row)) is None:
        return 1
    expires_ms = extended(books, row).expires_ms
    if rejection.deadline_ms >= row.expires_ms and expires_ms >= block.time_ms:
        _keep_until(books, reference, row, expires_ms)
    else:
        abandon_rejected(books, block, reference, row)
    return 1
