"""Stores every received message with its status. The open ones are the exceptions queue.

A message is on disk before anything is done with it, so after a crash it is either entered or still open. Entering it
again does no harm: the ledger itself refuses a second instruction for the same message.

A commit waits for the disk, so the messages of a group share one for each step: when they are received, before they are
submitted, and before their results are reported. The changes of a step wait in memory, and hold no lock meanwhile.

The inbox is an SQLite file in ``messages/`` of the cluster's directory, named after the network. Any number of
processes may use it at once. ``exceptions`` reads the queue without making a file.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, fields
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.service_stores import StoreSchema, open_service_store
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.errors import InvalidInput

FOLDER: Final = "messages"
MAX_BYTES: Final = 262_144
"""The maximum size of one message."""
MAX_OPEN: Final = 10_000
_RECEIVED_PER_COMMIT: Final = 256
_FORMAT: Final = 1
_CORRECTION: Final = "corrects a rejected instruction"
_SENT: Final = "it was sent to the ledger and may have entered; a retry finds out"
_MAX_REASON: Final = 2_000
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS messages (
    number INTEGER PRIMARY KEY, received_ms INTEGER NOT NULL, source TEXT NOT NULL, sender TEXT NOT NULL,
    account BLOB NOT NULL, tx_id TEXT NOT NULL DEFAULT '', status TEXT NOT NULL DEFAULT 'open',
    code TEXT NOT NULL DEFAULT '', reason TEXT NOT NULL DEFAULT 'it has not been processed yet',
    attempts INTEGER NOT NULL DEFAULT 0, changed_ms INTEGER NOT NULL DEFAULT 0, note TEXT NOT NULL DEFAULT '',
    instruction BLOB NOT NULL DEFAULT x'', digest BLOB NOT NULL, body BLOB NOT NULL, UNIQUE (digest, sender));
CREATE INDEX IF NOT EXISTS by_status ON messages (status);
CREATE INDEX IF NOT EXISTS by_tx_id ON messages (tx_id);
CREATE INDEX IF NOT EXISTS by_instruction ON messages (instruction);
"""
_SCHEMA: Final = StoreSchema(_FORMAT, _TABLES, is_shared=True)


@dataclass(frozen=True, slots=True)
class Message:
    """A message in the inbox. ``status`` is open, entered, dismissed, or replaced by a corrected one.

    ``source`` is its file. ``sender`` is the only member whose key may sign for it; it is empty if none was named.
    ``account`` is the sender's, else the one that it instructs for, if known. ``code`` is an ISO 20022 rejection
    reason; an open message without one has not been validated yet. ``note`` says why it was dismissed. A cancellation
    request has no ``tx_id``, and its ``instruction`` is the one that it cancels.
    """

    number: int
    received_ms: int
    source: str
    sender: str
    account: bytes
    tx_id: str
    status: str
    code: str
    reason: str
    attempts: int
    changed_ms: int
    note: str
    instruction: bytes

    @property
    def may_have_entered(self) -> bool:
        """Whether the message was submitted, and its outcome is unknown."""
        return self.reason == _SENT


_SELECT: Final = f"SELECT {', '.join(field.name for field in fields(Message))} FROM messages"


def exceptions(directory: Path, network_id: bytes, scope: Reader) -> tuple[Message, ...]:
    """Return the open messages that a reader may see, oldest first. ``directory`` is the cluster's directory."""
    if not inbox_path(directory, network_id).exists():
        return ()
    with closing(Inbox(directory, network_id)) as inbox:
        found = inbox.messages()
        return tuple(each for each in found if scope.reads_all or (each.account and scope.may_read(each.account)))


def inbox_path(directory: Path, network_id: bytes) -> Path:
    return directory / FOLDER / f"{network_id.hex()}.db"


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _unknown_message_error(number: int) -> InvalidInput:
    hint = "'p2pledger message queue --all' lists them"
    return InvalidInput(f"there is no message {number}", hint=hint, code="unknown_message")


