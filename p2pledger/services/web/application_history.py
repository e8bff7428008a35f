"""The calls of the network's application in final blocks, with their results, events and payments, and its store.

All of it comes from the index, at the call's own height, so it outlasts the results and events in a node's state.
In a closed network, a reader gets the calls that concern it, and the payments of its own accounts. Events and the store
are for the readers of everything.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import cached_property
from itertools import islice, takewhile
from typing import Annotated, Any, Final

from p2pledger import core
from p2pledger.client.api.code.application_results import decode_result
from p2pledger.market.features.applications.access import require_full_access
from p2pledger.market.features.applications.events import last_event, read_events
from p2pledger.market.features.applications.stored import scan_store
from p2pledger.market.serving.contents import concerns
from p2pledger.primitives.applications.keys import MAX_KEY_BYTES, decode_key, encode_key, is_whole_key
from p2pledger.primitives.applications.notation import call_text, value_text, value_to_json
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, CallApplication
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.history import ENTRY_KINDS, MOVEMENT_FIELD_COUNT, MovementEntry
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Digest
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web import chain
from p2pledger.services.web.applications import DecodedEvent, account_names, decode_event
from p2pledger.services.web.read_context import ReadContext, refusals
from p2pledger.services.web.resources import Limit, Offset, Resource, page_of, read

MAX_EXAMINED: Final = 5_000
"""The work of a page of calls: a transaction counts 1, and a block ``_BLOCK_WORK``."""
_BLOCK_WORK: Final = 5
MAX_LISTED: Final = 10
"""The most events, and the most payments, of a transaction in a list. Its own resource has all."""
MAX_PAGE_BYTES: Final = 262_144
"""A page ends with the line that brings its arguments or stored values to this size."""
_PLACES: Final = 2**32
"""A cursor is a height times this, plus a place in its block."""
_EncodedKey = Annotated[bytes, f.Blob("key", 0, MAX_KEY_BYTES)]


@dataclass(frozen=True, slots=True)
class ApplicationPaymentLine:
    """Units that have moved to or from the application's account. ``transaction`` is empty for a scheduled task."""

    transaction: bytes
    source: bytes
    target: bytes
    asset: bytes
    amount: int


@dataclass(frozen=True, slots=True)
class ApplicationPayments:
    """A page of a block's payments to and from the application, in order."""

    lines: tuple[ApplicationPaymentLine, ...]
    next: int


@dataclass(frozen=True, slots=True)
class DecodedCall:
    """A call. ``text`` has it with its arguments in one line, and ``value_text`` its ``value``.

    The value is null if the call was refused, or if the reader may read none of the transaction's callers.
    """

    by: bytes
    method: str
    text: str
    value: Any
    value_text: str


@dataclass(frozen=True, slots=True)
class CallTransaction:
    """A final transaction with calls. ``events`` is null unless the reader may read everything.

    ``is_whole`` is false if a list has left out some of its events or payments.
    """

    height: int
    time_ms: int
    id: bytes
    code: str
    rule: str
    calls: tuple[DecodedCall, ...]
    events: tuple[DecodedEvent, ...] | None
    payments: tuple[ApplicationPaymentLine, ...]
    is_whole: bool


@dataclass(frozen=True, slots=True)
class CallTransactions:
    """A page of transactions with calls, the newest first. It may be short or empty although ``next`` is set."""

    lines: tuple[CallTransaction, ...]
    next: int


@dataclass(frozen=True, slots=True)
class StoredKeyPart:
    """A part of a key. ``prefix`` selects the keys that are equal up to this part."""

    text: str
    prefix: str


@dataclass(frozen=True, slots=True)
class StoredValue:
    """A row of the store. ``text`` has its value in one line, with the names of accounts."""

    key: Any
    parts: tuple[StoredKeyPart, ...]
    value: Any
    text: str


@dataclass(frozen=True, slots=True)
class StoredValues:
    """A page of the store, in the order of its keys. ``parts`` are those of the prefix."""

    parts: tuple[StoredKeyPart, ...]
    lines: tuple[StoredValue, ...]
    next: bytes


