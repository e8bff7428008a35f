"""The services that a node runs for its operator: validator contacts, health and metrics."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, replace
from functools import partial
from typing import Final

import trio

from p2pledger.engine.directory.applications import list_installed
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.ledger.state_size import table_sizes
from p2pledger.engine.network.admission import Admission
from p2pledger.engine.network.events import (
    CLIENT,
    Identity,
    MetersSet,
    OperatorSettings,
)
from p2pledger.engine.network.read_only import ConfigurablePeer
from p2pledger.engine.server.integrity.scrubbing import Scrubber
from p2pledger.engine.server.observability.attendance import Attendance, attendance_of
from p2pledger.engine.server.observability.health import Monitor, node_status
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.observability.latencies import Latencies
from p2pledger.engine.server.observability.monitoring import Metrics, Probe, Status
from p2pledger.engine.server.observability.usage_log import log_usage
from p2pledger.engine.server.rules_file import RULES_FILE_QUERY
from p2pledger.engine.server.running import RunningServer
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.server.validator_queries import ContactExchange
from p2pledger.engine.storage.holds import lowest_hold
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.errors import P2PLedgerError

_MAX_NAME_LENGTH: Final = 1_024
_HEALTH_POLL_INTERVAL_S: Final = 1.0
_FOLLOWER_POLL_INTERVAL_S: Final = 10.0


class OperatorServices:
    """Applies a node's configured limits to its peer, and answers its operator's queries.

    The queries are ``contacts``, ``health``, ``has_called``, ``access``, ``attendance`` and ``rules_file``.
    """

    def __init__(
        self,
        peer: ConfigurablePeer,
        config: ServerConfig,
        journal: Journal,
        store: Store,
        *,
        now_ms: int,
        scrubber: Scrubber | None = None,
        latencies: Latencies | None = None,
        states: StateStore | None = None,
    ) -> None:
        self._peer = peer
        self._config = config
        self._journal = journal
        self._contact_exchange = ContactExchange(peer, config, journal, now_ms)
        least_height = self._contact_exchange.contacts.height
        self._states, self._store = states, store
        self._scrubber = scrubber or Scrubber(peer.genesis, store)
        self._index_height: int | None = None
        self._export_height: int | None = None
        self._latencies = latencies = latencies or Latencies()
        peer.configure(MetersSet(latencies.finality.observe, latencies.execution.timed))
        self._monitor = Monitor(
            peer,
            config,
            may_vote=store.may_vote,
            least_height=least_height,
            knows_votes=store.has_complete_vote_log,
            damage=lambda: self._scrubber.progress.findings,
            latencies=latencies.recent,
        )
        journal.listeners.append(self._monitor.on_log_event)
        node = peer.node
        self._admission = Admission(  # The peer's own would count a refusal as a call.
            peer.genesis,
            node.keypair.public_key,
            node.is_validator,
            lambda: peer.final_version,
            serves_parties=config.serves_parties,
            application=node.application,
        )
        queries = {
            "access": self._answer_access,
            "contacts": self._contact_exchange.answer,
            "health": self._answer_health,
            "has_called": self._answer_has_called,
            "attendance": self._answer_attendance,
            RULES_FILE_QUERY: self._answer_rules_file,
        }
        is_introduced = self._contact_exchange.is_introduced
        installed = partial(list_installed, config.directory) if peer.genesis.application else tuple
        peer.configure(OperatorSettings(config.read_only, config.mempool_bytes, is_introduced, queries, installed))

    def _attendance(self) -> list[Attendance]:
        return attendance_of(
            self._peer.node, {key: one.name for key, one in self._contact_exchange.contacts.by_key.items()}
        )

    def _answer_attendance(self, query: Query) -> Answer:
        node = self._peer.node
        lines = tuple(line.values() for line in self._attendance())
        return Answer(query.request, "", (node.proposal_counts.since_ms, int(node.validates_proposals), lines))

    def _answer_has_called(self, query: Query) -> Answer:
        known = [isinstance(key, bytes) and self._peer.has_tried_to_connect(key) for key in query.arguments]
        return Answer(query.request, "", tuple(map(int, known)))

    def _answer_access(self, query: Query) -> Answer:
        match query.arguments:
            case (bytes(key), str(name)) if len(key) == 32 and len(name) <= _MAX_NAME_LENGTH:
                is_admitted = self._admission.check_identity(Identity(key, CLIENT, name)) is None
                node, genesis = self._peer.node, self._peer.genesis
                access = node.application.access(node.final_version, key, name, node.keypair.public_key, genesis)
                return Answer(query.request, "", (int(is_admitted), int(access.reads_all)))
        return Answer(query.request, "bad_arguments", ("access takes a public key and a session name",))

    def _answer_rules_file(self, query: Query) -> Answer:
        activation, key = self._peer.node.rules.file_activation, self._peer.node.keypair.public_key
        approvals = dict(activation.approvals if activation else ())
        return Answer(query.request, "", (approvals.get(key, b""), tuple(approvals)))

    def _answer_health(self, query: Query) -> Answer:
        return Answer(query.request, "", (json.dumps(asdict(self._monitor.health())),))

    async def start(self, nursery: trio.Nursery, server: RunningServer, probe: Probe | None = None) -> None:
        """Start the heartbeat, the log of memory and disk, and the optional services in the configuration.

        The owner of ``probe`` serves it. Without one, the attendant opens the metrics address itself.
        """
        server.health = self._monitor.health
        server.watch_refusals(self._monitor.note_refusal)
        nursery.start_soon(self._monitor.heartbeat.run, server.probe_freshness, server.steady_ms)
        nursery.start_soon(self._monitor.heartbeat.watch_for_pauses, server.probe_freshness, server.steady_ms)
        nursery.start_soon(self._monitor.watch_for_stalls)
        nursery.start_soon(log_usage, self._config.directory, lambda: self._peer.final_version, self._journal)
        if self._config.metrics:
            await nursery.start(self._poll_follower_heights)
        if probe is None:
            probe = Probe("node")
            if self._config.metrics:
                from p2pledger.engine.server.observability.endpoints import serve_probe

                await nursery.start(serve_probe, self._config.metrics, probe)
        probe.set_callbacks(self._check_health, partial(self._collect_metrics, server))
        if self._contact_exchange.sends_queries:
            nursery.start_soon(self._contact_exchange.run, server.set_peers)
            nursery.start_soon(self._log_health_changes)

    async def _check_health(self) -> Status:
        return node_status(self._monitor.health())

    def _collect_metrics(self, server: RunningServer, metrics: Metrics) -> None:
        from p2pledger.engine.server.observability.metrics import (  # Other nodes start sooner without HTTP.
            Sample,
            add_sample,
        )

        node, scrubbed = self._peer.node, self._scrubber.progress
        sample = Sample(
            self._monitor.health(),
            self._peer.status(),
            server.stats(),
            node.final_block.header,
            self._monitor.log_counts,
            self._config.directory,
            node.faults_contained,
            node.application.has_parked_tasks(node.final_version),
            tuple(table_sizes(node.final_version)),
            attendance=self._attendance(),
            scrubbed=replace(scrubbed, repaired=scrubbed.repaired - self._scrubber.repaired_before),
            index_height=self._index_height,
            export_height=self._export_height,
            row_names=node.application.row_names,
            batches_in_pieces=self._peer.dispersed_batches,
            states=self._states,
            batch_file_bytes=self._store.batch_file_bytes,
            application=node.application_usage if node.genesis.application else None,
            next_wake_up_ms=node.application.next_wake_up_ms(node.final_version),
        )
        add_sample(metrics, sample)
        for histogram in self._latencies.histograms:
            histogram.add_to(metrics)

    async def _poll_follower_heights(self, task_status: trio.TaskStatus[None]) -> None:
        """Poll the heights of the index and the exports, so that a scrape does not block the node's loop on their
        files.
        """
        directory = self._config.directory

        def read_heights() -> tuple[int | None, int | None]:
            index_height = hold = None
            if self._config.index:
                index_height = 0
                with suppress(P2PLedgerError):
                    index_height = self._peer.node.application.indexed_height(directory, self._peer.genesis.network_id)
            with suppress(OSError):
                hold = lowest_hold(directory)
            return index_height, None if hold is None else hold.height

        self._index_height, self._export_height = await trio.to_thread.run_sync(read_heights)
        task_status.started()
        while True:
            await trio.sleep(_FOLLOWER_POLL_INTERVAL_S)
            self._index_height, self._export_height = await trio.to_thread.run_sync(read_heights)

    async def _log_health_changes(self) -> None:
        last, skipped, seat_notice = "", set[str](), ""
        while True:
            health = self._monitor.health()
            for peer in health.performance:
                if peer.skipped_as and peer.key not in skipped:
                    self._journal.write("info", "leader_skipped", (("name", peer.name), ("reason", peer.skipped_as)))
                elif peer.key in skipped and not peer.skipped_as:
                    self._journal.write("info", "leader_restored", (("name", peer.name),))
            skipped = {peer.key for peer in health.performance if peer.skipped_as}
            if health.seat_notice not in ("", seat_notice):
                self._journal.write("warning", "seat_ending", (("sentence", health.seat_notice),))
            seat_notice = health.seat_notice
            if health.sentence != last:
                last = health.sentence
                fields = (("state", health.state), ("sentence", last), ("height", health.height))
                self._journal.write("info", "health", fields)
            await trio.sleep(_HEALTH_POLL_INTERVAL_S)
