"""Delegated stake: holders of native money elect delegates, who write the blocks in an order that nobody could foresee.

D. Larimer, "Delegated Proof-of-Stake (DPOS)", BitShares, 2014, for the election; commit and reveal for the order.

**Slots.** Slot s begins ``s * slot_ms`` after the genesis and belongs to one delegate. N = ``delegates`` slots are a
round: slot s is place ``s mod N`` in round ``s div N``. ``epoch_rounds`` rounds are an epoch.

**Election.** The delegates of an epoch are the N keys with the most stake behind them in the state below its first
block (ties by key), without the keys reported in EVIDENCE, and with the *suspended* ones ranked last. If they are fewer
than N, the order of a round is repeated until the round is full. If nobody stands for election the old delegates stay.

**Turnover.** An epoch's blocks become final only with a quorum of its delegates, and a delegate that is voted out stops
producing. So at most (n - 1) div 3 of n delegates, but at least one, leave per epoch, fewest votes first. As many join,
most votes first, and the others wait for the next epoch. Reported delegates leave at once, and count towards that
limit. Fewer than four delegates cannot spare anybody: with two or three of them a change stops finality unless the one
who goes comes back, so a network should have four or more.

**Order.** In each round the delegates are shuffled anew (Fisher and Yates; R. Durstenfeld, Algorithm 235, CACM 7,
1964), driven by the words of ``SHA-256(seed || round || counter)``, with rejection sampling to avoid bias. With its
first block in round r a delegate commits to a secret, and must reveal what it committed to in round r - 2: all
commitments of a round were made before any secret of it was revealed. At the end of a round that has blocks

    seed' = H("p2pl.sd1" || seed || the secrets revealed in the round, in the order of their delegates' keys)

and where a round has none the seed stays. As long as one honest delegate has not revealed, nobody can know the next
order. The last delegate to reveal may look at both orders and keep silent instead: one bit, and it costs the delegate
its block, its reward, and the next epoch: *withheld* counts the commitments that were not opened in a round with
blocks, and one of them suspends.

**Absence.** Slots without a block, between a block and its parent, are counted as missed by those to whom they
belonged. A delegate that misses more than half of its slots in an epoch, or withholds a secret, may be suspended for
the next: of n delegates at most (n - 1) div 3, but at least one, those who withheld and missed most first. If more were
silent, then it was the network that failed, and a halt must not hand the ledger to candidates for whom hardly anybody
votes. If there are no others to take their place, the suspended serve all the same: somebody must.

ENGINE rows:

    1  [1, slot, seed (32)]                                       of the newest block, and the seed of its round
    2  [1, epoch, [[key, made, missed, withheld], ...]]           who serves, by key, and its record in this epoch
    3  [1, [[round, key, commitment (32)], ...]]                  not opened yet, by round and key
    4  [1, [[key, secret (32)], ...]]                             revealed in the round of the newest block, by key
    5  [1, epoch, [[key, made, missed, withheld], ...]]           row 2 as it was at the end of the last epoch
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable, has_evidence_against, read_row
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.elections.ranking import candidates, is_ranking_in_progress, rank_next_keys
from p2pledger.engine.ledger.tables import Table, engine_key
from p2pledger.primitives.chain.blocks import MAX_PROOF_BYTES, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import COMMITMENT_TAG, SEED_TAG, tagged_hash

_NEWEST_BLOCK_KEY: Final = engine_key(1)
_DELEGATES_KEY: Final = engine_key(2)
_COMMITMENTS_KEY: Final = engine_key(3)
_REVEALED_KEY: Final = engine_key(4)
_LAST_EPOCH_KEY: Final = engine_key(5)


@dataclass(frozen=True, slots=True)
class Delegate:
    """A delegate's key and its record in one epoch: the counts of blocks made, slots missed and secrets withheld."""

    key: bytes
    made: int = 0
    missed: int = 0
    withheld: int = 0

    @property
    def is_faulty(self) -> bool:
        """Whether this record is bad enough to suspend the delegate."""
        return self.withheld > 0 or 2 * self.missed > self.made + self.missed


