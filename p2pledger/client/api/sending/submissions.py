"""Submits transactions, and receives their progress and final outcomes from the node."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, Self

import trio

from p2pledger import core
from p2pledger.client.api.outcomes import Outcome, ProgressUpdate, outcomes_of
from p2pledger.client.api.reading.shared_reads import SharedReads
from p2pledger.client.api.reading.transaction_lookup import outcomes_from_index, outcomes_in_block
from p2pledger.client.api.sending.business_rules import is_business, operations_in, require_business_rules
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.engine.network.transport.session import Session
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.engine.rpc.connection import Endpoint, TimedOut, session_end_error
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.messages import (
    MAX_MESSAGE_BYTES,
    Follow,
    Message,
    Progress,
    Settled,
    Submit,
    Submitted,
)
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.retired_rules import is_retired
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

if TYPE_CHECKING:  # A client of a development cluster needs neither.
    from p2pledger.client.api.sending.confirmed_outcomes import ConfirmedOutcomes
    from p2pledger.engine.rpc.witnesses import Trust


MAX_SUBMITTED: Final = 4_096
"""The maximum number of transactions in one submission."""
TURNS_TO_SEND: Final = 3
"""The turns of the event loop in which a new task's submission reaches the socket, if nothing holds it back."""
_FIRST_WAIT_S: Final = 1.0
"""How long to wait for pending outcomes before searching the blocks for ones that were evicted from memory."""
_MAX_SUBMIT_BYTES: Final = MAX_MESSAGE_BYTES - 65_536
"""The maximum bytes of transactions in one submission. The rest of the message is for framing."""
_MAX_UNTRUSTED_PAUSE_MS: Final = 1_000
"""The longest pause that an untrusted node can ask for. A longer one would keep a call from moving to another node."""
_WAKE_BATCH_SIZE: Final = 64
_MAX_WAKE_DELAY_STEPS: Final = 3
"""The most scheduler turns by which a woken call is delayed, so that waiting calls resume in up to four groups.

If all resumed at once, they would all submit together and then all be idle while the block is made.
"""
_MAX_BACKLOG: Final = 4_096
"""The maximum number of unread messages that a stream buffers."""
_MAX_QUEUED_BYTES: Final = 4 * 1_048_576
"""The queue size above which submissions wait, so that a slow node does not overflow the session."""


@dataclass(frozen=True, slots=True)
class Submission:
    """A node's answer to a submission: one code per transaction, where 0 means accepted.

    ``retry_after_ms`` is the pause that a busy node asks for.
    """

    codes: tuple[int, ...]
    retry_after_ms: int


class _Stream[T](ABC):
    """A stream of a node's reports, in order of arrival. It ends with ConnectionLost.

    A reader that falls 4,096 messages behind loses the rest, and gets P2PLedgerError ``settlements_overflow``.
    """

    def __init__(self, client: Submissions) -> None:
        self._client = client
        self._send, self._receive = trio.open_memory_channel[tuple[T, ...] | Settled](_MAX_BACKLOG)
        self._overflowed = False

    def put(self, reported: tuple[T, ...] | Settled) -> None:
        try:
            self._send.send_nowait(reported)
        except trio.WouldBlock:
            self._overflowed = True
            self.end()
        except trio.ClosedResourceError:
            pass  # It overflowed before.

    def end(self) -> None:
        self._send.close()

    def close(self) -> None:
        """Stop receiving reports."""
        self._client.unregister_stream(self)
        self._send.close()
        self._receive.close()

    def __aiter__(self) -> Self:
        return self

    @abstractmethod
    def _split_message(self, message: Settled) -> tuple[T, ...]:
        """Split a message into one item for each transaction."""

    async def __anext__(self) -> tuple[T, ...]:
        reported = await self.next_raw_message()
        return self._split_message(reported) if isinstance(reported, Settled) else reported

    async def page(self) -> list[tuple[T, ...]]:
        """Return the next message in a list, as the streams of a ``Ledger`` do. It is empty after ``close``."""
        reported = await anext(self, None)
        return [] if reported is None else [reported]

    async def next_raw_message(self) -> tuple[T, ...] | Settled:
        """Return the next message undecoded, with its outcomes in columns. It is faster for large volumes."""
        self._client.check_loop()
        try:
            return await self._receive.receive()
        except trio.EndOfChannel:
            if self._overflowed:
                raise P2PLedgerError(
                    f"the subscriber fell behind: more than {_MAX_BACKLOG} settlements were waiting to be read",
                    code="settlements_overflow",
                ) from None
            raise self._client.connection_lost_error() from None
        except trio.ClosedResourceError:
            raise StopAsyncIteration from None


