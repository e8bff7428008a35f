"""Runs the index of a running node: ``python -m p2pledger.market.index DIRECTORY [NODE_PORT [FED_HEIGHT]]``.

The node starts it (``launcher.py``). It prints one JSON object: {"port": 40123}, or {"error": "...", "code": "..."} if
it cannot start or continue. It exits when its input closes, which means that the node is gone.

Whenever the node has stored final blocks, it writes a line with the height of its feed to that input. Without
FED_HEIGHT there is no feed, and the index executes every block. While a reader waits, the index prints {"hurry": true}
before each wait, and the node then stores the next final block at once.
"""

from __future__ import annotations

import gc
import json
import os
import shutil
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

if __name__ == "__main__":
    gc.disable()  # Nothing of what is imported is garbage.

import trio

from p2pledger import core
from p2pledger.engine.directory.applications import allow_installed
from p2pledger.engine.directory.config import INDEX_FOLDER, load_config, load_genesis, load_keypair
from p2pledger.engine.network.certificates import NodeCertificate
from p2pledger.engine.network.events import OBSERVER
from p2pledger.engine.network.handshake import LocalIdentity
from p2pledger.engine.network.transport.listening import local_host
from p2pledger.engine.network.transport.sessions import Sessions
from p2pledger.engine.rpc.failover import Failover
from p2pledger.engine.server.application_workers import application_workers
from p2pledger.engine.server.feed.feed_files import FeedReader
from p2pledger.engine.server.hosting.children import claim_stdout
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.migration import Migration
from p2pledger.market.index.node_access import NodeAccess
from p2pledger.market.index.priority import Priority
from p2pledger.market.index.pruning import prune_step, waiting_for
from p2pledger.market.index.reader import INDEX_FILE
from p2pledger.market.index.service import Service
from p2pledger.market.index.store import Index, set_index_aside
from p2pledger.primitives.applications.printing import drop_failed_output
from p2pledger.primitives.errors import P2PLedgerError, leaf_exceptions

_POLL_INTERVAL_S: Final = 0.5
"""The interval at which the index polls for blocks if it is not woken."""
_REST: Final = 4
"""The ratio of the indexer's sleeping time to its working time.

Under load, blocks accumulate during the sleep, and indexing them together costs less per block.
"""
_BURST_S: Final = 0.1
"""The most idle time, in seconds, that the indexer may deduct from its next sleep.

This lets it index the first blocks after a pause without delay.
"""
_LONGEST_REST_S: Final = 0.5
_MANY_BLOCKS: Final = 64
"""The lag, in blocks, from which the index does not sleep."""
_HOLD_NOTE_S: Final = 600.0
"""The seconds between log notes which say that a retention hold is preventing the pruning of the index."""
_MAX_NOTED: Final = 64


def _report(**values: object) -> None:
    pipe = claim_stdout()
    pipe.write(f"{json.dumps(values)}\n".encode())
    pipe.flush()


class _Pace:
    """Decides when the next blocks are indexed."""

    def __init__(self) -> None:
        self._woken = trio.Event()
        self._has_asked = False
        self._rested_s = trio.current_time()

    def wake(self) -> None:
        self._woken.set()

    async def follow_node(self, feed: FeedReader | None) -> None:
        """Wake the indexer whenever the node signals new blocks, and exit the process as soon as the node ends.

        Nothing is flushed: unwritten data can be rebuilt, and the next node may already be starting.
        """
        async with trio.lowlevel.FdStream(os.dup(sys.stdin.fileno())) as node:
            unread = b""
            while data := await node.receive_some():
                *lines, unread = (unread + data).split(b"\n")
                if feed is not None and lines and lines[-1].isdigit():
                    feed.height = int(lines[-1])
                self._has_asked = False
                self.wake()
        os._exit(0)

    async def wait(self, begun_s: float, follower: Follower, service: Service) -> None:
        """Sleep in proportion to the work since ``begun_s``, and then wait for a final block."""
        now_s = trio.current_time()
        owed_s = max(self._rested_s, begun_s - _BURST_S) + (1 + _REST) * (now_s - begun_s)
        self._rested_s = min(owed_s, now_s + _LONGEST_REST_S)
        await trio.sleep_until(self._rested_s)
        with trio.move_on_after(_POLL_INTERVAL_S):
            while not follower.behind:
                if service.has_waiting_readers and not self._has_asked:
                    self._has_asked = True
                    _report(hurry=True)
                self._woken = trio.Event()
                await self._woken.wait()


def _is_index_damage(error: BaseException) -> bool:
    return isinstance(error, DamagedStore) and error.where.endswith(INDEX_FILE)


def _failed(directory: Path, finals: FinalBlockReader, noted: set[str], error: DamagedStore | StorageFailed) -> None:
    """Handle a query that failed on damaged or unreadable storage.

    If the index is damaged and the node has all blocks to rebuild it, re-raise the error. Otherwise log it once, and
    keep serving.
    """
    if _is_index_damage(error):
        from p2pledger.engine.server.integrity.scrubbing import Progress  # Seldom needed, and slow to import.

        if not finals.anchor_height() and not Progress.load(directory).findings:
            raise error
    if error.what not in noted and len(noted) < _MAX_NOTED:
        noted.add(error.what)
        kept = ". It is kept, because this node lacks blocks to rebuild it from" * _is_index_damage(error)
        _report(note=f"A query has failed: {error}{kept}")


