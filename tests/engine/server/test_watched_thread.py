"""A thread that hangs is reported, and one that pauses or works for long is not."""

import socket
import threading
from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from p2pledger.engine import system
from p2pledger.engine.server.hosting.watched_thread import StopEvent, run_watched
from p2pledger.engine.server.observability.monitoring import Probe


@asynccontextmanager
async def watching(work, stop):
    probe, started, token = Probe("export"), trio.Event(), trio.lowlevel.current_trio_token()

    def run():
        token.run_sync_soon(started.set)
        work()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_watched, run, stop, probe)
        await started.wait()
        try:
            yield probe
        finally:
            stop.set()


async def poll(clock, times):
    for _ in range(times):
        clock.jump(5)
        await trio.testing.wait_all_tasks_blocked()


async def test_a_thread_that_is_stuck_in_a_system_call_hangs_until_it_runs_again(mock_clock):
    stop, (reader, writer) = StopEvent(), socket.socketpair()
    with reader, writer, trio.fail_after(10**6):
        async with watching(lambda: (reader.recv(1), stop.wait()), stop) as probe:
            try:
                await poll(mock_clock, 36)
                assert not probe.hang
                while not probe.hang:
                    await poll(mock_clock, 1)
                status = await probe.status()
            finally:
                writer.send(b"x")
            while probe.hang:
                await poll(mock_clock, 1)
    assert status.state == "blocked"
    assert status.sentence == "it hangs: a file system or its output has not answered for 180 s"


async def test_a_long_pause_is_no_hang(mock_clock):
    stop = StopEvent()
    async with watching(stop.wait, stop) as probe:
        while not stop.is_awaited:
            await trio.lowlevel.checkpoint()
        await poll(mock_clock, 50)
        assert not probe.hang


@pytest.mark.parametrize("has_clock", [True, False])
async def test_a_long_round_is_no_hang(mock_clock, monkeypatch, has_clock):
    stop, finish = StopEvent(), threading.Event()
    monkeypatch.setattr(system, "thread_clock", lambda: iter(range(1, 100)).__next__ if has_clock else None)
    async with watching(finish.wait, stop) as probe:
        await poll(mock_clock, 50)
        finish.set()
        assert not probe.hang


def test_a_threads_clock_counts_its_work():
    clock = system.thread_clock()
    before_ns = clock()
    sum(range(10_000))
    assert clock() > before_ns
