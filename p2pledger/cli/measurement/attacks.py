"""p2pledger bench sim attacks: the Byzantine behaviours under each engine, below and above its threshold."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.measurement.bench_options import benchmark_command
from p2pledger.cli.measurement.tables import table
from p2pledger.cli.options import JsonOption
from p2pledger.cli.output import echo, emit
from p2pledger.cli.shared.fitting import wrap
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.lab.sim.attacks import Attack


@benchmark_command
def attacks(
    engines: Annotated[
        list[str] | None,
        typer.Option("--engine", help="simplex, poa, dpos, pow or pos; may be repeated. Default: all."),
    ] = None,
    behaviours: Annotated[
        list[str] | None, typer.Option("--behaviour", help="Only this Byzantine behaviour; may be repeated.")
    ] = None,
    runs: Annotated[
        int, typer.Option("--runs", min=1, max=10_000, help="Runs of each case, with successive seeds.")
    ] = 3,
    seed: Annotated[int, typer.Option("--seed", min=0, help="The first random seed.")] = 1,
    as_json: JsonOption = False,
) -> None:
    """Attack each engine below and above its threshold. Show what held.

    A run holds, stalls (transactions do not become final), halts (an honest node sees a conflicting final chain, and
    stops) or forks (honest nodes finalise different blocks). It is broken if another check fails, such as that of the
    books, and untested if the attackers had no occasion. Exit code 1 if anything fails below a threshold, if a fork
    goes unreported, or if a run is broken. Selfish mining and grinding aim at more blocks and not at a failure, so
    their lines also give the attackers' share of the final blocks.

    \b
    Examples: p2pledger bench sim attacks
              p2pledger bench sim attacks --engine simplex --behaviour twins --runs 10 --json
    """
    from p2pledger.lab.sim.assumptions import ASSUMPTIONS
    from p2pledger.lab.sim.attacks import attack, behaviours_of

    _require_among("engine", engines or [], list(ASSUMPTIONS))
    cases = [(engine, each) for engine in dict.fromkeys(engines or ASSUMPTIONS) for each in behaviours_of(engine)]
    _require_among("behaviour", behaviours or [], list(dict.fromkeys(each for _, each in cases)))
    seeds, pairs = range(seed, seed + runs), []
    for engine, behaviour in cases:
        if not behaviours or behaviour in behaviours:
            below, above = (attack(engine, behaviour, seeds, is_above=is_above) for is_above in (False, True))
            pairs.append((below, above))
            echo(wrap(f"{engine}, {behaviour}: {_results(below)}; {_results(above)}"))
    found = [each for pair in pairs for each in pair]
    if as_json:
        emit("p2pledger.sim.attacks/1", {"seed": seed, "runs": runs, "attacks": [asdict(each) for each in found]})
    else:
        rows = [(below.engine, below.behaviour, _results(below), _results(above)) for below, above in pairs]
        print(table(("engine", "behaviour", "below the threshold", "above the threshold"), rows))
    for each in found:
        for violation in each.violations:
            case = f"{each.engine}, {each.behaviour}, {each.byzantine} of {each.validators}, seed {violation.seed}"
            echo(wrap(f"VIOLATION {violation.checker} ({case}): {violation.detail}"))
    if any(each.violations for each in found):
        raise SystemExit(1)


def _require_among(kind: str, given: list[str], known: list[str]) -> None:
    for name in given:
        if name not in known:
            raise InvalidInput(f"there is no {kind} {name!r} here", hint=f"Use {', '.join(known)}", code="usage")


def _results(found: Attack) -> str:
    counts = ", ".join(f"{result} {count}" for result, count in sorted(found.results.items()))
    if found.behaviour in ("selfish", "grinding") and found.blocks:
        counts += f", made {found.byzantine_blocks / found.blocks:.0%} of {found.blocks:,} blocks"
    return f"{found.byzantine} of {found.validators} nodes: {counts}"
