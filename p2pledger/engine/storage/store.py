"""The block log and the vote log of one node.

``commit`` returns when all its records are durable. Chain records are written before votes. A notarise vote promises
that its block and batches are on disk, and the other votes depend on certificates that the node needs in order to leave
a view (docs/internals/decisions.md, "How records reach the disk"). A group that was cut short by a crash was not
acknowledged, and nothing was sent that relied on it. After the first error of the disk nothing is written any more:
whether that write survives is unknown, so the node must stop. A running node calls ``append``, which promises the same
with one sync of the record log (``writer.py``).

There are two files because peers can resupply blocks, batches and certificates, but not the node's votes. ``chain.db``
can be repaired or synced again. Without ``votes.db`` a node cannot know what it voted, so it may not vote with this key
again, and the new vote log remembers that:

    votes.db    chain.db    opened as                  may vote
    no          no          fresh                      yes: the caller declares that this key never voted
    no          no          not fresh                  no
    no          yes         either                     no
    yes         either      either                     as votes.db says

``votes.db`` is created first, so that a crash between the two never looks like a lost vote log.

The checks at start do not grow with the chain. They cover the record log, the tails of both write-ahead logs, the pages
of files that are small, the newest votes, the newest final blocks with everything that belongs to them, and the links
between some thousand more. The rest is checked row by row when it is read, and all of it by ``verify_directory``. A
node that can repair blocks leaves the final ones to its replay and its scrub.
"""

from __future__ import annotations

import shutil
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from copy import copy as shallow_copy
from pathlib import Path
from types import TracebackType
from typing import Final

from p2pledger.engine.storage import damaged_rows, pruning
from p2pledger.engine.storage.batch_files import find_lost_files, link_batch_files, list_batch_files, read_batch
from p2pledger.engine.storage.database import (
    CHAIN,
    VOTES_LOG,
    Connection,
    FileKind,
    check_wal,
    is_present,
    remove_orphan_wal,
    translate_errors,
)
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.files import VOTES_FILE, remove_durably, set_aside, sync_directory
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.log_recovery import inspect_log, recover_log
from p2pledger.engine.storage.lost_files import restore_rescued_chain
from p2pledger.engine.storage.record_log import untransferred_entries
from p2pledger.engine.storage.scratch import SCRATCH_HINT, database_bytes, scratch_directory
from p2pledger.engine.storage.tables import (
    BATCHES,
    BLOCKS,
    CERTIFICATES,
    CHAIN_FILE,
    FINALS,
    LOG_FILE,
    META,
    OPEN_BATCHES,
    OPEN_BLOCKS,
    PROVED_EPOCH_KEY,
    RECEIPTS,
    VOTES,
    Column,
    Table,
    damage_error,
    from_u64,
    to_u64,
    validator_proof_key,
)
from p2pledger.engine.storage.verify import Finding, findings_of, verify_block_row
from p2pledger.engine.storage.writer import Writer
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import (
    SEAL_KIND,
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    VoteRecord,
)
from p2pledger.primitives.chain.votes import VoteKind
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError

_OPEN_CHECK_BLOCKS: Final = 16
"""The number of newest final blocks whose rows are read when the store is opened."""
_OPEN_CHECK_LINKS: Final = 4_096
"""The number of newest final blocks whose parent links are checked when the store is opened."""
_POSITION_VIEWS: Final = 256
"""The views whose votes ``vote_log_position`` counts: several times as many as a validator can pass in advance."""
_OPEN_CHECK_VOTES: Final = 8_192
"""The number of newest votes that are checked when the store is opened.

A node acts only on the votes since its newest final block, which ``load`` checks.
"""
_MAX_CHECKED_PAGES: Final = 8_192
"""The size in pages (32 MiB) of the largest file whose structure is checked when the store is opened."""
_BLOCKS_PER_READ: Final = 64
"""The number of final blocks in one read of a long range, so that other readers do not wait long."""


@dataclass(frozen=True, slots=True)
class StoredBlock:
    """A stored block.

    ``certificate`` is its own finalisation, if any; most blocks are finalised through a later one.
    """

    height: int
    id: bytes
    data: bytes
    certificate: CertificateRecord | None


@dataclass(frozen=True, slots=True)
class RecoveredRecords:
    """The data that a node needs to resume after a restart.

    ``height`` is that of the newest final block, 0 when only the genesis is; ``block`` is then empty and ``view`` 0.
    ``votes`` and ``certificates`` cover the views from ``view`` on, and always include the newest finalisation and a
    producer's newest promise. ``blocks`` are not final, and ``batches`` are in no final block. ``vote_count`` counts
    all votes ever cast with this log.
    """

    height: int
    block: bytes
    view: int
    votes: tuple[VoteRecord, ...]
    vote_count: int
    certificates: tuple[CertificateRecord, ...]
    blocks: tuple[BlockRecord, ...]
    batches: tuple[BatchRecord, ...]


def _vote_from_row(row: Sequence[Column]) -> VoteRecord:
    view, kind, epoch, block, data = VOTES.verify_row(row)
    return VoteRecord(from_u64(epoch), from_u64(view), kind, block, data)


