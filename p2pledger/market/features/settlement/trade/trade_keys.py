"""The indexes by which an instruction finds its trade (docs/reference/protocol/sides.md).

    kind | trade date (4) | firms and security (16) | common reference (16) | class (1) | instruction (32)
    kind | trade date (4) | terms but cash (16) | class (1) | highest cash (8) | lowest cash (8) | instruction (32)

The first index is *by reference*, and the second *by terms*. An instruction's row in either is its *listing*. The
listing's *class* says who will look for it. Each of the two firms has a bit, 1 or 2 (``TradeKey.bit_of``).

    class   index       lists                                             for
    1 to 3  both        a trade, by the bits of the firms yet to book it  a side of such a firm
    0       reference   a side                                            a venue's later report
    4       reference   a side that is linked to a venue's trade          an affirmation without an own reference
    5, 6    terms       a side that awaits its venue, or is in doubt      a venue's later report
    7       terms       the firms' own trade                              a venue's later report
    8       reference   a report that no side seeks                       a repeat of that report

A new side reads only the trades with its firm's bit, so any number of trades may share a reference or their terms.

A report reads only 64 sides of a class. So a waiting side that finds its class full is listed in an *overflow* group
for its own account (``TermsKey.overflow``). A report looks there too, and finds it among any number of equal sides.

A row is deleted when its instruction is cancelled. Otherwise it outlives the instruction, until the duplicate window
has passed its trade date.

The core writes the same rows (``native/market/trade_keys.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Annotated, ClassVar, Final, NamedTuple

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PART_KEY_WIDTH, PartRow, Table
from p2pledger.market.conditions.parties import KeyedAccount, holder_of, is_price_pass_running, party_of
from p2pledger.market.conditions.retired import LAST_DAY, horizon_day
from p2pledger.market.conditions.venues import venues_of
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.legs.former_legs import agreed_legs
from p2pledger.market.features.settlement.legs.inferred_labels import infer_labels
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.rows import (
    PRICE_UPGRADE_KEY,
    InstructionRow,
    LegRow,
    Matched,
    MatchingUpgrade,
    TradeId,
    accounts_in,
    earlier_date_key,
    has_defined_price,
    legs_of,
    price_height,
    require_instruction,
    split_identifiers,
)
from p2pledger.market.features.settlement.trade.record import record_of
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import MATCHING_TAG, tagged_hash
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import since

SIDE: Final = 0
"""By reference: a side, for a venue's later report."""
BOTH_FIRMS: Final = 3
ON_VENUE_TRADE: Final = 4
"""By reference: a side that is linked to a venue's trade. It concerns only affirmations without a reference."""
UNBOOKED: Final = (1, 2, BOTH_FIRMS)
AWAITING_REPORT: Final = 4
"""By terms, plus its firm's bit: a side without a reference that waits for its venue, or a side in doubt."""
UNREPORTED: Final = 7
"""By terms: the firms' own trade, which a venue may yet report."""
REPORTED: Final = 8
"""By reference: a venue's report that no side seeks. Both firms have booked it, it is in doubt, or it is linked to the
firms' trade and that lacks its reference."""
MAX_CANDIDATES: Final = 64
"""The limit on the instructions with one trade key that an operation reads."""
MAX_PASSED: Final = 1_024
"""The limit on the listings at other prices that a report passes in one class. A wide tolerance sorts after them."""


@dataclass(frozen=True, slots=True)
class KeyedInstruction(PartRow):
    """A side or a trade under its trade key. ``legs`` are a trade's agreed ones, if it has others by now."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 177

    legs: tuple[LegRow, ...] = ()
    replaces_allocation: Annotated[bool, since(9)] = False
    """Whether the side's trade has taken an allocation's place. It takes no second one."""
    booked_with_block: Annotated[int, since(10)] = 0
    """In an allocation's listing by reference, the bits of the firms that have booked its block."""


