"""A short walk that dwells on cap tables."""

import pytest

from p2pledger.primitives.market.cap_table import CAP_TABLE_OPERATIONS, ExerciseOptions, GrantOptions, SetShareClass
from p2pledger.primitives.market.orders import StopMarket
from tests.market.market_world import CASH, DAY_MS, HOUR_MS, SHARE, account
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_certificates_and_options_agree_with_the_books():
    walker = Walker.on("pos", SeededDice.of(1), Tally())
    for step in range(1, 81):
        walker.fill((KINDS, CAP_TABLE_OPERATIONS, KINDS, (*CAP_TABLE_OPERATIONS[:3], *[ExerciseOptions] * 4))[step % 4])
        if step % 20 == 0:
            walker.send([], walker.stage.now_ms + DAY_MS)
    walker.finish()
    assert walker.tally.others["exercises that were checked"]
    assert walker.tally.others["certificates: transfer"]


def test_the_books_know_the_extra_day_of_options_that_expire_in_a_stop():
    walker = Walker.on("pos", SeededDice.of(0), Tally(), is_fast=True)
    room, midnight_ms = walker.room, (walker.room.today + 1) * DAY_MS
    grant = GrantOptions(SHARE, "EC-1", account("alice"), 10, 10**6, CASH, expiry_day=room.today)
    stop = StopMarket(account("regulator"), account("court"), room.salt(), midnight_ms + HOUR_MS)
    for operations, time_ms in (
        ([SetShareClass(SHARE, "A class", "S"), grant], room.now_ms),
        ([stop], midnight_ms - HOUR_MS),
        ([], midnight_ms + HOUR_MS + 1),
        ([], midnight_ms + HOUR_MS + 2),
        ([ExerciseOptions(SHARE, "EC-1", 4)], midnight_ms + DAY_MS),
    ):
        walker.send([room.transaction(operations)] if operations else [], time_ms)
    walker.finish()
    assert walker.tally.others["exercises that were checked"] == 1
