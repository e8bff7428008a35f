"""Cycles in which securities and cash are both netted."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable
from copy import copy
from dataclasses import replace
from itertools import combinations

import pytest

from p2pledger import core
from p2pledger.engine.ledger.books import RowWritten
from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.conditions.corporate_actions import Entitled
from p2pledger.market.conditions.holders import HolderSum, miscounts
from p2pledger.market.features.escrow.invariants import check_encumbrances
from p2pledger.market.features.netting.cycles import Phase
from p2pledger.market.features.orders.invariants import check_orders
from p2pledger.market.history.report import movements
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.calendars import CloseDay, HalfDay
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Instruct, Leg, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.netting import (
    CloseCycle,
    DeclareDefault,
    JoinMarket,
    NettingMode,
)
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.responses.netting import CycleLegs, CycleNets, NettingMarket
from p2pledger.primitives.responses.views import InstructionReasons, Tasks
from tests.market.authority import by_authority
from tests.market.closing import close
from tests.market.features.corporate_actions.servicing import announced, fund
from tests.market.features.netting.house import (
    CLOSE_MS,
    NET,
    PEOPLE,
    SSE,
    audited,
    closed,
    house,
    is_settled,
    join,
    read,
    run,
    run_until,
    terms,
    totals,
    trade,
    traded,
)
from tests.market.market_world import BOND, BOND_ACROSS, CASH, account
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, lock, settle, state

ALICE, BOB, CAROL = account("alice"), account("bob"), account("carol")


def test_the_nine_legs_of_canton_improvement_proposal_0112() -> None:
    world = house(alice={CASH: 210})
    world.rules_version = 8  # Later versions collect the fees after the nets (``test_charges.py``).
    world.do(SetVenue(account("ccdc"), BOND_ACROSS, SSE, True), "ccdc")
    for seller, buyer, price in (("alice", "bob", 1_000), ("bob", "carol", 1_100), ("carol", "alice", 1_200)):
        exchange = [leg(seller, buyer, BOND_ACROSS, 1), leg(buyer, seller, CASH, price)]
        world.do(traded([*exchange, leg(seller, "sse", CASH, price // 100)]), "sse")
    foreseen, before = read(world, CycleNets, "cycle_nets", NET, 0, b"", b""), totals(world)
    moved = [each.movement for each in movements(world.wait_until(CLOSE_MS), [])]
    assert {(each.asset, each.source) for each in moved} == {(CASH, ALICE)}, "no X moves, and only A delivers"
    assert audited(world, 1, before).settled == 3
    nets = read(world, CycleNets, "cycle_nets", NET, 1, b"", b"").lines
    assert nets == foreseen.lines
    assert {line.account: line.net for line in nets if line.net} == {ALICE: -210, BOB: 89, CAROL: 88, SSE: 33}

    close(world)
    readers = ("sse", "ccdc", "icbc", *PEOPLE)
    seen = {who: read(world, CycleLegs, "cycle_legs", NET, 1, 0, b"", who=who).lines for who in readers}
    assert len(seen["sse"]) == 9
    assert [line.asset for line in seen["ccdc"]] == [BOND_ACROSS] * 3
    assert [line.asset for line in seen["icbc"]] == [CASH] * 6
    assert seen["dave"] == ()
    for who in ("alice", "bob", "carol"):
        assert [account(who) in (line.giver, line.taker) for line in seen[who]] == [True] * 5
        own = read(world, CycleNets, "cycle_nets", NET, 1, b"", b"", who=who).lines
        assert {line.account for line in own} == {account(who)}


def after(held: Counter[bytes], trades: Iterable[Instruct]) -> Counter[bytes]:
    left = held.copy()
    for each in trades:
        for one in each.legs:
            left[one.asset + one.giver] -= one.amount
            left[one.asset + one.taker] += one.amount
    return left


@pytest.mark.quick_cases("0")
@pytest.mark.parametrize("seed", range(30))
def test_a_cycle_against_every_subset(seed: int) -> None:
    """What step 1 of the published order keeps settles, and no subset that could settle contains more than what did."""
    dice, names = random.Random(seed), PEOPLE[: 3 + seed % 2]
    holds = {name: {BOND: dice.choice((0, 0, 1, 3)), CASH: dice.choice((0, 1, 4))} for name in names}
    world = house(due_per_block=dice.choice((1, 7, 1_024)), **holds)
    world.checked = False
    trades = [
        traded(dvp(*dice.sample(names, 2), dice.choice((1, 1, 2, 5)), dice.randint(1, 3)))
        for _ in range(min(12, 1 + seed))
    ]
    for each in trades:
        world.block(world.signed(each, "sse"))
    held, kept = totals(world), list(trades)
    while short := sorted(position for position, units in after(held, kept).items() if units < 0):
        kept.remove(next(each for each in reversed(kept) if after(Counter(), [each])[short[0]] < 0))
    assert closed(world).entered == len(trades)
    settled = {each for each in trades if is_settled(world, each.id)}
    assert settled >= set(kept)
    subsets = (subset for size in range(len(trades) + 1) for subset in combinations(trades, size))
    possible = [set(subset) for subset in subsets if min(after(held, subset).values()) >= 0]
    assert [subset for subset in possible if subset >= settled] == [settled]
    # The oldest removed instruction that can come back at all has come back.
    for each in trades:
        if each not in kept and any(subset >= {*kept, each} for subset in possible):
            assert each in settled
            break


def test_the_newest_is_removed_with_its_reason_and_settles_in_the_next_cycle() -> None:
    world = house(alice={BOND: 15}, bob={CASH: 2_000})
    first, second = trade(world, "alice", "bob"), trade(world, "alice", "bob")
    [task] = read(world, Tasks, "tasks", ALICE).lines
    assert (task.what, task.deadline_ms) == ("cover", CLOSE_MS)
    assert closed(world).removed == 1
    row = state(world, second)
    assert is_settled(world, first)
    assert (row.reason, row.rule, row.due_ms) == ("LACK", "leg 0: removed from cycle 1", at(TODAY, 14))
    world.do(Issue(BOND, ALICE, 5), "issuer")
    assert closed(world, 2, at(TODAY, 14)).settled == 1


@pytest.mark.parametrize("hopeless", [1, 15])
def test_a_gridlock_is_resolved_although_older_trades_cannot_settle(hopeless: int) -> None:
    world = house(dave={CASH: 100_000})
    world.do([traded(dvp("alice", "dave", 500)) for _ in range(hopeless)], "sse")
    ring = [trade(world, *pair) for pair in (("alice", "bob"), ("bob", "carol"), ("carol", "alice"))]
    assert read(world, Tasks, "tasks", BOB).lines == (), "Bob's nets are zero"
    assert closed(world).removed == hopeless
    assert all(is_settled(world, each) for each in ring)


def test_a_removed_trade_returns_if_a_later_restoration_funds_it() -> None:
    """Bob resells what Carol delivers. The search for his supplier sees only twelve hopeless trades."""
    world = house(carol={BOND: 10}, bob={CASH: 1_000_000}, dave={CASH: 9_000})
    resale = trade(world, "bob", "dave")
    world.do([traded(dvp("carol", "bob", 500)) for _ in range(12)], "sse")
    supply = trade(world, "carol", "bob")
    assert closed(world).removed == 12
    assert is_settled(world, supply)
    assert is_settled(world, resale)


def test_a_gridlock_that_cannot_be_resolved_is_named() -> None:
    world = house(**{name: {CASH: 9_000} for name in PEOPLE})
    ring = [trade(world, "alice", "bob", 11), trade(world, "bob", "carol"), trade(world, "carol", "alice")]
    behind = trade(world, "carol", "dave")
    assert closed(world).gridlocked == 3
    assert {state(world, each).rule for each in ring} == {"leg 0: gridlock in cycle 1"}
    assert state(world, behind).rule == "leg 0: removed from cycle 1"
    assert "(gridlock in cycle 1)" in repr(read(world, InstructionReasons, "instruction_reasons", ring[0]))


def test_until_the_close_an_instruction_can_be_held_cancelled_locked_or_settled_gross() -> None:
    world = house(alice={BOND: 100}, bob={CASH: 9_000})
    held, cancelled, locked, gross, netted = [trade(world, "alice", "bob") for _ in range(5)]
    cancels = [Cancel(cancelled, who) for who in (ALICE, BOB, SSE)]
    world.do([SetHold(held, BOB, True), *cancels, lock(locked, "bob"), settle(gross, "bob")], "alice", "bob", "sse")
    assert closed(world).entered == 1
    assert (state(world, held).reason, is_settled(world, netted)) == ("PREA", True)
    run(world, at(TODAY, 14))
    assert is_settled(world, locked)


def test_a_cycle_closes_once_and_nobody_touches_its_instructions_meanwhile() -> None:
    world = house(due_per_block=1, alice={BOND: 100}, bob={CASH: 9_000})
    entered = traded(dvp())
    world.do(entered, "sse")
    tomorrow = trade(world, "alice", "bob", settle_day=TODAY + 1)
    world.refuse("unauthorised", CloseCycle(NET, 1), "alice")
    world.refuse("bad_netting", CloseCycle(NET, 2), "sse", rule="the newest cycle is 1")
    world.do(CloseCycle(NET, 1), "sse")
    world.refuse("cycle_closed", CloseCycle(NET, 1), "sse", rule="cycle 1 of NET")
    for operation in (
        settle(entered.id, "bob"),
        lock(entered.id, "bob"),
        Cancel(entered.id, BOB),
        affirm(entered, "bob"),
    ):
        world.refuse("cycle_closed", operation, "bob")
    world.refuse("bad_netting", terms(NettingMode.GROSS), "sse", rule="cycle 1 has to close first")
    run(world, 0)
    assert audited(world).settled == 1
    assert not is_settled(world, tomorrow)
    world.refuse("cycle_closed", CloseCycle(NET, 1), "sse")
    world.refuse("wrong_time", CloseCycle(NET, 2), "sse", at_ms=at(TODAY, 17))


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 3, 4, 7])
def test_work_is_bounded_while_balances_change_and_orders_come(seed: int) -> None:
    dice, central = random.Random(seed), "dealer" * (seed % 2)
    world = house(central=central, due_per_block=8, **{name: {BOND: 20, CASH: 2_000} for name in PEOPLE})
    join(world, *PEOPLE)
    trades = [dvp(*dice.sample(PEOPLE, 2), dice.randint(1, 20), dice.randint(1, 2_000)) for _ in range(60)]
    world.do([traded(legs, salted=dice.randbytes(16)) for legs in trades], "sse")
    expected, blocks = totals(world), 0
    world.wait_until(CLOSE_MS)
    while read(world, NettingMarket, "netting", NET).cycles[0].number == 1:
        (source, target), asset, blocks = dice.sample(PEOPLE, 2), dice.choice((BOND, CASH)), blocks + 1
        amount = max(1, world.free(source, asset))
        sent = [world.signed(Transfer(account(source), account(target), asset, amount), source)]
        if blocks == 16 + 2 * seed:
            sent.append(world.signed(by_authority(power=Power.FREEZE, account=ALICE), "regulator", "court"))
        outcome = world.outcome(sent)
        assert outcome.due.cost <= 64
        if outcome.receipt(0).succeeded:
            expected.update({asset + account(source): -amount, asset + account(target): amount})
        assert check_orders(world.version) + check_encumbrances(CATALOGUE, world.version) == []
    assert audited(world, 1, expected, may_retry=True).blocks > 30


@pytest.mark.parametrize(("phase", "settles"), [(Phase.OPEN, False), (Phase.GATHERING, False), (Phase.REMOVING, True)])
def test_a_freeze_stops_what_is_not_paid_in(phase: Phase, settles: bool) -> None:
    world = house(due_per_block=1, alice={BOND: 10}, bob={CASH: 1_000})
    sold = trade(world, "alice", "bob")
    run_until(world, phase)
    world.do(by_authority(power=Power.FREEZE, account=ALICE), "regulator", "court")
    closed(world)
    assert (is_settled(world, sold), state(world, sold).reason) == (settles, "" if settles else "SBLO")


def test_netting_carries_nothing_past_a_freeze_or_a_limit_on_holders() -> None:
    world = house(alice={BOND: 20}, bob={CASH: 1_000}, carol={CASH: 1_000})
    frozen = copy(world)
    pair = [trade(frozen, "alice", "dave"), trade(frozen, "dave", "alice")]
    frozen.do(by_authority(power=Power.FREEZE, account=ALICE), "regulator", "court")
    closed(frozen)
    assert not any(is_settled(frozen, each) for each in pair)

    world.do(SetHolderRules(account("csdc"), BOND, (), (), (), 3, 0), "csdc")
    pair = [trade(world, "alice", buyer, 5) for buyer in ("bob", "carol")]
    closed(world)
    assert sum(is_settled(world, each) for each in pair) == 1
    assert miscounts(world.books) == []
    assert not any(row.promised for _, row in world.books.rows(HolderSum))


def test_an_omnibus_account_pays_in_the_part_of_the_house_only() -> None:
    world = house()
    pool = world.open("broker", "pool")
    registered = RegisterAccount(pool, account("broker"), account("csdc"), Tier.BROKER, AccountKind.OMNIBUS)
    world.do([registered, Issue(BOND, pool, 20), AuthoriseVenue(pool, SSE, True)], "broker", "csdc", "pool", "issuer")
    world.do(Allocate(account=pool, asset=BOND, source=b"", target=CAROL, amount=5), "broker")
    world.do([traded([Leg(pool, BOB, BOND, 10)]) for _ in range(2)], "sse")
    assert closed(world).settled == 1


def test_sums_beyond_64_bits_fail_like_any_shortage() -> None:
    world = house()
    huge = [trade(world, "alice", "bob", U64_MAX, U64_MAX) for _ in range(2)]
    closed(world)
    assert {state(world, each).reason for each in huge} == {"LACK", "MONY"}


def test_times_follow_half_days_and_closed_days() -> None:
    world = house(alice={BOND: 100}, bob={CASH: 9_000})
    world.do(calendar(NET, by="sse", half_days=[HalfDay(TODAY + 1, 570, 540)]), "sse")
    for day, due_ms in ((TODAY, CLOSE_MS), (TODAY + 1, at(TODAY + 1, 9)), (TODAY + 2, at(TODAY + 2, 10))):
        assert state(world, trade(world, "alice", "bob", settle_day=day)).due_ms == due_ms
    world.do(CloseDay(SSE, NET, TODAY, "storm"), "sse")
    run(world)
    assert closed(world, 1, at(TODAY + 1, 9)).settled == 2


def test_a_cycle_opens_on_a_record_day_and_closes_the_next_morning() -> None:
    world = house(alice={BOND: 101}, bob={CASH: 1_001}, issuer={CASH: 1_000_000})
    action = announced(world, payment_day=TODAY + 2)
    fund(world, action, 100_000)
    trade(world, "alice", "court", 1, 1)
    run(world, at(TODAY, 14))
    trade(world, "alice", "bob", 100)
    run(world, at(TODAY + 1))
    assert world.row(Entitled, Entitled.key(action.id, ALICE)) == Entitled(101), "the seller is holder of record"
    assert world.row(Entitled, Entitled.key(action.id, BOB)) is None
    cycle = closed(world, 2, at(TODAY + 1, 10))
    assert (cycle.opened_ms, cycle.closed_ms, cycle.settled) == (at(TODAY, 14), at(TODAY + 1, 10), 1)
    run(world, at(TODAY + 2, 1))
    assert (world.free("alice", CASH), world.free("bob", CASH)) == (1_000 + 15, 1 + 1_500)


@pytest.mark.quick_cases("1")
@pytest.mark.parametrize("blocks", range(1, 34, 3))
def test_buyers_get_the_coupon_once_wherever_the_end_of_the_record_day_interrupts_a_close(blocks: int) -> None:
    world = house(due_per_block=1, alice={BOND: 30}, bob={CASH: 1}, carol={CASH: 1}, issuer={CASH: 1_000_000})
    world.checked = False
    fund(world, announced(world, payment_day=TODAY + 2), 100_000)
    trade(world, "alice", "bob", 10, 1)
    trade(world, "alice", "carol", 20, 1)
    for block in range(blocks):
        world.wait_until(CLOSE_MS + block)
    for time_ms in (at(TODAY + 1, 9), at(TODAY + 2, 1), at(TODAY + 2, 2)):
        run(world, time_ms)
    assert [world.free(name, CASH) for name in ("alice", "bob", "carol")] == [2, 150, 300]


def test_terms_that_do_not_fit_are_refused_by_name() -> None:
    world, good = house(), terms()
    world.refuse("not_permitted", replace(good, by=ALICE), "alice")
    world.refuse("unknown_calendar", replace(good, market="NONE"), "sse")
    world.refuse("unauthorised", terms(central="dealer"), "sse")
    for bad, rule in (
        (replace(good, times=(17 * 60,)), "17:00 is outside the hours of calendar NET"),
        (replace(good, mode=NettingMode.GROSS), "a gross market has no cycles"),
        (replace(good, money=b""), "these terms need a money"),
        (replace(good, money=BOND), "DE0005140008@CSDC is no money"),
        (replace(good, publishers=()), "eligible assets need a publisher of prices"),
        (terms(NettingMode.CASH, "sse"), "a central counterparty needs mode both"),
    ):
        world.refuse("bad_netting", bad, "sse", rule=rule)
    world.do(replace(good, greatest_age=1), "sse")
    world.refuse("bad_netting", JoinMarket(ALICE, NET, CASH), "alice", "sse", rule="the market's terms have version 2")
    world.do(JoinMarket(ALICE, NET, CASH, terms=2), "alice", "sse")
    world.refuse("bad_netting", good, "sse", rule="only the times can change while the market has members")
    world.do(replace(good, greatest_age=1, times=(660,)), "sse")
    for arguments in (("NONE", 1), (NET, 2)):
        with pytest.raises(NoView):
            read(world, CycleNets, "cycle_nets", *arguments, b"", b"")


@pytest.mark.quick_cases("5")
@pytest.mark.parametrize("due_per_block", [2, 5])
def test_the_core_gathers_and_confirms_what_is_plain(due_per_block: int) -> None:
    """Every block is also executed in Python, and must give the same root."""
    world = house(due_per_block=due_per_block, alice={BOND: 1_000}, bob={CASH: 99_000}, carol={BOND: 10})
    credit = SetLimit(account("icbc"), BOB, LimitKind.CREDIT, CASH, 99_000)
    world.do(
        [calendar(settlement=600), credit, CommitUnits(CAROL, SSE, BOND, 10, NET)], "operator", "icbc", "bob", "carol"
    )
    plain = [traded([*dvp(), *dvp("bob", "alice", units, 7)]) for units in range(1, 21)]
    pairs = [
        instruct(one, dvp(), other, calendar=name)
        for name in (NET, "TARGET")
        for one, other in (("alice", "bob"), ("bob", "alice"))
    ]
    world.do([*plain, *pairs, traded(dvp("carol")), traded(dvp("dave"))], "sse", "alice", "bob")
    told = [item for block in range(150) for item in world.wait_until(CLOSE_MS + block).due.told]
    in_python = {item.key for item in told if isinstance(item, RowWritten)}
    assert sum(each.id in in_python for each in plain) <= (9 if core.compiled else 20), "three pieces at most"
    assert audited(world).removed == 1
    assert all(is_settled(world, each.id) for each in (*plain, *pairs))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_the_core_and_python_agree_whatever_happens_during_a_close(seed: int) -> None:
    dice, holds = random.Random(seed), {name: {BOND: 40, CASH: 4_000} for name in PEOPLE}
    world = house(central="dealer" * (seed % 2), due_per_block=dice.choice((2, 3, 6)), **holds)
    world.checked = False
    join(world, *PEOPLE[:4])
    world.do([calendar("OTHER", by="sse", settlement=600), replace(terms(), market="OTHER")], "sse")
    announced(world, payment_day=TODAY + 2)
    times = {15: CLOSE_MS, dice.randint(40, 90): at(TODAY + 1, dice.choice((1, 10)))}
    made: list[Instruct] = []
    for block in range(140):
        (one, other), day = dice.sample(PEOPLE, 2), world.now_ms // at(1)
        entered = traded(dvp(one, other, dice.randint(1, 40)), settle_day=day, salted=dice.randbytes(16))
        made.append(replace(entered, calendar=dice.choice((NET, NET, NET, "OTHER"))))
        old = dice.choice(made)
        mishaps = (
            SetHold(old.id, old.legs[0].giver, True),
            lock(old.id, "sse"),
            settle(old.id, "sse"),
            CloseCycle(NET, dice.randint(1, 2)),
            DeclareDefault(BOB, NET),
            SetVenue(account("csdc"), BOND, SSE, dice.random() < 0.8),
            by_authority(power=Power.FREEZE, account=ALICE),
        )
        sent = [made[-1]] * (block < 25) + [dice.choice(mishaps)] * (dice.random() < 0.2)
        signers = ("sse", "dealer", "csdc", "regulator", "court", *PEOPLE)
        world.block(*[world.signed(each, *signers) for each in sent], at_ms=times.get(block))
    run(world, 0)
    assert check_encumbrances(CATALOGUE, world.version) == []
    assert read(world, NettingMarket, "netting", NET).cycles[-1].phase == "closed"
