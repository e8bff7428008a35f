"""The journal that an import plans, and the classes and pools that it creates on the way."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from fractions import Fraction
from typing import Final

from p2pledger.engine.ledger.rule import Refused
from p2pledger.market.conditions.certificates import serial_of
from p2pledger.market.features.cap_table.classes import PoolRow, pool_key
from p2pledger.market.features.cap_table.history import MAX_SERIAL
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.cap_table import MAX_ENTRY_BYTES, PastEntry, SetOptionPool, SetShareClass
from p2pledger.primitives.market.cap_table_events import Event, decode_event, encode_event
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.services.ocf.package import Item, Package
from p2pledger.services.ocf.replay import Replay
from p2pledger.services.ocf.terms import DECIMALS_COMMENT, NO_CURRENCY, clipped, money_of, units_of

_QUANTITIES: Final = ("quantity", "quantity_converted")


@dataclass(frozen=True, slots=True)
class Identities:
    """The ledger's identifiers for those of a package, and for a currency."""

    company: bytes
    account: Callable[[str], bytes]
    asset: Callable[[str], bytes]
    money: Callable[[str], bytes]


def not_adding_up(item: Item, what: str) -> InvalidInput:
    return item.error(f"the history does not add up: {what}", code="bad_history")


def referenced(item: Item, name: str, among: Mapping[str, Item], identifier: str = "") -> Item:
    identifier = identifier or item.text(name)
    if identifier not in among:
        raise item.error(f"{name} names {identifier}, which the package does not have")
    return among[identifier]


def plan_classes(plan: Item) -> list[str]:
    return list(dict.fromkeys(filter(None, [*plan.texts("stock_class_ids"), plan.text("stock_class_id", "")])))


