"""Reads the voted message definitions, for the FIX and ISO 20022 gateways."""

from __future__ import annotations

import logging
from functools import lru_cache
from typing import Final

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.features.governance.rows import BylawRow
from p2pledger.primitives.market.definitions import Definition, is_well_formed, read_definitions

_log: Final = logging.getLogger("p2pledger.definitions")


async def fetch_definitions(client: Queries, bylaw: str) -> tuple[Definition, ...]:
    """Return a standard's definitions in the final state; none without a vote.

    It reads the row, because the view ``rulebook`` walks through all parties.
    """
    key = BylawRow.key(bylaw.encode())
    before = (int.from_bytes(key) - 1).to_bytes(len(key))
    try:
        rows = dict((await client.rows(BylawRow.table, after=before, limit=1)).lines)
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        return ()  # The node hides this row from the reader.
    return _read_and_report(bylaw, BylawRow.decode(rows[key]).text) if key in rows else ()


@lru_cache(maxsize=8)
def _read_and_report(bylaw: str, text: str) -> tuple[Definition, ...]:
    """Parse a bylaw. Rules before version 9 accept any text, so warn of a malformed one, once."""
    voted = read_definitions(bylaw, text)
    if not is_well_formed(bylaw, text):
        effect = f"only these apply: {', '.join(each.version for each in voted)}" if voted else "it restricts nothing"
        _log.warning("the bylaw %s has entries that are not VERSION=SHA256, so %s", bylaw, effect)
    return voted
