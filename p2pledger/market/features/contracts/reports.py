"""The entries of contracts in tasks, exposure and the cash ladder."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.observed import Observed, Unplanned
from p2pledger.market.contracts.progress import pending
from p2pledger.market.contracts.running import Contract, Event, State
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.feature import (
    CashFlow,
    Receivable,
    UnknownFlows,
    direction,
)
from p2pledger.market.features.contracts.indexes import OPEN_CONTRACTS, WAITING_MARGINS, open_contracts
from p2pledger.market.features.contracts.rows import (
    ContractRow,
    ContractStatus,
    MarginRow,
    pledges_of,
    require_contract,
)
from p2pledger.market.features.contracts.terms import running
from p2pledger.market.features.contracts.views import margin_steps, next_step
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.views import TaskLine

_LOANS: Final = frozenset({"PAM", "LAM", "NAM", "ANN", "LAX", "CLM", "UMP"})
"""The contract types whose notional is lent. The notional of a swap or an option is not owed."""


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield late payments, margin calls, and the values that contracts wait for."""
    for key, row in read.queued(OPEN_CONTRACTS, accounts, DueKind.CONTRACT):
        yield from _contract_tasks(read, key[1:33], row, accounts)
    for key, margin in read.queued(WAITING_MARGINS, accounts, DueKind.MARGIN):
        yield from _margin_tasks(read, key[1:33], margin, accounts)


def _contract_tasks(read: Reading, identifier: bytes, row: ContractRow, accounts: set[bytes]) -> Iterator[TaskLine]:
    if row.status is ContractStatus.RUNNING:
        return
    operation, needed, what = next_step(read, row)
    for account in needed & accounts:
        yield TaskLine(operation, identifier, account, row.next_ms, what)
    if operation == "publish_value" and needed:
        for account in sorted(accounts & {row.terms.by, row.terms.other} - needed):
            yield TaskLine("wait", identifier, account, row.next_ms, what)


def _margin_tasks(read: Reading, identifier: bytes, margin: MarginRow, accounts: set[bytes]) -> Iterator[TaskLine]:
    for step in margin_steps(read, require_contract(read.books, identifier), margin):
        for account in step.accounts & accounts:
            yield TaskLine(step.operation, identifier, account, step.due_ms, step.text)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield the overdue payments, collateral and loan principal of running contracts."""
    for key, row in read.indexed(OPEN_CONTRACTS, read.subjects or None):
        if not read.scope.may_read_any((row.terms.by, row.terms.other)):
            continue
        for owed in row.owed:
            yield Receivable(row.other(owed.payer), owed.payer, owed.asset, "overdue", owed.total)
        for account, asset, amount in pledges_of(read.books, key[1:33]):
            yield Receivable(row.other(account), account, asset, "secured", amount)
        state = State.decode(row.state)
        try:
            contract = running(read.books, row.terms, row.exercised, state.time, row.rules_version)
        except InvalidInput:
            continue  # The ledger dissolves it at its next event.
        if contract.terms.contractType in _LOANS and state.notional:
            lender = row.terms.by if contract.sign * state.notional > 0 else row.terms.other
            currency = contract.terms.currency
            # A currency of account that is no asset of the ledger has no register, and counts in whole units.
            asset = asset_id(currency) if "@" in currency else currency.encode()[:12].ljust(12, b"\0")
            amount = abs(state.notional) * 10 ** read.decimals(asset) // ONE
            lent = {asset: amount}
            if read.books.asset(asset):
                lent = row.in_present_units(read.books, lent, read.block)
            yield from (Receivable(lender, row.other(lender), each, "loans", units) for each, units in lent.items())


def projected(
    books: Books,
    terms: Terms,
    state: bytes,
    exercised: int,
    rules_version: int,
    assumed: Observed,
    progress: bytes = b"",
) -> list[Event]:
    """Return the remaining events of a contract, from the side of ``by``. InvalidInput if a value is unknown."""
    return _pending(books, terms, state, exercised, rules_version, assumed, progress).project(State.decode(state))


def _pending(
    books: Books, terms: Terms, state: bytes, exercised: int, rules_version: int, assumed: Observed, progress: bytes
) -> Contract:
    calendars = {row.name: row.is_business_day for _, row in books.rows(CalendarRow)}
    observed = replace(assumed, events=(Unplanned(exercised, "XD"),) if exercised else ())
    version = rules_version or AgreeContract.rules_version
    return pending(terms, observed, calendars.get(terms.calendar), version, State.decode(state), progress)


def _known_payments(read: Reading, row: ContractRow) -> tuple[list[tuple[bytes, Event]], bool]:
    """Return (asset, event) of the payments before the first unknown value, and whether that is all of them."""
    found: list[tuple[bytes, Event]] = []
    try:
        terms, state = Terms.decode(row.terms.terms), State.decode(row.state)
        progress = row.known_progress(read.books, read.block)
        contract = _pending(read.books, terms, row.state, row.exercised, row.rules_version, Observed(), progress)
        with suppress(InvalidInput):
            return [(asset_id(event.currency), event) for event in contract.project(state) if event.payoff], True
        while step := contract.next(state):
            event, state = step
            if event.payoff:
                found.append((asset_id(event.currency), event))
    except InvalidInput:
        pass
    return found, False


def cash_flows(read: Reading, accounts: set[bytes]) -> Iterator[CashFlow | UnknownFlows]:
    """Yield the overdue and projected payments and the margin calls of these accounts' running contracts.

    Pledged money returns with a contract's last payment.
    """
    books = read.books
    for identifier, row in open_contracts(read, accounts):
        for owed in row.owed:
            yield CashFlow(
                owed.asset, 0, direction(accounts, row.other(owed.payer), owed.payer) * owed.total, "contract"
            )
        payments, is_complete = _known_payments(read, row)
        sign = direction(accounts, row.terms.by, row.terms.other)
        for asset, event in payments:
            amount = (event.payoff * 10 ** read.decimals(asset) + ONE // 2) // ONE
            for each, units in row.in_present_units(books, {asset: amount}, read.block).items():
                yield CashFlow(each, event.time // DAY, sign * units, "contract")
        margin = books.row(MarginRow, MarginRow.key(identifier))
        calls = [(each.payer, each.asset, each.total) for each in margin.call] if margin else []
        yield from (CashFlow(asset, 0, -amount, "margin") for payer, asset, amount in calls if payer in accounts)
        if not is_complete:
            yield UnknownFlows(identifier)
            continue
        last_day = payments[-1][1].time // DAY if payments else 0
        for account, asset, amount in (*calls, *pledges_of(books, identifier)):
            if account in accounts and (payments or row.owed):
                yield CashFlow(asset, last_day, amount, "margin")
