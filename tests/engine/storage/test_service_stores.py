"""A service's file is created, migrated or refused as a whole."""

import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from p2pledger.engine.storage.service_stores import StoreSchema, open_service_store

SCHEMA = StoreSchema(2, "CREATE TABLE IF NOT EXISTS notes (id);", application_id=7)


def opened(directory, **changes):
    return closing(open_service_store(directory / "store.db", replace(SCHEMA, **changes), LookupError))


@pytest.mark.parametrize("changes", [{"version": 1}, {"application_id": 8}])
def test_a_newer_or_foreign_file_is_refused_unchanged(tmp_path, changes):
    with opened(tmp_path, is_shared=True):
        before = (tmp_path / "store.db").read_bytes()
    with pytest.raises(LookupError, match="2"):
        opened(tmp_path, **changes)
    assert (tmp_path / "store.db").read_bytes() == before


def test_a_failed_migration_changes_nothing_and_a_finished_one_is_not_repeated(tmp_path):
    migration = "ALTER TABLE notes ADD COLUMN size DEFAULT 5;"
    with opened(tmp_path, version=1) as db:
        db.execute("INSERT INTO notes VALUES (1)")
    with pytest.raises(sqlite3.Error, match="missing"):
        opened(tmp_path, migrations={1: migration + "DELETE FROM missing;"})
    for _ in range(2):
        with opened(tmp_path, migrations={1: migration}) as db:
            assert db.execute("SELECT * FROM notes").fetchall() == [(1, 5)]


def test_a_shared_file_opens_during_a_write(tmp_path):
    with opened(tmp_path, is_shared=True) as writer:
        writer.executescript("BEGIN IMMEDIATE; INSERT INTO notes VALUES (1);")
        with opened(tmp_path, is_shared=True) as reader:
            assert reader.execute("SELECT * FROM notes").fetchall() == []
