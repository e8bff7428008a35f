"""How much of a trade has settled, over all its parts, allocations and sides with a central counterparty.

An open or cancelled instruction's legs are the amounts that have not moved, and each successor's legs derive from its
original's by position. So the unsettled amounts are traced back to the legs of the trade, exactly.

A successor that was later transformed has different legs. The trade's principal legs are then the sum of its
successors', in the new units. A trade from before rules version 10 keeps its own, as stored exports have them. So does
one whose sides cannot be traced back. Its amounts are then known only if all of them have settled, or none.

A side can retire while its original stays. If that happened before the index begins, the side is *missing*: any amount
of it may have settled. A status or an amount is then given only if it holds for every outcome of that side.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial, reduce
from operator import or_
from typing import Final, NamedTuple, Protocol

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.legs.charges import principal_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Settlement, has_defined_price, legs_of
from p2pledger.market.features.settlement.trade.parts import Pieces, trade_of
from p2pledger.market.features.settlement.views.successors import (
    Found,
    agreed_legs,
    cuts_of,
    in_units_at,
    is_allocated,
    replacements_of,
)
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.responses.matching import NOVATED


class Fulfilment(NamedTuple):
    """How far a trade has settled, across all its partial settlements, allocations and novated sides."""

    trade: Found
    legs: list[LegRow]
    """The legs as agreed."""
    settled: list[int | None]
    """The units settled of each of them; None if unknown, because a side retired before the index begins."""
    pieces: list[Found]
    """The instructions into which the trade was finally split, or the trade itself if it was not split."""
    has_parts: bool
    """Whether any part of the trade, or of its allocations or novated sides, has settled partially."""
    is_complete: bool
    """Whether all novated sides of the trade were found. A side that retired before the index begins is unknown."""
    replaced: Sequence[Found] = ()
    """The instructions that allocations or novated sides have replaced, each before its successors."""
    open_rests: Sequence[int] = ()

    @property
    def open(self) -> Sequence[int]:
        """The units of each leg that can still settle. It is an upper bound after a piece was transformed."""
        return self.open_rests or [leg.amount if self.is_open else 0 for leg in self.legs]

    @property
    def is_open(self) -> bool:
        return any(each.row.is_open for each in self.pieces)

    @property
    def status(self) -> str:
        is_settled = [each.row.final.height for each in self.pieces]
        if all(is_settled):
            return "settled" if self.is_complete else "finished_unknown"
        if self.has_parts or any(is_settled):
            return "partly_settled" if self.is_open else "partly_cancelled"
        if not self.is_complete:
            return "open_unknown" if self.is_open else "finished_unknown"
        if not self.is_open:
            return "cancelled"
        is_failing = any(each.row.is_open and each.row.settlement is Settlement.FAILING for each in self.pieces)
        return "failing" if is_failing else "pending"


class TradeSource(Protocol):
    """Finds the pieces of a trade: in one state, or in an index, which also has those that have retired."""

    def latest(self, key: bytes, since: int, height: int) -> Found | None:
        """Return an instruction as of a height, or as it was before it retired; None if it is absent from ``since``."""

    def closed_at(self, found: Found) -> int:
        """Return a height at which a replaced instruction's successors existed."""


class OneState:
    """The ``TradeSource`` of a single state."""

    def __init__(self, books: Books) -> None:
        self._books = books

    def latest(self, key: bytes, since: int, height: int) -> Found | None:
        row = self._books.row(InstructionRow, key)
        return Found(key, row, height, self._books) if row else None

    def closed_at(self, found: Found) -> int:
        return found.height


class Visibility(Protocol):
    """Decides which instructions a reader may see and has selected."""

    def shows(self, found: Found) -> bool: ...

    def shows_side(self, legs: list[LegRow], height: int) -> bool:
        """Return whether the reader sees a novated side whose row is gone, judged by its legs alone."""


