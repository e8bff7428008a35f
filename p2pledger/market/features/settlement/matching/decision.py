"""Is this the same trade? The one decision table for sides and venues' reports (docs/reference/protocol/sides.md).

An instruction is compared with the trades that exist, whichever came first. The first line that applies decides.

    a side finds                                                      answer
    a live trade with its trade key, and equal terms                  counterpart
    such a trade with other terms                                     conflict
    such a trade that has retired                                     repeat
    its venue's equal trade in its own accounts, having no reference  counterpart
    an equal trade of a venue or an allocation, naming no place       conflict, in doubt
    an equal allocation without a venue, having no reference          conflict, in doubt
    none of these                                                     new

    a report finds                                                    answer
    the firms' trade with its trade key, and a report                 repeat
    that trade without a report, and equal terms                      counterpart
    that trade with other terms, or retired                           conflict, in doubt
    an equal trade of the firms, unless both have a side that waits   conflict, in doubt
    none of these                                                     new

A side finds only the trades on which its firm has no booking. A report finds no trade or side of another venue, and
``repeated_reports.py`` compares it with its own venue's. ``placing.py`` and ``venue_reports.py`` act on the answer.
A trade from before rules version 10 also counts as equal if its listed cash may include fees (``earlier_prices.py``).

The core decides only that an instruction is new (``native/market/instruction_entry.c``): keep both in sync.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from itertools import chain, islice, product
from operator import itemgetter
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legs.charges import charges_of, firm_route, principal_legs
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.legs.labels import (
    comparison_legs,
    foreign_legs,
    has_agents_price,
    has_unclear_price,
)
from p2pledger.market.features.settlement.matching.comparing import (
    Link,
    compare_side,
    has_same_principal,
    may_stand_for,
)
from p2pledger.market.features.settlement.matching.held_reports import HeldReport, held_reports
from p2pledger.market.features.settlement.matching.long_search import LongSearch, has_room_to_search
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    Matched,
    TradeId,
    accounts_in,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.trade.parts import is_live, listing_after_parts
from p2pledger.market.features.settlement.trade.record import TradeRecord, firm_of, load_trade
from p2pledger.market.features.settlement.trade.trade_keys import (
    AWAITING_REPORT,
    BOTH_FIRMS,
    MAX_CANDIDATES,
    UNREPORTED,
    Candidates,
    KeyedInstruction,
    TermsKey,
    TradeKey,
    add_search_work,
    find_listing,
    has_listings,
    reference_of,
    scan_by_reference,
    scan_unbooked,
    sought_terms,
    terms_key,
    trading_accounts,
    unbooked_by_terms,
    waiting_sides,
    with_equal_terms,
    within_reach,
)
from p2pledger.market.features.settlement.upgrades.earlier_prices import (
    at_any_cash,
    may_have_same_price,
)
from p2pledger.market.features.settlement.upgrades.earlier_trades import list_earlier_trades
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.reading.readers import is_closed, may_be_closed
from p2pledger.market.rule import BlockContext
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.instructions import Origin

Listings = Iterable[tuple[bytes, KeyedInstruction]]
_NO_TRADE: Final = TradeId(b"")


class _Distance(NamedTuple):
    """How far a side is from an equal trade. The accounts count before the cash."""

    has_other_accounts: bool
    cash: int


_EXACT: Final = _Distance(has_other_accounts=False, cash=0)


class _Mismatch(NamedTuple):
    """How a firms' trade differs from a report with its figures. The accounts count before the reference."""

    names_other_clients: bool = False
    has_other_legs: bool = False
    has_other_reference: bool = False
    holds_other_report: bool = False


class Answer(Enum):
    NEW = auto()
    REPEAT = auto()
    COUNTERPART = auto()
    CONFLICT = auto()


