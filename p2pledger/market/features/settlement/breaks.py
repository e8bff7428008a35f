"""Trade breaks: pairs the unmatched instructions of two firms that nearly match, and shows how they differ.

Each instruction is in at most one break, and both parties see the same pairs. The most alike are paired first. To keep
the work linear, an instruction is compared only with its neighbours in a few sort orders.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Sequence, Set
from itertools import islice
from operator import attrgetter
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import require_asset
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.agreement import statement_of
from p2pledger.market.features.settlement.fees import visible_legs
from p2pledger.market.features.settlement.firms import firms_of, legs_by_firm, with_firms
from p2pledger.market.features.settlement.indexes import queued_instructions
from p2pledger.market.features.settlement.linking import conflicting_trade, is_between_firms
from p2pledger.market.features.settlement.match_index import waiting_counterparts
from p2pledger.market.features.settlement.matching import MATCHING_FIELDS, Statement
from p2pledger.market.features.settlement.near_matches import MAX_COMPARED, Side, affirmed_rivals, distance, rival_group
from p2pledger.market.features.settlement.rows import (
    LINK_REFUSED,
    InstructionRow,
    LegRow,
    Matched,
    Processing,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.side_views import repeated_trade
from p2pledger.market.features.settlement.trade_keys import find_listing, key_of
from p2pledger.market.features.settlement.views import concerns
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import page_of
from p2pledger.market.reading.days import calendar_of
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.matching import (
    DefaultCalendar,
    Difference,
    InstructionTerms,
    Rivals,
    TradeBreak,
    TradeBreaks,
)
from p2pledger.primitives.responses.views import LegLine, TaskLine
from p2pledger.primitives.schema.forms import ListOf, Reference
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text

INSTRUCTIONS: Final = ListOf("instructions", Reference("instruction"), 1, PAGE)
_NEIGHBOURS: Final = 2
_FIGURES: Final = attrgetter("quantities", "amounts", "trade_day", "settle_day", "calendar")
_ORDERS: Final[tuple[Callable[[Statement], Any], ...]] = (
    lambda side: (side.reference, side.securities, side.trade_day),
    lambda side: (side.securities, side.trade_day, side.quantities, side.amounts),
    lambda side: (side.securities, side.trade_day, sum(side.amounts) / max(1, sum(side.quantities))),
    lambda side: (side.amounts, side.quantities, side.securities),
)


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
    """Split each pair whose sides both have an unpaired candidate that is as near. Such a pair hides two breaks."""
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


class Breaks:
    """The breaks of one state. Each pair of accounts is read once."""

    def __init__(self, read: Reading) -> None:
        self._read = read
        self._pairs: dict[object, dict[bytes, Side]] = {}
        self._rivals: dict[bytes, bytes] = {}

    def rival(self, identifier: bytes, row: InstructionRow) -> bytes:
        """Return an instruction of the counterparty that may be the same trade; empty if it can safely affirm."""
        if not self._read.place.has(Gate.TRADES_SETTLE_ONCE):
            return b""
        if (line := self.line(identifier, row)) is None:
            return repeated_trade(self._read.books, identifier, row) or self._rivals.get(identifier, b"")
        return line.theirs.id if line.is_duplicate or any(x.field != "reference" for x in line.differences) else b""

    def line(self, identifier: bytes, row: InstructionRow) -> TradeBreak | None:
        """Return the break of an instruction that the reader may see, as its sender sees it; None if it has none."""
        if row.processing is not Processing.ACCEPTED or row.matched is Matched.MATCHED or not row.counterparty:
            return None
        if row.conflict:
            return self._conflict(identifier, row)
        if (parties := frozenset(firms_of(row))) not in self._pairs:
            self._pairs[parties] = self._pair_accounts(statement_of(self._read.books, identifier, row))
        if identifier not in (pairs := self._pairs[parties]):
            return None
        other, stated = pairs[identifier]
        other_row = require_instruction(self._read.books, other)
        is_duplicate = other_row.matched is Matched.MATCHED
        if not concerns(self._read, other, other_row) or (is_duplicate and not row.own_reference):
            return None
        sides = terms_of(self._read, identifier, row), terms_of(self._read, other, other_row)
        differences = tuple(
            Difference(x.name, x.iso_reason.replace("NMAT", "IIND"), *(self._text(side, x.name) for side in sides))
            for x in MATCHING_FIELDS
            if not pairs[other][1].agrees(stated, x.name)
        )
        return TradeBreak(*sides, differences, is_duplicate)

    def _conflict(self, identifier: bytes, row: InstructionRow) -> TradeBreak | None:
        """Return a side's break against the trade that its common reference names, without that trade's fees."""
        read, books = self._read, self._read.books
        other, key = conflicting_trade(books, identifier, row), key_of(books, identifier, row)
        trade = books.row(InstructionRow, other) if other else None
        if key is None or trade is None or row.rule == LINK_REFUSED or not concerns(read, other, trade):
            return None
        listing = find_listing(books, key, other)
        agreed = (listing and listing[1].legs) or legs_of(books, other)
        legs = _leg_lines(read, [leg for leg in agreed if is_between_firms(books, key, leg)])
        ours = terms_of(read, identifier, row)
        theirs = replace(terms_of(read, other, trade), reference=key.reference, legs=legs, leg_count=len(legs))
        differences = [
            Difference(field.name, field.iso_reason, self._text(ours, field.name), self._text(theirs, field.name))
            for field in MATCHING_FIELDS
            if field.name != "calendar"
        ]
        differences = [each for each in differences if each.ours != each.theirs]
        if not differences:  # A sub-account goes by its broker's name.
            accounts = (_own_accounts_text(books, row.by, terms) for terms in (ours, theirs))
            differences = [Difference("accounts", "SAFE", *accounts)]
        return TradeBreak(ours, theirs, tuple(differences), False)

    def _statement_of_trade(self, identifier: bytes, row: InstructionRow) -> Statement:
        books, by_firm = self._read.books, self._read.place.has(Gate.FIRMS_MATCH)
        return statement_of(books, identifier, with_firms(books, identifier, row) if by_firm else row)

    def _pair_accounts(self, statement: Statement) -> dict[bytes, Side]:
        books, accounts = self._read.books, sorted((statement.by, statement.counterparty))
        left, right = (
            list(waiting_counterparts(books, replace(statement, by=by, counterparty=other)))
            for by, other in (accounts, accounts[::-1])
        )
        pairs, strict = {}, set[bytes]()
        if left and right:
            if self._read.place.has(Gate.FIRMS_MATCH):
                strict = {
                    key for key, side in (*left, *right) if side.reference and require_instruction(books, key).is_side
                }
            pairs = _pair(left, right, strict)
        groups: dict[bytes, list[Side]] = {}
        for side in (*left, *right):
            groups.setdefault(rival_group(side[1]), []).append(side)
        for sides in groups.values():
            affirmed = affirmed_rivals(books, sides[0][1])
            if waiting := groups.get(rival_group(sides[0][1], reverse=True)):
                self._rivals |= _nearest_in_quantity(sides, [x for x in waiting if x[0] not in pairs] or waiting)
            elif affirmed:
                self._rivals |= dict.fromkeys(dict(sides), next(iter(affirmed)))
            for day in {row.trade_day for row in affirmed.values() if row}:
                if rest := [side for side in sides if side[0] not in pairs and side[1].trade_day == day]:
                    rows = [(key, row) for key, row in affirmed.items() if row and row.trade_day == day]
                    pairs |= _pair(rest, [(key, self._statement_of_trade(key, row)) for key, row in rows])
        return pairs | self._pair_reversed(*([x for x in each if x[0] not in pairs] for each in (left, right)))

    def _pair_reversed(self, left: Sequence[Side], right: Sequence[Side]) -> dict[bytes, Side]:
        """Pair the sides that differ only in direction: both firms buy, or both sell.

        Sides without own references are left out, since released programs affirm a sale and its repurchase.
        """
        books, pairs, waiting = self._read.books, dict[bytes, Side](), dict[object, list[Side]]()
        shared = {_FIGURES(side) for _, side in left} & {_FIGURES(side) for _, side in right}
        for sides, ends in (left, attrgetter("giver", "taker")), (right, attrgetter("taker", "giver")):
            for key, side in sides:
                if _FIGURES(side) not in shared or not (row := require_instruction(books, key)).own_reference:
                    continue
                legs = sorted((ends(leg), leg.asset, leg.amount) for leg in legs_by_firm(row, legs_of(books, key)))
                others = waiting.setdefault((_FIGURES(side), *legs), [])
                if sides is left:
                    others.append((key, side))
                elif others and side.agrees(others[-1][1], "reference"):
                    other = others.pop()
                    pairs[key], pairs[other[0]] = other, (key, side)
        return pairs

    def _text(self, terms: InstructionTerms, field: str) -> str:
        if field in ("trade_day", "settle_day"):
            return day_text(getattr(terms, field))
        if field in ("reference", "calendar"):
            return getattr(terms, field) or "none"
        kind = AssetKind.SECURITY if field in ("securities", "quantities") else AssetKind.MONEY
        legs = [leg for leg in terms.legs if require_asset(self._read.books, leg.asset).kind is kind]
        legs.sort(key=lambda leg: (leg.giver, leg.taker, leg.asset, leg.amount))
        if field in ("quantities", "amounts"):
            return "; ".join(amount_text(leg.amount, leg.decimals) for leg in legs) or "none"
        name = self._read.called
        return "; ".join(f"{asset_text(x.asset)} from {name(x.giver)} to {name(x.taker)}" for x in legs) or "none"


def _own_accounts_text(books: Books, sender: bytes, terms: InstructionTerms) -> str:
    accounts = sorted({account for leg in terms.legs for account in (leg.giver, leg.taker)})
    return ", ".join(each.hex()[:16] for each in accounts if holder_of(books, each) == holder_of(books, sender))


def _leg_lines(read: Reading, legs: Sequence[LegRow]) -> tuple[LegLine, ...]:
    return tuple(LegLine(leg.giver, leg.taker, leg.asset, read.decimals(leg.asset), leg.amount) for leg in legs)


def terms_of(read: Reading, identifier: bytes, row: InstructionRow) -> InstructionTerms:
    legs = visible_legs(read.scope, read.books, identifier, row)
    return InstructionTerms(
        *(identifier, row.by, row.counterparty, row.own_reference, row.reference),
        *(row.trade_day, row.settle_day, row.calendar, row.leg_count),
        _leg_lines(read, legs),
        row.former_digests if read.scope.may_read(row.by) else b"",  # A digest would betray hidden fees.
    )


def instruction_terms(read: Reading, fields: Fields) -> InstructionTerms:
    """The terms of one instruction, with its sender's own reference."""
    identifier = fields.binary("instruction", 32)
    if (row := read.books.row(InstructionRow, identifier)) is None:
        raise NoView("unknown_instruction", f"there is no instruction {identifier.hex()}")
    if not concerns(read, identifier, row):
        raise read.scope.refusal(f"instruction {identifier.hex()[:8]}")
    return terms_of(read, identifier, row)


