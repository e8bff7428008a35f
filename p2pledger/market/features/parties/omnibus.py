"""The rule that allocates the units of an omnibus account among its beneficiaries."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import BlockContext, Refused, Rule, require_amount, require_asset
from p2pledger.engine.ledger.tables import NOBODY, Party
from p2pledger.market.conditions import holders, instruments, permissions
from p2pledger.market.conditions.custody import (
    allocated,
    is_omnibus,
)
from p2pledger.market.conditions.omnibus import HOUSE_RULE, reallocate, require_unordered
from p2pledger.market.conditions.parties import Owner, holder_of
from p2pledger.market.conditions.restrictions import require_unrestricted
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import Operation


class AllocateRule:
    """Moves shares in an omnibus account from one beneficiary, or the house, to another.

    who may     a depository, broker or bank that owns the account
    signed by   the account's owner
    needs       an omnibus account; an active asset; beneficiaries that are parties; enough units in the source's share,
                or for the house enough free, unallocated units; no regulatory order over the source, and enough units
                outside any order over the account; a target that may hold the asset
    changes     the shares, and the holder totals of an asset with holder rules; no units move
    refuses     (bad_custody), zero_amount, same_account, unknown_asset, not_permitted, unknown_party, inactive,
                transfer_restricted, insufficient_allocation, order_stops, ineligible, holder_limit
    """

    def must_sign(self, books: Books, operation: Allocate) -> Iterator[bytes]:
        row = books.row(Owner, operation.account)
        if row is None or not is_omnibus(books, operation.account):
            raise Refused(Reason.BAD_CUSTODY, rule="no omnibus account")
        yield row.owner

    def execute(self, books: Books, operation: Allocate, place: BlockContext) -> None:
        account, asset, amount = operation.account, operation.asset, operation.amount
        source, target = operation.source, operation.target
        require_amount(amount)
        if source == target:
            raise Refused(Reason.SAME_ACCOUNT)
        require_asset(books, asset)
        house = holder_of(books, account)
        permissions.require(books, place, house, operation.code, asset=asset, amount=amount)
        for party in (source, target):
            if party and (party == NOBODY or books.row(Party, party) is None):
                raise Refused(Reason.UNKNOWN_PARTY)
        instruments.judge(books, asset)
        require_unrestricted(books, asset, "reallocation")
        if source:
            present = allocated(books, account, asset, source)
        else:
            present = books.holding(asset, account).free - allocated(books, account, asset)
        if present < amount:
            raise Refused(Reason.INSUFFICIENT_ALLOCATION, rule="share" if source else HOUSE_RULE)
        require_unordered(books, place, account, asset, source, amount)
        if holders.is_counted(books, asset):
            holders.judge(books, place, asset, target or house, amount, source or house)
        reallocate(books, account, asset, source, target, amount)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({Allocate: AllocateRule()})
