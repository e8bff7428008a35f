"""Migrations over many blocks, on real nodes that crash, join, keep an index, or obey regulators meanwhile."""

import time
from contextlib import asynccontextmanager

import pytest
import trio

import p2pledger
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.primitives.market.orders import Order, Power, StopMarket
from p2pledger.primitives.names import asset_id, genesis_account_id
from tests.market.features.applications.files import write, write_package
from tests.polling import await_until

MIGRATION = """
    def migrate(self, ctx: Context, after):
        assert ctx.time_ms < %d
        ctx.store["cars"] += 1
        return (after or 0) + 1
"""
CASH = "EUR@BANK"
FUND = """
class App(Application):
    @transaction
    def promise(self, ctx: Context, payee: Account, units: int) -> None:
        ctx.accept("EUR@BANK", ctx.paid("EUR@BANK"))
        ctx.store["ends_ms"] = ctx.time_ms + 3_600_000
        ctx.wake_at(ctx.time_ms + 600_000, "pay_out", payee=payee, units=units)

    @scheduled
    def pay_out(self, ctx: Context, payee: Account, units: int) -> None:
        ctx.pay(payee, "EUR@BANK", units)
        ctx.emit("paid", units=units)

    @query
    def visits(self, ctx: Context) -> int:
        return sum(count for _, count in ctx.store.scan("visits"))
"""
UNTIL_AN_HOUR_HAS_PASSED = """
    def migrate(self, ctx: Context, after):
        number = after or 0
        ctx.store["visits", number % 20] = ctx.store.get(("visits", number % 20), 0) + 1
        if ctx.time_ms < ctx.store["ends_ms"]:
            return number + 1
        ctx.pay(Account.of_member("bob"), "EUR@BANK", 1)
"""
REGULATORS = "FSA", "court"


async def status_of(ledger):
    return (await ledger.client.application_status()).statement


async def await_rounds(ledger, count):
    """Wait for this many further rounds."""
    first = (await status_of(ledger)).rounds
    await await_until(lambda: status_of(ledger), lambda status: status.rounds >= first + count, interval_s=0.05)


@asynccontextmanager
async def migrating_fund(path, validators, **options):
    """Yield a cluster, alice's ledger and the outcomes of an upgrade. It migrates until the clocks skip an hour."""
    outcomes = []

    async def upgrade():
        try:
            await cluster.upgrade_application(write(path / "b.py", FUND + UNTIL_AN_HOUR_HAS_PASSED), timeout_s=200)
            outcomes.append("upgraded")
        except p2pledger.P2PLedgerError as error:
            outcomes.append(error.code)

    options |= {"application": write(path / "a.py", FUND), "holdings": {CASH: 100}}
    async with (
        p2pledger.Cluster(validators, overrides={"block_interval_ms": 50}, **options) as cluster,
        trio.open_nursery() as nursery,
    ):
        ledger = await cluster.ledger("alice", node="node-1")
        for units in 7, 3:
            await ledger.call("promise", by="alice", payee="bob", units=units, pay={CASH: 10})
        nursery.start_soon(upgrade)
        await await_rounds(ledger, 10)
        yield cluster, ledger, outcomes


@pytest.mark.slow
async def test_a_killed_validator_a_newcomer_and_the_index_follow_a_migration(tmp_path):
    async with migrating_fund(tmp_path, 4, index="node-4", snapshot_every=5) as (cluster, ledger, outcomes):
        await cluster.kill("node-4")
        during = (await ledger.transfer("alice", "bob", CASH, 20)).height
        await cluster.restart("node-4")
        await cluster.add("newcomer", observer=True, from_snapshot=True)
        assert "state_synced" in cluster.log_path("newcomer").read_text()
        await cluster.kill("node-3")  # The restarted validator must vote now.
        await await_rounds(ledger, 2)
        cluster.advance("2h")
        await await_until(lambda: outcomes, interval_s=0.05)
        assert outcomes == ["upgraded"]
        rounds = (await status_of(ledger)).rounds
        for node in "node-1", "node-4", "newcomer":
            there = await cluster.ledger("alice", node=node)
            await await_until(there.application_events, lambda events: len(events) == 3, interval_s=0.05)
            assert [each.fields.get("units") for each in await there.application_events()] == [None, 7, 3]
            assert (await there.query("visits")).value == rounds

        indexed = await cluster.ledger("bob", node="node-4")
        statement = await await_until(
            lambda: indexed.statement("bob", "2000-01-01"), lambda found: len(found.lines) >= 5, interval_s=0.2
        )
        assert statement.adds_up
        assert [line.amount for line in statement.lines] == [100, 20, 1, 7, 3]
        async with indexed.client.at(during) as past:
            assert (await past.application_status()).statement.phase == "migrating"