@dataclass(frozen=True, slots=True)
class Decision:
    """An answer, and the trade that it concerns."""

    answer: Answer
    trade: TradeId = _NO_TRADE
    link: Link | None = None
    """How a side that is a counterpart relates to the trade."""
    is_in_doubt: bool = False
    """Whether only the firms can say if the two are the same trade."""
    is_cut_short: bool = False
    """Whether an instruction has not read all trades that may be its own, and so must search again."""


def decide_side(books: Books, block: BlockContext, side: TradeRecord, key: TradeKey, only: bytes = b"") -> Decision:
    """Compare a side with the trades that its firm has not booked, as in the first table above.

    If ``only`` names a trade, a search by common reference or by venue ignores all others.
    """
    unbooked = key.bit_of(books, side.sender), BOTH_FIRMS  # The classes of those trades, in ``trade_keys.py``.
    if side.row.venue and not key.reference and block.has(Gate.EXACT_LINKS):
        return _find_venues_trade(books, block, side, key, only)
    if side.row.venue and not key.reference:
        with_terms = with_equal_terms(books, terms_key(books, key, side.row, side.legs), *unbooked)
        decision = _compare_with_trades(books, block, side, key, with_terms)
        # Without a reference, a trade that differs is simply another one.
        return Decision(Answer.NEW) if decision.answer is Answer.CONFLICT else decision

    if key.reference:
        list_earlier_trades(books, block, key)
        with_reference = scan_by_reference(books, key, *unbooked, only=only)
        first = list(islice(with_reference, MAX_CANDIDATES))
        further = LongSearch(block, with_reference if block.has(Gate.BOUNDS_DECIDE_NOTHING) else ())
        decision = _compare_with_trades(books, block, side, key, chain(first, further))
        if further.unread and not decision.link:
            return Decision(Answer.CONFLICT, further.unread, is_cut_short=True)
        if decision.answer is not Answer.NEW:
            return decision

    if trade := doubted_trade(books, block, side, key):
        return Decision(Answer.CONFLICT, trade, is_in_doubt=True)
    return Decision(Answer.NEW)


def _find_venues_trade(books: Books, block: BlockContext, side: TradeRecord, key: TradeKey, only: bytes) -> Decision:
    """Find the trade of a side that gives its venue and no reference. It must have exactly the side's own accounts."""
    bit = key.bit_of(books, side.sender)
    scans = [_listing_if_unbooked(books, block, key, only, bit)] if only else []
    if not only or require_instruction(books, only).transformed_ms:  # Only its listing may have the agreed legs then.
        scans += [scan_unbooked(books, terms, bit) for terms in sought_terms(books, key, side.row, side.legs)]
    search = LongSearch(block, chain.from_iterable(scans))
    has_agent = not only and has_agents_price(books, side.legs)
    earlier = LongSearch(block, at_any_cash(books, key, side, bit, BOTH_FIRMS) if has_agent else ())
    own = trading_accounts(books, key, side.legs, bit)

    def candidates() -> Iterator[tuple[bytes, KeyedInstruction]]:
        for identifier, listing in search:
            if only and identifier != only:
                continue
            legs = listing.legs or legs_of(books, identifier)  # A retired trade has none.
            if not legs or (own.issubset(accounts_in(legs)) and not _hides_price(books, block, side, identifier)):
                yield identifier, listing
        for identifier, listing in earlier:
            row = books.row(InstructionRow, identifier)
            if row and has_unclear_price(books, row, listing.legs or legs_of(books, identifier)):
                yield identifier, listing

    decision = _compare_with_trades(books, block, side, key, candidates(), is_exact=True)
    is_cut_short = bool(search.unread or earlier.unread)
    if decision.link or (decision.answer is Answer.REPEAT and not is_cut_short):
        return decision
    return Decision(Answer.NEW, is_cut_short=is_cut_short)  # A trade that differs is simply another one.


def _listing_if_unbooked(books: Books, block: BlockContext, key: TradeKey, trade: bytes, bit: int) -> Listings:
    row = require_instruction(books, trade)
    if not unbooked_by_terms(books, key, trade, row) & bit:
        return []
    found = find_listing(books, key._replace(reference=row.reference), trade)
    return [(trade, found[1] if found else listing_after_parts(books, block, key, trade, row) or KeyedInstruction())]


