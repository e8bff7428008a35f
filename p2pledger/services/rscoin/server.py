"""A mintette on a socket. It uses the nodes' transport, with the scheme's identifier in place of the genesis.

Anybody may connect. Only the bank's key opens and seals periods, and a caller learns only its own key's notes. Requests
are handled one at a time, and a reply is sent only after its log entry is durable.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import OBSERVER, Identity
from p2pledger.engine.network.handshake import LocalIdentity, Refused
from p2pledger.engine.network.transport.callers import MAX_SESSIONS_PER_ADDRESS, Callers
from p2pledger.engine.network.transport.listening import open_listeners
from p2pledger.engine.network.transport.opening import CannotConnect, open_session
from p2pledger.engine.network.transport.sessions import MAX_HANDSHAKES, MAX_SESSIONS
from p2pledger.engine.server.observability.monitoring import Metrics, Probe, Status, serving_status
from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.rscoin import SHARD_SIZE, MintetteAddress
from p2pledger.services.rscoin.journal import Journal, locked
from p2pledger.services.rscoin.mintette import Answer, Mintette
from p2pledger.services.rscoin.protocol import (
    CHUNK_BYTES,
    Period,
    Refusal,
    Reply,
    Request,
    Verb,
    decoded,
    encoded,
    root_of,
    split_notes,
)

_OF_THE_BANK: Final = frozenset({Verb.LOAD, Verb.OPEN, Verb.SEAL})
_IDLE_S: Final = 60.0


class Service:
    """A mintette with its files, across periods. After an OSError it must not be used again."""

    def __init__(self, journal: Journal, scheme: bytes, bank_key: bytes, kind: type[Mintette] = Mintette) -> None:
        self._journal, self._scheme, self._kind = journal, scheme, kind
        self.bank_keys: Container[bytes] = (bank_key,)
        stored = journal.load()
        if stored and stored[0].scheme != scheme:
            raise InvalidInput("the folder belongs to a mintette of another money or network", code="wrong_scheme")
        self._mintette = stored and kind(journal.keypair, *stored)
        self._upload = bytearray()
        self._requests = self._refusals = 0

    async def check(self) -> Status:
        """Return the service's status. It is always ready, since the bank must reach it to open a period."""
        if (mintette := self._mintette) is None or mintette.is_sealed:
            return serving_status("it has no open period: the central bank must open or resume one")
        return serving_status("its period is full: the central bank must close it" if mintette.fullness >= 1 else "")

    def measure(self, metrics: Metrics) -> None:
        mintette = self._mintette
        metrics.add("mintette_period", "Number of its period, or 0.", mintette.period.number if mintette else 0)
        metrics.add("mintette_full_ratio", "Used share of the period's capacity.", mintette.fullness if mintette else 0)
        metrics.add("mintette_requests_total", "Requests answered.", self._requests)
        metrics.add("mintette_refusals_total", "Requests refused as a whole.", self._refusals)

    def respond(self, caller: bytes, payload: bytes) -> bytes:
        try:
            answer = self._answer(caller, decoded(Request, payload))
        except PeerFault:
            answer = Answer(Reply(Refusal.MALFORMED))
        if answer.entry:
            self._journal.append(answer.entry)
        self._requests += 1
        self._refusals += answer.reply.refusal is not None
        return encoded(answer.reply)

    def _answer(self, caller: bytes, request: Request) -> Answer:
        verb, mintette = request.verb, self._mintette
        if verb in _OF_THE_BANK and caller not in self.bank_keys:
            return Answer(Reply(Refusal.NOT_THE_BANK))
        if verb is Verb.LOAD:
            self._upload[min(request.offset, len(self._upload)) :] = request.data
            return Answer(Reply())
        if verb is Verb.OPEN:
            return Answer(Reply(self._open(decoded(Period, request.data))))
        if mintette is None or mintette.period.id != request.period:
            return Answer(Reply(Refusal.WRONG_PERIOD))
        if verb is Verb.VOTE:
            return mintette.vote(request.payments, request.receipts)
        if verb is Verb.COMMIT:
            return mintette.commit(request.payments, request.votes)
        return mintette.seal(request.offset) if verb is Verb.SEAL else mintette.notes_of(caller, request.offset)

    def _open(self, period: Period) -> Refusal | None:
        if self._mintette is not None and period.number <= self._mintette.period.number:
            return None if period == self._mintette.period else Refusal.WRONG_PERIOD
        shard = period.shard_by_key.get(self._journal.keypair.public_key)
        if period.scheme != self._scheme or shard is None or len(period.mintettes) != SHARD_SIZE * len(period.roots):
            return Refusal.WRONG_PERIOD
        notes, self._upload = split_notes(bytes(self._upload)), bytearray()
        if root_of(notes) != period.roots[shard]:
            return Refusal.NOTES_NEEDED
        self._journal.begin(period, notes)
        self._mintette = self._kind(self._journal.keypair, period, notes)
        return None


