"""The collateral that a close-out values, takes and owes back (docs/market/margin-and-close-outs.md).

It is Monday. Alice sells 100 bonds to Bob for 90.00. A bond costs 1.00 and a share 2.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.repo.income import owed_action
from p2pledger.market.features.repo.rows import debts_under, require_agreement
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.repos import CloseOutRepos, MoveRepoMargin, Obtained
from tests.market.features.contracts.endings import debts, leave, quote
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.corporate_actions.servicing import ISSUER, announced, fund
from tests.market.features.repo.quiet_repos import NO_CALLS, market
from tests.market.features.repo.repos import ALICE, BOB, BOTH, PLEDGED_REPO, TERMS, repo, started
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE
from tests.market.trading import TODAY, at

AGREED = CloseOutRepos(ALICE, BOB, CASH, agreed=True)
DAILY_PRICES = replace(NO_CALLS, greatest_age=0)


def net_sum(world):
    agreement = require_agreement(world.books, TERMS.id)
    return agreement.net_payer, agreement.total


def close_out_without_a_bond_price(*others):
    """Bob cannot return the bonds on Tuesday, when only the share has a price. He has 100 shares."""
    world = market()
    world.do([DAILY_PRICES, Issue(SHARE, BOB, 100), repo(end_day=TODAY + 1), *others], *BOTH, "issuer")
    run(world, at(TODAY, 15))
    leave(world, "bob", 0, BOND)
    quote(world, {SHARE: "2"}, 1)
    run(world, at(TODAY + 1, 16, 1))
    world.do(CloseOutRepos(ALICE, BOB, CASH), "alice")
    return world


def test_a_buyer_owes_no_securities_of_a_repo_that_has_not_started():
    world = close_out_without_a_bond_price(repo(start_day=TODAY + 2))
    assert debts(world) == {("bob", BOND): 100, ("alice", CASH): (9_000, BOND)}


def test_a_defaulters_pledge_pays_its_net_debt_and_the_rest_secures_its_unpriced_securities():
    """Bob has borrowed 160.00 against the shares. So he owes 70.00, which 35 of them pay."""
    world = close_out_without_a_bond_price(repo(PLEDGED_REPO, seller=BOB, buyer=ALICE, asset=SHARE))
    assert world.free("alice", SHARE) == 1_100
    assert debts(world) == {("bob", BOND): 100, ("alice", SHARE): (65, BOND)}


def test_the_change_for_one_pledge_is_owed_in_money_and_the_next_pledge_is_released():
    """Alice owes 1.00. Her margin of one share comes before her bonds."""
    world = market()
    started(world, PLEDGED_REPO, cash=100)
    world.do(MoveRepoMargin(ALICE, BOB, CASH, SHARE, 1), "alice")
    world.do(CloseOutRepos(BOB, ALICE, CASH, (Obtained(BOND, "0.1"),), agreed=True), *BOTH)
    assert (world.free("bob", SHARE), world.free("alice", BOND), debts(world)) == (1, 1_000, {("bob", CASH): 100})


@pytest.mark.parametrize(("start", "expected"), [(0, "stale_price"), (2, "ok")])
def test_an_agreed_close_out_needs_a_price_only_for_repos_that_have_started(start, expected):
    world = market()
    world.do(DAILY_PRICES, *BOTH)
    started(world, start_day=TODAY + start)
    assert world.judged(AGREED, *BOTH, at_ms=at(TODAY + 1, 9))[0] == expected


def test_redemption_money_at_another_bank_counts_at_par_in_an_agreed_close_out():
    world = market()
    started(world)
    world.do(Issue(OTHER_CASH, ISSUER, 200_000), "cmbc")
    fund(world, announced(world, kind=ActionKind.REDEMPTION, money=OTHER_CASH, per=1, amount=100), 200_000)
    run(world, at(TODAY + 1, 9))
    world.do(AGREED, *BOTH)
    assert net_sum(world) == (BOB, 1_000)


def test_the_net_sum_is_an_ordinary_debt_although_a_merger_has_paid_in_the_same_money():
    """100 shares were sold for 160.00, and have become 250.00."""
    world = market()
    started(world, asset=SHARE)
    reorganise(world, MANDATORY["cash_merger"])
    world.do(AGREED, *BOTH)
    assert [(x.debtor, x.amount, x.is_outturn) for _, x in world.books.rows(Obligation)] == [(BOB, 9_000, False)]


@pytest.mark.parametrize("rules", [6, 10])
def test_income_in_the_agreements_money_is_netted(rules):
    world = market(rules_version=rules)
    started(world)
    announced(world, payment_day=TODAY + 2)
    run(world, at(TODAY + 1, 9))
    quote(world, {BOND: "1"}, 1)
    world.do(AGREED, *BOTH)
    assert net_sum(world) == (BOB, 1_000 + 1_500)


def test_the_rest_of_a_close_out_under_version_4_names_no_corporate_action():
    world = market(rules_version=4)
    started(world)
    world.do(AGREED, *BOTH)
    [debt] = debts_under(world.books, TERMS.id)
    assert (debt.total, owed_action(world.books, debt.id)) == (1_000, None)
    run(world, at(TODAY, 15))
    assert (world.free("alice", CASH), owed_action(world.books, debt.id)) == (60_000, None)
