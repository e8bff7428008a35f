"""Measures the disk use per settled trade, and a node's restart time: ``p2pledger bench storage``.

A cluster of real processes settles the trades. All nodes are then stopped, one node's files are measured, and the nodes
restart from disk. They verify their data, replay the blocks after the newest snapshot, and must reach the same root.
Sizes count allocated disk blocks, so they include a database's free pages.

The measured node is an archive. Under simplex it then writes snapshots, is pruned as far as possible, is measured
again, and must restart once more. A light client verifies its newest header from the genesis on.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from statistics import median
from typing import Any, Final

import trio

from p2pledger.client.access.consortium import BANK, node_directory, validator_names
from p2pledger.client.access.development import with_overrides
from p2pledger.client.light.client import LightClient
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.temporary import TemporaryFolder
from p2pledger.engine.directory.config import NETWORK_FILE, load_config, write_config
from p2pledger.engine.server.disk_usage import bytes_on_disk
from p2pledger.engine.server.store.pruning import prune_directory
from p2pledger.lab.bench.machine import describe_machine, require_memory
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.runner import fresh_run
from p2pledger.lab.bench.workloads import BROKERS, ORDERS, OWN_SIDES, PROGRAMS, THOUSAND_LEG, workload
from p2pledger.lab.load.chain import RESTING, wait_agreement
from p2pledger.lab.load.cluster_queries import open_world, supply_of
from p2pledger.lab.load.orders import OrderDesk
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.reasons import reason_message

_AT_ONCE: Final = 1_000
_WITHIN_S: Final = 300.0
_REST_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class StoragePlan:
    """The plan of a storage run: the trades, and the cluster that settles them."""

    trades: int = 20_000
    workload: str = "dvp"
    validators: int = 4
    engine: str = "simplex"
    seed: int = 1
    parameters: dict[str, int] = field(default_factory=dict, hash=False)
    network: str = ""
    """The text of a manifest of links."""

    def check(self) -> StoragePlan:
        """Return the plan if it can be run. Raises InvalidInput."""
        if self.trades < 1 or self.validators < 1:
            raise InvalidInput("at least one trade and one validator are required", code="usage")
        validator_names(self.validators)
        require_memory("--trades", self.trades * 500)
        workload(self.workload, 1, self.seed, money_register=BANK)
        if self.workload in (ORDERS, OWN_SIDES, PROGRAMS, THOUSAND_LEG):
            raise InvalidInput(f"the workload {self.workload} has no plain trades to store", code="usage")
        with_overrides(self.engine, Parameters(), self.parameters)
        if self.engine not in RESTING:
            raise InvalidInput(
                f"under {self.engine} the chain keeps growing while idle, so it has no final size to measure",
                hint=f"One of {', '.join(RESTING)}",
                code="usage",
            )
        return self


@dataclass(frozen=True, slots=True)
class Settings:
    """A plan, and how often it is run."""

    runs: int
    plan: StoragePlan

    def values(self) -> dict[str, Any]:
        return {"runs": self.runs, "plan": asdict(self.plan)}

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> Settings:
        return cls(values["runs"], StoragePlan(**values["plan"]))


def measure_storage(settings: Settings, folder: Path, progress: Progress) -> Results:
    """Run the whole measurement and store it in the folder."""
    settings.plan.check()
    folder.mkdir(parents=True, exist_ok=True)
    machine = describe_machine(folder)
    note = f"{settings.plan.validators} validators on {machine.cores} cores; the files are those of one of them"
    results = Results.create(folder, "storage", settings.values(), machine, note)
    for number in range(settings.runs):
        progress.echo(f"run {number + 1} of {settings.runs}")
        results.add_run(fresh_run("storage", asdict(settings.plan), progress))
        results.keep(rows_of(list(results.runs())))
    results.finish(results.rows)
    return results


def rows_of(runs: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return one row for each figure, with its median over the runs."""
    faults = "; ".join(sorted({fault for run in runs for fault in run["faults"]}))
    names = [name for name in runs[0] if name not in ("plan", "faults")]
    return [
        {
            "what": name,
            "value": None if faults else round(median(run[name] for run in runs), 3),
            "runs": len(runs),
            "correct": not faults,
            "faults": faults,
        }
        for name in names
    ]


