"""Numbers of contracts."""

import pytest
from hypothesis import given
from hypothesis import strategies as some

from p2pledger.market.contracts.decimals import ONE, number_of, number_text


@given(some.integers(-(10**41), 10**41))
def test_a_number_is_read_as_it_was_written(number: int) -> None:
    assert number_of(number_text(number)) == number


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("  5000", 5_000 * ONE),
        ("1,050.25", 105_025 * ONE // 100),
        ("-0.05", -ONE // 20),
        ("１．５", 3 * ONE // 2),
        ("1e-07", ONE // 10**7),
        ("2.5E3", 2_500 * ONE),
        ("1e-30", 0),
    ],
)
def test_numbers_as_people_and_programs_write_them(text: str, number: int) -> None:
    assert number_of(text) == number


@pytest.mark.parametrize("text", ["1,5", "1.000,5", "five", "", "1e999", "nan", "inf", "9" * 25])
def test_what_is_no_number_or_may_be_two_is_refused(text: str) -> None:
    with pytest.raises(ValueError):
        number_of(text)


def test_halves_are_rounded_away_from_zero_for_people() -> None:
    assert [number_text(each * ONE // 1_000, 2) for each in (-1_005, 1_005, -4, 3)] == ["-1.01", "1.01", "0", "0"]
