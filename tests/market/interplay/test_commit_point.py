"""A reorganisation ends and takes nothing until it is sure to complete, in assets that can be used."""

from copy import copy
from decimal import Decimal

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.restrictions.rows import Phase, require_sale
from p2pledger.primitives.chain.transactions import Issue, Redeem, Transfer
from p2pledger.primitives.market.actions import FundAction
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.restrictions import ConsentToDrag
from p2pledger.primitives.responses.reorganisations import ReorganisationStatus
from tests.market.authority import by_authority, release
from tests.market.features.cap_table.company import view
from tests.market.features.corporate_actions.reorganising import (
    NEW_SHARE,
    Kind,
    announce,
    carry_out,
    outturn,
    terms_of,
    with_outturns,
)
from tests.market.features.offerings import raising
from tests.market.features.restrictions import company
from tests.market.interplay.obstacles import DAVE, ISSUER, keep_only, quarantine
from tests.market.interplay.resting import ALICE, BOB, CAROL, KINDS, announced, business_of, resting
from tests.market.interplay.restricted_outturns import QUALIFIED
from tests.market.market_world import CASH, SHARE, account, founded, with_money
from tests.market.trading import TODAY, at, offer

REGULATORS = "regulator", "court"
PAYING = [kind for kind in KINDS if kind != "split"]


def needs_of(world, terms):
    needs = view(world, ReorganisationStatus, "reorganisation", terms.id).needs
    return {each.asset: int(Decimal(each.amount) * 10 ** world.books.asset(each.asset).decimals) for each in needs}


def assert_lapses_without_trace(world, twin, terms, reason):
    assert reason in carry_out(world, terms).lapsed
    twin.pass_days(1)
    assert business_of(world) == business_of(twin)
    assert check_invariants(world.version) == []


@pytest.mark.quick_cases("reverse_split")
@pytest.mark.parametrize("kind", PAYING)
def test_an_unfunded_action_leaves_everybody_as_without_it(kind):
    world = resting()
    keep_only(world, {})
    twin = copy(world)
    assert_lapses_without_trace(world, twin, announced(world, kind), "not funded")


@pytest.mark.quick_cases("1-reverse_split")
@pytest.mark.parametrize("kind", ["reverse_split", "cash_merger", "lapse_of_rights", "tender"])
@pytest.mark.parametrize("locked", LockedTrades)
def test_an_action_with_quarantined_money_leaves_everybody_as_without_it(kind, locked):
    world, twin = resting(), resting()
    terms = announced(world, kind)
    if not terms.price:
        world.do(FundAction(terms.id, CASH, 600_000), "issuer")
    for each in (world, twin):
        quarantine(each, locked)
    assert_lapses_without_trace(world, twin, terms, "quarantine of CNY@ICBC")


def test_an_outturn_that_is_frozen_for_all_holders_is_no_funding():
    world, twin = resting(), resting()
    terms = announced(world, "merger")
    world.do(FundAction(terms.id, NEW_SHARE, 1_000), "issuer")
    world.do(by_authority(power=Power.FREEZE, asset=NEW_SHARE, catches_later=True), *REGULATORS)
    assert_lapses_without_trace(world, twin, terms, "order ")


@pytest.mark.quick_cases("cash_merger-1000")
@pytest.mark.parametrize(("kind", "shares"), [("cash_merger", 1_000), ("split", 2_000)])
def test_a_freeze_of_all_holders_during_the_count_keeps_their_units_from_becoming_free_cash(kind, shares):
    world = resting()
    world.set_parameters(due_per_block=1)
    terms = announced(world, kind)
    carry_out(world, terms, Step.COUNT_POSITIONS)
    world.do(by_authority(power=Power.FREEZE, asset=SHARE, catches_later=True), *REGULATORS)
    assert carry_out(world, terms).lapsed.startswith("order ") == (kind == "cash_merger")
    assert (world.holding("alice", SHARE).total, world.holding("alice", CASH).total) == (shares, 50_000)
    world.pass_days(0.01)
    world.refuse("order_stops", Transfer(ALICE, BOB, SHARE, 1), "alice")


def test_a_drag_along_that_lapses_leaves_an_open_sale():
    world = company.restricted(needs_approval=True)
    sale = company.accepted(world, 50, seller=BOB, buyer=CAROL)
    company.send(world, ConsentToDrag(ALICE, company.send(world, company.drag(world)).id))
    quarantine(world)
    world.pass_days(1)
    assert require_sale(world.books, sale).phase is Phase.COMPANY_DECIDES
    assert (company.shares(world), company.gains(world)[3]) == ((600, 250, 100, 0, 0), 0)


def test_a_sale_delivers_no_shares_for_quarantined_money():
    world = company.restricted()
    sale = company.accepted(world)
    quarantine(world)
    assert company.run_to(world, sale) == "failed"
    assert (company.shares(world), company.gains(world)) == ((600, 300, 100, 0, 0), (0,) * 5)


@pytest.mark.slow
def test_a_quarantine_after_the_commit_point_does_not_leave_it_half_done():
    world = with_money(resting(), attested=10**12)
    world.set_parameters(due_per_block=1)
    terms = announced(world, "cash_merger")
    carry_out(world, terms, Step.FUND)
    while require_reorganisation(world.books, terms.id).step is not Step.CANCEL:
        world.block()
    world.do(Quarantine(account("pboc"), CASH, True, bytes(32), LockedTrades.HOLD), "pboc")
    assert carry_out(world, terms).lapsed == ""
    assert world.holding("alice", CASH).total == 50_000 + 250_000


# Rounding


