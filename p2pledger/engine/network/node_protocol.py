"""Runs the ``Node`` as one of its peer's protocols."""

from __future__ import annotations

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.chain.messages import BatchMessage, CertificateMessage, VoteMessage


class NodeProtocol(PeerProtocol):
    """Lets the node make progress, and sends each new peer the consensus messages that it may have missed."""

    def __init__(self, host: Host) -> None:
        self._host, self._node = host, host.node

    @property
    def due_ms(self) -> int | None:
        return self._node.next_timer_ms

    def poll(self) -> None:
        self._host.apply_effects(self._node.make_progress(self._host.now_ms))

    def on_connect(self, session: PeerSession) -> None:
        host, node = self._host, self._node
        for certificate in node.newest_certificates():
            host.send(session, CertificateMessage(certificate.encode()))
        if (vote := node.vote_for_new_peer()) is not None:
            host.send(session, VoteMessage(vote.encode()))
        for held in node.pool.open.values():
            if held.columns.maker == node.keypair.public_key:
                host.send(session, BatchMessage(held.data), bulk=True)
