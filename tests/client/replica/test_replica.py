"""Replicas through the public interface, on real nodes in this process."""

import asyncio
from contextlib import nullcontext

import pytest
import trio

import p2pledger
from p2pledger import Refused, Transfer, aio, asset_id
from p2pledger.client.replica import feed
from p2pledger.client.replica.directory import SNAPSHOT_FILE
from p2pledger.client.replica.link import LedgerLink
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.reasons import Reason
from p2pledger.replication import (
    Disagreement,
    Diverged,
    MachineFailed,
    Payment,
    ReplicaStopped,
    TimedOut,
    account_id,
    replicate,
)
from tests.client.replica.journal import Faulty, Journal
from tests.cluster.votes import SHORT_EPOCHS

CASH = "CNY@ICBC"
WRITERS = ["broker-2", "broker-3"]


@pytest.mark.slow
async def test_replicas_apply_concurrent_entries_in_one_order(ledger, channel):
    results = {}

    async def submit(replica, data):
        results[data] = await replica.submit(data)

    async with (
        replicate(ledger, Journal(), **channel, by="broker-1") as one,
        replicate(ledger, Journal(), **channel, by="broker-2") as other,
    ):
        sent_before = ledger.client.counters.frames_out
        async with trio.open_nursery() as nursery:
            for number in range(300):
                nursery.start_soon(submit, (one, other)[number % 2], b"%d" % number)
        assert ledger.client.counters.frames_out - sent_before < 60
        lines = (await one.wait_for(300)).lines
        assert lines == (await other.wait_for(300)).lines
        assert results == {data: b"%d" % at for at, data in enumerate(lines, 1)}
        assert [entry.position for entry in one.machine.entries] == list(range(1, 301))
    async with replicate(ledger, Journal(), **channel) as follower:
        assert follower.machine.entries == one.machine.entries
        with pytest.raises(InvalidInput, match="is read-only"):
            await follower.submit(b"")


@pytest.mark.slow
async def test_a_backlog_of_many_pages_arrives_whole(ledger, channel):
    async with replicate(ledger, Journal(), **channel, by="broker-1") as writer, trio.open_nursery() as nursery:
        for number in range(150):
            nursery.start_soon(writer.submit, bytes([number]) * 32_768)
    async with replicate(ledger, Journal(), **channel) as follower:
        assert len(follower.machine.lines) == 150
        assert follower.machine.lines == writer.machine.lines


@pytest.mark.slow
async def test_a_repeat_returns_the_first_result_at_any_replica(ledger, channel, tmp_path):
    async with replicate(ledger, Journal(), **channel, by="broker-2", directory=tmp_path) as replica:
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(lambda: replica.submit(b"a", once="A"))
        assert await replica.submit(b"b") == b"2"
        with pytest.raises(InvalidInput) as raised:
            await replica.submit(b"other", once="A")
        assert raised.value.code == "name_reused"
    for directory in (tmp_path, None):
        async with replicate(ledger, Journal(), **channel, by="broker-2", directory=directory) as replica:
            assert await replica.submit(b"a", once="A") == b"1"
            assert replica.machine.lines == [b"a", b"b"]
    async with replicate(ledger, Journal(), **channel, by="broker-3") as replica:
        assert await replica.submit(b"a", once="A") == b"3", "each author has its own keys"


@pytest.mark.slow
async def test_an_entry_and_its_payment_settle_together(ledger, channel):
    buyer, shop = await account_id(ledger, "broker-2"), await account_id(ledger, "broker-1")
    before = (await ledger.holdings("broker-2"))[CASH]
    async with replicate(ledger, Journal(), **channel, by="broker-2") as replica:
        with pytest.raises(Refused, match="free"):
            await replica.submit(b"too dear", pay=Payment("broker-1", CASH, before + 1))
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(lambda: replica.submit(b"ticket", once="T", pay=Payment("broker-1", CASH, "2.50")))
        entry = ("append_entry", {**channel, "by": "broker-2", "data": "", "header": "f3"})
        transfer = ("transfer", {"source": "broker-2", "target": "broker-1", "asset": CASH, "amount": "0.50"})
        outcome = (await ledger.all_of([transfer, entry])).check()
        ticket, other = (await replica.read()).entries
    assert (ticket.author, ticket.data, ticket.transfers) == (
        buyer,
        b"ticket",
        (Transfer(buyer, shop, asset_id(CASH), 250),),
    )
    assert (other.transaction, other.height, other.time_ms) == (outcome.id, outcome.height, outcome.time_ms)
    assert other.transfers[0].amount == 50, "no header hides a payment"
    assert (await ledger.holdings("broker-2"))[CASH] == before - 3


