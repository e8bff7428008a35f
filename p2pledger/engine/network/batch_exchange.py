"""Requests the missing batches that blocks name, and serves such requests of other nodes."""

from __future__ import annotations

from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.fetch import Fetcher
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.node.archive import read_if_intact
from p2pledger.primitives.chain.messages import BatchMessage, MissingBatches, WantBatches


class BatchExchange(PeerProtocol):
    """``fetcher`` holds the digests of the wanted batches, and chooses whom to ask."""

    def __init__(self, host: Host, fetcher: Fetcher) -> None:
        self._host, self._fetcher = host, fetcher

    @property
    def due_ms(self) -> int | None:
        return self._fetcher.next_due_ms

    def poll(self) -> None:
        self.is_idle = not self._fetcher
        if not self.is_idle:
            host = self._host
            # A node in doubt stops unless it gains on the clock, so one slow peer must not set its pace.
            max_wait_ms = host.genesis.parameters.slot_ms // 4 + 1 if host.node.has_heavier_rival else None
            for request in self._fetcher.due_requests(sorted(host.nodes), host.now_ms, max_wait_ms):
                host.nodes[request.peer].pacer.charge(len(request.items), host.now_ms)
                host.send(host.nodes[request.peer], WantBatches(request.items))

    def on_disconnect(self, session: PeerSession) -> None:
        self._fetcher.on_disconnect(session.key)

    def serve_batches(self, session: PeerSession, digests: tuple[bytes, ...]) -> None:
        host = self._host
        if not host.allow_request(session, len(digests)):
            return
        missing = []
        for digest in digests:
            data = read_if_intact(host.node.batch, digest)
            if data is None:
                missing.append(digest)
            else:
                host.send(session, BatchMessage(data), bulk=True)
        if missing:
            host.send(session, MissingBatches(tuple(missing)))
