"""A default that waits for a price or for a register (docs/market/netting.md#a-missing-price).

The market's cycles close at 10:00 and 14:00, and it cuts off at 16:00. It is 9:00 on a Monday.
"""

import pytest

from p2pledger.market.features.netting import closing, defaults
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.settlement.rows import NEVER
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.market.netting import CloseCycle, DeclareDefault, PostCover
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.netting import NettingMarket
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, with_outturns
from tests.market.features.netting.house import NET, cleared, house, join, losses, publish, read, run, traded
from tests.market.features.settlement import fails
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.trading import HOUR_MS, MINUTE_MS, TODAY, affirm, at, calendar, dvp, instruct, leg, marked, state

ALICE, AUDITOR, BOB, DEALER = map(account, ("alice", "auditor", "bob", "dealer"))
CUT_OFF_MS = at(TODAY, 16, ms=999)


def members(**parameters):
    """Bob has 3.00 of cover, there is no central counterparty, and nothing has a price."""
    world = house(bob={CASH: 300}, **parameters)
    join(world, "alice", "carol")
    join(world, "bob", cover={CASH: 300})
    return world


def bought(world, asset, price=1_200, buyer="bob", days=2):
    """Alice sells ten units, for settlement some days from now."""
    legs = [leg("alice", buyer, asset, 10), leg(buyer, "alice", CASH, price)]
    world.do(made := traded(legs, settle_day=TODAY + days), "sse")
    return made.id


def buy_directly(world, price):
    """Bob buys ten bonds from the central counterparty, for settlement in two days."""
    made = instruct("bob", dvp("dealer", "bob", 10, price), "dealer", calendar=NET, settle_day=TODAY + 2)
    world.do([made, affirm(made, "dealer")], "bob", "dealer")


def declare_default(world, at_ms=None):
    world.do(DeclareDefault(BOB, NET), "sse", "dealer", at_ms=at_ms)
    run(world, 0)
    return default_of(world).declared.time_ms


def default_of(world):
    [(_, row)] = world.books.rows(DefaultRow)
    return row


@pytest.mark.parametrize(("since_ms", "wait_ms"), [(HOUR_MS - 1, MINUTE_MS), (HOUR_MS, HOUR_MS)])
def test_a_default_looks_for_its_price_each_minute_for_an_hour_and_then_hourly(since_ms, wait_ms):
    world = members()
    bought(world, BOND)
    world.wait_until(declare_default(world) + since_ms)
    assert scheduled(world, DueKind.DEFAULT) == [world.now_ms + wait_ms]


@pytest.mark.parametrize(("scan_ms", "is_open"), [(CUT_OFF_MS, True), (CUT_OFF_MS + 1, False)])
def test_a_scan_leaves_an_unpriced_trade_open_until_the_last_cut_off_of_the_wait(monkeypatch, scan_ms, is_open):
    monkeypatch.setattr(defaults, "EXPIRY_BUSINESS_DAYS", 0)
    world = members()
    sale = bought(world, BOND)
    declare_default(world, scan_ms - 1)
    assert (world.now_ms, state(world, sale).is_open) == (scan_ms, is_open)


@pytest.mark.parametrize(("check_ms", "is_scanned"), [(CUT_OFF_MS, False), (CUT_OFF_MS + 1, True)])
def test_the_queue_is_scanned_again_only_after_the_last_cut_off_of_the_wait(monkeypatch, check_ms, is_scanned):
    monkeypatch.setattr(defaults, "EXPIRY_BUSINESS_DAYS", 0)
    world = members()
    bought(world, BOND)
    declare_default(world, check_ms - MINUTE_MS - 1)
    world.wait_until(check_ms)
    default = default_of(world)
    assert (default.scanned_ms == check_ms, default.unpriced) == (is_scanned, is_scanned)


def test_a_scan_over_several_blocks_goes_on_past_a_trade_that_still_lacks_its_price():
    world = members(due_per_block=1)
    trades = bought(world, SHARE), bought(world, BOND, days=3)
    declared_ms = declare_default(world)
    publish(world, BOND, "1")
    fails.run(world, declared_ms + MINUTE_MS + 1_000)
    assert ([state(world, each).is_open for each in trades], default_of(world).awaited) == ([True, False], (SHARE,))


def test_a_default_awaits_no_price_for_a_leg_between_other_members():
    world = members()
    world.do(marked(traded([*dvp(), leg("alice", "carol", SHARE, 1)])), "sse")
    declare_default(world)
    assert default_of(world).awaited == (BOND,)


