"""Recognises a side that comes again under another salt, and a further fill that comes under a used one."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from operator import attrgetter
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.indexes import (
    REFERENCES_FOR_RULES,
    NewSide,
    derived_identifier,
    own_reference_subject,
    side_subjects,
)
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of
from p2pledger.market.features.settlement.search.match_index import MAX_SIMILAR
from p2pledger.market.features.settlement.trade.parts import Pieces
from p2pledger.market.features.settlement.trade.trade_keys import add_search_work
from p2pledger.market.reading.indexes import key_parts
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.market.slow_paths import SlowPath
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST, SEARCH_STEP_WORK
from p2pledger.primitives.market.instructions import Instruct, Leg, message_salt, own_reference_salt
from p2pledger.primitives.market.repeats import is_named_by_terms, omitted_payments, private_prices
from p2pledger.primitives.names import object_id
from p2pledger.primitives.reasons import Reason

MAX_SAME_REFERENCE: Final = 256
"""The limit on an account's sides of one trade date and own reference that are compared with a new one."""
_OUTLINE: Final = attrgetter("trade_day", "settle_day", "calendar", "leg_count")


class Repeated(Refused):
    """The refusal of a side that the ledger has as the instruction ``repeated``."""

    def __init__(self, repeated: bytes) -> None:
        super().__init__(Reason.IDENTIFIER_USED, f"it repeats instruction {repeated.hex()[:16]}")
        self.repeated = repeated


def require_equal_prices(
    books: Books, block: BlockContext, operation: Instruct, identifier: bytes, entered: InstructionRow
) -> None:
    """Refuse with ``terms_differ`` a fill that has a used identifier only because its salt omits a hidden price.

    A job that may run twice would take ``identifier_used`` for done. A hidden price needs a third leg.
    """
    if not block.has(Gate.HIDDEN_PRICES_COMPARED) or not is_named_by_terms(operation):
        return
    if 2 < operation.leg_count == entered.leg_count <= LEGS_IN_BASE_COST:
        new = set(operation.legs) - {Leg(x.giver, x.taker, x.asset, x.amount) for x in legs_of(books, identifier)}
        if new <= omitted_payments(operation) and new & private_prices(operation):
            raise Refused(Reason.TERMS_DIFFER, "another price: give this fill its own reference")


def require_no_repeat(books: Books, block: BlockContext, operation: Instruct) -> None:
    """Refuse a side that has entered under another salt, as when it comes through two interfaces.

    The terms must be equal too, because a firm's systems may number their trades independently. Two FIX
    sessions never repeat each other, so one of the two salts must derive from the reference alone.
    """
    for sender in _possible_senders(books, block, operation):
        _require_not_sent_by(books, block, operation, sender)


def _possible_senders(books: Books, block: BlockContext, operation: Instruct) -> list[bytes]:
    """Return the accounts that may have sent the same booking.

    An import sends a customer's trade from the firm's main account, and FIX and ISO 20022 from the sub-account.
    """
    if not block.has(Gate.FIRMS_MATCH) or not operation.counterparty or operation.leg_count > LEGS_IN_BASE_COST:
        return [operation.by]
    firm = holder_of(books, operation.by)
    if firm == holder_of(books, operation.counterparty):
        return [operation.by]
    others = {firm, *_accounts_of(books, firm, operation.legs[:LEGS_IN_BASE_COST])} - {operation.by}
    return [operation.by, *sorted(others)]


def _accounts_of(books: Books, firm: bytes, legs: Iterable[Leg | LegRow]) -> set[bytes]:
    return {account for leg in legs for account in (leg.giver, leg.taker) if holder_of(books, account) == firm}


