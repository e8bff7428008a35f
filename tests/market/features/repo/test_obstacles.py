"""Repos that meet a closed register, a blocked money or a parked task (docs/reference/protocol/repos.md).

It is Monday. Alice gives 100 bonds to Bob for 90.00, unless a case says otherwise.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.repo.income import is_held_back
from p2pledger.market.features.repo.legs import settle_repo
from p2pledger.market.features.repo.rows import RepoRow, derived_id, require_agreement, require_repo, unused_id
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Define
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.authority import by_authority
from tests.market.features.contracts.endings import debts, leave, quote
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    outturn,
    price,
    reorganise,
    terms_of,
)
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.features.faults.broken_tasks import break_task as break_task
from tests.market.features.orders.stops import REGULATORS
from tests.market.features.repo.quiet_repos import NO_CALLS, market, row, statuses
from tests.market.features.repo.repos import BOTH, CAROL, ELIGIBLE, PLEDGED_REPO, TERMS, called, repo, started, until
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at

EURO = asset_id("EUR@ICBC")


def agreement(world):
    return require_agreement(world.books, TERMS.id)


def freeze_for_all(world, asset, at_ms=None):
    world.do(by_authority(power=Power.FREEZE, asset=asset, catches_later=True), *REGULATORS, at_ms=at_ms)


# Joint settlement


def with_late_refinancing():
    """On Tuesday Alice lacks the money for a repurchase, and Carol that for a start in shares, which would fund it."""
    world = market()
    old = started(world, end_day=TODAY + 1)
    new = repo(buyer=CAROL, asset=SHARE, start_day=TODAY + 1)
    world.do([replace(NO_CALLS, other=CAROL, grace_days=1), new], "alice", "carol")
    for name in ("alice", "carol"):
        leave(world, name)
    until(world, 1)
    return world, old, new.id


def retry(world, identifier, time_ms):
    """Run only this repo's task. Return its status and the cost."""
    books = world.books
    cost = settle_repo(books, replace(world.place, time_ms=time_ms), identifier)
    return require_repo(books, identifier).status.name.lower(), cost


@pytest.mark.parametrize(("day", "status"), [(1, "ended"), (2, "running")])
def test_a_late_repo_whose_task_is_from_an_earlier_day_funds_no_other(day, status):
    world, old, _ = with_late_refinancing()
    leave(world, "carol", 16_000)
    assert retry(world, old, at(TODAY + day, 15))[0] == status


def test_a_late_repo_whose_task_is_parked_funds_no_other(break_task):
    world, old, new = with_late_refinancing()
    break_task(world, DueKind.REPO, new)
    until(world, 1, 15)
    leave(world, "carol", 16_000)
    until(world, 1, 16)
    assert statuses(world, old, new) == ["running", "pending"]


@pytest.mark.parametrize(("is_closed", "status"), [(False, "ended"), (True, "running")])
def test_a_late_repo_in_a_closed_register_funds_no_other(is_closed, status):
    world, old, _ = with_late_refinancing()
    if is_closed:
        announce(world, MANDATORY["split"])
    run(world, at(TODAY + 2, 0, 1))
    leave(world, "carol", 16_000)
    assert retry(world, old, at(TODAY + 2, 0, 2))[0] == status


def test_a_step_for_which_nobody_is_short_looks_for_no_funding():
    world, old, _ = with_late_refinancing()
    assert retry(world, old, at(TODAY + 1, 15)) == ("running", 8 + 8)
    freeze_for_all(world, BOND)
    assert retry(world, old, at(TODAY + 1, 15)) == ("running", 8)


# Valuations


@pytest.mark.parametrize("blocked_ms", [at(TODAY + 2, 15, 30), at(TODAY + 2, 16, ms=500)])
def test_the_grace_period_of_a_call_begins_again_while_the_money_is_blocked(blocked_ms):
    """The call was due by Wednesday's cut-off. The last valuation before it is at 16:00."""
    world = market()
    world.do(TERMS, *BOTH)
    called(world)
    run(world, blocked_ms - 1)
    freeze_for_all(world, CASH, blocked_ms)
    until(world, 2, 16)
    calls = [(each.amount, each.deadline_ms, each.is_overdue) for each in agreement(world).calls]
    assert calls == [(1_800, at(TODAY + 3, 16, ms=999), False)]


