"""Moves a trade from before rules version 10 in the index by terms, if its price is another one now.

Version 9 counted a third party's fee as price, so no later side would find that trade by its terms.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, legs_of
from p2pledger.market.features.settlement.trade.parts import Pieces, is_live
from p2pledger.market.features.settlement.trade.trade_keys import (
    UNBOOKED,
    UNREPORTED,
    KeyedInstruction,
    TradeKey,
    add_search_work,
    find_listing,
    former_terms_key,
    subject_of,
    terms_key,
    unbooked_by_terms,
    unlist_by_terms,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.fails import part_id


def move_to_present_terms(books: Books, block: BlockContext, identifier: TradeId, trade: InstructionRow) -> bool:
    """Move a live trade's listing, unless it has been moved. Return whether the trade's price is another one now."""
    key = subject_of(books, identifier, trade) if is_live(books, identifier, trade) else None
    present = agreed_legs(books, identifier, trade) or legs_of(books, identifier)
    if key is None or former_terms_key(books, key, trade, present) is None:
        return False
    legs = _listed_legs(books, block, key, identifier, present)
    if (former := former_terms_key(books, key, trade, legs)) is None:
        return False
    for class_ in (*UNBOOKED, UNREPORTED):
        if (listing := unlist_by_terms(books, former, identifier, class_)) is None:
            continue
        # A side or a report that has been linked since the upgrade has looked for the row under the present terms.
        if class_ == UNREPORTED:
            still_seeking = 0 if trade.venue else UNREPORTED
        else:
            still_seeking = class_ & unbooked_by_terms(books, key, identifier, trade)
        if still_seeking:
            books.put(KeyedInstruction, terms_key(books, key, trade, legs).row_key(still_seeking, identifier), listing)
    return True


def _listed_legs(
    books: Books, block: BlockContext, key: TradeKey, identifier: TradeId, present: Sequence[LegRow]
) -> Sequence[LegRow]:
    """Return legs with a trade's whole quantity and cash, although parts of it may have settled."""
    if (found := find_listing(books, key, identifier)) and found[1].legs:
        return found[1].legs
    parts = (books.row(Pieces, Pieces.key(identifier)) or Pieces()).parts
    add_search_work(block, parts * SEARCH_STEP_WORK)
    return [*present, *(leg for number in range(parts) for leg in legs_of(books, part_id(identifier, number + 1)))]
