"""The compiled core trades as the rules in Python do, and decides all ordinary business itself."""

from collections import Counter

import pytest

from p2pledger import core
from p2pledger.market.features.exchange.rows import Stage, Uncrossing
from p2pledger.market.features.exchange.uncrossing import MAX_ROUNDS
from p2pledger.market.holdings.movement import MovedInBulk
from p2pledger.primitives.market.trading import BookPhase, PhaseChange, TimeInForce
from tests.market.features.exchange.flow import Flow, HugeFlow, TroubledFlow
from tests.market.features.exchange.venue import (
    BOOK,
    FEN,
    ask,
    bid,
    book,
    cancel,
    enter,
    limit_matches,
    listed,
    outcome_of,
    phase,
    run,
)
from tests.market.market_world import CASH, founded, in_bulk
from tests.market.small_market import altered
from tests.market.trading import TODAY, at, calendar
from tests.sizes import sized

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core leaves trading to Python")


def run_flows(kind, monkeypatch):
    """Most flows have few matches in a block, and some have few scheduled tasks."""
    seen = Counter()
    for seed in range(sized(4, full=60)):
        flow = kind(seed)
        limit_matches(monkeypatch, 2_048 if seed % 3 == 0 else seed % 5)
        if seed % 3 == 1:
            flow.world.set_parameters(due_per_block=8)
        seen += flow.run(sized(40, full=150))
    print(kind.__name__, dict(seen))
    return seen


@pytest.mark.slow
def test_ordinary_flow_stays_in_the_core(monkeypatch):
    seen = run_flows(Flow, monkeypatch)
    refusals = "trading_order_ended unknown_trading_order book_closed block_full not_filled insufficient_free"
    assert all(seen[each] for each in (*refusals.split(), "identifier_used", "steps_in_core", "work_over_blocks"))
    assert seen["ok"] > seen["transactions"] / 4


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "refusal"), [(TroubledFlow, "off_limits"), (HugeFlow, "overflow")])
def test_unusual_flow_has_the_results_of_python(kind, refusal, monkeypatch):
    seen = run_flows(kind, monkeypatch)
    assert all(seen[each] for each in (refusal, "bad_trading_order", "not_permitted", "steps_in_core"))
    assert 0 < seen["in_python"] < seen["transactions"] / 2


def test_a_book_with_a_timetable_trades_in_the_core():
    world = founded()
    world.do(calendar(), "operator")
    hours = PhaseChange(570, BookPhase.CONTINUOUS), PhaseChange(900, BookPhase.CLOSED)
    listed(world, calendar="TARGET", timetable=hours)
    world.wait_until(at(TODAY, 10))
    run(world)
    assert book(world).row.closes_ms == at(TODAY, 15)
    assert all(in_bulk(world, *each) for each in ((ask("alice", 10, 100), "alice"), (bid("bob", 10, 100), "bob")))
    assert world.free("alice", CASH) > 50_000


def test_a_late_cancellation_is_refused_by_name_in_the_core():
    world, sold, lonely = listed(), ask("alice", 10, 100), bid("carol", 1, 99, time_in_force=TimeInForce.IOC)
    assert all(in_bulk(world, *each) for each in ((sold, "alice"), (lonely, "carol"), (bid("bob", 10, 100), "bob")))
    outcome = world.outcome([world.signed(cancel(sold), "alice"), world.signed(cancel(lonely), "carol")])
    assert [each.reason.title for each in outcome.receipts()] == ["trading_order_ended"] * 2
    assert (dict(outcome.rules), dict(outcome.told)) == ({0: "filled", 1: "cancelled"}, {})


def test_a_failed_transaction_keeps_its_matches_and_an_undecided_one_returns_them(monkeypatch):
    world = listed()
    enter(world, *(ask("alice", 1, 100) for _ in range(12)))
    limit_matches(monkeypatch, 3)
    three = [bid("carol", 3, 100, time_in_force=TimeInForce.FOK) for _ in range(4)]
    failing, unsound = bid("carol", 10**6, 100), bid("carol", 0, 100)
    sent = [[three[0], failing], [three[1], unsound], [three[2]], [three[3]]]
    outcome = world.outcome([world.signed(each, "carol") for each in sent])
    assert [each.reason.title for each in outcome.receipts()] == [
        "insufficient_free",
        "zero_amount",
        "ok",
        "block_full",
    ]
    assert list(outcome.told) == [1]


def test_the_last_round_of_an_auction_ends_in_continuous_matching():
    world, bought = listed(), bid("carol", 10, 102)
    phase(world, "batch")
    enter(world, ask("alice", 10, 100), bought)
    stuck = Uncrossing(Stage.FILLING, MAX_ROUNDS, low=90 * FEN, high=90 * FEN)
    world.version = altered(world.version, Uncrossing.table, Uncrossing.key(BOOK), stuck.encode())
    assert [type(each) for each in world.outcome([]).due.told] == [MovedInBulk]
    assert outcome_of(world, bought) == ("filled", 10, 1_000)