async def serve(
    folder: Path,
    scheme: bytes,
    bank_key: bytes,
    host: str,
    port: int,
    ready: Callable[[MintetteAddress], None],
    kind: type[Mintette] = Mintette,
    probe: Probe | None = None,
    bank_keys: Container[bytes] | None = None,
) -> None:
    """Run a mintette until it is cancelled. Raises StorageFailed if its disk fails.

    ``bank_keys`` replaces ``bank_key``. The caller may change it while the mintette runs.
    """
    with locked(folder, "a mintette"), closing(Journal(folder)) as journal:
        service, certificate = Service(journal, scheme, bank_key, kind), NodeCertificate.fresh()
        if bank_keys is not None:
            service.bank_keys = bank_keys
        local = LocalIdentity(scheme, journal.keypair, OBSERVER, "mintette")
        callers, sessions = Callers(MAX_SESSIONS_PER_ADDRESS, MAX_HANDSHAKES), set[trio.SocketStream]()
        failures: list[OSError] = []

        def admit(identity: Identity) -> tuple[str, str] | None:
            is_full = len(sessions) >= MAX_SESSIONS and identity.node_key not in service.bank_keys
            return ("busy", "the mintette has too many sessions") if is_full else None

        async def converse(raw: trio.SocketStream) -> None:
            with callers.track_connection(raw) as caller, ExitStack() as held:
                if caller.connections > caller.limit:
                    return
                await callers.begin_handshake(caller, held)
                try:
                    session = await open_session(raw, local, certificate, is_server=True, admit=admit)
                except PeerFault, Refused, CannotConnect:
                    return
                held.close()
                sessions.add(raw)
                held.callback(sessions.remove, raw)

                async def deliver(payloads: list[bytes]) -> None:
                    for payload in payloads:
                        await session.wait_queued_below(CHUNK_BYTES)
                        await trio.lowlevel.checkpoint()
                        if failures:
                            return
                        try:
                            session.send(service.respond(session.identity.node_key, payload))
                        except OSError as error:
                            failures.append(error)
                            nursery.cancel_scope.cancel()
                        idle.deadline = trio.current_time() + _IDLE_S

                with trio.move_on_after(_IDLE_S) as idle:
                    await session.run(deliver)

        try:
            listeners = await open_listeners(host, port)
        except OSError as error:
            why = error.strerror or str(error)
            raise InvalidInput("the mintette cannot listen", where=f"{host}:{port}", why=why, code="no_port") from None
        async with trio.open_nursery() as nursery:
            await nursery.start(trio.serve_listeners, converse, listeners)
            if probe is not None:
                probe.set_callbacks(service.check, service.measure)
            ready(MintetteAddress(journal.keypair.public_key, host, listeners[0].socket.getsockname()[1]))
        raise StorageFailed("the mintette cannot write its log", where=str(folder), why=str(failures[0]))
