"""How a command ended, and in which environment it runs."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Done:
    """How a command ended."""

    code: int
    data: str
    """stdout"""
    talk: str
    """stderr"""

    @property
    def values(self) -> dict[str, Any]:
        """The one JSON object on stdout."""
        [line] = self.data.splitlines()
        values = json.loads(line)
        assert isinstance(values, dict)
        return values


Command = Callable[..., Done]


def start_together(generators: Sequence[subprocess.Popen[str]]) -> None:
    """Wait until each 'bench load --start -' is ready, and give them one start."""
    for process in generators:
        talk = ""
        while not (line := process.stderr.readline()).startswith("ready"):
            assert line, talk
            talk += line
    start = time.time() + 1
    for process in generators:
        print(start, file=process.stdin, flush=True)


def environment(**more: str) -> dict[str, str]:
    names = {"P2PLEDGER_DIRECTORY", "P2PLEDGER_DEBUG", "FORCE_COLOR"}
    return {**{name: value for name, value in os.environ.items() if name not in names}, "NO_COLOR": "1", **more}


def assert_keys_are_private(folder, owners):
    contents = {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    for owner in owners:
        [path] = (folder / owner / "keys").iterdir()
        secret = json.loads(contents[path])["secret_seed"]
        assert [each for each, data in contents.items() if secret.encode() in data] == [path]
