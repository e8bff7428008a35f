"""Sample results of a benchmark."""

import json
from pathlib import Path
from typing import Any

from p2pledger.lab.bench import finality
from p2pledger.lab.bench.histogram import Histogram
from p2pledger.lab.bench.machine import Machine
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.settlement_run import Plan, Run, Usage

MACHINE = Machine("a cpu", 2, 1_024, "Linux 6", "CPython 3", "0", "abc", "compiled", "avx2", 0.2, 0.9)


def run(arrivals: str, latencies_ms: list[float], **changes: Any) -> dict[str, Any]:
    """A run as it is kept: all trades committed, unless something else is said."""
    plan = Plan(arrivals=arrivals, seconds=10, warmup_s=1)
    histogram = Histogram.of(10_000_000, [round(1_000 * ms) for ms in latencies_ms])
    count = len(latencies_ms)
    values = Run(
        plan=plan, submitted=count, committed=count, rejected={}, timed_out=0, unfinished=0, latencies=histogram,
        lag_p99_ms=0.5, offered_per_s=count / 9, committed_per_s=count / 9, blocks=90, nullified=0,
        transaction_bytes=450.0, block_times=(), series=((1.0, 10, 9),), nodes=(Usage("CCDC", 1.0, 50.0, 10, 10),),
        faults=(),
    ).values()  # fmt: skip
    return json.loads(json.dumps({**values, **changes}))  # type: ignore[no-any-return]


def results(folder: Path, *runs: dict[str, Any]) -> Results:
    found = Results.create(folder, "finality", {"runs": 1}, MACHINE, "4 validators shared 2 cores")
    for values in runs:
        found.add_run(values)
    found.finish(finality.rows_of(list(found.runs())))
    return found
