"""Record dates that a backlog, a grace period or another event delays (docs/reference/protocol/corporate-actions.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.conditions.late_seizures import seizures_in
from p2pledger.market.features.corporate_actions import register_closure
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.netting.reorganisation import is_in_cycle
from p2pledger.market.holdings.due import DueKind, Postponed
from p2pledger.primitives.chain.transactions import Issue, Lock, Transfer
from p2pledger.primitives.market.actions import ActionKind, FundAction, WithdrawAction
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.authority import by_authority
from tests.market.features.ballots import ballots
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, CAROL, DAVE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    price,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, fund, market, row_of
from tests.market.features.netting import house
from tests.market.features.parties.customers import BROKER, owned, with_customer
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.interplay.two_registers import SECOND
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, leg, matched, offer

RECORD_MS = at(TODAY + 1)
"""The end of today."""
EXERCISE = terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 1, 2), price=price("0.10"))
CONVERSION = terms_of(Kind.CONVERSION, outturn(NEW_SHARE, 1), asset=BOND)
RIGHTS_SPLIT = terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE)
RIGHTS = {"kind": ActionKind.RIGHTS, "asset": SHARE, "money": NEW_SHARE, "per": 1, "amount": 1}


def dividend(world, asset, day):
    """Announce and fund 0.03 for each share."""
    dates = {"record_day": TODAY + day, "payment_day": TODAY + day + 1}
    fund(world, action := announced(world, kind=ActionKind.DIVIDEND, asset=asset, per=1, amount=3, **dates), 12_000)
    return action


def seize(world, at_ms=None, target=DAVE, **scope):
    world.do(by_authority(power=Power.FORCED_TRANSFER, target=target, **scope), "regulator", "court", at_ms=at_ms)


def in_backlog(terms, **settings):
    """Announce for today. Other tasks take the first blocks after the record date."""
    world = with_outturns(founded(due_per_block=1, **settings))
    crowd(world, RECORD_MS - 1, 2)
    return world, announce(world, terms)


def finish(world, terms):
    """Let the rest of a reorganisation run with the usual budget."""
    world.set_parameters(due_per_block=1_024)
    return carry_out(world, terms)


# The first millisecond after a record date


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "action_closed")])
def test_elections_end_with_the_record_date_although_their_task_waits(ms, expected):
    world, tender = in_backlog(VOLUNTARY["tender"])
    assert world.judged(Elect(ALICE, tender.id, SHARE, 100), "alice", at_ms=RECORD_MS + ms)[0] == expected


@pytest.mark.parametrize(("ms", "subscribed"), [(-1, 0), (0, 49)])
def test_a_seizure_only_reduces_an_election_from_the_end_of_its_record_date_on(ms, subscribed):
    world, exercise = in_backlog(EXERCISE)
    world.do(Elect(ALICE, exercise.id, SHARE, 100), "alice")
    seize(world, RECORD_MS + ms, account=ALICE, asset=SHARE, quantity=901)
    finish(world, exercise)
    assert world.free("alice", NEW_SHARE) == subscribed


@pytest.mark.parametrize(("version", "subscribed"), [(5, 0), (6, 50)])
def test_from_version_6_a_freeze_of_subscription_money_after_the_record_date_voids_no_election(version, subscribed):
    world, exercise = in_backlog(EXERCISE, rules_version=version)
    world.do(Elect(ALICE, exercise.id, SHARE, 100), "alice")
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=CASH), "regulator", "court", at_ms=RECORD_MS)
    finish(world, exercise)
    assert world.holding("alice", NEW_SHARE).total == subscribed


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "action_closed")])
def test_a_held_dividend_cannot_be_withdrawn_from_the_end_of_its_record_date_on(ms, expected):
    world = with_outturns(founded())
    announce(world, CONVERSION)
    withdrawal = WithdrawAction(dividend(world, NEW_SHARE, 1).id)
    assert world.judged(withdrawal, "issuer", "csdc", at_ms=at(TODAY + 2, ms=ms))[0] == expected


# Seizures in a closed register


@pytest.mark.parametrize(("ms", "alices", "issuers"), [(-1, 2_970, 0), (0, 3_000, 180)])
def test_an_omnibus_account_is_recorded_as_it_was_before_a_seizure_after_the_record_date(ms, alices, issuers):
    """A tender's grace period holds the dividend. The broker has 40 shares for Carol, and 60 for the issuer.

    The order moves 10 of Alice's shares to the broker.
    """
    world = with_customer(market())
    shares = [Allocate(BROKER, b"", customer, SHARE, units) for customer, units in ((CAROL, 40), (ISSUER, 60))]
    world.do([Issue(SHARE, BROKER, 100), *shares], "issuer", "broker")
    announce(world, VOLUNTARY["tender"])
    dividend(world, SHARE, 1)
    world.wait_until(at(TODAY + 1, 23, 30))
    seize(world, at(TODAY + 2, ms=ms), account=ALICE, asset=SHARE, quantity=10, target=BROKER)
    run_to(world, at(TODAY + 2, 1))
    assert (world.free("alice", CASH) - 50_000, owned(world, CASH, ISSUER)) == (alices, issuers)
    assert not seizures_in(world.books, SHARE)


def in_grace_for_funding(kind):
    """Each share brings two new ones, which the issuer lacks until ``complete``."""
    world = with_outturns(founded())
    world.do(Transfer(ISSUER, DAVE, NEW_SHARE, 1_000_000), "issuer")
    return world, announce(world, terms_of(kind, outturn(NEW_SHARE, 2)))


def complete(world, terms):
    world.do(Transfer(DAVE, ISSUER, NEW_SHARE, 4_000), "dave")
    assert carry_out(world, terms).lapsed == ""


def test_the_target_of_a_late_seizure_returns_the_spin_off_and_keeps_its_other_units():
    world, spin_off = in_grace_for_funding(Kind.SPIN_OFF)
    world.wait_until(at(TODAY + 1, 9))
    seize(world, account=ALICE, asset=SHARE, quantity=70)
    complete(world, spin_off)
    assert (world.free("alice", NEW_SHARE), world.free("dave", NEW_SHARE)) == (2_000, 996_000)


def test_a_late_seizure_takes_the_outturns_of_a_merger_but_not_their_earlier_dividend():
    """The issuer lacks the cash of the merger, until it is issued in the grace period."""
    world = with_outturns(founded())
    merger = announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 2), outturn(CASH, 50)))
    dividend(world, NEW_SHARE, 1)
    world.wait_until(at(TODAY + 2, 9))
    seize(world, account=ALICE, asset=SHARE, quantity=70)
    world.do(Issue(CASH, ISSUER, 12_000), "icbc")
    carry_out(world, merger)
    run_to(world, at(TODAY + 2, 11))
    assert (world.free("dave", NEW_SHARE), world.free("dave", CASH)) == (140, 70 * 5_000)
    assert world.free("alice", CASH) == 50_000 + 930 * 5_000 + 2_000 * 3


# Rights


def test_a_held_dividend_on_rights_does_not_hold_up_their_later_distribution():
    world = with_outturns(founded())
    announce(world, CONVERSION)
    held = dividend(world, NEW_SHARE, 1)
    fund(world, rights := announced(world, **RIGHTS, record_day=TODAY + 2, payment_day=TODAY + 4), 2_000)
    world.wait_until(at(TODAY + 3, 9))
    assert (row_of(world, held).status, row_of(world, rights).status) == (ActionStatus.ANNOUNCED, ActionStatus.RECORDED)


def test_a_payment_of_rights_stops_holding_a_record_date_when_a_closed_day_moves_it_past_that():
    world = with_outturns(founded())
    world.do(calendar(), "operator")
    fund(world, announced(world, **RIGHTS, calendar="TARGET"), 2_000)
    held = dividend(world, NEW_SHARE, 1)
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 1, "typhoon"), "operator")
    world.wait_until(at(TODAY + 2))
    run_to(world, at(TODAY + 2, 1))
    assert (row_of(world, held).status, world.free("alice", NEW_SHARE)) == (ActionStatus.PAID, 0)


def test_a_split_of_rights_waits_for_their_payment_if_it_is_funded_before_the_conversion():
    world = with_outturns(founded(due_per_block=1))
    world.do([Transfer(CAROL, each, SHARE, 1) for each in (BOB, DAVE, BROKER)], "carol")
    rights = announced(world, **RIGHTS)
    split = announce(world, RIGHTS_SPLIT, 1)
    run_to(world, at(TODAY + 2, 0, 4))
    world.do(FundAction(rights.id, NEW_SHARE, 2_000), "issuer", at_ms=at(TODAY + 2, 0, 5))
    assert carry_out(world, split, Step.CHECK).waits > 0
    assert (finish(world, split).lapsed, world.free("alice", NEW_SHARE)) == ("", 2_000)


# Earlier work


def test_a_merger_waits_without_limit_until_a_withdrawn_tender_has_returned_its_elections(monkeypatch):
    monkeypatch.setattr(register_closure, "_MAX_WAITS", 0)
    world = with_outturns(founded(due_per_block=1))
    tender = announce(world, VOLUNTARY["tender"])
    merger = announce(world, MANDATORY["cash_merger"], 1)
    elections = [Elect(each, tender.id, SHARE, 100) for each in (ALICE, CAROL)]
    world.do([*elections, WithdrawAction(tender.id)], "alice", "carol", "issuer", "csdc")
    world.wait_until(at(TODAY + 2))
    carry_out(world, merger, Step.CHECK)
    assert require_reorganisation(world.books, tender.id).step is Step.ENDED
    assert (finish(world, merger).lapsed, world.free("alice", CASH)) == ("", 300_000)


def test_a_tender_does_not_wait_for_a_withdrawn_one():
    world = with_outturns(founded(due_per_block=1))
    first, second = announce(world, VOLUNTARY["tender"]), announce(world, VOLUNTARY["tender"], 1)
    elections = [Elect(each, first.id, SHARE, 100) for each in (ALICE, CAROL)]
    world.do([*elections, WithdrawAction(first.id)], "alice", "carol", "issuer", "csdc")
    world.wait_until(at(TODAY + 2))
    assert carry_out(world, second, Step.CHECK).waits == 0


def test_a_merger_waits_for_a_cycle_that_is_closing_over_its_security():
    world = house.house(due_per_block=1, alice={BOND: 10}, bob={CASH: 1_000}, issuer={CASH: 20_100})
    merger = announce(world, terms_of(Kind.MERGER, outturn(CASH, "0.1"), asset=BOND))
    trade = house.trade(world, "alice", "bob")
    while not is_in_cycle(world.books, BOND):
        world.wait_until(max(house.CLOSE_MS, world.now_ms + 1))
    world.wait_until(RECORD_MS + 1)
    carry_out(world, merger, Step.CHECK)
    assert house.is_settled(world, trade)
    assert (finish(world, merger).lapsed, world.free("bob", CASH)) == ("", 100)


@pytest.mark.parametrize("count", [2, 3])
def test_more_postponed_trades_than_a_page_all_resume(count, monkeypatch):
    monkeypatch.setattr(register_closure, "_RESUME_PAGE", 2)
    world = founded(due_per_block=1)
    split = announce(world, MANDATORY["split"])
    for _ in range(count):
        matched(world, [leg("alice", "bob", SHARE, 1)], settle_day=TODAY + 2)
    world.wait_until(at(TODAY + 3))
    carry_out(world, split, Step.FUND)
    assert sum(1 for _ in world.books.rows(Postponed)) >= count
    run_to(world, at(TODAY + 3, 1))
    assert world.free("bob", SHARE) == 2 * count


# Votes


@pytest.mark.parametrize(
    ("second", "votes"),
    [({}, 1_007), ({"decimals": 2}, 1_000), ({"issuer": account("dealer")}, 1_000)],
    ids=["the same share", "other decimals", "another issuer"],
)
def test_a_vote_counts_a_second_register_only_if_it_holds_the_same_share(second, votes):
    world = founded()
    world.do(replace(SECOND, **second), "issuer", "dealer", "ccdc")
    world.do(Issue(SECOND.asset, ALICE, 7), "issuer", "dealer")
    assert ballots.votes_of(world, ballots.opened(world), "alice") == [votes]


def test_locked_units_that_outlive_their_redemption_have_no_vote():
    world = market(due_per_block=1)
    world.do(Lock(ALICE, SHARE, 400, BOB), "alice")
    vote = ballots.call(world, record_day=TODAY + 1)
    fund(world, announced(world, **AT_PAR, asset=SHARE), 20_000)
    run_to(world, at(TODAY + 1, 23))
    world.do(offer("bob", gives=CASH, takes=BOND, expires_ms=at(TODAY + 2, ms=-2)), "bob")
    world.wait_until(at(TODAY + 2))
    assert scheduled(world, DueKind.RECORD_HOLDERS) == []
    run_to(world, at(TODAY + 2, 1))
    assert (ballots.shown(world, vote).status, ballots.votes_of(world, vote, "alice")) == ("open", [0])


# Pages of other business


@pytest.mark.parametrize("others", [31, 32])
def test_a_split_finds_an_offer_after_a_whole_page_of_offers_in_other_assets(others):
    """Version 5 has no index by asset. A block with a budget of 1 reads 32 offers."""
    world = founded(rules_version=5, due_per_block=1)
    *first, last = sorted((offer(expires_ms=at(TODAY + 2)) for _ in range(others + 1)), key=lambda each: each.id)
    world.do([*first, replace(last, gives=SHARE)], "alice")
    assert carry_out(world, announce(world, MANDATORY["split"])).lapsed == ""
    assert (world.free("alice", SHARE), world.free("alice", BOND)) == (2_000, 1_000 - others)
