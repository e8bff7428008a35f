"""A register that is closed for a held record date reopens, and an order that waits for it takes what it names."""

from itertools import count

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from tests.market.authority import by_authority
from tests.market.features.corporate_actions import bonds
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    Kind,
    announce,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.orders.stops import REGULATORS
from tests.market.interplay.delays import DELAYS, Faults, delay, funded, retry_all, run_to
from tests.market.interplay.linked_events import CONVERSION, COUPONS
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at

ALICE, BOB, DAVE, ISSUER = map(account, ("alice", "bob", "dave", "issuer"))


def seize(world, **terms):
    order = by_authority(power=Power.FORCED_TRANSFER, asset=SHARE, target=DAVE, **terms)
    world.do(order, *REGULATORS)


@pytest.mark.parametrize("how", DELAYS)
def test_the_register_of_rights_reopens_when_a_call_withdraws_their_distribution(how):
    world = with_outturns(founded())
    funded(world, BOND, TODAY, ActionKind.REDEMPTION, amount=100, funding=200_000)
    rights = funded(world, BOND, TODAY + 1, ActionKind.RIGHTS, amount=1, money=NEW_SHARE, funding=2_000)
    dividend = funded(world, NEW_SHARE, TODAY + 3)
    delay(world, how, at(TODAY, 20), at(TODAY + 4, 9))
    run_to(world, at(TODAY + 8))
    assert require_action(world.books, rights.id).status is ActionStatus.WITHDRAWN
    assert require_action(world.books, dividend.id).status is ActionStatus.PAID
    world.do(Transfer(ISSUER, BOB, NEW_SHARE, 1), "issuer")


@pytest.mark.quick_cases("account")
@pytest.mark.parametrize("scope", [{"account": ALICE}, {"party": ALICE}], ids=["account", "party"])
def test_a_deferred_seizure_leaves_outturns_that_were_bought_meanwhile(monkeypatch, scope):
    world = with_outturns(founded())
    faults = Faults(monkeypatch, world)
    faults.park(announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 2))), Step.CHECK)
    run_to(world, at(TODAY + 1, 0, 10))
    seize(world, **scope)
    faults.steps.update(dict.fromkeys(faults.steps, Step.SETTLE_ELECTIONS))
    retry_all(world)
    world.do(Transfer(ISSUER, ALICE, NEW_SHARE, 7), "issuer")
    faults.repair()
    assert (world.free("dave", NEW_SHARE), world.free("alice", NEW_SHARE)) == (2_000, 7)


@pytest.mark.quick_cases("5000-1000-50000")
@pytest.mark.parametrize(("quantity", "shares", "cash"), [(400, 800, 0), (600, 1_000, 10_000), (5_000, 1_000, 50_000)])
def test_a_seizure_takes_only_as_many_elected_units_as_it_lacks(monkeypatch, quantity, shares, cash):
    """Of Alice's 1,000 shares, 500 get 2 new shares each, and 500 are elected for 1.00 each."""
    world = with_outturns(founded())
    faults, before = Faults(monkeypatch, world), world.holding("dave", CASH).total
    merger = announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 2), outturn(CASH, 1, option=2), default=1))
    world.do(Elect(ALICE, merger.id, SHARE, 500, 2), "alice")
    faults.park(merger, Step.PREPARE)
    run_to(world, at(TODAY + 1, 0, 10))
    seize(world, account=ALICE, quantity=quantity)
    faults.repair()
    assert (world.free("dave", NEW_SHARE), world.holding("dave", CASH).total - before) == (shares, cash)


@pytest.mark.parametrize(
    ("action", "step", "taken", "left"), [("reverse_split", Step.PREPARE, 14, 86), ("spin_off", Step.FOLLOW, 100, 600)]
)
def test_a_deferred_seizure_that_lacks_one_outturn_takes_no_more_of_another(monkeypatch, action, step, taken, left):
    """It wants 100 of Alice's 700 shares. These have no fraction, and their spin-off was paid before the order."""
    world = with_outturns(founded())
    world.do(Transfer(ALICE, BOB, SHARE, 300), "alice")
    faults = Faults(monkeypatch, world)
    faults.park(announce(world, MANDATORY[action]), step)
    run_to(world, at(TODAY + 1, 0, 10))
    seize(world, account=ALICE, quantity=100)
    faults.repair()
    assert (world.free("dave", SHARE), world.free("alice", SHARE)) == (taken, left)


@pytest.mark.parametrize("catches_later", [False, True])
def test_a_deferred_seizure_counts_each_elected_unit_once_at_its_own_price(monkeypatch, catches_later):
    """It takes 500 shares that get a new share and 0.50 each, and 100 that are elected for 2.00 each."""
    world = with_outturns(founded())
    faults, before = Faults(monkeypatch, world), world.holding("dave", CASH).total
    outturns = outturn(NEW_SHARE, 1), outturn(CASH, "0.5"), outturn(CASH, 2, option=2)
    merger = announce(world, terms_of(Kind.MERGER, *outturns, default=1))
    world.do(Elect(ALICE, merger.id, SHARE, 500, 2), "alice")
    faults.park(merger, Step.FUND)
    run_to(world, at(TODAY + 1, 0, 10))
    seize(world, account=ALICE, quantity=600, catches_later=catches_later)
    faults.repair()
    world.do(Transfer(ISSUER, ALICE, NEW_SHARE, 7), "issuer")
    assert (world.free("dave", NEW_SHARE), world.holding("dave", CASH).total - before) == (500, 25_000 + 20_000)


@pytest.mark.parametrize(("quantity", "shares", "cash"), [(700, 700, 0), (800, 750, 5_000)])
def test_a_deferred_seizure_counts_the_units_that_a_tender_returns(monkeypatch, quantity, shares, cash):
    """Alice tenders 500 of her 1,000 shares for 1.00 each, and 250 are accepted."""
    world = with_outturns(founded())
    faults, before = Faults(monkeypatch, world), world.holding("dave", CASH).total
    tender = announce(world, terms_of(Kind.TENDER, outturn(CASH, 1), units=250))
    world.do(Elect(ALICE, tender.id, SHARE, 500), "alice")
    faults.park(tender, Step.FUND)
    run_to(world, at(TODAY + 1, 0, 10))
    seize(world, account=ALICE, quantity=quantity)
    faults.repair()
    assert (world.free("dave", SHARE), world.holding("dave", CASH).total - before) == (shares, cash)


@pytest.mark.quick_cases("0-True-outage")
@pytest.mark.parametrize("how", DELAYS)
@pytest.mark.parametrize("is_held", [False, True])
@pytest.mark.parametrize("first_byte", [0, 255])
def test_a_called_bond_earns_the_coupons_up_to_the_record_date_of_the_call(how, is_held, first_byte):
    """Coupons of 1.00 have their record dates on days 1, 2 and 3, and a call that is never funded on day 2.

    The call's identifier decides which of two timers with the same time comes first.
    """
    world = with_outturns(founded())
    before = world.free("bob", CASH)
    world.do(bonds.bond(**COUPONS, dayCountConvention="A360"), "issuer", "csdc")
    salts = (each.to_bytes(16) for each in count())
    calls = (AnnounceAction(ISSUER, x, ActionKind.REDEMPTION, BOND, 1, CASH, 1, TODAY + 2, TODAY + 3) for x in salts)
    world.do(next(each for each in calls if each.id[0] == first_byte), "issuer", "csdc")
    if is_held:
        announce(world, CONVERSION, days=1)
    delay(world, how, at(TODAY, 20), at(TODAY + 5, 9))
    run_to(world, at(TODAY + 8))
    assert world.free("bob", CASH) - before == 200
