"""Selects the index's postings (``market/history/subjects.py``) that a report on one party or security has to read.

A selection has at least the events that concern its subject. The report applies its own filter to them, as it does to
all events where there is no selection. So a selection changes what a report costs, and never what it says.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, islice
from operator import itemgetter
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.conditions.parties import (
    PartyAccount,
    finished_prefix,
    holder_of,
    sub_accounts_in,
    sub_accounts_of,
)
from p2pledger.market.history.packed import OF_ACCOUNT
from p2pledger.market.history.subjects import TRANSFORMED, security_keys
from p2pledger.market.index.mentions import POSITIONS, decode_instructions
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.schema.properties import Role

MAX_ACCOUNTS: Final = 2_000
"""A party with more accounts has so much of the market's business that reading all events is faster."""
_SENDER_AND_ORIGIN: Final = itemgetter(POSITIONS["by"], POSITIONS["origin"])


@dataclass(frozen=True, slots=True)
class Selection:
    """Keys of the index's postings, and the first height from which the index has them."""

    keys: frozenset[bytes]
    first: int


def select_accounts(index: IndexReader, accounts: Iterable[bytes]) -> Selection:
    return Selection(frozenset(OF_ACCOUNT + account for account in accounts), index.postings_from)


def select_security(index: IndexReader, asset: bytes) -> Selection | None:
    """Select the events of an asset's ISIN in all registers. None for a money."""
    keys = security_keys([asset])
    return Selection(frozenset({*keys, TRANSFORMED}), index.subjects_from) if keys else None


def select_trades(index: IndexReader, read: Reading, after: int, party: bytes, asset: bytes) -> Selection | None:
    """Select the settlements of a party's or an asset's trades above the height ``after``.

    A reader who may not read the party gets no selection, whose cost would reveal how much the party trades.
    """
    accounts = accounts_around(read.books, party) if party else None
    if accounts is None or not read.scope.may_read(party):
        return select_security(index, asset)
    # A novated trade counts as settled with the first of its sides, which may be the other party's.
    return select_accounts(index, accounts | _central_counterparties(index, after, read.block.height))


def accounts_around(books: Books, account: bytes) -> set[bytes] | None:
    """Return all accounts of an account's party: its own, its customers' and those at its brokers.

    Return None if there are more than ``MAX_ACCOUNTS``.
    """
    party = holder_of(books, account)
    listed = (key[32:] for prefix in (party, finished_prefix(party)) for key, _ in books.rows(PartyAccount, prefix))
    own = {account, party, *islice(listed, MAX_ACCOUNTS)}
    managed = (each for omnibus in own for _, each in sub_accounts_in(books, omnibus))
    accounts = own.union(islice(chain(managed, sub_accounts_of(books, party)), MAX_ACCOUNTS))
    return accounts if len(accounts) <= MAX_ACCOUNTS else None


def venue_accounts(index: IndexReader, height: int) -> set[bytes] | None:
    """Return at least the accounts of the parties that are venues, or have been since the index's postings begin.

    Return None if the index cannot list them.
    """
    if height < index.postings_from:
        return None
    books, accounts = Books(index.at(height)), set[bytes]()
    for party in index.keys_naming(Table.PARTIES, _before_postings(index), height, [encode(Role.VENUE.value)]):
        if (own := accounts_around(books, party)) is None:
            return None
        accounts |= own
    return accounts


def venue_senders(index: IndexReader, height: int) -> set[bytes] | None:
    """Like ``venue_accounts``, and also the former venues whose instructions have outlasted their role."""
    if (accounts := venue_accounts(index, height)) is None:
        return None
    for page in index.pages(Table.INSTRUCTIONS, _before_postings(index)):
        senders = (_SENDER_AND_ORIGIN(each.values) for each in decode_instructions(page))
        accounts.update(sender for sender, origin in senders if origin == Origin.VENUE)
    return accounts


def _before_postings(index: IndexReader) -> int:
    """Return the height after which the index has the events of accounts."""
    return max(index.base, index.postings_from - 1)


def _central_counterparties(index: IndexReader, after: int, last: int) -> set[bytes]:
    """Return the central counterparties of a period. One cannot be replaced while it has open sides."""
    first = max(after, index.base)

    def versions() -> Iterator[bytes | None]:
        yield from (row for page in index.pages(MarketRow.table, first, MarketRow.prefix()) for _, row in page)
        yield from (row for _, _, row in index.rows_between(MarketRow.table, first + 1, last, MarketRow.prefix()))

    return {MarketRow.decode(row).central_counterparty for row in versions() if row} - {b""}
