"""Where commits run: small ones at once, in the task that asks, while the disk answers quickly; all others in a thread.

A small commit is some two milliseconds of syncs and one of processor. In a thread it takes four times as long on a
node that has other work: the thread waits for a core, and twice for the interpreter. Each vote waits for a commit, so
this is a large part of the way to finality. But whoever waits for the disk in the task does nothing else, so the disk
has to earn it: by many commits that came back, and then by its answers. After a very late one, or when they usually
take long, come commits in the thread, twice as many as the last time.
"""

from __future__ import annotations

from collections.abc import Callable
from time import perf_counter
from types import TracebackType
from typing import Final

from p2pledger.server.thread import JobThread

__all__ = ["Disk"]

_SMALL_BYTES: Final = 65_536
"""Most bytes of a commit in the task."""
_SLOW_S: Final = 0.01
"""Answers that usually take so long are slow: some fifty a second would leave the task no time for anything else."""
_LATE_S: Final = 0.05
"""A single answer that takes so long is one too many."""
_USUAL: Final = 16
"""Answers by which it is known what is usual."""
_LEAST_TRIALS: Final = 64
_MOST_TRIALS: Final = 16_384
"""Commits in the thread before the task tries again: at least, and at most."""


class Disk:
    """Made inside Trio, left by ``with``. One commit at a time."""

    def __init__(self, now_s: Callable[[], float] = perf_counter) -> None:
        self._now_s = now_s
        self.thread = JobThread("disk")
        """For the commits that ``commit_inline`` declines."""
        self._trials = self._to_go = _LEAST_TRIALS
        self._usual_s = 0.0
        self.at_once = 0
        """Commits that the task has made itself."""

    def __enter__(self) -> Disk:
        self.thread.__enter__()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.thread.__exit__(kind, error, trace)

    async def run(self, commit: Callable[[], object], size_bytes: int) -> None:
        """Commit so many bytes, and raise what that raises."""
        if not self.commit_inline(commit, size_bytes):
            await self.thread.run(commit)

    def commit_inline(self, commit: Callable[[], object], size_bytes: int) -> bool:
        """Commit now and return True, or return False if this commit belongs in the thread."""
        if self._to_go > 0 or size_bytes > _SMALL_BYTES:
            self._to_go = max(0, self._to_go - 1)
            return False
        begun_s = self._now_s()
        commit()
        self.at_once += 1
        took_s = self._now_s() - begun_s
        self._usual_s += (took_s - self._usual_s) / _USUAL
        if took_s >= _LATE_S or self._usual_s >= _SLOW_S:
            self._usual_s = 0.0
            self._trials = self._to_go = min(2 * self._trials, _MOST_TRIALS)
        elif self.at_once % _LEAST_TRIALS == 0:
            self._trials = max(self._trials // 2, _LEAST_TRIALS)
        return True
