"""Finds the notation in which a row agrees with itself, and takes the trade's quantity and payment from it.

Headers leave some things open: ``Nominal`` may count units or face amount, and ``Amount`` may be gross or net. Each
reading that the headers and the mapping allow is checked by ``TradeAmounts``. Readings in units and in face amount
differ by the face value, so at most one of them passes. A net amount is paid as stated.

If a row states its payment, an objection is only a *doubt*: the legs may still be right. A doubt stops a new trade. It
does not stop a row from being recognised as a trade that is already on the ledger.
"""

from __future__ import annotations

from collections.abc import Iterator
from decimal import ROUND_HALF_UP, Decimal
from itertools import product
from typing import Final, NamedTuple

from p2pledger.primitives.decimals import EXACT, QUOTIENT, exactly
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.services.face_values import SET_FACE_VALUE_HINT
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.staging import BadCell
from p2pledger.services.importing.vocabulary import FACE, FACE_OR_UNITS, GROSS, NET, PER_UNIT, PERCENT, UNITS
from p2pledger.services.trade_amounts import (
    Amount,
    ForeignCurrency,
    Mismatch,
    TradeAmounts,
    UnknownFaceValue,
    price_rounding,
)

Number = tuple[str, str, int]
"""A number in whole units, its currency, and the decimals to which its sender may have rounded it."""
Doubt = tuple[str, str]
"""A column, and the cause for which its row cannot enter as a new trade."""

NO_FACE_VALUE: Final[Doubt] = (
    "quantity",
    (
        f"a face amount or a price in percent needs the face value of one unit. {SET_FACE_VALUE_HINT}. "
        'If the column counts units, set quantity_type = "units" in a mapping, and price_per = 100 if it applies. '
        "A price in pence needs a price_currency"
    ),
)
UNITS_OR_FACE: Final[Doubt] = (
    "quantity",
    (
        "it may count units or face amount. Add a table of instruments with the column quoted_in, "
        'or set quantity_type = "units" or "face" in a mapping if it applies to every row'
    ),
)
MAX_PRICE_OF_PAR: Final = 3
"""A payment above this multiple of the quantity shows that the quantity is no face amount."""
_MIN_UNIT_PRICE_OF_PAR: Final = Decimal("0.2")
"""A lower price beside a face amount is a percentage. Per unit, it would confirm a quantity with an extra 0."""
_COLUMNS: Final = {"net": "amount", "gross": "gross_amount", "charges": "charge"}


class StatedAmounts(NamedTuple):
    """The numbers of a row, in types that can be staged. An empty ``..._type`` is not stated.

    Only interest and charges keep their signs. ``ignored_charges`` may or may not be part of the amount.
    ``is_outflow``: the amount is written as negative. ``charge_header`` names a column of interest or charges.
    ``possible_totals`` are the positions of the charges that may repeat others. ``total_header`` names one that seems
    to do so. ``is_net_assumed``: a mapping names an unknown header as ``amount``.
    ``is_value_converted``: a holding's market value is left out, because the price is in another currency.
    """

    quantity: str
    currency: str = ""
    side: str = ""
    quantity_type: str = ""
    price_type: str = ""
    amount_type: str = ""
    lot_size: str = ""
    amount: Number | None = None
    price: Number | None = None
    dirty_price: Number | None = None
    gross: Number | None = None
    accrued_interest: Number | None = None
    exchange_rate: Number | None = None
    charges: tuple[Number, ...] = ()
    ignored_charges: tuple[Number, ...] = ()
    is_outflow: bool = False
    may_accrue_per_price: bool = False
    charge_header: str = ""
    doubt: Doubt | None = None
    possible_totals: tuple[int, ...] = ()
    total_header: str = ""
    is_net_assumed: bool = False
    is_value_converted: bool = False


class Legs(NamedTuple):
    """A row's units and payment, as decimal texts. ``has_charges``: the payment may include charges."""

    quantity: str
    amount: str
    doubt: Doubt | None = None
    is_face_amount: bool = False
    has_charges: bool = False


def plain_text(number: Decimal) -> str:
    return f"{number.normalize(EXACT):f}"


