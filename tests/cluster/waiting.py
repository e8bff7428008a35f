"""Waits for a running cluster."""

from p2pledger.cluster.local import Cluster
from tests.polling import await_until


async def wait_at_rest(cluster: Cluster) -> int:
    """Wait until all nodes have the same final block and need no other, and return its height.

    Two equal heights in a row do not show that: an empty block follows each block with transactions.
    """

    async def read_standings():
        return [await cluster.node(name).standing() for name in cluster.nodes]

    def are_at_rest(standings):
        first, *others = standings
        return first.at_rest and all(other == first for other in others)

    standings = await await_until(read_standings, are_at_rest, interval_s=0.02)
    return standings[0].height
