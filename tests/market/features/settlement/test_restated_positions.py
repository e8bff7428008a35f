"""Locked trades, consents and positions in a reorganisation (docs/market/corporate-actions.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.market.conditions.holders import miscounts, sum_of
from p2pledger.market.features.settlement.credit.commitments import Position
from p2pledger.market.features.settlement.rows import Settlement, legs_of
from p2pledger.market.features.settlement.trade.parts import PartialConsent
from p2pledger.primitives.chain.transactions import Define, Issue, Redeem, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Affirm, Cancel, Origin, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import AssetKind
from tests.market.authority import by_authority
from tests.market.features.corporate_actions import open_trades, servicing
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    Kind,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.netting import house
from tests.market.features.obligations.obligations import debts
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, RULES, SSE, run
from tests.market.features.settlement.market_claims import dividend
from tests.market.features.settlement.sides import with_venue
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, lock, matched, settle, state

ISSUER = account("issuer")
NAMES = "alice", "bob", "sse", "csdc", "issuer", "operator", "regulator", "court"

# Trades


def locked_sale(world, *units):
    sale = matched(world, [leg("alice", "bob", SHARE, each) for each in units], settle_day=TODAY + 2)
    world.do(lock(sale, "alice"), "alice")
    return sale


def test_a_split_doubles_the_units_that_are_promised_to_a_locked_trades_buyer():
    (world := founded()).do(SetHolderRules(CSDC, SHARE, most_holders=9), "csdc")
    locked_sale(world, 100)
    reorganise(world, MANDATORY["split"])
    assert (sum_of(world.books, SHARE, BOB).promised, miscounts(world.books)) == (200, [])


def test_the_deliverer_of_two_locked_legs_keeps_the_unit_of_their_fractions_and_owes_their_cash():
    """Seven shares become one, and a whole share's fractions bring 6.24. The eight reserved shares bring one."""
    locked_sale(world := with_outturns(founded()), 4, 4)
    reorganise(world, MANDATORY["reverse_split"])
    assert world.free("alice", SHARE) == 992 // 7 + 1
    run(world, at(TODAY + 2, 1))
    assert (world.free("bob", SHARE), world.free("bob", CASH)) == (0, 50_000 + 2 * (4 * 624 // 7))


def test_a_partial_call_takes_from_a_locked_trades_legs_what_it_takes_from_their_reservation():
    """Three of ten shares are called, of which the first leg bears one."""
    sale = locked_sale(world := with_outturns(founded()), 5, 5)
    reorganise(world, terms_of(Kind.PARTIAL_CALL, outturn(CASH, 1), units=600))
    legs = [(each.asset, each.amount) for each in legs_of(world.books, sale)]
    assert sorted(legs) == sorted([(SHARE, 4), (SHARE, 3), (CASH, 100), (CASH, 200)])


def test_a_buyers_hold_before_the_settlement_date_does_not_make_it_pay_for_lapsed_rights():
    world = open_trades.market()
    house.join(world, "bob")
    made = house.traded([leg("dealer", "bob", SHARE, 100), leg("bob", "dealer", CASH, 3_000)], settle_day=TODAY + 2)
    world.do([made, Affirm(made.id, account("dealer"), made.digest), SetHold(made.id, BOB, True)], "dealer", *NAMES)
    reorganise(world, MANDATORY["lapse_of_rights"])
    assert state(world, made.id).rule.endswith("nothing is left to deliver")


def test_under_version_7_a_fail_that_a_reverse_split_covers_settles_at_once():
    """The market is open from midnight on. Both 1,000 and 1,001 shares become 333."""
    world = founded(rules_version=7)
    world.do([calendar(opening=0), RULES], "operator")
    sale = matched(world, [leg("alice", "bob", SHARE, 1_001)], calendar="TARGET")
    reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 1, 3)))
    run(world, at(TODAY + 1, 1))
    assert (state(world, sale).settlement, world.free("bob", SHARE)) == (Settlement.SETTLED, 333)


def test_a_merger_scales_a_trades_smallest_part_by_its_securities():
    world = with_outturns(founded())
    sale = matched(world, [leg("alice", "bob", SHARE, 700)], settle_day=TODAY + 2)
    world.do(AllowPartial(ALICE, True, sale, SHARE, 70), "alice")
    reorganise(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 3, 7)))
    assert [row.least for _, row in world.books.rows(PartialConsent)] == [30]


