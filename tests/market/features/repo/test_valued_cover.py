"""The prices and pledges that count under a master agreement (docs/market/margin-and-close-outs.md).

Day 0 is a Monday. Alice gives 100 bonds for 90.00, unless a case says otherwise.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.rows import require_agreement
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.repos import CloseOutRepos, MoveRepoMargin
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority
from tests.market.features.contracts.endings import leave, quote
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, outturn, reorganise, terms_of
from tests.market.features.orders.stops import REGULATORS
from tests.market.features.repo.quiet_repos import NO_CALLS, market
from tests.market.features.repo.repos import ALICE, BOB, BOTH, ELIGIBLE, PLEDGED_REPO, TERMS, repo, started, until
from tests.market.features.settlement.denials import deny
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY

WITH_NEW_SHARE = replace(NO_CALLS, eligible=(*ELIGIBLE, Eligible(NEW_SHARE, NO_RATE)))
MERGER = terms_of(ReorganisationKind.MERGER, outturn(NEW_SHARE, 1))


def agreement(world):
    return require_agreement(world.books, TERMS.id)


def test_a_successor_counts_with_the_haircut_of_its_share():
    """100 shares at 2.00 have covered 160.00, and their successor costs 1.50."""
    world = market()
    started(world, PLEDGED_REPO, asset=SHARE)
    world.do(TERMS, *BOTH)
    reorganise(world, MERGER)
    quote(world, {NEW_SHARE: "1.5"}, 1)
    until(world, 1)
    assert agreement(world).called == 4_000


def test_an_outturn_that_an_amendment_lists_is_an_outturn_no_longer():
    world = market()
    started(world, PLEDGED_REPO, asset=SHARE)
    reorganise(world, MERGER)
    world.do(WITH_NEW_SHARE, *BOTH)
    assert agreement(world).received == ()


def test_securities_that_a_buyer_owes_count_at_their_last_price():
    world = market()
    started(world)
    world.do(replace(TERMS, greatest_age=0), *BOTH)
    quote(world, {SHARE: "2"}, 1)
    until(world, 1)
    assert (agreement(world).called, bool(agreement(world).untold)) == (0, True)


def test_a_partly_met_call_is_withdrawn_when_the_cover_exceeds_the_debt():
    world = market()
    started(world, PLEDGED_REPO)
    world.do(TERMS, *BOTH)
    for day, price in ((1, "0.8"), (2, "1")):
        quote(world, {BOND: price}, day)
    until(world, 1)
    world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 1_000), "alice")
    until(world, 2, 9)
    assert agreement(world).calls == ()


def test_a_repo_that_has_not_started_pledges_nothing():
    world = market()
    world.do(repo(PLEDGED_REPO, start_day=TODAY + 1), *BOTH)
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=BOND), *REGULATORS)
    assert world.judged(NO_CALLS, *BOTH)[0] == "ok"


@pytest.mark.parametrize(("rules", "is_missing"), [(6, False), (10, True)])
def test_a_price_without_a_currency_serves_only_the_running_repos_of_an_older_agreement(rules, is_missing):
    world = market(rules_version=rules)
    started(world)
    world.do([WITH_NEW_SHARE, Issue(NEW_SHARE, ALICE, 1)], "issuer", *BOTH)
    world.rules_version = 10
    world.do(Define(asset_id("USD@ICBC"), AssetKind.MONEY, 2, account("icbc"), "Dollars"), "icbc")
    quote(world, {NEW_SHARE: "2"})
    world.refuse("stale_price", repo(asset=NEW_SHARE), *BOTH)
    judged = world.judged(MoveRepoMargin(ALICE, BOB, CASH, NEW_SHARE, 1), "alice")
    assert judged[0] == ("stale_price" if is_missing else "ok")


@pytest.mark.parametrize(("permitted", "expected"), [(9_000, "ok"), (8_999, "not_permitted")])
def test_the_buyer_needs_the_permission_for_the_cash(permitted, expected):
    world = market()
    deny(world, "bob", type(made := repo()), above=permitted)
    assert world.judged(made, *BOTH)[0] == expected


def test_an_amendment_keeps_a_call_beyond_64_bits_and_a_new_agreement_forgets_such_a_close_out():
    """Bob owes 10^18 bonds at 1.00, less their haircut and the cash of 0.01."""
    world = market()
    leave(world, "alice", 10**18, BOND)
    started(world, units=10**18, cash=1)
    world.do(NO_CALLS, *BOTH)
    assert agreement(world).total == 90 * 10**18 - 1
    world.do([CloseOutRepos(ALICE, BOB, CASH, agreed=True), NO_CALLS], *BOTH)
    assert agreement(world).total == 0
