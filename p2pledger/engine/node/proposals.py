"""Validates the blocks that other nodes propose, and builds this node's own.

The engine checks the proposer, and this module checks the content. A verdict may have to wait for the parent's
execution or for batches. Each block gets exactly one, unless it becomes obsolete first. The reasons for a rejection:

    not_admitted            the network is not public, and the block's miner is not admitted to it
    old_height              at or below the final block's height (a chain engine has dropped it by then)
    time_ahead              further in the future than clocks may differ (``ledger_clock.py``)
    time_not_after_parent
    foreign_state_root      the roots are not those of the parent's execution here
    foreign_rules           its rules version is not the one in force there (``rules.py``)
    batch_already_ordered   an ancestor already includes one of its batches
    rules_not_in_force      a batch has an operation that its rules version does not know
    too_many_batches, too_large, too_much_work
                            it exceeds the capacity that the state after its parent allows
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import field, replace
from itertools import chain
from typing import Final

from p2pledger import core
from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.ledger.capacity import BlockLimits, block_limits
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.parameters_in_force import parameters_in_force
from p2pledger.engine.node.archive import Archive, has_batch
from p2pledger.engine.node.batches import BatchPool, HeldBatch
from p2pledger.engine.node.chain import Chain, Entry
from p2pledger.engine.node.epochs import Epochs
from p2pledger.engine.node.flow_control import BlockSizeLimit
from p2pledger.engine.node.ledger_clock import LedgerClock
from p2pledger.engine.node.outbox import Outbox
from p2pledger.engine.node.priority import choose_batches
from p2pledger.engine.node.retention import retention_of
from p2pledger.engine.node.rules import RulesVersions
from p2pledger.primitives.bounded_map import BoundedMap
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.deferred import dataclass

_MAX_PENDING_CHECKS: Final = 1_024
"""The most blocks that may wait for a verdict under Simplex. Beyond that, the oldest is rejected.

