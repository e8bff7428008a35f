"""Margin calls up to rules version 8: an agreement has one call, which each valuation replaces but for its deadline."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.contracts.lateness import is_blocked
from p2pledger.market.features.repo.cover import Prices, shortfall
from p2pledger.market.features.repo.deadlines import delayed
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.rows import ON_TIME, AgreementRow, Delay, RepoRow
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace


def replace_call(books: Books, block: BlockContext, row: AgreementRow, repos: Sequence[RepoRow]) -> AgreementRow:
    terms, covered = row.terms, replace(row.with_call(ON_TIME, 0), untold="")
    try:
        debtor, missing = shortfall(Prices(books, block, terms), repos)
    except Refused as refusal:
        return replace(row, untold=refusal.rule)
    if missing <= terms.threshold:
        return covered
    is_excused = block.has(Gate.CONTRACT_CLOCKS_FOLLOW_FAULT) and is_blocked(books, terms.money)
    call = delayed(books, block, terms.id, ON_TIME if is_excused else row.call, Delay(short=(debtor,)))
    if call.is_overdue:
        delivery = Delivery()
        delivery.pledge(terms.money, debtor, terms.id, missing)
        failure = delivery.attempt(books, block)
        if failure is None:
            return covered
        if not failure.short:  # The money is blocked for everybody: the grace period begins again.
            call = delayed(books, block, terms.id, ON_TIME, call)
    return covered.with_call(call, missing)
