"""Firms match, not accounts: the legs of an instruction by firm, and the exchange of accounts at a match.

An account can be registered to a firm while its instruction waits. So the instruction stores the firms under which it
is indexed, in ``InstructionRow.firms``:

    sender's firm (32) | counterparty's firm (32) | a role for the deliverer and the receiver of each leg (1 each)

The core does the same (``native/market/firms.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import Refused
from p2pledger.market.conditions.limits import LimitRow, limits_over
from p2pledger.market.conditions.markets import market_of, member_of
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.fails.parts import write_legs
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    affirmation_key,
    legs_of,
    participants_of,
    require_instruction,
)
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.credit import LimitKind
from p2pledger.primitives.reasons import Reason

THIRD_PARTY, SENDER, COUNTERPARTY = range(3)


def with_firms(books: Books, identifier: bytes, row: InstructionRow) -> InstructionRow:
    """Return a bilateral instruction's row with the present firms of its accounts, unwritten."""
    ours, theirs = holder_of(books, row.by), holder_of(books, row.counterparty)
    if ours == theirs or row.leg_count > LEGS_IN_BASE_COST:
        return replace(row, firms=b"")
    role_of = {ours: SENDER, theirs: COUNTERPARTY}
    accounts = [account for leg in legs_of(books, identifier) for account in (leg.giver, leg.taker)]
    if (row.by, row.counterparty) == (ours, theirs) and role_of.keys() >= {*accounts}:
        return replace(row, firms=b"")  # The usual case: both firms trade in their main accounts.
    roles = bytes(role_of.get(holder_of(books, account), THIRD_PARTY) for account in accounts)
    named = {row.by, row.counterparty, *(account for account, role in zip(accounts, roles, strict=True) if role)}
    return replace(row, firms=b"" if named == {ours, theirs} else ours + theirs + roles)


def firms_of(row: InstructionRow) -> tuple[bytes, bytes]:
    """Return the sender and the counterparty as matching compares them."""
    return (row.firms[:32], row.firms[32:64]) if row.firms else (row.by, row.counterparty)


def legs_by_firm(row: InstructionRow, legs: Sequence[LegRow]) -> Sequence[LegRow]:
    """Return an instruction's legs as matching compares them."""
    if not row.firms:
        return legs
    firm_of = dict(zip((SENDER, COUNTERPARTY), firms_of(row), strict=True))
    return [
        LegRow(firm_of.get(deliverer, leg.giver), firm_of.get(receiver, leg.taker), leg.asset, leg.amount)
        for leg, deliverer, receiver in zip(legs, row.firms[64::2], row.firms[65::2], strict=True)
    ]


def sorted_numbers(legs: Sequence[LegRow]) -> list[int]:
    """Return the numbers of legs, in the order in which they correspond to those of a matching instruction."""
    return sorted(range(len(legs)), key=lambda at: (legs[at].giver, legs[at].taker, legs[at].asset, legs[at].amount))


def exchange_accounts(
    books: Books, identifier: bytes, row: InstructionRow, other: bytes, other_row: InstructionRow
) -> tuple[InstructionRow, InstructionRow]:
    """Give each of two matching instructions the accounts that the other's firm has chosen. Return their rows."""
    if not (row.firms or other_row.firms):
        return row, other_row
    legs, other_legs = legs_of(books, identifier), legs_of(books, other)
    by_firm, their_firm = list(legs_by_firm(row, legs)), firms_of(row)[1]
    for at, other_at in zip(sorted_numbers(by_firm), sorted_numbers(legs_by_firm(other_row, other_legs)), strict=True):
        ours, theirs = legs[at], other_legs[other_at]
        deliverer = theirs.giver if by_firm[at].giver == their_firm else ours.giver
        receiver = theirs.taker if by_firm[at].taker == their_firm else ours.taker
        for named in {ours.giver, theirs.giver} - {deliverer}:
            _require_same_protection(books, row.calendar, named, LegRow(deliverer, receiver, ours.asset, ours.amount))
        legs[at] = LegRow(deliverer, receiver, ours.asset, ours.amount)
        other_legs[other_at] = LegRow(deliverer, receiver, theirs.asset, theirs.amount)
    return restate(books, identifier, row, other_row.by, legs), restate(books, other, other_row, row.by, other_legs)


def _require_same_protection(books: Books, calendar: str, named: bytes, leg: LegRow) -> None:
    """Refuse a deliverer that lacks a protection which is tied to the one account that the other firm named.

    A limit on the firm covers whichever account it chooses.
    """
    market = market_of(books, calendar)
    if market and member_of(books, market, named) and not member_of(books, market, leg.giver):
        raise Refused(Reason.BAD_NETTING, "one side names a member, and the other a non-member account")

    def is_limited(deliverer: bytes) -> bool:
        keys = limits_over(books, deliverer, leg.taker, leg.asset, by_firm=True)
        limits = (books.row(LimitRow, key) for key in keys if key[0] == LimitKind.COUNTERPARTY)
        return any(limit is not None and limit.is_active for limit in limits)

    if is_limited(named) and not is_limited(leg.giver):
        raise Refused(Reason.OVER_LIMIT, "the counterparty limit does not cover the chosen account")


def restate(
    books: Books, identifier: bytes, row: InstructionRow, counterparty: bytes, legs: Sequence[LegRow]
) -> InstructionRow:
    """Write an instruction with its trade's accounts, and return its row.

    An account that no longer takes part leaves its hold to the counterparty. Outside the sender's firm, an affirmation
    stands only if the legs do.
    """
    write_legs(books, identifier, row, legs)
    digest = require_instruction(books, identifier).legs_digest
    participants = dict.fromkeys((row.by, counterparty, *(leg.giver for leg in legs)), AffirmationRow())
    has_orphaned_hold = False
    for account, said in list(participants_of(books, identifier)):
        if account in participants:
            stands = digest == row.legs_digest or holder_of(books, account) == holder_of(books, row.by)
            participants[account] = AffirmationRow(said.affirmed and stands, said.held)
        else:
            has_orphaned_hold |= said.held
            books.put(AffirmationRow, affirmation_key(identifier, account), None)
    if has_orphaned_hold:
        participants[counterparty] = replace(participants[counterparty], held=True)
    for account, said in participants.items():
        books.put(AffirmationRow, affirmation_key(identifier, account), said)
    row = replace(
        row,
        counterparty=counterparty,
        firms=b"",
        legs_digest=digest,
        stated_digest=b"" if digest == row.legs_digest else row.legs_digest,
        participants=len(participants),
        affirmed=sum(said.affirmed for said in participants.values()),
        holds=sum(said.held for said in participants.values()),
    )
    books.put(InstructionRow, identifier, row)
    return row
