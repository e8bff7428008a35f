"""Cash in place of a redeemed bond that a contract still has to deliver."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.corporate_actions import ActionStatus, actions_of, payment_for, require_action
from p2pledger.ledger.market.features.contracts.rows import (
    ContractRow,
)
from p2pledger.ledger.market.holdings.buckets import Spot, amount_in
from p2pledger.ledger.rule import require_asset
from p2pledger.ledger.tables import AssetFlag
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.buckets import Bucket


def with_proceeds(books: Books, row: ContractRow, amounts: Mapping[bytes, int]) -> tuple[Counter[bytes], int]:
    """Replace the units of redeemed bonds that the deliverer no longer has with their redemption money.

    ``amounts`` are signed as in ``ContractRow.owed_to_by``. Also return the number of corporate actions read.
    """
    found, count = Counter(amounts), 0
    for asset, amount in sorted(amounts.items()):
        if not has_matured(books, asset):
            continue
        sign, payer = (1, row.terms.other) if amount > 0 else (-1, row.terms.by)
        held = books.holding(asset, payer).free + amount_in(books, asset, payer, Spot(Bucket.PLEDGED, row.terms.id))
        missing = abs(amount) - held
        for identifier in actions_of(books, asset) if missing > 0 else ():
            action, count = require_action(books, identifier), count + 1
            terms = action.terms
            if terms.kind is ActionKind.REDEMPTION and action.status in (ActionStatus.PAYING, ActionStatus.PAID):
                found[asset] -= sign * missing
                # ``payment_for`` stops at 64 bits.
                found[terms.money] += sign * max(payment_for(terms, missing), missing * terms.amount // terms.per)
    return found, count


def has_matured(books: Books, asset: bytes) -> bool:
    return bool(require_asset(books, asset).flags & AssetFlag.MATURED)