def _certificate_from_row(row: Sequence[Column]) -> CertificateRecord:
    kind, view, epoch, block, data = CERTIFICATES.verify_row(row)
    return CertificateRecord(kind, from_u64(epoch), from_u64(view), block, data)


def _block_from_row(row: Sequence[Column]) -> BlockRecord:
    block_id, height, view, parent, data = BLOCKS.verify_row(row)
    return BlockRecord(block_id, from_u64(height), from_u64(view), parent, data)


class Store:
    """The open block log and vote log. It is thread-safe: one commit runs at a time, and reads do not wait for it.

    ``notes`` describe the findings from opening it; ``may_vote`` says whether this node may vote.
    """

    def __init__(
        self,
        lock: DirectoryLock,
        chain: Connection,
        reader: Connection,
        votes: Connection,
        directory: Path,
        notes: tuple[str, ...],
        may_vote: bool,
    ) -> None:
        """Wrap the open files of a store. Callers use ``open`` instead."""
        self._lock = lock
        self._chain = chain
        self._reader = reader
        self._votes = votes
        self._writer = Writer(directory, chain, votes)
        self._close_lock = threading.Lock()
        self._scratch = ExitStack()
        self.directory = directory
        self.notes = notes
        self.has_complete_vote_log = may_vote
        """Whether the vote log has never been lost.

        ``may_vote`` also requires that the final chain has passed all views whose votes were pruned.
        """
        self._proved_epoch = pruning.read_meta_number(chain, PROVED_EPOCH_KEY) or 1
        self.first_height = pruning.read_meta_number(chain, "base") or 1
        """The height of the oldest final block that is kept."""
        self.anchor_height = pruning.read_meta_number(chain, "anchor")
        """The height of the snapshot that replaces the pruned blocks; 0 in an archive."""
        self.joined_height = pruning.read_meta_number(chain, "joined")
        self.is_rebuilt = False
        """Whether ``chain.db`` was rebuilt at this start, so that it may have holes anywhere."""
        self.may_vote = False
        with suppress(DamagedStore):  # The newest block has to be repaired first.
            self.update_may_vote()

    @classmethod
    def open(
        cls, directory: Path, *, network_id: bytes, node_key: bytes, name: str, fresh: bool, repairs: bool = False
    ) -> Store:
        """Open a node's store, or create it.

        ``network_id`` (8 bytes) and ``node_key`` (32 bytes) bind the directory; ``name`` identifies this process to
        others that find it locked. ``fresh`` declares that this key has never voted anywhere. With ``repairs`` the
        caller repairs damaged blocks. Raises DirectoryInUse, WrongStore, UnknownFormat, DamagedStore or StorageFailed.
        """
        with translate_errors(str(directory)):
            directory.mkdir(parents=True, exist_ok=True)
        lock = DirectoryLock(directory, name)
        connections: list[Connection] = []
        try:
            notes: list[str] = []
            for kind in (VOTES_LOG, CHAIN):
                note = check_wal(directory, kind)
                if note is not None:
                    notes.append(note)
                remove_orphan_wal(directory, kind)
            notes += restore_rescued_chain(directory)
            has_votes, has_chain = is_present(directory, VOTES_LOG), is_present(directory, CHAIN)
            if has_chain and repairs and (why := damaged_rows.rebuild_reason(directory)):
                if not (lack := damaged_rows.check_rebuild_space(directory)):
                    raise damage_error(CHAIN_FILE, "", f"{CHAIN_FILE} is damaged", why)
                notes.append(lack)  # The node has run with this damage.
            if not has_chain:
                with translate_errors(CHAIN_FILE):
                    remove_durably(directory / damaged_rows.REBUILD_FILE)
            # What is there must be ours before anything is written beside it.
            for kind, is_there in ((VOTES_LOG, has_votes), (CHAIN, has_chain)):
                if is_there:
                    connections.append(Connection(directory, kind))
                    connections[-1].check_owner(network_id, node_key)
            owner = {"network_id": network_id, "node_key": node_key}
            if not has_votes:
                never_voted = fresh and not has_chain and not (directory / LOG_FILE).exists()
                connections.insert(0, Connection(directory, VOTES_LOG, create=True))
                connections[0].create_tables({**owner, "may_vote": b"\x01" if never_voted else b"\x00"})
                sync_directory(directory)
                if has_chain:
                    notes.append("votes.db is missing although chain.db exists")
            if not has_chain:
                notes += _set_aside_batch_files(directory)
                connections.append(Connection(directory, CHAIN, create=True))
                connections[1].create_tables(owner)
                sync_directory(directory)
                if has_votes and connections[0].row("SELECT 1 FROM votes LIMIT 1"):
                    notes.append("chain.db is new: the votes are kept, the blocks come from the peers")
            votes, chain = connections

            # The votes come first: the way out of a damaged chain.db relies on them.
            for connection in (votes, chain):
                if connection.rows("PRAGMA page_count")[0][0] <= _MAX_CHECKED_PAGES:
                    connection.check_pages()
                connection.truncate_wal()
            notes += recover_log(directory, chain, votes)
            may_vote = votes.meta("may_vote") == b"\x01"
            if not may_vote:
                notes.append(
                    "This node has no record of its earlier votes: it observes until the validators give it a new key"
                )
            reader = Connection(directory, CHAIN, read_only=True)
            connections.append(reader)
            store = cls(lock, chain, reader, votes, directory, tuple(notes), may_vote)
            store._check_votes_are_intact()
            if repairs:
                store._check_chain_ends()
            else:
                store._check_final_blocks()
        except BaseException:
            for connection in reversed(connections):
                connection.close()
            lock.release()
            raise
        return store

    @classmethod
    def open_read_only(cls, directory: Path, *, network_id: bytes, node_key: bytes | None, name: str) -> Store:
        """Open a stopped node's store read-only. This also works on read-only media.

        Nothing in it changes, so ``commit`` fails. Raises DirectoryInUse, WrongStore, UnknownFormat, DamagedStore or
        StorageFailed, also for a missing file. A ``node_key`` of None accepts any node's store. After a crash the
        record log is replayed into a temporary copy of both files.
        """
        lock = DirectoryLock(directory, name, reading=True)
        connections: list[Connection] = []
        scratch = ExitStack()
        try:
            notes = [note for kind in (VOTES_LOG, CHAIN) if (note := check_wal(directory, kind)) is not None]
            for kind in (VOTES_LOG, CHAIN):
                connections.append(Connection(directory, kind, alone=True))
                connections[-1].check_owner(network_id, node_key)
            votes, chain = connections
            tail = inspect_log(directory, votes)
            if tail.entries or untransferred_entries(directory, chain):
                copy = scratch.enter_context(_replayed_copy(directory))
                votes = scratch.enter_context(closing(Connection(copy, VOTES_LOG, alone=True)))
                chain = scratch.enter_context(closing(Connection(copy, CHAIN, alone=True)))
                for connection in connections:
                    connection.close()
            notes += [tail.note] if tail.note else []
            store = cls(lock, chain, chain, votes, directory, tuple(notes), may_vote=False)
            store._scratch = scratch
            store._check_votes_are_intact()
            store._check_final_blocks()
        except BaseException:
            for connection in connections:
                connection.close()
            scratch.close()
            lock.release()
            raise
        return store

    def close(self) -> None:
        """Close the files and unlock the directory, after any running commit. Closing twice is harmless."""
        with self._close_lock, ExitStack() as stack:
            stack.callback(self._lock.release)
            stack.push(self._scratch)
            if self._writer.is_watching:
                stack.callback(restore_rescued_chain, self.directory)
            for connection in (self._votes, self._chain, self._reader):
                stack.callback(connection.close)
            self._writer.close()

    def __enter__(self) -> Store:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # Checks at start

    def _check_votes_are_intact(self) -> None:
        """Check the newest votes' checksums, and that the index that ``load`` uses has all of them."""
        self.highest_voted_view()
        [(last,)] = self._votes.rows("SELECT coalesce(max(rowid), 0) FROM votes")
        after = last - _OPEN_CHECK_VOTES
        for rows in self._votes.walk(VOTES, 4096, after):
            for row in rows:
                VOTES.verify_row(row[1:])
        if self._votes.row(
            "SELECT 1 FROM votes AS vote WHERE rowid > ? AND rowid IS NOT "
            "(SELECT rowid FROM votes WHERE view = vote.view AND kind = vote.kind AND epoch = vote.epoch) LIMIT 1",
            (after,),
        ):
            raise damage_error(VOTES_FILE, VOTES.name, f"{VOTES_FILE} is damaged", "a vote is missing from its index")

    def _check_chain_ends(self) -> None:
        """Check the stored heights of the oldest and the newest final block, and the newest one's identifier."""
        newest = self._chain.row(FINALS.select + "ORDER BY height DESC LIMIT 1")
        if (newest is None) != (self._chain.meta("base") is None):
            raise damage_error(
                CHAIN_FILE, FINALS.name, "the chain of final blocks is damaged", "its first height is lost"
            )
        if newest is not None:
            FINALS.verify_row(newest)

    def _check_final_blocks(self) -> None:
        """Check that final blocks have consecutive heights and are linked, and that the newest are complete."""
        base = self._chain.meta("base")
        lowest = self._chain.row(FINALS.select + "ORDER BY height LIMIT 1")
        if base is None and lowest is None:
            return
        begins = b"" if lowest is None else to_u64(lowest[0]) + FINALS.verify_row(lowest)[2]
        if lowest is None or base != begins:
            why = "its first height has changed since it was written"
            raise damage_error(CHAIN_FILE, FINALS.name, "the chain of final blocks is damaged", why)
        [(newest,)] = self._chain.rows("SELECT max(height) FROM finals")
        first = max(lowest[0], newest - _OPEN_CHECK_LINKS)
        broken = self._chain.row(
            "SELECT upper.height FROM finals AS upper LEFT JOIN finals AS lower ON lower.height = upper.height - 1 "
            "WHERE upper.height > ? AND (lower.block IS NULL OR lower.block <> upper.parent) "
            "ORDER BY upper.height LIMIT 1",
            (first,),
        )
        if broken is not None:
            why = "its parent is not the final block below it"
            raise damage_error(CHAIN_FILE, FINALS.name, f"final block at height {broken[0]} is damaged", why)
        absent = self._chain.row(
            "SELECT finals.height FROM finals LEFT JOIN blocks ON blocks.id = finals.block "
            "WHERE finals.height >= ? AND blocks.id IS NULL ORDER BY finals.height LIMIT 1",
            (first,),
        )
        if absent is not None:
            why = "there is no such row"
            raise damage_error(CHAIN_FILE, BLOCKS.name, f"the block of final height {absent[0]} is missing", why)
        for row in self._chain.rows(FINALS.select + "ORDER BY height DESC LIMIT ?", (_OPEN_CHECK_BLOCKS,)):
            height, block_id, parent = FINALS.verify_row(row)
            block = verify_block_row(self._block_row(self._chain, block_id))
            if block.height != height or block.header.parent != parent:
                why = "its bytes have another height or parent"
                raise damage_error(
                    CHAIN_FILE, BLOCKS.name, f"block {block_id.hex()} at height {height} is damaged", why
                )
            for digest in block.digests:
                if read_batch(self._chain, digest) is None:
                    what = f"batch {digest.hex()} of final block {block_id.hex()} at height {height} is missing"
                    raise damage_error(CHAIN_FILE, BATCHES.name, what, "there is no such row")

    # Writing

    def commit(self, records: Sequence[Record]) -> None:
        """Make a group of records durable: those of the chain in one transaction, then the votes in another.

        Returns after both are synced. A failure raises StorageFailed or DamagedStore, as does every later call.
        Existing records are ignored. It raises AssertionError and writes nothing if a record contradicts a vote or a
        final block, or finalises a block whose parent, bytes or batches are not stored.
        """
        self._writer.commit(records)

    def start_log(self) -> None:
        """Create the record log for ``append``. Older releases refuse the directory until ``stop_log`` or ``close``."""
        self._writer.start_log()

    def append(self, records: Sequence[Record]) -> None:
        """Make a group of records durable, usually with one write and one sync of the record log.

        Errors are those of ``commit``, except that only votes are checked here: a wrong final block fails the transfer.
        Reads see the records after the next ``transfer_log`` or ``commit``.
        """
        self._writer.append(records)

    def transfer_log(self) -> None:
        """Move the appended records into the databases. Appends go on meanwhile."""
        self._writer.transfer_log()

    def run_transfer_loop(self) -> None:
        """Transfer five times a second, or sooner if the log fills, until the log is stopped. Call it in a thread."""
        self._writer.run_transfer_loop()

    def require_files(self) -> None:
        """Raise StorageFailed ``file_lost``, and refuse later writes, if a file was removed since ``start_log``."""
        self._writer.require_files()

    def expedite_final_block(self) -> None:
        """Move the pending or the next final block from the record log into ``chain.db`` without the usual pause."""
        self._writer.expedite_final_block()

    def on_final_stored(self, announce: Callable[[], None]) -> None:
        """Call this function, in the writing thread, whenever ``chain.db`` has got final blocks."""
        self._writer.on_final_stored = announce

    def stop_log(self) -> None:
        """Transfer the record log and remove it, if there is one. StorageFailed if the store has failed."""
        self._writer.stop_log()

    @property
    def appended_groups(self) -> int:
        """How many groups have gone into the record log."""
        return self._writer.appended_groups

    @property
    def transferred_groups(self) -> int:
        """The number of appended groups that have been transferred, and so are visible to reads."""
        return self._writer.transferred_groups

    # Pruning

    def begin_at_snapshot(self, height: int, records: Sequence[Record]) -> None:
        """Atomically make a proved snapshot's block the first block of a store that has no final blocks."""
        self.transfer_log()
        assert not self.final_height, "a snapshot would leave a gap above the stored blocks"
        with self._writer.lock_for_writing(), self._chain.transaction():
            for table in (BATCHES, BLOCKS, OPEN_BATCHES, OPEN_BLOCKS):  # They may be final below the snapshot.
                self._chain.run(f"DELETE FROM {table.name}")
            self._writer.group_writer.write(records)
            pruning.set_anchor(self._chain, height)
            self._chain.set_meta("joined", to_u64(height))
        self.first_height = self.anchor_height = self.joined_height = height
        self.update_may_vote()

    def update_may_vote(self) -> None:
        """Recompute ``may_vote`` from the newest final block. Call it only before the node runs."""
        self.may_vote = self.has_complete_vote_log and not self.is_below_pruned_votes()

    def move_anchor(self, height: int) -> None:
        """Make a newer snapshot the anchor for the pruned blocks. The caller has proved it."""
        with self._writer.lock_for_writing(), self._chain.transaction():
            pruning.set_anchor(self._chain, height)
        self.anchor_height = height

    def prune(self, below_height: int, anchor_height: int) -> None:
        """Delete one slice of the blocks below a height, and their votes. The caller has proved the anchor."""
        assert below_height <= anchor_height < self.final_height
        with self._writer.lock_for_writing():
            with self._reader.lock:  # Nobody finds a row gone before learning that it is pruned.
                self.first_height, view, had_damage = pruning.delete_slice(self._chain, below_height, anchor_height)
                self.anchor_height = anchor_height
                if had_damage:
                    self.joined_height = self.first_height
            pruning.delete_votes(self._votes, view)

    def prune_batch(self, digest: bytes) -> None:
        """Delete a batch that is not open. The caller has checked that no kept block names it."""
        with self._writer.lock_for_writing(), self._chain.transaction():
            pruning.delete_batch(self._chain, digest)

    def close_batch_files(self) -> list[Path]:
        """Return the batch files, none of which gets further batches or rows. The next batch begins a new file."""
        return self._writer.close_batch_files()

    def move_into_rows(self, batches: Sequence[BatchRecord]) -> None:
        """Store these batches in their rows, in place of their locations. Those without a row have been pruned."""
        with self._writer.lock_for_writing(), self._chain.transaction():
            for batch in batches:
                if self._chain.row("SELECT 1 FROM batches WHERE digest = ?", (batch.digest,)):
                    damaged_rows.replace_row(self._chain, batch)

    def relist_batch_files(self, needed_bytes: Mapping[str, int]) -> None:
        """Record how much of each of these files its rows still need. With 0, it is no longer listed."""
        with self._writer.lock_for_writing(), self._chain.transaction():
            for name, size_bytes in needed_bytes.items():
                if size_bytes:
                    self._chain.set_meta(name, to_u64(size_bytes))
                else:
                    self._chain.run("DELETE FROM meta WHERE name = ?", (name,))

    def lost_batch_files(self) -> list[str]:
        """Return the names of the batch files that are missing or too short."""
        return find_lost_files(self._reader)

    @property
    def batch_file_bytes(self) -> int:
        """The size of a running node's batch files."""
        return self._writer.batch_file_bytes

    def recount_batch_files(self) -> None:
        """Update ``batch_file_bytes`` after files were deleted. Raises OSError."""
        self._writer.recount_batch_files()

    def allow_shrinking(self) -> None:
        """Let both files give freed space back from here on. The first call rewrites them; no node may run on them."""
        with self._writer.lock_for_writing():
            for file in (self._chain, self._votes):
                pruning.allow_shrinking(file)

    def is_below_pruned_votes(self) -> bool:
        """Return whether ``chain.db`` was rolled back to views whose votes have been pruned."""
        floor = pruning.read_meta_number(self._votes, "floor")
        return bool(floor) and self._final_view() < floor

    def _final_view(self) -> int:
        data = self.final_block(self.final_height)
        return 0 if data is None else Block.decode(data).header.view

    def is_pruned(self, digest: bytes) -> bool:
        """Return whether this batch belonged to a block that has been pruned."""
        if not self.anchor_height or self._was_never_stored(digest):
            return False
        return bool(self._reader.row("SELECT 1 FROM pruned_batches WHERE digest = ?", (digest,)))

    def _was_never_stored(self, digest: bytes) -> bool:
        digests = self._writer.group_writer.digests
        return digests is not None and not digests.may_contain(digest)

    def validator_proof(self, epoch: int) -> bytes | None:
        """Return the encoded validator-set proof of an epoch, or None."""
        return self._reader.meta(validator_proof_key(epoch))

    def proved_epoch(self) -> int:
        """Return the last epoch up to which no validator-set proof is missing."""
        with self._reader.lock:
            while self._reader.has_meta(validator_proof_key(self._proved_epoch + 1)):
                self._proved_epoch += 1
            return self._proved_epoch

    # Repairing

    def replace(self, record: Record, height: int = 0) -> None:
        """Write a verified record over its damaged or missing row, unless its block's ``height`` has been pruned.

        A batch without a height replaces only a row that exists.
        """
        with self._writer.lock_for_writing(), self._chain.transaction():
            if 0 < height < self.first_height:
                return
            if isinstance(record, BatchRecord):
                if not height and not self._chain.row("SELECT 1 FROM batches WHERE digest = ?", (record.digest,)):
                    return
                if self._writer.group_writer.digests is not None:
                    self._writer.group_writer.digests.add(record.digest)
            damaged_rows.replace_row(self._chain, record)

    def drop_finalisation(self, block_id: bytes) -> None:
        """Delete a damaged finalisation of which there is no good copy."""
        with self._writer.lock_for_writing(), self._chain.transaction():
            damaged_rows.drop_finalisation(self._chain, block_id)

    def drop_damaged_tail(self) -> int:
        """Delete the damaged rows that ``load`` would read, and return their number. Only before the node runs."""
        view = self._final_view()
        with self._writer.lock_for_writing(), self._chain.transaction():
            self._writer.group_writer.reset()
            return damaged_rows.drop_damaged_tail(self._chain, view)

    def check_rows(self, table: Table, after: int) -> tuple[int | None, list[int], set[bytes]]:
        """Check some rows of an indexed table, and delete the damaged certificates that prove no final block.

        Return the rowid to go on from (None at the end), the epochs of damaged validator-set proofs, and in a pruned
        store the digests of damaged batches that are not open. DamagedStore if the file has to be rebuilt.
        """
        last, rows = damaged_rows.check_rows(self._reader, table, after, is_pruned=bool(self.anchor_height))
        epochs, digests = [], set()
        for number, *row in rows:
            if table is BATCHES and isinstance(row[0], bytes):
                if not self._reader.row("SELECT 1 FROM open_batches WHERE digest = ?", row[:1]):
                    digests.add(row[0])
            elif table is META and (digits := str(row[0]).removeprefix("turn ")).isdecimal():
                epochs.append(int(digits))
            elif table is not CERTIFICATES:
                raise damage_error(CHAIN_FILE, "", f"{CHAIN_FILE} is damaged", f"{table.row_name(row)} has changed")
            elif row[0] != VoteKind.FINALISE or self.height_of(row[3]) is None:
                with self._writer.lock_for_writing(), self._chain.transaction():
                    self._chain.run("DELETE FROM certificates WHERE rowid = ? AND checksum = ?", (number, row[-1]))
        return last, epochs, digests

    def final_id(self, height: int) -> bytes | None:
        """Return a final block's id, from its own row or its child's; None if both are damaged or missing."""
        for row in self._reader.rows(FINALS.select + "WHERE height IN (?, ?) ORDER BY height", (height, height + 1)):
            if FINALS.is_intact(row):
                block_id: bytes = row[1] if row[0] == height else row[2]
                return block_id
        return None

    def height_of(self, block_id: bytes) -> int | None:
        """Return the height of the final block with this id, or None."""
        row = self._reader.row("SELECT height FROM finals WHERE block = ?", (block_id,))
        return None if row is None else int(row[0])

    # Reading

    @property
    def final_height(self) -> int:
        """Return the height of the newest final block in ``chain.db``; 0 if there is none."""
        return int(self._reader.rows("SELECT coalesce(max(height), 0) FROM finals")[0][0])

    def retains_height(self, height: int) -> bool:
        """Return whether a height is within the kept final blocks. It first waits for a running deletion to end."""
        with self._reader.lock:
            return self.first_height <= height <= self.final_height

    @contextmanager
    def open_reader(self) -> Iterator[Store]:
        """Provide this store with a separate connection, for long reads that must not block others. Do not write to
        it.
        """
        with closing(Connection(self.directory, CHAIN, read_only=True)) as connection:
            other = shallow_copy(self)
            other._reader = connection
            yield other

    @contextmanager
    def _read_transaction(self) -> Iterator[Connection]:
        """Run several reads in one consistent snapshot."""
        with self._reader.lock:
            self._reader.run("BEGIN")
            try:
                yield self._reader
            finally:
                self._reader.run("ROLLBACK")

    @staticmethod
    def _block_row(connection: Connection, block_id: bytes) -> tuple[Column, ...]:
        row = connection.row(BLOCKS.select + "WHERE id = ?", (block_id,))
        if row is None:
            what = f"block {block_id.hex()} is missing although other rows name it"
            raise damage_error(CHAIN_FILE, BLOCKS.name, what, "there is no such row")
        return row

    @staticmethod
    def _finalisation(connection: Connection, block_id: bytes) -> CertificateRecord | None:
        row = connection.row(
            CERTIFICATES.select + "WHERE block = ? AND kind = ? LIMIT 1", (block_id, int(VoteKind.FINALISE))
        )
        return None if row is None else _certificate_from_row(row)

    def load(self, *, counts_votes: bool = True) -> RecoveredRecords:
        """Return the data that a node needs to resume. DamagedStore names an unreadable row.

        Counting reads the whole vote log; without ``counts_votes``, ``vote_count`` is 0.
        """
        with self._read_transaction() as chain:
            height, block_id, view = 0, b"", 0
            newest = chain.row(FINALS.select + "ORDER BY height DESC LIMIT 1")
            if newest is not None:
                height, block_id, _ = FINALS.verify_row(newest)
                view = _block_from_row(self._block_row(chain, block_id)).view
            # The newest finalisation proves the newest final block, also where that one has none of its own.
            kept = chain.rows(
                CERTIFICATES.select + "WHERE kind = ? ORDER BY view DESC LIMIT 1", (int(VoteKind.FINALISE),)
            )
            for kind in VoteKind:
                kept += chain.rows(
                    CERTIFICATES.select + "WHERE kind = ? AND view >= ? ORDER BY view", (int(kind), to_u64(view))
                )
            blocks = [
                _block_from_row(self._block_row(chain, OPEN_BLOCKS.verify_row(row)[0]))
                for row in chain.rows(OPEN_BLOCKS.select + "ORDER BY rowid")
            ]
            batches = []
            for row in chain.rows(OPEN_BATCHES.select + "ORDER BY rowid"):
                [digest] = OPEN_BATCHES.verify_row(row)
                if (found := read_batch(chain, digest)) is None:
                    what = f"batch {digest.hex()} is missing although it is listed as pending"
                    raise damage_error(CHAIN_FILE, BATCHES.name, what, "there is no such row")
                batches.append(found)
        # The newest promise of a producer sums up all before it, and binds also where others have gone on since.
        # A producer's log holds only promises. The inner limit keeps the search out of a long log that holds none.
        promises = self._votes.rows(
            f"SELECT * FROM ({VOTES.select} WHERE view < ? ORDER BY view DESC LIMIT {_OPEN_CHECK_VOTES}) "
            "WHERE kind = ? ORDER BY view DESC LIMIT 1",
            (to_u64(view), SEAL_KIND),
        )
        votes = promises + self._votes.rows(VOTES.select + "WHERE view >= ? ORDER BY view, kind", (to_u64(view),))
        vote_count = self._votes.rows("SELECT count(*) FROM votes")[0][0] if counts_votes else 0
        certificates = {
            (certificate.epoch, certificate.view, certificate.kind, certificate.block): certificate
            for certificate in map(_certificate_from_row, kept)
        }
        return RecoveredRecords(
            height,
            block_id,
            view,
            tuple(map(_vote_from_row, votes)),
            vote_count,
            tuple(certificates[key] for key in sorted(certificates)),
            tuple(sorted(blocks, key=lambda block: (block.height, block.view))),
            tuple(batches),
        )

    def blocks(self, from_height: int, to_height: int) -> Iterator[StoredBlock]:
        """Yield the stored final blocks from ``from_height`` to ``to_height`` inclusive, in ascending order."""
        while from_height <= to_height:
            last = min(to_height, from_height + _BLOCKS_PER_READ - 1)
            chunk = []
            with self._read_transaction() as chain:
                for row in chain.rows(
                    FINALS.select + "WHERE height BETWEEN ? AND ? ORDER BY height", (from_height, last)
                ):
                    height, block_id, _ = FINALS.verify_row(row)
                    block = _block_from_row(self._block_row(chain, block_id))
                    chunk.append(StoredBlock(height, block_id, block.data, self._finalisation(chain, block_id)))
            yield from chunk
            from_height = last + 1
            if not chunk or chunk[-1].height < last:
                return

    def block_at(self, height: int) -> StoredBlock | None:
        """Return the final block at a height, or None."""
        return next(self.blocks(height, height), None)

    def final_block(self, height: int) -> bytes | None:
        """Return the bytes of the final block at a height, or None. Its certificate is not read, and may be damaged."""
        with self._read_transaction() as chain:
            row = chain.row(FINALS.select + "WHERE height = ?", (height,))
            return None if row is None else _block_from_row(self._block_row(chain, FINALS.verify_row(row)[1])).data

    def block_data(self, block_id: bytes) -> bytes | None:
        """Return the bytes of a block, final or not, by its id."""
        row = self._reader.row(BLOCKS.select + "WHERE id = ?", (block_id,))
        return None if row is None else _block_from_row(row).data

    def block(self, block_id: bytes) -> StoredBlock | None:
        """Return the block with this id, final or not; None if it is not stored."""
        row = self._reader.row(BLOCKS.select + "WHERE id = ?", (block_id,))
        if row is None:
            return None
        block = _block_from_row(row)
        return StoredBlock(block.height, block_id, block.data, self._finalisation(self._reader, block_id))

    def batch(self, digest: bytes) -> bytes | None:
        """Return the signed batch with this digest, if it is stored."""
        if self._was_never_stored(digest):
            return None
        batch = read_batch(self._reader, digest)
        return None if batch is None else batch.data

    def receipts(self, height: int) -> ReceiptsRecord | None:
        """Return the receipts of the final block at a height; None if they are not stored."""
        row = self._reader.row(RECEIPTS.select + "WHERE height = ?", (height,))
        return None if row is None else ReceiptsRecord(*RECEIPTS.verify_row(row))

    def certificate(
        self, kind: int, *, block: bytes | None = None, view: int | None = None
    ) -> CertificateRecord | None:
        """Return a certificate by its block or its view. If several match, return the one with the highest view."""
        assert (block is None) != (view is None), "a certificate is asked for by block or by view"
        if block is not None:
            condition, key = "WHERE kind = ? AND block = ? ", block
        else:
            condition, key = "WHERE kind = ? AND view = ? ", to_u64(view or 0)
        row = self._reader.row(
            CERTIFICATES.select + condition + "ORDER BY view DESC, epoch DESC LIMIT 1", (int(kind), key)
        )
        return None if row is None else _certificate_from_row(row)

    def highest_voted_view(self) -> int:
        """Return the highest view in the vote log. It never decreases, even by pruning."""
        [newest] = self._votes.row("SELECT max(view) FROM votes") or (None,)
        return int.from_bytes(max(newest or b"", self._votes.meta("floor") or b""), "big")

    def highest_block_view(self) -> int:
        """Return the highest view in which this node has voted for a block. It may nullify later ones in advance."""
        [newest] = self._votes.row("SELECT max(view) FROM votes WHERE kind != ?", (int(VoteKind.NULLIFY),)) or (None,)
        return int.from_bytes(newest or b"", "big")

    def vote_log_position(self) -> tuple[int, int, int]:
        """Return the highest view, the first of the recent views that are not pruned, and their number of votes.

        As a tuple it never decreases. It grows with the votes that follow one cast in advance, as the highest view
        alone does not.
        """
        view = self.highest_voted_view()
        first = max(view - _POSITION_VIEWS, pruning.read_meta_number(self._votes, "floor"))
        [count] = self._votes.row("SELECT count(*) FROM votes WHERE view >= ?", (to_u64(first),)) or (0,)
        return view, first, count

    def finalisation_after(self, epoch: int, view: int) -> CertificateRecord | None:
        """Return an epoch's first stored finalisation within the 256 views after ``view``, or None."""
        sql = CERTIFICATES.select + "WHERE kind = ? AND view > ? AND view <= ? AND epoch = ? ORDER BY view LIMIT 1"
        row = self._reader.row(sql, (int(VoteKind.FINALISE), to_u64(view), to_u64(view + 256), to_u64(epoch)))
        return None if row is None else _certificate_from_row(row)

    def verify(self) -> Iterator[Finding]:
        """Read every row of both files, and yield the faults found. Commits may continue meanwhile."""
        yield from findings_of(self._votes)
        yield from findings_of(self._reader)


