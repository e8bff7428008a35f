"""Prices, margin, contracts, orders and debts across a reorganisation: the cases beside the table of encumbrances."""

from copy import copy
from dataclasses import replace
from types import SimpleNamespace

import pytest

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.held import disposable
from p2pledger.market.conditions.holders import holder_count, miscounts
from p2pledger.market.conditions.instruments import instrument_of
from p2pledger.market.conditions.orders import name_of
from p2pledger.market.conditions.published import Published
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.conditions.valuation import Valuation
from p2pledger.market.contracts.decimals import ONE
from p2pledger.market.contracts.moments import DAY
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.feature import CONTRACTS
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus, MarginRow
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.repo.rows import DebtRow, require_agreement, require_repo
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.reading.access import Reading
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.oversight.reports.trail.contracts import executions_of
from p2pledger.primitives.chain.transactions import Issue, Lock, Release, Transfer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market import changes
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, ServiceBond
from p2pledger.primitives.market.contracts import AgreeMargin, PublishValue, SecureContract
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.instruments import (
    Accredit,
    Describe,
    InstrumentStatus,
    Nature,
    SetHolderRules,
    SetStatus,
)
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.market.repos import (
    Adjusted,
    DeliverRepoPart,
    MoveRepoMargin,
    OpenRepo,
    RepoKind,
    RepriceRepo,
    SubstituteRepo,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from tests.market.authority import by_authority, release
from tests.market.features.contracts import contracts
from tests.market.features.corporate_actions.encumbered import AUDITOR, REGULATORS, contract, loan, price
from tests.market.features.corporate_actions.open_contracts import (
    AGREEMENT,
    ALICE,
    BOB,
    BOTH,
    CAROL,
    CSDC,
    DAVE,
    ISSUER,
    forward,
    payment,
    repo,
)
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.governance.council import council, enact
from tests.market.features.obligations.obligations import owed
from tests.market.market_world import BOND, CASH, DAY_MS, OTHER_CASH, SHARE, account, founded
from tests.market.small_market import header, key
from tests.market.trading import TODAY, affirm, instruct, leg, salt


@pytest.fixture
def world():
    """Alice and Carol have 1,000 shares, which cost 2.00."""
    world = with_outturns(founded())
    world.do(price(0, "2"), "auditor")
    yield world
    assert check_invariants(world.version) == []


def free(world, name):
    return tuple(world.free(name, asset) for asset in (SHARE, NEW_SHARE, CASH))


def debts(world):
    return {row.asset: row.amount for _, row in world.books.rows(Obligation)}


# Prices and margin


def worth(world, day=1, **more):
    told = Published(books=world.books, publishers=(AUDITOR,), greatest_age=30)
    try:
        return Valuation(world.books, told, CASH, TODAY + day, **more).price(SHARE)
    except InvalidInput:
        return None


@pytest.mark.quick_cases("stock_dividend-180")
@pytest.mark.parametrize(
    ("action", "expected"),
    [("split", 100), ("reverse_split", 1_400), ("stock_dividend", 180), ("partial_call", 200), ("spin_off", None)],
)
def test_an_old_price_is_restated_or_void(world, action, expected):
    reorganise(world, MANDATORY[action])
    assert worth(world) == worth(world, 0) == expected
    assert worth(world, 0, is_historic=True) == 200
    world.do(price(1, "0.5"), "auditor")
    assert worth(world) == 50


def test_a_new_price_values_no_old_units(world):
    world.do(price(1, "1"), "auditor")
    terms = announce(world, MANDATORY["split"])
    assert (worth(world, 0), worth(world)) == (200, None)
    carry_out(world, terms)
    assert worth(world) == 100


@pytest.mark.quick_cases("merger-1")
@pytest.mark.parametrize("kind", [RepoKind.PLEDGED_REPO, RepoKind.TITLE_TRANSFER])
@pytest.mark.parametrize("action", ["split", "reverse_split", "spin_off", "merger"])
def test_a_repo_has_no_false_call_and_frees_no_margin(world, action, kind):
    repo(world, kind)
    world.do(MoveRepoMargin(ALICE, BOB, CASH, SHARE, 7), "alice")
    reorganise(world, MANDATORY[action])
    world.pass_days(1)
    row = require_agreement(world.books, AGREEMENT.id)
    assert bool(row.untold) == (action in ("spin_off", "merger"))
    if row.untold:
        world.refuse("stale_price", MoveRepoMargin(ALICE, BOB, CASH, NEW_SHARE, 1, withdraw=True), "alice")
    assert not row.called


def test_outturns_count_at_the_old_haircut_and_other_money_at_par(world):
    world.do(Issue(OTHER_CASH, ISSUER, 100_000), "cmbc")
    identifier = repo(world)
    reorganise(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1, 2), outturn(OTHER_CASH, "0.5")))
    assert require_repo(world.books, identifier).collateral == {NEW_SHARE: 50, OTHER_CASH: 5_000}
    world.do(price(1, "2", NEW_SHARE), "auditor")
    world.pass_days(1)
    assert require_agreement(world.books, AGREEMENT.id).called == 16_000 - 50 * 160 - 5_000
    world.refuse("bad_repo", OpenRepo(ALICE, BOB, salt(), RepoKind.PLEDGE, NEW_SHARE, 10, CASH), *BOTH)
    world.do(RepriceRepo(identifier, Adjusted.CASH), *BOTH)
    assert require_repo(world.books, identifier).cash == 13_000


