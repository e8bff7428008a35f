"""Shortfalls and defaults: claims stay owed, cover obeys holder rules, and a defaulted account stops trading."""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.lifecycle.participants import IN_DEFAULT
from p2pledger.market.features.settlement.rows import Processing
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.fails import AllocateBlock, Allocation
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.netting import (
    CloseCycle,
    DeclareDefault,
    LeaveMarket,
    NettingMode,
    PostCover,
    WithdrawCover,
)
from p2pledger.primitives.market.obligations import WriteOffObligation
from p2pledger.primitives.responses.netting import Losses
from tests.market.features.netting.house import (
    CLOSE_MS,
    NET,
    capped,
    house,
    join,
    losses,
    publish,
    read,
    run,
    short_of_cover,
    trade,
    traded,
)
from tests.market.features.obligations.obligations import owed
from tests.market.market_world import BOND, CASH, SHARE, account, in_bulk, with_money
from tests.market.trading import TODAY, affirm, at, dvp, instruct, state

ALICE, BOB, CAROL = map(account, ("alice", "bob", "carol"))


def test_a_shortfall_is_collected_in_parts() -> None:
    world = short_of_cover()
    assert losses(world, "bob") == {ALICE: (7_000, 3_000, 4_000)}
    world.refuse("bad_netting", LeaveMarket(BOB, NET), "bob", "sse", rule="the cover secures unpaid debts")
    for day, recovered in ((2, 5_500), (3, 7_000)):
        world.do(Issue(CASH, BOB, 2_500), "icbc")
        run(world, at(TODAY + day, 1))
        assert losses(world, "bob") == {ALICE: (7_000, recovered, 7_000 - recovered)}
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (5_000, 1_000)
    world.do(LeaveMarket(BOB, NET), "bob", "sse")


def test_an_upgrade_keeps_a_loss_of_version_4_on_record_and_debits_nobody() -> None:
    """The parties may have settled it since, which version 4 could not record."""
    world = house(bob={CASH: 100})
    world.rules_version = 4
    join(world, "alice")
    join(world, "bob", cover={CASH: 100})
    publish(world, BOND, "1")
    trade(world, "alice", "bob", 10, 1_500)
    world.do(DeclareDefault(BOB, NET), "sse")
    run(world, 0)
    world.rules_version = 5
    world.do(Issue(CASH, BOB, 9_000), "icbc")
    run(world, at(TODAY + 2, 1))
    assert (losses(world, "bob"), world.free("bob", CASH)) == ({ALICE: (500, 100, 400)}, 9_000)


def test_a_cycle_does_not_take_money_that_is_reserved_for_a_debt() -> None:
    """The debt arises at the time of the cycle, whose tasks precede the collection."""
    world = house(alice={BOND: 20}, bob={CASH: 1_500})
    trades = trade(world, "alice", "bob", 10, 1_000), trade(world, "alice", "bob", 10, 500)
    world.wait_until(CLOSE_MS - 1_000)
    owed(world, (BOB, CAROL, 400))
    run(world)
    assert [state(world, each).is_open for each in trades] == [False, True]
    assert [world.free(name, CASH) for name in ("alice", "bob", "carol")] == [1_000, 100, 400]


def test_a_write_off_stays_a_loss_and_is_not_claimed_again_at_a_default() -> None:
    world = short_of_cover()
    [(key, _)] = world.books.rows(Obligation)
    world.do(WriteOffObligation(obligation=key[1:33], creditor=ALICE, asset=CASH, amount=1_500), "alice")
    world.do([Issue(CASH, BOB, 9_000), DeclareDefault(BOB, NET)], "icbc", "sse")
    run(world, at(TODAY + 2, 1))
    assert (losses(world, "bob"), world.free("bob", CASH)) == ({ALICE: (7_000, 5_500, 1_500)}, 6_500)


def test_cover_at_a_later_default_pays_an_open_shortfall_once() -> None:
    world = short_of_cover()
    world.do([Issue(SHARE, BOB, 50), PostCover(BOB, NET, SHARE, 50), DeclareDefault(BOB, NET)], "issuer", "bob", "sse")
    run(world, 0)
    assert losses(world, "bob") == {ALICE: (7_000, 4_000, 3_000)}
    world.do(Issue(CASH, BOB, 9_000), "icbc")
    run(world, at(TODAY + 2, 1))
    assert (losses(world, "bob"), world.free("bob", CASH)) == ({ALICE: (7_000, 7_000, 0)}, 6_000)


