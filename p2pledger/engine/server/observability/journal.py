"""The log of a node: one JSON object a line, with the time (UTC), the level, the event and its fields.

Event names are stable, for scripts to match; sentences are for people. The file is rotated at 16 MiB, and four old ones
are kept: a peer that misbehaves for a week must not fill the disk.
"""

from __future__ import annotations

import json
import logging
import logging.handlers
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from p2pledger.primitives.text.parsers import parse_json

_MAX_BYTES: Final = 16 * 1_048_576
"""The size at which the log file is rotated."""
_MAX_ROTATED_FILES: Final = 4
"""Earlier log files that are kept."""
_LEVELS: Final = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
    "critical": logging.CRITICAL,
}


class _JsonLineFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        time = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
        line: dict[str, object] = {"time": time, "level": record.levelname.lower(), "event": record.getMessage()}
        line.update(getattr(record, "fields", {}))
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)
        return json.dumps(line, ensure_ascii=False)


class _ReopeningFileHandler(logging.handlers.RotatingFileHandler):
    _has_reported_loss = False

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802
        """Report once, without a traceback, that the disk refuses lines."""
        if not isinstance(error := sys.exception(), OSError):
            super().handleError(record)
        elif not self._has_reported_loss and sys.stderr is not None:
            self._has_reported_loss = True
            with suppress(OSError, ValueError):
                print(f"warning: {self.baseFilename} may lose lines: {error.strerror or error}", file=sys.stderr)

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record, to a new file if another process has moved the old one away."""
        if self.stream is not None and not _is_same_file(self.stream.fileno(), self.baseFilename):
            with suppress(OSError):
                moved, self.stream = self.stream, self._open()
                moved.close()
        super().emit(record)


def _is_same_file(file: int, path: str) -> bool:
    try:
        return os.path.samestat(os.fstat(file), Path(path).stat())
    except OSError:
        return False


class Journal:
    """The log of one node. Several nodes in one process have separate logs."""

    def __init__(self, path: Path, *, level: str) -> None:
        self._handler = _ReopeningFileHandler(
            path, maxBytes=_MAX_BYTES, backupCount=_MAX_ROTATED_FILES, encoding="utf-8", errors="backslashreplace"
        )
        self._handler.setFormatter(_JsonLineFormatter())
        self._logger = logging.Logger(path.parent.name, level=_LEVELS[level])
        self._logger.addHandler(self._handler)
        self.listeners: list[Callable[[str, str, tuple[tuple[str, str | int], ...]], None]] = []
        """Callbacks that get every line, whatever its level. They print or count lines, and never act on one."""

    def write(self, level: str, event: str, fields: tuple[tuple[str, str | int], ...] = ()) -> None:
        """Log an event. The field names time, level and event are reserved."""
        self._logger.log(_LEVELS.get(level, logging.ERROR), "%s", event, extra={"fields": dict(fields)})
        for listener in self.listeners:
            listener(level, event, fields)

    def log_crash(self, error: BaseException) -> None:
        """Log an unexpected exception with its traceback."""
        extra = {"fields": {"error": type(error).__name__}}
        self._logger.critical("crashed", exc_info=error, extra=extra)

    def close(self) -> None:
        # What a full disk did not take is lost here as well: the error that ended the node must get out.
        with suppress(OSError):
            self._handler.close()


def logged_events(log: Path, event: str) -> list[tuple[float, dict[str, Any]]]:
    """Return one event's lines in a log and its older parts, with their Unix times, oldest first."""
    found, mark = [], b'"event": "%s"' % event.encode()
    for path in log.parent.glob(f"{log.name}*"):
        with suppress(OSError), path.open("rb") as file:
            for line in file:
                if mark in line:
                    with suppress(ValueError, KeyError, TypeError, OverflowError):
                        values = parse_json(line)
                        found.append((datetime.fromisoformat(values["time"]).timestamp(), values))
    return sorted(found, key=lambda line: line[0])


def last_message(path: Path) -> str:
    """Return a log's last line as "event: sentence"; empty if there is none or it is unreadable."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - 65_536))
            line = parse_json(file.read().splitlines()[-1])
        return ": ".join(line[name] for name in ("event", "sentence") if name in line)
    except OSError, ValueError, IndexError, TypeError:
        return ""
