"""The interface between a node and its consensus family.

Either votes make blocks final (``voting.py``), or the heaviest chain is followed until a block is deep enough
(``heaviest.py``). Everything else of a node is the same for both: it holds batches, builds, validates and executes
blocks, and notifies its clients. The node delegates these differences to its family:

    ============================  ========================================  ==========================================
    question                      votes                                     the heaviest chain
    ============================  ========================================  ==========================================
    the tip: what to build on     the newest notarised block                the head that the engine follows
    when to build                 when the interval since the last block    at once: the engine has asked in its slot
                                  has passed
    when a batch is wanted        shortly before that                       at any time
    who holds a block's batches   whoever voted for it                      the peer that sent it
    a batch that a block names    is kept beyond its maker's lane           is kept while there is memory
    until when a verdict counts   as long as the view is voted in           as long as the chain has the block
    an accepted block that        stops the node: a quorum disagrees        is left as it is, and nobody builds on it
    cannot be executed
    validators                    may change with each epoch                are those of the genesis
    ============================  ========================================  ==========================================
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from typing import Protocol

from p2pledger import core
from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.node.archive import Archive
from p2pledger.engine.node.chain import Chain, Entry
from p2pledger.engine.node.effects import Effect
from p2pledger.engine.node.epochs import Epochs
from p2pledger.engine.node.ledger_clock import LedgerClock
from p2pledger.engine.node.outbox import Outbox
from p2pledger.engine.node.reorganisation import Head
from p2pledger.engine.node.rules import RulesVersions
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.restarts import Restart
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair


class FamilyHost(Protocol):
    """The part of a ``Node`` that a consensus family may use."""

    is_dirty: bool

    @property
    def genesis(self) -> Genesis: ...
    @property
    def keypair(self) -> Keypair: ...
    @property
    def archive(self) -> Archive: ...
    @property
    def chain(self) -> Chain: ...
    @property
    def head(self) -> Head: ...
    @property
    def epochs(self) -> Epochs: ...
    @property
    def out(self) -> Outbox: ...
    @property
    def clock(self) -> LedgerClock: ...
    @property
    def rules(self) -> RulesVersions: ...
    @property
    def final_height(self) -> int: ...
    @property
    def final_block(self) -> Block: ...
    @property
    def final_version(self) -> core.Version: ...

    def block(self, block_id: bytes) -> bytes | None:
        """Return the bytes of a block that the node has in memory or on disk, or None."""
        ...

    def step_engine(self, event: consensus.Input) -> None:
        """Give the engine an input. Its effects are executed after those of the previous input."""
        ...

    def move_head(self, entry: Entry, reason: str) -> None:
        """Follow the chain of an executed block."""
        ...


class ConsensusFamily(Protocol):
    """The interface of a consensus family, as the node uses it. The family owns the engine."""

    engine: consensus.Engine
    tip: Entry
    """The parent of the next block."""
    may_produce: bool
    """Whether this node makes blocks when its engine asks for one."""
    validators: Validators
    """The validators of the current epoch."""
    newest_finalisation: Certificate | None
    pending_restart: Restart | None
    """The next restart that the node has accepted and not reached. Until then it only fetches final blocks."""

    # --- for peers ------------------------------------------------------------------------------------------------

    @property
    def head_weight(self) -> int:
        """The fork-choice weight of the followed chain; 0 if the engine has no fork choice."""
        ...

    def newest_certificates(self) -> tuple[Certificate, ...]:
        """Return the certificates that bring a newly connected peer to the engine's view."""
        ...

    def has_seen_block(self, block_id: bytes) -> bool:
        """Return whether the engine already holds this block or has rejected it."""
        ...

    def epoch_closing_proof(self, height: int) -> tuple[list[bytes], bytes] | None:
        """Return the finality proof of an epoch's last block, if a closing block finalised it
        (``Node.epoch_closing_proof``).
        """
        ...

    # --- pace -----------------------------------------------------------------------------------------------------

    @property
    def batch_due_ms(self) -> int | None:
        """When to send a batch so that it reaches the next block; None means as soon as there is one."""
        ...

    def set_spare_cores(self, count: int) -> None:
        """Note how many cores the node has to itself, on which it may spend processor time to save latency."""
        return

    @property
    def batch_slot(self) -> int:
        """A number that changes when the node may send another batch, even if its last one is not ordered yet."""
        ...

    @property
    def batch_gap_ms(self) -> int:
        """The time between the batches of one slot; 0 if the node sends only one in each."""
        return 0

    def can_batch_wait(self, last_slot: int) -> bool:
        """Return whether a batch that is made at the next step of consensus would still reach the same block.

        ``last_slot`` is the ``batch_slot`` of this node's last batch.
        """
        return False

    def batch_delay_ms(self, parameters: Parameters) -> int:
        """Return the longest time for which a transaction waits for others to share its batch."""
        ...

    @property
    def is_ordering(self) -> bool:
        """Whether a block is being agreed on or executed. Streaming batches again would then only add to the load."""
        ...

    @property
    def is_skipped(self) -> bool:
        """Whether this node gets no turns as a Simplex leader, and so cannot order its own batches."""
        return False

    def build_due_ms(self, parent: Entry, asked_ms: int, *, is_empty: bool = False) -> int:
        """Return when to build a block on ``parent``, which the engine requested at ``asked_ms``.

        ``is_empty`` means that the new block would only carry its parent's roots.
        """
        ...

    def has_pending_change(self, entry: Entry) -> bool:
        """Return whether a validator change is pending after this block, so that blocks are needed to reach it."""
        ...

    def adopt_parameters(self, parameters: Parameters) -> None:
        """Adopt the timing parameters of the final state."""
        ...

    def has_unpublished_roots(self) -> bool:
        """Return whether scheduled tasks have changed the state, so that one more block is needed to carry its
        roots.
        """
        ...

    def begin_epoch(self) -> bool:
        """Make the engine of the next epoch, once the last block of this one is final and executed here.

        True if there is a new engine, which has to be started.
        """
        ...

    # --- batches --------------------------------------------------------------------------------------------------

    @property
    def max_referenced_batch_bytes(self) -> int | None:
        """Return the pool size, in bytes of non-final batches, up to which any batch that a block names is kept.

        None means that a limit per maker applies instead: the batches of an unaccepted block may exceed their maker's
        lane by the size of one block.
        """
        ...

    def in_flight_digests(self) -> Set[bytes]:
        """Return the ordered batches that need not be resent during a stall."""
        ...

    # --- blocks ---------------------------------------------------------------------------------------------------

    def on_blocks_received(self, blocks: Sequence[Block], sender: bytes) -> None:
        """Register blocks from a peer before the engine gets them."""
        ...

    def first_sender(self, block_id: bytes) -> bytes:
        """Return the peer that first sent a block, and so holds its batches; empty if unknown."""
        ...

    def descendant_producers(self, block_id: bytes) -> Iterator[bytes]:
        """Return the keys that have built on an unaccepted block. Under Simplex there are none."""
        ...

    @property
    def voting_view(self) -> int | None:
        """Return the view for which verdicts are needed; None if they are needed while the block is in the chain."""
        ...

    def on_built(self, block: Block) -> None:
        """Register this node's new block before the engine gets it."""
        ...

    def on_accepted(self, entry: Entry) -> None:
        """Handle a block that the engine has accepted for execution, or finalised."""
        ...

    def on_executed(self, entry: Entry) -> None: ...

    def on_execution_failed(self, fault: PeerFault, sentence: str) -> Effect:
        """Handle an accepted block that the ledger refuses to execute."""
        ...

    def on_finalised(self, entry: Entry) -> None:
        """Handle a block that has become the root of the chain."""
        ...

    def apply_effect(self, effect: consensus.Effect) -> None:
        """Carry out an effect that is specific to this family, or pass it on to the peer."""
        ...
