"""The formats of a transaction report's fields (RTS 22, Annex I, Tables 1 and 2).

Formats are checked, and registers are not: an LEI, a MIC or a national identifier may be well-formed and unassigned.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime
from decimal import ROUND_HALF_UP, Decimal
from typing import Final

from p2pledger.primitives.decimals import make_context
from p2pledger.primitives.market.instruments import is_valid_cfi, is_valid_mic
from p2pledger.primitives.market.parties import is_valid_lei
from p2pledger.primitives.names import is_valid_isin
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.countries import ISO_COUNTRIES
from p2pledger.primitives.text.currencies import ISO_CURRENCIES

DATES: Final = (11, 15, 20, 24, 54, 55)
INDICATORS: Final = (5, 25, 64, 65)
DECIMALS: Final = {30: 17, 33: 13, 35: 5, 38: 5, 46: 17, 51: 13}
"""The maximum decimals of each numeric field, by RTS 22 field number.

The figures are those for a price given as a monetary value, and a quantity given in units.
"""
MONEY_DECIMALS: Final = 5
"""The decimals of a quantity that is a nominal or monetary value."""
NO_PRICE: Final = ("PNDG", "NOAP")
"""The codes that RTS 22 allows in place of a price: pending, and not applicable."""
_DIGITS: Final = 18
_ROUNDING: Final = make_context(2 * _DIGITS, ROUND_HALF_UP)
_LEI_SHAPE: Final = re.compile("[A-Z0-9]{18}[0-9]{2}")

_Format = tuple[Callable[[str], object], str]
"""A field's format: a test of its text, and a description of the valid values."""


def is_person(code: str) -> bool:
    """Return whether a code is a natural person's: a country, then a national ID or CONCAT (RTS 22, Article 6)."""
    is_national = re.fullmatch("[A-Z]{2}[A-Z0-9#+-]{3,33}", code) and code[:2] in ISO_COUNTRIES.split()
    return bool(is_national) and not _LEI_SHAPE.fullmatch(code)


def _text(length: int) -> _Format:
    pattern = re.compile(rf"[^\x00-\x1f\x7f]{{1,{length}}}")
    return pattern.fullmatch, f"one line of at most {length} characters"


def _one_of(codes: str, words: str = "") -> _Format:
    return frozenset(codes.split()).__contains__, words or " or ".join(codes.split())


def _several(single: _Format) -> _Format:
    return lambda text: all(map(single[0], re.split("[,; ]+", text))), f"{single[1]}, or several with spaces between"


def _moment(pattern: str, parse: Callable[[str], object], words: str) -> _Format:
    def exists(text: str) -> object:
        with suppress(ValueError):
            return re.fullmatch(pattern, text, re.ASCII) and parse(text)
        return False

    return exists, words


_LEI: Final = "an LEI with correct check digits"
_DAY: Final = r"\d{4}-\d\d-\d\d"
_TABLE: Final[dict[tuple[int, ...], _Format]] = {
    (1,): _one_of("NEWT CANC"),
    (2, 3): _text(52),
    (4, 6, 26, 27): (is_valid_lei, _LEI),
    INDICATORS: _one_of("true false"),
    (7, 16): (lambda x: is_valid_lei(x) or is_valid_mic(x) or is_person(x), f"{_LEI}, a MIC, a national ID or INTC"),
    (8, 17, 37, 58, 60): _one_of(ISO_COUNTRIES, "a country code of ISO 3166-1, such as GB"),
    (9, 10, 13, 14, 18, 19, 22, 23): _text(140),
    DATES: _moment(_DAY, date.fromisoformat, "a date such as 2026-03-02"),
    (12, 21): (lambda x: is_valid_lei(x) or is_person(x), f"{_LEI}, or a national ID"),
    (28,): _moment(
        rf"{_DAY}T([01]\d|2[0-3]):\d\d:\d\d(\.\d{{1,6}})?Z",
        datetime.fromisoformat,
        "a time to the microsecond at most, such as 2026-03-02T10:00:00Z",
    ),
    (29,): _one_of("DEAL MTCH AOTC"),
    (31, 34, 39, 44, 45, 52): _one_of(ISO_CURRENCIES, "a currency code of ISO 4217, such as GBP"),
    (32,): _one_of("INCR DECR"),
    (33,): _one_of(" ".join(NO_PRICE), "a number, PNDG or NOAP"),
    (30, 35, 38, 46): _one_of("", "a number"),
    (36,): (is_valid_mic, "a MIC, XOFF or XXXX"),
    (40,): _text(35),
    (41,): (is_valid_isin, "an ISIN"),
    (42,): _text(350),
    (43,): (is_valid_cfi, "a CFI code"),
    (47,): _several((is_valid_isin, "an ISIN")),
    (48,): _text(25),
    (49,): (re.compile("[0-9]{1,3}(DAYS|WEEK|MNTH|YEAR)").fullmatch, "a number with DAYS, WEEK, MNTH or YEAR: 3MNTH"),
    (50,): _one_of("PUTO CALL OTHR"),
    (51,): _one_of("PNDG", "a number or PNDG"),
    (53,): _one_of("EURO AMER ASIA BERM OTHR"),
    (56,): _one_of("PHYS CASH OPTL"),
    (57, 59): _text(50),
    (61,): _several(_one_of("RFPT NLIQ OILQ PRIC SIZE ILQD")),
    (62,): _one_of("SESH SSEX SELL UNDI"),
    (63,): _several(_one_of("BENC ACTX LRGS ILQD SIZE CANC AMND SDIV RPRI DUPL TNCP TPAC XFPH")),
}
_FORMATS: Final = {number: form for numbers, form in _TABLE.items() for number in numbers}


def demand(number: int, text: str) -> str:
    """Check the text of an RTS 22 field. Return a description of the required format, or "" if the text is valid.

    Numeric fields are checked by ``rounded`` instead.
    """
    is_valid, words = _FORMATS[number]
    return "" if is_valid(text) else words


def rounded(number: int, value: Decimal, decimals: int = _DIGITS) -> Decimal:
    """Round a value to the format of the RTS 22 field ``number``, as the regulation prescribes.

    Raises ValueError, with the requirement as its message, if the field cannot hold the value.
    """
    if (room := _DIGITS - max(value.adjusted() + 1, 0)) < 0:
        raise ValueError(f"a number with at most {_DIGITS} digits")
    if -int(value.as_tuple().exponent) > (decimals := min(decimals, room, DECIMALS[number])):
        return rounded(number, _ROUNDING.quantize(value, amount_of(1, decimals)))  # It may have gained a digit.
    if (number in (30, 46) and value <= 0) or (number == 35 and value < 0):
        raise ValueError("at least 0" if number == 35 else "above 0")
    return value


def valid_text(number: int, text: str) -> str:
    """Return a text unchanged if it has the format of the RTS 22 field ``number``; otherwise an empty string."""
    return "" if demand(number, text) else text


def valid_number(number: int, value: Decimal | None, decimals: int = _DIGITS) -> Decimal | None:
    """Return a value rounded to the format of the RTS 22 field ``number``; None if the field cannot hold it."""
    with suppress(ValueError):
        return None if value is None else rounded(number, value, decimals)
    return None
