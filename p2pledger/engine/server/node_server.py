"""Runs an open node: connects its peer to the sockets and the store, and starts its background tasks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from time import monotonic
from typing import Final

import trio

from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import (
    OBSERVER,
    VALIDATOR,
    Event,
    IndexListens,
    InlineBudgetSet,
    PortBound,
    QueryGateSet,
    RulesRead,
    SignerAvailable,
    SpareCoresSet,
)
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.opening import Address
from p2pledger.engine.network.transport.poller import Poller
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.server.feed.stored_blocks import StoredBlockSignal
from p2pledger.engine.server.loop.driver import Driver
from p2pledger.engine.server.loop.resources import processor_count
from p2pledger.engine.server.loop.spare_cores import SpareCores
from p2pledger.engine.server.observability.monitoring import Probe
from p2pledger.engine.server.observability.operator_services import OperatorServices
from p2pledger.engine.server.observability.readiness import Readiness
from p2pledger.engine.server.observability.timings import TimingsWriter
from p2pledger.engine.server.opened_node import OpenNode
from p2pledger.engine.server.rules_file import watch_rules_file
from p2pledger.engine.server.running import RunningServer, as_standard_peer
from p2pledger.engine.server.safety_stop import (
    STOP_HINT,
    record_stop,
    stop_in_force,
)
from p2pledger.engine.server.tracing import clock_us
from p2pledger.primitives.chain.activation import ActivateRules
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError

_FILE_CHECK_INTERVAL_S: Final = 1.0


class NodeServer:
    """One run of a node, from listening until its sessions are closed."""

    _nursery: trio.Nursery
    _running: RunningServer

    def __init__(self, node: OpenNode, poller: Poller) -> None:
        config, journal, tracer = node.config, node.journal, node.tracer
        self._node = node
        self._peer = peer = as_standard_peer(node.peer)
        self._readiness = Readiness(node.genesis, node.keypair.public_key, _is_alone(node), config.degree)
        self._ready = trio.Event()
        self._is_starting = True
        self._writes_polled_at = (-1, 0)
        self._operator_services = None
        if peer is not None:
            self._operator_services = OperatorServices(
                peer,
                config,
                journal,
                node.store,
                scrubber=node.scrubber,
                now_ms=node.clock.unix_ms(),
                latencies=node.latencies,
                states=node.checkpoints.states,
            )
            self._max_inline_us = peer.node.inline_us
            self._epoch = peer.node.validators.epoch
        self._timings = TimingsWriter(config.directory, node.clock.unix_ms)
        self._sessions = Sessions(
            LocalIdentity(node.genesis.hash, node.keypair, VALIDATOR if _may_produce(node) else OBSERVER, config.name),
            NodeCertificate.fresh(),
            admit=node.peer.admit,
            guest_of=getattr(node.peer, "guest_of", lambda identity: b""),  # A peer from ``make_peer`` may lack it.
            deliver=lambda events: self._driver.deliver(events),
            log=journal.write,
            clock_us=None if tracer is None else clock_us,
            queue_limit_bytes=config.session_queue_bytes,
            max_sessions=config.max_sessions,
            max_sessions_per_address=config.max_sessions_per_address,
        )
        self._driver: Driver = Driver(
            node.peer,
            clock=node.clock,
            commit=node.latencies.disk_sync.timed(node.store.append),
            send=lambda effect: self._sessions.send(effect.session, effect.payload, bulk=effect.bulk),
            flush=self._sessions.flush,
            dial=lambda effect: self._sessions.dial(effect.host, effect.port),
            disconnect=lambda effect: self._sessions.end(effect.session, effect.code, effect.sentence),
            log=journal.write,
            handed_over=self._hold_and_time_records if config.index else node.archive.add_pending,
            stored=node.archive.mark_durable,
            saw=self._after_event,
            mark=(lambda mark, event: None) if tracer is None else tracer.record_mark,
            after_steps=self._after_steps,
            workers=min(config.workers, processor_count()),
            poller=poller,
        )
        if peer is not None:
            self._driver.holds_submissions = lambda: peer.node.holds_submissions
            gate = self._driver.query_gate
            peer.configure(QueryGateSet(gate.give_way, gate.thread_cpu_s))
        self._spare_cores = SpareCores(processor_count(), self._on_spare_cores)
        self._on_spare_cores(self._spare_cores.count)
        self._share_cores(config.peer_addresses)
        self._sessions.poll_with(poller, self._driver.enqueue_frames)
        if node.shaper.is_needed:
            self._sessions.shape_links(node.shaper.link_of)
            self._sessions.set_banned(node.shaper.cut_off_keys)

    async def run(self, probe: Probe, task_status: trio.TaskStatus[RunningServer]) -> None:
        """Listen, and step the peer until the node is stopped or halts. Then close the sessions."""
        config = self._node.config
        port = await self._sessions.listen(config.listen_host, config.listen_port)
        if self._peer is not None and self._node.addresses is not None:
            self._peer.configure(PortBound(port))
        if config.index:
            await self._on_index_port(0)  # The index counts as starting before any client can ask for it.
        async with trio.open_nursery() as self._nursery:
            try:
                await self._start_tasks(port)
                self._node.journal.write("info", "listening", (("host", config.listen_host), ("port", port)))
                self._running = self._create_handle(port)
                if self._operator_services is not None:
                    await self._operator_services.start(self._nursery, self._running, probe)
                task_status.started(self._running)
                await self._driver.run()
            except NodeStopped as stop:
                record_stop(config.directory, stop.code, str(stop))
                if stop_in_force(config.directory):
                    stop.hint = stop.hint or STOP_HINT
                raise
            finally:
                # Even a node that halts sends its queued frames, which the others may need.
                with trio.CancelScope(shield=True):
                    await self._sessions.stop()
            self._nursery.cancel_scope.cancel()

    async def _start_tasks(self, port: int) -> None:
        node, nursery = self._node, self._nursery
        directory, log = node.config.directory, node.journal.write
        if node.addresses is not None:
            nursery.start_soon(node.addresses.run)
        await nursery.start(self._sessions.run)
        nursery.start_soon(self._transfer_record_log)
        nursery.start_soon(self._watch_files)
        nursery.start_soon(self._spare_cores.run)
        node.start_storage_tasks(nursery)
        if node.signer is not None:
            nursery.start_soon(node.signer.watch, self._on_signer_available)
        self._sessions.set_peers(node.config.peer_addresses)
        nursery.start_soon(watch_rules_file, directory, node.genesis.network_id, self._on_rules_file, log)
        if node.feed is not None:
            blocks = StoredBlockSignal(node.store, self._driver, node.feed, port)
            nursery.start_soon(node.application.keep_index, directory, self._on_index_port, log, blocks)

    def _create_handle(self, port: int) -> RunningServer:
        node = self._node
        votes = _may_produce(node) and node.store.may_vote
        running = RunningServer(
            port, votes, node.peer, self._sessions, self._driver, self._ready, node.clock, node.shaper
        )
        running.on_peers = self._share_cores
        running.may_vote = node.store.may_vote and not node.config.read_only
        if (sources := node.scrubber.sources) is not None:
            configured = sources.addresses()
            sources.addresses = lambda: running.peer_addresses or configured
        return running

    def _share_cores(self, addresses: Mapping[bytes, Address]) -> None:
        own_key = self._node.keypair.public_key
        self._spare_cores.set_peer_hosts(host for key, (host, _) in addresses.items() if key != own_key)

    def _on_spare_cores(self, count: int) -> None:
        self._driver.shares_core = not count and self._node.genesis.engine == "simplex"
        if self._peer is not None:
            self._peer.configure(SpareCoresSet(count))

    async def _transfer_record_log(self) -> None:
        """Move the record log into the databases until the store closes. If that fails, ``stop_log`` reports why."""
        with suppress(P2PLedgerError):
            own_thread = trio.CapacityLimiter(1)
            await trio.to_thread.run_sync(
                self._node.store.run_transfer_loop, abandon_on_cancel=True, limiter=own_thread
            )
        self._driver.stop()

    async def _watch_files(self) -> None:
        """Stop the node if a file of its store is deleted or replaced. ``stop_log`` reports which."""
        with suppress(P2PLedgerError):
            while True:
                await trio.sleep(_FILE_CHECK_INTERVAL_S)
                await trio.to_thread.run_sync(self._node.store.require_files)
                await trio.to_thread.run_sync(self._node.checkpoints.states.require_files)
                if self._peer is not None:
                    self._peer.final_version.root()  # It raises if a handshake or a scrape has met a damaged page.
        self._driver.stop()

    async def _on_index_port(self, port: int) -> None:
        await self._driver.deliver([IndexListens(port)])

    async def _on_rules_file(self, signed: ActivateRules) -> None:
        await self._driver.deliver([RulesRead(signed)])

    def _on_signer_available(self) -> None:
        if self._peer is not None:
            self._driver.deliver_first(SignerAvailable())

    def _hold_and_time_records(self, records: Sequence[Record]) -> None:
        self._node.archive.add_pending(records)
        self._timings.record_times(records)

    def _after_event(self, event: Event) -> None:
        if self._is_starting:
            self._readiness.on_event(event)

    def _after_steps(self) -> None:
        """Act on the peer's new state, once for each wake-up of the driver."""
        node, peer = self._node, self._peer
        # The schedules read the CPU clock, a slow system call. Once for each block and tenth of a second is enough.
        moment = node.peer.final_height, int(10 * monotonic())
        node.after_steps(self._nursery, polls_writes=moment != self._writes_polled_at)
        self._writes_polled_at = moment
        if not node.store.may_vote:
            self._running.votes = self._running.may_vote = False
        if peer is not None:
            if (budget_us := self._driver.peer_budget_us(self._max_inline_us)) != peer.node.inline_us:
                peer.configure(InlineBudgetSet(budget_us))
            self._readiness.validators = validators = peer.node.validators
            if validators.epoch != self._epoch:
                self._epoch = validators.epoch
                self._running.on_epoch()
        if self._is_starting and self._readiness.has_enough_peers and not node.peer.status().catching_up:
            self._is_starting = False
            self._ready.set()
            node.journal.write("info", "ready", (("height", node.peer.final_height),))


def _may_produce(node: OpenNode) -> bool:
    """Return whether the genesis lets a node produce blocks: as a validator, a staker or a public network's miner."""
    if node.config.read_only:
        return False
    key, genesis = node.keypair.public_key, node.genesis
    if genesis.validator_set.signer_index(key) is not None or any(stake.key == key for stake in genesis.stakes):
        return True
    return genesis.profile == "public" and genesis.engine == "pow"


def _is_alone(node: OpenNode) -> bool:
    """Return whether a node is the only validator, and has no peers or seeds to dial."""
    if node.config.peers or node.config.seeds or len(node.genesis.validators) != 1:
        return False
    return node.genesis.validator_set.signer_index(node.keypair.public_key) == 0