class _Rest(NamedTuple):
    """The lower and upper bound on a leg's unsettled amount. They differ only if a side's outcome is unknown.

    ``open`` is the part of it that can still settle.
    """

    low: int
    high: int
    open: int = 0

    def plus(self, other: _Rest) -> _Rest:
        return _Rest(self.low + other.low, self.high + other.high, self.open + other.open)

    def settled_of(self, leg: LegRow) -> int | None:
        return leg.amount - self.low if self.low == self.high else None


class _Side(NamedTuple):
    """An allocation or a novated side of a trade.

    ``positions`` are the indexes of its legs in the whole trade. ``found`` is None if the side retired before the index
    begins.
    """

    account: bytes
    positions: list[int]
    found: Found | None


_NOTHING: Final = _Rest(0, 0)
_Totals = Counter[tuple[bytes, bytes, bytes, bool]]
"""Amounts by ``_route``."""


def fulfilment_of(source: TradeSource, trade: Found, height: int, visibility: Visibility) -> Fulfilment:
    """Return how far a trade had settled at a height.

    A leg of a novated trade counts as settled as far as all its sides that the reader sees have settled.
    """
    if trade.height != height:
        trade = source.latest(trade.key, trade.height, height) or trade
    if trade.row.rule == NOVATED or trade.books.read(Pieces.table, Pieces.key(trade.key)) is not None:
        done = _of_split_trade(source, trade, height, visibility)
        is_outdated = any(each.row.transformed_ms > trade.row.transformed_ms for each in done.pieces)
        if is_outdated and done.is_complete and has_defined_price(trade.books, trade.row) and _is_traceable(done):
            return _in_new_units(source, done, height, visibility)
        return done
    legs, is_settled = legs_of(trade.books, trade.key), trade.row.final.height
    return Fulfilment(trade, legs, [leg.amount if is_settled else 0 for leg in legs], [trade], False, True)


def _of_split_trade(source: TradeSource, trade: Found, height: int, visibility: Visibility) -> Fulfilment:
    pieces: list[Found] = []
    replaced: list[Found] = []
    has_parts, is_complete = False, True

    def unsettled(found: Found) -> list[_Rest]:
        nonlocal has_parts, is_complete
        legs = legs_of(found.books, found.key)
        has_parts |= cuts_of(found).parts > 0
        if found.row.rule == NOVATED:
            replaced.append(found)
            larger: dict[int, _Rest] = {}
            for _, positions, side in _shown_sides(source, found, height, visibility):
                is_complete &= side is not None
                if side is None:
                    rests = [_Rest(0, legs[at].amount) for at in positions]
                elif side.row.transformed_ms != found.row.transformed_ms:
                    rests = all_or_none([side], [legs[at] for at in positions])
                else:
                    rests = unsettled(side)
                for at, rest in zip(positions, rests, strict=True):
                    larger[at] = _Rest(*map(max, larger.get(at, _NOTHING), rest, strict=False))
            if all(rest == _NOTHING for rest in larger.values()):  # The sides have taken the charges along.
                larger |= {at: _NOTHING for at, leg in enumerate(legs) if leg.is_charge}
            # A leg of no shown side counts as unsettled.
            return [larger.get(at, _Rest(leg.amount, leg.amount)) for at, leg in enumerate(legs)]
        if is_allocated(found):
            replaced.append(found)
            sums, allocations = [_NOTHING] * len(legs), list(_allocations(source, found, height))
            if any(each.row.transformed_ms != found.row.transformed_ms for each in allocations):
                return all_or_none(allocations, legs)
            for piece, positions in zip(allocations, _positions(found, allocations), strict=True):
                for at, rest in zip(positions, unsettled(piece), strict=True):
                    sums[at] = sums[at].plus(rest)
            return sums
        pieces.append(found)
        if found.row.final.height:
            return [_NOTHING] * len(legs)
        return [_Rest(leg.amount, leg.amount, leg.amount if found.row.is_open else 0) for leg in legs]

    def all_or_none(successors: list[Found], legs: list[LegRow]) -> list[_Rest]:
        nonlocal has_parts
        first, had_parts, has_parts = len(pieces), has_parts, False
        rests = [rest for each in successors for rest in unsettled(each)]
        is_untouched = is_complete and not has_parts and not any(each.row.final.height for each in pieces[first:])
        has_parts |= had_parts
        if all(rest == _NOTHING for rest in rests):
            return [_NOTHING] * len(legs)
        is_open = any(rest.open for rest in rests)
        return [_Rest(leg.amount * is_untouched, leg.amount, leg.amount * is_open) for leg in legs]

    rests = list(zip(legs_of(trade.books, trade.key), unsettled(trade), strict=True))
    if trade.books.row(Pieces, Pieces.key(trade.key)) is not None:
        left = defaultdict[tuple[bytes, bytes, bytes, bool], _Rest](lambda: _NOTHING)
        for leg, rest in rests:
            left[_route(leg)] = left[_route(leg)].plus(rest)
        rests = [(leg, left[_route(leg)]) for leg in agreed_legs(trade.books, trade.key)]
    settled, still_open = [rest.settled_of(leg) for leg, rest in rests], [rest.open for _, rest in rests]
    return Fulfilment(trade, [leg for leg, _ in rests], settled, pieces, has_parts, is_complete, replaced, still_open)


