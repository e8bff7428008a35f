"""Names are looked up on demand, and nothing that a ledger has cached misdirects or fails a payment."""

import pytest
import trio

import p2pledger
from p2pledger import KeyFile, Reason
from p2pledger.cluster.readers import decision
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed, TimedOut
from p2pledger.lab.bench.capacity_vote import put_in_force
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.changes import ExpelMember
from tests.client.api.market_calls import (
    BOND,
    BY_HEIGHTS,
    CASH,
    bonds,
    gather,
    hand_over,
    ledger_with,
    local_cluster,
    new_key,
    policy,
    register,
    requests_of,
    send_transfer,
    transfer_call,
)
from tests.polling import await_until


@pytest.mark.slow
async def test_every_spelling_resolves_as_with_the_full_directory():
    async with local_cluster() as cluster:
        setup = await cluster.ledger()
        alice, node = await register(setup, "Alice"), f"node {cluster.nodes[0]}"
        for name in ("Smith, Jones", "Café", alice, node, "ab" * 32, "cafe12345678"):
            await register(setup, name)
        names, ledger = await setup.names(fresh=True), await cluster.ledger()
        spellings = ["Alice", " Alice ", "Ａlice", '"Alice"', "Cafe\u0301", "Smith, Jones", "broker-2", "cafe12345678"]
        with requests_of(ledger) as requests:
            for text in (*spellings, alice, alice.upper(), f'"{alice}"', "ab" * 32, "cd" * 32):
                assert (await ledger.operation("transfer", **transfer_call(text)[1])).target == names.find_account(
                    text
                ), text
            assert (await ledger.operation("transfer", **transfer_call(alice[:16])[1])).target.hex() == alice
            (await ledger.trade("broker-1", "broker-2", BOND, 1, price=f"1.00 {CASH}")).check()
            (await send_transfer(ledger, "Alice")).check()
            assert await bonds(ledger, alice) == 1
            guarded = await ledger.operation("set_recovery", account="Alice", guardians="Café, ICBC", threshold=1)
            assert set(guarded.guardians) == {names.accounts["Café"], names.accounts["ICBC"]}
            for text in (node, f'"{node}"'):
                assert (await ledger.operation("transfer", **transfer_call(text)[1])).target == names.find_account(text)
            guarded = await ledger.operation(
                "set_recovery", account="Alice", guardians="Smith, Jones, ICBC", threshold=1
            )
            assert names.accounts["Smith, Jones"] in guarded.guardians
            staked = await ledger.operation("stake", account="Alice", amount=1, key=cluster.nodes[0])
            assert staked.key == names.find_node(cluster.nodes[0])
            with pytest.raises(InvalidInput, match="threshold"):
                await ledger.operation("set_recovery", account="Alice", guardians="ICBC", threshold="one")
        assert not requests["directory"]
        for lookalike in ("alice", "A1ice", "\N{CYRILLIC CAPITAL LETTER A}lice", "Alicia"):
            with pytest.raises(InvalidInput, match="Did you mean Alice") as unknown:
                await send_transfer(ledger, lookalike)
            assert unknown.value.code == "unknown_account"
        await register(setup, alice[:16])
        with pytest.raises(InvalidInput, match="matches several accounts"):
            await send_transfer(ledger, alice[:16])


@pytest.mark.slow
async def test_a_name_resolves_to_its_current_owner():
    async with local_cluster() as cluster:
        ledger, other = await cluster.ledger(), await cluster.ledger()
        with pytest.raises(InvalidInput, match="there is no account"):
            await send_transfer(ledger, "Alice")
        first = await register(other, "Alice")
        paid = (await send_transfer(ledger, "Alice", once="T-1")).check()
        assert (await ledger.names()).accounts["Alice"].hex() == first

        await register(other, "Alice Brown", first)
        with pytest.raises(InvalidInput, match="there is no account"):
            await send_transfer(ledger, "Alice")
        assert await send_transfer(ledger, "Alice", once="T-1") == paid
        second = await register(other, "Alice")
        assert await send_transfer(ledger, "Alice", once="T-1") == paid
        (await send_transfer(ledger, "Alice", 5)).check()
        assert [await bonds(ledger, who) for who in (first, second, "Alice")] == [1, 5, 5]

        (await other.do("define", asset="USD@ICBC", kind="money", decimals=2, issuer="ICBC", name="Dollar")).check()
        (await ledger.do("issue", asset="USD@ICBC", target="Alice", amount="1.50")).check()
        assert str((await other.holdings(second))["USD@ICBC"]) == "1.50"


