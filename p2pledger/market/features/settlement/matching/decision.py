"""Is this the same trade? The one decision table for sides and venues' reports (docs/reference/protocol/sides.md).

An instruction is compared with the trades that exist, whichever came first. The first line that applies decides.

    a side finds                                                      answer
    a live trade with its trade key, and equal terms                  counterpart
    such a trade with other terms                                     conflict
    such a trade that has retired                                     repeat
    an equal trade of the venue that it names, having no reference    counterpart
    an equal trade of a venue or an allocation, naming no place       conflict, in doubt
    an equal allocation without a venue, having no reference          conflict, in doubt
    none of these                                                     new

    a report finds                                                    answer
    the firms' trade with its trade key, reported or retired          repeat
    that trade without a report, and equal terms                      counterpart
    that trade with other terms                                       conflict, in doubt
    an equal trade of the firms, unless both have a side that waits   conflict, in doubt
    none of these                                                     new

A side finds only the trades on which its firm has no booking. ``placing.py`` and ``venue_reports.py`` act on the
answer.

The core decides only that an instruction is new (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from operator import itemgetter

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.matching.comparing import Link, compare_side, has_same_principal
from p2pledger.market.features.settlement.matching.held_reports import held_reports
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Matched, TradeId
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.record import TradeRecord, firm_of, load_trade
from p2pledger.market.features.settlement.trade.trade_keys import (
    AWAITING_REPORT,
    BOTH_FIRMS,
    UNREPORTED,
    KeyedInstruction,
    TradeKey,
    charge,
    has_listings,
    listed,
    terms_key,
    with_equal_terms,
)
from p2pledger.market.features.settlement.upgrades.earlier_trades import list_earlier_trades
from p2pledger.market.rule import BlockContext
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.instructions import Origin

Listings = Sequence[tuple[bytes, KeyedInstruction]]


class Answer(Enum):
    NEW = auto()
    REPEAT = auto()
    COUNTERPART = auto()
    CONFLICT = auto()


@dataclass(frozen=True, slots=True)
class Decision:
    """An answer, and the trade that it concerns."""

    answer: Answer
    trade: TradeId = TradeId(b"")
    link: Link | None = None
    """How a side that is a counterpart relates to the trade."""
    is_in_doubt: bool = False
    """Whether only the firms can say if the two are the same trade."""


def decide_side(books: Books, block: BlockContext, side: TradeRecord, key: TradeKey, only: bytes = b"") -> Decision:
    """Compare a side with the trades that its firm has not booked. ``only`` limits a search by reference to one."""
    unbooked = key.bit_of(books, side.sender), BOTH_FIRMS  # The classes of those trades, in ``trade_keys.py``.
    if key.reference:
        list_earlier_trades(books, block, key)
        decision = _compare_with_trades(books, block, side, key, listed(books, key, *unbooked, only=only))
        if decision.answer is not Answer.NEW:
            return decision
    elif side.row.venue:
        equal = with_equal_terms(books, terms_key(books, key, side.row, side.legs), *unbooked)
        decision = _compare_with_trades(books, block, side, key, equal)
        # Without a reference, a trade that differs is simply another one.
        return Decision(Answer.NEW) if decision.answer is Answer.CONFLICT else decision
    if trade := doubted_trade(books, block, side, key):
        return Decision(Answer.CONFLICT, trade, is_in_doubt=True)
    return Decision(Answer.NEW)


def doubted_trade(books: Books, block: BlockContext, side: TradeRecord, key: TradeKey) -> TradeId:
    """Return a venue's trade or an allocation that a side may repeat without saying so; empty if there is none.

    An allocation can be over the counter too, so only a reference tells such a side from it.
    """
    if side.row.venue or (side.row.otc and key.reference) or not has_listings(books, key.trade_day):
        return TradeId(b"")
    terms = terms_key(books, key, side.row, side.legs)
    for identifier, _ in with_equal_terms(books, terms, key.bit_of(books, side.sender), BOTH_FIRMS):
        block.effort.note(SlowPath.LISTED_TRADE)
        if not side.row.otc or ((trade := books.row(InstructionRow, identifier)) and not trade.place_of_trade):
            return TradeId(identifier)
    return TradeId(b"")


def _compare_with_trades(
    books: Books, block: BlockContext, side: TradeRecord, key: TradeKey, candidates: Listings
) -> Decision:
    """Choose among a side's candidates: the nearest equal one, or else a differing one, or else a retired one."""
    equal: list[tuple[tuple[bool, int], Decision]] = []
    conflict = repeat = None
    for identifier, listing in candidates:
        block.effort.note(SlowPath.LISTED_TRADE)
        trade = load_trade(books, identifier)
        if trade is None or trade.row.trade_day != key.trade_day:
            repeat = repeat or Decision(Answer.REPEAT, TradeId(identifier))
        elif is_live(books, trade.id, trade.row) and _may_be_its_place(books, side, trade, key):
            agreed = first_legs(books, trade, listing)
            charge(block, len(agreed) * SEARCH_STEP_WORK)
            if (link := compare_side(books, key, side, trade, agreed)) is None:
                conflict = conflict or Decision(Answer.CONFLICT, trade.id)
                continue
            distance = _distance(books, key, side, link)
            equal.append((distance, Decision(Answer.COUNTERPART, trade.id, link)))
            if not any(distance):
                break
    return min(equal, key=itemgetter(0))[1] if equal else conflict or repeat or Decision(Answer.NEW)


