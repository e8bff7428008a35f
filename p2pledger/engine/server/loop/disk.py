"""Where commits run: small ones inline while the disk is fast, all others in a thread.

A commit in the thread costs two more wake-ups, each of which waits for a processor and for the GIL, and every vote
waits for a commit. But an inline commit blocks the event loop. So the first commits run in the thread. After one very
slow inline commit, or a slow average, commits return to the thread, for twice as many commits as the last time.

Time spent waiting for a processor is not held against the disk. On a crowded machine it is most of a sync's duration,
and the thread would only add to it.
"""

from __future__ import annotations

from collections.abc import Callable
from time import perf_counter
from types import TracebackType
from typing import Final

from p2pledger.engine import system
from p2pledger.engine.server.loop.thread import JobThread

MAX_INLINE_BYTES: Final = 65_536
"""The largest commit, in bytes, that runs inline."""
_SLOW_COMMIT_S: Final = 0.01
"""The typical commit time from which a disk counts as slow.

Fifty such commits a second, run inline, would block the event loop for half of the time.
"""
_MAX_INLINE_COMMIT_S: Final = 0.05
"""The time of a single inline commit that moves commits back to the thread."""
_AVERAGED_COMMITS: Final = 16
"""The number of commits from which the typical commit time is estimated."""
_INITIAL_THREAD_COMMITS: Final = 8
"""The number of commits that run in the disk's thread before the first inline commit is tried."""
_MIN_THREAD_COMMITS: Final = 64
_MAX_THREAD_COMMITS: Final = 16_384
"""The most commits that run in the disk's thread before an inline commit is tried again."""


class CommitRunner:
    """Runs commits, one at a time. Create it inside Trio, and use it as a context manager."""

    def __init__(self, now_s: Callable[[], float] = perf_counter) -> None:
        """Set up the disk's thread. With the default ``now_s``, commit times exclude waits for a processor."""
        self._now_s = self._time_excluding_cpu_wait_s if now_s is perf_counter else now_s
        self._run_queue: system.RunQueueClock | None = None
        self.thread = JobThread("disk")
        """The thread for the commits that ``commit_inline`` declines."""
        self._backoff_commits, self._thread_commits_left = _MIN_THREAD_COMMITS, _INITIAL_THREAD_COMMITS
        self._typical_commit_s = 0.0
        self.inline_commits = 0
        """The number of inline commits."""

    def __enter__(self) -> CommitRunner:
        self.thread.__enter__()
        self._run_queue = system.RunQueueClock()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._run_queue is not None:
            self._run_queue.close()
        self.thread.__exit__(kind, error, trace)

    def _time_excluding_cpu_wait_s(self) -> float:
        """Return the seconds of a clock that excludes the time that this thread has waited for a processor."""
        queued_ns = 0 if self._run_queue is None else self._run_queue.waited_ns()
        return perf_counter() - queued_ns / 1e9

    async def run(self, commit: Callable[[], object], size_bytes: int) -> None:
        """Run a commit of ``size_bytes``, inline or in the thread, and propagate its error."""
        if not self.commit_inline(commit, size_bytes):
            await self.thread.run(commit)

    def commit_inline(self, commit: Callable[[], object], size_bytes: int, max_bytes: int = MAX_INLINE_BYTES) -> bool:
        """Commit now and return True, or return False if this commit belongs in the thread."""
        if self._thread_commits_left > 0 or size_bytes > max_bytes:
            self._thread_commits_left = max(0, self._thread_commits_left - 1)
            return False
        begun_s = self._now_s()
        commit()
        self.inline_commits += 1
        took_s = self._now_s() - begun_s
        self._typical_commit_s += (took_s - self._typical_commit_s) / _AVERAGED_COMMITS
        if took_s >= _MAX_INLINE_COMMIT_S or self._typical_commit_s >= _SLOW_COMMIT_S:
            self._typical_commit_s = 0.0
            self._backoff_commits = self._thread_commits_left = min(2 * self._backoff_commits, _MAX_THREAD_COMMITS)
        elif self.inline_commits % _MIN_THREAD_COMMITS == 0:
            self._backoff_commits = max(self._backoff_commits // 2, _MIN_THREAD_COMMITS)
        return True