# Market claims


def ex_trades(world, *units):
    """Bob buys and gives back so many of 2**63 new shares, on Tuesday. He ends with none."""
    world.do(Issue(SHARE, ALICE, 2**63), "issuer", at_ms=at(TODAY + 1, 9))
    for each in units:
        made = instruct("alice", [leg("alice", "bob", SHARE, each)], "bob", trade_day=TODAY + 1, settle_day=TODAY + 1)
        world.do([made, affirm(made, "bob"), settle(made.id, "bob"), Transfer(BOB, ALICE, SHARE, each)], *NAMES)


@pytest.mark.parametrize(
    ("second", "owed"), [(2**63 - 1, U64_MAX // 9), (2**63, 2**63 // 9 * 2)], ids=["one sum", "too large"]
)
def test_the_claims_on_a_bonus_issue_are_summed_up_to_64_bits(second, owed):
    world = founded()
    terms = announce(world, replace(terms_of(Kind.STOCK_DIVIDEND, outturn(SHARE, 1, 9)), ex_day=TODAY + 1), 1)
    ex_trades(world, 2**63, second)
    carry_out(world, terms)
    assert debts(world) == [(BOB, ALICE, owed)]


def test_a_split_raises_a_claim_on_a_later_dividend_to_64_bits_at_most():
    world = servicing.market()
    dividend(world, ex_day=TODAY + 1, record_day=TODAY + 3, payment_day=TODAY + 4)
    ex_trades(world, 2**63)
    world.do(Redeem(SHARE, ALICE, 2**63), *NAMES)
    reorganise(world, MANDATORY["split"])
    assert [row.units for _, row in world.books.rows(MarketClaim)] == [U64_MAX]


# Committed positions


def with_shares_listed():
    (world := with_venue()).do(SetVenue(CSDC, SHARE, SSE, True), "csdc")
    return world


def test_a_split_ends_a_position_whose_day_is_not_over():
    world, commitment = with_shares_listed(), CommitUnits(ALICE, SSE, SHARE, 100, "TARGET")
    terms = announce(world, MANDATORY["split"])
    world.do([calendar(utc_offset_minutes=-300), commitment], *NAMES, at_ms=at(TODAY, 9))
    carry_out(world, terms)
    assert world.free("alice", SHARE) == 2_000


def committed_sales(world, asset, *units):
    """Alice gets and commits the units of these sales."""
    sales = [
        instruct("sse", [leg("alice", "bob", asset, each)], origin=Origin.VENUE, settle_day=TODAY + 2) for each in units
    ]
    world.do([Issue(asset, ALICE, sum(units)), CommitUnits(ALICE, SSE, asset, sum(units)), *sales], *NAMES)
    return sales


def seizure(asset, units):
    return by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=asset, quantity=units, target=ISSUER)


def used(world, asset):
    return Position(ALICE, asset, SSE).read(world.books).used


def test_a_split_raises_the_usage_of_a_seized_position_to_64_bits_at_most():
    sales = committed_sales(world := with_shares_listed(), SHARE, 2**62, 2**62)
    world.do([seizure(SHARE, 2**63), Redeem(SHARE, ISSUER, 2**63)], *NAMES)
    reorganise(world, terms_of(Kind.SPLIT, outturn(SHARE, 3)))
    assert used(world, SHARE) == U64_MAX
    world.do([Cancel(each.id, by) for each in sales for by in (ALICE, SSE)], *NAMES)
    assert used(world, SHARE) == 0


@pytest.mark.parametrize(("room", "free"), [(10, 1_000), (9, 1_010)])
def test_an_outturn_stays_free_if_its_position_cannot_count_it(room, free):
    """The spin-off brings one new share for each of Alice's 1,010, of which 10 are committed to a sale."""
    world = with_shares_listed()
    world.do(Define(NEW_SHARE, AssetKind.SECURITY, 0, ISSUER, "Successor"), *NAMES)
    world.do(SetVenue(CSDC, NEW_SHARE, SSE, True), "csdc")
    committed_sales(world, NEW_SHARE, U64_MAX - room)
    world.do(seizure(NEW_SHARE, U64_MAX - room), *NAMES)
    committed_sales(world, SHARE, 10)
    reorganise(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 1)))
    assert world.free("alice", NEW_SHARE) == free
