"""The state of a side, and the tasks that it gives its sender and its counterparty."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from heapq import merge

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.settlement.lifecycle.rejections import Rejection, can_be_resent
from p2pledger.market.features.settlement.matching.bare_affirmation import booked_trade
from p2pledger.market.features.settlement.matching.linking import conflicting_trade
from p2pledger.market.features.settlement.rows import (
    CANNOT_TRADE,
    InstructionRow,
    Matched,
    Processing,
    Situation,
    legs_of,
    participants_of,
    principal_of,
    require_instruction,
    split_identifiers,
)
from p2pledger.market.features.settlement.trade.trade_keys import (
    ON_VENUE_TRADE,
    SIDE,
    key_of_legs,
    listed,
    unbooked_trades,
)
from p2pledger.market.features.settlement.views.deadlines import agreement_deadline_ms
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.responses.matching import SideStatus
from p2pledger.primitives.responses.views import TaskLine


def side_status(read: Reading, fields: Fields) -> SideStatus:
    """The state of one firm's instruction, and its trade."""
    identifier = fields.binary("instruction", 32)
    if (row := read.books.row(InstructionRow, identifier)) is None:
        raise NoView("unknown_instruction", f"there is no instruction {identifier.hex()}")
    if not concerns(read, identifier, row):
        raise read.scope.refusal(f"instruction {identifier.hex()[:8]}")
    return status_of(read, identifier, row)


def status_of(read: Reading, identifier: bytes, row: InstructionRow) -> SideStatus:
    digest = row.stated_digest or row.legs_digest
    digest = digest if read.scope.may_read(row.by) else b""  # It would betray hidden fees.
    state, trade = state_of(read.books, identifier, row)
    participant = _participant_for(read.books, trade, row.by) if state == "linked" else row.by
    links = tuple(split_identifiers(principal_of(read.books, identifier)[1].links))
    return SideStatus(identifier, state, trade, row.tolerance, digest, row.by, participant, links)


def _participant_for(books: Books, trade: bytes, sender: bytes) -> bytes:
    """Return a linked side's sender if it takes part in the trade, or else a participant with its keys."""
    signer = signer_of(books, sender)
    own = [account for account, _ in participants_of(books, trade) if signer_of(books, account) == signer]
    return own[0] if own and sender not in own else sender


def state_of(books: Books, identifier: bytes, row: InstructionRow) -> tuple[str, bytes]:
    """Return ``SideStatus.state`` and ``SideStatus.trade``."""
    if row.matched is Matched.MATCHED:
        principal, trade = principal_of(books, identifier)
        return "matched" if identifier in (principal, trade.pair) else "linked", principal
    if not row.is_open:
        return "rejected" if can_be_resent(books, identifier, row) else "cancelled", b""
    if row.conflict:
        return "conflicting", conflicting_trade(books, identifier, row) if row.is_side else row.conflict
    return "incomplete" if row.processing is Processing.PENDING else "waiting", b""


def rejected_sides(
    books: Books, accounts: Iterable[bytes], after: bytes = b""
) -> Iterator[tuple[bytes, InstructionRow, int]]:
    """Yield the identifier, row and deadline of each rejected side of these senders, in order after ``after``."""
    if not any(books.rows(Rejection)):
        return
    by_sender = [books.rows(Rejection, Rejection.prefix(each), Rejection.key(each, after)) for each in sorted(accounts)]
    for key, rejection in merge(*by_sender, key=lambda found: found[0][33:65]):
        yield key[33:65], require_instruction(books, key[33:65]), rejection.deadline_ms


def rejection_tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    for identifier, row, deadline_ms in rejected_sides(read.books, accounts):
        participants = participants_of(read.books, principal_of(read.books, identifier)[0])
        names = [
            read.called(account) for account, affirmation in participants if affirmation.cancels and account != row.by
        ]
        why = (
            f" by {names[0]}"
            if names
            else f": {CANNOT_TRADE}"
            if row.situation is Situation.CANNOT_TRADE
            else " with its trade"
        )
        what = f"instruction {row.own_reference} was rejected{why}"
        if row.matched is Matched.MATCHED:
            what += " after it matched; cancel it, and give the trade a new reference if it stands"
            yield TaskLine("cancel", identifier, row.by, deadline_ms, what)
        else:
            what += "; a correction sends it again, and a cancellation ends it"
            due_ms = min(deadline_ms, agreement_deadline_ms(read.books, row))
            yield TaskLine("correct_instruction", identifier, row.by, due_ms, what)


def repeated_trade(books: Books, identifier: bytes, row: InstructionRow) -> bytes:
    """Return an existing trade that a waiting side may repeat, for its counterparty to compare; empty if there is none.

    That is one with the side's common reference, or a venue's trade of its quantity that its sender has not booked.
    """
    if not row.is_side or not row.is_unmatched or row.leg_count > LEGS_IN_BASE_COST:
        return b""
    legs = legs_of(books, identifier)
    key = key_of_legs(books, legs, row.trade_day, row.reference)
    if key is None or {key.bit_of(books, row.by), key.bit_of(books, row.counterparty)} != {1, 2}:
        return b""
    if trade := booked_trade(
        books, key, row.counterparty, (side for side, _ in listed(books, key, SIDE, ON_VENUE_TRADE))
    ):
        return trade
    quantities = {leg.amount for leg in legs if leg.asset == key.security}
    for trade in unbooked_trades(books, key, key.bit_of(books, row.by)):
        if any(leg.asset == key.security and leg.amount in quantities for leg in legs_of(books, trade)):
            if (found := books.row(InstructionRow, trade)) and found.origin is Origin.VENUE:
                return trade
    return b""
