"""A keeper finishes a coupon that was collected under rules version 5, into its own account, and half distributed."""

import pytest

from p2pledger.client.confidential.wallet import Wallet
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.market.changes import ActivateRules
from p2pledger.primitives.market.confidential import pool_account, pool_income_id
from p2pledger.primitives.names import asset_id
from tests.client.confidential.desk import BOND, CNY, A, B, open_desk
from tests.polling import await_until
from tests.services.keeper.income import announce, ask_in_public, cash, enact, issue, logged

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("by_hand", [False, True])
@pytest.mark.usefixtures("retired_rules")
async def test_coupons_from_before_and_after_the_upgrade_are_each_paid_once(caplog, monkeypatch, by_hand):
    caplog.set_level("INFO", "p2pledger.keeper")
    async with open_desk(BOND, CNY, rules=5, overrides={"epoch_blocks": 20}) as desk:
        ledger, client = desk.ledger, desk.ledger.client
        await issue(desk)  # A has 67 bonds in notes, and B 33.
        await ledger.lodge_tickets(A, CNY)
        with monkeypatch.context() as patch:
            patch.setattr("p2pledger.services.keeper.income.pool_account", lambda asset: desk.account("CSDC"))
            await announce(desk, "interest", "100", 1)
            await desk.cluster.fast_forward("14d")
            await logged(caplog, "1 of 2 holders are not paid yet")  # B has no tickets.

        async def is_upgraded():
            return Block.decode((await client.block(await client.final_height())).block).header.protocol_version == 6

        await enact(desk, ActivateRules(6))
        await await_until(is_upgraded, interval_s=0.1)
        await announce(desk, "interest", "200", 15)
        await desk.cluster.fast_forward("14d")

        async def has_both():
            return await cash(desk, A) == (201, 0)

        await await_until(has_both, interval_s=0.1)
        await desk.stop("CSDC", loses_files=by_hand)
        if by_hand:  # B's note goes back to the collected income, and is paid from there.
            await desk.stop("ICBC")
            (await ledger.market.close_pool(by="ICBC", asset=CNY)).check()
            keys, pool = [desk.cluster.consortium.keypair("CSDC")], pool_account(asset_id(BOND))
            for outcome in await Wallet(client, pool, keys, keeper=desk.account("CSDC")).withdraw(asset_id(CNY)):
                outcome.check()
            payment = {"by": "CSDC", "asset": BOND, "money": CNY, "amount": "66", "target": B}
            (await ledger.market.pay_pool_income(action=pool_income_id(asset_id(CNY)).hex(), **payment)).check()
        else:
            await ledger.lodge_tickets(B, CNY)
        caplog.clear()
        await desk.start("CSDC")
        if by_hand:
            assert await ask_in_public(desk, B) == 33
        await logged(caplog, "is paid to 2 holders", 2)
        assert [await cash(desk, each) for each in (A, B)] == [(201, 0), (0, 99) if by_hand else (99, 0)]
        assert (await desk.held("CSDC", CNY), (await ledger.holdings("CSDC")).get(CNY, 0)) == (0, 0)
