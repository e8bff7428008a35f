"""The goal of a tuning, and the run lengths that follow from it."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from math import ceil
from typing import Final, NamedTuple

from p2pledger.lab.bench.settlement_run import Plan
from p2pledger.lab.bench.significance import MIN_RUNS
from p2pledger.market.conditions.parameter_changes import vote_refusal_reason
from p2pledger.primitives.chain.parameters import VOTE_ONLY_PARAMETERS, Parameters
from p2pledger.primitives.errors import InvalidInput

MIN_SEARCH_RUNS: Final = 3
MIN_PAIRS: Final = MIN_RUNS
RESERVE_S: Final = 5.0
"""The end of the budget, which is kept for stopping a cluster and writing the report."""
_MIN_RUNS: Final = MIN_SEARCH_RUNS + 2 * MIN_PAIRS + 2
"""The fewest runs of a tuning: the search, the confirmation, and two runs at another rate for the plot."""
_WANTED_RUNS: Final = 40
_MAX_WINDOW_S: Final = 30.0
_SIGNED_PER_S: Final = 15_000


class Point(NamedTuple):
    """One combination of the parameters being tuned.

    They are searched in field order. Block size comes first, because full blocks would hide the others' effect.
    """

    block_bytes: int
    block_interval_ms: int
    batch_delay_ms: int

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in self._asdict().items())


@dataclass(frozen=True, slots=True)
class Settings:
    """The goal: at ``rate`` trades a second, ``percentile`` per cent of them are final within ``objective_ms``.

    ``network`` is the text of a network manifest, ``arrivals`` is poisson or fixed, ``fixed`` holds the parameters
    that every run has and the search leaves alone, and ``proposer`` is the member named in the printed proposal.
    ``start`` holds the parameters from which the search begins, in place of a local cluster's. ``from_network`` fills
    it, with its ``origin`` in words and the ``directory`` for the proposal. The search tries no block above
    ``max_block_bytes``, unless that is 0.
    """

    rate: float
    objective_ms: float
    percentile: float = 99.0
    budget_s: float = 600.0
    workload: str = "dvp"
    arrivals: str = "poisson"
    validators: int = 4
    network: str = ""
    fixed: dict[str, int] = field(default_factory=dict)
    seed: int = 1
    proposer: str = "CCDC"
    start: dict[str, int] = field(default_factory=dict)
    origin: str = ""
    directory: str = ""
    max_block_bytes: int = 0


def check(settings: Settings) -> None:
    """Raise InvalidInput or BadConfiguration for a goal that cannot be measured."""
    for name, value in ("rate", settings.rate), ("objective", settings.objective_ms), ("budget", settings.budget_s):
        if not 0.001 <= value <= 1e9:
            raise InvalidInput(f"the {name} must be at least 0.001 and at most 1e9, not {value:g}", code="usage")
    if not 50 <= settings.percentile < 100:
        raise InvalidInput(
            f"the percentile must be at least 50 and below 100, not {settings.percentile:g}", code="usage"
        )
    if settings.arrivals not in ("poisson", "fixed"):
        raise InvalidInput(f"arrivals must be poisson or fixed, not {settings.arrivals!r}", code="usage")
    if not searched(settings):
        raise InvalidInput(
            "every tunable parameter is fixed, so there is nothing to search",
            hint="Measure one setting with: p2pledger bench finality --set NAME=VALUE",
            code="usage",
        )
    _shortest(settings).cluster_parameters()
    run_s = _overhead_s(settings) + _shortest(settings).seconds
    if settings.budget_s < (needed_s := _MIN_RUNS * run_s + RESERVE_S):
        raise InvalidInput(
            f"a budget of {settings.budget_s:g} s is too small",
            why=f"search, confirmation and plot need {_MIN_RUNS} runs of about {run_s:,.1f} s; low rates, high "
            "percentiles and long objectives need longer runs",
            hint=f"Use --budget {ceil(needed_s)} or more",
            code="budget_too_small",
        )
    plan_of(settings, defaults_of(settings), settings.rate, settings.seed).check()


def searched(settings: Settings) -> list[str]:
    """Return the parameters that the search may change. Under elastic capacity, the validators set the block size."""
    held = {*settings.fixed, *(["block_bytes"] if (settings.start | settings.fixed).get("elastic") else [])}
    return [name for name in Point._fields if name not in held]


def baseline_of(settings: Settings) -> str:
    """Return the words by which the output refers to the search's starting point."""
    return "the network's parameters" if settings.start else "the defaults"


def defaults_of(settings: Settings) -> Point:
    """Return the search's starting point: ``settings.start`` or a local cluster's defaults, with fixed parameters."""
    parameters = _shortest(settings).cluster_parameters()
    return Point(*(getattr(parameters, name) for name in Point._fields))


def parameters_at(settings: Settings, point: Point) -> Parameters:
    return replace(_shortest(settings).cluster_parameters(), **point._asdict())


def is_votable(settings: Settings, point: Point, name: str) -> bool:
    """Return whether a vote may give the parameter the value that it has at this point."""
    return name in VOTE_ONLY_PARAMETERS or not vote_refusal_reason(parameters_at(settings, point), name)


def plan_of(settings: Settings, point: Point, rate: float, seed: int) -> Plan:
    """Return the plan of one run. All runs are equally long: a larger budget buys more of them, then longer ones."""
    shortest = _shortest(settings)
    affordable_s = (settings.budget_s / _WANTED_RUNS - _overhead_s(settings)) / (1 + settings.rate / _SIGNED_PER_S)
    spare_s = max(0.0, min(affordable_s, _MAX_WINDOW_S) - shortest.seconds)
    return replace(
        shortest,
        arrivals=f"{settings.arrivals}:{rate:.4f}".rstrip("0").rstrip("."),
        seconds=round(shortest.seconds + spare_s, 2),
        warmup_s=round(shortest.warmup_s + spare_s / 6, 2),
        seed=seed,
        parameters=shortest.parameters | point._asdict(),
    )


def _shortest(settings: Settings) -> Plan:
    """Return the shortest plan that has enough trades for the percentile, and time for a queue to show."""
    share, objective_s = settings.percentile / 100, settings.objective_ms / 1000
    trades = 11_000 if share >= 0.999 else max(30, 1.5 / (1 - share))  # A histogram wants 10,000 for 99.9 %.
    warmup_s = max(0.5, objective_s)
    return Plan(
        workload=settings.workload,
        seconds=warmup_s + max(1.5, 2 * objective_s, trades / settings.rate),
        warmup_s=warmup_s,
        limit_s=max(3.0, 3 * objective_s),
        validators=settings.validators,
        gateways=settings.validators,
        network=settings.network,
        trace=True,
        stages=True,
        parameters=settings.start | settings.fixed,
    )


def _overhead_s(settings: Settings) -> float:
    """Estimate the time to start, check and stop a cluster. The schedule uses measured times instead."""
    return 2.0 + 0.8 * settings.validators + _shortest(settings).seconds * settings.rate / _SIGNED_PER_S
