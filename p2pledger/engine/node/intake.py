"""A node's intake of client transactions, and of its own and other makers' batches.

Both ways end in the pool of held batches, from which blocks are made:

1. A submission waits until its encoding and signatures are checked, and then in the mempool. One check runs at a time
   and covers all waiting submissions, so its overhead does not grow with load.
2. The mempool is cut into batches, as late as they can still get into the next block. An own batch is sent off at once,
   ahead of any ordering, and made durable. ``fairness.py`` says who goes first under load.
3. A batch of another maker is checked whole, held, and made durable. Each maker has a lane; batches beyond it are
   dropped, unless a block needs them.

Clients are notified when their batch becomes final, or is dropped because it stayed unordered for too long.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Set
from itertools import islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.capacity import BlockLimits, block_limits
from p2pledger.engine.ledger.queries import read_replay_row
from p2pledger.engine.node.archive import Recovery, has_batch
from p2pledger.engine.node.batch_makers import BatchMakers
from p2pledger.engine.node.batch_packing import split_into_batches
from p2pledger.engine.node.batches import (
    BadBatch,
    BatchPool,
    ClientSegment,
    HeldBatch,
    Sender,
    check_batches,
    make_batch,
    peek_digest,
    scan_signed_batch,
)
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.effects import Persist, ReportAdmission, Stage, StreamBatch, WantBatches
from p2pledger.engine.node.fairness import BlockShares, is_light_sender
from p2pledger.engine.node.family import ConsensusFamily, FamilyHost
from p2pledger.engine.node.flow_control import Backlog
from p2pledger.engine.node.mempool import Candidate, CheckedTransactions, check_transactions
from p2pledger.engine.node.priority import FastLane
from p2pledger.engine.node.retention import retention_of
from p2pledger.engine.node.submissions import SubmissionTracker
from p2pledger.engine.node.trials import Refusals, Trials
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, Parameters, limits_of
from p2pledger.primitives.chain.records import BatchRecord, DeletionRecord
from p2pledger.primitives.chain.validity import has_expired
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.reasons import Reason

_SIGNATURE_COST_US: Final = 10
"""The estimated cost of verifying a signature, in microseconds."""
_STALL_BACKOFF_MS: Final = Backoff(1_000, 30_000)
"""The times without a final block after which held batches are resent, in case other nodes lack them."""
_MAX_OWN_RESEND_PAUSE_MS: Final = 5_000
_MAX_RESENT_BATCHES: Final = 16
_MAX_NETWORK_RESENT_BATCHES: Final = 64
"""The most batches that all validators together resend at once during a stall. Each gets an equal share."""
_CHECK_THRESHOLD_TRANSACTIONS: Final = 32
"""The number of waiting transactions that starts a check without further delay."""
_MAX_CHECK_BYTES: Final = 1_048_576
"""The size at which a check takes no more batches, so that its result is not delayed."""
_MAX_CHECK_DELAY_MS: Final = 20
"""The longest time for which a submission waits to be checked together with others."""
_MAX_BATCHES_PER_SLOT: Final = 4
"""The most batches that leave one ``batch_gap_ms`` apart. Heavy load makes slots long, so its batches stay large."""
_MAX_HOLD_MS: Final = 200
"""The longest time for which a submission waits for the next view (``is_holding``)."""
_RETRY_MS: Final = 500
"""The retry delay that an overloaded node gives to clients. It ends before the queue has drained."""
_NO_CLIENT: Final = -1
"""The client number of the node's own transactions."""


@dataclass(frozen=True, slots=True)
class _ReceivedBatch:
    """Another maker's batch, the peer that sent it, and whether it was requested."""

    digest: bytes
    data: bytes
    sender: bytes
    wanted: bool


