"""Attempts that run late, on a trade's last day or before a reorganisation (docs/reference/protocol/settlement.md).

It is Monday at 9:00. The market opens at 8:00, has its settlement time at 14:00 and cuts off at 16:00.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.features.settlement.settling.waking import as_of_pass
from p2pledger.market.holdings.due import DueKind
from p2pledger.market.holdings.pacing import Pass
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import Affirm
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import ALICE, BOB, CSDC, DAVE, RULES, run
from tests.market.features.settlement.queued import opened, settled
from tests.market.features.settlement.schedule import crowd
from tests.market.market_world import BOND, CASH, SHARE, account, founded, with_money
from tests.market.trading import MINUTE_MS, TODAY, affirm, at, calendar, dvp, instruct, leg, lock, matched, state

OPERATOR = account("operator")
LAST_DAY = TODAY + 28
EXPIRY_MS, NEXT_CUT_OFF_MS = at(LAST_DAY, 16, ms=999), at(LAST_DAY + 1, 16, ms=999)
PARTS = AllowPartial(ALICE, True), AllowPartial(BOB, True)
NAMES = "alice", "bob", "operator", "regulator", "issuer", "csdc"

# The last day


def entered(world, seller):
    """Enter today's sale of 10 bonds, which Bob has yet to affirm."""
    world.do(made := instruct(seller, dvp(seller), "bob", calendar="TARGET"), seller)
    return made


def work_off(world, count, step_ms):
    for number in range(1, count + 1):
        world.wait_until(EXPIRY_MS + number * step_ms)


@pytest.mark.parametrize(
    ("step_ms", "expires_ms"),
    [(1, EXPIRY_MS), (8 * MINUTE_MS, NEXT_CUT_OFF_MS)],
    ids=["carried", "over 15 minutes late"],
)
def test_a_last_attempt_in_a_backlog_gains_a_day_only_if_it_is_not_carried(step_ms, expires_ms):
    world = opened(due_per_block=1)
    made = entered(world, "dave")
    crowd(world, EXPIRY_MS - 1, 2)
    world.do(affirm(made, "bob"), "bob", at_ms=EXPIRY_MS)
    work_off(world, 4, step_ms)
    assert (state(world, made.id).settlement, state(world, made.id).expires_ms) == (Settlement.FAILING, expires_ms)


def test_a_backlog_extends_no_locked_trade():
    world = with_money(opened(due_per_block=1), attested=10**9)
    made, quarantine = (
        entered(world, "alice"),
        Quarantine(account("regulator"), CASH, True, bytes(32), LockedTrades.HOLD),
    )
    crowd(world, EXPIRY_MS - 1, 2)
    world.do([affirm(made, "bob"), lock(made.id, "bob"), quarantine], *NAMES, at_ms=EXPIRY_MS)
    work_off(world, 3, 1)
    row = state(world, made.id)
    assert (row.reason, row.expires_ms) == ("SBLO", EXPIRY_MS)


@pytest.mark.parametrize("block_ms", [NEXT_CUT_OFF_MS - 1, NEXT_CUT_OFF_MS])
def test_the_day_that_a_closure_adds_lasts_until_its_cut_off(block_ms):
    """The last day is closed after its attempt. The next one is due at 15:55, and runs five minutes late."""
    world = opened(real_time=False)
    world.do(calendar(settlement=955), "operator")
    made = entered(world, "alice")
    world.do(affirm(made, "bob"), "bob", at_ms=at(LAST_DAY, 9))
    deny(world, "bob", Affirm, until_ms=at(LAST_DAY, 17))
    run(world, at(LAST_DAY, 15, 56))
    world.do(CloseDay(OPERATOR, "TARGET", LAST_DAY, "storm"), "operator")
    run(world, at(LAST_DAY + 1, 15))
    world.wait_until(block_ms)
    assert state(world, made.id).settlement is Settlement.SETTLED


@pytest.mark.parametrize("mode", [NettingMode.GROSS, NettingMode.BOTH], ids=["gross", "netted"])
def test_the_last_block_of_the_last_day_settles_a_trade_without_a_penalty_or_a_further_day(mode):
    world = opened(real_time=False)
    made = entered(world, "dave")
    netting = SetNetting(OPERATOR, "TARGET", mode)
    world.do([netting, RULES, affirm(made, "bob")], *NAMES, at_ms=at(LAST_DAY, 13))
    run(world, EXPIRY_MS - 1)
    world.do(Issue(BOND, DAVE, 10), "issuer", at_ms=EXPIRY_MS)
    assert settled(world, made.id) == [True]
    assert (state(world, made.id).expires_ms, [*world.books.rows(Penalty)]) == (EXPIRY_MS, [])


