"""Independent books of sides: each booking gets one trade, on the terms and in the accounts that its firm stated.

They keep the terms from the operations, and compare them with the rows after each block
(docs/reference/protocol/sides.md). They follow deliveries of one security against one payment between two firms.

From rules version 9 on they also follow the place of trade and the stated clients. A side that names a venue never
pairs. Nothing settles beside an equal trade of the other kind until a firm has said that the two are separate.
A late report takes the place of an untouched pair, and only if it then binds both firms.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.limits import LimitRow
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.reorganisations import Reorganised
from p2pledger.market.features.settlement.legs.former_legs import FormerLeg
from p2pledger.market.features.settlement.lifecycle.participants import has_authorised
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection
from p2pledger.market.features.settlement.rows import LINK_REFUSED, MATCH_REFUSED, InstructionRow, LegRow, Processing
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.market.instructions import Affirm, Cancel, CorrectInstruction, Instruct, Leg, Origin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.matching import IN_DOUBT
from tests.market.market_world import DAY_MS
from tests.market.walk.books.outturns import Outturns, is_ex
from tests.market.walk.books.records import Block, name

_CORRECTED = "reference", "trade_day", "settle_day", "calendar", "legs"


class Sides:
    """Follows the instructions that were entered from rules version 8 on."""

    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._stated: dict[bytes, Instruct] = {}
        self._rejected: dict[bytes, int] = {}
        """The deadline of each rejected side."""
        self._repeats: dict[bytes, set[bytes]] = {}
        """For each venue's report, the firms that have cancelled it."""
        self._placed_since_9: set[bytes] = set()

    def block(self, block: Block) -> Iterator[str]:
        placed = self._enter(block) if block.rules_version >= 8 else set()
        for key, was, row in block.changed(InstructionRow):
            if row is None:
                self._stated.pop(key, None)
                self._repeats.pop(key, None)
                self._placed_since_9.discard(key)
            elif row.is_principal and row.matched:
                yield from _check_followers(block.after, row)
            if key in self._stated and row.origin is Origin.VENUE and block.rules_version >= 9:
                yield from self._check_report(block, key, was, row)
            if key not in self._stated or not row.is_side:
                continue
            if row.pair and not (was and was.pair == row.pair):
                is_paired = block.after.row(InstructionRow, row.pair).pair == key
                yield from (self._check_pair if is_paired else self._check_link)(block, key, row)
                if was and was.pair and was.is_open and was.is_principal:
                    yield from self._check_replacement(block, key, was, row)
            elif row.is_unmatched and key in placed:
                yield from self._check_unmatched(block, key, row)
            elif row.rule == "rejected by a participant" and not row.matched and (key in placed or was.is_open):
                self._counts["sides: rejected"] += 1
                self._rejected[key] = min(row.expires_ms, block.time_ms + 90 * DAY_MS)
        yield from self._check_rejections(block)

    def _enter(self, block: Block) -> set[bytes]:
        """Note the stated terms, and return the instructions that were entered or corrected."""
        placed = set()
        for each in block.operations:
            if isinstance(each, Instruct):
                key, stated = each.id, each
            elif isinstance(each, CorrectInstruction) and each.instruction in self._stated:
                key, old = each.instruction, self._stated.pop(each.instruction)
                terms = {field: getattr(each, field) for field in _CORRECTED}
                if each.venue or each.otc:
                    terms |= {"venue": each.venue, "otc": each.otc}
                stated = replace(
                    old, counterparty=each.counterparty or old.counterparty, leg_count=len(each.legs), **terms
                )
                self._counts["sides: sent again"] += self._rejected.pop(key, None) is not None
            else:
                if isinstance(each, Cancel) and each.instruction in self._stated:
                    self._repeats.setdefault(each.instruction, set()).add(holder_of(block.after, each.by))
                continue
            if _is_plain(block.after, stated):
                self._stated[key] = stated
                placed.add(key)
        if block.rules_version >= 9:
            self._placed_since_9 |= placed
        return placed

    def _check_pair(self, block: Block, key: bytes, row: InstructionRow) -> Iterator[str]:
        books, ours, theirs = block.after, self._stated[key], self._stated.get(row.pair)
        if self._unbooked_trades(block, ours):
            yield f"a side of {name(row.by)} makes a second trade with the reference {ours.reference}"
        if ours.venue:
            yield f"a side of {name(row.by)} is paired although it names a venue"
        if block.rules_version >= 9 and self._doubted_trades(block, ours):
            yield f"a side of {name(row.by)} without a place is paired beside an equal trade of a venue"
        if theirs is None:
            return
        self._counts["sides: matched as OTC"] += ours.otc and theirs.otc
        if not _agree(books, ours, theirs, block.rules_version):
            yield f"a side of {name(row.by)} is paired with other terms"
        is_seller = holder_of(books, ours.by) == holder_of(books, ours.legs[0].giver)
        sale, purchase = (ours, theirs) if is_seller else (theirs, ours)
        buyer = purchase.legs[0].taker
        agreed = [replace(sale.legs[0], taker=buyer), replace(sale.legs[1], giver=buyer)]
        self._counts["sides: matched by firm"] += sale.legs[0] != purchase.legs[0]
        principal = key if row.is_principal else row.pair
        if books.row(Pieces, Pieces.key(principal)) or (owed := _owed_now(books, agreed, ours.trade_day)) is None:
            return
        self._counts["sides: matched after a reorganisation"] += owed != _totals(agreed)
        first = [each.leg for _, each in books.rows(FormerLeg, FormerLeg.prefix(principal)) if not each.from_ms]
        present = [leg for _, leg in books.rows(LegRow, principal)]
        if _totals(present) != owed or _totals(first or agreed) != _totals(agreed):
            yield f"a trade of {name(row.by)} does not deliver what its firms have booked"

    def _check_link(self, block: Block, key: bytes, row: InstructionRow) -> Iterator[str]:
        self._counts["sides: linked"] += 1
        side, trade = self._stated[key], self._stated.get(row.pair)
        if trade and not block.after.row(InstructionRow, row.pair).pair:
            is_by_terms = side.venue == trade.by and not (side.reference and trade.reference)
            self._counts["sides: linked by their venue and terms"] += is_by_terms
            # The halves of a pair share its trade key. They may have matched in this block.
            halves = [self._stated.get(each) for each in block.after.row(InstructionRow, row.pair).followers]
            was = block.before.row(InstructionRow, key)
            was_paired = bool(was and was.pair) or not block.before.row(InstructionRow, row.pair)
            has_pairs_key = was_paired and any(each and _names(block.after, each, trade) for each in halves)
            is_named = is_by_terms or has_pairs_key or _names(block.after, side, trade)
            has_clients = block.rules_version < 9 or _has_client(block.after, side, trade)
            if not (is_named and has_clients and _has_terms(block.after, side, trade, side.tolerance)):
                yield f"a side of {name(row.by)} is linked to another trade"

    def _check_replacement(self, block: Block, key: bytes, was: InstructionRow, row: InstructionRow) -> Iterator[str]:
        """The halves of a pair leave it only together, for a venue's report to which all participants have agreed."""
        self._counts["sides: a report in a pair's place"] += 1
        report = block.after.row(InstructionRow, row.pair)
        if report.origin is not Origin.VENUE or not report.is_agreed or set(report.followers) != {key, was.pair}:
            yield f"a pair of {name(row.by)} is dissolved for a trade that does not bind both firms"
        if not _is_untouched(block.before, key) and not _names_any(block, key, was.pair):
            yield f"the report {report.reference} takes the place of a pair that was held, locked or changed"

    def _must_replace(self, block: Block, report: Instruct, pair: bytes, halves: list[Instruct]) -> bool:
        """Return whether a report that is linked to a pair certainly had to take its place."""
        accounts = {report.legs[0].giver, report.legs[0].taker}
        return (
            {half.by for half in halves} == accounts
            and any(all(has_authorised(x, report.by, each) for x in (block.before, block.after)) for each in accounts)
            and any(_names(block.after, half, report) for half in halves)
            and all(_has_terms(block.after, half, report, half.tolerance) for half in halves)
            and all(_is_untouched(books, pair) for books in (block.before, block.after))
            and not _names_any(block, report.id, *(half.id for half in halves))
            and block.time_ms < block.after.row(InstructionRow, pair).settle_from_ms  # It cannot be queued yet.
        )

    def _check_unmatched(self, block: Block, key: bytes, row: InstructionRow) -> Iterator[str]:
        books, side = block.after, self._stated[key]
        trades = self._unbooked_trades(block, side)
        if row.rule == IN_DOUBT:
            self._counts["sides: in doubt"] += 1
            if side.venue or side.otc:
                yield f"a side of {name(row.by)} is in doubt although it states its place"
            other = self._stated.get(row.conflict)
            if other and not (other.origin is Origin.VENUE and _has_terms(books, side, other, side.tolerance)):
                yield f"a side of {name(row.by)} is in doubt about a trade that it cannot repeat"
            return
        if row.conflict:
            self._counts["sides: conflicting"] += 1
            if any((trade.legs, trade.settle_day) == (side.legs, side.settle_day) for trade in trades):
                if row.rule == LINK_REFUSED and any(_exceeds_a_limit(books, leg) for leg in side.legs):
                    self._counts["sides: link stopped by a limit"] += 1
                else:
                    yield f"a side of {name(row.by)} conflicts with its own terms"
            return
        if trades:
            yield f"a side of {name(row.by)} waits although its trade {side.reference} exists"
        if block.rules_version >= 9 and self._doubted_trades(block, side):
            yield f"a side of {name(row.by)} without a place waits beside an equal trade of a venue"
        self._counts["sides: waiting for their venue"] += bool(side.venue)
        if row.rule.startswith(MATCH_REFUSED):  # The books of limits check the refusal.
            return
        for other, theirs in self._stated.items():
            if _agree(books, side, theirs, block.rules_version) and (waiting := books.row(InstructionRow, other)):
                if waiting.is_unmatched and not waiting.conflict:
                    yield f"equal sides of {name(row.by)} and {name(theirs.by)} do not match"

    def _check_report(self, block: Block, key: bytes, was: InstructionRow | None, row: InstructionRow) -> Iterator[str]:
        """A report is linked only to its own trade, and becomes a second trade only if a firm has said so."""
        books, report = block.after, self._stated[key]
        self._counts["sides: a report in doubt"] += bool(row.conflict) and was is None
        if not row.matched or (was and was.matched):
            return
        if was and not row.pair and row.is_open and not books.row(Pieces, Pieces.key(key)):
            owed = _owed_now(books, report.legs, report.trade_day)
            if owed is not None and owed != _totals([leg for _, leg in books.rows(LegRow, key)]):
                yield f"the report {report.reference} does not deliver today's units after its doubt"
        if row.pair:
            self._counts["sides: a report linked to a pair"] += 1
            other = books.row(InstructionRow, row.pair)
            if len(halves := self._halves_of(row.pair, other)) == 2:
                is_named = any(
                    _names(books, x, report) and _has_terms(books, x, report, 2 * x.tolerance) for x in halves
                )
                self._counts["sides: a report that both firms cancelled"] += not is_named
                if not is_named and not self._repeats.get(key, set()) >= set(_firms(books, report)):
                    yield f"the report {report.reference} is linked to another trade without both firms"
                if self._must_replace(block, report, row.pair, halves):
                    yield f"the report {report.reference} does not take the place of an untouched pair"
        elif any(isinstance(x, Affirm) and x.instruction == key and x.separate for x in block.operations):
            self._counts["sides: a report declared separate"] += 1
        elif not was and any(self._is_repeated_by(block, report, halves) for halves in self._unreported_pairs(block)):
            yield f"the report {report.reference} makes a second trade beside the firms' own"

    def _is_repeated_by(self, block: Block, report: Instruct, halves: list[Instruct]) -> bool:
        books = block.after
        if any(_names(books, half, report) for half in halves):
            return True
        if all(half.otc for half in halves) or not all(_has_terms(books, half, report, 0) for half in halves):
            return False
        others = [each for each in self._stated.values() if each is not report and each not in halves]
        # Another report may be the one that the pair holds back, and further sides may have booked this one.
        return not any(
            _names(books, each, report) or _has_terms(books, each, report, each.tolerance) for each in others
        )

    def _unreported_pairs(self, block: Block) -> Iterator[list[Instruct]]:
        """Yield the halves of each pair that stood without a venue's report throughout a block."""
        for key, stated in self._stated.items():
            if stated.origin is Origin.PARTY and stated.own_reference and key in self._placed_since_9:
                was, row = (books.row(InstructionRow, key) for books in (block.before, block.after))
                if was and row and was.pair and row.is_principal and row.processing is Processing.ACCEPTED:
                    if not row.links and len(halves := self._halves_of(key, row)) == 2:
                        yield halves

    def _halves_of(self, key: bytes, row: InstructionRow) -> list[Instruct]:
        return [self._stated[each] for each in (key, row.pair) if each in self._stated]

    def _doubted_trades(self, block: Block, side: Instruct) -> list[Instruct]:
        """Return the venues' trades that a side without a place may repeat."""
        if side.venue or side.otc:
            return []
        books = block.after
        trades = self._unbooked(block, side, lambda trade: _has_terms(books, side, trade, side.tolerance))
        return [trade for trade in trades if trade.origin is Origin.VENUE and trade.id in self._placed_since_9]

    def _unbooked_trades(self, block: Block, side: Instruct) -> list[Instruct]:
        return self._unbooked(block, side, lambda trade: _names(block.after, side, trade))

    def _unbooked(self, block: Block, side: Instruct, is_wanted: Callable[[Instruct], bool]) -> list[Instruct]:
        """Return the wanted trades that stood without a booking of a side's firm throughout a block."""
        found = []
        for key, trade in self._stated.items():
            if not is_wanted(trade):
                continue
            was, row = (books.row(InstructionRow, key) for books in (block.before, block.after))
            if was and row and was.matched and row.is_principal and row.processing is Processing.ACCEPTED:
                if holder_of(block.after, side.by) not in _booking_firms(block.after, row):
                    found.append(trade)
        return found

    def _check_rejections(self, block: Block) -> Iterator[str]:
        """A rejected side stays until its sender ends it, a trade takes it up, or its deadline passes."""
        cancelled = {(each.instruction, each.by) for each in block.operations if isinstance(each, Cancel)}
        for key, deadline_ms in list(self._rejected.items()):
            row = block.after.row(InstructionRow, key) or block.before.row(InstructionRow, key)
            if block.after.row(Rejection, Rejection.key(row.by, key)):
                if row.is_open or not block.after.row(InstructionRow, key):
                    yield f"a rejection of {name(row.by)} has no rejected side"
                continue
            del self._rejected[key]
            if row.pair or row.conflict or (key, row.by) in cancelled:
                continue
            self._counts["sides: expired after a rejection"] += 1
            if block.time_ms < min(deadline_ms, row.entry.time_ms + 90 * DAY_MS):
                yield f"a rejected side of {name(row.by)} is lost before its deadline"


