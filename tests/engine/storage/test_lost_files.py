"""A store that loses a file leaves a directory that every command can use, even while another process reads it."""

import shutil
import sqlite3
from contextlib import closing

import pytest

from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.store import newest_block_of
from tests.engine.storage.workload import Chain, missing, open_store


def fill(store):
    store.start_log()
    chain = Chain()
    groups = [chain.group() for _ in range(3)]
    for group in groups:
        store.append(group)
    store.transfer_log()
    return groups


def open_reader(path, *, is_in_transaction):
    reader = sqlite3.connect(path, isolation_level=None)
    if is_in_transaction:
        reader.execute("BEGIN")
    reader.execute("SELECT * FROM meta").fetchall()
    return closing(reader)


@pytest.mark.parametrize("leaves_empty_file", [False, True])
def test_a_deleted_chain_is_back_before_the_next_start(tmp_path, leaves_empty_file):
    """A new key or a backup may come first."""
    with open_store(tmp_path) as store:
        groups = fill(store)
        (tmp_path / "chain.db").unlink()
        if leaves_empty_file:
            (tmp_path / "chain.db").touch()
    assert newest_block_of(tmp_path, name="test") is not None
    with open_store(tmp_path) as store:
        assert missing(store, groups) == []


def test_a_replacement_does_not_inherit_the_wal(tmp_path):
    open_store(tmp_path).close()
    older = shutil.copy(tmp_path / "chain.db", tmp_path / "older")
    with open_store(tmp_path) as store:
        fill(store)
        shutil.move(older, tmp_path / "chain.db")
    assert newest_block_of(tmp_path, name="test") is None


@pytest.mark.parametrize(
    ("name", "is_in_transaction"),
    [("votes.db", False), ("chain.db", False), pytest.param("chain.db", True, marks=pytest.mark.slow)],
)
def test_a_deleted_wal_is_saved_beside_a_reader(tmp_path, name, is_in_transaction):
    with open_store(tmp_path) as store, open_reader(tmp_path / name, is_in_transaction=is_in_transaction):
        groups = fill(store)
        (tmp_path / f"{name}-wal").unlink()
        store.close()
        with open_store(tmp_path) as reopened:
            assert missing(reopened, groups) == []
            assert reopened.has_complete_vote_log


def test_without_both_logs_of_its_votes_a_store_may_not_vote(tmp_path):
    with open_store(tmp_path) as store, open_reader(tmp_path / "votes.db", is_in_transaction=False):
        fill(store)
        for path in tmp_path.glob("votes.db-*"):
            path.unlink()
        with pytest.raises(StorageFailed) as raised:
            store.require_files()
        store.close()
        with open_store(tmp_path) as reopened:
            assert not reopened.has_complete_vote_log
    assert "node rekey" in raised.value.hint