class TradeKey(NamedTuple):
    """The identity of a trade. ``firms`` are in ascending order; within one firm they are the two accounts."""

    trade_day: int
    firms: tuple[bytes, ...]
    security: bytes
    reference: str

    @property
    def group(self) -> bytes:
        """The key prefix without the common reference."""
        digest = tagged_hash(MATCHING_TAG, b"".join(self.firms) + self.security)
        return min(self.trade_day, LAST_DAY).to_bytes(4) + digest[:16]

    @property
    def stem(self) -> bytes:
        """The key prefix without ``unbooked``."""
        return self.group + tagged_hash(MATCHING_TAG, self.reference.encode())[:16]

    def prefix(self, unbooked: int) -> bytes:
        return self.stem + bytes((unbooked,))

    def row_key(self, unbooked: int, identifier: bytes) -> bytes:
        return KeyedInstruction.key(self.prefix(unbooked), identifier)

    def bit_of(self, books: Books, account: bytes) -> int:
        """Return the bit of an account's firm: 1, 2, or 0 for a third party."""
        firm = account if account in self.firms else holder_of(books, account)
        return self.firms.index(firm) + 1 if firm in self.firms else 0


class TermsKey(NamedTuple):
    """The firms, security, direction, quantity and dates of a trade, as a key prefix, and its cash."""

    group: bytes
    cash: int
    tolerance: int

    def row_key(self, class_: int, identifier: bytes) -> bytes:
        tolerance = 0 if class_ in UNBOOKED else self.tolerance
        reach = min(self.cash + tolerance, U64_MAX).to_bytes(8) + max(self.cash - tolerance, 0).to_bytes(8)
        return KeyedInstruction.key(self.group + bytes((class_,)) + reach, identifier)

    def overflow(self, account: bytes) -> TermsKey:
        """Return the key of an account's further sides: the date, the digest's second half, and the account."""
        return self._replace(group=self.group[:4] + self.group[12:] + account[:8])


class Candidates(NamedTuple):
    """The result of a search. If it was cut short, ``unread`` is the instruction at which it ended."""

    found: list[bytes]
    unread: TradeId


def terms_key(books: Books, key: TradeKey, row: InstructionRow, legs: Sequence[LegRow]) -> TermsKey:
    return _terms_of_labelled(books, key, row, comparison_legs(books, row, legs))


def sought_terms(books: Books, key: TradeKey, row: InstructionRow, legs: Sequence[LegRow]) -> list[TermsKey]:
    """Return the terms under which an instruction's trade may be listed.

    On a trade date with earlier trades, these include its terms by the labels of rules version 9. Such a trade keeps
    those if its price is unclear, if it has retired, and until the upgrade's pass has reached it.
    """
    terms = terms_key(books, key, row, legs)
    if not may_have_earlier_trades(books, key.trade_day):
        return [terms]
    former = _terms_of_labelled(books, key, row, infer_labels(books, legs, row.place_of_trade))
    return [terms] if former == terms else [terms, former]


def may_have_earlier_trades(books: Books, trade_day: int) -> bool:
    """Return whether a trade from before rules version 10 may have this trade date.

    One can be dated long after the upgrade. The upgrade's pass marks such dates, so all dates count until it ends.
    """
    if (upgrade := books.row(MatchingUpgrade, PRICE_UPGRADE_KEY)) is None:
        return False
    return (
        trade_day < upgrade.day
        or books.row(MatchingUpgrade, earlier_date_key(trade_day)) is not None
        or is_price_pass_running(books)
    )


def former_terms_key(books: Books, key: TradeKey, row: InstructionRow, legs: Sequence[LegRow]) -> TermsKey | None:
    """Return the terms under which rules version 9 has listed an instruction, if they are not its present ones."""
    if has_defined_price(books, row):
        return None
    former = _terms_of_labelled(books, key, row, infer_labels(books, legs, row.place_of_trade))
    return None if former == terms_key(books, key, row, legs) else former


