"""Packed records, in which the index keeps its history (``market/index/runs.py``).

All numbers are big-endian, except a page's distances.

    record    size of the key (1 byte); size of the value plus 1, or 0 for a deletion (4); key; height (8); value
    records   follow each other without gaps, sorted by key and height
    posting   a key padded to 67 bytes, its size (1), two numbers that order its postings (4 each), an offset (4)
    filter    a Bloom filter on the first 32 bytes of keys, with 4 bits in one word of 8 bytes for each
    page      the size of its records (4), then sequences as in the block format of LZ4: a token with the number of
              literals and the length of a match, the literals, and the match's distance. The last has no match.

Malformed bytes raise ValueError.
"""

from collections.abc import Iterator, Sequence
from hashlib import sha256
from heapq import merge
from itertools import groupby, islice, takewhile
from operator import itemgetter
from struct import Struct, unpack
from typing import Any, Final

from p2pledger._reference.scan import Columns
from p2pledger._reference.state import Version
from p2pledger._reference.trade_records import STORED
from p2pledger._reference.trade_rows import TRADE_TABLES

type Record = tuple[bytes, int, bytes | None]
"""A key, a height, and a value or None for a deletion."""

ALL_VERSIONS, NEWEST_VERSIONS, CURRENT_ROWS = range(3)
POSTING: Final = Struct(">67sBIII")
_HEAD: Final = Struct(">BI")
_PAGE_RECORDS: Final = 49_152
_MULTIPLIER: Final = 0x9E3779B97F4A7C15


def pack_record(key: bytes, height: int, value: bytes | None) -> bytes:
    """Encode one record. Both cores use this function."""
    if value is None:
        return _HEAD.pack(len(key), 0) + key + height.to_bytes(8, "big")
    return b"".join((_HEAD.pack(len(key), len(value) + 1), key, height.to_bytes(8, "big"), value))


def _records(data: bytes) -> Iterator[tuple[Record, int]]:
    """Yield each record with its end."""
    at = 0
    while at < len(data):
        key_size, stored = _HEAD.unpack(data[at : at + 5].ljust(5, b"\0"))
        value_at = at + 5 + key_size + 8
        if (end := value_at + max(0, stored - 1)) > len(data):
            raise ValueError("the records are malformed")
        height = int.from_bytes(data[value_at - 8 : value_at], "big")
        yield (data[at + 5 : value_at - 8], height, data[value_at:end] if stored else None), end
        at = end


def read_records(records: bytes) -> list[Record]:
    return [record for record, _ in _records(records)]


def count_records(records: bytes) -> int:
    return len(read_records(records))


def changed_records(before: Version, after: Version, table: int, height: int, skipped: bytes) -> bytes:
    """Return the rows in which a table differs, except those whose keys begin with one of the ``skipped`` bytes."""
    changes = after.changes(before, table, None, 2**31 - 1)
    return b"".join([pack_record(key, height, row) for key, _, row in changes if key[0] not in skipped])


def subtree_records(state: Version, table: int, height: int, records: bytes) -> bytes:
    """Return one record per first key byte, with the hash of the table's rows that begin with that byte.

    It covers the first bytes of the keys in ``records``, or all 256 if that is empty. A result's key is the table and
    the byte. The hash of no rows is zeros.
    """
    firsts = sorted({key[0] for key, _, _ in read_records(records) if key}) if records else range(256)
    return b"".join([pack_record(bytes((table, first)), height, _subtree(state, table, first)) for first in firsts])


def _subtree(state: Version, table: int, first: int) -> bytes:
    for key, value in state.scan(table + STORED * (table in TRADE_TABLES), bytes([first]), None, 1):
        hashed = sha256(bytes((2, table)) + key + value).digest()
        for bit, sibling in state.prove(table, key).path:
            if bit >= 8:  # The first row is on the left of each fork.
                hashed = sha256(b"\3" + bit.to_bytes(2, "big") + hashed + sibling).digest()
        return hashed
    return bytes(32)


