"""Checks the settlement amount of a sese.023 against its deal price and its other amounts.

The standard makes each component optional. The sum is therefore checked only if the message itemises it, by a trade
amount and a further component. Otherwise only a difference that no interest or charge would explain is rejected.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from itertools import islice, product
from typing import NamedTuple
from xml.etree.ElementTree import Element

from p2pledger.primitives.text.amounts import amount_of
from p2pledger.services.face_values import SETTINGS_FILE
from p2pledger.services.iso20022.incoming import Rejected
from p2pledger.services.trade_amounts import (
    CHARGES_AT_A_VENUE,
    STATE_CHARGES_HINT,
    Amount,
    ForeignCurrency,
    Mismatch,
    TradeAmounts,
    UnknownFaceValue,
    price_rounding,
)


class MessageAmounts(NamedTuple):
    """The amounts of a message. ``charges`` has the components other than interest, by their element's name."""

    trade: TradeAmounts
    interest: Amount | None
    charges: Mapping[str, Amount]

    @classmethod
    def read(cls, root: Element, trade: TradeAmounts, decimals: int, *, pays: bool) -> MessageAmounts:
        """Add a message's price and components to ``trade``, which has its quantity and net amount.

        ``decimals`` are those of the currency. A yield, a discount and a premium are not read.
        """
        step = amount_of(1, decimals)
        components: dict[str, tuple[Amount, bool]] = {}
        for element in root.iterfind("{*}OthrAmts/*"):
            if (amount := _read_amount(element.find("{*}Amt"))) and amount.value:
                name, direction = element.tag.rpartition("}")[2], element.findtext("{*}CdtDbtInd", "").strip()
                is_added = (direction == "DBIT") == pays if direction else pays or name.startswith("Acrd")
                components[name] = amount._replace(rounding=step), is_added
        components.pop("NetGnLoss", None)  # It is not part of the payment.
        gross = components.pop("TradAmt")[0] if "TradAmt" in components else None
        signed = {name: amount if is_added else amount.negated() for name, (amount, is_added) in components.items()}
        interest = signed.pop("AcrdIntrstAmt", None)

        value, price = root.find("{*}TradDtls/{*}DealPric/{*}Val/*"), None
        if root.findtext("{*}TradDtls/{*}DealPric/{*}Tp/*", "").strip() in ("false", "0", "PARV"):
            price = _read_amount(value)
        trade = trade._replace(
            gross=gross,
            price=price if price and price.value else None,
            is_percent=value is not None and value.tag.endswith("Rate"),
        )
        return cls(trade, interest, signed)

    def without_charges(self) -> MessageAmounts:
        """Drop the charges that are only for information. Raises Rejected if the settlement amount may include one."""
        if all(reading.may_include_charges() for reading in self._readings()):
            what = f"SttlmAmt may include {', '.join(f'OthrAmts/{name[:35]}' for name in islice(self.charges, 5))}"
            raise Rejected(what, why=CHARGES_AT_A_VENUE, hint=STATE_CHARGES_HINT, code="DMON")
        return self._replace(charges={})

    def check(self) -> None:
        """Raise Rejected if the price or the components contradict the net amount. Other currencies are not checked."""
        is_itemised = self.trade.gross is not None and bool(self.interest or self.charges)
        failures = []
        for reading in self._readings():
            try:
                _check_convertible(reading)
            except ForeignCurrency:
                return
            except Mismatch as mismatch:
                if mismatch.is_far or mismatch.field == "gross" or is_itemised:
                    failures.append(str(mismatch))
                    continue
            return
        hint = f"To accept such messages, set check_amounts = false in {SETTINGS_FILE}"
        raise Rejected("its amounts do not add up", why=failures[0], hint=hint, code="DMON")

    def _readings(self) -> Iterator[TradeAmounts]:
        """Yield the trade with each sign of its components, since senders differ on whose view a direction takes."""
        interests = (self.interest, self.interest.negated()) if self.interest else (None,)
        stated = tuple(self.charges.values())
        for interest, charges in product(interests, (stated, tuple(each.negated() for each in stated))):
            yield self.trade._replace(accrued_interest=interest, charges=charges)


def _check_convertible(trade: TradeAmounts) -> None:
    """Check a trade, without its price if that needs an unknown face value or exchange rate."""
    try:
        trade.check()
    except UnknownFaceValue, ForeignCurrency:
        trade._replace(price=None).check()


def _read_amount(element: Element | None) -> Amount | None:
    if element is None:
        return None
    if not re.fullmatch(r"[+-]?(\d{1,30}\.?\d{0,30}|\.\d{1,30})", text := (element.text or "").strip(), re.ASCII):
        raise Rejected(f"{text[:60]!r} in DealPric or OthrAmts is not a number", code="DMON")
    return Amount(Decimal(text), element.get("Ccy", "")[:3], price_rounding(len(text.partition(".")[2])))
