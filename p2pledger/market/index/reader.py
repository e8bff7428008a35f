"""Reads a node's index (``store.py``) from any process while it is being written.

The data of a height never changes, so reads about one height are consistent however long they take. Rows and events
come from ``packed_layer.py``, or from ``legacy_layer.py`` for the heights that an earlier release has written.
"""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing
from heapq import merge
from itertools import chain, groupby, islice, repeat
from operator import itemgetter
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.server.loop.resources import cache_kib
from p2pledger.engine.storage.errors import DamagedStore, StorageFailed
from p2pledger.market.history.packed import MAX_IN_BLOCK, PLACE_BYTES, RECENT
from p2pledger.market.index.layer import BEHIND_ALL, Layer, Listed
from p2pledger.market.index.legacy_layer import ADDED_TABLES, LegacyLayer
from p2pledger.market.index.packed_layer import PackedLayer
from p2pledger.market.index.queries import Queries, translate_errors
from p2pledger.market.index.runs import NEWEST
from p2pledger.primitives.codec import Value, decode_trusted
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.history import VIEW_INDEX_KINDS, VIEW_INDEX_TABLE, BlockEntries, OutcomeLine
from p2pledger.primitives.responses.storage import Pruned

INDEX_FILE: Final = "index.db"
INDEX_FORMAT: Final = 6
_READABLE_FORMATS: Final = (2, 5, INDEX_FORMAT)
"""The index formats that this release can read. A file of any other format is rebuilt."""
APPLICATION_ID: Final = int.from_bytes(b"p2li", "big")
RECENT_MARK: Final = b"\xff"
"""The key of a marker record, written at each height for which the views' index rows are stored.

Those rows are large and change often. The key space ``RECENT`` therefore keeps them only for the last block of each
write, and only for a while. At other heights, views scan their tables instead.
"""
CACHE_KIB: Final = 32_768
_FORGOTTEN: Final = (Reason.EXPIRED, Reason.TOO_FAR_AHEAD, Reason.DUPLICATE, Reason.BLOCK_FULL)
"""The refusal codes after which the same transaction may still have another outcome in another block."""
_LISTS: Final = "SELECT data FROM runs CROSS JOIN places USING (run) WHERE list = ? >> (16 - bits)"
_SUBJECTS_FROM: Final = """
SELECT value FROM meta WHERE name = 'subjects_from'
    AND (SELECT value FROM meta WHERE name = 'subjects_until') = (SELECT max(height) FROM blocks)
"""
_EVERYBODY: Final = bytes(32)


