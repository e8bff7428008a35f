"""Finished records other than instructions retire: when, with which rows, and what keeps them."""

from collections import Counter
from dataclasses import replace

import pytest

from p2pledger.market.catalogue import FEATURES, check_invariants, encumbrancer_of
from p2pledger.market.conditions.corporate_actions import ActionOf, ActionRow
from p2pledger.market.conditions.needed import needed
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.published import Published, PublishedValue
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractOf, ContractRow
from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.market.features.instruments.mirrors import statements_of
from p2pledger.market.features.links.rules import Crossing
from p2pledger.market.features.netting.cycles import CycleRow, Entry, Net
from p2pledger.market.features.netting.retention import CycleRemains
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.payments.rules import Payment
from p2pledger.market.features.repo.rows import RepoRow
from p2pledger.market.features.retention import survey
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty, PenaltyStatus
from p2pledger.market.holdings.buckets import Spot
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, ServiceBond
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow, ReturnEscrow
from p2pledger.primitives.market.fails import AuthorisePenalties, SetFailRules
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.links import AgreeLink, Cross, Reconcile
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.obligations import WriteOffObligation
from p2pledger.primitives.market.orders import Appeal, Power
from p2pledger.primitives.market.repos import DeliverRepoPart, RepoKind, RollRepo
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.netting import CycleLegs, NettingMarket
from p2pledger.primitives.text.dates import day_text
from tests.market.authority import by_authority, release
from tests.market.features.contracts import contracts
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.instruments.mirrors import mirrored
from tests.market.features.repo import repos
from tests.market.features.retention import lifetimes
from tests.market.market_world import (
    BOND,
    BOND_ACROSS,
    CASH,
    DAY_MS,
    OTHER_CASH,
    SHARE,
    account,
    founded,
    with_money,
)
from tests.market.trading import TODAY, affirm, at, calendar, dvp, instruct, leg, matched, salt

ALICE, BOB, ISSUER, AUDITOR, OPERATOR = map(account, ("alice", "bob", "issuer", "auditor", "operator"))


@pytest.fixture
def world():
    return founded(retention_days=2, duplicate_window_days=10)


def pause(world, *periods):
    """Lets each of these numbers of days go by without blocks, and then catches up."""
    for days in periods:
        world.wait_until(world.now_ms + days * DAY_MS)
        world.pass_days(0)
    assert check_invariants(world.version) == []


def count(world, kind):
    return sum(1 for _ in world.books.rows(kind))


def days_published(world, name):
    return sorted(row.day - TODAY for _, row in world.books.rows(PublishedValue) if row.name == name)


def publish(world, name, *days):
    world.do([PublishValue(AUDITOR, name, TODAY + day, str(day + 1)) for day in days], "auditor")


def test_every_kind_of_row_has_one_lifetime():
    tables = lifetimes.STANDING, lifetimes.DELETED_WHEN_FINISHED, lifetimes.DEPENDANTS
    classified = Counter([*lifetimes.RETIRING, *(row for each in tables for row in lifetimes.listed(each))])
    wrong = [f"{each.name}: {row.__name__}" for each in FEATURES for row in each.rows if classified[row] != 1]
    assert wrong == [], (
        "give it a Retention if it grows with time, or list it in tests/market/features/retention/lifetimes.py"
    )


def test_a_payment_is_not_made_twice_within_the_window(world):
    payment = PayAcross(ALICE, BOB, CASH, OTHER_CASH, 70, salt(), 0, False)
    with_money(world).do(payment, "alice")
    world.pass_days(1.9)
    assert count(world, Payment) == 1
    world.pass_days(0.2)
    assert count(world, Payment) == 0
    pause(world, 10)
    world.refuse("identifier_used", payment, "alice")
    assert world.free("bob", OTHER_CASH) == 70


def test_an_open_escrow_stays_and_a_fulfilled_one_is_never_opened_again(world):
    done, waiting = (OpenEscrow(ALICE, salt(), BOND, 7, BOB, after_height=1, expires_ms=at(TODAY + 90)) for _ in "ab")
    world.do([done, waiting, FulfilEscrow(done.id)], "alice")
    pause(world, 3, 80)
    assert [key for key, _ in world.books.rows(EscrowRow)] == [waiting.id]
    world.refuse("identifier_used", done, "alice")
    world.refuse("retired", ReturnEscrow(done.id, BOB), "bob")
    pause(world, 30)
    world.refuse("bad_escrow", done, "alice")


def test_registers_add_up_without_their_retired_crossings(world):
    crossing = Cross(ALICE, BOND, b"CCDC", 30, salt())
    world.do([AgreeLink(b"CSDC", b"CCDC", BOND[:12], 100), crossing], "csdc", "ccdc", "alice")
    pause(world, 1)
    world.do(replace(crossing, salt=salt()), "alice")
    world.pass_days(1.5)
    assert (count(world, Crossing), check_invariants(world.version)) == (1, [])
    world.refuse("identifier_used", crossing, "alice")


