"""Finds the parties that a mistyped name may mean, with work that does not grow with their number.

Names are stored under the hashes of their skeletons, so the name's variants with one typing error are looked up. Larger
errors are recognised only among the first parties of the table, which on a small ledger are all.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from string import ascii_lowercase, digits
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions.lookalikes import Lookalike, NameKind, owner_of
from p2pledger.primitives.market.lookalikes import key_of_skeleton, skeleton
from p2pledger.primitives.names import MAX_PARTY_NAME_BYTES

_MAX_SCANNED: Final = 1_000
_MAX_VARIANTS: Final = 8_192
_ALPHABET: Final = skeleton(ascii_lowercase + digits)


def candidate_parties(books: Books, text: str) -> dict[str, bytes]:
    """Return the accounts of the parties with which to compare an unknown name, by their names."""
    found = {party.name: account for account, party in islice(books.rows(Party), _MAX_SCANNED)}
    if len(found) < _MAX_SCANNED:
        return found
    variants = islice(_variants(skeleton(text[:MAX_PARTY_NAME_BYTES])), _MAX_VARIANTS)
    rows = (books.row(Lookalike, key_of_skeleton(NameKind.PARTY, each)) for each in variants)
    for account in (owner_of(books, NameKind.PARTY, text), *(row.owner for row in rows if row)):
        if account and (party := listed_party(books, account)):
            found[party.name] = account
    return found


def listed_party(books: Books, account: bytes) -> Party | None:
    """Return a party's entry if a scan finds it. A reader's state hides investors from scans, but not from lookups."""
    return next((party for _, party in books.rows(Party, account)), None)


def _variants(name: str) -> Iterator[str]:
    """Yield the name with one character dropped, swapped with the next, inserted or replaced."""
    alphabet = sorted(set(_ALPHABET + name))
    for at in range(len(name) + 1):
        head, tail = name[:at], name[at:]
        yield head + tail[1:]
        yield head + tail[1:2] + tail[:1] + tail[2:]
        for character in alphabet:
            yield head + character + tail
            yield head + character + tail[1:]
