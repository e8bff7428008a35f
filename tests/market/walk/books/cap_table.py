"""Certificates kept from the journal and compared with holdings, and options kept from the operations."""

from collections import Counter
from dataclasses import dataclass, replace
from datetime import date, timedelta
from fractions import Fraction
from math import ceil, inf

from p2pledger.engine.ledger.tables import Asset, Holding
from p2pledger.market.conditions.certificates import ClassRow, EntryRow
from p2pledger.market.conditions.instruments import instrument_of, is_mirror, split_factor
from p2pledger.market.conditions.options import GrantRow, grant_id, grant_of
from p2pledger.market.conditions.parties import same_party
from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.market.holdings.backlog import MIN_PAUSE_MS
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.cap_table import (
    CancelOptions,
    ExerciseOptions,
    GrantOptions,
    RecordLeaver,
    RecordVesting,
)
from p2pledger.primitives.market.cap_table_events import Certificates, GrantSplit, decode_event
from p2pledger.primitives.names import AssetKind
from tests.market.market_world import DAY_MS


@dataclass
class Grant:
    terms: GrantOptions
    day: int
    exercised: int = 0
    accelerated: int = 0
    left: int = 0
    """All but the cancelled options."""
    grace_day: int = 0
    """The last day of exercise, if a stop, an outage or a closed register has moved it."""
    has_left: bool = False

    def has_expired(self, day):
        return 0 < (self.grace_day or self.terms.expiry_day) < day

    def vested(self, day):
        terms, scheduled = self.terms, self.terms.quantity
        day = min(day, terms.expiry_day) if self.grace_day else day
        if terms.months:
            start, today, tomorrow = (
                date(1970, 1, 1) + timedelta(each) for each in (terms.start_day or self.day, day, day + 1)
            )
            months = 12 * (today.year - start.year) + today.month - start.month
            months -= today.day < start.day and tomorrow.day != 1
            months = min(months, terms.months) // terms.every_months * terms.every_months
            scheduled = terms.quantity * months // terms.months if months >= terms.cliff_months else 0
        return min(scheduled + self.accelerated, self.left)


def _limits(block):
    """After an issue, the holdings and options in all registers fit the limits that are set in any of them."""
    books, act = block.after, block.operations[-1] if block.operations else None
    if block.rules_version < 6 or not isinstance(act, Issue) or is_mirror(books, act.asset):
        return
    issuer, shares, options, limits = books.asset(act.asset).issuer, 0, 0, []
    for asset, row in books.rows(Asset, act.asset[:12]):
        if row.kind is AssetKind.SECURITY and same_party(books, row.issuer, issuer) and not is_mirror(books, asset):
            unit = Fraction(1, 10**row.decimals) / split_factor(books, asset)  # A split may have reached one register.
            share_class = books.row(ClassRow, ClassRow.key(asset))
            shares += unit * sum(each.total for _, each in books.rows(Holding, asset))
            options += unit * share_class.options if share_class else 0
            described = instrument_of(books, asset)
            limits.append((unit * share_class.terms.authorised if share_class else 0, True))
            limits.append((unit * described.issue_size if described else 0, False))
    if any(0 < limit < shares + options * counts_options for limit, counts_options in limits):
        yield "an issue exceeds the authorised shares or the issue size of its instrument"


