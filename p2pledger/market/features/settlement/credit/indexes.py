"""The indexes of limits and committed positions by grantor and by asset.

The rows themselves are sorted by the account that has the limit or position, so that look-up needs no index.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.features.settlement.credit.commitments import CommitmentRow
from p2pledger.market.reading.asset_indexes import by_asset, without_money
from p2pledger.market.reading.indexes import Index
from p2pledger.primitives.market.credit import LimitKind

_WIDTH: Final = 54
"""The number of key bytes that an index entry keeps. They cover an account, an asset and the start of the grantor."""


def grantor_of(key: bytes, row: LimitRow | CommitmentRow) -> bytes:
    """Return the grantor of a limit, or the venue of a committed position."""
    return row.grantor if isinstance(row, LimitRow) else key[49:]


def _grantor_if_other(books: Books, key: bytes, row: LimitRow | CommitmentRow) -> set[bytes]:
    return {grantor_of(key, row)} - {key[1:33]}


def _security(books: Books, key: bytes, row: LimitRow | CommitmentRow) -> Iterable[bytes]:
    return without_money(books, key[33:49])


GRANTED: Final[tuple[Index[Any], ...]] = (
    *(Index(25 + kind, LimitRow, _grantor_if_other, _WIDTH, prefix=bytes((kind,))) for kind in sorted(LimitKind)),
    Index(29, CommitmentRow, _grantor_if_other, _WIDTH),
)
"""The indexes by grantor, in key order: one for each kind of limit, and one for committed positions."""
CREDIT_BY_ASSET: Final[tuple[Index[Any], ...]] = (
    *(by_asset(35 + kind, LimitRow, _security, 48, prefix=bytes((kind,))) for kind in sorted(LimitKind)),
    by_asset(39, CommitmentRow, _security, 48),
)
