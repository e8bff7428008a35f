"""p2pledger bench sim predict: latency and capacity of networks that do not fit this machine."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.measurement.bench_options import (
    FromOption,
    NetworkOption,
    Watched,
    benchmark_command,
    keeping,
    read_network,
    read_plan,
)
from p2pledger.cli.measurement.tables import listing
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import emit
from p2pledger.cli.shared.fitting import wrap
from p2pledger.cli.shared.overrides import SetOption, read_overrides

if TYPE_CHECKING:
    from p2pledger.lab.bench.predict.prediction import Report

_IDLE_LOAD = 1.0


@benchmark_command
def predict(
    validators: Annotated[
        list[int] | None,
        typer.Option(
            "--validators",
            "-n",
            min=1,
            max=200,
            help="The number of validators, each on its own machine; may be repeated. Default: 30, or those of --from.",
        ),
    ] = None,
    regions: Annotated[
        str | None,
        typer.Option(
            "--regions", metavar="A,B,...", help="Built-in regions. Default: frankfurt,london,virginia,singapore,tokyo."
        ),
    ] = None,
    network: NetworkOption = None,
    rate: Annotated[
        int, typer.Option("--rate", min=1, max=20_000, help="Trades per second at which the latency is predicted.")
    ] = 100,
    objective: Annotated[
        int, typer.Option("--objective", metavar="MS", min=1, max=10_000, help="The objective for p99 latency.")
    ] = 1_500,
    seconds: Annotated[int, typer.Option("--seconds", min=1, max=60, help="Simulated seconds after the warm-up.")] = 4,
    check: Annotated[
        bool, typer.Option("--check", help="Also run real clusters of 4 and 7, and print the prediction's error.")
    ] = False,
    runs: Annotated[int, typer.Option("--runs", min=1, max=20, help="Runs of each real cluster.")] = 1,
    seed: Annotated[int, typer.Option("--seed", help="The random seed for keys, trades and links.")] = 1,
    as_json: JsonOption = False,
    set_options: SetOption = None,
    start: FromOption = None,
) -> None:
    """Predict latency and capacity with one machine per validator. The prediction uses costs measured on this machine.

    \b
    Examples: p2pledger bench sim predict -n 30 -n 100 --check
              p2pledger bench sim predict --regions frankfurt,paris,london --objective 200
              p2pledger bench sim predict --network network.toml --set batch_delay_ms=100 --json
    """
    from dataclasses import asdict

    from p2pledger.engine.network.topology import Topology
    from p2pledger.lab.bench.predict import prediction
    from p2pledger.lab.bench.predict.placement import DEFAULT_REGIONS, in_regions
    from p2pledger.primitives.errors import InvalidInput

    if network is None:
        topology = in_regions(DEFAULT_REGIONS if regions is None else [name.strip() for name in regions.split(",")])
    elif regions is None:
        topology = Topology.parse(read_network(network))
    else:
        raise InvalidInput("--regions and --network exclude each other", code="usage")
    overrides = read_overrides(set_options)
    if start is not None:
        local = read_plan(start, network, None)
        validators, overrides = validators or [local.validators], local.parameters | overrides
        if local.links and regions is None:
            topology = Topology.parse(local.links)

    def latest_text(reports: Sequence[Report]) -> str:
        return report_text(reports[-1], rate, objective)

    with keeping(latest_text) as reports, Watched(has_warned=True) as watched:
        report = prediction.predict(
            validators or (30,),
            topology=topology,
            parameters=overrides,
            rate=rate,
            objective_ms=objective,
            seconds=seconds,
            seed=seed,
            check=check,
            runs=runs,
            progress=watched,
            keep=reports.append,
        )
    if as_json:
        requested = {
            "rate": rate,
            "objective_ms": objective,
            "network": topology.to_manifest(),
            "parameters": overrides,
        }
        emit("p2pledger.sim.predict/1", requested | asdict(report))
    else:
        print(report_text(report, rate, objective))
    if any(row.measured_p50_ms is None for row in report.cluster_checks):
        raise SystemExit(1)


def report_text(report: Report, rate: int, objective_ms: int) -> str:
    costs, units = report.costs, report.unit_costs
    sync_us = sum(costs.sync_waits_us) / len(costs.sync_waits_us)
    lines = [
        f"Measured here: socket read or write {costs.socket_us:,.0f} us, cold caches x {costs.cold_factor:.1f},",
        f"durable write {costs.commit_us:,.0f} us and {sync_us:,.0f} us of waiting,",
        f"{units.trade_us:,.0f} us per trade at each validator.",
    ]
    if report.predictions:
        lines += [
            f"\nPredicted with a machine each: latency at {rate:,} trades/s, capacity at p99 <= {objective_ms:,} ms",
            listing(
                report.predictions,
                (">validators", lambda row: str(row.validators)),
                (">p50 ms", lambda row: _ms(row.p50_ms)),
                (">p99 ms", lambda row: _ms(row.p99_ms)),
                (">blocks/s", lambda row: f"{row.blocks_per_s:.1f}"),
                (">busy", lambda row: f"{100 * row.busy_share:.0f} %"),
                (">capacity/s", lambda row: _rate(row.capacity.trades_per_s)),
                ("limited by", lambda row: row.capacity.limited_by),
            ),
        ]
    if any(row.p99_ms is None for row in report.predictions):
        lines.append("Trades did not settle within 10 s: the offered rate is beyond the capacity. Lower --rate.")
    elif not all(row.capacity.trades_per_s for row in report.predictions):
        lines.append(f"Where no capacity is shown, the objective is missed even at {rate:,} trades/s.")
    if report.cluster_checks:
        lines.append("\nChecked against real clusters that share this machine's cores, over the same links")
        lines.append(
            listing(
                report.cluster_checks,
                (">validators", lambda row: str(row.validators)),
                (">links only", lambda row: _ms(row.links_only_p50_ms)),
                (">predicted p50", lambda row: _ms(row.predicted_p50_ms)),
                (">measured p50", lambda row: _ms(row.measured_p50_ms)),
                (">error", lambda row: _percent(row.p50_error)),
                (">predicted p99", lambda row: _ms(row.predicted_p99_ms)),
                (">measured p99", lambda row: _ms(row.measured_p99_ms)),
            )
        )
    if any(row.measured_p50_ms is None for row in report.cluster_checks):
        lines.append("A measurement is missing because the load generator ran late. Repeat it on an idle machine.")
    if (check := report.capacity_check) is not None:
        capacity, modelled = _rate(check.capacity.trades_per_s), _rate(check.modelled_throughput_per_s)
        simulated = _rate(check.simulated_throughput_per_s)
        lines += [
            f"\nThe capacity model, checked against a simulation of every trade on {check.validators} validators",
            f"p99 at the modelled capacity of {capacity} trades/s: {_ms(check.simulated_p99_ms)} ms",
            f"greatest throughput: modelled {modelled}, simulated {simulated}, error {_percent(check.error)}",
        ]
    if report.load_average > _IDLE_LOAD:
        lines.append(
            f"\nThe machine was not idle (load average {report.load_average:.1f}): measured times are too long."
        )
    return wrap("\n".join(lines))


def _ms(value: float | None) -> str:
    return "-" if value is None else f"{value:,.0f}" if value >= 10 else f"{value:.1f}"


def _rate(value: int) -> str:
    """Round a rate to three significant digits, since the model is no more precise."""
    return f"{round(value, 3 - len(str(value))):,}" if value else "-"


def _percent(share: float | None) -> str:
    return "-" if share is None else f"{100 * share:+.0f} %"
