"""Decides whether a quantity counts units or face amount, for holdings and trades alike.

The evidence counts in this order: the mapping, the instrument, the row's price and value, and the header. A header
decides only if nothing contradicts it. Holdings and free deliveries have no payment, so their market value takes its
place in the arithmetic. No exchange rate is assumed: any rate would explain a wrong quantity too.
"""

from __future__ import annotations

from decimal import Decimal
from itertools import product
from typing import Final, NamedTuple

from p2pledger.primitives.decimals import EXACT, exactly
from p2pledger.services.importing.arithmetic import (
    MAX_PRICE_OF_PAR,
    NO_FACE_VALUE,
    UNITS_OR_FACE,
    Doubt,
    Legs,
    StatedAmounts,
    add_tolerance,
    convert_face_amount,
    list_notations,
    read_money,
    resolve_legs,
)
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.vocabulary import FACE, FACE_OR_UNITS, NET, PER_UNIT, PERCENT, UNITS
from p2pledger.services.trade_amounts import Mismatch, TradeAmounts, UnknownFaceValue

PENCE_MARKETS: Final = {"GB": "GBP", "GG": "GBP", "IM": "GBP", "JE": "GBP", "IL": "ILS", "ZA": "ZAR"}
"""The countries, as in an ISIN, whose shares are quoted in the minor unit, with their currencies."""
_QUOTED_IN_HUNDREDTHS: Final = frozenset(PENCE_MARKETS.values())
_MAX_UNLISTED_INTEREST: Final = Decimal("0.1")
"""The share of a bond's clean value by which accrued interest may raise its market value."""
_MIN_DISTINCT_FACE_VALUE: Final = 10
"""From this face value on, a price of about 1 is likelier a fraction of par than the price of a unit."""
_MIN_DENOMINATION: Final = 100
"""Shares usually have a par value below this, and bonds a face value of at least this."""
_PENCE_OR_PERCENT: Final[Doubt] = (
    "quantity",
    (
        "it may count units or face amount, since the price may be in pence or cents, or in percent. For a share, "
        'give a price_currency such as GBp. For a bond, give quoted_in, or set quantity_type = "face" in a mapping'
    ),
)


class Quotation(NamedTuple):
    """An instrument's evidence. ``quantity_type`` is empty if it is not stated, as debt is counted in both ways."""

    face_value: Decimal | None = None
    quantity_type: str = ""
    is_debt: bool = False
    decimals: int = 0
    currency: str = ""
    """The likely currency of a price that states none."""

    def may_be_face_amount(self, quantity: Decimal) -> bool:
        """Return whether a quantity is the face amount of a number of units that can be held, and of at least one."""
        if not self.face_value or quantity < self.face_value:
            return False
        return not EXACT.remainder(EXACT.scaleb(quantity, self.decimals), self.face_value)


@exactly
def resolve_trade(row: StatedAmounts, format: Format, quotation: Quotation, decimals: int = 2) -> Legs:
    """Return the legs of a trade, or raise ``BadCell``. ``decimals`` are those of its currency."""
    if _is_valued_free_delivery(row, format):
        return resolve_holding(row._replace(amount=row.gross), format, quotation, value_column="gross_amount")
    row, conflict = _apply_quotation(row, format, quotation)
    legs = resolve_legs(_mark_share_price(row, quotation), format, quotation.face_value, decimals)
    doubt = legs.doubt or conflict
    if row.quantity_type != UNITS:
        doubt = doubt or _find_lookalike(row, format, quotation, legs)
    return legs._replace(doubt=doubt)


@exactly
def resolve_holding(
    row: StatedAmounts,
    format: Format,
    quotation: Quotation,
    *,
    is_template: bool = False,
    value_column: str = "market_value",
) -> Legs:
    """Return the units of a row whose ``amount`` is a market value, or raise ``BadCell``.

    ``is_template``: the table has the template's header, under which a quantity counts units by default.
    """
    row, conflict = _apply_quotation(row, format, quotation)
    doubt, legs = None, None
    if _has_price_and_value(row):
        try:
            legs = _decide_by_numbers(row, format, quotation)
        except UnknownFaceValue:
            doubt = NO_FACE_VALUE if format.check_amounts else None
        except Mismatch as mismatch:
            doubt = value_column, _explain_mismatch(mismatch, row, quotation)
    if legs is None:
        legs = _decide_by_header(row, format, quotation, is_template=is_template)
        if row.doubt and format.check_amounts and _needs_numbers(row, quotation, legs):
            doubt = row.doubt
        elif doubt and value_column == "market_value" and _is_plausible_bond_value(row, quotation, legs):
            doubt = None
    return legs._replace(doubt=doubt or legs.doubt or conflict or _find_lookalike(row, format, quotation, legs))