def _is_traceable(done: Fulfilment) -> bool:
    """Return whether each account of a novated trade delivers to only one other, and receives from only one.

    Otherwise a leg of a transformed side does not tell whom the central counterparty has replaced in it.
    """
    for whole in (each for each in done.replaced if each.row.rule == NOVATED):
        routes = {(leg.giver, leg.taker) for leg in principal_legs(legs_of(whole.books, whole.key))}
        if any(len(set(ends)) < len(routes) for ends in zip(*routes, strict=True)):
            return False
    return True


def _in_new_units(source: TradeSource, done: Fulfilment, height: int, visibility: Visibility) -> Fulfilment:
    """Restate the principal legs of a replaced trade from its successors, some of which have been transformed."""
    whole, newest = done.trade, _last_transformed(done)
    rest = principal_legs(legs_of(whole.books, whole.key))

    def converted(row: InstructionRow, amounts: Iterable[tuple[LegRow, int | None]]) -> _Totals:
        totals = _Totals()
        for leg, amount in (each for each in amounts if not each[0].is_charge):
            for asset, units in in_units_at(
                newest.books, row, leg.asset, amount or 0, newest.row.transformed_ms
            ).items():
                totals[leg.giver, leg.taker, asset, False] += units
        return totals

    def share_of(successor: Found, as_in_whole: Callable[[LegRow], LegRow]) -> list[_Totals]:
        """Return a successor's agreed, unsettled and open amounts, between the accounts of the whole trade."""
        own = fulfilment_of(source, successor, height, visibility)
        legs, row = list(map(as_in_whole, own.legs)), _last_transformed(own).row
        agreed, settled, still_open = (
            converted(row, zip(legs, each, strict=True))
            for each in ([leg.amount for leg in legs], own.settled, own.open)
        )
        return [agreed, agreed - settled, still_open]

    if whole.row.rule == NOVATED:  # Its sides state the same amounts, so the least settled one counts.
        sides = _shown_sides(source, whole, height, visibility)
        shares = [share_of(side.found, partial(_before_novation, rest, side.account)) for side in sides if side.found]
        agreed, unsettled, still_open = (reduce(or_, each) for each in zip(*shares, strict=True))
    else:
        cuts, allocations = cuts_of(whole), _allocations(source, whole, height)
        moves = (partial(_before_allocation, each.account, cuts.allocated_by) for each in cuts.shares)
        shares = [share_of(*each) for each in zip(allocations, moves, strict=True)]
        agreed, unsettled, still_open = (sum(each, _Totals()) for each in zip(*shares, strict=True))
    in_parts = Counter({_route(leg): leg.amount for leg in principal_legs(agreed_legs(whole.books, whole.key))})
    for leg in rest:
        in_parts[_route(leg)] -= leg.amount
    agreed += converted(whole.row, ((leg, leg.amount) for leg in _legs_in(+in_parts)))

    charges = [at for at, leg in enumerate(done.legs) if leg.is_charge]
    return done._replace(
        legs=_legs_in(agreed) + [done.legs[at] for at in charges],
        settled=[*(agreed[route] - unsettled[route] for route in agreed), *(done.settled[at] for at in charges)],
        open_rests=[still_open[route] for route in agreed] + [done.open[at] for at in charges],
    )


