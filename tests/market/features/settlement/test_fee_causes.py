"""A leg keeps its business cause when its trade is novated or settles in parts."""

from dataclasses import dataclass, field

import pytest

from p2pledger.market.history.causes import causes_of
from p2pledger.market.history.report import movements, reported_items
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart, part_id
from p2pledger.primitives.market.instructions import SetHold, Settle
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode, side_id
from p2pledger.primitives.responses.matching import NOVATED
from tests.market import market_world
from tests.market.features.netting.house import NET, house, join, run, traded
from tests.market.features.settlement.charging import add_duty
from tests.market.market_world import BOND, CASH, account
from tests.market.trading import TODAY, at, dvp, leg, marked, state

BUY, SELL, FEE = "trade_purchase", "trade_sale", "fee"
RICH = {name: {BOND: 100, CASH: 10_000} for name in ("alice", "bob", "dealer", "sse")}


@dataclass
class Statements:
    """``lines``: by account, the (change, cause) of each movement between two accounts."""

    lines: dict = field(default_factory=dict)
    reserved_for: dict = field(default_factory=dict)

    def of(self, name):
        return self.lines.get(account(name), [])

    def clear(self):
        self.lines.clear()


@pytest.fixture
def statements(monkeypatch):
    found, execute = Statements(), market_world.execute_block

    def recording(before, columns, **more):
        outcome = execute(before, columns, **more)
        stored = causes_of(before, outcome.version, reported_items(outcome, columns))
        for moved in (each.movement for each in movements(outcome, columns)):
            for side in {moved.source, moved.target} - {None}:
                entry = stored[side].pop(0)
                cause = entry if isinstance(entry, str) else entry[0]
                if cause == "settlement_reservation":
                    found.reserved_for[side, moved.asset] = entry[4]
                elif moved.source not in (None, moved.target):
                    change = moved.amount if side == moved.target else -moved.amount
                    found.lines.setdefault(side, []).append((change, cause))
        return outcome

    monkeypatch.setattr(market_world, "execute_block", recording)
    return found


def novated(legs, version):
    """Return a market that novated a held trade, and the trade's identifier. The holds are lifted."""
    world = house(central="dealer", **RICH)
    for name in ("alice", "bob", "sse"):
        join(world, name, cap=2_000, cover={CASH: 2_000})
    world.rules_version = version
    entered = traded(legs)
    world.do([entered, SetHold(entered.id, account("alice"), True), SetHold(entered.id, account("bob"), True)],
             "sse", "alice", "bob")  # fmt: skip
    run(world)
    assert state(world, entered.id).rule == NOVATED
    for name in ("alice", "bob"):
        world.do(SetHold(side_id(entered.id, account(name)), account(name), False), name)
    return world, entered.id


TRADES = {
    "the buyer pays the venue": (
        [*dvp(), leg("bob", "sse", CASH, 4)],
        [(-10, SELL), (1_000, SELL)],
        [(10, BUY), (-1_000, BUY), (-4, FEE)],
    ),
    "the seller pays a broker": (
        [*dvp(), leg("alice", "broker", CASH, 4)],
        [(-10, SELL), (1_000, SELL), (-4, FEE)],
        [(10, BUY), (-1_000, BUY)],
    ),
    "the venue pays a rebate": (
        [*dvp(), leg("sse", "alice", CASH, 4)],
        [(-10, SELL), (1_000, SELL), (4, FEE)],
        [(10, BUY), (-1_000, BUY)],
    ),
    "a fee equals the price and comes first": (
        [leg("bob", "broker", CASH, 1_000), *dvp()],
        [(-10, SELL), (1_000, SELL)],
        [(-1_000, FEE), (10, BUY), (-1_000, BUY)],
    ),
    "the price has two legs": (
        [*dvp(), leg("bob", "alice", CASH, 4)],
        [(-10, SELL), (1_000, SELL), (4, SELL)],
        [(10, BUY), (-1_000, BUY), (-4, BUY)],
    ),
    "the seller's agent gets the price": (
        [leg("alice", "bob", BOND, 10), leg("bob", "broker", CASH, 1_000)],
        [(-10, SELL)],
        [(10, BUY), (-1_000, BUY)],
    ),
}


@pytest.mark.quick_cases("the seller pays a broker-5")
@pytest.mark.parametrize("version", [None, 4, 5], ids=["not novated", "4", "5"])
@pytest.mark.parametrize("name", TRADES)
def test_each_side_sees_the_causes_of_the_trade(statements, name, version):
    legs, sellers, buyers = TRADES[name]
    if version is None:
        world = house(NettingMode.GROSS, **RICH)
        world.do(entered := marked(traded(legs)) if "agent" in name else traded(legs), "sse")
        statements.clear()
        world.do(Settle(entered.id, account("sse")), "sse")
    else:
        world, trade = novated(legs, version)
        statements.clear()
        for each in ("alice", "bob"):
            world.do(Settle(side_id(trade, account(each)), account(each)), each)
        assert statements.of("dealer") == [(-change, {BUY: SELL, SELL: BUY}.get(cause, cause))
                                           for change, cause in sellers + buyers]  # fmt: skip
    if version is None:  # From version 9 on, the charges move last.
        buyers = sorted(buyers, key=lambda line: line[1] == FEE)
    assert (statements.of("alice"), statements.of("bob")) == (sellers, buyers)
    payee = "dealer" if version else "broker" if "agent" in name else "alice"
    assert statements.reserved_for[account("bob"), CASH] == account(payee)


def test_a_marked_part_of_the_price_is_no_fee(statements):
    world = house(NettingMode.GROSS, **RICH)
    world.do(entered := marked(traded([*dvp(), leg("bob", "broker", CASH, 4)])), "sse")
    statements.clear()
    world.do(Settle(entered.id, account("sse")), "sse")
    assert statements.of("bob") == [(10, BUY), (-1_000, BUY), (-4, BUY)]


