"""Moves the listings of trades that an account has made before its registration, when it stood for itself as a firm.

The registration's pass lists the account's trades under its party (``rekeying.py``). It cannot reach those that have
retired, nor the settled ones in which the account only received. So a side, report or allocation that may concern such
a trade first moves the listings from the keys that it would have had. The usual searches then find them.

The core declines an instruction whose firms have such an account (``native/market/trade_keys.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice, product
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import KeyedAccount, former_firm_key, former_firms_prefix, holder_of
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.lifecycle.rejections import can_be_resent
from p2pledger.market.features.settlement.matching.block_bookings import bits_of, note_bookings
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, legs_of, principal_of
from p2pledger.market.features.settlement.trade.parts import Pieces, is_live, legs_before_parts
from p2pledger.market.features.settlement.trade.record import TradeRecord
from p2pledger.market.features.settlement.trade.trade_keys import (
    BOTH_FIRMS,
    MAX_PASSED,
    REPORTED,
    SIDE,
    UNBOOKED,
    UNREPORTED,
    KeyedInstruction,
    TradeKey,
    add_search_work,
    figures_of,
    find_listing,
    key_of_legs,
    list_by_terms,
    list_report,
    list_trade,
    reference_of,
    trading_accounts,
    unbooked_firms,
)
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MAX_MOVED: Final = 256
"""The limit on the listings that an instruction reads at once."""
TOO_MANY_FORMER_KEYS: Final = "too many accounts or equal trades precede a registration"


class _FormerListing(NamedTuple):
    row_key: bytes
    listing: KeyedInstruction
    class_: int
    is_by_terms: bool
    firms: tuple[bytes, ...]
    """The former firms, in ascending order."""
    present_key: bytes


def move_former_listings(
    books: Books, block: BlockContext, record: TradeRecord, key: TradeKey, *, is_in_pass: bool = False
) -> bool:
    """List the trades with an instruction's reference or terms under its present firms, if they have former ones.

    Return False if some are left, for which it must wait. Refuse with ``not_permitted`` if waiting would not help.
    An account's mark ends with the day after its registration, so the pass also moves the trades that are dated later.
    """
    if not books.has_rows(KeyedAccount, former_firms_prefix()):
        return True
    day = min(key.trade_day, block.time_ms // DAY_MS) if is_in_pass else key.trade_day
    found = list(islice(_former_listings(books, block, record, key, day), MAX_MOVED + 1))
    has_moved = [_move(books, block, each) for each in found[:MAX_MOVED]]
    if len(found) > MAX_MOVED and not any(has_moved):
        raise Refused(Reason.NOT_PERMITTED, TOO_MANY_FORMER_KEYS)
    return len(found) <= MAX_MOVED


def _former_listings(
    books: Books, block: BlockContext, record: TradeRecord, key: TradeKey, day: int
) -> Iterator[_FormerListing]:
    for firms in _former_firms(books, block, record, key, day):
        principal = principal_legs(comparison_legs(books, record.row, record.legs))
        groups = [figures_of(books, key, record.row.settle_day, principal, 0, each).group for each in (firms, ())]
        former_key = key._replace(firms=tuple(sorted(firms)))
        prefixes = [groups, [former_key.stem, key.stem]] if key.reference else [groups]
        for (former, present), class_ in product(prefixes, (SIDE, *UNBOOKED, UNREPORTED, REPORTED)):
            prefix = KeyedInstruction.prefix(former + bytes((class_,)))
            present_class = BOTH_FIRMS - class_ if firms != former_key.firms and class_ in (1, 2) else class_
            for row_key, listing in books.rows(KeyedInstruction, prefix):
                present_key = KeyedInstruction.key(present + bytes((present_class,)), row_key[len(prefix) : 70])
                yield _FormerListing(row_key, listing, class_, former == groups[0], former_key.firms, present_key)


def _former_firms(
    books: Books, block: BlockContext, record: TradeRecord, key: TradeKey, day: int
) -> Iterator[tuple[bytes, ...]]:
    """Yield the pairs of firms that may have stood in the places of a key's two, by the marks that last to ``day``."""
    choices = []
    is_within_firm = len({holder_of(books, firm) for firm in key.firms}) == 1
    for bit, firm in enumerate(key.firms, 1):
        party, named = holder_of(books, firm), trading_accounts(books, key, record.legs, bit)
        rows = books.rows(KeyedAccount, former_firms_prefix(party), former_firm_key(party, day, b""))
        accounts = [row_key[45:77] for row_key, _ in islice(rows, MAX_PASSED)]
        if accounts:
            add_search_work(block, len(accounts) * SEARCH_STEP_WORK)
        stands_for_any = party in named and record.row.origin is Origin.PARTY and not is_within_firm
        keeps_all = stands_for_any or len(accounts) == MAX_PASSED  # A list that is cut short is refused below.
        choices.append([party, *(each for each in accounts if keeps_all or each in named)])
    combinations = len(choices[0]) * len(choices[1])
    if combinations > MAX_PASSED:
        raise Refused(Reason.NOT_PERMITTED, TOO_MANY_FORMER_KEYS)
    if combinations == 1:  # It names no former account.
        return
    for firms in product(*choices):
        if firms != key.firms and firms[0] != firms[1]:
            add_search_work(block, SEARCH_STEP_WORK)
            yield firms


