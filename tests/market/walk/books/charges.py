"""Each charge is paid or owed exactly once, when it falls due (docs/market/charges.md).

A trade's own charges fall due when it settles. Added ones do when it ends, by the quantity that has settled; under
version 9 in full, if it is novated or ends after a part. A market that nets cash alone may wait for its cycle, and so
may a side that settles gross on its novation during a close. No charge enters a cycle, bears a penalty, or is lost in a
novation.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from fractions import Fraction

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.markets import MarketRow, market_of
from p2pledger.market.features.netting.cycles import CycleRow, Entry, Phase, cycle_id, rank_of
from p2pledger.market.features.obligations.rows import DebtCause, Obligation
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Settlement, legs_of
from p2pledger.market.features.settlement.trade.parts import Pieces, open_share
from p2pledger.market.holdings.movement import Cause
from p2pledger.market.reading.causes import is_money
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.netting import NettingMode, side_id
from p2pledger.primitives.market.obligations import SetOffObligations, WriteOffObligation
from p2pledger.primitives.responses.matching import NOVATED
from tests.market.walk.books.records import Block, name

Route = tuple[bytes, bytes, bytes]
"""Payer, payee, money."""


def needed_units(legs: Iterable[LegRow]) -> Counter[tuple[bytes, bytes]]:
    """Return the most that a trade needs by (account, asset): its principal deliveries, and its uncovered charges."""
    needed, uncovered = Counter(), Counter()
    for leg in legs:
        (uncovered if leg.is_charge else needed)[leg.giver, leg.asset] += leg.amount
        uncovered[leg.taker, leg.asset] -= 0 if leg.is_charge else leg.amount
    return needed + +uncovered


def _by_route(legs: Iterable[LegRow]) -> Counter[Route]:
    amounts = Counter()
    for leg in legs:
        amounts[leg.giver, leg.taker, leg.asset] += leg.amount
    return amounts


def _earned(books: Books, trade: bytes, row: InstructionRow) -> Counter[Route]:
    """Return the share of a trade's added charges that falls to its parts."""
    pieces, share = books.row(Pieces, Pieces.key(trade)) or Pieces(), 0
    if pieces.parts and row.transformed_ms:  # The parts' units may be other ones.
        share = 1 - open_share(books, trade)
    elif pieces.parts:
        [rest] = (leg.amount for leg in legs_of(books, trade) if not is_money(books, leg.asset))
        share = Fraction(pieces.settled, pieces.settled + rest)
    return +_by_route(replace(each, amount=int(each.amount * share)) for each in row.added_charges)


def _due(books: Books, trade: bytes, row: InstructionRow | None, rules_version: int) -> Counter[Route]:
    """Return the charges of a trade that have fallen due so far."""
    if row is None or row.is_open or not row.is_principal:
        return Counter()
    if row.settlement is Settlement.SETTLED:
        return _by_route([*(leg for leg in legs_of(books, trade) if leg.is_charge), *row.added_charges])
    pieces = books.row(Pieces, Pieces.key(trade)) or Pieces()
    if rules_version >= 10 and (pieces.shares or not pieces.allocations):
        return _earned(books, trade, row)
    is_due = row.rule == NOVATED or (pieces.parts + pieces.allocations > 0 and not pieces.shares)
    return _by_route(row.added_charges if is_due else ())


def _may_wait(block: Block, market: MarketRow, trade: bytes, row: InstructionRow) -> bool:
    """Return whether charges that fell due in this block may wait for the end of the market's present cycle."""
    if market.mode is NettingMode.CASH:
        return True
    if row.by != market.central_counterparty or block.before.row(InstructionRow, trade):
        return False
    cycle = cycle_id(market, market.cycle)
    is_closing = block.after.row(CycleRow, CycleRow.key(cycle)).phase is not Phase.OPEN
    return is_closing and block.after.row(Entry, Entry.key(cycle, rank_of(trade, row))) is None


