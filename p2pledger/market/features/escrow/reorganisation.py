"""An escrow follows a reorganisation: it holds all outturns of its units, under the same conditions."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.escrow.rules import EscrowRow, EscrowStatus, give_back
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket


def _follow(books: Books, block: BlockContext, change: Change, key: bytes, row: EscrowRow) -> None:
    contents, spot = row.contents, Spot(Bucket.ESCROWED, key)
    owners = [owner for asset, owner in contents if asset == change.asset]
    if not owners:
        return
    for owner in owners:
        contents[change.asset, owner] = 0
        contents |= {(asset, owner): amount for asset, amount in change.in_spot(books, owner, spot).items()}
    agreed, row = row.agreed_asset or row.asset, row.holding(contents)
    if row.asset != agreed and block.has(Gate.CLAIMS_FOLLOW_OUTTURNS):
        row = replace(row, agreed_asset=agreed)
    if row.parts:
        books.put(EscrowRow, key, row)
    else:
        give_back(books, block, key, row, EscrowStatus.EXPIRED, 0)


FOLLOWERS: Final = (Follower(EscrowRow, Stage.FOLLOW, _follow),)
