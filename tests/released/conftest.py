"""Commands run here as they do in the tests of the command line."""

import pytest

from tests.cli.conftest import p2pledger

__all__ = ["p2pledger"]


@pytest.fixture(autouse=True)
def _no_fork_server(monkeypatch):
    """Today's ``Cluster`` also starts the nodes of releases here, and those have no fork server."""
    monkeypatch.setattr("p2pledger.engine.system.is_fork_safe", lambda: False)


@pytest.fixture
def run(p2pledger):
    def run(words, directory="cluster", code=0):
        done = p2pledger(*words.split(), "--json", P2PLEDGER_DIRECTORY=directory)
        assert done.code == code, done
        return done.values

    return run


@pytest.fixture
def start(run, retired_rules_everywhere):
    """Start a stored cluster, which keeps its rules and runs until the test ends."""
    started = []

    def start(directory):
        started.append(directory)
        run("cluster up --detach --no-explorer", directory)

    yield start
    for directory in started:
        run("cluster down", directory)