def side_prefixes(books: Books, block: BlockContext, sender: bytes, trade_day: int, reference: str) -> Iterator[bytes]:
    """Yield the identifiers, or their first bytes, of the sides that may have an ``own_reference_subject``.

    Refuse with ``not_permitted`` after ``MAX_SAME_REFERENCE``, since an unread one may be the same trade.
    """
    subject = own_reference_subject(sender, trade_day, reference)
    derived = [derived_identifier(sender, reference)] if block.has(Gate.TRADE_RECORDS) else []
    existing = (key for key in derived if (row := books.row(InstructionRow, key)) and subject in side_subjects(row))
    new = (key[33:65] for key, _ in books.rows(NewSide, NewSide.prefix(subject)))
    prefixes = chain(existing, new, key_parts(books.state, REFERENCES_FOR_RULES, subject, b""))
    yield from islice(prefixes, MAX_SIMILAR)
    if not block.has(Gate.BOUNDS_DECIDE_NOTHING):
        return
    for count, prefix in enumerate(prefixes, MAX_SIMILAR):
        if count == MAX_SAME_REFERENCE:
            raise Refused(Reason.NOT_PERMITTED, "too many of your sides have this reference: use another")
        add_search_work(block, SEARCH_STEP_WORK)
        yield prefix


def _require_not_sent_by(books: Books, block: BlockContext, operation: Instruct, sender: bytes) -> None:
    for part in side_prefixes(books, block, sender, operation.trade_day, operation.own_reference):
        block.effort.note(SlowPath.USED_OWN_REFERENCE)
        subject = own_reference_subject(sender, operation.trade_day, operation.own_reference)
        digest, firm = operation.digest, _compared_as(books, block, operation)
        for key, row in islice(books.rows(InstructionRow, part), 2):
            is_same = subject in side_subjects(row) and firm(row.counterparty) == firm(operation.counterparty)
            is_same &= len({row.reference, operation.reference} - {""}) < 2
            is_same &= _is_named_by_reference(key, row) or _is_named_by_reference(operation.id, operation)
            digests = row.legs_digest + row.former_digests + row.stated_digest
            if is_same and sender != operation.by and digest not in digests:
                is_same = _has_own_accounts(books, key, row, operation)
            if is_same and (digest in digests or has_terms(books, block, key, row, operation, operation.legs)):
                raise Repeated(key)


def _has_own_accounts(books: Books, identifier: bytes, row: InstructionRow, side: Instruct) -> bool:
    """Return whether a small instruction has a side's own accounts. Each account may number its trades from 1."""
    if row.leg_count > LEGS_IN_BASE_COST:
        return False
    firm = holder_of(books, side.by)
    return _accounts_of(books, firm, legs_of(books, identifier)) == _accounts_of(books, firm, side.legs)


def _compared_as(books: Books, block: BlockContext, side: Instruct | InstructionRow) -> Callable[[bytes], bytes]:
    """Return the function that maps an account to the firm or account that matching compares."""
    if block.has(Gate.FIRMS_MATCH) and side.counterparty:
        if holder_of(books, side.by) != holder_of(books, side.counterparty):
            return lambda account: account and holder_of(books, account)
    return bytes


def _is_named_by_reference(identifier: bytes, side: Instruct | InstructionRow) -> bool:
    text = side.own_reference  # Letter case beyond ASCII depends on the version of Python.
    salts = [message_salt(text), *[own_reference_salt(text)] * text.isascii()]
    return any(identifier == object_id(Instruct.code, side.by, salt) for salt in salts)


def settled_in_parts(books: Books, identifier: bytes, row: InstructionRow) -> int:
    return (books.row(Pieces, Pieces.key(identifier if row.is_principal else row.pair)) or Pieces()).settled


def has_terms(
    books: Books,
    block: BlockContext,
    identifier: bytes,
    row: InstructionRow,
    side: Instruct | InstructionRow,
    legs: Iterable[Leg | LegRow],
) -> bool:
    """Return whether a small instruction has a side's dates, and its ``legs`` in any order.

    After a partial settlement, the whole quantity is compared instead of the amounts.
    """
    if row.leg_count > LEGS_IN_BASE_COST or _OUTLINE(row) != _OUTLINE(side):
        return False
    firm = _compared_as(books, block, side)
    ours, theirs = (
        sorted((firm(leg.giver), firm(leg.taker), leg.asset, leg.amount) for leg in each)
        for each in (legs_of(books, identifier), legs)
    )
    if (settled := settled_in_parts(books, identifier, row)) and [x[:3] for x in ours] == [x[:3] for x in theirs]:
        return any(one[3] + settled == other[3] for one, other in zip(ours, theirs, strict=True))
    return ours == theirs
