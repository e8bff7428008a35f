"""Clusters and files that an earlier version left behind."""

import json
import os
import subprocess
import tarfile
import time
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from tests.released.history import RECORDED

ENGINES = ("simplex", "dpos", "pow")
MARKETS = {
    "e67925b": ("governance", "repo", "contracts", "netting", "credit", "fails"),
    "8f7fdf91": ("repos", "exchange", "corporate-actions", "offerings", "confidential", "your-company"),
    "c7905d87": ("exchange", "corporate-actions", "your-company", "import", "programs", "otc-board"),
    "ee852d0a": ("settlement-day", "real-time", "prices", "omnibus"),
    "451179b2": ("matching", "settlement-queue", "settlement-fails", "import"),
    "fe8463c5": ("matching", "charges", "routes", "legal-text"),
}
"""Release -> the pages of its manual whose networks are recorded."""

_GROUPS = {
    "account": "look-through orders positions",
    "market": "venue",
    "network": "block delegates fork stake validators",
    "party": "investor permissions tasks",
    "proof": "certificate",
}


def unpacked(commit: str, name: str, folder: Path) -> Path:
    """Unpack a release's network of this engine or market into ``folder``, and return its directory."""
    archive = RECORDED / commit / ("clusters.tar.xz" if name in ENGINES else "markets.tar.xz")
    subprocess.run(["tar", "-xJf", archive, "--no-same-owner", "-C", folder, name], check=True)
    return folder / name


def present_spelling(command: str) -> str:
    """Return a command of a release before 0.6.0, when commands had no groups, as it is spelt now."""
    first = command.partition(" ")[0]
    return next((f"{group} {command}" for group, names in _GROUPS.items() if first in names.split()), command)


def facts_in(directory: Path) -> Any:
    """Return the answers that the release gave when it wrote this directory."""
    facts = json.loads((directory / "facts.json").read_text(encoding="utf-8"))
    if "answers" in facts:
        facts["answers"] = {present_spelling(command): answer for command, answer in facts["answers"].items()}
    return facts


def rewind_clocks(directory: Path) -> None:
    """Let a stored Simplex cluster resume at the time of its recording, so that none of its deadlines has passed."""
    facts, file = facts_in(directory), directory / "cluster.json"
    recorded_ms = facts["answers"][f"network block show {facts['transfer']['height']}"]["time_ms"]
    file.write_text(json.dumps(json.loads(file.read_text()) | {"ahead_ms": recorded_ms - time.time_ns() // 10**6}))


@cache
def _read_archive(archive: Path) -> list[tuple[tarfile.TarInfo, bytes]]:
    """Return each entry with its content, less the zeros at its end. Reserved space makes up most of an archive."""
    with tarfile.open(archive) as entries:
        return [(each, entries.extractfile(each).read().rstrip(b"\0") if each.isfile() else b"") for each in entries]


def enter_samples(archive: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Unpack recorded samples into the new working directory, and return the facts that the release reported."""
    for entry, content in _read_archive(archive):
        path = folder / entry.name
        if entry.isdir():
            path.mkdir(parents=True, exist_ok=True)
        else:
            assert entry.isfile(), entry
            path.write_bytes(content)
            os.truncate(path, entry.size)
        path.chmod(entry.mode)
        os.utime(path, (entry.mtime, entry.mtime))
    monkeypatch.chdir(folder)
    return facts_in(folder)
