"""Margin up to rules version 8: a contract has one call, which each valuation replaces but for its day of default."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.contracts.moments import DAY, day_of
from p2pledger.market.contracts.running import Contract
from p2pledger.market.features.contracts.close_out import valuation_of, value_of, wind_up
from p2pledger.market.features.contracts.collateral import collateral_of, give_back, is_short_of_margin
from p2pledger.market.features.contracts.forfeiture import close_out, exposure_of
from p2pledger.market.features.contracts.lateness import outage_ms
from p2pledger.market.features.contracts.margin import load_margin, value_margin
from p2pledger.market.features.contracts.rows import ContractRow, MarginRow, Owed, wake_margin
from p2pledger.market.features.contracts.terms import RETRY_MS, calendar_of, end_of
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.text.dates import DAY_MS


def call_margin(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: values a contract and adjusts its collateral."""
    row, margin = load_margin(books, reference)
    return value_margin(books, block, row, postpone_default(books, block, margin), replace_call)


def postpone_default(books: Books, block: BlockContext, margin: MarginRow) -> MarginRow:
    """Postpone the day of default by an outage, in whole days."""
    has_time = margin.default_day > block.time_ms // DAY_MS
    if margin.call and (lost_ms := outage_ms(books, block, margin.next_ms, has_time=has_time)):
        return replace(margin, default_day=margin.default_day + (lost_ms + DAY_MS - 1) // DAY_MS)
    return margin


def replace_call(books: Books, block: BlockContext, row: ContractRow, margin: MarginRow, contract: Contract) -> None:
    terms, calendar = margin.terms, calendar_of(books, contract.terms)
    today, next_day_ms = calendar.day_of(block.time_ms), calendar.next_settlement_ms(0, block.time_ms + 1)
    if not calendar.is_business_day(today):
        wake_margin(books, margin, next_day_ms)
        return
    valuation = valuation_of(books, block, contract, terms.money, today, margin.received)
    keeps_debts = block.has(Gate.CONTRACT_DEBTS_SURVIVE)
    if keeps_debts:
        exposure = value_of(books, block, row, terms, contract, today)
    else:
        exposure = exposure_of(books, row, terms, contract, today)
    debtor = row.terms.other if exposure > 0 else row.terms.by
    give_back(books, block, terms, row.other(debtor), U64_MAX)
    cover = sum(valuation.worth(*each) for each in collateral_of(books, margin, debtor))
    missing = max(0, abs(exposure) - terms.threshold) - cover
    if not block.has(Gate.EXACT_CONTRACT_AMOUNTS):
        missing = min(missing, U64_MAX)
    if -missing >= terms.minimum_transfer:
        give_back(books, block, terms, debtor, -missing)
    if missing < max(1, terms.minimum_transfer) or not is_short_of_margin(books, block, terms, debtor, missing):
        wake_margin(books, replace(margin, call=(), default_day=0), next_day_ms)
        return
    default_day = margin.default_day
    if is_new := [each.payer for each in margin.call] != [debtor]:
        default_day = day_of(end_of(today * DAY, contract.terms.gracePeriod))
    called = replace(margin, call=(Owed.of(block, terms.money, debtor, missing),), default_day=default_day)
    awaits_receipts = is_new and block.has(Gate.PAYMENTS_SETTLE_JOINTLY)  # Those of this moment may not have run yet.
    if today < default_day or awaits_receipts or outage_ms(books, block, margin.next_ms):
        wake_margin(books, called, block.time_ms + RETRY_MS)
    elif not keeps_debts:
        close_out(books, block, row, terms, contract, debtor)
    elif blocked := wind_up(books, block, row, contract, debtor):
        wake_margin(books, replace(called, blocked=blocked), block.time_ms + RETRY_MS)
