import pytest

from p2pledger.validation import Sandbox
from tests.market.features.applications.probe import CASH, Probe


@pytest.fixture
def sandbox():
    return Sandbox(["alice", "bob"], {CASH: 100}, application=Probe)
