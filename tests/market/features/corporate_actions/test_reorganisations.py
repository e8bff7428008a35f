"""Reorganisations of free units: amounts, elections, funding, and the closed register."""

import csv
from dataclasses import replace
from decimal import Decimal
from itertools import groupby

import pytest

from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.history.causes import causes_of
from p2pledger.market.history.report import reported_items
from p2pledger.market.holdings.due import Postponed
from p2pledger.market.overview import views
from p2pledger.primitives.chain.transactions import Define, Issue, Lock, Transfer
from p2pledger.primitives.chain.validity import SHORT_LEAD_MS
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, WithdrawAction
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.reorganisations import AssetAmount, Outturns, ReorganisationStatus
from p2pledger.primitives.responses.views import Actions, Tasks
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    announce,
    carry_out,
    dated,
    outturn,
    price,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.market_world import BOND, CASH, DAY_MS, OTHER_CASH, SHARE, SHARE_LABEL, account, founded
from tests.market.small_market import key

ISSUER, ALICE, BOB, CAROL = map(account, ("issuer", "alice", "bob", "carol"))
SPLIT = MANDATORY["split"]
CHOICE = terms_of(Kind.MERGER, outturn(CASH, 2), outturn(NEW_SHARE, 1, 2, option=2))


@pytest.fixture
def world():
    """Alice and Carol have 1,000 shares and 500.00 each."""
    return with_outturns(founded())


def held(world, name):
    holdings = [world.holding(name, asset) for asset in (SHARE, NEW_SHARE, CASH)]
    assert not any(each.locked for each in holdings)
    return tuple(each.free for each in holdings)


def elect(world, terms, name, units, option=1):
    world.do(Elect(account(name), terms.id, terms.asset, units, option), name)


def ask(world, kind, view, *arguments):
    return unpack(kind, views.view(world.version, world.place, key("auditor").public_key, view, arguments))


def tasks(world, name):
    return [(line.what, line.sentence) for line in ask(world, Tasks, "tasks", account(name)).lines]


def dividend(world, days, kind=ActionKind.DIVIDEND, money=CASH, amount=3):
    day = world.now_ms // DAY_MS + days
    terms = AnnounceAction(ISSUER, world.height.to_bytes(16, "big"), kind, SHARE, 1, money, amount, day, day + 1)
    world.do(terms, "issuer", "csdc")
    world.do(FundAction(terms.id, money, 2_000 * 2 * amount), "issuer")
    return terms


@pytest.mark.quick_cases("1024-cash_merger-expected5")
@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("split", (2_000, 0, 50_000)),
        ("reverse_split", (142, 0, 50_534)),
        ("stock_dividend", (1_111, 0, 50_033)),
        ("spin_off", (1_000, 285, 50_357)),
        ("merger", (0, 428, 175_285)),
        ("cash_merger", (0, 0, 300_000)),
        ("forced_conversion", (0, 333, 50_133)),
        ("lapse_of_rights", (0, 0, 50_000)),
    ],
)
@pytest.mark.parametrize("due_per_block", [1, 1_024])
def test_each_holder_gets_its_outturns(name, expected, due_per_block):
    world = with_outturns(founded(due_per_block=due_per_block))
    reorganise(world, MANDATORY[name])
    assert held(world, "alice") == held(world, "carol") == expected
    assert held(world, "issuer")[1:] == (1_000_000 - 2 * expected[1], 10_100_000 - 2 * expected[2])


