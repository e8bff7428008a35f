"""The threads that run a node's large ``Compute`` jobs.

``trio.to_thread`` needs several rounds of Trio's loop to start a job and to return its result, and on a busy node each
round waits for a whole turn of the driver. Here a job starts at once, and the driver collects results within a turn.
"""

from __future__ import annotations

import queue
import threading
from collections import deque
from collections.abc import Callable

from p2pledger.engine.network.effects import Compute, Computed


class Workers:
    """Up to ``count`` threads, started when needed. Each calls ``notify`` when it has ended a job."""

    def __init__(self, count: int, notify: Callable[[], None], name: str = "compute") -> None:
        self._name = name
        self._max_threads = count
        self._notify = notify
        self._threads: list[threading.Thread] = []
        self._jobs: queue.SimpleQueue[Compute | None] = queue.SimpleQueue()
        self._uncollected = 0
        self._is_cancelled = False
        self.results: deque[Computed | BaseException | None] = deque()
        """Results and errors that wait for ``collect``; None for a job that was cancelled."""

    def start(self, job: Compute) -> None:
        """Run a job as soon as a thread is free."""
        self._uncollected += 1
        self._jobs.put(job)
        if len(self._threads) < min(self._max_threads, self._uncollected):
            # A daemon, as Trio's own threads are: it must not keep a process from exiting.
            thread = threading.Thread(target=self._run_jobs, name=self._name, daemon=True)
            thread.start()
            self._threads.append(thread)

    def collect(self) -> Computed:
        """Return the first result of ``results``, or raise the error of its job."""
        self._uncollected -= 1
        outcome = self.results.popleft()
        assert outcome is not None, "nothing is collected after cancel"
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    @property
    def is_busy(self) -> bool:
        return len(self.results) < self._uncollected and bool(self._threads)

    def cancel(self) -> None:
        """Skip the jobs that have not begun."""
        self._is_cancelled = True

    def close(self) -> None:
        """End the threads. This blocks until their jobs have finished."""
        for _ in self._threads:
            self._jobs.put(None)
        for thread in self._threads:
            thread.join()

    def _run_jobs(self) -> None:
        while (job := self._jobs.get()) is not None:
            try:
                self.results.append(None if self._is_cancelled else Computed(job.job, job.run()))
            except BaseException as error:
                self.results.append(error)
            del job  # It may pin a version of the state.
            self._notify()
