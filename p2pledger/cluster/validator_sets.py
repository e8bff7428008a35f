"""Reads the current and the scheduled validator sets from a running node."""

from __future__ import annotations

from p2pledger.client.access.remote import RemoteNetwork, table_rows
from p2pledger.client.api.client import Client
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.engine.node.epochs import Epochs
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators


async def validator_sets(remote: RemoteNetwork, node: str) -> tuple[int, int, list[tuple[int, Validators]], set[bytes]]:
    """Ask a node for the current and the scheduled validator sets.

    Return its height, the next block's epoch, the sets as (first epoch, validators), and the keys that were convicted
    of signing twice.
    """
    async with remote.connect(node=node) as client:
        return await sets_of(client, remote.consortium.genesis)


async def sets_of(client: Client, genesis: Genesis) -> tuple[int, int, list[tuple[int, Validators]], set[bytes]]:
    """Read the current and the scheduled validator sets over an open connection.

    Return the height, the next block's epoch, the sets as (first epoch, validators), and the keys that were convicted
    of signing twice.
    """
    height, tables = await table_rows(client, (Table.VALIDATORS,))
    # Read apart: while the validators change, blocks may follow faster than two queries.
    tables |= (await table_rows(client, (Table.EVIDENCE,)))[1]
    epoch = Epochs(genesis).epoch_after(height)
    sets: list[tuple[int, Validators]] = []
    for key, data in sorted(tables[Table.VALIDATORS].items()):
        first = int.from_bytes(key, "big")
        if first <= epoch:
            sets.clear()
        sets.append((first, ValidatorsRow.decode(data).validators(first)))
    return height, epoch, sets, {key[:32] for key in tables[Table.EVIDENCE]}
