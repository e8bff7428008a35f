"""The limits of repricing, substitution and novation (docs/reference/operations/repo.md).

It is Monday. Alice gives 100 bonds to Bob for 90.00 until Thursday. A bond costs 1.00 and a share 2.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.rows import require_agreement
from p2pledger.primitives.chain.transactions import Define
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.repos import (
    Adjusted,
    ChangeRepoRate,
    EndRepo,
    MoveRepoMargin,
    NovatedTerms,
    NovateRepo,
    RepriceRepo,
    SubstituteRepo,
)
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.contracts.endings import leave, quote
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise
from tests.market.features.corporate_actions.servicing import ISSUER
from tests.market.features.repo.quiet_repos import NO_CALLS, market, row, statuses
from tests.market.features.repo.repos import (
    ALICE,
    BOB,
    BOTH,
    CAROL,
    DAILY,
    PLEDGE,
    PLEDGED_REPO,
    TERMS,
    called,
    repo,
    started,
    until,
)
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at

ALL_THREE = *BOTH, "carol"
BOB_AND_CAROL = replace(NO_CALLS, by=CAROL)
HIGHEST_PRICE, PRICE_BEYOND = "2049638230412172.4017", "2049638230412172.4018"
"""At these prices the bonds cover 2^64 - 1 and 2^64 fen."""


def amount_called(world):
    return require_agreement(world.books, TERMS.id).called


# Open calls


@pytest.mark.parametrize(("threshold", "amount"), [(71, 72), (72, 0)])
def test_a_repricing_ends_a_call_if_the_rest_is_at_most_the_threshold(threshold, amount):
    """At 0.80 the first repo lacks 18.00, and a second one of four bonds 0.72."""
    world = market()
    world.do([replace(TERMS, threshold=threshold), repo(PLEDGED_REPO, units=4)], *BOTH)
    world.do(RepriceRepo(called(world)), *BOTH)
    assert amount_called(world) == amount


def test_a_change_that_adds_no_cover_leaves_the_rest_of_a_partly_met_call_open():
    world = market()
    world.do(TERMS, *BOTH)
    identifier = called(world)
    world.do([MoveRepoMargin(ALICE, BOB, CASH, CASH, 1_750), SubstituteRepo(identifier, BOND, 100)], *BOTH)
    assert amount_called(world) == 50


@pytest.mark.parametrize("rules", [8, 10])
def test_a_release_needs_no_price_for_the_other_repos(rules):
    world = market(rules_version=rules)
    world.do([replace(NO_CALLS, greatest_age=0), repo(PLEDGED_REPO)], *BOTH)
    pledge = started(world, PLEDGE)
    world.do(EndRepo(pledge, release=True), *BOTH, at_ms=at(TODAY + 1, 9))
    assert world.free("alice", BOND) == 900


# New collateral


def test_collateral_that_is_not_eligible_is_refused_before_its_price_is_read():
    world = market()
    rule = "the agreement does not list the asset as eligible"
    world.refuse("bad_repo", SubstituteRepo(started(world), NEW_SHARE), *BOTH, rule=rule)


@pytest.mark.parametrize(
    ("asset", "ppm", "units", "expected"),
    [
        (BOND, 550_000, 200, "ok"),
        (BOND, 550_000, 201, "holder_limit"),
        (SHARE, 50_000, 100, "ok"),
        (SHARE, 50_000, 101, "holder_limit"),
    ],
)
def test_the_secured_side_must_have_room_for_the_added_units(asset, ppm, units, expected):
    """Bob holds half of the 2,000 bonds, and none of the 2,000 shares. So he has room for 100 more of each."""
    world = market()
    identifier = started(world, PLEDGED_REPO)
    world.do(SetHolderRules(account("csdc"), asset, most_share_ppm=ppm), "csdc")
    assert world.judged(SubstituteRepo(identifier, asset, units), *BOTH)[0] == expected


@pytest.mark.parametrize(("asset", "expected"), [(BOND, "ok"), (SHARE, "stale_price")])
def test_under_an_older_agreement_only_a_new_asset_needs_a_price_with_a_currency(asset, expected):
    world = market(rules_version=6)
    world.do(Define(asset_id("EUR@ICBC"), AssetKind.MONEY, 2, account("icbc"), "Euro"), "icbc")
    identifier = started(world, PLEDGED_REPO)
    world.rules_version = 10
    assert world.judged(SubstituteRepo(identifier, asset, 110), *BOTH)[0] == expected


# Amounts at 64 bits


@pytest.mark.parametrize(("price", "expected"), [("0.000000000000000006", "ok"), ("0.000000000000000005", "overflow")])
def test_adjusted_collateral_fits_in_64_bits(price, expected):
    """The cash then needs 1.67 or 2 times 10^19 bonds."""
    world = market()
    identifier = started(world, start_day=TODAY + 2)
    quote(world, {BOND: price}, 1)
    assert world.judged(RepriceRepo(identifier, Adjusted.COLLATERAL), *BOTH, at_ms=at(TODAY + 1, 9))[0] == expected


@pytest.mark.parametrize(
    ("price", "rate", "changes_rate", "expected"),
    [
        pytest.param(HIGHEST_PRICE, "-36.5%", False, "insufficient_free", id="all fits"),
        pytest.param(PRICE_BEYOND, "-36.5%", False, "overflow", id="the cash"),
        pytest.param(HIGHEST_PRICE, "36.5%", False, "overflow", id="the interest so far"),
        pytest.param(HIGHEST_PRICE, "0.1%", False, "insufficient_free", id="later interest"),
        pytest.param(HIGHEST_PRICE, "0.1%", True, "overflow", id="the interest up to a change of rate"),
    ],
)
def test_repriced_cash_and_interest_fit_in_64_bits(price, rate, changes_rate, expected):
    """If they fit, Bob is asked for the difference, which he lacks. At 0.1 % the first day's interest rounds to 0."""
    world = market()
    identifier = started(world, rate=read_rate(rate))
    if changes_rate:
        world.do(ChangeRepoRate(identifier, DAILY, TODAY + 2), *BOTH)
    quote(world, {BOND: price}, 1)
    assert world.judged(RepriceRepo(identifier), *BOTH, at_ms=at(TODAY + 1, 9))[0] == expected