async def run_storage(plan: StoragePlan, progress: Progress) -> dict[str, Any]:
    """Make one run, and return its figures by name and its faults."""
    plan.check()
    faults: list[str] = []
    with TemporaryFolder("p2pledger-bench-") as beside:
        directory = beside.path / "cluster"
        directory.with_name(NETWORK_FILE).write_text(plan.network, encoding="utf-8")
        progress.echo(f"starting {plan.validators} validator{'s' * (plan.validators != 1)}")
        async with _cluster(plan, directory) as cluster:
            source = workload(plan.workload, plan.trades, plan.seed, money_register=BANK)
            await open_world(cluster, source.world, timeout_s=120.0)
            await _agree(cluster)
        opened = _weigh(cluster, directory)
        async with _cluster(plan, directory) as cluster:
            progress.echo(f"settling {plan.trades:,} trades")
            await _settle(cluster, plan, progress)
            before = await _agree(cluster)
        settled = _weigh(cluster, directory)
        progress.echo("starting again from the disk")
        began_s = trio.current_time()
        async with _cluster(plan, directory) as cluster:
            ready_s = trio.current_time() - began_s
            async with cluster.connect() as client:
                _, findings = await supply_of(client)
                faults += findings
            if await _agree(cluster) != before:
                faults.append("after the restart the nodes have a different state")
        lighter = await _lighter(plan, cluster, faults, progress) if plan.engine == "simplex" else {}
    added = {name: settled[name] - opened.get(name, 0) for name in settled}
    total = sum(added.values())
    return {
        "plan": asdict(plan),
        "bytes_per_trade": total / plan.trades,
        **{f"bytes_per_trade in {name}": size / plan.trades for name, size in sorted(added.items()) if size},
        **lighter,
        "restart_s": ready_s,
        "faults": faults,
    }


async def _lighter(plan: StoragePlan, stopped: Cluster, faults: list[str], progress: Progress) -> dict[str, float]:
    """Measure a pruned node and a light client, and add any problems to ``faults``."""
    progress.echo("pruning")
    directory, name = stopped.directory, stopped.nodes[0]
    folder, state = node_directory(directory, name), directory.with_name("light.state")
    write_config(replace(load_config(folder), snapshot_every=1))
    async with _cluster(plan, directory) as cluster:
        await _settle(cluster, replace(plan, trades=1), progress)  # Its block certifies the snapshot below it.
        before = await _agree(cluster)
    began_s = trio.current_time()
    if not await trio.to_thread.run_sync(prune_directory, folder, 1):
        faults.append("nothing was pruned")
    prune_s = trio.current_time() - began_s
    left = bytes_on_disk(folder)  # All of it counts: what opened the market has gone into the snapshots.
    async with _cluster(plan, directory) as cluster:
        if await _agree(cluster) != before:
            faults.append("after pruning the nodes have a different state")
        async with cluster.connect(node=name) as client:
            await LightClient(cluster.genesis, state).sync(client)
            fetched_bytes = client.counters.bytes_in
    return {
        "pruned bytes_per_trade": sum(left.values()) / plan.trades,
        "pruned bytes_per_trade in snapshots": left.get("snapshots", 0) / plan.trades,
        "prune_s": prune_s,
        "light bytes_per_trade": state.stat().st_size / plan.trades,
        "light bytes kept": state.stat().st_size,
        "light bytes fetched": fetched_bytes,
    }


def _cluster(plan: StoragePlan, directory: Path) -> Cluster:
    return Cluster(
        plan.validators,
        seed=plan.seed,
        directory=directory,
        brokers=len(BROKERS),
        engine=plan.engine,
        opening=False,
        overrides=plan.parameters,
        network=directory.with_name(NETWORK_FILE) if plan.network else None,
    )


async def _agree(cluster: Cluster) -> frozenset[Any]:
    """Return the nodes' common position once they are idle, which is after the empty block with the last roots. Raises
    P2PLedgerError if they do not agree.
    """
    before: frozenset[Any] = frozenset()
    while True:
        standings = await wait_agreement(cluster, 60.0)
        found = frozenset(standings.values())
        if len(standings) != len(cluster.nodes) or len(found) != 1:
            raise P2PLedgerError("the nodes did not all report the same state", code="timeout")
        if found == before:
            return found
        before = found
        await trio.sleep(_REST_S)


async def _settle(cluster: Cluster, plan: StoragePlan, progress: Progress) -> None:
    """Settle all trades as fast as the nodes accept them, a thousand at a time."""
    source = workload(plan.workload, plan.trades, plan.seed, money_register=BANK)
    desk = OrderDesk(cluster.consortium, plan.seed)
    window = cluster.genesis.parameters.replay_window
    done, began_s = 0, trio.current_time()
    with trio.fail_after(_WITHIN_S):
        async with cluster.connect() as client:
            height = (await client.status()).final_height
            settlements = client.settlements()
            orders = [desk.sign(trade, height + window * 9 // 10) for trade in source.trades]
            for at in range(0, len(orders), _AT_ONCE):
                open_ids = {order.id for order in orders[at : at + _AT_ONCE]}
                submission = await client.submit([order.data for order in orders[at : at + _AT_ONCE]])
                if any(submission.codes):
                    raise P2PLedgerError(
                        "a node did not accept the trades", why=str(set(submission.codes)), code="busy"
                    )
                while open_ids:
                    for outcome in await anext(settlements):
                        if outcome.code:
                            why = reason_message(outcome.code) if outcome.reason is None else outcome.reason.title
                            raise P2PLedgerError("the ledger refused a trade", why=why, code="bad_workload")
                        open_ids.discard(outcome.id)
                        done += 1
                progress.show(trio.current_time() - began_s, plan.trades / max(done, 1), done)


def _weigh(cluster: Cluster, directory: Path) -> dict[str, int]:
    """Return the first node's bytes on disk, by file. All snapshots count as one entry."""
    return bytes_on_disk(node_directory(directory, cluster.nodes[0]))
