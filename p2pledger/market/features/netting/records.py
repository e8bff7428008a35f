"""Finds the nets and entries of some accounts in a stored cycle, without an index that would cost memory per trade."""

from __future__ import annotations

from bisect import bisect
from collections.abc import Iterator, Set
from itertools import islice

from p2pledger.engine.ledger.books import Readable, decode_row
from p2pledger.market.features.netting.cycles import CycleRow, Entry, Net, rank_of
from p2pledger.market.features.settlement.indexes import PARTICIPATIONS
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.reading.access import Reading


def nets_of(
    state: Readable, cycle: bytes, accounts: Set[bytes], after: bytes | None = None
) -> Iterator[tuple[bytes, Net]]:
    """Yield the nets of these accounts in key order. Each run of other accounts' nets costs one seek."""
    ordered = sorted(accounts)
    while page := state.scan(Net.table, Net.prefix(cycle), after, 1):
        [(key, data)] = page
        asset, account = key[21:37], key[37:69]
        if account in accounts:
            yield key, decode_row(Net, data)
            after = key
        elif (at := bisect(ordered, account)) < len(ordered):
            after = (int.from_bytes(Net.key(cycle, asset, ordered[at]), "big") - 1).to_bytes(len(key), "big")
        else:
            after = Net.prefix(cycle, asset).ljust(len(key), b"\xff")


def entries_of(
    read: Reading, cycle: bytes, accounts: Set[bytes], after: bytes | None = None
) -> Iterator[tuple[bytes, Entry]]:
    """Yield entries in key order, including all with a leg of these accounts; without accounts, all."""
    found = _own_entries(read, cycle, accounts) if accounts and read.has_indexes else None
    if found is None:
        return read.books.rows(Entry, Entry.prefix(cycle), after)
    return ((key, found[key]) for key in sorted(found) if key > (after or b""))


def _own_entries(read: Reading, cycle: bytes, accounts: Set[bytes]) -> dict[bytes, Entry] | None:
    """Find these accounts' entries through their own instructions, stopping once the legs add up to their gross totals.

    Return None if a scan of the cycle is cheaper, or if an account receives in an instruction without taking part.
    """
    books, found = read.books, dict[bytes, Entry]()
    missing = sum(net.gives + net.takes for _, net in nets_of(read.version, cycle, accounts))
    row = books.row(CycleRow, CycleRow.key(cycle))
    candidates = islice(read.candidates(PARTICIPATIONS, InstructionRow, accounts), row.entered if row else 0)
    while missing:
        if (candidate := next(candidates, None)) is None:
            return None
        key = Entry.key(cycle, rank_of(*candidate))
        if (entry := books.row(Entry, key)) is not None:
            found[key] = entry
            missing -= sum(leg.amount for leg in entry.legs for side in (leg.giver, leg.taker) if side in accounts)
    return found
