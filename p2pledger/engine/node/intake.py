"""A node's intake of client transactions, and of its own and other makers' batches.

Both ways end in the pool of held batches, from which blocks are made:

1. A submission waits until its encoding and signatures are checked, and then in the mempool. One check runs at a time
   and covers all waiting submissions, so its overhead does not grow with load.
2. The mempool is cut into batches, as late as they can still get into the next block. An own batch is sent off at once,
   ahead of any ordering, and made durable.
3. A batch of another maker is checked whole, held, and made durable. Each maker has a lane; batches beyond it are
   dropped, unless a block needs them.

Clients are notified when their batch becomes final, or is dropped because it stayed unordered for too long.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Set
from dataclasses import dataclass
from itertools import islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.capacity import BlockLimits, block_limits
from p2pledger.engine.ledger.queries import remembered
from p2pledger.engine.node.archive import Recovery, has_batch
from p2pledger.engine.node.batch_makers import Makers
from p2pledger.engine.node.batch_packing import cut
from p2pledger.engine.node.batches import (
    BadBatch,
    BatchPool,
    HeldBatch,
    Segment,
    check_batches,
    likely_digest,
    limits_of,
    make_batch,
    signed_columns,
)
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.effects import Admitted, Persist, Stage, StreamBatch, WantBatches
from p2pledger.engine.node.family import Family, Home
from p2pledger.engine.node.flow_control import Backlog
from p2pledger.engine.node.mempool import Candidate, Checked, check_transactions
from p2pledger.engine.node.priority import FastLane
from p2pledger.engine.node.retention import retention_of
from p2pledger.engine.node.submissions import Desk
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.parameters import BATCH_OVERHEAD_BYTES, Parameters
from p2pledger.primitives.chain.records import BatchRecord, ForgetRecord
from p2pledger.primitives.chain.work import costs_in
from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.reasons import Reason

__all__ = ["Intake"]

_SIGNATURE_US: Final = 10
"""The estimated cost of verifying a signature, in microseconds."""
_STALL_BACKOFF_MS: Final = Backoff(1_000, 30_000)
"""The times without a final block after which held batches are resent, in case other nodes lack them."""
_STREAMED_AGAIN: Final = 16
_STREAMED_BY_ALL: Final = 64
"""The most batches that all validators together resend at once during a stall. Each gets an equal share."""
_CHECKED_AT_ONCE: Final = 32
"""The number of waiting transactions that starts a check without further delay."""
_CHECKED_BYTES: Final = 1_048_576
"""The size at which a check takes no more batches, so that its result is not delayed."""
_ANSWER_MS: Final = 20
"""The longest time for which a submission waits to be checked together with others."""
_RETRY_MS: Final = 500
"""The retry delay that an overloaded node gives to clients. It ends before the queue has drained."""
_NOBODY: Final = -1
"""The client number of the node's own transactions."""


@dataclass(frozen=True, slots=True)
class _Arrived:
    """Another maker's batch, the peer that sent it, and whether it was requested."""

    digest: bytes
    data: bytes
    sender: bytes
    wanted: bool