class Charges:
    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._open: defaultdict[bytes, Counter[Route]] = defaultdict(Counter)
        """By trade: the charges that are due, and neither paid nor owed."""
        self._cycles: dict[bytes, tuple[str, int]] = {}
        """By trade: the cycle that its charges may wait for."""

    def block(self, block: Block) -> Iterator[str]:
        if block.rules_version < 9:
            return
        for trade, was, row in block.changed(InstructionRow):
            version = block.rules_version
            if due := _due(block.after, trade, row, version) - _due(block.before, trade, was, version):
                self._counts["charges: fell due"] += len(due)
                self._open[trade].update(due)
                if (market := market_of(block.after, row.calendar)) and _may_wait(block, market, trade, row):
                    self._cycles.setdefault(trade, (market.name, market.cycle))
            if row and row.rule == NOVATED and row.is_principal and not (was and was.rule == NOVATED):
                yield from self._novation(block.after, trade, row, version)
        self._enter_payments(block)
        for trade, amounts in list(self._open.items()):
            market, cycle = self._cycles.get(trade, ("", 0))
            if market and +amounts and not -amounts and market_of(block.after, market).cycle == cycle:
                continue
            for (payer, payee, _), amount in amounts.items():
                if amount:
                    fault = "neither paid nor owed" if amount > 0 else "paid or owed without being due"
                    yield f"{abs(amount)} of a charge of {name(payer)} to {name(payee)} is {fault}"
            del self._open[trade]
            self._cycles.pop(trade, None)
        yield from _misplaced(block)

    def _enter_payments(self, block: Block) -> None:
        owed = Counter()
        for each in block.movements:
            route, record = (each.source, each.target, each.asset), each.purpose and each.purpose.record
            if isinstance(record, Obligation) and record.cause is DebtCause.CHARGE:
                owed[record.reference, (record.debtor, record.creditor, record.asset)] += each.amount
            elif each.source_spot.bucket is Bucket.SETTLING and each.cause not in (Cause.ORDER, Cause.RETURN):
                trade = each.source_spot.reference
                if route in self._open.get(trade, ()) or route in _stated(block.after, trade):
                    self._open[trade][route] -= each.amount
        for _, was, now in block.changed(Obligation):
            if (debt := was or now).cause is DebtCause.CHARGE:
                change = (now.amount if now else 0) - (was.amount if was else 0)
                owed[debt.reference, (debt.debtor, debt.creditor, debt.asset)] += change
        may_waive = any(isinstance(each, SetOffObligations | WriteOffObligation) for each in block.operations)
        for (trade, route), amount in owed.items():
            if amount > 0 or not may_waive:
                self._counts["charges: owed"] += amount > 0
                self._open[trade][route] -= amount

    def _novation(self, books: Books, trade: bytes, row: InstructionRow, rules_version: int) -> Iterator[str]:
        legs = legs_of(books, trade)
        accounts = {end for leg in legs if not leg.is_charge for end in (leg.giver, leg.taker)}
        sides = [books.row(InstructionRow, side_id(trade, each)) for each in accounts]
        charges = _by_route(leg for leg in legs if leg.is_charge)
        if rules_version >= 10:
            charges += _by_route(row.added_charges) - _earned(books, trade, row)
        self._counts["charges: novated"] += len(charges)
        if _by_route(each for side in sides for each in side.added_charges) != charges:
            yield "a novation has changed a trade's charges"


def _stated(books: Books, trade: bytes) -> Counter[Route]:
    row = books.row(InstructionRow, trade)
    return _by_route([*(leg for leg in legs_of(books, trade) if leg.is_charge), *(row.added_charges if row else ())])


def _misplaced(block: Block) -> Iterator[str]:
    for key, was, entry in block.changed(Entry):
        if was is None and _stated(block.after, key[29:61]).keys() & _by_route(entry.legs).keys():
            yield "a charge has entered a cycle"
    for key, was, penalty in block.changed(Penalty):
        if was is None and penalty.leg < len(legs := legs_of(block.after, key[1:33])) and legs[penalty.leg].is_charge:
            yield f"{name(penalty.debtor)} was fined on a charge"
