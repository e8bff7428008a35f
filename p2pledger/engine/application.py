"""The interface between the engine and the application that it replicates.

The engine orders batches, stores and gossips blocks, keeps the state tree and proves its rows. The application gives
transactions their meaning. It owns no clock and no socket: except for its index, each call is a pure function of its
arguments, and every node must get the same result from ``genesis_state``, ``execute`` and ``next_task_ms``.

The application keeps the engine's rows too: validators, parameters and rules versions (``ledger/tables.py``), which
the engine only reads.

A node takes its application as an argument. The package root names the default, which is the securities market.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

if TYPE_CHECKING:  # The package root imports this file, and must load nothing else.
    from pathlib import Path

    from p2pledger import core
    from p2pledger.engine.ledger.books import Readable
    from p2pledger.engine.ledger.chainspec import Chainspec
    from p2pledger.engine.ledger.outcome import Outcome
    from p2pledger.engine.ledger.tables import Table
    from p2pledger.primitives.chain.blocks import Block, Header
    from p2pledger.primitives.chain.genesis import Genesis
    from p2pledger.primitives.chain.messages import Query
    from p2pledger.primitives.errors import NodeStopped
    from p2pledger.primitives.responses.queries import Reply

type Log = Callable[[str, str, tuple[tuple[str, str | int], ...]], None]
"""Writes a line of the node's log: its level, its event and its fields."""

type StreamEntry = tuple[Any, ...]
"""An entry of a stream. It begins with its transaction's number in the block, from 1, or 0 for a scheduled task."""


class NoAnswer(Exception):
    """Raised when a query has no answer. It carries an error code and a readable message."""

    def __init__(self, code: str, sentence: str) -> None:
        super().__init__(sentence)
        self.code, self.sentence = code, sentence


class NotEntitled(Exception):
    """Raised when a reader lacks access. The message names the reader, the data, the reason and who can allow it."""


class QueryEffort(Enum):
    """Where a node computes the answer to a query."""

    LIGHT = auto()
    """The query is answered at once, in the node's main loop."""
    HEAVY = auto()
    """The query runs in a worker, one at a time for each client."""
    TRIAL = auto()
    """The query runs in a worker, one at a time for all clients, because it runs code that a client has chosen."""
    LOOKUP = auto()
    """Like ``HEAVY``, but it reads few rows, and a client needs it before it can sign. It waits for no long query."""


class LogHead(NamedTuple):
    """The row that commits to a proved log (``network/proved_logs.py``), and the blocks that hold its entries.

    Each batch with an entry contains the bytes ``marker``. The log began in the block of ``first_height``, and
    ``previous_height`` and ``last_height`` are its last two blocks with entries, or 0.
    """

    table: int
    key: bytes
    marker: bytes
    first_height: int
    previous_height: int
    last_height: int


class TrialMode(Enum):
    """Where a node tries the calls of a user's application, and whether it may admit one untried."""

    IN_PLACE = auto()
    IN_WORKER = auto()
    """They run in another process, for which a trial may wait seconds."""
    EVERY_CALL = auto()
    """Like ``IN_WORKER``. A call could hang a block, so one for which there is no time is refused as *busy*."""


class TrialRefusal(NamedTuple):
    """The reason code and the text with which a node refuses a transaction that it has tried, and a log's traceback.

    The refusal does not count while a pending transaction names the account ``signer``. Without one, it always counts.
    ``method`` is the application's method that has run, if any.
    """

    code: int
    rule: str
    traceback: str = ""
    signer: bytes = b""
    method: str = ""


class FinalState(Protocol):
    """A node's newest final block, and the state after it."""

    @property
    def genesis(self) -> Genesis: ...
    @property
    def final_block(self) -> Block: ...
    @property
    def final_height(self) -> int: ...
    @property
    def final_outcome(self) -> Outcome: ...
    @property
    def final_version(self) -> core.Version: ...
    @property
    def next_rules_version(self) -> int: ...
    @property
    def give_way(self) -> Callable[[], None]:
        """The function that a long query calls between its reads, so that settlement goes first."""

    @property
    def thread_cpu_s(self) -> Callable[[], float]:
        """The clock by which a long query limits its processor time."""


