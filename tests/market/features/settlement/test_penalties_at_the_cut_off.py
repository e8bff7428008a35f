"""Penalties whose facts change around the cut-off (docs/market/settlement-fails.md).

The market settles at 14:00 and cuts off at 16:00. A day late with 2,000 shares at 50.00 costs 10.00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.settlement.fails import blame
from p2pledger.market.features.settlement.fails.blame import CoverCheck, CutOffBalance
from p2pledger.market.features.settlement.fails.collection import after_cut_off_ms
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.features.settlement.timing import outages
from p2pledger.market.features.settlement.views.reports import cash_flows
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.calendars import CloseDay, Lateness
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Cancel, Instruct, Leg, Origin, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import DropPermission, Effect, RoleNumber, SetPermission
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.fails import Penalties
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out, with_outturns
from tests.market.features.parties.customers import BROKER, open_sub, with_customer
from tests.market.features.settlement.fails import ALICE, BOB, DAVE, RULES, SSE, mandate, market, price, run, sold
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.reading.queries import asked
from tests.market.small_market import key
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, marked, matched, state

OPERATOR = account("operator")
CUT_OFF_MS = at(TODAY, 16, ms=999)


def debtors(world):
    return [row.debtor for _, row in world.books.rows(Penalty)]


def fined(world, day=0):
    run(world, at(TODAY + day, 17))
    return debtors(world)


def freeze(asset=SHARE, **terms):
    return by_authority(power=Power.FREEZE, account=ALICE, asset=asset, **{"catches_later": True} | terms)


def ban(party):
    return SetPermission(OPERATOR, "ban", Effect.DENY, RoleNumber.ANYBODY, party, (Instruct.code, Affirm.code))


# Days that count


@pytest.mark.parametrize(("ms", "day"), [(-1, 0), (0, 0), (1, 1)])
def test_a_cut_off_has_not_passed_in_its_own_millisecond(ms, day):
    target = require_calendar(market().books, "TARGET")
    assert after_cut_off_ms(target, CUT_OFF_MS + ms) == at(TODAY + day, 16, 0, 1)


@pytest.mark.parametrize(("is_closed", "expected"), [(False, [ALICE]), (True, [])])
def test_a_cancellation_before_the_assessment_keeps_the_penalty_of_a_business_day_only(is_closed, expected):
    world = market()
    trade = sold(world, 2_000)
    run(world, at(TODAY, 14, 30))
    if is_closed:
        world.do(CloseDay(OPERATOR, "TARGET", TODAY, "typhoon"), "operator")
    run(world, CUT_OFF_MS)
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob", at_ms=CUT_OFF_MS + 1)
    assert fined(world) == expected


@pytest.mark.parametrize(("ms", "expected"), [(0, []), (1, [ALICE])])
def test_a_lock_for_the_next_day_does_not_avoid_the_penalty(ms, expected):
    world = market()
    world.do(calendar(late=Lateness.MOVE), "operator")
    trade = sold(world, 2_000)
    run(world, CUT_OFF_MS - 1)
    world.do([Issue(SHARE, ALICE, 1_000), lock(trade, "alice")], "issuer", "alice", at_ms=CUT_OFF_MS + ms)
    assert fined(world) == expected


@pytest.mark.parametrize(("ms", "expected"), [(0, []), (1, [ALICE])])
def test_the_last_block_before_an_extended_cut_off_counts_although_the_assessment_is_due(ms, expected):
    world = market()
    sold(world, 2_000)
    run(world, at(TODAY, 14, 30))
    world.do(calendar(cut_off=16 * 60 + 1), "operator")
    run(world, at(TODAY, 16, 0, 1, 100))
    world.do(Issue(SHARE, ALICE, 1_000), "issuer", at_ms=CUT_OFF_MS + 60_000 + ms)
    assert fined(world) == expected


def test_a_hold_costs_nothing_before_the_settlement_date_has_begun_in_a_new_time_zone():
    """The trade is tried on Tuesday at 9:00 UTC, which has become Monday at 23:00."""
    world = market()
    world.do(calendar(settlement=540), "operator")
    trade = sold(world, 1, day=TODAY + 1)
    moved = calendar(utc_offset_minutes=-600, settlement=540, cut_off=1_440)
    world.do([SetHold(trade, ALICE, True), moved], "alice", "operator")
    assert fined(world, 1) == []


def test_a_seller_that_delivers_during_a_backlog_after_its_last_cut_off_gets_another_day():
    world, last_day = founded(due_per_block=1), TODAY + 28
    world.do(calendar(), "operator")
    trade = sold(world, 2_000, 1)
    run(world, at(last_day, 9))
    world.do([RULES, price("50", last_day)], "operator", "sse")
    crowd(world, at(last_day, 16), 3)
    run(world, at(last_day, 16))
    assert debtors(world) == [ALICE]
    world.do(Issue(SHARE, ALICE, 1_000), "issuer", at_ms=at(last_day, 16, 0, 2))
    assert (fined(world, 29), state(world, trade).settlement) == ([], Settlement.SETTLED)


@pytest.mark.parametrize(("name", "expected"), [("FIRST", [(BOB, "late_matching")]), ("TARGET", [])])
def test_a_late_match_is_free_in_a_market_that_the_upgrade_has_left_unwatched(name, expected, monkeypatch):
    monkeypatch.setattr(outages, "_MAX_CALENDARS", 1)
    world = founded(rules_version=7)
    made = instruct("alice", [leg("alice", "bob", SHARE, 1_000)], "bob", calendar=name)
    markets = calendar("FIRST"), calendar(), replace(RULES, calendar="FIRST"), RULES
    world.do([*markets, price("50"), made], "operator", "sse", "alice")
    world.rules_version = 8
    world.block()
    run(world, at(TODAY + 1, 9))
    world.do(affirm(made, "bob"), "bob")
    assert [(row.debtor, row.cause) for _, row in world.books.rows(Penalty)] == expected


# Exemptions


@pytest.mark.parametrize(("is_frozen", "expected"), [(False, [ALICE]), (True, [])])
def test_a_freeze_exempts_a_seller_that_has_run_short_since_the_attempt(is_frozen, expected):
    world = market()
    sold(world, 1_000, 10**9)
    run(world, at(TODAY, 15))
    world.do([Transfer(ALICE, DAVE, SHARE, 1), *[freeze()] * is_frozen], "alice", "regulator", "court")
    assert fined(world) == expected


@pytest.mark.parametrize(("seconds", "expected"), [(4, [ALICE]), (5, [])])
def test_a_freeze_exempts_an_attempt_only_until_its_expiry(seconds, expected):
    """The attempt of 14:00 runs five seconds late."""
    world = market()
    sold(world, 2_000)
    world.do(freeze(expires_ms=at(TODAY, 14, 0, seconds)), "regulator", "court")
    world.wait_until(at(TODAY, 14, 0, 5))
    assert debtors(world) == expected


@pytest.mark.parametrize(("bucket", "expected"), [(Bucket.FREE, []), (Bucket.SETTLING, [ALICE])])
def test_a_freeze_exempts_only_if_it_reaches_the_free_units(bucket, expected):
    world = market()
    sold(world, 2_000)
    world.do(freeze(consumes=(bucket,)), "regulator", "court")
    assert fined(world) == expected


def test_nobody_pays_for_a_limit_on_holders():
    world = market()
    trade = sold(world, 10)
    world.do(SetHolderRules(account("csdc"), SHARE, most_holders=2), "csdc")
    assert (fined(world), state(world, trade).settlement) == ([], Settlement.FAILING)


def test_nobody_pays_if_the_receiver_of_a_charge_is_ineligible():
    world = market()
    legs = leg("alice", "bob", SHARE, 1_000), leg("bob", "court", CASH, 5)
    made = marked(instruct("alice", legs, "bob", calendar="TARGET"), 1)
    rules = SetHolderRules(account("icbc"), CASH, required=("kyc",))
    world.do([made, affirm(made, "bob"), rules], "alice", "bob", "icbc")
    assert (fined(world), state(world, made.id).settlement) == ([], Settlement.FAILING)


@pytest.mark.parametrize(("barred", "expected"), [(ALICE, [ALICE]), (b"", [])], ids=["the deliverer", "everybody"])
def test_the_receiver_of_a_delivery_that_it_has_not_agreed_to_pays_for_no_permission(barred, expected):
    world, made = market(), instruct("alice", [leg("alice", "bob", SHARE, 1_000)], calendar="TARGET")
    world.do([made, ban(barred)], "alice", "operator")
    assert (fined(world), state(world, made.id).settlement) == (expected, Settlement.FAILING)


# The side that is short


def test_a_buyer_that_is_short_after_the_ban_for_which_a_cycle_removed_its_trade_pays():
    world = market()
    world.do(SetNetting(OPERATOR, "TARGET", NettingMode.BOTH), "operator")
    sold(world, 1_000)
    world.do(ban(b""), "operator")
    run(world, at(TODAY, 15))
    world.do([DropPermission(OPERATOR, "ban"), Transfer(BOB, DAVE, CASH, 1_000_000)], "operator", "bob")
    assert fined(world) == [BOB]


def test_a_seller_whose_deliveries_exceed_64_bits_pays_before_a_short_buyer():
    world = market()
    matched(world, [leg("bob", "alice", CASH, 10**9), *[leg("alice", "bob", SHARE, 2**63)] * 2], calendar="TARGET")
    assert fined(world) == [ALICE, ALICE]


def checked_assets(world):
    """The broker sells its customer's bonds to Bob. Return the assets whose balances are checked at the cut-off."""
    made = instruct("broker", dvp("broker", "bob"), "bob", calendar="TARGET")
    with_customer(world).do([made, affirm(made, "bob")], "broker", "bob")
    run(world, at(TODAY, 15))
    assert debtors(world) == [BROKER]
    return [check.holding[:16] for _, check in world.books.rows(CoverCheck)]


