"""Limits on an account's obligations in open trades, and on the amount of an issuer's asset that it accepts.

A limit moves no units. It is a counter with a ceiling: an agreed trade raises it, and the trade's end lowers it
(``settlement/credit/usage.py``). The row outlives the limit, because open trades still release their usage.

The first byte of a CREDIT key is the row kind: 0 to 3 are limits, 4 and 5 belong to ``credit/commitments.py``, 6 to
``credit/usage.py``. The core reads the same rows (``native/market/credit.c``).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused
from p2pledger.engine.ledger.tables import NOBODY, AccountFlag, Table, TableRow
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.programs import CallProgram, DeployProgram, WakeProgram
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason

__all__ = ["LimitRow", "TrustGuard", "available_under", "limit_key", "limit_prefix", "require_within"]

_ONE_PER_HOLDING: Final = (LimitKind.CREDIT, LimitKind.TRUST)
_VOLUNTARY: Final = tuple(
    kind.code for kind in (Transfer, TakeOffer, EnterTradingOrder, DeployProgram, CallProgram, WakeProgram)
)


@dataclass(frozen=True, slots=True)
class LimitRow(TableRow):
    """A limit on an account in one asset (table CREDIT).

    ``used`` is the amount that open trades use, and ``peak`` its maximum so far. ``freed`` is the total that ended
    trades have released, capped at 2^64 - 1.
    """

    table: ClassVar[Table] = Table.CREDIT

    grantor: bytes
    is_active: bool = True
    limit: int = 0
    used: int = 0
    peak: int = 0
    freed: int = 0


def limit_prefix(kind: LimitKind, account: bytes) -> bytes:
    """Return the key prefix of an account's limits of one kind."""
    return bytes((kind,)) + account


def limit_key(kind: LimitKind, account: bytes, asset: bytes, grantor: bytes) -> bytes:
    """Return a limit's key. It omits the grantor of a credit line or trust limit: each holding has only one."""
    return limit_prefix(kind, account) + asset + (NOBODY if kind in _ONE_PER_HOLDING else grantor)


def available_under(books: Books, key: bytes, row: LimitRow) -> int:
    """Return the amount that is still available under a limit."""
    held = books.holding(key[33:49], key[1:33]).total if key[0] == LimitKind.TRUST else 0
    return max(0, row.limit - row.used - held)


def require_within(books: Books, key: bytes, row: LimitRow, amount: int) -> None:
    """Refuse with ``over_limit`` if an amount exceeds the amount available under a limit.

    The refusal states no figure, because the counterparty reads it too.
    """
    if amount > available_under(books, key, row):
        raise Refused(Reason.OVER_LIMIT, f"{LimitKind(key[0]).title} in {asset_text(key[33:49])}")


class TrustGuard:
    """Keeps new units within the receiver's trust limit. Units that are already owed are always accepted.

    asks        when an account with a trust limit receives units by a transfer, an offer, a fill, an issue, a payment
                or from a program
    refuses     over_limit
    """

    asset_flags = 0
    account_flags = int(AccountFlag.TRUST_LIMITED)

    def leaving(self, books: Books, place: BlockContext, movement: Movement) -> None:
        pass

    def entering(self, books: Books, place: BlockContext, movement: Movement) -> None:
        # If a debt could be turned away, a creditor could make its debtor default by lowering the limit.
        if movement.cause is Cause.CREATION or movement.operation in _VOLUNTARY:
            assert movement.target is not None, "what enters has a target"
            key = limit_key(LimitKind.TRUST, movement.target, movement.asset, movement.target)
            row = books.row(LimitRow, key)
            if row is not None and row.is_active:
                require_within(books, key, row, movement.amount)

    def moved(self, books: Books, place: BlockContext, movement: Movement) -> None:
        pass
