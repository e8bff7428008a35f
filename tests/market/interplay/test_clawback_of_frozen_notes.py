"""Regulators freeze a party, and then claw back a small part of one of its notes. The rest must stay frozen."""

import pytest

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.features.confidential import notes
from tests.market.market_world import BOND, account

DAVE, CAROL, REGULATORS = account("dave"), account("carol"), ("regulator", "court")
FREEZES = {
    "party": {"power": Power.FREEZE, "party": DAVE},
    "partial": {"power": Power.PARTIAL_FREEZE, "party": DAVE, "asset": BOND, "quantity": 40},
}


@pytest.mark.parametrize("freeze", FREEZES)
def test_the_rest_of_a_note_stays_under_the_freeze_of_its_owner(freeze):
    world = notes.pooled()
    world.do(notes.transfer(world, BOND, 70, ("dave", 40), ("alice", 30)), "csdc", "note of alice")
    world.do(by_authority(**FREEZES[freeze]), *REGULATORS)
    note, contents = notes.note_of(world, BOND, 40)
    world.refuse("order_stops", notes.withdrawal(BOND, note, contents), "dave")  # The freeze covers the note.

    world.judged(notes.seizure(world.books, BOND, note, account("bob"), spared=39), *REGULATORS)  # It may be refused.
    world.judged(Transfer(DAVE, CAROL, BOND, 39), "dave")
    assert world.free("carol", BOND) == 0, "the frozen party has given away 39 of its 40 frozen bonds"
