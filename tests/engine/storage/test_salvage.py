"""A rebuilt ``chain.db`` is consistent. The simulator found these cases."""

import sqlite3
from contextlib import closing
from pathlib import Path

from p2pledger.engine.storage.damaged_rows import want_rebuild
from p2pledger.engine.storage.database import Connection
from p2pledger.engine.storage.salvage import open_salvaging
from p2pledger.engine.storage.store import Store
from p2pledger.engine.storage.tables import OPEN_BATCHES
from tests.engine.storage.workload import NETWORK, NODE, Chain, open_store


def filled(directory: Path) -> Chain:
    chain = Chain()
    with open_store(directory) as store:
        for _ in range(10):
            store.commit(chain.group())
    return chain


def rebuilt_after(directory: Path, sql: str, *values: object) -> Store:
    with closing(sqlite3.connect(directory / "chain.db", isolation_level=None)) as file:
        file.execute(sql, values)
    want_rebuild(directory, "a page is damaged")
    store = open_salvaging(directory, network_id=NETWORK, node_key=NODE, name="node-1", fresh=False, has_peers=True)
    assert store.is_rebuilt
    return store


def test_a_final_batch_does_not_stay_open(tmp_path):
    digest = next(digest for block in filled(tmp_path).blocks for digest in block.digests)
    with rebuilt_after(tmp_path, OPEN_BATCHES.replace, *OPEN_BATCHES.seal(digest)) as store:
        assert store.load().batches == ()
        assert store.batch(digest) is not None
        assert list(store.verify()) == []


def test_pruning_deletes_a_block_whose_final_entry_is_lost(tmp_path):
    lost = filled(tmp_path).blocks[1]
    with rebuilt_after(tmp_path, "DELETE FROM finals WHERE height = 2") as store:
        store.prune(5, 5)
        assert store.block(lost.id) is None
        assert list(store.verify()) == []


def test_a_damaged_schema_is_not_searched_row_by_row(tmp_path, monkeypatch):
    filled(tmp_path)
    path, statements, rows = tmp_path / "chain.db", [], Connection.rows
    path.write_bytes(path.read_bytes().replace(b"CREATE TABLE finals", b"CREATE TABLD finals"))
    monkeypatch.setattr(Connection, "rows", lambda self, *given: statements.append(given) or rows(self, *given))
    with open_salvaging(tmp_path, network_id=NETWORK, node_key=NODE, name="node-1", fresh=False, has_peers=True) as new:
        assert (new.is_rebuilt, new.may_vote) == (True, True)
    assert len(statements) < 100
