"""A transaction of every operation, with random fields, in a market of its own. A block also has those it refuses."""

import random

import pytest
from selenium.webdriver import Chrome

from p2pledger.client.access.consortium import load_genesis
from p2pledger.primitives.chain.transactions import Transaction, all_operations
from p2pledger.primitives.names import genesis_account_id
from p2pledger.sync import Cluster
from tests.core.form_values import operation
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import Web, keypair
from tests.sizes import sized

pytestmark = pytest.mark.slow

SAMPLES = 4


def test_a_transaction_of_every_operation_opens_and_so_does_its_block(
    cluster: Cluster, web: Web, driver: Chrome
) -> None:
    client, key, rng = cluster.client("broker-1"), keypair(cluster, "broker-1"), random.Random(7)
    head = load_genesis(cluster.directory).network_id, client.run_trio(client.inner.next_valid_until)
    samples = [operation(kind, rng) for kind in all_operations().values() for _ in range(SAMPLES)]
    payer = genesis_account_id("broker-1")
    outcomes = client.submit_and_wait(
        [Transaction(*head, rng.randbytes(16), payer, (each,)).sign([key]) for each in samples]
    )
    assert all(outcome.height for outcome in outcomes)
    heights = sorted({outcome.height for outcome in outcomes})
    web.reach(heights[-1])
    lines = [line for height in heights for line in web.get(f"blocks/{height}/transactions?limit=1000")["lines"]]
    assert len(lines) == len(samples)

    page = Page(driver, web.address)
    page.open("?blocks")
    opened = outcomes[:: sized(SAMPLES, full=1)]
    for query in (*(f"?transaction={each.id.hex()}" for each in opened), *(f"?block={each}" for each in heights)):
        page.go(query)
        assert page.faults() == [], query
