"""The work after a request has ended, and the steps that it no longer blocks (docs/reference/approval-requests.md)."""

import pytest

from p2pledger.market.features.approvals import rules
from p2pledger.primitives.chain.transactions import Lock, Transfer
from p2pledger.primitives.market.approvals import DecideApproval, ExecuteApproved
from p2pledger.primitives.market.drafts import encode_operations
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from tests.market.features.approvals.requests import requesting
from tests.market.features.corporate_actions.reorganising import outturn, reorganise, terms_of
from tests.market.market_world import BOND, BOND_ACROSS, CASH, DAY_MS, SHARE, START_MS, account, founded
from tests.market.small_market import key
from tests.market.trading import instruct, leg, salt

ALICE, BOB = account("alice"), account("bob")
RENT = Transfer(ALICE, BOB, CASH, 7)
DEADLINE_MS = START_MS + 2 * DAY_MS


def request(*steps, **options):
    return requesting(ALICE, steps, DEADLINE_MS, salt(), **options)


def test_only_the_deletion_of_steps_costs_their_hashing(monkeypatch):
    monkeypatch.setattr(rules, "_HASHED_BYTES_PER_UNIT", len(encode_operations([RENT])[0]))
    world = founded()
    world.do(request([RENT]), "alice")
    assert [world.wait_until(DEADLINE_MS + ms).due.cost for ms in (1, 2)] == [1, 1 + 1]


@pytest.mark.parametrize(("count", "cost"), [(3, 1), (4, 2)])
def test_freeing_four_salts_of_executed_steps_costs_1(count, cost):
    world, steps = founded(), [Transfer(ALICE, BOB, CASH, 1 + number) for number in range(count)]
    world.do(made := request(*([each] for each in steps), unique=[salt() for _ in steps]), "alice")
    for number, step in enumerate(steps, 1):
        world.do([ExecuteApproved(made[0].id, ALICE, number, (key("alice").public_key,)), step], "alice")
    world.pass_days(8)
    assert [each.due.cost for each in world.pass_days(2)] == [cost, 1]


@pytest.mark.parametrize(("is_rejected", "expected"), [(False, "already_booked"), (True, "ok")])
def test_the_repeated_steps_of_a_request_block_an_equal_step_only_while_it_is_open(is_rejected, expected):
    world = founded()
    world.do(first := request([RENT], [RENT]), "alice")
    rejection = [DecideApproval(first[0].id, ALICE, False, b"")] if is_rejected else []
    assert world.judged([*rejection, *request([RENT])], "alice")[0] == expected


@pytest.mark.parametrize(("asset", "ending"), [(BOND, "rejected"), (BOND_ACROSS, "")])
def test_a_split_voids_no_step_that_names_its_instrument_and_its_register_only_apart(asset, ending):
    """The lock has the step listed under every asset."""
    world = founded()
    swap = instruct("alice", [leg("alice", "bob", asset, 1), leg("bob", "alice", SHARE, 1)], "bob")
    world.do(made := request([swap, Lock(ALICE, CASH, 1, BOB)]), "alice")
    reorganise(world, terms_of(ReorganisationKind.SPLIT, outturn(BOND, 2), asset=BOND))
    assert world.row(rules.ApprovalRow, rules.ApprovalRow.key(made[0].id)).ending == ending
