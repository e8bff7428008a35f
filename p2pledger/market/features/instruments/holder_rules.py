"""The rule that restricts who may hold an asset."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.claims import HolderRules
from p2pledger.market.conditions.holders import (
    MAX_COUNTED,
    Counting,
    HolderSum,
    count_next,
    put_sum,
    recount,
    until_counted,
)
from p2pledger.market.conditions.pools import require_unpooled
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.rule import BlockContext, Refused, Rule, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import is_valid_country
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

HOLDING_PAGE: Final = 128
_PAGE_COST: Final = 16


class SetHolderRulesRule:
    """Sets or removes the rules on who may acquire an asset, and how much of it.

    who may     the depository of the asset's register
    signed by   by
    needs       ISO 3166-1 country codes; before rules version 5, at most 20,000 holdings when rules begin or end
    changes     the holder rules, for new business; the flag HOLDERS; the holder totals, which are recounted when rules
                begin and deleted when they end. Above 128 holdings a scheduled task does that, and new rules get
                block_full until the old totals are deleted
    refuses     unknown_asset, not_permitted, bad_party, holder_limit, asset_is_pooled
    """

    def must_sign(self, books: Books, operation: SetHolderRules) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetHolderRules, block: BlockContext) -> None:
        asset = operation.asset
        require_asset(books, asset)
        permissions.require(books, block, operation.by, operation.code, asset=asset)
        if not all(is_valid_country(country) for country in operation.countries):
            raise Refused(Reason.BAD_PARTY, rule="country (ISO 3166-1 alpha-2)")
        if operation.most_holders or operation.most_share_ppm:
            require_unpooled(books, asset, "holder limit")
        present = books.row(HolderRules, asset)
        conditions = (
            operation.required,
            operation.refused,
            operation.countries,
            operation.most_holders,
            operation.most_share_ppm,
        )
        if not any(conditions):
            _end_counting(books, block, asset)
            return
        if present is None and block.has(Gate.PAGED_HOLDER_COUNTS):
            if books.row(Counting, Counting.key(asset)) is not None:
                raise until_counted(books, asset)
            set_asset_flag(books, asset, AssetFlag.HOLDERS, True)
            _count(books, block, asset, Counting())
        elif present is None:
            sums = recount(books, asset, MAX_COUNTED)
            for holder, amount in sums.items():
                put_sum(books, asset, holder, HolderSum(amount))
            put_sum(books, asset, NOBODY, HolderSum(len(sums)))
            set_asset_flag(books, asset, AssetFlag.HOLDERS, True)
        version = 1 if present is None else present.version + 1
        books.put(HolderRules, asset, HolderRules(version, *conditions))


def count_holders(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: adds an asset's next holdings to its holder totals, or deletes its next totals."""
    if (row := books.row(Counting, Counting.key(reference[:16]))) is not None:
        _count(books, block, reference[:16], row)
    return _PAGE_COST


def _count(books: Books, block: BlockContext, asset: bytes, row: Counting) -> None:
    if count_next(books, asset, row, HOLDING_PAGE):
        # Counting goes first: a settlement that came before it would fail through nobody's fault.
        schedule(books, block.time_ms if row.is_clearing else 0, DueKind.COUNT_HOLDERS, asset + bytes(16))


def _end_counting(books: Books, block: BlockContext, asset: bytes) -> None:
    books.put(HolderRules, asset, None)
    set_asset_flag(books, asset, AssetFlag.HOLDERS | AssetFlag.COUNTING, False)
    if block.has(Gate.PAGED_HOLDER_COUNTS):
        _count(books, block, asset, Counting(is_clearing=True))
        return
    keys: list[bytes] = []
    for key, _ in books.rows(HolderSum, asset):
        if len(keys) > MAX_COUNTED:
            raise Refused(Reason.HOLDER_LIMIT, rule=f"at most {MAX_COUNTED} holdings can be counted at once")
        keys.append(key)
    for key in keys:
        books.put(HolderSum, key, None)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({SetHolderRules: SetHolderRulesRule()})
