"""Checkpoints and imports of a state on disk, when they are interrupted or the disk fails."""

import errno
import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from p2pledger import core
from p2pledger.engine import system
from p2pledger.engine.ledger.snapshot import export_chunks
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.errors import SnapshotFailed, StorageFailed
from p2pledger.primitives.errors import PeerFault

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core keeps its state in memory")
NETWORK, BLOCK = b"n" * 8, bytes(32)


def with_rows(count, value=b"a", version=None):
    rng = random.Random(1)
    with (version or core.empty_state(KEY_WIDTHS)).branch() as branch:
        for _ in range(count):
            branch.put(Table.HOLDINGS, rng.randbytes(48), value)
        return branch.commit()


def reopen(folder):
    states = StateStore(folder, NETWORK, 0)
    version = states.resume(states.read_checkpoint())
    states.scrub()
    return states, version


def test_a_checkpoint_survives_any_amount_of_later_unsaved_work(tmp_path):
    states = StateStore(tmp_path, NETWORK, 0)
    version = states.adopt(with_rows(500))
    states.save(1, BLOCK, version)
    files = {path: path.read_bytes() for path in tmp_path.iterdir()}
    for number in range(30):
        version = with_rows(400, bytes([number]), version)
    assert reopen(tmp_path)[1].root() == with_rows(500).root()
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == files


@pytest.mark.parametrize(("code", "error"), [(errno.ENOSPC, SnapshotFailed), (errno.EIO, StorageFailed)])
def test_only_a_full_disk_lets_a_failed_checkpoint_be_repeated(tmp_path, monkeypatch, code, error):
    def fail(_):
        raise OSError(code, os.strerror(code))

    states = StateStore(tmp_path, NETWORK)
    states.save(1, BLOCK, version := states.adopt(with_rows(500)))
    version = with_rows(50, b"b", version)
    monkeypatch.setattr(system, "sync_data", fail)
    with pytest.raises(error):
        states.save(2, BLOCK, version)
    monkeypatch.undo()
    if code == errno.ENOSPC:
        states.save(2, BLOCK, version)
    else:
        with pytest.raises(error):
            states.save(2, BLOCK, version)
    assert reopen(tmp_path)[0].height == (2 if code == errno.ENOSPC else 1)


def test_a_folder_that_is_not_mounted_is_not_taken_for_a_full_disk(tmp_path):
    (tmp_path / "state").symlink_to(tmp_path / "absent")
    with pytest.raises(SnapshotFailed, match="Check that the folder is mounted"):
        StateStore(tmp_path / "state", NETWORK).adopt(with_rows(1))


def test_an_incomplete_import_leaves_no_checkpoint_and_can_be_repeated(tmp_path):
    states, plain = StateStore(tmp_path, NETWORK, 0), with_rows(2_000)
    chunks = list(export_chunks(plain, chunk_bytes=9_000))
    with pytest.raises(PeerFault, match="state root"):
        states.rebuild(chunks[:-1], root=plain.root())
    assert states.read_checkpoint() is None
    assert not any(tmp_path.iterdir())
    assert list(export_chunks(states.rebuild(chunks, root=plain.root()), chunk_bytes=9_000)) == chunks


@pytest.mark.slow
def test_overlapping_calls_do_not_prevent_eviction(tmp_path):
    """A busy machine lets the cache reach 10 MiB. If the threads do not wait for each other, it passes 30 MiB."""
    states = StateStore(tmp_path, NETWORK, 2**20)
    version = states.adopt(with_rows(100_000))
    copies = [states.save(1, BLOCK, version) for _ in range(3)]
    with ThreadPoolExecutor(3) as pool:
        assert max(pool.map(lambda copy: max(states.statistics()[0] for _ in export_chunks(copy)), copies)) < 16 * 2**20
