"""Fetches the names of a network's nodes. ``Names`` resolves them, together with the names of parties.

A node has the name of its seat, or the one under which a vote admitted it as a reader. That is also how a block
producer joins under pos and dpos, where seats never change.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from p2pledger.api.client import Client, RequestFailed
from p2pledger.primitives.codec import Fields, decode

_VALIDATORS: Final = 7
_GOVERNANCE: Final = 53
_READERS: Final = b"\x01"
"""Two tables of the state, and the first byte of a reader's key. Unlike a view, nodes of all versions have rows."""
_PAGE: Final = 64


def node_names(
    engine: str, seats: Iterable[tuple[bytes, str]], readers: Iterable[tuple[bytes, str]]
) -> dict[bytes, str]:
    """Return names by node key, from seats in the order of their epochs. The last key of a name is its present one."""
    names: dict[bytes, str] = {}
    for key, name in (*seats, *readers) if engine in ("pos", "dpos") else (*readers, *seats):
        names.pop(key, None)
        names[key] = name
    return names


async def named_nodes(client: Client) -> dict[bytes, str]:
    """Return ``node_names`` of every node that has had a seat or is a reader."""
    seats, readers = [], []
    for _, row in await _rows(client, _VALIDATORS, b""):
        for values in row.array("seats", most=1_024):
            seat = Fields(values, what="seat", count=3)
            key, _, name = seat.binary("key", 32), seat.integer("weight"), seat.text("name", most=64)
            seats.append((key, name))
    with suppress(RequestFailed):  # A node of the first release has no such table.
        readers = [(key[1:33], row.text("name", most=64)) for key, row in await _rows(client, _GOVERNANCE, _READERS)]
    return node_names(client.genesis.engine, seats, readers)


async def _rows(client: Client, table: int, kind: bytes) -> list[tuple[bytes, Fields]]:
    found: list[tuple[bytes, Fields]] = []
    after = kind.ljust(81, b"\0") if kind else b""
    while True:
        lines = (await client.rows(table, after=after, limit=_PAGE)).lines
        for after, data in lines:
            if not after.startswith(kind):
                return found
            values = decode(data, limit_bytes=len(data), what="row")
            found.append((after, Fields(values, what="row", count=2, version=1)))
        if len(lines) < _PAGE:
            return found