def test_a_substitution_and_a_partial_delivery_move_all_outturns(world):
    first, second = repo(world), repo(world, days=2)
    reorganise(world, MANDATORY["spin_off"])
    world.do([price(1, "2"), price(1, "1", NEW_SHARE)], "auditor")
    world.do(SubstituteRepo(first, SHARE), *BOTH)
    assert world.holding("alice", NEW_SHARE).locked == 28
    world.do(Transfer(ALICE, DAVE, CASH, world.free("alice", CASH) - 8_000), "alice")
    world.pass_days(1)
    world.do(DeliverRepoPart(second, salt(), SHARE, 50), *BOTH)
    assert (world.holding("alice", NEW_SHARE).locked, world.holding("alice", CASH).locked) == (14, 143)


def test_an_odd_partial_call_leaves_pledges_and_freezes_whole(world):
    world.do(Issue(SHARE, DAVE, 3), "issuer")
    identifier = repo(world)
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), *REGULATORS)
    cash = world.free("alice", CASH)
    reorganise(world, MANDATORY["partial_call"])
    collateral = require_repo(world.books, identifier).collateral
    assert collateral in ({SHARE: 70, CASH: 30 * 103}, {SHARE: 69, CASH: 31 * 103})
    assert disposable(world.books, world.place, SHARE, ALICE) == 0
    assert disposable(world.books, world.place, CASH, ALICE) == cash - collateral[CASH]


# Income


def test_income_is_passed_on_for_the_units_of_its_record_date(world):
    """No block is made between the two record dates, so the second waits for the split."""
    repo(world, RepoKind.TITLE_TRANSFER)
    owed(world, (DAVE, CAROL, 10), asset=SHARE)
    world.do(Issue(CASH, DAVE, 1_000), "icbc")
    for days in (0, 1):
        payment(world, ActionKind.DIVIDEND, CASH, days)
    announce(world, MANDATORY["split"])
    world.wait_until((TODAY + 2) * DAY_MS)
    world.pass_days(1)
    assert free(world, "alice") == (1_800, 0, 50_000 + 16_000 + 3 * 3_000)
    assert free(world, "carol") == (2_000, 0, 50_000 + 3 * 3_030)


