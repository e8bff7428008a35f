"""Porting: an expelled member's customers move their holdings to another custodian without its signature."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.custody import allocated, is_omnibus
from p2pledger.market.conditions.membership import is_expelled
from p2pledger.market.conditions.omnibus import credit_customer, reallocate, require_unordered
from p2pledger.market.conditions.order_effects import is_omnibus_frozen
from p2pledger.market.conditions.parties import Owner, beneficial_owner_of, holder_of, sub_account_of
from p2pledger.market.conditions.restrictions import is_restricted
from p2pledger.market.conditions.sub_accounts import require_no_sub_account
from p2pledger.market.features.exchange.matching import OrderBook, Resting
from p2pledger.market.features.exchange.rows import open_order
from p2pledger.market.features.offers.rules import OfferRow, end_offer
from p2pledger.market.features.parties.registration import require_fitting
from p2pledger.market.features.recovery.rules import hand_over
from p2pledger.market.holdings.buckets import FREE_SPOT, encumbrances_of
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import MATCH_WORK, SEARCH_STEP_WORK
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.governance import PortAccount, PortHolding
from p2pledger.primitives.market.offers import WithdrawOffer
from p2pledger.primitives.market.parties import Allocate, RegisterAccount
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

MAX_WITHDRAWN: Final = 32
"""The most offers and trading orders that one porting ends. A customer with more ports again."""
_MAX_READ: Final = 1_024


class PortAccountRule:
    """Gives an account a new custodian, and new keys, since the old custodian may hold the present ones.

    who may     the owner of an account whose custodian is expelled
    signed by   the account's owner, then custodian
    needs       a custodian and an upper account as for *register_account*
    changes     the account's custodian and policy; unless it is the party's own account, its guardians and their
                pending recovery end; no unit moves
    refuses     bad_custody, not_permitted, program_account
    """

    def must_sign(self, books: Books, operation: PortAccount) -> Iterator[bytes]:
        yield holder_of(books, operation.account)
        yield operation.custodian

    def execute(self, books: Books, operation: PortAccount, block: BlockContext) -> None:
        account, custodian = operation.account, operation.custodian
        row = books.row(Owner, account)
        if row is None or not is_expelled(books, row.custodian):
            raise Refused(Reason.BAD_CUSTODY, "its custodian is not expelled")
        require_no_sub_account(books, account)
        permissions.require(books, block, custodian, RegisterAccount.code)
        require_fitting(books, RegisterAccount(account, row.owner, custodian, row.tier, row.kind, operation.upper))
        books.put(Owner, account, replace(row, custodian=custodian, upper=operation.upper or NOBODY))
        hand_over(books, block, account, operation.policy)


class PortHoldingRule:
    """Moves all of a customer's share of one asset out of an omnibus account, with its sub-account's free units.

    who may     a customer of an expelled member; any customer, to take a restricted share into its own account
    signed by   customer, then the owner of the target
    needs       an omnibus account of such a member or share; as the target, an account of the customer or an omnibus
                account whose owner may allocate; no regulatory order over the share
    changes     the units move; in an omnibus account they become the customer's share again; from rules version 8 on,
                up to 32 offers and trading orders that hold the sub-account's units end first
    refuses     bad_custody, insufficient_allocation, not_permitted, order_stops, the guards except that of holders
    """

    def must_sign(self, books: Books, operation: PortHolding) -> Iterator[bytes]:
        yield operation.customer
        yield holder_of(books, operation.target)

    def execute(self, books: Books, operation: PortHolding, block: BlockContext) -> None:
        account, customer, asset, target = operation.account, operation.customer, operation.asset, operation.target
        is_own = beneficial_owner_of(books, target) == customer
        may_leave = is_expelled(books, account) or (is_own and is_restricted(books, asset))
        if not is_omnibus(books, account) or not may_leave:
            raise Refused(Reason.BAD_CUSTODY, "no omnibus account of an expelled member")
        sub_account = sub_account_of(books, account, customer)
        if target in (account, sub_account) or not (is_own or is_omnibus(books, target)):
            raise Refused(Reason.BAD_CUSTODY, "the target is not the customer's, nor an omnibus account")
        if sub_account and is_expelled(books, account) and block.has(Gate.PORTING_ENDS_OFFERS):
            _withdraw_from_sale(books, block, sub_account, asset)
        pooled = allocated(books, account, asset, customer)
        share = pooled + (books.holding(asset, sub_account).free if sub_account else 0)
        if not share:
            raise Refused(Reason.INSUFFICIENT_ALLOCATION, "share")
        if not is_own:
            permissions.require(books, block, target, Allocate.code, asset=asset, amount=share)
        require_unordered(books, block, account, asset, customer, pooled)
        if share > pooled and is_omnibus_frozen(books, account):
            raise Refused(Reason.ORDER_STOPS, "the omnibus account is frozen")
        if pooled:
            reallocate(books, account, asset, customer, b"", pooled)
        before = books.holding(asset, target).free
        for source, amount in ((account, pooled), (sub_account, share - pooled)):
            if amount:
                route = source, FREE_SPOT, target, FREE_SPOT
                move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation.code))
        if not is_own:
            if books.holding(asset, target).free < before + share:
                raise Refused(Reason.ORDER_STOPS, "an order would take them from the new custodian")
            credit_customer(books, target, asset, customer, share, block)


def _withdraw_from_sale(books: Books, block: BlockContext, sub_account: bytes, asset: bytes) -> None:
    """End the offers and trading orders that hold a sub-account's units. Nobody can trade with them any more."""
    spots = [spot for spot, _ in islice(encumbrances_of(books, asset, sub_account), _MAX_READ)]
    references = [spot.reference for spot in spots if spot.bucket is Bucket.ESCROWED][:MAX_WITHDRAWN]
    block.effort.add(len(spots) * SEARCH_STEP_WORK + len(references) * MATCH_WORK)
    for reference in references:
        if (offer := books.row(OfferRow, reference)) is not None:
            end_offer(books, block, reference, offer, WithdrawOffer.code)
        elif (order := open_order(books, reference)) is not None:
            OrderBook(books, block, order.book).cancel(Resting(reference, order), Refused(Reason.EXPELLED, "ported"))


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {PortAccount: PortAccountRule(), PortHolding: PortHoldingRule()}
)
