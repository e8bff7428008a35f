"""Claims, penalties and credit of trades that a corporate action overtakes (docs/reference/protocol/settlement.md).

Alice and Carol have 1,000 shares each, and Alice and Bob 1,000 bonds. All three have 500.00.
"""

from copy import copy
from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.market.features.settlement.actions.late_sides import first_missed
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.features.settlement.rows import Processing, legs_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.authority import by_authority
from tests.market.credit_world import lines_of
from tests.market.features.corporate_actions.open_contracts import forward
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, CAROL, DAVE, SSE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, announced, fund, market
from tests.market.features.netting import house
from tests.market.features.obligations.obligations import debts
from tests.market.features.parties.customers import owned, with_customer
from tests.market.features.settlement import fails, sides
from tests.market.features.settlement.market_claims import claims, dividend, sold
from tests.market.features.settlement.places import send
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, dvp, instruct, leg, matched, settle, state

BOND_BONUS = terms_of(Kind.STOCK_DIVIDEND, outturn(BOND, 1), asset=BOND)


def deliveries(world, trade):
    return [(each.asset, each.amount) for each in legs_of(world.books, trade)]


# Late sides


@pytest.mark.parametrize(("trade_day", "units"), [(0, 20), (1, 10)])
def test_a_trade_date_is_compared_with_a_record_date_that_ends_after_midnight_utc(trade_day, units):
    world = founded()
    world.do(calendar(utc_offset_minutes=-300), "operator", at_ms=at(TODAY, 9))
    reorganise(world, replace(MANDATORY["split"], calendar="TARGET"))
    terms = {"asset": SHARE, "quantity": 10, "trade_day": TODAY + trade_day}
    world.do([sale := sides.sale(**terms), sides.purchase(**terms)], "alice", "bob")
    assert deliveries(world, sale.id)[0] == (SHARE, units)


@pytest.mark.parametrize(("assets", "named"), [((SHARE, BOND), "split"), ((BOND, SHARE), "stock dividend")])
def test_a_late_trade_in_two_securities_is_refused_for_the_reorganisation_of_its_first_leg(assets, named):
    world = founded()
    for terms in [announce(world, each) for each in (MANDATORY["split"], BOND_BONUS)]:
        carry_out(world, terms)
    made = instruct("alice", [leg("alice", "bob", asset, 10) for asset in assets], "bob", settle_day=TODAY + 2)
    assert world.refuse("bad_value_date", made, "alice").startswith(f"leg 0: traded before the {named}")
    assert first_missed(world.books, assets, TODAY)[1].asset == assets[0]


def test_each_transformation_of_one_date_gives_the_former_legs_a_period_of_their_own():
    world = founded()
    trade = matched(world, [leg("alice", "bob", asset, 10) for asset in (SHARE, BOND)], settle_day=TODAY + 2)
    for terms in [announce(world, each) for each in (MANDATORY["split"], BOND_BONUS)]:
        carry_out(world, terms)
    assert deliveries(world, trade) == [(SHARE, 20), (BOND, 20)]
    assert state(world, trade).transformed_ms == at(TODAY + 1, ms=1)


def test_a_late_sale_of_rights_that_were_free_to_exercise_delivers_their_shares():
    world = with_outturns(founded())
    reorganise(world, terms_of(Kind.EXERCISE, outturn(NEW_SHARE, 1, 2)))
    terms = {"asset": SHARE, "quantity": 10}
    world.do([sale := sides.sale(**terms), sides.purchase(**terms)], "alice", "bob")
    assert deliveries(world, sale.id) == [(NEW_SHARE, 5), (CASH, 700)]


# Market claims


