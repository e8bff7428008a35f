"""The events of a security take effect in the order of their dates, however late they run."""

from copy import copy
from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.market.features.corporate_actions import event_order, record_dates
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.holdings.due import Postponed, next_due_ms
from p2pledger.primitives.chain.transactions import Issue, Lock, Transfer
from p2pledger.primitives.market.actions import ActionKind, FundAction, WithdrawAction
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.ballots import ballots
from tests.market.features.cap_table import company as cap_table
from tests.market.features.corporate_actions import bonds, encumbered
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    Kind,
    announce,
    outturn,
    price,
    terms_of,
    with_outturns,
)
from tests.market.features.obligations.obligations import owed
from tests.market.features.orders.stops import stopped
from tests.market.interplay.delays import DELAYS, Faults, delay, funded, retry_all, run_to
from tests.market.interplay.linked_events import (
    ALICE,
    BOB,
    CAROL,
    CONVERSION,
    COUPONS,
    ISSUER,
    MERGER,
    cash,
    gains,
    market,
    tasks,
    trade,
)
from tests.market.market_world import BOND, CASH, SHARE, founded
from tests.market.trading import TODAY, at, salt


@pytest.mark.slow
@pytest.mark.parametrize("how", DELAYS)
@pytest.mark.parametrize("due_per_block", [2, 1_024])
def test_a_chain_of_events_in_three_securities(how, due_per_block):
    world = market(due_per_block=due_per_block)
    before = cash(world, "alice")
    world.do(Issue(SHARE, ISSUER, 1_000), "issuer")
    conversion = announce(world, terms_of(Kind.CONVERSION, outturn(SHARE, 1), asset=BOND))
    world.do(Elect(ALICE, conversion.id, BOND, 1_000), "alice")
    funded(world, SHARE, TODAY + 1, amount=1, funding=10_000)
    announce(world, MERGER, days=1)
    funded(world, NEW_SHARE, TODAY + 1, amount=1, funding=1_000_000)  # It precedes the merger of the same date.
    announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 3), asset=NEW_SHARE), days=2)
    funded(world, NEW_SHARE, TODAY + 3, amount=2)
    delay(world, how, at(TODAY, 20), at(TODAY + 4, 9))
    run_to(world, at(TODAY + 8))
    assert (world.free("alice", NEW_SHARE), gains(world, before, "alice")) == (6_000, [2_000 + 12_000])


def test_neither_a_transfer_nor_a_later_settlement_changes_the_holders_of_a_held_record_date(monkeypatch):
    world = market()
    faults = Faults(monkeypatch, world)
    world.do(Issue(NEW_SHARE, ALICE, 100), "issuer")
    faults.park(announce(world, MERGER), Step.COUNT_POSITIONS)
    vote = ballots.call(world, assets=(NEW_SHARE,), record_day=TODAY + 1, closes_ms=at(TODAY + 9))
    trade(world, NEW_SHARE, 50, TODAY + 2)
    run_to(world, at(TODAY + 1, 12))
    world.do(Transfer(ALICE, BOB, NEW_SHARE, 1), "alice")
    run_to(world, at(TODAY + 3, 12))
    world.refuse("register_closed", Transfer(ALICE, BOB, NEW_SHARE, 1), "alice")
    faults.repair()
    assert ballots.votes_of(world, vote, "alice", "bob", "carol") == [1_099, 1, 1_000]
    assert world.free("bob", NEW_SHARE) == 51


@pytest.mark.quick_cases("stop")
@pytest.mark.parametrize("how", DELAYS)
def test_a_trade_in_a_merged_share_claims_the_successors_dividend(how):
    world = market()
    before = cash(world, "alice", "bob")
    trade(world, SHARE, 100, TODAY + 3)
    announce(world, MERGER)
    funded(world, NEW_SHARE, TODAY + 1)
    delay(world, how, at(TODAY, 20), at(TODAY + 4, 9))
    run_to(world, at(TODAY + 9))
    assert gains(world, before, "alice", "bob") == [4_500, 500]


