"""p2pledger bench tune: find the parameters with the lowest latency at a rate (docs/operating/sizing.md#tuning)."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any

import typer

from p2pledger.cli.measurement.bench_options import (
    FromOption,
    NetworkOption,
    OutOption,
    SeedOption,
    ValidatorsOption,
    WorkloadOption,
    benchmark_command,
    folder_of,
    measure_into,
    print_results,
    read_network,
    read_plan,
    workload_or_application,
)
from p2pledger.cli.options import ApplicationOption, JsonOption
from p2pledger.cli.output import ExitCode
from p2pledger.cli.shared.fitting import wrap
from p2pledger.cli.shared.overrides import SetOption, read_overrides


@benchmark_command
def tune(
    context: typer.Context,
    rate: Annotated[float, typer.Option("--rate", help="Trades or calls per second.")],
    objective: Annotated[float, typer.Option("--objective", metavar="MS", help="The latency objective.")],
    percentile: Annotated[
        float, typer.Option("--percentile", help="The percentage of trades that must meet the objective.")
    ] = 99.0,
    budget: Annotated[float, typer.Option("--budget", metavar="SECONDS", help="The time limit of the search.")] = 600.0,
    workload: WorkloadOption = "dvp",
    arrivals: Annotated[str, typer.Option("--arrivals", help="The arrival pattern: poisson or fixed.")] = "poisson",
    validators: ValidatorsOption = None,
    network: NetworkOption = None,
    set_options: SetOption = None,
    by: Annotated[
        str,
        typer.Option("--by", metavar="MEMBER", help="The proposer in the printed proposal; by default a validator."),
    ] = "",
    seed: SeedOption = 1,
    out: OutOption = None,
    as_json: JsonOption = False,
    start: FromOption = None,
    application: ApplicationOption = "",
) -> None:
    """Search block size, block interval and batch delay for the lowest latency at a rate.

    It runs local simplex clusters, confirms the winner against the starting point, names the bottleneck, and prints
    the genesis options and the proposal that apply the result. --set fixes a parameter. Exit code 1 unless the
    objective is met.

    \b
    Examples: p2pledger bench tune --rate 500 --objective 100
              p2pledger bench tune --rate 500 --objective 800 --from p2pledger-cluster --network network.toml
              p2pledger bench tune --rate 2000 --objective 800 --network network.toml --set batch_delay_ms=50 --json
    """
    from p2pledger.lab.bench import tune as tuning

    given = {"validators": validators, "network": network and read_network(network), "proposer": by}
    given["workload"] = workload_or_application(context, workload, application)
    options: dict[str, Any] = {name: value for name, value in given.items() if value}
    options |= {"percentile": percentile, "budget_s": budget, "arrivals": arrivals}
    options |= {"fixed": read_overrides(set_options), "seed": seed}
    if start is None:
        options["network"] = read_plan(None, network, validators).links
        settings = tuning.Settings(rate, objective, **options)
    else:
        settings = tuning.from_network(start, rate, objective, **options)
    results = measure_into(folder_of("tune", out), partial(tuning.tune, settings))
    is_correct = print_results(results, as_json, with_summary=False)
    summary = results.summary
    if not as_json:
        print(f"\n{wrap(summary['findings'])}\n")
        if summary["gain"] != "confirmed" and start is None:
            print("A network that has other values gets the measured ones as follows.")
        print(f"For a new network, add to 'network genesis draft' or 'cluster up':\n  {summary['genesis_options']}")
        if summary["proposal"]:
            print(f"For a running network:\n  {summary['proposal']}")
    if not is_correct or summary["objective"] != "met":
        raise SystemExit(ExitCode.FAILED)
