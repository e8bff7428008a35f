"""Moves the listings of trades that an account has made before its registration, when it stood for itself as a firm.

The registration's pass lists the account's trades under its party (``rekeying.py``). It cannot reach those that have
retired, nor the settled ones in which the account only received. So a side or report that may concern such a trade
first moves the listings from the keys that it would have had. The usual searches then find them.

The core declines an instruction whose firms have such an account (``native/market/trade_keys.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice, product

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import KeyedAccount, former_firm_key, former_firms_prefix, holder_of
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.record import TradeRecord
from p2pledger.market.features.settlement.trade.trade_keys import (
    BOTH_FIRMS,
    MAX_PASSED,
    REPORTED,
    UNBOOKED,
    KeyedInstruction,
    TradeKey,
    add_search_work,
    figures_of,
    find_listing,
    list_by_terms,
    list_report,
    list_trade,
    subject_of,
    trading_accounts,
)
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import Reason


def move_former_listings(books: Books, block: BlockContext, record: TradeRecord, key: TradeKey) -> None:
    """List the trades with an instruction's reference or terms under its present firms, if they have former ones."""
    if not books.has_rows(KeyedAccount, former_firms_prefix()):
        return
    for firms in _former_firms(books, block, record, key):
        principal = principal_legs(comparison_legs(books, record.row, record.legs))
        former, present = (figures_of(books, key, record.row.settle_day, principal, 0, each) for each in (firms, ()))
        is_reversed = firms[0] > firms[1]
        _move(books, block, former.group, present.group, is_reversed=is_reversed)
        if key.reference:
            _move(books, block, key._replace(firms=tuple(sorted(firms))).stem, key.stem, is_reversed=is_reversed)


def _former_firms(books: Books, block: BlockContext, record: TradeRecord, key: TradeKey) -> Iterator[tuple[bytes, ...]]:
    """Yield the pairs of firms that may have stood in the places of a key's two."""
    choices = []
    for bit, firm in enumerate(key.firms, 1):
        party, named = holder_of(books, firm), trading_accounts(books, key, record.legs, bit)
        rows = books.rows(KeyedAccount, former_firms_prefix(party), former_firm_key(party, key.trade_day, b""))
        accounts = [row_key[45:77] for row_key, _ in islice(rows, MAX_PASSED)]
        if accounts:
            add_search_work(block, len(accounts) * SEARCH_STEP_WORK)
        # A side's main account may stand for any of its firm. A list that is cut short is refused below.
        keeps_all = (party in named and record.row.origin is Origin.PARTY) or len(accounts) == MAX_PASSED
        choices.append([party, *(each for each in accounts if keeps_all or each in named)])
    if len(choices[0]) * len(choices[1]) > MAX_PASSED:
        raise Refused(Reason.NOT_PERMITTED, "its firms have registered too many accounts since its trade date")
    for firms in product(*choices):
        if firms != key.firms and firms[0] != firms[1] and any(len(each) > 1 for each in choices):
            add_search_work(block, SEARCH_STEP_WORK)
            yield firms


def _move(books: Books, block: BlockContext, former: bytes, present: bytes, *, is_reversed: bool) -> None:
    """Move the trades' listings from one key prefix to another, whose firms may be in the other order."""
    for class_ in (*UNBOOKED, REPORTED):
        prefix = KeyedInstruction.prefix(former + bytes((class_,)))
        present_class = BOTH_FIRMS - class_ if is_reversed and class_ < BOTH_FIRMS else class_
        while found := next(iter(books.rows(KeyedInstruction, prefix)), None):
            row_key, listing = found
            add_search_work(block, SEARCH_STEP_WORK)
            books.put(KeyedInstruction, row_key, None)
            trade = TradeId(row_key[38:70])
            if (row := books.row(InstructionRow, trade)) is None:
                moved = KeyedInstruction.key(present + bytes((present_class,)), row_key[len(prefix) : 70])
                books.put(KeyedInstruction, moved, listing)
            elif is_live(books, trade, row):
                _list_again(books, trade, row, listing.legs)


def _list_again(books: Books, trade: TradeId, row: InstructionRow, legs: Sequence[LegRow]) -> None:
    """List a trade by its present bookings. The pass may have listed it already, and firms may have booked it since."""
    if (key := subject_of(books, trade, row)) is None:
        return
    if key.reference and find_listing(books, key, trade) is None:
        list_trade(books, key, trade, row, legs)
        list_report(books, key, trade, row, legs)
    list_by_terms(books, key, trade, row, legs, is_reported=True)
