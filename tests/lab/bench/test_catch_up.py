"""Short seeded runs of benchmarks/bench_catch_up.py. One round trip for each block would never catch up in them."""

import runpy
from functools import partial
from itertools import count
from pathlib import Path

import pytest

from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import BatchMessage, Chain, decode_message
from tests.sizes import sized

SCRIPT = runpy.run_path(str(Path(__file__).parents[3] / "benchmarks/bench_catch_up.py"), run_name="bench_catch_up")
Plan, simulate = SCRIPT["Plan"], SCRIPT["simulate"]


@pytest.mark.slow
def test_a_distant_validator_catches_up_within_the_rate_limits_of_its_peers():
    plan, networks = Plan(away_s=sized(6, full=180), limit_s=sized(3, full=30)), []
    missed, took_s = simulate(plan, on_return=networks.append)
    assert missed > 15 * plan.away_s
    assert took_s < plan.limit_s
    assert [each.peer.status().questions_refused for each in networks[0].validators] == [0] * 4


@pytest.mark.slow
def test_a_peer_that_ignores_requests_costs_at_most_one_timeout_for_blocks_and_one_for_batches():
    def withhold(network):
        faulty = network.validators[0]
        faulty.tamper = lambda data: None if isinstance(decode_message(data), BatchMessage | Chain) else data

    missed, took_s = simulate(Plan(away_s=6, rate=10, limit_s=9), on_return=withhold)
    assert missed > 50
    assert 2 < took_s < 8


@pytest.mark.slow
def test_peers_whose_send_queues_overflow_once_are_soon_asked_again():
    """A window that has grown on small batches overflows when large ones follow."""

    def overflow(network):
        def drop_some(served, data):
            is_old_batch = isinstance(decode_message(data), BatchMessage) and data[-64:] in signatures
            return None if is_old_batch and 16 <= next(served) < 48 else data

        node = network.validators[0].peer.node
        blocks = (Block.decode(node.archive.final_block(height)) for height in range(1, node.final_height - 10))
        signatures = {node.batch(digest)[-64:] for block in blocks for digest in block.digests}
        for each in network.validators[:3]:
            each.tamper = partial(drop_some, count())

    assert 2 < simulate(Plan(away_s=6, rate=30, limit_s=9), on_return=overflow)[1] < 9
