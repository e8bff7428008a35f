"""Signed orders that wait in a temporary file, so that a long run needs no more memory than a short one.

Signing takes much of a processor, which the nodes need. So orders are signed before the window opens, for a limited
time. The rest is signed evenly while it is open. Where that would take too much of the generator's time, the
preparation goes on until it does not.
"""

from __future__ import annotations

import marshal
import os
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.engine import system
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade, trade_values

PREPARATION_S: Final = 40.0
_MAX_SIGNING_SHARE: Final = 0.25
"""The largest share of the generator's time that signing may take while the window is open."""
_BLOCK_ORDERS: Final = 64
_LENGTH_BYTES: Final = 8


class Spool(Iterator[Order]):
    """An iterator over the next ``count`` orders of ``source``, signed in advance and kept in a file.

    It must be closed.
    """

    def __init__(self, source: Iterator[Order], count: int, folder: Path) -> None:
        self._source = source
        self._count = self._unsigned = count
        self._file = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115
        self._read_at = self._written_bytes = 0
        self._front: deque[Any] = deque()
        self._back: list[Any] = []
        self._signed_per_order = self._owed = 0.0

    def close(self) -> None:
        self._file.close()

    async def prepare(self, seconds: float, *, ahead: int, cpu_s: Callable[[], float] = time.thread_time) -> None:
        """Sign orders before the measurement, until the rest can be signed cheaply during its ``seconds``.

        At least the first ``ahead`` orders are signed, since they are taken before the measurement begins.
        """
        began_s = cpu_s()
        while self._unsigned:
            self._sign(_BLOCK_ORDERS)
            await trio.lowlevel.checkpoint()
            spent_s = cpu_s() - began_s
            left_s = spent_s * self._unsigned / (self._count - self._unsigned)
            if (
                spent_s >= PREPARATION_S
                and self._count - self._unsigned >= ahead
                and left_s <= _MAX_SIGNING_SHARE * seconds
            ):
                break
        self._signed_per_order = self._unsigned / max(1, self._count - ahead)
        self._owed = -ahead * self._signed_per_order
        await trio.to_thread.run_sync(system.sync_file, self._file.fileno())  # Or the nodes' syncs would wait for it.

    def __next__(self) -> Order:
        self._owed += self._signed_per_order
        if self._owed >= 1:
            self._owed -= 1
            self._sign(1)
        if not self._front:
            self._refill()
        trade, identifier, valid_until, data, more, kind, expected = self._front.popleft()
        return Order(
            Trade(*trade), identifier, valid_until, data, tuple([Trade(*each) for each in more]), kind, expected
        )

    def _sign(self, count: int) -> None:
        count = min(count, self._unsigned)
        self._unsigned -= count
        self.extend(islice(self._source, count))

    def extend(self, orders: Iterable[Order]) -> None:
        """Add orders that are signed already."""
        for order in orders:
            trade, more = trade_values(order.trade), [*map(trade_values, order.more)]
            self._back.append((trade, order.id, order.valid_until, order.data, more, order.kind, order.expected))
        if len(self._back) >= _BLOCK_ORDERS:
            data, self._back = marshal.dumps(self._back), []
            block = len(data).to_bytes(_LENGTH_BYTES, "big") + data
            self._written_bytes += len(block)
            while block:  # A full disk takes a part first, and raises for the rest.
                block = block[self._file.write(block) :]

    def _refill(self) -> None:
        if self._read_at < self._written_bytes:
            file, start = self._file.fileno(), self._read_at + _LENGTH_BYTES
            size_bytes = int.from_bytes(os.pread(file, _LENGTH_BYTES, self._read_at), "big")
            self._front.extend(marshal.loads(os.pread(file, size_bytes, start)))
            self._read_at = start + size_bytes
            return
        if not self._back:
            self._sign(1)
        if not self._back:
            raise StopIteration
        self._front.extend(self._back)
        self._back.clear()