@pytest.mark.slow
def test_the_bookings_of_brokers_are_reproduced(shared_data):
    with (shared_data / "corporate_actions" / "bookings.csv").open() as file:
        rows = list(csv.DictReader(file))
    assert len(rows) == 14
    old, money = asset_id("US3696041033@CSDC"), asset_id("USD@ICBC")
    for _, group in groupby(rows, lambda row: row["event"].split(",")[0] + row["kind"]):
        event, world = list(group), founded()
        first, outturns, expected = event[0], [], {}
        kind = {"reverse_split": "split", "rights_exercise": "exercise", "call": "partial_call"}.get(first["kind"])
        kind, decimals = Kind[(kind or first["kind"]).upper()], int(first["decimals"])
        units = int(first["holding"]) * 10**decimals
        world.do(Define(old, int(AssetKind.SECURITY), decimals, ISSUER, "Old"), "csdc", "issuer")
        world.do(Define(money, int(AssetKind.MONEY), 8, account("icbc"), "Dollars"), "icbc")
        world.do([Issue(old, ALICE, units), *(Issue(money, to, 10**13) for to in (ISSUER, ALICE))], "issuer", "icbc")
        for number, row in enumerate(event):
            new = old if kind is Kind.SPLIT else asset_id(("US5949181045@CSDC", "US88160R1014@CSDC")[number])
            if new != old:
                world.do(Define(new, int(AssetKind.SECURITY), decimals, ISSUER, f"New {number}"), "csdc", "issuer")
                world.do(Issue(new, ISSUER, 10**12), "issuer")
            outturns += [outturn(new, row["new"], int(row["old"]), row["fraction_price"] or 0)] * (row["new"] != "0")
            outturns += [outturn(money, row["cash_per_old"])] if row["cash_per_old"] else []
            expected[new] = Decimal(row["expected_units"]) * 10**decimals
        terms = terms_of(kind, *outturns, asset=old, price=price(first["subscription_price"] or 0))
        terms = replace(terms, money=terms.money and money, units=units * (kind is Kind.PARTIAL_CALL))
        terms = announce(world, terms)
        if terms.is_elective:
            elect(world, terms, "alice", units)
        assert carry_out(world, terms).lapsed == ""
        expected[money] = 10**13 + price(first["expected_cash"] or 0)
        expected.setdefault(old, units * (kind is Kind.SPIN_OFF))
        assert {asset: world.free("alice", asset) for asset in expected} == expected, first["event"]


def test_a_partial_call_takes_exactly_the_called_units_evenly(world):
    world.do([Transfer(ALICE, account(name), SHARE, 7) for name in ("bob", "dave", "broker")], "alice")
    before = {each: row.free for each, row in world.books.rows(Holding, SHARE)}
    cash = {each: world.books.holding(CASH, each[16:]).free for each in before}
    reorganise(world, MANDATORY["partial_call"])
    called = {each: units - world.books.holding(SHARE, each[16:]).free for each, units in before.items()}
    assert sum(called.values()) == 601
    for each, units in called.items():
        assert abs(units - before[each] * 601 / 2_000) < 1
        assert world.books.holding(CASH, each[16:]).free == cash[each] + 103 * units


def test_an_oversubscribed_tender_is_prorated_and_needs_no_issuer(world):
    world.do(Issue(CASH, BOB, 100_000), "icbc")
    terms = announce(world, replace(VOLUNTARY["tender"], by=BOB), signers=("bob", "csdc"))
    elect(world, terms, "alice", 900)
    elect(world, terms, "alice", 750)
    elect(world, terms, "carol", 250)
    carry_out(world, terms)
    assert held(world, "alice") == (625, 0, 50_000 + 375 * 275)
    assert held(world, "carol") == (875, 0, 50_000 + 125 * 275)
    assert held(world, "bob") == (500, 0, 150_000 - 500 * 275)


def test_holders_choose_among_options_and_silence_gets_the_default(world):
    terms = announce(world, CHOICE)
    assert tasks(world, "alice") == [
        ("elect", f"merger of {SHARE_LABEL}: option 1: 2 CNY@ICBC for 1; option 2: 1 US5949181045@CSDC for 2; other units get option 1")  # noqa: E501
    ]  # fmt: skip
    elect(world, terms, "alice", 601, option=2)
    elect(world, terms, "carol", 1_000, option=2)
    elect(world, terms, "carol", 0, option=2)
    assert (tasks(world, "alice"), len(tasks(world, "carol"))) == ([], 1)
    assert [
        (line.option, line.units, line.receives) for line in ask(world, Outturns, "outturns", ALICE, b"").lines
    ] == [
        (0, "399", (AssetAmount(CASH, "798.00"),)),
        (2, "601", (AssetAmount(NEW_SHARE, "300"),)),
    ]
    assert set(ask(world, ReorganisationStatus, "reorganisation", terms.id).needs) == {
        AssetAmount(CASH, "2798.00"),
        AssetAmount(NEW_SHARE, "300"),
    }
    carry_out(world, terms)
    assert (held(world, "alice"), held(world, "carol")) == ((0, 300, 129_800), (0, 0, 250_000))
    assert [(line.kind, line.status) for line in ask(world, Actions, "actions", SHARE).lines] == [("merger", "paid")]
    world.refuse("inactive", Issue(SHARE, ALICE, 1), "issuer")