def test_the_seller_gets_no_income_that_an_outturn_paid_before(world):
    repo(world, RepoKind.TITLE_TRANSFER)
    terms = AnnounceAction(ISSUER, bytes(16), ActionKind.DIVIDEND, NEW_SHARE, 1, CASH, 1, TODAY, TODAY + 1)
    world.do(terms, "issuer", "csdc")
    world.do(FundAction(terms.id, CASH, 1_000_000), "issuer")
    carry_out(world, announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1)), 1))
    world.pass_days(1)
    assert free(world, "alice") == (0, 900, 66_000)


@pytest.mark.quick_cases("0-expected1")
@pytest.mark.parametrize(("ratio", "expected"), [(2, [600]), (0, [])])
def test_rights_that_a_repo_buyer_still_owes_follow_or_lapse(world, ratio, expected):
    repo(world, RepoKind.TITLE_TRANSFER)
    world.do(Transfer(BOB, DAVE, SHARE, 100), "bob")
    payment(world, ActionKind.RIGHTS, NEW_SHARE)
    world.pass_days(1.1)
    lines = exposures(Reading(world.version, world.place, key("alice").public_key))
    assert [str(line.overdue) for line in lines if line.asset == NEW_SHARE] == ["300"]
    terms = terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2)) if ratio else terms_of(Kind.EXERCISE, outturn(BOND, 1))
    reorganise(world, replace(terms, asset=NEW_SHARE))
    assert [row.total for _, row in world.books.rows(DebtRow)] == expected


@pytest.mark.parametrize(("ratio", "expected"), [(2, {NEW_SHARE: 60}), (0, {})])
def test_a_late_market_claim_in_rights_follows_or_lapses(world, ratio, expected):
    world.do(Issue(SHARE, BOB, 10), "issuer")
    payment(world, ActionKind.RIGHTS, NEW_SHARE)
    world.do(Transfer(BOB, CAROL, SHARE, 10), "bob")
    entered = instruct("bob", [leg("bob", "dave", SHARE, 10)], "dave", settle_day=TODAY + 4)
    world.do([entered, affirm(entered, "dave")], "bob", "dave")
    world.pass_days(1.1)
    terms = terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2)) if ratio else terms_of(Kind.EXERCISE, outturn(BOND, 1))
    reorganise(world, replace(terms, asset=NEW_SHARE))
    world.do(Transfer(CAROL, BOB, SHARE, 10), "carol")
    world.pass_days(3)
    assert (world.free("dave", SHARE), debts(world)) == (10, expected)


# Contracts


def status(world, identifier):
    return world.row(ContractRow, ContractRow.key(identifier)).status


def option(world, days=3):
    """Bob's right to what 100 shares are worth above 1.50."""
    underlying = {"object": {"marketObjectCode": asset_text(SHARE)}, "referenceType": "MOC", "referenceRole": "UDL"}
    terms = {"optionType": "C", "optionStrike1": "1.5", "quantity": "100", "contractStructure": [underlying]}
    maturity = day_text(TODAY + days)
    made = contract(BOB, ALICE, (AUDITOR,), contractType="OPTNS", contractRole="BUY", maturityDate=maturity, **terms)
    world.do(made, "bob", "alice")
    return made.id


def agreed_under(world, rules_version):
    """Return an option that keeps the terms of a rules version: up to version 9, it fixes on an earlier day's price."""
    newest, world.rules_version = world.rules_version, rules_version
    identifier = option(world)
    world.rules_version = newest
    return identifier


@pytest.mark.quick_cases("reverse_split-14.7-210")
@pytest.mark.parametrize(
    ("action", "share", "old_share"),
    [
        ("split", "1.1", 220),
        ("reverse_split", "14.7", 210),
        ("spin_off", "1", 100 + 200),
        ("merger", None, 300 + 125),
        ("cash_merger", None, 250),
        ("lapse_of_rights", None, 0),
    ],
)
def test_an_option_pays_what_the_outturns_of_its_old_units_are_worth(world, action, share, old_share):
    identifier = option(world)
    reorganise(world, MANDATORY[action])
    world.do([price(3, "7", NEW_SHARE), *([price(3, share)] if share else [])], "auditor")
    world.pass_days(3)
    assert status(world, identifier) is ContractStatus.ENDED
    assert world.free("bob", CASH) == 50_000 + 100 * max(0, old_share - 150)


