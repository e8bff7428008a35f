"""Finds the parties of a scheduled task from the declarations of the features, so that no feature lists them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import fields, is_dataclass

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.feature import NotApplicable
from p2pledger.ledger.market.holdings.due import DueItem
from p2pledger.ledger.market.lookup import all_features
from p2pledger.ledger.tables import PartRow


def declared_parties(books: Books, reference: bytes) -> tuple[bytes, ...]:
    """Return every account that a feature declares for the status events of this object; none for other objects."""
    accounts: list[bytes] = []
    for feature in all_features():
        for events in () if isinstance(feature.statement, NotApplicable) else feature.statement:
            key = events.row.key(reference) if issubclass(events.row, PartRow) else reference
            if (row := books.row(events.row, key)) is not None:
                accounts += events.accounts(books, key, row)
    return _existing(books, accounts)


def parties_of(books: Books, item: DueItem) -> tuple[bytes, ...]:
    """Return the accounts that see a parked task and may retry it.

    These are the declared parties of its object. Failing that, they are the accounts that the task's feature names in
    its rows under the reference. That set may lack beneficiaries, such as the holders of a bond.
    """
    if declared := declared_parties(books, item.reference):
        return declared
    named = [item.reference]
    for feature in all_features():
        for kind in feature.rows if item.kind in feature.scheduled_tasks else ():
            if issubclass(kind, PartRow):
                named += _identifiers_in(books.row(kind, kind.key(item.reference)))
    return _existing(books, named)


def _identifiers_in(value: object) -> Iterator[bytes]:
    """Lists are skipped: they name outsiders, such as the publishers of a price."""
    if isinstance(value, bytes):
        yield value
    elif is_dataclass(value):
        for field in fields(value):
            yield from _identifiers_in(getattr(value, field.name))


def _existing(books: Books, accounts: Iterable[bytes]) -> tuple[bytes, ...]:
    return tuple(sorted({each for each in accounts if len(each) == 32 and books.account(each) is not None}))
