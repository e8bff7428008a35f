"""Close-out netting: ends everything under a master agreement and nets it to one sum.

Securities whose title has passed stay in place and are set off against the cash. The net debtor's pledges pay the sum,
and other pledges are released. The remainder is an obligation, which may be a surplus owed to the defaulter.

The closing side states the prices that it obtained. The ledger cannot observe an external sale, so it requires them to
be within the agreed tolerance of the published prices.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from fractions import Fraction
from math import ceil
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import (
    BlockContext,
    Rule,
    require_asset,
)
from p2pledger.market.conditions import permissions
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.repo.checks import (
    require,
    require_in_force,
    require_unordered,
)
from p2pledger.market.features.repo.cover import Pledge, Prices, net_debt, pledges_of, shortfall
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.income import current_repos
from p2pledger.market.features.repo.legs import with_late_days
from p2pledger.market.features.repo.rows import (
    AgreementRow,
    RepoRow,
    RepoStatus,
    debt_of,
    debts_under,
    outturn_assets,
    put_agreement,
    put_debt,
    put_repo,
    require_agreement,
    split,
)
from p2pledger.market.holdings.buckets import FREE_SPOT, Bucket, Spot
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
    CloseOutRepos,
    agreement_id,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.schema.forms import Operation
from p2pledger.primitives.text.rates import BILLION, NO_RATE, rate_text

__all__ = ["RULES"]

_PRICE: Final = re.compile(r"[0-9]+(\.[0-9]+)?")


class CloseOutReposRule:
    """Ends all repos and pledges with one counterparty, and nets them without haircuts.

    who may     a side of a master agreement whose other side is in default; both sides together at any time
    signed by   by, then other if it is agreed
    needs       a repurchase, margin call or debt that the other side has missed beyond its deadline; fresh prices, and
                obtained prices within the tolerance; for an agreed close-out, only a price for each security and no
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

    def execute(self, books: Books, operation: CloseOutRepos, place: BlockContext) -> None:
        identifier = agreement_id(operation.by, operation.other, operation.money)
        row = require_in_force(books, identifier)
        for account in self.must_sign(books, operation):
            permissions.require(books, place, account, operation.code)
        repos = current_repos(books, place, identifier)
        pledges, outturns = pledges_of(books, row.terms, repos), outturn_assets(books, identifier, repos)
        if operation.agreed:
            require_unordered(books, place, pledges)
        else:
            require(_is_in_default(books, place, row, repos, operation.other), "the other side is not in default")
        prices = _prices_obtained(books, place, row.terms, operation)
        repos = [with_late_days(each, prices.day) for each in repos]
        debtor, net_sum = net_debt(prices, repos)
        for each in repos:
            end_day = min(each.end_day or prices.day, prices.day)
            put_repo(books, place, replace(each, status=RepoStatus.CLOSED_OUT, end_day=end_day))
        for debt in debts_under(books, identifier):
            if prices.rate_of_debt(debt.money):
                put_debt(books, debt, 0)
        queued_ms = require_agreement(books, identifier).next_ms
        low, excess = split(net_sum)
        put_agreement(
            books, AgreementRow(row.terms, next_ms=queued_ms, net_payer=debtor, net_sum=low, excess=excess), 0
        )
        _pay(prices, place, operation, pledges, outturns, debtor, net_sum)


def _is_in_default(
    books: Books, place: BlockContext, row: AgreementRow, repos: Sequence[RepoRow], account: bytes
) -> bool:
    delays = [each.delay for each in repos] + [each.delay for each in debts_under(books, row.terms.id)]
    if any(delay.is_default_of(account) for delay in delays):
        return True
    if not row.call.is_default_of(account):
        return False
    debtor, missing = shortfall(Prices(books, place, row.terms), repos)
    return debtor == account and missing > row.terms.threshold


def _prices_obtained(books: Books, place: BlockContext, terms: AgreeRepoTerms, operation: CloseOutRepos) -> Prices:
    prices = Prices(books, place, terms, with_haircuts=False)
    tolerance = Fraction(terms.price_tolerance - NO_RATE, BILLION)
    for each in operation.prices:
        require(each.asset != terms.money, "the money of the agreement has no price")
        require(_PRICE.fullmatch(each.price), "a price is a plain number such as 0.9925")
        above, below = (10 ** require_asset(books, asset).decimals for asset in (terms.money, each.asset))
        price = Fraction(each.price) * above / below
        if not operation.agreed:
            published = prices.of(each.asset)
            what = f"{asset_text(each.asset)} is over {rate_text(terms.price_tolerance)} off its published price"
            require(abs(price - published) <= published * tolerance, what)
        prices.override(each.asset, price)
    return prices


def _pay(
    prices: Prices,
    place: BlockContext,
    operation: CloseOutRepos,
    pledges: Sequence[Pledge],
    outturns: Collection[bytes],
    debtor: bytes,
    left: int,
) -> None:
    """Pay as much of the net sum as possible now, release all pledges, and record the rest as a debt."""
    books, money, code = prices.books, operation.money, operation.code
    creditor = operation.other if debtor == operation.by else operation.by
    if debtor == operation.by:  # This side has not defaulted, so it keeps its collateral if it can pay.
        payment = Delivery(code)
        payment.transfer(money, debtor, creditor, left)
        left = left if payment.attempt(books, place) else 0
    release = Delivery(code)
    for each in pledges:
        taken = 0
        if each.account == debtor and left > 0:
            price = prices.of(each.asset)
            taken = min(each.units, ceil(left / price)) if price else 0
        if taken:
            left -= prices.worth(each.asset, taken)
            route, is_outturn = (debtor, Spot(Bucket.PLEDGED, each.reference), creditor), each.asset in outturns
            move(books, place, Movement(each.asset, *route, FREE_SPOT, taken, Cause.OWNER, code, is_outturn=is_outturn))
        release.pledge(each.asset, each.account, each.reference, taken - each.units)
    release.make(books, place)
    if left:  # Below zero it is the change for the last unit taken.
        payer, payee = (debtor, creditor) if left > 0 else (creditor, debtor)
        if place.has(Gate.CONTRACT_DEBTS_SURVIVE):
            owe(books, place, payer, payee, money, abs(left), DebtCause.REPO, prices.terms.id)
            return
        debt = debt_of(books, prices.terms.id, payer, payee, money)
        put_debt(books, replace(debt, amount=min(debt.amount + abs(left), U64_MAX)), place.time_ms)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({CloseOutRepos: CloseOutReposRule()})
