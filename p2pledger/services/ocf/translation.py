"""Translates a package into the entries of a company's journal, and refuses a history that does not add up.

Transactions take effect by date. Within a day they keep the order of the files, except that each waits for the
securities that it needs.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date
from typing import Final

from p2pledger.market.conditions.certificates import class_of
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cap_table import PastEntry
from p2pledger.primitives.market.cap_table_events import Company, Split
from p2pledger.primitives.text.dates import day_of_text, day_text
from p2pledger.services.ocf.options import Options, is_grant
from p2pledger.services.ocf.package import Item, Package
from p2pledger.services.ocf.recorder import Identities, Recorder, not_adding_up, referenced
from p2pledger.services.ocf.stock import OCCASIONS, Stock
from p2pledger.services.ocf.terms import RECORDED_COMMENT, UNCOUNTED_COMMENT, clipped, units_of

_EXERCISES: Final = ("TX_EQUITY_COMPENSATION_EXERCISE", "TX_EQUITY_COMPENSATION_RELEASE")
_ENDINGS: Final = tuple(f"TX_EQUITY_COMPENSATION_{each}" for each in ("CANCELLATION", "RETRACTION", "TRANSFER"))
_VESTING: Final = ("TX_VESTING_START", "TX_VESTING_EVENT", "TX_VESTING_ACCELERATION")
_OF_GRANTS: Final = (*_EXERCISES, *_ENDINGS, *_VESTING)
_OF_CLASSES: Final = ("TX_STOCK_CLASS_AUTHORIZED_SHARES_ADJUSTMENT", "TX_STOCK_CLASS_CONVERSION_RATIO_ADJUSTMENT")
_OF_POOLS: Final = ("TX_STOCK_PLAN_POOL_ADJUSTMENT", "TX_STOCK_PLAN_RETURN_TO_POOL")
_RIGHTS: Final = ("TX_WARRANT_ISSUANCE", "TX_CONVERTIBLE_ISSUANCE")
_SPLIT: Final = "TX_STOCK_CLASS_SPLIT"


@dataclass(frozen=True, slots=True)
class Plan:
    """The entries of a journal. After the first ``stated``, they only expire options. ``holders``: stakeholder ids."""

    entries: tuple[PastEntry, ...]
    stated: int
    holders: tuple[str, ...]
    decimals: Mapping[str, int]


def translate(package: Package, identities: Identities, today: int) -> Plan:
    """Raises InvalidInput. What is flawed or left out is noted in the package."""
    return _Translation(package, identities, today).run()


class _Translation:
    def __init__(self, package: Package, identities: Identities, today: int) -> None:
        self._package, self._today = package, today
        self._recorder = Recorder(package, identities)
        self._stock = Stock(self._recorder)
        self._options = Options(self._recorder, self._stock)
        self._splits: set[str] = set()
        self._named = Counter(
            security
            for item in package.items["transactions"]
            if item.type in OCCASIONS or (item.type in _EXERCISES and self._is_represented(item))
            for security in (*item.texts("resulting_security_ids"), item.text("balance_security_id", ""))
        )
        """How often each security is named as a successor."""

    def _is_represented(self, item: Item) -> bool:
        """Whether a transaction of a grant concerns one that the ledger can keep."""
        if (issuance := self._recorder.issuances.get(item.text("security_id"))) is None:
            raise not_adding_up(item, f"security {item.text('security_id')} is never issued")
        return is_grant(issuance)

    def _days(self) -> dict[int, list[Item]]:
        days = defaultdict[int, list[Item]](list)
        for item in self._package.items["transactions"]:
            if item.type in (*_OF_GRANTS, "TX_EQUITY_COMPENSATION_ISSUANCE"):
                if not self._is_represented(item):
                    kind = self._recorder.issuances[item.text("security_id")]
                    self._package.omit(item, f"{item.type} of {kind.text('compensation_type', 'stock or a warrant')}")
                    continue
            elif item.type not in (*OCCASIONS, *_OF_CLASSES, *_OF_POOLS, _SPLIT, "TX_STOCK_ISSUANCE"):
                self._package.omit(item)
                continue
            day = item.day("date")
            recorded = self._package.commented_day(item, RECORDED_COMMENT) if item.type in _VESTING else 0
            if item.type == "TX_VESTING_START" and recorded:
                self._options.started_later.add(item.text("security_id"))
            day = recorded or day
            if item.type == "TX_VESTING_START" and not recorded:
                item.skip("vesting_condition_id")
                if self._options.starts.setdefault(item.text("security_id"), item) is not item:
                    raise not_adding_up(item, "the grant has two vesting starts")
            elif day > self._today:
                raise item.error(
                    f"it is dated {day_text(day)}, which is after the ledger's date {day_text(self._today)}"
                )
            elif item.type in _VESTING:
                days[max(day, self._recorder.issuances[item.text("security_id")].day("date"))].append(item)
            elif item.type != "TX_STOCK_ISSUANCE" or item.text("security_id") not in self._named:
                days[day].append(item)
            else:
                item.text("stock_plan_id", "")  # The pool was charged for its predecessor.
        return days

    def run(self) -> Plan:
        recorder, package, days = self._recorder, self._package, self._days()
        company, issuer = _company(package.issuer), package.issuer
        first = min([max(1, day_of_text(max(company.formed, "1970-01-01"))), self._today, *days])
        for item in reversed([*recorder.classes.values(), *recorder.plans.values()]):
            approved = item.day("board_approval_date") if item.has("board_approval_date") else first
            days[min(max(first, approved), self._today)].insert(0, item)
        if since := self._uncounted_since(first):
            days[min(max(first, since), self._today)].insert(0, issuer)
        recorder.replay.day = first
        recorder.record(issuer, company)
        for day, items in sorted(days.items()):
            self._options.expire(day)
            recorder.replay.day = day
            self._run_day(items)
            self._check_limits(day)
        stated = len(recorder.entries)
        self._options.expire(self._today)
        for kind, used in (("stakeholders", recorder.holders), ("vesting_terms", self._options.used_terms)):
            for item in package.items[kind]:
                if item.id not in used:
                    package.omit(item, f"{item.type} that no share or option uses")
        for kind in ("stock_legend_templates", "valuations", "financings", "documents"):
            for item in package.items[kind]:
                package.omit(item)
        return Plan(tuple(recorder.entries), stated, tuple(recorder.holders), recorder.decimals)

    def _uncounted_since(self, first: int) -> int:
        """Return the first day with a right to shares that the ledger does not keep, or 0."""
        days = [self._package.commented_day(self._package.issuer, UNCOUNTED_COMMENT)]
        for item in self._package.items["transactions"]:
            is_compensation = item.type == "TX_EQUITY_COMPENSATION_ISSUANCE"
            if item.type in _RIGHTS or (is_compensation and item.text("compensation_type") == "SSAR"):
                try:
                    days.append(item.day("date"))
                except InvalidInput:  # A flaw in what is left out refuses nothing.
                    days.append(first)
        return min(filter(None, days), default=0)

    def _run_day(self, items: Sequence[Item]) -> None:
        splits = {item.id for item in items if item.type == _SPLIT}
        reissued = defaultdict[str, set[str]](set)
        for item in items:
            if item.type == "TX_STOCK_REISSUANCE":
                reissued[item.text("split_transaction_id", "")].add(item.text("security_id"))

        def lacking(group: Sequence[Item]) -> str:
            for item in group:
                security = item.text("security_id") if item.type in (*OCCASIONS, *_OF_GRANTS) else ""
                if security and security not in (
                    self._stock.issued if item.type in OCCASIONS else self._options.labels
                ):
                    return security
                split = item.text("split_transaction_id", "") if item.type == "TX_STOCK_REISSUANCE" else ""
                if split in splits and split not in self._splits:
                    return split
            return ""

        queue, waiting = deque(_groups(items)), defaultdict[str, list[Sequence[Item]]](list)
        while queue:
            if needed := lacking(group := queue.popleft()):
                waiting[needed].append(group)
                continue
            done = self._split(group[0], reissued[group[0].id]) if group[0].type == _SPLIT else self._apply(group)
            queue.extendleft(reversed([each for identifier in done for each in waiting.pop(identifier, ())]))
        for security, groups in waiting.items():
            when = (
                "is not issued by then, or is of another kind"
                if security in self._recorder.issuances
                else "is never issued"
            )
            raise not_adding_up(groups[0][0], f"security {security} {when}")

    def _apply(self, group: Sequence[Item]) -> list[str]:
        recorder, item = self._recorder, group[0]
        if item.type in OCCASIONS:
            return self._stock.change(group)
        if item.type == "TX_STOCK_ISSUANCE":
            return self._stock.issue(item)
        if item.type == "TX_EQUITY_COMPENSATION_ISSUANCE":
            return self._options.grant(item)
        if item.type in _EXERCISES:
            is_shared = any(self._named[each] > 1 for each in item.texts("resulting_security_ids"))
            return self._options.exercise(item, is_shared=is_shared)
        if item.type in _OF_GRANTS:
            return self._options.end(item) if item.type in _ENDINGS else self._options.vest(item)
        if item is self._package.issuer:
            recorder.record(item, replace(_company(item), has_uncounted_rights=True))
        elif item.type in _OF_CLASSES:
            self._adjust_class(item)
        elif item.type in _OF_POOLS:
            self._adjust_pool(item)
        elif recorder.classes.get(item.id) is item:
            recorder.asset(item.id)
        else:
            recorder.pool(item)
        return []

    def _split(self, item: Item, reissued: set[str]) -> list[str]:
        recorder, ratio = self._recorder, item.ratio("split_ratio")
        asset = recorder.asset(name := referenced(item, "stock_class_id", recorder.classes).id)
        recorder.record(item, Split(asset, *ratio.as_integer_ratio()))
        recorder.scale_spent(name, ratio)
        self._stock.split(item, asset, ratio, reissued)
        self._options.split(item, asset, ratio)
        self._splits.add(item.id)
        return [item.id]

    def _adjust_class(self, item: Item) -> None:
        recorder = self._recorder
        asset = recorder.asset(name := referenced(item, "stock_class_id", recorder.classes).id)
        terms = recorder.replay.journal.share_class(asset).terms
        if item.type.endswith("SHARES_ADJUSTMENT"):
            recorder.record(item, replace(terms, authorised=recorder.authorised(item, "new_shares_authorized", name)))
        elif terms.converts_to:
            recorder.record(item, recorder.with_ratio(terms, item.part("new_ratio_conversion_mechanism")))
        else:
            self._package.omit(item, f"{item.type} of a class without a conversion right")

    def _adjust_pool(self, item: Item) -> None:
        recorder = self._recorder
        plan = referenced(item, "stock_plan_id", recorder.plans)
        terms, decimals = recorder.pool(plan).terms, recorder.decimals[recorder.plan_class(plan)]
        if item.type.endswith("RETURN_TO_POOL"):
            item.skip("security_id")
            recorder.spend(item, plan, -units_of(item, "quantity", decimals))
        else:
            reserved = max(0, units_of(item, "shares_reserved", decimals) - recorder.spent[plan.id])
            recorder.record(item, replace(terms, reserved=reserved))

    def _check_limits(self, day: int) -> None:
        """An excess is the company's fault rather than that of its records, so it is only a warning."""
        recorder, warnings = self._recorder, self._package.warnings
        for name in recorder.classes:
            row = class_of(recorder.replay.books, recorder.identities.asset(name))
            if row and 0 < row.terms.authorised < row.shares + row.options:
                warnings.add(f"the shares and options of {name} exceed its authorised shares on", day_text(day))
        for name in list(recorder.spent):
            pool = recorder.pool(recorder.plans[name])
            if pool.options + pool.exercised > pool.terms.reserved:
                warnings.add(f"the grants of {name} exceed its pool on", day_text(day))


def _company(issuer: Item) -> Company:
    try:
        formed = date.fromisoformat(issuer.text("formation_date")).isoformat()
    except ValueError:
        raise issuer.error("formation_date is no date") from None
    if not re.fullmatch("[A-Z]{2}", country := issuer.text("country_of_formation")):
        raise issuer.error("country_of_formation is no code of two capital letters")
    return Company(clipped(issuer.text("legal_name"), 200), country, formed)


def _groups(items: Sequence[Item]) -> Iterator[Sequence[Item]]:
    """Yield transactions in order; those of stock with the same type and the same successors together."""
    groups: dict[object, list[Item]] = {}
    for item in items:
        results = frozenset(item.texts("resulting_security_ids") if item.type in OCCASIONS else ())
        groups.setdefault((item.type, results) if results else item, []).append(item)
    yield from groups.values()
