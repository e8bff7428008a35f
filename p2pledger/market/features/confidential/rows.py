"""The rows of notes, and the checks and payments that the rules of a pool share."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, PartRow, Table
from p2pledger.market.conditions import instruments
from p2pledger.market.conditions.money import require_usable
from p2pledger.market.conditions.order_effects import OrderOver
from p2pledger.market.conditions.orders import OrderRow, name_of, orders_over
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.pools import Income, Pool, PoolFreeze, pool_of, put_pool, store_pool
from p2pledger.market.features.confidential.verification import number_of, scalar
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.confidential import NewNote, pool_account
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.confidential import PoolKeys

_STOPPED: Final = int(AssetFlag.INACTIVE | AssetFlag.UNAPPROVED | AssetFlag.QUARANTINED | AssetFlag.ORDERED)


@dataclass(frozen=True, slots=True)
class NoteRow(PartRow):
    """An unspent note, keyed by its asset and identifier. ``freezes`` lists (regulatory order, expiry or 0)."""

    table: ClassVar[Table] = Table.NOTES
    kind: ClassVar[int] = 1

    note: NewNote
    commitment: bytes
    keys: PoolKeys
    created_height: int
    created_ms: int
    freezes: tuple[tuple[bytes, int], ...] = ()

    def freezes_at(self, time_ms: int) -> tuple[tuple[bytes, int], ...]:
        return tuple([(order, until_ms) for order, until_ms in self.freezes if not 0 < until_ms < time_ms])


def require_pool(books: Books, asset: bytes) -> Pool:
    pool = pool_of(books, asset)
    if pool is None:
        raise Refused(Reason.UNKNOWN_POOL, f"{asset_text(asset)} has no pool")
    return pool


def require_note(books: Books, asset: bytes, note: bytes) -> NoteRow:
    row = books.row(NoteRow, NoteRow.key(asset, note))
    if row is None:
        raise Refused(Reason.UNKNOWN_NOTE, f"note {note.hex()[:8]} of {asset_text(asset)}")
    return row


def require_income(books: Books, asset: bytes, action: bytes) -> Income:
    if (row := books.row(Income, Income.key(asset, action))) is None:
        raise Refused(Reason.UNKNOWN_INCOME)
    return row


def spend(books: Books, block: BlockContext, asset: bytes, note: bytes) -> NoteRow:
    """Delete a note that is not frozen, and return it."""
    row = require_note(books, asset, note)
    for order, _ in row.freezes_at(block.time_ms):
        raise Refused(Reason.ORDER_STOPS, name_of(order))
    books.put(NoteRow, NoteRow.key(asset, note), None)
    return row


def require_tradable(books: Books, block: BlockContext, asset: bytes) -> None:
    """Refuse if a guard on the whole asset forbids transfers. A note transfer moves no units, so no other guard
    applies.
    """
    if require_asset(books, asset).flags & _STOPPED:
        instruments.validate(books, asset)
        require_usable(books, asset)
        require_unfrozen(books, block, asset)


def require_unfrozen(books: Books, block: BlockContext, asset: bytes) -> None:
    """Refuse while an order freezes the whole asset."""
    _require_none_stands(books, block, (key[48:] for key, _ in books.rows(OrderOver, NOBODY + asset)))


def require_unordered(books: Books, block: BlockContext, asset: bytes, account: bytes) -> None:
    """Refuse while a regulatory order covers an account, whatever its quantity: only the keeper can count an owner's
    notes.
    """
    _require_none_stands(books, block, orders_over(books, asset, account))
    for subject in dict.fromkeys((account, holder_of(books, account))):
        freezes = books.rows(PoolFreeze, PoolFreeze.prefix(subject))
        _require_none_stands(books, block, (key[33:65] for key, row in freezes if row.asset in (asset, b"")), account)


def _require_none_stands(books: Books, block: BlockContext, orders: Iterable[bytes], account: bytes = b"") -> None:
    """Refuse if one of these regulatory orders is in force.

    With ``account``, skip orders that name another account. A party shares its identifier with its first account, so
    the orders listed under a party may concern only that account.
    """
    for identifier in orders:
        order = books.row(OrderRow, identifier)
        if order is not None and order.stands_at(block.time_ms) and (not account or order.account in (account, b"")):
            raise Refused(Reason.ORDER_STOPS, name_of(identifier))


def count(books: Books, asset: bytes, *, notes: int, offset: bytes, sign: int = 1) -> None:
    """Update a pool's totals after notes were created or spent.

    ``notes`` is added to its number of notes. ``sign * offset`` is added to the blinding factor of the sum of all note
    commitments.
    """
    pool = require_pool(books, asset)
    total = scalar(number_of(pool.offset) + sign * number_of(offset))
    put_pool(books, asset, replace(pool, notes=pool.notes + notes, offset=total))


def take_out(books: Books, block: BlockContext, asset: bytes, units: int) -> tuple[bytes, int]:
    """Subtract units from a pool.

    Return the asset and amount to pay out for them, which is money after a redemption.
    """
    pool = require_pool(books, asset)
    if units > pool.units:  # Only a forged proof gets here.
        raise Refused(Reason.INSUFFICIENT_FREE, "more than the pool holds")
    share = units and pool.proceeds * units // pool.units
    store_pool(books, block, asset, replace(pool, units=pool.units - units, proceeds=pool.proceeds - share))
    return (pool.money, share) if pool.redemption else (asset, units)


def take_income(books: Books, asset: bytes, action: bytes, amount: int) -> None:
    """Subtract from a pool's undistributed income. Its row is deleted with the last of it."""
    row = require_income(books, asset, action)
    if amount > row.left:
        raise Refused(Reason.INSUFFICIENT_FREE, "more than is left of the income")
    books.put(Income, Income.key(asset, action), replace(row, left=row.left - amount) if amount < row.left else None)


def pay_out(
    books: Books, block: BlockContext, asset: bytes, units: int, target: bytes, cause: Cause, operation: int
) -> None:
    """Pay units of a pool to an account."""
    paid, amount = take_out(books, block, asset, units)
    if amount:
        move(books, block, Movement(paid, pool_account(asset), FREE_SPOT, target, FREE_SPOT, amount, cause, operation))
