"""The injected faults that are in force in a cluster, by node name."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Self

from p2pledger.primitives.errors import InvalidInput

_LONGEST_DELAY_MS = 60_000.0
_WIDEST_SKEW_MS = 86_400_000.0
_MAX_LOSS_PERCENT = 50.0


@dataclass(slots=True)
class Faults:
    """The faults injected since the last ``heal``. Pauses are tracked by the nodes' processes instead."""

    groups: tuple[tuple[str, ...], ...] = ()
    """The groups of a partition. Nodes of different groups have no sessions with each other."""
    delays_ms: dict[frozenset[str], float] = field(default_factory=dict)
    """The extra one-way delay between each pair of nodes."""
    bandwidths_mbit: dict[str, float] = field(default_factory=dict)
    """Each node's uplink bandwidth in Mbit/s; 0 means unlimited."""
    skews_ms: dict[str, float] = field(default_factory=dict)
    losses_percent: dict[frozenset[str], float] = field(default_factory=dict)
    """The packet loss in each direction, by pair of nodes, or by single node for all its links."""

    def cut(self, groups: Sequence[Sequence[str]], nodes: Sequence[str]) -> None:
        """Partition the network.

        A single group is cut off from all others. Raises InvalidInput if a node is in two groups.
        """
        named = [name for group in groups for name in group]
        for name in named:
            if named.count(name) > 1:
                raise InvalidInput(f"{name} cannot be on two sides of a partition", code="usage")
        if len(groups) == 1:
            groups = (groups[0], [name for name in nodes if name not in named])
        self.groups = tuple(tuple(group) for group in groups if group)

    def delay(self, one: str, other: str, delay_ms: float) -> None:
        """Set the extra delay between two nodes in both directions; 0 removes it. Raises InvalidInput."""
        if one == other:
            raise InvalidInput(f"there is no link between {one} and itself", code="usage")
        _within(delay_ms, 0.0, _LONGEST_DELAY_MS, "a delay", "ms")
        self.delays_ms[frozenset((one, other))] = delay_ms

    def loss(self, name: str, loss_percent: float, to: str = "") -> None:
        """Set the packet loss on all links of a node, or on its link ``to`` another; 0 removes it.

        Raises InvalidInput.
        """
        if name == to:
            raise InvalidInput(f"there is no link between {name} and itself", code="usage")
        _within(loss_percent, 0.0, _MAX_LOSS_PERCENT, "a loss", "%")
        ends = frozenset((name, to or name))
        self.losses_percent[ends] = loss_percent
        if not loss_percent:
            del self.losses_percent[ends]

    def bandwidth(self, name: str, bandwidth_mbit: float) -> None:
        """Set a node's uplink bandwidth, overriding the network manifest. Raises InvalidInput if out of range."""
        _within(bandwidth_mbit, 0.0, 1_000_000.0, "a bandwidth", "Mbit/s")
        self.bandwidths_mbit[name] = bandwidth_mbit

    def skew(self, name: str, skew_ms: float) -> None:
        """Set a node's clock offset from the machine's time; negative means behind. Raises InvalidInput."""
        _within(skew_ms, -_WIDEST_SKEW_MS, _WIDEST_SKEW_MS, "a skew", "ms")
        self.skews_ms[name] = skew_ms

    def strangers_of(self, name: str) -> list[str]:
        """Return the nodes from which a partition separates this node."""
        own = next((group for group in self.groups if name in group), None)
        return [other for group in self.groups if group is not own for other in group] if own else []

    def delays_from(self, name: str) -> dict[str, float]:
        """Return the extra delay from this node to each other node."""
        found = {}
        for pair, delay_ms in self.delays_ms.items():
            if name in pair:
                [other] = pair - {name}
                found[other] = delay_ms
        return found

    def losses_from(self, name: str, nodes: Iterable[str]) -> dict[str, float]:
        """Return the share of packets lost from this node to each other node.

        Several losses on one link are independent.
        """
        found: dict[str, float] = {}
        for other in set(nodes) - {name}:
            for ends, loss_percent in self.losses_percent.items():
                if ends <= {name, other}:
                    before = found.get(other, 0.0)
                    found[other] = before + (1.0 - before) * loss_percent / 100
        return found

    def as_json(self) -> dict[str, Any]:
        """Return the faults as JSON values."""
        delays_ms = [[*sorted(pair), delay_ms] for pair, delay_ms in self.delays_ms.items()]
        losses_percent = [[sorted(ends), loss_percent] for ends, loss_percent in self.losses_percent.items()]
        return {**asdict(self), "delays_ms": delays_ms, "losses_percent": losses_percent}

    @classmethod
    def of_json(cls, values: Mapping[str, Any]) -> Self:
        """Parse the output of ``as_json``. Raises KeyError, TypeError or ValueError for other input."""
        return cls(
            tuple(tuple(map(str, group)) for group in values["groups"]),
            {frozenset((str(one), str(other))): float(delay_ms) for one, other, delay_ms in values["delays_ms"]},
            {str(name): float(rate_mbit) for name, rate_mbit in values["bandwidths_mbit"].items()},
            {str(name): float(skew_ms) for name, skew_ms in values["skews_ms"].items()},
            {frozenset(map(str, ends)): float(percent) for ends, percent in values.get("losses_percent", ())},
        )

    def sentences(self) -> Iterator[str]:
        """Yield a short description of each active fault, such as ``skew CCDC +500 ms``."""
        if self.groups:
            yield f"partition {' | '.join(','.join(group) for group in self.groups)}"
        for pair, delay_ms in self.delays_ms.items():
            if delay_ms:
                yield f"delay {' '.join(sorted(pair))} {delay_ms:g} ms more"
        for ends, loss_percent in self.losses_percent.items():
            yield f"loss {' '.join(sorted(ends))} {loss_percent:g} %"
        for name, bandwidth_mbit in self.bandwidths_mbit.items():
            yield (
                f"bandwidth {name} {bandwidth_mbit:g} Mbit/s" if bandwidth_mbit else f"bandwidth {name} without a bound"
            )
        for name, skew_ms in self.skews_ms.items():
            if skew_ms:
                yield f"skew {name} {skew_ms:+.15g} ms"


def _within(value: float, least: float, most: float, what: str, unit: str) -> None:
    # A comparison with a number that is none is false: so NaN is refused as well.
    if not least <= value <= most:
        raise InvalidInput(f"{what} must be {least:.15g} to {most:.15g} {unit}, not {value:.15g}", code="usage")
