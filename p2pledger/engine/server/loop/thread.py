"""A dedicated worker thread for one task: a cheaper ``trio.to_thread`` for frequent jobs.

A round trip costs about 40 us of processor time instead of 90 (docs/internals/decisions.md, "How records reach the
disk"), and the thread is woken at once. As with Trio, a job is never abandoned: a cancelled caller waits for it to end.
A caller with a cheaper way to be woken than Trio's uses ``start`` and ``finish`` instead of ``run``.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from functools import partial
from types import TracebackType

import trio


class JobThread:
    """Runs one job at a time in its own thread. Create it inside Trio; the thread ends with the ``with`` block."""

    def __init__(self, name: str) -> None:
        self._jobs: queue.SimpleQueue[tuple[Callable[[], object], Callable[[], object]] | None] = queue.SimpleQueue()
        self._token = trio.lowlevel.current_trio_token()
        self._error: BaseException | None = None
        self._is_busy = False
        self.is_done = False
        """Whether the job has ended, and ``finish`` has not been called yet."""
        # A daemon, as Trio's own are: a process that is told to die does not wait for a disk that hangs.
        self._thread = threading.Thread(target=self._run_jobs, name=name, daemon=True)
        self._thread.start()

    def __enter__(self) -> JobThread:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._jobs.put(None)
        self._thread.join()

    async def run(self, job: Callable[[], object]) -> None:
        """Run a job in the thread, wait for it, and propagate its error. This is a Trio checkpoint."""
        await trio.lowlevel.checkpoint_if_cancelled()
        done = trio.Event()
        self.start(job, partial(self._token.run_sync_soon, done.set))
        with trio.CancelScope(shield=True):
            await done.wait()
        self.finish()

    def start(self, job: Callable[[], object], notify: Callable[[], object]) -> None:
        """Begin a job. The thread calls ``notify`` once ``is_done`` is set."""
        assert not self._is_busy, "one job at a time"
        self._is_busy = True
        self._jobs.put((job, notify))

    def finish(self) -> None:
        """Accept the end of a job, and raise its error if it had one."""
        assert self.is_done, "the job is still running"
        self._is_busy = self.is_done = False
        error, self._error = self._error, None
        if error is not None:
            raise error

    def _run_jobs(self) -> None:
        while (order := self._jobs.get()) is not None:
            job, notify = order
            try:
                job()
            except BaseException as error:
                self._error = error
            # What the job holds goes before anybody is told that it is done.
            del job, order
            self.is_done = True
            notify()
