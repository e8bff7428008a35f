"""Reads a channel's entries from any node, and releases only those that the validators have certified.

A node sends entries with the proof of the channel's row, under a header that a quorum has finalised. The feed hashes
the entries onto its own running hash. If the result and the count are those of the row, then no entry is forged,
refused, missing or out of order. A backlog waits in a temporary file until it reaches the row.

So a faulty node can only withhold. The feed leaves a node that fails, is silent or is not current, and ``monitor_lag``
makes it leave one that keeps it behind another node. A refusal has no proof, so it counts only if no node serves the
feed, and about a third of them or more refuse.
"""

from __future__ import annotations

import time
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from math import inf
from tempfile import SpooledTemporaryFile
from typing import Final, NoReturn

import trio

from p2pledger import core
from p2pledger.client.api.client import Client
from p2pledger.client.light.client import LightClient
from p2pledger.client.replica.entries import Cursor, EntriesPruned, Entry, ReplicaStopped
from p2pledger.client.replica.state import DIGEST_TAG
from p2pledger.engine.ledger.finality import decode_header
from p2pledger.engine.network.freshness import MAX_AGE_MS
from p2pledger.engine.rpc.connection import Endpoint, TimedOut
from p2pledger.engine.rpc.queries import decode_reply, request_error
from p2pledger.engine.rpc.read_ahead import fetch_together, next_window
from p2pledger.engine.rpc.staleness import is_stale_allowed
from p2pledger.market.features.channels.rows import ChannelRow, hash_after
from p2pledger.market.proofs.holding_proof import proved_row
from p2pledger.primitives.chain.messages import MarkedAnswer
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.market.channels import MAX_NAME_BYTES
from p2pledger.primitives.responses.queries import LogAnswer

REQUEST_TIMEOUT_S: Final = 4.0
"""The first time limit for a node. It is longer than a node waits for entries, and doubles if no node meets it."""
MAX_LAG_S: Final = MAX_AGE_MS / 1_000 + 1
"""How long a current node may lag behind the feed.

After that it is taken to have rolled back, as after a cluster's restore.
"""
_MAX_TIMEOUT_DOUBLINGS: Final = 5
_PAUSE_S: Final = 0.02
_MAX_ATTEMPTS: Final = 10
_PAGE_SIZE: Final = 256
_NO_HEIGHT: Final = 2**62
"""A height beyond every block, which requests the proof without entries."""
_SPOOL_MEMORY_BYTES: Final = 4 * 1_048_576
"""The size up to which the backlog stays in memory. A larger backlog goes to a temporary file."""
_REFUSAL_CODES: Final = ("entries_pruned", "other_history", "unknown_channel", "not_entitled")


@dataclass(frozen=True, slots=True)
class Page:
    """Verified entries, each with the cursor after it. ``is_last``: there are no further ones up to ``height``."""

    entries: list[tuple[Entry, Cursor]]
    writers: tuple[bytes, ...]
    is_last: bool
    height: int
    end_position: int = 0
    """The position of the last verified entry, which may be on a later page."""


@dataclass(slots=True)
class _Download:
    """An unfinished download of unverified records, up to the certified ``row`` at ``height``.

    The next page begins at ``next_cursor``.
    """

    height: int
    row: ChannelRow
    next_cursor: tuple[int, int]
    position: int
    running_hash: bytes
    pruned_below: int = 0
    has_ended: bool = False


