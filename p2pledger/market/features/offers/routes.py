"""The search for the cheapest route of a payment over standing offers. It reads no state.

A route is a chain of up to three *conversions*. Each takes whole lots of offers in one pair of assets, and gets at
least the amount that the next one pays. A smaller need never makes a conversion dearer, so a chain is priced backwards
from the payee, one conversion at a time.

Lots are indivisible, so a conversion is a knapsack problem. Its cost in fractions of lots is a lower bound, which is
quick to compute. Chains are tried in order of that bound, until none can beat the best route. Within a conversion, the
same bound ends the branches of a depth-first search over the offers in order of price. The first branch takes the best
prices in full, so a search that runs out of steps still has a good route.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from itertools import pairwise
from math import gcd
from operator import le
from typing import Final, NamedTuple

from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.primitives.codec import U64_MAX

MAX_CONVERSIONS: Final = 3
MAX_STEPS: Final = 400_000
"""The limit on the work of a search. A step looks at one offer."""
MAX_CONVERSION_STEPS: Final = 80_000
_IMPOSSIBLE: Final = U64_MAX + 1

type _Offers = list[tuple[bytes, OfferRow]]
"""The offers in one pair of assets with their identifiers, in order of price."""
type _Rooms = dict[bytes, int]
"""The amounts that makers with trust limits can still receive."""


class Fill(NamedTuple):
    offer: bytes
    lots: int


class Plan(NamedTuple):
    """The fills that deliver an amount, and their cost in the asset with which they begin."""

    cost: int
    fills: tuple[Fill, ...] = ()


class RouteSearch:
    """One payer's search. ``is_exhaustive`` becomes false if it runs out of steps.

    ``usable_lots`` returns the lots of an offer that the payer could take alone. ``trust_room`` returns the amount of
    an asset that an account can still receive, which is ``U64_MAX`` without a limit. ``max_fills`` is the limit on the
    offers in one conversion.
    """

    def __init__(
        self,
        offers: Mapping[bytes, OfferRow],
        payer: bytes,
        usable_lots: Callable[[bytes], int],
        trust_room: Callable[[bytes, bytes], int],
        max_fills: int,
    ) -> None:
        self._payer, self._usable_lots, self._trust_room, self._max_fills = payer, usable_lots, trust_room, max_fills
        self._offers: defaultdict[bytes, defaultdict[bytes, _Offers]] = defaultdict(lambda: defaultdict(list))
        """The offers by the asset that they give, and then by the one that they take."""
        for key, row in sorted(offers.items(), key=lambda item: _unit_price(item[1])):
            self._offers[row.gives][row.takes].append((key, row))
        self._steps = 0
        self.is_exhaustive = True

    def find_cheapest(self, source: bytes, funds: int, target: bytes, amount: int) -> Plan | None:
        """Return the cheapest plan that costs at most ``funds``. Among equals, it has the fewest conversions."""
        if source == target:
            return Plan(amount)
        best, to_beat = None, (funds + 1, 0)
        for bound, length, chain in sorted(self._list_chains(source, (target,), amount)):
            if (bound, length) >= to_beat or not self._has_steps(MAX_STEPS):
                break
            plan = self._price_chain([self._offers[gets][pays] for gets, pays in pairwise(chain)], amount, to_beat[0])
            if (plan.cost, length) < to_beat:
                best, to_beat = plan, (plan.cost, length)
        return best

    def _list_chains(
        self, source: bytes, chain: tuple[bytes, ...], need: int
    ) -> Iterator[tuple[int, int, tuple[bytes, ...]]]:
        """Yield (least cost, conversions, assets) for each way to continue a chain backwards to the source."""
        pairs = self._offers[chain[-1]]
        if source in pairs:
            yield self._lower_bound(pairs[source], 0, need), len(chain), (*chain, source)
        for pays, offers in pairs.items() if len(chain) < MAX_CONVERSIONS else ():
            if pays != source and pays not in chain and self._has_steps(MAX_STEPS // 2):
                if (cost := self._lower_bound(offers, 0, need)) < _IMPOSSIBLE:
                    yield from self._list_chains(source, (*chain, pays), cost)

    def _price_chain(self, pairs: list[_Offers], amount: int, max_cost: int) -> Plan:
        """Return the cheapest plan through pairs that are listed from the payee backwards, within ``max_cost``."""
        plan = Plan(amount)
        for at, offers in enumerate(pairs):
            affordable = max_cost
            for earlier in reversed(pairs[at + 1 :]):
                _, cheapest = earlier[0]
                affordable = affordable * cheapest.gives_amount // cheapest.takes_amount
            conversion = self._convert(offers, plan.cost, min(affordable, U64_MAX))
            if not conversion.fills:
                return Plan(_IMPOSSIBLE)
            plan = Plan(conversion.cost, conversion.fills + plan.fills)
        return plan

    def _convert(self, offers: _Offers, need: int, max_cost: int) -> Plan:
        """Return the cheapest fills that get ``need`` for at most ``max_cost``. The plan is empty if there are none."""
        rows, best = [row for _, row in offers], Plan(max_cost + 1)
        need += -need % gcd(*(row.gives_amount for row in rows))
        max_surplus = self._trust_room(self._payer, rows[0].gives) - need
        self._steps += len(rows)
        last_step = min(self._steps + MAX_CONVERSION_STEPS, MAX_STEPS)
        seen: dict[tuple[int, ...], tuple[int, int, int]] = {}

        def extend(plan: Plan, start: int, missing: int, rooms: _Rooms) -> None:
            nonlocal best
            state, effort = (missing, *rooms.values()), (start, plan.cost, len(plan.fills))
            if state in seen and all(map(le, seen[state], effort, strict=False)):
                return  # Another branch came as far for no more.
            seen[state] = effort
            ample_lots = set()  # An offer that could deliver everything beats the dearer ones with its size of lot.
            for at in range(start, len(offers)):
                key, row = offers[at]
                if plan.cost + _price_of(row, missing) >= best.cost or not self._has_steps(last_step):
                    return
                if row.gives_amount in ample_lots or plan.cost + row.takes_amount >= best.cost:
                    continue
                room, enough = rooms.get(row.by, U64_MAX), _divide_up(missing, row.gives_amount)
                if row.by not in rooms and self._usable_lots(key) >= enough:
                    ample_lots.add(row.gives_amount)
                trusted = min(room // row.takes_amount, (missing + max_surplus) // row.gives_amount)
                for lots in range(min(enough, trusted, self._usable_lots(key)), 0, -1):
                    price, rest = lots * row.takes_amount, missing - lots * row.gives_amount
                    longer = Plan(plan.cost + price, (*plan.fills, Fill(key, lots)))
                    if rest <= 0:
                        best = longer if longer.cost < best.cost else best
                        continue
                    if len(longer.fills) >= self._max_fills or not self._has_steps(last_step):
                        break
                    left = rooms | {row.by: room - price} if row.by in rooms else rooms
                    if longer.cost + self._lower_bound(offers, at + 1, rest, left) >= best.cost:
                        return  # Fewer lots of this offer, or none, are no better.
                    extend(longer, at + 1, rest, left)

        if max_surplus >= 0:
            rooms = {row.by: self._trust_room(row.by, row.takes) for row in rows}
            extend(Plan(0), 0, need, {maker: room for maker, room in rooms.items() if room < U64_MAX})
        return best

    def _lower_bound(self, offers: _Offers, start: int, missing: int, rooms: _Rooms | None = None) -> int:
        """Return the cost of ``missing`` from the offers from ``start`` on, if lots could be divided.

        Without ``rooms`` it assumes that every offer can be taken, which is quicker.
        """
        cost, left = 0, dict(rooms or {})
        for at in range(start, len(offers)):
            self._steps += 1
            key, row = offers[at]
            units = row.gives_amount * (row.lots if rooms is None else self._usable_lots(key))
            if row.by in left:
                units = min(units, _divide_up(left[row.by] * row.gives_amount, row.takes_amount))
            if units >= missing:
                return cost + _price_of(row, missing)
            price = units * row.takes_amount // row.gives_amount
            cost, missing = cost + price, missing - units
            if row.by in left:
                left[row.by] = max(0, left[row.by] - price)
        return _IMPOSSIBLE

    def _has_steps(self, last_step: int) -> bool:
        self._steps += 1
        self.is_exhaustive &= self._steps <= last_step
        return self._steps <= last_step


def _unit_price(row: OfferRow) -> int:
    """Return the price of a unit, with enough bits to order any two ratios of 64-bit amounts."""
    return (row.takes_amount << 128) // row.gives_amount


def _price_of(row: OfferRow, units: int) -> int:
    return _divide_up(units * row.takes_amount, row.gives_amount)


def _divide_up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)
