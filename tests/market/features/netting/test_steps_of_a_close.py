"""What enters a cycle, and what happens between the steps of its close (docs/reference/protocol/netting.md).

The market's cycles close at 10:00 and 14:00, and it cuts off at 16:00. It is 9:00 on a Monday.
"""

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.corporate_actions import record_dates
from p2pledger.market.features.netting.cycles import CycleRow, Net, Phase
from p2pledger.market.holdings.due import Postponed
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.names import asset_text
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, with_outturns
from tests.market.features.corporate_actions.servicing import announced
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.netting.house import (
    NET,
    SSE,
    audited,
    capped,
    house,
    is_settled,
    join,
    publish,
    run,
    run_until,
    trade,
    traded,
)
from tests.market.features.orders.stops import REGULATORS
from tests.market.features.settlement import fails
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at, dvp, leg, lock, marked, matched

ALICE, BOB, CAROL = map(account, ("alice", "bob", "carol"))


def first_cycle(world):
    return next(world.books.rows(CycleRow))[1]


def net_of(world, asset, owner):
    return next(row for key, row in world.books.rows(Net) if key[21:69] == asset + owner)


def shares(units=10, price=1_000):
    return [leg("alice", "bob", SHARE, units), leg("bob", "alice", CASH, price)]


# Cash alone is netted


@pytest.mark.parametrize(("last_price", "settles"), [(2**63 - 1, True), (2**63, False)])
def test_a_members_payments_in_one_cycle_add_up_to_64_bits_at_most(last_price, settles):
    world = house(NettingMode.CASH, alice={BOND: 10}, bob={CASH: 2**63})
    join(world, "alice")
    join(world, "bob", cap=2**63, cover={CASH: 2**63})
    trade(world, "alice", "bob", 10, 2**63)
    trade(world, "bob", "alice", 10, 2**63)
    last = trade(world, "alice", "bob", 10, last_price)
    run(world, 0)
    assert (is_settled(world, last), world.free("bob", BOND)) == (settles, 10 * settles)


@pytest.mark.parametrize(("passed_on", "settles"), [(500, True), (501, False)])
@pytest.mark.parametrize("obstacle", ["an order over the cover", "a lower price"])
def test_a_debtor_without_room_may_still_pass_on_what_it_receives(obstacle, passed_on, settles):
    """Bob owes 90.00. He buys a bond from Carol, and sells it to Alice for 5.00 in the same instruction."""
    world = capped()
    world.do(Issue(CASH, ALICE, 500), "icbc")
    join(world, "alice", cap=500, cover={CASH: 500})
    world.wait_until(at(TODAY, 15))
    trade(world, "carol", "bob", 1, 8_000)
    world.wait_until(at(TODAY, 15, 1))
    if obstacle == "a lower price":
        world.do(CorrectValue(account("auditor"), asset_text(SHARE), TODAY, "0.5", "typo"), "auditor")
    else:
        world.do(by_authority(power=Power.FREEZE, account=BOB, asset=SHARE), *REGULATORS)
    world.do(made := marked(traded([*dvp("carol", "bob", 1, passed_on), *dvp("bob", "alice", 1, 500)])), "sse")
    run(world, 0)
    assert is_settled(world, made.id) == settles


def test_a_member_whose_payments_cancel_out_adds_nothing_to_the_cost_of_a_shortfall():
    def cost(is_short, has_carol):
        world = capped(999 if is_short else 1_000)
        for seller, buyer in [("carol", "bob"), ("alice", "carol")] if has_carol else [("alice", "bob")]:
            trade(world, seller, buyer)
        run(world, 0)
        return sum(run(world))

    assert cost(True, True) - cost(False, True) == cost(True, False) - cost(False, False) > 0


