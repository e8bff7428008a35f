"""Coupons and redemptions reach the holders of record once, whatever happens to the keeper."""

from dataclasses import replace
from decimal import Decimal

import pytest
import trio

from p2pledger.client.api.client import Client
from p2pledger.client.confidential.reading import all_pools
from p2pledger.client.confidential.wallet import Wallet
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.market.confidential import ReplacePoolKey
from p2pledger.primitives.names import asset_id
from p2pledger.services.keeper.signing import Keeper
from tests.client.confidential.desk import BOND, CNY, A, B, C, open_desk, open_pools
from tests.polling import await_until
from tests.services.keeper.income import announce, ask_in_public, cash, issue, logged
from tests.sizes import sized

pytestmark = pytest.mark.slow


async def test_income_in_notes_is_paid_once_although_both_keepers_lose_their_files(monkeypatch, caplog):
    caplog.set_level("INFO", "p2pledger.keeper")
    async with open_desk(BOND, CNY) as desk:
        await issue(desk)
        await announce(desk, "interest", "2.50", 1)
        await desk.cluster.fast_forward("3d")
        (await desk.ledger.transfer(A, B, BOND, 17, confidential=True)).check()  # After the record date.
        await desk.stop("CSDC", loses_files=True)
        await desk.cluster.fast_forward("11d")
        done, steps = trio.open_memory_channel(1)

        def then_hang(call):
            async def step(self, first, *more, **options):
                outcome = await call(self, first, *more, **options)
                if not isinstance(first[0], ReplacePoolKey):
                    await done.send(call.__name__)
                    await trio.sleep_forever()
                return outcome

            return step

        with monkeypatch.context() as patch, trio.fail_after(240):
            for owner, name in ((Keeper, "transact"), (Wallet, "enter"), (Wallet, "transfer")):
                patch.setattr(owner, name, then_hang(getattr(owner, name)))
            for expected in ("transact", "enter", "transfer"):
                await desk.ledger.lodge_tickets(A, CNY)
                await desk.start("CSDC")
                assert await steps.receive() == expected
                await desk.stop("CSDC", loses_files=True)
        await desk.stop("ICBC", loses_files=True)
        await desk.start("ICBC")
        await desk.start("CSDC")
        await logged(caplog, "1 of 2 holders are not paid yet")  # B has no tickets.
        await desk.ledger.lodge_tickets(B, CNY)
        await logged(caplog, "is paid to 2 holders")
        assert [await cash(desk, party) for party in (A, B)] == [(Decimal("1.67"), 0), (Decimal("0.82"), 0)]

        # The money's pool closes between the two payments of a redemption, which leaves no rest.
        await desk.stop("ICBC", loses_files=True)
        await desk.start("ICBC")
        await desk.ledger.lodge_tickets(A, CNY)
        await announce(desk, "redemption", "10000", 15)
        caplog.clear()
        await desk.cluster.fast_forward("14d")
        await logged(caplog, "1 of 2 holders are not paid yet")
        await desk.stop("ICBC")
        (await desk.ledger.market.close_pool(by="ICBC", asset=CNY)).check()
        assert await ask_in_public(desk, B) == 5000
        await logged(caplog, "is paid to 2 holders")
        await desk.stop("CSDC", loses_files=True)
        await desk.start("CSDC")
        await logged(caplog, "is paid to 2 holders", 2)
        assert [await cash(desk, party) for party in (A, B)] == [(Decimal("5001.67"), 0), (Decimal("0.82"), 5000)]
        assert [await desk.held("CSDC", CNY), await desk.held(A, BOND)] == [0, 0]
        assert (await desk.ledger.holdings("CSDC")).get(CNY, 0) == 0
        assert (await desk.ledger.holdings("CCDC"))[CNY] == 50_000 - Decimal("10002.49")


