"""Selects the node that serves the commands of an institution.

The institution's own node is used if it has caught up. Otherwise the validators are tried in order, and its own node
last. Where its own node takes no submissions, the client moves to a validator when it first submits. Later the client
leaves any node that is not current (``rpc/failover.py``), and learns of new validators (``known_nodes.py``).
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import fields, replace
from typing import Final

import trio

from p2pledger.client.access.consortium import Consortium
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.known_nodes import KnownNodes
from p2pledger.client.access.rotated_keys import spare_keys
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.directory.config import CONFIG_FILE, load_config, load_keypair
from p2pledger.engine.network.handshake import RELEASE_TOO_OLD
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import Endpoint, NodeRefused, RequestFailed
from p2pledger.engine.rpc.health import Health, PeerHealth, PeerPerformance, StageLatency
from p2pledger.engine.rpc.staleness import is_stale_allowed
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.parsers import parse_json

_DISCOVERY_TIMEOUT_S: Final = 3.0


async def health_of(own_node: Queries) -> Health:
    [text] = await own_node.query("health")
    reported = parse_json(str(text))
    reported["unheard"] = tuple(reported["unheard"])
    for name, kind in ("connected", PeerHealth), ("latencies", StageLatency), ("performance", PeerPerformance):
        known = {item.name for item in fields(kind)}
        reported[name] = tuple(
            kind(**{key: line[key] for key in known & line.keys()}) for line in reported.get(name, ())
        )
    return Health(**{item.name: reported[item.name] for item in fields(Health) if item.name in reported})


def other_endpoints(institution: Institution) -> list[tuple[str, Endpoint]]:
    """Return the names and addresses of the other validators, those in this institution's region first."""
    card = institution.card
    fixed = institution.fixed_addresses()
    contacts = sorted(institution.contacts(), key=lambda one: (one.region != card.region, one.key))
    return [
        (one.name, Endpoint(*fixed.get(one.key, (one.host, one.port)), one.key))
        for one in contacts
        if one.key.hex() != card.node_key
    ]