def test_a_seizure_that_waits_for_other_units_does_not_reach_the_cover():
    world = house(alice={BOND: 10}, bob={CASH: 1_300})
    join(world, "alice")
    world.do([PostCover(BOB, NET, CASH, 300), lock(matched(world, settle_day=TODAY + 2), "bob")], "bob")
    seizure = {"account": BOB, "asset": CASH, "quantity": 500, "target": account("court")}
    world.do(by_authority(power=Power.CLAWBACK, consumes=(Bucket.SETTLING,), **seizure), *REGULATORS)
    assert world.judged(JoinMarket(BOB, NET, CASH, 300), "bob", "sse")[0] == "ok"


# Committed units


def with_removed_sales(*prices):
    """Alice has committed five bonds to each sale. Bob has no money, so the cycle has removed them all."""
    world = house(due_per_block=1, alice={BOND: 5 * len(prices)})
    world.do(CommitUnits(ALICE, SSE, BOND, 5 * len(prices)), "alice")
    sales = [trade(world, "alice", "bob", 5, price) for price in prices]
    run_until(world, Phase.RESTORING)
    return world, sales


def test_committed_units_return_to_the_cycle_only_with_their_own_trade():
    world, sales = with_removed_sales(900, 100)
    world.do(Issue(CASH, BOB, 100), "icbc")
    run(world)
    assert ([is_settled(world, each) for each in sales], net_of(world, BOND, ALICE).recommitted) == ([False, True], 5)
    assert (world.holding("alice", BOND).locked, world.free("bob", BOND)) == (5, 5)


def test_a_trade_is_not_restored_if_its_committed_units_were_suspended_meanwhile():
    world, sales = with_removed_sales(*[900] * 5, 100)
    suspend(world, BOND)
    world.do(Issue(CASH, BOB, 100), "icbc")
    assert first_cycle(world).phase is Phase.RESTORING
    run(world)
    assert (audited(world).removed, world.holding("alice", BOND).locked, world.free("bob", CASH)) == (6, 30, 100)
    assert not any(is_settled(world, each) for each in sales)


def with_a_removed_sale(bonds):
    """Alice sells ten bonds to Carol above her cap, then twenty to Bob, who is no member. His shortfall is first."""
    world = house(central="dealer", due_per_block=1, alice={BOND: bonds}, dealer={CASH: 1_000})
    join(world, "alice", "carol")
    publish(world, BOND, "1.4")
    trade(world, "alice", "carol")
    trade(world, "alice", "bob", 20)
    return world


def test_a_side_that_settles_at_once_takes_back_only_its_own_paid_in_units():
    world = with_a_removed_sale(30)
    while not first_cycle(world).novated:
        world.wait_until(max(at(TODAY, 10), world.now_ms + 1))
    assert (world.free("alice", CASH), world.free("alice", BOND), net_of(world, BOND, ALICE).paid_in) == (1_000, 0, 20)


def test_a_removed_sale_keeps_no_paid_in_units_from_a_side_that_settles_at_once():
    world = with_a_removed_sale(11)
    world.do(CommitUnits(ALICE, SSE, BOND, 1), "alice")
    run(world)
    assert (world.free("alice", CASH), world.holding("alice", BOND).total) == (1_000, 1)


def above_her_cap(**holdings):
    """A bond is worth 1.40, and no member has a cap. So Alice's sale to Bob settles at once, or is not guaranteed."""
    world = house(central="dealer", alice={BOND: 10}, dealer={CASH: 1_000}, **holdings)
    join(world, "alice", "bob")
    publish(world, BOND, "1.4")
    return world


@pytest.mark.parametrize(("bought", "sold"), [(5, 5), (15, 5)], ids=["her other trades cancel out", "they bring more"])
def test_her_other_trades_keep_no_units_from_a_side_that_settles_at_once(bought, sold):
    world = above_her_cap(carol={BOND: bought}, dave={CASH: 100})
    trade(world, "carol", "alice", bought, 100)
    trade(world, "alice", "dave", sold, 100)
    trade(world, "alice", "bob")
    run(world)
    assert (world.free("alice", CASH), world.free("alice", BOND)) == (1_000, bought - sold)


