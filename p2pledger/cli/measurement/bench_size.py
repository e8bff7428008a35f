"""p2pledger bench size: how fast, how big, which settings (docs/operating/sizing.md)."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.measurement.bench_options import (
    FromOption,
    NetworkOption,
    OutOption,
    SeedOption,
    WorkloadOption,
    benchmark_command,
    folder_of,
    measure_into,
    print_results,
    read_network,
    read_plan,
    workload_or_application,
)
from p2pledger.cli.measurement.tables import table
from p2pledger.cli.options import ApplicationOption, JsonOption
from p2pledger.cli.output import ExitCode, echo
from p2pledger.cli.shared.fitting import terminal_width, wrap
from p2pledger.cli.shared.overrides import SetOption, read_overrides
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.lab.bench.results import Results
    from p2pledger.lab.bench.size.goal import Goal

_VALIDATORS_PER_CORE: Final = 4
"""With more, a measurement shows mostly how the validators wait for each other's cores."""


@benchmark_command
def size(
    context: typer.Context,
    validators: Annotated[
        int | None,
        typer.Option("--validators", "-n", min=1, max=200, help="Validators; by default 4, or those of --from."),
    ] = None,
    regions: Annotated[
        str | None, typer.Option("--regions", metavar="A,B,...", help="Spread the validators over built-in regions.")
    ] = None,
    network: NetworkOption = None,
    start: FromOption = None,
    workload: WorkloadOption = "dvp",
    rate: Annotated[
        int, typer.Option("--rate", min=1, max=1_000_000, help="The expected trades or calls per second.")
    ] = 200,
    objective: Annotated[
        int, typer.Option("--objective", metavar="MS", min=1, max=60_000, help="The latency goal for 99 % of them.")
    ] = 1_000,
    hold: Annotated[
        int,
        typer.Option(
            "--hold",
            metavar="SECONDS",
            min=10,
            max=3_600,
            help="How long the sustained rate must hold. If given, it is never shortened, and extends the budget.",
        ),
    ] = 60,
    predict: Annotated[
        bool | None,
        typer.Option(
            "--predict/--measure",
            help="Predict a machine per validator, or run all here. Default: run up to four per core.",
        ),
    ] = None,
    set_options: SetOption = None,
    seed: SeedOption = 1,
    out: OutOption = None,
    as_json: JsonOption = False,
    budget: Annotated[
        int, typer.Option("--budget", metavar="SECONDS", min=60, max=86_400, help="The time to plan the runs for.")
    ] = 300,
    application: ApplicationOption = "",
) -> None:
    """Find a network's latency, sustained rate, block size, bottleneck and settings, in five minutes.

    It runs temporary local clusters, and writes a page with the conclusion and plots. With --from it also reads a
    running network's round trips, but sends it no load. --set fixes a parameter. Exit code 1 unless the goal is met.
    With --application it first finds the largest safe block. See 'p2pledger docs sizing'.

    \b
    Examples: p2pledger bench size
              p2pledger bench size -n 30 --regions frankfurt,virginia,tokyo
              p2pledger bench size --from p2pledger-cluster --rate 1000
    """
    from p2pledger.client.access.consortium import MAX_VALIDATORS
    from p2pledger.engine.server.loop.resources import processor_count
    from p2pledger.lab.bench.size.run import size_network

    chosen = workload_or_application(context, workload, application)
    goal = _read_network(start, network, regions, validators, chosen)
    if predict is None:
        predict = goal.validators > min(MAX_VALIDATORS, _VALIDATORS_PER_CORE * processor_count())
    goal = replace(goal, rate=rate, objective_ms=objective, workload=chosen or workload, budget_s=budget)
    source = context.get_parameter_source("hold")
    goal = replace(goal, hold_s=hold, may_shorten_hold=source is not None and source.name == "DEFAULT")
    goal = replace(goal, is_predicted=predict, fixed=read_overrides(set_options), seed=seed)
    given = {"--regions": regions, "--network": network, "--from": start}
    goal = replace(goal, network_options={name: str(value) for name, value in given.items() if value})
    measure = partial(size_network, goal, on_finding=lambda text: echo(wrap(text)))
    show_answer(measure_into(folder_of("size", out), measure), as_json)


