"""Members of a market: caps and cover, the central counterparty, defaults."""

from __future__ import annotations

import random
from collections import Counter
from copy import copy
from dataclasses import replace

import pytest

from p2pledger.market.features.netting.guarantees import CLOSED_OUT
from p2pledger.market.features.settlement.rows import legs_of
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.instructions import Cancel, SetHold
from p2pledger.primitives.market.netting import (
    DeclareDefault,
    JoinMarket,
    LeaveMarket,
    NettingMode,
    PostCover,
    WithdrawCover,
    side_id,
)
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.netting import Losses
from p2pledger.primitives.responses.views import Tasks
from tests.market.authority import by_authority
from tests.market.features.netting.house import (
    NET,
    PEOPLE,
    capped,
    closed,
    house,
    is_settled,
    join,
    losses,
    publish,
    read,
    run,
    totals,
    trade,
    traded,
)
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import TODAY, at, dvp, leg, lock, state
from tests.sizes import sized

ALICE, BOB, CAROL = account("alice"), account("bob"), account("carol")


def test_a_cap_without_cover_is_refused() -> None:
    world = capped()
    more = JoinMarket(BOB, NET, CASH, 9_001)
    world.refuse("cap_without_cover", more, "bob", "sse", rule="0.01 CNY@ICBC of cover is missing")
    world.refuse("cap_without_cover", WithdrawCover(BOB, NET, SHARE, 1), "bob")
    world.refuse("bad_netting", PostCover(ALICE, NET, BOND, 1), "alice", rule="the asset is not eligible as cover")
    world.refuse("unauthorised", replace(more, cap=0), "bob")
    run(world, at(TODAY + 1, 9))
    assert "stale" in world.refuse("cap_without_cover", replace(more, cap=2_000), "bob", "sse")
    assert [task.what for task in read(world, Tasks, "tasks", BOB).lines] == ["post_cover"]
    bought = trade(world, "alice", "bob", 10, 2_000, settle_day=TODAY + 1)
    run(world, 0)
    assert state(world, bought).reason == "MONY"
    world.do([replace(more, cap=1_000), WithdrawCover(BOB, NET, SHARE, 100)], "bob", "sse")


def test_securities_settle_at_once_and_cash_at_the_close() -> None:
    world = capped(cash=3_000)
    trades = [trade(world, "alice", "bob", 90, 9_000), trade(world, "bob", "alice", 60, 6_000)]
    over = trade(world, "carol", "bob", 1, 6_001)
    world.refuse("bad_netting", JoinMarket(BOB, NET, CASH, 2_999), "bob", "sse")
    world.refuse("bad_netting", LeaveMarket(BOB, NET), "bob", "sse", rule="cycle 1 has to close first")
    assert all(is_settled(world, each) for each in trades)
    assert (world.free("bob", BOND), world.free("bob", CASH), state(world, over).reason) == (30, 3_000, "MONY")
    world.do([Cancel(over, account(name)) for name in ("bob", "carol")], "bob", "carol")  # The close would make room.
    assert closed(world).settled == 2
    assert (world.free("alice", CASH), losses(world, "bob")) == (3_000, {})
    world.do(LeaveMarket(BOB, NET), "bob", "sse")
    assert world.free("bob", SHARE) == 100


def test_who_is_no_member_gives_no_credit() -> None:
    world = capped(cash=1_000)
    world.do(Issue(BOND, account("dave"), 10), "issuer")
    trade(world, "dave", "bob")
    run(world, 0)
    assert world.free("dave", CASH) == 1_000


@pytest.mark.parametrize(("price", "shares", "loss"), [("1", 15, 0), ("0.4", 25, 500)])
def test_cover_pays_for_a_debtor_and_no_security_is_taken_back(price: str, shares: int, loss: int) -> None:
    world = capped(cash=1_000)
    world.wait_until(at(TODAY, 15))
    trade(world, "alice", "bob", 60, 6_000)
    trade(world, "carol", "bob", 20, 2_000)
    publish(world, SHARE, price, TODAY + 1)
    run(world, at(TODAY + 1, 10))
    assert world.free("bob", BOND) == 80
    for name, part in (("alice", 3), ("carol", 1)):
        assert (world.free(name, CASH), world.free(name, SHARE)) == (500 * part, shares * part)
        assert losses(world, "bob")[account(name)] == (1_750 * part, (1_750 - loss) * part, loss * part)


def test_a_default_closes_the_cash_cycle_before_cover_returns() -> None:
    world = capped()
    trade(world, "alice", "bob", 60, 6_000)
    world.do(DeclareDefault(BOB, NET), "sse")
    run(world, 0)
    assert (losses(world, "bob"), world.free("bob", SHARE)) == ({ALICE: (6_000, 6_000, 0)}, 50)
    world.refuse("bad_netting", JoinMarket(BOB, NET, CASH), "bob", "sse", rule="the member is in default")
    world.refuse("bad_netting", DeclareDefault(account("dave"), NET), "sse", rule="the account is no member of NET")


# A central counterparty


