"""The checks of ``node doctor`` that warn before memory or disk runs out, from the nodes' ``usage`` log lines."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.directory.config import CONFIG_FILE, SNAPSHOTS_FOLDER, load_config
from p2pledger.engine.server.disk_usage import bytes_on_disk
from p2pledger.engine.server.loop.resources import read_memory, state_cache_bytes
from p2pledger.engine.server.observability.usage_log import Usage, read_usage
from p2pledger.primitives.errors import P2PLedgerError

_DAY_S: Final = 86_400
_WINDOW_S: Final = 7 * _DAY_S
"""The period over which growth is measured: a whole week, so that it includes nights and weekends."""
_MIN_SPAN_S: Final = 1_800
_RECENT_S: Final = 2 * 3_600
"""The maximum age, in seconds, at which a node's own report of its free memory is still used."""
_MIN_DAYS: Final = 30
_MIN_FREE_SHARE: Final = 0.1
_SNAPSHOT_FILES: Final = 3
"""The number of snapshot files that are on disk at once: two kept, and one being written.

Each is smaller than the state in memory.
"""
_MEMORY_ADVICE: Final = "add memory, lower state_cache_mib, or have the members vote for a shorter retention_days"
_DISK_ADVICE: Final = "add disk space, or prune with keep_blocks ('p2pledger node storage prune')"

_History = Sequence[tuple[float, Usage]]


def headroom_checks(directory: Path | None) -> list[dict[str, Any]]:
    """Return the ``node doctor`` checks of memory and, if there are nodes, disk growth. They only ever warn.

    The nodes of one directory share a machine, so their use and their growth add up.
    """
    nodes = [] if directory is None else node_folders(directory)
    free_bytes, limit_bytes = read_memory()
    state_bytes = unfilled_bytes = disk_bytes = snapshot_bytes = 0
    memory_per_day: list[float] = []
    disk_per_day: list[float] = []
    for node in nodes:
        sizes, history = bytes_on_disk(node), read_usage(node)
        disk_bytes += sum(sizes.values())
        snapshot_bytes += sizes.get(SNAPSHOTS_FOLDER, 0)
        if not history:
            continue
        last_s, last = history[-1]
        copies, cache_bytes = _state_caches(node, last.memory_limit_bytes)
        state_bytes += copies * min(last.state_bytes, cache_bytes)
        unfilled_bytes += copies * max(0, cache_bytes - last.state_bytes)
        if time.time() - last_s < _RECENT_S and last.memory_limit_bytes < limit_bytes:
            free_bytes, limit_bytes = min(free_bytes, last.memory_free_bytes), last.memory_limit_bytes
        week = [line for line in history if line[0] >= last_s - _WINDOW_S]
        if last_s - week[0][0] >= _MIN_SPAN_S:
            state_per_day = _per_day(week, lambda usage: usage.state_bytes)
            memory_per_day.append(copies * state_per_day)
            disk_per_day.append(_per_day(week, lambda usage: usage.disk_bytes) + _SNAPSHOT_FILES * state_per_day)
    used = f"; the state takes {_size(state_bytes)}" if state_bytes else ""
    is_short = free_bytes < _MIN_FREE_SHARE * limit_bytes
    if state_bytes and unfilled_bytes < free_bytes:
        used, memory_per_day = f"{used}, and its cache fits", [0.0]
    checks = [_check("memory", state_bytes, free_bytes, limit_bytes, used, memory_per_day, is_short, _MEMORY_ADVICE)]
    if nodes:
        disk = shutil.disk_usage(nodes[0])
        used, is_short = f"; node files take {_size(disk_bytes)}", disk.free < snapshot_bytes
        checks.append(
            _check("disk growth", disk_bytes, disk.free, disk.total, used, disk_per_day, is_short, _DISK_ADVICE)
        )
    return checks


def node_folders(directory: Path) -> list[Path]:
    """Return the node directories in the directory of a node, an institution or a cluster."""
    patterns = (CONFIG_FILE, f"node/{CONFIG_FILE}", f"nodes/*/{CONFIG_FILE}")
    return sorted(path.parent for pattern in patterns for path in directory.glob(pattern))


def _state_caches(node: Path, limit_bytes: int) -> tuple[int, int]:
    """Return how many copies of the state a node has, and the most memory that each takes."""
    with suppress(P2PLedgerError):
        config = load_config(node)
        return 1 + config.index, state_cache_bytes(config.state_cache_mib, limit_bytes) if core.compiled else 2**62
    return 1, 2**62


def _per_day(history: _History, value: Callable[[Usage], int]) -> float:
    (first_s, first), (last_s, last) = history[0], history[-1]
    return max(0.0, (value(last) - value(first)) * _DAY_S / (last_s - first_s))


def _check(
    name: str,
    used_bytes: int,
    free_bytes: int,
    limit_bytes: int,
    used: str,
    growths: Sequence[float],
    is_short: bool,
    advice: str,
) -> dict[str, Any]:
    per_day = round(sum(growths)) if growths else None
    days = int(free_bytes / per_day) if per_day else None
    found = f"{_size(free_bytes)} of {_size(limit_bytes)} free{used}"
    if per_day:
        found += f"; {_size(per_day)} more a day, {days:,} days left"
    elif used:
        found += "; no growth" if growths else "; growth is known after an hour of running"
    is_soon = days is not None and days < _MIN_DAYS
    why = f"it runs out in {days} days at the growth of the last week" if is_soon else "little is left"
    return {
        "name": name,
        "ok": True,
        "warning": is_soon or is_short,
        "found": found,
        "advice": f"{why}; {advice}" if is_soon or is_short else "",
        "used_bytes": used_bytes,
        "free_bytes": free_bytes,
        "growth_bytes_per_day": per_day,
        "days_left": days,
    }


def _size(size_bytes: float) -> str:
    return f"{size_bytes / 2**30:,.1f} GiB" if size_bytes >= 2**30 else f"{size_bytes / 2**20:,.1f} MiB"
