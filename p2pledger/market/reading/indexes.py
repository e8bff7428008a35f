"""Indexes in the state, by which a view finds the rows of one subject without reading those of others.

A feature declares an ``Index``: a kind of row, and a function that names the *subjects* of such a row, usually
accounts. No rule writes to an index. After each block, ``features/indexes/`` applies the function to the rows that
changed, so an entry comes and goes with its row, whoever wrote or retired it.

    entry = subject (first 6 bytes) | key of the row (first ``width`` bytes, after the kind of a ``PartRow``)

Both parts are truncated, because instructions are numerous. An entry therefore only names candidates, and the reader
checks each row. Equal entries are stored as often as they occur.

The sorted entries of an index are packed into pages. A page's key is its upper bound, so one seek finds the page of an
entry. A full page splits, and a sparse one moves its entries into the next.

An index of many rows with scattered subjects rewrites a page for each entry. Two indexes of instructions avoid that:
the entries of trades' records stand in a second set of pages, each after the byte of its record's *generation*. Trades
enter and retire in about the order of their records, so a block changes the pages of one or two generations. A reader
seeks once in each generation that has entries.

``native/market/instruction_indexes.c`` writes the same pages: keep both in sync.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache, lru_cache
from heapq import merge
from itertools import chain, takewhile
from typing import Any, ClassVar, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable, Row, decode_row
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, PartRow, Table
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass

SUBJECT_BYTES: Final = 6
PAGE_BYTES: Final = 576
"""The size of an index page in bytes.

It is small because each change rehashes the page, and a node's history index stores every version of it.
"""
_MAX_SEEKS: Final = 256
"""The number of subjects above which it is cheaper to read a generation whole."""
EVERYBODY: Final = bytes(32)
"""The index subject for rare rows that name no account. Every reader looks these rows up."""
COMPLETE: Final = b"\xff"
"""The cursor value which means that all rows have been indexed."""
ON_REQUEST: Final = {
    Table.CREDIT: Gate.VIEW_INDEXES,
    Table.ORDER_BOOKS: Gate.OPEN_BUSINESS_FOLLOWS,
    Table.LINKS: Gate.OPEN_BUSINESS_FOLLOWS,
}
"""The tables that are indexed only on request, each with the version gate from which that applies.

Their rows change with every trade, but their index subjects rarely do. Comparing them after each block would put Python
on the hot path. A rule therefore calls ``request_indexing`` when it creates or deletes a row, or changes its subjects.
"""
GATES: Final = (Gate.VIEW_INDEXES, Gate.OPEN_BUSINESS_FOLLOWS)
"""The version gates that add indexes. After an upgrade, existing rows are indexed separately for each gate."""


@dataclass(frozen=True, slots=True)
class IndexPage(PartRow):
    """One page of an index's sorted entries: those above the previous page's bound, up to its own.

    The key is the index's number and the page's upper bound, padded with 0xff.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 80

    entries: bytes