class Intake:
    """Moves one node's batches into the pool, and out of it when they are final or stale."""

    def __init__(
        self,
        home: FamilyHost,
        family: ConsensusFamily,
        recovery: Recovery,
        urgent: frozenset[int] = frozenset(),
        block_bytes: Callable[[], int] | None = None,
        trials: Trials | None = None,
    ) -> None:
        """``block_bytes`` returns the size of block that this node can execute in time.

        With ``trials``, a user's application tries each submitted transaction.
        """
        self._trials = trials
        self._block_bytes = block_bytes or (lambda: self._limits.size_bytes)
        self._host = home
        self._family = family
        self._out = home.out
        self._chain = home.chain
        self._parameters = home.genesis.parameters
        self._limits: BlockLimits = block_limits(home.final_version)
        self._network_id = home.genesis.network_id
        self._own_key = home.keypair.public_key
        self._makers = BatchMakers(home.genesis, home.epochs)
        self.pool = BatchPool(self._parameters, self._makers.is_outside_genesis)
        self.submissions = SubmissionTracker(self._parameters, home.archive, self._next_block)
        self._retention = retention_of(home.archive)
        self._backlog = Backlog()
        self.fast_lane = FastLane(self._network_id, self._parameters, urgent)
        self.dropped_batches = 0
        """Batches that were not kept because their maker's lane was full."""
        self.works_once_per_view = False
        """Whether submissions are checked only when a batch is due. That suits a node that checks them inline."""
        self._sequence = 0
        self._admitted_epoch = 0
        """The last epoch in which this node accepted transactions.

        If the node is no longer a validator, it signs their batches for that epoch, so that they are still valid.
        """
        self._held_back_since_ms: int | None = None
        """When a full window first held the mempool back, if it has not been empty since."""
        self._window_cache: tuple[object, bool] = None, False
        self._last_batch_slot = -1
        """The family's ``batch_slot`` when the last own batch was made."""
        self._last_batch_ms = self._batches_in_slot = 0
        self._unsigned_batches: deque[tuple[list[bytes], tuple[ClientSegment, ...]]] = deque()
        """Batches that wait for an external signer. Nothing is admitted meanwhile, so the mempool bounds them."""
        self._own_open_digests: set[bytes] = set()
        """Own batches that are not final."""
        self._unchecked_batches: deque[_ReceivedBatch] = deque()
        """Batches of others that wait to be checked."""
        self._is_checking = False
        """Whether a check of received batches is running."""
        self._checking_digests: set[bytes] = set()
        """The digests of the batches that wait for a check or are being checked."""
        self._checking_bytes: dict[bytes, int] = {}
        """By sender, the bytes of its batches that are being checked."""
        self._last_progress_ms = 0
        """When a block last became final, or a batch entered the empty pool."""
        self._stall_ms = _STALL_BACKOFF_MS.first
        self._own_resend_ms = 0
        """The earliest time at which overdue own batches are resent."""
        for data in recovery.batches:  # They were checked before they were written.
            columns = core.scan_batch(data, self._network_id, limits_of(self._parameters))
            if columns.digest not in self.pool.open:
                self.pool.add(HeldBatch(data, columns, 0, home.final_height))
                self._flag_possible_duplicate(columns)

    def start(self) -> None:
        """Seed the batch sequence from the clock, so that it grows across restarts without being stored."""
        self._sequence = self._out.now_ms
        if self._family.pending_restart is not None:
            # The makers of the other batches may lose their seats. Clients send those transactions again.
            ordered = {each for one in self._host.genesis.restarts for block in one.blocks for each in block.digests}
            abandoned = tuple(digest for digest in self.pool.open if digest not in ordered)
            for digest in abandoned:
                self.pool.drop(digest)
            self._out.put(Persist((DeletionRecord(abandoned, 0),)))

    def adopt_parameters(self, parameters: Parameters, limits: BlockLimits) -> None:
        """Adopt the final state's parameters. Those that validate batches are the same in every state."""
        self._parameters = self.pool.parameters = parameters
        self._limits = limits
        self._backlog.overload_wait_ms = parameters.view_timeout_ms if self._host.genesis.engine == "simplex" else None

    # --- clocks ---------------------------------------------------------------------------------------------------

    def timers_ms(self) -> Iterator[int | None]:
        """Return the deadlines at which the intake may have work."""
        yield self._check_due_ms
        oldest_ms = self.submissions.mempool.oldest_ms
        if oldest_ms is not None and self._lane_has_room() and not self._is_window_full():
            delayed_ms = oldest_ms + self._family.batch_delay_ms(self._parameters)
            yield delayed_ms
            wanted_ms = self._batch_due_ms
            if wanted_ms is not None and self._out.now_ms < wanted_ms < delayed_ms:
                yield wanted_ms
        if self._may_stall():
            yield self._last_progress_ms + self._stall_ms

    def tick(self) -> None:
        """Resend the oldest batches of any maker if no block has become final for a long time.

        Their maker may be gone, and the leader may lack them.
        """
        if not self._may_stall() or self._out.now_ms < self._last_progress_ms + self._stall_ms:
            return
        self._last_progress_ms = self._out.now_ms
        self._stall_ms = _STALL_BACKOFF_MS.after(self._stall_ms)
        if self._family.is_ordering:
            return
        passed_over = self._family.in_flight_digests() | self._ineligible_digests()
        self._resend_batches(held for held in self.pool.open.values() if held.digest not in passed_over)

    def _resend_overdue_batches(self, block_time_ms: int) -> None:
        """Resend the own batches that a much later final block still lacks. The leaders may have lost them."""
        made_by_ms = block_time_ms - self._host.clock.offset_ms - 2 * self._parameters.view_timeout_ms
        own = self._own_open_digests - self._ineligible_digests()
        old = (held for digest, held in self.pool.open.items() if digest in own and held.received_ms <= made_by_ms)
        if overdue := [held for held in old if not self._chain.references_batch(held.digest)]:
            # The pause grows with the wait, since the uplink may only be narrow.
            pause_ms = _STALL_BACKOFF_MS.first + (made_by_ms - overdue[0].received_ms) // 2
            self._own_resend_ms = self._out.now_ms + min(pause_ms, _MAX_OWN_RESEND_PAUSE_MS)
            self._resend_batches(overdue)

    def _resend_batches(self, waiting: Iterable[HeldBatch]) -> None:
        most = max(1, min(_MAX_RESENT_BATCHES, _MAX_NETWORK_RESENT_BATCHES // len(self._family.validators)))
        for held in list(islice(waiting, most)):
            if not self._renew_batch(held):
                self._out.put(StreamBatch(held.digest, held.data))

    def _renew_batch(self, held: HeldBatch) -> bool:
        """Replace an own batch whose epoch is too old for peers to keep it. Return whether it was replaced.

        A node makes such batches while it catches up. Only a leader that holds one could order it, and the leader of
        an idle network does not change. Another maker's batch stays, since its maker learns the outcomes by its digest.
        """
        columns, epoch = held.columns, self._family.validators.epoch
        is_old = columns.epoch < epoch and not self._makers.is_recent_epoch(columns.epoch, epoch)
        if (
            not is_old
            or columns.maker != self._own_key
            or not self.can_make_batches
            or self._chain.references_batch(held.digest)
        ):
            return False
        transactions = list(map(columns.transaction, range(columns.count)))
        self.pool.drop(held.digest)
        self._own_open_digests.discard(held.digest)
        self._make_batches(transactions, held.segments)
        self._out.put(Persist((DeletionRecord((held.digest,), 0),)))
        return True

    def _may_stall(self) -> bool:
        """Whether any held batch could be included in a block, so that a lack of new blocks would be a stall."""
        return len(self.pool.open) > len(self._ineligible_digests())

    # --- 1: from clients into the mempool -------------------------------------------------------------------------

    def submit(self, client: int, request: int, transactions: tuple[bytes, ...], sender: Sender = b"") -> bool:
        """Queue a client's submission for checking, or refuse it. Return whether the node has new work or timers."""
        if not self.can_make_batches:
            # Nobody would take this node's batches: what it promised would never be.
            self._out.put(ReportAdmission(client, request, (int(Reason.NOT_READY),) * len(transactions), 0))
            return False
        self._admitted_epoch = self._family.validators.epoch
        sender = sender or client
        if self.fast_lane.try_admit(sender, transactions, self._out.now_ms) and self._submit_urgent(
            client, sender, request, transactions
        ):
            return True
        if self._is_overloaded(sender):
            self._out.put(self.submissions.refuse(client, request, len(transactions), retry_after_ms=_RETRY_MS))
            return False
        # The first that waits sets the timer, and the one that makes them many has them checked.
        was_due_ms = self._check_due_ms
        self._out.extend(self.submissions.submit(client, request, transactions, self._out.now_ms, sender))
        return self._check_due_ms != was_due_ms

    def _submit_urgent(self, client: int, sender: Sender, request: int, transactions: tuple[bytes, ...]) -> bool:
        """Check an urgent submission at once and make a batch of it, unless the lane has no room for that."""
        if not self._has_room_for(transactions) or not self._shares.may_skip_queues(self._unordered_batches(), sender):
            return False
        checked = check_transactions(
            transactions, self._network_id, self._parameters, self._rules_version, self._limits.batch_work
        )
        answers, admitted = self.submissions.admit_urgent(client, request, checked, self._chain.root, self._out.now_ms)
        self._out.extend(answers)
        if admitted:
            self._make_batches(admitted, (ClientSegment(client, 0, len(admitted), sender, is_urgent=True),))
        return True

    def _has_room_for(self, transactions: tuple[bytes, ...]) -> bool:
        return self.pool.has_room(self._own_key, BATCH_OVERHEAD_BYTES + sum(map(len, transactions)))

    def _is_overloaded(self, sender: Sender) -> bool:
        """Return whether submissions already wait so long that this sender's new ones should be refused.

        In the chain family, ordered transactions no longer count as waiting.
        """
        if self._backlog.is_small(self.submissions.size_bytes + self.pool.lane_bytes(self._own_key)):
            return False
        under_way = self._family.in_flight_digests()
        own = [held for held in self.pool.open.values() if held.segments and held.digest not in under_way]
        waiting_bytes = self.submissions.size_bytes + sum(held.size_bytes for held in own)
        oldest_ms = own[0].received_ms if own else self._out.now_ms
        if self._held_back_since_ms is not None:
            oldest_ms = min(oldest_ms, self._held_back_since_ms)
        if not self._backlog.is_too_long(waiting_bytes, oldest_ms, self._out.now_ms):
            return False
        by_sender = self.submissions.bytes_by_sender()
        for held in own:
            by_sender.update(held.bytes_by_sender())
        return not is_light_sender(sender, by_sender)

    def submit_own(self, own: Candidate) -> None:
        """Queue one of the node's own transactions, which is already checked."""
        self._admitted_epoch = self._family.validators.epoch
        if self.fast_lane.try_admit(_NO_CLIENT, (own.data,), self._out.now_ms) and self._has_room_for((own.data,)):
            self._make_batch([own.data], (ClientSegment(_NO_CLIENT, 0, 1),))
        else:
            self.submissions.mempool.add(_NO_CLIENT, own, self._out.now_ms)

    def check_submissions(self) -> None:
        """Start the next check of submissions, if it is due.

        While blocks are being made, the check waits until a batch could be sent, since eight signatures cost little
        more than two. The delay is bounded by ``_MAX_CHECK_DELAY_MS``.
        """
        due_ms = self._check_due_ms
        if due_ms is None or self._out.now_ms < due_ms:
            return
        handed_in = self.submissions.take_unchecked()
        if handed_in is None:
            return
        network_id, parameters, transactions = self._network_id, self._parameters, handed_in.transactions
        rules_version, most_work = self._rules_version, self._limits.batch_work

        def run() -> CheckedTransactions:
            return check_transactions(transactions, network_id, parameters, rules_version, most_work)

        def on_checked(checked: CheckedTransactions) -> None:
            self._out.extend(self.submissions.admit(handed_in, checked, self._chain.root, self._out.now_ms))
            self.close_batches()  # Before the next check begins, for which a batch would wait.

        cost_us = 2 * _SIGNATURE_COST_US * len(transactions)
        trials = self._trials
        if not (trials and (planned := trials.prepare(self._family.tip, rules_version, self.submissions.pending))):
            self._out.schedule_inline_job(run, on_checked, cost_us=cost_us)
            return
        try_all, kind = planned

        def run_with_trial() -> tuple[CheckedTransactions, Refusals]:
            return (checked := run()), try_all(checked)

        def on_tried(result: tuple[CheckedTransactions, Refusals]) -> None:
            checked, refusals = result
            trials.record(refusals)
            self._out.extend(self.submissions.admit(handed_in, checked, self._chain.root, self._out.now_ms, refusals))
            self.close_batches()

        self._out.schedule_job(run_with_trial, on_tried, cost_us=cost_us, kind=kind)

    @property
    def is_holding(self) -> bool:
        """Whether submissions wait for the next view, because no earlier block could include them."""
        return self.works_once_per_view and self._family.can_batch_wait(self._last_batch_slot)

    @property
    def _check_due_ms(self) -> int | None:
        """When to check the waiting submissions; None if there are none."""
        since_ms = self.submissions.waiting_since_ms
        if since_ms is None:
            return None
        if self.is_holding and not self.submissions.has_full_batch:
            return since_ms + _MAX_HOLD_MS
        if self.submissions.waiting_count >= _CHECK_THRESHOLD_TRANSACTIONS:
            return since_ms
        wanted_ms = self._batch_due_ms
        if wanted_ms is None:
            return since_ms
        if self._is_own_batch_pending():
            return since_ms + _MAX_CHECK_DELAY_MS
        return min(max(since_ms, wanted_ms), since_ms + _MAX_CHECK_DELAY_MS)

    # --- 2: from the mempool into batches -------------------------------------------------------------------------

    @property
    def maker_authoriser(self) -> Callable[[bytes, int], bool]:
        """Whether a key may make batches in an epoch."""
        return self._makers.make_authoriser(self._host.final_version, self._family.validators)

    @property
    def can_make_batches(self) -> bool:
        """Whether this node can sign batches that other nodes accept."""
        if self._host.keypair.signer_fault:
            return False
        return self._family.pending_restart is None and self.maker_authoriser(
            self._own_key, self._family.validators.epoch
        )

    def _next_block(self) -> tuple[int, int]:
        """Return the time and the rules version that a block would have now."""
        return self._host.clock.time_ms(self._chain.root, self._out.now_ms), self._rules_version

    @property
    def _rules_version(self) -> int:
        """The rules version of the next block, as far as this node knows."""
        tip = self._family.tip
        return self._host.rules.version_after(self._chain.root if tip.outcome is None else tip)

    def _ineligible_digests(self) -> Set[bytes]:
        """Return the digests of the held batches that this node must not propose for the next block.

        These are the batches in ``pool.doubtful``, and those with operations that the next block's rules version lacks.
        The latter come from a rejected block or an abandoned chain. Neither kind counts as pending work.
        """
        if not self.pool.later:
            return self.pool.doubtful
        version, held = self._rules_version, self.pool.open
        return self.pool.doubtful | {
            digest for digest in self.pool.later if held[digest].columns.rules_version > version
        }

    def _lane_has_room(self) -> bool:
        return self.pool.has_room(self._own_key, self._parameters.max_batch_bytes)

    @property
    def _shares(self) -> BlockShares:
        return BlockShares(self._limits, self._block_bytes(), self._rules_version)

    def _unordered_batches(self) -> Iterator[HeldBatch]:
        ordered, ineligible = self._chain.ordered_digests(self._family.tip), self._ineligible_digests()
        return (held for digest, held in self.pool.open.items() if digest not in ordered and digest not in ineligible)

    def _is_window_full(self) -> bool:
        """Return whether transactions should stay in the mempool, where other senders can overtake them.

        Only a Simplex validator holds them back: it orders or resends its own batches if the others have lost them.
        """
        if not self._limits.work and self.pool.open_bytes < self._block_bytes():
            return False
        inputs = self._family.tip.id, self._host.final_height, self.pool.open_bytes, self._sequence
        if self._window_cache[0] != inputs:  # Every step asks.
            is_validator = self._family.validators.signer_index(self._own_key) is not None
            has_window = is_validator and self._host.genesis.engine == "simplex"
            is_full = has_window and self._shares.is_window_full(self._unordered_batches(), self._own_key)
            self._window_cache = inputs, is_full
        return self._window_cache[1]

    def close_batches(self) -> bool:
        """Cut the mempool into batches. Return whether any was made.

        If none of this node's batches is unordered, a batch closes just in time for the next block. A lone trade then
        loses no time, and trades that arrive during a view travel together. Otherwise a batch closes in the next view,
        when it is full, or after ``batch_delay_ms``, so load increases the size of batches rather than their number. It
        waits for a running check, to include those transactions. Among distant validators a few batches leave in each
        view, since the node cannot tell which of them is the last to reach the leader in time.
        """
        now_ms, mempool = self._out.now_ms, self.submissions.mempool
        oldest_ms = mempool.oldest_ms
        closed = False
        while self._unsigned_batches and not self._host.keypair.signer_fault and self._lane_has_room():
            if not self._make_batch(*self._unsigned_batches.popleft()):
                self._unsigned_batches.rotate(1)  # It stays the first.
                break
            closed = True
        while oldest_ms is not None and self._lane_has_room():
            due = mempool.has_full_batch or now_ms >= oldest_ms + self._family.batch_delay_ms(self._parameters)
            if not due and (
                self.submissions.is_checking or self._is_too_early_for_batch() or self._is_own_batch_pending()
            ):
                break
            if self._is_window_full():
                self._held_back_since_ms = self._held_back_since_ms or now_ms
                break
            self._make_batches(*mempool.take_batch(now_ms, self._limits.work))
            oldest_ms = mempool.oldest_ms
            closed = True
        if oldest_ms is None:
            self._held_back_since_ms = None
        return closed

    def _make_batches(self, transactions: list[bytes], segments: tuple[ClientSegment, ...]) -> None:
        """Make one batch, or several if blocks have a work limit: a batch above ``block_work``
        would never be executed.
        """
        if not self._limits.work:
            self._make_batch(transactions, segments)
            return
        columns, _ = core.scan_transactions(transactions, self._network_id, limits_of(self._parameters))
        for piece in split_into_batches(
            transactions, segments, columns.work(cost_tables(self._rules_version)), self._limits
        ):
            self._make_batch(*piece)

    def _make_batch(self, transactions: list[bytes], segments: tuple[ClientSegment, ...]) -> bool:
        """Sign and send a batch. If the signer fails, return False and keep the transactions until it is back."""
        self._sequence += 1
        slot = self._family.batch_slot
        self._batches_in_slot = self._batches_in_slot + 1 if slot == self._last_batch_slot else 1
        self._last_batch_slot, self._last_batch_ms = slot, self._out.now_ms
        epoch = self._family.validators.epoch
        if epoch != self._admitted_epoch and not self.maker_authoriser(self._own_key, epoch):
            epoch = self._admitted_epoch
        try:
            columns = make_batch(
                transactions, self._network_id, self._parameters, self._host.keypair, epoch, self._sequence
            )
        except SignerFailed:
            self._unsigned_batches.append((transactions, segments))
            return False
        data = columns.data
        held = HeldBatch(data, columns, self._out.now_ms, self._host.final_height, segments)
        self._out.trace_stage(Stage.MADE, held.digest, len(data))
        self._out.put(StreamBatch(held.digest, data, is_new=True))
        self._add_to_pool(held)
        self._own_open_digests.add(held.digest)
        return True

    @property
    def _batch_due_ms(self) -> int | None:
        due_ms, gap_ms = self._family.batch_due_ms, self._family.batch_gap_ms
        return max(due_ms, self._last_batch_ms + gap_ms) if gap_ms and due_ms is not None else due_ms

    def _is_too_early_for_batch(self) -> bool:
        wanted_ms = self._batch_due_ms
        return wanted_ms is not None and self._out.now_ms < wanted_ms

    def _is_own_batch_pending(self) -> bool:
        if self._last_batch_slot != self._family.batch_slot:
            return False
        if self._batches_in_slot < _MAX_BATCHES_PER_SLOT and self._family.batch_gap_ms:
            return False
        return self.has_own_unordered_batch()

    def has_own_unordered_batch(self) -> bool:
        """Return whether a batch of this node is still waiting to be included in a block."""
        return not self._own_open_digests - self._ineligible_digests() <= self._chain.ordered_digests(self._family.tip)

    def has_unordered_batch(self, entry: Entry) -> bool:
        """Return whether the pool has an eligible batch that neither this block nor its ancestors include."""
        early, ordered = self._ineligible_digests(), self._chain.ordered_digests(entry)
        return not (self.pool.open.keys() - early if early else self.pool.open.keys()) <= ordered

    def has_work_besides(self, entry: Entry) -> bool:
        """Return whether this node's clients wait for any block, or a batch waits for another block than this one."""
        if self._own_open_digests or self.submissions.size_bytes:
            return True
        return not self.pool.open.keys() <= entry.digests

    # --- 3: batches from peers ------------------------------------------------------------------------------------

    def may_forward(self, batch: bytes) -> bool | None:
        """Return whether a batch may be forwarded (``Node.may_forward``)."""
        if peek_digest(batch) in self.pool.open:
            return True
        signed = scan_signed_batch(batch, self._network_id, self._parameters)
        if signed is None:
            return False
        # A neighbour of an older release takes newer operations for a bad batch, and blames the node that relayed it.
        return (
            signed.rules_version <= self._rules_version and self.maker_authoriser(signed.maker, signed.epoch)
        ) or None

    def receive_batch(self, data: bytes, sender: bytes, *, wanted: bool, digest: bytes | None = None) -> None:
        """Handle a batch from a peer. A ``wanted`` one was requested for a block, and may exceed its maker's lane."""
        digest = digest or peek_digest(data)
        if digest is None:
            self._out.report_offence(sender, "malformed_batch", "a batch is malformed")
        elif self._family.pending_restart is not None and not wanted:
            pass  # The state here does not know the makers yet.
        elif not self._is_held(digest) and digest not in self._checking_digests and self._is_new(digest, wanted=wanted):
            self._queue_batch_check(digest, data, sender, wanted=wanted)

    def request_batches(self, digests: Iterable[bytes], hints: tuple[bytes, ...]) -> None:
        """Request the batches that a block names. ``hints`` are the keys of nodes that should have them."""
        wanted = tuple(digest for digest in digests if digest not in self._checking_digests)
        if wanted:
            self._out.put(WantBatches(wanted, hints))

    def _is_new(self, digest: bytes, *, wanted: bool) -> bool:
        """Return whether a batch may enter the pool: it is neither stored nor pruned, or an accepted block needs it.

        Validators that started from a snapshot can be tricked into ordering a batch twice. The transactions then count
        as duplicates.
        """
        if not has_batch(self._host.archive, digest) and not self._retention.is_pruned(digest):
            return True
        return wanted and self._chain.needs_batch(digest)

    def reopen_batch(self, digest: bytes) -> bool:
        """Put a recently final batch back into the pool, since a quorum has accepted it again. Return False if it is
        not recent.

        It cannot be fetched, because copies of recent batches are ignored.
        """
        data = self.pool.recent.get(digest)
        if data is not None:
            self._add_duplicate_to_pool(data, core.scan_batch(data, self._network_id, limits_of(self._parameters)))
        return data is not None

    def _add_duplicate_to_pool(self, data: bytes, columns: core.Columns) -> None:
        self._add_to_pool(HeldBatch(data, columns, self._out.now_ms, self._host.final_height))
        self.pool.doubtful.add(columns.digest)

    def _flag_possible_duplicate(self, batch: core.Columns) -> None:
        """Add a batch to ``pool.doubtful`` if the state suggests that it has already been executed.

        This is needed by a node that started from a snapshot, which does not know the digests of earlier batches.
        """
        home, joined = self._host, self._retention.joined_height
        if joined and batch.count and batch.epoch <= home.epochs.epoch_after(joined):
            for at in (0, batch.count - 1):
                until, identifier = batch.valid_until(at), batch.ids[32 * at : 32 * at + 32]
                if self._has_expired(until) or read_replay_row(home.final_version, until, identifier) is not None:
                    self.pool.doubtful.add(batch.digest)

    def is_batch_missing(self, digest: bytes) -> bool:
        """Return whether a batch is neither held nor being checked."""
        return not self._is_held(digest) and digest not in self._checking_digests

    def _is_held(self, digest: bytes) -> bool:
        return digest in self.pool.open or digest in self.pool.recent

    def _queue_batch_check(self, digest: bytes, data: bytes, sender: bytes, *, wanted: bool) -> None:
        """Queue a batch for checking. Its size is charged to the sender's lane until its maker is verified."""
        in_check = self._checking_bytes.get(sender, 0)
        if not wanted and not self.pool.has_room(sender, in_check + len(data)):
            self._count_dropped_batch(sender)
            return
        self._checking_digests.add(digest)
        self._checking_bytes[sender] = in_check + len(data)
        if wanted:  # A block waits for it.
            self._unchecked_batches.appendleft(_ReceivedBatch(digest, data, sender, wanted))
        else:
            self._unchecked_batches.append(_ReceivedBatch(digest, data, sender, wanted))
        if not self.works_once_per_view:
            self.check_batches()

    def check_batches(self) -> None:
        """Check received batches together, up to a size limit. The others wait for the next check."""
        if self._is_checking or not self._unchecked_batches:
            return
        arrived: list[_ReceivedBatch] = []
        size_bytes = 0
        while self._unchecked_batches and size_bytes < _MAX_CHECK_BYTES:
            arrived.append(self._unchecked_batches.popleft())
            size_bytes += len(arrived[-1].data)
        self._is_checking = True
        network_id, parameters, validate = self._network_id, self._parameters, self.maker_authoriser
        certain_epoch = self._makers.last_certain_epoch(self._host.final_height, self._family.validators)
        is_needed = any(batch.wanted and self._chain.needs_batch(batch.digest) for batch in arrived)

        def may_make_batches(key: bytes, epoch: int) -> bool:
            # Where the state cannot tell, the quorum's verdict stands.
            return (is_needed and epoch > certain_epoch) or validate(key, epoch)

        def run() -> list[core.Columns | BadBatch]:
            datas, digests = [batch.data for batch in arrived], [batch.digest for batch in arrived]
            return check_batches(datas, network_id, parameters, may_make_batches, digests)

        def on_checked(results: list[core.Columns | BadBatch]) -> None:
            self._is_checking = False
            for batch, result in zip(arrived, results, strict=True):
                self._on_batch_checked(batch, result, certain_epoch)
            self.check_batches()

        # A transaction of two signatures takes some 500 bytes.
        self._out.schedule_inline_job(run, on_checked, cost_us=size_bytes // 250 * _SIGNATURE_COST_US)

    def _on_batch_checked(self, batch: _ReceivedBatch, result: core.Columns | BadBatch, certain_epoch: float) -> None:
        self._checking_digests.remove(batch.digest)
        self._checking_bytes[batch.sender] -= len(batch.data)
        if result.epoch > certain_epoch and (isinstance(result, BadBatch) or not self._chain.needs_batch(batch.digest)):
            pass  # That epoch's validators may still change. Neither blame the sender, nor vote for the batch.
        elif isinstance(result, BadBatch):
            self._out.report_offence(batch.sender, result.code, result.sentence)
        elif (
            not batch.wanted
            and result.rules_version > self._rules_version
            and not self._chain.needs_batch(result.digest)
        ):
            pass  # No block could order it yet. If it was only early, a block will name it.
        elif not self._may_keep_batch(result, len(batch.data), wanted=batch.wanted):
            self._count_dropped_batch(result.maker)
        elif not self._is_held(result.digest):
            self._out.trace_stage(Stage.CHECKED, batch.digest, len(batch.data))
            self._add_to_pool(HeldBatch(batch.data, result, self._out.now_ms, self._host.final_height))

    def _may_keep_batch(self, columns: core.Columns, size_bytes: int, *, wanted: bool) -> bool:
        """Return whether a batch may be kept. One that an accepted block names is exempt from the lane's limit.

        One that only a proposal names may exceed the limit by one block's size, since a faulty leader could name junk
        batches. In the chain family it is kept while there is memory (``heaviest.py``).
        """
        if self._chain.needs_batch(columns.digest):
            return True
        named_bytes = self._family.max_referenced_batch_bytes
        if wanted and named_bytes is not None and self._chain.references_batch(columns.digest):
            return self.pool.open_bytes + size_bytes <= named_bytes
        if not wanted and not self._makers.is_recent_epoch(columns.epoch, self._family.validators.epoch):
            return False
        beyond_bytes = self._parameters.block_bytes if wanted else 0
        return self.pool.has_room(columns.maker, size_bytes, beyond_bytes=beyond_bytes)

    def _count_dropped_batch(self, maker: bytes) -> None:
        self.dropped_batches += 1
        if self.dropped_batches & (self.dropped_batches - 1) == 0:
            self._out.log("warning", "lane_full", ("maker", maker.hex()[:16]), ("dropped", self.dropped_batches))

    def _add_to_pool(self, held: HeldBatch) -> None:
        if not self.pool.open:
            self._last_progress_ms = self._out.now_ms
        self.pool.add(held)
        if not held.segments:
            self._flag_possible_duplicate(held.columns)
        self._out.put(Persist((BatchRecord(held.digest, held.columns.maker, held.columns.sequence, held.data),)))

    # --- the end of a batch ---------------------------------------------------------------------------------------

    def on_finalised(self, entry: Entry) -> None:
        """Remove the newest final block's batches from the pool, and report the outcomes to this node's clients."""
        block, outcome = entry.block, entry.outcome
        assert outcome is not None
        self._last_progress_ms = self._out.now_ms
        self._stall_ms = _STALL_BACKOFF_MS.first
        self._own_open_digests -= entry.digests
        at, again = 0, self._chain.executed_digests(entry.digests)
        for held in self.pool.finalise(block.height, block.digests):
            count = held.columns.count
            if held.digest in again:
                self._add_duplicate_to_pool(held.data, held.columns)
            if held.segments:
                self._backlog.record_finalised(held.size_bytes, self._out.now_ms)
                codes = outcome.codes[4 * at : 4 * (at + count)]
                self._out.extend(self.submissions.report_final(held, codes, entry, outcome.refusing_rules(at, count)))
            at += count
        if self._own_open_digests and self._family.is_skipped and self._out.now_ms >= self._own_resend_ms:
            self._resend_overdue_batches(block.header.time_ms)

    def prune_stale_records(self) -> None:
        """Drop long-unordered batches from memory and disk, and obsolete blocks and certificates from disk."""
        # A block above the final one may order a batch at last: then it is needed.
        stale = tuple(
            digest
            for digest in self.pool.stale_digests(self._host.final_height, self._out.now_ms)
            if not self._chain.references_batch(digest) and not self._has_live_client_transactions(digest)
        )
        self._own_open_digests.difference_update(stale)
        for digest in stale:
            held = self.pool.drop(digest)
            if held.segments:
                self._out.extend(self.submissions.report_expired(held, self._chain.root))
        if stale:
            self._out.log("warning", "batches_dropped", ("count", len(stale)))
        self._out.put(Persist((DeletionRecord(stale, self._host.final_block.header.view),)))

    def _has_live_client_transactions(self, digest: bytes) -> bool:
        """Return whether this is a batch of this node's clients that still has an unexpired transaction."""
        held = self.pool.open[digest]
        valid_until = (held.columns.valid_until(index) for index in range(held.columns.count))
        return bool(held.segments) and not all(map(self._has_expired, valid_until))

    def _has_expired(self, valid_until: int) -> bool:
        return has_expired(valid_until, self._host.final_height, self._host.final_block.header.time_ms)
