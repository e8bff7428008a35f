"""Market claims and transformations at, just before and just after each limit of their manual."""

from itertools import pairwise

import pytest

from p2pledger.market.conditions.limits import LimitRow, limit_key
from p2pledger.market.features.settlement.rows import Processing, Settlement
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import Origin, SetHold
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.features.corporate_actions import open_trades, servicing
from tests.market.features.corporate_actions.open_trades import ALICE, BOB, CAROL, DAVE, DUE, ISSUER, SALE, SSE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    outturn,
    reorganise,
    terms_of,
)
from tests.market.features.obligations.obligations import debts
from tests.market.features.settlement import sides
from tests.market.features.settlement.market_claims import claims, dividend, sold
from tests.market.market_world import BOND, CASH, SHARE, founded
from tests.market.trading import TODAY, affirm, at, instruct, leg, lock, settle, state

# Market claims


def held_sale(world, buyer, asset=BOND, **days):
    """Alice sells 100 units, and holds them back."""
    made = instruct("alice", [leg("alice", buyer, asset, 100)], buyer, **days)
    world.do([made, affirm(made, buyer), SetHold(made.id, ALICE, True)], "alice", buyer)
    return made.id


def deliver(world, trade, time_ms):
    run_to(world, time_ms - 1)
    world.do([SetHold(trade, ALICE, False), settle(trade, "alice")], "alice", at_ms=time_ms)


@pytest.mark.parametrize("kind", [ActionKind.INTEREST, ActionKind.AMORTISATION])
@pytest.mark.parametrize(
    ("due_day", "delivered_ms", "to_buyer"),
    [
        pytest.param(2, at(TODAY + 3) - 1, 1_500, id="in time, as holder of record"),
        pytest.param(2, at(TODAY + 3), 1_500, id="late, by a claim"),
        pytest.param(1, at(TODAY + 5), 1_500, id="after the payment"),
        pytest.param(3, at(TODAY + 3), 0, id="due after the record date"),
    ],
)
def test_interest_belongs_to_a_buyer_whose_trade_was_due_by_the_record_date(kind, due_day, delivered_ms, to_buyer):
    world = servicing.market()
    servicing.fund(world, servicing.announced(world, kind=kind, record_day=TODAY + 2, payment_day=TODAY + 4))
    before = servicing.money_of(world)
    deliver(world, held_sale(world, "carol", settle_day=TODAY + due_day), delivered_ms)
    run_to(world, at(TODAY + 6))
    gains = servicing.gains(world, before)
    assert (gains["alice"], gains.get("carol", 0), claims(world)) == (15_000 - to_buyer, to_buyer, 0)


@pytest.mark.parametrize("delivered_day", [4, 20, 21, 22])
@pytest.mark.parametrize(("trade_day", "to_buyer"), [(0, 1_500), (1, 0)], ids=["cum", "ex"])
def test_a_dividend_is_passed_on_once_however_late_its_trade_settles(delivered_day, trade_day, to_buyer):
    """The dividend is paid on day 1, and closes 20 business days later."""
    world = servicing.market()
    servicing.fund(world, dividend(world))
    before = servicing.money_of(world)
    run_to(world, at(TODAY + trade_day, 1))
    trade = held_sale(world, "dave", SHARE, trade_day=TODAY + trade_day, settle_day=TODAY + delivered_day)
    deliver(world, trade, at(TODAY + delivered_day, 1))
    run_to(world, at(TODAY + delivered_day + 1))
    assert (servicing.gains(world, before).get("dave", 0), claims(world)) == (to_buyer, 0)


