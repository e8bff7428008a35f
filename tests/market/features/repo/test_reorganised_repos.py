"""Repos in a share that is reorganised once or twice (docs/reference/protocol/repos.md#reorganisations)."""

import pytest

from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.features.repo.rows import debts_under
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.repos import EndRepo
from tests.market.features.contracts.endings import debts, leave
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    outturn,
    price,
    reorganise,
    terms_of,
)
from tests.market.features.repo.quiet_repos import market, row
from tests.market.features.repo.repos import ALICE, BOB, BOTH, PLEDGED_REPO, TERMS, TITLE, repo, started
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, SHARE, account
from tests.market.trading import TODAY, at

SPLIT_OF_THE_SUCCESSOR = terms_of(ReorganisationKind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE)


@pytest.mark.parametrize("rules", [5, 10])
def test_a_split_converts_each_open_repo_in_its_share_once(rules):
    """The agreement also has cancelled repos in the share, and open ones in the bond."""
    world = market(rules_version=rules)
    made = [repo(asset=asset, units=10, start_day=TODAY + 2) for _ in range(4) for asset in (SHARE, SHARE, BOND)]
    world.do(made, *BOTH)
    world.do([EndRepo(each.id, day=TODAY + 1) for each in made[1::3]], *BOTH)
    reorganise(world, MANDATORY["split"])
    assert [row(world, each.id).units for each in made] == [20, 10, 10] * 4


@pytest.mark.parametrize(("kind", "used"), [(TITLE, 140), (PLEDGED_REPO, 0)])
def test_a_split_restates_a_repo_that_has_not_started_and_the_credit_that_it_uses(kind, used):
    world = market()
    world.do(SetLimit(account("broker"), ALICE, LimitKind.CREDIT, SHARE, 100), "broker", "alice")
    world.do(made := repo(kind, asset=SHARE, units=70, start_day=TODAY + 2), *BOTH)
    reorganise(world, MANDATORY["split"])
    assert (row(world, made.id).units, [each.used for _, each in world.books.rows(LimitRow)]) == (140, [used])


def test_a_second_spin_off_adds_only_its_own_outturns_to_a_pledge():
    world = market()
    identifier = started(world, PLEDGED_REPO, asset=SHARE, units=70)
    for _ in range(2):
        reorganise(world, MANDATORY["spin_off"])
    assert row(world, identifier).collateral == {SHARE: 70, NEW_SHARE: 40}


def test_a_successor_remains_an_outturn_after_its_own_split():
    world = market()
    identifier = started(world, asset=SHARE, units=70)
    reorganise(world, terms_of(ReorganisationKind.MERGER, outturn(NEW_SHARE, 1)))
    reorganise(world, SPLIT_OF_THE_SUCCESSOR)
    assert (row(world, identifier).collateral, row(world, identifier).is_replaced) == ({NEW_SHARE: 140}, True)


def lapse_of(rights, bought):
    """The prices of Monday are too old for a lapse eight days later."""
    return terms_of(ReorganisationKind.EXERCISE, outturn(bought, 1), asset=rights, price=price("0.07"))


def test_rights_that_lapse_without_a_price_leave_the_collateral_and_are_owed():
    world = market()
    identifier = started(world, asset=SHARE, units=70, end_day=TODAY + 21)
    run(world, at(TODAY + 8, 15))
    reorganise(world, lapse_of(SHARE, NEW_SHARE))
    assert (row(world, identifier).units, debts(world)) == (0, {("bob", SHARE): 70})


def test_rights_that_are_owed_as_income_become_an_obligation_if_they_lapse_without_a_price():
    world = market()
    started(world, asset=SHARE, units=70, end_day=TODAY + 21)
    leave(world, "bob", 0, SHARE)
    open_trades.pay(world, "rights")
    run(world, at(TODAY + 8, 15))
    reorganise(world, lapse_of(NEW_SHARE, SHARE))
    assert (debts_under(world.books, TERMS.id), debts(world)) == ([], {("bob", NEW_SHARE): 140})


def test_a_successor_returns_to_the_seller_without_its_holder_rules():
    world = market()
    identifier = started(world, asset=SHARE, units=70, end_day=TODAY + 1)
    reorganise(world, terms_of(ReorganisationKind.MERGER, outturn(NEW_SHARE, 1)))
    world.do(SetHolderRules(account("csdc"), NEW_SHARE, required=("kyc",)), "csdc")
    run(world, at(TODAY + 1, 14, 1))
    assert (row(world, identifier).status.name, world.free("alice", NEW_SHARE)) == ("ENDED", 1_000)


def test_rights_are_passed_on_as_income_without_their_holder_rules():
    world = market()
    started(world, asset=SHARE, units=70)
    leave(world, "bob", 0, SHARE)
    open_trades.pay(world, "rights")
    run(world, at(TODAY + 1, 14, 30))
    rules = SetHolderRules(account("csdc"), NEW_SHARE, required=("kyc",))
    world.do([Issue(NEW_SHARE, BOB, 140), rules], "issuer", "csdc")
    run(world, at(TODAY + 1, 15, 30))
    assert world.free("alice", NEW_SHARE) == 2 * 1_000
