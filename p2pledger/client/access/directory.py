"""The layout of a cluster's directory, and the processes that use it.

    genesis.bin          the genesis, whose hash identifies the network
    keys/NAME.json       business keys of the members          (mode 0600)
    nodes/NAME/          a node's key, configuration, store and node.log
    spare/NAME/          the key and log of a node that is being added, or that a restore has removed
    network.toml         the links' latencies and bandwidths, if they are shaped; each node has a copy
    cluster.json         process ids, start times and ports of the running nodes, the injected faults and the clock
    snapshots/NAME/      the stores of all nodes, saved by cluster snapshot
    restoring            present while a snapshot is being restored
    keepers/             the registers of confidential pools' keepers
    rscoin/              RSCoin wallets and receipts, and the central bank's notes
    control.sock         the socket of the process that runs the cluster
    explorer.address     the explorer's address; its log is explorer.log
    explorer.port        the explorer's last port, which the next start takes again
    lock                 locked while the cluster runs

A process id alone proves nothing: it may have been reused. So a process is identified by its id *and* its start time.
"""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterable
from dataclasses import asdict
from pathlib import Path
from typing import Final

from p2pledger.engine import system
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.text.saved_text import parse_json_file

CARD_FILE: Final = "card.toml"
CONFIG_COPY_FILE: Final = "config-copy.json"
UNFINISHED_FILE: Final = ".unfinished"
"""The file that marks an institution's directory while it is being created (``empty_directory.py``)."""
STATE_FILE: Final = "cluster.json"
STATE_SCHEMA: Final = "p2pledger.cluster/1"
_CLUSTER_FILES: Final = frozenset(
    {
        "genesis.bin",
        "genesis.bin.partial",
        "keys",
        "nodes",
        "cluster.json",
        "cluster.json.partial",
        "control.sock",
        "lock",
        "network.toml",
        "snapshots",
        "restoring",
        "supervisor.log",
    }
)


@dataclass(frozen=True, slots=True)
class ProcessIdentity:
    """A process that cannot be confused with a later one of the same id. ``started`` is in the system's own unit."""

    pid: int
    started: int

    @classmethod
    def of(cls, pid: int) -> ProcessIdentity | None:
        """Return the identity of the process with this id, or None if there is none."""
        status = system.process_status(pid)
        return None if status is None else cls(pid, status.started)

    @property
    def is_alive(self) -> bool:
        """Return whether this process is still running. A zombie is not."""
        status = system.process_status(self.pid)
        return status is not None and status.started == self.started and not status.is_zombie

    def kill(self, number: int = signal.SIGKILL) -> bool:
        """Send a signal to this process. Return False if it has ended."""
        if not self.is_alive:
            return False
        try:
            os.kill(self.pid, number)
        except ProcessLookupError:
            return False
        return True


@dataclass(frozen=True, slots=True)
class ResourceUsage:
    """A process's processor time so far, and its present memory use."""

    cpu_s: float = 0.0
    rss_mib: float = 0.0


def usage_of(pid: int) -> ResourceUsage:
    """Return a process's resource usage, or zeros if it has ended."""
    status = system.process_status(pid)
    if status is None or status.is_zombie:
        return ResourceUsage()
    return ResourceUsage(status.cpu_s, status.resident_bytes / 2**20)


@dataclass(frozen=True, slots=True)
class NodeState:
    """One node as it was last known. ``state``: starting, running, paused, stopped, killed or failed.

    ``votes`` is None until the node has reported whether it votes; ``failure`` says why it failed. ``role`` is
    validator, or observer for a node without a seat. ``cluster.json`` has ``votes`` and ``role`` as if every node had a
    seat, since seats can change without the cluster's knowledge (``cluster/seats.py``).
    """

    name: str
    key: str
    state: str
    port: int
    process: ProcessIdentity | None
    log: str
    votes: bool | None = None
    failure: str = ""
    role: str = "validator"

    @property
    def is_alive(self) -> bool:
        return self.process is not None and self.process.is_alive


def describe_node_faults(nodes: Iterable[NodeState]) -> str:
    """Describe the nodes that are not running, and why. Return "" if all are running."""
    return " | ".join(
        node.failure or f"node {node.name} is {node.state}"
        for node in nodes
        if node.state not in ("starting", "running") or not node.is_alive
    )


