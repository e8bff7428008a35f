"""The threads that run a node's large ``Compute`` jobs.

``trio.to_thread`` needs several rounds of Trio's loop to start a job and to return its result, and on a busy node each
round waits for a whole turn of the driver. Here a job starts at once, and the driver collects results within a turn.

Settlement, trials, lookups, streams and long queries have their own threads and queues, so none waits behind another.
"""

from __future__ import annotations

import queue
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from p2pledger.engine.network.events import Computed
from p2pledger.engine.node.effects import Compute, JobKind
from p2pledger.engine.server.loop.query_gate import QueryGate

_QUERY_THREADS_PER_WORKER: Final = 4
"""Query threads share the GIL. There are several, so that a short query need not wait for the end of long ones."""


class _Pool:
    """Up to ``count`` threads, started when needed. Each calls ``notify`` when it has ended a job."""

    def __init__(self, name: str, count: int, run: Callable[[Compute], None], notify: Callable[[], None]) -> None:
        self._name, self._max_threads, self._run, self._notify = name, count, run, notify
        self._threads: list[threading.Thread] = []
        self._jobs: queue.SimpleQueue[Compute | None] = queue.SimpleQueue()
        self.unfinished: deque[None] = deque()
        """One item for each job that has not ended. Unlike a number, threads can change it without a lock."""

    def start(self, job: Compute) -> None:
        self.unfinished.append(None)
        self._jobs.put(job)
        if len(self._threads) < min(self._max_threads, len(self.unfinished)):
            # A daemon, as Trio's own threads are: it must not keep a process from exiting.
            thread = threading.Thread(target=self._run_jobs, name=self._name, daemon=True)
            thread.start()
            self._threads.append(thread)

    @property
    def is_busy(self) -> bool:
        return bool(self.unfinished and self._threads)

    def close(self) -> None:
        for _ in self._threads:
            self._jobs.put(None)
        for thread in self._threads:
            thread.join()

    def _run_jobs(self) -> None:
        while (job := self._jobs.get()) is not None:
            self._run(job)
            del job  # It may pin a version of the state.
            self.unfinished.pop()
            self._notify()


class Workers:
    """Runs jobs in threads, up to ``count`` of them for settlement. ``notify`` is called whenever a job has ended."""

    def __init__(self, count: int, notify: Callable[[], None]) -> None:
        pool = partial(_Pool, run=self._run_job, notify=notify)
        self._settlement = pool("compute", count)
        self._for_clients = {
            JobKind.TRIAL: pool("trial", 1),
            JobKind.LOOKUP: pool("lookup", 1),
            JobKind.STREAM: pool("stream", 1),
            JobKind.QUERY: pool("query", _QUERY_THREADS_PER_WORKER * count),
        }
        self._mining = pool("mining", count)  # It never ends, so queries must not give way to it.
        self._pools = self._settlement, self._mining, *self._for_clients.values()
        self._is_cancelled = False
        self.is_loop_busy = False
        """Whether the event loop has work. Long queries give way to it, and to the threads for settlement."""
        self.query_gate = QueryGate(lambda: self.is_loop_busy or bool(self._settlement.unfinished))
        self.results: deque[Computed | BaseException] = deque()
        """Results and errors that wait for ``collect``."""

    def start(self, job: Compute) -> None:
        """Run a job as soon as a thread of its kind is free."""
        pool = self._for_clients.get(job.kind, self._settlement) if job.hashes is None else self._mining
        pool.start(job)

    def collect(self) -> Computed:
        """Return the first result of ``results``, or raise the error of its job."""
        outcome = self.results.popleft()
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    @property
    def is_busy(self) -> bool:
        return any(pool.is_busy for pool in self._pools)

    def cancel(self) -> None:
        """Skip the jobs that have not begun, and let the others end without pauses."""
        self._is_cancelled, self.is_loop_busy = True, False

    def close(self) -> None:
        """End the threads. This blocks until their jobs have finished."""
        for pool in self._pools:
            pool.close()

    def _run_job(self, job: Compute) -> None:
        if self._is_cancelled:
            return
        try:
            result = self.query_gate.run(job.run) if job.kind is JobKind.QUERY else job.run()
            self.results.append(Computed(job.job, result))
        except BaseException as error:
            self.results.append(error)