@pytest.mark.quick_cases("9-None-200")
@pytest.mark.parametrize(("rules_version", "share", "old_share"), [(9, "1.1", 220), (9, None, 200), (10, None, None)])
def test_only_an_option_of_version_9_pays_by_an_older_price_after_a_split(world, rules_version, share, old_share):
    identifier = agreed_under(world, rules_version)
    reorganise(world, MANDATORY["split"])
    if share:
        world.do(price(1, share), "auditor")
    world.pass_days(3)
    assert status(world, identifier) is (ContractStatus.ENDED if old_share else ContractStatus.UNTOLD)
    assert world.free("bob", CASH) == 50_000 + (100 * (old_share - 150) if old_share else 0)


@pytest.mark.quick_cases("10-7")
@pytest.mark.parametrize(("rules_version", "observed"), [(9, "2"), (10, "7")])
def test_a_trail_repeats_an_execution_after_reorganisations_from_single_rows(world, rules_version, observed):
    identifier = agreed_under(world, rules_version)
    reorganise(world, MANDATORY["split"])
    reorganise(world, MANDATORY["reverse_split"])
    if rules_version == 10:
        world.do(price(3, "7"), "auditor")
    while status(world, identifier) is not ContractStatus.ENDED:
        assert status(world, identifier) is not ContractStatus.UNTOLD
        before = world.version
        world.wait_until(next_due_ms(before))
    place = header(world.height, world.now_ms, protocol_version=world.rules_version)
    executions = executions_of(identifier, place, SimpleNamespace(get=before.get), world.books)
    assert [each.value for each in executions[0].observed] == [observed]
    assert [each.payoff for one in executions for each in one.events if each.payoff != "0"] == ["50"]


@pytest.mark.slow
def test_an_option_that_is_agreed_after_a_split_counts_new_units(world):
    reorganise(world, MANDATORY["reverse_split"])
    option(world)
    world.do(price(3, "14"), "auditor")
    world.pass_days(3)
    assert (world.free("bob", CASH), debts(world)) == (100_534, {CASH: 100 * (1_400 - 150) - 50_534})


@pytest.mark.parametrize("is_inverse", [False, True])
def test_a_price_under_the_name_of_a_pair_follows(world, is_inverse):
    name = "/".join(map(asset_text, (CASH, SHARE) if is_inverse else (SHARE, CASH)))
    world.do(PublishValue(AUDITOR, name, TODAY, "0.5" if is_inverse else "2"), "auditor")
    basis_ms = world.now_ms
    reorganise(world, MANDATORY["split"])
    told = Published(books=world.books, publishers=(AUDITOR,), greatest_age=30)
    values = [each.value(name, (TODAY + 1) * DAY, "") for each in (told, replace(told, basis_ms=basis_ms))]
    assert values == [ONE, ONE // 2 if is_inverse else 2 * ONE]


def test_a_forward_follows_a_merger_and_then_a_split_of_the_successor(world):
    forward(world, "alice", 4)
    reorganise(world, MANDATORY["merger"])
    reorganise(world, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 3), asset=NEW_SHARE))
    flows = CONTRACTS.cash_ladder(Reading(world.version, world.place, key("bob").public_key), {BOB})
    assert sorted(flow.amount for flow in flows if flow.asset == CASH) == [-14_000, 70 * 125]
    world.pass_days(3)
    assert free(world, "bob") == (0, 90, 50_000 - 14_000 + 70 * 125)


@pytest.mark.slow
def test_a_late_delivery_is_converted_once(world):
    identifier = forward(world, "dave", 1)
    world.pass_days(1.1)
    reorganise(world, MANDATORY["split"])
    assert status(world, identifier) is ContractStatus.LATE
    world.do(Transfer(CAROL, DAVE, SHARE, 500), "carol")
    world.pass_days(0.1)
    assert free(world, "bob") == (140, 0, 36_000)


