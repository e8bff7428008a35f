"""A share spins off another that only qualified investors may acquire, while it is on repo, pledged or sold.

Nobody has chosen the outturn, so it reaches everybody with a claim on the old units, whatever its holder rules.
``test_holder_rule_exemption_of_outturns.py`` has the exception: a successor that a trade or a forward merely promises.
"""

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.holders import miscounts
from p2pledger.primitives.chain.transactions import Lock, Release, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.market.repos import AgreeRepoTerms, CloseOutRepos, OpenRepo, RepoKind
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.corporate_actions.encumbered import AUDITOR, price
from tests.market.features.corporate_actions.open_contracts import payment
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    Kind,
    announce,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.netting import house
from tests.market.features.obligations.obligations import owed
from tests.market.features.settlement import fails
from tests.market.interplay.delays import DELAYS, delay, funded, run_to
from tests.market.interplay.restricted_outturns import (
    ACTIONS,
    ALICE,
    BOB,
    CSDC,
    DAVE,
    QUALIFIED,
    SALE,
    collateral,
    escrow,
    forward_purchase,
    sale,
    title_transfer,
    venues_trade,
)
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, matched, salt, state

both = pytest.mark.parametrize("has_rule", [False, True], ids=["control", "holder rule"])


def spin_off(world, has_rule):
    if has_rule:
        world.do(SetHolderRules(account("csdc"), NEW_SHARE, required=("qualified",)), "csdc")
    reorganise(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 1, 10)))
    world.do([price(1, "1.8"), price(1, "2", NEW_SHARE)], "auditor")


def on_repo(kind):
    """Alice borrows 200.00 from Bob for three days, against 100 shares."""
    world = with_outturns(founded())
    agreement = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(SHARE, NO_RATE),), (AUDITOR,), 30)
    repo = OpenRepo(ALICE, BOB, salt(), kind, SHARE, 100, CASH, end_day=TODAY + 3)
    world.do([price(0, "2"), agreement, repo], "alice", "bob", "auditor")
    world.pass_days(0.1)
    return world


@both
def test_a_repo_seller_that_has_the_money_is_not_in_default(has_rule) -> None:
    world = on_repo(RepoKind.TITLE_TRANSFER)
    spin_off(world, has_rule)
    world.pass_days(6)
    assert world.judged(CloseOutRepos(BOB, ALICE, CASH), "bob")[0] != "ok", "Bob closed Alice out as a defaulter"
    assert world.free("alice", SHARE) == 1_000


@pytest.mark.slow
@both
def test_a_lender_can_still_enforce_its_pledge(has_rule) -> None:
    world = on_repo(RepoKind.PLEDGED_REPO)
    world.do(Transfer(ALICE, account("dave"), CASH, world.free("alice", CASH)), "alice")
    spin_off(world, has_rule)
    world.pass_days(6)
    world.do(CloseOutRepos(BOB, ALICE, CASH), "bob")
    assert world.free("bob", SHARE) == 100


@both
def test_a_matched_trade_still_delivers_the_shares_that_were_bought(has_rule) -> None:
    world = with_outturns(fails.market())
    fails.sold(world, 100, 500_000, TODAY + 2)
    spin_off(world, has_rule)
    world.pass_days(6)
    assert world.free("bob", SHARE) == 100


# Each story gives Bob a claim on 100 shares, and after the reorganisation lets it run out.


def debt(world):
    world.do(Lock(ALICE, SHARE, 1_000, DAVE), "alice")
    owed(world, (ALICE, BOB, 100), asset=SHARE)
    yield
    locked = {each: world.holding("alice", each).locked for each in (SHARE, NEW_SHARE)}
    world.do([Release(ALICE, each, units, DAVE) for each, units in locked.items() if units], "dave")


def market(mode=NettingMode.BOTH):
    world = with_outturns(house.house(mode, alice={SHARE: 1_000, CASH: 50_000}, bob={CASH: 50_000}))
    world.do([price(0, "2"), QUALIFIED], "auditor", "csdc")
    return world


def check_delivered(world, story, action):
    (terms, shares), steps = ACTIONS[action], story(world)
    next(steps)
    reorganise(world, terms)
    world.rules_version = 6
    next(steps, None)
    world.pass_days(3)
    assert (world.free("bob", SHARE), world.free("bob", NEW_SHARE)) == (shares, 100)
    assert check_invariants(world.version) == miscounts(world.books) == []
    world.refuse("ineligible", Transfer(ALICE, BOB, NEW_SHARE, 1), "alice")


@pytest.mark.slow
@pytest.mark.parametrize("action", ACTIONS)
@pytest.mark.parametrize("story", [title_transfer, collateral, escrow, debt])
def test_every_claim_delivers_its_outturn(story, action) -> None:
    check_delivered(market(), story, action)


