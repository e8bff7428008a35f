"""A peer: a node and its sessions. Its interface is ``step(event, now_ms) -> effects``.

Around the node it keeps

* **sessions** with other nodes, one for each key at most, and any number of clients. Admission depends on the profile
  (``admission.py``);
* **gossip**: batches, votes, proposals and certificates go to all nodes, directly or through a leader (``routes.py``).
  Usually everybody is connected with everybody, and a busy maker's batches travel in pieces (``dispersal.py``). Where
  nodes have fewer sessions (``degree``) all this is relayed along a mesh (``relay.py``), and a node may find its peers
  by itself (``discovery.py``);
* **batches** that a block names and that are missing, which it fetches (``batch_exchange.py``, ``prefetch.py``);
* **clients**: submissions, notifications, and questions (``queries.py``), whose answers are marked if the node is not
  current (``freshness.py``, ``reads.py``, ``read_index.py``).

Block exchange and sync depend on the consensus family: ``voting.py`` and ``heaviest.py`` implement one interface
(``block_exchange.py``).

These parts are *protocols* (``peer_protocol.py``). The peer routes messages to them, and runs them from one list.

A peer that violates the protocol (malformed bytes, bad signatures) is disconnected, and so is one that repeatedly sends
invalid blocks (``peer_scores.py``). The reason is logged. Requests are rate-limited (``rate_limits.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, assert_never

from p2pledger import core
from p2pledger.engine.application import Application, QueryEffort
from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.network.access_review import AccessReview
from p2pledger.engine.network.admission import Admission
from p2pledger.engine.network.batch_exchange import BatchExchange
from p2pledger.engine.network.block_exchange import BlockExchange
from p2pledger.engine.network.detours import DETOUR_QUERY, Detours
from p2pledger.engine.network.discovery import Discovery
from p2pledger.engine.network.discovery_protocol import DiscoveryProtocol
from p2pledger.engine.network.dispersal import Dispersal
from p2pledger.engine.network.effects import Disconnect, Send, SetTimer
from p2pledger.engine.network.events import (
    OBSERVER,
    SHARED_CORE_INLINE_US,
    ClockSet,
    Computed,
    DialFailed,
    Event,
    Identity,
    IndexListens,
    InlineBudgetSet,
    MetersSet,
    OperatorSettings,
    PortBound,
    ProbeWanted,
    QueryGateSet,
    Received,
    RulesRead,
    SessionClosed,
    SessionOpened,
    Setting,
    SignerAvailable,
    SpareCoresSet,
    Started,
    TimerFired,
    TimeSkipped,
)
from p2pledger.engine.network.fetch import Fetcher
from p2pledger.engine.network.freshness import Freshness
from p2pledger.engine.network.gaps import HistoryGaps
from p2pledger.engine.network.guest_queries import GuestQueries
from p2pledger.engine.network.heaviest import HeaviestChainExchange
from p2pledger.engine.network.heavy_queries import HeavyQueries, HeavyQuery
from p2pledger.engine.network.last_vote import LAST_VOTE, REQUEST_ID, LastVotes
from p2pledger.engine.network.node_protocol import NodeProtocol
from p2pledger.engine.network.older_clients import adapt_answer
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.peer_reports import PeerReports
from p2pledger.engine.network.peer_scores import LIMIT_POINTS, PeerScores
from p2pledger.engine.network.prefetch import BatchPrefetcher
from p2pledger.engine.network.queries import (
    CHECK_QUERY,
    FAILED_CODE,
    RECENT_QUERY,
    NodeStatus,
    answer,
    answer_block_ages,
    answer_check,
    answer_clock,
    answer_or_fail,
    can_run_in_worker,
    effort_of,
    session_access,
)
from p2pledger.engine.network.read_index import CLAIM_QUERY, ReadIndex
from p2pledger.engine.network.reads import AnswerMarker, FreshReads
from p2pledger.engine.network.relay_protocol import RelayProtocol
from p2pledger.engine.network.routes import Routes, Routing
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.network.stream_waits import StreamWaits
from p2pledger.engine.network.submission_runs import SubmissionRuns
from p2pledger.engine.network.voting import SimplexExchange
from p2pledger.engine.node.archive import Archive, Recovery
from p2pledger.engine.node.batches import peek_digest
from p2pledger.engine.node.effects import (
    Compute,
    Effect,
    Halt,
    Log,
    Persist,
    ReportAdmission,
    ReportFinal,
    ReportProgress,
    Stage,
    StreamBatch,
    TraceMark,
    WantBatches,
)
from p2pledger.engine.node.node import Node
from p2pledger.engine.node.outbox import NodeEffect
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import (
    MAX_MESSAGE_BYTES,
    Addresses,
    Answer,
    BatchForLeader,
    BatchHead,
    BatchMessage,
    BlockMessage,
    CertificateMessage,
    Confirmation,
    Follow,
    HavePayloads,
    MarkedAnswer,
    MeshLink,
    Message,
    MissingBatches,
    Payload,
    PayloadHead,
    Piece,
    Probe,
    Progress,
    ProposalMessage,
    Query,
    RuleNamesByIndex,
    Settled,
    Status,
    Submit,
    VoteMessage,
    WantAddresses,
    WantBlocks,
    WantPayload,
    WantPieces,
    decode_message,
)
from p2pledger.primitives.chain.messages import (
    WantBatches as WantBatchesMessage,
)
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.faults import NO_FAULTS, Faults
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.responses.freshness import READ_INDEX_QUERY
from p2pledger.primitives.responses.queries import BLOCK_AGES_QUERY, CLOCK_QUERY
from p2pledger.primitives.responses.releases import RELEASE_QUERY

INLINE_US: Final = 1_000
"""The longest estimated work, in microseconds, that the server lets a node do in its main loop (``Node.inline_us``)."""
_MAX_OUTCOMES_PER_MESSAGE: Final = 4_096
"""The most transaction outcomes in one message to a client."""
_CLIENT_MESSAGES: Final = (Query, Follow)
_NODE_ONLY_MESSAGES: Final = (VoteMessage, BatchMessage, BatchForLeader, BatchHead, Piece, Query)
"""The message types that change only the ``Node``. They do not set ``is_dirty``, since the node has its own flag."""


class Peer:
    """One node with its sessions. The shell calls ``step`` with one event at a time; ``now_ms`` never decreases."""

    def __init__(
        self,
        genesis: Genesis,
        keypair: Keypair,
        *,
        name: str,
        archive: Archive,
        recovery: Recovery | None = None,
        quorum: int | None = None,
        faults: Faults = NO_FAULTS,
        traces: bool = False,
        degree: int = 0,
        discovery: Discovery | None = None,
        routing: Routing | None = None,
        inline_us: int = 0,
        voted_view: int | None = None,
        serves_parties: bool = False,
        application: Application[Any] | None = None,
    ) -> None:
        """Create a node with its networking. Raises NodeStopped if the stored chain cannot be replayed.

        ``quorum`` and ``faults`` are for tests only.

        ``degree`` is the number of neighbours that messages are pushed to for relaying; 0 means a full mesh.
        ``discovery`` finds peers to dial; without it the shell does. ``traces`` emits marks for batches and blocks
        (``tracing.py``). ``routing`` sets where votes go; None chooses by distance, number and spare cores
        (``routes.py``). For ``inline_us``, see ``Node.inline_us``. ``voted_view`` is the highest view in the vote log;
        if given, the node asks its peers for its last vote (``last_vote.py``). ``application`` is the securities market
        by default.
        """
        self.name = name
        self.genesis = genesis
        self.node = Node(
            genesis, keypair, archive=archive, recovery=recovery, quorum=quorum, faults=faults, application=application
        )
        self.node.is_tracing = traces
        self.configure(InlineBudgetSet(inline_us))
        self.nodes: dict[bytes, PeerSession] = {}
        """The sessions with other nodes, by node key."""
        self._sessions: dict[int, PeerSession] = {}
        self._batch_fetcher = Fetcher(self.node.chain.references_batch)
        self._scores = PeerScores()
        self._relay = RelayProtocol(self, degree, self._on_node_message) if degree else None
        self._discovery = discovery
        self._admission = Admission(
            genesis,
            keypair.public_key,
            self.node.is_validator,
            lambda: self.final_version,
            serves_parties=serves_parties,
            application=application,
        )
        self._refused_requests = 0
        self.is_introduced: Callable[[bytes], bool] = lambda key: False
        """Returns whether the shell knows a key to be a validator's, although the local state is too old to show it."""
        self.shell_queries: dict[str, Callable[[Query], Answer]] = {}
        """Queries about the machine, not the ledger, by kind: the shell answers them."""
        self.now_ms = 0
        self._timer_ms: int | None = None
        self._out: list[Effect] = []
        self._runs = SubmissionRuns(self)
        self._heavy_queries = HeavyQueries(self, self._sessions, self._send_if_connected)
        self._guest_queries = GuestQueries(self, self._sessions, self._send_if_connected)
        self.is_dirty = False
        """Whether an event since the last ``poll`` may have changed this peer's state outside its ``Node``."""
        self._routes = Routes(self, routing=routing) if genesis.engine == "simplex" else None
        self._block_exchange: BlockExchange = (
            HeaviestChainExchange(self) if self._routes is None else SimplexExchange(self, faults, self._routes)
        )
        self._dispersal = Dispersal(self, self._on_batch, is_enabled=self._routes is not None and not degree)
        self._gaps = HistoryGaps(self, self._block_exchange)
        self.freshness = Freshness(self)
        self.reports = PeerReports(self)
        self._last_votes = None if self._routes is None else LastVotes(self, recovery or Recovery(), voted_view)
        self._detours = None if self._routes is None or degree else Detours(self)
        self._reads = FreshReads(self, self.freshness, self._respond)
        self._read_index = ReadIndex(self, self._send_if_connected)
        self._stream_waits = StreamWaits(self, self.freshness, self._reads)
        self._batch_exchange = BatchExchange(self, self._batch_fetcher)
        self._prefetcher = BatchPrefetcher(
            self, lambda digest: digest in self._batch_fetcher or bool(self._dispersal.fetch_due_ms(digest, ()))
        )
        protocols: tuple[PeerProtocol | None, ...] = (
            self.reports,
            self._last_votes,
            self._dispersal,
            NodeProtocol(self),  # Earlier protocols give the node work, and later ones act on its new state.
            self.freshness,
            self._stream_waits,
            self._reads,
            self._read_index,
            AccessReview(self, self._sessions, self._disconnect),
            self._batch_exchange,
            self._block_exchange,
            None if self._routes is None else self._prefetcher,
            self._gaps,
            self._detours,
            self._relay,  # It sends the messages that earlier protocols have published.
            None if discovery is None else DiscoveryProtocol(self, discovery, self._disconnect),
        )
        self._protocols = [protocol for protocol in protocols if protocol is not None]

    # --- what the shell reads -------------------------------------------------------------------------------------

    @property
    def final_height(self) -> int:
        return self.node.final_height

    @property
    def dispersed_batches(self) -> int:
        return self._dispersal.batches_sent

    @property
    def at_rest(self) -> bool:
        """Whether everything that the node knows of is final."""
        return self.node.at_rest

    @property
    def unix_ms(self) -> int:
        """The machine's Unix time at the last step."""
        return self.now_ms + self.node.clock.offset_ms

    @property
    def is_vote_log_incomplete(self) -> bool:
        """Whether a peer has shown a vote of this node that its vote log lacks. This key must never vote again."""
        return self._last_votes is not None and self._last_votes.is_log_incomplete

    @property
    def final_version(self) -> core.Version:
        """The state after the newest final block: frozen, safe to read from any thread."""
        return self.node.final_version

    @property
    def catching_up(self) -> bool:
        """Whether connected nodes have credibly reported a greater final height than this node's."""
        return self._block_exchange.own_height < self._block_exchange.credible_height()

    @property
    def credible_height(self) -> int:
        """The greatest final height that connected nodes have credibly reported."""
        return self._block_exchange.credible_height()

    @property
    def connected_nodes(self) -> frozenset[bytes]:
        """The keys of the nodes with which there are sessions."""
        return frozenset(self.nodes)

    def has_tried_to_connect(self, key: bytes) -> bool:
        """Return whether the node with this key is connected, or was refused recently."""
        return key in self.nodes or self._admission.has_refused(key)

    def admit(self, identity: Identity) -> tuple[str, str] | None:
        """Return None if this identity is admitted, else the code and the message for *refuse*."""
        if identity.role == OBSERVER and self.is_introduced(identity.node_key):
            return None
        refusal = self._admission.check_identity(identity)
        if refusal is None and identity.role == OBSERVER and not self.node.is_validator(identity.node_key):
            # An observer gets every block, and keeps it. Validators that the genesis does not name call as observers.
            reader = session_access(self.node, identity.node_key, identity.name)
            if not reader.reads_all:
                return "not_entitled", str(reader.refusal("all blocks"))
        if refusal is not None or not self._admission.is_open:
            return refusal
        if self._scores.is_banned(identity.node_key, self.now_ms):
            return "shunned", "this key is temporarily banned for repeated protocol violations"
        return None

    def guest_of(self, identity: Identity) -> bytes:
        """Return the party of an admitted guest; empty for other callers."""
        return self._admission.guest_of(identity)

    def status(self) -> NodeStatus:
        node, head = self.node, self.node.head
        clients = sum(session.is_client for session in self._sessions.values())
        return NodeStatus(
            name=self.name,
            final_height=node.final_height,
            final_block=node.final_block.id,
            view=node.view,
            state_root=node.final_outcome.state_root,
            mempool_bytes=node.mempool.size_bytes,
            held_batches=len(node.pool.open),
            validators_connected=len(self.nodes),
            clients_connected=clients,
            catching_up=self.catching_up,
            transactions_final=node.transactions_final,
            batches_dropped=node.dropped_lane_batches,
            engine=self.genesis.engine,
            profile=self.genesis.profile,
            head_height=head.entry.block.height,
            head=head.entry.block.id,
            head_weight=node.head_weight,
            forks=head.forks_count,
            given_up=self._batch_fetcher.abandoned_fetches + self._block_exchange.abandoned_fetches,
            questions_refused=self._refused_requests,
            offences=self._scores.offences,
        )

    # --- the entry point ------------------------------------------------------------------------------------------

    def step(self, event: Event, now_ms: int, *, more: bool = False) -> list[Effect]:
        """Process one event at the given time. The returned effects must be executed in order.

        ``more``: another event follows at once, or ``poll``. Effects that follow from the state rather than from
        this event are deferred until then, so a busy node computes them once for the whole group.
        """
        self.now_ms = now_ms
        if isinstance(event, Received):
            self._receive(event.session, event.payload)
        else:
            self._on_local_event(event, now_ms)
        if more:
            effects, self._out = self._out, []
            return effects
        return self.poll(now_ms)

    def _on_local_event(self, event: Event, now_ms: int) -> None:
        self._runs.close()
        if type(event) is not Computed:
            self.is_dirty = True
        match event:
            case Computed(job, result):
                self.apply_effects(self.node.on_computed(job, result, now_ms))
            case TimerFired():
                self._timer_ms = None
                self.apply_effects(self.node.tick(now_ms))
            case SessionOpened():
                self._on_session_opened(event)
            case DialFailed(host, port, code, key):
                if self._discovery is not None:
                    self._discovery.on_dial_failed((host, port), code, key, now_ms)
            case SessionClosed(session):
                self._close_session(session)
            case IndexListens(port):
                self.node.index_port = port
            case RulesRead(signed):
                self.apply_effects(self.node.on_rules_file(signed, now_ms))
            case ProbeWanted():
                self.freshness.probe()
                for each in self.nodes.values():
                    self.reports.query_release(each)
            case ClockSet(offset_ms):
                if offset_ms > self.node.clock.offset_ms:
                    self.freshness.invalidate()
                self.apply_effects(self.node.set_clock(offset_ms, now_ms))
            case SignerAvailable():
                self.node.has_signer_returned = True
                self.apply_effects(self.node.tick(now_ms))
            case Started():
                self.apply_effects(self.node.start(now_ms))

    def poll(self, now_ms: int) -> list[Effect]:
        """Return the effects that follow from the state. Call it after the last of a group of events."""
        self.now_ms = now_ms
        if self._runs.session is not None:
            self._runs.close()
        if self.node.is_dirty or self.is_dirty:
            self.is_dirty = False
            for protocol in self._protocols:
                if not protocol.is_idle:
                    protocol.poll()
            self._set_timer()
        effects, self._out = self._out, []
        return effects

    def configure(self, setting: Setting) -> None:
        """Apply a setting, at any time between two steps."""
        match setting:
            case OperatorSettings():
                self.node.is_read_only = setting.is_read_only
                self.node.mempool.capacity_bytes = setting.mempool_bytes
                self.is_introduced = setting.is_introduced
                self.shell_queries.update(setting.queries)
                self.reports.sends_queries = True
                self.reports.installed_applications = setting.installed_applications
            case MetersSet():
                self.node.observe_finality, self.node.time_execution = setting.observe_finality, setting.time_execution
            case PortBound(port):
                if self._discovery is not None:
                    self._discovery.port = port
            case InlineBudgetSet(budget_us):
                self.node.set_inline_budget(budget_us, works_once_per_view=budget_us >= SHARED_CORE_INLINE_US)
            case QueryGateSet(give_way, thread_cpu_s):
                self.node.give_way, self.node.thread_cpu_s = give_way, thread_cpu_s
            case SpareCoresSet(count):
                self.node.set_spare_cores(count)
                if self._routes is not None:
                    self._routes.set_spare_cores(count)
            case TimeSkipped(start_ms, end_ms):
                self.skip_time(start_ms, end_ms)
            case _:
                assert_never(setting)

    def skip_time(self, start_ms: int, end_ms: int) -> None:
        """Run the scheduled tasks of a period that the clock has jumped over, each at its due time."""
        self.node.skip_time(start_ms, end_ms)

    # --- sessions -------------------------------------------------------------------------------------------------

    def _on_session_opened(self, event: SessionOpened) -> None:
        """Register a new session, or end it at once if it only tested that the node is reachable."""
        session = PeerSession(event.session, event.identity, is_dialled=event.is_dialled)
        if self._discovery is not None and not session.is_client:
            code = self._discovery.on_connect(session.key, (event.host, event.port), event.called, self.now_ms)
            if code:
                self._out.append(Disconnect(session.number, code, "this node was only probing the address"))
                return
        self._sessions[session.number] = session
        if session.is_client:
            session.guest = self.guest_of(session.identity)
            return
        self.nodes[session.key] = session
        self.send(session, self.chain_status())
        for protocol in self._protocols:
            protocol.on_connect(session)

    @property
    def is_relaying(self) -> bool:
        """Whether this node lacks sessions with some nodes, and so reaches them through its neighbours."""
        return self._relay is not None

    def chain_status(self) -> Status:
        """Return this node's chain position, to be sent to peers."""
        node, head = self.node, self.node.head.entry.block
        return Status(node.final_height, node.final_block.id, node.view, head.height, head.id)

    def _close_session(self, number: int) -> None:
        session = self._sessions.pop(number, None)
        if session is None:
            return
        self.is_dirty = True
        key = session.key
        if session.is_client:
            self.node.close_client(number)
        elif self.nodes.get(key) is session:
            del self.nodes[key]
            for protocol in self._protocols:
                protocol.on_disconnect(session)

    def emit(self, *effects: Effect) -> None:
        """Queue an effect for the shell."""
        self._out += effects

    def send(self, session: PeerSession, message: Message, *, bulk: bool = False) -> None:
        self._out.append(Send(session.number, message.encode(), bulk))

    def send_all(self, message: Message, *, bulk: bool = False, but: bytes = b"", first: bytes = b"") -> None:
        payload, start = message.encode(), len(self._out)
        for key, session in self.nodes.items():
            if key != but:
                self._out.insert(start if key == first else len(self._out), Send(session.number, payload, bulk))

    def broadcast(self, message: Message, *, bulk: bool = False, first: bytes = b"") -> None:
        """Send a message to all nodes of the network, connected or not."""
        if self._relay is None:
            self.send_all(message, bulk=bulk, first=first)
        else:
            self._relay.publish(message)

    def _on_relay_message(self, session: PeerSession, message: Message) -> None:
        if self._relay is None:
            raise PeerFault("the peer sent a relay message, but this network does not use relaying", code="wrong_role")
        self._relay.receive(session, message)

    def _serve_addresses(self, session: PeerSession, port: int) -> None:
        if not self.allow_request(session, 1):
            return
        known = (
            Addresses(())
            if self._discovery is None
            else self._discovery.on_address_request(session.key, port, self.now_ms)
        )
        if known is not None:
            self.send(session, known)

    def _on_addresses(self, session: PeerSession, message: Addresses) -> None:
        if self._discovery is None:
            raise PeerFault("the peer sent unrequested addresses", code="unasked")
        self._discovery.on_addresses(session.key, message, self.now_ms)

    def _disconnect(self, session: PeerSession, code: str, sentence: str) -> None:
        self._out.append(Disconnect(session.number, code, sentence))
        self._close_session(session.number)

    # --- what comes in --------------------------------------------------------------------------------------------

    def _receive(self, number: int, payload: bytes) -> None:
        session = self._sessions.get(number)
        if session is None:
            return  # it was disconnected in the meantime
        try:
            message = decode_message(payload)
            if type(message) is Submit:
                session.sender = session.sender or self._admission.sender_of(session.identity)
                self._runs.add(session, message, len(payload))
                return
            if self._runs.session is session or (self._runs.session is not None and type(message) is not Query):
                self._runs.close()  # Another client's query, such as a pre-trade check, need not wait for that.
            if not isinstance(message, _NODE_ONLY_MESSAGES):
                self.is_dirty = True
            if isinstance(message, _CLIENT_MESSAGES):
                self._on_client_message(session, message, len(payload))
            elif not session.is_client:
                self._on_node_message(session, message, session.key)
            else:
                raise PeerFault(f"a client may not send {type(message).__name__}", code="wrong_role")
        except PeerFault as fault:
            self._runs.close()
            self.is_dirty = True
            if not session.is_client:
                self._scores.record_offence(session.key, fault.code, self.now_ms, is_grave=True)
                if self._discovery is not None:
                    self._discovery.on_offence(session.key, self.now_ms)
            self._disconnect(session, fault.code, str(fault))

    def _on_client_message(self, session: PeerSession, message: Message, size_bytes: int) -> None:
        match message:
            case Follow(wanted):
                self.node.set_following(session.number, wanted=wanted)
            case Query() if self._is_denied(session, message):
                self._reads.on_query(session, message, size_bytes)  # A refusal needs its freshness mark too.
            case Query() if message.kind == LAST_VOTE and self._last_votes is not None and not session.is_client:
                self._send_answer(session, self._last_votes.answer(session, message))
            case Query() if message.kind == DETOUR_QUERY and self._detours is not None and not session.is_client:
                self._send_answer(session, self._detours.answer(session, message))
            case Query() if message.kind == RELEASE_QUERY:
                self._send_answer(session, self.reports.answer(message))
            case Query() if message.kind == RECENT_QUERY:
                self._stream_waits.on_query(session, message, size_bytes)
            case Query() if message.kind == READ_INDEX_QUERY:
                self._read_index.on_query(session, message)
            case Query() if message.kind == CLAIM_QUERY and not session.is_client:
                self._send_answer(session, self._read_index.answer_probe(message))
            case Query():
                self._reads.on_query(session, message, size_bytes)

    def _is_denied(self, session: PeerSession, query: Query) -> bool:
        return bool(session.guest) and query.kind not in self.node.application.guest_queries

    def _respond(self, session: PeerSession, query: Query, mark: AnswerMarker) -> None:
        if session.number not in self._sessions:
            return  # It has left while its query waited.

        def finish(reply: Answer) -> Answer | MarkedAnswer:
            adapt = partial(adapt_answer, self.node, session.identity.wire_version, query.kind, reply)
            return mark(answer_or_fail(query, adapt) if session.is_client or query.kind == "batch" else reply)

        if self._is_denied(session, query):
            sentence = f"only members may send the query {query.kind!r}"
            self._send_answer(session, finish(Answer(query.request, "not_entitled", (sentence,))))
        elif session.guest and can_run_in_worker(query, self.node):
            self._guest_queries.schedule(HeavyQuery(session, query, finish, QueryEffort.HEAVY))
        elif query.kind == CHECK_QUERY:
            work = partial(answer_check, query, self.node, session.key, session.identity.name)
            self._send_answer(session, finish(answer_or_fail(query, work)), overtakes=True)
        elif query.kind == BLOCK_AGES_QUERY:
            self._send_answer(session, answer_block_ages(query, self.node, self.now_ms))
        elif query.kind == CLOCK_QUERY:
            self._send_answer(session, answer_clock(query, self.node, self.now_ms))
        elif query.kind == "access" and session.key != self.node.keypair.public_key:
            self._send_answer(session, Answer(query.request, "not_entitled", ("only this node's key may ask that",)))
        elif query.kind in self.shell_queries:
            self._send_answer(session, answer_or_fail(query, partial(self.shell_queries[query.kind], query)))
        elif (effort := effort_of(query, self.node)) is not QueryEffort.LIGHT:
            self._heavy_queries.schedule(HeavyQuery(session, query, finish, effort))
        else:
            self._send_answer(session, finish(answer_or_fail(query, partial(self._answer_light, session, query))))

    def _answer_light(self, session: PeerSession, query: Query) -> Answer:
        return answer(query, self.node, self.status(), session.key, session.identity.name)

    def _send_answer(self, session: PeerSession, reply: Answer | MarkedAnswer, *, overtakes: bool = False) -> None:
        if reply.code == FAILED_CODE:
            fields = (("name", session.identity.name), ("sentence", reply.result[0]))
            self._out.append(Log("error", "question_failed", fields))
        payload = reply.encode()
        if len(payload) > MAX_MESSAGE_BYTES:
            sentence = "the answer does not fit into a message; request less at a time"
            payload = Answer(reply.request, "too_large", (sentence,)).encode()
        self._out.append(Send(session.number, payload, overtakes=overtakes))

    def _send_if_connected(self, session: PeerSession, reply: Answer | MarkedAnswer) -> None:
        if session.number in self._sessions:
            self._send_answer(session, reply)

    def _on_node_message(self, session: PeerSession, message: Message, sender: bytes) -> None:
        match message:
            case VoteMessage() | CertificateMessage() | ProposalMessage():  # The most frequent come first.
                self._block_exchange.on_message(session, message, sender)
            case BatchMessage(data) | BatchForLeader(data):
                digest = peek_digest(data)
                if (
                    digest is None
                    or digest in self._batch_fetcher
                    or digest in self._prefetcher
                    or not self._dispersal.queue_if_blocked(message, sender, digest)
                ):
                    self._on_batch(message, sender, digest)
            case Piece() | BatchHead() | WantPieces() if self._dispersal.is_enabled:
                self._dispersal.on_message(session, message)
            case BlockMessage(data):
                arrived = Block.decode(data)
                self._trace_arrival(arrived.id, data, is_block=True)
                self._block_exchange.on_block(session, arrived)
            case WantBatchesMessage(digests):
                self._batch_exchange.serve_batches(session, digests)
            case MissingBatches(digests):
                self._batch_fetcher.mark_missing_at(sender, digests)
                self._prefetcher.mark_missing_at(sender, digests)
            case WantBlocks(ids):
                self._serve_blocks(session, ids)
            case Status():
                session.final_height = max(session.final_height, message.final_height)
                session.head_height, session.head = message.head_height, message.head
                session.has_spoken = True
            case Answer() if message.request == REQUEST_ID and self._last_votes is not None:
                self._last_votes.on_answer(session, message)
            case Answer():
                if not (
                    self.reports.try_handle_answer(session, message)
                    or (self._detours is not None and self._detours.try_handle_answer(session, message))
                    or self._read_index.try_handle_answer(session, message)
                ):
                    self._gaps.on_answer(session, message)
            case Probe():
                self.freshness.on_probe(session, message)
            case Confirmation():
                self.freshness.on_confirmation(session, message)
            case WantAddresses(port):
                self._serve_addresses(session, port)
            case Addresses():
                self._on_addresses(session, message)
            case Payload() | PayloadHead() | Piece() | HavePayloads() | WantPayload() | MeshLink():
                self._on_relay_message(session, message)
            case _:
                self._block_exchange.on_message(session, message, sender)

    def _on_batch(self, message: BatchMessage | BatchForLeader, sender: bytes, digest: bytes | None) -> None:
        if digest is not None:
            self._trace_arrival(digest, message.data)
            if self._routes is not None and isinstance(message, BatchForLeader):
                self._routes.mark_for_forwarding(digest)
            if self._routes is not None and (request := self._batch_fetcher.first_request(digest)):
                self._routes.on_batch_fetched(digest, len(message.data), *request)
        wanted = digest is not None and self._batch_fetcher.mark_received(digest)
        wanted |= digest is not None and self._prefetcher.mark_received(sender, digest, len(message.data))
        self.is_dirty |= wanted
        self.apply_effects(
            self.node.receive_batch(message.data, sender, wanted=wanted, now_ms=self.now_ms, digest=digest)
        )

    def allow_request(self, session: PeerSession, items: int) -> bool:
        """Return whether this session's request is within its rate limit."""
        if session.allowance.take(items, self.now_ms):
            return True
        self._refused_requests += 1
        refused = session.allowance.refused
        if refused & (refused - 1) == 0:
            fields = (("peer", session.key.hex()[:16]), ("name", session.identity.name), ("refused", refused))
            self._out.append(Log("warning", "asks_too_much", fields))
        return False

    def _serve_blocks(self, session: PeerSession, ids: tuple[bytes, ...]) -> None:
        if not self.allow_request(session, len(ids)):
            return
        for block_id in ids:
            found = self.node.block(block_id)
            if found is not None:
                session.mark_known(block_id)
                self.send(session, BlockMessage(found))

    # --- what the node asks for -----------------------------------------------------------------------------------

    def apply_effects(self, effects: list[NodeEffect]) -> None:
        for effect in effects:
            match effect:
                case Persist() | Compute() | Log() | Halt() | TraceMark():
                    self._out.append(effect)
                case StreamBatch(digest, data, is_new):
                    if is_new and self._routes is not None and self._routes.try_route_via_leader(digest, len(data)):
                        self.is_dirty = True
                    elif not self._dispersal.try_disperse(digest, data, is_new=is_new):
                        self.broadcast(BatchMessage(data), bulk=True)
                case WantBatches(digests, hints):
                    self._batch_fetcher.add_wanted(digests, hints, self._fetch_due_ms)
                    self._batch_exchange.is_idle = False
                case ReportAdmission():
                    responses = self._runs.build_responses(effect)
                    if effect.client in self._sessions:
                        self._out += responses
                case ReportFinal(client, height, time_ms):
                    if client in self._sessions:
                        for part in _split_outcomes(effect):
                            self.send(self._sessions[client], Settled(height, time_ms, *part))
                case ReportProgress(client, status, height, time_ms):
                    if client in self._sessions:
                        for part in _split_outcomes(effect):
                            self.send(self._sessions[client], Progress(status, height, time_ms, *part))
                case consensus.Evidence(kind, first, second):
                    fields = (("kind", int(kind)), ("first", first.hex()), ("second", second.hex()))
                    self._out.append(Log("error", "equivocation", fields))
                case consensus.Offence(sender, reason):
                    self._penalise(sender, reason)
                case _:
                    self._block_exchange.apply_effect(effect)

    def _fetch_due_ms(self, digest: bytes, hints: tuple[bytes, ...]) -> int:
        return self._prefetcher.deadline_ms(digest) or self._dispersal.fetch_due_ms(digest, hints)

    def _trace_arrival(self, item: bytes, data: bytes, *, is_block: bool = False) -> None:
        if self.node.is_tracing:
            self._out.append(TraceMark(Stage.ARRIVED, item, len(data), is_block))

    def _penalise(self, sender: bytes, code: str) -> None:
        """Score an offence, and end the session if it is grave or the peer has reached the limit."""
        points = self._scores.record_offence(
            sender, code, self.now_ms, is_grave=not self._block_exchange.tolerates_offences
        )
        offender = self.nodes.get(sender)
        if offender is None:
            return
        if self._block_exchange.tolerates_offences:
            fields = (("peer", sender.hex()[:16]), ("name", offender.identity.name), ("points", points))
            self._out.append(Log("warning", "offence", (*fields, ("code", code))))
        if points >= LIMIT_POINTS:
            if self._discovery is not None:
                self._discovery.on_offence(sender, self.now_ms)
            self._disconnect(offender, code, "the peer violated the protocol")

    def _set_timer(self) -> None:
        at_ms = None
        for protocol in self._protocols:
            if not protocol.is_idle and (due_ms := protocol.due_ms) is not None and (at_ms is None or due_ms < at_ms):
                at_ms = due_ms
        if at_ms != self._timer_ms:
            self._timer_ms = at_ms
            self._out.append(SetTimer(at_ms))


def _split_outcomes(report: ReportFinal | ReportProgress) -> Iterator[tuple[bytes, bytes, RuleNamesByIndex]]:
    """Split ids, codes and rules into parts that each fit one message."""
    for at in range(0, len(report.codes) // 4, _MAX_OUTCOMES_PER_MESSAGE):
        end = at + _MAX_OUTCOMES_PER_MESSAGE
        rules = tuple((index - at, rule) for index, rule in report.rules if at <= index < end)
        yield report.ids[32 * at : 32 * end], report.codes[4 * at : 4 * end], rules
