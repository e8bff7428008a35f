"""The ``usage`` lines of a node's log, from which ``node doctor`` projects the growth of memory and disk use."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Final

import trio

from p2pledger import core
from p2pledger.engine.directory.config import LOG_FILE, SNAPSHOTS_FOLDER
from p2pledger.engine.ledger.state_size import memory_bytes
from p2pledger.engine.server.disk_usage import bytes_on_disk
from p2pledger.engine.server.loop.resources import read_memory
from p2pledger.engine.server.observability.journal import Journal, logged_events

_EVENT: Final = "usage"
_FIRST_DELAY_S: Final = 60.0
_LOG_INTERVAL_S: Final = 3_600.0


@dataclass(frozen=True, slots=True)
class Usage:
    """One ``usage`` line. The node reports its own memory, since the reader may be in another control group."""

    state_bytes: int
    memory_free_bytes: int
    memory_limit_bytes: int
    disk_bytes: int
    """The size of the node's directory without the snapshots, whose number varies."""


async def log_usage(directory: Path, final_version: Callable[[], core.Version], journal: Journal) -> None:
    """Write a line a minute after the start, and then every hour."""

    def measure(state_bytes: int) -> Usage:
        sizes = bytes_on_disk(directory)
        return Usage(state_bytes, *read_memory(), sum(sizes.values()) - sizes.get(SNAPSHOTS_FOLDER, 0))

    await trio.sleep(_FIRST_DELAY_S)
    while True:
        with suppress(OSError):
            usage = await trio.to_thread.run_sync(measure, memory_bytes(final_version()))
            journal.write("info", _EVENT, tuple(asdict(usage).items()))
        await trio.sleep(_LOG_INTERVAL_S)


def read_usage(directory: Path) -> list[tuple[float, Usage]]:
    """Return the lines of all kept logs with their Unix times, oldest first. Unreadable ones are left out."""
    found = []
    for time_s, values in logged_events(directory / LOG_FILE, _EVENT):
        with suppress(ValueError, KeyError, TypeError, OverflowError):
            found.append((time_s, Usage(*(int(values[field.name]) for field in fields(Usage)))))
    return found
