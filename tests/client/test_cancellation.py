"""An interrupted or cancelled call sends nothing more, and tells exactly what it has sent."""

import asyncio
import signal
from decimal import Decimal
from itertools import count

import pytest
import trio

import p2pledger
from p2pledger import aio, sync, track_transactions
from tests.polling import await_until

pytestmark = pytest.mark.slow

CASH = "CNY@ICBC"
PAYMENT = {"source": "broker-5", "target": "broker-6", "asset": CASH, "amount": "0.01"}
ITEMS = [("transfer", PAYMENT | {"once": f"P-{number}"}) for number in range(4_000)]


@pytest.fixture
def cluster():
    with sync.Cluster(1, seed=3) as cluster:
        yield cluster


def stop_at_third_submission(ledger, stop):
    numbers = count(1)

    async def before_submit():
        if (number := next(numbers)) == 3:
            stop()
        if number >= 3:
            with trio.CancelScope(shield=True):
                await trio.sleep(0.5)

    ledger.client.inner.before_submit = before_submit


def interrupt(ledger):
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    stop_at_third_submission(ledger, lambda: signal.raise_signal(signal.SIGINT))
    try:
        with pytest.raises(KeyboardInterrupt, match="already sent") as caught:
            ledger.each_of(ITEMS)
    finally:
        signal.signal(signal.SIGINT, previous)
    return caught.value.transactions


def cancel(ledger):
    async def main():
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        stop_at_third_submission(ledger, lambda: loop.call_soon_threadsafe(task.cancel))
        with track_transactions() as tracked, pytest.raises(asyncio.CancelledError):
            await aio.Ledger(ledger).each_of(ITEMS)
        return tracked

    return asyncio.run(main())


@pytest.mark.parametrize("stop", [interrupt, cancel])
def test_a_stopped_bulk_call_pays_what_it_reports_and_can_be_resumed(cluster, stop):
    ledger = cluster.ledger("broker-5")
    before = ledger.holdings("broker-6")[CASH]
    tracked = stop(ledger)
    ledger.client.inner.before_submit = None
    sent = [each.id for each in tracked if each.is_sent]
    assert 0 < len(sent) < len(ITEMS)
    assert all(each.once == f"P-{each.item}" for each in tracked)
    assert all(outcome.ok for outcome in ledger.client.wait_settled(sent, 60).values())
    ledger.transfer("broker-1", "broker-2", CASH, 1).check()
    assert ledger.holdings("broker-6")[CASH] - before == Decimal("0.01") * len(sent)
    outcomes = ledger.each_of(ITEMS)
    assert ledger.holdings("broker-6")[CASH] - before == 40
    assert all(each.is_sent and each.outcome == outcomes[each.item] for each in tracked)


async def test_a_cancelled_call_leaves_a_shared_submission_that_waits_for_a_busy_node(cluster):
    async with p2pledger.connect(cluster.directory, member="broker-5") as ledger:
        before, window = (await ledger.holdings("broker-6"))[CASH], ledger.client._admission_window
        window.acquire(101)
        window.release(1, refused=1)
        with track_transactions() as tracked:
            async with trio.open_nursery() as staying:
                async with trio.open_nursery() as leaving:
                    for nursery, amount in (leaving, 1), (staying, 20), (leaving, 300):
                        nursery.start_soon(ledger.transfer, "broker-5", "broker-6", CASH, amount)
                    await await_until(lambda: len(tracked), lambda count: count >= 3, interval_s=0.01)
                    await trio.testing.wait_all_tasks_blocked()
                    leaving.cancel_scope.cancel()
                window.release(100)
        assert (await ledger.holdings("broker-6"))[CASH] - before == 20
        assert len(ledger.client.unfinished) == 2
        assert {each.id for each in tracked if not each.is_sent} == ledger.client.unfinished.keys()
