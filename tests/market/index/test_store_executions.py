"""Streams of executions are stored in chunks, and read whole from any place in either direction."""

from contextlib import closing

import pytest

from p2pledger.market.index.layer import CHUNK_ENTRIES
from p2pledger.market.index.store import Index
from p2pledger.primitives.responses.history import History
from p2pledger.primitives.responses.storage import Pruned

SIZES = 0, 3, 0, 2 * CHUNK_ENTRIES + 7, CHUNK_ENTRIES, 1
PLACES = [(height, place) for height, size in enumerate(SIZES) for place in range(1, size + 1)]


@pytest.fixture
def index(tmp_path):
    with closing(Index(tmp_path, bytes(8))) as opened:
        for height, size in enumerate(SIZES):
            streams = {b"a1": [(0, height, place) for place in range(1, size + 1)], b"a2": [(0, "other")]}
            opened.write([History(height, bytes([height]) * 32, height, b"", b"", {}, {}, (), executions=streams)])
        yield opened


@pytest.mark.quick_cases("250")
@pytest.mark.parametrize("limit", [1, 97, CHUNK_ENTRIES, 1_000])
def test_pages_have_each_entry_once(index, limit):
    found, position = [], (0, 0)
    while page := [
        (block.height, *entry) for block in index.executions(b"a1", *position, limit) for entry in block.entries
    ]:
        assert len(page) <= limit
        assert all(entry[:2] == entry[3:] for entry in page)
        found, position = found + [entry[:2] for entry in page], page[-1][:2]
    assert found == PLACES


@pytest.mark.slow
def test_a_stream_is_read_backwards_from_any_place(index):
    for at, position in enumerate(PLACES):
        chunks = index.streamed_before(b"a1", *position)
        assert [(height, entry[0]) for height, _, some in chunks for entry in reversed(some)] == PLACES[:at][::-1]
    assert index.stream_sizes(b"a1", 2, 4) == [(b"a1", SIZES[3] + SIZES[4], 4)]


def test_a_cursor_in_a_pruned_block_is_refused(index):
    while index.prune(4):
        pass
    with pytest.raises(Pruned):
        list(index.executions(b"a1", 3, 5, 10))
    assert [block.height for block in index.executions(b"a1", 4, 2**32, 10)] == [5]
