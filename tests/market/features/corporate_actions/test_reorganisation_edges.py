"""Reorganisations where they meet holder limits, debts, record dates that wait, and defaults."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.holders import holder_count
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.netting.cycles import CycleRow, Phase
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, WithdrawAction
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.netting import DeclareDefault, NettingMode
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.market.repos import OpenRepo, RepoKind, RollRepo
from tests.market.features.corporate_actions.encumbered import price
from tests.market.features.corporate_actions.open_contracts import AGREEMENT, payment
from tests.market.features.corporate_actions.open_trades import check, gains, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    dated,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.netting import house
from tests.market.features.obligations.obligations import owed
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, leg, salt

ALICE, BOB, CAROL, DAVE, ISSUER, CSDC = map(account, ("alice", "bob", "carol", "dave", "issuer", "csdc"))


@pytest.fixture
def world():
    """Alice and Carol have 1,000 shares."""
    world = with_outturns(founded())
    yield world
    check(world)


def elect(world, terms, name, units):
    world.do(Elect(account(name), terms.id, SHARE, units), name)


# Holder limits


@pytest.mark.parametrize(("tendered", "bought"), [(100, 1_100), (101, 0)])
def test_a_tender_does_not_take_its_offeror_over_a_holder_limit(world, tendered, bought):
    world.do(SetHolderRules(CSDC, SHARE, most_share_ppm=550_000), "csdc")
    terms = announce(world, terms_of(Kind.TENDER, outturn(CASH, "0.1"), by="bob"), signers=("bob", "csdc"))
    elect(world, terms, "alice", 1_000)
    elect(world, terms, "carol", tendered)
    assert ("550000 ppm" in carry_out(world, terms).lapsed) == (not bought)
    assert world.free("bob", SHARE) == bought


@pytest.mark.parametrize("ending", ["exchanged", "withdrawn"])
def test_elections_together_keep_the_holder_limit_of_their_outturn(world, ending):
    world.do(SetHolderRules(CSDC, NEW_SHARE, most_holders=2), "csdc")
    terms = announce(world, VOLUNTARY["conversion"])
    elect(world, terms, "alice", 30)
    elect(world, terms, "alice", 300)
    world.refuse("holder_limit", Elect(CAROL, terms.id, SHARE, 300), "carol")
    world.refuse("holder_limit", Transfer(ISSUER, DAVE, NEW_SHARE, 1), "issuer")
    if ending == "withdrawn":
        world.do(WithdrawAction(terms.id), "issuer", "csdc")
    carry_out(world, terms)
    count = holder_count(world.books, NEW_SHARE)
    assert (count.amount, count.promised) == (1 + (ending == "exchanged"), 0)


# Debts and other actions


@pytest.mark.parametrize(("version", "limit"), [(9, 16), (10, 32)])
def test_a_full_list_of_actions_names_its_limit(world, version, limit):
    """A withdrawn action stays listed until its task has run in the next block."""
    world.rules_version = version
    tender = dated(world, terms_of(Kind.TENDER, outturn(CASH, "0.1")), 30)
    *tenders, last = [replace(tender, salt=bytes([number] * 16)) for number in range(33)]
    world.do(tenders[:16], "issuer", "csdc")
    assert world.refuse("bad_action", last, "issuer", "csdc").startswith("16 other actions involve ")

    replacing = [*(WithdrawAction(each.id) for each in tenders[:16]), *tenders[16:]]
    transactions = replacing, [WithdrawAction(tenders[16].id)], [last]
    outcome = world.outcome(world.signed(each, "issuer", "csdc") for each in transactions)
    assert [receipt.reason.title for receipt in outcome.receipts()] == ["ok", "ok", "bad_action"]
    assert outcome.rules[2].startswith(f"{limit} other actions involve ")


def test_no_outturn_is_drawn_from_money_that_debts_reserve(world):
    """Dave may not hold the money, so the debt is not collected."""
    terms = announce(world, MANDATORY["cash_merger"])
    world.do(SetHolderRules(account("icbc"), CASH, most_holders=1), "icbc")
    owed(world, (ISSUER, DAVE, 9_600_000))
    world.refuse("insufficient_free", FundAction(terms.id, CASH, 500_000), "issuer", rule="reserved for obligations")
    assert carry_out(world, terms).lapsed == "not funded in CNY@ICBC"


def test_rights_are_paid_before_their_units_change(world):
    """Otherwise the split would keep the register closed for a day, and then lapse."""
    rights = AnnounceAction(ISSUER, salt(), ActionKind.RIGHTS, BOND, 1, SHARE, 1, TODAY, TODAY + 7)
    world.do(rights, "issuer", "csdc")
    assert "must end first" in world.refuse("bad_action", dated(world, MANDATORY["split"], 1), "issuer", "csdc")
    announce(world, MANDATORY["split"], 7)


@pytest.mark.quick_cases("lapsing-roll")
@pytest.mark.parametrize("event", ["start", "roll", "earlier income"])
@pytest.mark.parametrize(
    "terms", [VOLUNTARY["tender"], terms_of(Kind.MERGER, outturn(CASH, 1_000))], ids=["voluntary", "lapsing"]
)
def test_a_repo_passes_on_income_whose_record_date_was_held_back(world, terms, event):
    """No block is made from before the repo's event until after both record dates."""
    start_day, end_day = TODAY + (event == "start"), TODAY + (1 if event == "roll" else 9)
    made = OpenRepo(ALICE, BOB, salt(), RepoKind.TITLE_TRANSFER, SHARE, 100, CASH, start_day=start_day, end_day=end_day)
    world.do([price(0, "2"), AGREEMENT, made], "alice", "bob", "auditor")
    world.pass_days(0.1)
    if event == "roll":
        world.do(RollRepo(made.id, TODAY + 9), "alice", "bob")
    record_days = (1, 2) if event == "earlier income" else (2,)
    for days in record_days:
        payment(world, ActionKind.DIVIDEND, CASH, days)
    announce(world, terms, 1)
    world.wait_until(at(TODAY + 3, 9))
    world.pass_days(8)
    assert (world.free("alice", SHARE), world.free("alice", CASH)) == (1_000, 50_000 + 3_000 * len(record_days))


