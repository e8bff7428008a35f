"""Commands as users run them: in a process of their own, or, where that makes no difference, in this one."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2pledger.cli.usage import narrowed
from p2pledger.sync import Cluster
from tests.cli.commands import Command, Done, environment
from tests.cluster.nodes import PROCESSES


@pytest.fixture(scope="session")
def p2pledger() -> Command:
    """Runs one command to its end, here: an interpreter that starts takes longer than most commands."""
    from p2pledger.cli.app import app

    def run(*arguments: object, **more: str) -> Done:
        unset = {"P2PLEDGER_DIRECTORY": None, "P2PLEDGER_DEBUG": None}
        words = [str(item) for item in arguments]
        result = CliRunner().invoke(narrowed(app, words), words, env={**unset, "NO_COLOR": "1", **more})
        if result.exception is not None and not isinstance(result.exception, SystemExit):
            raise result.exception
        return Done(result.exit_code, result.stdout, result.stderr)

    return run


@pytest.fixture
def p2pledger_process() -> Command:
    """Runs one command to its end, in a process."""

    def run(*arguments: object, **more: str) -> Done:
        done = subprocess.run(
            [sys.executable, "-m", "p2pledger", *map(str, arguments)],
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
            env=environment(**more),
            timeout=120,
        )
        assert "Traceback" not in done.stderr or "P2PLEDGER_DEBUG" in more
        return Done(done.returncode, done.stdout, done.stderr)

    return run


@contextmanager
def running_cluster(directory: Path, validators: int = 2, *, index: bool = False) -> Iterator[tuple[str, str]]:
    """A running cluster with the sample assets; as options of a command. Only at full size is it a detached one."""
    if PROCESSES:
        with detached_cluster(directory, validators, *["--index"] * index) as options:
            yield options
    else:
        with Cluster(validators, seed=7, directory=directory, index=index or None, processes=False):
            yield "--directory", str(directory)


@contextmanager
def detached_cluster(directory: Path, validators: int, *more: str) -> Iterator[tuple[str, str]]:
    from p2pledger.cli.app import app

    options = ("--directory", str(directory))
    runner, app = CliRunner(), narrowed(app, ["cluster"])
    up = runner.invoke(
        app,
        ["cluster", "up", "--detach", "--no-explorer", "-n", str(validators), "--seed", "7", *more, *options],
        env=environment(),
    )
    assert up.exit_code == 0, up.stderr
    try:
        yield options
    finally:
        runner.invoke(app, ["cluster", "down", *options], env=environment())


@pytest.fixture(scope="session")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, str]]:
    """A cluster that many tests share: its blocks may be many."""
    with detached_cluster(tmp_path_factory.mktemp("shared") / "cluster", 2) as options:
        yield options


@pytest.fixture
def young_place(tmp_path: Path) -> Iterator[tuple[str, str]]:
    """A cluster of this test's own, in its first epoch."""
    with running_cluster(tmp_path / "cluster") as options:
        yield options


@pytest.fixture
def indexed_place(tmp_path: Path) -> Iterator[tuple[str, str]]:
    """The same with an index."""
    with running_cluster(tmp_path / "cluster", index=True) as options:
        yield options
