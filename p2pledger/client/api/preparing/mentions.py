"""Finds the accounts and books that a call's fields mention, so that they can be read before the call is parsed.

The result is only a guess. A text that it misses is looked up when the parser meets it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any

from p2pledger.client.api.generated.signers import SIGNER_FIELDS
from p2pledger.client.api.preparing.references import has_account, lookup_plan
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.splitting import split_items, split_record
from p2pledger.primitives.notation.values import operation_kind
from p2pledger.primitives.schema.fields import Account, Field
from p2pledger.primitives.schema.schemas import ListOf, Record, Row

type PlainCall = Sequence[tuple[str, Mapping[str, Any]]]
"""The names and normalised fields of one transaction's operations."""
type _Scanner = Callable[[Any, list[str]], None]


class Mentions:
    """The texts in a call that name accounts, the likely signers among them, and those that name books.

    Raises InvalidInput ``unknown_operation``.
    """

    __slots__ = ("accounts", "books", "call", "signers")

    def __init__(self, call: PlainCall) -> None:
        self.call = call
        self.accounts: list[str] = []
        self.signers: list[str] = []
        self.books: list[str] = []
        for name, fields in call:
            singles, compounds, may_name_book = _fields_to_scan(name)
            for key, signs in singles:
                if type(text := fields.get(key)) is str and text:
                    self.accounts.append(text)
                    if signs:
                        self.signers.append(text)
            for key, scan in compounds:
                if value := fields.get(key):
                    with suppress(InvalidInput):  # The parser reports it, with its place.
                        scan(value, self.accounts)
            if may_name_book and type(book := fields.get("book")) is str:
                self.books.append(book)
                if venue := book.strip().partition("@")[2]:
                    self.accounts.append(venue)


def _scanner(field: Field) -> _Scanner:
    """Return a function that adds the accounts in a value of this field to a list."""
    if isinstance(field, ListOf):
        scan_item = _scanner(field.item)

        def scan(value: Any, found: list[str]) -> None:
            for item in split_items(field, value)[: field.most]:
                scan_item(item, found)

    elif isinstance(field, Record | Row):
        scanners = [(part.name, _scanner(part)) for part in field.form if has_account(part)]

        def scan(value: Any, found: list[str]) -> None:
            parts = value if type(value) is dict else split_record(field, value)
            for key, scan_part in scanners:
                if part := parts.get(key):
                    scan_part(part, found)

    else:

        def scan(value: Any, found: list[str]) -> None:
            if type(value) is str and value:
                found.append(value)

    return scan


@lru_cache(1_024)
def _fields_to_scan(name: str) -> tuple[list[tuple[str, bool]], list[tuple[str, _Scanner]], bool]:
    """Return an operation's account fields with whether each probably signs, its lists and records with accounts, and
    whether it may name a book.
    """
    kind = operation_kind(name)
    singles = [each.name for each in kind.form if isinstance(each, Account)]
    signers = SIGNER_FIELDS.get(kind.code, singles[:1])
    compounds = [(each.name, _scanner(each)) for each in kind.form if has_account(each) and each.name not in singles]
    return [(each, each in signers) for each in singles], compounds, lookup_plan(name).complete_trading is not None