def doubted_trade(books: Books, block: BlockContext, side: TradeRecord, key: TradeKey) -> TradeId:
    """Return a venue's trade or an allocation that a side may repeat without saying so; empty if there is none.

    A side that names a venue is never in doubt. One that is over the counter repeats no venue's trade. But it may
    repeat an allocation without a venue, unless it has a common reference, which would have found that allocation.
    If too many equal trades of venues hide such an allocation, it is in doubt about the last one that was read.
    """
    is_unambiguous = side.row.venue or (side.row.otc and key.reference)
    if is_unambiguous or not has_listings(books, key.trade_day):
        return _NO_TRADE
    classes = key.bit_of(books, side.sender), BOTH_FIRMS
    for terms, class_ in product(sought_terms(books, key, side.row, side.legs), classes):
        for count, (identifier, _) in enumerate(with_equal_terms(books, terms, class_, limit=_limit_of_doubts(block))):
            block.effort.note(SlowPath.LISTED_TRADE)
            if count < MAX_CANDIDATES and _hides_price(books, block, side, identifier):
                continue
            if not side.row.otc or count == MAX_CANDIDATES or _has_no_venue(books, identifier):
                return TradeId(identifier)
    earlier = _earlier_trades(books, block, side, key, *classes)
    doubted = (trade for trade in earlier.found if not side.row.otc or _has_no_venue(books, trade))
    return TradeId(next(doubted, earlier.unread))


def _earlier_trades(books: Books, block: BlockContext, record: TradeRecord, key: TradeKey, *classes: int) -> Candidates:
    """Return the trades from before rules version 10 that an instruction may repeat, whatever their listed cash."""
    search = LongSearch(block, at_any_cash(books, key, record, *classes))
    found = [trade for trade, listing in search if may_have_same_price(books, block, key, record, trade, listing)]
    return Candidates(found, search.unread)


def _hides_price(books: Books, block: BlockContext, side: TradeRecord, trade: bytes) -> bool:
    """Return whether a closed network hides a part of a trade's price from a side's sender, as a dealing venue's.

    Such a trade is listed under the sum of both prices. If a side could find it by its terms, it could guess that sum.
    """
    if not block.has(Gate.DEFINED_PRICE) or not may_be_closed(books):
        return False
    row = books.row(InstructionRow, trade)
    if row is None or row.leg_count <= 2:
        return False
    add_search_work(block, row.leg_count * SEARCH_STEP_WORK)
    legs = comparison_legs(books, row, legs_of(books, trade))
    return any(not legs[number].is_charge for number in foreign_legs(books, side.sender, legs)) and is_closed(books)


def _limit_of_doubts(block: BlockContext) -> int:
    """Return how many trades a search for a doubt reads. One beyond ``MAX_CANDIDATES`` shows that it is cut short."""
    return MAX_CANDIDATES + block.has(Gate.EXACT_LINKS)


def end_doubts(books: Books, block: BlockContext, terms: TermsKey, firm_bit: int, trade: TradeId) -> None:
    """Have a firm's sides placed again if they are in doubt about a trade. It has booked that trade by another side."""
    for side, _ in with_equal_terms(books, terms, AWAITING_REPORT + firm_bit):
        row = books.row(InstructionRow, side)
        if row is not None and row.conflict == trade:
            schedule(books, block.time_ms, DueKind.PLACE_AGAIN, side)


def _has_no_venue(books: Books, identifier: bytes) -> bool:
    trade = books.row(InstructionRow, identifier)
    return trade is not None and not trade.place_of_trade


