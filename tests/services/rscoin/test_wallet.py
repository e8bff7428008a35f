"""Wallets and the bank, with a ledger and mintettes on real sockets, interrupted at each durable step."""

from contextlib import AsyncExitStack, suppress
from decimal import Decimal
from functools import partial
from itertools import count

import pytest
import trio

from p2pledger.cluster.local import Cluster
from p2pledger.cluster.upgrading import leave_retired_rules
from p2pledger.engine.storage.files import write_durably
from p2pledger.lab.demo.rscoin import CENTRAL_BANK, MONEY
from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.rscoin import bank as bank_module
from p2pledger.services.rscoin import wallet as wallet_module
from p2pledger.services.rscoin.bank import Bank
from p2pledger.services.rscoin.committee import Committee, address_text
from p2pledger.services.rscoin.party import Party
from p2pledger.services.rscoin.protocol import RscoinFailed
from p2pledger.services.rscoin.wallet import Wallet
from tests.retired_rules import retired_rules_allowed
from tests.services.rscoin.market import Market


class Killed(OSError):
    pass


class Killer:
    """Ends a call after its n-th effect on a disk, the ledger or the mintettes."""

    def __init__(self, monkeypatch):
        self.left = -1

        def written(*arguments, **more):
            write_durably(*arguments, **more)
            self.step()

        def watched(method):
            async def call(*arguments, **more):
                result = await method(*arguments, **more)
                self.step()
                return result

            return call

        for module in (bank_module, wallet_module):
            monkeypatch.setattr(module, "write_durably", written)
        for kind, name in ((Party, "send"), (Committee, "settle"), (Committee, "seal"), (Committee, "start")):
            monkeypatch.setattr(kind, name, watched(getattr(kind, name)))

    def step(self):
        self.left -= 1
        if self.left == 0:
            raise Killed

    async def kills(self, steps, call):
        self.left = steps
        with suppress(Killed):
            await call()
        was_killed, self.left = self.left == 0, -1
        return was_killed


async def refused(code, call, kind=InvalidInput):
    with pytest.raises(kind) as caught:
        await call
    assert caught.value.code == code


async def interruptions(market, killer):
    payer, payee, bank = market.payer, market.payee, market.bank
    for steps in count(1):
        was_killed = await killer.kills(steps, partial(payer.pay, "broker-2", "1.25", once=f"invoice {steps}"))
        if steps == 1:
            await bank.close()  # The payment lapses.
        paid = await payer.pay("broker-2", "1.25", once=f"invoice {steps}")
        assert await payee.receive(paid.receipt) == Decimal("1.25")
        if not was_killed:
            break
    assert (steps, await market.held()) == (4, [95, 5])
    await refused("already_received", payee.receive(paid.receipt))
    await refused("not_the_payee", Wallet(market.parties[0], market.folder).receive(paid.receipt))
    await refused("once_used", payer.pay("broker-2", "2", once="invoice 4"))

    assert await killer.kills(2, partial(payer.pay, "broker-2", "5", once="late"))  # Committed, and not noted.
    for steps in count(1):
        await payer.issue("1")
        was_killed = await killer.kills(steps, bank.close)
        await bank.close()
        assert await market.held() == [90 + steps, 10]
        if not was_killed:
            break
    assert (steps, (await payer.pay("broker-2", "5", once="late")).receipt) == (6, b"")
    await refused("other_period", payee.receive(paid.receipt))

    for steps in range(1, 4):
        await killer.kills(steps, partial(payee.redeem, "2", once=f"out {steps}"))
        await payee.redeem("2", once=f"out {steps}")
        await bank.close()
        assert await killer.kills(steps, payee.collect)
        await payee.collect()
        assert ((await market.ledger.holdings("broker-2"))[MONEY], await market.held()) == (
            2 * steps,
            [96, 10 - 2 * steps],
        )


