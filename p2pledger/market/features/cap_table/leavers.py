"""A holder of options leaves the company: vesting stops, and the grant expires at the end of its exercise window.

The windows are terms of the grant, so the company starts one alone. Any earlier end takes vested options, and needs
the holder. For the same reason the day of leaving cannot be backdated.
"""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.certificates import Journal
from p2pledger.market.conditions.options import GrantRow
from p2pledger.market.features.cap_table.classes import journal_for
from p2pledger.market.features.cap_table.grants import GrantOfHolder, apply_cancellation, look_ups, open_grant
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import (
    CancelOptions,
    GrantKind,
    GrantOptions,
    LeavingReason,
    PeriodUnit,
    RecordLeaver,
)
from p2pledger.primitives.market.vesting import LAST_DAY, months_later
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import day_text


def window_end(terms: GrantOptions, reason: LeavingReason, day: int) -> int | None:
    """Return the last day of exercise after leaving on a day; 0 for never, and None if the terms do not say.

    Vested stock units need no exercise, so without a window they keep their expiry.
    """
    windows = {each.reason: each for each in terms.windows}
    if (window := windows.get(reason) or windows.get(LeavingReason.ANY)) is None:
        return terms.expiry_day if terms.kind is GrantKind.RSU else None
    months = window.period * (12 if window.unit is PeriodUnit.YEARS else 1)
    end = day + window.period if window.unit is PeriodUnit.DAYS else months_later(day, months, 0, day)
    return min(end, terms.expiry_day or LAST_DAY) % LAST_DAY


def forfeiture(row: GrantRow, reason: LeavingReason, day: int) -> CancelOptions:
    """Return the cancellation of a leaver's unvested options. Its quantity may be 0."""
    text = "leaver" if reason is LeavingReason.ANY else f"leaver: {reason.name.lower().replace('_', ' ')}"
    return CancelOptions(row.terms.asset, row.terms.grant, row.outstanding - row.exercisable(day), reason=text)


def apply_leaver(journal: Journal, event: RecordLeaver) -> None:
    """Bring the expiry of a leaver's grant forward to ``event.last_day``. A ``last_day`` of 0 means no expiry."""
    journal.share_class(event.asset)
    books, row = journal.books, open_grant(journal.books, event.asset, event.grant)
    if event.last_day >= LAST_DAY or not journal.day <= (event.last_day or LAST_DAY) <= (
        row.terms.expiry_day or LAST_DAY
    ):
        raise Refused(Reason.WRONG_TIME, "the last day has passed, or is after the grant's expiry")
    after = replace(row, terms=replace(row.terms, expiry_day=event.last_day))
    books.put(GrantRow, GrantRow.key(row.id), after)
    books.put(GrantOfHolder, look_ups(row)[1], None)
    books.put(GrantOfHolder, look_ups(after)[1], GrantOfHolder())
    if row.expiry_ms:
        unschedule(books, row.expiry_ms, DueKind.OPTION_EXPIRY, row.id)
    if after.expiry_ms:
        schedule(books, after.expiry_ms, DueKind.OPTION_EXPIRY, row.id)


class RecordLeaverRule:
    """Cancels a leaver's unvested options, and moves the grant's expiry to the end of the exercise window.

    who may     the asset's issuer; for an earlier last day than the grant's terms give, with the holder
    signed by   the asset's issuer; the holder too, with with_holder
    needs       an open grant that has not expired; if options have vested, a window for the reason or a last day
                between today and the expiry
    changes     the grant, the sums of its pool, class and holder, and the journal; the task for its expiry
    refuses     (no_share_class), (unknown_grant), (retired), not_permitted, wrong_time, bad_cap_table_terms,
                options_vested
    """

    def must_sign(self, books: Books, operation: RecordLeaver) -> Iterator[bytes]:
        row = open_grant(books, operation.asset, operation.grant)
        yield row.company
        if operation.with_holder:
            yield row.terms.holder

    def execute(self, books: Books, operation: RecordLeaver, block: BlockContext) -> None:
        journal = journal_for(books, block, operation.asset, operation.code)
        row = open_grant(books, operation.asset, operation.grant)
        if 0 < row.terms.expiry_day < journal.day:
            raise Refused(Reason.WRONG_TIME, f"{operation.grant} has expired")
        if (unvested := forfeiture(row, operation.reason, journal.day)).quantity:
            apply_cancellation(journal, unvested)
            journal.append(unvested)
        if unvested.quantity == row.outstanding:
            return
        end = window_end(row.terms, operation.reason, journal.day)
        if end is None and not operation.last_day:
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, "the grant has no window for this reason, so give a last day")
        event = replace(operation, last_day=operation.last_day or end or 0)
        apply_leaver(journal, event)
        agreed = end or row.terms.expiry_day or LAST_DAY
        if 0 < event.last_day < agreed and not operation.with_holder:
            raise Refused(Reason.OPTIONS_VESTED, f"{operation.grant} can be exercised until {day_text(agreed)}")
        journal.append(event)
