"""Checks the answers of ``p2pledger bench size`` against separate runs: on loopback, three continents and narrow links.

For each network, ``bench size`` runs with its defaults. ``bench finality`` then runs with the printed settings and
other seeds. The middle one of three runs' medians must be within 25 % of the stated median. A fourth run must sustain
80 % of the stated rate for ``--seconds``. The bottleneck of the narrow links must be bandwidth. The exit code is 1 if a
check fails. The report says in how many of the three runs the load generator was late, a sign of a busy machine.

It takes about 17 minutes for each network on an idle machine. Finished results in ``--out`` are used again, so
``--networks loopback --out DIR`` checks the sizing that ``bench size --out DIR/loopback`` has saved.
"""

from __future__ import annotations

import argparse
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from statistics import median
from typing import Any

from p2pledger.lab.bench.finality import rows_of, why_not_sustained
from p2pledger.lab.bench.interruption import run_script
from p2pledger.lab.bench.results import Results
from p2pledger.lab.bench.tables import histogram_of

NETWORKS = {
    "loopback": "",
    "continents": "[network]\nbandwidth_mbit = 1000\n[regions.frankfurt]\n[regions.virginia]\n[regions.singapore]\n",
    "narrow": "[network]\nlatency_ms = 10\nbandwidth_mbit = 5\n",
}
WARMUP_S = 3
LIGHT_SEEDS = (1000, 1001, 1002)


def bench(folder: Path, *words: object) -> Results:
    if (folder / "manifest.json").exists() and Results.open(folder).status != "complete":
        shutil.rmtree(folder)
    if not (folder / "manifest.json").exists():
        command = [sys.executable, "-m", "p2pledger", "bench", *map(str, words), "--out", str(folder)]
        subprocess.run(command, stdout=sys.stderr, check=False)
    if (results := Results.open(folder)).status != "complete":
        sys.exit(f"the measurement in {folder} did not finish")
    return results


def check(name: str, out: Path, seconds: int) -> bool:
    (manifest := out / f"{name}.toml").write_text(NETWORKS[name], encoding="utf-8")
    links = ["--network", manifest] if NETWORKS[name] else []
    stated = bench(out / name, "size", *links).summary
    if stated["sustained"] is None:
        sys.exit(f"{name}: no rate was sustained")

    def run(rate: int, seconds: int, seed: int = 1000) -> dict[str, Any]:
        options = f"--arrivals poisson:{rate} --seconds {WARMUP_S + seconds} --warmup {WARMUP_S} --runs 1 --seed {seed}"
        words = shlex.split(f"finality {options} --no-stages {stated['genesis_options']}")
        return next(bench(out / f"{name}-{rate}-for-{seconds}-seed-{seed}", *words, *links).runs())

    stated_ms, rate = stated["latency"]["p50_ms"], stated["sustained"]["offered_per_s"]
    light = [run(stated["latency"]["offered_per_s"], 15, seed) for seed in LIGHT_SEEDS]
    heavy = run(round(0.8 * rate), seconds)
    medians_ms = [(histogram_of(each).percentile_us(0.5) or float("inf")) / 1000 for each in light]
    median_ms, late = median(medians_ms), sum(rows_of([each])[0]["saturated"] for each in light)
    faults = [*(fault for each in (*light, heavy) for fault in each["faults"]), *why_not_sustained(heavy)]
    if abs(median_ms / stated_ms - 1) > 0.25:
        faults.append("the median differs by more than 25 %")
    if name == "narrow" and stated["bottleneck"] != "bandwidth":
        faults.append("the bottleneck is not bandwidth")
    print(
        f"{name}: {'; '.join(faults) or 'passed'}\n"
        f"  median: stated {stated_ms:,.1f} ms, found {median_ms:,.1f} ms ({median_ms / stated_ms - 1:+.0%})\n"
        f"    runs: {', '.join(f'{each:,.1f}' for each in medians_ms)} ms; the generator was late in {late}\n"
        f"  rate: stated {rate:,}, settled {heavy['committed_per_s']:,.0f} of {heavy['offered_per_s']:,.0f} "
        f"for {seconds} s, p99 {histogram_of(heavy).text(0.99)} ms\n"
        f"  bottleneck: {stated['bottleneck']}"
    )
    return not faults


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--networks", nargs="+", choices=NETWORKS, default=list(NETWORKS))
    parser.add_argument("--seconds", type=int, default=300)
    parser.add_argument("--out", type=Path, default=Path("build/sizing"))
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    passed = [check(name, options.out, options.seconds) for name in options.networks]
    return int(not all(passed))


if __name__ == "__main__":
    run_script(main)
