"""The driver obeys effects in order: records before the sends behind them, groups under load, nothing after a halt.

The peer here is a script: the payload of a frame names the effects that it asks for. The disk is a gate that the test
opens for one commit at a time.
"""

import threading

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from p2pledger.engine.network.effects import Disconnect, Send, SetTimer
from p2pledger.engine.network.events import Computed, Received, Started, TimerFired
from p2pledger.engine.node.effects import Compute, Effect, Halt, Persist, Stage, TraceMark
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.primitives.chain.records import LAZY_WRITE_DELAY_MS
from p2pledger.primitives.errors import NodeStopped
from tests.engine.server.driver_harness import LAZY, NOON_MS, A, B, C, Disk, DriverHarness, driving


async def test_a_send_with_nothing_to_store_leaves_at_once(mock_clock: MockClock) -> None:
    async with driving({b"vote": [Send(1, b"x"), Disconnect(1, "bye", "")]}, Disk()) as harness:
        await harness.deliver(b"vote")
        assert harness.did == [b"x", "bye"]


async def test_a_send_waits_for_the_records_before_it_and_not_for_those_after_it(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {
        b"vote": [Send(1, b"before"), Persist((A,)), Send(1, b"vote a"), Disconnect(1, "bye", "")],
    }
    async with driving(effects, Disk()) as harness:
        await harness.deliver(b"vote")
        assert harness.did == [b"before"]
        harness.disk.permissions.release()
        await harness.wait_for_actions([b"before", [A], b"vote a", "bye"])


async def test_a_vote_is_timed_when_it_leaves_and_everything_else_when_it_happens(mock_clock: MockClock) -> None:
    marks: list[Effect] = [
        TraceMark(Stage.CHECKED, b"block"),
        Persist((A,)),
        Send(1, b"vote"),
        TraceMark(Stage.VOTED, b"block"),
    ]
    effects: dict[bytes, list[Effect]] = {b"vote": [*marks, TraceMark(Stage.EXECUTED, b"block")]}
    async with driving(effects, Disk()) as harness:
        await harness.deliver(b"vote")
        assert harness.did == ["checked", "executed"]
        harness.disk.permissions.release()
        await harness.wait_for_actions(["checked", "executed", [A], b"vote", "voted"])


async def test_records_without_a_vote_are_committed_lazily_and_block_nothing(mock_clock: MockClock) -> None:
    async with driving({b"final": [Persist((LAZY,)), Send(1, b"settled")]}, Disk(is_open=True)) as harness:
        await harness.deliver(b"final")
        assert harness.did == [b"settled"]
        mock_clock.jump(LAZY_WRITE_DELAY_MS / 1_000)
        await harness.wait_for_actions([b"settled", [LAZY]])


async def test_a_vote_takes_everything_before_it_to_the_disk_at_once(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {
        b"final": [Persist((LAZY,)), Send(1, b"settled")],
        b"vote": [Persist((A,)), Send(1, b"vote a")],
    }
    async with driving(effects, Disk(is_open=True)) as harness:
        await harness.deliver(b"final")
        await harness.deliver(b"vote")
        await harness.wait_for_actions([b"settled", [LAZY, A], b"vote a"])


async def test_records_queued_during_a_commit_form_one_group(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {
        b"a": [Persist((A,)), Send(1, b"vote a")],
        b"b": [Persist((B,)), Send(1, b"vote b")],
        b"c": [Persist((C,)), Send(1, b"vote c")],
    }
    async with driving(effects, Disk()) as harness:
        await harness.deliver(b"a")
        await harness.deliver(b"b")
        await harness.deliver(b"c")
        assert len(harness.peer.events) == 4  # Stepping went on while the disk was busy.
        harness.disk.permissions.release(2)
        await harness.wait_for_actions([[A], b"vote a", [B, C], b"vote b", b"vote c"])
    assert harness.disk.groups == [[A], [B, C]]
    assert harness.driver.commits == 2


async def test_a_send_during_a_commit_waits_for_that_one_only(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {b"a": [Persist((A,))], b"plain": [Send(1, b"x")], b"b": [Persist((B,))]}
    async with driving(effects, Disk()) as harness:
        await harness.deliver(b"a")
        await harness.deliver(b"plain", b"b")
        assert harness.did == []
        harness.disk.permissions.release()
        await harness.wait_for_actions([[A], b"x"])


async def test_a_disk_failure_stops_the_node_and_later_sends(mock_clock: MockClock) -> None:
    disk = Disk(is_open=True)
    disk.error = NodeStopped("the disk is full", code="storage_failed")
    harness = DriverHarness({b"started": [Persist((A,)), Send(1, b"vote a")]}, disk)
    with pytest.raises(BaseExceptionGroup) as caught:
        await harness.driver.run()
    assert caught.group_contains(NodeStopped, match="the disk is full")
    assert harness.did == []


async def test_a_halt_drops_later_effects_and_stores_earlier_records(mock_clock: MockClock) -> None:
    sentence = "the state root is not the certified one"
    effects: dict[bytes, list[Effect]] = {
        b"started": [Persist((A,)), Halt("foreign_state_root", sentence), Send(1, b"never"), Persist((B,))]
    }
    harness = DriverHarness(effects, Disk(is_open=True))
    await harness.driver.deliver([Received(1, b"more")])
    with pytest.raises(NodeStopped, match=sentence) as caught:
        await harness.driver.run()
    assert caught.value.code == "foreign_state_root"
    assert harness.did == [("halt", ("code", "foreign_state_root"), ("sentence", sentence)), [A]]
    assert len(harness.peer.events) == 1


async def test_stopping_stores_pending_records(mock_clock: MockClock) -> None:
    async with driving({b"a": [Persist((A,)), Send(1, b"vote a")]}, Disk()) as harness:
        await harness.deliver(b"a")
        harness.driver.stop()
        await wait_all_tasks_blocked()
        assert harness.disk.groups == []
        harness.disk.permissions.release()
    assert harness.did == [[A], b"vote a"]


@pytest.mark.parametrize(("cost_us", "is_inline"), [(100, True), (50_000, False)])
async def test_small_jobs_are_done_at_once_and_large_ones_in_a_thread(
    mock_clock: MockClock, cost_us: int, is_inline: bool
) -> None:
    threads: list[int] = []

    def run() -> str:
        threads.append(threading.get_ident())
        return "root"

    async with driving({b"block": [Compute(7, run, cost_us)]}, Disk()) as harness:
        await harness.deliver(b"block")
        await harness.wait_for_actions([("computed", ("result", "root"))])
        assert (threads == [threading.get_ident()]) is is_inline
        assert harness.peer.events[-1][0] == Computed(7, "root")


async def test_stepping_continues_while_a_thread_computes(mock_clock: MockClock) -> None:
    gate = threading.Event()
    effects: dict[bytes, list[Effect]] = {
        b"block": [Compute(7, lambda: gate.wait(30), 50_000)],
        b"vote": [Send(1, b"x")],
    }
    async with driving(effects, Disk()) as harness:
        await harness.deliver(b"block")
        await harness.deliver(b"vote")
        assert harness.did == [b"x"]
        gate.set()
        await harness.wait_for_actions([b"x", ("computed", ("result", "True"))])


async def test_a_job_that_fails_is_a_bug_and_stops_the_node(mock_clock: MockClock) -> None:
    def run() -> None:
        raise ZeroDivisionError

    harness = DriverHarness({b"started": [Compute(7, run, 50_000)]}, Disk())
    with pytest.raises(BaseExceptionGroup) as caught:
        await harness.driver.run()
    assert caught.group_contains(ZeroDivisionError)


async def test_the_timer_fires_once_at_its_time_and_the_newest_counts(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {
        b"started": [SetTimer(NOON_MS + 5_000)],
        b"sooner": [SetTimer(NOON_MS + 2_000)],
        b"off": [SetTimer(None)],
        b"again": [SetTimer(NOON_MS + 9_000)],
    }

    def fired(harness: DriverHarness) -> list[int]:
        return [now_ms - NOON_MS for event, now_ms in harness.peer.events if isinstance(event, TimerFired)]

    async def jump(seconds: float) -> None:
        mock_clock.jump(seconds)
        await wait_all_tasks_blocked()

    async with driving(effects, Disk()) as harness:
        await jump(1.0)
        await harness.deliver(b"sooner")
        await jump(0.9)
        assert fired(harness) == []
        await jump(0.1)
        assert fired(harness) == [2_000]
        await jump(4.0)
        assert fired(harness) == [2_000]
        await harness.deliver(b"again", b"off")
        await jump(10.0)
        assert fired(harness) == [2_000]
        await harness.deliver(b"again")  # Its time has passed: it fires at once.
        assert fired(harness) == [2_000, 16_000]


async def test_the_peer_is_polled_once_per_event_batch_and_after_resulting_jobs(
    mock_clock: MockClock,
) -> None:
    effects: dict[bytes, list[Effect]] = {b"a": [Send(1, b"a")], b"c": [Send(1, b"c")]}
    async with driving(effects, Disk()) as harness:
        assert harness.peer.turns == [1]  # Started
        effects[b"around"] = [Send(1, b"around"), Compute(7, lambda: "root", 100)]
        await harness.deliver(b"a", b"b", b"c")
        assert harness.peer.turns == [1, 3, 1], "and again, for the result of what it wanted to know"
        assert harness.did == [b"a", b"c", b"around", ("computed", ("result", "root"))]


async def test_a_halt_discards_the_rest_of_an_event_batch(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {b"a": [Persist((A,)), Send(1, b"vote a")], b"b": [Halt("stop", "enough")]}
    harness = DriverHarness(effects, Disk(is_open=True))
    await harness.driver.deliver([Received(1, payload) for payload in (b"a", b"b", b"c")])
    with pytest.raises(NodeStopped, match="enough"):
        await harness.driver.run()
    assert [event for event, _ in harness.peer.events] == [Started(), Received(1, b"a"), Received(1, b"b")]
    assert harness.peer.turns == []
    assert harness.did == [("halt", ("code", "stop"), ("sentence", "enough")), [A], b"vote a"]


async def test_a_timer_that_is_set_or_due_while_events_keep_coming_is_not_lost(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {
        b"set": [SetTimer(NOON_MS + 1_000)],
        b"later": [SetTimer(NOON_MS + 3_000)],
        b"timer": [SetTimer(NOON_MS + 2_000)],
    }

    def fired(harness: DriverHarness) -> list[int]:
        return [now_ms - NOON_MS for event, now_ms in harness.peer.events if event == TimerFired()]

    async with driving(effects, Disk()) as harness:
        await harness.deliver(b"set")
        for _ in range(9):
            mock_clock.jump(0.1)
            await harness.deliver(b"later", b"set")
        assert fired(harness) == []
        mock_clock.jump(0.1)
        await harness.deliver(b"other")
        assert fired(harness) == [1_000]
        effects[b"timer"] = []
        mock_clock.jump(0.5)
        await harness.deliver(b"other")
        mock_clock.jump(0.5)
        await wait_all_tasks_blocked()
        assert fired(harness) == [1_000, 2_000]


async def test_an_idle_driver_does_nothing(mock_clock: MockClock) -> None:
    async with driving({}, Disk()) as harness:
        mock_clock.jump(3_600)
        await wait_all_tasks_blocked()
        assert len(harness.peer.events) == 1  # Started


async def test_readers_wait_while_too_much_is_queued(mock_clock: MockClock) -> None:
    effects: dict[bytes, list[Effect]] = {}
    harness = DriverHarness(effects, Disk(is_open=True))
    delivered = 0

    async def read() -> None:
        nonlocal delivered
        for _ in range(30):
            await harness.driver.deliver([Received(1, bytes(1_048_576))])
            delivered += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        await wait_all_tasks_blocked()
        assert delivered == 8  # 8 MiB and their small change, then it waits.
        nursery.start_soon(harness.driver.run)
        await wait_all_tasks_blocked()
        assert delivered == 30
        harness.driver.stop()


async def test_time_never_goes_back_but_follows_a_clock_that_jumps_ahead(mock_clock: MockClock) -> None:
    machine_s = 1_000.0
    clock = Clock(lambda: machine_s)
    assert clock.now_ms() == 1_000_000
    mock_clock.jump(5)
    machine_s = 400.0  # Set back by ten minutes: it goes on at half speed.
    assert clock.now_ms() == 1_002_500
    machine_s = 1_002.55
    assert clock.now_ms() == 1_002_500
    machine_s = 8_000.0  # The machine slept.
    assert clock.now_ms() == 8_000_000
    machine_s = 7_000.0
    mock_clock.jump(1)
    assert clock.now_ms() == 8_000_500


async def test_an_unknown_effect_is_a_bug(mock_clock: MockClock) -> None:
    harness = DriverHarness({b"started": [Effect()]}, Disk())
    with pytest.raises(BaseExceptionGroup) as caught:
        await harness.driver.run()
    assert caught.group_contains(AssertionError, match="no handler exists for effect")