class _Block:
    """The calls of one final block. Its payments and the places of its events are read once, when they are needed."""

    def __init__(self, context: ReadContext, height: int) -> None:
        self._context, self.height, self._name_of = context, height, account_names(context)
        self._ids, self._codes, self._rules = context.past.index.receipts(height)
        self.count = len(self._ids) // 32

    @cached_property
    def _after(self) -> ReadContext:
        return self._context.at(self.height)

    @cached_property
    def _indexes(self) -> dict[bytes, int]:
        """The place of each successful transaction. A refused copy of it may be in the same block."""
        return {self._id_at(index): index for index in range(self.count) if not self._code_at(index)}

    @cached_property
    def payments(self) -> dict[int, list[ApplicationPaymentLine]]:
        """The payments that the reader may see, by the index of their transaction; -1 for scheduled tasks."""
        found, scope = defaultdict[int, list[ApplicationPaymentLine]](list), self._context.scope
        entries: Any
        for _, _, entries in self._context.past.index.entries_between(self.height, self.height, [APPLICATION_ACCOUNT]):
            for number, kind, *fields in entries:
                if ENTRY_KINDS[kind] is MovementEntry:
                    moved = MovementEntry(*fields[:MOVEMENT_FIELD_COUNT])
                    other = moved.target if moved.source == APPLICATION_ACCOUNT else moved.source
                    if moved.operation == CallApplication.code and scope.may_read(other, moved.asset):
                        cause, route = self._id_at(number - 1) if number else b"", (moved.source, moved.target)
                        found[number - 1].append(ApplicationPaymentLine(cause, *route, moved.asset, moved.amount))
        return found

    def descend(self, before: int) -> Iterator[tuple[int, bytes]]:
        """Yield (index, signed bytes) of the transactions before an index, the last first."""
        past, end = self._context.past, self.count
        for digest in reversed(self._context.block(self.height).digests if before and end else ()):
            batch = past.finals.batch(digest)
            columns = core.scan_batch(batch, past.genesis.network_id, limits_of(past.genesis.parameters))
            first = end - columns.count
            for index in reversed(range(first, min(end, before))):
                yield index, columns.transaction(index - first)
            end = first

    def describe(self, index: int, calls: list[CallApplication], limit: int | None) -> CallTransaction:
        identifier, code = self._id_at(index), Reason(self._code_at(index))
        decoded = []
        found = None if code else self._after.visible("application_results", self.height, identifier, 0, b"")
        values = () if found is None else found.values
        for call, data in zip(calls, (*values, *[b""] * len(calls)), strict=False):
            value = decode_result(data)
            shown = value_to_json(value), "" if value is None else value_text(value, self._name_of)
            decoded.append(
                DecodedCall(call.by, call.method, call_text(call.method, call.arguments, self._name_of), *shown)
            )
        may_see_events = self._context.scope.reads_all
        events = [*islice(self._events_of(identifier), limit and limit + 1)] if may_see_events and not code else []
        payments = [] if code else self.payments.get(index, [])
        return CallTransaction(
            *(self.height, self._after.time_ms, identifier, code.title, self._rules.get(index, ""), tuple(decoded)),
            tuple(events[:limit]) if may_see_events else None,
            tuple(payments[:limit]),
            limit is None or max(len(events), len(payments)) <= limit,
        )

    def _id_at(self, index: int) -> bytes:
        return self._ids[32 * index : 32 * index + 32]

    def _code_at(self, index: int) -> int:
        return int.from_bytes(self._codes[4 * index : 4 * index + 2])

    def _events_of(self, identifier: bytes) -> Iterator[DecodedEvent]:
        """Yield a transaction's events. Those of a block are in the order of its transactions, after those of tasks."""
        books = self._after.read.books

        def index_of(number: int) -> int:
            line = next(read_events(books, number - 1))  # Under rules version 9, it may be a later one.
            return self._indexes.get(line.transaction, -1) if line.number == number else -1

        before = last_event(self._context.reading(self.height - 1).books)
        numbers = range(before + 1, last_event(books) + 1)
        before += bisect_left(numbers, self._indexes[identifier], key=index_of)
        for line in takewhile(lambda line: line.transaction == identifier, read_events(books, before)):
            yield decode_event(self._context, line)


def _calls_in(data: bytes) -> list[CallApplication]:
    operations = SignedTransaction.decode(data, limit_bytes=len(data)).transaction.operations
    return [each for each in operations if isinstance(each, CallApplication)]


