"""A ledger has two currencies, and its publishers quote undescribed securities under their bare names.

Business of rules version 6 was agreed on those prices in its own money, and keeps them. New business cannot use them.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.features.netting.cover import Prices
from p2pledger.primitives.chain.transactions import Define, Transfer
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.repos import SubstituteRepo
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from tests.market.features.contracts.contracts import agreed, begun, forward, publish
from tests.market.features.corporate_actions.servicing import market
from tests.market.features.netting import house
from tests.market.features.repo import repos
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, calendar

AUDITOR, NAME = account("auditor"), asset_text(BOND)


def with_dollars(world):
    world.do(Define(asset_id("USD@ICBC"), AssetKind.MONEY, 2, account("icbc"), "Dollars"), "icbc")
    return world


def upgraded_repo():
    world = with_dollars(market(rules_version=6))
    world.do([calendar(), repos.TERMS], "operator", *repos.BOTH)
    repos.publish(world, 0, "1")
    repo = repos.started(world, repos.PLEDGED_REPO, end_day=TODAY + 14)
    world.rules_version = 7
    return world, repo


def test_a_repo_is_still_margined_and_closed_out():
    world, repo = upgraded_repo()
    repos.publish(world, 1, "0.8")
    repos.until(world, 1)
    assert repos.agreement(world).called == 1_800
    repos.spend(world)
    repos.until(world, 4)
    world.do(repos.CLOSE_OUT, "bob")
    assert repos.line(world, repo).status.startswith("closed")


def test_new_collateral_under_an_older_agreement_needs_a_currency():
    world, repo = upgraded_repo()
    repos.publish(world, 0, "2", SHARE)
    for operation in repos.repo(), SubstituteRepo(repo, SHARE, 100):
        world.refuse("stale_price", operation, *repos.BOTH)


def test_a_pair_ends_the_assumption():
    world, _ = upgraded_repo()
    world.do(PublishValue(AUDITOR, f"{NAME}/USD@ICBC", TODAY + 1, "0.1"), "auditor")
    repos.publish(world, 1, "0.1")
    repos.until(world, 1)
    assert repos.agreement(world).called == 0
    assert repos.tasks(world, "auditor") == ["publish_price"]


@pytest.mark.parametrize(("agreed_under", "paid"), [(6, 2_050), (7, 0)])
def test_a_failed_forward_is_still_valued(agreed_under, paid):
    world = with_dollars(founded(rules_version=agreed_under))
    begun(world, agreed(publishers=("auditor",), age=9, **forward(gracePeriod="P0D")))
    world.rules_version = 7
    publish(world, TODAY, "6", name=NAME)
    world.do(Transfer(account("bob"), account("dave"), BOND, 1_000), "bob")
    world.pass_days(9)
    assert world.free("alice", CASH) - 50_000 == paid


@pytest.mark.parametrize(("agreed_under", "price"), [(6, 100), (7, None)])
def test_netting_cover_keeps_its_value(agreed_under, price):
    world, terms = with_dollars(founded(rules_version=agreed_under)), house.terms(house.NettingMode.CASH, "")
    world.do([replace(calendar(house.NET), by=terms.by), terms], "sse")
    house.join(world, "alice")
    world.rules_version = 7
    world.do(replace(terms, times=terms.times[:1]), "sse")
    house.publish(world, SHARE, "1")
    [(_, row)] = world.books.rows(MarketRow)
    prices = Prices(world.books, row, world.now_ms)
    assert prices.fresh(SHARE) == prices.newest(SHARE) == price
