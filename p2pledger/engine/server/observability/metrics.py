"""The metrics of a node. They contain no account or trade data."""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.consensus.simplex.leaders import SKIP_REASONS
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.ledger.state_size import TableSize
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.network.queries import NodeStatus
from p2pledger.engine.node.proposal_counts import OUTCOMES
from p2pledger.engine.rpc.health import STATES, Health
from p2pledger.engine.server.integrity.scrubbing import DAMAGE_KINDS, Progress
from p2pledger.engine.server.loop.resources import read_memory
from p2pledger.engine.server.observability.attendance import Attendance
from p2pledger.engine.server.observability.endpoints import open_probe_server
from p2pledger.engine.server.observability.monitoring import Labels, Metrics, Probe, Status, label_set
from p2pledger.engine.server.running import Stats
from p2pledger.engine.server.safety_stop import stop_in_force
from p2pledger.engine.server.state_store import StateStore
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.applications.usage import Usage
from p2pledger.primitives.chain.blocks import Header

_STOP_POLL_INTERVAL_S: Final = 0.1
"""The interval between checks for a cleared stop. The port must be free before the node starts again."""
_STOP_HELP: Final = "1 while a safety stop keeps the node from starting."


@dataclass(frozen=True, slots=True)
class Sample:
    """A node's measurements at one time. ``header`` is the newest final block's."""

    health: Health
    status: NodeStatus
    stats: Stats
    header: Header
    logged: Mapping[str, int]
    directory: Path
    faults_contained: int = 0
    has_parked_tasks: bool = False
    tables: tuple[TableSize, ...] = ()
    attendance: Sequence[Attendance] = ()
    scrubbed: Progress | None = None
    index_height: int | None = None
    export_height: int | None = None
    row_names: Mapping[tuple[Table, int], str] = field(default_factory=dict)
    batches_in_pieces: int = 0
    states: StateStore | None = None
    batch_file_bytes: int = 0
    application: Usage | None = None
    next_wake_up_ms: int | None = None


