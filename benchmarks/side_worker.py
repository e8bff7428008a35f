"""One run of ``against_release.py``: this checkout's load generator drives the nodes of a source tree.

    python benchmarks/side_worker.py SOURCE RULES_VERSION

It speaks the protocol of ``p2pledger.lab.bench.worker``. A run's kind is ``settling``, ``outage`` or ``pretrade``.
The option ``delays_ms`` puts the links of ``peer_links.py`` between the nodes.
"""

from __future__ import annotations

import gc
import os
import sys
from functools import partial
from typing import Any

import trio

sys.path.append(os.path.dirname(__file__))  # PYTHONSAFEPATH leaves this folder out.

from peer_links import Links

from p2pledger.cluster import local
from p2pledger.cluster.nodes import HOST, Nodes
from p2pledger.engine import system
from p2pledger.lab.bench import worker
from p2pledger.lab.bench.outage import run_with_outage
from p2pledger.lab.bench.pretrade import Checker
from p2pledger.lab.bench.progress import Progress
from p2pledger.lab.bench.settlement_run import Plan, run_plan


class LinkedNodes(Nodes):
    """Nodes that are given the links' ports as their peers' addresses. They start once, and all together."""

    def __init__(self, links: Links, **options: Any) -> None:
        super().__init__(**options)
        self._links = links

    def send_peers(self) -> None:
        for node, ports in zip(self, self._links.start([node.port for node in self]), strict=True):
            peers = zip(self, ports, strict=True)
            node.send_peers({peer.key.hex(): (HOST, port) for peer, port in peers if peer is not node})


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
    system.is_fork_safe = lambda: False  # A release may have no fork server, and all sides must start alike.
    gc.disable()
    delays_ms = task["options"].pop("delays_ms", ())
    arguments = task["kind"], Plan(**task["plan"]), progress, int(rules), task["options"]
    with Links(delays_ms) as links:
        if delays_ms:  # This process makes only one cluster.
            local.Nodes = partial(LinkedNodes, links)
        run = trio.run(measure, *arguments, restrict_keyboard_interrupt_to_checkpoints=True)
        return run | {"links": links.stop()}


if __name__ == "__main__":
    sys.exit(worker.main(execute))
