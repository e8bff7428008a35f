"""The collateral, limits and identifiers that a repo needs (docs/reference/operations/repo.md).

Day 0 is a Monday. Alice gives 100 bonds for 90.00, unless a case says otherwise.
"""

from dataclasses import replace

import pytest

from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import CloseOutRepos, IncomeTo, MoveRepoMargin, OpenRepo, SubstituteRepo
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority
from tests.market.features.contracts.endings import quote
from tests.market.features.corporate_actions.reorganising import NEW_SHARE
from tests.market.features.corporate_actions.servicing import ISSUER, announced
from tests.market.features.repo.quiet_repos import NO_CALLS, market
from tests.market.features.repo.repos import ALICE, BOB, BOTH, PLEDGED_REPO, repo, started
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at


def test_a_closed_out_agreement_admits_no_repo():
    world = market()
    started(world)
    world.do(CloseOutRepos(ALICE, BOB, CASH, agreed=True), *BOTH)
    world.refuse("bad_repo", repo(), *BOTH, rule="the master agreement was closed out")


def test_a_matured_bond_is_no_collateral():
    world = market()
    announced(world, kind=ActionKind.REDEMPTION, payment_day=TODAY + 3)
    run(world, at(TODAY + 1, 9))
    world.refuse("bad_repo", repo(), *BOTH, rule="DE0005140008@CSDC has matured")


def test_a_restricted_share_is_no_collateral():
    world = market()
    world.do(replace(NO_CALLS, eligible=(Eligible(NEW_SHARE, NO_RATE),)), *BOTH)
    quote(world, {NEW_SHARE: "1"})
    world.do(RestrictTransfers(ISSUER, NEW_SHARE, CASH), "issuer", "csdc")
    world.refuse("transfer_restricted", repo(asset=NEW_SHARE), *BOTH)


@pytest.mark.parametrize(("seller", "buyer"), [BOTH, BOTH[::-1]])
@pytest.mark.parametrize(("units", "expected"), [(200, "ok"), (201, "holder_limit")])
def test_the_buyer_must_have_room_for_the_collateral(seller, buyer, units, expected):
    """Each side has 1,000 of 2,000 bonds, and may have 1,200."""
    world = market()
    world.do(SetHolderRules(account("csdc"), BOND, most_share_ppm=600_000), "csdc")
    made = repo(PLEDGED_REPO, seller=account(seller), buyer=account(buyer), units=units)
    assert world.judged(made, *BOTH)[0] == expected


def test_margin_that_covers_the_debt_exactly_is_enough_although_other_margin_has_no_price():
    world = market()
    started(world, PLEDGED_REPO)
    world.do([MoveRepoMargin(ALICE, BOB, CASH, asset, 1) for asset in (CASH, SHARE)], "alice")
    world.do(replace(NO_CALLS, greatest_age=0), *BOTH)
    run(world, at(TODAY + 1, 9))
    quote(world, {BOND: "1"}, 1)
    world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 1, withdraw=True), "alice")


def test_the_salt_of_a_retired_repo_opens_no_other():
    world = market(retention_days=2)
    world.do(made := repo(end_day=TODAY + 1), *BOTH)
    world.pass_days(7)
    world.refuse("identifier_used", replace(made, end_day=0), *BOTH)


def test_a_buyer_that_may_not_open_a_repo_takes_no_other_collateral():
    world = market()
    identifier = started(world)
    deny(world, "bob", OpenRepo)
    world.refuse("not_permitted", SubstituteRepo(identifier, SHARE), *BOTH)


@pytest.mark.parametrize(
    ("kind", "owner", "limit", "is_running", "expected"),
    [
        pytest.param(LimitKind.CREDIT, "alice", 120, False, "ok", id="the increase fits the credit line"),
        pytest.param(LimitKind.CREDIT, "alice", 119, False, "over_limit", id="it does not"),
        pytest.param(LimitKind.CREDIT, "alice", 1, True, "ok", id="a delivery at once needs no credit"),
        pytest.param(LimitKind.TRUST, "bob", 1_120, True, "ok", id="the increase fits the trust limit"),
        pytest.param(LimitKind.TRUST, "bob", 1_119, True, "over_limit", id="it exceeds the trust limit"),
    ],
)
def test_only_the_increase_of_the_collateral_must_fit_a_limit(kind, owner, limit, is_running, expected):
    world, grantor = market(), "broker" if kind is LimitKind.CREDIT else owner
    granted = SetLimit(account(grantor), account(owner), kind, BOND, 10_000)
    world.do([granted, made := repo()], "broker", *BOTH)
    if is_running:
        run(world, at(TODAY, 15))
    world.do(replace(granted, limit=limit), "broker", *BOTH)
    assert world.judged(SubstituteRepo(made.id, BOND, 120), *BOTH)[0] == expected


def test_an_agreement_lists_a_security_once():
    twice = replace(NO_CALLS, eligible=(Eligible(BOND, NO_RATE), Eligible(BOND, NO_RATE + 1)))
    market().refuse("bad_repo", twice, *BOTH, rule="an asset is eligible twice")


def test_a_buyer_with_title_cannot_keep_the_income():
    rule = "under a transfer of title the income goes to the seller"
    market().refuse("bad_repo", repo(income=IncomeTo.BUYER), *BOTH, rule=rule)


@pytest.mark.parametrize(("units", "expected"), [(U64_MAX // 90, "ok"), (U64_MAX // 90 + 1, "overflow")])
def test_the_cash_that_the_collateral_buys_fits_64_bits(units, expected):
    assert market().judged(repo(units=units), *BOTH)[0] == expected


def test_a_seller_whose_pledge_is_frozen_opens_no_further_repo():
    world = market()
    started(world, PLEDGED_REPO)
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=BOND), "regulator", "court")
    world.refuse("order_stops", repo(PLEDGED_REPO, asset=SHARE), *BOTH)
