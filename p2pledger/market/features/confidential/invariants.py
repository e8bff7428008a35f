"""Invariants of confidential pools."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.conditions.pools import Income, Pool, PoolFreeze, PoolStatus
from p2pledger.market.features.confidential.rows import NoteRow
from p2pledger.market.features.confidential.verification import commit
from p2pledger.primitives.market.confidential import pool_account
from p2pledger.primitives.names import asset_text


def check_pools(state: Readable) -> Iterator[str]:
    """Check that each pool's notes sum to the pool's units.

    Also check that the free balance of the pool's account equals those units plus the undistributed income.
    """
    books = Books(state)
    for key, pool in books.rows(Pool):
        asset, name = key[1:17], asset_text(key[1:17])
        commitments = [row.commitment for _, row in books.rows(NoteRow, NoteRow.prefix(asset))]
        if len(commitments) != pool.notes:
            yield f"the pool of {name} counts {pool.notes} notes, and has {len(commitments)}"
        if core.ristretto_sum(b"".join([pool.seized, *commitments])) != commit(pool.units, pool.offset):
            yield f"the notes of {name} do not sum to its pool's units"
        if pool.status is PoolStatus.CLOSED and (pool.units or pool.notes):
            yield f"the pool of {name} is closed, and not empty"
        owed = Counter({pool.money: pool.proceeds} if pool.redemption else {asset: pool.units})
        for _, income in books.rows(Income, Income.prefix(asset)):
            owed[income.money] += income.left
        for each, _ in books.rows(Asset):
            if books.holding(each, pool_account(asset)).free != owed[each]:
                yield f"the pool of {name} does not hold the {owed[each]} of {asset_text(each)} that it owes"
    for key, _ in books.rows(PoolFreeze):
        if (order := books.row(OrderRow, key[33:65])) is None or order.status is not OrderStatus.STANDING:
            yield f"order {key[33:65].hex()} has ended, and still covers notes"
