"""Keeps the values of an application's store in rows, under encoded keys (``primitives/applications/keys.py``).

The state's keys have one width, which leaves 80 bytes for the store. A longer key continues in *child* rows, 48 bytes
in each. So the store is a trie: its keys keep their order, and the row of any key can be computed, and proved.

    row for                     its key
    the first 80 bytes          those bytes
    each further 48 bytes       ff, 31 bytes of the SHA-256 of all earlier bytes, and these 48

A row of the first kind without children holds just the value. Every other row holds a ``_Node``, and exists while it
has a value or a child. No key begins with ff, and no value with c1.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from hashlib import sha256
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.descending import Page
from p2pledger.market.features.applications.rows import StoreRow

HEAD_BYTES: Final = 80
"""A shorter key has one row, with just its value."""
_SEGMENT_BYTES: Final = 48
_CHILD: Final = b"\xff"
_NODE: Final = b"\xc1"
_FIRST_CHILD_KEY: Final = StoreRow.key(_CHILD)


class _Node(NamedTuple):
    """The bytes of a key up to the end of this row, the number of its children, and its value, which may be empty."""

    path: bytes
    children: int
    value: bytes

    def to_row(self) -> StoreRow | None:
        if not (self.children or self.value):
            return None
        if len(self.path) <= HEAD_BYTES and not self.children:
            return StoreRow(self.value)
        return StoreRow(_NODE + self.children.to_bytes(8) + len(self.path).to_bytes(2) + self.path + self.value)


def _node_of(path: bytes, row: StoreRow | None) -> _Node:
    data = b"" if row is None else row.value
    if not data.startswith(_NODE):
        return _Node(path, 0, data)
    end = 11 + int.from_bytes(data[9:11])
    return _Node(data[11:end], int.from_bytes(data[1:9]), data[end:])


def entry_of(row_key: bytes, row: StoreRow | None) -> tuple[bytes, bytes]:
    """Return the key and the value in a row. The value is empty if there is none, and the key may then be partial."""
    path, _, value = _node_of(row_key[1:], row)
    return path, value


def count_child_rows(key: bytes) -> int:
    return max(0, (len(key) - HEAD_BYTES - 1) // _SEGMENT_BYTES + 1)


def _parent_of(path: bytes) -> bytes:
    """Return the bytes in the rows above that of a path."""
    return path[: HEAD_BYTES + (count_child_rows(path) - 1) * _SEGMENT_BYTES] if len(path) > HEAD_BYTES else b""


def _children_of(parent: bytes) -> bytes:
    return _CHILD + sha256(parent).digest()[:31] if parent else b""


def row_key_of(key: bytes) -> bytes:
    """Return the key of the row that has the value of an encoded key."""
    if len(key) <= HEAD_BYTES:
        return StoreRow.key(key)
    return StoreRow.key(_children_of(parent := _parent_of(key)) + key[len(parent) :])


def _read_node(books: Books, path: bytes) -> _Node:
    return _node_of(path, books.row(StoreRow, row_key_of(path)))


def read_value(books: Books, key: bytes) -> bytes:
    """Return the value under a key, or empty bytes."""
    if len(key) >= HEAD_BYTES:
        return _read_node(books, key).value
    row = books.row(StoreRow, StoreRow.key(key))
    return b"" if row is None else row.value


def write_value(books: Books, key: bytes, value: bytes) -> None:
    """Write the value under a key. An empty one deletes it."""
    if len(key) < HEAD_BYTES:
        books.put(StoreRow, StoreRow.key(key), StoreRow(value) if value else None)
        return
    old = _read_node(books, key)
    new = old._replace(value=value)
    while True:
        books.put(StoreRow, row_key_of(new.path), row := new.to_row())
        added = (row is not None) - bool(old.children or old.value)
        if not added or len(new.path) <= HEAD_BYTES:
            return
        old = _read_node(books, _parent_of(new.path))
        new = old._replace(children=old.children + added)


def scan_store(books: Books, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
    """Yield (key, value) in ascending order, for the keys with this prefix above ``after``. A key may be padded."""
    parent = _parent_of(prefix)
    if after is not None and not after.startswith(prefix):
        if after > prefix:
            return iter(())
        after = None
    return _ascend(books, parent, prefix[len(parent) :], after)


def _ascend(books: Books, parent: bytes, prefix: bytes, after: bytes | None) -> Iterator[tuple[bytes, bytes]]:
    """Scan the rows below ``parent``, whose own bytes begin with ``prefix``."""
    end, start = len(parent) + (_SEGMENT_BYTES if parent else HEAD_BYTES), None
    if after is not None and after != parent:
        start = row_key_of(after[:end])
    rows = books.rows(StoreRow, StoreRow.prefix(_children_of(parent), prefix), start)
    if after is not None and len(after) >= end:
        yield from _ascend(books, after[:end], b"", after)
    for row_key, row in rows:
        if not parent and row_key >= _FIRST_CHILD_KEY:
            return
        if not row.value.startswith(_NODE):
            yield row_key[1:], row.value
            continue
        path, children, value = _node_of(b"", row)
        if value:
            yield path, value
        if children:
            yield from _ascend(books, path, b"", None)


def scan_store_descending(
    books: Books, prefix: bytes, before: bytes | None, on_read: Callable[[Page], None]
) -> Iterator[tuple[bytes, bytes]]:
    """Like ``scan_store``, from the greatest key below ``before`` down. ``on_read`` gets each page that it reads."""
    parent = _parent_of(prefix)
    if before is not None and not before.startswith(prefix):
        if before < prefix:
            return iter(())
        before = None
    return _descend(books, parent, prefix[len(parent) :], before, on_read)


def _descend(
    books: Books, parent: bytes, prefix: bytes, before: bytes | None, on_read: Callable[[Page], None]
) -> Iterator[tuple[bytes, bytes]]:
    def descend_from(path: bytes, before: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        yield from _descend(books, path, b"", before, on_read)
        if value := _read_node(books, path).value:  # It may have changed meanwhile.
            yield path, value

    end, start = len(parent) + (_SEGMENT_BYTES if parent else HEAD_BYTES), None if parent else _FIRST_CHILD_KEY
    if before is not None:
        start = row_key_of(before[:end])
        if len(before) > end:
            yield from descend_from(before[:end], before)
    for row_key, row in books.rows_descending(StoreRow, StoreRow.prefix(_children_of(parent), prefix), start, on_read):
        node = _node_of(row_key[1:], row)
        if node.children:
            yield from descend_from(node.path, None)
        else:
            yield node.path, node.value
