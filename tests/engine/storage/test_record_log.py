"""The record log: what is appended is durable, reaches the databases in order, and is found after a crash."""

import os
import random
import shutil
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from p2pledger.engine.server.store.archive import StoreArchive
from p2pledger.engine.storage import log_recovery, record_log
from p2pledger.engine.storage.copies import copy_database, verify_block_log
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.log_recovery import apply_log_entries, logged_entries
from p2pledger.engine.storage.record_log import PAGE_BYTES
from p2pledger.engine.storage.store import Store, newest_block_of, verify_directory
from p2pledger.engine.storage.tables import LOG_FILE
from p2pledger.primitives.chain.records import BatchRecord, FinalRecord, Record, ValidatorProofRecord
from tests.engine.storage.power_cut import Arrived, Disk, Event, recorded, recording, traced
from tests.engine.storage.stores import history, rows, written
from tests.engine.storage.workload import (
    APPENDED_BYTES,
    GENESIS,
    NETWORK,
    NODE,
    NOTARISE,
    SMALL_GROUP_BYTES,
    SMALL_LOG_BYTES,
    Chain,
    block_record,
    finish_child,
    make_batch,
    make_block,
    missing,
    open_store,
    start_child,
    vote,
)
from tests.released.history import RELEASED, environment_of, source_of
from tests.sizes import sized

GROUPS = 22


@pytest.fixture(autouse=True)
def small_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_log, "LOG_BYTES", SMALL_LOG_BYTES)
    monkeypatch.setattr(record_log, "MAX_GROUP_BYTES", SMALL_GROUP_BYTES)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    with open_store(tmp_path / "node") as store:
        store.start_log()
        yield store


def groups_of(count: int, most_bytes: int = 500) -> list[list[Record]]:
    chain = Chain(most_bytes)
    return [chain.group() for _ in range(count)]


def crash(store: Store, name: str = "crashed") -> Path:
    """The directory as a killed process would leave it."""
    return shutil.copytree(store.directory, store.directory.with_name(name), ignore=shutil.ignore_patterns("*-shm"))


@pytest.fixture
def crashed(store: Store) -> Path:
    """Three groups are in the databases, and four only in the log. Each takes one page."""
    for number, group in enumerate(groups_of(7), 1):
        store.append(group)
        if number == 3:
            store.transfer_log()
    return crash(store)


def format_of(directory: Path) -> int:
    with closing(sqlite3.connect(directory / "votes.db")) as file:
        return file.execute("PRAGMA user_version").fetchone()[0]


def flip(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)


# While the node runs


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_appending_and_committing_give_the_same_rows(tmp_path: Path, store: Store, seed: int) -> None:
    chance = random.Random(seed)
    records = history(chance)
    cuts = sorted(chance.sample(range(1, len(records)), 40))
    for start, end in zip([0, *cuts], [*cuts, len(records)], strict=True):
        (store.append if chance.randrange(12) else store.commit)(records[start:end])
        if not chance.randrange(8):
            store.transfer_log()
    expected = written(tmp_path / "committed", [records])
    with open_store(tmp_path / "committed") as committed:
        loaded = committed.load()
    for directory in (crash(store), store.directory):
        store.close()
        with open_store(directory) as opened:
            assert opened.load() == loaded
            assert list(opened.verify()) == []
        found = rows(directory)
        assert set(found["certificates"]) <= set(expected["certificates"])
        found["meta"] = [row for row in found["meta"] if row[0] != "log"]
        assert {**found, "certificates": []} == {**expected, "certificates": []}