def _is_plain(books: Books, stated: Instruct) -> bool:
    kinds = [books.asset(leg.asset).kind for leg in stated.legs]
    if stated.leg_count != 2 or kinds != [AssetKind.SECURITY, AssetKind.MONEY]:
        return False
    delivery, payment = stated.legs
    firms = set(_firms(books, stated))
    senders = {holder_of(books, each) for each in (stated.by, stated.counterparty) if each}
    is_between_firms = len(firms) == 2 and (stated.origin is Origin.VENUE or senders == firms)
    return is_between_firms and (delivery.giver, delivery.taker) == (payment.taker, payment.giver)


def _is_untouched(books: Books, pair: bytes) -> bool:
    row = books.row(InstructionRow, pair)
    if not (row and row.pair and row.is_open) or books.row(Pieces, Pieces.key(pair)):
        return False
    return not (row.is_locked or row.holds or row.cancels or row.transformed_ms)


def _names_any(block: Block, *instructions: bytes) -> bool:
    return any(getattr(each, "instruction", None) in instructions for each in block.operations)


def _firms(books: Books, stated: Instruct) -> tuple[bytes, bytes]:
    """Return the selling and the buying firm."""
    return holder_of(books, stated.legs[0].giver), holder_of(books, stated.legs[0].taker)


