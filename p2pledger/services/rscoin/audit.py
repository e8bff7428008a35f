"""The bank's audit of a period: from the sealed logs to the notes at its end, and to evidence against cheats. No I/O.

A payment counts if any one log has committed it, and the logs hold a quorum of votes for each of its inputs. With at
most one cheat in a shard:

* a receipt has two honest commits, so any three logs of the shard have its payment, with the votes;
* two quorums share an honest voter, so no two counted payments spend the same note;
* an honest voter has committed the payment that made the note, so that payment counts too.

The audit still trusts no vote: it checks every signature and sum, and replays the payments from the opening notes. A
second spend of a note, which takes two cheats, is honoured while the bank's cover lasts. Otherwise it is void, with
the payments that depend on it. Either way the notes equal the opening total plus the cover that was used.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.rscoin import COMMIT, NOTE_ID_BYTES, QUORUM, SEAL, VOTE, Testimony, offence_of
from p2pledger.services.rscoin.protocol import (
    Batch,
    LogEntry,
    Payment,
    Period,
    Receipt,
    SealedLog,
    Tally,
    authorised,
    decoded,
    genuine,
    payment_id,
    total_of,
)


@dataclass(frozen=True, slots=True)
class Evidence:
    mintette: bytes
    offence: str
    first: Testimony
    second: Testimony


@dataclass(frozen=True, slots=True)
class Audit:
    """The result of auditing a period.

    ``silent`` are the mintettes without a complete sealed log. ``short`` are the shards in which so many are silent
    that a payment with a receipt may be missing. ``void`` are the ids of the committed payments that do not count.
    """

    notes: frozenset[bytes]
    payments: int
    void: tuple[bytes, ...]
    covered: int
    evidence: tuple[Evidence, ...]
    silent: tuple[bytes, ...]
    short: tuple[int, ...]


def audit(
    period: Period,
    notes: Iterable[bytes],
    logs: Mapping[bytes, bytes],
    receipts: Sequence[Receipt] = (),
    cover: int = 0,
) -> Audit:
    """Audit the logs, by mintette, of a period that began with these notes. Valid ``receipts`` count like logs."""
    entries = {each.key: _entries(logs.get(each.key, b"")) for each in period.mintettes}
    logged = [entry for log in entries.values() for entry in log]
    batches = genuine(period, dict.fromkeys([each for entry in logged for each in (entry.batch, *entry.votes)]))
    signed, tally = set(batches), Tally(period, batches)
    silent = [key for key, log in entries.items() if not _is_complete(period, key, log, signed)]

    committed = [Payment.split(period.id, data) for data in {data for entry in logged for data in entry.payments}]
    counted = {each.id: each for each in authorised(period.id, committed) if tally.has_votes(each)}
    proven = {payment.id: payment for receipt in receipts if (payment := receipt.proven(period))}
    counted |= proven
    # Of two spends of a note, one with a receipt goes first.
    order = sorted(counted.values(), key=lambda each: (each.id not in proven and tally.commits(each) < QUORUM, each.id))
    closing, applied, covered = _replay(set(notes), order, cover)

    evidence = _evidence(period, batches, receipts)
    cheats, short = {each.mintette for each in evidence}, []
    for shard in range(len(period.roots)):
        keys = {each.key for each in period.members(shard)}
        if len(keys.difference(silent)) < QUORUM and not cheats.issuperset(keys.intersection(silent)):
            short.append(shard)
    void = tuple(sorted(counted.keys() - applied))
    return Audit(frozenset(closing), len(applied), void, covered, evidence, tuple(silent), tuple(short))


def _entries(log: bytes) -> list[LogEntry]:
    entries = []
    with suppress(PeerFault):
        for data in decoded(SealedLog, log).entries:
            entries.append(decoded(LogEntry, data))
    return entries


def _is_complete(period: Period, key: bytes, log: list[LogEntry], signed: set[Batch]) -> bool:
    """Return whether the entries are one mintette's unbroken chain up to its seal, with every committed payment."""
    previous = ZERO_HASH
    for sequence, entry in enumerate(log):
        batch = entry.batch
        if batch not in signed or (batch.key, batch.head.sequence, batch.head.previous) != (key, sequence, previous):
            return False
        commits = [each[1:] for each in batch.statements if each.startswith(COMMIT)]
        if commits != [payment_id(period.id, data) for data in entry.payments]:
            return False
        previous = batch.head.digest
    return bool(log) and log[-1].batch.statements == (SEAL,)


def _replay(unspent: set[bytes], payments: list[Payment], cover: int) -> tuple[set[bytes], set[bytes], int]:
    """Apply each payment once its inputs exist. Return the notes, the applied ids, and the cover used."""
    created, applied, covered = set(unspent), set[bytes](), 0
    waiting: dict[bytes, list[Payment]] = {}
    queue = deque(payments)
    while queue:
        payment = queue.popleft()
        if not created.issuperset(payment.inputs):
            waiting.setdefault(next(note for note in payment.inputs if note not in created), []).append(payment)
            continue
        shortfall = total_of([note for note in payment.inputs if note not in unspent])
        if covered + shortfall > cover:
            continue
        covered += shortfall
        applied.add(payment.id)
        unspent.difference_update(payment.inputs)
        unspent.update(payment.outputs)
        created.update(payment.outputs)
        # They stood before the rest of the queue, and keep their precedence.
        queue.extendleft(reversed([each for note in payment.outputs for each in waiting.pop(note, ())]))
    return unspent, applied, covered


def _evidence(period: Period, batches: list[Batch], receipts: Sequence[Receipt]) -> tuple[Evidence, ...]:
    """Return one contradiction of each mintette that has any among these batches and receipts."""
    found: dict[bytes, Evidence] = {}

    def compare(key: bytes, first: Testimony, second: Testimony) -> None:
        if offence := offence_of(first, second):
            found.setdefault(key, Evidence(key, offence, first, second))

    votes: dict[bytes, dict[bytes, tuple[bytes, Batch]]] = {key: {} for key in period.shard_by_key}
    for batch in batches:
        earlier = votes[batch.key]
        for vote in batch.statements:
            if vote.startswith(VOTE):
                first, its_batch = earlier.setdefault(vote[: 1 + NOTE_ID_BYTES], (vote, batch))
                if first != vote and batch.key not in found:
                    compare(batch.key, its_batch.testimony(first), batch.testimony(vote))

    stated = [(each.key, each.testimony(SEAL if SEAL in each.statements else each.statements[0])) for each in batches]
    shown = [(key, each) for receipt in receipts for key, each in receipt.commits]
    stated += [
        (key, each) for key, each in shown if key in votes and each.head.period == period.id and each.is_signed_by(key)
    ]
    positions: dict[tuple[bytes, int], Testimony] = {}
    seals: dict[bytes, Testimony] = {}
    for key, each in sorted(stated, key=lambda pair: pair[1].head.sequence):
        compare(key, positions.setdefault((key, each.head.sequence), each), each)
        if each.statement == SEAL:
            seals.setdefault(key, each)
        if key in seals:
            compare(key, seals[key], each)
    return tuple(found.values())