def application_calls(
    context: ReadContext,
    method: Annotated[str, within(0, 64)] = "",
    after: Annotated[int, within(0, 2**63 - 1)] = 0,
    limit: Annotated[int, within(1, 100)] = 25,
) -> CallTransactions:
    """The final transactions with calls of the application, or of one method, the newest first.

    A call that a node has refused in its trial is in no block, and so is not listed.
    """
    context.view("application")
    newest, before = divmod(min(after, (context.height + 1) * _PLACES) or (context.height + 1) * _PLACES, _PLACES)
    lines: list[CallTransaction] = []
    work = size_bytes = 0

    def is_full() -> bool:
        return len(lines) == limit or work >= MAX_EXAMINED or size_bytes >= MAX_PAGE_BYTES or context.is_late

    for height in range(newest if before else newest - 1, context.past.index.base, -1):
        block, work = _Block(context, height), work + _BLOCK_WORK
        for index, data in block.descend(before if height == newest else _PLACES):
            work += 1
            calls = _calls_in(data) if method.encode() in data else []
            if any(method in ("", call.method) for call in calls) and concerns(context.scope, data):
                lines.append(block.describe(index, calls, MAX_LISTED))
                size_bytes += len(data)
            if is_full():
                return CallTransactions(tuple(lines), height * _PLACES + index)
        if is_full():
            return CallTransactions(tuple(lines), height * _PLACES)
    return CallTransactions(tuple(lines), 0)


def application_transaction(context: ReadContext, id: Digest) -> CallTransaction:
    """The calls of a final transaction, with their values, events and payments."""
    found = chain.transaction(context, id)
    if found.transaction is None:
        raise InvalidInput("this transaction concerns other parties", code="not_entitled")
    block = _Block(context, found.block.height)
    index, data = next(block.descend(found.transaction.index + 1))
    return block.describe(index, _calls_in(data), None)


def application_payments(
    context: ReadContext, block: chain.BlockName, after: Offset = 0, limit: Limit = 100
) -> ApplicationPayments:
    """The payments that a block's calls and wake-ups have made to and from the application."""
    height = chain.height_named(context, block)
    payments = _Block(context, height).payments if height and context.past.genesis.application else {}
    return ApplicationPayments(*page_of(tuple(line for lines in payments.values() for line in lines), after, limit))


def application_store(
    context: ReadContext,
    prefix: _EncodedKey = b"",
    name: Annotated[str, within(0, MAX_KEY_BYTES)] = "",
    after: _EncodedKey = b"",
    limit: Limit = 50,
) -> StoredValues:
    """The application's store. ``prefix`` is that of a key's part, and ``name`` adds a further part that is a text."""
    context.view("application")
    with refusals():
        require_full_access(context.read)
    try:
        if not is_whole_key(prefix):
            raise ValueError("it is not the prefix of a part")
        parts = (*decode_key(prefix), *[name] * bool(name))
        found = scan_store(context.read.books, encode_key(parts), after or None)
    except ValueError as error:
        raise InvalidInput("no key can begin so", why=str(error), code="bad_field") from None
    name_of, lines, size_bytes, last = account_names(context), list[StoredValue](), 0, b""
    for padded, data in found:
        if len(lines) == limit or size_bytes >= MAX_PAGE_BYTES:
            return StoredValues(_describe_parts(parts, name_of), tuple(lines), last)
        key, value = decode_key(padded), decode_result(data)
        lines.append(
            StoredValue(
                value_to_json(key), _describe_parts(key, name_of), value_to_json(value), value_text(value, name_of)
            )
        )
        size_bytes, last = size_bytes + len(data), encode_key(key)
    return StoredValues(_describe_parts(parts, name_of), tuple(lines), b"")


def _describe_parts(key: tuple[Any, ...], name_of: Callable[[bytes], str]) -> tuple[StoredKeyPart, ...]:
    return tuple(
        [StoredKeyPart(value_text(part, name_of), encode_key(key[: at + 1]).hex()) for at, part in enumerate(key)]
    )


_TAG: Final = "Application"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/application/transactions", application_calls, _TAG),
    read("/application/transactions/{id}", application_transaction, _TAG),
    read("/application/store", application_store, _TAG),
    read("/blocks/{block}/application-payments", application_payments, _TAG),
)
