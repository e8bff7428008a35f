"""The chain engine under siege: what strangers can make it hold, and what they can make it work out again and again."""

from __future__ import annotations

from dataclasses import replace

import pytest

from p2pledger.engine.consensus import chain as chain_module
from p2pledger.engine.consensus.engine import (
    Announce,
    BlockBuilt,
    BlockRef,
    BlocksDropped,
    BranchArrived,
    BuildBlock,
    TimerFired,
    WantBranch,
    WorkChanged,
)
from p2pledger.engine.consensus.orphans import Orphans
from p2pledger.engine.consensus.poa import poa_proof
from p2pledger.primitives.chain.blocks import Block
from tests.engine.consensus.chain_harness import (
    KEYS,
    OTHER,
    PEER,
    START,
    ChainHarness,
    block_on,
    chain_on,
    kinds,
    offences,
)
from tests.engine.consensus.chain_world import CLOCK, DEPTH, FakePoaLedger, make_block


def evicted_blocks(harness: ChainHarness) -> set[bytes]:
    return {name for effect in kinds(harness.effects, BlocksDropped) for name in effect.blocks}


def test_evicted_blocks_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_MAX_SIDE_BLOCKS", 20)
    harness = ChainHarness()
    harness.feed(*chain_on(START, 4))
    rivals = [block for nonce in range(20) for block in chain_on(START, 3, nonce=10 + nonce)]
    harness.feed(*rivals)
    gone = {block.id for block in rivals if not harness.engine.has_seen_block(block.id)}
    assert len(gone) > 10
    assert evicted_blocks(harness) == gone


def test_blocks_with_withheld_content_do_not_fill_the_tree(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_MAX_SIDE_BLOCKS", 20)
    harness = ChainHarness(lazy=True)
    blocks = [block_on(START, nonce) for nonce in range(200)]
    for nonce, block in enumerate(blocks):
        # A child that waits for it: perhaps a long branch is coming in, so it is spared for a while.
        harness.feed(block_on(block, nonce), block)
    assert sum(harness.engine.has_seen_block(block.id) for block in blocks) <= 2 * 20


def test_a_long_branch_is_accepted_when_the_tree_is_full(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_MAX_SIDE_BLOCKS", 10)
    harness = ChainHarness(finality_depth=1_000)
    trunk = chain_on(START, 50)
    harness.feed(*trunk)
    harness.lazy = True
    for nonce in range(30):
        block = block_on(trunk[-2], nonce + 1)
        harness.feed(block_on(block, nonce), block)
    harness.lazy = False
    branch = chain_on(START, 52, nonce=9)
    harness.step(BranchArrived(tuple(branch), OTHER))
    assert harness.engine.head.id == branch[-1].id


def block_for_same_slot(number: int, keypair_slot: int = 1) -> Block:
    leader = KEYS[keypair_slot % 4]
    return make_block(START, leader, poa_proof(1), slot=keypair_slot, digests=(number.to_bytes(32, "big"),))


def test_a_producer_cannot_fill_the_tree_with_blocks_for_one_slot_by_making_others_wait_for_them() -> None:
    harness = ChainHarness(FakePoaLedger(KEYS), lazy=True)
    blocks = [block_for_same_slot(number) for number in range(100)]
    for block in blocks:
        stray = make_block(BlockRef.of(block.header), KEYS[3], poa_proof(1), slot=2)
        harness.feed(stray, block)
    assert sum(harness.engine.has_seen_block(block.id) for block in blocks) <= 17
    assert not offences(harness.effects)


def test_an_extended_block_survives_a_flood_for_its_slot() -> None:
    harness = ChainHarness(FakePoaLedger(KEYS), lazy=True)
    honest = block_for_same_slot(1_000)
    child = make_block(BlockRef.of(honest.header), KEYS[2], poa_proof(1), slot=2)
    harness.feed(child, honest, sender=OTHER)
    for number in range(100):
        block = block_for_same_slot(number)
        stray = make_block(BlockRef.of(block.header), KEYS[3], poa_proof(1), slot=2)
        harness.feed(stray, block, sender=PEER)
    assert honest.id not in evicted_blocks(harness)
    assert harness.engine.has_seen_block(honest.id), "whoever shows most of them loses one"


# --- work that one stray must not set off ---------------------------------------------------------------------------


def test_a_rival_that_grows_block_by_block_is_not_weighed_each_time() -> None:
    harness = ChainHarness(finality_depth=300)
    harness.feed(*chain_on(START, 302))
    harness.feed(*chain_on(START, 250, nonce=7))
    assert 0 < harness.engine.counters["lighter_rival"] <= 100


@pytest.mark.slow
def test_unconnected_blocks_do_not_trigger_a_scan_of_all_orphans(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = ChainHarness()
    looked: list[int] = []
    parents = Orphans.parents

    def counted(orphans: Orphans) -> list[bytes]:
        looked.append(len(orphans))
        return parents(orphans)

    monkeypatch.setattr(Orphans, "parents", counted)
    for number in range(2_000):
        harness.feed(block_on(replace(START, id=number.to_bytes(32, "big")), number))
    assert sum(looked) < 40 * 2_000
    honest = block_on(START, 5)
    child = block_on(honest)
    harness.feed(child, sender=OTHER)
    harness.now_ms += 1_000
    assert WantBranch(honest.id, OTHER) in [*harness.effects, *harness.step(TimerFired())], (
        "within a second in any case"
    )


def test_each_poll_weighs_a_bounded_rotating_set_of_rivals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_MAX_RIVALS_PER_SCAN", 4)
    harness = ChainHarness()
    trunk = chain_on(START, DEPTH + 2)
    harness.feed(*trunk)
    rivals = [block for number in range(10) for block in chain_on(START, 2, nonce=10 + number)]
    harness.step(BranchArrived(tuple(rivals), PEER))
    assert harness.engine.counters["lighter_rival"] == 4
    for _ in range(5):
        harness.now_ms += 1_000
        harness.step(TimerFired())
    assert harness.engine.counters["lighter_rival"] == 10, "and none of them twice"


# --- a key that runs twice ------------------------------------------------------------------------------------------


def test_a_foreign_block_signed_with_the_own_key_skips_the_turn_without_halting() -> None:
    """An operator moved a node and forgot to stop the old one."""
    harness = ChainHarness(FakePoaLedger(KEYS), lazy=True, keypair=KEYS[1], now_ms=CLOCK.start_ms(1))
    harness.step(WorkChanged(True))
    [asked] = [each for each in kinds(harness.effects, BuildBlock) if each.view == 1]
    harness.now_ms += 10
    harness.feed(make_block(START, KEYS[1], poa_proof(1), slot=1, time_ms=harness.now_ms - 5))
    own = make_block(START, KEYS[1], asked.proof, slot=1, time_ms=asked.time_ms)
    effects = harness.step(BlockBuilt(1, replace(own, seal=b"")))
    assert not kinds(effects, Announce), "it has made a block for this slot, wherever"
    assert harness.engine.counters["late_build"] == 1
