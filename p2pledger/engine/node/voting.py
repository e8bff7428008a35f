"""A node's part in Simplex consensus.

A quorum notarises a block; then it is executed, and the next one may extend it; a second round of votes makes it final.
So the tip is the newest notarised block, and an executed block is rarely abandoned.

Consequences:

* **Pace.** A leader builds when its interval since the last block has passed (``pace.py``). Batches leave just before,
  so that they are checked by then, and carry all transactions that arrived meanwhile. Under steady load a block that
  would only carry its parent's roots waits a little longer: the next batch is near, and would otherwise queue for a
  whole view.
  Among distant validators batches leave sooner, and several in each view.
* **Verdicts** are for the present view: a later verdict can no longer lead to a vote.
* **A certified block binds everybody.** Voters hold its batches, so they are kept and fetched whatever their maker's
  lane. A node that cannot execute it, or gets another root, disagrees with a quorum, and stops.
* **Epochs.** Each has validators and an engine of its own. The next engine begins when the last block of the epoch is
  final and executed here. Blocks may be needed above that one to finalise it. These *closing blocks* only carry votes,
  and are then dropped. While a validator change is pending, blocks are produced until its epoch begins.
* **Restarts** (``primitives/chain/restarts.py``). Below an accepted restart the engine signs nothing and ignores its
  peers. The restart block starts a new engine, which gets only the votes and certificates of its own views from the
  disk.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from dataclasses import replace
from typing import Final

from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.consensus.simplex.engine import Simplex
from p2pledger.engine.ledger.outcome import TASKS_POSSIBLY_RUN
from p2pledger.engine.ledger.rules_in_force import activations
from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.effects import Effect, Halt, Stage
from p2pledger.engine.node.engines import make_simplex
from p2pledger.engine.node.family import ConsensusFamily, FamilyHost
from p2pledger.engine.node.pace import Pace
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.errors import NodeStopped, PeerFault
from p2pledger.primitives.faults import Faults

MANY_VALIDATORS: Final = 16
"""The number of validators from which a node limits its all-to-all messages, even at the cost of latency."""
_BATCH_TRANSIT_MS: Final = 6
"""The time allowed for a batch to reach a near leader and be checked; at most half the block interval."""
_BATCHES_PER_ROUND_TRIP: Final = 24
"""How many batches distant validators may send together in one round trip. Four then lose a few percent of latency."""
_STEADY_LOAD_GAP_MS: Final = 25
"""The longest gap between non-empty blocks that counts as steady load.

Under such load an empty block waits this long.
"""
_MAX_CLOSING_BLOCKS: Final = 64
"""The most closing blocks that are sent to prove an epoch's last block final."""


