"""On the ex-date Bob buys 100 units and sells them again at the same price. He should gain nothing."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.offers import TakeOffer
from tests.market.features.corporate_actions.servicing import announced, coupon, fund, market
from tests.market.features.cross_ledger import ledgers
from tests.market.features.exchange.venue import ask, bid, enter, listed, phase
from tests.market.features.restrictions import company
from tests.market.market_world import CASH, DAY_MS, SHARE, account, in_bulk
from tests.market.trades.routes import IMMEDIATE, prepare
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, offer, salt, settle

EX = TODAY + 1


def instructed(world, seller, buyer):
    trade = instruct(seller, dvp(seller, buyer, 100, 10_000), buyer, trade_day=EX, settle_day=EX)
    world.do([trade, affirm(trade, buyer), settle(trade.id, buyer)], seller, buyer)


@pytest.mark.parametrize("route", ["control by instruction", "book", "offer"])
def test_a_round_trip_on_the_ex_date_earns_no_dividend(route):
    world = listed(market())
    dividend = coupon(kind=ActionKind.DIVIDEND, ex_day=EX, record_day=EX + 1, payment_day=EX + 2)
    world.do(dividend, "issuer", "csdc")
    fund(world, dividend)
    world.wait_until(at(EX, 10))
    if route == "book":
        enter(world, ask("alice", 100, 100), bid("bob", 100, 100))
    elif route == "offer":
        placed = offer(takes_amount=100, lots=100, expires_ms=at(EX, 18))
        world.do([placed, TakeOffer(placed.id, account("bob"), 100)], "alice", "bob")
    else:
        instructed(world, "alice", "bob")
    instructed(world, "bob", "carol")
    world.pass_days(5)
    assert world.free("bob", CASH) - 50_000 == 15_000, "the dividend on the 1,000 units that he had before"


def with_dividend(record_day=EX + 1, **parameters):
    """Return a world with a dividend that was announced under version 6. Its days begin at 16:00 UTC."""
    world = listed(market(rules_version=6, **parameters))
    world.do(calendar("SH", utc_offset_minutes=480), "operator")
    days = {"ex_day": EX, "record_day": record_day, "payment_day": record_day + 1}
    fund(world, announced(world, kind=ActionKind.DIVIDEND, calendar="SH", **days))
    world.rules_version = 7
    return world


@pytest.mark.parametrize("way", [each for each in IMMEDIATE if each != "instruction"])
@pytest.mark.parametrize(
    ("time_ms", "is_cum", "has_claim"),
    [
        (at(TODAY, 15, 59), True, False),
        (at(TODAY, 16), False, True),
        (at(EX + 1, 15, 59), False, True),
        (at(EX + 1, 16), False, False),
    ],
)
def test_only_trades_between_ex_date_and_record_date_leave_the_core(way, time_ms, is_cum, has_claim):
    world = with_dividend()
    world.wait_until(time_ms)
    assert in_bulk(world, prepare(world, way), "alice", "bob") != has_claim
    world.pass_days(5)
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (66_000 - 150 * is_cum, 64_000 + 150 * is_cum)
    assert not any(world.books.rows(MarketClaim))


def test_an_auction_follows_the_ex_date():
    world = with_dividend()
    world.wait_until(at(EX, 1))
    phase(world, "call")
    world.do(prepare(world, "book"), "bob")
    phase(world, "continuous")
    world.pass_days(5)
    assert world.free("bob", CASH) == 64_000


def test_a_forward_cannot_buy_a_dividend_that_has_gone_ex():
    world = with_dividend(TODAY + 7)
    world.wait_until(at(EX, 1))
    assert "ex-dividend" in world.refuse("bad_contract", prepare(world, "forward"), "alice", "bob")


def go_ex(world):
    """Reach the ex-date of a dividend of 1.00 a share."""
    day = world.now_ms // DAY_MS + 1
    terms = ActionKind.DIVIDEND, SHARE, 1, CASH, 100, day + 8, day + 9
    world.do(dividend := AnnounceAction(account("issuer"), salt(), *terms, ex_day=day), "issuer", "csdc")
    world.wait_until(at(day, 1))
    return dividend


def test_a_sale_of_restricted_shares_leaves_the_dividend_with_the_seller():
    world = company.restricted()
    world.do(FundAction(go_ex(world).id, CASH, 100_000), "issuer")
    assert company.run_to(world, company.accepted(world)) == "completed"
    world.pass_days(12)
    assert company.gains(world) == (2_000 + 600, 300, 100, -2_000, -1_000)


def test_a_trade_across_ledgers_cannot_buy_a_dividend_that_has_gone_ex():
    a, b = ledgers.linked()
    cum = ledgers.sale(a, b, asset=SHARE, deadline_ms=a.now_ms + 3 * DAY_MS)
    go_ex(a)
    ex = ledgers.sale(a, b, asset=SHARE).earmark(a.hash)
    for earmark in ex, replace(ex, as_of_ms=0):
        assert "ex-dividend" in a.refuse("bad_trade", earmark, "alice")
    a.refuse("late", cum.earmark(a.hash), "alice")  # As for a draft: a seller who agrees now expects the dividend.