def test_rights_are_distributed_traded_exercised_and_lapse(world):
    rights = asset_id("DE000TUAG000@CSDC")
    world.do(Define(rights, int(AssetKind.SECURITY), 0, ISSUER, "Rights"), "csdc", "issuer")
    world.do(Issue(rights, ISSUER, 100_000), "issuer")
    dividend(world, 0, ActionKind.RIGHTS, rights, 1)
    terms = terms_of(Kind.EXERCISE, outturn(SHARE, 1, 4), asset=rights, price=price("1.07"))
    assert "must end first" in world.refuse("bad_action", dated(world, terms), "issuer", "csdc")
    terms = announce(world, terms, days=4)
    world.pass_days(2)
    world.do([Transfer(CAROL, BOB, rights, 401), Issue(SHARE, ISSUER, 500)], "carol", "issuer")
    elect(world, terms, "bob", 401)
    elect(world, terms, "alice", 1_000)
    assert world.holding("bob", CASH) == Holding(39_300, 10_700)
    carry_out(world, terms)
    assert [held(world, name) for name in ("alice", "bob", "carol")] == [
        (1_250, 0, 23_250),
        (100, 0, 39_300),
        (1_000, 0, 50_000),
    ]
    assert held(world, "issuer") == (150, 1_000_000, 10_037_450)
    assert not any(world.books.rows(Holding, rights))


@pytest.mark.parametrize(
    ("terms", "reason"),
    [
        (terms_of(Kind.MERGER, outturn(CASH, 100), outturn(NEW_SHARE, 1, option=2)), "not funded in CNY@ICBC"),
        (terms_of(Kind.TENDER, outturn(CASH, 1), min_units=101), "too few units were tendered"),
        (terms_of(Kind.CONVERSION, outturn(OTHER_CASH, 1), outturn(CASH, 1)), "not funded in CNY@CMBC"),
    ],
)
def test_a_lapsed_action_returns_everything(world, terms, reason):
    terms = announce(world, terms)
    world.do(FundAction(terms.id, CASH, 1_000), "issuer")
    elect(world, terms, "alice", 100, option=terms.options)
    assert any(what == "fund_action" for what, _ in tasks(world, "issuer")) == reason.startswith("not funded")
    assert carry_out(world, terms).lapsed == reason
    assert (held(world, "alice"), held(world, "issuer")) == ((1_000, 0, 50_000), (0, 1_000_000, 10_000_000))
    assert ask(world, ReorganisationStatus, "reorganisation", terms.id).status == "lapsed"
    world.do(Transfer(ALICE, BOB, SHARE, 1), "alice")


@pytest.mark.parametrize(
    ("terms", "reason"),
    [
        (terms_of(Kind.SPLIT, outturn(SHARE, 10**11)), "the supply would exceed 64 bits"),
        (terms_of(Kind.PARTIAL_CALL, outturn(CASH, "0.00000001"), units=10**10), "more units are called than exist"),
    ],
)
def test_impossible_terms_lapse(world, terms, reason):
    world.do(Issue(SHARE, BOB, 10**9), "issuer")
    assert carry_out(world, announce(world, terms)).lapsed == reason


def test_a_withdrawal_returns_elections_and_funding(world):
    terms = announce(world, MANDATORY["lapse_of_rights"], days=3)
    world.do(FundAction(terms.id, NEW_SHARE, 50), "issuer")
    world.refuse("wrong_money", FundAction(terms.id, CASH, 50), "issuer")
    elect(world, terms, "alice", 58)
    world.refuse("unauthorised", WithdrawAction(terms.id), "issuer")
    world.do(WithdrawAction(terms.id), "issuer", "csdc")
    world.refuse("action_closed", Elect(CAROL, terms.id, SHARE, 58), "carol")
    world.pass_days(5)
    assert (held(world, "alice"), held(world, "issuer")) == ((1_000, 0, 50_000), (0, 1_000_000, 10_000_000))
    assert not world.version.count(Table.DUE)


