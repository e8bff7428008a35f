"""Margin calls: all repos of an agreement are valued together at the settlement time of each business day.

A shortfall above the threshold is called in full. Until the deadline the debtor chooses how to meet it. Then the ledger
pledges the debtor's free money; if that is insufficient, the debtor defaults. Without a fresh price there is no call or
default, and the publishers get a task.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import (
    BlockContext,
    Refused,
)
from p2pledger.market.features.contracts.lateness import is_blocked
from p2pledger.market.features.contracts.terms import RETRY_MS
from p2pledger.market.features.repo.cover import Prices, shortfall
from p2pledger.market.features.repo.deadlines import delayed, retry_ms
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.income import actions_on, current_repos
from p2pledger.market.features.repo.legs import release_idle_margin
from p2pledger.market.features.repo.rows import (
    ON_TIME,
    AgreementRow,
    Delay,
    RepoRow,
    calendar_under,
    debts_under,
    put_agreement,
    require_agreement,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace

__all__ = ["value_agreement"]

_COST: Final = 4
"""The base cost of a valuation in settled legs. Each repo, debt and corporate action that it reads adds one."""


def value_agreement(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: records income, and makes, renews or drops the margin call."""
    row, delivery = require_agreement(books, reference), Delivery()
    if row.net_payer or release_idle_margin(books, reference, delivery):
        delivery.make(books, place)
        put_agreement(books, row if row.net_payer else replace(row.with_call(ON_TIME, 0), untold=""), 0)
        return _COST
    row = replace(row, call=row.call.after_outage(books, place, row.next_ms))
    repos, calendar = current_repos(books, place, reference), calendar_under(books, reference)
    today = calendar.day_of(place.time_ms)
    if calendar.is_business_day(today) and (row.called or place.time_ms >= calendar.settlement_ms(today)):
        row = _valued(books, place, row, repos)
    # It wakes on closed days too: the issuer of the collateral may pay by another calendar.
    actions = [action for listed in actions_on(books, repos).values() for action in listed]
    times = [calendar.settlement_ms(today), calendar.settlement_ms(today + 1), *(each.record_ms for each in actions)]
    if row.called or row.untold:
        times.append(retry_ms(calendar, place, row.call))
    put_agreement(books, row, min((each for each in times if each > place.time_ms), default=place.time_ms + RETRY_MS))
    return _COST + len(repos) + len(actions) + len(debts_under(books, reference))


def _valued(books: Books, place: BlockContext, row: AgreementRow, repos: Sequence[RepoRow]) -> AgreementRow:
    terms, covered = row.terms, replace(row.with_call(ON_TIME, 0), untold="")
    try:
        debtor, missing = shortfall(Prices(books, place, terms), repos)
    except Refused as refusal:
        return replace(row, untold=refusal.rule)
    if missing <= terms.threshold:
        return covered
    is_excused = place.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT) and is_blocked(books, terms.money)
    call = delayed(books, place, terms.id, ON_TIME if is_excused else row.call, Delay(short=(debtor,)))
    if call.is_overdue:
        delivery = Delivery()
        delivery.pledge(terms.money, debtor, terms.id, missing)
        failure = delivery.attempt(books, place)
        if failure is None:
            return covered
        if not failure.short:  # The money is blocked for everybody: the grace period begins again.
            call = delayed(books, place, terms.id, ON_TIME, call)
    return covered.with_call(call, missing)