def max_replacements(count: int) -> int:
    """Return how many delegates may be replaced in one epoch: as many as a quorum can spare, but at least one."""
    return max(1, (count - 1) // 3)


def suspended_keys(records: Sequence[Delegate]) -> tuple[bytes, ...]:
    """Return the keys that rank last in the election after an epoch with these records, the worst first."""
    faulty = sorted(
        (delegate for delegate in records if delegate.is_faulty),
        key=lambda delegate: (-delegate.withheld, -delegate.missed, delegate.key),
    )
    return tuple(delegate.key for delegate in faulty[: max_replacements(len(records))])


def shuffle_keys(keys: Sequence[bytes], seed: bytes, round_number: int) -> tuple[bytes, ...]:
    """Return the keys shuffled for a round, deterministically from the seed. Every order is equally likely."""
    order, words = list(keys), _random_words(seed + round_number.to_bytes(8, "big"))
    for last in range(len(order) - 1, 0, -1):
        choices = last + 1
        fair = 2**64 - 2**64 % choices
        word = next(word for word in words if word < fair)
        at = word % choices
        order[at], order[last] = order[last], order[at]
    return tuple(order)


def _random_words(start: bytes) -> Iterator[int]:
    """Yield an endless stream of 64-bit numbers, four from each hash."""
    counter = 0
    while True:
        block = hashlib.sha256(start + counter.to_bytes(8, "big")).digest()
        for at in range(0, 32, 8):
            yield int.from_bytes(block[at : at + 8], "big")
        counter += 1


@dataclass(frozen=True)
class Schedule:
    """The producer schedule after a state. It reads that state again when asked about a later epoch."""

    slot: int
    """The slot of the newest block."""
    seed: bytes
    epoch: int
    delegates: tuple[Delegate, ...]
    """The delegates of ``epoch``, sorted by key, with their records in it."""
    commitments: tuple[tuple[int, bytes, bytes], ...]
    """The commitments whose secrets are not revealed yet, as (round, delegate's key, commitment)."""
    revealed: tuple[tuple[bytes, bytes], ...]
    """The secrets revealed in the round of the newest block, as (delegate's key, secret)."""
    parameters: Parameters
    _state: Readable = field(repr=False, compare=False)
    _elected: list[bytes] = field(default_factory=list, repr=False, compare=False)
    _orders: dict[int, tuple[bytes, ...]] = field(default_factory=dict, repr=False, compare=False)

    @classmethod
    def read(cls, state: Readable, parameters: Parameters) -> Schedule:
        slot, seed = read_row(state, Table.ENGINE, _NEWEST_BLOCK_KEY, 2)
        epoch, serving = read_row(state, Table.ENGINE, _DELEGATES_KEY, 2)
        (commitments,) = read_row(state, Table.ENGINE, _COMMITMENTS_KEY, 1)
        (revealed,) = read_row(state, Table.ENGINE, _REVEALED_KEY, 1)
        delegates = tuple(Delegate(*entry) for entry in serving)
        return cls(slot, seed, epoch, delegates, commitments, revealed, parameters, state)

    @property
    def round(self) -> int:
        """The round of the newest block."""
        return self.slot // self.parameters.delegates

    @property
    def next_seed(self) -> bytes:
        """The seed that will shuffle later rounds, assuming that the current round gets no further block."""
        return tagged_hash(SEED_TAG, self.seed + b"".join(secret for _, secret in self.revealed))

    def epoch_of(self, slot: int) -> int:
        return slot // self.parameters.delegates // self.parameters.epoch_rounds

    def delegates_at(self, slot: int) -> tuple[bytes, ...]:
        """Return the ordered keys of the delegates in a slot's epoch, assuming that the next block is in that slot."""
        epoch = self.epoch_of(slot)
        if epoch <= self.epoch:
            return tuple(delegate.key for delegate in self.delegates)
        if not self._elected:  # The same for all later epochs: no block in between changes the votes or the record.
            self._elected.extend(_elect_delegates(self._state, self.records_at_epoch_end(), self.parameters.delegates))
        return tuple(self._elected)

    def records_at_epoch_end(self) -> tuple[Delegate, ...]:
        """Return the delegates' records for this epoch, with all its remaining slots counted as missed."""
        end = (self.epoch + 1) * self.parameters.epoch_rounds * self.parameters.delegates
        return self._records_with_missed_slots(end, is_over=True)

    def records_before_slot(self, slot: int) -> tuple[Delegate, ...]:
        """Return this epoch's records as they would be before a block in this slot."""
        return self._records_with_missed_slots(slot, is_over=slot // self.parameters.delegates > self.round)

    def _records_with_missed_slots(self, end: int, *, is_over: bool) -> tuple[Delegate, ...]:
        """Return the delegates' records, counting the slots after the newest block and before ``end`` as missed.

        With ``is_over`` the current round has ended, so secrets that were due in it count as withheld.
        """
        records = {delegate.key: delegate for delegate in self.delegates}
        for gap in range(self.slot + 1, end):
            owner = self.producer(gap)
            records[owner] = replace(records[owner], missed=records[owner].missed + 1)
        for made_in, owner, _ in self.commitments:
            if is_over and made_in == self.round - 2 and owner in records:
                records[owner] = replace(records[owner], withheld=records[owner].withheld + 1)
        return tuple(records.values())

    def producer_order(self, round_number: int) -> tuple[bytes, ...]:
        """Return the delegates' keys in their production order for a round, which is the current or a later one."""
        if round_number not in self._orders:
            keys = self.delegates_at(round_number * self.parameters.delegates)
            seed = self.seed if round_number <= self.round else self.next_seed
            self._orders[round_number] = shuffle_keys(keys, seed, round_number)
        return self._orders[round_number]

    def producer(self, slot: int) -> bytes:
        """Return the key of the delegate who owns a slot. The slot must be in the newest block's round or later."""
        round_number, place = divmod(slot, self.parameters.delegates)
        order = self.producer_order(round_number)
        return order[place % len(order)]

    def reveal_due(self, key: bytes, slot: int) -> bytes | None:
        """Return the commitment whose secret a delegate must reveal with a block in this slot, or None."""
        round_number = slot // self.parameters.delegates
        for made_in, owner, commitment in self.commitments:
            if (made_in, owner) == (round_number - 2, key):
                return commitment
        return None


def last_epoch(state: Readable) -> tuple[int, tuple[Delegate, ...]]:
    """Return the last completed epoch, and its delegates' records."""
    epoch, records = read_row(state, Table.ENGINE, _LAST_EPOCH_KEY, 2)
    return epoch, tuple(Delegate(*entry) for entry in records)


def write_genesis_rows(branch: core.Branch, genesis: Genesis) -> None:
    keys = _elect_delegates(branch, (), genesis.parameters.delegates)
    branch.put(Table.ENGINE, _NEWEST_BLOCK_KEY, encode((1, 0, tagged_hash(SEED_TAG, genesis.hash))))
    branch.put(Table.ENGINE, _COMMITMENTS_KEY, encode((1, ())))
    branch.put(Table.ENGINE, _REVEALED_KEY, encode((1, ())))
    _put_records(branch, _DELEGATES_KEY, 0, tuple(Delegate(key) for key in keys))
    _put_records(branch, _LAST_EPOCH_KEY, 0, ())


def open_block(branch: core.Branch, header: Header, spec: Chainspec) -> None:
    """Update the schedule for a block. PeerFault ``malformed``, ``bad_slot``, ``wrong_order`` or ``bad_reveal``."""
    before, slot, key = Schedule.read(branch, spec.parameters), header.view, header.proposer
    values = decode(header.proof, limit_bytes=MAX_PROOF_BYTES, what="proof")
    proof = Fields(values, what="proof", count=3)
    proof.integer("confirm_from")
    commitment, reveal = proof.binary("commitment", 32), proof.binary("reveal", most=32)
    if slot <= before.slot:
        raise PeerFault(f"the block's slot {slot} is not later than its parent's slot", code="bad_slot")
    if before.producer(slot) != key:
        raise PeerFault(f"slot {slot} belongs to another delegate", code="wrong_order")
    due = before.reveal_due(key, slot)
    opened = tagged_hash(COMMITMENT_TAG, reveal) if reveal else None
    if opened != due or len(reveal) not in (0, 32):
        raise PeerFault(
            "the block's revealed secret does not match its delegate's previous commitment", code="bad_reveal"
        )

    # A round that is over: its secrets make the seed; what was not opened in it never will be.
    round_number, epoch = slot // spec.parameters.delegates, before.epoch_of(slot)
    seed, revealed, commitments = before.seed, dict(before.revealed), list(before.commitments)
    if round_number > before.round:
        seed, revealed = before.next_seed, {}
        commitments = [entry for entry in commitments if entry[0] >= round_number - 2]

    # An epoch that is over: its record is kept, and others may serve.
    if epoch > before.epoch:
        _put_records(branch, _LAST_EPOCH_KEY, before.epoch, before.records_at_epoch_end())
        records = {owner: Delegate(owner) for owner in before.delegates_at(slot)}
        first = epoch * spec.parameters.epoch_rounds * spec.parameters.delegates
        for gap in range(first, slot):
            owner = before.producer(gap)
            records[owner] = replace(records[owner], missed=records[owner].missed + 1)
    else:
        records = {delegate.key: delegate for delegate in before.records_before_slot(slot)}

    # This block.
    records[key] = replace(records[key], made=records[key].made + 1)
    if due is not None:
        revealed[key] = reveal
        commitments.remove((round_number - 2, key, due))
    if not any((made_in, owner) == (round_number, key) for made_in, owner, _ in commitments):
        commitments.append((round_number, key, commitment))
    branch.put(Table.ENGINE, _NEWEST_BLOCK_KEY, encode((1, slot, seed)))
    branch.put(Table.ENGINE, _COMMITMENTS_KEY, encode((1, sorted(commitments))))
    branch.put(Table.ENGINE, _REVEALED_KEY, encode((1, sorted(revealed.items()))))
    _put_records(branch, _DELEGATES_KEY, epoch, tuple(records.values()))
    if Gate.RANKED_STAKES.applies(header.protocol_version):
        books = Books(branch)
        rank_next_keys(books)
        books.post(branch)


def _elect_delegates(state: Readable, records: Sequence[Delegate], count: int) -> tuple[bytes, ...]:
    """Return the ordered keys of the next epoch's delegates, given the records of the last epoch."""
    last = set(suspended_keys(records))
    books = Books(state)
    if records and is_ranking_in_progress(books):
        kept = [delegate.key for delegate in records if not has_evidence_against(state, delegate.key)]
        return tuple(sorted(kept or (delegate.key for delegate in records)))
    best = sorted(islice(candidates(books), count + len(last)), key=lambda key: key in last)[:count]
    if not records or not best:
        return tuple(sorted(best)) or tuple(sorted(delegate.key for delegate in records))

    # No more may come or go than a quorum of those before can spare; who is on record goes in any case.
    most = max_replacements(len(records))
    serving = [delegate.key for delegate in records if not has_evidence_against(state, delegate.key)]
    outvoted = sorted(set(serving).difference(best), key=lambda key: (key in last, -books.staked(key).amount, key))
    spared = max(0, len(outvoted) - max(0, most - (len(records) - len(serving))))
    staying = set(serving).difference(outvoted[spared:])
    newcomers = [key for key in best if key not in staying][: min(most, count - len(staying))]
    return tuple(sorted([*staying, *newcomers])) or tuple(sorted(delegate.key for delegate in records))


def _put_records(branch: core.Branch, number: bytes, epoch: int, records: Sequence[Delegate]) -> None:
    rows = [(entry.key, entry.made, entry.missed, entry.withheld) for entry in sorted(records, key=lambda one: one.key)]
    branch.put(Table.ENGINE, number, encode((1, epoch, rows)))
