"""A broker's customer fares as a direct owner does. A dividend is 0.15 a unit."""

from dataclasses import replace

import pytest

from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.recovery.porting import MAX_WITHDRAWN
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.governance import PortHolding
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.market.parties import Allocate
from tests.market.features.corporate_actions.servicing import announced, fund, market
from tests.market.features.exchange.venue import ask, depth, listed
from tests.market.features.governance.council import VOTERS, council, enact
from tests.market.features.parties.customers import BROKER, CAROL, DAVE, open_sub, with_customer
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trades.routes import ALICE
from tests.market.trading import TODAY, affirm, at, instruct, offer

EX = TODAY + 1
SIGNERS = "alice", "broker", "dave"


def gone_ex(rules_version=8):
    world = with_customer(market(rules_version=rules_version))
    world.do([Issue(SHARE, BROKER, 100), Issue(CASH, BROKER, 900), Issue(CASH, DAVE, 900)], "issuer", "icbc")
    days = {"ex_day": EX, "record_day": EX + 1, "payment_day": EX + 2}
    fund(world, announced(world, kind=ActionKind.DIVIDEND, asset=SHARE, **days), 31_500)
    world.wait_until(at(EX, 10))
    return world


def deliveries(his):
    """Return the ways in which 100 shares reach Dave's sub-account, and whether they are bought in versions 7 and 8."""
    from_alice, from_house = (Transfer(each, his, SHARE, 100) for each in (ALICE, BROKER))
    allocated, deposit = Allocate(BROKER, b"", DAVE, SHARE, 100), Transfer(ALICE, BROKER, SHARE, 100)
    legs = Leg(ALICE, his, SHARE, 100), Leg(DAVE, ALICE, CASH, 500)
    trade = instruct("alice", legs, "dave", trade_day=EX, settle_day=EX + 1)
    return {
        "he pays there": ([from_alice, Transfer(his, ALICE, CASH, 500)], True, True),
        "he pays directly": ([from_alice, Transfer(DAVE, ALICE, CASH, 500)], False, True),
        "he instructs": ([trade, affirm(trade, "dave")], False, True),
        "the broker pays": ([from_alice, Transfer(BROKER, ALICE, CASH, 500)], True, True),
        "the broker sells": ([from_house, Transfer(his, BROKER, CASH, 500)], True, True),
        "allocations": ([allocated, Allocate(BROKER, DAVE, b"", CASH, 500)], False, True),
        "a portfolio": ([from_house, Transfer(BROKER, his, CASH, 500)], True, False),
        "a deposit": ([deposit, allocated, Allocate(BROKER, b"", DAVE, CASH, 500)], False, False),
    }


@pytest.mark.quick_cases("8-he pays directly", "8-allocations", "8-a portfolio")
@pytest.mark.parametrize("way", deliveries(DAVE))
@pytest.mark.parametrize("rules_version", [7, 8])
def test_only_a_purchase_leaves_the_dividend_with_the_deliverer(way, rules_version):
    his = open_sub(world := gone_ex(rules_version), DAVE)
    operations, *is_bought = deliveries(his)[way]
    world.do(Issue(CASH, his, 500), "icbc")
    world.do(operations, *SIGNERS)
    before = world.books.holding(CASH, his).free
    world.pass_days(4)
    assert world.books.holding(SHARE, his).free == 100
    assert world.books.holding(CASH, his).free - before == (0 if is_bought[rules_version - 7] else 1_500)


@pytest.mark.parametrize(("rules_version", "result"), [(7, "ok"), (8, "bad_custody")])
def test_a_pooled_customer_does_not_buy_ex_dividend(rules_version, result):
    world = gone_ex(rules_version)
    world.do([Allocate(BROKER, b"", DAVE, SHARE, 1), Allocate(BROKER, b"", DAVE, CASH, 500)], "broker")
    purchase = Allocate(BROKER, b"", DAVE, SHARE, 1), Allocate(BROKER, DAVE, b"", CASH, 500)
    assert world.judged(purchase, "broker")[0] == result


@pytest.mark.parametrize(("rules_version", "income"), [(7, 13_500), (8, 15_000)])
def test_the_paying_account_owes_the_dividend_on_shares_that_were_bought_back(rules_version, income):
    treasury = open_sub(world := gone_ex(7), account("issuer"))
    world.do([Transfer(ALICE, treasury, SHARE, 100), Transfer(BROKER, ALICE, CASH, 900)], *SIGNERS)
    world.rules_version = rules_version
    world.pass_days(4)
    assert [world.free(name, CASH) for name in ("alice", "carol", "broker")] == [50_900 + income, 65_000, 1_500]
    assert any(world.books.rows(Obligation)) == (rules_version == 7)


def test_a_customer_ports_the_units_that_her_expelled_broker_has_offered():
    hers = open_sub(world := listed(with_customer(council(VOTERS[:4]))))
    offers = [offer(lots=10, expires_ms=at(TODAY + 365)) for _ in range(MAX_WITHDRAWN)]
    world.block(*(world.signed(replace(each, by=hers), "broker") for each in (*offers, ask("broker", 10, 100))))
    enact(world, ExpelMember(BROKER))
    for rules_version, units in (7, 70), (8, 390), (8, 400):
        world.rules_version = rules_version
        world.do(PortHolding(BROKER, CAROL, BOND, CAROL), "carol")
        assert world.free("carol", BOND) == units
    assert depth(world) == ([], [])


@pytest.mark.slow
@pytest.mark.parametrize(("is_paid", "incomes"), [(True, [1_500, 0]), (False, [0, 1_500])])
def test_a_house_passes_on_an_ex_dividend_purchase_by_allocating_it_against_money(is_paid, incomes):
    """The house had 100 shares before. A free allocation gives away their dividend, like a transfer."""
    his = open_sub(world := gone_ex(), DAVE)
    world.do(Issue(CASH, his, 500), "icbc")
    world.do([Transfer(ALICE, BROKER, SHARE, 100), Transfer(BROKER, ALICE, CASH, 500)], *SIGNERS)
    world.do([Allocate(BROKER, b"", DAVE, SHARE, 100), *[Allocate(BROKER, DAVE, b"", CASH, 500)] * is_paid], "broker")
    before = {each: world.books.holding(CASH, each).free for each in (BROKER, his)}
    world.pass_days(4)
    assert [world.books.holding(CASH, each).free - free for each, free in before.items()] == incomes
