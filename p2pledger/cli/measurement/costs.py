"""p2pledger report costs: one workload on a single registrar, on a consortium, and between two registers at T+1."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.measurement.bench_options import FromOption, NetworkOption, benchmark_command, keeping, read_plan
from p2pledger.cli.measurement.tables import table
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import ExitCode, echo, emit
from p2pledger.cli.shared.fitting import wrap
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.lab.bench.costs.comparison import Cell, Comparison, Figure

_TITLES: Final = ("registrar (measured)", "consortium (measured)", "T+1 (modelled)")


@benchmark_command
def costs(
    trades: Annotated[int, typer.Option("--trades", min=20, max=200_000, help="The number of sales.")] = 15_000,
    rate: Annotated[int, typer.Option("--rate", min=10, max=10_000, help="Paced trades a second.")] = 100,
    validators: Annotated[
        int | None,
        typer.Option(
            "--validators", min=4, max=16, help="The size of the consortium; by default 4, or that of --from."
        ),
    ] = None,
    seed: Annotated[int, typer.Option("--seed", min=0, help="The random seed for trades and keys.")] = 1,
    as_json: JsonOption = False,
    network: NetworkOption = None,
    start: FromOption = None,
) -> None:
    """Compare a consortium with a single registrar and with two registers at T+1.

    It settles the same sales on two temporary clusters and in a model, and then injects false statements, disputes and
    an outage. It takes about a minute.

    Exit code 1 if a trade does not settle, or the final holdings differ.

    \b
    Example: p2pledger report costs --seed 7 --json
    """
    import trio

    from p2pledger.lab.bench.costs.comparison import METHOD, compare
    from p2pledger.lab.bench.costs.registers import ASSUMPTIONS
    from p2pledger.lab.bench.network_plan import link_file
    from p2pledger.primitives.text.display import to_json_value

    local = read_plan(start, network, validators)
    if not 4 <= local.validators <= 16:
        raise InvalidInput("the consortium needs 4 to 16 validators", hint="Add --validators 4", code="usage")
    run = partial(compare, trades, seed=seed, validators=local.validators, rate_per_s=rate, echo=echo)
    with keeping(_registrar_table) as figures, link_file(local.links) as links:
        found = trio.run(partial(run, overrides=local.parameters, network=links, keep=figures.extend))
    problems = found.problems
    if as_json:
        report = {
            "trades": trades,
            "rate_per_s": rate,
            "validators": local.validators,
            "network": local.links,
            "parameters": local.parameters,
            "seed": seed,
            "problems": problems,
            "figures": () if problems else found.figures,
            "injections": {way: each.injections for way, each in found.ways.items()},
            "disputes": {way: each.disputes for way, each in found.ways.items()},
            "method": METHOD,
            "assumptions": ASSUMPTIONS,
        }
        emit("p2pledger.report.costs/1", to_json_value(report))
    elif not problems:
        _print(found)
        for title, lines in (("Method", METHOD), ("Assumptions of the T+1 model", ASSUMPTIONS)):
            print(f"\n{title}:", *(wrap(f"- {line}") for line in lines), sep="\n")
    for problem in problems:
        echo(wrap(problem))
    if problems:
        raise SystemExit(ExitCode.FAILED)


def _cell(cell: Cell | None, key: str) -> str:
    if cell is None:
        return "-"
    if key.endswith("_ms"):
        return f"{cell.value / 3_600_000:.1f} hours" if cell.value >= 3_600_000 else f"{cell.value:,.1f}"
    return f"{cell.value:,.0f}" + ("" if cell.out_of is None else f" of {cell.out_of:,}")


def _registrar_table(figures: Sequence[Figure]) -> str:
    rows = [(each.cost, each.title, _cell(each.cells["registrar"], each.key)) for each in figures]
    return table(("cost", "figure", _TITLES[0]), rows, _TITLES)


def _print(found: Comparison) -> None:
    print(f"All {found.trades:,} trades settled in all three ways, with equal final holdings.\n")
    rows: list[tuple[str, ...]] = [
        (each.cost, each.title, *(_cell(cell, each.key) for cell in each.cells.values()), each.winner)
        for each in found.figures
    ]
    print(table(("cost", "figure", *_TITLES, "better ledger"), rows, _TITLES), end="\n\n")

    noticed = [
        {(each.party, each.statement): "noticed" if each.noticed_by else "UNNOTICED" for each in way.injections}
        for way in found.ways.values()
    ]
    cases = sorted({case for way in noticed for case in way})
    rows = [(*case, *(way.get(case, "-") for way in noticed)) for case in cases]
    print(table(("party", "false statement", *_TITLES), rows), end="\n\n")

    disputes = zip(*(way.disputes for way in found.ways.values()), strict=True)
    rows = [(one[0].claim, *("decided" if each.is_decided else "OPEN" for each in one)) for one in disputes]
    print(table(("dispute", *_TITLES), rows))
