"""Variation margin: the ledger keeps a contract's exposure collateralised daily.

At the settlement time of each business day the ledger values the contract at a published mark, or a loan at the amount
lent. The debtor's collateral must cover the exposure above the threshold: money at par, eligible securities at their
published price less the haircut.

    too little collateral    the ledger pledges the rest from the debtor's free money, in full or not at all
    too little free money    a margin call: the debtor gets a task, and the ledger retries hourly
    ``gracePeriod`` ends     the debtor defaults (``close_out.py``)
    excess collateral        money is returned; securities stay until the other party releases them

Without a fresh value nothing moves, no party defaults, and the publishers get a task. An outage
postpones the default by its length, in whole days.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, Rule, require_asset
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.valuation import Valuation, is_haircut
from p2pledger.market.contracts.moments import DAY, day_of
from p2pledger.market.contracts.running import Contract
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.close_out import valuation_of, value_of, wind_up
from p2pledger.market.features.contracts.forfeiture import close_out, exposure_of
from p2pledger.market.features.contracts.lateness import is_at_fault, outage_ms
from p2pledger.market.features.contracts.rows import (
    ContractRow,
    MarginRow,
    Owed,
    Pledged,
    pledges_of,
    require_contract,
)
from p2pledger.market.features.contracts.terms import (
    LOANS,
    RETRY_MS,
    calendar_of,
    cost_of,
    end_of,
    faults_of_terms,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Bucket, Spot, amount_in
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import AgreeMargin
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import Operation
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.primitives.text.rates import NO_RATE

__all__ = ["RULES", "call_margin"]


class AgreeMarginRule:
    """Creates or replaces the agreement to value and margin a contract every business day.

    who may     both sides together
    signed by   both sides, starting with the contract's ``by``
    needs       a contract that has not ended; a money in which it pays; a mark, unless it is a loan; a publisher in the
                contract, if there is a mark or an eligible asset; each eligible asset once, with a haircut from 0 % to
                below 100 %
    changes     the margin agreement; the contract is valued in the next block
    refuses     (unknown_contract), contract_ended, not_permitted, unknown_asset, wrong_money, bad_contract
    """

    def must_sign(self, books: Books, operation: AgreeMargin) -> Iterator[bytes]:
        terms = require_contract(books, operation.contract).terms
        yield terms.by
        yield terms.other

    def execute(self, books: Books, operation: AgreeMargin, place: BlockContext) -> None:
        agreed = require_contract(books, operation.contract).terms
        for account in (agreed.by, agreed.other):
            permissions.require(books, place, account, operation.code)
        terms, money = Terms.decode(agreed.terms), operation.money
        paid_in = (terms.settlementCurrency,) if terms.settlementCurrency else (terms.currency, terms.currency2)
        if require_asset(books, money).kind is not AssetKind.MONEY or asset_text(money) not in paid_in:
            raise Refused(Reason.WRONG_MONEY, "margin is money in which the contract pays")
        if not operation.mark and terms.contractType not in LOANS:
            raise Refused(Reason.BAD_CONTRACT, "mark is missing: only a loan is valued without one")
        if (operation.mark or operation.eligible) and not agreed.publishers:
            raise Refused(Reason.BAD_CONTRACT, "the contract names no publisher of prices")
        for each in operation.eligible:
            require_asset(books, each.asset)
            if not is_haircut(each.haircut):
                raise Refused(Reason.BAD_CONTRACT, "a haircut is at least 0% and below 100%")
        if len({money, *(each.asset for each in operation.eligible)}) <= len(operation.eligible):
            raise Refused(Reason.BAD_CONTRACT, "an asset is eligible twice")
        before = books.row(MarginRow, MarginRow.key(operation.contract))
        _wake(books, MarginRow(operation, before.next_ms if before else 0), place.time_ms)


def _wake(books: Books, margin: MarginRow, time_ms: int) -> None:
    identifier = margin.terms.contract
    unschedule(books, margin.next_ms, DueKind.MARGIN, identifier)
    schedule(books, time_ms, DueKind.MARGIN, identifier)
    books.put(MarginRow, MarginRow.key(identifier), replace(margin, next_ms=time_ms))


def call_margin(books: Books, place: BlockContext, reference: bytes) -> int:
    """Scheduled task: values a contract and adjusts its collateral."""
    row, margin = require_contract(books, reference), books.row(MarginRow, MarginRow.key(reference))
    assert margin is not None, "margin is due that nobody has agreed on"
    has_time = margin.default_day > place.time_ms // DAY_MS
    if margin.call and (lost_ms := outage_ms(books, place, margin.next_ms, has_time=has_time)):
        margin = replace(margin, default_day=margin.default_day + (lost_ms + DAY_MS - 1) // DAY_MS)
    contract, mark = None, books.savepoint()
    try:
        contract = row.contract(books, place)
        _adjust(books, place, row, replace(margin, untold="", blocked=""), contract)
    except faults_of_terms(place) as error:
        books.roll_back_to(mark)
        untold = error.what if isinstance(error, InvalidInput) and error.code == "not_observed" else ""
        _wake(books, replace(margin, untold=untold), place.time_ms + RETRY_MS)
    return cost_of(contract)


def _adjust(books: Books, place: BlockContext, row: ContractRow, margin: MarginRow, contract: Contract) -> None:
    terms, calendar = margin.terms, calendar_of(books, contract.terms)
    today, next_day_ms = calendar.day_of(place.time_ms), calendar.next_settlement_ms(0, place.time_ms + 1)
    if not calendar.is_business_day(today):
        _wake(books, margin, next_day_ms)
        return
    valuation = valuation_of(books, place, contract, terms.money, today, margin.received)
    keeps_debts = place.has(Gate.CONTRACT_DEBTS_SURVIVE)
    if keeps_debts:
        exposure = value_of(books, place, row, terms, contract, today)
    else:
        exposure = exposure_of(books, row, terms, contract, today)
    debtor = row.terms.other if exposure > 0 else row.terms.by
    _give_back(books, place, terms, row.other(debtor), U64_MAX)
    missing = max(0, abs(exposure) - terms.threshold) - _cover(valuation, margin, debtor)
    if not place.has(Gate.EXACT_CONTRACT_AMOUNTS):
        missing = min(missing, U64_MAX)
    if -missing >= terms.minimum_transfer:
        _give_back(books, place, terms, debtor, -missing)
    if missing < max(1, terms.minimum_transfer) or not _is_short(books, place, terms, debtor, missing):
        _wake(books, replace(margin, call=(), default_day=0), next_day_ms)
        return
    default_day = margin.default_day
    if is_new := [each.payer for each in margin.call] != [debtor]:
        default_day = day_of(end_of(today * DAY, contract.terms.gracePeriod))
    called = replace(margin, call=(Owed.of(place, terms.money, debtor, missing),), default_day=default_day)
    awaits_receipts = is_new and place.has(Gate.PAYMENTS_SETTLE_JOINTLY)  # Those of this moment may not have run yet.
    if today < default_day or awaits_receipts or outage_ms(books, place, margin.next_ms):
        _wake(books, called, place.time_ms + RETRY_MS)
    elif not keeps_debts:
        close_out(books, place, row, terms, contract, debtor)
    elif blocked := wind_up(books, place, row, contract, debtor):
        _wake(books, replace(called, blocked=blocked), place.time_ms + RETRY_MS)


def _cover(valuation: Valuation, margin: MarginRow, side: bytes) -> int:
    """Return the value of a side's pledged collateral, after haircuts."""
    terms = margin.terms
    haircuts = {terms.money: NO_RATE} | {each.asset: each.haircut for each in margin.eligible}
    return sum(
        valuation.worth(asset, amount, haircuts[asset])
        for account, asset, amount in pledges_of(valuation.books, terms.contract)
        if account == side and asset in haircuts
    )


def _give_back(books: Books, place: BlockContext, terms: AgreeMargin, side: bytes, most: int) -> None:
    spot = Spot(Bucket.PLEDGED, terms.contract)
    if amount := min(most, amount_in(books, terms.money, side, spot)):
        move(books, place, Movement(terms.money, side, spot, side, FREE_SPOT, amount, Cause.RETURN, 0))


def _is_short(books: Books, place: BlockContext, terms: AgreeMargin, side: bytes, amount: int) -> bool:
    """Try to pledge a side's free money as margin, and return whether that failed by the side's own fault.

    A quarantine of the money is not its fault.
    """
    spot = Spot(Bucket.PLEDGED, terms.contract)
    movement = Movement(terms.money, side, FREE_SPOT, side, spot, amount, Cause.OWNER, 0)
    try:
        move(books, place, movement)
    except Refused as refusal:
        return is_at_fault(books, place, movement, refusal)
    books.put(Pledged, Pledged.key(terms.contract, side, terms.money), Pledged())
    return False


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({AgreeMargin: AgreeMarginRule()})
