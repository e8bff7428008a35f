"""Counts a party's accounts for its limits, from which finished programs are exempt.

A finished program's account stays its deployer's, because units can still arrive there. Once the party has many
accounts, such programs are listed separately. The rules that read all live accounts at each movement then stay bounded.
"""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.orders import MAX_ACCOUNTS_TOGETHER
from p2pledger.market.conditions.parties import PartyAccount, finished_prefix, live_accounts_of
from p2pledger.market.conditions.programs import is_finished_program
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate


def count_accounts(books: Books, block: BlockContext, party: bytes) -> int:
    """Return the number of accounts that count against a party's limits.

    If the party is near a limit, this first moves its finished programs to a separate list, which is not counted.
    """
    accounts = list(live_accounts_of(books, party))
    if len(accounts) < MAX_ACCOUNTS_TOGETHER or not block.has(Gate.ONLY_LIVE_PROGRAMS_COUNT):
        return len(accounts)
    finished = [] if books.is_empty(Table.PROGRAMS) else [each for each in accounts if is_finished_program(books, each)]
    for program in finished:
        books.put(PartyAccount, party + program, None)
        books.put(PartyAccount, finished_prefix(party) + program, PartyAccount())
    return len(accounts) - len(finished)
