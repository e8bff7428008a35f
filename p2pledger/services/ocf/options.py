"""Translates the transactions of equity compensation.

A grant keeps its ``security_id`` through exercises, and through cancellations without a balance. A balance or a
transfer ends it, and its successors are grants of their own.
"""

from __future__ import annotations

from fractions import Fraction
from heapq import heappop, heappush
from math import ceil
from typing import Final

from p2pledger.market.conditions.options import GrantRow, grant_id, grant_of
from p2pledger.market.features.cap_table.grants import EXPIRED
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cap_table import CancelOptions, ExerciseOptions, GrantKind, GrantOptions, RecordVesting
from p2pledger.primitives.market.cap_table_events import GrantSplit
from p2pledger.primitives.market.vesting import LAST_DAY, Allocation, Trigger
from p2pledger.primitives.text.prices import PRICE_SCALE
from p2pledger.services.ocf.package import Item
from p2pledger.services.ocf.recorder import Recorder, not_adding_up, referenced
from p2pledger.services.ocf.stock import Stock
from p2pledger.services.ocf.terms import (
    NO_CURRENCY,
    clipped,
    condition_name,
    money_of,
    read_terms,
    read_vestings,
    units_of,
)

_OPTION_TYPES: Final = {"ISO": GrantKind.OPTION_ISO, "NSO": GrantKind.OPTION_NSO}


def is_grant(issuance: Item) -> bool:
    """Appreciation rights are no claim to a number of shares."""
    is_compensation = issuance.type == "TX_EQUITY_COMPENSATION_ISSUANCE"
    return is_compensation and issuance.text("compensation_type") not in ("CSAR", "SSAR")


