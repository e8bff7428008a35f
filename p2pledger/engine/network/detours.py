"""Routes proposals and certificates around a cut link between two validators (Simplex, full mesh).

A validator that lacks a session with another would miss its proposals, and the certificates that it collects. It would
then be late for its own turns. So it names the unreachable validators to two peers, with the query ``detour``, and they
pass on each valid proposal and certificate from those. A query replaces the previous one, and lasts for the session.
If a peer refuses it, another one is asked instead. Without any helper, resends repair the loss, slowly.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.network.block_exchange import Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.request_numbers import REQUEST_NUMBERS
from p2pledger.engine.network.session import PeerSession
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.codec import Fields

DETOUR_QUERY: Final = "detour"
_REQUEST_ID: Final = REQUEST_NUMBERS[DETOUR_QUERY].start
_HELPERS: Final = 2
_MAX_SOURCES: Final = 64


class Detours(PeerProtocol):
    """Sends and answers the query ``detour``."""

    due_ms: int | None = None

    def __init__(self, host: Host) -> None:
        self._host = host
        self._requested: dict[bytes, tuple[bytes, ...]] = {}
        self._granted: dict[bytes, set[bytes]] = {}
        """By peer: the validators whose messages it wants from this node."""
        self._refusers: set[bytes] = set()
        self._engine: Simplex | None = None
        """The engine for which the requests are up to date; None after a change."""
        self._skipped: set[int] = set()

    def on_connect(self, session: PeerSession) -> None:
        self.on_disconnect(session)  # It may replace an open session.

    def on_disconnect(self, session: PeerSession) -> None:
        self._requested.pop(session.key, None)
        self._granted.pop(session.key, None)
        self._refusers.discard(session.key)
        self._engine = None

    def answer(self, session: PeerSession, query: Query) -> Answer:
        """Grant a validator's request. Raises PeerFault if it is malformed."""
        keys = Fields(query.arguments, what=DETOUR_QUERY, count=1).binaries("keys", most=_MAX_SOURCES)
        node = self._host.node
        self._granted.pop(session.key, None)
        if keys and node.is_validator(session.key):
            self._granted[session.key] = {key for key in keys if len(key) == len(session.key)}
        node.simplex.detours = self._granted
        return Answer(query.request, "", ())

    def try_handle_answer(self, session: PeerSession, answer: Answer) -> bool:
        if answer.request != _REQUEST_ID or _REQUEST_ID not in session.questions:
            return False
        session.questions.remove(_REQUEST_ID)
        if answer.code:
            self._refusers.add(session.key)
        self._engine = None
        return True

    def poll(self) -> None:
        host, engine = self._host, self._host.node.simplex
        # Waiting for work keeps a starting or idle network quiet.
        if (engine is self._engine and engine.leaders.skipped == self._skipped) or not engine.has_work:
            return
        self._engine, self._skipped, engine.detours = engine, engine.leaders.skipped, self._granted
        seat = engine.validators.signer_index(host.node.keypair.public_key)
        if seat is None:
            return
        keys = [member.key for member in engine.validators.members]
        slow = {keys[signer] for signer in self._skipped}
        others = keys[seat + 1 :] + keys[:seat]
        unreachable = tuple(key for key in others if key not in host.nodes)[:_MAX_SOURCES]
        peers = [host.nodes[key] for key in others if key in host.nodes and key not in self._refusers]
        for rank, session in enumerate(sorted(peers, key=lambda session: session.key in slow)):
            wanted = unreachable if rank < _HELPERS else ()
            if wanted != self._requested.get(session.key, ()) and _REQUEST_ID not in session.questions:
                session.questions.add(_REQUEST_ID)
                self._requested[session.key] = wanted
                host.send(session, Query(_REQUEST_ID, DETOUR_QUERY, (wanted,)))
