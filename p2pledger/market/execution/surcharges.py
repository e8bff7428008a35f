"""Surcharges: a bound on the simple transactions of a block that run in Python (rules version 5).

A simple transaction is charged what the core takes (``chain/work.py``), and voters can check that sum. But the state
decides whether the rules in Python are needed, which take a hundred times longer. So execution adds a surcharge:

    what the transaction names       bears a surcharge     without budget left
    no flags                         never                 runs
    only assets in ``_RULED``        if it is refused      ``block_full``
    any other flag                   always                ``block_full``

The table depends on the state before the transaction and on its receipt, never on the core that runs it. A core leaves
each transaction that bears a surcharge to Python, so only this module counts. ``block_full`` follows from the flags
alone, so the compiled core gives it at the speed of a trade (``native/market/execute.c``).

Half of the budget serves whoever comes first. The other half is reserved in equal parts for the makers of the block's
batches, so a flood through one node cannot shut out the clients of another.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import AssetFlag, Table
from p2pledger.market.conditions.permissions import presumed_flags
from p2pledger.market.holdings.stop import current_stop
from p2pledger.primitives.chain.transactions import Lock, Release, Transaction, Transfer
from p2pledger.primitives.chain.work import MAX_SIMPLE_OPERATIONS, surcharge_of

_RULED: Final = int(AssetFlag.HOLDERS | AssetFlag.PERMISSIONED | AssetFlag.CLAIMS)
_OPEN: Final = 1
_SPENT: Final = 2


class Guarding(IntEnum):
    """The rows of the table above."""

    UNGUARDED = 0
    RULED = 1
    GUARDED = 2


def guarding_of(books: Books, transaction: Transaction) -> Guarding:
    """Classify a transaction on the state before it. One that is not simple has paid for Python already."""
    operations = [each for each in transaction.operations if isinstance(each, Transfer | Lock | Release)]
    if not len(transaction.operations) == len(operations) <= MAX_SIMPLE_OPERATIONS:
        return Guarding.UNGUARDED
    if current_stop(books) is not None:
        return Guarding.GUARDED
    accounts = map(books.account, {transaction.fee_payer, *_accounts_in(operations)})
    asset_flags = [row.flags for row in map(books.asset, {each.asset for each in operations}) if row is not None]
    if any(row is not None and row.flags for row in accounts) or any(flags & ~_RULED for flags in asset_flags):
        return Guarding.GUARDED
    return Guarding.RULED if any(asset_flags) or (asset_flags and presumed_flags(books)) else Guarding.UNGUARDED


def _accounts_in(operations: Sequence[Transfer | Lock | Release]) -> Iterator[bytes]:
    for each in operations:
        yield from (each.source, each.target) if isinstance(each, Transfer) else (each.account, each.controller)


class Surcharges:
    """The budget of one block. The last surcharge may exceed it."""

    def __init__(self, branch: core.Branch, batches: Sequence[core.Columns], max_work: int, work: int) -> None:
        """``max_work`` is the block's limit, and ``work`` the static work of its batches."""
        self._branch = branch
        self._budget = max(max_work - work, max_work // 4, 1)
        self._makers = len({columns.maker for columns in batches})
        self._by_maker = Counter[bytes]()
        self.spent = 0

    def has_room(self, maker: bytes) -> bool:
        """Return whether the next transaction in a batch of this maker may bear a surcharge."""
        is_within_share = 2 * self._makers * self._by_maker[maker] < self._budget
        return 2 * self.spent < self._budget or (is_within_share and self.spent < self._budget)

    def mode(self, maker: bytes) -> int:
        """Return the argument ``surcharges`` of ``Branch.execute_plain``."""
        return _OPEN if self.has_room(maker) else _SPENT

    def charge(self, maker: bytes, transaction: Transaction, guarding: Guarding, *, succeeded: bool) -> None:
        """Count a transaction that was executed."""
        if guarding is Guarding.GUARDED or (guarding is Guarding.RULED and not succeeded):
            surcharge = surcharge_of(transaction.operations, self._branch.count(Table.PERMISSIONS))
            self.spent += surcharge
            self._by_maker[maker] += surcharge
