"""The chain family: a tree of sealed blocks, of which the heaviest chain is followed. Messages in, effects out.

One engine serves work, stake, delegates and authorities. A *rule* decides who may produce a block, and its weight
(``pow.py``, ``pos.py``, ``dpos.py``, ``poa.py``). The engine sees only block references, and the eligible producers
that the node reports for an executed block (``eligibility.py``); it never sees accounts.

A peer's block must pass these steps in order:

    form        constants, slot and time, the form of the proof; then the seal (of a fetched branch all in one go)
    place       its parent is in the tree and executed; until then it waits among the orphans, which are bounded
    judgement   the rule: proposer, order, proof; now it stands in the tree and has a weight
    content     the node: batches held and checked, roots right (``CheckBlock`` and ``BlockChecked``)
    execution   ``BlockAccepted``; the node executes it and says ``BlockExecuted``; now others may stand on it,
                and it may win

**Fork choice** is among executed blocks: the greatest total weight from the last final block on; on a tie, the first to
arrive. Where blocks confirm ranges (``confirmation.py``) a higher justified block comes before weight. A heavier chain
takes over, however deep the fork: ``HeadMoved`` names the last common block.

**Finality.** By depth: the block ``finality_depth`` below the head. By confirmation: what the head's chain has made
final. The tree begins at the last final block. A chain that omits it is never followed, whatever its weight, which
defeats long-range attacks. But if such a chain shows, by its headers alone, that it should have won (more work or stake
than ours, a quorum's confirmations for another block), then the assumption of this engine is broken, and so is
finality: ``Contradiction``, and the node stops instead of choosing silently. Weight and stake prove this only if our
own chain is complete, so that verdict waits while the node may be catching up (``_defer_or_stop``).

**Own blocks** are requested in this key's slot, or mined (``producer.py``). They are validated like any other before
they are sealed, and a promise is on disk before one is sent.

The engine holds the tree above the last final block, with a bounded number of side branches; orphans, bounded in bytes
and per sender; identifiers of the last final blocks; a few thousand identifiers of refused blocks.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, OrderedDict, deque
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass, replace
from itertools import chain
from typing import Final

from p2pledger import core
from p2pledger.engine.consensus.confirmation import Tally, is_rival_justified
from p2pledger.engine.consensus.eligibility import Eligibility, EligibilityLookup, PosEligibility
from p2pledger.engine.consensus.engine import (
    Announce,
    BlockAccepted,
    BlockArrived,
    BlockBuilt,
    BlockChecked,
    BlockExecuted,
    BlockRef,
    BlocksDropped,
    BranchArrived,
    CheckBlock,
    Contradiction,
    Effect,
    Engine,
    Evidence,
    Finalised,
    FinalReached,
    HeadMoved,
    Input,
    NonceSearchDone,
    Offence,
    Persist,
    RivalSeen,
    SetTimer,
    TimerFired,
    WantBranch,
    WorkChanged,
)
from p2pledger.engine.consensus.orphans import Orphan, Orphans
from p2pledger.engine.consensus.pos_rivals import has_more_stake
from p2pledger.engine.consensus.producer import Producer
from p2pledger.engine.consensus.promise import SEAL, SigningPromise
from p2pledger.engine.consensus.rule import ConfirmingMembers, PastBlock, ProducerRule, SlotClock
from p2pledger.engine.consensus.tree import TreeBlock
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.activation import is_possible_version
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.evidence import EvidenceKind, sealed_header
from p2pledger.primitives.chain.parameters import FORK_HORIZON
from p2pledger.primitives.chain.records import BlockRecord, Record, VoteRecord
from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.hashing import SEAL_TAG
from p2pledger.primitives.keys import Keypair

_MAX_ORPHAN_BYTES: Final = 16_777_216
_MAX_SENDER_ORPHAN_BYTES: Final = 4_194_304
_MAX_SIDE_BLOCKS: Final = 1_024
"""The maximum number of tree blocks outside the head's chain; twice as many if orphans wait for them."""
_MAX_UNREQUESTED_PER_SLOT: Final = 2
"""The most unrequested blocks that are accepted from one key for one slot. Two suffice to prove equivocation."""
_MAX_EQUIVOCATIONS_PER_SLOT: Final = 16
"""The most blocks held from one key for one slot, not counting those with children."""
_MAX_REFUSED_IDS: Final = 4_096
_MIN_RETRY_MS: Final = 1_000
_MAX_DOUBLINGS: Final = 7
_MAX_ANCESTOR_ATTEMPTS: Final = 10
"""Requests for a missing ancestor, over some minutes, before its orphans are dropped."""
_MAX_REQUESTS_PER_PEER: Final = 16
"""The maximum number of ancestors requested from one peer at once."""
_ORPHAN_SCAN_INTERVAL_MS: Final = 1_000
"""The longest delay between scans of the orphans, when there are many and few are new."""
_MAX_UNTHROTTLED_ORPHANS: Final = 64
_ORPHAN_RESCAN_DIVISOR: Final = 16
"""Scans are throttled when there are more than ``_MAX_UNTHROTTLED_ORPHANS`` orphans, and fewer than one in
``_ORPHAN_RESCAN_DIVISOR`` of them is new.
"""
_MAX_RIVALS_PER_SCAN: Final = 16
"""The most rival chains, forking below the last final block, that one scan weighs."""
_MAX_DEFERRAL_MS: Final = 30_000
"""The longest wait for progress of our own chain before a stronger rival stops the node."""
_WARNING_INTERVAL_MS: Final = 60_000


@dataclass(frozen=True, slots=True)
class _DeferredRival:
    """A rival chain that outweighs ours so far. It is kept here because a flood could evict it from the orphans."""

    tree: Sequence[Header]
    fork: PastBlock
    until_ms: int
    final_time_ms: int
    """If the last final block's time exceeds this at the deadline, the node counts as still catching up."""


