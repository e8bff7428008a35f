"""Seeded days pass their checks, which fail under rules version 8 and on planted bugs.

``python -m tests.market.days`` runs more.
"""

from collections import Counter
from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.trade import added_charges
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.days.checks import check
from tests.market.days.day import Charge, Day, Side, Trade, is_determinate
from tests.market.days.draw import draw
from tests.market.days.shrink import shrink
from tests.market.days.situations import SEEDS_FOR_ALL, missing_situations
from tests.market.days.worker import run_seed
from tests.sizes import sized

REFERENCE, BARE, PLACE = Side(has_reference=True), Side(), Side(has_place=True)
DUTY = Charge("seller", "tax", 31, ("report",))
FAULTS_OF_VERSION_8 = {
    "early sides drop the stamp duty": (
        "shuffling",
        [Trade(1, "a", "b", REFERENCE, REFERENCE, "sse", charges=(DUTY,))],
    ),
    "a seller has no cash for its duty": ("charges", [Trade(1, "a/3", "b", None, None, "sse", charges=(DUTY,))]),
    "a duty ends netting": ("charges", [Trade(1, "a", "b", None, None, "sse", market="CASH", charges=(DUTY,))]),
    "sides without a reference settle twice": ("books", [Trade(1, "a", "b", BARE, BARE, "sse")]),
}


def findings_in_some_order(trades, rules_version):
    days = (Day(tuple(trades), order_seed) for order_seed in range(4))
    return {name for day in days for name in check(day, rules_version).findings}


@pytest.mark.parametrize("fault", FAULTS_OF_VERSION_8)
def test_a_check_finds_a_fault_of_version_8_that_the_newest_rules_lack(fault):
    name, trades = FAULTS_OF_VERSION_8[fault]
    assert name in findings_in_some_order(trades, 8)
    assert findings_in_some_order(trades, NEWEST_RULES) == set()


def pay_added_charges_of_cancelled_trades(monkeypatch):
    def has_ended(books, identifier):
        return not added_charges.require_instruction(books, identifier).is_open

    monkeypatch.setattr(added_charges, "_have_fallen_due", has_ended)


def leave_added_charges_with_the_block_account(monkeypatch):
    """Each allocation then counts as an account with its own keys."""
    monkeypatch.setattr(added_charges, "signer_of", lambda books, account: account)


OWN_TAX = Charge("buyer", "tax", 31, ("buyer",))
TAXED = Trade(1, "a", "b", None, Side(True, True), "sse", settlement_day=1, charges=(OWN_TAX,))


@pytest.mark.parametrize(
    ("plant", "trade", "situation", "line"),
    [
        (
            pay_added_charges_of_cancelled_trades,
            replace(TAXED, is_cancelled=True),
            ("cancelled trades", "with a charge that may be added"),
            "tax cash: 31 against 0",
        ),
        (
            leave_added_charges_with_the_block_account,
            replace(TAXED, allocations=(3, 7)),
            ("blocks", "with a buyer's charge that may be added"),
            "b cash: 999999969 against 1000000000",
        ),
    ],
    ids=["a cancelled trade pays", "the block account pays"],
)
def test_the_books_find_a_planted_bug_in_added_charges(plant, trade, situation, line, monkeypatch):
    day = Day((trade,))
    result = check(day, NEWEST_RULES)
    assert result.findings == {}
    assert result.counts[situation]
    plant(monkeypatch)
    assert line in check(day, NEWEST_RULES).findings["books"]


@pytest.mark.slow
def test_a_report_in_doubt_outlasts_a_split():
    trades = [
        Trade(1, "a", "b", REFERENCE, REFERENCE, settlement_day=1),
        Trade(2, "a", "b", None, None, "sse", settlement_day=1, charges=(DUTY,)),
    ]
    results = [check(Day(tuple(trades), order_seed, split="bond"), NEWEST_RULES) for order_seed in range(12)]
    assert [result.findings for result in results if result.findings] == []
    assert any(result.counts["orders", "a doubt overnight"] for result in results)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_seeded_day(seed):
    assert check(draw(seed), NEWEST_RULES, in_both_cores=seed == 1).findings == {}


@pytest.mark.slow
def test_seeded_days_find_nothing_and_reach_every_situation():
    counts = Counter()
    for seed in range(1, 1 + sized(SEEDS_FOR_ALL, full=2_000)):
        result, _ = run_seed(NEWEST_RULES, seed)
        assert result.findings == {}, seed
        counts.update(result.counts)
    assert missing_situations(counts) == []


@pytest.mark.slow
@pytest.mark.parametrize("name", ["shuffling", "charges"])
def test_seeded_days_fail_under_version_8_and_shrink(name):
    failing = next(day for day in map(draw, range(1, 100)) if name in check(day, 8).findings)
    day, lines = shrink(failing, 8, name)
    assert lines
    assert len(day.trades) <= 2
    assert eval(repr(day)) == day


def test_a_day_is_not_drawn_if_a_pair_could_stand_for_trades_of_different_customers():
    def day(side):
        return Day((Trade(1, "a/1", "b/1", side, side, "sse"), Trade(2, "a/2", "b/2", side, side, "sse")))

    assert not is_determinate(day(BARE))
    assert is_determinate(day(PLACE))
    assert is_determinate(day(REFERENCE))
