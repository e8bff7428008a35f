"""The interface of the protocols that a ``Peer`` runs, such as block exchange, batch fetching and discovery.

To add one, subclass ``PeerProtocol``, put it in the list in ``Peer.__init__``, and route its messages to it in
``Peer._on_node_message``. It reaches the node and the sessions through ``Host`` (``block_exchange.py``).

A new message also needs an entry in ``_MESSAGE_TYPES`` (``primitives/chain/messages.py``), and a new version in
``WIRE_VERSIONS`` (``events.py``). Send it only if ``session.identity.wire_version`` has it: a node of the previous
release ends the session on an unknown message.
"""

from __future__ import annotations

from typing import Protocol

from p2pledger.engine.network.session import PeerSession


class PeerProtocol(Protocol):
    """One protocol of a peer. By default it has no timer, and each method does nothing."""

    is_idle: bool = False
    """Whether the protocol has neither work nor a timer. The peer then skips it, until it clears this flag."""

    @property
    def due_ms(self) -> int | None:
        """When ``poll`` has to be called even if no event arrives. The peer reads it after each poll."""
        return None

    def poll(self) -> None:
        """Do the work that follows from the state and the time. The peer calls it after each group of events.

        Votes, batches, submissions and queries are too frequent for that. A protocol that gets work or a new ``due_ms``
        from one of them sets ``is_dirty`` on its host.
        """
        return

    def on_connect(self, session: PeerSession) -> None:
        """Handle a new session with another node."""
        return

    def on_disconnect(self, session: PeerSession) -> None:
        """Handle the end of a session with another node."""
        return