def test_a_frozen_election_is_void(world):
    terms = announce(world, VOLUNTARY["tender"])
    elect(world, terms, "alice", 1_000)
    elect(world, terms, "carol", 500)
    freeze = Order(account("regulator"), account("court"), bytes(16), Power.FREEZE, account=ALICE, asset=SHARE)
    world.do(freeze, "regulator", "court")
    carry_out(world, terms)
    assert (held(world, "alice"), held(world, "carol")) == ((1_000, 0, 50_000), (500, 0, 187_500))


def test_bad_elections_are_refused_by_name(world):
    terms, split = announce(world, VOLUNTARY["conversion"]), announce(world, SPLIT, days=1)
    for election, reason in (
        (Elect(ALICE, split.id, SHARE, 1), "the action has no such option"),
        (Elect(ALICE, terms.id, SHARE, 1, 2), "the action has no such option"),
        (Elect(ALICE, terms.id, BOND, 1), "the action concerns another asset"),
        (Elect(ALICE, terms.id, SHARE, 0), "there is no election to withdraw"),
    ):
        world.refuse("bad_election", election, "alice", rule=reason)
    world.refuse("insufficient_free", Elect(ALICE, terms.id, SHARE, 1_001), "alice")
    world.pass_days(1)
    world.refuse("action_closed", Elect(ALICE, terms.id, SHARE, 3), "alice")


@pytest.mark.parametrize(
    ("terms", "reason"),
    [
        (terms_of(Kind.SPLIT, outturn(SHARE, 3, 3)), "a split of 1 for 1"),
        (terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2)), "its only outturn must be the asset itself"),
        (terms_of(Kind.SPLIT, outturn(SHARE, 0)), "an outturn of nothing"),
        (terms_of(Kind.SPLIT, outturn(CASH, 2), asset=CASH, by="icbc"), "money cannot be reorganised"),
        (terms_of(Kind.MERGER, outturn(SHARE, 2)), "the asset is its own outturn"),
        (terms_of(Kind.MERGER, outturn(CASH, 2), outturn(CASH, 1)), "an option names an asset twice"),
        (terms_of(Kind.MERGER, outturn(CASH, 2, option=2)), "an option has no outturn"),
        (terms_of(Kind.MERGER, outturn(CASH, 2), units=5), "only a call or a tender has units"),
        (terms_of(Kind.MERGER, outturn(CASH, 2), default=2), "the default is no option"),
        (terms_of(Kind.MERGER, outturn(NEW_SHARE, 2), price=1), "only an exercise has a subscription price"),
        (terms_of(Kind.TENDER, outturn(CASH, 2), default=1), "a tender has no default"),
        (terms_of(Kind.PARTIAL_CALL, outturn(CASH, 2)), "a partial call needs the units called"),
        (replace(MANDATORY["reverse_split"], money=b""), "a price needs money"),
        (replace(SPLIT, money=CASH), "money without a price"),
    ],
)
def test_inconsistent_terms_are_refused_by_name(world, terms, reason):
    world.refuse("bad_action", dated(world, terms), "issuer", "csdc", "icbc", rule=reason)


def test_only_the_issuer_with_the_depository_changes_units(world):
    takeover = dated(world, replace(MANDATORY["cash_merger"], by=BOB))
    for signers in (("bob", "csdc"), ("bob", "issuer"), ("issuer", "csdc")):
        world.refuse("unauthorised", takeover, *signers)
    world.do(takeover, "bob", "issuer", "csdc")
    world.refuse("identifier_used", takeover, "bob", "issuer", "csdc")


