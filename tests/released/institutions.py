"""Institutions that found a network with an earlier release, and each run a release of their choice."""

import os
import struct
import subprocess
import sys
import time
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import trio

from p2pledger.client.access.consortium import Consortium, load_genesis
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.engine.directory.config import load_keypair
from tests.cli.commands import Done, environment
from tests.cluster.institutions.market import KEEPER, TIMEOUT_S
from tests.released.history import REPOSITORY, environment_of

SHIFTED_CLOCK = REPOSITORY / "tests/cluster/institutions/shifted_clock"


def found_in_release(
    market, names, application, python, variables, *, cards=None, options=("--set", "epoch_blocks=16"), **settings
):
    """Found a network with the commands of an earlier release, and start the nodes of ``names``.

    ``cards`` has the options of ``node init`` for each member. Members that are not in ``names`` have no node.
    """
    cards = cards or {name: KEEPER if name == "A" else ("--role", "broker") for name in names}

    def run(*words):
        command = [python, "-m", "p2pledger", *map(str, words)]
        done = subprocess.run(command, cwd=market.home, capture_output=True, text=True, env=environment(**variables))
        assert done.returncode == 0, done.stderr

    for name, card in cards.items():
        place = ("--address", market.address()) if name in names else ("--kind", "client")
        run("node", "init", name, "-d", name, *place, *card)
    options = "--name", "m", "--application", application, *options
    run("network", "genesis", "draft", market.founding, *(f"{name}/card.toml" for name in cards), *options)
    for name in cards:
        run("network", "genesis", "sign", market.founding, "-d", name, "--out", f"{name}.signature")
    signatures = [f"{name}.signature" for name in cards]
    run("network", "genesis", "assemble", market.founding, *signatures, "--out", market.network)
    for name in cards:
        run("node", "join", market.network, "-d", name)
    for name in names:
        run("application", "install", application, "-d", name)
        market.set(name, **settings)
    market.start(*names, python=python, **variables)
    for name in names:
        run("node", "status", "--wait", TIMEOUT_S, "-d", name)


@dataclass(frozen=True)
class Installation:
    """A release in its interpreter, on the machine whose files and clock are in ``home``."""

    home: Path
    program: Path = REPOSITORY
    python: str = sys.executable

    @property
    def variables(self):
        path = os.pathsep.join(map(str, (self.program, SHIFTED_CLOCK)))
        return environment_of(self.program) | {"PYTHONPATH": path, "CLOCK_SHIFT_FILE": str(self.home / "clock")}

    async def attempt(self, who, command, *arguments, **options) -> Done:
        """Run a command in a member's directory."""
        words = [*command.split(), *map(str, arguments), "--json"]
        words += [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
        done = await trio.run_process(
            [self.python, "-m", "p2pledger", *words],
            env=environment(**self.variables, P2PLEDGER_DIRECTORY=str(self.home / who)),
            capture_stdout=True,
            capture_stderr=True,
            check=False,
        )
        return Done(done.returncode, done.stdout.decode(), done.stderr.decode())

    async def run(self, who, command, *arguments, **options) -> dict:
        done = await self.attempt(who, command, *arguments, **options)
        assert done.code == 0, f"{who}: {command}: {done.talk}{done.data}"
        return done.values


def set_clock(home: Path, moment: datetime) -> None:
    """Set the clock of every ``Installation`` in ``home``. It keeps running."""
    (home / "clock").touch()
    with (home / "clock").open("r+b") as file:  # Running processes have mapped it, so it must not shrink.
        file.write(struct.pack("q", int(moment.timestamp() - time.time())))


class FoundedNetwork:
    """Gives the load and its checks the calls of a ``Cluster``, for nodes that institutions run."""

    open_ledger = Cluster.open_ledger

    def __init__(self, market, members) -> None:
        self.nodes = tuple(market.nodes)
        self.genesis = load_genesis(market.home / self.nodes[0])
        keys = {name: load_keys(market.home / name)[name] for name in members}
        node_keys = {name: load_keypair(market.folder(name)) for name in self.nodes}
        self.consortium = Consortium(self.genesis, node_keys, keys)
        self._addresses = {name: market.set(name)["address"] for name in self.nodes}

    def connect(self, member="", node=""):
        """Connect as a member, or else with the node's own key, which reads everything."""
        node = node or self.nodes[0]
        host, port = self._addresses[node].split(":")
        own = self.consortium.node_keys[node]
        keypair = self.consortium.keypair(member) if member else own
        return Client.connect(host, int(port), self.genesis, keypair, name=member or node, node_key=own.public_key)
