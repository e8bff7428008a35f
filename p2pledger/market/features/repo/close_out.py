"""Close-out netting: ends everything under a master agreement and nets it to one sum.

Securities whose title has passed stay in place and are set off against the cash. The net debtor's pledges pay the sum,
and other pledges are released. The remainder is an obligation, which may be a surplus owed to the defaulter.

Securities without a price count as nothing, and whoever then holds them owes them back. The defaulter performs first.
While it owes securities, the other side also keeps the rest of its pledges, and owes them back.

The closing side states the prices that it obtained. The ledger cannot observe an external sale, so it requires them to
be within the agreed tolerance of the published prices.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from fractions import Fraction
from math import ceil
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.bonus_issues import pending_ratio
from p2pledger.market.conditions.close_out_values import CloseOutValues, Entitlement
from p2pledger.market.conditions.margin_calls import overdue_total, withdraw_excess
from p2pledger.market.conditions.valuation import DatedPrice
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.repo.checks import (
    require,
    require_in_force,
    require_unordered,
)
from p2pledger.market.features.repo.cover import Pledge, Prices, margin_needed, net_debt, pledges_of
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.income import current_repos
from p2pledger.market.features.repo.legs import with_closed_days, with_late_days
from p2pledger.market.features.repo.rows import (
    AgreementRow,
    RepoRow,
    RepoStatus,
    calendar_under,
    debt_of,
    debts_under,
    outturn_assets,
    put_agreement,
    put_debt,
    put_repo,
    require_agreement,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    Rule,
    require_asset,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, split_excess
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
    CloseOutRepos,
    agreement_id,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.rates import BILLION, NO_RATE, rate_text

_PRICE: Final = re.compile(r"[0-9]+(\.[0-9]+)?")


class CloseOutReposRule:
    """Ends all repos and pledges with one counterparty, and nets them without haircuts.

    who may     a side of a master agreement whose other side is in default; both sides together at any time
    signed by   by, then other if it is agreed
    needs       a repurchase, margin call or debt that the other side has missed beyond its deadline; obtained prices
                within the tolerance of fresh ones; for an agreed close-out, only a price for each security and no
                regulatory order over the pledged units
    changes     all open repos are closed out; the net debtor's pledges pass to the other side up to the net sum, margin
                first, unless ``by`` is the debtor and has enough free money; all other pledges are released; any
                remainder becomes a debt
    refuses     unknown_repo, bad_repo, not_permitted, order_stops, stale_price, unknown_asset, the guards
    """

    def must_sign(self, books: Books, operation: CloseOutRepos) -> Iterator[bytes]:
        yield operation.by
        if operation.agreed:
            yield operation.other

    def execute(self, books: Books, operation: CloseOutRepos, block: BlockContext) -> None:
        identifier = agreement_id(operation.by, operation.other, operation.money)
        row = require_in_force(books, identifier)
        for account in self.must_sign(books, operation):
            permissions.require(books, block, account, operation.code)
        repos = current_repos(books, block, identifier)
        pledges, outturns = pledges_of(books, row.terms, repos), outturn_assets(books, identifier, repos)
        if operation.agreed:
            require_unordered(books, block, pledges)
        else:
            require(_is_in_default(books, block, row, repos, operation.other), "the other side is not in default")
        prices = _prices_obtained(books, block, row.terms, operation)
        calendar = calendar_under(books, identifier)
        repos = [with_late_days(with_closed_days(block, calendar, each, prices.day), prices.day) for each in repos]
        unpriced = _add_income(prices, operation, repos, pledges) if block.has(Gate.CLOSE_OUT_VALUES) else set()
        debtor, net_sum = net_debt(prices, repos)
        for each in repos:
            end_day = min(each.end_day or prices.day, prices.day)
            put_repo(books, block, replace(each, status=RepoStatus.CLOSED_OUT, end_day=end_day))
        for debt in debts_under(books, identifier, block.rules_version):
            if prices.rate_of_debt(debt.money):
                put_debt(books, debt, 0)
        queued_ms = require_agreement(books, identifier).next_ms
        low, excess = split_excess(net_sum)
        put_agreement(
            books, AgreementRow(row.terms, next_ms=queued_ms, net_payer=debtor, net_sum=low, excess=excess), 0
        )
        in_kind = Counter[tuple[bytes, bytes]]()
        for each in (each for each in repos if each.is_running and each.passes_title):
            in_kind.update({(each.buyer, asset): n for asset, n in each.collateral.items() if n and asset in unpriced})
        _pay(prices, operation, _Balance(debtor, net_sum, pledges, outturns, unpriced, in_kind))


@dataclass(frozen=True, slots=True)
class _Balance:
    """The result of netting. ``in_kind`` has the equivalent securities without a price, by buyer and asset."""

    debtor: bytes
    net_sum: int
    pledges: Sequence[Pledge]
    outturns: Collection[bytes]
    unpriced: Collection[bytes]
    in_kind: Mapping[tuple[bytes, bytes], int]


def _is_in_default(
    books: Books, block: BlockContext, row: AgreementRow, repos: Sequence[RepoRow], account: bytes
) -> bool:
    debts = debts_under(books, row.terms.id, block.rules_version)
    delays = [each.delay for each in repos] + [each.delay for each in debts]
    if any(delay.is_default_of(account) for delay in delays):
        return True
    if not row.call.is_default_of(account):
        return False
    debtor, missing = margin_needed(Prices(books, block, row.terms), row, repos)
    if block.has(Gate.MARGIN_CALLS):
        return overdue_total(withdraw_excess(row.open_calls, debtor, missing, row.terms.threshold + 1)) > 0
    return debtor == account and missing > row.terms.threshold


def _prices_obtained(books: Books, block: BlockContext, terms: AgreeRepoTerms, operation: CloseOutRepos) -> Prices:
    prices = Prices(books, block, terms, with_haircuts=False)
    tolerance = Fraction(terms.price_tolerance - NO_RATE, BILLION)
    for each in operation.prices:
        require(each.asset != terms.money, "the money of the agreement has no price")
        require(_PRICE.fullmatch(each.price), "a price is a plain number such as 0.9925")
        above, below = (10 ** require_asset(books, asset).decimals for asset in (terms.money, each.asset))
        price = Fraction(each.price) * above / below * pending_ratio(books, each.asset, prices.day)
        if not operation.agreed:
            published = prices.of(each.asset)
            what = f"{asset_text(each.asset)} is over {rate_text(terms.price_tolerance)} off its published price"
            require(abs(price - published) <= published * tolerance, what)
        prices.override(each.asset, price)
    return prices


def _add_income(
    prices: Prices, operation: CloseOutRepos, repos: Sequence[RepoRow], pledges: Sequence[Pledge]
) -> set[bytes]:
    """Replace the prices of the collateral by its close-out values, and return the securities without a price.

    Units carry the income of record dates that have not ended. Earlier income is a debt, or its pledgor has got it.
    """
    obtained = {each.asset: DatedPrice(prices.of(each.asset), prices.day) for each in operation.prices}
    values = CloseOutValues(prices.books, operation.money, lambda asset: obtained.get(asset) or prices.dated(asset))
    assets = {asset for row in repos if row.is_running for asset in row.collateral} | {each.asset for each in pledges}
    found = {asset: values.unit_value(asset, Entitlement(prices.block.time_ms)) for asset in sorted(assets)}
    for asset, value in found.items():
        if value is None and operation.agreed:
            prices.of(asset)  # It refuses, since two sides that agree can state every price.
        prices.override(asset, value or Fraction(0))
    return {asset for asset, value in found.items() if value is None}


def _pay(prices: Prices, operation: CloseOutRepos, balance: _Balance) -> None:
    """Pay as much of the net sum as possible now, release all pledges, and record the rest as debts."""
    books, block, money, code = prices.books, prices.block, operation.money, operation.code
    debtor, left = balance.debtor, balance.net_sum
    creditor = operation.other if debtor == operation.by else operation.by
    owes_securities = any(buyer == operation.other for buyer, _ in balance.in_kind)
    is_second = debtor == operation.by and owes_securities
    if debtor == operation.by and not is_second:  # It has not defaulted, so it keeps its collateral if it can pay.
        payment = Delivery(code)
        payment.transfer(money, debtor, creditor, left)
        left = left if payment.attempt(books, block) else 0

    def take(pledge: Pledge, units: int) -> None:
        receiver = creditor if pledge.account == debtor else debtor
        route = pledge.account, Spot(Bucket.PLEDGED, pledge.reference), receiver, FREE_SPOT
        is_outturn = pledge.asset in balance.outturns
        move(books, block, Movement(pledge.asset, *route, units, Cause.OWNER, code, is_outturn=is_outturn))

    release, debts, unused = Delivery(code), Counter(balance.in_kind), []
    for each in balance.pledges:
        taken = 0
        if each.account == debtor and left > 0 and not is_second:
            price = prices.of(each.asset)
            taken = min(each.units, ceil(left / price)) if price else 0
        if taken:
            left -= prices.worth(each.asset, taken)
            take(each, taken)
        release.pledge(each.asset, each.account, each.reference, taken - each.units)
        if each.account == operation.other and taken < each.units:
            unused.append(replace(each, units=each.units - taken))
    for each in unused if owes_securities or (left > 0 and debtor == operation.other) else ():
        if owes_securities or each.asset in balance.unpriced:
            with suppress(Refused):  # Units that the closing side may not hold are released.
                take(each, each.units)
                release.pledge(each.asset, each.account, each.reference, each.units)
                debts[operation.by, each.asset] += each.units
    release.make(books, block)
    if left:  # Below zero it is the change for the last unit taken.
        debts[debtor if left > 0 else creditor, money] += abs(left)
    _owe(prices, operation, debts, balance.outturns)


def _owe(
    prices: Prices, operation: CloseOutRepos, debts: Mapping[tuple[bytes, bytes], int], outturns: Collection[bytes]
) -> None:
    """Record the remaining debts, given by payer and asset. Those of the closing side wait for the defaulter's."""
    books, block, agreement = prices.books, prices.block, prices.terms.id
    unpaid = tuple([asset for payer, asset in debts if payer == operation.other])
    for (payer, asset), amount in debts.items():
        payee, awaited = (operation.by, ()) if payer == operation.other else (operation.other, unpaid)
        if block.has(Gate.CONTRACT_DEBTS_SURVIVE):
            claim = payer, payee, asset, amount, DebtCause.REPO, agreement
            owe(books, block, *claim, secures=awaited, is_outturn=asset != operation.money and asset in outturns)
        else:
            debt = debt_of(books, agreement, payer, payee, asset)
            put_debt(books, replace(debt, amount=min(debt.amount + amount, U64_MAX)), block.time_ms)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({CloseOutRepos: CloseOutReposRule()})
