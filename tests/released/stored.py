"""Clusters and files that an earlier version left behind."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest


def unpacked(release: Path, name: str, folder: Path, archive: str = "clusters.tar.gz") -> Path:
    """The directory of one of them, below ``folder``. ``release``: the folder of what the version left."""
    subprocess.run(["tar", "-xzf", release / archive, "--no-same-owner", "-C", folder, name], check=True)
    return folder / name


def enter_samples(archive: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Unpack recorded samples into the new working directory, and return the facts that the release reported."""
    subprocess.run(["tar", "-xJf", archive, "--no-same-owner", "-C", folder], check=True)
    monkeypatch.chdir(folder)
    return json.loads(Path("facts.json").read_text(encoding="utf-8"))