@pytest.mark.slow
@pytest.mark.parametrize("how", DELAYS)
@pytest.mark.parametrize("kinds", ["split", "merger", "merger and split"])
def test_a_repo_passes_on_income_that_has_waited_for_reorganisations(how, kinds):
    world, asset = market(), NEW_SHARE if "merger" in kinds else SHARE
    agreement = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(SHARE, NO_RATE),), (encumbered.AUDITOR,), 30)
    repo = OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, SHARE, 100, CASH)
    world.do([encumbered.price(0, "2"), agreement, repo], "alice", "bob", "auditor")
    run_to(world, at(TODAY, 19))
    before = cash(world, "alice", "bob")
    if "merger" in kinds:
        announce(world, MERGER)
    if "split" in kinds:
        announce(world, terms_of(Kind.SPLIT, outturn(asset, 2), asset=asset), days=1)
    funded(world, asset, TODAY + 2, amount=1)
    delay(world, how, at(TODAY, 20), at(TODAY + 3, 9))
    run_to(world, at(TODAY + 9))
    assert gains(world, before, "alice", "bob") == [2_000 if "split" in kinds else 1_000, 0]


@pytest.mark.quick_cases("stop")
@pytest.mark.parametrize("how", DELAYS)
def test_a_debt_in_a_merged_share_claims_the_successors_dividend(how):
    world = market()
    before = cash(world, "bob", "alice")
    owed(world, (BOB, ALICE, 100), asset=SHARE)
    announce(world, MERGER)
    funded(world, NEW_SHARE, TODAY + 1)
    delay(world, how, at(TODAY, 20), at(TODAY + 3, 9))
    run_to(world, at(TODAY + 7))
    assert gains(world, before, "bob", "alice") == [-500, 5_500]


@pytest.mark.parametrize("how", DELAYS)
def test_rights_are_delivered_before_a_later_record_date_of_the_rights(how):
    world = market()
    before = cash(world, "alice")
    funded(world, SHARE, TODAY, ActionKind.RIGHTS, amount=1, money=NEW_SHARE, funding=2_000)
    funded(world, NEW_SHARE, TODAY + 2)
    delay(world, how, at(TODAY, 20), at(TODAY + 3, 9))
    run_to(world, at(TODAY + 5))
    assert gains(world, before, "alice") == [5_000]


def test_rights_that_the_issuer_has_not_funded_hold_nothing_up():
    world = market()
    funded(world, SHARE, TODAY, ActionKind.RIGHTS, amount=1, money=NEW_SHARE, funding=0)
    dividend = funded(world, NEW_SHARE, TODAY + 2)
    split = announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE), days=3)
    delay(world, "outage", at(TODAY, 20), at(TODAY + 4, 9))
    assert require_action(world.books, dividend.id).status is ActionStatus.PAID
    assert "has not been paid" in require_reorganisation(world.books, split.id).lapsed
    world.do(Transfer(ISSUER, BOB, NEW_SHARE, 1), "issuer")


@pytest.mark.parametrize("how", DELAYS)
def test_a_called_bond_earns_no_later_coupon_even_if_it_is_encumbered(how):
    world = market()
    before = cash(world, "alice")
    world.do(Lock(ALICE, BOND, 400, BOB), "alice")
    funded(world, BOND, TODAY, ActionKind.REDEMPTION, amount=100, funding=200_000)
    funded(world, BOND, TODAY + 2, ActionKind.INTEREST, funding=10_000)
    delay(world, how, at(TODAY, 20), at(TODAY + 3, 9))
    run_to(world, at(TODAY + 5))
    assert gains(world, before, "alice") == [60_000]