class IndexReader:
    """The index file, open for reading by one thread at a time.

    If the index is rebuilt, the next read of ``height`` switches to the new file.
    """

    def __init__(self, folder: Path, network_id: bytes) -> None:
        """Open the index. Raises StorageFailed ``no_index`` if the folder has no readable index of this network."""
        self.path = folder / INDEX_FILE
        self._network_id = network_id
        self._reading = threading.RLock()
        """A lock that is held while reading, so that the file is not replaced meanwhile."""
        self._open_to_read()

    def close(self) -> None:
        self._reader.close()

    def _open_to_read(self) -> None:
        why = "it is not there" if not self.path.exists() else unfit(self.path, self._network_id)
        if why:
            raise StorageFailed(
                f"there is no index in {self.path.parent}",
                why=why,
                hint="Start the node with an index. If it has only just started with one, wait a moment",
                code="no_index",
            )
        with translate_errors(self.path):
            self._file = self.path.stat().st_ino
            self._reader = sqlite3.connect(
                f"{self.path.resolve().as_uri()}?mode=ro", uri=True, isolation_level=None, check_same_thread=False
            )
            self._reader.execute(f"PRAGMA cache_size = -{cache_kib(CACHE_KIB)}")
            [self._format] = self._reader.execute("PRAGMA user_version").fetchone()
            for table in ADDED_TABLES if self._format == 2 else ():
                self._reader.execute(f"CREATE TEMP TABLE {table}")
        queries = Queries(self._reader, self.path, self._reading)
        self._rows, self._require_state, self._base = queries.rows, queries.require_state, queries.base
        self._layers: list[tuple[Layer, int]]
        """The storage layers, each with the last height that it has."""
        if self._format != INDEX_FORMAT:
            self._layers = [(LegacyLayer(queries, has_causes=self._format != 2), NEWEST)]
        else:
            migrated = self._rows("SELECT value FROM meta WHERE name = 'migrated'")
            self._layers = [*((LegacyLayer(queries), last) for (last,) in migrated), (PackedLayer(queries), NEWEST)]

    def _follow(self) -> None:
        """Reopen the index file if it has been rebuilt or migrated since it was opened."""
        with self._reading:
            is_migrated = self._format != INDEX_FORMAT and self._rows("PRAGMA user_version") != [(self._format,)]
            if is_migrated or not self.path.exists() or self.path.stat().st_ino != self._file:
                # The old file stays open until there is a new one: else that one could get its inode, and go unnoticed.
                old = self._reader
                self._open_to_read()
                old.close()

    def _layer_at(self, height: int) -> Layer:
        layers = self._layers
        return layers[height > layers[0][1]][0]

    def _between(self, first: int, last: int) -> Iterator[tuple[Layer, int, int]]:
        """Yield (layer, first height, last height) for each storage layer's part of a range of heights."""
        for layer, end in self._layers:
            if first <= min(last, end):
                yield layer, first, min(last, end)
            first = max(first, end + 1)

    @property
    def height(self) -> int:
        """The height of the newest block in the index; -1 if it is empty."""
        self._follow()
        [(newest,)] = self._rows("SELECT coalesce(max(height), -1) FROM blocks")
        return int(newest)

    @property
    def base(self) -> int:
        """The height of the index's oldest state: 0, or later after a snapshot or pruning. Events begin after it."""
        return self._base()

    @property
    def is_pruned(self) -> bool:
        """Whether the index has been pruned, as opposed to having started from a snapshot or the genesis."""
        return bool(self._rows("SELECT 1 FROM meta WHERE name = 'pruned'"))

    @property
    def explained_height(self) -> int | None:
        """The height up to which a migration has added business causes; None if none is under way or needed."""
        if self._format == 2:
            return self.base
        found = self._rows("SELECT value FROM meta WHERE name = 'explained'")
        return max(self.base, int(found[0][0])) if found else None

    def has_causes(self, first: int, last: int) -> bool:
        """Return whether the business causes of these blocks' movements are final, with no migration pending."""
        explained = self.explained_height
        return explained is None or last <= explained or first >= self.marked_from

    @property
    def marked_from(self) -> int:
        """The first height for which the index has headers, table roots and search keys. Format 2 stored none."""
        [(first,)] = self._rows("SELECT min(height) FROM headers")
        return self.height + 1 if first is None else int(first)

    @property
    def subjects_from(self) -> int:
        """The first height that has the postings of ``history/subjects.py`` and the lists of ``unsettled.py``.

        Earlier releases write neither. So it is above every height while one of them has written the newest block.
        """
        found = self._rows(_SUBJECTS_FROM)
        return found[0][0] if found else NEWEST

    @property
    def postings_from(self) -> int:
        """The first height for which ``posted`` finds the events of accounts. The legacy layer has those before it."""
        return 0 if isinstance(self._layers[0][0], PackedLayer) else min(self._layers[0][1] + 1, NEWEST)

    @property
    def block(self) -> bytes:
        """The identifier of the newest block in the index; b"" if it has none."""
        return self.block_at(self.height) or b""

    def time_at(self, height: int) -> int | None:
        """Return the time of the block at a height, in ms since 1970; None if the index lacks the block."""
        found = self._rows("SELECT time_ms FROM blocks WHERE height = ?", height)
        return found[0][0] if found else None

    def height_at(self, time_ms: int) -> int:
        """Return the height of the newest block at or before a time; ``base`` - 1 if all blocks are later."""
        high, low = self.height + 1, self.base
        while low < high:  # Times ascend with the heights.
            middle = (low + high) // 2
            if (self.time_at(middle) or 0) <= time_ms:
                low = middle + 1
            else:
                high = middle
        return low - 1

    def block_at(self, height: int) -> bytes | None:
        """Return the identifier of the block at a height; None if the index lacks the block."""
        found = self._rows("SELECT id FROM blocks WHERE height = ?", height)
        return found[0][0] if found else None

    def header(self, height: int) -> tuple[bytes, bytes] | None:
        """Return a block's encoded header and its finality certificate; None if the index has no header for it.

        The certificate is empty unless a proof of retired records needs it.
        """
        found = self._rows("SELECT header, certificate FROM headers WHERE height = ?", height)
        return (found[0][0], found[0][1]) if found else None

    def retirement(self, height: int) -> bytes:
        """Return the proof and the keys of the rows that a block retired, encoded; empty if it retired none."""
        found = self._rows("SELECT retirement FROM headers WHERE height = ?", height)
        self._require_state(height)
        return found[0][0] if found else b""

    def receipts(self, height: int) -> tuple[bytes, bytes, dict[int, str]]:
        """Return a block's transaction identifiers (32 bytes each), receipts (4 bytes each) and refusing rules."""
        found = self._rows("SELECT ids, codes, rules FROM blocks WHERE height = ?", height)
        self._require_state(height - 1)
        ids, codes, rules = found[0] if found else (b"", b"", b"")
        return ids, codes, dict(decode_trusted(rules, what="rules of the index")) if rules else {}

    def entries(
        self, account: bytes, height: int, skip: int, limit: int, *, explained: bool = False
    ) -> Iterator[BlockEntries]:
        """Yield an account's entries from a height on, after the first ``skip`` entries of that block.

        There are at most ``limit``, in order, including those that concern everybody. If ``explained``, each movement
        ends with the fields of a ``CauseEntry``.
        """
        newest, found = self._rows("SELECT coalesce(max(height), -1) FROM blocks")[0][0], []
        streams = (
            layer.entries(each, first, last, explained=explained)
            for each in (account, _EVERYBODY)
            for layer, first, last in self._between(max(height, self.base), newest)
        )
        for at, group in groupby(merge(*streams, key=itemgetter(0)), itemgetter(0)):
            passed, parts = skip if at == height else 0, list(group)
            wanted = slice(passed, passed + limit)
            if parts[1:]:
                entries = sorted(chain(*(part.read(slice(None)) for part in parts)), key=itemgetter(0))[wanted]
            else:
                entries = list(parts[0].read(wanted))
            if entries:
                found.append((at, [(place, *entry) for place, entry in enumerate(entries, passed + 1)]))
            if (limit := limit - len(entries)) <= 0:
                break
        yield from self._in_blocks(found, height, skip)

    def entry_heights(self, account: bytes, first: int) -> Iterator[int]:
        """Yield the height of each of an account's own entries from a height on, without decoding them."""
        for layer, *heights in self._between(max(first, self.base), self.height):
            for listed in layer.entries(account, *heights, explained=False):
                yield from repeat(listed.height, listed.size)

    def executions(self, stream: bytes, height: int, skip: int, limit: int) -> Iterator[BlockEntries]:
        """Yield up to ``limit`` entries of a stream from a height on, after the first ``skip`` of that block."""
        start = max((height, skip), (self.base, 0))
        numbered = (
            (at, (place, *entry))
            for layer, _, _ in self._between(height, NEWEST)
            for at, last, entries in layer.chunks_after(stream, *start)
            for place, entry in enumerate(entries, last - len(entries) + 1)
            if at > height or place > skip
        )
        found = [(at, [entry for _, entry in some]) for at, some in groupby(islice(numbered, limit), itemgetter(0))]
        yield from self._in_blocks(found, height, skip)

    def streamed_at(self, prefix: bytes, height: int) -> list[Any]:
        """Return a block's entries in all streams with a prefix."""
        found = self._layer_at(height).streamed_at(prefix, height)
        self._require_state(height - 1)
        return found

    def streamed_before(self, stream: bytes, height: int, place: int) -> Iterator[tuple[int, int, Sequence[Any]]]:
        """Yield (height, time, entries) of a stream before a position, the newest chunk first.

        The entries of a chunk are in order, and each starts with its position. The iteration ends at the index's first
        block.
        """
        base = self.base
        for layer, _, _ in reversed(list(self._between(base, height))):
            for at, last, entries in layer.chunks_before(stream, height, place, base):
                if (time_ms := self.time_at(at)) is None:
                    return
                numbered = [(number, *entry) for number, entry in enumerate(entries, last - len(entries) + 1)]
                if some := numbered if at < height else [each for each in numbered if each[0] < place]:
                    yield at, time_ms, some

    def stream_sizes(self, prefix: bytes, first: int, last: int) -> list[tuple[bytes, int, int]]:
        """Return (stream, number of entries, height of the last) of the streams with a prefix, between two heights."""
        found: dict[bytes, tuple[bytes, int, int]] = {}
        for layer, *heights in self._between(max(first, self.base), last):
            for stream, size, height in layer.stream_sizes(prefix, *heights):
                found[stream] = stream, size + (found[stream][1] if stream in found else 0), height
        return sorted(found.values())

    def _in_blocks(self, found: list[tuple[int, list[Any]]], height: int, skip: int) -> list[BlockEntries]:
        """Convert the entries after a cursor to ``BlockEntries``. Raises Pruned if any may be missing."""
        try:
            return [self._in_block(*each) for each in found]
        finally:
            self._require_state(height if skip >= MAX_IN_BLOCK else height - 1)

    def _in_block(self, height: int, entries: Sequence[tuple[Any, ...]]) -> BlockEntries:
        [(block, time_ms, ids)] = self._rows("SELECT id, time_ms, ids FROM blocks WHERE height = ?", height)
        numbers = sorted({entry[1] for entry in entries} - {0})
        named = tuple([(number, ids[32 * (number - 1) : 32 * number]) for number in numbers])
        return BlockEntries(height, block, time_ms, tuple(entries), named)

    def marks(self, prefix: bytes) -> list[tuple[bytes, int, int]]:
        """Return the sorted (search key, height, number) entries whose key begins with ``prefix``, of 2 to 8 bytes.

        The result also includes transactions whose identifiers have that prefix, so the caller must check each match.
        """
        # Gathered marks first: those that join a run meanwhile are found twice, and not missed.
        lists = self._rows("SELECT data FROM gathered") + self._rows(_LISTS, first_bits(prefix))
        listed, base = b"".join([data for (data,) in lists]), self.base
        places = {
            (listed[at : at + 8], *divmod(int.from_bytes(listed[at + 8 : at + 16], "big"), MAX_IN_BLOCK))
            for at in _found(listed, prefix)
        }
        return sorted(place for place in places if place[1] > base)

    def outcomes(self, ids: Sequence[bytes]) -> list[OutcomeLine | None]:
        """Return the outcome of each transaction, or None if no block has it.

        If a transaction is in several blocks, the successful outcome counts, or else the last one that was executed.
        """
        with self._reading:
            places = self._places(set(ids))
            found = []
            for identifier in ids:
                lines = [self._outcome(identifier, *place) for place in places[identifier]]
                found.append(max([line for line in lines if line], key=_weight, default=None))
            return found

    def transactions_beginning(self, start: bytes) -> list[tuple[bytes, int]]:
        """Return (identifier, height) of the transactions whose identifiers begin with 2 or more bytes."""
        found: dict[bytes, int] = {}
        with self._reading:
            [(listed,)] = self._rows("SELECT coalesce(max(height), 0) FROM runs")
            blocks = self._rows("SELECT height, ids FROM blocks WHERE height > ?", listed)
            for _, height, index in self.marks(start[:8]):
                sql = "SELECT height, substr(ids, ?, 32) FROM blocks WHERE height = ?"
                blocks += self._rows(sql, 32 * index + 1, height)
        for height, ids in blocks:
            found |= {ids[at : at + 32]: height for at in range(0, len(ids or b""), 32) if ids.startswith(start, at)}
        return sorted(found.items())

    def _places(self, ids: set[bytes]) -> dict[bytes, set[tuple[int, int]]]:
        """Return the (height, index) candidates for these transaction identifiers."""
        # First of all: what becomes a run meanwhile is found twice, and not missed.
        [(listed,)] = self._rows("SELECT coalesce(max(height), 0) FROM runs")
        gathered = self._rows("SELECT height, ids FROM blocks WHERE height > ?", listed)
        found = {}
        for identifier in sorted(ids):  # Neighbours are on one page.
            listed = b"".join([data for (data,) in self._rows(_LISTS, first_bits(identifier))])
            found[identifier] = {
                divmod(int.from_bytes(listed[at + 8 : at + 16], "big"), MAX_IN_BLOCK)
                for at in _found(listed, identifier[:8])
            }
        for height, block in gathered:
            for at in range(0, len(block), 32):
                if (identifier := block[at : at + 32]) in ids:
                    found[identifier].add((height, at // 32))
        return found

    def _outcome(self, identifier: bytes, height: int, index: int) -> OutcomeLine | None:
        sql = "SELECT time_ms, substr(ids, ?, 32), substr(codes, ?, 4), rules FROM blocks WHERE height = ?"
        found = self._rows(sql, 32 * index + 1, 4 * index + 1, height)
        if not found or found[0][1] != identifier:
            return None  # Its block is pruned, or only its first bytes are the same.
        [(time_ms, _, codes, rules)] = found
        rule = dict(decode_trusted(rules, what="rules of the index")).get(index, "")
        code, operation = int.from_bytes(codes[:2], "big"), int.from_bytes(codes[2:], "big")
        return OutcomeLine(height, time_ms, code, operation, rule)

    def row(self, table: int, key: bytes, height: int) -> bytes | None:
        """Return a key's row in the state after the block at ``height``; None if it did not exist."""
        found = self._layer_at(height).row(table, key, height)
        self._require_state(height)
        return found[1] if found else None

    def rows_at(self, table: int, keys: Collection[bytes], height: int) -> dict[bytes, bytes]:
        """Like ``row`` for many keys, and several times faster. Keys without a row are left out."""
        found = self._layer_at(height).rows_at(table, sorted(keys), height)
        self._require_state(height)
        return {key: row for key, row in found.items() if row is not None}

    def rows_beginning(self, table: int, prefixes: Sequence[bytes], height: int) -> list[tuple[bytes, bytes]]:
        """Return (key, row) of the keys that begin with any of these sorted prefixes of one length, in key order."""
        found = self._layer_at(height).rows_beginning(table, prefixes, height)
        self._require_state(height)
        return sorted((key, row) for key, row in found.items() if row is not None)

    def rows(
        self, table: int, height: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        """Return up to ``limit`` (key, row) with a prefix and beyond ``after``, in key order, as of a height."""
        start = prefix if after is None or after < prefix else after + b"\0"
        found = self._layer_at(height).rows(table, height, start, prefix + BEHIND_ALL, limit)
        self._require_state(height)
        return found

    def pages(self, table: int, height: int, prefix: bytes = b"") -> Iterator[list[tuple[bytes, bytes]]]:
        """Yield a table's (key, row) pairs with a key prefix as of a height, in pages of varying length."""
        yield from self._layer_at(height).pages(table, height, prefix)
        self._require_state(height)

    def versions(self, table: int, keys: set[bytes]) -> dict[bytes, list[tuple[int, bytes | None]]]:
        """Return, by key, all (height, row) versions that the index has, oldest first.

        It suits many keys whose rows rarely change.
        """
        found: dict[bytes, list[tuple[int, bytes | None]]] = {}
        ordered = sorted(keys)
        stored = [version for layer, _ in self._layers for version in layer.versions(table, ordered)]
        for key, height, value in sorted(stored, key=itemgetter(1)):
            if key in keys and (key not in found or found[key][-1][0] < height):  # Else it is a copy.
                found.setdefault(key, []).append((height, value))
        return found

    def rows_between(
        self, table: int, first: int, last: int, prefix: bytes = b""
    ) -> Iterator[tuple[int, bytes, bytes | None]]:
        """Yield (height, key, row) for all changes to keys with a prefix between two heights, by height and key."""
        return self._of_period(first, last, lambda layer, *heights: layer.changes(table, *heights, prefix))

    @property
    def last_without_share_marks(self) -> int:
        """The last height that release 0.4.0 or earlier has indexed, without the search key ``ENDED_SHARE``."""
        found = self._rows("SELECT value FROM meta WHERE name = 'unmarked_shares'")
        return min(found[0][0], self.height) if found else self.height

    def deletions(self, table: int, first: int, last: int) -> Iterator[tuple[int, bytes, bytes | None]]:
        """Yield the changes of ``rows_between`` that delete a row."""
        return self._of_period(first, last, lambda layer, *at: layer.changes(table, *at, b"", only_deletions=True))

    def deleted(self, table: int, last: int) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield (height, key, row) for each row of a table that was deleted in the indexed blocks up to ``last``.

        The height is the last one at which the row existed.
        """
        for height, key, _ in self.deletions(table, self.base + 1, last):
            if (row := self.row(table, key, height - 1)) is not None:
                yield height - 1, key, row

    def entries_between(
        self, first: int, last: int, accounts: Collection[bytes] | None = None, *, explained: bool = False
    ) -> Iterator[tuple[int, bytes, Sequence[Value]]]:
        """Yield (height, account, entries) between two heights, by height and account, for the given accounts or for
        all.
        """
        return self._of_period(
            first, last, lambda layer, *heights: layer.entries_between(*heights, accounts, explained=explained)
        )

    def status_events(self, first: int, last: int) -> Iterator[tuple[int, Sequence[Any]]]:
        """Yield (height, entry) for each change of a record's status, by height. An entry may come repeatedly."""
        return self._of_period(first, last, lambda layer, *heights: layer.status_events(*heights))

    def posted(self, keys: Collection[bytes], first: int, last: int, *, newest_first: bool = False) -> Iterator[Listed]:
        """Yield the entries under any of these keys of POSTINGS, block by block, each entry once.

        The cost follows the blocks that have any. ``first`` must be at least ``postings_from``.
        """
        return self._of_period(first, last, lambda _, low, high: self._packed.posted(keys, low, high, newest_first))

    def postings(self, key: bytes, first: int, last: int) -> Iterator[tuple[int, bytes]]:
        """Yield (height, value) of the records under a key of POSTINGS, for the heights that ``posted`` takes."""
        return self._of_period(first, last, lambda _, low, high: self._packed.postings(key, low, high))

    def keys_naming(self, table: int, first: int, last: int, names: Sequence[bytes]) -> set[bytes]:
        """Return the keys of at least those rows that contain one of these byte strings at any of these heights.

        It searches the stored pages without decoding them. ``first`` must be at least ``postings_from`` - 1.
        """
        found = self._packed.keys_naming(table, first, last, names)
        self._require_state(first)
        return found

    def changes_of(self, table: int, prefixes: Collection[bytes], first: int, last: int) -> set[tuple[int, bytes]]:
        """Return (height, key) of the changes between two heights to the rows with these keys or 32-byte prefixes.

        ``first`` must be at least ``postings_from``.
        """
        found = self._packed.changes_of(table, sorted(prefixes), first, last)
        self._require_state(first - 1)
        return found

    @property
    def _packed(self) -> PackedLayer:
        layer = self._layers[-1][0]
        assert isinstance(layer, PackedLayer), "the index has not been migrated"
        return layer

    def _of_period[T](self, first: int, last: int, read: Callable[[Layer, int, int], Iterator[T]]) -> Iterator[T]:
        """Read a range of heights from the layers.

        Raises Pruned at once, or at the end if pruning has overtaken the read.
        """

        def items() -> Iterator[T]:
            for each in self._between(first, last):
                yield from read(*each)
            self._require_state(first - 1)

        self._require_state(first - 1)
        return items()

    def has_recent(self, height: int) -> bool:
        """Return whether the index has the rows of the views' indexes for a height."""
        return self._layer_at(height).row(RECENT, RECENT_MARK, height) == (height, b"")

    def at(self, height: int) -> PastState:
        """Return the state after the block at a height.

        It lacks the table REPLAY and the identifiers of retired records, which the index does not store.
        """
        return PastState(self, height)


def unfit(path: Path, network_id: bytes) -> str:
    """Return why an existing file is unusable; empty if it is usable or absent.

    Raises StorageFailed if a full disk prevents the check, since the file may be intact.
    """
    if not path.exists():
        return ""
    try:
        with translate_errors(path), closing(sqlite3.connect(f"{path.resolve().as_uri()}?mode=rw", uri=True)) as probe:
            [application_id] = probe.execute("PRAGMA application_id").fetchone()
            [version] = probe.execute("PRAGMA user_version").fetchone()
            if application_id != APPLICATION_ID or version not in _READABLE_FORMATS:
                return f"it has format {version}, and {INDEX_FORMAT} is known here"
            row = probe.execute("SELECT value FROM meta WHERE name = 'network_id'").fetchone()
            if row is None or row[0] != network_id:
                return "it belongs to another network"
            return ""
    except DamagedStore as error:
        return f"it is damaged ({error.why})"


def _weight(line: OutcomeLine) -> tuple[bool, bool, int]:
    return line.code == Reason.OK, line.code not in _FORGOTTEN, line.height


def first_bits(identifier: bytes) -> int:
    """Return an identifier's first 16 bits, which select its look-up list in the index."""
    return int.from_bytes(identifier[:2], "big")


def _found(listed: bytes, begins: bytes) -> Iterator[int]:
    """Yield the offsets of the entries whose identifiers have this prefix."""
    at = listed.find(begins)
    while at >= 0:
        if at % PLACE_BYTES == 0:
            yield at
        at = listed.find(begins, at + 1)


class PastState:
    """The rows after a past block, with the interface of a state, so that views read it like the newest one."""

    def __init__(self, index: IndexReader, height: int) -> None:
        self._index = index
        self.height = height
        self._has_recent: bool | None = None

    def get(self, table: int, key: bytes) -> bytes | None:
        """Return a key's row; None if it did not exist at this height."""
        if table == VIEW_INDEX_TABLE and key[0] in VIEW_INDEX_KINDS:
            return self._recent(lambda: self._index.row(RECENT, key, self.height))
        return self._index.row(table, key, self.height)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        """Return up to ``limit`` (key, row) with a prefix and beyond ``after``, in key order."""
        if table == VIEW_INDEX_TABLE and prefix and prefix[0] in VIEW_INDEX_KINDS:
            return self._recent(lambda: self._index.rows(RECENT, self.height, prefix, after, limit)) or []
        return self._index.rows(table, self.height, prefix, after, limit)

    def _recent[T](self, read: Callable[[], T]) -> T | None:
        """Run a read of the views' index rows, or return None if they are not stored for this height.

        Raises Pruned if they were deleted during the read.
        """
        if self._has_recent is None:
            self._has_recent = self._index.has_recent(self.height)
        if not self._has_recent:
            return None
        found = read()
        if not self._index.has_recent(self.height):
            raise Pruned(f"the look-up table of height {self.height}", self.height + 1)
        return found