def _names(books: Books, side: Instruct, trade: Instruct) -> bool:
    ours, theirs = ((each.reference, each.trade_day, each.legs[0].asset) for each in (side, trade))
    if side.venue and trade.origin is Origin.VENUE and side.venue != trade.by:
        return False
    return bool(side.reference) and ours == theirs and set(_firms(books, side)) == set(_firms(books, trade))


def _has_terms(books: Books, one: Instruct, other: Instruct, tolerance: int) -> bool:
    ours, theirs = (
        (each.trade_day, each.settle_day, each.legs[0].asset, each.legs[0].amount, each.legs[1].asset)
        for each in (one, other)
    )
    is_near = abs(one.legs[1].amount - other.legs[1].amount) <= tolerance
    return ours == theirs and is_near and _firms(books, one) == _firms(books, other)


def _has_client(books: Books, side: Instruct, other: Instruct) -> bool:
    """Return whether a side names the other firm's main account, or the account that ``other`` has for that firm."""
    is_seller = holder_of(books, side.by) == holder_of(books, side.legs[0].giver)
    named, chosen = (each.legs[0].taker if is_seller else each.legs[0].giver for each in (side, other))
    return named in (chosen, holder_of(books, named))


def _agree(books: Books, one: Instruct, other: Instruct, rules_version: int) -> bool:
    if rules_version >= 9 and not (_has_client(books, one, other) and _has_client(books, other, one)):
        return False
    return (
        not (one.venue or other.venue)
        and _has_terms(books, one, other, min(one.tolerance, other.tolerance))
        and one.calendar == other.calendar
        and len({one.reference, other.reference} - {""}) < 2
        and holder_of(books, one.counterparty) == holder_of(books, other.by)
    )