@pytest.mark.quick_cases("alice-failing0", "bob-failing2")
@pytest.mark.parametrize("failing", [("alice",), ("bob",), ("alice", "bob")])
@pytest.mark.parametrize("loser", ["alice", "bob"])
def test_a_close_out_moves_the_net_value_once_whoever_fails(failing: tuple[str, ...], loser: str) -> None:
    world, winner = house(alice={CASH: 1_000}, bob={CASH: 1_000}), "bob" if loser == "alice" else "alice"
    join(world, "alice", "bob", cover={CASH: 100})
    publish(world, BOND, "1")
    trade(world, winner, loser, 10, 1_500)
    trade(world, loser, winner, 10, 1_200)
    world.do([DeclareDefault(account(name), NET) for name in failing], "sse")
    run(world, 0)
    assert (world.holding(loser, CASH).total, world.holding(winner, CASH).total) == (700, 1_300)
    lines = [line for name in failing for line in read(world, Losses, "losses", NET, account(name)).lines]
    assert not any(line.loss or line.owes for line in lines)


def test_cover_passes_only_to_creditors_who_may_hold_it() -> None:
    world = house(bob={SHARE: 100}, carol={SHARE: 1})
    publish(world, SHARE, "1")
    publish(world, BOND, "1")
    join(world, "alice", "carol")
    join(world, "bob", cover={SHARE: 100})
    world.do(SetHolderRules(account("csdc"), SHARE, (), (), (), 2, 0), "csdc")  # No room for another holder.
    trade(world, "alice", "bob", 1, 12_100)
    trade(world, "carol", "bob", 1, 8_100)
    world.do(DeclareDefault(BOB, NET), "sse")
    run(world, 0)
    assert losses(world, "bob") == {ALICE: (12_000, 0, 12_000), CAROL: (8_000, 8_000, 0)}
    assert [world.free(name, SHARE) for name in ("alice", "bob", "carol")] == [0, 0, 81]
    world.refuse("bad_netting", WithdrawCover(BOB, NET, SHARE, 20), "bob")
    world.do(Issue(CASH, BOB, 12_000), "icbc")
    run(world, at(TODAY, 12))
    world.do(WithdrawCover(BOB, NET, SHARE, 20), "bob")


@pytest.mark.parametrize("mode", list(NettingMode))
def test_a_defaulted_account_does_no_new_business_in_that_market(mode: NettingMode) -> None:
    world = house(mode)
    join(world, "bob")
    earlier = instruct("alice", dvp(), "bob", calendar=NET)
    world.do(earlier, "alice")
    block = trade(world, "alice", "carol", settle_day=TODAY + 1)
    world.do(DeclareDefault(BOB, NET), "sse")
    for _ in ("during the close-out", "after it"):
        new = [traded(dvp()), traded(dvp("bob", "carol")), instruct("bob", dvp(), "alice", calendar=NET)]
        new = [replace(each, salt=bytes((world.height, number)) * 8) for number, each in enumerate(new)]
        world.block(*[world.signed(each, "sse" if each.by != BOB else "bob") for each in new])
        assert {(state(world, each.id).processing, state(world, each.id).rule) for each in new} == {
            (Processing.REJECTED, IN_DEFAULT)
        }
    world.refuse("bad_netting", affirm(earlier, "bob"), "bob", rule=IN_DEFAULT)
    world.refuse(
        "bad_part", AllocateBlock(block, CAROL, BOND, (Allocation(BOB, 10),), (ALICE,)), "carol", "bob", "alice"
    )
    assert in_bulk(world, traded(dvp("alice", "carol", 3)), "sse") == core.compiled
    elsewhere = replace(traded(dvp("alice", "bob", 4)), calendar="")
    world.do(elsewhere, "sse")
    assert state(world, elsewhere.id).is_open


@pytest.mark.parametrize("defaults", [False, True])
def test_a_debtor_keeps_its_cover_while_a_quarantine_keeps_it_from_funding(defaults: bool) -> None:
    world = with_money(capped())
    world.do(Issue(CASH, CAROL, 5_000), "icbc")
    trade(world, "alice", "bob", 50, 5_000)
    world.do(quarantine := Quarantine(account("pboc"), CASH, True, bytes(32), LockedTrades.SETTLE), "pboc")
    world.refuse("quarantined", CloseCycle(NET, 1), "sse")
    run(world)
    assert losses(world, "bob") == {}
    if defaults:
        world.do(DeclareDefault(BOB, NET), "sse")
    else:
        world.do([replace(quarantine, on=False), Transfer(CAROL, BOB, CASH, 5_000)], "pboc", "carol")
    run(world, at(TODAY, 14))
    assert (world.free("alice", CASH), world.free("alice", SHARE)) == ((1_000, 40) if defaults else (5_000, 0))
