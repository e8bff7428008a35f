"""How classes, certificates and grants follow a reorganisation.

A split or stock dividend reissues every certificate, and scales authorised shares, pools, conversion ratios and grants.
Any other reorganisation cancels the shares that it takes. Its outturns are transfers from the announcing account.

A *merger* here is any reorganisation that leaves none of the class. Its options are *assumed* if it pays in a share
class whose issuer has signed it: they become options on that class, and cash that comes with the shares lowers their
exercise price. Otherwise they are cancelled. Unless they are assumed at their full value, a merger needs ten days'
notice, in which vested options can be exercised. So do spin-offs and reverse splits, whose outturns and money for
fractions go to shares alone.

From rules version 6 on, a merger also pays out vested options, as if they had been exercised on the record date. They
get the outturns that are not assumed, less the exercise price, if the cash among these covers that price.
"""

from __future__ import annotations

from collections.abc import Iterator
from fractions import Fraction
from hashlib import sha256
from math import ceil
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.certificates import (
    ClassRow,
    GrantOfClass,
    HolderRow,
    Journal,
    certify,
    class_of,
    put_class,
    reconcile,
    require_authorised,
    require_class,
)
from p2pledger.market.conditions.corporate_actions import require_action
from p2pledger.market.conditions.options import GrantRow, assumed_in, grant_id, grant_of, payout, vested_at_merger
from p2pledger.market.conditions.reorganisations import Change, Closure, Credit, Term
from p2pledger.market.conditions.retired import is_retired
from p2pledger.market.feature import Busy, Follower, Stage
from p2pledger.market.features.cap_table import grants
from p2pledger.market.features.cap_table.classes import pools_of
from p2pledger.market.features.cap_table.history import apply_event
from p2pledger.market.features.corporate_actions.positions import free_position, pay_credits
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.market.features.corporate_actions.reorganisation_steps import add_needs
from p2pledger.market.holdings.stop import is_hit
from p2pledger.market.rule import BlockContext, Refused, require_no_overflow
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import (
    CancelOptions,
    ExerciseOptions,
    RecordVesting,
    SetShareClass,
)
from p2pledger.primitives.market.cap_table_events import Event, GrantSplit, NewCertificate, Occasion, Split
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

NOTICE_DAYS: Final = 10
_MAX_ROUNDING: Final = Fraction(1, 100)
"""The largest fraction of a grant that may be lost to rounding when a merger converts it into fewer options.

If more would be lost, the merger needs a notice period.
"""


def _record(journal: Journal, event: Event) -> None:
    journal.append(apply_event(journal, event))


def _split_terms(journal: Journal, asset: bytes, ratio: Fraction) -> Iterator[SetShareClass]:
    """Yield the new terms of each share class whose authorised shares or conversion ratio a split changes."""
    for each in journal.row.classes:
        terms = after = journal.share_class(each).terms
        if each == asset:
            after = replace(terms, authorised=ceil(terms.authorised * ratio))
        if terms.converts_to and asset in (each, terms.converts_to):
            conversion = Fraction(terms.numerator, terms.denominator) * (1 / ratio if each == asset else ratio)
            after = replace(after, numerator=conversion.numerator, denominator=conversion.denominator)
        if after != terms:
            yield after


def _check(books: Books, block: BlockContext, change: Change, key: bytes, row: ClassRow) -> None:
    if not change.is_mandatory:
        return
    journal = Journal.today(books, block, row.company)
    if row.unissued or not journal.row.is_live:
        raise Refused(Reason.BAD_HISTORY, "the import of the cap table is unfinished")
    is_assumed = False
    if change.is_rescaling:
        ratio, pools = change.kept, [each for each in pools_of(books, row.company) if each.terms.asset == change.asset]
        quantities = (
            row.shares + row.options,
            row.max_grant,
            *(max(each.terms.reserved, each.exercised) for each in pools),
        )
        numbers = [*ratio.as_integer_ratio(), ceil(max(quantities) * ratio), ceil(row.max_price / ratio)]
        numbers += [
            max(each.authorised, each.numerator, each.denominator)
            for each in _split_terms(journal, change.asset, ratio)
        ]
        require_no_overflow(max(numbers), 0)
    elif not change.kept and row.options:
        part = assumed_in(books, change, row.company)
        if part is not None:
            require_authorised(books, block, part.asset, int(row.options * part.ratio))
            require_no_overflow(max(ceil(row.max_grant * part.ratio), ceil(row.max_price / _per_share(part))), 0)
            # From version 6 on, ``_count_grant`` asks how much of each grant is rounded away.
            is_assumed = not change.parts[1:] and (part.ratio >= 1 or block.has(Gate.ONE_COMMIT_POINT))
    if row.options and change.endangers_options and not is_assumed:
        _require_notice(books, change)


