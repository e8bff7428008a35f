import pytest

from p2pledger.market.catalogue import check_invariants
from tests.market.market_world import founded


@pytest.fixture
def world():
    world = founded()
    yield world
    assert check_invariants(world.version) == []