class Recorder:
    """Applies each event as the ledger will, so that a bad history is found before anything is sent."""

    def __init__(self, package: Package, identities: Identities) -> None:
        self.package, self.identities = package, identities
        self.stakeholders, self.classes = package.by_id("stakeholders"), package.by_id("stock_classes")
        self.plans = package.by_id("stock_plans")
        self.issuances: dict[str, Item] = {}
        for item in package.items["transactions"]:
            if (
                item.type.endswith("_ISSUANCE")
                and self.issuances.setdefault(item.text("security_id"), item) is not item
            ):
                raise not_adding_up(item, f"security {item.text('security_id')} is issued twice")
        self.decimals = self._decimals()
        """By the identifier of a class."""
        self.replay = Replay(identities.company, {identities.asset(name): each for name, each in self.decimals.items()})
        self.entries: list[PastEntry] = []
        self.holders: dict[str, None] = {}
        """The stakeholders that have had a security."""
        self.spent: dict[str, int] = {}
        """By plan: the shares that have left its pool other than as options. The ledger's pool is that much smaller."""
        self._created: set[str] = set()
        self._pool_names: dict[str, str] = {}
        self._labels: dict[tuple[str, str], int] = {}

    def class_of(self, issuance: Item) -> str:
        """Return the class of a security. That of a grant may follow from its plan, or from being the only one."""
        identifier = issuance.text("stock_class_id", "")
        if not identifier and (plan := self.plans.get(issuance.text("stock_plan_id", ""))):
            identifier = next(iter(plan_classes(plan)), "")
        if not identifier and len(self.classes) == 1:
            [identifier] = self.classes
        return referenced(issuance, "stock_class_id", self.classes, identifier).id

    def _decimals(self) -> dict[str, int]:
        """Return the fewest decimals that hold all quantities of each class."""
        found = {}
        for name, item in self.classes.items():
            stated = (re.fullmatch(f"{DECIMALS_COMMENT}(10|[0-9])", each) for each in item.texts("comments"))
            found[name] = max((int(each[1]) for each in stated if each), default=0)
        for item in self.package.items["transactions"]:
            issuance = self.issuances.get(item.text("security_id", ""))
            if issuance and issuance.type in ("TX_STOCK_ISSUANCE", "TX_EQUITY_COMPENSATION_ISSUANCE"):
                name, numbers = self.class_of(issuance), [item.number(each) for each in _QUANTITIES if item.has(each)]
                if item.type == "TX_EQUITY_COMPENSATION_ISSUANCE":
                    numbers += [each.number("amount") for each in item.parts("vestings")]
                found[name] = max([found[name], *(len(exact_text(each).partition(".")[2]) for each in numbers)])
        return found

    def record(self, item: Item, event: Event) -> None:
        try:
            is_encodable = len(data := encode_event(event)) <= MAX_ENTRY_BYTES
            decode_event(data)
        except (PeerFault, OverflowError, ValueError) as fault:
            raise item.error(f"the ledger cannot represent it: {fault}") from None
        if not is_encodable:
            raise item.error(f"the ledger cannot represent it in {MAX_ENTRY_BYTES:,} bytes")
        try:
            self.entries.append(PastEntry(self.replay.day, encode_event(self.replay.apply(event))))
        except Refused as refusal:
            raise not_adding_up(item, refusal.rule or refusal.what.rstrip(".")) from None

    def label(self, kind: str, text: str, limit: int = 40) -> str:
        """Return a label that nothing of this kind has yet."""
        label = base = clipped(text, limit) + "/" * (serial_of(clipped(text, limit)) >= MAX_SERIAL)
        while (kind, label) in self._labels:
            self._labels[kind, base] += 1
            label = f"{base}/{self._labels[kind, base]}"
        self._labels[kind, label] = 1
        return label

    def own_label(self, kind: str, issuance: Item) -> str:
        wanted = issuance.text("custom_id", "") or issuance.text("security_id")
        if (label := self.label(kind, wanted)) != wanted:
            self.package.warnings.add("a custom_id is too long or used twice, and becomes", label)
        return label

    def holder(self, issuance: Item) -> bytes:
        self.holders[identifier := referenced(issuance, "stakeholder_id", self.stakeholders).id] = None
        return self.identities.account(identifier)

    def asset(self, name: str) -> bytes:
        """Return the asset of a class, which is created when it is first needed."""
        item, asset = self.classes[name], self.identities.asset(name)
        if name in self._created:
            return asset
        self._created.add(name)
        terms = SetShareClass(
            asset,
            clipped(item.text("name"), 100),
            clipped(item.text("default_id_prefix", "").rstrip("-"), 16) or "S",
            self.authorised(item, "initial_shares_authorized", name),
            item.choice("class_type", {"COMMON": False, "PREFERRED": True}),
            votes_per_share=item.numeric("votes_per_share", "1"),
            seniority=item.numeric("seniority", "1"),
        )
        for right in item.parts("conversion_rights"):
            right.skip("type")
            if terms.converts_to or not right.has("converts_to_stock_class_id"):
                self.package.omit(right, "conversion rights besides the first one into a class")
            else:
                target = self.asset(referenced(right, "converts_to_stock_class_id", self.classes).id)
                terms = self.with_ratio(replace(terms, converts_to=target), right.part("conversion_mechanism"))
        self.record(item, terms)
        return asset

    def authorised(self, item: Item, field: str, name: str) -> int:
        """The ledger's 0 is unlimited."""
        if (
            item.text(field) in ("UNLIMITED", "NOT APPLICABLE")
            or item.number(field) * 10 ** self.decimals[name] >= U64_MAX
        ):
            return 0
        if not item.number(field):
            self.package.omitted.add("a limit of 0 authorised shares, which is taken as no limit", item.id)
        return units_of(item, field, self.decimals[name])

    def with_ratio(self, terms: SetShareClass, mechanism: Item) -> SetShareClass:
        mechanism.choice("type", {"RATIO_CONVERSION": True})
        if mechanism.text("rounding_type", "FLOOR") != "FLOOR":
            self.package.omitted.add("rounding_type of a conversion, which is rounded down", mechanism.id)
        if mechanism.has("conversion_price") and money_of(mechanism, "conversion_price")[1] != NO_CURRENCY:
            self.package.omitted.add("conversion_price", mechanism.id)
        numerator, denominator = mechanism.ratio("ratio").as_integer_ratio()
        return replace(terms, numerator=numerator, denominator=denominator)

    def plan_class(self, plan: Item) -> str:
        return referenced(plan, "stock_class_ids", self.classes, next(iter(plan_classes(plan)), "")).id

    def pool(self, plan: Item) -> PoolRow:
        """Return the pool of a plan, which is created when it is first needed."""
        if plan.id not in self._pool_names:
            name = self.plan_class(plan)
            if plan_classes(plan)[1:]:
                self.package.omitted.add("the classes of a plan besides the first, whose grants have no pool", plan.id)
            self._pool_names[plan.id], self.spent[plan.id] = self.label("pool", plan.text("plan_name"), 92), 0
            reserved = units_of(plan, "initial_shares_reserved", self.decimals[name])
            self.record(plan, SetOptionPool(self.asset(name), self._pool_names[plan.id], reserved))
            plan.skip("default_cancellation_behavior")
        row = self.replay.books.row(PoolRow, pool_key(self.identities.company, self._pool_names[plan.id]))
        assert row is not None
        return row

    def plan_of(self, issuance: Item) -> Item | None:
        """Return the plan whose pool a security comes from."""
        identifier = issuance.text("stock_plan_id", "")
        if identifier and identifier not in self.plans:
            self.package.warnings.add(f"the plan {identifier} is missing, so no pool is charged for", issuance.id)
        plan = self.plans.get(identifier)
        return plan if plan and self.plan_class(plan) == self.class_of(issuance) else None

    def spend(self, item: Item, plan: Item, units: int) -> None:
        """Take shares out of a pool for good, or with a negative number return them."""
        terms = self.pool(plan).terms
        if units := max(min(units, terms.reserved), -self.spent[plan.id]):
            self.spent[plan.id] += units
            self.record(item, replace(terms, reserved=terms.reserved - units))

    def scale_spent(self, name: str, ratio: Fraction) -> None:
        for plan in self.spent:
            if self.plan_class(self.plans[plan]) == name:
                self.spent[plan] = int(self.spent[plan] * ratio)
