"""The size of the groups of ``each_of`` costs no outcomes and no time with slow signers."""

import time

import pytest
import trio

from p2pledger import Keypair, Ledger, PartlyDone
from tests.client.api.market_calls import local_cluster, transfer_call

pytestmark = pytest.mark.slow

SMALL_BLOCKS = {"max_transaction_bytes": 2_048, "max_batch_bytes": 4_096, "block_bytes": 4_096}


class RemoteKeypair(Keypair):
    """Each signature takes a round trip of 20 ms to a service."""

    __slots__ = ()

    @property
    def is_external(self):
        return True

    def sign_transaction(self, message, body):
        time.sleep(0.02)
        return self.sign(message)


async def test_a_timeout_keeps_the_outcomes_that_the_node_has_reported():
    async with local_cluster(overrides=SMALL_BLOCKS | {"block_interval_ms": 200}) as cluster:
        ledger = await cluster.ledger()
        settlements = ledger.client.settlements()
        with pytest.raises(PartlyDone) as stopped:
            await ledger.each_of([transfer_call()] * 500, timeout_s=4)
        reported = 0
        with trio.move_on_after(0.05):
            async for outcomes in settlements:
                reported += len(outcomes)
        known = sum(outcome is not None for outcome in stopped.value.outcomes)
        assert reported >= 128
        assert known > reported - 2 * 64, stopped.value.what


async def test_the_external_signers_of_several_firms_work_at_the_same_time():
    """One after another, the 512 signatures take over 10 s."""
    firms = [f"broker-{number}" for number in range(1, 9)]
    async with local_cluster() as cluster:
        keys = [RemoteKeypair.from_seed(cluster.consortium.keypair(firm).seed) for firm in firms]
        ledger = Ledger(await cluster.client("broker-8"), keys)
        items = [transfer_call(firms[at - 1], source=firm) for at, firm in enumerate(firms) for _ in range(64)]
        assert all(outcome.ok for outcome in await ledger.each_of(items, timeout_s=8))
