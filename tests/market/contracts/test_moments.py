"""Days, cycles and business days."""

import pytest

from p2pledger.market.contracts.moments import cycle_of, later, moment_of, moment_text, repeated
from p2pledger.market.contracts.schedules import CALENDARS, cyclic, opened


@pytest.mark.parametrize(
    "text", ["2026-02-30", "1.5.2026", "2026", "2026-01-01T25:00", "2026-01-01T00:00Z", "2400-01-01"]
)
def test_what_is_no_moment_is_refused(text: str) -> None:
    with pytest.raises(ValueError):
        moment_of(text)


@pytest.mark.parametrize(
    "text", ["2026-01-31", "2026/1/31", "2026年1月31日", "20260131", "2026-01-31 00:00", "2026-01-30T24:00"]
)
def test_a_day_as_people_write_it(text: str) -> None:
    assert moment_text(moment_of(text)) == "2026-01-31T00:00:00"


def days(anchor: str, cycle: str, end: str, *, end_of_month: bool = False, with_end: bool = True) -> list[str]:
    found = cyclic(moment_of(anchor), cycle_of(cycle), moment_of(end), end_of_month=end_of_month, with_end=with_end)
    return [moment_text(each)[:10] for each in found]


def test_a_month_that_lacks_the_day_has_its_last_one() -> None:
    assert days("2024-01-31", "P1M", "2024-05-01") == [
        "2024-01-31",
        "2024-02-29",
        "2024-03-31",
        "2024-04-30",
        "2024-05-01",
    ]


def test_the_end_of_a_short_month_may_mean_all_ends() -> None:
    assert days("2025-04-30", "P1Q", "2025-12-31") == ["2025-04-30", "2025-07-30", "2025-10-30", "2025-12-31"]
    last = ["2025-04-30", "2025-07-31", "2025-10-31", "2025-12-31"]
    assert days("2025-04-30", "P1Q", "2025-12-31", end_of_month=True) == last


def test_a_rest_is_a_period_of_its_own_or_joins_the_last() -> None:
    assert days("2025-01-01", "P3ML1", "2025-08-01") == ["2025-01-01", "2025-04-01", "2025-07-01", "2025-08-01"]
    assert days("2025-01-01", "P3ML0", "2025-08-01") == ["2025-01-01", "2025-04-01", "2025-08-01"]
    assert days("2025-01-01", "P3ML0", "2025-07-01") == ["2025-01-01", "2025-04-01", "2025-07-01"], (
        "nothing is left over"
    )


def test_the_fast_way_and_the_slow_way_lead_to_the_same_days() -> None:
    for cycle in map(cycle_of, ("P1M", "P7M", "P1Y", "P10D")):
        anchor = moment_of("2024-02-29")
        found = repeated(anchor, cycle)
        assert [next(found) for _ in range(50)] == [later(anchor, cycle, count) for count in range(50)]


@pytest.mark.parametrize(
    ("convention", "day"),
    [
        ("NOS", "2026-05-31"),
        ("SCF", "2026-06-01"),
        ("SCMF", "2026-05-29"),
        ("CSP", "2026-05-29"),
        ("CSMP", "2026-05-29"),
    ],
)
def test_a_sunday_at_the_end_of_a_month(convention: str, day: str) -> None:
    assert moment_text(opened(moment_of("2026-05-31"), convention, CALENDARS["MF"]))[:10] == day
