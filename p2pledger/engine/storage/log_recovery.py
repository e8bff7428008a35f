"""Recovers the record log that a crashed node left behind.

While a log is in use ``votes.db`` has format 3, which older releases refuse, and its cursor names the log.

    votes.db                 log                                            result
    format 3                 the one it names, at least up to its cursor    the later entries are stored
    format 3                 missing, or older                              votes are lost: the node observes
    format 3                 damaged                                        refused
    any                      has votes that do not follow from votes.db     refused: votes.db is an older copy
    format 1 or 2, or new    any other                                      the log is a leftover

``chain.db`` gets its entries only if its own cursor names the log, so a new or an older one is left without a gap.
Every step can be repeated, and the log is removed last. A node that starts observes after a refusal (``salvage.py``).
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from p2pledger.engine import system
from p2pledger.engine.storage.database import CHAIN, LOGGING_FORMAT, Connection, translate_errors
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import VOTES_FILE, remove_durably
from p2pledger.engine.storage.group_commit import GroupWriter, without_superseded, write_votes
from p2pledger.engine.storage.newest_votes import NEWEST_VOTES_FILE, lacks_listed_votes
from p2pledger.engine.storage.pruning import clear_logging_format
from p2pledger.engine.storage.record_log import (
    PAGE_BYTES,
    Cursor,
    Entry,
    damaged_log_error,
    open_log_reader,
    untransferred_entries,
)
from p2pledger.engine.storage.tables import CHAIN_FILE, LOG_FILE
from p2pledger.primitives.chain.records import DeletionRecord, FinalRecord, ReceiptsRecord, VoteRecord


class LogTail(NamedTuple):
    """The record log's entries that ``votes.db`` lacks, whether any are lost, and a message for the operator."""

    entries: Sequence[Entry] = ()
    is_lost: bool = False
    note: str = ""


def inspect_log(directory: Path, votes: Connection) -> LogTail:
    """Compare the log with ``votes.db``, and change nothing. DamagedStore, UnknownFormat or StorageFailed."""
    cursor, is_needed = Cursor.load_from(votes), votes.format_version() == LOGGING_FORMAT
    with open_log_reader(directory) as log:
        if log is None:
            return LogTail(is_lost=True, note=f"{LOG_FILE} is missing after a crash") if is_needed else LogTail()
        if is_needed and not log.log_id:
            raise damaged_log_error("its header or its size is corrupt")
        highest, is_named = log.highest_sequence(), log.log_id == cursor.log_id
        entries = list(log.entries_after(cursor)) if log.log_id else []
    last = cursor.sequence + (len(entries) if is_needed else 0)
    if is_needed and is_named:
        if highest > last + 1:
            raise damaged_log_error(f"entry {last + 1} cannot be read, and entry {highest} was written after it")
        if highest > last:
            return LogTail(entries, note=f"The last write to {LOG_FILE} was interrupted and is rolled back")
        if highest == last or cursor.offset == PAGE_BYTES:
            return LogTail(entries)
    # A recovery that was cut short leaves the named log, which may end with a torn entry, but no intact one.
    elif highest > (last + 1 if is_named and not entries else last) and votes.meta("may_vote") == b"\x01":
        raise DamagedStore(
            f"{VOTES_FILE} is older than {LOG_FILE}",
            where=VOTES_FILE,
            why=f"it ends with entry {last}, and the log reaches entry {highest}",
            hint=f"Put the newest {VOTES_FILE} back. Otherwise the node sets it aside and runs as an observer",
        )
    return LogTail(is_lost=True, note=f"{LOG_FILE} is older than {VOTES_FILE}") if is_needed else LogTail()


def recover_log(directory: Path, chain: Connection, votes: Connection) -> list[str]:
    """Store what the log holds, and remove it. Return sentences about what was found."""
    tail = inspect_log(directory, votes)
    notes = [tail.note]
    if tail.entries:  # A kill may have left the last entry unsynced. Its certificates must not outlive its votes.
        with translate_errors(LOG_FILE), (directory / LOG_FILE).open("rb") as file:
            system.sync_file(file.fileno())
    if Cursor.load_from(chain).sequence >= Cursor.load_from(votes).sequence:
        notes.append(replay_chain(chain, untransferred_entries(directory, chain)))
    if votes.format_version() == LOGGING_FORMAT:
        with votes.transaction():
            if tail.entries:
                records = (record for entry in tail.entries for record in entry.records())
                write_votes(votes, [record for record in records if isinstance(record, VoteRecord)])
                tail.entries[-1].end.store_in(votes)
            if tail.is_lost:
                votes.set_meta("may_vote", b"\x00")
            clear_logging_format(votes)
    if votes.meta("may_vote") == b"\x01" and lacks_listed_votes(votes):
        votes.set_meta("may_vote", b"\x00")
        notes.append(f"{VOTES_FILE} lacks votes that it held while the node ran")
    with translate_errors(LOG_FILE):
        (directory / NEWEST_VOTES_FILE).unlink(missing_ok=True)
        remove_durably(directory / LOG_FILE)
    return [note for note in notes if note]


def replay_chain(chain: Connection, entries: Sequence[Entry]) -> str:
    """Store the chain's records of the entries that follow its cursor. Return a sentence if some were refused.

    A record that breaks an invariant stops the node, but is in the log by then. So that the node can start again, it
    keeps the blocks, batches and certificates on which its votes rest, and derives finality from them once more.
    """
    cursor = Cursor.load_from(chain)
    entries = [entry for entry in entries if entry.end.log_id == cursor.log_id and entry.end.sequence > cursor.sequence]
    if not entries or entries[0].end.sequence != cursor.sequence + 1:
        return ""

    def store_records_except(*kinds: type) -> None:
        records = [record for entry in entries for record in entry.records() if not isinstance(record, kinds)]
        with chain.transaction():
            GroupWriter(chain).write(without_superseded(records))
            entries[-1].end.store_in(chain)

    try:
        store_records_except(VoteRecord)
    except AssertionError as error:
        store_records_except(VoteRecord, FinalRecord, ReceiptsRecord, DeletionRecord)
        return f"The blocks in {LOG_FILE} are stored, but not as final: {error}"
    return ""


def logged_entries(directory: Path) -> list[Entry]:
    """Return the record log's entries that ``chain.db`` lacks. The node may be running."""
    if not ((directory / LOG_FILE).exists() and (directory / CHAIN_FILE).exists()):
        return []
    with closing(Connection(directory, CHAIN, read_only=True)) as chain:
        return untransferred_entries(directory, chain)


def apply_log_entries(directory: Path, entries: Sequence[Entry]) -> None:
    """Store entries in a ``chain.db`` that nobody has open."""
    if entries:
        with closing(Connection(directory, CHAIN)) as chain:
            replay_chain(chain, entries)