def _set_aside_batch_files(directory: Path) -> list[str]:
    """Keep the batch files of a ``chain.db`` that is gone, since it is useless without them. Return a note."""
    with translate_errors(CHAIN_FILE):
        if not (names := [path.name for path in list_batch_files(directory)]):
            return []
        return [f"The batch files of the former {CHAIN_FILE} are kept in {set_aside(directory, names).name}"]


@contextmanager
def _replayed_copy(directory: Path) -> Iterator[Path]:
    """Yield a temporary copy of a crashed node's databases, into which its record log has been replayed."""
    with ExitStack() as stack:
        try:
            copy = stack.enter_context(scratch_directory(directory, database_bytes(directory)))
            for name in (VOTES_FILE, f"{VOTES_FILE}-wal", CHAIN_FILE, f"{CHAIN_FILE}-wal", LOG_FILE):
                if (directory / name).exists():
                    shutil.copyfile(directory / name, copy / name)
            link_batch_files(directory, copy)
        except OSError as error:
            raise StorageFailed(
                "the store of a crashed node cannot be copied to replay its record log",
                where=str(directory),
                why=error.strerror or str(error),
                hint=f"{SCRATCH_HINT}. Or start and stop the node once",
            ) from error
        with closing(Connection(copy, CHAIN)) as chain, closing(Connection(copy, VOTES_LOG)) as votes:
            recover_log(copy, chain, votes)
        yield copy


