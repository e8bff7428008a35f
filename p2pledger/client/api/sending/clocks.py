"""Dates transactions by two clocks: this machine's and its node's.

A date frees expired idempotency keys, so a wrong one could pay twice. A transaction therefore states both readings, and
the ledger takes the safer one for each purpose (``market/features/idempotency/rules.py``).
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.queries import decode_reply
from p2pledger.primitives.chain.validity import deadline_after, is_deadline
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.responses.queries import CLOCK_QUERY, ClockAnswer
from p2pledger.primitives.text.parsers import parse_json

_MAX_AGE_MS: Final = 60_000
_MAX_DOUBTFUL_AGE_MS: Final = 1_000
"""While the clocks differ, the node's may be corrected at any moment."""


async def read_node_clock(client: Queries) -> ClockAnswer:
    """Return the clock of a client's node."""
    return decode_reply(ClockAnswer, CLOCK_QUERY, await client.query(CLOCK_QUERY))


async def _read_node_skew_ms(client: Queries) -> int:
    """Return how far a trusted node's clock is ahead of the validators' median, or 0 if that is unknown."""
    if client._trusts_node:
        with suppress(RequestFailed):
            [text] = await client.query("health")
            return int(parse_json(str(text)).get("clock_skew_ms") or 0)
    return 0


class SigningClock:
    """Reads the node's clock again whenever this machine's has run or jumped by a minute."""

    def __init__(self, client: Queries) -> None:
        self._client = client
        self.ahead_ms: Callable[[], int] = lambda: 0
        """Returns how far a development cluster's clocks were advanced."""
        self._reading: trio.Event | None = None
        self._node: ClockAnswer | None = None
        self._excess_ms = 0
        """How far both this machine and the validators find the node's clock ahead."""
        self._read_ms: int | None = None
        self._read_s = 0.0

    def reset(self) -> None:
        self._node = self._read_ms = None

    def now_ms(self) -> int:
        """Return the later of the two readings, without asking the node."""
        return max(self._own_ms(), self.node_ms())

    def node_ms(self) -> int:
        """Return the node's time by its last reading, or 0 without one."""
        return self._node.time_ms + int(1_000 * (trio.current_time() - self._read_s)) if self._node else 0

    async def signing_times(self) -> tuple[int, int]:
        """Return the earlier and the later reading."""
        own_ms = self._own_ms()
        if self.is_outdated():
            await self.read()
        node_ms = self.node_ms() or own_ms
        return max(1, min(own_ms, node_ms)), max(own_ms, node_ms)

    def deadline(self, validity_s: float) -> int:
        """Return the deadline of a transaction that lasts this long, or 0 if the network takes none.

        It counts from the node's clock, since blocks are dated by the validators. Other validators confirm the reading
        of an untrusted node. A fast clock is corrected: its transactions would be refused now, and valid later.
        The caller must first ``read`` the clock if it ``is_outdated``.
        """
        if self._node is None or not Gate.DEADLINES.applies(self._node.rules_version):
            return 0
        deadline_ms = deadline_after(self.node_ms() - self._excess_ms, validity_s)
        return deadline_ms if is_deadline(deadline_ms) else 0

    async def is_in_force(self, gate: Gate) -> bool:
        """Return whether the node's next block is known to have a gate. An upgrade shows within a minute."""
        if gate.applies(self._client.genesis.rules):
            return True
        if self.is_outdated():
            await self.read()
        return self._node is not None and gate.applies(self._node.rules_version)

    def is_outdated(self) -> bool:
        """Return whether the node's clock must be read before it dates a transaction."""
        if self._read_ms is None:
            return True
        own_ms = self._own_ms()
        age_ms = abs(own_ms - self._read_ms)
        if age_ms < _MAX_DOUBTFUL_AGE_MS:
            return False
        do_clocks_differ = self._node is not None and abs(own_ms - self.node_ms()) >= _MAX_AGE_MS
        return do_clocks_differ or age_ms >= _MAX_AGE_MS

    async def read(self) -> None:
        """Read the node's clock, unless a concurrent call's reading arrives first.

        Waiting calls resume together, and so can share their signatures. A lock would release them one by one.
        """
        before = self._node
        while self._reading is not None:
            await self._reading.wait()
            if self._node is not before and self._node is not None:
                return
        own_ms, self._reading = self._own_ms(), trio.Event()
        try:
            node, read_s = await read_node_clock(self._client), trio.current_time()
            lead_ms = node.time_ms - self._own_ms()
            skew_ms = await _read_node_skew_ms(self._client) if lead_ms >= _MAX_AGE_MS else 0
            self._node, self._excess_ms = node, max(0, min(lead_ms, skew_ms))
            self._read_ms, self._read_s = own_ms, read_s
        finally:
            self._reading.set()
            self._reading = None

    def _own_ms(self) -> int:
        return time.time_ns() // 1_000_000 + self.ahead_ms()
