"""Asks the running nodes of a cluster or an institution for their health."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.directory import ClusterState, is_institution
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.node_selection import health_of
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.cluster.status import status_of
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.health import Health
from p2pledger.primitives.errors import P2PLedgerError

NO_ANSWER: Final = "no_answer"
_TIMEOUT_S: Final = 5.0


async def states_of(directory: Path) -> dict[str, tuple[str, str]]:
    """Return (state, description) for each running node, by name.

    A node that does not answer in time has the state ``NO_ANSWER``.
    """
    return {name: state_of(health) for name, health in (await healths_of(directory)).items()}


def state_of(health: Health | None) -> tuple[str, str]:
    if health is None:
        return NO_ANSWER, f"it runs, and did not answer within {_TIMEOUT_S:.0f} s"
    return health.state, health.sentence


async def healths_of(directory: Path) -> dict[str, Health | None]:
    """Return the health of each node that runs, by name; None for one that hangs."""
    states: dict[str, Health | None] = {}

    async def query(remote: RemoteNetwork, name: str) -> None:
        states[name] = None
        with trio.move_on_after(_TIMEOUT_S), suppress(P2PLedgerError):
            async with remote.connect(node=name) as client:
                try:
                    states[name] = await health_of(client)
                except RequestFailed:  # It repairs its store, or the reader is a guest.
                    del states[name]

    if is_institution(directory):
        institution = Institution.load(directory)
        if institution.card.has_node:
            states[institution.card.name] = None
            try:
                with trio.move_on_after(_TIMEOUT_S):
                    states[institution.card.name], _ = await status_of(institution, compare=False)
            except CannotConnect:
                return {}
    elif (state := ClusterState.load(directory)) is not None and state.supervisor.is_alive:
        remote = RemoteNetwork(directory)
        async with trio.open_nursery() as nursery:
            for node in state.nodes:
                if node.is_alive and node.port:
                    nursery.start_soon(query, remote, node.name)
    return dict(sorted(states.items()))
