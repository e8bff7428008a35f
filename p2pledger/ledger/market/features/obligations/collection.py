"""Collects obligations from the debtor's free units.

One task serves all obligations of a debtor in an asset, oldest first and in parts. Each payment passes all guards. An
obligation that a guard refuses is skipped, so a creditor that may not hold the asset does not block the others.

A new debt is collected at once. A queue that remains is retried at growing intervals. Retries fall on multiples of the
interval, so all unpaid debts of a network together cause four blocks a day.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import (
    ActionRow,
    open_actions_of,
    payable,
    redemption_of,
    require_action,
)
from p2pledger.ledger.market.conditions.held import disposable
from p2pledger.ledger.market.conditions.omnibus import credit_customer
from p2pledger.ledger.market.features.obligations.income import assign_unpaid, awaits_claim
from p2pledger.ledger.market.features.obligations.rows import (
    Collection,
    Obligation,
    OwedBy,
    claim_income,
    collect_at,
    is_retained,
    listed,
    owe,
    reduce,
    wake,
)
from p2pledger.ledger.market.holdings.buckets import FREE_SPOT
from p2pledger.ledger.market.holdings.movement import Cause, Movement
from p2pledger.ledger.market.move import move
from p2pledger.ledger.rule import BlockContext, Refused
from p2pledger.primitives.frozen_records import replace

_BATCH: Final = 32
_RETRY_MS: Final = (60_000, 600_000, 3_600_000, 21_600_000)


def pay(books: Books, place: BlockContext, identifier: bytes, source: bytes, amount: int, operation: int = 0) -> None:
    """Pay at most the open amount from the free units of ``source``. Raises the refusals of ``move``."""
    row = claim_income(books, place, identifier, listed(books, identifier))
    move(books, place, Movement(row.asset, source, FREE_SPOT, row.creditor, FREE_SPOT, amount, Cause.OWNER, operation))
    if row.customer:
        credit_customer(books, row.creditor, row.asset, row.customer, amount)
    reduce(books, identifier, row, amount)
    # Only a full payment wakes the creditor's own queue. Otherwise one unit could circle a ring of debts all day.
    if amount == row.amount:
        wake(books, place, row.creditor, row.asset)


def collect_debts(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: collects the next obligations of a queue. The cost grows with the rows that it reads."""
    queue = books.row(Collection, Collection.key(reference))
    if queue is None:
        return 1
    debtor, asset = queue.debtor, queue.asset
    batch = list(islice(books.rows(OwedBy, OwedBy.prefix(debtor, asset), queue.after or None), _BATCH))
    after = batch[-1][0] if len(batch) == _BATCH else b""
    redemption, actions = redemption_of(books, asset), len(open_actions_of(books, asset))
    for _, entry in batch:
        identifier = entry.obligation
        row = claim_income(books, place, identifier, listed(books, identifier))
        if is_retained(books, row):
            continue
        if redemption is not None:
            _convert(books, place, identifier, row, require_action(books, redemption.id))
            continue
        amount = min(row.amount, disposable(books, place, asset, debtor))
        if not amount and actions:  # The later obligations may have income to claim.
            continue
        if not amount:
            after = b""
            break
        mark = books.mark()
        try:
            pay(books, place, identifier, debtor, amount)
        except Refused:
            books.back_to(mark)
    queue = books.row(Collection, Collection.key(reference))
    if queue is not None:
        interval_ms = _RETRY_MS[min(queue.rounds, len(_RETRY_MS) - 1)]
        again_ms = place.time_ms if after else (place.time_ms // interval_ms + 1) * interval_ms
        collect_at(books, reference, replace(queue, after=after, rounds=queue.rounds + (not after)), again_ms)
    return len(batch) * (1 + actions // 8)


def _convert(books: Books, place: BlockContext, identifier: bytes, row: Obligation, action: ActionRow) -> None:
    """Replace a debt in a redeemed bond by a debt of its redemption money, less the unpaid part that is assigned."""
    if awaits_claim(action, row.debtor):
        return
    reduce(books, identifier, row, row.amount)
    amount = payable(action.terms, row.amount)
    amount -= assign_unpaid(books, place, action, row.debtor, row.creditor, amount)
    owe(books, place, row.debtor, row.creditor, action.terms.money, amount, row.cause, row.reference, row.customer)
