"""Records whose books the trades come from that an operator enters with both firms' keys.

Such a trade has no draft, and looks the same from either firm's file. One operation lists many of them, and reads none,
so that the trades stay on the core's bulk path. The other firm's import reads the lists, and so does the posting of
its drafts (``rules.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.bookings.deals import KEPT_MS, Deal
from p2pledger.market.features.settlement.trade.trade_keys import add_search_work
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.bookings import (
    BOOKED,
    LIST_RECORD,
    PREFIX_BYTES,
    TERMS_BYTES,
    UNATTRIBUTED,
    ListBookedTrades,
    booking_digest,
)
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

_MAX_AHEAD_MS: Final = 366 * DAY_MS
_LISTS_IN_BASE_COST: Final = 8
MAX_LISTS: Final = 1_024
"""The limit on the lists of two firms that are searched for one trade."""


@dataclass(frozen=True, slots=True)
class TradeList(PartRow):
    """A list of booked trades with firms in place of accounts, keyed by the firms, its last date and its digest."""

    table: ClassVar[Table] = Table.DRAFTS
    kind: ClassVar[int] = 10

    terms: ListBookedTrades
    height: int


class ListBookedTradesRule:
    """Lists trades of both sides as a firm's bookings. It is idempotent.

    who may     any account owner
    signed by   by
    needs       accounts of two firms; whole prefixes; dates in order
    changes     the list is kept for 45 days after its entry or its last date, which counts for at most a year ahead
    refuses     not_permitted, unknown_account, self_trade, bad_legs, bad_value_date
    """

    def must_sign(self, books: Books, operation: ListBookedTrades) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ListBookedTrades, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        require_account(books, operation.other)
        terms = replace(operation, by=holder_of(books, operation.by), other=holder_of(books, operation.other))
        if terms.by == terms.other:
            raise Refused(Reason.SELF_TRADE)
        if len(terms.prefixes) % PREFIX_BYTES:
            raise Refused(Reason.BAD_LEGS, f"a prefix has {PREFIX_BYTES} bytes")
        if terms.last_day < terms.first_day:
            raise Refused(Reason.BAD_VALUE_DATE, "the last date is before the first")
        identifier = _firms_prefix(terms.by, terms.other) + terms.last_day.to_bytes(8)
        identifier += booking_digest(*terms.values())[:12]
        if books.row(TradeList, TradeList.key(identifier)) is None:
            books.put(TradeList, TradeList.key(identifier), TradeList(terms, block.height))
            last_ms = min(terms.last_day * DAY_MS, block.time_ms + _MAX_AHEAD_MS)
            schedule(books, max(last_ms, block.time_ms) + KEPT_MS, DueKind.FORGET_TRADE_LIST, identifier)


def _firms_prefix(*firms: bytes) -> bytes:
    return booking_digest(*sorted(firms))[:12]


def listed_equals(books: Books, block: BlockContext, deal: Deal, other: bytes) -> list[bytes]:
    """Return the identifier prefixes of the listed trades that equal a deal, and that only ``other`` may have booked.

    The deal itself is left out, and so is each trade that this firm has listed as its own booking.
    """
    if deal.trade is None:
        return []
    firms = _firms_prefix(*deal.firms)
    lists = books.rows(TradeList, TradeList.prefix(firms), TradeList.key(firms + deal.trade.settle_day.to_bytes(8)))
    digest, [amounts] = deal.terms[:TERMS_BYTES], deal.cash_ranges
    own, theirs = {deal.id[:PREFIX_BYTES]}, set[bytes]()
    for count, (_, row) in enumerate(lists):
        if count == MAX_LISTS:
            raise Refused(Reason.ALREADY_BOOKED, "there are too many bookings to compare")
        if count >= _LISTS_IN_BASE_COST:
            add_search_work(block, SEARCH_STEP_WORK)
        records = row.terms.prefixes
        if digest not in records or len(records) % LIST_RECORD.size:
            continue
        for kind, terms, prefix, cash in LIST_RECORD.iter_unpack(records):
            if kind in (BOOKED, UNATTRIBUTED) and terms == digest and cash in amounts:
                is_own = kind == BOOKED and row.terms.by != other
                (own if is_own else theirs).add(prefix)
    return sorted(theirs - own)


def forget_trade_list(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: deletes a list of booked trades."""
    books.put(TradeList, TradeList.key(reference), None)
    return 1
