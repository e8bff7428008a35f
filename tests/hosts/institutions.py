"""Institutions on hosts. They run commands, and send each other public files."""

import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from p2pledger.cli.options import DEFAULT_DIRECTORY
from tests.cli.commands import Done
from tests.hosts.namespaces import TIMEOUT_S, Network
from tests.polling import wait_until

P2PLEDGER = (sys.executable, "-m", "p2pledger")


class Institution:
    def __init__(self, network: Network, name: str) -> None:
        self.name, self.host, self.region = name, network[name], network.topology.region_of(name)
        self.directory = self.host.folder / DEFAULT_DIRECTORY
        self.store = self.directory / "nodes" / name
        terminal = Path(__file__).with_name("terminal.py")
        self._terminal = self.host.start(sys.executable, terminal, TIMEOUT_S, stdout=subprocess.PIPE)

    def __call__(self, words: str, *arguments: object, check: bool = True, **options: object) -> dict[str, Any]:
        """What a command tells with --json. ``trade_date=X`` is ``--trade-date X``."""
        named = [word for name, value in options.items() for word in (f"--{name.replace('_', '-')}", value)]
        line = [str(word) for word in (*words.split(), *arguments, *named, "--json")]
        print(json.dumps(line), file=self._terminal.stdin, flush=True)
        done = Done(*json.loads(self._terminal.stdout.readline()))
        assert done.code == 0 or (done.data and not check), f"{self.name}: {' '.join(line)}: {done}"
        return done.values

    def receive(self, file: Path, name: str = "") -> str:
        """The name under which another institution's file lies here."""
        target = self.host.folder / (name or file.name)
        if target != file:
            shutil.copy(file, target)
        return target.name

    def init(self, *options: str) -> None:
        self("node init", self.name, *options, address=f"{self.host.address}:7400", region=self.region)

    def start(self, **settings: object) -> None:
        """Runs its node, with these settings in config.json."""
        config = self.store / "config.json"
        config.write_text(json.dumps(json.loads(config.read_text()) | settings))
        with (self.host.folder / "node.out").open("a") as out:
            self.node = self.host.start(*P2PLEDGER, "node", "run", stdout=out, stderr=subprocess.STDOUT)

    def wait_healthy(self) -> dict[str, Any]:
        return self("node status --no-compare", wait=TIMEOUT_S - 20)

    def logged(self, event: str) -> list[dict[str, Any]]:
        lines = (self.store / "node.log").read_text().split("\n")[:-1]
        return [entry for entry in map(json.loads, lines) if entry["event"] == event]

    def holds(self, member: str) -> dict[str, int]:
        """By the books of its own node, even if it is cut off, in smallest units."""
        lines = self("holdings --allow-stale", member, node=self.name)["holdings"]
        return {line["asset"]: line["free"] + line["locked"] for line in lines}


def each[T](institutions: Iterable[Institution], act: Callable[[Institution], T]) -> list[T]:
    """Side by side. After a failure or Ctrl-C it does not wait for the rest, which end with their hosts."""
    threads = ThreadPoolExecutor(8)
    try:
        return list(threads.map(act, institutions))
    finally:
        threads.shutdown(wait=False, cancel_futures=True)


def found(options: Mapping[Institution, Sequence[str]], *parameters: str) -> None:
    """Each founder makes its keys with its ``options``, signs the genesis, and joins. The first one collects."""
    founders = list(options)
    secretary = founders[0]
    each(founders, lambda one: one.init(*options[one]))
    cards = [secretary.receive(one.directory / "card.toml", f"{one.name}.toml") for one in founders]
    settings = (f"--set={one}" for one in parameters)
    secretary("network genesis draft founding.toml", *cards, "--access=open", *settings, name="bond market")

    def sign(one: Institution) -> str:
        one("network genesis sign", one.receive(secretary.host.folder / "founding.toml"), out=f"{one.name}.signature")
        return secretary.receive(one.host.folder / f"{one.name}.signature")

    secretary("network genesis assemble founding.toml", *each(founders, sign), out="network.json")
    each(founders, lambda one: one("node join", one.receive(secretary.host.folder / "network.json")))


def decide(file: Path, voters: Sequence[Institution]) -> None:
    """The first voter proposes, all vote yes, and the change comes into force. One voter too many would be late."""
    proposer = voters[0]
    number = proposer("network proposal make", proposer.receive(file), by=proposer.name)["number"]

    def vote(one: Institution) -> None:
        wait_until(
            lambda: one("network proposal show", number, check=False),
            lambda found: "proposal" in found,
            interval_s=0.05,
        )
        one("network proposal vote", number, "yes", by=one.name)

    each(voters, vote)
    proposer("network proposal show --wait", number)


def issue(keeper: Institution, asset: str, kind: str, decimals: int, amounts: Mapping[str, int]) -> None:
    """A new asset in the keeper's register."""
    keeper("asset define", asset=asset, kind=kind, decimals=decimals, issuer=keeper.name, name=asset)
    for holder, amount in amounts.items():
        keeper("asset issue", asset=asset, target=holder, amount=amount)
