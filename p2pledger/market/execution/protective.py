"""Recognises the operations by which a member only protects itself: it holds, cancels, revokes or lowers a limit.

From rules version 7 on, they run during a market-wide stop and in a closed register that waits for its reorganisation.
Overdue trades settle before the first transaction after a stop, so the member could not act afterwards.

Their rules apply as always, so nobody gains a right. An operation is not protective if units change hands by it, or if
its sender gives up a claim or security: a lock, an escrow, collateral, a reservation or a limit.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.limits import LimitRow, limit_key
from p2pledger.market.conditions.markets import market_of, member_of
from p2pledger.market.features.channels.rows import ChannelRow
from p2pledger.market.features.settlement.fails.penalty_rows import Mandate, mandate_id
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.channels import OpenChannel
from p2pledger.primitives.market.confidential import ReplacePoolKey
from p2pledger.primitives.market.credit import LimitKind, ReleaseUnits, SetLimit
from p2pledger.primitives.market.fails import AllowPartial, AuthorisePenalties
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.links import EndLink
from p2pledger.primitives.market.money import CancelPayment
from p2pledger.primitives.market.netting import JoinMarket
from p2pledger.primitives.market.offerings import CancelOffering
from p2pledger.primitives.market.repos import EndRepo
from p2pledger.primitives.market.restrictions import CancelSale
from p2pledger.primitives.market.trading import AdmitTrader
from p2pledger.primitives.schema.schemas import Operation
lazy from p2pledger.market.features.offerings.rows import OfferingRow, Status
lazy from p2pledger.market.features.repo.rows import RepoRow
lazy from p2pledger.market.features.settlement.lifecycle.participants import has_authorised


def is_protective(books: Books, block: BlockContext, operation: Operation) -> bool:
    """Return whether an operation only lowers its sender's risk. ``books`` is the state before it."""
    condition = PROTECTIVE_IF.get(type(operation))
    return condition is not None and block.has(Gate.PROTECTION_IN_STOPS) and condition(books, operation)


def _lowers_limit(books: Books, operation: SetLimit) -> bool:
    row = books.row(LimitRow, limit_key(operation.kind, operation.account, operation.asset, operation.grantor))
    if row is None or not row.is_active:
        return operation.kind is not LimitKind.CREDIT  # A first limit restricts, but a credit line is new business.
    return operation.limit <= row.limit


def _lowers_commitment(books: Books, operation: ReleaseUnits) -> bool:
    # Without an amount the commitment ends, and an authorised venue could then use all free units.
    lifts_cap = not operation.amount and has_authorised(books, operation.venue, operation.account)
    return operation.by == operation.account and not lifts_cap


def _lowers_mandate(books: Books, operation: AuthorisePenalties) -> bool:
    row = books.row(Mandate, Mandate.key(mandate_id(operation.account, operation.calendar, operation.money)))
    return operation.daily_limit <= (row.daily_limit if row else 0)


def _lowers_cap(books: Books, operation: JoinMarket) -> bool:
    market = market_of(books, operation.market)
    member = member_of(books, market, operation.account) if market else None
    return member is not None and operation.cap <= member.cap


def _adds_no_access(books: Books, operation: OpenChannel) -> bool:
    row = books.row(ChannelRow, ChannelRow.key(operation.owner, operation.channel.encode()))
    if row is None:
        return False
    return {*operation.writers} <= {*row.writers} and {*operation.readers} <= {*row.writers, *row.readers}


def _precedes_allotment(books: Books, operation: CancelOffering) -> bool:
    row = books.row(OfferingRow, OfferingRow.key(operation.offering))
    return row is not None and row.status is Status.OPEN


def _precedes_start(books: Books, operation: EndRepo) -> bool:
    row = books.row(RepoRow, RepoRow.key(operation.repo))
    return row is not None and not row.is_running and 0 < operation.day <= row.start_day


PROTECTIVE_IF: Final[Mapping[type[Operation], Callable[[Books, Any], bool]]] = {
    **dict.fromkeys((Cancel, CancelPayment, CancelSale, EndLink, ReplacePoolKey), lambda books, operation: True),
    **dict.fromkeys((AuthoriseVenue, SetVenue, AdmitTrader, AllowPartial), lambda books, operation: not operation.on),
    SetHold: lambda books, operation: operation.on,
    SetLimit: _lowers_limit,
    ReleaseUnits: _lowers_commitment,
    AuthorisePenalties: _lowers_mandate,
    JoinMarket: _lowers_cap,
    OpenChannel: _adds_no_access,
    CancelOffering: _precedes_allotment,
    EndRepo: _precedes_start,
}
