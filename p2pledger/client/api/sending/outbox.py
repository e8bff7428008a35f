"""Stores pending transactions, and outcomes by idempotency key, so that no request is signed twice.

Transactions are stored before they are sent: in memory, and optionally in a file that survives a crash. A caller may
give a transaction a *name* (an idempotency key) such as `T-17`. Repeating the name returns the transaction that was
signed under it, or its outcome.

Without a file, a key that the ledger enforces is kept only while its transaction is pending. It then joins a bounded
table of *finished* calls, which only tells the client what to ask the ledger.

The file is a sequence of entries, each its length in 4 bytes (big-endian) and the canonical bytes of

    [1, name or "", request, signed transaction]                                      it is going to be sent
    [2, id, height, time_ms, code, operation, rule, open_until]                       its outcome is known
    [3, height, valid_until]           the network was put back to this height: see ``roll_back``
    [4, id, first id, height, time_ms, objects joined by commas]                      it repeated an earlier success

where *request* is a digest of the call as the caller wrote it. Earlier releases stored another digest, and read none.
An entry that a crash has truncated was never sent.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from operator import attrgetter
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.api.outcomes import Outcome, created_record_id
from p2pledger.engine import system
from p2pledger.engine.forking import after_fork
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.idempotency import Once
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.validity import is_deadline
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.drafts import without_stamp
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation

_TRANSACTION_ENTRY: Final = 1
_OUTCOME_ENTRY: Final = 2
_ROLLBACK_ENTRY: Final = 3
_REPEAT_ENTRY: Final = 4
_FIELD_COUNTS: Final = {4: 4, 3: 3, 6: 6}
"""Maps the length of a file entry to its expected number of fields. Any other entry must be an outcome, with 8."""
_HEADER_BYTES: Final = 4
_ENTRY_LIMIT_BYTES: Final = 1_048_576
MAX_FINISHED_KEYS: Final = 4_096
_MAX_PAYERS_OF_KEY: Final = 8
_outcome_fields: Final = attrgetter("id", "height", "time_ms", "code", "operation", "rule", "open_until")


@dataclass(slots=True)
class OutboxEntry:
    """A signed transaction, with its idempotency key if it has one, and its outcome once that is known."""

    id: bytes
    signed: bytes
    name: str = ""
    digest: bytes = b""
    outcome: Outcome | None = None
    objects: tuple[str, ...] = ()
    """The identifiers of the records that the transaction's operations create."""
    is_urgent: bool = False
    """Whether a node lets the transaction overtake queued trades.

    It must then be submitted without other transactions.
    """
    request: bytes = b""
    """A digest of the call's arguments before names were resolved.

    It recognises a repeated call even if its names or durations now resolve differently.
    """
    is_sent: bool = True
    """False only if this client has signed the transaction and never submitted it."""
    is_enforced: bool = False
    """Whether the transaction carries its idempotency key, so that the ledger refuses a repeat."""
    once: Once | None = None
    """That key, as the transaction carries it."""
    payer: bytes = b""

    @property
    def has_left_key_unused(self) -> bool:
        """Whether the transaction was refused, and the ledger makes it safe to sign the call again."""
        return (
            self.is_enforced and self.outcome is not None and self.outcome.code not in (Reason.OK, Reason.ALREADY_DONE)
        )

    @property
    def may_have_settled(self) -> bool:
        """Whether a repeat of the call shares this transaction's outcome."""
        outcome = self.outcome
        has_expired = outcome is not None and outcome.reason is Reason.EXPIRED and not outcome.open_until
        return not self.has_left_key_unused and not has_expired

    def is_of_call(self, digest: bytes, request: bytes) -> bool:
        """Return whether the transaction was signed for these operations, or for this request."""
        return self.digest == digest or self.request == request != b""

    @classmethod
    def from_signed(cls, signed: bytes, name: str = "") -> OutboxEntry:
        """Build a record by decoding a signed transaction. The digest is computed only if it has an idempotency key."""
        known = SignedTransaction.decode(signed, limit_bytes=len(signed))
        operations = known.transaction.operations
        digest = digest_of(without_stamp(operations)) if name else b""
        entry = cls.from_decoded(known.id, signed, operations, name, digest)
        entry.is_enforced = bool(name and known.transaction.once)
        entry.once, entry.payer = known.transaction.once, known.transaction.fee_payer
        return entry

    @classmethod
    def from_decoded(
        cls, identifier: bytes, signed: bytes, operations: Sequence[Operation], name: str, digest: bytes
    ) -> OutboxEntry:
        """Like ``from_signed``, for a transaction whose operations are already decoded."""
        is_urgent = all(operation.is_urgent for operation in operations)
        return cls(identifier, signed, name, digest, None, tuple(map(created_record_id, operations)), is_urgent)

    def add_created_ids(self, outcome: Outcome) -> Outcome:
        """Add the created identifiers, which a node does not report, to a successful outcome."""
        return (
            replace(outcome, objects=self.objects) if self.objects and outcome.ok and not outcome.is_repeat else outcome
        )