@pytest.mark.slow
@pytest.mark.parametrize("is_frozen", [False, True])
async def test_a_migration_waits_in_a_market_stop_and_obeys_a_freeze(tmp_path, is_frozen):
    members = ["alice", "bob", *(MemberPlan(name, ("regulator",)) for name in REGULATORS)]
    async with migrating_fund(tmp_path, 1, members=members) as (cluster, ledger, outcomes):
        signers = [genesis_account_id(name) for name in REGULATORS]

        async def order(operation):
            keys = [cluster.consortium.keypair(name) for name in REGULATORS]
            (await ledger.client.transact([operation], operation.authority, keys)).check()

        frozen = (await ledger.application()).account if is_frozen else genesis_account_id("alice")
        await order(Order(*signers, bytes(16), Power.FREEZE, account=frozen, asset=asset_id(CASH)))
        await order(StopMarket(*signers, bytes(16), int(1_000 * (time.time() + 3 * 3_600))))
        await cluster.fast_forward("1m")
        stopped = await status_of(ledger)
        await cluster.fast_forward("2h")
        assert await status_of(ledger) == stopped
        assert (stopped.phase, stopped.wake_ups, (await ledger.holdings("bob"))[CASH]) == ("migrating", 2, 100)

        await cluster.fast_forward("2h")
        await await_until(lambda: outcomes, interval_s=0.05)
        names = [each.name for each in await ledger.application_events()]
        result = outcomes[0], names, (await ledger.query("visits")).value, (await ledger.holdings("bob"))[CASH]
        if is_frozen:
            assert result == ("upgrade_failed", ["upgrade_failed", "wake_up_failed", "wake_up_failed"], 0, 100)
        else:
            assert result == ("upgraded", ["upgraded", "paid", "paid"], stopped.rounds + 1, 111)


@pytest.mark.slow
async def test_a_node_that_syncs_during_a_migration_undoes_it_too_and_callers_wait(tmp_path):
    first, second = write_package(tmp_path / "v1", 2), write_package(tmp_path / "v2", 3)
    with (tmp_path / "v2/ferry/desk.py").open("a") as file:
        file.write(MIGRATION % (1_000 * (time.time() + 3_600)))
    async with p2pledger.Cluster(1, application=first, snapshot_every=5) as cluster, trio.open_nursery() as nursery:
        ledger = await cluster.ledger("alice")
        await ledger.call("board", by="alice", cars=4)

        async def upgrade():
            with pytest.raises(p2pledger.P2PLedgerError) as raised:
                await cluster.upgrade_application(second, timeout_s=120)
            assert raised.value.code == "upgrade_failed"

        async def board():
            assert (await ledger.call("board", by="alice", cars=1, once="during", timeout_s=120)).value == 3

        async def has_begun():
            return (await ledger.client.application_status()).statement.rounds > 30

        nursery.start_soon(upgrade)
        await await_until(has_begun)
        nursery.start_soon(board)
        await cluster.add("newcomer", observer=True, from_snapshot=True)
        assert "state_synced" in cluster.log_path("newcomer").read_text()
        assert (await ledger.client.application_status()).statement.phase == "migrating"
        cluster.advance("2h")
        there = await cluster.ledger("alice", node="newcomer")

        async def has_all_cars():
            return (await there.query("cars")).value == 5

        await await_until(has_all_cars)
