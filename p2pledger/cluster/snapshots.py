"""Saves and restores the stores of all of a cluster's nodes together, as named snapshots.

A node that is restored on its own contradicts itself: it votes again in old views, and its peers hold blocks that it
has lost. So single nodes are never saved or restored.

    snapshots/NAME/snapshot.json    the height, and how the clocks and the network were
    snapshots/NAME/nodes/CCDC/      what the node had stored; not its key, its configuration and its logs
    snapshots/.NAME/                one that is being written
    nodes/CCDC/restoring/           files that are to be put back
    restoring                       which files are being put back, and nothing else is to stay

A snapshot also says which nodes the cluster had. A restore moves those that were added later to ``spare/``, and brings
back from there those that an earlier restore has removed.

All nodes are closed while this works. Files are copied first, so a full disk does no harm. The restore is committed
once ``restoring`` exists. After a crash, ``finish`` completes it before the next start.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Final

from p2pledger.client.access.added_nodes import added_nodes, cluster_nodes, inactive_node_directory
from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.directory import ClusterState
from p2pledger.cluster.faults import Faults
from p2pledger.cluster.seats import refuse_stored_external
from p2pledger.engine import system
from p2pledger.engine.directory.config import CONFIG_FILE, GENESIS_FILE, KEY_FILE, LOG_FILE, NETWORK_FILE, load_keypair
from p2pledger.engine.server.tracing import TRACE_FILE
from p2pledger.engine.storage.files import read_bounded, remove_durably, sync_directory, write_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.primitives.text.saved_text import parse_json_file

_FOLDER: Final = "snapshots"
_RESTORING: Final = "restoring"
_ABOUT: Final = "snapshot.json"
_SCHEMA: Final = "p2pledger.cluster.snapshot/1"
_NAME: Final = re.compile(r"\w[\w .+-]{0,63}")
_STAY: Final = (
    *(KEY_FILE, GENESIS_FILE, CONFIG_FILE, NETWORK_FILE),
    *(LOG_FILE, TRACE_FILE, "output.log", "lock", _RESTORING),
)
"""The files that a restore leaves alone: a node's identity, configuration and logs. All others are its store."""
_UNNAMED: Final = "~"
_NEVER_CHANGED: Final = ".snapshot"
"""The suffix of snapshot files. They never change, so a hard link can serve as a copy."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A saved state of a cluster.

    ``height`` is the newest block that was final on all nodes, and ``time_ms`` the Unix time of saving.
    """

    name: str
    height: int
    time_ms: int = 0
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class World:
    """A cluster's state apart from its nodes' files.

    ``block`` is the newest final block's hash in hexadecimal. ``ahead_ms`` is how far all clocks were ahead.
    """

    height: int
    block: str
    ahead_ms: int
    faults: Faults


def unnamed(directory: Path) -> str:
    """Return a temporary name that no user can choose. Such a snapshot is deleted when its cluster ends."""
    taken = _names(directory)
    return next(name for name in (f"{_UNNAMED}{number}" for number in count(1)) if name not in taken)


def remove_unnamed(directory: Path) -> None:
    for name in _names(directory):
        if name.startswith(_UNNAMED):
            remove(directory, name)


def refuse_name(directory: Path, name: str) -> None:
    """Raise InvalidInput if a snapshot name is invalid or taken."""
    if not _NAME.fullmatch(name):
        hint = "Use up to 64 letters, digits, spaces and any of _ . + -"
        raise InvalidInput(f"a snapshot cannot be called {name!r}", hint=hint, code="bad_name")
    if (directory / _FOLDER / name).exists():
        raise InvalidInput(
            f"there is a snapshot {name!r} already",
            where=str(directory / _FOLDER / name),
            hint=f"Choose another name, or delete it with: p2pledger cluster snapshot {shlex.quote(name)} --delete",
            code="name_taken",
        )