def posting_records(postings: bytes, height: int) -> bytes:
    """Return a record for each key, whose value is the offsets of its postings in order."""
    if len(postings) % POSTING.size or any(each[1] > 67 for each in POSTING.iter_unpack(postings)):
        raise ValueError("the records are malformed")
    return b"".join(
        pack_record(key[:size], height, b"".join([each[-1].to_bytes(4, "big") for each in own]))
        for (key, size), own in groupby(sorted(POSTING.iter_unpack(postings)), itemgetter(0, 1))
    )


def merge_records(
    parts: Sequence[bytes], start: bytes, end: bytes, first: int, last: int, versions: int, limit: int
) -> bytes:
    """Return up to ``limit`` records with keys from ``start`` to before ``end``, and heights from first to last.

    ``versions`` selects among those of a key: all, each height once; the newest; or the newest unless it is a deletion.
    """
    selected = [
        (
            record
            for record, _ in takewhile(lambda each: each[0][0] < end or each[0][0] < start, _records(part))
            if record[0] >= start and first <= record[1] <= last
        )
        for part in parts
    ]
    same = itemgetter(0, 1) if versions == ALL_VERSIONS else itemgetter(0)
    newest = ([*group][-1] for _, group in groupby(merge(*selected, key=itemgetter(0, 1)), same))
    kept = (record for record in newest if versions != CURRENT_ROWS or record[2] is not None)
    return b"".join([pack_record(*record) for record in islice(kept, min(limit, 2**62))])


def find_record(records: bytes, key: bytes, height: int) -> tuple[int, bytes | None] | None:
    """Return the height and value of a key's newest version up to a height."""
    earlier = takewhile(lambda each: each[0][:2] <= (key, height), _records(records))
    return next(reversed([record[1:] for record, _ in earlier if record[0] == key]), None)


def split_records(records: bytes, size: int) -> list[tuple[bytes, int, bytes]]:
    """Split packed records into parts of about ``size`` bytes. Return (first key, first height, part) for each.

    A part ends with the record that reaches ``size``.
    """
    parts, start, first = [], 0, None
    for record, end in _records(records):
        first = first or record
        if end - start >= size or end == len(records):
            parts.append((first[0], first[1], records[start:end]))
            start, first = end, None
    return parts


