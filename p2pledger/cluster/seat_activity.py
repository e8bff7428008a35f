"""Finds out whether a member's seated node key is at work or has voted, and whether the others form a quorum.

The answers protect against an operator's mistake, and prove nothing: the validators are taken at their word.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import Final

import trio

from p2pledger.client.access.institution import Institution
from p2pledger.client.access.node_selection import health_of
from p2pledger.client.access.remote import table_rows
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.directory.contacts import Contacts, host_and_port
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.health import Health
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.votes import Certificate
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair

_ANSWER_TIMEOUT_S: Final = 5.0
_SEARCHED_BLOCKS: Final = 128
"""How many of a seat's first blocks, and how many of its newest, are searched for a vote."""


async def poll_validators(
    institution: Institution, member_key: Keypair, contacts: Contacts, keys: Collection[bytes]
) -> dict[bytes, Health]:
    """Return the health of the nodes with these keys that answer. Each handshake proves the node's key."""
    card, genesis = institution.card, institution.network().genesis
    fixed = institution.fixed_addresses()
    healths: dict[bytes, Health] = {}

    async def query(key: bytes) -> None:
        contact = contacts.by_key.get(key)
        host, port = fixed.get(key) or host_and_port(contact.address if contact else card.address)
        with trio.move_on_after(_ANSWER_TIMEOUT_S), suppress(P2PLedgerError):
            async with Queries.connect(host, port, genesis, member_key, name=card.name, node_key=key) as node:
                healths[key] = await health_of(node)

    async with trio.open_nursery() as nursery:
        for key in keys:
            nursery.start_soon(query, key)
    return healths


def hears(health: Health, name: str, key: bytes) -> bool:
    """Return whether the node with this health has lately heard from a validator, directly or through neighbours."""
    known = {peer.key for peer in health.connected} | {peer.key for peer in health.performance}
    return key.hex() in known and name not in health.unheard


async def unused_seat_height(client: Client, key: bytes) -> int | None:
    """Return the first height of a serving key's seat, or None if a block shows its vote or cannot be read."""
    height, tables = await table_rows(client, (Table.VALIDATORS,))
    rows = {int.from_bytes(epoch, "big"): data for epoch, data in tables[Table.VALIDATORS].items()}
    signers = {epoch: ValidatorsRow.decode(data).validators(epoch).signer_index(key) for epoch, data in rows.items()}
    first_epoch = min(epoch for epoch, signer in signers.items() if signer is not None)
    heights = range(first_epoch * client.genesis.parameters.epoch_blocks + 1, height + 1)
    for each in sorted({*heights[:_SEARCHED_BLOCKS], *heights[-_SEARCHED_BLOCKS:]}):
        try:
            answer = await client.block(each)
        except RequestFailed:
            return None
        if Block.decode(answer.block).header.proposer == key:
            return None
        if answer.finalisation:
            certificate = Certificate.decode(answer.finalisation)
            signer = signers[max(epoch for epoch in signers if epoch <= certificate.epoch)]
            if signer in dict(certificate.signatures):
                return None
    return heights.start
