"""The network and the goal that a sizing is asked about."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from p2pledger.client.access.consortium import validator_names
from p2pledger.engine.network.topology import Topology
from p2pledger.lab.bench.application_workload import unit_of
from p2pledger.lab.bench.predict.placement import placed
from p2pledger.lab.bench.safe_block import batch_limits_for
from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.size.answer import Row
from p2pledger.lab.bench.tune.settings import Point
from p2pledger.market.conditions.parameter_changes import vote_refusal_reason
from p2pledger.primitives.chain.pace import default_parameters
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.errors import InvalidInput

MIN_FAULT_TOLERANT: Final = 4
"""The fewest validators that can lose one."""


@dataclass(frozen=True, slots=True)
class Goal:
    """The goal: at ``rate`` trades a second, 99 % are final within ``objective_ms``.

    ``network`` is a manifest for ``placed``, and ``links`` describes it in words. The parameters begin at ``start``,
    or at a founded network's defaults, and ``fixed`` ones stay. A copy of a network has its ``origin`` in words, its
    validators' ``names`` in the order of their local stand-ins, and the ``proposal_options`` for a vote there.
    ``indispensable`` are those that hold a third of its weight or more.

    The sizing aims to end within ``budget_s``. The runs of ``hold_s`` extend that time, unless it ``may_shorten_hold``.
    """

    rate: int = 200
    objective_ms: int = 1_000
    validators: int = 4
    workload: str = "dvp"
    hold_s: int = 60
    is_predicted: bool = False
    network: str = ""
    links: str = "on loopback"
    start: dict[str, int] = field(default_factory=dict)
    fixed: dict[str, int] = field(default_factory=dict)
    seed: int = 1
    origin: str = ""
    names: tuple[str, ...] = ()
    proposal_options: tuple[str, ...] = ()
    indispensable: tuple[str, ...] = ()
    budget_s: float = 300.0
    may_shorten_hold: bool = False
    network_options: dict[str, str] = field(default_factory=dict)
    """The options that described the network on the command line, such as ``--regions``, for the page."""

    @property
    def unit(self) -> str:
        """The name of the workload's transactions, in the plural."""
        return unit_of(self.workload)

    def check(self) -> None:
        """Raise InvalidInput or BadConfiguration if the question cannot be answered."""
        self.plan(self.first_point, 10, 2, 0).check()
        if self.is_predicted and self.workload != "dvp":
            raise InvalidInput(
                f"the workload {self.workload} cannot be predicted for {self.validators} validators",
                why="the simulation has only the workload dvp",
                hint="Use --workload dvp, or run real validators with --measure",
                code="usage",
            )

    @property
    def first_point(self) -> Point:
        values = default_parameters("simplex", NEWEST_RULES).values_by_name() | self.start | self.fixed
        return Point(*(values[name] for name in Point._fields))

    @property
    def is_elastic(self) -> bool:
        return bool((self.start | self.fixed).get("elastic"))

    @property
    def can_lose_one(self) -> bool:
        return self.validators >= MIN_FAULT_TOLERANT and not self.indispensable

    def is_in_time(self, row: Row) -> bool:
        return not row.why and row.p99_ms is not None and row.p99_ms <= self.objective_ms

    def parameters(self, point: Point) -> dict[str, int]:
        """Return the parameters of a point. One below the starting block size may need smaller batches too."""
        values = self.start | self.fixed | point._asdict()
        is_smaller = point.block_bytes < self.first_point.block_bytes
        return values | batch_limits_for(point.block_bytes, values) if is_smaller else values

    def plan(self, point: Point, rate: int, seconds: float, warmup_s: float) -> Plan:
        """Return a real run that measures for ``seconds``. Four validators stand in for a predicted network."""
        count = min(self.validators, MIN_FAULT_TOLERANT) if self.is_predicted else self.validators
        return Plan(
            workload=self.workload,
            arrivals=f"poisson:{rate}",
            seconds=warmup_s + seconds,
            warmup_s=warmup_s,
            limit_s=max(10.0, 2 * self.objective_ms / 1000),
            validators=count,
            gateways=count,
            seed=self.seed,
            network=self.network and placed(Topology.parse(self.network), validator_names(count)).to_manifest(),
            parameters=self.parameters(point),
        )

    def is_votable(self, point: Point, name: str) -> bool:
        parameters = self.plan(self.first_point, 1, 1, 0).cluster_parameters()
        return not vote_refusal_reason(replace(parameters, **point._asdict()), name)

    def change(self, point: Point, **values: int) -> Point:
        """Return the point with those of the values that are not fixed, and that a vote could set."""
        for name, value in values.items():
            is_held = name in self.fixed or (name == "block_bytes" and self.is_elastic)
            if not is_held and self.is_votable(changed := point._replace(**{name: value}), name):
                point = changed
        return point
