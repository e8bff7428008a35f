import pytest

from p2pledger import Cluster
from p2pledger.primitives.market.changes import UnseatValidator
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.names import genesis_account_id


@pytest.mark.slow
async def test_time_passes_without_a_validator_that_was_voted_out():
    async with Cluster(4, seed=7, processes=False, overrides={"epoch_blocks": 8}) as cluster:
        ledger, (*voters, last) = await cluster.ledger(), cluster.nodes
        options = (Option("yes", (UnseatValidator(last).encode(),)),)
        proposal = Propose(genesis_account_id(voters[0]), bytes(16), "One validator less", options)
        for operation in (proposal, *(CastVote(genesis_account_id(name), proposal.id, (1,)) for name in voters)):
            (await ledger.client.transact([operation], *await ledger.signing([operation]))).check()
        while (await ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1)).check().height < 40:
            pass
        time_ms = await cluster.fast_forward("1d")
        assert (await ledger.transfer("broker-1", "broker-2", "CNY@ICBC", 1)).check().time_ms >= time_ms