def convert_face_amount(amounts: TradeAmounts) -> str:
    """Return the units of a quantity. Raises ``BadCell`` if the face value does not divide it."""
    if len((units := plain_text(amounts.units())).partition(".")[2]) > 100:
        raise BadCell("quantity", f"{amounts.quantity:f} is not a multiple of the face value, {amounts.face_value:f}")
    return units


@exactly
def resolve_legs(row: StatedAmounts, format: Format, face_value: Decimal | None = None, decimals: int = 2) -> Legs:
    """Return the legs of a row, or raise ``BadCell``. ``decimals`` are those of its currency."""
    if row.is_net_assumed and row.accrued_interest and not row.gross and format.check_amounts:
        row = row._replace(amount_type="")  # It may be a principal, which excludes the interest.
    failures: list[tuple[TradeAmounts, Mismatch | UnknownFaceValue]] = []
    for notation in list_notations(row, format, face_value):
        for reading in _readings(row, notation, format, decimals):
            try:
                reading.check()
                payment = reading.payment()
            except (Mismatch, UnknownFaceValue) as error:
                failures.append((reading, error.with_traceback(None)))
            else:
                if reading.net is not None and row.amount_type != NET and reading.gross is None:
                    return _choose_gross_or_net(row, format, reading, decimals)
                return _legs(row, format, reading, payment, decimals, row.doubt if format.check_amounts else None)
    reading, failure = min(failures, key=lambda each: each[1].is_far if isinstance(each[1], Mismatch) else 0.5)
    if isinstance(failure, UnknownFaceValue):
        if reading.net is None:
            raise BadCell(*NO_FACE_VALUE)
        return _legs(row, format, reading, reading.net.value, decimals, NO_FACE_VALUE if format.check_amounts else None)
    doubt: Doubt | None = None
    if format.check_amounts or not _only_lacks_rate(reading, failure):  # No setting excuses a wrong sum.
        doubt = (row.doubt if format.check_amounts else None) or _explain(row, failure)
        if reading.net is None:
            raise BadCell(*doubt)
    if row.amount_type not in (NET, GROSS) and (reading.charges or reading.accrued_interest):
        doubt = doubt or _undecided_charges(row)
    try:
        return _legs(row, format, reading, reading.payment(), decimals, doubt)
    except ForeignCurrency as error:
        raise BadCell(*_explain(row, error)) from None


def _only_lacks_rate(reading: TradeAmounts, failure: Mismatch) -> bool:
    """Return whether a foreign currency prevents the check, and the row's other numbers are plausible."""
    if not isinstance(failure, ForeignCurrency):
        return False
    try:
        reading._replace(charges=()).check()
    except Mismatch as rest:
        return not rest.is_far
    except UnknownFaceValue:
        pass
    return True


def _choose_gross_or_net(row: StatedAmounts, format: Format, as_net: TradeAmounts, decimals: int) -> Legs:
    """Return the legs of an amount that fits as net. If it fits as gross too, only an exact price can decide."""
    doubt = row.doubt if format.check_amounts else None
    if row.accrued_interest or (row.charges and format.charges != "separate"):
        as_gross = _as_gross(row, format, as_net._replace(gross=as_net.net, net=None), decimals)
        if _agrees(as_gross):
            price, dirty_price = (
                each and each._replace(rounding=Decimal(0)) for each in (as_net.price, as_net.dirty_price)
            )
            is_net, is_gross = (
                _agrees(each._replace(price=price, dirty_price=dirty_price)) for each in (as_net, as_gross)
            )
            if is_net and is_gross and row.is_net_assumed and row.amount:  # The tolerance alone may allow both.
                stated = read_money(row.amount, decimals)
                if _agrees(as_net._replace(price=price, dirty_price=dirty_price, net=stated)):
                    is_gross = _agrees(as_gross._replace(price=price, dirty_price=dirty_price, gross=stated))
            if is_gross and not is_net:
                return _legs(row, format, as_gross, as_gross.payment(), decimals, doubt)
            if is_net == is_gross:
                doubt = _undecided_charges(row)
    return _legs(row, format, as_net, as_net.payment(), decimals, doubt)


def _agrees(reading: TradeAmounts) -> bool:
    try:
        reading.check()
    except Mismatch, UnknownFaceValue:
        return False
    return True


