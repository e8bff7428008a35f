"""Deletes the directory of a local cluster, for ``cluster down --purge``."""

from __future__ import annotations

from pathlib import Path

from p2pledger.client.access.empty_directory import remove_entry
from p2pledger.engine.directory.config import GENESIS_FILE
from p2pledger.engine.interruption import defer_interruption
from p2pledger.primitives.errors import BadConfiguration


def require_cluster_layout(directory: Path) -> None:
    """Raise BadConfiguration ``no_cluster`` for other folders with a genesis, such as a validator's or a program's."""
    if not (directory / "nodes").is_dir():
        raise BadConfiguration(
            "this is not the directory of a local cluster",
            where=str(directory),
            why="it has no folder nodes",
            hint="Nothing was deleted",
            code="no_cluster",
        )


def purge_cluster(directory: Path) -> None:
    """Delete a stopped cluster. The entries that identify it go last, so that an interrupted call can be repeated."""
    nodes, genesis = directory / "nodes", directory / GENESIS_FILE
    for path in [*(() if nodes.is_symlink() else nodes.iterdir()), *directory.iterdir()]:
        if path not in (nodes, genesis):
            remove_entry(path)
    with defer_interruption():
        remove_entry(nodes)
        genesis.unlink()
        directory.resolve().rmdir()