class CapTables:
    def __init__(self, counts):
        self._counts, self._live, self._grants = counts, {}, {}
        self._last_ms = self._outage_end_ms = 0

    def block(self, block):
        for _, was, row in sorted(block.changed(EntryRow), key=lambda each: each[0]):
            event = None if was else decode_event(row.event)
            if isinstance(event, Certificates):
                yield from (f"{label} ends twice" for label in event.ended if not self._live.pop(label, None))
                self._live |= {each.label: each for each in event.issued}
                self._counts[f"certificates: {event.occasion.name.lower()}"] += 1
            elif isinstance(event, GrantSplit) or (isinstance(event, CancelOptions) and "merger" in event.reason):
                self._grants.pop(event.grant, None)
        yield from self._certificates(block)
        yield from self._options(block)
        yield from self._leavers(block)
        yield from _limits(block)

    def _leavers(self, block):
        """A leaver keeps the options that had vested, until the window ends."""
        for label, grant in [each for each in self._grants.items() if each[1].has_left]:
            asset = block.after.asset(grant.terms.asset)
            has_ended = grant.has_expired(block.time_ms // DAY_MS)
            if asset.flags & AssetFlag.CLOSED or (has_ended and block.has_backlog):
                continue
            row = grant_of(block.after, grant_id(asset.issuer, label))
            kept, due = row.outstanding if row else 0, 0 if has_ended else grant.left - grant.exercised
            if kept != due:
                yield f"a leaver has {kept} options, not {due}"
            if not due:
                self._counts["leavers whose windows ended"] += has_ended and grant.left > grant.exercised
                del self._grants[label]

    def _certificates(self, block):
        for _, row in block.after.rows(ClassRow):
            asset, stated = row.terms.asset, Counter()
            if block.after.asset(asset).flags & AssetFlag.CLOSED or row.is_certifying or row.unissued:
                continue
            for each in self._live.values():
                stated[each.holder] += each.quantity * (each.asset == asset)
            if stated != Counter({key[16:]: each.total for key, each in block.after.rows(Holding, asset)}):
                yield "the journal's certificates differ from the holdings"

    def _options(self, block):
        """The books forget the grants of a class that is reorganised, and check no terms of other shapes."""
        day, owed, is_known = block.time_ms // DAY_MS, Counter(), True
        if block.time_ms > self._last_ms + MIN_PAUSE_MS:
            self._outage_end_ms = block.time_ms
        self._last_ms = block.time_ms
        for _, was, now in block.changed(GrantRow):
            if was and now and was.grace_day != now.grace_day and now.terms.grant in self._grants:
                self._grants[now.terms.grant].grace_day = day + 1
                key = Closure.key(was.terms.asset)
                closure = block.before.row(Closure, key) or block.after.row(Closure, key)
                was_down = block.rules_version >= 6 and self._outage_end_ms > was.expiry_ms + MIN_PAUSE_MS
                if not (block.may_move(was.expiry_ms) or was_down or (closure and closure.record_ms < was.expiry_ms)):
                    yield "the expiry of options has moved without a stop or an outage"
        for act in block.operations:
            grant = self._grants.get(getattr(act, "grant", None))
            if isinstance(act, GrantOptions) and not act.conditions and not act.allocation:
                self._grants[act.grant] = Grant(act, day, left=act.quantity)
            elif grant is None:
                is_known &= not isinstance(act, ExerciseOptions)
            elif isinstance(act, RecordVesting):
                grant.accelerated += act.accelerated
            elif isinstance(act, RecordLeaver):  # The walk's windows are in days, and for any reason.
                grant.left, grant.has_left, terms = grant.vested(day), True, grant.terms
                agreed = min([terms.expiry_day or inf, *(day + each.period for each in terms.windows)])
                if 0 < act.last_day < agreed and not act.with_holder and grant.left > grant.exercised:
                    yield "the company has shortened a leaver's window"
                grant.terms = replace(terms, expiry_day=act.last_day or agreed)
            elif isinstance(act, CancelOptions):
                is_free = act.with_holder or grant.has_expired(day)
                kept = grant.exercised if is_free else grant.vested(day)
                grant.left -= act.quantity or grant.left - kept
                if grant.left < kept:
                    yield "the company has cancelled vested options"
            elif isinstance(act, ExerciseOptions):
                grant.exercised += act.quantity
                closure = block.after.row(Closure, Closure.key(act.asset))
                as_of = (closure.record_ms - 1) // DAY_MS if closure else day
                if grant.exercised > grant.vested(as_of) or grant.has_expired(as_of):
                    yield "options were exercised that were not vested, or had expired"
                owed[grant.terms.holder] += ceil(Fraction(act.quantity * grant.terms.price, 10**6))
                self._counts["exercises that were checked"] += 1
        for each in block.movements:
            if each.operation == ExerciseOptions.code and each.cause is Cause.OWNER:
                owed[each.source] -= each.amount
        if is_known and any(owed.values()):
            yield "an exercise has not paid its price"
