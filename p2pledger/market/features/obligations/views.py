"""The view of a party's obligations, and their entries in tasks, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH
from p2pledger.market.conditions.debts import Payable
from p2pledger.market.conditions.valuation import lapse_of
from p2pledger.market.feature import CashFlow, Receivable
from p2pledger.market.features.obligations.rows import (
    Claimable,
    DebtCause,
    Obligation,
    OwedBy,
    OwedTo,
    is_retained,
    listed,
)
from p2pledger.market.reading.access import PAGE, Reading, optional
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.obligations import ObligationLine, Obligations
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import amount_text, decimal_text
from p2pledger.primitives.text.dates import DAY_MS, day_text

_MAX_TASKS: Final = 200
"""The limit on tasks for a party's debts, and separately for its claims, since an issuer may owe a million holders.

The last task names the command that lists the rest.
"""

_Entry = tuple[bytes, bytes, Obligation]
"""A listed obligation: its key in the index, its identifier and its row."""


def owed_by(books: Books, accounts: Iterable[bytes], after: bytes = b"") -> Iterator[_Entry]:
    """Yield the debts of these accounts, in key order."""
    for account in sorted(accounts):
        for key, entry in books.rows(OwedBy, OwedBy.prefix(account), after or None):
            yield key, entry.obligation, listed(books, entry.obligation)


def owed_to(books: Books, accounts: Iterable[bytes], after: bytes = b"") -> Iterator[_Entry]:
    """Yield the debts to these accounts, in key order."""
    for account in sorted(accounts):
        for key, _ in books.rows(OwedTo, OwedTo.prefix(account), after or None):
            yield key, key[49:], listed(books, key[49:])


def obligations(read: Reading, fields: Fields) -> Obligations:
    """A page of the obligations that a party owes, then of those owed to it."""
    party, after = fields.binary("party", 32), optional(fields, "after", PART_KEY_WIDTH)
    accounts = tuple(read.accounts_for("the obligations of", party))
    page = list(islice(owed_by(read.books, accounts, after), PAGE))
    lines = [_line(read, identifier, row) for _, identifier, row in page]
    claims = list(islice(owed_to(read.books, accounts, after), PAGE - len(page)))
    own = set(accounts)
    lines += [_line(read, identifier, row) for _, identifier, row in claims if row.debtor not in own]
    page += claims
    return Obligations(accounts, tuple(lines), page[-1][0] if len(page) == PAGE else b"")


def _line(read: Reading, identifier: bytes, row: Obligation) -> ObligationLine:
    amount = decimal_text(row.amount, read.decimals(row.asset))
    return ObligationLine(
        identifier, row.debtor, row.creditor, row.asset, amount, row.cause.name.lower(), row.reference, row.since_ms,
        bool(row.customer),
    )  # fmt: skip


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a task for each debt of these accounts, and a notice for each debt to them."""
    for entries in (owed_by, owed_to):
        for number, (key, identifier, row) in enumerate(islice(entries(read.books, accounts), _MAX_TASKS + 1)):
            sentence = (
                f"{read.called(row.debtor)} owes {read.called(row.creditor)} "
                f"{amount_text(row.amount, read.decimals(row.asset))} {read.labels.asset(row.asset)} since "
                f"{day_text(row.since_ms // DAY_MS)} ({row.cause.name.lower().replace('_', ' ')})"
            )
            is_due = entries is owed_by
            if is_retained(read.books, row):
                sentence, is_due = sentence + ", to be returned when the debt that it secures has ended", False
            elif row.cause is DebtCause.HELD:
                sentence, is_due = sentence + ", to be paid as soon as the creditor may receive it", False
            elif lapse_of(read.books, read.block, row.asset):
                sentence, is_due = sentence + ", to be valued when the depository publishes their last price", False
            if number == _MAX_TASKS:
                sentence += "; `p2pledger market obligation list` lists the others"
            yield TaskLine(
                "pay_obligation" if is_due else "wait", identifier, key[1:33], is_due * row.since_ms, sentence
            )


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield each obligation that the reader may read. Held money and retained collateral are not overdue."""
    books, subjects = read.books, read.subjects
    rows: Iterable[Obligation] = (row for _, row in books.rows(Obligation))
    if subjects:
        claims = (row for _, _, row in owed_to(books, subjects) if row.debtor not in subjects)
        rows = chain((row for _, _, row in owed_by(books, subjects)), claims)
    for row in rows:
        if read.scope.may_read_any((row.debtor, row.creditor)):
            is_held = row.cause is DebtCause.HELD or is_retained(books, row)
            yield Receivable(row.creditor, row.debtor, row.asset, "conditional" if is_held else "overdue", row.amount)


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow]:
    """Yield each account's sums as due today. Overdue claims are listed, but left out of the expected balance."""
    for account in sorted(accounts):
        for key, debts in read.books.rows(Payable, Payable.prefix(account)):
            yield CashFlow(key[33:49], 0, -int.from_bytes(debts.total, "big"), "obligation")
        for key, claims in read.books.rows(Claimable, Claimable.prefix(account)):
            yield CashFlow(key[33:49], 0, int.from_bytes(claims.total, "big"), "obligation", is_agreed=False)
