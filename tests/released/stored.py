"""Clusters that an earlier version left behind."""

import subprocess
from pathlib import Path


def unpacked(release: Path, name: str, folder: Path, archive: str = "clusters.tar.gz") -> Path:
    """The directory of one of them, below ``folder``. ``release``: the folder of what the version left."""
    subprocess.run(["tar", "-xzf", release / archive, "--no-same-owner", "-C", folder, name], check=True)
    return folder / name
