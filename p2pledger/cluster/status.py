"""The queries of ``node status`` and ``node invite`` to a running network."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import load_genesis, node_directory
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.client.access.node_selection import health_of, other_endpoints
from p2pledger.client.access.remote import HOST, RemoteNetwork
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.light.client import LightClient
from p2pledger.cluster.rules import rules_standing
from p2pledger.engine.directory.config import load_config, load_keypair
from p2pledger.engine.directory.contacts import Contact, Contacts
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import Endpoint, RequestFailed
from p2pledger.engine.rpc.health import Health
from p2pledger.engine.server.observability.journal import last_message
from p2pledger.engine.server.safety_stop import STOP_HINT, stop_in_force
from p2pledger.engine.server.validator_queries import state_root_after
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.errors import P2PLedgerError

_TIMEOUT_S: Final = 6.0


@dataclass(frozen=True, slots=True)
class PeerLine:
    """Another validator's status.

    ``root`` compares state roots at the lower of the two heights: ``same``, ``differs`` or ``unknown``.
    """

    name: str
    address: str
    region: str
    height: int | None = None
    root: str = "unknown"
    trouble: str = "no answer"


async def status_of(institution: Institution, *, compare: bool) -> tuple[Health, list[PeerLine]]:
    """Return the health of an institution's node, and with ``compare`` the other validators' status.

    Raises CannotConnect ``not_running``.
    """
    genesis, keypair = load_genesis(institution.directory), load_keypair(institution.node_folder)
    contacts = {one.key: one for one in institution.contacts()}
    name, own, lines = institution.card.name, institution.local_endpoint(), list[PeerLine]()

    async def query(place: Endpoint) -> None:
        contact = contacts[place.node_key or b""]
        line = PeerLine(contact.name, contact.address, contact.region)
        with trio.move_on_after(_TIMEOUT_S):
            try:
                async with Queries.connect(
                    place.host, place.port, genesis, keypair, name=name, node_key=place.node_key
                ) as other:
                    height = (await other.status()).final_height
                    roots = {await state_root_after(one, min(height, health.height)) for one in (node, other)}
                    root = "unknown" if None in roots else "same" if len(roots) == 1 else "differs"
                    line = replace(line, height=height, root=root, trouble="")
            except P2PLedgerError as error:
                line = replace(line, trouble=error.why or error.what)
        lines.append(line)

    try:
        async with Queries.connect(own.host, own.port, genesis, keypair, name=name, node_key=own.node_key) as node:
            health = await health_of(node)
            async with trio.open_nursery() as nursery:
                for _, place in other_endpoints(institution) if compare else ():
                    if place.node_key in contacts:
                        nursery.start_soon(query, place)
    except CannotConnect as error:
        last = last_message(institution.node_folder / "node.log")
        raise CannotConnect(
            f"node {name} is not accepting connections",
            where=error.where,
            why=f"its last logged event is '{last}'" if last else "it has never run",
            hint=STOP_HINT
            if stop_in_force(institution.node_folder)
            else "Unless it is still starting: p2pledger node run",
            code="not_running",
        ) from None
    except P2PLedgerError as error:
        if error.code == "handshake_timeout":
            error.what, error.why = f"node {name} is running, but does not answer", error.what
            error.hint = "Check whether its process is paused or overloaded, and restart it if it hangs"
        raise
    return health, sorted(lines, key=lambda line: line.name)


async def verified_newest_header(client: Client) -> Header | None:
    """Return the newest header that a node proves final; None if it can prove none yet. Raises PeerFault."""
    try:
        header = await LightClient(client.genesis).sync(client)
    except P2PLedgerError as error:
        if not isinstance(error, RequestFailed) and error.code != "node_behind":
            raise
        return None
    return header if header.height else None


async def invitation(directory: Path) -> NetworkFile:
    """Return a network file with the current validators and the newest block, from an institution or a cluster."""
    remote = RemoteNetwork(directory)
    genesis = remote.consortium.genesis
    if remote.institution is not None:
        network, contacts = remote.institution.network(), Contacts.of(remote.institution.contacts())
    else:
        nodes = [node for node in remote.state.nodes if node.port]
        contacts = Contacts.of(Contact(bytes.fromhex(node.key), node.name, HOST, node.port) for node in nodes)
        degree = load_config(node_directory(directory, remote.state.nodes[0].name)).degree
        network = NetworkFile(genesis, (), degree=degree)
    async with remote.connect() as client:
        with suppress(RequestFailed):  # A guest gets no contacts.
            for values in await client.query("contacts"):
                contacts.add_if_newer(Contact.decode(values), genesis.network_id)
        if genesis.engine == "simplex":
            network = replace(network, trusted_header=await verified_newest_header(client))
    standing = await rules_standing(remote)
    seated = [one for one in contacts.by_key.values() if standing.validators.signer_index(one.key) is not None]
    return replace(network, nodes=tuple(seated), height=standing.height)
