"""Exemptions from settlement penalties: an asset that cannot move, and a freeze that includes later credits.

A day is assessed minutes after its cut-off, so each change keeps the state before it (rules version 8). The end of an
exemption also returns the trades that it has stopped to their holdings' queues, before any newer trade is tried.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.order_effects import scopes_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.flags import AssetFlag, asset_flags, set_asset_flag
from p2pledger.market.holdings.pacing import request_urgent_pass
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass

PENALTY_KIND: Final = 5
STOPPED_TRADE_KIND: Final = 19
"""Two kinds of rows in FAILS, which the settlement feature defines."""
_CANNOT_MOVE: Final = int(AssetFlag.INACTIVE | AssetFlag.QUARANTINED | AssetFlag.UNAPPROVED | AssetFlag.MATURED)
_ASSET_ITSELF: Final = b"\xff" * 32


@dataclass(frozen=True, slots=True)
class PastExemption(PartRow):
    """A scope was exempt from ``from_ms`` until just before ``until_ms``. The key is the scope, that time and an order.

    For an asset itself, ``from_ms`` is 0 if it could not move before that change, and otherwise never reached.
    """

    table: ClassVar[Table] = Table.FAILS
    kind: ClassVar[int] = 20

    from_ms: int
    until_ms: int
    all_accounts: bool = True


def cannot_move(books: Books, asset: bytes) -> bool:
    """Return whether nobody can obtain an asset, so that nobody is at fault for a fail in it."""
    return bool(require_asset(books, asset).flags & _CANNOT_MOVE)


def could_not_move(books: Books, asset: bytes, time_ms: int) -> bool:
    """Like ``cannot_move``, at an earlier time. A closed register does not hold up the caller."""
    change = next(_changes_after(books, _ASSET_ITSELF + asset, time_ms), None)
    return bool(asset_flags(books, asset) & _CANNOT_MOVE) if change is None else change.from_ms <= time_ms


def had_ended_freeze(books: Books, asset: bytes, account: bytes, time_ms: int) -> bool:
    """Return whether a freeze that has since ended held all present and future units of a holding at that time."""
    return any(
        past.from_ms <= time_ms and (past.all_accounts or subject == account)
        for subject, named in scopes_of(books, asset, account)
        for past in _changes_after(books, subject + named, time_ms)
    )


def _changes_after(books: Books, scope: bytes, time_ms: int) -> Iterator[PastExemption]:
    after = PastExemption.key(scope, time_ms.to_bytes(8), b"\xff" * 24)
    return (row for _, row in books.rows(PastExemption, PastExemption.prefix(scope), after))


def set_blocking_flag(books: Books, block: BlockContext, asset: bytes, flag: AssetFlag, on: bool) -> None:
    """Set or clear one of the flags under which an asset cannot move."""
    was_blocked = cannot_move(books, asset)
    set_asset_flag(books, asset, flag, on)
    if cannot_move(books, asset) != was_blocked:
        keep_exemption(books, block, _ASSET_ITSELF + asset, PastExemption(0 if was_blocked else U64_MAX, block.time_ms))
        if was_blocked:
            requeue_stopped_trades(books, block)


def keep_exemption(books: Books, block: BlockContext, scope: bytes, past: PastExemption, order: bytes = b"") -> None:
    """Record the state of a subject and asset before a change. Of several changes at one time, the first counts."""
    if block.has(Gate.PENALTIES_BY_DATE) and _has_rows(books, PENALTY_KIND):
        key = PastExemption.key(scope, past.until_ms.to_bytes(8), order[:24])
        books.put(PastExemption, key, books.row(PastExemption, key) or past)


def requeue_stopped_trades(books: Books, block: BlockContext) -> None:
    if _has_rows(books, STOPPED_TRADE_KIND):
        request_urgent_pass(books, block, DueKind.REQUEUE_BLOCKED)


def _has_rows(books: Books, kind: int) -> bool:
    return bool(books.scan_stored(Table.FAILS, bytes((kind,)), None, 1))
