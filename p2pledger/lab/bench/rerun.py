"""Repeats the measurement that a result folder records."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

from p2pledger.lab.bench import capacity, finality, gossip, storage, tune
from p2pledger.lab.bench.capacity.settings import Settings
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.size.goal import Goal
from p2pledger.lab.bench.size.run import size_network
from p2pledger.lab.bench.year.plan import Plan
from p2pledger.lab.bench.year.run import measure_year
from p2pledger.primitives.errors import InvalidInput


def run_again(before: Results, folder: Path, progress: Progress) -> Results:
    """Repeat a measurement with the same arguments, into another folder.

    Raises InvalidInput if arguments are missing.
    """
    measure: Callable[[Path, Progress], Results]
    try:
        match before.kind:
            case "finality" if "load" in before.arguments:
                hint = "Repeat the command: it needs the running network and its keys"
                raise InvalidInput("results of 'bench load' cannot be rerun from their folder", hint=hint, code="usage")
            case "finality":
                measure = partial(finality.measure_finality, finality.Settings.of(before.arguments))
            case "gossip":
                measure = partial(gossip.measure_gossip, gossip.Settings.of(before.arguments))
            case "capacity":
                measure = partial(capacity.measure_capacity, Settings.of(before.arguments))
            case "storage":
                measure = partial(storage.measure_storage, storage.Settings.of(before.arguments))
            case "size":
                measure = partial(size_network, Goal(**before.arguments))
            case "tune":
                measure = partial(tune.tune, tune.Settings(**before.arguments))
            case "year":
                measure = partial(measure_year, Plan(**before.arguments))
            case _:
                raise _unknown(before.kind)
    except (KeyError, TypeError) as error:
        raise InvalidInput(
            "the arguments of these results cannot be read",
            where=str(before.folder),
            why=repr(error),
            code="no_results",
        ) from error
    return measure(folder, progress)


def _unknown(kind: str) -> InvalidInput:
    return InvalidInput(f"this release cannot rerun results of kind {kind}", code="usage")
