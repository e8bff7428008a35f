"""Checks whether other users can access a key file."""

from __future__ import annotations

import os
import stat
from pathlib import Path


def access_of_others(path: Path) -> int:
    """Return the permissions (``S_IROTH``, ``S_IWOTH``, ``S_IXOTH``) that outsiders have on a file, or a link's target.

    A group of this process is no outsider: Kubernetes grants a pod its volumes and secrets through one (``fsGroup``).
    """
    found = path.stat()
    is_own_group = found.st_gid in (os.getegid(), *os.getgroups())
    return (found.st_mode | (0 if is_own_group else found.st_mode >> 3)) & stat.S_IRWXO