def _move(books: Books, block: BlockContext, found: _FormerListing) -> bool:
    """List a trade under its present key. Return whether its former listing has gone.

    Within one firm, each account stands for itself. A former key is then also a present one, and a retired trade may
    belong to any of the firm's accounts. So those listings stay.
    """
    add_search_work(block, SEARCH_STEP_WORK)
    trade = TradeId(found.row_key[38:70])
    if (row := books.row(InstructionRow, trade)) is None:
        books.put(KeyedInstruction, found.present_key, found.listing)
        if len({holder_of(books, firm) for firm in found.firms}) == 1:
            return False
    elif (key := _present_key(books, trade, row)) is None or key.firms == found.firms:
        return False
    elif not found.is_by_terms and (row.is_unmatched or can_be_resent(books, trade, row)):
        books.put(KeyedInstruction, key.row_key(found.class_, trade), found.listing)
    elif found.class_ == SIDE:
        principal, trade_row = principal_of(books, trade)
        if trade_row.origin is Origin.PARTY and is_live(books, principal, trade_row):
            books.put(KeyedInstruction, key.row_key(SIDE, trade), found.listing)
    elif not row.is_principal and found.class_ == REPORTED:  # A linked report is no trade.
        if is_live(books, *principal_of(books, trade)):
            books.put(KeyedInstruction, key.row_key(REPORTED, trade), found.listing)
    elif is_live(books, trade, row):
        _list_again(books, block, key, trade, row, found)
    books.put(KeyedInstruction, found.row_key, None)
    return True


def _present_key(books: Books, identifier: TradeId, row: InstructionRow) -> TradeKey | None:
    """Like ``subject_of``, whoever sent it. A broker is neither of the two accounts of a trade within its firm."""
    legs = agreed_legs(books, identifier, row) or legs_of(books, identifier)
    return key_of_legs(books, legs, row.trade_day, reference_of(books, row))


def _list_again(
    books: Books, block: BlockContext, key: TradeKey, trade: TradeId, row: InstructionRow, found: _FormerListing
) -> None:
    """List a trade by its present bookings. The pass may have listed it already, and firms may have booked it since."""
    legs: Sequence[LegRow] = found.listing.legs
    if not legs and (books.row(Pieces, Pieces.key(trade)) or Pieces()).parts:  # They came after the registration.
        legs = legs_before_parts(books, block, trade, row)
    if found.class_ == UNREPORTED:
        if row.is_principal:  # Otherwise a report has taken its place.
            list_by_terms(books, key, trade, row, legs)
        return
    if key.reference and find_listing(books, key, trade) is None:
        list_trade(books, key, trade, row, legs)
        list_report(books, key, trade, row, legs)
    if found.is_by_terms:
        list_by_terms(books, key, trade, row, legs, is_reported=True)
    _keep_bookings_of_block(books, block, key, trade, row, found)


def _keep_bookings_of_block(
    books: Books, block: BlockContext, key: TradeKey, trade: TradeId, row: InstructionRow, found: _FormerListing
) -> None:
    """Carry over the firms that have booked an allocation's block. The pass need not reach that block."""
    booked = BOTH_FIRMS - found.class_ if found.is_by_terms else found.listing.booked_with_block
    bits = bits_of(books, key, [firm for bit, firm in enumerate(found.firms, 1) if bit & booked])
    if bits & unbooked_firms(books, key, row) and (present := find_listing(books, key, trade)):
        bits |= present[1].booked_with_block
        firms = [firm for bit, firm in enumerate(key.firms, 1) if bit & bits]
        note_bookings(books, block, trade, firms, ends_doubts=False)