class BlockSignal(Protocol):
    """Connects an index to the node's block log.

    A server's signal also has ``node_port``, its bound port, and ``fed_height``, the newest block that it has written
    to the index's feed or skipped (``server/feed/index_feed.py``).
    """

    async def wait(self) -> None:
        """Wait until new final blocks have been stored in ``chain.db`` since the last call."""

    def hurry(self) -> None:
        """Store the next final block without the usual pauses, because a reader waits for it."""


class Gatekeeper(Protocol):
    """Admits callers. If it also has ``member_of(state, key, name)``, one member's keys share the node's queues.

    If it has ``guest_of(state, key, name)``, the clients for which that returns a party are guests (``admission.py``).
    """

    def __call__(self, state: Readable, key: bytes, name: str, *, is_client: bool) -> tuple[str, str] | None:
        """Return None if a client or an observer may connect, else the code and the message of the refusal."""


class Access(Protocol):
    """The rights of one client to read blocks and rows."""

    @property
    def reads_all(self) -> bool:
        """Whether the client may read whole batches, receipts and snapshots."""

    def refusal(self, what: str) -> NotEntitled:
        """Return the error for a request that needs full read access."""

    def require_table(self, table: int) -> None:
        """Raise NotEntitled if single rows of this table are never served."""

    def require_proofs(self, proofs: Sequence[tuple[int, bytes, bytes]]) -> None:
        """Raise NotEntitled unless the client may have these proofs: (table, key, key of the row
        that the proof shows).
        """