def _booking_firms(books: Books, trade: InstructionRow) -> list[bytes]:
    rows = trade, *(books.row(InstructionRow, each) for each in trade.followers)
    return [holder_of(books, each.by) for each in rows if each.is_side]


def _check_followers(books: Books, trade: InstructionRow) -> Iterator[str]:
    firms = _booking_firms(books, trade)
    if trade.links and len(firms) != len(set(firms)):
        yield f"a firm has two bookings on the trade {trade.reference}"
    for side in (books.row(InstructionRow, each) for each in trade.followers):
        if side.due_kind or (side.processing, side.final) != (trade.processing, trade.final):
            yield f"a side of {name(side.by)} does not follow its trade"


def _totals(legs: Sequence[Leg | LegRow]) -> Counter:
    totals = Counter()
    for leg in legs:
        totals[leg.giver, leg.taker, leg.asset] += leg.amount
    return totals


def _owed_now(books: Books, legs: Sequence[Leg], trade_day: int) -> Counter | None:
    """Return the legs after the reorganisations since the trade date; None if one leaves no outturn."""
    events = sorted((key[17:25], key, row) for key, row in books.rows(Reorganised) if row.terms.record_day >= trade_day)
    for event in (row for _, _, row in events if not is_ex(row.terms, trade_day)):
        outturns, successors = Outturns.of(event.terms, books, event.circulating), []
        for leg in legs:
            amounts = outturns.replacing(leg.amount) if leg.asset == event.terms.asset else {leg.asset: leg.amount}
            if not amounts:
                return None
            successors += [replace(leg, asset=asset, amount=amount) for asset, amount in amounts.items()]
        legs = successors
    return _totals(legs)


def _exceeds_a_limit(books: Books, leg: Leg) -> bool:
    """Return whether a limit on the deliverer's debts, or on the receiver's holding, has no room for a delivery."""
    limits = (each for kind in LimitKind for each in books.rows(LimitRow, bytes((kind,))))  # CREDIT has other rows too.
    for key, limit in limits:
        kind, account, asset = key[0], key[1:33], key[33:49]
        subject, held = (leg.taker, books.holding(asset, account).total) if kind == LimitKind.TRUST else (leg.giver, 0)
        covers = asset == leg.asset and account in (subject, holder_of(books, subject))
        covers &= kind != LimitKind.COUNTERPARTY or limit.grantor in (leg.taker, holder_of(books, leg.taker))
        if covers and limit.is_active and limit.used + held + leg.amount > limit.limit:
            return True
    return False
