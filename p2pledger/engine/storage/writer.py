"""Makes records durable: through the record log, or directly in the two databases.

``append`` writes a group to the log and keeps it in memory. ``transfer_log`` moves all such groups into the databases,
in one transaction for each, chain before votes; then their part of the ring is free. ``commit`` is a transfer with
further records after those of the log. A crash between the two transactions loses only votes that no other node can
have seen or can get from this one.

Under load, batches go into append-only files (``batch_files.py``), and only references to them into the log and
``chain.db``. A large group's batches are written there at once, and those of smaller groups by their transfer.

Appends take ``_append_lock`` and transfers take ``_write_lock``, so a transfer holds up a vote only while both write a
batch file. A thread that needs both locks takes them in this order. After the first error of the disk nothing is
written any more.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from p2pledger.engine.storage.batch_files import FILE_PREFIX, BatchFileWriter, list_batch_files
from p2pledger.engine.storage.damaged_rows import request_rebuild
from p2pledger.engine.storage.database import BATCH_FILES_FORMAT, LOGGING_FORMAT, Connection, translate_errors
from p2pledger.engine.storage.digest_filter import DigestFilter
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.engine.storage.files import remove_durably
from p2pledger.engine.storage.group_commit import GroupWriter, conflicting_vote_error, without_superseded, write_votes
from p2pledger.engine.storage.lost_files import FileWatch, rescue_chain, rescue_votes
from p2pledger.engine.storage.newest_votes import NEWEST_VOTES_FILE
from p2pledger.engine.storage.pruning import clear_logging_format
from p2pledger.engine.storage.record_log import Cursor, LogWriter, encode_records
from p2pledger.engine.storage.tables import BLOCKS, CHAIN_FILE, FINALS, LOG_FILE, OPEN_BLOCKS, from_u64
from p2pledger.primitives.chain.records import (
    BatchRecord,
    CertificateRecord,
    FinalRecord,
    Record,
    ValidatorProofRecord,
    VoteRecord,
)
from p2pledger.primitives.errors import P2PLedgerError

_TRANSFER_INTERVAL_S: Final = 0.2
"""The pause between transfers from the record log into the databases.

