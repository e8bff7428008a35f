"""The rule that restricts who may hold an asset."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions import permissions
from p2pledger.ledger.market.conditions.claims import HolderRules
from p2pledger.ledger.market.conditions.holders import MOST_COUNTED, HolderSum, put_sum, recount
from p2pledger.ledger.market.holdings.flags import set_asset_flag
from p2pledger.ledger.rule import BlockContext, Refused, Rule, require_asset
from p2pledger.ledger.tables import NOBODY, AssetFlag
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import country_is_valid
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import Operation


class SetHolderRulesRule:
    """Says who may come to hold an asset, and how much of it; without any condition, ends that.

    who may     the depository of the asset's register
    signed by   by
    needs       countries as ISO 3166-1 writes them; where the asset was not counted before, or will not be any more, at
                most 20,000 holdings
    changes     the rules, for what begins from now on; the flag HOLDERS; the sums, which are counted anew from what is
                held when rules begin, and go when rules end
    refuses     unknown_asset, not_permitted, bad_party, holder_limit
    """

    def must_sign(self, books: Books, operation: SetHolderRules) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetHolderRules, place: BlockContext) -> None:
        asset = operation.asset
        require_asset(books, asset)
        permissions.require(books, place, operation.by, operation.code, asset=asset)
        if not all(country_is_valid(country) for country in operation.countries):
            raise Refused(Reason.BAD_PARTY, rule="country (ISO 3166-1 alpha-2)")
        present = books.row(HolderRules, asset)
        conditions = (
            operation.required,
            operation.refused,
            operation.countries,
            operation.most_holders,
            operation.most_share_ppm,
        )
        if not any(conditions):
            _end_counting(books, asset)
            return
        if present is None:
            sums = recount(books, asset, MOST_COUNTED)
            for holder, amount in sums.items():
                put_sum(books, asset, holder, HolderSum(amount))
            put_sum(books, asset, NOBODY, HolderSum(len(sums)))
            set_asset_flag(books, asset, AssetFlag.HOLDERS, True)
        version = 1 if present is None else present.version + 1
        books.put(HolderRules, asset, HolderRules(version, *conditions))


def _end_counting(books: Books, asset: bytes) -> None:
    keys: list[bytes] = []
    for key, _ in books.rows(HolderSum, asset):
        if len(keys) > MOST_COUNTED:
            raise Refused(Reason.HOLDER_LIMIT, rule=f"at most {MOST_COUNTED} holdings can be counted at once")
        keys.append(key)
    for key in keys:
        books.put(HolderSum, key, None)
    books.put(HolderRules, asset, None)
    set_asset_flag(books, asset, AssetFlag.HOLDERS, False)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({SetHolderRules: SetHolderRulesRule()})
