"""The two families of consensus, as a node sees them: what it asks, and what they may ask of it.

Either votes make blocks final (``voting.py``), or the heaviest chain is followed until enough stands above a block
(``heaviest.py``). Everything else of a node is the same for both: it holds batches, builds, validates and executes
blocks, and notifies its clients. Where the two differ the node asks the one that it has:

    ============================  ========================================  ==========================================
    question                      votes                                     the heaviest chain
    ============================  ========================================  ==========================================
    the tip: what to build on     the newest notarised block                the head that the engine follows
    when to build                 when the interval since the last block    at once: the engine has asked in its slot
                                  has passed
    when a batch is wanted        shortly before that                       at any time
    who holds a block's batches   whoever voted for it                      whoever has shown it
    a batch that a block names    is kept beyond its maker's lane           is kept while there is memory
    until when a verdict counts   as long as the view is voted in           as long as the chain has the block
    an accepted block that        divides the honest nodes: this one stops  is left as it is, and nobody builds on it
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
from p2pledger.engine.node.rules import Rules
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.restarts import Restart
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair

__all__ = ["Family", "Home"]


class Home(Protocol):
    """What a family may use of its node."""

    has_news: bool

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
    def rules(self) -> Rules: ...
    @property
    def final_height(self) -> int: ...
    @property
    def final_block(self) -> Block: ...
    @property
    def final_version(self) -> core.Version: ...

    def block(self, block_id: bytes) -> bytes | None:
        """The bytes of a block that is known."""
        ...

    def tell_engine(self, event: consensus.Input) -> None:
        """An input for the engine; its effects are obeyed when those of the one before are."""
        ...

    def move_head(self, entry: Entry, reason: str) -> None:
        """Follow the chain of an executed block."""
        ...


class Family(Protocol):
    """What a node asks of its way to agree. It owns the engine."""

    engine: consensus.Engine
    tip: Entry
    """The block on which the next one will stand."""
    may_produce: bool
    """Whether this node makes blocks when its engine asks for one."""
    validators: Validators
    """Those of the present epoch."""
    newest_finalisation: Certificate | None
    pending_restart: Restart | None
    """The next restart that the node has accepted and not reached. Until then it only fetches final blocks."""

    # --- for peers ------------------------------------------------------------------------------------------------

    @property
    def head_weight(self) -> int:
        """The fork-choice weight of the chain that is followed; 0 where nothing is weighed."""
        ...

    def newest_certificates(self) -> tuple[Certificate, ...]:
        """What brings a peer that connects to the engine's view."""
        ...

    def has_judged(self, block_id: bytes) -> bool:
        """Whether the engine learns nothing from this block: it holds it, or has said no to it."""
        ...

    def closing(self, height: int) -> tuple[list[bytes], bytes] | None:
        """What proves the last block of an epoch that is final by a block above it (``Node.closing``)."""
        ...

    # --- pace -----------------------------------------------------------------------------------------------------

    @property
    def batch_wanted_ms(self) -> int | None:
        """When to send a batch off for the next block; None: whenever there is one."""
        ...

    @property
    def batch_slot(self) -> int:
        """A number that changes when the node may send another batch, although its last one is not ordered yet."""
        ...

    def batch_delay_ms(self, parameters: Parameters) -> int:
        """The longest time for which a transaction waits for others to share its batch."""
        ...

    @property
    def is_ordering(self) -> bool:
        """Whether a block is being agreed on or executed. Streaming batches again would then only add to the load."""
        ...

    def build_due_ms(self, parent: Entry, asked_ms: int, *, is_empty: bool = False) -> int:
        """When to build on this block, for which the engine has asked at ``asked_ms``.

        ``is_empty``: the new block would only carry the roots of its parent.
        """
        ...

    def change_waits(self, entry: Entry) -> bool:
        """Whether, after this block, other validators are to serve from a later epoch on: it has to be reached."""
        ...

    def adopt(self, parameters: Parameters) -> None:
        """Keep the pace that the parameters of the final state set."""
        ...

    def roots_wait(self) -> bool:
        """Whether scheduled tasks ran whose roots are not safe in a block yet, so that one more block is needed."""
        ...

    def begin_epoch(self) -> bool:
        """Make the engine of the next epoch, once the last block of this one is final and executed here.

        True if there is a new engine, which has to be started.
        """
        ...

    # --- batches --------------------------------------------------------------------------------------------------

    @property
    def named_bytes(self) -> int | None:
        """Most bytes of open batches up to which one is held that a block names, whoever made it.

        None: what a block names that is not accepted has the room of one more block in its maker's lane.
        """
        ...

    def under_way(self) -> Set[bytes]:
        """Batches that are ordered and need no help, although nothing has got final for a while."""
        ...

    # --- blocks ---------------------------------------------------------------------------------------------------

    def came(self, blocks: Sequence[Block], sender: bytes) -> None:
        """Blocks from a peer, on their way to the engine."""
        ...

    def shown_by(self, block_id: bytes) -> bytes:
        """Who surely holds the batches of a block because it has shown it first; empty if that is not known."""
        ...

    def builders(self, block_id: bytes) -> Iterator[bytes]:
        """Who has built on a block that is not accepted yet; nobody where votes say what others think of it."""
        ...

    @property
    def voted_view(self) -> int | None:
        """The view in which verdicts are wanted; None where they are as long as the chain has the block."""
        ...

    def built(self, block: Block) -> None:
        """An own block, on its way to the engine."""
        ...

    def accepted(self, entry: Entry) -> None:
        """The engine has said that this block may be executed, or that it is final."""
        ...

    def executed(self, entry: Entry) -> None: ...

    def cannot_execute(self, fault: PeerFault, sentence: str) -> Effect:
        """What to do about an accepted block that the ledger refuses."""
        ...

    def finalised(self, entry: Entry) -> None:
        """This block is the new root of the chain."""
        ...

    def obey(self, effect: consensus.Effect) -> None:
        """An effect that engines of this family alone have; or one for the peer around the node."""
        ...
