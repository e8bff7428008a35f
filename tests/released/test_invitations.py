"""Invitations pass between this code and 0.7.0."""

import json
import os
import subprocess
import sys
from functools import partial

import pytest
import trio

from p2pledger.cluster.local import Cluster
from tests.released.history import RELEASED, REPOSITORY, environment_of, program_of


def run(program, *arguments):
    command = [sys.executable, "-m", "p2pledger", *map(str, arguments), "--json"]
    return json.loads(subprocess.check_output(command, env=os.environ | environment_of(program)))


@pytest.mark.slow
async def test_each_release_joins_by_the_invitation_of_the_other(tmp_path):
    earlier, directory = await trio.to_thread.run_sync(program_of, RELEASED[-1]), tmp_path / "cluster"
    call = partial(trio.to_thread.run_sync, run)
    async with Cluster(1, directory=directory, rules=9, index=False):
        for name, member, newcomer in ("old", REPOSITORY, earlier), ("new", earlier, REPOSITORY):
            file, home = tmp_path / f"{name}.json", tmp_path / name
            invited = await call(member, "node", "invite", file, "-d", directory)
            assert "trusted_header" in file.read_text()
            await call(newcomer, "node", "init", name, "--kind", "reader", "-d", home)
            joined = await call(newcomer, "node", "join", file, "-d", home)
            assert joined["genesis_hash"] == invited["genesis_hash"]
            assert joined["trusted_block"]
