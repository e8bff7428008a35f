"""Finds an application whose results differ between processes, by executing each block a second time.

The twin is a child process with another hash seed, clock, time zone and working directory. It keeps a state of its own.
Like a node that tries calls, it executes them once more than the first process, which exposes global variables. For
each block it answers with its roots and receipt codes, and with its changed rows if a root differs.
"""

from __future__ import annotations

import datetime
import os
import pickle
import subprocess
import sys
import time
import weakref
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Final, Self

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.applications.rows import (
    ApplicationEvent,
    CallResultRow,
    KeyedResultRow,
    ScheduledCall,
    StoreRow,
)
from p2pledger.primitives.applications.code import ApplicationCode, allow_code, load_code
from p2pledger.primitives.applications.values import decode_key, decode_value
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import Reason

_Rows = dict[tuple[int, bytes], bytes | None]
_HINT: Final = "Use no clock, random numbers, files, global variables or order of sets"
_MAX_SHOWN: Final = 200
_END_WITHIN_S: Final = 2.0
_CLOCK_SHIFT_S: Final = 400 * 86_400 + 3_661
"""It changes every field of a date and time."""


class Nondeterministic(P2PLedgerError):
    """Two processes have executed the block of ``height`` differently.

    ``key`` is the first key of the store whose values differ, or None if the stores agree and something else does not.
    """

    code = "nondeterministic"
    height: int = 0
    key: tuple[Any, ...] | None = None


class InvariantBroken(P2PLedgerError):
    """An ``@invariant`` of the application has failed after a block."""

    code = "invariant_broken"


class Twin:
    """A second process that executes the same blocks. It ends with ``close``, or with this object."""

    def __init__(self) -> None:
        seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
        path = os.pathsep.join([str(Path(each).absolute()) for each in sys.path])
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=os.environ | {"PYTHONHASHSEED": seed, "TZ": "XST-5:45", "PYTHONPATH": path},
            cwd="/",
        )
        self.close = weakref.finalize(self, _end, self._process)
        """End the process."""

    def begin(self, genesis: Genesis, code: ApplicationCode, state: core.Version) -> None:
        """Start a new chain, whose first state here is ``state``. Raises Nondeterministic."""
        theirs = self._request("begin", genesis.encode(), _portable(code), state.root())
        if theirs is not None:
            raise _difference(
                0, _changed_rows(core.empty_state(KEY_WIDTHS), state), theirs, core.empty_state(KEY_WIDTHS)
            )

    def allow(self, code: ApplicationCode) -> None:
        """Give the twin a further version."""
        self._request("allow", _portable(code))

    def check(self, parent: core.Version, header: Header, batches: Sequence[bytes], outcome: Outcome) -> None:
        """Execute the next block, which here has led from ``parent`` to ``outcome``. Raises Nondeterministic."""
        theirs = self._request("execute", header, list(batches), outcome.roots)
        if theirs is not None:
            rows, codes = theirs
            error = _difference(header.height, _changed_rows(parent, outcome.version), rows, parent)
            if error.key is None and codes != outcome.codes:
                at = next(at for at in range(0, len(codes), 4) if codes[at : at + 4] != outcome.codes[at : at + 4])
                here, there = (Reason(int.from_bytes(each[at : at + 2])).title for each in (outcome.codes, codes))
                error.why = f"transaction {at // 4 + 1} of the block is {here} here, and {there} in a second process"
            raise error

    def _request(self, *message: object) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        try:
            _write(self._process.stdin, message)
            answer = pickle.load(self._process.stdout)
        except (OSError, EOFError, ValueError):
            raise P2PLedgerError("the second process has ended", code="twin_failed") from None
        if isinstance(answer, P2PLedgerError):
            raise P2PLedgerError("the second process has failed", why=str(answer), code="twin_failed")
        return answer


def _portable(code: ApplicationCode) -> tuple[bytes, str, str]:
    return code.source, code.name, code.path


def _write(file: IO[bytes], message: object) -> None:
    pickle.dump(message, file)
    file.flush()