@pytest.mark.slow
@pytest.mark.parametrize("amount", [5, 6])
async def test_a_repeat_at_a_replica_that_lags_pays_nothing(cluster, ledger, channel, monkeypatch, amount):
    read, append, is_refused, feeds = feed.Feed.read, LedgerLink.append, trio.Event(), []

    async def read_late(self):
        feeds.append(self)
        page = await read(self)
        if page.entries and self is feeds[0]:  # That of the lagging replica.
            await is_refused.wait()
        return page

    async def append_and_release(*arguments):
        outcome = await append(*arguments)
        assert outcome.reason is Reason.IDENTIFIER_USED
        is_refused.set()
        return outcome

    monkeypatch.setattr(feed.Feed, "read", read_late)
    before = (await ledger.holdings("broker-2"))[CASH]
    async with (
        p2pledger.connect(cluster.directory) as other,
        replicate(other, Journal(), **channel, by="broker-2") as lagging,
    ):
        async with replicate(ledger, Journal(), **channel, by="broker-2") as first:
            assert await first.submit(b"ticket", once="T", pay=Payment("broker-1", CASH, 5)) == b"1"
        monkeypatch.setattr(LedgerLink, "append", append_and_release)
        with (
            nullcontext()
            if amount == 5
            else pytest.raises(InvalidInput, match="'T' was already used for a different transaction")
        ):
            assert await lagging.submit(b"ticket", once="T", pay=Payment("broker-1", CASH, amount)) == b"1"
        assert lagging.machine.lines == [b"ticket"]
    assert (await ledger.holdings("broker-2"))[CASH] == before - 5


@pytest.mark.slow
async def test_a_refused_payment_does_not_use_its_key(ledger, channel):
    async with replicate(ledger, Journal(), **channel, by="broker-3") as replica:
        too_dear = Payment("broker-1", CASH, (await ledger.holdings("broker-3"))[CASH] + 1)
        for key in ("changed", "funded"):
            with pytest.raises(Refused, match="free"):
                await replica.submit(b"", once=key, pay=too_dear)
        assert await replica.submit(b"", once="changed", pay=Payment("broker-1", CASH, 1)) == b"1"
        (await ledger.transfer("broker-1", "broker-3", CASH, 2)).check()
        assert await replica.submit(b"", once="funded", pay=too_dear) == b"2"


@pytest.mark.slow
async def test_a_machine_serves_one_replica(ledger, channel):
    class Slotted:
        __slots__ = ()
        apply = snapshot = restore = bytes

    async with replicate(ledger, machine := Journal(), **channel, by="broker-2") as replica:
        await replica.submit(b"a")
    for refused, why in ((machine, "passed to replicate before"), (Slotted(), "weak references")):
        with pytest.raises(InvalidInput, match=why):
            async with replicate(ledger, refused, **channel):
                pass
    assert machine.lines == [b"a"]


@pytest.mark.slow
async def test_bad_arguments_of_submit_are_reported(ledger, channel):
    async with replicate(ledger, Journal(), **channel, by="broker-2") as replica:
        for name, value in (("once", 5), ("pay", ("broker-1", CASH, 1)), ("pay", ()), ("timeout_s", "1")):
            with pytest.raises(InvalidInput, match=f"{name} must be"):
                await replica.submit(b"", **{name: value})
        assert await replica.submit(b"") == b"1"


@pytest.mark.slow
async def test_a_paid_key_of_an_earlier_channel_is_refused(ledger, channel):
    async def buy():
        async with replicate(ledger, Journal(), **channel, by="broker-2") as replica:
            await replica.submit(b"ticket", once="T", pay=Payment("broker-1", CASH, 1))

    await buy()
    (await ledger.market.close_channel(**channel)).check()
    (await ledger.market.open_channel(**channel, writers=WRITERS)).check()
    with pytest.raises(InvalidInput, match="'T' was used for an earlier payment") as raised:
        await buy()
    assert raised.value.code == "name_reused"


