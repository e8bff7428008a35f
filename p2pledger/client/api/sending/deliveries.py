"""Signs a transaction once, and resubmits it until its outcome is known.

The ledger executes a transaction once, however many copies it gets. After a lost session the client therefore submits
*the same bytes* to another node. It makes no second transaction while both could settle. Nodes can lose pending
transactions, so one without an outcome is also resubmitted after some seconds. The client leaves a node that hangs, is
not current or has lost its seat (``failover.py``).

The ledger forgets a transaction once it has expired. The client then looks for it in the blocks. A deadline also passes
while the network is halted, or when its clocks jump. So a call signs again if the blocks prove that its transaction has
missed its deadline.

With an idempotency key, ``once="T-17"``, a caller can repeat a call safely and gets the same outcome. The ledger
enforces the key, and refuses it for any other call (``idempotency.py``).

Concurrent calls share signatures and submissions (``engine/rpc/batching.py``), and each follows its own transaction.
When the node is busy, or blocks are full, they wait in line behind a window (``engine/rpc/send_window.py``).
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from math import inf
from pathlib import Path
from types import MappingProxyType
from typing import Final

import trio

from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.shared_reads import ReadGroup
from p2pledger.client.api.reading.transaction_lookup import OutcomeSearch, classify_refusal, is_past
from p2pledger.client.api.sending.bundling import Unsigned, is_worth_bundling, sign_transactions
from p2pledger.client.api.sending.business_rules import operations_in
from p2pledger.client.api.sending.clocks import SigningClock
from p2pledger.client.api.sending.disclosures import is_disclosure, with_stamp_for_units
from p2pledger.client.api.sending.idempotency import (
    attach_key,
    find_first_of_refused,
    is_use_live,
    warn_of_old_repeat,
)
from p2pledger.client.api.sending.outbox import Outbox, OutboxEntry
from p2pledger.client.api.sending.submissions import Submission, Submissions, split_into_messages
from p2pledger.client.api.sending.tracking import track
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.arguments import checks_arguments, require_keypairs, require_valid_operations
from p2pledger.engine.rpc.batching import Batcher
from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from p2pledger.engine.rpc.failover import FAILOVER_TIMEOUT_S, read_with_retry
from p2pledger.engine.rpc.send_window import MIN_WINDOW, SendWindow
from p2pledger.engine.rpc.staleness import IgnoreStaleness, allow_stale_while_preparing
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction
from p2pledger.primitives.chain.validity import CALL_VALIDITY_S, DRAFT_VALIDITY_S, is_deadline, validity_text
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.drafts import without_stamp
from p2pledger.primitives.reasons import TRIAL_REASONS, WHOLE_TRANSACTION, Reason
from p2pledger.primitives.responses.queries import RowsAnswer
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation

_VALIDITY_BLOCKS: Final = 1_000
"""The number of blocks for which a transaction without a deadline is valid, if the replay window allows it."""
_MIN_WINDOW_FOR_DEADLINES: Final = 1_000
"""On a network with a shorter ``replay_window``, transactions expire at heights."""
_MAX_RENEWALS: Final = 3
"""How often a call signs again after a missed deadline."""
_RETRY_MS: Final = 20
"""Shortest pause before a busy node is asked again."""
_OUTCOME_TIMEOUT_S: Final = 10.0
"""A transaction without an outcome after this time is resubmitted."""
_SHARED_WAIT_S: Final = 0.25
"""How long concurrent calls wait for their outcomes as one. After that, each waits alone and watches the node."""
_ACCEPTED_REASONS: Final = (Reason.OK, Reason.ALREADY_PENDING, Reason.DUPLICATE, *TRIAL_REASONS)
"""The submission codes after which the node will report the transaction's outcome."""
_UNRECORDED_REASONS: Final = (Reason.FEE_TOO_LOW, Reason.UNAUTHORISED, Reason.CANNOT_PAY_FEE, *TRIAL_REASONS)
_RETRYABLE_REASONS: Final = (Reason.BUSY, Reason.NOT_READY)
_TEMPORARY_REASONS: Final = (Reason.TOO_FAR_AHEAD, Reason.NOT_IN_FORCE)
"""Refusals of bytes that a later block would take, if a node has kept them."""
_PARAMETERS_TABLE: Final = 0
_FEE_ROW_CURSOR: Final = list(Parameters.__dataclass_fields__).index("least_fee").to_bytes(2, "big")
"""The row key just before that of the fee parameter, from which a ``rows`` query reads the fee.

Unlike views, rows are served by all releases.
"""
FEE_QUERY: Final = "rows", (_PARAMETERS_TABLE, _FEE_ROW_CURSOR, 1)


class NotFinalInTime(TimedOut, InvalidInput):
    """Some submitted transactions are not final yet, and may still become so.

    ``unfinished`` has their signed bytes by id. Resubmit these; never sign a new transaction for the same order.
    """

    unfinished: Mapping[bytes, bytes] = MappingProxyType({})

    @property
    def transaction_id(self) -> bytes:
        """The id of the first unfinished transaction."""
        return next(iter(self.unfinished), b"")

    @property
    def signed(self) -> bytes:
        """The bytes of the first unfinished transaction."""
        return next(iter(self.unfinished.values()), b"")


