"""Turns the cells of one row into a staged row: it applies units, currencies, sides and signs.

A staged row has the cells of ``TABLES``. A party then has its broker.
An instrument has its face value, its quotation, its local codes and the cells of its description.
A holding has its ``StatedAmounts``, and whether its header is the template's.
It ends with the cause for which it is refused if its instrument is money: only the ledger tells a currency from a
ticker of three letters. A trade has the fields of ``StagedTrade``.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, NamedTuple

from p2pledger.primitives.decimals import EXACT, exactly
from p2pledger.services.importing.arithmetic import (
    MAX_PRICE_OF_PAR,
    Doubt,
    Number,
    StatedAmounts,
    plain_text,
    resolve_legs,
)
from p2pledger.services.importing.cells import Cell, Spelling, is_empty, normalise_value, text_in, unwrapped
from p2pledger.services.importing.columns import DESCRIPTION_COLUMNS, TABLES
from p2pledger.services.importing.layout import Heading, Layout
from p2pledger.services.importing.mapping import IGNORE, Format
from p2pledger.services.importing.report import MAX_LISTED
from p2pledger.services.importing.staging import BadCell
from p2pledger.services.importing.vocabulary import (
    AMEND,
    CANCEL,
    COLUMN,
    CREDIT,
    CURRENCY_NAMES,
    DESCRIPTION,
    MINOR_UNITS,
    NET,
    OPTION,
    PER_UNIT,
    PERCENT,
    PLACE_OF_TRADE,
    UNITS,
    VOID,
    Unit,
)

_TRADE_TERMS: Final[tuple[str, ...]] = ("price", "dirty_price", "gross_amount", "accrued_interest", "exchange_rate")
TERMS: Final[tuple[str, ...]] = (*_TRADE_TERMS, "market_value")
"""The columns that explain an amount or a quantity. Their cells reach ``RowReader`` unconverted."""
_PRICES: Final = TERMS[:2]
_ALL_CHARGES: Final = re.compile(r"total|gesamt|fees|charges|costs|gebühren|spesen|费用|手续费|总", re.IGNORECASE)
_TOTAL_CHARGES: Final = re.compile(r"total|gesamt|总|合计", re.IGNORECASE)
_ANY_CHARGE: Final = re.compile(r"fee|charge|gebühr", re.IGNORECASE)
_TAX: Final = re.compile(r"tax|duty|levy|steuer|税", re.IGNORECASE)
_FRACTION: Final = re.compile(r"[.,](\d+)\D*$")
_BLANK: Final = re.compile(r"[-\u2013\u2014 ]*|n/?a|none|null", re.IGNORECASE)


class StagedTrade(NamedTuple):
    """A trade before its check against the ledger. It begins with the cells of ``TABLES``, and is staged as a list."""

    reference: str
    trade_date: str
    settlement_date: str
    seller: str
    buyer: str
    instrument: str
    quantity: str
    amount: str
    currency: str
    calendar: str
    action: str
    replaces: str
    written_currency: str
    """The currency as written, if that was translated."""
    party: str
    amounts: tuple[Any, ...] | None
    """Its ``StatedAmounts``, if it has more numbers than units and a payment. Their meaning needs the face value."""
    common_reference: str
    quantity_type: str
    money_fault: str
    """The cause for which the row is refused if its instrument is money."""
    place: tuple[tuple[str, ...], str] | None
    """The texts that state its place of trade, and their source."""
    exchanges: tuple[str, ...]


class RowReader:
    """Converts the rows of one table. Its methods raise ``BadCell``.

    ``sums`` has the written amounts by asset, power of ten, side, cancellation and sign.
    """

    def __init__(self, layout: Layout, format: Format, spelling: Spelling) -> None:
        self._layout, self._format, self._spelling = layout, format, spelling
        self._headings = defaultdict(
            lambda: Heading(""), {name: layout.headings[at] for name, at in layout.places.items()}
        )
        self._quantity_type = format.quantity_type or self._headings["quantity"].notation
        stated = {*layout.places, *format.defaults}
        self._has_amount = "amount" in layout.places or ("amount" in stated and not format.price_per)
        self._has_place = PLACE_OF_TRADE in stated or bool(layout.venues)
        self._terms = [name for name in _TRADE_TERMS if name in stated]
        self._is_template = layout.has_holdings_template and not self._terms and "market_value" not in stated
        self._is_plain = self._quantity_type in ("", UNITS) and not (
            self._terms or layout.charges or "lot_size" in stated or format.round_amounts
        )
        self.sums: defaultdict[tuple[str, int, str, bool, bool], Decimal] = defaultdict(Decimal)
        self._sign_counts = Counter[tuple[str, str, bool]]()
        self._sign_lines: defaultdict[tuple[str, str, bool], list[int]] = defaultdict(list)

    def read(self, line: int, values: dict[str, Any], further: Sequence[Cell]) -> list[Any]:
        """Return the staged row. ``further``: the cells of the layout's charges, local codes, venues and exchanges."""
        if (table := self._layout.table) == "trades":
            return list(self._trade(line, values, further))
        if table == "holdings":
            code, quantity, power, money_fault = self._quantity(values)
            if MINOR_UNITS.get(_currency_code(values["currency"])) == values["instrument"].partition("@")[0]:
                if "currency" in self._layout.places:
                    raise BadCell("currency", "the balance may be in this minor unit. Write it as the instrument too")
            written = values["quantity"][0]
            self._add((code, power, "", False, written[0] == "-"), written)
            valuation = tuple(self._state_valuation(values, quantity))
            return [values["party"], code, quantity, valuation, self._is_template, money_fault]
        if table == "parties":
            return [*(values[each.name] for each in TABLES[table]), values["broker"]]
        if values["instrument"] in MINOR_UNITS:
            raise BadCell("instrument", f"it is a minor currency unit. Write {MINOR_UNITS[values['instrument']]}")
        values["decimals"], (face_value, unit) = values["decimals"][0], values["face_value"]
        return [
            *(values[each.name] for each in TABLES[table]),
            face_value and _shifted(face_value, self._power("face_value", unit)),
            values["quoted_in"],
            [code for cell in further if not _BLANK.fullmatch(code := normalise_value(unwrapped(text_in(cell))))],
            self._description(values),
        ]

    def _description(self, values: dict[str, Any]) -> dict[str, str]:
        """Return the cells of an instrument's reference data that are filled in."""
        if "currency" not in self._layout.places:  # A default currency is that of the trades' payments.
            return {}
        size, unit = values["issue_size"]
        if size and (unit.currencies or self._headings["issue_size"].unit.currencies):
            raise BadCell("issue_size", "it is an amount of money, but must count units")
        values["issue_size"] = size and _shifted(size, self._power("issue_size", unit))
        values["currency"] = CURRENCY_NAMES.get(values["currency"], values["currency"])
        return {each.name: cell for each in DESCRIPTION_COLUMNS if not _BLANK.fullmatch(cell := values[each.name])}

    def odd_signs(self) -> Iterator[tuple[int, str, str]]:
        """Yield the line, column and cause of rows whose sign differs from most others of their side."""
        for (column, side, is_negative), count in self._sign_counts.items():
            if (count, not is_negative) < (self._sign_counts[column, side, not is_negative], is_negative):
                others = "purchases" if side == "buy" else "sales"
                cause = f"its sign differs from that of the other {others}, which may mark a reversal"
                for line in self._sign_lines[column, side, is_negative]:
                    yield line, column, f"{cause}. Give the row an action, or skip it in a mapping"

    def _quantity(self, values: dict[str, Any]) -> tuple[str, str, int, str]:
        """Return the instrument, the quantity in whole units, the power of ten applied, and its fault as money."""
        (number, unit), code, register = values["quantity"], values["instrument"], values["register"]
        if not number:
            raise BadCell("quantity", "it is empty")
        power, money_fault = self._power("quantity", unit), ""
        if len(name := code.partition("@")[0]) == 3:
            try:
                code, minor = _currency("quantity", code, self._headings["quantity"].unit, unit)
                power += minor
            except BadCell as bad:
                if name in MINOR_UNITS or name in CURRENCY_NAMES.values():
                    raise
                money_fault = bad.cause
        if register and code.partition("@")[2] not in ("", register):
            raise BadCell("register", f"it is {register}, but the instrument is {code}")
        return f"{code.partition('@')[0]}@{register}" if register else code, _shifted(number, power), power, money_fault

    def _power(self, name: str, unit: Unit, heading: Heading | None = None) -> int:
        header, scale = (heading or self._headings[name]).unit.power, self._format.scale.get(name)
        if scale is None and not header:
            return unit.power
        powers = {header, unit.power} - {0} | ({len(str(scale)) - 1} if scale else set())
        if len(powers) > 1:
            raise BadCell(name, "its header, its cell and the mapping's scale do not state the same factor")
        return powers.pop()

    def _trade(self, line: int, values: dict[str, Any], further: Sequence[Cell]) -> StagedTrade:
        said = values["action"], values["status"], values["cancelled"]
        action = CANCEL if CANCEL in said else VOID if VOID in said else AMEND if AMEND in said else ""
        is_cancelled = action in (CANCEL, VOID)
        if not values["kind"] and "kind" in self._layout.places:
            raise BadCell("kind", "it is empty")
        code, quantity, _, money_fault = self._quantity(values)
        written, currency, power = self._amount(values)
        amount, side = _shifted(written, power), values["side"]
        if CREDIT in self._layout.places and not is_cancelled:
            side = self._check_payment_direction(values)
        seller, buyer, party, other = values["seller"], values["buyer"], values["party"], values["counterparty"]
        if not seller:
            side = side or ("sell" if quantity[0] == "-" else "buy") * ("side" not in self._layout.places)
            for name, value in (("side", side), ("party", party), ("counterparty", other)):
                if not value:
                    raise BadCell(name, "it is empty")
            seller, buyer = (party, other) if side == "sell" else (other, party)
        elif party or other:
            self._check_sides(values)
        if not is_cancelled and (side or quantity[0] == "-" or amount[0] == "-"):
            self._check_signs(line, side, quantity, amount)
        quantity, amount, deferred = quantity.lstrip("-"), amount.lstrip("-"), None
        may_be_face_amount = not self._quantity_type and float(amount) <= MAX_PRICE_OF_PAR * float(quantity)
        if may_be_face_amount and not float(amount):  # The template's header counts units unless a payment objects.
            may_be_face_amount = "quantity" not in self._layout.names
        if may_be_face_amount or not self._is_plain:
            number = (amount, "", 2 - max(power, 0)) if self._has_amount else None
            charges = further[: len(self._layout.charges)]
            stated = self._state_amounts(values, charges, quantity, number, currency.partition("@")[0], side)
            deferred = tuple(stated)
            if not self._has_amount:
                with suppress(BadCell):  # It is reported once the face value is known.
                    written = resolve_legs(stated, self._format).amount
        self._add((currency, power, side, is_cancelled, written[0] == "-"), written)
        reference, traded, settles = values["reference"], values["trade_date"], values["settlement_date"]
        translated = values["currency"] * (values["currency"] != currency)
        terms = seller, buyer, code, quantity, amount, currency, values["calendar"]
        return StagedTrade(
            reference,
            traded,
            settles,
            *terms,
            action,
            values["replaces"],
            translated,
            party,
            deferred,
            values["common_reference"],
            self._quantity_type,
            money_fault,
            self._place(values[PLACE_OF_TRADE], further) if self._has_place else None,
            _read_texts(further[-len(self._layout.exchanges) :]) if self._layout.exchanges else (),
        )

    def _place(self, stated: str, further: Sequence[Cell]) -> tuple[tuple[str, ...], str] | None:
        """Return the texts of a row's place of trade, and their source. The option is for rows without a cell."""
        if PLACE_OF_TRADE in self._layout.places and not _BLANK.fullmatch(stated):
            return (stated,), COLUMN
        if default := self._format.defaults.get(PLACE_OF_TRADE):
            return (default,), OPTION
        first = len(self._layout.charges)
        described = _read_texts(further[first : first + len(self._layout.venues)])
        return (described, DESCRIPTION) if described else None

    def _amount(self, values: dict[str, Any]) -> tuple[str, str, int]:
        """Return the amount as written, its currency, and the power of ten that gives whole units of that."""
        code = CURRENCY_NAMES.get(values["currency"], values["currency"])
        if not self._has_amount:
            return "0", _currency("currency", code)[0], 0
        number, unit = values["amount"]
        if not number:
            raise BadCell("amount", "it is empty")
        currency, minor = _currency("amount", code, self._headings["amount"].unit, unit)
        return number, currency, self._power("amount", unit) + minor

    def _state_valuation(self, values: dict[str, Any], quantity: str) -> StatedAmounts:
        """Return the numbers of a holding, with its market value as the amount."""
        price_type, doubt = self._format.price_type or self._headings["price"].notation, None
        if (percentage := _without_percent_sign(values["price"])) is not None:
            values["price"], price_type = percentage, PERCENT
        # A default currency is that of the trades' payments.
        own = values["currency"] * ("currency" in self._layout.places)
        numbers: dict[str, Number | None] = dict.fromkeys(("price", "market_value", "accrued_interest"))
        for name in numbers:
            try:
                numbers[name] = self._read_valuation(name, values, own)
            except BadCell as bad:
                doubt = name, bad.cause
            except ValueError as error:
                doubt = name, f"{error}. So the quantity cannot be checked"
        if any(isinstance(values[name], str) and _BLANK.fullmatch(values[name]) for name in ("price", "market_value")):
            doubt = None  # There is no product to check.
        price, value, interest = numbers.values()
        is_converted = bool(price and value and price[1] and value[1] and price[1] != value[1])
        if is_converted:
            value = None  # It is in the portfolio's currency, at no stated rate.
        if _are_zero(price, value):
            price = value = None
        if _currency_code(values["price_currency"] or own) in MINOR_UNITS:
            price_type = price_type or PER_UNIT
        currency = next((each[1] for each in (price, value, interest) if each and each[1]), "")
        return StatedAmounts(
            *(quantity, currency, "", self._quantity_type, price_type),
            amount=value,
            price=price,
            accrued_interest=interest,
            doubt=doubt,
            is_value_converted=is_converted,
        )

    def _read_valuation(self, name: str, values: dict[str, Any], own: str) -> Number | None:
        """Read a number of a holding. A currency in a price's cell or header overrules ``price_currency``."""
        if name == "price" and values["price_currency"]:
            with suppress(BadCell):
                return self._number(name, values[name], self._headings[name], values["price_currency"], own)
        return self._number(name, values[name], self._headings[name], "", own)

    @exactly
    def _state_amounts(
        self,
        values: dict[str, Any],
        cells: Sequence[Cell],
        quantity: str,
        amount: Number | None,
        currency: str,
        side: str,
    ) -> StatedAmounts:
        layout, headings, price_type = self._layout, self._headings, self._format.price_type
        amount_type, own, doubts = headings["amount"].notation, values["currency"] or currency, list[Doubt]()

        def read(name: str, cell: Cell, heading: Heading, code: str) -> Number | None:
            try:
                return self._number(name, cell, heading, code, own)
            except BadCell:
                if heading.meaning == IGNORE:
                    return None
                raise
            except ValueError as error:
                if heading.meaning == IGNORE:
                    return None
                if amount is None or (amount_type != NET and name not in _PRICES):
                    raise BadCell(name, str(error)) from None
                doubts.append((name, f"{error}. So the amount cannot be checked"))
                return None

        terms: dict[str, Number | None] = dict.fromkeys(_TRADE_TERMS)
        for name in self._terms:
            cell, is_price = values[name], name in _PRICES
            if is_price and (percentage := _without_percent_sign(cell)) is not None:
                cell, price_type = percentage, PERCENT
            number = terms[name] = read(name, cell, headings[name], values["price_currency"] * is_price)
            if is_price:
                price_type = price_type or headings[name].notation
            if number and number[0][0] == "-" and name != "accrued_interest":
                if amount is None:
                    raise BadCell(name, f"{number[0]} is negative")
                terms[name] = number[0][1:], number[1], number[2]
        price, dirty_price, gross, interest, rate = terms.values()
        if amount is None and not (price or dirty_price):
            raise BadCell("price", "it is empty")
        if not _are_zero(price, dirty_price):  # A table with both columns fills the one that does not apply with 0.
            price, dirty_price = (None if _are_zero(each) else each for each in (price, dirty_price))
        elif amount and _are_zero(amount, gross):  # Zeros agree in every notation, so they confirm none.
            price = dirty_price = None
        if amount and _are_zero(gross) and (_are_zero(amount) or not _are_zero(price, dirty_price)):
            gross = None  # The column is not filled in, and the price checks the amount.
        if _currency_code(values["price_currency"] or own) in MINOR_UNITS:
            price_type = price_type or PER_UNIT
        quoted = (price or dirty_price or ("", ""))[1] or currency
        unconverted = price if quoted != currency and not rate else None
        if quoted != currency and not rate and amount_type == NET and not headings["price_currency"].is_mapped:
            price = dirty_price = gross = None  # The file says that it was paid in another currency, at no stated rate.
        if gross and amount and gross[0] == amount[0] and not headings["gross_amount"].is_first_choice:
            gross = None  # A column such as Total may repeat the net amount.

        charges, ignored, places = list[Number](), list[Number](), list[int]()
        ignored_totals: list[Number] = []
        header = (
            layout.names[layout.places["accrued_interest"]] if interest and "accrued_interest" in layout.places else ""
        )
        for at, cell in zip(layout.charges, cells, strict=True):
            heading, name = layout.headings[at], layout.label(at)
            if (number := read(name, cell, heading, values["charge_currency"])) is None:
                continue
            if heading.notation == PERCENT:
                if amount_type != NET and heading.meaning != IGNORE:
                    raise BadCell(name, "a rate of charges needs a net amount. Leave it out if it is paid apart")
                basis = Decimal(gross[0]) if gross else Decimal(quantity) * Decimal(price[0] if price else 0)
                ignored.append((plain_text(basis * Decimal(number[0]) / 100), "", 2))
            elif heading.meaning == IGNORE:
                (ignored_totals if _ALL_CHARGES.search(name) else ignored).append(number)
            else:
                charges.append(number)
                places.append(at)
                header = header or name
        shown = values["amount"][1].currencies or headings["amount"].unit.currencies
        is_default = "currency" not in layout.places and not shown
        if is_default and amount and unconverted and _is_product(amount, quantity, unconverted, [*charges, interest]):
            cause = f"it is quantity times the price in {quoted}, but the default currency is {currency}"
            raise BadCell("amount", f"{cause}. Give the price's currency as currency in a mapping")
        # The total of charges that are paid separately must not explain an amount that includes them.
        separate = sum(abs(Decimal(each[0])) for each in charges) if self._format.charges == "separate" else 0
        ignored += [each for each in ignored_totals if not separate or abs(Decimal(each[0])) != separate]
        possible_totals, total_header = self._find_totals(charges, places)
        if amount_type == NET and self._format.charges:  # Whatever the setting, a total may explain a net amount.
            ignored += [charges[at] for at in possible_totals]
        lot_size = values["lot_size"][0] and _shifted(
            values["lot_size"][0], self._power("lot_size", values["lot_size"][1])
        )
        if (lot_size or "lot_size" in layout.places) and not Decimal(lot_size or 0) > 0:
            raise BadCell("lot_size", "it must be above 0")
        return StatedAmounts(
            *(quantity, currency, side, self._quantity_type, price_type, amount_type, lot_size),
            *(amount, price, dirty_price, gross, interest),
            exchange_rate=(rate[0], quoted, rate[2]) if rate and quoted != currency else None,
            charges=tuple(charges),
            ignored_charges=tuple(ignored),
            is_outflow=values["amount"][0].startswith("-"),
            may_accrue_per_price=not headings["accrued_interest"].is_first_choice
            or headings["accrued_interest"].notation == PERCENT,
            charge_header=header[:60],
            doubt=doubts[0] if doubts else None,
            possible_totals=possible_totals,
            total_header=total_header,
            is_net_assumed=headings["amount"].is_assumed,
        )

    def _find_totals(self, charges: Sequence[Number], places: Sequence[int]) -> tuple[tuple[int, ...], str]:
        """Return the charges that a stated payment may omit as totals, and an unmapped header that repeats others.

        ``places`` are the columns of the charges. Under a general name, a total sums all other charges or those
        before it. Any tax may sum the other taxes, and any fee the other fees.
        """
        values, totals, header = [Decimal(each[0]) for each in charges], [], ""
        names = [self._layout.names[at] for at in places]
        by_kind: defaultdict[bool, list[Decimal]] = defaultdict(list)
        for name, value in zip(names, values, strict=True):
            by_kind[bool(_TAX.search(name))].append(value)
        subtotals = {is_tax: sum(parts) / 2 for is_tax, parts in by_kind.items() if len(parts) > 2}
        whole, before = sum(values), Decimal(0)
        for index, (name, value, at) in enumerate(zip(names, values, places, strict=True)):
            is_general = bool(_ALL_CHARGES.match(name))
            sums_several = len(values) > 2 and value == whole - value
            repeats_others = (
                (len(values) > 1 and _TOTAL_CHARGES.search(name))
                or (is_general and value in (whole - value, before))
                or (sums_several and _ANY_CHARGE.match(name))
                or value == subtotals.get(bool(_TAX.search(name)))
            )
            if repeats_others or sums_several or (is_general and not self._format.charges):
                totals.append(index)
            if repeats_others and not self._layout.headings[at].is_mapped:
                header = self._layout.label(at)[:60]
            before += value
        return tuple(totals), header

    def _number(self, name: str, cell: Cell, heading: Heading, code: str, own: str) -> Number | None:
        """Read a price or an amount; None if it is blank, or a charge, interest or rate of 0. Raises ValueError.

        ``code`` is the currency that another column gives it, and ``own`` that of the row.
        """
        if isinstance(cell, str) and _BLANK.fullmatch(cell):
            return None
        number, unit = self._spelling.number(cell)
        if number == "0" and name in (*_PRICES, "gross_amount", "market_value"):
            return number, "", 0 if name == "market_value" else 2
        if number in ("", "0"):
            return None
        decimals = len(number.partition(".")[2])
        if decimals and isinstance(cell, str) and (fraction := _FRACTION.search(cell)):
            decimals = max(decimals, len(fraction[1]))
        if name == "exchange_rate":
            return number, "", decimals
        try:
            currency, minor = _currency(name, _currency_code(code or own), heading.unit, unit)
        except BadCell:
            if code:
                raise
            if not own and not any(each.currencies[0] for each in (heading.unit, unit) if each.currencies):
                currency, minor = "", 0  # A sign such as $ serves for a holding's valuation.
            else:
                currency, minor = _currency(name, "", heading.unit, unit)
        power = self._power(name if name in _PRICES else "amount", unit, heading) + minor
        if name in _PRICES or name == "accrued_interest":
            return _shifted(number, power), currency, max(decimals, 2) - power
        if name == "market_value":  # Statements often round it to whole units.
            return _shifted(number, power), currency, min(decimals, 2) - power
        return _shifted(number, power), currency, 2 - max(power, 0)

    def _check_payment_direction(self, values: dict[str, Any]) -> str:
        """Return the side of a row with a debit or a credit. Without a stated side, only a price shows a trade."""
        side: str = values["side"]
        implied: str = values[CREDIT]
        if side and implied and side != implied:
            what = "a purchase is credited" if side == "buy" else "a sale is debited"
            raise BadCell("amount", f"{what}, which may mark a reversal. Give the row an action, or skip it")
        if "side" in self._layout.places or side:
            return side
        if not implied or _BLANK.fullmatch(text_in(values["price"])) or is_empty(values["price"]):
            raise BadCell("side", "nothing states it, and only a priced debit or credit shows a trade")
        return implied

    def _check_sides(self, values: dict[str, Any]) -> None:
        """Check that a row's party and counterparty agree with its seller, buyer and side."""
        seller, buyer = values["seller"], values["buyer"]
        meant = {"sell": ([seller], [buyer]), "buy": ([buyer], [seller])}.get(values["side"], ([seller, buyer],) * 2)
        for name, allowed in zip(("party", "counterparty"), meant, strict=True):
            if name in self._layout.places and values[name] and values[name] not in allowed:
                if not any(each.startswith(f"{values[name]}/") for each in allowed):  # A broker's customer.
                    raise BadCell(name, f"it is {values[name]}, but {seller} sells to {buyer}")

    def _check_signs(self, line: int, side: str, quantity: str, amount: str) -> None:
        """Refuse a negative quantity or amount, since it may mark a reversal.

        The exceptions are the quantity of a sale and the amount of a purchase, and what the mapping declares.
        """
        format, is_short, is_outflow = self._format, quantity[0] == "-", amount[0] == "-"
        has_negative_proceeds = "proceeds" in format.negative
        if side == "sell" and is_short:
            is_allowed = (
                format.signed or has_negative_proceeds or not (is_outflow or (amount == "0" and self._has_amount))
            )
        else:
            is_allowed = not is_short and (not is_outflow or side == ("sell" if has_negative_proceeds else "buy"))
        if not is_allowed:
            column, number = ("quantity", quantity) if is_short else ("amount", amount)
            setting = "signed = true" if is_short else 'negative = ["proceeds"]'
            how = f". If every sale is negative, set {setting} in a mapping" * (side == "sell")
            raise BadCell(column, f"{number} is negative{', which may mark a reversal' * bool(side)}{how}")
        for key in (("quantity", side, is_short), ("amount", side, is_outflow))[: 1 + (amount != "0")] if side else ():
            self._sign_counts[key] += 1
            if len(lines := self._sign_lines[key]) < MAX_LISTED:
                lines.append(line)

    def _add(self, group: tuple[str, int, str, bool, bool], number: str) -> None:
        self.sums[group] = EXACT.add(self.sums[group], Decimal(number).copy_abs())


