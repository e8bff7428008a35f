"""The files in a node's directory.

genesis.bin     the canonical genesis; its hash identifies the network
node.key        the node key as JSON: {"public_key": hex, "seed": hex}; refused if open beyond the node's groups
config.json     the node's name, listen address, peers and other settings
never_voted     present until the first start: this key has never voted anywhere
serve-parties   admits registered parties as clients; only in a development cluster
network.toml    the links' latency, bandwidth and loss, if config.json names the file
rules.json      a proposed rules version with its approvals, if any
validators.json    the validators in force, for the cluster that runs the node
added.json      marks a node that was added to a cluster, as a validator or an observer
contacts.json   the validators' addresses; only in an institution's node
original, voted_view*   distinguish the original files of an institution's validator from a copy
trusted_header             the block that the invitation has pinned; the node's chain must contain it
ended_chain, later_vote    stop the node from voting, after a restart report or a vote that its log lacks
votes.db-records    the newest votes and blocks; present while the node runs, and after a crash
votes.db-newest     a list of the last votes, which reveals an overwritten votes.db; present likewise
scrub.json    the progress and findings of the integrity check
damaged-N/    damaged files that the node has replaced, and keeps
chain.db-batches-*    the batches of a busy node; chain.db refers to them, so copy and move chain.db* only together
chain.db-rebuild, damage_report    ask the node to rebuild chain.db at its next start, or to check a block
chain.db-rescued    a chain.db that was deleted while the node ran, until it is put back
reserve    disk space that is kept for pruning; only in an institution's node
state/    the pages and the checkpoint of the state; the node can rebuild them
votes.db, chain.db, snapshots/, index/, addresses.bin, lock, node.log, trace.csv, timings.bin      created by the node
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from p2pledger.engine.directory.contacts import host_and_port
from p2pledger.engine.signers.files import PROTECTED_SCHEMA, load_protected_key
from p2pledger.engine.signers.permissions import access_of_others
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.text.saved_text import decode_text, parse_json_file, require_integer

if TYPE_CHECKING:
    from p2pledger.engine.network.topology import Topology


GENESIS_FILE: Final = "genesis.bin"
KEY_FILE: Final = "node.key"
CONFIG_FILE: Final = "config.json"
NEVER_VOTED_FILE: Final = "never_voted"
LOG_FILE: Final = "node.log"
NETWORK_FILE: Final = "network.toml"
SNAPSHOTS_FOLDER: Final = "snapshots"
INDEX_FOLDER: Final = "index"
_SCHEMA: Final = "p2pledger.node/1"
_TYPE_DESCRIPTIONS: Final = {
    str: "a string", int: "a whole number", dict: "an object", list: "a list", bool: "true or false",
}  # fmt: skip
"""The name of each type of setting, for error messages."""
_SETTING_BOUNDS: Final = {
    "mempool_bytes": (2**22, 2**34),
    "session_queue_bytes": (2**22, 2**30),
    "max_sessions": (16, 1_024),
    "workers": (1, 64),
    "max_sessions_per_address": (1, 1_024),
    "state_cache_mib": (0, 2**24),
}
_STORAGE_SETTINGS: Final = ("from_snapshot", "max_snapshot_mib", "keep_blocks", "index_keep_days")
_OPTIONAL_SETTINGS: Final = (
    *_STORAGE_SETTINGS,
    "address",
    "region",
    "read_only",
    "metrics",
    "vote_routing",
    *_SETTING_BOUNDS,
)
"""Settings that are written only where they are not the default."""
SERVE_PARTIES_FILE: Final = "serve-parties"
"""The name of the empty file that lets registered parties connect as clients.

