"""Two ledgers that all tests here only read: a walk through forks, and a small market whose every row is known."""

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from p2pledger.market.index.past import Past
from tests.cli.conftest import p2pledger, p2pledger_process  # noqa: F401
from tests.oversight.data import forking, markets

TRANSACTIONS = int(os.environ.get("P2PLEDGER_WALK_TRANSACTIONS", "400"))


@pytest.fixture(scope="session")
def walked(tmp_path_factory: pytest.TempPathFactory) -> forking.Walked:
    return forking.walk(tmp_path_factory.mktemp("walk") / "node", 2026, TRANSACTIONS)


@pytest.fixture
def past(walked: forking.Walked) -> Iterator[Past]:
    with closing(Past.beside(walked.config.directory)) as opened:
        yield opened


@pytest.fixture(scope="session")
def market(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a cluster that has stopped."""
    return markets.play(tmp_path_factory.mktemp("market") / "cluster")