@pytest.mark.parametrize(("record_day", "bought"), [(0, 10), (1, 0)])
def test_a_delayed_sale_settles_after_the_cut_off_only_to_avoid_a_claim_on_rights(record_day, bought):
    """A tender for the rights ends tonight. Without the outage the sale would have settled at 14:00."""
    world, dates = with_outturns(founded()), {"record_day": TODAY + record_day, "payment_day": TODAY + 2}
    world.do(calendar(), "operator")
    announced(world, kind=ActionKind.RIGHTS, asset=SHARE, money=NEW_SHARE, per=1, amount=1, **dates)
    announce(world, replace(VOLUNTARY["tender"], asset=NEW_SHARE))
    matched(world, [leg("alice", "bob", SHARE, 10)], calendar="TARGET")
    world.wait_until(at(TODAY, 17))
    assert world.free("bob", SHARE) == bought


def test_a_claim_waits_for_the_corrected_payment_date_of_its_dividend():
    world = market()
    action = dividend(world, ex_day=TODAY + 1, record_day=TODAY + 2, payment_day=TODAY + 3)
    run_to(world, at(TODAY + 1, 9))
    world.do(settle(sold(world, "alice", "bob", 100, SHARE, trade_day=TODAY + 1, settle_day=TODAY + 1), "bob"), "bob")
    world.do(replace(action, payment_day=TODAY + 9), "issuer", "csdc")
    run_to(world, at(TODAY + 3, 1))
    assert scheduled(world, DueKind.PAY_CLAIMS) == [at(TODAY + 9)]


def test_the_claim_of_a_contracts_late_delivery_is_due_with_its_dividend():
    world = market(due_per_block=1)
    forward(world, "dave", 1)
    fund(world, dividend(world, record_day=TODAY + 1, payment_day=TODAY + 5))
    world.do(Issue(SHARE, DAVE, 70), "issuer", at_ms=at(TODAY + 2, 9))
    while not world.free("bob", SHARE):
        world.wait_until(max(scheduled(world)[0], world.now_ms + 1))
    assert (claims(world), scheduled(world, DueKind.PAY_CLAIMS)) == (1, [at(TODAY + 5)])


def test_a_seller_without_a_claim_on_the_issuer_owes_the_unpaid_dividend_after_16_blocks():
    """The issuer pays nothing. Dave gets the shares that he has sold only after the record date."""
    world = founded()
    dividend(world)
    sold(world, "dave", "bob", 100, SHARE, settle_day=TODAY + 31)
    run_to(world, at(TODAY + 1, 1))
    world.do(Issue(SHARE, DAVE, 100), "issuer")
    world.wait_until(at(TODAY + 31))
    rounds = []
    while (found := [row.rounds for _, row in world.books.rows(MarketClaim)]) and len(rounds) < 40:
        rounds += found
        world.wait_until(max(scheduled(world)[0], world.now_ms + 1))
    assert (rounds[-1], (DAVE, BOB, 1_500) in debts(world)) == (16, True)


# Transformations


def test_a_customers_frozen_bonds_do_not_stand_for_the_redeemed_ones_that_the_house_has_sold():
    world = with_customer(market())
    world.do(Issue(BOND, account("broker"), 100), "issuer")
    trade = sold(world, "broker", "dave", 100, settle_day=TODAY + 2)
    fund(world, announced(world, **AT_PAR), 25_000)
    world.do(by_authority(power=Power.FREEZE, party=CAROL, asset=BOND), "regulator", "court")
    run_to(world, at(TODAY + 2, 1))
    assert (deliveries(world, trade), world.free("dave", CASH), owned(world)) == ([(CASH, 1_000)], 1_000, 400)


def failing_until_split(record_minute, **parameters):
    """Alice's sale fails at 14:00. The record date of a split ends at this minute of the same day."""
    world, east = founded(**parameters), calendar("EAST", utc_offset_minutes=24 * 60 - record_minute)
    world.do([calendar(), east, fails.RULES, fails.price("50")], "operator", "sse")
    announce(world, replace(MANDATORY["split"], calendar="EAST"))
    return world, fails.sold(world, cash=1)


