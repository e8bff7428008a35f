"""Rate limits for the requests of a peer. A response costs more than a request, which an attacker could exploit.

Each session has a token bucket, and each item served takes one token. Requests over the limit are counted and not
answered; an honest peer retries or asks another node.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

_MAX_TOKENS: Final = 4_096
_TOKENS_PER_S: Final = 1_024


@dataclass(slots=True)
class TokenBucket:
    """The token bucket of one session. It starts full."""

    refused: int = 0
    _tokens_ms: int = _MAX_TOKENS * 1_000
    _at_ms: int = 0

    def take(self, items: int, now_ms: int) -> bool:
        """Take tokens for this many items, at least one. Return whether they may be sent now."""
        self._tokens_ms = min(_MAX_TOKENS * 1_000, self._tokens_ms + (now_ms - self._at_ms) * _TOKENS_PER_S)
        self._at_ms = now_ms
        cost_ms = max(1, items) * 1_000
        if cost_ms > self._tokens_ms:
            self.refused += 1
            return False
        self._tokens_ms -= cost_ms
        return True


@dataclass(slots=True)
class RequestPacer:
    """Keeps this node's bulk requests within a peer's ``TokenBucket``, with a reserve for its other requests."""

    ready_ms: int = -_MAX_TOKENS
    """The time from which the next request may be sent."""

    def charge(self, items: int, now_ms: int) -> None:
        """Record a request. An item costs a millisecond, which is a little more than the bucket takes to refill."""
        self.ready_ms = max(self.ready_ms, now_ms - _MAX_TOKENS * 3 // 4) + items
