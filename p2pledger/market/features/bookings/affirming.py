"""Affirming is entering one's own side with the counterparty's terms (docs/reference/protocol/sides.md).

This view decides the operation for commands, the library and the desk. A new side names the affirmed instruction, its
*target*, and is refused if that is answered, changed or ended meanwhile (``settlement/entry/answering.py``).
A correction, or a side before rules version 10, then just waits.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from itertools import product
from typing import NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import holder_of, signer_of
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.features.bookings.pending_steps import PendingSteps, current_round, is_within_firm
from p2pledger.market.features.settlement.entry.correcting import require_changeable_legs
from p2pledger.market.features.settlement.indexes import REFERENCES
from p2pledger.market.features.settlement.legs.charges import charges_of, firm_route, principal_legs
from p2pledger.market.features.settlement.legs.fees import visible_legs
from p2pledger.market.features.settlement.legs.labels import (
    comparison_legs,
    foreign_legs,
    has_charge_between_traders,
    labels_of,
    needed_labels,
)
from p2pledger.market.features.settlement.matching.comparing import must_state
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, Matched, Situation, legs_of
from p2pledger.market.features.settlement.trade.parts import is_live
from p2pledger.market.features.settlement.trade.trade_keys import (
    TradeKey,
    find_listing,
    key_of,
    subject_of,
    unbooked_firms,
)
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.features.settlement.views.own_references import (
    day_of_scope,
    derived_identifiers,
    find_sides,
    has_retired_side,
    spelling_subjects,
)
from p2pledger.market.features.settlement.views.sides import state_of
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.reading.causes import is_money
from p2pledger.market.reading.readers import is_closed
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields, encode
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import (
    MAX_CORRECTED_LEGS,
    CorrectInstruction,
    Instruct,
    Leg,
    LegLabel,
    Origin,
    corrected_terms,
)
from p2pledger.primitives.market.sides import build_side
from p2pledger.primitives.responses.matching import Affirmation, AffirmationSalt
from p2pledger.primitives.schema.amendments import with_guard


class _Instruction(NamedTuple):
    id: bytes
    row: InstructionRow


class _Terms(NamedTuple):
    counterparty: bytes
    common_reference: str
    legs: tuple[LegRow, ...]


def affirmation(read: Reading, fields: Fields) -> Affirmation:
    """The operation that gives a firm's booking the terms of an instruction. The booking is named by its own
    reference, or as the ``side`` of a break."""
    target, account = _read_instruction(read, fields.binary("instruction", 32)), fields.binary("account", 32)
    own_reference = fields.text("own_reference", most=35).strip()
    stated_reference, chosen = fields.text("common_reference", most=35), optional(fields, "side")
    if bool(own_reference) == bool(chosen) or (chosen and stated_reference):
        raise NoView("bad_field", "give either the own reference of your booking, or its side")
    if not read.block.has(Gate.TRADES_SETTLE_ONCE):
        raise NoView("not_affirmable", "own references need rules version 7")
    own = _own_accounts(read, target, account)
    side = _read_instruction(read, chosen) if chosen else _find_booking(read, target, own, own_reference)
    if side:
        _require_correctable(read.books, side, target, own, account)
    if target.row.leg_count > MAX_CORRECTED_LEGS:
        raise NoView("not_affirmable", f"the instruction has more than {MAX_CORRECTED_LEGS} legs: enter your side")
    _require_unanswered(read, target, own, side, own_reference)
    is_link = target.row.origin is Origin.VENUE or (side is not None and side.row.conflict == target.id)
    if is_link:
        terms = _terms_of_trade(read, target, own, account, with_fees=not chosen)
    else:
        terms = _terms_of_side(read, target, own, account, side)
    is_unsure = (
        side is not None
        and is_link
        and (side.row.situation is Situation.IN_DOUBT or side.row.venue)
        and not side.row.pair
    )
    given = terms.common_reference, stated_reference, side.row.reference if side and not is_unsure else ""
    references = list(dict.fromkeys(filter(None, given)))
    # Without own references, or under version 7, the common reference can be the subject of a break.
    may_differ = chosen and side and not (side.row.is_side and read.block.has(Gate.FIRMS_MATCH))
    if len(references) > 1 and not may_differ:
        raise NoView("not_affirmable", f"the common references differ: {' and '.join(references)}")
    kept = _kept_charges(read, side, target, own, terms.legs) if side else ()
    legs = _without_foreign_fees(read, side.row.by if side else account, (*terms.legs, *kept))
    if len(legs) > MAX_CORRECTED_LEGS:
        raise NoView("not_affirmable", f"with its charges, your side would have more than {MAX_CORRECTED_LEGS} legs")
    terms = terms._replace(common_reference=references[0] if references else "", legs=legs)
    if side:
        labels = _labels_of_correction(read, side, legs)
        operation: Instruct | CorrectInstruction = _correction(read, side, target.row, terms)
    else:
        labels = needed_labels(read.books, legs)
        operation = _new_side(read.books, account, own_reference, target.row, terms)
        if read.block.has(Gate.SIDES_NAME_THEIR_TRADE):
            operation = replace(operation, answers=target.id)
    operation = replace(operation, labels=labels)
    if is_link and read.block.has(Gate.PLACE_OF_TRADE):
        operation = replace(operation, venue=target.row.place_of_trade)
    return Affirmation(encode(operation.values()), signer_of(read.books, operation.by), is_link)


def affirmation_salt(read: Reading, fields: Fields) -> AffirmationSalt:
    """The unique salt for the step of an approval request that affirms an instruction. Read it before the
    affirmation."""
    target, account = _read_instruction(read, fields.binary("instruction", 32)), fields.binary("account", 32)
    read.scope.require("the approval requests of", [signer_of(read.books, account)])
    return AffirmationSalt(current_round(read.books, *target, account).salt.hex())


def unbooked_key(read: Reading, identifier: bytes, trade: InstructionRow, account: bytes) -> TradeKey | None:
    """Return the key of a trade to which an account's firm can link a side; None for any other instruction."""
    books = read.books
    if not read.block.has(Gate.FIRMS_MATCH) or not is_live(books, identifier, trade):
        return None
    has_terms = read.block.has(Gate.PLACE_OF_TRADE) and trade.origin is Origin.VENUE
    key = (subject_of if has_terms else key_of)(books, identifier, trade)
    return key if key and unbooked_firms(books, key, trade) & key.bit_of(books, account) else None