def penalties(world):
    return [(row.day - TODAY, row.quantity) for _, row in world.books.rows(Penalty)]


@pytest.mark.parametrize(("ms", "expected"), [(0, []), (1, [(0, 10_000)])])
def test_a_split_up_to_the_cut_off_deletes_the_pending_penalty_of_the_old_units(ms, expected):
    world, trade = failing_until_split(15 * 60 + 50, due_per_block=1)
    run_to(world, at(TODAY, 15, 54))
    while not state(world, trade).transformed_ms:
        before = copy(world)
        world.wait_until(max(scheduled(world)[0], world.now_ms + 1))
    before.wait_until(at(TODAY, 16, ms=999 + ms))
    assert (bool(state(before, trade).transformed_ms), penalties(before)) == (True, expected)


def test_a_split_keeps_a_penalty_that_was_charged_before_the_cut_off_was_put_off():
    world, trade = failing_until_split(20 * 60)
    run_to(world, at(TODAY, 17))
    world.do(calendar(cut_off=23 * 60), "operator")
    run_to(world, at(TODAY, 21))
    assert deliveries(world, trade)[0] == (SHARE, 20_000)
    assert [(row.quantity, row.status) for _, row in world.books.rows(Penalty)] == [(10_000, PenaltyStatus.CHARGED)]


# Credit


@pytest.mark.parametrize(
    ("kind", "asset"), [(Kind.SPLIT, SHARE), (Kind.MERGER, NEW_SHARE)], ids=["a split", "a merger"]
)
def test_the_usage_of_a_limit_stops_at_64_bits_and_is_released_in_full(kind, asset):
    """Each of two short sales becomes three quarters of the greatest amount."""
    world = with_outturns(founded())
    world.do(SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, asset, U64_MAX), "bob")
    trades = [matched(world, [leg("alice", "bob", SHARE, 2**62)], settle_day=TODAY + 2) for _ in range(2)]
    reorganise(world, terms_of(kind, outturn(asset, 3)))
    assert [line.used for line in lines_of(world)] == [U64_MAX]
    world.do([Cancel(trade, by) for trade in trades for by in (ALICE, BOB)], "alice", "bob")
    assert [line.used for line in lines_of(world)] == [0]


@pytest.mark.parametrize(("seized", "bought"), [(40, 60), (41, 0)])
def test_a_cycle_takes_free_units_for_a_trade_whose_position_a_seizure_has_ended(seized, bought):
    world = house.house(alice={BOND: 100}, bob={CASH: 600})
    world.do([CommitUnits(ALICE, SSE, BOND, 100), house.traded(dvp(quantity=60, price=600))], "alice", "sse")
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=BOND, quantity=seized, target=DAVE)
    world.do(seizure, "regulator", "court")
    house.run(world)
    assert (world.free("bob", BOND), world.free("alice", BOND)) == (bought, 100 - seized - bought)


@pytest.mark.parametrize(("ms", "is_rejected"), [(-1, True), (0, False)])
def test_a_position_caps_a_late_reports_charges_until_midnight_although_its_task_waits(ms, is_rejected):
    """The fee exceeds the proceeds of 7.00 and the committed 0.10 by a cent. The position's midnight is 16:00 UTC."""
    world, terms = sides.with_venue(due_per_block=1), {"reference": "T", "settle_day": TODAY}
    send(world, sale := sides.sale(**terms), sides.purchase(**terms), settle(sale.id, "alice"))
    run_to(world, at(TODAY, 15))
    world.do([calendar(utc_offset_minutes=480), CommitUnits(ALICE, SSE, CASH, 10, "TARGET")], "operator", "alice")
    crowd(world, at(TODAY, 16, ms=-1), 3)
    report = sides.venue_trade(leg("alice", "sse", CASH, 711), settle_day=TODAY)
    world.do(report, "sse", at_ms=at(TODAY, 16, ms=ms))
    assert (state(world, report.id).processing is Processing.REJECTED) == is_rejected
