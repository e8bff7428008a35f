"""Ends record dates at the start of a block: all together, or one at a time after a fault."""

from __future__ import annotations

from itertools import takewhile

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import (
    ActionStatus,
    RecordDay,
    end_record_days,
    require_action,
)
from p2pledger.ledger.market.features.netting.closing import pay_out_before_record_days
from p2pledger.ledger.market.holdings.due import DueItem, DueKind, schedule
from p2pledger.ledger.rule import BlockContext


def end_record_dates(books: Books, place: BlockContext) -> None:
    """Complete the netting pay-outs of the assets whose record date has passed, and end these record dates."""
    if books.is_empty(RecordDay.table):  # Every block comes here, and one scan is cheaper than three.
        return
    pay_out_before_record_days(books, place)
    end_record_days(books, place)


def detach_record_dates(books: Books, place: BlockContext) -> list[DueItem]:
    """Delete the timers of the record dates that have passed, and return a task for each."""
    timers = (key for key, _ in books.rows(RecordDay))
    keys = list(takewhile(lambda key: int.from_bytes(key[1:9], "big") <= place.time_ms, timers))
    for key in keys:
        books.put(RecordDay, key, None)
    return [DueItem(int.from_bytes(key[1:9], "big"), DueKind.RECORD_DATE, key[9:41]) for key in keys]


def end_record_date(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends one detached record date. The holders at this moment are the holders of record."""
    row = require_action(books, reference)
    if row.status is ActionStatus.ANNOUNCED:
        books.put(RecordDay, RecordDay.key(row.record_ms.to_bytes(8, "big"), reference), RecordDay())
        end_record_dates(books, place)
        schedule(books, row.record_ms, DueKind.RECORD_HOLDERS, reference)
    return 1
