"""The memory and processors that this process may use: the machine's, or those of its control group if less."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

_MEMORY_FILES: Final = {
    2: ("memory.max", "memory.current", "inactive_file", "active_file"),
    1: ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file", "total_active_file"),
}
"""By cgroup version: the files with the memory limit and usage, then the lines of memory.stat that count caches."""
_QUOTA_FILES: Final = {2: ("cpu.max",), 1: ("cpu.cfs_quota_us", "cpu.cfs_period_us")}
"""By cgroup version, the files that hold the CPU quota and its period."""
_CACHE_SHARE: Final = 64


class Memory(NamedTuple):
    """The free memory and the memory limit. ``free_bytes`` includes file caches, which the kernel frees on demand."""

    free_bytes: int
    limit_bytes: int


def memory(root: Path = Path("/")) -> Memory:
    """Return the least free memory and the lowest limit of the machine and of all enclosing control groups."""
    total = free = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with suppress(OSError, KeyError, ValueError):
        machine = _numbers(root / "proc/meminfo")
        total, free = 1_024 * machine["MemTotal:"], 1_024 * machine["MemAvailable:"]
    for version, folder in _cgroups(root, "memory"):
        limit_file, use_file, *caches = _MEMORY_FILES[version]
        with suppress(OSError, ValueError):  # No limit is spelt "max".
            limit, used = (int((folder / file).read_text()) for file in (limit_file, use_file))
            total = min(total, limit)
            stat = _numbers(folder / "memory.stat")
            free = min(free, max(0, limit - used + sum(stat.get(cache, 0) for cache in caches)))
    return Memory(min(free, total), total)


def processors(root: Path = Path("/")) -> int:
    """Return how many processors this process can keep busy. A quota of 1.5 processors counts as 2.

    More busy threads would use up the quota early in each period, and the kernel would then pause all of them.
    """
    count = len(os.sched_getaffinity(0))
    for version, folder in _cgroups(root, "cpu"):
        with suppress(OSError, ValueError):  # No limit is spelt "max" in version 2, and -1 in version 1.
            text = " ".join((folder / file).read_text() for file in _QUOTA_FILES[version])
            quota_us, period_us = map(int, text.split())
            if quota_us > 0 and period_us > 0:
                count = min(count, math.ceil(quota_us / period_us))
    return count


def cache_kib(wanted_kib: int, root: Path = Path("/")) -> int:
    """Return the size for one database cache: as wanted, but at most 1/64 of the memory limit."""
    return min(wanted_kib, memory(root).limit_bytes // 1_024 // _CACHE_SHARE)


def _numbers(path: Path) -> dict[str, int]:
    return {name: int(number) for name, number, *_ in map(str.split, path.read_text().splitlines())}


def _cgroups(root: Path, controller: str) -> Iterator[tuple[int, Path]]:
    """Yield the version and folder of each enclosing group. In a container only the topmost folder may exist."""
    try:
        lines = [line.split(":", 2) for line in (root / "proc/self/cgroup").read_text().splitlines()]
    except (OSError, ValueError):
        return
    for _, controllers, name in lines:
        if not controllers or controller in controllers.split(","):
            own = Path(name.lstrip("/"))
            # Controllers of version 1 that share a hierarchy have a folder "cpu,cpuacct", usually with a link "cpu".
            for mount in {controllers, controller} if controllers else {""}:
                for group in (own, *own.parents):
                    yield 1 if controllers else 2, root / "sys/fs/cgroup" / mount / group
