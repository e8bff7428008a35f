"""Translates stock plans into option pools.

The ledger's pool counts only the options on its own class, and takes back each one that is cancelled. Everything else
changes its size here: shares and other options that come from the plan, cancellations that do not return, and returns
from another plan. A plan's default applies to a cancelled security until a return to a pool says otherwise.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from fractions import Fraction
from typing import Final

from p2pledger.market.features.cap_table.classes import PoolRow, pool_key
from p2pledger.primitives.market.cap_table import SetOptionPool
from p2pledger.services.ocf.package import Item
from p2pledger.services.ocf.recorder import Recorder, not_adding_up, plan_classes, referenced
from p2pledger.services.ocf.terms import units_of

_RETURNS: Final = {
    "RETURN_TO_POOL": True,
    "RETIRE": False,
    "HOLD_AS_CAPITAL_STOCK": False,
    "DEFINED_PER_PLAN_SECURITY": False,
}


class Pools:
    """Translates stock plans. Quantities are in smallest units of a security's class, or of a plan's first class."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder, self._package = recorder, recorder.package
        self._names: dict[str, str] = {}
        self._sizes: dict[str, int] = {}
        """For each plan, the size of the ledger's pool; negative if the plan is overdrawn."""
        self._spent = Counter[str]()
        """For each plan, the amount by which the ledger's pool is smaller than the plan."""
        self._origins: dict[str, Item] = {}
        """The plan of each security."""
        self._returned, self._retired = Counter[str](), Counter[str]()
        """The cancelled units of each security: those returned to its plan by default, and those in no plan."""

    def _class(self, plan: Item) -> str:
        classes = [referenced(plan, "stock_class_ids", self._recorder.classes, each) for each in plan_classes(plan)]
        if not classes:
            raise plan.error("stock_class_ids is missing")
        return classes[0].id

    def _class_of(self, security: str) -> str:
        return self._recorder.class_of(self._recorder.issuances[security])

    def _returns(self, plan: Item) -> bool:
        return plan.choice("default_cancellation_behavior", _RETURNS, "RETURN_TO_POOL")

    def row(self, plan: Item) -> PoolRow:
        """Return the pool of a plan, which is created when it is first needed."""
        recorder = self._recorder
        if plan.id not in self._names:
            name, label = self._class(plan), recorder.label("pool", plan.text("plan_name"), 92)
            if not self._returns(plan):
                self._package.omitted.add(
                    "default_cancellation_behavior for future cancellations, which return", plan.id
                )
            reserved = units_of(plan, "initial_shares_reserved", recorder.decimals[name])
            recorder.record(plan, SetOptionPool(recorder.asset(name), label, reserved))
            self._names[plan.id], self._sizes[plan.id] = label, reserved
        row = recorder.replay.books.row(PoolRow, pool_key(recorder.identities.company, self._names[plan.id]))
        assert row is not None
        return row

    def exceeded(self) -> list[str]:
        rows = {name: self.row(self._recorder.plans[name]) for name in self._names}
        return [name for name, row in rows.items() if row.options + row.exercised > self._sizes[name]]

    def _resize(self, item: Item, plan: Item, size: int) -> None:
        terms, self._sizes[plan.id] = self.row(plan).terms, size
        self._recorder.record(item, replace(terms, reserved=max(0, size)))

    def _spend(self, item: Item, plan: Item, security: str, units: int) -> None:
        """Take units of a security out of a plan, or with a negative number put them in."""
        decimals, _ = self._recorder.decimals, self.row(plan)
        exact = Fraction(units * 10 ** decimals[self._class(plan)], 10 ** decimals[self._class_of(security)])
        if exact.denominator > 1:
            raise item.error(f"its quantity has more decimals than the first class of the plan {plan.id}")
        if units:
            self._spent[plan.id] += int(exact)
            self._resize(item, plan, self._sizes[plan.id] - int(exact))

    def adjust(self, item: Item) -> None:
        plan = referenced(item, "stock_plan_id", self._recorder.plans)
        reserved = units_of(item, "shares_reserved", self._recorder.decimals[self._class(plan)])
        self._resize(item, plan, reserved - self._spent[plan.id])

    def follow(self, issuance: Item, predecessor: str = "") -> None:
        """Record the plan of a security, or else that of its predecessor, without charging the plan's pool."""
        identifier, plans = issuance.text("stock_plan_id", ""), self._recorder.plans
        if identifier and identifier not in plans:
            self._package.warnings.add(f"the plan {identifier} is missing, so no pool is charged for", issuance.id)
            if plans:  # If it means one of these, the security would count twice in the fully diluted shares.
                what = f"stock_plan_id names {identifier}, which the package does not have"
                self._package.refuse_unless_ignored(issuance, "stock_plan_id", what)
        if plan := plans.get(identifier) or self._origins.get(predecessor):
            self._origins[issuance.text("security_id")] = plan

    def take(self, issuance: Item) -> str:
        """Charge a new security to its stock plan.

        If the ledger will charge the pool itself, charge nothing and return the pool's name. Otherwise return "".
        """
        self.follow(issuance)
        if (plan := self._origins.get(security := issuance.text("security_id"))) is None:
            return ""
        if (name := self._class_of(security)) not in plan_classes(plan):
            raise issuance.error(f"its class {name} does not belong to its plan {plan.id}")
        if self._is_pooled(security):
            return self.row(plan).terms.name
        self._spend(issuance, plan, security, units_of(issuance, "quantity", self._recorder.decimals[name]))
        return ""

    def _is_pooled(self, security: str) -> bool:
        is_grant = self._recorder.issuances[security].type != "TX_STOCK_ISSUANCE"
        return is_grant and self._class(self._origins[security]) == self._class_of(security)

    def give_back(self, item: Item, security: str, units: int) -> None:
        """Undo the charge for units that are retracted, or for which a successor is charged."""
        if (plan := self._origins.get(security)) and not self._is_pooled(security):
            self._spend(item, plan, security, -units)

    def cancel(self, item: Item, security: str, units: int) -> None:
        plan = self._origins.get(security)
        if plan and self._returns(plan):
            self._returned[security] += units
            return self.give_back(item, security, units)
        if plan and self._is_pooled(security):
            self._spend(item, plan, security, units)
        return self.retire(security, units)

    def retire(self, security: str, units: int) -> None:
        """Record units that have ended but stay charged to their plan, such as repurchased shares."""
        self._retired[security] += units

    def return_to_pool(self, item: Item) -> None:
        plan, security = referenced(item, "stock_plan_id", self._recorder.plans), item.text("security_id")
        if (name := self._class_of(security)) not in plan_classes(plan):
            raise not_adding_up(item, f"the plan {plan.id} has no shares of {name}")
        units = units_of(item, "quantity", self._recorder.decimals[name])
        moved = max(0, units - self._retired[security])
        if moved > self._returned[security]:
            raise not_adding_up(item, f"it returns more shares of {security} to a pool than were cancelled")
        self._retired[security] -= units - moved
        self._returned[security] -= moved
        if moved and (origin := self._origins[security]) is not plan:
            self._spend(item, origin, security, moved)
            moved = 0
        self._spend(item, plan, security, moved - units)

    def split(self, name: str, ratio: Fraction) -> None:
        for plan in self._names:
            if self._class(self._recorder.plans[plan]) == name:
                self._sizes[plan], self._spent[plan] = int(self._sizes[plan] * ratio), int(self._spent[plan] * ratio)
        for counter in (self._returned, self._retired):
            for security in (each for each in counter if self._class_of(each) == name):
                counter[security] = int(counter[security] * ratio)
