"""The request numbers of the queries that a node sends to its peers.

An answer repeats its query's number but not its kind, so the number alone decides which protocol gets it.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise
from typing import Final


def require_disjoint(table: Mapping[str, range]) -> Mapping[str, range]:
    """Return the table. Raises ValueError if two kinds of query share a number."""
    for lower, upper in pairwise(sorted(table, key=lambda kind: table[kind].start)):
        if table[lower].stop > table[upper].start:
            raise ValueError(f"the request numbers of {lower} and {upper} overlap")
    return table


def _only(number: int) -> range:
    return range(number, number + 1)


REQUEST_NUMBERS: Final = require_disjoint(
    {
        "last_vote": _only(0),  # last_vote.py
        "storage": _only(1),  # gaps.py
        "turns": range(2, 2**60),  # gaps.py: the epoch itself
        "height_claim": range(2**60, 2**61),  # read_index.py: by the probe's sequence number
        "detour": _only(2**62 - 16),  # detours.py
        "release": _only(2**62 - 1),  # peer_reports.py
    }
)
