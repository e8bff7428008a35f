"""Record stopped networks that a release wrote, through its command line alone.

    clusters.tar.xz   simplex/, dpos/ and pow/: four validators each, with a trade, a transfer and open business.
                      Each has the release's answers in facts.json. simplex/ also has a certificate and a proof.
    markets.tar.xz    a network for each large feature, as its page of the release's manual leaves it.
                      Each has a facts.json with the answer of ``verify``.

This module runs under today's code, and the caller puts the release into the environment. All keys are for tests only.
"""

import json
import re
import shlex
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from tests.documented_commands import commands, run_all
from tests.released.stored import ENGINES, MARKETS

BOND, SHARE, CASH = "CND100000017@CSDC", "CNE100000007@CSDC", "CNY@ICBC"
FAR = "2099-01-05T00:00:00+00:00"
INSTRUCTION = (
    "instruction enter --by broker-1 --counterparty broker-2 --origin party --reference T-1 --trade-date 2026-01-05"
    " --settlement-date 2099-01-05 --tolerance 0 --leg-count 2"
    f" --legs 'broker-1,broker-2,{BOND},100; broker-2,broker-1,{CASH},10125.50'"
)
OFFER = (
    f"market offer place --by broker-3 --gives {SHARE} --gives-amount 10 --takes {CASH} --takes-amount 105 --lots 7"
    f" --expires {FAR}"
)
ESCROW = (
    f"account escrow open --by broker-4 --asset {SHARE} --amount 25 --beneficiary broker-5 --signers CSDC"
    f" --threshold 1 --after 0 --after-height 0 --expires {FAR}"
)
POSITIONS = ("account positions broker-1", "account positions broker-2")
STATEMENTS = (
    "account positions broker-3",
    "account positions broker-4",
    "holdings broker-1",
    "party tasks broker-2",
    "instruction list",
)
LEFT_OUT = ("*.log", "lock", "*-shm", "timings.bin")


def run(directory: Path, words: str) -> Any:
    command = [sys.executable, "-m", "p2pledger", *shlex.split(words), "--json", "--directory", directory.name]
    done = subprocess.run(command, cwd=directory.parent, capture_output=True, text=True)
    assert done.returncode == 0, f"{words}\n{done.stdout}{done.stderr}"
    return json.loads(done.stdout)


def write_cluster(directory: Path, engine: str) -> dict[str, Any]:
    ask, facts, questions = partial(run, directory), {}, [*POSITIONS]
    ask(f"cluster up --detach --seed 7 --engine {engine}")
    try:
        ask(f"tx trade broker-1 broker-2 {BOND} 50 {CASH} 5012.50")
        facts["transfer"] = ask(f"tx transfer broker-1 broker-2 {SHARE} 100")
        if engine == "simplex":
            facts["instruction"] = ask(INSTRUCTION)["object"]
            ask(OFFER)
            ask(ESCROW)
            ask(f"proof holdings broker-1 {BOND} --out simplex/bond.proof")
            questions += [*STATEMENTS, f"network block show {facts['transfer']['height']}"]
        facts["answers"] = {words: ask(words) for words in questions}
    finally:
        ask("cluster down")
    if engine == "simplex":
        ask(f"proof certificate --height {facts['transfer']['height']} --out simplex/block.certificate")
    return facts


def write_market(directory: Path, page: Path) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as scratch:
        status, output = run_all(commands(page.read_text(encoding="utf-8")), Path(scratch))
        [network] = {path.parents[2] for path in Path(scratch).glob("*/nodes/*/chain.db")}
        if status and (network / "cluster.json").exists():
            run(network, "cluster down")
        assert status == 0, output
        network.rename(directory)
    return {"verified": run(directory, "verify")}


def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    if any(Path(entry.name).match(pattern) for pattern in LEFT_OUT):
        return None
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


@contextmanager
def archived(target: Path) -> Iterator[Path]:
    """Yield an empty folder, and pack its content at the end."""
    with tempfile.TemporaryDirectory() as scratch:
        yield Path(scratch)
        # The paths of the logs would name this machine's folders.
        for state in Path(scratch).glob("*/cluster.json"):
            state.write_text(re.sub(r'"/[^"]*/nodes/', f'"{state.parent.name}/nodes/', state.read_text()))
        with tarfile.open(target, "w:xz") as archive:
            for path in sorted(Path(scratch).iterdir()):
                archive.add(path, path.name, filter=anonymous)
    print(f"{target.name}: {target.stat().st_size:,} bytes")


def record_clusters(folder: Path) -> None:
    with archived(folder / "clusters.tar.xz") as scratch:
        for engine in ENGINES:
            facts = write_cluster(scratch / engine, engine)
            (scratch / engine / "facts.json").write_text(json.dumps(facts))


def record_markets(program: Path, folder: Path) -> None:
    if folder.name not in MARKETS:
        return
    with archived(folder / "markets.tar.xz") as scratch:
        for market in MARKETS[folder.name]:
            [page] = (path for path in program.glob(f"docs/**/{market}.md") if "reference" not in path.parts)
            facts = write_market(scratch / market, page)
            (scratch / market / "facts.json").write_text(json.dumps(facts))
