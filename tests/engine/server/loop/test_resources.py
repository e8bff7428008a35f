"""The limits of a container, read from the files of control groups."""

import os
from pathlib import Path

import pytest

from p2pledger.engine.server.loop.resources import cache_kib, processor_count, read_memory

V1 = "9:name=systemd:/\n3:cpuset:/\n2:cpu,cpuacct:/kubepods/pod/node\n0::/"


def machine(root: Path, groups: str, files: dict[str, str]) -> Path:
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()} | {"proc/self/cgroup": groups}
    for name, text in (texts | {"proc/meminfo": "MemTotal: 67108864 kB\nMemAvailable: 33554432 kB"}).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    return root


def quota(folder: str, quota_us: int) -> dict[str, str]:
    return {f"{folder}/cpu.cfs_quota_us": str(quota_us), f"{folder}/cpu.cfs_period_us": "100000"}


@pytest.mark.parametrize(
    ("groups", "files", "count"),
    [
        ("0::/", {}, 48),
        ("0::/", {"cpu.max": "max 100000"}, 48),
        ("0::/", {"cpu.max": "250000 100000"}, 3),
        ("0::/", {"cpu.max": "5000 50000"}, 1),
        ("0::/", {"cpu.max": "6400000 100000"}, 48),
        ("0::/pod/node", {"pod/node/cpu.max": "800000 100000", "pod/cpu.max": "400000 100000"}, 4),
        (V1, quota("cpu,cpuacct", 200_000), 2),
        (V1, quota("cpu/kubepods/pod", 500_000) | quota("cpu/kubepods/pod/node", -1), 5),
        (V1, quota("cpu", -1) | quota("cpuset", 100_000), 48),
    ],
)
def test_the_lowest_quota_limits_the_processors(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, groups: str, files: dict[str, str], count: int
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(48)))
    assert processor_count(machine(tmp_path, groups, files)) == count


@pytest.mark.parametrize(
    ("groups", "limit", "used"),
    [
        ("0::/", "memory.max", "memory.current"),
        ("4:hugetlb,memory:/pod", "memory/memory.limit_in_bytes", "memory/memory.usage_in_bytes"),
    ],
)
def test_caches_shrink_with_the_memory_limit(tmp_path: Path, groups: str, limit: str, used: str) -> None:
    assert cache_kib(32_768, machine(tmp_path, groups, {})) == 32_768
    machine(tmp_path, groups, {limit: str(2**29), used: "0"})
    assert (read_memory(tmp_path), cache_kib(32_768, tmp_path)) == ((2**29, 2**29), 8_192)


@pytest.mark.parametrize(("maximum", "high"), [("max", 2**29), (2**30, 2**29), (2**29, "max"), (2**29, 2**30)])
def test_the_lower_of_both_limits_counts(tmp_path: Path, maximum: object, high: object) -> None:
    limits = {"memory.max": str(maximum), "memory.high": str(high)}
    machine(tmp_path, "0::/", {**limits, "memory.current": "4096", "memory.stat": "active_file 0"})
    assert read_memory(tmp_path) == (2**29 - 4096, 2**29)
