"""The events of an account, from any height on and then live.

    async for event in ledger.events("broker-1"):
        print(event.height, event)

Each event arrives once and in order, whether a transaction, a scheduled task or a regulatory order caused it. Events
come from a node's index (``--index``), so none is lost while the application, the node or the network is down. To
resume, pass the ``cursor`` of the last event that was processed.

Only a node that is current can say that nothing has happened. A stream leaves a node that is not. While no node with an
index is current, it waits, sets ``Events.stale`` and logs a warning to the logger ``p2pledger``.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import field
from datetime import UTC, datetime
from decimal import Decimal
from functools import cache
from math import inf
from typing import Any, Final, Self

import trio

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.reading.index import IndexClient, connect_index
from p2pledger.client.api.reading.own_node_wait import OwnNodeWait
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.stream_start import StreamStart
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost, NodeRefused, RequestFailed
from p2pledger.engine.rpc.failover import FAILOVER_TIMEOUT_S
from p2pledger.engine.rpc.staleness import StaleAnswer, is_stale_allowed
from p2pledger.primitives.chain.transactions import operation_with_code
from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.conversions import convert_integer
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.responses.freshness import Staleness
from p2pledger.primitives.responses.history import (
    ENTRY_KINDS,
    MOVEMENT_FIELD_COUNT,
    WHOLE_BLOCK,
    BlockEntries,
    CauseEntry,
    DealingEntry,
    EventsAnswer,
    MovementEntry,
    Position,
)
from p2pledger.primitives.schema.fields import Account, AssetName
from p2pledger.primitives.schema.schemas import operation_name, reader_of, schema_of
from p2pledger.primitives.text.amounts import amount_of

_LONG_POLL_MS: Final = 3_000
"""How long the index holds a query for future events."""
_SHORT_POLL_MS: Final = 100
"""How long the index may wait for new events before it answers, if the stream has an end height.

The wait is short, because the stream must poll to notice that the end height was reached.
"""
_PAUSE_S: Final = 0.1
"""The pause before reconnecting to a lost node."""
_KEY_PAUSE_S: Final = 2.0
"""The pause after a refused key. It is longer than a client needs to notice a rotated key file."""
_NODE_RETURN_TIMEOUT_S: Final = 30.0
"""How long a new stream waits for an unreachable node that may have an index.