@dataclass(frozen=True, slots=True)
class RecoveredState:
    """The engine's initial state: the last final block, and the records stored after it.

    ``promises`` are this producer's own and must be complete: one that may have lost some must start with
    ``may_produce=False``. ``blocks`` are above the final one, in any order. ``past`` has the available earlier final
    blocks, oldest first.
    """

    final: BlockRef
    promises: tuple[SigningPromise, ...] = ()
    blocks: tuple[Block, ...] = ()
    past: tuple[BlockRef, ...] = ()

    @classmethod
    def at_genesis(cls, genesis: Block) -> RecoveredState:
        """Return the state for a network's first start."""
        return cls(BlockRef.of(genesis.header))


class ChainEngine(Engine):
    """An engine of the chain family. ``ask`` returns the eligible producers after an executed block, else None.

    With no ``keypair``, or ``may_produce=False``, it is an observer, and seals no blocks. ``max_drift_ms`` is how far a
    block's time may be ahead of the local clock. If ``validators_hash`` is given, every header must carry it.
    ``finality_depth`` applies to rules that confirm no ranges.
    """

    def __init__(
        self,
        *,
        rule: ProducerRule,
        network_id: bytes,
        genesis_time_ms: int,
        slot_ms: int,
        keypair: Keypair | None,
        recovered: RecoveredState,
        ask: EligibilityLookup,
        finality_depth: int,
        max_drift_ms: int,
        may_produce: bool = True,
        validators_hash: bytes | None = None,
    ) -> None:
        self._rule = rule
        self._network_id = network_id
        self._clock = SlotClock(genesis_time_ms, slot_ms)
        self._eligibility_after = ask
        self._finality_depth = finality_depth
        self._max_drift_ms = max_drift_ms
        self._validators_hash = validators_hash
        self._retry_ms = max(_MIN_RETRY_MS, slot_ms)
        self._max_announce_age_ms = 2 * max(slot_ms, max_drift_ms)

        self._now_ms = 0
        self._out: list[Effect] = []
        self._timer_at_ms: int | None = None
        self.counters: Counter[str] = Counter()
        """Counts of ignored inputs, by reason."""

        final = recovered.final
        self._start_block = final
        """The block from which weights are counted."""
        self._arrival_count = 0
        self._root = TreeBlock(final, None, None, b"", 0, Tally.from_final_height(final.height), -1, accepted=True)
        self._head = self._root
        self._tree: dict[bytes, TreeBlock] = {final.id: self._root}
        self._past_blocks: OrderedDict[bytes, PastBlock] = OrderedDict(
            (ref.id, PastBlock(ref, None)) for ref in recovered.past
        )
        self._past_blocks[final.id] = PastBlock(final, None)
        self._stale_blocks: deque[PastBlock] = deque(maxlen=FORK_HORIZON)
        """Executed blocks that have left the tree without becoming final."""
        self._by_producer_and_slot: dict[tuple[bytes, int], list[TreeBlock]] = {}
        """Blocks of the tree by key and slot."""
        self._ranges_by_producer: dict[bytes, list[tuple[int, int, TreeBlock]]] = {}
        """For each producer key, its blocks in the tree that confirm heights, as (first height, last height, block)."""
        self._accused: set[bytes] = set()
        self._orphans = Orphans(_MAX_ORPHAN_BYTES, _MAX_SENDER_ORPHAN_BYTES)
        """Blocks with valid seals whose parents are not executed in the tree yet."""
        self._early_blocks: set[bytes] = set()
        """Orphans whose slot has not begun yet."""
        self._refused: BoundedMap[bytes, str] = BoundedMap(limit=_MAX_REFUSED_IDS)
        self._retry_at_ms: dict[bytes, int] = {}
        """Missing ancestors, and when they will be asked for again."""
        self._request_counts: dict[bytes, int] = {}
        """The number of requests so far for each missing ancestor.

        The pause between them doubles, since no peer may have it.
        """
        self._needs_ancestor_scan = False
        self._needs_rival_scan = False
        self._new_orphan_count = 0
        """The number of orphans received since the last full scan, at ``_last_scan_ms``."""
        self._last_scan_ms = 0
        self._weighed_rivals: dict[bytes, list[bytes]] = {}
        """The rival chains that were found lighter than ours: the ids of each one's blocks, by its lowest block's id.
        """
        self._unweighed_rivals: list[bytes] = []
        """The lowest blocks of the rivals that wait to be weighed, in order."""
        self._deferral: _DeferredRival | None = None
        self._contradicted = False
        self._next_warning_ms = 0

        self._producer: Producer | None = None
        if keypair is not None and may_produce:
            self._producer = Producer(
                keypair,
                SigningPromise.merge(recovered.promises),
                rule=rule,
                clock=self._clock,
                ask=ask,
                out=self._out,
                counters=self.counters,
            )
        self._stored: set[bytes] = {block.id for block in recovered.blocks}
        self._recovered_blocks = recovered.blocks
        self._node_has_work = False

    # --- what the node may look at ----------------------------------------------------------------------------------

    @property
    def head(self) -> BlockRef:
        """The last block of the followed chain. Its ``weight`` is the chain's, counted from this engine's start."""
        return self._head.ref

    @property
    def final(self) -> BlockRef:
        """The last final block."""
        return self._root.ref

    @property
    def view(self) -> int:
        """The current slot; under proof of work, the height being mined."""
        return max(0, self._clock.slot(self._now_ms)) if self._rule.slotted else self._head.ref.height + 1

    @property
    def has_work(self) -> bool:
        """Whether a block is needed. It is always true for a rule that also produces blocks when idle."""
        head = self._head
        # The block after one that orders something carries its roots, so that is what must get final.
        unfinished = head.loaded_height >= max(0, self._root.ref.height)
        return not self._rule.rests or self._node_has_work or unfinished

    @property
    def has_heavier_rival(self) -> bool:
        """Whether a rival outweighs our chain, and the verdict waits for the node to catch up."""
        return self._deferral is not None

    @property
    def block_count(self) -> int:
        """The number of blocks held, in the tree and among the orphans."""
        return len(self._tree) + len(self._orphans)

    def has_seen_block(self, name: bytes) -> bool:
        """Return whether the block is held, recently final or rejected, so that it need not be sent again."""
        return name in self._tree or name in self._orphans or name in self._past_blocks or name in self._refused

    def descendant_producers(self, name: bytes) -> Iterator[bytes]:
        """Return the producers' keys of this block's waiting descendants, lowest first. A key may repeat."""
        return (orphan.block.header.proposer for orphan in self._orphans.descendants(name))

    def newest_blocks(self) -> tuple[Block, ...]:
        """Return the head block, if any, to show a newly connected peer how far this engine's chain reaches."""
        return () if self._head.block is None else (self._head.block,)

    # --- the two doors ----------------------------------------------------------------------------------------------

    def start(self, now_ms: int) -> Sequence[Effect]:
        """Validate the recovered blocks again, and resume from them."""
        self._now_ms = now_ms
        self._execute_root()
        blocks, self._recovered_blocks = self._recovered_blocks, ()
        self._on_blocks(blocks, b"")
        return self._finish_step()

    def step(self, event: Input, now_ms: int) -> Sequence[Effect]:
        """Process one input at the given time. The returned effects must be executed in order."""
        self._now_ms = max(now_ms, self._now_ms)
        if isinstance(event, BlockArrived):
            self._on_blocks((event.block,), event.sender)
        elif isinstance(event, BranchArrived):
            self._on_blocks(event.blocks, event.sender)
        elif isinstance(event, BlockChecked):
            self._on_checked(event)
        elif isinstance(event, BlockExecuted):
            self._on_executed(event.block)
        elif isinstance(event, BlockBuilt):
            self._on_built(event)
        elif isinstance(event, NonceSearchDone):
            self._on_work_done(event)
        elif isinstance(event, WorkChanged):
            self._node_has_work = event.has_work
            if self._producer is not None:
                self._producer.on_work_changed()
        elif isinstance(event, FinalReached):
            self._on_final_reached(event.block)
        elif isinstance(event, TimerFired):
            self._timer_at_ms = None
        else:
            raise TypeError(f"the chain engine has no handler for event {event!r}")
        return self._finish_step()

    def _finish_step(self) -> tuple[Effect, ...]:
        self._admit_early_blocks()
        may_look = self._may_scan_orphans()
        self._request_ancestors(may_look)
        if self._deferral is not None and self._now_ms >= self._deferral.until_ms:
            may_look = self._needs_rival_scan = True
        if may_look:
            self._weigh_rivals()
        wake_at_ms = self._produce()
        self._set_timer(wake_at_ms)
        effects = tuple(self._out)
        self._out.clear()
        return effects

    # --- form and place ---------------------------------------------------------------------------------------------

    def _on_blocks(self, blocks: Sequence[Block], sender: bytes) -> None:
        """Check the blocks' format first, which is cheap, then all seals in one batch. Admit them parents first."""
        good: list[Block] = []
        for block in {block.id: block for block in blocks}.values():
            if self.has_seen_block(block.id):
                continue
            fault = self._find_format_fault(block)
            if fault is None and self._is_excess_equivocation(block):
                self.counters["too_many_alike"] += 1
            elif fault is None:
                good.append(block)
            else:
                self._refuse_block(block.id, sender, fault)
        seals = core.verify_batch(
            b"".join(block.header.proposer for block in good),
            b"".join(block.seal for block in good),
            [SEAL_TAG + block.id for block in good],
        )
        queue: deque[Orphan] = deque()
        for block, is_valid in sorted(zip(good, seals, strict=True), key=lambda each: each[0].height):
            if is_valid:
                queue.append(Orphan(block, sender))
            else:
                # Not remembered as refused: the same block may come with its right seal.
                self._out.append(Offence(sender, "bad_seal"))
        self._admit_blocks(queue)

    def _is_excess_equivocation(self, block: Block) -> bool:
        """Return whether to drop a block: two others of its key and slot are held, and no orphan waits for it.

        A producer may seal any number of blocks for its slot. If others built on one of them it will be asked for.
        """
        if not self._rule.slotted or self._orphans.children(block.id) or block.id in self._retry_at_ms:
            return False
        return (
            len(self._by_producer_and_slot.get((block.header.proposer, block.header.view), ()))
            >= _MAX_UNREQUESTED_PER_SLOT
        )

    def _find_format_fault(self, block: Block) -> str | None:
        """Return a fault that can be detected without the parent block, or None."""
        header = block.header
        if not is_possible_version(header.protocol_version):
            return "unknown_version"
        if header.network_id != self._network_id:
            return "wrong_network"
        if header.epoch != 0 or self._validators_hash not in (None, header.validators_hash):
            return "wrong_constants"
        if header.height == 0:
            return "wrong_height"
        if header.height <= next(iter(self._past_blocks.values())).ref.height:
            return "below_final"
        if header.time_ms > self._now_ms + self._max_drift_ms:
            return "from_the_future"
        slot = self._clock.slot(header.time_ms) if self._rule.slotted else header.height
        if header.view != slot:
            return "slot_mismatch"
        if len(block.seal) != 64:
            return "bad_seal"
        return self._rule.form(header)

    def _refuse_block(self, block_id: bytes, sender: bytes, reason: str) -> None:
        self.counters[reason] += 1
        # An honest peer that is behind speaks of old blocks.
        if sender and reason != "below_final":
            self._out.append(Offence(sender, reason))
        # A clock goes on, and a seal is not part of the name: these may be right another time.
        if reason not in ("from_the_future", "bad_seal", "below_final"):
            self._refused.put(block_id, reason)

    def _admit_blocks(self, queue: deque[Orphan]) -> None:
        """Add well-formed blocks to the tree, or to the orphans until their parent is available."""
        planted: list[TreeBlock] = []
        while queue:
            orphan = queue.popleft()
            block, sender = orphan.block, orphan.sender
            if self.has_seen_block(block.id):
                continue
            if block.header.parent in self._refused:
                self._refuse_block(block.id, sender, "wrong_parent")
                queue.extend(self._pop_orphan_children(block.id))
                continue
            parent = self._tree.get(block.header.parent)
            is_early = self._rule.slotted and block.header.time_ms > self._now_ms
            standing = (
                self._eligibility_after(parent.ref.id)
                if parent is not None and parent.executed and not is_early
                else None
            )
            if parent is None or standing is None:
                if is_early:
                    self._early_blocks.add(block.id)
                self._needs_ancestor_scan |= parent is None
                self._needs_rival_scan |= parent is None
                self._new_orphan_count += parent is None
                self.counters["orphan_dropped"] += self._orphans.add(block, sender)
                continue
            verdict = self._find_linkage_fault(block.header, parent.ref) or self._rule.validate(
                block.header, parent.ref, standing
            )
            if isinstance(verdict, str):
                self._refuse_block(block.id, sender, verdict)
                queue.extend(self._pop_orphan_children(block.id))
                continue
            node = self._add_to_tree(block, parent, verdict, standing, sender)
            self._out.append(CheckBlock(block))
            self._detect_equivocation(node)
            planted.append(node)
        for node in planted:  # Now it can be seen who waits for whom.
            self._prune_equivocations(node)
            self._prune_side_branches(node)

    def _pop_orphan_children(self, block_id: bytes) -> list[Orphan]:
        children = [self._orphans.pop(orphan.block.id) for orphan in self._orphans.children(block_id)]
        self._early_blocks.difference_update(orphan.block.id for orphan in children)
        return children

    def _find_linkage_fault(self, header: Header, parent: BlockRef) -> str | None:
        if header.height != parent.height + 1:
            return "wrong_height"
        if header.time_ms <= parent.time_ms:
            return "time_not_after_parent"
        return None if header.view > parent.view else "slot_not_after_parent"

    def _add_to_tree(
        self, block: Block, parent: TreeBlock, weight: int, eligibility: Eligibility, sender: bytes
    ) -> TreeBlock:
        header = block.header
        ref = BlockRef(
            header.id,
            header.parent,
            header.height,
            header.view,
            header.time_ms,
            header.proposer,
            header.proof,
            parent.ref.weight + weight,
        )
        tally = parent.tally
        first = header.height + 1
        if self._rule.ranged:
            first = self._rule.confirm_from(header)
            tally = tally.with_block(header.height, header.proposer, first, self._rule.members(eligibility))
        self._arrival_count += 1
        loaded_height = header.height if block.digests else parent.loaded_height
        node = TreeBlock(ref, block, parent, sender, self._arrival_count, tally, loaded_height)
        parent.children.append(node)
        self._tree[ref.id] = node
        self._retry_at_ms.pop(ref.id, None)
        self._by_producer_and_slot.setdefault((ref.proposer, ref.view), []).append(node)
        if first <= ref.height:
            self._ranges_by_producer.setdefault(ref.proposer, []).append((first, ref.height, node))
        producer = self._producer
        if self._rule.slotted and producer is not None and ref.proposer == producer.keypair.public_key:
            producer.extend_promise(node, self._root.ref.height)
        # Those that came before it have waited for it; they need its execution too, so there they stay.
        self._needs_ancestor_scan |= bool(self._orphans.children(ref.id))
        return node

    def _detect_equivocation(self, node: TreeBlock) -> None:
        """Report equivocation: two blocks of a key in one slot, or confirming one height. One pair per key suffices."""
        key = node.ref.proposer
        if not self._rule.ranged or key in self._accused or node.block is None:
            return
        rivals = [other for other in self._by_producer_and_slot[key, node.ref.view] if other is not node]
        mine = self._rule.confirm_from(node.block.header)
        if mine <= node.ref.height:
            rivals += [
                other
                for first, last, other in self._ranges_by_producer[key]
                if other is not node and first <= node.ref.height and mine <= last
            ]
        for rival in rivals:
            if rival.block is not None:
                self._accused.add(key)
                first_statement, second_statement = sorted((sealed_header(rival.block), sealed_header(node.block)))
                self._out.append(Evidence(EvidenceKind.SEALS, first_statement, second_statement))
                return

    def _prune_equivocations(self, newest: TreeBlock) -> None:
        """Limit the number of childless blocks that one key has sealed for one slot.

        An attacker can cheaply get such blocks admitted, by sending an orphan child for each. The peer that sent the
        most loses its oldest, so a flood cannot evict the block that others build on.
        """
        alike = self._by_producer_and_slot.get((newest.ref.proposer, newest.ref.view), []) if self._rule.slotted else []
        idle = [node for node in alike if not node.children and node is not self._head]
        if len(idle) > _MAX_EQUIVOCATIONS_PER_SLOT:
            shown = Counter(node.sender for node in idle)
            most = max(shown, key=lambda sender: (shown[sender], sender))
            self.counters["too_many_alike"] += 1
            self._remove_branch(next(node for node in idle if node.sender == most))

    def _prune_side_branches(self, newest: TreeBlock) -> None:
        """Evict the weakest leaf while there are too many side blocks. It can be fetched again if it ever wins.

        A leaf is spared if it outranks the head or has children among the orphans, since it may belong to a long branch
        that is still arriving. But children are easy to fake. So if all leaves are spared and the side blocks exceed
        twice their limit, the shortest branch is evicted (the oldest on a tie), unless it is the only one.
        """
        excess = len(self._tree) - (self._head.ref.height - self._root.ref.height + 1) - _MAX_SIDE_BLOCKS
        if excess <= 0 or newest.ref.id not in self._tree:
            return
        on_chain = {node.ref.id for node in self._ancestry(self._head)}
        leaves = [node for name, node in self._tree.items() if not node.children and name not in on_chain]
        head = self._fork_choice_key(self._head)
        idle = [
            node for node in leaves if self._fork_choice_key(node) <= head and not self._orphans.children(node.ref.id)
        ]
        if idle:
            self.counters["side_branch_dropped"] += 1
            self._remove_branch(
                min(idle, key=lambda node: (*self._fork_choice_key(node), node is not newest, -node.order))
            )
        elif excess > _MAX_SIDE_BLOCKS and len(leaves) > 1:
            self.counters["side_branch_dropped"] += 1
            self._remove_branch(
                min(leaves, key=lambda node: (self._unshared_branch_length(node, on_chain), node.order))
            )

    def _unshared_branch_length(self, leaf: TreeBlock, on_chain: Set[bytes]) -> int:
        """Return the number of blocks that belong to this leaf's branch alone."""
        length, node = 1, leaf.parent
        while node is not None and len(node.children) == 1 and node.ref.id not in on_chain:
            length, node = length + 1, node.parent
        return length

    # --- content and execution --------------------------------------------------------------------------------------

    def _on_checked(self, checked: BlockChecked) -> None:
        node = self._tree.get(checked.block)
        if node is None or node.accepted:
            self.counters["stale_check"] += 1
        elif checked.ok:
            self._accept(node)
        else:
            self._remove_branch(node)
            self._refuse_block(node.ref.id, node.sender, "bad_content")
            self._admit_blocks(deque(self._pop_orphan_children(node.ref.id)))

    def _accept(self, node: TreeBlock) -> None:
        node.accepted = True
        assert node.block is not None
        if node.ref.id not in self._stored:
            self._out.append(Persist(self._records_of(node.block)))
        self._out.append(BlockAccepted(node.ref))

    def _records_of(self, block: Block) -> tuple[Record, ...]:
        self._stored.add(block.id)
        header = block.header
        return (BlockRecord(block.id, header.height, header.view, header.parent, block.encode()),)

    def _on_executed(self, block_id: bytes) -> None:
        if block_id == self._root.ref.id:
            self._execute_root()
            return
        node = self._tree.get(block_id)
        standing = self._eligibility_after(block_id)
        if node is None or node.executed or node.parent is None or standing is None:
            self.counters["stale_execution"] += 1
            return
        node.executed = True
        node.note = self._summarise_block(node, standing)
        self._apply_fork_choice(node)
        self._finalise()
        self._admit_blocks(deque(self._pop_orphan_children(block_id)))

    def _execute_root(self) -> None:
        standing = self._eligibility_after(self._root.ref.id)
        if standing is not None and not self._root.executed:
            self._root.executed = True
            self._root.note = self._summarise_block(self._root, standing)
            self._past_blocks[self._root.ref.id] = PastBlock(self._root.ref, self._root.note)
            self._admit_blocks(deque(self._pop_orphan_children(self._root.ref.id)))

    def _summarise_block(self, node: TreeBlock, eligibility: Eligibility) -> object:
        before = None if node.parent is None else self._eligibility_after(node.parent.ref.id)
        return self._rule.note(None if node.block is None else node.block.header, eligibility, before)

    # --- fork choice ------------------------------------------------------------------------------------------------

    def _fork_choice_key(self, node: TreeBlock) -> tuple[int, int]:
        """Return the fork-choice key; greater is better. Without confirmations, all justified heights are equal."""
        return node.tally.justified if self._rule.ranged else 0, node.ref.weight

    def _apply_fork_choice(self, node: TreeBlock) -> None:
        """Make a newly executed block the head if its chain is better than the current one."""
        if self._fork_choice_key(node) > self._fork_choice_key(self._head):
            self._move_head(node, "")

    def _move_head(self, node: TreeBlock, why: str) -> None:
        old = self._head
        ancestor = self._common_ancestor(old, node)
        if not why:
            if ancestor is old:
                why = f"extends the chain to weight {node.ref.weight}"
            elif node.tally.justified > old.tally.justified:
                why = f"a chain justified up to height {node.tally.justified}, against {old.tally.justified}"
            else:
                why = f"a chain of weight {node.ref.weight}, against {old.ref.weight}"
        self._head = node
        self._out.append(HeadMoved(node.ref, ancestor.ref.id, why))
        if node.sender and node.block is not None and self._now_ms - node.ref.time_ms <= self._max_announce_age_ms:
            self._out.append(Announce(node.block))

    def _common_ancestor(self, one: TreeBlock, other: TreeBlock) -> TreeBlock:
        while one is not other:
            if one.ref.height >= other.ref.height:
                assert one.parent is not None, "two chains of one tree without a common block"
                one = one.parent
            else:
                assert other.parent is not None, "two chains of one tree without a common block"
                other = other.parent
        return one

    def _ancestry(self, node: TreeBlock) -> Iterator[TreeBlock]:
        """Yield a block and its ancestors, down to the last final block."""
        current: TreeBlock | None = node
        while current is not None:
            yield current
            current = current.parent

    # --- finality ---------------------------------------------------------------------------------------------------

    def _finalise(self) -> None:
        height = self._head.tally.final if self._rule.ranged else self._head.ref.height - self._finality_depth
        if height > self._root.ref.height:
            node = self._head.ancestor_at(height)
            assert node is not None, "a final block outside the tree"
            self._out.append(Finalised(node.ref, None))
            self._advance_root(node)

    def _advance_root(self, root: TreeBlock) -> None:
        """Make a new final block the root of the tree, and drop all blocks that do not descend from it."""
        for node in reversed([each for each in self._ancestry(root) if each is not self._root]):
            self._past_blocks[node.ref.id] = PastBlock(node.ref, node.note)
        while len(self._past_blocks) > FORK_HORIZON:
            self._past_blocks.popitem(last=False)
        kept: dict[bytes, TreeBlock] = {}
        waiting = [root]
        while waiting:
            node = waiting.pop()
            kept[node.ref.id] = node
            waiting.extend(node.children)
        gone = [node for name, node in self._tree.items() if name not in kept]
        # A block that held the place of a lost one has no ancestors any more.
        root.parent = None
        self._root = root
        self._tree = kept
        self._unindex_blocks([*gone, root])
        self._stored.intersection_update(kept)
        self.counters["lost_to_final"] += sum(node.ref.height > root.ref.height for node in gone)
        self._orphans.drop_up_to(next(iter(self._past_blocks.values())).ref.height)
        self._early_blocks = {name for name in self._early_blocks if name in self._orphans}
        self._retry_at_ms = {name: at_ms for name, at_ms in self._retry_at_ms.items() if self._orphans.children(name)}
        self._needs_rival_scan = True

    def _remove_branch(self, node: TreeBlock) -> None:
        """Remove a leaf or a branch from the tree."""
        assert node.parent is not None
        node.parent.children.remove(node)
        gone = []
        waiting = [node]
        while waiting:
            gone.append(waiting.pop())
            waiting.extend(gone[-1].children)
        for each in gone:
            del self._tree[each.ref.id]
            self._stored.discard(each.ref.id)
        self._unindex_blocks(gone)
        self._out.append(BlocksDropped(tuple(each.ref.id for each in gone)))

    def _unindex_blocks(self, nodes: Iterable[TreeBlock]) -> None:
        """Remove blocks from the indexes by producer. Record as stale each one that was executed but is not final."""
        for node in nodes:
            if node.executed and node.ref.id not in self._past_blocks:
                self._stale_blocks.append(PastBlock(node.ref, node.note))
            slot = (node.ref.proposer, node.ref.view)
            alike = [other for other in self._by_producer_and_slot.pop(slot, []) if other is not node]
            if alike:
                self._by_producer_and_slot[slot] = alike
            ranges = [each for each in self._ranges_by_producer.pop(node.ref.proposer, []) if each[2] is not node]
            if ranges:
                self._ranges_by_producer[node.ref.proposer] = ranges

    def _on_final_reached(self, ref: BlockRef) -> None:
        """Advance to a final block that the node got by syncing, and drop the blocks that conflict with it."""
        if ref.height <= self._root.ref.height:
            return
        node = self._tree.get(ref.id)
        if node is None:
            self._arrival_count += 1
            weight = ref.weight or self._head.ref.weight
            ref = replace(ref, weight=weight)
            node = TreeBlock(
                ref, None, None, b"", self._arrival_count, Tally.from_final_height(ref.height), -1, accepted=True
            )
            old, self._root, self._start_block = self._root, node, ref
            self._past_blocks.setdefault(old.ref.id, PastBlock(old.ref, old.note))
        if self._head.ancestor_at(ref.height) is not node:
            self._head = node
        self._advance_root(node)
        self._execute_root()
        best = max(
            (each for each in self._tree.values() if each.executed),
            key=lambda each: (*self._fork_choice_key(each), -each.order),
            default=node,
        )
        if self._fork_choice_key(best) > self._fork_choice_key(self._head):
            self._move_head(best, "")
        self._needs_ancestor_scan = True

    # --- ancestors and rivals ---------------------------------------------------------------------------------------

    def _may_scan_orphans(self) -> bool:
        """Return whether to scan all orphans now. Scans are throttled to bound their total cost."""
        if not (self._needs_ancestor_scan or self._needs_rival_scan):
            return False
        are_many = len(self._orphans) > max(_MAX_UNTHROTTLED_ORPHANS, self._new_orphan_count * _ORPHAN_RESCAN_DIVISOR)
        if are_many and self._now_ms < self._last_scan_ms + _ORPHAN_SCAN_INTERVAL_MS:
            return False
        self._new_orphan_count, self._last_scan_ms = 0, self._now_ms
        return True

    def _request_ancestors(self, may_scan: bool) -> None:
        """Request each missing parent from a peer that sent its child, and retry after a pause."""
        if may_scan and self._needs_ancestor_scan:
            self._needs_ancestor_scan = False
            parents = self._orphans.parents()
            held = {name: at_ms for name in parents if (at_ms := self._retry_at_ms.get(name)) is not None}
            self._retry_at_ms = {name: at_ms for name, at_ms in held.items() if not self.has_seen_block(name)}
            self._request_counts = {name: self._request_counts[name] for name in self._retry_at_ms}
            due = [name for name in parents if self._now_ms >= self._retry_at_ms.get(name, 0)]
        else:
            due = [name for name, at_ms in self._retry_at_ms.items() if self._now_ms >= at_ms]
        asked_of: Counter[bytes] = Counter()
        for name in sorted(due, key=lambda name: self._request_counts.get(name, 0)):  # What was never asked for first.
            times = self._request_counts.get(name, 0)
            # The sender of the lowest orphan may withhold its parent, and so hide a chain that others have shown.
            waiting = self._orphans.descendants(name) if times else self._orphans.children(name)
            senders = list(dict.fromkeys(orphan.sender for orphan in waiting if orphan.sender))
            if self.has_seen_block(name) or not senders:
                self._retry_at_ms.pop(name, None)
                self._request_counts.pop(name, None)
                continue
            if times == _MAX_ANCESTOR_ATTEMPTS:
                self._drop_orphans_on(name)
                continue
            # Another one each time: the first may not have it any more.
            sender = senders[times % len(senders)]
            if asked_of[sender] < _MAX_REQUESTS_PER_PEER:
                asked_of[sender] += 1
                self._retry_at_ms[name] = self._now_ms + (self._retry_ms << min(times, _MAX_DOUBLINGS))
                self._request_counts[name] = times + 1
                self._out.append(WantBranch(name, sender))
            elif name in self._retry_at_ms:
                self._retry_at_ms[name] = self._now_ms + _ORPHAN_SCAN_INTERVAL_MS
            else:
                self._needs_ancestor_scan = True  # It has its turn with the next look.

    def _drop_orphans_on(self, parent: bytes) -> None:
        """Drop the orphans whose ancestor no peer has supplied. If it exists, they will be announced again."""
        for orphan in list(self._orphans.descendants(parent)):
            self._orphans.pop(orphan.block.id)
            self.counters["orphan_dropped"] += 1
        del self._retry_at_ms[parent], self._request_counts[parent]

    def _weigh_rivals(self) -> None:
        """Check whether an orphan chain that forks below the last final block should have won.

        A chain that was found weaker is weighed again only when it grows. Rival chains wait in a queue, so that
        fabricated ones cannot starve a real one. New rivals join the queue in order of size, the largest first.
        """
        if not self._needs_rival_scan or self._contradicted:
            return
        self._needs_rival_scan = False
        held = self._deferral
        if held and held.fork.ref.id in self._past_blocks and self._is_rival_stronger(held.tree, held.fork):
            self._defer_or_stop(held.tree, held.fork)
            return
        lighter: dict[bytes, list[bytes]] = {}
        rivals: dict[bytes, tuple[list[Header], PastBlock]] = {}
        for parent in self._orphans.parents():
            fork = self._past_blocks.get(parent)
            if fork is None or parent == self._root.ref.id:
                continue
            # What was noted before a restart is lost; what holds at the last final block is then near enough.
            note = fork.note if fork.note is not None else self._root.note
            if note is None:
                continue
            for base in self._orphans.children(parent):
                if self._find_linkage_fault(base.block.header, fork.ref) is not None:
                    continue  # Under pos a made-up height would count as support.
                tree = self._orphan_subtree(base)
                if self._weighed_rivals.get(base.block.id) == (names := [header.id for header in tree]):
                    lighter[base.block.id] = names
                else:
                    rivals[base.block.id] = (tree, PastBlock(fork.ref, note))
        waiting = [held.tree[0].id, *self._unweighed_rivals] if held else self._unweighed_rivals
        largest = sorted(rivals, key=lambda name: -len(rivals[name][0]))
        queue = [name for name in dict.fromkeys([*waiting, *largest]) if name in rivals]
        self._unweighed_rivals = queue[_MAX_RIVALS_PER_SCAN:]
        for name in queue[:_MAX_RIVALS_PER_SCAN]:
            tree, fork = rivals[name]
            should_have_won = self._is_rival_stronger(tree, fork)
            if should_have_won:
                self._defer_or_stop(tree, fork)
                return
            self._warn_of_rival(tree, fork)
            if should_have_won is False:
                lighter[name] = [header.id for header in tree]
                self.counters["lighter_rival"] += 1
        self._weighed_rivals, self._deferral = lighter, None
        self._needs_rival_scan = bool(self._unweighed_rivals)

    def _warn_of_rival(self, tree: Sequence[Header], fork: PastBlock) -> None:
        """Warn of a long rival chain. Headers cannot prove every rival's weight, and a real fork must not go
        unnoticed.
        """
        tip = max(tree, key=lambda header: header.height)
        is_long = tip.height > fork.ref.height + self._finality_depth
        if is_long and not self._rule.ranged and self._now_ms >= self._next_warning_ms:
            self._next_warning_ms = self._now_ms + _WARNING_INTERVAL_MS
            self._out.append(RivalSeen(fork.ref.height, BlockRef.of(tip)))

    def _defer_or_stop(self, tree: Sequence[Header], fork: PastBlock) -> None:
        """Report a rival that should have won, unless the rest of our own chain may still be coming.

        The node waits, and waits again whenever its final block has advanced a tenth faster than the clock. Only
        validated blocks do that, and only until they reach the present, so no peer can put the verdict off for ever.
        A quorum's confirmations are proof however far behind the node is.
        """
        held, final = self._deferral, self._root.ref
        if held is not None and self._now_ms < held.until_ms:
            self._deferral = replace(held, tree=tree, fork=fork)
            return
        wait_ms = min(_MAX_DEFERRAL_MS, self._now_ms - final.time_ms)
        if not self._rule.ranged and wait_ms > 0 and (held is None or final.time_ms > held.final_time_ms):
            self.counters["verdict_deferred"] += 1
            self._deferral = _DeferredRival(tree, fork, self._now_ms + wait_ms, final.time_ms + wait_ms * 11 // 10)
            return
        self._contradicted, self._deferral = True, None
        # Name the header with which the rival wins: the last one listed may be made up.
        at = bisect_left(range(len(tree)), True, key=lambda at: bool(self._is_rival_stronger(tree[: at + 1], fork)))
        self._out.append(Contradiction(final, BlockRef.of(tree[at]), fork.ref.height))

    def _orphan_subtree(self, base: Orphan) -> list[Header]:
        """Return an orphan and its well-formed descendants, depth first.

        All paths are weighed: any cheaper way to pick one would let a made-up branch hide a real one.
        """
        tree, waiting = [], [base.block.header]
        while waiting:
            tree.append(header := waiting.pop())
            ref = BlockRef.of(header)
            children = (child.block.header for child in self._orphans.children(header.id))
            waiting += [child for child in children if self._find_linkage_fault(child, ref) is None]
        return tree

    def _is_rival_stronger(self, tree: Sequence[Header], fork: PastBlock) -> bool | None:
        """Return whether any path of a rival tree beats our chain; None if that cannot be decided yet."""
        if self._rule.ranged:
            # Less than a third of dishonest weight cannot justify anything at or above the height of our final block.
            assert isinstance(fork.note, ConfirmingMembers)
            return is_rival_justified(tree, self._rule, fork.note, self._root.ref.height)
        standing = self._eligibility_after(self._head.ref.id)
        own = [node for node in self._ancestry(self._head) if node is not self._root]
        past = [fork, *(each for each in self._past_blocks.values() if each.ref.height > fork.ref.height)]
        past += [PastBlock(node.ref, node.note) for node in reversed(own)]
        if isinstance(standing, PosEligibility):
            side = (PastBlock(node.ref, node.note) for node in self._tree.values() if node.executed)
            return has_more_stake(tree, past, standing, self._finality_depth, chain(self._stale_blocks, side))
        own_weight = self._head.ref.weight - max(fork.ref.weight, self._start_block.weight)
        # Weights below the start of this engine are not known, nor is, after a restart or while the node catches up,
        # what made our final block final: as many blocks as finality is deep, which weigh about the same.
        unknown = max(0, self._start_block.height - fork.ref.height)
        unknown += max(0, self._root.ref.height + self._finality_depth - self._head.ref.height)
        if unknown:
            # The difficulty may have changed since the fork. An estimate that is too low would be a false alarm.
            notes = (fork.note, self._root.note)
            usual_weights = [None if note is None else self._rule.usual_weight(note) for note in notes]
            if None in usual_weights:
                return None
            own_weight += unknown * max(filter(None, usual_weights))
        return standing is not None and self._rule.rival_weight(tree, past, standing) > own_weight

    # --- own blocks -------------------------------------------------------------------------------------------------

    def _produce(self) -> int | None:
        """Request a block if it is this key's turn. Return when to check again, or None to wait for an event."""
        head, producer = self._head, self._producer
        standing = self._eligibility_after(head.ref.id) if producer is not None and head.executed else None
        if producer is None or standing is None or self._contradicted:
            return None
        # Own blocks would settle more trades on a chain in doubt, and could outgrow the rival and so hide the fork.
        if not self.has_work or self.has_heavier_rival:
            producer.pause()
            return None
        return producer.poll(head, self._root.ref.height, standing, self._now_ms)

    def _on_built(self, built: BlockBuilt) -> None:
        if self._producer is not None:
            self._seal(self._producer, self._producer.on_built(built, self._head, self._now_ms))

    def _on_work_done(self, done: NonceSearchDone) -> None:
        if self._producer is not None:
            self._seal(self._producer, self._producer.on_search_done(done, self._head))

    def _seal(self, producer: Producer, block: Block | None) -> None:
        """Sign this node's block, persist its promise, and publish the block."""
        if block is None:
            return
        parent, header = self._tree[block.header.parent], block.header
        assert header.proposer == producer.keypair.public_key, "the node built a block of somebody else"
        standing = self._eligibility_after(parent.ref.id)
        assert standing is not None
        fault = self._find_format_fault(replace(block, seal=bytes(64))) or self._find_linkage_fault(header, parent.ref)
        verdict = fault or self._rule.validate(header, parent.ref, standing)
        if isinstance(verdict, str):
            self.counters[f"own_{verdict}"] += 1
            producer.skip_slot(parent.ref.id, header.view)
            return
        if block.id in self._tree:
            return
        assert not self._rule.slotted or header.view > producer.promise.slot, "a second block in a slot"
        try:
            sealed = block.sealed(producer.keypair)
        except SignerFailed:  # The signer may have sealed it all the same, so the slot is spent.
            if self._rule.slotted:
                producer.promise = replace(producer.promise, slot=header.view)
            producer.skip_slot(parent.ref.id, header.view)
            return
        node = self._add_to_tree(sealed, parent, verdict, standing, b"")
        node.accepted = True
        records = self._records_of(sealed)
        if self._rule.slotted:
            records = (*records, VoteRecord(header.epoch, header.view, SEAL, sealed.id, producer.promise.encode()))
        self._out += (Persist(records), Announce(sealed), BlockAccepted(node.ref))

    # --- clocks -----------------------------------------------------------------------------------------------------

    def _admit_early_blocks(self) -> None:
        """Admit the early blocks whose slot has begun."""
        due = [name for name in self._early_blocks if name not in self._orphans or self._has_slot_begun(name)]
        self._early_blocks.difference_update(due)
        self._admit_blocks(deque(self._orphans.pop(name) for name in sorted(due) if name in self._orphans))

    def _has_slot_begun(self, block_id: bytes) -> bool:
        orphan = self._orphans.get(block_id)
        return orphan is not None and orphan.block.header.time_ms <= self._now_ms

    def _set_timer(self, wake_at_ms: int | None) -> None:
        """Set one timer for the earliest of this key's turn, an early block's slot and a repeated request."""
        times = [] if wake_at_ms is None else [wake_at_ms]
        times += [orphan.block.header.time_ms for name in self._early_blocks if (orphan := self._orphans.get(name))]
        times += self._retry_at_ms.values()
        if self._deferral is not None:
            times.append(self._deferral.until_ms)
        if self._needs_ancestor_scan or self._needs_rival_scan:
            times.append(self._last_scan_ms + _ORPHAN_SCAN_INTERVAL_MS)
        at_ms = min(times, default=None)
        if at_ms != self._timer_at_ms:
            self._timer_at_ms = at_ms
            self._out.append(SetTimer(at_ms))
