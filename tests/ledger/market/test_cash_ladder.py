"""The cash flows that features foresee are the payments that the ledger then makes."""

from collections import Counter

import pytest

from p2pledger.ledger.market.catalogue import FEATURES
from p2pledger.ledger.market.feature import NotApplicable
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.market.repos import ChangeRepoRate, MoveRepoMargin, RepoKind, RollRepo
from p2pledger.primitives.text.rates import read_rate
from tests.ledger.market import test_contracts as contracts
from tests.ledger.market import test_fails as fails
from tests.ledger.market import test_repos as repos
from tests.ledger.market.market_world import BOND, CASH, account, founded
from tests.ledger.market.netting import house
from tests.ledger.market.test_repos import world  # noqa: F401
from tests.ledger.market.test_servicing import announced, fund
from tests.ledger.market.trading import TODAY, at


def foreseen(world, name, source):  # noqa: F811
    """Days from today -> the net of the money that moves."""
    read, days = Reading(world.version, world.place, b""), Counter()
    for feature in FEATURES:
        if not isinstance(feature.cash_ladder, NotApplicable):
            for flow in feature.cash_ladder(read, {account(name)}):
                if flow.asset == CASH and flow.source == source:
                    days[max(0, flow.day - TODAY)] += flow.amount
    return {day: amount for day, amount in days.items() if amount}


def paid(world, days):  # noqa: F811
    found = {}
    for day in range(days):
        before = world.free("alice", CASH)
        repos.until(world, day)
        found[day] = world.free("alice", CASH) - before
    return {day: amount for day, amount in found.items() if amount}


@pytest.mark.parametrize("kind", [RepoKind.TITLE_TRANSFER, RepoKind.PLEDGED_REPO])
def test_both_legs_of_a_repo(world, kind):  # noqa: F811
    repos.publish(world, 1, "1.1")
    world.do(repos.repo(kind, rate=repos.DAILY, start_day=TODAY + 1), *repos.BOTH)
    assert foreseen(world, "bob", "repo") == {1: -9_000, 3: 9_018}
    assert foreseen(world, "carol", "repo") == {}
    assert foreseen(world, "alice", "repo") == paid(world, 5) == {1: 9_000, 3: -9_018}


@pytest.mark.parametrize(
    "change",
    [lambda repo: RollRepo(repo, TODAY + 4), lambda repo: ChangeRepoRate(repo, read_rate("73%"), TODAY + 1)],
    ids=["roll", "rate"],
)
def test_a_repo_that_is_rolled_or_changes_its_rate(world, change):  # noqa: F811
    world.do(change(repos.started(world, rate=repos.DAILY)), *repos.BOTH)
    expected = foreseen(world, "alice", "repo")
    assert sum(expected.values()) < -9_027
    assert expected == paid(world, 5)


def test_an_open_repo_has_no_repurchase_yet(world):  # noqa: F811
    repos.started(world, end_day=0)
    assert foreseen(world, "alice", "repo") == {}


def test_netted_cash_until_the_cycle_closes():
    market = house.house(NettingMode.CASH, alice={BOND: 10, CASH: 1_000}, bob={BOND: 10, CASH: 2_000})
    house.join(market, "alice", "bob", cap=1_000, cover={CASH: 1_000})
    house.trade(market, "alice", "bob", price=1_000)
    house.trade(market, "bob", "alice", price=300)
    house.run(market, house.CLOSE_MS - 1)
    assert [foreseen(market, name, "netting") for name in ("alice", "bob")] == [{0: 700}, {0: -700}]
    assert foreseen(market, "alice", "instruction") == {}
    house.run(market)
    assert foreseen(market, "alice", "netting") == {}


def test_an_unpaid_penalty():
    market = fails.market()
    market.do(fails.mandate(fails.ALICE, 0), "alice")
    fails.sold(market)
    fails.run(market, at(TODAY, 18))
    assert fails.charges(market) == [(0, fails.ALICE, 5_000, "owed")]
    assert [foreseen(market, name, "penalty") for name in ("alice", "bob")] == [{0: -5_000}, {0: 5_000}]


def assert_closing_balance(world, day, *names):  # noqa: F811
    sources = ("repo", "income")
    expected = [world.free(n, CASH) + sum(sum(foreseen(world, n, each).values()) for each in sources) for n in names]
    repos.until(world, day)
    assert expected == [world.free(name, CASH) for name in names]


def test_manufactured_income_before_the_record_date(world):  # noqa: F811
    repos.started(world)
    fund(world, announced(world, calendar="TARGET"))
    assert_closing_balance(world, 4, "alice", "bob")


def test_cash_margin_returns_with_the_last_repurchase(world):  # noqa: F811
    repos.started(world)
    world.do(MoveRepoMargin(repos.ALICE, repos.BOB, CASH, CASH, 500), "alice")
    assert_closing_balance(world, 4, "alice")


def test_a_late_seller_owes_interest_over_the_weekend(world):  # noqa: F811
    repos.started(world, rate=repos.DAILY, end_day=TODAY + 4)
    repos.spend(world)
    repos.until(world, 5)
    world.do(Transfer(repos.DAVE, repos.ALICE, CASH, 20_000), "dave")
    assert_closing_balance(world, 7, "alice")


def test_an_ended_contract_has_no_flows():
    market = founded()
    assert contracts.run(market, contracts.begun(market, contracts.agreed(**contracts.loan()))).ended_ms
    assert foreseen(market, "alice", "contract") == {}