@pytest.mark.slow
def test_a_contradicting_vote_is_refused_wherever_the_first_one_is(store: Store) -> None:
    def refused(view: int) -> None:
        with pytest.raises(AssertionError, match="this node has voted for"):
            store.append([make_batch(1, 10), vote(NOTARISE, view, GENESIS)])

    store.append([vote(NOTARISE, 5, NODE)])
    refused(5)
    with pytest.raises(AssertionError, match="this node has voted for"):
        store.commit([vote(NOTARISE, 5, GENESIS)])
    with pytest.raises(AssertionError, match="this node has voted for"):
        store.append([vote(NOTARISE, 6, NODE), vote(NOTARISE, 6, GENESIS)])
    store.commit([vote(NOTARISE, 6, NODE)])
    refused(6)
    for first in range(7, 2_207, 100):  # More than it keeps in memory.
        store.append([vote(NOTARISE, view, NODE) for view in range(first, first + 100)])
    for view in (5, *range(1_020, 1_040), 2_206):
        refused(view)
    store.stop_log()
    store.start_log()
    refused(2_206)
    store.append([vote(NOTARISE, 2_206, NODE)])
    with open_store(crash(store)) as after:
        assert (after.load().vote_count, after.load().batches) == (2_202, ())


def test_a_full_ring_is_transferred_before_it_is_overwritten(store: Store) -> None:
    groups = groups_of(40, 2_500)
    for group in groups:
        store.append(group)
    assert 0 < store.transferred_groups < store.appended_groups
    assert (store.directory / LOG_FILE).stat().st_size == SMALL_LOG_BYTES
    with open_store(crash(store)) as after:
        assert missing(after, groups) == []


def test_large_groups_and_epoch_changes_bypass_the_log(store: Store) -> None:
    small, large = make_batch(1, 10), make_batch(2, SMALL_GROUP_BYTES)
    store.append([small])
    store.append([large])
    store.append([ValidatorProofRecord(2, b"proof")])
    assert (store.appended_groups, store.load().batches, store.proved_epoch()) == (1, (small, large), 2)


