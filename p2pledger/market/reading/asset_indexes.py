"""Indexes of open business by asset, by which a reorganisation finds the rows that must follow it.

They are ordinary indexes (``indexes.py``), and so describe the state after the previous block. A reorganisation runs
in the middle of a block, so it also reads the rows that this block has changed so far. Rows come in key order, as in
a scan, so a cursor stays valid when the index takes over from a scan after an upgrade.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from hashlib import sha256
from heapq import merge
from itertools import groupby
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.books import Books, Row
from p2pledger.market.reading.indexes import Index, key_parts
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.names import AssetKind

ANY_ASSET: Final = bytes(16)
"""The subject under which a row with unknown assets is listed. Every reorganisation reads such rows."""
_PAGE: Final = 256


@lru_cache(maxsize=4_096)
def asset_subject(asset: bytes) -> bytes:
    """Return an asset's index subject. It is hashed, since names often begin alike and entries keep only a prefix."""
    return sha256(asset).digest()


def by_asset[RowT: Row](
    number: int,
    row: type[RowT],
    assets: Callable[[Books, bytes, RowT], Iterable[bytes]],
    width: int = 6,
    *,
    prefix: bytes = b"",
    followed: type[Row] | None = None,
) -> Index[RowT]:
    """Return an index by asset, through which a reorganisation finds the open rows of a kind that it must adjust.

    ``assets`` names a row's assets, and none for a finished row. The rules of ``Index.subjects`` apply to it.
    ``followed`` is the kind of row to adjust, if that is not ``row``: its keys begin with those of ``row``, and its
    rows change only together with these.
    """

    def subjects(books: Books, key: bytes, found: RowT) -> Iterable[bytes]:
        return map(asset_subject, assets(books, key, found))

    return Index(number, row, subjects, width, (), prefix, Gate.OPEN_BUSINESS_FOLLOWS, followed or row)


def without_money(books: Books, *assets: bytes) -> Iterator[bytes]:
    """Yield the given assets except money, since money is never reorganised.

    Pass only assets that exist. An unknown asset is yielded too, but could later be defined as money.
    """
    return (each for each in assets if (row := books.asset(each)) is None or row.kind is not AssetKind.MONEY)


def _changed_parts(index: Index[Any], parent: core.Version, present: core.Version, start: bytes) -> Iterator[bytes]:
    table, prefix = index.row.table, index.row_prefix
    after = (prefix + start).ljust(table.key_width, b"\0")
    while page := present.changes(parent, table, after, _PAGE):
        for after, _, stored in page:
            if not after.startswith(prefix):
                return
            if stored is not None:
                yield after[len(prefix) :][: index.width]


def rows_in_asset(
    index: Index[Any], parent: core.Version, present: core.Version, asset: bytes, after: bytes
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the encoded rows of ``present`` that may be open business in an asset, in key order after a key.

    ``parent`` is the state before this block, in which the index must be complete.
    """
    assert index.followed is not None, "not an index by asset"
    start = after[len(index.row_prefix) :][: index.width]
    listed = (key_parts(parent, index, asset_subject(each), start) for each in (asset, ANY_ASSET))
    for part, _ in groupby(merge(*listed, _changed_parts(index, parent, present, start))):
        yield from queries.rows(present, index.followed.table, index.row_prefix + part, after or None)
