"""Translates convertibles, warrants and the vesting of stock into records.

A record ends with any transaction but an acceptance, and its balance or transferee has a record of its own. The
shares that it converts into are issued by their own transactions.
"""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction
from typing import Final

from p2pledger.market.features.cap_table.records import RecordRow, as_grant, record_of, size_of, vested
from p2pledger.primitives.market.cap_table import AddRecord, EndRecord, RecordEnding, RecordKind, VestRecord
from p2pledger.primitives.market.vesting import LAST_DAY
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.services.ocf.package import Item
from p2pledger.services.ocf.recorder import Recorder, not_adding_up, referenced
from p2pledger.services.ocf.schedules import Schedules, met_condition
from p2pledger.services.ocf.stock import Stock
from p2pledger.services.ocf.terms import Remark, clipped, money_of, price_of, remarked, units_of
from p2pledger.services.ocf.triggers import class_of_triggers, read_details

ISSUANCES: Final = ("TX_CONVERTIBLE_ISSUANCE", "TX_WARRANT_ISSUANCE")
ENDINGS: Final = {
    "TX_CONVERTIBLE_CONVERSION": RecordEnding.CONVERSION,
    "TX_WARRANT_EXERCISE": RecordEnding.CONVERSION,
    **{
        f"TX_{kind}_{ending.name}": ending
        for kind in ("CONVERTIBLE", "WARRANT")
        for ending in RecordEnding
        if ending is not RecordEnding.CONVERSION
    },
}
CONVERTIBLES: Final = {"SAFE": RecordKind.SAFE, "NOTE": RecordKind.NOTE, "CONVERTIBLE_SECURITY": RecordKind.CONVERTIBLE}


def is_recorded_earlier(issuance: Item) -> bool:
    """Return whether an export marked a successor record as added before its predecessor ended.

    It then keeps its date.
    """
    return issuance.type in ISSUANCES and bool(remarked(issuance, Remark.EARLIER))


