"""A debt in a reorganised asset becomes debts of its outturns, or of the value of rights that lapse.

The new debts arise before the positions convert, so the debt guard reserves the debtor's outturns as they arrive.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.debts import Collection, collect_at, collection_id, reserve
from p2pledger.market.conditions.holders import require_entitled
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.conditions.valuation import owed_for
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.features.obligations.rows import Obligation, claim_income, owe, set_amount
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace


def _keep_retained(books: Books, block: BlockContext, change: Change, key: bytes, row: Obligation) -> None:
    """Make retained collateral secure the converted debts too, before the old debt ends."""
    if change.asset in row.secures:
        owed = owed_for(books, block, change, U64_MAX, row.debtor)
        is_unvalued = change.asset in owed and not change.kept
        assets = *row.secures, *change.others, *([change.terms.money] if is_unvalued else owed)
        books.put(Obligation, key, replace(row, secures=tuple(dict.fromkeys(assets))))


def _convert(books: Books, block: BlockContext, change: Change, key: bytes, row: Obligation) -> None:
    if row.asset == change.asset:
        convert_debt(books, block, change, key[1:33], claim_income(books, block, key[1:33], row))


def convert_debt(books: Books, block: BlockContext, change: Change, identifier: bytes, row: Obligation) -> None:
    """Replace an obligation in a reorganised asset by obligations in its outturns, as ``owed_for`` computes them."""
    outturn = owed_for(books, block, change, row.amount, row.creditor)
    is_exempt = row.is_outturn or _is_entitled(books, block, row)
    set_amount(books, identifier, row, outturn.pop(change.asset, 0))
    for asset, amount in outturn.items():
        terms = row.cause, row.reference, row.customer
        owe(books, block, row.debtor, row.creditor, asset, amount, *terms, secures=row.secures, is_outturn=is_exempt)


def _is_entitled(books: Books, block: BlockContext, row: Obligation) -> bool:
    """Return whether the creditor may hold the owed asset. Only then is it exempt from the holder rules of the
    outturns.
    """
    try:
        require_entitled(books, block, row.asset, row.debtor, row.creditor)
    except Refused:
        return False
    return True


def _restart_queue(books: Books, block: BlockContext, change: Change, key: bytes, row: Collection) -> None:
    """Restart the collection of a debtor's queue after a reorganisation, and reserve the debtor's new units.

    An unfinished pass is dropped, because its sums are in old units.
    """
    if row.asset == change.asset:
        queue = replace(row, rounds=0, after=b"", distribution=())
        collect_at(books, collection_id(row.debtor, row.asset), queue, block.time_ms)
        reserve(books, row.debtor, row.asset)


FOLLOWERS: Final = (
    Follower(Obligation, Stage.PREPARE, _keep_retained),
    Follower(Obligation, Stage.PREPARE, _convert),
    Follower(Collection, Stage.RESTATE, _restart_queue),
)
