"""Coin-age: what is judged, whose turn it is, and what partitions, hoarders and old keys can and cannot do."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from typing import Any

import pytest

from p2pledger.engine.consensus.eligibility import PosEligibility, Stake
from p2pledger.engine.consensus.engine import BlockRef
from p2pledger.engine.consensus.pos import PosRule, coin_age, kernel_hash, kernel_wins, next_modifier
from p2pledger.engine.consensus.pos_rivals import PosBlockSummary, has_more_stake
from p2pledger.engine.consensus.rule import PastBlock
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.hashing import ZERO_HASH
from tests.engine.consensus.chain_harness import ChainHarness, offences
from tests.engine.consensus.chain_world import (
    AGE_CAP,
    CLOCK,
    DEPTH,
    ChainWorld,
    FakePosLedger,
    broken_promise,
    disagreement,
    genesis_of,
    keypairs_of,
    make_block,
    partition_until,
)

KEYS = keypairs_of(4)
GENESIS = genesis_of(KEYS)
START = BlockRef.of(GENESIS.header)
RULE = PosRule(CLOCK)
ROW = sha256(KEYS[0].public_key).digest()
EVERYTHING = 2**256 - 1


def standing(base_target: int, **rows: Stake) -> PosEligibility:
    table = {sha256(name.encode()).digest(): stake for name, stake in rows.items()}
    return PosEligibility(
        base_target,
        ZERO_HASH,
        AGE_CAP,
        table.get,
        lambda key: tuple(sorted((name, stake) for name, stake in table.items() if stake.key == key)),
        lambda: sum(stake.amount for stake in table.values()),
    )


def test_coin_age_is_amount_times_heights_and_capped_in_heights() -> None:
    assert coin_age(Stake(7, 10, b""), 10, 100) == 0
    assert coin_age(Stake(7, 10, b""), 13, 100) == 21
    assert coin_age(Stake(7, 10, b""), 1_000_000, 100) == 700
    assert coin_age(Stake(7, 10, b""), 5, 100) == 0, "never negative"
    assert coin_age(Stake(2**64 - 1, 0, b""), 2**63, 1_000_000) == (2**64 - 1) * 1_000_000, "exact beyond 64 bits"


def test_winning_chance_is_proportional_and_the_target_is_capped() -> None:
    lot = kernel_hash(ZERO_HASH, ROW, 5)
    value = int.from_bytes(lot, "big")
    assert kernel_wins(lot, value // 10 + 1, 10)
    assert not kernel_wins(lot, value // 10 - 1, 10)
    assert kernel_wins(b"\xff" * 32, EVERYTHING, 2**128), "2^256 - 1 meets the cap"
    assert not kernel_wins(b"\xff" * 32, 2**200, 5)


def test_a_producer_cannot_grind_its_winning_chance() -> None:
    """The kernel hashes the modifier, the row and the slot: content and time within the slot are free, and no lot."""
    table = standing(EVERYTHING // 1_000, a=Stake(100, 0, KEYS[0].public_key))
    name = sha256(b"a").digest()
    verdicts = set()
    for at in range(20):
        time_ms = CLOCK.start_ms(9) + at
        header = make_block(START, KEYS[0], name, slot=9, time_ms=time_ms, digests=(bytes([at]) * 32,)).header
        verdicts.add(RULE.validate(header, START, table))
    assert len(verdicts) == 1


@pytest.mark.parametrize(
    ("reason", "row", "base_target"),
    [
        ("unknown_stake", b"b", EVERYTHING),
        ("wrong_proposer", b"stranger", EVERYTHING),
        ("no_coin_age", b"young", EVERYTHING),
        ("bad_stake_proof", b"a", 1),
        (100, b"a", EVERYTHING),
    ],
)
def test_a_wrong_stake_has_its_own_reason(reason: str | int, row: bytes, base_target: int) -> None:
    table = standing(
        base_target,
        a=Stake(100, 0, KEYS[0].public_key),
        young=Stake(100, 1, KEYS[0].public_key),
        stranger=Stake(100, 0, KEYS[1].public_key),
    )
    header = make_block(START, KEYS[0], sha256(row).digest(), slot=3).header
    assert RULE.form(header) is None
    assert RULE.validate(header, START, table) == reason
    assert RULE.form(make_block(START, KEYS[0], b"short", slot=3).header) == "malformed_proof"


def test_the_engine_refuses_a_wrong_stake_with_the_same_reason_and_stores_nothing() -> None:
    toy = FakePosLedger(KEYS, [100] * 4)
    harness = ChainHarness(toy)
    bad = make_block(START, KEYS[0], sha256(b"nobody").digest(), slot=3)
    early = make_block(START, KEYS[0], ROW, slot=3, view=4)
    assert offences(harness.feed(bad, early)) == ["unknown_stake", "slot_mismatch"]
    assert harness.engine.block_count == 1


def test_the_next_turn_is_a_winning_slot_of_the_oldest_stake() -> None:
    table = standing(EVERYTHING // 1_000, a=Stake(30, 0, KEYS[0].public_key), b=Stake(60, 0, KEYS[0].public_key))
    turn = RULE.turn(table, START, KEYS[0].public_key, 0, 0)
    assert turn is not None
    header = make_block(START, KEYS[0], turn.proof, slot=turn.slot or 1).header
    assert turn.slot == 0 or isinstance(RULE.validate(header, START, table), int)
    assert RULE.turn(standing(0, a=Stake(30, 0, KEYS[0].public_key)), START, KEYS[0].public_key, 0, 0) is None
    both = standing(EVERYTHING, a=Stake(30, 0, KEYS[0].public_key), b=Stake(60, 0, KEYS[0].public_key))
    best = RULE.turn(both, START, KEYS[0].public_key, 7, 0)
    assert best is not None
    assert (best.slot, best.proof) == (7, sha256(b"b").digest())


@pytest.mark.slow
def test_winning_resets_coin_age_even_for_large_stakes() -> None:
    """Over a long run blocks are shared by stake, and no row wins twice in a row without coin-age."""
    world = ChainWorld("pos", 4, seed=3)
    world.start()
    world.run(300_000)
    chain = world.chain(world.seats[0])
    made = [sum(block.header.proposer == seat.key for block in chain) for seat in world.seats]
    assert len(chain) > 60
    assert max(made) < 2 * min(made), made
    assert disagreement(world.seats) is None
    for seat in world.seats:
        assert broken_promise(world.toy.rule, seat.key, seat.disk) is None
        assert not seat.offences


@pytest.mark.quick_cases("1")
@pytest.mark.parametrize("seed", range(4))
def test_a_short_partition_heals_and_the_chain_with_more_coin_age_wins(seed: int) -> None:
    world = ChainWorld("pos", 4, seed=seed, link=partition_until(9_000, 1))
    world.start()
    world.run(8_000)
    heavy = max(world.seats, key=lambda seat: seat.head.weight).head
    world.run(2_000)
    world.greet()
    world.run(40_000)
    assert disagreement(world.seats) is None
    assert not any(seat.contradictions or seat.offences for seat in world.seats)
    assert heavy.id in {block.id for block in world.chain(world.seats[0])}
    assert min(seat.finals[-1].height for seat in world.seats) > DEPTH


@pytest.mark.quick_cases("0")
@pytest.mark.parametrize("before_ms", [0, 30_000])
def test_a_partition_beyond_the_finality_depth_ends_with_the_alarm(before_ms: int) -> None:
    """Also where rows of the other half have made blocks before, and where they never have."""

    def link(world: ChainWorld, source: Any, target: Any, message: Any) -> int | None:
        parted_now = before_ms <= world.now_ms < before_ms + 60_000
        return None if parted_now and (source.index < 2) != (target.index < 2) else 20

    world = ChainWorld("pos", 4, seed=5, link=link)
    world.start()
    world.run(before_ms + 60_000)
    world.greet()
    world.run(40_000)
    assert disagreement(world.seats) is not None
    assert {seat.index // 2 for seat in world.seats if seat.contradictions} in ({0}, {1})


def long_range_chain(world: ChainWorld, length: int) -> list[Any]:
    """From the genesis, by one key alone: slots are free to choose, and it takes every one that wins."""
    toy: Any = world.toy
    villain, parent, blocks = world.keypairs[0], BlockRef.of(world.genesis.header), []
    slot = 0
    while len(blocks) < length and CLOCK.start_ms(slot + 1) < world.now_ms:
        turn = RULE.turn(toy.standing(), parent, villain.public_key, slot + 1, 0)
        if turn is None:
            slot += 10
            continue
        slot = turn.slot
        block = make_block(parent, villain, turn.proof, slot=slot)
        toy, parent = toy.after(block), BlockRef.of(block.header)
        blocks.append(block)
    return blocks


@pytest.mark.slow
def test_a_long_range_attacker_is_neither_followed_nor_believed() -> None:
    """Its branch is valid in every lot, forks at the genesis and is longer than finality is deep: a quarter of the
    stake gathered less coin-age than the others, so it is not even an alarm."""
    world = ChainWorld("pos", 4, seed=2)
    world.start()
    world.run(120_000)
    victim = world.seats[1]
    head = victim.head
    branch = long_range_chain(world, 500)
    assert len(branch) > DEPTH
    world.deliver(world.seats[0], victim, tuple(branch[:20]))
    world.deliver(world.seats[0], victim, tuple(branch[20:]))
    assert victim.head == head
    world.run(40_000)
    assert not victim.contradictions
    assert victim.engine is not None
    assert victim.engine.counters["lighter_rival"] > 0


@pytest.mark.slow
def test_a_rival_with_forged_draws_has_no_weight() -> None:
    world = ChainWorld("pos", 4, seed=2)
    assert isinstance(world.toy, FakePosLedger)
    world.toy.base_target //= 10
    world.start()
    world.run(300_000)
    victim = world.seats[1]
    parent, blocks = BlockRef.of(world.genesis.header), []
    for slot in range(1, 120):
        keypair = world.keypairs[slot % 4]
        blocks.append(make_block(parent, keypair, sha256(keypair.public_key).digest(), slot=slot))
        parent = BlockRef.of(blocks[-1].header)
    assert parent.height > victim.head.height, "with the keys of all, but without their luck"
    world.deliver(world.seats[0], victim, tuple(blocks))
    world.run(40_000)
    assert not victim.contradictions


def test_stake_modifiers_chain_the_draws() -> None:
    first = next_modifier(ZERO_HASH, kernel_hash(ZERO_HASH, ROW, 1))
    assert first != next_modifier(ZERO_HASH, kernel_hash(ZERO_HASH, ROW, 2))
    assert len(first) == 32


@pytest.mark.quick_cases("11")
@pytest.mark.parametrize("crash_at", range(1, 12, 2))
def test_a_producer_that_crashes_after_any_write_never_seals_two_blocks_for_a_slot(crash_at: int) -> None:
    world = ChainWorld("pos", 3, seed=crash_at)
    victim = world.seats[0]
    victim.crash_at_persist = crash_at
    world.start()
    for pause_ms in range(500, 40_000, 500):
        world.at(pause_ms, lambda: world.boot(victim) if victim.engine is None else None)
    world.run(60_000)
    assert broken_promise(world.toy.rule, victim.key, victim.disk) is None
    assert disagreement(world.seats) is None


def chain_by(producers: str) -> list[Header]:
    """Return headers above the genesis. Each digit names a key and its stake, and "x" a stake that nobody knows."""
    headers, parent = [], START
    for slot, digit in enumerate(producers, 1):
        keypair = KEYS[0 if digit == "x" else int(digit)]
        row = bytes(32) if digit == "x" else sha256(keypair.public_key).digest()
        headers.append(make_block(parent, keypair, row, slot=slot).header)
        parent = BlockRef.of(headers[-1])
    return headers


def stops(own: str, rival: str, amounts: tuple[int, ...], withdrawn: str = "", *, is_restarted: bool = False) -> bool:
    """Return the verdict of a node on the chain ``own``, at a finality depth of 2."""
    toy, past = FakePosLedger(KEYS, amounts), [PastBlock(START, None)]
    for header in chain_by(own):
        row = toy.rows[header.proof]
        past.append(
            PastBlock(
                BlockRef.of(header), None if is_restarted else PosBlockSummary(0, ZERO_HASH, 1, header.proof, row)
            )
        )
        toy.rows[header.proof] = replace(row, since_height=header.height)
    for digit in withdrawn:
        del toy.rows[sha256(KEYS[int(digit)].public_key).digest()]
    return has_more_stake(chain_by(rival), past, toy.standing(), 2)


@pytest.mark.parametrize(
    ("own", "rival", "is_proved"),
    [
        pytest.param("333", "000012", True, id="three quarters"),
        pytest.param("333", "002000", False, id="two signed before finality"),
        pytest.param("33333321", "000012", False, id="two have returned"),
        pytest.param("33321", "0000012", True, id="two have changed to the rival"),
        pytest.param("2333", "000012", True, id="one won on both chains near the fork"),
        pytest.param("333", "000xxx", False, id="unknown stakes"),
    ],
)
def test_a_stake_supports_the_chain_on_which_it_builds_beyond_the_finality_depth(own, rival, is_proved) -> None:
    assert stops(own, rival, (1, 1, 1, 1)) == is_proved


def test_a_header_supports_a_rival_only_with_the_key_of_its_stake() -> None:
    stolen = [replace(header, proposer=KEYS[3].public_key) for header in chain_by("000012")]
    past = [PastBlock(START, None), *(PastBlock(BlockRef.of(header), None) for header in chain_by("3"))]
    assert not has_more_stake(stolen, past, FakePosLedger(KEYS, (1, 1, 1, 1)).standing(), 2)


def test_silent_stake_counts_as_ours_until_it_cannot_make_a_majority() -> None:
    """A quarter of the stake is known. In a majority it would win each block with a chance of at most a half."""
    amounts = (49, 25, 25, 1)
    assert not stops("1" * 31, "0000", amounts)
    assert stops("1" * 32, "0000", amounts)
    assert not stops("1" * 30 + "3" + "1" * 30, "0000", amounts)
    assert not stops("1" * 30 + "23" + "1" * 500, "0000", amounts)


def test_less_than_a_third_of_the_stake_stops_nobody() -> None:
    assert not stops("1" * 100, "0000", (33, 1, 33, 33))


@pytest.mark.parametrize(("one", "other", "amounts"), [("01", "23", (1, 1, 1, 1)), ("0", "1", (2, 2, 1, 1))])
def test_fork_tie_goes_to_the_smaller_first_block(one, other, amounts) -> None:
    first, second = sorted((one * 60, other * 60), key=lambda producers: chain_by(producers[0])[0].id)
    assert not stops(first, second, amounts)
    assert stops(second, first, amounts)


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_withdrawal_does_not_stop_both_sides(is_restarted: bool) -> None:
    amounts = (2000, 1500, 1500, 1)
    assert stops("00000", "12121", amounts, is_restarted=is_restarted)
    assert not stops("12121", "00000", amounts, withdrawn="2", is_restarted=is_restarted)
