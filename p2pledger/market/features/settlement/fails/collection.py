"""Collects penalties by direct debit, oldest first.

A market's owner sets the rates and names the price publishers, so it could make a penalty arbitrarily large. This gives
it no power over anyone's money: the ledger debits an account only under that account's own mandate, up to its daily
limit. The uncollected amount stays owed, and is retried after every cut-off.

From rules version 8 on, a broker's mandate pays what that of its sub-account does not, since the broker bound the
trade. An account with keys of its own could draw on it in collusion with the creditor, so it has only its own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice, takewhile
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow, require_calendar
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.parties import customer_of, holder_of, same_party
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, IndebtedCustomer, Mandate, Penalty, mandate_id
from p2pledger.market.features.settlement.fails.totals import count_change
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.movement import Cause, Movement, Purpose
from p2pledger.market.holdings.pacing import SLOT_MS, SLOT_TASKS
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.dates import DAY_MS

DEBTS_AT_ONCE: Final = 64


def after_cut_off_ms(calendar: CalendarRow, time_ms: int) -> int:
    """Return the first millisecond after the next cut-off that has not passed."""
    day = calendar.business_day_from(calendar.day_of(time_ms))
    while calendar.cut_off_ms(day) < time_ms:
        day = calendar.business_day_from(day + 1)
    return calendar.cut_off_ms(day) + 1


def note_debt(books: Books, block: BlockContext, calendar: str, instruction: bytes, penalty: Penalty) -> None:
    """List a penalty as unpaid, and schedule its immediate collection if there is a mandate."""
    identifier = mandate_id(penalty.debtor, calendar, penalty.money)
    key = Debt.key(identifier, penalty.day.to_bytes(4, "big"), instruction, penalty.leg.to_bytes(2, "big"))
    count_change(books, block, key, penalty.creditor, penalty.amount - penalty.paid)
    books.put(Debt, key, Debt(penalty.key_under(instruction)))
    mandate = books.row(Mandate, Mandate.key(identifier))
    if mandate is None:
        books.put(Mandate, Mandate.key(identifier), Mandate(penalty.debtor, calendar, penalty.money))
    if (mandate and mandate.daily_limit) or responsible_broker(books, block, penalty.debtor):
        schedule(books, block.time_ms, DueKind.COLLECT_PENALTIES, identifier)


def responsible_broker(books: Books, block: BlockContext, account: bytes) -> bytes | None:
    """Return the broker whose mandate also pays an account's penalties."""
    return holder_of(books, account) if block.has(Gate.FIRMS_ARE_RESPONSIBLE) and customer_of(books, account) else None


def present_to_broker(books: Books, block: BlockContext, identifier: bytes) -> None:
    """Schedule the collection from an indebted sub-account that its broker's mandate does not list yet."""
    mandate = books.row(Mandate, Mandate.key(identifier))
    if mandate is not None and (broker := responsible_broker(books, block, mandate.account)):
        key = IndebtedCustomer.key(mandate_id(broker, mandate.calendar, mandate.money), identifier)
        if books.row(IndebtedCustomer, key) is None:
            schedule(books, block.time_ms, DueKind.COLLECT_PENALTIES, identifier)


def payers_of(books: Books, block: BlockContext, calendar: str, penalty: Penalty) -> list[bytes]:
    """Return the accounts whose mandates pay a penalty, in that order; the debtor if there is no mandate."""
    accounts = [penalty.debtor]
    broker = responsible_broker(books, block, penalty.debtor)
    if broker and not same_party(books, broker, penalty.creditor):
        accounts.append(broker)
    mandates = (books.row(Mandate, Mandate.key(mandate_id(each, calendar, penalty.money))) for each in accounts)
    return [each.account for each in mandates if each and each.daily_limit] or [penalty.debtor]


def debts_of(books: Books, mandate: bytes, after: bytes = b"") -> Iterator[tuple[bytes, Debt, Penalty]]:
    """Yield (key, debt, penalty) for a mandate's unpaid penalties, oldest first."""
    for key, debt in books.rows(Debt, Debt.prefix(mandate), after or None):
        penalty = books.row(Penalty, debt.penalty)
        assert penalty is not None, "the state is broken: a debt without its penalty"
        yield key, debt, penalty