def test_a_missing_price_is_not_awaited_hourly_on_a_closed_day():
    world = market({"weekend": (2, 6)})
    world.do(replace(NO_CALLS, greatest_age=0), *BOTH)
    started(world, PLEDGED_REPO)
    until(world, 2)
    assert (bool(agreement(world).untold), agreement(world).next_ms) == (True, at(TODAY + 3, 14))


def test_collateral_that_a_reverse_split_has_rounded_away_needs_no_price():
    world = market()
    world.do(replace(NO_CALLS, greatest_age=0), *BOTH)
    identifier = started(world, asset=SHARE, units=6)
    reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 1, 7)))
    until(world, 1)
    assert (row(world, identifier).units, agreement(world).untold) == (0, "")


# Income and outturns


def test_income_is_collected_a_minute_after_the_issuer_has_begun_to_pay_in_batches():
    world = market(due_per_block=1)
    started(world)
    fund(world, announced(world, payment_day=TODAY + 1, calendar="TARGET"))
    run(world, at(TODAY + 1, 13))
    world.wait_until(at(TODAY + 1, 14, ms=1))
    run(world, at(TODAY + 1, 14, 2))
    assert world.free("alice", CASH) == 59_000 + 15_000


def test_a_closed_register_holds_back_no_income_of_its_own_record_date():
    world = market()
    identifier = started(world, asset=SHARE)
    announced(world, kind=ActionKind.DIVIDEND, asset=SHARE)
    announce(world, MANDATORY["split"])
    world.wait_until(at(TODAY + 1))
    assert not is_held_back(world.books, world.place, [row(world, identifier)])


@pytest.mark.parametrize("kind", [Kind.MERGER, Kind.SPIN_OFF])
def test_a_repos_outturns_return_without_their_holder_rules_after_an_amendment_has_listed_them(kind):
    world = market()
    identifier = started(world, asset=SHARE, units=70, end_day=TODAY + 1)
    reorganise(world, terms_of(kind, outturn(NEW_SHARE, 1)))
    amendment = replace(NO_CALLS, eligible=(*ELIGIBLE, Eligible(NEW_SHARE, NO_RATE)))
    world.do([amendment, SetHolderRules(account("csdc"), NEW_SHARE, required=("kyc",))], *BOTH, "csdc")
    until(world, 1)
    assert (statuses(world, identifier), world.free("alice", NEW_SHARE)) == (["ended"], 1_000)


def test_an_agreement_is_not_amended_while_the_register_of_an_outturn_is_closed():
    world = market()
    started(world, asset=SHARE, units=70)
    reorganise(world, MANDATORY["spin_off"])
    announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE))
    run(world, at(TODAY + 2, 0, 1))
    world.refuse("register_closed", NO_CALLS, *BOTH)


@pytest.mark.parametrize(
    ("new", "collateral"),
    [({SHARE: 100, NEW_SHARE: 0}, {SHARE: 100}), ({SHARE: 0, NEW_SHARE: 5}, {NEW_SHARE: 5}), ({}, {SHARE: 0})],
)
def test_an_outturn_of_no_units_is_no_collateral(new, collateral):
    world = market()
    world.do(made := repo(asset=SHARE), *BOTH)
    assert row(world, made.id).exchanging(SHARE, new).collateral == collateral


@pytest.mark.parametrize(
    ("money", "collateral", "owed"), [(CASH, {CASH: 70 * 300}, {}), (EURO, {SHARE: 0}, {("bob", SHARE): 70})]
)
def test_the_agreements_publishers_price_lapsing_rights_only_in_its_currency(money, collateral, owed):
    world = market()
    world.do(Define(EURO, AssetKind.MONEY, 2, account("icbc"), "Euro"), "icbc")
    quote(world, {f"{asset_text(SHARE)}/{asset_text(money)}": "3"})
    identifier = started(world, asset=SHARE, units=70)
    reorganise(world, replace(terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 1), price=price("0.07")), money=money))
    assert (row(world, identifier).collateral, debts(world)) == (collateral, owed)


def test_the_identifier_of_a_retired_piece_is_not_derived_again():
    world = market(retention_days=2)
    first = started(world, largest_piece=50, end_day=TODAY + 1)
    piece = derived_id(first, b"\1")
    world.pass_days(4.5)
    assert world.row(RepoRow, RepoRow.key(piece)) is None
    assert unused_id(world.books, first, b"\1") == derived_id(piece, b"\1")
