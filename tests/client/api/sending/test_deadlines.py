"""Calls and drafts last a stated time by the node's clock, and pay once when that time has passed."""

from hashlib import sha256
from types import SimpleNamespace

import pytest
import trio

from p2pledger import Cluster
from p2pledger.client.access.node_selection import health_of
from p2pledger.client.api.reading.transaction_lookup import OutcomeSearch
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.reasons import Reason
from tests.client.api.market_calls import BOND, requests_of

pytestmark = pytest.mark.slow


@pytest.fixture
async def cluster():
    async with Cluster(1, seed=7, processes=False, opening=False) as running:
        yield running


async def opening(cluster, ledger, channel, **terms):
    """Return the body and the bytes of a transaction that opens a channel, which can succeed only once."""
    operations = [await ledger.operation("open_channel", owner="broker-1", channel=channel)]
    payer, keypairs = await ledger.signing(operations)
    body = await ledger.client.draft(operations, payer, **terms)
    return body, body.sign(keypairs)


async def test_validity_counts_from_the_nodes_clock_on_an_idle_network(cluster):
    ledger = await cluster.ledger("broker-1")
    now_ms = await cluster.fast_forward("30d")
    ledger.client.signing_clock.ahead_ms = lambda: -86_400_000
    for terms, seconds in ({}, 180), ({"valid_for_s": 7_200}, 7_200):
        body, signed = await opening(cluster, ledger, f"for-{seconds}", **terms)
        assert -1 < (body.valid_until - now_ms) / 1_000 - seconds < 120
        assert (await ledger.client.submit_and_wait([signed]))[0].ok
    with pytest.raises(InvalidInput, match="at most 86,400"):
        await opening(cluster, ledger, "long", valid_for_s=86_401)


async def test_an_outcome_is_found_after_the_deadline_in_few_blocks(cluster):
    ledger = await cluster.ledger("broker-1")
    client = ledger.client
    for number in range(15):
        await ledger.market.open_channel(owner="broker-1", channel=f"earlier-{number}")
    cluster.advance("1h")
    (sent, sent_bytes), (unsent, unsent_bytes) = [await opening(cluster, ledger, name) for name in ("sent", "unsent")]
    [first] = await client.submit_and_wait([sent_bytes])
    assert (await OutcomeSearch(client).find(unsent.id, unsent_bytes)).open_until == unsent.valid_until
    cluster.advance("10m")
    [late] = await client.submit_and_wait([unsent_bytes])
    assert (late.reason, late.open_until) == (Reason.EXPIRED, 0)
    assert (await client.lookup([(sent.valid_until, sent.id)])).lines == (None,)
    [again] = await client.submit_and_wait([sent_bytes])
    assert (again.ok, again.id, again.height) == (True, first.id, first.height)
    with requests_of(SimpleNamespace(client=client)) as requests:
        assert (await OutcomeSearch(client).find(unsent.id, unsent_bytes)).open_until == 0
    assert requests["block"] < 18 < await client.final_height()


@pytest.mark.parametrize("is_keyed", [False, True])
async def test_a_call_signs_again_after_its_deadline_has_passed_unnoticed(cluster, is_keyed):
    ledger = await cluster.ledger("broker-1")
    client = ledger.client
    for number in range(3):
        operations = [await ledger.operation("open_channel", owner="broker-1", channel=f"channel-{number}")]
        key = {"once": f"T-{number}"} if is_keyed else {}
        outcome = await client.transact(operations, *await ledger.signing(operations), **key)
        assert (outcome.check().is_repeat, client.unfinished) == (False, {})
        client.signing_clock.ahead_ms = lambda ahead_ms=cluster.ahead_ms: ahead_ms
        await client.next_valid_until()
        await cluster.fast_forward("1h")


async def test_a_draft_lasts_a_day(cluster):
    ledger = await cluster.ledger("broker-1")
    timely, late = [await ledger.draft("open_channel", owner="broker-1", channel=name) for name in ("timely", "late")]
    await cluster.fast_forward("23h")
    first = await ledger.submit(timely := await ledger.sign(timely))
    late = await ledger.sign(late)
    await cluster.fast_forward("2h")
    with pytest.raises(InvalidInput, match="the draft has expired"):
        await ledger.sign(late)
    assert (await ledger.submit(late)).reason is Reason.EXPIRED
    assert (await ledger.submit(timely)).height == first.check().height


async def test_a_claim_outlasts_a_halt_after_its_call_has_ended(monkeypatch):
    async with Cluster(1, seed=7, processes=False) as cluster:
        ledger, secret = await cluster.ledger(), b"public once it is ordered"
        client, sides = ledger.client, {"account": "broker-1", "beneficiary": "broker-2", "asset": BOND, "amount": 1}
        lock = await ledger.market.open_escrow(**sides, preimage_hash=sha256(secret).hexdigest(), expires_ms="2d")
        claim = await ledger.operation("fulfil_escrow", escrow=lock.check().made, preimage=secret.hex())
        plain = await ledger.operation("open_channel", owner="broker-1", channel="late")
        intents = [TransactionIntent([each], *await ledger.signing([plain])) for each in (plain, claim)]

        async def wait_in_halt(_):
            await trio.sleep_forever()

        monkeypatch.setattr(client, "_deliver", wait_in_halt)
        with pytest.raises(InvalidInput, match="final within") as late:
            await client.execute_intents(intents, 1)
        monkeypatch.undo()
        await cluster.fast_forward("23h")
        signed = list(late.value.unfinished.values())
        sent = [SignedTransaction.decode(each, limit_bytes=len(each)).transaction.operations for each in signed]
        reasons = [each.reason for each in await client.submit_and_wait(signed)]
        assert (sent, reasons) == ([(plain,), (claim,)], [Reason.EXPIRED, Reason.OK])


async def test_the_clients_of_a_node_with_a_fast_clock_are_served():
    async with Cluster(4, seed=7, processes=False, opening=False) as cluster:
        fast = cluster.nodes[0]
        cluster.skew(fast, 3_600_000)
        ledger = await cluster.ledger("broker-1", node=fast)
        for _ in range(600):  # The node measures its skew at each heartbeat.
            if (await health_of(ledger.client)).clock_problem:
                break
            await trio.sleep(0.05)
        for channel, terms in ("call", {}), ("draft", {"valid_for_s": 86_400}):
            _, signed = await opening(cluster, ledger, channel, **terms)
            assert (await ledger.client.submit_and_wait([signed], timeout_s=10))[0].ok
        operations = [await ledger.operation("open_channel", owner="broker-1", channel="keyed")]
        assert (await ledger.client.transact(operations, *await ledger.signing(operations), once="T-1")).ok
