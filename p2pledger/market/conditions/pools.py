"""The rows of confidential pools that guards and other features read. Their rules are in ``features/confidential/``.

A pool's units are the free units of an account that no key controls. So the supply adds up, the pool is a holder of
record like any other, and no more can leave it than it holds, whatever a proof claims. Its income arrives in the same
account, and an ``Income`` row records its cause.
"""

from __future__ import annotations

from enum import IntEnum
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table, register_of
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.confidential import (
    EnterPool,
    PayPoolIncome,
    WithdrawNote,
    pool_account,
    pool_income_id,
    pooled_asset,
)
from p2pledger.primitives.market.obligations import PayObligation
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.confidential import PoolKeys

ZERO: Final = bytes(32)
"""The 32-byte encoding of both the scalar 0 and the identity point."""
_RECORDED: Final = frozenset(each.code for each in (EnterPool, WithdrawNote, PayPoolIncome, PayObligation))
"""The operations that may move units into a pool's account, because their rules record why the units arrive."""


class PoolStatus(IntEnum):
    """A confidential pool's status. The numbers are stored in rows."""

    OPEN = 0
    CLOSING = 1
    CLOSED = 2


@dataclass(frozen=True, slots=True)
class Pool(PartRow):
    """An asset's confidential pool. The commitments of its ``notes`` sum to ``units`` G + ``offset`` H - ``seized``.

    ``key_holder`` is the depository that registered the keeper's key. After the corporate action ``redemption`` has
    paid the pool, its units no longer exist, and its notes are claims to ``proceeds`` in ``money``. A closed pool keeps
    its row, like its account: an issuer may still owe it income.
    """

    table: ClassVar[Table] = Table.NOTES
    kind: ClassVar[int] = 0

    regulator: bytes
    key_holder: bytes
    keys: PoolKeys
    address: str = ""
    status: PoolStatus = PoolStatus.OPEN
    units: int = 0
    notes: int = 0
    offset: bytes = ZERO
    seized: bytes = ZERO
    redemption: bytes = b""
    money: bytes = b""
    proceeds: int = 0


@dataclass(frozen=True, slots=True)
class Income(PartRow):
    """A confidential pool's undistributed income. The row is deleted once all of it is distributed.

    The key is the pool's asset and the income's source, normally a corporate action. For the arrears of a redemption
    the source is the issuer's obligation, which keeps them apart from the money of redeemed notes. For income that the
    keeper is distributing, it is ``pool_income_id``.
    """

    table: ClassVar[Table] = Table.NOTES
    kind: ClassVar[int] = 2

    money: bytes
    record_ms: int
    since_ms: int
    received: int
    left: int


@dataclass(frozen=True, slots=True)
class PoolFreeze(PartRow):
    """Extends a freeze to its subject's confidential notes until the freeze ends, keyed by subject and freeze.

    Only a freeze that does not catch later credits needs this row, because its other rows cover only the public
    holdings. ``asset`` is empty if the freeze covers all assets.
    """

    table: ClassVar[Table] = Table.NOTES
    kind: ClassVar[int] = 3

    asset: bytes


def keeper_of(books: Books, asset: bytes) -> bytes:
    register = books.register(register_of(asset))
    if register is None:
        raise Refused(Reason.UNKNOWN_REGISTER)
    return register.depository


def pool_of(books: Books, asset: bytes) -> Pool | None:
    return books.row(Pool, Pool.key(asset))


def put_pool(books: Books, asset: bytes, pool: Pool) -> None:
    books.put(Pool, Pool.key(asset), pool)


def is_emptied(pool: Pool) -> bool:
    """Return whether a pool has paid out its last unit and takes no new ones. Its remaining notes are all zero."""
    is_ending = pool.status is PoolStatus.CLOSING or (pool.status is PoolStatus.OPEN and bool(pool.redemption))
    return is_ending and not pool.units


def store_pool(books: Books, block: BlockContext, asset: bytes, pool: Pool) -> None:
    """Write a pool, and schedule its closure if it is emptied."""
    put_pool(books, asset, pool)
    if is_emptied(pool):
        schedule(books, block.time_ms, DueKind.CLEAR_POOL, pool_account(asset))


def redeem_pool(books: Books, asset: bytes, action: bytes, money: bytes, amount: int) -> None:
    """Note that a redemption has exchanged all of a pool's units for money."""
    pool = pool_of(books, asset)
    assert pool is not None, "the state is broken: a pool's account without its pool"
    put_pool(books, asset, replace(pool, redemption=action, money=money, proceeds=amount))


def cover_notes(books: Books, order: bytes, subject: bytes, asset: bytes) -> bool:
    """Extend a freeze to its subject's confidential notes, and return whether any pool is in its scope."""
    if has_pool := any(books.rows(Pool, Pool.prefix(asset))):
        books.put(PoolFreeze, PoolFreeze.key(subject, order), PoolFreeze(asset))
    return has_pool


def require_unpooled(books: Books, asset: bytes, what: str) -> None:
    """Refuse with ``asset_is_pooled`` if an asset has a confidential pool that is not closed.

    ``what`` names a feature that needs to know every holder. If ``asset`` is only an instrument, all its registers are
    checked.
    """
    for key, pool in books.rows(Pool, Pool.prefix(asset)):
        if pool.status is not PoolStatus.CLOSED:
            raise Refused(Reason.ASSET_IS_POOLED, f"no {what} while {asset_text(key[1:17])} has a pool")


def require_no_pool_income(books: Books, what: str) -> None:
    """Refuse with ``asset_is_pooled`` if any confidential pool exists, even a closed one.

    ``what`` names a feature that needs to know every holder of a money. Any pool may receive that money as income.
    """
    for key, _ in books.rows(Pool):
        raise Refused(Reason.ASSET_IS_POOLED, f"no {what}: {asset_text(key[1:17])} has a pool")


def require_no_pool_account(books: Books, *accounts: bytes) -> None:
    """Refuse a pool's account with ``pool_account``. An account that does not exist passes, as under earlier rules."""
    if any(pooled_asset(each) and books.account(each) for each in accounts):
        raise Refused(Reason.POOL_ACCOUNT)


def add_income(
    books: Books, block: BlockContext, asset: bytes, action: bytes, money: bytes, amount: int, record_ms: int
) -> None:
    """Record income that has arrived in a confidential pool's account, for the pool's keeper to distribute."""
    if amount:
        key = Income.key(asset, action)
        row = books.row(Income, key) or Income(money, record_ms, block.time_ms, 0, 0)
        books.put(Income, key, replace(row, received=min(row.received + amount, U64_MAX), left=row.left + amount))


def add_collected(books: Books, block: BlockContext, asset: bytes, money: bytes, amount: int) -> None:
    """Add to the income that a pool's keeper is distributing. Only the keeper knows which holders it belongs to.

    The money stays in the pool's account.
    """
    add_income(books, block, asset, pool_income_id(money), money, amount, 0)


class PoolGuard:
    """Lets units enter a pool's account only to back notes or as income. Other units would be stuck there.

    asks        when units enter a pool's account
    refuses     pool_account
    """

    asset_flags = 0
    account_flags = int(AccountFlag.POOL)

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if not (movement.is_owed or movement.operation in _RECORDED):
            require_no_pool_account(books, movement.target or b"")

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass
