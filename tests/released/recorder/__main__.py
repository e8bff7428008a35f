"""Record the documented surface, the chains and the stored data of a release, with that release's own code.

    python -m tests.released.recorder COMMIT [--only PART]... [--cases FOLDER]

The release is built from the Git history. The results go to ``tests/released/recorded/COMMIT/``. Commit them, and never
record a release again to make a test pass. docs/internals/testing.md has the other steps.

The scripts for ``chains`` and ``samples`` run under the release, not under today's code. So they import the release's
module paths and test helpers, and must not follow when these move. They are written for release 0.7.0, and are adapted
to the next one when that is recorded. The scripts for an earlier release are this folder as of its successor. The other
parts need no adapting.
"""

import argparse
import json
import lzma
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.released.history import RECORDED, environment_of, program_of
from tests.released.recorder.networks import record_clusters, record_markets
from tests.released.surface.manual import listed_values, read_promises

HERE = Path(__file__).resolve().parent
PARTS = ("surface", "clusters", "markets", "chains", "samples")
IGNORED = (
    "--ignore=tests/market/days",
    "--ignore=tests/market/features/applications",
    "--ignore=tests/market/index",
    "--ignore=tests/market/twins",
    "--ignore=tests/market/walk",
    "--ignore-glob=*_walk.py",
    "--ignore-glob=*busy*",
    "--deselect=tests/market/test_version_differences.py::test_an_operation_of_the_highest_code_runs_end_to_end",
)
STORIES = {
    "twins": ("not slow", "tests/market/twins/test_delayed_rights.py"),
    "stories": ("not slow", "tests/market", "tests/engine/ledger", "tests/client/programs/test_templates.py"),
    "slow": (
        "slow",
        *(f"tests/market/{each}" for each in ("features", "interplay", "trades", "close_outs", "conditions")),
    ),
}
"""The mark and the paths of the release's tests whose blocks are candidates. ``scenarios.py`` has shorter walks, and
an application that imports no test.

A few fail, because ``block_log.py`` replaces helpers on which they rely. Their blocks up to the failure are valid."""


def run(program: Path, *arguments: object, check: bool = True, **variables: str) -> None:
    """Run Python under a release."""
    environment = {**os.environ, "PYTHONHASHSEED": "0", **variables}
    environment["PYTHONPATH"] += os.pathsep + str(HERE)
    subprocess.run([sys.executable, *map(str, arguments)], cwd=program, env=environment, check=check)


def log_blocks(program: Path, log: Path, *arguments: object, check: bool = True) -> Path:
    plugins = ("-p", "block_log", "-p", "no:xdist", "-p", "no:cacheprovider")
    only_the_release = ("-c", "pyproject.toml", "--confcutdir", program / "tests")
    pytest = ("-m", "pytest", "-q", "--tb=line", *plugins, *only_the_release)
    run(program, *pytest, *arguments, check=check, RECORDER_LOG=str(log))
    return log


def record_chains(program: Path, folder: Path, cases: Path | None) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        logs = []
        for name, (mark, *paths) in STORIES.items():
            selection = (*paths, *IGNORED, "-m", f"{mark} and not reference_core")
            logs.append(log_blocks(program, Path(scratch, f"{name}.log"), *selection, check=False))
        if cases is not None:
            logs.append(log_blocks(program, Path(scratch, "cases.log"), "--noconftest", cases.resolve(), check=False))
        logs.append(log_blocks(program, Path(scratch, "scenarios.log"), "--noconftest", HERE / "scenarios.py"))
        run(program, HERE / "choose.py", folder, *logs)


def record_surface(program: Path, folder: Path) -> None:
    command = [sys.executable, HERE.parent / "surface" / "description.py"]
    described = subprocess.check_output(command, cwd=program, input=json.dumps(read_promises(program)), text=True)
    surface = {**json.loads(described), "values": listed_values(program)}
    (folder / "surface.json.xz").write_bytes(lzma.compress(json.dumps(surface).encode()))


def main() -> None:
    parser = argparse.ArgumentParser(
        "python -m tests.released.recorder", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("commit")
    parser.add_argument("--only", choices=PARTS, action="append")
    parser.add_argument("--cases", type=Path, help="more pytest files; their chains are kept whole, even if they fail")
    options = parser.parse_args()
    program = program_of(options.commit, is_optimised=True)  # Otherwise proof of work takes too long.
    folder = RECORDED / options.commit
    folder.mkdir(parents=True, exist_ok=True)
    os.environ.update(environment_of(program))
    parts = options.only or PARTS
    if "surface" in parts:
        record_surface(program, folder)
    if "clusters" in parts:
        record_clusters(folder)
    if "markets" in parts:
        record_markets(program, folder)
    if "chains" in parts:
        record_chains(program, folder, options.cases)
    if "samples" in parts:
        for name in ("samples", "service_samples"):
            run(program, HERE / f"{name}.py", folder / f"{name}.tar.xz")


if __name__ == "__main__":
    main()