A stream with a cursor waits without limit.
"""
_BUCKET_NAMES: Final = tuple([bucket.name.lower() for bucket in Bucket])


@dataclass(frozen=True, slots=True)
class Event:
    """The fields of all events. Equality ignores when they were read.

    ``time_ms``: the block's time, in ms since 1970. ``transaction``: the 32-byte identifier of the transaction that
    caused it; None for a scheduled task. ``behind``: the final blocks above this one when it was read; 0 or 1 for a
    reader that keeps up.
    """

    height: int
    time_ms: int
    transaction: bytes | None
    cursor: str
    behind: int = field(compare=False)

    @property
    def time(self) -> datetime:
        """The time of the block, UTC."""
        return datetime.fromtimestamp(self.time_ms / 1_000, UTC)


@dataclass(frozen=True, slots=True)
class Moved(Event):
    """A movement of the account's units, between accounts or between buckets.

    ``amount`` is positive, in units of the asset. ``source`` and ``target`` are account names or hexadecimal; empty if
    units were created or destroyed. The buckets are ``free``, ``locked``, ``settling``, ``escrowed``, ``pending``,
    ``paid_in``, ``pledged`` or ``committed`` ('p2pledger docs regulatory-orders'). ``change`` is the change of the
    account's total holding, and ``free`` that of its free units.

    ``cause``: ``owner``, ``settlement``, ``return``, ``order`` (regulatory), ``creation``, ``destruction``,
    ``redemption`` (of a bond), ``arrival`` or ``departure``. ``reference``: the instruction, offer, escrow, payment,
    contract or controller that encumbers the units, in hexadecimal. ``operation``: the name of the operation that moved
    them; empty for a scheduled task.

    ``business_cause`` is a word such as ``trade_sale`` or ``coupon``, and ``own_reference`` the reference that this
    account's side gave. ``cause_detail`` names the instrument and record date, the cycle or the like. ``cause_id``
    identifies the instruction, contract or other record, in hexadecimal. ``business_counterparty`` is the other side of
    that business. Each is empty if unknown (see 'p2pledger docs history').
    """

    asset: str
    amount: Decimal
    source: str
    source_bucket: str
    target: str
    target_bucket: str
    change: Decimal
    free: Decimal
    cause: str
    reference: str
    operation: str = ""
    business_cause: str = ""
    own_reference: str = ""
    cause_detail: str = ""
    cause_id: str = ""
    business_counterparty: str = ""

    @property
    def payment_reference(self) -> str:
        """The reference that the sender of a transfer gave, or an empty text. It is also the ``cause_detail``."""
        return self.cause_detail if (self.operation, self.cause) == ("transfer", "owner") else ""


@dataclass(frozen=True, slots=True)
class Changed(Event):
    """A status change of an instruction, offer, payment, order or escrow that concerns the account.

    ``what`` is one of these five words. ``before`` is empty for a new record, ``after`` for a deleted one. They are
    equal if another field changed. ``identifier`` has 32 bytes; ``reference`` is the instruction's reference.
    """

    what: str
    identifier: bytes
    reference: str
    before: str
    after: str


def parse_cursor(after: str | int) -> Position:
    """Return the position of a cursor; a height means the end of its block. Raises InvalidInput ``bad_cursor``."""
    text = str(after).strip()
    if re.fullmatch(r"[0-9]{1,18}", text):
        return Position(int(text), b"", WHOLE_BLOCK)
    found = re.fullmatch(r"([0-9]{1,18})-([0-9a-f]{16})-([0-9]{1,18})", text)
    if found is None:
        hint = "Give the cursor of an event, or a height"
        raise InvalidInput(f"{text!r} is not a cursor", hint=hint, code="bad_cursor")
    return Position(int(found[1]), bytes.fromhex(found[2]), int(found[3]))


class Stream[EventT: Event]:
    """A stream of entries from an index, endless unless ``until`` is given.

    If the node with the index is unreachable, it waits or continues at another. Raises RequestFailed ``no_index`` if no
    node has one, ``not_entitled`` if the account may not be read, or ``foreign_cursor`` for another network's cursor.
    """

    _index: IndexClient | None = None

    def __init__(
        self,
        client: Queries,
        names: Callable[[bool], Awaitable[Names]],
        account: str,
        asset: str = "",
        after: str | int = "",
        until: str | int | None = None,
        *,
        look_up: Callable[[Sequence[bytes]], Awaitable[dict[bytes, str]]] | None = None,
    ) -> None:
        """Create the stream.

        ``names`` returns the names of accounts and assets, and fetches them again if its argument is true.
        ``look_up`` returns the names of the accounts that it lacks.
        """
        self._client = client
        after, until = convert_integer(after), convert_integer(until)
        if isinstance(until, str) and until != "now":
            raise InvalidInput(f"{until!r} is not a height", hint="Give a number, or 'now'", code="bad_height")
        self._until = until
        self._fetch_names, self._look_up = names, look_up
        self._account, self._asset = account, asset
        self.start = StreamStart(client) if after == "now" else None
        """The opening of a stream from ``now``, until its first read."""
        self._position = Position() if after in ("", "now") else parse_cursor(after)
        self._has_names = False
        """Whether an index was ever found. If so, the stream waits for it to return."""
        self._account_names: dict[bytes, str] = {b"": ""}
        """Account names by account; hexadecimal for accounts that had no name when first seen."""
        self._assets: dict[bytes, tuple[str, int]] = {}
        """The name and decimals of each asset."""
        self._buffered_events: list[EventT] = []
        self._is_key_refused = False
        self._own_node_wait = OwnNodeWait(client, is_endless=until is None)
        self.stale: Staleness | None = None
        """Set while the stream has no current node. An absence of events then proves nothing."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> EventT:
        if not self._buffered_events:
            self._buffered_events = (await self.page())[::-1]
        if not self._buffered_events:
            raise StopAsyncIteration
        return self._buffered_events.pop()

    async def page(self) -> list[EventT]:
        """Wait for an event, and return up to 1,000. The result is empty at the end of the stream."""
        names = await self._refresh_names(fresh=False)
        account = parse_scalar(Account("account"), self._account, names)
        asset = parse_scalar(AssetName("asset"), self._asset, names) if self._asset else b""
        while True:
            try:
                if self.start:
                    self._position, self.start = Position(await self.start.height(), b"", WHOLE_BLOCK), None
                if self._until == "now":
                    await self._client.reconnect()  # Only the height needs the client's own session.
                    self._until = await self._client.final_height()
                answer = await self._request_page(account, asset)
                events = [event for block in answer.blocks for event in await self._events_of(account, block, answer)]
            except (ConnectionLost, CannotConnect, NodeRefused, StaleAnswer, RequestFailed) as error:
                if error.code == "stranger":
                    await self._wait_for_key(error)
                    continue
                if isinstance(error, RequestFailed) and not await self._own_node_wait.is_passing(error):
                    raise
                if isinstance(error, StaleAnswer):
                    if not self._has_names:
                        raise
                    self._set_staleness(error.mark)
                await self._on_connection_lost()
                continue
            self._is_key_refused = False
            self._own_node_wait.note_page()
            is_stuck, self._position = answer.next == self._position, answer.next
            if isinstance(self._until, int):
                events = [event for event in events if event.height <= self._until]
                if not events and (answer.next.height > self._until or (is_stuck and answer.height >= self._until)):
                    self.close()
                    return []
            if events:
                return events

    async def _request_page(self, account: bytes, asset: bytes) -> EventsAnswer:
        """Return the next page from a current node's index. Raises ConnectionLost if the caller must retry."""
        index, mark = self._index, None
        if index is not None and (mark := (await index.needed_height())[1]) is not None:
            self._set_staleness(mark)
            self.close()
        index = await self._ensure_index_session()
        if mark is not None and is_stale_allowed():
            mark = (await index.needed_height())[1]
        else:
            mark = None
        if not (is_waiting := self._own_node_wait.is_waiting):  # Otherwise this index may refuse again.
            self._set_staleness(mark)
        wait_ms = _LONG_POLL_MS if self._until is None and not is_waiting else _SHORT_POLL_MS
        with trio.move_on_after(wait_ms / 1_000 + 2 * FAILOVER_TIMEOUT_S):
            answer = await self._fetch(index, account, asset, wait_ms)
            self._set_staleness(mark)
            return answer
        raise ConnectionLost(f"the index of node {index.node.name} does not answer")

    def _set_staleness(self, mark: Staleness | None) -> None:
        if (mark is None) != (self.stale is None):
            words = "events are current again" if mark is None else f"events may be missing: {mark}"
            logging.getLogger("p2pledger").warning("%s", words)
        self.stale = mark

    def close(self) -> None:
        """Close the session with the index, as ending or dropping the stream does. Reading again opens a new one."""
        if self._index is not None:
            self._index.end_node_session()
            self._index = None

    def __del__(self) -> None:
        if self._index is not None:
            self._index.end_node_session_soon()

    async def _refresh_names(self, *, fresh: bool) -> Names:
        names = await self._fetch_names(fresh)
        if fresh or not self._assets:
            self._account_names.update({held: name for name, held in names.accounts.items()})
            self._assets.update({asset: (asset_text(asset), decimals) for asset, decimals in names.decimals.items()})
        return names

    async def _ensure_index_session(self) -> IndexClient:
        if self._index is None:
            self._index = await connect_index(self._client, max_wait_s=self._index_timeout_s())
            self._has_names = True
        return self._index

    def _index_timeout_s(self) -> float:
        """Return how long to wait for unreachable nodes when the reachable ones have no index."""
        if self._has_names:
            return inf
        if len(self._client.failover_endpoints()) == 1:  # Most likely the one that the user has named.
            return 0
        return inf if self._position.block else _NODE_RETURN_TIMEOUT_S

    async def _on_connection_lost(self) -> None:
        """Mark the stream stale, close its session and pause. Raises ConnectionLost if the client is closed."""
        if self._client.is_closed:
            raise self._client.connection_lost_error()
        if self._index is not None and self.stale is None:
            self._set_staleness(Staleness(self._index.node.name, "unreachable", self._position.height))
        self.close()
        await trio.sleep(_PAUSE_S)

    async def _wait_for_key(self, refusal: P2PLedgerError) -> None:
        """Pause after a refusal of the client's key, which a rotation may be about to replace."""
        if not self._is_key_refused:
            logging.getLogger("p2pledger").warning("events wait for a valid key: %s", refusal.what)
        self._is_key_refused = True
        await self._on_connection_lost()
        self._set_staleness(self.stale or Staleness(self._client.node.name, "unreachable", self._position.height))
        await trio.sleep(_KEY_PAUSE_S)

    async def _ensure_names(self, accounts: Sequence[bytes], assets: Sequence[bytes]) -> None:
        """Fetch the names of those accounts and assets that are unknown."""
        unknown = [account for account in accounts if account not in self._account_names]
        if (unknown and not self._look_up) or not all(map(self._assets.__contains__, assets)):
            await self._refresh_names(fresh=True)
        if unknown and self._look_up:
            self._account_names.update(await self._look_up(unknown))
        for account in unknown:
            self._account_names.setdefault(account, account.hex())

    async def _fetch(self, index: IndexClient, account: bytes, asset: bytes, wait_ms: int) -> EventsAnswer:
        raise NotImplementedError

    async def _events_of(self, account: bytes, block: BlockEntries, answer: EventsAnswer) -> list[EventT]:
        raise NotImplementedError


