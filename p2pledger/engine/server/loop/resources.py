"""The memory and processors that this process may use: the machine's, or those of its control group if less."""

from __future__ import annotations

import math
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from p2pledger.engine import system

_LIMIT_FILES: Final = {2: ("memory.max", "memory.high"), 1: ("memory.limit_in_bytes",)}
"""By cgroup version. Above memory.high the kernel throttles a process so much that a validator would miss its views."""
_USAGE_FILES: Final = {
    2: ("memory.current", "inactive_file", "active_file"),
    1: ("memory.usage_in_bytes", "total_inactive_file", "total_active_file"),
}
"""By cgroup version: the file with the memory usage, then the lines of memory.stat that count caches."""
_QUOTA_FILES: Final = {2: ("cpu.max",), 1: ("cpu.cfs_quota_us", "cpu.cfs_period_us")}
"""By cgroup version, the files that hold the CPU quota and its period."""
_CACHE_MEMORY_DIVISOR: Final = 64
_STATE_MEMORY_DIVISOR: Final = 8


class Memory(NamedTuple):
    """The free memory and the memory limit. ``free_bytes`` includes file caches, which the kernel frees on demand."""

    free_bytes: int
    limit_bytes: int


def read_memory(root: Path = Path("/")) -> Memory:
    """Return the least free memory and the lowest limit of the machine and of all enclosing control groups."""
    total, free = system.machine_memory(root)
    for version, folder in system.control_groups(root, "memory"):
        use_file, *caches = _USAGE_FILES[version]
        for limit_file in _LIMIT_FILES[version]:
            with suppress(OSError, ValueError):  # No limit is spelt "max".
                limit, used = (int((folder / file).read_text()) for file in (limit_file, use_file))
                total = min(total, limit)
                stat = system.read_counters(folder / "memory.stat")
                free = min(free, max(0, limit - used + sum(stat.get(cache, 0) for cache in caches)))
    return Memory(min(free, total), total)


def processor_count(root: Path = Path("/")) -> int:
    """Return how many processors this process can keep busy. A quota of 1.5 processors counts as 2.

    More busy threads would use up the quota early in each period, and the kernel would then pause all of them.
    """
    count = len(system.usable_cores())
    for version, folder in system.control_groups(root, "cpu"):
        with suppress(OSError, ValueError):  # No limit is spelt "max" in version 2, and -1 in version 1.
            text = " ".join((folder / file).read_text() for file in _QUOTA_FILES[version])
            quota_us, period_us = map(int, text.split())
            if quota_us > 0 and period_us > 0:
                count = min(count, math.ceil(quota_us / period_us))
    return count


def cache_kib(wanted_kib: int, root: Path = Path("/")) -> int:
    """Return the size for one database cache: as wanted, but at most 1/64 of the memory limit."""
    return min(wanted_kib, read_memory(root).limit_bytes // 1_024 // _CACHE_MEMORY_DIVISOR)


def state_cache_bytes(state_cache_mib: int, limit_bytes: int = 0) -> int:
    """Return the size of the state's cache for this setting and memory limit, by default that of this process."""
    return state_cache_mib * 2**20 or (limit_bytes or read_memory().limit_bytes) // _STATE_MEMORY_DIVISOR
