"""Payments and votes on a running cluster."""

from p2pledger.client.api.ledger import Ledger
from p2pledger.cluster.voting import Voters

CASH = "CNY@ICBC"
SHORT_EPOCHS = {"epoch_blocks": 8}


async def pay(cluster, amount, *, target="broker-2"):
    async with cluster.connect("broker-1") as client:
        ledger = Ledger(client, cluster.consortium.member_keys.values())
        return (await ledger.transfer("broker-1", target, CASH, amount)).check()


async def enact(cluster, *changes):
    voters = Voters(await cluster.ledger(), "CCDC")
    return await voters.enact(await voters.propose("A test", changes))