@pytest.mark.quick_cases("outage")
@pytest.mark.parametrize("how", DELAYS)
def test_a_serviced_bond_keeps_its_record_dates(how):
    """Three coupons of 1.00 for 1,000 bonds. Alice converts on the record date of the second."""
    world = market()
    before = cash(world, "alice", "bob", "carol")
    world.do(bonds.bond(**COUPONS, dayCountConvention="A360"), "issuer", "csdc")
    conversion = announce(world, CONVERSION, days=2)
    world.do(Elect(ALICE, conversion.id, BOND, 1_000), "alice")
    delay(world, how, at(TODAY, 20), at(TODAY + 3, 9))
    run_to(world, at(TODAY + 3, 11))
    world.do(Transfer(BOB, CAROL, BOND, 1_000), "bob")
    run_to(world, at(TODAY + 5))
    assert gains(world, before, "alice", "bob", "carol") == [200, 200, 360_100]
    assert world.free("alice", NEW_SHARE) == 5_000


@pytest.mark.quick_cases("stop")
@pytest.mark.parametrize("how", DELAYS)
def test_an_election_to_convert_precedes_the_maturity_of_a_serviced_bond(how):
    world = market()
    before = cash(world, "alice", "bob")
    world.do(bonds.bond(**COUPONS, dayCountConvention="A360"), "issuer", "csdc")
    conversion = announce(world, CONVERSION, days=3)
    world.do(Elect(ALICE, conversion.id, BOND, 1_000), "alice")
    delay(world, how, at(TODAY, 20), at(TODAY + 6, 9))
    run_to(world, at(TODAY + 9))
    assert (world.free("alice", NEW_SHARE), gains(world, before, "alice", "bob")) == (5_000, [300, 360_300])


@pytest.mark.quick_cases("stop")
@pytest.mark.parametrize("how", DELAYS[1:])
def test_holders_can_exercise_rights_that_a_delay_has_delivered_after_their_deadline(how):
    """The rights are ``BOND``. The shares that they buy earn a dividend whose record date has passed too."""
    world = market()
    world.do(Issue(BOND, ISSUER, 2_000), "issuer")
    funded(world, SHARE, TODAY, ActionKind.RIGHTS, amount=1, money=BOND, funding=2_000)
    exercise = announce(world, terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 1), asset=BOND, price=price("0.01")), days=2)
    funded(world, NEW_SHARE, TODAY + 3)
    world.do(Issue(CASH, CAROL, 1_000), "icbc")
    before = cash(world, "carol")
    delay(world, how, at(TODAY, 20), at(TODAY + 4, 9))
    assert [line.deadline_ms for line in tasks(world, "carol") if line.what == "elect"] == [at(TODAY + 5)]
    world.refuse("register_closed", Transfer(CAROL, BOB, BOND, 1), "carol")
    world.do(Elect(CAROL, exercise.id, BOND, 1_000), "carol")
    run_to(world, at(TODAY + 5, 1))
    world.refuse("action_closed", Elect(ALICE, exercise.id, BOND, 1), "alice")
    assert (world.free("carol", NEW_SHARE), gains(world, before, "carol")) == (1_000, [5_000 - 1_000])
    assert require_reorganisation(world.books, exercise.id).terms == exercise


def test_options_are_exercised_after_a_stop_before_a_merger_that_precedes_a_dividend():
    world = with_outturns(cap_table.company())
    world.do(replace(cap_table.GRANT, start_day=TODAY - 366), "issuer")
    announce(world, MERGER, days=10)
    funded(world, NEW_SHARE, TODAY + 11)
    delay(world, "stop", at(TODAY + 10, 12), at(TODAY + 12, 9))
    before = cash(world, "bob")
    assert [line.deadline_ms for line in tasks(world, "bob") if line.what == "exercise_options"] == [at(TODAY + 13)]
    world.do(ExerciseOptions(SHARE, "EC-1", 100), "bob")
    run_to(world, at(TODAY + 16))
    assert (world.free("bob", NEW_SHARE), gains(world, before, "bob")) == (100, [500 - 2_500])


