"""A depository bars a party from its register, by a permission that names every way of trading."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import AgreeContract, Eligible, PublishValue
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Instruct, Settle
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.market.parties import Allocate, Effect, OpenSubAccount, RoleNumber, SetPermission
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.credit_world import SSE, checked, figures, grant
from tests.market.execution.metering import CAROL, with_pool
from tests.market.features.contracts.contracts import agreed, forward
from tests.market.features.corporate_actions import reorganising
from tests.market.features.cross_ledger import ledgers
from tests.market.features.exchange.venue import ask, bid, listed
from tests.market.features.programs.sample_programs import DESK, call, deploy
from tests.market.features.restrictions import company
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, founded, in_bulk, with_money
from tests.market.trades.routes import IMMEDIATE, WAYS, bar, prepare
from tests.market.trading import TODAY, affirm, dvp, instruct, offer, salt

ALICE, BOB = account("alice"), account("bob")
KINDS = Transfer, Instruct, Affirm, Settle, PlaceOffer, TakeOffer, EnterTradingOrder, AgreeContract, OpenRepo
CODES = tuple(sorted(each.code for each in KINDS))
BAR = SetPermission(account("csdc"), "barred", Effect.DENY, RoleNumber.ANYBODY, BOB, CODES, register=b"CSDC")
SALE, PURCHASE = instruct("alice", dvp(), "bob"), instruct("bob", dvp(), "alice")
HERS, HIS = offer("alice"), offer("bob")
MASTER = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(BOND, read_rate("0%")),), (ALICE,), 30)
ROUTES = {  # (before the bar, after it)
    "control: he instructs a purchase": ([], [PURCHASE, affirm(PURCHASE, "alice")]),
    "control: he bids": ([ask("alice", 10, 100)], [bid("bob", 10, 100)]),
    "control: his resting ask": ([ask("bob", 10, 100)], [bid("alice", 10, 100)]),
    "he affirms a purchase": ([], [SALE, affirm(SALE, "bob")]),
    "he takes an offer": ([HERS], [TakeOffer(HERS.id, BOB, 1)]),
    "his standing offer": ([HIS], [TakeOffer(HIS.id, ALICE, 1)]),
    "he sells forward": ([], [agreed("alice", "bob", **forward())]),
    "he buys in a repo": (
        [MASTER, PublishValue(ALICE, asset_text(BOND), TODAY, "1")],
        [OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, BOND, 10, CASH)],
    ),
}


@pytest.mark.parametrize("route", ROUTES)
def test_his_holding_does_not_change(route):
    world, (before, after) = listed(), ROUTES[route]
    world.do([*before, BAR], "alice", "bob", "csdc")
    world.judged(after, "alice", "bob")
    world.pass_days(8)
    assert world.holding("bob", BOND).total == 1_000


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(
    ("scope", "is_barred"),
    [
        ({"register": b"CSDC"}, True),
        ({"register": b"ICBC"}, True),
        ({"register": b"CCDC"}, False),
        ({"register": b"CSDC", "most_amount": 9}, True),
        ({"register": b"CSDC", "most_amount": 10}, False),
        ({"register": b"ICBC", "most_amount": 999}, True),
        ({"register": b"ICBC", "most_amount": 1_000}, False),
    ],
    ids=str,
)
def test_a_bar_covers_both_assets(way, scope, is_barred):
    world = listed()
    operations = prepare(world, way)
    bar(world, BOB, *operations, **scope)
    assert world.judged(operations, "alice", "bob")[::2] == (("not_permitted", "barred") if is_barred else ("ok", ""))


@pytest.mark.parametrize("way", WAYS)
def test_a_buyer_needs_the_permission_that_others_have(way):
    world = listed()
    operations = prepare(world, way)
    bar(world, ALICE, *operations, effect=Effect.ALLOW, register=b"CSDC")
    world.refuse("not_permitted", operations, "alice", "bob", rule="barred")


@pytest.mark.parametrize("way", IMMEDIATE)
def test_the_trades_of_others_stay_in_the_core(way):
    world = listed()
    bar(world, account("carol"), *KINDS)
    assert in_bulk(world, prepare(world, way), "alice", "bob")


def test_a_maximum_for_all_registers_limits_the_quantity_of_an_order():
    world = listed()
    bar(world, BOB, EnterTradingOrder, most_amount=10)
    assert in_bulk(world, prepare(world, "book"), "bob")
    world.refuse("not_permitted", bid("bob", 11, 1), "bob")


def test_a_free_delivery_is_no_trade():
    world = listed()
    world.do(BAR, "csdc")
    assert in_bulk(world, [Transfer(ALICE, BOB, BOND, 1), Transfer(ALICE, BOB, CASH, 1)], "alice")


def test_a_payment_from_another_bank_is_a_price():
    world = with_money(founded())
    world.do(BAR, "csdc")
    payment = PayAcross(BOB, ALICE, CASH, OTHER_CASH, 100, salt())
    world.refuse("not_permitted", [Transfer(ALICE, BOB, BOND, 1), payment], "alice", "bob", rule="barred")


def test_a_subscriber_who_is_barred_later_is_refunded():
    world = listed()
    world.do(operations := prepare(world, "subscription"), "bob")
    bar(world, BOB, *operations, register=b"CSDC")
    world.pass_days(3)
    assert (world.holding("bob", BOND).total, world.free("bob", CASH)) == (1_000, 50_000)


@pytest.mark.parametrize("way", WAYS)
def test_open_business_of_version_6_completes(way):
    world = listed(founded(rules_version=6))
    bar(world, account("carol"), *KINDS)
    grant(world, LimitKind.CREDIT, "broker", "bob", CASH, 1_000)
    operations = prepare(world, way)
    world.rules_version = 7 if way in IMMEDIATE else 6
    world.do(operations, "alice", "bob")
    world.rules_version = 7
    world.pass_days(8)
    assert (world.free("bob", BOND), world.free("bob", CASH), figures(world, "credit")[1]) == (1_010, 49_000, 0)


def test_a_program_is_no_way_around_a_bar():
    world = founded()
    desk = deploy(world, DESK)
    world.do([Transfer(ALICE, desk, BOND, 10), BAR], "alice", "csdc")
    purchase = [Transfer(BOB, desk, CASH, 100), call(desk, "send", BOND, BOB, 1)]
    world.refuse("not_permitted", purchase, "alice", "bob", rule="barred")


@pytest.mark.parametrize("effect", Effect)
def test_a_customer_can_be_barred_but_needs_no_permission_of_her_own(effect):
    world = listed()
    pool, is_barred = with_pool(world), effect is Effect.DENY
    world.do(hers := OpenSubAccount(account=pool, salt=salt(), customer=CAROL), "broker", "pool")
    world.do(AuthoriseVenue(hers.id, SSE, True), "broker")
    bar(world, CAROL if is_barred else account("broker"), Allocate, *KINDS, effect=effect)
    order = replace(ask("broker", 1, 100), by=hers.id)
    for each in Transfer(hers.id, BOB, BOND, 1), order, Allocate(pool, b"", CAROL, BOND, 1):
        expected = ("not_permitted", "a permission bars the customer") if is_barred else ("ok", "")
        assert world.judged(each, "broker")[::2] == expected
    assert checked(world, hers.id, BOND, 1) == ("restricted", 0)


def test_a_bar_on_the_money_stops_a_restricted_sale_and_a_tender():
    world = company.restricted()
    bar(world, ALICE, sale := company.offer(world), register=b"ICBC")
    world.refuse("not_permitted", sale, "alice", rule="barred")
    world = reorganising.with_outturns(founded())
    tender = reorganising.announce(world, reorganising.VOLUNTARY["tender"])
    bar(world, ALICE, Elect, register=b"ICBC")
    world.refuse("not_permitted", Elect(ALICE, tender.id, SHARE, 10), "alice", rule="barred")


def test_a_barred_party_does_not_buy_with_money_on_another_ledger():
    here, there = ledgers.linked()
    earmark = ledgers.trade((here, (ALICE, BOB, SHARE, 1)), (there, (BOB, ALICE, CASH, 1))).earmark(here.hash)
    bar(here, BOB, earmark)
    here.refuse("not_permitted", earmark, "alice", rule="barred")
