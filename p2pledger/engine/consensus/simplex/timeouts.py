"""The adaptive view timeout, and the intervals between resends.

normal                  base                                  the paper's 3 Delta
timed out in a row      doubled for each view, up to the cap  back to base with the next finalisation
slow overlapping views  five times their length               four times the base at most
nothing to wait for     a tenth, at least 50 ms               the leader is dead, or its proposal invalid

A leader counts as dead from its nullified view until it is heard again. Every live validator broadcasts a
nullification, so that is also a roll call: whoever is not heard within the base timeout counts as dead too. Otherwise
each of several dead leaders in a row would take twice as long as the one before. The roll call lasts at least a quarter
of the view's timeout, so that doubling also helps a distant leader.

Any number of leaders may count as dead, but no honest one for good: it broadcasts the nullification of its view, and
its proposal counts on any route. A node never counts itself, so without finality its timeouts still double.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

_MIN_QUICK_TIMEOUT_MS: Final = 50
_MAX_STRETCH: Final = 4


class ViewTimeouts:
    """The timeouts in milliseconds. ``silent_leaders`` has the signer indexes of the leaders that are presumed dead."""

    __slots__ = (
        "_awaited_signers",
        "_base_ms",
        "_cap_ms",
        "_last_view_ms",
        "_liveness_deadline_ms",
        "_stretched_ms",
        "_timeouts_in_a_row",
        "forward_delay_ms",
        "interval_ms",
        "silent_leaders",
        "timeout_ms",
    )

    def __init__(self, base_ms: int, cap_ms: int) -> None:
        self._base_ms = self._stretched_ms = base_ms
        self._cap_ms = cap_ms
        self._timeouts_in_a_row = self._last_view_ms = 0
        self.timeout_ms = self._backed_off_timeout_ms()
        """The view timeout: [P2] 3 Delta in the Simplex paper, [D] doubled for each view that timed out, to a cap."""
        self.interval_ms = max(1, base_ms // 2)
        """The minimum time between two catch-up replies to one peer, and before the first resend."""
        self.forward_delay_ms = max(1, base_ms // 20)
        """The delay before forwarding a certificate that the other validators have probably built themselves."""
        self.silent_leaders: set[int] = set()
        self._awaited_signers: set[int] = set()
        self._liveness_deadline_ms = 0

    @property
    def quick_timeout_ms(self) -> int:
        """The short timeout for a view whose leader is dead or whose proposal is invalid."""
        return min(self.timeout_ms, max(_MIN_QUICK_TIMEOUT_MS, self.timeout_ms // 10))

    @property
    def grace_ms(self) -> int:
        """How long a leader waits for its parent's finalise votes before it proposes an empty block to finalise it."""
        return self.timeout_ms // 4

    def resend_pause_ms(self, resends: int) -> int:
        """Return the pause before a resend. It grows up to a quarter of the maximum timeout."""
        return min(self.interval_ms << min(resends, 32), max(self.interval_ms, self._cap_ms // 4))

    def on_view_ended(self, duration_ms: int) -> None:
        """[D] Stretch all timers while views are slow, and let them shrink again gradually.

        An expired timer causes n * n messages. With many validators these slow down the next view, whose timers would
        then expire too. The stretch is capped, so faulty leaders cannot lengthen the timeout at will. A single slow
        view stretches nothing: its vote collector may be dead, and the next view then has to time out promptly.
        """
        duration_ms, self._last_view_ms = min(duration_ms, self._last_view_ms), duration_ms
        longest_ms = min(_MAX_STRETCH * self._base_ms, self._cap_ms)
        self._stretched_ms = max(self._base_ms, min(5 * duration_ms, longest_ms), self._stretched_ms * 7 // 8)
        self.timeout_ms = self._backed_off_timeout_ms()
        self.interval_ms = max(1, self._stretched_ms // 2)
        self.forward_delay_ms = max(1, self._stretched_ms // 8)

    def on_finalised(self) -> None:
        self._timeouts_in_a_row = 0
        self.timeout_ms = self._backed_off_timeout_ms()

    def double_timeout(self) -> None:
        """[D] Double the timeout, until the next finalisation."""
        self._timeouts_in_a_row += 1
        self.timeout_ms = self._backed_off_timeout_ms()

    def on_nullified(self, leader: int, *, own: bool, peers: Iterable[int] = (), now_ms: int = 0) -> None:
        """[D] Lengthen the next views and begin a roll call of ``peers``, unless a dead leader cut this view short."""
        if leader not in self.silent_leaders:
            self._awaited_signers, self._liveness_deadline_ms = set(peers), now_ms + max(self._base_ms, self.grace_ms)
            self.double_timeout()
        if not own:
            self.silent_leaders.add(leader)

    def mark_alive(self, signer: int) -> None:
        self.silent_leaders.discard(signer)
        self._awaited_signers.discard(signer)

    def end_liveness_check(self, now_ms: int) -> None:
        """[D] Once the deadline after a nullified view has passed, mark the validators not heard since as dead."""
        if now_ms >= self._liveness_deadline_ms:
            self.silent_leaders |= self._awaited_signers
            self._awaited_signers.clear()

    def _backed_off_timeout_ms(self) -> int:
        return min(max(self._base_ms << min(self._timeouts_in_a_row, 32), self._stretched_ms), self._cap_ms)
