"""The rows of late trades and corporate actions that retention keeps (docs/reference/protocol/retention.md).

Finished records stay for two business days, and the duplicate window has ten days.
"""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.corporate_actions import ActionOf, ActionRow
from p2pledger.market.conditions.exemptions import PastExemption
from p2pledger.market.features.corporate_actions.reorganisation_rows import Reorganisation
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.trade.parts import Allocator, PartialConsent
from p2pledger.primitives.market.actions import ActionKind, WithdrawAction
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, part_id
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.corporate_actions.servicing import AT_PAR, announced, fund, market
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, RULES, mandate, price, sold
from tests.market.features.settlement.sides import correction, purchase, sale
from tests.market.market_world import BOND, SHARE
from tests.market.trading import TODAY, at, calendar, instruct, leg, matched, state

LATER = TODAY + 300


@pytest.fixture
def world():
    return market(retention_days=2, duplicate_window_days=10)


def count(world, kind):
    return len([*world.books.rows(kind)])


def skip_to(world, *days):
    """Make no block until noon of each of these days, and then catch up."""
    for day in days:
        world.wait_until(at(TODAY + day, 12))
        world.pass_days(0)


def cancel(world, trade):
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")


@pytest.mark.parametrize(
    ("scope", "is_cancelled", "kept"),
    [("trade", False, 1), ("trade", True, 0), ("security", True, 1), ("all", True, 1)],
)
def test_only_a_consent_for_one_trade_leaves_with_that_trade(scope, is_cancelled, kept, world):
    trade = matched(world, settle_day=LATER)
    world.do(AllowPartial(ALICE, True, *{"trade": (trade, BOND), "security": (b"", BOND), "all": ()}[scope]), "alice")
    if is_cancelled:
        cancel(world, trade)
    skip_to(world, 1)
    assert count(world, PartialConsent) == kept


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_an_allocations_record_of_its_block_account_stays_while_it_is_open(is_cancelled, world):
    trade = matched(world, settle_day=LATER)
    world.do(AllocateBlock(trade, BOB, BOND, (Allocation(CAROL, 10),), (ALICE,)), "alice", "bob", "carol")
    if is_cancelled:
        cancel(world, part_id(trade, 1))
    skip_to(world, 1)
    assert (state(world, part_id(trade, 1)).is_open, count(world, Allocator)) == (not is_cancelled, 1 - is_cancelled)


@pytest.mark.parametrize(
    ("limit", "is_cancelled", "kept"), [(5_000, True, 0), (4_999, True, 1), (5_000, False, 1)], ids=str
)
def test_a_penalty_stays_until_it_is_paid_and_its_trade_has_ended(limit, is_cancelled, kept, world):
    """The market loses the following days, so there is one penalty."""
    world.do([calendar(), RULES, price("50"), mandate(ALICE, limit)], "operator", "sse", "alice")
    trade = sold(world)
    world.pass_days(0.75)
    world.do(mandate(ALICE, 0), "alice")
    if is_cancelled:
        cancel(world, trade)
    for day in 1, 7:
        world.wait_until(at(TODAY + day, 18))
        world.pass_days(0)
    assert count(world, Penalty) == kept


def test_an_ended_exemption_leaves_after_the_assessments_that_need_it(world):
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, catches_later=True)
    world.do([calendar(), RULES, price("50")], "operator", "sse")
    trade = sold(world)
    world.pass_days(0.625)
    world.do([freeze, release(freeze)], "regulator", "court")
    cancel(world, trade)
    assert count(world, PastExemption) == 1
    skip_to(world, 2, 7)
    assert count(world, PastExemption) == 0


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        pytest.param(sale(price=701, settle_day=LATER), "ok", id="the price"),
        pytest.param(replace(sale(settle_day=LATER), counterparty=b""), "ok", id="no counterparty is named"),
        pytest.param(replace(sale(settle_day=LATER), counterparty=CAROL), "before_window", id="the counterparty"),
        pytest.param(sale(reference="T", settle_day=LATER), "before_window", id="the common reference"),
        pytest.param(sale(trade_day=TODAY + 1, settle_day=LATER), "before_window", id="the trade date"),
        pytest.param(sale(asset=SHARE, settle_day=LATER), "before_window", id="the security"),
    ],
)
def test_a_side_from_before_the_window_is_corrected_only_as_the_same_trade(changed, expected, world):
    world.do(sale(settle_day=LATER), "alice")
    skip_to(world, 14)
    assert world.judged(correction(changed), "alice")[0] == expected


@pytest.mark.parametrize(
    ("waiting", "own", "expected"),
    [
        pytest.param({}, {}, "ok", id="it matches"),
        pytest.param({}, {"price": 701}, "before_window", id="it does not match"),
        pytest.param({"reference": "T"}, {"reference": "T"}, "ok", id="both give the reference"),
        pytest.param({"reference": "T"}, {}, "ok", id="only the waiting side gives it"),
        pytest.param({}, {"reference": "T"}, "before_window", id="only the late side gives it"),
        pytest.param({}, {"trade_day": TODAY + 3}, "before_window", id="the day before the window"),
        pytest.param({}, {"trade_day": TODAY + 4}, "ok", id="the first day of the window"),
    ],
)
def test_a_trade_date_before_the_window_needs_a_waiting_counterpart(waiting, own, expected, world):
    world.do(sale(settle_day=LATER, **waiting), "alice")
    skip_to(world, 14)
    assert world.judged(purchase(settle_day=LATER, **own), "bob")[0] == expected


# Corporate actions


def test_an_ended_reorganisation_retires_with_its_period(world):
    reorganise(world, MANDATORY["split"])
    skip_to(world, 2)
    assert [count(world, kind) for kind in (ActionRow, ActionOf, Reorganisation)] == [1, 1, 1]
    skip_to(world, 3)
    assert [count(world, kind) for kind in (ActionRow, ActionOf, Reorganisation)] == [0, 0, 0]


@pytest.mark.parametrize(
    ("terms", "is_withdrawn", "kept"),
    [({}, False, 0), ({}, True, 0), (AT_PAR, False, 1), (AT_PAR, True, 0)],
    ids=["paid interest", "withdrawn interest", "a redemption", "a withdrawn redemption"],
)
def test_an_action_retires_once_it_is_not_recent_unless_it_has_redeemed_its_bond(terms, is_withdrawn, kept, world):
    fund(world, action := announced(world, **terms))
    if is_withdrawn:
        world.do(WithdrawAction(action.id), "issuer", "csdc")
    skip_to(world, 2, 40)
    assert count(world, ActionRow) == 1
    skip_to(world, 100, 101)
    assert count(world, ActionRow) == kept


@pytest.mark.parametrize(
    ("legs", "terms", "kept"),
    [
        pytest.param([BOND], {}, 1, id="dated on its record date"),
        pytest.param([BOND], {"trade_day": TODAY + 1}, 0, id="dated after it"),
        pytest.param([SHARE], {}, 0, id="another security"),
        pytest.param([SHARE], {"leg_count": 2}, 1, id="legs are missing"),
        pytest.param([SHARE] * 256, {}, 0, id="256 legs"),
        pytest.param([SHARE] * 257, {}, 1, id="257 legs"),
    ],
)
def test_an_open_instruction_keeps_the_dividends_that_it_may_claim(legs, terms, kept, world):
    fund(world, announced(world, kind=ActionKind.DIVIDEND))
    skip_to(world, 2, 9)
    world.do(instruct("alice", [leg("alice", "bob", each, 1) for each in legs], settle_day=LATER, **terms), "alice")
    skip_to(world, 40, 95, 96)
    assert count(world, ActionRow) == kept
