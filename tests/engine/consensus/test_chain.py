"""The chain engine by itself: places, judgements, forks, reorganisations, finality, bounds and restarts.

``ChainHarness`` has one engine and a fake node that answers at once.
Work is nearly free here: every nonce is good unless a test
wants otherwise, so a fork is made by writing it down.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from hashlib import sha256
from itertools import count, pairwise
from typing import Any

import pytest

from p2pledger.engine.consensus import chain as chain_module
from p2pledger.engine.consensus.chain import RecoveredState
from p2pledger.engine.consensus.eligibility import PowEligibility
from p2pledger.engine.consensus.engine import (
    Announce,
    BlockAccepted,
    BlockChecked,
    BlockExecuted,
    BlockRef,
    BranchArrived,
    BuildBlock,
    CheckBlock,
    Contradiction,
    Finalised,
    FinalReached,
    HeadMoved,
    Persist,
    SetTimer,
    TimerFired,
    VoteArrived,
    WantBranch,
)
from p2pledger.engine.consensus.orphans import Orphans
from p2pledger.engine.consensus.poa import poa_proof
from p2pledger.engine.consensus.pow import work_hash
from p2pledger.engine.consensus.rule import PastBlock
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.keys import Keypair
from tests.engine.consensus.chain_harness import (
    DEFERRAL_MS,
    GENESIS,
    KEYS,
    NOW_MS,
    OTHER,
    PEER,
    START,
    ChainHarness,
    block_on,
    chain_on,
    kinds,
    offences,
)
from tests.engine.consensus.chain_world import (
    BAD_DIGEST,
    CLOCK,
    DEPTH,
    DRIFT_MS,
    GENESIS_MS,
    FakeLedger,
    FakePoaLedger,
    FakePosLedger,
    FakePowLedger,
    fake_ledger_of,
    make_block,
)
from tests.engine.consensus.recovery import recover_chain

# --- a block's way --------------------------------------------------------------------------------------------------


def test_a_good_block_is_checked_stored_executed_and_followed() -> None:
    harness = ChainHarness(lazy=True)
    block = block_on(START)
    assert kinds(harness.feed(block), CheckBlock) == [CheckBlock(block)]
    [persist, accepted] = harness.step(BlockChecked(1, block.id, True))
    assert isinstance(persist, Persist)
    assert accepted == BlockAccepted(replace(BlockRef.of(block.header), proof=block.header.proof, weight=1))
    assert harness.engine.head == START, "it is not executed yet"
    [moved] = harness.execute(harness.executable[0])
    assert isinstance(moved, HeadMoved)
    assert (moved.head.id, moved.ancestor) == (block.id, GENESIS.id)
    assert harness.engine.newest_blocks() == (block,)
    assert harness.engine.head.weight == 1


def test_only_new_blocks_are_relayed() -> None:
    harness = ChainHarness()
    old, new = block_on(START), block_on(START, time_ms=NOW_MS)
    assert not kinds(harness.feed(old), Announce)
    assert kinds(harness.feed(new), Announce) == [], "a rival of equal weight is no news"
    newest = block_on(old, time_ms=NOW_MS)
    assert kinds(ChainHarness().feed(old, newest), Announce) == [Announce(newest)]


def stale_ledger() -> FakeLedger:
    toy = FakePowLedger()
    toy.target = 0
    return toy


GOOD = block_on(START)
REFUSALS: list[tuple[str, Block]] = [
    ("unknown_version", block_on(START, protocol_version=2)),
    ("wrong_network", block_on(START, network_id=b"othernet")),
    ("wrong_constants", block_on(START, epoch=1)),
    ("wrong_constants", block_on(START, validators_hash=b"v" * 32)),
    ("wrong_height", block_on(START, height=0, view=0)),
    ("wrong_height", block_on(START, height=2, view=2)),
    ("slot_mismatch", block_on(START, view=2)),
    ("from_the_future", block_on(START, time_ms=NOW_MS + DRIFT_MS + 1)),
    ("time_not_after_parent", block_on(START, time_ms=GENESIS_MS)),
    ("bad_seal", replace(GOOD, seal=b"")),
    ("bad_seal", replace(GOOD, seal=bytes(64))),
    ("bad_seal", replace(GOOD, seal=block_on(START, 1).seal)),
    ("bad_seal", replace(GOOD, seal=GOOD.sealed(KEYS[2]).seal)),
    ("malformed_proof", make_block(START, KEYS[0], b"short")),
    ("bad_content", block_on(START, digests=(BAD_DIGEST,))),
]


@pytest.mark.parametrize(("reason", "block"), REFUSALS, ids=[f"{at}-{name}" for at, (name, _) in enumerate(REFUSALS)])
def test_a_wrong_block_is_refused_with_its_reason_and_not_stored(reason: str, block: Block) -> None:
    harness = ChainHarness(validators_hash=bytes(32))
    effects = harness.feed(block)
    assert offences(effects) == [reason]
    assert not kinds(effects, Persist, BlockAccepted, HeadMoved)
    assert harness.engine.block_count == 1, "nothing is kept"
    assert harness.feed(GOOD), "the engine goes on"
    assert harness.engine.head.id == GOOD.id


def test_not_enough_work_is_refused() -> None:
    harness = ChainHarness(stale_ledger())
    assert offences(harness.feed(GOOD)) == ["not_enough_work"]
    assert harness.engine.block_count == 1


def test_descendants_of_a_refused_block_are_refused_and_their_sender_blamed() -> None:
    harness = ChainHarness()
    bad = block_on(START, digests=(BAD_DIGEST,))
    child, grandchild = chain_on(bad, 2)
    assert offences(harness.feed(child, grandchild)) == []
    assert offences(harness.feed(bad, sender=OTHER)) == ["bad_content", "wrong_parent", "wrong_parent"]
    assert offences(harness.feed(child)) == [], "known as refused"
    assert harness.engine.block_count == 1
    assert offences(harness.feed(block_on(child, 5))) == ["wrong_parent"]


def test_a_block_refused_for_its_seal_or_future_time_can_be_accepted_later() -> None:
    harness = ChainHarness()
    assert offences(harness.feed(replace(GOOD, seal=bytes(64)), GOOD)) == ["bad_seal"]
    assert harness.engine.head.id == GOOD.id
    later = block_on(GOOD, time_ms=NOW_MS + DRIFT_MS + 5_000)
    assert offences(harness.feed(later)) == ["from_the_future"]
    harness.now_ms += 5_000
    assert offences(harness.feed(later)) == []
    assert harness.engine.head.id == later.id


def test_an_input_of_other_engines_is_an_error_of_the_caller() -> None:
    with pytest.raises(TypeError):
        ChainHarness().engine.step(VoteArrived(b"", None), NOW_MS)  # type: ignore[arg-type]


# --- ancestors ------------------------------------------------------------------------------------------------------


def test_an_orphan_triggers_a_fetch_of_its_whole_branch() -> None:
    harness = ChainHarness()
    blocks = chain_on(START, 5)
    [want] = kinds(harness.feed(blocks[4]), WantBranch)
    assert want == WantBranch(blocks[3].id, PEER)
    effects = harness.step(BranchArrived(tuple(reversed(blocks[:4])), PEER))
    assert harness.engine.head.id == blocks[4].id
    assert [ref.block.height for ref in kinds(effects, BlockAccepted)] == [1, 2, 3, 4, 5]
    assert not kinds(effects, WantBranch)


def test_a_bad_seal_invalidates_only_its_block_and_descendants() -> None:
    harness = ChainHarness()
    blocks = chain_on(START, 4)
    effects = harness.step(BranchArrived((*blocks[:2], replace(blocks[2], seal=bytes(64)), blocks[3]), PEER))
    assert offences(effects) == ["bad_seal"]
    assert harness.engine.head.id == blocks[1].id
    assert kinds(effects, WantBranch) == [WantBranch(blocks[2].id, PEER)]
    harness.feed(blocks[2])
    assert harness.engine.head.id == blocks[3].id


def test_fetches_are_retried_with_other_peers() -> None:
    harness = ChainHarness()
    parent = block_on(START)
    harness.feed(block_on(parent, 1), sender=PEER)
    harness.feed(block_on(parent, 2), sender=OTHER)
    asked = set()
    for _ in range(6):
        harness.now_ms += 1_000
        asked.update(want.sender for want in kinds(harness.step(TimerFired()), WantBranch))
    assert asked == {PEER, OTHER}
    harness.feed(parent)
    harness.now_ms += 5_000
    assert not kinds(harness.step(TimerFired()), WantBranch)


def test_the_sender_of_a_higher_orphan_is_asked_if_the_lowest_one_withholds_its_parent() -> None:
    harness = ChainHarness()
    _, lower, higher = chain_on(START, 3)
    harness.feed(lower, sender=PEER)
    harness.feed(higher, sender=OTHER)
    harness.now_ms += 1_000
    assert kinds(harness.step(TimerFired()), WantBranch) == [WantBranch(lower.header.parent, OTHER)]


def test_a_child_waits_until_its_parent_is_executed() -> None:
    harness = ChainHarness(lazy=True)
    parent, child = chain_on(START, 2)
    harness.feed(parent)
    assert harness.feed(child) == [], "who may build on the parent is not known yet"
    harness.step(BlockChecked(1, parent.id, True))
    assert kinds(harness.execute(harness.executable[0]), CheckBlock) == [CheckBlock(child)]


def test_unsolicited_responses_are_ignored() -> None:
    harness = ChainHarness()
    harness.feed(GOOD)
    assert harness.step(BlockChecked(1, GOOD.id, False)) == [], "it was found right before"
    assert harness.step(BlockExecuted(GOOD.id)) == []
    assert harness.step(BlockExecuted(b"x" * 32)) == []
    assert harness.feed(GOOD) == []


# --- fork choice and finality ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("fork_height", range(1, 13))
def test_a_longer_fork_at_every_height(fork_height: int) -> None:
    """Above the last final block it takes over; at or below it is not followed, and the node has to stop."""
    harness = ChainHarness()
    trunk = [GENESIS, *chain_on(START, 12)]
    harness.feed(*trunk[1:])
    assert harness.engine.final.height == 12 - DEPTH
    before = harness.engine.final
    parent = trunk[fork_height - 1]
    fork = chain_on(BlockRef.of(parent.header), 12 - fork_height + 1, nonce=1)
    effects = harness.feed(*fork)
    assert not kinds(effects, HeadMoved), "equals do not take over"
    assert harness.engine.head.id == trunk[12].id
    last = block_on(fork[-1], 1)
    effects = harness.feed(last)
    if fork_height > before.height:
        [moved] = kinds(effects, HeadMoved)
        assert (moved.head.id, moved.ancestor) == (last.id, parent.id)
        assert "13" in moved.reason
        assert "12" in moved.reason
        assert [final.block.height for final in kinds(effects, Finalised)] == [7]
    else:
        assert not kinds(effects, HeadMoved)
        [contradiction] = kinds(harness.wait(), Contradiction)
        assert contradiction.first == before
        assert contradiction.second.id == last.id
        assert harness.engine.final == before


def test_a_lighter_fork_below_the_final_block_is_no_alarm() -> None:
    harness = ChainHarness()
    trunk = chain_on(START, 20)
    harness.feed(*trunk)
    effects = harness.feed(*chain_on(trunk[3], 16, nonce=1))
    assert not kinds([*effects, *harness.wait()], Contradiction, HeadMoved)
    assert not offences(effects), "an honest peer may have lived in another part of the world"


def test_two_forks_take_the_lead_in_turn() -> None:
    harness = ChainHarness()
    left, right = chain_on(START, 5, nonce=1), chain_on(START, 5, nonce=2)
    heads = []
    harness.feed(left[0])
    for pair in pairwise(range(5)):
        harness.feed(*(right[at] for at in pair))
        heads.append(harness.engine.head.id)
        harness.feed(left[pair[1]])
        harness.feed(block_on(left[pair[1]], 1)) if pair[1] == 4 else None
        heads.append(harness.engine.head.id)
    moves = kinds(harness.effects, HeadMoved)
    for before, after in pairwise(moves):
        assert after.ancestor in (before.head.id, GENESIS.id)
    assert len({move.head.id for move in moves}) == len(moves), "it never goes back to a block it had left"
    assert harness.engine.head.height == 6


def test_most_work_wins_and_not_the_most_blocks() -> None:
    """A chain that turned hard with its first block beats one of twice as many easy ones."""

    class Hardening(FakePowLedger):
        def after(self, block: Block) -> FakePowLedger:
            return FakePowLedger(4) if block.digests else self

    hard = Hardening(1)
    harness = ChainHarness(hard)
    easy = chain_on(START, 5, nonce=1)
    harness.feed(*easy)
    first = block_on(START, digests=(b"h" * 32,))
    good = (block_on(first, nonce) for nonce in range(1_000))
    standing = FakePowLedger(4).standing()
    second = next(block for block in good if isinstance(hard.rule.validate(block.header, START, standing), int))
    effects = harness.feed(first, second)
    assert not kinds(effects, HeadMoved), "1 + 4 is not more than 5"
    third = next(
        block
        for block in (block_on(second, nonce) for nonce in range(1_000))
        if isinstance(hard.rule.validate(block.header, START, standing), int)
    )
    [moved] = kinds(harness.feed(third), HeadMoved)
    assert moved.head.weight == 9
    assert moved.reason == "a chain of weight 9, against 5"


def test_a_long_branch_that_comes_at_once_reorganises_once_it_is_heavier() -> None:
    harness = ChainHarness()
    harness.feed(*chain_on(START, DEPTH, nonce=1))
    branch = chain_on(START, 30, nonce=2)
    effects = harness.step(BranchArrived(tuple(branch), PEER))
    first = kinds(effects, HeadMoved)[0]
    assert first.ancestor == GENESIS.id
    assert harness.engine.head.id == branch[-1].id
    assert harness.engine.final.id == branch[-1 - DEPTH].id


def test_branches_that_lose_to_a_final_block_are_forgotten() -> None:
    harness = ChainHarness()
    trunk = chain_on(START, 5)
    harness.feed(*trunk)
    for height in range(5):
        harness.feed(*chain_on(trunk[height - 1] if height else START, 2, nonce=7 + height))
    assert harness.engine.block_count == 1 + 5 + 10
    harness.feed(*chain_on(trunk[-1], 60))
    assert harness.engine.block_count == 1 + DEPTH


# --- bounds ---------------------------------------------------------------------------------------------------------


def test_orphans_are_bounded_by_bytes_and_per_sender() -> None:
    orphans = Orphans(total_bytes=20_000, sender_bytes=6_000)
    strays = [block_on(block_on(START, nonce), height=nonce + 5, view=nonce + 5) for nonce in range(60)]
    for block in strays[:40]:
        orphans.add(block, PEER)
    assert len(orphans) == 5
    assert [block.id in orphans for block in strays[:6]] == [True] * 5 + [False], "the lowest stay"
    for at, block in enumerate(strays[40:]):
        orphans.add(block, bytes([at]) * 32)
    assert orphans.size_bytes <= 20_000
    assert [block.id in orphans for block in strays[40:]].count(True) >= 14, "others are served in spite of it"
    orphans.drop_up_to(200)
    assert (len(orphans), orphans.size_bytes, orphans.parents()) == (0, 0, [])


def test_orphans_and_side_blocks_use_bounded_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_MAX_SENDER_ORPHAN_BYTES", 20_000)
    monkeypatch.setattr(chain_module, "_MAX_SIDE_BLOCKS", 40)
    harness = ChainHarness()
    for nonce in range(100):
        harness.feed(block_on(replace(START, id=nonce.to_bytes(32, "big")), nonce))
    assert harness.engine.block_count <= 20
    assert harness.engine.counters["orphan_dropped"] > 80
    trunk = chain_on(START, 4)
    harness.feed(*trunk)
    for nonce in range(100):
        harness.feed(block_on(START, nonce + 10))
    assert harness.engine.block_count <= 20 + 5 + 40
    assert harness.engine.head.id == trunk[-1].id
    winner = chain_on(START, 6, nonce=5_000)
    effects = harness.feed(*winner, sender=OTHER)
    assert WantBranch(winner[0].id, OTHER) in effects, "it was dropped at once, as the weakest; its child wants it back"
    harness.feed(winner[0])
    assert harness.engine.head.id == winner[-1].id, "a full house still lets the heavier chain in"


def test_only_two_blocks_per_producer_and_slot_are_kept_unless_extended() -> None:
    toy = FakePoaLedger(KEYS)
    harness = ChainHarness(toy)
    leader = KEYS[1 % 4]
    alike = [make_block(START, leader, poa_proof(1), slot=1, digests=(bytes([at]) * 32,)) for at in range(5)]
    effects = harness.feed(*alike)
    assert len(kinds(effects, BlockAccepted)) == 2
    assert harness.engine.counters["too_many_alike"] == 3
    assert not offences(effects), "its sender may be honest"
    child = make_block(BlockRef.of(alike[4].header), KEYS[2], poa_proof(1), slot=2)
    assert kinds(harness.feed(child), WantBranch) == [WantBranch(alike[4].id, PEER)]
    harness.feed(alike[4])
    assert harness.engine.head.id == child.id


# --- slots ----------------------------------------------------------------------------------------------------------


def test_a_block_that_comes_before_its_slot_waits_for_it() -> None:
    harness = ChainHarness(FakePoaLedger(KEYS), now_ms=CLOCK.start_ms(1) - 300)
    block = make_block(START, KEYS[1], poa_proof(1), slot=1)
    effects = harness.feed(block)
    assert not kinds(effects, CheckBlock)
    assert not offences(effects)
    harness.now_ms += 300
    assert kinds(harness.step(TimerFired()), CheckBlock)
    assert harness.engine.head.id == block.id


# --- catching up and restarts ---------------------------------------------------------------------------------------


def test_a_final_block_from_elsewhere_becomes_the_root() -> None:
    harness = ChainHarness()
    near, far = chain_on(START, 3, nonce=1), chain_on(START, 40, nonce=2)
    harness.feed(*near)
    ref = BlockRef.of(far[29].header)
    harness.toys[ref.id] = FakePowLedger(1)
    harness.step(FinalReached(ref))
    assert (harness.engine.final.id, harness.engine.head.id) == (ref.id, ref.id)
    harness.feed(*far[30:])
    assert harness.engine.head.id == far[-1].id
    assert harness.step(FinalReached(START)) == [], "heights only grow"
    inside = BlockRef.of(far[-3].header)
    harness.step(FinalReached(inside))
    assert (harness.engine.final.id, harness.engine.head.id) == (inside.id, far[-1].id), "what stands on it stays"


def records_of(harness: ChainHarness) -> list[Record]:
    return [record for effect in harness.effects if isinstance(effect, Persist) for record in effect.records]


@pytest.mark.parametrize("steps", range(0, 23, 2))
def test_a_restart_at_any_point_ends_with_the_same_head(steps: int) -> None:
    trunk = chain_on(START, 8)
    blocks = [*trunk[:5], *chain_on(trunk[1], 6, nonce=3), *trunk[5:], *chain_on(trunk[7], 4)]
    whole = ChainHarness()
    whole.feed(*blocks)
    first = ChainHarness()
    first.feed(*blocks[:steps])
    final = first.engine.final
    past = tuple(BlockRef.of(block.header) for block in trunk[: max(0, final.height - 1)])
    second = ChainHarness(recovered=replace(recover_chain(final, records_of(first)), past=past))
    assert second.engine.final == final
    assert second.engine.head.height == first.engine.head.height
    assert not kinds(second.effects, Persist), "what is on the disk is not written again"
    second.feed(*blocks[steps:])
    assert second.engine.head.id == whole.engine.head.id
    assert second.engine.final.id == whole.engine.final.id


def test_after_a_restart_a_heavier_chain_below_the_final_block_is_still_detected() -> None:
    trunk = chain_on(START, 30)
    first = ChainHarness()
    first.feed(*trunk)
    final = first.engine.final
    past = tuple(BlockRef.of(block.header) for block in trunk[: final.height - 1])
    second = ChainHarness(recovered=replace(recover_chain(final, records_of(first)), past=past))
    rival = chain_on(trunk[9], 20, nonce=1)
    assert not second.stops_for(*rival)
    assert second.stops_for(block_on(rival[-1], 1))


def test_a_branch_that_lost_long_ago_is_no_alarm_after_a_restart_or_on_the_way_to_the_head() -> None:
    """What is above the final block is not here yet, but was there when it became final."""
    trunk = chain_on(START, 30)
    final = BlockRef.of(trunk[23].header)
    past = tuple(BlockRef.of(block.header) for block in trunk[:23])
    lost = chain_on(trunk[21], DEPTH + 2, nonce=1)
    harness = ChainHarness(recovered=RecoveredState(final, blocks=tuple(lost), past=past))
    assert not kinds([*harness.effects, *harness.wait()], Contradiction)
    assert harness.stops_for(block_on(lost[-1], 1)), "one more is more than there can have been"
    catching_up = ChainHarness()
    catching_up.feed(*trunk[:24])
    catching_up.step(FinalReached(final))
    assert not catching_up.stops_for(*lost)


def test_blocks_that_were_skipped_are_not_weighed_at_the_low_difficulty_of_the_fork() -> None:
    trunk = chain_on(START, 30)
    harness = ChainHarness()
    harness.toys[trunk[-1].id] = FakePowLedger(1_000)
    harness.step(FinalReached(BlockRef.of(trunk[-1].header)))
    assert not harness.stops_for(*chain_on(START, 50, nonce=1))


def behind_a_minority(**changes: Any) -> tuple[ChainHarness, list[Block], list[Block]]:
    """A node that has 10 of its chain's 400 blocks is shown a rival of 200. Returns it, the rest and the rival."""
    trunk, rival = chain_on(START, 400), chain_on(START, 200, nonce=1)
    harness = ChainHarness(**changes)
    harness.feed(*trunk[:10])
    harness.step(BranchArrived(tuple(rival), OTHER))
    return harness, trunk[10:], rival