class Events(Stream[Event]):
    """The stream of ``Ledger.events``: an account's movements and status changes."""

    async def _fetch(self, index: IndexClient, account: bytes, asset: bytes, wait_ms: int) -> EventsAnswer:
        return await index.explained_events(account, self._position, asset=asset, wait_ms=wait_ms)

    async def _events_of(self, account: bytes, block: BlockEntries, answer: EventsAnswer) -> list[Event]:
        await self._ensure_names(*accounts_and_assets_of(block))
        return events_of(account, block, answer.height, self._account_names.__getitem__, self._assets.__getitem__)


def events_of(
    account: bytes,
    block: BlockEntries,
    newest: int,
    called: Callable[[bytes], str],
    asset_of: Callable[[bytes], tuple[str, int]],
) -> list[Event]:
    """Return an account's events in one block. ``newest`` is the height of the index.

    ``called`` returns the name of an account, and ``asset_of`` the name and decimals of an asset.
    """
    ids = dict(block.ids)
    named = f"{block.height}-{block.block[:8].hex()}"
    events: list[Event] = []
    for place, number, kind, *fields in block.entries:
        common = block.height, block.time_ms, ids.get(number), f"{named}-{place}", newest - block.height
        entry = read_entry(ENTRY_KINDS[kind], fields[:MOVEMENT_FIELD_COUNT])
        if isinstance(entry, DealingEntry):
            what = entry.kind.name.lower()
            events.append(Changed(*common, what, entry.identifier, entry.reference, entry.before, entry.after))
        else:
            why = (
                read_entry(CauseEntry, fields[MOVEMENT_FIELD_COUNT:])
                if len(fields) > MOVEMENT_FIELD_COUNT
                else CauseEntry()
            )
            events.append(_to_movement_event(account, entry, why, common, called, *asset_of(entry.asset)))
    return events


