"""A buyer from the ex-date of a bonus issue on gets the units that it bought, and its seller keeps the bonus."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.bonus_issues import PendingBonus
from p2pledger.market.conditions.corporate_actions import MarketClaim
from p2pledger.market.conditions.markets import market_of
from p2pledger.market.features.netting.cover import Prices
from p2pledger.market.features.netting.novation import PrincipalTrade
from p2pledger.market.features.netting.replacement import replacement_cost
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, WithdrawAction
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.responses.reorganisations import ReorganisationStatus
from p2pledger.primitives.responses.views import Income
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import Kind, carry_out, outturn, terms_of
from tests.market.features.corporate_actions.servicing import ISSUER, market, told
from tests.market.features.cross_ledger import ledgers
from tests.market.features.exchange.venue import ask, bid, book, depth, enter, listed
from tests.market.features.netting import house
from tests.market.features.restrictions import company
from tests.market.features.settlement import fails
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account, in_bulk
from tests.market.trades.routes import ALICE, BOB, IMMEDIATE, prepare
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, offer, salt, state

EX, RECORD = TODAY + 1, TODAY + 2
SIGNERS = "issuer", "csdc"


def bonus(asset=BOND, ratio=(1, 10), **terms):
    days = {"salt": salt(), "ex_day": EX, "record_day": RECORD}
    return replace(terms_of(Kind.STOCK_DIVIDEND, outturn(asset, *ratio)), asset=asset, **days | terms)


def with_bonus(world=None, **terms):
    world = world or listed(market())
    world.do(announced := bonus(**terms), *SIGNERS)
    return world, announced


def finish(world):
    world.pass_days(5)
    open_trades.check(world)
    assert not any(any(world.books.rows(kind)) for kind in (MarketClaim, PendingBonus))
    return world.free("alice", BOND), world.free("bob", BOND)


@pytest.mark.parametrize("way", IMMEDIATE)
@pytest.mark.parametrize(("time_ms", "is_ex"), [(at(TODAY, 15), False), (at(EX, 15), True), (at(RECORD, 15), True)])
def test_a_trade_that_settles_before_the_record_date(way, time_ms, is_ex):
    world, _ = with_bonus()
    world.wait_until(time_ms)
    is_in_core = in_bulk(world, prepare(world, way), "alice", "bob")
    assert way == "instruction" or is_in_core != is_ex
    assert finish(world) == ((1_090, 1_110) if is_ex else (1_089, 1_111))


@pytest.mark.parametrize(
    "business", ["matched_pair", "locked", "held_back", "allocated", "unmatched", "committed", "netted", "novated"]
)
def test_an_open_trade_keeps_its_quantity(business):
    world = open_trades.market()
    world.do(calendar("WEST", utc_offset_minutes=-570), "operator")  # Its days begin at 09:30 UTC.
    terms = bonus(SHARE, (1, 9, 3), ex_day=TODAY, record_day=TODAY, calendar="WEST")
    world.do(terms, *SIGNERS)
    world.wait_until(at(TODAY, 9, 30))
    steps = (committed if business == "committed" else getattr(open_trades, business))(world, "nothing")
    afterwards = next(steps)
    assert carry_out(world, terms).lapsed == ""
    open_trades.check(world)
    if afterwards:
        afterwards()
    open_trades.run_to(world, at(TODAY + 5))
    assert next(steps, None) is None
    open_trades.check(world)
    assert world.holding("alice", SHARE).total == world.free("alice", SHARE) >= 1_110 - 126


def committed(world, action):
    limit = SetLimit(house.SSE, ALICE, LimitKind.VENUE, SHARE, 700)
    trade = instruct("sse", open_trades.SALE, origin=Origin.VENUE, settle_day=open_trades.DUE)
    world.do([limit, CommitUnits(ALICE, house.SSE, SHARE, 300), trade], "sse", "alice")
    yield
    assert open_trades.gains(world) == open_trades.bought(action)


def test_a_cycle_before_the_record_date_leaves_the_bonus_with_the_first_seller():
    world, _ = with_bonus(open_trades.market(), asset=SHARE)
    world.wait_until(at(EX, 9))
    for seller, buyer, units in (("bob", "carol", 60), ("alice", "bob", 100)):
        legs = [leg(seller, buyer, SHARE, units), leg(buyer, seller, CASH, units)]
        world.do(house.traded(legs, trade_day=EX, settle_day=EX), "sse")
    finish(world)
    assert [world.free(name, SHARE) for name in ("alice", "bob", "carol")] == [1_000, 40, 1_160]


@pytest.mark.parametrize(("trade_day", "units"), [(TODAY, 110), (EX, 100)])
def test_sides_that_match_after_the_record_date(trade_day, units):
    world, _ = with_bonus()
    world.wait_until(at(EX, 9))
    days = {"trade_day": trade_day, "settle_day": RECORD + 2}
    world.do(instruct("alice", dvp(quantity=100), "bob", **days), "alice")
    fails.run(world, at(RECORD + 1, 9))
    assert in_bulk(world, instruct("bob", dvp(quantity=100), "alice", **days), "bob") == (trade_day == EX)
    assert finish(world) == (1_100 - units, 1_100 + units)


def test_the_claim_shows_and_is_owed_by_a_buyer_that_gave_the_units_away():
    world, terms = with_bonus(ratio=(1, 4, 3))
    world.wait_until(at(EX, 9))
    world.do(prepare(world, "plain trade"), "alice", "bob")
    [line] = told(world, Income, "income", ALICE).lines
    assert (line.action, line.money, line.amount) == (terms.id, BOND, 2)
    assert ", ex-date " in told(world, ReorganisationStatus, "reorganisation", terms.id).next
    world.do(Transfer(BOB, account("dave"), BOND, 1_010), "bob")
    finish(world)
    assert [(x.debtor, x.creditor, x.amount) for _, x in world.books.rows(Obligation)] == [(BOB, ALICE, 2)]
    assert world.free("bob", CASH) == 50_000 - 1_000 - 150, "half a unit at 3.00"


@pytest.mark.parametrize("ending", ["withdrawn", "lapsed"])
def test_trades_stand_and_claims_end_without_the_bonus(ending):
    world, terms = with_bonus(ratio=(1, 7, 10**6))  # The issuer cannot pay for the fractions.
    world.wait_until(at(EX, 9))
    world.do(prepare(world, "plain trade"), "alice", "bob")
    if ending == "withdrawn":
        world.do(WithdrawAction(terms.id), *SIGNERS)
        assert in_bulk(world, prepare(world, "plain trade"), "alice", "bob")
    assert finish(world) == ((980, 1_020) if ending == "withdrawn" else (990, 1_010))
    assert told(world, ReorganisationStatus, "reorganisation", terms.id).status == ending


def test_old_bids_end_and_the_prices_of_the_book_stay():
    world, _ = with_bonus()
    enter(world, bid("bob", 10, 110))
    world.do(buying := offer("bob", gives=CASH, takes=BOND, expires_ms=at(RECORD)), "bob")
    fails.run(world, at(EX, 9))
    assert not any(depth(world))
    world.refuse("late", TakeOffer(buying.id, ALICE, 1), "alice")
    enter(world, ask("alice", 10, 100), bid("bob", 10, 100))
    finish(world)
    assert book(world).ticker.last_price == bid("bob", 10, 100).price


@pytest.mark.parametrize(("trade_day", "amounts"), [(TODAY, [5_500] * 3), (EX, [5_000] * 3)])
def test_penalties_value_each_trade_in_its_own_units(trade_day, amounts):
    """The price falls from 55.00 to 50.00. The second day has only the first one's price, as has the third."""
    world = fails.market()
    with_bonus(world, asset=SHARE)
    world.wait_until(at(EX, 9))
    legs = [leg("alice", "bob", SHARE, 10_000), leg("bob", "alice", CASH, 50_000_000)]
    trade = instruct("alice", legs, "bob", trade_day=trade_day, settle_day=EX, calendar="TARGET")
    world.do([fails.price("50", EX), trade, affirm(trade, "bob")], "sse", "alice", "bob")
    fails.run(world, at(RECORD + 1, 20))
    assert [amount for _, _, amount, _ in sorted(fails.charges(world))] == amounts


