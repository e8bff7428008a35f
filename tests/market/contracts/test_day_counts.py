"""Fractions of a year, against figures that can be checked by hand."""

from fractions import Fraction
from itertools import pairwise

import pytest

from p2pledger.market.contracts.day_counts import clock_of
from p2pledger.market.contracts.moments import cycle_of, moment_of


def fraction(
    convention: str, begins: str, ends: str, *, maturity: str = "2040-01-01", anchor: str = "2024-01-15"
) -> Fraction:
    clock = clock_of(convention, moment_of(maturity), moment_of(anchor), cycle_of("P6M"), end_of_month=False)
    first, last = (clock.tick(moment_of(each)) for each in (begins, ends))
    return Fraction(last - first, clock.per_year)


@pytest.mark.parametrize(
    ("convention", "begins", "ends", "expected"),
    [
        ("A360", "2025-01-31", "2025-03-31", Fraction(59, 360)),
        ("A365", "2024-01-01", "2025-01-01", Fraction(366, 365)),
        ("30E360", "2025-01-31", "2025-03-31", Fraction(60, 360)),
        ("30E360", "2025-02-28", "2025-03-31", Fraction(32, 360)),
        ("30E360ISDA", "2025-02-28", "2025-03-31", Fraction(30, 360)),
        ("28E336", "2025-01-31", "2025-03-31", Fraction(56, 336)),
        ("AA", "2024-12-01", "2025-02-01", Fraction(31, 366) + Fraction(31, 365)),
        ("AA", "2024-01-01", "2028-01-01", Fraction(4)),
        ("AAICMA", "2024-01-15", "2024-07-15", Fraction(1, 2)),
        ("AAICMA", "2024-07-15", "2025-01-15", Fraction(1, 2)),
        ("AAICMA", "2024-05-15", "2024-07-15", Fraction(61, 2 * 182)),
        ("A365", "2025-01-01", "2025-12-31T23:59:59", Fraction(1)),
    ],
)
def test_a_fraction_of_a_year(convention: str, begins: str, ends: str, expected: Fraction) -> None:
    assert fraction(convention, begins, ends) == expected


def test_february_ends_early_only_at_maturity() -> None:
    """ISDA 2006, section 4.16(h): the last day of February is the 30th, unless the contract ends on it."""
    assert fraction("30E360ISDA", "2024-08-31", "2025-02-28") == Fraction(180, 360)
    assert fraction("30E360ISDA", "2024-08-31", "2025-02-28", maturity="2025-02-28") == Fraction(178, 360)


def test_coupon_periods_at_the_end_of_the_month_are_alike() -> None:
    clock = clock_of("AAICMA", None, moment_of("2025-06-30"), cycle_of("P6M"), end_of_month=True)
    ticks = [clock.tick(moment_of(each)) for each in ("2025-06-30", "2025-12-31", "2026-06-30", "2026-12-31")]
    assert {2 * (after - before) for before, after in pairwise(ticks)} == {clock.per_year}