def _terms_of_labelled(books: Books, key: TradeKey, row: InstructionRow, legs: Sequence[LegRow]) -> TermsKey:
    tolerance = row.tolerance if row.origin is Origin.PARTY else 0
    return figures_of(books, key, row.settle_day, principal_legs(legs), tolerance)


def figures_of(
    books: Books,
    key: TradeKey,
    settle_day: int,
    principal: Sequence[LegRow],
    tolerance: int,
    former_firms: Sequence[bytes] = (),
) -> TermsKey:
    """Return the terms of these legs. ``former_firms`` stand in the places of the key's two firms."""
    delivered, cash = [0, 0], 0
    for leg in principal:
        if leg.asset == key.security:
            delivered[key.bit_of(books, leg.giver) - 1] += leg.amount
        else:
            cash += leg.amount
    firms = former_firms or key.firms
    if firms[0] > firms[-1]:
        firms, delivered = firms[::-1], delivered[::-1]
    numbers = b"".join(min(each, U64_MAX).to_bytes(8) for each in (settle_day, *delivered))
    digest = tagged_hash(MATCHING_TAG, b"".join(firms) + key.security + numbers)
    return TermsKey(min(key.trade_day, LAST_DAY).to_bytes(4) + digest[:16], min(cash, U64_MAX), tolerance)


def key_of_legs(books: Books, legs: Sequence[LegRow], trade_day: int, reference: str) -> TradeKey | None:
    """Return the trade key of legs that deliver one security between two firms; None for any others."""
    keys = set()
    for leg in legs:
        if require_asset(books, leg.asset).kind is AssetKind.SECURITY:
            ends = holder_of(books, leg.giver), holder_of(books, leg.taker)
            if ends[0] == ends[1]:
                ends = leg.giver, leg.taker
            keys.add(TradeKey(trade_day, tuple(sorted({*ends})), leg.asset, reference))
    return keys.pop() if len(keys) == 1 else None


def key_of(books: Books, identifier: bytes, row: InstructionRow) -> TradeKey | None:
    """Return the trade key of an instruction or pair; None unless it has a common reference and a subject."""
    return subject_of(books, identifier, row) if reference_of(books, row) else None


def subject_of(books: Books, identifier: bytes, row: InstructionRow) -> TradeKey | None:
    """Return an instruction's trade key, even if it has no common reference.

    Return None unless it is a small delivery of one security between two firms, sent by one of them or by a venue.
    From rules version 10 on, it is enough that one of them has sent the other half of a pair.
    """
    if row.leg_count > LEGS_IN_BASE_COST:
        return None
    legs = agreed_legs(books, identifier, row) or legs_of(books, identifier)
    key = key_of_legs(books, legs, row.trade_day, reference_of(books, row))
    if key is None or row.origin is Origin.VENUE or key.bit_of(books, row.by):
        return key
    other_half = books.row(InstructionRow, row.pair) if row.pair and price_height(books) else None
    return key if other_half and key.bit_of(books, other_half.by) else None


def reference_of(books: Books, row: InstructionRow) -> str:
    return row.reference or (require_instruction(books, row.pair).reference if row.pair else "")


def listed(books: Books, key: TradeKey, *classes: int, only: bytes = b"") -> list[tuple[bytes, KeyedInstruction]]:
    """Return the first instructions of these classes with a trade key, or ``only`` that one."""
    return list(islice(scan_by_reference(books, key, *classes, only=only), MAX_CANDIDATES))


def scan_by_reference(
    books: Books, key: TradeKey, *classes: int, only: bytes = b""
) -> Iterator[tuple[bytes, KeyedInstruction]]:
    """Yield what ``listed`` returns, without a limit. The caller sets one."""
    scans = (books.rows(KeyedInstruction, KeyedInstruction.prefix(key.prefix(each) + only)) for each in classes)
    return ((row_key[38:70], row) for row_key, row in chain.from_iterable(scans))


def has_listings(books: Books, trade_day: int) -> bool:
    """Return whether anything is listed for a trade date. If not, a search need not compute its ``TermsKey``."""
    return books.has_rows(KeyedInstruction, KeyedInstruction.prefix(min(trade_day, LAST_DAY).to_bytes(4)))


