"""A block's history as packed records (``_reference/records.py``), which the index stores without reading them.

    space       key                          value
    0 to 63     that of a row of this table  the row after the block
    ROOTS       a table                      its root
    RECENT      that of a view's index row   the row
    SUBTREES    a table and a first byte     the hash of these rows (``subtrees.py``)
    POSTINGS    an account, a stream or a    the offsets of its events in the journal, 4 bytes each
                subject (``subjects.py``)
    JOURNAL     the height, and a number     this piece of the journal
    UNSETTLED   a list and an instruction    nothing; the index derives it (``market/index/unsettled.py``)
    94 to 96    that of a stored row         a pointer, record or loose row of trades, for proofs (``stored_table``)

The *journal* has each event of the block once, however many accounts or streams it concerns: its size in 4 bytes, and
an array of the entry and, for a movement, the business causes of its source and, if that is another account, of its
target.

The fields of a ``History`` are views of these records. They are decoded only if somebody reads them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from operator import itemgetter
from struct import Struct, unpack
from typing import Any, Final

from p2pledger import core
from p2pledger.primitives.codec import Value, decode_trusted, encode_trusted
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.history import (
    ENTRY_KINDS,
    VIEW_INDEX_KINDS,
    VIEW_INDEX_TABLE,
    DealingEntry,
    History,
    RowVersion,
)

ROOTS, RECENT, SUBTREES, POSTINGS, JOURNAL, UNSETTLED = range(64, 70)
OF_ACCOUNT: Final = b"\0"
OF_STREAM: Final = b"\1"
OF_SECURITY: Final = b"\2"
NAMED: Final = b"\3"
MENTIONED: Final = b"\4"
"""The bytes that prefix the kinds of key in the key space POSTINGS."""
PIECE_BYTES: Final = 1_024
PIECE_KEY: Final = Struct(">QI")
MAX_IN_BLOCK: Final = 1 << 24
"""The upper bound on a transaction's or a search key's number within a block.