def _read_instruction(read: Reading, identifier: bytes) -> _Instruction:
    if (row := read.books.row(InstructionRow, identifier)) is None:
        raise NoView("unknown_instruction", f"there is no instruction {identifier.hex()}")
    if not concerns(read, identifier, row):
        raise read.scope.refusal(f"instruction {identifier.hex()[:8]}")
    return _Instruction(identifier, row)


def _own_accounts(read: Reading, target: _Instruction, account: bytes) -> set[bytes]:
    """Return the accounts of the affirming firm. In a trade within one firm, the account stands for itself."""
    books = read.books
    read.scope.require("the trades of", [account])
    firm = holder_of(books, account)
    if is_within_firm(books, *target, firm):
        return {account}
    accounts = read.with_managed(read.accounts_for("the trades of", firm))
    return {account, *(each for each in accounts if holder_of(books, each) == firm)}


def _find_booking(read: Reading, target: _Instruction, own: Set[bytes], reference: str) -> _Instruction | None:
    """Return the one side with an own reference, or None if the booking is not on the ledger."""
    day = target.row.trade_day
    for identifier in derived_identifiers(own, reference, day):
        try:
            require_not_retired(read.books, identifier)
        except Refused:
            raise NoView("identifier_used", f"your side {reference} has ended, and has retired") from None
    sides = [_Instruction(*each) for each in sorted(find_sides(read, own, reference, day).items())]
    if not sides:
        _require_no_plain_booking(read, target, own, reference)
        if has_retired_side(read.books, holder_of(read.books, min(own)), reference):
            raise NoView("identifier_used", f"your side {reference} has ended, and has retired")
        return None
    sides = [side for side in sides if day_of_scope(*side) in (0, day)]
    if not sides:
        raise NoView("ambiguous", f"{reference} is your daily reference of another trade date: import your side")
    sides = [side for side in sides if state_of(read.books, *side)[0] != "cancelled"] or sides[:1]
    if len(sides) > 1:
        some = ", ".join(side.id.hex()[:16] for side in sides[:4])
        raise NoView(
            "ambiguous", f"{len(sides)} of your sides have the own reference {reference}: correct one of {some}"
        )
    return sides[0]


