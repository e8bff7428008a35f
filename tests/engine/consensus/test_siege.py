"""The chain engine under siege: what strangers can make it hold, and what they can make it work out again and again."""

from __future__ import annotations

from dataclasses import replace

import pytest

from p2pledger.engine.consensus import chain as chain_module
from p2pledger.engine.consensus.engine import (
    Announce,
    BlockRef,
    BranchArrived,
    Build,
    Built,
    LetGo,
    TimerFired,
    WantBranch,
    WorkChanged,
)
from p2pledger.engine.consensus.orphans import Orphans
from p2pledger.engine.consensus.poa import poa_proof
from p2pledger.primitives.chain.blocks import Block
from tests.engine.consensus.chain_harness import KEYS, OTHER, PEER, START, Desk, block_on, chain_on, kinds, offences
from tests.engine.consensus.chain_world import CLOCK, DEPTH, PoaToy, make_block


def let_go(desk: Desk) -> set[bytes]:
    return {name for effect in kinds(desk.effects, LetGo) for name in effect.blocks}


def test_evicted_blocks_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_SIDE_BLOCKS", 20)
    desk = Desk()
    desk.feed(*chain_on(START, 4))
    rivals = [block for nonce in range(20) for block in chain_on(START, 3, nonce=10 + nonce)]
    desk.feed(*rivals)
    gone = {block.id for block in rivals if not desk.engine.knows(block.id)}
    assert len(gone) > 10
    assert let_go(desk) == gone


def test_blocks_with_withheld_content_do_not_fill_the_tree(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_SIDE_BLOCKS", 20)
    desk = Desk(lazy=True)
    blocks = [block_on(START, nonce) for nonce in range(200)]
    for nonce, block in enumerate(blocks):
        # A child that waits for it: perhaps a long branch is coming in, so it is spared for a while.
        desk.feed(block_on(block, nonce), block)
    assert sum(desk.engine.knows(block.id) for block in blocks) <= 2 * 20


def test_a_long_branch_is_accepted_when_the_tree_is_full(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_SIDE_BLOCKS", 10)
    desk = Desk(finality_depth=1_000)
    trunk = chain_on(START, 50)
    desk.feed(*trunk)
    desk.lazy = True
    for nonce in range(30):
        block = block_on(trunk[-2], nonce + 1)
        desk.feed(block_on(block, nonce), block)
    desk.lazy = False
    branch = chain_on(START, 52, nonce=9)
    desk.step(BranchArrived(tuple(branch), OTHER))
    assert desk.engine.head.id == branch[-1].id


def alike(number: int, keypair_slot: int = 1) -> Block:
    leader = KEYS[keypair_slot % 4]
    return make_block(START, leader, poa_proof(1), slot=keypair_slot, digests=(number.to_bytes(32, "big"),))


def test_a_producer_cannot_fill_the_tree_with_blocks_for_one_slot_by_making_others_wait_for_them() -> None:
    desk = Desk(PoaToy(KEYS), lazy=True)
    blocks = [alike(number) for number in range(100)]
    for block in blocks:
        stray = make_block(BlockRef.of(block.header), KEYS[3], poa_proof(1), slot=2)
        desk.feed(stray, block)
    assert sum(desk.engine.knows(block.id) for block in blocks) <= 17
    assert not offences(desk.effects)


def test_an_extended_block_survives_a_flood_for_its_slot() -> None:
    desk = Desk(PoaToy(KEYS), lazy=True)
    honest = alike(1_000)
    child = make_block(BlockRef.of(honest.header), KEYS[2], poa_proof(1), slot=2)
    desk.feed(child, honest, sender=OTHER)
    for number in range(100):
        block = alike(number)
        stray = make_block(BlockRef.of(block.header), KEYS[3], poa_proof(1), slot=2)
        desk.feed(stray, block, sender=PEER)
    assert honest.id not in let_go(desk)
    assert desk.engine.knows(honest.id), "whoever shows most of them loses one"


# --- work that one stray must not set off ---------------------------------------------------------------------------


def test_a_rival_that_grows_block_by_block_is_not_weighed_each_time() -> None:
    desk = Desk(finality_depth=300)
    desk.feed(*chain_on(START, 302))
    desk.feed(*chain_on(START, 250, nonce=7))
    assert 0 < desk.engine.counters["lighter_rival"] <= 100


def test_unconnected_blocks_do_not_trigger_a_scan_of_all_orphans(monkeypatch: pytest.MonkeyPatch) -> None:
    desk = Desk()
    looked: list[int] = []
    parents = Orphans.parents

    def counted(orphans: Orphans) -> list[bytes]:
        looked.append(len(orphans))
        return parents(orphans)

    monkeypatch.setattr(Orphans, "parents", counted)
    for number in range(2_000):
        desk.feed(block_on(replace(START, id=number.to_bytes(32, "big")), number))
    assert sum(looked) < 40 * 2_000
    honest = block_on(START, 5)
    child = block_on(honest)
    desk.feed(child, sender=OTHER)
    desk.now_ms += 1_000
    assert WantBranch(honest.id, OTHER) in [*desk.effects, *desk.step(TimerFired())], "within a second in any case"


def test_each_poll_weighs_a_bounded_rotating_set_of_rivals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_WEIGHED_AT_ONCE", 4)
    desk = Desk()
    trunk = chain_on(START, DEPTH + 2)
    desk.feed(*trunk)
    rivals = [block for number in range(10) for block in chain_on(START, 2, nonce=10 + number)]
    desk.step(BranchArrived(tuple(rivals), PEER))
    assert desk.engine.counters["lighter_rival"] == 4
    for _ in range(5):
        desk.now_ms += 1_000
        desk.step(TimerFired())
    assert desk.engine.counters["lighter_rival"] == 10, "and none of them twice"


# --- a key that runs twice ------------------------------------------------------------------------------------------


def test_a_foreign_block_signed_with_the_own_key_skips_the_turn_without_halting() -> None:
    """An operator moved a node and forgot to stop the old one."""
    desk = Desk(PoaToy(KEYS), lazy=True, keypair=KEYS[1], now_ms=CLOCK.start_ms(1))
    desk.step(WorkChanged(True))
    [asked] = [each for each in kinds(desk.effects, Build) if each.view == 1]
    desk.now_ms += 10
    desk.feed(make_block(START, KEYS[1], poa_proof(1), slot=1, time_ms=desk.now_ms - 5))
    own = make_block(START, KEYS[1], asked.proof, slot=1, time_ms=asked.time_ms)
    effects = desk.step(Built(1, replace(own, seal=b"")))
    assert not kinds(effects, Announce), "it has made a block for this slot, wherever"
    assert desk.engine.counters["late_build"] == 1
