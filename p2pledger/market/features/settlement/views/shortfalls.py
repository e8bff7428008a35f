"""Shortfalls of an instruction: the units that each deliverer needs and does not have free."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import MappingProxyType

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.markets import market_of, next_cycle_ms
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.legs.charges import legs_to_fund
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Settlement, legs_of
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.shortfalls import short_line
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.responses.views import ShortLine


def given_by(legs: Iterable[LegRow]) -> dict[tuple[bytes, bytes], int]:
    """Return the amounts that a trade needs by (deliverer, asset), in settlement order. Proceeds pay charges."""
    given: dict[tuple[bytes, bytes], int] = {}
    for leg in legs_to_fund(legs).values():
        given[leg.giver, leg.asset] = given.get((leg.giver, leg.asset), 0) + leg.amount
    return given


def needed_free(read: Reading, identifier: bytes, row: InstructionRow) -> dict[tuple[bytes, bytes], int]:
    """Return the free units needed by (deliverer, asset): the deliveries less the committed units."""
    given, committed = given_by(legs_of(read.books, identifier)), committed_to(read.books, identifier, row)
    return {side: amount - committed.get(side, 0) for side, amount in given.items()}


def short_of_legs(
    read: Reading, legs: Iterable[LegRow], committed: Mapping[tuple[bytes, bytes], int] = MappingProxyType({})
) -> tuple[ShortLine, ...]:
    """Return the deliverers whose free and committed units do not cover these legs, where the reader may see them."""
    found = []
    for (deliverer, asset), needed in given_by(legs).items():
        free = read.books.holding(asset, deliverer).free + committed.get((deliverer, asset), 0)
        if free < needed and read.scope.may_read(deliverer, asset):
            found.append(short_line(read, deliverer, asset, needed, free))
    return tuple(found)


def is_funded_net(read: Reading, row: InstructionRow) -> bool:
    """Return whether an instruction waits for an open cycle that nets both legs, so only the nets need funding."""
    market = market_of(read.books, row.calendar)
    if market is None or market.mode is not NettingMode.BOTH or row.settlement is Settlement.FAILING:
        return False
    return row.due_ms <= next_cycle_ms(read.books, require_calendar(read.books, market.name), 0, read.block.time_ms + 1)
