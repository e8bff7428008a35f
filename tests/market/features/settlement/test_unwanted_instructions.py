"""A member rejects the instructions of strangers, and those that it ignores end by themselves."""

import pytest

from p2pledger.market.features.settlement.legacy import unmatched_review
from p2pledger.market.features.settlement.rows import InstructionRow, IsoReason, Processing, Settlement
from p2pledger.primitives.market.instructions import Cancel, Leg
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.responses.views import Tasks
from p2pledger.primitives.text.dates import DAY_MS
from tests.market.credit_world import ALICE, BOB, CAROL, SSE, sale, two_venues
from tests.market.features.corporate_actions.servicing import told
from tests.market.market_world import CASH, account, founded
from tests.market.trading import TODAY, affirm, dvp, instruct, marked, matched, state


def tasks(world):
    return told(world, Tasks, "tasks", BOB).lines


def unwanted(count=1, days=26_000, **terms):
    return [instruct("dave", dvp("dave", "bob", 1 + n), "bob", settle_day=TODAY + days, **terms) for n in range(count)]


@pytest.mark.slow
@pytest.mark.parametrize("days", [2, 26_000], ids=["T+2", "in 71 years"])
@pytest.mark.parametrize("rejects", [True, False])
def test_unmatched_instructions_end_and_leave_the_state(days, rejects):
    world, sent = founded(retention_days=2), unwanted(200, days)
    world.witnessed = world.checked = False
    for page in sent[:100], sent[100:]:
        world.do(page, "dave")
        if rejects:
            world.do([Cancel(each.id, BOB) for each in page], "bob")
    assert bool(tasks(world)) != rejects
    world.pass_days(400)
    assert len(tasks(world)) == 0
    assert not any(world.books.rows(InstructionRow))


def test_a_distant_instruction_waits_90_days_and_stays_once_matched():
    world, (ignored, agreed), (incomplete,) = founded(), unwanted(2, 200), unwanted(leg_count=3)
    world.block(*(world.signed(each, "dave") for each in (ignored, agreed, incomplete)))
    last_ms = world.now_ms + 90 * DAY_MS - 1
    assert {line.deadline_ms for line in tasks(world)} == {last_ms}
    world.do(affirm(agreed, "bob"), "bob", at_ms=last_ms)
    world.wait_until(last_ms + 1)
    assert [state(world, each.id).reason for each in (ignored, agreed, incomplete)] == ["CANS", "FUTU", "LATE"]


def test_older_instructions_get_90_days_from_the_upgrade_page_by_page(monkeypatch):
    monkeypatch.setattr(unmatched_review, "PAGE_TASKS", 4)
    world, (rejected, *sent) = founded(rules_version=6), unwanted(10)
    world.do([rejected, *sent], "dave")
    forward = matched(world, settle_day=TODAY + 300)
    world.refuse("not_a_participant", Cancel(rejected.id, BOB), "bob")
    world.pass_days(100)
    world.rules_version = 7
    assert [world.outcome(()).due.cost for _ in range(4)] == [4, 5, 4, 0]
    world.do(Cancel(rejected.id, BOB), "bob")
    world.pass_days(89)
    assert all(state(world, each.id).is_open for each in sent)
    world.pass_days(2)
    assert {state(world, each.id).reason for each in sent} == {IsoReason.CANS}
    world.pass_days(120)
    assert state(world, forward).settlement is Settlement.SETTLED


def test_only_who_has_not_authorised_a_venue_rejects_its_trade():
    world, trade = two_venues(), sale(settle_day=TODAY + 2)
    world.do(trade, "sse")
    world.do(Cancel(trade.id, BOB), "bob")
    assert state(world, trade.id).is_open
    world.do(Cancel(trade.id, ALICE), "alice")
    rejected = state(world, trade.id)
    assert (rejected.processing, rejected.rule) == (Processing.CANCELLED, "rejected by a participant")
    world.do(Cancel(trade.id, SSE), "sse")
    world.refuse("not_a_participant", Cancel(trade.id, CAROL), "carol")
    world.refuse("instruction_closed", affirm(trade, "alice"), "alice")
    assert state(world, trade.id) == rejected


def test_a_third_party_rejects_a_matched_trade_but_a_side_cannot_by_another_account():
    world = founded()
    second = world.open("bob", "second")
    world.do(
        RegisterAccount(second, BOB, account("csdc"), Tier.INVESTOR, AccountKind.SEGREGATED), "bob", "second", "csdc"
    )
    legs = [*dvp(), Leg(second, ALICE, CASH, 1), Leg(CAROL, ALICE, CASH, 1)]
    made = marked(instruct("alice", legs, "bob", settle_day=TODAY + 2))
    world.do([made, affirm(made, "bob")], "alice", "bob")
    trade = made.id
    world.refuse("not_a_participant", Cancel(trade, second), "bob", "second")
    world.do(Cancel(trade, CAROL), "carol")
    assert not state(world, trade).is_open


@pytest.mark.parametrize("rules_version", [6, 7])
def test_a_venues_distant_trade_waits_90_days_for_its_affirmations(rules_version):
    world = two_venues()
    world.rules_version = rules_version
    ignored, agreed = (sale(quantity, settle_day=TODAY + 200) for quantity in (1, 2))
    world.block(*(world.signed(each, "sse") for each in (ignored, agreed)))
    last_ms = world.now_ms + 90 * DAY_MS - 1
    world.do(affirm(agreed, "alice"), "alice", at_ms=last_ms)
    assert state(world, ignored.id).is_open
    world.wait_until(last_ms + 1)
    assert [state(world, each.id).is_open for each in (ignored, agreed)] == [rules_version == 6, True]