def test_no_action_outlasts_a_change_of_the_units_that_it_names(world):
    announce(world, VOLUNTARY["conversion"], days=5)
    for asset in (SHARE, NEW_SHARE):
        split = terms_of(Kind.SPLIT, outturn(asset, 2), asset=asset)
        assert "must end first" in world.refuse("bad_action", dated(world, split, 5), "issuer", "csdc")
    announce(world, split, days=6)
    late = dated(world, VOLUNTARY["conversion"], 6)
    assert "changes the units first" in world.refuse("bad_action", late, "issuer", "csdc")


def test_nobody_mixes_old_and_new_units():
    world = with_outturns(founded(due_per_block=1))
    terms = announce(world, SPLIT)
    carry_out(world, terms, until=Step.CONVERT_POSITIONS)
    world.refuse("register_closed", Transfer(ALICE, BOB, SHARE, 1), "alice")
    assert {world.free(name, SHARE) for name in ("alice", "carol")} == {1_000, 2_000}
    world.refuse("register_closed", Transfer(ALICE, BOB, SHARE, 1_500), "alice")
    world.do(Transfer(ALICE, BOB, BOND, 1), "alice")
    carry_out(world, terms)
    world.do(Transfer(ALICE, BOB, SHARE, 1_500), "alice")
    assert not any(world.books.rows(Postponed))


@pytest.mark.quick_cases("1024")
@pytest.mark.parametrize("due_per_block", [1, 1_024])
def test_record_dates_keep_their_order_after_an_outage(due_per_block):
    world = with_outturns(founded(due_per_block=due_per_block))
    tender = announce(world, VOLUNTARY["tender"])
    elect(world, tender, "alice", 500)
    for days in range(3):
        dividend(world, days, amount=10**days)
    announce(world, SPLIT, days=1)
    announce(world, terms_of(Kind.SPLIT, outturn(BOND, 3), asset=BOND), days=1)
    world.wait_until(world.now_ms + 10 * DAY_MS)
    world.pass_days(40)
    assert held(world, "carol") == (2_000, 0, 50_000 + 1_000 * 1 + 1_000 * 10 + 2_000 * 100)
    assert held(world, "alice") == (1_000, 0, 50_000 + 137_500 + 1_000 * 1 + 500 * 10 + 1_000 * 100)
    assert world.free("bob", BOND) == 3_000


def test_a_statement_shows_units_fraction_and_price_together(world):
    terms = announce(world, MANDATORY["reverse_split"])
    world.wait_until(require_action(world.books, terms.id).record_ms)
    before = world.version
    outcome = world.wait_until(world.now_ms + SHORT_LEAD_MS + 1)
    text = "split of US0378331005@CSDC: 1,000 units became 142"
    causes = causes_of(before, world.version, reported_items(outcome, []))[ALICE]
    assert [(each[0], each[2]) for each in causes] == [
        ("split", text),
        ("cash_in_lieu", f"{text}; 6/7 of a unit at 6.24"),
    ]


def test_a_finished_reorganisation_retires():
    world = with_outturns(founded(retention_days=1))
    terms = reorganise(world, MANDATORY["merger"])
    assert require_action(world.books, terms.id).status is ActionStatus.PAID
    world.pass_days(4)
    assert [key[0] for key, _ in world.version.scan(Table.CORPORATE_ACTIONS)] == [18, 23, 28], "only its ratio stays"
    world.refuse("retired", WithdrawAction(terms.id), "issuer", "csdc")


def test_forecasts_round_each_position_as_the_conversion_does(world):
    world.do(Transfer(ALICE, account("bob"), SHARE, 6), "alice")
    world.do(Lock(ALICE, SHARE, 4, ISSUER), "alice")
    terms = announce(world, MANDATORY["reverse_split"])
    needs = ask(world, ReorganisationStatus, "reorganisation", terms.id).needs
    [line] = ask(world, Outturns, "outturns", ALICE, b"").lines
    # Positions of 990, 4, 6 and 1,000 leave 3, 4, 6 and 6 sevenths at 6.24. The 2,000 together would leave 5.
    assert [each.amount for each in needs] == ["16.91"]
    assert [each.amount for each in line.receives] == ["141", "6.23"]
    carry_out(world, terms)
    assert ask(world, ReorganisationStatus, "reorganisation", terms.id).needs == needs
