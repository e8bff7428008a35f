"""The values that mintettes, wallets and the bank exchange (docs/reference/protocol/rscoin.md).

A mintette signs once for each request: the Merkle root of all its statements. Notes and statements stay bytes, so
checking a quorum for many payments is one signature for each mintette and a few operations on sets.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from typing import Annotated, Any, Final, NamedTuple, cast

from p2pledger import core
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.hashing import ZERO_HASH, tagged_hash
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.rscoin import (
    COMMIT,
    NOTE_BYTES,
    NOTE_ID_BYTES,
    QUORUM,
    SHARD_SIZE,
    VOTE,
    LogHead,
    MerklePath,
    MintetteAddress,
    Mintettes,
    Note,
    NoteRoot,
    NoteRoots,
    Testimony,
    shard_of,
)
from p2pledger.primitives.schema.field_types import Digest, PublicKey
from p2pledger.primitives.schema.schemas import reader_of, schema_of, values_of, within

MAX_INPUTS: Final = 16
MAX_OUTPUTS: Final = 8
MAX_STATEMENTS: Final = 256
"""The maximum number of inputs, and so of payments, in one request."""
MAX_REPLY_WEIGHT: Final = 320
"""The maximum total ``Batch.weight`` of one reply. It lets the replies of all mintettes fit into one commit request."""
VOTE_BYTES: Final = len(VOTE) + NOTE_ID_BYTES + 32
"""The length of a vote, which is the longest statement of an honest mintette."""
OPEN_LOAD: Final = 140_000
"""The vote load (``Batch.load``) up to which a mintette votes on any note."""
RESERVED_NOTES: Final = 16_384
"""The divisor that decides which notes stay spendable beyond ``OPEN_LOAD``.

A mintette then votes only on opening notes worth at least its shard's money divided by this number.
"""
MAX_LOAD: Final = OPEN_LOAD + MAX_STATEMENTS + 2 * RESERVED_NOTES
MAX_LOG_BYTES: Final = 256 * 2**20
"""The maximum bytes that one shard's votes, up to ``MAX_LOAD``, can add to a log.

A log's limit is this times the number of shards, since all payments may be committed in the same shard.
"""
CHUNK_BYTES: Final = 2**19
NOTES_PER_PAGE: Final = 256

_PERIOD_TAG: Final = b"p2pl.np1"
_PAYMENT_TAG: Final = b"p2pl.ny1"
_PAYMENT_SIGN_TAG: Final = b"p2pl.nz1"
_OUTPUT_BYTES: Final = NOTE_BYTES - NOTE_ID_BYTES
_OWNER: Final = slice(NOTE_ID_BYTES, NOTE_ID_BYTES + 32)
_AMOUNT: Final = slice(_OWNER.stop, _OWNER.stop + 8)


class RscoinFailed(P2PLedgerError):
    """A request to the mintettes or the ledger failed. The code says why."""

    code = "rscoin_failed"


class Refusal(StrEnum):
    """Why a mintette refuses a request, or one payment in it."""

    MALFORMED = "malformed"
    NOT_THE_BANK = "not_the_bank"
    WRONG_PERIOD = "wrong_period"
    NOTES_NEEDED = "notes_needed"
    SEALED = "sealed"
    PERIOD_FULL = "period_full"
    BAD_PAYMENT = "bad_payment"
    WRONG_SHARD = "wrong_shard"
    UNKNOWN_NOTE = "unknown_note"
    DOUBLE_SPEND = "double_spend"
    NO_QUORUM = "no_quorum"
    BUSY = "busy"


def encoded(record: Any) -> bytes:
    return encode(values_of(schema_of(type(record)), record))


def decoded[T](kind: type[T], data: bytes) -> T:
    """Return the record of untrusted bytes. Raises PeerFault unless they match its schema."""
    what = kind.__name__.lower()
    values = decode(data, limit_bytes=len(data), what=what)
    return cast("T", reader_of(kind)(Fields(values, what=what, count=len(schema_of(kind)))))


def owner_of(note: bytes) -> bytes:
    return note[_OWNER]


def total_of(notes: Iterable[bytes]) -> int:
    return sum([int.from_bytes(note[_AMOUNT], "big") for note in notes])


def note_of(note: bytes) -> Note:
    return Note.decode_all(note)[0]


def split_notes(data: bytes) -> list[bytes]:
    return [data[at : at + NOTE_BYTES] for at in range(0, len(data), NOTE_BYTES)]


def by_shard(notes: Iterable[bytes], shards: int) -> list[list[bytes]]:
    """Return each shard's notes in ascending order."""
    parts: list[list[bytes]] = [[] for _ in range(shards)]
    for note in sorted(notes):
        parts[shard_of(note, shards)].append(note)
    return parts


