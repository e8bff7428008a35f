"""Approval requests. Alice's account has three clerks, and each transaction has one clerk's signature."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.approvals import rules
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.idempotency import Once
from p2pledger.primitives.chain.transactions import SetPolicy, Transaction, Transfer
from p2pledger.primitives.market.approvals import DecideApproval, ExecuteApproved
from p2pledger.primitives.market.drafts import ExecuteDraft, SignDraft
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.approvals import ApprovalSteps
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.views import Tasks
from tests.market.closing import close
from tests.market.features.approvals.requests import requesting
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.drafts.drafts import posting
from tests.market.market_world import BOND, CASH, DAY_MS, ROLES, SHARE, account, founded
from tests.market.small_market import key

ALICE, BOB = account("alice"), account("bob")
PAY, DELIVER = Transfer(ALICE, BOB, CASH, 500), Transfer(ALICE, BOB, BOND, 10)


def keys(*names):
    return tuple(key(name).public_key for name in names)


def firm(threshold=2, **settings):
    world = founded(**settings)
    world.do(SetPolicy(ALICE, Policy.of(*keys("ann", "ben", "cat"), threshold=threshold, version=2)), "alice")
    return world


def send(world, clerks, *operations):
    return world.block(world.signed(operations, *clerks.split(), payer="alice"))[0].reason.title


def prepare(world, *steps):
    operations = requesting(ALICE, steps, world.now_ms + 3 * DAY_MS, world.height.to_bytes(16))
    assert send(world, "ann", *operations) == "ok"
    return operations[0].id


def approve(world, request, clerk="ben", steps=b"\x01"):
    return send(world, clerk, DecideApproval(request, ALICE, True, steps))


def execute(world, request, *operations, step=1, signed=("ann", "ben"), clerk="ben"):
    return send(world, clerk, ExecuteApproved(request, ALICE, step, keys(*signed)), *operations)


def shown(world, request, reader="ben"):
    return unpack(ApprovalSteps, view(world.version, world.place, *keys(reader), "approval", (request, b"")))


def tasks(world, party):
    return [x.what for x in unpack(Tasks, view(world.version, world.place, b"", "tasks", (party,))).lines]


@pytest.mark.parametrize("clerks", [("ann", "cat"), ("ann", "ben", "cat")])
def test_a_step_runs_once_when_enough_keys_have_signed_days_later(clerks):
    world = firm(len(clerks))
    request = prepare(world, [PAY], [DELIVER])
    world.height += 2 * world.spec.parameters.replay_window
    world.pass_days(2)
    for count, clerk in enumerate(clerks):
        for named in (clerks, clerks[:count] or ("ann", "ann", "ann")):
            assert execute(world, request, PAY, signed=named) == "not_approved"
        assert approve(world, request, clerk, b"\x03") == "ok"
    assert [execute(world, request, PAY, signed=clerks) for _ in range(2)] == ["ok", "approval_ended"]
    assert execute(world, request, DELIVER, step=2, signed=clerks) == "ok"
    assert (world.free("alice", CASH), world.free("bob", BOND)) == (49_500, 1_010)
    assert (shown(world, request).request.status, tasks(world, ALICE)) == ("executed", [])


def test_a_unique_step_is_executed_once_whichever_requests_have_it():
    world, (rent, fee, tax) = firm(), (bytes([number]) * 16 for number in range(3))

    def request(*salts):
        steps, expires_ms = [[PAY]] * len(salts), world.now_ms + DAY_MS
        operations = requesting(ALICE, steps, expires_ms, world.height.to_bytes(16), salts, separate=True)
        return operations[0].id, send(world, "ann", *operations)

    first, _ = request(rent, fee)
    assert [request(*salts)[1] for salts in ((tax, rent), (tax, tax))] == ["bad_approval"] * 2
    approve(world, first, steps=b"\x03")
    assert execute(world, first, PAY) == send(world, "cat", DecideApproval(first, ALICE, False)) == "ok"
    second, outcome = request(fee, tax)
    assert (outcome, request(rent)[1]) == ("ok", "bad_approval")
    world.pass_days(0.5)
    assert request(fee)[1] == "bad_approval", "the end of the first request does not free the second's salt"
    approve(world, second, steps=b"\x03")
    assert execute(world, second, PAY) == "ok"
    world.pass_days(7)
    assert [request(salt)[1] for salt in (rent, fee, tax)] == ["bad_approval", "bad_approval", "ok"]
    assert world.free("alice", CASH) == 49_000
    world.pass_days(9)
    assert not world.version.scan(Table.DRAFTS)


def test_one_key_does_nothing_else():
    world = firm()
    request, other = prepare(world, [PAY]), requesting(ALICE, [[PAY]], world.now_ms + DAY_MS)
    assert approve(world, request, "bob") == "unauthorised"
    world.refuse("unknown_approval", DecideApproval(request, BOB, False), "bob")
    approve(world, request)
    for operations in ([PAY], [*other, PAY], [PAY, *other], [*other, replace(other[0], by=BOB)]):
        assert send(world, "ann", *operations) == "unauthorised"
    for operations in ([], [DELIVER], [PAY, PAY]):
        assert execute(world, request, *operations) == "bad_approval"
    assert execute(world, request, PAY, clerk="bob") == "unauthorised"
    body = Transaction(world.spec.network_id, world.height + 9, bytes(16), ALICE, tuple(other), 100)
    keyed = replace(body, once=Once(bytes(16), bytes(16), bytes(16)))
    assert world.block(keyed.sign([key("ann")]))[0].reason.title == "unauthorised"
    with world.version.branch() as branch:
        books = Books(branch)
        for name in ROLES:
            books.put_native_balance(account(name), 10**6)
        books.post(branch)
        world.keep(branch)
    world.set_parameters(least_fee=1)
    assert world.block(body.sign([key("ann")]))[0].reason.title == "unauthorised", "the firm pays no fee"


def test_only_the_whole_announced_content_can_be_approved():
    world = firm()
    request, first, second = requesting(ALICE, [[PAY], [DELIVER]], world.now_ms + DAY_MS)
    assert send(world, "ann", request, first) == "ok"
    assert (approve(world, request.id), tasks(world, ALICE)) == ("bad_approval", [])
    assert send(world, "ann", replace(second, operations=first.operations)) == "bad_approval"
    assert [send(world, "ann", second) for _ in range(2)] == ["ok", "bad_approval"]
    assert approve(world, request.id) == "bad_approval", "she was not shown the second step"
    assert send(world, "ann", replace(request, note="again")) == "identifier_used"


def test_a_replaced_key_stops_counting():
    world = firm()
    approve(world, request := prepare(world, [PAY]))
    assert send(world, "ben cat", SetPolicy(ALICE, Policy.of(*keys("ben", "cat"), threshold=2, version=3))) == "ok"
    assert (execute(world, request, PAY), shown(world, request).request.status) == ("not_approved", "waiting")
    approve(world, request, "cat")
    assert execute(world, request, PAY, signed=("ben", "cat")) == "ok"


def test_the_counterparty_learns_nothing_before_the_approval():
    world, trade = firm(), (DELIVER, Transfer(BOB, ALICE, CASH, 500))
    step = (post := posting(world, *trade)), SignDraft(post.id, ALICE)
    request = prepare(world, step)
    assert (tasks(world, ALICE), tasks(world, BOB)) == (["approve_request"], [])
    approve(world, request)
    assert (execute(world, request, *step), tasks(world, BOB)) == ("ok", ["sign_draft"])
    world.do([ExecuteDraft(post.id, BOB), *trade], "bob")
    approve(world, request := prepare(world, trade))
    assert execute(world, request, *trade) == "unauthorised", "Bob has not signed"
    close(world)
    assert shown(world, request, "cat").lines
    with pytest.raises(NoView):
        shown(world, request, "bob")


def test_a_split_voids_the_steps_in_its_share():
    world, shares = firm(), Transfer(ALICE, BOB, SHARE, 1)
    approve(world, request := prepare(world, [shares], [PAY], [posting(world, shares)]), steps=b"\x07")
    reorganise(world, MANDATORY["split"])
    assert [step.status for step in shown(world, request).lines] == ["rejected", "pending", "rejected"]
    assert execute(world, request, shares) == "approval_ended"


def test_rejected_and_expired_requests_free_the_queue_and_leave_the_state(monkeypatch):
    monkeypatch.setattr(rules, "MAX_QUEUE_BYTES", 40_000)
    world = firm()
    rejected = prepare(world, *[[PAY]] * 100)
    assert send(world, "ann", *requesting(ALICE, [[PAY]], world.now_ms + DAY_MS)) == "bad_approval"
    assert send(world, "cat", DecideApproval(rejected, ALICE, False)) == "ok"
    world.pass_days(0.01)
    approve(world, expired := prepare(world, [PAY]))
    assert send(world, "ann", *requesting(ALICE, [[DELIVER]] * 2, world.now_ms + DAY_MS)[:2]) == "ok"
    world.pass_days(3.1)
    assert [shown(world, each).request.status for each in (rejected, expired)] == ["rejected", "expired"]
    assert execute(world, expired, PAY) == approve(world, rejected) == "approval_ended"
    world.pass_days(7)
    assert not world.version.scan(Table.DRAFTS)


def test_a_draft_of_rules_version_6_is_answered_after_the_upgrade():
    world, trade = firm(rules_version=6), (DELIVER, Transfer(BOB, ALICE, CASH, 500))
    world.do([post := posting(world, *trade, by="bob"), SignDraft(post.id, BOB)], "bob")
    world.rules_version, step = 7, (ExecuteDraft(post.id, ALICE), *trade)
    approve(world, request := prepare(world, step))
    assert (execute(world, request, *step), world.free("bob", BOND)) == ("ok", 1_010)


@pytest.mark.parametrize(("clerk", "expected"), [("ann", []), ("ben", ["review_request"])])
def test_a_request_that_a_colleague_rejects_is_a_task(clerk, expected):
    world = firm()
    assert send(world, clerk, DecideApproval(prepare(world, [PAY]), ALICE, False)) == "ok"
    assert (tasks(world, ALICE), tasks(world, BOB)) == (expected, [])
    world.wait_until(world.now_ms + 6 * DAY_MS)
    assert tasks(world, ALICE) == []
