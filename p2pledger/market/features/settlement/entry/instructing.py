"""The rules that enter an instruction: *instruct* has its terms and first legs, and *add_legs* any further legs.

``legs.py`` goes on from the last leg.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import has_role, holder_of, same_party
from p2pledger.market.conditions.repeats import note_private_id, repeated_ids
from p2pledger.market.conditions.retired import require_in_window, require_not_retired
from p2pledger.market.features.settlement.entry.answering import require_joined, require_unanswered
from p2pledger.market.features.settlement.entry.dates import (
    first_settlement_day,
    may_be_late,
    require_before_cut_off,
    require_timely,
)
from p2pledger.market.features.settlement.entry.legs import Place, place_accepted, take_legs
from p2pledger.market.features.settlement.indexes import NewSide, side_subject
from p2pledger.market.features.settlement.lifecycle.expiry import with_expiry
from p2pledger.market.features.settlement.lifecycle.participants import with_participant
from p2pledger.market.features.settlement.matching.placing import place_instruction
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    MatchingUpgrade,
    Processing,
    TradeId,
    accounts_in,
    expiry_ms,
    require_instruction,
    require_open,
)
from p2pledger.market.features.settlement.search.repeats import require_equal_prices, require_no_repeat
from p2pledger.market.features.settlement.unusual import note_entry
from p2pledger.market.rule import BlockContext, Refused, require_account
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import AddLegs, Instruct, Origin, terms_digest
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role


class InstructRule:
    """Enters a settlement instruction, with all or the first of its legs.

    who may     anybody; with origin venue, only a party with that role, in securities admitted to it
    signed by   by
    needs       an unused salt; a counterparty other than ``by``; a settlement date that has not passed or, from rules
                version 5 on and between two parties, one of the last 20 business days; legs between existing accounts;
                a trade date after the record date of each security's last reorganisation, except for a late side;
                labels, if a charge might be the price; in a closed network, no fee of others beside a counterparty;
                with ``answers``, a side that matches that instruction at once, or is linked to it
    changes     a new instruction with its legs, participants and scheduled task. Once complete, it is accepted and
                matched with any equal waiting instruction of the counterparty. It is rejected if an account in its legs
                has defaulted in its market. A side or a venue's report may instead be linked to an existing trade,
                or conflict with it
    refuses     not_permitted, expelled, identifier_used, before_window, unknown_account, self_trade, unknown_calendar,
                bad_value_date, late, bad_legs, price_unclear, for each leg: zero_amount, self_trade, unknown_account,
                unknown_asset, venue_off, over_limit; for a side: retired, bad_netting, cycle_closed; for a fill:
                terms_differ; with ``answers``: unknown_instruction, instruction_closed, already_matched, not_matched,
                ambiguous_affirmation
    """

    def __init__(self, place: Place = place_accepted) -> None:
        self._place = place

    def must_sign(self, books: Books, operation: Instruct) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: Instruct, block: BlockContext) -> None:
        identifier = TradeId(operation.id)
        if operation.answers:
            block.effort.note(SlowPath.ANSWERING_SIDE)
        permissions.require(books, block, operation.by, operation.code)
        require_unexpelled(books, accounts_in(operation.legs))
        _require_unused_identifier(books, block, identifier, operation)
        side = _with_implied_counterparty(books, block, operation)
        if side.own_reference:
            require_no_repeat(books, block, side)
        row = validate_terms(books, block, side)

        note_private_id(books, block, operation)
        _mark_start_of_matching(books, block)
        row = begin_instruction(books, block, identifier, row)
        if side.answers:
            _take_answer(books, block, row, side)
        else:
            take_legs(books, block, identifier, row, side.legs, self._place, labels=side.labels)

        # A late side is allowed if it belongs to a trade, and only matching shows that.
        require_before_cut_off(books, block, identifier, side)
        require_timely(books, block, identifier, side)


def _take_answer(books: Books, block: BlockContext, row: InstructionRow, side: Instruct) -> None:
    """Take the legs of a side that answers an instruction, and join it with that one."""
    place = partial(place_instruction, answers=require_unanswered(books, side))
    take_legs(books, block, TradeId(side.id), row, side.legs, place, labels=side.labels)
    require_joined(books, side)


def _require_unused_identifier(books: Books, block: BlockContext, identifier: TradeId, operation: Instruct) -> None:
    """Refuse an instruction that has entered before, under this identifier or a private one, even if it has retired."""
    for earlier in identifier, *repeated_ids(books, block, operation):
        if (entered := books.row(InstructionRow, earlier)) is not None:
            require_equal_prices(books, block, operation, earlier, entered)
            raise Refused(Reason.IDENTIFIER_USED)
        require_not_retired(books, earlier)


def _mark_start_of_matching(books: Books, block: BlockContext) -> None:
    """With a network's first instruction, record that it has no older ones for ``rekeying.py`` to upgrade."""
    if not block.has(Gate.FIRMS_MATCH) or books.row(MatchingUpgrade, MatchingUpgrade.key()) is not None:
        return
    terms_height = 1 if block.has(Gate.PLACE_OF_TRADE) else 0  # All instructions, from block 1 on, are listed by terms.
    price_height = 1 if block.has(Gate.DEFINED_PRICE) else 0
    books.put(MatchingUpgrade, MatchingUpgrade.key(), MatchingUpgrade(0, 0, 0, terms_height, price_height))


