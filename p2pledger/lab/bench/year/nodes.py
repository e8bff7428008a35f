"""Real node processes on the benchmark's directories: a restart, and a new node that starts from a snapshot."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from p2pledger.cluster.processes import NodeProcess
from p2pledger.engine.directory.config import (
    INDEX_FOLDER,
    SNAPSHOTS_FOLDER,
    PeerAddress,
    ServerConfig,
    load_config,
    load_genesis,
    load_keypair,
    write_node_directory,
)
from p2pledger.engine.server.disk_usage import usage_of
from p2pledger.engine.storage.batch_files import list_batch_files
from p2pledger.engine.storage.copies import copy_database
from p2pledger.engine.storage.files import VOTES_FILE
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.market.index.reader import INDEX_FILE
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair

_READY_WITHIN_S: Final = 1_800.0
_RESTARTS_FOR_S: Final = 120.0
"""After this time no further round of restarts begins."""


def copy_node(source: Path, target: Path, *, with_index: bool) -> None:
    """Copy the databases and the newest snapshot of an open node. The copy starts without an index process."""
    genesis, config = load_genesis(source), replace(load_config(source), directory=target, index=False)
    write_node_directory(config, genesis, load_keypair(source), never_voted=False)
    for name in (CHAIN_FILE, VOTES_FILE, *([f"{INDEX_FOLDER}/{INDEX_FILE}"] if with_index else ())):
        (target / name).parent.mkdir(exist_ok=True)
        copy_database(source / name, target / name)
    newest = Snapshots(source / SNAPSHOTS_FOLDER, network_id=genesis.network_id).paths()[0]
    (target / SNAPSHOTS_FOLDER).mkdir()
    for path in (newest, *list_batch_files(source)):
        try:
            os.link(path, target / path.relative_to(source))
        except OSError:  # The file system has no hard links.
            shutil.copy(path, target / path.relative_to(source))


@asynccontextmanager
async def running(directory: Path) -> AsyncIterator[NodeProcess]:
    """Run the node of a directory, and yield it once it is ready. Raises NodeFailed if it exits before."""
    node = NodeProcess(load_config(directory).name, load_keypair(directory).public_key, directory)
    await node.spawn()
    try:
        with trio.move_on_after(_READY_WITHIN_S) as waiting:
            await node.wait_listening()
            await node.wait_ready()
        if waiting.cancelled_caught:
            raise P2PLedgerError(f"node {node.name} did not become ready", where=str(node.log), code="run_failed")
        yield node
    finally:
        with trio.CancelScope(shield=True):
            await node.stop()


async def time_restarts(directories: Sequence[Path], rounds: int) -> list[tuple[float, float]]:
    """Time restarts from each directory. Return the least elapsed and processor seconds until the node is ready."""
    found: list[list[tuple[float, float]]] = [[] for _ in directories]
    until_s = trio.current_time() + _RESTARTS_FOR_S
    while len(found[0]) < rounds and trio.current_time() < until_s:
        for times, directory in zip(found, directories, strict=True):
            began_s = trio.current_time()
            async with running(directory) as node:
                times.append((trio.current_time() - began_s, (await node.stats()).cpu_s))
    return [(round(min(each[0] for each in times), 3), min(each[1] for each in times)) for times in found]


async def join(source: NodeProcess, directory: Path, keypair: Keypair) -> str:
    """Start a member's new node from the snapshot of a running one, with default settings. Return a fault, if any."""
    peers = (PeerAddress(source.key.hex(), "127.0.0.1", source.port),)
    config = ServerConfig(directory, "new", peers=peers, from_snapshot=True)
    write_node_directory(config, load_genesis(source.directory), keypair, never_voted=True)
    async with running(directory) as node:
        if usage_of(directory).first_height == 1:
            return "the new node fetched all blocks instead of the snapshot"
        with trio.move_on_after(_READY_WITHIN_S):
            while True:
                # The source may still be making blocks for scheduled work.
                if (await node.standing()).block == (await source.standing()).block:
                    return ""
                await trio.sleep(0.05)
    return "the new node did not reach the newest block"
