"""How much memory this process may use: the machine's, or that of its control group if that is less."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

_CGROUP_FILES: Final = {
    "": ("memory.max", "memory.current", "inactive_file", "active_file"),
    "memory": ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file", "total_active_file"),
}
"""By controller, for versions 2 and 1: the files of limit and use, and the lines of memory.stat that count caches."""


class Memory(NamedTuple):
    """``free_bytes`` includes file caches, which the kernel gives up on demand."""

    free_bytes: int
    limit_bytes: int


def memory(root: Path = Path("/")) -> Memory:
    """Return the least free memory and the lowest limit of the machine and of all enclosing control groups."""
    total = free = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with suppress(OSError, KeyError, ValueError):
        machine = _numbers(root / "proc/meminfo")
        total, free = 1_024 * machine["MemTotal:"], 1_024 * machine["MemAvailable:"]
    for group in _cgroups(root):
        total, free = min(total, group.limit_bytes), min(free, group.free_bytes)
    return Memory(free, total)


def _numbers(path: Path) -> dict[str, int]:
    return {name: int(number) for name, number, *_ in map(str.split, path.read_text().splitlines())}


def _cgroups(root: Path) -> Iterator[Memory]:
    try:
        lines = [line.split(":", 2) for line in (root / "proc/self/cgroup").read_text().splitlines()]
    except (OSError, ValueError):
        return
    for _, controller, name in lines:
        if controller not in _CGROUP_FILES:
            continue
        limit_file, use_file, *caches = _CGROUP_FILES[controller]
        own = Path(name.lstrip("/"))
        for group in (own, *own.parents):
            folder = root / "sys/fs/cgroup" / controller / group
            try:
                limit, used = (int((folder / file).read_text()) for file in (limit_file, use_file))
                stat = _numbers(folder / "memory.stat")
            except (OSError, ValueError):  # No limit is spelt "max", and a container sees only its own folder.
                continue
            yield Memory(max(0, limit - used + sum(stat.get(cache, 0) for cache in caches)), limit)