@pytest.mark.parametrize(("limit", "expected"), [(3, [BOND, CASH]), (2, [BOND, CASH]), (1, [])])
def test_a_customers_claim_has_all_holdings_checked_unless_they_are_too_many(limit, expected, monkeypatch):
    monkeypatch.setattr(blame, "MAX_HOLDINGS", limit)
    assert checked_assets(market()) == expected


def test_the_buyers_money_is_not_checked_where_cash_alone_is_netted():
    world = market()
    world.do(SetNetting(OPERATOR, "TARGET", NettingMode.CASH, (), CASH), "operator")
    assert checked_assets(world) == [BOND]


def test_a_reverse_split_makes_no_funded_seller_look_short():
    """The record date ends at 15:00 UTC. During the conversion, the check stays in the old units."""
    world = with_outturns(founded(due_per_block=1))
    world.do([calendar(), calendar("EAST", utc_offset_minutes=540), RULES, price("50")], "operator", "sse")
    sold(world, 700, 10**9)
    terms = announce(world, replace(MANDATORY["reverse_split"], calendar="EAST"))
    carry_out(world, terms, Step.RESTATE)
    [(_, check)] = world.books.rows(CoverCheck)
    assert (world.free("alice", SHARE), check.needed) == (142, 700)
    assert (world.row(CutOffBalance, check.balance).available, fined(world)) == (1_000, [BOB])


