"""The entries of corporate actions in tasks and exposure."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.corporate_actions import ActionRow, ActionStatus, Entitled, payable
from p2pledger.market.feature import (
    Receivable,
)
from p2pledger.market.features.contracts.views import untold_text
from p2pledger.market.features.corporate_actions import reorganisation_views
from p2pledger.market.features.corporate_actions.bonds import STALLED, BondRow
from p2pledger.market.features.corporate_actions.forecast import still_to_pay
from p2pledger.market.features.corporate_actions.forecast_units import UnitsForecast
from p2pledger.market.features.corporate_actions.indexes import WAITING_BONDS
from p2pledger.market.features.corporate_actions.servicing import drawable_money
from p2pledger.market.features.corporate_actions.views import lacking, missing_text, unpaid_actions
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.terms import units_text
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import day_text


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the payments that an issuer must fund, open elections, and the rates that serviced bonds wait for."""
    for key, row in read.queued(WAITING_BONDS, accounts, DueKind.BOND):
        yield from _bond_tasks(read, key[1:17], row, accounts)
    yield from _funding_tasks(read, accounts)
    yield from reorganisation_views.tasks(read, accounts)


def _funding_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the payments that an issuer has yet to fund, from their announcement on.

    The ledger draws a serviced bond's payments, so they are listed only if the issuer's money does not cover them all.
    """
    own = [(identifier, row) for identifier, row in unpaid_actions(read) if row.terms.by in accounts]
    left: dict[tuple[bytes, bytes], int] = {}
    for identifier, row in sorted(own, key=lambda each: (each[1].pay_ms, each[1].terms.kind)):
        terms, missing = row.terms, _missing_funds(read, row, accounts)
        if missing <= 0:
            continue
        if row.is_drawn:
            holding = terms.by, terms.money
            left[holding] = left.get(holding, drawable_money(read.books, read.block, row)) - missing
            if left[holding] >= 0 and not lacking(read, row):
                continue
        if row.status < ActionStatus.RECORDED:
            what = f"{read.called(terms.by)} has to pay in {units_text(read, missing, terms.money)} more"
            what += f", on today's holdings; the record date is {day_text(terms.record_day)}"
        else:
            what = missing_text(read, row)
        sentence = f"{terms.kind.name.lower()} of {read.labels.asset(terms.asset)}: {what}"
        yield TaskLine("fund_action", identifier, terms.by, row.pay_ms, sentence)


def _missing_funds(read: Reading, row: ActionRow, accounts: set[bytes]) -> int:
    """Return the amount that an action lacks. It is an estimate until the holders are recorded."""
    if row.status >= ActionStatus.RECORDED:
        return row.missing
    if row.is_for_vote or row.terms.kind is ActionKind.REORGANISATION:
        return 0
    forecast = UnitsForecast(read, row)
    return still_to_pay(read, forecast, forecast.action, accounts) - row.paid_in


def _bond_tasks(read: Reading, asset: bytes, row: BondRow, accounts: set[bytes]) -> Iterator[TaskLine]:
    if row.untold == STALLED:
        if row.terms.by in accounts:
            what = f"{read.labels.asset(asset)} needs new terms: {STALLED}"
            yield TaskLine("service_bond", asset, row.terms.by, row.next_ms, what)
    else:
        untold = untold_text(read, row.terms.publishers, row.untold, row.next_ms)
        what = f"interest of {read.labels.asset(asset)}: {untold}"
        for account in accounts & {row.terms.by, *row.terms.publishers}:
            operation = "publish_value" if account in row.terms.publishers else "wait"
            yield TaskLine(operation, asset, account, row.next_ms, what)


def exposure(read: Reading) -> Iterator[Receivable]:
    """Yield each holder's entitlement to an underfunded action whose payment time has passed."""
    for identifier, row in unpaid_actions(read):
        if row.status is not ActionStatus.RECORDED or not row.missing or row.pay_ms > read.block.time_ms:
            continue
        terms = row.terms
        wanted = sorted(read.subjects) if read.subjects and terms.by not in read.subjects else [b""]
        for account, units in chain.from_iterable(_holders(read, identifier, terms, each) for each in wanted):
            if read.scope.may_read_any((account, terms.by)):
                amount = payable(terms, units)
                yield Receivable(account, terms.by, terms.money, "overdue", amount)
                yield Receivable(
                    account, terms.by, terms.money, "secured", min(amount, amount * row.paid_in // row.due)
                )


def _holders(read: Reading, identifier: bytes, terms: AnnounceAction, account: bytes) -> Iterator[tuple[bytes, int]]:
    """Yield (account, units) for the holders entitled to an action: only ``account``, or all if it is empty."""
    if terms.kind is ActionKind.REDEMPTION:
        return ((key[16:], each.total) for key, each in read.books.rows(Holding, terms.asset + account))
    entitled = read.books.rows(Entitled, Entitled.prefix(identifier, account))
    return ((key[33:65], each.units) for key, each in entitled if not each.customer)
