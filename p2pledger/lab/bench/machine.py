"""Describes the machine that produced a figure: its hardware, its system and its disk's sync latency."""

from __future__ import annotations

import platform
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger import __version__, core
from p2pledger.engine import system
from p2pledger.engine.server.loop.resources import processor_count, read_memory
from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.primitives.errors import InvalidInput

_BUSY_SHARE: Final = 0.25
_FSYNCS: Final = 200
_FSYNC_BYTES: Final = 4_096
_LIMIT_US: Final = 10_000_000


@dataclass(frozen=True, slots=True)
class Machine:
    """The facts about a machine that are needed to interpret a figure. ``fsync_*`` is how long a write of 4 KiB takes
    to be on the disk of the folder in which the nodes keep their data; ``cores`` are those that this process may use.
    """

    cpu: str
    cores: int
    memory_mib: int
    kernel: str
    python: str
    version: str
    commit: str
    core: str
    level: str
    fsync_p50_ms: float
    fsync_p99_ms: float


def describe_machine(folder: Path) -> Machine:
    """Describe this machine and the disk that holds the folder. It takes the time of 200 synced writes."""
    fsyncs = fsync_histogram(folder)
    return Machine(
        cpu=cpu_model(),
        cores=processor_count(),
        memory_mib=read_memory().limit_bytes // 2**20,
        kernel=f"{platform.system()} {platform.release()}",
        python=f"{platform.python_implementation()} {platform.python_version()}",
        version=__version__,
        commit=commit_of(),
        core=core.description(),
        level=core.level(),
        fsync_p50_ms=(fsyncs.percentile_us(0.50) or _LIMIT_US) / 1000,
        fsync_p99_ms=(fsyncs.percentile_us(0.99) or _LIMIT_US) / 1000,
    )


def busy_cores(seconds: float = 0.3) -> float:
    """Sleep briefly, and return how many of this process's cores other processes used meanwhile."""
    return system.busy_cores(seconds)


def busy_warning() -> str:
    """Return a warning if other programs use over a quarter of the cores, and otherwise an empty string."""
    busy, cores = busy_cores(), processor_count()
    warning = f"other programs used {busy:.1f} of {cores} cores at the start, which distorts the results"
    return warning if busy > _BUSY_SHARE * cores else ""


def require_memory(setting: str, min_bytes: float) -> None:
    """Raise InvalidInput, naming the ``setting`` to lower, if a run needs more memory than this machine has."""
    if min_bytes > read_memory().limit_bytes:
        raise InvalidInput(
            "the run does not fit into this machine's memory",
            why=f"it needs at least {min_bytes / 2**30:,.1f} GiB of {read_memory().limit_bytes / 2**30:,.1f}",
            hint=f"Lower {setting}",
            code="usage",
        )


def fsync_histogram(folder: Path, count: int = _FSYNCS) -> Histogram:
    """Measure the latency of appending 4 KiB to a file in this folder and syncing it."""
    histogram = Histogram(_LIMIT_US)
    path = folder / ".fsync-probe"
    with path.open("wb", buffering=0) as file:
        for _ in range(count):
            began = time.perf_counter_ns()
            file.write(bytes(_FSYNC_BYTES))
            system.sync_file(file.fileno())
            histogram.add((time.perf_counter_ns() - began) // 1000)
    path.unlink()
    return histogram


def commit_of() -> str:
    """Return the git commit of the sources, with a plus sign if they are modified; empty if they are not in git."""
    root = Path(__file__).resolve().parents[3]
    if not (root / ".git").exists():  # Git would find the repository of a project that has installed this package.
        return ""
    try:
        reported = subprocess.run(
            ["git", "describe", "--always", "--dirty=+", "--abbrev=12", "--exclude=*"],
            cwd=root, capture_output=True, text=True, check=False, timeout=10,
        )  # fmt: skip
    except OSError, subprocess.TimeoutExpired:
        return ""
    return reported.stdout.strip() if reported.returncode == 0 else ""