def test_an_append_does_not_wait_for_a_transfer(store: Store) -> None:
    first, second = groups_of(2)
    store.append(first)
    with closing(sqlite3.connect(store.directory / "chain.db", isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        transfer = threading.Thread(target=store.transfer_log)
        transfer.start()
        store.append(second)
        assert (store.appended_groups, store.transferred_groups) == (2, 0)
    transfer.join()
    store.transfer_log()
    assert missing(store, [first, second]) == []


def test_the_archive_keeps_records_until_they_are_transferred(store: Store) -> None:
    archive, batch = StoreArchive(store), make_batch(1, 10)
    archive.add_pending([batch])
    store.append([batch])
    archive.mark_durable([batch])
    assert (archive.batch(batch.digest), store.batch(batch.digest)) == (batch.data, None)
    store.transfer_log()
    archive.mark_durable([])
    assert archive.batch(batch.digest) == store.batch(batch.digest) == batch.data


def test_every_stored_or_pruned_batch_is_found_after_a_restart_of_the_log(store: Store) -> None:
    """Batches that were never stored are answered from memory."""
    groups = groups_of(8)
    for group in groups:
        store.append(group)
    store.commit(extra := [make_batch(1_000 + number, 20) for number in range(50)])
    store.prune(5, 5)
    store.stop_log()
    store.start_log()
    pruned, kept = (
        [record for group in some for record in group if isinstance(record, BatchRecord)]
        for some in (groups[:4], [*groups[4:], extra])
    )
    assert {store.is_pruned(batch.digest) for batch in pruned} == {True}
    assert [store.batch(batch.digest) for batch in kept] == [batch.data for batch in kept]
    assert (store.batch(NODE), store.is_pruned(NODE)) == (None, False)


def test_only_a_directory_with_a_log_has_the_format_that_older_versions_refuse(crashed: Path, store: Store) -> None:
    assert format_of(store.directory) == 3
    store.close()
    open_store(crashed).close()
    for directory in (store.directory, crashed):
        assert format_of(directory) == 1
        assert not (directory / LOG_FILE).exists()


def test_pruning_does_not_hide_the_log_from_older_versions(crashed: Path, store: Store) -> None:
    store.prune(2, 2)
    assert format_of(store.directory) == 3
    store.close()
    assert format_of(store.directory) == 2


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASED[:2])  # Later ones have the record log.
def test_a_released_version_refuses_a_crashed_directory_and_opens_a_stopped_one(
    crashed: Path, store: Store, tmp_path: Path, release: str
) -> None:
    store.close()
    script = f"""
import pathlib
from p2pledger.storage.store import Store
for name in ("node", "crashed"):
    with Store.open(pathlib.Path(name), network_id={NETWORK}, node_key={NODE}, name="old", fresh=False) as store:
        print(store.load().vote_count, store.may_vote, list(store.verify()))
"""
    old = {**os.environ, **environment_of(source_of(release, tmp_path / "old")), "P2PLEDGER_CORE": "reference"}
    done = subprocess.run([sys.executable, "-c", script], env=old, cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout == "21 True []\n"
    assert "UnknownFormat: votes.db has format version 3" in done.stderr


# After a crash


def test_readers_of_a_crashed_directory_see_the_log_and_change_nothing(crashed: Path) -> None:
    (crashed / "lock").write_bytes(b"")
    before = {path.name: path.read_bytes() for path in crashed.iterdir()}
    assert list(verify_directory(crashed, name="verify")) == []
    with Store.open_read_only(crashed, network_id=NETWORK, node_key=NODE, name="verify") as store:
        assert missing(store, groups_of(7)) == []
        with pytest.raises(StorageFailed):
            store.commit([vote(NOTARISE, 99, NODE)])
        newest, [*_, stray] = store.block_at(7), store.load().blocks
    assert newest is not None
    assert newest_block_of(crashed, name="test") == newest.data
    assert newest_block_of(crashed, name="test", is_final=False) == stray.data
    assert {path.name: path.read_bytes() for path in crashed.iterdir()} == before


def test_readers_beside_a_running_node_learn_of_the_log(crashed: Path, store: Store, tmp_path: Path) -> None:
    with closing(FinalBlockReader(store.directory, NETWORK, NODE)) as finals:
        assert (finals.newest_height(), finals.newest_durable_height()) == (3, 7)
    entries = logged_entries(store.directory)
    copy_database(store.directory / "chain.db", tmp_path / "chain.db")
    apply_log_entries(tmp_path, entries)
    assert verify_block_log(tmp_path) == 7


@pytest.mark.slow
@pytest.mark.parametrize("offset", [3, 20, 60], ids=["id", "sequence", "records"])
def test_damage_to_a_synced_entry_is_refused(crashed: Path, offset: int) -> None:
    flip(crashed / LOG_FILE, 6 * PAGE_BYTES + offset)
    with pytest.raises(DamagedStore, match="entry 6 cannot be read, and entry 7 was written after it"):
        open_store(crashed)
    assert [finding.file for finding in verify_directory(crashed, name="verify")] == [LOG_FILE]


def test_the_log_is_synced_before_it_is_replayed(crashed: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A kill leaves an entry unsynced. A power cut during its replay would keep a certificate and lose the vote."""
    steps, sync, replay = [], os.fsync, log_recovery.replay_chain
    monkeypatch.setattr(
        os, "fsync", lambda handle: (steps.append(os.readlink(f"/proc/self/fd/{handle}")), sync(handle))
    )
    monkeypatch.setattr(log_recovery, "replay_chain", lambda *given: steps.append("replay") or replay(*given))
    open_store(crashed).close()
    assert steps.index(str(crashed / LOG_FILE)) < steps.index("replay")


def test_a_log_that_was_cut_short_is_refused(crashed: Path) -> None:
    (crashed / LOG_FILE).write_bytes((crashed / LOG_FILE).read_bytes()[: 5 * PAGE_BYTES])
    with pytest.raises(DamagedStore, match="its header or its size"):
        open_store(crashed)


def test_a_torn_last_entry_is_rolled_back_and_reported(crashed: Path) -> None:
    flip(crashed / LOG_FILE, 7 * PAGE_BYTES + 600)
    flip(crashed / LOG_FILE, 2 * PAGE_BYTES + 600)  # This one is transferred.
    with open_store(crashed) as store:
        assert store.notes == (f"The last write to {LOG_FILE} was interrupted and is rolled back",)
        assert (store.load().height, store.load().vote_count, store.may_vote) == (6, 18, True)


@pytest.mark.quick_cases("of an earlier run")
@pytest.mark.parametrize("fate", ["deleted", "emptied", "earlier in this run", "of an earlier run"])
def test_without_its_newest_log_a_node_never_votes_again(store: Store, fate: str) -> None:
    first, second, third = groups_of(3)
    store.append(first)
    older = (store.directory / LOG_FILE).read_bytes()
    if fate == "of an earlier run":
        store.stop_log()
        store.start_log()
    store.append(second)
    store.transfer_log()
    store.append(third)
    crashed = crash(store)
    (crashed / LOG_FILE).write_bytes(b"" if fate == "emptied" else older)
    if fate == "deleted":
        (crashed / LOG_FILE).unlink()
    assert [finding.file for finding in verify_directory(crashed, name="verify")] == [LOG_FILE]
    for _ in range(2):
        with open_store(crashed) as after:
            assert (after.may_vote, after.has_complete_vote_log, after.load().height) == (False, False, 2)


def test_an_older_vote_database_is_refused_beside_a_log(tmp_path: Path) -> None:
    open_store(tmp_path / "node").close()
    older = (tmp_path / "node" / "votes.db").read_bytes()
    with open_store(tmp_path / "node") as store:
        store.start_log()
        store.append([vote(NOTARISE, 1, NODE)])
        crashed = crash(store)
    (crashed / "votes.db-wal").unlink()
    (crashed / "votes.db").write_bytes(older)
    with pytest.raises(DamagedStore, match=r"votes\.db is older than"):
        open_store(crashed)


def test_a_deleted_chain_gets_nothing_from_the_log_and_the_votes_stay(crashed: Path) -> None:
    (crashed / "chain.db").unlink()
    with open_store(crashed) as store:
        assert (store.load().height, store.load().vote_count, store.may_vote) == (0, 21, True)
        store.start_log()
        for group in (groups := groups_of(8)):
            store.append(group)
        store.transfer_log()
        assert missing(store, groups) == []


@pytest.mark.parametrize(("lost", "height"), [(["votes.db"], 7), (["votes.db", "chain.db"], 0)])
def test_the_log_does_not_replace_lost_votes(crashed: Path, lost: list[str], height: int) -> None:
    for name in lost:
        (crashed / name).unlink()
    with open_store(crashed, fresh=True) as store:
        assert (store.load().height, store.may_vote) == (height, False)


def test_a_wrong_final_block_stops_the_store_and_does_not_prevent_the_next_start(store: Store) -> None:
    block = make_block(1, 1, GENESIS, ())
    store.append([FinalRecord(1, NODE), block_record(block), own := vote(NOTARISE, 1, block.id)])
    with pytest.raises(AssertionError, match="is not stored"):
        store.transfer_log()
    with pytest.raises(StorageFailed):
        store.append([vote(NOTARISE, 2, NODE)])
    store.close()
    with open_store(store.directory) as after:
        assert "but not as final" in after.notes[0]
        assert (after.load().height, after.load().blocks, after.load().votes) == (0, (block_record(block),), (own,))


@pytest.mark.slow
def test_a_full_disk_stops_appends_and_keeps_what_was_acknowledged(tmp_path: Path) -> None:
    *acknowledged, first, second = finish_child(start_child("appends_until_full", tmp_path, 300_000))
    assert (first, second) == ("storage_failed", "storage_failed")
    with open_store(tmp_path) as store:
        assert missing(store, groups_of(int(acknowledged[-1]), 3_000)) == []
        assert store.may_vote


# Power cuts


def cuts(trace: list[Event], disk: Disk, directory: Path, chance: random.Random) -> Iterator[Path]:
    """What a power cut leaves at each sync, where any sectors of the writes since the last one may have arrived.

    That includes the states after each single write, which the full run also visits one by one.
    """
    for event in trace:
        arrivals: tuple[Arrived, ...] = ("some", "nothing") if event.operation == "S" else ("some",) * sized(0, full=1)
        for arrived in arrivals:
            disk.leave(directory, arrived, chance)
            yield directory
            shutil.rmtree(directory)
        disk.play(event)


def check(directory: Path, groups: list[list[Record]], acknowledged: int) -> tuple[str, ...]:
    with open_store(directory) as store:
        loaded = store.load()
        assert store.may_vote
        assert missing(store, groups[:acknowledged]) == []
        assert list(store.verify()) == []
        assert loaded.height in (acknowledged, acknowledged + 1)
        assert loaded.vote_count <= 3 * loaded.height, "a vote is stored without its block"
        return store.notes


@pytest.fixture(scope="module")
def trace(tmp_path_factory: pytest.TempPathFactory) -> list[Event]:
    scratch = tmp_path_factory.mktemp("trace")
    return traced("appends", scratch / "node", GROUPS, scratch)


@pytest.mark.slow
def test_an_append_is_one_write_of_whole_pages_and_one_sync(trace: list[Event]) -> None:
    ends = [number for number, event in enumerate(trace) if event.operation == "A"]
    logged = [trace[end - 2 : end] for end in ends if trace[end - 1].name == LOG_FILE]
    assert GROUPS - 5 < len(logged) < GROUPS, "some bypass the log"
    for write, sync in logged:
        assert (write.operation, write.name, sync.operation) == ("W", LOG_FILE, "S")
        assert write.number % PAGE_BYTES == len(write.data) % PAGE_BYTES == 0
        assert write.number + len(write.data) <= SMALL_LOG_BYTES
    assert [write.number for write, _ in logged].count(PAGE_BYTES) > 1, "the ring came round"
    assert sum(event.name == LOG_FILE for event in trace[ends[0] : ends[-1]]) <= 2 * len(logged)


@pytest.mark.slow
def test_no_power_cut_loses_an_appended_group(trace: list[Event], tmp_path: Path) -> None:
    groups, disk, notes = groups_of(GROUPS, APPENDED_BYTES), Disk(), set()
    for directory in cuts(trace, disk, tmp_path / "after", random.Random(1)):
        notes.update(check(directory, groups, disk.acknowledged))
    assert disk.acknowledged == GROUPS
    assert f"The last write to {LOG_FILE} was interrupted and is rolled back" in notes


@pytest.mark.slow
def test_no_power_cut_during_a_recovery_loses_anything(crashed: Path, tmp_path: Path) -> None:
    flip(crashed / LOG_FILE, 7 * PAGE_BYTES + 600)
    disk = Disk(crashed)
    finish_child(start_child("recovery", crashed.resolve(), 0, recording(crashed, tmp_path)))
    for directory in cuts(recorded(tmp_path), disk, tmp_path / "after", random.Random(2)):
        check(directory, groups_of(6), 6)


@pytest.mark.slow
def test_a_log_that_is_not_synced_is_detected(trace: list[Event], tmp_path: Path) -> None:
    """The checks above can fail."""
    disk = Disk()
    for event in trace:
        if disk.acknowledged < 2 and not (disk.acknowledged and (event.operation, event.name) == ("S", LOG_FILE)):
            disk.play(event)
    disk.leave(tmp_path / "after", "nothing", random.Random(0))
    with pytest.raises(AssertionError, match="group 1"):
        check(tmp_path / "after", groups_of(2, APPENDED_BYTES), 2)
