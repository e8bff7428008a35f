"""Collects obligations from the debtor's free units.

One task serves all obligations of a debtor in an asset, oldest first and in parts. Each payment passes all guards. An
obligation that a guard refuses is skipped, so a creditor that may not hold the asset does not block the others.

A queue is collected when it gets a debt and when units reach the debtor (``conditions/debts.py``). It is also retried
at growing intervals. Retries fall on multiples of the interval, so all unpaid debts of a network together cause four
blocks a day.

An issuer's debts to holders (the cause INCOME) rank equally, at the position of the oldest. A pass that reaches one
fixes the money for all of them, and pays it pro rata with the rounding of ``corporate_actions/payout.py``. That reads
every holder however little it pays, so a partial distribution happens at most once in each longest interval.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    open_actions_of,
    payable,
    redeeming_action,
)
from p2pledger.market.conditions.debts import Collection, collect_at, collection_id, reserve, wake
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.omnibus import credit_customer
from p2pledger.market.conditions.pools import add_income, pool_of
from p2pledger.market.conditions.valuation import lapse_of
from p2pledger.market.features.obligations.income import assign_unpaid, awaits_claim
from p2pledger.market.features.obligations.reorganisation import convert_debt
from p2pledger.market.features.obligations.rows import (
    DebtCause,
    Obligation,
    OwedBy,
    claim_income,
    end_retention,
    held_spot,
    is_retained,
    listed,
    owe,
    queue_of,
    reduce,
    release_retained,
)
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move, require_movable
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.codec import encode_big_integer
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.confidential import pooled_asset

_BATCH: Final = 32
_RETRY_MS: Final = (60_000, 600_000, 3_600_000, 21_600_000)


def pay(books: Books, block: BlockContext, identifier: bytes, source: bytes, amount: int, operation: int = 0) -> None:
    """Pay at most the open amount from the free or held units of ``source``. The caller undoes a refused payment."""
    row = claim_income(books, block, identifier, listed(books, identifier))
    spot = held_spot(identifier) if row.cause is DebtCause.HELD else FREE_SPOT
    may_use_reserved = source == row.debtor and spot == FREE_SPOT and (not operation or _is_next(books, row))
    reduce(books, identifier, row, amount)
    release_retained(books, block, row)
    if may_use_reserved:
        reserve(books, source, row.asset, -amount)
    route, purpose = (source, spot, row.creditor, FREE_SPOT), Purpose(row, identifier)
    terms = row.asset, *route, amount, Cause.OWNER, operation, purpose
    is_backed = row.cause is not DebtCause.CONTRACT
    payment = Movement(
        *terms,
        is_owed=not operation,
        is_outturn=row.is_outturn,
        is_backed=is_backed,
        is_for_customer=bool(row.customer),
    )
    if row.cause is DebtCause.HELD:  # Paid-in money must not bypass a freeze of all holders.
        require_movable(books, block, payment, has_prior_right=True)
    move(books, block, payment)
    if asset := pooled_asset(row.creditor):  # Only a corporate action can leave a pool unpaid.
        _add_arrears(books, block, asset, identifier, row, amount)
    if row.customer:
        credit_customer(books, row.creditor, row.asset, row.customer, amount, block)
    # The debt guard does not wake the creditor's queue after a collection. A full payment cannot be repeated.
    if amount == row.amount:
        wake(books, block, row.creditor, row.asset)


def _add_arrears(
    books: Books, block: BlockContext, asset: bytes, identifier: bytes, row: Obligation, amount: int
) -> None:
    """Add a late payment to a pool's income.

    A late redemption payment is for all who held notes at the redemption, even if they have withdrawn since.
    """
    pool, action = pool_of(books, asset), books.row(ActionRow, ActionRow.key(row.reference))
    if pool is not None and pool.redemption == row.reference:
        add_income(books, block, asset, identifier, row.asset, amount, row.since_ms)
    else:
        add_income(books, block, asset, row.reference, row.asset, amount, action.record_ms if action else 0)


def _is_next(books: Books, row: Obligation) -> bool:
    """Return whether an obligation ranks ahead of all others in its queue, so that paying it disadvantages no
    creditor.
    """
    first, _ = next(books.rows(OwedBy, OwedBy.prefix(row.debtor, row.asset)))
    income = int.from_bytes(queue_of(books, row.debtor, row.asset).income, "big")
    return first == row.queue_key and (row.cause is not DebtCause.INCOME or income == row.amount)


def claimed_action(books: Books, reference: bytes) -> ActionRow | None:
    """Return the corporate action of a queue's oldest obligation, if that is a market claim."""
    queue = books.row(Collection, Collection.key(reference))
    for _, entry in islice(books.rows(OwedBy, OwedBy.prefix(queue.debtor, queue.asset)), 1) if queue else ():
        if (row := listed(books, entry.obligation)).cause is DebtCause.MARKET_CLAIM:
            return books.row(ActionRow, ActionRow.key(row.reference))
    return None