@pytest.mark.slow
async def test_a_read_sees_every_earlier_write_and_concurrent_reads_share_an_entry(ledger, channel):
    async with replicate(ledger, Journal(), **channel, by="broker-2") as replica:
        for number in range(1, 4):
            (await ledger.market.append_entry(**channel, by="broker-3", data="00")).check()
            assert len((await replica.read()).lines) == number
        position = replica.position
        async with trio.open_nursery() as nursery:
            for _ in range(50):
                nursery.start_soon(replica.read)
        assert replica.position <= position + 2
        with pytest.raises(TimedOut):
            await replica.wait_for(1_000, timeout_s=0.01)
    with pytest.raises(ReplicaStopped, match="closed"):
        await replica.read()


@pytest.mark.slow
async def test_a_restart_continues_from_the_snapshot_and_survives_damage(ledger, channel, tmp_path, caplog):
    async def restarted(**options):
        async with replicate(ledger, Journal(), **channel, by="broker-1", directory=tmp_path, **options) as replica:
            assert replica.machine.lines == [b"a", b"b"]
            return [entry.data for entry in replica.machine.entries]

    async with replicate(ledger, Journal(), **channel, by="broker-1", directory=tmp_path) as replica:
        await replica.submit(b"a")
        older = replica.export()
        with pytest.raises(P2PLedgerError, match="in use"):
            await restarted()
    await ledger.market.append_entry(**channel, by="broker-1", data=b"b".hex())
    assert await restarted() == [b"b"]
    assert await restarted(start_from=older) == []
    whole = (path := tmp_path / SNAPSHOT_FILE).read_bytes()
    (tmp_path / "validators.light").write_bytes(b"torn")
    for damaged in (b"", whole[:-1], bytes([whole[0] ^ 1]) + whole[1:]):
        path.write_bytes(damaged)
        assert await restarted() == [b"a", b"b"]
    assert caplog.text.count("replica.snapshot is damaged") == 3
    assert caplog.text.count("validators.light is not used") == 1
    with pytest.raises(InvalidInput, match="start_from"):
        await restarted(start_from=older[1:])
    (await ledger.market.open_channel(owner="broker-2", channel="other")).check()
    with pytest.raises(InvalidInput, match="another channel"):
        async with replicate(ledger, Journal(), owner="broker-2", channel="other", directory=tmp_path):
            pass
    assert path.read_bytes() == whole


@pytest.mark.slow
async def test_a_fault_stops_the_replica_and_its_state_is_not_saved(ledger, channel, tmp_path):
    options = {**channel, "by": "broker-1", "directory": tmp_path, "save_every_s": 0.001}

    async def run():
        async with replicate(ledger, Faulty(), **options) as replica:
            await replica.submit(b"a", once="A")
            await ledger.market.append_entry(**channel, by="broker-2", data=b"poison".hex())
            await trio.sleep_forever()

    for _ in range(2):
        with pytest.raises(MachineFailed, match="apply failed at position 2") as raised:
            await run()
        assert isinstance(raised.value.__cause__, ZeroDivisionError)
    async with replicate(ledger, Journal(), **options) as fixed:
        assert await fixed.submit(b"b") == b"3"
        assert fixed.machine.lines == [b"a", b"poison", b"b"]


class Skewed(Journal):
    def snapshot(self):
        return super().snapshot() + b" "


@pytest.mark.slow
async def test_only_the_replica_that_differs_from_the_majority_stops(ledger, channel, tmp_path):
    options, stopped = {**channel, "checkpoint_every": 2}, []

    async def run_skewed(*, task_status=trio.TASK_STATUS_IGNORED):
        try:
            async with replicate(ledger, Skewed(), **options, by="broker-3", directory=tmp_path):
                task_status.started()
                await trio.sleep_forever()
        except Diverged as error:
            stopped.append(error.why)

    async with (
        replicate(ledger, Journal(), **options, by="broker-1") as one,
        replicate(ledger, Journal(), **options, by="broker-2") as other,
    ):
        async with trio.open_nursery() as nursery:
            await nursery.start(run_skewed)
            await one.submit(b"a")
            await one.submit(b"b")
        await run_skewed()
        assert stopped == ["2 of 3 witnesses agree on a different state"] * 2
        for _ in range(3):  # A false digest counts once, however often it is published.
            await ledger.market.append_entry(
                **channel, by="broker-3", header="f4", data=(2).to_bytes(8).hex() + "0" * 64
            )
        assert await other.submit(b"c") == b"3"
        assert other.disagreements == (Disagreement(2, await account_id(ledger, "broker-3")),)
    async with replicate(ledger, Skewed(), **options, witnesses=()) as alone:
        assert sum(each.position == 2 for each in alone.disagreements) == 3


