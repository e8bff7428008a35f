"""The declaration that a key has never voted does not come back with the power."""

import os
import random
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.engine.server.small_node import COMMAND, TIMEOUT_S, genesis_of, make_directory
from tests.engine.storage.power_cut import Disk, recorded, recording


@pytest.mark.slow
def test_no_power_cut_brings_the_declaration_back_to_a_node_that_may_have_voted(tmp_path: Path) -> None:
    """With it and without its vote log, a key that has voted could vote again."""
    directory = make_directory(tmp_path, genesis_of(1), 0).directory
    disk = Disk(directory)
    assert "never_voted" in disk.certain
    environment = {**os.environ, **recording(directory, tmp_path)}
    node = subprocess.Popen([*COMMAND, str(directory), "--ready-fd", "1"], env=environment, stdout=subprocess.PIPE)
    try:
        assert node.stdout is not None
        told = [node.stdout.readline(), node.stdout.readline()]
    finally:
        node.terminate()
        node.communicate(timeout=TIMEOUT_S)
    assert b'"port"' in told[0]
    assert b'"votes": true' in told[1]
    looks = 0
    for event in recorded(tmp_path):
        disk.play(event)
        if disk.acknowledged:  # It has told that it listens: from here on it takes part.
            looks += 1
            disk.leave(tmp_path / "after", "nothing", random.Random(0))
            assert (tmp_path / "after" / "votes.db").exists()
            assert not (tmp_path / "after" / "never_voted").exists()
            shutil.rmtree(tmp_path / "after")
    assert looks