@pytest.mark.parametrize("cause", ["LACK", "PREA", "SBLO"])
def test_who_is_short_stays_short_to_the_central_counterparty(cause: str) -> None:
    world = house(central="dealer", dealer={BOND: 10}, carol={CASH: 1_000}, alice={BOND: 10 * (cause != "LACK")})
    join(world, *PEOPLE)
    short, onward = trade(world, "alice", "bob"), trade(world, "bob", "carol")
    if cause == "PREA":
        world.do(SetHold(short, ALICE, True), "alice")
    if cause == "SBLO":
        world.do(by_authority(power=Power.FREEZE, account=ALICE), "regulator", "court")
    cycle = closed(world)
    assert (cycle.novated, cycle.settled, state(world, short).rule) == (1, 2, NOVATED)
    assert is_settled(world, onward)
    assert is_settled(world, side_id(short, BOB))
    assert state(world, side_id(short, ALICE)).reason == cause
    if cause == "LACK":
        world.do(Issue(BOND, ALICE, 10), "issuer")
        closed(world, 2, at(TODAY, 14))
        assert (world.free("dealer", BOND), world.free("dealer", CASH), world.free("alice", CASH)) == (10, 0, 1_000)


def test_a_central_counterparty_without_the_units_owes_them_to_the_buyer() -> None:
    world = house(central="dealer", bob={CASH: 2_000})
    join(world, "alice", "bob")
    short, outside = trade(world, "alice", "bob"), trade(world, "dave", "bob")
    assert closed(world).novated == 1
    assert state(world, outside).is_open, "Dave is no member"
    assert state(world, side_id(short, BOB)).reason == "LACK"
    assert legs_of(world.books, side_id(short, BOB))[0].giver == account("dealer")
    assert world.free("bob", CASH) == 2_000


def test_the_central_counterparty_bears_a_default() -> None:
    world = house(central="dealer", dealer={BOND: 10}, alice={SHARE: 3}, bob={CASH: 1_000})
    publish(world, SHARE, "1")
    join(world, "bob")
    join(world, "alice", cap=200, cover={SHARE: 3})
    trade(world, "alice", "bob", settle_day=TODAY + 2)
    run(world, at(TODAY + 1, 9))
    publish(world, BOND, "1.2", TODAY + 1)
    publish(world, SHARE, "0.5", TODAY + 1)
    world.refuse("unauthorised", DeclareDefault(ALICE, NET), "sse")
    world.do(DeclareDefault(ALICE, NET), "dealer")
    run(world, 0)
    assert losses(world, "alice") == {account("dealer"): (200, 150, 50)}
    closed(world, 1, at(TODAY + 2, 10))
    assert world.free("bob", BOND) == 10


# Defaults


@pytest.mark.parametrize("mode", list(NettingMode))
def test_a_default_leaves_alone_what_is_locked_and_who_is_no_member(mode: NettingMode) -> None:
    world = house(mode, alice={BOND: 10, CASH: 500}, bob={CASH: 1_000})
    join(world, "bob", "carol")
    join(world, "alice", cap=500, cover={CASH: 500})
    locked, outside, dear = [trade(world, "alice", name, settle_day=TODAY + 1) for name in ("bob", "dave", "carol")]
    worthless = traded([leg("alice", "bob", SHARE, 1)], settle_day=TODAY + 1)
    publish(world, BOND, "0.9")
    publish(world, SHARE, "0")
    world.do([lock(locked, "sse"), worthless, DeclareDefault(ALICE, NET)], "sse")
    run(world, 0)
    told = read(world, Losses, "losses", NET, ALICE)
    assert [state(world, each).is_open for each in (locked, outside, dear)] == [True, True, False]
    assert (told.closed_out, told.unpriced, [(line.claim, line.owes) for line in told.lines if line.owes]) == (
        2,
        0,
        [(0, 100)],
    )
    assert world.free("alice", CASH) == 500


@pytest.mark.slow
def test_a_broker_fails_with_thousands_of_open_obligations() -> None:
    count = sized(2_500, full=10_000)
    dice, others, cover = random.Random(17), PEOPLE[:4], 10 * count
    world = house(**{name: {BOND: 10**6, CASH: 10**8} for name in PEOPLE})
    world.checked = world.witnessed = False
    join(world, *others)
    join(world, "broker", cap=cover, cover={CASH: cover})
    final = trade(world, "broker", "alice")
    closed(world)
    was_final = state(world, final)
    world.do(Transfer(account("broker"), account("court"), CASH, world.free("broker", CASH)), "broker")
    claims: Counter[bytes] = Counter()
    owed = []
    for _ in range(count):
        other, units, sells = dice.choice(others), dice.randint(1, 9), dice.random() < 0.8
        owed.append(traded(dvp(*(("broker", other) if sells else (other, "broker")), units, 100 * units)))
        claims[account(other)] += 10 * units * (1 if sells else -1)
    among = [traded(dvp(*dice.sample(others, 2), dice.choice((5, 5, 5, 10**7 * 2**n)))) for n in [*range(30)]]
    among += [traded(dvp(*dice.sample(others, 2))) for _ in range(500)]
    entered = owed + among
    world.block(*[world.signed(entered[first : first + 200], "sse") for first in range(0, len(entered), 200)])
    publish(world, BOND, "1.1")
    healthy, before = copy(world), totals(world)
    assert max(run(healthy, at(TODAY, 14))) < 1_024 + 300

    world.do(DeclareDefault(account("broker"), NET), "sse", at_ms=at(TODAY, 12))
    assert max(run(world, 0)) < 1_024 + 300
    assert state(world, final) == was_final
    assert {state(world, each.id).rule for each in owed} == {CLOSED_OUT}
    told, gains = losses(world, "broker"), totals(world) - before
    assert gains.total() == cover < claims.total()
    for creditor, claim in claims.items():
        share = gains[CASH + creditor]
        assert abs(share - cover * claim / claims.total()) < 1
        assert told[creditor] == (claim, share, claim - share)
    assert 0 < closed(world, 2, at(TODAY, 14)).removed < 30
    assert [is_settled(world, each.id) for each in among] == [is_settled(healthy, each.id) for each in among]