async def test_a_closed_channel_stops_its_replicas_even_if_it_is_opened_again(ledger, channel, tmp_path):
    async def run(last_step):
        async with replicate(ledger, Journal(), **channel, by="broker-1", directory=tmp_path) as replica:
            await replica.submit(b"a")
            await last_step(**channel)
            await trio.sleep_forever()

    with pytest.raises(InvalidInput) as closed:
        await run(ledger.market.close_channel)
    (await ledger.market.open_channel(**channel)).check()
    with pytest.raises(ReplicaStopped) as replaced:
        await run(None)
    assert (closed.value.code, replaced.value.code) == ("unknown_channel", "other_history")
    exported = (tmp_path / SNAPSHOT_FILE).read_bytes()
    with pytest.raises(ReplicaStopped, match="do not continue"):
        async with replicate(ledger, Journal(), **channel, directory=tmp_path / "new", start_from=exported):
            pass
    assert not (tmp_path / "new" / SNAPSHOT_FILE).exists()


@pytest.mark.slow
async def test_a_restore_stops_only_the_replicas_whose_entries_it_undoes(tmp_path, monkeypatch):
    monkeypatch.setattr(feed, "MAX_LAG_S", -1.0)
    kept, undone = ({"owner": "broker-1", "channel": name} for name in ("kept", "undone"))
    async with p2pledger.Cluster(1, processes=False, opening=False) as cluster:
        ledger = await cluster.ledger("broker-1")
        for names in (kept, undone):
            (await ledger.market.open_channel(**names)).check()
        before = await cluster.snapshot("before")
        for _ in range(20):  # The network does not reach this height again during the test.
            await ledger.market.open_channel(**kept)
        async with replicate(ledger, Journal(), **undone, by="broker-1", directory=tmp_path) as replica:
            await replica.submit(b"lost")
        async with replicate(ledger, Journal(), **kept, by="broker-1") as replica:
            await cluster.restore(before)
            assert await replica.submit(b"new", timeout_s=15) == b"1"
        with pytest.raises(ReplicaStopped) as raised:
            async with replicate(ledger, Journal(), **undone, directory=tmp_path, timeout_s=15):
                pass
    assert raised.value.code == "other_history"


@pytest.mark.slow
async def test_a_remembered_result_does_not_outrank_a_restored_ledger():
    names = {"owner": "broker-1", "channel": "kiosk"}
    async with p2pledger.Cluster(1, processes=False) as cluster:
        ledger, price = await cluster.ledger("broker-2"), Payment("broker-1", CASH, "1.00")
        (await ledger.market.open_channel(**names, writers=["broker-2"])).check()
        before = await cluster.snapshot()

        async def buy_twice():
            async with replicate(ledger, Journal(), **names, by="broker-2") as replica:
                await replica.submit(b"", pay=price, once="sale")
                await cluster.restore(before)
                await replica.submit(b"", pay=price, once="sale", timeout_s=15)

        with pytest.raises(ReplicaStopped) as raised:
            await buy_twice()
    assert raised.value.code == "other_history"


@pytest.mark.slow
async def test_replicas_continue_after_a_restore_has_undone_a_change_of_validators(tmp_path, monkeypatch):
    monkeypatch.setattr(feed, "MAX_LAG_S", -1.0)
    async with p2pledger.Cluster(1, processes=False, opening=False, overrides=SHORT_EPOCHS) as cluster:
        ledger = await cluster.ledger("broker-1")
        await cluster.add("Late", observer=True)  # The name of a later party needs a proof.
        channels = [{"owner": owner, "channel": "kept"} for owner in ("broker-1", "Late")]
        for names in channels:
            (await ledger.market.open_channel(**names, writers=["broker-2"])).check()
        before = await cluster.snapshot()
        await cluster.add("Late")
        (await ledger.market.open_channel(owner="broker-1", channel="seated")).check()  # Both validators sign it.
        for names in channels:
            async with replicate(ledger, Journal(), **names, directory=tmp_path / names["owner"]):
                pass
        async with replicate(ledger, Journal(), **channels[0], by="broker-2") as running:
            await cluster.restore(before)
            async with replicate(ledger, Journal(), **channels[1], by="broker-2", directory=tmp_path / "Late") as late:
                assert await late.submit(b"first", timeout_s=30) == b"1"
            for number in range(1, 21):  # The network passes the epoch in which the undone seat began.
                assert await running.submit(b"", timeout_s=30) == b"%d" % number
        async with replicate(ledger, Journal(), **channels[0], directory=tmp_path / "broker-1", timeout_s=30) as saved:
            assert saved.position == 20


