"""Exponential back-off for retries. It only computes delays: the caller keeps the current one, and does the waiting."""

from __future__ import annotations

from typing import Generic, TypeVar

from p2pledger.primitives.deferred import dataclass

_Delay = TypeVar("_Delay", int, float)


@dataclass(frozen=True, slots=True)
class Backoff(Generic[_Delay]):
    """Delays that begin at ``first`` and double up to ``limit``, in the caller's unit of time."""

    first: _Delay
    limit: _Delay

    def after(self, delay: _Delay) -> _Delay:
        """Return the delay that follows ``delay``. Zero is followed by the first."""
        return min(2 * delay or self.first, self.limit)

    def nth(self, retries: int) -> _Delay:
        """Return the delay after ``retries`` earlier ones."""
        return min(self.first * (1 << min(retries, 64)), self.limit)
