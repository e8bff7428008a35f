"""The rules by which notes leave a pool without a leg, and by which its income is passed on."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.pools import (
    Pool,
    PoolStatus,
    add_collected,
    add_income,
    keeper_of,
    require_no_pool_account,
)
from p2pledger.market.conditions.reorganisations import require_none_closed
from p2pledger.market.conditions.segregation import is_segregated
from p2pledger.market.features.confidential.lifecycle import is_regulator
from p2pledger.market.features.confidential.rows import (
    count,
    pay_out,
    require_income,
    require_pool,
    require_unfrozen,
    require_unordered,
    spend,
    take_income,
    take_out,
)
from p2pledger.market.features.confidential.verification import commit
from p2pledger.market.features.obligations.segregated import pay_or_owe
from p2pledger.market.features.orders.stop import require_open
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_account, require_amount, require_asset
from p2pledger.primitives.market.confidential import (
    PayPoolIncome,
    RedeemNotes,
    WithdrawNote,
    pool_account,
    pool_income_id,
    pooled_asset,
    ticket_hash,
)
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

OVERDUE_MS: Final = 30 * DAY_MS
"""The time after the arrival of a pool's income from which its regulator, and not only its keeper, may distribute
it.
"""


def _earner(books: Books, block: BlockContext, account: bytes, money: bytes) -> bytes | None:
    """Return the pooled asset if ``account`` is a pool's account that can receive ``money`` as income, else None."""
    asset = pooled_asset(account)
    if asset is None or asset == money or not is_segregated(books, block, account):
        return None
    return asset if require_asset(books, money).kind is AssetKind.MONEY else None


class WithdrawNoteRule:
    """Pays a note to the account in its ticket; after a redemption, its money.

    who may     that account, or its keeper if it is another pool's; once the pool is closing, also its keeper and its
                regulator
    signed by   by
    needs       the note's ticket, amount and blinder; no freeze of the note, and no order that covers the asset of the
                account or of its party
    changes     the note is deleted; the units move from the pool's account. Out of a closing pool only regulatory
                orders stop them, so that no holder rule or status strands them. Another pool gets them as collected
                income
    refuses     unknown_pool, not_permitted, unknown_account, pool_account, unknown_note, order_stops, bad_opening,
                the guards
    """

    def must_sign(self, books: Books, operation: WithdrawNote) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: WithdrawNote, block: BlockContext) -> None:
        asset, by, account = operation.asset, operation.by, operation.account
        pool = require_pool(books, asset)
        permissions.require(books, block, by, operation.code, asset=asset, amount=operation.amount)
        is_closing, earner = pool.status is PoolStatus.CLOSING, _earner(books, block, account, asset)
        owner = keeper_of(books, earner) if earner else account
        if by != owner and not (is_closing and (by == keeper_of(books, asset) or is_regulator(books, pool, by))):
            raise Refused(Reason.NOT_PERMITTED, "only its owner withdraws a note")
        require_account(books, account)
        if earner:
            add_collected(books, block, earner, asset, operation.amount)
        else:
            require_no_pool_account(books, account)
        row = spend(books, block, asset, operation.note)
        if row.note.ticket != ticket_hash(account, row.note.key, operation.ticket_salt):
            raise Refused(Reason.BAD_OPENING, "the ticket")
        if row.commitment != commit(operation.amount, operation.blinder):
            raise Refused(Reason.BAD_OPENING, "the amount or the blinder")
        require_unordered(books, block, asset, account)
        count(books, asset, notes=-1, offset=operation.blinder, sign=-1)
        pay_out(books, block, asset, operation.amount, account, _cause_of(pool), operation.code)


def _cause_of(pool: Pool) -> Cause:
    return Cause.SETTLEMENT if pool.status is PoolStatus.CLOSING else Cause.OWNER


