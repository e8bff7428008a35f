"""The rule that restates an unmatched instruction."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import require_unexpelled
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.entry.dates import require_before_cut_off, require_timely
from p2pledger.market.features.settlement.entry.instructing import begin_instruction, validate_terms
from p2pledger.market.features.settlement.entry.legs import Place, place_accepted, take_legs
from p2pledger.market.features.settlement.legs.labels import (
    comparison_legs,
    has_agents_price,
    has_charge_between_traders,
    labels_of,
    needed_labels,
    with_labels,
)
from p2pledger.market.features.settlement.lifecycle.ending import close
from p2pledger.market.features.settlement.lifecycle.holds import holders_of_firm, take_back_holds
from p2pledger.market.features.settlement.lifecycle.participants import with_participant
from p2pledger.market.features.settlement.lifecycle.rejections import can_be_resent, end_rejection
from p2pledger.market.features.settlement.rows import (
    NEVER,
    AffirmationRow,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    TradeId,
    accounts_in,
    affirmation_key,
    leg_key,
    participants_of,
    require_instruction,
    require_open,
)
from p2pledger.market.features.settlement.trade.record import TradeRecord, record_of
from p2pledger.market.features.settlement.trade.trade_keys import unlist
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import (
    MAX_CORRECTED_LEGS,
    CorrectInstruction,
    Instruct,
    Leg,
    LegLabel,
    Origin,
)
from p2pledger.primitives.reasons import Reason

_NAMING: Final = attrgetter("reference", "venue", "otc")


class CorrectInstructionRule:
    """Restates an unmatched or rejected instruction, and matches it again.

    who may     the instruction's sender, if it may instruct
    signed by   by
    needs       an accepted, unmatched instruction of at most 16 legs that no corporate action has transformed, or from
                rules version 8 on a rejected side; terms that *instruct* would accept; the same legs and labels if
                a paying agent has a price leg, or if a leg between the traders is to be a charge
    changes     the counterparty, common reference, dates, calendar, legs, labels and place of trade. The identifier,
                the own reference and the two parties' holds stay; other deliverers must affirm again. The time of
                entry stays if the other firm, the dates, the legs and their labels do
    refuses     not_permitted, unknown_instruction, retired, not_a_participant, instruction_closed, already_matched,
                bad_legs, price_unclear, expelled, before_window, unknown_calendar, bad_value_date, late, for each leg:
                zero_amount, self_trade, unknown_account, unknown_asset, over_limit; for a side: bad_netting,
                cycle_closed, irrevocable
    """

    def __init__(self, place: Place = place_accepted) -> None:
        self._place = place

    def must_sign(self, books: Books, operation: CorrectInstruction) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CorrectInstruction, block: BlockContext) -> None:
        for code in (operation.code, Instruct.code):
            permissions.require(books, block, operation.by, code)
        old = _load_correctable(books, operation)
        require_unexpelled(books, accounts_in(operation.legs))

        restated = _restate(operation, old.row)
        holders = _holders_after_correction(books, block, old, operation)
        has_same_terms = block.has(Gate.PLACE_OF_TRADE) and _has_same_terms(books, old.row, restated)
        if block.has(Gate.DEFINED_PRICE):
            restated, has_same_labels = _with_kept_labels(books, old, restated)
            has_same_terms &= has_same_labels
        is_changed = not has_same_terms or _NAMING(restated) != _NAMING(old.row)
        was_timely = block.has(Gate.FIRMS_MATCH) and _keeps_trade(old, operation)

        # From here on it is entered like a new instruction, whose checks must not find the old one.
        _remove(books, block, old)
        row = begin_instruction(books, block, old.id, validate_terms(books, block, restated))
        row = _with_holds(books, old.id, row, holders)
        row = replace(
            row,
            entry=old.row.entry if has_same_terms else NEVER,
            former_digests=old.row.former_digests or old.row.legs_digest,
            first_trade_day=old.row.first_trade_day or old.row.trade_day,
        )
        take_legs(books, block, old.id, row, operation.legs, self._place, labels=restated.labels, is_changed=is_changed)
        require_before_cut_off(books, block, old.id, restated)
        if not was_timely:
            require_timely(books, block, old.id, restated)


def _load_correctable(books: Books, operation: CorrectInstruction) -> TradeRecord:
    """Return the named instruction. Refuse unless it is the sender's own, small, and unmatched or rejected."""
    old = require_instruction(books, operation.instruction)
    if operation.by != old.by:
        raise Refused(Reason.NOT_A_PARTICIPANT, "only its sender corrects an instruction")
    if old.origin is Origin.VENUE and old.is_unmatched:
        raise Refused(Reason.BAD_LEGS, "a venue cancels its report, and sends another")
    if not can_be_resent(books, operation.instruction, old):
        require_open(old)
    if old.matched is Matched.MATCHED:
        raise Refused(Reason.ALREADY_MATCHED)
    if old.processing is Processing.PENDING or old.leg_count > MAX_CORRECTED_LEGS or old.transformed_ms:
        raise Refused(Reason.BAD_LEGS, "it is incomplete, too large or transformed: cancel it")
    return record_of(books, TradeId(operation.instruction), old)