def test_margin_under_a_contract_counts_the_outturns(world):
    made = loan(BOB, ALICE, 9, (AUDITOR,), notionalPrincipal="160", initialExchangeDate=day_text(TODAY + 1))
    world.do(made, "bob", "alice")
    world.do(SecureContract(made.id, ALICE, SHARE, 100), "alice")
    world.do(AgreeMargin(made.id, CASH, eligible=AGREEMENT.eligible), "bob", "alice")
    world.pass_days(1.1)
    reorganise(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 1, 2)))
    world.pass_days(1)
    assert (world.row(MarginRow, MarginRow.key(made.id)).call, world.holding("alice", CASH).locked) == ((), 0)
    world.do(price(2, "3", NEW_SHARE), "auditor")
    world.pass_days(0.1)
    assert world.holding("alice", CASH).locked == 16_000 - 50 * 240


def test_retained_collateral_secures_the_outturns_of_the_debt(world):
    """Bob borrows shares against bonds, which have no price, and defaults."""
    made = loan(CAROL, BOB, 2, currency=asset_text(SHARE), notionalPrincipal="70", gracePeriod="P0D")
    world.do(made, "carol", "bob")
    world.do(SecureContract(made.id, BOB, BOND, 100), "bob")
    world.pass_days(1.1)
    world.do(Transfer(BOB, DAVE, SHARE, 70), "bob")
    world.pass_days(2)
    reorganise(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 2)))
    world.pass_days(0.5)
    assert (debts(world), world.free("carol", BOND)) == ({NEW_SHARE: 140, BOND: 100}, 100)
    world.do(Transfer(DAVE, BOB, NEW_SHARE, 140), "dave")
    world.pass_days(0.5)
    assert (debts(world), world.free("bob", BOND)) == ({}, 1_000)


# Regulatory orders


@pytest.mark.quick_cases("split", "tender")
@pytest.mark.parametrize("action", MANDATORY | VOLUNTARY)
def test_a_freeze_of_all_holders_stops_whatever_pays_value_out(world, action):
    world.do(order := by_authority(power=Power.FREEZE, asset=SHARE, catches_later=True), *REGULATORS)
    lapsed = carry_out(world, announce(world, (MANDATORY | VOLUNTARY)[action])).lapsed
    assert lapsed == ("" if action == "split" else f"{name_of(order.id)} freezes all holders")
    assert free(world, "alice") == (2_000 if action == "split" else 1_000, 0, 50_000)
    world.refuse("order_stops", Transfer(ALICE, BOB, SHARE, 1), "alice")


def movable(world, holder=ALICE):
    return tuple(disposable(world.books, world.place, asset, holder) for asset in (SHARE, NEW_SHARE, CASH))


@pytest.mark.quick_cases("reverse_split-expected1-False")
@pytest.mark.parametrize("catches_later", [False, True])
@pytest.mark.parametrize(
    ("action", "expected"),
    [
        ("split", (1_400, 0, 50_000)),
        ("reverse_split", (142 - 43, 0, 50_534 - 161)),
        ("merger", (0, 428 - 129, 175_285 - 37_500 - 86)),
    ],
)
def test_a_partial_freeze_holds_its_share_rounded_up(world, action, expected, catches_later):
    terms = {"party": ALICE, "asset": SHARE, "quantity": 300, "catches_later": catches_later}
    world.do(by_authority(power=Power.PARTIAL_FREEZE, **terms), *REGULATORS)
    reorganise(world, MANDATORY[action])
    assert movable(world) == expected


def test_later_credits_stay_free_under_a_freeze_of_present_units(world):
    world.do(by_authority(power=Power.FREEZE, party=ALICE), *REGULATORS)
    world.do(Transfer(CAROL, ALICE, SHARE, 100), "carol")
    reorganise(world, terms_of(Kind.SPIN_OFF, outturn(NEW_SHARE, 2), outturn(CASH, 1)))
    assert movable(world) == (100, 200, 10_000)
    reorganise(world, MANDATORY["split"])
    assert movable(world) == (200, 200, 10_000)