class WentBack(P2PLedgerError):
    """Raised if the cluster was restored to a snapshot while the transaction was pending, which discards it."""

    code = "went_back"


@dataclass(slots=True)
class TransactionIntent:
    """A transaction to be signed, unless one was already signed under the idempotency key ``once``."""

    operations: Sequence[Operation]
    payer: bytes
    keypairs: Sequence[Keypair]
    once: str = ""
    digest: bytes = b""
    """The digest of the operations (``digest_of``), or empty without an idempotency key."""
    request: bytes = b""
    """The digest of the call's arguments before names were resolved (``OutboxEntry.request``)."""
    outcome: Outcome | None = None
    fee_age_s: float = 0.0
    """The maximum age of a cached fee for this transaction. Using the cache saves a round trip."""
    item: int | None = None
    """The index among the items of a bulk call."""
    ledger_digests: tuple[bytes, bytes] | None = None
    """The request and the content by which the ledger knows the call, if not ``request`` and ``digest``."""
    is_repeat: bool = False
    earlier: OutboxEntry | None = None
    """The transaction whose outcome this call shares, which may leave the outbox before the call is executed."""
    has_several_keys: bool = False
    """Whether a signer has several keys, and so probably uses approval requests (``key_routes.py``)."""

    def is_repeat_on_ledger(self, kept: OutboxEntry) -> bool:
        """Return whether the ledger takes this call and an earlier one with its key for the same."""
        if kept.once is None or kept.payer != self.payer:
            return False
        request, content = self.ledger_digests or (self.request, self.digest)
        return request.startswith(kept.once.request) or content.startswith(kept.once.content)

    def set_outcome(self, outcome: Outcome | None) -> None:
        self.outcome = replace(outcome, is_repeat=True) if outcome and self.is_repeat else outcome


@dataclass(slots=True)
class _QueuedTransaction:
    """A call's transaction that waits for a shared submission."""

    id: bytes
    signed: bytes
    times_restored: int
    is_abandoned: bool = False


