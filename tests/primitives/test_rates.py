"""Rates of interest as people write them, and as they are encoded."""

import pytest

from p2pledger.primitives.text.rates import BILLION, NO_RATE, rate_text, read_rate


@pytest.mark.parametrize(
    ("written", "billionths", "shown"),
    [
        ("3.125%", 31_250_000, "3.125%"),
        ("-0.2 %", -2_000_000, "-0.2%"),
        ("0%", 0, "0%"),
        ("0.0000001%", 1, "0.0000001%"),
        ("+1000%", 10 * BILLION, "1000%"),
        ("-1000.000%", -10 * BILLION, "-1000%"),
    ],
)
def test_a_rate_is_read_as_it_is_written(written: str, billionths: int, shown: str) -> None:
    assert read_rate(written) == NO_RATE + billionths
    assert rate_text(read_rate(written)) == shown


@pytest.mark.parametrize("written", ["3.125", "3,125%", "1.12345678%", "1000.1%", "-2000%", "%", ""])
def test_invalid_rates_are_refused(written: str) -> None:
    with pytest.raises(ValueError, match="a rate"):
        read_rate(written)
