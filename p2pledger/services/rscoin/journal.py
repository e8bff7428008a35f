"""A mintette's files: its key, and for the current period the terms, the opening notes and the log.

    key                      the secret seed
    period-N/terms, notes
    period-N/K/              the segment of the log that follows its first K entries

A segment is a node's record log (``storage/record_log.py``) that never wraps: a new one begins when it is full, and at
each start. Folders get their names only when they are complete. An entry that was being written at a crash is dropped,
since its signature was never sent. Any other gap stops the mintette, which could otherwise contradict itself.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from p2pledger.engine import system
from p2pledger.engine.storage.errors import DamagedStore
from p2pledger.engine.storage.files import sync_directory, write_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.engine.storage.record_log import PAGE_BYTES, Cursor, LogWriter, open_log_reader
from p2pledger.engine.storage.tables import LOG_FILE
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.services.rscoin.protocol import Period, decoded, encoded, root_of, split_notes


@contextmanager
def locked(folder: Path, holder: str) -> Iterator[None]:
    """Create a private folder if necessary, and keep other processes out of it."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    sync_directory(folder.parent)
    lock = DirectoryLock(folder, holder)
    try:
        yield
    finally:
        lock.release()


def _damaged(path: Path) -> DamagedStore:
    hint = "Start a mintette in a new folder, and ask the bank to name its new key"
    return DamagedStore(
        "a file of the mintette is damaged, so it cannot know what it has signed", where=str(path), hint=hint
    )


def _numbered(folder: Path, prefix: str = "") -> list[Path]:
    found = [path for path in folder.glob(f"{prefix}*") if path.name.removeprefix(prefix).isdecimal()]
    return sorted(found, key=lambda path: int(path.name.removeprefix(prefix)))


class Journal:
    """The files in a folder that the caller has ``locked``. Methods pass on the disk's OSError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._writer: LogWriter | None = None
        self._period = folder
        self._entries = 0
        if not (path := folder / "key").exists():
            write_durably(path, os.urandom(32), mode=0o600)
        if len(seed := path.read_bytes()) != 32:
            raise _damaged(path)
        self.keypair = Keypair.from_seed(seed)

    def load(self) -> tuple[Period, list[bytes], list[bytes]] | None:
        """Return the latest period, its opening notes and its log. Raises DamagedStore."""
        if not (periods := _numbered(self._folder, "period-")):
            return None
        self._period = folder = periods[-1]
        try:
            period = decoded(Period, (folder / "terms").read_bytes())
        except PeerFault:
            raise _damaged(folder / "terms") from None
        notes, shard = split_notes((folder / "notes").read_bytes()), period.shard_by_key.get(self.keypair.public_key)
        if shard is None or root_of(notes) != period.roots[shard]:
            raise _damaged(folder / "notes")
        log: list[bytes] = []
        for segment in _numbered(folder):
            with open_log_reader(segment) as reader:
                if reader is None or not reader.log_id or int(segment.name) != len(log):
                    raise _damaged(segment)
                with (segment / LOG_FILE).open("rb") as file:
                    system.sync_file(file.fileno())  # A killed process may have written an entry without syncing it.
                log += [entry.data for entry in reader.entries_after(Cursor(reader.log_id, len(log)))]
                if reader.highest_sequence() > len(log) + 1:
                    raise _damaged(segment)
        self._entries = len(log)
        return period, notes, log

    def begin(self, period: Period, notes: Sequence[bytes]) -> None:
        """Store a new period durably, and delete the earlier ones."""
        self.close()
        earlier, draft = _numbered(self._folder, "period-"), self._draft()
        write_durably(draft / "terms", encoded(period))
        write_durably(draft / "notes", b"".join(notes))
        self._period, self._entries = draft.rename(self._folder / f"period-{period.number}"), 0
        sync_directory(self._folder)
        for path in earlier:
            shutil.rmtree(path)

    def append(self, entry: bytes) -> None:
        """Append an entry, and return once it is durable."""
        writer = self._writer
        if writer is None or writer.end.offset + len(entry) + 2 * PAGE_BYTES > writer.size_bytes:
            self.close()
            draft = self._draft()
            self._writer = writer = LogWriter(draft, self._entries)
            if (segment := self._period / str(self._entries)).exists():  # It has no complete entry.
                (draft / LOG_FILE).replace(segment / LOG_FILE)
                sync_directory(segment)
            else:
                draft.rename(segment)
                sync_directory(self._period)
        writer.append(entry, 0)
        self._entries += 1

    def close(self) -> None:
        if self._writer is not None:
            self._writer.close()
            self._writer = None

    def _draft(self) -> Path:
        shutil.rmtree(draft := self._folder / "draft", ignore_errors=True)
        draft.mkdir()
        return draft
