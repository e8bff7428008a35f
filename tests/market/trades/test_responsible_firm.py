"""A firm's limits and mandate cover the trades of its sub-accounts and further accounts."""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.features.settlement.fails import collection
from p2pledger.market.features.settlement.fails.penalty_rows import IndebtedCustomer
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.features.settlement.views.reports import cash_flows
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import Affirm, AuthoriseVenue, Leg, Origin
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.responses.fails import Penalties
from p2pledger.primitives.responses.views import Tasks
from tests.market.credit_world import checked, figures
from tests.market.features.contracts.contracts import agreed, forward
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise, with_outturns
from tests.market.features.exchange.venue import SSE, listed, read
from tests.market.features.parties.customers import BOB, BROKER, DAVE, open_sub, sale, with_customer
from tests.market.features.settlement import fails
from tests.market.features.settlement.sides import side
from tests.market.market_world import BOND, CASH, SHARE, account, founded, in_bulk
from tests.market.small_market import key
from tests.market.trading import TODAY, at, instruct, settle
from tests.market.walk.credit import recount_credit

ICBC = account("icbc")
SIGNERS = "broker", "bob", "sse", "icbc", "desk"
LIMITS = {
    "credit line": SetLimit(ICBC, BROKER, LimitKind.CREDIT, BOND, 19),
    "on the firm": SetLimit(BOB, BROKER, LimitKind.COUNTERPARTY, BOND, 19),
    "by the firm": SetLimit(BROKER, BOB, LimitKind.COUNTERPARTY, CASH, 1_999),
    "venue limit": SetLimit(SSE, BROKER, LimitKind.VENUE, BOND, 19),
}


def register(world, desk):
    world.do(RegisterAccount(desk, BROKER, account("csdc"), Tier.BROKER, AccountKind.OWN), "broker", "desk", "csdc")


def market(rules_version=8):
    world = listed(with_customer(founded(rules_version=rules_version)))
    hers = open_sub(world)
    world.do([AuthoriseVenue(each, SSE, True) for each in (hers, BOB)], "broker", "bob")
    return world, hers


def sell(route, seller):
    """Return the operations by which an account of the broker sells 10 bonds to Bob for 10.00."""
    entered, affirmed = sale(seller, 10, 1_000, settle_day=TODAY + 1)
    if route == "own sides":
        own, terms = entered.salt.hex()[-8:], {"quantity": 10, "price": 1_000}
        return [side(BOB, BROKER, own, BROKER, **terms), side(BROKER, BOB, own, seller, **terms)]
    if route == "venue":
        return [replace(entered, by=SSE, origin=Origin.VENUE, counterparty=b"")]
    if route == "forward":
        terms = forward(notionalPrincipal="10", notionalPrincipal2="10")
        return [replace(agreed("bob", "broker", **terms), other=seller)]
    return [entered, affirmed]


def used(world):
    recount_credit(world.books)
    return [row.used for kind in LimitKind for _, row in world.books.rows(LimitRow, bytes((kind,)))]


@pytest.mark.quick_cases("own sides-on the firm", "venue-venue limit", "affirmation-by the firm", "forward-credit line")
@pytest.mark.parametrize("limit", LIMITS)
@pytest.mark.parametrize("route", ["affirmation", "own sides", "venue", "forward"])
def test_a_firms_limit_counts_each_route_until_it_settles(route, limit):
    world, seller = market()
    if route == "forward":  # A sub-account agrees no contracts.
        register(world, seller := world.open("broker", "desk"))
        world.do(Issue(BOND, seller, 20), "issuer")
    world.do(LIMITS[limit], *SIGNERS)
    assert in_bulk(world, sell(route, seller), *SIGNERS) == (core.compiled and route != "forward")
    applies = limit != "venue limit" or route == "venue"
    assert world.judged(sell(route, seller), *SIGNERS)[0] == ("over_limit" if applies else "ok")
    world.pass_days(8)
    assert (used(world), world.free("bob", BOND)) == ([0], 1_010 if applies else 1_020)


def test_the_limits_of_an_account_and_its_firm_both_count_and_are_freed_in_bulk():
    world, hers = market()
    world.do([*LIMITS.values(), replace(LIMITS["credit line"], account=hers)], *SIGNERS)
    world.do(trade := replace(*sell("venue", hers), settle_day=TODAY), "sse")
    assert sorted(used(world)) == [10, 10, 10, 10, 1_000]
    assert in_bulk(world, settle(trade.id, "sse"), "sse") == core.compiled
    assert not any(used(world))