class ReliableSubmitter(Submissions):
    """The part of the client that resubmits transactions until their outcomes are known."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._outbox = Outbox()
        self.signing_clock = SigningClock(self)
        self._claimed_idempotency_keys: dict[str, trio.Event] = {}
        """The idempotency keys of the running calls. Another call with such a key waits for the event."""
        self._sent_once: set[bytes] = set()
        """The ids of newly signed transactions that have been submitted at most once.

        No earlier copy of such a transaction can have settled.
        """
        self._outcome_search = OutcomeSearch(self, lambda: self.unfinished)
        self._running_calls = 0
        self._signing_batcher = Batcher(self, self._sign_batch, max_items=256, max_in_flight=1)
        self._submission_batcher = Batcher(
            self, self._submit_batch, max_items=64, max_in_flight=8, linger=self._wait_together
        )
        self._admission_window = SendWindow()
        """The send window for transactions that the node has not yet accepted or refused."""
        self._deferral_window = SendWindow(MIN_WINDOW)
        """The send window for transactions that are resubmitted after a full block.

        It is separate, so that they delay no other transactions.
        """
        self._last_fee = 0, -inf
        """The fee that was last read, and the Trio time of that read."""
        self.submit_batch_size = 512
        """The maximum number of transactions that ``submit_and_wait`` sends in one message.

        A node keeps the order within a message.
        """

    def keep_outbox(self, path: str | Path) -> None:
        """Store signed transactions and the outcomes of ``once`` calls in this file, and load its contents."""
        if self.unfinished:
            hint = "Call it before the first transaction"
            raise InvalidInput(
                "transactions that were sent without an outbox are still pending", hint=hint, code="outbox_late"
            )
        self._outbox.close()
        self._outbox = Outbox(Path(path))

    @property
    def has_outbox_file(self) -> bool:
        return self._outbox.has_file

    def _close(self) -> None:
        self._outbox.close()

    @property
    def unfinished(self) -> Mapping[bytes, bytes]:
        """The signed bytes, by id, of submitted transactions without a known outcome.

        They come from cancelled or timed-out calls, or from an earlier run with the same outbox.
        """
        return self._outbox.transactions

    @checks_arguments
    async def finish(self, *, timeout_s: float = 60.0) -> dict[bytes, Outcome]:
        """Wait until all unfinished transactions are final, and return their outcomes by id."""
        return await self._deliver_within(
            [OutboxEntry.from_signed(signed) for signed in self.unfinished.values()], timeout_s
        )

    async def roll_back(self, height: int) -> None:
        await super().roll_back(height)
        self._outcome_search.reset()
        self.signing_clock.reset()
        await self._outbox.roll_back(height, height + self._validity_blocks)

    @property
    def _validity_blocks(self) -> int:
        return min(_VALIDITY_BLOCKS, self._genesis.parameters.replay_window)

    async def least_fee(self) -> int:
        """Return the current fee for one operation, in native money."""
        for _, row in (await self._shared_reply(RowsAnswer, FEE_QUERY[0], *FEE_QUERY[1])).lines:
            values = decode(row, limit_bytes=len(row), what="parameter")
            fee = Fields(values, what="parameter", count=2, version=1).integer("least_fee")
            self._last_fee = fee, trio.current_time()
            return fee
        raise self._protocol_error("the node did not report the fee")

    @checks_arguments
    async def draft(
        self,
        operations: Sequence[Operation],
        payer: Account,
        *,
        max_fee: int | None = None,
        salt: bytes = b"",
        valid_for_s: float | None = None,
        valid_heights: int | None = None,
    ) -> Transaction:
        """Return an unsigned atomic transaction of these operations, valid for ``valid_for_s``: at most a day.

        ``payer`` pays the fee, which is limited to the current one unless ``max_fee`` is given. ``salt`` has 16 bytes,
        and is random by default. The default validity is three minutes, or a day if the transaction reveals a secret
        or a regulatory order. An order for a quantity then also gets a stamp, so that a split voids it. With
        ``valid_heights`` it expires after so many blocks instead. On a network without deadlines it lasts 1,000 blocks,
        or ``replay_window`` if ``valid_for_s`` is above three minutes.
        """
        require_valid_operations(operations)
        if valid_for_s is not None and not 0 < valid_for_s <= DRAFT_VALIDITY_S:
            raise InvalidInput(f"valid_for_s must be above 0 and at most {DRAFT_VALIDITY_S:,}", code="usage")
        await self._require_business_rules(operations)
        with allow_stale_while_preparing():
            if max_fee is None:
                height, fee = 0, await self.least_fee()
            else:
                height, fee = await self._best_height(), 0
            self.seen_height = max(height, self.seen_height)
            if valid_heights is not None:
                valid_until = self.seen_height + min(valid_heights, self._genesis.parameters.replay_window)
            elif valid_for_s is not None:
                valid_until = await self.next_valid_until(valid_for_s, is_cached=False)
            else:
                if self._uses_deadlines:
                    await self.signing_clock.read()
                has_disclosure = any(map(is_disclosure, operations))
                valid_until = self._default_valid_until(has_disclosure)
                if has_disclosure and is_deadline(valid_until):
                    operations = with_stamp_for_units(operations, self.signing_clock.node_ms())
        salt = salt or os.urandom(16)
        max_fee = fee * len(operations) if max_fee is None else max_fee
        return Transaction(self._genesis.network_id, valid_until, salt, payer, tuple(operations), max_fee)

    async def next_valid_until(
        self, valid_for_s: float = CALL_VALIDITY_S, *, is_cached: bool = True, else_height: int = 0
    ) -> int:
        """Return the ``valid_until`` for a transaction that is signed now: a deadline if possible, else a height.

        ``else_height`` replaces the usual height.
        """
        if self._uses_deadlines and (not is_cached or self.signing_clock.is_outdated()):
            await self.signing_clock.read()
        return self._valid_until(valid_for_s, else_height)

    @property
    def _uses_deadlines(self) -> bool:
        """Whether transactions expire at a time, where the rules allow it.

        The chain engines make blocks at a fixed rate, so their heights measure time already. A genesis with a narrow
        replay window asks nodes to remember few transactions, and so gets heights too.
        """
        return self._genesis.engine == "simplex" and self._genesis.parameters.replay_window >= _MIN_WINDOW_FOR_DEADLINES

    def _valid_until(self, valid_for_s: float, else_height: int = 0) -> int:
        """Like ``next_valid_until``, by the last reading of the clock."""
        if self._uses_deadlines and (deadline_ms := self.signing_clock.deadline(valid_for_s)):
            return deadline_ms
        window = self._genesis.parameters.replay_window
        return else_height or self.seen_height + (window if valid_for_s > CALL_VALIDITY_S else self._validity_blocks)

    def _default_valid_until(self, has_disclosure: bool) -> int:
        """Return the ``valid_until`` of a call. A disclosure must outlast a halt, as any height does."""
        if has_disclosure:
            return self._valid_until(DRAFT_VALIDITY_S, self.seen_height + self._validity_blocks)
        return self._valid_until(CALL_VALIDITY_S)

    async def _read_while_preparing[T](self, read: Callable[[], Awaitable[T]]) -> T:
        """Return the result of ``read``, which may be stale. After a lost session it reconnects and reads again."""
        while True:
            try:
                with allow_stale_while_preparing():
                    return await read()
            except ConnectionLost:
                await self.reconnect()

    async def _require_sendable(self, operations: Callable[[], Iterable[Operation]], timeout_s: float = inf) -> None:
        """Refuse business under retired rules before an outbox keeps it, which would send it after the upgrade."""
        if self._may_have_retired_rules:
            await read_with_retry([self], lambda: self._require_business_rules(operations()), timeout_s)

    async def _best_height(self) -> int:
        """Return the final height, spending at most half of the caller's time on finding a current node."""
        left_s = max(0, trio.current_effective_deadline() - trio.current_time())
        with trio.move_on_after(min(2 * FAILOVER_TIMEOUT_S, left_s / 2)):
            await self.final_height()
            return self.seen_height
        if not self._trusts_node:  # One node's height could make a transaction valid far in the future.
            return max(await self.final_height(), self.seen_height)
        return max(self.seen_height, (await self.status()).final_height)

    @checks_arguments
    async def transact(
        self,
        operations: Sequence[Operation],
        payer: Account,
        keypairs: Iterable[Keypair],
        *,
        timeout_s: float = 60.0,
        once: str = NO_KEY,
    ) -> Outcome:
        """Sign and submit one atomic transaction, and return its final outcome.

        ``keypairs`` must sign for ``payer``, who pays the fee, and for the accounts that ``signers`` returns. ``once``
        is an idempotency key such as "T-17": repeating the call returns the first success. Errors are those of
        ``submit_and_wait``.
        """
        self.check_loop()
        signing = require_keypairs(keypairs)
        require_valid_operations(operations)
        digest = digest_of(without_stamp(operations)) if once else b""
        intent = TransactionIntent(operations, payer, signing, once, digest)
        await self.execute_intents([intent], timeout_s)
        assert intent.outcome is not None
        return intent.outcome

    async def execute_intents(self, intents: Sequence[TransactionIntent], timeout_s: float) -> None:
        """Sign and submit independent transactions, and set their outcomes. An error leaves the unknown ones unset."""
        keys: list[str] = []
        has_external = False
        for intent in intents:
            if intent.once:
                keys.append(intent.once)
        for keypair in {id(keypair): keypair for intent in intents for keypair in intent.keypairs}.values():
            if keypair.is_external:
                has_external = True
            else:  # The time at a prompt does not count against the timeout.
                keypair.unlock()
        signed: dict[int, OutboxEntry] = {}
        with trio.move_on_after(timeout_s):
            if keys:
                while busy := self._claimed_idempotency_keys.keys() & keys:
                    await self._claimed_idempotency_keys[busy.pop()].wait()
                self._claimed_idempotency_keys.update(dict.fromkeys(keys, trio.Event()))
            self._running_calls += 1
            try:
                await self._execute_intents(intents, signed)
                return
            finally:
                self._running_calls -= 1
                for key in set(keys):
                    self._claimed_idempotency_keys.pop(key).set()
                for at, kept in signed.items():
                    intents[at].set_outcome(intents[at].outcome or kept.outcome)
                    self._sent_once.discard(kept.id)
                for intent in intents if keys else ():
                    if intent.outcome and intent.outcome.is_repeat:
                        warn_of_old_repeat(intent.once, intent.outcome, self.signing_clock.now_ms())
        await self._record_reported_successes(signed.values())
        for at, intent in enumerate(intents):
            if at in signed:
                intent.set_outcome(intent.outcome or signed[at].outcome)
            elif named := self.find_signed(intent.once) or intent.earlier:
                if not named.is_of_call(intent.digest, intent.request):
                    raise idempotency_conflict_error(intent.once)
                signed[at], intent.is_repeat = named, True  # Another call has signed it.
                intent.set_outcome(named.outcome)
        if unfinished := {kept.id: kept.signed for kept in signed.values() if kept.outcome is None}:
            late = self._timeout_error(unfinished, len(intents), timeout_s)
            valid_until = _decode_body(late.signed).valid_until
            late.where = f"transaction {late.transaction_id.hex()}, valid until {validity_text(valid_until)}"
            raise late
        if any(intent.outcome is None for intent in intents):
            who = "the signer or the node" if has_external else "the node"
            why = self.delay_reason or f"{who} does not answer"
            raise TimedOut(f"nothing was signed or sent within {timeout_s:g} s", why=why, hint="Try again")

    async def _record_reported_successes(self, given: Iterable[OutboxEntry]) -> None:
        """Keep the successes of a group that has timed out. A refusal may be a repeat's, which takes a read to tell."""
        reported: dict[bytes, Outcome] = {}
        self._collect_outcomes({kept.id for kept in given if kept.outcome is None}, reported)
        await self._outbox.record_outcomes(outcome for outcome in reported.values() if outcome.ok)

    async def _execute_intents(self, intents: Sequence[TransactionIntent], signed: dict[int, OutboxEntry]) -> None:
        """Implement ``execute_intents``.

        ``signed`` receives each intent's transaction, by position, once it is stored.
        """
        await self._sign(enumerate(intents), signed)
        sent = {at: kept.signed for at, kept in signed.items()}  # An entry drops its bytes with its outcome.
        found = await self._deliver(list(signed.values()))
        for _ in range(_MAX_RENEWALS):
            missed = [at for at, data in sent.items() if _has_missed_deadline(data, found[signed[at].id])]
            if missed:
                with ReadGroup(self):  # The items of a bulk call read each asset once.
                    missed = [at for at in missed if await self._counts_present_units(sent[at])]
            if not (again := {at: intents[at] for at in missed if intents[at].operations and intents[at].keypairs}):
                break
            self.signing_clock.reset()
            for at, intent in again.items():
                intent.outcome, intent.earlier, intent.is_repeat = None, None, False
                self._sent_once.discard(signed.pop(at).id)
            await self._sign(again.items(), signed)
            sent = {at: signed[at].signed for at in again}
            found |= await self._deliver([signed[at] for at in again])
        for at, kept in signed.items():
            intents[at].outcome = found[kept.id]
            if kept.is_enforced and intents[at].item is None and found[kept.id].code == Reason.KEY_REUSED:
                raise idempotency_conflict_error(kept.name, found[kept.id].rule)

    async def _counts_present_units(self, signed: bytes) -> bool:
        """Return whether no reorganisation has changed the units of a transaction since it was signed."""
        from p2pledger.client.api.checks.void_drafts import find_later_reorganisation

        return not await read_with_retry([self], lambda: find_later_reorganisation(self, _decode_body(signed)), inf)

    async def _sign(self, numbered: Iterable[tuple[int, TransactionIntent]], signed: dict[int, OutboxEntry]) -> None:
        """Sign and store each intent, given with its position, unless it already has a transaction that may settle."""
        intents = dict(numbered)
        valid_until: dict[bool, int] = {}  # By whether the transaction has a disclosure.
        named: dict[str, OutboxEntry] = {}
        found: dict[int, OutboxEntry] = {}
        new: list[OutboxEntry] = []
        unsigned: list[Unsigned] = []
        fee: int | None = None
        times_ms: tuple[int, int] | None = None
        salts = os.urandom(16 * len(intents))
        for number, (at, intent) in enumerate(intents.items()):
            once = str(intent.once)  # NO_KEY cannot be stored.
            if intent.outcome is not None and not intent.operations:  # The ledger had its first outcome.
                continue
            kept = intent.earlier
            if once:
                self.require_unused_key(once, intent.digest, intent.request)
                kept = named.get(once) or self.find_signed(once) or kept or await self.check_finished_key(intent)
            if kept:
                if not kept.is_of_call(intent.digest, intent.request):
                    raise idempotency_conflict_error(once)
                found[at], intent.is_repeat = kept, True
                continue
            if not intent.keypairs:
                hint = "Pass the keys of the required signers"
                raise InvalidInput("the transaction has no signer", hint=hint, code="no_key")
            if self._may_have_retired_rules:
                await self._require_sendable(partial(iter, intent.operations))
            if fee is None and trio.current_time() - self._last_fee[1] < intent.fee_age_s:
                fee = self._last_fee[0]
            if fee is None:
                fee = await self._read_while_preparing(self.least_fee)  # The answer also updates the height.
            if once and times_ms is None:
                times_ms = await read_with_retry([self], self.signing_clock.signing_times, inf)
            has_disclosure = any(map(is_disclosure, intent.operations))
            if has_disclosure not in valid_until:
                if self._uses_deadlines and self.signing_clock.is_outdated():
                    await self._read_while_preparing(self.signing_clock.read)
                valid_until[has_disclosure] = self._default_valid_until(has_disclosure)
            operations, until = tuple(intent.operations), valid_until[has_disclosure]
            if has_disclosure and is_deadline(until):
                operations = with_stamp_for_units(operations, self.signing_clock.node_ms())
            max_fee, keypairs = fee * len(operations), self.key_replacements.with_successors(intent.keypairs)
            salt = salts[16 * number : 16 * number + 16]
            body = Transaction(self._genesis.network_id, until, salt, intent.payer, operations, max_fee)
            if once and times_ms:
                call = once, *(intent.ledger_digests or (intent.request, intent.digest))
                limit = self._genesis.parameters.max_transaction_bytes
                body = attach_key(
                    body,
                    *call,
                    signers=len(keypairs),
                    max_bytes=limit,
                    times_ms=self._keep_first_time(intent, *times_ms),
                )
            unsigned.append((body, keypairs))
            kept = found[at] = OutboxEntry.from_decoded(b"", b"", intent.operations, once, intent.digest)
            kept.request, kept.is_enforced = intent.request, body.once is not None
            kept.once, kept.payer = body.once, intent.payer
            new.append(kept)
            if once:
                named[once] = kept
        for kept, (identifier, data) in zip(new, await self.sign_all(unsigned), strict=True):
            kept.id, kept.signed = identifier, data
        split_into_messages([kept.signed for kept in new])  # What fits no message is refused before it is kept.
        await trio.lowlevel.checkpoint_if_cancelled()
        await self._outbox.store(new)
        signed.update(found)
        for kept in new:
            kept.is_sent, self._unsent[kept.signed] = False, kept
            self._sent_once.add(kept.id)
        track((kept, intents[at].item) for at, kept in found.items())

    async def sign_all(self, items: Sequence[Unsigned]) -> Sequence[tuple[bytes, bytes]]:
        """Sign transactions, each with its keys, and return their ids and bytes.

        They may share signatures (``bundling.py``). A single one shares them with those of concurrent calls.
        """
        has_bundles = (len(items) > 1 or self._running_calls > 1) and any(map(is_worth_bundling, items))
        if has_bundles and not Gate.BUNDLES.applies(self._genesis.rules):
            has_bundles = await read_with_retry([self], partial(self.signing_clock.is_in_force, Gate.BUNDLES), inf)
        if has_bundles and len(items) == 1:
            return await self._signing_batcher.run(items, 0)
        if any(keypair.is_external for _, keypairs in items for keypair in keypairs):
            # Other tasks go on meanwhile, and a cancellation leaves the signer with one request at most.
            return [
                await trio.to_thread.run_sync(body.sign_with_id, keypairs, abandon_on_cancel=True)
                for body, keypairs in items
            ]
        max_bytes = self._genesis.parameters.max_transaction_bytes
        return sign_transactions(items, has_bundles=has_bundles, max_bytes=max_bytes)

    async def _sign_batch(self, items: list[Unsigned]) -> list[tuple[bytes, bytes]]:
        return sign_transactions(items, has_bundles=True, max_bytes=self._genesis.parameters.max_transaction_bytes)

    def _keep_first_time(self, intent: TransactionIntent, earliest_ms: int, latest_ms: int) -> tuple[int, int]:
        """Return a call's signing times. If its last transaction expired unexecuted, it is as old as that one."""
        for kept in self._calls_with_key(intent.once):
            has_expired = kept.outcome is not None and kept.outcome.code == Reason.EXPIRED
            if has_expired and kept.once and kept.is_of_call(intent.digest, intent.request):
                earliest_ms = min(earliest_ms, kept.once.earliest_ms or 1)
        return earliest_ms, latest_ms

    def _calls_with_key(self, once: str) -> Sequence[OutboxEntry]:
        kept = self._outbox.find_by_key(once)
        return [kept] if kept else self._outbox.find_finished(once)

    async def check_finished_key(self, intent: TransactionIntent) -> OutboxEntry | None:
        """Compare a call with this connection's finished ones, before anything is sent.

        Raise InvalidInput ``name_reused`` if the payer has used the key for other arguments. Return the first
        transaction if the call is the same but the ledger cannot tell, as with another payer.
        """
        for kept in self._outbox.find_finished(intent.once):
            is_same_call, is_same_payer = kept.is_of_call(intent.digest, intent.request), kept.payer == intent.payer
            if not (is_same_call or is_same_payer) or intent.is_repeat_on_ledger(kept):
                continue
            if not is_same_call and kept.outcome and (open_until := kept.outcome.open_until):
                if not await read_with_retry([self], partial(is_past, self, open_until, self.seen_height)):
                    raise idempotency_conflict_error(intent.once)  # It may yet execute.
            if not is_same_call and intent.item is None:  # The ledger's refusal raises it.
                continue
            if await read_with_retry([self], partial(self._is_key_in_use, kept)):
                if is_same_call:
                    return kept
                raise idempotency_conflict_error(intent.once)
        return None

    async def _is_key_in_use(self, kept: OutboxEntry) -> bool:
        if not (kept.once and kept.outcome and kept.outcome.ok):
            return False
        at_ms, _ = await self.signing_clock.signing_times()
        return await is_use_live(self, kept.payer, kept.once, kept.outcome.id, at_ms)

    def find_signed(self, once: str) -> OutboxEntry | None:
        """Return the transaction by which this connection answers a repeat itself, without signing it again."""
        kept = self._outbox.find_by_key(once)
        return kept if kept and kept.may_have_settled else None

    def require_unused_key(self, once: str, digest: bytes, request: bytes = b"") -> None:
        """Raise InvalidInput ``name_reused`` if the outbox has this idempotency key for other operations."""
        kept = self._outbox.find_by_key(once) if once else None
        if kept is None or kept.is_of_call(digest, request):
            return
        if not kept.has_left_key_unused or (kept.outcome and kept.outcome.open_until):
            raise idempotency_conflict_error(once)

    def has_signed(self, once: str, request: bytes = b"") -> bool:
        """Return whether a transaction with this idempotency key was signed and may have settled.

        With ``request``, it must also have been signed for a call with this digest.
        """
        return any(kept.may_have_settled and request in (b"", kept.request) for kept in self._calls_with_key(once))

    @checks_arguments
    async def submit_and_wait(self, transactions: Sequence[bytes], *, timeout_s: float = 60.0) -> list[Outcome]:
        """Submit signed transactions, and return their final outcomes in order. It is not meant for bulk load.

        It retries a busy node and replaces a lost one. An outcome of height 0 is a refusal by the node. Raises
        NotFinalInTime, which holds the transactions that may still become final.
        """
        return await self.submit_outbox_entries(
            [OutboxEntry.from_signed(data) for data in transactions], timeout_s=timeout_s
        )

    async def submit_outbox_entries(self, given: Sequence[OutboxEntry], *, timeout_s: float = 60.0) -> list[Outcome]:
        """Like ``submit_and_wait``, but take ``OutboxEntry`` records, whose known ids save decoding
        the transactions.
        """
        found = await self._deliver_within(given, timeout_s)
        return [found[kept.id] for kept in given]

    async def _deliver_within(self, given: Sequence[OutboxEntry], timeout_s: float) -> dict[bytes, Outcome]:
        self.check_loop()
        split_into_messages([kept.signed for kept in given])  # What fits no message is refused before it is kept.
        await self._require_sendable(lambda: operations_in(kept.signed for kept in given), timeout_s)
        self._sent_once.difference_update(kept.id for kept in given)
        await self._outbox.store(given)
        track((kept, None) for kept in given)
        found: dict[bytes, Outcome] = {}
        with trio.move_on_after(timeout_s):
            return await self._deliver(given, found)
        raise self._timeout_error(
            {kept.id: kept.signed for kept in given if kept.id not in found}, len(given), timeout_s
        )

    def _timeout_error(self, unfinished: Mapping[bytes, bytes], count: int, timeout_s: float) -> NotFinalInTime:
        subject = "the transaction was not" if count == 1 else f"not all {count:,} transactions were"
        hint = "They may still become final: check before sending them again"
        late = NotFinalInTime(f"{subject} final within {timeout_s:g} s", why=self.delay_reason, hint=hint)
        late.unfinished = unfinished
        return late

    async def _deliver(
        self, given: Sequence[OutboxEntry], found: dict[bytes, Outcome] | None = None
    ) -> dict[bytes, Outcome]:
        """Submit transactions until all have outcomes, and return these by id.

        ``found`` receives them as they arrive.
        """
        times_restored, found = self.times_restored, {} if found is None else found
        transactions: dict[bytes, bytes] = {}
        is_first, is_deferred, is_urgent = True, False, True
        for kept in given:
            is_urgent &= kept.is_urgent
            if kept.outcome is None:
                transactions[kept.id] = kept.signed
            else:
                found[kept.id] = kept.outcome
        keyed = [*filter(self._outbox.is_enforced, transactions)]
        try:
            while left := {key: data for key, data in transactions.items() if key not in found}:
                if is_deferred:
                    await self._deferral_window.wait()
                self._require_unrestored(times_restored)
                try:
                    with IgnoreStaleness():  # An outcome is final, however old the state that shows it.
                        if is_deferred:
                            await self._resubmit_deferred(left, found)
                        elif await self._submit_and_collect(left, found, is_first=is_first, is_urgent=is_urgent):
                            is_deferred = not is_urgent
                except ConnectionLost:
                    await self.reconnect()
                self._sent_once.difference_update(left)
                is_first = False
            if keyed and (refused := [(transactions[key], found[key]) for key in keyed if not found[key].ok]):
                found.update(await self._resolve_repeats(refused))
            keyed = []
        finally:
            for key in keyed:  # A refusal is no outcome until it is known not to be a repeat.
                if key in found and not found[key].ok:
                    del found[key]
            await self._outbox.record_outcomes(found.values())
        return {kept.id: kept.outcome or kept.add_created_ids(found[kept.id]) for kept in given}

    async def _resolve_repeats(self, refused: Sequence[tuple[bytes, Outcome]]) -> dict[bytes, Outcome]:
        """Find, store and return the first outcomes of the repeats among refused transactions, by id."""
        while True:
            try:
                firsts = await find_first_of_refused(self, refused)
            except ConnectionLost:
                await self.reconnect()
            else:
                await self._outbox.record_repeats(firsts)
                return firsts

    def _require_unrestored(self, times_restored: int) -> None:
        if self.times_restored != times_restored:
            raise WentBack("a snapshot was restored while the transaction was pending")

    async def _submit_throttled(
        self, transactions: list[bytes], times_restored: int, still_wanted: Callable[[], list[bytes]] | None = None
    ) -> Submission:
        """Submit transactions when the send window has room, or only those that ``still_wanted`` returns then.

        If a snapshot was restored meanwhile, send nothing and report *busy*, so that the callers notice the restore.
        """
        window, count = self._admission_window, len(transactions)
        await window.wait()
        if times_restored != self.times_restored:
            return Submission((Reason.BUSY,) * count, 0)
        window.acquire(count)
        try:
            await self._wait_until_writable()
            submission = await self.submit(still_wanted() if still_wanted else transactions)
        except BaseException:
            window.release(count)
            raise
        busy, pause_ms = submission.codes.count(Reason.BUSY), max(submission.retry_after_ms, _RETRY_MS)
        window.release(count, accepted=len(submission.codes) - busy, refused=busy, pause_ms=pause_ms)
        return submission

    async def _submit_shared(self, identifier: bytes, signed: bytes, times_restored: int) -> Submission:
        """Submit a transaction together with those of other calls, unless this call is cancelled first."""
        queued = _QueuedTransaction(identifier, signed, times_restored)
        try:
            return (await self._submission_batcher.run([queued], len(signed)))[0]
        finally:
            queued.is_abandoned = True

    async def _submit_batch(self, items: list[_QueuedTransaction]) -> list[Submission]:
        """Submit several calls' transactions at once. Those that are not sent count as *busy*."""
        sent: list[int] = []

        def still_wanted() -> list[bytes]:
            sent.extend(at for at, item in enumerate(items) if not item.is_abandoned)
            return [items[at].signed for at in sent]

        times_restored = min([item.times_restored for item in items])
        submission = await self._submit_throttled([item.signed for item in items], times_restored, still_wanted)
        codes = dict(zip(sent, submission.codes, strict=False))
        answers = {code: Submission((code,), submission.retry_after_ms) for code in {*submission.codes, Reason.BUSY}}
        return [answers[codes.get(at, Reason.BUSY)] for at in range(len(items))]

    async def _wait_together(self, items: list[_QueuedTransaction], submissions: Sequence[Submission]) -> None:
        """Wait briefly for the block of a shared submission, if the node has accepted all of it."""
        if not any(submission.codes[0] for submission in submissions):
            with trio.move_on_after(_SHARED_WAIT_S):
                await self._wait_for_outcomes({item.id for item in items}, {}, len(items))

    async def _resubmit_deferred(self, transactions: Mapping[bytes, bytes], found: dict[bytes, Outcome]) -> None:
        """Resubmit the transactions that met a full block, as far as the window has room."""
        window, deferred = self._deferral_window, 0
        part = dict(islice(transactions.items(), window.free_slots(len(transactions))))
        window.acquire(len(part))
        try:
            deferred = await self._submit_and_collect(part, found, is_first=False, is_urgent=False)
        finally:
            window.release(len(part), accepted=len(part.keys() & found.keys()), refused=deferred)

    async def _submit_and_collect(
        self, transactions: Mapping[bytes, bytes], found: dict[bytes, Outcome], *, is_first: bool, is_urgent: bool
    ) -> int:
        """Submit transactions, and wait some seconds for their outcomes. Return how many were deferred by a full block.

        ``found`` receives the outcomes. Urgent transactions bypass the window, since even a busy node accepts them.
        """
        waiting, reported_later = list(transactions), set[bytes]()
        moves_before, times_restored = self._failover_count, self.times_restored
        if is_first:  # A refusal that the ledger does not record is not the outcome of another attempt.
            for identifier in waiting:
                if identifier in self._outcomes and self._outcomes[identifier].code in _UNRECORDED_REASONS:
                    del self._outcomes[identifier]
        while waiting:
            self._require_unrestored(times_restored)
            moves = self._failover_count
            count = self._admission_window.batch_size(self.submit_batch_size)
            part, waiting = waiting[:count], waiting[count:]
            data = [transactions[identifier] for identifier in part]
            if is_urgent:
                submission = await self.submit(data)
            elif len(transactions) == 1:
                submission = await self._submit_shared(part[0], data[0], times_restored)
            else:
                submission = await self._submit_throttled(data, times_restored)
            if self._has_submitted_untrusted:
                self._sent_once.difference_update(part)
            if not any(submission.codes):  # The node has accepted all.
                reported_later.update(part)
                continue
            again = []
            is_lagging = not is_first
            if Reason.TOO_FAR_AHEAD in submission.codes:
                await self.fail_over_if_needed(to_submit=True)  # The refusal may rest on an old height.
            if Reason.TOO_FAR_AHEAD in submission.codes and is_first:
                standing = await self.standing()
                is_lagging = (
                    moves != self._failover_count or standing.mark is not None or standing.height < self.seen_height
                )
            for identifier, code in zip(part, submission.codes, strict=True):
                # another node is a little behind
                if code in _RETRYABLE_REASONS or (code == Reason.TOO_FAR_AHEAD and is_lagging):
                    again.append(identifier)
                elif code in _ACCEPTED_REASONS:
                    reported_later.add(identifier)
                elif code == Reason.EXPIRED and identifier not in self._sent_once:  # It may have been executed.
                    found[identifier] = await self._outcome_search.find(identifier, transactions[identifier])
                elif code in _TEMPORARY_REASONS and self._has_submitted_untrusted:
                    open_until = _decode_body(transactions[identifier]).valid_until
                    found[identifier] = Outcome(identifier, 0, 0, code, WHOLE_TRANSACTION, open_until=open_until)
                else:
                    found[identifier] = Outcome(identifier, 0, 0, code, WHOLE_TRANSACTION)
            if Reason.NOT_READY in submission.codes and await self._fail_over(moves, to_submit=True):
                raise self.connection_lost_error()  # All of them are handed in again.
            if again:
                waiting = again + waiting
                if is_urgent or Reason.BUSY not in submission.codes:  # Otherwise the window makes the pause.
                    await trio.sleep(max(submission.retry_after_ms, _RETRY_MS) / 1_000)
        if moves_before != self._failover_count:
            return 0  # The node that has some of them was left.
        values: dict[bytes, Outcome] = {}
        self._collect_outcomes(reported_later, values)
        if reported_later:
            await self._wait_or_fail_over(
                partial(self._wait_for_outcomes, reported_later, values), to_submit=True, timeout_s=_OUTCOME_TIMEOUT_S
            )
        deferred = 0
        for identifier, outcome in values.items():
            if outcome.ok:
                found[identifier] = outcome
            elif outcome.code == Reason.BLOCK_FULL or _was_backdated(outcome, transactions[identifier]):
                # It was not executed, and is submitted again.
                deferred += 1
                self._outcomes.pop(identifier, None)
            elif not outcome.height and identifier not in self._sent_once:  # Another node may have passed its trial.
                found[identifier] = replace(outcome, open_until=_decode_body(transactions[identifier]).valid_until)
            else:
                found[identifier] = await classify_refusal(
                    self, outcome, transactions[identifier], self._outcome_search
                )
        return deferred


def idempotency_conflict_error(once: str, why: str = "") -> InvalidInput:
    hint = "Give each transaction its own idempotency key. If that one was a draft of the same business, it is done"
    return InvalidInput(
        f"the idempotency key {once!r} was already used for a different transaction",
        why=why,
        hint=hint,
        code="name_reused",
    )


def _has_missed_deadline(signed: bytes, outcome: Outcome) -> bool:
    """Return whether it is certain that a transaction has not executed before its deadline, and never will."""
    return (
        outcome.code == Reason.EXPIRED
        and not outcome.open_until
        and bool(signed)
        and is_deadline(_decode_body(signed).valid_until)
    )


def _was_backdated(outcome: Outcome, signed: bytes) -> bool:
    """Return whether a block was too early for a deadline that the node had accepted by its clock."""
    return outcome.code == Reason.TOO_FAR_AHEAD and is_deadline(_decode_body(signed).valid_until)


def _decode_body(signed: bytes) -> Transaction:
    return SignedTransaction.decode(signed, limit_bytes=len(signed)).transaction
