"""A copy of a directory that nobody can write to, as an auditor gets it."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


@contextmanager
def read_only_copy(directory: Path, place: Path) -> Iterator[Path]:
    """Below ``place``, which must not exist. Root writes whatever the permissions are: it needs a mount, or skips."""
    place.mkdir()
    is_root = os.geteuid() == 0
    if is_root and subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", place]).returncode:
        pytest.skip("root, and no mount is allowed here")
    try:
        copy = shutil.copytree(directory, place / "copy")
        if is_root:
            subprocess.run(["mount", "-o", "remount,ro", place], check=True)
        else:
            _allow(copy, 0o500, 0o400)
        yield copy
    finally:
        if is_root:
            subprocess.run(["umount", place], check=True)
        else:
            _allow(place / "copy", 0o700, 0o600)


def _allow(top: Path, folder_mode: int, file_mode: int) -> None:
    for path in [top, *top.rglob("*")]:
        if path.is_dir():
            path.chmod(0o700)
    for path in [*top.rglob("*"), top]:
        path.chmod(folder_mode if path.is_dir() else file_mode)