class Application[AccessT: Access](Protocol):
    """The state machine that a network replicates. Workers call it too, so it must be safe in any thread."""

    # Blocks

    @property
    def urgent_operations(self) -> frozenset[int]:
        """The codes of the application's operations that may overtake a node's queues, such as votes."""

    def genesis_state(self, genesis: Genesis) -> core.Version:
        """Return the state at height 0, built on ``ledger/genesis_rows.py``."""

    def execute(
        self, parent: core.Version, batches: Sequence[core.Columns], header: Header, spec: Chainspec
    ) -> Outcome:
        """Execute a block's verified batches on the state after its parent. Raise PeerFault for an invalid header."""

    def trial_mode(self, state: Readable, genesis: Genesis) -> TrialMode:
        """Return how ``try_transactions`` would try the calls of the user's application on this state."""

    def try_transactions(
        self,
        state: core.Version,
        transactions: Sequence[tuple[bytes, bytes]],
        height: int,
        time_ms: int,
        spec: Chainspec,
        rules_version: int,
    ) -> Mapping[bytes, TrialRefusal]:
        """Return, by their bytes, the verified transactions (id, bytes) that should not enter the mempool.

        A node asks only if its genesis names a user's application.
        """

    def find_obstacle(self, state: Readable, genesis: Genesis, *, is_certified: bool) -> NodeStopped | None:
        """Return why this process must not execute the block after a state yet, such as missing code; else None.

        ``is_certified`` means that a final block has the roots with which the result is compared. A node asks only if
        its genesis names a user's application.
        """

    def explain_other_result(self, state: Readable, genesis: Genesis, height: int) -> NodeStopped | None:
        """Return the stop for a block whose certified roots differ here, if this process's environment may be why.

        A node asks only if its genesis names a user's application.
        """

    def explain_divergence(
        self,
        parent: core.Version | None,
        batches: Sequence[core.Columns],
        header: Header,
        spec: Chainspec,
        outcome: Outcome,
    ) -> str:
        """Describe a block whose result differs on other nodes. It may execute the block again, if it has ``parent``.

        A node asks only if its genesis names a user's application.
        """

    def runs_programs(self, batch: core.Columns) -> bool:
        """Return whether a batch runs users' code, whose time cannot be estimated."""

    def execution_us(self, batch: core.Columns) -> int:
        """Estimate a batch's execution time in microseconds. A node executes a short block in its main loop."""

    def next_task_ms(self, state: Readable) -> int | None:
        """Return when this state needs a block even without transactions; None if never."""

    def notices_outages(self, rules_version: int) -> bool:
        """Return whether a long gap between two blocks changes results, so that a jump of the clocks needs blocks."""

    def next_milestone_ms(self, state: Readable, time_ms: int, *, skips_routine: bool = False) -> int | None:
        """Return the time of the next block that must not be skipped when a development cluster's clocks jump.

        With ``skips_routine``, ignore the tasks that recur although no business depends on them.
        """

    # Clients

    @property
    def query_kinds(self) -> Collection[str]:
        """The query kinds that the application answers, in addition to those of ``network/queries.py``."""

    @property
    def guest_queries(self) -> Collection[str]:
        """The only query kinds, of the engine or the application, that a guest may send."""

    def gatekeeper(self, genesis: Genesis, *, serves_parties: bool) -> Gatekeeper:
        """Return the admission check of a network that is not public. ``serves_parties`` is the node's setting."""

    def access_roots(self, state: core.Version) -> tuple[bytes, bytes]:
        """Return two hashes: of the rows that list the members, and of those that hold their keys and read rights.

        A hash is empty if its rows cannot change. When a block changes either hash, a node checks its open sessions
        again.
        """

    def is_closed(self, state: Readable) -> bool:
        """Return whether some clients may not read everything."""

    def access(self, state: Readable, key: bytes, session: str, node_key: bytes, genesis: Genesis) -> AccessT:
        """Return the read rights of a client, given its key and its session's name, at the node with ``node_key``."""

    def may_read(self, access: AccessT, transaction: bytes) -> bool:
        """Return whether a client may have a signed transaction of a final block."""

    def effort(self, query: Query, state: FinalState) -> QueryEffort:
        """Return where an application query must be computed. The query's arguments are not validated yet."""

    def prepare(self, query: Query, state: FinalState, access: AccessT) -> tuple[Callable[[], Reply], int]:
        """Return the function that computes an answer, and its estimated time in microseconds.

        That function may run after ``state`` has moved on, and must not read it. Both steps may raise NoAnswer,
        NotEntitled, or PeerFault for malformed arguments.
        """

    def stream_named(self, name: str, subject: bytes, access: AccessT) -> bytes:
        """Return the key of the stream that the query ``recent`` names. Raise NoAnswer or NotEntitled."""

    def streams(
        self, header: Header, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]
    ) -> Mapping[bytes, Sequence[StreamEntry]]:
        """Return the entries that a final block adds to each stream. It is called only while clients follow some."""

    def log_head(self, state: Readable, subject: bytes, access: AccessT) -> LogHead | None:
        """Return the head of the log that the query ``log`` names. Raise NoAnswer or NotEntitled.

        ``state`` may be older than that of ``access``. Return None if it lacks the log yet.
        """

    def log_entries(
        self, head: LogHead, header: Header, batches: Sequence[core.Columns], codes: bytes
    ) -> Sequence[bytes]:
        """Return a log's entries in a final block, from its batches and receipts alone."""

    # The server

    @property
    def row_names(self) -> Mapping[tuple[Table, int], str]:
        """The label in the metrics for each (table, kind of row)."""

    def has_parked_tasks(self, state: Readable) -> bool:
        """Return whether a scheduled task has failed and waits for an operator. It is a metric."""

    def next_wake_up_ms(self, state: Readable) -> int | None:
        """Return the time of the first wake-up that user code has scheduled, or None. Its delay is a metric."""

    def keep_index(
        self, directory: Path, listens: Callable[[int], Awaitable[None]], log: Log, blocks: BlockSignal
    ) -> Awaitable[None]:
        """Run the node's history index until cancelled.

        ``listens`` is called with the index's port, or 0 while it starts.
        """

    def index_record(
        self, block: Block, before: core.Version, outcome: Outcome, batches: Sequence[core.Columns]
    ) -> bytes:
        """Return the data that the index needs of a final block. Only a node with an index calls it."""

    def indexed_height(self, directory: Path, network_id: bytes) -> int:
        """Return the height that a node's index has reached. Pruning keeps the blocks above it."""


_load_default: Callable[[], Application[Any]]


def set_default(load: Callable[[], Application[Any]]) -> None:
    """Set the default application for nodes that are given none. ``load`` is called only when a node needs it."""
    global _load_default
    _load_default = load


def application_or_default(application: Application[Any] | None) -> Application[Any]:
    """Return the given application, or else the default."""
    return _load_default() if application is None else application
