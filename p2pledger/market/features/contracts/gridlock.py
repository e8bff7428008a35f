"""Settles late payments of contracts and repos that are covered together, but not one by one (rules version 7).

A desk repays one loan out of the next, whose lender may be waiting for a third. So nobody defaults at the first
attempt, and each retry starts here:

1. Gather the late contracts that owe a payer the asset which it owes, then theirs, up to ``MAX_STEPS``.
2. While an account's net position is not covered, drop the last gathered contract in which it pays that asset.
3. Make each payment after those that fund it. Payments that form a circle are set off by their smallest amount.

Units therefore move only between the two sides of a contract, and pass all guards. No guard sees a set-off, so an
account that an order or a debt concerns takes part in none. A repo counts as a contract here, and its own task brings
it in (``repo/legs.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.concerns import is_concerned
from p2pledger.market.conditions.gridlock import Candidates, DueStep, covered_steps, gather_steps
from p2pledger.market.conditions.reorganisations import closed_before
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.features.contracts.income import note_late_income
from p2pledger.market.features.contracts.lateness import grace_terms_of, is_blocked, with_penalties
from p2pledger.market.features.contracts.proceeds import has_matured
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus, LateReceipt, require_contract, wake
from p2pledger.market.features.contracts.terms import calendar_of
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import Due, DueKind, due_key
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason


def settle_jointly(books: Books, block: BlockContext, row: ContractRow) -> tuple[bool, int]:
    """Make the covered payments among a late contract and those that fund it. Return whether any were, and the cost.

    If so, the tasks of the paid contracts and of this one are due at once.
    """
    if not _is_plain(books, row):
        return False, 0
    paid, cost = settle_steps(books, block, _step_of(books, block, row), partial(late_contracts, books, block))
    if paid and row.terms.id not in paid:
        wake(books, row.terms.id, row, block.time_ms)
    return bool(paid), cost


def settle_steps(
    books: Books, block: BlockContext, first: DueStep, find: Callable[[bytes, bytes], Candidates]
) -> tuple[list[bytes], int]:
    """Make the covered steps among ``first`` and those that fund it. Return their identifiers, and the cost."""
    steps, cost = gather_steps(first, find)
    mark = books.savepoint()
    group = covered_steps(books, block, steps)[0] if steps[1:] else []
    if all(each is first for each in group):
        return [], cost
    try:
        for each in group:
            each.record()
        _make(books, block, [movement for each in group for movement in each.movements])
    except Refused:
        books.roll_back_to(mark)
        return [], cost
    return [each.id for each in group], cost


def late_contracts(books: Books, block: BlockContext, account: bytes, asset: bytes) -> Candidates:
    def read(identifier: bytes) -> DueStep | None:
        row = require_contract(books, identifier)
        is_queued = books.row(Due, due_key(row.next_ms, DueKind.CONTRACT, identifier)) is not None
        return _step_of(books, block, row) if is_queued and _is_plain(books, row) else None

    for key, _ in books.rows(LateReceipt, LateReceipt.prefix(account, asset)):
        yield key[49:], partial(read, key[49:])


def _step_of(books: Books, block: BlockContext, row: ContractRow) -> DueStep:
    def record() -> None:
        due_ms = calendar_of(books, row.decoded_terms()).settlement_ms(row.owed_at // DAY)
        note_late_income(books, block, row, due_ms)
        paid = replace(row, status=ContractStatus.RUNNING, owed=(), deliveries=(), blocked="")
        wake(books, row.terms.id, paid, block.time_ms)

    charged, movements = _charged(books, block, row), []
    for each in charged.owed:
        terms = each.asset, each.payer, FREE_SPOT, row.other(each.payer), FREE_SPOT, each.total, Cause.OWNER, 0
        is_outturn = row.is_outturn(books, block, each.asset)
        movements.append(Movement(*terms, Purpose(charged, row.terms.id), is_owed=True, is_outturn=is_outturn))
    return DueStep(row.terms.id, movements, record)


def _is_plain(books: Books, row: ContractRow) -> bool:
    """Return whether only a shortage delays a contract's payments, and no corporate action replaces their assets."""
    assets = [each.asset for each in row.owed]
    if all(each.is_stopped for each in row.clocks) or closed_before(books, assets, U64_MAX):
        return False
    return not any(is_blocked(books, x) or has_matured(books, x) or row.is_successor(books, x) for x in assets)


def _charged(books: Books, block: BlockContext, row: ContractRow) -> ContractRow:
    terms = row.decoded_terms()
    calendar = calendar_of(books, terms)
    grace = {each.account: grace_terms_of(terms, row.owed_at, calendar.day_of(each.time_ms)) for each in row.clocks}
    return row.owing(block, with_penalties(books, block, row, terms, grace))


def _make(books: Books, block: BlockContext, movements: list[Movement]) -> None:
    sources = [(each.asset, each.source, each.source_spot) for each in movements]
    targets = [(each.asset, each.target, each.target_spot) for each in movements]
    unpaid = dict(enumerate(each.amount for each in movements))
    while unpaid:
        # Follow the funding backwards, to a payer who expects nothing more, or around a circle.
        receipts = {targets[at]: at for at in unpaid}
        path = [next(iter(unpaid))]
        while (funding := receipts.get(sources[path[-1]])) is not None and funding not in path:
            path.append(funding)
        if funding is None:
            move(books, block, replace(movements[path[-1]], amount=unpaid.pop(path[-1])))
            continue
        circle = path[path.index(funding) :]
        amount = min(unpaid[at] for at in circle)
        for at in circle:
            asset, payer, _ = sources[at]
            if payer and is_concerned(books, require_account(books, payer).flags, asset, payer):
                raise Refused(Reason.ORDER_STOPS)
            unpaid[at] -= amount
        unpaid = {at: rest for at, rest in unpaid.items() if rest}
