"""A default waits for a valid price of the defaulter's trades, for at most 20 business days.

Alice has sold Bob 200 bonds at 2.00 each, and has 100.00 of cover. She is declared in default on Monday at 9:00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.markets import default_id, market_of
from p2pledger.market.features.netting import defaults
from p2pledger.market.features.netting.defaults import require_default
from p2pledger.market.features.netting.guarantees import CLOSED_OUT
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.netting import DeclareDefault, JoinMarket, NettingMode, PostCover, side_id
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.dates import day_text
from tests.market.features.netting.house import NET, house, is_settled, losses, publish, read, terms, trade, traded
from tests.market.features.settlement.fails import ALICE, BOB, run
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at, leg, state

LAST_DAY = TODAY + 28
MINUTE_MS = 60_000


def market(mode=NettingMode.BOTH, central="", rules=10, due_per_block=1_024, **changes):
    world = house(mode, central=central, due_per_block=due_per_block, alice={CASH: 10_000}, bob={CASH: 40_000})
    world.rules_version = rules
    world.do(replace(terms(mode, central), **changes), "sse", "dealer")
    version = market_of(world.books, NET).terms
    members = [JoinMarket(ALICE, NET, CASH, 10_000, version), JoinMarket(BOB, NET, CASH, 0, version)]
    world.do([PostCover(ALICE, NET, CASH, 10_000), *members], "alice", "bob", "sse", "dealer")
    return world


def declare(world, settle_day=TODAY + 2):
    sale = trade(world, "alice", "bob", 200, 40_000, settle_day=settle_day)
    world.do(DeclareDefault(ALICE, NET), "sse", "dealer")
    run(world, world.now_ms + 1_000)
    return sale


def default(world):
    return require_default(world.books, default_id(market_of(world.books, NET), ALICE))


def outcome(world):
    """Return Bob's compensation, and the cover that Alice got back."""
    assert check_invariants(world.version) == []
    return world.free("bob", CASH) - 40_000, world.free("alice", CASH)


@pytest.mark.parametrize(
    ("age", "price_day", "is_valid"),
    [(0, TODAY, True), (0, TODAY - 1, False), (3, TODAY - 3, True), (3, TODAY - 4, False)],
)
def test_a_price_is_valid_up_to_the_markets_greatest_age(age, price_day, is_valid):
    world = market(greatest_age=age)
    publish(world, BOND, "2.1", price_day)
    sale = declare(world)
    assert (state(world, sale).is_open, outcome(world)) == ((False, (2_000, 8_000)) if is_valid else (True, (0, 0)))


@pytest.mark.quick_cases(
    "in the first hour-CASH",
    "the day's price on the next morning-GROSS",
    "a later day's, after the trade has failed-GROSS",
    "a later day's, after the trade has failed-BOTH",
)
@pytest.mark.parametrize("mode", NettingMode, ids=lambda mode: mode.name)
@pytest.mark.parametrize(
    ("published_ms", "price_day", "wait_ms"),
    [
        pytest.param(at(TODAY, 9, 30), TODAY, MINUTE_MS, id="in the first hour"),
        pytest.param(at(TODAY + 1, 7), TODAY, 60 * MINUTE_MS, id="the day's price on the next morning"),
        pytest.param(at(TODAY + 3, 7), TODAY + 2, 60 * MINUTE_MS, id="a later day's, after the trade has failed"),
    ],
)
def test_the_close_out_takes_the_next_valid_price(mode, published_ms, price_day, wait_ms):
    world = market(mode)
    world.witnessed = False
    publish(world, BOND, "1", TODAY - 7)
    sale = declare(world)
    run(world, published_ms)
    assert (default(world).awaited, outcome(world)) == ((BOND,), (0, 0))
    publish(world, BOND, "2.25", price_day)
    run(world, world.now_ms + wait_ms)
    assert (state(world, sale).rule, outcome(world), default(world).awaited) == (CLOSED_OUT, (5_000, 5_000), ())


def test_version_9_does_not_wait():
    world = market(rules=9)
    declare(world)
    assert (outcome(world), default(world).unpriced) == ((0, 10_000), 1)


def test_a_market_without_publishers_does_not_wait():
    world = market(publishers=(), eligible=())
    declare(world)
    assert (outcome(world), default(world).unpriced) == ((0, 10_000), 1)


