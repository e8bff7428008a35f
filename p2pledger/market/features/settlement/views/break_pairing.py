"""Pairs the unmatched instructions of two firms that nearly match.

Each instruction is in at most one break, and both parties see the same pairs. The most alike are paired first. To keep
the work linear, an instruction is compared only with its neighbours in a few sort orders. Any of the two firms' sides
may affect a pair, so the result is kept for all pages and readers until one of them changes.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from operator import attrgetter
from typing import Any, Final

from p2pledger.market.features.settlement.matching.near_matches import (
    Side,
    affirmed_rivals,
    differing_fields,
    distance,
    rival_group,
)
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of, require_instruction
from p2pledger.market.features.settlement.search.firms import legs_by_firm, with_firms
from p2pledger.market.features.settlement.search.match_index import count_waiting, waiting_counterparts
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.memo import Memo
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace

MAX_PAIRED: Final = 4_096
MAX_PAIRED_IN_LOOKUP: Final = 32
"""The limit for lookups of one instruction, which gateways and imports make for every side."""
_NEIGHBOURS: Final = 2
FIGURES: Final = attrgetter("quantities", "amounts", "trade_day", "settle_day", "calendar")
_ORDERS: Final[tuple[Callable[[Statement], Any], ...]] = (
    lambda side: (side.reference, side.securities, side.trade_day),
    lambda side: (side.securities, side.trade_day, side.quantities, side.amounts),
    lambda side: (side.securities, side.trade_day, sum(side.amounts) / max(1, sum(side.quantities))),
    lambda side: (side.amounts, side.quantities, side.securities),
)


@dataclass(frozen=True, slots=True)
class Pairing:
    """The breaks between two firms, by instruction."""

    pairs: Mapping[bytes, tuple[bytes, Sequence[str]]]
    """The other side, and the matching fields that differ."""
    rivals: Mapping[bytes, bytes]


_PAIRINGS: Final = Memo[Pairing]()


def pair_breaks(read: Reading, statement: Statement) -> Pairing:
    """Return the breaks between a side's sender and its counterparty, whoever may read them."""
    key = frozenset((statement.by, statement.counterparty)), read.block.rules_version
    return _PAIRINGS.get(read, key, lambda recorded: _pair_accounts(recorded, statement))


class Counterparts:
    """Finds the instruction that a side's status compares it with: the one of its break.

    Pairing reads all unmatched sides of two firms. If they have more than ``max_paired``, a side is compared with its
    nearest neighbour instead, provided that this is a near match.
    """

    def __init__(self, read: Reading, max_paired: int = MAX_PAIRED) -> None:
        self._read, self._max_paired = read, max_paired
        self._pairings: dict[frozenset[bytes], Pairing | None] = {}

    def find(self, identifier: bytes, row: InstructionRow, nearest: bytes = b"") -> bytes:
        """Return the counterparty's waiting instruction that nearly matches this one; empty if there is none.

        Without the ``nearest`` neighbour, there is none if the firms have too many sides to pair.
        """
        books, side = self._read.books, statement_of(self._read.books, identifier, row)
        if (pairing := self._pairing_of(side)) is None:
            if not nearest:
                return b""
            neighbour = statement_of(books, nearest, require_instruction(books, nearest))
            return b"" if distance(side, neighbour) is None else nearest
        other = pairing.pairs.get(identifier, (b"", ()))[0]
        return other if other and require_instruction(books, other).is_unmatched else b""

    def _pairing_of(self, side: Statement) -> Pairing | None:
        if (firms := frozenset((side.by, side.counterparty))) not in self._pairings:
            is_small = count_waiting(self._read.books, side, self._max_paired + 1) <= self._max_paired
            self._pairings[firms] = pair_breaks(self._read, side) if is_small else None
        return self._pairings[firms]


