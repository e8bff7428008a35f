"""Waits for a running cluster."""

import trio

from p2pledger.cluster.local import Cluster


async def wait_at_rest(cluster: Cluster) -> int:
    """Wait until all nodes have the same final block and need no other, and return its height.

    Two equal heights in a row do not show that: an empty block follows each block with transactions.
    """
    with trio.fail_after(120):
        while True:
            first, *others = [await cluster.node(name).standing() for name in cluster.nodes]
            if first.at_rest and all(other == first for other in others):
                return first.height
            await trio.sleep(0.02)