def _with_implied_counterparty(books: Books, block: BlockContext, operation: Instruct) -> Instruct:
    """Fill in the counterparty of a side that names none, if exactly one other firm delivers in its legs.

    That firm would have to agree in any case.
    """
    if not block.has(Gate.FIRMS_MATCH):
        return operation
    if operation.counterparty or not operation.own_reference or operation.origin is not Origin.PARTY:
        return operation
    block.effort.note(SlowPath.IMPLIED_COUNTERPARTY)
    others = [leg.giver for leg in operation.legs if holder_of(books, leg.giver) != holder_of(books, operation.by)]
    if len(operation.legs) < operation.leg_count or len({holder_of(books, account) for account in others}) != 1:
        return operation
    return replace(operation, counterparty=others[0])


def validate_terms(books: Books, block: BlockContext, operation: Instruct) -> InstructionRow:
    """Check an instruction's parties and dates. Return its row, which has no legs or participants yet."""
    require_in_window(books, operation.settle_day if may_be_late(block, operation) else operation.trade_day)
    if operation.origin is Origin.VENUE and not has_role(books, operation.by, Role.VENUE):
        raise Refused(Reason.NOT_PERMITTED, "venues alone instruct as venues")
    if operation.counterparty:
        require_account(books, operation.counterparty)
        require_unexpelled(books, [operation.counterparty])
        if same_party(books, operation.by, operation.counterparty):
            raise Refused(Reason.SELF_TRADE)
    calendar = require_calendar(books, operation.calendar)
    note_entry(books, block, operation, calendar)
    day, moved = first_settlement_day(calendar, block, operation)
    return InstructionRow(
        operation.by,
        operation.origin,
        operation.counterparty,
        operation.reference,
        operation.trade_day,
        operation.settle_day,
        operation.calendar,
        operation.tolerance,
        operation.leg_count,
        legs_digest=terms_digest(operation.trade_day, operation.settle_day, operation.calendar),
        effective_day=day,
        settle_from_ms=calendar.opening_ms(day),
        expires_ms=expiry_ms(calendar, day),
        calendar_version=calendar.version,
        moved=moved,
        own_reference=operation.own_reference,
        venue=operation.venue,
        otc=operation.otc,
    )


def begin_instruction(books: Books, block: BlockContext, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Make a new instruction's two parties its participants, and schedule its expiry. Return its row, unwritten."""
    assert row.participants == row.legs_there == 0, "the row comes from validate_terms"
    if row.own_reference:  # A repeat in the same block must find it.
        books.put(NewSide, NewSide.key(side_subject(row), identifier), NewSide())
    row = with_participant(books, identifier, row, row.by, affirmed=True)
    if row.counterparty:
        row = with_participant(books, identifier, row, row.counterparty, affirmed=False)
    return with_expiry(books, block, identifier, row)


class AddLegsRule:
    """Adds the next legs to an incomplete instruction.

    who may     the instruction's sender
    signed by   by
    needs       an incomplete instruction; the number of its next leg; a settlement date that has not passed
    changes     the legs, the participants; with the last leg the instruction is entered, as under *instruct*
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, bad_legs, expelled,
                for each leg: zero_amount, self_trade, unknown_account, unknown_asset, venue_off; with the last one:
                price_unclear, bad_value_date, late, over_limit
    """

    def __init__(self, place: Place = place_accepted) -> None:
        self._place = place

    def must_sign(self, books: Books, operation: AddLegs) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: AddLegs, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        # Its record would read all earlier legs again at each step, and there may be thousands.
        row = require_instruction(books, operation.instruction)
        _validate_next_legs(books, operation, row)

        take_legs(books, block, TradeId(operation.instruction), row, operation.legs, self._place)


def _validate_next_legs(books: Books, operation: AddLegs, row: InstructionRow) -> None:
    if operation.by != row.by:
        raise Refused(Reason.NOT_A_PARTICIPANT)
    require_open(row)
    if row.processing is not Processing.PENDING or operation.first != row.legs_there:
        raise Refused(Reason.BAD_LEGS, f"the next leg is {row.legs_there}")
    require_unexpelled(books, accounts_in(operation.legs))
