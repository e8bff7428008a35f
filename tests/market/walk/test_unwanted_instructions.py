"""The books of instructions follow rejections and timeouts among other business."""

import pytest

from p2pledger.primitives.market.instructions import Cancel
from tests.market.market_world import DAY_MS, account
from tests.market.trading import affirm, dvp, instruct
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_instructions_are_rejected_or_time_out():
    walker = Walker.on("pos", SeededDice.of(1), Tally(), is_fast=True)
    room = walker.room

    def send(operations, days=0):
        walker.send([room.transaction(operations)], room.moment_of_next_block() + days * DAY_MS)

    for _ in range(5):
        dates = {"trade_day": room.today, "settle_day": room.today + 400}
        rejected, ignored, agreed = (instruct("alice", dvp(), "bob", salted=room.salt(), **dates) for _ in range(3))
        send([rejected, ignored, agreed, affirm(agreed, "bob")])
        send([Cancel(each.id, account("bob")) for each in (rejected, agreed)])
        pairs = ("alice", dvp(), "bob"), ("bob", dvp(price=9), "alice")
        sale, purchase = (instruct(*each, salted=room.salt(), reference="T", **dates) for each in pairs)
        send([sale, purchase, affirm(sale, "bob")])
    for _ in range(25):
        send(walker.draw(), days=4)
    walker.finish()
    assert all(walker.tally.others[f"instructions: {outcome}"] for outcome in ("rejected", "replaced", "timed out"))