def test_a_minority_chain_does_not_stop_a_node_that_is_catching_up() -> None:
    harness, rest, _ = behind_a_minority()
    for at in range(0, len(rest), 39):  # 39 seconds of the chain in every 30
        harness.wait(DEFERRAL_MS - 1)
        harness.step(BranchArrived(tuple(rest[at : at + 39]), PEER))
        harness.wait(1)
    harness.wait()
    assert not kinds(harness.effects, Contradiction)
    assert harness.engine.head.id == rest[-1].id


def test_a_rival_that_is_still_heavier_after_catching_up_stops_the_node() -> None:
    harness, rest, rival = behind_a_minority()
    harness.feed(*rest[:150])
    assert not kinds(harness.wait(), Contradiction)
    assert [each.second.id for each in kinds(harness.wait(), Contradiction)] == [rival[160].id], (
        "its first heavier block"
    )


@pytest.mark.quick_cases("silence")
@pytest.mark.parametrize("excuse", ["silence", "unlinked blocks", "blocks in real time", "a growing rival"])
def test_only_catching_up_defers_the_verdict(excuse: str) -> None:
    harness, rest, rival = behind_a_minority()
    assert kinds(harness.effects, SetTimer)[-1] == SetTimer(harness.now_ms + DEFERRAL_MS)
    harness.wait(DEFERRAL_MS - 1)
    shown = {"unlinked blocks": rest[1:], "blocks in real time": rest[:30], "a growing rival": chain_on(rival[-1], 20)}
    harness.feed(*shown.get(excuse, ()))
    assert kinds(harness.wait(1), Contradiction)


