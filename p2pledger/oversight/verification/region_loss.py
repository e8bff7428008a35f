"""Finds the regions whose loss would leave the other validators without a quorum, for ``p2pledger node doctor``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.directory import is_institution
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.cluster.validator_sets import validator_sets
from p2pledger.engine.directory.config import GENESIS_FILE, NETWORK_FILE, load_manifest
from p2pledger.engine.network.topology import Topology
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators, quorum_of
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.text.display import escape_invisible

_ANSWER_S: Final = 20.0


@dataclass(frozen=True, slots=True)
class _Seat:
    name: str
    weight: int
    region: str


def region_check(directory: Path | None, manifest: Path | None) -> dict[str, Any] | None:
    """Return the ``node doctor`` check of which regions' loss would stop the network.

    Return None if there is neither a network manifest nor an institution to take regions from.

    Validators are those of the network in ``directory``, or else the nodes of the manifest. A manifest places them by
    name; an institution also knows the regions that validators announce.
    """
    if directory is None or not (directory / GENESIS_FILE).is_file():
        if manifest is None:
            return None
        planned = load_manifest(manifest)
        seats = [_Seat(name, 1, planned.region_of(name)) for name in planned.nodes]
        return _validated(seats, quorum_of(len(seats)), "the nodes of the manifest")
    if manifest is None and (directory / NETWORK_FILE).is_file():
        manifest = directory / NETWORK_FILE
    announced: Mapping[bytes, str] = {}
    if is_institution(directory):
        announced = {contact.key: contact.region for contact in Institution.load(directory).contacts()}
    elif manifest is None:
        return None
    topology = Topology() if manifest is None else load_manifest(manifest)
    genesis = load_genesis(directory)
    validators, source = trio.run(_in_force, directory, genesis)
    seats = [
        _Seat(seat.name or seat.key.hex(), seat.weight, topology.region_of(seat.name) or announced.get(seat.key, ""))
        for seat in validators.members
    ]
    # Under pow and pos one producer is enough.
    needed = 1 if genesis.engine in ("pow", "pos") else validators.quorum
    return _validated(seats, needed, source, is_announced=manifest is None)


async def _in_force(directory: Path, genesis: Genesis) -> tuple[Validators, str]:
    """Return the validators to check, and a description of their source."""
    if genesis.engine not in ("simplex", "poa"):
        return genesis.validator_set, f"the validators of the genesis; under {genesis.engine} others may write blocks"
    try:
        with trio.fail_after(_ANSWER_S):
            height, _, sets, _ = await validator_sets(RemoteNetwork(directory), "")
    except P2PLedgerError, trio.TooSlowError:
        return genesis.validator_set, "the validators of the genesis, because no node answers"
    return sets[0][1], f"the validators at height {height:,}"


def _validated(seats: list[_Seat], needed: int, source: str, *, is_announced: bool = False) -> dict[str, Any]:
    total = sum(seat.weight for seat in seats)
    names = sorted({seat.region for seat in seats if seat.region})
    weights = {name: sum(seat.weight for seat in seats if seat.region == name) for name in names}
    critical = [name for name in names if total - weights[name] < needed]
    unplaced = sorted(seat.name for seat in seats if not seat.region)
    advice = [
        f"without {name}, weight {total - weights[name]} of {total} is left and {needed} is needed" for name in critical
    ]
    if critical:
        found = f"the loss of {' or '.join(critical)} would stop the network"
        advice.append("move validators to other regions, or add some there")
    else:
        found = "not all validators have a known region" if unplaced or not seats else "any one region may be lost"
    who = ", ".join(unplaced) or "the validators"
    if unplaced and is_announced:
        advice.append(f"{who} should set region in the node's config.json, and restart the node")
    elif unplaced or not seats:
        advice.append(f"place {who} in the regions of a manifest, for --network")
    return {
        "name": "regions",
        "ok": True,  # The machine is fit all the same, which is what the exit code tells.
        "found": escape_invisible(f"{found} (by {source})"),
        "advice": escape_invisible("; ".join(advice)),
        "warning": bool(advice),
        "critical": critical,
        "unplaced": unplaced,
        "weights": weights,
        "needed_weight": needed,
    }
