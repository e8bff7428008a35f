"""Reads the logs of a cluster's nodes as one log, in time order.

Each node's log is in order already, so a merge holds one line of each. A reader keeps its file open, and so loses no
line when the node rotates it. Times are the machine's, whatever the nodes' clocks say.
"""

from __future__ import annotations

import heapq
import json
import os
import time
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from math import inf
from pathlib import Path
from typing import Any, BinaryIO, Final, Self

from p2pledger.client.access.consortium import node_directory
from p2pledger.client.access.institution import stored_nodes
from p2pledger.cluster.times import duration_ms, moment_ms
from p2pledger.engine.directory.config import LOG_FILE
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.parsers import parse_json

POLL_S: Final = 0.1
"""The seconds between polls for new log lines."""
_LEVELS: Final = ("debug", "info", "warning", "error", "critical")
_MAX_LINE_BYTES: Final = 1_048_576
"""The longest log line that is read in one piece."""
_DELAY_MS: Final = 100
"""How old, in milliseconds, a log line must be before a follower gets it.

The delay keeps lines in time order, since another node may still be writing an earlier one.
"""


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One line of a node's log. ``line`` is its text, and ``fields`` are its values beside time, level and event.

    A damaged line is a warning with the event ``unreadable`` and the time of the line before it.
    """

    node: str
    time_ms: int
    level: str
    event: str
    fields: Mapping[str, Any]
    line: str = field(repr=False)

    @property
    def time(self) -> str:
        """The time in UTC, with milliseconds."""
        return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(self.time_ms // 1_000))}.{self.time_ms % 1_000:03}Z"

    def text(self, name_width: int = 0) -> str:
        """Return the entry as one line for people."""
        values = (f"{name}={json.dumps(value, ensure_ascii=False)}" for name, value in self.fields.items())
        return escape_invisible(
            " ".join([self.time, self.node.ljust(name_width), self.level.ljust(8), self.event, *values])
        )

    def __str__(self) -> str:
        return self.text()


@dataclass(frozen=True, slots=True)
class LogFilter:
    """A filter on log entries by level, event, text and time. An entry must meet all conditions."""

    levels: Collection[str] = _LEVELS
    events: Collection[str] = ()
    text: str = ""
    since_ms: int = 0

    @classmethod
    def of(cls, level: str, events: Collection[str], text: str, since: str | timedelta | date) -> Self:
        """Build a filter from a minimum level, event names, a text to find, and an age or start time.

        Raises InvalidInput ``usage`` or ``bad_time``.
        """
        if (level := level.lower()) not in _LEVELS:
            raise InvalidInput(f"there is no level {level[:80]!r}", hint=f"One of {', '.join(_LEVELS)}", code="usage")
        since_ms = 0
        if since != "":
            age_ms = duration_ms(since)
            since_ms = moment_ms(since) if age_ms is None else time.time_ns() // 1_000_000 - age_ms
        wanted = {events} if isinstance(events, str) else set(events)
        return cls(_LEVELS[_LEVELS.index(level) :], wanted, text.casefold(), since_ms)

    def passes(self, entry: LogEntry) -> bool:
        return (
            entry.level in self.levels
            and entry.time_ms >= self.since_ms
            and (not self.events or entry.event in self.events)
            and (not self.text or self.text in entry.line.casefold())
        )


class MergedLog:
    """Reads the logs of the named nodes, or of all nodes including ones added later, as one log in time order.

    The nodes need not be running. Raises InvalidInput ``unknown_node``.
    """

    def __init__(self, directory: Path, names: Sequence[str], wanted: LogFilter) -> None:
        self._directory, self._named, self._wanted = directory, tuple(names), wanted
        known = list(stored_nodes(directory))
        for name in names:
            if name not in known:
                raise InvalidInput(f"there is no node {name!r}", hint=suggest_name(name, known), code="unknown_node")
        self._logs: dict[str, _NodeLog] = {}
        self._watch(names or known)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        for log in self._logs.values():
            log.close()

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(self._logs)

    def read(self, lines: int | None) -> Iterator[LogEntry]:
        """Return the entries so far, or the last ``lines`` of them. Only those are kept in memory."""
        if lines is not None and lines < 0:
            raise InvalidInput(f"lines must be 0 or more, not {lines}", code="usage")
        entries = self._merged(inf)
        return entries if lines is None else iter(deque(entries, maxlen=lines))

    def read_new(self) -> Iterator[LogEntry]:
        """Return the entries that were written since the last read."""
        self._watch(self._named or stored_nodes(self._directory))
        return self._merged(time.time() * 1_000 - _DELAY_MS)

    def _watch(self, names: Collection[str]) -> None:
        for name in sorted(set(names) - self._logs.keys()):
            self._logs[name] = _NodeLog(name, node_directory(self._directory, name) / LOG_FILE)

    def _merged(self, until_ms: float) -> Iterator[LogEntry]:
        streams = (filter(self._wanted.passes, log.read(until_ms)) for log in self._logs.values())
        return heapq.merge(*streams, key=lambda entry: entry.time_ms)


class _NodeLog:
    """A reader of one node's log. It starts in the oldest rotated file, and continues through the newer ones."""

    def __init__(self, name: str, path: Path) -> None:
        self._name, self._path = name, path
        self._files: deque[BinaryIO] = deque()
        """The file that is being read, and newer ones."""
        self._time_ms = 0

    def close(self) -> None:
        while self._files:
            self._files.pop().close()

    def read(self, until_ms: float) -> Iterator[LogEntry]:
        self._open_newer()
        while self._files:
            file, is_newest = self._files[0], len(self._files) == 1
            line = file.readline(_MAX_LINE_BYTES)
            is_whole = line.endswith(b"\n") or len(line) == _MAX_LINE_BYTES
            entry = self._entry(line) if is_whole or (line and not is_newest) else None
            # A line from the far future is not held back: the machine's clock was set back since.
            if entry is not None and not until_ms < entry.time_ms < until_ms + 10 * _DELAY_MS:
                yield entry
            elif entry is not None or is_newest:
                file.seek(-len(line), os.SEEK_CUR)
                return
            else:
                self._files.popleft().close()

    def _open_newer(self) -> None:
        """Open the log files that are newer than those already open, to follow the node's log rotation."""
        known = {os.fstat(file.fileno()).st_ino for file in self._files}
        newer: dict[int, BinaryIO] = {}
        for path in sorted(self._path.parent.glob(f"{self._path.name}*")):
            if path == self._path or path.suffix[1:].isdecimal():
                with suppress(FileNotFoundError):
                    file = path.open("rb")
                    inode = os.fstat(file.fileno()).st_ino
                    if inode in known or newer.setdefault(inode, file) is not file:
                        file.close()
                    if inode in known:
                        break
        self._files.extend(reversed(newer.values()))

    def _entry(self, data: bytes) -> LogEntry:
        line = data.decode("utf-8", "replace").rstrip()
        try:
            values = dict(parse_json(line))
            level, event = str(values.pop("level")), str(values.pop("event"))
            self._time_ms = round(datetime.fromisoformat(values.pop("time")).timestamp() * 1_000)
        except KeyError, TypeError, ValueError, OverflowError:
            level, event, values = "warning", "unreadable", {"text": line}
        return LogEntry(self._name, self._time_ms, level, event, values, line)
