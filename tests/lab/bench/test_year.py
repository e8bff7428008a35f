"""A short year: what a node keeps must stop growing, by counts and not by times."""

import gc
from contextlib import closing
from dataclasses import replace

import pytest

from p2pledger.lab.bench.report import page
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.year.books import OwnBooks
from p2pledger.lab.bench.year.business import Business, consortium_of
from p2pledger.lab.bench.year.plan import Plan
from p2pledger.lab.bench.year.run import measure_year
from p2pledger.lab.bench.year.validator import Validator
from p2pledger.market.overview.views import VIEWS
from p2pledger.market.rule import Refused
from p2pledger.primitives.errors import InvalidInput
from tests.lab.bench.silent import Silent


def test_the_books_name_each_holding_that_differs():
    books = OwnBooks()
    books.issue(b"a", b"bond", 100)
    books.transfer(1, b"a", b"b", b"bond", 30)
    books.transfer(2, b"a", b"b", b"bond", 1)
    books.pledge(1, 2, b"a", b"bond", 5)
    books.close(1)
    right = {(b"a", b"bond"): (70, 5), (b"b", b"bond"): (30, 0)}
    assert books.differences(right) == []
    assert books.differences({(b"a", b"bond"): (70, 0), (b"c", b"bond"): (30, 0)}) == [
        ((b"a", b"bond"), "70 (0 encumbered) instead of 70 (5)"),
        ((b"b", b"bond"), "0 (0 encumbered) instead of 30 (0)"),
        ((b"c", b"bond"), "30 (0 encumbered) instead of 0 (0)"),
    ]


@pytest.mark.parametrize(
    ("plan", "says"),
    [
        (Plan(days=0), "days must be"),
        (Plan(trades=9), "trades must be"),
        (Plan(days=2_500, trades=5_000_000, retention_days=0), "memory"),
        (Plan(days=2_500, trades=5_000_000), "does not fit"),
    ],
)
def test_a_run_that_cannot_work_is_refused_before_it_starts(plan, says, tmp_path):
    with pytest.raises(InvalidInput, match=says):
        plan.check(tmp_path / "not" / "yet")


def test_day_40_is_compared_with_the_last_of_a_longer_run():
    plan = Plan(days=250)
    assert (plan.compared_day, replace(plan, days=40).compared_day) == (40, 0)
    assert [day for day in range(1, 251) if plan.is_measured(day)] == [25, 40, *range(50, 251, 25)]


@pytest.mark.slow
def test_after_the_duplicate_window_only_prices_coupons_and_programs_grow(tmp_path):
    """Prices stay for 62 days. A paid coupon stays too, and keeps a task in the queue for 30. A finished
    program keeps its account."""
    plan = Plan(days=12, trades=30, retention_days=1, duplicate_window_days=1, measure_every=99, runs=1)
    results = measure_year(plan, tmp_path, Silent())
    assert [check["faults"] for check in results.summary["checks"]] == [""] * 8
    *_, before, after = days = list(results.runs())
    assert {day["entered_in_bulk_share"] for day in days} == {1}
    # Every gross trade settles in bulk, except the previous day's one fail: Python serves the settlement queue.
    assert [day["gross_in_bulk_share"] for day in days] == [1, 17 / 18, *[26 / 27] * 10]
    assert (before["day"], results.summary["compared_day"]) == (11, 11)

    added = {name: rows - before["tables"].get(name, [0])[0] for name, (rows, _) in after["tables"].items()}
    of_trades = ("instructions", "legs", "affirmations", "netting", "repos", "fails")
    assert {rows for name, rows in added.items() if name.startswith(of_trades)} == {0}
    assert sum(added.values()) < 100, added  # 51 prices, a coupon for 17 holders, and a program
    of_services = ("order_books", "issuer_services", "ledger_links", "notes", "orders", "offers", "encumbrances")
    assert {prefix for prefix in of_services for name in added if name.startswith(prefix)} == set(of_services)
    assert {rows for name, rows in added.items() if name.startswith(of_services)} == {0}
    assert after["tables"]["instructions"][1] < 1.01 * before["tables"]["instructions"][1]
    assert set(after["views"]) == set(VIEWS)
    unplayed = {"identifiers", "proposal", "posted_draft", "approval", "contract", "contract_with_progress", "draw"}
    unplayed.add("contract_texts")
    unplayed.add("affirmation")  # No side waits at the end of a day.
    unplayed |= {"application", "application_events", "application_query"}  # Its genesis names none.
    unplayed |= {"application_status", "application_wake_ups"}
    unplayed |= {"application_query_by", "application_event_selection"}
    refused = {name for name, view in after["views"].items() if view["refusal"]}
    assert refused == {
        *unplayed,
        "hash_lock",
        "hash_lock_conditions",
        "reorganisation",
    }  # The split of day 10 has retired.
    read = {name: view["rows"] - before["views"][name]["rows"] for name, view in after["views"].items()}
    assert read["netting"] == 0
    assert max(read.values()) < 10, read
    assert after["reports"]["feed"]["rows"] == 30 + 7  # Two in the order book, one on the board, and four other sales.
    assert results.summary["index_disk_per_trade_bytes"] == round(after["index_disk_mib"] * 2**20 / 360)
    text = page(results)
    # The summary above the plots also names each view whose time happened to grow, so look for the table's cell.
    assert text.index("Resident memory") < text.index("Day 11 (before)") < text.index(">view tasks (ms)<")
    assert (">shared retired_ids<" in text, ">shared 60<" in text) == (True, False)


@pytest.mark.slow
def test_an_interrupted_run_keeps_its_days(tmp_path):
    class Interrupting(Silent):
        def echo(self, sentence):
            if sentence.startswith("day 3"):
                raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        measure_year(Plan(trades=10, index=False), tmp_path, Interrupting())
    results = Results.open(tmp_path)
    assert (results.status, [day["day"] for day in results.runs()]) == ("partial", [1, 2])
    assert "<svg" in page(results)


@pytest.mark.slow
def test_a_failed_trade_leaves_no_cycle_that_holds_an_old_state(tmp_path):
    plan = Plan(days=1, trades=10)
    consortium = consortium_of(plan)
    consortium.save(tmp_path)
    business = Business(plan, consortium)
    opening = [(business.time_ms(1, 1 + step), orders) for step, orders in enumerate(business.opening())]
    gc.collect()
    gc.disable()
    try:
        before = sum(issubclass(type(each), Refused) for each in gc.get_objects())
        with closing(Validator(tmp_path / "nodes" / "CCDC")) as validator:
            for time_ms, orders in (*opening, *business.rounds(1)):
                validator.submit(business.sign(orders, validator.advance(time_ms)))
            validator.advance(business.time_ms(1, 23))
        assert sum(issubclass(type(each), Refused) for each in gc.get_objects()) == before
    finally:
        gc.enable()
