"""Bob sets a price of 1.00, which includes a dividend of 0.15. Then the ex-date begins, and Alice agrees."""

from dataclasses import replace
from functools import partial

import pytest

from p2pledger import core
from p2pledger.market.features.exchange.old_bids import PAGE, BidSweep
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, WithdrawAction
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.board import AcceptQuote, RequestQuotes, SendQuote
from p2pledger.primitives.market.drafts import ExecuteDraft, SignDraft
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.trading import Side, TimeInForce
from p2pledger.primitives.responses.board import Postings
from p2pledger.primitives.text.prices import PRICE_SCALE
from tests.market.features.approvals.requests import requesting
from tests.market.features.corporate_actions import bonds
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce
from tests.market.features.corporate_actions.servicing import announced, coupon, fund, market
from tests.market.features.drafts.drafts import posting
from tests.market.features.exchange import venue
from tests.market.features.exchange.venue import ask, bid, listed
from tests.market.features.restrictions import company
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, in_bulk
from tests.market.small_market import key
from tests.market.trades.routes import ALICE, BOB
from tests.market.trading import TODAY, affirm, at, dvp, instruct, offer, salt

EX = TODAY + 1
GTC = {"time_in_force": TimeInForce.GTC}
DATED = "instruction", "drafted instruction"
UNDATED = "bid", "offer", "draft", "approved trade", "approved bid", "approved offer", "approved take", "approved draft"


def announce_dividend(world):
    dividend = announced(world, kind=ActionKind.DIVIDEND, ex_day=EX, record_day=EX + 1, payment_day=EX + 2)
    fund(world, dividend)
    return dividend


def prepare(world, route):
    """Bind Bob, and return the transactions that complete the purchase of 100 bonds."""
    trade = Transfer(ALICE, BOB, BOND, 100), Transfer(BOB, ALICE, CASH, 10_000)
    side = instruct("bob", dvp(quantity=100, price=10_000), "alice", settle_day=EX + 2)
    drafted = (side, affirm(side, "alice")) if route == "drafted instruction" else trade
    draft = replace(posting(world, *drafted, by="bob"), expires_ms=at(EX + 20))
    buying = offer("bob", gives=CASH, gives_amount=10_000, takes=BOND, takes_amount=100, expires_ms=at(EX + 90))
    selling = offer(gives_amount=100, takes_amount=10_000, expires_ms=at(EX + 90))
    by_draft = [draft, SignDraft(draft.id, BOB)], [ExecuteDraft(draft.id, ALICE), *drafted]
    first, *rest = {
        "instruction": ([side], [affirm(side, "alice")]),
        "drafted instruction": by_draft,
        "draft": by_draft,
        "bid": ([bid("bob", 100, 100, **GTC)], [ask("alice", 100, 85)]),
        "offer": ([buying], [TakeOffer(buying.id, ALICE, 1)]),
        "trade": (trade,),
        "take": ([TakeOffer(selling.id, BOB, 1)],),
    }[route.removeprefix("approved ")]
    if route.startswith("approved"):
        request = requesting(BOB, [first, trade], at(EX + 20))  # The core leaves a last step to Python.
        rest.insert(0, [ExecuteApproved(request[0].id, BOB, 1, (key("bob").public_key,)), *first])
        first = request
        world.do(selling, "alice")
    world.do(first, "bob")
    return rest


def announce_coupon(world, kind=ActionKind.INTEREST):
    fund(world, announced(world, kind=kind, record_day=EX, payment_day=EX + 2))


def purchase(route, day, versions=(8, 8), announce_income=announce_dividend):
    """Return the units that Bob has bought, their cost less their dividend, and the first refusal."""
    world = listed(market(rules_version=versions[0]))
    announce_income(world)
    transactions = prepare(world, route)
    world.rules_version = versions[1]
    world.pass_days(day - TODAY)
    reasons = [world.judged(each, "alice", "bob")[0] for each in transactions]
    world.pass_days(5)
    refusal = next((each for each in reasons if each != "ok"), "")
    return world.free("bob", BOND) - 1_000, 65_000 - world.holding("bob", CASH).total, refusal


@pytest.mark.quick_cases("ex-draft", "recorded-offer", "ex-approved trade")
@pytest.mark.parametrize("route", DATED + UNDATED)
@pytest.mark.parametrize("day", [TODAY, EX, EX + 2], ids=["cum", "ex", "recorded"])
def test_the_buyer_gets_the_dividend_or_no_trade(route, day):
    no_trade = 0, 0, "" if route == "bid" else "late"
    assert purchase(route, day) == ((100, 8_500, "") if day == TODAY or route in DATED else no_trade)


