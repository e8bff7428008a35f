"""One run of ``against_release.py``: this checkout's load generator drives the nodes of a source tree.

    python benchmarks/side_worker.py SOURCE RULES_VERSION

It speaks the protocol of ``p2pledger.lab.bench.worker``. A run's kind is ``settling``, ``outage`` or ``pretrade``.
"""

from __future__ import annotations

import gc
import os
import sys
from typing import Any

import trio

from p2pledger.lab.bench import worker
from p2pledger.lab.bench.outage import run_with_outage
from p2pledger.lab.bench.pretrade import Checker
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.settlement_run import Plan, run_plan


async def measure(kind: str, plan: Plan, progress: Progress, rules: int, options: dict[str, Any]) -> dict[str, Any]:
    if kind == "settling":
        return (await run_plan(plan, progress, rules=rules, **options)).values()
    if kind == "outage":
        return (await run_with_outage(plan, progress, rules=rules)).values()
    checker = Checker(plan)
    run = (await run_plan(plan, progress, checker.run, rules=rules)).values()
    if checker.wrong_calls or run["committed"] != run["submitted"]:
        run["faults"] += ("a check was answered wrongly, or a trade did not settle",)
    return run | {"checks_s": checker.latencies_s}


def execute(task: dict[str, Any], progress: Progress) -> dict[str, Any]:
    source, rules = sys.argv[1:]
    os.environ.update(PYTHONPATH=source, PYTHONSAFEPATH="1")  # It affects only the nodes, which are started later.
    gc.disable()
    arguments = task["kind"], Plan(**task["plan"]), progress, int(rules), task["options"]
    return trio.run(measure, *arguments, restrict_keyboard_interrupt_to_checkpoints=True)


if __name__ == "__main__":
    sys.exit(worker.main(execute))
