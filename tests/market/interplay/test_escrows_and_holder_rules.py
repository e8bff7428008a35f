"""The check of an escrow's beneficiary counts the holders as they will be after the delivery."""

from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.instruments import SetHolderRules
from tests.market.features.escrow.escrows import ALICE, CAROL
from tests.market.market_world import BOND, DAY_MS, START_MS, account, founded


def test_the_whole_holding_can_go_to_a_newcomer_at_the_limit_of_holders():
    world = founded()
    world.do(SetHolderRules(account("csdc"), BOND, most_holders=2), "csdc")
    escrow = OpenEscrow(ALICE, bytes(16), BOND, 1_000, CAROL, after_ms=1, expires_ms=START_MS + DAY_MS)
    world.do(escrow, "alice")
    world.do(FulfilEscrow(escrow.id, ()), "alice")
    assert world.free("carol", BOND) == 1_000
