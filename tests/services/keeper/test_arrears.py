"""An underfunded redemption, from the ledger through the keeper's service to the owners."""

import time

import pytest

from p2pledger import accept_risk
from p2pledger.primitives.text.dates import DAY_MS, day_text
from tests.client.confidential.desk import BOND, CNY, A, B, C, open_desk
from tests.services.keeper.income import ask_in_public


@pytest.mark.slow
async def test_an_owner_that_has_withdrawn_gets_its_share_of_the_arrears():
    async with open_desk(BOND) as desk:
        ledger, today = desk.ledger, time.time_ns() // 1_000_000 // DAY_MS
        for party, asset in ((A, BOND), (A, "CND100000017@CCDC"), (B, BOND), (C, BOND)):
            (await ledger.do("redeem", asset=asset, source=party, amount=10**6 - 100 * (party == A))).check()
        (await ledger.enter_pool(A, BOND, 100)).check()
        await ledger.lodge_tickets(B, BOND)
        (await ledger.transfer(A, B, BOND, 30, confidential=True)).check()
        await desk.stop("CSDC")

        async def received():
            return [(await ledger.holdings(party))[CNY] - 10**7 for party in (A, B)]

        dates = {"record_day": day_text(today + 1), "payment_day": day_text(today + 8)}
        terms = {"by": "CCDC", "asset": BOND, "money": CNY, "per": "1", "amount": "100"}
        with accept_risk("other-register"):  # The bond's other register is left out.
            (await ledger.market.announce_action(kind="redemption", **terms, **dates)).check()
        (await ledger.transfer(C, "CCDC", CNY, 6_000)).check()
        await desk.cluster.fast_forward("40d")
        assert [outcome.ok for outcome in await desk.own(B).withdraw_notes(B, BOND)] == [True]
        assert await received() == [0, 1_800]
        (await ledger.transfer(C, "CCDC", CNY, 4_000)).check()
        await desk.start("CSDC")
        assert [await ask_in_public(desk, party) for party in (A, B)] == [2_800, 1_200]
        assert [outcome.ok for outcome in await desk.own(A).withdraw_notes(A, BOND)] == [True]
        assert await received() == [7_000, 3_000]
