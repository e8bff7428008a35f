"""The server's driver between a scripted peer and a fake disk."""

import threading
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import trio
from trio.testing import wait_all_tasks_blocked

from p2pledger.engine.network.events import Computed, Event, Received, Started, TimerFired
from p2pledger.engine.node.effects import Effect, Log
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.engine.server.loop.driver import Driver, SteppablePeer
from p2pledger.primitives.chain.records import FinalRecord, Record, VoteRecord
from tests.polling import await_until

A, B, C = (VoteRecord(0, view, 1, bytes([view]) * 32, b"") for view in (1, 2, 3))
LAZY = FinalRecord(1, bytes(32))
NOON_MS = 1_700_000_000_000


class ScriptedPeer(SteppablePeer):
    """A peer that answers each payload with the effects written down for it, and those of b"around" afterwards, once.

    ``turns``: how many events came between one look around and the next.
    """

    def __init__(self, effects: dict[bytes, list[Effect]]) -> None:
        self.effects = effects
        self.events: list[tuple[Event, int]] = []
        self.turns: list[int] = []

    def poll(self, now_ms: int) -> list[Effect]:
        self.turns.append(len(self.events) - sum(self.turns))
        return self.effects.pop(b"around", [])

    def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
        assert more, "the driver says itself when to look around"
        self.events.append((event, now_ms))
        match event:
            case Received(_, payload):
                return self.effects.get(payload, [])
            case Started():
                return self.effects.get(b"started", [])
            case TimerFired():
                return self.effects.get(b"timer", [])
            case Computed(_, result):
                return [Log("info", "computed", (("result", str(result)),))]
        return []


class Disk:
    """Commits wait for a permission; with ``open`` they never do."""

    def __init__(self, *, is_open: bool = False) -> None:
        self.groups: list[list[Record]] = []
        self.permissions = threading.Semaphore(1_000_000 if is_open else 0)
        self.error: Exception | None = None

    def commit(self, records: Sequence[Record]) -> None:
        assert self.permissions.acquire(timeout=30)
        if self.error is not None:
            raise self.error
        self.groups.append(list(records))


class DriverHarness:
    """A driver with everything around it written down in one list, in order."""

    def __init__(self, effects: dict[bytes, list[Effect]], disk: Disk) -> None:
        began_s = trio.current_time()
        self.did: list[object] = []
        self.peer = ScriptedPeer(effects)
        self.disk = disk
        self.driver = Driver(
            self.peer,
            clock=Clock(lambda: NOON_MS / 1_000 + trio.current_time() - began_s),
            commit=disk.commit,
            send=lambda effect: self.did.append(effect.payload),
            disconnect=lambda effect: self.did.append(effect.code),
            log=lambda level, event, fields: self.did.append((event, *fields)),
            stored=lambda records: self.did.append([*records]),
            mark=lambda mark, event: self.did.append(str(mark.stage)),
        )

    async def deliver(self, *payloads: bytes) -> None:
        await self.driver.deliver([Received(1, payload) for payload in payloads])
        await wait_all_tasks_blocked()

    async def wait_for_actions(self, expected: list[object]) -> None:
        """Wait for what a thread brings."""
        await await_until(lambda: self.did, lambda actions: len(actions) >= len(expected), interval_s=0)
        assert self.did == expected


@asynccontextmanager
async def driving(effects: dict[bytes, list[Effect]], disk: Disk) -> AsyncIterator[DriverHarness]:
    harness = DriverHarness(effects, disk)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(harness.driver.run)
        await wait_all_tasks_blocked()
        yield harness
        disk.permissions.release(1_000)
        harness.driver.stop()