@pytest.mark.parametrize("legs", [1, 2])
def test_a_late_trade_claims_each_closed_and_each_open_dividend_once(legs):
    """The dividends of days 0 and 1 have closed when the trade settles on day 25. That of day 10 is open."""
    world = servicing.market()
    for day in (0, 1, 10):
        servicing.fund(world, dividend(world, record_day=TODAY + day, payment_day=TODAY + day + 1), 30_000)
    open_trades.sold(world, [leg("alice", "bob", SHARE, 100 // legs)] * legs, settle_day=TODAY + 25)
    run_to(world, at(TODAY + 26))
    assert (world.free("bob", CASH) - 50_000, claims(world), debts(world)) == (3 * 1_500, 0, [])


@pytest.mark.parametrize(("kept", "owed"), [(1_499, [(ALICE, DAVE, 1)]), (1_500, [])])
def test_a_seller_that_has_spent_the_income_owes_the_rest(kept, owed):
    world = servicing.market()
    servicing.fund(world, servicing.announced(world))
    trade = held_sale(world, "dave")
    run_to(world, at(TODAY + 2))
    world.do(Transfer(ALICE, BOB, CASH, 65_000 - kept), "alice")
    deliver(world, trade, at(TODAY + 2, 1))
    run_to(world, at(TODAY + 3))
    assert (world.free("dave", CASH), debts(world)) == (kept, owed)


@pytest.mark.parametrize("middlemen", [(), ("carol",), ("broker", "dealer", "carol")])
def test_the_last_buyer_of_a_chain_gets_the_paid_part_and_the_claim_on_the_issuer(middlemen):
    """The issuer pays half of a dividend of 15 on 2,000 shares, after the 30 days for its funding."""
    world = founded()
    world.do([Issue(CASH, ISSUER, 15_000), Transfer(CAROL, BOB, SHARE, 1_000)], "icbc", "carol")
    servicing.fund(world, dividend(world), 15_000)
    for day, link in enumerate(pairwise(("alice", *middlemen, "dave")), 2):
        sold(world, *link, 100, SHARE, settle_day=TODAY + day)
    before = servicing.money_of(world)
    run_to(world, at(TODAY + 33))
    assert servicing.gains(world, before) == {"alice": 6_750, "bob": 7_500, "dave": 750}
    assert sorted(debts(world)) == sorted([(ISSUER, ALICE, 6_750), (ISSUER, BOB, 7_500), (ISSUER, DAVE, 750)])


# Transformations

ONE_FOR_SEVEN = terms_of(Kind.SPLIT, outturn(SHARE, 1, 7))


@pytest.mark.parametrize(
    ("units", "expected"),
    [(6, {}), (7, {SHARE: 1, CASH: -3_000}), (13, {SHARE: 1, CASH: -3_000}), (14, {SHARE: 2, CASH: -3_000})],
)
def test_a_trade_is_cancelled_if_a_reverse_split_leaves_nothing_to_deliver(units, expected):
    world = open_trades.market()
    trade = open_trades.sold(world, [leg("alice", "bob", SHARE, units), SALE[1]])
    reorganise(world, ONE_FOR_SEVEN)
    run_to(world, at(DUE + 1))
    assert open_trades.gains(world) == expected
    assert (state(world, trade).processing is Processing.CANCELLED) == (not expected)


@pytest.mark.parametrize(("is_locked", "expected"), [(False, {}), (True, {SHARE: 1, CASH: -3_000})])
def test_a_leg_without_an_outturn_cancels_only_an_unlocked_trade(is_locked, expected):
    world = open_trades.market()
    trade = open_trades.sold(world, [leg("alice", "bob", SHARE, 7), leg("alice", "dave", SHARE, 6), SALE[1]])
    if is_locked:
        world.do(lock(trade, "alice"), "alice")
    reorganise(world, ONE_FOR_SEVEN)
    run_to(world, at(DUE + 1))
    assert (open_trades.gains(world), world.free("dave", SHARE)) == (expected, 0)
    open_trades.check(world)


@pytest.mark.parametrize(("units", "is_cancelled"), [((2**64 - 1) // 3, False), ((2**64 - 1) // 3 + 1, True)])
def test_a_transformed_leg_has_at_most_64_bits(units, is_cancelled):
    world = open_trades.market()
    trade = open_trades.sold(world, [leg("alice", "bob", SHARE, units), SALE[1]])
    reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 3)))
    assert (state(world, trade).processing is Processing.CANCELLED) == is_cancelled


@pytest.mark.parametrize("scope", ["trade", "security"])
@pytest.mark.parametrize(("part", "expected"), [(2, "bad_part"), (3, "ok")])
def test_a_minimum_quantity_follows_a_reverse_split_rounded_up(scope, part, expected):
    """Bob's minimum of 15 old shares is 2 1/7 new ones."""
    world = open_trades.market()
    trade = open_trades.sold(world, [leg("alice", "bob", SHARE, 700), SALE[1]], settle_day=TODAY + 1)
    consents = [AllowPartial(ALICE, True), AllowPartial(BOB, True, trade * (scope == "trade"), SHARE, 15)]
    world.do([*consents, SetHold(trade, ALICE, True)], "alice", "bob")
    reorganise(world, ONE_FOR_SEVEN)
    assert world.judged([SetHold(trade, ALICE, False), SettlePart(trade, ALICE, SHARE, part)], "alice")[0] == expected


@pytest.mark.parametrize(("split_day", "shares"), [(0, 200), (1, 100), (2, 100)])
def test_a_dividend_counts_the_units_of_its_own_record_date(split_day, shares):
    """The dividend's record date is day 1. One that shares the split's record date is paid on the old units."""
    world = open_trades.market()
    open_trades.sold(world, settle_day=TODAY + 4)
    open_trades.pay(world, "dividend", TODAY + 1, funded=4_000)
    announce(world, MANDATORY["split"], days=split_day)
    run_to(world, at(TODAY + 5))
    assert open_trades.gains(world) == {SHARE: 200, CASH: 3 * shares - 3_000}


@pytest.mark.parametrize("committed", [0, 100])
def test_a_trade_in_a_redeemed_bond_brings_its_buyer_the_redemption_money(committed):
    world, made = open_trades.market(), instruct("sse", SALE, origin=Origin.VENUE, settle_day=DUE + 1)
    world.do([*[CommitUnits(ALICE, SSE, SHARE, committed)] * bool(committed), made], "alice", "sse")
    open_trades.pay(world, "redemption")
    run_to(world, at(DUE + 3))
    assert state(world, made.id).settlement is Settlement.SETTLED
    assert open_trades.gains(world) == {CASH: 100 * 200 - 3_000}
    open_trades.check(world)


@pytest.mark.parametrize(("due_day", "to_buyer"), [(3, 1_500), (4, 0)])
def test_closed_interest_is_claimed_by_a_trade_that_was_due_by_its_record_date(due_day, to_buyer):
    """The interest closes 20 business days after day 4. An outage keeps the held trade from expiring first."""
    world = servicing.market()
    servicing.fund(world, servicing.announced(world, record_day=TODAY + 3, payment_day=TODAY + 4))
    trade = held_sale(world, "dave", settle_day=TODAY + due_day)
    run_to(world, at(TODAY + 5))
    world.wait_until(at(TODAY + 10, 1))
    deliver(world, trade, at(TODAY + 25, 1))
    run_to(world, at(TODAY + 26))
    assert (world.free("dave", BOND), world.free("dave", CASH), claims(world)) == (100, to_buyer, 0)


@pytest.mark.parametrize(
    ("action", "asset", "expected"), [("split", SHARE, 1_400), ("split", NEW_SHARE, 700), ("spin_off", SHARE, 700)]
)
def test_only_a_split_of_its_own_security_multiplies_a_limit(action, asset, expected):
    world = open_trades.market()
    world.do(SetLimit(SSE, ALICE, LimitKind.VENUE, asset, 700), "sse", "alice")
    reorganise(world, MANDATORY[action])
    assert world.row(LimitRow, limit_key(LimitKind.VENUE, ALICE, asset, SSE)).limit == expected


@pytest.mark.parametrize(("part", "expected"), [(14, "bad_part"), (15, "ok")])
def test_a_split_leaves_the_minimum_quantity_of_another_security(part, expected):
    world = open_trades.market()
    trade = held_sale(world, "bob", settle_day=TODAY + 1)
    consents = [AllowPartial(ALICE, True), *(AllowPartial(BOB, True, b"", each, 15) for each in (BOND, SHARE))]
    world.do(consents, "alice", "bob")
    reorganise(world, MANDATORY["split"])
    assert world.judged([SetHold(trade, ALICE, False), SettlePart(trade, ALICE, BOND, part)], "alice")[0] == expected


@pytest.mark.parametrize(
    ("action", "locked"), [("split", {SHARE: 400}), ("spin_off", {SHARE: 200, NEW_SHARE: 56, CASH: 71})]
)
def test_the_outturns_of_two_committed_trades_stay_committed(action, locked):
    """In the spin-off, each trade needs 28 new shares. Their 200 old ones bring 57, and 1/7 of one at 5.00."""
    world = open_trades.market()
    trades = [instruct("sse", SALE, origin=Origin.VENUE, settle_day=DUE) for _ in range(2)]
    world.do([CommitUnits(ALICE, SSE, SHARE, 350), *trades], "alice", "sse")
    reorganise(world, MANDATORY[action])
    assert {asset: world.holding("alice", asset).locked for asset in locked} == locked
    open_trades.check(world)


@pytest.mark.parametrize(("part", "expected"), [(29, "bad_part"), (30, "ok")])
def test_the_minimum_quantity_of_a_side_that_matches_late_follows_a_split(part, expected):
    world, terms = open_trades.market(), {"asset": SHARE, "quantity": 100, "settle_day": TODAY + 1}
    own = sides.purchase(**terms)
    world.do([own, AllowPartial(ALICE, True), AllowPartial(BOB, True, own.id, SHARE, 15)], "alice", "bob")
    reorganise(world, MANDATORY["split"])
    assert world.judged([sides.sale(**terms), SettlePart(own.id, ALICE, SHARE, part)], "alice")[0] == expected