Once the pause is over, a new final block is transferred at once, because other processes read it from ``chain.db``.
"""
_TRANSFER_THRESHOLD_DIVISOR: Final = 4
"""A transfer starts at once when the ring is at least 1 / ``_TRANSFER_THRESHOLD_DIVISOR`` full."""
_MAX_RECENT_VOTES: Final = 2_048
_BATCH_FILES: Final = f"{FILE_PREFIX}*"
MIN_TRANSFER_FILE_BYTES: int = 65_536
"""The batches of one transfer go into a file if they have this many bytes. Fewer are not worth a sync."""
MIN_APPEND_FILE_BYTES: int = 262_144
"""The batches of one group bypass the log if they have this many bytes. Its votes then wait for two syncs."""
_MAX_REFERENCED_BYTES: Final = 64 * 1_048_576
"""The most bytes of batches to which the log may refer. The node keeps them in memory until their transfer."""
_FIRST_RULES_WITH_FILES: Final = 8
"""Releases without batch files cannot run this rules version. Until it is active, a node can go back to them."""


class _LoggedGroup(NamedTuple):
    """A group in the log. ``referenced_bytes`` sums the batches that bypassed the log, up to and including it."""

    end: Cursor
    records: tuple[Record, ...]
    referenced_bytes: int


def _split_after_votes(records: Sequence[Record]) -> Iterator[Sequence[Record]]:
    """Split a group before each certificate that may contain one of its votes.

    A crash between the two databases would keep the certificate and lose the vote. The node would then publish a vote
    that it does not remember, and could contradict it.
    """
    start, voted = 0, set[tuple[int, int]]()
    for index, record in enumerate(records):
        if type(record) is VoteRecord:
            voted.add((record.view, record.kind))
        elif type(record) is CertificateRecord and (record.view, record.kind) in voted:
            yield records[start:index]
            start, voted = index, set()
    yield records[start:]


class Writer:
    """The thread-safe writer of a store. Without ``start_log``, ``append`` is ``commit``.

    ``appended_groups`` counts the groups that went into the log, and ``transferred_groups`` those of them that the
    databases hold.
    """

    def __init__(self, directory: Path, chain: Connection, votes: Connection) -> None:
        self._directory, self._chain, self._votes = directory, chain, votes
        self.group_writer = GroupWriter(chain)
        self._append_lock, self._write_lock = threading.Lock(), threading.Lock()
        self._failure: BaseException | None = None
        self._is_closed = False
        self._watch: FileWatch | None = None
        self._log: LogWriter | None = None
        self._backlog: list[_LoggedGroup] = []
        """The groups not yet transferred. Appends add at the end and transfers delete at the front, each atomically."""
        self._cursor = Cursor()
        self._files: BatchFileWriter | None = None
        self._has_file_format = False
        """Whether ``chain.db`` has the format for batch files, so that the log may refer to them."""
        self._referenced_bytes = self._transferred_bytes = 0
        self._final_height = self._stored_height = 0
        """The heights of the newest final block that this writer has put into the log, and into ``chain.db``."""
        self._expedites_final_block = False
        self.on_final_stored: Callable[[], None] = lambda: None
        self._recent_votes: dict[tuple[int, int, int], bytes] = {}
        """The block id of each recent vote, keyed by (view, kind, epoch), for views from ``_recent_view`` on."""
        self._recent_view = 0
        self._wake, self._skip_pause = threading.Event(), threading.Event()
        self.appended_groups = self.transferred_groups = 0

    def _require_no_lost_file(self) -> None:
        if isinstance(self._failure, StorageFailed) and self._failure.code == "file_lost":
            raise self._failure

    def _require_usable(self) -> None:
        if self._is_closed:
            raise StorageFailed("the store is closed", where=str(self._directory))
        if self._failure is not None:
            self._require_no_lost_file()
            raise StorageFailed(
                "the store cannot be used after an earlier failure", where=str(self._directory), why=str(self._failure)
            )

    @contextmanager
    def lock_for_writing(self) -> Iterator[None]:
        """Hold the write lock, for a direct change to the databases between transfers."""
        with self._write_lock:
            self._require_usable()
            try:
                yield
            except StorageFailed as error:
                self._failure = error
                raise

    # The log

    def start_log(self) -> None:
        with self._append_lock, self.lock_for_writing():
            self.group_writer.digests = DigestFilter(self._chain)
            self._has_file_format = self._chain.format_version() >= BATCH_FILES_FORMAT
            with translate_errors(LOG_FILE):
                self._files = BatchFileWriter(self._directory)
                log = self._log = LogWriter(self._directory, Cursor.load_from(self._votes).sequence)
            self._cursor = log.end
            with self._chain.transaction():
                log.end.store_in(self._chain)
            with self._votes.transaction():
                log.end.store_in(self._votes)
                self._votes.run(f"PRAGMA user_version = {LOGGING_FORMAT}")
            [(newest,)] = self._votes.rows("SELECT max(view) FROM votes")
            self._recent_votes, self._recent_view = {}, 0 if newest is None else from_u64(newest) + 1
            self._watch = FileWatch(self._chain, self._votes)

    @property
    def is_watching(self) -> bool:
        """Whether ``close`` may rescue a lost block log."""
        return self._watch is not None and not self._is_closed

    def require_files(self) -> None:
        self._require_no_lost_file()
        with self._record_failure():
            if not (lost := self._find_lost_files()):
                return
            if lost == [LOG_FILE]:  # Its records are still in memory, so no vote is lost.
                self._stop_log()
        with self._write_lock, self._record_failure():
            raise rescue_votes(self._votes, lost)

    def _find_lost_files(self) -> list[str]:
        with self._write_lock:
            if self._log is None or self._watch is None or self._files is None:
                return []
            with translate_errors(_BATCH_FILES):
                lost = self._watch.lost_files() + self._files.lost_files()
            overwritten = [name for name in self._watch.overwritten_files() if name not in lost]
            if CHAIN_FILE in overwritten:  # It is now a mix of old and new pages.
                request_rebuild(self._directory, "it was overwritten while the node ran")
            return lost + overwritten

    def stop_log(self) -> None:
        with suppress(StorageFailed):  # The log must stay if a database is lost. The transfer reports the failure.
            self.require_files()
        self._stop_log()

    def _stop_log(self) -> None:
        with self._append_lock, self._write_lock:
            if self._log is None:
                self._require_no_lost_file()
                return
            log, self._log = self._log, None
            log.close()
            if self._files is not None:
                files, self._files = self._files, None
                with suppress(OSError):  # Everything in it is synced.
                    files.close_file()
            self._skip_pause.set()
            self._wake.set()
            self._write(())
            with self._votes.transaction():
                clear_logging_format(self._votes)
            with translate_errors(LOG_FILE):
                (self._directory / NEWEST_VOTES_FILE).unlink(missing_ok=True)
                remove_durably(self._directory / LOG_FILE)

    def close(self) -> None:
        """Refuse all further writes. A log that cannot be transferred stays for the next start."""
        try:
            with suppress(P2PLedgerError):
                self.stop_log()
        finally:
            with self._append_lock, self._write_lock:
                if self._watch is not None and not self._is_closed:
                    with suppress(StorageFailed):
                        rescue_chain(self._chain, self._watch.lost_files())
                self._is_closed = True

    def append(self, records: Sequence[Record]) -> None:
        with self._append_lock:
            self._require_usable()
            log, final_height, batch_bytes, is_direct = self._log, self._final_height, 0, False
            votes: dict[tuple[int, int, int], bytes] = {}
            for record in records:
                if type(record) is VoteRecord:
                    key = record.view, record.kind, record.epoch
                    before = votes.setdefault(key, self._recent_votes.get(key, record.block))
                    if before != record.block:
                        raise conflicting_vote_error(record, before)
                    is_direct |= record.view < self._recent_view  # Only votes.db can check it.
                elif type(record) is BatchRecord:
                    batch_bytes += len(record.data)
                elif type(record) is FinalRecord:
                    final_height = max(final_height, record.height)
                elif type(record) is ValidatorProofRecord:
                    is_direct = True  # The node reads epoch changes from chain.db.
            referenced_bytes = self._referenced_bytes
            if batch_bytes >= MIN_APPEND_FILE_BYTES and self._has_file_format:
                records = self._write_batches_to_file(records)
                referenced_bytes, batch_bytes = referenced_bytes + batch_bytes, 0
                is_direct |= referenced_bytes - self._transferred_bytes > _MAX_REFERENCED_BYTES
            if log is None or is_direct or batch_bytes > log.max_group_bytes:
                self._commit(records)
                return
            data = encode_records(records)
            if not log.has_room(len(data), self._cursor):
                self._commit(records)  # For a full ring this is the back-pressure.
                return
            try:
                end = log.append(data, final_height)
            except OSError:
                with self._record_failure(), translate_errors(LOG_FILE):
                    raise
            self._backlog.append(_LoggedGroup(end, tuple(records), referenced_bytes))
            self._referenced_bytes = referenced_bytes
            self.appended_groups += 1
            self._remember_votes(votes)
            is_filling = log.used_bytes(self._cursor) >= log.size_bytes // _TRANSFER_THRESHOLD_DIVISOR
            has_final, self._final_height = final_height > self._final_height, final_height
            if (is_filling or self._is_final_block_awaited) and not self._skip_pause.is_set():
                self._skip_pause.set()
            if (is_filling or has_final) and not self._wake.is_set():
                self._wake.set()

    @property
    def _is_final_block_awaited(self) -> bool:
        return self._expedites_final_block and self._final_height > self._stored_height

    def expedite_final_block(self) -> None:
        self._expedites_final_block = True
        if self._is_final_block_awaited:
            self._skip_pause.set()
            self._wake.set()

    @contextmanager
    def _record_failure(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self._failure = self._failure or error
            raise

    def _remember_votes(self, votes: dict[tuple[int, int, int], bytes]) -> None:
        self._recent_votes.update(votes)
        if len(self._recent_votes) > _MAX_RECENT_VOTES:
            middle = sorted(self._recent_votes)[_MAX_RECENT_VOTES // 2][0]
            self._recent_view = max(self._recent_view, middle + 1)
            self._recent_votes = {key: block for key, block in self._recent_votes.items() if key[0] > middle}

    # The batch files

    def _write_batches_to_file(self, records: Sequence[Record]) -> Sequence[Record]:
        """Make the batches durable in a file, and return the records with references in their place."""
        if self._files is None:
            return records
        with self._record_failure(), translate_errors(_BATCH_FILES):
            references = iter(self._files.append([record for record in records if type(record) is BatchRecord]))
        return [next(references) if type(record) is BatchRecord else record for record in records]

    def _belong_in_file(self, records: Sequence[Record]) -> bool:
        """Return whether the batches among the records of a transfer go into a file."""
        is_allowed = self._has_file_format or self.group_writer.rules_version >= _FIRST_RULES_WITH_FILES
        batch_bytes = sum(len(record.data) for record in records if type(record) is BatchRecord)
        return self._files is not None and is_allowed and batch_bytes >= MIN_TRANSFER_FILE_BYTES

    @property
    def batch_file_bytes(self) -> int:
        return 0 if (files := self._files) is None else files.total_bytes

    def recount_batch_files(self) -> None:
        if (files := self._files) is not None:
            files.recount()

    def close_batch_files(self) -> list[Path]:
        with self._append_lock, self.lock_for_writing(), translate_errors(_BATCH_FILES):
            if self._files is not None:
                self._files.close_file()
            paths = list_batch_files(self._directory)
        self.transfer_log()
        return paths

    # The databases

    def commit(self, records: Sequence[Record]) -> None:
        if any(isinstance(record, VoteRecord) for record in records):
            with self._append_lock:
                self._commit(records)
        else:
            with self._write_lock:
                self._write(records)

    def _commit(self, records: Sequence[Record]) -> None:
        with self._write_lock:
            for part in _split_after_votes(records):
                self._write(part)
        if self._log is not None:
            votes = (record for record in records if isinstance(record, VoteRecord))
            self._remember_votes({(vote.view, vote.kind, vote.epoch): vote.block for vote in votes})

    def transfer_log(self) -> None:
        with self._write_lock, self._record_failure():
            if self._backlog:
                self._write(())

    def run_transfer_loop(self) -> None:
        while self._log is not None:
            self._wake.wait(_TRANSFER_INTERVAL_S)
            self._wake.clear()
            if self._backlog:
                self.transfer_log()
                self._skip_pause.clear()  # The next append sets it again if the ring is still filling.
                if not self._is_final_block_awaited:
                    self._skip_pause.wait(_TRANSFER_INTERVAL_S)

    def _write_chain(self, records: Sequence[Record]) -> None:
        """Write rows of ``chain.db``. An invariant also seems broken where a damaged page hides a row."""
        try:
            self.group_writer.write(records)
        except AssertionError:
            for table in (FINALS, OPEN_BLOCKS, BLOCKS):
                self._chain.check_pages(table)
            raise

    def _write(self, records: Sequence[Record]) -> None:
        """Store the backlog and then these records, or nothing if they break an invariant."""
        self._require_usable()
        backlog = self._backlog[:]
        logged = [record for group in backlog for record in group.records]
        votes = [record for record in (*logged, *records) if isinstance(record, VoteRecord)]
        chain: Sequence[Record] = [
            record for record in (*without_superseded(logged), *records) if not isinstance(record, VoteRecord)
        ]
        if uses_file := self._belong_in_file(chain):
            chain = self._write_batches_to_file(chain)
        files = [file for file, rows in ((self._chain, chain), (self._votes, votes)) if rows or backlog]
        with self._chain.lock, self._votes.lock:
            try:
                for file in files:
                    file.begin()
                    if backlog:
                        backlog[-1].end.store_in(file)
                if uses_file and not self._has_file_format:
                    self._chain.raise_format(BATCH_FILES_FORMAT)
                self._write_chain(chain)
                write_votes(self._votes, votes)
                for file in files:
                    file.commit()
            except BaseException as error:
                if isinstance(error, P2PLedgerError):
                    self._failure = error
                if isinstance(error, DamagedStore) and error.where.startswith(CHAIN_FILE):
                    request_rebuild(self._directory, f"{error.what}: {error.why}")
                self._chain.rollback()
                self._votes.rollback()
                self.group_writer.reset()
                raise
        self._has_file_format |= uses_file
        if votes and self._watch is not None:
            self._watch.newest_votes.add(votes)
        if backlog:
            del self._backlog[: len(backlog)]
            self._cursor, self._transferred_bytes = backlog[-1].end, backlog[-1].referenced_bytes
            self.transferred_groups += len(backlog)
        if height := max((record.height for record in chain if type(record) is FinalRecord), default=0):
            self._stored_height, self._expedites_final_block = max(height, self._stored_height), False
            self.on_final_stored()