class Options:
    """``labels``: the grants so far, by their ``security_id``."""

    def __init__(self, recorder: Recorder, stock: Stock) -> None:
        self._recorder, self._stock, self._package = recorder, stock, recorder.package
        self._terms = self._package.by_id("vesting_terms")
        self.labels: dict[str, str] = {}
        self.starts: dict[str, Item] = {}
        self.started_later: set[str] = set()
        self.used_terms: set[str] = set()
        self._expiries: list[tuple[int, str]] = []
        self._expired: set[str] = set()

    def _row(self, security: str) -> GrantRow:
        row = grant_of(self._recorder.replay.books, grant_id(self._recorder.identities.company, self.labels[security]))
        assert row is not None
        return row

    def _class(self, item: Item) -> str:
        return self._recorder.class_of(self._recorder.issuances[item.text("security_id")])

    def _units(self, item: Item) -> int:
        return units_of(item, "quantity", self._recorder.decimals[self._class(item)])

    def grant(self, item: Item) -> list[str]:
        recorder, security, warnings = self._recorder, item.text("security_id"), self._package.warnings
        decimals, kind = recorder.decimals[self._class(item)], item.choice("compensation_type", GrantKind.__members__)
        if kind is GrantKind.OPTION:
            kind = _OPTION_TYPES.get(item.text("option_grant_type", ""), kind)
        amount, currency = (Fraction(0), NO_CURRENCY) if kind is GrantKind.RSU else money_of(item, "exercise_price")
        if (price := ceil(amount * PRICE_SCALE)) != amount * PRICE_SCALE:
            warnings.add("an exercise price is rounded up to eight decimals", item.id)
        allocation, conditions = Allocation.FRACTIONAL, read_vestings(item.parts("vestings"), decimals)
        if not conditions and item.has("vesting_terms_id"):
            self.used_terms.add((terms := referenced(item, "vesting_terms_id", self._terms)).id)
            allocation, conditions = read_terms(terms, decimals)
        start, has_start = self.starts.get(security), any(each.trigger is Trigger.START for each in conditions)
        if has_start != bool(start or security in self.started_later):
            what = (
                "nothing vests, because no vesting start is recorded for" if has_start else "a vesting start is unused"
            )
            warnings.add(what, item.id)
        if item.flag("early_exercisable"):
            self._package.omitted.add(
                "early_exercisable, since an exercise on the ledger needs vested options", item.id
            )
        plan, self.labels[security] = recorder.plan_of(item), recorder.own_label("grant", item)
        event = GrantOptions(
            recorder.asset(self._class(item)),
            self.labels[security],
            recorder.holder(item),
            self._units(item),
            price,
            recorder.identities.money(currency) if price or currency != NO_CURRENCY else b"",
            recorder.pool(plan).terms.name if plan else "",
            kind,
            item.day("expiration_date") % LAST_DAY if item.has("expiration_date") else 0,  # 9999-12-31 is never.
            start.day("date") if start and has_start else 0,
            allocation=allocation,
            conditions=conditions,
        )
        recorder.record(item, event)
        if event.expiry_day:
            heappush(self._expiries, (event.expiry_day + 1, security))
        return [security]

    def vest(self, item: Item) -> list[str]:
        terms = self._row(item.text("security_id")).terms
        if item.type != "TX_VESTING_ACCELERATION":
            condition = condition_name(item.text("vesting_condition_id"))
            event = RecordVesting(terms.asset, terms.grant, condition, item.day("date"))
        else:
            event = RecordVesting(terms.asset, terms.grant, accelerated=self._units(item))
        try:
            self._recorder.record(item, event)
        except InvalidInput:
            self._package.warnings.add("a vesting event has no effect, by its grant's terms or end", item.id)
        return []

    def exercise(self, item: Item, *, is_shared: bool) -> list[str]:
        recorder, security, units = self._recorder, item.text("security_id"), self._units(item)
        row = self._row(security)
        if security in self._expired:
            raise not_adding_up(item, f"{row.terms.grant} has expired")
        recorder.record(item, ExerciseOptions(row.terms.asset, row.terms.grant, units, row.price, row.terms.money))
        if units > row.exercisable(recorder.replay.day) and not recorder.issuances[security].flag("early_exercisable"):
            self._package.warnings.add("more options are exercised than have vested", item.id)
        return self._stock.deliver(item, row.terms.grant, self._class(item), units, is_shared=is_shared)

    def end(self, item: Item) -> list[str]:
        """Translate a cancellation, a retraction or a transfer."""
        recorder, security = self._recorder, item.text("security_id")
        row, reason = self._row(security), item.text("reason_text", "") or "transfer"
        units = row.outstanding if item.type.endswith("_RETRACTION") else self._units(item)
        balance, results = item.text("balance_security_id", ""), item.texts("resulting_security_ids")
        if item.is_empty_text("balance_security_id"):
            self._package.warnings.add("an empty balance_security_id is read as none", item.id)
        if security in self._expired:
            return []
        for successors, expected in (([balance] * bool(balance), row.outstanding - units), (results, units)):
            issuances = [referenced(item, "a successor", recorder.issuances, each) for each in successors]
            if issuances and sum(map(self._units, issuances)) != expected:
                raise not_adding_up(item, f"the successors of {row.terms.grant} have another quantity")
        ended = row.outstanding if balance else units
        recorder.record(item, CancelOptions(row.terms.asset, row.terms.grant, ended, reason=clipped(reason, 100)))
        if item.type.endswith("_CANCELLATION"):
            self._leave_pool(item, security, units)
        return []

    def _leave_pool(self, item: Item, security: str, units: int) -> None:
        plan = self._recorder.plan_of(self._recorder.issuances[security])
        if plan and plan.text("default_cancellation_behavior", "RETURN_TO_POOL") != "RETURN_TO_POOL":
            self._package.omitted.add("default_cancellation_behavior for future cancellations, which return", plan.id)
            self._recorder.spend(item, plan, units)

    def split(self, item: Item, asset: bytes, ratio: Fraction) -> None:
        for row in map(self._row, self.labels):
            if row.outstanding and row.terms.asset == asset:
                self._recorder.record(item, GrantSplit(asset, row.terms.grant, *ratio.as_integer_ratio()))

    def expire(self, day: int) -> None:
        """Cancel the options that have expired before a day, each on its own date."""
        while self._expiries and self._expiries[0][0] <= day:
            self._recorder.replay.day, security = heappop(self._expiries)
            row, item = self._row(security), self._recorder.issuances[security]
            if row.outstanding:
                self._expired.add(security)
                self._recorder.record(
                    item, CancelOptions(row.terms.asset, row.terms.grant, row.outstanding, reason=EXPIRED)
                )
                self._leave_pool(item, security, row.outstanding)
