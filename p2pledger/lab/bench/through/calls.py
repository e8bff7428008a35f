"""Adapts an interface that takes one call for each transaction to the load generator."""

from __future__ import annotations

import re
import subprocess
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.server.hosting.children import end_child, module_command, open_child
from p2pledger.lab.load.generator import Outcome
from p2pledger.lab.load.orders import Order
from p2pledger.primitives.errors import P2PLedgerError

HOST: Final = "127.0.0.1"
_LISTENING: Final = re.compile(rf"istening on (?:http://)?{re.escape(HOST)}:(\d+)\D")
_START_WITHIN_S: Final = 120.0
_STOP_WITHIN_S: Final = 5.0
_DRAIN_WITHIN_S: Final = 300.0

Call = Callable[[], Awaitable[tuple[int, int]]]
"""Sends one transaction, and returns the height (0 if the interface does not say) and the code of its outcome."""


@dataclass(frozen=True, slots=True)
class Interface:
    """An interface under test.

    ``prepare`` turns an order into its call, before the window. ``pid`` is the serving process, or 0.
    """

    prepare: Callable[[Order], Call]
    max_open_calls: int
    pid: int = 0


class Calls:
    """Sends the generator's orders as calls; it implements ``Session``.

    Calls beyond the interface's concurrency limit wait in order, and the wait counts as latency. The calls run in
    ``nursery``, outside the generator. So an error ends the run, and never causes a retry that could trade twice.
    Outcomes go to ``on_outcome``, even after the generator has given up.
    """

    def __init__(self, interface: Interface, nursery: trio.Nursery) -> None:
        self.interface, self._nursery = interface, nursery
        self.on_outcome: Callable[[Outcome], None] = lambda outcome: None
        self._prepared: dict[bytes, tuple[bytes, Call]] = {}
        self._waiting: deque[tuple[bytes, Call]] = deque()
        self._callers = 0

    def prepared(self, orders: Iterable[Order]) -> Iterator[Order]:
        for order in orders:
            self._prepared[order.data] = order.id, self.interface.prepare(order)
            yield order

    async def submit(self, transactions: Sequence[bytes]) -> tuple[Sequence[int], int]:
        self._waiting += map(self._prepared.pop, transactions)
        for _ in range(min(len(transactions), self.interface.max_open_calls - self._callers)):
            self._callers += 1
            self._nursery.start_soon(self._call)
        return [0] * len(transactions), 0

    async def next_outcomes(self) -> Sequence[Outcome]:
        return await trio.sleep_forever()

    async def _call(self) -> None:
        while self._waiting:
            identifier, call = self._waiting.popleft()
            self.on_outcome(Outcome(identifier, *await call()))
        self._callers -= 1

    async def send(self, orders: Sequence[Order]) -> None:
        """Send orders before the window, and wait for all of them."""
        await self.submit([order.data for order in self.prepared(orders)])
        await self._finish()

    async def drain(self) -> None:
        """Drop the calls that have not begun, and wait for the others."""
        self._waiting.clear()
        await self._finish()

    async def _finish(self) -> None:
        with trio.move_on_after(_DRAIN_WITHIN_S):
            while self._callers:  # noqa: ASYNC110
                await trio.sleep(0.02)
            return
        raise P2PLedgerError(f"{self._callers:,} calls had no answer within {_DRAIN_WITHIN_S:g} s", code="run_failed")


@asynccontextmanager
async def serving(log: Path, *words: str) -> AsyncIterator[tuple[int, int]]:
    """Run a command of this package that listens on loopback. Yield its process id and its port."""
    await trio.Path(log).write_bytes(b"")
    command = module_command("p2pledger", *words)
    process = await open_child(command, log, stdin=subprocess.DEVNULL, start_new_session=False)
    try:
        deadline_s = trio.current_time() + _START_WITHIN_S
        while True:
            has_ended = process.poll() is not None
            stated = await trio.Path(log).read_text(encoding="utf-8", errors="replace")
            if found := _LISTENING.search(stated):
                break
            if has_ended or trio.current_time() > deadline_s:
                what = f"p2pledger {' '.join(words[:2])} did not start"
                raise P2PLedgerError(what, why=stated.strip()[-500:], code="run_failed")
            await trio.sleep(0.05)
        yield process.pid, int(found[1])
    finally:
        process.terminate()
        await end_child(process, _STOP_WITHIN_S)