class Intake:
    """Moves one node's batches into the pool, and out of it when they are final or stale."""

    def __init__(self, home: Home, family: Family, recovery: Recovery, urgent: frozenset[int] = frozenset()) -> None:
        self._home = home
        self._family = family
        self._out = home.out
        self._chain = home.chain
        self._parameters = home.genesis.parameters
        self._limits = block_limits(home.final_version)
        self._network_id = home.genesis.network_id
        self._own_key = home.keypair.public_key
        self._makers = Makers(home.genesis, home.epochs)
        self.pool = BatchPool(self._parameters, self._makers.is_stranger)
        self.desk = Desk(self._parameters, home.archive)
        self._retention = retention_of(home.archive)
        self._backlog = Backlog()
        self._fast_lane = FastLane(self._network_id, self._parameters, urgent)
        self.dropped = 0
        """Batches that were not kept because their maker's lane was full."""
        self._sequence = 0
        self._admitted_epoch = 0
        """The last epoch in which this node accepted transactions.

        If the node is no longer a validator, it signs their batches for that epoch, so that they are still valid.
        """
        self._slot = -1
        """The family's ``batch_slot`` when the last own batch was made."""
        self._unsigned: deque[tuple[list[bytes], tuple[Segment, ...]]] = deque()
        """Batches that wait for an external signer. Nothing is admitted meanwhile, so the mempool bounds them."""
        self._own_open: set[bytes] = set()
        """Own batches that are not final."""
        self._arrived: deque[_Arrived] = deque()
        """Batches of others that wait to be checked."""
        self._is_checking = False
        """Whether a check of received batches is running."""
        self._checking: set[bytes] = set()
        """The digests of the batches that wait for a check or are being checked."""
        self._checking_bytes: dict[bytes, int] = {}
        """By sender, the bytes of its batches that are being checked."""
        self._moved_ms = 0
        """When a block last became final, or a batch entered the empty pool."""
        self._stall_ms = _STALL_BACKOFF_MS.first
        for data in recovery.batches:  # They were checked before they were written.
            columns = core.scan_batch(data, self._network_id, limits_of(self._parameters))
            if columns.digest not in self.pool.open:
                self.pool.add(HeldBatch(data, columns, 0, home.final_height))
                self._doubt(columns)

    def start(self) -> None:
        """Seed the batch sequence from the clock, so that it grows across restarts without being stored."""
        self._sequence = self._out.now_ms
        if self._family.pending_restart is not None:
            # The makers of the other batches may lose their seats. Clients send those transactions again.
            ordered = {each for one in self._home.genesis.restarts for block in one.blocks for each in block.digests}
            abandoned = tuple(digest for digest in self.pool.open if digest not in ordered)
            for digest in abandoned:
                self.pool.drop(digest)
            self._out.put(Persist((ForgetRecord(abandoned, 0),)))

    def adopt(self, parameters: Parameters, limits: BlockLimits) -> None:
        """Adopt the final state's parameters. Those that validate batches are the same in every state."""
        self._parameters = self.pool.parameters = parameters
        self._limits = limits
        self._backlog.overload_wait_ms = parameters.view_timeout_ms if self._home.genesis.engine == "simplex" else None

    # --- clocks ---------------------------------------------------------------------------------------------------

    def timers_ms(self) -> Iterator[int | None]:
        """Return the deadlines at which the intake may have work."""
        yield self._check_due_ms
        oldest_ms = self.desk.mempool.oldest_ms
        if oldest_ms is not None and self._lane_has_room():
            delayed_ms = oldest_ms + self._family.batch_delay_ms(self._parameters)
            yield delayed_ms
            wanted_ms = self._family.batch_wanted_ms
            if wanted_ms is not None and self._out.now_ms < wanted_ms < delayed_ms:
                yield wanted_ms
        if self._may_stall():
            yield self._moved_ms + self._stall_ms

    def tick(self) -> None:
        """Resend the oldest batches of any maker if no block has become final for a long time.

        Their maker may be gone, and the leader may lack them.
        """
        if not self._may_stall() or self._out.now_ms < self._moved_ms + self._stall_ms:
            return
        self._moved_ms = self._out.now_ms
        self._stall_ms = _STALL_BACKOFF_MS.after(self._stall_ms)
        if self._family.is_ordering:
            return
        passed_over = self._family.under_way() | self._early()
        waiting = (held for held in self.pool.open.values() if held.digest not in passed_over)
        most = max(1, min(_STREAMED_AGAIN, _STREAMED_BY_ALL // len(self._family.validators)))
        for held in list(islice(waiting, most)):
            if not self._renew(held):
                self._out.put(StreamBatch(held.digest, held.data))

    def _renew(self, held: HeldBatch) -> bool:
        """Replace an own batch whose epoch is too old for peers to keep it. Return whether it was replaced.

        A node makes such batches while it catches up. Only a leader that holds one could order it, and the leader of
        an idle network does not change. Another maker's batch stays, since its maker learns the outcomes by its digest.
        """
        columns, epoch = held.columns, self._family.validators.epoch
        is_old = columns.epoch < epoch and not self._makers.is_present(columns.epoch, epoch)
        if not is_old or columns.maker != self._own_key or not self.makes_batches or self._chain.names(held.digest):
            return False
        transactions = list(map(columns.transaction, range(columns.count)))
        self.pool.drop(held.digest)
        self._own_open.discard(held.digest)
        self._make_batches(transactions, held.segments)
        self._out.put(Persist((ForgetRecord((held.digest,), 0),)))
        return True

    def _may_stall(self) -> bool:
        """Whether any held batch could be included in a block, so that a lack of new blocks would be a stall."""
        return len(self.pool.open) > len(self._early())

    # --- 1: from clients into the mempool -------------------------------------------------------------------------

    def submit(self, client: int, request: int, transactions: tuple[bytes, ...]) -> bool:
        """Queue a client's submission for checking, or refuse it. Return whether the node has new work or timers."""
        if not self.makes_batches:
            # Nobody would take this node's batches: what it promised would never be.
            self._out.put(Admitted(client, request, (int(Reason.NOT_READY),) * len(transactions), 0))
            return False
        self._admitted_epoch = self._family.validators.epoch
        if self._fast_lane.takes(client, transactions, self._out.now_ms) and self._skip_queue(
            client, request, transactions
        ):
            return True
        if self._is_behind():
            self._out.put(self.desk.refuse(client, request, len(transactions), retry_after_ms=_RETRY_MS))
            return False
        # The first that waits sets the timer, and the one that makes them many has them checked.
        was_due_ms = self._check_due_ms
        self._out.extend(self.desk.hand_in(client, request, transactions, self._out.now_ms))
        return self._check_due_ms != was_due_ms

    def _skip_queue(self, client: int, request: int, transactions: tuple[bytes, ...]) -> bool:
        """Check an urgent submission at once and make a batch of it, unless the lane has no room for that."""
        if not self._has_room_for(transactions):
            return False
        checked = check_transactions(
            transactions, self._network_id, self._parameters, self._rules_version, self._limits.batch_work
        )
        answers, admitted = self.desk.admit_ahead(client, request, checked, self._chain.root, self._out.now_ms)
        self._out.extend(answers)
        if admitted:
            self._make_batches(admitted, (Segment(client, 0, len(admitted)),))
        return True

    def _has_room_for(self, transactions: tuple[bytes, ...]) -> bool:
        return self.pool.has_room(self._own_key, BATCH_OVERHEAD_BYTES + sum(map(len, transactions)))

    def _is_behind(self) -> bool:
        """Return whether submissions already wait so long that new ones should be refused.

        In the chain family, ordered transactions no longer count as waiting.
        """
        if self._backlog.is_small(self.desk.size_bytes + self.pool.lane_bytes(self._own_key)):
            return False
        under_way = self._family.under_way()
        own = [held for held in self.pool.open.values() if held.segments and held.digest not in under_way]
        waiting_bytes = self.desk.size_bytes + sum(held.size_bytes for held in own)
        oldest_ms = own[0].received_ms if own else self._out.now_ms
        return self._backlog.is_too_long(waiting_bytes, oldest_ms, self._out.now_ms)

    def hand_in(self, own: Candidate) -> None:
        """Queue one of the node's own transactions, which is already checked."""
        self._admitted_epoch = self._family.validators.epoch
        if self._fast_lane.takes(_NOBODY, (own.data,), self._out.now_ms) and self._has_room_for((own.data,)):
            self._make_batch([own.data], (Segment(_NOBODY, 0, 1),))
        else:
            self.desk.mempool.add(_NOBODY, own, self._out.now_ms)

    def check_submissions(self) -> None:
        """Start the next check of submissions, if it is due.

        While blocks are being made, the check waits until a batch could be sent, since eight signatures cost little
        more than two. The delay is bounded by ``_ANSWER_MS``.
        """
        due_ms = self._check_due_ms
        if due_ms is None or self._out.now_ms < due_ms:
            return
        handed_in = self.desk.take()
        if handed_in is None:
            return
        network_id, parameters, transactions = self._network_id, self._parameters, handed_in.transactions
        rules_version, most_work = self._rules_version, self._limits.batch_work

        def run() -> Checked:
            return check_transactions(transactions, network_id, parameters, rules_version, most_work)

        def done(checked: Checked) -> None:
            self._out.extend(self.desk.admit(handed_in, checked, self._chain.root, self._out.now_ms))
            self.close_batches()  # Before the next check begins, for which a batch would wait.

        self._out.compute_soon(run, done, cost_us=2 * _SIGNATURE_US * len(transactions))

    @property
    def _check_due_ms(self) -> int | None:
        """When to check the waiting submissions; None if there are none."""
        since_ms = self.desk.waiting_since_ms
        if since_ms is None or self.desk.waiting_count >= _CHECKED_AT_ONCE:
            return since_ms
        wanted_ms = self._family.batch_wanted_ms
        if wanted_ms is None:
            return since_ms
        if self._own_batch_waits():
            return since_ms + _ANSWER_MS
        return min(max(since_ms, wanted_ms), since_ms + _ANSWER_MS)

    # --- 2: from the mempool into batches -------------------------------------------------------------------------

    @property
    def may_make(self) -> Callable[[bytes, int], bool]:
        """Whether a key may make batches in an epoch."""
        return self._makers.judge(self._home.final_version, self._family.validators)

    @property
    def makes_batches(self) -> bool:
        """Whether this node can sign batches that other nodes accept."""
        if self._home.keypair.trouble:
            return False
        return self._family.pending_restart is None and self.may_make(self._own_key, self._family.validators.epoch)

    @property
    def _rules_version(self) -> int:
        """The rules version of the next block, as far as this node knows."""
        tip = self._family.tip
        return self._home.rules.after(self._chain.root if tip.outcome is None else tip)

    def _early(self) -> Set[bytes]:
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

    def close_batches(self) -> bool:
        """Cut the mempool into batches. Return whether any was made.

        If none of this node's batches is unordered, a batch closes just in time for the next block. A lone trade then
        loses no time, and trades that arrive during a view travel together. Otherwise a batch closes in the next view,
        when it is full, or after ``batch_delay_ms``, so load increases the size of batches rather than their number. It
        waits for a running check, to include those transactions.
        """
        now_ms, mempool = self._out.now_ms, self.desk.mempool
        oldest_ms = mempool.oldest_ms
        closed = False
        while self._unsigned and not self._home.keypair.trouble and self._lane_has_room():
            if not self._make_batch(*self._unsigned.popleft()):
                self._unsigned.rotate(1)  # It stays the first.
                break
            closed = True
        while oldest_ms is not None and self._lane_has_room():
            due = mempool.fills_batch or now_ms >= oldest_ms + self._family.batch_delay_ms(self._parameters)
            if not due and (self.desk.is_checking or self._is_too_early() or self._own_batch_waits()):
                break
            self._make_batches(*mempool.take_batch(now_ms))
            oldest_ms = mempool.oldest_ms
            closed = True
        return closed

    def _make_batches(self, transactions: list[bytes], segments: tuple[Segment, ...]) -> None:
        """Make one batch, or several if blocks have a work limit: a batch above ``block_work``
        would never be executed.
        """
        if not self._limits.work:
            self._make_batch(transactions, segments)
            return
        columns, _ = core.scan_transactions(transactions, self._network_id, limits_of(self._parameters))
        for piece in cut(transactions, segments, columns.work(costs_in(self._rules_version)), self._limits):
            self._make_batch(*piece)

    def _make_batch(self, transactions: list[bytes], segments: tuple[Segment, ...]) -> bool:
        """Sign and send a batch. If the signer fails, return False and keep the transactions until it is back."""
        self._sequence += 1
        self._slot = self._family.batch_slot
        epoch = self._family.validators.epoch
        if epoch != self._admitted_epoch and not self.may_make(self._own_key, epoch):
            epoch = self._admitted_epoch
        try:
            columns = make_batch(
                transactions, self._network_id, self._parameters, self._home.keypair, epoch, self._sequence
            )
        except SignerFailed:
            self._unsigned.append((transactions, segments))
            return False
        data = columns.data
        held = HeldBatch(data, columns, self._out.now_ms, self._home.final_height, segments)
        self._out.mark(Stage.MADE, held.digest, len(data))
        self._out.put(StreamBatch(held.digest, data, is_new=True))
        self._hold(held)
        self._own_open.add(held.digest)
        return True

    def _is_too_early(self) -> bool:
        wanted_ms = self._family.batch_wanted_ms
        return wanted_ms is not None and self._out.now_ms < wanted_ms

    def _own_batch_waits(self) -> bool:
        if self._slot != self._family.batch_slot:
            return False
        return self.has_own_unordered()

    def has_own_unordered(self) -> bool:
        """Return whether a batch of this node is still waiting to be included in a block."""
        return not self._own_open - self._early() <= self._chain.ordered(self._family.tip)

    def holds_unordered(self, entry: Entry) -> bool:
        """Return whether the pool has an eligible batch that neither this block nor its ancestors include."""
        early, ordered = self._early(), self._chain.ordered(entry)
        return not (self.pool.open.keys() - early if early else self.pool.open.keys()) <= ordered

    # --- 3: batches from peers ------------------------------------------------------------------------------------

    def may_pass_on(self, batch: bytes) -> bool | None:
        """Return whether a batch may be forwarded (``Node.may_pass_on``)."""
        if likely_digest(batch) in self.pool.open:
            return True
        signed = signed_columns(batch, self._network_id, self._parameters)
        if signed is None:
            return False
        # A neighbour of an older release takes newer operations for a bad batch, and blames the node that relayed it.
        return (signed.rules_version <= self._rules_version and self.may_make(signed.maker, signed.epoch)) or None

    def receive(self, data: bytes, sender: bytes, *, wanted: bool, digest: bytes | None = None) -> None:
        """Handle a batch from a peer. A ``wanted`` one was requested for a block, and may exceed its maker's lane."""
        digest = digest or likely_digest(data)
        if digest is None:
            self._out.offend(sender, "malformed_batch", "a batch is malformed")
        elif self._family.pending_restart is not None and not wanted:
            pass  # The state here does not know the makers yet.
        elif not self._is_held(digest) and digest not in self._checking and self._is_new(digest, wanted=wanted):
            self._check(digest, data, sender, wanted=wanted)

    def want(self, digests: Iterable[bytes], hints: tuple[bytes, ...]) -> None:
        """Request the batches that a block names. ``hints`` are the keys of nodes that should have them."""
        wanted = tuple(digest for digest in digests if digest not in self._checking)
        if wanted:
            self._out.put(WantBatches(wanted, hints))

    def _is_new(self, digest: bytes, *, wanted: bool) -> bool:
        """Return whether a batch may enter the pool: it is neither stored nor pruned, or an accepted block needs it.

        Validators that started from a snapshot can be tricked into ordering a batch twice. The transactions then count
        as duplicates.
        """
        if not has_batch(self._home.archive, digest) and not self._retention.is_pruned(digest):
            return True
        return wanted and self._chain.needs(digest)

    def hold_again(self, digest: bytes) -> bool:
        """Put a recently final batch back into the pool, since a quorum has accepted it again. Return False if it is
        not recent.

        It cannot be fetched, because copies of recent batches are ignored.
        """
        data = self.pool.recent.get(digest)
        if data is not None:
            self._hold_copy(data, core.scan_batch(data, self._network_id, limits_of(self._parameters)))
        return data is not None

    def _hold_copy(self, data: bytes, columns: core.Columns) -> None:
        self._hold(HeldBatch(data, columns, self._out.now_ms, self._home.final_height))
        self.pool.doubtful.add(columns.digest)

    def _doubt(self, batch: core.Columns) -> None:
        """Add a batch to ``pool.doubtful`` if the state suggests that it has already been executed.

        This is needed by a node that started from a snapshot, which does not know the digests of earlier batches.
        """
        home, joined = self._home, self._retention.joined_height
        if joined and batch.count and batch.epoch <= home.epochs.after(joined):
            for at in (0, batch.count - 1):
                until, identifier = batch.valid_until(at), batch.ids[32 * at : 32 * at + 32]
                if until <= home.final_height or remembered(home.final_version, until, identifier) is not None:
                    self.pool.doubtful.add(batch.digest)

    def lacks(self, digest: bytes) -> bool:
        """Return whether a batch is neither held nor being checked."""
        return not self._is_held(digest) and digest not in self._checking

    def _is_held(self, digest: bytes) -> bool:
        return digest in self.pool.open or digest in self.pool.recent

    def _check(self, digest: bytes, data: bytes, sender: bytes, *, wanted: bool) -> None:
        """Queue a batch for checking. Its size is charged to the sender's lane until its maker is verified."""
        in_check = self._checking_bytes.get(sender, 0)
        if not wanted and not self.pool.has_room(sender, in_check + len(data)):
            self._drop(sender)
            return
        self._checking.add(digest)
        self._checking_bytes[sender] = in_check + len(data)
        if wanted:  # A block waits for it.
            self._arrived.appendleft(_Arrived(digest, data, sender, wanted))
        else:
            self._arrived.append(_Arrived(digest, data, sender, wanted))
        self._check_next()

    def _check_next(self) -> None:
        """Check received batches together, up to a size limit. The others wait for the next check."""
        if self._is_checking or not self._arrived:
            return
        arrived: list[_Arrived] = []
        size_bytes = 0
        while self._arrived and size_bytes < _CHECKED_BYTES:
            arrived.append(self._arrived.popleft())
            size_bytes += len(arrived[-1].data)
        self._is_checking = True
        network_id, parameters, judge = self._network_id, self._parameters, self.may_make
        certain_epoch = self._makers.last_certain_epoch(self._home.final_height, self._family.validators)
        is_needed = any(batch.wanted and self._chain.needs(batch.digest) for batch in arrived)

        def may_make(key: bytes, epoch: int) -> bool:  # Where the state cannot tell, the quorum's verdict stands.
            return (is_needed and epoch > certain_epoch) or judge(key, epoch)

        def run() -> list[core.Columns | BadBatch]:
            datas, digests = [batch.data for batch in arrived], [batch.digest for batch in arrived]
            return check_batches(datas, network_id, parameters, may_make, digests)

        def done(results: list[core.Columns | BadBatch]) -> None:
            self._is_checking = False
            for batch, result in zip(arrived, results, strict=True):
                self._checked(batch, result, certain_epoch)
            self._check_next()

        # A transaction of two signatures takes some 500 bytes.
        self._out.compute_soon(run, done, cost_us=size_bytes // 250 * _SIGNATURE_US)

    def _checked(self, batch: _Arrived, result: core.Columns | BadBatch, certain_epoch: float) -> None:
        self._checking.remove(batch.digest)
        self._checking_bytes[batch.sender] -= len(batch.data)
        if result.epoch > certain_epoch and (isinstance(result, BadBatch) or not self._chain.needs(batch.digest)):
            pass  # That epoch's validators may still change. Neither blame the sender, nor vote for the batch.
        elif isinstance(result, BadBatch):
            self._out.offend(batch.sender, result.code, result.sentence)
        elif not batch.wanted and result.rules_version > self._rules_version and not self._chain.needs(result.digest):
            pass  # No block could order it yet. If it was only early, a block will name it.
        elif not self._may_hold(result, len(batch.data), wanted=batch.wanted):
            self._drop(result.maker)
        elif not self._is_held(result.digest):
            self._out.mark(Stage.CHECKED, batch.digest, len(batch.data))
            self._hold(HeldBatch(batch.data, result, self._out.now_ms, self._home.final_height))

    def _may_hold(self, columns: core.Columns, size_bytes: int, *, wanted: bool) -> bool:
        """Return whether a batch may be kept. One that an accepted block names is exempt from the lane's limit.

        One that only a proposal names may exceed the limit by one block's size, since a faulty leader could name junk
        batches. In the chain family it is kept while there is memory (``heaviest.py``).
        """
        if self._chain.needs(columns.digest):
            return True
        named_bytes = self._family.named_bytes
        if wanted and named_bytes is not None and self._chain.names(columns.digest):
            return self.pool.open_bytes + size_bytes <= named_bytes
        if not wanted and not self._makers.is_present(columns.epoch, self._family.validators.epoch):
            return False
        beyond_bytes = self._parameters.block_bytes if wanted else 0
        return self.pool.has_room(columns.maker, size_bytes, beyond_bytes=beyond_bytes)

    def _drop(self, maker: bytes) -> None:
        self.dropped += 1
        if self.dropped & (self.dropped - 1) == 0:
            self._out.log("warning", "lane_full", ("maker", maker.hex()[:16]), ("dropped", self.dropped))

    def _hold(self, held: HeldBatch) -> None:
        if not self.pool.open:
            self._moved_ms = self._out.now_ms
        self.pool.add(held)
        if not held.segments:
            self._doubt(held.columns)
        self._out.put(Persist((BatchRecord(held.digest, held.columns.maker, held.columns.sequence, held.data),)))

    # --- the end of a batch ---------------------------------------------------------------------------------------

    def finalised(self, entry: Entry) -> None:
        """Remove the newest final block's batches from the pool, and report the outcomes to this node's clients."""
        block, outcome = entry.block, entry.outcome
        assert outcome is not None
        self._moved_ms = self._out.now_ms
        self._stall_ms = _STALL_BACKOFF_MS.first
        self._own_open -= entry.digests
        at, again = 0, self._chain.executed_again(entry.digests)
        for held in self.pool.finalise(block.height, block.digests):
            count = held.columns.count
            if held.digest in again:
                self._hold_copy(held.data, held.columns)
            if held.segments:
                self._backlog.final(held.size_bytes, self._out.now_ms)
                codes = outcome.codes[4 * at : 4 * (at + count)]
                self._out.extend(self.desk.tell(held, codes, entry, outcome.rules_of(at, count)))
            at += count

    def forget(self) -> None:
        """Drop long-unordered batches from memory and disk, and obsolete blocks and certificates from disk."""
        # A block above the final one may order a batch at last: then it is needed.
        stale = tuple(
            digest
            for digest in self.pool.stale(self._home.final_height, self._out.now_ms)
            if not self._chain.names(digest) and not self._is_promised(digest)
        )
        self._own_open.difference_update(stale)
        for digest in stale:
            held = self.pool.drop(digest)
            if held.segments:
                self._out.extend(self.desk.expire(held, self._chain.root))
        if stale:
            self._out.log("warning", "batches_dropped", ("count", len(stale)))
        self._out.put(Persist((ForgetRecord(stale, self._home.final_block.header.view),)))

    def _is_promised(self, digest: bytes) -> bool:
        """Return whether this is a batch of this node's clients that still has an unexpired transaction."""
        held = self.pool.open[digest]
        valid_until = (held.columns.valid_until(index) for index in range(held.columns.count))
        return bool(held.segments) and any(height > self._home.final_height for height in valid_until)
