"""The network manifest, ``network.toml``: the links between nodes in the simulator, in clusters and across hosts.

    [network]                        # the default of every link
    latency_ms = 0.0                 # one way
    jitter_ms = 0.0                  # up to so much more, drawn evenly
    bandwidth_mbit = 0               # the uplink of each node, all its links together; 0 = without a bound
    loss = 0.0                       # share of packets, which costs time (shaping.py)
    congestion_window = false        # whether a connection begins slowly

    [regions.frankfurt]              # latencies between regions of the built-in table need not be given
    nodes = ["CCDC", "CSDC"]
    bandwidth_mbit = 50              # the uplink of each node there

    [[links]]                        # between two regions or two nodes, in both directions; a later one wins, and
    between = ["frankfurt", "tokyo"] # one between nodes wins over one between regions
    latency_ms = 118
    bandwidth_mbit = 20              # of this link alone, beside the uplinks
    cut = false                      # true: these two have no session

Each node shapes what it sends. So all nodes of a network need the same file: a link between one that has it and one
that has not is slow in one direction only. Nodes that the file does not name get the default, and sessions with clients
are not shaped: a client is taken to be next to its node. Faults can be added while a node runs
(``NodeLinks.set_link_faults``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, field, replace
from itertools import combinations_with_replacement
from typing import Any, Final

from p2pledger.engine.network.regions import REGIONS, one_way_ms
from p2pledger.engine.network.shaping import UNSHAPED, Link, LinkShape, RandomGenerator, Uplink
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.text.saved_text import parse_toml_file
from p2pledger.primitives.text.toml_tables import TomlTable, toml_value

_MAX_LATENCY_MS: Final = 60_000.0
_MAX_BANDWIDTH_MBIT: Final = 1_000_000.0
_MAX_LOSS: Final = 0.5
_LINK_KEYS: Final = ("latency_ms", "jitter_ms", "bandwidth_mbit", "loss", "congestion_window")


@dataclass(frozen=True, slots=True)
class Region:
    """Nodes in one location. An ``uplink_bytes_per_s`` of None means the default."""

    name: str
    nodes: tuple[str, ...]
    uplink_bytes_per_s: int | None = None


@dataclass(frozen=True, slots=True)
class Override:
    """The settings for the links between two regions or nodes; None for a setting that is not given."""

    between: tuple[str, str]
    latency_us: int | None = None
    jitter_us: int | None = None
    bytes_per_s: int | None = None
    loss: float | None = None
    window: bool | None = None
    cut: bool | None = None

    def apply_to(self, shape: LinkShape) -> LinkShape:
        """Return the shape with these settings applied."""
        stated = {name: getattr(self, name) for name in ("latency_us", "jitter_us", "bytes_per_s", "loss", "window")}
        return replace(shape, **{name: value for name, value in stated.items() if value is not None})


@dataclass(frozen=True, slots=True)
class Topology:
    """A parsed manifest. ``default`` is the shape of a link without overrides."""

    default: LinkShape = UNSHAPED
    uplink_bytes_per_s: int = 0
    regions: tuple[Region, ...] = ()
    overrides: tuple[Override, ...] = ()
    _regions_of: Mapping[str, Region] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_regions_of", {node: region for region in self.regions for node in region.nodes})

    @classmethod
    def parse(cls, text: str, *, where: str = "") -> Topology:
        """Parse a manifest. Raises BadConfiguration for an unknown or invalid setting, with a suggestion."""
        values = parse_toml_file(text, where, "the network manifest", error=BadConfiguration)
        try:
            return _parse_topology(values)
        except BadConfiguration as error:
            error.where = where
            raise

    @property
    def nodes(self) -> tuple[str, ...]:
        """Return the names of the nodes in regions, in file order, and then those that only links name."""
        named = [node for region in self.regions for node in region.nodes]
        regions = {region.name for region in self.regions}
        named += [name for override in self.overrides for name in override.between if name not in regions]
        return tuple(dict.fromkeys(named))

    def check_names(self, known: Sequence[str]) -> Topology:
        """Return the topology. Raises BadConfiguration if it names a node that the network does not have."""
        for name in self.nodes:
            if name not in known:
                raise BadConfiguration(
                    f"the network manifest names {name!r}, which is not a node of this network",
                    hint=suggest_name(name, known),
                )
        return self

    def region_of(self, node: str) -> str:
        """Return the name of a node's region; empty if it has none."""
        region = self._regions_of.get(node)
        return "" if region is None else region.name

    def link_shape(self, source: str, target: str) -> LinkShape:
        """Return the shape of the link from one node to another, without the sender's uplink."""
        shape = self.default
        one, other = self.region_of(source), self.region_of(target)
        distance_ms = one_way_ms(one, other)
        if distance_ms is not None:
            shape = replace(shape, latency_us=round(1_000 * distance_ms))
        for override in self._overrides_between(source, target):
            shape = override.apply_to(shape)
        return shape

    def uplink_rate(self, node: str) -> int:
        """Return the bytes per second that a node can send to all others together; 0 if unlimited."""
        region = self._regions_of.get(node)
        own = None if region is None else region.uplink_bytes_per_s
        return self.uplink_bytes_per_s if own is None else own

    def is_cut(self, one: str, other: str) -> bool:
        """Return whether the manifest cuts the link between two nodes."""
        stated = [override.cut for override in self._overrides_between(one, other) if override.cut is not None]
        return bool(stated) and stated[-1]

    def without_latency(self) -> Topology:
        """Return the same topology without latency and jitter."""
        names = [region.name for region in self.regions]
        # Said of every pair, or the built-in table would be asked; then again what else was said of some.
        pairs = tuple(Override(pair, latency_us=0, jitter_us=0) for pair in combinations_with_replacement(names, 2))
        stated = tuple(replace(override, latency_us=0, jitter_us=0) for override in self.overrides)
        return replace(self, default=replace(self.default, latency_us=0, jitter_us=0), overrides=pairs + stated)

    def without_bandwidth(self) -> Topology:
        """Return the same topology without bandwidth limits on uplinks and links."""
        return replace(
            self,
            uplink_bytes_per_s=0,
            regions=tuple(replace(region, uplink_bytes_per_s=None) for region in self.regions),
            overrides=tuple(replace(override, bytes_per_s=None) for override in self.overrides),
        )

    def to_manifest(self) -> str:
        """Return the topology as the text of a network.toml, from which ``parse`` gives an equal one."""
        lines = ["[network]", *_format_link_settings(asdict(self.default))]
        lines.append(f"bandwidth_mbit = {self.uplink_bytes_per_s / 125_000!r}")
        for region in self.regions:
            lines += [f"[regions.{toml_value(region.name)}]", f"nodes = {toml_value(region.nodes)}"]
            if region.uplink_bytes_per_s is not None:
                lines.append(f"bandwidth_mbit = {region.uplink_bytes_per_s / 125_000!r}")
        for override in self.overrides:
            lines += [
                "[[links]]",
                f"between = {toml_value(override.between)}",
                *_format_link_settings(asdict(override)),
            ]
            if override.bytes_per_s is not None:
                lines.append(f"bandwidth_mbit = {override.bytes_per_s / 125_000!r}")
        return "\n".join(lines) + "\n"

    def _overrides_between(self, one: str, other: str) -> list[Override]:
        """Return the overrides that apply to two nodes, the least specific first."""
        regions, nodes = {self.region_of(one), self.region_of(other)}, {one, other}
        by_region = [override for override in self.overrides if set(override.between) == regions]
        return by_region + [override for override in self.overrides if set(override.between) == nodes]


