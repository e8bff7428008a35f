"""Plain trades: exchanges of free units within one transaction, which no rule describes as a trade.

The trade is read from the movements, so an operation that exchanges free units meets the checks of
``conditions/trades.py`` without asking for them. Its sides need the permissions of *transfer*. A delivery belongs to it
if it is paid for in the same transaction:

    between firms    the receiver's firm gives another asset
    between owners   the receiver's beneficial owner gives another asset, and the deliverer's gets one

Before rules version 8 only the first applies, also within one firm, and an allocation is no delivery.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import beneficial_owner_of, holder_of, same_party, sub_account_of
from p2pledger.market.conditions.permissions import presumed_flags
from p2pledger.market.conditions.trades import (
    Principals,
    TradeDescription,
    TradeLeg,
    check_trade,
    ex_actions,
    note_ex_claims,
)
from p2pledger.market.execution.prepared_prices import check_prepared_prices
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag, asset_flags
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.repos import REPO_OPERATIONS
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

_DESCRIBED: Final = frozenset({TakeOffer.code, PayAcross.code, Allocate.code, *(kind.code for kind in REPO_OPERATIONS)})
"""The operations whose movements of free units belong to business that has a description of its own."""
_RULED: Final = int(AssetFlag.PERMISSIONED | AssetFlag.CLAIMS)


class _Delivery(NamedTuple):
    leg: TradeLeg
    deliverer: Principals
    receiver: Principals
    is_allocation: bool = False


def conclude_plain_trade(books: Books, block: BlockContext, operations: Sequence[Operation]) -> None:
    """Check the plain trade, if any, of a transaction whose operations have run, and note its market claims."""
    if not block.has(Gate.TRADES_CHECKED_ALIKE):
        return
    if len(operations) == 1 and type(operations[0]) is CallApplication and len(books.report_entries) < 2:
        return  # A trade needs two movements. This is the usual call, so it skips the search.
    check_prepared_prices(books, block, operations, _conclude(books, block, operations))


def _conclude(books: Books, block: BlockContext, operations: Sequence[Operation]) -> Sequence[TradeLeg]:
    """Return the legs of the plain trade, or none if no rule concerns its assets."""
    if not books.report_entries and not any(type(each) in (PayAcross, Allocate) for each in operations):
        return ()
    moved = [
        TradeLeg(each.source, each.target, each.asset, each.amount)
        for each in books.report_entries
        if type(each) is Movement and each.source and each.target and _is_plain(each)
    ]
    moved += [TradeLeg(x.payer, x.payee, x.source_asset, x.amount) for x in operations if type(x) is PayAcross]
    by_owner = block.has(Gate.CLAIMS_FOLLOW_OWNERS)
    allocations = [each for each in operations if by_owner and type(each) is Allocate]
    assets = {leg.asset for leg in moved} | {each.asset for each in allocations}
    if len(assets) < 2 or not (presumed_flags(books) or any(asset_flags(books, each) & _RULED for each in assets)):
        return ()
    moved = [leg for leg in moved if not same_party(books, leg.deliverer, leg.receiver)]
    deliveries = [_Delivery(x, Principals.of(books, x.deliverer), Principals.of(books, x.receiver)) for x in moved]
    deliveries += [_describe_allocation(books, each) for each in allocations]
    sold = _paid_deliveries(deliveries, by_owner=by_owner)
    consents = {account: Transfer.code for each in sold for account in (each.leg.deliverer, each.leg.receiver)}
    # An allocation has met permissions of its own.
    check_trade(books, block, TradeDescription([each.leg for each in sold if not each.is_allocation], consents))
    for each in sold:
        if each.is_allocation and _is_pooled(books, each) and any(ex_actions(books, block, each.leg.asset)):
            raise Refused(Reason.BAD_CUSTODY, "a customer trades ex-dividend only in a sub-account")
    trade = TradeDescription([each.leg for each in sold], consents)
    note_ex_claims(books, block, trade)
    return trade.legs


def _describe_allocation(books: Books, operation: Allocate) -> _Delivery:
    omnibus, customers = operation.account, (operation.source, operation.target)
    house = holder_of(books, omnibus)
    source, target = (sub_account_of(books, omnibus, each) or omnibus for each in customers)
    deliverer, receiver = (Principals(house, each or house) for each in customers)
    leg = TradeLeg(source, target, operation.asset, operation.amount)
    return _Delivery(leg, deliverer, receiver, is_allocation=True)


def _is_pooled(books: Books, delivery: _Delivery) -> bool:
    """Return whether either end is a customer's share of an omnibus account, which can have no market claim."""
    ends = (delivery.leg.deliverer, delivery.deliverer), (delivery.leg.receiver, delivery.receiver)
    return any(beneficial_owner_of(books, account) != principals.owner for account, principals in ends)


def _paid_deliveries(deliveries: Sequence[_Delivery], *, by_owner: bool) -> list[_Delivery]:
    between_firms = {x for x in deliveries if x.deliverer.firm != x.receiver.firm or not by_owner}
    between_owners = {x for x in deliveries if x.deliverer.owner != x.receiver.owner and by_owner}
    firm_gives, owner_gives, owner_gets = (defaultdict[bytes, set[bytes]](set) for _ in range(3))
    for each in between_firms:
        firm_gives[each.deliverer.firm].add(each.leg.asset)
    for each in between_owners:
        owner_gives[each.deliverer.owner].add(each.leg.asset)
        owner_gets[each.receiver.owner].add(each.leg.asset)

    def is_paid(each: _Delivery) -> bool:
        only_this = {each.leg.asset}
        if each in between_firms and not firm_gives[each.receiver.firm] <= only_this:
            return True
        is_free = owner_gives[each.receiver.owner] <= only_this or owner_gets[each.deliverer.owner] <= only_this
        return each in between_owners and not is_free

    return list(filter(is_paid, deliveries))


def _is_plain(movement: Movement) -> bool:
    is_voluntary = movement.cause is Cause.OWNER and bool(movement.operation) and not movement.is_owed
    return is_voluntary and movement.spot == FREE_SPOT and movement.operation not in _DESCRIBED