def _require_no_plain_booking(read: Reading, target: _Instruction, own: Set[bytes], reference: str) -> None:
    """Refuse an own reference that the firm has already used as the common reference of an instruction.

    An import of both sides enters bookings in that way. Affirming under the same reference would book it again.
    """
    books = read.books
    firms = {holder_of(books, end) for leg in legs_of(books, target.id) for end in (leg.giver, leg.taker)}
    for key, row in read.indexed(REFERENCES, spelling_subjects(reference)):
        parties = row.by, row.counterparty
        if key == target.id or row.own_reference or not row.is_bilateral or own.isdisjoint(parties):
            continue
        is_booked = is_live(books, key, row) or (row.is_open and row.by in own)
        if is_booked and all(holder_of(books, party) in firms for party in parties):
            raise NoView("identifier_used", f"your booking {reference} is already instruction {key.hex()[:16]}")


def _require_correctable(
    books: Books, side: _Instruction, target: _Instruction, own: Set[bytes], account: bytes
) -> None:
    state, trade = state_of(books, *side)
    about = f"your side {side.row.own_reference or side.id.hex()[:16]}"
    if side.row.by not in own:
        raise NoView("not_affirmable", f"instruction {side.id.hex()[:16]} is not your firm's")
    if side.row.matched is Matched.MATCHED:
        raise NoView("already_matched", f"{about} is already {state}, in trade {trade.hex()[:16]}")
    if state in ("cancelled", "incomplete"):
        raise NoView("identifier_used", f"{about} is {state}")
    legs = *legs_of(books, target.id), *legs_of(books, side.id)
    is_named = any(account in (leg.giver, leg.taker) for leg in legs)
    if not is_named and account not in (side.row.by, target.row.counterparty, holder_of(books, account)):
        raise NoView("not_affirmable", f"{about} belongs to another of your accounts")


def _labels_of_correction(read: Reading, side: _Instruction, legs: Sequence[LegRow]) -> tuple[LegLabel, ...]:
    """Return the labels of a correction that gives a side these legs.

    Refuse one that the ledger would refuse only after a colleague has approved it.
    """
    books, present = read.books, _labelled_legs(read.books, side)
    if not read.block.has(Gate.DEFINED_PRICE) or list(legs) == present:
        return needed_labels(books, legs)
    # Money between the traders that was a charge becomes price only if it is marked so.
    labels = labels_of(books, legs) if has_charge_between_traders(books, present) else needed_labels(books, legs)
    try:
        require_changeable_legs(books, present, _as_stated(legs), labels)
    except Refused as refusal:
        name = side.row.own_reference or side.id.hex()[:16]
        why = f"{refusal.rule}, and enter it again under a new own reference"
        raise NoView("not_affirmable", f"your side {name} cannot be corrected, because {why}") from None
    return labels


def _require_unanswered(
    read: Reading, target: _Instruction, own: Set[bytes], side: _Instruction | None, own_reference: str
) -> None:
    """Refuse a second booking of a trade while the first awaits approval. It would stay open as a further trade."""
    pending, sender = PendingSteps(read, own), min(own)
    others = [
        each
        for each in pending.answers(*target, sender)
        if (each.side != side.id if side else each.own_reference != own_reference)
    ]
    if pending.is_answered(*target, others):
        first, request = others[0], others[0].request.hex()[:16]
        corrected = read.books.row(InstructionRow, first.side)
        name = first.own_reference or (corrected and corrected.own_reference) or first.side.hex()[:16]
        raise NoView("not_affirmable", f"your side {name} of this trade awaits approval, in request {request}")