It is not a setting, because earlier releases refuse a configuration with unknown settings.
"""
_LOG_LEVELS: Final = ("debug", "info", "warning", "error")
_VOTE_ROUTINGS: Final = ("auto", "all-to-all", "collected")


@dataclass(frozen=True, slots=True)
class PeerAddress:
    """Where another node listens. ``key`` is its node key in hexadecimal."""

    key: str
    host: str
    port: int


@dataclass(frozen=True, slots=True)
class ServerConfig:
    """A node's settings.

    A ``listen_port`` of 0 picks a free port at every start. Peers can be replaced while it runs.
    """

    directory: Path
    name: str
    """The node's display name: 1 to 64 bytes."""
    listen_host: str = "127.0.0.1"
    """The address on which the node listens; 0.0.0.0 or :: for all of the machine's."""
    listen_port: int = 0
    """The port on which the node listens; 0 picks a free port at every start."""
    peers: tuple[PeerAddress, ...] = ()
    """Other nodes to connect to. In config.json: {"NODE_KEY": ["HOST", PORT]}."""
    snapshot_every: int = 2_000
    """Heights between checkpoints and snapshots of the state. Those of a large state are further apart."""
    log_level: str = "info"
    """The level of node.log: debug, info, warning or error."""
    network: str = ""
    """The network manifest that shapes links, relative to the node's directory; none if empty."""
    degree: int = 0
    """The number of neighbours in gossip; 0 connects to every node instead."""
    seeds: tuple[tuple[str, int], ...] | None = None
    """Host and port of the seed nodes for peer discovery; empty on a seed itself. Without this setting, the node
    connects only to its peers.
    """
    trace: bool = False
    """Whether the node records the time of each stage of each batch and block."""
    index: bool = False
    """Whether to keep an index of history by account, row and transaction."""
    index_port: int = 0
    """The port on which the history index listens; 0 picks a free port at every start."""
    from_snapshot: bool = False
    """Whether a node without blocks starts from a peer's snapshot instead of the genesis."""
    max_snapshot_mib: int | None = None
    """If set, the largest snapshot that the node fetches. If left out, only the disk limits the size."""
    keep_blocks: int = 0
    """The node keeps at least this many of the newest blocks and prunes older ones; 0 keeps all (an archive)."""
    address: str = ""
    """HOST:PORT that this validator announces to the others."""
    region: str = ""
    """The node's region, announced with the address."""
    read_only: bool = False
    """The node accepts no submissions and never votes, even if its key has a seat."""
    metrics: str = ""
    """HOST:PORT at which /health and /metrics are served; disabled if empty."""
    mempool_bytes: int = 16_777_216
    """The maximum bytes of transactions that are in no batch yet; at least 4 MiB."""
    session_queue_bytes: int = 16_777_216
    """The maximum bytes queued for sending in one session; at least 4 MiB."""
    max_sessions: int = 1_024
    """The maximum number of sessions with nodes and clients together: 16 to 1,024."""
    workers: int = 2
    """The maximum threads that check batches and execute blocks: 1 to 64, and one for each processor. Views have four
    times as many of their own.
    """
    index_keep_days: int = 0
    """The index keeps the history of at least this many days and prunes older history; 0 keeps all."""
    max_sessions_per_address: int = 256
    """The maximum number of inbound sessions from one address: 1 to 1,024. The node's own machine is exempt."""
    state_cache_mib: int = 0
    """The memory for the state, and as much in an index while it executes blocks; 0 is an eighth of the machine's or
    container's memory.
    """
    vote_routing: str = "auto"
    """Where Simplex votes go: all-to-all, collected by a leader, or auto, which chooses by distance and spare cores."""

    @property
    def serves_parties(self) -> bool:
        """Whether registered parties may connect as clients without being members, as in a development cluster."""
        return (self.directory / SERVE_PARTIES_FILE).exists()

    def check(self) -> ServerConfig:
        """Raise BadConfiguration, naming the invalid setting."""
        if not self.name or len(self.name.encode()) > 64:
            raise BadConfiguration(f"name {self.name!r} must have 1 to 64 bytes")
        if re.search(r"[\x00-\x1f\x7f-\x9f]", self.name):
            raise BadConfiguration(f"name {self.name!r} contains an invisible character")
        for what, port, least in (
            ("listen_port", self.listen_port, 0),
            ("index_port", self.index_port, 0),
            *((f"the port of peer {peer.key}", peer.port, 1) for peer in self.peers),
            *((f"the port of seed {host}", port, 1) for host, port in self.seeds or ()),
        ):
            if not least <= port <= 65_535:
                raise BadConfiguration(f"{what} must be {least} to 65535, not {port}")
        for peer in self.peers:
            if len(_from_hex(peer.key)) != 32:
                raise BadConfiguration(f"peer key {peer.key!r} is not 32 bytes in hexadecimal")
        if self.snapshot_every < 1:
            raise BadConfiguration(f"snapshot_every must be at least 1, not {self.snapshot_every}")
        if self.index_keep_days < 0:
            raise BadConfiguration(f"index_keep_days must be 0 (keep all) or more, not {self.index_keep_days}")
        if self.keep_blocks < 0:
            raise BadConfiguration(f"keep_blocks must be 0 (keep all) or more, not {self.keep_blocks}")
        if self.max_snapshot_mib is not None and self.max_snapshot_mib < 1:
            raise BadConfiguration(f"max_snapshot_mib must be at least 1, not {self.max_snapshot_mib}")
        if not 0 <= self.degree <= 64 or self.degree == 1:
            raise BadConfiguration(
                f"degree (the number of peers to connect to) must be 0 or between 2 and 64, not {self.degree}"
            )
        if self.seeds is not None and not self.degree:
            raise BadConfiguration(
                "the setting 'seeds' needs a 'degree' above 0", hint="The degree is the number of peers to connect to"
            )
        for name, (least, most) in _SETTING_BOUNDS.items():
            if not least <= getattr(self, name) <= most:
                raise BadConfiguration(f"{name} must be {least} to {most}, not {getattr(self, name)}")
        for name in ("address", "metrics"):
            if getattr(self, name):
                host_and_port(getattr(self, name), name)
        if not self.region.isprintable() or len(self.region.encode()) > 64:
            raise BadConfiguration(f"region {self.region!r} must be a name of 64 bytes at most")
        if self.log_level not in _LOG_LEVELS:
            raise BadConfiguration(
                f"log_level {self.log_level!r} is not known", hint=f"Known: {', '.join(_LOG_LEVELS)}"
            )
        if self.vote_routing not in _VOTE_ROUTINGS:
            raise BadConfiguration(
                f"vote_routing {self.vote_routing!r} is not known", hint=f"Known: {', '.join(_VOTE_ROUTINGS)}"
            )
        if self.vote_routing == "collected" and self.degree:
            raise BadConfiguration(
                "vote_routing 'collected' needs a 'degree' of 0", why="a node must be connected to every leader"
            )
        return self

    def unused_setting_warnings(self) -> list[str]:
        """Return a warning for each setting that has no effect because another one is off."""
        needs = (
            ("index_port", self.index_port, "index"),
            ("index_keep_days", self.index_keep_days, "index"),
            ("max_snapshot_mib", self.max_snapshot_mib is not None, "from_snapshot"),
        )
        return [f"{name} has no effect without {other}" for name, on, other in needs if on and not getattr(self, other)]

    @property
    def peer_addresses(self) -> dict[bytes, tuple[str, int]]:
        """Return the peers' addresses by node key."""
        return {bytes.fromhex(peer.key): (peer.host, peer.port) for peer in self.peers}


