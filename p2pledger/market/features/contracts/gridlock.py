"""Settles late payments of several contracts that are covered together, but not one by one (rules version 7).

A desk repays one loan out of the next, whose lender may be waiting for a third. So nobody defaults at the first
attempt, and each retry starts here:

1. Gather the late contracts that owe a payer the asset which it owes, then theirs, up to ``MAX_CONTRACTS``.
2. While an account's net position is not covered, drop the last gathered contract in which it pays that asset.
3. Make each payment after those that fund it. Payments that form a circle are set off by their smallest amount.

Units therefore move only between the two sides of a contract, and pass all guards. No guard sees a set-off, so an
account that an order or a debt concerns takes part in none.
"""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, require_account
from p2pledger.market.conditions.concerns import is_concerned
from p2pledger.market.conditions.debts import reserved_for_debts
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.reorganisations import closed_before
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.features.contracts.income import note_late_income
from p2pledger.market.features.contracts.lateness import is_blocked, patience_of, with_penalties
from p2pledger.market.features.contracts.proceeds import has_matured
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus, LateReceipt, require_contract, wake
from p2pledger.market.features.contracts.terms import calendar_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import Due, DueKind, due_key
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason

MAX_CONTRACTS: Final = 32
_COST: Final = 4
"""The cost of reading one further contract, in settled legs."""


def settle_jointly(books: Books, place: BlockContext, row: ContractRow) -> tuple[bool, int]:
    """Make the covered payments among a late contract and those that fund it. Return whether any were, and the cost.

    If so, the tasks of the paid contracts and of this one are due at once.
    """
    gathered, count = _gather(books, row)
    cost, mark = _COST * count, books.savepoint()
    group = _covered(books, place, [_charged(books, place, each) for each in gathered.values()]) if count else []
    if all(each.terms.id == row.terms.id for each in group):
        return False, cost
    try:
        _pay(books, place, group)
    except Refused:
        books.roll_back_to(mark)
        return False, cost
    wake(books, row.terms.id, row, place.time_ms)
    for each in (gathered[each.terms.id] for each in group):
        due_ms = calendar_of(books, each.decoded_terms()).settlement_ms(each.owed_at // DAY)
        note_late_income(books, place, each, due_ms)
        paid = replace(each, status=ContractStatus.RUNNING, owed=(), deliveries=(), blocked="")
        wake(books, each.terms.id, paid, place.time_ms)
    return True, cost


def _gather(books: Books, first: ContractRow) -> tuple[dict[bytes, ContractRow], int]:
    """Return the candidates in breadth-first order, by identifier, and the number of further contracts read."""
    rows, seen = [first] if _is_plain(books, first) else [], {first.terms.id}
    for row in rows:
        for owed in row.owed:
            keys = (key for key, _ in books.rows(LateReceipt, LateReceipt.prefix(owed.payer, owed.asset)))
            for identifier in islice((key[49:] for key in keys if key[49:] not in seen), MAX_CONTRACTS - len(seen)):
                seen.add(identifier)
                other = require_contract(books, identifier)
                is_queued = books.row(Due, due_key(other.next_ms, DueKind.CONTRACT, identifier)) is not None
                if is_queued and _is_plain(books, other):
                    rows.append(other)
    return {row.terms.id: row for row in rows}, len(seen) - 1


def _is_plain(books: Books, row: ContractRow) -> bool:
    """Return whether only a shortage delays a contract's payments, and no corporate action replaces their assets."""
    assets = [each.asset for each in row.owed]
    if all(each.is_stopped for each in row.clocks) or closed_before(books, assets, U64_MAX):
        return False
    return not any(is_blocked(books, x) or has_matured(books, x) or row.is_successor(books, x) for x in assets)


def _charged(books: Books, place: BlockContext, row: ContractRow) -> ContractRow:
    terms = row.decoded_terms()
    calendar = calendar_of(books, terms)
    patience = {each.account: patience_of(terms, row.owed_at, calendar.day_of(each.time_ms)) for each in row.clocks}
    return row.owing(place, with_penalties(books, row, terms, patience))


def _covered(books: Books, place: BlockContext, rows: list[ContractRow]) -> list[ContractRow]:
    positions = Counter[tuple[bytes, bytes]]()
    for account, asset in dict.fromkeys((each.payer, each.asset) for row in rows for each in row.owed):
        free = disposable(books, place, asset, account) - reserved_for_debts(books, place, account, asset)
        positions[account, asset] = max(0, free)

    def book(row: ContractRow, sign: int) -> None:
        for each in row.owed:
            positions[each.payer, each.asset] -= sign * each.total
            positions[row.other(each.payer), each.asset] += sign * each.total

    for row in rows:
        book(row, 1)
    while short := [at for at, row in enumerate(rows) if any(positions[x.payer, x.asset] < 0 for x in row.owed)]:
        book(rows.pop(short[-1]), -1)
    return rows


def _pay(books: Books, place: BlockContext, rows: list[ContractRow]) -> None:
    payments = [(row, each.asset, each.payer, row.other(each.payer)) for row in rows for each in row.owed]
    unpaid = dict(enumerate(each.total for row in rows for each in row.owed))
    while unpaid:
        # Follow the funding backwards, to a payer who expects nothing more, or around a circle.
        receipts = {(payments[at][1], payments[at][3]): at for at in unpaid}
        path = [next(iter(unpaid))]
        while (funding := receipts.get(payments[path[-1]][1:3])) is not None and funding not in path:
            path.append(funding)
        if funding is None:
            row, asset, payer, payee = payments[path[-1]]
            terms = asset, payer, FREE_SPOT, payee, FREE_SPOT, unpaid.pop(path[-1]), Cause.OWNER, 0
            purpose, is_outturn = Purpose(row, row.terms.id), row.is_outturn(books, place, asset)
            move(books, place, Movement(*terms, purpose, is_owed=True, is_outturn=is_outturn))
            continue
        circle = path[path.index(funding) :]
        amount = min(unpaid[at] for at in circle)
        for at in circle:
            _, asset, payer, _ = payments[at]
            if is_concerned(books, require_account(books, payer).flags, asset, payer):
                raise Refused(Reason.ORDER_STOPS)
            unpaid[at] -= amount
        unpaid = {at: rest for at, rest in unpaid.items() if rest}
