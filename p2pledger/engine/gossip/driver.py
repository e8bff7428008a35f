"""Runs the protocol on the application's event loop: reads the clocks, calls callbacks and fills subscriptions."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import Final, TypeVar

from p2pledger._compat.aliases import add_released_names
from p2pledger.engine.gossip.duplicates import MAX_AGE_MS
from p2pledger.engine.gossip.envelope import RUN_ID_BYTES
from p2pledger.engine.gossip.loops import current_loop
from p2pledger.engine.gossip.mesh import Mesh, Message
from p2pledger.engine.gossip.subscription import Inbox, Signal
from p2pledger.engine.gossip.transport import LOG, Transport
from p2pledger.engine.network.effects import OBSERVER, Effect, Event, TimerFired
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.primitives.errors import InvalidInput, NodeStopped, P2PLedgerError, leaf_exceptions
from p2pledger.primitives.hashing import GOSSIP_NETWORK_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair

_T = TypeVar("_T")
_WARN_EVERY_S: Final = 10.0
_CONFIRM_TIMEOUT_MS: Final = 10_000
"""How long a stopping node waits without progress. A peer may pause for 5 s because of a stalled peer of its own."""


class Driver:
    """Holds the state of a gossip ``Node``, and handles the calls of its transport (the interface ``Program``)."""

    def __init__(
        self,
        network: str,
        keypair: Keypair,
        admit: Callable[[bytes], bool] | None,
        validate: Callable[[Message], bool] | None,
    ) -> None:
        network_hash = tagged_hash(GOSSIP_NETWORK_TAG, network.encode())
        guarded = None if validate is None else partial(self._run_callback, "validate", validate)
        self._admit = admit
        self._last_warning_s: dict[str, float] = {}
        self._confirming_since_ms: int | None = None
        self.mesh = Mesh(network_hash, keypair, os.urandom(RUN_ID_BYTES), validate=guarded, warn=self._warn)
        self.loop = current_loop()
        self.transport = Transport(LocalIdentity(network_hash, keypair, OBSERVER, ""), self, self.loop)
        self.inboxes: dict[str, list[Inbox]] = {}
        self.changed = Signal()
        self.port = 0
        self.is_open = True
        self.has_stopped = False
        self.failure: Exception | None = None

    def check_open(self) -> None:
        if not self.is_open:
            hint = "Use it inside of its async with block"
            raise self.failure or InvalidInput("this node is closed", hint=hint, code="closed")

    async def wait_until(self, condition: Callable[[], object]) -> None:
        """Wait for a condition on the node's state. Raises if the node closes first."""
        while not condition():
            self.check_open()
            await self.changed.wait()

    def wake_transport(self) -> None:
        self.loop.notify(self.transport.wake)

    def leave(self, address: tuple[str, int]) -> None:
        self.mesh.sign_and_send(_now_ms(), _wall_ms())
        self.mesh.leave(address)
        self.wake_transport()

    async def finish(self) -> None:
        """Send the queued messages, and wait until the peers have confirmed them."""
        self.is_open = False
        self.loop.notify(self.transport.finish)
        while not self.has_stopped:
            await self.changed.wait()

    # The transport calls the following methods.

    def on_listening(self, port: int) -> None:
        self.port = port
        self.changed.wake()

    def admits(self, key: bytes) -> bool:
        return self.is_open and (self._admit is None or self._run_callback("admit", self._admit, key))

    def handle(self, events: Sequence[Event]) -> list[Effect]:
        if self.has_stopped:
            return []
        now_ms, missed = _now_ms(), 0
        if isinstance(events[0], TimerFired):
            self.mesh.heartbeat(now_ms)
        for message in self.mesh.handle(events, now_ms, _wall_ms()):
            for inbox in self.inboxes.get(message.topic, ()):
                missed += inbox.put(message)
        if missed:
            self.mesh.counters.missed += missed
            self._warn("missed", f"a slow subscriber has missed messages ({self.mesh.counters.missed} so far)")
        return self._collect_effects(now_ms)

    def flush(self, is_last: bool) -> list[Effect]:
        now_ms = _now_ms()
        self.mesh.sign_and_send(now_ms, _wall_ms())
        if is_last:
            self._confirming_since_ms = now_ms
            self.mesh.targets.clear()
            for key in self.mesh.links.sessions:
                self.mesh.links.ping(key)
        return self._collect_effects(now_ms)

    def on_stopped(self, error: Exception | None) -> None:
        if self.has_stopped:
            return
        if error is not None:
            self.failure = _to_node_error(error)
        self.is_open, self.has_stopped = False, True
        self.mesh.discard_queue("the node was stopped")
        for inboxes in self.inboxes.values():
            for inbox in inboxes:
                inbox.close(self.failure)
        self.changed.wake()

    def _collect_effects(self, now_ms: int) -> list[Effect]:
        self.changed.wake()
        links, since_ms = self.mesh.links, self._confirming_since_ms
        if since_ms is not None:
            deadline_ms = min(max(since_ms, links.last_progress_ms) + _CONFIRM_TIMEOUT_MS, since_ms + MAX_AGE_MS)
            if not links.unanswered_pings or now_ms > deadline_ms:
                for key in links.unanswered_pings:
                    self._warn("", f"peer {key.hex()} has not confirmed the last messages, and may have lost some")
                links.unanswered_pings.clear()
                self._confirming_since_ms = None
                self.loop.notify(self.transport.mark_confirmed)
        return self.mesh.take_effects(now_ms)

    def _run_callback(self, name: str, callback: Callable[[_T], object], argument: _T) -> bool:
        """Call one of the application's callbacks, and return its boolean result.

        An exception is logged and counts as False, since a peer's message must not be able to crash the node.
        """
        try:
            verdict = callback(argument)
            if not isinstance(verdict, bool):
                raise TypeError(f"{name} must return True or False, not {type(verdict).__name__}")
        except Exception:
            self.mesh.counters.callback_errors += 1
            if self._may_warn(name):
                LOG.exception("%s failed, which counts as False", name)
            return False
        return verdict

    def _warn(self, kind: str, message: str) -> None:
        if not kind or self._may_warn(kind):
            LOG.warning("%s", message)

    def _may_warn(self, kind: str) -> bool:
        if time.monotonic() < self._last_warning_s.get(kind, -inf) + _WARN_EVERY_S:
            return False
        self._last_warning_s[kind] = time.monotonic()
        return True


def _to_node_error(error: Exception) -> P2PLedgerError:
    first = leaf_exceptions(error)[0]
    if isinstance(first, P2PLedgerError):
        return first
    failure = NodeStopped("the gossip node has stopped", why=repr(first))
    failure.__cause__ = error
    return failure


def _now_ms() -> int:
    return time.monotonic_ns() // 1_000_000


def _wall_ms() -> int:
    return time.time_ns() // 1_000_000


add_released_names(__name__)
