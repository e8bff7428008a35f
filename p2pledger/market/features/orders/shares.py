"""Seizes the shares of many customers of an omnibus account, a page in each step.

The order is executed at once, and can no longer be lifted. The house's units go first. A scheduled task then moves each
customer's part to the target together with the change of its share, so shares and holder counts are right after every
step. The task precedes all others and transactions that change a share wait, so the proportions stay as they were.
Record dates wait too, so the income goes to the target.

Largest remainders need all shares at once. Here the running sum is rounded down instead: the parts add up to the loss,
and each differs from its exact value by less than one unit.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.custody import Beneficiary, allocated, beneficiary_key
from p2pledger.market.conditions.omnibus import Seizing, reallocate, seizing_id
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import Due, DueKind, due_key, schedule
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.orders import Order

SHARE_PAGE: Final = 128
_PAGE_COST: Final = 32
_TASKS: Final = due_key(0, DueKind.SEIZE_SHARES, bytes(32))[:-32]


def begin_seizing(books: Books, account: bytes, asset: bytes, target: bytes, loss: int) -> None:
    _continue(books, Seizing(account, asset, target, loss, allocated(books, account, asset)))


def _continue(books: Books, row: Seizing) -> None:
    reference = seizing_id(row.account, row.asset)
    books.put(Seizing, Seizing.key(reference), row)
    schedule(books, 0, DueKind.SEIZE_SHARES, reference)


def finish_seizures(books: Books, block: BlockContext, budget: int) -> bool:
    """Run the queued tasks of seizures, because a record date has passed. Return whether none is left."""
    while task := next((key for key, _ in books.rows(Due, _TASKS)), None):
        if budget <= 0:
            return False
        books.put(Due, task, None)
        budget -= seize_shares(books, block, task[-32:])
    return True


def seize_shares(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: seizes the shares of the next customers of an omnibus account."""
    if (row := books.row(Seizing, Seizing.key(reference))) is None:
        return 1
    books.put(Seizing, Seizing.key(reference), None)
    account, asset, seen, taken = row.account, row.asset, row.seen, row.taken
    shares = books.rows(Beneficiary, account + asset, beneficiary_key(account, asset, row.after))
    page = list(islice(shares, SHARE_PAGE))
    for key, share in page:
        seen = min(seen + share.amount, row.total)
        if part := min(share.amount, seen * row.loss // row.total - taken):
            reallocate(books, account, asset, key[48:], b"", part)
            taken += part
    if amount := taken - row.taken:
        spots = account, FREE_SPOT, row.target, FREE_SPOT
        move(books, block, Movement(asset, *spots, amount, Cause.ORDER, Order.code, Purpose(row)))
    if taken < row.loss and len(page) == SHARE_PAGE:
        _continue(books, replace(row, after=page[-1][0][48:], seen=seen, taken=taken))
    return _PAGE_COST
