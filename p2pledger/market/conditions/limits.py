"""Limits on an account's obligations in open trades, and on the amount of an issuer's asset that it accepts.

A limit moves no units. It is a counter with a ceiling: an agreed trade raises it, and the trade's end lowers it
(``settlement/credit/usage.py`` for instructions, ``count_usage`` for other business). The row outlives the limit,
because open trades still release their usage.

From rules version 8 on, a party's own account stands for its firm: a limit that it has or grants also covers the firm's
other accounts and sub-accounts. Only a trust limit stays with one holding.

The first byte of a CREDIT key is the row kind: 0 to 3 are limits, 4 and 5 belong to ``credit/commitments.py``, 6 to
``credit/usage.py``. The core reads the same rows (``native/market/credit.c``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from fractions import Fraction
from itertools import product
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, PartRow, Table, TableRow
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.programs import CallProgram, DeployProgram, WakeProgram
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason

KINDS: Final = (LimitKind.CREDIT, LimitKind.VENUE, LimitKind.COUNTERPARTY, LimitKind.TRUST)
"""The kinds of limit, in the order in which a leg stores their usage."""
_ONE_PER_HOLDING: Final = (LimitKind.CREDIT, LimitKind.TRUST)
_VOLUNTARY: Final = tuple(
    kind.code
    for kind in (Transfer, TakeOffer, EnterTradingOrder, DeployProgram, CallProgram, WakeProgram, CallApplication)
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


@dataclass(frozen=True, slots=True)
class LimitUsage(PartRow):
    """The amount that a forward or a repo counts against the limit with the key ``limit``.

    The key is the record's identifier and a serial number (1 byte).
    """

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 164

    limit: bytes
    amount: int


def limit_prefix(kind: LimitKind, account: bytes) -> bytes:
    """Return the key prefix of an account's limits of one kind."""
    return bytes((kind,)) + account


def limit_key(kind: LimitKind, account: bytes, asset: bytes, grantor: bytes) -> bytes:
    """Return a limit's key. It omits the grantor of a credit line or trust limit: each holding has only one."""
    return limit_prefix(kind, account) + asset + (NOBODY if kind in _ONE_PER_HOLDING else grantor)


def leg_limit_key(kind: LimitKind, deliverer: bytes, receiver: bytes, asset: bytes, venue: bytes = NOBODY) -> bytes:
    """Return the key of the limit of one kind against which a delivery counts."""
    account = receiver if kind is LimitKind.TRUST else deliverer
    return limit_key(kind, account, asset, venue if kind is LimitKind.VENUE else receiver)


def limits_over(
    books: Books, deliverer: bytes, receiver: bytes, asset: bytes, venue: bytes = NOBODY, *, by_firm: bool
) -> list[bytes]:
    """Return the keys of the limits that would cover a delivery: its accounts' in order of kind, then their firms'."""
    deliverers, receivers = [deliverer], [receiver]
    if by_firm:
        deliverers.append(holder_of(books, deliverer))
        receivers.append(holder_of(books, receiver))
    keys = (
        leg_limit_key(kind, source, receiver if kind is LimitKind.TRUST else target, asset, venue)
        for source, target in dict.fromkeys(product(deliverers, receivers))
        for kind in KINDS
    )
    return list(dict.fromkeys(keys))


def active_limits(
    books: Books, block: BlockContext, legs: Iterable[tuple[bytes, bytes, bytes, int]]
) -> Iterator[tuple[bytes, LimitRow, int]]:
    """Yield (key, row, amount) for each active limit against which the legs of a trade without a venue count."""
    amounts = Counter[bytes]()
    for deliverer, receiver, asset, amount in () if books.is_empty(Table.CREDIT) else legs:
        for key in limits_over(books, deliverer, receiver, asset, by_firm=block.has(Gate.FIRMS_ARE_RESPONSIBLE)):
            amounts[key] += amount
    for key, amount in amounts.items():
        if amount and (row := books.row(LimitRow, key)) is not None and row.is_active:
            yield key, row, amount


def count_usage(
    books: Books, block: BlockContext, record: bytes, legs: Iterable[tuple[bytes, bytes, bytes, int]]
) -> None:
    """Count a record's open legs against their limits, in place of its earlier ones. It never refuses."""
    if not block.has(Gate.TRADES_CHECKED_ALIKE):
        return
    for key, usage in list(books.rows(LimitUsage, LimitUsage.prefix(record))):
        _set_usage(books, key, usage, 0, freed=usage.amount)
    for number, (limit, _, amount) in enumerate(active_limits(books, block, legs)):
        _set_usage(books, LimitUsage.key(record, bytes((number,))), LimitUsage(limit, 0), amount)


def rescale_usage(books: Books, record: bytes, asset: bytes, ratio: Fraction) -> None:
    """Restate a record's usage in an asset after a reorganisation, which leaves ``ratio`` units for each old one."""
    for key, usage in list(books.rows(LimitUsage, LimitUsage.prefix(record))):
        if usage.limit[33:49] == asset:
            _set_usage(books, key, usage, int(usage.amount * ratio))


def _set_usage(books: Books, key: bytes, usage: LimitUsage, amount: int, freed: int = 0) -> None:
    row = books.row(LimitRow, usage.limit)
    assert row is not None, "the state is broken: a trade uses a limit that is not there"
    others = row.used - usage.amount
    used = min(others + amount, U64_MAX)
    books.put(
        LimitRow, usage.limit, replace(row, used=used, peak=max(row.peak, used), freed=min(row.freed + freed, U64_MAX))
    )
    books.put(LimitUsage, key, LimitUsage(usage.limit, used - others) if used > others else None)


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
                or from a program or the application
    refuses     over_limit
    """

    asset_flags = 0
    account_flags = int(AccountFlag.TRUST_LIMITED)

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        # If a debt could be turned away, a creditor could make its debtor default by lowering the limit.
        if movement.cause is Cause.CREATION or movement.operation in _VOLUNTARY:
            assert movement.target is not None, "what enters has a target"
            key = limit_key(LimitKind.TRUST, movement.target, movement.asset, movement.target)
            row = books.row(LimitRow, key)
            if row is not None and row.is_active:
                require_within(books, key, row, movement.amount)

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass
