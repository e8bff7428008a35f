"""The server's storage code in the simulator: it survives the faults, and the checkers find bugs planted in it."""

import re
import tempfile
from collections.abc import Callable
from types import SimpleNamespace

import pytest

from p2pledger.engine.network.events import ClockSet
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.server import state_store
from p2pledger.engine.server.integrity.repair import Repairer
from p2pledger.engine.server.store.retention import RetainingArchive
from p2pledger.engine.storage import log_recovery, pruning, snapshots
from p2pledger.lab.sim.run import run_scenario
from p2pledger.lab.sim.scenario import Fault, Scenario
from p2pledger.lab.sim.storage_faults import LOSES_VOTES
from p2pledger.primitives.errors import InvalidInput

NODES = ("node-0", "node-1", "node-2", "node-3")
DAY_MS = 86_400_000
FULL = pytest.mark.full_size


def at(kind: str, begin_ms: int, end_ms: int, *places: str, amount: int = 0) -> Fault:
    return Fault(kind, 1_000 * begin_ms, 1_000 * end_ms, places, amount)


def stored(seed: int, *faults: Fault) -> Scenario:
    """Four honest validators on fast links. The seed decides which of them prune or start from a snapshot."""
    return Scenario(seed, 4_500_000, 4, 200, 0, (0,), 800, (), faults, 24, 2, idle_s=60, bound_s=20, real_storage=True)


BLACKOUTS = tuple(at("blackout", time_ms, time_ms + 50, *NODES) for time_ms in (1_800, 2_300, 2_800))
DAMAGE_THEN_READS = (
    *(at("damaged row", 2_000 + index, 2_100, NODES[index % 3]) for index in range(9)),
    at("late", 0, 2_200, "node-3"),
)
CLOCKS_IN_TURN = tuple(
    at("clock jump", 1_500 + 500 * index, 1_600 + 500 * index, name, amount=DAY_MS)
    for index, name in enumerate(NODES[:3])
)


def stop_at_damage(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(RetainingArchive, "_read", lambda self, read, *suspect: read())


def repair_nothing(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Repairer, "repair", lambda *arguments: None)


def keep_highest_clock(patch: pytest.MonkeyPatch) -> None:
    step, highest_ms = Peer.step, dict[Peer, int]()

    def never_back(peer, event, now_ms, *, more=False):
        if isinstance(event, ClockSet):
            highest_ms[peer] = max(highest_ms.get(peer, 0), event.offset_ms)
            event = ClockSet(highest_ms[peer])
        return step(peer, event, now_ms, more=more)

    patch.setattr(Peer, "step", never_back)


def recover_no_votes(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(log_recovery, "write_votes", lambda file, votes: None)


def sync_no_snapshot(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(snapshots, "system", SimpleNamespace(sync_file=lambda file: None))
    patch.setattr(state_store.StateStore, "read_checkpoint", lambda self: None)  # So that each start reads a snapshot.


def sync_no_page(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(state_store, "system", SimpleNamespace(sync_data=lambda file: None))


def prune_past_anchor(patch: pytest.MonkeyPatch) -> None:
    delete = pruning.delete_slice
    patch.setattr(pruning, "delete_slice", lambda chain, below, anchor: delete(chain, anchor + 1, anchor))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plant", "faults", "finding"),
    [
        (stop_at_damage, DAMAGE_THEN_READS, "halt: node-[0-2]: damaged_store"),
        pytest.param(repair_nothing, DAMAGE_THEN_READS, "storage: node-[0-2]: verify finds", marks=FULL),
        pytest.param(keep_highest_clock, CLOCKS_IN_TURN, "clocks: node-[0-2] voted for a block 86", marks=FULL),
        pytest.param(recover_no_votes, BLACKOUTS, "durability: node-. has lost a vote", marks=FULL),
        pytest.param(sync_no_snapshot, BLACKOUTS, "storage: node-.: snapshot_damaged", marks=FULL),
        (sync_no_page, BLACKOUTS, "storage: node-.: state_damaged"),
        pytest.param(prune_past_anchor, (), "storage: node-.: it has no snapshot for the blocks below", marks=FULL),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_a_planted_bug_is_found_in_a_world_that_is_sound_without_it(
    plant: Callable[[pytest.MonkeyPatch], None], faults: tuple[Fault, ...], finding: str
) -> None:
    for seed in range(1, 21):
        with pytest.MonkeyPatch.context() as patch:
            plant(patch)
            violations = run_scenario(stored(seed, *faults)).violations
        if any(re.match(finding, f"{each.checker}: {each.detail}") for each in violations):
            assert not run_scenario(stored(seed, *faults)).violations
            return
    pytest.fail("no seed has found it")


@pytest.mark.slow
def test_nodes_recover_from_each_kind_of_fault_and_leave_no_files(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    scenario = stored(
        1,
        at("power cut", 1_200, 2_000, "node-0", amount=1),
        at("full disk", 1_500, 2_200, "node-1"),
        *(at("full disk", 200, 1_100, name, amount=1) for name in NODES),
        at("damaged row", 2_300, 2_400, "node-2", amount=1),
        at("damaged vote", 2_600, 2_700, "node-3"),
    )
    outcome = run_scenario(scenario)
    assert not outcome.violations
    paths = ("record log replayed", "snapshot_failed", "stop on full disk", "scrubbed", "observer without votes")
    assert {f"recovery: {path}" for path in paths} <= dict(outcome.reached).keys()
    assert not list(tmp_path.iterdir())
    assert run_scenario(scenario) == outcome


@pytest.mark.slow
def test_nodes_that_lose_votes_count_against_the_fault_budget():
    scenarios = [Scenario.draw(seed, real_storage=True) for seed in range(300)]
    assert all(3 * len(scenario.faulty) < scenario.validators for scenario in scenarios)
    losses = [(fault, each) for each in scenarios for fault in each.faults if fault.kind in LOSES_VOTES]
    assert {fault.kind for fault, _ in losses} == set(LOSES_VOTES)
    assert all(fault.places[0] in scenario.faulty for fault, scenario in losses)


@pytest.mark.parametrize("kind", [{"engine": "pow"}, {"beyond": True}, {"plant": "quorum-too-small"}])
def test_real_storage_is_refused_where_it_does_not_run(kind):
    with pytest.raises(InvalidInput, match="real storage does not run"):
        Scenario.draw(1, real_storage=True, **kind)


@pytest.mark.slow
def test_a_start_without_a_checkpoint_meets_a_damaged_snapshot():
    outcome = run_scenario(stored(1, *(at("damaged snapshot", 2_500, 2_600, name, amount=1) for name in NODES[:3])))
    assert not outcome.violations
    assert "recovery: snapshot_damaged" in dict(outcome.reached)