@pytest.mark.quick_cases("account-0-0")
@pytest.mark.parametrize(("had", "expected"), [(0, 0), (10, 15)])
@pytest.mark.parametrize("scope", ["account", "party"])
def test_a_lasting_freeze_extends_to_a_successor_unless_the_holder_had_some(world, scope, had, expected):
    if had:
        world.do(Issue(NEW_SHARE, ALICE, had), "issuer")
    world.do(by_authority(power=Power.FREEZE, asset=SHARE, catches_later=True, **{scope: ALICE}), *REGULATORS)
    reorganise(world, MANDATORY["merger"])
    world.do([Transfer(CAROL, ALICE, NEW_SHARE, 5), Transfer(CAROL, ALICE, CASH, 5)], "carol")
    assert movable(world) == (0, expected, 50_005)


def test_a_lasting_clawback_takes_later_credits_of_the_successor_but_no_money(world):
    terms = {"party": BOB, "asset": SHARE, "target": DAVE, "catches_later": True}
    world.do(by_authority(power=Power.CLAWBACK, **terms), *REGULATORS)
    reorganise(world, MANDATORY["merger"])
    world.do([Transfer(CAROL, BOB, NEW_SHARE, 5), Transfer(CAROL, BOB, CASH, 5)], "carol")
    assert (free(world, "bob"), free(world, "dave")) == ((0, 0, 50_005), (0, 5, 0))


@pytest.mark.quick_cases("13")
@pytest.mark.parametrize("step", [Step.CHECK, Step.CONVERT_POSITIONS, Step.RESTATE, Step.REOPEN])
def test_a_party_is_frozen_while_one_of_its_assets_converts(world, step):
    world.set_parameters(due_per_block=1)
    terms = announce(world, MANDATORY["spin_off"])
    carry_out(world, terms, step)
    world.do(order := by_authority(power=Power.FREEZE, party=ALICE), *REGULATORS)
    carry_out(world, terms)
    world.pass_days(0.01)
    assert movable(world) == (0, 0, 0)
    world.do(Transfer(CAROL, ALICE, NEW_SHARE, 5), "carol")
    assert movable(world) == (0, 5, 0)
    world.do(release(order), *REGULATORS)
    assert movable(world) == (1_000, 290, 50_357)


def test_two_seizures_share_the_outturns_of_a_lock(world):
    world.do(Lock(ALICE, SHARE, 1_000, CAROL), "alice")
    for target, quantity in ((BOB, 333), (DAVE, 667)):
        terms = {"account": ALICE, "asset": SHARE, "quantity": quantity, "target": target}
        world.do(by_authority(power=Power.CLAWBACK, **terms), *REGULATORS)
    reorganise(world, MANDATORY["merger"])
    world.do([Release(ALICE, NEW_SHARE, 428, CAROL), Release(ALICE, CASH, 125_285, CAROL)], "carol")
    assert free(world, "alice") == (0, 0, 50_000)
    assert abs(world.free("bob", NEW_SHARE) - 0.333 * 428) < 1


def test_a_frozen_escrow_stays_frozen_in_its_outturns(world):
    world.do(Transfer(ALICE, DAVE, CASH, 50_000), "alice")
    world.do(escrow := OpenEscrow(ALICE, salt(), SHARE, 1_000, BOB, after_ms=1, expires_ms=2**50), "alice")
    world.do(order := by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), *REGULATORS)
    reorganise(world, MANDATORY["cash_merger"])
    world.refuse("order_stops", FulfilEscrow(escrow.id), "bob")
    world.do(release(order), *REGULATORS)
    world.do(FulfilEscrow(escrow.id), "bob")
    assert free(world, "bob") == (0, 0, 300_000)


