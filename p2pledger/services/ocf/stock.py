"""Translates the transactions of stock.

In OCF each successor of a certificate has an issuance of its own, which is not new stock: it takes effect with the
transaction that names it. Transactions that name the same successor are a consolidation, and become one event.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from fractions import Fraction
from typing import Final

from p2pledger.primitives.market.cap_table_events import Certificates, NewCertificate, Occasion
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.services.ocf.package import Item
from p2pledger.services.ocf.recorder import Recorder, not_adding_up
from p2pledger.services.ocf.terms import clipped, price_of, units_of

OCCASIONS: Final = {
    "TX_STOCK_TRANSFER": Occasion.TRANSFER,
    "TX_STOCK_REISSUANCE": Occasion.REISSUE,
    "TX_STOCK_CONVERSION": Occasion.CONVERSION,
    "TX_STOCK_REPURCHASE": Occasion.REPURCHASE,
    "TX_STOCK_CANCELLATION": Occasion.CANCELLATION,
    "TX_STOCK_RETRACTION": Occasion.RETRACTION,
}
QUANTITY_FIELDS: Final = {
    Occasion.TRANSFER: "quantity",
    Occasion.CONVERSION: "quantity_converted",
    Occasion.REPURCHASE: "quantity",
    Occasion.CANCELLATION: "quantity",
}


class Stock:
    """``live``: the certificates by their ``security_id``."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder, self._warnings = recorder, recorder.package.warnings
        self.live: dict[str, NewCertificate] = {}
        self.issued: set[str] = set()
        self._awaiting: dict[str, Fraction] = {}
        """The certificates whose reissuance for today's split is still to come, with its ratio."""

    def _certificate(self, item: Item, security: str, balance_of: str = "") -> NewCertificate:
        recorder, issuance = self._recorder, self._recorder.issuances.get(security)
        if issuance is None or issuance.type != "TX_STOCK_ISSUANCE":
            raise not_adding_up(item, f"its successor {security} has no stock issuance")
        if security in self.issued:
            raise not_adding_up(item, f"security {security} is the result of two transactions")
        if issuance.day("date") != item.day("date"):
            self._warnings.add("a successor is dated differently, and takes the date of its transaction", issuance.id)
        name = recorder.class_of(issuance)
        self.issued.add(security)
        self.live[security] = NewCertificate(
            recorder.own_label("certificate", issuance),
            recorder.asset(name),
            recorder.holder(issuance),
            units_of(issuance, "quantity", recorder.decimals[name]),
            balance_of,
            price_of(issuance, "share_price"),
        )
        return self.live[security]

    def issue(self, item: Item) -> list[str]:
        """Each method returns the securities that have become live."""
        certificate = self._certificate(item, security := item.text("security_id"))
        self._recorder.record(item, Certificates(Occasion.ISSUE, (), (certificate,), _note(item)))
        if plan := self._recorder.plan_of(item):
            self._recorder.spend(item, plan, certificate.quantity)
        return [security]

    def deliver(self, item: Item, grant: str, name: str, units: int, *, is_shared: bool) -> list[str]:
        """Issue the shares of an exercise. ``is_shared``: other exercises name them too."""
        named = item.texts("resulting_security_ids")
        if any(each not in self._recorder.issuances for each in named):
            self._warnings.add("the shares that result from an exercise are never issued", item.id)
        results = [
            each for each in named if each in self._recorder.issuances and not (is_shared and each in self.issued)
        ]
        if issued := tuple(self._certificate(item, each) for each in results):
            total = sum(each.quantity for each in issued)
            if {each.asset for each in issued} != {self._recorder.asset(name)} or (total > units and not is_shared):
                raise not_adding_up(item, "it results in more shares than were exercised, or in another class")
            if total < units:
                self._warnings.add("an exercise results in fewer shares than options", item.id)
            self._recorder.record(item, Certificates(Occasion.EXERCISE, (), issued, grant))
        return results

    def change(self, group: Sequence[Item]) -> list[str]:
        """End the certificates of transactions that have the same successors."""
        recorder, first = self._recorder, group[0]
        occasion, ended, balances, moved = OCCASIONS[first.type], [], {}, Fraction(0)
        for item in group:
            if (security := item.text("security_id")) not in self.live:
                raise not_adding_up(item, f"security {security} is ended twice")
            source = self.live.pop(security)
            decimals = recorder.decimals[recorder.class_of(recorder.issuances[security])]
            name = QUANTITY_FIELDS.get(occasion)
            taken, kept = units_of(item, name, decimals) if name else source.quantity, 0
            if item.is_empty_text("balance_security_id"):
                self._warnings.add("an empty balance_security_id is read as none", item.id)
            if balance := item.text("balance_security_id", ""):
                balances[balance] = self._certificate(item, balance, source.label)
                kept = balances[balance].quantity
            if taken + kept != source.quantity:
                whole, part, rest = (
                    exact_text(Fraction(each, 10**decimals)) for each in (source.quantity, taken, kept)
                )
                raise not_adding_up(item, f"{source.label} has {whole} shares, but {part} leave it and {rest} remain")
            ended.append(source.label)
            moved += taken * self._awaiting.pop(security, Fraction(1))
        results = list(dict.fromkeys(each for item in group for each in item.texts("resulting_security_ids")))
        issued = [self._certificate(first, each) for each in results]
        if occasion is Occasion.REISSUE and first.has("split_transaction_id"):
            occasion, total = Occasion.SPLIT, sum(each.quantity for each in issued)
            if abs(total - moved) >= len(group) * 10**decimals or any(each.asset != source.asset for each in issued):
                raise not_adding_up(first, f"the successors of {source.label} do not fit the ratio of the split")
        price = price_of(first, "price") if occasion is Occasion.REPURCHASE else ""
        recorder.record(first, Certificates(occasion, tuple(ended), (*issued, *balances.values()), _note(first), price))
        for item in group[1:]:
            _note(item)
        return [*results, *balances]

    def split(self, item: Item, asset: bytes, ratio: Fraction, reissued: set[str]) -> None:
        """Reissue the certificates of a class, except those that have a reissuance of their own on this day."""
        for security, source in [each for each in self.live.items() if each[1].asset == asset]:
            if security in reissued:
                self._awaiting[security] = ratio
                continue
            quantity, fraction = divmod(source.quantity * ratio.numerator, ratio.denominator)
            self._warnings.add("a split has no reissuance on its day, so one is made up for", source.label)
            if fraction:
                self._warnings.add("a split drops a fraction of", source.label)
            label = self._recorder.label("certificate", source.label)
            self.live[security] = after = replace(source, label=label, quantity=quantity, balance_of="", price="")
            self._recorder.record(item, Certificates(Occasion.SPLIT, (source.label,), (after,) * bool(quantity)))
            if not quantity:
                del self.live[security]


def _note(item: Item) -> str:
    return clipped(item.text("reason_text", "") or item.text("consideration_text", ""), 100)
