"""A short walk that dwells on restricted shares."""

from dataclasses import replace

import pytest

from p2pledger.primitives.market.restrictions import (
    RESTRICTION_OPERATIONS,
    ConsentToDrag,
    RestrictTransfers,
    TagAlong,
)
from p2pledger.primitives.schema.schemas import operation_name
from p2pledger.primitives.text.dates import DAY_MS
from tests.market.features.corporate_actions.reorganising import Kind, outturn, terms_of
from tests.market.walk.restrictions import PRIVATE
from tests.market.walk.room import KINDS, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker


@pytest.mark.slow
def test_the_walk_meets_all_of_restrictions():
    walker = Walker.on("pos", SeededDice.of(4), Tally())

    def play(kinds):
        for _ in range(3):
            walker.fill(kinds)
        walker.pause(1)

    for kind in (ConsentToDrag,) * 5 + (TagAlong,) * 5:
        play((kind, kind, kind, RestrictTransfers))
    for step in range(12):
        play(RESTRICTION_OPERATIONS if step % 4 < 3 else KINDS)
    walker.finish()
    wanted = {*map(operation_name, RESTRICTION_OPERATIONS), "sale", "transfer_restricted"}
    assert not wanted & {line.split()[-1] for line in walker.tally.missing()}
    assert walker.tally.others["takeovers"]
    assert walker.tally.others["sales with a tag-along"]


@pytest.mark.slow
def test_the_books_expect_a_drag_along_to_withdraw_a_later_split():
    walker = Walker.on("pos", SeededDice.of(4), Tally(), is_fast=True)
    room, others = walker.room, walker.tally.others
    for _ in range(12):
        walker.fill((ConsentToDrag, RestrictTransfers))
        split = terms_of(Kind.SPLIT, outturn(PRIVATE, 2), asset=PRIVATE)
        split = replace(split, salt=room.salt(), record_day=room.now_ms // DAY_MS + 30)
        walker.send([room.transaction([split])], room.moment_of_next_block())
        walker.fill((ConsentToDrag,))
        walker.pause(1)
    walker.finish()
    assert others["takeovers"]
    assert others["reorganisations: withdrawn"]
