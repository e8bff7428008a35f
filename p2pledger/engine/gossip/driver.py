"""Runs the protocol on the application's event loop: reads the clocks, calls callbacks and fills subscriptions."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from math import inf
from typing import Final

from p2pledger.engine.gossip.dialling import Address, DialTarget
from p2pledger.engine.gossip.duplicates import MAX_AGE_MS
from p2pledger.engine.gossip.envelope import RUN_ID_BYTES, Message
from p2pledger.engine.gossip.links import KEY_BYTES
from p2pledger.engine.gossip.loops import current_loop
from p2pledger.engine.gossip.mesh import Mesh, PeerEvent
from p2pledger.engine.gossip.subscription import Inbox, Signal, Subscriptions
from p2pledger.engine.gossip.transport import LOG, Transport
from p2pledger.engine.network.events import OBSERVER, Event, TimerFired
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.node.effects import Effect
from p2pledger.primitives.errors import InvalidInput, NodeStopped, P2PLedgerError, leaf_exceptions
from p2pledger.primitives.hashing import GOSSIP_NETWORK_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair

_WARN_EVERY_S: Final = 10.0
_CONFIRM_TIMEOUT_MS: Final = 10_000
"""How long a stopping node waits without progress. A peer may pause for 5 s because of a stalled peer of its own."""


class Driver:
    """Holds the state of a gossip ``Node``, and handles the calls of its transport (``TransportCallbacks``)."""

    def __init__(
        self,
        network: str,
        keypair: Keypair,
        admit: Callable[[bytes], bool] | None,
        validate: Callable[[Message], bool] | None,
        *,
        peers: Sequence[Address],
        discover: bool,
        waits: bool,
        max_peer_bytes_per_s: int | None = None,
        is_ordered: bool = True,
    ) -> None:
        network_hash, run_id = tagged_hash(GOSSIP_NETWORK_TAG, network.encode()), os.urandom(RUN_ID_BYTES)
        identity = LocalIdentity(network_hash, keypair, OBSERVER, run_id.hex(), shares_keys=True)
        self._first_peers = peers
        self._discovers = discover
        guarded = None if validate is None else partial(self._run_callback, "validate", validate)
        self._admit = admit
        self._last_warning_s: dict[str, float] = {}
        self._confirming_since_ms: int | None = None
        self.has_delivered = False
        """Whether a subscription has got a message since ``schedule_send``."""
        self.waits = waits
        self.subscriptions = Subscriptions()
        self.mesh = Mesh(
            network_hash,
            keypair,
            run_id,
            validate=guarded,
            is_subscribed=self.subscriptions.includes,
            warn=self._warn,
            now_ms=_now_ms(),
            is_ordered=is_ordered,
        )
        self.loop = current_loop()
        self.transport = Transport(identity, self, self.loop, waits=waits, max_bytes_per_s=max_peer_bytes_per_s)
        self.peer_inboxes: list[Inbox[PeerEvent]] = []
        self.changed = Signal()
        self.port = 0
        self.is_open = True
        self.has_stopped = False
        self.failure: Exception | None = None

    def check_open(self) -> None:
        if not self.is_open:
            hint = "Use it inside of its with block, or before close"
            raise self.failure or InvalidInput("this node is closed", hint=hint, code="closed")

    def check_loop(self) -> None:
        """Raise InvalidInput ``wrong_loop`` unless the caller runs on the node's loop, or the node has stopped."""
        if not self.loop.is_current() and not self.has_stopped:
            hint = "A node from gossip.start works in any thread, and on any asyncio loop"
            raise InvalidInput("this node belongs to another event loop", hint=hint, code="wrong_loop")

    async def wait_until(self, condition: Callable[[], object]) -> None:
        """Wait for a condition on the node's state. Raises if the node closes first."""
        while not condition():
            self.check_open()
            await self.changed.wait()

    def wake_transport(self) -> None:
        self.loop.notify(self.transport.wake)

    def schedule_send(self) -> None:
        """Have the queued messages sent. One that may be a reply skips the pause, since its receiver is waiting."""
        self.loop.notify(self.transport.wake if self.has_delivered else self.transport.wake_after_pause)
        self.has_delivered = False

    def end_links(self, end: Callable[[int], None]) -> None:
        """Send the queued messages, and then call a function of the time that disconnects peers."""
        self.check_loop()
        self.mesh.sign_and_send(_now_ms(), _wall_ms())
        end(_now_ms())
        self._report_peers()
        self.wake_transport()

    async def finish(self) -> None:
        """Send the queued messages, and wait until the peers have confirmed them."""
        self.is_open = False
        self.loop.notify(self.transport.finish)
        while not self.has_stopped:
            await self.changed.wait()

    # The transport calls the following methods.

    def on_listening(self, address: Address) -> None:
        others, self.port = [each for each in self._first_peers if each != address], address[1]
        if self._discovers:
            self.mesh.discover(address, others)
        else:
            self.mesh.fixed.targets.update({each: DialTarget() for each in others})
        self.changed.wake()

    def admits(self, key: bytes) -> bool:
        return self.is_open and (self._admit is None or self._run_callback("admit", self._admit, key))

    def handle(self, events: Sequence[Event]) -> list[Effect]:
        if self.has_stopped:
            return []
        now_ms = _now_ms()
        if isinstance(events[0], TimerFired):
            self.mesh.tick(now_ms)
        self._deliver(self.mesh.handle(events, now_ms, _wall_ms()))
        return self._collect_effects(now_ms)

    def flush(self, is_last: bool) -> list[Effect]:
        now_ms = _now_ms()
        self.mesh.sign_and_send(now_ms, _wall_ms())
        if is_last:
            self._confirming_since_ms = now_ms
            self.mesh.stop(now_ms)
        return self._collect_effects(now_ms)

    def on_queue_recovered(self, link: bytes) -> list[Effect]:
        self.mesh.broadcast.synchronise(link, _now_ms())
        return self._collect_effects(_now_ms())

    def on_resolved(self, seed: Address, hosts: Sequence[str]) -> None:
        if self.mesh.membership is not None:
            self.mesh.membership.on_resolved(seed, hosts)

    def on_stopped(self, error: Exception | None) -> None:
        if self.has_stopped:
            return
        if error is not None:
            self.failure = _to_node_error(error)
        self.is_open, self.has_stopped = False, True
        self.mesh.discard_queue()
        self._deliver(self.mesh.release_held())
        self.subscriptions.close(self.failure)
        for peer_inbox in self.peer_inboxes:
            peer_inbox.close(self.failure)
        self.changed.wake()

    def _deliver(self, messages: Iterable[Message]) -> None:
        missed, inboxes_of = 0, self.subscriptions.inboxes_of
        for message in messages:
            for inbox in inboxes_of(message.topic):
                missed += inbox.put(message, len(message.data))
                self.has_delivered = True
        if missed:
            self.mesh.counters.missed += missed
            self._warn("missed", f"a slow subscriber has missed messages ({self.mesh.counters.missed} so far)")

    def _report_peers(self) -> None:
        for event in self.mesh.peer_events:
            for inbox in self.peer_inboxes:
                inbox.put(event, 0)
        self.mesh.peer_events.clear()

    def _collect_effects(self, now_ms: int) -> list[Effect]:
        self.changed.wake()
        self._report_peers()
        effects = self.mesh.take_effects(now_ms)
        links, since_ms = self.mesh.links, self._confirming_since_ms
        if since_ms is not None and not self.mesh.draining.is_idle:
            self._confirming_since_ms = now_ms  # The wave has its own limits, and may end with a ping.
        elif since_ms is not None:
            deadline_ms = min(max(since_ms, links.last_progress_ms) + _CONFIRM_TIMEOUT_MS, since_ms + MAX_AGE_MS)
            if not links.unanswered_pings or now_ms > deadline_ms:
                for link in links.unanswered_pings:
                    key = link[:KEY_BYTES]
                    self._warn("", f"peer {key.hex()} has not confirmed the last messages, and may have lost some")
                links.unanswered_pings.clear()
                self._confirming_since_ms = None
                self.loop.notify(self.transport.mark_confirmed)
        return effects

    def _run_callback[T](self, name: str, callback: Callable[[T], object], argument: T) -> bool:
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