def _filter_bits(key: bytes, size: int) -> tuple[slice, int]:
    if size < 8:
        raise ValueError("a filter has at least 8 bytes")
    hashed = 0
    for word in unpack(">4Q", key[:32].ljust(32, b"\0")):
        hashed = (hashed ^ word) * _MULTIPLIER % 2**64
        hashed ^= hashed >> 32
    hashed = hashed * _MULTIPLIER % 2**64
    at = 8 * ((hashed >> 32) % (size // 8))
    return slice(at, at + 8), sum({1 << (hashed >> shift & 63) for shift in range(8, 32, 6)})


def filter_add(bits: bytearray, records: bytes) -> None:
    """Add the keys of the records to a filter."""
    for key, _, _ in read_records(records):
        word, own = _filter_bits(key, len(bits))
        bits[word] = (int.from_bytes(bits[word], "big") | own).to_bytes(8, "big")


def filter_has(bits: bytes, key: bytes) -> bool:
    """Return False only if no key with the same first 32 bytes was added."""
    word, own = _filter_bits(key, len(bits))
    return int.from_bytes(bits[word], "big") & own == own


def sort_places(places: bytes, bits: int) -> list[tuple[int, bytes]]:
    """Sort 16-byte entries, drop duplicates, and group them by their first ``bits`` bits (0 to 16).

    Return (value of those bits, concatenated entries) for each group.
    """
    if len(places) % 16 or not 0 <= bits <= 16:
        raise ValueError("the records are malformed")
    ordered = sorted({places[at : at + 16] for at in range(0, len(places), 16)})
    lists = groupby(ordered, lambda place: int.from_bytes(place[:2], "big") >> (16 - bits))
    return [(number, b"".join(own)) for number, own in lists]


def compress_pages(records: bytes, limit: int) -> list[tuple[bytes, int, int, bytes]]:
    """Compress records into pages of at most ``limit`` bytes.

    Return (key, height, offset, page) for each page, where the first three describe its first record.

    A page has at most 48 KiB of records. A single record may exceed both limits.
    """
    pages, start = [], 0
    while start < len(records):
        (key, height, _), _ = next(_records(data := records[start:]))
        page = _compressed(data, limit)
        pages.append((key, height, start, page))
        start += int.from_bytes(page[:4], "big")
    return pages


def _compressed(data: bytes, limit: int) -> bytes:
    seen: dict[int, int] = {}
    page, at, anchor, done = bytearray(4), 0, 0, 0
    for _, end in _records(data):
        size_before, anchor_before = len(page), anchor
        if done and end > _PAGE_RECORDS:
            break
        while at + 4 <= end:
            slot = int.from_bytes(data[at : at + 4], "little") * 2654435761 % 2**32 >> 20
            distance, seen[slot], start = at - seen.get(slot, at), at, at
            if not 0 < distance <= 65_535 or data[at - distance : at - distance + 4] != data[at : at + 4]:
                at += 1
                continue
            while start > max(anchor, distance) and data[start - 1] == data[start - 1 - distance]:
                start -= 1
            while at < end and data[at] == data[at - distance]:
                at += 1
            page += _literals(data[anchor:start], at - start - 4)
            page += distance.to_bytes(2, "little") + _rest_of_length(at - start - 4)
            anchor = at
        if done and len(page) + 2 + (end - anchor) + (end - anchor) // 255 > limit:
            del page[size_before:]
            anchor = anchor_before
            break
        done = end
    page[:4] = done.to_bytes(4, "big")
    return bytes(page + _literals(data[anchor:done], 0))


def _literals(literals: bytes, match: int) -> bytes:
    return bytes([min(len(literals), 15) << 4 | min(match, 15)]) + _rest_of_length(len(literals)) + literals


def _rest_of_length(length: int) -> bytes:
    return b"\xff" * ((length - 15) // 255) + bytes([(length - 15) % 255]) if length >= 15 else b""


def expand_page(page: bytes) -> bytes:
    """Return the records of a page."""
    size, at, records = int.from_bytes(page[:4], "big"), 4, bytearray()

    def take(count: int) -> bytes:
        nonlocal at
        if (at := at + count) > len(page):
            raise ValueError("the records are malformed")
        return page[at - count : at]

    def length(in_token: int) -> int:
        total, more = in_token, 255 * (in_token == 15)
        while more == 255:
            total += (more := take(1)[0])
        return total

    while True:
        [token] = take(1)
        records += take(length(token >> 4))
        if at == len(page) and len(records) == size:
            return bytes(records)
        distance, match = int.from_bytes(take(2), "little"), length(token & 15) + 4
        if not 0 < distance <= len(records) <= size - match:
            raise ValueError("the records are malformed")
        records += (records[-distance:][:match] * (match // distance + 1))[:match]


def block_events(
    before: Version,
    after: Version,
    height: int,
    time_ms: int,
    plain: Sequence[tuple[int, Columns, bytes]],
    moved: Sequence[tuple[int, bytes]],
    written: Sequence[tuple[int, bytes]],
    noted: bytes,
    own: Sequence[bytes],
    searched: Sequence[tuple[int, bytes, bytes]],
) -> tuple[bytes, bytes, bytes, list[tuple[int, int, Any]], bytes] | None:
    """Build the events of a block's common operations, or return None to leave that to the caller, as this core does.

    ``plain`` has batches with their receipt codes; ``moved`` and ``written`` have what ``Branch.dealings_moved`` and
    ``dealings_written`` return. Each is led by the number of transactions before it, or by -1 for scheduled tasks.
    ``noted``: sorted identifiers whose movements are left. ``own``: the changes of instructions, legs and affirmations.
    ``searched``: tables whose rows may name instructions, each with its changes and the first bytes of skipped keys.

    The result is the journal, its postings, the marks, and what is left: movements as (position, number of the
    transaction, PlainMovement or reported bytes), and instructions as position and writer, in 4 bytes each.
    """
    return None