def _from_hex(text: str) -> bytes:
    try:
        return bytes.fromhex(text)
    except ValueError:
        return b""


def write_config(config: ServerConfig) -> None:
    """Write config.json atomically. Raises BadConfiguration for invalid settings."""
    config.check()
    values: dict[str, Any] = {
        "schema": _SCHEMA,
        "name": config.name,
        "listen_host": config.listen_host,
        "listen_port": config.listen_port,
        "peers": {peer.key: [peer.host, peer.port] for peer in config.peers},
        "snapshot_every": config.snapshot_every,
        "log_level": config.log_level,
        "network": config.network,
        "degree": config.degree,
        "trace": config.trace,
    }
    if config.index:
        values |= {"index": True, "index_port": config.index_port}
    if config.seeds is not None:
        values["seeds"] = [list(seed) for seed in config.seeds]
    defaults = ServerConfig(config.directory, "")
    values |= {
        name: getattr(config, name) for name in _OPTIONAL_SETTINGS if getattr(config, name) != getattr(defaults, name)
    }
    path, data = config.directory / CONFIG_FILE, (json.dumps(values, indent=2) + "\n").encode()
    if not path.exists() or path.read_bytes() != data:  # A write waits for the disk twice.
        write_durably(path, data)


def load_config(directory: Path, *, path: Path | None = None) -> ServerConfig:
    """Read config.json, or its copy at ``path``. Raises BadConfiguration naming a missing, unknown or bad setting."""
    path = path or directory / CONFIG_FILE
    values = _load_json(path, "configuration of a node")
    values.setdefault("schema", "")
    if values.pop("schema") != _SCHEMA:
        raise BadConfiguration(
            "this is not the configuration of a node", where=str(path), why=f"schema is not {_SCHEMA}"
        )
    defaults = ServerConfig(directory, "")
    kinds: dict[str, type] = {
        "name": str,
        "listen_host": str,
        "listen_port": int,
        "peers": dict,
        "snapshot_every": int,
        "log_level": str,
        "network": str,
        "degree": int,
        "seeds": list,
        "trace": bool,
        "index": bool,
        "index_port": int,
    }
    kinds |= {name: type(getattr(defaults, name)) for name in _OPTIONAL_SETTINGS} | {"max_snapshot_mib": int}
    if unknown := values.keys() - kinds.keys():
        raise BadConfiguration(f"setting {sorted(unknown)[0]!r} is unknown", where=str(path))
    for key, value in values.items():
        if kinds[key] is int and type(value) is float and value.is_integer():
            values[key] = require_integer(value, key)
        elif type(value) is not kinds[key]:
            raise BadConfiguration(
                f"setting {key!r} must be {_TYPE_DESCRIPTIONS[kinds[key]]}, not {value!r}", where=str(path)
            )
    config = ServerConfig(
        directory,
        values.get("name", ""),
        values.get("listen_host", defaults.listen_host),
        values.get("listen_port", defaults.listen_port),
        parse_peers(values.get("peers", {}), where=str(path)),
        values.get("snapshot_every", defaults.snapshot_every),
        values.get("log_level", defaults.log_level).strip().lower(),
        values.get("network", defaults.network),
        values.get("degree", defaults.degree),
        _parse_seeds(values["seeds"], where=str(path)) if "seeds" in values else None,
        values.get("trace", defaults.trace),
        values.get("index", defaults.index),
        values.get("index_port", defaults.index_port),
    )
    try:
        return replace(config, **{name: values[name] for name in _OPTIONAL_SETTINGS if name in values}).check()
    except BadConfiguration as error:
        error.where = str(path)
        raise


