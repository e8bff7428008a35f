"""The rules of Simplex for one validator in one epoch.

The package's docstring explains the theory, and the marks [P1] to [P5] and [D].
"""

from __future__ import annotations

from bisect import insort
from collections import Counter
from collections.abc import Container, Mapping, Sequence
from operator import itemgetter
from typing import Final

from p2pledger.engine.consensus.engine import (
    BlockArrived,
    BlockBuilt,
    BlockChecked,
    BlockRef,
    Broadcast,
    BuildBlock,
    CertificateArrived,
    CertificateWanted,
    CheckBlock,
    Contradiction,
    Effect,
    Engine,
    EpochEnded,
    Finalised,
    FinalReached,
    Input,
    Notarised,
    Offence,
    Persist,
    Proposal,
    ProposalArrived,
    Send,
    SetTimer,
    TimerFired,
    VoteArrived,
    WantBlock,
    WantCertificates,
    WorkChanged,
)
from p2pledger.engine.consensus.simplex.leaders import LeaderRatings
from p2pledger.engine.consensus.simplex.next_epoch import EarlyMessages
from p2pledger.engine.consensus.simplex.recovered import RecoveredState
from p2pledger.engine.consensus.simplex.rounds import Round, Rounds, ViewRange
from p2pledger.engine.consensus.simplex.timeouts import ViewTimeouts
from p2pledger.engine.consensus.simplex.tree import Tree
from p2pledger.engine.consensus.tally import find_certificate_fault, verify_votes
from p2pledger.primitives.chain.activation import is_possible_version
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.records import CertificateRecord, Record, VoteRecord, must_be_durable
from p2pledger.primitives.chain.validators import Validators, max_faulty_weight
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.faults import NO_FAULTS, Faults
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.keys import Keypair

_RESENT_FINALISE_VOTES: Final = 4
_MAX_CERTIFICATES_PER_ANSWER: Final = 64
_MAX_REQUESTED_VIEWS: Final = 64
_STALL_TIMEOUTS: Final = 2
"""[D] After so many base timeouts of work without a finalisation, no leader is skipped until the next one."""
_FALLBACK_VIEWS: Final = 256
"""[D] The number of views without collectors after a resend.

With few validators, one cut link would fail a collector in every rotation.
"""
_CAUTIOUS_VIEWS: Final = 256
"""[D] The number of views in which a leader proposes nothing early, after it has lost a turn that way."""
_MAX_PASS_VIEWS: Final = 64
"""[D] How many views ahead a validator may vote to nullify a passed turn. All validators must use the same number."""
_PASS_VIEWS: Final = _MAX_PASS_VIEWS // 2
"""[D] How many views ahead a leader passes its turn. Two rounds of messages must fit in, and the others may lag."""
_SIGNATURES_PER_PAUSE: Final = 3
"""[D] What a lagging validator signs between two pauses, roughly. So it has half of its time for the backlog."""
_COLLECTOR_VIEW_OFFSETS: Final = {VoteKind.NOTARISE: (1,), VoteKind.NULLIFY: (), VoteKind.FINALISE: (1, 2)}
"""[D] For each kind of vote, which leaders collect it: 1 means the next view's leader, and 2 the one after."""


