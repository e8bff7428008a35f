"""When contracts and published values are finished.

A contract is finished when it has ended and left no obligation. A published value applies from its day until the day of
the next value in its series. It is finished once nobody needs any of those days (``conditions/needed.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.needed import Need, first_needed_day, keep_from, needed
from p2pledger.market.conditions.published import PublishedValue, newest_value
from p2pledger.market.conditions.retired import remember
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.feature import Retention
from p2pledger.market.features.contracts.income import deliveries_of
from p2pledger.market.features.contracts.rows import ContractOf, ContractRow
from p2pledger.market.features.contracts.terms import needs_of_terms
from p2pledger.market.features.obligations.rows import DebtCause, OwedBy, obligation, obligation_id
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.text.dates import DAY_MS

_CAUSES: Final = (DebtCause.CONTRACT, DebtCause.COLLATERAL)
_MAX_ASSETS: Final = 64
"""The limit on assets that are searched for a side's debts. The contracts of a side with debts in more do not
retire.
"""


def _assets_owed(books: Books, debtor: bytes) -> list[bytes]:
    """Return the assets in which an account has obligations, up to one beyond the limit."""
    assets: list[bytes] = []
    after = None
    while len(assets) <= _MAX_ASSETS and (first := next(books.rows(OwedBy, OwedBy.prefix(debtor), after), None)):
        assets.append(first[0][33:49])
        after = OwedBy.key(debtor, assets[-1], b"\xff" * 32)
    return assets


def _contract_finished_ms(books: Books, key: bytes, row: ContractRow) -> int | None:
    return row.ended_ms or None


def _retire_contract(books: Books, block: BlockContext, key: bytes, row: ContractRow) -> int:
    identifier, cost = key[1:33], 3
    for side in (row.terms.by, row.terms.other):
        assets = _assets_owed(books, side)
        cost += len(assets)
        debts = (obligation_id(side, row.other(side), each, cause, identifier) for each in assets for cause in _CAUSES)
        if len(assets) > _MAX_ASSETS or any(obligation(books, each) is not None for each in debts):
            return cost
    books.put(ContractRow, key, None)
    for side in (row.terms.by, row.terms.other):
        books.put(ContractOf, ContractOf.key(side, identifier), None)
    remember(books, block, identifier)
    return cost


def _oldest_needed(books: Books, key: bytes) -> PublishedValue | None:
    """Return the oldest published value that must be retained in the price or rate series to which ``key`` belongs.

    It is the value in effect on the first day that open business may still read.
    """
    return newest_value(books, key[1:65], first_needed_day(books, key[1:33], key[33:65]))


def _value_finished_ms(books: Books, key: bytes, row: PublishedValue) -> int | None:
    if row.day >= needed(books).day:
        return None
    kept = _oldest_needed(books, key)
    return kept.day * DAY_MS if kept is not None and kept.day > row.day else None


def _retire_value(books: Books, block: BlockContext, key: bytes, row: PublishedValue) -> int:
    kept = _oldest_needed(books, key)
    assert kept is not None, "a value retires only when a later one replaces it"
    books.put(PublishedValue, key, None)
    keep_from(books, key[1:65], kept.day)
    return 2


def needs_of_contract(books: Books, block: BlockContext, key: bytes, row: ContractRow) -> Iterator[Need]:
    if not row.ended_ms:
        yield from needs_of_terms(books, block, row.terms, row.state, row.progress, row.rules_version, row.exercised)
        deliveries = deliveries_of(books, block, row)
        for owed in (*deliveries, *row.owed) if deliveries else ():
            yield Need(owed.asset, row.owed_at // DAY - 1)  # The calendars of an action and the contract may differ.


RETENTIONS: Final = (
    Retention(ContractRow, _contract_finished_ms, _retire_contract),
    Retention(PublishedValue, _value_finished_ms, _retire_value),
)
