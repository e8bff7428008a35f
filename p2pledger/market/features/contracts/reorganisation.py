"""Contracts follow a reorganisation without a change to their signed terms.

The terms go on counting the units of their ``basis_ms``. Payments are converted when they fall due, and prices when
they are read (``conditions/published.py``). So an option on 100 shares at 50 acts as one on 200 at 25 after a split,
and as one on the outturns of 100 shares after a merger. Open payments are converted at once.

The outturns of collateral stay pledged, and count under a margin agreement if the old asset did.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.limits import rescale_usage
from p2pledger.market.conditions.reorganisations import Change, old_units_until_ms
from p2pledger.market.conditions.valuation import owed_for, with_outturns
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.contracts.rows import ContractRow, MarginRow, Pledged, forget_late_receipts
from p2pledger.market.features.contracts.terms import named_assets
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket


def _accept_outturns(books: Books, block: BlockContext, change: Change, key: bytes, row: MarginRow) -> None:
    received = with_outturns(books, change, row.terms.money, row.terms.eligible, row.received)
    books.put(MarginRow, key, replace(row, received=received))


def _list_outturns(books: Books, block: BlockContext, change: Change, key: bytes, row: Pledged) -> None:
    """Record the outturns of collateral as pledged before they arrive.

    Otherwise a valuation, a default or the end of the contract could miss them.
    """
    if key[65:81] == change.asset:
        for asset in change.others:
            books.put(
                Pledged, Pledged.key(key[1:33], key[33:65], asset), Pledged(block.has(Gate.CLAIMS_FOLLOW_OUTTURNS))
            )


def _unlist_empty(books: Books, block: BlockContext, change: Change, key: bytes, row: Pledged) -> None:
    if key[65:81] == change.asset:
        contract, account = key[1:33], key[33:65]
        present = change.in_spot(books, account, Spot(Bucket.PLEDGED, contract))
        for asset in {change.asset, *change.others} - present.keys():
            books.put(Pledged, Pledged.key(contract, account, asset), None)


def _follow(books: Books, block: BlockContext, change: Change, key: bytes, row: ContractRow) -> None:
    if row.ended_ms:
        return
    if change.asset in named_assets(row.decoded_terms()):
        basis_ms = old_units_until_ms(books, change.asset, block.time_ms) - 1
        row = replace(row, basis_ms=min(row.basis_ms or basis_ms, basis_ms))
    rescale_usage(books, key[1:33], change.asset, change.kept)
    owed: Counter[bytes] = row.owed_to_by()
    if units := owed.pop(change.asset, 0):
        outturn = owed_for(books, block, change, abs(units), row.terms.by if units > 0 else row.terms.other)
        owed.update({asset: each if units > 0 else -each for asset, each in outturn.items()})
        row = row.owing(block, owed)
        forget_late_receipts(books, row.terms.id)
    books.put(ContractRow, key, row)


FOLLOWERS: Final = (
    Follower(MarginRow, Stage.PREPARE, _accept_outturns),
    Follower(Pledged, Stage.PREPARE, _list_outturns),
    Follower(Pledged, Stage.FOLLOW, _unlist_empty),
    Follower(ContractRow, Stage.FOLLOW, _follow),
)