@pytest.mark.parametrize(("day", "expected"), [(1, "ok"), (2, "overflow")])
def test_the_interest_up_to_a_change_of_rate_fits_in_64_bits(day, expected):
    world = market()
    quote(world, {BOND: HIGHEST_PRICE}, 1)
    world.do(made := repo(rate=DAILY), *BOTH, at_ms=at(TODAY + 1, 9))
    assert world.judged(ChangeRepoRate(made.id, DAILY, TODAY + day), *BOTH)[0] == expected


# Days


def test_a_repricing_during_a_late_start_charges_no_interest_for_the_delay():
    """Bob pays on Tuesday instead of Monday. Two days then cost 0.09 each."""
    world = market()
    leave(world, "bob")
    world.do([replace(NO_CALLS, grace_days=1), made := repo(rate=DAILY)], *BOTH)
    run(world, at(TODAY + 1, 7))
    world.do(RepriceRepo(made.id), *BOTH)
    leave(world, "bob", 9_000)
    until(world, 1, 8)
    assert (statuses(world, made.id), row(world, made.id).repurchase_price(TODAY + 3)) == (["running"], 9_018)


def test_a_repo_bears_no_interest_before_its_start():
    world = market()
    world.do(made := repo(rate=DAILY, start_day=TODAY + 2), *BOTH)
    assert [row(world, made.id).repurchase_price(TODAY + day) for day in (1, 2, 3)] == [9_000, 9_000, 9_009]


def test_an_open_repo_stays_open_in_a_market_that_closes_on_thursdays():
    """Its end date is stored as day 0, which was a Thursday."""
    world = market({"weekend": (3, 4)})
    identifier = started(world, end_day=0)
    world.do(RepriceRepo(identifier), *BOTH)
    until(world, 0, 15)
    assert (statuses(world, identifier), row(world, identifier).end_day) == (["running"], 0)


# Novation


def test_the_terms_of_a_novation_state_no_next_rate_once_a_change_has_taken_effect():
    world = market()
    first = started(world)
    world.do([BOB_AND_CAROL, ChangeRepoRate(first, DAILY, TODAY + 1)], *ALL_THREE)
    until(world, 1)
    [successor] = row(world, first).successors
    world.do(NovateRepo(successor, CAROL, (NovatedTerms(BOND, 100, CASH, 9_000, DAILY, TODAY + 3),)), *ALL_THREE)
    assert statuses(world, successor) == ["replaced"]


def test_a_repo_with_a_restricted_outturn_is_not_novated():
    world = market()
    world.do([BOB_AND_CAROL, RestrictTransfers(ISSUER, NEW_SHARE, CASH)], *ALL_THREE, "issuer", "csdc")
    identifier = started(world, asset=SHARE, units=70)
    reorganise(world, MANDATORY["spin_off"])
    world.refuse("transfer_restricted", NovateRepo(identifier, CAROL), *ALL_THREE)


@pytest.mark.parametrize(("start", "expected"), [(0, "ok"), (1, "over_limit")])
def test_a_novation_counts_against_a_trust_limit_only_before_the_start(start, expected):
    world = market()
    world.do([BOB_AND_CAROL, SetLimit(CAROL, CAROL, LimitKind.TRUST, BOND, 99)], *ALL_THREE)
    identifier = started(world, start_day=TODAY + start)
    assert world.judged(NovateRepo(identifier, CAROL), *ALL_THREE)[0] == expected