@pytest.mark.parametrize("price_day", [TODAY, EX])
@pytest.mark.parametrize("is_converted", [False, True])
def test_a_central_counterparty_values_an_ex_trade_at_the_ex_price(price_day, is_converted):
    world, terms = with_bonus(open_trades.market(), asset=SHARE)
    world.wait_until(at(EX, 9))
    house.publish(world, SHARE, "2" if price_day == EX else "2.2", price_day)
    trades = [house.traded(open_trades.SALE, trade_day=day, settle_day=RECORD + 2) for day in (TODAY, EX)]
    world.do(trades, "sse")
    if is_converted:
        carry_out(world, terms)
    books = world.books
    prices = Prices(books, market_of(books, house.NET), world.now_ms)
    sides = [PrincipalTrade(each.id, state(world, each.id), legs_of(books, each.id)) for each in trades]
    assert [replacement_cost(books, prices, each, ALICE) for each in sides] == [22_000 - 3_000, 20_000 - 3_000]


def test_contracts_and_other_ledgers_wait_for_the_record_date():
    world, _ = with_bonus()
    world.wait_until(at(EX, 9))
    assert "bonus issue" in world.refuse("bad_contract", prepare(world, "forward"), "alice", "bob")
    a, b = ledgers.linked()
    day = a.now_ms // DAY_MS + 1
    with_bonus(a, asset=SHARE, ex_day=day, record_day=day)
    a.wait_until(at(day, 1))
    assert "ex-dividend" in a.refuse("bad_trade", ledgers.sale(a, b, asset=SHARE).earmark(a.hash), "alice")