class Records:
    """Translates convertibles, warrants and stock vesting. ``labels``: the records so far, by their ``security_id``."""

    def __init__(self, recorder: Recorder, stock: Stock, schedules: Schedules) -> None:
        self._recorder, self._stock, self._schedules = recorder, stock, schedules
        self._company = recorder.identities.company
        self.labels: dict[str, str] = {}
        self._open: set[str] = set()
        self._newest: dict[str, str] = {}
        """The ``security_id`` that last had each label."""
        self._displaced: dict[str, RecordRow] = {}
        """The expired warrants whose label a later record has taken."""

    def _row(self, security: str) -> RecordRow:
        books = self._recorder.replay.books
        row = self._displaced.get(security) or record_of(books, self._company, self.labels[security])
        assert row is not None
        return row

    def _label(self, issuance: Item) -> str:
        """Return a record's label. As on the ledger, the label of an expired warrant may be reused."""
        recorder, wanted = self._recorder, issuance.text("custom_id", "")
        if (row := record_of(recorder.replay.books, self._company, wanted)) and row.has_expired(recorder.replay.day):
            self._displaced[self._newest[wanted]] = row
            recorder.release_label("certificate", wanted)
        return recorder.own_label("certificate", issuance)

    def _add(self, issuance: Item, event: AddRecord) -> None:
        self._recorder.record(issuance, event)
        self.labels[security := issuance.text("security_id")] = event.label
        self._newest[event.label] = security
        self._open.add(security)

    def _decimals(self, issuance: Item) -> int:
        name = self._recorder.class_of(issuance) if issuance.type not in ISSUANCES else class_of_triggers(issuance)
        return self._recorder.decimals.get(name, 0)

    def issue(self, item: Item) -> list[str]:
        recorder, name = self._recorder, class_of_triggers(item)
        asset = recorder.asset(referenced(item, "a trigger", recorder.classes, name).id) if name else b""
        named = self._company, self._label(item)
        terms, details = read_details(item, recorder.classes, recorder.identities.asset)
        if item.type == "TX_CONVERTIBLE_ISSUANCE":
            kind, paid = item.choice("convertible_type", CONVERTIBLES), price_of(item, "investment_amount")
            event = AddRecord(*named, kind, recorder.holder(item), asset, paid=paid, terms=terms, details=details)
        else:
            event = AddRecord(
                *named,
                RecordKind.WARRANT,
                recorder.holder(item),
                asset,
                units_of(item, "quantity", self._decimals(item)) if item.has("quantity") else 0,
                price_of(item, "purchase_price"),
                price_of(item, "exercise_price"),
                item.day("warrant_expiration_date") % LAST_DAY if item.has("warrant_expiration_date") else 0,
                terms,
                details=details,
                **self._schedules.of(item, self._decimals(item)),
            )
        self._add(item, event)
        return [item.text("security_id")]

    def end(self, item: Item) -> list[str]:
        recorder, security, ending = self._recorder, item.text("security_id"), ENDINGS[item.type]
        if security not in self._open:
            raise not_adding_up(item, f"security {security} is ended by two transactions")
        row, kind = self._row(security), item.type.rpartition("_")[0] + "_ISSUANCE"
        if recorder.issuances[security].type != kind:
            raise not_adding_up(item, f"security {security} is of the wrong kind for this transaction")
        self._open.remove(security)
        if row.has_expired(recorder.replay.day):
            if ending in (RecordEnding.CONVERSION, RecordEnding.TRANSFER) or item.has("balance_security_id"):
                raise not_adding_up(item, f"{row.terms.label} has expired")
            item.skip()
            return []
        balance, results = item.text("balance_security_id", ""), item.texts("resulting_security_ids")
        successors = [referenced(item, "a successor", recorder.issuances, each) for each in results]
        heirs = [*results * (ending is RecordEnding.TRANSFER), *[balance] * bool(balance)]
        for each in heirs:
            issuance = referenced(item, "a successor", recorder.issuances, each)
            if issuance.type == kind and is_recorded_earlier(issuance):
                if each not in self._open or each in self._displaced:
                    raise not_adding_up(item, f"its successor {each} is not outstanding at that date")
                continue
            if issuance.type != kind or each in self.labels:
                raise not_adding_up(
                    item, f"its successor {each} is of the wrong kind, or is the result of two transactions"
                )
            recorder.note_date(item, issuance)
            self.issue(issuance)
        if ending in (RecordEnding.CANCELLATION, RecordEnding.TRANSFER):
            self._require_balanced(item, row, self._row(balance) if balance else None)
        labels = [self.labels[each] for each in results if each in heirs]
        labels += [recorder.own_label("certificate", each) for each in successors if each.type == "TX_STOCK_ISSUANCE"]
        trigger, reason = (clipped(item.text(name, ""), 100) for name in ("trigger_id", "reason_text"))
        event = EndRecord(
            self._company, row.terms.label, ending, tuple(labels), self.labels.get(balance, ""), trigger, reason
        )
        recorder.record(item, event)
        recorder.release_label("certificate", row.terms.label)
        return heirs

    def _require_balanced(self, item: Item, row: RecordRow, balance: RecordRow | None) -> None:
        books = self._recorder.replay.books
        (whole, currency), rest = size_of(books, row), size_of(books, balance)[0] if balance else Fraction(0)
        part, stated = (item.number("quantity"), "") if "WARRANT" in item.type else money_of(item, "amount")
        if whole and (part + rest != whole or stated != currency):
            sizes = (
                f"{exact_text(whole)} {currency}",
                f"{exact_text(part)} {stated}",
                f"{exact_text(rest)} {currency}",
            )
            raise not_adding_up(
                item,
                "{} has {}, but the transaction removes {} and leaves {}".format(
                    row.terms.label, *map(str.strip, sizes)
                ),
            )

    def restrict(self, security: str, *, is_late: bool = False) -> None:
        """Record the vesting of a new certificate.

        Vesting that an export marked as recorded on a later day is skipped, until this is called for that day with
        ``is_late``.
        """
        issuance = self._recorder.issuances[security]
        if issuance.type != "TX_STOCK_ISSUANCE" or not (issuance.has("vestings") or issuance.has("vesting_terms_id")):
            return
        if remarked(issuance, Remark.INHERITED):
            issuance.skip("vestings", "vesting_terms_id")
        elif is_late or not remarked(issuance, Remark.RECORDED):
            if (held := self._stock.live.get(security)) is None:
                raise not_adding_up(issuance, "its vesting is recorded after the security has ended")
            terms = RecordKind.STOCK_VESTING, held.holder, held.asset, held.quantity
            schedule = self._schedules.of(issuance, self._decimals(issuance))
            self._add(issuance, AddRecord(self._company, held.label, *terms, **schedule))

    def release(self, group: Sequence[Item], *, is_stated: bool = False) -> None:
        """Close the vesting records of the certificates that these transactions cancel or replace.

        Vesting does not pass to the successor certificates: each has its own terms, or is fully vested.
        """
        for item in group:
            issuance = self._recorder.issuances[security := item.text("security_id")]
            if security in self._open and (is_stated or not remarked(issuance, Remark.OUTLIVES)):
                self._open.remove(security)
                self._recorder.record(item, EndRecord(self._company, self.labels[security]))

    def vest(self, item: Item) -> None:
        recorder, security = self._recorder, item.text("security_id")
        is_open = security in self._open and security not in self._displaced
        if not is_open or not (row := self._row(security)).terms.conditions:
            item.skip()
            return recorder.package.warnings.add(
                "a vesting event has no effect, by its security's terms or end", item.id
            )
        if item.type == "TX_VESTING_ACCELERATION":
            units = units_of(item, "quantity", self._decimals(recorder.issuances[security]))
            event = VestRecord(self._company, row.terms.label, asset=row.terms.asset, accelerated=units)
        else:
            condition = met_condition(item, row.terms.conditions)
            event = VestRecord(self._company, row.terms.label, condition, item.day("date"))
        return recorder.record_vesting(item, event)

    def unvested_stock(self, holder: str) -> list[str]:
        """Return the certificates of a stakeholder that are still vesting."""
        replay, issuances = self._recorder.replay, self._recorder.issuances
        rows = {
            each: self._row(each) for each in sorted(self._open) if issuances[each].text("stakeholder_id") == holder
        }
        return [
            security
            for security, row in rows.items()
            if row.terms.kind is RecordKind.STOCK_VESTING and not row.stop_day
            if vested(replay.books, row, replay.day) < as_grant(replay.books, row).quantity
        ]

    def stop(self, item: Item, security: str) -> None:
        if security in self._open:
            self._recorder.record(item, VestRecord(self._company, self.labels[security], stop=True))
