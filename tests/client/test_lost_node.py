"""Each call finds its node dead, moves to another, and does nothing twice."""

import threading
from datetime import timedelta
from decimal import Decimal

import pytest
import trio

from p2pledger import Cluster, Draft, asset_id, sync
from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.reasons import Reason
from tests.client.confidential.desk import REGULATORS, open_pools

pytestmark = pytest.mark.slow

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
PAYMENT = {"source": "broker-5", "target": "broker-6", "asset": CASH, "amount": "0.25"}
LEGS = f"securities: broker-5 -> broker-6 9 {BOND}", "cash: broker-6 -> broker-5 120.75 USD@ICBC"


def without_node(cluster, open_one, calls):
    """Give each call a connection of its own, since the first call would move a shared one. Then kill their node."""
    opened = {name: open_one() for name in calls}
    cluster.kill(cluster.nodes[0])
    try:
        return {name: call(opened[name]) for name, call in calls.items()}
    finally:
        for each in opened.values():
            each.close()


def test_ledger_client_light_client_and_audit_calls_survive_a_lost_node():
    with sync.Cluster(4, seed=11, members=REGULATORS, processes=False, index=False) as cluster:
        cluster.run_trio(open_pools, cluster.inner, BOND)
        setup, account = cluster.ledger("broker-5"), cluster.consortium.account("broker-5")
        before, paid = setup.holdings("broker-6")[CASH], setup.do("transfer", **PAYMENT).check()
        draft = setup.draft("trade", seller="broker-5", buyer="broker-7", security=BOND, quantity=2, price=f"3 {CASH}")
        light = sync.LightClient(cluster.genesis)
        assert setup.client.node.name == cluster.nodes[0]

        def opening(ledger):
            with pytest.raises(InvalidInput) as caught:
                sync.write_opening(ledger.client, paid.id)
            return caught.value.code

        calls = {
            "names": lambda ledger: ledger.names().accounts["broker-5"],
            "operation": lambda ledger: ledger.operation("transfer", **PAYMENT).amount,
            "market": lambda ledger: ledger.market.transfer(**PAYMENT).ok,
            "post": lambda ledger: ledger.post(draft, by="broker-5").missing,
            "withdraw": lambda ledger: ledger.withdraw_notes("broker-5", BOND),
            "view": lambda ledger: len(ledger.client.posted_drafts(account).statement.lines),
            "light": lambda ledger: light.holding(ledger.client, account, asset_id(BOND)).free,
            "audit": lambda ledger: sync.audit_pool(ledger.client, asset_id(BOND)).ok,
            "opening": opening,
        }
        found = without_node(cluster, lambda: cluster.ledger("broker-5"), calls)
        assert found == {
            "names": account,
            "operation": 25,
            "market": True,
            "post": ("broker-7",),
            "withdraw": [],
            "view": 1,
            "light": 1_000_000,
            "audit": True,
            "opening": "unknown_transaction",  # It has searched the blocks, and the payment is not confidential.
        }
        assert setup.holdings("broker-6")[CASH] - before == Decimal("0.50")


def test_linked_ledger_and_relayer_calls_survive_a_lost_node():
    with sync.LinkedClusters(seed=11, validators=4, processes=False, index=False) as pair:
        terms, spare = pair.ledgers.terms(*LEGS), pair.ledgers.terms(*LEGS)
        cash = pair.ledgers.describe("cash")
        pair.ledgers.earmark(terms, "securities").check()
        calls = {
            "describe": lambda linked: linked.describe("securities").genesis.hash,
            "links": lambda linked: [link.name for link in linked.links("securities")],
            "terms": lambda linked: len(linked.terms(*LEGS).parts),
            "text": lambda linked: f"broker-5 delivers 9 {BOND}" in linked.text(terms),
            "status": lambda linked: linked.status(terms.id.hex()[:12]).status,
            "trades": lambda linked: [line.trade for line in linked.trades("securities", "broker-5")],
            "draft": lambda linked: type(linked.draft_earmark(spare, "securities")),
            "refuse": lambda linked: linked.refuse(spare, "securities", by="broker-5").ok,
            "propose": lambda linked: linked.propose_link("securities", cash, by="CSDC", name="cash").number,
            "earmark": lambda linked: linked.earmark(terms, "cash").ok,
            "wait": lambda linked: linked.wait(terms).status,
        }
        securities = pair.clusters["securities"]
        assert without_node(securities, lambda: sync.connect_linked(pair.directory), calls) == {
            "describe": securities.genesis.hash,
            "links": ["cash"],
            "terms": 2,
            "text": True,
            "status": "waiting",
            "trades": [terms.id],
            "draft": Draft,
            "refuse": True,
            "propose": 2,
            "earmark": True,
            "wait": "settled",
        }
        assert pair.ledgers["securities"].holdings("broker-6")[BOND] == 1_000_009
        assert len(pair.ledgers["securities"].client.proposals().statement.lines) == 2