def load_network(config: ServerConfig) -> Topology | None:
    """Load a node's network manifest; None if it has none. Raises BadConfiguration if it is unreadable or invalid."""
    if not config.network:
        return None
    return load_manifest(config.directory / config.network)


def load_manifest(path: Path) -> Topology:
    """Load a network manifest. Raises BadConfiguration if it is unreadable or invalid."""
    from p2pledger.engine.network.topology import Topology

    return Topology.parse(manifest_text(path), where=str(path))


def manifest_text(path: Path) -> str:
    """Return the text of a network manifest. Raises BadConfiguration if it cannot be read."""
    try:
        data = read_bounded(path)
    except OSError as error:
        why = error.strerror or str(error)
        raise BadConfiguration("the network manifest cannot be read", where=str(path), why=why) from None
    return decode_text(data, str(path), error=BadConfiguration)


def parse_peers(values: Mapping[str, Any], *, where: str) -> tuple[PeerAddress, ...]:
    """Parse {key: [host, port]}. Raises BadConfiguration for other input."""
    peers = []
    for key, place in values.items():
        match place:
            case [str(host), int(port)] if len(_from_hex(key)) == 32 and 0 < port < 65_536:
                peers.append(PeerAddress(key, host, port))
            case _:
                raise BadConfiguration(
                    f"peer {key!r} has the address {place!r}, but a peer needs a key and [host, port]", where=where
                )
    return tuple(peers)


