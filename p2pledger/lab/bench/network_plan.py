"""The network that a benchmark starts: its validators, links and parameters, which may copy an existing one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import load_genesis, validator_names
from p2pledger.client.access.founding import FoundingFile
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.engine.directory.config import NETWORK_FILE, manifest_text
from p2pledger.engine.ledger.parameters_in_force import CapacityTerms
from p2pledger.engine.network.topology import Topology
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.storage.files import read_bounded
from p2pledger.lab.bench.predict.placement import placed
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters, unused_parameter_warnings
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.responses.governance import RuleLine
from p2pledger.primitives.text.saved_text import decode_text

_NOT_COPIED: Final = frozenset(
    {
        "least_fee",
        "block_reward",
        "halving_blocks",
        "voted_powers",
        "accredited_issuers",
        "starts_closed",
        "party_access",
        "replay_window",
    }
)
"""The parameters that are not copied.

They do not affect latency, but would block the benchmark's members, who have no money and sign in advance.
"""
_ALWAYS_COPIED: Final = ("block_bytes", "block_interval_ms", "batch_delay_ms")
"""The parameters that are copied even at their defaults, since a local cluster may have others."""


@dataclass(frozen=True, slots=True)
class NetworkPlan:
    """``links`` is the text of a manifest with a local cluster's names.

    A copy has its ``origin`` in words, and the ``names`` and ``weights`` of the original's validators.
    ``application`` is the class in the original's genesis, if any.
    """

    validators: int
    links: str
    parameters: dict[str, int] = field(default_factory=dict)
    origin: str = ""
    names: tuple[str, ...] = ()
    weights: dict[str, int] = field(default_factory=dict)
    application: str = ""


@contextmanager
def link_file(links: str) -> Iterator[Path | None]:
    """Yield a manifest's text as a temporary file for ``Cluster``, or None if it is empty."""
    with TemporaryFolder("p2pledger-bench-") as folder:
        (path := folder.path / NETWORK_FILE).write_text(links, encoding="utf-8")
        yield path if links else None


def read_network(path: Path) -> str:
    """Return the text of a network manifest. Raises an error if the file cannot be read or is not a valid manifest."""
    try:
        data = read_bounded(path)
    except OSError as error:
        why = error.strerror or str(error)
        raise InvalidInput("the network's description cannot be read", where=str(path), why=why, code="usage") from None
    text = decode_text(data, str(path), code="usage")
    Topology.parse(text, where=str(path))
    return text


def plan_network(path: Path | None, links: str = "", validators: int | None = None) -> NetworkPlan:
    """Plan a copy of the network at ``path``, or else a development network, which has four validators by default.

    ``path`` is the directory of a cluster or an institution, a founding file, a network file or a genesis. A running
    network is asked for the values in force, and a cluster's links are kept. The manifest ``links`` names the
    network's own validators, or only regions, which they fill in round robin. Raises BadConfiguration if there is no
    network, and InvalidInput unless its engine is simplex.
    """
    if path is None:
        local, topology = validator_names(validators or 4), Topology.parse(links)
        topology.check_names(local)
        is_unplaced = topology.regions and not topology.nodes
        return NetworkPlan(len(local), placed(topology, local).to_manifest() if is_unplaced else links)
    genesis = _genesis(path)
    if genesis.engine != "simplex":
        why = f"its engine is {genesis.engine}"
        raise InvalidInput("only a simplex network can be tuned or copied", where=str(path), why=why, code="usage")
    values, names = genesis.parameters.values_by_name(), sorted(seat.name for seat in genesis.validators)
    weights = {seat.name: seat.weight for seat in genesis.validators}
    origin = f"the genesis of {path}"
    if path.is_dir() and (rules := trio.run(_rules_in_force, path)):
        values = {line.name: dict(line.facts)["value"] for line in rules if line.section == "parameters"}
        names = [line.name for line in rules if line.section == "validators"]
        weights = {line.name: dict(line.facts)["weight"] for line in rules if line.section == "validators"}
        origin = f"the parameters in force in {path}"
    elif path.is_dir():
        origin += " (no node answers, so later votes are not known)"
    usual = asdict(Parameters()) | asdict(CapacityTerms())
    start = {
        name: value
        for name, value in values.items()
        if (name in _ALWAYS_COPIED or value != usual[name])
        and not (name in _NOT_COPIED or unused_parameter_warnings("simplex", [name]))
    }
    if links:
        Topology.parse(links).check_names(names)
    elif (path / NETWORK_FILE).is_file():
        links = manifest_text(path / NETWORK_FILE)
    count = len(names) if validators is None else validators
    links = links and _local_links(Topology.parse(links), names, count).to_manifest()
    application = genesis.application.name if genesis.application else ""
    return NetworkPlan(count, links, start, origin, tuple(names), weights, application)


def require_workload_for(plan: NetworkPlan) -> None:
    """Raise InvalidInput if the original runs an application, which the default workload of trades would leave out."""
    if plan.application:
        raise InvalidInput(
            f"this network runs the application {plan.application}, and the default workload has only trades",
            hint="Add --application FILE:CLASS to measure it, or --workload dvp to measure trades",
            code="usage",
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
    needs_places = count != len(names) if topology.nodes else bool(regions)
    return placed(topology, local) if needs_places else topology
