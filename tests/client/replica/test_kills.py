"""The example's store in replica processes, while they and the nodes are killed, and while they are upgraded."""

import json
import os
import random
import subprocess
import sys
import threading
from collections import Counter
from itertools import count
from pathlib import Path
from queue import Queue

import pytest

from p2pledger import sync
from p2pledger.client.replica.directory import SNAPSHOT_FILE
from tests.released.history import RELEASED, environment_of, program_of
from tests.sizes import sized

LOOPS = {"broker-1": "trio", "broker-2": "asyncio", "broker-3": "trio"}


class Party:
    """A replica process, which a restart makes repeat its unacknowledged writes and some acknowledged ones."""

    def __init__(self, name, cluster, directory, program=None):
        self.name, self.cluster, self.directory = name, cluster, directory
        self.acknowledged = {}
        self.start(program=program)

    def start(self, version=0, program=None):
        first = next(number for number in count() if number not in self.acknowledged)
        arguments = self.cluster, self.name, self.directory, LOOPS[self.name], str(max(0, first - 3))
        command = [sys.executable, Path(__file__).with_name("store_process.py"), *arguments, str(version)]
        environment = os.environ | (environment_of(program) if program else {})
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment
        )
        self.lines = Queue()
        self.reader = threading.Thread(target=lambda: [*map(self.lines.put, self.process.stdout), self.lines.put("")])
        self.reader.start()

    def next_line(self):
        line = self.lines.get(timeout=120)
        if not line.endswith("\n"):
            return ["ended"]
        kind, *values = json.loads(line)
        if kind == "acknowledged":
            assert self.acknowledged.setdefault(values[0], values[1:]) == values[1:], "a repeat has another result"
        return [kind, *values]

    def progress(self, writes):
        for _ in range(self.lines.qsize() + writes):
            assert self.next_line()[0] == "acknowledged"

    def ask(self, wanted):
        print(file=self.process.stdin, flush=True)
        while (line := self.next_line())[0] == "acknowledged":
            pass
        assert line[0] == wanted
        return line[1:]

    def kill(self):
        self.process.kill()
        self.reader.join()
        self.process.communicate()
        while not self.lines.empty():
            self.next_line()


def tear(path, dice):
    """Leave what a crash in a write, or a bad disk, might."""
    if path.exists():
        data = path.read_bytes()
        dice.choice([path, path.with_name(f"{path.name}.partial")]).write_bytes(data[: dice.randrange(len(data))])


@pytest.mark.slow
@pytest.mark.parametrize("seed", sized([1], full=[1, 2, 3]))
def test_all_replicas_end_with_every_acknowledged_write_once(tmp_path, seed):
    dice, parties = random.Random(seed), []
    with sync.Cluster(4, seed=seed, opening=False, overrides={"view_timeout_ms": 250, "epoch_blocks": 100}) as cluster:
        cluster.ledger().market.open_channel(owner="broker-1", channel="store", writers=[*LOOPS][1:]).check()
        try:
            for name in LOOPS:
                parties.append(Party(name, cluster.directory, tmp_path / name))
            for turn in range(sized(3, full=24)):
                for party in parties:
                    party.progress(dice.randint(5, 15))
                # The first node goes first: it is the one that all replicas began with.
                nodes = cluster.nodes if turn % 8 == 7 else [cluster.nodes[turn % 4]]
                for node in nodes:
                    cluster.kill(node)
                victim = parties[turn % 3]
                if len(nodes) == 1:
                    victim.progress(dice.randint(1, 5))
                victim.kill()
                if turn % 2:
                    tear(victim.directory / SNAPSHOT_FILE, dice)
                for node in nodes:
                    cluster.restart(node)
                victim.start()
            for party in parties:
                party.progress(10)
                party.ask("stopped")
            first, *others = [party.ask("store") for party in parties]
        finally:
            for party in parties:
                party.kill()
    check_stores(parties, first, others)


@pytest.mark.slow
def test_a_rolling_upgrade_from_the_last_release_loses_no_write(tmp_path):
    released, parties = program_of(RELEASED[-1]), []
    create = "import p2pledger.sync as s; s.Cluster(1, directory='net', opening=False, processes=False).start().close()"
    subprocess.run([sys.executable, "-c", create], cwd=tmp_path, env=os.environ | environment_of(released), check=True)
    with sync.Cluster(directory=tmp_path / "net") as cluster:
        cluster.ledger().market.open_channel(owner="broker-1", channel="store", writers=[*LOOPS][1:]).check()
        try:
            for name in LOOPS:
                parties.append(Party(name, cluster.directory, tmp_path / name, released))
            rollback = sized([], full=[(1, 2), (1, 0)])
            for index, version in (0, 2), *rollback, (2, 2), (1, 2):
                for party in parties:
                    party.progress(15)  # Together they pass several checkpoints.
                parties[index].kill()
                parties[index].start(version, None if version else released)
            for party in parties:
                party.progress(30)
            for party in parties:
                party.ask("stopped")
            assert [party.ask("versions") for party in parties] == [[[2, 2, 2]]] * 3
            first, *others = [party.ask("store") for party in parties]
        finally:
            for party in parties:
                party.kill()
    check_stores(parties, first, others)


def check_stores(parties, first, others):
    values, disagreements = first
    assert (others, disagreements) == ([first, first], 0)
    tokens = Counter(token for value in values.values() for token in value.split(";")[:-1])
    assert set(tokens.values()) == {1}
    for key, token, result in (each for party in parties for each in party.acknowledged.values()):
        assert result.endswith(token)
        assert values[key].startswith(result)