def root_of(notes: Sequence[bytes]) -> NoteRoot:
    return NoteRoot(core.merkle_root(notes), len(notes))


@dataclass(frozen=True)
class Period:
    """The terms of a period, as the ledger has them. Every signature of a payer or a mintette covers their ``id``."""

    scheme: Digest
    number: int
    mintettes: Mintettes
    roots: NoteRoots

    @cached_property
    def id(self) -> bytes:
        return tagged_hash(_PERIOD_TAG, encoded(self))

    @cached_property
    def shard_by_key(self) -> dict[bytes, int]:
        return {each.key: at // SHARD_SIZE for at, each in enumerate(self.mintettes)}

    def shard_of(self, identifier: bytes) -> int:
        return shard_of(identifier, len(self.roots))

    @property
    def max_log_bytes(self) -> int:
        return MAX_LOG_BYTES * len(self.roots)

    def members(self, shard: int) -> tuple[MintetteAddress, ...]:
        return self.mintettes[shard * SHARD_SIZE : (shard + 1) * SHARD_SIZE]


class Output(NamedTuple):
    """A note that a payment is to create."""

    owner: bytes
    amount: int
    account: bytes = ZERO_HASH


class Payment(NamedTuple):
    """Spends notes of one owner, and creates notes of the same total.

    ``data`` is the signature (64), the number of inputs (1), the input notes, and the outputs without their ids. The
    ``id`` covers the signature too, so a quorum of votes vouches for it.
    """

    data: bytes
    id: bytes
    inputs: list[bytes]
    outputs: list[bytes]

    @classmethod
    def signed(cls, period: bytes, keypair: Keypair, inputs: Sequence[bytes], outputs: Sequence[Output]) -> Payment:
        created = [Note(b"", *each).encode()[NOTE_ID_BYTES:] for each in outputs]
        body = b"".join([bytes([len(inputs)]), *inputs, *created])
        return cls.split(period, keypair.sign(_PAYMENT_SIGN_TAG + period + body) + body)

    @classmethod
    def split(cls, period: bytes, data: bytes) -> Payment:
        """Split any bytes into the parts of a payment. Check the result with ``is_well_formed``."""
        identifier, end = payment_id(period, data), 65 + NOTE_BYTES * sum(data[64:65])
        starts = range(end, len(data), _OUTPUT_BYTES)[: MAX_OUTPUTS + 1]
        outputs = [identifier + bytes([index]) + data[at : at + _OUTPUT_BYTES] for index, at in enumerate(starts)]
        return cls(data, identifier, split_notes(data[65:end]), outputs)

    @property
    def is_well_formed(self) -> bool:
        inputs, outputs = self.inputs, self.outputs
        if not (0 < len(inputs) <= MAX_INPUTS and 0 < len(outputs) <= MAX_OUTPUTS and len(outputs[-1]) == NOTE_BYTES):
            return False
        owner, amounts = inputs[0][_OWNER], [int.from_bytes(note[_AMOUNT], "big") for note in outputs]
        own = {note[:NOTE_ID_BYTES] for note in inputs if note[_OWNER] == owner and note.endswith(ZERO_HASH)}
        return len(own) == len(inputs) and all(amounts) and sum(amounts) == total_of(inputs)

    def vote_for(self, note: bytes) -> bytes:
        return VOTE + note[:NOTE_ID_BYTES] + self.id


def payment_id(period: bytes, data: bytes) -> bytes:
    return tagged_hash(_PAYMENT_TAG, period + data)


def authorised(period: bytes, payments: Sequence[Payment]) -> list[Payment]:
    """Return the well-formed payments that the owner of their inputs has signed, verified as one batch."""
    payments = [each for each in payments if each.is_well_formed]
    keys = b"".join([each.inputs[0][_OWNER] for each in payments])
    signatures, prefix = b"".join([each.data[:64] for each in payments]), _PAYMENT_SIGN_TAG + period
    flags = core.verify_batch(keys, signatures, [prefix + each.data[64:] for each in payments])
    return [each for each, is_valid in zip(payments, flags, strict=True) if is_valid]


@dataclass(frozen=True, slots=True)
class Batch:
    """The statements of one entry of a mintette's log, under one signature."""

    key: PublicKey
    head: LogHead
    statements: Annotated[tuple[Annotated[bytes, within(1, 128)], ...], within(1, MAX_STATEMENTS)]

    @property
    def weight(self) -> int:
        """The batch's size for the limit of a reply: its number of statements, plus 4."""
        return len(self.statements) + 4

    @property
    def load(self) -> int:
        """A measure of how much a batch of votes can grow a log: one unit per vote, plus one for the batch's head."""
        return len(self.statements) + 1

    def testimony(self, statement: bytes) -> Testimony:
        index = self.statements.index(statement)
        return Testimony(self.head, statement, index, tuple(core.merkle_proof(self.statements, index)))


def genuine(period: Period, batches: Iterable[Batch]) -> list[Batch]:
    """Return the batches that a mintette of the period has signed for it."""
    batches = [
        each
        for each in batches
        if each.key in period.shard_by_key
        and (each.head.period, each.head.count) == (period.id, len(each.statements))
        and max(map(len, each.statements)) <= VOTE_BYTES
        and each.head.root == core.merkle_root(each.statements)
    ]
    keys, signatures = b"".join([each.key for each in batches]), b"".join([each.head.signature for each in batches])
    flags = core.verify_batch(keys, signatures, [each.head.message for each in batches])
    return [each for each, is_valid in zip(batches, flags, strict=True) if is_valid]


class Tally:
    """Counts the distinct mintettes of each shard that have made a statement. It takes only ``genuine`` batches."""

    def __init__(self, period: Period, batches: Iterable[Batch] = ()) -> None:
        self._period = period
        self._made: dict[bytes, set[bytes]] = {}
        self._counts = [Counter[bytes]() for _ in period.roots]
        for batch in batches:
            self.add(batch)

    def add(self, batch: Batch) -> None:
        made = self._made.setdefault(batch.key, set())
        new = set(batch.statements) - made
        made |= new
        self._counts[self._period.shard_by_key[batch.key]].update(new)

    def has_votes(self, payment: Payment) -> bool:
        """Return whether a quorum of each input's shard has voted for the payment."""
        counts, shards = self._counts, len(self._counts)
        return all(counts[shard_of(note, shards)][payment.vote_for(note)] >= QUORUM for note in payment.inputs)

    def commits(self, payment: Payment) -> int:
        return self._counts[self._period.shard_of(payment.id)][COMMIT + payment.id]


@dataclass(frozen=True, slots=True)
class Receipt:
    """A payment, and the commits of a quorum of its shard with their keys."""

    period: Digest
    payment: bytes
    commits: Annotated[tuple[tuple[PublicKey, Testimony], ...], within(QUORUM, SHARD_SIZE)]

    def proven(self, period: Period) -> Payment | None:
        """Return the payment if this is a valid receipt of the period."""
        payment = Payment.split(period.id, self.payment)
        members, commit = {each.key for each in period.members(period.shard_of(payment.id))}, COMMIT + payment.id
        signers = {
            key
            for key, stated in self.commits
            if key in members
            and (stated.head.period, stated.statement) == (period.id, commit)
            and stated.is_signed_by(key)
        }
        is_valid = self.period == period.id and len(signers) >= QUORUM and authorised(period.id, [payment])
        return payment if is_valid else None


@dataclass(frozen=True, slots=True)
class LogEntry:
    """A mintette's batch. For commits it has the payments, and the votes that no earlier entry has."""

    batch: Batch
    payments: tuple[bytes, ...] = ()
    votes: tuple[Batch, ...] = ()


@dataclass(frozen=True, slots=True)
class SealedLog:
    """The encoded entries of a log."""

    entries: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ProvenNote:
    """A note at the start of a period, with its path to its shard's root."""

    note: Annotated[bytes, within(NOTE_BYTES, NOTE_BYTES)]
    index: int
    path: MerklePath


class Verb(StrEnum):
    VOTE = "vote"
    COMMIT = "commit"
    NOTES = "notes"
    """Request a page of the caller's notes at the start of the period, from ``offset`` on."""
    LOAD = "load"
    """Upload a part of the next period's notes. Only the bank may send this."""
    OPEN = "open"
    """Open the next period, whose terms are in ``data``. Only the bank may send this."""
    SEAL = "seal"
    """Seal the log, and return its bytes from ``offset`` on. Only the bank may send this."""


@dataclass(frozen=True, slots=True)
class Request:
    verb: Verb
    period: Digest
    payments: Annotated[tuple[bytes, ...], within(0, MAX_STATEMENTS)] = ()
    votes: tuple[Batch, ...] = ()
    offset: int = 0
    data: bytes = b""
    receipts: Annotated[tuple[Receipt, ...], within(0, MAX_INPUTS)] = ()
    """In a request to vote, the receipts of the payments that created the inputs."""


@dataclass(frozen=True, slots=True)
class Reply:
    """A mintette's reply. ``refusal`` concerns the whole request, and ``refused`` single payments by id."""

    refusal: Refusal | None = None
    batches: tuple[Batch, ...] = ()
    refused: Annotated[tuple[tuple[Digest, Refusal], ...], within(0, MAX_STATEMENTS)] = ()
    notes: Annotated[tuple[ProvenNote, ...], within(0, NOTES_PER_PAGE)] = ()
    data: bytes = b""
