"""Ends the sessions that would no longer be admitted, after a change of members, keys or read rights.

Nodes are checked at once. After a change of keys, clients are checked a little later: one that has replaced its own key
still gets its outcomes, and a run of blocks that open accounts costs one review. Read rights need no review, since each
answer takes them from the newest state.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final, Protocol

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.events import VALIDATOR, Identity
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession

_CLIENT_DELAY_MS: Final = 2_000


class _AdmittingHost(Host, Protocol):
    is_introduced: Callable[[bytes], bool]

    @property
    def catching_up(self) -> bool: ...
    def admit(self, identity: Identity) -> tuple[str, str] | None: ...


class AccessReview(PeerProtocol):
    """Checks the admission of the open ``sessions`` again whenever a final block has changed who has access."""

    due_ms: int | None = None
    """When to check the clients."""

    def __init__(
        self,
        host: _AdmittingHost,
        sessions: Mapping[int, PeerSession],
        disconnect: Callable[[PeerSession, str, str], None],
    ) -> None:
        self._host, self._node, self._sessions, self._disconnect = host, host.node, sessions, disconnect
        self._reviewed_height = -1
        self._reviewed = b"", b"", 0
        """The application's access roots and the epoch at the last review."""
        self._are_validators_due = False
        self._introduced: set[bytes] = set()
        """Keys that got a session through ``is_introduced``. They are checked once the state has caught up."""

    def on_connect(self, session: PeerSession) -> None:
        if self._host.is_introduced(session.key):
            self._introduced.add(session.key)

    def poll(self) -> None:
        host = self._host
        if self._reviewed_height != self._node.final_height:
            self._on_final_block()
        if self.due_ms is not None and self.due_ms <= host.now_ms:
            self.due_ms = None
            self._disconnect_excluded(each for each in self._sessions.values() if each.is_client)
        # A node that is catching up needs its validators, and its old state may not know that they have returned.
        if self._are_validators_due and not host.catching_up:
            self._are_validators_due = False
            self._disconnect_excluded(each for each in host.nodes.values() if each.identity.role == VALIDATOR)

    def _on_final_block(self) -> None:
        host, node = self._host, self._node
        self._reviewed_height = node.final_height
        for key in sorted(self._introduced):
            if not host.is_introduced(key):
                self._introduced.remove(key)
                if key in host.nodes:
                    self._disconnect_excluded([host.nodes[key]])
        (members, rights), epoch = node.application.access_roots(node.final_version), node.validators.epoch
        before, self._reviewed = self._reviewed, (members, rights, epoch)
        if before == self._reviewed:
            return
        self._disconnect_excluded(each for each in host.nodes.values() if each.identity.role != VALIDATOR)
        self._are_validators_due |= bool(members) or node.application.is_closed(node.final_version)
        if (before[0], before[2]) != (members, epoch):
            self.due_ms = host.now_ms
        elif self.due_ms is None and len(self._sessions) > len(host.nodes):
            self.due_ms = host.now_ms + _CLIENT_DELAY_MS

    def _disconnect_excluded(self, sessions: Iterable[PeerSession]) -> None:
        for session in list(sessions):
            if refusal := self._host.admit(session.identity):
                self._disconnect(session, *refusal)