A chain engine bounds its own requests. There a rejection is permanent and penalises the block's sender, so it is never
given for lack of room."""
_MAX_REQUESTED_BATCHES: Final = 64
"""The most batches of one block that are requested at once. The rest are requested when these arrive."""
_MAX_FETCHING_BLOCKS_PER_SENDER: Final = 16
"""The most blocks of one sender whose batches are requested at once."""
_MAX_ABSENT_DIGESTS: Final = 65_536
"""The most batches that are remembered as absent from the disk."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The verdict on one block. ``reason`` is "" if it is valid, the fault if not, and None while undecided. It may be
    waiting for the ``missing`` batches, which ``holders`` (node keys) should have.
    """

    block: Block
    reason: str | None
    missing: tuple[bytes, ...] = ()
    holders: tuple[bytes, ...] = ()


@dataclass(slots=True)
class _PendingCheck:
    """A block that waits to be validated.

    ``missing`` has its batches that were absent at the last check, in reverse order.
    """

    block: Block
    sender: bytes
    missing: list[bytes] = field(default_factory=list)


def is_proposer_admitted(genesis: Genesis, proposer: bytes) -> bool:
    """Return False for a miner without a seat in a network that is not public. Other engines check their proposers."""
    is_open = genesis.engine != "pow" or genesis.profile == "public"
    return is_open or genesis.validator_set.signer_index(proposer) is not None


def find_batches_fault(block: Block, state: core.Version, batches: Sequence[HeldBatch]) -> str:
    """Return why a block on this state may not order these checked batches, or "" if it may."""
    version = block.header.protocol_version
    size_bytes = 0
    for held in batches:
        if held.columns.rules_version > version:
            return "rules_not_in_force"
        size_bytes += held.size_bytes
    works = (held.work_for_version(version) for held in batches)
    return block_limits(state).exceeded_by(len(block.digests), size_bytes, works)


class Proposals:
    """The engine's pending requests for verdicts on blocks, and the data needed to answer them."""

    def __init__(
        self,
        genesis: Genesis,
        key: bytes,
        chain: Chain,
        pool: BatchPool,
        archive: Archive,
        rules: RulesVersions | None = None,
        builders: Callable[[bytes], Iterable[bytes]] = lambda block_id: (),
        urgent: frozenset[int] = frozenset(),
        clock: LedgerClock | None = None,
    ) -> None:
        """Set up validation. ``key`` is this node's key (32 bytes), which its own blocks name as proposer.

        ``builders`` returns the producers that have extended an unaccepted block.
        """
        self._genesis = genesis
        self._parameters = genesis.parameters
        self._key = key
        self._chain = chain
        self._pool = pool
        self._archive = archive
        self._retention = retention_of(archive)
        self._rules = rules or RulesVersions(Chainspec.of(genesis), Outbox())
        self._descendant_producers = builders
        self._urgent = urgent
        self._clock = clock or LedgerClock()
        self._has_epochs = not Epochs(genesis).has_single_epoch
        """Whether a block's epoch is read from its header, rather than derived from its height."""
        parameters = genesis.parameters
        self.size_limit = BlockSizeLimit(
            parameters.block_bytes, parameters.max_batch_bytes, parameters.view_timeout_ms // 4
        )
        self._pending_checks: BoundedMap[bytes, _PendingCheck] = BoundedMap()
        self._absent_digests: set[bytes] = set()
        """The batches that pending blocks name, and that were not found on disk."""

    # --- verdicts -------------------------------------------------------------------------------------------------

    def request_verdict(self, block: Block, sender: bytes) -> None:
        """Queue a block for a verdict. ``sender`` sent the block, and so holds its batches."""
        self._pending_checks[block.id] = _PendingCheck(block, sender)

    @property
    def is_idle(self) -> bool:
        """Whether no block waits for a verdict."""
        return not self._pending_checks

    def collect_verdicts(self, now_ms: int, view: int | None) -> list[Verdict]:
        """Return the verdicts that are available now. Answered and obsolete requests are removed.

        ``view`` is the current view, and blocks of earlier views are obsolete. It is None in the chain family, where a
        block needs a verdict as long as it is in the tree.
        """
        answers: list[Verdict] = []
        wanting: defaultdict[bytes, int] = defaultdict(int)
        while len(self._pending_checks) > _MAX_PENDING_CHECKS and view is not None:
            oldest = self._pending_checks.pop_oldest()
            answers.append(Verdict(oldest.block, "too_many_open"))
        for block_id, query in list(self._pending_checks.items()):
            block = query.block
            is_past = self._chain.get(block_id) is None if view is None else block.header.view < view
            if is_past:
                del self._pending_checks[block_id]  # nobody follows it, or votes for it, any more
                continue
            verdict = self._retry_validation(query, now_ms)
            if verdict.reason is not None:
                del self._pending_checks[block_id]
                answers.append(verdict)
            elif verdict.missing:
                wanting[query.sender] += 1
                if wanting[query.sender] <= _MAX_FETCHING_BLOCKS_PER_SENDER:
                    holders = tuple(key for key in (query.sender, block.header.proposer) if key)
                    answers.append(replace(verdict, holders=holders))
        if not self._pending_checks or len(self._absent_digests) > _MAX_ABSENT_DIGESTS:
            self._absent_digests.clear()
        return answers

    def is_ahead(self, block: Block, now_ms: int) -> bool:
        """Return whether a block's time is too far in the future to vote for."""
        parent = self._chain.get(block.header.parent)
        return self._clock.is_ahead(block.header.time_ms, parent, now_ms, self._parameters.max_drift_ms)

    def _retry_validation(self, check: _PendingCheck, now_ms: int) -> Verdict:
        """Retry a verdict. This runs in every step, so it returns early while the awaited batch is missing."""
        missing = check.missing
        while missing and missing[-1] in self._pool.open:
            missing.pop()
        if not missing or missing[-1] in self._pool.recent:
            verdict = self._validate_block(check.block, now_ms)
            check.missing = missing = list(reversed(verdict.missing))
            if verdict.reason is not None or not missing:
                return verdict
        return Verdict(check.block, None, tuple(reversed(missing[-_MAX_REQUESTED_BATCHES:])))

    def _validate_block(self, block: Block, now_ms: int) -> Verdict:
        header = block.header
        if not is_proposer_admitted(self._genesis, header.proposer):
            return Verdict(block, "not_admitted")
        if block.height <= self._chain.root.block.height:
            return Verdict(block, "old_height")
        if self.is_ahead(block, now_ms):
            return Verdict(block, "time_ahead")
        parent = self._chain.get(header.parent)
        if parent is None or parent.outcome is None:
            return Verdict(block, None)
        if header.time_ms <= parent.block.header.time_ms:
            return Verdict(block, "time_not_after_parent")
        if (header.parent_state_root, header.parent_receipts_root) != parent.outcome.roots:
            return Verdict(block, "foreign_state_root")
        builders = chain((header.proposer,), self._descendant_producers(block.id))
        fits = self._rules.has_valid_version(header, parent, builders, header.epoch if self._has_epochs else None)
        if not fits:
            return Verdict(block, None if fits is None else "foreign_rules")
        return self._validate_batches(block, parent)

    def _validate_batches(self, block: Block, parent: Entry) -> Verdict:
        assert parent.outcome is not None
        missing, batches = [], []
        for digest in block.digests:
            held = self._pool.open.get(digest)
            if digest in self._pool.recent:
                return Verdict(block, "batch_already_ordered")
            if held is None:
                if digest not in self._absent_digests:
                    # The disk is asked once: what gets there later comes through the pool.
                    if has_batch(self._archive, digest) or self._retention.is_pruned(digest):
                        return Verdict(block, "batch_already_ordered")
                    self._absent_digests.add(digest)
                missing.append(digest)
            else:
                batches.append(held)
                if self._chain.has_ordered_batch(parent, digest):
                    return Verdict(block, "batch_already_ordered")
        if why := find_batches_fault(block, parent.outcome.version, batches):
            return Verdict(block, why)
        return Verdict(block, None, tuple(missing)) if missing else Verdict(block, "")

    # --- own blocks -----------------------------------------------------------------------------------------------

    def build(
        self,
        build: consensus.BuildBlock,
        parent: Entry,
        validators: Validators,
        now_ms: int,
        *,
        is_needed: bool,
        is_empty: bool = False,
    ) -> Block | None:
        """Build a block on an executed parent. Return None if it would be empty and is not needed."""
        assert parent.outcome is not None
        # What closes an epoch stands above it, and still belongs to it.
        version = self._rules.version_after(parent, validators.epoch if self._has_epochs else None)
        limits = block_limits(parent.outcome.version)
        self.size_limit.resize(limits.size_bytes, parameters_in_force(parent.outcome.version).view_timeout_ms // 4)
        digests = [] if build.closing or is_empty else self._choose_digests(parent, version, limits)
        if not digests and not parent.changes_state and not is_needed:
            return None
        state_root, receipts_root = parent.outcome.roots
        header = Header(
            network_id=self._genesis.network_id,
            epoch=validators.epoch,
            view=build.view,
            height=parent.block.height + 1,
            parent=parent.block.id,
            time_ms=build.time_ms or max(now_ms, parent.block.header.time_ms + 1),
            proposer=self._key,
            batches_root=core.merkle_root(digests),
            parent_state_root=state_root,
            parent_receipts_root=receipts_root,
            validators_hash=validators.hash,
            protocol_version=version,
            proof=build.proof,
        )
        return Block(header, tuple(digests))

    def _choose_digests(self, parent: Entry, version: int, limits: BlockLimits) -> list[bytes]:
        """Choose held batches for a child of ``parent``, within a block's capacity.

        It skips batches that an ancestor orders, or that have an operation which the block's rules version lacks.
        """
        ordered = self._chain.ordered_digests(parent)
        waiting = [
            held
            for digest, held in self._pool.open.items()
            if digest not in ordered and digest not in self._pool.doubtful and held.columns.rules_version <= version
        ]
        return choose_batches(waiting, limits, self.size_limit.size_bytes, version, self._urgent, parent.block.height)
