"""SQL over the tables, read-only and under limits.

DuckDB runs the queries, since it adds decimals exactly. It does so in a process of its own (``sql_worker.py``): some
queries keep DuckDB from enforcing its own limits, but a process can always be killed.
"""

from __future__ import annotations

import json
import os
import pickle
import select
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Final

from p2pledger.engine import system
from p2pledger.engine.server.hosting.children import module_command, start_child
from p2pledger.oversight.data.columns import Column, Kind
from p2pledger.oversight.data.packages import require_packages
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError

if TYPE_CHECKING:
    from p2pledger.oversight.data.source import Selection


RESULT_FILE: Final = "result.jsonl"
MAX_DISK_BYTES: Final = 4 * 2**30
"""The disk limit for a query's result. DuckDB may use as much again for sorting."""
_POLL_INTERVAL_S: Final = 0.02
_START_S: Final = 120.0
_QUIET_S: Final = 5.0
_READ_BYTES: Final = 65_536
_LESS: Final = "Read less with --from, --to, --asset or --party"


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of one query.

    ``seconds`` does not count its first reading of each table, which the ledger bounds and the cache keeps.
    """

    seconds: float = 30.0
    memory_mib: int = 1_024


@dataclass(frozen=True, slots=True)
class Result:
    """A result on disk. It is readable until the session's next query."""

    columns: tuple[Column, ...]
    count: int
    path: Path

    def rows(self) -> Iterator[list[Any]]:
        """Yield the result's rows as lists of JSON values. Decimals are exact strings, and times are ISO 8601."""
        with self.path.open("rb") as file:
            for page in file:
                yield from json.loads(page)


def too_much_memory(limits: Limits) -> InvalidInput:
    what = f"the query needs more than {limits.memory_mib:,} MiB of memory"
    return InvalidInput(what, hint=f"{_LESS}, or allow more with --memory", code="sql_too_much_memory")


class Session:
    """Runs queries in sequence.

    The worker starts immediately, and loads while the caller determines the selection. ``notify`` gets a sentence for
    the user if reading the tables takes long.
    """

    def __init__(self, limits: Limits, notify: Callable[[str], None] = lambda sentence: None) -> None:
        require_packages("SQL", "duckdb", "pyarrow")
        self._limits, self._notify, self._reading_s = limits, notify, 0.0
        self._scratch = TemporaryDirectory(prefix="p2pledger-sql-")
        self._worker: subprocess.Popen[bytes] | None = _start_worker()
        self._about: tuple[Path, Selection] | None = None

    def close(self) -> None:
        self._stop()
        self._scratch.cleanup()

    def query(self, directory: Path, selection: Selection, sql: str) -> Result:
        """Query the index of the node in ``directory``.

        A refusal raises InvalidInput with a code that begins with ``sql_``. The session remains usable.
        """
        sql.encode()  # Half a letter is told as such, and not as a fault of the worker.
        scratch = Path(self._scratch.name)
        if self._about != (directory, selection):
            if self._about is not None:
                self._stop()
            self._worker = self._worker or _start_worker()
            self._query((directory, selection, self._limits, scratch), _START_S)
            self._about = directory, selection
        answer = self._query(sql, self._limits.seconds)
        if "refusal" in answer:
            raise InvalidInput(**answer["refusal"])
        columns = tuple(Column(name, Kind[kind]) for name, kind in answer["columns"])
        return Result(columns, answer["count"], scratch / RESULT_FILE)

    def _query(self, question: object, seconds: float) -> Any:
        worker = self._worker
        assert worker is not None
        assert worker.stdin is not None
        try:
            with suppress(BrokenPipeError):  # That it has ended is told below.
                worker.stdin.write(pickle.dumps(question))
                worker.stdin.flush()
            answer = self._wait(worker, seconds)
            if "failure" in answer:
                raise P2PLedgerError(**answer["failure"])
            return answer
        except BaseException:
            self._stop()
            raise

    def _wait(self, worker: subprocess.Popen[bytes], seconds: float) -> Any:
        """Enforce the limits until the worker answers. Its other messages stop and start the query's clock."""
        assert worker.stdout is not None
        received, is_counted, used_s = b"", True, 0.0
        before_s = measured_s = time.monotonic()
        while True:
            is_ready = select.select([worker.stdout], [], [], _POLL_INTERVAL_S)[0]
            now_s = time.monotonic()
            if is_counted:
                used_s += now_s - before_s
            else:
                self._count_reading(now_s - before_s)
            before_s = now_s
            if used_s > seconds:
                hint = f"{_LESS}, or allow more with --seconds"
                raise InvalidInput(f"the query ran longer than {seconds:g} s", hint=hint, code="sql_too_long")
            if now_s - measured_s >= _POLL_INTERVAL_S:
                measured_s = now_s
                if _resident_mib(worker.pid) > self._limits.memory_mib:
                    raise too_much_memory(self._limits)
            if not is_ready:
                continue
            if not (data := os.read(worker.stdout.fileno(), _READ_BYTES)):
                what = "the SQL engine's process ended unexpectedly"
                raise P2PLedgerError(what, why=f"exit code {worker.wait()}", code="sql_failed")
            *lines, received = (received + data).split(b"\n")
            for message in map(json.loads, lines):
                if "is_counted" not in message:
                    return message
                is_counted = message["is_counted"]

    def _count_reading(self, seconds: float) -> None:
        if self._reading_s <= _QUIET_S < self._reading_s + seconds:
            self._notify("reading the tables from the index; later queries reuse the rows")
        self._reading_s += seconds

    def _stop(self) -> None:
        if self._worker is not None:
            self._worker.kill()
            self._worker.communicate()
            self._worker = self._about = None


def _start_worker() -> subprocess.Popen[bytes]:
    return start_child(module_command("p2pledger.oversight.data.sql_worker"))


def _resident_mib(process: int) -> float:
    status = system.process_status(process)
    return 0 if status is None else status.resident_bytes / 2**20
