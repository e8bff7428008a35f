"""Signs a transaction once, and resubmits it until its outcome is known.

The ledger executes a transaction once, however many copies it gets. After a lost session the client therefore submits
*the same bytes* to another node. It never signs again, since both transactions could settle. Nodes can lose pending
transactions, so one without an outcome is also resubmitted after some seconds. The client leaves a node that hangs, is
not current or has lost its seat (``failover.py``).

The ledger forgets a transaction after its last valid height. The client then looks for it in the blocks.

With an idempotency key, ``once="T-17"``, a program can repeat a call safely and gets the same outcome. With an outbox,
that also holds after a crash.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Final

import trio

from p2pledger.client.api.outbox import Kept, Outbox, digest_of
from p2pledger.client.api.outcomes import Outcome, object_of
from p2pledger.client.api.submissions import Submissions, groups_of
from p2pledger.client.api.transaction_lookup import from_blocks, judged
from p2pledger.engine.network.transport import Session
from p2pledger.engine.rpc.arguments import checked, readable, signers
from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from p2pledger.engine.rpc.failover import PATIENCE_S
from p2pledger.engine.rpc.staleness import allow_stale, preparing
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Operation, SignedTransaction, Transaction
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.schema.field_types import Account

__all__ = ["Deliveries", "NotFinalInTime", "WentBack"]

_VALID_HEIGHTS: Final = 1_000
"""Heights for which a new transaction is valid, where the network remembers as many."""
_RETRY_MS: Final = 20
"""Shortest pause before a busy node is asked again."""
_TOLD_WITHIN_S: Final = 10.0
"""What is not told by then is handed in again."""
_ON_ITS_WAY: Final = (Reason.OK, Reason.ALREADY_PENDING, Reason.DUPLICATE)
"""Answers after which the node will tell what became of a transaction."""
_UNRECORDED: Final = (Reason.FEE_TOO_LOW, Reason.UNAUTHORISED, Reason.CANNOT_PAY_FEE)
_LATER: Final = (Reason.BUSY, Reason.NOT_READY)
_PARAMETERS: Final = 0
_BEFORE_FEE: Final = list(Parameters.__dataclass_fields__).index("least_fee").to_bytes(2, "big")
"""The table of the parameters, and the key before that of the fee. Unlike a view, nodes of all versions have rows."""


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
    """A snapshot was restored while the transaction was pending, so it is gone."""

    code = "went_back"


class Deliveries(Submissions):
    """The part of the client that resubmits transactions until their outcomes are known."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._outbox = Outbox()
        self._signing = trio.Lock()
        self.submitted_at_once = 64
        """The most transactions that ``submit_and_wait`` puts into one message, whose order a node keeps."""

    def keep_outbox(self, path: str | Path) -> None:
        """Store signed transactions and the outcomes of ``once`` calls in this file, and load its contents."""
        if self.unfinished:
            hint = "Call it before the first transaction"
            raise InvalidInput("there are unfinished transactions without an outbox", hint=hint, code="outbox_late")
        self._outbox.close()
        self._outbox = Outbox(Path(path))

    def _close(self) -> None:
        self._outbox.close()

    @property
    def unfinished(self) -> Mapping[bytes, bytes]:
        """The signed bytes, by id, of submitted transactions without a known outcome.

        They come from cancelled or timed-out calls, or from an earlier run with the same outbox.
        """
        return self._outbox.transactions

    @checked
    async def finish(self, *, timeout_s: float = 60.0) -> dict[bytes, Outcome]:
        """Wait until all unfinished transactions are final, and return their outcomes by id."""
        return await self._deliver([Kept.of(signed) for signed in self.unfinished.values()], timeout_s)

    async def go_back(self, height: int) -> None:
        await super().go_back(height)
        await self._outbox.go_back(height, height + self._valid_heights)

    @property
    def _valid_heights(self) -> int:
        return min(_VALID_HEIGHTS, self._genesis.parameters.replay_window)

    async def least_fee(self) -> int:
        """Return the current fee for one operation, in native money."""
        for _, row in (await self.rows(_PARAMETERS, after=_BEFORE_FEE, limit=1)).lines:
            values = decode(row, limit_bytes=len(row), what="parameter")
            return Fields(values, what="parameter", count=2, version=1).integer("least_fee")
        raise self._broken("the node did not report the fee")

    @checked
    async def draft(
        self,
        operations: Sequence[Operation],
        payer: Account,
        *,
        max_fee: int | None = None,
        salt: bytes = b"",
        valid_heights: int = _VALID_HEIGHTS,
    ) -> Transaction:
        """Return an unsigned atomic transaction of these operations, valid for the next ``valid_heights``.

        ``payer`` pays the fee, which is limited to the current one unless ``max_fee`` is given. ``salt`` has 16 bytes,
        and is random by default.
        """
        readable(operations)
        with preparing():
            height = await self._best_height()
            fee = await self.least_fee() * len(operations) if max_fee is None else max_fee
        valid_until = height + min(valid_heights, self._genesis.parameters.replay_window)
        return Transaction(self._genesis.network_id, valid_until, salt or os.urandom(16), payer, tuple(operations), fee)

    async def _best_height(self) -> int:
        """The final height. The search for a current node leaves half of the caller's time for the transaction."""
        left_s = max(0, trio.current_effective_deadline() - trio.current_time())
        with trio.move_on_after(min(2 * PATIENCE_S, left_s / 2)):
            await self.final_height()
            return self.seen_height
        return max(self.seen_height, (await self.status()).final_height)

    @checked
    async def transact(
        self,
        operations: Sequence[Operation],
        payer: Account,
        keypairs: Iterable[Keypair],
        *,
        timeout_s: float = 60.0,
        once: str = "",
    ) -> Outcome:
        """Sign and submit one atomic transaction, and return its final outcome.

        ``keypairs`` must sign for ``payer``, who pays the fee, and for the accounts that ``signers`` returns. ``once``
        is an idempotency key such as "T-17": repeating the call returns the same outcome. Errors are those of
        ``submit_and_wait``.
        """
        self.check_loop()
        signing = signers(keypairs)
        for keypair in signing:
            if not keypair.is_external:  # The time at a prompt does not count against the timeout.
                keypair.unlock()
        ends_s = trio.current_time() + timeout_s
        kept: Kept | None = None
        with trio.move_on_at(ends_s):
            while kept is None:
                try:
                    kept = await self._signed(operations, payer, signing, once)
                except ConnectionLost:
                    await self.reconnect()
        if kept is None:
            who = "the signer or the node" if any(keypair.is_external for keypair in signing) else "the node"
            why = self.why_late or f"{who} does not answer"
            raise TimedOut(f"nothing was signed or sent within {timeout_s:g} s", why=why, hint="Try again")
        if kept.outcome is not None:
            return kept.outcome
        try:
            found = await self._deliver([kept], ends_s - trio.current_time(), of_s=timeout_s)
        except NotFinalInTime as error:
            valid_until = SignedTransaction.decode(error.signed, limit_bytes=len(error.signed)).transaction.valid_until
            error.where = f"transaction {kept.id.hex()}, valid until height {valid_until}"
            raise
        return found[kept.id]

    async def _signed(
        self, operations: Sequence[Operation], payer: bytes, keypairs: Sequence[Keypair], once: str
    ) -> Kept:
        """What was signed under this name; a new transaction where that is none, or one that can never settle."""
        if not once:
            return await self._newly_signed(operations, payer, keypairs)
        digest = digest_of(operations)
        async with self._signing:
            kept = self._outbox.named(once)
            if kept is not None and kept.digest != digest:
                hint = "Give each transaction its own idempotency key"
                raise InvalidInput(f"{once!r} was signed for something else", hint=hint, code="name_reused")
            if kept is None or not self.has_signed(once):
                kept = await self._newly_signed(operations, payer, keypairs, once, digest)
                await self._outbox.keep([kept])
            return kept

    async def _newly_signed(
        self,
        operations: Sequence[Operation],
        payer: bytes,
        keypairs: Sequence[Keypair],
        once: str = "",
        digest: bytes = b"",
    ) -> Kept:
        if not keypairs:
            raise InvalidInput(
                "the transaction has no signer", hint="Pass the keys of the required signers", code="no_key"
            )
        transaction = await self.draft(operations, payer)
        if any(keypair.is_external for keypair in keypairs):  # Other tasks go on meanwhile.
            signed = await trio.to_thread.run_sync(transaction.sign, keypairs, abandon_on_cancel=True)
        else:
            signed = transaction.sign(keypairs)
        return Kept(transaction.id, signed, once, digest, objects=tuple(map(object_of, operations)))

    def has_signed(self, once: str) -> bool:
        """Return whether a transaction with this idempotency key was signed and may have settled."""
        kept = self._outbox.named(once) if once else None
        return kept is not None and (kept.outcome is None or kept.outcome.reason is not Reason.EXPIRED)

    @checked
    async def submit_and_wait(self, transactions: Sequence[bytes], *, timeout_s: float = 60.0) -> list[Outcome]:
        """Submit signed transactions, and return their final outcomes in order. It is not meant for bulk load.

        It retries a busy node and replaces a lost one. An outcome of height 0 is a refusal by the node. Raises
        NotFinalInTime, which holds the transactions that may still become final.
        """
        given = [Kept.of(data) for data in transactions]
        found = await self._deliver(given, timeout_s)
        return [found[kept.id] for kept in given]

    async def _deliver(
        self, given: Sequence[Kept], timeout_s: float, *, of_s: float | None = None
    ) -> dict[bytes, Outcome]:
        """What became of signed transactions, by id."""
        self.check_loop()
        groups_of([kept.signed for kept in given])  # What fits no message is refused before it is kept.
        times_restored = self.times_restored
        await self._outbox.keep(given)
        transactions = {kept.id: kept.signed for kept in given}
        found: dict[bytes, Outcome] = {}
        is_first = True
        try:
            with trio.move_on_after(timeout_s):
                while len(found) < len(transactions):
                    if self.times_restored != times_restored:
                        raise WentBack("a snapshot was restored while the transaction was pending")
                    left = {identifier: data for identifier, data in transactions.items() if identifier not in found}
                    try:
                        with allow_stale():  # An outcome is final, however old the state that shows it.
                            await self._hand_in(left, found, is_first=is_first)
                    except ConnectionLost:
                        await self.reconnect()
                    is_first = False
                return {kept.id: kept.completed(found[kept.id]) for kept in given}
        finally:
            await self._outbox.settle(found.values())
        subject = (
            "the transaction was not" if len(transactions) == 1 else f"not all {len(transactions):,} transactions were"
        )
        late = NotFinalInTime(
            f"{subject} final within {of_s or timeout_s:g} s",
            why=self.why_late,
            hint="They may still become final: look before sending them again",
        )
        late.unfinished = {key: data for key, data in transactions.items() if key not in found}
        raise late

    async def _hand_in(
        self, transactions: Mapping[bytes, bytes], found: dict[bytes, Outcome], *, is_first: bool
    ) -> None:
        """Hand these in and wait until the node has told them all, or for some seconds. Fills ``found``."""
        waiting, told_later = list(transactions), set[bytes]()
        moves_before = self._moves
        if is_first:  # A refusal that the ledger does not record is not the outcome of another attempt.
            for identifier in waiting:
                if identifier in self._outcomes and self._outcomes[identifier].code in _UNRECORDED:
                    del self._outcomes[identifier]
        while waiting:
            moves = self._moves
            part, waiting = waiting[: self.submitted_at_once], waiting[self.submitted_at_once :]
            submission = await self.submit([transactions[identifier] for identifier in part])
            again = []
            is_lagging = not is_first
            if Reason.TOO_FAR_AHEAD in submission.codes and is_first:
                await self.leave_if_unfit(to_submit=True)  # The refusal may rest on an old height.
                standing = await self.standing()
                is_lagging = moves != self._moves or standing.mark is not None or standing.height < self.seen_height
            for identifier, code in zip(part, submission.codes, strict=True):
                if code in _LATER or (code == Reason.TOO_FAR_AHEAD and is_lagging):  # another node is a little behind
                    again.append(identifier)
                elif code in _ON_ITS_WAY:
                    told_later.add(identifier)
                elif code == Reason.EXPIRED:  # It may have been executed before, whoever handed it in.
                    found[identifier] = await from_blocks(self, identifier, transactions[identifier])
                else:
                    found[identifier] = Outcome(identifier, 0, 0, code, WHOLE_TRANSACTION)
            if Reason.NOT_READY in submission.codes and await self._move_on(moves, to_submit=True):
                raise self.lost()  # All of them are handed in again.
            if again:
                waiting = again + waiting
                await trio.sleep(max(submission.retry_after_ms, _RETRY_MS) / 1_000)
        told: dict[bytes, Outcome] = {}
        with trio.move_on_after(_TOLD_WITHIN_S):
            if moves_before != self._moves:
                return  # The node that has some of them was left.
            await self._wait_or_move(partial(self._told, told_later, told), to_submit=True)
            for identifier, outcome in told.items():
                if outcome.code == Reason.BLOCK_FULL:  # It was not executed, and is submitted again.
                    self._outcomes.pop(identifier, None)
                else:
                    found[identifier] = await judged(self, outcome, transactions[identifier])
