"""Takes the starting point of a tuning from an existing network."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from p2pledger.client.access.directory import is_institution
from p2pledger.client.access.institution import Institution
from p2pledger.lab.bench.network_plan import plan_network, require_workload_for
from p2pledger.lab.bench.tune.settings import Settings


def from_network(path: Path | str, rate: float, objective_ms: float, **options: Any) -> Settings:
    """Return settings that start from a network's own parameters and its number of validators.

    ``path`` is the directory of a cluster or an institution, a founding file, a network file or a genesis. A running
    network is asked for the values in force, and a cluster's links are kept. ``options`` are other fields of
    ``Settings``; a ``network`` manifest names the network's own validators. Raises BadConfiguration if there is no
    network, and InvalidInput unless its engine is simplex. A network with an application needs a
    ``workload``, such as "application:FILE:CLASS".
    """
    path = Path(path)
    plan = plan_network(path, options.pop("network", ""), options.pop("validators", None))
    if "workload" not in options:
        require_workload_for(plan)
    options.setdefault("proposer", Institution.load(path).card.name if is_institution(path) else plan.names[0])
    return Settings(
        rate,
        objective_ms,
        validators=plan.validators,
        network=plan.links,
        start=plan.parameters,
        origin=plan.origin,
        directory=str(path) if path.is_dir() else "",
        **options,
    )
