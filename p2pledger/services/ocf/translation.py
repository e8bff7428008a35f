"""Translates a package into the entries of a company's journal, and refuses a history that does not add up.

Transactions take effect by date. Within a day they keep the order of the files, except that each waits for the
securities that it needs.

An error does not end the translation. The securities that it concerns are set aside with all their successors, so that
independent errors are found and follow-on errors are not reported.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import date
from typing import Final

from p2pledger.market.conditions.certificates import class_of
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.cap_table import PastEntry
from p2pledger.primitives.market.cap_table_events import Company, Split
from p2pledger.primitives.market.vesting import LAST_DAY
from p2pledger.primitives.text.dates import day_of_text, day_text
from p2pledger.services.ocf import records
from p2pledger.services.ocf.fields import DESCRIPTIVE_TYPES, FIELDS, check_fields
from p2pledger.services.ocf.options import REASONS, Options, is_appreciation_right
from p2pledger.services.ocf.package import Item, Package
from p2pledger.services.ocf.pools import Pools
from p2pledger.services.ocf.recorder import Identities, Recorder, not_adding_up, referenced
from p2pledger.services.ocf.schedules import Schedules
from p2pledger.services.ocf.stock import OCCASIONS, Stock, parts_of_consolidation
from p2pledger.services.ocf.terms import Remark, clipped, day_in_comment, remarked, remarked_day

_GRANT: Final = "TX_EQUITY_COMPENSATION_ISSUANCE"
_EXERCISES: Final = ("TX_EQUITY_COMPENSATION_EXERCISE", "TX_EQUITY_COMPENSATION_RELEASE")
_ENDINGS: Final = tuple(f"TX_EQUITY_COMPENSATION_{each}" for each in ("CANCELLATION", "RETRACTION", "TRANSFER"))
_REPRICING: Final = "TX_EQUITY_COMPENSATION_REPRICING"
_VESTING: Final = ("TX_VESTING_START", "TX_VESTING_EVENT", "TX_VESTING_ACCELERATION")
_OF_CLASSES: Final = ("TX_STOCK_CLASS_AUTHORIZED_SHARES_ADJUSTMENT", "TX_STOCK_CLASS_CONVERSION_RATIO_ADJUSTMENT")
_RETURN: Final = "TX_STOCK_PLAN_RETURN_TO_POOL"
_SPLIT: Final = "TX_STOCK_CLASS_SPLIT"
_STATUS: Final = "CE_STAKEHOLDER_STATUS"
_STATUSES: Final = {
    "ACTIVE": None,
    "LEAVE_OF_ABSENCE": None,
    **{f"TERMINATION_{name}": reason for name, reason in REASONS.items()},
}
_SECURITIES: Final = (
    *("security_id", "security_ids"),
    *("balance_security_id", "resulting_security_id", "resulting_security_ids"),
)
_TYPES: Final = {
    "stakeholders": "STAKEHOLDER",
    "stock_classes": "STOCK_CLASS",
    "stock_plans": "STOCK_PLAN",
    "vesting_terms": "VESTING_TERMS",
}
_RANKS: Final[Mapping[str, int]] = {
    Remark.RECORDED.name: -1,
    _STATUS: 1,
    _RETURN: 3,
    **dict.fromkeys((Remark.EXPIRY.name, Remark.STOPPED.name, Remark.RELEASED.name), 4),
}
"""The sort rank within a day of the transaction types that do not keep the order of the files.

