"""Clusters that an earlier version left behind."""

import subprocess
from pathlib import Path


def unpacked(release: Path, engine: str, folder: Path) -> Path:
    """The directory of one of them, below ``folder``. ``release``: the folder of what the version left."""
    subprocess.run(["tar", "-xzf", release / "clusters.tar.gz", "--no-same-owner", "-C", folder, engine], check=True)
    return folder / engine
