"""A trade's amounts as its sender states them, and the arithmetic that ties them together.

Imports, FIX and ISO 20022 translate their notations into ``TradeAmounts``, and take both legs from it:

    units = quantity x lot size, divided by the face value if that is a face amount
    gross = units x price, or face amount x price / 100 if the price is in percent
    net   = gross + accrued interest + charges

Signs are the buyer's: an amount is positive if it raises the payment. Accrued interest is negative ex-coupon, and a
charge that the seller bears is negative. A stated net amount is paid as it is; the other numbers only check it.

These formats do not say who receives a charge, so the whole net amount is the price. A side that names a venue must
have that venue's price, and is therefore refused if its payment may include a charge.
"""

from __future__ import annotations

from decimal import Decimal, localcontext
from functools import lru_cache
from typing import Final, NamedTuple

from p2pledger.primitives.decimals import EXACT, make_context
from p2pledger.primitives.text.amounts import amount_of

CHARGES_AT_A_VENUE: Final = "a side of a venue's trade must have the venue's price, without commissions, fees or taxes"
STATE_CHARGES_HINT: Final = "Commands, the library and HTTP can state charges with their payees"
_SHOWN: Final = make_context(24)
_ONE: Final = Decimal(1)


class Amount(NamedTuple):
    """A stated number. An empty ``currency`` is the payment's. ``rounding`` bounds the error of its value."""

    value: Decimal
    currency: str = ""
    rounding: Decimal = Decimal(0)

    def negated(self) -> Amount:
        return Amount(self.value.copy_negate(), self.currency, self.rounding)


class UnknownFaceValue(ValueError):
    """The notation needs the face value of one unit, and none is known."""


class Mismatch(ValueError):
    """Amounts that contradict each other. ``field`` names the one of ``TradeAmounts`` that is not explained.

    ``is_far``: it is off by more than a factor of two, which omitted interest or charges would not explain.
    """

    def __init__(self, field: str, text: str, *, is_far: bool = False) -> None:
        super().__init__(text)
        self.field, self.is_far = field, is_far


class ForeignCurrency(Mismatch):
    """An amount in another currency than the payment, without a rate."""


