"""Records, pays or deletes one batch of an action's holders. The core handles plain holders, and Python the rest.

The core records a holding without customers' shares. It pays an account without flags or customers, if the action is
fully funded and no guard watches its money or its payer. ``servicing.py`` schedules the batches.
"""

from __future__ import annotations

from fractions import Fraction
from itertools import islice
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    Entitled,
    holders_behind,
    income_per_unit,
    part_for,
    payable,
    payment_for,
    write_down,
)
from p2pledger.market.features.corporate_actions.payout import pay_out
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.bulk_tasks import MovedForHolders, core_ratio, in_runs
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import debit_for_run, is_unguarded
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import AnnounceAction, Rounding
from p2pledger.primitives.market.buckets import Bucket

READING_COST: Final = 2
MOVING_COST: Final = 4
"""The cost, against ``due_per_block``, of one holder whose units move. ``READING_COST`` is the cost of a holder who is
only counted, recorded or deleted.

A large action fills every block for a while, and all other transactions wait for that work. By default it is 256
payments or conversions, which take a validator about as long as the block's consensus does.
"""


def cost_of(block: BlockContext, holders: int, each: int) -> int:
    """Return the cost of a batch of holders, which never exceeds the budget of a block."""
    return min(holders * each, block.spec.parameters.due_per_block) if block.has(Gate.WEIGHTED_HOLDERS) else holders


def record_next(books: Books, identifier: bytes, row: ActionRow, limit: int) -> tuple[ActionRow, int]:
    """Record an action's next holders, after ``recorded_to``. Return the action, for the caller to store, and the
    number of holders.
    """
    asset, ratio = row.terms.asset, core_ratio(Fraction(*income_per_unit(row.terms)), row.terms.rounding)

    def in_python(most: int) -> int:
        nonlocal row
        holdings = list(islice(holders_behind(books, asset, row.recorded_to), most))
        for account, customer, units in holdings:
            row = write_down(books, identifier, row, account, units, customer)
        if holdings:
            row = replace(row, recorded_to=holdings[-1][0] + holdings[-1][1])
        return len(holdings)

    def in_core(branch: core.Branch, most: int) -> int:
        nonlocal row
        if ratio is None:
            return 0
        count, last, recorded, due = branch.record_holders(identifier, asset, ratio, row.recorded_to, most)
        if count:
            row = replace(row, recorded_to=last, holders=row.holders + recorded, due=min(row.due + due, U64_MAX))
        return count

    count = in_runs(books, limit, in_core, in_python)
    return row, count


def pay_next(books: Books, block: BlockContext, identifier: bytes, row: ActionRow, limit: int) -> tuple[ActionRow, int]:
    """Pay an action's next holders, after ``paid_to``. Return the action, for the caller to store, and the number of
    holders.
    """
    terms, spot = row.terms, Spot(Bucket.PAID_IN, identifier)
    money, payer, ratio = terms.money, terms.by, core_ratio(Fraction(*income_per_unit(terms)), terms.rounding)

    def in_python(most: int) -> int:
        nonlocal row
        batch = next_entitled(books, identifier, row, most)
        for key, entitled in batch:
            amount = entitlement(terms, entitled, is_exact=bool(row.total))
            books.put(Entitled, key, replace(entitled, got=min(amount + entitled.for_customers, U64_MAX)))
            row = pay_out(books, block, identifier, row, key[33:65], entitled.customer, amount)
        if batch:
            row = replace(row, paid_to=batch[-1][0][33:])
        return len(batch)

    def payment(account: bytes, amount: int) -> tuple[Movement]:
        return (Movement(money, payer, spot, account, FREE_SPOT, amount, Cause.SETTLEMENT, 0),)

    def in_core(branch: core.Branch, most: int) -> int:
        nonlocal row
        if ratio is None or row.total or not is_unguarded(books, money, payer):
            return 0
        funds = amount_in(books, money, payer, spot)
        count, last, paid, moved = branch.pay_holders(identifier, money, payer, ratio, funds, row.paid_to, most)
        if paid:
            debit_for_run(books, money, payer, spot, paid)
            books.report_entries.append(MovedForHolders(moved, 1, payment))
        if count:
            row = replace(row, paid=row.paid + paid, paid_to=last + bytes(16))
        return count

    count = in_runs(books, limit, in_core, in_python)
    return replace(row, holders=row.holders - count), count


def forget_next(books: Books, identifier: bytes, limit: int) -> int:
    """Delete the first rows of an action's holders, and return their number."""
    prefix = Entitled.prefix(identifier)

    def in_python(most: int) -> int:
        keys = [key for key, _ in islice(books.rows(Entitled, prefix), most)]
        for key in keys:
            books.put(Entitled, key, None)
        return len(keys)

    def in_core(branch: core.Branch, most: int) -> int:
        return branch.delete_prefix(Entitled.table, prefix, most)

    return in_runs(books, limit, in_core, in_python)


def next_entitled(books: Books, identifier: bytes, row: ActionRow, limit: int) -> list[tuple[bytes, Entitled]]:
    """Return the keys and rows of the holders after ``paid_to``."""
    after = Entitled.key(identifier, row.paid_to) if row.paid_to else None
    return list(islice(books.rows(Entitled, Entitled.prefix(identifier), after), limit))


def entitlement(terms: AnnounceAction, entitled: Entitled, *, is_exact: bool) -> int:
    """Return the amount due to an omnibus customer, or to an account for its own units.

    The amount may exceed 64 bits only with ``is_exact``.
    """
    if not is_exact:
        if entitled.customer:
            return part_for(terms, entitled.units)
        return payment_for(terms, entitled.units) - entitled.for_customers
    rounded_down = replace(terms, rounding=Rounding.DOWN)
    if entitled.customer:
        return payable(rounded_down, entitled.units)
    return payable(terms, entitled.units) - (int.from_bytes(entitled.wide_for_customers) or entitled.for_customers)