def _terms_of_trade(read: Reading, target: _Instruction, own: Set[bytes], account: bytes, *, with_fees: bool) -> _Terms:
    """Return the terms that link a side to a trade, whose accounts are fixed. With its own fees, it affirms too."""
    books = read.books
    if target.row.origin is Origin.VENUE and target.row.conflict:
        raise NoView("not_affirmable", "this report is in doubt: cancel it if it is your trade, or declare it separate")
    if (key := unbooked_key(read, *target, account)) is None:
        needs = "rules version 8, and a live trade of your firm with a common reference and without your booking"
        raise NoView("not_affirmable", f"no side can be linked to this instruction: that needs {needs}")
    listing = find_listing(books, key, target.id)
    agreed = comparison_legs(books, target.row, (listing and listing[1].legs) or legs_of(books, target.id))
    venue = target.row.place_of_trade
    legs = [leg for leg in agreed if must_state(books, key, account, venue, leg) or (with_fees and leg.giver in own)]
    if with_fees and account not in key.firms and not any(account in (leg.giver, leg.taker) for leg in legs):
        raise NoView("not_affirmable", "the trade settles in another of your accounts")
    other = next(firm for firm in key.firms if firm not in own)
    return _Terms(other, key.reference, tuple(legs))


def _terms_of_side(
    read: Reading, target: _Instruction, own: Set[bytes], account: bytes, side: _Instruction | None
) -> _Terms:
    """Return the terms that match a waiting instruction, with the firm's own choice of accounts."""
    books, row = read.books, target.row
    if row.counterparty not in own:
        raise NoView("not_affirmable", "your firm is not the instruction's counterparty")
    if (state := state_of(books, *target)[0]) != "waiting":
        raise NoView("not_affirmable", f"the instruction does not wait for your side: it is {state}")
    if row.venue:
        raise NoView("not_affirmable", "the instruction waits for its venue's report: enter your side with that venue")
    if row.transformed_ms:
        raise NoView("not_affirmable", "a corporate action has transformed the instruction")
    stored = legs_of(books, target.id)
    labelled = comparison_legs(books, row, stored) if read.block.has(Gate.DEFINED_PRICE) else stored
    needed = {
        at: leg
        for at, leg in enumerate(labelled)
        if not leg.is_charge or leg.giver in own or holder_of(books, leg.giver) != holder_of(books, row.by)
    }
    legs, visible = tuple(needed.values()), visible_legs(read.scope, books, *target)
    if any(stored[at] not in visible for at in needed):
        raise NoView("not_affirmable", "the instruction has hidden fees, which your side cannot state")
    if read.block.has(Gate.FIRMS_MATCH):
        return _Terms(row.by, row.reference, _with_own_accounts(books, legs, own, account, side))
    parties = (side.row.by, side.row.counterparty) if side else (account, row.by)
    if parties != (row.counterparty, row.by):
        raise NoView("not_affirmable", "before rules version 8, both sides must name the same accounts")
    return _Terms(row.by, row.reference, legs)


def _with_own_accounts(
    books: Books, legs: Sequence[LegRow], own: Set[bytes], account: bytes, side: _Instruction | None
) -> tuple[LegRow, ...]:
    """Replace the firm's accounts by those that its side has for securities, for the price or for the same charge.

    Without a side, ``account`` replaces them all.
    """
    stated = [leg for leg in _labelled_legs(books, side) if not {leg.giver, leg.taker} <= own] if side else []

    def choose(named: bytes, leg: LegRow) -> bytes:
        if named not in own or {leg.giver, leg.taker} <= own:
            return named
        alike = [each for each in charges_of(stated) if firm_route(books, each) == firm_route(books, leg)]
        if not (leg.is_charge and alike):
            alike = [x for x in principal_legs(stated) if is_money(books, x.asset) == is_money(books, leg.asset)]
        accounts = {end for each in alike for end in (each.giver, each.taker) if end in own}
        if named in accounts:
            return named
        if len(accounts) > 1:
            raise NoView("ambiguous", "your side has several accounts for one leg: correct it")
        return next(iter(accounts), side.row.by if side else account)

    return tuple(replace(leg, giver=choose(leg.giver, leg), taker=choose(leg.taker, leg)) for leg in legs)


