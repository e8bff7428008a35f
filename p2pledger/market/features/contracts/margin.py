"""Variation margin: the ledger keeps a contract's exposure collateralised daily.

At the settlement time of each business day the ledger values the contract at a published mark, or a loan at the amount
lent. The debtor's collateral must cover the exposure above the threshold: money at par, eligible securities at their
published price less the haircut.

    too little collateral    the ledger pledges the rest from the debtor's free money, in full or not at all
    too little free money    a margin call: the debtor gets a task, and the ledger retries hourly
    a call's deadline        the debtor defaults (``close_out.py``)
    excess collateral        money is returned; securities stay until the other party releases them

The deadline is the cut-off at the end of ``gracePeriod``, and ``conditions/margin_calls.py`` has the life of a call.
A security without a fresh price counts as nothing, and the publishers get a task. Without a fresh mark, nothing
moves and no party defaults.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.margin_calls import (
    credit_pledge,
    deadline_on,
    overdue_total,
    postpone_calls,
    revalue_calls,
    total_of,
)
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.conditions.valuation import Valuation, is_haircut
from p2pledger.market.contracts.moments import DAY, day_of
from p2pledger.market.contracts.running import Contract
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.close_out import valuation_of, value_of, wind_up
from p2pledger.market.features.contracts.collateral import collateral_of, give_back, is_short_of_margin
from p2pledger.market.features.contracts.lateness import (
    grace_terms_of,
    lost_by_calls_ms,
    with_penalties,
)
from p2pledger.market.features.contracts.rows import (
    ContractRow,
    MarginRow,
    require_contract,
    wake_margin,
)
from p2pledger.market.features.contracts.terms import (
    LOANS,
    RETRY_MS,
    calendar_of,
    cost_of,
    end_of,
    faults_of_terms,
)
from p2pledger.market.rule import BlockContext, Refused, Rule, require_asset
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import AgreeMargin
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation


class AgreeMarginRule:
    """Creates or replaces the agreement to value and margin a contract every business day.

    who may     both sides together
    signed by   both sides, starting with the contract's ``by``
    needs       a contract that has not ended; a money in which it pays; a mark, unless it is a loan; a publisher in the
                contract, if there is a mark or an eligible asset; each eligible asset once, with a haircut from 0 % to
                below 100 %; a text, if the contract or an earlier margin agreement has one
    changes     the margin agreement; the contract is valued in the next block
    refuses     (unknown_contract), contract_ended, not_permitted, unknown_asset, wrong_money, bad_contract
    """

    def must_sign(self, books: Books, operation: AgreeMargin) -> Iterator[bytes]:
        terms = require_contract(books, operation.contract).terms
        yield terms.by
        yield terms.other

    def execute(self, books: Books, operation: AgreeMargin, block: BlockContext) -> None:
        row = require_contract(books, operation.contract)
        agreed = row.terms
        for account in (agreed.by, agreed.other):
            permissions.require(books, block, account, operation.code)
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
        if operation.text_hash:
            books.put(ContractRow, ContractRow.key(operation.contract), replace(row, margin_with_text=(operation,)))
        elif agreed.text_hash or row.margin_with_text:
            raise Refused(Reason.BAD_CONTRACT, "the contract has a text, so its margin needs one")
        before = books.row(MarginRow, MarginRow.key(operation.contract))
        wake_margin(books, MarginRow(operation, before.next_ms if before else 0), block.time_ms)


def call_margin(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: values a contract and adjusts its collateral."""
    row, margin = load_margin(books, reference)
    return value_margin(books, block, row, _postpone(books, block, row, margin), _adjust)


def load_margin(books: Books, reference: bytes) -> tuple[ContractRow, MarginRow]:
    row, margin = require_contract(books, reference), books.row(MarginRow, MarginRow.key(reference))
    assert margin is not None, "margin is due that nobody has agreed on"
    return row, margin


def value_margin(
    books: Books,
    block: BlockContext,
    row: ContractRow,
    margin: MarginRow,
    adjust: Callable[[Books, BlockContext, ContractRow, MarginRow, Contract], None],
) -> int:
    """Adjust a contract's collateral, or try again later if it cannot be valued. Return the cost."""
    contract, mark = None, books.savepoint()
    try:
        contract = row.contract(books, block)
        adjust(books, block, row, replace(margin, untold="", blocked=""), contract)
    except faults_of_terms(block) as error:
        books.roll_back_to(mark)
        untold = error.what if isinstance(error, InvalidInput) and error.code == "not_observed" else ""
        wake_margin(books, replace(margin, untold=untold), block.time_ms + RETRY_MS)
    return cost_of(contract)


