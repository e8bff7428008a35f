"""Exponential back-off for retries. It only computes delays: the caller keeps the current one, and does the waiting."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class Backoff[Delay: (int, float)]:
    """Delays that begin at ``first`` and double up to ``limit``, in the caller's unit of time."""

    first: Delay
    limit: Delay

    def after(self, delay: Delay) -> Delay:
        """Return the delay that follows ``delay``. Zero is followed by the first."""
        return min(2 * delay or self.first, self.limit)

    def nth(self, retries: int) -> Delay:
        """Return the delay after ``retries`` earlier ones."""
        return min(self.first * (1 << min(retries, 64)), self.limit)
