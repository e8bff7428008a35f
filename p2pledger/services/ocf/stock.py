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
from p2pledger.services.ocf.pools import Pools
from p2pledger.services.ocf.recorder import Recorder, not_adding_up
from p2pledger.services.ocf.terms import clipped, price_of, units_of

OCCASIONS: Final = {
    "TX_STOCK_TRANSFER": Occasion.TRANSFER,
    "TX_STOCK_REISSUANCE": Occasion.REISSUE,
    "TX_STOCK_CONVERSION": Occasion.CONVERSION,
    "TX_STOCK_REPURCHASE": Occasion.REPURCHASE,
    "TX_STOCK_CANCELLATION": Occasion.CANCELLATION,
    "TX_STOCK_RETRACTION": Occasion.RETRACTION,
    "TX_STOCK_CONSOLIDATION": Occasion.REISSUE,
}
QUANTITY_FIELDS: Final = {
    Occasion.TRANSFER: "quantity",
    Occasion.CONVERSION: "quantity_converted",
    Occasion.REPURCHASE: "quantity",
    Occasion.CANCELLATION: "quantity",
}


class Stock:
    """Translates stock transactions. ``live`` has the live certificates by their ``security_id``."""

    def __init__(self, recorder: Recorder, pools: Pools) -> None:
        self._recorder, self._pools, self._warnings = recorder, pools, recorder.package.warnings
        self.delivered_later: set[str] = set()
        """The securities that result from an exercise, but are issued on a later day."""
        self.live: dict[str, NewCertificate] = {}
        self.issued: set[str] = set()
        self._awaiting: dict[str, Fraction] = {}
        """The split ratio of each certificate that has yet to be reissued for the current day's split."""

    def _certificate(
        self, item: Item, security: str, sources: Sequence[Item] = (), balance_of: str = ""
    ) -> NewCertificate:
        """Create a security's certificate from its issuance. ``sources`` are the transactions that result in it."""
        recorder, issuance = self._recorder, self._recorder.issuances.get(security)
        if issuance is None or issuance.type != "TX_STOCK_ISSUANCE":
            raise not_adding_up(item, f"its successor {security} has no stock issuance")
        if security in self.issued:
            raise not_adding_up(item, f"security {security} is the result of two transactions")
        recorder.note_date(item, issuance, [recorder.issuances[each.text("security_id")] for each in sources])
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
        """Translate a stock issuance, and return the id of the new security in a list."""
        certificate = self._certificate(item, security := item.text("security_id"))
        self._recorder.record(item, Certificates(Occasion.ISSUE, (), (certificate,), _note(item)))
        if security in self.delivered_later:  # The pool was charged for the options.
            self._pools.follow(item)
        else:
            self._pools.take(item)
        return [security]

    def deliver(self, item: Item, grant: str, name: str, units: int, *, is_shared: bool) -> list[str]:
        """Issue the shares of an exercise. ``is_shared``: other exercises name them too."""
        recorder, named = self._recorder, item.texts("resulting_security_ids")
        if any(each not in recorder.issuances for each in named):
            self._warnings.add("the shares that result from an exercise are never issued", item.id)
        results = [each for each in named if each in recorder.issuances and not (is_shared and each in self.issued)]
        now = [each for each in results if each not in self.delivered_later]
        issued, issuances = (
            tuple(self._certificate(item, each, [item]) for each in now),
            [*map(recorder.issuances.get, results)],
        )
        total = 0
        for issuance in filter(None, issuances):
            total += units_of(issuance, "quantity", recorder.decimals[recorder.class_of(issuance)])
            if recorder.class_of(issuance) != name or (total > units and not is_shared):
                raise not_adding_up(item, "it results in more shares than were exercised, or in another class")
            self._pools.follow(issuance)
        if 0 < total < units:
            self._warnings.add("an exercise results in fewer shares than options", item.id)
            self._pools.retire(item.text("security_id"), units - total)
        if issued:
            recorder.record(item, Certificates(Occasion.EXERCISE, (), issued, grant))
        return now

    def change(self, group: Sequence[Item]) -> list[str]:
        """Translate a group of transactions that end certificates and share the same successors."""
        recorder, first = self._recorder, group[0]
        occasion, ended, balances, moved = OCCASIONS[first.type], [], {}, Fraction(0)
        parts, holders = dict[Item, int](), set[bytes]()
        for item in group:
            if (security := item.text("security_id")) not in self.live:
                raise not_adding_up(item, f"security {security} is ended by two transactions")
            source = self.live.pop(security)
            decimals = recorder.decimals[recorder.class_of(recorder.issuances[security])]
            name = QUANTITY_FIELDS.get(occasion)
            taken, kept = units_of(item, name, decimals) if name else source.quantity, 0
            if item.is_empty_text("balance_security_id"):
                self._warnings.add("an empty balance_security_id is read as none", item.id)
            if balance := item.text("balance_security_id", ""):
                balances[balance] = self._certificate(item, balance, [item], source.label)
                kept = balances[balance].quantity
                self._pools.follow(recorder.issuances[balance], security)
            if taken + kept != source.quantity:
                whole, part, rest = (
                    exact_text(Fraction(each, 10**decimals)) for each in (source.quantity, taken, kept)
                )
                raise not_adding_up(
                    item, f"{source.label} has {whole} shares, but the transaction removes {part} and leaves {rest}"
                )
            ended.append(source.label)
            parts[item] = taken
            holders.add(source.holder)
            moved += taken * self._awaiting.pop(security, Fraction(1))
        results = list(dict.fromkeys(each for item in group for each in item.texts("resulting_security_ids")))
        issued = [self._certificate(first, each, group) for each in results]
        for each in results:
            self._pools.follow(recorder.issuances[each], security)
        if first.type == "TX_STOCK_CONSOLIDATION" and len(holders | {each.holder for each in issued}) > 1:
            raise not_adding_up(first, "it consolidates the certificates of several stakeholders")
        if occasion is Occasion.REISSUE and first.has("split_transaction_id"):
            occasion, total = Occasion.SPLIT, sum(each.quantity for each in issued)
            if abs(total - moved) >= len(group) * 10**decimals or any(each.asset != source.asset for each in issued):
                raise not_adding_up(first, f"the successors of {source.label} do not fit the ratio of the split")
        price = price_of(first, "price") if occasion is Occasion.REPURCHASE else ""
        recorder.record(first, Certificates(occasion, tuple(ended), (*issued, *balances.values()), _note(first), price))
        for item, taken in parts.items():
            _note(item)
            if occasion is Occasion.CANCELLATION:
                self._pools.cancel(item, item.text("security_id"), taken)
            elif occasion is Occasion.RETRACTION:
                self._pools.give_back(item, item.text("security_id"), taken)
            elif occasion is Occasion.REPURCHASE:
                self._pools.retire(item.text("security_id"), taken)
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
                what = f"the split would drop a fraction of a share of {source.label}, which has no reissuance that day"
                self._recorder.package.refuse_unless_ignored(item, "split_fractions", what)
                self._warnings.add("a split drops a fraction of", source.label)
            label = self._recorder.label("certificate", source.label)
            self.live[security] = after = replace(source, label=label, quantity=quantity, balance_of="", price="")
            self._recorder.record(item, Certificates(Occasion.SPLIT, (source.label,), (after,) * bool(quantity)))
            if not quantity:
                del self.live[security]


def parts_of_consolidation(item: Item) -> list[Item]:
    """Return a transaction for each certificate that a consolidation ends, as OCF 1.2 would state it."""
    if not (securities := item.texts("security_ids")):
        raise item.error("security_ids is missing")
    shared = {"date": item.text("date"), "resulting_security_ids": [item.text("resulting_security_id")]}
    shared["reason_text"] = item.text("reason_text", "") or "consolidation"
    return [item.derived(item.type, security_id=each, **shared) for each in securities]


def _note(item: Item) -> str:
    return clipped(item.text("reason_text", "") or item.text("consideration_text", ""), 100)