async def outages(market):
    payer, payee, bank = market.payer, market.payee, market.bank
    await refused("not_the_bank", Bank(market.parties[1], market.folder).close())
    await market.stop(0, 1)
    await refused("payment_pending", payer.pay("broker-2", "6"), RscoinFailed)
    await refused("logs_missing", bank.close(), RscoinFailed)
    await market.restart(1)
    closing = await bank.close(mintettes=list(map(address_text, market.addresses)))  # Two shards from now on.
    assert (closing.payments, closing.silent, closing.unreached) == (0, *[(market.addresses[0].key.hex(),)] * 2)
    assert await market.held() == [96, 4]

    for _ in range(18):
        await payee.receive((await payer.pay("broker-2", "1")).receipt)
    await refused("insufficient_notes", payee.pay("broker-1", "22.01"))
    await payee.pay("broker-1", "22")  # It has more notes than a payment has inputs.
    await bank.close()
    for purse in market.folder.glob("*/purse"):
        purse.unlink()
    assert await market.held() == [100, 0]

    paid = await payer.pay("broker-2", "100")
    for purse in market.folder.glob("*/purse"):  # Now in the middle of a period.
        purse.unlink()
    await payee.receive(paid.receipt)
    assert await market.held() == [0, 100]
    await payer.receive((await payee.pay("broker-1", "100")).receipt)


async def a_missed_commit_and_the_end(market):
    payer, payee, bank = market.payer, market.payee, market.bank
    await bank.close(mintettes=list(map(address_text, market.addresses[4:])))
    await market.stop(4)
    await payee.receive((await payer.pay("broker-2", "40")).receipt)
    await market.restart(4)
    await market.stop(5)
    assert (await bank.end()).ends_ms == (await payee.balance()).ends_ms > 0
    await payee.redeem("40")  # Mintette 4 knows these notes only from their receipt.
    await payer.redeem("60")
    await bank.close()
    assert [await each.collect() for each in (payer, payee)] == [60, 40]
    assert (await bank.end()).mintettes == ()
    await refused("no_rscoin", payer.balance())
    await bank.open(list(map(address_text, market.addresses[4:])))
    await payer.issue("3")
    await bank.close()
    assert await market.held() == [3, 0]


@pytest.mark.slow
def test_nothing_is_lost_and_nothing_is_paid_twice(tmp_path, monkeypatch):
    async def run():
        market = Market()
        async with (
            Cluster(1, seed=1, members=[CENTRAL_BANK], processes=False) as cluster,
            trio.open_nursery() as nursery,
        ):
            await market.start(cluster, nursery, tmp_path)
            await market.bank.open(list(map(address_text, market.addresses[:4])))
            await market.payer.issue("100")
            await market.bank.close()
            await interruptions(market, Killer(monkeypatch))
            await outages(market)
            await a_missed_commit_and_the_end(market)
            nursery.cancel_scope.cancel()

    trio.run(run)


@pytest.mark.slow
async def test_notes_rest_under_retired_rules(tmp_path):
    market, options = Market(), {"processes": False, "rules": 8, "overrides": {"epoch_blocks": 6}}
    async with AsyncExitStack() as stack:
        with retired_rules_allowed():
            cluster = await stack.enter_async_context(
                Cluster(1, members=[CENTRAL_BANK], directory=tmp_path / "net", **options)
            )
            nursery = await stack.enter_async_context(trio.open_nursery())
            stack.callback(nursery.cancel_scope.cancel)
            await market.start(cluster, nursery, tmp_path)
            await market.bank.open(list(map(address_text, market.addresses)))
            await market.payer.issue("100")
            await market.bank.close()
        await refused("old_rules", market.payer.pay("broker-2", "1"))
        await refused("old_rules", market.payer.redeem("1"))
        await refused("old_rules", market.bank.close())
        assert await market.held() == [100, 0]
        await leave_retired_rules(cluster.directory)
        await market.payee.receive((await market.payer.pay("broker-2", "1")).receipt)  # The period was not sealed.
        assert await market.held() == [99, 1]
