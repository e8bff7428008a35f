"""Firms match, not accounts: the legs of an instruction by firm, and the accounts that it states.

An account can be registered to a firm while its instruction waits. So the instruction stores the firms under which it
is indexed, in ``InstructionRow.firms``:

    sender's firm (32) | counterparty's firm (32) | a role for the deliverer and the receiver of each leg (1 each)

The core does the same (``native/market/firms.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.limits import LimitRow, limits_over
from p2pledger.market.conditions.markets import market_of, member_of
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.legs.labels import comparison_legs
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    LegRow,
    TradeId,
    affirmation_key,
    leg_key,
    legs_of,
    participants_of,
    require_instruction,
)
from p2pledger.market.features.settlement.search.terms import ACCOUNT_BYTES, UNSTATED, sorted_numbers
from p2pledger.market.features.settlement.trade.parts import write_legs
from p2pledger.market.rule import Refused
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
        replace(leg, giver=firm_of.get(deliverer, leg.giver), taker=firm_of.get(receiver, leg.taker))
        for leg, deliverer, receiver in zip(legs, row.firms[64::2], row.firms[65::2], strict=True)
    ]


def write_labels(books: Books, identifier: TradeId, row: InstructionRow) -> None:
    """Label an unmatched instruction by the present firms of its accounts, unless its labels are final."""
    legs = legs_of(books, identifier)
    put_labels(books, identifier, legs, comparison_legs(books, row, legs))


def put_labels(books: Books, identifier: TradeId, stored: Sequence[LegRow], labelled: Sequence[LegRow]) -> None:
    for index, leg in enumerate(labelled):
        if leg.is_charge != stored[index].is_charge:
            books.put(LegRow, leg_key(identifier, index), leg)


def with_clients(books: Books, identifier: TradeId, row: InstructionRow) -> InstructionRow:
    """Return a bilateral instruction's row with the clients that it states for the other firm, unwritten."""
    if not row.firms:
        return replace(row, clients=b"")
    accounts = (account for leg in legs_of(books, identifier) for account in (leg.giver, leg.taker))
    clients = {account for account, role in zip(accounts, row.firms[64:], strict=False) if role == COUNTERPARTY}
    return replace(row, clients=b"".join(sorted(clients - {firms_of(row)[1]})))


def stated_accounts(row: InstructionRow, legs: Sequence[LegRow]) -> bytes:
    """Return ``Statement.accounts``. A side states all of its own accounts, and the other firm's but its main one."""
    by_firm, (ours, theirs), stated = legs_by_firm(row, legs), firms_of(row), []
    for at in sorted_numbers(by_firm) if len(legs) <= LEGS_IN_BASE_COST else ():
        for firm, account in ((by_firm[at].giver, legs[at].giver), (by_firm[at].taker, legs[at].taker)):
            is_stated = firm == ours or (firm == theirs and account != firm)
            stated.append(account[:ACCOUNT_BYTES] if is_stated else UNSTATED)
    return b"".join(stated)


def require_same_membership(books: Books, calendar: str, named: bytes, chosen: bytes) -> None:
    """Refuse a deliverer that would take a trade with a clearing member out of the market's guarantee."""
    market = market_of(books, calendar)
    if market and member_of(books, market, named) and not member_of(books, market, chosen):
        raise Refused(Reason.BAD_NETTING, "one side names a member, and the other a non-member account")


def require_same_limit(books: Books, named: bytes, leg: LegRow) -> None:
    """Refuse a match whose chosen deliverer would escape a counterparty limit.

    For example, Birch limits its exposure to one account of Alder, and names that account. Alder's side may not deliver
    from another account that the limit does not cover. A limit on the whole firm covers every choice.
    """

    def is_limited(deliverer: bytes) -> bool:
        keys = limits_over(books, deliverer, leg.taker, leg.asset, by_firm=True)
        limits = (books.row(LimitRow, key) for key in keys if key[0] == LimitKind.COUNTERPARTY)
        return any(limit is not None and limit.is_active for limit in limits)

    if is_limited(named) and not is_limited(leg.giver):
        raise Refused(Reason.OVER_LIMIT, "the counterparty limit does not cover the chosen account")


def restate(
    books: Books, identifier: bytes, row: InstructionRow, counterparty: bytes, legs: Sequence[LegRow]
) -> InstructionRow:
    """Rewrite an instruction with the accounts that its trade uses, and return its row.

    If an account drops out, its hold passes to the counterparty. If the legs change, accounts outside the sender's firm
    must affirm again.
    """
    write_legs(books, identifier, row, legs)
    digest = require_instruction(books, identifier).legs_digest
    participants = dict.fromkeys((row.by, counterparty, *(leg.giver for leg in legs)), AffirmationRow())
    has_orphaned_hold = False
    for account, affirmation in list(participants_of(books, identifier)):
        if account in participants:
            stands = digest == row.legs_digest or holder_of(books, account) == holder_of(books, row.by)
            participants[account] = AffirmationRow(affirmation.affirmed and stands, affirmation.held)
        else:
            has_orphaned_hold |= affirmation.held
            books.put(AffirmationRow, affirmation_key(identifier, account), None)
    if has_orphaned_hold:
        participants[counterparty] = replace(participants[counterparty], held=True)
    for account, affirmation in participants.items():
        books.put(AffirmationRow, affirmation_key(identifier, account), affirmation)
    row = replace(
        row,
        counterparty=counterparty,
        firms=b"",
        legs_digest=digest,
        stated_digest=b"" if digest == row.legs_digest else row.legs_digest,
        participants=len(participants),
        affirmed=sum(affirmation.affirmed for affirmation in participants.values()),
        holds=sum(affirmation.held for affirmation in participants.values()),
    )
    books.put(InstructionRow, identifier, row)
    return row
