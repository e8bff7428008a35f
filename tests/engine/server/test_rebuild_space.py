"""Rebuilds and temporary copies check the free space, prefer the data disk, and leave nothing after a failure."""

import os
import shutil
import subprocess
import sys
from types import SimpleNamespace

import pytest

from p2pledger import core
from p2pledger.engine.directory.config import write_config
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.server.store.store_copies import readable_store_directory
from p2pledger.engine.storage.errors import SnapshotFailed, StorageFailed
from p2pledger.engine.storage.scratch import SCRATCH_PREFIX, scratch_directory
from p2pledger.engine.storage.store import Store
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.primitives.errors import leaf_exceptions
from tests.engine.server.aged_network import GENESIS, grown, started

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core keeps its state in memory")
MIB = 2**20


@pytest.mark.slow
def test_a_migration_on_a_small_disk_names_the_missing_space_and_takes_none(tmp_path):
    if subprocess.run(["sh", "-c", "unshare -rm true"], check=False).returncode:
        pytest.skip("no user namespaces")
    write_config(config := grown(tmp_path))
    (tmp_path / "disk").mkdir()
    script = """
        free() { df -k --output=avail disk | tail -n 1; }
        mount -t tmpfs -o size=32m none disk && cp -r "$1" disk/node || exit
        fallocate -l $(($(free) - 4500))K disk/other
        timeout 60 "$0" -m p2pledger.server disk/node >&2
        free
    """
    command = ["unshare", "-rm", "sh", "-c", script, sys.executable, config.directory]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert "MiB more free space" in done.stderr
    assert int(done.stdout) > 4_400


@pytest.mark.slow
@pytest.mark.parametrize("has_checkpoint", [False, True])
async def test_a_start_that_fills_the_disk_removes_only_a_state_that_it_built(tmp_path, monkeypatch, has_checkpoint):
    def fail(_):
        assert any((config.directory / "state").glob("*.pages"))
        raise StorageFailed("the disk is full")

    config = grown(tmp_path, has_checkpoint=has_checkpoint)
    monkeypatch.setattr(Store, "start_log", fail)
    with pytest.raises((StorageFailed, ExceptionGroup)) as raised:
        async with started(config):
            pass
    assert [type(each) for each in leaf_exceptions(raised.value)] == [StorageFailed]
    assert any((config.directory / "state").iterdir()) is has_checkpoint


@pytest.mark.slow
async def test_a_replay_of_a_running_node_uses_its_disk_and_its_cache_setting(tmp_path):
    write_config(config := grown(tmp_path, state_cache_mib=3))
    async with started(config):
        with readable_store_directory(config.directory, "a test") as copy:
            states = StateStore.temporary(copy)
            states.adopt(genesis_state(GENESIS))
            assert (states.directory.parent, states.cache_bytes) == (config.directory, 3 * MIB)
    assert not copy.exists()


def test_a_state_that_cannot_fit_is_refused_before_it_is_read(tmp_path):
    for states in StateStore(tmp_path), StateStore.temporary(tmp_path):
        with pytest.raises(SnapshotFailed, match="MiB more free space"):
            states.rebuild(iter(pytest.fail, None), root=bytes(32), size_bytes=2**60)


def test_a_copy_avoids_a_data_disk_that_is_tight_or_read_only(tmp_path, monkeypatch):
    def parent_for(size_bytes):
        with scratch_directory(data, size_bytes) as path:
            return path.parent

    (data := tmp_path / "data").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=(10 if path == data else 99) * MIB))
    assert [parent_for(5 * MIB), parent_for(6 * MIB)] == [data, tmp_path]
    monkeypatch.setattr(os, "access", lambda *_: False)
    assert parent_for(1) == tmp_path


def test_only_abandoned_copies_are_deleted(tmp_path):
    with scratch_directory(tmp_path, 0) as used:
        (used / "chain.db").touch()
        abandoned = shutil.copytree(used, tmp_path / f"{SCRATCH_PREFIX}killed")
        with scratch_directory(tmp_path, 0):
            assert (used.exists(), abandoned.exists()) == (True, False)
    assert not any(tmp_path.iterdir())
