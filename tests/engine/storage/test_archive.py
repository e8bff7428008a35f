"""The store, as a node sees it through its archive, keeps the promises that every disk of a node keeps."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from itertools import count
from pathlib import Path

import pytest

from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.server.archive import StoreArchive, recovery_of
from p2pledger.primitives.chain.records import Record
from tests.engine.node.archive_contract import check_archive
from tests.engine.storage.power_cut import Arrived, Disk, traced
from tests.engine.storage.workload import open_store

pytestmark = pytest.mark.slow

__all__ = ["StoreKeeper"]


class StoreKeeper:
    """A store in a directory of its own."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._open(fresh=True)

    def _open(self, *, fresh: bool) -> Recovery:
        self.store = open_store(self.directory / "node", fresh=fresh)
        self.archive = StoreArchive(self.store)
        return recovery_of(self.store)

    def commit(self, records: Sequence[Record]) -> None:
        self.store.commit(records)

    def restart(self) -> Recovery:
        assert list(self.store.verify()) == []
        self.store.close()
        return self._open(fresh=False)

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
                    yield recovery_of(store)


def test_the_store_keeps_what_a_node_relies_on(tmp_path: Path) -> None:
    directories = (tmp_path / str(number) for number in count())
    check_archive(lambda: StoreKeeper(next(directories)))