Other types have rank 0, or 2 if they must follow a holder's leaving on that day.
"""


@dataclass(frozen=True, slots=True)
class Plan:
    """The journal entries that an import will send.

    The first ``stated`` entries come from the package's history, and the rest only expire options. ``holders`` are
    stakeholder ids.
    """

    entries: tuple[PastEntry, ...]
    stated: int
    holders: tuple[str, ...]
    decimals: Mapping[str, int]


def translate(
    package: Package,
    identities: Identities,
    today: int,
    ignored_fields: Collection[str] = (),
) -> Plan:
    """Translate a package into a plan, noting errors, flaws and omissions in the package.

    The plan is valid only if ``raise_errors`` finds no error.
    """
    package.ignored = ignored_fields
    for name in package.altered_files:
        what = f"{name} does not have the manifest's MD5 sum, so it was damaged or edited"
        package.refuse_unless_ignored(package.files[0], "md5", what)
    plan = _Translation(package, identities, today).run()
    check_fields(package)
    return plan


class _Translation:
    def __init__(self, package: Package, identities: Identities, today: int) -> None:
        self._package, self._today = package, today
        self._first_excess_days: dict[str, int] = {}
        self._recorder = recorder = Recorder(package, identities)
        self._pools, self._schedules = Pools(recorder), Schedules(package)
        self._stock = Stock(recorder, self._pools)
        self._options = Options(recorder, self._stock, self._pools, self._schedules)
        self._records = records.Records(recorder, self._stock, self._schedules)
        self._days = defaultdict[int, list[Item]](list)
        self._splits: set[str] = set()
        self._named = Counter[str]()
        """For each security, the number of transactions that name it as their result or balance."""
        self._replaced_on: dict[str, int] = {}
        """For each successor of a grant, the day of its transaction. A balance often keeps the original grant date."""
        self._set_aside: set[str] = set()
        self._leavers: set[str] = set()

    def _fail(self, group: Sequence[Item]) -> list[str]:
        """Set aside the securities of failed transactions, and return them."""
        issuances = self._recorder.issuances
        found = [each for item in group for name in _SECURITIES for each in item.raw_texts(name)]
        if group[0].type == _SPLIT:  # Every later quantity of its class would seem wrong.
            classes = list[str](), group[0].raw_texts("stock_class_id")
            found = [
                group[0].id,
                *(each for each, item in issuances.items() if item.raw_texts("stock_class_id") in classes),
            ]
        for item in (*group, *filter(None, map(issuances.get, found))):
            item.has_failed = True
        self._set_aside.update(found)
        return found

    def _kept(self, item: Item) -> list[Item]:
        """Validate a transaction's type, and return the steps to apply for it; none if the ledger does not store it."""
        recorder = self._recorder
        if item.type in DESCRIPTIVE_TYPES:
            self._package.omit(item)
            return []
        if item.type not in FIELDS or not item.type.startswith(("TX_", "CE_")):
            raise item.error("this type of transaction is unknown, and could change who owns what")
        if item.type == "TX_STOCK_CONSOLIDATION":
            return parts_of_consolidation(item)
        if "security_id" in FIELDS[item.type]:
            if (issuance := recorder.issuances.get(item.text("security_id"))) is None:
                raise not_adding_up(item, f"security {item.text('security_id')} is never issued")
            if item.type in OCCASIONS:
                return [item]
            if is_appreciation_right(issuance):
                self._package.omit(item, f"{item.type} of {issuance.text('compensation_type')}")
        return [] if item.is_omitted else [item]

    def _note_successors(self, item: Item) -> None:
        results, balance = item.raw_texts("resulting_security_ids"), item.raw_texts("balance_security_id")
        if item.type in _ENDINGS:
            self._options.predecessors |= dict.fromkeys((*results, *balance), item.text("security_id"))
            self._replaced_on |= dict.fromkeys((*results, *balance), item.day("date"))
        elif item.type in _EXERCISES:
            for each in results:
                issuance = self._recorder.issuances.get(each)
                if issuance and issuance.type == "TX_STOCK_ISSUANCE" and issuance.day("date") > item.day("date"):
                    self._stock.delivered_later.add(each)
            self._named.update(results)
        elif item.type in OCCASIONS or item.type in records.ENDINGS:
            self._named.update(
                balance if item.type in ("TX_CONVERTIBLE_CONVERSION", "TX_WARRANT_EXERCISE") else results + balance
            )

    def _place(self, item: Item) -> None:
        """Schedule a step on the day on which it takes effect."""
        day, security = item.day("date"), "".join(item.raw_texts("security_id"))
        recorded = remarked_day(item, Remark.RECORDED) if item.type in _VESTING else 0
        if item.type == "TX_VESTING_START" and not recorded:
            item.skip("vesting_condition_id")
            if self._schedules.starts.setdefault(security, item) is not item:
                raise not_adding_up(item, "the security has two vesting starts")
            return
        if item.type == "TX_VESTING_START":
            self._schedules.started_later.add(security)
        if (day := recorded or day) > self._today:
            raise item.error(f"it is dated {day_text(day)}, which is after the ledger's date {day_text(self._today)}")
        is_successor = security in self._named and security not in self._stock.delivered_later
        is_successor &= not records.is_recorded_earlier(item)
        if item.type in (*_VESTING, _GRANT):
            issued = self._recorder.issuances[security].day("date")
            self._days[max(day, issued, self._replaced_on.get(security, 0))].append(item)
        elif not (item.type.endswith("_ISSUANCE") and is_successor):
            self._days[day].append(item)
        if item.type in (_GRANT, "TX_STOCK_ISSUANCE"):
            for step in _remarked_steps(item):
                self._place(step)

    def _sort_into_days(self) -> None:
        package, steps, seen = self._package, list[Item](), dict[str, Item]()
        for item in package.items["transactions"]:
            with package.attempt(item):
                if (earlier := seen.setdefault(item.id, item)) is not item and earlier.values == item.values:
                    raise item.error("the package has this transaction twice")
                for step in self._kept(item):
                    self._note_successors(step)
                    steps.append(step)
        for step in steps:
            with package.attempt(step):
                self._place(step)
        for item in (*package.items["transactions"], *steps):
            if item.has_failed:
                self._fail([item])

    def run(self) -> Plan:
        recorder, package, days, issuer = self._recorder, self._package, self._days, self._package.issuer
        self._sort_into_days()
        first = recorder.replay.day = min([self._today, *days])
        with package.attempt():
            company = _company(issuer)
            first = recorder.replay.day = min(first, max(1, day_of_text(max(company.formed, "1970-01-01"))))
            recorder.record(issuer, company)
        for item in reversed([*recorder.classes.values(), *recorder.plans.values()]):
            with package.attempt():
                approved = item.day("board_approval_date") if item.has("board_approval_date") else first
                days[min(max(first, approved), self._today)].insert(0, item)
        with package.attempt():
            if since := self._uncounted_since(first):
                days[min(max(first, since), self._today)].insert(0, issuer)
        for day, items in sorted(days.items()):
            self._options.expire(day)
            recorder.replay.day = day
            self._run_day(items)
            self._check_limits(day)
        stated = len(recorder.entries)
        self._options.expire(self._today)
        recorder.replay.day = self._today
        self._options.check_open_grants()
        recorder.check_classes(self._stock.live.values())
        self._check_other_objects()
        return Plan(tuple(recorder.entries), stated, tuple(recorder.holders), recorder.decimals)

    def _check_other_objects(self) -> None:
        package, recorder = self._package, self._recorder
        used = {"stakeholders": recorder.holders.keys(), "vesting_terms": self._schedules.used_terms}
        for kind, item in (
            (kind, item) for kind, items in package.items.items() if kind != "transactions" for item in items
        ):
            if kind not in _TYPES and item.type in DESCRIPTIVE_TYPES:
                package.omit(item)
            elif item.type != _TYPES.get(kind):
                package.refuse(item.error(f"an object of this type does not belong among {kind}"))
            elif item.id not in used.get(kind, [item.id]):
                package.omit(item, f"{item.type} that no security uses")
            elif kind == "stakeholders":
                with package.attempt(item):
                    self._check_stakeholder(item)

    def _check_stakeholder(self, item: Item) -> None:
        """Check a stakeholder. One that has left with open awards needs a status change, which alone gives the date."""
        item.part("name").text("legal_name")
        has_left = item.choice("current_status", _STATUSES, "ACTIVE") is not None
        relationships = item.raw_texts("current_relationship") + item.raw_texts("current_relationships")
        is_former = bool(relationships) and all(each.startswith("EX_") for each in relationships)
        if item.id in self._leavers or not (has_left or is_former):
            return
        if {*self._options.held_by(item.id), *self._records.unvested_stock(item.id)} - self._set_aside:
            if has_left:
                what = "current_status says that this holder of options or unvested shares has left, but not when"
                raise item.error(what, hint=f"Add a {_STATUS} with the date")
            self._package.warnings.add("options or shares go on vesting for a former employee or adviser", item.id)

    def _uncounted_since(self, first: int) -> int:
        """Return the first day with a right to shares that fully diluted figures leave out, or 0."""
        days = [remarked_day(self._package.issuer, Remark.UNCOUNTED)]
        for item in self._package.items["transactions"]:
            is_omitted_right = item.type in records.ISSUANCES and item.is_omitted  # A record sets the flag itself.
            if is_omitted_right or (item.type == _GRANT and item.values.get("compensation_type") == "SSAR"):
                days.append(first)
                with suppress(InvalidInput):  # A flaw in what is left out refuses nothing.
                    days[-1] = item.day("date")
        return min(filter(None, days), default=0)

    def _is_issued(self, item: Item, security: str) -> bool:
        """Return whether a transaction's security is already issued, and of the kind that the transaction needs."""
        if item.type in OCCASIONS:
            return security in self._stock.issued
        if item.type in records.ENDINGS:
            return security in self._records.labels
        if item.type in (*_EXERCISES, *_ENDINGS, _REPRICING):
            return security in self._options.labels
        return any(security in each for each in (self._stock.issued, self._options.labels, self._records.labels))

    def _run_day(self, items: Sequence[Item]) -> None:
        splits, has_leaver = (
            {item.id for item in items if item.type == _SPLIT},
            _STATUS in {each.type for each in items},
        )
        reissued = defaultdict[str, set[str]](set)
        for item in items:
            for split in item.raw_texts("split_transaction_id") if item.type == "TX_STOCK_REISSUANCE" else ():
                reissued[split].update(item.raw_texts("security_id"))
                item.skip("split_transaction_id")

        def rank(item: Item) -> int:
            is_successor = not self._options.predecessors.keys().isdisjoint(item.raw_texts("security_id"))
            return _RANKS.get(item.type, 2 * (has_leaver and (item.type in _ENDINGS or is_successor)))

        def lacking(group: Sequence[Item]) -> str:
            for item in group:
                for security in () if item.type.endswith("_ISSUANCE") else item.raw_texts("security_id"):
                    if not self._is_issued(item, security):
                        return security
                for split in item.raw_texts("split_transaction_id") if item.type == "TX_STOCK_REISSUANCE" else ():
                    if split in splits and split not in self._splits:
                        return split
            return ""

        queue, waiting = deque(_groups(sorted(items, key=rank))), defaultdict[str, list[Sequence[Item]]](list)
        while queue or waiting:
            if not queue:  # Report a security that no other waiting transaction would bring.
                blocked = [item for groups in waiting.values() for group in groups for item in group]
                coming = {each for item in blocked for name in _SECURITIES[2:] for each in item.raw_texts(name)}
                security = next((each for each in waiting if each not in coming), next(iter(waiting)))
                known = security in self._recorder.issuances
                when = "is not issued by then, or is of the wrong kind" if known else "is never issued"
                for group in waiting[security]:
                    self._package.refuse(not_adding_up(group[0], f"security {security} {when}"))
                    group[0].has_failed = True
                queue.extend(waiting.pop(security))
            group = queue.popleft()
            if not self._is_set_aside(group):
                if needed := lacking(group):
                    waiting[needed].append(group)
                    continue
                with self._package.attempt(*group):
                    done = (
                        self._split(group[0], reissued[group[0].id]) if group[0].type == _SPLIT else self._apply(group)
                    )
                    for security in done if group[0].type != _SPLIT else ():
                        self._records.restrict(security)
            if self._is_set_aside(group):
                done = self._fail(group)
            queue.extendleft(reversed([each for identifier in done for each in waiting.pop(identifier, ())]))

    def _is_set_aside(self, group: Sequence[Item]) -> bool:
        names = (*_SECURITIES, "split_transaction_id")
        return any(
            item.has_failed or not self._set_aside.isdisjoint(each for name in names for each in item.raw_texts(name))
            for item in group
        )

    def _apply(self, group: Sequence[Item]) -> list[str]:
        """Apply a group of transactions, and return the securities that have become live."""
        item = group[0]
        if item.type in OCCASIONS:
            self._records.release(group)
            return self._stock.change(group)
        if item.type == "TX_STOCK_ISSUANCE":
            return self._stock.issue(item)
        if item.type == _GRANT:
            changes = _expiries(item)
            return self._options.grant(item, changes[0][1] if changes else None)
        if item.type in _EXERCISES:
            is_shared = any(self._named[each] > 1 for each in item.texts("resulting_security_ids"))
            return self._options.exercise(item, is_shared=is_shared)
        if item.type in records.ISSUANCES:
            return self._records.issue(item)
        if item.type in records.ENDINGS:
            return self._records.end(item)
        self._change(item)
        return []

    def _change(self, item: Item) -> None:
        """Apply a step that creates no security."""
        recorder, security = self._recorder, "".join(item.raw_texts("security_id"))
        if item.type in _ENDINGS:
            self._options.end(item)
        elif item.type in _VESTING:
            (self._options if security in self._options.labels else self._records).vest(item)
        elif item.type == _REPRICING:
            self._options.reprice(item)
        elif item.type == _STATUS:
            self._change_status(item)
        elif item.type == _RETURN:
            self._pools.return_to_pool(item)
        elif item.type == "TX_STOCK_PLAN_POOL_ADJUSTMENT":
            self._pools.adjust(item)
        elif item.type in _OF_CLASSES:
            self._adjust_class(item)
        elif item.type == Remark.EXPIRY.name:
            self._options.shorten(item, security, item.integer("last_day"))
        elif item.type == Remark.RECORDED.name:
            self._records.restrict(security, is_late=True)
        elif item.type == Remark.STOPPED.name:
            self._records.stop(item, security)
        elif item.type == Remark.RELEASED.name:
            self._records.release([item], is_stated=True)
        elif item is self._package.issuer:
            recorder.record(item, replace(_company(item), has_uncounted_rights=True))
        elif recorder.classes.get(item.id) is item:
            recorder.asset(item.id)
        else:
            self._pools.row(item)

    def _change_status(self, item: Item) -> None:
        holder = referenced(item, "stakeholder_id", self._recorder.stakeholders).id
        if (reason := item.choice("new_status", _STATUSES)) is None:
            return self._package.omit(item, f"the status {item.text('new_status')}")
        self._leavers.add(holder)
        for security in self._options.held_by(holder):
            self._options.leave(item, security, reason)
        for security in self._records.unvested_stock(holder):
            self._records.stop(item, security)
        return None

    def _split(self, item: Item, reissued: set[str]) -> list[str]:
        recorder, ratio = self._recorder, item.ratio("split_ratio")
        asset = recorder.asset(name := referenced(item, "stock_class_id", recorder.classes).id)
        recorder.record(item, Split(asset, *ratio.as_integer_ratio()))
        self._pools.split(name, ratio)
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
            raise not_adding_up(item, f"{name} has no conversion right into a class")

    def _check_limits(self, day: int) -> None:
        """Refuse exceeded share limits and pools. The records may be accurate, so the user can accept a warning."""
        recorder, package, excesses = self._recorder, self._package, []
        for name in recorder.classes:
            row = class_of(recorder.replay.books, recorder.identities.asset(name))
            if row and 0 < row.terms.authorised < row.shares + row.options:
                excesses.append(f"the shares and options of {name} exceed its authorised shares")
        excesses += [f"the grants of {name} exceed its pool" for name in self._pools.exceeded()]
        for excess in excesses:
            package.warnings.add(f"{excess} on", day_text(day))
            first_day = self._first_excess_days.setdefault(excess, day)
            package.refuse_unless_ignored(package.issuer, "exceeded_limits", f"{excess} on {day_text(first_day)}")