def _legs_in(totals: _Totals) -> list[LegRow]:
    return [
        LegRow(giver, taker, asset, amount, is_charge) for (giver, taker, asset, is_charge), amount in totals.items()
    ]


def _last_transformed(done: Fulfilment) -> Found:
    return max((done.trade, *done.pieces), key=lambda each: each.row.transformed_ms)


def _before_allocation(account: bytes, block_account: bytes, leg: LegRow) -> LegRow:
    giver, taker = (block_account if end == account else end for end in (leg.giver, leg.taker))
    return replace(leg, giver=giver, taker=taker)


def _before_novation(legs: Sequence[LegRow], account: bytes, leg: LegRow) -> LegRow:
    """Return a leg of an account's novated side with the account that the central counterparty has replaced."""
    is_given = leg.giver == account
    alike = [each for each in legs if (each.giver if is_given else each.taker) == account]
    original = next((each for each in alike if each.asset == leg.asset), alike[0] if alike else leg)
    return replace(leg, giver=original.giver, taker=original.taker)


def _route(leg: LegRow) -> tuple[bytes, bytes, bytes, bool]:
    return leg.giver, leg.taker, leg.asset, leg.is_charge


def _shown_sides(source: TradeSource, whole: Found, height: int, visibility: Visibility) -> list[_Side]:
    """Return the sides of a trade that the reader sees. A reader that sees only the whole trade gets all of them."""
    legs, since = legs_of(whole.books, whole.key), source.closed_at(whole)
    sides = [
        _Side(
            account,
            [at for at, leg in enumerate(legs) if not leg.is_charge and account in (leg.giver, leg.taker)],
            source.latest(side_id(whole.key, account), since, height),
        )
        for account in dict.fromkeys(account for leg in principal_legs(legs) for account in (leg.giver, leg.taker))
    ]
    central = next((side.found.row.by for side in sides if side.found), None)
    if central is None:
        return sides

    def is_shown(side: _Side) -> bool:
        if side.found:
            return visibility.shows(side.found)
        own = (legs[at] for at in side.positions)
        novated = [
            replace(leg, taker=central) if leg.giver == side.account else replace(leg, giver=central) for leg in own
        ]
        return visibility.shows_side(novated, whole.height)

    return list(filter(is_shown, sides)) or sides


def _allocations(source: TradeSource, whole: Found, height: int) -> Iterator[Found]:
    for key in replacements_of(whole):
        piece = source.latest(key, whole.height, height)
        assert piece is not None, "an allocation stays as long as its original"
        yield piece


def _positions(whole: Found, allocations: list[Found]) -> Iterator[list[int]]:
    """Yield the positions of each allocation's legs in the original trade, by repeating the allocation."""
    rest = trade_of(whole.books, whole.key, whole.row)
    for piece in allocations:
        [quantity] = (leg.amount for leg in agreed_legs(piece.books, piece.key) if leg.asset == rest.delivery.asset)
        yield list(rest.numbers_in_piece(quantity))
        rest = rest.cut(quantity)[1]