def _compare_with_trades(
    books: Books, block: BlockContext, side: TradeRecord, key: TradeKey, candidates: Listings, *, is_exact: bool = False
) -> Decision:
    """Choose among a side's candidates: the nearest equal one, or else the first that differs, or that has retired.

    With ``is_exact``, a trade in other accounts of the side's firm differs, and the first 64 equal ones compete.
    """
    equal: list[tuple[_Distance, Decision]] = []
    conflict = repeat = None
    for identifier, listing in candidates:
        block.effort.note(SlowPath.LISTED_TRADE)
        trade = load_trade(books, identifier)
        if trade is None or trade.row.trade_day != key.trade_day:
            repeat = repeat or Decision(Answer.REPEAT, TradeId(identifier))
            continue
        if not is_live(books, trade.id, trade.row) or not _may_be_its_place(books, side, trade, key):
            continue

        agreed = first_legs(books, trade, listing)
        add_search_work(block, len(agreed) * SEARCH_STEP_WORK)
        link = compare_side(books, key, side, trade, agreed)
        if link is None or (is_exact and not has_own_accounts(books, key, side, link)):
            conflict = conflict or Decision(Answer.CONFLICT, trade.id)
            continue
        distance = _distance(books, key, side, link)
        equal.append((distance, Decision(Answer.COUNTERPART, trade.id, link)))
        if distance == _EXACT or (is_exact and len(equal) == MAX_CANDIDATES):
            break

    if equal:
        _, nearest = min(equal, key=itemgetter(0))
        return nearest
    return conflict or repeat or Decision(Answer.NEW)


def _distance(books: Books, key: TradeKey, side: TradeRecord, link: Link) -> _Distance:
    cash = sum(abs(one.amount - other.amount) for one, other in zip(link.legs, side.legs, strict=True))
    return _Distance(has_other_accounts=not has_own_accounts(books, key, side, link), cash=cash)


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
    """Compare a venue's report with the firms' own trades, as in the second table above.

    ``sides`` are the sides that name the report. Their trades are compared first, and then those that only equal it.
    """
    equal: dict[bytes, KeyedInstruction] = {}
    unread = _NO_TRADE
    for terms in sought_terms(books, key, report.row, report.legs):
        found, end = within_reach(books, block, terms, UNREPORTED, _limit_of_doubts(block))
        equal.update(found)
        unread = unread or end
    waiting_firms = 0  # The bits of the firms that have an unmatched side for this report.
    doubted = _NO_TRADE
    for side in sides:
        trade = load_trade(books, side)
        if trade is None:
            if not block.has(Gate.EXACT_LINKS):
                return Decision(Answer.REPEAT, TradeId(side))
            doubted = doubted or TradeId(side)  # The venue of a retired trade is unknown.
        elif block.has(Gate.EXACT_LINKS) and _has_other_venue(books, report, trade):
            continue
        elif trade.row.origin is Origin.PARTY and is_live(books, trade.id, trade.row):
            if trade.row.venue:  # Another report is linked to it.
                return Decision(Answer.REPEAT, trade.id)
            agreed = first_legs(books, trade, equal.get(trade.id))
            if has_same_principal(books, key, report, trade, agreed):
                return Decision(Answer.COUNTERPART, trade.id)
            doubted = doubted or trade.id
        elif trade.row.matched is Matched.UNMATCHED and _may_await(books, block, key, trade, report):
            waiting_firms |= key.bit_of(books, trade.sender)

    if equal:
        block.effort.note(SlowPath.LISTED_TRADE)
    # If both firms still wait for this report, an equal trade of theirs is another one.
    if not doubted and waiting_firms != BOTH_FIRMS:
        doubted = _held_back_by(books, block, report) or _trade_to_hold_back(books, block, report, key, equal) or unread
        if not doubted:
            earlier = _earlier_trades(books, block, report, key, UNREPORTED)
            doubted = _trade_to_hold_back(books, block, report, key, dict.fromkeys(earlier.found)) or earlier.unread
        if doubted and block.has(Gate.EXACT_LINKS) and not has_room_to_search(block):
            return Decision(Answer.CONFLICT, doubted, is_in_doubt=True, is_cut_short=True)
    if doubted:
        return Decision(Answer.CONFLICT, doubted, is_in_doubt=True)
    return Decision(Answer.NEW)


