"""Finds the trades that an account has made before its registration, when it stood for itself as a firm.

The registration's pass lists the account's trades under its party (``rekeying.py``). It cannot reach those that have
retired, nor the settled ones in which the account only received. A late side must not repeat them either.

The core declines a side whose firms have such an account (``native/market/trade_keys.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice, product

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import KeyedAccount, former_firm_key, holder_of
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.record import TradeRecord
from p2pledger.market.features.settlement.trade.trade_keys import (
    BOTH_FIRMS,
    MAX_PASSED,
    TradeKey,
    add_search_work,
    figures_of,
    unbooked_by_terms,
    with_equal_terms,
)
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.reasons import Reason


def trades_of_former_firms(books: Books, block: BlockContext, side: TradeRecord, key: TradeKey) -> Iterator[bytes]:
    """Yield the trades with a side's figures under a former key, unless its firm is known to have booked them."""
    holders = [holder_of(books, firm) for firm in key.firms]
    accounts = [_former_accounts(books, holder, key.trade_day) for holder in holders]
    if not any(accounts):
        return
    count = (1 + len(accounts[0])) * (1 + len(accounts[1]))
    if count > MAX_PASSED:
        raise Refused(Reason.NOT_PERMITTED, "too many new accounts; state a venue, or OTC and a reference")
    add_search_work(block, count * SEARCH_STEP_WORK)

    principal = principal_legs(comparison_legs(books, side.row, side.legs))
    bit = key.bit_of(books, side.sender)
    for firms in product((holders[0], *accounts[0]), (holders[1], *accounts[1])):
        if firms == key.firms or firms[0] == firms[1]:
            continue
        terms = figures_of(books, key, side.row.settle_day, principal, side.row.tolerance, former_firms=firms)
        former_bit = bit if firms[0] < firms[1] else BOTH_FIRMS - bit
        for trade, _ in with_equal_terms(books, terms, former_bit, BOTH_FIRMS):
            add_search_work(block, SEARCH_STEP_WORK)
            row = books.row(InstructionRow, trade)
            if row is None or (is_live(books, trade, row) and unbooked_by_terms(books, key, trade, row) & bit):
                yield trade


def _former_accounts(books: Books, party: bytes, trade_day: int) -> list[bytes]:
    rows = books.rows(KeyedAccount, KeyedAccount.prefix(party), former_firm_key(party, trade_day, b""))
    return [row_key[37:69] for row_key, _ in islice(rows, MAX_PASSED)]
