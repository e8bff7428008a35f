"""Limits on the sessions and requests of guests (``admission.py``), so that they cannot crowd out members.

All guests share one request rate, of which a party gets at most a quarter. A guest above the rate gets no error: its
socket is not read, so TCP slows it down and nothing piles up in the node.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from math import inf
from typing import Final

import trio

from p2pledger.engine.network.transport.callers import Caller

MAX_SESSIONS_PER_GUEST: Final = 16
GUEST_QUEUE_BYTES: Final = 2 * 1_048_576
"""The limit of a guest session's send queue."""
_SESSION_SHARE: Final = 0.25
_REQUESTS_PER_S: Final = 1_000
_REQUEST_BYTES: Final = 512
"""A longer frame counts as several requests."""
_BURST_S: Final = 0.1


class _Pacer:
    """Lets tasks pass at a fixed rate, in the order of their arrival."""

    def __init__(self, per_s: float) -> None:
        self._interval_s, self._ready_s, self._turn = 1 / per_s, -inf, trio.Lock()

    async def wait(self) -> None:
        async with self._turn:
            self._ready_s = max(self._ready_s, trio.current_time() - _BURST_S) + self._interval_s
            await trio.sleep_until(self._ready_s)


class GuestLimits:
    """Counts the sessions of guests, by party and by address, and paces their requests."""

    def __init__(self, max_sessions: int) -> None:
        self._max_sessions = max_sessions
        self._by_party: Counter[bytes] = Counter()
        self._party_turns: dict[bytes, tuple[trio.Lock, _Pacer]] = {}
        self._pacer = _Pacer(_REQUESTS_PER_S)

    def refusal(self, party: bytes, caller: Caller) -> tuple[str, str] | None:
        """Return the code and the message of the refusal if there is no room for another session of this guest."""
        if self._by_party[party] >= MAX_SESSIONS_PER_GUEST:
            return "too_many_sessions", f"{MAX_SESSIONS_PER_GUEST} sessions of this party are open here"
        if self._by_party.total() + 1 > _SESSION_SHARE * self._max_sessions:
            return "too_many_sessions", "all sessions for parties that are not members are in use"
        if caller.guests + 1 > _SESSION_SHARE * caller.limit:
            return "too_many_sessions", f"all sessions from {caller.group} for parties that are not members are in use"
        return None

    @contextmanager
    def track_session(self, party: bytes, caller: Caller) -> Iterator[None]:
        self._by_party[party] += 1
        caller.guests += 1
        self._party_turns.setdefault(party, (trio.Lock(), _Pacer(_REQUESTS_PER_S / 4)))
        try:
            yield
        finally:
            caller.guests -= 1
            self._by_party[party] -= 1
            if not self._by_party[party]:
                del self._by_party[party], self._party_turns[party]

    async def pace(self, party: bytes, size_bytes: int) -> None:
        """Wait until a frame of a tracked session may be handled."""
        turn, own_pacer = self._party_turns[party]
        async with turn:  # A party waits in one place, however many sessions it has.
            for _ in range(1 + size_bytes // _REQUEST_BYTES):
                await own_pacer.wait()
                await self._pacer.wait()
