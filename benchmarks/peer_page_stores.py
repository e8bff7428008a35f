"""Embedded stores against an append-only file, as the place for the state's pages.

    pip install lmdb rocksdict && python benchmarks/peer_page_stores.py [--pages 200000]

Each store is filled with pages of 1 KiB. Ten synced checkpoints each replace a random twentieth of them. A new page
gets the next number as its key, which suits a B-tree best. The file also copies one page for each that it replaces,
as compaction does. Reads come from the file cache. Times are CPU time of all threads, including Python's call.
"""

from __future__ import annotations

import argparse
import os
import random
import sqlite3
import time
from collections.abc import Callable, Sequence
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

PAGE_BYTES = 1_024
Pages = Sequence[tuple[int, bytes]]
Store = tuple[Callable[[Pages, Sequence[int]], None], Callable[[int], bytes]]
"""The functions that add and delete pages durably, and that read one."""


def open_file(path: str) -> Store:
    live, copies = (os.open(path + suffix, os.O_RDWR | os.O_CREAT) for suffix in ("", ".copies"))

    def read(number: int) -> bytes:
        return os.pread(live, PAGE_BYTES, number * PAGE_BYTES)

    def write(added: Pages, deleted: Sequence[int]) -> None:
        for handle, pages in (live, [page for _, page in added]), (copies, list(map(read, deleted))):
            for first in range(0, len(pages), 256):
                os.write(handle, b"".join(pages[first : first + 256]))
            os.fsync(handle)

    return write, read


def open_sqlite(path: str) -> Store:
    db = sqlite3.connect(path)
    db.executescript("PRAGMA journal_mode=WAL; PRAGMA secure_delete=0; CREATE TABLE t(id INTEGER PRIMARY KEY, page)")

    def write(added: Pages, deleted: Sequence[int]) -> None:
        with db:
            db.executemany("DELETE FROM t WHERE id = ?", zip(deleted))
            db.executemany("INSERT INTO t VALUES (?, ?)", added)

    return write, lambda number: db.execute("SELECT page FROM t WHERE id = ?", (number,)).fetchone()[0]


def open_lmdb(path: str) -> Store:
    db = import_module("lmdb").open(path, map_size=2**36, readahead=False)

    def write(added: Pages, deleted: Sequence[int]) -> None:
        with db.begin(write=True) as transaction:
            for number in deleted:
                transaction.delete(number.to_bytes(8))
            for number, page in added:
                transaction.put(number.to_bytes(8), page, append=True)

    return write, lambda number: db.begin().get(number.to_bytes(8))


def open_rocksdb(path: str) -> Store:
    rocks = import_module("rocksdict")
    options, unlogged = rocks.Options(raw_mode=True), rocks.WriteOptions()
    options.set_compression_type(rocks.DBCompressionType.none())
    unlogged.disable_wal = True
    db = rocks.Rdict(path, options)

    def write(added: Pages, deleted: Sequence[int]) -> None:
        batch = rocks.WriteBatch(raw_mode=True)
        for number in deleted:
            batch.delete(number.to_bytes(8))
        for number, page in added:
            batch.put(number.to_bytes(8), page)
        db.write(batch, unlogged)
        db.flush()

    return write, lambda number: db[number.to_bytes(8)]


def written_bytes() -> int:
    return int(Path("/proc/self/io").read_text().split("wchar:")[1].split()[0])


def measure(store: Store, count: int) -> str:
    (write, read), rng, step = store, random.Random(1), count // 20
    numbers, page = list(range(20 * step)), rng.randbytes(PAGE_BYTES)
    for first in range(0, len(numbers), step):
        write([(number, page) for number in numbers[first : first + step]], [])
    began_s, before = time.process_time(), written_bytes()
    for first in range(20 * step, 30 * step, step):
        places = rng.sample(range(len(numbers)), step)
        write([(first + at, page) for at in range(step)], sorted(numbers[place] for place in places))
        for number, place in enumerate(places, first):
            numbers[place] = number
    write_us, size_bytes = 1e5 * (time.process_time() - began_s) / step, (written_bytes() - before) / (10 * step)
    wanted = rng.choices(numbers, k=50_000)
    began_s = time.process_time()
    assert all(read(number) == page for number in wanted)
    return f"{1e6 * (time.process_time() - began_s) / len(wanted):10.1f}{write_us:13.1f}{size_bytes:15,.0f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pages", type=int, default=200_000)
    count = parser.parse_args().pages
    print("per page    read, us  replace, us  bytes written")
    for name, opener in ("file", open_file), ("SQLite", open_sqlite), ("LMDB", open_lmdb), ("RocksDB", open_rocksdb):
        with TemporaryDirectory() as folder:
            print(f"{name:10}{measure(opener(f'{folder}/pages'), count)}", flush=True)


if __name__ == "__main__":
    main()