@pytest.mark.parametrize(("price", "exposure"), [(1_200, 200), (1_000, 0), (800, 0)])
def test_a_loss_counts_in_the_exposure_while_the_default_waits_for_another_trade(price, exposure):
    world = cleared()
    buy_directly(world, price)
    bought(world, SHARE)
    declare_default(world)
    owes = {member.account: member.owes for member in read(world, NettingMarket, "netting", NET).members}
    assert (default_of(world).awaited, owes[BOB]) == ((SHARE,), exposure)


def test_a_direct_trade_with_the_central_counterparty_is_closed_out_before_it_is_due():
    world = cleared()
    buy_directly(world, 1_200)
    declare_default(world)
    assert losses(world, "bob") == {DEALER: (200, 200, 0)}


@pytest.mark.parametrize(
    ("buyer", "limit", "has_ended"),
    [
        pytest.param("bob", 9, False, id="its own trade"),
        pytest.param("carol", 9, True, id="another member's"),
        pytest.param("carol", 2, False, id="too many to search"),
    ],
)
def test_a_default_waits_only_for_postponed_trades_that_may_be_its_own(monkeypatch, buyer, limit, has_ended):
    """An outage keeps the register of some rights closed all Tuesday. A trade of another market waits for it too."""
    monkeypatch.setattr(closing, "_MAX_POSTPONED", limit)
    world = with_outturns(members(alice={SHARE: 10}))
    bought(world, SHARE, buyer=buyer, days=1)
    foreign = instruct("alice", [leg("alice", "bob", SHARE, 1)], "bob", settle_day=TODAY + 1, calendar="EARLY")
    world.do([calendar("EARLY", settlement=9 * 60), foreign, affirm(foreign, "bob")], "operator", "alice", "bob")
    announce(world, MANDATORY["lapse_of_rights"])
    fails.run(world, at(TODAY, 23))
    run(world, at(TODAY + 1, 10))
    declare_default(world)
    assert (default_of(world).ended != NEVER) == has_ended


def test_a_default_scans_the_queue_at_once_although_a_closing_cycle_has_found_a_price_missing():
    world = members()
    publish(world, BOND, "1")
    trades = bought(world, SHARE, days=0), bought(world, BOND)
    world.do([DeclareDefault(BOB, NET), CloseCycle(NET, 1)], "sse")
    run(world, 0)
    assert [state(world, each).is_open for each in trades] == [True, False]


@pytest.mark.parametrize(("price", "pledged"), [(1_300, 0), (1_301, 5)])
def test_cover_without_a_price_stays_pledged_while_a_claim_is_unpaid(price, pledged):
    world = members()
    world.do([Issue(SHARE, BOB, 5), PostCover(BOB, NET, SHARE, 5)], "issuer", "bob")
    publish(world, BOND, "1")
    bought(world, BOND, price)
    declare_default(world)
    assert (world.free("alice", CASH), world.holding("bob", SHARE).locked) == (300, pledged)


def test_a_price_from_the_block_of_the_declaration_counts_without_its_later_correction():
    world = members(due_per_block=1)
    bought(world, SHARE)
    bought(world, BOND, days=3)
    prices = [PublishValue(AUDITOR, asset_text(asset), TODAY, "1") for asset in (SHARE, BOND)]
    world.do([*prices, DeclareDefault(BOB, NET)], "auditor", "sse")
    world.do(CorrectValue(AUDITOR, asset_text(BOND), TODAY, "1.2", "typo"), "auditor")
    run(world, 0)
    assert losses(world, "bob") == {ALICE: (400, 300, 100)}


def test_a_trade_that_has_waited_takes_the_declarations_prices_where_it_can_and_else_any_later_ones():
    """Bob owes 22.00 for ten bonds and ten shares. Tuesday's prices are published on Wednesday."""
    world = members()
    publish(world, BOND, "1")
    world.do(traded([*dvp(price=2_200), leg("alice", "bob", SHARE, 10)], settle_day=TODAY + 3), "sse")
    declare_default(world)
    world.wait_until(at(TODAY + 2, 9))
    publish(world, BOND, "0.5", TODAY + 1)
    publish(world, SHARE, "1", TODAY + 1)
    fails.run(world, at(TODAY + 2, 10, 1))
    assert losses(world, "bob") == {ALICE: (200, 200, 0)}