@dataclass(frozen=True, slots=True)
class IndexCount(PartRow):
    """The number of rows with one subject in a counting index, keyed by index and subject. Zero is not stored."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 81

    count: int


@dataclass(frozen=True, slots=True)
class IndexProgress(PartRow):
    """The progress of building one gate's indexes, keyed by ``progress_key``.

    The rows up to ``cursor`` (a table's number and a key) are indexed. The indexes are used only once all rows are.
    ``has_failed`` means that an index function had a fault; the indexes are then no longer written or used.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 82

    cursor: bytes
    has_failed: bool = False


@dataclass(frozen=True, slots=True)
class IndexRequest(PartRow):
    """A request to update a table's indexes. The key is the table's number.

    ``height`` is the last block that changed the index subjects of one of its rows.
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 155

    height: int


@dataclass(frozen=True, slots=True)
class Index[RowT: Row]:
    """An index of the rows of one kind. It is part of the state, so a released one never changes.

    ``number``    unique, from 0 to 255
    ``subjects``  names the subjects of a row, of at least 6 bytes each; none to leave the row out. It must not raise.
                  The result may depend on other rows only if these are ``inputs``, change with the row, or never do
    ``width``     the bytes of a key that an entry keeps, at most 72. The default suits keys that begin with a hash.
                  With 0 the index only counts the rows of each subject, which is not truncated then
    ``inputs``    other kinds in the same table, whose rows under the same key ``subjects`` reads
    ``prefix``    the first byte of the keys, if ``row`` is no ``PartRow`` and shares its table
    ``gate``      the gate that adds it, one of ``GATES``
    ``followed``  for an index by asset: the kind of row that followers find by it (``asset_indexes.py``)
    ``generations``  the number of the second set of pages, if the index has one
    """

    number: int
    row: type[RowT]
    subjects: Callable[[Books, bytes, RowT], Iterable[bytes]]
    width: int = 6
    inputs: tuple[type[PartRow], ...] = ()
    prefix: bytes = b""
    gate: Gate = Gate.VIEW_INDEXES
    followed: type[Row] | None = None
    generations: int = 0

    @property
    def row_prefix(self) -> bytes:
        """The bytes with which all keys of the indexed rows begin."""
        return self.row.prefix() if issubclass(self.row, PartRow) else self.prefix

    def entries_of(self, books: Books, key: bytes, row: RowT) -> set[bytes]:
        subjects = self.subjects(books, key, row)
        return {self.entry(subject, key) for subject in subjects} if self.width else set(subjects)

    def entry(self, subject: bytes, key: bytes) -> bytes:
        return subject[:SUBJECT_BYTES] + key[len(self.row_prefix) :][: self.width]


@cache
def by_generation[RowT: Row](index: Index[RowT]) -> Index[RowT]:
    """Return the second set of an index's pages as an index. Its entries begin with their record's generation."""
    return replace(index, number=index.generations, width=index.width + 1, generations=0)


def at_height(height: int) -> bytes:
    """Encode a block height as an index subject."""
    return (height % 256**SUBJECT_BYTES).to_bytes(SUBJECT_BYTES, "big")


@cache
def progress_key(gate: Gate) -> bytes:
    return IndexProgress.key(b"" if gate is Gate.VIEW_INDEXES else bytes((gate.since,)))


@lru_cache(maxsize=4)
def _decoded_progress(stored: bytes) -> IndexProgress:
    """Decode an ``IndexProgress`` row, with a cache: every block reads these rows, and they rarely change."""
    return decode_row(IndexProgress, stored)


def progress_of(books: Books, gate: Gate = Gate.VIEW_INDEXES) -> IndexProgress | None:
    """Return the progress of building the indexes that a version gate adds; None if that has not begun."""
    stored = books.read(IndexProgress.table, progress_key(gate))
    return None if stored is None else _decoded_progress(stored)


def is_complete(books: Books, gate: Gate) -> bool:
    """Return whether the indexes that a version gate adds list all existing rows."""
    progress = progress_of(books, gate)
    return progress is not None and progress.cursor == COMPLETE


def request_indexing(books: Books, block: BlockContext, table: Table) -> None:
    """Request that a table's changes be indexed at the end of this block. The table must be in ``ON_REQUEST``."""
    if block.has(ON_REQUEST[table]):
        books.put(IndexRequest, IndexRequest.key(bytes((table,))), IndexRequest(block.height))


def count_of(books: Books, index: Index[Any], subject: bytes) -> int:
    row = books.row(IndexCount, IndexCount.key(bytes((index.number,)), subject))
    return 0 if row is None else row.count


def _split(index: Index[Any], page: bytes) -> list[bytes]:
    size, entries = SUBJECT_BYTES + index.width, decode_row(IndexPage, page).entries
    return [entries[at : at + size] for at in range(0, len(entries), size)]


def stored_entries(state: Readable, index: Index[Any], start: bytes = b"") -> Iterator[bytes]:
    """Yield the entries of an index's first set of pages from ``start`` on, in order. Pages are read as needed."""
    prefix, limit = IndexPage.prefix(bytes((index.number,))), 1
    after = (prefix + start).ljust(PART_KEY_WIDTH, b"\0")
    while pages := state.scan(IndexPage.table, prefix, after, limit):
        for _, data in pages:
            entries = _split(index, data)
            yield from entries[bisect_left(entries, start) :]
        after, limit = pages[-1][0], min(2 * limit, 64)


def _rests(entries: Iterator[bytes], prefix: bytes) -> Iterator[bytes]:
    return (each[len(prefix) :] for each in takewhile(lambda each: each.startswith(prefix), entries))


def _entries_after(state: Readable, index: Index[Any], prefix: bytes, start: bytes) -> Iterator[bytes]:
    """Yield the rest of each entry with a prefix, from ``start`` on."""
    return _rests(stored_entries(state, index, prefix + start), prefix)


def _live_generations(state: Readable, pages: Index[Any], start: bytes) -> Iterator[tuple[bytes, Iterator[bytes]]]:
    """Yield each generation that has an entry from ``start`` on, with the stored entries from that one on.

    The seek that finds a generation is thus also the first seek in it.
    """
    number = 0
    while number < 256:
        entries = stored_entries(state, pages, bytes((number,)) + start)
        if not (first := next(entries, b"")):
            return
        if first[1:] < start:
            number = first[0]
        else:
            yield first[:1], chain((first,), entries)
            number = first[0] + 1


def listed_parts(state: Readable, index: Index[Any], subjects: Collection[bytes], start: bytes) -> Iterator[bytes]:
    """Yield the truncated row keys that an index lists under any of ``subjects``, from ``start`` on, in order."""
    wanted = {subject[:SUBJECT_BYTES] for subject in subjects}
    streams: list[Iterable[bytes]] = [_entries_after(state, index, subject, start) for subject in wanted]
    if wanted and index.generations:
        pages, (first, *others) = by_generation(index), sorted(wanted)
        for generation, entries in _live_generations(state, pages, first + start):
            if len(wanted) <= _MAX_SEEKS:
                streams.append(_rests(entries, generation + first))
                streams += [_entries_after(state, pages, generation + subject, start) for subject in others]
            else:
                parts = [each[SUBJECT_BYTES:] for each in _rests(entries, generation) if each[:SUBJECT_BYTES] in wanted]
                streams.append(sorted(part for part in parts if part >= start))
    return iter(streams[0]) if len(streams) == 1 else merge(*streams)


def all_parts(state: Readable, index: Index[Any]) -> set[bytes]:
    """Return the truncated row keys that an index lists under any subject."""
    sets = (index, by_generation(index)) if index.generations else (index,)
    return {entry[-index.width :] for pages in sets for entry in stored_entries(state, pages)}


def key_parts(state: Readable, index: Index[Any], subject: bytes, start: bytes) -> Iterator[bytes]:
    """Yield the truncated row keys that an index lists under a subject, from ``start`` on, in order."""
    return listed_parts(state, index, (subject,), start)


def change_entries(branch: core.Branch, index: Index[Any], changes: Mapping[bytes, int]) -> None:
    """Update an index: add ``changes[entry]`` copies of each entry, or remove that many if it is negative.

    Removing a missing entry has no effect.
    """
    books = Books(branch)
    number, waiting = bytes((index.number,)), sorted((entry for entry in changes if changes[entry]), reverse=True)
    if not index.width:
        for subject in waiting:
            count = count_of(books, index, subject) + changes[subject]
            books.put(IndexCount, IndexCount.key(number, subject), IndexCount(count) if count > 0 else None)
        books.post(branch)
        return
    prefix, capacity = IndexPage.prefix(number), PAGE_BYTES // (SUBJECT_BYTES + index.width)

    def key_of(bound: bytes) -> bytes:
        return (prefix + bound).ljust(PART_KEY_WIDTH, b"\xff")

    key, last = b"", key_of(b"")
    entries: list[bytes] = []
    while waiting or entries:
        after = key if entries else (prefix + waiting[-1]).ljust(PART_KEY_WIDTH, b"\0")
        [(key, page)] = branch.scan(IndexPage.table, prefix, after, 1) or [(last, IndexPage(b"").encode())]
        counts = Counter(entries + _split(index, page))
        while waiting and key_of(waiting[-1]) <= key:
            entry = waiting.pop()
            counts[entry] += changes[entry]
        entries = sorted(counts.elements())
        if not entries or (len(entries) < capacity // 4 and key != last):
            books.put(IndexPage, key, None)
            continue
        start, pieces = 0, -(-len(entries) // capacity)
        for piece in range(1, pieces):
            end = len(entries) * piece // pieces
            while end < len(entries) and entries[end] == entries[end - 1]:  # Equal entries share a page.
                end += 1
            if start < end < len(entries):
                books.put(IndexPage, key_of(entries[end - 1]), IndexPage(b"".join(entries[start:end])))
                start = end
        books.put(IndexPage, key, IndexPage(b"".join(entries[start:])))
        entries = []
    books.post(branch)


type IndexesByTable = Mapping[Table, Mapping[bytes, tuple[Index[Any], ...]]]


def by_table(indexes: Iterable[Index[Any]]) -> IndexesByTable:
    """Return indexes by table, and by the prefix of their rows. Both are in ascending order."""
    sources: dict[Table, dict[bytes, tuple[Index[Any], ...]]] = {}
    for index in sorted(indexes, key=lambda index: (index.row.table, index.row_prefix)):
        kinds = sources.setdefault(index.row.table, {})
        kinds[index.row_prefix] = (*kinds.get(index.row_prefix, ()), index)
    return sources
