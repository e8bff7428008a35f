"""The limits of approval requests: cases at, just before and just after each (docs/reference/approval-requests.md)."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.approvals import rules
from p2pledger.market.features.approvals.rules import ApprovalRow, ApprovalStep
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.approvals import DecideApproval, ExecuteApproved, StepSet
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.drafts import encode_operations
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.trading import SetBook, Side
from p2pledger.primitives.names import asset_text
from tests.market.features.approvals.requests import requesting
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, reorganise
from tests.market.features.drafts.drafts import posting
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, START_MS, account, founded
from tests.market.small_market import key
from tests.market.trading import TODAY, instruct, leg, offer, salt

ALICE, BOB = account("alice"), account("bob")
PAY = Transfer(ALICE, BOB, CASH, 500)
NOW_MS = START_MS + 60_000
DEADLINE_MS = START_MS + 3 * DAY_MS


def payments(count):
    return [[replace(PAY, amount=number + 1)] for number in range(count)]


def posted(world, steps, *, missing=0, **options):
    """Post a request without its last ``missing`` steps, and return its identifier."""
    operations = requesting(ALICE, steps, DEADLINE_MS, salt(), **options)
    world.do(operations[: len(operations) - missing], "alice")
    return operations[0].id


def verdict(world, operations, at_ms=None):
    return world.judged(operations, "alice", at_ms=at_ms)[0]


def row(world, request):
    return world.row(ApprovalRow, ApprovalRow.key(request))


def bitmap(*numbers):
    return StepSet(sum(1 << number - 1 for number in numbers)).encode()


def execution(request, number, step):
    return [ExecuteApproved(request, ALICE, number, (key("alice").public_key,)), *step]


@pytest.mark.parametrize(
    ("ahead_ms", "expected"), [(-1, "bad_draft"), (0, "ok"), (30 * DAY_MS, "ok"), (30 * DAY_MS + 1, "bad_draft")]
)
@pytest.mark.parametrize("subject", ["request", "draft in a step"])
def test_a_deadline_is_within_30_days(subject, ahead_ms, expected):
    world, deadline_ms = founded(), NOW_MS + ahead_ms
    if subject == "request":
        operations = requesting(ALICE, [[PAY]], deadline_ms)
    else:
        operations = requesting(ALICE, [[replace(posting(world, PAY), expires_ms=deadline_ms)]], DEADLINE_MS)
    assert verdict(world, operations, NOW_MS) == expected


def test_a_draft_in_a_step_is_checked_at_once():
    world = founded()
    malformed = replace(posting(world, PAY), operations=(b"\xc1",))
    assert verdict(world, requesting(ALICE, [[malformed]], DEADLINE_MS)) == "bad_draft"


def test_an_account_of_no_party_requests_nothing_for_free():
    world = founded()
    stranger = world.open("alice", "stranger")
    world.refuse("unknown_party", requesting(stranger, [[PAY]], DEADLINE_MS), "alice", "stranger")


@pytest.mark.parametrize(("size", "expected"), [(15, "bad_approval"), (16, "ok")])
def test_the_size_of_an_idempotency_key(size, expected):
    request, _ = requesting(ALICE, [[PAY]], DEADLINE_MS)
    assert verdict(founded(), replace(request, idempotency_key=b"k" * size)) == expected


@pytest.mark.parametrize(("steps", "announced"), [(1, 2), (2, 1)])
def test_the_chain_of_steps_ends_exactly_at_their_announced_number(steps, announced):
    request, first, *_ = requesting(ALICE, payments(steps), DEADLINE_MS)
    request = replace(request, step_count=announced)
    assert verdict(founded(), [request, replace(first, approval=request.id)]) == "bad_approval"


@pytest.mark.parametrize(("spare", "expected"), [(-1, "bad_approval"), (0, "ok")])
def test_a_partys_queue_counts_each_request_and_step(spare, expected, monkeypatch):
    """A request counts 4,096 bytes, and a step 256 more than its operations."""
    size = 4_096 + 256 + len(*encode_operations([PAY]))
    monkeypatch.setattr(rules, "MAX_QUEUE_BYTES", 2 * size + spare)
    world = founded()
    posted(world, [[PAY]])
    assert verdict(world, requesting(ALICE, [[PAY]], DEADLINE_MS, separate=True)) == expected


@pytest.mark.parametrize(
    ("missing", "approve", "steps", "reason", "expected", "pending"),
    [
        (0, True, (1, 2), "", "ok", (1, 2)),
        (0, True, (1,), "", "bad_approval", (1, 2)),
        (0, True, (1, 2, 3), "", "bad_approval", (1, 2)),
        (0, True, (1, 2), "fine", "bad_approval", (1, 2)),
        (0, False, (1,), "wrong", "ok", (2,)),
        (0, False, (), "wrong", "ok", ()),
        (0, False, (2, 3), "", "bad_approval", (1, 2)),
        (1, True, (1,), "", "bad_approval", (1,)),
        (1, False, (1,), "", "bad_approval", (1,)),
        (1, False, (), "", "ok", ()),
        (2, True, (), "", "bad_approval", ()),
    ],
)
def test_a_decision_names_pending_steps_of_a_complete_request(missing, approve, steps, reason, expected, pending):
    world = founded()
    request = posted(world, payments(2), missing=missing)
    assert verdict(world, DecideApproval(request, ALICE, approve, bitmap(*steps), reason)) == expected
    assert row(world, request).pending == bitmap(*pending)


@pytest.mark.parametrize(
    ("missing", "number", "expected"),
    [(0, 1, "ok"), (0, 2, "bad_approval"), (0, 3, "bad_approval"), (1, 1, "not_approved")],
)
def test_only_its_own_step_of_a_complete_request_is_executed(missing, number, expected):
    world, steps = founded(), payments(2)
    assert verdict(world, execution(posted(world, steps, missing=missing), number, steps[0])) == expected


def test_an_execution_comes_first_in_its_transaction():
    world = founded()
    first, payment = execution(posted(world, [[PAY]]), 1, [PAY])
    assert verdict(world, [payment, first]) == "bad_approval"


def test_an_unknown_request_is_refused():
    assert verdict(founded(), DecideApproval(bytes(32), ALICE, False)) == "unknown_approval"


@pytest.mark.parametrize(("missing", "expected"), [(0, "identifier_used"), (1, "ok")])
def test_only_an_incomplete_request_frees_its_salt_when_it_is_rejected(missing, expected):
    world = founded()
    request, *steps = requesting(ALICE, payments(2), DEADLINE_MS)
    world.do([request, *steps[: 2 - missing], DecideApproval(request.id, ALICE, False)], "alice")
    assert verdict(world, request) == "identifier_used"
    assert verdict(world, replace(request, note="another")) == expected


def test_the_end_of_an_incomplete_request_leaves_its_salt_to_the_next():
    world = founded()
    first, _ = requesting(ALICE, [[PAY]], DEADLINE_MS)
    second, step = requesting(ALICE, [[PAY]], START_MS + 20 * DAY_MS)
    world.do([first, DecideApproval(first.id, ALICE, False), second, step], "alice")
    world.pass_days(11)
    assert row(world, first.id) is None
    assert verdict(world, replace(second, note="third")) == "identifier_used"


@pytest.mark.parametrize(("ms", "ending"), [(0, ""), (1, "expired")])
def test_a_request_expires_a_millisecond_after_its_deadline(ms, ending):
    world = founded()
    request = posted(world, [[PAY]])
    world.wait_until(DEADLINE_MS + ms)
    assert row(world, request).ending == ending


@pytest.mark.parametrize(("ms", "is_kept"), [(-1, True), (0, False)])
def test_an_ended_request_is_kept_for_a_week_after_its_deadline(ms, is_kept):
    world = founded()
    world.do(DecideApproval(request := posted(world, [[PAY]]), ALICE, False), "alice")
    world.pass_days(1)
    world.wait_until(DEADLINE_MS + 7 * DAY_MS + ms)
    assert (row(world, request) is not None, bool(world.version.scan(Table.DRAFTS))) == (is_kept, is_kept)


@pytest.mark.parametrize(("count", "left"), [(64, 0), (65, 1)])
def test_the_steps_of_an_ended_request_are_deleted_64_at_a_time(count, left):
    world = founded()
    world.do(DecideApproval(posted(world, payments(count)), ALICE, False), "alice")
    world.block()
    assert len([*world.books.rows(ApprovalStep)]) == left


@pytest.mark.parametrize(("others", "expected"), [(15, "ok"), (16, "already_booked")])
def test_sixteen_requests_with_an_equal_step_may_hide_a_pending_one(others, expected):
    world, operations = founded(), []
    for _ in range(others):
        request, step = requesting(ALICE, [[PAY]], DEADLINE_MS, salt())
        operations += request, step, DecideApproval(request.id, ALICE, False)
    assert verdict(world, [*operations, *requesting(ALICE, [[PAY]], DEADLINE_MS, salt())]) == expected


@pytest.mark.parametrize(
    ("operation", "is_void"),
    [
        (Transfer(ALICE, BOB, SHARE, 1), True),
        (Transfer(ALICE, BOB, BOND, 1), False),
        (instruct("alice", [leg("alice", "bob", SHARE, 1)], "bob"), True),
        (instruct("alice", [leg("alice", "bob", BOND, 1)], "bob"), False),
        (offer(gives=SHARE), True),
        (offer(gives=BOND), False),
        (PublishValue(ALICE, asset_text(SHARE), TODAY, "1"), True),
        (PublishValue(ALICE, asset_text(BOND), TODAY, "1"), False),
    ],
)
def test_a_split_rejects_exactly_the_steps_that_name_its_security(operation, is_void):
    world = founded()
    request = posted(world, [[operation], [PAY]])
    reorganise(world, MANDATORY["split"])
    assert row(world, request).pending == (bitmap(2) if is_void else bitmap(1, 2))


def test_a_split_ends_an_incomplete_request_and_leaves_an_executed_step_alone():
    world, shares = founded(), [Transfer(ALICE, BOB, SHARE, 1)]
    world.do(execution(executed := posted(world, [shares, [PAY]]), 1, shares), "alice")
    incomplete = posted(world, [shares, *payments(2)], missing=1)
    reorganise(world, MANDATORY["split"])
    assert (row(world, incomplete).ending, row(world, executed).reason) == ("rejected", "")


@pytest.mark.parametrize(
    ("registers", "asset", "is_void"),
    [
        ((b"CSDC", b"CCDC"), SHARE, True),
        ((b"CCDC", b"CSDC"), SHARE, True),
        ((b"CSDC", b"CCDC"), BOND, False),
        ((b"CCDC", b"PBOC"), SHARE, False),
    ],
)
def test_a_split_rejects_a_link_of_its_security_in_its_register(registers, asset, is_void):
    world = founded()
    request = posted(world, [[AgreeLink(*registers, asset[:12], 5)], [PAY]])
    reorganise(world, MANDATORY["split"])
    assert row(world, request).pending == (bitmap(2) if is_void else bitmap(1, 2))


@pytest.mark.parametrize(("security", "is_void"), [(SHARE, True), (NEW_SHARE, False), (None, False)])
def test_a_split_rejects_a_trading_order_in_a_book_of_its_security(security, is_void):
    world, book = open_trades.market(), SetBook(account("sse"), "OTHER", security or SHARE, CASH, 10**6, 1)
    if security:
        world.do(book, "sse")
    request = posted(world, [[replace(open_trades.order("alice", Side.SELL, 1, 30), book=book.id)], [PAY]])
    reorganise(world, MANDATORY["split"])
    assert row(world, request).pending == (bitmap(2) if is_void else bitmap(1, 2))