def with_equal_terms(
    books: Books, terms: TermsKey, *classes: int, limit: int = MAX_CANDIDATES
) -> list[tuple[bytes, KeyedInstruction]]:
    """Return the first instructions of each of these classes whose cash is within reach of these terms."""
    return [(row_key[38:70], row) for each in classes for row_key, row in _near(books, terms, each, limit)]


def scan_unbooked(books: Books, terms: TermsKey, bit: int) -> Iterator[tuple[bytes, KeyedInstruction]]:
    """Yield the trades with these terms that a firm has not booked, without a limit. The caller sets one."""
    return ((row_key[38:70], row) for each in (bit, BOTH_FIRMS) for row_key, row in _near(books, terms, each, None))


def scan_any_cash(books: Books, terms: TermsKey, *classes: int) -> Iterator[tuple[bytes, KeyedInstruction]]:
    """Yield the instructions of these classes with these terms, whatever their cash. The caller sets a limit."""
    any_cash = terms._replace(tolerance=U64_MAX)
    return ((row_key[38:70], row) for each in classes for row_key, row in _from_lowest_cash(books, any_cash, each))


def within_reach(
    books: Books, block: BlockContext, terms: TermsKey, class_: int, limit: int = MAX_CANDIDATES
) -> tuple[list[tuple[bytes, KeyedInstruction]], TradeId]:
    """Like ``with_equal_terms``, for a class with tolerances. Listings at other prices do not count towards ``limit``.

    Also return the instruction at which too many of those have cut the search short; empty if they have not.
    """
    if not block.has(Gate.BOUNDS_DECIDE_NOTHING):
        return with_equal_terms(books, terms, class_, limit=limit), TradeId(b"")
    found: list[tuple[bytes, KeyedInstruction]] = []
    for count, (row_key, row) in enumerate(_from_lowest_cash(books, terms, class_)):
        if _is_within_reach(terms, row_key):
            found.append((row_key[38:70], row))
            if len(found) == limit:
                break
        elif count - len(found) == MAX_PASSED:
            block.effort.note(SlowPath.LISTED_TRADE)
            return found, TradeId(row_key[38:70])
    return found, TradeId(b"")


def waiting_sides(
    books: Books, block: BlockContext, key: TradeKey, terms: TermsKey, legs: Sequence[LegRow], bit: int
) -> Candidates:
    """Return a firm's first sides with these terms, and those in the overflow of its account in these legs."""
    groups = terms, *(terms.overflow(account) for account in sorted(trading_accounts(books, key, legs, bit))[:1])
    searches = [within_reach(books, block, each, AWAITING_REPORT + bit) for each in groups]
    return Candidates([side for found, _ in searches for side, _ in found], max(unread for _, unread in searches))


def trading_accounts(books: Books, key: TradeKey, legs: Sequence[LegRow], bit: int) -> set[bytes]:
    """Return the accounts in which a firm delivers or receives the security."""
    deliveries = (leg for leg in legs if leg.asset == key.security)
    return {account for account in accounts_in(deliveries) if key.bit_of(books, account) == bit}


def _near(
    books: Books, terms: TermsKey, class_: int, limit: int | None = MAX_CANDIDATES
) -> Iterator[tuple[bytes, KeyedInstruction]]:
    for row_key, row in islice(_from_lowest_cash(books, terms, class_), limit):
        if _is_within_reach(terms, row_key):
            yield row_key, row
        elif class_ in UNBOOKED:  # These have no tolerance, so the rest is further away.
            return


def _from_lowest_cash(books: Books, terms: TermsKey, class_: int) -> Iterator[tuple[bytes, KeyedInstruction]]:
    """Yield the listings of a class whose highest cash is at least the lowest of these terms."""
    prefix, lowest = KeyedInstruction.prefix(terms.group + bytes((class_,))), terms.cash - terms.tolerance
    after = (prefix + (lowest - 1).to_bytes(8)).ljust(PART_KEY_WIDTH, b"\xff") if lowest > 0 else None
    return books.rows(KeyedInstruction, prefix, after)


