"""Views and refusals tell what will be paid after earlier reorganisations, and why an action waits."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.reorganisations import register_closed
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.reading.access import NoView
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.instructions import Affirm, Leg
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.responses.reorganisations import Outturns, ReorganisationStatus, status_text
from p2pledger.primitives.responses.views import Actions, Income
from tests.market.cash_forecasts import assert_paid_as_foreseen, foreseen
from tests.market.features.ballots.ballots import ask
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, Kind, announce, outturn, terms_of
from tests.market.features.orders.stops import stopped
from tests.market.interplay.delays import funded, run_to
from tests.market.interplay.linked_events import ALICE, BOB, CONVERSION, MERGER, market, trade
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, instruct, salt


def income(world, name):
    return sum(line.amount for line in ask(world, name, Income, "income", account(name)).lines)


def listed(world, asset):
    [line] = ask(world, "alice", Actions, "actions", asset).lines
    return line.status, status_text(line.status, line.next), line.next


@pytest.mark.slow
@pytest.mark.parametrize(("split_days", "units"), [(0, 2_000), (1, 1_000)])
def test_a_dividend_is_forecast_on_the_units_of_its_record_date_in_every_block(split_days, units):
    world = market(due_per_block=2)
    split = announce(world, MANDATORY["split"], days=split_days)
    funded(world, SHARE, TODAY + 1, funding=0)
    while require_reorganisation(world.books, split.id).step < Step.ENDED:
        assert (income(world, "alice"), income(world, "carol")) == (5 * units, 5 * units)
        assert foreseen(world, "issuer", "issuer") == {2: -10 * units}
        world.wait_until(max(next_work_ms(world.version), world.now_ms + 1))
    assert income(world, "alice") == 5 * units


@pytest.mark.quick_cases("4")
@pytest.mark.parametrize("settle_days", [1, 4])
def test_the_ladder_follows_holdings_and_trades_through_a_merger_and_a_split(settle_days):
    world = market()
    trade(world, SHARE, 100, TODAY + settle_days)
    announce(world, MERGER)
    announce(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 3), asset=NEW_SHARE), days=1)
    funded(world, NEW_SHARE, TODAY + 2, amount=1, funding=3_000_000)
    assert (income(world, "alice"), income(world, "issuer")) == (3_000, 0), "treasury shares earn nothing"
    days = assert_paid_as_foreseen(world, 9, "alice", "bob", "issuer")
    assert [sum(days[name].values()) for name in ("alice", "bob")] == [2_700, 300]


@pytest.mark.quick_cases("1-600")
@pytest.mark.parametrize(("conversion_days", "redeemed"), [(0, 600), (1, 600), (4, 1_000)])
def test_elected_bonds_are_not_forecast_to_be_redeemed(conversion_days, redeemed):
    world = market()
    conversion = announce(world, CONVERSION, days=conversion_days)
    funded(world, BOND, TODAY + 1, ActionKind.REDEMPTION, amount=100, funding=200_000)
    world.do(Elect(ALICE, conversion.id, BOND, 400), "alice")
    before, due = world.free("alice", CASH), 100 * redeemed
    assert income(world, "alice") == sum(foreseen(world, "alice").values()) == due
    assert sum(foreseen(world, "issuer").values()) == 100_000 - due
    run_to(world, at(TODAY + 9))
    assert world.free("alice", CASH) - before == due


@pytest.mark.parametrize(
    "paid", [outturn(BOND, 2), outturn(CASH, 3), outturn(NEW_SHARE, 1)], ids=["split", "cash merger", "merger"]
)
def test_a_reorganisation_after_a_redemptions_record_date_is_not_forecast(paid):
    """It lapses. So it changes neither the redemption nor a later dividend on its outturn."""
    world = market()
    later = announce(world, terms_of(Kind.SPLIT if paid.asset == BOND else Kind.MERGER, paid, asset=BOND), days=1)
    funded(world, BOND, TODAY, ActionKind.REDEMPTION, amount=100, funding=200_000, days=3)
    funded(world, NEW_SHARE, TODAY + 2)
    before = world.free("alice", CASH)
    for time_ms in (at(TODAY, 23), at(TODAY + 1, 9)):
        run_to(world, time_ms)
        assert income(world, "alice") == sum(foreseen(world, "alice").values()) == 100_000
        assert not ask(world, "alice", Outturns, "outturns", ALICE, b"").lines
    run_to(world, at(TODAY + 4))
    assert world.free("alice", CASH) - before == 100_000
    assert require_reorganisation(world.books, later.id).lapsed == "the asset has matured"


def test_a_merger_is_forecast_on_the_outturns_of_an_earlier_one():
    world = market()
    announce(world, MERGER)
    announce(world, terms_of(Kind.MERGER, outturn(CASH, "0.03"), asset=NEW_SHARE), days=1)
    lines = ask(world, "alice", Outturns, "outturns", ALICE, b"").lines
    assert [(line.asset, line.units) for line in lines] == [(SHARE, "1000"), (NEW_SHARE, "1000")]
    days = assert_paid_as_foreseen(world, 4, "alice", "issuer")
    assert [sum(days[name].values()) for name in ("alice", "issuer")] == [3_000, -6_000]


def test_converted_bonds_are_not_forecast_to_be_called_too():
    world = market()
    conversion = announce(world, CONVERSION)
    announce(world, terms_of(Kind.MERGER, outturn(CASH, 1), asset=BOND), days=1)
    world.do(Elect(ALICE, conversion.id, BOND, 400), "alice")
    days = assert_paid_as_foreseen(world, 4, "alice", "issuer")
    assert [sum(days[name].values()) for name in ("alice", "issuer")] == [60_000, -160_000]


@pytest.mark.quick_cases("2")
@pytest.mark.parametrize("kind", [ActionKind.INTEREST, ActionKind.REDEMPTION])
def test_a_split_changes_no_forecast_of_a_debt(kind):
    world = market()
    trade(world, BOND, 100, TODAY + 1)
    announce(world, terms_of(Kind.SPLIT, outturn(BOND, 10), asset=BOND))
    funded(world, BOND, TODAY + 2, kind, funding=10_000)
    assert income(world, "alice") == 5_000
    days = assert_paid_as_foreseen(world, 6, "alice", "bob", "issuer")
    assert [sum(days[name].values()) for name in ("alice", "bob")] == [4_500, 5_500]


def test_a_market_claim_is_forecast_on_the_units_after_a_split():
    """Bob buys 100 shares ex dividend, and holds 200 on the record date."""
    world = market()
    dividend = AnnounceAction(account("issuer"), salt(), ActionKind.DIVIDEND, SHARE, 1, CASH, 5, TODAY + 3, TODAY + 4)
    world.do(dividend := replace(dividend, ex_day=TODAY + 1), "issuer", "csdc")
    world.do(FundAction(dividend.id, CASH, 20_000), "issuer")
    world.pass_days(1)
    sale = instruct("alice", [Leg(ALICE, BOB, SHARE, 100)], "bob", trade_day=TODAY + 1, settle_day=TODAY + 1)
    world.do([sale, Affirm(sale.id, BOB, sale.digest)], "alice", "bob")
    world.pass_days(1.1)
    assert world.free("bob", SHARE) == 100
    announce(world, MANDATORY["split"])
    assert (income(world, "alice"), income(world, "bob")) == (10_000, 0)
    assert sum(assert_paid_as_foreseen(world, 6, "alice", "bob")["alice"].values()) == 10_000


def test_actions_that_a_stop_delays_say_what_they_wait_for():
    world = market()
    merger, dividend = announce(world, MERGER), funded(world, NEW_SHARE, TODAY + 1)
    stopped(world, at(TODAY + 3))
    run_to(world, at(TODAY + 2, 9))
    shown = ask(world, "alice", ReorganisationStatus, "reorganisation", merger.id)
    assert (shown.status, status_text(shown.status, shown.next)) == ("converting", "waiting")
    assert shown.next.endswith("it waits for the end of the market-wide stop")
    *statuses, why = listed(world, NEW_SHARE)
    assert statuses == ["announced", "waiting"]
    assert f"it waits for the earlier action {merger.id.hex()[:16]}" in why
    for asset, action in ((SHARE, merger), (NEW_SHARE, dividend)):
        refusal = register_closed(world.books, world.place, asset)
        text = refusal.rule  # This is all that a receipt keeps.
        assert text.endswith(action.id.hex()[:16])
        assert "send again" in str(refusal)
        assert ("being reorganised" in text) == (asset == SHARE)
    with pytest.raises(NoView, match=r"dividend.*asset action list US5949181045@CSDC"):
        ask(world, "alice", ReorganisationStatus, "reorganisation", dividend.id)


def test_version_5_keeps_its_refusal_and_a_lapsed_merger_is_listed_as_lapsed():
    world = founded(rules_version=5)
    announce(world, MANDATORY["cash_merger"])
    stopped(world, at(TODAY + 1, 9))
    run_to(world, at(TODAY + 1, 8))
    assert str(register_closed(world.books, world.place, SHARE)).endswith("US0378331005@CSDC is being reorganised")
    run_to(world, at(TODAY + 3))
    assert listed(world, SHARE)[:2] == ("withdrawn", "lapsed")