def collect_debts(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: collects the next obligations of a queue. The cost grows with the rows that it reads."""
    queue = books.row(Collection, Collection.key(reference))
    if queue is None:
        return 1
    debtor, asset = queue.debtor, queue.asset
    batch = list(islice(books.rows(OwedBy, OwedBy.prefix(debtor, asset), queue.after or None), _BATCH))
    after = batch[-1][0] if len(batch) == _BATCH else b""
    redemption, actions = redeeming_action(books, asset), len(open_actions_of(books, asset))
    lapse = lapse_of(books, block, asset)
    for _, entry in batch:
        identifier = entry.obligation
        row = claim_income(books, block, identifier, listed(books, identifier))
        if lapse is not None:  # The price of these rights may have been published since.
            convert_debt(books, block, lapse, identifier, row)
            continue
        if is_retained(books, row):
            continue
        row = end_retention(books, identifier, row)
        if redemption is not None:
            _convert(books, block, identifier, row, redemption)
            continue
        amount = _next_payment(books, block, row)
        if amount is None and not actions and not queue.held:  # Later ones may have income to claim, or held money.
            after = b""
            break
        if not amount:
            continue
        mark = books.savepoint()
        try:
            pay(books, block, identifier, debtor, amount)
        except Refused:
            books.roll_back_to(mark)
    queue = books.row(Collection, Collection.key(reference))
    if queue is not None:
        interval_ms = _RETRY_MS[min(queue.rounds, len(_RETRY_MS) - 1)]
        again_ms = block.time_ms if after else _next_multiple_ms(block, interval_ms)
        if not after:
            queue = replace(queue, rounds=queue.rounds + 1, distribution=())
        collect_at(books, reference, replace(queue, after=after), again_ms)
        reserve(books, debtor, asset)
    return len(batch) * (1 + actions // 8)


def _next_payment(books: Books, block: BlockContext, row: Obligation) -> int | None:
    """Return the amount that this collection pass pays on an obligation, or None if the pass can pay nothing more."""
    if row.cause is DebtCause.HELD:
        return row.amount
    queue, free = queue_of(books, row.debtor, row.asset), disposable(books, block, row.asset, row.debtor)
    income = int.from_bytes(queue.income, "big")
    if not free:
        return None
    if row.cause is not DebtCause.INCOME:
        return min(row.amount, max(0, free - income) if queue.distribution else free)
    if queue.distribution:
        money, total, served = (int.from_bytes(each, "big") for each in queue.distribution)
    elif free >= income:
        money, total, served = income, income, 0
    elif block.time_ms >= queue.share_from_ms:
        money, total, served = free, income, 0
        queue = replace(queue, share_from_ms=_next_multiple_ms(block, _RETRY_MS[-1]))
    else:
        money, total, served = 0, income, 0
    reached = min(served + row.amount, total)  # A debt that arose during the pass waits for the next one.
    queue = replace(
        queue, distribution=(encode_big_integer(money), encode_big_integer(total), encode_big_integer(reached))
    )
    books.put(Collection, Collection.key(collection_id(row.debtor, row.asset)), queue)
    return min(free, reached * money // total - served * money // total) if money else None


def _next_multiple_ms(block: BlockContext, interval_ms: int) -> int:
    return (block.time_ms // interval_ms + 1) * interval_ms


def _convert(books: Books, block: BlockContext, identifier: bytes, row: Obligation, action: ActionRow) -> None:
    """Replace a debt in a redeemed bond by a debt of its redemption money.

    If the issuer paid only a part, the claim for the rest is assigned to the creditor and deducted.
    """
    if awaits_claim(action, row.debtor):
        return
    reduce(books, identifier, row, row.amount)
    amount = payable(action.terms, row.amount)
    amount -= assign_unpaid(books, block, action, row.debtor, row.creditor, amount)
    owe(books, block, row.debtor, row.creditor, action.terms.money, amount, row.cause, row.reference, row.customer)
