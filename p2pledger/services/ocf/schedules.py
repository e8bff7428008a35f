"""Finds the vesting schedule of a grant, a warrant or a certificate."""

from __future__ import annotations

from typing import TypedDict

from p2pledger.primitives.market.vesting import Allocation, Trigger, VestingCondition
from p2pledger.services.ocf.package import Item, Package
from p2pledger.services.ocf.recorder import not_adding_up, referenced
from p2pledger.services.ocf.terms import condition_name, read_terms, read_vestings


class Schedule(TypedDict):
    """A vesting schedule, as fields of ``GrantOptions`` and ``AddRecord``."""

    start_day: int
    allocation: Allocation
    conditions: tuple[VestingCondition, ...]


class Schedules:
    """Finds the vesting schedules of securities.

    ``starts`` has the vesting start of each security. ``started_later`` has the securities whose start was recorded
    after their issuance.
    """

    def __init__(self, package: Package) -> None:
        self._package, self._terms = package, package.by_id("vesting_terms")
        self.starts: dict[str, Item] = {}
        self.started_later: set[str] = set()
        self.used_terms: set[str] = set()

    def of(self, issuance: Item, decimals: int) -> Schedule:
        allocation, conditions = Allocation.FRACTIONAL, read_vestings(issuance.parts("vestings"), decimals)
        if issuance.text("vesting_terms_id", "") and not conditions:  # The standard prefers the dated amounts.
            self.used_terms.add((terms := referenced(issuance, "vesting_terms_id", self._terms)).id)
            allocation, conditions = read_terms(terms, decimals)
        start = self.starts.get(security := issuance.text("security_id"))
        names = [each.name for each in conditions if each.trigger is Trigger.START]
        if bool(names) != bool(start or security in self.started_later):
            what = "nothing vests, because no vesting start is recorded for" if names else "a vesting start is unused"
            self._package.warnings.add(what, issuance.id)
        if start and names and [condition_name(start.text("vesting_condition_id", names[0]))] != names:
            raise not_adding_up(start, "vesting_condition_id must name the only start condition of the vesting terms")
        return {
            "start_day": start.day("date") if start and names else 0,
            "allocation": allocation,
            "conditions": conditions,
        }


def met_condition(item: Item, conditions: tuple[VestingCondition, ...]) -> str:
    """Return the condition that a vesting start or event names."""
    name = condition_name(item.text("vesting_condition_id"))
    if not any(each.name == name and each.trigger in (Trigger.START, Trigger.EVENT) for each in conditions):
        raise not_adding_up(item, f"the terms of {item.text('security_id')} have no start or event {name}")
    return name