def _parse_seeds(values: list[Any], *, where: str) -> tuple[tuple[str, int], ...]:
    """Parse [[host, port], ...]. Raises BadConfiguration for other input."""
    seeds = []
    for place in values:
        match place:
            case [str(host), int(port)] if host and 0 < port < 65_536:
                seeds.append((host, port))
            case _:
                raise BadConfiguration(f"seed {place!r} is not [host, port]", where=where)
    return tuple(seeds)


def _load_json(path: Path, what: str) -> dict[str, Any]:
    try:
        data = read_bounded(path)
    except OSError as error:
        raise BadConfiguration(f"the {what} cannot be read", where=str(path), why=error.strerror or "") from None
    values = parse_json_file(data, str(path), what, error=BadConfiguration)
    if not isinstance(values, dict):
        raise BadConfiguration(f"the {what} is not a JSON object", where=str(path))
    return values


def load_genesis(directory: Path) -> Genesis:
    """Load a node's genesis. Raises BadConfiguration if it is missing or inconsistent."""
    path = directory / GENESIS_FILE
    try:
        return _decode_genesis(path.read_bytes())
    except OSError as error:
        raise BadConfiguration("the genesis cannot be read", where=str(path), why=error.strerror or "") from None
    except PeerFault as fault:
        raise BadConfiguration("the genesis is damaged", where=str(path), why=str(fault)) from None


@lru_cache(maxsize=1)
def _decode_genesis(data: bytes) -> Genesis:
    """Decode a genesis. It is cached, since all nodes of a process share it, also when they are reopened."""
    return Genesis.decode(data)


def load_keypair(directory: Path) -> Keypair:
    """Load the node key. Raises BadConfiguration if it is missing, invalid, or accessible to other users."""
    path = directory / KEY_FILE
    values = _load_json(path, "node key")
    if access_of_others(path):
        raise BadConfiguration(
            "the node key can be read by others", where=str(path), hint=f"Restrict it with: chmod 600 {path}"
        )
    if values.get("schema") == PROTECTED_SCHEMA:
        return load_protected_key(values, path)
    seed = _from_hex(str(values.get("seed", "")))
    if len(seed) != 32:
        raise BadConfiguration("the node key file must hold a seed of 32 bytes in hexadecimal", where=str(path))
    keypair = Keypair.from_seed(seed)
    if values.get("public_key", keypair.public_key.hex()) != keypair.public_key.hex():
        raise BadConfiguration("public_key in the key file does not match its seed", where=str(path))
    return keypair


def write_keypair(directory: Path, keypair: Keypair) -> None:
    """Write the node key, readable by its owner only."""
    values = {"public_key": keypair.public_key.hex(), "seed": keypair.seed.hex()}
    write_durably(directory / KEY_FILE, (json.dumps(values, indent=2) + "\n").encode(), mode=0o600)


def write_node_directory(config: ServerConfig, genesis: Genesis, keypair: Keypair, *, never_voted: bool) -> None:
    """Make the directory of a node that has not run yet.

    ``never_voted`` declares that this key has never voted in this network, on any machine. Without it, a node whose
    vote log is missing only observes.
    """
    directory = config.directory
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_durably(directory / GENESIS_FILE, genesis.encode())
    write_keypair(directory, keypair)
    if never_voted:
        write_durably(directory / NEVER_VOTED_FILE, b"")
    write_config(config)