@pytest.mark.parametrize("limit", ["credit line", "venue limit"])
def test_only_trades_after_the_upgrade_count_also_in_the_pre_trade_check(limit):
    world, hers = market(7)
    world.do([LIMITS[limit], *sell("venue", hers), *sell("venue", hers)], *SIGNERS)
    assert checked(world, hers, BOND, 20) == ("ok", 400)
    world.rules_version = 8
    world.do(sell("venue", hers), "sse")
    assert checked(world, hers, BOND, 10) == (limit.replace(" ", "_"), 9)
    world.pass_days(3)
    assert (used(world), world.free("bob", BOND)) == ([0], 1_030)


def test_an_account_that_joins_a_firm_releases_only_what_it_used():
    world, _ = market()
    desk = world.open("broker", "desk")
    world.do([Issue(BOND, desk, 20), LIMITS["on the firm"], *sell("affirmation", desk)], "issuer", *SIGNERS)
    register(world, desk)
    world.do(sell("affirmation", desk), *SIGNERS)
    world.pass_days(3)
    assert figures(world, "counterparty") == (19, 0, 10, 10)


def test_a_limit_on_the_named_sub_account_is_not_escaped_by_choosing_another():
    world, hers = market()
    world.do([replace(LIMITS["on the firm"], account=hers), side(BOB, hers, "P", hers)], "bob")
    world.refuse("over_limit", chosen := side(BROKER, BOB, "S", BROKER), "broker")
    world.do([LIMITS["on the firm"], chosen], "bob", "broker")


@pytest.mark.parametrize("kind", ["split", "merger"])
def test_the_firms_usage_follows_parts_and_reorganisations(kind):
    hers = open_sub(world := with_customer(with_outturns(founded())))
    limits = [SetLimit(ICBC, BROKER, LimitKind.CREDIT, each, 100) for each in (SHARE, NEW_SHARE)]
    trade = sale(hers, 100, 1_000, SHARE)
    part = [AllowPartial(hers, True), AllowPartial(BOB, True), SettlePart(trade[0].id, BOB, SHARE, 40)]
    world.do([Issue(SHARE, hers, 40), *limits, *trade, *part], "issuer", *SIGNERS)
    assert sum(used(world)) == 60
    reorganise(world, MANDATORY[kind])
    owed = sum(leg.amount for leg in legs_of(world.books, trade[0].id) if leg.asset != CASH)
    assert sum(used(world)) == owed != 60


@pytest.mark.parametrize("rules_version", [7, 8])
def test_an_allocation_meets_the_limits_of_its_account_and_counts_once_for_the_firm(rules_version):
    world, hers = market(rules_version)
    block = sell("affirmation", BROKER)
    her_line = SetLimit(BROKER, hers, LimitKind.CREDIT, BOND, 6)
    world.do([LIMITS["on the firm"], her_line, AllowPartial(BOB, True), Issue(BOND, BROKER, 4)], "issuer", *SIGNERS)
    world.do(block, *SIGNERS)

    def allocate(units):
        return AllocateBlock(block[0].id, BROKER, BOND, (Allocation(hers, units), Allocation(BROKER, 10 - units)))

    world.refuse("over_limit" if rules_version == 8 else "bad_part", allocate(7), "broker")
    world.rules_version = 8
    world.do(allocate(6), "broker")
    assert used(world) == [6, 10]
    world.pass_days(3)
    assert (used(world), world.free("bob", BOND)) == ([0, 0], 1_010)


def fail_for_a_day(seller, buyer, mandates, rules_version=8):
    """A fail costs 50.00. Return the world and the accounts' gains."""
    world = with_customer(fails.market())
    world.rules_version = rules_version
    register(world, desk := world.open("broker", "desk"))
    named = {"broker": BROKER, "bob": BOB, "carol": open_sub(world), "dave": open_sub(world, DAVE), "desk": desk}
    world.do([Issue(CASH, each, 100_000) for each in named.values()], "icbc")
    before = {name: world.books.holding(CASH, each).free for name, each in named.items()}
    seller, buyer = named[seller], named[buyer]
    legs = Leg(seller, buyer, SHARE, 10_000), Leg(buyer, seller, CASH, 1)
    trade = replace(instruct("broker", legs, calendar="TARGET"), by=seller, counterparty=buyer)
    given = [fails.mandate(named[name], limit) for name, limit in mandates.items()]
    world.do([*given, trade, Affirm(trade.id, buyer, trade.digest)], *SIGNERS)
    fails.run(world, at(TODAY, 23))
    gains = {name: world.books.holding(CASH, each).free - before[name] for name, each in named.items()}
    return world, {name: gain for name, gain in gains.items() if gain}


