"""The rules for master agreements, new repos and margin."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.margin_calls import credit_pledge
from p2pledger.market.conditions.valuation import is_haircut
from p2pledger.market.features.repo.checks import (
    check_repo,
    require,
    require_covered,
    require_day,
    require_eligible,
    require_in_force,
    require_unordered,
    require_unordered_side,
    require_unused,
)
from p2pledger.market.features.repo.cover import Prices, pledges_of, shortfall
from p2pledger.market.features.repo.delivery import Delivery
from p2pledger.market.features.repo.income import current_repos
from p2pledger.market.features.repo.rows import (
    ON_TIME,
    AgreementOf,
    AgreementRow,
    RepoRow,
    debts_under,
    put_agreement,
    put_repo,
    repos_under,
    revaluation_ms,
    unused_id,
)
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    Rule,
    require_account,
    require_amount,
    require_asset,
    require_no_overflow,
)
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
    IncomeTo,
    MoveRepoMargin,
    OpenRepo,
    RepoKind,
    agreement_id,
)
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

_MAX_PIECES: Final = 64


class AgreeRepoTermsRule:
    """Creates or replaces the master agreement of two accounts in one money.

    who may     any account owner
    signed by   by, then other
    needs       two accounts; an asset that is money; each eligible security once; haircuts and a price tolerance from 0
                % to below 100 %; a year of 360 or 365 days; for an amendment, all collateral in use still eligible, and
                no regulatory order over the pledged units
    changes     the agreement; it is valued in the next block
    refuses     not_permitted, same_account, unknown_account, unknown_calendar, unknown_asset, wrong_money, bad_repo,
                order_stops
    """

    def must_sign(self, books: Books, operation: AgreeRepoTerms) -> Iterator[bytes]:
        yield operation.by
        yield operation.other

    def execute(self, books: Books, operation: AgreeRepoTerms, block: BlockContext) -> None:
        for account in (operation.by, operation.other):
            permissions.require(books, block, account, operation.code)
            books.put(AgreementOf, AgreementOf.key(account, operation.id), AgreementOf())
        _require_sound(books, operation)
        before = books.row(AgreementRow, AgreementRow.key(operation.id)) or AgreementRow(operation)
        repos = repos_under(books, operation.id)
        pledges = pledges_of(books, before.terms, repos)
        dropped = {each.asset for each in before.terms.eligible} - {each.asset for each in operation.eligible}
        in_use = [asset for row in repos for asset in row.collateral] + [each.asset for each in pledges]
        for asset in in_use:
            require_asset(books, asset)  # It may be converting.
            require(asset not in dropped, f"{asset_text(asset)} is in use as collateral")
        require_unordered(books, block, pledges)
        unlisted = {*in_use} - {each.asset for each in operation.eligible}
        if not repos:
            before = replace(before, needs_currency=block.has(Gate.PRICES_HAVE_CURRENCIES))
        before = replace(before, received=tuple([each for each in before.received if each.asset in unlisted]))
        put_agreement(
            books,
            replace(before, terms=operation, net_payer=b"", net_sum=0, excess=before.excess if before.called else b""),
            block.time_ms,
        )


def _require_sound(books: Books, terms: AgreeRepoTerms) -> None:
    if terms.by == terms.other:
        raise Refused(Reason.SAME_ACCOUNT)
    for account in terms.publishers:
        require_account(books, account)
    require_calendar(books, terms.calendar)
    if require_asset(books, terms.money).kind is not AssetKind.MONEY:
        raise Refused(Reason.WRONG_MONEY)
    for each in terms.eligible:
        require(require_asset(books, each.asset).kind is not AssetKind.MONEY, "only securities are listed as eligible")
        require(is_haircut(each.haircut), "a haircut is at least 0% and below 100%")
    require(len({each.asset for each in terms.eligible}) == len(terms.eligible), "an asset is eligible twice")
    require(is_haircut(terms.price_tolerance), "a price tolerance is at least 0% and below 100%")
    require(terms.year_days in (360, 365), "a year has 360 or 365 days")


class OpenRepoRule:
    """Enters a repo or a pledge.

    who may     the sides of a master agreement
    signed by   seller, then buyer
    needs       an unused salt; eligible collateral that the buyer may hold and that covers the cash at a fresh price;
                future business days, with the end after the start; at most 64 pieces, and 256 open repos between the
                two accounts; no regulatory order over the seller's pledges under the agreement, nor over the buyer's if
                title passes
    changes     a repo for each piece, with its share of the cash; their start is scheduled
    refuses     unknown_repo, bad_repo, identifier_used, zero_amount, ineligible, holder_limit, stale_price, overflow,
                margin_short, not_permitted, order_stops, over_limit
    """

    def must_sign(self, books: Books, operation: OpenRepo) -> Iterator[bytes]:
        yield operation.seller
        yield operation.buyer

    def execute(self, books: Books, operation: OpenRepo, block: BlockContext) -> None:
        seller, buyer, asset, units = operation.seller, operation.buyer, operation.asset, operation.units
        terms = require_in_force(books, agreement_id(seller, buyer, operation.money)).terms
        require_unused(books, operation.id)
        require_amount(units)
        require_eligible(books, block, terms, seller, asset, units)
        if operation.kind is RepoKind.TITLE_TRANSFER:
            require(operation.income is IncomeTo.SELLER, "under a transfer of title the income goes to the seller")
        calendar, prices = require_calendar(books, terms.calendar), Prices(books, block, terms, is_new=True)
        start_day = require_day(calendar, block, operation.start_day)
        if operation.end_day:
            require(require_day(calendar, block, operation.end_day) > start_day, "the end is not after the start")
        cash = operation.cash or prices.worth(asset, units)
        require_amount(cash)
        require_no_overflow(0, cash)
        require_covered(prices, cash - prices.worth(asset, units), "collateral after its haircut")
        permissions.require(books, block, seller, operation.code, asset=asset, amount=units)
        permissions.require(books, block, buyer, operation.code, asset=terms.money, amount=cash)
        require_unordered_side(books, block, terms, seller)
        if operation.kind is RepoKind.TITLE_TRANSFER:  # The buyer owes the securities.
            require_unordered_side(books, block, terms, buyer)
        piece = operation.largest_piece or units
        require(units <= piece * _MAX_PIECES, f"more than {_MAX_PIECES} pieces")
        for number, first in enumerate(range(0, units, piece)):
            last = min(first + piece, units)
            share = cash * last // units - cash * first // units
            identifier = unused_id(books, operation.id, bytes([number])) if number else operation.id
            row = RepoRow(
                identifier, operation.kind, seller, buyer, asset, last - first, terms.money, share, operation.rate,
                terms.year_days, start_day, operation.end_day, operation.income,
                owed=share, owed_day=start_day, package=operation.id, pledged_under=identifier,
                noted_ms=block.time_ms if block.has(Gate.CLAIMS_FOLLOW_OUTTURNS) else 0,
            )  # fmt: skip
            if not number:
                check_repo(books, block, replace(row, units=units, cash=cash))
            put_repo(books, block, row)


class MoveRepoMarginRule:
    """Pledges margin under a master agreement, or withdraws it.

    who may     a side of the agreement
    signed by   by
    needs       to pledge: open business under the agreement, and its money or an eligible security that has a fresh
                price and that the other side may hold; to withdraw: full cover afterwards, and fresh prices of
                the securities that it owes
    changes     the amount moves between free and pledged; a pledge is credited to the oldest margin calls
    refuses     unknown_repo, bad_repo, not_permitted, zero_amount, ineligible, holder_limit, insufficient_free,
                insufficient_encumbered, the guards, stale_price, margin_short
    """

    def must_sign(self, books: Books, operation: MoveRepoMargin) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: MoveRepoMargin, block: BlockContext) -> None:
        account, asset, amount = operation.by, operation.asset, operation.amount
        row = require_in_force(books, agreement_id(account, operation.other, operation.money))
        terms, prices, delivery = row.terms, Prices(books, block, row.terms), Delivery(operation.code)
        permissions.require(books, block, account, operation.code, asset=asset, amount=amount)
        require_amount(amount)
        if not operation.withdraw:
            require(row.open_count or debts_under(books, terms.id), "nothing is open under the agreement")
            if asset != terms.money:
                require_eligible(books, block, terms, account, asset, amount)
        delivery.pledge(asset, account, terms.id, -amount if operation.withdraw else amount)
        delivery.make(books, block)
        due_ms = revaluation_ms(books, block, row)
        if operation.withdraw:
            repos = current_repos(books, block, terms.id)
            debtor, missing = shortfall(prices, repos)
            for bought in (each for each in repos if each.is_running and each.passes_title and each.buyer == account):
                prices.worth_of(bought)  # A buyer's debt of securities must not count as nothing.
            require_covered(prices, missing if debtor == account else 0, "the margin is needed")
        elif block.has(Gate.MARGIN_CALLS):
            row = row.after_outage(books, block)
            row = row.with_calls(credit_pledge(row.open_calls, account, prices.worth(asset, amount)))
        elif prices.worth(asset, amount) >= row.total and account in row.call.short:
            # The call was met as it stood. If the price has fallen since, that is a new call with its own deadline.
            row = row.with_call(ON_TIME, 0)
        put_agreement(books, row, due_ms)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {AgreeRepoTerms: AgreeRepoTermsRule(), OpenRepo: OpenRepoRule(), MoveRepoMargin: MoveRepoMarginRule()}
)