def _may_await(books: Books, block: BlockContext, key: TradeKey, side: TradeRecord, report: TradeRecord) -> bool:
    """Return whether a side that names a report has its figures. It may otherwise be another fill of that order."""
    if not block.has(Gate.EXACT_LINKS):
        return True
    stated, reported = (terms_key(books, key, each.row, each.legs) for each in (side, report))
    return stated.group == reported.group and abs(stated.cash - reported.cash) <= stated.tolerance


def _has_other_venue(books: Books, report: TradeRecord, other: TradeRecord) -> bool:
    venues = report.row.place_of_trade, other.row.place_of_trade
    return all(venues) and len({firm_of(books, venue) for venue in venues}) == 2


def _trade_to_hold_back(
    books: Books,
    block: BlockContext,
    report: TradeRecord,
    key: TradeKey,
    trades: Mapping[bytes, KeyedInstruction | None],
) -> TradeId:
    """Return the one of these listed trades that holds a report back; empty if none does.

    Any report with a trade's figures may repeat it, so the trade holds back all of them until it has its own. The
    trade that differs least from the report is chosen, so that the firms are asked about the likeliest one.
    """
    if not block.has(Gate.EXACT_LINKS):  # A trade holds back only one report with its figures.
        for trade in trades:
            if not any(row.has_same_figures for row in held_reports(books, trade).values()):
                return TradeId(trade)
        return _NO_TRADE
    differing: dict[bytes, _Mismatch] = {}
    for trade, listing in islice(trades.items(), MAX_CANDIDATES if len(trades) > 1 else 0):
        if not has_room_to_search(block):
            break
        differing[trade] = _mismatch(books, block, report, key, trade, listing)
        if not any(differing[trade]):
            break
    return TradeId(min(differing, key=differing.__getitem__, default=next(iter(trades), b"")))


def _mismatch(
    books: Books,
    block: BlockContext,
    report: TradeRecord,
    key: TradeKey,
    trade: bytes,
    listing: KeyedInstruction | None,
) -> _Mismatch:
    """Return how a trade differs from a report. A retired one may not differ at all."""
    add_search_work(block, SEARCH_STEP_WORK)
    if (record := load_trade(books, trade)) is None:
        return _Mismatch()
    agreed = first_legs(books, record, listing)
    may_be_same = may_stand_for(books, key, record, agreed, report)
    return _Mismatch(
        names_other_clients=not may_be_same,
        has_other_legs=not (may_be_same and has_same_principal(books, key, report, record, agreed)),
        has_other_reference=reference_of(books, record.row) not in ("", key.reference),
        holds_other_report=books.has_rows(HeldReport, HeldReport.prefix(trade)),
    )


def equal_unreported_trade(books: Books, block: BlockContext, report: TradeRecord, key: TradeKey) -> TradeRecord | None:
    """Return a firms' trade that may be in a report's accounts, and could hold it back; None if there is none."""
    equal = dict(within_reach(books, block, terms_key(books, key, report.row, report.legs), UNREPORTED)[0])
    identifier = _trade_to_hold_back(books, block, report, key, equal)
    trade = load_trade(books, identifier) if identifier else None
    if trade is None or not is_live(books, trade.id, trade.row) or trade.row.place_of_trade:
        return None
    return trade if may_stand_for(books, key, trade, first_legs(books, trade, equal[identifier]), report) else None