@dataclass(frozen=True, slots=True)
class ClusterState:
    """The contents of cluster.json."""

    network: str
    seed: int | None
    supervisor: ProcessIdentity
    nodes: tuple[NodeState, ...]
    faults: tuple[str, ...] = ()
    """The active faults that were injected by command, each described in a sentence."""
    ahead_ms: int = 0
    """How far the clocks of all nodes are ahead of the machine's; negative after a start date in the past."""

    @property
    def orphaned_nodes(self) -> tuple[NodeState, ...]:
        """The nodes that are still running although their supervisor has ended."""
        return () if self.supervisor.is_alive else tuple(node for node in self.nodes if node.is_alive)

    def save(self, directory: Path) -> None:
        text = json.dumps({"schema": STATE_SCHEMA, **asdict(self)}, indent=2) + "\n"
        write_durably(directory / STATE_FILE, text.encode())

    @classmethod
    def load(cls, directory: Path) -> ClusterState | None:
        """Load cluster.json; None if it is missing. Raises BadConfiguration if it is invalid."""
        path = directory / STATE_FILE
        try:
            data = read_bounded(path)
        except FileNotFoundError:
            return None
        except OSError as error:
            why = error.strerror or str(error)
            raise BadConfiguration("the state of the cluster cannot be read", where=str(path), why=why) from None
        values = parse_json_file(data, str(path), "state of a cluster", error=BadConfiguration)
        try:
            if values["schema"] != STATE_SCHEMA:
                raise ValueError(f"its schema is {values['schema']!r}, not {STATE_SCHEMA!r}")
            nodes = tuple(
                NodeState(
                    str(node["name"]),
                    str(node["key"]),
                    str(node["state"]),
                    int(node["port"]),
                    None if node["process"] is None else ProcessIdentity(**node["process"]),
                    str(node["log"]),
                    node.get("votes"),
                    str(node.get("failure", "")),
                )
                for node in values["nodes"]
            )
            seed = None if values["seed"] is None else int(values["seed"])
            faults = tuple(str(fault) for fault in values.get("faults", ()))
            supervisor, ahead_ms = ProcessIdentity(**values["supervisor"]), int(values.get("ahead_ms", 0))
            return cls(str(values["network"]), seed, supervisor, nodes, faults, ahead_ms)
        except (KeyError, TypeError, ValueError) as error:
            raise BadConfiguration(
                "this file is not a cluster's state file", where=str(path), why=f"{type(error).__name__}: {error}"
            ) from None


def clocks_ahead_ms(directory: Path) -> int:
    """Return ``ClusterState.ahead_ms`` for the directory of a cluster or of one of its nodes, and 0 for any other."""
    place = directory.absolute()
    state = ClusterState.load(place)
    if state is None and place.parent.name == "nodes":
        state = ClusterState.load(place.parents[1])
    return state.ahead_ms if state else 0


def is_cluster(directory: Path) -> bool:
    """Return whether a cluster was made in this directory."""
    return (directory / "genesis.bin").is_file() and not (directory / UNFINISHED_FILE).exists()


def is_institution(directory: Path) -> bool:
    """Return whether this is the directory of one institution (``institution.py``)."""
    return (directory / CARD_FILE).is_file() and not (directory / UNFINISHED_FILE).exists()


def require_not_institution(directory: Path) -> None:
    """Raise BadConfiguration if a command for whole clusters is given the directory of one institution."""
    if is_institution(directory):
        hint = "Its commands are listed by: p2pledger node --help"
        raise BadConfiguration(
            "this directory belongs to an institution, not to a local cluster",
            where=str(directory),
            hint=hint,
            code="no_cluster",
        )


def require_no_foreign_files(directory: Path) -> None:
    """Raise BadConfiguration if the directory has unrelated files, so that a cluster never mixes its own with them."""
    require_not_institution(directory)
    if directory.exists() and not directory.is_dir():
        raise BadConfiguration(f"{directory} is not a directory", hint="Choose another with --directory")
    if not directory.exists() or is_cluster(directory):
        return
    if strangers := sorted(path.name for path in directory.iterdir() if path.name not in _CLUSTER_FILES):
        raise BadConfiguration(
            "the directory is not empty and holds no cluster",
            where=str(directory),
            why=f"found {', '.join(strangers[:3])}",
            hint="Choose an empty or a new directory",
            code="foreign_directory",
        )
