"""When snapshots are due, and how their work is spread out."""

from types import SimpleNamespace

import pytest

from p2pledger import core
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.server.loop.pacing import Pacer
from p2pledger.engine.server.store.snapshots import Schedule, SnapshotWriter

GIB = 2**30


class Processor:
    used_s = 0.0

    def __call__(self) -> float:
        return self.used_s


def test_a_small_state_is_snapshotted_at_a_fixed_height_interval() -> None:
    schedule = Schedule(Processor())
    schedule.record_write(100_000, 0.0)
    assert [schedule.is_due(heights, 9) for heights in (0, 8, 9)] == [False, False, True]


def test_one_expensive_block_brings_a_snapshot_and_idling_does_not() -> None:
    cpu = Processor()
    schedule = Schedule(cpu)
    cpu.used_s = 31.0
    assert schedule.is_due(1, 2_000)
    assert not schedule.is_due(0, 2_000)


@pytest.mark.parametrize("cost_s", [0.05, 1.0, 10.0])
def test_snapshots_of_a_large_state_take_a_small_share_and_bound_the_replay(cost_s: float) -> None:
    cpu = Processor()
    schedule, heights, works_s = Schedule(cpu), 0, []
    schedule.record_write(GIB, cost_s)
    cpu.used_s = cost_s
    while len(works_s) < 20:
        cpu.used_s += cost_s / 10
        heights += 2_000
        if schedule.is_due(heights, 2_000):
            works_s.append(cpu.used_s - schedule.since_s)
            schedule.since_s, heights = cpu.used_s, 0
            cpu.used_s += cost_s
            schedule.record_write(GIB, cost_s)
    assert 19.9 * cost_s < min(works_s) < max(works_s) < 30.2 * cost_s


def test_validators_write_their_first_large_snapshot_at_different_heights() -> None:
    branch = core.empty_state(KEY_WIDTHS).branch()
    for number in range(80):
        branch.put(Table.OFFERS, bytes([number]) * 32, bytes(65_536))
    version, due = branch.commit(), set()
    for _ in range(8):
        writer = SnapshotWriter(None, 2_000, 0, None, schedule=Schedule(Processor()))
        peers = (SimpleNamespace(final_height=height, final_version=version) for height in range(3_001))
        due.add(next(filter(writer.is_due, peers)).final_height)
    assert len(due) > 4
    assert min(due) >= 2_000


def test_long_work_sleeps_four_times_as_long_as_it_computes_and_short_work_never() -> None:
    cpu, slept_s, checks = Processor(), [], []
    pause = Pacer(lambda: checks.append(cpu.used_s), cpu, slept_s.append)
    for _ in range(2_000):
        cpu.used_s += 0.0005
        pause()
    assert checks[0] > 0.02
    assert sum(slept_s) == pytest.approx(4 * 0.98, abs=0.01)
    assert max(slept_s) < 0.007