@pytest.mark.slow
async def test_a_restored_cluster_leaves_no_name_or_key_behind():
    async with local_cluster() as cluster:
        key = new_key()
        ledger, snapshot = await ledger_with(cluster, key), await cluster.snapshot()
        await register(ledger, "Alice")
        (await ledger.do("set_policy", account="broker-1", policy=policy(key, 2))).check()
        (await send_transfer(ledger, "Alice", once="T-1")).check()
        await cluster.restore(snapshot)
        second = await register(await cluster.ledger(), "Alice")
        with requests_of(ledger) as requests:
            (await send_transfer(ledger, "Alice", once="T-1")).check()
        assert requests["submit"] == 1
        assert await bonds(ledger, second) == 1


@pytest.mark.slow
async def test_names_and_keys_are_right_after_a_failover():
    async with local_cluster(4) as cluster:
        key = new_key()
        ledger = await ledger_with(cluster, key)
        lost = ledger.client.node.name
        other = await ledger_with(cluster, key, node=next(name for name in cluster.nodes if name != lost))
        first = await register(ledger, "Alice")
        (await send_transfer(ledger, "Alice")).check()
        cluster.pause(lost)
        await register(other, "Alice Brown", first)
        second = await register(other, "Alice")
        await hand_over(other, "broker-1", key, 2)
        assert all(
            each.ok for each in await gather(send_transfer(ledger, "Alice", 5), send_transfer(ledger, once="T-1"))
        )
        cluster.heal()
        assert [await bonds(ledger, who) for who in (first, second)] == [1, 5]


@pytest.mark.slow
async def test_a_partitioned_node_resolves_no_name():
    async with local_cluster(4) as cluster:
        alone, *rest = cluster.nodes
        ledger, other = await ledger_with(cluster, node=alone), await ledger_with(cluster, node=rest[0])
        first = await register(ledger, "Alice")
        cluster.cut([alone], rest)
        await register(other, "Alice Brown", first)
        second = await register(other, "Alice")
        await await_until(
            ledger.client.standing, lambda standing: standing.mark is not None, timeout_s=60, interval_s=0.2
        )
        with pytest.raises(TimedOut, match="nothing was sent"):
            await send_transfer(ledger, "Alice", timeout_s=1)
        cluster.heal()
        (await send_transfer(ledger, "Alice")).check()
        assert [await bonds(ledger, who) for who in (first, second)] == [0, 1]


@pytest.mark.slow
async def test_a_call_signs_with_the_present_keys_or_sends_nothing(tmp_path):
    async with local_cluster(directory=tmp_path / "cluster") as cluster:
        keys, options = [new_key(), new_key()], {"member": "broker-2", "outbox": tmp_path / "outbox"}
        other = await ledger_with(cluster, *keys)
        before = await bonds(other, "broker-2")
        async with p2pledger.connect(cluster.directory, keys=keys[:1], **options) as ledger:
            (await send_transfer(ledger)).check()
            await hand_over(other, "broker-1", keys[0], 2)
            outcome = (await send_transfer(ledger, once="T-1")).check()

            await hand_over(other, "broker-1", keys[1], 3)
            for error in await gather(send_transfer(ledger), send_transfer(ledger, once="T-2")):
                assert error.code == "no_key"
            assert not ledger.client.unfinished
        KeyFile("new", keys[1]).save(cluster.directory / "keys" / "new.json")
        async with p2pledger.connect(cluster.directory, **options) as ledger:
            assert await send_transfer(ledger, once="T-1") == outcome
            (await send_transfer(ledger, once="T-2")).check()
            assert not ledger.client.unfinished
        assert await bonds(other, "broker-2") == before + 3


@pytest.mark.slow
async def test_payments_follow_a_recovery():
    async with local_cluster() as cluster:
        key = new_key()
        ledger, other = await ledger_with(cluster, key), await cluster.ledger()
        guardians = {"account": "broker-1", "guardians": "ICBC"}
        (await other.do("set_recovery", **guardians, threshold=1, lock_hours=1, may_suspend=True)).check()
        (await send_transfer(ledger)).check()
        before = await bonds(ledger, "broker-2")
        (await other.do("start_recovery", **guardians, policy=policy(key), suspend=True)).check()
        with pytest.raises(InvalidInput) as refused:
            await send_transfer(ledger, once="T-1")
        assert refused.value.code == "suspended"
        await cluster.fast_forward("2h")
        (await send_transfer(ledger, once="T-1")).check()
        assert await bonds(ledger, "broker-2") == before + 1