def _is_valued_free_delivery(row: StatedAmounts, format: Format) -> bool:
    if row.amount is None or Decimal(row.amount[0]) or not (row.price or row.dirty_price):
        return False
    has_charges = bool(row.charges) and format.charges != "separate"
    return not has_charges and (row.amount_type == NET or not row.accrued_interest)


def _has_price_and_value(row: StatedAmounts) -> bool:
    return row.amount is not None and bool(row.price or row.dirty_price)


def _apply_quotation(row: StatedAmounts, format: Format, quotation: Quotation) -> tuple[StatedAmounts, Doubt | None]:
    """Give a row its instrument's notation. If its header states the opposite, only its numbers can decide."""
    stated = quotation.quantity_type
    if format.quantity_type or stated in ("", row.quantity_type):
        return row, None
    is_open = row.quantity_type in ("", FACE_OR_UNITS)
    if stated == UNITS and _is_priced_as_face_amount(row, format, quotation):
        is_open = False
    if is_open or quotation.face_value == 1:
        return row._replace(quantity_type=stated), None
    if _has_price_and_value(row):
        return row._replace(quantity_type=""), None
    cause = f'its header says "{row.quantity_type}", but the instrument is quoted in "{stated}"'
    return row, ("quantity", f"{cause}. Set quantity_type in a mapping")


def _mark_share_price(row: StatedAmounts, quotation: Quotation) -> StatedAmounts:
    """Price a share per unit. In percent of a par value of 10, its price would confirm a quantity with an extra 0."""
    face_value = quotation.face_value
    is_share = row.quantity_type == quotation.quantity_type == UNITS and not _is_debt(row, quotation)
    if is_share and face_value and face_value != 1 and face_value < _MIN_DENOMINATION:
        return row._replace(price_type=PER_UNIT)
    return row


def _is_priced_as_face_amount(row: StatedAmounts, format: Format, quotation: Quotation) -> bool:
    """Return whether a row's numbers show its ``Nominal`` to be a face amount, as for some preference shares."""
    if row.quantity_type != FACE_OR_UNITS or not quotation.face_value or not Decimal(row.quantity):
        return False
    if row.price_type == PERCENT or format.price_per == 100:
        return True
    return quotation.face_value >= _MIN_DENOMINATION and row.amount is not None and _is_near_par(_fraction_of_par(row))


def _decide_by_numbers(row: StatedAmounts, format: Format, quotation: Quotation) -> Legs:
    """Return the units for which the price gives the value, clean or with interest. Raises the nearest failure."""
    assert row.amount is not None
    value = add_tolerance(read_money(row.amount, 2), format)
    interests = [None, read_money(row.accrued_interest, 2)] if row.accrued_interest else [None]
    agreeing, failures = list[TradeAmounts](), list[Mismatch | UnknownFaceValue]()
    notations = list(list_notations(_mark_share_price(row, quotation), format, quotation.face_value))
    if _may_be_priced_in_pence(row, quotation):
        notations.append(notations[0]._replace(is_percent=False, price_per=100))
    for notation, interest in product(notations, interests):
        try:
            notation._replace(net=value, accrued_interest=interest).check()
        except (Mismatch, UnknownFaceValue) as error:
            failures.append(error.with_traceback(None))
        else:
            agreeing.append(notation)
    if not agreeing:
        raise min(failures, key=lambda each: each.is_far if isinstance(each, Mismatch) else 0.5)
    is_open = quotation.face_value not in (None, 1) and len({each.is_face_amount for each in agreeing}) > 1
    return _count_units(agreeing[0], is_open=is_open)


