"""One mintette in one period, without I/O.

It votes for at most one spend of each note of its shard, and commits a payment of its shard once a quorum has voted for
every input. Each request adds at most one entry to its hash-chained log. A repeated request gets the earlier
signatures, and adds nothing. The log alone restores the mintette.

Only votes have a quota. Every commit needs the votes of honest mintettes, so they bound all logs, and no payer can stop
the commits of others.

The caller must make ``Answer.entry`` durable before it sends the reply or handles another request. A mintette that
forgot a vote could sign a conflicting one, and would be expelled.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from p2pledger import core
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.rscoin import COMMIT, NOTE_ID_BYTES, SEAL, VOTE, LogHead, shard_of
from p2pledger.services.rscoin.protocol import (
    CHUNK_BYTES,
    MAX_LOAD,
    MAX_REPLY_WEIGHT,
    MAX_STATEMENTS,
    NOTES_PER_PAGE,
    OPEN_LOAD,
    RESERVED_NOTES,
    Batch,
    LogEntry,
    Payment,
    Period,
    ProvenNote,
    Receipt,
    Refusal,
    Reply,
    SealedLog,
    Tally,
    authorised,
    decoded,
    encoded,
    genuine,
    owner_of,
    total_of,
)


class Answer(NamedTuple):
    """A reply, and the log entry to store before sending it. ``entry`` is empty if the log has not grown."""

    reply: Reply
    entry: bytes = b""


class Mintette:
    """A mintette's state. ``notes`` are its shard's opening notes, ascending. ``log`` is its log so far."""

    def __init__(self, keypair: Keypair, period: Period, notes: Sequence[bytes], log: Iterable[bytes] = ()) -> None:
        self.period, self.is_sealed = period, False
        self._keypair, self._shard = keypair, period.shard_by_key[keypair.public_key]
        self._opening, self._notes = notes, set(notes)
        self._spent: set[bytes] = set()
        self._batches: list[Batch] = []
        self._voted_in: dict[bytes, int] = {}
        self._committed_in: dict[bytes, int] = {}
        self._logged_votes: set[tuple[bytes, LogHead]] = set()
        self._log: list[bytes] = []
        self._log_bytes = self._load = 0
        self._logged_load = Counter[bytes]()
        for data in log:
            entry = decoded(LogEntry, data)
            self._apply(entry, data, [Payment.split(period.id, each) for each in entry.payments])

    def vote(self, requested: Sequence[bytes], receipts: Sequence[Receipt] = ()) -> Answer:
        """Vote for each payment on all of its inputs in this shard, or on none."""
        if refusal := self._closed():
            return Answer(Reply(refusal))
        payments = [Payment.split(self.period.id, data) for data in dict.fromkeys(requested)]
        if sum([len(each.inputs) for each in payments]) > MAX_STATEMENTS:
            return Answer(Reply(Refusal.MALFORMED))
        for receipt in receipts:
            self._learn(receipt)
        new = [each for each in payments if each.id not in self._voted_in]
        refused = dict.fromkeys([each.id for each in new], Refusal.BAD_PAYMENT)
        shards, taken, statements = len(self.period.roots), set[bytes](), list[bytes]()
        for payment in authorised(self.period.id, new):
            own = [note for note in payment.inputs if shard_of(note, shards) == self._shard]
            identifiers = [note[:NOTE_ID_BYTES] for note in own]  # A dishonest bank can give two notes one id.
            if not own:
                refused[payment.id] = Refusal.WRONG_SHARD
            elif not self._notes.issuperset(own):
                refused[payment.id] = Refusal.UNKNOWN_NOTE
            elif not taken.isdisjoint(identifiers) or self._has_voted_on(identifiers):
                refused[payment.id] = Refusal.DOUBLE_SPEND
            elif self._load >= OPEN_LOAD and not self._reserved.issuperset(own):
                refused[payment.id] = Refusal.PERIOD_FULL
            else:
                del refused[payment.id]
                taken.update(identifiers)
                statements += map(payment.vote_for, own)
        entry = self._append(statements) if statements else b""
        return Answer(self._reply(payments, self._voted_in, refused), entry)

    def commit(self, requested: Sequence[bytes], votes: Sequence[Batch]) -> Answer:
        """Commit each payment of this shard that has a quorum of votes for every input."""
        if refusal := self._closed():
            return Answer(Reply(refusal))
        payments = [Payment.split(self.period.id, data) for data in dict.fromkeys(requested)]
        votes = self._affordable(genuine(self.period, votes))
        tally, accepted, refused = Tally(self.period, votes), list[Payment](), dict[bytes, Refusal]()
        for payment in payments:
            if payment.id in self._committed_in:
                continue
            if not payment.is_well_formed:
                refused[payment.id] = Refusal.BAD_PAYMENT
            elif self.period.shard_of(payment.id) != self._shard:
                refused[payment.id] = Refusal.WRONG_SHARD
            elif not tally.has_votes(payment):
                refused[payment.id] = Refusal.NO_QUORUM
            else:
                accepted.append(payment)
        entry = b""
        if accepted:
            needed = {each.vote_for(note) for each in accepted for note in each.inputs}
            new = [each for each in votes if (each.key, each.head) not in self._logged_votes]
            support = [each for each in new if not needed.isdisjoint(each.statements)]
            entry = self._append([COMMIT + each.id for each in accepted], accepted, support)
        return Answer(self._reply(payments, self._committed_in, refused), entry)

    def seal(self, offset: int) -> Answer:
        """End the log, and return a part of its encoding."""
        entry = b"" if self.is_sealed else self._append([SEAL])
        return Answer(Reply(data=self._sealed[offset : offset + CHUNK_BYTES]), entry)

    def notes_of(self, owner: bytes, offset: int) -> Answer:
        """Return a page of the notes that a key had at the start of the period, with a byte each: 1 if it is spent."""
        indexes = self._by_owner.get(owner, [])[offset : offset + NOTES_PER_PAGE]
        notes = tuple([ProvenNote(self._opening[at], at, self._path(at)) for at in indexes])
        return Answer(Reply(notes=notes, data=bytes([each.note[:NOTE_ID_BYTES] in self._spent for each in notes])))

    def _learn(self, receipt: Receipt) -> None:
        """Accept a payment's outputs from its receipt, if this mintette missed the commit.

        Nothing is logged, since the shard's other three mintettes have logged the payment.
        """
        payment = Payment.split(self.period.id, receipt.payment)
        is_new = self.period.shard_of(payment.id) == self._shard and not self._notes.issuperset(payment.outputs)
        if is_new and receipt.proven(self.period):
            self._notes.update(payment.outputs)

    def _affordable(self, votes: list[Batch]) -> list[Batch]:
        """Drop repeated batches, and those beyond the load that an honest voter can sign in a period."""
        kept, loads = list[Batch](), self._logged_load.copy()
        for identity, batch in {(each.key, each.head): each for each in votes}.items():
            added = 0 if identity in self._logged_votes else batch.load
            if loads[batch.key] + added <= MAX_LOAD:
                loads[batch.key] += added
                kept.append(batch)
        return kept

    def _has_voted_on(self, identifiers: list[bytes]) -> bool:
        return not self._spent.isdisjoint(identifiers)

    @property
    def fullness(self) -> float:
        """The used fraction of the period's capacity. At 1 the mintette refuses payments."""
        return max(self._log_bytes / self.period.max_log_bytes, self._load / OPEN_LOAD)

    def _closed(self) -> Refusal | None:
        if self.is_sealed:
            return Refusal.SEALED
        return Refusal.PERIOD_FULL if self._log_bytes >= self.period.max_log_bytes else None

    def _reply(self, payments: list[Payment], signed_in: dict[bytes, int], refused: dict[bytes, Refusal]) -> Reply:
        """Build a reply from the signed batches that contain these payments, the newest first.

        Payments whose batch does not fit are refused as busy.
        """
        places = {each.id: signed_in[each.id] for each in payments if each.id in signed_in}
        batches, weight = dict[int, Batch](), 0
        for sequence in sorted(set(places.values()), reverse=True):
            if weight + self._batches[sequence].weight <= MAX_REPLY_WEIGHT:
                batches[sequence] = self._batches[sequence]
                weight += batches[sequence].weight
        refused |= {payment: Refusal.BUSY for payment, sequence in places.items() if sequence not in batches}
        return Reply(batches=tuple(batches.values()), refused=tuple(refused.items()))

    def _append(self, statements: list[bytes], payments: Sequence[Payment] = (), votes: Sequence[Batch] = ()) -> bytes:
        previous = self._batches[-1].head.digest if self._batches else ZERO_HASH
        root = core.merkle_root(statements)
        head = LogHead(self.period.id, len(self._batches), previous, root, len(statements), b"")
        head = replace(head, signature=self._keypair.sign(head.message))
        batch = Batch(self._keypair.public_key, head, tuple(statements))
        entry = LogEntry(batch, tuple([each.data for each in payments]), tuple(votes))
        self._apply(entry, data := encoded(entry), payments)
        return data

    def _apply(self, entry: LogEntry, data: bytes, payments: Sequence[Payment]) -> None:
        sequence, statements = entry.batch.head.sequence, entry.batch.statements
        self._batches.append(entry.batch)
        self._log.append(data)
        self._log_bytes += len(data)
        self._logged_votes.update([(each.key, each.head) for each in entry.votes])
        self.is_sealed = statements[0] == SEAL
        for batch in entry.votes:
            self._logged_load[batch.key] += batch.load
        if statements[0].startswith(VOTE):
            self._load += entry.batch.load
            for vote in statements:
                self._spent.add(vote[1:-32])
                self._voted_in[vote[-32:]] = sequence
        for payment in payments:
            self._committed_in[payment.id] = sequence
            self._notes.update(payment.outputs)

    @cached_property
    def _sealed(self) -> bytes:
        return encoded(SealedLog(tuple(self._log)))

    @cached_property
    def _reserved(self) -> set[bytes]:
        """The large opening notes, which can be spent even when the period is busy.

        There are at most RESERVED_NOTES.
        """
        total = max(1, total_of(self._opening))
        return {note for note in self._opening if total_of([note]) * RESERVED_NOTES >= total}

    @cached_property
    def _by_owner(self) -> dict[bytes, list[int]]:
        found: dict[bytes, list[int]] = {}
        for index, note in enumerate(self._opening):
            found.setdefault(owner_of(note), []).append(index)
        return found

    @cached_property
    def _levels(self) -> list[bytes]:
        """The opening notes' Merkle tree by level, cached because ``core.merkle_proof`` would hash it all again."""
        levels = [core.sha256_many([b"\0" + note for note in self._opening])]
        while len(level := levels[-1]) > 32:
            paired = len(level) - len(level) % 64
            levels.append(
                core.sha256_many([b"\1" + level[at : at + 64] for at in range(0, paired, 64)]) + level[paired:]
            )
        return levels

    def _path(self, index: int) -> tuple[bytes, ...]:
        starts = [((index >> height) ^ 1) * 32 for height in range(len(self._levels))]
        return tuple([level[at : at + 32] for level, at in zip(self._levels, starts, strict=True) if at < len(level)])


class CheatingMintette(Mintette):
    """A dishonest mintette that votes for every spend of a note, double spends included.

    For demonstrations and tests.
    """

    def _has_voted_on(self, identifiers: list[bytes]) -> bool:
        return False