def _postpone(books: Books, block: BlockContext, row: ContractRow, margin: MarginRow) -> MarginRow:
    """Move the deadlines that an outage or a closed day has affected."""
    if not margin.call:
        return margin
    calendar = calendar_of(books, row.decoded_terms())
    calls = margin.open_calls(calendar)
    lost_ms = lost_by_calls_ms(books, block, calls, margin.next_ms)
    return margin.with_calls(block, calendar, postpone_calls(calls, calendar, lost_ms, block.time_ms))


def _adjust(books: Books, block: BlockContext, row: ContractRow, margin: MarginRow, contract: Contract) -> None:
    terms, calendar, now_ms = margin.terms, calendar_of(books, contract.terms), block.time_ms
    today, next_ms = calendar.day_of(now_ms), calendar.next_settlement_ms(0, now_ms + 1)
    if not calendar.is_business_day(today):
        wake_margin(books, margin, next_ms)
        return
    exposure = value_of(books, block, row, terms, contract, today)
    debtor = row.terms.other if exposure > 0 else row.terms.by
    give_back(books, block, terms, row.other(debtor), U64_MAX)
    cover, untold = _cover(valuation_of(books, block, contract, terms.money, today, margin.received), margin, debtor)
    if cover is None:  # The open calls stand, and no other is made.
        missing = total_of(call for call in margin.calls if call.debtor == debtor)
    else:
        missing = max(0, abs(exposure) - terms.threshold) - cover
    if -missing >= terms.minimum_transfer:
        give_back(books, block, terms, debtor, -missing)
    deadline_ms = deadline_on(calendar, day_of(end_of(today * DAY, contract.terms.gracePeriod)), now_ms)
    calls = revalue_calls(margin.calls, debtor, max(0, missing), terms.minimum_transfer, deadline_ms, now_ms)
    for amount in (total_of(calls), overdue_total(calls)):
        if calls and amount and not is_short_of_margin(books, block, terms, debtor, amount):
            calls = credit_pledge(calls, debtor, amount)
    margin = replace(margin.with_calls(block, calendar, calls), untold=untold)
    if overdue_total(calls):
        if blocked := wind_up(books, block, _with_penalties(books, block, row, contract), contract, debtor):
            wake_margin(books, replace(margin, blocked=blocked), now_ms + RETRY_MS)
    elif calls or untold:
        wake_margin(books, margin, min([now_ms + RETRY_MS, *(call.deadline_ms for call in calls)]))
    else:
        wake_margin(books, margin, next_ms)


def _cover(valuation: Valuation, margin: MarginRow, side: bytes) -> tuple[int | None, str]:
    """Return the value of a side's collateral after haircuts, and the first price that is missing.

    A security without a fresh price counts as nothing or, if the publishers have stopped, at its last price. The value
    is then None if a reorganisation has left it without one.
    """
    value, untold = 0, ""
    for asset, units, haircut in collateral_of(valuation.books, margin, side):
        try:
            value += valuation.worth(asset, units, haircut)
        except InvalidInput as error:
            untold = untold or error.what
            if not margin.terms.mark and valuation.have_publishers_stopped(margin.haircuts):
                price = valuation.last_price(asset, haircut)
                is_outturn = any(each.asset == asset for each in margin.received)
                if price is None and (is_outturn or changes_since(valuation.books, asset)):
                    return None, untold
                value += int(units * (price or 0))
    return value, untold


def _with_penalties(books: Books, block: BlockContext, row: ContractRow, contract: Contract) -> ContractRow:
    """Return the row with the penalties on its late payments, as of the last attempt to pay."""
    if not row.owed or not row.clocks:
        return row
    terms, calendar = contract.terms, calendar_of(books, contract.terms)
    grace = {each.account: grace_terms_of(terms, row.owed_at, calendar.day_of(each.time_ms)) for each in row.clocks}
    return row.owing(block, with_penalties(books, block, row, terms, grace))


def note_pledge(books: Books, block: BlockContext, row: ContractRow, account: bytes, asset: bytes, units: int) -> None:
    """Credit a pledge to the open margin calls. An asset that is not eligible, or has no fresh price, meets none."""
    margin = books.row(MarginRow, MarginRow.key(row.terms.id))
    if margin is None or not margin.call or asset not in margin.haircuts:
        return
    with suppress(InvalidInput):
        contract = row.contract(books, block)
        calendar = calendar_of(books, contract.terms)
        today = calendar.day_of(block.time_ms)
        valuation = valuation_of(books, block, contract, margin.terms.money, today, margin.received)
        value = valuation.worth(asset, units, margin.haircuts[asset])
        calls = credit_pledge(margin.open_calls(calendar), account, value)
        books.put(MarginRow, MarginRow.key(row.terms.id), margin.with_calls(block, calendar, calls))


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({AgreeMargin: AgreeMarginRule()})
