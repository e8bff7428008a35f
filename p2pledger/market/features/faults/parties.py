"""Finds the parties of a scheduled task from the declarations of the features, so that no feature lists them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import fields, is_dataclass

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow
from p2pledger.market.feature import Catalogue, Feature, NotApplicable, StatusEvents
from p2pledger.market.holdings.due import DueItem


def consenting_parties(catalogue: Catalogue, books: Books, item: DueItem) -> tuple[bytes, ...]:
    """Return the accounts that together may cancel a task; none if somebody else could depend on it.

    Only the task's own feature knows that its list is complete. A central counterparty, for example, depends on tasks
    of trades that do not name it.
    """
    return _declared(books, item.reference, [each for each in catalogue if item.kind in each.scheduled_tasks])


def _declared(books: Books, reference: bytes, features: Iterable[Feature]) -> tuple[bytes, ...]:
    """Return the accounts that these features notify of status changes of the object with this reference."""
    accounts: list[bytes] = []
    for feature in features:
        for events in () if isinstance(feature.statement, NotApplicable) else feature.statement:
            if not isinstance(events, StatusEvents):
                continue
            key = events.row.key(reference) if issubclass(events.row, PartRow) else reference
            if (row := books.row(events.row, key)) is not None:
                accounts += events.accounts(books, key, row)
    return _existing(books, accounts)


def parties_of(catalogue: Catalogue, books: Books, item: DueItem) -> tuple[bytes, ...]:
    """Return the accounts that see a parked task and may retry it.

    These are the declared parties of its object. Failing that, they are the accounts that the task's feature names in
    its rows under the reference. That set may lack beneficiaries, such as the holders of a bond.
    """
    if declared := _declared(books, item.reference, catalogue):
        return declared
    named = [item.reference]
    for feature in catalogue:
        for kind in feature.rows if item.kind in feature.scheduled_tasks else ():
            if issubclass(kind, PartRow):
                named += _identifiers_in(books.row(kind, kind.key(item.reference)))
    return _existing(books, named)


def _identifiers_in(value: object) -> Iterator[bytes]:
    """Yield the byte strings in a row's fields. Lists are skipped: they name outsiders, such as price publishers."""
    if isinstance(value, bytes):
        yield value
    elif is_dataclass(value):
        for field in fields(value):
            yield from _identifiers_in(getattr(value, field.name))


def _existing(books: Books, accounts: Iterable[bytes]) -> tuple[bytes, ...]:
    return tuple(sorted({each for each in accounts if len(each) == 32 and books.account(each) is not None}))
