"""The interface of every consensus engine: it takes inputs and returns effects.

An engine never reads a clock, never touches a disk or a socket, and never sees a transaction or an account. It is told
the time and what happened; it answers with effects **in the order in which they must be executed**: a vote is persisted
before it is sent. The node (``engine.node``) executes the effects that concern the ledger (``CheckBlock``,
``BuildBlock``, ``Notarised``, ``Finalised``); the shell executes the rest (``Persist``, ``Broadcast``, ``Send``).

The node's obligations:

* ``CheckBlock(block)`` asks whether a proposed block may be voted for: every referenced batch held, checked and
  durable, the parent executed, roots and time right. The node answers with ``BlockChecked(view, id, ok)`` once it
  knows; a block whose batches are still on their way simply has no answer yet.
* ``BuildBlock(view, parent, needed)`` asks the leader's node for a block on ``parent``. It answers with
  ``BlockBuilt(block)``, at once or later (the parent may still be executing). A leader without work is never asked.
  ``BlockBuilt(None)`` means that there was no work after all. It is not allowed if a block, even an empty one, is
  *needed* to finalise the parent. An *early* request names a parent that is not notarised yet, and may stay unanswered.
* The engine persists its own votes, certificates, and the blocks that it voted for or hands over; the node writes
  ``FinalRecord`` and all records of batches.
* ``Notarised(id)`` tells the node to execute; ``Finalised(ref)`` that the block and its ancestors are final.
* The node says ``WorkChanged(True)`` while it knows of unfinished work that the engine cannot see (a held batch that is
  not yet in the notarised chain, the trailing empty block); the engine adds what it knows itself (a notarised block
  that is not yet final). Without work no timer runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.evidence import EvidenceKind
from p2pledger.primitives.chain.records import Record
from p2pledger.primitives.chain.votes import Certificate, Vote
from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class BlockRef:
    """An engine's reference to a block. ``view`` is a slot in the chain family; ``weight`` its fork-choice weight."""

    id: bytes
    parent: bytes
    height: int
    view: int
    time_ms: int
    proposer: bytes
    proof: bytes = b""
    weight: int = 0

    @classmethod
    def of(cls, header: Header) -> BlockRef:
        return cls(header.id, header.parent, header.height, header.view, header.time_ms, header.proposer, header.proof)


@dataclass(frozen=True, slots=True)
class Proposal:
    """A block and its leader's notarise vote, which serves as the leader's signature."""

    block: Block
    vote: Vote


# --- inputs ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Input:
    """Base class of an engine's inputs."""


@dataclass(frozen=True, slots=True)
class ProposalArrived(Input):
    """A proposal from a peer (``sender`` is the peer's node key, not necessarily the leader's)."""

    sender: bytes
    proposal: Proposal


@dataclass(frozen=True, slots=True)
class VoteArrived(Input):
    sender: bytes
    vote: Vote


@dataclass(frozen=True, slots=True)
class CertificateArrived(Input):
    sender: bytes
    certificate: Certificate


@dataclass(frozen=True, slots=True)
class CertificateWanted(Input):
    """A peer asks for the certificates of views in ``from_view .. to_view`` (inclusive) that it lacks."""

    sender: bytes
    from_view: int
    to_view: int


@dataclass(frozen=True, slots=True)
class BlockArrived(Input):
    """A block without votes.

    Under simplex it was fetched because a certificate names it. In the chain family all blocks arrive this way,
    announced or fetched. ``sender`` is a node key, or empty for a block from this node's own store.
    """

    block: Block
    sender: bytes = b""


@dataclass(frozen=True, slots=True)
class BranchArrived(Input):
    """Blocks from one peer, in any order, as an answer to ``WantBranch``. Their seals are checked all at once."""

    blocks: tuple[Block, ...]
    sender: bytes = b""


@dataclass(frozen=True, slots=True)
class BlockChecked(Input):
    """The node's verdict on whether a proposed block is valid."""

    view: int
    block: bytes
    ok: bool


@dataclass(frozen=True, slots=True)
class BlockBuilt(Input):
    """The node's answer to ``BuildBlock``: the new block for this view, or None if there was no work after all."""

    view: int
    block: Block | None


@dataclass(frozen=True, slots=True)
class BlockExecuted(Input):
    """The node has executed this block, so the engine may ask who can build on it. (Chain family.)"""

    block: bytes


@dataclass(frozen=True, slots=True)
class NonceSearchDone(Input):
    """The result of a ``SearchNonces`` request: a nonce, or None. (Proof of work.)"""

    view: int
    nonce: int | None


@dataclass(frozen=True, slots=True)
class FinalReached(Input):
    """The node has reached this final block, possibly by syncing. The engine can discard everything below it."""

    block: BlockRef


@dataclass(frozen=True, slots=True)
class WorkChanged(Input):
    has_work: bool


@dataclass(frozen=True, slots=True)
class TimerFired(Input):
    """The time of the last ``SetTimer`` has come (or passed; firing early or twice does no harm)."""


# --- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Effect:
    """Base class of an engine's effects."""


@dataclass(frozen=True, slots=True)
class Persist(Effect):
    """Store these records in order. An own vote and all earlier records must be durable before any later send."""

    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Broadcast(Effect):
    """Send a message to all other validators. Receivers ignore duplicates."""

    message: Proposal | Vote | Certificate


@dataclass(frozen=True, slots=True)
class Send(Effect):
    """Send a message to one peer, by node key."""

    to: bytes
    message: Proposal | Vote | Certificate


@dataclass(frozen=True, slots=True)
class WantCertificates(Effect):
    """Ask all peers, or those that seem to be ahead, for the certificates of these views."""

    from_view: int
    to_view: int