def list_notations(row: StatedAmounts, format: Format, face_value: Decimal | None) -> Iterator[TradeAmounts]:
    """Yield the possible meanings of quantity and price, the likeliest first."""
    plain = TradeAmounts(
        *(Decimal(row.quantity), row.currency, False, face_value, Decimal(row.lot_size or 1)),
        *(_price(row.price), _price(row.dirty_price)),
    )
    kind, is_known = row.quantity_type, face_value is not None
    if row.price is None and row.dirty_price is None:
        is_near_par = row.amount is not None and Decimal(row.amount[0]) <= MAX_PRICE_OF_PAR * plain.units()
        if is_known and face_value != 1 and kind in (FACE, FACE_OR_UNITS) and not (is_near_par or format.quantity_type):
            raise BadCell("quantity", "the amount is far above this face amount. Set quantity_type in a mapping")
        is_paid = row.amount is not None and row.amount[0] != "0"
        yield plain._replace(
            is_face_amount=kind == FACE or (kind == FACE_OR_UNITS and (is_known or (is_near_par and is_paid)))
        )
        return
    if format.price_per == 100 and (is_known or kind == FACE):
        yield plain._replace(is_face_amount=kind != UNITS, is_percent=True)
    elif format.price_per:
        yield plain._replace(is_face_amount=kind == FACE, price_per=format.price_per)
    if row.amount is None:  # Nothing can confirm a reading, so there must be only one.
        if not format.price_per:
            is_percent = row.price_type == PERCENT
            if (not kind if is_percent else kind == FACE_OR_UNITS and is_known) and face_value != 1:
                raise BadCell(*UNITS_OR_FACE)
            yield plain._replace(is_face_amount=kind == FACE or (is_percent and kind != UNITS), is_percent=is_percent)
        return
    face_in_percent = [plain._replace(is_face_amount=True, is_percent=True)] * (row.price_type != PER_UNIT)
    if kind == FACE or (kind == FACE_OR_UNITS and is_known):
        yield from face_in_percent
    if (kind != FACE or not (is_known or format.quantity_type)) and (row.price_type != PERCENT or not is_known):
        yield plain
    if kind != UNITS:
        yield from face_in_percent
    if kind != FACE and (row.price_type == PERCENT or (is_known and not row.price_type)):
        yield plain._replace(is_percent=True)
    if kind in (FACE, FACE_OR_UNITS) and row.price_type == PER_UNIT:
        yield plain._replace(is_face_amount=True)
    elif kind == FACE and face_value is not None and not row.price_type:
        prices = (each.value for each in (plain.price, plain.dirty_price) if each)
        if max(prices) >= _MIN_UNIT_PRICE_OF_PAR * face_value:
            yield plain._replace(is_face_amount=True)


def _readings(row: StatedAmounts, notation: TradeAmounts, format: Format, decimals: int) -> Iterator[TradeAmounts]:
    """Yield the ways in which a row's money may add up, the likeliest first."""
    amount, gross, interest = (
        read_money(each, decimals) if each else None for each in (row.amount, row.gross, row.accrued_interest)
    )
    charges = [read_money(each, decimals) for each in row.charges] if format.charges != "separate" else []
    amount = amount and add_tolerance(amount, format)
    is_gross = amount is None or (row.amount_type == GROSS and bool(charges or interest))
    is_priced = row.price is not None or row.dirty_price is not None
    if amount is not None and not is_gross:
        interests = [interest]
        if interest is not None and row.is_outflow:
            interests.append(interest.negated())
        if row.accrued_interest is not None and row.may_accrue_per_price:
            size = notation.quantity * notation.lot_size / (100 if notation.is_face_amount else notation.price_per)
            interests.append(
                Amount(size * Decimal(row.accrued_interest[0]), "", size * price_rounding(row.accrued_interest[2]))
            )
        for each_costs, each_rate, each_interest in (
            (costs, *others)
            for costs in _included_charges(row, charges, format, decimals)
            for others in product(_exchange_rates(row), interests)
        ):
            reading = notation._replace(
                net=amount, exchange_rate=each_rate, accrued_interest=each_interest, charges=each_costs
            )
            yield reading._replace(gross=gross) if gross else reading
            if gross is not None and each_rate is not None:
                yield reading._replace(gross=gross._replace(currency=each_rate.currency))
            # A gross amount may include the interest, unless the price alone gives it.
            if gross is not None and each_interest is not None and is_priced and not _is_clean(notation, gross):
                yield reading._replace(
                    gross=Amount(
                        gross.value - each_interest.value, gross.currency, gross.rounding + each_interest.rounding
                    )
                )
        if row.amount_type == NET or not is_priced or not (charges or interest):
            return
        if gross is not None and row.exchange_rate is None and abs(gross.value - amount.value) >= gross.rounding:
            return  # Another column is the gross amount, although the price's rounding may allow this one too.
    reading = _as_gross(row, format, notation._replace(gross=amount), decimals)
    # A rate only checks the price. No part of a payment is computed from it, since its direction is not stated.
    is_stated = amount is not None and all(x.currency in ("", row.currency) for x in (*charges, interest) if x)
    for rate in _exchange_rates(row) if is_stated else [None]:
        yield reading._replace(exchange_rate=rate)


