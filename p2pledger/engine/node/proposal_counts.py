"""Counts the proposals that each validator made, missed or left without their batches, since this node started.

The final chain shows which leader turns produced no block: the views or slots between a block and its parent, and under
proof of authority the slot of a block that is out of turn. It does not show whose fault that was. So the node records
its observations during each turn, and evaluates them when the next block becomes final.

    proposed    the validator's block is final
    withheld    it signed a block, and nobody supplied that block's batches on request
    missed      it owed a block, and no valid one arrived in time
    excused     its turn gave no block, and this node has no reason to blame it
    passed      it gave up its turn in advance, as a distant validator does

A leader *owes* a block only for work that it must know of. Where an idle network makes no blocks (Simplex, proof of
authority) that is an unfinished block, or under Simplex a batch that this node has sent itself. The batch of a third
party does not count: its maker may have sent it to everybody but the leader. Likewise an earlier leader may have kept
its block from it. So under Simplex a leader is excused unless it voted for the parent, or is silent. Proof of work and
of stake have no turns, so nothing is missed there.

The counts are observations of one node. They have no effect on consensus or on the state.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from p2pledger.engine.consensus.eligibility import DposEligibility, PoaEligibility
from p2pledger.engine.consensus.engine import CertificateArrived, Input, VoteArrived
from p2pledger.engine.consensus.rule import SlotClock
from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.eligibility import read_eligibility
from p2pledger.engine.node.family import ConsensusFamily, FamilyHost
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.records import CertificateRecord, Record, VoteRecord
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind

OUTCOMES: Final = ("proposed", "missed", "withheld", "excused", "passed")
_PROPOSED, _MISSED, _WITHHELD, _EXCUSED, _PASSED = OUTCOMES
_MISSED_IF_SILENT: Final = "missed if silent"
_NEAR_VIEWS: Final = 64
_MAX_OBSERVATIONS: Final = 4_096
_MAX_KEYS: Final = 1_024
"""The maximum number of keys counted, since in a public network anybody may produce. The least recent is dropped."""
_WITHHELD_AFTER_MS: Final = 1_000
"""Chain family: how long batches must have been requested in vain before they count as withheld."""


@dataclass(slots=True)
class _ProposalObservation:
    """What this node saw of one validator's blocks for one view or slot."""

    seen_ms: int
    is_owed: bool
    """Whether all nodes knew that the parent needed a child block. Chain family only."""
    is_valid: bool = False
    missing: tuple[bytes, ...] = ()
    missing_ms: int = 0
    """When the batches in ``missing`` were last found to be missing."""


