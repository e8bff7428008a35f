"""Cash in place of a redeemed bond or of lapsed rights that a contract still has to deliver."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.corporate_actions import payable, redeeming_action
from p2pledger.market.conditions.valuation import lapse_of, owed_for
from p2pledger.market.features.contracts.rows import (
    ContractRow,
)
from p2pledger.market.features.obligations.income import assign_unpaid
from p2pledger.market.holdings.buckets import Spot, amount_in
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext, require_asset
from p2pledger.primitives.market.buckets import Bucket


def with_proceeds(
    books: Books, block: BlockContext, row: ContractRow, amounts: Mapping[bytes, int]
) -> tuple[Counter[bytes], int, bool]:
    """Replace the units of redeemed bonds that the deliverer no longer has with their redemption money.

    Rights that have lapsed without a price are replaced with their value, once it is published.

    ``amounts`` are signed as in ``ContractRow.owed_to_by``. If the issuer paid only a part, the deliverer's claim for
    the rest is assigned to the other side. Also return the number of redemptions applied, and whether a claim was
    assigned: the caller undoes that unless the contract settles or ends.
    """
    found, count, is_assigned = Counter(amounts), 0, False
    for asset, amount in sorted(amounts.items()):
        if not has_matured(books, asset):
            continue
        sign, payer = (1, row.terms.other) if amount > 0 else (-1, row.terms.by)
        if lapse := lapse_of(books, block, asset):
            value = owed_for(books, block, lapse, abs(found.pop(asset)), row.other(payer))
            found.update({each: sign * units for each, units in value.items()})
            continue
        held = books.holding(asset, payer).free + amount_in(books, asset, payer, Spot(Bucket.PLEDGED, row.terms.id))
        missing = abs(amount) - held
        action = redeeming_action(books, asset) if missing > 0 else None
        if action is not None:
            count += 1
            found[asset] -= sign * missing
            proceeds = payable(action.terms, missing)
            assigned = assign_unpaid(books, block, action, payer, row.other(payer), proceeds)
            found[action.terms.money] += sign * (proceeds - assigned)
            is_assigned |= assigned > 0
    return found, count, is_assigned


def has_matured(books: Books, asset: bytes) -> bool:
    return bool(require_asset(books, asset).flags & AssetFlag.MATURED)
