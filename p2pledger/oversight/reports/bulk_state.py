"""A past state that fetches many rows at once.

A single read of the index costs more than deriving the rest of a trade's line. There are three ways around it:

- Trades that end in one block are of about the same age, so their records (docs/reference/protocol/trade-record.md)
  share pages. ``fetch`` reads the records, and puts them into a small state of the core, which unpacks them.
- A list of open trades is in the order of their identifiers, as are the rows of their tables. ``read_ahead`` announces
  a batch of the list, and the first read of each table then fetches the whole batch's rows in one pass. A large,
  scattered batch comes from its records instead, which costs one page for each trade and not one in each table.
- Other rows form *groups*, by their table and the first byte of their keys. After every few single reads in a group,
  one more page of it is loaded. So a small or empty group is soon in memory, and a large one wastes a bounded share.

Fetching never changes an answer. Any row that has not been fetched is read from the index.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache, cached_property
from typing import Final

from p2pledger import core
from p2pledger.core import trade_records
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, LastTradeNumber, has_records, stored_table
from p2pledger.market.features.settlement.rows import InstructionRow, leg_key
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.index.layer import BEHIND_ALL
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.indexes import IndexPage
from p2pledger.primitives.codec import encode_trusted

_POINTERS: Final = stored_table(Table.INSTRUCTIONS)
_RECORDS: Final = stored_table(Table.LEGS)
_POINTER_HEAD: Final = encode_trusted((0, 1))[:2]
"""A pointer is ``[0, number]``. A loose row has many more fields."""
_INSTRUCTIONS: Final = int(Table.INSTRUCTIONS)
_LEGS: Final = int(Table.LEGS)
_AFFIRMATIONS: Final = int(Table.AFFIRMATIONS)
_TRADE_TABLES: Final = frozenset(TRADE_TABLES)
_NAMING_TABLES: Final = frozenset({Table.OWNERS, Table.PARTIES})
_MIN_BATCH: Final = 8
_MIN_UNPACKED: Final = 512
"""A smaller batch is not read from its records, since that needs a search for the first block with a record."""
_MIN_SPACING: Final = 32
"""Nor is a batch with more than one in this many trades. Its rows share the pages of their tables."""
_MAX_ANNOUNCED: Final = 65_536
"""With this many announced instructions, of up to about 2 KB each, the next batch replaces them."""
_READS_PER_PAGE: Final = 12
_READS_PER_INDEX_PAGES: Final = 1_024
"""The rows of the views' indexes have so many old versions that loading a page of them costs this many seeks."""
_BYTES_PER_READ: Final = 3_072
"""A single read costs about as much as loading this many bytes. So pages of large rows are loaded more rarely."""
_GROUP_PAGE_ROWS: Final = 512
_MAX_GROUPED_BYTES: Final = 32 * 2**20
_END: Final = 2 * BEHIND_ALL
"""It sorts after every key, and after the end of every prefix's range."""
type _RowsByPrefix = dict[bytes, dict[bytes, bytes]]


def fetch_pointers(index: IndexReader, identifiers: Collection[bytes], height: int) -> dict[bytes, bytes]:
    """Return the pointers to the records of these instructions. Loose and absent instructions are left out."""
    stored = index.rows_at(_POINTERS, identifiers, height)
    return {identifier: row for identifier, row in stored.items() if row.startswith(_POINTER_HEAD)}


def _by_prefix(prefixes: Sequence[bytes], rows: Iterable[tuple[bytes, bytes]]) -> _RowsByPrefix:
    grouped: _RowsByPrefix = {prefix: {} for prefix in prefixes}
    for key, row in rows:
        grouped[key[: len(prefixes[0])]][key] = row
    return grouped


class _Group:
    """The first rows of a group, in key order. All keys below ``end`` are known."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}
        self.keys: list[bytes] = []
        self.end = b""
        self.single_reads = 0
        """Those since the last page was loaded, which had ``page_bytes``."""
        self.page_bytes = 0

    def scan(self, prefix: bytes, after: bytes | None, limit: int) -> list[tuple[bytes, bytes]]:
        first = bisect_left(self.keys, prefix if after is None else max(prefix, after + b"\0"))
        end = min(first + limit, bisect_left(self.keys, prefix + BEHIND_ALL))
        return [(key, self.rows[key]) for key in self.keys[first:end]]


class _Batch:
    """Sorted prefixes of one length, and their instructions by prefix. Other tables' rows are by identifier."""

    def __init__(self, prefixes: Sequence[bytes]) -> None:
        self.prefixes = prefixes
        self.rows: dict[int, _RowsByPrefix] = {}
        self.packed: dict[int, _RowsByPrefix] = {}
        """The legs and affirmations of the instructions that were read from their records."""


