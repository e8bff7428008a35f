"""Instructions that match after a reorganisation of their security.

An unmatched instruction keeps the units of its trade date, so it still equals its counterpart and its sender's booking.
Its trade goes through the missed reorganisations when it matches, as in the T2S corporate action standards.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.reorganisations import Change, timed_changes
from p2pledger.market.conditions.valuation import owed_for
from p2pledger.market.features.settlement.actions.transformation import obstacle, transform
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, TradeId, legs_of
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEG_WORK, LEGS_IN_BASE_COST
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

MAX_MISSED: Final = 4
"""The limit on the reorganisations that a trade goes through at its match."""


def may_match_late(block: BlockContext, row: InstructionRow) -> bool:
    return block.has(Gate.LATE_SIDES) and row.is_bilateral and row.leg_count <= LEGS_IN_BASE_COST


def keeps_its_units(block: BlockContext, row: InstructionRow) -> bool:
    """Return whether an instruction waits through a reorganisation: an unmatched side, or a report in doubt."""
    return row.is_unmatched and (may_match_late(block, row) or row.origin is Origin.VENUE)


def first_missed(
    books: Books, assets: Iterable[bytes], trade_day: int, after_ms: int = 0, done: Collection[bytes] = ()
) -> tuple[int, Change] | None:
    """Return the first reorganisation of these securities from a trade date on, with the end of its record date."""
    from_ms = max(after_ms, min(trade_day * DAY_MS, U64_MAX))
    first = None
    for asset in dict.fromkeys(assets):
        is_security = require_asset(books, asset).kind is AssetKind.SECURITY
        for record_ms, change in timed_changes(books, asset, from_ms) if is_security else ():
            is_missed = trade_day <= change.terms.record_day and change.id not in done
            if is_missed and not change.terms.is_ex_on(trade_day) and (first is None or record_ms < first[0]):
                first = record_ms, change
    return first


def require_present_units(books: Books, assets: Iterable[bytes], trade_day: int) -> None:
    """Refuse a trade from before a reorganisation, where nothing says whether its quantity is old or new."""
    if missed := first_missed(books, assets, trade_day):
        raise Refused(Reason.BAD_VALUE_DATE, f"traded before the {missed[1].title}")


def with_missed_transformations(
    books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow
) -> InstructionRow:
    """Transform a pair or report that is being matched by the reorganisations since its trade date. Return its row."""
    legs, after_ms, done = legs_of(books, identifier), 0, set[bytes]()
    while missed := first_missed(books, (leg.asset for leg in legs), row.trade_day, after_ms, done):
        record_ms, change = missed
        outturns = {at: _outturn(books, block, change, leg) for at, leg in enumerate(legs) if leg.asset == change.asset}
        problem = obstacle(books, identifier, row, outturns, is_firm=False)
        if problem or len(done) == MAX_MISSED:
            raise Refused(Reason.BAD_VALUE_DATE, f"{change.title}: {problem or 'too many reorganisations'}")
        row = transform(books, block, identifier, row, outturns, record_ms, change.title, {})
        legs, after_ms = legs_of(books, identifier), record_ms - 1  # Another security may have the same record date.
        done.add(change.id)
        block.effort.add(len(legs) * LEG_WORK)
    return row


def _outturn(books: Books, block: BlockContext, change: Change, leg: LegRow) -> dict[bytes, int]:
    if outturn := change.outturn(leg.amount):
        return outturn
    owed = owed_for(books, block, change, leg.amount, leg.taker)
    return {} if change.asset in owed else owed
