"""Transactions that overtake each other or expire, and a queue that is full. The ledger is real; its client meddles."""

from contextlib import contextmanager
from dataclasses import replace

import pytest

from p2pledger.client.api.client import Client
from p2pledger.client.api.sending.submissions import Submission
from p2pledger.engine.rpc.send_window import MIN_WINDOW
from p2pledger.primitives.reasons import Reason
from p2pledger.services.fix.gateway import intake
from tests.services.fix.gateway.market import CASH, VENUE, session

pytestmark = pytest.mark.slow


@contextmanager
def reversed_round(monkeypatch):
    """The first round of several transactions is executed backwards, each in its own block."""
    submit = Client.submit_outbox_entries

    async def backwards(client, transactions, **more):
        if len(transactions) == 1:
            return await submit(client, transactions, **more)
        monkeypatch.undo()
        return [(await submit(client, [each], **more))[0] for each in reversed(transactions)][::-1]

    monkeypatch.setattr(Client, "submit_outbox_entries", backwards)
    yield
    assert Client.submit_outbox_entries is submit, "no round had several transactions"


async def test_a_change_that_overtakes_its_order_is_signed_again(site, monkeypatch):
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        with reversed_round(monkeypatch):
            one.order("A", "buy", 1, "10")
            one.replace("B", "A", "buy", 2, "10")
            one.cancel("C", "B", "buy")
            await one.report("A", "0", "0", 0, 1)
        await one.report("B", "5", "0", 0, 2)
        await one.report("C", "4", "4", 0, 0)
        await one.expect_nothing_more()


async def test_an_order_that_overtakes_the_release_of_its_money_is_signed_again(site, monkeypatch):
    most = int((await site.ledger.holdings("broker-3"))[CASH] / 10)
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-3"]))), site.trader("ONE") as one:
        one.order("A", "buy", most, "10")
        await one.report("A", "0", "0", 0, most)
        with reversed_round(monkeypatch):
            one.cancel("B", "A", "buy")
            one.order("C", "buy", most, "10")
            await one.report("B", "4", "4", 0, 0)
        await one.report("C", "0", "0", 0, most)
        one.cancel("D", "C", "buy")
        await one.report("D", "4", "4", 0, 0)


async def test_a_transaction_that_expired_is_signed_again(site, monkeypatch):
    draft = Client.draft

    async def expired(*arguments):
        monkeypatch.undo()
        return replace(await draft(*arguments), valid_until=1)

    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        monkeypatch.setattr(Client, "draft", expired)
        one.order("A", "buy", 1, "10")
        await one.report("A", "0", "0", 0, 1)
        await one.expect_nothing_more()


async def test_a_full_queue_pauses_the_connection(site, monkeypatch):
    monkeypatch.setattr(intake, "MAX_WAITING", 10)
    submit, sizes = Client.submit_outbox_entries, []

    async def counting(client, transactions, **more):
        sizes.append(len(transactions))
        return await submit(client, transactions, **more)

    monkeypatch.setattr(Client, "submit_outbox_entries", counting)
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        for number in range(200):
            one.order(f"N{number}", "sell", 1, "15")
        for number in range(200):
            await one.report(f"N{number}", "0", "0", 0, 1)
    assert 10 < max(sizes) < 10 + 64, "a connection is read in batches of 64"


async def test_a_busy_node_pauses_the_connection_and_gets_few_repeats(site, monkeypatch):
    monkeypatch.setattr(intake, "MAX_WAITING", 100)
    submit, refused, take, taken = Client.submit, [], intake.Intake.on_message, []

    async def busy(client, transactions):
        if len(refused) == 6:
            return await submit(client, transactions)
        refused.append((len(transactions), len(taken)))
        return Submission((Reason.BUSY,) * len(transactions), 20)

    monkeypatch.setattr(Client, "submit", busy)
    monkeypatch.setattr(intake.Intake, "on_message", lambda *arguments: (taken.append(1), take(*arguments)))
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        for number in range(400):
            one.order(f"N{number}", "sell", 1, "15")
        for number in range(400):
            await one.report(f"N{number}", "0", "0", 0, 1)
    assert max(size for size, _ in refused[1:]) <= MIN_WINDOW
    assert 100 <= refused[-1][1] < 100 + 64


async def test_rounds_share_a_draft_until_the_ledger_refuses_something(site, monkeypatch):
    draft, drafts = Client.draft, []

    async def counted(*arguments):
        drafts.append(await draft(*arguments))
        return drafts[-1]

    monkeypatch.setattr("p2pledger.services.fix.gateway.rounds._DRAFT_S", 3_600)
    async with site.gateway(site.tenant(VENUE, session("ONE", ["broker-1"]))), site.trader("ONE") as one:
        with monkeypatch.context() as patch:
            patch.setattr(Client, "draft", counted)
            for name, price, status, count in ("A", "9", 0, 1), ("B", "9", 0, 1), ("C", "99", 8, 1), ("D", "9", 0, 2):
                one.order(name, "buy", 1, price)
                await one.expect("8", ClOrdID=name, OrdStatus=status)
                assert len(drafts) == count
