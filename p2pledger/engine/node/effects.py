"""The effects that a node returns to its peer, to be executed in order (``p2pledger.engine.network.effects``).

The engine's own effects that concern other nodes (``Broadcast``, ``Send``, ``WantBlock``, ``WantCertificates``,
``Evidence``, ``Offence``) pass through a node unchanged.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from enum import StrEnum
from typing import Any

from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import ProgressStatus, RuleNamesByIndex
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class Effect:
    """Base class of the effects of a node or a peer."""


@dataclass(frozen=True, slots=True)
class Persist(Effect):
    """Store these records in order. If they include an own vote, they must be durable before any later send."""

    records: tuple[Record, ...]


class JobKind(StrEnum):
    """Tells the shell where a ``Compute`` may run."""

    BOUNDED = "bounded"
    """It takes about as long as its estimate."""
    UNBOUNDED = "unbounded"
    """It may take much longer, so it never runs in the event loop."""
    TRIAL = "trial"
    """It may wait seconds for another process, so it has a thread of its own."""
    LOOKUP = "lookup"
    """It serves a reader, and is short."""
    STREAM = "stream"
    """It derives a block's entries for the readers that follow a stream."""
    QUERY = "query"
    """It serves a reader and may be long, so it runs in a thread, and gives way to all other work."""


@dataclass(frozen=True, slots=True)
class Compute(Effect):
    """A heavy, pure computation. ``run()`` may run in a thread, and its value comes back as ``Computed(job, value)``.

    ``cost_us`` is a rough estimate. The shell runs small jobs at once and large ones in a worker, and the simulator
    advances its clock by it. An exception from ``run`` is a bug, and stops the node.

    For a proof-of-work search, ``hashes`` returns the number of hashes behind a result. The simulator then charges
    those at the miner's modelled rate instead.
    """

    job: int
    run: Callable[[], Any] = field(repr=False)
    cost_us: int
    hashes: Callable[[Any], int] | None = field(default=None, repr=False)
    kind: JobKind = JobKind.BOUNDED


@dataclass(frozen=True, slots=True)
class Log(Effect):
    """A line for the operator's log. ``event`` is a stable name, and ``fields`` are plain values."""

    level: str
    event: str
    fields: tuple[tuple[str, str | int], ...] = ()


class Stage(StrEnum):
    """How far a batch or block has come at a node (``network/tracing.py``)."""

    MADE = "made"
    ARRIVED = "arrived"
    CHECKED = "checked"
    NAMED = "named"
    VOTED = "voted"
    EXECUTED = "executed"
    FINAL = "final"


@dataclass(frozen=True, slots=True)
class TraceMark(Effect):
    """A batch or block has reached a stage, and the shell records the time. Only tracing nodes emit it."""

    stage: Stage
    id: bytes
    size_bytes: int = 0
    is_block: bool = False
    block: bytes = b""
    """For a batch's mark, the id of the block that names the batch."""


def block_trace_marks(stage: Stage, block: Block) -> list[TraceMark]:
    """Return the trace marks of a stage for a complete block, and for the batches that it names."""
    own = TraceMark(stage, block.id, len(block.encode()), is_block=True)
    return [own, *(TraceMark(Stage.NAMED, digest, block=block.id) for digest in block.digests)]


@dataclass(frozen=True, slots=True)
class Halt(Effect):
    """Stop the node now, because continuing could violate safety."""

    code: str
    sentence: str


@dataclass(frozen=True, slots=True)
class StreamBatch(Effect):
    """Send a batch to all validators.

    It may be dropped, and is then fetched. ``is_new``: this node has just made it.
    """

    digest: bytes
    data: bytes
    is_new: bool = False


@dataclass(frozen=True, slots=True)
class WantBatches(Effect):
    """Fetch batches that a block names and this node lacks. ``hints`` are the node keys to ask, best first."""

    digests: tuple[bytes, ...]
    hints: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ReportAdmission(Effect):
    """The response to a client's submission: one code per transaction, where 0 means admitted."""

    client: int
    request: int
    codes: tuple[int, ...]
    retry_after_ms: int


@dataclass(frozen=True, slots=True)
class ReportFinal(Effect):
    """Final outcomes for a client: ids (n x 32 bytes), codes (n x 4 bytes), and the names of
    refusing rules by index.
    """

    client: int
    height: int
    time_ms: int
    ids: bytes
    codes: bytes
    rules: RuleNamesByIndex = ()


@dataclass(frozen=True, slots=True)
class ReportProgress(Effect):
    """Provisional outcomes for a client that follows its transactions. The fields are as in ``ReportFinal``."""

    client: int
    status: ProgressStatus
    height: int
    time_ms: int
    ids: bytes
    codes: bytes
    rules: RuleNamesByIndex = ()
