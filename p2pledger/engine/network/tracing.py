"""The trace format, which records when each batch and block reached each stage, and its analysis.

A node under trace emits a ``TraceMark`` for each stage (``node/effects.py``), without a time, since this layer reads no
clock. The server writes a line for each, with the time at which it handled the mark, by a clock that all processes of
one machine share (CLOCK_MONOTONIC, microseconds):

    p2pledger.trace/1 KEY NAME                          the first line: whose it is
    time_us,stage,what,id,size_bytes,block              and so on

    made          this node made it, and sends it from now on
    first_byte    the first byte of a frame with it came, from anybody
    complete      the last byte came
    checked       it was found right here: a batch with all its signatures, a block with all its batches
    named         (batch) ``block`` names it
    voted         (block) this node's vote for it leaves: the disk has it. Under simplex
    executed      (block) it has been executed on top of its parent
    final         (block) it is known to be final

A stage may come several times (a batch from two peers, a vote again): the first one counts. A batch has no votes of its
own; it is voted for, executed and final with the first block that names it.

The trace of a crashed node may end in mid-line. A trace that reaches its size limit ends with ``full``.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.engine.node.effects import Stage, TraceMark
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration

TRACE_SCHEMA: Final = "p2pledger.trace/1"
TRUNCATION_MARKER: Final = "full"
_COLUMNS: Final = "time_us,stage,what,id,size_bytes,block"


@dataclass(frozen=True, slots=True)
class TraceEvent:
    """One line of a trace. ``stage`` is a ``Stage``, or ``first_byte`` or ``complete`` for a frame's arrival."""

    time_us: int
    stage: str
    is_block: bool
    id: bytes
    size_bytes: int
    block: bytes = b""


@dataclass(frozen=True, slots=True)
class Trace:
    """One node's trace. ``is_full``: it was cut off at the size limit."""

    name: str
    key: bytes
    moments: tuple[TraceEvent, ...]
    is_full: bool = False


def header_line(name: str, key: bytes) -> str:
    """Return the two header lines of a trace file: the format with the node's key and name, and the column names."""
    return f"{TRACE_SCHEMA} {key.hex()} {name}\n{_COLUMNS}\n"


def format_trace_line(time_us: int, mark: TraceMark, stage: str = "") -> str:
    """Return the trace line of a mark. ``stage``, if given, replaces the mark's stage."""
    what = "block" if mark.is_block else "batch"
    return f"{time_us},{stage or mark.stage},{what},{mark.id.hex()},{mark.size_bytes},{mark.block.hex()}\n"


def parse_trace(text: str, *, where: str = "") -> Trace:
    """Parse a trace, ignoring an incomplete last line. Raises BadConfiguration for any other format or version."""
    head, _, rest = text.partition("\n")
    match head.split(" ", 2):
        case [schema, key, name] if schema == TRACE_SCHEMA:
            pass
        case _:
            raise BadConfiguration(f"this is not a trace with schema {TRACE_SCHEMA}", where=where, why=head[:80])
    lines = rest.split("\n")
    moments, is_full = [], False
    for number, line in enumerate(lines[1:-1], 3):
        if line == TRUNCATION_MARKER:
            is_full = True
            continue
        try:
            time_us, stage, what, identifier, size_bytes, block = line.split(",")
            moments.append(
                TraceEvent(
                    int(time_us),
                    stage,
                    {"block": True, "batch": False}[what],
                    bytes.fromhex(identifier),
                    int(size_bytes),
                    bytes.fromhex(block),
                )
            )
        except ValueError, KeyError:
            raise BadConfiguration("a line of a trace is damaged", where=where, why=f"line {number}") from None
    return Trace(name, bytes.fromhex(key), tuple(moments), is_full)


class Timelines:
    """The traces of several nodes of one machine, put together.

    ``first_reached_us(name, stage, id)``: when a node first reached that stage with a batch or block.
    """

    def __init__(self, traces: Iterable[Trace]) -> None:
        self.nodes: list[str] = []
        self.sizes: dict[bytes, int] = {}
        """The size in bytes of each batch or block, by id."""
        self.batches_of: dict[bytes, tuple[bytes, ...]] = {}
        """Block -> the batches that it names, in trace order."""
        self.block_of: dict[bytes, bytes] = {}
        """For each batch, the first block that any node saw naming it."""
        self.made_by: dict[bytes, str] = {}
        self._first_reached_us: dict[tuple[str, str, bytes], int] = {}
        self._blocks: set[bytes] = set()
        named: list[TraceEvent] = []
        for trace in traces:
            self.nodes.append(trace.name)
            for moment in trace.moments:
                if moment.size_bytes:
                    self.sizes[moment.id] = moment.size_bytes
                if moment.is_block:
                    self._blocks.add(moment.id)
                if moment.stage == Stage.NAMED:
                    named.append(moment)
                    continue
                if moment.stage == Stage.MADE:
                    self.made_by.setdefault(moment.id, trace.name)
                place = trace.name, moment.stage, moment.id
                self._first_reached_us[place] = min(moment.time_us, self._first_reached_us.get(place, moment.time_us))
        listed: dict[bytes, dict[bytes, None]] = {}
        for moment in sorted(named, key=lambda moment: moment.time_us):
            self.block_of.setdefault(moment.id, moment.block)
            listed.setdefault(moment.block, {})[moment.id] = None
        self.batches_of = {block: tuple(batches) for block, batches in listed.items()}

    @property
    def blocks(self) -> tuple[bytes, ...]:
        """All blocks that some node made, in the order of their making."""
        made = [(time_us, item) for (_, stage, item), time_us in self._first_reached_us.items() if stage == Stage.MADE]
        return tuple(item for _, item in sorted(made) if item in self._blocks)

    def first_reached_us(self, name: str, stage: str, item: bytes) -> int | None:
        """Return when a node first reached a stage, in microseconds of the machine's clock; None if it never did.

        For a batch, the stages after ``checked`` are those of the block that names it.
        """
        if stage in (Stage.VOTED, Stage.EXECUTED, Stage.FINAL):
            item = self.block_of.get(item, item)
        return self._first_reached_us.get((name, stage, item))
