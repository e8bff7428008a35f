"""One holder's coupon was paid by hand. That coupon may wait, but the bond's redemption has nothing to do with it."""

import time
from dataclasses import replace

import pytest

from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.confidential import PayPoolIncome
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.dates import DAY_MS
from tests.client.confidential.desk import BOND, CNY, A, B, open_desk
from tests.polling import await_until
from tests.services.keeper.income import cash, issue

pytestmark = pytest.mark.slow


async def test_a_redemption_is_paid_although_an_earlier_coupon_waits():
    async with open_desk(BOND, CNY) as desk:
        ledger, today, bond, money = desk.ledger, time.time_ns() // 1_000_000 // DAY_MS, asset_id(BOND), asset_id(CNY)

        async def send(operation):
            (await ledger.client.transact([operation], *await ledger.signing([operation]))).check()

        await issue(desk)  # A has 67 bonds in notes, and B 33.
        for owner in (A, B):
            await ledger.lodge_tickets(owner, CNY)
        terms = AnnounceAction(
            desk.account("CCDC"), b"", ActionKind.INTEREST, bond, 1, money, 100, today + 1, today + 8
        )
        # Income is listed by identifier, so in every other case the coupon comes first.
        coupon, other = sorted((replace(terms, salt=each * 16) for each in (b"a", b"b")), key=lambda each: each.id)
        redemption = replace(
            other, kind=ActionKind.REDEMPTION, amount=10_000, record_day=today + 15, payment_day=today + 22
        )
        for action in (coupon, redemption):
            await send(action)
            await send(FundAction(action.id, money, 100 * action.amount))
        await desk.stop("CSDC")
        await desk.cluster.fast_forward("10d")
        await send(PayPoolIncome(desk.account("CSDC"), bond, coupon.id, money, 6_700, desk.account(A)))
        await desk.start("CSDC")
        await desk.cluster.fast_forward("14d")

        async def gains():
            return [sum(await cash(desk, owner)) for owner in (A, B)]

        async def is_paid():
            return sum(await gains()) >= 10_000

        await await_until(is_paid, interval_s=0.1)
        assert await gains() in ([6_767, 3_300], [6_767, 3_333])
