"""Compares indexes by their answers, and makes files as earlier releases wrote them."""

import sqlite3
import zlib
from contextlib import closing

from p2pledger import core
from p2pledger.market.history.packed import MAX_IN_BLOCK, RECENT
from p2pledger.market.index import run_writer, runs
from p2pledger.market.index.layer import CHUNK_ENTRIES
from p2pledger.market.index.legacy_layer import ADDED_TABLES
from p2pledger.market.index.queries import Queries
from p2pledger.market.index.reader import INDEX_FILE, IndexReader
from p2pledger.primitives.codec import encode_trusted

LEGACY_TABLES = f"""
DROP TABLE log; DROP TABLE sorted_runs; DROP TABLE filters; DROP TABLE pages; DROP TABLE fences; DROP TABLE directory;
DELETE FROM meta WHERE name = 'flushed';
CREATE TABLE entries (
    account BLOB NOT NULL, height INTEGER NOT NULL, data BLOB NOT NULL, causes BLOB, PRIMARY KEY (account, height)
) WITHOUT ROWID;
CREATE TABLE rows (
    tbl INTEGER NOT NULL, key BLOB NOT NULL, height INTEGER NOT NULL, value BLOB, PRIMARY KEY (tbl, key, height)
) WITHOUT ROWID;
CREATE TABLE {ADDED_TABLES[0]}; CREATE TABLE {ADDED_TABLES[3]}; PRAGMA user_version = 5
"""
TO_FORMAT_2 = """
DROP TABLE segments; DROP TABLE headers; DROP TABLE gathered; DROP TABLE executions;
ALTER TABLE entries DROP COLUMN causes; DELETE FROM rows WHERE tbl >= 64; PRAGMA user_version = 2
"""


def small_runs(monkeypatch):
    """Make a few blocks fill the log and many pages."""
    for name, value in {"_LOG_BYTES": 30_000, "_PAGE_BYTES": 600, "_COMPRESSED_AT_ONCE": 5_000}.items():
        monkeypatch.setattr(run_writer, name, value)
    monkeypatch.setattr(run_writer, "_SPARE_VERSIONS", 50)
    monkeypatch.setattr(runs, "_MEMORY_PAGE_BYTES", 500)


def content(index):
    """Return all rows, events and receipts. The views' indexes depend on the pace of writing, and are left out."""
    base, last, tables = index.base, index.height, range(RECENT)
    entries = [(*each[:2], list(each[2])) for each in index.entries_between(base + 1, last, explained=True)]
    counts = index.stream_sizes(b"", base + 1, last)
    return {
        "first": [index.rows(table, base, limit=10**9) for table in tables],
        "last": [index.rows(table, last, limit=10**9) for table in tables],
        "changes": [list(index.rows_between(table, base + 1, last)) for table in tables],
        "entries": entries,
        "pages": {
            account: list(index.entries(account, base + 1, 0, 10**9, explained=True))
            for account in {account for _, account, _ in entries}
        },
        "counts": counts,
        "streams": {stream: list(index.executions(stream, base, MAX_IN_BLOCK, 10**9)) for stream, _, _ in counts},
        "blocks": [(index.block_at(at), index.receipts(at), index.retirement(at)) for at in range(base + 1, last + 1)],
    }


def rewrite_as_legacy(folder, network_id, found_format):
    """Replace an index by one of format 2 or 5, with one segment for each table and without subtrees."""
    with closing(IndexReader(folder, network_id)) as index:
        base, found = index.base, content(index)
    with closing(sqlite3.connect(folder / INDEX_FILE)) as file:
        file.executescript(LEGACY_TABLES)
        for table, (first, changes) in enumerate(zip(found["first"], found["changes"], strict=True)):
            versions = [(base, *row) for row in first] + changes
            file.executemany(f"INSERT INTO rows VALUES ({table}, ?2, ?1, ?3)", versions)
        file.execute("INSERT INTO segments SELECT tbl, tbl, -1, count(*) FROM rows GROUP BY tbl")
        for height, account, entries in found["entries"]:
            plain = encode_trusted([each[:-5] if each[1] == 0 else each for each in entries])
            causes = encode_trusted([each[-5:] for each in entries if each[1] == 0])
            file.execute("INSERT INTO entries VALUES (?, ?, ?, ?)", (account, height, zlib.compress(plain), causes))
        for stream, blocks in found["streams"].items():
            for block in blocks:
                for start in range(0, len(block.entries), CHUNK_ENTRIES):
                    chunk = block.entries[start : start + CHUNK_ENTRIES]
                    values = stream, block.height, chunk[-1][0], encode_trusted([each[1:] for each in chunk])
                    file.execute("INSERT INTO executions VALUES (?, ?, ?, ?)", values)
        file.executescript(TO_FORMAT_2 if found_format == 2 else "")


def falsify(folder, space, record):
    """Put a record into the log, as if it had come with its height."""
    with closing(sqlite3.connect(folder / INDEX_FILE)) as file, file:
        last, data = file.execute("SELECT last, data FROM log WHERE last >= ? ORDER BY last", record[1:2]).fetchone()
        parts = dict(runs.Runs(Queries(file, folder)).parts_in(data))
        kept = [each for each in core.read_records(parts.get(space, b"")) if each[:2] != record[:2]]
        parts[int(space)] = b"".join(core.pack_record(*each) for each in sorted([*kept, record]))
        file.execute(
            "UPDATE log SET data = ? WHERE last = ?", (runs.with_checksum(encode_trusted([*parts.items()])), last)
        )
