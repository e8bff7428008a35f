"""Anybody may ask a node for the supply, so its memory must not follow the number of holdings."""

import tracemalloc

import pytest

from p2pledger import core
from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Asset, Holding, Lock, Table
from p2pledger.market.reading.budget import Budgeted
from p2pledger.market.reading.readers import Reader
from p2pledger.market.reading.redaction import Redacted
from p2pledger.market.serving.queries import _supply
from p2pledger.primitives.names import asset_id


def peak_bytes(holders):
    with core.empty_state(KEY_WIDTHS).branch() as branch:
        for number in range(holders):
            key = asset_id("BOND@CSD") + number.to_bytes(32, "big")
            branch.put(Table.HOLDINGS, key, Holding(1, 2).encode())
            branch.put(Table.LOCKS, key + bytes(32), Lock(2).encode())
        state = branch.commit()
    tracemalloc.start()
    try:
        [finding] = _supply(1, state, state.root(), Reader(state, b"")).findings
        assert finding.endswith(f"unknown asset (expected 0, found {3 * holders})")
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def test_locks_are_checked_in_constant_memory(monkeypatch):
    monkeypatch.setattr(queries, "_PAGE_ROWS", 20)
    # A run may also count other threads, and the interpreter's free lists as they fill.
    assert any(peak_bytes(2_000) < 50_000 for _ in range(5))


@pytest.mark.parametrize(("is_metered", "kept"), [(False, 10), (True, 100)])
def test_an_audit_keeps_few_of_the_rows_that_it_has_read(monkeypatch, is_metered, kept):
    monkeypatch.setattr(Books, "_max_cached_rows", 10)
    state = core.empty_state(KEY_WIDTHS)
    books = Books(Redacted(Budgeted(state, "view", 200) if is_metered else state, {}))
    for number in range(100):
        assert books.account(number.to_bytes(32)) is None
        assert books.row(Asset, number.to_bytes(16)) is None
    assert list(map(len, books._row_cache.values())) == [kept, 100]  # ``assets_read`` needs every asset.