class Feed:
    """The entries after a cursor. It uses a session of its own, with the identity and the nodes of ``client``.

    The first entries reach at least the height that ``client`` has seen, so they include its acknowledged writes. The
    node with the key ``trusted``, if any, need not show certificates.
    """

    def __init__(
        self, client: Client, light: LightClient, owner: bytes, channel: str, cursor: Cursor, trusted: bytes = b""
    ) -> None:
        name = channel.encode(errors="replace")
        if not 1 <= len(name) <= MAX_NAME_BYTES or b"\0" in name:
            raise InvalidInput(
                f"a channel's name must have 1 to {MAX_NAME_BYTES} bytes, none of them zero", code="bad_field"
            )
        self._client, self._light_client, self._channel, self._log_key = client, light, channel, owner + name
        self._trusted_node_key = trusted
        self._cursor, self._next_cursor = cursor, (cursor.height, cursor.skip)
        self._height = cursor.height
        """The height up to which the feed has all entries."""
        self._start_height = client.seen_height
        """The height that the first download must reach; 0 after it."""
        self._channel_row = ChannelRow((), (), 0, cursor.position)
        self._backlog = SpooledTemporaryFile[bytes](_SPOOL_MEMORY_BYTES)
        """The records after the cursor, each after its length. They are verified unless a download is under way."""
        self._download: _Download | None = None
        self._session: tuple[Endpoint, Client] | None = None
        self._is_fetching = False
        self._behind_since = inf
        """The Trio time at which the feed first found a current node lagging behind it; infinite if none has."""
        self.last_fault = ""
        """The reason why the feed left its last node."""
        self.known_count = cursor.position
        """The highest number of entries that any node has proved."""
        self.current_at_s = time.monotonic() - MAX_AGE_MS / 1_000
        """When an up-to-date node last proved the row that the feed reads up to. The feed starts out as stale."""

    async def read(self) -> Page:
        """Return the next entries, or none after about two seconds. It waits for a node without a time limit."""
        if self._cursor.position == self._channel_row.count:
            self._is_fetching = True
            try:
                await self._fetch_from_any()
            finally:
                self._is_fetching = False
        entries = []
        for _ in range(min(_PAGE_SIZE, self._channel_row.count - self._cursor.position)):
            entries.append(self._cursor.decode_next(self._read_record(), self._channel_row.opened_height))
            self._cursor = entries[-1][1]
        row = self._channel_row
        return Page(entries, row.writers, self._cursor.position == row.count, self._height, row.count)

    def peek_digests(self) -> Iterator[Entry]:
        """Yield the replicas' digests that the backlog has after the last page. Their ``position`` is not set."""
        offset, header = self._backlog.tell(), encode(DIGEST_TAG)
        try:
            for _ in range(self._channel_row.count - self._cursor.position):
                record = self._read_record()
                if header in record and (entry := Cursor().decode_next(record, 0)[0]).header == DIGEST_TAG:
                    yield entry
        finally:
            self._backlog.seek(offset)

    def _read_record(self) -> bytes:
        return self._backlog.read(int.from_bytes(self._backlog.read(4)))

    async def read_unverified(self, limit: int) -> list[Entry]:
        """Return the newest entries that the client's node has kept. The running hash cannot vouch for them."""
        place, found = (0, 0), deque[Entry](maxlen=limit)
        answer, _ = await self._request_page(self._client, place, REQUEST_TIMEOUT_S)
        _, row = await self._certified_row(self._client, answer)
        while True:
            if answer.first_height > place[0]:  # Pruning may have left a gap.
                found.clear()
            page = (Cursor().decode_next(record, row.opened_height)[0] for record in answer.entries)
            found.extend(entry for entry in page if entry.height <= row.last_height)
            following = answer.next_height, answer.next_skip
            if following <= place or following[0] > row.last_height:
                return [replace(entry, position=at) for at, entry in enumerate(found, row.count - len(found) + 1)]
            answer, _ = await self._request_page(self._client, place := following, REQUEST_TIMEOUT_S)

    async def monitor_lag(self) -> NoReturn:
        """Ask the other nodes in turn for a certified height, and leave a node that does not reach it in time."""
        turn, max_wait_s = 0, REQUEST_TIMEOUT_S
        await trio.sleep(max_wait_s)
        while True:
            session, heard, turn = self._session, 0, turn + 1
            if session and (others := [place for place in self._endpoints() if place != session[0]]):
                with trio.move_on_after(REQUEST_TIMEOUT_S), suppress(P2PLedgerError):
                    other = await self._client.open_secondary(Client, others[turn % len(others)])
                    try:
                        answer, _ = await self._request_page(other, (_NO_HEIGHT, 0), REQUEST_TIMEOUT_S)
                        heard, row = await self._certified_row(other, answer)
                        self.known_count = max(self.known_count, row.count)
                    finally:
                        other.end_node_session()
            await trio.sleep(max_wait_s)
            if session and session is self._session and self._is_fetching and self._height < heard:
                session[1].end_node_session()
                max_wait_s *= 2  # The backlog may be long, and a faulty node may have spoilt its beginning.
            elif self._height >= heard > 0:
                max_wait_s = REQUEST_TIMEOUT_S

    def close(self) -> None:
        self._disconnect()
        self._backlog.close()

    def _disconnect(self) -> None:
        if self._session is not None:
            self._session[1].end_node_session()
            self._session = None

    def _endpoints(self) -> list[Endpoint]:
        own = self._client.node.node_key
        return sorted(dict.fromkeys(self._client.failover_endpoints()), key=lambda place: place.node_key != own)

    async def _fetch_from_any(self) -> None:
        for attempt in count():
            growth, failures = 2 ** min(attempt, _MAX_TIMEOUT_DOUBLINGS), dict[Endpoint, P2PLedgerError]()
            self._behind_since = inf
            while place := self._next_endpoint(failures):
                try:
                    await self._fetch(
                        await self._ensure_session(place, REQUEST_TIMEOUT_S * growth), REQUEST_TIMEOUT_S * growth
                    )
                    return
                except P2PLedgerError as error:
                    if self._client.is_closed:
                        raise self._client.connection_lost_error() from None
                    self._disconnect()
                    # The feed retries by itself, so the error's hint does not apply.
                    failures[place], self.last_fault = error, str(error).removesuffix(f". {error.hint}")
            refusals = Counter(error.code for error in failures.values() if error.code in _REFUSAL_CODES)
            if refusals.total() > max(0, len(failures) - 1) // 3:
                raise max(failures.values(), key=lambda error: refusals[error.code])
            await trio.sleep(_PAUSE_S * growth)

    def _next_endpoint(self, failures: dict[Endpoint, P2PLedgerError]) -> Endpoint | None:
        if self._session is not None:
            return self._session[0]
        return next((place for place in self._endpoints() if place not in failures), None)

    async def _ensure_session(self, endpoint: Endpoint, timeout_s: float) -> Client:
        if self._session is None:
            with trio.move_on_after(timeout_s):
                self._session = endpoint, await self._client.open_secondary(Client, endpoint)
        if self._session is None:
            raise TimedOut(f"the node at {endpoint.host}:{endpoint.port} does not answer")
        return self._session[1]

    async def _request_page(self, node: Client, place: tuple[int, int], timeout_s: float) -> tuple[LogAnswer, bool]:
        """Return a node's unverified answer, and whether the node is current."""
        seen_height = self._client.seen_height
        with trio.move_on_after(timeout_s):
            for _ in range(_MAX_ATTEMPTS):
                answer = await node.query_connected_node(
                    "log", self._log_key, *place, node.node.node_key != self._trusted_node_key
                )
                if not isinstance(answer, MarkedAnswer):
                    raise request_error("log", answer.code or "malformed", answer.result)
                if not answer.code:
                    return decode_reply(LogAnswer, "log", answer.result), not answer.stale
                if answer.code != "not_ready" and not answer.stale and answer.height >= seen_height:
                    failure = request_error("log", answer.code, answer.result)
                    failure.where = f"channel {self._channel}"
                    raise failure
                await trio.sleep(_PAUSE_S)
        raise TimedOut(f"node {node.node.name} does not answer or is not up to date")

    async def _certified_row(self, node: Client, answer: LogAnswer) -> tuple[int, ChannelRow]:
        """Verify a node's proof, and return the last height for which it holds and the channel's row.

        Raises PeerFault.
        """
        if not answer.headers:
            raise PeerFault("the proof of the channel has no header", code="broken_chain")
        if node.node.node_key == self._trusted_node_key:
            return decode_header(answer.headers[-1]).height, ChannelRow.decode(answer.proof)
        self._light_client.follow_restores(self._client)
        header = await self._light_client.accept_headers(node, answer.headers, answer.finalisation)
        data = proved_row(header.parent_state_root, answer.proof, (ChannelRow.table, ChannelRow.key(self._log_key)))
        if data is None:
            raise PeerFault("the proof does not show the channel", code="bad_proof")
        # A header certifies its parent's state. An empty block adds no entry, and any other block gets a child.
        is_empty = header.batches_root == core.merkle_root([])
        return header.height if is_empty else header.height - 1, ChannelRow.decode(data)

    async def _fetch(self, node: Client, timeout_s: float) -> None:
        """Fill the backlog up to a certified row. After an error, the next node continues the download."""
        is_continued = self._download is not None
        download = self._download = self._download or await self._begin_download(node, timeout_s)
        await self._download_pages(node, download, timeout_s)
        self._download, row = None, download.row
        if (download.position, download.running_hash) == (row.count, row.running_hash):
            self._backlog.seek(0)
            self._channel_row, self._height, self._next_cursor = row, download.height, (download.height + 1, 0)
            self._start_height = 0
            if row.count == self._cursor.position:
                await trio.sleep(_PAUSE_S)  # A node that never waits must not occupy the processor.
        elif is_continued:  # The fault may be that of an earlier node.
            await self._fetch(node, timeout_s)
        else:
            raise self.history_mismatch_error(download.pruned_below if download.position < row.count else 0)

    async def _download_pages(self, node: Client, download: _Download, timeout_s: float) -> None:
        """Fetch the remaining pages. While they span equally many blocks, several are requested at once."""
        window, stride, is_pipelined = 1, 0, True
        while not download.has_ended:
            heights = (download.next_cursor[0] + at * stride for at in range(1, window))
            places = [download.next_cursor, *((height, 0) for height in heights if height <= download.row.last_height)]
            try:
                pages = await fetch_together([partial(self._request_page, node, at, inf) for at in places], timeout_s)
            except P2PLedgerError as error:
                if len(places) == 1 or isinstance(error, TimedOut):
                    raise
                pages = []
            is_pipelined &= len(pages) == len(places)  # A node may refuse further requests while it is busy.
            regular = size_bytes = 0
            for place, (answer, _) in zip(places, pages, strict=False):
                if place == download.next_cursor and not download.has_ended:
                    self._append_to_backlog(download, answer)
                    regular = regular + 1 if download.next_cursor == (place[0] + stride, 0) else 0
                    stride, size_bytes = answer.next_height - place[0], max(size_bytes, sum(map(len, answer.entries)))
            window = next_window(regular, size_bytes) if is_pipelined else 1

    async def _begin_download(self, node: Client, timeout_s: float) -> _Download:
        start_height = min(self._start_height, self._client.seen_height)  # A restore lowers the client's height.
        cursor, place, min_height = self._cursor, self._next_cursor, max(self._height, start_height)
        while True:
            answer, is_current = await self._request_page(node, place, timeout_s)
            height, row = await self._certified_row(node, answer)
            if not is_current:
                self.last_fault = f"node {node.node.name} is not up to date"
            if not is_current and is_stale_allowed():  # Without a quorum, the newest block stays uncertified.
                min_height = self._height
            if not is_current and (row.count <= cursor.position or height < min_height):
                raise P2PLedgerError(self.last_fault, code="stale")
            if height >= min_height:
                break
            self.last_fault = f"node {node.node.name} has not reached height {min_height:,}"
            self._behind_since = min(self._behind_since, trio.current_time())
            if trio.current_time() - self._behind_since > MAX_LAG_S:
                if height < start_height:
                    raise P2PLedgerError(self.last_fault, code="stale")
                place, min_height = (cursor.height, cursor.skip), start_height  # The hash shows undone entries.
                self.known_count = row.count
            await trio.sleep(_PAUSE_S)
        if cursor.opened_height not in (0, row.opened_height):
            raise self.history_mismatch_error()
        self.known_count = max(self.known_count, row.count)
        if is_current:
            self.current_at_s = time.monotonic()
        self._backlog.seek(0)
        self._backlog.truncate()
        download = _Download(height, row, place, cursor.position, cursor.running_hash)
        self._append_to_backlog(download, answer)
        return download

    def _append_to_backlog(self, download: _Download, answer: LogAnswer) -> None:
        row, following = download.row, (answer.next_height, answer.next_skip)
        if answer.first_height > max(download.next_cursor[0], row.opened_height):
            download.pruned_below = answer.first_height
        for record in answer.entries[: max(0, row.count - download.position)]:
            download.position += 1
            download.running_hash = hash_after(download.running_hash, record)
            self._backlog.write(len(record).to_bytes(4) + record)
        has_more = (
            download.position < row.count and download.next_cursor < following and following[0] <= row.last_height
        )
        download.next_cursor, download.has_ended = following, not has_more

    def history_mismatch_error(self, first_height: int = 0) -> ReplicaStopped:
        where, position = f"channel {self._channel}", self._cursor.position
        if first_height:
            return EntriesPruned(
                f"entries after position {position:,} have been pruned",
                where=where,
                why=f"the node keeps the blocks from height {first_height:,} on",
                hint="Pass the export of a running replica as start_from, or connect to a node that keeps all blocks. "
                "A snapshot of another version needs migrations",
            )
        return ReplicaStopped(
            f"the ledger's entries do not continue the replica's state at position {position:,}",
            where=where,
            why="the channel was closed and opened again, or the network went back to an earlier state",
            hint="Start with an empty directory",
            code="other_history",
        )