@pytest.mark.parametrize(
    ("terms", "why"),
    [
        (bonus(kind=Kind.SPLIT), "only a stock dividend"),
        (bonus(ex_day=RECORD + 2), "more than a day after"),
        (bonus(ex_day=TODAY), "has begun"),
    ],
)
def test_invalid_ex_dates(terms, why):
    assert why in market().refuse("bad_action", terms, *SIGNERS)


def test_an_ex_date_needs_version_9_and_an_unrestricted_security():
    world = market(rules_version=8)
    assert not world.outcome([world.signed(bonus(), *SIGNERS)]).receipt(0).succeeded
    assert "restricted" in company.restricted().refuse("bad_action", bonus(SHARE), *SIGNERS)


def dividend(ex_day, record_day):
    return AnnounceAction(ISSUER, salt(), ActionKind.DIVIDEND, BOND, 1, CASH, 1, record_day, TODAY + 7, ex_day=ex_day)


def tender(day):
    return replace(terms_of(Kind.TENDER, outturn(CASH, 1)), asset=BOND, salt=salt(), record_day=day)


@pytest.mark.parametrize("is_bonus_first", [False, True])
@pytest.mark.parametrize(
    ("other", "is_accepted"),
    [
        (dividend(EX, RECORD), True),
        (dividend(RECORD + 1, RECORD + 1), True),
        (dividend(RECORD, RECORD), False),
        (dividend(EX, RECORD + 1), False),
        (tender(TODAY), True),
        (tender(EX), False),
    ],
)
def test_other_actions_stay_out_of_the_ex_period(other, is_accepted, is_bonus_first):
    world, (first, second) = market(), (bonus(), other) if is_bonus_first else (other, bonus())
    world.do(first, *SIGNERS)
    if is_accepted:
        world.do(second, *SIGNERS)
    else:
        world.refuse("bad_action", second, *SIGNERS)


@pytest.mark.parametrize("part", [100, 5], ids=["control", "parts of 5"])
def test_an_ex_trade_that_settles_in_parts_leaves_the_bonus_with_its_seller(part):
    world, _ = with_bonus()
    world.do(calendar(), "operator", at_ms=at(EX, 9))
    days = {"trade_day": EX, "settle_day": EX, "calendar": "TARGET"}
    sale = instruct("alice", dvp("alice", "bob", 100, 1_000), "bob", **days)
    world.do([sale, affirm(sale, "bob"), AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    for _ in range(100 // part - 1):
        world.do(SettlePart(sale.id, BOB, BOND, part), "bob")
    assert finish(world) == (1_000, 1_200)