def add_sample(metrics: Metrics, sample: Sample) -> None:
    health, status, stats, header = sample.health, sample.status, sample.stats, sample.header
    add = metrics.add
    metrics.add_process(health.is_healthy, sample.logged, stats.cpu_s, stats.rss_mib)
    who = label_set(name=status.name, network=header.network_id.hex(), engine=status.engine)
    add("node_info", "Name, network and engine of the node.", {who: 1})
    add("safety_stop", _STOP_HELP, 0)
    add("state", "1 for the node's current state.", {label_set(state=one): int(one == health.state) for one in STATES})
    if health.signer:
        add("signer_available", "1 while its external signer answers in time.", int(health.signer == "available"))
    add("final_height", "Height of its newest final block.", health.height)
    add("network_height", "Final height that the other validators claim.", health.network_height)
    add(
        "final_block_timestamp_seconds",
        "Time of the newest final block. An idle network makes no blocks.",
        header.time_ms / 1_000,
    )
    add("view", "View or slot of the engine.", status.view)
    add("epoch", "Present epoch.", health.epoch)
    add("rules_version", "Rules version of its newest final block.", header.protocol_version)
    peers = [({"peer": peer.name, "key": peer.key[:16]}, peer) for peer in health.connected]
    rules = {label_set(**who, release=peer.release): peer.rules for who, peer in peers}
    add("peer_rules_version", "Newest rules version that each connected node can run.", rules)
    offsets = {label_set(**who): ms / 1_000 for who, peer in peers if (ms := peer.clock_offset_ms) is not None}
    add("peer_clock_offset_seconds", "Each connected node's clock minus this node's.", offsets)
    _add_peer_performance(metrics, health)
    skew = {} if health.clock_skew_ms is None else {label_set(): health.clock_skew_ms / 1_000}
    add("clock_skew_seconds", "This node's clock minus the median of the other validators' clocks.", skew)
    add("ledger_ahead_seconds", "Lead of the newest final block over its clock.", health.ledger_ahead_ms / 1_000)
    add("validators", "Validators of this epoch.", health.validators)
    add("validators_unheard", "Other validators that are not connected, or silent.", len(health.unheard))
    add(
        "validator_unheard",
        "1 for each validator that is not connected, or silent.",
        {label_set(validator=name): 1 for name in health.unheard},
    )
    turns = {
        label_set(validator=line.name, key=line.key.hex()[:16], outcome=outcome): getattr(line, outcome)
        for line in sample.attendance
        for outcome in OUTCOMES
    }
    add("proposals_total", "Leader slots of each validator by outcome, as this node saw them.", turns)
    if sample.scrubbed is not None:
        scrubbed, kinds = sample.scrubbed, [damage.kind for damage in sample.scrubbed.findings]
        damaged = {label_set(kind=kind): kinds.count(kind) for kind in DAMAGE_KINDS}
        add("damaged", "Damage on its disk that it could not repair; 64 at most.", damaged)
        add("repaired_total", "Damage on its disk that it has repaired since its start.", scrubbed.repaired)
        first = min((one.height for one in scrubbed.findings if one.kind in ("block", "snapshot")), default=0)
        add("first_damaged_height", "Lowest height of the damaged blocks and snapshots, or 0.", first)
        add("scrub_height", "Next block of the check for damage; 0 between passes.", scrubbed.next_height)
        add("scrub_timestamp_seconds", "End of the last full check for damage, or 0.", scrubbed.passed_s)
    if sample.index_height is not None:
        add("index_height", "Height of its index; 0 if that cannot be read.", sample.index_height)
    if sample.export_height is not None:
        add("export_height", "Height of the slowest export that holds its blocks.", sample.export_height)
    sessions = {label_set(kind="node"): status.validators_connected, label_set(kind="client"): status.clients_connected}
    add("sessions", "Open sessions.", sessions)
    add("mempool_bytes", "Transactions that are in no batch yet.", status.mempool_bytes)
    add("held_batches", "Batches that are not final yet.", status.held_batches)
    add("batches_in_pieces_total", "Own batches sent in pieces through other validators.", sample.batches_in_pieces)
    add("transactions_total", "Transactions that became final.", status.transactions_final)
    add("reorganisations_total", "Changes to another branch.", status.forks)
    add("dropped_batches_total", "Batches dropped because a lane was full.", status.batches_dropped)
    add("dropped_frames_total", "Frames dropped because a queue was full.", stats.dropped_frames)
    add("faults_contained_total", "Transactions and tasks undone by a fault in a rule.", sample.faults_contained)
    add("has_parked_tasks", "1 while a scheduled task is parked after a fault.", int(sample.has_parked_tasks))
    add("peer_offences_total", "Messages that violate the protocol.", status.offences)
    add("received_bytes_total", "Bytes received in sessions.", stats.bytes_in)
    add("sent_bytes_total", "Bytes sent in sessions.", stats.bytes_out)
    add("commits_total", "Groups of records synced to the disk.", stats.commits)
    if sample.application is not None:
        _add_application(metrics, sample.application)
        delay_s = max(0, sample.header.time_ms - (sample.next_wake_up_ms or sample.header.time_ms)) / 1_000
        add("application_wake_up_delay_seconds", "How overdue the first wake-up is, in the newest block.", delay_s)
    sizes = {_table_labels(size, sample.row_names): size for size in sample.tables}
    add("state_rows", "Rows of the state.", {labels: size.rows for labels, size in sizes.items()})
    add(
        "state_bytes",
        "Bytes of the state's keys and values.",
        {labels: size.size_bytes for labels, size in sizes.items()},
    )
    if (states := sample.states) is not None:
        cached_bytes, loads, written_bytes = states.statistics()
        add("state_cache_bytes", "Memory that the state takes.", cached_bytes)
        add("state_cache_limit_bytes", "Memory above which pages of the state are evicted.", states.cache_bytes)
        add("state_page_loads_total", "Pages of the state read from the disk.", loads)
        add("state_written_bytes_total", "Bytes of the state's pages written, with compaction.", written_bytes)
        add("checkpoint_height", "Height from which a restart would replay blocks.", states.height)
    free_bytes, limit_bytes = read_memory()
    add("memory_free_bytes", "Memory left on the machine or in the node's control group.", free_bytes)
    add("memory_limit_bytes", "Memory of the machine, or the limit of the control group.", limit_bytes)
    with suppress(OSError):
        add("disk_free_bytes", "Free space on the disk of its directory.", shutil.disk_usage(sample.directory).free)
        chain_bytes = (sample.directory / CHAIN_FILE).stat().st_size + sample.batch_file_bytes
        add("chain_bytes", "Size of chain.db and its batch files.", chain_bytes)