def test_units_that_are_committed_to_another_sale_do_not_settle_a_side_at_once():
    """Dave needs the cycle to pay for Alice's committed bonds. She buys ten more from Carol."""
    world = above_her_cap(carol={BOND: 10}, broker={CASH: 100})
    trade(world, "alice", "bob")
    world.do(CommitUnits(ALICE, SSE, BOND, 10), "alice")
    for seller, buyer in (("alice", "dave"), ("dave", "broker"), ("carol", "alice")):
        trade(world, seller, buyer, 10, 100)
    run(world)
    assert (first_cycle(world).novated, world.free("alice", BOND), world.free("broker", BOND)) == (0, 10, 10)


def test_committed_units_follow_their_trade_into_its_side_when_the_buyer_is_short():
    world = house(central="dealer", alice={BOND: 10})
    join(world, "alice", "bob")
    world.do(CommitUnits(ALICE, SSE, BOND, 10), "alice")
    trade(world, "alice", "bob")
    run(world)
    assert (first_cycle(world).novated, world.holding("alice", BOND).locked) == (1, 10)


# Record dates and closed registers


def paying_out(rules=10, due_per_block=1):
    """Alice has sold ten bonds each to three buyers, and the bond's record date ends tonight."""
    buyers = ("bob", "carol", "dave")
    world = house(due_per_block=1, alice={BOND: 30}, **{name: {CASH: 1_000} for name in buyers})
    world.rules_version = rules
    announced(world)
    for buyer in buyers:
        trade(world, "alice", buyer)
    run_until(world, Phase.PAYING_OUT)
    world.set_parameters(due_per_block=due_per_block)
    return world


def test_under_version_4_an_asset_is_paid_out_in_one_block_when_its_record_date_ends():
    world = paying_out(4)
    world.wait_until(at(TODAY + 1))
    assert [world.free(name, BOND) for name in ("bob", "carol", "dave")] == [10, 10, 10]
    assert first_cycle(world).is_before_record


def test_a_pay_out_before_a_record_date_keeps_to_the_budget_of_a_block(monkeypatch):
    def paid(steps):
        monkeypatch.setattr(record_dates, "MAX_STEPS", steps)
        world = paying_out(due_per_block=3)
        world.wait_until(at(TODAY + 1))
        return [row.paid for _, row in world.books.rows(Net)]

    assert paid(1) == paid(3) != paid(4)


def test_a_trade_whose_register_is_closed_waits_outside_the_cycle():
    """An outage keeps the register of the rights closed all Tuesday."""
    world = with_outturns(house(alice={SHARE: 10, BOND: 10}, bob={CASH: 2_000}))
    announce(world, MANDATORY["lapse_of_rights"])
    made = [traded(legs, settle_day=TODAY + 1) for legs in (shares(), dvp(), shares(), dvp("bob", "alice"), shares())]
    world.do(made, "sse")
    fails.run(world, at(TODAY, 23))
    world.wait_until(at(TODAY + 1, 9))
    run(world, at(TODAY + 1, 10))
    assert (audited(world).entered, len(list(world.books.rows(Postponed)))) == (2, 3)


@pytest.mark.parametrize(("arriving", "settles"), [(999, False), (1_000, True)])
def test_a_late_cycle_tries_a_removed_trade_gross_before_its_share_is_split(arriving, settles):
    world = with_outturns(house(due_per_block=1, alice={SHARE: 10}))
    world.do(made := traded(shares()), "sse")
    announce(world, MANDATORY["split"])
    world.wait_until(at(TODAY + 1, 1))
    run_until(world, Phase.PAYING_OUT)
    world.do(Issue(CASH, BOB, arriving), "icbc")
    run(world, 0)
    assert (first_cycle(world).removed, is_settled(world, made.id)) == (1, settles)
    assert (world.free("bob", SHARE), check_invariants(world.version)) == (20 * settles, [])