def with_nearest_charges(
    books: Books, block: BlockContext, report: TradeRecord, key: TradeKey, trade: TradeRecord
) -> TradeRecord:
    """Return the trade that gets a report which both firms have taken for ``trade``.

    Pairs that differ only in their charges are one trade to the firms' answers. The report goes to the one whose
    charges are nearest to its own, so that a charge which a pair states is not added to its twin. The choice comes only
    after both answers, so a venue cannot use it to guess hidden charges.
    """
    equal = dict(within_reach(books, block, terms_key(books, key, report.row, report.legs), UNREPORTED)[0])
    if len(equal) < 2 or trade.id not in equal:
        return trade

    def legs_of_pair(pair: TradeRecord) -> Sequence[LegRow]:
        return *comparison_legs(books, pair.row, first_legs(books, pair, equal[pair.id])), *pair.row.added_charges

    def terms_of(pair: TradeRecord) -> tuple[str, Counter[LegRow]]:
        return reference_of(books, pair.row), Counter(principal_legs(legs_of_pair(pair)))

    def charges_apart(pair: TradeRecord) -> tuple[int, int, int]:
        stated = _charges_by_route(books, legs_of_pair(pair))
        excess = sum(amount for route, amount in (stated - reported).items() if route in reported)
        return excess, (reported - stated).total(), stated.total()

    reported = _charges_by_route(books, comparison_legs(books, report.row, report.legs))
    twins, terms = [trade], terms_of(trade)
    for pair in filter(None, (load_trade(books, each) for each in equal if each != trade.id)):
        add_search_work(block, SEARCH_STEP_WORK)
        if terms_of(pair) == terms:
            twins.append(pair)
    return min(twins, key=charges_apart)


def _charges_by_route(books: Books, legs: Sequence[LegRow]) -> Counter[tuple[bytes, bytes, bytes]]:
    totals = Counter[tuple[bytes, bytes, bytes]]()
    for charge in charges_of(legs):
        totals[firm_route(books, charge)] += charge.amount
    return totals


def _held_back_by(books: Books, block: BlockContext, report: TradeRecord) -> TradeId:
    """Return the firms' own trade that keeps a venue's report in doubt; empty if there is none.

    The doubt ends when that trade is cancelled, or gets a report of its own. It also ends if that trade has no
    ``HeldReport`` for it: a transaction's limit has merely cut a search short there.
    """
    trade = load_trade(books, report.row.conflict) if report.row.conflict else None
    has_ended = trade is not None and (trade.row.place_of_trade or not is_live(books, trade.id, trade.row))
    if trade and not has_ended and block.has(Gate.BOUNDS_DECIDE_NOTHING):
        has_ended = books.row(HeldReport, HeldReport.key(report.row.conflict, report.id)) is None
    return TradeId(b"" if has_ended else report.row.conflict)


def sides_awaiting(
    books: Books, block: BlockContext, report: TradeRecord, key: TradeKey, listing: KeyedInstruction | None = None
) -> Candidates:
    """Return the sides without a reference that wait for this trade's venue, terms and accounts, the nearest first.

    ``listing`` is the trade's, if the caller has it. The search counts as cut short only for a firm of which it has
    found no such side.
    """
    if listing is None and block.has(Gate.EXACT_LINKS):
        listing = listing_after_parts(books, block, key, report.id, report.row)
    legs, venue = first_legs(books, report, listing), report.row.place_of_trade
    terms, unread = terms_key(books, key, report.row, legs), _NO_TRADE
    found: list[tuple[int, bytes]] = []
    for bit in (1, 2):
        own = trading_accounts(books, key, legs, bit)
        waiting, earlier_count = waiting_sides(books, block, key, terms, legs, bit), len(found)
        for identifier in waiting.found:
            add_search_work(block, SEARCH_STEP_WORK)
            if block.has(Gate.EXACT_LINKS) and own != trading_accounts(books, key, legs_of(books, identifier), bit):
                continue
            side = load_trade(books, identifier)
            if side and side.row.venue and venue and firm_of(books, side.row.venue) == firm_of(books, venue):
                found.append((abs(terms_key(books, key, side.row, side.legs).cash - terms.cash), identifier))
        if len(found) == earlier_count:
            unread = unread or waiting.unread
    return Candidates([identifier for _, identifier in sorted(found)], unread)
