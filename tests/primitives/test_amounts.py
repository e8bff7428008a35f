"""Amounts as people write them: which unit is meant, and what is refused because it may be another one."""

from __future__ import annotations

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.amounts import parse_amount, parse_explicit_amount, parse_smallest_units


@pytest.mark.parametrize(
    ("text", "decimals", "units"),
    [
        ("1,050.25", 2, 105_025), ("1 050.25", 2, 105_025), ("１０５０．２５", 2, 105_025), ("100.00", 0, 100),
        ("871.0", 0, 871), ("1.000", 3, 1_000), ("0.0500", 2, 5), ("150 units", 2, 150), ("1,500 units", 0, 1_500),
    ],
)  # fmt: skip
def test_every_notation_of_an_amount_gives_the_same_value(text: str, decimals: int, units: int) -> None:
    assert parse_amount(text, decimals, "CNY@ICBC") == units


@pytest.mark.parametrize(
    ("text", "decimals", "words"),
    [
        ("1,5", 2, "Write a point before the decimals"),
        ("1.234,50", 2, "is not an amount"),
        ("0,123", 2, "is not an amount"),
        ("1.000", 2, "is an ambiguous amount.*Write 1.00 or 1000.00"),
        ("1.234", 0, "is an ambiguous amount.*Write 1 or 1234"),
        ("1.2345", 2, "CNY@ICBC has 2 decimals, but the amount 1.2345 has 4"),
        ("1.5 units", 2, "have no fractions"),
        ("−5", 2, "amounts are positive"),
    ],
)
def test_an_ambiguous_amount_is_refused_with_both_readings(text: str, decimals: int, words: str) -> None:
    with pytest.raises(InvalidInput, match=words):
        parse_amount(text, decimals, "CNY@ICBC")


def test_a_count_of_smallest_units_has_no_fraction() -> None:
    assert parse_smallest_units("105,025") == 105_025
    with pytest.raises(InvalidInput, match="have no fractions"):
        parse_smallest_units("1.5")


def test_a_plain_integer_is_refused_where_it_has_two_meanings() -> None:
    for plain in ("5", 5, " 5 "):
        with pytest.raises(InvalidInput, match=r"could mean 5\.00 or 0\.05 CNY@ICBC"):
            parse_explicit_amount(plain, 2, "CNY@ICBC")
    for text, units in (("5.00", 500), ("0.05", 5), ("5 units", 5), ("0", 0)):
        assert parse_explicit_amount(text, 2, "CNY@ICBC") == units
    assert parse_explicit_amount("5", 0, "DE0005140008@CSDC") == 5
