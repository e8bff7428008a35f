"""A machine that keeps its records as the server does: the server's own code on the real files of a ``Volume``.

Each start enters ``opening.open_node``, which recovers the store, fetches or loads a snapshot and makes the peer. The
server's tasks then write snapshots, prune, scrub and repair (``runtime.py``). The machine stands in for the driver,
which commits, and for the thread that transfers the record log.

It also plays the operator: it restarts a node that has stopped for a full disk or for a reason whose message names a
remedy. Every other stop is a violation.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

import msgpack

from p2pledger import core
from p2pledger.engine.application import application_or_default
from p2pledger.engine.directory.config import NEVER_VOTED_FILE, ServerConfig
from p2pledger.engine.ledger.snapshot import export_chunks
from p2pledger.engine.ledger.trade_records import stored_table
from p2pledger.engine.network.events import Identity
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.node.effects import Effect, Halt, Log, Persist
from p2pledger.engine.server.integrity.startup_repair import NO_SNAPSHOT_HINT
from p2pledger.engine.server.loop.clock import Clock
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.opened_node import OpenNode
from p2pledger.engine.server.opening import open_node
from p2pledger.engine.server.store.snapshots import Schedule
from p2pledger.engine.storage.errors import DamagedStore, SnapshotFailed, StorageFailed
from p2pledger.lab.sim import runtime
from p2pledger.lab.sim.disk import Disk
from p2pledger.lab.sim.evidence import Restart, StoreContents
from p2pledger.lab.sim.machine import Machine, PeerLike
from p2pledger.lab.sim.random_streams import stream
from p2pledger.lab.sim.storage_faults import EXPECTED
from p2pledger.lab.sim.stored_rows import read_store
from p2pledger.lab.sim.volume import Volume
from p2pledger.primitives.chain.records import DeletionRecord, FinalRecord, ReceiptsRecord, Record, VoteRecord
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError

_FOUNDING_US: Final = 1_000
_TRANSFER_US: Final = 200_000
_RESTART_US: Final = 300_000
_CAUGHT_UP_US: Final = 1_000_000
_TIMEOUT_US: Final = 60_000_000
_SYNCS_OF_A_START: Final = 12
_NOTES: Final = (("was interrupted", "interrupted write rolled back"), ("is rebuilt from", "chain.db rebuilt"))
_ONLY_AFTER_DAMAGE: Final = (
    "later_vote_known",
    "pruning_refused",
    "repair_peer_lied",
    "repair_started",
    "repaired",
    "snapshot_damaged",
    "snapshot_foreign",
    "state_damaged",
    "state_sync_peer_lied",
    "store_damaged",
)


class Acknowledged(Disk):
    """The records that the real store has acknowledged, and that its files must therefore hold.

    The node never reads this copy.
    """

    def __init__(self, commit: Callable[[Sequence[Record]], None], blocks: Mapping[bytes, bytes]) -> None:
        """Start empty. ``blocks`` has the blocks of all nodes, by id."""
        super().__init__()
        self._commit, self._all_blocks = commit, blocks
        self._excused = 0

    def block(self, block_id: bytes) -> bytes | None:
        return self._all_blocks.get(block_id)

    def end_sync(self) -> int:
        if self._syncing:
            self._commit(self._syncing)
        return super().end_sync()

    def abandon(self) -> None:
        """Drop the unacknowledged records after a crash.

        Deletions that were being synced are still applied, because they may have reached the files before the crash.
        """
        for record in self._syncing:
            if isinstance(record, DeletionRecord):
                self._forget(record)
        self._waiting, self._syncing = [], []

    def forget_chain(self) -> None:
        self._clear_chain()

    def excuse_chain(self, height: int) -> None:
        """Stop expecting the blocks above this height, because damaged pages may have lost any row.

        The store continues from this height, and must fill its gaps later.
        """
        del self._finals[height:]
        self._open_blocks, self._open_batches, self._excused = {}, {}, height

    def restart(self, name: str, found: StoreContents, *, may_vote: bool) -> Restart:
        """Return a ``Restart`` that pairs the acknowledged records with those ``found`` in the files, for the checkers.

        Further final blocks that were found count as acknowledged from now on.
        """
        finals = {height: block for height, block in enumerate(self._finals, 1) if block and height > self._excused}
        votes = tuple(vote.data for vote in self._votes.values())
        # A block that survived a crash unacknowledged may be written again after it has become final.
        blocks = tuple(block for block in self._open_blocks if block not in self._finals)
        restart = Restart(name, finals, blocks, tuple(self._open_batches), votes, found, may_vote)
        for height in range(len(self._finals) + 1, max(found.finals, default=0) + 1):
            self._finals.append(found.finals.get(height, b""))
            if height in found.receipts:
                self._receipts[height] = ReceiptsRecord(height, self._finals[-1], found.receipts[height])
        self._open_blocks, self._open_batches, self._may_vote = {}, {}, may_vote
        return restart

    def adopt_votes(self, votes: Iterable[bytes]) -> None:
        """Accept the votes that survived a crash without an acknowledgement. They are durable, and may be sent."""
        for data in votes:
            _, epoch, view, kind, block, _, _ = msgpack.unpackb(data)
            self._votes.setdefault((epoch, view, kind), VoteRecord(epoch, view, kind, block, data))

    def _apply_final(self, record: FinalRecord) -> None:
        if record.height == len(self._finals) + 1:
            self._finals.append(record.block)
        elif record.height > len(self._finals) or self._finals[record.height - 1] != record.block:
            self.breaches.append(f"the store took a wrong final block at height {record.height}")
        self._open_blocks.pop(record.block, None)
        data = self.block(record.block)
        for digest in () if data is None else msgpack.unpackb(data)[1]:
            self._open_batches.pop(digest, None)


@dataclass(eq=False, kw_only=True)
class StoredMachine(Machine):
    """A simulated machine that runs the server's storage code on real files.

    ``config`` names the directory of ``volume``, which must hold a node that has never run.
    """

    config: ServerConfig
    volume: Volume
    healed_us: int = 0
    """When the faults end."""
    disk: Acknowledged = field(init=False)
    node: OpenNode | None = None
    damaged: set[str] = field(default_factory=set)
    """The kinds of damage injected into this machine: ``row``, ``snapshot``, ``state``, ``page`` or ``vote``."""
    first_height: int = 1
    """The oldest block that the node kept when it last ran."""
    _process: runtime.Process | None = None
    _error: Exception | None = None
    """The error with which the process is ending; None if it was told to stop."""
    _is_transfer_due: bool = False
    _rebuilds: int = 0

    def __post_init__(self) -> None:
        Machine.__post_init__(self)
        self.disk = Acknowledged(self._commit, self.world.evidence.blocks)
        self._storage_chance = stream(self.world.seed, "storage", self.name)

    @property
    def is_running(self) -> bool:
        """Whether the node's process exists, even if it is still starting and has not opened the node yet."""
        return self._process is not None

    def _reach(self, name: str) -> None:
        self.world.evidence.reached[name] += 1

    def _anonymous(self, text: object) -> str:
        return str(text).replace(f"{self.volume.directory.parent}/", "")

    # The process

    def start(self) -> None:
        self.dies_writing = False
        if self.is_running or self.has_halted:
            return
        self.incarnation += 1
        self._process = runtime.Process(self._storage_chance, self._fail)
        self._process.after_step = self._after_step
        self._process.start(self._serve())

    def start_into_power_cut(self) -> None:
        if not self.is_running:
            self.volume.cut_at_sync("", self._storage_chance.randrange(_SYNCS_OF_A_START))
        self.start()

    async def _serve(self) -> None:
        directory = self.config.directory
        has_crashed = (directory / "votes.db-records").exists()
        journal = Journal(directory.with_suffix(".log"), level="critical")
        journal.listeners.append(self._heard)
        # Founders have nobody to sync from, and would wait for each other.
        config = self.config if self.world.now_us > _FOUNDING_US else replace(self.config, from_snapshot=False)
        clock = Clock(lambda: self.now_ms / 1_000)
        try:
            async with open_node(config, journal, clock, application_or_default(None)) as node:
                with suppress(runtime.Cancelled):  # After a crash, what follows leaves no trace.
                    async with runtime.open_nursery() as nursery:
                        self._nursery = cast(Any, nursery)
                        self.world.after(0, partial(self._go_up, node, self.incarnation, has_crashed=has_crashed))
                        await runtime.Event().wait()
                if self._error is not None:
                    raise self._error
        finally:
            journal.close()

    def _go_up(self, node: OpenNode, incarnation: int, *, has_crashed: bool) -> None:
        if self.incarnation != incarnation or not self.is_running:
            return
        found, store = read_store(self.volume, has_damage="page" in self.damaged), node.store
        if "page" in self.damaged:  # A flipped bit can raise a row's height, which the node's index does not show.
            finals = {at: name for at, name in found.finals.items() if at <= store.final_height}
            if store.final_height and not finals:  # The start has not met the page that ends a scan.
                finals[store.final_height] = node.peer.status().final_block
            found = replace(found, finals=finals)
            self.disk.excuse_chain(max(found.finals, default=0))
        restart = self.disk.restart(self.name, found, may_vote=store.has_complete_vote_log)
        if self.is_honest:
            self.world.evidence.restarts.append(restart)
            self.disk.adopt_votes(found.votes if store.has_complete_vote_log and "vote" not in self.damaged else ())
        self._noted_height = max(self._noted_height, found.joined_height - 1)
        self._note_finals()
        for path, is_taken in (
            ("record log replayed", has_crashed),
            ("observer without votes", not store.has_complete_vote_log),
        ):
            if is_taken:
                self._reach(f"recovery: {path}")
        if store.has_complete_vote_log and not store.may_vote:
            self._restart_when_caught_up()
        node.snapshots.schedule = Schedule(cpu_s=lambda: 0.0)
        self.node, self.peer = node, cast(Peer, node.peer)
        node.start_storage_tasks(self._nursery)
        self._later(max(0, self.healed_us - self.world.now_us), self._find_damaged_state)
        self._begin()

    def _find_damaged_state(self, node: OpenNode) -> None:
        """Read the whole state, so that the node meets any damage before the checkers do."""
        if "state" in self.damaged:
            node.checkpoints.states.scrub()
            list(export_chunks(node.peer.final_version))

    def final_state(self, earlier: core.Version) -> core.Version | None:
        if self.peer is not None:
            with suppress(core.StateUnreadable), earlier.branch() as copy:
                for table in map(stored_table, self.peer.final_version.changed_tables(earlier)):
                    for key, _, value in self.peer.final_version.changes(earlier, table, None, 2**40):
                        copy.delete(table, key) if value is None else copy.put(table, key, value)
                return copy.commit()
        return None

    def refusal_of(self, stranger: Identity) -> tuple[str, str] | None:
        try:
            return Machine.refusal_of(self, stranger)
        except core.StateUnreadable as error:
            self._later(0, lambda _: self._after_step())
            return "state_damaged", str(error)

    def _watch_state(self, peer: PeerLike) -> None:
        with suppress(core.StateUnreadable):  # The node stops after this step.
            Machine._watch_state(self, peer)

    def _restart_when_caught_up(self) -> None:
        """Restart the node once it has caught up, as an operator would.

        A node's warning asks for this restart when ``chain.db`` is older than its pruned votes.
        """

        def poll(node: OpenNode) -> None:
            if node.store.is_below_pruned_votes():
                self._later(_CAUGHT_UP_US, poll)
            else:
                self._restart(node)

        self._later(_CAUGHT_UP_US, poll)

    def _restart(self, node: OpenNode) -> None:
        self.stop()
        self.world.after(_RESTART_US, self.start)

    def _later(self, delay_us: int, action: Callable[[OpenNode], None]) -> None:
        """Run an action after a delay, unless the node's process has ended by then."""
        incarnation = self.incarnation

        def act() -> None:
            if self.incarnation == incarnation and self.node is not None:
                try:
                    action(self.node)
                except Exception as error:
                    self._fail(error)

        self.world.after(delay_us, act)

    def stop(self) -> None:
        """End the process in good order, with everything stored that the peer has handed over."""
        self.finish_writing()
        self._end_process()

    def crash(self) -> None:
        if not self.is_running:
            return
        volume, chance = self.volume, self._storage_chance
        if self.disk.is_syncing and not volume.is_frozen:
            volume.cut_at_sync("", 0)
            with suppress(P2PLedgerError):
                self.disk.end_sync()
            self._note_finals()
        volume.freeze(loses_power=volume.lies or bool(chance.randrange(3)))
        self._reach(f"fault: {volume.fate}")
        if volume.cut_in:
            self._reach(f"fault: power cut in {volume.cut_in}" if self.is_up else "fault: power cut at start")
        self.world.trace.record(self.world.now_us, self.name, "crash", 0, f"{volume.fate} {volume.cut_in}".encode())
        self._end_process()

    def _notice_power_cut(self) -> None:
        if self.volume.is_frozen:
            self.crash()
            self.world.after(self._storage_chance.randrange(_RESTART_US), self.start)

    def _end_process(self) -> list[Exception]:
        process, self.node, self._is_transfer_due = self._process, None, False
        self.disk.abandon()
        self._vanish()
        errors, self._process = [] if process is None else process.end(), None
        errors = [error for error in errors if not isinstance(error, core.StateUnreadable)]
        for error in errors:
            if not isinstance(error, P2PLedgerError):
                Machine._fail(self, error)
        if self.volume.is_frozen:
            self.volume.thaw()
        return errors

    def _fail(self, error: Exception) -> None:
        if self.volume.is_frozen:
            self._notice_power_cut()
            return
        if isinstance(error, core.StateUnreadable):  # The server's own code turns it into the reason for a stop.
            self._error = error
            error = next(iter(self._end_process()), error)
            self._error = None
        if not isinstance(error, P2PLedgerError):
            Machine._fail(self, error)
            self._end_process()
            return
        sentence = self._anonymous(f"{error.code}: {error}")
        self.world.trace.record(self.world.now_us, self.name, "stopped", 0, sentence.encode())
        self._error = error
        self._end_process()
        self._error = None
        if remedy := self._apply_remedy(error):
            self._reach(f"recovery: {remedy}")
            self.world.after(_RESTART_US, self.start)
            return
        self.has_halted = True
        if self.is_honest:
            self.world.evidence.breaches.append(("halt", self.name, sentence))

    def _apply_remedy(self, error: P2PLedgerError) -> str:
        """Do what the error asks of the operator, and return its name. Empty if the node should not have stopped."""
        if error.code == "state_damaged":
            return "stop on damaged state" if "state" in self.damaged or not self.is_honest else ""
        lacks_room = isinstance(error, SnapshotFailed) and error.why == os.strerror(errno.ENOSPC)  # In state sync.
        if lacks_room or (isinstance(error, StorageFailed) and self.volume.refusals):
            self.volume.refusals = 0
            return "stop on full disk"
        if error.code == "blocks_pruned":  # The archive was out of reach, or this node is the only archive.
            wanted = self.disk.final_height + 1
            others = (each for each in self.world.machines.values() if isinstance(each, StoredMachine))
            if not any(each.first_height <= wanted <= each.disk.final_height for each in others):
                self.remove_chain()
                self.config = replace(self.config, from_snapshot=True)
            return "stop without blocks"
        if isinstance(error, DamagedStore | StorageFailed) and "page" in self.damaged and self._rebuilds < 2:
            self._rebuilds += 1
            return "stop on damaged pages"
        return ""

    def _remove(self, *patterns: str) -> None:
        for path in [path for pattern in patterns for path in self.config.directory.glob(pattern)]:
            (shutil.rmtree if path.is_dir() else Path.unlink)(path)
        with self.volume.shielded():
            self.volume.sync(self.config.directory)

    def remove_chain(self) -> None:
        """Move ``chain.db`` away. The process must have ended."""
        self._remove("chain.db*")
        self.disk.forget_chain()
        self._noted_height = 0

    def wipe(self) -> None:
        self.remove_chain()
        self._remove("votes.db*", "snapshots", "state", "scrub.json", "rebuil*", NEVER_VOTED_FILE)
        self.disk.wipe()

    # The driver's part

    def _apply_effects(self, effect: Effect) -> None:
        node = self.node
        assert node is not None
        match effect:
            case Halt(code, sentence):
                self._fail(NodeStopped(sentence, code=code))
                return
            case Persist(records):
                node.archive.add_pending(records)
                if self.is_honest and not self.disk.may_vote and any(type(one) is VoteRecord for one in records):
                    self.world.evidence.breaches.append(("votes", self.name, "it votes although it has lost votes"))
            case Log(level, event, fields):
                node.journal.write(level, event, fields)
                return
        Machine._apply_effects(self, effect)

    def _heard(self, level: str, event: str, fields: tuple[tuple[str, str | int], ...]) -> None:
        if self.volume.is_frozen or event in ("starting", "ended"):
            return
        fields = tuple((name, self._anonymous(value)) for name, value in fields)
        Machine._apply_effects(self, Log(level, event, fields))
        sentence = str(dict(fields).get("sentence"))
        kind = dict(fields).get("kind")
        if event == "state_loaded":
            self._reach(f"recovery: start from {dict(fields)['source']}")
        for path in (event, f"{event} {kind}", *(path for words, path in _NOTES if words in sentence)):
            if f"recovery: {path}" in EXPECTED:
                self._reach(f"recovery: {path}")
        if (event, kind) == ("store_damaged", "file"):
            self._later(_RESTART_US, self._restart)
        if event == "block_withheld":  # The operator stops the node, and follows the same advice.
            self._later(_RESTART_US, lambda _: self._fail(NodeStopped(sentence, code="blocks_pruned")))
        if event == "repair_waiting" and NO_SNAPSHOT_HINT in sentence:
            self.world.after(_TIMEOUT_US, partial(self._give_up_chain, self.incarnation))
        if event in _ONLY_AFTER_DAMAGE and self.is_honest and not self.damaged:
            self.world.evidence.breaches.append(("storage", self.name, f"{event}: {sentence}"))

    def _give_up_chain(self, incarnation: int) -> None:
        """Follow the advice of a start that still waits for a snapshot. A halted network writes no new one."""
        if self.incarnation == incarnation and self.is_running and not self.is_up:
            self._end_process()
            self.remove_chain()
            self._reach("recovery: blocks instead of a snapshot")
            self.world.after(_RESTART_US, self.start)

    def _apply(self, peer: PeerLike, call: Callable[[], list[Effect]], *, in_turn: bool) -> None:
        Machine._apply(self, peer, call, in_turn=in_turn)
        self._after_step()

    def _after_step(self) -> None:
        self._notice_power_cut()
        if self.node is not None:
            self.first_height = self.node.store.first_height
            try:
                self.node.after_steps(self._nursery)
            except core.StateUnreadable as error:
                self._fail(error)

    def _commit(self, records: Sequence[Record]) -> None:
        assert self.node is not None
        self.node.store.append(records)
        self.node.archive.mark_durable(records)
        if not self._is_transfer_due:
            self._is_transfer_due = True
            self._later(self._storage_chance.randrange(_TRANSFER_US), self._transfer)

    def _transfer(self, node: OpenNode) -> None:
        self._is_transfer_due = False
        node.store.transfer_log()
        self._notice_power_cut()
