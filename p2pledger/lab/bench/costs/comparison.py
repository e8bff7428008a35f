"""Settles one workload on a single registrar, on a consortium and at T+1, and puts the figures side by side."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2pledger.lab.bench.costs.findings import Findings, Phase
from p2pledger.lab.bench.costs.ledgers import settle_on_ledger
from p2pledger.lab.bench.costs.registers import settle_by_custody_transfer
from p2pledger.lab.sim.baseline import percentile, sales

REGISTRAR: Final = "registrar"
CONSORTIUM: Final = "consortium"
REGISTERS: Final = "two_registers"
METHOD: Final = (
    "The registrar is this software with one validator. A database without signatures and proofs would cost less.",
    (
        "Nodes and load share this machine's cores. There is no network delay, except on links from --network or "
        "--from, which apply between the consortium's nodes. Paced: a tenth of each day's trades, at a fixed rate. "
        "Burst: the rest at once. CPU and bytes are sums over all nodes, without the clients."
    ),
    (
        "Every node executes every sale. A sale across registers runs in Python, so it is far slower than the trades "
        "within one register of `bench finality`, which run in the compiled core."
    ),
    (
        "A break is a bond whose registers do not add up to its issue at a day's close. A manual step is a file to "
        "release or import, a break to explain, or a trade to repair. The ledgers exchange no files."
    ),
    (
        "The nodes run unaltered, also the registrar's. An excess issue is accepted, and noticed only by a comparison "
        "with the announced size. The systems are the nodes or the two registers, without the bank's own books."
    ),
    (
        "The counts cover only the injected statements and disputes. No way has evidence of a delayed or censored "
        "submission. The money is not backed by attested deposits."
    ),
)
_NOISE: Final = 0.1
"""Timings that differ by a smaller share have no winner."""


@dataclass(frozen=True, slots=True)
class Cell:
    """One value of the comparison.

    ``basis`` is measured or modelled. For a count, ``out_of`` is the number of cases tried.
    """

    value: float
    basis: str
    out_of: int | None = None


@dataclass(frozen=True, slots=True)
class Figure:
    """One line of the comparison. ``winner`` is the better of registrar and consortium, or empty for a draw."""

    key: str
    cost: str
    title: str
    cells: Mapping[str, Cell | None]
    winner: str


@dataclass(frozen=True, slots=True)
class Comparison:
    trades: int
    ways: Mapping[str, Findings]

    @property
    def problems(self) -> list[str]:
        """The reasons for which the figures cannot be compared."""
        found = [
            f"{way}: {each.unsettled:,} trades did not settle" for way, each in self.ways.items() if each.unsettled
        ]
        expected = self.ways[REGISTERS].holdings
        for way, each in self.ways.items():
            if keys := sorted({key for key, _ in each.holdings.items() ^ expected.items()}):
                asset, holder = keys[0]
                found.append(f"{way}: final holdings differ from {REGISTERS}, such as {holder}'s {asset}")
        return found

    @property
    def figures(self) -> tuple[Figure, ...]:
        return tuple(_figures(self.ways))


async def compare(
    trades: int,
    *,
    seed: int,
    validators: int,
    rate_per_s: float,
    echo: Callable[[str], None] = lambda text: None,
    overrides: Mapping[str, int] | None = None,
    network: Path | None = None,
    keep: Callable[[tuple[Figure, ...]], None] = lambda figures: None,
) -> Comparison:
    """Settle the same seeded sales between two depositories on a single registrar, on a consortium and at T+1.

    ``keep`` gets the registrar's figures before the consortium starts.
    """
    workload, ways = sales(seed, trades), {}
    for way, count, links in ((REGISTRAR, 1, None), (CONSORTIUM, validators, network)):
        echo(f"settling {trades:,} trades on the {way}")
        ways[way] = await settle_on_ledger(workload, count, seed, rate_per_s, overrides, links)
        if way == REGISTRAR and not ways[way].unsettled:
            keep(tuple(_figures(ways)))
    return Comparison(trades, {**ways, REGISTERS: settle_by_custody_transfer(workload)})


_Value = float | tuple[int, int] | None


def _figures(ways: Mapping[str, Findings]) -> Iterator[Figure]:
    def figure(key: str, cost: str, title: str, of: Callable[[Findings], _Value], sign: int = -1) -> Figure:
        """Build one line of the comparison. ``sign`` is 1 if more is better."""
        cells: dict[str, Cell | None] = {}
        for way, findings in ways.items():
            found = of(findings)
            value, out_of = found if isinstance(found, tuple) else (found, None)
            basis = "measured" if findings.is_measured else "modelled"
            cells[way] = None if value is None else Cell(round(value, 3), basis, out_of)
        one, many, winner = cells[REGISTRAR], cells.get(CONSORTIUM), ""
        margin = _NOISE if cost == "performance" else 0
        if one and many and abs(one.value - many.value) > margin * max(one.value, many.value):
            winner = REGISTRAR if sign * (one.value - many.value) > 0 else CONSORTIUM
        return Figure(key, cost, title, cells, winner)

    def performance(key: str, title: str, of: Callable[[Findings], _Value], sign: int = -1) -> Figure:
        return figure(key, "performance", title, of, sign)

    def per_trade(phase: Phase | None, total: Callable[[Phase], float]) -> float | None:
        return total(phase) / phase.settled if phase and phase.settled else None

    def cpu_us(phase: Phase) -> float:
        return 1e6 * phase.cpu_s

    def received(phase: Phase) -> float:
        return phase.bytes_in

    def unnoticed(findings: Findings) -> tuple[int, int]:
        tried = findings.injections
        return len({each.party for each in tried if not each.noticed_by}), len({each.party for each in tried})

    yield performance("latency_p50_ms", "latency, median (ms)", lambda f: 1e3 * percentile(f.latencies_s, 0.5))
    yield performance("latency_p99_ms", "latency, p99 (ms)", lambda f: 1e3 * percentile(f.latencies_s, 0.99))
    yield performance(
        "settled_per_s",
        "trades a second, burst",
        lambda f: f.burst.settled / f.burst.seconds if f.burst and f.burst.seconds else None,
        sign=1,
    )
    yield performance("paced_cpu_us", "CPU per trade, paced (µs)", lambda f: per_trade(f.paced, cpu_us))
    yield performance("burst_cpu_us", "CPU per trade, burst (µs)", lambda f: per_trade(f.burst, cpu_us))
    yield performance("paced_bytes", "bytes received per trade, paced", lambda f: per_trade(f.paced, received))
    yield performance("burst_bytes", "bytes received per trade, burst", lambda f: per_trade(f.burst, received))
    yield figure("unnoticed_parties", "trust", "parties that can lie unnoticed", unnoticed)
    yield figure(
        "decided_disputes",
        "legal",
        "disputes decided by signatures",
        lambda f: (sum(each.is_decided for each in f.disputes), len(f.disputes)),
        sign=1,
    )
    yield figure("breaks", "collaboration", "reconciliation breaks", lambda f: (f.breaks, f.reconciliations))
    yield figure("rule_steps", "collaboration", "steps to change a rule", lambda f: f.rule_steps)
    yield figure(
        "manual_steps", "operational", "manual steps to settle", lambda f: f.routine_steps + f.breaks + f.unsettled
    )
    yield figure("outage_steps", "operational", "manual steps to settle in an outage", lambda f: f.outage_steps)
    yield figure("systems", "operational", "systems to run", lambda f: f.systems)
