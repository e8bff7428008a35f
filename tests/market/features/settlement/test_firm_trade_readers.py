"""Tasks, the desk's queues, penalties and the cash ladder show a firm its trade as ``firm_trade`` does."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.views.firm_sides import own_instruction, side_reference
from p2pledger.market.features.settlement.views.reports import cash_flows
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin, SetHold, own_reference_salt
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.responses.fails import PenaltyDetails
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.open_trades import OpenTrades
from p2pledger.primitives.responses.views import Tasks
from tests.market.days.market import ACCOUNTS, founded
from tests.market.features.settlement.firm_views import allocate, market, pair, pay, report, run, sale, side, view
from tests.market.market_world import SHARE, account
from tests.market.reading.queries import seen
from tests.market.small_market import key
from tests.market.trading import TODAY


def sentences(world, name):
    return [line.sentence for line in seen(world, Tasks, "tasks", ACCOUNTS[name]).lines]


def queue(world, name):
    lines = seen(world, OpenTrades, "open_trades", ACCOUNTS[name], "", b"", 100).lines
    return sorted((line.terms.own_reference, line.terms.reference) for line in lines)


def test_the_allocations_of_a_venues_trade_have_the_reference_of_the_linked_side():
    world = market()
    trade = report(world, *sale("a", "b"))
    own = side(world, "a", "b", "A-1", *sale("a", "b"), venue="sse")
    assert [own_instruction(world.books, trade, {ACCOUNTS[name]}) for name in "ab"] == [own, trade]
    assert [side_reference(world.books, trade, {ACCOUNTS[name]}) for name in "ab"] == ["A-1", ""]
    allocate(world, trade, "b", ("b/1", 30), ("b/2", 10))
    for name in "a", "b/2":
        world.do(SetHold(part_id(trade, 2), ACCOUNTS[name], True), name[0])
    assert sentences(world, "a") == ["instruction V-9/2 of sse (your A-1) is on hold at your request"]
    assert sentences(world, "b/2") == ["instruction V-9/2 of sse is on hold at your request"]
    assert (queue(world, "a"), queue(world, "b")) == (
        [("A-1", "V-9/1"), ("A-1", "V-9/2")],
        [("", "V-9/1"), ("", "V-9/2")],
    )


def test_a_customer_finds_her_sub_account_among_a_blocks_allocations():
    world = market()
    trade = report(world, *sale("a", "b"))
    allocate(world, trade, "b", ("b/1", 30), ("b/2", 10))
    for instruction in trade, part_id(trade, 2):
        hers, by_account = (
            seen(world, FirmTrade, "firm_trade", instruction, each, 0, reader="b")
            for each in (account("customer-b2"), ACCOUNTS["b/2"])
        )
        assert hers == by_account


def test_a_name_that_shows_the_reference_is_not_repeated():
    world = market()
    ours, _ = pair(world)
    allocate(world, ours, "b", ("b/1", 30), ("b/2", 10))
    for name in "a", "b":
        world.do(SetHold(part_id(ours, 2), ACCOUNTS[name], True), name)
    assert sentences(world, "a") == ["instruction A-1/2 is on hold at your request"]
    assert sentences(world, "b") == ["instruction A-1/2 of a (your B-1) is on hold at your request"]
    assert queue(world, "b") == [("", "B-1/1"), ("", "B-1/2")]


@pytest.mark.parametrize("calendar", ["GROSS", "CCP"])
def test_a_fail_and_its_penalty_have_the_firms_reference(calendar):
    world = founded(NEWEST_RULES, has_penalties=True)
    legs = Leg(ACCOUNTS["c"], ACCOUNTS["b"], SHARE, 5), pay("b", "c", 500_000)
    trade = report(world, *legs, calendar=calendar)
    side(world, "c", "b", "C-1", *legs, calendar=calendar, venue="sse")
    run(world)
    [penalty] = seen(world, PenaltyDetails, "penalty_details", ACCOUNTS["c"], b"").lines
    failing = side_id(trade, ACCOUNTS["c"]) if calendar == "CCP" else trade
    assert (penalty.penalty.instruction, penalty.own_reference) == (failing, "C-1")
    assert any("(your C-1)" in each for each in sentences(world, "c"))


def test_the_cash_ladder_has_the_price_that_settles():
    world = market()
    for by, other, cash in ("a", "b", 4_003), ("b", "a", 4_005):
        sender = ACCOUNTS[by], own_reference_salt(by), Origin.PARTY, ACCOUNTS[other]
        made = Instruct(*sender, "", TODAY, TODAY, "GROSS", 2, 2, sale("a", "b", cash=cash), by)
        world.do(replace(made, otc=True), by)
    flows = cash_flows(Reading(world.version, world.place, key("b").public_key), {ACCOUNTS["b"]})
    assert [each.amount for each in flows] == [40, -4_003] == [40, -view(world, made.id).amount.agreed]
