"""The states that make a plain transaction bear a surcharge (docs/reference/protocol/governance.md)."""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.market.features.settlement.settling.rules import SettleRule
from p2pledger.primitives.chain.work import LEG_WORK
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.orders import Power
from tests.market.authority import by_authority
from tests.market.execution.surcharged_paths import is_surcharged
from tests.market.features.corporate_actions.open_trades import run_to
from tests.market.features.corporate_actions.servicing import announced
from tests.market.features.exchange import venue
from tests.market.features.programs.assembly import deploy
from tests.market.features.settlement.further_accounts import register
from tests.market.features.settlement.sides import BOB, purchase, sale, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, marked, matched, settle, state

pytestmark = pytest.mark.skipif(not core.compiled, reason="the reference core runs more in Python")


def order_over_all_holders(world, asset):
    world.do(by_authority(power=Power.FREEZE, asset=asset, catches_later=True), "regulator", "court")


@pytest.mark.parametrize("is_program", [False, True])
def test_an_entry_whose_counterparty_is_a_program(is_program, monkeypatch):
    world = founded()
    made = replace(instruct("alice", dvp()), counterparty=deploy(world, "STOP") if is_program else BOB)
    assert is_surcharged(monkeypatch, world, made, "alice") == is_program


@pytest.mark.parametrize(("closed", "expected"), [(1, True), (2, False)], ids=["its date", "another day"])
def test_a_match_whose_settlement_date_has_been_closed(closed, expected, monkeypatch):
    world, made = founded(), instruct("alice", dvp(), "bob", calendar="TARGET", settle_day=TODAY + 1)
    world.do([calendar(), made, CloseDay(account("operator"), "TARGET", TODAY + closed, "storm")], "operator", "alice")
    assert is_surcharged(monkeypatch, world, affirm(made, "bob"), "bob") == expected


@pytest.mark.parametrize(("asset", "expected"), [(BOND, True), (SHARE, False)], ids=["bought", "another"])
def test_a_fill_whose_buyer_is_under_an_order(asset, expected, monkeypatch):
    world = venue.listed()
    freeze = by_authority(power=Power.FREEZE, account=account("carol"), asset=asset, catches_later=True)
    world.do([venue.ask("alice", 1, 100), freeze], "alice", "regulator", "court")
    assert is_surcharged(monkeypatch, world, venue.bid("carol", 1, 100), "carol") == expected


@pytest.mark.parametrize(("name", "reason"), [("alice", "ok"), ("bob", "not_a_participant")])
def test_a_cancellation_of_a_trading_order_by_a_third_party(name, reason, monkeypatch):
    world = venue.listed()
    world.do(order := venue.ask("alice", 1, 100), "alice")
    assert is_surcharged(monkeypatch, world, venue.cancel(order, name), name, reason) == (name == "bob")


@pytest.mark.parametrize(
    ("legs", "is_simple", "charged"), [(4, True, 0), (5, True, 5), (16, True, 16), (17, True, 0), (5, False, 0)]
)
def test_a_simple_settlement_pays_for_5_to_16_legs(legs, is_simple, charged):
    """More legs are charged to the block's budget for tasks."""
    trade = matched(world := founded(), [leg("alice", "bob", BOND, 1)] * legs)
    block = world.place
    block.effort.begin(10**9, is_simple=is_simple)
    SettleRule().execute(world.books, settle(trade, "bob"), block)
    assert [block.effort.has_room(10**9 - charged * LEG_WORK + more) for more in (0, 1)] == [True, False]


@pytest.mark.parametrize("has_charge", [False, True])
def test_a_settlement_with_added_charges(has_charge, monkeypatch):
    world, report, side = with_venue(), venue_trade(settle_day=TODAY), purchase(reference="T", settle_day=TODAY)
    if has_charge:
        side = marked(replace(side, legs=(*side.legs, leg("bob", "court", CASH, 5)), leg_count=3), 2)
    world.do([report, side, sale(reference="T", settle_day=TODAY)], "sse", "alice", "bob")
    assert len(state(world, report.id).added_charges) == has_charge
    assert is_surcharged(monkeypatch, world, settle(report.id, "sse"), "sse") == has_charge


@pytest.mark.parametrize(("asset", "expected"), [(BOND, True), (SHARE, False)], ids=["its security", "another"])
def test_a_settlement_under_an_order_over_all_holders(asset, expected, monkeypatch):
    trade = matched(world := founded())
    order_over_all_holders(world, asset)
    reason = "order_stops" if expected else "ok"
    assert is_surcharged(monkeypatch, world, settle(trade, "bob"), "bob", reason) == expected


@pytest.mark.parametrize(("asset", "expected"), [(BOND, True), (CASH, True), (SHARE, False)], ids=["sold", "paid", "-"])
def test_a_cancelled_trading_order_under_an_order_over_all_holders(asset, expected, monkeypatch):
    world = venue.listed()
    world.do(order := venue.ask("alice", 1, 100), "alice")
    order_over_all_holders(world, asset)
    assert is_surcharged(monkeypatch, world, venue.cancel(order), "alice") == expected


@pytest.mark.parametrize(("settle_day", "expected"), [(TODAY + 1, True), (TODAY + 2, False)])
def test_an_imported_trade_that_was_due_by_the_record_date_of_interest(settle_day, expected, monkeypatch):
    world, made = founded(), instruct("alice", dvp(), "bob", trade_day=TODAY + 1, settle_day=settle_day)
    announced(world, record_day=TODAY + 1, payment_day=TODAY + 4)
    run_to(world, at(TODAY + 2, 9))
    world.do(made, "alice")
    assert is_surcharged(monkeypatch, world, [affirm(made, "bob"), settle(made.id, "bob")], "bob") == expected


@pytest.mark.parametrize(("is_pending", "own", "expected"), [(False, "S", False), (True, "S", True), (True, "", False)])
def test_an_affirmation_of_a_side_while_another_firms_trades_get_new_keys(is_pending, own, expected, monkeypatch):
    """A backlog of one block keeps the new keys waiting."""
    world = with_venue(due_per_block=1)
    desk = world.open("carol", "desk")
    made = replace(sale(), own_reference=own)
    world.do([made, *(replace(sale(each), by=desk) for each in "ABC")], "alice", "desk")
    register(world, "desk", desk, "carol")
    if not is_pending:
        world.pass_days(0.001)
    assert is_surcharged(monkeypatch, world, affirm(made, "bob"), "bob") == expected
