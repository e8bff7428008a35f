"""Tests come in by the door: they see what everybody sees, and so outlive a change of what is behind it.

Where nothing public shows what a test has to see or to break, it may reach into a private attribute, and says why at
that place. ``ALLOWED`` counts these accesses by file, so that there are only ever fewer. ``tests/core`` is left out: it
compares the insides of two cores on purpose.
"""

import ast
from pathlib import Path

import pytest

TESTS = Path(__file__).parent
ALLOWED = {
    "lab/bench/test_market.py": 1,
    "forking.py": 3,  # os._exit, and the one method of Popen that starts the process.
    "client/api/market_calls.py": 1,
    "client/api/test_batching.py": 1,
    "client/replica/test_start.py": 4,  # These two hold races open inside a node.
    "cluster/test_skipped_time.py": 1,
    "market/interplay/test_event_order.py": 1,  # It injects a fault into a record date.
    "market/interplay/test_rows_read_by_split.py": 1,  # These two observe the rows that followers read.
    "market/test_asset_indexes.py": 2,
    "market/walk/books/auditor.py": 3,  # It observes each task, and the state before it.
    "market/twins/test_twins.py": 1,  # It injects a fault into the prices of options.
    "market/test_version_differences.py": 1,
    "engine/network/test_hostile.py": 2,
    "engine/network/test_tls.py": 13,
    "engine/network/test_transport.py": 13,
    "released/recorder/block_log.py": 1,  # These two run inside a released source tree, which cannot change.
    "released/recorder/scenarios.py": 1,
    "test_exports.py": 1,
}


def private_accesses(source: str) -> list[str]:
    """``thing._name`` of whatever is not the very object that speaks."""
    return [
        ast.unparse(node)
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Attribute) and node.attr.startswith("_") and not node.attr.startswith("__")
        if node.attr not in ("_make", "_replace")  # public methods of named tuples
        if not (isinstance(node.value, ast.Name) and node.value.id in ("self", "cls"))
    ]


@pytest.mark.slow
def test_no_test_reaches_behind_a_door_but_those_that_have_to() -> None:
    found = {}
    for path in sorted(TESTS.rglob("*.py")):
        name = path.relative_to(TESTS).as_posix()
        accesses = [] if name.startswith("core/") else private_accesses(path.read_text(encoding="utf-8"))
        if accesses:
            found[name] = len(accesses)
            assert len(accesses) <= ALLOWED.get(name, 0), f"{name} reaches into private attributes: {accesses}"
    assert found == ALLOWED, "there are fewer: lower the number"


def test_an_access_is_seen_wherever_it_stands() -> None:
    source = "self._own = cls._own\nassert peer._talk._sync.due_ms == self.node._timer_ms != type(peer).__name__"
    assert sorted(private_accesses(source)) == ["peer._talk", "peer._talk._sync", "self.node._timer_ms"]
