"""A migration over many blocks, on a cluster that runs a package."""

import time

import pytest
import trio

import p2pledger
from tests.market.features.applications.files import write_package
from tests.polling import await_until

MIGRATION = """
    def migrate(self, ctx: Context, after):
        assert ctx.time_ms < %d
        ctx.store["cars"] += 1
        return (after or 0) + 1
"""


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
