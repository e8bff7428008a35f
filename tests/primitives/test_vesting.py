"""Vesting as the Open Cap Table Format defines it."""

import json
from itertools import accumulate

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from p2pledger.primitives.market.vesting import Allocation, Trigger, instalments, monthly_conditions, vesting_steps
from p2pledger.primitives.market.vesting import VestingCondition as Condition
from p2pledger.primitives.text.dates import day_of_text, day_text


def schedule(conditions, quantity, start="2021-01-31", allocation=Allocation.CUMULATIVE_ROUND_DOWN, share=1, **events):
    path = vesting_steps(
        conditions, quantity, day_of_text(start), {name: day_of_text(day) for name, day in events.items()}
    )
    return {day_text(day): units for day, units in instalments(list(path), quantity, allocation, share)}


def test_the_examples_of_the_standard(shared_data):
    cases = json.loads((shared_data / "ocf/vesting.json").read_text())
    assert len(cases) == 7
    for case in cases:
        terms = monthly_conditions(case["months"], case["cliff_months"])
        found = schedule(terms, case["quantity"], case.get("start", "2021-01-01"), Allocation[case["allocation"]])
        assert list(found.values()) == case["expected"]
        assert list(found)[: len(case.get("first_dates", ()))] == case.get("first_dates", [])


@pytest.mark.parametrize(
    ("allocation", "expected"),
    list(zip(Allocation, ["2323", "3232", "3322", "2233", "4222", "2224"], strict=False)),
)
def test_each_allocation_type(allocation, expected):
    found = schedule(monthly_conditions(4), 10, allocation=allocation)
    assert "".join(map(str, found.values())) == expected


def test_only_fractional_vesting_splits_a_share():
    assert list(schedule(monthly_conditions(4), 185, share=10).values()) == [40, 50, 40, 55]
    assert list(schedule(monthly_conditions(4), 180, allocation=Allocation.FRACTIONAL, share=10).values()) == [45] * 4


def test_months_count_from_the_start_also_after_a_short_month():
    assert list(schedule(monthly_conditions(3, 1), 3, "2024-01-31")) == ["2024-02-29", "2024-03-31", "2024-04-30"]
    start, _ = monthly_conditions(2)
    fixed = Condition("periodic", Trigger.MONTHS, 1, 2, after="start", length=1, occurrences=2, day_of_month=30)
    assert list(schedule((start, fixed), 2, "2023-01-05")) == ["2023-02-28", "2023-03-30"]


@pytest.mark.slow
@settings(max_examples=60)
@given(st.integers(1, 10**7), st.integers(1, 48), st.integers(0, 48), st.sampled_from(Allocation))
def test_a_cliff_gathers_exactly_the_instalments_before_it(quantity, months, cliff, allocation):
    cliff = min(cliff, months)
    plain, gathered = (
        schedule(monthly_conditions(months, each), quantity, allocation=allocation) for each in (0, cliff)
    )
    totals = dict(zip(plain, accumulate(plain.values()), strict=True))
    assert sum(gathered.values()) == quantity
    for day, total in zip(gathered, accumulate(gathered.values()), strict=True):
        assert total == max(each for earlier, each in totals.items() if earlier <= day)


def test_the_first_trigger_decides_the_path():
    terms = (
        Condition("start", Trigger.START, next=("deadline", "approval")),
        Condition("deadline", Trigger.DATE, day=day_of_text("2022-01-01")),
        Condition("approval", Trigger.EVENT, quantity=400, next=("later",)),
        Condition("later", Trigger.DAYS, 1, 5, of_remainder=True, after="approval", length=30),
    )
    assert schedule(terms, 1_000) == schedule(terms, 1_000, approval="2022-01-01") == {}
    assert schedule(terms, 1_000, approval="2021-12-31") == {"2021-12-31": 400, "2022-01-30": 120}
