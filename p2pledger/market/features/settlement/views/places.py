"""The place of trade of an instruction, and the venues that a side can name."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.conditions.venues import venues_of
from p2pledger.market.features.settlement.matching.decision import doubted_trade
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    Matched,
    Situation,
    principal_of,
    require_instruction,
)
from p2pledger.market.features.settlement.trade.record import record_of
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.features.settlement.views.sides import state_of
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.responses.matching import PlaceOfTrade, VenueName, VenueNames


def place_of_trade(read: Reading, fields: Fields) -> PlaceOfTrade:
    """Where an instruction's trade was made, and whether it waits for the venue's report or is in doubt."""
    identifier = fields.binary("instruction", 32)
    if (row := read.books.row(InstructionRow, identifier)) is None:
        raise NoView("unknown_instruction", f"there is no instruction {identifier.hex()}")
    if not concerns(read, identifier, row):
        raise read.scope.refusal(f"instruction {identifier.hex()[:8]}")
    trade = principal_of(read.books, identifier)[1] if row.matched is Matched.MATCHED else row
    venue = trade.place_of_trade or row.place_of_trade
    status, other = place_status(read.books, read.block, identifier, row)
    is_otc = not venue and trade.otc and (not trade.pair or require_instruction(read.books, trade.pair).otc)
    return PlaceOfTrade(venue, read.owner_or_digits(venue) if venue else "", is_otc, status, other)


def place_status(books: Books, block: BlockContext, identifier: bytes, row: InstructionRow) -> tuple[str, bytes]:
    """Return ``PlaceOfTrade.status`` and ``PlaceOfTrade.trade``."""
    state, trade = state_of(books, identifier, row)
    if state == "conflicting" and row.situation is Situation.IN_DOUBT:
        return "in_doubt", trade
    if state == "linked" and row.origin is Origin.VENUE:
        return "linked_to_pair", trade
    if state != "waiting" or not row.is_side:
        return "", b""
    if row.venue:
        return "awaits_report", b""
    # A side that came before the venue's report is marked only when a counterpart arrives.
    key = subject_of(books, identifier, row)
    equal = doubted_trade(books, block, record_of(books, identifier, row), key) if key else b""
    return "in_doubt" if equal else "", equal


def venue_names(read: Reading, fields: Fields) -> VenueNames:
    """The venues that are enabled for an asset, and so can report its trades. It needs rules version 9."""
    asset = fields.binary("asset", 16)
    if not read.block.has(Gate.PLACE_OF_TRADE):
        raise NoView("not_in_force", "a place of trade needs rules version 9")
    parties = ((venue, party_named(read.books, venue)) for venue, row in venues_of(read.books, asset) if row.on)
    return VenueNames(
        tuple(VenueName(venue, party.name, party.lei) for venue, party in parties if party and "venue" in party.roles)
    )
