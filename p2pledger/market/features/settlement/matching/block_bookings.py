"""A firm that has booked a block has booked its allocations.

Its further sides do not find those by their terms, and are not in doubt about them. A side that gives an allocation's
reference is still linked to it. So the allocation stays listed by reference, and that row records the block's bookings.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.matching.decision import end_doubts
from p2pledger.market.features.settlement.rows import TradeId, legs_of, require_instruction
from p2pledger.market.features.settlement.trade.parts import MAX_SUCCESSORS, allocations_of, is_live
from p2pledger.market.features.settlement.trade.trade_keys import (
    UNBOOKED,
    TradeKey,
    add_search_work,
    find_listing,
    list_by_terms,
    list_trade,
    subject_of,
    terms_key,
    unbooked_by_terms,
    unlist_by_terms,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK


def booking_firms(books: Books, trade: TradeId) -> list[bytes]:
    """Return the firms that have booked a trade, or the block from which it was allocated."""
    row = require_instruction(books, trade)
    if (key := subject_of(books, trade, row)) is None:
        return []
    unbooked = unbooked_by_terms(books, key, trade, row)
    return [firm for firm in key.firms if not key.bit_of(books, firm) & unbooked]


def bits_of(books: Books, key: TradeKey, firms: list[bytes]) -> int:
    """Return these firms' bits in an allocation's key. A firm that has allocated to another party has none."""
    return sum({key.bit_of(books, firm) for firm in firms})


def pass_bookings(books: Books, block: BlockContext, trade: TradeId, *, ends_doubts: bool = True) -> bool:
    """Pass a trade's bookings to its allocations, and to theirs. Return False if there are too many to finish.

    With ``ends_doubts``, the booking firms' sides that are in doubt about an allocation are placed again.
    """
    blocks = [trade]
    for each in blocks:
        if not (allocations := allocations_of(books, each)):
            continue
        if len(blocks) - 1 + len(allocations) > MAX_SUCCESSORS:
            return False
        add_search_work(block, len(allocations) * SEARCH_STEP_WORK)
        firms = booking_firms(books, each)
        for allocation in allocations:
            note_bookings(books, block, allocation, firms, ends_doubts=ends_doubts)
        blocks += allocations
    return True


def note_bookings(
    books: Books, block: BlockContext, allocation: TradeId, firms: list[bytes], *, ends_doubts: bool
) -> None:
    """List an allocation again, now that these firms have booked its block."""
    row = require_instruction(books, allocation)
    if not is_live(books, allocation, row) or (key := subject_of(books, allocation, row)) is None:
        return
    found, bits = find_listing(books, key, allocation), bits_of(books, key, firms)
    kept = found[1].legs if found else ()
    terms = terms_key(books, key, row, kept or agreed_legs(books, allocation, row) or legs_of(books, allocation))
    unlist_by_terms(books, terms, allocation, *UNBOOKED)
    list_trade(books, key, allocation, row, kept, bits)
    list_by_terms(books, key, allocation, row, kept, is_reported=True)
    for bit in (each for each in (1, 2) if ends_doubts and each & bits):
        end_doubts(books, block, terms, bit, allocation)
