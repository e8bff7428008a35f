"""Which payments hold a later record date, and which rank before another (protocol/corporate-actions.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.conditions.reorganisations import Closure
from p2pledger.market.features.corporate_actions import record_dates, servicing
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.text.dates import day_text
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.bonds import bond
from tests.market.features.corporate_actions.open_trades import ALICE, CAROL, DAVE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, announced, fund, market, row_of
from tests.market.features.parties.customers import BROKER, owned, with_customer
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, SHARE, founded
from tests.market.trading import TODAY, at, calendar

RIGHTS = {"kind": ActionKind.RIGHTS, "asset": SHARE, "money": NEW_SHARE, "per": 1, "amount": 1}


def dividend(world, asset, day):
    """Announce and fund 0.03 for each unit."""
    dates = {"record_day": TODAY + day, "payment_day": TODAY + day + 1}
    fund(world, action := announced(world, kind=ActionKind.DIVIDEND, asset=asset, per=1, amount=3, **dates), 12_000)
    return action


def is_held(world, action):
    return row_of(world, action).status is ActionStatus.ANNOUNCED


# Held record dates


@pytest.mark.parametrize(("funding", "expected"), [(1_999, False), (2_000, True)])
def test_rights_whose_task_waits_in_a_backlog_hold_a_record_date_only_if_they_are_funded(funding, expected):
    world = with_outturns(founded(due_per_block=1))
    fund(world, announced(world, **RIGHTS, payment_day=TODAY + 2), funding)
    later = dividend(world, NEW_SHARE, 2)
    crowd(world, at(TODAY + 1, 12), 2)
    run_to(world, at(TODAY + 1, 1))
    world.wait_until(at(TODAY + 3))
    assert is_held(world, later) == expected


@pytest.mark.parametrize(("terms", "asset"), [(RIGHTS, NEW_SHARE), (AT_PAR, BOND)], ids=["rights", "redemption"])
def test_a_payment_that_has_reached_only_some_holders_holds_a_record_date(terms, asset):
    world = with_outturns(founded(due_per_block=1))
    world.do([Issue(each, holder, 1) for each in (SHARE, BOND) for holder in (DAVE, BROKER)], "issuer")
    fund(world, payment := announced(world, **terms))
    later = announce(world, terms_of(Kind.TENDER, outturn(CASH, 1), asset=asset), 1)
    while not row_of(world, payment).paid_to:
        world.wait_until(max(at(TODAY + 1), world.now_ms + 1))
    world.wait_until(at(TODAY + 2))
    assert is_held(world, later)


def test_a_redemption_that_could_not_be_drawn_holds_no_record_date():
    world, dates = founded(), {"cycleAnchorDateOfInterestPayment": day_text(TODAY + 3)}
    world.do(bond(**dates, maturityDate=day_text(TODAY + 3), dayCountConvention="A365"), "issuer", "csdc")
    later = announced(world, record_day=TODAY + 3, payment_day=TODAY + 4)
    run_to(world, at(TODAY + 3, 0, 1))
    world.wait_until(at(TODAY + 4))
    assert not is_held(world, later)


def test_held_rights_do_not_hold_a_record_date_before_their_payment():
    world = with_outturns(founded())
    announce(world, VOLUNTARY["tender"])
    rights = announced(world, **RIGHTS, record_day=TODAY + 1, payment_day=TODAY + 5)
    later = dividend(world, NEW_SHARE, 2)
    world.wait_until(at(TODAY + 3, 9))
    assert (is_held(world, rights), is_held(world, later)) == (True, False)


@pytest.mark.parametrize("following", ["dividend", "split"])
def test_the_target_of_a_seizure_that_a_conversion_defers_takes_part_in_the_next_action(following):
    world = with_outturns(founded(due_per_block=1))
    merger = announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 2)))
    if following == "split":
        announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE), 1)
    else:
        dividend(world, NEW_SHARE, 1)
    carry_out(world, merger, Step.CHECK)
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=SHARE, quantity=100, target=DAVE)
    world.do(seizure, "regulator", "court")
    world.set_parameters(due_per_block=1_024)
    world.wait_until(at(TODAY + 2))
    run_to(world, at(TODAY + 2, 1))
    assert (world.free("dave", NEW_SHARE), world.free("dave", CASH)) == (
        (400, 0) if following == "split" else (200, 600)
    )
    assert not any(world.books.rows(Closure))


def test_a_block_ends_only_as_many_record_dates_as_its_limit_allows(monkeypatch):
    monkeypatch.setattr(record_dates, "MAX_STEPS", 1)
    world = market()
    actions = [dividend(world, asset, 0) for asset in (SHARE, BOND)]
    world.wait_until(at(TODAY + 1))
    assert sorted(is_held(world, each) for each in actions) == [False, True]


def test_the_five_minutes_of_a_split_are_no_outage_that_would_bring_a_grace_period():
    """The issuer has no cash for the fractions."""
    world = founded()
    split = announce(world, MANDATORY["reverse_split"])
    assert (carry_out(world, split).lapsed, world.now_ms < at(TODAY + 1, 0, 6)) == ("not funded in CNY@ICBC", True)


# Ranks and shares


@pytest.mark.parametrize(("interest_day", "paid"), [(31, 0), (32, 30_000)])
def test_an_instalment_whose_30_days_end_leaves_money_only_for_interest_that_is_due(interest_day, paid):
    world = founded()
    instalment = announced(world, kind=ActionKind.AMORTISATION)
    announced(world, payment_day=TODAY + interest_day)
    world.do(Issue(CASH, ISSUER, 30_000), "icbc")
    run_to(world, at(TODAY + 31, 1))
    assert row_of(world, instalment).paid == paid


def test_a_dividend_has_no_rank_among_a_bonds_debts():
    world = founded()
    action = announced(world, kind=ActionKind.DIVIDEND)
    announced(world, payment_day=TODAY + 2)
    world.do(Issue(CASH, ISSUER, 30_000), "icbc")
    run_to(world, at(TODAY + 31, 1))
    assert row_of(world, action).paid == 30_000


def test_holders_share_the_funding_of_a_redemption_whose_entitlements_exceed_64_bits():
    world = market()
    action = announced(world, kind=ActionKind.REDEMPTION, per=1, amount=U64_MAX // 100)
    run_to(world, at(TODAY + 31, 1))
    assert (row_of(world, action).paid, world.free("alice", CASH)) == (100_000, 100_000)


def test_the_issuers_bonds_at_a_broker_earn_interest():
    world = with_customer(market())
    world.do(Allocate(BROKER, CAROL, ISSUER, BOND, 100), "broker")
    fund(world, announced(world))
    run_to(world, at(TODAY + 1, 1))
    assert owned(world, CASH, ISSUER) == 1_500


@pytest.mark.parametrize(
    ("terms", "funding", "bonds", "paid"),
    [({}, 1, 500, 0), (AT_PAR, 25_000, 0, 25_000), (AT_PAR, 24_999, 0, 20_000)],
    ids=["unfunded interest", "a funded redemption", "an underfunded redemption"],
)
def test_only_a_redemption_that_lacks_funding_cancels_the_issuers_own_bonds_unpaid(terms, funding, bonds, paid):
    world = market()
    world.do(Issue(BOND, ISSUER, 500), "issuer")
    fund(world, action := announced(world, **terms), funding)
    run_to(world, at(TODAY + 1, 1))
    assert (world.free("issuer", BOND), row_of(world, action).paid) == (bonds, paid)


def test_a_payment_keeps_its_time_if_the_settlement_time_of_its_calendar_changes():
    world = market()
    world.do(calendar(), "operator")
    fund(world, action := announced(world, calendar="TARGET"))
    world.do(calendar(settlement=15 * 60), "operator")
    run_to(world, at(TODAY + 1, 16))
    assert row_of(world, action).ended_ms == at(TODAY + 1, 14)


def test_a_task_pays_at_most_one_batch_of_holders(monkeypatch):
    """Each batch costs the block's whole budget, so the second holder waits for the next block."""
    monkeypatch.setattr(servicing, "_PIECE", 1)
    world = market(due_per_block=4)
    fund(world, action := announced(world, payment_day=TODAY + 2))
    run_to(world, at(TODAY + 1, 1))
    world.wait_until(at(TODAY + 2))
    assert row_of(world, action).paid == 15_000