@pytest.mark.parametrize("rules", sized([9], full=[9, 10]))
async def test_a_coupon_waits_until_its_holder_asks_or_its_money_has_a_pool(caplog, rules):
    caplog.set_level("INFO", "p2pledger.keeper")
    async with open_desk(BOND, rules=rules) as desk:
        await issue(desk)
        await announce(desk, "interest", "2.50", 1)
        await desk.cluster.fast_forward("10d")
        await logged(caplog, "for the requests of 2 holders")
        waiting = [await desk.own(party).confidential_income(party, BOND) for party in (A, B, C)]
        assert waiting == [{CNY: Decimal("1.67")}, {CNY: Decimal("0.82")}, {}]
        assert [await cash(desk, party) for party in (A, B)] == [(0, 0), (0, 0)]
        assert (await desk.ledger.holdings("CSDC")).get(CNY, 0) == 0, "the keeper's creditors could take it"

        (await desk.ledger.leave_pool(B, BOND, 33)).check()
        assert await ask_in_public(desk, B) == Decimal("0.82")
        await desk.stop("CSDC", loses_files=True)
        await desk.start("CSDC")
        assert await desk.own(B).confidential_income(B, BOND, pay_in_public=True) == {}
        assert [await cash(desk, party) for party in (A, B)] == [(0, 0), (0, Decimal("0.82"))]

        await open_pools(desk.cluster, CNY)
        await desk.start("ICBC")
        await desk.ledger.lodge_tickets(A, CNY)
        await logged(caplog, "is paid to 2 holders")
        assert [await cash(desk, party) for party in (A, B)] == [(Decimal("1.67"), 0), (0, Decimal("0.82"))]
        assert (await desk.ledger.holdings("CCDC"))[CNY] == 50_000 - Decimal("2.49")


async def test_a_redemption_waits_for_withdrawals_and_a_coupon_outlasts_the_pool(caplog):
    caplog.set_level("INFO", "p2pledger.keeper")
    async with open_desk(BOND) as desk:
        await issue(desk)
        await announce(desk, "interest", "100", 1)
        await announce(desk, "redemption", "10000", 8)
        await desk.cluster.fast_forward("17d")
        await logged(caplog, "for the requests of 2 holders")
        assert await ask_in_public(desk, A) == 67
        assert [await cash(desk, party) for party in (A, B)] == [(0, 67), (0, 0)]
        for party in (A, B):
            assert all(outcome.ok for outcome in await desk.own(party).withdraw_notes(party, BOND))

        async def status():
            return (await all_pools(desk.ledger.client))[1][asset_id(BOND)].status

        await await_until(status, "closed".__eq__, interval_s=0.1)
        assert await ask_in_public(desk, B) == 33
        assert [await cash(desk, party) for party in (A, B)] == [(0, 6_767), (0, 3_333)]


async def test_public_income_waits_for_pruned_owners_but_not_for_a_refused_holder(monkeypatch, caplog):
    caplog.set_level("INFO", "p2pledger.keeper")
    async with open_desk(BOND) as desk:
        await issue(desk)
        kept = await desk.ledger.client.final_height() + 1
        await announce(desk, "interest", "2.50", 1)
        await desk.cluster.fast_forward("3d")
        await desk.stop("CSDC", loses_files=True)
        # After the record date, B spends a note that a pruned block made.
        assert [outcome.ok for outcome in await desk.ledger.withdraw_notes(B, BOND)] == [True]
        await desk.cluster.fast_forward("11d")
        transactions, storage = Client.transactions, Client.storage

        async def pruned_transactions(client, height, **options):
            if height < kept:
                raise RequestFailed("the block is pruned", code="pruned")
            return await transactions(client, height, **options)

        async def pruned_storage(client):
            return replace(await storage(client), first_height=kept)

        with monkeypatch.context() as patch:
            patch.setattr(Client, "transactions", pruned_transactions)
            patch.setattr(Client, "storage", pruned_storage)
            await desk.start("CSDC")
            await logged(caplog, "lacks the history of the notes around the record date")
            await desk.stop("CSDC", loses_files=True)

        market = desk.ledger.market
        (await market.trust_issuer(by="CSRC", topic="kyc", issuer="ICBC", on=True)).check()
        for party in ("CSDC", "CCDC", A):
            (await market.issue_claim(issuer="ICBC", subject=party, topic="kyc", value="ok")).check()
        (await market.set_holder_rules(by="ICBC", asset=CNY, required="kyc")).check()
        await desk.start("CSDC")
        for party in (A, B):
            await ask_in_public(desk, party)
        await logged(caplog, "is paid to 2 holders")  # The ledger owes B its share.
        await desk.stop("CSDC", loses_files=True)
        assert [await cash(desk, party) for party in (A, B)] == [(0, Decimal("1.67")), (0, 0)]
        (await market.set_holder_rules(by="ICBC", asset=CNY, required="")).check()
        await desk.cluster.fast_forward("1d")
        caplog.clear()
        await desk.start("CSDC")
        await logged(caplog, "serving the pool")
        assert [await cash(desk, party) for party in (A, B)] == [(0, Decimal("1.67")), (0, Decimal("0.82"))]
        assert (await desk.ledger.holdings("CCDC"))[CNY] == 50_000 - Decimal("2.49")