@dataclass(frozen=True, slots=True)
class WantBlock(Effect):
    """A certificate names a block whose bytes are missing: fetch it, from the signers in turn (node keys)."""

    block: bytes
    signers: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class SetTimer(Effect):
    """Send ``TimerFired`` to the engine at ``at_ms``; None cancels the timer.

    Each request replaces the previous one.
    """

    at_ms: int | None


@dataclass(frozen=True, slots=True)
class CheckBlock(Effect):
    block: Block


@dataclass(frozen=True, slots=True)
class BuildBlock(Effect):
    """Ask the node for a block. ``proof`` is copied into the header. A new ``BuildBlock`` replaces an unanswered one.

    Under Simplex, ``closing`` means that the parent ends an epoch and is not final yet, so the block must be empty.
    ``time_ms`` is the block's time, or 0 to let the node choose one after the parent's. ``is_early`` means that the
    parent is checked but not notarised yet. The node then executes it, and builds once it has a batch to order.
    """

    view: int
    parent: BlockRef
    needed: bool = False
    proof: bytes = b""
    closing: bool = False
    time_ms: int = 0
    is_early: bool = False


@dataclass(frozen=True, slots=True)
class Notarised(Effect):
    """The block may be executed. Parents are reported before their children.

    The certificate is its own or that of a descendant, which is equivalent: a block is only ever voted for on a
    notarised parent.
    """

    block: BlockRef
    certificate: Certificate


@dataclass(frozen=True, slots=True)
class Finalised(Effect):
    """This block, and so all its ancestors, are final. Heights only grow.

    ``certificate`` is None in the chain family, where the blocks above are the proof. For the last block of an epoch it
    may name a closing block above it (``EpochEnded``).
    """

    block: BlockRef
    certificate: Certificate | None


@dataclass(frozen=True, slots=True)
class EpochEnded(Effect):
    """The epoch has ended with this final block. Simplex only.

    The engine votes no more. The node makes the next one (``Simplex.next_epoch_engine``) as soon as it knows its
    validators, and starts it; until then this one keeps early messages, and afterwards it may be dropped. ``closing``
    are the blocks above it that made it final, oldest first, the last one named by the finalisation: usually none. They
    are not part of the chain, and their execution results are dropped. Peers may need them to check the finalisation.
    """

    block: BlockRef
    closing: tuple[Block, ...] = ()


@dataclass(frozen=True, slots=True)
class Announce(Effect):
    """Send a block to all peers: this node's own, or a new head. (Chain family.)"""

    block: Block


@dataclass(frozen=True, slots=True)
class BlockAccepted(Effect):
    """The block's producer, proof and content are valid, so it may be executed.

    Parents come first. Chain family only.
    """

    block: BlockRef


@dataclass(frozen=True, slots=True)
class BlocksDropped(Effect):
    """The engine has dropped these non-final blocks, and needs no verdict on them.

    Their dependent data may be freed. If they arrive again they are validated again. (Chain family.)
    """

    blocks: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class HeadMoved(Effect):
    """The followed chain now ends in ``head``. ``ancestor`` is the last block shared with the previous chain.

    ``reason`` is a readable explanation, with the rival's weight if there is one. Chain family only.
    """

    head: BlockRef
    ancestor: bytes
    reason: str


@dataclass(frozen=True, slots=True)
class WantBranch(Effect):
    """Fetch ``block`` and its unknown ancestors, newest first, from ``sender`` (a node key)."""

    block: bytes
    sender: bytes


@dataclass(frozen=True, slots=True)
class SearchNonces(Effect):
    """Try the nonces ``start .. start + count - 1``, appended to ``prefix``, against ``target``.

    A new ``SearchNonces`` replaces an unanswered one. (Proof of work.)
    """

    view: int
    prefix: bytes
    start: int
    count: int
    target: int


@dataclass(frozen=True, slots=True)
class Evidence(Effect):
    """Evidence of equivocation: two conflicting signed messages of one key, in the format of ``chain/evidence.py``.

    The node reports it to the ledger, with the same ``kind``, ``first`` and ``second``.
    """

    kind: EvidenceKind
    first: bytes
    second: bytes


@dataclass(frozen=True, slots=True)
class Contradiction(Effect):
    """Two valid certificates that cannot both exist while at most f validators are faulty. The node must stop.

    ``first`` is None where the last final block is known without its certificate. In the chain family ``first`` is the
    last final block, and ``second`` the last block of a chain that leaves it out and that should have won.
    """

    first: Certificate | BlockRef | None
    second: Certificate | BlockRef
    fork_height: int | None = None


@dataclass(frozen=True, slots=True)
class RivalSeen(Effect):
    """A chain omits the last final block and is long enough to have final blocks, but is not proved stronger.

    It may be fabricated, so the node only warns. Proof of work and of stake only.
    """

    fork_height: int
    tip: BlockRef


@dataclass(frozen=True, slots=True)
class Offence(Effect):
    """A peer sent something that no honest node sends; ``reason`` is a stable code."""

    sender: bytes
    reason: str


class Engine(Protocol):
    """A consensus engine. ``now_ms`` never decreases."""

    @property
    def view(self) -> int:
        """The current view, or slot."""
        ...

    @property
    def final(self) -> BlockRef:
        """The last final block that the engine has reported to the node."""
        ...

    def start(self, now_ms: int) -> Sequence[Effect]:
        """Start the engine. Call it once after construction, from the genesis or from recovered records."""
        ...

    def step(self, event: Input, now_ms: int) -> Sequence[Effect]:
        """Process one input at the given time, and return its effects."""
        ...