class BulkState:
    """The state after the block at a height, for one thread."""

    def __init__(self, index: IndexReader, height: int) -> None:
        self._index, self._height, self._past = index, height, index.at(height)
        self._records = _empty_state()
        self._rows: defaultdict[int, dict[bytes, bytes | None]] = defaultdict(dict)
        """By table, the rows that have been fetched by key, and None for the keys that are known to have none."""
        self._batches: dict[bytes, _Batch] = {}
        """The batch of each announced prefix."""
        self._prefix_sizes: tuple[int, ...] = ()
        self._groups: defaultdict[tuple[int, bytes], _Group] = defaultdict(_Group)
        self._grouped_bytes = 0

    def fetch(self, pointers: Mapping[bytes, bytes]) -> None:
        """Fetch the records and the ``Pieces`` of instructions. A pointer may be that of another height, and wrong."""
        if not pointers:
            return
        branch = self._records.branch()
        self._put_records(branch, pointers)
        self._records = records = branch.commit()
        instructions, legs = self._rows[_INSTRUCTIONS], self._rows[_LEGS]
        for identifier, pointer in pointers.items():
            # The core returns the pointer itself if the record lacks the instruction.
            if (row := records.get(_INSTRUCTIONS, identifier)) != pointer:
                instructions[identifier], own = row, records.scan(_LEGS, identifier)
                legs.update(own)
                legs[leg_key(identifier, len(own))] = None  # A reader of legs stops at the first gap.
        pieces = [*map(Pieces.key, pointers)]
        self._rows[Pieces.table] |= dict.fromkeys(pieces) | self._index.rows_at(Pieces.table, pieces, self._height)

    def read_ahead(self, table: int, prefixes: Sequence[bytes]) -> None:
        """Announce the rows that begin with these prefixes, which are sorted and have one length.

        Only instructions, and the owners and parties of whole accounts, are worth it.
        """
        if table == _INSTRUCTIONS:
            if len(self._batches) >= _MAX_ANNOUNCED:
                self._batches = {}
            self._announce(prefixes)
        elif table in _NAMING_TABLES and len(prefixes) >= _MIN_BATCH and len(prefixes[0]) == KEY_WIDTHS[table]:
            self._rows[table] |= dict.fromkeys(prefixes) | self._index.rows_at(table, prefixes, self._height)

    def _announce(self, prefixes: Iterable[bytes]) -> None:
        if len(new := [each for each in prefixes if each not in self._batches]) >= _MIN_BATCH:
            self._batches |= dict.fromkeys(new, _Batch(new))
            self._prefix_sizes = tuple({*self._prefix_sizes, len(new[0])})

    def get(self, table: int, key: bytes) -> bytes | None:
        if key in (fetched := self._rows[table]):
            return fetched[key]
        if table in _TRADE_TABLES:
            rows = self._announced_rows(table, key)
            return self._state_of(key).get(table, key) if rows is None else rows.get(key)
        group = self._groups[table, key[:1]]
        if key < group.end:
            return group.rows.get(key)
        self._count_read(group, table, key[:1])
        return self._past.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        if table in _TRADE_TABLES:
            if (rows := self._announced_rows(table, prefix)) is None:
                return self._state_of(prefix).scan(table, prefix, after, limit)
            return [each for each in rows.items() if each[0].startswith(prefix) and each[0] > (after or b"")][:limit]
        group = self._groups[table, prefix[:1]]
        if group.end:
            page = group.scan(prefix, after, limit)
            if len(page) == limit or prefix + BEHIND_ALL <= group.end:
                return page
        self._count_read(group, table, prefix[:1])
        return self._past.scan(table, prefix, after, limit)

    def _state_of(self, prefix: bytes) -> Readable:
        return self._records if prefix[:32] in self._rows[_INSTRUCTIONS] else self._past

    def _announced_rows(self, table: int, start: bytes) -> Mapping[bytes, bytes] | None:
        """Return a table's rows, in order, under the announced prefix of ``start``; None if there is no such prefix."""
        for size in self._prefix_sizes:
            if (batch := self._batches.get(prefix := start[:size])) is not None:
                if table not in batch.rows:
                    self._fetch_batch(batch, table)
                return batch.rows[table].get(prefix if table == _INSTRUCTIONS else start[:32])
        return None

    def _fetch_batch(self, batch: _Batch, table: int) -> None:
        if _INSTRUCTIONS not in batch.rows:
            self._fetch_instructions(batch)
        if table != _INSTRUCTIONS:  # With whole identifiers, the index's filters spare most pages.
            packed = batch.packed.get(table, {})
            others = [key for rows in batch.rows[_INSTRUCTIONS].values() for key in rows if key not in packed]
            batch.rows[table] = packed | _by_prefix(others, self._index.rows_beginning(table, others, self._height))

    def _fetch_instructions(self, batch: _Batch) -> None:
        if self._is_scattered(batch.prefixes) and self._last_unpacked_height is not None:
            found = self._unpack_batch(batch, self._last_unpacked_height)
        else:
            found = self._index.rows_beginning(_INSTRUCTIONS, batch.prefixes, self._height)
        batch.rows[_INSTRUCTIONS] = _by_prefix(batch.prefixes, found)
        decoded = (InstructionRow.decode(row) for _, row in found)  # Most readers of a pair need its other half too.
        self._announce(sorted({each.pair for each in decoded if each.pair and each.is_principal}))

    def _is_scattered(self, prefixes: Sequence[bytes]) -> bool:
        """Return whether these are many instructions with many others between them. Identifiers are uniform."""
        if len(prefixes) < _MIN_UNPACKED:
            return False
        newest = Books(self).row(LastTradeNumber, LastTradeNumber.key())
        first, last = (int.from_bytes(each[:4].ljust(4, b"\0")) / 2**32 for each in (prefixes[0], prefixes[-1]))
        return newest is not None and newest.number * (last - first) >= _MIN_SPACING * len(prefixes)

    def _unpack_batch(self, batch: _Batch, last_unpacked_height: int) -> list[tuple[bytes, bytes]]:
        """Return a batch's instructions in order, and keep the legs and affirmations that their records have."""
        index, height = self._index, self._height
        stored = dict(index.rows_beginning(_POINTERS, batch.prefixes, height))
        earlier = [key for key, _ in index.rows_beginning(_INSTRUCTIONS, batch.prefixes, last_unpacked_height)]
        pointers = {key: row for key, row in stored.items() if row.startswith(_POINTER_HEAD)}
        found = index.rows_at(_INSTRUCTIONS, {*stored, *earlier} - pointers.keys(), height)
        with _empty_state().branch() as branch:
            self._put_records(branch, pointers)
            found |= {key: row for key in pointers if (row := branch.get(_INSTRUCTIONS, key))}
            for table in _LEGS, _AFFIRMATIONS:
                batch.packed[table] = {key: dict(branch.scan(table, key)) for key in pointers}
        return sorted(found.items())

    @cached_property
    def _last_unpacked_height(self) -> int | None:
        """The last height without records; None unless the index has it and all pointers and loose rows since.

        The index's table of stored rows lacks the loose rows that have not changed since then.
        """
        index, first = self._index, max(self._index.base, self._index.postings_from)
        if first > self._height or has_records(index.at(first)) or not has_records(self._past):
            return None
        return bisect_left(range(self._height), True, first, key=lambda height: has_records(index.at(height))) - 1

    def _put_records(self, branch: core.Branch, pointers: Mapping[bytes, bytes]) -> None:
        record_keys = {trade_records.record_key(core.decode_value(each)[1]) for each in pointers.values()}
        for key, record in self._index.rows_at(_RECORDS, record_keys, self._height).items():
            branch.put(_RECORDS, key, record)
        for identifier, pointer in pointers.items():
            branch.put(_POINTERS, identifier, pointer)

    def _count_read(self, group: _Group, table: int, prefix: bytes) -> None:
        group.single_reads += 1
        is_view_index = table == IndexPage.table and prefix == IndexPage.prefix()
        min_reads = _READS_PER_INDEX_PAGES if is_view_index else _READS_PER_PAGE
        if group.single_reads < max(min_reads, group.page_bytes // _BYTES_PER_READ):
            return
        if self._grouped_bytes > _MAX_GROUPED_BYTES:
            return
        page = self._past.scan(table, prefix, group.keys[-1] if group.keys else None, _GROUP_PAGE_ROWS)
        group.rows.update(page)
        group.keys += [key for key, _ in page]
        group.end = page[-1][0] + b"\0" if len(page) == _GROUP_PAGE_ROWS else _END
        group.single_reads, group.page_bytes = 0, sum([len(key) + len(row) for key, row in page])
        self._grouped_bytes += group.page_bytes


@cache
def _empty_state() -> core.Version:
    return core.empty_state(KEY_WIDTHS)
