"""What a trail is about, and which rows belong to it: those that name it in their key or their value."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.conditions.parties import holder_of
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, legs_of, principal_of
from p2pledger.ledger.market.features.settlement.views import concerns
from p2pledger.ledger.market.reading.access import Reading
from p2pledger.ledger.tables import Asset, Party, Table, holding_key
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.descriptions import meant
from p2pledger.primitives.text.display import plain_of
from p2pledger.reports.names import find_assets, find_party
from p2pledger.reports.successors import successors_of
from p2pledger.reports.trail.rows import account_text

__all__ = ["BOOKKEEPING", "KINDS", "OF_INSTRUCTIONS", "Subject", "find_subject", "subject_of"]

KINDS: Final = ("instrument", "party", "instruction")
BOOKKEEPING: Final = frozenset(
    {
        Table.REPLAY, Table.ENGINE, Table.DUE, Table.MATCHING, Table.LOOKALIKES, Table.HOLDER_SUMS,
        Table.PARTY_ACCOUNTS, Table.PAYMENT_QUEUE, Table.ORDERS_OVER,
    }
)  # fmt: skip
"""Queues and look-up tables, which only repeat other rows."""
OF_INSTRUCTIONS: Final = (Table.INSTRUCTIONS, Table.LEGS, Table.AFFIRMATIONS)
"""Their keys begin with an instruction."""
_MOST_NAMED: Final = 5


@dataclass(frozen=True, slots=True)
class Subject:
    """``marks`` are the bytes that name it: an ISIN or asset, a party's accounts, an instruction with its match
    and its successors.

    ``holdings``: the keys of those that an instruction moves.
    """

    kind: str
    name: str
    marks: tuple[bytes, ...]
    holdings: frozenset[bytes] = frozenset()

    def is_in(self, *parts: bytes | None) -> bool:
        """Whether any of these bytes name it."""
        return any(mark in part for part in parts if part for mark in self.marks)

    def covers(self, table: Table, key: bytes, before: Books, after: Books) -> bool:
        """Whether the change that a block made to a row belongs to the trail."""
        if self.is_in(key, before.read(table, key), after.read(table, key)):
            return True
        if self.kind == "instruction":
            if table is not Table.HOLDINGS or key not in self.holdings:
                return False
            rows = ((before.row(InstructionRow, mark), after.row(InstructionRow, mark)) for mark in self.marks)
            return any(new is not None and new.is_locked and new != old for old, new in rows)
        if table in (Table.INSTRUCTIONS, Table.AFFIRMATIONS):
            return any(self.is_in(leg.giver, leg.taker, leg.asset) for leg in legs_of(after, key[:32]))
        return False


def subject_of(books: Books, kind: str, marks: Sequence[bytes]) -> Subject:
    """The subject that the first mark names. Of the other marks a party keeps those that are its accounts."""
    first = marks[0]
    if kind == "instrument":
        return Subject(kind, plain_of(first), (first,))
    if kind == "party":
        owned = [account for account in marks[1:] if holder_of(books, account) == first]
        return Subject(kind, account_text(books, first), (first, *owned))
    key, row = principal_of(books, first)
    family = [key, *successors_of(books, key)]
    legs = [leg for each in family for leg in legs_of(books, each)]
    moved = frozenset(holding_key(leg.asset, side) for leg in legs for side in (leg.giver, leg.taker))
    pairs = [pair for each in family if (pair := principal_of(books, each)[1].pair)]
    return Subject(kind, row.reference or key.hex(), (*family, *pairs), moved)


def find_subject(read: Reading, text: str, kind: str = "") -> Subject:
    """What a user means, of one of ``KINDS`` or any.

    InvalidInput ``unknown_subject`` with the nearest name, ``ambiguous_subject``, or ``not_entitled``.
    """
    if kind not in ("", *KINDS):
        raise InvalidInput(f"{kind!r} is no kind of subject", hint=f"Write {' or '.join(KINDS)}", code="usage")
    books, found, references = read.books, list[Subject](), set[str]()
    if kind in ("", "instrument"):
        with suppress(InvalidInput):
            found.append(subject_of(books, "instrument", [find_assets(books, text)]))
    if kind in ("", "party"):
        with suppress(InvalidInput):
            found.append(subject_of(books, "party", read.accounts(find_party(books, text))))
    if kind in ("", "instruction"):
        digits = text.lower() if re.fullmatch("[0-9a-fA-F]{4,64}", text) else "-"
        for key, row in books.rows(InstructionRow):
            if concerns(read, key, row):
                references.add(row.reference)
                if row.reference == text != "" or key.hex().startswith(digits):
                    found.append(subject_of(books, "instruction", [key]))
    within = {mark for each in found for mark in each.marks[1:]}  # Successors may keep their trade's reference.
    found = [each for each in dict.fromkeys(found) if each.marks[0] not in within]
    if not found:
        assets = [asset_text(asset) for asset, _ in books.rows(Asset)]
        known = [*assets, *(each.partition("@")[0] for each in assets), *(row.name for _, row in books.rows(Party))]
        hint = meant(text, [*known, *references - {""}]) or "Give an ISIN, a party's name or an instruction's reference"
        what = f"there is no {kind or 'instrument, party or instruction'} {text!r} at height {read.place.height}"
        raise InvalidInput(what, hint=hint, code="unknown_subject")
    if len(found) > 1:
        why = ", ".join(f"{each.kind} {plain_of(each.marks[0])[:17]}" for each in found[:_MOST_NAMED])
        hint = "Say which with --kind, or give the first digits of the instruction's identifier"
        raise InvalidInput(f"{text!r} names {len(found)} things", why=why, hint=hint, code="ambiguous_subject")
    if found[0].kind == "party" and not read.scope.may_read(found[0].marks[0]):
        raise InvalidInput(str(read.scope.refusal(f"the trail of {text}")), code="not_entitled")
    return found[0]