@dataclass(slots=True)
class _GroupCommit:
    """The entries of concurrent calls, which share one write and one sync."""

    entries: list[bytes] = field(default_factory=list)
    outcomes: list[bytes] = field(default_factory=list)
    """The outcome entries of this write, which are kept for the next write if this one fails."""
    is_durable: bool = False
    done: trio.Event = field(default_factory=trio.Event)
    error: OSError | None = None


class Outbox:
    """The signed transactions of a client, in memory and optionally in a file.

    Raises InvalidInput ``outbox_in_use`` if another process holds the file, or BadConfiguration if it is invalid.
    """

    def __init__(self, path: Path | None = None) -> None:
        self._by_id: dict[bytes, OutboxEntry] = {}
        self._by_idempotency_key: dict[str, OutboxEntry] = {}
        self._finished: BoundedMap[str, list[OutboxEntry]] = BoundedMap(limit=MAX_FINISHED_KEYS)
        self._path = path
        self._end_offset = 0
        """The size of the file in bytes."""
        self._write_lock = trio.Lock()
        self._next_write: _GroupCommit | None = None
        self._unwritten_entries: list[bytes] = []
        """The outcomes whose write failed.

        They are written before the next entry, so that a restart does not resend a refused transaction in addition to
        its replacement.
        """
        self._stores_in_progress = 0
        """The number of running ``store`` calls, whose transactions may be in the file but are not in
        ``_by_id`` yet.
        """
        self._file = -1 if path is None else self._open_file(path)
        after_fork(self, Outbox.close)

    @property
    def has_file(self) -> bool:
        return self._path is not None

    def _open_file(self, path: Path) -> int:
        """Open and lock the file, load its entries, and truncate an incomplete last one. Return the descriptor."""
        file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            self._end_offset = self._read(file)
            if os.fstat(file).st_size > self._end_offset:  # The file's time dates an interrupted command.
                os.ftruncate(file, self._end_offset)
        except BlockingIOError:
            os.close(file)
            hint = "Give each connection its own outbox"
            raise InvalidInput(
                "this outbox is already in use", where=str(path), hint=hint, code="outbox_in_use"
            ) from None
        except PeerFault as fault:
            os.close(file)
            raise BadConfiguration(
                "this file is not an outbox", where=str(path), why=str(fault), code="bad_outbox"
            ) from None
        return file

    def _read(self, file: int) -> int:
        """Load the entries, and return their total size in bytes."""
        whole_bytes = 0
        with open(file, "rb", closefd=False) as entries:
            while len(header := entries.read(_HEADER_BYTES)) == _HEADER_BYTES:
                size_bytes = int.from_bytes(header, "big")
                if size_bytes > _ENTRY_LIMIT_BYTES:
                    raise PeerFault(
                        f"the entry at byte {whole_bytes} states an invalid size of {size_bytes} bytes",
                        code="too_large",
                    )
                if len(entry := entries.read(size_bytes)) < size_bytes:
                    break
                self._replay_entry(decode(entry, limit_bytes=size_bytes, what="entry"))
                whole_bytes += _HEADER_BYTES + size_bytes
        return whole_bytes

    def _replay_entry(self, entry: Value) -> None:
        count = len(entry) if type(entry) is tuple else 0
        fields = Fields(entry, what="entry", count=_FIELD_COUNTS.get(count, 8))
        kind = fields.integer("kind", least=_TRANSACTION_ENTRY, most=_REPEAT_ENTRY)
        if kind == _ROLLBACK_ENTRY:
            self._roll_back(fields.integer("height"), fields.integer("valid_until"))
        elif kind == _TRANSACTION_ENTRY:
            name, request, signed = fields.text("name"), fields.binary("request"), fields.binary("signed")
            self._add(replace(OutboxEntry.from_signed(signed, name), request=request))
        elif kind == _REPEAT_ENTRY:
            identifier, first = fields.binary("id", 32), fields.binary("first", 32)
            height, time_ms, objects = fields.integer("height"), fields.integer("time_ms"), fields.text("objects")
            self._record_outcome(
                Outcome(first, height, time_ms, 0, 0, objects=tuple(objects.split(",")), is_repeat=True), identifier
            )
        else:
            identifier, height, time_ms = fields.binary("id", 32), fields.integer("height"), fields.integer("time_ms")
            code, operation, rule = fields.integer("code"), fields.integer("operation"), fields.text("rule")
            self._record_outcome(
                Outcome(identifier, height, time_ms, code, operation, rule, fields.integer("open_until"))
            )

    def _add(self, kept: OutboxEntry) -> None:
        self._by_id[kept.id] = kept
        if kept.name:
            self._by_idempotency_key[kept.name] = kept

    def _record_outcome(self, outcome: Outcome, identifier: bytes = b"") -> None:
        kept = self._by_id.pop(identifier or outcome.id, None)
        if kept is not None:
            kept.outcome, kept.signed = kept.add_created_ids(outcome), b""
            if kept.is_enforced and not self.has_file and self.find_by_key(kept.name) is kept:
                del self._by_idempotency_key[kept.name]
                others = [each for each in self.find_finished(kept.name) if each.payer != kept.payer]
                self._finished.put_newest(kept.name, [*others, kept][-_MAX_PAYERS_OF_KEY:])

    @property
    def transactions(self) -> Mapping[bytes, bytes]:
        """The signed bytes, by id, of the transactions without a known outcome."""
        return {kept.id: kept.signed for kept in list(self._by_id.values())}  # Other threads read it too.

    def find_by_key(self, name: str) -> OutboxEntry | None:
        """Return the transaction with this idempotency key."""
        return self._by_idempotency_key.get(name)

    def find_finished(self, name: str) -> Sequence[OutboxEntry]:
        """Return each payer's last finished call with this key. The ledger may no longer have them."""
        return self._finished.get(name, ())

    def is_enforced(self, identifier: bytes) -> bool:
        """Return whether a pending transaction carries the idempotency key of its call."""
        return identifier in self._by_id and self._by_id[identifier].is_enforced

    async def record_repeats(self, firsts: Mapping[bytes, Outcome]) -> None:
        """Like ``record_outcomes``, for the first outcomes of repeats, by the ids of the repeats."""
        for identifier, first in firsts.items():
            self._record_outcome(first, identifier)
        with suppress(P2PLedgerError):
            await self._write(
                [(_REPEAT_ENTRY, key, x.id, x.height, x.time_ms, ",".join(x.objects)) for key, x in firsts.items()],
                durable=False,
            )

    async def store(self, transactions: Iterable[OutboxEntry]) -> None:
        """Store transactions before they are sent. With a file, they are durable when this returns."""
        new = [kept for kept in transactions if kept.id not in self._by_id]
        if self._file >= 0:
            self._stores_in_progress += 1
            try:
                await self._write(
                    [(_TRANSACTION_ENTRY, kept.name, kept.request, kept.signed) for kept in new], durable=True
                )
            finally:
                self._stores_in_progress -= 1
        for kept in new:
            self._add(kept)

    async def record_outcomes(self, outcomes: Iterable[Outcome]) -> None:
        """Record outcomes. This neither waits for the disk nor fails with it: the next ``store`` makes them durable."""
        known = [outcome for outcome in outcomes if outcome.id in self._by_id]
        for outcome in known:
            self._record_outcome(outcome)
        if self._file < 0 or not known:
            return
        if self._by_id or self._by_idempotency_key or self._stores_in_progress:
            with suppress(P2PLedgerError):
                await self._write([(_OUTCOME_ENTRY, *_outcome_fields(outcome)) for outcome in known], durable=False)
        else:
            with trio.CancelScope(shield=True), suppress(OSError):  # A timeout must not hide an outcome that is known.
                async with self._write_lock:
                    if self._file >= 0 and not (self._by_id or self._by_idempotency_key or self._stores_in_progress):
                        os.ftruncate(self._file, 0)
                        self._end_offset = 0

    async def roll_back(self, height: int, valid_until: int) -> None:
        """Forget everything after ``height``, because the network was restored to that height.

        Transactions with an idempotency key that were signed earlier stay, since they may have settled. To recognise
        them, ``valid_until`` gives the last valid height of a transaction signed at ``height``. A deadline does not
        tell, so such a transaction stays unless the ledger knows its key, and would recognise a repeat.
        """
        self._roll_back(height, valid_until)
        await self._write([(_ROLLBACK_ENTRY, height, valid_until)], durable=True)

    def _roll_back(self, height: int, valid_until: int) -> None:
        def survives_rollback(kept: OutboxEntry) -> bool:
            if kept.outcome is not None:
                return 0 < kept.outcome.height <= height
            transaction = SignedTransaction.decode(kept.signed, limit_bytes=len(kept.signed)).transaction
            if is_deadline(transaction.valid_until):
                return transaction.once is None
            return transaction.valid_until < valid_until

        self._by_idempotency_key = {
            name: kept for name, kept in self._by_idempotency_key.items() if survives_rollback(kept)
        }
        for calls in self._finished.values():
            calls[:] = filter(survives_rollback, calls)
        self._by_id = {kept.id: kept for kept in self._by_idempotency_key.values() if kept.outcome is None}

    async def _write(self, entries: list[tuple[Value, ...]], *, durable: bool) -> None:
        """Append entries, shielded from cancellation so that the caller always knows what the file holds."""
        if self._file < 0 or not entries:
            return
        encoded, is_first = [encode(entry) for entry in entries], self._next_write is None
        shared = self._next_write = self._next_write or _GroupCommit()
        shared.entries += encoded
        shared.outcomes += () if durable else encoded
        shared.is_durable |= durable
        with trio.CancelScope(shield=True):
            if is_first:
                async with self._write_lock:
                    self._next_write = None
                    shared.entries[:0] = self._unwritten_entries
                    try:
                        await trio.to_thread.run_sync(self._append, shared)
                        self._unwritten_entries.clear()
                    except OSError as error:
                        shared.error = error
                        self._unwritten_entries += shared.outcomes
                    shared.done.set()
            await shared.done.wait()
        if shared.error is not None:
            why, where = os.strerror(shared.error.errno or 0), str(self._path)
            hint = "Nothing was sent"
            raise P2PLedgerError("the outbox cannot be written", where=where, why=why, hint=hint, code="outbox_failed")

    def _append(self, shared: _GroupCommit) -> None:
        data = b"".join([len(entry).to_bytes(_HEADER_BYTES, "big") + entry for entry in shared.entries])
        done = 0
        try:
            while done < len(data):
                done += os.pwrite(self._file, data[done:], self._end_offset + done)
            if shared.is_durable:
                system.sync_file(self._file)
        except OSError:
            os.ftruncate(self._file, self._end_offset)
            raise
        self._end_offset += len(data)

    def close(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            self._file = -1