def test_title_to_one_outturn_of_an_escrow_passes(world):
    world.do(escrow := OpenEscrow(ALICE, salt(), SHARE, 1_000, BOB, after_ms=1, expires_ms=2**50), "alice")
    reorganise(world, MANDATORY["spin_off"])
    world.do(by_authority(power=Power.FORCED_TRANSFER, account=ALICE, asset=NEW_SHARE, target=DAVE), *REGULATORS)
    assert check_invariants(world.version) == []
    world.do(FulfilEscrow(escrow.id), "bob")
    assert free(world, "bob") == (1_000, 285, 50_357)


# Reference data and governance


def test_issue_size_and_holder_counts_follow(world):
    world.do(Accredit(account("regulator"), ISSUER, 0), "regulator")
    description = Describe(CSDC, SHARE, Nature.NATIVE, "ESVUFR", "XSHG", "ACME", "CNY", 2_103, 20_514, 0, "CN", ())
    world.do([description, SetStatus(CSDC, SHARE, InstrumentStatus.ACTIVE)], "csdc", "issuer")
    world.do(SetHolderRules(CSDC, SHARE, most_holders=3), "csdc")
    world.do(Issue(SHARE, DAVE, 3), "issuer")
    reorganise(world, MANDATORY["reverse_split"])
    assert instrument_of(world.books, SHARE).issue_size == 301
    assert (holder_count(world.books, SHARE).amount, miscounts(world.books)) == (2, [])
    world.refuse("above_issue_size", Issue(SHARE, BOB, 18), "issuer")
    world.do(Issue(SHARE, BOB, 17), "issuer")


@pytest.mark.quick_cases("1-3-True", "5-2-False")
@pytest.mark.parametrize(("new", "old", "lapses"), [(5, 2, False), (1, 4, False), (1, 3, True)])
def test_a_split_does_not_change_what_a_serviced_bond_pays(new, old, lapses):
    """An uneven one lapses under rules version 5."""
    world = with_outturns(founded(rules_version=5 if lapses else 6))
    terms = Terms.read(contracts.loan(maturityDate="2027-03-03"))
    world.do(ServiceBond(ISSUER, BOND, 1_000, terms.encode()), "issuer", "csdc")
    world.pass_days(2)
    lapsed = carry_out(world, announce(world, terms_of(Kind.SPLIT, outturn(BOND, new, old), asset=BOND))).lapsed
    assert lapsed == lapses * "the bond's terms are for 1000 units, which do not split evenly"
    world.pass_days(400)
    assert (world.free("bob", BOND), world.free("bob", CASH)) == (0, 50_000 + 2 * 150 + 10_000)


@pytest.mark.slow
def test_a_serviced_bond_follows_uneven_splits_until_it_gets_new_terms(world):
    terms = Terms.read(contracts.loan(maturityDate="2027-03-03")).encode()
    world.do([Issue(BOND, BOB, 800), ServiceBond(ISSUER, BOND, 1_000, terms)], "issuer", "csdc")
    world.pass_days(2)
    for _ in range(2):
        reorganise(world, terms_of(Kind.SPLIT, outturn(BOND, 2, 3), asset=BOND))
    renewed = copy(world)
    renewed.do(ServiceBond(ISSUER, BOND, 800, terms), "issuer", "csdc")
    for each, income in ((world, 18_540), (renewed, 10_300)):  # Bob's 1,800 units have become 800.
        each.pass_days(400)
        assert each.free("bob", CASH) - 50_000 == income


def test_a_permission_is_enacted_while_an_asset_in_its_scope_converts():
    world = council()
    world.set_parameters(due_per_block=1)
    terms = announce(world, MANDATORY["split"])
    carry_out(world, terms, Step.PREPARE)
    enact(world, changes.SetPermission("small", Effect.DENY, 0, b"", (Transfer.code,), register=b"CSDC", most_amount=9))
    assert converting_assets(world.books) == [SHARE]
    assert carry_out(world, terms).lapsed == ""
    world.refuse("not_permitted", Transfer(ALICE, BOB, SHARE, 10), "alice")
    assert world.free("alice", SHARE) == 2_000
