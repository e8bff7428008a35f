"""Finds an application whose results differ between processes, by executing each block a second time.

The twin is a child process with another hash seed, clock, time zone, environment and working directory. It keeps a
state of its own. Like a node that tries calls, it executes them once more than the first process, which exposes state
that outlives a call. It answers with its changed rows and receipt codes if a root differs.
"""

from __future__ import annotations

import ctypes
import datetime
import gc
import os
import pickle
import subprocess
import sys
import threading
import time
import weakref
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from functools import partial, wraps
from itertools import count
from pathlib import Path
from typing import IO, Any, Final

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.ledger.tables import KEY_WIDTHS
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.applications.differences import ChangedRows, changed_rows, first_difference
from p2pledger.primitives.applications.code import ApplicationCode, allow_code, load_code
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import Reason

_PortableCode = tuple[bytes, str, str, list[str]]
"""The source, class and path of a version, and the folders in which its libraries are found."""
_KEPT_VARIABLES: Final = ("DYLD_", "HOME", "LANG", "LC_", "LD_", "P2PLEDGER_", "PATH", "PYTHON", "TMPDIR")
"""The beginnings of the environment variables that the second process gets. An application must read none."""
_HINT: Final = "Use no files, environment variables, local time zone, or state in a library"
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


class _TwinProcess:
    """The second process. Its start takes a second, so all twins of this process share it."""

    def __init__(self) -> None:
        seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
        kept = {name: value for name, value in os.environ.items() if name.startswith(_KEPT_VARIABLES)}
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=kept | {"PYTHONHASHSEED": seed, "TZ": "XST-5:45", "PYTHONPATH": os.pathsep.join(_import_path())},
            cwd="/",
            start_new_session=True,  # Ctrl-C in an interactive session must not end it.
        )
        self._lock = threading.Lock()
        self.end = weakref.finalize(self, _end, self._process)
        self.closed_chains: list[int] = []
        """The chains that the next request drops. A garbage collection adds to it, so it takes no lock."""

    def request(self, chain: int, *message: object) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with self._lock:
            closed = [self.closed_chains.pop() for _ in range(len(self.closed_chains))]
            try:
                _write(self._process.stdin, (closed, chain, *message))
                answer = pickle.load(self._process.stdout)
            except BaseException as error:
                self.end()  # Its next answer would belong to this request.
                if isinstance(error, OSError | EOFError | ValueError):
                    raise P2PLedgerError("the second process has ended", code="twin_failed") from None
                raise
        if isinstance(answer, P2PLedgerError):
            raise P2PLedgerError("the second process has failed", why=str(answer), code="twin_failed")
        return answer


_processes: Final[dict[int, _TwinProcess]] = {}
"""The second process, by the identifier of its parent: a forked process needs its own."""
_chain_numbers: Final = count()


class Twin:
    """A chain in a second process, which executes the same blocks. It ends with ``close``, or with this object."""

    def __init__(self) -> None:
        process = _processes.get(os.getpid())
        if process is None or not process.end.alive:
            process = _processes[os.getpid()] = _TwinProcess()
        self._request = partial(process.request, number := next(_chain_numbers))
        self.close = weakref.finalize(self, process.closed_chains.append, number)
        """Free the chain's state."""

    def begin(self, genesis: Genesis, code: ApplicationCode, state: core.Version) -> None:
        """Start a new chain, whose first state here is ``state``. Raises Nondeterministic."""
        theirs = self._request("begin", genesis.encode(), _portable(code), state.root())
        if theirs is not None:
            raise _difference(
                0, changed_rows(core.empty_state(KEY_WIDTHS), state), theirs, core.empty_state(KEY_WIDTHS)
            )

    def allow(self, code: ApplicationCode) -> None:
        """Give the twin a further version."""
        self._request("allow", _portable(code))

    def check(self, parent: core.Version, header: Header, batches: Sequence[bytes], outcome: Outcome) -> None:
        """Execute the next block, which here has led from ``parent`` to ``outcome``. Raises Nondeterministic."""
        theirs = self._request("execute", header, list(batches), outcome.roots)
        if theirs is not None:
            rows, codes = theirs
            error = _difference(header.height, changed_rows(parent, outcome.version), rows, parent)
            if error.key is None and codes != outcome.codes:
                at = next(at for at in range(0, len(codes), 4) if codes[at : at + 4] != outcome.codes[at : at + 4])
                here, there = (Reason(int.from_bytes(each[at : at + 2])).title for each in (outcome.codes, codes))
                error.why = f"transaction {at // 4 + 1} of the block is {here} here, and {there} in a second process"
            raise error


