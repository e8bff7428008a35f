"""A short walk that dwells on restricted shares."""

import pytest

from p2pledger.primitives.market.restrictions import RESTRICTION_OPERATIONS
from p2pledger.primitives.schema.forms import operation_name
from tests.ledger.market.walk.room import KINDS, SeededDice
from tests.ledger.market.walk.tally import Tally
from tests.ledger.market.walk.walker import Walker


def missed(tally):
    wanted = {*map(operation_name, RESTRICTION_OPERATIONS), "sale", "transfer_restricted"}
    rare = {each for each in ("sales with a tag-along", "takeovers") if not tally.others[each]}
    return rare | (wanted & {line.split()[-1] for line in tally.missing()})


def walk(seed):
    walker = Walker.on("pos", SeededDice.of(seed), Tally())
    for step in range(1, 301):
        walker.fill((*RESTRICTION_OPERATIONS, *RESTRICTION_OPERATIONS[2:] * 2) if step % 5 else KINDS)
        if step % 3 == 0:
            walker.pause(1)
        if step >= 45 and not missed(walker.tally):
            break
    walker.finish()
    return walker.tally


@pytest.mark.slow
def test_the_walk_meets_all_of_restrictions():
    assert not missed(walk(4))
