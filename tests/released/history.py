"""Earlier versions of this program, out of its own history."""

import fcntl
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from p2pledger.engine.network.events import WIRE_VERSIONS

REPOSITORY = Path(__file__).resolve().parent.parent.parent
NEWEST_RULES_OF = {
    "8b1b3a8": 1,
    "e67925b": 4,
    "8f7fdf91": 5,
    "c7905d87": 6,
    "ee852d0a": 7,
    "451179b2": 8,
    "fe8463c5": 9,
}
"""Release -> the rules version with which its networks begin."""
RELEASED = tuple(NEWEST_RULES_OF)
"""Commits whose users are promised that their stored data opens."""
RECORDED = REPOSITORY / "tests" / "released" / "recorded"
"""One folder for each release that ``tests.released.recorder`` has recorded."""
COMPILER = os.environ.get("CC", "gcc")
QUICK_COMPILER = f"""sh -c 'exec {COMPILER} "$@" -O0 -g0' cc"""
"""Tests ask an earlier core for its answers, not for its speed. These flags come last, so they override its own."""


def source_of(commit: str, folder: Path) -> Path:
    """The files of an earlier version, laid into ``folder``. Skips the test where there is no history."""
    ask = ["git", "cat-file", "-e", f"{commit}^{{commit}}"]
    known = subprocess.run(ask, cwd=REPOSITORY, capture_output=True, text=True)
    if known.returncode:
        pytest.skip(
            f"{commit} is not in the history, as in a source archive or a shallow clone ({known.stderr.strip()})"
        )
    folder.mkdir(parents=True)
    packed = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, stdout=subprocess.PIPE, check=True)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=packed.stdout, check=True)
    return folder


def find_python_3_11() -> str:
    """The interpreter in which release 0.7.0 runs applications, with that release's libraries. Skips without one."""
    for folder in os.get_exec_path():  # The system's own may come first.
        if (python := Path(folder, "python3.11")).exists():
            if not subprocess.run([python, "-c", "import Cython, eth_abi, nacl, trio"], capture_output=True).returncode:
                return str(python)
    pytest.skip("needs the python3.11 that .ci/install provides")


def program_of(commit: str, *, is_optimised: bool = False, python: str = sys.executable) -> Path:
    """An earlier version with its compiled core, ready to run: ``environment_of``. It is built once, below build/."""
    name = commit if python == sys.executable else f"{commit}-{Path(python).name.replace('.', '')}"
    kept = REPOSITORY / "build" / "released" / (f"{name}-optimised" if is_optimised else name)
    kept.parent.mkdir(parents=True, exist_ok=True)
    with kept.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # tests run side by side, and one build is enough
        if not kept.exists():
            with tempfile.TemporaryDirectory(dir=kept.parent) as folder:
                source = source_of(commit, Path(folder) / commit)
                subprocess.run(
                    [python, "setup.py", "-q", "build_ext", "--inplace"],
                    cwd=source,
                    env={
                        **os.environ,
                        "P2PLEDGER_REQUIRE_CORE": "1",
                        "P2PLEDGER_WITHOUT_AVX512": "1",
                        "CC": COMPILER if is_optimised else QUICK_COMPILER,
                    },
                    check=True,
                )
                source.rename(kept)
    return kept.resolve()


def admit_retired_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let nodes in this process serve clients before 0.7.0, so that a test gets the records which those wrote."""
    for name in "WIRE_VERSIONS", "_OFFERED_VERSIONS":
        monkeypatch.setattr(f"p2pledger.engine.network.handshake.{name}", (*WIRE_VERSIONS, 4, 3))


def environment_of(program: Path) -> dict[str, str]:
    """In which an interpreter finds the package there, and all that it depends on where this one does."""
    return {"PYTHONPATH": str(program), "PYTHONSAFEPATH": "1"}