class Inbox:
    """The stored messages. Raises StorageFailed for a disk error.

    Each change is durable when its method returns, except within ``deferred_commits``.
    """

    def __init__(self, directory: Path, network_id: bytes) -> None:
        self.path = inbox_path(directory, network_id)
        self._deferring = 0
        self._pending: list[tuple[str, tuple[object, ...]]] = []
        self._pending_keys: set[int | str | bytes] = set()
        """The numbers, TxIds and instructions whose lookups the pending changes affect."""
        with self._errors():
            if not self.path.exists():
                self.path.parent.mkdir(mode=0o700, exist_ok=True)
                sync_directory(directory)
            self._file = open_service_store(self.path, _SCHEMA, self._format_error)

    def _format_error(self, version: int) -> StorageFailed:
        hint = "Use the version of p2pledger that wrote it"
        return StorageFailed(f"the inbox has the unsupported format {version}", where=str(self.path), hint=hint)

    def close(self) -> None:
        self._file.close()

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError) as error:
            what = "the inbox of messages cannot be read or written"
            hint = "Check the disk and its free space, then repeat the command: no message is entered twice"
            raise StorageFailed(what, where=str(self.path), why=str(error), hint=hint) from error

    def _run(self, sql: str, *values: object) -> list[Any]:
        with self._errors():
            return self._file.execute(sql, values).fetchall()

    def _select(self, condition: str, *values: object) -> list[Message]:
        return [Message(*row) for row in self._run(f"{_SELECT} WHERE {condition}", *values)]

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._errors(), self._file:
            self._file.execute("BEGIN IMMEDIATE")
            yield

    @contextmanager
    def deferred_commits(self) -> Iterator[None]:
        """Let the ``mark_`` methods wait for ``commit`` or the block's end. A lookup that they affect commits first."""
        self._deferring += 1
        try:
            yield
        finally:
            self._deferring -= 1
            self.commit()

    def commit(self) -> None:
        """Make the pending changes durable, all or none."""
        pending, self._pending, self._pending_keys = self._pending, [], set()
        if pending:
            with self._transaction():
                for sql, values in pending:
                    self._file.execute(sql, values)

    def _change(self, message: Message, keys: tuple[str | bytes, ...], sql: str, *values: object) -> None:
        """Update a message as it was read. ``keys`` are its new TxId and instruction."""
        self._pending.append((sql, values))
        self._pending_keys.update((message.number, message.tx_id, message.instruction, *keys))
        if not self._deferring:
            self.commit()

    def _commit_if_pending(self, key: int | str | bytes) -> None:
        if key in self._pending_keys:
            self.commit()

    def receive(self, body: bytes, source: str, sender: str = "", account: bytes = b"") -> Message:
        """Store one message like ``receive_all``, and return it."""
        [number] = self.receive_all([(body, source)], sender, account)
        return self.get(number)

    def receive_all(self, messages: Iterable[tuple[bytes, str]], sender: str = "", account: bytes = b"") -> list[int]:
        """Store messages, each given with its source, and return their numbers. An identical one keeps its number.

        An oversized message is truncated to one byte above the limit, so that it is still recognised as too long.
        Raises InvalidInput ``queue_full``; the messages before that one are stored.
        """
        numbers, remaining = list[int](), iter(messages)
        while page := list(islice(remaining, _RECEIVED_PER_COMMIT)):
            stored = self._store(page, sender, account)
            if len(stored) < len(page):
                why, hint = f"{MAX_OPEN:,} messages are open", "Retry or dismiss some: p2pledger message queue"
                raise InvalidInput(f"{page[len(stored)][1]} was not accepted", why=why, hint=hint, code="queue_full")
            numbers += stored
        return numbers

    def _store(self, page: list[tuple[bytes, str]], sender: str, account: bytes) -> list[int]:
        """Store messages in one commit until the queue is full, and return their numbers."""
        insert = "INSERT INTO messages (received_ms, source, sender, account, digest, body) VALUES (?, ?, ?, ?, ?, ?)"
        numbers = []
        with self._transaction():
            [(open_count,)] = self._run("SELECT count(*) FROM messages WHERE status = 'open'")
            for whole, source in page:
                body = whole[: MAX_BYTES + 1]
                digest = sha256(body).digest()
                if same := self._run("SELECT number FROM messages WHERE digest = ? AND sender = ?", digest, sender):
                    numbers.append(same[0][0])
                elif open_count < MAX_OPEN:
                    values = _now_ms(), source, sender, account, digest, body
                    numbers.append(self._file.execute(insert, values).lastrowid)
                    open_count += 1
                else:
                    break
        return numbers

    def get(self, number: int) -> Message:
        """Return a message by its number. Raises InvalidInput ``unknown_message``."""
        [message] = self.get_all([number])
        return message

    def get_all(self, numbers: Sequence[int]) -> list[Message]:
        """Like ``get`` for the messages of a group, in one query."""
        for number in numbers:
            self._commit_if_pending(number)
        valid = [number for number in numbers if 0 < number < 2**63]
        found = {each.number: each for each in self._select(f"number IN ({', '.join('?' * len(valid))})", *valid)}
        for number in numbers:
            if number not in found:
                raise _unknown_message_error(number)
        return [found[number] for number in numbers]

    def body(self, number: int) -> bytes:
        """Return a message's bytes as they were received."""
        for (body,) in self._run("SELECT body FROM messages WHERE number = ?", number) if 0 < number < 2**63 else ():
            return bytes(body)
        raise _unknown_message_error(number)

    def messages(self, *, with_closed: bool = False) -> Iterator[Message]:
        """Return the open messages, or all, oldest first. A slow reader holds no lock."""
        self.commit()
        after, which = 0, "" if with_closed else "status = 'open' AND"
        while page := self._select(f"{which} number > ? ORDER BY number LIMIT 1000", after):
            yield from page
            after = page[-1].number

    def named(self, tx_id: str) -> list[Message]:
        """Return the messages with this TxId, oldest first."""
        self._commit_if_pending(tx_id)
        return self._select("tx_id = ? AND tx_id != '' ORDER BY number", tx_id)

    def origin_of(self, instruction: bytes) -> Message | None:
        """Return the message that became an instruction, or the last one that corrected it after a rejection."""
        self._commit_if_pending(instruction)
        order = "iif(note = ?, -number, number)"
        found = self._select(f"instruction = ? AND tx_id != '' ORDER BY {order} LIMIT 1", instruction, _CORRECTION)
        return next(iter(found), None)

    def mark_correction(self, message: Message) -> None:
        """Record that a message corrects a rejected side. This counts once the message has entered."""
        self._change(message, (), "UPDATE messages SET note = ? WHERE number = ?", _CORRECTION, message.number)

    def mark_sent(self, message: Message, tx_id: str) -> None:
        """Record that a message is about to be submitted. Call ``commit`` before that."""
        sql = (
            "UPDATE messages SET status = 'open', code = '', tx_id = ?, changed_ms = ?, instruction = x'', "
            "reason = ? WHERE number = ?"
        )
        self._change(message, (tx_id,), sql, tx_id, _now_ms(), _SENT, message.number)

    def mark_entered(self, message: Message, tx_id: str, account: bytes, instruction: bytes) -> None:
        """Record that a message is on the ledger."""
        sql = (
            "UPDATE messages SET status = 'entered', code = '', reason = '', attempts = attempts + 1, changed_ms = ?, "
            "tx_id = ?, account = iif(sender = '', ?, account), instruction = ? WHERE number = ?"
        )
        self._change(message, (tx_id, instruction), sql, _now_ms(), tx_id, account, instruction, message.number)

    def mark_replaced(self, by: Message, tx_id: str) -> None:
        """Close the earlier rejected messages of the same account and TxId, which an entered one corrects."""
        sql = (
            "UPDATE messages INDEXED BY by_tx_id SET status = 'replaced', changed_ms = ?1, note = ?2 "
            "WHERE tx_id = ?3 AND number < ?4 AND status = 'open' AND code != '' "
            "AND account = (SELECT account FROM messages WHERE number = ?4)"
        )
        self._change(by, (tx_id,), sql, _now_ms(), f"by message {by.number}", tx_id, by.number)

    def mark_failed(self, message: Message, tx_id: str, account: bytes, code: str, reason: str) -> None:
        """Record why a message failed, and keep it in the exceptions queue or return it there."""
        sql = (
            "UPDATE messages SET status = 'open', code = ?, reason = ?, attempts = attempts + 1, changed_ms = ?, "
            "tx_id = ?, account = iif(sender = '', ?, account), instruction = x'' WHERE number = ?"
        )
        self._change(message, (tx_id,), sql, code, reason[:_MAX_REASON], _now_ms(), tx_id, account, message.number)

    def dismiss(self, number: int, note: str) -> Message:
        """Remove an open message from the queue, but keep it stored. Raises InvalidInput ``not_open`` for any other."""
        sql = "UPDATE messages SET status = 'dismissed', note = ?, changed_ms = ? WHERE number = ? AND status = 'open'"
        values = note, _now_ms(), self.get(number).number
        with self._errors():
            is_dismissed = self._file.execute(sql, values).rowcount
        if not is_dismissed:
            raise InvalidInput(
                f"message {number} is not open", why=f"it was {self.get(number).status}", code="not_open"
            )
        return self.get(number)
