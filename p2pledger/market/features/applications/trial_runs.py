"""The entry point of every run of an application outside a block: a trial, a query or a simulation.

A version whose work is not all counted runs in a worker, if this process has a node
(``primitives/applications/workers.py``). Any other version ends by its steps, and runs in place.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

from p2pledger.engine.application import NoAnswer
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.applications import APPLICATION_KEY, ApplicationRow
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.applications.code import find_code
from p2pledger.primitives.applications.workers import WORKERS, NoWorker, TrialFailed, VersionName, describe_failure
from p2pledger.primitives.errors import NodeStopped


class Worker(NamedTuple):
    """``Workers.run_each`` for the version in force, and whether each of its calls needs a trial.

    That costs throughput. So a version from rules version 9 keeps its speed until one of its runs has failed.
    """

    run_each: Callable[[Callable[..., Any], Readable, Sequence[tuple[Any, ...]]], list[Any]]
    tries_every_call: bool


def find_worker(state: Readable, network_id: bytes) -> Worker | None:
    """Return the worker of the version in force, or None if it runs in place."""
    workers = WORKERS.get(network_id)
    if workers is None or (row := Books(state).row(ApplicationRow, APPLICATION_KEY)) is None:
        return None
    try:
        code = find_code(network_id, row.digest, row.name, is_metered=row.is_metered)
    except NodeStopped:  # Nothing can run, and the caller learns why when it looks for the code.
        return None
    if code.counts_all_work:
        return None
    version = VersionName(row.digest, row.name, row.is_metered)
    return Worker(partial(workers.run_each, version), row.is_metered or version in workers.failed_versions)


def run_trial[T](function: Callable[..., T], state: Readable, block: BlockContext, *arguments: object) -> T:
    """Return ``function(state, block, *arguments)``. Raises TrialFailed if it takes too long or exhausts the memory.

    The function may run in another process. So it must belong to a module, only ``get`` and ``scan`` the state, and
    return all that its caller needs, refusals included. Its arguments and its result are pickled.
    Raises NoAnswer ``no_worker`` if that process cannot start.
    """
    if worker := find_worker(state, block.spec.network_id):
        try:
            result: T | TrialFailed = worker.run_each(function, state, [(block, *arguments)])[0]
        except NoWorker as error:
            raise NoAnswer("no_worker", str(error)) from None
        if isinstance(result, TrialFailed):
            raise result
        return result
    try:
        return function(state, block, *arguments)
    except (MemoryError, RecursionError) as error:
        raise describe_failure(error) from None