def _is_within_reach(terms: TermsKey, row_key: bytes) -> bool:
    return int.from_bytes(row_key[30:38]) <= terms.cash + terms.tolerance


def unbooked_trades(books: Books, key: TradeKey, bit: int) -> Iterator[bytes]:
    """Yield some trades that lack a firm's booking, and differ from a trade key at most in the common reference."""
    rows = islice(books.rows(KeyedInstruction, KeyedInstruction.prefix(key.group)), MAX_CANDIDATES)
    return (row_key[38:70] for row_key, row in rows if row_key[37] & bit & ~row.booked_with_block)


def unbooked_firms(books: Books, key: TradeKey, trade: InstructionRow) -> int:
    """Return the bits of the firms that have no booking on a trade."""
    rows = (trade, *(require_instruction(books, follower) for follower in trade.followers))
    senders = [row.by for row in rows if row.is_side]
    if len(senders) == 1:
        return BOTH_FIRMS & ~key.bit_of(books, senders[0])
    if senders and price_height(books):  # A third party's half is no firm's booking.
        return BOTH_FIRMS & ~sum({key.bit_of(books, sender) for sender in senders})
    return 0 if senders else BOTH_FIRMS


def unbooked_by_terms(books: Books, key: TradeKey, identifier: bytes, trade: InstructionRow) -> int:
    """Return the bits of the firms that may find a trade by its terms: they have booked neither it nor its block."""
    found = find_listing(books, key._replace(reference=trade.reference), identifier) if trade.reference else None
    return unbooked_firms(books, key, trade) & ~(found[1].booked_with_block if found else 0)


def list_side(books: Books, key: TradeKey, identifier: bytes, origin: Origin = Origin.PARTY) -> None:
    """List a side. ``origin`` is that of its trade."""
    books.put(KeyedInstruction, key.row_key(SIDE, identifier), None)
    _put_listing(books, key, key.row_key(ON_VENUE_TRADE if origin is Origin.VENUE else SIDE, identifier))


def _put_listing(
    books: Books, key: TradeKey, row_key: bytes, legs: Sequence[LegRow] = (), booked_with_block: int = 0
) -> None:
    books.put(KeyedInstruction, row_key, KeyedInstruction(tuple(legs), booked_with_block=booked_with_block))
    for firm in key.firms:
        if party_of(books, firm) is None and books.row(KeyedAccount, KeyedAccount.key(firm)) is None:
            books.put(KeyedAccount, KeyedAccount.key(firm), KeyedAccount())


def add_search_work(block: BlockContext, work: int) -> None:
    """Count the work of reading listed instructions. Refuse with ``not_permitted`` if the transaction has no room."""
    block.effort.note(SlowPath.LISTED_TRADE)
    if not block.effort.has_room(work):
        raise Refused(Reason.NOT_PERMITTED, "large operations need transactions of their own")
    block.effort.add(work)


def find_listing(books: Books, key: TradeKey, identifier: bytes) -> tuple[bytes, KeyedInstruction] | None:
    """Return the key and row under which a trade is listed by reference, if it lacks a booking or is a report."""
    for class_ in (*UNBOOKED, REPORTED):
        row_key = key.row_key(class_, identifier)
        if (row := books.row(KeyedInstruction, row_key)) is not None:
            return row_key, row
    return None


def replaces_allocation(books: Books, key: TradeKey, side: bytes) -> bool:
    """Return whether a side's trade has taken an allocation's place."""
    listing = books.row(KeyedInstruction, key.row_key(SIDE, side))
    return listing is not None and listing.replaces_allocation


def may_hold_back_report(books: Books, key: TradeKey, identifier: bytes, trade: InstructionRow) -> bool:
    """Return whether a trade was made from a side, and has no report.

    An allocation does not count, and neither does a pair that has taken its place: their block stands for them.
    """
    has_side = trade.is_side or (bool(trade.pair) and require_instruction(books, trade.pair).is_side)
    return has_side and not trade.place_of_trade and not replaces_allocation(books, key, identifier)