def test_a_flood_of_orphans_does_not_cancel_a_deferred_verdict(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_MAX_SENDER_ORPHAN_BYTES", 210 * 1_024)
    harness, _, rival = behind_a_minority()
    assert harness.stops_for(*(block_on(START, nonce) for nonce in range(2, 202)), sender=OTHER)
    assert not harness.engine.has_seen_block(rival[-1].id)


@pytest.mark.slow
def test_a_node_makes_no_blocks_while_a_rival_is_heavier() -> None:
    harness, rest, _ = behind_a_minority(keypair=KEYS[0])
    assert not kinds([*harness.feed(*rest[:100]), *harness.wait(1_000)], BuildBlock)
    assert kinds([*harness.feed(*rest[100:]), *harness.wait(1_000)], BuildBlock)[-1].parent.id == rest[-1].id


def mined_on(
    parent: BlockRef | Block, length: int, first_nonce: int, toy: FakePowLedger, *, wins: bool = True
) -> list[Block]:
    blocks: list[Block] = []
    for _ in range(length):
        tries = (block_on(parent, nonce) for nonce in count(first_nonce))
        blocks.append(parent := next(each for each in tries if (work_hash(each.header) <= toy.target) is wins))
    return blocks


def test_a_longer_branch_without_work_does_not_hide_a_heavier_rival() -> None:
    harness = ChainHarness(toy := FakePowLedger(2))
    harness.feed(*mined_on(START, DEPTH + 2, 0, toy))
    rival = mined_on(START, DEPTH + 3, 1_000, toy)
    assert not harness.stops_for(rival[0], *mined_on(rival[0], 30, 0, toy, wins=False), sender=OTHER)
    assert harness.stops_for(*rival[1:])


def test_a_longer_branch_of_easy_work_does_not_hide_a_rival_after_a_rise_in_difficulty() -> None:
    hard = FakePowLedger(16)

    class Rising(FakePowLedger):
        def after(self, block: Block) -> FakePowLedger:
            return hard

    harness = ChainHarness(Rising(1))
    harness.feed(*mined_on(START, 20, 0, hard))
    rival = mined_on(START, 70, 1_000, hard)
    assert not harness.stops_for(rival[0], *chain_on(rival[0], 100), sender=OTHER)
    assert harness.stops_for(*rival[1:])
    assert kinds(harness.effects, Contradiction)[0].second.id in {block.id for block in rival}


def produce_chain(toy: FakeLedger, slots: range, keys: Sequence[Keypair]) -> list[Block]:
    """A valid chain on the genesis block, with a block in each of the slots that one of the keys wins."""
    blocks, parent = [], START
    for slot in slots:
        standing = toy.standing()
        for keypair in keys:
            turn = toy.rule.turn(standing, parent, keypair.public_key, slot, 0)
            if turn is not None and turn.at_ms == CLOCK.start_ms(slot):
                proof = toy.rule.prove(standing, turn, parent, max(1, parent.height - 2), keypair)
                blocks.append(block := make_block(parent, keypair, proof, slot=slot))
                toy, parent = toy.after(block), BlockRef.of(block.header)
                break
    return blocks


@pytest.mark.quick_cases("True-stranger-dpos")
@pytest.mark.parametrize("engine", ["pos", "dpos", "poa"])
@pytest.mark.parametrize("forger", [Keypair.from_seed(b"x" * 32), KEYS[0]], ids=["stranger", "member"])
@pytest.mark.parametrize("comes_first", [True, False])
def test_a_longer_made_up_branch_does_not_hide_a_rival(engine: str, forger: Keypair, comes_first: bool) -> None:
    harness = ChainHarness(toy := fake_ledger_of(engine, KEYS))
    harness.feed(*produce_chain(toy, range(1, 25), KEYS))
    assert harness.engine.final.height > 1
    rival = produce_chain(toy, range(30, 90), KEYS)
    made_up = [rival[0]]
    for slot in range(90, 160):
        parent = BlockRef.of(made_up[-1].header)
        made_up.append(make_block(parent, forger, rival[0].header.proof, slot=slot))
    if not comes_first:
        harness.feed(*rival[:2])
    assert not harness.stops_for(*made_up, sender=OTHER)
    assert harness.stops_for(*rival)
    assert kinds(harness.effects, Contradiction)[0].second.id in {block.id for block in rival}


def test_a_made_up_height_gives_a_rival_no_coin_age() -> None:
    harness = ChainHarness(toy := FakePosLedger(KEYS, [100] * 4))
    harness.feed(*produce_chain(toy, range(1, 40), KEYS)[: DEPTH + 1])
    assert harness.engine.final.height == 1
    stake_id = sha256(KEYS[0].public_key).digest()
    assert not harness.stops_for(make_block(START, KEYS[0], stake_id, slot=50, height=10**6))


def test_a_tree_weighs_as_much_as_its_heaviest_path() -> None:
    toy = fake_ledger_of("pow", KEYS)
    standing = toy.standing()
    past = [PastBlock(START, toy.rule.note(None, standing, None))] * DEPTH
    trunk = chain_on(START, 600)
    side = chain_on(trunk[1], 300, nonce=1)

    def weight(*blocks: Block) -> int:
        return toy.rule.rival_weight([block.header for block in blocks], past, standing)

    assert weight(*trunk[:2], *side, *trunk[2:]) == weight(*trunk, *side) == weight(*trunk) > 0


def test_confirmations_of_different_branches_or_heights_do_not_add_up() -> None:
    harness = ChainHarness(toy := FakePoaLedger(KEYS))
    harness.feed(*produce_chain(toy, range(1, 6), KEYS))
    assert harness.engine.final.height == 1
    blocks = [make_block(START, KEYS[0], poa_proof(1), slot=20)]
    siblings = [make_block(BlockRef.of(blocks[0].header), each, poa_proof(1), slot=21) for each in KEYS[1:]]
    for at in range(1, 200):  # Each confirms only its own block.
        blocks.append(make_block(BlockRef.of(blocks[-1].header), KEYS[at % 4], poa_proof(at + 1), slot=20 + at))
    assert not harness.stops_for(*blocks, *siblings)


def test_growing_made_up_rivals_do_not_keep_a_real_one_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain_module, "_MAX_RIVALS_PER_SCAN", 2)
    harness = ChainHarness(toy := FakePowLedger(2))
    harness.feed(*mined_on(START, DEPTH + 2, 0, toy))
    decoys = [mined_on(START, 20, 1_000 * number, toy, wins=False) for number in (1, 2)]
    blocks = [*mined_on(START, DEPTH + 3, 5_000, toy), *(block for decoy in decoys for block in decoy[:15])]
    harness.step(BranchArrived(tuple(blocks), OTHER))
    harness.step(BranchArrived(tuple(decoy[15] for decoy in decoys), OTHER))
    assert harness.engine.has_heavier_rival


def test_blocks_older_than_the_retained_history_are_ignored() -> None:
    trunk = chain_on(START, 30)
    harness = ChainHarness(recovered=RecoveredState(BlockRef.of(trunk[19].header)))
    effects = harness.feed(block_on(trunk[3], 9))
    assert harness.engine.counters["below_final"] == 1
    assert effects == [], "an honest peer may be behind"


def constant_lookup(standing: PowEligibility) -> Callable[[bytes], PowEligibility]:
    return lambda name: standing


def test_counters_and_sizes_start_at_zero() -> None:
    harness = ChainHarness(ask=constant_lookup(PowEligibility(0)))
    assert (harness.engine.block_count, harness.engine.view, harness.engine.has_work) == (1, 1, True)
    assert harness.engine.newest_blocks() == ()
