"""Option pools and grants: vesting, exercise, cancellation and expiry."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.cap_table import CancelOptions, ExerciseOptions, RecordVesting, SetOptionPool
from p2pledger.primitives.market.vesting import Trigger, VestingCondition
from p2pledger.primitives.responses.views import Tasks
from tests.market.features.cap_table.company import (
    ALICE,
    BOB,
    GRANT,
    ISSUER,
    MILESTONES,
    certificate,
    company,
    held,
    journal,
    table,
    vesting,
    view,
)
from tests.market.market_world import CASH, DAY_MS, OTHER_CASH, SHARE, START_MS

TODAY = START_MS // DAY_MS
PAST_CLIFF = replace(GRANT, start_day=TODAY - 366)
POOL = SetOptionPool(SHARE, "2026 Plan", 500)


def exercise(quantity, **more):
    return ExerciseOptions(SHARE, "EC-1", quantity, **more)


def test_an_exercise_needs_vested_options_and_pays_for_them():
    world = company()
    world.do(GRANT, "issuer")
    world.pass_days(364)
    world.refuse("not_exercisable", exercise(1), "bob")
    world.pass_days(1)
    world.refuse("not_exercisable", exercise(121), "bob")
    world.refuse("unauthorised", exercise(1), "issuer")
    world.refuse("terms_differ", exercise(1, price=1), "bob")
    world.do(exercise(120, price=GRANT.price), "bob")
    assert (held(world, BOB), world.free("bob", SHARE), world.free("issuer", CASH)) == ([120], 120, 3_000)
    assert certificate(world, "CS-3").issued_by == "exercise"
    assert (vesting(world).grant.exercisable, vesting(world, day=TODAY + 396).grant.exercisable) == ("0", "10")


def test_no_share_is_issued_without_its_price_which_rounds_up():
    world = company()
    world.do(replace(PAST_CLIFF, price=10**4), "issuer")
    world.do(Transfer(BOB, ALICE, CASH, 49_999), "bob")
    world.refuse("insufficient_free", exercise(101), "bob")
    world.do(exercise(1), "bob")
    assert (world.free("bob", CASH), held(world, BOB)) == (0, [1])


def test_another_money_needs_the_company():
    world = company()
    world.do([PAST_CLIFF, Issue(OTHER_CASH, BOB, 100)], "issuer", "cmbc")
    world.refuse("unauthorised", exercise(4, money=OTHER_CASH), "bob")
    world.do(exercise(4, money=OTHER_CASH), "bob", "issuer")
    assert world.free("issuer", OTHER_CASH) == 100


def test_the_company_alone_cancels_only_unvested_options_which_return_to_the_pool():
    world = company()
    world.do([POOL, replace(PAST_CLIFF, pool=POOL.name)], "issuer")
    world.refuse("above_authorised", replace(GRANT, grant="EC-2", quantity=21, pool=POOL.name), "issuer")
    world.refuse("above_authorised", replace(POOL, reserved=479), "issuer")
    world.refuse("options_vested", CancelOptions(SHARE, "EC-1", 361), "issuer")
    world.do([CancelOptions(SHARE, "EC-1"), exercise(20)], "issuer", "bob")
    assert (table(world).pools[0].available, table(world).fully_diluted) == ("380", "2500")
    assert [each.total for each in vesting(world).instalments] == ["120"]
    world.refuse("options_vested", CancelOptions(SHARE, "EC-1"), "issuer")
    world.refuse("unauthorised", CancelOptions(SHARE, "EC-1", with_holder=True), "issuer")
    world.do(CancelOptions(SHARE, "EC-1", with_holder=True), "issuer", "bob")
    world.refuse("unknown_grant", exercise(1), "bob")
    world.refuse("identifier_used", GRANT, "issuer")


def test_options_expire_after_their_last_day_and_then_retire():
    world = company(retention_days=1)
    world.do(replace(PAST_CLIFF, expiry_day=TODAY + 1), "issuer")
    [task] = view(world, Tasks, "tasks", BOB).lines
    assert (task.what, task.deadline_ms) == ("exercise_options", (TODAY + 2) * DAY_MS)
    world.do(exercise(1), "bob", at_ms=task.deadline_ms - 1)
    world.block(at_ms=task.deadline_ms)
    assert (vesting(world).grant.cancelled, table(world).classes[0].options) == ("479", "0")
    world.pass_days(3)
    world.refuse("retired", exercise(1), "bob")
    world.refuse("identifier_used", GRANT, "issuer")


def test_events_vest_options_and_never_take_them_back():
    world = company()
    world.do(replace(GRANT, months=0, cliff_months=0, conditions=MILESTONES), "issuer")
    assert vesting(world).awaits == ("start", "abandoned", "launch")
    world.do(RecordVesting(SHARE, "EC-1", "start"), "issuer")
    world.refuse("bad_vesting", RecordVesting(SHARE, "EC-1", "launch"), "issuer")
    world.refuse("bad_vesting", RecordVesting(SHARE, "EC-1", "start", TODAY + 900), "issuer")
    world.pass_days(11)
    world.refuse("bad_vesting", RecordVesting(SHARE, "EC-1", "abandoned", TODAY + 1), "issuer")
    world.refuse("wrong_time", RecordVesting(SHARE, "EC-1", "launch", TODAY + 12), "issuer")
    world.refuse("bad_vesting", RecordVesting(SHARE, "EC-1", accelerated=241), "issuer")
    world.do(RecordVesting(SHARE, "EC-1", accelerated=40), "issuer")
    assert vesting(world).grant.vested == "280"
    world.do(RecordVesting(SHARE, "EC-1", "launch"), "issuer")
    assert vesting(world).grant.vested == "480"
    assert [each.kind for each in journal(world)][-4:] == ["grant", "vesting", "vesting", "vesting"]


@pytest.mark.parametrize(
    ("reason", "changes"),
    [
        ("zero_amount", {"quantity": 0}),
        ("same_account", {"holder": ISSUER}),
        ("unknown_account", {"holder": bytes(32)}),
        ("bad_cap_table_terms", {"money": b""}),
        ("bad_cap_table_terms", {"money": SHARE}),
        ("bad_cap_table_terms", {"pool": "none"}),
        ("wrong_time", {"expiry_day": TODAY - 1}),
        ("wrong_time", {"start_day": 2**31}),
        ("bad_vesting", {"start_day": 2_932_890}),
        ("bad_vesting", {"cliff_months": 49}),
        ("bad_vesting", {"every_months": 5}),
        ("bad_vesting", {"months": 0}),
        ("bad_vesting", {"conditions": MILESTONES}),
        ("bad_vesting", {"months": 0, "cliff_months": 0, "conditions": MILESTONES[:3]}),
        (
            "bad_vesting",
            {"months": 0, "cliff_months": 0, "conditions": (VestingCondition("a", Trigger.DATE, quantity=481, day=1),)},
        ),
    ],
)
def test_bad_grants_are_refused_by_name(reason, changes):
    company().refuse(reason, replace(GRANT, **changes), "issuer")
