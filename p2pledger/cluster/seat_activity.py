"""Finds out whether a member's seated node key is still at work, and whether the other validators form a quorum.

Both answers protect against an operator's mistake, and prove nothing: the validators are taken at their word.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import Final

import trio

from p2pledger.client.access.institution import Institution
from p2pledger.client.access.node_selection import health_of
from p2pledger.client.api.queries import Queries
from p2pledger.engine.directory.config import load_config
from p2pledger.engine.directory.contacts import Contacts, host_and_port
from p2pledger.engine.rpc.health import Health
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair

_ANSWER_TIMEOUT_S: Final = 5.0


async def poll_validators(
    institution: Institution, member_key: Keypair, contacts: Contacts, keys: Collection[bytes]
) -> dict[bytes, Health]:
    """Return the health of the nodes with these keys that answer. Each handshake proves the node's key."""
    card, genesis = institution.card, institution.network().genesis
    fixed = load_config(institution.node_folder).peer_addresses
    healths: dict[bytes, Health] = {}

    async def ask(key: bytes) -> None:
        contact = contacts.by_key.get(key)
        host, port = fixed.get(key) or host_and_port(contact.address if contact else card.address)
        with trio.move_on_after(_ANSWER_TIMEOUT_S), suppress(P2PLedgerError):
            async with Queries.connect(host, port, genesis, member_key, name=card.name, node_key=key) as node:
                healths[key] = await health_of(node)

    async with trio.open_nursery() as nursery:
        for key in keys:
            nursery.start_soon(ask, key)
    return healths


def hears(health: Health, name: str, key: bytes) -> bool:
    """Return whether the node with this health has lately heard from a validator, directly or through neighbours."""
    known = {peer.key for peer in health.connected} | {peer.key for peer in health.performance}
    return key.hex() in known and name not in health.unheard
