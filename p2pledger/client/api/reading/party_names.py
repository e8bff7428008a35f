"""Reads the names of many accounts, in the newest state or an earlier one."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection
from typing import Final

from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.shared_reads import SharedReads
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.responses.queries import PartyAnswer

PARTIES_TABLE: Final = 6
_PAGE_SIZE: Final = 1_000


async def fetch_party_names(source: Queries, accounts: Collection[bytes]) -> dict[bytes, str]:
    """Return the name of each account, in the given order. It is empty if the account is no party's main account."""
    names, wanted = dict.fromkeys(accounts, ""), sorted(accounts)
    done = await _read_pages(source, wanted, names)
    if isinstance(source, SharedReads):
        replies = await source.read_shared(PartyAnswer, [("party", (account,)) for account in wanted[done:]])
        for account, reply in zip(wanted[done:], replies, strict=True):
            if isinstance(reply, RequestFailed):
                raise reply
            names[account] = reply.name
    else:
        names.update({account: (await source.party(account)).name for account in wanted[done:]})
    return names


async def _read_pages(source: Queries, wanted: list[bytes], names: dict[bytes, str]) -> int:
    """Fill in ``names`` from the table of parties while that is cheaper than lookups. Return how many are done."""
    parties_per_lookup = 10 if isinstance(source, SharedReads) else 100  # An index takes no batch of lookups.
    done = 0
    while done < len(wanted):
        before = max(0, int.from_bytes(wanted[done]) - 1).to_bytes(32)
        limit = min(_PAGE_SIZE, parties_per_lookup * (len(wanted) - done))
        try:
            lines = (await source.rows(PARTIES_TABLE, after=before, limit=limit)).lines
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise
            break  # A closed network does not list its parties.
        names.update({account: decode_party_name(row) for account, row in lines if account in names})
        first, done = done, bisect_right(wanted, lines[-1][0]) if len(lines) == limit else len(wanted)
        if (done - first) * parties_per_lookup < limit:
            break
    return done


def decode_party_name(row: bytes) -> str:
    """Return the name in a row of the table of parties. Raises PeerFault."""
    values = decode(row, limit_bytes=len(row), what="party")
    return Fields(values[1:2] if type(values) is tuple else values, what="party", count=1).text("name")