def test_an_issuer_has_an_hour_after_a_stop_to_fund_a_merger():
    world = founded()
    merger = announce(world, MANDATORY["cash_merger"])
    delay(world, "stop", at(TODAY, 20), at(TODAY + 1, 9))
    world.refuse("action_closed", WithdrawAction(merger.id), "issuer", "csdc")
    world.do([Issue(CASH, ISSUER, 500_000), FundAction(merger.id, CASH, 500_000)], "icbc", "issuer")
    run_to(world, at(TODAY + 1, 11))
    assert require_action(world.books, merger.id).status is ActionStatus.PAID


def test_a_held_action_cannot_be_withdrawn():
    world = market()
    announce(world, MERGER)
    dividend = funded(world, NEW_SHARE, TODAY + 1)
    later = funded(world, NEW_SHARE, TODAY + 7, funding=0)
    stopped(world, at(TODAY + 3))
    run_to(world, at(TODAY + 2, 9))
    world.refuse("action_closed", WithdrawAction(dividend.id), "issuer", "csdc")
    world.do(WithdrawAction(later.id), "issuer", "csdc")


def test_a_register_that_cannot_be_closed_for_a_parked_record_date_is_not_half_closed(monkeypatch):
    world = market()
    funded(world, SHARE, TODAY)

    def faulty(*_):
        raise KeyError("an injected fault")

    world.may_fault = True
    monkeypatch.setattr(record_dates, "record_former_holders", faulty)
    monkeypatch.setattr(event_order, "set_asset_flag", faulty)
    run_to(world, at(TODAY + 2))
    assert not any(world.books.rows(Closure))
    world.do(Transfer(ALICE, BOB, SHARE, 1), "alice")


@pytest.mark.quick_cases("retry")
@pytest.mark.parametrize("remedy", ["retry", "withdraw"])
def test_a_parked_record_date_keeps_its_holders_and_its_turn(monkeypatch, remedy):
    world = market()
    before = cash(world, "alice")
    dividend, other = funded(world, SHARE, TODAY), funded(world, BOND, TODAY, funding=10_000)
    announce(world, MANDATORY["split"], days=1)
    take_effect, world.may_fault = record_dates._take_effect, True

    def faulty(books, place, identifier, row):
        if identifier == dividend.id:
            raise KeyError("an injected fault")
        return take_effect(books, place, identifier, row)

    monkeypatch.setattr(record_dates, "_take_effect", faulty)
    run_to(world, at(TODAY + 3))
    world.refuse("register_closed", Transfer(ALICE, BOB, SHARE, 1), "alice")
    assert (require_action(world.books, other.id).status, world.free("alice", SHARE)) == (ActionStatus.PAID, 1_000)
    if remedy == "retry":
        monkeypatch.undo()
        retry_all(world)
    else:
        world.do(WithdrawAction(dividend.id), "issuer", "csdc")
    run_to(world, at(TODAY + 4))
    assert (world.free("alice", SHARE), gains(world, before, "alice")) == (2_000, [5_000 + 5_000 * (remedy == "retry")])
    world.do(Transfer(ALICE, BOB, SHARE, 1), "alice")


@pytest.mark.slow
def test_every_block_of_late_events_under_version_5_is_a_good_place_for_the_upgrade():
    """A merger, a split of its successor, a dividend that waits for both, and a trade whose task is postponed."""
    world = market(due_per_block=3)
    world.rules_version, world.witnessed, before = 5, False, cash(world, "alice", "bob", "carol")
    trade(world, SHARE, 100, TODAY + 3)
    announce(world, MERGER)
    split = announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE), days=1)
    funded(world, NEW_SHARE, TODAY + 2, amount=1)
    world.wait_until(at(TODAY + 4, 1))
    while require_reorganisation(world.books, split.id).step is not Step.ENDED:
        upgraded = copy(world)
        upgraded.rules_version = 6
        run_to(upgraded, at(TODAY + 8))
        assert [upgraded.free(name, NEW_SHARE) for name in ("alice", "bob", "carol")] == [1_800, 200, 2_000]
        assert gains(upgraded, before, "alice", "bob", "carol") == [1_800, 200, 2_000]
        assert not any(upgraded.books.rows(Postponed))
        world.wait_until(max(next_due_ms(world.version), world.now_ms + 1))
