"""An outturn passes its holder rules because nobody has chosen it. Parties must not be able to arrange that."""

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.holders import miscounts
from p2pledger.market.features.repo.rows import require_repo
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import Eligible, SecureContract
from p2pledger.primitives.market.instructions import SetHold
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import NettingMode, side_id
from p2pledger.primitives.market.repos import AgreeRepoTerms, NovatedTerms, NovateRepo, OpenRepo, RepoKind
from p2pledger.primitives.market.restrictions import LiftRestrictions, RestrictTransfers
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.features.corporate_actions.encumbered import AUDITOR, contract, loan, price
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, reorganise, with_outturns
from tests.market.features.netting import house
from tests.market.interplay import restricted_outturns
from tests.market.interplay.restricted_outturns import ACTIONS, ALICE, BOB, CSDC, DAVE, QUALIFIED
from tests.market.market_world import CASH, SHARE, account, founded
from tests.market.trading import TODAY, salt, state

ISSUER, MERGER = account("issuer"), ACTIONS["merger"][0]
CEILING = SetHolderRules(CSDC, NEW_SHARE, most_share_ppm=50)
"""50 of the 1,000,000 new shares."""


def agreement(by, other):
    return AgreeRepoTerms(by, other, CASH, (Eligible(SHARE, NO_RATE),), (AUDITOR,), 30, threshold=10**9)


def later_repo(world):
    repo = OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, SHARE, 100, CASH, 1_000, start_day=TODAY + 2)
    world.do([agreement(ALICE, BOB), repo], "alice", "bob")
    yield


def received(story):
    """Return the new shares that Bob gets for a claim on 100 old ones."""
    world = with_outturns(house.house(NettingMode.BOTH, alice={SHARE: 1_000, CASH: 50_000}, bob={CASH: 50_000}))
    world.do([price(0, "2"), CEILING], "auditor", "csdc")
    next(steps := story(world))
    reorganise(world, MERGER)
    next(steps, None)
    world.pass_days(3)
    assert check_invariants(world.version) == miscounts(world.books) == []
    return world.free("bob", NEW_SHARE)


@pytest.mark.slow
@pytest.mark.parametrize(
    "story",
    [restricted_outturns.sale, restricted_outturns.venues_trade, restricted_outturns.forward_purchase, later_repo],
)
def test_a_mere_promise_of_old_units_does_not_lift_the_limit_on_a_holders_share(story) -> None:
    """Anybody can promise any number of them, so a small merger would let a buyer take over the successor."""
    assert received(story) <= 50


@pytest.mark.quick_cases("collateral")
@pytest.mark.parametrize(
    "story", [restricted_outturns.title_transfer, restricted_outturns.collateral, restricted_outturns.escrow]
)
def test_units_that_were_lent_or_set_aside_pass_that_limit(story) -> None:
    assert received(story) == 100


def test_a_novation_brings_no_outturn_to_a_party_that_may_not_hold_it() -> None:
    world = with_outturns(founded())
    repo = OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, SHARE, 100, CASH, end_day=TODAY + 9)
    agreements = [agreement(ALICE, BOB), agreement(ALICE, DAVE), agreement(DAVE, BOB)]
    world.do([price(0, "2"), *agreements, repo], "alice", "bob", "dave", "auditor")
    world.pass_days(0.1)
    reorganise(world, MERGER)
    world.do([QUALIFIED, price(1, "2", NEW_SHARE)], "csdc", "auditor")
    world.refuse("ineligible", NovateRepo(repo.id, DAVE, (stated(world, repo.id),)), "alice", "bob", "dave")


def stated(world, identifier):
    row = require_repo(world.books, identifier)
    return NovatedTerms(**{each.name: getattr(row, each.name) for each in NovatedTerms.form})


def test_a_debtor_cannot_void_its_pledged_outturns_by_pledging_one_more() -> None:
    world = with_outturns(founded())
    agreed = loan(BOB, ALICE, 2, notionalPrincipal="200", gracePeriod="P0D")
    world.do([CEILING, agreed, SecureContract(agreed.id, ALICE, SHARE, 100)], "alice", "bob", "csdc")
    reorganise(world, MERGER)
    world.refuse("holder_limit", SecureContract(agreed.id, ALICE, NEW_SHARE, 1), "alice")
    world.do(Transfer(ALICE, account("dave"), CASH, world.free("alice", CASH)), "alice")
    world.pass_days(3)
    assert world.free("bob", NEW_SHARE) == 100


@pytest.mark.parametrize("is_founder", [False, True])
def test_a_trade_delivers_a_restricted_spin_off_unless_its_seller_is_a_founder(is_founder) -> None:
    world = with_outturns(founded())
    founders = (ALICE,) * is_founder
    world.do(RestrictTransfers(ISSUER, NEW_SHARE, CASH, founders), "issuer", "csdc")
    next(restricted_outturns.sale(world))
    reorganise(world, ACTIONS["spin_off"][0])
    world.pass_days(3)
    assert (world.free("bob", NEW_SHARE), world.free("bob", CASH)) == ((0, 50_000) if is_founder else (100, 47_000))
    world.refuse("transfer_restricted", Transfer(ALICE, BOB, NEW_SHARE, 1), "alice")