# Unpaid penalties


def test_a_venue_finds_the_penalties_of_its_trades():
    world = market()
    grants = SetVenue(account("csdc"), SHARE, SSE, True), AuthoriseVenue(ALICE, SSE, True)
    report = instruct("sse", [leg("alice", "bob", SHARE, 2_000)], origin=Origin.VENUE, calendar="TARGET")
    world.do([*grants, report], "csdc", "alice", "sse")
    run(world, at(TODAY, 17))
    assert [line.debtor for line in asked(world, "sse", Penalties, "penalties", SSE, b"").lines] == [ALICE]


def test_a_correction_restates_no_penalty_whose_price_has_only_got_another_publisher():
    world, auditor = market(), account("auditor")
    world.do([mandate(ALICE, 0), replace(price("70"), by=auditor), price("1", asset=BOND)], "alice", "auditor", "sse")
    sold(world, 2_000)
    run(world, at(TODAY, 17))
    correction = CorrectValue(SSE, asset_text(BOND), TODAY, "2", "typo")
    world.do([replace(RULES, publishers=(auditor,)), correction], "operator", "sse")
    run(world, at(TODAY, 18))
    assert [row.amount for _, row in world.books.rows(Penalty)] == [1_000]


@pytest.mark.parametrize(
    ("buyer", "has_mandate", "brokers"),
    [
        pytest.param("bob", True, [(-1_000, True)], id="the broker's mandate pays"),
        pytest.param("bob", False, [(0, True)], id="no mandate"),
        pytest.param("broker", True, [(1_000, True)], id="the broker is the creditor"),
    ],
)
def test_a_brokers_cash_ladder_shows_a_customers_penalty_only_under_a_mandate_that_pays_it(buyer, has_mandate, brokers):
    """Neither the customer nor the broker has any money."""
    world = with_customer(market())
    sub = open_sub(world)
    made = replace(instruct("broker", [Leg(sub, account(buyer), SHARE, 2_000)], buyer, calendar="TARGET"), by=sub)
    world.do([*[mandate(BROKER)] * has_mandate, made, affirm(made, buyer)], "broker", "bob")
    assert fined(world) == [sub]
    flows = cash_flows(Reading(world.version, world.place, key("broker").public_key), {BROKER})
    assert [(each.amount, each.is_agreed) for each in flows if each.asset == CASH] == brokers


@pytest.mark.parametrize("limit", [300, 700, 1_000])
def test_the_upgrade_counts_only_the_unpaid_part_of_a_penalty(limit):
    """Alice has paid 3.00. The last block of version 9 renews her mandate."""
    world = founded(rules_version=9)
    world.do([calendar(), RULES, price("50"), mandate(ALICE, 300)], "operator", "sse", "alice")
    sold(world, 2_000, 1)
    run(world, at(TODAY, 17))
    world.do(mandate(ALICE, limit), "alice")
    world.rules_version = 10
    run(world, at(TODAY, 18))
    assert (world.free("bob", CASH), check_invariants(world.version)) == (50_000 + limit, [])
