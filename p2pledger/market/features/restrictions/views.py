"""The terms of a share, its sales, and the decisions that they ask of a party."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import chain, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import accounts_of, holder_of
from p2pledger.market.conditions.restrictions import RestrictionRow, restriction_of, takeover_of
from p2pledger.market.feature import texts_of
from p2pledger.market.features.restrictions.drags import shares_needed
from p2pledger.market.features.restrictions.rows import (
    OpenSale,
    Outcome,
    Phase,
    SaleBy,
    SaleRow,
    SaleTo,
    participant_id,
    participant_of,
    require_sale,
    sale_of,
    status_of,
)
from p2pledger.market.features.restrictions.sales import left_by_company, own_shares
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.restrictions import Restrictions, SaleLine, Sales
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.prices import PRICE_SCALE, price_text
from p2pledger.primitives.text.rates import NO_RATE, rate_text

PAGE: Final = 250
_MAX_SALES: Final = 200
"""The limit on sales that tasks consider, for each share and phase and for each buyer's account."""


def restrictions(read: Reading, fields: Fields) -> Restrictions:
    """The terms of a restricted share. In a closed network only its company and holders learn who the founders are."""
    asset = fields.binary("asset", 16)
    if (row := restriction_of(read.books, asset)) is None:
        code = "unknown_asset" if read.books.asset(asset) is None else "not_restricted"
        raise NoView(code, f"there is no restricted share {asset_text(asset)}")
    terms = row.terms
    return Restrictions(
        asset,
        terms.money,
        row.version,
        row.company,
        visible_founders(read, row),
        terms.representatives,
        terms.threshold,
        terms.needs_approval,
        terms.company_refusal,
        terms.investor_refusal,
        terms.tag_along,
        terms.company_days,
        terms.investor_days,
        terms.locked_until_ms,
        terms.founders_locked_until_ms,
        "" if terms.drag_majority == NO_RATE else rate_text(terms.drag_majority),
        _price(read, terms.floor_price, terms.money) if terms.floor_price else "",
        read.decimals(asset),
        terms.issuable,
        row.delivered,
        takeover_of(read.books, row),
    )


def visible_founders(read: Reading, row: RestrictionRow) -> tuple[bytes, ...]:
    """Return the founders that the reader may know: all for the company and its holders, else those that it reads."""
    asset, scope = row.terms.asset, read.scope
    knows_all = scope.may_read(row.company, asset) or _is_holder(read, asset)
    return tuple(each for each in row.terms.founders if knows_all or scope.may_read(each, asset))


def sale(read: Reading, fields: Fields) -> SaleLine:
    """One sale or drag-along, open or ended."""
    identifier = fields.binary("sale", 32)
    if (row := sale_of(read.books, identifier)) is None:
        raise NoView("unknown_sale", "there is no such sale")
    if not may_read_sale(read, row):
        raise read.scope.refusal("this sale")
    return _line(read, identifier, row)


def may_read_sale(read: Reading, row: SaleRow) -> bool:
    """Return whether the reader is a side or the company, or a holder who has been asked to decide."""
    if read.scope.may_read_any(filter(None, (row.seller, row.buyer, row.company)), row.asset):
        return True
    is_announced = row.phase > Phase.COMPANY_DECIDES and row.outcome is not Outcome.REJECTED
    has_right = row.is_drag or (is_announced and (row.investor_refusal or row.tag_along))
    return has_right and _is_holder(read, row.asset)


def _is_holder(read: Reading, asset: bytes) -> bool:
    books = read.scope.books
    accounts = (each for party in read.scope.parties() for each in [*accounts_of(books, party)] or [party])
    return any(own_shares(books, asset, each) for each in accounts)


def sales(read: Reading, fields: Fields) -> Sales:
    """A page of the open sales and drag-alongs by a party, to it, or on which it may have a right."""
    party, after = fields.binary("party", 32), optional(fields, "after")
    found = sales_concerning(read.books, read.accounts_for("the sales of", party))
    page = [each for each in found if each > after][: PAGE + 1]
    lines = tuple(_line(read, each, require_sale(read.books, each)) for each in page[:PAGE])
    return Sales(lines, page[PAGE - 1] if len(page) > PAGE else b"")


