"""The tasks about drafts that book a deal, and about sides that such a deal has left unmatched."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache, partial
from itertools import islice

from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.bookings.deals import Deal, deals_in
from p2pledger.market.features.bookings.rivals import MAX_SCANNED, Rivals
from p2pledger.market.features.bookings.rules import is_in_force, require_executable
from p2pledger.market.features.bookings.views import BOOKINGS_BY_FIRM
from p2pledger.market.features.drafts.rules import DraftRow
from p2pledger.market.features.drafts.views import draft_tasks
from p2pledger.market.features.settlement.matching.near_matches import differing_fields, distance
from p2pledger.market.features.settlement.search.match_index import similar_counterparts
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.terms import units_text
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Affirm, Instruct
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.dates import day_text


def signing_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield the tasks of drafts, each with the terms of its first trade and its first warning."""
    if not read.block.has(Gate.DEALS_BOOKED_ONCE):
        yield from draft_tasks(read, accounts)
        return
    rivals_of = cache(partial(Rivals, read))
    for task in draft_tasks(read, accounts):
        row = read.books.row(DraftRow, DraftRow.key(task.reference))
        assert row is not None
        operations = list(map(decode_operation, row.operations))
        deals = list(deals_in(read.books, operations, read.block.rules_version))
        terms = next((f" ({_describe(read, each.trade)})" for each in deals if each.trade), "")
        if obstacle := _obstacle(read, row, deals):
            poster = read.called(row.by)
            sentence = f"a draft of {poster}{terms} cannot be signed, because {obstacle}"
            yield replace(
                task, what="wait", sentence=f"{sentence}. Ask {poster} to import its file again, or decline it"
            )
            continue
        warnings = rivals_of(holder_of(read.books, task.account)).of_draft(operations)
        warning = next((f". {each.sentence}" for each in warnings if each.sentence), "")
        separate = {each.instruction for each in operations if isinstance(each, Affirm) and each.separate}
        if any(each.id not in separate and _has_near_side(read, each) for each in deals):
            sentence = f"a draft of {read.called(row.by)}{terms} cannot be signed while a side with similar terms waits"
            yield replace(task, what="wait", sentence=sentence + (warning or ". Enter your own side, or decline it"))
            continue
        yield replace(task, sentence=task.sentence + terms + warning)


def unlinked_side_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield a notice for each signed trade that a waiting side of these accounts may repeat."""
    rivals_of = cache(partial(Rivals, read))
    for _, row in islice(read.indexed(BOOKINGS_BY_FIRM, accounts), MAX_SCANNED):
        if row.other in accounts and not row.draft:
            rivals = rivals_of(row.other)
            if rivals.side(row.firm, row.subject) and is_in_force(read.books, row):
                yield TaskLine("wait", row.deal, row.other, 0, rivals.of_booking(row))


def _obstacle(read: Reading, row: DraftRow, deals: Sequence[Deal]) -> str:
    try:
        for deal in deals:
            if other := deal.other_firm(row.party):
                require_executable(read.books, read.block, deal, row.party, other)
    except Refused as refused:
        return refused.rule
    return ""


def _has_near_side(read: Reading, deal: Deal) -> bool:
    """Return whether the affirmation of a drafted trade would be refused as ambiguous (``near_matches.py``)."""
    if not (deal.trade and deal.statement) or deal.trade.tolerance or len(deal.trade.legs) < deal.trade.leg_count:
        return False
    drafted = replace(deal.statement, reference=deal.trade.reference)
    near = [side for _, side in similar_counterparts(read.books, drafted) if distance(drafted, side) is not None]
    has_same = any(side.reference and side.reference == drafted.reference for side in near)
    has_equal = any(set(differing_fields(drafted, side)) <= {"reference"} for side in near)
    return bool(near) and not (has_same or has_equal)


def _describe(read: Reading, trade: Instruct) -> str:
    legs = ", ".join(f"{units_text(read, leg.amount, leg.asset)} to {read.called(leg.taker)}" for leg in trade.legs)
    name = trade.reference or trade.id.hex()[:8]
    return f"trade {name} of {day_text(trade.trade_day)}, due {day_text(trade.settle_day)}: {legs}"
