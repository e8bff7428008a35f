"""Preconditions shared by repo rules."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import holders
from p2pledger.market.conditions.calendars import CalendarRow
from p2pledger.market.conditions.orders import OrderRow, name_of, orders_over
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.restrictions import require_unrestricted
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.conditions.trades import Funding, TradeDescription, check_trade, sale_legs
from p2pledger.market.features.repo.cover import Pledge, Prices, pledges_of
from p2pledger.market.features.repo.rows import (
    AgreementRow,
    RepoRow,
    opening_legs,
    repos_under,
    require_agreement,
)
from p2pledger.market.holdings.flags import AccountFlag, AssetFlag
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    require_account,
    require_asset,
)
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
    OpenRepo,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.amounts import amount_text

_MAX_DAYS_AHEAD: Final = 36_525


def require(fits: object, what: str) -> None:
    """Refuse with ``bad_repo`` and the text ``what``, unless ``fits`` is true."""
    if not fits:
        raise Refused(Reason.BAD_REPO, what)


def require_in_force(books: Books, agreement: bytes) -> AgreementRow:
    row = require_agreement(books, agreement)
    require(not row.net_payer, "the master agreement was closed out")
    return row


def require_day(calendar: CalendarRow, block: BlockContext, day: int) -> int:
    """Return the day, or today for 0. Refuse unless it is a business day whose cut-off is still to come."""
    today = calendar.day_of(block.time_ms)
    day = day or today
    require(day <= today + _MAX_DAYS_AHEAD, "the day is more than 100 years ahead")
    if not calendar.is_business_day(day) or block.time_ms > calendar.cut_off_ms(day):
        raise Refused(Reason.BAD_REPO, calendar.next_open(day, block.time_ms))
    return day


def require_eligible(
    books: Books, block: BlockContext, terms: AgreeRepoTerms, deliverer: bytes, asset: bytes, units: int
) -> None:
    """Refuse collateral unless the agreement lists it and the other side, which may come to own it, may hold it."""
    require(any(each.asset == asset for each in terms.eligible), "the agreement does not list the asset as eligible")
    require(not require_asset(books, asset).flags & AssetFlag.MATURED, f"{asset_text(asset)} has matured")
    require_unrestricted(books, asset, "collateral")
    receiver = terms.other if deliverer == terms.by else terms.by
    holders.validate(books, block, asset, holder_of(books, receiver), units, deliverer=holder_of(books, deliverer))


def require_covered(prices: Prices, missing: int, what: str) -> None:
    """Refuse with ``margin_short``, naming the amount, if any cover is missing; or with the price that it lacks."""
    if missing > 0 and prices.missing:
        raise Refused(Reason.STALE_PRICE, prices.missing)
    if missing > 0:
        decimals = require_asset(prices.books, prices.terms.money).decimals
        raise Refused(Reason.MARGIN_SHORT, f"{what}: {amount_text(missing, decimals)} short")


def require_unordered(books: Books, block: BlockContext, pledges: Iterable[Pledge]) -> None:
    """Refuse if a regulatory order covers one of these pledges.

    A pledge ranks before the order, which gets only the surplus. The two sides must not reduce that surplus by securing
    more with the pledge.
    """
    for asset, account in sorted({(each.asset, each.account) for each in pledges}):
        for identifier in orders_over(books, asset, account):
            order = books.row(OrderRow, identifier)
            if order is not None and order.stands_at(block.time_ms):
                raise Refused(Reason.ORDER_STOPS, name_of(identifier))


def require_unused(books: Books, identifier: bytes) -> None:
    if books.row(RepoRow, RepoRow.key(identifier)) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    require_not_retired(books, identifier)


def require_unordered_side(books: Books, block: BlockContext, terms: AgreeRepoTerms, account: bytes) -> None:
    """Refuse if a regulatory order covers anything that an account has pledged under the agreement."""
    if require_account(books, account).flags & AccountFlag.ORDERED:
        pledges = pledges_of(books, terms, repos_under(books, terms.id))
        require_unordered(books, block, [each for each in pledges if each.account == account])


def check_repo(books: Books, block: BlockContext, row: RepoRow, before: RepoRow | None = None) -> None:
    """Check a new repo as a trade, or a repo's new terms. Only their increase over ``before`` must fit the limits."""
    consents = dict.fromkeys((row.seller, row.buyer), OpenRepo.code)
    legs = sale_legs(row.seller, row.buyer, row.asset, row.units, row.money, row.cash)
    check_trade(books, block, TradeDescription(legs, consents))
    earlier = {leg.asset: leg.amount for leg in opening_legs(before)} if before else {}
    added = [leg._replace(amount=max(0, leg.amount - earlier.get(leg.asset, 0))) for leg in opening_legs(row)]
    check_trade(books, block, TradeDescription(added, {}, Funding.PREFUNDED if row.is_running else Funding.ON_CREDIT))
