"""The views of past runs of programs. A trace repeats one run from its stored inputs, without its block."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import takewhile
from struct import Struct
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.programs.host import SYSTEM_STATE, ZERO
from p2pledger.market.features.programs.rows import File, FileRow, file_key
from p2pledger.market.features.programs.running import Inputs, environment_of
from p2pledger.market.features.programs.trials import MAX_FIRST_STEP, PageFull, Tracer
from p2pledger.market.history.packed import MAX_IN_BLOCK
from p2pledger.market.history.program_streams import PROGRAM_STREAMS, program_stream
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.programs import address_of
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.programs import ProgramRun, ProgramRuns, ProgramTrace, RunLine

_CURSOR: Final = Struct(">QI")
"""The format of a page cursor: the height of the page's last run, and its position in that block's stream."""
_PAGE_BYTES: Final = 524_288
_MAX_HEIGHT: Final = 2**62
_Entry = tuple[int, int, Any]
"""A stream entry with its block: (height, time in ms, entry). The entry's first item is its position."""


def program_runs(index: IndexReader, read: Reading, fields: Fields) -> ProgramRuns:
    """Return a page of the runs of a program with their events; with a caller, only that caller's."""
    program, caller, is_newest_first = (
        fields.binary("program", 32),
        optional(fields, "caller"),
        fields.boolean("newest"),
    )
    limit, after = fields.integer("limit", least=1, most=PAGE), optional(fields, "after", _CURSOR.size)
    read.scope.require("the calls of", [program, caller] if caller else [program])
    stream, newest = program_stream(program, caller), read.block.height
    height, place = _CURSOR.unpack(after) if after else (newest + 1, 0) if is_newest_first else (index.base + 1, 0)
    if height > _MAX_HEIGHT:
        raise PeerFault("the cursor does not belong to this view", code="malformed")
    entries: Iterator[_Entry]
    if is_newest_first:
        chunks = index.streamed_before(stream, *min((height, place), (newest + 1, 0)))
        entries = ((at, time_ms, entry) for at, time_ms, chunk in chunks for entry in reversed(chunk))
    else:
        entries = takewhile(lambda each: each[0] <= newest, _from(index, stream, height, place))
    lines, size = list[RunLine](), 0
    for at, time_ms, entry in entries:
        if len(lines) == limit or size > _PAGE_BYTES:
            return ProgramRuns(tuple(lines), after, after)
        lines.append(_line(at, time_ms, entry[1:]))
        after, size = _CURSOR.pack(at, entry[0]), size + len(entry[4])
    return ProgramRuns(tuple(lines), b"", after)


def transaction_runs(index: IndexReader, read: Reading, fields: Fields) -> ProgramRuns:
    """Return a transaction's program runs, limited to those whose program or caller the reader may read."""
    transaction = fields.binary("transaction", 32)
    [outcome] = index.outcomes([transaction])
    if outcome is None or outcome.height > read.block.height:
        raise NoView("unknown_transaction", "no block up to this height contains the transaction")
    time_ms, stored = index.time_at(outcome.height) or 0, index.streamed_at(PROGRAM_STREAMS, outcome.height)
    lines = [_line(outcome.height, time_ms, each) for each in stored if each[1] == transaction and each[4]]
    readable = [line for line in lines if read.scope.may_read_any((line.run.program, line.run.caller))]
    return ProgramRuns(tuple(sorted(readable, key=lambda line: line.number)), b"", b"")


def past_trace(index: IndexReader, read: Reading, fields: Fields) -> ProgramTrace:
    """Replay a past run of a program, given by its height and number, and return a page of its execution steps."""
    program, height = fields.binary("program", 32), fields.integer("height", least=1, most=_MAX_HEIGHT)
    number, tracer = fields.integer("number"), Tracer(fields.integer("first", most=MAX_FIRST_STEP))
    blocks = takewhile(
        lambda each: each[0] == height <= read.block.height, _from(index, program_stream(program), height, 0)
    )
    found = next(((time_ms, entry) for _, time_ms, entry in blocks if entry[3] == number and entry[5]), None)
    if found is None:
        read.scope.require("the calls of", [program])
        raise NoView("unknown_run", f"block {height} has no run {number} of this program")
    time_ms, (*_, packed, stored) = found
    report, inputs = unpack(ProgramRun, packed), Inputs(*stored)
    # A deployment that failed has left no account, so its deployer stands for it.
    if not all(map(read.scope.may_read, (report.caller if inputs.code else program, *inputs.programs))):
        raise read.scope.refusal("the storage of a program that this run reaches")
    if inputs.gas:
        message = core.evm.Message(
            inputs.sender, address_of(program), report.data, inputs.gas - 1, code=inputs.code or None
        )
        environment = environment_of(BlockContext(height, time_ms, read.block.spec, read.block.rules_version))
        with suppress(PageFull):
            core.trace_program(_Replay(index, height, inputs), environment, message, tracer.step, core.keccak256)
    return tracer.page()


VIEWS: Final[Mapping[str, tuple[int, Callable[[IndexReader, Reading, Fields], object]]]] = {
    "program_runs": (5, program_runs),
    "transaction_runs": (1, transaction_runs),
    "past_program_trace": (4, past_trace),
}
"""Maps the name of each view of past runs to (number of arguments, function)."""


def _from(index: IndexReader, stream: bytes, height: int, place: int) -> Iterator[_Entry]:
    """Yield a stream's entries after a position. Entries may be large, so they are read in small pages."""
    while blocks := list(index.executions(stream, height, min(place, MAX_IN_BLOCK), 128)):
        for block in blocks:
            entries: Any = block.entries
            yield from ((block.height, block.time_ms, entry) for entry in entries)
            height, place = block.height, entries[-1][0]


def _line(height: int, time_ms: int, entry: Any) -> RunLine:
    return RunLine(height, time_ms, entry[1], entry[2], unpack(ProgramRun, entry[3]))


class _Replay:
    """A program host that replays the ledger's recorded answers."""

    def __init__(self, index: IndexReader, height: int, inputs: Inputs) -> None:
        self._states = Books(index.at(height)), Books(index.at(height - 1))  # The block may have cleared a program.
        self._programs = {address_of(program): program for program in inputs.programs}
        self._storage = {loaded[:52]: loaded[52:] for loaded in inputs.loads}
        self._answers = iter(inputs.answers)

    def account(self, address: bytes, /) -> core.evm.AccountState:
        if address in self._programs:
            rows = (books.row(FileRow, file_key(self._programs[address], File.CODE)) for books in self._states)
            if (row := next(filter(None, rows), None)) is None:
                raise NoView(
                    "unknown_file",
                    "the run called a program that was deployed in the same failed transaction, so its code is not "
                    "stored",
                )
            return core.evm.AccountState(row.content)
        return SYSTEM_STATE if address == core.evm.SYSTEM_ADDRESS else core.evm.AccountState()

    def load(self, address: bytes, key: bytes, /) -> bytes:
        return self._storage.get(address + key, ZERO)

    def system(self, call: core.evm.SystemCall, /) -> tuple[bool, int, bytes]:
        return next(self._answers)

    def undo(self, count: int, /) -> None:
        pass
