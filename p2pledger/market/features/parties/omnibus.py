"""The rule that allocates the units of an omnibus account among its beneficiaries."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Party
from p2pledger.market.conditions import holders, instruments, permissions
from p2pledger.market.conditions.custody import (
    allocated,
    is_omnibus,
)
from p2pledger.market.conditions.omnibus import HOUSE_RULE, reallocate, require_no_seizure, require_unordered
from p2pledger.market.conditions.order_effects import EVERYTHING, is_omnibus_frozen, rows_over
from p2pledger.market.conditions.parties import Owner, holder_of, sub_account_of
from p2pledger.market.conditions.restrictions import require_unrestricted
from p2pledger.market.features.parties.sub_accounts import ensure_sub_account, segregate_if_free
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused, Rule, require_amount, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation


class AllocateRule:
    """Moves shares in an omnibus account from one beneficiary, or the house, to another.

    who may     a depository, broker or bank that owns the account
    signed by   the account's owner
    needs       an omnibus account; an active asset; beneficiaries that are parties; enough units in the source's share,
                or for the house enough free, unallocated units; no regulatory order over the source, and enough units
                outside any order over the account; a target that may hold the asset
    changes     the shares, and the holder totals of an asset with holder rules; units move only into or out of a
                customer's sub-account, which is opened if a regulatory order counts the target's later credits
    refuses     (bad_custody), zero_amount, same_account, unknown_asset, not_permitted, unknown_party, inactive,
                transfer_restricted, insufficient_allocation, order_stops, ineligible, holder_limit
    """

    def must_sign(self, books: Books, operation: Allocate) -> Iterator[bytes]:
        row = books.row(Owner, operation.account)
        if row is None or not is_omnibus(books, operation.account):
            raise Refused(Reason.BAD_CUSTODY, rule="no omnibus account")
        yield row.owner

    def execute(self, books: Books, operation: Allocate, block: BlockContext) -> None:
        account, asset, amount = operation.account, operation.asset, operation.amount
        source, target = operation.source, operation.target
        require_amount(amount)
        if source == target:
            raise Refused(Reason.SAME_ACCOUNT)
        require_asset(books, asset)
        house = holder_of(books, account)
        permissions.require(books, block, house, operation.code, asset=asset, amount=amount)
        for party in (source, target):
            if party and (party == NOBODY or books.row(Party, party) is None):
                raise Refused(Reason.UNKNOWN_PARTY)
        for customer in filter(None, (source, target)) if block.has(Gate.TRADES_CHECKED_ALIKE) else ():
            permissions.require_side(books, block, customer, operation.code, asset, amount, is_customer=True)
        instruments.validate(books, asset)
        require_unrestricted(books, asset, "reallocation")
        if debited := sub_account_of(books, account, source):
            segregate_if_free(books, block, account, asset, source)
            present = books.holding(asset, debited).free
        elif source:
            present = allocated(books, account, asset, source)
        else:
            present = books.holding(asset, account).free - allocated(books, account, asset)
        if present < amount:
            raise Refused(Reason.INSUFFICIENT_ALLOCATION, rule="share" if source else HOUSE_RULE)
        if debited:
            if is_omnibus_frozen(books, account):
                raise Refused(Reason.ORDER_STOPS, "the omnibus account is frozen")
            require_no_seizure(books, account, asset)
        else:
            require_unordered(books, block, account, asset, source, amount)
        if holders.is_counted(books, asset):
            holders.validate(books, block, asset, target or house, amount, source or house)
        if target and block.has(Gate.CUSTOMERS_ARE_OWNERS) and _counts_credits(books, asset, target):
            ensure_sub_account(books, block, account, target)
        credited = sub_account_of(books, account, target)
        if not (debited or credited):
            reallocate(books, account, asset, source, target, amount)
            return
        if source and not debited:
            reallocate(books, account, asset, source, b"", amount)
        is_pooled = bool(target) and not credited
        route = debited or account, FREE_SPOT, credited or account, FREE_SPOT
        move(books, block, Movement(asset, *route, amount, Cause.OWNER, operation.code, is_for_customer=is_pooled))
        if is_pooled:
            reallocate(books, account, asset, b"", target, amount)


def _counts_credits(books: Books, asset: bytes, party: bytes) -> bool:
    """Return whether a regulatory order seizes a party's later credits of an asset, or holds a quantity of them."""
    rows = rows_over(books, asset, party)
    return any(row.all_take or 0 < row.all_hold < EVERYTHING for *_, row in rows)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({Allocate: AllocateRule()})
