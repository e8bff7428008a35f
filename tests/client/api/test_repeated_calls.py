"""A program that repeats a call, or is told that it may, pays once."""

import errno
import os
import resource
from contextlib import closing
from itertools import count
from types import SimpleNamespace

import pytest
import trio

import p2pledger
from p2pledger import Ledger, Reason
from p2pledger.client.api.sending.outbox import Outbox, OutboxEntry
from p2pledger.primitives.chain.transactions import Issue
from tests.client.api.market_calls import BOND, BY_HEIGHTS, CASH, bonds, gather, local_cluster, send_transfer
from tests.engine.server import small_node

pytestmark = pytest.mark.usefixtures("retired_rules")  # The small node runs the first rules version.

OFFER = {"by": "broker-1", "gives": BOND, "gives_amount": 1, "takes": CASH, "takes_amount": 1, "lots": 1}


def offer(ledger):
    return ledger.do("place_offer", **OFFER, expires_ms="1h", once="T-1")


async def ledger_with_running_clock(cluster):
    """No two calls are made in the same millisecond."""
    return Ledger(await cluster.client(), cluster.consortium.member_keys.values(), count().__next__)


def let_next_transaction_expire(ledger, other, monkeypatch):
    monkeypatch.setattr("p2pledger.client.api.sending.deliveries._VALIDITY_BLOCKS", 5)

    async def make_blocks():
        ledger.client.before_submit = None
        monkeypatch.undo()
        for _ in range(7):
            (await send_transfer(other, "broker-4", source="broker-3")).check()

    ledger.client.before_submit = make_blocks


@pytest.mark.slow
async def test_concurrent_repeats_of_a_call_with_a_duration_share_its_outcome():
    async with local_cluster() as cluster:
        ledger = await ledger_with_running_clock(cluster)
        first, second = await gather(offer(ledger), offer(ledger))
        assert first == second


@pytest.mark.slow
async def test_a_call_with_a_duration_can_be_repeated_after_it_has_expired(monkeypatch):
    async with local_cluster(overrides=BY_HEIGHTS) as cluster:
        ledger = await ledger_with_running_clock(cluster)
        let_next_transaction_expire(ledger, await cluster.ledger(), monkeypatch)
        assert (await offer(ledger)).reason is Reason.EXPIRED
        assert (await offer(ledger)).ok


@pytest.mark.slow
async def test_a_repeat_that_waits_for_an_expiring_call_does_not_lack_keys(monkeypatch):
    async with local_cluster(overrides=BY_HEIGHTS) as cluster:
        ledger = await cluster.ledger()
        let_next_transaction_expire(ledger, await cluster.ledger(), monkeypatch)
        make_blocks, signed = ledger.client.before_submit, trio.Event()

        async def announce():
            signed.set()
            await make_blocks()

        async def repeat():
            await signed.wait()
            return await send_transfer(ledger, once="T-1")

        ledger.client.before_submit = announce
        first, second = await gather(send_transfer(ledger, once="T-1"), repeat())
        assert first.reason is Reason.EXPIRED
        assert isinstance(second, p2pledger.Outcome), second


@pytest.mark.slow
async def test_a_settled_payment_is_not_reported_as_unsent_when_the_disk_fills(tmp_path, monkeypatch):
    def full(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    async with (
        local_cluster(directory=tmp_path / "cluster") as cluster,
        p2pledger.connect(cluster.directory, outbox=tmp_path / "outbox") as ledger,
    ):
        (await send_transfer(ledger, once="T-1")).check()
        before = await bonds(ledger, "broker-2")

        async def fill_disk():
            monkeypatch.setattr(
                "p2pledger.client.api.sending.outbox.os", SimpleNamespace(**{**vars(os), "pwrite": full})
            )

        ledger.client.before_submit = fill_disk
        [result] = await gather(send_transfer(ledger))
        assert await bonds(ledger, "broker-2") == before + 1
        assert isinstance(result, p2pledger.Outcome), result.hint


async def test_a_refusal_that_met_a_full_disk_is_not_sent_again_after_a_restart(tmp_path):
    """The program has replaced the refused transaction, and both could settle."""
    genesis, issue = small_node.genesis_of(1), Issue(small_node.CASH, small_node.BANK, 5)
    refused, *later = (OutboxEntry.from_signed(small_node.signed(genesis, n, issue)[1], f"T-{n}") for n in (1, 2, 3))
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    with closing(Outbox(tmp_path / "outbox")) as box:
        await box.store([refused])
        resource.setrlimit(resource.RLIMIT_FSIZE, (1, limits[1]))
        try:
            await box.record_outcomes([p2pledger.Outcome(refused.id, 0, 0, int(Reason.CANNOT_PAY_FEE), 0)])
            [error] = await gather(box.store(later[:1]))
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        assert error.code == "outbox_failed"
        await box.store(later[1:])
    with closing(Outbox(tmp_path / "outbox")) as box:
        assert [*box.transactions] == [later[1].id]
        assert box.find_by_key("T-1").outcome.reason is Reason.CANNOT_PAY_FEE
