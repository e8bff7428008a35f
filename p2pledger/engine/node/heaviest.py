"""A node's part in the chain family: proof of work, proof of stake, delegates and authorities.

A block is executed as soon as its engine has validated its producer, proof and content. Each block has its own state
version. Among executed blocks the engine chooses the chain to follow; its last block is the node's head, and its tip.
When another branch wins the node moves over to it, and nothing is undone. A block is final when enough blocks follow
it.

Consequences:

* **Pace.** The engine tracks the slots, so a block is built as soon as it asks. The next producer is unknown, so
  batches are sent at once.
* **Batches.** Blocks have no certificates, so only a block's sender is known to hold its batches. Several blocks may
  become final together, and each needed a slot. So their batches are kept while there is memory, even beyond their
  makers' lanes.
* **Blame.** A validated block that cannot be executed is left in the tree, and no block can extend it.
* **Start.** A node makes no blocks before it knows its peers' heights, so that it does not fork on its own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from typing import Final

from p2pledger import core
from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.consensus.chain import ChainEngine
from p2pledger.engine.node.archive import Recovery, read_if_intact
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.effects import Effect, Log
from p2pledger.engine.node.eligibility import EligibilityCache
from p2pledger.engine.node.engines import make_chain_engine
from p2pledger.engine.node.family import ConsensusFamily, FamilyHost
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import PeerFault

_MAX_REMEMBERED_SENDERS: Final = 4_096
"""The most blocks whose first sender is remembered."""
_MAX_OPEN_BYTES: Final = 512 * 1_048_576
"""The total bytes of open batches up to which the batches of unaccepted blocks are kept."""
_HASHES_PER_US: Final = 4
"""The assumed mining rate in hashes per microsecond, for estimating the cost of a nonce search."""
_MAX_STORED_BRANCH_BLOCKS: Final = 2_048
"""The maximum number of blocks of a branch that are read from disk for the engine at once."""


class HeaviestChainFamily(ConsensusFamily):
    """The ``ConsensusFamily`` of a node that follows the heaviest chain: under work, stake, delegates
    or authorities.
    """

    max_referenced_batch_bytes = _MAX_OPEN_BYTES
    voting_view = None
    batch_due_ms = None
    batch_slot = 0
    is_ordering = False

    def __init__(self, home: FamilyHost, recovery: Recovery) -> None:
        self._host = home
        self._chain = home.chain
        self.tip = home.chain.root
        self.validators = home.genesis.validator_set
        self.pending_restart = None
        self.may_produce = False
        self.newest_finalisation: Certificate | None = None
        self.engine: ChainEngine = make_chain_engine(
            home.genesis,
            home.keypair,
            recovery,
            home.archive,
            final=home.final_block.header,
            ask=EligibilityCache(home.genesis, home.chain).eligibility_after,
        )
        self._first_senders: BoundedMap[bytes, bytes] = BoundedMap(limit=_MAX_REMEMBERED_SENDERS)
        """By block, the peer that sent it first."""
        self._work: consensus.SearchNonces | None = None

    # --- for peers ------------------------------------------------------------------------------------------------

    @property
    def head_weight(self) -> int:
        return self.engine.head.weight

    def newest_certificates(self) -> tuple[Certificate, ...]:
        return ()

    def has_seen_block(self, block_id: bytes) -> bool:
        return self.engine.has_seen_block(block_id)

    def epoch_closing_proof(self, height: int) -> None:
        return None

    # --- pace -----------------------------------------------------------------------------------------------------

    def batch_delay_ms(self, parameters: Parameters) -> int:
        return parameters.batch_delay_ms

    def build_due_ms(self, parent: Entry, asked_ms: int, *, is_empty: bool = False) -> int:
        return asked_ms

    def adopt_parameters(self, parameters: Parameters) -> None:
        """Do nothing: the slot length never changes."""

    def has_pending_change(self, entry: Entry) -> bool:
        return False

    def has_unpublished_roots(self) -> bool:
        return self.tip.due_height >= self._host.final_height

    def begin_epoch(self) -> bool:
        return False

    # --- batches --------------------------------------------------------------------------------------------------

    def in_flight_digests(self) -> Set[bytes]:
        """Return the batches that are already ordered. Finality is slow here, so they are not resent."""
        return self._chain.ordered_digests(self.tip)

    # --- blocks ---------------------------------------------------------------------------------------------------

    def on_blocks_received(self, blocks: Sequence[Block], sender: bytes) -> None:
        for block in blocks:
            if block.id not in self._first_senders:
                self._first_senders.put(block.id, sender)

    def first_sender(self, block_id: bytes) -> bytes:
        return self._first_senders.get(block_id, b"")

    def descendant_producers(self, block_id: bytes) -> Iterator[bytes]:
        return self.engine.descendant_producers(block_id)

    def on_built(self, block: Block) -> None:
        """Do nothing: the block is incomplete until the engine seals it or finds its nonce."""

    def on_accepted(self, entry: Entry) -> None:
        """Do nothing: a block can become the head only after it is executed."""

    def on_executed(self, entry: Entry) -> None:
        self._host.step_engine(consensus.BlockExecuted(entry.id))

    def on_execution_failed(self, fault: PeerFault, sentence: str) -> Effect:
        return Log("error", "block_not_executable", (("code", fault.code), ("sentence", sentence)))

    def on_finalised(self, entry: Entry) -> None:
        self._first_senders.pop(entry.id, None)
        if self._chain.get(self.tip.id) is not self.tip:
            self.tip = entry

    # --- the engine -----------------------------------------------------------------------------------------------

    def apply_effect(self, effect: consensus.Effect) -> None:
        match effect:
            case consensus.HeadMoved(ref, _, reason):
                entry = self._chain.get(ref.id)
                assert entry is not None, "the head is not above the final block"
                self.tip = entry
                self._host.move_head(entry, reason)
                self._host.rules.halt_if_next_unsupported(entry)
            case consensus.BlocksDropped(names):
                for name in names:
                    self._chain.discard_block(name)
            case consensus.RivalSeen(fork_height, tip):
                fields = (("fork_height", fork_height), ("height", tip.height), ("block", tip.id.hex()))
                self._host.out.log("warning", "rival_chain", *fields)
            case consensus.SearchNonces():
                self._search_nonces(effect)
            case consensus.WantBranch(block_id, sender) if branch := self._load_stored_branch(block_id):
                self._host.step_engine(consensus.BranchArrived(branch, sender))
            case _:
                self._host.out.put(effect)

    def _load_stored_branch(self, block_id: bytes) -> tuple[Block, ...]:
        """Return a block that the engine has dropped, and its ancestors down to a held block, oldest first.

        It lost to a final block or was evicted. Reading it from the disk saves a request to peers.
        """
        branch: list[Block] = []
        while len(branch) < _MAX_STORED_BRANCH_BLOCKS and not self.has_seen_block(block_id):
            data = self._host.block(block_id)
            if data is None:
                break
            block = Block.decode(data)
            if read_if_intact(self._host.archive.final_block, block.height) == data:
                break
            branch.append(block)
            block_id = block.header.parent
        return tuple(reversed(branch))

    def _search_nonces(self, work: consensus.SearchNonces) -> None:
        """Search one range of nonces. The result is discarded if the search was replaced meanwhile. (Proof of work.)"""
        self._work = work
        prefix, start, count, target = work.prefix, work.start, work.count, work.target

        def run() -> int | None:
            return core.pow_search(prefix, start, count, target)

        def on_searched(nonce: int | None) -> None:
            if self._work is work:
                self._work = None
                self._host.step_engine(consensus.NonceSearchDone(work.view, nonce))

        def count_hashes(nonce: int | None) -> int:
            return count if nonce is None else nonce - start + 1

        self._host.out.schedule_job(run, on_searched, cost_us=count // _HASHES_PER_US, hashes=count_hashes)
