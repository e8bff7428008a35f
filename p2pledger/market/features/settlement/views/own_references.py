"""Finds a firm's bookings by an own reference, in all of its accounts and whichever interface entered them."""

from __future__ import annotations

from collections.abc import Iterator, Set

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of, signer_of
from p2pledger.market.conditions.retired import is_retired
from p2pledger.market.features.settlement.indexes import (
    REFERENCES,
    derived_identifier,
    own_reference_subject,
    reference_subject,
)
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.features.settlement.views.sides import status_of
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.instructions import Instruct, message_salt, normalise_reference, own_reference_salt
from p2pledger.primitives.market.sides import daily_salt
from p2pledger.primitives.names import object_id
from p2pledger.primitives.responses.matching import OwnSides


def own_sides(read: Reading, fields: Fields) -> OwnSides:
    """The sides with an own reference that an account or its sub-accounts have sent."""
    account, reference = fields.binary("account", 32), fields.text("own_reference", most=35)
    read.scope.require("the trades of", [account])
    firm = holder_of(read.books, account)
    managed = read.managed(read.accounts(firm)) if account == firm else ()
    accounts = {account, *(each for each in managed if signer_of(read.books, each) == account)}
    sides = find_sides(read, accounts, reference)
    return OwnSides(firm, tuple(status_of(read, key, sides[key]) for key in sorted(sides)))


def find_sides(read: Reading, accounts: Set[bytes], reference: str, trade_day: int = 0) -> dict[bytes, InstructionRow]:
    """Return these senders' sides with an own reference, ignoring letter case and leading zeros.

    The index has exact spellings. A FIX or ISO 20022 reference in another mix of cases is found only on ``trade_day``.
    """
    subjects = spelling_subjects(reference)
    if trade_day:
        subjects |= {own_reference_subject(account, trade_day, reference) for account in accounts}
    found = dict(read.indexed(REFERENCES, subjects))
    for key in derived_identifiers(accounts, reference, trade_day):
        if row := read.books.row(InstructionRow, key):
            found[key] = row
    wanted = normalise_reference(reference)
    own = ((key, row) for key, row in found.items() if row.own_reference and row.by in accounts)
    return {key: row for key, row in own if normalise_reference(row.own_reference) == wanted}


def spelling_subjects(reference: str) -> set[bytes]:
    """Return the subjects in ``REFERENCES`` of a reference's usual spellings."""
    return set(map(reference_subject, _spellings(reference)))


def has_retired_side(books: Books, firm: bytes, reference: str) -> bool:
    """Return whether a firm has used this own reference for a matched side that has since retired.

    This finds the sides whose identifier does not follow from the reference, such as those of a FIX session. They leave
    a mark under the reference when they retire. Use ``derived_identifiers`` for all other sides.
    """
    return any(is_retired(books, own_reference_subject(firm, 0, each)) for each in _spellings(reference))


def _spellings(reference: str) -> set[str]:
    normal = normalise_reference(reference)
    padded = [normal.zfill(width) for width in range(36)] if normal.isdecimal() else []
    return {reference, normal, normal.lower(), normal.title(), *padded}


def derived_identifiers(accounts: Set[bytes], reference: str, trade_day: int) -> Iterator[bytes]:
    """Yield the identifiers that an own reference has in every scope but a FIX session."""
    salts = {own_reference_salt(reference), message_salt(reference)}
    for account in accounts:
        yield from (object_id(Instruct.code, account, salt) for salt in salts)
        yield derived_identifier(account, reference)
        if trade_day:
            yield object_id(Instruct.code, account, daily_salt(account, reference, trade_day))


def day_of_scope(identifier: bytes, side: InstructionRow) -> int:
    """Return the day for which a side's own reference is unique; 0 unless its references restart each day."""
    day = side.first_trade_day or side.trade_day
    return day if identifier == object_id(Instruct.code, side.by, daily_salt(side.by, side.own_reference, day)) else 0
