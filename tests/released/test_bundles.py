"""Another firm's bundle does not keep a client of 0.6.0 from learning the outcome of its own payment."""

import os
import sys

import pytest
import trio

from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.market.changes import ActivateRules
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from tests.client.api.market_calls import BOND, CASH, local_cluster
from tests.client.api.side_tables import signed_of
from tests.released.history import environment_of, program_of

PROGRAM = """
import sys, trio, p2pledger
from p2pledger.client.api.reading.block_contents import fetch_transactions
from p2pledger.client.api.reading.transaction_lookup import outcomes_in_block

async def main(port, genesis, seed, height):
    keys = [p2pledger.Keypair.from_seed(bytes.fromhex(seed))]
    place = {"host": "127.0.0.1", "port": int(port)}
    async with p2pledger.connect(**place, genesis=genesis, keys=keys, member="broker-2") as ledger:
        client = ledger.client
        print(await outcomes_in_block(client, int(height), [bytes(32)]))
        try:
            await fetch_transactions(client, client.genesis, await client.block(int(height)))
        except p2pledger.P2PLedgerError as error:
            print(error.code)

trio.run(main, *sys.argv[1:])
"""


@pytest.mark.slow
async def test_a_released_client_searches_a_block_with_a_bundle(tmp_path):
    released = await trio.to_thread.run_sync(program_of, "451179b2")
    async with local_cluster(rules=8, overrides={"epoch_blocks": 8}) as cluster:
        ledger, outcomes, heights = await cluster.ledger(), [], []
        await activate(cluster, ledger)

        async def trade():
            outcomes.append(await ledger.trade("broker-1", "broker-2", BOND, 1, price=f"1.00 {CASH}"))

        ledger = await cluster.ledger()
        while not heights and len(outcomes) < 80:  # Calls share a signature only if they are ready together.
            async with trio.open_nursery() as nursery:
                for _ in range(8):
                    nursery.start_soon(trade)
            sent = zip(outcomes, await signed_of(ledger, outcomes), strict=True)
            heights = [outcome.height for outcome, signed in sent if signed.path]
        (genesis := tmp_path / "genesis.bin").write_bytes(cluster.genesis.encode())
        seed = cluster.consortium.keypair("broker-2").seed.hex()
        arguments = cluster.address(cluster.nodes[0])[1], genesis, seed, heights[0]
        command = [sys.executable, "-c", PROGRAM, *map(str, arguments)]
        done = await trio.run_process(command, capture_stdout=True, env=os.environ | environment_of(released))
    assert done.stdout.decode().split() == ["{}", "client_too_old"]


async def activate(cluster, ledger):
    """Vote for rules version 9, and make blocks until it is in force."""
    validator = cluster.consortium.account(cluster.nodes[0])
    proposal = Propose(validator, bytes(16), "upgrade", (Option("yes", (ActivateRules(9).encode(),)),))
    operations = [proposal, CastVote(validator, proposal.id, (1,))]
    (await ledger.client.transact(operations, *await ledger.signing(operations))).check()
    for _ in range(40):
        outcome = await ledger.transfer("broker-3", "broker-4", CASH, 1)
        if Block.decode((await ledger.client.block(outcome.height)).block).header.protocol_version == 9:
            return
    pytest.fail("rules version 9 did not begin")
