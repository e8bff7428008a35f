"""The observations of a run, as plain numbers and bytes. They are the checkers' only input.

Nothing here interprets anything. Blocks, batches, votes and state rows are the bytes that honest nodes wrote or sent;
the checkers decode them independently (``p2pledger.lab.sim.checkers``).
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Violation:
    """A property that was violated under one seed: the checker that found it, and its observation."""

    seed: int
    checker: str
    detail: str


@dataclass(frozen=True, slots=True)
class FinalClaim:
    """An honest node called this block final at this height."""

    time_us: int
    node: str
    height: int
    block: bytes


@dataclass(frozen=True, slots=True)
class RootClaim:
    """The state root that an honest node has after a final height."""

    node: str
    height: int
    root: bytes


@dataclass(frozen=True, slots=True)
class VoteSent:
    """A vote (canonical bytes) that left an honest node; only its own votes are listed."""

    time_us: int
    node: str
    vote: bytes


@dataclass(frozen=True, slots=True)
class Notice:
    """An honest node told a client that its transaction is final, with this outcome."""

    time_us: int
    node: str
    client: str
    session: int
    transaction: bytes
    height: int
    code: int
    operation: int


@dataclass(frozen=True, slots=True)
class ProgressNotice:
    """A status update that an honest node sent to a client: 1 pending, 2 reverted or 3 confirmed."""

    time_us: int
    node: str
    client: str
    session: int
    transaction: bytes
    status: int
    height: int
    outcome: bytes
    """The receipt's code and operation index, in 4 bytes."""


@dataclass(frozen=True, slots=True)
class QueuePeak:
    """The peak size of a bounded queue in bytes, and its limit."""

    place: str
    bytes: int
    limit_bytes: int


@dataclass(frozen=True, slots=True)
class StateRows:
    """The newest final state of an honest node: rows (key, value) of each table, in order of the keys."""

    node: str
    height: int
    tables: tuple[tuple[tuple[bytes, bytes], ...], ...]


@dataclass(frozen=True, slots=True)
class BlockChanges:
    """The effect of a final block: (table, key, value or None) of the rows that it changed, and the root after it."""

    height: int
    time_ms: int
    rows: tuple[tuple[int, bytes, bytes | None], ...]
    root: bytes
    codes: bytes = b""
    """The receipt codes, in 4 bytes per transaction."""


@dataclass(frozen=True, slots=True)
class ClockReading:
    """An honest node's clocks when it voted to notarise a block. ``limit_ms``: its Unix time plus ``max_drift_ms``."""

    time_us: int
    node: str
    block: bytes
    steady_ms: int
    limit_ms: int


@dataclass(frozen=True, slots=True)
class StoreContents:
    """The contents of a node's files. ``snapshots`` says for each snapshot's height whether its file is intact."""

    finals: dict[int, bytes]
    blocks: dict[bytes, bytes]
    batches: dict[bytes, bytes]
    receipts: dict[int, bytes]
    certificates: tuple[bytes, ...]
    votes: tuple[bytes, ...]
    snapshots: dict[int, bool]
    anchor_height: int
    joined_height: int
    """The height of the snapshot from which the node began, or 0."""
    floor_view: int
    """The view below which votes are pruned."""


@dataclass(frozen=True, slots=True)
class Restart:
    """One restart of a node: the records that its store had acknowledged, and the contents ``found`` afterwards."""

    node: str
    finals: dict[int, bytes]
    blocks: tuple[bytes, ...]
    batches: tuple[bytes, ...]
    votes: tuple[bytes, ...]
    found: StoreContents
    may_vote: bool


@dataclass(frozen=True, slots=True)
class StoreAudit:
    """A store at the end of a run, and the findings of the product's own ``verify``."""

    node: str
    found: StoreContents
    keep_blocks: int
    findings: tuple[str, ...]


@dataclass(slots=True)
class Evidence:
    """All observations of one run. ``blocks`` and ``batches`` are those that honest nodes stored, by id and digest."""

    seed: int
    genesis: bytes
    honest: dict[bytes, str] = field(default_factory=dict)
    """The honest nodes' names by node key."""
    finals: list[FinalClaim] = field(default_factory=list)
    roots: list[RootClaim] = field(default_factory=list)
    votes: list[VoteSent] = field(default_factory=list)
    notices: list[Notice] = field(default_factory=list)
    progress: list[ProgressNotice] = field(default_factory=list)
    blocks: dict[bytes, bytes] = field(default_factory=dict)
    batches: dict[bytes, bytes] = field(default_factory=dict)
    certificates: dict[bytes, str] = field(default_factory=dict)
    """For each encoded certificate, the first honest node that stored it."""
    receipts: list[tuple[str, int, bytes]] = field(default_factory=list)
    """The stored receipts, as (node, height, 4 bytes per transaction)."""
    states: list[StateRows] = field(default_factory=list)
    queues: dict[str, QueuePeak] = field(default_factory=dict)
    asked: Counter[tuple[str, int, bytes]] = field(default_factory=Counter)
    """The number of submissions of each (client, session, transaction)."""
    wanted: list[tuple[str, bytes]] = field(default_factory=list)
    """(client, transaction) of every order that must get an outcome."""
    unsettled: list[tuple[str, bytes, str]] = field(default_factory=list)
    """(client, transaction, last status) of the orders that got none."""
    heights: dict[str, int] = field(default_factory=dict)
    """The final height of each honest node, when the time for catching up was over."""
    idle_frames: int = 0
    """The number of frames that honest nodes sent while there was nothing to do."""
    has_byzantine_nodes: bool = False
    idle_timers: int = 0
    idle_s: int = 0
    breaches: list[tuple[str, str, str]] = field(default_factory=list)
    """(checker, node, sentence) of the violations that the simulation itself detects, such as an exception."""
    business: set[bytes] = field(default_factory=set)
    """The transactions that belong to the market business (``p2pledger.lab.sim.business``)."""
    changes: list[BlockChanges] = field(default_factory=list)
    """The changes of each final block; empty under rules version 1."""
    is_business_over: bool = False
    hearsay: list[tuple[bytes, int]] = field(default_factory=list)
    """The (transaction, height) pairs that Byzantine nodes reported to clients as final."""
    reached: Counter[str] = field(default_factory=Counter)
    """How often the run reached each "fault: KIND", "recovery: PATH", "operation: NAME" and so on."""
    is_modelled: bool = True
    """Whether the reference ledger models the run's operations.

    If not, it follows only the validators and the rules version.
    """
    readings: list[ClockReading] = field(default_factory=list)
    restarts: list[Restart] = field(default_factory=list)
    audits: list[StoreAudit] = field(default_factory=list)
    genesis_root: bytes = b""
    """The root of the first state, if an application has written rows that the reference ledger does not know."""

    def queue_peak(self, place: str, size_bytes: int, limit_bytes: int) -> None:
        known = self.queues.get(place)
        if known is None or size_bytes > known.bytes:
            self.queues[place] = QueuePeak(place, size_bytes, limit_bytes)
