"""Trade breaks: shows how the unmatched instructions of two firms differ. ``break_pairing.py`` finds the pairs."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.indexes import open_instructions
from p2pledger.market.features.settlement.legs.charges import charges_of, principal_legs
from p2pledger.market.features.settlement.legs.fees import visible_legs
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.matching.comparing import must_state
from p2pledger.market.features.settlement.matching.linking import conflicting_trade
from p2pledger.market.features.settlement.matching.near_matches import MAX_COMPARED, affirmed_rivals, rival_group
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    LegRow,
    Matched,
    Processing,
    Situation,
    accounts_in,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.search.firms import firms_of
from p2pledger.market.features.settlement.search.match_index import waiting_counterparts
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import MATCHING_FIELDS
from p2pledger.market.features.settlement.trade.trade_keys import find_listing, key_of
from p2pledger.market.features.settlement.views.break_pairing import FIGURES, Counterparts, Pairing, pair_breaks
from p2pledger.market.features.settlement.views.deadlines import agreement_deadline_ms
from p2pledger.market.features.settlement.views.instruction_views import concerns, leg_lines
from p2pledger.market.features.settlement.views.selection import hindered_instructions
from p2pledger.market.features.settlement.views.sides import repeated_trade
from p2pledger.market.features.settlement.views.waits import wait_of
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import page_of
from p2pledger.market.reading.days import calendar_of
from p2pledger.market.rule import require_asset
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
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.schema.fields import Reference
from p2pledger.primitives.schema.schemas import ListOf
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text

INSTRUCTIONS: Final = ListOf("instructions", Reference("instruction"), 1, PAGE)


class Breaks:
    """The breaks of one state. Each pair of accounts is read once."""

    def __init__(self, read: Reading) -> None:
        self._read, self.counterparts = read, Counterparts(read)
        self._pairings: dict[frozenset[bytes], Pairing] = {}

    def rival(self, identifier: bytes, row: InstructionRow) -> bytes:
        """Return an instruction of the counterparty that may be the same trade; empty if it can safely affirm."""
        if not self._read.block.has(Gate.TRADES_SETTLE_ONCE):
            return b""
        if (line := self.line(identifier, row)) is None:
            pairing = self._pairings.get(frozenset(firms_of(row)))
            nearest = pairing.rivals.get(identifier, b"") if pairing else b""
            return repeated_trade(self._read.books, identifier, row) or nearest
        return line.theirs.id if line.is_duplicate or any(x.field != "reference" for x in line.differences) else b""

    def line(self, identifier: bytes, row: InstructionRow) -> TradeBreak | None:
        """Return the break of an instruction that the reader may see, as its sender sees it; None if it has none."""
        if row.processing is not Processing.ACCEPTED or row.matched is Matched.MATCHED or not row.counterparty:
            return None
        if row.conflict:
            return self._conflict(identifier, row)
        if (parties := frozenset(firms_of(row))) not in self._pairings:
            self._pairings[parties] = pair_breaks(self._read, statement_of(self._read.books, identifier, row))
        if identifier not in (pairs := self._pairings[parties].pairs):
            return None
        other, differing = pairs[identifier]
        other_row = require_instruction(self._read.books, other)
        is_duplicate = other_row.matched is Matched.MATCHED
        if not concerns(self._read, other, other_row) or (is_duplicate and not row.own_reference):
            return None
        if wait_of(self._read, identifier, row) or wait_of(self._read, other, other_row):
            return None
        sides = terms_of(self._read, identifier, row), terms_of(self._read, other, other_row)
        if {"cash", "amounts"}.issubset(differing) and len({self._text(side, "charges") for side in sides}) > 1:
            differing = (*differing, "charges")  # A payment that one side's price lacks may be among its charges.
        differences = tuple(
            Difference(x.name, x.reported_reason, *(self._text(side, x.name) for side in sides))
            for x in MATCHING_FIELDS
            if x.name in differing
        )
        return TradeBreak(*sides, differences, is_duplicate)

    def _conflict(self, identifier: bytes, row: InstructionRow) -> TradeBreak | None:
        """Return a side's break against the trade that its common reference names, without that trade's fees."""
        read, books = self._read, self._read.books
        other, key = conflicting_trade(books, identifier, row), key_of(books, identifier, row)
        trade = books.row(InstructionRow, other) if other else None
        if (
            key is None
            or trade is None
            or row.situation in (Situation.LINK_REFUSED, Situation.IN_DOUBT)
            or not concerns(read, other, trade)
        ):
            return None
        listing = find_listing(books, key, other)
        agreed = comparison_legs(books, trade, (listing and listing[1].legs) or legs_of(books, other))
        legs = leg_lines(read, [leg for leg in agreed if must_state(books, key, row.by, trade.place_of_trade, leg)])
        ours = terms_of(read, identifier, row)
        theirs = replace(terms_of(read, other, trade), reference=key.reference, legs=legs, leg_count=len(legs))
        differences = [
            Difference(field.name, field.iso_reason, self._text(ours, field.name), self._text(theirs, field.name))
            for field in MATCHING_FIELDS
            if field.name not in ("calendar", "accounts", "charges")
        ]
        differences = [each for each in differences if each.ours != each.theirs]
        if not differences and charges_of(legs_of(books, identifier)):
            paid = self._text(terms_of(read, other, trade), "charges")
            differences = [Difference("charges", "DMON", self._text(ours, "charges"), paid)]
            differences = [each for each in differences if each.ours != each.theirs]
        if not differences:  # A sub-account goes by its broker's name.
            accounts = (_own_accounts_text(books, row.by, terms) for terms in (ours, theirs))
            differences = [Difference("accounts", "SAFE", *accounts)]
        return TradeBreak(ours, theirs, tuple(differences), False)

    def _text(self, terms: InstructionTerms, field: str) -> str:
        if field in ("trade_day", "settle_day"):
            return day_text(getattr(terms, field))
        if field in ("reference", "calendar"):
            return getattr(terms, field) or "none"
        books, name = self._read.books, self._read.owner_text
        legs = [LegRow(leg.giver, leg.taker, leg.asset, leg.amount) for leg in terms.legs]
        if self._read.block.has(Gate.LABELLED_CHARGES):
            labelled = comparison_legs(books, require_instruction(books, terms.id), legs_of(books, terms.id))
            legs = [charge if (charge := replace(leg, is_charge=True)) in labelled else leg for leg in legs]
        if field == "accounts":  # A sub-account goes by its broker's name.
            return "; ".join(f"{x.giver.hex()[:16]} to {x.taker.hex()[:16]}" for x in principal_legs(legs))
        if field == "charges":
            texts = (f"{self._amount(x)} from {name(x.giver)} to {name(x.taker)}" for x in charges_of(legs))
            return "; ".join(texts) or "none"
        kind = AssetKind.SECURITY if field in ("securities", "quantities") else AssetKind.MONEY
        legs = [leg for leg in principal_legs(legs) if require_asset(books, leg.asset).kind is kind]
        legs.sort(key=lambda leg: (leg.giver, leg.taker, leg.asset, leg.amount))
        if field in ("quantities", "amounts"):
            return "; ".join(map(self._amount, legs)) or "none"
        return "; ".join(f"{asset_text(x.asset)} from {name(x.giver)} to {name(x.taker)}" for x in legs) or "none"

    def _amount(self, leg: LegRow) -> str:
        return amount_text(leg.amount, self._read.decimals(leg.asset))


def is_second_side(
    read: Reading, counterparts: Counterparts, identifier: bytes, row: InstructionRow, accounts: Collection[bytes]
) -> bool:
    """Return whether a list of these accounts' trades, or of all, shows this instruction's break by its other side."""
    if not row.is_unmatched or not row.counterparty or row.conflict:
        return False
    if not (other := counterparts.find(identifier, row)):
        return False
    other_row = require_instruction(read.books, other)
    if not concerns(read, other, other_row) or wait_of(read, identifier, row) or wait_of(read, other, other_row):
        return False

    def rank(key: bytes, side: InstructionRow) -> tuple[bool, bool, bytes]:
        named = side.counterparty, *accounts_in(legs_of(read.books, key))
        return side.by in accounts, any(each in accounts for each in named), key

    return rank(other, other_row) > rank(identifier, row)


def _own_accounts_text(books: Books, sender: bytes, terms: InstructionTerms) -> str:
    accounts = sorted({account for leg in terms.legs for account in (leg.giver, leg.taker)})
    return ", ".join(each.hex()[:16] for each in accounts if holder_of(books, each) == holder_of(books, sender))


def terms_of(read: Reading, identifier: bytes, row: InstructionRow) -> InstructionTerms:
    legs = visible_legs(read.scope, read.books, identifier, row)
    return InstructionTerms(
        *(identifier, row.by, row.counterparty, row.own_reference, row.reference),
        *(row.trade_day, row.settle_day, row.calendar, row.leg_count),
        leg_lines(read, legs),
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

    def is_unmatched(row: InstructionRow) -> bool:
        return row.matched is not Matched.MATCHED

    def lines() -> Iterator[TradeBreak]:
        rows = (
            hindered_instructions(read, accounts, after, is_unmatched) if read.has_indexes else open_instructions(read)
        )
        for key, row in rows:
            if key > after and row.by in accounts and (line := breaks.line(key, row)):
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
                group, figures = rival_group(stated), FIGURES(stated)
                keys = group, figures, (group, figures), (group, stated.reference, stated.trade_day)
                own |= dict.fromkeys(keys if at < MAX_COMPARED else ("more",), other)
        group, figures = rival_group(side, reverse=True), FIGURES(side)
        is_named = side.reference and (group, side.reference, side.trade_day) in own
        if (is_named or (group, figures) in own) and read.block.has(Gate.TRADES_SETTLE_ONCE):
            continue  # The ledger pairs them, replaces the rival, or refuses.
        rival = (
            own.get(group) or (row.own_reference and own.get(figures)) or next(iter(affirmed_rivals(books, side)), b"")
        )
        if rival or "more" in own:
            what = rival_warning(read, f"instruction {row.name or key.hex()[:8]}", rival)
            lines.append(TaskLine("compare", key, row.counterparty, agreement_deadline_ms(books, row), what))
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