def test_an_order_stays_while_it_stands_or_can_be_appealed_against(world):
    freeze = by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE)
    seizure = by_authority(power=Power.CLAWBACK, account=BOB, asset=BOND, quantity=5, target=AUDITOR)
    seizure = replace(seizure, appeal_until_ms=at(TODAY + 20))
    world.do([freeze, seizure], "regulator", "court")
    pause(world, 15)
    world.do([Appeal(seizure.id, BOB, bytes(32)), release(freeze)], "bob", "regulator", "court")
    pause(world, 9, 1)
    assert count(world, OrderRow) == 0
    world.refuse("identifier_used", seizure, "regulator", "court")


def test_a_mirror_keeps_its_open_break_and_no_retired_day_is_stated_again(world):
    mirrored(world, BOND_ACROSS)
    totals = {-6: 0, -5: 3, -4: 4, -3: 0, -2: 8, -1: 9}
    world.do([Reconcile(BOND_ACROSS, TODAY + day, total, bytes(32)) for day, total in totals.items()], "ccdc")
    pause(world, 3)
    assert [day - TODAY for _, day, _ in statements_of(world.version)] == [-2, -1]
    world.refuse("retired", Reconcile(BOND_ACROSS, TODAY - 3, 1, bytes(32)), "ccdc")
    world.do(Reconcile(BOND_ACROSS, TODAY, 0, bytes(32)), "ccdc")
    pause(world, 7)
    assert [day - TODAY for _, day, _ in statements_of(world.version)] == [0]


@pytest.mark.slow
def test_a_large_cycle_leaves_whole_to_its_readers_and_in_parts_from_the_state(world):
    world.do([calendar("NET"), SetNetting(OPERATOR, "NET", NettingMode.BOTH, money=CASH)], "operator")
    for _ in range(3):
        trades = [instruct("alice", dvp(quantity=1, price=1), "bob", calendar="NET") for _ in range(120)]
        world.do([*trades, *(affirm(each, "bob") for each in trades)], "alice", "bob")
    world.pass_days(1)
    assert count(world, Entry) == 360
    answers, left = [], []
    while count(world, Entry):
        world.wait_until(max(world.now_ms + 1, at(TODAY + 3 + (len(left) > 20))))
        left.append(count(world, Entry))
        try:
            answers.append({line.reference for line in told(world, CycleLegs, "cycle_legs", "NET", 1, 0, b"").lines})
        except NoView:
            assert count(world, CycleRow) == 1
    assert all(answers)
    assert any(0 < each < 360 for each in left)
    assert count(world, Net) == count(world, CycleRemains) == 0
    assert [each.number for each in told(world, NettingMarket, "netting", "NET").cycles] == [2]


def test_a_contract_stays_while_its_default_leaves_a_debt(world):
    terms = contracts.loan(cycleAnchorDateOfInterestPayment=None, cycleOfInterestPayment=None)
    loan = contracts.agreed(
        **terms | {"maturityDate": day_text(TODAY + 3), "gracePeriod": "P0D", "dayCountConvention": "A365"}
    )
    contracts.begun(world, loan)
    world.pass_days(2)
    contracts.emptied(world, "bob")
    assert contracts.run(world, loan.id).ended_ms
    pause(world, 7)
    [(key, debt)] = world.books.rows(Obligation)
    assert count(world, ContractRow) == 1
    world.do(WriteOffObligation(ALICE, key[1:33], CASH, debt.amount), "alice")
    pause(world, 1)
    assert count(world, ContractRow) == count(world, ContractOf) == 0
    world.refuse("identifier_used", loan, "alice", "bob")