@pytest.mark.parametrize("version", [4, 5])
def test_the_receiver_of_a_novated_fee_sees_a_fee(statements, version):
    world = house(central="dealer", alice={BOND: 10})
    join(world, "alice", "bob")
    world.rules_version = version
    world.do(entered := traded([*dvp(), leg("bob", "broker", CASH, 4)]), "sse")
    run(world)
    statements.clear()
    side = side_id(entered.id, account("broker"))
    world.do([Issue(CASH, account("dealer"), 4), Settle(side, account("broker"))], "icbc", "broker")
    assert (statements.of("broker"), statements.of("dealer")) == ([(4, FEE)], [(-4, FEE)])


@pytest.mark.parametrize("version", [4, 5])
def test_parts_of_a_side_keep_the_causes_when_a_fee_rounds_to_nothing(statements, version):
    world, trade = novated([leg("bob", "sse", CASH, 2), *dvp(), leg("bob", "broker", CASH, 50)], version)
    bob, side = account("bob"), side_id(trade, account("bob"))
    statements.clear()
    parts = [SettlePart(side, bob, BOND, quantity) for quantity in (2, 4)]
    world.do([AllowPartial(bob, True), AllowPartial(account("dealer"), True), parts[0]], "bob", "dealer")
    world.do([parts[1], Settle(side, bob)], "bob")
    half = [(-1, FEE), (4, BUY), (-400, BUY), (-20, FEE)]
    assert statements.of("bob") == [(2, BUY), (-200, BUY), (-10, FEE), *half, *half]


def test_a_part_without_a_share_of_the_price_is_still_a_trade(statements):
    world, bob = house(NettingMode.GROSS, **RICH), account("bob")
    world.rules_version = 8  # Later versions refuse such a part.
    world.do(entered := traded([*dvp(price=1), leg("bob", "broker", CASH, 50)]), "sse")
    statements.clear()
    consents = [AllowPartial(account(name), True) for name in ("alice", "bob")]
    world.do([*consents, SettlePart(entered.id, bob, BOND, 2)], "alice", "bob")
    assert statements.of("bob") == [(2, BUY), (-10, FEE)]


def test_the_price_that_a_venue_gets_as_the_seller_is_no_fee(statements):
    world = house(NettingMode.GROSS, **RICH)
    world.do(entered := traded(dvp(seller="sse")), "sse")
    statements.clear()
    world.do(Settle(entered.id, account("sse")), "sse")
    assert statements.of("bob") == [(10, BUY), (-1_000, BUY)]


@pytest.mark.parametrize("rules_version", [4, 5])
def test_a_novated_fee_against_a_free_delivery_is_no_price(statements, rules_version):
    world, trade = novated([leg("alice", "bob", BOND, 10), leg("bob", "sse", CASH, 4)], rules_version)
    statements.clear()
    world.do(Settle(side_id(trade, account("bob")), account("bob")), "bob")
    assert statements.of("bob") == [(10, "free_receipt"), (-4, FEE)]


def test_an_allocation_of_a_novated_side_keeps_its_fee(statements):
    world, bob = house(central="dealer", **RICH), account("bob")
    join(world, "alice", "bob", "sse", cap=2_000, cover={CASH: 2_000})
    world.rules_version = 4
    entered = traded([*dvp(), leg("bob", "sse", CASH, 4)])
    world.do(entered, "sse")
    world.do(DeclareDefault(account("alice"), NET), "dealer")
    run(world, world.now_ms)
    side = side_id(entered.id, bob)
    shares = (Allocation(bob, 1), Allocation(bob, 9))
    world.do(AllocateBlock(side, bob, BOND, shares, (account("dealer"),)), "bob", "dealer")
    statements.clear()
    for number in (1, 2):
        world.do(Settle(part_id(side, number), bob), "bob")
    assert statements.of("bob") == [(1, BUY), (-100, BUY), (9, BUY), (-900, BUY), (-4, FEE)]


def test_a_netted_fee_is_part_of_the_net(statements):
    world, _ = novated([*dvp(), leg("bob", "broker", CASH, 4)], 5)
    statements.clear()
    run(world, at(TODAY, 14))
    assert {cause for _, cause in statements.of("bob")} == {"net_settlement"}
    assert sum(change for change, _ in statements.of("bob")) == 10 - 1_004


def test_a_labelled_charge_is_a_fee_whoever_receives_it(statements):
    """Without the label, a deliverer's payment beside a free delivery would be a cash transfer."""
    world = house(NettingMode.GROSS, **RICH)
    world.do(entered := traded([leg("alice", "bob", BOND, 10), leg("alice", "broker", CASH, 4)]), "sse")
    statements.clear()
    world.do(Settle(entered.id, account("sse")), "sse")
    assert statements.of("alice") == [(-10, "free_delivery"), (-4, FEE)]


def test_a_netted_charge_is_a_fee_whether_paid_or_owed(statements):
    world = house(alice={BOND: 10}, bob={CASH: 1_001})
    world.do(traded([*dvp(), leg("bob", "broker", CASH, 4)]), "sse")
    run(world)
    world.do(Issue(CASH, account("bob"), 3), "icbc")
    run(world, world.now_ms)
    assert statements.of("broker") == [(1, FEE), (3, FEE)]


def test_an_added_charge_is_a_fee(statements):
    world = house(NettingMode.GROSS, **RICH)
    world.do(entered := traded(dvp()), "sse")
    add_duty(world, entered.id, 4)
    statements.clear()
    world.do(Settle(entered.id, account("sse")), "sse")
    assert statements.of("bob") == [(10, BUY), (-1_000, BUY), (-4, FEE)]
