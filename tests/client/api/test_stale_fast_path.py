"""The fast path prepares nothing from the answers of a stale node."""

from p2pledger.client.api.preparing.fast_path import Lookups
from p2pledger.engine.rpc import failover
from p2pledger.primitives.responses.freshness import Staleness
from tests.client.api.market_calls import local_cluster, transfer_call


async def test_a_group_that_was_read_from_a_stale_node_is_declined_and_forgotten(monkeypatch):
    async with local_cluster() as cluster:
        fast_path = (await cluster.ledger())._fast_path
        calls = [[transfer_call(target, "1")] for target in ("broker-2", "broker-3")]
        assert all(await fast_path.prepare_all(calls, Lookups()))
        lookups = Lookups()
        with monkeypatch.context() as patch:
            patch.setattr(failover, "_staleness_of", lambda node, answer: Staleness(node, "cut_off", answer.height))
            assert await fast_path.prepare_all(calls, lookups) == [None, None]
        assert vars(lookups) == vars(Lookups())
        assert all(await fast_path.prepare_all(calls, lookups))
