"""The history of a customer's shares in omnibus accounts. No units move when they change, so they have no events."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.history.marks import ENDED_SHARE
from p2pledger.market.index.reader import IndexReader
from p2pledger.market.reading.access import PAGE, Reading, optional
from p2pledger.market.reading.frozen import frozen_share
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.frozen import FrozenLine, FrozenUnits
from p2pledger.primitives.responses.shares import ShareHistory, ShareVersion


def share_history(index: IndexReader, newest: Reading, fields: Fields) -> ShareHistory:
    """Return a page of a customer's shares between two heights, in the accounts that the reader may look through."""
    customer, first, last = fields.binary("customer", 32), fields.integer("first"), fields.integer("last")
    after, last = optional(fields, "after", 56), min(last, newest.block.height)
    keys = {key for key, _ in newest.indexed(SHARES, {customer})}
    if first < (unmarked := index.last_without_share_marks):
        ended = index.deletions(Table.BENEFICIARIES, first + 1, unmarked)
        keys.update(key for _, key, _ in ended if key[48:] == customer)
    for _, height, number in index.marks(customer[:8]):
        if number == ENDED_SHARE and height > first:
            keys.update(
                key for _, key, _ in index.rows_between(Table.BENEFICIARIES, height, height) if key[48:] == customer
            )

    def versions(key: bytes) -> Iterator[ShareVersion]:
        is_resumed = key[:48] == after[:48]
        start = min(last, int.from_bytes(after[48:]) if is_resumed else first)
        opening = None if is_resumed else index.row(Table.BENEFICIARIES, key, start)
        changes = index.rows_between(Table.BENEFICIARIES, start + 1, last, key)
        for height, _, row in chain([(start, key, opening)] if opening else (), changes):
            amount = Beneficiary.decode(row).amount if row else 0
            yield ShareVersion(key[:32], key[32:48], height, index.time_at(height) or 0, amount)

    shown = (
        key for key in sorted(keys) if key > after[:48] and newest.scope.looks_through(key[:32], key[32:48], customer)
    )
    lines = tuple(islice(chain.from_iterable(map(versions, shown)), PAGE))
    return ShareHistory(
        lines, lines[-1].account + lines[-1].asset + lines[-1].height.to_bytes(8) if len(lines) == PAGE else b""
    )


def frozen_shares(read: Reading, fields: Fields) -> FrozenUnits:
    """Return a page of a customer's frozen shares. The last line's account and asset are the next page's cursor."""
    customer, after = fields.binary("customer", 32), optional(fields, "after", 48)
    lines = (
        FrozenLine(key[:32], key[32:48], frozen_share(read, key[:32], key[32:48], customer, share.amount))
        for key, share in read.indexed(SHARES, {customer})
        if key[:48] > after and read.scope.looks_through(key[:32], key[32:48], customer)
    )
    return FrozenUnits(tuple(islice((line for line in lines if line.amount), PAGE)))
