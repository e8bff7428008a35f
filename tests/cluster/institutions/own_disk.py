"""A small file system in a private mount namespace, and the commands of the node's systemd unit on it."""

import os
import re
import shlex
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.cli.commands import Done, environment
from tests.cluster.institutions.alerts import DEPLOY
from tests.cluster.institutions.units import INSTALLED

PROGRAM = shlex.join([sys.executable, "-m", "p2pledger"])


def unit_script(directory) -> str:
    """Return the commands that systemd runs to start the node."""
    text = (DEPLOY / "p2pledger.service").read_text().replace("/var/lib/p2pledger", str(directory))
    [before], [start] = (re.findall(f"(?m)^{name}=-?(.*)", text) for name in ("ExecStartPre", "ExecStart"))
    return f"{before}\nexec {start.replace(INSTALLED, PROGRAM)}"


class Disk:
    """The file system at ``path``. Only the commands that this object starts can see it."""

    def __init__(self, path, holder_pid):
        self.path = path
        self._shell = ["nsenter", f"--target={holder_pid}", "--user", "--mount", "--preserve-credentials", "sh", "-c"]

    def tried(self, script: str) -> Done:
        words = [*self._shell, f"cd {self.path.parent} && {script}"]
        done = subprocess.run(words, capture_output=True, text=True, env=environment(), check=False)
        return Done(done.returncode, done.stdout, done.stderr)

    def shell(self, script: str) -> str:
        done = self.tried(script)
        assert done.code == 0, done.talk + done.data
        return done.data

    def ledger(self, *words: object) -> dict:
        """Run a command as the manual's function of this name does."""
        return Done(0, self.shell(f"{PROGRAM} {shlex.join(map(str, words))} --json -d {self.path}"), "").values

    def prune(self, node: str, keep: int) -> int:
        """Return the number of pruned blocks. The command fails if a lagging index holds back further ones."""
        done = self.tried(f"{PROGRAM} node storage prune {node} --keep {keep} --json -d {self.path}")
        assert done.code == int("the index has only reached" in done.talk), done.talk + done.data
        return done.values["blocks"]

    def fill(self) -> None:
        assert "No space left" in self.tried(f"cat /dev/zero >>{self.path}/ballast").talk

    def start_unit(self, market, name: str) -> None:
        with (market.home / f"{name}.out").open("wb") as talk:
            words = [*self._shell, unit_script(self.path)]
            market.nodes[name] = subprocess.Popen(words, stdin=subprocess.DEVNULL, stderr=talk, env=environment())


@contextmanager
def own_disk(path, size_mib: int):
    if subprocess.run(["sh", "-c", "unshare -rm nsenter --version"], capture_output=True, check=False).returncode:
        assert os.environ.get("CI") != "true", "CI needs user namespaces"
        pytest.skip("no user namespaces here")
    path.mkdir()
    words = ["unshare", "-rm", "sh", "-c", f"mount -t tmpfs -o size={size_mib}m,mode=700 none {path} && echo && cat"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        yield Disk(path, holder.pid)
