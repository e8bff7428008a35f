"""Builds the journal that an import will enter, and creates share classes as they are needed."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from fractions import Fraction
from math import ceil, floor
from typing import Final

from p2pledger.market.conditions.certificates import class_of, serial_of
from p2pledger.market.features.cap_table.history import MAX_SERIAL
from p2pledger.market.rule import Refused
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.cap_table import (
    MAX_ENTRY_BYTES,
    PastEntry,
    RecordVesting,
    SetShareClass,
    VestRecord,
)
from p2pledger.primitives.market.cap_table_events import Event, NewCertificate, decode_event, encode_event
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.services.ocf.package import Item, Package
from p2pledger.services.ocf.replay import Replay
from p2pledger.services.ocf.terms import NO_CURRENCY, Remark, clipped, money_of, remarked, units_of
from p2pledger.services.ocf.triggers import class_of_triggers

_QUANTITIES: Final = ("quantity", "quantity_converted")
_ROUNDINGS: Final[Mapping[str, Callable[[Fraction], int]]] = {
    "FLOOR": floor,
    "CEILING": ceil,
    "NORMAL": lambda shares: floor(shares + Fraction(1, 2)),
}


@dataclass(frozen=True, slots=True)
class Identities:
    """Maps a package's identifiers and currencies to the ledger's identifiers."""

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
    """Applies each event as the ledger will, so that an invalid history is found before anything is sent."""

    def __init__(self, package: Package, identities: Identities) -> None:
        self.package, self.identities = package, identities
        self.stakeholders, self.classes = package.by_id("stakeholders"), package.by_id("stock_classes")
        self.plans = package.by_id("stock_plans")
        self.issuances: dict[str, Item] = {}
        for item in (each for each in package.items["transactions"] if each.type.endswith("_ISSUANCE")):
            with package.attempt(item):
                if self.issuances.setdefault(item.text("security_id"), item) is not item:
                    raise not_adding_up(item, f"security {item.text('security_id')} is issued twice")
        self.decimals = self._decimals()
        """The decimals of each class, by its identifier."""
        self.replay = Replay(identities.company, {identities.asset(name): each for name, each in self.decimals.items()})
        self.entries: list[PastEntry] = []
        self._created: set[str] = set()
        self._labels: dict[tuple[str, str], int] = {}
        self._own_labels: dict[str, str] = {}
        self._mechanisms: dict[bytes, Item] = {}
        self._limits: dict[str, tuple[Item, str]] = {}
        """For each share class, the object and the field that last set its authorised shares."""
        self.holders: dict[str, None] = {}
        """The stakeholders that have had a security."""

    def class_of(self, issuance: Item) -> str:
        """Return a security's class. A grant's class may follow from its plan, or be the company's only class."""
        identifier = issuance.text("stock_class_id", "")
        if not identifier:
            plan = self.plans.get(issuance.text("stock_plan_id", ""))
            if len(candidates := plan_classes(plan) if plan else [*self.classes]) == 1:
                [identifier] = candidates
        return referenced(issuance, "stock_class_id", self.classes, identifier).id

    def _decimals(self) -> dict[str, int]:
        """Return the fewest decimals that hold all quantities of each class."""
        found = {}
        for name, item in self.classes.items():
            stated = [each for each in remarked(item, Remark.DECIMALS) if re.fullmatch("10|[0-9]", each)]
            found[name] = max(map(int, stated), default=0)
        for item in self.package.items["transactions"]:
            with suppress(InvalidInput):  # The translation of the object reports it.
                issuance = self.issuances.get(item.text("security_id", ""))
                if issuance is None or issuance.type == "TX_CONVERTIBLE_ISSUANCE":
                    continue
                is_warrant = issuance.type == "TX_WARRANT_ISSUANCE"
                name = class_of_triggers(issuance) if is_warrant else self.class_of(issuance)
                copy = item.derived(item.type, **{each: item.values.get(each) for each in (*_QUANTITIES, "vestings")})
                numbers = [copy.number(each) for each in _QUANTITIES if copy.has(each)]
                numbers += [each.number("amount") for each in copy.parts("vestings")]
                if name in found:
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
        mark = self.replay.books.savepoint()
        try:
            self.entries.append(PastEntry(self.replay.day, encode_event(self.replay.apply(event))))
        except Refused as refusal:
            self.replay.books.roll_back_to(mark)
            raise not_adding_up(item, refusal.rule or refusal.what.rstrip(".")) from None

    def record_vesting(self, item: Item, event: RecordVesting | VestRecord) -> None:
        """Record a vesting event. By the standard, one that is late or off the terms' path vests nothing."""
        try:
            self.record(item, event)
        except InvalidInput:
            self.package.warnings.add("a vesting event has no effect, by its security's terms or end", item.id)

    def note_date(self, item: Item, successor: Item, sources: Sequence[Item] = ()) -> None:
        """Check the date of a successor security.

        Title passes on the transaction's date, but a successor often keeps the date of one of its ``sources``. Any
        other date contradicts the transaction's, unless the holder and the class stay the same.
        """
        if (day := successor.day("date")) == item.day("date"):
            return
        self.package.warnings.add(
            "a successor is dated differently, and takes the date of its transaction", successor.id
        )
        titles = {(each.type, self.holder(each), self.class_of(each)) for each in (successor, *sources) if sources}
        if len(titles) > 1 and all(each.day("date") != day for each in sources):
            what = f"its date is {successor.text('date')}, but {item.id} gives its shares on {item.text('date')}"
            self.package.refuse_unless_ignored(successor, "date", what)

    def label(self, kind: str, text: str, limit: int = 40) -> str:
        """Return a label that is not yet used within this kind."""
        label = base = clipped(text, limit) + "/" * (serial_of(clipped(text, limit)) >= MAX_SERIAL)
        while (kind, label) in self._labels:
            self._labels[kind, base] += 1
            label = f"{base}/{self._labels[kind, base]}"
        self._labels[kind, label] = 1
        return label

    def release_label(self, kind: str, label: str) -> None:
        self._labels.pop((kind, label), None)

    def own_label(self, kind: str, issuance: Item) -> str:
        """Return a security's label, assigning it on first use from its ``custom_id`` or ``security_id``."""
        if (security := issuance.text("security_id")) not in self._own_labels:
            wanted = issuance.text("custom_id", "") or security
            self._own_labels[security] = label = self.label(kind, wanted)
            if label != wanted:
                self.package.warnings.add("a custom_id is too long or used twice, and becomes", label)
        return self._own_labels[security]

    def holder(self, issuance: Item) -> bytes:
        self.holders[identifier := referenced(issuance, "stakeholder_id", self.stakeholders).id] = None
        return self.identities.account(identifier)

    def asset(self, name: str) -> bytes:
        """Return the asset of a class, which is created when it is first needed."""
        if name not in self._created:
            self._created.add(name)
            try:
                self._create(name)
            except InvalidInput:  # Each object of this class meets the same error, which is listed once.
                self._created.remove(name)
                raise
        return self.identities.asset(name)

    def _create(self, name: str) -> None:
        item, asset = self.classes[name], self.identities.asset(name)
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
                self.package.omitted.add("conversion rights besides the first one into a class", item.id)
                right.skip()
            else:
                target = self.asset(referenced(right, "converts_to_stock_class_id", self.classes).id)
                terms = self.with_ratio(replace(terms, converts_to=target), right.part("conversion_mechanism"))
        self.record(item, terms)

    def authorised(self, item: Item, field: str, name: str) -> int:
        """Return a class's authorised shares in smallest units, where 0 means unlimited."""
        self._limits[name] = item, field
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
        self._mechanisms[terms.asset] = mechanism
        if mechanism.choice("rounding_type", _ROUNDINGS, "FLOOR") is not floor:
            self.package.omitted.add("rounding_type of a conversion, which is rounded down", mechanism.id)
        if mechanism.has("conversion_price") and money_of(mechanism, "conversion_price")[1] != NO_CURRENCY:
            self.package.omitted.add("conversion_price", mechanism.id)
        numerator, denominator = mechanism.ratio("ratio").as_integer_ratio()
        return replace(terms, numerator=numerator, denominator=denominator)

    def check_classes(self, live: Collection[NewCertificate]) -> None:
        """Refuse the terms that the ledger lacks, if they change a figure of today's cap table."""
        held, package = Counter[tuple[bytes, bytes]](), self.package
        for each in live:
            held[each.asset, each.holder] += each.quantity
        scales = {self.identities.asset(name): 10**each for name, each in self.decimals.items()}
        for (asset, _), units in held.items():
            if (mechanism := self._mechanisms.get(asset)) and (row := class_of(self.replay.books, asset)):
                with package.attempt():
                    converted = units * mechanism.ratio("ratio") * scales[row.terms.converts_to] / scales[asset]
                    if mechanism.choice("rounding_type", _ROUNDINGS, "FLOOR")(converted) != floor(converted):
                        what = "rounding_type rounds a holder's converted shares up, but the ledger rounds them down"
                        package.refuse_unless_ignored(mechanism, "rounding_type", what)
        for item, field in self._limits.values():
            with suppress(InvalidInput):  # It is unlimited, or has been reported.
                if not item.number(field):
                    package.refuse_unless_ignored(item, field, f"{field} is 0, which on the ledger means no limit")
