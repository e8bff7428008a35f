"""Changes parameters of a running cluster by a vote. Parameters that a genesis cannot hold can only be set this way."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

import trio

from p2pledger.cluster.local import Cluster
from p2pledger.primitives.chain.parameters import VOTE_ONLY_PARAMETERS, Parameters
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.schema.schemas import Operation

_TIMEOUT_S: Final = 120.0


def terms_to_vote(settings: Mapping[str, int], parameters: Parameters) -> dict[str, int]:
    """Return the settings that need a vote. With ``elastic``, the terms that are left out get usual values."""
    terms = {name: value for name, value in settings.items() if name in VOTE_ONLY_PARAMETERS}
    if not terms.get("elastic"):
        return terms
    return {
        "block_work": 500 * parameters.view_timeout_ms,
        "elastic_min_bytes": parameters.max_batch_bytes,
        "elastic_max_bytes": 2 * parameters.block_bytes,
        "elastic_step_bytes": parameters.max_batch_bytes,
        "latency_objective_ms": 500,
        "latency_band_ms": 100,
        **terms,
    }


async def vote(cluster: Cluster, changes: Mapping[str, int]) -> int:
    """Propose new parameter values and vote them through. Return the height of the last block under the old values."""
    consortium, voters = cluster.consortium, cluster.nodes[: cluster.genesis.validator_set.quorum]
    option = Option("yes", tuple(SetParameter(name, value).encode() for name, value in changes.items()))
    proposal = Propose(consortium.account(voters[0]), os.urandom(16), "Capacity", (option,))
    heights = []
    async with cluster.connect() as client:

        async def send(name: str, operation: Operation) -> None:
            payer, keys = consortium.account(name), [consortium.keypair(name)]
            outcome = await client.transact([operation], payer, keys, timeout_s=_TIMEOUT_S)
            outcome.check()
            heights.append(outcome.height)

        await send(voters[0], proposal)
        async with trio.open_nursery() as nursery:
            for name in voters:
                nursery.start_soon(send, name, CastVote(consortium.account(name), proposal.id, (1,)))
    return max(heights) + 1  # The block after the deciding vote enacts it.


async def put_in_force(cluster: Cluster, changes: Mapping[str, int]) -> None:
    """Change parameters by a vote, and wait until a node reports the new values."""
    await vote(cluster, changes)
    async with cluster.connect() as client:
        with trio.move_on_after(_TIMEOUT_S):
            while True:
                in_force = (await client.capacity()).statement.parameters
                if changes.items() <= {(line.name, line.value) for line in in_force}:
                    return
                await trio.sleep(0.05)
    raise InvalidInput(f"the vote on {', '.join(changes)} was accepted, but not enacted", code="usage")
