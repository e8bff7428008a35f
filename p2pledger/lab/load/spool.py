"""Signed orders that wait in a temporary file, so that a long run needs no more memory than a short one.

Signing takes much of a processor, which the nodes need. So all orders are signed before the window opens.
"""

from __future__ import annotations

import marshal
import os
import tempfile
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.engine import system
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade, trade_values

_BLOCK_ORDERS: Final = 64
_LENGTH_BYTES: Final = 8


class Spool(Iterator[Order]):
    """A queue of signed orders in a file in ``folder``. It must be closed."""

    def __init__(self, folder: Path) -> None:
        self._file = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115
        self._read_at = self._written_bytes = 0
        self._front: deque[Any] = deque()
        self._back: list[Any] = []

    def close(self) -> None:
        self._file.close()

    async def fill(self, source: Iterator[Order]) -> None:
        """Add all orders of ``source``, and sync the file."""
        while orders := list(islice(source, _BLOCK_ORDERS)):
            self.extend(orders)
            await trio.lowlevel.checkpoint()
        await self.sync()

    async def sync(self) -> None:
        """Write the file to the disk, so that the nodes' syncs do not wait for it."""
        await trio.to_thread.run_sync(system.sync_file, self._file.fileno())

    def __next__(self) -> Order:
        if not self._front:
            self._refill()
        trade, identifier, valid_until, data, more, kind, expected = self._front.popleft()
        return Order(
            Trade(*trade), identifier, valid_until, data, tuple([Trade(*each) for each in more]), kind, expected
        )

    def extend(self, orders: Iterable[Order]) -> None:
        """Add orders, without syncing the file."""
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
            raise StopIteration
        self._front.extend(self._back)
        self._back.clear()
