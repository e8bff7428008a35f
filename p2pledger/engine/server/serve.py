"""Runs one node from its directory: the store, snapshots, sockets and clock around one ``Peer``.

``serve`` opens the node's log first and closes it last, so the log shows how the node ended. ``OpenNode.run`` opens and
closes the sockets, and ``opened_node`` everything else. The simulator also uses ``opened_node``, with
``start_storage_tasks`` and ``start_due_snapshot``.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import trio

from p2pledger import core
from p2pledger.engine.application import Application, or_default
from p2pledger.engine.directory.config import (
    LOG_FILE,
    NEVER_VOTED_FILE,
    SNAPSHOTS_FOLDER,
    ServerConfig,
    load_genesis,
    load_keypair,
    load_network,
)
from p2pledger.engine.directory.contacts import Contacts
from p2pledger.engine.directory.restore_detection import (
    ORIGINAL_FILE,
    has_later_vote,
    note_later_vote,
    require_newest_votes,
    require_original,
)
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.effects import OBSERVER, VALIDATOR, Dial, Disconnect, Event, IndexListens, RulesRead, Send
from p2pledger.engine.network.handshake import LocalEnd
from p2pledger.engine.network.last_vote import LATER_VOTE_KNOWN
from p2pledger.engine.network.peer import INLINE_US, Peer
from p2pledger.engine.network.transport import Sessions
from p2pledger.engine.network.transport.opening import LogLine
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.server.addresses import Addresses
from p2pledger.engine.server.archive import StoreArchive, recovery_of
from p2pledger.engine.server.clock import Clock
from p2pledger.engine.server.driver import Driver
from p2pledger.engine.server.journal import Journal
from p2pledger.engine.server.monitoring import Probe
from p2pledger.engine.server.operator_services import Attendant
from p2pledger.engine.server.pruning import Pruner, in_background
from p2pledger.engine.server.readiness import Readiness
from p2pledger.engine.server.repair_sources import Sources
from p2pledger.engine.server.resources import processors
from p2pledger.engine.server.retention import RetainingArchive
from p2pledger.engine.server.rules_file import watch_rules_file
from p2pledger.engine.server.running import MakePeer, PeerFace, RunningServer, Stats
from p2pledger.engine.server.safety_stop import (
    STOP_HINT,
    record_stop,
    require_no_stop,
    require_not_ended,
    stop_in_force,
)
from p2pledger.engine.server.scrubbing import Scrubber
from p2pledger.engine.server.shaper import Shaper
from p2pledger.engine.server.snapshots import Schedule, SnapshotWriter, with_snapshot
from p2pledger.engine.server.startup_repair import repair_at_start
from p2pledger.engine.server.stored_blocks import StoredBlocks
from p2pledger.engine.server.timings import TimingsWriter
from p2pledger.engine.server.tracing import TRACE_FILE, Tracer, clock_us
from p2pledger.engine.server.validator_queries import with_contacts
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.engine.storage.damaged_rows import is_structural, want_rebuild, wanted_rebuild
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import remove_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.salvage import give_up_votes, is_in_votes, open_salvaging
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.errors import BadConfiguration, NodeStopped, P2PLedgerError, leaves
from p2pledger.primitives.keys import Keypair

if TYPE_CHECKING:
    from p2pledger.engine.server.signer_watch import WatchedSigner

__all__ = ["MakePeer", "PeerFace", "RunningServer", "Stats", "serve"]

_BEHIND_MS: Final = 1_000
"""How far the machine's clock may be behind the ledger before a warning is logged."""
_REPAIRABLE: Final = (DamagedStore.code, "missing_block", "missing_batch", "no_snapshot")
_POLL_S: Final = 0.01
_NOTE_VOTES_S: Final = 2.0