# Netting


@pytest.mark.parametrize("action", ["spin_off", "merger"])
def test_a_default_before_new_prices_values_trades_in_their_old_units(action):
    world = with_outturns(house.house(NettingMode.BOTH, alice={SHARE: 70, CASH: 5_000}, bob={CASH: 5_000}))
    house.publish(world, SHARE, "0.5")
    house.join(world, "alice", "bob", cap=5_000, cover={CASH: 5_000})
    world.do(
        house.traded([leg("alice", "bob", SHARE, 70), leg("bob", "alice", CASH, 2_100)], settle_day=TODAY + 3), "sse"
    )
    reorganise(world, MANDATORY[action])
    world.do(DeclareDefault(ALICE, house.NET), "sse")
    run_to(world, at(TODAY + 1, 1))
    check(world)
    assert gains(world, "bob", 5_000) == {CASH: 70 * 50 - 2_100}


def test_a_cycle_that_is_closing_at_the_record_date_settles_in_the_old_units():
    """In the calendar EAST, the record date ends a minute after the cycle has begun to close."""
    world = house.house(due_per_block=1, alice={SHARE: 280}, bob={CASH: 12_000}, issuer={CASH: 1_000})
    house.join(world, "alice", "bob")
    world.do(calendar("EAST", utc_offset_minutes=14 * 60 - 1), "operator")
    terms = announce(world, replace(MANDATORY["reverse_split"], calendar="EAST"))
    world.do(
        [house.traded([leg("alice", "bob", SHARE, 70), leg("bob", "alice", CASH, 3_000)]) for _ in range(4)], "sse"
    )
    house.run_until(world, Phase.PAYING_IN)
    world.wait_until(at(TODAY, 10) + 60_000)
    while require_reorganisation(world.books, terms.id).step is Step.WAIT:
        world.wait_until(world.now_ms + 1_000)
    assert next(world.books.rows(CycleRow))[1].phase is Phase.CLOSED
    assert carry_out(world, terms).lapsed == ""
    check(world)
    assert gains(world, "bob", 12_000) == {SHARE: 40, CASH: -12_000}
