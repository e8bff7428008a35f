"""Repairs the data that a node needs in order to start. It waits until some peer has a good copy.

Validators that start together may each lack a different block. So meanwhile each listens on its port, and answers the
others' queries for blocks and batches. Without a state it cannot tell who else may read them, and admits nobody else.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from p2pledger.engine.directory.config import ServerConfig, load_config
from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import CLIENT, OBSERVER, Event, Identity, Received
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.server.integrity.repair import NoGoodCopy, Repairer
from p2pledger.engine.server.integrity.repair_sources import RepairSources
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import Answer, Query, decode_message
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair

_BACKOFF_S: Final = Backoff(0.25, 8.0)
_REPORT_DELAY_S: Final = 5.0
"""The delay before a waiting repair is reported, since the peers may be starting too."""
_REPORT_INTERVAL_S: Final = 60.0
_HINT: Final = "Add a peer that has a good copy. Keep this directory: it may hold the last copy of other blocks"
NO_SNAPSHOT_HINT: Final = (
    "If the network cannot write a new snapshot without this node, stop it, move chain.db* to a safe place (never "
    "votes.db), and start it with an archive as a peer"
)


async def repair_at_start(
    config: ServerConfig,
    genesis: Genesis,
    keypair: Keypair,
    store: Store,
    journal: Journal,
    cause: NodeStopped,
    *,
    has_peers: bool,
    on_port: Callable[[int], None] | None = None,
) -> int:
    """Repair the store after a start has failed with ``cause``, and return the port that the node must keep.

    ``on_port`` gets the port as soon as the repair listens on it.

    Raises ``cause`` if nothing can be repaired, and DamagedStore if ``chain.db`` has to be rebuilt.
    """
    sources = RepairSources(config, genesis, keypair, journal)
    sources.addresses = partial(_read_peer_addresses, config)
    repairer = Repairer(genesis, store, sources, trio.from_thread.check_cancelled)
    found = ": ".join(filter(None, (cause.what, cause.why)))
    journal.write("warning", "repair_started", (("sentence", found),))
    port, failure = config.listen_port, None

    def on_listening(bound: int) -> None:
        nonlocal port
        port = bound
        journal.write("info", "repair_listening", (("host", config.listen_host), ("port", port)))
        if on_port is not None:
            on_port(port)

    async def repair() -> None:
        pause_s, tell_s = _BACKOFF_S.first, trio.current_time() + _REPORT_DELAY_S
        while True:
            try:
                async with sources.open_sessions():
                    return await trio.to_thread.run_sync(repairer.prepare_start)
            except NoGoodCopy as lack:
                if not has_peers:
                    raise NodeStopped(found, where=cause.where, hint=_HINT, code=cause.code) from None
                if trio.current_time() >= tell_s:
                    tell_s = trio.current_time() + _REPORT_INTERVAL_S
                    hint = f"{_HINT}. {NO_SNAPSHOT_HINT}" if cause.code == "no_snapshot" else _HINT
                    journal.write("error", "repair_waiting", (("sentence", f"{lack}. {hint}"),))
            await trio.sleep(pause_s)
            pause_s = _BACKOFF_S.after(pause_s)

    validators = await trio.to_thread.run_sync(_newest_validators, genesis, store)

    def is_trusted(key: bytes) -> bool:
        return key in validators and key in sources.addresses()

    async with trio.open_nursery() as nursery:
        if has_peers:
            nursery.start_soon(serve_from_store, config, genesis, keypair, store, is_trusted, on_listening)
        try:
            await repair()
        except P2PLedgerError as error:
            failure = error
        nursery.cancel_scope.cancel()
    if failure is not None or not repairer.changes:
        raise failure or cause
    journal.write("warning", "repaired", (("kind", "start"), ("rows", repairer.changes), ("sentence", found)))
    return port


def _read_peer_addresses(config: ServerConfig) -> dict[bytes, tuple[str, int]]:
    """Read the peers' addresses again, since the operator or the parent process may add some meanwhile."""
    with suppress(P2PLedgerError):
        return {**config.peer_addresses, **load_config(config.directory).peer_addresses}
    return dict(config.peer_addresses)


def _newest_validators(genesis: Genesis, store: Store) -> set[bytes]:
    """Return the keys of the last two epochs that the stored proofs reach."""
    if genesis.engine != "simplex":
        return {seat.key for seat in genesis.validator_set.members}
    chain = ValidatorChain(genesis)
    with suppress(DamagedStore, PeerFault):
        while data := store.validator_proof(chain.epoch + 1):
            chain.add_proof(ValidatorSetProof.decode(data))
    return {seat.key for epoch in (chain.epoch - 1, chain.epoch) for seat in chain[epoch].members}


async def serve_from_store(
    config: ServerConfig,
    genesis: Genesis,
    keypair: Keypair,
    store: Store,
    is_trusted: Callable[[bytes], bool],
    listening: Callable[[int], None],
) -> None:
    """Answer the queries of trusted keys until cancelled. ``listening`` is called with the port."""

    def admit(identity: Identity) -> tuple[str, str] | None:
        if identity.role == CLIENT and is_trusted(identity.node_key):
            return None
        return "repairing", "this node repairs its store before it starts; its log has the details"

    async def deliver(events: Sequence[Event]) -> None:
        for event in events:
            if isinstance(event, Received):
                try:
                    if not isinstance(query := decode_message(event.payload), Query):
                        raise PeerFault("this node accepts only queries until it has started", code="wrong_role")
                    sessions.send(event.session, answer_from_store(store, query).encode())
                except PeerFault as fault:
                    sessions.end(event.session, fault.code, str(fault))

    local = LocalIdentity(genesis.hash, keypair, OBSERVER, config.name)
    sessions = Sessions(local, NodeCertificate.fresh(), admit=admit, deliver=deliver, log=lambda *line: None)
    port = await sessions.listen(config.listen_host, config.listen_port)
    async with trio.open_nursery() as nursery:
        await nursery.start(sessions.run)
        listening(port)


def answer_from_store(store: Store, query: Query) -> Answer:
    """Answer the queries ``batch`` and ``block_parts`` from the store.

    Refuse ``block`` as damaged, so that the peer asks for the parts.
    """

    def read_or_empty(read: Callable[[], bytes | None]) -> bytes:
        with suppress(NodeStopped):
            return read() or b""
        return b""

    def read_finalisation(height: int) -> bytes | None:
        found = store.certificate(VoteKind.FINALISE, block=store.final_id(height) or b"")
        return None if found is None else found.data

    def read_receipt_codes(height: int) -> bytes | None:
        return None if (found := store.receipts(height)) is None else found.codes

    match query.kind, query.arguments:
        case "block_parts", (int(height),) if 0 < height < 2**62:
            parts = (
                read_or_empty(partial(read, height))
                for read in (store.final_block, read_finalisation, read_receipt_codes)
            )
            return Answer(query.request, "", tuple(parts))
        case "batch", (bytes(digest),) if len(digest) == 32 and (data := read_or_empty(partial(store.batch, digest))):
            return Answer(query.request, "", (data,))
    return Answer(query.request, DamagedStore.code, ("the node is repairing its own store, and has no undamaged copy",))
