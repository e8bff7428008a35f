"""An index that begins with a large state."""

import os
import random
import signal
import tracemalloc
from contextlib import closing
from itertools import islice
from types import SimpleNamespace

import pytest

from p2pledger import core
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.market.history import by_account
from p2pledger.market.history.packed import SUBTREES
from p2pledger.market.history.subtrees import Top
from p2pledger.market.index import run_writer, runs
from p2pledger.market.index.store import Index
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS
from tests.market.index.contents import small_runs

NETWORK = bytes(8)
BLOCK = SimpleNamespace(height=9, id=bytes(32), header=SimpleNamespace(time_ms=1, encode=lambda: b"header"))
VIEW_KEY = bytes([min(VIEW_INDEX_KINDS)]).ljust(KEY_WIDTHS[Table.SHARED], b"\0")


@pytest.fixture
def state(monkeypatch):
    small_runs(monkeypatch)
    monkeypatch.setattr(by_account, "_PIECE_BYTES", 4_000)
    draw = random.Random(1)
    with core.empty_state(KEY_WIDTHS).branch() as branch:
        for _ in range(2_000):
            branch.put(Table.ACCOUNTS, draw.randbytes(32), draw.randbytes(500))
        branch.put(Table.SHARED, VIEW_KEY, b"view")
        return branch.commit()


def assert_has(index, state):
    past, rows = index.at(9), state.scan(Table.ACCOUNTS, limit=9_999)
    assert (index.base, index.height) == (9, 9)
    assert past.scan(Table.ACCOUNTS, limit=9_999) == rows
    assert all(past.get(Table.ACCOUNTS, key) == row for key, row in rows[::50])
    assert past.get(Table.ACCOUNTS, bytes(32)) is None
    assert (past.get(Table.SHARED, VIEW_KEY), past.scan(Table.SHARED)) == (b"view", [])
    assert Top(index.rows(SUBTREES, 9, bytes([Table.ACCOUNTS]))).root == state.table_root(Table.ACCOUNTS)


@pytest.mark.slow
def test_the_state_is_streamed_and_a_large_run_has_no_filter(state, tmp_path, monkeypatch):
    for module in runs, run_writer:
        monkeypatch.setattr(module, "MAX_FILTERED_RECORDS", 1_000)
    with closing(Index(tmp_path, NETWORK)) as index:
        tracemalloc.start()
        try:
            index.begin(*by_account.stream_first_history(BLOCK, state))
            assert tracemalloc.get_traced_memory()[1] < state.size(Table.ACCOUNTS)[1] / 3
        finally:
            tracemalloc.stop()
        assert_has(index, state)
        assert not index._rows("SELECT 1 FROM filters WHERE length(bits) > 1000")


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_kill_leaves_an_empty_index_that_begins_again(state, tmp_path):
    def kill_during(pieces):
        yield from islice(pieces, 100)
        os.kill(os.getpid(), signal.SIGKILL)

    history, spaces = by_account.stream_first_history(BLOCK, state)
    if not (child := os.fork()):
        try:
            Index(tmp_path, NETWORK).begin(history, [(*each[:2], kill_during(each[2])) for each in spaces])
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == signal.SIGKILL
    with closing(Index(tmp_path, NETWORK)) as index:
        written = set(index._rows("SELECT page FROM pages"))
        assert written
        assert (index.height, index.rows(Table.ACCOUNTS, 9)) == (-1, [])
        index.begin(history, spaces)
        assert_has(index, state)
        assert written.isdisjoint(index._rows("SELECT page FROM pages"))
