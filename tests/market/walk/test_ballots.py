"""A short walk that dwells on holders' votes."""

import pytest

from p2pledger.primitives.chain.transactions import Lock, Transfer
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.market.ballots import BALLOT_OPERATIONS, AppointProxy, CastBallot
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.links import Cross
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.market.parties import Allocate
from tests.market.market_world import DAY_MS
from tests.market.walk.room import SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker

_MOVING = (Transfer, Lock, Allocate, Cross, OpenEscrow, PlaceOffer, Instruct, AnnounceAction)


@pytest.mark.slow
def test_the_walk_recounts_votes():
    walker = Walker.on("pos", SeededDice.of(3), Tally())
    for step in range(1, 91):
        walker.fill((_MOVING, BALLOT_OPERATIONS, (CastBallot, CastBallot, AppointProxy))[step % 3])
        if step % 15 == 0:
            walker.send([], walker.stage.now_ms + DAY_MS)
    walker.pause(70)
    walker.finish()
    counts = walker.tally.others
    assert counts["votes that were recounted"]
    assert counts["ballots of a holder"]
