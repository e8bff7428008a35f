"""The contents of a node's directory, and their disk usage."""

from __future__ import annotations

from collections import Counter
from contextlib import closing, suppress
from pathlib import Path

from p2pledger.engine.directory.config import SNAPSHOTS_FOLDER, load_config, load_genesis, load_keypair
from p2pledger.engine.storage.batch_files import FILE_PREFIX
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.reserve import RESERVE_FILE
from p2pledger.engine.storage.scratch import SCRATCH_PREFIX
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class DiskUsage:
    """A node's retention and disk use.

    ``kind`` is archive (all blocks), full (all from some height on) or pruned (the newest ``keep_blocks``).
    """

    name: str
    kind: str
    keep_blocks: int
    first_height: int
    final_height: int
    snapshots: tuple[int, ...]
    bytes: dict[str, int]


def usage_of(directory: Path) -> DiskUsage:
    """Return the disk usage of a node's directory. The node may be running."""
    config, network_id = load_config(directory), load_genesis(directory).network_id
    first, final = 1, 0
    if (directory / CHAIN_FILE).exists():
        with closing(FinalBlockReader(directory, network_id, load_keypair(directory).public_key)) as finals:
            first, final = finals.first_height(), finals.newest_durable_height()
    kind = "pruned" if config.keep_blocks else "full" if first > 1 else "archive"
    heights = tuple(sorted(Snapshots(directory / SNAPSHOTS_FOLDER, network_id=network_id).heights()))
    return DiskUsage(config.name, kind, config.keep_blocks, first, final, heights, bytes_on_disk(directory))


def bytes_on_disk(directory: Path) -> dict[str, int]:
    """Return the allocated bytes of each file or folder. A database's figure includes its logs and batch files."""
    sizes: Counter[str] = Counter()
    entries = [entry for entry in directory.glob("*") if not entry.name.startswith((SCRATCH_PREFIX, RESERVE_FILE))]
    nested = [path for entry in entries if not entry.is_symlink() for path in entry.rglob("*")]
    for path in sorted(entries + nested):
        name = path.relative_to(directory).parts[0].removesuffix("-wal").removesuffix("-shm").removesuffix("-records")
        if name.startswith(FILE_PREFIX):
            name = CHAIN_FILE
        with suppress(FileNotFoundError):  # A running node replaces files.
            sizes[name] += path.stat().st_blocks * 512 if path.is_file() else 0
    return dict(sizes)
