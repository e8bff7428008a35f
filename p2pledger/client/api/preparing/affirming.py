"""Affirms with an own reference. The node's view ``affirmation`` chooses the operation, and this module checks it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, cast

from p2pledger.client.api.market import EXTRA_FIELDS
from p2pledger.client.api.preparing.own_sides import fetch_own_sides
from p2pledger.client.api.preparing.places import require_one_place
from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.client.api.preparing.references import names_with_accounts, resolve_instruction
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import (
    Affirm,
    CorrectInstruction,
    Instruct,
    Leg,
    fit_own_reference,
    legs_digest,
    terms_digest,
)
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.notation.values import Names, parse_scalar
from p2pledger.primitives.responses.matching import Affirmation, AffirmationSalt, InstructionTerms
from p2pledger.primitives.schema.fields import Account, Switch, Text

_HINTS: Final = {
    "already_matched": "If their instruction repeats that trade, reject it with 'p2pledger instruction cancel'",
    "ambiguous": "Use 'p2pledger instruction correct' with a side's identifier, or 'enter' for a new booking",
    "identifier_used": "An own reference names one booking. If their instruction repeats it, reject that",
    "not_affirmable": "'p2pledger instruction show' shows the instruction",
}


async def build_affirmation(client: Queries, names: Names, fields: Mapping[str, Any]) -> Instruct | CorrectInstruction:
    """Return the operation for the fields of ``affirm`` with an own reference. Raises InvalidInput."""
    common_reference = parse_scalar(Text("common_reference", 0, 35), fields.get("common_reference", ""), names)
    wanted, own_reference, names = await _resolve(client, names, fields)
    theirs = (await client.instruction_terms(wanted.instruction)).statement
    operation = await fetch_affirmation(client, theirs, wanted.account, own_reference, common_reference)
    legs = [Leg(leg.giver, leg.taker, leg.asset, leg.amount) for leg in theirs.legs]
    if wanted.legs != legs_digest(legs, terms_digest(theirs.trade_day, theirs.settle_day, theirs.calendar)):
        # With hidden fees, the digest is the one that the node shows to this reader.
        if len(legs) == theirs.leg_count or wanted.legs != (await client.instruction(theirs.id)).statement.digest:
            raise _changed(theirs.id)
    venue = parse_scalar(Account("venue"), fields["venue"], names) if fields.get("venue") else b""
    otc = parse_scalar(Switch("otc"), fields.get("otc", False), names)
    if venue or otc:
        operation = replace(operation, venue=venue, otc=otc)
        require_one_place(operation)
    if isinstance(operation, CorrectInstruction):
        names.echo(f"this corrects your side {own_reference}, instruction {operation.instruction.hex()[:16]}")
    return operation


async def fetch_step_salt(client: Queries, names: Names, fields: Mapping[str, Any]) -> bytes:
    """Return the unique salt for an approval request's step with this affirmation. Call it before building that."""
    wanted, _, _ = await _resolve(client, names, fields)
    salt = (await client.view(AffirmationSalt, "affirmation_salt", wanted.instruction, wanted.account)).statement.salt
    if not re.fullmatch("[0-9a-f]{32}", salt):
        raise PeerFault("the node returned no salt", code="malformed")
    return bytes.fromhex(salt)


async def _resolve(client: Queries, names: Names, fields: Mapping[str, Any]) -> tuple[Affirm, str, Names]:
    """Return the plain affirmation that the fields describe, their own reference, and names with their accounts."""
    own_reference = fit_own_reference(
        parse_scalar(Text("own_reference", 0, 64), fields.get("own_reference", ""), names)
    )
    if not own_reference.strip():
        raise InvalidInput("the own reference of your booking is missing", code="missing_field")
    given = {name: value for name, value in fields.items() if name not in EXTRA_FIELDS["affirm"]}
    names = await names_with_accounts(client, names, [given.get("account"), fields.get("venue")])
    if isinstance(text := given.get("instruction"), str) and not is_full_id(text) and "account" in given:
        own = await fetch_own_sides(client, parse_scalar(Account("account"), given["account"], names), own_reference)
        senders = {own.firm, *(side.sender for side in own.lines)}
        given["instruction"] = await resolve_instruction(
            client, names, text, party=own.firm, rather=lambda line: line.by not in senders, either_side=True
        )
    wanted = cast("Affirm", parse_operation("affirm", given, names))
    if wanted.separate:
        raise InvalidInput("an own reference already says which trade this is", hint="Omit separate", code="usage")
    return wanted, own_reference, names


async def fetch_affirmation(
    client: Queries,
    theirs: InstructionTerms,
    account: bytes,
    own_reference: str = "",
    common_reference: str = "",
    ours: InstructionTerms | None = None,
) -> Instruct | CorrectInstruction:
    """Return the operation that gives a booking these terms. Raises InvalidInput if they are out of date.

    The booking is named by its own reference, or is ``ours``, the side of a break.
    """
    try:
        answer = await client.view(
            Affirmation, "affirmation", theirs.id, account, own_reference, common_reference, ours.id if ours else b""
        )
    except RequestFailed as error:
        if error.code not in _HINTS:
            raise
        raise InvalidInput(error.what, why=error.why, hint=_HINTS[error.code], code=error.code) from None
    operation = decode_operation(answer.statement.operation)
    if not isinstance(operation, Instruct | CorrectInstruction):
        raise PeerFault("the node returned an operation that is no side", code="malformed")
    if isinstance(operation, Instruct) and operation.answers not in (b"", theirs.id):
        raise PeerFault("the node returned a side that answers another instruction", code="malformed")
    if ours is None and isinstance(operation, CorrectInstruction):
        ours = (await client.instruction_terms(operation.instruction)).statement
    if not _has_terms(operation, theirs, ours, is_trade=answer.statement.is_link):
        raise _changed(theirs.id)
    return operation


def _has_terms(
    side: Instruct | CorrectInstruction, theirs: InstructionTerms, ours: InstructionTerms | None, *, is_trade: bool
) -> bool:
    """Return whether a side has their dates and legs. One end of a leg may differ, and their charges be omitted.

    Any further leg must be one that ``ours`` has already, such as its fee.
    """
    left = list(theirs.legs)
    stated = [Leg(leg.giver, leg.taker, leg.asset, leg.amount) for leg in (ours.legs if ours else ())]
    for leg in side.legs:
        equal = (each for each in left if (each.asset, each.amount) == (leg.asset, leg.amount))
        if (found := next((x for x in equal if x.giver == leg.giver or x.taker == leg.taker), None)) is not None:
            left.remove(found)
        elif leg in stated:
            stated.remove(leg)
        else:
            return False
    traders = {end for leg in theirs.legs if leg not in left for end in (leg.giver, leg.taker)} | {theirs.counterparty}
    if not is_trade and any({leg.giver, leg.taker} <= traders and leg.taker != theirs.by for leg in left):
        return False
    return (side.trade_day, side.settle_day, side.calendar) == (theirs.trade_day, theirs.settle_day, theirs.calendar)


def _changed(instruction: bytes) -> InvalidInput:
    hint = (
        f"Read it again: p2pledger instruction show {instruction.hex()[:16]}. "
        "To book a trade that was split or transformed, enter your side as it was agreed"
    )
    return InvalidInput("the instruction's terms are not those that you have read", hint=hint, code="bad_legs")