def _exchange_rates(row: StatedAmounts) -> list[Amount | None]:
    """Return a row's rate in both directions, since it may be quoted in either."""
    if row.exchange_rate is None:
        return [None]
    text, currency, decimals = row.exchange_rate
    rate, rounding = Decimal(text), price_rounding(max(4, decimals))
    return [
        Amount(rate, currency, rounding),
        Amount(QUOTIENT.divide(1, rate), currency, QUOTIENT.divide(rounding, rate**2)),
    ]


def _is_clean(notation: TradeAmounts, gross: Amount) -> bool:
    """Return whether the clean price, taken as exact, gives a gross amount."""
    if notation.price is None:
        return False
    return _agrees(notation._replace(price=notation.price._replace(rounding=Decimal(0)), dirty_price=None, gross=gross))


def _as_gross(row: StatedAmounts, format: Format, reading: TradeAmounts, decimals: int) -> TradeAmounts:
    """Add interest and charges to a reading without a net amount, with the signs that the mapping gives them."""
    charges = [read_money(each, decimals) for each in row.charges] if format.charges != "separate" else []
    if ("charges" in format.negative) ^ (row.side == "sell") ^ (format.charges == "received"):
        charges = [each.negated() for each in charges]
    interest = read_money(row.accrued_interest, decimals) if row.accrued_interest else None
    return reading._replace(accrued_interest=interest, charges=tuple(charges))


def _included_charges(
    row: StatedAmounts, charges: list[Amount], format: Format, decimals: int
) -> Iterator[tuple[Amount, ...]]:
    """Yield the charges that a stated payment may include, the likeliest first. None of them changes the payment."""
    ignored = [read_money(each, decimals) for each in row.ignored_charges]
    omissions = dict.fromkeys([(), *((at,) for at in row.possible_totals), tuple(row.possible_totals)])
    for omitted in omissions:
        parts = [each for at, each in enumerate(charges) if at not in omitted]
        if omitted and not parts:
            continue
        costs = list(_signed_charges(parts, row.side, format))
        yield from costs
        for further in [ignored, *([each] for each in ignored)] if ignored else ():
            yield from ((*costs[0], *each) for each in _signed_charges(further, "", format))
        if parts and not format.charges:  # The party may receive them.
            yield tuple(each.negated() for each in costs[0])
    # They may be billed apart. Under any other header, such an amount may be gross instead.
    if charges and not format.charges and row.amount_type == NET and not row.is_net_assumed:
        yield ()


def _signed_charges(charges: list[Amount], side: str, format: Format) -> Iterator[tuple[Amount, ...]]:
    """Yield the possible effects of charges on a stated payment: all as costs, or with rebates by their signs."""
    written = tuple(each.negated() if "charges" in format.negative else each for each in charges)
    costs = tuple(each.negated() if each.value < 0 else each for each in charges)
    is_deducted = (side == "sell") != (format.charges == "received")
    for signed in dict.fromkeys((costs, written)):
        if not side or not is_deducted:
            yield signed
        if not side or is_deducted:
            yield tuple(each.negated() for each in signed)