def _pair(
    left: Sequence[Side], right: Sequence[Side], strict: Set[bytes] = frozenset(), rounds: int = 6
) -> dict[bytes, Side]:
    """Return the other side of each instruction that has one. Those in ``strict`` take no other common reference."""
    candidates, sides = set[tuple[bytes, bytes]](), dict((*left, *right))
    for order in _ORDERS:
        ordered, seen = sorted((order(side), identifier) for identifier, side in right), Counter[Any]()
        for identifier, side in left:
            at = bisect_left(ordered, (key := order(side), b""))
            for middle in (at - seen[key], at + seen[key]):  # Equal trades spread over their counterparts.
                window = ordered[max(0, middle - _NEIGHBOURS) : max(0, middle + _NEIGHBOURS)]
                candidates.update((identifier, other) for _, other in window)
            seen[key] += 1
    ranked = sorted(
        (apart, abs(sum(sides[one].amounts) - sum(sides[other].amounts)), one, other)
        for one, other in candidates
        if strict.isdisjoint((one, other)) or sides[one].agrees(sides[other], "reference")
        if (apart := distance(sides[one], sides[other])) is not None
    )
    pairs: dict[bytes, Side] = {}
    for _, _, one, other in ranked:
        if one not in pairs and other not in pairs:
            pairs[one], pairs[other] = (other, sides[other]), (one, sides[one])
    if pairs and rounds > 1:  # The others now have new neighbours.
        left, right = ([side for side in each if side[0] not in pairs] for each in (left, right))
        pairs |= _pair(left, right, strict, rounds - 1)
    _split_chance_pairs(pairs, sides, [(apart, one, other) for apart, _, one, other in ranked])
    return pairs


def _split_chance_pairs(
    pairs: dict[bytes, Side], sides: dict[bytes, Statement], ranked: Sequence[tuple[int, bytes, bytes]]
) -> None:
    """Undo pairings that may be coincidences.

    Suppose that Alder's side A1 is paired with Birch's B1. If the unpaired B2 is as near to A1, and the unpaired A2 is
    as near to B1, there are probably two breaks. The pairs then become A1 with B2, and A2 with B1.
    """
    candidates: dict[bytes, list[tuple[int, bytes]]] = {}
    for apart, one, other in ranked:
        candidates.setdefault(one, []).append((apart, other))
        candidates.setdefault(other, []).append((apart, one))
    for apart, *ends in ranked:
        if ends[0] in pairs and pairs[ends[0]][0] == ends[1]:
            spare = [next((x for far, x in candidates[end] if far <= apart and x not in pairs), b"") for end in ends]
            for one, other in zip(ends, spare, strict=True) if all(spare) else ():
                pairs[one], pairs[other] = (other, sides[other]), (one, sides[one])


def _nearest_in_quantity(sides: Sequence[Side], rivals: Sequence[Side]) -> Iterator[tuple[bytes, bytes]]:
    """Yield each side with the rival that a clerk should compare first."""
    ordered = sorted((sum(side.quantities or side.amounts), key) for key, side in rivals)
    for key, side in sides:
        at = bisect_left(ordered, (quantity := sum(side.quantities or side.amounts), b""))
        yield key, min((abs(other - quantity), rival) for other, rival in ordered[max(0, at - 1) : at + 1])[1]


def _statement_of_trade(read: Reading, identifier: bytes, row: InstructionRow) -> Statement:
    books, by_firm = read.books, read.block.has(Gate.FIRMS_MATCH)
    return statement_of(books, identifier, with_firms(books, identifier, row) if by_firm else row)


