"""Only a trade's principal legs are netted and guaranteed. Its charges are paid or owed after the pay-out."""

import pytest

from p2pledger import core
from p2pledger.engine.ledger.books import RowWritten
from p2pledger.market.features.netting.cycles import DeferredCharges, Entry
from p2pledger.market.features.netting.invariants import check_netting
from p2pledger.market.features.netting.reports import cash_flows, exposure
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.netting import DeclareDefault, side_id
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.views import Settled
from tests.market.features.netting.house import (
    CLOSE_MS,
    NET,
    SSE,
    audited,
    capped,
    cleared,
    house,
    is_settled,
    join,
    losses,
    publish,
    run,
    traded,
)
from tests.market.features.settlement.charging import owed
from tests.market.market_world import BOND, CASH, account
from tests.market.reading.queries import seen
from tests.market.small_market import key
from tests.market.trading import TODAY, at, dvp, leg, state

ALICE, BOB, COURT = account("alice"), account("bob"), account("court")
FEE, DUTY = leg("alice", "sse", CASH, 6), leg("bob", "broker", CASH, 9)


def entered(world, *legs):
    world.do(trade := traded(legs), "sse")
    return trade.id


def money(world, *names):
    return [world.free(name, CASH) for name in names]


def test_a_buyer_with_exactly_its_net_debit_settles_and_owes_the_duty():
    world = house(alice={BOND: 10}, bob={CASH: 1_004})
    trade = entered(world, DUTY, FEE, *dvp())
    run(world)
    assert (audited(world).settled, is_settled(world, trade)) == (1, True)
    assert (money(world, "alice", "bob", "sse", "broker"), owed(world)) == ([994, 0, 6, 4], [(BOB, DUTY.taker, 5)])
    moved = seen(world, Settled, "settled", state(world, trade).final.height, 0).lines
    assert [line.amount for line in moved] == [each.amount for each in dvp()]


def test_a_removed_trade_pays_no_charge_and_names_its_short_leg():
    world = house(alice={CASH: 50}, bob={CASH: 2_000})
    trade = entered(world, DUTY, FEE, *dvp())
    run(world)
    assert (state(world, trade).reason, state(world, trade).rule) == ("LACK", "leg 2: removed from cycle 1")
    assert (money(world, "alice", "bob"), owed(world)) == ([50, 2_000], [])


@pytest.mark.skipif(not core.compiled, reason="needs the compiled core")
def test_the_core_gathers_and_confirms_trades_with_charges():
    world = house(alice={BOND: 600}, bob={CASH: 70_000})
    world.do(trades := [traded([FEE, *dvp(), DUTY]) for _ in range(60)], "sse")
    told = [item for block in range(4) for item in world.wait_until(CLOSE_MS + block).due.told]
    in_python = {item.key for item in told if isinstance(item, RowWritten)}
    assert sum(each.id in in_python for each in trades) <= 4, "only the first and the last piece of gathering"
    assert money(world, "sse", "broker") == [360, 540]


@pytest.mark.parametrize(("payee", "is_netted"), [("carol", False), ("sse", True)])
def test_a_split_price_from_version_9_keeps_delivery_versus_payment(payee, is_netted):
    world = house(alice={BOND: 10}, bob={CASH: 300})
    world.rules_version = 9
    trade = entered(world, *dvp(price=1), leg("bob", payee, CASH, 999))
    world.rules_version = 10
    run(world)
    assert (is_settled(world, trade), any(world.books.rows(Entry))) == (is_netted, is_netted)


@pytest.mark.parametrize(("rules_version", "is_delivered"), [(8, False), (9, True)])
def test_charges_take_nothing_of_a_cap(rules_version, is_delivered):
    world = capped()
    world.rules_version = rules_version
    trade = entered(world, *dvp(quantity=90, price=9_000), FEE, DUTY)
    run(world, world.now_ms + 1_000)
    assert is_settled(world, trade) is is_delivered


def test_a_cash_cycle_collects_the_charges_after_its_pay_out():
    world = capped(cash=7_002)
    entered(world, *dvp(quantity=70, price=7_000), FEE, DUTY)
    run(world, world.now_ms + 1_000)
    assert (money(world, "bob", "sse"), list(check_netting(world.version))) == ([7_002, 0], [])
    read = Reading(world.version, world.place, key("sse").public_key)
    assert sorted(each.amount for each in exposure(read) if each.column == "trades") == [6, 9, 7_000]
    for accounts, amounts in ({ALICE}, [7_000, -6]), ({SSE}, [6]), ({ALICE, SSE}, [7_000]):
        assert [each.amount for each in cash_flows(read, accounts) if each.amount] == amounts
    run(world)
    assert (money(world, "alice", "bob", "sse", "broker"), losses(world, "bob")) == ([6_994, 0, 6, 2], {})
    assert (owed(world), any(world.books.rows(DeferredCharges))) == ([(BOB, DUTY.taker, 7)], False)


def test_a_guaranteed_trade_leaves_each_charge_with_its_payer():
    world, rebate = cleared(), leg("sse", "alice", CASH, 2)
    trade = entered(world, DUTY, *dvp(), FEE, rebate)
    run(world)
    assert state(world, trade).rule == NOVATED
    assert money(world, "alice", "sse", "broker", "dealer") == [996, 4, 0, 49_000]
    assert [each.amount for each in legs_of(world.books, side_id(trade, BOB))] == [10, 1_000]
    world.do(Issue(CASH, BOB, 1_009), "icbc")
    run(world, at(TODAY, 14))
    assert (money(world, "bob", "broker", "dealer"), owed(world)) == ([0, 9, 50_000], [])


def test_a_close_out_values_the_principal_legs():
    world = house(alice={BOND: 100}, bob={CASH: 300})
    join(world, "alice", "broker")
    join(world, "bob", cap=300, cover={CASH: 300})
    publish(world, BOND, "0.9")
    trade = entered(world, *dvp(), DUTY, leg("sse", "alice", CASH, 2))
    world.do(DeclareDefault(BOB, NET), "sse")
    run(world, world.now_ms)
    assert not state(world, trade).is_open
    assert losses(world, "bob") == {ALICE: (100, 100, 0)}


def test_a_circle_of_sales_pays_its_fees_from_the_nets():
    world = house(alice={CASH: 210})
    for seller, buyer, price in (("alice", "bob", 1_000), ("bob", "carol", 1_100), ("carol", "alice", 1_200)):
        entered(world, *dvp(seller, buyer, 1, price), leg(seller, "sse", CASH, price // 100))
    run(world)
    assert (audited(world).settled, money(world, "alice", "bob", "carol", "sse"), owed(world)) == (
        3,
        [0, 89, 88, 33],
        [],
    )