def try_withdrawal(books: Books, block: BlockContext, asset: bytes, account: bytes) -> None:
    """Refuse like an owner's withdrawal of the smallest note that pays anything. The caller discards ``books``."""
    pool = require_pool(books, asset)
    require_no_pool_account(books, account)
    units = -(-pool.units // pool.proceeds) if pool.proceeds else min(pool.units, 1)
    require_open(books, block, WithdrawNote(account, asset, b"", account, b"", units, b""))
    permissions.require(books, block, account, WithdrawNote.code, asset=asset, amount=units)
    require_unordered(books, block, asset, account)
    pay_out(books, block, asset, units, account, _cause_of(pool), WithdrawNote.code)
    require_none_closed(books, block)


class RedeemNotesRule:
    """Cancels notes of a redeemed bond, and adds their money to the pool's income.

    who may     the keeper
    signed by   the asset's depository
    needs       a pool that a redemption has paid; no freeze of the asset or the notes; their total and summed blinder
    changes     the notes are deleted; their share of the proceeds becomes income of the redemption
    refuses     (unknown_register), unknown_pool, not_permitted, bad_pool, unknown_note, order_stops, bad_opening
    """

    def must_sign(self, books: Books, operation: RedeemNotes) -> Iterator[bytes]:
        yield keeper_of(books, operation.asset)

    def execute(self, books: Books, operation: RedeemNotes, block: BlockContext) -> None:
        asset = operation.asset
        pool = require_pool(books, asset)
        permissions.require(books, block, keeper_of(books, asset), operation.code, asset=asset, amount=operation.amount)
        if not pool.redemption:
            raise Refused(Reason.BAD_POOL, "no redemption has paid the pool")
        require_unfrozen(books, block, asset)
        commitments = b"".join([spend(books, block, asset, each).commitment for each in operation.notes])
        if core.ristretto_sum(commitments) != commit(operation.amount, operation.blinder):
            raise Refused(Reason.BAD_OPENING, "the amount or the blinder")
        count(books, asset, notes=-len(operation.notes), offset=operation.blinder, sign=-1)
        add_income(books, block, asset, pool.redemption, *take_out(books, block, asset, operation.amount), 0)


class PayPoolIncomeRule:
    """Passes on a part of a pool's income.

    who may     the keeper; from 30 days after the income arrived, also the pool's regulator
    signed by   by
    needs       so much undistributed income of this action, in this money
    changes     the money moves from the pool's account; the income's row is deleted with the last of it. From rules
                version 6 on, money for a pool's account becomes its collected income, and a payment to a holder that a
                guard refuses becomes an obligation
    refuses     unknown_pool, not_permitted, unknown_income, wrong_money, zero_amount, insufficient_free,
                unknown_account, pool_account, same_account, the guards
    """

    def must_sign(self, books: Books, operation: PayPoolIncome) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: PayPoolIncome, block: BlockContext) -> None:
        asset, by, amount = operation.asset, operation.by, operation.amount
        pool, action, target = require_pool(books, asset), operation.action, operation.target
        permissions.require(books, block, by, operation.code, asset=asset, amount=amount)
        row = require_income(books, asset, action)
        is_overdue = block.time_ms >= row.since_ms + OVERDUE_MS
        if by != keeper_of(books, asset) and not (is_overdue and is_regulator(books, pool, by)):
            raise Refused(Reason.NOT_PERMITTED, "the keeper distributes; after 30 days the regulator too")
        if operation.money != row.money:
            raise Refused(Reason.WRONG_MONEY)
        take_income(books, asset, action, amount)
        route = pool_account(asset), FREE_SPOT, target, FREE_SPOT
        if (earner := _earner(books, block, target, row.money)) is None:
            require_no_pool_account(books, target)
            pay_or_owe(books, block, Movement(row.money, *route, amount, Cause.OWNER, operation.code), action)
            return
        require_amount(amount)
        add_collected(books, block, earner, row.money, amount)
        if earner != asset:  # That pool owned notes at the record date.
            move(books, block, Movement(row.money, *route, amount, Cause.OWNER, operation.code))
        elif action == pool_income_id(row.money):
            raise Refused(Reason.SAME_ACCOUNT)
