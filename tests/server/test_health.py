"""The states of a node that need a fault to be seen."""

from pathlib import Path

from trio.testing import MockClock

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.server.config import ServerConfig
from p2pledger.server.health import Monitor
from tests.network.small_network import ACCOUNTS, CASH, SmallNetwork


async def test_a_node_that_cannot_settle_is_not_healthy(mock_clock: MockClock) -> None:
    network = SmallNetwork()
    network.run(10)
    peer, config = network.peers[0], ServerConfig(Path(), "v0")
    assert Monitor(peer, config, may_vote=False, least_height=0).health().state == "observing"
    assert "restart" in Monitor(peer, config, may_vote=False, least_height=0, knows_votes=True).health().sentence
    assert Monitor(peer, config, may_vote=True, least_height=50).health().sentence == "height 0 of 50 (0 %)"
    monitor = Monitor(peer, config, may_vote=True, least_height=0)
    assert monitor.health().state == "voting"
    mock_clock.jump(3_600)
    assert monitor.health().state == "voting"  # An idle network makes no blocks.

    network.down |= {2, 3}  # They hang, with their sessions open.
    network.submit(0, network.transaction(Transfer(ACCOUNTS["A"], ACCOUNTS["B"], CASH, 1)))
    network.run(1_000)
    assert monitor.health().state == "voting"
    mock_clock.jump(60)
    assert monitor.health().state == "stalled"
    network.crash(2)
    network.crash(3)
    assert (monitor.health().state, monitor.health().unheard) == ("connecting", ("v2", "v3"))
