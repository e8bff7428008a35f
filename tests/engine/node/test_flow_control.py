"""What a node takes on: no more than what it gets done in time."""

from __future__ import annotations

from p2pledger.engine.node.flow_control import Backlog, BlockSizeLimit

MIB = 1_048_576


def test_a_fresh_burst_or_a_small_old_backlog_is_accepted() -> None:
    backlog = Backlog()
    assert not backlog.is_too_long(15 * MIB, oldest_ms=1_000, now_ms=1_400)
    assert not backlog.is_too_long(MIB, oldest_ms=1_000, now_ms=90_000)
    assert backlog.is_too_long(MIB + 1, oldest_ms=1_000, now_ms=90_000)


def test_the_backlog_is_limited_to_one_second_of_throughput() -> None:
    backlog = Backlog()
    for second in range(10):  # 3 MiB a second
        backlog.record_finalised(3 * MIB, 1_000 * second)
    assert not backlog.is_too_long(3 * MIB, oldest_ms=5_000, now_ms=10_000)
    assert backlog.is_too_long(3 * MIB + 1, oldest_ms=5_000, now_ms=10_000)
    # What was fast long ago is no promise.
    assert backlog.is_too_long(2 * MIB, oldest_ms=5_000, now_ms=30_000)


def test_blocks_shrink_to_the_execution_budget_and_grow_when_full() -> None:
    room = BlockSizeLimit(most_bytes=4 * MIB, least_bytes=MIB // 4, timeout_ms=250)
    room.record_execution(4 * MIB, took_ms=1_000)
    assert room.size_bytes == MIB
    room.record_execution(MIB // 100, took_ms=1)
    assert room.size_bytes == MIB, "a small block says nothing about a large one"
    room.record_execution(MIB, took_ms=100)
    assert room.size_bytes == 2 * MIB
    room.record_execution(MIB, took_ms=250)
    room.record_execution(4 * MIB, took_ms=250)
    assert room.size_bytes == 4 * MIB, "never more than a block may hold"
    room.record_execution(MIB // 8, took_ms=60_000)
    assert room.size_bytes == MIB // 4, "a whole batch always fits"


def overloaded(wait_ms=1_000):
    backlog = Backlog()
    backlog.overload_wait_ms = wait_ms
    backlog.record_finalised(400_000, 0)  # 200,000 bytes a second
    assert backlog.is_too_long(MIB + 1, oldest_ms=0, now_ms=2_000)
    return backlog


def test_an_overloaded_node_keeps_one_second_of_throughput_even_of_a_fresh_burst():
    backlog = overloaded()
    assert not backlog.is_too_long(200_000, oldest_ms=3_000, now_ms=3_000)
    assert backlog.is_too_long(200_001, oldest_ms=3_000, now_ms=3_000)
    assert backlog.is_too_long(200_001, oldest_ms=2_000, now_ms=3_000)
    assert not backlog.is_too_long(65_536, oldest_ms=0, now_ms=12_999), "a little is kept when nothing gets final"
    assert not backlog.is_too_long(15 * MIB, oldest_ms=13_000, now_ms=13_000), "ten seconds without a refusal"


def test_slow_blocks_keep_a_longer_queue_under_overload():
    assert not overloaded(3_000).is_too_long(600_000, oldest_ms=0, now_ms=3_000)
    assert overloaded(3_000).is_too_long(600_001, oldest_ms=0, now_ms=3_000)
    assert not overloaded(None).is_too_long(MIB, oldest_ms=0, now_ms=3_000)


def test_light_load_in_bursts_does_not_keep_a_node_overloaded():
    """Every five seconds 600 kB arrive in ten messages, and are final at once."""

    def refuses_a_burst(backlog, now_ms):
        refusals = [backlog.is_too_long(60_000 * earlier, now_ms, now_ms) for earlier in range(10)]
        backlog.record_finalised(600_000, now_ms + 100)
        return any(refusals)

    fresh, recovering, moments_ms = Backlog(), overloaded(), range(5_000, 300_000, 5_000)
    assert not any(refuses_a_burst(fresh, now_ms) for now_ms in moments_ms)
    assert [now_ms for now_ms in moments_ms if refuses_a_burst(recovering, now_ms) and now_ms > 32_000] == []