class TradeAmounts(NamedTuple):
    """The amounts of one trade, in whole units. None is a number that is not stated.

    ``face_value`` is that of one unit. ``price_per``: the units that a price is for, unless it is in percent.
    ``exchange_rate``: the payment's currency for one unit of the rate's own ``currency``.
    Each method raises ``UnknownFaceValue`` or ``ForeignCurrency`` if it lacks a conversion.
    """

    quantity: Decimal
    currency: str = ""
    is_face_amount: bool = False
    face_value: Decimal | None = None
    lot_size: Decimal = _ONE
    price: Amount | None = None
    dirty_price: Amount | None = None
    is_percent: bool = False
    price_per: int = 1
    gross: Amount | None = None
    accrued_interest: Amount | None = None
    charges: tuple[Amount, ...] = ()
    net: Amount | None = None
    exchange_rate: Amount | None = None

    def units(self) -> Decimal:
        """Return the units to deliver. The caller checks that the security has enough decimals for them."""
        size = EXACT.multiply(self.quantity, self.lot_size)
        return EXACT.divide(size, self._require_face_value()) if self.is_face_amount else size

    def payment(self) -> Decimal:
        """Return the net amount, or else the unrounded sum of its terms."""
        if self.net is not None:
            return self.net.value
        with localcontext(EXACT):
            return sum((amount.value for _, amount in self._net_terms()), Decimal(0))

    def may_include_charges(self) -> bool:
        """Return whether there is a charge, and the other numbers do not show that the payment excludes it.

        They show that if the price and the interest alone give the net amount, within half of the smallest charge.
        """
        sizes = [each.value.copy_abs() for each in self.charges if each.value]
        if not sizes:
            return False
        with localcontext(EXACT):
            try:
                terms = self._replace(charges=())._net_terms()
            except UnknownFaceValue, ForeignCurrency:
                return True
            if self.net is None or not terms:
                return True
            return 2 * abs(sum(amount.value for _, amount in terms) - self.net.value) >= min(sizes)

    def check(self) -> None:
        """Raise ``Mismatch``, which shows the sum, unless all stated numbers agree within their rounding."""
        with localcontext(EXACT):
            if self.price is not None and self.gross is not None:
                self._compare("gross", [("price", self._value_at(self.price))], self._convert("gross", self.gross))
            if not (terms := self._net_terms()):
                return
            if self.net is not None:
                self._compare("net", terms, self.net)
            if self.dirty_price is not None and terms[0][0] != "dirty_price":
                before_charges = [each for each in terms if each[0] != "charges"]
                self._compare("dirty_price", before_charges, self._value_at(self.dirty_price))

    def _require_face_value(self) -> Decimal:
        if not self.face_value:
            raise UnknownFaceValue("the ledger counts units, and the face value of one unit is unknown")
        return self.face_value

    def _convert(self, field: str, amount: Amount) -> Amount:
        if amount.currency in ("", self.currency) or not amount.value:
            return amount
        if (rate := self.exchange_rate) is None or rate.currency != amount.currency:
            raise ForeignCurrency(field, f"it is shown in {amount.currency}, but the currency is {self.currency}")
        return Amount(amount.value * rate.value, "", amount.rounding * rate.value + abs(amount.value) * rate.rounding)

    def _value_at(self, price: Amount) -> Amount:
        size, per = self.quantity * self.lot_size, Decimal(100 if self.is_percent else self.price_per)
        if self.is_percent and not self.is_face_amount:
            size *= self._require_face_value()
        elif self.is_face_amount and not self.is_percent:
            per *= self._require_face_value()
        return self._convert("price", Amount(size * price.value / per, price.currency, size * price.rounding / per))

    def _net_terms(self) -> list[tuple[str, Amount]]:
        """Return the terms of the net amount, each with its field; none without a price or a gross amount."""
        interest, has_clean = self.accrued_interest, self.gross is not None or self.price is not None
        if self.dirty_price is not None and (not has_clean or (interest is None and self.net is not None)):
            terms, interest = [("dirty_price", self._value_at(self.dirty_price))], None
        elif self.gross is not None:
            terms = [("gross", self._convert("gross", self.gross))]
        elif self.price is not None:
            terms = [("price", self._value_at(self.price))]
        else:
            return []
        if interest is not None:
            terms.append(("accrued_interest", self._convert("accrued_interest", interest)))
        return terms + [("charges", self._convert("charges", each)) for each in self.charges]

    def _compare(self, field: str, terms: list[tuple[str, Amount]], stated: Amount) -> None:
        total, rounding = Decimal(0), stated.rounding
        for _, amount in terms:
            total, rounding = total + amount.value, rounding + amount.rounding
        if total == stated.value or abs(total - stated.value) < rounding:
            return
        first, words = terms[0][0], {"accrued_interest": "interest", "charges": "charges"}
        shown = f"{_text(terms[0][1].value)} gross" if first == "gross" else self._product_text(getattr(self, first))
        for name, amount in terms[1:]:
            shown += f" {'-' if amount.value < 0 else '+'} {_text(abs(amount.value))} {words[name]}"
        raise Mismatch(
            field,
            f"{shown} = {_text(total)}, not {_text(stated.value)}" + " at the dirty price" * (field == "dirty_price"),
            is_far=not total / 2 <= stated.value <= total * 2,
        )

    def _product_text(self, price: Amount) -> str:
        text = _text(self.quantity) + f" lots x {_text(self.lot_size)}" * (self.lot_size != 1)
        if self.is_percent != self.is_face_amount:
            text += f" {'x' if self.is_percent else '/'} {_text(self._require_face_value())} face value"
        text += f" x {_text(price.value)}" + (
            "%" if self.is_percent else f" / {self.price_per}" * (self.price_per != 1)
        )
        if self.exchange_rate is not None and price.currency not in ("", self.currency):
            text += f" {price.currency} x {_text(self.exchange_rate.value)}"
        return text


@lru_cache(maxsize=64)
def price_rounding(decimals: int) -> Decimal:
    """Return the rounding of a price with these decimals. Trailing zeros get lost, so two are assumed at least."""
    return amount_of(5, 1 + max(decimals, 2))


def _text(number: Decimal) -> str:
    return f"{number.normalize(_SHOWN):,f}"
