"""The addresses to which the application wants a node to stay connected, and when to dial them again. No I/O."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.gossip.links import Links
from p2pledger.engine.network.events import DialFailed
from p2pledger.engine.network.handshake import OLDEST_PEER_RELEASE, RELEASE_TOO_OLD
from p2pledger.primitives.backoff import Backoff

Address = tuple[str, int]
FAILURES_BEFORE_WARNING: Final = 4
"""The number of consecutive failed dials before a warning. Nodes that start together need a few attempts."""
FAILURE_REASONS: Final = {
    "not_admitted": "one of the two nodes does not admit the other's key",
    "wrong_network": "the node there belongs to another network",
    "own_key": "the address leads to this node itself",
    "duplicate_session": "the node there has another session with this node",
    RELEASE_TOO_OLD: f"the node there runs a release of p2pledger before {OLDEST_PEER_RELEASE}, and must be upgraded",
}
_BACKOFF_MS: Final = Backoff(100, 3_000)
_OWN_ADDRESS_BACKOFF_MS: Final = Backoff(100, 60_000)
_CROSSING_PAUSE_MS: Final = 1_000


@dataclass(slots=True)
class DialTarget:
    """An address to which the node stays connected. ``failure`` is the error code if the last dial attempt failed."""

    link: bytes = b""
    failure: str = ""
    failures: int = 0
    is_dialling: bool = False
    due_ms: int = 0


class FixedLinks:
    """Redials ``targets`` whenever their sessions end. ``own_link`` is this node's id on its peers' links."""

    def __init__(self, links: Links, own_link: bytes, warn: Callable[[str, str], None]) -> None:
        self._links = links
        self._own_link = own_link
        self._warn = warn
        self.targets: dict[Address, DialTarget] = {}

    def includes(self, link: bytes) -> bool:
        return any(target.link == link for target in self.targets.values())

    def poll(self, now_ms: int) -> list[Address]:
        """Return the addresses to dial now."""
        due = []
        for address, target in self.targets.items():
            if target.link not in self._links.sessions and not target.is_dialling and target.due_ms <= now_ms:
                target.is_dialling = True
                due.append(address)
        return due

    def on_dialled(self, address: Address, link: bytes, now_ms: int) -> bool:
        """Record a successful dial, and return whether the link is wanted."""
        if (target := self.targets.get(address)) is not None:
            target.link, target.failure, target.is_dialling = link, "", False
            target.due_ms, target.failures = now_ms + _BACKOFF_MS.first, 0
        return target is not None

    def on_dial_failed(self, event: DialFailed, now_ms: int) -> None:
        target = self.targets.get((event.host, event.port))
        if target is None:
            return
        # An address that leads to the node itself may be a balancer's, which leads elsewhere next time.
        backoff = _OWN_ADDRESS_BACKOFF_MS if event.code == "own_key" and self._links.sessions else _BACKOFF_MS
        target.failure, target.is_dialling = event.code, False
        target.due_ms = now_ms + backoff.nth(target.failures)
        target.failures += 1
        if event.code == "duplicate_session":
            # The peer has called too. Crossing calls may both fail, so the greater key then lets the other call first.
            target.link = event.key
            target.due_ms += _CROSSING_PAUSE_MS * (self._own_link > event.key)
        if target.failures == FAILURES_BEFORE_WARNING and event.key not in self._links.sessions:
            self._warn("", describe_failure(event))


def describe_failure(event: DialFailed) -> str:
    reason = f": {FAILURE_REASONS[event.code]}" if event.code in FAILURE_REASONS else ""
    return f"cannot connect to {event.host}:{event.port} ({event.code}{reason}); still trying"