def _require_notice(books: Books, change: Change) -> None:
    notice_ms = require_action(books, change.id).record_ms - require_reorganisation(books, change.id).announced_ms
    if notice_ms < NOTICE_DAYS * DAY_MS:
        raise Refused(Reason.OPTIONS_VESTED, f"option holders need {NOTICE_DAYS} days' notice")
    closure = books.row(Closure, Closure.key(change.asset))
    if closure and not closure.grace_end_ms and is_hit(books, closure.record_ms):  # It began under version 5.
        raise Refused(Reason.OPTIONS_VESTED, "option holders could not exercise in a market-wide stop")


def _per_share(part: Term) -> Fraction:
    return Fraction(part.outturn.new, 10**8 * part.outturn.old)


def _count_grant(books: Books, block: BlockContext, change: Change, key: bytes, _: GrantOfClass) -> None:
    if not change.kept and (row := grant_of(books, key[17:49])) is not None:
        part = assumed_in(books, change, row.company)
        assumed = row.outstanding * part.ratio if part is not None and part.ratio < 1 else 0
        if assumed % 1 > assumed * _MAX_ROUNDING:
            _require_notice(books, change)
        add_needs(books, change.id, payout(books, change, row))


def _restate_class(books: Books, block: BlockContext, change: Change, key: bytes, row: ClassRow) -> None:
    journal, ratio = Journal.today(books, block, row.company), change.kept
    if change.is_rescaling:
        _record(journal, Split(change.asset, *ratio.as_integer_ratio()))
        put_class(books, replace(row, max_grant=0, max_price=0))  # Each open grant renews them.
        for terms in list(_split_terms(journal, change.asset, ratio)):
            _record(journal, terms)


def _restate_holder(books: Books, block: BlockContext, change: Change, key: bytes, row: HolderRow) -> None:
    asset, account, old, new = change.asset, key[17:49], 0, 0
    journal = Journal.today(books, block, require_class(books, asset).company)
    for label, quantity in row.certificates if change.is_rescaling else ():
        old += quantity
        share, new = int(old * change.kept) - new, int(old * change.kept)
        certify(journal, Occasion.SPLIT, [label], [NewCertificate("", asset, account, share)] if share else [])
    note = "fractions of a split" if change.is_rescaling else change.terms.kind.name.lower().replace("_", " ")
    reconcile(journal, asset, account, books.holding(asset, account).total, note)


def _restate_grant(books: Books, block: BlockContext, change: Change, key: bytes, _: GrantOfClass) -> None:
    row = grant_of(books, key[17:49])
    assert row is not None, "an open grant has its row"
    journal, is_ordered = Journal.today(books, block, row.company), block.has(Gate.EVENTS_IN_DATE_ORDER)
    if is_ordered and require_action(books, change.id).record_ms < row.expiry_ms <= block.time_ms:
        row = grants.extend(journal, row)  # Its last day ended while the register was closed.
    if change.is_rescaling:
        _record(journal, GrantSplit(change.asset, row.terms.grant, *change.kept.as_integer_ratio()))
    elif not change.kept:
        part = assumed_in(books, change, row.company)
        is_counted = require_reorganisation(books, change.id).cancels_last
        if credits := payout(books, change, row) if is_counted else []:
            position = free_position(row.terms.holder, vested_at_merger(books, change, row))
            pay_credits(books, block, change, position, [Credit(change.asset, 0), *credits])
        successor = "" if part is None else _assume(journal, change, part, _at_expiry(row) if is_ordered else row)
        reason = "paid out in a merger" if credits else "merger"
        grants.cancel(journal, row, f"replaced by {successor} in a merger" if successor else reason)