PENALTIES = {
    "the broker pays": ("carol", "bob", {"broker": 9_000}, {"broker": -5_000, "bob": 5_000}),
    "both limits": ("carol", "bob", {"carol": 1, "broker": 20}, {"carol": -1, "broker": -20, "bob": 21}),
    "to a customer": ("broker", "carol", {"broker": 9_000}, {"broker": -5_000, "carol": 5_000}),
    "between customers": ("carol", "dave", {"broker": 9_000}, {"broker": -5_000, "dave": 5_000}),
    "to the broker": ("carol", "desk", {"carol": 7, "broker": 9_000}, {"carol": -7, "desk": 7}),
    "other keys bind no mandate": ("desk", "bob", {"broker": 9_000}, {}),
}


@pytest.mark.quick_cases("both limits", "to a customer", "other keys bind no mandate")
@pytest.mark.parametrize("case", PENALTIES)
def test_who_pays_a_penalty(case):
    *trade, gains = PENALTIES[case]
    assert fail_for_a_day(*trade)[1] == gains


@pytest.mark.slow
@pytest.mark.parametrize(("rules_version", "mandates"), [(7, {"broker": 9_000}), (8, {})])
def test_the_broker_sees_an_unpaid_penalty_and_its_mandate_pays_it_later(rules_version, mandates):
    world, gains = fail_for_a_day("carol", "bob", mandates, rules_version)
    assert not gains
    assert "authorise_penalties" in [line.what for line in read(world, Tasks, "tasks", BROKER, reader="broker").lines]
    world.rules_version = 8
    world.do(fails.mandate(BROKER), "broker")
    fails.run(world, at(TODAY + 1, 23))
    penalties = read(world, Penalties, "penalties", BROKER, b"", reader="broker")
    assert [line.paid for line in penalties.lines] == [5_000, 5_000]


@pytest.mark.parametrize("mandates", [{"broker": 9_000}, {}], ids=["old mandate", "new mandate"])
def test_a_brokers_mandate_pays_its_customers_debts_of_version_7_after_the_upgrade(mandates):
    world, gains = fail_for_a_day("carol", "bob", mandates, 7)
    assert not gains
    world.rules_version = 8
    world.wait_until(world.now_ms + 1)
    if not mandates:
        fails.run(world, world.now_ms + 1_000)
        world.do(fails.mandate(BROKER), "broker")
    fails.run(world, world.now_ms + 1_000)
    assert [line.paid for line in read(world, Penalties, "penalties", BROKER, b"", reader="broker").lines] == [5_000]
    assert not any(world.books.rows(IndebtedCustomer))


@pytest.mark.parametrize("page", [1, 8])
def test_a_brokers_new_mandate_collects_its_customers_debts_at_once(page, monkeypatch):
    monkeypatch.setattr(collection, "SLOT_TASKS", page)
    world, _ = fail_for_a_day("carol", "bob", {})
    world.do(fails.mandate(BROKER), "broker")
    fails.run(world, world.now_ms + 1_000)
    assert [line.paid for line in read(world, Penalties, "penalties", BROKER, b"", reader="broker").lines] == [5_000]
    assert not any(world.books.rows(IndebtedCustomer))


@pytest.mark.quick_cases("the broker's")
@pytest.mark.parametrize(
    ("buyer", "mandates", "expected"),
    [
        ("bob", {"broker": 1_000}, [(-4_000, True)]),
        ("bob", {"broker": 1_000, "carol": 1_000}, [(-3_000, False)]),
        ("bob", {}, []),
        ("broker", {"broker": 1_000}, [(5_000, True)]),
    ],
    ids=["the broker's", "both", "none", "owed to the broker"],
)
def test_the_brokers_cash_ladder_has_the_penalties_that_its_mandate_pays(buyer, mandates, expected):
    world, _ = fail_for_a_day("carol", buyer, mandates)
    flows = cash_flows(Reading(world.version, world.place, key("broker").public_key), {BROKER})
    assert [(each.amount, each.is_agreed) for each in flows if each.source == "penalty" and each.amount] == expected