def trade_breaks(read: Reading, fields: Fields) -> TradeBreaks:
    """A party's unmatched instructions that nearly match one of the counterparty, with both sides' values."""
    party, after = fields.binary("party", 32), optional(fields, "after")
    accounts, breaks = read.with_managed(read.accounts_for("the trades of", party)), Breaks(read)

    def lines() -> Iterator[TradeBreak]:
        for key in sorted(item.reference for item in queued_instructions(read, accounts) if item.reference > after):
            row = read.books.row(InstructionRow, key)
            if row is not None and row.by in accounts and (line := breaks.line(key, row)):
                yield line

    return TradeBreaks(*page_of(lines(), lambda line: line.ours.id, after))


def rivals(read: Reading, fields: Fields) -> Rivals:
    """The instructions among these that their counterparties may have instructed too. It pairs no breaks, for speed."""
    books, lines, waiting = read.books, [], dict[bytes, dict[object, bytes]]()
    for key in INSTRUCTIONS.read(fields):
        row = books.row(InstructionRow, key)
        if not row or row.processing is not Processing.ACCEPTED or row.matched is Matched.MATCHED:
            continue
        if not row.counterparty or not read.scope.may_read(row.counterparty):
            continue
        side = statement_of(books, key, row)
        if (own := waiting.get(side.by + side.counterparty)) is None:
            own = waiting[side.by + side.counterparty] = {}
            for at, (other, stated) in enumerate(islice(waiting_counterparts(books, side), MAX_COMPARED + 1)):
                group, figures = rival_group(stated), _FIGURES(stated)
                own |= dict.fromkeys((group, figures, (group, figures)) if at < MAX_COMPARED else ("more",), other)
        group, figures = rival_group(side, reverse=True), _FIGURES(side)
        if (group, figures) in own and read.place.has(Gate.TRADES_SETTLE_ONCE):  # The ledger pairs them, or refuses.
            continue
        rival = (
            own.get(group) or (row.own_reference and own.get(figures)) or next(iter(affirmed_rivals(books, side)), b"")
        )
        if rival or "more" in own:
            what = rival_warning(read, f"instruction {row.name or key.hex()[:8]}", rival)
            lines.append(TaskLine("compare", key, row.counterparty, row.expires_ms, what))
    return Rivals(tuple(lines))


def rival_name(read: Reading, rival: bytes) -> str:
    own = read.books.row(InstructionRow, rival) if rival else None
    if own and (own.pair or own.origin is Origin.VENUE):
        return f"your matched {own.reference or rival.hex()[:8]}"
    name = (own and (own.own_reference or own.reference)) or rival.hex()[:8]
    return f"your {name}" if name else "one of your many unmatched ones"


def rival_warning(read: Reading, about: str, rival: bytes) -> str:
    return f"{about} may be the same trade as {rival_name(read, rival)}; if so, affirming it settles the trade twice"


def default_calendar(read: Reading, fields: Fields) -> DefaultCalendar:
    """The calendar that every interface gives a side in this security, unless it names one."""
    row = read.books.asset(asset := fields.binary("asset", 16))
    return DefaultCalendar(calendar_of(read.version, asset[12:]).name, bool(row and row.kind is AssetKind.SECURITY))
