"""Reads the voted message definitions, for the FIX and ISO 20022 gateways."""

from __future__ import annotations

from p2pledger.client.api.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.features.governance.rows import BylawRow
from p2pledger.primitives.market.definitions import Definition, read_definitions


async def fetch_definitions(client: Queries, bylaw: str) -> tuple[Definition, ...]:
    """Return a standard's definitions in the final state; none without a vote.

    It reads the row, because the view ``rulebook`` walks through all parties.
    """
    key = BylawRow.key(bylaw.encode())
    before = (int.from_bytes(key) - 1).to_bytes(len(key))
    try:
        rows = dict((await client.rows(BylawRow.table, after=before, limit=1)).lines)
    except RequestFailed as error:
        if error.code != "bad_arguments":
            raise
        return ()  # The node's release has no votes.
    return read_definitions(bylaw, BylawRow.decode(rows[key]).text) if key in rows else ()
