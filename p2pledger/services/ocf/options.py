"""Translates the transactions of equity compensation.

A grant keeps its ``security_id`` through exercises, and through cancellations without a balance. A balance or a
transfer ends it, and its successors are grants of their own. When a holder leaves, the unvested options are
forfeited at once, so a later cancellation of them changes nothing.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from fractions import Fraction
from heapq import heappop, heappush
from typing import Final

from p2pledger.market.conditions.options import GrantRow, grant_id, grant_of
from p2pledger.market.features.cap_table.grants import EXPIRED
from p2pledger.market.features.cap_table.leavers import forfeiture, window_end
from p2pledger.market.features.cap_table.views import awaited
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cap_table import (
    CancelOptions,
    ExerciseOptions,
    ExerciseWindow,
    GrantKind,
    GrantOptions,
    LeavingReason,
    PeriodUnit,
    RecordLeaver,
    RecordVesting,
)
from p2pledger.primitives.market.cap_table_events import GrantSplit
from p2pledger.primitives.market.vesting import LAST_DAY, Allocation
from p2pledger.primitives.text.prices import PRICE_SCALE
from p2pledger.services.ocf.package import Item
from p2pledger.services.ocf.pools import Pools
from p2pledger.services.ocf.recorder import Recorder, not_adding_up, referenced
from p2pledger.services.ocf.schedules import Schedules, met_condition
from p2pledger.services.ocf.stock import Stock
from p2pledger.services.ocf.terms import (
    NO_CURRENCY,
    Remark,
    chain_of,
    clipped,
    money_of,
    remaining,
    remarked_day,
    units_of,
)

REASONS: Final = {each.name: each for each in LeavingReason if each is not LeavingReason.ANY}
_OPTION_TYPES: Final = {"ISO": GrantKind.OPTION_ISO, "NSO": GrantKind.OPTION_NSO}


def is_appreciation_right(issuance: Item) -> bool:
    """Return whether an issuance is a stock appreciation right, which is not a claim to a number of shares."""
    return issuance.values.get("compensation_type") in ("CSAR", "SSAR")


class Options:
    """Translates equity compensation.

    ``labels`` has the label of each grant so far, by its ``security_id``. ``predecessors`` has the grant from which
    each balance or transferred grant stems.
    """

    def __init__(self, recorder: Recorder, stock: Stock, pools: Pools, schedules: Schedules) -> None:
        self._recorder, self._stock, self._package = recorder, stock, recorder.package
        self._pools, self._schedules = pools, schedules
        self.labels: dict[str, str] = {}
        self.predecessors: dict[str, str] = {}
        self._expiries: list[tuple[int, str]] = []
        self._expired: set[str] = set()
        self._forfeited = Counter[str]()
        """For each grant whose holder has left, the forfeited options that no cancellation has covered yet."""
        self._without_window: dict[str, Item] = {}
        """The grants whose holder left for a reason that their terms do not cover, each with the leaving event."""

    def _row(self, security: str) -> GrantRow:
        row = grant_of(self._recorder.replay.books, grant_id(self._recorder.identities.company, self.labels[security]))
        assert row is not None
        return row

    def _class(self, item: Item) -> str:
        return self._recorder.class_of(self._recorder.issuances[item.text("security_id")])

    def _units(self, item: Item) -> int:
        return units_of(item, "quantity", self._recorder.decimals[self._class(item)])

    def _price(self, item: Item, name: str) -> tuple[int, bytes]:
        amount, currency = money_of(item, name)
        if (price := amount * PRICE_SCALE).denominator > 1:
            raise item.error(f"{name} has more than the eight decimals of a price on the ledger")
        return int(price), self._recorder.identities.money(currency) if price or currency != NO_CURRENCY else b""

    def _windows(self, item: Item) -> tuple[ExerciseWindow, ...]:
        windows = {
            (each.choice("reason", REASONS), each.integer("period"), each.choice("period_type", PeriodUnit.__members__))
            for each in item.parts("termination_exercise_windows")
        }
        if len({reason for reason, _, _ in windows}) < len(windows):
            raise item.error("two termination_exercise_windows have the same reason")
        if len(windows) == len(REASONS) and len(lengths := {each[1:] for each in windows}) == 1:
            return (ExerciseWindow(LeavingReason.ANY, *lengths.pop()),)
        return tuple(ExerciseWindow(*each) for each in sorted(windows))

    def grant(self, item: Item, former_expiry: int | None) -> list[str]:
        """Translate an option grant.

        An export may have replaced the issuance's expiry by the last exercise day of a holder who left.
        ``former_expiry`` is then the original expiry.
        """
        recorder, security = self._recorder, item.text("security_id")
        decimals, kind = recorder.decimals[self._class(item)], item.choice("compensation_type", GrantKind.__members__)
        stated = _OPTION_TYPES.get(item.text("option_grant_type", ""), kind)
        kind = stated if kind is GrantKind.OPTION else kind
        if kind is not GrantKind.RSU:
            price, money = self._price(item, "exercise_price")
        elif item.has("exercise_price") and money_of(item, "exercise_price")[0]:
            raise item.error("restricted stock units have no exercise_price on the ledger")
        else:
            price, money = 0, b""
        if item.flag("early_exercisable"):
            self._package.omitted.add(
                "early_exercisable, since an exercise on the ledger needs vested options", item.id
            )
        expiry = item.day("expiration_date") % LAST_DAY if item.has("expiration_date") else 0  # 9999-12-31 is never.
        event = GrantOptions(
            recorder.asset(self._class(item)),
            recorder.own_label("grant", item),
            recorder.holder(item),
            self._units(item),
            price,
            money,
            self._pools.take(item),
            kind,
            expiry if former_expiry is None else former_expiry,
            windows=self._windows(item),
            **self._schedules.of(item, decimals),
        )
        if (predecessor := self.predecessors.get(security, "")) in self._forfeited:
            # Only a leaver's vested options are left, and their window runs on.
            last_day = min(expiry or LAST_DAY, self._row(predecessor).terms.expiry_day or LAST_DAY) % LAST_DAY
            event, self._forfeited[security] = replace(event, expiry_day=last_day, start_day=0, conditions=()), 0
            if predecessor in self._without_window:
                self._without_window[security] = self._without_window[predecessor]
        recorder.record(item, event)
        self.labels[security] = event.grant
        self._expect_expiry(security)
        return [security]

    def _expect_expiry(self, security: str) -> None:
        if day := self._row(security).terms.expiry_day:
            extended = remarked_day(self._recorder.issuances[security], Remark.EXTENDED)
            heappush(self._expiries, (max(day, extended) + 1, security))

    def vest(self, item: Item) -> None:
        terms = self._row(security := item.text("security_id")).terms
        if security in self._forfeited:
            raise not_adding_up(item, f"{terms.grant} vests after its holder has left")
        if item.type != "TX_VESTING_ACCELERATION":
            event = RecordVesting(terms.asset, terms.grant, met_condition(item, terms.conditions), item.day("date"))
        else:
            event = RecordVesting(terms.asset, terms.grant, accelerated=self._units(item))
        self._recorder.record_vesting(item, event)

    def reprice(self, item: Item) -> None:
        """Translate a repricing as a new grant of the outstanding options, since a grant's price never changes."""
        recorder, security = self._recorder, item.text("security_id")
        row, (price, money) = self._row(security), self._price(item, "new_exercise_price")
        if not row.outstanding:
            return self._package.warnings.add("a repricing has no effect, because its grant has ended", item.id)
        instalments = remaining(row, recorder.replay.day)
        if awaited(row) and row.exercisable(recorder.replay.day) < row.outstanding:
            what = f"the ledger cannot reprice {row.terms.grant}, which awaits a vesting start or event"
            raise item.error(what, hint="State a cancellation and a new grant instead")
        self.labels[security] = label = recorder.label("grant", row.terms.grant)
        terms = replace(row.terms, grant=label, quantity=row.outstanding, price=price, money=money, start_day=0)
        reason = f"repriced as {label}"
        try:
            recorder.record(item, CancelOptions(terms.asset, row.terms.grant, row.outstanding, reason=reason))
            recorder.record(item, replace(terms, allocation=Allocation.FRACTIONAL, conditions=chain_of(instalments)))
        except InvalidInput:
            self.labels[security] = row.terms.grant
            raise
        return self._package.warnings.add("a repriced grant continues as", label)

    def held_by(self, holder: str) -> list[str]:
        """Return a stakeholder's open grants, except those for which the holder's leaving is already recorded."""
        own = (each for each in self.labels if self._recorder.issuances[each].text("stakeholder_id") == holder)
        return [each for each in own if each not in self._forfeited and self._row(each).outstanding]

    def leave(self, item: Item, security: str, reason: LeavingReason) -> None:
        recorder, row = self._recorder, self._row(security)
        if (unvested := forfeiture(row, reason, recorder.replay.day)).quantity:
            recorder.record(item, unvested)
            self._pools.cancel(item, security, unvested.quantity)
        self._forfeited[security] = unvested.quantity
        if (last_day := window_end(row.terms, reason, recorder.replay.day)) is None:
            self._without_window[security] = item
        else:
            self.shorten(item, security, last_day, reason)

    def shorten(self, item: Item, security: str, last_day: int, reason: LeavingReason = LeavingReason.ANY) -> None:
        if (row := self._row(security)).outstanding:
            self._recorder.record(item, RecordLeaver(row.terms.asset, row.terms.grant, reason, last_day))
            self._expect_expiry(security)

    def check_open_grants(self) -> None:
        """Refuse the open grants whose first or last day of exercise the ledger would not know."""
        for security in self.labels:
            row, issuance = self._row(security), self._recorder.issuances[security]
            if not row.outstanding or issuance.has_failed:
                continue
            if issuance.flag("early_exercisable") and row.exercisable(self._recorder.replay.day) < row.outstanding:
                what = f"{row.terms.grant} is early_exercisable, but the ledger exercises only vested options"
                self._package.refuse_unless_ignored(issuance, "early_exercisable", what)
            if item := self._without_window.get(security):
                what = f"the termination_exercise_windows of {row.terms.grant} have none for {item.text('new_status')}"
                self._package.refuse(item.error(what, hint="Add that window, or a cancellation of the grant"))

    def exercise(self, item: Item, *, is_shared: bool) -> list[str]:
        recorder, security, units = self._recorder, item.text("security_id"), self._units(item)
        row = self._row(security)
        if security in self._expired:
            raise not_adding_up(item, f"{row.terms.grant} has expired")
        recorder.record(item, ExerciseOptions(row.terms.asset, row.terms.grant, units, row.price, row.terms.money))
        is_early = units > row.exercisable(min(recorder.replay.day, row.terms.expiry_day or LAST_DAY))
        if is_early and not recorder.issuances[security].flag("early_exercisable"):
            self._package.warnings.add("more options are exercised than have vested", item.id)
        return self._stock.deliver(item, row.terms.grant, self._class(item), units, is_shared=is_shared)

    def end(self, item: Item) -> None:
        """Translate a cancellation, a retraction or a transfer."""
        recorder, security = self._recorder, item.text("security_id")
        row, reason = self._row(security), item.text("reason_text", "") or "transfer"
        units = row.outstanding if item.type.endswith("_RETRACTION") else self._units(item)
        balance, results = item.text("balance_security_id", ""), item.texts("resulting_security_ids")
        is_cancellation = item.type.endswith("_CANCELLATION")
        if item.is_empty_text("balance_security_id"):
            self._package.warnings.add("an empty balance_security_id is read as none", item.id)
        if item.type.endswith("_TRANSFER") and not results:
            raise item.error("resulting_security_ids is missing")
        if security in self._expired:
            if balance or results:
                raise not_adding_up(item, f"{row.terms.grant} has expired")
            return
        if is_cancellation and security in self._forfeited:
            stated = min(units, self._forfeited[security])
            units, self._forfeited[security] = units - stated, self._forfeited[security] - stated
        for successors, expected in (([balance] * bool(balance), row.outstanding - units), (results, units)):
            issuances = [referenced(item, "a successor", recorder.issuances, each) for each in successors]
            if issuances and sum(map(self._units, issuances)) != expected:
                raise not_adding_up(
                    item, f"the successor securities of {row.terms.grant} do not add up to the expected quantity"
                )
        if (ended := row.outstanding if balance else units) or security not in self._forfeited:
            recorder.record(item, CancelOptions(row.terms.asset, row.terms.grant, ended, reason=clipped(reason, 100)))
        self._pools.give_back(item, security, ended - units * is_cancellation)
        self._pools.cancel(item, security, units * is_cancellation)

    def split(self, item: Item, asset: bytes, ratio: Fraction) -> None:
        for security, row in ((each, self._row(each)) for each in self.labels):
            if security in self._forfeited and row.terms.asset == asset:
                self._forfeited[security] = int(self._forfeited[security] * ratio)
            if row.outstanding and row.terms.asset == asset:
                self._recorder.record(item, GrantSplit(asset, row.terms.grant, *ratio.as_integer_ratio()))

    def expire(self, day: int) -> None:
        """Cancel the options that have expired before a day, each on its own date."""
        while self._expiries and self._expiries[0][0] <= day:
            self._recorder.replay.day, security = heappop(self._expiries)
            row, item = self._row(security), self._recorder.issuances[security]
            if not row.outstanding:
                continue
            self._expired.add(security)
            with self._package.attempt():
                self._recorder.record(
                    item, CancelOptions(row.terms.asset, row.terms.grant, row.outstanding, reason=EXPIRED)
                )
                self._pools.cancel(item, security, row.outstanding)