def _add_peer_performance(metrics: Metrics, health: Health) -> None:
    peers = {label_set(peer=peer.name, key=peer.key[:16]): peer for peer in health.performance}
    trips = {who: peer.round_trip_us / 1e6 for who, peer in peers.items() if peer.round_trip_us is not None}
    metrics.add("peer_round_trip_seconds", "Time in which each connected node answers a query.", trips)
    lags = {who: peer.lag_blocks for who, peer in peers.items() if peer.lag_blocks is not None}
    metrics.add("peer_lag_blocks", "Final blocks of this node that each connected validator lacks.", lags)
    missed = {who: peer.missed_turns for who, peer in peers.items() if peer.missed_turns is not None}
    metrics.add("peer_missed_turns_total", "Views of each validator that ended without a block.", missed)
    skipped = {
        label_set(peer=peers[who].name, key=peers[who].key[:16], reason=reason): int(peers[who].skipped_as == reason)
        for who in missed
        for reason in SKIP_REASONS
    }
    metrics.add("peer_skipped", "1 while this node skips a validator's turns for this reason.", skipped)


def _add_application(metrics: Metrics, usage: Usage) -> None:
    """Add the totals by method. The reason of a rejection is no label, since it may hold a caller's data."""
    for name, about, counts in (
        ("application_calls_total", "Runs of each method in the blocks that it has executed.", usage.runs),
        ("application_trial_refusals_total", "Calls that it has tried and kept out of blocks.", usage.refused_in_trial),
    ):
        by_label = {label_set(method=method, outcome=outcome): count for (method, outcome), count in counts.items()}
        metrics.add(name, about, by_label)
    steps = {label_set(method=method): steps for method, steps in usage.steps.items()}
    metrics.add("application_steps_total", "Steps of each method in blocks.", steps)
    seconds = {label_set(method=method): time_ns / 1e9 for method, time_ns in usage.elapsed_ns.items()}
    metrics.add("application_seconds_total", "Elapsed time of each method in blocks.", seconds)


def _table_labels(size: TableSize, names: Mapping[tuple[Table, int], str]) -> Labels:
    table = size.table.name.lower()
    if size.kind is None:
        return label_set(table=table)
    return label_set(table=table, kind=str(size.kind), row=names.get((size.table, size.kind), ""))


async def serve_stopped_status(config: ServerConfig) -> None:
    """Serve a ``stopped`` status at the node's metrics address, for as long as a safety stop is in force."""
    status = Status("stopped", stop_in_force(config.directory) or "")

    async def get_status() -> Status:
        return status

    (probe := Probe("node")).set_callbacks(get_status, lambda metrics: metrics.add("safety_stop", _STOP_HELP, 1))
    async with open_probe_server(config.metrics, probe):
        while stop_in_force(config.directory):  # noqa: ASYNC110
            await trio.sleep(_STOP_POLL_INTERVAL_S)
