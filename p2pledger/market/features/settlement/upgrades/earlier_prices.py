"""Finds the trades from before rules version 10 whose listed cash includes fees.

Version 9 counted a third party's fee as price, and beside a paying agent the buyer's fees too. A later instruction need
not know them, so it would not find that trade by its terms. The upgrade's pass moves the listing to the present price.
That leaves the trades that it has yet to reach, those that have retired, and those whose price would need marks today.
So an instruction of an earlier trade date also reads the listings that differ from it only in their cash.

The core declines an instruction that has any to read (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.legs.labels import has_unclear_price
from p2pledger.market.features.settlement.rows import (
    PRICE_UPGRADE_KEY,
    InstructionRow,
    LegRow,
    MatchingUpgrade,
    TradeId,
    earlier_date_key,
    has_defined_price,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.trade.parts import is_live, legs_before_parts
from p2pledger.market.features.settlement.trade.record import TradeRecord
from p2pledger.market.features.settlement.trade.trade_keys import (
    UNBOOKED,
    UNREPORTED,
    KeyedInstruction,
    TradeKey,
    add_search_work,
    find_by_terms,
    find_listing,
    former_terms_key,
    key_of,
    list_by_terms,
    list_trade,
    may_have_earlier_trades,
    may_hold_back_report,
    replaces_allocation,
    scan_any_cash,
    subject_of,
    terms_key,
    unbooked_by_terms,
    unlist_by_terms,
)
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.text.dates import DAY_MS


def at_any_cash(
    books: Books, key: TradeKey, record: TradeRecord, *classes: int
) -> Iterable[tuple[bytes, KeyedInstruction]]:
    """Return the listings with an instruction's terms but any cash; none unless it may repeat an earlier trade.

    The caller limits the search.
    """
    if not may_have_earlier_trades(books, key.trade_day):
        return ()
    return scan_any_cash(books, terms_key(books, key, record.row, record.legs), *classes)


def may_have_same_price(
    books: Books, block: BlockContext, key: TradeKey, record: TradeRecord, trade: bytes, listing: KeyedInstruction
) -> bool:
    """Return whether a trade may have an instruction's price, although it is listed under other cash.

    The answer reveals no fee. It depends on amounts only if the trade's price is clear, and then only on that price.
    """
    row = books.row(InstructionRow, trade)
    if row is None:  # It has retired, so its legs are unknown.
        return True
    if has_defined_price(books, row):
        return False
    add_search_work(block, row.leg_count * SEARCH_STEP_WORK)
    legs = listing.legs or agreed_legs(books, trade, row) or legs_of(books, trade)
    if has_unclear_price(books, row, legs):
        return True
    if former_terms_key(books, key, row, legs) is None:
        return False
    ours, theirs = terms_key(books, key, record.row, record.legs), terms_key(books, key, row, legs)
    return abs(ours.cash - theirs.cash) <= ours.tolerance + theirs.tolerance


def mark_earlier_date(books: Books, trade_day: int) -> None:
    """Record an earlier instruction's trade date, if it lay ahead at the upgrade."""
    upgrade = books.row(MatchingUpgrade, PRICE_UPGRADE_KEY)
    if upgrade is not None and trade_day >= upgrade.day:
        books.put(MatchingUpgrade, earlier_date_key(trade_day), MatchingUpgrade())


def move_to_present_terms(books: Books, block: BlockContext, identifier: TradeId, trade: InstructionRow) -> bool:
    """Move a live trade's listing, unless it has been moved. Return whether the trade's price is another one now."""
    key = subject_of(books, identifier, trade) if is_live(books, identifier, trade) else None
    present = agreed_legs(books, identifier, trade) or legs_of(books, identifier)
    if key is None or former_terms_key(books, key, trade, present) is None:
        return False
    legs = _listed_legs(books, block, key, identifier, trade)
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


def list_for_first_venue(books: Books, block: BlockContext, identifier: TradeId, trade: InstructionRow) -> None:
    """List a live trade of the firms that version 9 has omitted, because its security had no venue then.

    A report's settlement date cannot lie in the past, nor its trade date before a reorganisation, so such trades need
    no listing.
    """
    is_past = trade.settle_day + 1 < block.time_ms // DAY_MS  # A market's date can be behind UTC.
    if is_past or trade.transformed_ms or trade.place_of_trade:
        return
    key = subject_of(books, identifier, trade)
    if key is None or not may_hold_back_report(books, key, identifier, trade):
        return
    legs = _listed_legs(books, block, key, identifier, trade)
    if not find_by_terms(books, terms_key(books, key, trade, legs), identifier, (UNREPORTED,)):
        list_by_terms(books, key, identifier, trade, () if legs == legs_of(books, identifier) else legs)


def list_third_party_pair(books: Books, block: BlockContext, identifier: TradeId, trade: InstructionRow) -> bool:
    """Return whether a live trade is a pair with a common reference and a third party's half.

    If so, list it for the firm that has not booked it, which version 9 may have omitted.
    """
    key = key_of(books, identifier, trade) if trade.pair else None
    if key is None or all(key.bit_of(books, half.by) for half in (trade, require_instruction(books, trade.pair))):
        return False
    if find_listing(books, key, identifier) is None and not replaces_allocation(books, key, identifier):
        legs = _listed_legs(books, block, key, identifier, trade)
        list_trade(books, key, identifier, trade, () if legs == legs_of(books, identifier) else legs)
    return True


def _listed_legs(
    books: Books, block: BlockContext, key: TradeKey, identifier: TradeId, trade: InstructionRow
) -> Sequence[LegRow]:
    if (found := find_listing(books, key, identifier)) and found[1].legs:
        return found[1].legs
    return legs_before_parts(books, block, identifier, trade)