@lru_cache(maxsize=256)
def _currency(column: str, code: str, *units: Unit) -> tuple[str, int]:
    """Return the currency that a code and the units of a number agree on, and -2 if the number is in hundredths."""
    name, at, register = code.partition("@")
    if stated := [unit.currencies for unit in units if unit.currencies]:
        allowed = [name, *(minor for minor, major in MINOR_UNITS.items() if major == name)] if name else stated[0][:1]
        found = next((each for each in allowed if each and all(each in some for some in stated)), None)
        if found is None:
            shown = " and ".join(" or ".join(filter(None, some[:3])) for some in stated)
            raise BadCell(column, f"it is shown in {shown}, but the currency is {name or 'not stated'}")
        name = found
    return (MINOR_UNITS[name] + at + register, -2) if name in MINOR_UNITS else (name + at + register, 0)


def _is_product(amount: Number, quantity: str, price: Number, costs: Sequence[Number | None]) -> bool:
    """Return whether an amount is quantity times price, with or without its costs, so that it was not converted."""
    distance = abs(Decimal(amount[0]) - Decimal(quantity) * Decimal(price[0]))
    total = sum(abs(Decimal(each[0])) for each in costs if each)
    return bool(Decimal(amount[0])) and min(distance, abs(distance - total)) < Decimal("0.01")


def _are_zero(*numbers: Number | None) -> bool:
    """Return whether all of the numbers that are stated are 0."""
    return all(each is None or each[0] == "0" for each in numbers)


def _currency_code(text: str) -> str:
    return CURRENCY_NAMES.get(text, text).partition("@")[0]


def _without_percent_sign(cell: Cell) -> Cell | None:
    """Return the number of percent that a cell shows, or None if it shows no percentage."""
    if isinstance(cell, str):
        return cell[:-1].strip() if cell.endswith("%") else None
    return ("number", _shifted(cell[1], 2), "") if cell[0] == "number" and cell[2] == "%" else None


def _shifted(number: str, power: int) -> str:
    return plain_text(EXACT.scaleb(Decimal(number), power)) if power else number


def _read_texts(cells: Sequence[Cell]) -> tuple[str, ...]:
    texts = (unwrapped(text_in(cell)) for cell in cells)
    return tuple(text for text in texts if not _BLANK.fullmatch(text))
