"""How long a request holds its key and its salts, and what its end costs (docs/reference/approval-requests.md)."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.approvals.rules import ApprovalRow, ApprovalUsage
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.approvals import DecideApproval, ExecuteApproved, StepSet
from tests.market.features.approvals.requests import requesting
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out
from tests.market.features.drafts.drafts import stamped
from tests.market.features.settlement.schedule import crowd, scheduled
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, START_MS, account, founded
from tests.market.small_market import key
from tests.market.trading import salt

ALICE, BOB = account("alice"), account("bob")
RENT, FEE = Transfer(ALICE, BOB, CASH, 7), Transfer(ALICE, BOB, CASH, 8)
DEADLINE_MS = START_MS + 2 * DAY_MS
KEY, DRAFT = b"k" * 16, b"d" * 16


def request(*steps, idempotency_key=b"", deadline_ms=DEADLINE_MS, **options):
    first, *rest = requesting(ALICE, steps, deadline_ms, salt(), **options)
    first = replace(first, idempotency_key=idempotency_key)
    return [first, *(replace(each, approval=first.id) for each in rest)]


def execution(requested, number, *step):
    return [ExecuteApproved(requested[0].id, ALICE, number, (key("alice").public_key,)), *step]


def rejection(requested, *numbers):
    return DecideApproval(requested[0].id, ALICE, False, StepSet.of(*numbers).encode())


def row_of(world, requested):
    return world.row(ApprovalRow, ApprovalRow.key(requested[0].id))


def verdict(world, operations, at_ms=None):
    return world.judged(operations, "alice", at_ms=at_ms)[0]


@pytest.mark.parametrize(
    ("is_executed", "rejected", "expected"),
    [
        pytest.param(False, [], "key_reused", id="open"),
        pytest.param(False, [1], "key_reused", id="a step is left"),
        pytest.param(False, [1, 2], "ok", id="rejected"),
        pytest.param(True, [2], "key_reused", id="a step was executed"),
    ],
)
def test_a_request_frees_its_key_only_if_it_ends_with_nothing_executed(is_executed, rejected, expected):
    world, first = founded(), request([RENT], [FEE], idempotency_key=KEY)
    world.do(first, "alice")
    if is_executed:
        world.do(execution(first, 1, RENT), "alice")
    if rejected:
        world.do(rejection(first, *rejected), "alice")
    assert verdict(world, request([RENT, FEE], idempotency_key=KEY)) == expected


@pytest.mark.parametrize(
    ("idempotency_key", "deadline_days", "kept_days"), [(b"", 2, 9), (KEY, 2, 10), (KEY, 4, 11)], ids=str
)
def test_an_executed_request_stays_a_week_after_its_deadline_and_with_a_key_ten_days(
    idempotency_key, deadline_days, kept_days
):
    world = founded()
    made = request([RENT], idempotency_key=idempotency_key, deadline_ms=START_MS + deadline_days * DAY_MS)
    world.do(made, "alice")
    world.do(execution(made, 1, RENT), "alice")
    world.pass_days(kept_days - 0.01)
    assert (row_of(world, made).ending, [*world.books.rows(ApprovalUsage)]) == ("executed", [])
    world.pass_days(0.02)
    assert (list(world.version.scan(Table.DRAFTS)), scheduled(world)) == ([], [])
    assert verdict(world, request([FEE], idempotency_key=idempotency_key, deadline_ms=world.now_ms + DAY_MS)) == "ok"


@pytest.mark.parametrize(
    ("fate", "days", "rule"),
    [
        ("pending", 1, "pending"),
        ("rejected", 0, ""),
        ("rejected", 1, ""),
        ("executed", 0, "executed"),
        ("executed", 8, "executed"),
        ("executed", 10, ""),
        ("pending", 3, ""),
    ],
)
def test_a_unique_step_keeps_its_salt_while_it_is_pending_or_listed_as_executed(fate, days, rule):
    world, first = founded(), request([RENT], unique=[DRAFT])
    world.do(first, "alice")
    if fate != "pending":
        world.do(execution(first, 1, RENT) if fate == "executed" else rejection(first), "alice")
    world.pass_days(days)
    second = request([FEE], unique=[DRAFT], deadline_ms=world.now_ms + DAY_MS)
    title, _, named = world.judged(second, "alice")
    refusal = "bad_approval", f"step 1 is already {rule} in {first[0].id.hex()[:16]}"
    assert (title, named) == (refusal if rule else ("ok", ""))
    world.pass_days(10)
    assert list(world.version.scan(Table.DRAFTS)) == []


def test_deleting_a_rejected_step_leaves_its_salt_to_the_request_that_has_taken_it():
    world, first = founded(), request([RENT], unique=[DRAFT])
    world.do([*first, rejection(first), *request([FEE], unique=[DRAFT])], "alice")
    world.pass_days(1)
    assert verdict(world, request([RENT, FEE], unique=[DRAFT])) == "bad_approval"


@pytest.mark.parametrize(("has_settled", "expected"), [(False, "already_booked"), (True, "ok")])
def test_a_pending_step_is_no_repeat_once_its_draft_has_settled_by_another_route(has_settled, expected):
    world = founded()
    draft = stamped(world, RENT)
    world.do(request(draft), "alice")
    if has_settled:
        world.do(draft, "alice")
    assert verdict(world, request(stamped(world, RENT))) == expected


@pytest.mark.parametrize(("ms", "expected"), [(0, "ok"), (1, "approval_ended")])
@pytest.mark.parametrize("name", ["execution", "rejection"])
def test_a_request_ends_at_its_deadline_even_if_its_task_waits_in_a_backlog(name, ms, expected):
    world, made = founded(due_per_block=1), request([RENT])
    crowd(world, DEADLINE_MS)
    world.do(made, "alice")
    operations = execution(made, 1, RENT) if name == "execution" else rejection(made)
    assert verdict(world, operations, DEADLINE_MS + ms) == expected


@pytest.mark.parametrize(("steps", "cost"), [(3, 1), (4, 2), (8, 3)])
def test_deleting_four_steps_costs_one_more(steps, cost):
    world, made = founded(), request(*([replace(RENT, amount=number + 1)] for number in range(steps)))
    world.do([*made, rejection(made)], "alice")
    assert world.wait_until(world.now_ms + 1).due.cost == cost


@pytest.mark.parametrize(("asset", "expected"), [(SHARE, "register_closed"), (BOND, "ok")])
def test_no_step_names_a_security_while_it_is_converted(asset, expected):
    world = founded(due_per_block=1)
    carry_out(world, announce(world, MANDATORY["split"]), Step.CONVERT_POSITIONS)
    assert verdict(world, request([Transfer(ALICE, BOB, asset, 1)])) == expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        pytest.param({"by": BOB}, "unknown_approval", id="another account"),
        pytest.param({"keys": (key("bob").public_key,)}, "not_approved", id="a key that has not signed"),
    ],
)
def test_a_step_is_executed_by_its_own_account_with_the_keys_that_have_signed(change, expected):
    world, made = founded(), request([RENT])
    world.do(made, "alice")
    first, payment = execution(made, 1, RENT)
    assert world.judged([replace(first, **change), payment], "alice", "bob")[0] == expected


@pytest.mark.parametrize("fate", ["executed", "rejected"])
def test_a_step_is_executed_once_and_only_while_it_is_pending(fate):
    world, made = founded(), request([RENT], [FEE])
    world.do(made, "alice")
    world.do(execution(made, 1, RENT) if fate == "executed" else rejection(made, 1), "alice")
    world.refuse("approval_ended", execution(made, 1, RENT), "alice", rule="the step is not pending")
    world.do(execution(made, 2, FEE), "alice")
    assert world.free("bob", CASH) == 50_008 + 7 * (fate == "executed")
    assert (row_of(world, made).ending, scheduled(world)) == ("executed", [world.now_ms + 1])