class SimplexFamily(ConsensusFamily):
    """The ``ConsensusFamily`` of a node under Simplex. ``quorum`` and ``faults`` are for tests only."""

    head_weight = 0
    max_referenced_batch_bytes = None

    def __init__(self, home: FamilyHost, recovery: Recovery, *, quorum: int | None, faults: Faults) -> None:
        self._host = home
        self._chain = home.chain
        self._pace = Pace(home.genesis.parameters.block_interval_ms)
        self._empty_pause_ms = 0
        self.tip = home.chain.root
        self._tip_changed_ms = 0
        """When the tip last changed."""
        self._non_empty_block_times_ms = 0, 0
        """The times of the last two blocks with batches."""
        self.may_produce = True
        self._quorum, self._faults = quorum, faults
        self._recovery = _recovery_since_restart(replace(recovery, state=None, batches=()), home.genesis)
        self._withholds_votes = False
        self._epoch_end: consensus.EpochEnded | None = None
        """Set when the epoch has ended and the next engine cannot start yet."""
        if home.genesis.excludes(home.final_block.header):
            raise NodeStopped(
                f"the final block of height {home.final_height} is on a chain that a restart has abandoned",
                hint="Move chain.db*, snapshots and index away (never votes.db), and start the node again",
                code="abandoned_block",
            )
        self._make_engine()
        self._pending_change_cache: tuple[int, int, bool] | None = None
        """A state and an epoch, with the cached result of ``has_pending_change``."""

    def _make_engine(self) -> None:
        """Make the engine above the final block: at the start, and after each restart block."""
        home = self._host
        self.pending_restart = home.genesis.restart_above(home.final_height)
        recovery = Recovery(may_vote=False)
        if self.pending_restart is None:
            recovery, self._recovery = self._recovery, recovery
        self.newest_finalisation = _newest_finalisation(recovery, home.final_block)
        self.validators = home.epochs.validators(home.final_version, home.epochs.epoch_after(home.final_height))
        self.engine: Simplex = make_simplex(
            home.genesis,
            home.keypair,
            recovery,
            final=home.final_block.header,
            validators=self.validators,
            quorum=self._quorum,
            faults=self._faults,
            allows_passing=self._allows_passing(),
        )
        if self._withholds_votes:
            self.engine.withhold_votes()

    def _allows_passing(self) -> bool:
        """Return whether this epoch's leaders may pass their turns.

        All nodes must agree, so a rules version that only their rules files activate does not count.
        """
        home = self._host
        activated = [
            version for version, epoch in activations(home.final_version).items() if epoch <= self.validators.epoch
        ]
        version = max([home.genesis.block.header.protocol_version, *activated])
        return Gate.PASSED_TURNS.applies(version) and len(self.validators) < MANY_VALIDATORS

    def withhold_votes(self, *, withholds: bool) -> None:
        self._withholds_votes = withholds
        if withholds:
            self.engine.withhold_votes()
        else:
            self.engine.release_votes()

    def on_signer_returned(self) -> None:
        if not self._withholds_votes:
            self.engine.release_votes()

    # --- for peers ------------------------------------------------------------------------------------------------

    def newest_certificates(self) -> tuple[Certificate, ...]:
        return self.engine.newest_certificates()

    def has_seen_block(self, block_id: bytes) -> bool:
        return False

    def epoch_closing_proof(self, height: int) -> tuple[list[bytes], bytes] | None:
        certificate, boundary = self.newest_finalisation, self._host.final_block
        if certificate is None or height != boundary.height or certificate.block == boundary.id:
            return None
        blocks: list[bytes] = []
        wanted = certificate.block
        while wanted != boundary.id:
            data = self._host.block(wanted)
            if data is None or len(blocks) == _MAX_CLOSING_BLOCKS:
                return None
            blocks.append(data)
            wanted = Block.decode(data).header.parent
        return blocks[::-1], certificate.encode()

    # --- pace -----------------------------------------------------------------------------------------------------

    def set_spare_cores(self, count: int) -> None:
        self._pace.has_own_core = count > 0

    @property
    def _interval_ms(self) -> int:
        return self._pace.interval_ms(self._host.out.now_ms)

    @property
    def batch_due_ms(self) -> int:
        """Return when to send a batch: just before the block interval ends, since no leader builds earlier."""
        offset_ms = self._host.clock.offset_ms
        begun_ms = min(self.tip.block.header.time_ms - offset_ms, self._tip_changed_ms)
        if (proposed := self.engine.proposed_block) is not None and (entry := self._chain.get(proposed.id)) is not None:
            begun_ms = max(begun_ms, min(proposed.header.time_ms - offset_ms, entry.seen_ms))
        interval_ms = self._interval_ms
        transit_ms = min(_BATCH_TRANSIT_MS, interval_ms // 2) + self.engine.round_trip_ms // 2
        return begun_ms + interval_ms - transit_ms

    @property
    def batch_gap_ms(self) -> int:
        return self.engine.round_trip_ms * len(self.validators) // _BATCHES_PER_ROUND_TRIP

    @property
    def batch_slot(self) -> int:
        """Return the current view, so that the node may send one batch per view.

        That is cheap, because it sends a message to the next leader in each view anyway.
        """
        return self.engine.view

    def can_batch_wait(self, last_slot: int) -> bool:
        # After a long block interval, the leader would take later batches too.
        return self._pace.floor_ms <= _STEADY_LOAD_GAP_MS and self.engine.can_batch_wait(last_slot)

    def batch_delay_ms(self, parameters: Parameters) -> int:
        """Return the longest time for which a transaction waits for others to share its batch.

        Every node must process every batch. So with many validators the delay grows with their number. If processor
        time is so scarce that votes are collected, each makes only one batch per view.
        """
        if len(self.validators) < MANY_VALIDATORS:
            return parameters.batch_delay_ms
        if self.engine.prefers_broadcast:
            return parameters.batch_delay_ms * len(self.validators) // MANY_VALIDATORS
        return max(parameters.batch_delay_ms, parameters.view_timeout_cap_ms)

    @property
    def is_ordering(self) -> bool:
        return self.engine.is_ordering or self.tip.outcome is None

    @property
    def is_skipped(self) -> bool:
        return self.engine.leaders.is_own_turn_skipped or not self.engine.is_voting

    def build_due_ms(self, parent: Entry, asked_ms: int, *, is_empty: bool = False) -> int:
        """Return when to build a block: one block interval after its parent, or longer for an empty one under load.

        The wait counts from ``asked_ms`` at the latest, since the parent's proposer may have a fast clock.
        """
        parent_ms, pause_ms = parent.block.header.time_ms, self._interval_ms
        if is_empty and parent_ms - self._non_empty_block_times_ms[0] <= _STEADY_LOAD_GAP_MS:
            pause_ms = max(pause_ms, self._empty_pause_ms)
        return min(parent_ms - self._host.clock.offset_ms, asked_ms) + pause_ms

    def adopt_parameters(self, parameters: Parameters) -> None:
        self._pace.floor_ms = parameters.block_interval_ms
        self._empty_pause_ms = min(_STEADY_LOAD_GAP_MS, parameters.view_timeout_ms // 8)
        self.engine.set_timeouts(parameters.view_timeout_ms, parameters.view_timeout_cap_ms)
        self.engine.leaders.pace_ms = max(parameters.block_interval_ms, _STEADY_LOAD_GAP_MS)
        self.engine.leaders.timeout_ms = parameters.view_timeout_ms

    @property
    def _may_have_unpublished_roots(self) -> bool:
        return self.tip.outcome is not None and self.tip.outcome.due is TASKS_POSSIBLY_RUN

    def vote_for_new_peer(self) -> Vote | None:
        """Return the vote that asks for a block that is perhaps needed.

        No timer resends it (``has_unpublished_roots``).
        """
        return self.engine.nullify_vote if self._may_have_unpublished_roots else None

    def has_unpublished_roots(self) -> bool:
        if self._may_have_unpublished_roots:
            # The peers may know that no block is needed. Asking them once in a view lets an idle network stay silent.
            return self.engine.is_voting and self.engine.nullify_vote is None
        return self.tip.due_height >= self.tip.block.height

    # --- batches --------------------------------------------------------------------------------------------------

    def in_flight_digests(self) -> Set[bytes]:
        """Return no batches. After a stall under Simplex, the other validators may lack any of them."""
        return frozenset()

    # --- blocks ---------------------------------------------------------------------------------------------------

    def on_blocks_received(self, blocks: Sequence[Block], sender: bytes) -> None:
        """Add requested blocks to the chain. A proposal is added only after the engine has validated it."""
        self._host.is_dirty = True
        for block in blocks:
            self._chain.add(block)

    def first_sender(self, block_id: bytes) -> bytes:
        return b""

    def descendant_producers(self, block_id: bytes) -> Iterator[bytes]:
        return iter(())

    @property
    def voting_view(self) -> int:
        return self.engine.view

    def on_built(self, block: Block) -> None:
        self._chain.add(block)
        self._host.out.trace_block(Stage.MADE, block)

    def on_accepted(self, entry: Entry) -> None:
        if entry.block.header.view > self.tip.block.header.view and not self._is_past_epoch_end(entry.block.height):
            self.tip, self._tip_changed_ms = entry, self._host.out.now_ms
            self._pace.count_block(self._tip_changed_ms)
            if entry.digests:
                self._non_empty_block_times_ms = self._non_empty_block_times_ms[1], entry.block.header.time_ms
        if entry.outcome is not None:  # It may have been executed for an early proposal.
            self.on_executed(entry)

    def on_executed(self, entry: Entry) -> None:
        header, head = entry.block.header, self._host.head.entry.block.header
        if entry.accepted and header.view > head.view and not self._is_past_epoch_end(header.height):
            self._host.move_head(entry, "the newest notarised block that is executed")

    def on_execution_failed(self, fault: PeerFault, sentence: str) -> Effect:
        return Halt("block_not_executable", sentence)

    def on_finalised(self, entry: Entry) -> None:
        if self._chain.get(self.tip.id) is not self.tip:
            self.tip = entry

    # --- epochs ---------------------------------------------------------------------------------------------------

    def begin_epoch(self) -> bool:
        home, ended = self._host, self._epoch_end
        if self.pending_restart is not None and home.final_height == self.pending_restart.header.height:
            self._epoch_end, self.tip = None, self._chain.root
            self._make_engine()
            home.out.log("info", "restarted", ("height", home.final_height), ("validators", len(self.validators)))
            return True
        if (
            ended is None
            or home.final_height < ended.block.height
            or home.rules.halt_if_next_unsupported(self._chain.root)
        ):
            return False
        self._epoch_end = None
        epoch = home.epochs.epoch_after(ended.block.height)
        self.validators = home.epochs.validators(home.final_version, epoch)
        self.engine = self.engine.next_epoch_engine(
            self.validators, home.epochs.last_height(epoch), allows_passing=self._allows_passing()
        )
        seat = self.validators.signer_index(home.keypair.public_key) is not None
        fields = (("epoch", epoch), ("height", ended.block.height), ("validators", len(self.validators)))
        home.out.log("info", "epoch", *fields, ("votes", str(seat).lower()))
        return True

    def _is_past_epoch_end(self, height: int) -> bool:
        """Return whether blocks of this height are closing blocks, which finalise the epoch's last block and are
        dropped.
        """
        last_height = self._host.epochs.last_height(self.validators.epoch)
        return last_height is not None and height > last_height

    def has_pending_change(self, entry: Entry) -> bool:
        if self._host.genesis.restarts and self._host.genesis.restart_at(entry.block.height):
            return True  # Proofs need a finalisation above the restart block.
        header = entry.block.header
        if header.validators_hash != self.validators.hash and Gate.NEW_VALIDATORS_FINALISE.applies(
            header.protocol_version
        ):
            return True  # Until their successors certify a block, no pin excludes the former validators.
        version = self._host.final_version if entry.outcome is None else entry.outcome.version
        epoch = self.validators.epoch
        if self._pending_change_cache is None or self._pending_change_cache[:2] != (version.generation, epoch):
            self._pending_change_cache = version.generation, epoch, self._host.epochs.has_pending_change(version, epoch)
        return self._pending_change_cache[2]

    # --- the engine -----------------------------------------------------------------------------------------------

    def apply_effect(self, effect: consensus.Effect) -> None:
        match effect:
            case consensus.EpochEnded():
                self._epoch_end = effect
            case consensus.WantBlock(block_id, _) if (data := self._host.block(block_id)) is not None:
                self._host.step_engine(consensus.BlockArrived(Block.decode(data)))
            case _:
                self._host.out.put(effect)


def _recovery_since_restart(recovery: Recovery, genesis: Genesis) -> Recovery:
    if not genesis.restarts:
        return recovery
    view = genesis.restarts[-1].header.view
    return replace(
        recovery,
        votes=tuple(data for data in recovery.votes if Vote.decode(data).view > view),
        certificates=tuple(data for data in recovery.certificates if Certificate.decode(data).view > view),
        blocks=tuple(data for data in recovery.blocks if Block.decode(data).header.view > view),
    )


def _newest_finalisation(recovery: Recovery, final: Block) -> Certificate | None:
    """Return the finalisation of the final block, or of the block that closed its epoch."""
    finalisations = [
        certificate
        for certificate in map(Certificate.decode, recovery.certificates)
        if certificate.kind is VoteKind.FINALISE and certificate.epoch == final.header.epoch
    ]
    own = [certificate for certificate in finalisations if certificate.block == final.id]
    newest = max(finalisations, key=lambda certificate: certificate.view, default=None)
    return own[0] if own else newest