@pytest.mark.quick_cases("recorded-bid", "recorded-offer", "record date-offer")
@pytest.mark.parametrize("route", UNDATED)
@pytest.mark.parametrize("day", [EX, EX + 1], ids=["record date", "recorded"])
def test_the_buyer_gets_the_coupon_or_no_trade(route, day):
    no_trade = 0, 0, "" if route == "bid" else "late"
    assert purchase(route, day, (10, 10), announce_coupon) == ((100, 8_500, "") if day == EX else no_trade)


@pytest.mark.quick_cases("bid")
@pytest.mark.parametrize("route", ["bid", "offer"])
def test_a_price_from_version_9_pays_for_a_lost_coupon_only_until_the_upgrade(route):
    assert purchase(route, EX + 1, (9, 9), announce_coupon) == (100, 10_000, "")
    for days in 1, 45:  # The coupon has closed by then.
        assert purchase(route, EX + days, (9, 10), announce_coupon)[:2] == (0, 0)


def test_an_instalment_outdates_a_price_like_a_coupon():
    announce_instalment = partial(announce_coupon, kind=ActionKind.AMORTISATION)
    assert purchase("offer", EX + 1, (10, 10), announce_instalment) == (0, 0, "late")


def test_interest_on_money_outdates_no_price():
    world = listed(market())
    world.do(Issue(OTHER_CASH, account("icbc"), 100_000), "cmbc")
    world.do(replace(coupon(asset=CASH, money=OTHER_CASH, per=1_000, amount=1), by=account("icbc")), "icbc")
    sale = venue.enter(world, ask("alice", 1, 200, **GTC))
    world.pass_days(2)
    assert in_bulk(world, [bid("bob", 1, 200)], "bob") == core.compiled
    assert venue.outcome_of(world, sale) == ("filled", 1, 200)


def test_the_record_date_of_a_serviced_bond_clears_the_bids_and_later_ones_fill_in_bulk():
    world = listed(market())
    world.do(bonds.bond(), "issuer", "csdc")
    old = venue.enter(world, ask("alice", 1, 200, **GTC), bid("bob", 1, 100, **GTC))
    record_day = TODAY + 184  # The day before the first coupon.
    bonds.live(world, record_day)
    assert venue.depth(world) == ([(100, 1)], [(200, 1)])
    bonds.live(world, record_day + 1)
    assert (venue.depth(world), venue.outcome_of(world, old)) == (([], [(200, 1)]), ("cancelled", 0, 0, "late"))
    world.pass_days(3)
    assert in_bulk(world, [bid("bob", 1, 200)], "bob") == core.compiled


def test_a_quote_to_buy_does_not_outlast_a_coupon():
    announce_coupon(world := market())
    terms = {"security": BOND, "money": CASH, "quantity": 100, "expires_ms": at(EX + 9)}
    request = RequestQuotes(by=ALICE, salt=salt(), side=Side.SELL, **terms)
    quote = SendQuote(by=BOB, salt=salt(), answers=request.id, side=Side.BUY, price=PRICE_SCALE, **terms)
    world.do([request, quote], "alice", "bob")
    world.pass_days(2)
    world.refuse("late", AcceptQuote(by=ALICE, quote=quote.id, security=BOND, quantity=100), "alice")


@pytest.mark.slow
@pytest.mark.parametrize("route", UNDATED[:4])
def test_version_7_keeps_its_results_and_its_drafts_complete(route):
    assert purchase(route, EX, (7, 7)) == (100, 10_000, "")
    assert purchase(route, EX, (7, 8))[0] == (0 if route in ("bid", "offer") else 100)


@pytest.mark.slow
@pytest.mark.parametrize("route", ["bid", "offer"])
@pytest.mark.parametrize("days", [2, 45])
def test_a_price_stays_old_after_the_record_date_and_after_the_dividend_has_closed(route, days):
    assert purchase(route, EX + days, (7, 8))[:2] == (0, 0)


