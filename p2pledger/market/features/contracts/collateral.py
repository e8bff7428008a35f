"""Reads and moves the collateral of a contract's margin agreement."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.contracts.lateness import is_at_fault
from p2pledger.market.features.contracts.rows import MarginRow, Pledged, pledges_of
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, amount_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import AgreeMargin


def collateral_of(books: Books, margin: MarginRow, side: bytes) -> Iterator[tuple[bytes, int, int]]:
    """Yield (asset, units, haircut) for each of a side's pledges that counts as margin."""
    haircuts = margin.haircuts
    for account, asset, units in pledges_of(books, margin.terms.contract):
        if account == side and asset in haircuts:
            yield asset, units, haircuts[asset]


def give_back(books: Books, block: BlockContext, terms: AgreeMargin, side: bytes, most: int) -> None:
    spot = Spot(Bucket.PLEDGED, terms.contract)
    if amount := min(most, amount_in(books, terms.money, side, spot)):
        move(books, block, Movement(terms.money, side, spot, side, FREE_SPOT, amount, Cause.RETURN, 0))


def is_short_of_margin(books: Books, block: BlockContext, terms: AgreeMargin, side: bytes, amount: int) -> bool:
    """Try to pledge a side's free money as margin, and return whether that failed by the side's own fault.

    A quarantine of the money is not its fault.
    """
    spot = Spot(Bucket.PLEDGED, terms.contract)
    movement = Movement(terms.money, side, FREE_SPOT, side, spot, amount, Cause.OWNER, 0)
    try:
        move(books, block, movement)
    except Refused as refusal:
        return is_at_fault(books, block, movement, refusal)
    books.put(Pledged, Pledged.key(terms.contract, side, terms.money), Pledged())
    return False
