"""Ends the sessions of parties that a vote, a key recovery or the closing of the network has excluded."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.effects import Identity
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession


class _AdmittingHost(Host, Protocol):
    is_introduced: Callable[[bytes], bool]

    @property
    def catching_up(self) -> bool: ...
    def admit(self, identity: Identity) -> tuple[str, str] | None: ...


class AccessReview(PeerProtocol):
    """Checks the admission of the open ``sessions`` again whenever a final block has changed who has access."""

    def __init__(
        self,
        host: _AdmittingHost,
        sessions: Mapping[int, PeerSession],
        disconnect: Callable[[PeerSession, str, str], None],
    ) -> None:
        self._host, self._node, self._sessions, self._disconnect = host, host.node, sessions, disconnect
        self._reviewed_height = -1
        self._reviewed_members = self._reviewed_rights = b"", 0
        """The roots of the members and of the read permissions at their last reviews, each with the epoch."""
        self._introduced: set[bytes] = set()
        """Keys that got a session through ``is_introduced``. They are checked once the state has caught up."""

    def on_connect(self, session: PeerSession) -> None:
        if self._host.is_introduced(session.key):
            self._introduced.add(session.key)

    def poll(self) -> None:
        host, node = self._host, self._node
        if self._reviewed_height == node.final_height:
            return
        self._reviewed_height = node.final_height
        for key in sorted(key for key in self._introduced if not host.is_introduced(key)):
            self._introduced.remove(key)
            if key in host.nodes:
                self._disconnect_excluded([host.nodes[key]])
        state, epoch = node.final_version, node.validators.epoch
        members, rights = node.application.access_roots(state)
        # The old state of a node that is catching up does not know newer members.
        if rights and self._reviewed_rights != (rights, epoch) and not host.catching_up:
            self._reviewed_rights = rights, epoch
            if node.application.is_closed(state):  # Some nodes may have lost the right to all blocks.
                self._disconnect_excluded(host.nodes.values())
        if members and self._reviewed_members != (members, epoch) and not host.catching_up:
            self._reviewed_members = members, epoch
            self._disconnect_excluded(self._sessions.values())

    def _disconnect_excluded(self, sessions: Iterable[PeerSession]) -> None:
        for session in list(sessions):
            if refusal := self._host.admit(session.identity):
                self._disconnect(session, *refusal)
