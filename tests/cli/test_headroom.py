"""doctor warns before memory or disk runs out, by the node's own log and the limits of its control group."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trio
import trio.testing

from p2pledger.engine.ledger.state_size import memory_bytes, table_sizes
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.server.loop.resources import read_memory
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.observability.usage_log import log_usage, read_usage
from p2pledger.oversight.verification.headroom import headroom_checks
from tests.market.small_market import founded

MIB = 2**20


@pytest.mark.parametrize(("growth_mib", "days"), [(0, None), (1, 100), (10, 10)])
def test_the_days_left_follow_from_the_last_week(tmp_path: Path, growth_mib: int, days: int | None) -> None:
    node, now = tmp_path / "nodes" / "A", datetime.now(UTC)
    node.mkdir(parents=True)
    (node / "config.json").write_text("{}")
    lines = ['{"event": "usage", torn']
    for age_days, state_mib in ((30, 0), (2, 50), (0, 50 + 2 * growth_mib)):
        sizes = {"state_bytes": state_mib * MIB, "memory_free_bytes": 100 * MIB, "memory_limit_bytes": 200 * MIB}
        time = (now - timedelta(days=age_days)).isoformat()
        lines.append(json.dumps({"time": time, "event": "usage", "disk_bytes": -age_days * 2**50, **sizes}))
    (node / "node.log").write_text("\n".join(lines))
    of_memory, of_disk = headroom_checks(tmp_path)
    assert (of_memory["ok"], of_memory["days_left"], of_memory["warning"]) == (True, days, days == 10)
    assert (of_disk["days_left"], of_disk["warning"]) == (0, True)
    assert "keep_blocks" in of_disk["advice"]


async def test_a_node_logs_its_usage(tmp_path: Path, autojump_clock: trio.testing.MockClock) -> None:
    version, journal = founded().version, Journal(tmp_path / "node.log", level="info")
    async with trio.open_nursery() as nursery:
        journal.listeners.append(lambda *line: nursery.cancel_scope.cancel())
        nursery.start_soon(log_usage, tmp_path, lambda: version, journal)
    journal.close()
    assert [usage.state_bytes for _, usage in read_usage(tmp_path)] == [memory_bytes(version)]


@pytest.mark.parametrize(
    ("line", "folder", "limit", "used", "cache"),
    [
        ("0::/a/b", "a", "memory.max", "memory.current", "inactive_file"),
        ("4:memory:/a/b", "memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"),
    ],
)
def test_an_enclosing_control_group_limits_the_memory(
    tmp_path: Path, line: str, folder: str, limit: str, used: str, cache: str
) -> None:
    group = f"sys/fs/cgroup/{folder}"
    files = {"proc/self/cgroup": line, "proc/meminfo": "MemTotal: 64 kB\nMemAvailable: 32 kB"}
    files |= {f"{group}/{limit}": "1000", f"{group}/{used}": "900", f"{group}/memory.stat": f"{cache} 50"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    assert read_memory(tmp_path) == (150, 1_000)
    (tmp_path / group / limit).write_text("max\n")
    assert read_memory(tmp_path) == (32 * 1_024, 64 * 1_024)


def test_a_shared_table_is_measured_by_kind() -> None:
    branch = founded().version.branch()
    for kind, number in ((0, 1), (0, 2), (255, 255)):
        branch.put(Table.NOTES, bytes([kind] + [number] * 80), b"value")
    sizes = [size[1:] for size in table_sizes(branch.commit()) if size.table is Table.NOTES]
    assert sizes == [(0, 2, 172), (255, 1, 86)]
