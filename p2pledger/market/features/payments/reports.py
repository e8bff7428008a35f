"""The entries of interbank payments in tasks, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from itertools import accumulate, islice

from p2pledger.market.conditions.money import Attestation, Money
from p2pledger.market.feature import (
    CashFlow,
    Receivable,
)
from p2pledger.market.features.payments.indexes import WAITING_PAYMENTS
from p2pledger.market.features.payments.rules import MAX_AT_ONCE, Payment, queue_of
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.shortfalls import lacks_text, short_line
from p2pledger.market.rule import require_asset
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import TaskLine


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield queued payments and due attestations."""
    yield from _queue_tasks(read, accounts)
    yield from _attestation_tasks(read, accounts)


def _attestation_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the attestor's task in the last quarter of an attestation's life, and the bank's notice after its end."""
    for asset, money in read.books.rows(Money):
        attested = read.books.row(Attestation, asset)
        if attested is None or money.quarantined_ms:
            continue
        bank = require_asset(read.books, asset).issuer
        stale_ms = min(attested.as_of_ms + money.greatest_age_ms, U64_MAX) if attested.is_attested else 0
        if money.attestor in accounts and read.block.time_ms > stale_ms - money.greatest_age_ms // 4:
            sentence = f"attest the deposits that back {asset_text(asset)}, or {read.called(bank)} cannot issue it"
            yield TaskLine("attest", asset, money.attestor, stale_ms, sentence)
        if bank in accounts and read.block.time_ms > stale_ms:
            sentence = f"{asset_text(asset)} cannot be issued until {read.called(money.attestor)} attests its deposits"
            yield TaskLine("restricted", asset, bank, 0, sentence)


def _queue_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the payments that wait for reserves, for the payer and the payer's bank."""

    @cache
    def running_totals(asset: bytes) -> dict[bytes, int]:
        """Return the cumulative amount of a payment queue up to each payment, by identifier.

        The bank gets the whole queue, and a customer only the first ``MAX_AT_ONCE`` payments.
        """
        is_bank = require_asset(read.books, asset).issuer in accounts
        queue = dict(islice(queue_of(read.books, asset), None if is_bank else MAX_AT_ONCE))
        return dict(zip(queue, accumulate(queue.values()), strict=True))

    for identifier, row in read.queued(WAITING_PAYMENTS, accounts, DueKind.PAYMENT_RETRY):
        yield from _payment_tasks(read, identifier, row, accounts, running_totals)


def _payment_tasks(
    read: Reading, identifier: bytes, row: Payment, accounts: set[bytes], totals: Callable[[bytes], dict[bytes, int]]
) -> Iterator[TaskLine]:
    books = read.books
    bank = books.asset(row.source_asset)
    concerned = sorted(accounts & ({row.payer} if bank is None else {row.payer, bank.issuer}))
    if not concerned:
        return
    what = f"payment {identifier.hex()[:8]} waits for reserves of the payer's bank"
    money = books.row(Money, row.source_asset)
    if money is not None and read.scope.may_read(money.reserve_account, money.reserve_asset):
        needed = totals(row.source_asset).get(identifier)
        free = books.holding(money.reserve_asset, money.reserve_account).free
        if needed is None:
            what += f": at least {MAX_AT_ONCE} payments are before it"
        elif free < needed:
            what += f": {lacks_text(short_line(read, money.reserve_account, money.reserve_asset, needed, free))}"
            what += " for it and those before it" if needed > row.amount else ""
    for account in concerned:
        yield TaskLine("release_payment", identifier, account, row.expires_ms, what)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the waiting payments. Their money is set aside, so they are secured."""
    for _, row in read.indexed(WAITING_PAYMENTS, read.subjects or None):
        if read.scope.may_read_any((row.payer, row.payee), row.source_asset):
            yield Receivable(row.payee, row.payer, row.source_asset, "payments", row.amount)
            yield Receivable(row.payee, row.payer, row.source_asset, "secured", row.amount)


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield the queued payments to these accounts, as not agreed. A payer's free money already excludes them."""
    for _, row in read.queued(WAITING_PAYMENTS, accounts, DueKind.PAYMENT_RETRY):
        if row.payee in accounts:
            yield CashFlow(row.target_asset, 0, row.amount, "payment", is_agreed=False)