def _legs(
    row: StatedAmounts, format: Format, reading: TradeAmounts, payment: Decimal, decimals: int, doubt: Doubt | None
) -> Legs:
    if reading.net is None:
        _require_known_signs(row, format, reading)
        if reading.charges and row.total_header:
            how = 'Leave out a total or its parts with --ignore, or map a further fee as "charge"'
            doubt = doubt or (row.total_header, f"it is named as a total, or equals the sum of other charges. {how}")
        if payment < 0:
            raise BadCell("amount", f"interest and charges make it negative, {plain_text(payment)}")
    if format.round_amounts:
        payment = payment.quantize(amount_of(1, decimals), ROUND_HALF_UP, EXACT)
    if reading.is_face_amount and not reading.face_value:
        reading, doubt = reading._replace(face_value=Decimal(1)), doubt or NO_FACE_VALUE
    if not (row.quantity_type or row.price or row.dirty_price) and _may_be_face_amount(reading, payment):
        doubt = doubt or UNITS_OR_FACE
    has_charges = reading.may_include_charges()
    return Legs(convert_face_amount(reading), plain_text(payment), doubt, reading.is_face_amount, has_charges)


def _may_be_face_amount(in_units: TradeAmounts, payment: Decimal) -> bool:
    """Return whether a payment is 0, or would be nearer to par if the quantity were a face amount."""
    size, face_value = in_units.units(), in_units.face_value or 1
    if face_value == 1 or size < face_value or payment > MAX_PRICE_OF_PAR * size:
        return False
    squared_price = (payment / size) ** 2
    return not payment or (squared_price < face_value if face_value > 1 else squared_price > face_value)


def _require_known_signs(row: StatedAmounts, format: Format, reading: TradeAmounts) -> None:
    """Refuse to compute a payment from numbers whose meaning only a net amount would confirm."""
    if reading.charges and not format.charges:
        raise BadCell(*_undecided_charges(row))
    if reading.charges and not row.side:
        raise BadCell(row.charge_header, "the row has no side, so it does not say who bears this charge")
    if reading.charges and "charges" not in format.negative and any(each[0][0] == "-" for each in row.charges):
        raise BadCell(row.charge_header, 'a charge is negative. If costs are, set negative = ["charges"] in a mapping')
    if reading.accrued_interest is not None:
        if row.is_outflow:
            raise BadCell(
                "accrued_interest", "its sign is unclear beside a negative amount. The file needs a net amount"
            )
        if row.may_accrue_per_price:
            raise BadCell(
                row.charge_header, "it may be quoted like the price. If it is a total, map it as accrued_interest"
            )


def _undecided_charges(row: StatedAmounts) -> Doubt:
    return (
        row.charge_header,
        (
            "this fee, tax or interest may change the payment, and the file has no net amount. In a mapping, name the "
            'amount as net_amount or gross_amount, and set charges = "paid" to settle charges too, or "separate"'
        ),
    )


def _explain(row: StatedAmounts, failure: Mismatch) -> Doubt:
    column = "amount" if failure.field == "gross" and row.gross is None else _COLUMNS.get(failure.field, failure.field)
    if isinstance(failure, ForeignCurrency):
        how = 'set charges = "separate"' if column == "charge" else "leave the column out"
        return column, f"{failure}. Map an exchange_rate beside a net amount, or {how}"
    if failure.is_far:
        how = "A bond needs its face value, and a mapping can give the lot_size, price_type or price_currency"
        return column, f"it is far from quantity times price: {failure}. {how}"
    return (
        column,
        f"the row does not add up: {failure}. Map the missing column, or set charges or tolerance in a mapping",
    )


def add_tolerance(amount: Amount, format: Format) -> Amount:
    """Allow for costs that a file does not show. They never explain most of an amount, or a wrong digit would pass."""
    if not format.tolerance:
        return amount
    allowed = Decimal(format.tolerance.rstrip("% ")) * (amount.value / 100 if "%" in format.tolerance else 1)
    return amount._replace(rounding=amount.rounding + min(allowed, abs(amount.value) / 2))


def read_money(number: Number, decimals: int) -> Amount:
    return Amount(Decimal(number[0]), number[1], amount_of(1, min(number[2], decimals)))


def _price(number: Number | None) -> Amount | None:
    """Return a price. Zero is exact, or its rounding would explain a small amount for any large quantity."""
    if number is None:
        return None
    value = Decimal(number[0])
    return Amount(value, number[1], price_rounding(number[2]) if value else value)
