"""The deliberate draws reach what they are for, whatever the walk before them did."""

import pytest

from tests.market.walk.rare import GOALS, pursue
from tests.market.walk.tally import Tally

RARE_OPERATIONS = (
    "agree_margin", "decree", "exercise_contract", "fund_action", "port_account", "port_holding", "release_collateral",
    "release_payment", "reopen_day", "replace_node_key", "set_validators", "unstake", "withdraw_action",
)  # fmt: skip


@pytest.mark.slow
def test_each_rare_operation_task_and_reason_is_reached():
    missed = []
    for goal in (*GOALS, *(f"operation {name}" for name in RARE_OPERATIONS)):
        tally = Tally()
        assert goal in tally.missing()
        pursue(goal, tally, is_fast=True)
        missed += [goal] * (goal in tally.missing())
    assert missed == []
