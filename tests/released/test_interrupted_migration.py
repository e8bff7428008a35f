"""A node that is killed while it first opens a release's store comes back with the same state, and still votes."""

import multiprocessing
import os
import shutil
import signal
import subprocess
import sys
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest
import trio

from p2pledger.engine.directory.config import load_config
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.opening import open_node
from p2pledger.market.application import MARKET
from tests.released.history import RECORDED, RELEASED, REPOSITORY
from tests.released.stored import facts_in
from tests.sizes import sized

STRIDE = sized(4, full=1)
STORES = [(release, "clusters", "simplex") for release in RELEASED]
STORES += [(release, "samples", "pruned") for release in RELEASED[1:]]
SHORT_CASE = ("c7905d87", "samples", "pruned")
"""The newest store whose snapshot has to be copied into state pages."""


async def open_and_close(directory, kill_at):
    """Open the store, unless the process dies before its ``kill_at``-th sync, rename or deletion in Python."""
    steps = count(1)

    def dying(call):
        def step(*arguments, **options):
            if next(steps) == kill_at:
                os.kill(os.getpid(), signal.SIGKILL)
            return call(*arguments, **options)

        return step

    for name in {"fsync", "fdatasync", "replace", "rename", "unlink"} & vars(os).keys():
        setattr(os, name, dying(getattr(os, name)))
    with closing(Journal(directory / "node.log", level="info")) as journal:
        async with open_node(load_config(directory), journal, Clock(), MARKET) as node:
            found = f"{node.store.may_vote} {node.peer.final_height} {node.peer.final_version.root().hex()}"
            directory.with_name("found").write_text(found)


def run(directory, kill_at=0):
    process = multiprocessing.get_context("fork").Process(target=trio.run, args=(open_and_close, directory, kill_at))
    process.start()
    process.join()
    assert process.exitcode == 0 or (kill_at and process.exitcode == -signal.SIGKILL)
    return process.exitcode == 0


def kill_at_each_step(stored):
    """Print what a start finds after each kill. The last line follows a migration that was not interrupted."""
    for step in count(1, STRIDE):
        directory = shutil.copytree(stored, stored.with_name(str(step)))
        has_finished = run(directory, step)
        run(directory)
        print(directory.with_name("found").read_text(), flush=True)
        if has_finished:
            return


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "archive", "name"),
    [pytest.param(*each, marks=[] if each == SHORT_CASE else [pytest.mark.full_size]) for each in STORES],
)
def test_a_kill_between_file_operations_loses_nothing(release, archive, name, tmp_path):
    node = f"{name}/nodes/CCDC"
    subprocess.run(
        ["tar", "-xJf", RECORDED / release / f"{archive}.tar.xz", "--no-same-owner", "-C", tmp_path, name], check=True
    )
    command = [sys.executable, "-m", "tests.released.test_interrupted_migration", tmp_path / node]
    found = subprocess.check_output(command, cwd=REPOSITORY, text=True).splitlines()
    min_steps = 5 if (tmp_path / node / "state").exists() else 10  # Writing the first pages takes more.
    assert STRIDE * len(found) > min_steps
    assert set(found) == {found[-1]}
    assert found[-1].startswith("True ")
    if name == "simplex":
        recorded = facts_in(tmp_path / name)["answers"]["account positions broker-1"]
        assert found[-1] == "True {height} {state_root}".format_map(recorded)


if __name__ == "__main__":
    kill_at_each_step(Path(sys.argv[1]))