def list_trade(
    books: Books,
    key: TradeKey,
    identifier: TradeId,
    trade: InstructionRow,
    legs: Sequence[LegRow] = (),
    booked_with_block: int = 0,
) -> None:
    """List a trade for the firms that have no booking on it. ``legs`` are those of its former listing."""
    if unbooked := unbooked_firms(books, key, trade):
        legs = legs or agreed_legs(books, identifier, trade)
        _put_listing(books, key, key.row_key(unbooked, identifier), legs, booked_with_block)


def list_report(
    books: Books, key: TradeKey, identifier: TradeId, row: InstructionRow, legs: Sequence[LegRow] = ()
) -> None:
    """Keep a venue's report under its reference, unless it is listed there for a firm that has yet to book it."""
    if row.origin is Origin.VENUE and key.reference and find_listing(books, key, identifier) is None:
        _put_listing(books, key, key.row_key(REPORTED, identifier), legs or agreed_legs(books, identifier, row))


def list_linked_report(books: Books, identifier: TradeId, trade: InstructionRow) -> None:
    """List the report that is linked to the firms' trade, unless a repeat would find that trade by its reference."""
    for key, report in _linked_reports(books, identifier, trade):
        _put_listing(books, key, key.row_key(REPORTED, report), legs_of(books, report))


def _linked_reports(books: Books, identifier: bytes, trade: InstructionRow) -> Iterator[tuple[TradeKey, bytes]]:
    """Yield the trade key and identifier of a linked report, if it has a reference that its trade lacks."""
    for link in split_identifiers(trade.links) if trade.venue else ():
        row = require_instruction(books, link)
        is_named_otherwise = row.origin is Origin.VENUE and row.reference not in ("", reference_of(books, trade))
        if is_named_otherwise and (key := subject_of(books, identifier, trade)):
            yield key._replace(reference=row.reference), link


def list_by_terms(
    books: Books,
    key: TradeKey,
    identifier: TradeId,
    trade: InstructionRow,
    kept: Sequence[LegRow] = (),
    *,
    is_reported: bool = False,
) -> None:
    """List a trade by its terms, if anybody may seek it. ``kept`` are the legs of its former listing.

    Sides seek a venue's trade, or another that ``is_reported``. Reports seek the firms' own trades, even in a
    security that has no venue yet: one may be enabled later, and report the day's trades. Rules version 9 omits those.
    """
    class_ = 0
    if is_reported or trade.origin is Origin.VENUE:
        class_ = unbooked_by_terms(books, key, identifier, trade)
    elif not trade.venue and (price_height(books) or any(venues_of(books, key.security))):
        class_ = 0 if all(side.otc for side in record_of(books, identifier, trade).sides) else UNREPORTED
    if class_:
        kept = kept or agreed_legs(books, identifier, trade)
        terms = terms_key(books, key, trade, kept or legs_of(books, identifier))
        _put_listing(books, key, terms.row_key(class_, identifier), kept)


def list_side_by_terms(
    books: Books, key: TradeKey, identifier: TradeId, side: InstructionRow, *, may_overflow: bool = False
) -> None:
    terms = terms_key(books, key, side, legs_of(books, identifier))
    class_ = AWAITING_REPORT + key.bit_of(books, side.by)
    if may_overflow and len(with_equal_terms(books, terms, class_)) == MAX_CANDIDATES:
        terms = _overflow_of(books, key, terms, identifier, side)
    _put_listing(books, key, terms.row_key(class_, identifier))


def _overflow_of(books: Books, key: TradeKey, terms: TermsKey, identifier: bytes, side: InstructionRow) -> TermsKey:
    accounts = trading_accounts(books, key, legs_of(books, identifier), key.bit_of(books, side.by))
    return terms.overflow(min(accounts, default=side.by))


