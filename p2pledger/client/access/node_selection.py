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
from p2pledger.client.api.client import CannotConnect, Client, NodeRefused, Place
from p2pledger.client.api.queries import Questions
from p2pledger.engine.directory.config import load_config, load_keypair
from p2pledger.engine.rpc.health import Health, PeerHealth
from p2pledger.engine.rpc.staleness import is_allowed
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import suggestion
from p2pledger.primitives.text.parsers import parse_json

__all__ = ["health_of", "other_places", "reach"]

_LEARN_WITHIN_S: Final = 3.0


async def health_of(own_node: Questions) -> Health:
    [text] = await own_node.query("health")
    told = parse_json(str(text))
    told["unheard"] = tuple(told["unheard"])
    peers = told.get("connected", ())
    told["connected"] = tuple(PeerHealth(*(peer[item.name] for item in fields(PeerHealth))) for peer in peers)
    return Health(**{item.name: told[item.name] for item in fields(Health) if item.name in told})


def other_places(institution: Institution) -> list[tuple[str, Place]]:
    """Return the names and addresses of the other validators, those in this institution's region first."""
    card = institution.card
    fixed = load_config(institution.folder).peer_addresses if card.has_node else {}
    contacts = sorted(institution.contacts(), key=lambda one: (one.region != card.region, one.key))
    return [
        (one.name, Place(*fixed.get(one.key, (one.host, one.port)), one.key))
        for one in contacts
        if one.key.hex() != card.node_key
    ]


@asynccontextmanager
async def reach(institution: Institution, consortium: Consortium, member: str, node: str) -> AsyncIterator[Client]:
    """Connect to a node for an institution, and yield the client.

    If no node accepts the session, raises CannotConnect or a node's refusal.
    """
    card, named = institution.card, other_places(institution)
    names = [name for name, _ in named] + [card.name] * card.has_node
    if node and node not in names:
        raise InvalidInput(f"there is no node {node!r}", hint=suggestion(node, names), code="unknown_node")
    own = [institution.place()] if card.has_node and node in ("", card.name) else []
    others = [place for name, place in named if node in ("", name) and not (own and name == card.name)]
    owner = member or card.name
    has_key = bool(member) or not card.has_node or owner in consortium.member_keys
    abroad = consortium.keypair(owner) if has_key else load_keypair(institution.folder)
    owner = consortium.session_name(member) if member else owner
    at_home = load_keypair(institution.folder) if own and not member else abroad
    own, others = [replace(one, keypair=at_home) for one in own], [replace(one, keypair=abroad) for one in others]
    known = KnownNodes(consortium.genesis.network_id, None if card.has_node else institution.directory)
    failures: list[P2PLedgerError] = []
    is_behind = False

    async with AsyncExitStack() as stack:
        loaded_here = [at_home] * (at_home is not abroad) + [abroad] * (not has_key)
        stack.push_async_callback(stop_signers, loaded_here)

        async def first_of(places: Sequence[Place], keypair: Keypair, later: Sequence[Place]) -> Client | None:
            for place in places:
                opening = Client.connect(
                    place.host,
                    place.port,
                    consortium.genesis,
                    keypair,
                    name=owner,
                    node_key=place.node_key,
                    places=lambda: later if node else known.places(list(later), abroad),
                )
                try:
                    return await stack.enter_async_context(opening)
                except (CannotConnect, NodeRefused) as error:
                    failures.append(error)
            return None

        client = await first_of(own, at_home, own + others)
        if client is not None:
            health = await health_of(client)
            if not health.takes_submissions:
                _submit_elsewhere(client, card.name, others if has_key else [], abroad)
            is_behind = health.state not in ("voting", "following", "observing") and bool(others)
        if client is None or is_behind:
            other = await first_of(others, abroad, others)
            if other is None and client is not None and health.state in ("waiting", "catching_up") and not is_allowed():
                client = None  # Its books are old, and would be taken for those of today.
                failures.insert(0, CannotConnect(f"{health.state}: {health.sentence}", where=card.name))
            client = other or client
        if client is None:
            raise _failure(institution, failures)
        if not node:
            client.learn_places = known.learn
            if not card.has_node:  # Otherwise its node keeps the list.
                with trio.move_on_after(_LEARN_WITHIN_S), suppress(P2PLedgerError):
                    await known.learn(client)
        yield client


def _submit_elsewhere(client: Client, name: str, places: Sequence[Place], keypair: Keypair) -> None:
    async def move() -> None:
        if not places:
            hint = "Send it as a member, to a validator"
            raise InvalidInput(f"node {name} does not accept transactions", hint=hint, code="read_only")
        client.before_submit = None
        await client.move(lambda: places, keypair)

    client.before_submit = move


def _failure(institution: Institution, failures: Sequence[P2PLedgerError]) -> P2PLedgerError:
    for failure in failures:
        if failure.code == "stranger":
            failure.hint = f"{institution.card.name} has to be voted in first (see 'p2pledger docs running-a-network')"
            return failure
    for failure in failures:
        if failure.code == "wrong_genesis" and failure.hint:  # It says which side has to accept a restart.
            return failure
    why = " | ".join(f"{failure.where}: {failure.why or failure.what}" for failure in failures[:4])
    hint = "Look at yours with: p2pledger node status"
    if not institution.card.has_node:
        hint = "Try again. If the validators have changed, run 'p2pledger node join' with a newer network file"
    return CannotConnect("no node answers", where=str(institution.directory), why=why, hint=hint)
