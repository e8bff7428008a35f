"""Every corporate action against an open offering, a funded campaign and an open sale, each of 305 units."""

from copy import copy
from dataclasses import replace
from functools import cache

import pytest

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.offerings import LeaveCampaign, Milestone, Verdict, VoteInCampaign
from p2pledger.primitives.market.restrictions import AcceptSale, OfferSale
from tests.market.features.corporate_actions.actions import ACTIONS, SAME, announced, terms_of, units, until
from tests.market.features.corporate_actions.encumbered import ASSETS, UNITS, balances
from tests.market.features.corporate_actions.reorganising import MANDATORY, price, with_outturns
from tests.market.features.offerings import raising
from tests.market.features.restrictions import company
from tests.market.features.restrictions.company import BOB, DAVE
from tests.market.market_world import CASH, DAY_MS, SHARE, founded
from tests.market.trading import TODAY, salt

COST, MONEY = 100 * UNITS, 50_000


@cache
def _market():
    world = with_outturns(founded())
    world.checked = world.witnessed = False
    return world


def carried_out(world, action):
    announced(world, action)
    until(world, 3)


def has_ended(world):
    until(world, 9)
    assert not any(world.books.holding(asset, who).locked for asset in ASSETS for who in (BOB, DAVE))
    return not any(world.books.rows(Obligation))


@pytest.mark.quick_cases("merger", "redemption")
@pytest.mark.parametrize("action", ACTIONS)
def test_an_open_offering_is_refunded_unless_its_units_stay_as_they_are(action):
    world = copy(_market())
    made = raising.opened(world, raising.offering(world, UNITS, closes_ms=(TODAY + 5) * DAY_MS), bob=UNITS)
    carried_out(world, action)
    assert has_ended(world)
    status = "cancelled" if action in MANDATORY else "failed" if action == "redemption" else "allotted"
    expected = units(UNITS, cash=MONEY - COST) if status == "allotted" else units(cash=MONEY)
    assert (raising.line(world, made).status, balances(world, BOB)) == (status, expected)
    assert not world.version.count(Table.ENCUMBRANCES)


@pytest.mark.quick_cases("split")
@pytest.mark.parametrize("action", ACTIONS)
def test_the_lead_investor_has_its_outturns_locked_and_returns_the_securities_at_a_stop(action):
    world, (outturn, income) = copy(_market()), ACTIONS[action]
    times = {"withdraw_until_ms": world.now_ms + 60_000, "closes_ms": world.now_ms + 60_000}
    stages = {"upfront_percent": 0, "milestones": (Milestone("launch", 100, (TODAY + 30) * DAY_MS),)}
    made = raising.campaign(world, quantity=UNITS, lead=BOB, lead_quantity=UNITS, **times, **stages)
    raising.advance(world, raising.opened(world, made, bob=UNITS))
    carried_out(world, action)
    locked = units(*(world.books.holding(asset, BOB).locked for asset in ASSETS))
    assert locked == (SAME if action == "redemption" else outturn)
    world.do(VoteInCampaign(BOB, made.id, Verdict.STOP), "bob")
    assert has_ended(world)
    if action in ("merger", "cash_merger", "redemption"):  # Only the investor can accept a set-off of everything.
        world.do(LeaveCampaign(BOB, made.id), "bob")
    assert raising.line(world, made).status == "stopped"
    is_set_off = outturn[CASH] >= COST  # The proceeds cover the repayment, so nothing is exchanged.
    assert balances(world, BOB) == income + units(cash=MONEY - COST * is_set_off) + (outturn if is_set_off else units())


@pytest.mark.parametrize("action", ACTIONS)
def test_an_open_sale_follows_or_is_cancelled_unless_the_restrictions_refuse_the_action(action):
    world, (outturn, income) = copy(_market()), ACTIONS[action]
    world.do([Issue(SHARE, BOB, UNITS), Issue(CASH, DAVE, COST)], "issuer", "icbc")
    company.restricted(world, needs_approval=True, company_days=5, floor_price=1, representatives=(), threshold=0)
    sale = OfferSale(BOB, salt(), DAVE, SHARE, UNITS, price(1), world.now_ms + DAY_MS)
    world.do([sale, AcceptSale(DAVE, sale.id)], "bob", "dave")
    if action in ("split", "reverse_split", "stock_dividend", "spin_off", "dividend", "rights"):
        carried_out(world, action)
    else:
        reason, *_ = world.judged(replace(terms_of(world, action), record_day=TODAY + 1), "issuer", "csdc")
        assert reason in ("transfer_restricted", "below_floor")
        outturn = SAME
    status = company.run_to(world, sale.id)
    assert has_ended(world)
    seller, buyer = balances(world, BOB), balances(world, DAVE)
    if action == "spin_off":
        assert (status, seller, buyer) == ("cancelled", outturn + units(cash=MONEY), units(cash=COST))
    else:
        # The price of the old units that have become whole new ones. The seller has the money for the fraction.
        paid = {"reverse_split": 43 * 700, "stock_dividend": 338 * 90}.get(action, COST)
        assert (status, buyer) == ("completed", income + units(outturn[SHARE], cash=COST - paid))
        assert seller == units(cash=MONEY + paid + outturn[CASH])
