"""The keeper owes money to a third party when a pooled bond is redeemed. Its service runs unchanged and honestly."""

import time

import pytest

from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.client.confidential.desk import BOND, CNY, A, B, C, open_desk
from tests.polling import await_until
from tests.services.keeper.income import announce, cash, issue

OWN_BOND = "DE0005140008@CSDC"


pytestmark = pytest.mark.slow


@pytest.mark.parametrize("pools", [[BOND], [BOND, CNY]], ids=["public", "notes"])
async def test_the_principal_reaches_the_owners_and_not_the_keepers_creditor(pools):
    async with open_desk(*pools) as desk:
        ledger, today = desk.ledger, time.time_ns() // 1_000_000 // DAY_MS
        await issue(desk)  # A has 67 bonds in notes, and B 33.
        for owner in (A, B) if CNY in pools else ():
            await ledger.lodge_tickets(owner, CNY)
        # The keeper misses a coupon of 8,000 on a bond of its own, which C holds.
        (await ledger.do("define", asset=OWN_BOND, kind="security", decimals=0, issuer="CSDC", name="Own")).check()
        (await ledger.do("issue", asset=OWN_BOND, target=C, amount=1)).check()
        terms = {"by": "CSDC", "asset": OWN_BOND, "money": CNY, "per": "1", "amount": "8000"}
        dates = {"record_day": day_text(today + 1), "payment_day": day_text(today + 8)}
        (await ledger.market.announce_action(kind="interest", **terms, **dates)).check()
        await announce(desk, "redemption", "10000", 43)
        await desk.cluster.fast_forward("40d")
        before = sum(await cash(desk, C))
        await desk.cluster.fast_forward("12d")

        async def gains():
            return {A: sum(await cash(desk, A)), B: sum(await cash(desk, B)), C: sum(await cash(desk, C)) - before}

        async def is_paid():
            return sum((await gains()).values()) == 10_000

        in_notes = CNY in pools
        if not in_notes:  # The keeper leaves the notes to their owners.
            for owner in (A, B):
                await desk.own(owner).withdraw_notes(owner, BOND)
        await await_until(is_paid, interval_s=0.1)
        assert await gains() == {A: 6_700, B: 3_300, C: 0}
        assert await desk.held(A, CNY) == (6_700 if in_notes else 0)
