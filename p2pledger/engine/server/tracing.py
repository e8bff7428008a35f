"""The trace of a node as a file: a line for each mark, with the time (``p2pledger.engine.network.tracing``)."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable
from itertools import islice
from pathlib import Path
from typing import Final

from p2pledger.engine.network.events import Event, TimedReceived
from p2pledger.engine.network.tracing import TRUNCATION_MARKER, Trace, format_trace_line, header_line, parse_trace
from p2pledger.engine.node.effects import Stage, TraceMark
from p2pledger.primitives.errors import BadConfiguration

TRACE_FILE: Final = "trace.csv"
_LIMIT_BYTES: Final = 256 * 1_048_576
"""The size limit of a trace file."""
_BUFFER_BYTES: Final = 262_144


def clock_us() -> int:
    """Return CLOCK_MONOTONIC in microseconds. All processes of a machine share this clock, and it is never set."""
    return time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1_000


class Tracer:
    """Writes trace marks. Thousands of lines are buffered, so a killed process may lose its last ones."""

    def __init__(self, path: Path, name: str, key: bytes, *, limit_bytes: int = _LIMIT_BYTES) -> None:
        """Open the file, or raise OSError. An existing trace is continued after its last complete line."""
        self._file = path.open("a+", encoding="ascii", buffering=_BUFFER_BYTES)
        size_bytes = self._file.seek(0, os.SEEK_END)
        if size_bytes:
            self._file.seek(max(0, size_bytes - 1_024))
            tail = self._file.read()
            self._file.truncate(size_bytes - (len(tail) - tail.rfind("\n") - 1))
            self._file.seek(0, os.SEEK_END)
        else:
            self._file.write(header_line(name, key))
        self._left_bytes = limit_bytes - size_bytes

    def record_mark(self, mark: TraceMark, event: Event) -> None:
        """Record a mark at the current time, or an arrival at the times of its frame's first and last bytes."""
        if mark.stage is Stage.ARRIVED and isinstance(event, TimedReceived):
            self._write(format_trace_line(event.begun_us, mark, "first_byte"))
            self._write(format_trace_line(event.came_us, mark, "complete"))
        else:
            self._write(format_trace_line(clock_us(), mark))

    def _write(self, line: str) -> None:
        if self._left_bytes > 0:
            self._left_bytes -= len(line)
            self._file.write(line if self._left_bytes > 0 else f"{TRUNCATION_MARKER}\n")

    def close(self) -> None:
        self._file.close()


def read_trace(path: Path, *, only: Iterable[bytes] | None = None) -> Trace:
    """Read a node's trace; with ``only``, just the lines of these batches and blocks, so that little memory is needed.

    BadConfiguration if the file cannot be read or is no trace.
    """
    wanted = None if only is None else {item.hex() for item in only}
    try:
        with path.open(encoding="ascii") as file:
            text = "".join(islice(file, 2))
            text += "".join(line for line in file if wanted is None or wanted.issuperset(line.split(",")[3:4]))
    except (OSError, UnicodeDecodeError) as error:
        why = (error.strerror if isinstance(error, OSError) else "") or str(error)
        raise BadConfiguration("the trace cannot be read", where=str(path), why=why) from None
    return parse_trace(text, where=str(path))
