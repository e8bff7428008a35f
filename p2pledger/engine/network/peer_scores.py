"""Misbehaviour scores of peers: offences add points, which decay over time.

Offences that can be accidental, such as a wrong clock or a restart with stale state, are only counted. Otherwise a
producer could date its blocks at the limit and make honest nodes penalise each other. Other offences disconnect a peer
at 100 points. A public network also bans it until half of them have decayed. A network of known members bans nobody,
since that could cost it the quorum. Scores are not stored.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

LIMIT_POINTS: Final = 100
_OFFENCE_POINTS: Final = 25
_POSSIBLY_HONEST_POINTS: Final = 5
_MAX_POSSIBLY_HONEST_POINTS: Final = 45
"""The cap on points for accidental offences. It is too low to end a session or to ban a peer."""
_DECAY_INTERVAL_MS: Final = 2_000
"""The time in which a score decays by one point."""
_MAX_SCORED_PEERS: Final = 1_024
_POSSIBLY_HONEST: Final = frozenset({"from_the_future", "below_final"})
"""The offences that a slightly wrong clock or a long absence can cause."""


@dataclass(slots=True)
class _Score:
    points: int
    at_ms: int


class PeerScores:
    """The misbehaviour points of the 1,024 worst peers, by node key."""

    def __init__(self) -> None:
        self._records: dict[bytes, _Score] = {}
        self.offences = 0
        """The total number of offences counted."""

    def points(self, key: bytes, now_ms: int) -> int:
        record = self._records.get(key)
        return 0 if record is None else max(0, record.points - (now_ms - record.at_ms) // _DECAY_INTERVAL_MS)

    def record_offence(self, key: bytes, code: str, now_ms: int, *, is_grave: bool = False) -> int:
        """Count an offence, and return the peer's new score. A grave offence reaches the limit at once."""
        self.offences += 1
        before = self.points(key, now_ms)
        if code in _POSSIBLY_HONEST and not is_grave:
            points = max(before, min(before + _POSSIBLY_HONEST_POINTS, _MAX_POSSIBLY_HONEST_POINTS))
        else:
            points = min(before + (LIMIT_POINTS if is_grave else _OFFENCE_POINTS), 2 * LIMIT_POINTS)
        if key not in self._records and len(self._records) >= _MAX_SCORED_PEERS:
            del self._records[min(self._records, key=lambda other: self.points(other, now_ms))]
        self._records[key] = _Score(points, now_ms)
        return points

    def is_banned(self, key: bytes, now_ms: int) -> bool:
        """Return whether this peer's score is high enough for a temporary ban."""
        return 2 * self.points(key, now_ms) >= LIMIT_POINTS