class Settlements(_Stream[Outcome]):
    """Final outcomes: ``async for outcomes in client.settlements()``, one tuple for each message."""

    def _split_message(self, message: Settled) -> tuple[Outcome, ...]:
        return outcomes_of(message)


class ProgressStream(_Stream[ProgressUpdate]):
    """Progress reports: ``async for news in await client.follow()``, one tuple per message."""

    def _split_message(self, message: Settled) -> tuple[ProgressUpdate, ...]:
        return tuple(ProgressUpdate(None, outcome) for outcome in outcomes_of(message))


class Submissions(SharedReads):
    """The part of the client that submits transactions and receives their outcomes."""

    def __init__(self, session: Session, genesis: Genesis) -> None:
        super().__init__(session, genesis)
        self._outcomes: OrderedDict[bytes, Outcome] = OrderedDict()
        self._unread_messages: deque[Settled] = deque()
        """Reports that are not decoded into outcomes yet, because most clients never ask for them."""
        self.settled_height = 0
        """The height of the newest block with a transaction of this client."""
        self._unread_count = 0
        self.max_cached_outcomes = 65_536
        """The maximum number of outcomes kept in memory. Older ones must be looked up."""
        self._evicted_heights = range(0)
        """The range of heights whose outcomes have been evicted from memory."""
        self._deferred_ids: OrderedDict[bytes, None] = OrderedDict()
        """The ids that were refused with ``block_full`` and have not been resubmitted."""
        self._unsent: dict[bytes, OutboxEntry] = {}
        """The transactions that this client has signed and never submitted, by their signed bytes."""
        self._outcomes_arrived = trio.Event()
        self._waiting_calls = 0
        """The number of calls that have begun to wait for that event."""
        self._settlement_streams: list[Settlements] = []
        self._progress_streams: list[ProgressStream] = []
        self._confirmed_outcomes: ConfirmedOutcomes | None = None
        self._has_submitted_untrusted = False
        """Whether an untrusted node has had a transaction. It may keep the bytes, whatever it has answered."""
        self._may_have_retired_rules = is_retired(genesis.rules)

    async def _require_business_rules(self, operations: Iterable[Operation]) -> None:
        """Raise InvalidInput ``old_rules`` for business under retired rules. Under others it reads no operation."""
        if self._may_have_retired_rules and is_business(operations):
            await require_business_rules(self)
            self._may_have_retired_rules = False

    def _trust_only(self, trust: Trust, endpoints: Callable[[], Iterable[Endpoint]] = tuple) -> None:
        """Have enough validators confirm the answers of all other nodes. ``endpoints`` are further ones to ask."""
        from p2pledger.client.api.sending.confirmed_outcomes import ConfirmedOutcomes
        from p2pledger.engine.rpc.witnesses import Witnesses

        self._witnesses = witnesses = Witnesses(self, trust, endpoints)
        self._confirmed_outcomes = ConfirmedOutcomes(self, witnesses, self._publish_outcomes)

    async def submit(self, transactions: Sequence[bytes]) -> Submission:
        """Submit signed transactions in as few messages as possible, and return one code for each.

        After ConnectionLost it is unknown which ones the node accepted. Resubmitting them is safe.
        """
        self.check_loop()
        groups = split_into_messages(transactions)
        await self._require_business_rules(operations_in(chain.from_iterable(groups)))
        await trio.lowlevel.checkpoint_if_cancelled()
        if self._unsent:
            for signed in self._unsent.keys() & chain.from_iterable(groups):
                self._unsent.pop(signed).is_sent = True
        await self._resume_session()
        if self.before_submit is not None:
            await self.before_submit()
        questions, confirming = [], None
        for group in groups:
            await self._session.wait_queued_below(_MAX_QUEUED_BYTES)
            if self._deferred_ids:
                self._drop_deferred(group)
            questions.append(self._send_request(Submit, group))
            self._submission_session = self._session
            if self._confirmed_outcomes is not None and not self._trusts_node:
                confirming, self._has_submitted_untrusted = self._confirmed_outcomes, True
                confirming.expect(group)
        codes: list[int] = []
        retry_after_ms = 0
        for question, group in zip(questions, groups, strict=True):
            answer = await self._wait_with_watchdog(question)
            if not isinstance(answer, Submitted) or len(answer.codes) != len(group):
                raise self._protocol_error("the node replied to a submission with an unexpected message")
            codes += answer.codes if confirming is None else await confirming.confirm_codes(group, answer.codes)
            retry_after_ms = max(retry_after_ms, answer.retry_after_ms)
        if confirming is not None:
            retry_after_ms = min(retry_after_ms, _MAX_UNTRUSTED_PAUSE_MS)
        return Submission(tuple(codes), retry_after_ms)

    async def _wait_until_writable(self) -> None:
        """Wait until a submission can leave at once."""
        await self._resume_session()
        await self._session.wait_queued_below(_MAX_QUEUED_BYTES)

    def _drop_deferred(self, transactions: Sequence[bytes]) -> None:
        """Forget ``block_full`` for resubmitted transactions, since it is not the outcome of this attempt."""
        genesis = self._genesis
        ids = core.scan_transactions(transactions, genesis.network_id, limits_of(genesis.parameters))[0].ids
        again = self._deferred_ids.keys() & {ids[at : at + 32] for at in range(0, len(ids), 32)}
        if again:
            self._collect_outcomes(set(), {})
        for identifier in again:
            del self._deferred_ids[identifier]
            if identifier in self._outcomes and self._outcomes[identifier].code == Reason.BLOCK_FULL:
                del self._outcomes[identifier]

    def settlements(self) -> Settlements:
        """Return a stream of the final outcomes of this client's transactions, from now on."""
        settlements = Settlements(self)
        if self._is_lost and not self._is_suspended:
            settlements.end()
        else:
            self._settlement_streams.append(settlements)
        return settlements

    async def follow(self) -> ProgressStream:
        """Return a stream of the progress of this client's transactions from now on, also before they are final."""
        self.check_loop()
        await self._resume_session()
        progressions = ProgressStream(self)
        if self._is_lost:
            progressions.end()
            return progressions
        if not self._progress_streams:
            await self._session.wait_queued_below(_MAX_QUEUED_BYTES)
            self._session.send(Follow(True).encode())
        self._progress_streams.append(progressions)
        return progressions

    @checks_arguments
    async def wait_settled(self, ids: Iterable[bytes], timeout_s: float) -> Mapping[bytes, Outcome]:
        """Wait until these transactions are final, and return their outcomes by id. Raises TimedOut.

        Outcomes that are no longer in memory are looked up in the node's index or blocks.
        """
        self.check_loop()
        missing, found = _validate_ids(ids), dict[bytes, Outcome]()
        left_to_read = len(self._evicted_heights)
        with trio.move_on_after(timeout_s):
            if self._evicted_heights:
                with trio.move_on_after(min(_FIRST_WAIT_S, timeout_s / 2)):
                    await self._wait_for_outcomes(missing, found)
                known, reported = await outcomes_from_index(self, missing) if missing else (0, {})
                found.update(reported)
                missing.difference_update(reported)
                unread = range(max(self._evicted_heights.start, known + 1), self._evicted_heights.stop)
                left_to_read = len(unread)
                for height in reversed(unread):
                    if not missing:
                        break
                    found.update(await outcomes_in_block(self, height, missing))
                    missing.difference_update(found)
                    self._collect_outcomes(missing, found)
                    left_to_read -= 1
            await self._wait_for_outcomes(missing, found)
            return found
        why = f"{left_to_read:,} blocks that may contain them have not been searched yet" if left_to_read else ""
        raise TimedOut(
            f"{len(missing)} of {len(missing) + len(found)} transactions were not final within {timeout_s:g} s",
            why=why,
            hint="Give it more time" if why else "They may still become final: look them up",
        )

    async def _wait_for_outcomes(self, missing: set[bytes], found: dict[bytes, Outcome], calls: int = 1) -> None:
        """Move outcomes from ``missing`` to ``found`` as the node reports them, until none is missing.

        On behalf of several ``calls``, it returns at the first outcome, so that no call waits for another's.
        """
        session = self._submission_session or self._session  # A read may have moved the client since.
        while True:
            self._collect_outcomes(missing, found)
            if not missing or (found and calls > 1):
                return
            if self._is_lost or session is not self._session:
                raise session_end_error(session)
            turn = min(self._waiting_calls // _WAKE_BATCH_SIZE, _MAX_WAKE_DELAY_STEPS)
            self._waiting_calls += calls
            await self._outcomes_arrived.wait()
            for _ in range(turn):
                await trio.lowlevel.checkpoint()

    def _collect_outcomes(self, missing: set[bytes], found: dict[bytes, Outcome]) -> None:
        """Like ``_wait_for_outcomes``, but only for the outcomes that have already arrived."""
        while self._unread_messages:
            for outcome in outcomes_of(self._unread_messages.popleft()):
                self._outcomes[outcome.id] = outcome
        self._unread_count = 0
        for key in [key for key in missing if key in self._outcomes]:
            found[key] = self._outcomes[key]
            missing.remove(key)
        while len(self._outcomes) > self.max_cached_outcomes:
            self._mark_evicted(self._outcomes.popitem(last=False)[1].height)

    async def roll_back(self, height: int) -> None:
        await super().roll_back(height)
        self.settled_height = 0
        self._may_have_retired_rules = is_retired(self._genesis.rules)
        self._collect_outcomes(set(), {})
        for identifier in [key for key, outcome in self._outcomes.items() if outcome.height > height]:
            del self._outcomes[identifier]
        known = self._evicted_heights
        self._evicted_heights = range(known.start, min(known.stop, height + 1))

    def unregister_stream(self, stream: _Stream[Any]) -> None:
        """Unregister a stream, so that it receives no further reports."""
        if stream in self._settlement_streams:
            self._settlement_streams.remove(stream)
        if stream in self._progress_streams:
            self._progress_streams.remove(stream)
            if not self._progress_streams and not self._is_lost:
                self._session.send(Follow(False).encode())

    def _end_session(self) -> None:
        super()._end_session()
        if self._confirmed_outcomes is not None:
            self._confirmed_outcomes.end_session()
        streams: list[_Stream[Any]] = [*self._settlement_streams, *self._progress_streams]
        for stream in streams:
            stream.end()
        self._settlement_streams, self._progress_streams = [], []
        self._wake_waiting_calls()

    def _wake_waiting_calls(self) -> None:
        self._outcomes_arrived.set()
        self._outcomes_arrived, self._waiting_calls = trio.Event(), 0

    def _handle_notification(self, message: Message) -> bool:
        match message:
            case Settled() if self._confirmed_outcomes is not None and not self._trusts_node:
                self._confirmed_outcomes.receive(message)
            case Progress() if not self._trusts_node:
                pass  # Nothing can confirm an outcome before it is final.
            case Settled():
                self._publish_outcomes(message)
            case Progress():
                news = tuple(ProgressUpdate(message.status, outcome) for outcome in outcomes_of(message))
                for progressions in self._progress_streams:
                    progressions.put(news)
            case _:
                return False
        return True

    def _publish_outcomes(self, message: Settled) -> None:
        self.seen_height = max(self.seen_height, message.height)
        self.settled_height = max(self.settled_height, message.height)
        if Reason.BLOCK_FULL in message.codes[1::4]:
            self._deferred_ids.update(
                (each.id, None) for each in outcomes_of(message) if each.code == Reason.BLOCK_FULL
            )
            while len(self._deferred_ids) > self.max_cached_outcomes:
                self._deferred_ids.popitem(last=False)
        self._unread_messages.append(message)
        self._unread_count += len(message.ids) // 32
        while self._unread_count - len(self._unread_messages[0].ids) // 32 >= self.max_cached_outcomes:
            oldest = self._unread_messages.popleft()
            self._unread_count -= len(oldest.ids) // 32
            self._mark_evicted(oldest.height)
        self._wake_waiting_calls()
        for settlements in self._settlement_streams:
            settlements.put(message)
        for progressions in self._progress_streams:
            progressions.put(message)

    def _mark_evicted(self, height: int) -> None:
        """Record that outcomes of this height have been evicted from memory."""
        known = self._evicted_heights or range(height, height + 1)
        self._evicted_heights = range(min(known.start, height), max(known.stop, height + 1))


def _validate_ids(ids: Iterable[bytes]) -> set[bytes]:
    """Return transaction ids as a set. Raises InvalidInput for any that is not 32 bytes."""
    wanted = set(ids)
    for one in wanted:
        if type(one) is not bytes or len(one) != 32:
            hint = "Give a list of identifiers, of 32 bytes each"
            raise InvalidInput(f"{repr(one)[:60]} is not the id of a transaction", hint=hint, code="bad_id")
    return wanted


def split_into_messages(transactions: Sequence[bytes]) -> list[tuple[bytes, ...]]:
    """Split transactions into groups that each fit one message. Raises InvalidInput for one that is too large."""
    given = tuple(transactions)
    is_one_group = len(given) <= MAX_SUBMITTED and set(map(type, given)) == {bytes}
    if is_one_group and sum(map(len, given)) + 5 * len(given) <= _MAX_SUBMIT_BYTES:
        return [given]
    groups: list[tuple[bytes, ...]] = []
    group: list[bytes] = []
    size_bytes = 0
    for transaction in given:
        if type(transaction) is not bytes:
            hint = "Give a list of results of Transaction.sign"
            raise InvalidInput(f"{repr(transaction)[:60]} is not a signed transaction", hint=hint, code="bad_field")
        if len(transaction) > _MAX_SUBMIT_BYTES:
            raise InvalidInput(
                f"a transaction of {len(transaction)} bytes is too large for a message", code="too_large"
            )
        if group and (len(group) == MAX_SUBMITTED or size_bytes + len(transaction) > _MAX_SUBMIT_BYTES):
            groups.append(tuple(group))
            group, size_bytes = [], 0
        group.append(transaction)
        size_bytes += len(transaction) + 5
    if group:
        groups.append(tuple(group))
    return groups
