"""A thread that does one job after another for a task: ``trio.to_thread`` for somebody who asks all the time.

A way there and back costs about 40 us of processor time instead of 90 (docs/internals/decisions.md, "How records reach
the disk"), and the thread is woken at once. Like there a job is never abandoned: whoever is cancelled waits for its
end.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from types import TracebackType

import trio

__all__ = ["JobThread"]


class JobThread:
    """Made inside Trio, left by ``with``; the thread ends with it. One job at a time."""

    def __init__(self, name: str) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], object] | None] = queue.SimpleQueue()
        self._token = trio.lowlevel.current_trio_token()
        self._done = trio.Event()
        self._error: BaseException | None = None
        self._is_busy = False
        # A daemon, as Trio's own are: a process that is told to die does not wait for a disk that hangs.
        self._thread = threading.Thread(target=self._work, name=name, daemon=True)
        self._thread.start()

    def __enter__(self) -> JobThread:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._jobs.put(None)
        self._thread.join()

    async def run(self, job: Callable[[], object]) -> None:
        """Do a job in the thread, and raise what it raises. A checkpoint."""
        assert not self._is_busy, "one job at a time"
        await trio.lowlevel.checkpoint_if_cancelled()
        self._done, self._is_busy = trio.Event(), True
        self._jobs.put(job)
        with trio.CancelScope(shield=True):
            await self._done.wait()
        self._is_busy = False
        error, self._error = self._error, None
        if error is not None:
            raise error

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            try:
                job()
            except BaseException as error:
                self._error = error
            # What the job holds goes before anybody is told that it is done.
            del job
            self._token.run_sync_soon(self._done.set)
