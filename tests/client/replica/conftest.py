"""A node in this process, and a new channel for each test."""

import pytest

import p2pledger
from p2pledger import sync


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, seed=7, processes=False) as made:
        yield made


@pytest.fixture
def channel(cluster, request):
    """The arguments that name a new channel."""
    names = {"owner": "broker-1", "channel": request.node.name[-48:]}
    with sync.connect(cluster.directory) as ledger:
        ledger.market.open_channel(**names, writers=["broker-2", "broker-3"]).check()
    return names


@pytest.fixture
async def ledger(cluster):
    async with p2pledger.connect(cluster.directory) as opened:
        yield opened