@asynccontextmanager
async def connect_institution(
    institution: Institution, consortium: Consortium, member: str, node: str
) -> AsyncIterator[Client]:
    """Connect to a node for an institution, and yield the client.

    If no node accepts the session, raises CannotConnect or a node's refusal.
    """
    card, named = institution.card, other_endpoints(institution)
    names = [name for name, _ in named] + [card.name] * card.has_node
    if node and node not in names:
        raise InvalidInput(f"there is no node {node!r}", hint=suggest_name(node, names), code="unknown_node")
    asks_own = card.has_node and node in ("", card.name)
    if asks_own and member and named and not node:  # A member's session also works after the node's disk was lost.
        asks_own = (institution.node_folder / CONFIG_FILE).exists()
    own = [institution.local_endpoint()] if asks_own else []
    others = [place for name, place in named if node in ("", name) and not (own and name == card.name)]
    if node:
        listed = institution.listed_node_keys(node)
        others.sort(key=lambda place: place.node_key not in listed)
    owner = member or card.name
    has_key = bool(member) or not card.has_node or owner in consortium.member_keys
    abroad = consortium.keypair(owner) if has_key else load_keypair(institution.node_folder)
    owner = consortium.session_name(member) if member else owner
    at_home = load_keypair(institution.node_folder) if own and not member else abroad
    own, others = [replace(one, keypair=at_home) for one in own], [replace(one, keypair=abroad) for one in others]
    known = KnownNodes(consortium.genesis.network_id, None if card.has_node else institution.directory)
    failures: list[P2PLedgerError] = []
    is_behind = False

    async with AsyncExitStack() as stack:
        loaded_here = [at_home] * (at_home is not abroad) + [abroad] * (not has_key)
        stack.push_async_callback(stop_signers, loaded_here)

        async def connect_to_first(
            endpoints: Sequence[Endpoint], keypair: Keypair, later: Sequence[Endpoint]
        ) -> Client | None:
            for place in endpoints:
                opening = Client.connect(
                    place.host,
                    place.port,
                    consortium.genesis,
                    keypair,
                    name=owner,
                    node_key=place.node_key,
                    places=lambda: later if node else known.endpoints(list(later), abroad),
                    spare_keys=lambda: (
                        spare_keys(institution.directory, consortium.genesis) if owner == card.name else ()
                    ),
                )
                try:
                    return await stack.enter_async_context(opening)
                except (CannotConnect, NodeRefused) as error:
                    failures.append(error)
            return None

        client = await connect_to_first(own, at_home, own + others)
        if client is not None:
            try:
                health = await health_of(client)
            except RequestFailed as error:  # A node that repairs its store at its start refuses the query.
                client = None
                failures.append(CannotConnect(error.what, where=card.name))
        if client is not None:
            if not health.takes_submissions:
                _redirect_submissions(client, card.name, own, others if has_key else [], abroad)
            is_behind = health.state not in ("voting", "following", "observing") and bool(others)
        if client is None or is_behind:
            # The own node may recover, and may have the only index.
            other = await connect_to_first(others, abroad, others + own)
            if other is not None and own and has_key and load_config(institution.node_folder).read_only:
                _redirect_submissions(other, card.name, own, others, abroad)
            if (
                other is None
                and client is not None
                and health.state in ("waiting", "catching_up")
                and not is_stale_allowed()
            ):
                client = None  # Its books are old, and would be taken for those of today.
                failures.insert(0, CannotConnect(f"{health.state}: {health.sentence}", where=card.name))
            client = other or client
        if client is None:
            raise _connection_error(institution, failures)
        if own and not member:
            client.own_node = own[0]
        if not node:
            client.discover_endpoints = known.discover_from
            if not card.has_node:  # Otherwise its node keeps the list.
                with trio.move_on_after(_DISCOVERY_TIMEOUT_S), suppress(P2PLedgerError):
                    await known.discover_from(client)
        yield client


def _redirect_submissions(
    client: Client, name: str, own: Sequence[Endpoint], others: Sequence[Endpoint], keypair: Keypair
) -> None:
    """Make the client leave its own node before each submission. It may still read there, and use the index."""
    switching = trio.Lock()

    async def switch_node() -> None:
        if not switching.locked() and client.node.node_key != own[0].node_key:
            return
        if not others:
            hint = "Send it as a member, to a validator"
            raise InvalidInput(f"node {name} does not accept transactions", hint=hint, code="read_only")
        async with switching:
            if client.node.node_key == own[0].node_key:
                try:
                    await client.switch_endpoints(lambda: others, keypair)
                finally:
                    client.failover_endpoints = lambda: [*others, *own]

    client.before_submit = switch_node


def _connection_error(institution: Institution, failures: Sequence[P2PLedgerError]) -> P2PLedgerError:
    for failure in failures:
        if failure.code == "stranger":
            ways = "voted in first (see 'p2pledger docs running-a-network')"
            if not institution.card.has_node:
                ways += ", or registered under this name on a network with party_access=1 ('p2pledger docs investors')"
            failure.hint = (
                f"{institution.card.name} has to be {ways}. If its key was replaced, put the new key file into keys/"
            )
            if not institution.card.has_node:
                failure.hint = (
                    f"If you have accepted an invitation, wait until its sponsor signs. Otherwise {failure.hint}"
                )
            return failure
    for failure in failures:
        if failure.code == "wrong_genesis" and failure.hint:  # It says which side has to accept a restart.
            return failure
        if failure.code == RELEASE_TOO_OLD:
            return failure
    why = " | ".join(f"{failure.where}: {failure.why or failure.what}" for failure in failures[:4])
    hint = "Look at yours with: p2pledger node status"
    if not institution.card.has_node:
        hint = "Try again. If the validators have changed, run 'p2pledger node join' with a newer network file"
    return CannotConnect("no node answers", where=str(institution.directory), why=why, hint=hint)
