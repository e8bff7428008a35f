"""Ends record dates at the start of a block: all together, or one at a time after a fault.

No units may move between the end of a record date and the flag that guards its asset. From rules version 5 on a block
does a bounded part of this work. If a record date is still overdue then, the block runs no scheduled tasks and defers
its transactions with ``block_full``. Nothing can add work meanwhile, so the pause ends.
"""

from __future__ import annotations

from itertools import takewhile
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.certificates import GrantOfClass
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    RecordDay,
    end_record_days,
    is_record_date_overdue,
    put_action,
    require_action,
)
from p2pledger.market.features.corporate_actions.reorganisation_rows import (
    put_reorganisation,
    require_reorganisation,
)
from p2pledger.market.features.corporate_actions.reorganisation_rules import involved_in, securities_of
from p2pledger.market.features.netting.closing import finish_pay_outs, pay_out_before_record_days
from p2pledger.market.features.orders.shares import finish_seizures
from p2pledger.market.holdings.due import DueItem, DueKind, schedule, unschedule
from p2pledger.market.holdings.stop import CURE_MS, is_hit
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

MAX_STEPS: Final = 1_024
"""The budget of one block for each of the netting pay-outs, seizures and corporate actions at record dates."""


def end_record_dates(books: Books, place: BlockContext) -> None:
    """End the record dates that have passed, after the netting pay-outs and seizures that began before them."""
    if books.is_empty(RecordDay.table):  # Every block comes here, and one scan is cheaper than three.
        return
    if not place.has(Gate.PAGED_RECORD_DATES):
        pay_out_before_record_days(books, place)
        end_record_days(books, place)
    elif not is_record_date_overdue(books, place) or (
        finish_pay_outs(books, place, MAX_STEPS) and finish_seizures(books, place, MAX_STEPS)
    ):
        end_record_days(books, place, MAX_STEPS, _put_off)


def _put_off(books: Books, place: BlockContext, identifier: bytes, action: ActionRow) -> bool:
    """Move a reorganisation's record date by a day, if a market-wide stop hits it and holders have to act before it.

    The date stays if another action depends on it. Elections are open during a stop for that case.
    """
    if not is_hit(books, action.record_ms):
        return False
    row = require_reorganisation(books, identifier)
    terms = row.terms
    if not terms.is_elective and not any(books.rows(GrantOfClass, GrantOfClass.prefix(terms.asset))):
        return False
    if any(involved_in(books, asset) != [identifier] for asset in securities_of(books, terms)):
        return False
    calendar = require_calendar(books, terms.calendar)
    day = calendar.day_of(place.time_ms + CURE_MS)
    record_ms, summary = calendar.time_ms(day + 1, 0), replace(action.terms, record_day=day, payment_day=day)
    put_action(
        books, identifier, replace(action, terms=summary, record_ms=record_ms, pay_ms=record_ms, ex_ms=record_ms)
    )
    put_reorganisation(books, replace(row, terms=replace(terms, record_day=day)))
    books.put(RecordDay, RecordDay.key(record_ms.to_bytes(8, "big"), identifier), RecordDay())
    unschedule(books, action.record_ms, DueKind.REORGANISE, identifier)
    schedule(books, record_ms, DueKind.REORGANISE, identifier)
    return True


def detach_record_dates(books: Books, place: BlockContext) -> list[DueItem]:
    """Delete the timers of the record dates that have passed, and return a task for each."""
    timers = (key for key, _ in books.rows(RecordDay))
    keys = list(takewhile(lambda key: int.from_bytes(key[1:9], "big") <= place.time_ms, timers))
    for key in keys:
        books.put(RecordDay, key, None)
    return [DueItem(int.from_bytes(key[1:9], "big"), DueKind.RECORD_DATE, key[9:41]) for key in keys]


def end_record_date(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: ends one detached record date. The holders at this moment are the holders of record."""
    row = require_action(books, reference, or_for_vote=True)
    if row.status is ActionStatus.ANNOUNCED:
        books.put(RecordDay, RecordDay.key(row.record_ms.to_bytes(8, "big"), reference), RecordDay())
        end_record_dates(books, place)
        schedule(books, row.record_ms, DueKind.RECORD_HOLDERS, reference)
    return 1