def take(directory: Path, nodes: Sequence[str], name: str, world: World) -> Snapshot:
    """Copy the nodes' stores into a new snapshot.

    If the disk fails, raise P2PLedgerError ``disk`` and leave nothing.
    """
    folder = directory / _FOLDER
    unfinished = folder / f".{name}"
    try:
        shutil.rmtree(unfinished, ignore_errors=True)
        folder.mkdir(mode=0o700, exist_ok=True)

        def copy(node: str) -> int:
            return _copy(node_directory(directory, node), node_directory(unfinished, node))

        snapshot = Snapshot(name, world.height, time.time_ns() // 1_000_000, sum(_for_each(copy, nodes)))
        about = {
            "schema": _SCHEMA,
            "height": snapshot.height,
            "time_ms": snapshot.time_ms,
            "size_bytes": snapshot.size_bytes,
            "block": world.block,
            "ahead_ms": world.ahead_ms,
            "faults": world.faults.as_json(),
        }
        write_durably(unfinished / _ABOUT, (json.dumps(about, indent=2) + "\n").encode())
        unfinished.rename(folder / name)
        sync_directory(folder)
    except OSError as error:
        shutil.rmtree(unfinished, ignore_errors=True)
        raise _refused(f"the snapshot {name!r} cannot be written", folder, error) from None
    return snapshot


def snapshots_in(directory: Path) -> tuple[Snapshot, ...]:
    """Return all complete snapshots, the oldest first. Raises BadConfiguration for an unreadable one."""
    found = [_about(directory, name)[0] for name in _names(directory)]
    return tuple(sorted(found, key=lambda snapshot: snapshot.time_ms))


def world_of(directory: Path, name: str) -> tuple[Snapshot, World]:
    """Return the snapshot with this name, and its saved height, clock offset and injected faults.

    Raises InvalidInput, with a suggestion, for an unknown name.
    """
    if name not in (known := _names(directory)):
        hint = suggest_name(name, known) if known else "Take one with: p2pledger cluster snapshot NAME"
        raise InvalidInput(f"there is no snapshot {name!r}", hint=hint, code="unknown_snapshot")
    return _about(directory, name)


def _names(directory: Path) -> list[str]:
    return [path.name for path in (directory / _FOLDER).glob("[!.]*")]


def _about(directory: Path, name: str) -> tuple[Snapshot, World]:
    path = directory / _FOLDER / name / _ABOUT
    try:
        values = parse_json_file(read_bounded(path), str(path), "snapshot", error=BadConfiguration)
        if values["schema"] != _SCHEMA:
            raise ValueError(f"its schema is {values['schema']!r}, not {_SCHEMA!r}")
        snapshot = Snapshot(name, int(values["height"]), int(values["time_ms"]), int(values["size_bytes"]))
        faults = Faults.of_json(values["faults"])
        return snapshot, World(snapshot.height, str(values["block"]), int(values["ahead_ms"]), faults)
    except (OSError, KeyError, TypeError, ValueError) as error:
        raise BadConfiguration(
            "this folder is not a snapshot", where=str(path), why=str(error), hint="Delete its folder"
        ) from None


def remove(directory: Path, name: str) -> None:
    """Delete a snapshot. Raises InvalidInput for an unknown name."""
    world_of(directory, name)
    unfinished = directory / _FOLDER / f".{name}"
    shutil.rmtree(unfinished, ignore_errors=True)
    (directory / _FOLDER / name).rename(unfinished)
    shutil.rmtree(unfinished)


def folder_of(directory: Path, name: str) -> Path:
    """Return the folder of a snapshot, which holds ``nodes/`` as a cluster's directory does."""
    return directory / _FOLDER / name


def nodes_to_restore(directory: Path, name: str, genesis: Genesis) -> tuple[str, ...]:
    """Return the nodes of a snapshot.

    Raises InvalidInput ``external_validator``, or BadConfiguration if the key of an added node is gone.
    """
    folder = folder_of(directory, name)
    refuse_stored_external(folder, genesis, f"the snapshot {name!r} does not include all of its validators")
    for node, added in added_nodes(folder).items():
        if load_keypair(place := _place(directory, node)).public_key != added.key:
            raise BadConfiguration(f"{node} had another node key in the snapshot {name!r}", where=str(place))
    return tuple(cluster_nodes(folder, genesis))


def _place(directory: Path, node: str) -> Path:
    """Return a node's folder: in the cluster, or in ``spare/`` if a restore has removed the node."""
    place, spare = node_directory(directory, node), inactive_node_directory(directory, node)
    return spare if not place.exists() and spare.exists() else place


def clear_store(place: Path) -> None:
    """Delete the blocks, votes and other data in a node's folder. Its key, configuration and logs stay."""
    for path in list(_stored(place)):
        (place / path).unlink()


def prepare(directory: Path, nodes: Sequence[str], name: str) -> None:
    """Stage a restore: copy a snapshot's files next to the nodes' own, while the nodes may still run.

    Raises P2PLedgerError ``disk`` if the copy fails.
    """

    def copy(node: str) -> None:
        target = _place(directory, node) / _RESTORING
        shutil.rmtree(target, ignore_errors=True)
        _copy(node_directory(directory / _FOLDER / name, node), target)

    with _or_as_before(directory, nodes, name):
        _for_each(copy, nodes)


def put_back(directory: Path, nodes: Sequence[str], name: str) -> None:
    """Replace the nodes' stores with the copies from ``prepare``."""
    with _or_as_before(directory, nodes, name):
        files = {node: [*map(str, _stored(_place(directory, node) / _RESTORING))] for node in nodes}
        write_durably(directory / _RESTORING, json.dumps(files).encode())
    finish(directory, nodes)


def restore_at_rest(directory: Path, name: str) -> None:
    """Restore a snapshot in a stopped cluster.

    Raises DirectoryInUse if the cluster runs, and InvalidInput if there is no such snapshot or the network has an
    external validator.
    """
    lock = DirectoryLock(directory, "a cluster that is put back")
    try:
        _, world = world_of(directory, name)
        genesis = load_genesis(directory)
        finish(directory, ())
        refuse_stored_external(
            directory, genesis, "the snapshot cannot be restored, because every validator must be reset"
        )
        nodes = nodes_to_restore(directory, name, genesis)
        prepare(directory, nodes, name)
        put_back(directory, nodes, name)
        if state := ClusterState.load(directory):
            replace(state, ahead_ms=world.ahead_ms).save(directory)
    finally:
        lock.release()


@contextmanager
def _or_as_before(directory: Path, nodes: Sequence[str], name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        _forget_prepared(directory, nodes)
        raise _refused(f"the snapshot {name!r} cannot be restored", directory, error) from None


def finish(directory: Path, nodes: Sequence[str]) -> None:
    """Complete a restore that was committed, or delete the staged copies of one that was not."""
    try:
        files = parse_json(read_bounded(directory / _RESTORING))
    except FileNotFoundError:
        _forget_prepared(directory, nodes)
        return

    def switch(node: str) -> None:
        place = node_directory(directory, node)
        wanted = {Path(path) for path in files[node]}
        for path in [path for path in _stored(place) if path not in wanted]:
            (place / path).unlink()
        for path in list(_stored(place / _RESTORING)):
            (place / path).parent.mkdir(parents=True, exist_ok=True)
            (place / _RESTORING / path).replace(place / path)
        sync_directory(place)
        shutil.rmtree(place / _RESTORING, ignore_errors=True)

    for node in added_nodes(directory).keys() - files.keys():
        _move(node_directory(directory, node), inactive_node_directory(directory, node))
        clear_store(inactive_node_directory(directory, node))
    for node in files:
        if (place := _place(directory, node)) != node_directory(directory, node):
            _move(place, node_directory(directory, node))
    _for_each(switch, list(files))
    remove_durably(directory / _RESTORING)


def _move(source: Path, target: Path) -> None:
    target.parent.mkdir(mode=0o700, exist_ok=True)
    source.rename(target)
    sync_directory(target.parent)
    sync_directory(source.parent)


def _forget_prepared(directory: Path, nodes: Sequence[str]) -> None:
    for node in nodes:
        shutil.rmtree(_place(directory, node) / _RESTORING, ignore_errors=True)


def _refused(what: str, where: Path, error: OSError) -> P2PLedgerError:
    why, hint = error.strerror or str(error), "Make room on the disk; the cluster is unchanged"
    return P2PLedgerError(what, where=str(where), why=why, hint=hint, code="disk")


def _for_each[T](do: Callable[[str], T], nodes: Sequence[str]) -> list[T]:
    """Run a job for all nodes concurrently, since it mostly waits for the disk."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        return list(pool.map(do, nodes))


def _stored(place: Path) -> Iterator[Path]:
    """Return the files of a node's store, relative to its directory."""
    for path in place.rglob("*"):
        inside = path.relative_to(place)
        if path.is_file() and not inside.parts[0].startswith(_STAY) and path.suffix != ".partial":
            yield inside


def _copy(source: Path, target: Path) -> int:
    """Copy a node's store durably, and return its size in bytes. Raises OSError."""
    target.mkdir(mode=0o700, parents=True)
    size_bytes = 0
    for path in _stored(source):
        (target / path).parent.mkdir(parents=True, exist_ok=True)
        if path.suffix != _NEVER_CHANGED or not _linked(source / path, target / path):
            shutil.copyfile(source / path, target / path)
            with (target / path).open("rb") as copied:
                system.sync_file(copied.fileno())
        size_bytes += (target / path).stat().st_size
    sync_directory(target)
    return size_bytes


def _linked(source: Path, target: Path) -> bool:
    try:
        target.hardlink_to(source)
    except OSError:  # Not every disk knows second names.
        return False
    return True
