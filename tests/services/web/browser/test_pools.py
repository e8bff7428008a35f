"""Confidential pools in the explorer, the statement and the export, in a market of their own."""

import pytest
from selenium.webdriver import Chrome

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.cluster.index_folder import folder_of
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.confidential import EnterPool
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.sync import Cluster
from tests.client.confidential.cheap import cheap_leg
from tests.market.features.confidential import notes
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import CNY, served

pytestmark = pytest.mark.slow


def test_a_pool_shows_its_totals_and_an_entry_its_cause(driver: Chrome) -> None:
    members = [MemberPlan("regulator", ("regulator",))]
    with Cluster(1, seed=7, index=True, processes=False, members=members) as cluster:
        ledger, money = cluster.ledger("broker-1"), asset_id(CNY)
        leg, _ = cheap_leg({}, [(notes.ticket("alice"), 70), (notes.ticket("alice"), 30)], notes.first_keys())
        operations = notes.opening(money), EnterPool(genesis_account_id("broker-1"), money, 100, leg)
        body = Transaction(cluster.genesis.network_id, 100, bytes(16), genesis_account_id("ICBC"), operations)
        signed = body.sign(map(cluster.inner.consortium.keypair, ("ICBC", "regulator", "broker-1")))
        [outcome] = ledger.portal.call(ledger.inner.client.submit_and_wait, [signed])
        with served(folder_of(cluster.directory)) as web:
            web.reach(outcome.check().height)
            pool = web.get(f"views/pool?asset={CNY}")
            assert (pool["units"], pool["notes"], pool["keeper_name"]) == ("1.00", 2, "ICBC")
            events = web.get(f"parties/broker-1/events?asset={CNY}")["lines"]
            assert [each["change"] for each in events if each["business_cause"] == "pool_entry"] == ["-1.00"]
            page = Page(driver, web.address)
            page.resize(1280)
            page.open("?instruments")
            page.sees("Confidential pools")
            page.go(f"?instrument={CNY}")
            for words in ("In the pool", f"Pool of {CNY}", "lists the pool as one holder"):
                page.sees(words)
            page.picture("pool")
            page.go(f"?transaction={body.id.hex()}")
            page.sees("Enter pool")
            page.picture("pool-entry")
            assert page.run("return document.documentElement.scrollWidth <= document.documentElement.clientWidth")
