"""Selects the open orders that an OrderMassCancelRequest (q) or an OrderMassStatusRequest (AF) describes.

Either reaches only the orders of its own session and firm.
"""

from __future__ import annotations

from typing import Final

import trio

from p2pledger.services.fix.gateway.config import SessionConfig
from p2pledger.services.fix.gateway.field_table import named
from p2pledger.services.fix.gateway.fields import (
    Cause,
    Refusal,
    account_of,
    isin_of,
    require_supported,
    required,
    symbol_of,
)
from p2pledger.services.fix.gateway.identifiers import firm_of
from p2pledger.services.fix.gateway.market import Market, account_text
from p2pledger.services.fix.gateway.records import unpacked
from p2pledger.services.fix.gateway.rows import Order
from p2pledger.services.fix.gateway.tenant import Tenant
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.tags import Tag

PAGE: Final = 256
"""The number of orders handled before other tasks may run."""
_OF_A_SECURITY: Final = "1"
_OF_A_MARKET_OR_PARTY: Final = "8"


def _account(message: Message) -> str:
    found = {account_of(message), *(each.get(Tag.TargetPartyID) for each in message.group(Tag.NoTargetPartyIDs))} - {""}
    if len(found) > 1:
        raise Refusal(Cause.ACCOUNT, f"{named(Tag.NoTargetPartyIDs)} and {named(Tag.Account)} name several accounts")
    return found.pop() if found else ""


def check_selection(message: Message, session: SessionConfig) -> None:
    """Validate a mass cancel (q) or mass status request (AF), as far as that is possible without the ledger."""
    require_supported(message)
    tag = Tag.MassCancelRequestType if message.type == "q" else Tag.MassStatusReqType
    if (message[tag] == _OF_A_SECURITY) != any((symbol_of(message), isin_of(message))):
        what = (
            f"{named(Tag.Symbol)} or {named(Tag.SecurityID)} is required with {named(tag)} = 1, and not allowed with "
            "other values"
        )
        raise Refusal(Cause.INSTRUMENT, what)
    for target in message.group(Tag.NoTargetPartyIDs):
        required(target, Tag.TargetPartyRole)
    if account := _account(message):
        account_text(session, account)
    if message[tag] == _OF_A_MARKET_OR_PARTY and message.type == "q":
        required(message, Tag.MarketID)
    elif message[tag] == _OF_A_MARKET_OR_PARTY and not account:
        raise Refusal(Cause.ACCOUNT, f"{named(tag)} = 8 needs {named(Tag.Account)}, or a party in the role 24")


async def selected(tenant: Tenant, market: Market, session: str, message: Message, before: int) -> list[int]:
    """Return the numbers of the orders that came before a request, and that its message describes."""
    config, records, books, account = tenant.configs[session], tenant.records, None, b""
    market.begin_round()
    names_security = any((symbol_of(message), isin_of(message)))
    if names_security or Tag.SecurityExchange in message or Tag.MarketID in message:
        books = {line.book for line in await market.search(message)}
        if names_security and not books:
            raise Refusal(Cause.INSTRUMENT, f"there is no book {(symbol_of(message) or isin_of(message))[:64]}")
    if text := _account(message):
        account = await market.own_account(config, text)

    async def is_wanted(order: Order) -> bool:
        terms = unpacked(order.terms)
        if terms.header.get(Tag.DeliverToCompID) != firm_of(message) or order.has_ended:
            return False
        if message.get(Tag.Side) not in ("", terms[Tag.Side]):
            return False
        if account and account != (order.account or await market.own_account(config, terms[Tag.Account])):
            return False
        if books is None or order.book:
            return books is None or order.book in books
        first = unpacked(records.request(order.number).message)  # It is pending, or an earlier release stored it.
        first[Tag.Symbol] = terms[Tag.Symbol]
        return (await market.book(first)).book in books

    found = []
    for count, number in enumerate(records.open_orders(session, before), 1):
        try:
            if await is_wanted(records.order(number)):
                found.append(number)
        except Refusal:  # A pending order that names no book or account.
            continue
        if count % PAGE == 0:
            await trio.lowlevel.checkpoint()
    return found