@pytest.mark.quick_cases("1000-reverse_split")
@pytest.mark.parametrize("kind", PAYING)
@pytest.mark.parametrize("due_per_block", [2, 1_000])
def test_the_forecast_funds_the_positions_that_cancelling_merges(kind, due_per_block):
    """Holders get what version 5 gave them, which counted after cancelling."""
    world, earlier = resting(), resting(5)
    carry_out(earlier, announced(earlier, kind))
    world.set_parameters(due_per_block=due_per_block)
    terms = announced(world, kind)
    keep_only(world, needs_of(world, terms))
    assert carry_out(world, terms).lapsed == ""
    assert not any(world.books.rows(Obligation))
    for name in ("alice", "bob", "carol") if kind not in ("tender", "partial_call") else ():  # These draw by id.
        for asset in (SHARE, NEW_SHARE, CASH):
            assert world.holding(name, asset).total == earlier.holding(name, asset).total


@pytest.mark.parametrize(("units", "lapsed"), [(200, ""), (199, "not funded in US5949181045@CSDC")])
def test_fractions_that_become_a_whole_unit_are_funded_before_the_commit_point(units, lapsed):
    world = with_outturns(founded())
    world.do([offer(gives=SHARE, gives_amount=each, expires_ms=at(TODAY + 9)) for each in (3, 4)], "alice")
    keep_only(world, {NEW_SHARE: units})
    assert carry_out(world, announce(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 1, 10)))).lapsed == lapsed
    assert (world.free("alice", NEW_SHARE), world.free("alice", SHARE)) == ((0, 993) if lapsed else (100, 1_000))


@pytest.mark.parametrize("spare", [0, 1])
def test_the_announcer_bears_the_rounding_of_cancelled_units_that_an_order_takes(spare):
    """The issuer's 5 units return from its offering and go to Alice, whose 995 then bring a hundredth new share."""
    world = with_outturns(founded())
    world.do([Redeem(SHARE, ALICE, 5), Transfer(CAROL, ISSUER, SHARE, 5)], "alice", "carol", "issuer")
    world.do(raising.offering(world, 5, closes_ms=at(TODAY + 9)), "issuer")
    seizure = {"account": ISSUER, "asset": SHARE, "quantity": 5, "target": ALICE}
    world.do(by_authority(power=Power.CLAWBACK, **seizure), *REGULATORS)
    keep_only(world, {NEW_SHARE: 198 + spare})
    assert carry_out(world, announce(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 1, 10)))).lapsed == ""
    assert [row.amount for _, row in world.books.rows(Obligation)] == [1] * (1 - spare)
    world.do([QUALIFIED, Issue(NEW_SHARE, ISSUER, 1)], "csdc", "issuer")  # An outturn passes the holder rules.
    world.pass_days(1)
    assert (world.free("alice", NEW_SHARE), world.free("carol", NEW_SHARE)) == (100, 99)
    assert check_invariants(world.version) == []


# Elections


def funded_tender():
    world = founded()
    tender = announce(world, terms_of(Kind.TENDER, outturn(CASH, 5), by="bob"), 2, signers=("bob", "csdc"))
    world.do(FundAction(tender.id, CASH, 50_000), "bob")
    return world, tender


@pytest.mark.parametrize(
    "terms",
    [
        {"power": Power.FREEZE, "party": BOB, "catches_later": True},
        {"power": Power.PARTIAL_FREEZE, "party": BOB, "asset": CASH, "quantity": 100},
        {"power": Power.CLAWBACK, "account": BOB, "asset": CASH, "quantity": 100, "target": DAVE},
    ],
    ids=lambda terms: terms["power"].name,
)
def test_only_elections_before_an_order_rank_before_it(terms):
    world, tender = funded_tender()
    world.do(Elect(ALICE, tender.id, SHARE, 30), "alice")
    world.do(by_authority(**terms), *REGULATORS)
    world.refuse("order_stops", Elect(CAROL, tender.id, SHARE, 1), "carol")
    world.refuse("order_stops", Elect(ALICE, tender.id, SHARE, 31), "alice")
    world.do(Elect(ALICE, tender.id, SHARE, 20), "alice")
    assert carry_out(world, tender).lapsed == ""
    assert (world.free("alice", CASH), world.holding("bob", SHARE).total) == (60_000, 20)


def test_elections_resume_when_the_order_is_lifted():
    world, tender = funded_tender()
    world.do(freeze := by_authority(power=Power.FREEZE, party=BOB), *REGULATORS)
    world.do(release(freeze), *REGULATORS)
    world.do(Elect(ALICE, tender.id, SHARE, 30), "alice")


def test_holders_keep_their_choice_in_a_funded_merger_whose_announcer_is_frozen():
    world = with_outturns(founded())
    terms = announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1), outturn(CASH, 2, option=2)))
    world.do([FundAction(terms.id, NEW_SHARE, 2_000), FundAction(terms.id, CASH, 400_000)], "issuer")
    world.do(by_authority(power=Power.FREEZE, party=ISSUER, catches_later=True), *REGULATORS)
    world.do(Elect(ALICE, terms.id, SHARE, 100, 2), "alice")
    assert carry_out(world, terms).lapsed == ""
    assert (world.free("alice", CASH), world.free("alice", NEW_SHARE)) == (70_000, 900)


def test_nobody_elects_money_that_cannot_be_used():
    world, tender = funded_tender()
    quarantine(world)
    world.refuse("quarantined", Elect(ALICE, tender.id, SHARE, 30), "alice")


def test_a_subscription_is_refused_if_the_announcer_may_not_hold_its_money():
    world = with_outturns(founded())
    terms = announce(world, KINDS["lapse_of_rights"])
    world.do(SetHolderRules(account("icbc"), CASH, required=("reserves",)), "icbc")
    world.refuse("ineligible", Elect(ALICE, terms.id, SHARE, 29), "alice")
