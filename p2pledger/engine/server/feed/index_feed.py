"""Hands the history of each final block to the node's index, so that the index need not execute the block again.

The node only queues a final block with its two states. Once the block is in ``chain.db``, a thread lets the
application derive its history, and appends that to the feed's files (``feed_files.py``).

The node comes first. It never waits for the index, and for this thread only briefly, while it starts or stops. If the
queue is full or a write fails, blocks are skipped, and the index executes them itself.

After a crash, the next start executes the blocks above the state's checkpoint again, and feeds them. The thread syncs
the feed while a checkpoint is written. So a crash skips blocks only if the checkpoint has overtaken the thread.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from p2pledger import core
from p2pledger.engine.application import Application, Log
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.server.feed.feed_files import FeedWriter
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import P2PLedgerError

_MAX_BLOCKS: Final = 1_024
_MAX_WORK: Final = 32_768
"""The most transactions and tasks in the queue, beside its newest block. A queued state keeps the replaced rows."""
_BYTES_PER_WORK: Final = 4_096
"""The bytes of an application's values that count as one transaction."""
_TIMEOUT_S: Final = 0.5
"""The longest time for which a start or a stop waits for the thread."""


class _Executed(NamedTuple):
    block: Block
    before: core.Version
    outcome: Outcome
    batches: Sequence[core.Columns]

    @property
    def work(self) -> int:
        outcome = self.outcome
        tasks = outcome.due.cost + outcome.due.wake_up_cost + outcome.due.swept.cost
        return len(outcome) + tasks + outcome.application_bytes // _BYTES_PER_WORK


class IndexFeed:
    """The feed of one run of a node. ``stored_height`` returns the height of the newest block in ``chain.db``.

    ``height`` is the newest block that is written or skipped. The thread calls ``on_written`` after each round.
    """

    def __init__(
        self,
        directory: Path,
        network_id: bytes,
        application: Application[Any],
        stored_height: Callable[[], int],
        log: Log,
    ) -> None:
        self._application, self._stored_height, self._log = application, stored_height, log
        self._writer = FeedWriter(directory)
        self._missing_height: int | None = None
        """The one block that a starting node feeds if it executes it again: that which continues the files."""
        self._changed = threading.Condition()
        self._queue: deque[_Executed] = deque()
        self._queued_work = 0
        self._requests = self._served_requests = 0
        self._is_live = self._wants_sync = self._is_closed = self._is_skipping = False
        self.height = 0
        self.on_written: Callable[[], None] = lambda: None
        self._thread = threading.Thread(target=self._run, args=(directory, network_id), name="index feed", daemon=True)
        self._thread.start()
        self.flush()  # Only the thread touches the index's disk, which may have stalled.

    def add(self, block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]) -> None:
        """Queue a final block that was executed on the state ``before``."""
        if is_replayed := not self._is_live:
            if block.height != self._missing_height:
                return
            self._missing_height = block.height + 1
        with self._changed:
            if len(self._queue) >= _MAX_BLOCKS or self._queued_work > _MAX_WORK:
                self._report_skip(self._queue[0].block.height, "the node executes blocks faster than it can feed them")
                self._queue.clear()  # The index has to execute them all anyway, to reach the end of the gap.
                self._queued_work = 0
            self._queue.append(executed := _Executed(block, before, outcome, batches))
            self._queued_work += executed.work
        if is_replayed and (len(self._queue) >= _MAX_BLOCKS // 2 or self._queued_work > _MAX_WORK // 2):
            if not self.flush():
                self._missing_height = None

    def end_replay(self) -> None:
        """Note that the node has restored its state. All further blocks are new."""
        self._is_live = True

    def wake(self) -> None:
        """Let the thread write the queued blocks that are in ``chain.db``. Any thread may call it."""
        with self._changed:
            self._requests += 1
            self._changed.notify_all()

    def request_sync(self) -> None:
        """Like ``wake``, and let the thread then sync the files."""
        with self._changed:
            self._wants_sync = True
            self.wake()

    def flush(self) -> bool:
        """Wait briefly until the blocks in ``chain.db`` are written, and return whether they are."""
        with self._changed:
            self.wake()
            request = self._requests
            return self._changed.wait_for(lambda: self._served_requests >= request, _TIMEOUT_S)

    def close(self) -> None:
        with self._changed:
            self._is_closed = True
            self._queue.clear()
            self._changed.notify_all()
        self._thread.join(_TIMEOUT_S)

    def _run(self, directory: Path, network_id: bytes) -> None:
        with suppress(P2PLedgerError):  # A new index is built from the blocks.
            next_height = self._writer.find_next_height()
            self._missing_height = next_height or self._application.indexed_height(directory, network_id) + 1
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._is_closed or self._requests > self._served_requests)
                if self._is_closed:
                    break
                request, wants_sync, self._wants_sync = self._requests, self._wants_sync, False
            with suppress(P2PLedgerError):  # The store reports its own failure.
                self._write_up_to(self._stored_height())
            self.on_written()
            if wants_sync:
                with suppress(OSError):  # A power cut may then leave a gap.
                    self._writer.sync()
            with self._changed:
                self._served_requests = request
                self._changed.notify_all()
        self._writer.close()

    def _write_up_to(self, last: int) -> None:
        is_live = self._is_live
        while executed := self._take(last):
            height = executed.block.height
            try:
                data = self._application.index_record(*executed)
                del executed  # A stalled disk must not keep the states.
                self._writer.append(height, data)
                self._is_skipping = False
            except Exception as error:  # It only reads the state, so a fault must not stop the node.
                self._report_skip(height, error.strerror or "" if isinstance(error, OSError) else repr(error))
        if is_live:
            self.height = last

    def _take(self, last: int) -> _Executed | None:
        with self._changed:
            if not self._queue or self._queue[0].block.height > last:
                return None
            self._queued_work -= self._queue[0].work
            return self._queue.popleft()

    def _report_skip(self, height: int, why: str) -> None:
        if not self._is_skipping and not self._is_closed:
            self._is_skipping = True
            sentence = f"The index must execute blocks itself, from height {height}: {why}"
            self._log("warning", "index_feed_skipped", (("height", height), ("sentence", sentence)))