def _pair_accounts(read: Reading, statement: Statement) -> Pairing:
    books, accounts = read.books, sorted((statement.by, statement.counterparty))
    left, right = (
        list(waiting_counterparts(books, replace(statement, by=by, counterparty=other)))
        for by, other in (accounts, accounts[::-1])
    )
    pairs, strict = {}, set[bytes]()
    if left and right:
        if read.block.has(Gate.FIRMS_MATCH):
            strict = {
                key for key, side in (*left, *right) if side.reference and require_instruction(books, key).is_side
            }
        pairs = _pair(left, right, strict)
    rivals: dict[bytes, bytes] = {}
    groups: dict[bytes, list[Side]] = {}
    for side in (*left, *right):
        groups.setdefault(rival_group(side[1]), []).append(side)
    for sides in groups.values():
        affirmed = affirmed_rivals(books, sides[0][1])
        if waiting := groups.get(rival_group(sides[0][1], reverse=True)):
            stated = dict((*sides, *waiting))
            for key, rival in _nearest_in_quantity(sides, [x for x in waiting if x[0] not in pairs] or waiting):
                # An instruction in a break is no rival of a side that is not even a near match.
                is_remote = key not in pairs and rival in pairs and distance(stated[key], stated[rival]) is None
                if not (is_remote and read.block.has(Gate.FIRMS_MATCH) and require_instruction(books, key).is_side):
                    rivals[key] = rival
                elif affirmed:
                    rivals[key] = next(iter(affirmed))
        elif affirmed:
            rivals |= dict.fromkeys(dict(sides), next(iter(affirmed)))
        for day in {row.trade_day for row in affirmed.values() if row}:
            if rest := [side for side in sides if side[0] not in pairs and side[1].trade_day == day]:
                rows = [(key, row) for key, row in affirmed.items() if row and row.trade_day == day]
                pairs |= _pair(rest, [(key, _statement_of_trade(read, key, row)) for key, row in rows])
    pairs |= _pair_relabelled(*([x for x in each if x[0] not in pairs] for each in (left, right)))
    pairs |= _pair_reversed(read, *([x for x in each if x[0] not in pairs] for each in (left, right)))
    differences = {key: (other, differing_fields(pairs[other][1], side)) for key, (other, side) in pairs.items()}
    return Pairing(differences, rivals)


def _pair_relabelled(left: Sequence[Side], right: Sequence[Side]) -> dict[bytes, Side]:
    """Pair the sides that have the same amounts, but disagree about which of them are the price.

    One mark changes several matching fields, so such sides are no near match.
    """

    def unlabelled(side: Statement) -> tuple[object, ...]:
        amounts = sorted([*side.amounts, *(charge.amount for charge in side.charges)])
        return side.securities, side.quantities, side.trade_day, side.settle_day, side.calendar, *amounts

    def with_reference(side: Statement) -> tuple[object, ...]:
        return side.reference, *unlabelled(side)

    pairs: dict[bytes, Side] = {}
    if not any(side.charges for _, side in (*left, *right)):
        return pairs
    for group_of in (with_reference, unlabelled):  # Equal references come first.
        waiting = dict[object, list[Side]]()
        for key, side in (each for each in left if each[0] not in pairs):
            waiting.setdefault(group_of(side), []).append((key, side))
        for key, side in (each for each in right if each[0] not in pairs):
            others = waiting.get(group_of(side))
            if others and others[-1][1].charges != side.charges and side.agrees(others[-1][1], "reference"):
                other = others.pop()
                pairs[key], pairs[other[0]] = other, (key, side)
    return pairs


def _pair_reversed(read: Reading, left: Sequence[Side], right: Sequence[Side]) -> dict[bytes, Side]:
    """Pair the sides that differ only in direction: both firms buy, or both sell.

    Sides without own references are left out, since released programs affirm a sale and its repurchase.
    """
    books, pairs, waiting = read.books, dict[bytes, Side](), dict[object, list[Side]]()
    shared = {FIGURES(side) for _, side in left} & {FIGURES(side) for _, side in right}
    for sides, ends in (left, attrgetter("giver", "taker")), (right, attrgetter("taker", "giver")):
        for key, side in sides:
            if FIGURES(side) not in shared or not (row := require_instruction(books, key)).own_reference:
                continue
            legs = sorted((ends(leg), leg.asset, leg.amount) for leg in legs_by_firm(row, legs_of(books, key)))
            others = waiting.setdefault((FIGURES(side), *legs), [])
            if sides is left:
                others.append((key, side))
            elif others and side.agrees(others[-1][1], "reference"):
                other = others.pop()
                pairs[key], pairs[other[0]] = other, (key, side)
    return pairs