def _end(process: subprocess.Popen[bytes]) -> None:
    for pipe in process.stdin, process.stdout:
        with suppress(OSError):
            assert pipe is not None
            pipe.close()
    try:
        process.wait(_END_WITHIN_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _changed_rows(before: core.Version, after: core.Version) -> _Rows:
    return dict(_changes(before, after))


def _changes(before: core.Version, after: core.Version) -> Iterator[tuple[tuple[int, bytes], bytes | None]]:
    for table in after.changed_tables(before):
        cursor = None
        while page := after.changes(before, table, cursor):
            yield from (((table, key), row) for key, _, row in page)
            cursor = page[-1][0]


def _difference(height: int, here: _Rows, there: _Rows, parent: core.Version) -> Nondeterministic:
    """Describe the first row that differs. The application's own rows come first, since the others follow from them."""
    where = f"block {height}" if height else "setup"
    error = Nondeterministic(f"the application is not deterministic in {where}", hint=_HINT)
    error.height = height
    for table, key in sorted(here.keys() | there.keys(), key=lambda place: (place[0] != Table.PROGRAMS, place)):
        own, other = (each.get((table, key), parent.get(table, key)) for each in (here, there))
        if own != other:
            (name, first), (_, second) = (_describe(table, key, row) for row in (own, other))
            error.why = f"{name} is {first:.{_MAX_SHOWN}} here, and {second:.{_MAX_SHOWN}} in a second process"
            error.key = decode_key(key[1:]) if (table, key[0]) == (StoreRow.table, StoreRow.kind) else None
            break
    return error


def _describe(table: int, key: bytes, row: bytes | None) -> tuple[str, str]:
    """Return the name and the content of a row, in the application's terms where it has any."""
    kind = key[0] if table == Table.PROGRAMS else None
    text: object
    if kind == StoreRow.kind:
        name, text = f"the key {decode_key(key[1:])!r}", row and repr(decode_value(StoreRow.decode(row).value))
    elif kind == ApplicationEvent.kind:
        event = ApplicationEvent.decode(row) if row else None
        name, text = f"event {int.from_bytes(key[1:9])}", event and f"{event.name} {decode_value(event.fields)!r}"
    elif kind == ScheduledCall.kind:
        call = ScheduledCall.decode(row) if row else None
        name, text = "a wake-up", call and f"{call.method} {decode_value(call.arguments)!r}"
    elif kind in (CallResultRow.kind, KeyedResultRow.kind):
        name = f"the result of transaction {key[9:41].hex()[:16]}"
        text = row and repr(decode_value(CallResultRow.decode(row).value))
    else:
        name, text = f"row {key.hex()} of the table {Table(table).name}", row and row.hex()
    return name, str(text or "absent")


class _TwinChain:
    """The twin's own state. Its public methods are the requests."""

    def begin(self, genesis: bytes, code: tuple[bytes, str, str], root: bytes) -> _Rows | None:
        self._genesis = Genesis.decode(genesis)
        self._spec = Chainspec.of(self._genesis)
        self.allow(code)
        self._state = genesis_state(self._genesis)
        return None if self._state.root() == root else _changed_rows(core.empty_state(KEY_WIDTHS), self._state)

    def allow(self, code: tuple[bytes, str, str]) -> None:
        allow_code(self._genesis.network_id, load_code(*code))

    def execute(self, header: Header, batches: list[bytes], roots: tuple[bytes, bytes]) -> tuple[_Rows, bytes] | None:
        genesis, parent = self._genesis, self._state
        columns = [core.scan_batch(each, genesis.network_id, limits_of(genesis.parameters)) for each in batches]
        execute_block(parent, columns, header=header, spec=self._spec)
        outcome = execute_block(parent, columns, header=header, spec=self._spec)
        self._state = outcome.version
        return None if outcome.roots == roots else (_changed_rows(parent, outcome.version), outcome.codes)


def _shift_clocks() -> None:
    """Move the clocks that an application can read. Two processes are otherwise within the same second."""
    for name in "time", "monotonic", "perf_counter":
        for reader, shift in (name, _CLOCK_SHIFT_S), (f"{name}_ns", _CLOCK_SHIFT_S * 10**9):
            setattr(time, reader, lambda read=getattr(time, reader), shift=shift: read() + shift)  # noqa: B008

    class Shifted(datetime.datetime):
        @classmethod
        def now(cls, tz: datetime.tzinfo | None = None) -> Self:
            return cls.fromtimestamp(time.time(), tz)

        @classmethod
        def utcnow(cls) -> Self:
            return cls.now(datetime.UTC).replace(tzinfo=None)

    Shifted.__name__ = Shifted.__qualname__ = "datetime.datetime"  # Its repr stays the same.
    vars(datetime)["datetime"] = Shifted


def _serve() -> None:
    _shift_clocks()
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # The application may print.
    chain = _TwinChain()
    with suppress(EOFError, BrokenPipeError, KeyboardInterrupt):
        while True:
            request, *arguments = pickle.load(sys.stdin.buffer)
            try:
                answer = getattr(chain, request)(*arguments)
            except P2PLedgerError as error:
                answer = error
            _write(answers, answer)


if __name__ == "__main__":
    _serve()