def _newest_block_including_log(
    chain: Connection, directory: Path, stored: BlockRecord | None, *, is_final: bool
) -> BlockRecord | None:
    """Return the newest final (or not final) block among those of the record log and of ``chain.db``."""
    records = [record for entry in untransferred_entries(directory, chain) for record in entry.records()]
    final = {record.block for record in records if isinstance(record, FinalRecord)}
    rows = chain.rows(f"{BLOCKS.select}WHERE id IN (SELECT id FROM {OPEN_BLOCKS.name})") if records else []
    blocks = [*map(_block_from_row, rows), *(record for record in records if isinstance(record, BlockRecord))]
    found = [block for block in blocks if (block.id in final) == is_final]
    if stored is not None and (is_final or stored.id not in final):
        found.append(stored)
    return max(found, key=lambda block: block.height if is_final else block.view, default=None)


def newest_block_of(directory: Path, *, name: str, is_final: bool = True) -> bytes | None:
    """Return the newest final block of a stopped node's directory, or None. Nothing is written.

    Without ``is_final``, the newest of the blocks that are stored and not final yet. Raises DirectoryInUse,
    DamagedStore, UnknownFormat or StorageFailed.
    """
    if not (directory / CHAIN_FILE).exists():
        return None
    lock = DirectoryLock(directory, name, reading=True)
    try:
        check_wal(directory, CHAIN)
        if not is_present(directory, CHAIN):
            return None
        connection = Connection(directory, CHAIN, alone=True)
        try:
            final = f"id = (SELECT block FROM {FINALS.name} ORDER BY height DESC LIMIT 1)"
            pending = f"id IN (SELECT id FROM {OPEN_BLOCKS.name}) ORDER BY view DESC LIMIT 1"
            row = connection.row(f"{BLOCKS.select}WHERE {final if is_final else pending}")
            stored = None if row is None else _block_from_row(row)
            newest = _newest_block_including_log(connection, directory, stored, is_final=is_final)
            return None if newest is None else newest.data
        finally:
            connection.close()
    finally:
        lock.release()


