"""An expelled member may still receive debts, so it gets the income and the principal of its notes."""

import pytest

from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.changes import ExpelMember
from tests.client.confidential.desk import BOND, CNY, A, B, open_desk
from tests.polling import await_until
from tests.services.keeper.income import announce, cash, enact, issue


@pytest.mark.slow
async def test_an_expelled_owner_is_repaid_and_can_withdraw_the_money():
    async with open_desk(BOND, CNY) as desk:
        await issue(desk)
        await enact(desk, ExpelMember(desk.account(B)))
        for owner in (A, B):
            await desk.ledger.lodge_tickets(owner, CNY)
        await announce(desk, "redemption", "10000", 1)
        await desk.cluster.fast_forward("10d")

        async def gains():
            return [sum(await cash(desk, owner)) for owner in (A, B)]

        async def is_paid():
            return sum(await gains()) == 10_000

        await await_until(is_paid, interval_s=0.1)
        [withdrawal] = await desk.own(B).withdraw_notes(B, CNY)
        withdrawal.check()
        assert await gains() == [6_700, 3_300]
        with pytest.raises(P2PLedgerError, match="expelled"):
            (await desk.ledger.transfer(A, B, CNY, 1, confidential=True)).check()