@pytest.mark.slow
async def test_payments_follow_a_new_owner_and_a_porting():
    async with local_cluster() as cluster:
        old, new = new_key(), new_key()
        ledger, other = await ledger_with(cluster, old, new), await ledger_with(cluster, old)
        await register(other, "Alice")
        account = (await other.do("open", opener="Alice", policy=policy(old))).check().made
        (await send_transfer(ledger, account, 5)).check()
        (await send_transfer(ledger, source=account)).check()
        terms = {"account": account, "owner": "Alice", "custodian": "ICBC", "tier": "investor", "kind": "own"}
        (await other.do("register_account", **terms)).check()
        (await send_transfer(ledger, source=account)).check()
        voter, changes = cluster.nodes[0], [ExpelMember(cluster.consortium.account("ICBC")).encode()]
        with p2pledger.accept_risk("no-successor"):
            proposal = await other.do("propose", by=voter, title="Expel", options=[{"name": "yes", "changes": changes}])
        (await other.do("cast_vote", by=voter, proposal=proposal.check().made, ranking=[1])).check()
        (await other.do("port_account", account=account, custodian="CSDC", policy=policy(new))).check()
        (await send_transfer(ledger, source=account)).check()
        assert await bonds(other, account) == 2


@pytest.mark.slow
async def test_an_old_height_or_a_higher_fee_fails_no_call(monkeypatch):
    monkeypatch.setattr("p2pledger.client.api.sending.deliveries._VALIDITY_BLOCKS", 12)
    async with local_cluster(overrides=BY_HEIGHTS, profile="public", engine="simplex") as cluster:
        ledger, other = await cluster.ledger(), await cluster.ledger()
        before = await bonds(ledger, "broker-2")
        for once in (NO_KEY, "T-1"):
            height = (await send_transfer(ledger, once=once and "T-0")).check().height
            while (await send_transfer(other, "broker-3")).check().height < height + 15:
                pass
            with requests_of(ledger) as requests:
                (await send_transfer(ledger, once=once)).check()
            assert requests == {"several": 1, "submit": 1}
        await put_in_force(cluster, {"least_fee": 3})
        assert await other.client.least_fee() == 3
        (await send_transfer(ledger)).check()
        assert await bonds(ledger, "broker-2") == before + 5


@pytest.mark.slow
async def test_a_closed_network_resolves_names_and_shares_no_secret():
    async with local_cluster() as cluster:
        people, operator = cluster.consortium, await cluster.client(oversees=True)
        setup = await cluster.ledger()
        accounts = [await register(setup, name) for name in ("Alice", "Bob")]
        keepers = [people.account(name) for name in ("CSDC", "CCDC")]
        closing = await decision(operator, keepers, closed=True)
        (await operator.transact(closing, keepers[0], [people.keypair(name) for name in ("CSDC", "CCDC")])).check()
        ledger = await cluster.ledger("broker-1")
        with requests_of(ledger) as requests:
            assert all(
                each.ok for each in await gather(*[send_transfer(ledger, who) for who in ("Alice", "Bob", *accounts)])
            )
        assert requests["several"]
        assert not requests["directory"]
        holdings = ("rows", (int(Table.HOLDINGS), b"", 1))
        refused = await ledger.client.read_shared(None, [holdings, ("party", (bytes(32),))])
        assert [type(each) for each in refused] == [RequestFailed] * 2
        assert refused[0].code == "not_entitled"


async def suspend(other, key):
    guardians = {"account": "broker-1", "guardians": "ICBC"}
    (await other.do("set_recovery", **guardians, threshold=1, lock_hours=1, may_suspend=True)).check()
    (await other.do("start_recovery", **guardians, policy=policy(key), suspend=True)).check()


@pytest.mark.slow
@pytest.mark.parametrize("index", [False, True])
async def test_a_payment_is_made_after_a_recovery_that_outlasts_its_validity(monkeypatch, index):
    monkeypatch.setattr("p2pledger.client.api.sending.deliveries._VALIDITY_BLOCKS", 12)
    async with local_cluster(overrides=BY_HEIGHTS, index=index) as cluster:
        key = new_key()
        ledger, other = await ledger_with(cluster, key), await cluster.ledger()
        (await send_transfer(ledger)).check()
        before = await bonds(ledger, "broker-2")
        await suspend(other, key)
        [refused] = await gather(send_transfer(ledger, once="T-1"))
        assert refused.code == "suspended"
        for _ in range(15):
            (await send_transfer(other, "broker-4", source="broker-3")).check()
        await cluster.fast_forward("2h")
        paid = (await send_transfer(ledger, once="T-1")).check()
        assert await send_transfer(ledger, once="T-1") == paid
        assert not ledger.client.unfinished
        assert await bonds(ledger, "broker-2") == before + 1


