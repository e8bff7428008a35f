"""Reads the starting point of a tuning from an existing network: its parameters, validators and links."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.consortium import load_genesis, validator_names
from p2pledger.client.access.directory import is_institution
from p2pledger.client.access.founding import FoundingFile
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import CannotConnect
from p2pledger.engine.directory.config import NETWORK_FILE, manifest_text
from p2pledger.engine.ledger.parameters_in_force import CapacityTerms
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.predict.placement import placed
from p2pledger.lab.bench.tune.settings import Point, Settings
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters, unused_parameter_warnings
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.responses.governance import RuleLine

_NOT_COPIED: Final = frozenset(
    {"least_fee", "block_reward", "halving_blocks", "voted_powers", "accredited_issuers", "replay_window"}
)
"""The parameters that are not copied.

They do not affect latency, but would block the benchmark's members, who have no money and sign in advance.
"""


def from_network(path: Path | str, rate: float, objective_ms: float, **options: Any) -> Settings:
    """Return settings that start from a network's own parameters and its number of validators.

    ``path`` is the directory of a cluster or an institution, a founding file, a network file or a genesis. A running
    network is asked for the values in force, and a cluster's links are kept. ``options`` are other fields of
    ``Settings``; a ``network`` manifest names the network's own validators. Raises BadConfiguration if there is no
    network, and InvalidInput unless its engine is simplex.
    """
    path = Path(path)
    genesis = _genesis(path)
    if genesis.engine != "simplex":
        why = f"its engine is {genesis.engine}"
        raise InvalidInput("only a simplex network can be tuned", where=str(path), why=why, code="usage")
    values, names = genesis.parameters.values_by_name(), sorted(seat.name for seat in genesis.validators)
    origin = f"the genesis of {path}"
    if path.is_dir() and (rules := trio.run(_rules_in_force, path)):
        values = {line.name: dict(line.facts)["value"] for line in rules if line.section == "parameters"}
        names = [line.name for line in rules if line.section == "validators"]
        origin = f"the parameters in force in {path}"
    elif path.is_dir():
        origin += " (no node answers, so later votes are not known)"
    usual = asdict(Parameters()) | asdict(CapacityTerms())
    start = {
        name: value
        for name, value in values.items()
        if (name in Point._fields or value != usual[name])
        and not (name in _NOT_COPIED or unused_parameter_warnings("simplex", [name]))
    }
    if manifest := options.pop("network", ""):
        Topology.parse(manifest).check_names(names)
    elif (path / NETWORK_FILE).is_file():
        manifest = manifest_text(path / NETWORK_FILE)
    count = options.pop("validators", len(names))
    options.setdefault("proposer", Institution.load(path).card.name if is_institution(path) else names[0])
    return Settings(
        rate,
        objective_ms,
        validators=count,
        network=manifest and _local_links(Topology.parse(manifest), names, count).to_manifest(),
        start=start,
        origin=origin,
        directory=str(path) if path.is_dir() else "",
        **options,
    )


def _genesis(path: Path) -> Genesis:
    if not path.exists():
        raise BadConfiguration("there is no such file or directory", where=str(path), code="no_cluster")
    if path.suffix == ".toml" and not path.is_dir():
        return FoundingFile.load(path).genesis
    if path.suffix == ".json" and not path.is_dir():
        return NetworkFile.load(path).genesis
    return load_genesis(path)


async def _rules_in_force(directory: Path) -> Sequence[RuleLine]:
    """Return the rulebook, or nothing if the network is not running."""
    try:
        async with RemoteNetwork(directory).connect() as client:
            return (await client.rulebook()).statement.lines
    except (CannotConnect, InvalidInput) as error:
        if isinstance(error, InvalidInput) and error.code != "not_running":
            raise
        return ()


def _local_links(topology: Topology, names: Sequence[str], count: int) -> Topology:
    """Return the links between the validators ``names`` for a local cluster of ``count``, whose names are fixed."""
    local = validator_names(count)
    stand_ins = local if count == len(names) else names
    spare = (name for name in stand_ins if name not in names)
    renamed = {name: name if name in stand_ins else next(spare) for name in names}
    regions = tuple(
        replace(region, nodes=tuple(renamed[node] for node in region.nodes if node in renamed))
        for region in topology.regions
    )
    renamed |= {region.name: region.name for region in regions}
    overrides = tuple(
        replace(link, between=(renamed[link.between[0]], renamed[link.between[1]]))
        for link in topology.overrides
        if renamed.keys() >= set(link.between)
    )
    topology = replace(topology, regions=regions, overrides=overrides)
    return placed(topology, local) if count != len(names) and topology.nodes else topology
