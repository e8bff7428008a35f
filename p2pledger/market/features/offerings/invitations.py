"""The tasks that tell investors and a security's holders of its open offerings."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, partial
from itertools import islice
from typing import Final

from p2pledger.market.conditions import claims, permissions
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.order_effects import rows_over
from p2pledger.market.conditions.orders import OrderRow, orders_over
from p2pledger.market.conditions.parties import customer_of, has_role
from p2pledger.market.features.offerings.admission import require_outsider
from p2pledger.market.features.offerings.rows import (
    OfferingOf,
    Status,
    campaign_of,
    is_lead,
    require_offering,
    subscription_of,
)
from p2pledger.market.features.parties.customers import holdings_at_brokers
from p2pledger.market.features.parties.reports import HolderSearch
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.frozen import is_wholly_frozen
from p2pledger.market.reading.terms import units_text
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.offerings import OpenOffering, Subscribe
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.prices import price_text

MAX_INVITATIONS: Final = 20
"""Any issuer can open offerings, so they must not crowd out a party's other tasks."""
_MAX_SCANNED: Final = 1_000


def offering_text(read: Reading, terms: OpenOffering) -> str:
    """Describe an offering's issuer, quantity and price."""
    price = "by auction for" if terms.method.is_auction else f"at {price_text(terms.price)}"
    units = units_text(read, terms.quantity, terms.security)
    return f"{read.called(terms.by)} offers {units} {price} {asset_text(terms.money)}"


def invitation_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the open offerings to which a party may subscribe and has not, those that close first."""
    keys = [key for key, _ in islice(read.books.rows(OfferingOf), _MAX_SCANNED)]
    party = next(filter(read.name, sorted(accounts)), None) if keys else None
    if party is None:
        return
    own = {each for each in accounts if customer_of(read.books, each) in (None, party)}
    is_investor, holders = has_role(read.books, party, Role.INVESTOR), HolderSearch(read, own)
    is_frozen = cache(partial(_is_money_frozen, read, party, own))
    broker_with = cache(partial(_broker_with_money, read, party, own))
    lines = []
    for identifier in dict.fromkeys(key[17:49] for key in keys):
        row, campaign = require_offering(read.books, identifier), campaign_of(read.books, identifier)
        if row.status is not Status.OPEN or row.due_ms <= read.block.time_ms:
            continue
        is_invited = (
            is_investor or (campaign and is_lead(read.books, campaign, party)) or holders.find(row.terms.security)
        )
        if not is_invited or subscription_of(read.books, identifier, party) or is_frozen(row.terms.money):
            continue
        if _is_eligible(read, row.terms, party, is_campaign=campaign is not None):
            step = "you may subscribe"
            if broker := broker_with(row.terms.money):
                step = f"you may subscribe once {read.called(broker)} has paid money into your own account"
            lines.append(
                TaskLine("subscribe", identifier, party, row.due_ms, f"{offering_text(read, row.terms)}: {step}")
            )
    lines.sort(key=lambda line: line.deadline_ms)
    is_cut = len(lines) > MAX_INVITATIONS or len(keys) == _MAX_SCANNED
    yield from lines[:MAX_INVITATIONS]
    if is_cut:
        yield TaskLine("wait", b"", party, 0, "`p2pledger company offering list` lists further offerings")


def is_money_at_broker(read: Reading, party: bytes, money: bytes) -> bool:
    """Return whether a party can subscribe only after a broker has paid it this money."""
    return bool(_broker_with_money(read, party, set(read.accounts(party)), money))


def _broker_with_money(read: Reading, party: bytes, accounts: set[bytes], money: bytes) -> bytes:
    """Return the broker that has a party's money, if she has none herself. Money at a broker cannot subscribe."""
    if any(read.books.holding(money, each).free for each in accounts if not customer_of(read.books, each)):
        return b""
    return next((line.broker for line in holdings_at_brokers(read, party) if line.asset == money and line.free), b"")


def _is_money_frozen(read: Reading, party: bytes, accounts: set[bytes], money: bytes) -> bool:
    """Return whether orders hold all of this money in the party's account, and no other account has any to spend."""
    books = read.books
    lasting = (books.row(OrderRow, key) for key, _, _, row in rows_over(books, money, party) if row.holds_everything)
    holds_credits = any(each and each.stands_at(read.block.time_ms) and Bucket.FREE in each.buckets for each in lasting)
    if not holds_credits and not is_wholly_frozen(read, money, party):
        return False
    return all(orders_over(books, money, each) for each in accounts if books.holding(money, each).free)


def _is_eligible(read: Reading, terms: OpenOffering, party: bytes, *, is_campaign: bool) -> bool:
    books, block = read.books, read.block
    try:
        require_unexpelled(books, [party])
        require_outsider(books, terms, party, is_campaign=is_campaign)
        permissions.require(books, block, party, Subscribe.code, asset=terms.security)
        claims.validate(books, block, terms.security, party)
    except Refused:
        return False
    return all(claims.claim_of(books, block, party, topic) for topic in terms.required)
