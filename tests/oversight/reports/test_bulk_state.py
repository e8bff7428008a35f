"""Reading ahead changes no row, and makes a list of trades cost a few round trips."""

from contextlib import closing
from random import Random

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, stored_table
from p2pledger.oversight.reports.bulk_state import BulkState, fetch_pointers
from tests.market.index.contents import small_runs
from tests.market.index.fed_walk import FedNode
from tests.oversight.reports.selections import walked
from tests.oversight.reports.small_batches import small_batches

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def index(tmp_path_factory):
    with (
        pytest.MonkeyPatch.context() as patch,
        closing(FedNode(tmp_path_factory.mktemp("n"), walked(1, 40)[0])) as node,
    ):
        small_runs(patch)
        while node.height < len(node.chain):
            node.finalise(min(9, len(node.chain) - node.height))
            node.catch_up()
        patch.undo()
        yield node.index


@pytest.mark.parametrize("size", [1, 6, 32, 33])
def test_rows_beginning_equal_those_of_single_scans(index, size, monkeypatch):
    """Short prefixes have rows on several pages."""
    draw = Random(size)
    for table in *TRADE_TABLES, Table.HOLDINGS, Table.SHARED:
        keys = [key for key, _ in index.rows(table, index.height, limit=10**6)]
        for height, share in (index.height, 1), (index.height, 0.2), (index.height // 2, 1):
            chosen = [key for key in keys if draw.random() < share] + [bytes(81), b"\xff" * 81]
            prefixes = sorted({key[: min(size, table.key_width)] for key in chosen})
            expected = [row for prefix in prefixes for row in index.rows(table, height, prefix, limit=10**6)]
            for sparse_keys in 0, 10**6:
                monkeypatch.setattr("p2pledger.market.index.packed_layer._SPARSE_KEYS", sparse_keys)
                assert index.rows_beginning(table, prefixes, height) == expected
        assert keys


@pytest.mark.parametrize("seed", range(3))
def test_random_reads_equal_single_reads(index, seed, monkeypatch):
    small_batches(monkeypatch)
    draw, height = Random(seed), index.height * (3 - seed) // 3
    state, plain = BulkState(index, height), index.at(height)
    tables = *TRADE_TABLES, Table.SHARED, Table.DUE, Table.PARTIES, Table.CREDIT
    keys = {table: [key for key, _ in index.rows(table, index.height, limit=10**6)] for table in tables}
    for step in range(3_000):
        if step % 100 == 0:
            size = draw.choice((1, 6, 32))
            state.read_ahead(Table.INSTRUCTIONS, sorted({x[:size] for x in draw.choices(keys[tables[0]], k=9)}))
        table = draw.choice(tables)
        key, other = draw.choices([*keys[table], draw.randbytes(table.key_width)], k=2)
        assert state.get(table, key) == plain.get(table, key)
        scan = table, key[: draw.choice((0, 1, 2, 6, 32))], draw.choice((None, key, other)), draw.choice((1, 2, 1_000))
        assert state.scan(*scan) == plain.scan(*scan)


def test_a_scattered_batch_comes_from_records_and_keeps_the_rows_from_before_them(tmp_path, monkeypatch):
    """This walk upgrades from rules version 4, so it has loose rows that the table of stored rows lacks."""
    small_batches(monkeypatch)
    with closing(FedNode(tmp_path, walked(3, 80)[0])) as node:
        node.finalise(len(node.chain))
        node.catch_up()
        index, searched, search = node.index, set(), node.index.rows_beginning

        def watched(table, prefixes, height):
            searched.update(prefixes if table != stored_table(Table.INSTRUCTIONS) and height == index.height else ())
            return search(table, prefixes, height)

        monkeypatch.setattr(index, "rows_beginning", watched)
        state, plain = BulkState(index, index.height), index.at(index.height)
        identifiers = [key for key, _ in plain.scan(Table.INSTRUCTIONS)]
        packed = fetch_pointers(index, identifiers, index.height).keys()
        assert packed
        assert set(identifiers) - dict(plain.scan(stored_table(Table.INSTRUCTIONS))).keys()
        monkeypatch.setattr("p2pledger.oversight.reports.bulk_state._MIN_BATCH", len(identifiers))  # No pairs apart.
        state.read_ahead(Table.INSTRUCTIONS, [key[:6] for key in identifiers])
        for key in identifiers:
            assert state.scan(Table.INSTRUCTIONS, key[:6]) == plain.scan(Table.INSTRUCTIONS, key[:6])
            assert all(state.scan(table, key) == plain.scan(table, key) for table in TRADE_TABLES)
        assert searched == set(identifiers) - packed