def _at_expiry(row: GrantRow) -> GrantRow:
    """Return a grant with its unvested options cancelled, if its last day of exercise was extended.

    Otherwise those options could vest during the added days, in the grant that replaces this one.
    """
    unvested = row.outstanding - row.exercisable(row.grace_day) if row.grace_day else 0
    return replace(row, outstanding=row.outstanding - unvested, cancelled=row.cancelled + unvested)


def _assume(old: Journal, change: Change, part: Term, row: GrantRow) -> str:
    """Recreate a grant and its history in the outturn's class. Return the new label, or "" if nothing is left of it."""
    books, terms, asset = old.books, row.terms, part.asset
    journal = replace(old, company=require_class(books, asset).company)
    outstanding, exercised, cancelled, accelerated = (
        int(each * part.ratio) for each in (row.outstanding, row.exercised, row.cancelled, row.accelerated)
    )
    if not outstanding or 0 < row.last_day < old.day or terms.holder == journal.company:
        return ""
    label, quantity = terms.grant, outstanding + exercised + cancelled
    if grant_of(books, identifier := grant_id(journal.company, label)) or is_retired(books, identifier):
        suffix = sha256(row.id + old.time_ms.to_bytes(8, "big")).hexdigest()[:8]
        label = f"{label.encode()[:39].decode(errors='ignore')}/{suffix}"
    cash = sum(_per_share(each) for each in change.parts if terms.money and each.asset[:12] == terms.money[:12])
    price = ceil(max(0, row.price - cash * 10**8) / _per_share(part))
    conditions = tuple(replace(each, quantity=each.quantity * quantity // terms.quantity) for each in terms.conditions)
    terms = replace(terms, asset=asset, grant=label, quantity=quantity, price=price, pool="", conditions=conditions)
    terms = replace(terms, expiry_day=row.last_day)
    events: list[Event] = [terms, *(RecordVesting(asset, label, name, day) for name, day in row.events)]
    events += [RecordVesting(asset, label, accelerated=min(accelerated, quantity))] * bool(accelerated)
    events += [ExerciseOptions(asset, label, exercised)] * bool(exercised)
    events += [CancelOptions(asset, label, cancelled, reason="before the merger")] * bool(cancelled)
    mark = books.savepoint()
    try:
        for event in events:
            _record(journal, event)
    except Refused:  # Such as sums beyond 64 bits. A follower must not refuse.
        books.roll_back_to(mark)
        return ""
    return label


def _close_pools(books: Books, block: BlockContext, change: Change, key: bytes, row: ClassRow) -> None:
    for pool in () if change.kept else pools_of(books, row.company):
        if pool.terms.asset == change.asset and pool.available:
            _record(Journal.today(books, block, row.company), replace(pool.terms, reserved=pool.exercised))


def _is_certifying(books: Books, asset: bytes) -> bool:
    return (row := class_of(books, asset)) is not None and row.is_certifying


FOLLOWERS: Final[tuple[Follower[Any] | Busy, ...]] = (
    Busy(_is_certifying),
    Follower(ClassRow, Stage.CHECK, _check, ClassRow.prefix),
    Follower(GrantOfClass, Stage.FUND, _count_grant, GrantOfClass.prefix, gate=Gate.ONE_COMMIT_POINT),
    Follower(ClassRow, Stage.RESTATE, _restate_class, ClassRow.prefix),
    Follower(HolderRow, Stage.RESTATE, _restate_holder, HolderRow.prefix),
    Follower(GrantOfClass, Stage.RESTATE, _restate_grant, GrantOfClass.prefix),
    Follower(ClassRow, Stage.RESTATE, _close_pools, ClassRow.prefix),
)