@pytest.mark.quick_cases("changes3-unknown_channel", "changes4-usage", "changes6-usage")
@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"owner": "nobody"}, "unknown_account"),
        ({"channel": "none"}, "unknown_channel"),
        ({"channel": "x" * 49}, "bad_field"),
        ({"by": "broker-4"}, "unknown_channel"),
        ({"checkpoint_every": 0}, "usage"),
        ({"witnesses": "broker-1"}, "usage"),
        ({"witnesses": [5]}, "usage"),
        ({"start_from": "x.snap"}, "usage"),
        ({"directory": 5}, "usage"),
        ({"channel": b"store"}, "usage"),
        ({"timeout_s": None}, "usage"),
        ({"version": "1.2"}, "usage"),
        ({"version": -1}, "usage"),
        ({"migrations": {"1": bytes}}, "usage"),
        ({"migrations": bytes}, "usage"),
    ],
)
async def test_bad_arguments_are_reported(ledger, channel, changes, code):
    with pytest.raises(P2PLedgerError) as raised:
        async with replicate(ledger, Journal(), **{**channel, "by": "broker-1", **changes}) as replica:
            await replica.submit(b"")
    assert raised.value.code == code


def test_asyncio_runs_the_machine_on_its_own_loop(cluster, channel, tmp_path):
    loops = set()

    class Watched(Faulty):
        def apply(self, entry):
            loops.add(asyncio.get_running_loop())
            return super().apply(entry)

    async def main():
        async with aio.connect(cluster.directory) as ledger:
            async with replicate(ledger, Watched(), **channel, by="broker-2", directory=tmp_path) as replica:
                results = await asyncio.gather(*(replica.submit(b"x", once=str(n % 10)) for n in range(20)))
                assert sorted(map(int, results)) == sorted([*range(1, 11)] * 2)
                await replica.submit(b"paid", pay=Payment("broker-1", CASH, 1))
                assert (await replica.read()).entries[-1].author == await account_id(ledger, "broker-2")
            with pytest.raises(MachineFailed):
                async with replicate(ledger, Watched(), **channel, by="broker-2", directory=tmp_path) as replica:
                    await replica.submit(b"poison")
            assert asyncio.all_tasks() == {asyncio.current_task()}
        assert loops == {asyncio.get_running_loop()}

    asyncio.run(main())


@pytest.mark.slow
async def test_an_engine_without_certificates_is_refused():
    async with p2pledger.Cluster(1, engine="poa", processes=False, opening=False) as cluster:
        with pytest.raises(InvalidInput) as raised:
            async with replicate(await cluster.ledger(), Journal(), owner="broker-1", channel="store"):
                pass
    assert raised.value.code == "wrong_engine"


async def test_a_new_replica_skips_costly_checkpoints_of_its_backlog(ledger, channel):
    positions = []

    class Large(Journal):
        def snapshot(self):
            positions.append(len(self.lines))
            return bytes(200_000)

    await ledger.each_of([("append_entry", {**channel, "by": "broker-1", "data": b"entry"})] * 600)
    async with replicate(ledger, Large(), **channel, checkpoint_every=50):
        assert positions == [50, *range(250, 601, 50)]


@pytest.mark.slow
async def test_a_new_replica_compares_the_last_digest_however_many_entries_follow(ledger, channel):
    class Large(Journal):
        def snapshot(self):
            return bytes(200_000)

    class Wrong(Journal):
        def snapshot(self):
            return bytes(200_000 + (len(self.lines) > 50))

    entry = "append_entry", {**channel, "by": "broker-1", "data": b"entry"}
    await ledger.each_of([entry] * 100)
    async with replicate(ledger, Large(), **channel, by="broker-1", checkpoint_every=50) as witness:
        await witness.wait_for(101)
    await ledger.each_of([entry] * 400)
    with pytest.raises(Diverged, match="position 100"):
        async with replicate(ledger, Wrong(), **channel, checkpoint_every=50, witnesses=["broker-1"]):
            pass