def _explain_mismatch(mismatch: Mismatch, row: StatedAmounts, quotation: Quotation) -> str:
    sentences = [f"the row does not add up: {mismatch}", "Check its quantity"]
    if not (row.price and row.price[1] and row.amount and row.amount[1]):
        sentences.append("A converted value needs both currencies, as in 'Price (USD)' and 'Market Value (CHF)'")
    if mismatch.is_far and row.currency in ("", *_QUOTED_IN_HUNDREDTHS):
        sentences.append("A price in pence or cents needs a price_currency")
    if not mismatch.is_far:
        sentences.append("For interest that is not listed, give the bond's quoted_in, or set tolerance in a mapping")
    elif quotation.face_value is None:
        sentences.append("A bond needs its face value")
    else:
        sentences.append("An unusual price needs price_type in a mapping")
    return ". ".join([*sentences, "To import without this check, leave the column out with --ignore"])


def _decide_by_header(row: StatedAmounts, format: Format, quotation: Quotation, *, is_template: bool) -> Legs:
    """Return the units that the header suggests, with a doubt if a lone price or value does not bear it out."""
    kind, face_value = row.quantity_type, quotation.face_value
    in_units = TradeAmounts(Decimal(row.quantity), face_value=face_value, lot_size=Decimal(row.lot_size or 1))
    in_face = in_units._replace(is_face_amount=True)
    if format.quantity_type or kind == UNITS or face_value == 1 or not in_units.quantity:
        return _count_units(in_face if kind == FACE else in_units)
    of_par = _fraction_of_par(row)
    is_far_above_par = of_par > MAX_PRICE_OF_PAR
    if kind == FACE or (kind == FACE_OR_UNITS and _is_debt(row, quotation)):
        return _count_units(in_face, is_open=is_far_above_par and row.amount is not None)
    if face_value is None:
        is_face_amount = kind == FACE_OR_UNITS and row.amount is not None and _is_near_par(of_par)
        return _count_units(in_face if is_face_amount else in_units)
    if kind == FACE_OR_UNITS:
        is_priced_unlike_bond = row.price_type == PER_UNIT or (of_par > 0 and not _is_near_par(of_par))
        return _count_units(in_face, is_open=face_value < _MIN_DENOMINATION or is_priced_unlike_bond)
    may_be_face_amount = quotation.may_be_face_amount(in_units.units())
    # A value in a weaker currency is far above par too, so it must also be plausible for one unit.
    is_worth_units = is_far_above_par and (row.amount is None or of_par >= face_value / 2)
    return _count_units(in_units, is_open=may_be_face_amount and not (is_worth_units or is_template))


def _is_header_open(row: StatedAmounts, quotation: Quotation, legs: Legs) -> bool:
    """Return whether header and instrument also allow the opposite notation, so that the numbers must confirm one."""
    face_value, is_debt = quotation.face_value, _is_debt(row, quotation)
    if row.quantity_type in (FACE, UNITS) or not face_value or face_value == 1:
        return False
    if not legs.is_face_amount:
        return quotation.may_be_face_amount(Decimal(legs.quantity))
    may_be_in_pence = not _QUOTED_IN_HUNDREDTHS.isdisjoint((row.currency, quotation.currency))
    return not is_debt and (face_value < _MIN_DENOMINATION or may_be_in_pence)


def _needs_numbers(row: StatedAmounts, quotation: Quotation, legs: Legs) -> bool:
    """Return whether a row's header cannot decide alone, so that an unreadable price or value must be corrected."""
    if quotation.face_value is None and row.quantity_type != UNITS and row.amount and Decimal(row.quantity):
        return _is_near_par(_fraction_of_par(row))  # It may be a bond whose face value was never set.
    return _is_header_open(row, quotation, legs)


def _is_plausible_bond_value(row: StatedAmounts, quotation: Quotation, legs: Legs) -> bool:
    """Return whether a bond's market value differs from its price only by a term that statements leave out.

    That is its accrued interest, or the face value of a bond that is counted in units.
    """
    if legs.doubt or not (row.price and row.amount):
        return False
    if quotation.quantity_type and not row.quantity_type:  # Header and instrument disagree, so the numbers must decide.
        return False
    if _is_header_open(row, quotation, legs) or not (legs.is_face_amount or _is_debt(row, quotation)):
        return False
    clean, value = Decimal(row.quantity) * Decimal(row.price[0]) / 100, Decimal(row.amount[0])
    if clean <= 0 or value <= 0:
        return False
    if not legs.is_face_amount:
        if quotation.face_value is None:
            return row.quantity_type == UNITS
        clean *= quotation.face_value
    return not row.accrued_interest and clean < value <= clean * (1 + _MAX_UNLISTED_INTEREST)