def _drop_replaced(folders: list[Path], follower: Follower) -> None:
    """Delete the damaged indexes that were set aside, once the new index covers their blocks and has caught up."""
    for folder in list(folders):
        with suppress(OSError):
            if 1_000 * folder.stat().st_mtime < follower.time_ms and not follower.behind:
                folders.remove(folder)
                shutil.rmtree(folder)


async def _run(directory: Path, node_port: int, feed: FeedReader | None, priority: Priority) -> None:
    async with trio.open_nursery() as nursery:
        pace = _Pace()
        nursery.start_soon(pace.follow_node, feed)
        config, genesis, keypair = load_config(directory), load_genesis(directory), load_keypair(directory)
        allow_installed(directory, genesis)
        keypair.unlock()
        finals = FinalBlockReader(directory, genesis.network_id, keypair.public_key)
        index = Index(directory / INDEX_FOLDER, genesis.network_id)
        follower = await trio.to_thread.run_sync(Follower, config, genesis, finals, index, feed)
        node: Failover | None = None
        connecting = trio.Lock()

        async def keep_session(task_status: trio.TaskStatus[Failover]) -> None:
            host, key = local_host(config.listen_host), keypair.public_key
            async with Failover.connect(host, node_port, genesis, keypair, node_key=key) as client:
                task_status.started(client)
                await trio.sleep_forever()

        async def node_session() -> Failover | None:
            nonlocal node
            async with connecting:
                node = node or await nursery.start(keep_session)
            return node if await node.try_reconnect() else None

        sessions = Sessions(
            LocalIdentity(genesis.hash, keypair, OBSERVER, config.name),
            NodeCertificate.fresh(),
            admit=lambda identity: service.admit(identity),
            guest_of=lambda identity: service.guest_of(identity),
            deliver=lambda events: service.deliver(events),
            log=lambda level, event, fields: None,
            max_sessions_per_address=config.max_sessions_per_address,
        )
        service = Service(
            genesis,
            keypair.public_key,
            finals,
            index,
            nursery,
            sessions.send,
            sessions.end,
            serves_parties=config.serves_parties,
            on_wait=pace.wake,
            on_failure=partial(_failed, directory, finals, set()),
            access=NodeAccess(node_session) if node_port else None,
        )
        port = await sessions.listen(config.listen_host, config.index_port)
        nursery.start_soon(service.watch_lag)
        await nursery.start(sessions.run)
        _report(port=port)
        check_hold_s, migration = trio.current_time(), Migration(directory, genesis, finals, index)
        if is_migrating := index.explained_height is not None:
            _report(note=f"Movements up to height {index.marked_from - 1} get their business causes in the background")
        replaced = [] if finals.anchor_height() else sorted((directory / INDEX_FOLDER).glob("damaged-*"))
        while True:
            if replaced and not finals.anchor_height():
                _drop_replaced(replaced, follower)
            if config.index_keep_days and trio.current_time() >= check_hold_s:
                check_hold_s = trio.current_time() + _HOLD_NOTE_S
                if hold := waiting_for(index, directory, config.index_keep_days):
                    _report(note=f"The index is not pruned: {hold.to_error()}")
            for note in index.notes:
                _report(note=note)
            index.notes.clear()
            begun_s = trio.current_time()
            if follower.behind:
                service.notify(await trio.to_thread.run_sync(priority.run, follower.advance))
            if follower.has_unused_state:
                await trio.to_thread.run_sync(follower.drop_state)
            while config.index_keep_days and await trio.to_thread.run_sync(
                prune_step, index, directory, config.index_keep_days
            ):
                if trio.current_time() - begun_s > _LONGEST_REST_S:
                    break  # New blocks go first.
            if is_migrating:
                is_migrating = await trio.to_thread.run_sync(migration.step, _LONGEST_REST_S)
            elif follower.behind < (1 if priority.is_late else _MANY_BLOCKS):
                await pace.wait(begun_s, follower, service)


def main() -> int:
    """Run the index until the node ends, and return the exit code."""
    claim_stdout()  # An application that the index executes may write there.
    drop_failed_output()
    priority = Priority()
    directory = Path(sys.argv[1])
    feed = FeedReader(directory, int(sys.argv[3])) if sys.argv[3:] else None
    try:
        with application_workers(load_genesis(directory).network_id):
            trio.run(_run, directory, int(sys.argv[2]) if sys.argv[2:] else 0, feed, priority)
    except* core.StateUnreadable:
        StateStore(directory / INDEX_FOLDER / STATE_FOLDER).discard_checkpoint()
        _report(error="its copy of the state cannot be read, and is rebuilt", code="state_damaged")
    except* P2PLedgerError as group:
        error = leaf_exceptions(group)[0]
        _report(error=str(error), code=getattr(error, "code", ""))
        if getattr(error, "code", "") == "foreign_state_root":
            StateStore(directory / INDEX_FOLDER / STATE_FOLDER).discard_checkpoint()
        if _is_index_damage(error):
            _report(
                note=f"The index is rebuilt. The old one is kept in {set_index_aside(directory / INDEX_FOLDER).name}"
            )
    return 1


if __name__ == "__main__":
    gc.freeze()
    gc.enable()
    sys.exit(main())
