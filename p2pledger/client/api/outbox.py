"""Stores pending transactions, and outcomes by idempotency key, so that no request is signed twice.

Transactions are stored before they are sent: in memory, and optionally in a file that survives a crash. A caller may
give a transaction a *name* (an idempotency key) such as `T-17`. Repeating the name returns the transaction that was
signed under it, or its outcome.

The file is a sequence of entries, each its length in 4 bytes (big-endian) and the canonical bytes of

    [1, name or "", request, signed transaction]                                      it is going to be sent
    [2, id, height, time_ms, code, operation, rule, open_until]                       its outcome is known
    [3, height, valid_until]           the network was put back to this height: see ``go_back``

where *request* is a digest of the call as the caller wrote it. Earlier releases stored another digest, and read none.
An entry that a crash has truncated was never sent.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from hashlib import sha256
from operator import attrgetter
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.api.outcomes import Outcome, object_of
from p2pledger.engine import system
from p2pledger.primitives.chain.transactions import Operation, SignedTransaction
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.schema.forms import Salt

__all__ = ["Kept", "Outbox", "digest_of"]

_KEPT: Final = 1
_KNOWN: Final = 2
_BACK: Final = 3
_COUNTS: Final = {4: 4, 3: 3}
"""Maps the length of a file entry to its expected number of fields. Any other entry must be an outcome, with 8."""
_HEADER_BYTES: Final = 4
_ENTRY_LIMIT_BYTES: Final = 1_048_576
_outcome_fields: Final = attrgetter("id", "height", "time_ms", "code", "operation", "rule", "open_until")


@dataclass(slots=True)
class Kept:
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

    @classmethod
    def of(cls, signed: bytes, name: str = "") -> Kept:
        """Build a record by decoding a signed transaction. The digest is computed only if it has an idempotency key."""
        known = SignedTransaction.decode(signed, limit_bytes=len(signed))
        operations = known.transaction.operations
        digest = digest_of(operations) if name else b""
        return cls.made(known.id, signed, operations, name, digest)

    @classmethod
    def made(cls, identifier: bytes, signed: bytes, operations: Sequence[Operation], name: str, digest: bytes) -> Kept:
        """Like ``of``, for a transaction whose operations are already decoded."""
        is_urgent = all(operation.is_urgent for operation in operations)
        return cls(identifier, signed, name, digest, None, tuple(map(object_of, operations)), is_urgent)

    def completed(self, outcome: Outcome) -> Outcome:
        """Add the created identifiers, which a node does not report, to a successful outcome."""
        return replace(outcome, objects=self.objects) if self.objects and outcome.ok else outcome


@dataclass(slots=True)
class _Write:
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
        self._kept: dict[bytes, Kept] = {}
        self._named: dict[str, Kept] = {}
        self._path = path
        self._end = 0
        """The size of the file in bytes."""
        self._writing = trio.Lock()
        self._next_write: _Write | None = None
        self._unwritten: list[bytes] = []
        """The outcomes whose write failed.

        They are written before the next entry, so that a restart does not resend a refused transaction in addition to
        its replacement.
        """
        self._keeping = 0
        """The number of running ``keep`` calls, whose transactions may be in the file but are not in ``_kept`` yet."""
        self._file = -1 if path is None else self._opened(path)

    def _opened(self, path: Path) -> int:
        """Open and lock the file, load its entries, and truncate an incomplete last one. Return the descriptor."""
        file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            self._end = self._read(file)
            os.ftruncate(file, self._end)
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
                self._take(decode(entry, limit_bytes=size_bytes, what="entry"))
                whole_bytes += _HEADER_BYTES + size_bytes
        return whole_bytes

    def _take(self, entry: Value) -> None:
        count = len(entry) if type(entry) is tuple else 0
        fields = Fields(entry, what="entry", count=_COUNTS.get(count, 8))
        kind = fields.integer("kind", least=_KEPT, most=_BACK)
        if kind == _BACK:
            self._go_back(fields.integer("height"), fields.integer("valid_until"))
        elif kind == _KEPT:
            name, request, signed = fields.text("name"), fields.binary("request"), fields.binary("signed")
            self._add(replace(Kept.of(signed, name), request=request))
        else:
            identifier, height, time_ms = fields.binary("id", 32), fields.integer("height"), fields.integer("time_ms")
            code, operation, rule = fields.integer("code"), fields.integer("operation"), fields.text("rule")
            self._settle(Outcome(identifier, height, time_ms, code, operation, rule, fields.integer("open_until")))

    def _add(self, kept: Kept) -> None:
        self._kept[kept.id] = kept
        if kept.name:
            self._named[kept.name] = kept

    def _settle(self, outcome: Outcome) -> None:
        kept = self._kept.pop(outcome.id, None)
        if kept is not None:
            kept.outcome, kept.signed = kept.completed(outcome), b""

    @property
    def transactions(self) -> Mapping[bytes, bytes]:
        """The signed bytes, by id, of the transactions without a known outcome."""
        return {kept.id: kept.signed for kept in list(self._kept.values())}  # Other threads read it too.

    def named(self, name: str) -> Kept | None:
        """Return the transaction with this idempotency key."""
        return self._named.get(name)

    async def keep(self, transactions: Iterable[Kept]) -> None:
        """Store transactions before they are sent. With a file, they are durable when this returns."""
        new = [kept for kept in transactions if kept.id not in self._kept]
        self._keeping += 1
        try:
            await self._write([(_KEPT, kept.name, kept.request, kept.signed) for kept in new], durable=True)
        finally:
            self._keeping -= 1
        for kept in new:
            self._add(kept)

    async def settle(self, outcomes: Iterable[Outcome]) -> None:
        """Record outcomes. This neither waits for the disk nor fails with it: the next ``keep`` makes them durable."""
        known = [outcome for outcome in outcomes if outcome.id in self._kept]
        for outcome in known:
            self._settle(outcome)
        if self._file < 0 or not known:
            return
        if self._kept or self._named or self._keeping:
            with suppress(P2PLedgerError):
                await self._write([(_KNOWN, *_outcome_fields(outcome)) for outcome in known], durable=False)
        else:
            with trio.CancelScope(shield=True), suppress(OSError):  # A timeout must not hide an outcome that is known.
                async with self._writing:
                    if self._file >= 0 and not (self._kept or self._named or self._keeping):
                        os.ftruncate(self._file, 0)
                        self._end = 0

    async def go_back(self, height: int, valid_until: int) -> None:
        """Forget everything after ``height``, because the network was restored to that height.

        Transactions with an idempotency key that were signed earlier stay, since they may have settled. To recognise
        them, ``valid_until`` gives the last valid height of a transaction signed at ``height``.
        """
        self._go_back(height, valid_until)
        await self._write([(_BACK, height, valid_until)], durable=True)

    def _go_back(self, height: int, valid_until: int) -> None:
        def stays(kept: Kept) -> bool:
            if kept.outcome is not None:
                return 0 < kept.outcome.height <= height
            transaction = SignedTransaction.decode(kept.signed, limit_bytes=len(kept.signed)).transaction
            return transaction.valid_until < valid_until

        self._named = {name: kept for name, kept in self._named.items() if stays(kept)}
        self._kept = {kept.id: kept for kept in self._named.values() if kept.outcome is None}

    async def _write(self, entries: list[tuple[Value, ...]], *, durable: bool) -> None:
        """Append entries, shielded from cancellation so that the caller always knows what the file holds."""
        if self._file < 0 or not entries:
            return
        encoded, is_first = [encode(entry) for entry in entries], self._next_write is None
        shared = self._next_write = self._next_write or _Write()
        shared.entries += encoded
        shared.outcomes += () if durable else encoded
        shared.is_durable |= durable
        with trio.CancelScope(shield=True):
            if is_first:
                async with self._writing:
                    self._next_write = None
                    shared.entries[:0] = self._unwritten
                    try:
                        await trio.to_thread.run_sync(self._append, shared)
                        self._unwritten.clear()
                    except OSError as error:
                        shared.error = error
                        self._unwritten += shared.outcomes
                    shared.done.set()
            await shared.done.wait()
        if shared.error is not None:
            why, where = os.strerror(shared.error.errno or 0), str(self._path)
            hint = "Nothing was sent"
            raise P2PLedgerError("the outbox cannot be written", where=where, why=why, hint=hint, code="outbox_failed")

    def _append(self, shared: _Write) -> None:
        data = b"".join([len(entry).to_bytes(_HEADER_BYTES, "big") + entry for entry in shared.entries])
        done = 0
        try:
            while done < len(data):
                done += os.pwrite(self._file, data[done:], self._end + done)
            if shared.is_durable:
                system.sync_file(self._file)
        except OSError:
            os.ftruncate(self._file, self._end)
            raise
        self._end += len(data)

    def close(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            self._file = -1


def digest_of(operations: Iterable[Operation]) -> bytes:
    """Return a digest of operations that ignores their salts."""
    return sha256(encode([*map(_unsalted, operations)])).digest()


def _unsalted(operation: Operation) -> tuple[Value, ...]:
    """Return an operation's values without its salt, which differs each time that the same request is made."""
    code, *values = operation.values()
    named = zip(operation.form, values, strict=False)  # Fields of later rules are left out where they are empty.
    return code, *[b"" if isinstance(part, Salt) else value for part, value in named]