def _expiries(grant: Item) -> list[tuple[int, int]]:
    """Return the days on which an export says that a grant's expiry has changed, each with the expiry before it."""
    pairs = (each.partition(" ") for each in remarked(grant, Remark.EXPIRY))
    return [(day_in_comment(grant, day), day_in_comment(grant, before) % LAST_DAY) for day, _, before in pairs]


def _remarked_steps(issuance: Item) -> Iterator[Item]:
    """Yield the later changes of a security that an export has written into its comments."""
    security = issuance.text("security_id")
    if changes := _expiries(issuance):
        last = issuance.day("expiration_date") % LAST_DAY if issuance.has("expiration_date") else 0
        for (day, _), after in zip(changes, [*(before for _, before in changes[1:]), last], strict=True):
            yield issuance.derived(Remark.EXPIRY.name, security_id=security, date=day_text(day), last_day=after)
    for remark in (Remark.RECORDED, Remark.STOPPED, Remark.RELEASED) if issuance.type != _GRANT else ():
        if day := remarked_day(issuance, remark):
            yield issuance.derived(remark.name, security_id=security, date=day_text(day))


def _company(issuer: Item) -> Company:
    try:
        formed = date.fromisoformat(issuer.text("formation_date")).isoformat()
    except ValueError:
        raise issuer.error("formation_date is not a date") from None
    if not re.fullmatch("[A-Z]{2}", country := issuer.text("country_of_formation")):
        raise issuer.error("country_of_formation is not a code of two capital letters")
    return Company(clipped(issuer.text("legal_name"), 200), country, formed)


def _groups(items: Sequence[Item]) -> Iterator[Sequence[Item]]:
    """Yield transactions in order; those of stock with the same type and the same successors together."""
    groups: dict[object, list[Item]] = {}
    for item in items:
        results = frozenset(item.raw_texts("resulting_security_ids") if item.type in OCCASIONS else ())
        groups.setdefault((item.type, results) if results else item, []).append(item)
    yield from groups.values()
