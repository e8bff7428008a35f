"""Registered names. A name confusable with another owner's is refused, and the refusal names the owner."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from functools import lru_cache
from typing import ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party, Table, TableRow
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.lookalikes import name_keys, skeleton_with_marks
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.reasons import Reason


class NameKind(IntEnum):
    """The namespaces of names. Names of different kinds never conflict."""

    TICKER = 0
    INSTRUMENT = 1
    PARTY = 2
    LEI = 3
    """Legal entity identifiers. An LEI is not a chosen name, but it too belongs to one party only."""


@dataclass(frozen=True, slots=True)
class Lookalike(TableRow):
    """The first name registered among a group of names that look alike (table LOOKALIKES), and its owner.

    The owner is an instrument (12 bytes) or a party (32 bytes). ``uses`` counts the registers in which the instrument
    has that name.
    """

    table: ClassVar[Table] = Table.LOOKALIKES

    kind: NameKind
    text: str
    owner: bytes
    uses: int = 1


def _key(books: Books, kind: NameKind, text: str, *, by_spelling: bool) -> bytes:
    """Return the key of a registered name that looks like ``text``, or else the key under which to register it."""
    *spelled, key = name_keys(kind, text)
    if not spelled or not by_spelling:
        return key
    first = books.row(Lookalike, key)
    is_other = first is not None and skeleton_with_marks(first.text) != skeleton_with_marks(text)
    return spelled[0] if is_other or books.row(Lookalike, spelled[0]) is not None else key


def owner_of(books: Books, kind: NameKind, text: str) -> bytes | None:
    """Return the owner of a name, or of one that looks like it; None if the name is free."""
    row = books.row(Lookalike, _key(books, kind, text, by_spelling=True))
    return None if row is None else row.owner


def require_distinct(books: Books, kind: NameKind, text: str, owner: bytes, rules_version: int) -> None:
    """Refuse with ``looks_alike``, naming the other owner, if somebody else has a name that looks like this one."""
    row = books.row(Lookalike, _key(books, kind, text, by_spelling=Gate.VOWEL_SIGNS.applies(rules_version)))
    if row is not None and row.owner != owner:
        raise Refused(Reason.LOOKS_ALIKE, rule=f"looks like {_owner_text(row)}")


def require_unlike_founders(books: Books, block: BlockContext, name: str, owner: bytes) -> None:
    """Refuse with ``looks_alike`` if ``name`` looks like the name of a founder other than ``owner``.

    The table of names can miss such a founder: a genesis before rules version 6 stores only one row for all founders
    whose names differ only in vowel signs.
    """
    *spelled, _ = name_keys(NameKind.PARTY, name)
    if not spelled or not block.has(Gate.VOWEL_SIGNS) or owner_of(books, NameKind.PARTY, name) == owner:
        return
    for founder in _by_key(block.spec.founders).get(spelled[0], ()):
        party = books.row(Party, account := genesis_account_id(founder))
        if account != owner and party is not None and party.name == founder:
            raise Refused(Reason.LOOKS_ALIKE, rule=f"looks like {founder}")


@lru_cache(8)
def _by_key(names: tuple[str, ...]) -> dict[bytes, list[str]]:
    found: dict[bytes, list[str]] = {}
    for name in names:
        found.setdefault(name_keys(NameKind.PARTY, name)[0], []).append(name)
    return found


def take_name(books: Books, kind: NameKind, text: str, owner: bytes, rules_version: int) -> None:
    """Reserve a name for its owner. Call ``require_distinct`` first."""
    key = _key(books, kind, text, by_spelling=Gate.VOWEL_SIGNS.applies(rules_version))
    row = books.row(Lookalike, key)
    uses = 1 if row is None else row.uses + 1
    books.put(Lookalike, key, Lookalike(kind, text if row is None else row.text, owner, uses))


def free_name(books: Books, kind: NameKind, text: str, owner: bytes) -> None:
    """Release one use of a registered name, and delete its row after the last use.

    Nothing changes if the row belongs to another owner, which can happen if genesis members have lookalike names.
    """
    for key in name_keys(kind, text):
        row = books.row(Lookalike, key)
        if row is not None and row.owner == owner:
            books.put(Lookalike, key, Lookalike(kind, row.text, row.owner, row.uses - 1) if row.uses > 1 else None)
            return


def _owner_text(row: Lookalike) -> str:
    if row.kind is NameKind.PARTY:
        return row.text
    return f"{row.text} of {row.owner.rstrip(bytes(1)).decode('ascii', 'replace')}"
