"""Finds a producer's stakes by scanning the table incrementally, so that no block costs a full scan.

Table STAKES is ordered by identifiers, and anybody may add rows to it, even for another producer's key. A producer that
read all of it for every block could be silenced by dust. So each lookup scans a bounded range from where the last one
ended, wrapping around, until it has found as many rows as table STAKED counts. Known rows are read by identifier. A
small table is read whole each time. If a key has very many rows, only the largest are kept: a tiny stake hardly ever
wins.

Eligibility is decided by a single row, never by this list, which is a local cache and may be incomplete.
"""

from __future__ import annotations

from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections.pos import stake_of
from p2pledger.engine.ledger.elections.stake_total import stake_total
from p2pledger.engine.ledger.tables import Stake, Staked, Table

_PAGE_ROWS: Final = 1_000
_PAGES_PER_LOOKUP: Final = 4
"""The pages of the table that one lookup reads."""
_MAX_ROWS: Final = 1_024
_MAX_KEYS: Final = 8_192


def total_stake(version: core.Version) -> int | None:
    """Return the sum of all stakes; None if the state stores no sum and has too many staked keys to add up."""
    if (total := stake_total(Books(version))) and total.is_complete:
        return total.amount
    rows = version.scan(Table.STAKED, limit=_MAX_KEYS + 1)
    return sum(Staked.decode(data).amount for _, data in rows) if len(rows) <= _MAX_KEYS else None


class StakeFinder:
    """The known stake rows of some keys, from any fork."""

    def __init__(self) -> None:
        self._stake_ids: dict[bytes, set[bytes]] = {}
        self._scan_cursors: dict[bytes, bytes] = {}
        """By key, the position at which the scan resumes; absent if it starts at the beginning of the table."""

    def stakes_of(self, version: core.Version, key: bytes) -> tuple[tuple[bytes, Stake], ...]:
        """Return (identifier, row) of a key's known stakes in this state, ordered by identifier."""
        counted = version.get(Table.STAKED, key)
        wanted = 0 if counted is None else Staked.decode(counted).rows
        known = self._stake_ids.setdefault(key, set())
        found: dict[bytes, Stake] = {}
        for name in sorted(known):
            row = stake_of(version, name)
            if row is not None and row.key == key:
                found[name] = row
        for _ in range(_PAGES_PER_LOOKUP):
            if len(found) >= wanted:
                break
            page = version.scan(Table.STAKES, after=self._scan_cursors.pop(key, None), limit=_PAGE_ROWS)
            found.update((name, row) for name, data in page if (row := Stake.decode(data)).key == key)
            if len(page) == _PAGE_ROWS:
                self._scan_cursors[key] = page[-1][0]
        if len(known | found.keys()) > _MAX_ROWS:
            best = sorted(found, key=lambda name: (-found[name].amount, name))[:_MAX_ROWS]
            found = {name: found[name] for name in best}
            known.clear()
        known.update(found)
        return tuple(sorted(found.items()))