def _import_path() -> list[str]:
    return [str(Path(each).absolute()) for each in sys.path]


def _portable(code: ApplicationCode) -> _PortableCode:
    return code.source, code.name, code.path, _import_path()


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


def _difference(height: int, here: ChangedRows, there: ChangedRows, parent: core.Version) -> Nondeterministic:
    where = f"block {height}" if height else "setup"
    error = Nondeterministic(f"the application is not deterministic in {where}", hint=_HINT)
    error.height = height
    if found := first_difference(parent, here, there, "in a second process"):
        error.why, error.key = found
    return error


class _TwinChain:
    """The twin's own state. Its public methods are the requests."""

    def begin(self, genesis: bytes, code: _PortableCode, root: bytes) -> ChangedRows | None:
        self._genesis = Genesis.decode(genesis)
        self._spec = Chainspec.of(self._genesis)
        self.allow(code)
        self._state = genesis_state(self._genesis)
        return None if self._state.root() == root else changed_rows(core.empty_state(KEY_WIDTHS), self._state)

    def allow(self, code: _PortableCode) -> None:
        source, name, path, sys.path[:] = code
        allow_code(self._genesis.network_id, load_code(source, name, path))

    def execute(
        self, header: Header, batches: list[bytes], roots: tuple[bytes, bytes]
    ) -> tuple[ChangedRows, bytes] | None:
        genesis, parent = self._genesis, self._state
        columns = [core.scan_batch(each, genesis.network_id, limits_of(genesis.parameters)) for each in batches]
        execute_block(parent, columns, header=header, spec=self._spec)
        outcome = execute_block(parent, columns, header=header, spec=self._spec)
        self._state = outcome.version
        return None if outcome.roots == roots else (changed_rows(parent, outcome.version), outcome.codes)


def _shift_clocks() -> None:
    """Move the clocks that an application can read. Two processes are otherwise within the same second."""
    for name in "time", "monotonic", "perf_counter":
        for reader, shift in (name, _CLOCK_SHIFT_S), (f"{name}_ns", _CLOCK_SHIFT_S * 10**9):
            read = getattr(time, reader)  # The guards of metered code know it by its name, which it keeps.
            setattr(time, reader, wraps(read)(lambda read=read, shift=shift: read() + shift))

    def now(cls: type[datetime.datetime], tz: datetime.tzinfo | None = None) -> datetime.datetime:
        return cls.fromtimestamp(time.time(), tz)

    def utcnow(cls: type[datetime.datetime]) -> datetime.datetime:
        return cls.now(datetime.UTC).replace(tzinfo=None)

    # The class itself is changed: annotations, pydantic and isinstance would not take a subclass for it.
    [members] = gc.get_referents(vars(datetime.datetime))
    members.update(now=classmethod(now), utcnow=classmethod(utcnow))
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(datetime.datetime))


def _serve() -> None:
    _shift_clocks()
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    requests = os.fdopen(os.dup(sys.stdin.fileno()), "rb")
    for stream in sys.stdin, sys.stdout:  # The application may print or read.
        os.dup2(os.open(os.devnull, os.O_RDWR), stream.fileno())
    sys.breakpointhook = lambda *_, **__: None
    chains = defaultdict[int, _TwinChain](_TwinChain)
    with suppress(EOFError, BrokenPipeError, KeyboardInterrupt):
        while True:
            closed, number, request, *arguments = pickle.load(requests)
            for each in closed:
                chains.pop(each, None)
            try:
                answer = getattr(chains[number], request)(*arguments)
            except P2PLedgerError as error:
                answer = error
            _write(answers, answer)


if __name__ == "__main__":
    _serve()