def collect_penalties(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: collects a mandate's next debts, the last in part if necessary. The cost is their number."""
    mandate = books.row(Mandate, Mandate.key(reference))
    broker = responsible_broker(books, block, mandate.account) if mandate else None
    if mandate is None or not (mandate.daily_limit or broker):
        return 1
    debts = list(islice(debts_of(books, reference, mandate.after), DEBTS_AT_ONCE))
    mandate, has_more = _debit(books, block, mandate, debts)
    if broker and debts:
        has_more |= _debit_broker(books, block, broker, reference, mandate, debts[-1][0])
    after = debts[-1][0] if has_more and len(debts) == DEBTS_AT_ONCE else b""
    if mandate.after_customer:
        mandate = replace(mandate, after_customer=_schedule_customers(books, block, reference, mandate.after_customer))
    books.put(Mandate, Mandate.key(reference), replace(mandate, after=after))
    has_debts = any(debts_of(books, reference))
    if broker:
        key = IndebtedCustomer.key(mandate_id(broker, mandate.calendar, mandate.money), reference)
        books.put(IndebtedCustomer, key, IndebtedCustomer() if has_debts else None)
    if has_debts:
        calendar = require_calendar(books, mandate.calendar)
        pause_ms = SLOT_MS if block.has(Gate.SETTLEMENT_QUEUE) else 0
        again_ms = block.time_ms + pause_ms if after else after_cut_off_ms(calendar, block.time_ms)
        schedule(books, again_ms, DueKind.COLLECT_PENALTIES, reference)
    return len(debts)


def _schedule_customers(books: Books, block: BlockContext, mandate: bytes, after: bytes) -> bytes:
    """Schedule the collection from a broker's next indebted sub-accounts. Return the cursor; empty after the last."""
    keys = [key for key, _ in islice(books.rows(IndebtedCustomer, IndebtedCustomer.prefix(mandate), after), SLOT_TASKS)]
    for key in keys:
        schedule(books, block.time_ms, DueKind.COLLECT_PENALTIES, key[33:65])
    if len(keys) < SLOT_TASKS:
        return b""
    schedule(books, block.time_ms + SLOT_MS, DueKind.COLLECT_PENALTIES, mandate)
    return keys[-1]


def _debit_broker(
    books: Books, block: BlockContext, broker: bytes, reference: bytes, own: Mandate, last: bytes
) -> bool:
    """Pay a sub-account's next debts to others under its broker's mandate. Return whether it reached the last."""
    key = Mandate.key(mandate_id(broker, own.calendar, own.money))
    if (mandate := books.row(Mandate, key)) is None:
        return False
    unpaid = takewhile(lambda each: each[0] <= last, debts_of(books, reference, own.after))
    debts = [(at, debt, penalty) for at, debt, penalty in unpaid if not same_party(books, broker, penalty.creditor)]
    mandate, has_more = _debit(books, block, mandate, debts)
    books.put(Mandate, key, mandate)
    return has_more


def _debit(
    books: Books, block: BlockContext, mandate: Mandate, debts: Sequence[tuple[bytes, Debt, Penalty]]
) -> tuple[Mandate, bool]:
    """Pay debts under a mandate. Return it, for the caller to store, and whether it reached the last debt."""
    account, money, today = mandate.account, mandate.money, block.time_ms // DAY_MS
    debited = mandate.debited if mandate.day == today else 0
    for key, debt, penalty in debts:
        free = books.holding(money, account).free - allocated(books, account, money)
        amount = min(penalty.amount - penalty.paid, mandate.daily_limit - debited, free)
        if amount <= 0:
            return replace(mandate, day=today, debited=debited), False
        mark, purpose = books.savepoint(), Purpose(penalty, debt.penalty[1:33])
        try:
            move(
                books,
                block,
                Movement(money, account, FREE_SPOT, penalty.creditor, FREE_SPOT, amount, Cause.OWNER, 0, purpose),
            )
        except Refused:
            books.roll_back_to(mark)
            continue
        debited += amount
        note_payment(books, block, key, debt, penalty, amount)
    return replace(mandate, day=today, debited=debited), True


def note_payment(books: Books, block: BlockContext, key: bytes, debt: Debt, penalty: Penalty, amount: int) -> None:
    """Record a payment of a penalty, and unlist the penalty if it is paid in full."""
    count_change(books, block, key, penalty.creditor, -amount)
    books.put(Penalty, debt.penalty, replace(penalty, paid=penalty.paid + amount))
    if penalty.paid + amount == penalty.amount:
        books.put(Debt, key, None)
