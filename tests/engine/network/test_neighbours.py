"""Who has a session with whom."""

from __future__ import annotations

import pytest

from p2pledger.engine.network.neighbours import neighbours_of

KEYS = [bytes([number]) * 32 for number in range(32)]


@pytest.mark.parametrize("count", [1, 2, 3, 7, 32])
@pytest.mark.parametrize("degree", [2, 4, 6])
def test_the_neighbour_graph_is_connected_symmetric_and_bounded(count: int, degree: int) -> None:
    known = neighbours_of(KEYS[:count], degree, b"salt")
    assert all(key in known[other] for key in known for other in known[key])
    assert all(key not in known[key] and len(known[key]) <= degree for key in known)
    reached, edge = {KEYS[0]}, {KEYS[0]}
    while edge:
        edge = {other for key in edge for other in known[key]} - reached
        reached |= edge
    assert len(reached) == count


def test_neighbours_depend_only_on_keys_degree_and_salt() -> None:
    assert neighbours_of(KEYS, 4, b"a") == neighbours_of(KEYS[::-1], 4, b"a")
    assert neighbours_of(KEYS, 4, b"a") != neighbours_of(KEYS, 4, b"b")