class Simplex(Engine):
    """A consensus engine for the validators of one epoch.

    Without a validator's ``keypair``, or with ``may_vote=False``, it is an observer, which follows certificates and
    blocks and signs nothing. ``recovered`` is its initial state (``RecoveredState.at_genesis`` the first time).
    ``last_height`` is the height with which the epoch ends; None for one that never does. ``previous`` is the
    certificate that ended the epoch before, for peers that are still in it (``next_epoch_engine`` passes it on).
    ``allows_passing`` lets leaders pass their turns, and must be the same for all validators of the epoch.
    ``quorum`` and ``faults`` exist for tests only: they replace the quorum of the validators, or break a rule, to prove
    that the simulator's checkers notice the consequences.
    """

    def __init__(
        self,
        *,
        network_id: bytes,
        validators: Validators,
        keypair: Keypair | None,
        recovered: RecoveredState,
        view_timeout_ms: int,
        view_timeout_cap_ms: int,
        last_height: int | None = None,
        previous: Certificate | None = None,
        may_vote: bool = True,
        allows_passing: bool = False,
        quorum: int | None = None,
        faults: Faults = NO_FAULTS,
    ) -> None:
        self._network_id = network_id
        self._validators = validators
        self._epoch = validators.epoch
        self._last_height = last_height
        self._keypair = keypair
        self._may_vote = may_vote
        signer = None if keypair is None or not may_vote else validators.signer_index(keypair.public_key)
        self._signer: int | None = signer
        self._seat = signer
        self._withholds_votes = False
        self._own_key = b"" if keypair is None else keypair.public_key
        self._quorum_override = quorum
        self._faults = faults
        self._quorum = validators.quorum if quorum is None else quorum
        self._max_faulty_weight = max_faulty_weight(validators.total_weight)
        self._view_window = 2 * len(validators) + 64
        self._configured_timeouts_ms = view_timeout_ms, view_timeout_cap_ms

        self._now_ms = 0
        self._out: list[Effect] = []
        self._records: list[Record] = []
        self._effects_before_persist: list[Effect] = []
        """The effects that precede this step's ``Persist``."""
        self.counters: Counter[str] = Counter()
        """Counts of ignored inputs, by reason, and of early proposals, passed turns and pauses in voting."""

        # The chain: what is final, what proves it, and what is above it.
        own_blocks = [block for block in recovered.blocks if block.header.epoch == self._epoch]
        self._tree = Tree(recovered.final, own_blocks)
        self._rounds = Rounds(network_id, validators, recovered.final.view)
        self._final_certificate: Certificate | None = None
        """The newest finalisation. It is ahead of the tree's final block while blocks are missing."""
        self._unlinked_certificates: dict[int, Certificate] = {}
        self._to_finalise: list[int] = []
        """The views that were notarised since ``_finalise`` last ran."""
        self._voting_resumes_ms: int | None = None
        """[D] When the pause ends in which a validator with a slow signer catches up; None outside such a pause."""

        # The neighbouring epochs.
        self._ended = False
        self._closing_blocks: tuple[Block, ...] = ()
        self._previous_epoch_certificate = previous
        self._later_epoch_records = recovered.from_epoch(recovered.final, self._epoch + 1)
        self._early_messages = EarlyMessages(2 * len(validators) + 64)
        self._buffered_inputs: list[Input] = []
        """The messages that the previous epoch's engine buffered. They are processed at the start."""

        # The current view and its clocks.
        self._timeouts = ViewTimeouts(view_timeout_ms, view_timeout_cap_ms)
        self._view = recovered.final.view + 1
        self._previous_view = recovered.final.view
        """The view whose end led into this one. Views that were nullified in advance took no time, and do not count."""
        self._entered_ms = 0
        self._last_progress_ms = 0
        self._work_since_ms: int | None = None
        self._node_has_work = False
        self._certificates_to_forward: list[tuple[int, Certificate]] = []
        """The certificates to forward, each with its due time, in time order."""
        self._resends = 0
        self._resend_at_ms: int | None = None
        self._timer_at_ms: int | None = None
        self._certificates_wanted: ViewRange | None = None
        self._last_certificate_request: tuple[int, int] | None = None
        """The view and the time at which certificates were last asked for."""
        self._requested_blocks: set[bytes] = set()
        self._catch_up_sent_ms: dict[bytes, int] = {}
        self._collectors: frozenset[bytes] = frozenset()
        self._announces = self._overlaps = False
        self.prefers_broadcast = False
        """[D] Whether the node votes all-to-all by choice, and not for lack of collectors."""
        self._collects_from_view = 0
        self.round_trip_ms = 0
        """[D] The round trip to a quorum, if a few distant validators vote all-to-all; otherwise 0."""
        self.proposes_early = False
        """[D] Whether this validator may propose on a block for which it has voted, before that is notarised."""
        self._early_from_view = 0
        self.allows_passing = allows_passing
        self.passes_turns = False
        """[D] Whether this validator gives up its turns in advance, because the others are better placed to lead."""
        self.detours: Mapping[bytes, Container[bytes]] = {}
        """[D] By peer: the validators that it cannot reach. Their proposals and certificates are passed on to it."""

        self.leaders = LeaderRatings(validators, signer)
        self._finalised_ms = 0
        self._sent_to_collector_ms: int | None = None
        """When this view's notarise vote went to a collector."""
        self._collection_ms = 0
        """How long this view's leader took to collect the previous view's notarisation."""
        self._entry_block_time_ms = recovered.final.time_ms

        self._recover(recovered)

    # --- what the node may look at ----------------------------------------------------------------------------------

    @property
    def view(self) -> int:
        """The current view."""
        return self._view

    @property
    def final(self) -> BlockRef:
        """The last block that was reported to the node as final."""
        return self._tree.final

    @property
    def leader(self) -> int:
        """The signer who leads the current view."""
        return self._validators.leader(self._view)

    @property
    def validators(self) -> Validators:
        """The validators of the epoch."""
        return self._validators

    @property
    def is_voting(self) -> bool:
        """Whether this engine votes (False: it observes)."""
        return self._signer is not None

    @property
    def has_work(self) -> bool:
        """Whether there is unfinished work, so that timers run."""
        return self._work_since_ms is not None

    @property
    def nullify_vote(self) -> Vote | None:
        """This validator's vote to nullify the current view, if it has cast one."""
        held = self._rounds.get(self._view)
        return None if held is None or self._seat is None else held.own.get(VoteKind.NULLIFY)

    @property
    def has_ended(self) -> bool:
        """Whether the epoch's last block is final.

        This engine then stops voting, and ``next_epoch_engine`` creates the next.
        """
        return self._ended

    def newest_certificates(self) -> tuple[Certificate, ...]:
        """Return the certificates that bring a lagging peer to this view. Send them once when a peer connects."""
        newest = self._previous_epoch_certificate if self._final_certificate is None else self._final_certificate
        found = [] if newest is None else [newest]
        if not self._ended:
            first = last = self._view - 1
            if self.allows_passing:  # A nullification does not show that the views just before it are over.
                first = min(first, max(first - _MAX_PASS_VIEWS, self._rounds.top_notarised))
                last = max(last, self._rounds.top_nullified)
            for view in range(first, last + 1):
                found += self._rounds.certificates(view)
        return tuple(found)

    def set_timeouts(self, view_timeout_ms: int, view_timeout_cap_ms: int) -> None:
        """Change the timeouts from the next step on. Validators may do so at different times: safety needs no clock."""
        if (view_timeout_ms, view_timeout_cap_ms) != self._configured_timeouts_ms:
            self._configured_timeouts_ms = view_timeout_ms, view_timeout_cap_ms
            silent, self._timeouts = self._timeouts.silent_leaders, ViewTimeouts(*self._configured_timeouts_ms)
            self._timeouts.silent_leaders = silent

    def set_collectors(self, keys: frozenset[bytes], *, announces: bool, overlaps: bool) -> None:
        """[D] Set the validators that may collect this node's votes. By default there are none: votes go to everybody.

        ``announces`` means that this node may be a collector for others, so it broadcasts the resulting certificates at
        once. With ``overlaps``, or without collectors, a proposal does not wait until its parent is final.
        """
        self._collectors, self._announces, self._overlaps = keys, announces, overlaps

    def record_batch_delay(self, delay_ms: int) -> None:
        """[D] Record how long this view's leader took to supply a requested batch of its proposal."""
        if (held := self._rounds.get(self._view)) is not None:
            held.batch_delay_ms = max(held.batch_delay_ms, delay_ms)

    def withhold_votes(self) -> None:
        """[D] Observe until ``release_votes``, also in later epochs."""
        self._signer, self._withholds_votes = None, True

    def release_votes(self) -> None:
        """Resume voting from the next step on. This includes finalise votes for the views notarised meanwhile."""
        self._signer, self._withholds_votes = self._seat, False
        recent = range(max(self._rounds.final_view + 1, self._view - self._view_window), self._view)
        self._to_finalise = [view for view in recent if self._rounds.certificate(view, VoteKind.NOTARISE)]

    def collector(self, view: int) -> bytes | None:
        """Return the key of a view's leader, unless it cannot collect votes, is skipped, has passed or seems dead.

        A skipped node uses no collectors: its batches would reach leaders after their turns, and all must see its
        votes to notice its recovery.
        """
        leader = self._validators.leader(view)
        if view < self._collects_from_view or leader in self.leaders.skipped or self.leaders.is_own_turn_skipped:
            return None
        if view <= self._rounds.top_nullified and self._rounds.certificate(view, VoteKind.NULLIFY):
            return None
        key = self._validators.members[leader].key
        return key if key in self._collectors and leader not in self._timeouts.silent_leaders else None

    @property
    def proposed_block(self) -> Block | None:
        """The block that was proposed in the current view."""
        held = self._rounds.get(self._view)
        return None if held is None or held.proposal is None else held.proposal.block

    def is_withdrawn(self, view: int) -> bool:
        """[D] Return whether a view's leader has passed its turn, or given up a proposal whose parent failed."""
        held = self._rounds.get(view)
        return held is not None and held.is_withdrawn

    def can_batch_wait(self, last_batch_view: int) -> bool:
        """[D] Return whether the node's next batch loses nothing by waiting for the next certificate.

        With collected votes, a leader proposes when it has the finalise votes for the parent. So a batch is in time if
        it leaves with that vote, and the leader's own if it is made just before the proposal.
        """
        if self._overlaps or self._signer is None or self._ended or self.collector(self._view + 1) is None:
            return False
        if self.proposed_block is not None:
            return True
        return last_batch_view == self._view or (self._rounds.has_unfinalised_block and self.leader == self._signer)

    @property
    def is_ordering(self) -> bool:
        """Whether a block is being agreed on, so that the other validators have work too."""
        return self._rounds.has_unfinalised_block or self.proposed_block is not None

    @property
    def has_missing_blocks(self) -> bool:
        """Whether a certified block, or one of its ancestors, has yet to arrive."""
        return not self._ended and bool(self._unlinked_certificates or self._tree.missing)

    @property
    def finality_bound(self) -> int | None:
        """A height above which no block is final by this validator's votes so far; None if it cannot tell.

        A finalise vote follows a notarisation, and every notarised block of a later view extends a final one. So the
        newest notarised block is high enough, unless blocks have yet to arrive or the disk may have lost records.
        """
        if not self._may_vote or self._withholds_votes or self.has_missing_blocks or self._later_epoch_records.votes:
            return None
        newest = max(self._tree.linked.values(), key=lambda block: block.view)
        if any(vote.view > newest.view for vote in self._rounds.own_votes(VoteKind.FINALISE)):
            return None
        return self._last_height if self._is_past_epoch_end(newest.height) else newest.height

    def next_epoch_engine(
        self, validators: Validators, last_height: int | None, *, allows_passing: bool = False
    ) -> Simplex:
        """Return the next epoch's engine, not yet started, with the data that this engine has kept for it.

        That data is this node's recovered votes, early messages, whether the node has work, and the certificate
        that ended this epoch.
        """
        assert self._ended, "the last block of the epoch is not final yet"
        assert validators.epoch == self._epoch + 1, "epochs follow each other"
        final = self._final_certificate
        successor = Simplex(
            network_id=self._network_id,
            validators=validators,
            keypair=self._keypair,
            recovered=self._later_epoch_records.from_epoch(self.final, validators.epoch),
            view_timeout_ms=self._configured_timeouts_ms[0],
            view_timeout_cap_ms=self._configured_timeouts_ms[1],
            last_height=last_height,
            previous=final if final is not None and final.view >= self.final.view else None,
            may_vote=self._may_vote,
            allows_passing=allows_passing,
            quorum=self._quorum_override,
            faults=self._faults,
        )
        if self._withholds_votes:
            successor.withhold_votes()
        successor._node_has_work = self._node_has_work
        seats = (
            validators.signer_index(self._validators.members[signer].key) for signer in self._timeouts.silent_leaders
        )
        successor._timeouts.silent_leaders = {seat for seat in seats if seat is not None}
        successor.set_collectors(self._collectors, announces=self._announces, overlaps=self._overlaps)
        successor.leaders.inherit(self.leaders)
        successor.prefers_broadcast = self.prefers_broadcast
        successor.round_trip_ms, successor.proposes_early = self.round_trip_ms, self.proposes_early
        successor._early_from_view = self._early_from_view
        successor.detours = self.detours
        successor._voting_resumes_ms = self._voting_resumes_ms
        successor._buffered_inputs = self._early_messages.drain()
        return successor

    # --- the two doors ----------------------------------------------------------------------------------------------

    def start(self, now_ms: int) -> Sequence[Effect]:
        """Deliver the linked blocks, request missing ones, and resend the messages from before a restart."""
        self._now_ms = self._entered_ms = self._last_progress_ms = now_ms
        # A validator that is a quorum by itself replaces lost certificates. The newest supersedes most others.
        own = [vote for kind in VoteKind for vote in self._rounds.own_votes(kind)]
        for vote in sorted(own, key=lambda vote: -vote.view):
            self._try_build_certificate(vote.view, vote.kind, vote.block)
        if self._has_work():
            self._resend()
        if self._previous_epoch_certificate is not None:
            # Those who were in the old epoch to the end have it themselves.
            self._schedule_forwarding(self._previous_epoch_certificate, is_collected=bool(self._collectors))
        waiting, self._buffered_inputs = self._buffered_inputs, []
        for event in waiting:
            self._dispatch(event)
        return self._finish_step()

    def step(self, event: Input, now_ms: int) -> Sequence[Effect]:
        """Process one input at the given time. Execute the effects in order; at most one of them is a ``Persist``."""
        self._now_ms = max(now_ms, self._now_ms)
        self._dispatch(event)
        return self._finish_step()

    def _dispatch(self, event: Input) -> None:
        if isinstance(event, VoteArrived):
            if self._is_of_this_epoch(event, event.vote.epoch):
                self._on_vote(event.sender, event.vote)
        elif isinstance(event, ProposalArrived):
            if self._is_of_this_epoch(event, event.proposal.vote.epoch):
                self._on_proposal(event.sender, event.proposal)
        elif isinstance(event, CertificateArrived):
            if self._is_of_this_epoch(event, event.certificate.epoch):
                self._on_certificate(event.sender, event.certificate)
        elif isinstance(event, CertificateWanted):
            self._on_certificate_wanted(event)
        elif isinstance(event, WorkChanged):
            self._on_work_changed(event.has_work)
        elif self._ended:
            self.counters["epoch_over"] += 1
        elif isinstance(event, BlockArrived):
            self._on_block(event.block)
        elif isinstance(event, BlockChecked):
            self._on_checked(event)
        elif isinstance(event, BlockBuilt):
            self._on_built(event)
        elif isinstance(event, FinalReached):
            self._on_final_reached(event.block)
        elif isinstance(event, TimerFired):
            self._on_timer()
        else:
            raise TypeError(f"the Simplex engine has no handler for event {event!r}")

    def _finish_step(self) -> tuple[Effect, ...]:
        """End a step: apply all rules that are due, set the timer, and put its records ahead of its messages."""
        while not self._ended and (
            self._try_end_epoch()
            or self._link_certified_blocks()
            or (self._voting_resumes_ms is None and self._apply_voting_rule())
        ):
            pass
        if not self._ended:
            self._request_missing_certificates()
        self._set_timer()
        ahead, effects, records = self._effects_before_persist, self._out, self._records
        self._effects_before_persist, self._out, self._records = [], [], []
        # One group of records, ahead of the other messages: earlier than needed does no harm, and it is one
        # write to the disk instead of several.
        return (*ahead, Persist(tuple(records)), *effects) if records else (*ahead, *effects)

    def _apply_voting_rule(self) -> bool:
        """Apply the first due rule of those that lead to a signature. Return whether there was one."""
        return (
            self._finalise()
            or self._propose()
            or self._notarise()
            or self._withdraw()
            or (self.proposes_early and self._propose_early())
            or (self.passes_turns and self._pass_turn())
        )

    def _pause_voting(self) -> None:
        """[D] Let a slow signer's node read its backlog before it votes again. Only the timer ends the pause."""
        if self._keypair and self._keypair.signing_ms and self.is_voting and self._voting_resumes_ms is None:
            pause_ms = min(_SIGNATURES_PER_PAUSE * self._keypair.signing_ms, self._timeouts.interval_ms)
            self._voting_resumes_ms = self._now_ms + pause_ms
            self.counters["voting_pause"] += 1

    # --- restart ----------------------------------------------------------------------------------------------------

    def _recover(self, recovered: RecoveredState) -> None:
        """Restore this node's votes and certificates, and enter the view after the highest certificate.

        It may have voted in later views, if a damaged disk has lost certificates. Those votes still bind it. It does
        not resume there, because peers that never got the lost certificate may need its vote to build it again.
        """
        final_view = recovered.final.view
        certificates = [certificate for certificate in recovered.certificates if certificate.epoch == self._epoch]
        for certificate in certificates:
            if certificate.kind is VoteKind.FINALISE:
                held = self._final_certificate
                if certificate.view >= final_view and (held is None or certificate.view > held.view):
                    self._final_certificate = certificate
                    final_view = certificate.view
                if certificate.block == recovered.final.id:
                    self._tree.final_proof = certificate
        self._rounds.drop_up_to(final_view)
        for certificate in certificates:
            self._view = max(self._view, self._view_shown_by(certificate))
            if certificate.view > final_view and certificate.kind is not VoteKind.FINALISE:
                held_round = self._rounds.get_or_create(certificate.view)
                held_round.certificates[certificate.kind] = certificate
                held_round.tally.add_certificate(certificate)
                if certificate.kind is VoteKind.NOTARISE:
                    self._unlinked_certificates[certificate.view] = certificate
                    self._to_finalise.append(certificate.view)
                    self._rounds.top_notarised = max(self._rounds.top_notarised, certificate.view)
                else:
                    self._rounds.top_nullified = max(self._rounds.top_nullified, certificate.view)
        self._view = self._rounds.first_open_view(self._view)
        self._previous_view = self._view - 1
        for vote in recovered.votes:
            if vote.epoch != self._epoch or vote.view <= final_view:
                continue
            if self._signer is not None and vote.signer != self._signer:
                continue
            held_round = self._rounds.get_or_create(vote.view)
            held_round.own[vote.kind] = vote
            if self._signer is not None:
                held_round.tally.add(self._own_key, vote, checked=True)
            block_voted_for = self._tree.get(vote.block)
            if vote.kind is VoteKind.NOTARISE and block_voted_for is not None:
                if block_voted_for.header.proposer == self._own_key:
                    held_round.proposal = Proposal(block_voted_for, vote)
        if self._previous_epoch_certificate is None and self._epoch > 0:
            before = [certificate for certificate in recovered.certificates if certificate.epoch == self._epoch - 1]
            final = [certificate for certificate in before if certificate.kind is VoteKind.FINALISE]
            self._previous_epoch_certificate = max(final, key=lambda certificate: certificate.view, default=None)

    # --- epochs -----------------------------------------------------------------------------------------------------

    def _is_of_this_epoch(self, event: VoteArrived | ProposalArrived | CertificateArrived, epoch: int) -> bool:
        """[D] Return whether a message belongs to this epoch. Others are buffered, answered or counted."""
        if epoch == self._epoch and not self._ended:
            return True
        self.counters["other_epoch"] += 1
        if epoch == self._epoch + 1 and self._last_height is not None:
            if self._early_messages.add(event):
                self.counters["early"] += 1
        elif isinstance(event, CertificateArrived) and self._is_newest(event.certificate):
            pass  # It is as far as this node.
        elif epoch <= self._epoch:
            # Whoever speaks of an epoch that is over is behind: what ended it leads on.
            ended_it = self._previous_epoch_certificate if epoch == self._epoch - 1 else None
            shown = event.certificate if isinstance(event, CertificateArrived) else None
            if ended_it and shown and shown.kind is VoteKind.FINALISE and shown.view >= ended_it.view:
                # It has ended that epoch too. Over a slow link, two nodes would answer each other's proof for ever.
                self._send_catch_up(event.sender, omitted=ended_it)
            else:
                self._send_catch_up(event.sender, *(() if ended_it is None else (ended_it,)))
        return False

    def _is_past_epoch_end(self, height: int) -> bool:
        """Return whether blocks of this height are closing blocks, which only serve to finalise the epoch's last
        block.
        """
        return self._last_height is not None and height > self._last_height

    def _try_end_epoch(self) -> bool:
        """[D] End the epoch if its last block is final. Nothing more is signed in it."""
        if self._last_height is None or self._tree.final.height < self._last_height:
            return False
        self._ended = True
        self._out.append(EpochEnded(self.final, self._closing_blocks))
        return True

    # --- inputs -----------------------------------------------------------------------------------------------------

    def _on_vote(self, sender: bytes, vote: Vote) -> None:
        self._mark_alive(sender, vote.signer)
        if not 0 <= vote.signer < len(self._validators):
            self._out.append(Offence(sender, "unknown_signer"))
            return
        if vote.signer in self.leaders.penalised and self._validators.signer_index(sender) in (vote.signer, None):
            self.leaders.on_vote(vote.signer, vote.kind, vote.view, self._now_ms)
        if vote.view <= self._rounds.final_view or vote.view < self._view - self._view_window:
            self.counters["past_view"] += 1
            self._send_catch_up(sender)
            return
        if vote.view > self._view + self._view_window:
            self.counters["far_view"] += 1
            return
        held = self._rounds.get_or_create(vote.view)
        if held.tally.has_vote(vote):
            # Somebody says it again: it may be stuck behind.
            if vote.view < self._view:
                self._send_catch_up(sender)
            return
        self._out.extend(held.tally.add(sender, vote))
        if vote.view == self._view and self._resends:
            # Others are back and in this view: no reason to go on whispering.
            self._resends, self._resend_at_ms = 0, None
        if vote.kind is VoteKind.NULLIFY and vote.signer == self._validators.leader(vote.view):
            self._follow_pass(held, vote)
        self._try_build_certificate(vote.view, vote.kind, vote.block)

    def _on_proposal(self, sender: bytes, proposal: Proposal) -> None:
        self._mark_alive(sender, proposal.vote.signer)
        vote, header = proposal.vote, proposal.block.header
        if header.epoch != self._epoch:
            self.counters["other_epoch"] += 1
            return
        if vote.view <= self._rounds.final_view or vote.view < self._view:
            # Too late to vote for; but it may be a notarised block that is missing here.
            self._on_block(proposal.block)
            return
        if vote.view > self._view + self._view_window:
            self.counters["far_view"] += 1
            return
        held = self._rounds.get_or_create(vote.view)
        again = self._faults.accept_equivocation
        if held.proposal is not None and (
            held.proposal.vote == vote or (held.tally.has_equivocated(vote.signer) and not again)
        ):
            return
        if vote.kind is not VoteKind.NOTARISE or vote.block != header.id or vote.view != header.view:
            self._out.append(Offence(sender, "bad_proposal"))
            return
        if vote.signer != self._validators.leader(vote.view):
            self._out.append(Offence(sender, "not_leader"))
            return
        # The one vote that is checked at once: everything that follows is done on the leader's word.
        if not verify_votes(self._network_id, self._validators, [vote])[0]:
            self._out.append(Offence(sender, "bad_signature"))
            return
        self._out.extend(held.tally.add(sender, vote, checked=True))
        if not self._has_valid_constants(header):
            self._out.append(Offence(self._validators.members[vote.signer].key, "bad_header"))
        elif held.proposal is None or again:
            if held.proposal is not None:
                held.check_asked, held.verdict = False, None
                held.own.pop(VoteKind.NOTARISE, None)
            self._hold_proposal(held, proposal)
            self._timeouts.mark_alive(vote.signer)  # Behind a cut link, nothing else of it arrives.
            self._send_detours(sender, proposal)
            self._tree.add(proposal.block)
        self._try_build_certificate(vote.view, vote.kind, vote.block)

    def _hold_proposal(self, held: Round, proposal: Proposal) -> None:
        held.proposal, held.proposed_ms = proposal, self._now_ms
        self.leaders.on_proposal(proposal.vote.view, self._now_ms)

    def _send_detours(self, sender: bytes, message: Proposal | Certificate) -> None:
        if self.detours:
            self._out.extend(Send(peer, message) for peer, sources in self.detours.items() if sender in sources)

    def _on_certificate(self, sender: bytes, certificate: Certificate) -> None:
        self._mark_alive(sender)
        view, kind = certificate.view, certificate.kind
        rival = self._conflicting_certificate(certificate)
        if rival is None:
            if view <= self._rounds.final_view:
                self.counters["superseded_certificate"] += 1
                if not self._is_newest(certificate):
                    self._send_catch_up(sender)
                return
            held = self._rounds.get(view)
            if held is not None and kind in held.certificates:
                # Known. A peer that still thinks this is the newest one is behind.
                if view < self._view - 1 and not self._is_newest(certificate):
                    self._send_catch_up(sender)
                return
        known = self._rounds.get(view)
        tally = None if known is None else known.tally
        fault = find_certificate_fault(
            certificate, self._network_id, self._validators, self._quorum, known=tally, faults=self._faults
        )
        if fault is not None:
            self._out.append(Offence(sender, fault))
        elif rival is not None:
            self._out.append(Contradiction(rival, certificate))
        else:
            self._send_detours(sender, certificate)
            self._accept_certificate(certificate, sender)

    def _conflicting_certificate(self, certificate: Certificate) -> Certificate | None:
        """Return a held certificate that conflicts with this one.

        If both are valid, more than f validators are faulty.
        """
        held = self._rounds.get(certificate.view)
        final = self._final_certificate
        same_kind = None if held is None else held.certificates.get(certificate.kind)
        if same_kind is not None and same_kind.block != certificate.block:
            return same_kind
        if final is not None and final.view == certificate.view and final.block != certificate.block:
            return final
        if certificate.kind is VoteKind.FINALISE and certificate.view > self._rounds.final_view and held is not None:
            nullification = held.certificates.get(VoteKind.NULLIFY)
            notarisation = held.certificates.get(VoteKind.NOTARISE)
            if nullification is not None:
                return nullification
            if notarisation is not None and notarisation.block != certificate.block:
                return notarisation
        return None

    def _on_certificate_wanted(self, wanted: CertificateWanted) -> None:
        """[D] Send a peer the certificates that it lacks. The finalisation goes first, as it may supersede the rest."""
        self._mark_alive(wanted.sender)
        answer: list[Certificate] = []
        if self._previous_epoch_certificate is not None and wanted.from_view <= self._previous_epoch_certificate.view:
            answer.append(self._previous_epoch_certificate)
        if self._final_certificate is not None and wanted.from_view <= self._rounds.final_view:
            answer.append(self._final_certificate)
        last = min(wanted.to_view, self._view)
        for view in range(max(wanted.from_view, self._rounds.final_view + 1), last + 1):
            if len(answer) >= _MAX_CERTIFICATES_PER_ANSWER:
                break
            answer.extend(self._rounds.certificates(view))
        answer.extend(newest for newest in self.newest_certificates() if newest not in answer)
        self._out.extend(Send(wanted.sender, certificate) for certificate in answer)

    def _on_block(self, block: Block) -> None:
        """[D] Accept a fetched block that is certified, or is an ancestor of a certified block."""
        if block.id not in self._tree.missing:
            self.counters["unasked_block"] += 1
            return
        del self._tree.missing[block.id]
        self._requested_blocks.discard(block.id)
        self._tree.add(block)
        self._store(block)

    def _on_checked(self, checked: BlockChecked) -> None:
        held = self._rounds.get(checked.view)
        if held is None or held.proposal is None or held.proposal.block.id != checked.block or not held.check_asked:
            self.counters["stale_check"] += 1
            return
        if held.verdict is None:
            held.verdict = checked.ok

    def _on_built(self, built: BlockBuilt) -> None:
        """[P1] Turn the node's block into the proposal. Its vote is persisted before it is sent."""
        held = self._rounds.get(built.view)
        if built.view < self._view or held is None or held.build_asked is None:
            self.counters["stale_build"] += 1
            return
        requested, held.build_asked = held.build_asked, None
        if built.block is None:
            held.build_declined_ms = self._now_ms
            return
        if VoteKind.NOTARISE in held.own or VoteKind.NULLIFY in held.own:
            return
        header = built.block.header
        assert header.parent == requested, "the node built on another parent"
        is_early = built.view > self._view
        parent = self._early_parent(built.view) if is_early else self._parent_of_proposal(self._view, header.parent)
        if parent is None:
            # Something else became final meanwhile, or the parent is in doubt. A later conclusion asks again.
            return
        assert self._has_valid_constants(header), "the node built a block with foreign constants"
        assert self._is_valid_child(header, parent), "the node built a block that does not follow its parent"
        assert not (self._is_past_epoch_end(header.height) and built.block.digests), "the node filled a closing block"
        self._tree.add(built.block)
        self._store(built.block)
        vote = self._sign_vote(held, VoteKind.NOTARISE, built.view, built.block.id)
        if vote is None:
            # No other block is asked for in this view: the signer may have signed this one.
            held.build_asked, held.is_build_early = requested, False
            return
        proposal = Proposal(built.block, vote)
        self._hold_proposal(held, proposal)
        held.verdict = True
        if is_early:
            self.counters["early_proposal"] += 1
        self._out.append(Broadcast(proposal))
        self._try_build_certificate(built.view, VoteKind.NOTARISE, built.block.id)

    def _on_final_reached(self, ref: BlockRef) -> None:
        """[D] Advance to a final block that the node got by syncing. Earlier blocks are neither fetched nor kept."""
        if ref.view <= self.final.view:
            return
        self._tree.advance_final(ref, None)
        if ref.view > self._rounds.final_view:
            self._rounds.drop_up_to(ref.view)
        self._drop_unlinked(ref.view)
        if self._view <= ref.view:
            self._pause_voting()
            self._enter_view(ref.view + 1)

    def _on_work_changed(self, has_work: bool) -> None:
        self._node_has_work = has_work
        held = self._rounds.get(self._view)
        if has_work and held is not None:
            held.build_declined_ms = None

    def _on_timer(self) -> None:
        self._timer_at_ms = None
        if self._voting_resumes_ms is not None and self._now_ms >= self._voting_resumes_ms:
            self._voting_resumes_ms = None
        self._forward_due_certificates()
        self._timeouts.end_liveness_check(self._now_ms)
        deadline_ms = self._view_deadline_ms()
        if deadline_ms is not None and self._now_ms >= deadline_ms:
            self._nullify(self._view)
        if self._resend_at_ms is not None and self._now_ms >= self._resend_at_ms:
            self._resends += 1
            self._resend_at_ms = None
            if not self._overlaps:
                self._collects_from_view = self._view + _FALLBACK_VIEWS
            self._resend()
            self._last_certificate_request = None
            self._requested_blocks.clear()

    # --- certificates -----------------------------------------------------------------------------------------------

    def _try_build_certificate(self, view: int, kind: VoteKind, block: bytes) -> None:
        """Build and accept a certificate if the votes for this kind and block have reached a quorum."""
        held = self._rounds.get(view)
        if held is None or kind in held.certificates:
            return
        certificate, found = held.tally.certificate(kind, block, self._quorum)
        self._out.extend(found)
        if certificate is None:
            return
        rival = self._conflicting_certificate(certificate)
        if rival is not None:
            self._out.append(Contradiction(rival, certificate))
        else:
            self._accept_certificate(certificate)

    def _accept_certificate(self, certificate: Certificate, sender: bytes = b"") -> None:
        """[P4] Store a valid certificate, forward it, and advance the view. No ``sender``: it was built here."""
        view, kind = certificate.view, certificate.kind
        self._last_progress_ms = self._now_ms
        if self._overlaps and view >= self._view and self._work_since_ms is not None:
            self._timeouts.on_view_ended(self._now_ms - self._view_began_ms())
        self._records.append(
            CertificateRecord(int(kind), certificate.epoch, view, certificate.block, certificate.encode())
        )
        known = self._rounds.get(view)
        if known is not None:
            self._out.extend(known.tally.add_certificate(certificate))
        has_voted = known is not None and VoteKind.NOTARISE in known.own
        if view >= self._view and kind is not VoteKind.NULLIFY and not has_voted:
            self._pause_voting()
        is_collected = sender in self._collectors
        if self._announces and not sender:
            if self._signer in [self._validators.leader(view + later) for later in _COLLECTOR_VIEW_OFFSETS[kind]]:
                is_collected = True
                # It need not wait for the disk, unless it may hold a vote that was signed in this step.
                (self._out if must_be_durable(self._records) else self._effects_before_persist).append(
                    Broadcast(certificate)
                )
        if kind is VoteKind.FINALISE:
            # [P5] All before it is superseded. Back to the base timeout.
            self._schedule_forwarding(certificate, is_collected=is_collected)
            self._final_certificate = certificate
            self._rounds.drop_up_to(view)
            self._timeouts.on_finalised()
            self._finalised_ms = self._now_ms
            self._drop_unlinked(view)
        else:
            held = self._rounds.get_or_create(view)
            held.certificates[kind] = certificate
            if known is None:
                held.tally.add_certificate(certificate)
            if view >= self._view and kind is VoteKind.NULLIFY:
                self._rounds.top_nullified = max(self._rounds.top_nullified, view)
                self._forward_certificate(certificate)
            if kind is VoteKind.NOTARISE:
                self._schedule_forwarding(certificate, is_collected=is_collected)
                self._unlinked_certificates[view] = certificate
                self._to_finalise.append(view)
                self._rounds.top_notarised = max(self._rounds.top_notarised, view)
                if view == self._view and VoteKind.NULLIFY in held.own:
                    # [D] Otherwise a slow network notarises every view just too late, and finalises none.
                    self._timeouts.double_timeout()
            elif view == self._view and not held.is_withdrawn and self._skip_deadline_ms(held) is None:
                leader = self._validators.leader(view)
                peers = set(range(len(self._validators))) - {self._seat, self._validators.signer_index(sender)}
                self._timeouts.on_nullified(leader, own=leader == self._seat, peers=peers, now_ms=self._now_ms)
        if view == self._view:
            self._rate_turn(known, is_nullified=kind is VoteKind.NULLIFY)
            sent_ms = self._sent_to_collector_ms if kind is VoteKind.NOTARISE else None
            self._enter_view(view + 1, collection_ms=0 if sent_ms is None else self._now_ms - sent_ms)
        elif view > self._view and (shown := self._view_shown_by(certificate)) > self._view:
            self._enter_view(shown)
        # No timer for what this one has made needless: what is not among the newest never is again, for the view and
        # the final view only grow. While blocks are made, the timer moves on with each of them and never fires.
        newest = self.newest_certificates()
        self._certificates_to_forward = [entry for entry in self._certificates_to_forward if entry[1] in newest]

    def _view_shown_by(self, certificate: Certificate) -> int:
        """[D] Return the view below which, by this certificate alone, every view has a certificate somewhere."""
        if self.allows_passing and certificate.kind is VoteKind.NULLIFY:
            return certificate.view - _MAX_PASS_VIEWS
        return certificate.view + 1

    def _rate_turn(self, held: Round | None, *, is_nullified: bool) -> None:
        """[D] Rate the leader of the view that is ending."""
        began_ms = self._view_began_ms()
        proposed_ms, batch_delay_ms, is_given_up = self._now_ms, 0, False
        if held is not None and held.is_withdrawn:
            is_nullified = False  # That may be the previous leader's fault. Only the time that it took counts.
        elif held is not None and held.proposal is not None:
            proposed_ms, batch_delay_ms = held.proposed_ms, held.batch_delay_ms
            # A node that holds the batches sees the others' wait only by their nullify votes.
            weight, found = held.tally.verified_weight(VoteKind.NULLIFY, ZERO_HASH, self._max_faulty_weight + 1)
            self._out.extend(found)
            is_given_up = is_nullified or weight > self._max_faulty_weight
            if held.proposal.block.digests and is_given_up:
                batch_delay_ms = self._now_ms - max(began_ms, proposed_ms)
                self._sent_to_collector_ms = None  # That wait is not the next leader's fault.
        self.leaders.on_turn_ended(
            self.leader,
            max(self._collection_ms, proposed_ms - began_ms),
            self._now_ms,
            self._entry_block_time_ms,
            is_nullified=is_nullified,
            was_idle=began_ms > self._entered_ms,
            batch_delay_ms=batch_delay_ms,
            is_given_up=is_given_up,
        )

    def _rate_passed_turns(self, views: range, collection_ms: int) -> None:
        """[D] Rate the leaders of views that are stepped over. The first may have collected this node's last vote."""
        for view in views:
            leader = self._validators.leader(view)
            if view == views.start and collection_ms:
                block_time_ms = self._entry_block_time_ms
                self.leaders.on_turn_ended(
                    leader, collection_ms, self._now_ms, block_time_ms, is_nullified=False, was_idle=False
                )
            elif self.is_withdrawn(view):
                self.counters["passed_view"] += 1
                self.leaders.on_turn_passed(leader)

    def _drop_unlinked(self, view: int) -> None:
        for old in [old for old in self._unlinked_certificates if old <= view]:
            del self._unlinked_certificates[old]

    def _schedule_forwarding(self, certificate: Certificate, *, is_collected: bool) -> None:
        """[D] Schedule a certificate to be forwarded after a delay.

        The paper forwards it at once, but usually all validators already have it. If a collector has broadcast it, the
        delay must outlast a slow view, or each view would take n * n messages again.
        """
        delay_ms = self._timeouts.interval_ms if is_collected else self._timeouts.forward_delay_ms
        insort(self._certificates_to_forward, (self._now_ms + delay_ms, certificate), key=itemgetter(0))

    def _forward_due_certificates(self) -> None:
        """[D] Forward the scheduled certificates that are due, unless newer ones have superseded them."""
        due = [certificate for at_ms, certificate in self._certificates_to_forward if at_ms <= self._now_ms]
        self._certificates_to_forward = [entry for entry in self._certificates_to_forward if entry[0] > self._now_ms]
        for certificate in due:
            if certificate in self.newest_certificates():
                self._forward_certificate(certificate)

    def _forward_certificate(self, certificate: Certificate) -> None:
        """[D] Broadcast a certificate, unless this validator's voting is suspended.

        Its peers would otherwise take it to be alive, and wait for a full timeout in each view that it leads.
        """
        if self._signer == self._seat:
            self._out.append(Broadcast(certificate))

    def _enter_view(self, view: int, *, collection_ms: int = 0) -> None:
        self._previous_view = view - 1
        if view <= self._rounds.top_nullified and (open_view := self._rounds.first_open_view(view)) > view:
            self._rate_passed_turns(range(view, open_view), collection_ms)
            view, collection_ms = open_view, 0
        self._view = view
        if (held := self._rounds.get(view)) is not None and held.is_build_early:
            held.build_asked, held.is_build_early = None, False  # The parent may be another now.
        self._collection_ms, self._sent_to_collector_ms = collection_ms, None
        self._entry_block_time_ms = self.final.time_ms
        self._entered_ms = self._now_ms
        self._resends = 0
        self._resend_at_ms = None
        self._catch_up_sent_ms.clear()
        self._rounds.forget_votes_below(view - self._view_window)

    # --- conclusions ------------------------------------------------------------------------------------------------

    def _link_certified_blocks(self) -> bool:
        """[P5] Report notarised blocks to the node, parents first, and then the final one.

        Record the missing blocks.
        """
        tree, final = self._tree, self._final_certificate
        tree.missing.clear()
        if final is not None and final.view > tree.final.view:
            if self._link_block(final):
                ref = tree.linked[final.block]
                if self._is_past_epoch_end(ref.height):
                    # [D] It has done what it was for: its ancestor that ends the epoch is final.
                    below = {name for name, other in tree.linked.items() if not self._is_past_epoch_end(other.height)}
                    self._closing_blocks = tree.path(final.block, below)
                    ref = tree.linked[self._closing_blocks[0].header.parent]
                tree.advance_final(ref, final)
                self._out.append(Finalised(ref, final))
                return True
        for view in sorted(self._unlinked_certificates) if self._unlinked_certificates else ():
            if self._link_block(self._unlinked_certificates[view]):
                del self._unlinked_certificates[view]
                return True
        return False

    def _link_block(self, certificate: Certificate) -> bool:
        """Report a certified block and its unlinked ancestors to the node, if all of them are held."""
        link = self._tree.link_block(certificate)
        if link.leaves_out_final:
            self._out.append(Contradiction(self._tree.final_proof, certificate))
        for block in link.path:
            self._store(block)
            notarisation = self._rounds.certificate(block.header.view, VoteKind.NOTARISE)
            proof = notarisation if notarisation is not None and notarisation.block == block.id else certificate
            self._out.append(Notarised(BlockRef.of(block.header), proof))
        return link.complete

    def _finalise(self) -> bool:
        """[P4] Vote to finalise each notarised view that this validator did not vote to nullify.

        It never waits for payload: the notarisation proves that more than f honest validators hold it. In a view that
        is nullified too the vote would be in vain.
        """
        if not self._to_finalise:
            return False
        views, self._to_finalise = sorted(self._to_finalise), []
        for view in views:
            held = self._rounds.get(view)
            if self._signer is None or held is None or VoteKind.NULLIFY in held.certificates:
                continue
            if VoteKind.FINALISE not in held.own and VoteKind.NULLIFY not in held.own and not held.nullify_asked:
                block = held.certificates[VoteKind.NOTARISE].block
                if vote := self._sign_vote(held, VoteKind.FINALISE, view, block):
                    self._cast_vote(vote)
                    self._try_build_certificate(view, VoteKind.FINALISE, block)
        return True

    def _nullify(self, view: int) -> None:
        """[P2] Vote to nullify a view, unless this validator has voted to finalise it."""
        held = self._rounds.get_or_create(view)
        if self._signer is None or VoteKind.NULLIFY in held.own or VoteKind.FINALISE in held.own:
            return
        held.nullify_asked = True
        if vote := self._sign_vote(held, VoteKind.NULLIFY, view, ZERO_HASH):
            self._out.append(Broadcast(vote))
            self._try_build_certificate(vote.view, VoteKind.NULLIFY, ZERO_HASH)

    def _pass_turn(self) -> bool:
        """[D] Vote to nullify a coming view of this validator. A leader with penalty points must take its turns."""
        if self._signer is None or not self.allows_passing or not self.has_work:
            return False
        last = self._view + _PASS_VIEWS
        view = last - (last - self._signer) % len(self._validators)
        held = self._rounds.get_or_create(view)
        if held.own or self._signer in self.leaders.penalised:
            return False
        held.is_withdrawn = True
        self.counters["own_pass"] += 1
        self._nullify(view)
        return True

    def _follow_pass(self, held: Round, vote: Vote) -> None:
        """[D] Join a leader's vote to nullify its coming view, so that the view is over before it begins."""
        if self.allows_passing and self._view < vote.view <= self._view + _MAX_PASS_VIEWS:
            held.is_withdrawn, found = held.tally.verify_vote(VoteKind.NULLIFY, vote.signer)
            self._out.extend(found)
            if held.is_withdrawn and VoteKind.NULLIFY not in held.certificates and self._voting_resumes_ms is None:
                self.counters["followed_pass"] += 1
                self._nullify(vote.view)

    def _propose(self) -> bool:
        """[P1] Ask the node for a block, if this validator leads the view and there is work.

        If the node has work, it asks at once. If the block would only finalise a notarised parent, it first waits for
        that parent's finalise votes; otherwise an idle network would never stop making empty blocks.
        """
        if self._signer is None or self.leader != self._signer or not self._has_work():
            return False
        held = self._rounds.get_or_create(self._view)
        if held.build_asked is not None or VoteKind.NOTARISE in held.own or VoteKind.NULLIFY in held.own:
            return False
        due = self._now_ms >= self._build_at_ms()
        if not due and (not self._node_has_work or held.build_declined_ms is not None):
            return False
        if (
            not due
            and self._rounds.has_unfinalised_block
            and not self._overlaps
            and self.collector(self._view) is not None
        ):
            # [D] The finalise votes are on their way here, and their certificate can leave with the proposal.
            return False
        needed = due and (self._rounds.has_unfinalised_block or not self._node_has_work)
        parent = self._best_parent(self._view)
        if parent is None:
            return False
        closing = self._is_past_epoch_end(parent.height + 1)
        if closing and not due:
            # [D] Most probably the boundary block becomes final without it.
            return False
        held.build_asked = parent.id
        self._out.append(BuildBlock(self._view, parent, needed, closing=closing))
        return True

    def _propose_early(self) -> bool:
        """[D] Ask the node for the next view's block, while the votes for its parent are still on their way."""
        view = self._rounds.first_open_view(self._view + 1)
        parent = self._early_parent(view)
        if parent is None:
            return False
        held = self._rounds.get_or_create(view)
        if held.is_build_early or held.build_asked is not None or held.own:
            return False
        held.build_asked, held.is_build_early = parent.id, True
        self._out.append(BuildBlock(view, parent, is_early=True))
        return True

    def _early_parent(self, view: int) -> BlockRef | None:
        """[D] Return the current view's block if this validator may already propose on it in the next open ``view``."""
        signer = self._signer
        if signer is None or signer != self._validators.leader(view) or view < self._early_from_view:
            return None
        held = self._rounds.get(self._view)
        if held is None or held.proposal is None or not held.verdict:
            return None
        block, own = held.proposal.block, held.own.get(VoteKind.NOTARISE)
        if own is None or own.block != block.id or self._is_past_epoch_end(block.height + 1):
            return None
        if self._validators.members[signer].weight + self._max_faulty_weight >= self._quorum:
            return None  # The child could be notarised without any honest voter having checked the parent's quorum.
        is_in_doubt = held.tally.weight(VoteKind.NULLIFY, ZERO_HASH) or {self.leader, signer} & self.leaders.penalised
        return None if is_in_doubt else BlockRef.of(block.header)

    def _withdraw(self) -> bool:
        """[D] Vote to nullify a view at once if its proposal's parent is not notarised here, and its leader gives up.

        That is the fate of an early proposal whose parent has failed: its leader may not propose again.
        """
        held = self._rounds.get(self._view)
        if held is None or held.proposal is None or held.check_asked or held.is_withdrawn:
            return False
        if self._rounds.check_parent(self._view, held.proposal.block.header.parent, self._newest_finalised_id())[0]:
            return False
        if self.leader == self._signer:
            held.is_withdrawn, self._early_from_view = True, self._view + _CAUTIOUS_VIEWS
        else:
            held.is_withdrawn, found = held.tally.verify_vote(VoteKind.NULLIFY, self.leader)
            self._out.extend(found)
        if held.is_withdrawn:
            self.counters["withdrawn_proposal"] += 1
            self._nullify(self._view)
        return held.is_withdrawn

    def _notarise(self) -> bool:
        """[P3] Vote to notarise the leader's first proposal if it is valid, at most once per view."""
        held = self._rounds.get(self._view)
        if self._signer is None or held is None or held.proposal is None or VoteKind.NOTARISE in held.own:
            return False
        if held.verdict is False:
            return False
        block = held.proposal.block
        parent = self._parent_of_proposal(self._view, block.header.parent)
        if parent is None:
            return False
        if not self._is_valid_child(block.header, parent) or (self._is_past_epoch_end(block.height) and block.digests):
            held.verdict = False
            self._out.append(Offence(block.header.proposer, "bad_header"))
            return True
        if not held.check_asked:
            held.check_asked = True
            self._out.append(CheckBlock(block))
            return True
        if held.verdict is None:
            return False
        self._store(block)
        if vote := self._sign_vote(held, VoteKind.NOTARISE, self._view, block.id):
            self._cast_vote(vote)
            self._try_build_certificate(self._view, VoteKind.NOTARISE, block.id)
        return True

    def _cast_vote(self, vote: Vote) -> None:
        """[D] Send a vote to its collector, or to everybody. If no certificate follows, ``_resend`` broadcasts it."""
        collector = self.collector(vote.view + (2 if self._overlaps and vote.kind is VoteKind.FINALISE else 1))
        self._out.append(Broadcast(vote) if collector is None else Send(collector, vote))
        if collector is not None and vote.kind is VoteKind.NOTARISE:
            self._sent_to_collector_ms = self._now_ms

    # --- parents ----------------------------------------------------------------------------------------------------

    def _best_parent(self, view: int) -> BlockRef | None:
        """[P1] Return the parent for this node's proposal in ``view``, and request any certificates that it lacks."""
        parent, in_doubt = self._rounds.best_parent(view, self._newest_finalised_id(), self._tree.linked)
        if in_doubt is not None:
            self._want_certificates(*in_doubt)
        return None if parent is None else self._tree.linked[parent]

    def _parent_of_proposal(self, view: int, parent: bytes) -> BlockRef | None:
        """[P3] Return a proposal's parent if it is linked, and its notarisation and the gap's
        nullifications are held.
        """
        right, in_doubt = self._rounds.check_parent(view, parent, self._newest_finalised_id())
        if in_doubt is not None:
            self._want_certificates(*in_doubt)
        return self._tree.linked.get(parent) if right else None

    def _newest_finalised_id(self) -> bytes:
        """Return the id of the newest finalised block, even if that block has not been reported to the node yet."""
        return self.final.id if self._final_certificate is None else self._final_certificate.block

    def _has_valid_constants(self, header: Header) -> bool:
        return (
            header.network_id == self._network_id
            and header.epoch == self._epoch
            and header.validators_hash == self._validators.hash
            and is_possible_version(header.protocol_version)
            and header.proposer == self._validators.members[self._validators.leader(header.view)].key
        )

    @staticmethod
    def _is_valid_child(header: Header, parent: BlockRef) -> bool:
        return (
            header.parent == parent.id
            and header.height == parent.height + 1
            and header.time_ms > parent.time_ms
            and header.view > parent.view
        )

    # --- asking, helping, resending ---------------------------------------------------------------------------------

    def _want_certificates(self, from_view: int, to_view: int) -> None:
        self._certificates_wanted = (from_view, min(to_view, from_view + _MAX_REQUESTED_VIEWS - 1))

    def _request_missing_certificates(self) -> None:
        """[D] Request missing certificates: immediately once in a view, and again with each resend."""
        wanted, self._certificates_wanted = self._certificates_wanted, None
        if wanted is not None:
            requested = self._last_certificate_request
            if requested is None or (
                requested[0] != self._view and self._now_ms >= requested[1] + self._timeouts.interval_ms
            ):
                self._last_certificate_request = (self._view, self._now_ms)
                self._out.append(WantCertificates(*wanted))
        if not self._tree.missing:
            self._requested_blocks.clear()
            return
        self._requested_blocks.intersection_update(self._tree.missing)
        for name, certificate in self._tree.missing.items():
            if name not in self._requested_blocks:
                self._requested_blocks.add(name)
                keys = [self._validators.members[signer].key for signer in certificate.signers]
                self._out.append(WantBlock(name, tuple(key for key in keys if key != self._own_key)))

    def _is_newest(self, certificate: Certificate) -> bool:
        """Return whether a certificate matches one of this node's newest, which shows that its sender is not behind.

        Such a sender gets no reply. Otherwise two nodes would answer each other forever over a link that is slower than
        the rate limit.
        """
        stated = certificate.kind, certificate.view, certificate.block
        return any((own.kind, own.view, own.block) == stated for own in self.newest_certificates())

    def _send_catch_up(self, sender: bytes, *first: Certificate, omitted: Certificate | None = None) -> None:
        """[D] Send the newest certificates, at a bounded rate, to a peer whose message is for a past view.

        Not while this node itself has just moved: the peer's message then crossed our own certificate on the way.
        """
        if self._now_ms < self._last_progress_ms + self._timeouts.interval_ms:
            return
        helped_ms = self._catch_up_sent_ms.get(sender)
        if helped_ms is not None and self._now_ms < helped_ms + self._timeouts.interval_ms:
            return
        if len(self._catch_up_sent_ms) >= 1_024:
            self._catch_up_sent_ms.clear()
        self._catch_up_sent_ms[sender] = self._now_ms
        newest = [each for each in self.newest_certificates() if each not in first and each != omitted]
        self._out.extend(Send(sender, certificate) for certificate in (*first, *newest))

    def _resend(self) -> None:
        """[D] Resend this node's votes that no certificate covers yet, and the newest certificates.

        A notarise vote is resent with its proposal, so a leader that sent the proposal to only a few nodes cannot stall
        the view. When votes go to collectors, the first resend omits certificates and another leader's proposal: a
        collector can withhold only votes, and the network may just be slow.
        """
        if self._signer is None:
            if self._has_work():
                self._want_certificates(self._view, self._view)
            return
        held = self._rounds.get(self._view)
        only_votes = bool(self._collectors) and self._resends == 1
        if held is not None:
            notarise = held.own.get(VoteKind.NOTARISE)
            if notarise is not None:
                if held.proposal is not None and (not only_votes or held.proposal.vote == notarise):
                    self._out.append(Broadcast(held.proposal))
                if held.proposal is None or held.proposal.vote != notarise:
                    self._out.append(Broadcast(notarise))
            if VoteKind.NULLIFY in held.own:
                if held.proposal is not None and notarise is None:
                    # Whoever never saw it has no work, and would let this node want to leave the view for ever.
                    self._out.append(Broadcast(held.proposal))
                self._out.append(Broadcast(held.own[VoteKind.NULLIFY]))
        finalise = self._rounds.own_votes(VoteKind.FINALISE)
        self._out.extend(Broadcast(vote) for vote in finalise[-_RESENT_FINALISE_VOTES:])
        if not only_votes:
            self._out.extend(Broadcast(certificate) for certificate in self.newest_certificates())

    def _mark_alive(self, sender: bytes, author: int | None = None) -> None:
        """[D] Mark a validator as alive on any message, so that its views get the normal timeout again.

        A relayed vote counts for its ``author``. That is not verified, since a lie costs only a timeout.
        """
        signer = self._validators.signer_index(sender)
        if (alive := author if signer is None else signer) is not None:
            self._timeouts.mark_alive(alive)

    # --- clocks -----------------------------------------------------------------------------------------------------

    def _has_work(self) -> bool:
        """Return whether the node has work, a block is pending, or more than f validators want to leave the view."""
        if self._node_has_work or self._rounds.has_unfinalised_block:
            return True
        held = self._rounds.get(self._view)
        if held is None:
            return False
        if held.proposal is not None or VoteKind.NOTARISE in held.own:
            return True
        # More than f others want to leave the view, so an honest one has work that did not reach this node yet.
        own = 0
        if self._signer is not None and VoteKind.NULLIFY in held.own:
            own = self._validators.members[self._signer].weight
        weight, found = held.tally.verified_weight(VoteKind.NULLIFY, ZERO_HASH, self._max_faulty_weight + 1 + own)
        self._out.extend(found)
        return weight - own > self._max_faulty_weight

    def _view_began_ms(self) -> int:
        """Return when the view's timer started: on entering the view, or when work arrived if that was later."""
        return max(self._entered_ms, self._now_ms if self._work_since_ms is None else self._work_since_ms)

    def _view_deadline_ms(self) -> int | None:
        """Return when the view times out; None without work, or after this validator's nullify or finalise vote."""
        if self._signer is None or self._work_since_ms is None:
            return None
        held = self._rounds.get(self._view)
        if held is not None and (VoteKind.NULLIFY in held.own or VoteKind.FINALISE in held.own):
            return None
        pace = self._timeouts
        timeout_ms = pace.timeout_ms
        if (pace.silent_leaders and self.leader in pace.silent_leaders) or (held is not None and held.verdict is False):
            # Nothing to wait for: the leader is dead, or what it proposed can never be voted for.
            timeout_ms = pace.quick_timeout_ms
        deadline_ms, skip_ms = self._view_began_ms() + timeout_ms, self._skip_deadline_ms(held)
        return deadline_ms if skip_ms is None else min(deadline_ms, skip_ms)

    def _skip_deadline_ms(self, held: Round | None) -> int | None:
        """[D] Return when to give up on a skipped leader; None if it has proposed by then, or finality has stalled."""
        if not self.leaders.skipped:
            return None
        began_ms = self._view_began_ms()
        waiting_since_ms = began_ms if self._work_since_ms is None else max(self._finalised_ms, self._work_since_ms)
        if began_ms - waiting_since_ms >= _STALL_TIMEOUTS * self._configured_timeouts_ms[0]:
            return None
        wait_ms = self.leaders.proposal_timeout_ms(self.leader, self._entry_block_time_ms)
        if wait_ms is None or (wait_ms and held and held.proposal and held.proposed_ms <= began_ms + wait_ms):
            return None
        return began_ms + wait_ms

    def _build_at_ms(self) -> int:
        """Return the time at which the leader proposes a block even if that block is empty."""
        held, below = self._rounds.get(self._view), self._rounds.get(self._previous_view)
        grace_ms = self._timeouts.grace_ms
        if held is not None and held.build_declined_ms is not None:
            return held.build_declined_ms + grace_ms
        if below is not None and VoteKind.NOTARISE not in below.certificates and self._rounds.has_unfinalised_block:
            # A nullified view lies between: the finalise votes of the parent have had their time.
            return self._view_began_ms()
        if self.leaders.penalised and below and below.tally.weight(VoteKind.NULLIFY, ZERO_HASH):
            # [D] Some validators tried to skip the parent's leader, so its finalise votes may never reach a quorum.
            return self._view_began_ms() + min(grace_ms, self.leaders.pace_ms or 0)
        return self._view_began_ms() + grace_ms

    def _set_timer(self) -> None:
        """Set one timer for the earliest of the timeout, a resend, a pause's end, forwarding and an empty block."""
        if self._ended:
            self._work_since_ms = None
            if self._timer_at_ms is not None:
                self._timer_at_ms = None
                self._out.append(SetTimer(None))
            return
        work = self._has_work()
        if not work:
            self._work_since_ms = None
        elif self._work_since_ms is None:
            self._work_since_ms = self._now_ms
        if not work and not self._tree.missing:
            self._resend_at_ms = None
            self._resends = 0
        elif self._resend_at_ms is None:
            self._resend_at_ms = self._now_ms + self._timeouts.resend_pause_ms(self._resends)
        times: list[int] = []
        if self._resend_at_ms is not None:
            times.append(self._resend_at_ms)
        if self._voting_resumes_ms is not None:
            times.append(self._voting_resumes_ms)
        deadline_ms = self._view_deadline_ms()
        if deadline_ms is not None:
            times.append(deadline_ms)
        if self._certificates_to_forward:
            times.append(self._certificates_to_forward[0][0])
        if work and self._signer is not None and self.leader == self._signer:
            build_at_ms = self._build_at_ms()
            if build_at_ms > self._now_ms:
                times.append(build_at_ms)
        at_ms = min(times) if times else None
        if at_ms != self._timer_at_ms:
            self._timer_at_ms = at_ms
            self._out.append(SetTimer(at_ms))

    # --- small tools ------------------------------------------------------------------------------------------------

    def _store(self, block: Block) -> None:
        self._records.extend(self._tree.record_of(block))

    def _sign_vote(self, held: Round, kind: VoteKind, view: int, block: bytes) -> Vote | None:
        """Sign, persist and count a vote of this node. This enforces the three safety rules of Simplex.

        None if an external signer fails. The engine then observes until ``release_votes``.
        """
        assert self._keypair is not None
        if self._signer is None:
            return None
        assert kind not in held.own, "a second vote of this kind in this view"
        assert kind is not VoteKind.FINALISE or VoteKind.NULLIFY not in held.own, "finalise after nullify"
        assert kind is not VoteKind.NULLIFY or VoteKind.FINALISE not in held.own, "nullify after finalise"
        try:
            vote = Vote.make(self._network_id, self._epoch, view, kind, block, self._signer, self._keypair)
        except SignerFailed:
            self._signer = None
            return None
        held.own[kind] = vote
        self.leaders.on_vote(vote.signer, kind, view, self._now_ms)
        self._records.append(VoteRecord(vote.epoch, view, int(kind), block, vote.encode()))
        self._out.extend(held.tally.add(self._own_key, vote, checked=True))
        return vote
