"""A program holds shares for an investor, and the company then restricts their transfer.

Restrictions are refused while shares are in an escrow, an earmark or a pool, because they would strand them.
"""

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.restrictions import RestrictTransfers
from tests.market.features.programs.assembly import call, deploy, functions, pay
from tests.market.market_world import CASH, SHARE, account, founded

ALICE = account("alice")


def test_a_program_can_return_the_shares_that_it_held_before_a_restriction():
    world = founded()
    program = deploy(world, functions(give_back=pay(SHARE, ALICE, 100)))
    world.do(Transfer(ALICE, program, SHARE, 100), "alice")
    world.judged(RestrictTransfers(account("issuer"), SHARE, CASH), "issuer", "csdc")  # It may be refused.
    outcome = world.judged(call(program, "give_back"), "alice")
    assert world.free("alice", SHARE) == 1_000, f"the shares are stuck in an account without keys: {outcome}"
