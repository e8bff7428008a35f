"""A call has the same operations, payer, keys and errors with and without the fast path."""

import random

import pytest

from p2pledger import Cluster
from p2pledger.client.api import ledger_base
from p2pledger.primitives.chain.transactions import OPERATIONS, SetPolicy
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import Salt
from p2pledger.primitives.schema.schemas import operation_name
from tests.client.api.market_calls import BOND, CASH, bonds, gather, register, requests_of, transfer_call
from tests.primitives.written_fields import mutate, written_fields

ORDER = {"by": "broker-1", "book": "BOND@VENUE-A", "side": "buy", "quantity": 2, "price": "1.00"}


async def open_book(ledger):
    (await ledger.do("set_venue", by="CSDC", asset=BOND, venue="VENUE-A", on=True)).check()
    listed = await ledger.do("set_book", venue="VENUE-A", symbol="BOND", security=BOND, money=CASH, tick="0.01", lot=1)
    return listed.check().made


async def prepare(ledger, call):
    try:
        intent = await ledger._prepare_intent([call], "", 600, guesses=[])
    except P2PLedgerError as error:
        return type(error), error.code, str(error)
    return [encode(each.values()) for each in intent.operations], intent.payer, [*intent.keypairs]


@pytest.mark.slow
async def test_every_operation_is_prepared_alike(monkeypatch):
    async with Cluster(["VENUE-A"], seed=7, index=False, processes=False) as cluster:
        ledger, calls = await cluster.ledger(), []
        alice, book = await register(ledger, "alice"), await open_book(ledger)
        for kind in OPERATIONS.values():
            rng = random.Random(kind.code)
            fields = written_fields(kind, rng, ["alice", "broker-1", "ICBC", alice], [BOND, CASH])
            salts = {field.name: bytes(16) for field in kind.form if isinstance(field, Salt)}
            calls += [
                (operation_name(kind), each | salts) for each in (fields, mutate(fields, rng), mutate(fields, rng))
            ]
        orders = [{**ORDER, "book": each} for each in (book, book[:12], "BOND", "bond@VENUE-A", "BOND@", "BOND@alice")]
        orders += [{**ORDER, "quantity": each} for each in (1, "1.0", "1.5", "3 units", "1,000", True, [])]
        calls += [("enter_trading_order", {**each, "salt": bytes(16)}) for each in orders]
        calls += [transfer_call(each) for each in (alice[:16], "Alice", '"alice"', "node VENUE-A")]

        declined, prepare_alone = [], ledger._prepare_alone
        ledger._prepare_alone = lambda plain, *rest: (declined.append(plain), prepare_alone(plain, *rest))[1]
        fast = await gather(*[prepare(ledger, call) for call in calls])
        assert len(calls) - len(declined) > 150, "the others are invalid, or name records that do not exist"
        monkeypatch.setattr(ledger_base, "is_eligible", lambda *_: False)
        monkeypatch.setattr(ledger_base, "try_parse_operation", lambda *_: None)
        monkeypatch.setattr(ledger_base, "named_signers", lambda *_: [])
        general = await gather(*[prepare(ledger, call) for call in calls])
        for call, one, other in zip(calls, fast, general, strict=True):
            assert one == other, call


@pytest.mark.slow
async def test_a_bulk_call_reads_each_name_once_and_keeps_none_for_the_next():
    async with Cluster(["VENUE-A"], seed=7, index=False, processes=False) as cluster:
        ledger, other = await cluster.ledger(), await cluster.ledger()
        first = await register(other, "Alice")
        await open_book(ledger)
        (await ledger.do("enter_trading_order", **ORDER)).check()
        with requests_of(ledger) as requests:
            (await ledger.do("enter_trading_order", **ORDER)).check()
        assert requests == {"several": 1, "submit": 1}
        with requests_of(ledger) as requests:
            outcomes = await ledger.each_of([transfer_call("Alice"), ("enter_trading_order", ORDER)] * 300)
        assert all(outcome.ok for outcome in outcomes)
        assert (requests["several"], requests["book_terms"], requests["party"]) == (1, 1, 0)
        await register(other, "Alice Brown", first)
        second = await register(other, "Alice")
        await ledger.each_of([transfer_call("Alice")] * 2)
        assert [await bonds(ledger, who) for who in (first, second)] == [300, 2]


async def test_concurrent_orders_each_get_their_own_order_back():
    async with Cluster(["VENUE-A"], seed=7, index=False, processes=False) as cluster:
        ledger, buyers = await cluster.ledger(), ["Alice", "broker-1"] * 20
        await register(ledger, "Alice")
        await open_book(ledger)
        (await ledger.transfer("broker-1", "Alice", CASH, 1_000)).check()
        calls = [ledger.buy(who, "BOND@VENUE-A", at + 1, price="1.00") for at, who in enumerate(buyers)]
        refused, *outcomes = await gather(ledger.buy("Alice", "BOND@VENUE-A", 10**6, price="1.00"), *calls)
        assert (refused.ok, refused.order) == (False, None)
        assert [(each.order.quantity - 1, each.order.account) for each in outcomes] == list(enumerate(buyers))
        assert outcomes[0].order == await ledger.trading_order(outcomes[0].made)


@pytest.mark.slow
async def test_both_paths_know_a_sub_accounts_key_and_its_brokers_current_policy(monkeypatch):
    async with Cluster(1, seed=7, index=False, processes=False) as cluster:
        ledger, other, own = await cluster.ledger(), await cluster.ledger(), {"account": "broker-1"}
        terms = {"owner": "broker-1", "custodian": "CSDC", "tier": "broker", "kind": "omnibus"}
        (await ledger.do("register_account", **own, **terms)).check()
        (await ledger.do("allocate", **own, source="", target="broker-3", asset=BOND, amount=9)).check()
        hers = (await ledger.do("open_sub_account", **own, customer="broker-3")).check().made
        first = (await ledger.transfer(hers, "broker-2", BOND, 1, once="T-1")).check()
        policy = Policy.of(cluster.consortium.keypair("broker-4").public_key, version=2)
        change = [SetPolicy(cluster.consortium.account("broker-1"), policy)]
        (await other.client.transact(change, *await other.signing(change))).check()
        (await ledger.transfer(hers, "broker-2", BOND, 1)).check()
        monkeypatch.setattr(ledger_base, "is_eligible", lambda *_: False)
        monkeypatch.setattr(ledger_base, "named_signers", lambda *_: [])
        assert (await other.transfer(hers, "broker-2", BOND, 1, once="T-1")).id == first.id
        assert (await other.find_outcome(hers, "T-1")).id == first.id