@pytest.mark.quick_cases("forward_purchase")
@pytest.mark.parametrize("story", [sale, venues_trade, forward_purchase])
def test_a_promise_delivers_the_outturn_that_comes_with_its_units(story) -> None:
    check_delivered(market(), story, "spin_off")


@pytest.mark.parametrize("mode", [NettingMode.GROSS, NettingMode.CASH], ids=lambda mode: mode.name)
def test_a_venues_trade_delivers_its_outturn_in_every_mode(mode) -> None:
    check_delivered(market(mode), venues_trade, "spin_off")


@pytest.mark.quick_cases("forward_purchase")
@pytest.mark.parametrize("story", [sale, title_transfer, forward_purchase, escrow])
def test_an_outturn_of_version_5_is_delivered_under_version_6(story) -> None:
    world = with_outturns(founded(rules_version=5))
    world.do([price(0, "2"), QUALIFIED], "auditor", "csdc")
    check_delivered(world, story, "spin_off")


def test_a_buyer_that_could_not_hold_the_old_security_gets_no_outturn() -> None:
    world = market()
    trade = matched(world, SALE, settle_day=TODAY + 2)
    opening = OpenEscrow(ALICE, salt(), SHARE, 100, BOB, after_ms=1, expires_ms=at(TODAY + 9))
    world.do([opening, SetHolderRules(CSDC, SHARE, required=("qualified",))], "alice", "csdc")
    reorganise(world, ACTIONS["merger"][0])
    world.pass_days(3)
    assert state(world, trade).rule == "holder rule of US0378331005@CSDC: qualified"
    world.refuse("ineligible", FulfilEscrow(opening.id), "bob", rule=state(world, trade).rule)


@pytest.mark.quick_cases("merger")
@pytest.mark.parametrize("action", ACTIONS)
def test_a_creditor_that_could_not_be_paid_in_the_old_security_meets_the_outturns_rules(action) -> None:
    world = market()
    world.do(SetHolderRules(CSDC, SHARE, required=("qualified",)), "csdc")
    owed(world, (ALICE, BOB, 100), asset=SHARE)
    reorganise(world, ACTIONS[action][0])
    world.pass_days(1)
    assert (world.free("bob", SHARE), world.free("bob", NEW_SHARE)) == (0, 0)
    world.do(SetHolderRules(CSDC, NEW_SHARE), "csdc")
    world.pass_days(1)
    assert (world.free("bob", SHARE), world.free("bob", NEW_SHARE)) == (0, 100)


@pytest.mark.quick_cases("stop")
@pytest.mark.parametrize("how", DELAYS)
def test_a_barred_creditor_earns_the_dividend_that_has_waited_for_the_merger_of_its_debt(how) -> None:
    world = market()
    world.do(SetHolderRules(CSDC, SHARE, required=("qualified",)), "csdc")
    owed(world, (ALICE, BOB, 100), asset=SHARE)
    before = world.free("bob", CASH)
    announce(world, ACTIONS["merger"][0])
    funded(world, NEW_SHARE, TODAY + 1)
    delay(world, how, at(TODAY, 20), at(TODAY + 3, 9))
    run_to(world, at(TODAY + 6))
    assert (world.free("bob", NEW_SHARE), world.free("bob", CASH) - before) == (0, 500)


def test_a_split_does_not_take_a_trade_over_a_permissions_amount() -> None:
    world = market()
    limit = SetPermission(
        CSDC, "large trades", Effect.DENY, RoleNumber.ANYBODY, b"", (Instruct.code,), "", b"CSDC", 150
    )
    world.do(limit, "csdc")
    matched(world, SALE, settle_day=TODAY + 2)
    reorganise(world, MANDATORY["split"])
    world.pass_days(3)
    assert world.free("bob", SHARE) == 200


def test_creditors_share_the_outturns_of_a_defaulters_cover() -> None:
    world = market()
    house.join(world, "alice", cap=2_000, cover={SHARE: 700})
    house.join(world, "bob", cap=10_000, cover={CASH: 10_000})
    world.do(house.traded(SALE, settle_day=TODAY + 3), "sse")
    reorganise(world, ACTIONS["merger"][0])
    world.do([price(1, "1", NEW_SHARE), DeclareDefault(ALICE, house.NET)], "auditor", "sse")
    world.pass_days(0.1)
    assert world.free("bob", NEW_SHARE) == 70


@pytest.mark.parametrize("story", [sale, title_transfer])
def test_rights_are_passed_on_whatever_their_holder_rules(story) -> None:
    world = market()
    next(story(world))
    payment(world, ActionKind.RIGHTS, NEW_SHARE)
    world.pass_days(3)
    assert (world.free("bob", SHARE), world.free("bob", NEW_SHARE)) == (100, 300)