# --- reading a manifest ---------------------------------------------------------------------------------------------


def _parse_topology(values: Mapping[str, Any]) -> Topology:
    top = _parse_table(values, "", ("network", "regions", "links"))
    network = _parse_table(top.get("network", dict, {}), "[network]", _LINK_KEYS)
    default = Override(("", ""), **_parse_link_settings(network, is_link=False)).apply_to(UNSHAPED)
    regions = tuple(
        _parse_region(name, item) for name, item in top.get("regions", dict[str, dict[str, Any]], {}).items()
    )
    seen: dict[str, str] = {}
    for region in regions:
        for node in region.nodes:
            if node in seen:
                raise BadConfiguration(f"node {node!r} is in both region {seen[node]!r} and {region.name!r}")
            if any(node == other.name for other in regions):
                raise BadConfiguration(f"{node!r} is the name of a node and of a region")
            seen[node] = region.name
    items = top.get("links", list[dict[str, Any]], [])
    overrides = tuple(_parse_override(item, number, regions) for number, item in enumerate(items, 1))
    topology = Topology(default, _parse_bandwidth(network) or 0, regions, overrides)
    if "latency_ms" not in network:
        _check_region_latencies(topology)
    return topology


def _check_region_latencies(topology: Topology) -> None:
    """Require a latency for every pair of regions, so that a misspelt region does not get none by accident."""
    stated = {frozenset(item.between) for item in topology.overrides if item.latency_us is not None}
    for number, one in enumerate(topology.regions):
        for other in topology.regions[number + 1 :]:
            if one_way_ms(one.name, other.name) is None and frozenset((one.name, other.name)) not in stated:
                unknown = one.name if one.name not in REGIONS else other.name
                raise BadConfiguration(
                    f"no latency is given from region {one.name!r} to region {other.name!r}",
                    why=f"{unknown!r} is not in the built-in table",
                    hint=f"{suggest_name(unknown, list(REGIONS))} Or give latency_ms in [[links]] or [network]",
                )