# Closures and passes


@pytest.mark.parametrize(("is_closed", "status"), [(False, Settlement.PENDING), (True, Settlement.FAILING)])
def test_a_barred_trade_does_not_give_way_in_the_attempt_that_moves_it_from_a_closed_day(is_closed, status):
    """It is agreed after Monday's cut-off, and first tried on Tuesday in a backlog."""
    world = opened(real_time=False, due_per_block=1)
    made = entered(world, "alice")
    world.do(affirm(made, "bob"), "bob", at_ms=at(TODAY, 17))
    if is_closed:
        world.do(CloseDay(OPERATOR, "TARGET", TODAY, "storm"), "operator")
    deny(world, "bob", Affirm)
    crowd(world, at(TODAY + 1, 14, ms=-1), 2)
    while state(world, made.id).due_kind == DueKind.SETTLE:
        world.wait_until(max(at(TODAY + 1, 14), world.now_ms + 1))
    assert state(world, made.id).settlement is status


@pytest.mark.parametrize(
    ("cut_off_ms", "expected_ms"),
    [(at(TODAY + 1, ms=-1), at(TODAY + 1, ms=-1)), (at(TODAY, 23, 59, ms=999), at(TODAY + 1))],
    ids=["its own", "another market's"],
)
def test_a_pass_is_completed_as_of_a_cut_off_only_for_the_trades_of_that_market(cut_off_ms, expected_ms):
    world = founded()
    block = replace(world.place, time_ms=at(TODAY + 1))
    assert as_of_pass(world.books, block, "", Pass(is_urgent=True, cut_off_ms=cut_off_ms)).time_ms == expected_ms


# Reorganisations


def sale_before_split(world, units, *operations):
    sale = matched(world, [leg("alice", "bob", SHARE, units)], calendar="TARGET")
    if operations:
        world.do(operations, *NAMES)
    announce(world, MANDATORY["split"])
    return sale


@pytest.mark.parametrize(
    ("units", "operations"),
    [(1_001, []), (501, [*PARTS, SetHolderRules(CSDC, SHARE, most_share_ppm=250_000)])],
    ids=["short without a consent", "over the buyer's limit"],
)
def test_a_delayed_trade_gets_a_part_before_a_split_only_if_it_is_short_and_allows_parts(units, operations):
    world = opened(real_time=False)
    sale_before_split(world, units, *operations)
    assert (world.wait_until(at(TODAY, 17)).due.cost, world.free("bob", SHARE)) == (1, 0)


def test_a_trade_that_an_outage_carries_past_the_record_date_settles_before_the_split():
    world = opened(real_time=False)
    sale = sale_before_split(world, 10)
    world.wait_until(at(TODAY + 1, 7))
    assert (settled(world, sale), world.free("bob", SHARE)) == ([True], 20)


def test_a_trade_that_was_due_when_the_register_closed_settles_before_the_split():
    world = founded()
    world.do(calendar(opening=0, settlement=0), "operator")
    sale = matched(world, [leg("alice", "bob", SHARE, 10)], calendar="TARGET", settle_day=TODAY + 1)
    announce(world, MANDATORY["split"])
    world.wait_until(at(TODAY + 1, 17))
    assert (settled(world, sale), world.free("bob", SHARE)) == ([True], 20)


def test_a_delayed_trade_before_a_split_does_not_wait_for_a_stopped_one_after_the_cut_off():
    world = opened(real_time=False)
    world.do(calendar("EARLY", settlement=600), "operator")
    stopped = instruct("alice", [leg("alice", "dave", SHARE, 1_000)], "dave", calendar="EARLY")
    world.do([stopped, affirm(stopped, "dave")], "alice", "dave")
    deny(world, "dave", Affirm)
    sale = sale_before_split(world, 10)
    run(world, at(TODAY, 11))
    world.wait_until(at(TODAY, 17))
    assert state(world, sale).settlement is Settlement.SETTLED