@pytest.mark.quick_cases("True")
@pytest.mark.parametrize("is_listed_first", [True, False])
def test_the_ex_date_clears_the_bids_and_later_ones_fill_in_bulk(is_listed_first):
    world = market()
    for step in (listed, announce_dividend) if is_listed_first else (announce_dividend, listed):
        step(world)
    old = venue.enter(world, ask("alice", 1, 200, **GTC), *(bid("bob", 1, 100, **GTC) for _ in range(PAGE + 1)))
    world.do(bid("carol", 1, 85, **GTC), "carol", at_ms=at(EX))
    venue.run(world)
    assert venue.depth(world) == ([(85, 1)], [(200, 1)])
    assert venue.outcome_of(world, old) == ("cancelled", 0, 0, "late")
    assert not any(world.books.rows(BidSweep))
    world.pass_days(3)
    assert in_bulk(world, [ask("alice", 1, 85), bid("bob", 1, 200)], "alice", "bob") == core.compiled
    assert venue.depth(world) == ([], [])


def test_a_withdrawn_dividend_cancels_no_bid():
    world = listed(market())
    world.do([WithdrawAction(announce_dividend(world).id), bid("bob", 1, 100, **GTC)], "issuer", "csdc", "bob")
    world.pass_days(2)
    assert venue.depth(world) == ([(100, 1)], [])


def test_an_old_bid_does_not_move_the_price_of_an_auction():
    announce_dividend(world := listed(market(rules_version=7)))
    venue.phase(world, "call")
    venue.enter(world, bid("bob", 20, 100, **GTC))
    world.rules_version = 8
    world.pass_days(3)
    sold = venue.enter(world, bid("carol", 10, 85), ask("alice", 10, 85))
    venue.phase(world, "continuous")
    assert venue.outcome_of(world, sold) == ("filled", 10, 850)


@pytest.mark.quick_cases("recorded")
@pytest.mark.parametrize(
    ("record_day", "days", "gains"),
    [(EX + 8, 3, (2_500, -1_900)), (EX, 3, (2_500, -1_900)), (EX, 40, (600, 0))],
    ids=["ex", "recorded", "closed"],
)
def test_an_accepted_sale_of_restricted_shares_includes_the_dividend(record_day, days, gains):
    world = company.restricted(investor_days=days)
    terms = ActionKind.DIVIDEND, SHARE, 1, CASH, 100, record_day, record_day + 1
    dividend = AnnounceAction(account("issuer"), salt(), *terms, ex_day=EX)
    world.do(dividend, "issuer", "csdc")
    world.do(FundAction(dividend.id, CASH, 100_000), "issuer")
    company.run_to(world, company.accepted(world))
    world.pass_days(12)
    seller, _, _, buyer, _ = company.gains(world)
    assert (seller, buyer) == gains


@pytest.mark.slow
@pytest.mark.parametrize(
    ("split_days", "shares", "gains"), [(0, 200, (3_000, -1_800)), (3, 0, (600, 0))], ids=["before", "after"]
)
def test_a_sale_of_restricted_shares_with_a_split_around_the_record_date(split_days, shares, gains):
    world = company.restricted(investor_days=8)
    sale = company.accepted(world)
    announce(world, MANDATORY["split"], split_days)
    world.pass_days(1.1)
    dividend = AnnounceAction(account("issuer"), salt(), ActionKind.DIVIDEND, SHARE, 1, CASH, 100, EX, EX + 1)
    world.do(dividend, "issuer", "csdc")
    world.do(FundAction(dividend.id, CASH, 200_000), "issuer")
    company.run_to(world, sale)
    world.pass_days(12)
    seller, _, _, buyer, _ = company.gains(world)
    assert (world.free("dave", SHARE), (seller, buyer)) == (shares, gains)


@pytest.mark.parametrize("side", Side)
def test_a_quote_to_buy_is_not_offered_after_the_ex_date(side):
    announce_dividend(world := market())
    request = RequestQuotes(ALICE, salt(), side.opposite, BOND, 100, CASH, at(EX + 1), (BOB,))
    world.do([request, SendQuote(BOB, salt(), request.id, side, BOND, 100, 10**8, CASH, at(EX + 1))], "alice", "bob")
    world.wait_until(at(EX, 9))
    is_firm = side is Side.SELL
    for name, is_listed in ("alice", is_firm), ("bob", True):
        assert len(company.ask(world, name, Postings, "negotiations", account(name), b"").lines) == 1 + is_listed
    assert ("accept_quote" in company.tasks(world, "alice")) == is_firm
    assert ("withdraw_posting" in company.tasks(world, "bob")) != is_firm