def verify_directory(directory: Path, *, name: str) -> Iterator[Finding]:
    """Like ``Store.verify``, for a directory that no node has open, even one that ``Store.open`` refuses as damaged.

    Raises DirectoryInUse while a node runs, and UnknownFormat for foreign files. Nothing is written.
    """
    with translate_errors(str(directory)):
        lock = DirectoryLock(directory, name, reading=True)
    try:
        for kind in (VOTES_LOG, CHAIN):
            yield from _verify_file(directory, kind)
    finally:
        lock.release()


def _verify_file(directory: Path, kind: FileKind) -> Iterator[Finding]:
    try:
        check_wal(directory, kind)
        if not is_present(directory, kind):
            yield Finding(kind.name, "", "", "the file is missing")
            return
        connection = Connection(directory, kind, alone=True)
    except P2PLedgerError as error:
        if error.code != "damaged_store":
            raise
        yield Finding(kind.name, "", error.what, error.why)
        return
    try:
        try:
            connection.check_pages()
        except P2PLedgerError as error:
            yield Finding(kind.name, "", error.what, error.why)
        yield from findings_of(connection)
        if kind is VOTES_LOG:
            try:
                if (tail := inspect_log(directory, connection)).is_lost:
                    yield Finding(LOG_FILE, "", "", tail.note)
            except DamagedStore as error:
                yield Finding(LOG_FILE, "", "damaged", f"{error.why}. {error.hint}")
    finally:
        connection.close()