def test_high_level_calls_wait_for_their_only_node_and_a_client_does_not():
    with sync.LinkedClusters(seed=11, validators=1, processes=False, index=False, relay=False) as pair:
        linked, cluster = pair.ledgers, pair.clusters["cash"]
        [node], client, found = cluster.nodes, cluster.client(), {}
        calls = {"links": lambda: len(linked.links("cash")), "names": lambda: bool(linked["cash"].names(fresh=True))}
        threads = [threading.Thread(target=lambda name=name: found.update({name: calls[name]()})) for name in calls]
        cluster.kill(node)
        for thread in threads:
            thread.start()
        with pytest.raises(ConnectionLost):
            client.final_height()
        cluster.restart(node)
        for thread in threads:
            thread.join()
        assert found == {"links": 1, "names": True}
        assert client.final_height() > 0


async def test_a_read_that_fails_over_does_not_hide_the_loss_of_submitted_transactions():
    async with Cluster(4, seed=11, processes=False, index=False) as cluster:
        ledger = await cluster.ledger("broker-5")
        client, operations = ledger.client, [await ledger.operation("transfer", **PAYMENT)]
        payer, keypairs = await ledger.signing(operations)
        body = await client.draft(operations, payer)
        signed, times_lost = body.sign(keypairs), client.times_lost
        await client.submit([signed])
        await cluster.kill(client.node.name)
        await client.final_height()
        assert client.times_lost > times_lost
        with pytest.raises(ConnectionLost):  # The new node reports nothing of what the old one was given.
            await client.wait_settled([body.id, bytes(32)], 2)
        assert await client.try_reconnect()  # The program knows of the loss now, so it may wait at the new node.
        with pytest.raises(TimedOut):
            await client.wait_settled([bytes(32)], 0.05)
        await client.submit([signed])
        assert (await client.wait_settled([body.id], 20))[body.id].ok


async def test_a_read_that_leaves_a_stale_node_does_not_hide_the_loss_either():
    async with Cluster(4, seed=11, processes=False, index=False) as cluster:
        ledger = await cluster.ledger("broker-5")
        client, operations = ledger.client, [await ledger.operation("transfer", **PAYMENT)]
        payer, keypairs = await ledger.signing(operations)
        body, first = await client.draft(operations, payer), client.node.name
        cluster.cut([first])
        assert (await client.submit([body.sign(keypairs)])).codes == (0,)
        while client.node.name == first:
            cluster.advance(timedelta(seconds=6))  # Its confirmations run out.
            await client.final_height()
        with pytest.raises(ConnectionLost, match=first):
            await client.wait_settled([body.id], 2)


async def test_a_resubmission_leaves_a_node_that_is_too_far_behind_to_take_it():
    async with Cluster(4, seed=11, processes=False, index=False, overrides={"replay_window": 1_020}) as cluster:
        ledger = await cluster.ledger("broker-5")
        client, codes, submit = ledger.client, [], ledger.client.submit

        def no_deadline(_):  # Only a height can be too far ahead of a node that lags.
            return 0

        client.signing_clock.deadline = no_deadline
        before = (await ledger.holdings("broker-6"))[CASH]
        cluster.cut([cluster.nodes[0]])
        for _ in range(40):
            await ledger.transfer(**PAYMENT)

        async def submit_and_record(transactions):
            if not codes:  # The client's node is lost, and the first node in its list answers.
                codes.append(None)
                await cluster.kill(name := client.node.name)
                await cluster.restart(name)
            submission = await submit(transactions)
            codes.extend(submission.codes)
            return submission

        client.submit = submit_and_record
        with trio.fail_after(40):
            await ledger.transfer(**PAYMENT)
        assert Reason.TOO_FAR_AHEAD in codes
        assert (await ledger.holdings("broker-6"))[CASH] == before + 41 * Decimal("0.25")