def _parse_region(name: str, values: Mapping[str, Any]) -> Region:
    table = _parse_table(values, f"[regions.{name}]", ("nodes", "bandwidth_mbit"))
    if not all(nodes := table.get("nodes", list[str], [])):
        table.refuse("nodes has an empty name")
    return Region(name, tuple(nodes), _parse_bandwidth(table))


def _parse_override(values: Mapping[str, Any], number: int, regions: Sequence[Region]) -> Override:
    place = f"[[links]] number {number}"
    table = _parse_table(values, place, ("between", *_LINK_KEYS, "cut"))
    match values.get("between"):
        case [str(one), str(other)] if one and other:
            between = one, other
        case wrong:
            table.refuse(f"between must be two names, not {wrong!r}")
    known = [region.name for region in regions] + [node for region in regions for node in region.nodes]
    for name in between:
        if regions and name not in known:
            raise BadConfiguration(
                f"{place} names {name!r}, which is neither a region nor a node", hint=suggest_name(name, known)
            )
    kinds = {name in {region.name for region in regions} for name in between}
    if len(kinds) == 2:
        raise BadConfiguration(f"{place} must be between two regions or between two nodes, not {' and '.join(between)}")
    if kinds == {False} and between[0] == between[1]:
        raise BadConfiguration(f"{place} links {between[0]!r} to itself")
    return Override(between, **_parse_link_settings(table, is_link=True))


def _parse_link_settings(table: TomlTable, *, is_link: bool) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    for key, name in (("latency_ms", "latency_us"), ("jitter_ms", "jitter_us")):
        if key in table:
            settings[name] = round(1_000 * table.number(key, None, 0.0, _MAX_LATENCY_MS))
    if "loss" in table:
        settings["loss"] = table.number("loss", None, 0.0, _MAX_LOSS)
    if is_link and (rate := _parse_bandwidth(table)) is not None:
        settings["bytes_per_s"] = rate
    for key, name in (("congestion_window", "window"), ("cut", "cut")):
        if key in table:
            settings[name] = table.get(key, bool)
    return settings


def _parse_bandwidth(table: TomlTable) -> int | None:
    """Return a table's bandwidth in bytes per second; None if it gives none."""
    if "bandwidth_mbit" not in table:
        return None
    return round(125_000 * table.number("bandwidth_mbit", None, 0.0, _MAX_BANDWIDTH_MBIT))


def _parse_table(values: Mapping[str, Any], label: str, keys: Sequence[str]) -> TomlTable:
    return TomlTable(values, label=label, error=BadConfiguration).check_keys(keys)


def _format_link_settings(settings: Mapping[str, Any]) -> list[str]:
    """Return the TOML lines of a link's settings, except its bandwidth."""
    lines = [
        f"{name}_ms = {us / 1_000!r}" for name in ("latency", "jitter") if (us := settings[f"{name}_us"]) is not None
    ]
    if settings["loss"] is not None:
        lines.append(f"loss = {settings['loss']!r}")
    for key, name in (("congestion_window", "window"), ("cut", "cut")):
        if settings.get(name) is not None:
            lines.append(f"{key} = {str(settings[name]).lower()}")
    return lines


# --- the links of one node ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class LinkFaults:
    """Injected faults: extra latency and loss towards some nodes, and a different uplink rate."""

    delays_us: Mapping[str, int] = field(default_factory=dict)
    """By node name, the extra delay towards that node."""
    uplink_bytes_per_s: int | None = None
    losses: Mapping[str, float] = field(default_factory=dict)
    """By node name, the extra packet loss towards that node, applied after the link's own loss."""


@dataclass(slots=True)
class NodeLinks:
    """The links that begin at one node, which share its uplink."""

    topology: Topology
    name: str
    chance: RandomGenerator
    _fault: LinkFaults = field(default_factory=LinkFaults)
    _uplink: Uplink = field(init=False)

    def __post_init__(self) -> None:
        self._uplink = Uplink(self.topology.uplink_rate(self.name))

    def set_link_faults(self, fault: LinkFaults) -> None:
        """Replace the injected faults. Links must be created again to apply them."""
        self._fault = fault
        own = fault.uplink_bytes_per_s
        self._uplink.set_rate(self.topology.uplink_rate(self.name) if own is None else own)

    def link_shape(self, target: str) -> LinkShape:
        """Return the shape of the link from this node to another."""
        shape = self.topology.link_shape(self.name, target)
        loss = shape.loss + (1.0 - shape.loss) * self._fault.losses.get(target, 0.0)
        return replace(shape, latency_us=shape.latency_us + self._fault.delays_us.get(target, 0), loss=loss)

    def make_link(self, target: str) -> Link | None:
        """Return a link for a new session; None if it needs no shaping."""
        shape = self.link_shape(target)
        if shape == UNSHAPED and not self._uplink.bytes_per_s:
            return None
        return Link(shape, self._uplink, self.chance)
