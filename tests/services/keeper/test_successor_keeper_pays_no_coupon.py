"""A pool gets a new keeper. Its only owner takes the documented way out: it withdraws its notes, and enters again.

The first entry also made an empty note, which a withdrawal leaves behind and the new keeper cannot read.
"""

import time

import pytest

from p2pledger import accept_risk
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.changes import ExpelMember, NameSuccessor
from p2pledger.primitives.market.confidential import PayPoolIncome, pool_income_id
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.services.keeper.signing import Keeper
from tests.client.confidential.desk import CNY, A, B, C, open_desk
from tests.polling import await_until
from tests.services.keeper.income import ask_in_public, cash, enact, logged

BOND = "CND100000017@CCDC"


async def replace_keeper(desk):
    await desk.stop("CCDC")
    await enact(desk, ExpelMember(desk.account("CCDC")), NameSuccessor(desk.account("CCDC"), desk.account("CSDC")))
    await desk.start("CSDC")


async def enter_again(desk, owner, amount):
    assert all(outcome.ok for outcome in await desk.own(owner).withdraw_notes(owner, BOND))
    (await desk.ledger.enter_pool(owner, BOND, amount)).check()


async def pay_coupon(desk):
    ledger, today = desk.ledger, time.time_ns() // 1_000_000 // DAY_MS
    (await ledger.transfer(C, "CCDC", CNY, 3_000_000)).check()
    terms = {"by": "CCDC", "asset": BOND, "money": CNY, "per": "1", "amount": "1"}
    dates = {"record_day": day_text(today + 1), "payment_day": day_text(today + 8)}
    with accept_risk("other-register"):
        action = (await ledger.market.announce_action(kind="interest", **terms, **dates)).check().made
    (await ledger.market.fund_action(action=action, money=CNY, amount="3000000")).check()
    await desk.cluster.fast_forward("10d")


@pytest.mark.slow
async def test_a_later_coupon_is_distributed():
    async with open_desk(BOND, CNY) as desk:
        await desk.ledger.lodge_tickets(A, CNY)
        (await desk.ledger.do("redeem", asset=BOND, source=A, amount=10**6 - 100)).check()
        (await desk.ledger.enter_pool(A, BOND, 100)).check()
        await replace_keeper(desk)
        await enter_again(desk, A, 100)
        await pay_coupon(desk)

        async def gain():
            return sum(await cash(desk, A))

        await await_until(gain, interval_s=0.1)
        assert await gain() == 100


@pytest.mark.slow
@pytest.mark.parametrize("by_hand", [False, True])
async def test_an_owner_of_unreadable_notes_delays_nobody_and_is_paid_once(caplog, by_hand):
    caplog.set_level("INFO", "p2pledger.keeper")
    async with open_desk(BOND) as desk:
        (await desk.ledger.do("redeem", asset=BOND, source=A, amount=10**6 - 100)).check()
        (await desk.ledger.enter_pool(A, BOND, 100)).check()
        await desk.ledger.lodge_tickets(B, BOND)
        (await desk.ledger.transfer(A, B, BOND, 33, confidential=True)).check()
        await replace_keeper(desk)
        await enter_again(desk, A, 67)
        await pay_coupon(desk)
        await logged(caplog, "notes that the keeper cannot read")
        await ask_in_public(desk, A, BOND)
        before = sum(await cash(desk, B))  # The coupon of its public units.
        assert sum(await cash(desk, A)) == 67
        await desk.stop("CSDC", loses_files=True)
        if by_hand:
            payment = {"by": "CSDC", "asset": BOND, "money": CNY, "amount": "33", "target": B}
            (await desk.ledger.market.pay_pool_income(action=pool_income_id(asset_id(CNY)).hex(), **payment)).check()
        await desk.own(B).withdraw_notes(B, BOND)
        await desk.start("CSDC")
        await logged(caplog, "is paid to 2 holders")
        assert (sum(await cash(desk, A)), sum(await cash(desk, B)) - before) == (67, 33)


@pytest.mark.slow
@pytest.mark.parametrize("in_notes", [True, False])
async def test_a_half_distributed_coupon_is_finished_only_with_the_predecessors_keys(monkeypatch, caplog, in_notes):
    caplog.set_level("INFO", "p2pledger.keeper")
    async with open_desk(BOND, *[CNY] * in_notes) as desk:
        ledger, send = desk.ledger, Keeper.transact
        for party, kept in ((A, 100), (B, 0)):
            (await ledger.do("redeem", asset=BOND, source=party, amount=10**6 - kept)).check()
        (await ledger.enter_pool(A, BOND, 100)).check()
        await ledger.lodge_tickets(B, BOND)
        (await ledger.transfer(A, B, BOND, 33, confidential=True)).check()
        if in_notes:
            await ledger.lodge_tickets(A, CNY)

        async def gains():
            return [sum(await cash(desk, each)) for each in (A, B)]

        async def send_except_to_b(self, operations, *more):
            if any(isinstance(each, PayPoolIncome) and each.target == desk.account(B) for each in operations):
                raise InvalidInput("the keeper is interrupted")
            return await send(self, operations, *more)

        with monkeypatch.context() as patch:
            patch.setattr(Keeper, "transact", send_except_to_b)
            await pay_coupon(desk)
            if in_notes:
                await logged(caplog, "1 of 2 holders are not paid yet")
            else:
                await ask_in_public(desk, A, BOND)
            await desk.stop("CCDC")
        await enact(desk, ExpelMember(desk.account("CCDC")), NameSuccessor(desk.account("CCDC"), desk.account("CSDC")))
        if in_notes:
            await ledger.lodge_tickets(B, CNY)
        await desk.start("CSDC")
        await logged(caplog, "is not resumed")
        assert "had another keeper" in caplog.text
        assert await gains() == [67, 0]
        await desk.stop("CSDC", loses_files=True)
        await desk.start("CSDC", "CCDC")
        if not in_notes:
            await ask_in_public(desk, B, BOND)
        await logged(caplog, "is paid to 2 holders")
        assert [await cash(desk, each) for each in (A, B)] == [(x, 0) if in_notes else (0, x) for x in (67, 33)]
