"""``cluster advance`` moves the clocks, waits for the tasks that fell due, and is not undone by a restart."""

import ast
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

import pytest
import trio

from p2pledger import Cluster
from p2pledger.client.access.control import request
from p2pledger.cluster.snapshots import restore_at_rest
from p2pledger.cluster.supervisor import supervise
from p2pledger.cluster.times import target_ms
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.dates import DAY_MS, time_text

CASH = "CNY@ICBC"


@pytest.mark.parametrize(
    "when", ["1d", "23h 59m60s", timedelta(days=1), "1970-01-03", date(1970, 1, 3), "1970-01-03T08:00+08:00"]
)
def test_durations_dates_and_times_are_read(when: str) -> None:
    assert target_ms(when, DAY_MS) == target_ms(datetime(1970, 1, 3, tzinfo=UTC), DAY_MS) == 2 * DAY_MS


@pytest.mark.parametrize("when", ["", "3", "-1d", timedelta(-1), "1970-01-01", "1970-01-03T08:00", "9999-01-01", "1y"])
def test_the_past_and_unclear_times_are_refused(when: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        target_ms(when, DAY_MS)
    assert caught.value.code == "bad_time"


@pytest.mark.slow
async def test_an_engine_that_rests_before_finality_makes_the_new_time_final() -> None:
    async with Cluster(2, seed=7, engine="poa", processes=False, opening=False) as cluster:
        time_ms, client = await cluster.fast_forward("2d"), await cluster.client()
        assert Block.decode((await client.block(await client.final_height())).block).header.time_ms >= time_ms


@pytest.mark.slow
async def test_the_documented_outage_passes_while_the_nodes_are_down() -> None:
    page = (Path(__file__).parents[2] / "docs/market/settlement-fails.md").read_text()
    recipe = page.split("To rehearse an outage")[1].split("```")[1].removeprefix("python")
    async with Cluster(2, seed=7, processes=False, opening=False) as cluster:
        for wrong in ("60", 60, "2030-01-01", timedelta(-1)):
            with pytest.raises(InvalidInput, match=r"not a duration|cannot be moved back"):
                cluster.advance(wrong)
        await eval(compile(recipe, "recipe", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), {"cluster": cluster})
        assert cluster.ahead_ms == 60 * 3_600_000


@pytest.mark.slow
async def test_tasks_have_run_and_the_clocks_stay_ahead(tmp_path: Path) -> None:
    async with Cluster(2, seed=7, directory=tmp_path, processes=False) as cluster, trio.open_nursery() as nursery:
        await nursery.start(supervise, cluster)
        await cluster.snapshot("opened")
        await cluster.fast_forward("1s")  # The nodes are idle, and no task is due.
        ledger = await cluster.ledger("broker-1")
        before = await ledger.holdings("broker-1")
        expires = time_text(await cluster.fast_forward("1h") + DAY_MS)
        terms = {"account": "broker-1", "beneficiary": "broker-2", "asset": CASH, "amount": 5, "expires_ms": expires}
        nothing = {"after_height": 0, "after_ms": 0, "threshold": 0, "preimage_hash": "ab" * 32}
        assert (await ledger.do("open_escrow", **terms, **nothing)).check().made
        assert await ledger.holdings("broker-1") != before
        time_ms = int(await request(tmp_path, "advance", details={"when": "3d", "timeout_s": 60}))
        assert await ledger.holdings("broker-1") == before
        ahead_ms = cluster.ahead_ms
        await cluster.stop("CSDC")
        with pytest.raises(InvalidInput, match="without a quorum"):
            await cluster.fast_forward("1d")
        nursery.cancel_scope.cancel()
    async with Cluster(directory=tmp_path, processes=False) as cluster:
        assert cluster.ahead_ms == ahead_ms
        ledger = await cluster.ledger("broker-1")
        draft = await ledger.post(
            await ledger.draft("transfer", source="broker-2", target="broker-1", asset=CASH, amount=1), by="broker-1"
        )
        assert draft.line.expires_ms > time_ms + DAY_MS
        assert (await ledger.sign_posted(draft.id, by="broker-2")).status == "executed"
    restore_at_rest(tmp_path, "opened")
    async with Cluster(directory=tmp_path, processes=False) as cluster:
        assert cluster.ahead_ms == 0