@pytest.mark.slow
@pytest.mark.parametrize("index", [False, True])
async def test_a_payment_that_settled_with_new_keys_is_not_replaced_after_a_crash(tmp_path, monkeypatch, index):
    monkeypatch.setattr("p2pledger.client.api.sending.deliveries._VALIDITY_BLOCKS", 12)
    async with local_cluster(overrides=BY_HEIGHTS, directory=tmp_path / "cluster", index=index) as cluster:
        key, outbox = new_key(), tmp_path / "outbox"
        other, options = await ledger_with(cluster, key), {"member": "broker-2", "keys": [key], "outbox": outbox}
        async with p2pledger.connect(cluster.directory, **options) as ledger:
            (await send_transfer(ledger)).check()
            before = await bonds(ledger, "broker-2")
            await hand_over(other, "broker-1", key, 2)
            paid = (await send_transfer(ledger, once="T-1")).check()
        outbox.write_bytes(outbox.read_bytes()[:-1])  # The outcome has not reached the disk.
        for _ in range(15):
            (await send_transfer(other, "broker-4", source="broker-3")).check()
        async with p2pledger.connect(cluster.directory, **options) as ledger:
            assert list(ledger.client.unfinished) == [paid.id]
            assert await send_transfer(ledger, once="T-1") == paid
        assert await bonds(other, "broker-2") == before + 1


@pytest.mark.slow
async def test_finish_does_not_use_up_the_key_of_a_payment_that_awaits_a_recovery():
    async with local_cluster() as cluster:
        key = new_key()
        ledger, other = await ledger_with(cluster, key), await cluster.ledger()
        (await send_transfer(ledger)).check()
        before = await bonds(ledger, "broker-2")
        await suspend(other, key)
        [refused] = await gather(send_transfer(ledger, once="T-1"))
        assert refused.code == "suspended"
        await ledger.client.finish()
        await cluster.fast_forward("2h")
        (await send_transfer(ledger, once="T-1")).check()
        assert await bonds(ledger, "broker-2") == before + 1


@pytest.mark.slow
async def test_a_call_that_raised_no_key_leaves_nothing_that_can_settle():
    async with local_cluster() as cluster:
        key, people = new_key(), cluster.consortium
        ledger, other = await cluster.ledger(), await ledger_with(cluster, key)
        (await send_transfer(ledger)).check()
        before = await bonds(ledger, "broker-2")
        height = (await hand_over(other, "broker-1", key, 2)).height
        [refused] = await gather(send_transfer(ledger))
        assert refused.code == "no_key"
        last = await other.client.final_height()
        pages = [await other.client.transactions(at) for at in range(height + 1, last + 1)]
        await hand_over(other, "broker-1", people.keypair("broker-1"), 3)
        (await send_transfer(ledger)).check()
        await other.client.submit_and_wait([line.signed for page in pages for line in page.lines])
        assert await bonds(ledger, "broker-2") == before + 1


@pytest.mark.slow
async def test_the_directory_of_a_partitioned_node_resolves_no_name():
    async with local_cluster(4) as cluster:
        alone, *rest = cluster.nodes
        ledger, other = await ledger_with(cluster, node=alone), await ledger_with(cluster, node=rest[0])
        first = await register(ledger, "Alice")
        cluster.cut([alone], rest)
        await register(other, "Alice Brown", first)
        second = await register(other, "Alice")
        await await_until(
            ledger.client.standing, lambda standing: standing.mark is not None, timeout_s=60, interval_s=0.2
        )
        await gather(ledger.all_of([transfer_call("Alice"), transfer_call(f"node {rest[0]}")], timeout_s=3))
        assert not ledger.client.unfinished, "it is signed for the former Alice"
        cluster.heal()
        assert [await bonds(other, who) for who in (first, second)] == [0, 0]


@pytest.mark.slow
async def test_finish_does_not_give_a_running_call_the_refusal_of_its_former_keys():
    async with local_cluster() as cluster:
        keys = [new_key() for _ in range(12)]
        ledger, other = await ledger_with(cluster, *keys), await ledger_with(cluster, *keys)

        async def finish_after(delay_s):
            await trio.sleep(delay_s)
            await ledger.client.finish()

        for number, key in enumerate(keys):
            (await send_transfer(ledger)).check()
            await hand_over(other, "broker-1", key, number + 2)
            before = await bonds(other, "broker-2")
            outcome, _ = await gather(send_transfer(ledger, once=f"T-{number}"), finish_after(0.001 * (number + 1)))
            assert (outcome.reason, await bonds(ledger, "broker-2")) == (Reason.OK, before + 1)
            assert await send_transfer(ledger, once=f"T-{number}") == outcome