def _labelled_legs(books: Books, instruction: _Instruction) -> list[LegRow]:
    return comparison_legs(books, instruction.row, legs_of(books, instruction.id))


def _kept_charges(
    read: Reading, side: _Instruction, target: _Instruction, own: Set[bytes], legs: Sequence[LegRow]
) -> list[LegRow]:
    """Return the charges of a side that its correction keeps, beside the ``legs`` that it takes from the target.

    These are the charges that the target confirms, and those that the firm pays and the target does not mention.
    """
    books = read.books
    if not read.block.has(Gate.LABELLED_CHARGES):  # Both sides must then state the same legs.
        return []
    ours, restated = charges_of(_labelled_legs(books, side)), {firm_route(books, leg) for leg in charges_of(legs)}
    theirs = [*charges_of(_labelled_legs(books, target)), *target.row.added_charges]
    counterparts: dict[int, LegRow] = {}
    for must_be_equal, (at, charge) in product((True, False), enumerate(ours)):
        alike = (each for each in theirs if firm_route(books, each) == firm_route(books, charge))
        found = next((each for each in alike if each.amount == charge.amount or not must_be_equal), None)
        if found and at not in counterparts:
            counterparts[at] = found
            theirs.remove(found)

    def is_kept(charge: LegRow, counterpart: LegRow | None) -> bool:
        if counterpart is None:
            return charge.giver in own
        return counterpart.amount == charge.amount and firm_route(books, charge) not in restated

    return [charge for at, charge in enumerate(ours) if is_kept(charge, counterparts.get(at))]


def _without_foreign_fees(read: Reading, sender: bytes, legs: tuple[LegRow, ...]) -> tuple[LegRow, ...]:
    """Leave out the charges that a closed network would refuse from this sender, even if the reader may see them."""
    if not read.block.has(Gate.DEFINED_PRICE) or not is_closed(read.books):
        return legs
    foreign = foreign_legs(read.books, sender, legs)
    return tuple(leg for at, leg in enumerate(legs) if not (leg.is_charge and at in foreign))


def _as_stated(legs: Sequence[LegRow]) -> tuple[Leg, ...]:
    return tuple(Leg(leg.giver, leg.taker, leg.asset, leg.amount) for leg in legs)


def _correction(read: Reading, side: _Instruction, target: InstructionRow, terms: _Terms) -> CorrectInstruction:
    """Return the correction of a side, which applies only while the side has its present terms."""
    dates = target.trade_day, target.settle_day, target.calendar
    counterparty = b"" if terms.counterparty == side.row.counterparty else terms.counterparty
    correction = CorrectInstruction(
        side.id, side.row.by, terms.common_reference, *dates, _as_stated(terms.legs), counterparty
    )
    row, legs = side.row, visible_legs(read.scope, read.books, *side)
    if not read.block.has(Gate.GUARDED_AMENDMENTS) or len(legs) < row.leg_count:  # A hash would reveal hidden fees.
        return correction
    return with_guard(correction, corrected_terms(row.reference, row.trade_day, row.settle_day, row.calendar, legs))


def _new_side(books: Books, account: bytes, own_reference: str, target: InstructionRow, terms: _Terms) -> Instruct:
    monies = {leg.asset for leg in terms.legs if is_money(books, leg.asset)}
    return build_side(
        account,
        terms.counterparty,
        _as_stated(terms.legs),
        own_reference=own_reference,
        common_reference=terms.common_reference,
        trade_day=target.trade_day,
        settle_day=target.settle_day,
        calendar=target.calendar,
        money=monies.pop() if len(monies) == 1 else b"",
        market_tolerances=require_calendar(books, target.calendar).cash_tolerances,
    )