class ProposalCounts:
    """Counts each of ``OUTCOMES`` per node key, in ``by_key``. ``lacks`` returns whether a batch is missing."""

    def __init__(
        self, home: FamilyHost, family: ConsensusFamily, lacks: Callable[[bytes], bool], has_own: Callable[[], bool]
    ) -> None:
        """Start counting. ``has_own`` returns whether one of this node's batches still waits for a block."""
        self._host, self._family, self._is_batch_missing, self._has_own_unordered_batch = home, family, lacks, has_own
        self._engine = home.genesis.engine
        self._clock = SlotClock(home.genesis.time_ms, home.genesis.parameters.slot_ms)
        self.by_key: BoundedMap[bytes, Counter[str]] = BoundedMap(limit=_MAX_KEYS)
        self.since_ms = 0
        """When the node started. Older blocks are not counted."""
        self._observations: BoundedMap[tuple[int, bytes], _ProposalObservation] = BoundedMap(limit=_MAX_OBSERVATIONS)
        self._timeout_outcomes: dict[tuple[int, int], str] = {}
        """Simplex: by epoch and view, the outcome to count if that view gets no final block."""
        self._live_leader_views: set[tuple[int, int]] = set()
        """Simplex: each (epoch, view) whose leader showed that it was alive by helping to nullify the view."""
        self._notarisation: CertificateRecord | None = None
        self._view = family.engine.view

    # --- notes ------------------------------------------------------------------------------------------------------

    def record_verdict(self, block: Block, reason: str | None, missing: tuple[bytes, ...] = ()) -> None:
        """Record the verdict on a proposed block, or this node's own. ``reason`` is as in ``proposals.Verdict``."""
        header, now_ms = block.header, self._host.out.now_ms
        note = self._observations.get((header.view, header.proposer))
        if note is None:
            note = _ProposalObservation(now_ms, self._was_block_required(header))
            self._observations.put((header.view, header.proposer), note)
        note.is_valid |= reason == ""
        note.missing, note.missing_ms = missing, now_ms

    def _was_block_required(self, header: Header) -> bool:
        if self._engine != "poa":
            return True
        chain = self._host.chain
        parent = chain.get(header.parent)
        return parent is not None and any(entry.changes_state for entry in chain.ancestry(parent))

    def on_engine_input(self, event: Input) -> None:
        """Under Simplex, record which nodes help to nullify a view.

        An honest leader sends a vote or the certificate.
        """
        if isinstance(event, VoteArrived) and event.vote.kind is VoteKind.NULLIFY:
            self._record_leader_alive(event.sender, event.vote)
        elif isinstance(event, CertificateArrived) and event.certificate.kind is VoteKind.NULLIFY:
            self._record_leader_alive(event.sender, event.certificate)

    def _record_leader_alive(self, sender: bytes, nullify: Vote | Certificate) -> None:
        validators = self._family.validators
        if validators.signer_index(sender) is None and isinstance(nullify, Vote):  # It was relayed.
            is_leader = nullify.signer == validators.leader(nullify.view)
        else:
            is_leader = sender == validators.members[validators.leader(nullify.view)].key
        if is_leader and nullify.epoch == validators.epoch and abs(nullify.view - self._view) <= _NEAR_VIEWS:
            self._live_leader_views.add((nullify.epoch, nullify.view))

    def on_persisted(self, records: Sequence[Record], view_timeout_ms: int) -> None:
        """Simplex: when these records nullify a view, by our vote or a certificate, assess its leader's blame."""
        engine = self._family.engine
        if not isinstance(engine, Simplex) or not engine.is_voting:  # Only voters check proposals.
            return
        for record in records:
            if isinstance(record, CertificateRecord) and record.kind == VoteKind.NOTARISE:
                self._notarisation = record
            elif isinstance(record, (VoteRecord, CertificateRecord)) and record.kind == VoteKind.NULLIFY:
                was_present = isinstance(record, VoteRecord) or record.view == self._view
                if was_present and (record.epoch, record.view) not in self._timeout_outcomes:
                    if len(self._timeout_outcomes) < _MAX_OBSERVATIONS:
                        self._timeout_outcomes[record.epoch, record.view] = self._classify_nullified_view(
                            engine, record.view, view_timeout_ms
                        )
        self._view = engine.view

    def _classify_nullified_view(self, engine: Simplex, view: int, view_timeout_ms: int) -> str:
        home, validators, tip = self._host, self._family.validators, self._family.tip
        leader, own_key = validators.leader(view), home.keypair.public_key
        note = self._observations.get((view, validators.members[leader].key))
        if engine.is_withdrawn(view):  # A leader may also withdraw an early proposal.
            return _PASSED if note is None and view > engine.view else _EXCUSED
        if note is not None:
            if note.is_valid or (note.missing and not any(map(self._is_batch_missing, note.missing))):
                return _EXCUSED
            if not note.missing:
                return _MISSED  # Its block was refused.
            if 2 * (home.out.now_ms - note.seen_ms) >= view_timeout_ms:
                return _WITHHELD
        if not tip.changes_state and not self._has_own_unordered_batch():
            return _EXCUSED
        notarisation = self._notarisation
        if notarisation is not None and notarisation.block == tip.id:
            if leader in Certificate.decode(notarisation.data).signers:
                return _MISSED
        return _EXCUSED if validators.members[leader].key == own_key else _MISSED_IF_SILENT

    # --- counts -----------------------------------------------------------------------------------------------------

    def on_finalised(self, parent: Entry, entry: Entry) -> None:
        """Count the turns from the one after ``parent`` up to that of the newest final block."""
        header = entry.block.header
        if header.time_ms >= self.since_ms:
            self._count_outcome(header.proposer, _PROPOSED)
            if self._engine != "simplex":
                self._count_slots(parent, header)
            elif header.view > parent.block.header.view + 1 and self._family.pending_restart is None:
                self._count_views(parent.block.header.view + 1, header)
        for decided in [key for key in self._observations if key[0] <= header.view]:
            del self._observations[decided]
        if self._timeout_outcomes or self._live_leader_views:
            self._live_leader_views = {key for key in self._live_leader_views if key > (header.epoch, header.view)}
            self._timeout_outcomes = {
                key: one for key, one in self._timeout_outcomes.items() if key > (header.epoch, header.view)
            }

    def _count_views(self, first: int, header: Header) -> None:
        validators = self._host.epochs.validators(self._host.final_version, header.epoch)
        for view in range(max(first, header.view - _MAX_OBSERVATIONS), header.view):
            leader = validators.members[validators.leader(view)].key
            outcome = self._timeout_outcomes.get((header.epoch, view), _EXCUSED)
            if outcome == _MISSED_IF_SILENT:
                outcome = _EXCUSED if (header.epoch, view) in self._live_leader_views else _MISSED
            self._count_outcome(leader, outcome)

    def _count_slots(self, parent: Entry, header: Header) -> None:
        withheld = {
            turn
            for turn, note in self._observations.items()
            if turn[0] <= header.view and not note.is_valid and note.missing_ms - note.seen_ms >= _WITHHELD_AFTER_MS
            if any(map(self._is_batch_missing, note.missing))
        }
        for _, key in withheld:
            self._count_outcome(key, _WITHHELD)
        final = self._observations.get((header.view, header.proposer))
        if self._engine not in ("poa", "dpos") or final is None or not final.is_owed:
            return
        turns, count = self._missed_slots(parent, header)
        # More silent validators than may be faulty are a fault of the network.
        is_outage = len({key for _, key in turns}) > max(1, (count - 1) // 3)
        was_present = final.seen_ms < self._clock.start_ms(header.view + 2)
        for slot, key in turns:
            if (slot, key) not in withheld:
                note = self._observations.get((slot, key))
                was_made = note is not None and note.seen_ms < self._clock.start_ms(slot + 1)
                had_time = parent.executed_ms <= self._clock.start_ms(slot) + self._clock.slot_ms // 4
                is_missed = was_present and had_time and not was_made and not is_outage
                self._count_outcome(key, _MISSED if is_missed else _EXCUSED)

    def _missed_slots(self, parent: Entry, header: Header) -> tuple[list[tuple[int, bytes]], int]:
        """Return the slots since ``parent`` that their owners did not fill, and the number of validators.

        A gap of more than a round is a halt, and no turns are returned for it.
        """
        assert parent.outcome is not None
        last = parent.block.header.view
        if self._engine == "dpos" and header.view == last + 1:
            return [], 0
        standing = read_eligibility(self._host.genesis, parent.outcome.version, last)
        owner: Callable[[int], bytes]
        if isinstance(standing, PoaEligibility):
            seats = standing.validators
            count, owner = len(seats), lambda slot: seats.members[seats.leader(slot)].key
        else:
            assert isinstance(standing, DposEligibility)
            count, owner = len(standing.delegates), standing.producer
        slots = range(last + 1, header.view + 1) if header.view - last <= count + 1 else ()
        turns = [(slot, owner(slot)) for slot in slots]
        return [turn for turn in turns if turn != (header.view, header.proposer)], count

    def _count_outcome(self, key: bytes, outcome: str) -> None:
        counts = self.by_key.pop(key, None) or Counter[str]()
        counts[outcome] += 1
        self.by_key.put(key, counts)
