"""Margin calls: all repos of an agreement are valued together at the settlement time of each business day.

A shortfall above the threshold is called in full (``conditions/margin_calls.py``). Until the deadline the debtor
chooses how to meet the call. Then the ledger pledges the debtor's free money; if that is insufficient, the debtor
defaults. ``Prices.value`` deals with a security that has no fresh price, and the publishers get a task.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.margin_calls import (
    credit_pledge,
    deadline_on,
    overdue_total,
    restart_calls,
    revalue_calls,
)
from p2pledger.market.features.contracts.lateness import is_blocked
from p2pledger.market.features.contracts.terms import RETRY_MS
from p2pledger.market.features.repo.cover import Prices, margin_needed
from p2pledger.market.features.repo.deadlines import retry_ms
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.income import actions_on, current_repos
from p2pledger.market.features.repo.legs import release_idle_margin
from p2pledger.market.features.repo.rows import (
    ON_TIME,
    AgreementRow,
    RepoRow,
    calendar_under,
    debts_under,
    put_agreement,
    require_agreement,
)
from p2pledger.market.rule import (
    BlockContext,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

_COST: Final = 4
"""The base cost of a valuation in settled legs. Each repo, debt and corporate action that it reads adds one."""


type UpdateCalls = Callable[[Books, BlockContext, AgreementRow, Sequence[RepoRow]], AgreementRow]
"""``update_calls``, or its frozen predecessor."""


def value_agreement(update: UpdateCalls, books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: records income, and makes, renews or drops the margin call."""
    row, delivery = require_agreement(books, reference), Delivery()
    if row.net_payer or release_idle_margin(books, reference, delivery):
        delivery.make(books, block)
        put_agreement(books, row if row.net_payer else replace(row.with_call(ON_TIME, 0), untold=""), 0)
        return _COST
    row = row.after_outage(books, block)
    repos, calendar = current_repos(books, block, reference), calendar_under(books, reference)
    today = calendar.day_of(block.time_ms)
    if calendar.is_business_day(today) and (row.called or block.time_ms >= calendar.settlement_ms(today)):
        row = update(books, block, row, repos)
    # It wakes on closed days too: the issuer of the collateral may pay by another calendar.
    actions = [action for listed in actions_on(books, repos).values() for action in listed]
    times = [calendar.settlement_ms(today), calendar.settlement_ms(today + 1), *(each.record_ms for each in actions)]
    if row.called or row.untold:
        times += [retry_ms(calendar, block, row.call), *(call.deadline_ms for call in row.calls)]
    if row.untold and block.has(Gate.MARGIN_CALLS):  # A price is awaited hourly, also after a default.
        times.append(retry_ms(calendar, block, ON_TIME))
    put_agreement(books, row, min((each for each in times if each > block.time_ms), default=block.time_ms + RETRY_MS))
    return _COST + len(repos) + len(actions) + len(debts_under(books, reference, block.rules_version))


def update_calls(books: Books, block: BlockContext, row: AgreementRow, repos: Sequence[RepoRow]) -> AgreementRow:
    terms, prices = row.terms, Prices(books, block, row.terms)
    debtor, missing = margin_needed(prices, row, repos)
    calendar, now_ms = calendar_under(books, terms.id), block.time_ms
    deadline_ms = deadline_on(calendar, calendar.business_days_after(prices.day, terms.grace_days), now_ms)
    calls = revalue_calls(row.open_calls, debtor, missing, terms.threshold + 1, deadline_ms, now_ms)
    is_excused = is_blocked(books, terms.money)
    if (overdue := overdue_total(calls)) and not is_excused:
        delivery = Delivery()
        delivery.pledge(terms.money, debtor, terms.id, overdue)
        if (failure := delivery.attempt(books, block)) is None:
            calls = credit_pledge(calls, debtor, overdue)
        else:
            is_excused = not failure.short
    if is_excused:  # The debtor cannot pledge money whatever it does, so the grace period begins again.
        calls = restart_calls(calls, deadline_ms)
    return replace(row.with_calls(calls), untold=prices.missing)
