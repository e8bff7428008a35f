"""Confirms what an untrusted node says about a client's transactions (``engine/rpc/witnesses.py``).

The node's report of an outcome is only a hint at which height to look. The client publishes what enough validators find
there, with one lookup for all the reports that have arrived:

    a receipt in the state        a success, or a refusal that the ledger records
    a receipt in the block        a refusal that it does not record, such as a missing fee or a full block
    neither                       nothing is published, and the client leaves the node

A refused submission has no receipt at all. So the client submits the same bytes to other validators, and compares their
codes. Expiry is such a refusal; ``deliveries.py`` then searches the blocks, since the node may have used the bytes.

The client also leaves a node that keeps a transaction waiting. Waiting calls then resubmit their bytes elsewhere.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from math import inf
from typing import Final, NamedTuple

import trio

from p2pledger import core
from p2pledger.client.api.outcomes import Outcome
from p2pledger.engine.rpc.background import background_tasks
from p2pledger.engine.rpc.connection import Unconfirmed
from p2pledger.engine.rpc.queries import NodeQueries, decode_reply, request_error
from p2pledger.engine.rpc.witnesses import ACCEPTED_CODES, RETRYABLE_CODES, Witnesses
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import Settled
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.validity import SHORT_LEAD_MS, has_expired, is_deadline
from p2pledger.primitives.codec import Value
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import TRIAL_REASONS, Reason
from p2pledger.primitives.responses.queries import BlockAnswer, LookupAnswer, Reply, TransactionsAnswer

MAX_WAIT_S: Final = 10.0
"""How long a node may keep a transaction without an outcome, before the client tries another."""
_RESUBMIT_PAUSE_S: Final = 0.05
_MAX_LOOKUPS: Final = 4_096
_INCONCLUSIVE_CODES: Final = (Reason.EXPIRED, Reason.DUPLICATE, Reason.TOO_FAR_AHEAD)
"""Receipts in a block that leave open whether another block has executed the transaction."""


class _Awaited(NamedTuple):
    valid_until: int
    since_s: float


class ConfirmedOutcomes:
    """Stands between a client's untrusted node and ``publish``, which gets only confirmed outcomes."""

    def __init__(self, client: NodeQueries, witnesses: Witnesses, publish: Callable[[Settled], None]) -> None:
        self._client, self._witnesses, self._publish = client, witnesses, publish
        self._awaited: dict[bytes, _Awaited] = {}
        """The transactions that the present node has yet to report, by id, the oldest first."""
        self._reported: dict[bytes, tuple[int, int]] = {}
        """For each transaction to confirm, its ``valid_until`` and the height that the node has named."""
        self._unaccepted_since_s = inf
        """Since when the node has been silent or busy in reply to submissions."""
        self._changed = trio.Event()
        self._is_running = False

    def expect(self, transactions: Sequence[bytes]) -> None:
        """Note transactions that are being submitted. Reports of any others are ignored."""
        now_s = trio.current_time()
        self._unaccepted_since_s = min(self._unaccepted_since_s, now_s)
        for identifier, valid_until in self._identify(transactions).items():
            self._awaited.setdefault(identifier, _Awaited(valid_until, now_s))
        if not self._is_running:
            self._is_running = self._client.start_task(self._run)

    def end_session(self) -> None:
        self._awaited.clear()
        self._unaccepted_since_s = inf

    def receive(self, message: Settled) -> None:
        if message.height:  # A report at height 0 explains a refusal, which ``confirm_codes`` has from others.
            for start in range(0, len(message.ids), 32):
                identifier = message.ids[start : start + 32]
                if awaited := self._awaited.pop(identifier, None):
                    self._reported[identifier] = awaited.valid_until, message.height
            self._changed.set()

    async def confirm_codes(self, transactions: Sequence[bytes], codes: Sequence[int]) -> Sequence[int]:
        """Return a submission's codes with its refusals confirmed. Raises Unconfirmed if others accept one of them."""
        if not any(code in RETRYABLE_CODES for code in codes):
            self._unaccepted_since_s = inf
        refused = [at for at, code in enumerate(codes) if code not in ACCEPTED_CODES and code not in RETRYABLE_CODES]
        if not refused:
            return codes
        client, confirmed, moves = self._client, list(codes), self._client._failover_count
        verdicts, texts = await self._witnesses.offer(tuple([transactions[at] for at in refused]))
        if Reason.TOO_FAR_AHEAD in verdicts:
            await client.final_height()  # An honest validator that lags says that of a valid transaction.
        for at, code in zip(refused, verdicts, strict=True):
            [(identifier, valid_until)] = self._identify([transactions[at]]).items() or [(b"", 0)]
            is_in_window = valid_until <= client.seen_height + 1 + client.genesis.parameters.replay_window
            if not code or (code == Reason.TOO_FAR_AHEAD and is_in_window):
                what = f"node {client.node.name} has refused a transaction that other validators accept"
                if not await client._fail_over(moves, to_submit=True):
                    await trio.sleep(_RESUBMIT_PAUSE_S)
                raise Unconfirmed(what, hint="It may still become final: submit the same bytes again, and no others")
            confirmed[at] = code
            self._awaited.pop(identifier, None)
            if code == Reason.EXPIRED and not is_deadline(valid_until):
                # The search for its outcome must not end below that height.
                client.seen_height = max(client.seen_height, valid_until)
            elif code in TRIAL_REASONS:
                self._publish_all([Outcome(identifier, 0, 0, code, 0, texts.get(identifier, ""))])
        return confirmed

    def _identify(self, transactions: Sequence[bytes]) -> dict[bytes, int]:
        """Return the ``valid_until`` of each well-formed transaction, by id."""
        genesis = self._client.genesis
        columns = core.scan_transactions(transactions, genesis.network_id, limits_of(genesis.parameters))[0]
        ids = columns.ids
        return {ids[32 * at : 32 * at + 32]: columns.valid_until(at) for at in range(columns.count)}

    async def _run(self) -> None:
        client = self._client
        while self._awaited or self._reported or self._unaccepted_since_s < inf:
            oldest_s = [each.since_s for each in islice(self._awaited.values(), 1)]
            moves, due_s = client._failover_count, min([self._unaccepted_since_s, *oldest_s]) + MAX_WAIT_S
            if trio.current_time() >= due_s:
                if await client._fail_over(moves, to_submit=True):
                    await trio.sleep(_RESUBMIT_PAUSE_S)  # The end of the session clears what was awaited.
                else:
                    now_s, self._unaccepted_since_s = trio.current_time(), inf
                    long_ago_ms = time.time_ns() // 1_000_000 - SHORT_LEAD_MS  # A resubmission is awaited anew.
                    self._awaited = {
                        identifier: _Awaited(each.valid_until, now_s)
                        for identifier, each in self._awaited.items()
                        if not has_expired(each.valid_until, client.seen_height, long_ago_ms)
                    }
            elif self._reported:
                reported = {key: self._reported.pop(key) for key in [*islice(self._reported, _MAX_LOOKUPS)]}
                found: list[Outcome] = []
                with suppress(P2PLedgerError):
                    await self._find_outcomes(reported, found)
                self._publish_all(found)
                if len(found) < len(reported):
                    await client._fail_over(moves, to_submit=True)
            else:
                self._changed = trio.Event()
                with trio.move_on_at(due_s):
                    await self._changed.wait()
        self._is_running = False

    async def _find_outcomes(self, reported: Mapping[bytes, tuple[int, int]], found: list[Outcome]) -> None:
        """Add the confirmed outcomes of the reported transactions to ``found``."""
        newest = max(height for _, height in reported.values())
        times_ms: dict[int, int] = {}

        async def read_time(height: int) -> None:
            answer = await self._read(BlockAnswer, "block", (height,), height)
            times_ms[height] = Block.decode(answer.block).header.time_ms

        async def read_newest_time(done: trio.Event) -> None:
            with suppress(P2PLedgerError):
                await read_time(newest)
            done.set()

        async with background_tasks() as nursery:  # Both queries travel together.
            nursery.start_soon(read_newest_time, done := trio.Event())
            pairs = tuple([(valid_until, identifier) for identifier, (valid_until, _) in reported.items()])
            lines = (await self._read(LookupAnswer, "lookup", (pairs,), newest)).lines
            await done.wait()
        unrecorded: dict[int, list[bytes]] = {}
        for (identifier, (_, height)), line in zip(reported.items(), lines, strict=True):
            if line is None:
                unrecorded.setdefault(height, []).append(identifier)
                continue
            if line.height not in times_ms:
                await read_time(line.height)
            found.append(Outcome(identifier, line.height, times_ms[line.height], line.code, line.operation, line.rule))
        for height, ids in unrecorded.items():
            first, left = 0, set(ids)
            while left:
                page = await self._read(TransactionsAnswer, "transactions", (height, first, tuple(ids)), height)
                for each in page.lines:
                    if each.code not in _INCONCLUSIVE_CODES and each.id in left:
                        left.remove(each.id)
                        found.append(Outcome(each.id, height, page.time_ms, each.code, each.operation))
                if not (first := page.next):
                    break

    async def _read[ReplyT: Reply](
        self, kind: type[ReplyT], name: str, arguments: tuple[Value, ...], height: int
    ) -> ReplyT:
        """Return a confirmed answer from validators that have this height. A receipt is final, so it may be stale."""
        answer, mark = await self._witnesses.read(name, arguments, height)
        if answer.code:
            raise request_error(name, answer.code, answer.result)
        if mark is not None and mark.height < height:
            raise Unconfirmed(f"too few validators have block {height}")
        return decode_reply(kind, name, answer.result)

    def _publish_all(self, outcomes: Sequence[Outcome]) -> None:
        blocks: dict[tuple[int, int], list[Outcome]] = {}
        for outcome in outcomes:
            blocks.setdefault((outcome.height, outcome.time_ms), []).append(outcome)
        for (height, time_ms), part in sorted(blocks.items()):
            ids = b"".join([each.id for each in part])
            codes = b"".join([each.code.to_bytes(2) + each.operation.to_bytes(2) for each in part])
            rules = tuple([(at, each.rule) for at, each in enumerate(part) if each.rule])
            self._publish(Settled(height, time_ms, ids, codes, rules))
