"""The central counterparty's exposure stays within each cap, and debts between it and a member never lapse."""

from copy import copy

import pytest

from p2pledger.market.features.netting.guarantees import Guarantee, GuaranteeSum
from p2pledger.market.features.netting.invariants import check_netting
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Cancel, SetHold
from p2pledger.primitives.market.netting import (
    DeclareDefault,
    JoinMarket,
    LeaveMarket,
    PostCover,
    WithdrawCover,
    side_id,
)
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.netting import NettingMarket
from tests.market.features.netting.house import (
    NET,
    cleared,
    is_settled,
    losses,
    publish,
    read,
    run,
    trade,
    traded,
)
from tests.market.market_world import BOND, CASH, World, account
from tests.market.trading import TODAY, at, dvp, leg, marked, matched, state

ALICE, BOB, DEALER = map(account, ("alice", "bob", "dealer"))


def exposure(world: World) -> int:
    assert not list(check_netting(world.version))
    return next(line.owes for line in read(world, NettingMarket, "netting", NET).members if line.account == BOB)


def is_novated(world: World, identifier: bytes) -> bool:
    return state(world, identifier).rule == NOVATED


@pytest.mark.quick_cases("1300-True-short", "1301-False-held")
@pytest.mark.parametrize("path", ["short", "held", "default"])
@pytest.mark.parametrize(("price", "fits"), [(1_300, True), (1_301, False), (699, True)])
def test_a_trade_is_novated_only_within_the_cap_of_the_failing_member(path: str, price: int, fits: bool) -> None:
    world = cleared()
    bought = trade(world, "alice", "bob", 10, price)
    if path == "held":
        world.do(SetHold(bought, BOB, True), "bob")
    if path == "default":
        world.do(DeclareDefault(BOB, NET), "dealer")
    run(world)
    assert (is_novated(world, bought), world.free("dealer", BOND)) == (fits, 10 * fits)


@pytest.mark.parametrize("receiver", ["bob", "carol"])
def test_novation_makes_no_counterparty_of_a_receiver_that_agreed_to_nothing(receiver: str) -> None:
    """As a counterparty, it would owe the market claims of the trade."""
    world = cleared()
    entered = marked(traded([leg("alice", receiver, BOND, 2), leg("bob", "alice", CASH, 250)]))
    world.do(entered, "sse")
    run(world)
    assert is_novated(world, entered.id) is (receiver == "bob")


def test_exposure_adds_up_over_cycles_at_the_newest_price_and_falls_with_each_part() -> None:
    world = cleared()
    first = trade(world, "alice", "bob", 10, 1_100)
    run(world, at(TODAY, 14))
    assert exposure(world) == 100
    publish(world, BOND, "0.9", TODAY + 1)
    second, third = [trade(world, "alice", "bob", 1, price, settle_day=TODAY + 1) for price in (191, 190)]
    run(world, at(TODAY + 1, 10))
    assert [is_novated(world, each) for each in (first, second, third)] == [True, False, True]
    assert exposure(world) == 300
    world.do([Cancel(second, each) for each in (ALICE, BOB)], "alice", "bob")
    world.do([AllowPartial(BOB, True), AllowPartial(DEALER, True), Issue(CASH, BOB, 740)], "bob", "dealer", "icbc")
    run(world, at(TODAY + 1, 14))
    run(world, at(TODAY + 2, 10))
    assert (world.free("bob", BOND), exposure(world)) == (6, 100)


def test_two_members_cannot_set_the_price_of_an_unpriced_security() -> None:
    world = cleared(price="")
    matched(world, dvp(quantity=1, price=40_000), calendar=NET)
    run(world)
    assert world.free("dealer", CASH) == 50_000


def test_cover_and_cap_stay_until_the_side_has_settled() -> None:
    world = cleared()
    trade(world, "alice", "bob", 10, 1_200)
    run(world)
    world.refuse("bad_netting", JoinMarket(BOB, NET, CASH, 199), "bob", "dealer")
    world.refuse("bad_netting", LeaveMarket(BOB, NET), "bob", "dealer")
    world.do([JoinMarket(BOB, NET, CASH, 200), WithdrawCover(BOB, NET, CASH, 50)], "bob", "dealer")
    publish(world, BOND, "0.95", TODAY + 1)
    world.refuse("cap_without_cover", WithdrawCover(BOB, NET, CASH, 1), "bob", at_ms=at(TODAY + 1, 9))
    world.do(Issue(CASH, BOB, 1_200), "icbc")
    run(world, at(TODAY + 1, 10))
    world.do([LeaveMarket(BOB, NET), LeaveMarket(ALICE, NET)], "alice", "bob", "dealer")
    assert not [*world.books.rows(Guarantee), *world.books.rows(GuaranteeSum)]


@pytest.mark.parametrize("novated_under", [4, 5])
def test_a_side_does_not_expire(novated_under: int) -> None:
    world = cleared()
    world.rules_version = novated_under
    side = side_id(trade(world, "alice", "bob", 10, 1_200), BOB)
    run(world)
    old = copy(world)
    old.rules_version, world.rules_version = 4, 5
    for day in (45, 90):
        run(world, at(TODAY + day, 10))
    assert (state(world, side).is_open, exposure(world)) == (True, 200)
    world.do(Issue(CASH, BOB, 1_200), "icbc")
    run(world, at(TODAY + 135, 10))
    assert is_settled(world, side)
    if novated_under == 4:
        run(old, at(TODAY + 45, 10))
        assert not state(old, side).is_open


@pytest.mark.parametrize(("price", "bob_has"), [("0.9", 700), ("1.5", 1_300)])
def test_a_cancelled_side_is_settled_in_cash(price: str, bob_has: int) -> None:
    world = cleared()
    side = side_id(trade(world, "alice", "bob", 10, 1_200), BOB)
    run(world, at(TODAY, 14))
    publish(world, BOND, price, TODAY + 1)
    world.do([Cancel(side, BOB), Cancel(side, DEALER), Issue(CASH, BOB, 1_000)], "bob", "dealer", "icbc")
    run(world, at(TODAY + 1, 10))
    assert (world.free("bob", CASH), exposure(world)) == (bob_has, 0)


def test_an_unpriced_side_outlasts_the_default_until_it_has_a_price() -> None:
    world = cleared(price="")
    side = side_id(trade(world, "alice", "bob"), BOB)
    world.do([DeclareDefault(BOB, NET)], "dealer")
    run(world)
    assert state(world, side).is_open
    world.refuse("bad_netting", WithdrawCover(BOB, NET, CASH, 1), "bob")
    publish(world, BOND, "0.6")
    run(world, at(TODAY, 14))
    assert losses(world, "bob") == {DEALER: (400, 300, 100)}
    world.do([Issue(CASH, BOB, 150), PostCover(BOB, NET, CASH, 10)], "icbc", "bob")
    run(world, at(TODAY + 1, 1))
    world.do(WithdrawCover(BOB, NET, CASH, 10), "bob")
    assert (losses(world, "bob"), world.free("bob", CASH)) == ({DEALER: (400, 400, 0)}, 50)