def _restate(operation: CorrectInstruction, old: InstructionRow) -> Instruct:
    """Return the corrected instruction. It keeps its counterparty and its place of trade unless new ones are named."""
    place = operation if operation.venue or operation.otc else old
    return Instruct(
        by=old.by,
        salt=bytes(16),
        origin=old.origin,
        counterparty=operation.counterparty or old.counterparty,
        reference=operation.reference,
        trade_day=operation.trade_day,
        settle_day=operation.settle_day,
        calendar=operation.calendar,
        tolerance=old.tolerance,
        leg_count=len(operation.legs),
        legs=operation.legs,
        own_reference=old.own_reference,
        venue=place.venue,
        otc=place.otc,
        labels=operation.labels,
    )


def _with_kept_labels(books: Books, old: TradeRecord, restated: Instruct) -> tuple[Instruct, bool]:
    """Return a correction with the labels that it keeps, and whether it repeats the old legs and labels.

    The digest that others affirm omits the labels. So refuse a correction that could make a charge of a price which
    they have read, also in two steps.
    """
    legs = comparison_legs(books, old.row, old.legs)
    has_same_legs = restated.legs == tuple([Leg(leg.giver, leg.taker, leg.asset, leg.amount) for leg in legs])
    if has_same_legs and restated.labels in ((), labels_of(books, legs)):
        return replace(restated, labels=needed_labels(books, legs)), True
    require_changeable_legs(books, legs, restated.legs, restated.labels)
    return restated, False


def require_changeable_legs(
    books: Books, present: Sequence[LegRow], legs: Sequence[Leg], labels: Sequence[LegLabel]
) -> None:
    """Refuse with ``bad_legs`` unless a correction may replace the labelled legs ``present`` by these."""
    if has_agents_price(books, present):
        raise Refused(Reason.BAD_LEGS, "it has a paying agent: to change its legs, cancel it")
    if not labels and has_charge_between_traders(books, present):  # Unmarked, that charge would become price.
        raise Refused(Reason.BAD_LEGS, "it has a charge between the traders: mark it as price, or cancel")
    if _marks_charge_between_traders(books, legs, labels):
        raise Refused(Reason.BAD_LEGS, "a correction adds no charge between the traders: cancel it")


def _marks_charge_between_traders(books: Books, stated: Sequence[Leg], labels: Sequence[LegLabel]) -> bool:
    legs = [LegRow(leg.giver, leg.taker, leg.asset, leg.amount) for leg in stated]
    is_valid = len(labels) == len(legs) and all(books.asset(leg.asset) for leg in legs)
    return is_valid and has_charge_between_traders(books, with_labels(legs, labels))


def _remove(books: Books, block: BlockContext, old: TradeRecord) -> None:
    """Take an instruction out of all indexes, and delete its participants and legs."""
    if block.has(Gate.FIRMS_MATCH):
        end_rejection(books, old.id, old.row)
        unlist(books, old.id, old.row)
        take_back_holds(books, block, old.id, old.row.conflict)
    close(books, old.id, old.row, Processing.CANCELLED, IsoReason.CANI)
    for account, _ in list(participants_of(books, old.id)):
        books.put(AffirmationRow, affirmation_key(old.id, account), None)
    for index in range(old.row.leg_count):
        books.put(LegRow, leg_key(old.id, index), None)


def _with_holds(books: Books, identifier: TradeId, row: InstructionRow, holders: Sequence[bytes]) -> InstructionRow:
    """Put a restated instruction on hold for these accounts again. Return its row, unwritten."""
    for account in holders:
        row = with_participant(books, identifier, row, account, affirmed=False)
        affirmation = AffirmationRow(affirmed=account == row.by, held=True)
        books.put(AffirmationRow, affirmation_key(identifier, account), affirmation)
    return replace(row, holds=len(holders))


def _has_same_terms(books: Books, old: InstructionRow, restated: Instruct) -> bool:
    """Return whether a correction keeps the other firm, the dates and the legs, and so the time of entry."""
    has_same_firm = holder_of(books, restated.counterparty or old.by) == holder_of(books, old.counterparty or old.by)
    return has_same_firm and restated.digest in (old.legs_digest, old.stated_digest)


def _keeps_trade(old: TradeRecord, operation: CorrectInstruction) -> bool:
    """Return whether a waiting instruction keeps its counterparty, common reference, trade date and assets."""
    row = old.row
    if not row.is_unmatched or row.conflict:
        return False
    return (
        operation.counterparty in (b"", row.counterparty)
        and (operation.reference, operation.trade_day) == (row.reference, row.trade_day)
        and {leg.asset for leg in operation.legs} == {leg.asset for leg in old.legs}
    )


def _holders_after_correction(
    books: Books, block: BlockContext, old: TradeRecord, operation: CorrectInstruction
) -> list[bytes]:
    """Return the accounts whose holds stay. The sender takes over those of its firm's accounts that drop out."""
    old_counterparty = old.row.counterparty
    counterparty = operation.counterparty or old_counterparty
    held = {account for account, affirmation in participants_of(books, old.id) if affirmation.held}
    if not held:
        return []
    holders = held & {old.sender, counterparty}
    if block.has(Gate.FIRMS_MATCH):
        staying = {counterparty, *(leg.giver for leg in operation.legs)}
        own = holders_of_firm(books, old.id, old.sender)
        holders |= {account if account in staying else old.sender for account in own}
        if old_counterparty in held and holder_of(books, old_counterparty) == holder_of(books, counterparty):
            holders.add(counterparty)
    return sorted(holders)
