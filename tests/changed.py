"""Runs the slow tests of the folders that changed since a commit, including uncommitted and new files.

    python -m tests.changed COMMIT [PYTEST_ARGUMENT]...

The tests mirror the source, so a changed file selects the nearest folder of tests. Imports are not followed.
"""

import argparse
import subprocess
import sys
from pathlib import Path, PurePosixPath

import pytest

from tests.documented_commands import DOCUMENTS, MARKED_BLOCK, RUN_ELSEWHERE

REPOSITORY = Path(__file__).resolve().parent.parent
FROZEN_RULES = "tests/released/test_chains.py tests/released/test_comparison.py"
CORE = f"tests/core tests/market/execution tests/market/history {FROZEN_RULES}"
STORED_DATA = "tests/released/test_st*.py tests/released/test_*samples.py tests/released/test_interrupted_migration.py"
PROTOCOL = "tests/lab/sim tests/released/test_mixed_*.py tests/released/test_upgrade.py"
UNMIRRORED = {
    "benchmarks/": "tests/lab/bench",
    "deploy/": "tests/deploy tests/cluster/institutions",
    "docs/site/": "tests/test_site.py",
    "examples/": "tests/test_examples.py tests/test_service_examples.py",
    "examples/ethereum/": "tests/test_ethereum_example.py",
    "MANIFEST.in": "tests/test_build.py",
    "p2pledger/": "tests/source",
    "p2pledger/__": "tests/client",
    "p2pledger/_core.": CORE,
    "p2pledger/_reference/": CORE,
    "p2pledger/aio.py": "tests/services/wrappers tests/cluster/test_sync_and_aio.py",
    "p2pledger/cli/": "tests/test_csv_outputs.py tests/test_saved_files.py tests/released/test_answers.py",
    "p2pledger/client/": "tests/released/test_*samples.py",
    "p2pledger/client/access/": "tests/access",
    "p2pledger/core.py": CORE,
    "p2pledger/engine/consensus/": PROTOCOL,
    "p2pledger/engine/gossip/": "tests/test_gossip*.py",
    "p2pledger/engine/ledger/": FROZEN_RULES,
    "p2pledger/engine/network/": f"tests/hosts {PROTOCOL}",
    "p2pledger/engine/node/": PROTOCOL,
    "p2pledger/engine/server/": f"tests/cluster {STORED_DATA}",
    "p2pledger/engine/storage/": STORED_DATA,
    "p2pledger/application.py": "tests/cluster/test_application*.py",
    "p2pledger/gossip.py": "tests/test_gossip*.py",
    "p2pledger/market/": (
        f"tests/market/days tests/market/interplay tests/market/twins tests/market/walk {FROZEN_RULES}"
    ),
    "p2pledger/market/features/governance/": "tests/released/test_governing.py tests/released/test_halted_network.py",
    "p2pledger/market/index/": STORED_DATA,
    "p2pledger/market/reading/": "tests/closed",
    "p2pledger/market/serving/": "tests/access tests/closed",
    "p2pledger/native/": CORE,
    "p2pledger/native/state/": f"tests/engine/server {STORED_DATA}",
    "p2pledger/oversight/": "tests/closed",
    "p2pledger/primitives/": FROZEN_RULES,
    "p2pledger/server.py": "tests/engine/server",
    "p2pledger/pytest_plugin.py": "tests/test_pytest_plugin.py",
    "p2pledger/replication.py": "tests/client/replica",
    "p2pledger/services/": "tests/released/test_service_samples.py",
    "p2pledger/services/importing/": "tests/released/test_imported_files.py",
    "p2pledger/services/web/": "tests/access tests/closed",
    "p2pledger/sync.py": "tests/services/wrappers tests/cluster/test_sync_and_aio.py",
    "p2pledger/validation.py": "tests/test_validation.py",
    "pyproject.toml": "tests/test_build.py",
    "scripts/": "tests/source",
    "setup.py": "tests/test_build.py",
}
"""Prefix of a changed file -> patterns of its tests outside the mirrored folder."""


def changed_files(commit, repository=REPOSITORY):
    """A moved file counts under both names."""
    commands = (
        ["git", "diff", "-z", "--name-only", "--no-renames", commit, "--"],
        ["git", "ls-files", "-z", "--others", "--exclude-standard"],
    )
    listed = "".join(subprocess.check_output(command, cwd=repository, text=True) for command in commands)
    return sorted(filter(None, listed.split("\0")))


def _mirrored_tests(path):
    if path.parts[0] not in ("p2pledger", "tests"):
        return []
    if path.parts[0] == "tests" and path.match("test_*.py"):
        return [str(path)] if (REPOSITORY / path).exists() else []
    if str(path.parent) == "tests" and path.suffix == ".py":
        return ["tests"]
    for folder in PurePosixPath("tests", *path.parts[1:]).parents[:-2]:
        if any((REPOSITORY / folder).rglob("test_*.py")):
            return [str(folder)]
    return []


def _page_tests(path):
    page = REPOSITORY / path
    if page not in DOCUMENTS or not MARKED_BLOCK.search(page.read_text("utf-8")):
        return []
    return [RUN_ELSEWHERE.get(page.name, f"tests/test_documented_commands.py::test_marked_commands_run[{path}]")]


def select_tests(name):
    """Return pytest's arguments for one changed file."""
    path = PurePosixPath(name)
    selected = {*_mirrored_tests(path), *_page_tests(path)}
    for prefix, patterns in UNMIRRORED.items():
        if name.startswith(prefix):
            for pattern in patterns.split():
                selected.update(found.relative_to(REPOSITORY).as_posix() for found in REPOSITORY.glob(pattern))
    return selected


def main():
    parser = argparse.ArgumentParser("python -m tests.changed")
    parser.add_argument("commit")
    parser.add_argument("pytest_arguments", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    try:
        by_file = {name: select_tests(name) for name in changed_files(options.commit)}
    except subprocess.CalledProcessError:
        parser.error(f"Git cannot compare this checkout with {options.commit!r}")
    if unmatched := [name for name, tests in by_file.items() if not tests]:
        print("These changed files select no tests:", *unmatched, sep="\n  ")
    selected = sorted(set().union(*by_file.values()))
    if not selected:
        print(f"No slow test concerns the changes since {options.commit}.")
        return 0
    print("Running the slow and full-size tests of:", *selected, sep="\n  ", flush=True)
    command = [sys.executable, "-m", "pytest", "--share=all", *selected, *options.pytest_arguments]
    status = subprocess.call(command, cwd=REPOSITORY)
    return 0 if status == pytest.ExitCode.NO_TESTS_COLLECTED else status


if __name__ == "__main__":
    sys.exit(main())
