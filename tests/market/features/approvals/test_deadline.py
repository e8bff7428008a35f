"""A request's deadline holds even while its expiry task waits in a backlog."""

import pytest

from p2pledger.market.features.approvals.rules import ApprovalRow
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.approvals import ExecuteApproved
from tests.market.features.approvals.requests import requesting
from tests.market.market_world import CASH, HOUR_MS, account, founded
from tests.market.small_market import key
from tests.market.trading import offer

ALICE = account("alice")
PAY = Transfer(ALICE, account("bob"), CASH, 500)


@pytest.mark.parametrize(
    ("late_ms", "result", "paid"), [(0, ("ok", 0, ""), 500), (1, ("approval_ended", 0, "expired"), 0)]
)
def test_a_step_is_executed_only_until_the_deadline(late_ms, result, paid):
    world = founded(due_per_block=2)
    deadline_ms = world.now_ms + HOUR_MS
    request, *steps = requesting(ALICE, [[PAY], [PAY]], deadline_ms)
    backlog = [offer(expires_ms=deadline_ms - 1_000) for _ in range(10)]
    world.do([request, *steps, *backlog], "alice")
    execution = ExecuteApproved(request.id, ALICE, 1, (key("alice").public_key,))
    assert world.judged([execution, PAY], "alice", at_ms=deadline_ms + late_ms) == result
    assert world.row(ApprovalRow, ApprovalRow.key(request.id)).ending == "", "the expiry task must still wait"
    assert world.free("bob", CASH) == 50_000 + paid
