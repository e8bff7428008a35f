"""Ends the waits that a block's changes may have ended.

The state after the block is compared with its parent. So no rule that moves units needs to know of the queue, in Python
or in the core, and none can forget it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.settlement.fails.blame import CutOffBalance, copy_balance, reclaimed_holdings
from p2pledger.market.features.settlement.queue.listing import (
    PERMISSION_CHANGES,
    clear_entries,
    enqueue,
    missed_start_ms,
)
from p2pledger.market.features.settlement.queue.rows import (
    HoldingQueue,
    QueuedTrade,
    WaitForRoom,
    WaitForRule,
    has_covered_entry,
)
from p2pledger.market.features.settlement.queue.turns import is_contended, wake_if_covered
from p2pledger.market.features.settlement.rows import TradeId, require_instruction
from p2pledger.market.features.settlement.timing.outages import as_of_cut_off
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.pacing import Pass, advance_pass, pass_of, request_pass, request_urgent_pass
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

_RULE_TABLES: Final = (
    *(Table.ACCOUNTS, Table.ASSETS, Table.PARTIES, Table.OWNERS, Table.BENEFICIARIES, Table.PERMISSIONS),
    *(Table.INSTRUMENTS, Table.VENUES, Table.HOLDER_RULES, Table.HOLDER_SUMS, Table.CLAIMS, Table.TRUSTED),
    *(Table.MONIES, Table.ORDERS, Table.ORDERS_OVER, Table.RULES, Table.CORPORATE_ACTIONS, Table.CREDIT),
    *(Table.ISSUER_SERVICES, Table.OBLIGATIONS),
)
"""The tables that decide whether a funded trade may settle. A failed attempt changes none, so passes come to an end."""
_ROOM_TABLES: Final = (*_RULE_TABLES, Table.NETTING, Table.ENCUMBRANCES, Table.CONTRACTS)
"""The tables that decide the room under a cap: also members and nets, cover, and prices."""


def wake_queues(parent: core.Version, version: core.Version, block: BlockContext) -> core.Version:
    """Return the state after a block with the turns, passes and copied balances that its changes call for."""
    if not block.has(Gate.SETTLEMENT_QUEUE) or not version.scan(Table.FAILS, QueuedTrade.prefix(), limit=1):
        return version
    changed = set(version.changed_tables(parent))
    books = Books(version)
    holdings = [each for each in _touched(parent, version, HoldingQueue) if is_contended(books, each, block.time_ms)]
    followed = {*_touched(parent, version, CutOffBalance), *reclaimed_holdings(parent, version)}
    may_have_room = not changed.isdisjoint(_ROOM_TABLES) and any(books.rows(WaitForRoom))
    if not (holdings or followed or may_have_room) and changed.isdisjoint((Table.CALENDARS, *_RULE_TABLES)):
        return version
    with version.branch() as branch:
        books = Books(branch)
        before = Books(parent)
        for holding in sorted(followed):
            copy_balance(before, books, block, holding)
        if Table.CALENDARS in changed:
            requeue_all(books, block)
        if not changed.isdisjoint(_RULE_TABLES) and any(books.rows(WaitForRule)):
            request_pass(books, block, DueKind.REQUEUE_BLOCKED)
        if may_have_room:
            request_pass(books, block, DueKind.REQUEUE_CAPPED)
        books.post(branch)
        for holding in holdings:
            books = Books(branch)
            wake_if_covered(books, holding, block.time_ms)
            books.post(branch)
        if block.has(Gate.TRADE_RECORDS):
            branch.pack_trades(version)
        woken = branch.commit()
    version.release()
    return woken


def _touched(parent: core.Version, version: core.Version, kind: type[PartRow]) -> list[bytes]:
    """Return the holdings with rows of this kind whose balance or rows have changed.

    An attempt may have seen a balance that the block then restored. Only the rows have changed in that case.
    """
    if not version.scan(Table.FAILS, kind.prefix(), limit=1):
        return []
    return sorted({*_changed_holdings(parent, version, kind), *_changed_rows(parent, version, kind)})


def _changed_holdings(parent: core.Version, version: core.Version, kind: type[PartRow]) -> Iterator[bytes]:
    """Yield the changed holdings that have such a row. Each list skips to the other, so the shorter sets the cost."""
    after = None
    while changes := version.changes(parent, Table.HOLDINGS, after, 1):
        changed = changes[0][0]
        if not (rows := version.scan(Table.FAILS, kind.prefix(), _key_before(kind.key(changed)), 1)):
            return
        waiting = rows[0][0][1:49]
        if waiting == changed:
            yield changed
        after = changed if waiting == changed else _key_before(waiting)


def _key_before(key: bytes) -> bytes:
    return (int.from_bytes(key) - 1).to_bytes(len(key))


def _changed_rows(parent: core.Version, version: core.Version, kind: type[PartRow]) -> Iterator[bytes]:
    key = kind.key()
    while (changes := version.changes(parent, Table.FAILS, key, 1)) and (key := changes[0][0])[0] == kind.kind:
        yield key[1:49]


def requeue_all(books: Books, block: BlockContext) -> None:
    """Start a pass over all queued trades, after a rare change that may concern any of them."""
    if block.has(Gate.SETTLEMENT_QUEUE) and any(books.rows(QueuedTrade)):
        request_pass(books, block, DueKind.REQUEUE_ALL)


def requeue_page(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: requeues a page of all queued trades. The cost is their legs.

    Outside real time a short trade is left to its review, since programs allow parts and then choose their size.
    """

    def visit(key: bytes, queued: QueuedTrade) -> int:
        identifier = TradeId(key[1:33])
        row = require_instruction(books, identifier)
        if start_ms := missed_start_ms(books, block, row, queued):
            clear_entries(books, identifier, start_ms)
        if start_ms or require_calendar(books, row.calendar).real_time or has_covered_entry(books, queued):
            enqueue(books, block, identifier, row)
        return row.leg_count

    return advance_pass(books, block, DueKind.REQUEUE_ALL, QueuedTrade, visit)


def as_of_pass(books: Books, block: BlockContext, market: str, under_way: Pass) -> BlockContext:
    """Return the block context in which a pass visits a trade of this market.

    A pass that was still pending at the market's cut-off is completed as of that cut-off. Any other uses ``block``.
    """
    calendar, cut_off_ms = require_calendar(books, market), under_way.cut_off_ms
    if not cut_off_ms or cut_off_ms != calendar.cut_off_ms(calendar.day_of(cut_off_ms)):
        return block
    return replace(block, time_ms=as_of_cut_off(books, block, market, cut_off_ms).as_of_ms)


def requeue_blocked_page(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: requeues a page of the trades that a rule stops, oldest first. The cost is their legs."""
    if reference == PERMISSION_CHANGES:
        request_pass(books, block, DueKind.REQUEUE_BLOCKED)
        return 1
    under_way = pass_of(books, DueKind.REQUEUE_BLOCKED)
    if any(reference):  # It is a cut-off.
        if under_way is not None:
            request_urgent_pass(books, block, DueKind.REQUEUE_BLOCKED, int.from_bytes(reference))
        return 1

    def visit(_: bytes, entry: WaitForRule) -> int:
        row = require_instruction(books, entry.instruction)
        enqueue(books, as_of_pass(books, block, row.calendar, under_way or Pass()), TradeId(entry.instruction), row)
        return row.leg_count

    return advance_pass(books, block, DueKind.REQUEUE_BLOCKED, WaitForRule, visit)