def unlist_by_terms(books: Books, terms: TermsKey, identifier: TradeId, *classes: int) -> KeyedInstruction | None:
    """Delete an instruction's row in one of these classes, and return it."""
    if (found := find_by_terms(books, terms, identifier, classes)) is None:
        return None
    books.put(KeyedInstruction, found[0], None)
    return found[1]


def find_by_terms(
    books: Books, terms: TermsKey, identifier: bytes, classes: Sequence[int] = range(1, UNREPORTED + 1)
) -> tuple[bytes, KeyedInstruction] | None:
    if not books.has_rows(KeyedInstruction, KeyedInstruction.prefix(terms.group)):
        return None
    for row_key in (terms.row_key(each, identifier) for each in classes):
        if (row := books.row(KeyedInstruction, row_key)) is not None:
            return row_key, row
    near = _near(books, terms, UNREPORTED) if UNREPORTED in classes else ()  # A report's cash may differ from a pair's.
    return next((found for found in near if found[0][38:70] == identifier), None)


def _listings(books: Books, identifier: bytes, row: InstructionRow) -> Iterator[tuple[bytes, KeyedInstruction]]:
    """Yield a trade's row by its reference, and a trade's or a side's row by its present terms."""
    if (key := key_of(books, identifier, row)) and (found := find_listing(books, key, identifier)):
        yield found
    upgrade = books.row(MatchingUpgrade, MatchingUpgrade.key())
    key = subject_of(books, identifier, row) if upgrade and upgrade.terms_height else None
    if key and has_listings(books, key.trade_day):
        legs = agreed_legs(books, identifier, row) or legs_of(books, identifier)
        terms = terms_key(books, key, row, legs)
        if found := find_by_terms(books, terms, identifier):
            yield found
        elif row.venue and row.matched is Matched.UNMATCHED and row.legs_there == row.leg_count:
            if found := find_by_terms(books, _overflow_of(books, key, terms, identifier, row), identifier):
                yield found
        if (former := former_terms_key(books, key, row, legs)) and (found := find_by_terms(books, former, identifier)):
            yield found


def keep_agreed_legs(books: Books, identifier: TradeId, trade: InstructionRow) -> None:
    """Store a listed trade's legs before a part or a transformation first changes them."""
    if books.row(MatchingUpgrade, MatchingUpgrade.key()) is None:
        return
    for row_key, listing in _listings(books, identifier, trade):
        if not listing.legs:
            books.put(KeyedInstruction, row_key, replace(listing, legs=tuple(legs_of(books, identifier))))


def unlist(books: Books, identifier: bytes, row: InstructionRow) -> None:
    """Delete the rows of an instruction and its followers, so that its reference and terms can name another trade."""
    for row_key, _ in _listings(books, identifier, row):
        books.put(KeyedInstruction, row_key, None)
    for report_key, report in _linked_reports(books, identifier, row) if price_height(books) else ():
        books.put(KeyedInstruction, report_key.row_key(REPORTED, report), None)
    if key := key_of(books, identifier, row):
        for side in (identifier, *row.followers):
            books.put(KeyedInstruction, key.row_key(ON_VENUE_TRADE if row.origin is Origin.VENUE else SIDE, side), None)


def forget_trade_keys(branch: core.Branch, limit: int) -> None:
    """Delete up to ``limit`` listings of the oldest trade date, and the oldest mark of an earlier trade date.

    Each stays until its date is before the duplicate window.
    """
    for oldest, _ in branch.scan(KeyedInstruction.table, KeyedInstruction.prefix(), limit=1):
        if int.from_bytes(oldest[1:5]) < horizon_day(Books(branch)):
            branch.delete_prefix(KeyedInstruction.table, oldest[:5], limit)
    for mark, _ in branch.scan(MatchingUpgrade.table, MatchingUpgrade.prefix(), after=PRICE_UPGRADE_KEY, limit=1):
        if mark < earlier_date_key(horizon_day(Books(branch))):
            branch.delete(MatchingUpgrade.table, mark)