def _to_movement_event(
    account: bytes,
    entry: MovementEntry,
    why: CauseEntry,
    common: tuple[int, int, bytes | None, str, int],
    account_name: Callable[[bytes], str],
    asset: str,
    decimals: int,
) -> Moved:
    nothing = amount_of(0, decimals)
    amount = amount_of(entry.amount, decimals)
    came = amount if entry.target == account else nothing
    went = amount if entry.source == account else nothing
    change = EXACT.subtract(came, went)
    is_plain = entry.source_bucket == entry.target_bucket == 0
    free = change
    if not is_plain:
        free = EXACT.subtract(nothing if entry.target_bucket else came, nothing if entry.source_bucket else went)
    return Moved(
        *common,
        asset,
        amount,
        account_name(entry.source) if entry.source else "",
        _BUCKET_NAMES[entry.source_bucket] if entry.source else "",
        account_name(entry.target) if entry.target else "",
        _BUCKET_NAMES[entry.target_bucket] if entry.target else "",
        change,
        free,
        entry.cause,
        "" if is_plain else (entry.target_reference or entry.source_reference).hex(),
        _operation_name_of(entry.operation),
        why.cause,
        why.own_reference,
        why.detail,
        why.subject.hex(),
        account_name(why.counterparty) if why.counterparty else "",
    )


def accounts_and_assets_of(block: BlockEntries, *, controllers: bool = False) -> tuple[list[bytes], list[bytes]]:
    """Return the accounts and the assets that a block's movements name; optionally also the controllers of locks."""
    accounts, assets, locked = list[bytes](), [], _BUCKET_NAMES.index("locked")
    for entry in (movement for _, _, kind, *movement in block.entries if ENTRY_KINDS[kind] is MovementEntry):
        asset, _, source, source_bucket, source_reference, target, target_bucket, target_reference, *_ = entry
        accounts += source, target, *entry[MOVEMENT_FIELD_COUNT:][-1:]
        if controllers and locked in (source_bucket, target_bucket):
            accounts += source_reference, target_reference
        assets.append(asset)
    return accounts, assets


@cache
def _operation_name_of(code: int) -> str:
    return operation_name(kind) if (kind := operation_with_code(code)) else ""


def read_entry(schema: type[Any], fields: Sequence[Value]) -> Any:
    """Validate the fields of an entry that an index has sent. A later release may have added some."""
    return reader_of(schema)(Fields(tuple(fields), what="entry", count=max(len(fields), len(schema_of(schema)))))


class EventCalls(LedgerBase):
    """The methods of ``Ledger`` for an account's events."""

    def events(self, account: str, *, asset: str = "", after: str | int = "", until: str | int | None = None) -> Events:
        """Iterate over an account's events in order, including future ones. It needs a node with an index.

        ``after`` is the ``cursor`` of the last processed event, a height, ``now``, or "" for the first block. ``until``
        is the last height, ``now``, or None for no end. ``asset`` (``CNY@ICBC``) selects the movements of one asset.
        For ``after``, ``now`` is the time of this call. For ``until``, it is that of the first read.
        """
        return Events(self.client, self._stream_names(account), account, asset, after, until, look_up=self._first_names)
