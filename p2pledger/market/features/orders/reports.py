"""The entries of regulatory orders in tasks and account statements."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.order_effects import rows_over
from p2pledger.market.conditions.orders import OrderRow, OrderStatus, name_of, orders_over
from p2pledger.market.conditions.parties import accounts_of, beneficial_party_of, holder_of
from p2pledger.market.features.orders.indexes import APPEALED_ORDERS, ORDERS_NAMING
from p2pledger.market.features.orders.rules import MAX_APPEALS
from p2pledger.market.features.orders.views import may_read_order
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.features.parties.reports import HolderSearch
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.frozen import is_wholly_frozen
from p2pledger.market.reading.indexes import EVERYBODY
from p2pledger.market.reading.terms import units_text
from p2pledger.market.rule import require_asset
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import DAY_MS, time_text

_REVIEW_MS: Final = 30 * DAY_MS
"""How long an appeal is listed as a task. No operation dismisses one."""
_SEIZURE_NOTICE_MS: Final = 7 * DAY_MS


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the orders that restrict these accounts, and the appeals that they must review."""
    yield from _subject_tasks(read, accounts)
    yield from _share_tasks(read, accounts)
    yield from _review_tasks(read, accounts)


def order_text(read: Reading, row: OrderRow) -> str:
    """Describe an order's power, scope, regulators and expiry."""
    units = read.labels.asset(row.asset) if row.asset else "all assets"
    if row.quantity:
        units = units_text(read, row.quantity, row.asset)
    subject = read.called(row.party or row.account) if row.party or row.account else "all holders"
    text = f"{row.power.name.lower().replace('_', ' ')} of {units} of {subject}"
    if row.is_market_stop:
        text = "market-wide stop"
    elif row.lifts:
        text = f"release of {name_of(row.lifts)}"
    elif row.target:
        text += f" to {read.called(row.target)}"
    text += f", by {read.called(row.authority)} and {read.called(row.approver)}"
    return text + (f", until {time_text(row.expires_ms)}" if row.expires_ms else "")


def _subject_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    if read.books.is_empty(OrderRow.table):
        return
    subjects, holders = _accounts_by_subject(read, accounts), HolderSearch(read, accounts)
    for identifier, row in read.indexed(ORDERS_NAMING, {*subjects, EVERYBODY}):
        if not _is_listed(row, read.block.time_ms):
            continue
        if row.account:
            account = row.account if row.account in accounts else b""
        elif row.party:
            account = subjects.get(row.party, b"")
        elif row.is_market_stop:
            account = min(accounts, key=lambda each: (not read.name(each), each))
        else:
            issuer = require_asset(read.books, row.asset).issuer
            account = issuer if issuer in accounts else holders.find(row.asset)
        if account and may_read_order(read, row):
            yield _subject_task(read, identifier, row, account, accounts)
        elif account and _covers(read.books, identifier, row, account):
            # A custodian sees the hold on the account, as in its positions, but not the order over its owner.
            yield TaskLine("restricted", b"", account, 0, f"{name_of(identifier)} covers this account")


def _share_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the shares that a freeze of their broker or omnibus account stops. The order's terms stay hidden."""
    if read.books.is_empty(OrderRow.table):
        return
    for key, share in read.indexed(SHARES, accounts):
        omnibus, asset, customer = key[:32], key[32:48], key[48:]
        is_named = any(subject != NOBODY for _, subject, _, _ in rows_over(read.books, asset, omnibus))
        if is_named and is_wholly_frozen(read, asset, omnibus) and read.scope.looks_through(omnibus, asset, customer):
            sentence = f"your {units_text(read, share.amount, asset)} at {read.called(omnibus)} cannot move"
            yield TaskLine("restricted", asset, customer, 0, f"{sentence}: the omnibus account is frozen")


def _covers(books: Books, identifier: bytes, row: OrderRow, account: bytes) -> bool:
    return any(identifier in orders_over(books, asset, account) for asset in {asset for _, asset in row.over})


def _accounts_by_subject(read: Reading, accounts: set[bytes]) -> dict[bytes, bytes]:
    """Map each account, and each beneficial owner that the reader may know, to the account that gets its task."""
    known = [each for each in sorted(accounts) if not read.scope.hides_customer(each)]
    return {beneficial_party_of(read.books, each) or each: each for each in known} | {each: each for each in known}


def _is_listed(row: OrderRow, now_ms: int) -> bool:
    """Return whether an order is in force, or is a seizure that is recent or can still be appealed."""
    if row.takes and row.status is OrderStatus.EXECUTED:
        return now_ms <= max(row.appeal_until_ms, row.ended_ms + _SEIZURE_NOTICE_MS)
    return not row.lifts and row.stands_at(now_ms)


def _subject_task(read: Reading, identifier: bytes, row: OrderRow, account: bytes, accounts: set[bytes]) -> TaskLine:
    now_ms, sentence = read.block.time_ms, f"{name_of(identifier)}: {order_text(read, row)}"
    is_in_force = row.stands_at(now_ms)
    is_in_time = now_ms <= row.appeal_until_ms if row.appeal_until_ms else is_in_force
    is_of_customer = not row.account and row.party not in (b"", holder_of(read.books, account))
    if not is_in_force:
        sentence += "; it is executed"
    if any(each.party in accounts for each in row.appeals):
        sentence += "; your appeal is recorded"
    elif is_in_time and not is_of_customer and len(row.appeals) < MAX_APPEALS:
        deadline_ms = min(filter(None, (row.appeal_until_ms, row.expires_ms if is_in_force else 0)), default=0)
        return TaskLine("appeal_order", identifier, account, deadline_ms, f"{sentence}; you may appeal")
    if is_in_force:
        return TaskLine("restricted", identifier, account, row.expires_ms, sentence)
    return TaskLine("wait", identifier, account, 0, sentence)


def _review_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the recently appealed orders that these accounts have signed."""
    for identifier, row in read.indexed(APPEALED_ORDERS, accounts):
        if read.block.time_ms < row.appeals[-1].time_ms + _REVIEW_MS:
            others = f" and {len(row.appeals) - 1} more" if row.appeals[1:] else ""
            what = f"{name_of(identifier)} was appealed by {read.called(row.appeals[-1].party)}{others}"
            for account in sorted(accounts & {row.authority, row.approver}):
                yield TaskLine("review_appeal", identifier, account, 0, what)


def accounts_concerned(books: Books, key: bytes, row: OrderRow) -> Iterator[bytes]:
    """Yield the accounts that are notified of an order. ``NOBODY`` stands for all holders of an asset."""
    if not (row.party or row.account):
        yield NOBODY
        return
    yield from (row.authority, row.approver, row.target, row.party, row.account)
    if row.party:
        yield from accounts_of(books, row.party)