def _distance(books: Books, key: TradeKey, side: TradeRecord, link: Link) -> tuple[bool, int]:
    """Rank an equal trade: first by whether it has other accounts than the side, then by the difference in cash."""
    apart = sum(abs(one.amount - other.amount) for one, other in zip(link.legs, side.legs, strict=True))
    return not has_own_accounts(books, key, side, link), apart


def _may_be_its_place(books: Books, side: TradeRecord, trade: TradeRecord, key: TradeKey) -> bool:
    """Return whether a side's place of trade allows it to belong to this trade.

    A side that names no venue fits any trade. One that names a venue fits that venue's trades. It also fits a trade
    without a place if it has a common reference.
    """
    if not (venue := trade.row.place_of_trade):
        return not side.row.venue or bool(key.reference)
    return not side.row.venue or firm_of(books, side.row.venue) == firm_of(books, venue)


def has_own_accounts(books: Books, key: TradeKey, side: TradeRecord, link: Link) -> bool:
    """Return whether a side names exactly the accounts that its firm has in the trade."""
    own_bit = key.bit_of(books, side.sender)
    return all(
        account == named or key.bit_of(books, account) != own_bit
        for leg, stated in zip(link.legs, side.legs, strict=True)
        for account, named in ((leg.giver, stated.giver), (leg.taker, stated.taker))
    )


def first_legs(books: Books, trade: TradeRecord, listing: KeyedInstruction | None = None) -> Sequence[LegRow]:
    """Return a trade's legs as they were agreed, before any part or transformation."""
    return (listing and listing.legs) or agreed_legs(books, trade.id, trade.row) or trade.legs


def decide_report(
    books: Books, block: BlockContext, report: TradeRecord, key: TradeKey, sides: Sequence[bytes]
) -> Decision:
    """Compare a venue's report with the firms' own trades. ``sides`` are the sides that name it."""
    equal = dict(with_equal_terms(books, terms_key(books, key, report.row, report.legs), UNREPORTED))
    waiting_firms, conflict = 0, TradeId(b"")
    for side in sides:
        trade = load_trade(books, side)
        if trade is None:
            return Decision(Answer.REPEAT, TradeId(side))
        if trade.row.origin is Origin.PARTY and is_live(books, trade.id, trade.row):
            if trade.row.venue:
                return Decision(Answer.REPEAT, trade.id)
            if has_same_principal(books, key, report, trade, first_legs(books, trade, equal.get(trade.id))):
                return Decision(Answer.COUNTERPART, trade.id)
            conflict = conflict or trade.id
        elif trade.row.matched is Matched.UNMATCHED:
            waiting_firms |= key.bit_of(books, trade.sender)
    if equal:
        block.effort.note(SlowPath.LISTED_TRADE)
    if not conflict and waiting_firms != BOTH_FIRMS:
        free = (each for each in equal if not any(held.has_same_figures for held in held_reports(books, each)))
        conflict = _held_back_by(books, report) or TradeId(next(free, b""))
    return Decision(Answer.CONFLICT, conflict, is_in_doubt=True) if conflict else Decision(Answer.NEW)


def _held_back_by(books: Books, report: TradeRecord) -> TradeId:
    """Return the firms' own trade that keeps a venue's report in doubt; empty if there is none.

    The doubt ends when that trade is cancelled, or gets a report of its own.
    """
    trade = load_trade(books, report.row.conflict) if report.row.conflict else None
    has_ended = trade is not None and (trade.row.place_of_trade or not is_live(books, trade.id, trade.row))
    return TradeId(b"" if has_ended else report.row.conflict)


def sides_awaiting(books: Books, block: BlockContext, report: TradeRecord, key: TradeKey) -> list[bytes]:
    """Return the sides without a reference that wait for this venue's trade with these terms, the nearest first."""
    terms, venue = terms_key(books, key, report.row, first_legs(books, report)), report.row.place_of_trade
    found = []
    for identifier, _ in with_equal_terms(books, terms, AWAITING_REPORT + 1, AWAITING_REPORT + 2):
        charge(block, SEARCH_STEP_WORK)
        side = load_trade(books, identifier)
        if side and side.row.venue and venue and firm_of(books, side.row.venue) == firm_of(books, venue):
            found.append((abs(terms_key(books, key, side.row, side.legs).cash - terms.cash), identifier))
    return [identifier for _, identifier in sorted(found)]