async def serve(
    config: ServerConfig,
    *,
    application: Application[Any] | None = None,
    make_peer: MakePeer | None = None,
    unix_time: Callable[[], float] | None = None,
    echo: LogLine | None = None,
    awaits_peers: bool = False,
    probe: Probe | None = None,
    task_status: trio.TaskStatus[RunningServer] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run a node until ``RunningServer.stop``, which ``task_status`` hands out as soon as it listens.

    Raises NodeStopped if it cannot continue safely, and BadConfiguration, DirectoryInUse and other errors of the store
    when it cannot start. They are written to the log of the node as well. ``echo`` gets each log line. ``application``
    is by default the securities market. Set ``awaits_peers`` if the peers are added to the configuration only after the
    node listens. A start that needs a repair then waits for them. ``probe`` gets its status.
    """
    log = config.directory / LOG_FILE
    try:
        journal = Journal(log, level=config.log_level)
    except OSError as refused:
        why = refused.strerror or str(refused)
        raise BadConfiguration("the log cannot be written", where=str(log), why=why) from None
    if echo is not None:
        journal.listeners.append(echo)
    try:
        clock = Clock() if unix_time is None else Clock(unix_time)
        probe = probe or Probe("node")
        opening = (with_contacts(config), journal, clock, or_default(application), make_peer)
        async with AsyncExitStack() as stack:
            if config.metrics:  # First, since a rebuild or a replay may be long, and the node is alive meanwhile.
                await _open_probe(config, probe, stack)
            node = await stack.enter_async_context(opened_node(*opening, awaits_peers=awaits_peers))
            stack.callback(probe.stop)
            # From here on the contacts change, and the attendant says whom to call.
            node = replace(node, config=replace(config, listen_port=node.config.listen_port))
            await node.run(stack.enter_context(closing(Poller())), probe, task_status)
    except BaseExceptionGroup as group:
        # Exactly one reason is an answer; anything else is a bug, and its traceback is kept.
        error = _only_reason(group)
        if error is None:
            if group.split(trio.Cancelled)[1] is not None:
                journal.crash(group)
            raise
        journal.write("critical", "stopped", (("code", error.code), ("sentence", str(error))))
        raise error from None
    except P2PLedgerError as error:
        journal.write("critical", "stopped", (("code", error.code), ("sentence", str(error))))
        raise
    except Exception as error:
        journal.crash(error)
        raise
    finally:
        journal.close()


async def _open_probe(config: ServerConfig, probe: Probe, stack: AsyncExitStack) -> None:
    from p2pledger.engine.server.endpoints import serving_probe  # Other nodes start sooner without HTTP.

    try:
        await stack.enter_async_context(serving_probe(config.metrics, probe))
    except P2PLedgerError:  # Name the cause if `node report-stop` or this very node has the port.
        require_no_stop(config.directory)
        DirectoryLock(config.directory, config.name).release()
        raise


def _only_reason(group: BaseExceptionGroup[BaseException]) -> P2PLedgerError | None:
    """Return a group's single P2PLedgerError, if all its other errors are cancellations."""
    causes = [leaf for leaf in leaves(group) if not isinstance(leaf, trio.Cancelled)]
    return causes[0] if len(causes) == 1 and isinstance(causes[0], P2PLedgerError) else None


@dataclass(frozen=True, slots=True)
class OpenNode:
    """The open resources of a running node."""

    config: ServerConfig
    application: Application[Any]
    journal: Journal
    clock: Clock
    genesis: Genesis
    keypair: Keypair
    shaper: Shaper
    store: Store
    archive: RetainingArchive
    pruner: Pruner
    scrubber: Scrubber
    peer: PeerFace
    snapshots: SnapshotWriter
    addresses: Addresses | None
    """The address book, if the node discovers its peers."""
    tracer: Tracer | None
    signer: WatchedSigner | None

    async def run(self, poller: Poller, probe: Probe, task_status: trio.TaskStatus[RunningServer]) -> None:
        """Listen, and step the peer until the node is stopped or halts. Then close the sessions."""
        journal, genesis, peer, tracer = self.journal, self.genesis, self.peer, self.tracer
        readiness, ready = Readiness(genesis, self.keypair.public_key, self._is_alone, self.config.degree), trio.Event()
        nursery: trio.Nursery
        attendant = None
        if isinstance(peer, Peer):
            attendant = Attendant(
                peer, self.config, journal, self.store, scrubber=self.scrubber, now_ms=self.clock.unix_ms()
            )

        def saw(event: Event) -> None:
            if not ready.is_set():
                readiness.saw(event)

        inline_us = peer.node.inline_us if isinstance(peer, Peer) else 0

        def after_steps() -> None:
            if inline_us and isinstance(peer, Peer):  # The jobs that the node runs itself delay checks too.
                peer.node.inline_us = min(inline_us, driver.inline_us)
            if not ready.is_set() and isinstance(peer, Peer):
                readiness.validators = peer.node.validators
            if not ready.is_set() and readiness.hears_enough and not peer.status().catching_up:
                ready.set()
                journal.write("info", "ready", (("height", peer.final_height),))
            self.start_due_snapshot(nursery)

        def send(effect: Send) -> None:
            sessions.send(effect.session, effect.payload, bulk=effect.bulk)

        def flush(session: int) -> None:
            sessions.flush(session)

        def disconnect(effect: Disconnect) -> None:
            sessions.end(effect.session, effect.code, effect.sentence)

        async def index_listens(port: int) -> None:
            await driver.deliver([IndexListens(port)])

        async def rules_read(signed: ActivateRules) -> None:
            await driver.deliver([RulesRead(signed)])

        def signer_returned() -> None:
            if isinstance(peer, Peer):
                peer.node.has_signer_returned = True
                driver.fire_timer()

        def dial(effect: Dial) -> None:
            sessions.dial(effect.host, effect.port)

        timings = TimingsWriter(self.config.directory, self.clock.unix_ms)

        def hold_and_time(records: Sequence[Record]) -> None:
            self.archive.hold(records)
            timings.note(records)

        driver = Driver(
            peer,
            clock=self.clock,
            commit=self.store.append,
            send=send,
            disconnect=disconnect,
            log=journal.write,
            handed_over=hold_and_time if self.config.index else self.archive.hold,
            stored=self.archive.release,
            saw=saw,
            mark=(lambda mark, event: None) if tracer is None else tracer.note,
            dial=dial,
            after_steps=after_steps,
            workers=min(self.config.workers, processors()),
            poller=poller,
            flush=flush,
        )
        sessions = Sessions(
            LocalEnd(genesis.hash, self.keypair, VALIDATOR if self._may_produce else OBSERVER, self.config.name),
            NodeCertificate.fresh(),
            admit=peer.admit,
            deliver=driver.deliver,
            log=journal.write,
            clock_us=None if tracer is None else clock_us,
            queue_limit_bytes=self.config.session_queue_bytes,
            max_sessions=self.config.max_sessions,
            max_sessions_per_address=self.config.max_sessions_per_address,
        )
        sessions.poll_with(poller, driver.take)
        if self.shaper.is_needed:
            sessions.shape(self.shaper.link_of)
            sessions.shun(self.shaper.cut_off)
        port = await sessions.listen(self.config.listen_host, self.config.listen_port)
        if self.config.index:
            await index_listens(0)  # Before anybody can ask: it is starting.
        async with trio.open_nursery() as nursery:
            if self.addresses is not None:
                self.addresses.discovery.port = port
                nursery.start_soon(self.addresses.run)
            try:
                await nursery.start(sessions.run)
                nursery.start_soon(self._transfer, driver)
                self.start_storage_tasks(nursery)
                if self.signer is not None:
                    nursery.start_soon(self.signer.watch, signer_returned)
                sessions.set_peers(self.config.peer_addresses)
                nursery.start_soon(
                    watch_rules_file, self.config.directory, genesis.network_id, rules_read, journal.write
                )
                if self.config.index:
                    directory, blocks = self.config.directory, StoredBlocks(self.store, driver)
                    nursery.start_soon(self.application.keep_index, directory, index_listens, journal.write, blocks)
                journal.write("info", "listening", (("host", self.config.listen_host), ("port", port)))
                votes = self._may_produce and self.store.may_vote
                running = RunningServer(port, votes, peer, sessions, driver, ready, self.clock, self.shaper)
                running.may_vote = self.store.may_vote and not self.config.read_only
                if (sources := self.scrubber.sources) is not None:
                    first = sources.addresses()
                    sources.addresses = lambda: running.peer_addresses or first
                if attendant is not None:
                    await attendant.start(nursery, running, probe)
                task_status.started(running)
                await driver.run()
            except NodeStopped as stop:
                record_stop(self.config.directory, stop.code, str(stop))
                if stop_in_force(self.config.directory):
                    stop.hint = stop.hint or STOP_HINT
                raise
            finally:
                # Hang up politely also when the node has to stop: the last words of others may depend on it.
                with trio.CancelScope(shield=True):
                    await sessions.stop()
            nursery.cancel_scope.cancel()

    def start_storage_tasks(self, nursery: trio.Nursery) -> None:
        """Start the tasks that need no sockets."""
        nursery.start_soon(self._rebuild_turns_when_wanted)
        nursery.start_soon(self.scrubber.run, self.journal)
        if self.store.knows_votes and not self.config.read_only:
            nursery.start_soon(self._note_votes)
        if self.config.keep_blocks and self.store.anchor_height:
            self.snapshots.is_writing = True
            nursery.start_soon(self._prune_after_start)

    def start_due_snapshot(self, nursery: trio.Nursery) -> None:
        """Start writing a snapshot if one is due. Call it after the peer's steps."""
        if self.snapshots.is_due(self.peer):
            nursery.start_soon(self.snapshots.write, self.peer, self._prune, self._stored)

    async def _transfer(self, driver: Driver) -> None:
        """Move the record log into the databases until the store closes. If that fails, ``stop_log`` reports why."""
        with suppress(P2PLedgerError):
            own_thread = trio.CapacityLimiter(1)
            await trio.to_thread.run_sync(self.store.keep_transferring, abandon_on_cancel=True, limiter=own_thread)
        driver.stop()

    async def _note_votes(self) -> None:
        """Record the progress of the vote log, so that a copy from earlier in this run is recognised after a crash."""
        while (self.config.directory / ORIGINAL_FILE).exists():
            await trio.sleep(_NOTE_VOTES_S)
            with suppress(OSError, P2PLedgerError):  # The vote log's own writes report a failing disk.
                await trio.to_thread.run_sync(
                    lambda: require_newest_votes(self.config.directory, self.store.voted_view())
                )

    async def _stored(self, height: int) -> None:
        """Wait until the final block at this height is stored in ``chain.db``."""
        while self.store.final_height < height:
            await trio.sleep(_POLL_S)
            with suppress(P2PLedgerError):
                await trio.to_thread.run_sync(self.store.transfer)

    async def _prune(self) -> None:
        self.archive.close_snapshots()
        if self.pruner.damaged_anchor:
            await in_background(self.pruner.replace_anchor, self.store, self.journal)
        if self.config.keep_blocks:
            await in_background(self.pruner.prune, self.store, self.journal)

    async def _prune_after_start(self) -> None:
        await self._prune()
        self.snapshots.is_writing = False

    async def _rebuild_turns_when_wanted(self) -> None:
        while True:
            await self.archive.turns_wanted.wait()
            self.archive.turns_wanted = trio.Event()
            await in_background(self.pruner.rebuild_turns, self.store, self.journal)

    @property
    def _may_produce(self) -> bool:
        """Whether the genesis lets this node produce blocks: as a validator, a staker, or a miner
        in a public network.
        """
        if self.config.read_only:
            return False
        key, genesis = self.keypair.public_key, self.genesis
        if genesis.validator_set.signer_of(key) is not None or any(stake.key == key for stake in genesis.stakes):
            return True
        return genesis.profile == "public" and genesis.engine == "pow"

    @property
    def _is_alone(self) -> bool:
        """Whether this node is the only validator, and has no peers or seeds to dial."""
        is_only = len(self.genesis.validators) == 1
        is_called = bool(self.config.peers or self.config.seeds)
        return is_only and not is_called and self.genesis.validator_set.signer_of(self.keypair.public_key) == 0


@asynccontextmanager
async def opened_node(
    config: ServerConfig,
    journal: Journal,
    clock: Clock,
    application: Application[Any],
    make_peer: MakePeer | None,
    *,
    awaits_peers: bool = False,
) -> AsyncIterator[OpenNode]:
    """Open the node in a directory, and restore its final state. Damage is repaired on the way."""
    opening = partial(_opened_node, config, journal, clock, application, make_peer, awaits_peers)
    async with AsyncExitStack() as stack:
        try:
            node = await stack.enter_async_context(opening())
        except DamagedStore as error:  # Opening a large file does not check its pages.
            if is_in_votes(error):
                note = give_up_votes(config.directory, config.name, error)
                journal.write("warning", "store_note", (("sentence", note),))
            elif not is_structural(error) or not wanted_rebuild(config.directory):
                raise
            node = await stack.enter_async_context(opening())
        yield node


@asynccontextmanager
async def _opened_node(
    config: ServerConfig,
    journal: Journal,
    clock: Clock,
    application: Application[Any],
    make_peer: MakePeer | None,
    awaits_peers: bool,
) -> AsyncIterator[OpenNode]:
    require_no_stop(config.directory)
    genesis, keypair = load_genesis(config.directory), load_keypair(config.directory)
    if keypair.is_external and genesis.engine == "dpos":
        why = "a delegate derives its secrets from the seed of its key"
        raise BadConfiguration("a dpos node cannot use an external signer", why=why, hint="Use an encrypted key file")
    if not keypair.is_external:
        keypair.unlock()
    if genesis.engine == "simplex":
        clock.keep_steady()
    contacts = Contacts.load(config.directory) or Contacts()
    shaper = Shaper(load_network(config), genesis, config.name, contacts.by_key.values())
    who = (("name", config.name), ("key", keypair.public_key.hex()), ("network", genesis.network_id.hex()))
    journal.write("info", "starting", (*who, ("core", core.description())))
    async with AsyncExitStack() as opened:
        opened.push_async_callback(stop_signers, [keypair])
        has_peers = bool(config.peers or config.seeds) or (awaits_peers and len(genesis.validators) > 1)
        store = await opened.enter_async_context(_opened_store(config, genesis, keypair, journal, has_peers))
        signer, unwatched = None, keypair  # Until the node runs, nothing would end an absence of a watched signer.
        if keypair.is_external:
            from p2pledger.engine.server.signer_watch import WatchedSigner  # Other starts do not need it.

            keypair = signer = WatchedSigner(keypair, config.directory, genesis.network_id, journal.write)
            await signer.start(needs_session=config.from_snapshot and not store.final_height)
        snapshots = Snapshots(config.directory / SNAPSHOTS_FOLDER, network_id=genesis.network_id)
        snapshots.anchor_height = store.anchor_height
        archive = RetainingArchive(store, snapshots)
        pruner = Pruner(config, genesis, store, snapshots, trio.from_thread.check_cancelled, application)
        if config.from_snapshot and not store.final_height:
            from p2pledger.engine.server.state_sync import StateSync  # Other starts do not need it.

            await StateSync(config, genesis, unwatched, store, snapshots, journal).run()
        if config.keep_blocks:
            if not store.anchor_height:  # Later starts do not wait for it.
                await in_background(pruner.prune, store, journal)
            await in_background(store.allow_shrinking, store, journal)
        pruner.is_paced = True
        addresses = None if config.seeds is None else Addresses(config, journal, bans=genesis.profile == "public")

        def recover(recovery: Recovery) -> PeerFace:
            if config.read_only:
                recovery = replace(recovery, may_vote=False)
            if make_peer is not None:
                return make_peer(genesis, keypair, config.name, archive, recovery)
            return Peer(
                genesis,
                keypair,
                name=config.name,
                archive=archive,
                recovery=recovery,
                traces=config.trace,
                degree=config.degree,
                inline_us=INLINE_US,
                voted_view=store.voted_view(),
                serves_parties=config.serves_parties,
                application=application,
                discovery=None if addresses is None else addresses.discovery,
            )

        def replayed() -> tuple[PeerFace, Schedule]:
            store.review_votes()
            recovery = with_snapshot(store, snapshots, recovery_of(store), journal)
            schedule = Schedule(since_s=time.process_time())  # The replay counts as work since the last snapshot.
            return recover(recovery), schedule

        while True:
            try:
                peer, schedule = await trio.to_thread.run_sync(replayed)
                break
            except NodeStopped as error:
                if error.code not in _REPAIRABLE or is_structural(error) or is_in_votes(error):
                    raise
                cause = NodeStopped(error.what, where=error.where, why=error.why, hint=error.hint, code=error.code)
            port = await repair_at_start(config, genesis, unwatched, store, journal, cause, has_peers=has_peers)
            config = replace(config, listen_port=port)
        if store.is_below_pruned_votes():
            sentence = (
                "chain.db is older than the pruned vote log: this node observes. Restart it once it has caught up"
            )
            journal.write("warning", "store_note", (("sentence", sentence),))
        await trio.to_thread.run_sync(store.start_log)
        _go_on_from_ledger(clock, archive, peer.final_height, journal)
        writer = SnapshotWriter.after_newest(snapshots, config.snapshot_every, peer.final_height, journal)
        writer.schedule = schedule

        def replace_snapshot(height: int) -> None:
            writer.is_wanted = True
            if height == store.anchor_height:
                pruner.damaged_anchor = height

        scrubber = Scrubber(genesis, store, Sources(config, genesis, keypair, journal), replace_snapshot)
        archive.report, pruner.report = scrubber.report_now, scrubber.report
        tracer = _tracer(config, keypair) if config.trace else None
        try:
            yield OpenNode(
                config,
                application,
                journal,
                clock,
                genesis,
                keypair,
                shaper,
                store,
                archive,
                pruner,
                scrubber,
                peer,
                writer,
                addresses,
                tracer,
                signer,
            )
        finally:
            archive.close_snapshots(idle_s=0)
            if addresses is not None:
                addresses.close()
            if tracer is not None:
                tracer.close()


@asynccontextmanager
async def _opened_store(
    config: ServerConfig, genesis: Genesis, keypair: Keypair, journal: Journal, has_peers: bool
) -> AsyncIterator[Store]:
    never_voted = config.directory / NEVER_VOTED_FILE
    store = await trio.to_thread.run_sync(
        partial(
            open_salvaging,
            config.directory,
            network_id=genesis.network_id,
            node_key=keypair.public_key,
            name=config.name,
            fresh=never_voted.exists(),
            has_peers=has_peers,
        )
    )
    try:
        require_not_ended(config.directory, genesis)
        # From here on the vote log itself remembers; a declaration that outlived it would be a lie one day.
        await trio.to_thread.run_sync(remove_durably, never_voted)
        if store.knows_votes and not config.read_only:
            require_original(config.directory)
            require_newest_votes(config.directory, store.voted_view())
        _watch_for_later_vote(store, keypair.public_key, journal)
        for note in store.notes:
            journal.write("warning", "store_note", (("sentence", note),))
        yield store
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(store.stop_log)
        if store.knows_votes and not config.read_only:
            require_newest_votes(config.directory, store.voted_view())
    except BaseException as error:
        for cause in leaves(error):
            if is_structural(cause):
                want_rebuild(config.directory, str(getattr(cause, "why", "")))
        raise
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(store.close)
        journal.write("info", "ended")


def _watch_for_later_vote(store: Store, key: bytes, journal: Journal) -> None:
    """Treat the vote log as lost once a peer has shown a vote that it lacks, in this run or an earlier one."""

    def heard(level: str, event: str, fields: object) -> None:
        if event == LATER_VOTE_KNOWN:
            store.may_vote = store.knows_votes = False
            with suppress(OSError):  # The node asks again at its next start.
                note_later_vote(store.directory, key)

    if has_later_vote(store.directory, key):
        store.may_vote = store.knows_votes = False
        sentence = "A peer has shown a vote that the vote log lacks: this node observes until it has a new key"
        journal.write("warning", "store_note", (("sentence", sentence),))
    journal.listeners.append(heard)


def _go_on_from_ledger(clock: Clock, archive: StoreArchive, height: int, journal: Journal) -> None:
    """Warn if the newest final block is ahead of the machine's clock. Ledger time goes on from that block."""
    data = archive.final_block(height)
    if data is None:
        return
    behind_ms = clock.reach(Block.decode(data).header.time_ms)
    if behind_ms > _BEHIND_MS:
        sentence = (
            f"The machine's clock is {behind_ms / 1_000:.1f} s behind the newest final block: this node goes on from "
            "the time of that block, at half speed until the machine's time has caught up"
        )
        journal.write("warning", "clock_behind_ledger", (("sentence", sentence), ("behind_ms", round(behind_ms))))


def _tracer(config: ServerConfig, keypair: Keypair) -> Tracer:
    path = config.directory / TRACE_FILE
    try:
        return Tracer(path, config.name, keypair.public_key)
    except OSError as refused:
        why = refused.strerror or str(refused)
        raise BadConfiguration("the trace cannot be written", where=str(path), why=why) from None