def test_the_newest_value_stays_and_a_retired_day_is_neither_published_nor_guessed(world):
    publish(world, "ACME", 0, 1, 2)
    world.do(PublishValue(BOB, "ACME", TODAY, "99"), "bob")
    pause(world, 100, 1)
    assert days_published(world, "ACME") == [0, 2]
    world.refuse("retired", PublishValue(AUDITOR, "ACME", TODAY + 1, "7"), "auditor")
    with pytest.raises(InvalidInput):
        Published(books=world.books, publishers=(AUDITOR, BOB), greatest_age=5).value("ACME", at(TODAY + 1) // 1000, "")


def test_an_option_that_waits_for_its_payer_keeps_the_values_of_its_publisher(world):
    """The publisher is silent on the last day, so the option reads that day again and again."""
    contracts.begun(world, contracts.agreed(publishers=("auditor",), **contracts.option()))
    publish(world, "ACME", -40, -39, 29, 31, 32)
    pause(world, 31, 200, 1)
    assert days_published(world, "ACME") == [-39, 29, 31, 32]
    world.do(PublishValue(AUDITOR, "ACME", TODAY + 30, "60"), "auditor")
    pause(world, 1, 30, 1)
    assert (count(world, ContractRow), days_published(world, "ACME")) == (0, [32])


def test_a_bond_cannot_be_taken_on_with_a_fixing_that_may_have_retired(world):
    pause(world, 100)
    terms = {
        "contractType": "PAM", "contractRole": "RPA", "currency": asset_text(CASH), "notionalPrincipal": "100",
        "statusDate": day_text(TODAY), "initialExchangeDate": day_text(TODAY), "maturityDate": day_text(TODAY + 365),
        "nominalInterestRate": "0.02", "dayCountConvention": "A365", "marketObjectCodeOfRateReset": "RATE",
    }  # fmt: skip

    def bond(reset):
        given = Terms.read(terms | {"cycleAnchorDateOfRateReset": day_text(TODAY + reset)})
        return ServiceBond(ISSUER, BOND, 100, given.encode(), publishers=(AUDITOR,))

    assert "may have retired" in world.refuse("bad_contract", bond(10), "issuer", "csdc")
    world.do(bond(60), "issuer", "csdc")


def test_a_penalty_keeps_its_price_and_stays_until_it_is_paid(world):
    world.do([calendar("LATE"), SetFailRules(OPERATOR, "LATE", CASH, (AUDITOR,))], "operator")
    trade = matched(world, dvp(quantity=5_000), calendar="LATE")
    world.pass_days(1)
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    name = asset_text(BOND)
    publish(world, name, -9, -1, 1)
    publish(world, "OTHER", -1, 1)
    pause(world, 100, 1)
    assert (days_published(world, name), days_published(world, "OTHER")) == ([-1, 1], [1])
    publish(world, name, 0)
    pause(world, 3, 7)
    [(_, penalty)] = world.books.rows(Penalty)
    assert (penalty.status, penalty.paid) == (PenaltyStatus.CHARGED, 0)
    world.do(AuthorisePenalties(ALICE, "LATE", CASH, 10**6), "alice")
    world.pass_days(1.5)
    assert count(world, Penalty) == 1
    pause(world, 7)
    assert (count(world, Penalty), world.free("bob", CASH)) == (0, 50_000 + penalty.amount)


def paid_dividend(world, asset):
    action = AnnounceAction(ISSUER, salt(), ActionKind.DIVIDEND, asset, 1, CASH, 2, TODAY + 1, TODAY + 2, "")
    world.do([action, Issue(CASH, ISSUER, 4_000)], "issuer", "csdc", "icbc")
    world.do(FundAction(action.id, CASH, 4_000), "issuer")
    return action


@pytest.mark.parametrize("max_subjects", [256, 0])
def test_a_dividend_stays_for_a_trade_that_settles_long_after_it(world, monkeypatch, max_subjects):
    """If the survey has no room for the asset, it holds back all assets."""
    monkeypatch.setattr(survey, "_MAX_SUBJECTS", max_subjects)
    matched(world, [leg("alice", "bob", SHARE, 10), leg("bob", "alice", CASH, 1)], settle_day=TODAY + 200)
    claimed, _ = paid_dividend(world, SHARE), paid_dividend(world, BOND)
    pause(world, 3, 40, 100, 1)
    assert needed(world.books).limit_day > TODAY + 2
    assert world.row(ActionRow, ActionRow.key(claimed.id))
    assert count(world, ActionRow) == (1 if max_subjects else 2)
    before = world.free("bob", CASH)
    pause(world, 56, 1)
    assert world.free("bob", CASH) == before - 1 + 20
    pause(world, 30, 1)
    assert count(world, ActionRow) == count(world, ActionOf) == 0


def rolled(world, made, day):
    repos.publish(world, day, "1")
    world.do(made := replace(made, end_day=TODAY + day + 1), "alice", "bob")
    world.do(RollRepo(made.id, TODAY + 98), "alice", "bob", at_ms=at(TODAY + day, 15))
    pause(world, 1, 1, 7)


def test_a_rolled_pledge_keeps_the_row_under_which_its_collateral_lies(world):
    world.do([calendar(), repos.TERMS], "operator", "alice", "bob")
    rolled(world, made := repos.repo(RepoKind.PLEDGED_REPO), 0)
    assert encumbrancer_of(world.books, Spot(Bucket.PLEDGED, made.id)).name == "repo"
    pause(world, 90, 1, 7)
    assert (count(world, RepoRow), world.holding("alice", BOND).locked) == (0, 0)


def test_the_rest_of_a_partial_delivery_keeps_the_row_under_which_its_collateral_lies(world):
    world.do([calendar(), repos.TERMS], "operator", "alice", "bob")
    repos.publish(world, 0, "1")
    identifier = repos.started(world, RepoKind.PLEDGED_REPO, end_day=TODAY + 1)
    repos.spend(world)
    repos.until(world, 1)
    world.do([Issue(CASH, ALICE, 900), DeliverRepoPart(identifier, salt(), BOND, 10)], "icbc", "alice", "bob")
    pause(world, 1, 7)
    assert world.holding("alice", BOND).locked == 90
    assert encumbrancer_of(world.books, Spot(Bucket.PLEDGED, identifier)).name == "repo"


def test_a_salt_that_is_used_again_after_the_window_overwrites_no_running_repo(world):
    world.do([calendar(), repos.TERMS], "operator", "alice", "bob")
    rolled(world, made := repos.repo(), 0)
    world.refuse("identifier_used", made, "alice", "bob")
    world.wait_until(at(TODAY + 28))
    rolled(world, made, 28)
    assert [row.is_running for _, row in world.books.rows(RepoRow)] == [True, True]