def show_answer(results: Results, as_json: bool) -> None:
    """Print a finished sizing, and exit with code 1 unless its goal is met."""
    from p2pledger.lab.bench.report import write_report
    from p2pledger.lab.bench.size.page import COMMANDS, METHOD_HEADINGS, METHODS_TITLE, method_table

    summary = results.summary
    if as_json:
        print_results(results, as_json)
    else:
        findings = (f"{topic}. {text}" for topic, text in summary["findings"].items())
        print(wrap("\n\n".join((summary["verdict"], f"{results.note}.", *findings))))
        if summary.get("safe_block"):
            print(f"\n{METHODS_TITLE}:\n{table(*method_table(summary), right=METHOD_HEADINGS[1:])}")
        for name in filter(summary.get, COMMANDS):
            line = f"  {summary[name]}"
            print(f"\n{wrap(COMMANDS[name])}")
            print(line if len(line) <= terminal_width() else "  " + summary[name].replace(" --", " \\\n    --"))
        print(wrap(f"\nThe page with the plots is {write_report(results)}"))
    if summary["objective"] != "met":
        raise SystemExit(ExitCode.FAILED)


def _read_network(
    start: Path | None, network: Path | None, regions: str | None, validators: int | None, workload: str
) -> Goal:
    """Return a question about the network that the options describe."""
    from p2pledger.client.access.consortium import MAX_VALIDATORS, validator_names
    from p2pledger.client.access.directory import is_institution
    from p2pledger.client.access.institution import Institution
    from p2pledger.engine.network.topology import Topology
    from p2pledger.lab.bench.predict.placement import in_regions
    from p2pledger.lab.bench.size import links
    from p2pledger.lab.bench.size.goal import Goal

    if network is not None and regions is not None:
        raise InvalidInput("--regions and --network exclude each other", code="usage")
    goal = Goal(validators=validators or 4)
    topology, words = Topology(), goal.links
    if regions is not None:
        topology = in_regions([name.strip() for name in regions.split(",")])
        if len(topology.regions) <= regions.count(","):
            hint = "For an uneven spread, place the validators with --network"
            raise InvalidInput("--regions names a region more than once", hint=hint, code="usage")
    elif network is not None:
        topology, words = Topology.parse(read_network(network)), f"on the links of {network}"
    if start is None:
        topology.check_names(validator_names(min(goal.validators, MAX_VALIDATORS)))
        # Only a manifest of a whole, smaller network is scaled up.
        if set(topology.nodes) != set(validator_names(max(4, len(topology.nodes)))):
            topology = links.with_all_nodes(topology, goal.validators)
    else:
        plan = read_plan(start, network, None, can_vote=True, workload=workload)
        names, count = links.in_local_order(plan.names), validators or plan.validators
        trips_us = links.read_round_trips(start, names) if start.is_dir() and not links.has_latency(topology) else {}
        if plan.links and (topology.nodes or not topology.regions):
            topology = links.with_all_nodes(Topology.parse(plan.links), len(names))
            words = f"on the links of {network or start}"
        if trips_us:
            topology = links.with_round_trips(topology, names, trips_us)
            words = f"at the network's own round trips (up to {max(trips_us.values()) / 1000:,.0f} ms"
            estimated = len(topology.overrides) - len(trips_us)
            words += f"; {estimated} of {len(topology.overrides)} are estimated)" if estimated else ")"
            echo(wrap(f"sizing {words}. Busy nodes report longer ones; --network replaces them"))
        elif start.is_dir() and len(names) > 1 and not links.has_latency(topology):
            echo(wrap(f"warning: no node in {start} reports round trips, so the links get no latency; see --network"))
        proposer = Institution.load(start).card.name if is_institution(start) else names[0]
        options = ("--by", proposer, *(("--directory", str(start)) if start.is_dir() else ()))
        heavy = tuple(name for name in names if 3 * plan.weights[name] >= sum(plan.weights.values()))
        goal = Goal(
            validators=count,
            start=plan.parameters,
            origin=plan.origin,
            names=names if count == len(names) else (),
            indispensable=heavy if count == len(names) else (),
            proposal_options=options if proposer in names else ("--by", names[0]),  # Only a validator may propose.
        )
    if regions is not None:
        words = f"in {', '.join(region.name for region in topology.regions[: goal.validators])}"
    return replace(goal, network="" if topology == Topology() else topology.to_manifest(), links=words)