def _find_lookalike(row: StatedAmounts, format: Format, quotation: Quotation, legs: Legs) -> Doubt | None:
    """Return a doubt if the opposite notation gives the same numbers, with a price that is written in another way.

    A share's price in pence looks like a percentage, and a bond's price of 1.015 times par like that of a unit.
    """
    face_value = quotation.face_value
    is_pence_market = (row.currency or quotation.currency) in _QUOTED_IN_HUNDREDTHS
    if row.amount is None and not (row.price and legs.is_face_amount and is_pence_market):
        return None
    if not face_value or format.quantity_type or format.price_per or format.price_type:
        return None
    # A currency in pence makes a price one per unit, but it may be a default that was not meant for this row.
    if row.price_type == PERCENT or (row.price_type and row.quantity_type == UNITS):
        return None
    if quotation.quantity_type == (FACE if legs.is_face_amount else UNITS):
        return None
    if face_value == 1 or not Decimal(row.quantity):  # Both notations give the same units.
        return None
    of_par = _fraction_of_par(row)
    if not legs.is_face_amount:
        may_be_bond = face_value >= _MIN_DISTINCT_FACE_VALUE or _is_debt(row, quotation)
        is_open = may_be_bond and quotation.may_be_face_amount(Decimal(legs.quantity))
        return UNITS_OR_FACE if is_open and _is_near_par(of_par) else None
    if row.quantity_type == FACE or _is_debt(row, quotation):
        return None
    if not row.price:
        is_paid_like_bond = _is_near_par(of_par) and face_value >= _MIN_DISTINCT_FACE_VALUE and not is_pence_market
        return UNITS_OR_FACE if face_value < _MIN_DENOMINATION and not is_paid_like_bond else None
    if row.price_type or row.currency not in ("", *_QUOTED_IN_HUNDREDTHS):
        return None
    may_be_share = quotation.quantity_type == UNITS or face_value < _MIN_DENOMINATION or of_par > MAX_PRICE_OF_PAR
    return _PENCE_OR_PERCENT if is_pence_market or may_be_share else None


def _is_debt(row: StatedAmounts, quotation: Quotation) -> bool:
    return quotation.is_debt or row.price_type == PERCENT or bool(row.accrued_interest or row.dirty_price)


def _may_be_priced_in_pence(row: StatedAmounts, quotation: Quotation) -> bool:
    """Return whether a row that is known to count shares may leave the minor unit of its price unlabelled."""
    is_counted = row.quantity_type == UNITS and (quotation.quantity_type == UNITS or quotation.face_value is None)
    # Without a face value the units are the same, even if the price is a percentage.
    is_plausible = quotation.face_value is None or (row.currency or quotation.currency) in _QUOTED_IN_HUNDREDTHS
    return is_counted and is_plausible and not (row.price_type or _is_debt(row, quotation))


def _fraction_of_par(row: StatedAmounts) -> Decimal:
    """Return the worth of 1 of face amount, if the row's quantity is a face amount; 0 without a price or value."""
    if row.amount is not None:
        return Decimal(row.amount[0]) / (Decimal(row.quantity) * Decimal(row.lot_size or 1))
    price = row.price or row.dirty_price
    return Decimal(price[0]) / 100 if price else Decimal(0)


def _is_near_par(fraction: Decimal) -> bool:
    return Decimal("0.5") <= fraction <= Decimal("1.5")


def _count_units(reading: TradeAmounts, *, is_open: bool = False) -> Legs:
    doubt = UNITS_OR_FACE if is_open and reading.quantity else None
    if reading.is_face_amount and not reading.face_value:
        reading, doubt = reading._replace(face_value=Decimal(1)), NO_FACE_VALUE
    return Legs(convert_face_amount(reading), "0", doubt, reading.is_face_amount)
