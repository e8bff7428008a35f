"""Independent books of sides: each booking gets one trade, on the terms and in the accounts that its firm stated.

They keep the terms from the operations, and compare them with the rows after each block
(docs/reference/protocol/sides.md). They follow deliveries of one security against one payment between two firms.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.conditions.reorganisations import Reorganised
from p2pledger.market.features.settlement.entry.rejections import Rejection
from p2pledger.market.features.settlement.fails.parts import Pieces
from p2pledger.market.features.settlement.former_legs import FormerLeg
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Processing
from p2pledger.primitives.market.instructions import Cancel, CorrectInstruction, Instruct, Leg, Origin
from p2pledger.primitives.names import AssetKind
from tests.market.market_world import DAY_MS
from tests.market.walk.books.outturns import Outturns
from tests.market.walk.books.records import Block, name

_CORRECTED = "reference", "trade_day", "settle_day", "calendar", "legs"


class Sides:
    """Follows the instructions that were entered from rules version 8 on."""

    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._stated: dict[bytes, Instruct] = {}
        self._rejected: dict[bytes, int] = {}
        """The deadline of each rejected side."""

    def block(self, block: Block) -> Iterator[str]:
        placed = self._enter(block) if block.rules_version >= 8 else set()
        for key, was, row in block.changed(InstructionRow):
            if row is None:
                self._stated.pop(key, None)
            elif row.is_principal and row.matched:
                yield from _check_followers(block.after, row)
            if key not in self._stated or not row.is_side:
                continue
            if row.pair and not (was and was.pair == row.pair):
                is_paired = block.after.row(InstructionRow, row.pair).pair == key
                yield from (self._check_pair if is_paired else self._check_link)(block, key, row)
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
                stated = replace(
                    old, counterparty=each.counterparty or old.counterparty, leg_count=len(each.legs), **terms
                )
                self._counts["sides: sent again"] += self._rejected.pop(key, None) is not None
            else:
                continue
            if _is_plain(block.after, stated):
                self._stated[key] = stated
                placed.add(key)
        return placed

    def _check_pair(self, block: Block, key: bytes, row: InstructionRow) -> Iterator[str]:
        books, ours, theirs = block.after, self._stated[key], self._stated.get(row.pair)
        if self._unbooked_trades(block, ours):
            yield f"a side of {name(row.by)} makes a second trade with the reference {ours.reference}"
        if theirs is None:
            return
        if not _agree(books, ours, theirs):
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
            if not _names(block.after, side, trade) or not _has_terms(block.after, side, trade, side.tolerance):
                yield f"a side of {name(row.by)} is linked to another trade"

    def _check_unmatched(self, block: Block, key: bytes, row: InstructionRow) -> Iterator[str]:
        books, side = block.after, self._stated[key]
        trades = self._unbooked_trades(block, side)
        if row.conflict:
            self._counts["sides: conflicting"] += 1
            if any((trade.legs, trade.settle_day) == (side.legs, side.settle_day) for trade in trades):
                yield f"a side of {name(row.by)} conflicts with its own terms"
            return
        if trades:
            yield f"a side of {name(row.by)} waits although its trade {side.reference} exists"
        for other, theirs in self._stated.items():
            if _agree(books, side, theirs) and (waiting := books.row(InstructionRow, other)):
                if waiting.is_unmatched and not waiting.conflict:
                    yield f"equal sides of {name(row.by)} and {name(theirs.by)} do not match"

    def _unbooked_trades(self, block: Block, side: Instruct) -> list[Instruct]:
        """Return the trades that a side names, and that stood without a booking of its firm throughout a block."""
        found = []
        for key, trade in self._stated.items():
            if not _names(block.after, side, trade):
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


def _firms(books: Books, stated: Instruct) -> tuple[bytes, bytes]:
    """Return the selling and the buying firm."""
    return holder_of(books, stated.legs[0].giver), holder_of(books, stated.legs[0].taker)


def _names(books: Books, side: Instruct, trade: Instruct) -> bool:
    ours, theirs = ((each.reference, each.trade_day, each.legs[0].asset) for each in (side, trade))
    return bool(side.reference) and ours == theirs and set(_firms(books, side)) == set(_firms(books, trade))


def _has_terms(books: Books, one: Instruct, other: Instruct, tolerance: int) -> bool:
    ours, theirs = (
        (each.trade_day, each.settle_day, each.legs[0].asset, each.legs[0].amount, each.legs[1].asset)
        for each in (one, other)
    )
    is_near = abs(one.legs[1].amount - other.legs[1].amount) <= tolerance
    return ours == theirs and is_near and _firms(books, one) == _firms(books, other)


def _agree(books: Books, one: Instruct, other: Instruct) -> bool:
    return (
        _has_terms(books, one, other, min(one.tolerance, other.tolerance))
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
    for _, _, event in events:
        outturns, successors = Outturns.of(event.terms, books, event.circulating), []
        for leg in legs:
            amounts = outturns.replacing(leg.amount) if leg.asset == event.terms.asset else {leg.asset: leg.amount}
            if not amounts:
                return None
            successors += [replace(leg, asset=asset, amount=amount) for asset, amount in amounts.items()]
        legs = successors
    return _totals(legs)