The index stores a position as the height times this constant, plus that number.
"""
PLACE_BYTES: Final = 16
"""The size in bytes of a search entry: 8 of an identifier or search key, and 8 of its position."""
_ITEM_BYTES: Final = 128
_MOVEMENT: Final = 0
STATUS_EVENT: Final = ENTRY_KINDS.index(DealingEntry)
_STATUS_HEAD: Final = encode_trusted(((0,) * 7,))[:2]
"""The first bytes of a status event: the heads of its two arrays. No other entry has seven fields."""
_EVENT_HEAD: Final = Struct(">I2s")
_SOURCE: Final = 4


@dataclass(frozen=True, slots=True)
class Packed:
    """A block's history as packed records.

    ``parts`` has the records of each key space except ROOTS and JOURNAL. ``places`` has the search keys with their
    positions. ``has_subjects`` is false without the postings of ``subjects.py``, as in the feed of release 0.7.0.
    """

    height: int
    parts: Mapping[int, bytes]
    journal: bytes = b""
    places: bytes = b""
    has_subjects: bool = False

    def streams(self) -> list[bytes]:
        """Return the accounts and the streams that have entries."""
        return [key[1:] for key, _, _ in core.read_records(self.parts.get(POSTINGS, b"")) if key < OF_SECURITY]

    def items(self) -> int:
        """Estimate the memory used: an item per record and per mark. Long rows and events count by size."""
        records = sum(max(core.count_records(part), len(part) // _ITEM_BYTES) for part in self.parts.values())
        return records + len(self.places) // PLACE_BYTES + len(self.journal) // _ITEM_BYTES

    def pieces(self) -> bytes:
        """Return the block's event journal, cut into packed records of at most ``PIECE_BYTES`` each."""
        height, journal = self.height, self.journal
        return b"".join(
            [
                core.pack_record(PIECE_KEY.pack(height, at // PIECE_BYTES), height, journal[at : at + PIECE_BYTES])
                for at in range(0, len(journal), PIECE_BYTES)
            ]
        )


class Journal:
    """Builds a block's event journal, by appending events to those that the compiled core has already encoded."""

    def __init__(self, events: bytes = b"", postings: bytes = b"") -> None:
        self._events, self._postings, self._size = [events], [postings], len(events)

    def add(self, event: Value, keys: Iterable[bytes], number: int = 0, sequence: int = 0) -> None:
        """Add an event under these keys. A key's events sort by ``number``, ``sequence``, and order of addition."""
        data = encode_trusted(event)
        self._postings += [core.POSTING.pack(key, len(key), number, sequence, self._size) for key in keys]
        self._events += len(data).to_bytes(4, "big"), data
        self._size += 4 + len(data)

    def add_streams(self, streams: Mapping[bytes, Sequence[Value]]) -> None:
        for stream, entries in streams.items():
            for entry in entries:
                self.add((entry,), [OF_STREAM + stream])

    def packed(self, height: int, parts: Mapping[int, bytes], places: bytes) -> Packed:
        postings = {POSTINGS: core.posting_records(b"".join(self._postings), height)} if self._size else {}
        ordered = b"".join([some for _, some in core.sort_places(places, 0)])
        return Packed(height, {**parts, **postings}, b"".join(self._events), ordered)


def offsets_in(postings: bytes) -> tuple[int, ...]:
    return unpack(f">{len(postings) // 4}I", postings)


def event_at(journal: bytes, at: int) -> bytes:
    """Return the encoded event at an offset."""
    return journal[at + 4 : at + 4 + int.from_bytes(journal[at : at + 4], "big")]


def decode_events(events: Sequence[bytes]) -> Sequence[Any]:
    decoded: Any = decode_trusted(
        b"".join([b"\xdd", len(events).to_bytes(4, "big"), *events]), what="entries of the index"
    )
    return decoded  # type: ignore[no-any-return]


def status_events_in(journal: bytes) -> list[Any]:
    """Return the ``DealingEntry`` entries of a block's journal, without decoding its other events."""
    found, at, end, read_head = [], 0, len(journal), _EVENT_HEAD.unpack_from
    while at < end:
        size, head = read_head(journal, at)
        at += 4 + size
        if head == _STATUS_HEAD:
            found.append(journal[at - size : at])
    return [entry for (entry,) in decode_events(found)]


def cause_in(event: Sequence[Any], account: bytes) -> Any:
    """Return the stored business cause of a movement for one of its accounts."""
    return "" if len(event) == 1 else event[1 if event[0][_SOURCE] == account else -1]


def places_of(marks: Iterable[tuple[bytes, int]], height: int) -> bytes:
    first = height * MAX_IN_BLOCK
    return b"".join([mark + (first + number).to_bytes(8, "big") for mark, number in marks])


# --- from and to the fields of a History ------------------------------------------------------------------------------


def views_of(packed: Packed) -> dict[str, Any]:
    """Return the keyword arguments for a ``History`` whose fields decode these packed records on demand."""
    return {
        "entries": _Dict(packed, _entries),
        "causes": _Dict(packed, _causes),
        "executions": _Dict(packed, partial(_entries, kind=OF_STREAM)),
        "rows": _List(packed, _rows),
        "marks": _List(packed, _marks),
        "subtrees": _List(packed, _subtrees),
    }


def packed_of(history: History) -> Packed:
    """Return the packed records behind a history's fields. Pack the fields if they are not backed by records."""
    fields = history.entries, history.causes, history.executions, history.rows, history.marks, history.subtrees
    packed: Packed | None = getattr(history.rows, "packed", None)
    if packed and packed.height == history.height and all(getattr(each, "packed", None) is packed for each in fields):
        return packed
    height, journal = history.height, Journal()
    entries: Any
    for account, entries in history.entries.items():
        causes = iter(history.causes.get(account, ()))
        for entry in entries:
            cause = next(causes, "") if entry[1] == _MOVEMENT else ""
            journal.add((entry, cause) if cause else (entry,), [OF_ACCOUNT + account], entry[0])
    journal.add_streams(history.executions)
    spaces: defaultdict[int, list[bytes]] = defaultdict(list)
    for table, key, row in sorted(
        [*history.rows, *((SUBTREES, *each) for each in history.subtrees)], key=itemgetter(1)
    ):
        is_recent = table == VIEW_INDEX_TABLE and key[0] in VIEW_INDEX_KINDS
        spaces[RECENT if is_recent else int(table)].append(core.pack_record(key, height, row))
    parts = {space: b"".join(records) for space, records in spaces.items()}
    return journal.packed(height, parts, places_of(history.marks, height))


class _List[T](Sequence[T]):
    def __init__(self, packed: Packed, decode: Callable[[Packed], list[T]]) -> None:
        self.packed, self._decode = packed, decode

    @cached_property
    def _items(self) -> list[T]:
        return self._decode(self.packed)

    def __getitem__(self, at: Any) -> Any:
        return self._items[at]

    def __len__(self) -> int:
        return len(self._items)

    def __eq__(self, other: object) -> bool:
        return self._items == other

    __hash__ = None  # type: ignore[assignment]


class _Dict(Mapping[bytes, list[Value]]):
    def __init__(self, packed: Packed, decode: Callable[[Packed], dict[bytes, list[Value]]]) -> None:
        self.packed, self._decode = packed, decode

    @cached_property
    def _items(self) -> dict[bytes, list[Value]]:
        return self._decode(self.packed)

    def __getitem__(self, key: bytes) -> list[Value]:
        return self._items[key]

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)


def _events(packed: Packed, kind: bytes) -> Iterator[tuple[bytes, Sequence[Any]]]:
    for key, _, postings in core.read_records(packed.parts.get(POSTINGS, b"")):
        if key.startswith(kind):
            yield key[1:], decode_events([event_at(packed.journal, at) for at in offsets_in(postings or b"")])


def _entries(packed: Packed, kind: bytes = OF_ACCOUNT) -> dict[bytes, list[Value]]:
    return {name: [event[0] for event in events] for name, events in _events(packed, kind)}


def _causes(packed: Packed) -> dict[bytes, list[Value]]:
    return {
        account: causes
        for account, events in _events(packed, OF_ACCOUNT)
        if (causes := [cause_in(event, account) for event in events if event[0][1] == _MOVEMENT])
    }


def _rows(packed: Packed) -> list[RowVersion]:
    tables = ((VIEW_INDEX_TABLE if space == RECENT else space, part) for space, part in packed.parts.items())
    return sorted(
        (table, key, row) for table, part in tables if table < ROOTS for key, _, row in core.read_records(part)
    )


def _marks(packed: Packed) -> list[tuple[bytes, int]]:
    return [(mark, position % MAX_IN_BLOCK) for mark, position in Struct(">8sQ").iter_unpack(packed.places)]


def _subtrees(packed: Packed) -> list[tuple[bytes, bytes]]:
    return [(key, hashed or b"") for key, _, hashed in core.read_records(packed.parts.get(SUBTREES, b""))]