BARS = {
    "eligibility": (QUALIFIED, SetHolderRules(CSDC, NEW_SHARE)),
    "holder count": (SetHolderRules(CSDC, NEW_SHARE, most_holders=2), SetHolderRules(CSDC, NEW_SHARE, most_holders=9)),
    "first refusal": (RestrictTransfers(ISSUER, NEW_SHARE, CASH), LiftRestrictions(ISSUER, NEW_SHARE, 1)),
}


def barred(story, bar, mode=NettingMode.BOTH):
    """Bob has a claim on old shares, and the bar keeps him from the successor."""
    world = with_outturns(house.house(mode, alice={SHARE: 1_000, CASH: 50_000}, bob={CASH: 50_000}))
    world.do([price(0, "2"), BARS[bar][0]], "auditor", "csdc", *["issuer"] * (bar == "first refusal"))
    story(world)
    reorganise(world, MERGER)
    world.pass_days(3)
    assert check_invariants(world.version) == miscounts(world.books) == []
    return world


FORWARD = {
    "contractType": "FXOUT", "contractRole": "RPA", "maturityDate": day_text(TODAY + 2), "gracePeriod": "P0D",
    "currency": asset_text(SHARE), "notionalPrincipal": "70", "currency2": asset_text(CASH),
    "notionalPrincipal2": "140",
}  # fmt: skip
"""A side that was at fault would default at once."""
PROMISES = {
    "trade": lambda world: next(restricted_outturns.sale(world)),
    "venue's trade": lambda world: next(restricted_outturns.venues_trade(world)),
    "forward": lambda world: world.do(contract(BOB, ALICE, **FORWARD), "alice", "bob"),
}


@pytest.mark.slow
@pytest.mark.parametrize("bar", BARS)
@pytest.mark.parametrize("promise", PROMISES)
def test_a_promise_waits_until_the_successors_rules_allow_it(promise, bar) -> None:
    units, cost = (70, 14_000) if promise == "forward" else (100, 3_000)
    world = barred(PROMISES[promise], bar)
    assert (world.free("bob", NEW_SHARE), world.holding("bob", CASH).total) == (0, 50_000)
    world.do(BARS[bar][1], "csdc", *["issuer"] * (bar == "first refusal"))
    world.pass_days(1.1)
    assert (world.free("bob", NEW_SHARE), world.holding("bob", CASH).total) == (units, 50_000 - cost)


@pytest.mark.quick_cases("GROSS")
@pytest.mark.parametrize("mode", [NettingMode.GROSS, NettingMode.CASH], ids=lambda mode: mode.name)
def test_no_mode_of_netting_passes_the_successors_rules(mode) -> None:
    assert barred(PROMISES["venue's trade"], "eligibility", mode).free("bob", NEW_SHARE) == 0


@pytest.mark.slow
@pytest.mark.parametrize("bar", BARS)
def test_a_central_counterpartys_sides_end_in_cash_if_the_successor_stays_barred(bar) -> None:
    """Bob has bought 100 shares for 30.00, and their successors are worth 40.00. Alice keeps them."""
    world = with_outturns(house.house(central="dealer", alice={SHARE: 1_000, CASH: 50_000}, bob={CASH: 50_000}))
    house.join(world, "alice", "bob", cap=5_000, cover={CASH: 5_000})
    world.do([price(0, "0.3"), BARS[bar][0]], "auditor", "csdc", *["issuer"] * (bar == "first refusal"))
    trade = house.traded(restricted_outturns.SALE)
    world.do([trade, SetHold(trade.id, ALICE, True)], "sse", "alice")
    house.run(world)
    sides = [side_id(trade.id, each) for each in (ALICE, BOB)]
    reorganise(world, MERGER)
    world.do([SetHold(sides[0], ALICE, False), price(1, "0.4", NEW_SHARE)], "alice", "auditor")
    world.pass_days(3)
    assert all(state(world, each).is_open for each in sides)
    world.pass_days(32)
    assert not any(state(world, each).is_open for each in sides)
    assert [world.holding(each, CASH).total for each in ("alice", "bob")] == [49_000, 51_000]
    assert (world.free("alice", NEW_SHARE), check_invariants(world.version)) == (1_000, [])


@pytest.mark.quick_cases("holder count")
@pytest.mark.parametrize("bar", BARS)
def test_a_repo_that_has_not_started_brings_no_successor_past_its_rules(bar) -> None:
    assert barred(lambda world: next(later_repo(world)), bar).free("bob", NEW_SHARE) == 0


@pytest.mark.quick_cases("eligibility")
@pytest.mark.parametrize("bar", BARS)
def test_a_lender_gets_the_successor_of_its_shares_back(bar) -> None:
    def lend(world):
        agreed = loan(BOB, ALICE, 3, currency=asset_text(SHARE), notionalPrincipal="100")
        world.do([Transfer(ALICE, BOB, SHARE, 100), agreed], "alice", "bob")
        world.pass_days(1.1)
        assert world.free("bob", SHARE) == 0

    assert barred(lend, bar).free("bob", NEW_SHARE) == 100
