"""A reorganisation finds its steps in a request of any length (docs/reference/approval-requests.md)."""

import pytest

from p2pledger.market.features.approvals.rules import ApprovalRow
from p2pledger.primitives.chain.transactions import Lock
from p2pledger.primitives.market.approvals import StepSet
from tests.market.features.approvals.requests import requesting
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.market_world import BOND, DAY_MS, SHARE, START_MS, account, founded

ALICE, BOB = account("alice"), account("bob")


@pytest.mark.parametrize("others", [31, 32])
def test_a_split_voids_the_step_after_a_whole_page_of_steps_in_other_assets(others):
    """A block with a budget of 1 reads 32 steps."""
    world = founded(due_per_block=1)
    steps = [*([Lock(ALICE, BOND, units + 1, BOB)] for units in range(others)), [Lock(ALICE, SHARE, 1, BOB)]]
    request, *_ = operations = requesting(ALICE, steps, START_MS + 2 * DAY_MS)
    world.do(operations, "alice")
    reorganise(world, MANDATORY["split"])
    assert world.row(ApprovalRow, ApprovalRow.key(request.id)).pending_steps == StepSet.of(*range(1, others + 1))
