"""Writes records to real stores, and reads them back."""

import random
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.server.store.archive import StoreArchive, load_recovery
from p2pledger.primitives.chain.records import BatchRecord, DeletionRecord, Record
from tests.engine.storage.power_cut import Arrived, Disk, traced
from tests.engine.storage.workload import Chain, make_batch, open_store

TABLES = ("batches", "blocks", "certificates", "finals", "receipts", "open_batches", "open_blocks", "meta")


class StoreKeeper:
    """A store in a directory of its own."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._open(fresh=True)

    def _open(self, *, fresh: bool) -> Recovery:
        self.store = open_store(self.directory / "node", fresh=fresh)
        self.archive = StoreArchive(self.store)
        return load_recovery(self.store)

    def commit(self, records: Sequence[Record]) -> None:
        self.store.commit(records)

    def restart(self) -> Recovery:
        assert list(self.store.verify()) == []
        self.store.close()
        return self._open(fresh=False)

    def close(self) -> None:
        self.store.close()

    def lose_votes(self) -> Recovery:
        self.store.close()
        (self.directory / "node" / "votes.db").unlink()
        return self._open(fresh=True)

    def power_cuts(self, groups: int) -> Iterator[Recovery]:
        """At every write and sync of the last group, with all, some or none of what was not synced."""
        self.store.close()
        disk = Disk()
        chance = random.Random(groups)
        arrivals: tuple[Arrived, ...] = ("nothing", "some", "everything")
        for number, event in enumerate(traced("commits", self.directory / "traced", groups, self.directory)):
            disk.play(event)
            for arrived in arrivals if disk.acknowledged == groups - 1 else ():
                left = self.directory / f"{number}-{arrived}"
                disk.leave(left, arrived, chance)
                with open_store(left, fresh=False) as store:
                    yield load_recovery(store)


def rows(directory: Path) -> dict[str, list[tuple[object, ...]]]:
    """All rows of a closed store; sorted, because open rows that come and go may leave others in another order."""
    with closing(sqlite3.connect(directory / "chain.db")) as database:
        return {table: sorted(database.execute(f"SELECT * FROM {table}").fetchall()) for table in TABLES}


def written(directory: Path, groups: list[list[Record]]) -> dict[str, list[tuple[object, ...]]]:
    with open_store(directory) as store:
        for group in groups:
            store.commit(group)
        assert list(store.verify()) == []
    return rows(directory)


def history(chance: random.Random) -> list[Record]:
    """A chain, with batches that are let go, some of them to come back, and much of it told twice."""
    chain = Chain(900)
    records: list[Record] = []
    strays = [make_batch(1_000 + index, 100 + index) for index in range(40)]
    for _ in range(20):
        records += chain.group()
        records += chance.sample(strays, 3)
        records += [known for known in chance.sample(records, 6) if not isinstance(known, DeletionRecord)]
        if not chance.randrange(3):
            batches = tuple(known.digest for known in records if isinstance(known, BatchRecord))
            records.append(DeletionRecord(tuple(chance.sample(batches, 5)), chain.blocks[-1].header.view))
    return records