@pytest.mark.parametrize(("stale_price", "expected"), [("", (0, 10_000)), ("2.1", (2_000, 8_000))])
def test_after_20_business_days_any_price_counts(monkeypatch, stale_price, expected):
    monkeypatch.setattr(defaults, "_HOUR_MS", 6 * 60 * MINUTE_MS)
    monkeypatch.setattr(defaults, "_MINUTE_MS", 6 * 60 * MINUTE_MS)
    world = market()
    world.witnessed = world.checked = False
    if stale_price:
        publish(world, BOND, stale_price, TODAY - 7)
    sale = declare(world, TODAY + 60)
    run(world, at(LAST_DAY, 16))
    assert state(world, sale).is_open
    run(world, at(LAST_DAY, 22))
    assert (state(world, sale).rule, outcome(world)) == (CLOSED_OUT, expected)


@pytest.mark.parametrize("mode", NettingMode, ids=lambda mode: mode.name)
def test_a_trade_that_has_long_been_failing_outlasts_the_wait(mode):
    world = market(mode)
    world.witnessed = world.checked = False
    sale = trade(world, "alice", "bob", 200, 40_000)
    run(world, at(LAST_DAY, 9))
    world.do(DeclareDefault(ALICE, NET), "sse")
    run(world, at(LAST_DAY + 1, 17))
    publish(world, BOND, "2.25", LAST_DAY + 1)
    run(world, at(LAST_DAY + 1, 19))
    assert (state(world, sale).rule, outcome(world)) == (CLOSED_OUT, (5_000, 5_000))


@pytest.mark.quick_cases("BOTH")
@pytest.mark.parametrize("mode", NettingMode, ids=lambda mode: mode.name)
def test_a_waiting_trade_can_settle_and_the_default_then_ends(mode):
    world = market(mode)
    sale = declare(world, TODAY + 1)
    world.do(Issue(BOND, ALICE, 200), "issuer")
    run(world, at(TODAY + 2, 2))
    assert (is_settled(world, sale), default(world).ended.height > 0) == (True, True)
    assert outcome(world) == (-40_000, 50_000)


@pytest.mark.parametrize("due_per_block", [2, 1_024])
def test_priced_trades_are_closed_out_at_once_and_all_creditors_share_the_cover_later(due_per_block):
    world = market(due_per_block=due_per_block)
    publish(world, SHARE, "2.4")
    priced = [share_sale(world) for _ in range(3)]
    sale = declare(world)
    assert [state(world, each).is_open for each in (*priced, sale)] == [False, False, False, True]
    assert outcome(world) == (0, 0)
    publish(world, BOND, "2.25")
    run(world, world.now_ms + 2 * MINUTE_MS)
    assert (outcome(world), losses(world, "alice")) == ((10_000, 0), {BOB: (17_000, 10_000, 7_000)})


def share_sale(world):
    entered = traded([leg("alice", "bob", SHARE, 100), leg("bob", "alice", CASH, 20_000)], settle_day=TODAY + 2)
    world.do(entered, "sse")
    return entered.id


def test_the_central_counterparty_takes_over_at_once_and_only_its_claim_waits():
    world = market(central="dealer")
    world.do(Issue(BOND, account("dealer"), 200), "issuer")
    sale = declare(world, TODAY)
    run(world, at(TODAY, 11))
    assert (state(world, sale).rule, world.free("bob", BOND)) == (NOVATED, 200)
    assert state(world, side_id(sale, ALICE)).is_open
    publish(world, BOND, "2.25")
    run(world, at(TODAY, 13))
    assert losses(world, "alice") == {account("dealer"): (5_000, 5_000, 0)}


@pytest.mark.parametrize(("who", "what"), [("auditor", ["publish_value"]), ("sse", ["wait"]), ("carol", [])])
def test_the_publisher_and_the_operator_are_told_which_price_is_missing(who, what):
    world = market(greatest_age=2)
    declare(world)
    lines = [each for each in read(world, Tasks, "tasks", account(who), who=who).lines if "close-out" in each.sentence]
    sentence = f"a close-out at NET waits for a price of {asset_text(BOND)} from {day_text(TODAY - 2)} or later"
    deadline_ms = at(LAST_DAY, 16, 0, 0, 999)
    assert [(x.what, x.sentence, x.deadline_ms) for x in lines] == [(each, sentence, deadline_ms) for each in what]
