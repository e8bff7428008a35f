"""Fetches the decimals, node names and look-alike accounts that ``Names`` needs, and single parties by name.

A node has the name of its seat, or the one under which a vote admitted it as a reader. That is also how a block
producer joins under pos and dpos, where seats never change.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.shared_reads import SharedReads
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.names import node_names
from p2pledger.primitives.responses.queries import RowsAnswer

_VALIDATORS_TABLE: Final = 7
_LOOKALIKES_TABLE: Final = 22
PARTY_NAME_KIND: Final = 2
"""The code for a party's name in the ledger's table of registered names."""
LEI_KIND: Final = 3
_GOVERNANCE_TABLE: Final = 53
_READERS_PREFIX: Final = b"\x01"
"""The first byte of a reader's row key. Rows are read directly because, unlike views, all releases serve them."""
_PAGE_SIZE: Final = 64
_ASSETS_PAGE_SIZE: Final = 1_000


async def all_decimals(client: Queries) -> dict[bytes, int]:
    """Return the decimals of every asset."""
    known: dict[bytes, int] = {}
    after = b""
    while True:
        lines = (await client.assets(after=after, limit=_ASSETS_PAGE_SIZE)).lines
        known.update({line.asset: line.decimals for line in lines})
        if len(lines) < _ASSETS_PAGE_SIZE:
            return known
        after = lines[-1].asset


async def fetch_node_names(client: SharedReads) -> dict[bytes, str]:
    """Return the names, by node key, of all past and present validators and of the read-only nodes."""
    seats = [seat for row in (await rows_of_kind(client, _VALIDATORS_TABLE)).values() for seat in decode_seats(row)]
    try:
        rows = await rows_of_kind(client, _GOVERNANCE_TABLE, _READERS_PREFIX)
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        rows = {}  # A guest knows only the validators.
    readers = [(key[1:33], _decode_single_field(row).text("name", most=64)) for key, row in rows.items()]
    return node_names(client.genesis.engine, seats, readers)


def decode_seats(row: bytes) -> list[tuple[bytes, str]]:
    """Return the node keys and names in the row of a validator set. Raises PeerFault."""
    seats = []
    for values in _decode_single_field(row).array("seats", most=1_024):
        seat = Fields(values, what="seat", count=3)
        node_key, _, name = seat.binary("key", 32), seat.integer("weight"), seat.text("name", most=64)
        seats.append((node_key, name))
    return seats


async def accounts_shadowed_by_names(client: SharedReads, names: Iterable[str]) -> frozenset[bytes]:
    """Return the existing accounts whose hexadecimal identifier is used as one of these names.

    An account that the client may not read counts as existing.
    """
    found = set()
    for account in {bytes.fromhex(name) for name in names if re.fullmatch(" *[0-9a-fA-F]{64} *", name)}:
        try:
            await client.party(account)
        except RequestFailed as error:
            if error.code == "unknown_account":
                continue
        found.add(account)
    return frozenset(found)


async def rows_of_kind(client: SharedReads, table: int, kind: bytes = b"") -> dict[bytes, bytes]:
    """Return the rows of a public table, or of one kind in it."""
    found: dict[bytes, bytes] = {}
    after = kind.ljust(81, b"\0") if kind else b""
    while True:
        lines = (await client.rows(table, after=after, limit=_PAGE_SIZE)).lines
        found.update(line for line in lines if line[0].startswith(kind))
        if len(lines) < _PAGE_SIZE or not (after := lines[-1][0]).startswith(kind):
            return found


def _decode_single_field(row: bytes) -> Fields:
    return Fields(decode(row, limit_bytes=len(row), what="row"), what="row", count=2, version=1)


async def fetch_accounts_named(
    client: SharedReads, texts: Sequence[str], kind: int = PARTY_NAME_KIND
) -> dict[str, bytes]:
    """Return the accounts of the parties whose names look like these texts, by their exact names."""
    if not texts:
        return {}
    from p2pledger.primitives.market.lookalikes import name_keys

    keys = [key for text in texts for key in name_keys(kind, text)]
    return dict(map(decode_name_row, (await fetch_rows(client, _LOOKALIKES_TABLE, keys)).values()))


def decode_name_row(row: bytes) -> tuple[str, bytes]:
    """Return the name or LEI in a row of the table of look-alikes, and its party. Raises PeerFault."""
    fields = Fields(decode(row, limit_bytes=len(row), what="name"), what="name", count=5, version=1)
    _, name, account = fields.integer("kind"), fields.text("text"), fields.binary("owner", 32)
    return name, account


async def fetch_rows(client: SharedReads, table: int, prefixes: Sequence[bytes]) -> dict[bytes, bytes]:
    """Return the rows with these 32-byte keys. A shorter prefix gets up to two, which shows whether it is unique."""
    found: dict[bytes, bytes] = {}
    queries = [("rows", (table, _key_before(prefix), 1 if len(prefix) == 32 else 2)) for prefix in prefixes]
    for prefix, reply in zip(prefixes, await client.read_shared(RowsAnswer, queries), strict=True):
        if isinstance(reply, RequestFailed):
            if reply.code == "not_entitled" and len(prefix) < 32:
                continue  # A guest must give the whole key.
            raise reply
        found.update(line for line in reply.lines if line[0].startswith(prefix))
    return found


def _key_before(prefix: bytes) -> bytes:
    first = int.from_bytes(prefix[:32].ljust(32, b"\0"))
    return (first - 1).to_bytes(32) if first else b""