def sales_concerning(books: Books, accounts: Collection[bytes], limit: int | None = None) -> list[bytes]:
    """Return the open sales by these accounts or to them, and those that await a decision of the company or holders."""
    found: set[bytes] = set()
    for account in accounts:
        found.update(row.sale for _, row in books.rows(SaleBy, SaleBy.prefix(account)))
        found.update(key[33:65] for key, _ in islice(books.rows(SaleTo, SaleTo.prefix(account)), limit))
    after = None
    while first := next(books.rows(OpenSale, after=after), None):
        asset, after = first[0][1:17], OpenSale.key(first[0][1:17], b"\xff")
        phases = [Phase.COMPANY_DECIDES] * (require_sale(books, first[0][18:50]).company in accounts)
        if phases or any(own_shares(books, asset, each) for each in accounts):
            phases += [Phase.INVESTORS_DECIDE, Phase.HOLDERS_CONSENT]
        rows = (islice(books.rows(OpenSale, OpenSale.prefix(asset, bytes((each,)))), limit) for each in phases)
        found.update(key[18:50] for key, _ in chain(*rows))
    return sorted(found)


def _price(read: Reading, price: int, money: bytes) -> str:
    return price_text(price, PRICE_SCALE // 10 ** read.decimals(money))


def _line(read: Reading, identifier: bytes, row: SaleRow) -> SaleLine:
    rights = {
        "approval": row.needs_approval,
        "company_refusal": row.company_refusal,
        "investor_refusal": row.investor_refusal,
        "tag_along": row.tag_along,
    }
    restriction = restriction_of(read.books, row.asset) if row.phase is Phase.HOLDERS_CONSENT else None
    return SaleLine(
        identifier,
        "drag_along" if row.is_drag else "sale",
        status_of(row),
        row.note,
        row.seller,
        row.buyer,
        row.asset,
        read.decimals(row.asset),
        row.quantity,
        row.done,
        row.sellers_weight if row.is_drag else 0,
        0 if restriction is None else shares_needed(read.books, restriction),
        _price(read, row.price, row.money),
        row.money,
        tuple(name for name, applies in rights.items() if applies),
        row.due_ms - 1 if row.phase < Phase.ALLOTTING else 0,
        row.action,
    )


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the decisions that sales and drag-alongs ask of these accounts."""
    for identifier in sales_concerning(read.books, accounts, _MAX_SALES):
        row = require_sale(read.books, identifier)
        if read.block.time_ms < row.due_ms:
            shares = f"{amount_text(row.quantity, read.decimals(row.asset))} {read.labels.asset(row.asset)}"
            terms = f"{shares} at {_price(read, row.price, row.money)} {asset_text(row.money)}"
            if row.is_drag:
                terms = f"{read.called(row.buyer)} bids for all {terms}"
            else:
                terms = f"{read.called(row.seller)} sells {terms} to {read.called(row.buyer)}"
            for what, account, choice in _decisions(read, accounts, identifier, row):
                yield TaskLine(what, identifier, account, row.due_ms - 1, f"{terms}: {choice}")


def _decisions(
    read: Reading, accounts: set[bytes], identifier: bytes, row: SaleRow
) -> Iterator[tuple[str, bytes, str]]:
    books = read.books
    if row.phase is Phase.OFFERED:
        if row.buyer in accounts:
            yield "accept_sale", row.buyer, "accept or cancel it"
        return
    if row.phase is Phase.COMPANY_DECIDES:
        if row.company in accounts and row.needs_approval:
            yield "approve_sale", row.company, "approve it, or cancel it; silence approves"
        if row.company in accounts and row.company_refusal and holder_of(books, row.buyer) != row.company:
            yield "exercise_first_refusal", row.company, "the company may buy first; silence waives that"
        return
    account = max(sorted(accounts), key=lambda each: own_shares(books, row.asset, each))
    holder, restriction = holder_of(books, account), restriction_of(books, row.asset)
    if not own_shares(books, row.asset, account) or holder == row.company:
        return
    if participant_of(books, participant_id(identifier, row, holder, Side.SELL)) is not None:
        return
    if row.is_drag:
        yield "consent_to_drag", account, "you may consent; with the majority, every holder must sell"
    elif restriction is None or holder not in restriction.terms.founders:
        if row.investor_refusal:
            left = amount_text(left_by_company(books, identifier, row), read.decimals(row.asset))
            yield "exercise_first_refusal", account, f"you may buy up to {left} first; silence waives that"
        if row.tag_along:
            yield "tag_along", account, "you may sell your proportion too; silence waives that"


def sale_facts(line: SaleLine) -> dict[str, str]:
    """Return the texts and the quantities of a sale."""
    quantities = ("quantity", "sold", "consenting", "needed")
    return texts_of(line) | {name: amount_text(getattr(line, name), line.decimals) for name in quantities}
