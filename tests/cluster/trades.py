"""Settles a trade on a running cluster."""

import os

from p2pledger.client.api.client import Client
from p2pledger.cluster.local import Cluster
from p2pledger.primitives.chain.transactions import Transaction, delivery_versus_payment
from p2pledger.primitives.names import asset_id

SHARE, MONEY = "CNE100000007@CSDC", "CNY@ICBC"


async def trade(cluster: Cluster, client: Client, quantity: int) -> int:
    """broker-1 sells shares to broker-2; the height at which it became final."""
    consortium = cluster.consortium
    transaction = Transaction(
        cluster.genesis.network_id,
        (await client.status()).final_height + 100,
        os.urandom(16),
        consortium.account("broker-2"),
        tuple(
            delivery_versus_payment(
                seller=consortium.account("broker-1"),
                buyer=consortium.account("broker-2"),
                security=asset_id(SHARE),
                quantity=quantity,
                money=asset_id(MONEY),
                price=100 * quantity,
            )
        ),
    )
    data = transaction.sign([consortium.keypair("broker-1"), consortium.keypair("broker-2")])
    [outcome] = await client.submit_and_wait([data], timeout_s=30)
    assert outcome.code == 0
    return outcome.height
