"""The whole effect of close-outs, income, joint settlement and reorganisations on repos (docs/market/repos.md).

Day 0 is a Monday. Alice gives 100 bonds for 90.00, unless a case says otherwise. No shortfall is called.
"""

from copy import copy
from dataclasses import replace
from functools import cache

import pytest

from p2pledger.market.features.repo.rows import RepoUnder, ShortRepo, debts_under, require_agreement, require_repo
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.market.repos import (
    CloseOutRepos,
    DeliverRepoPart,
    IncomeTo,
    MoveRepoMargin,
    NovateRepo,
    PairOffRepos,
    RepriceRepo,
    RollRepo,
    SubstituteRepo,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority
from tests.market.features.contracts.endings import debts, holdings, leave, quote
from tests.market.features.corporate_actions import open_trades
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    outturn,
    reorganise,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import announced, fund, gains, money_of
from tests.market.features.instruments.suspensions import suspend
from tests.market.features.repo.repos import (
    ALICE,
    BOB,
    BOTH,
    CAROL,
    DAILY,
    DAVE,
    PLEDGED_REPO,
    TERMS,
    TITLE,
    repo,
    started,
    until,
)
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import HOUR_MS, TODAY, at, calendar, salt

NO_CALLS = replace(TERMS, threshold=10**9, grace_days=0)
CSDC = account("csdc")
CUT_OFF_MS = at(TODAY + 1, 16, ms=999)


@cache
def _market():
    world = with_outturns(founded())
    world.witnessed = False  # The core has no rules of repos.
    world.do([calendar(), NO_CALLS, replace(NO_CALLS, other=CAROL)], "operator", "carol", *BOTH)
    quote(world, {BOND: "1", SHARE: "2"})
    return world


@pytest.fixture
def world():
    return copy(_market())


def row(world, identifier):
    return require_repo(world.books, identifier)


def statuses(world, *identifiers):
    return [row(world, each).status.name.lower() for each in identifiers]


# Close-outs


def closed_out(world, kind, closing, margin, prices):
    """The other side cannot end the repo on Tuesday. Return Alice's gains from the close-out, and the debts."""
    failing = "bob" if closing == "alice" else "alice"
    identifier = started(world, kind, end_day=TODAY + 1)
    for (name, asset), units in margin.items():
        other = BOB if name == "alice" else ALICE
        pledge = MoveRepoMargin(account(name), other, CASH, asset, units)
        world.do([Issue(asset, account(name), units), pledge], name, "icbc", "issuer")
    leave(world, failing)
    if failing == "bob":
        leave(world, "bob", 0, BOND)
    world.do(replace(NO_CALLS, greatest_age=0), *BOTH)
    run(world, at(TODAY + 1, 16, 1))
    quote(world, prices, 1)
    before = holdings(world)
    world.do(CloseOutRepos(account(closing), account(failing), CASH), closing)
    world.pass_days(0.001)
    agreement = require_agreement(world.books, TERMS.id)
    assert (statuses(world, identifier), agreement.open_count, agreement.next_ms) == (["closed_out"], 0, 0)
    assert not [each for kind in (RepoUnder, ShortRepo) for each in world.books.rows(kind)]
    assert not any(world.holding(name, asset).locked for name in BOTH for asset in before)
    changes = {asset: units - before[asset] for asset, units in holdings(world).items() if units != before[asset]}
    return changes, debts(world)


BOBS_SHARES, ALICES_MONEY = {("bob", SHARE): 10}, {("alice", CASH): 500}


@pytest.mark.parametrize(
    ("margin", "prices", "changes", "owed"),
    [
        pytest.param(ALICES_MONEY, {BOND: "1"}, {}, {("bob", CASH): 1_000}, id="the buyer owes"),
        pytest.param(BOBS_SHARES, {BOND: "1", SHARE: "2"}, {SHARE: 5}, {}, id="his margin pays"),
        pytest.param(BOBS_SHARES, {BOND: "1", SHARE: "3"}, {SHARE: 4, CASH: -200}, {}, id="with change"),
        pytest.param(BOBS_SHARES, {BOND: "0.9"}, {}, {}, id="nobody owes"),
        pytest.param(BOBS_SHARES, {BOND: "0.8"}, {CASH: -1_000}, {}, id="the seller owes"),
        pytest.param(
            BOBS_SHARES | {("alice", SHARE): 3},
            {BOND: "1"},
            {SHARE: 10},
            {("bob", CASH): 1_000, ("alice", SHARE): (10, CASH)},
            id="his margin has no price",
        ),
        pytest.param(
            BOBS_SHARES | ALICES_MONEY,
            {SHARE: "2"},
            {SHARE: 10},
            {("bob", BOND): 100, ("alice", CASH): (9_000, BOND), ("alice", SHARE): (10, BOND)},
            id="the bonds have no price",
        ),
    ],
)
def test_a_seller_closes_out_a_buyer_that_has_sold_the_bonds(world, margin, prices, changes, owed):
    assert closed_out(world, TITLE, "alice", margin, prices) == (changes, owed)


@pytest.mark.parametrize(
    ("kind", "margin", "prices", "changes", "owed"),
    [
        pytest.param(PLEDGED_REPO, BOBS_SHARES, {BOND: "1"}, {BOND: -90}, {}, id="the pledge pays"),
        pytest.param(PLEDGED_REPO, ALICES_MONEY, {BOND: "1"}, {CASH: -500, BOND: -85}, {}, id="margin first"),
        pytest.param(
            PLEDGED_REPO, {("alice", SHARE): 3}, {BOND: "0.9"}, {BOND: -100}, {}, id="unpriced margin returns"
        ),
        pytest.param(
            PLEDGED_REPO,
            {("alice", SHARE): 3} | BOBS_SHARES,
            {BOND: "0.8999"},
            {BOND: -100, SHARE: -3},
            {("alice", CASH): 1, ("bob", SHARE): (3, CASH)},
            id="unpriced margin passes",
        ),
        pytest.param(TITLE, {}, {BOND: "1"}, {CASH: 1_000}, {}, id="the surplus returns"),
        pytest.param(
            TITLE, {}, {}, {}, {("alice", CASH): 9_000, ("bob", BOND): (100, CASH)}, id="the bonds have no price"
        ),
    ],
)
def test_a_buyer_closes_out_a_seller_that_has_no_money(world, kind, margin, prices, changes, owed):
    assert closed_out(world, kind, "bob", margin, prices) == (changes, owed)


@pytest.mark.parametrize(("failing", "end", "interest"), [("alice", 2, 18), ("bob", 1, 9)])
def test_a_close_out_counts_late_days_only_against_a_late_seller(world, failing, end, interest):
    identifier = started(world, end_day=TODAY + 1, rate=DAILY)
    leave(world, failing, 0, CASH if failing == "alice" else BOND)
    run(world, at(TODAY + 2, 9))
    world.do(CloseOutRepos(ALICE, BOB, CASH, agreed=True), *BOTH)
    agreement = require_agreement(world.books, TERMS.id)
    assert (row(world, identifier).end_day, agreement.net_payer, agreement.net_sum) == (
        TODAY + end,
        BOB,
        1_000 - interest,
    )


# Income


@pytest.mark.parametrize(
    ("end", "event", "record", "is_passed_on"),
    [
        pytest.param(0, "", 1, True, id="open-ended"),
        pytest.param(1, "", 1, False, id="ended"),
        pytest.param(1, "roll", 1, True, id="rolled"),
        pytest.param(1, "late seller", 1, True, id="the seller fails to repay"),
        pytest.param(1, "outage", 1, False, id="the ledger ends it late"),
        pytest.param(1, "roll and outage", 1, True, id="the ledger rolls it late"),
    ],
)
def test_a_pledge_passes_on_income_for_its_agreed_term(world, end, event, record, is_passed_on):
    """Alice and Bob have 1,000 bonds each, and a bond brings 0.15."""
    identifier = started(world, PLEDGED_REPO, end_day=end and TODAY + end, income=IncomeTo.BUYER)
    fund(world, announced(world, record_day=TODAY + record, payment_day=TODAY + 3))
    if "roll" in event:
        world.do(RollRepo(identifier, TODAY + 9), *BOTH)
    if event == "late seller":
        leave(world, "alice")
    run(world, at(TODAY + 1, 13))
    if "outage" in event:
        world.wait_until(at(TODAY + 2, 9))
    run(world, at(TODAY + 2, 23))
    before = money_of(world)
    run(world, at(TODAY + 3, 1))
    assert gains(world, before) == {"alice": 15_000 - 1_500 * is_passed_on, "bob": 15_000 + 1_500 * is_passed_on}


def test_the_redemption_of_a_pledge_is_no_income(world):
    before = money_of(world)
    identifier = started(world, PLEDGED_REPO, income=IncomeTo.BUYER)
    fund(world, announced(world, kind=ActionKind.REDEMPTION, per=1, amount=100), 200_000)
    until(world, 4)
    assert (statuses(world, identifier), gains(world, before)) == (["ended"], {"alice": 100_000, "bob": 100_000})


@pytest.mark.parametrize(("has_income", "expected"), [(True, "ok"), (False, "bad_repo")])
def test_margin_can_secure_income_that_is_owed_after_the_last_repo(world, has_income, expected):
    started(world, end_day=TODAY + 1)
    if has_income:
        fund(world, announced(world, payment_day=TODAY + 3))
    until(world, 1)
    assert world.judged(MoveRepoMargin(BOB, ALICE, CASH, CASH, 100), "bob")[0] == expected


# Steps


def test_a_start_moves_when_its_date_is_closed(world):
    world.do(made := repo(start_day=TODAY + 1), *BOTH)
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 1, "storm"), "operator")
    until(world, 1)
    assert (statuses(world, made.id), row(world, made.id).next_ms) == (["pending"], at(TODAY + 2, 14))
    until(world, 2)
    assert (row(world, made.id).start_day, world.free("bob", BOND)) == (TODAY + 2, 1_100)


@pytest.mark.parametrize("rolled", [(0,), (1,), (0, 1)])
def test_a_pairing_passes_to_the_successors_of_rolled_repos(world, rolled):
    pair = [started(world, end_day=TODAY + 1) for _ in range(2)]
    world.do([PairOffRepos(*pair), *(RollRepo(pair[each], TODAY + 3) for each in rolled)], *BOTH)
    until(world, 1)
    first, second = (row(world, (row(world, each).successors or [each])[0]) for each in pair)
    assert (first.paired_with, second.paired_with) == (second.id, first.id)
    assert world.free("bob", BOND) == 1_000 + 100 * len(rolled)


@pytest.mark.parametrize(("price", "expected"), [("0.001", "bad_repo"), ("0.0012", "ok")])
def test_a_repricing_leaves_something_owed_after_negative_interest(world, price, expected):
    """The interest is -0.09, and the bonds cover 0.09 or 0.10."""
    identifier = started(world, rate=read_rate("-36.5%"))
    run(world, at(TODAY + 1, 9))
    quote(world, {BOND: price}, 1)
    assert world.judged(RepriceRepo(identifier), *BOTH)[0] == expected


def test_after_a_repricing_a_seller_still_owes_interest_for_its_own_late_days(world):
    """The buyer is late on Tuesday, and the seller on Wednesday."""
    identifier = started(world, end_day=TODAY + 1, rate=DAILY)
    leave(world, "bob", 0, BOND)
    run(world, at(TODAY + 2, 9))
    world.do(RepriceRepo(identifier), *BOTH)
    leave(world, "bob", 100, BOND)
    leave(world, "alice")
    until(world, 2, 17)
    leave(world, "alice", 10_000)
    until(world, 3)
    assert (statuses(world, identifier), world.free("alice", CASH)) == (["ended"], 10_000 - 9_018)


@pytest.mark.parametrize(("frozen", "expected"), [(SHARE, "ok"), (BOND, "order_stops")])
def test_only_an_order_over_the_sellers_own_pledges_stops_a_roll(world, frozen, expected):
    identifier = started(world, PLEDGED_REPO)
    world.do(MoveRepoMargin(BOB, ALICE, CASH, CASH, 100), "bob")
    orders = [by_authority(power=Power.FREEZE, account=x, asset=asset) for x, asset in ((ALICE, frozen), (BOB, CASH))]
    world.do(orders, "regulator", "court")
    assert world.judged(RollRepo(identifier, TODAY + 4), *BOTH)[0] == expected


def test_a_roll_leaves_a_former_partners_new_pairing_alone(world):
    first, second, third = (started(world, end_day=TODAY + 1) for _ in range(3))
    world.do([PairOffRepos(first, second), PairOffRepos(second, third), RollRepo(first, TODAY + 3)], *BOTH)
    until(world, 1)
    assert (statuses(world, first, second, third), row(world, second).paired_with) == (
        ["replaced", "ended", "ended"],
        third,
    )


@pytest.mark.parametrize(("last_block_ms", "expected"), [(CUT_OFF_MS - 1, "bad_repo"), (CUT_OFF_MS, "ok")])
def test_an_outage_gives_another_hour_unless_the_deadline_has_passed(world, last_block_ms, expected):
    identifier = started(world, end_day=TODAY + 1)
    leave(world, "alice")
    run(world, last_block_ms)
    world.wait_until(at(TODAY + 3, 9))
    deadline_ms = CUT_OFF_MS if expected == "ok" else at(TODAY + 3, 10)
    assert row(world, identifier).delay.deadline_ms == deadline_ms
    assert world.judged(CloseOutRepos(BOB, ALICE, CASH), "bob")[0] == expected


def test_a_substitution_that_makes_the_buyer_short_ends_the_sellers_call_at_once(world):
    identifier = started(world)
    quote(world, {BOND: "0.8"}, 1)
    world.do(TERMS, *BOTH)
    until(world, 1)
    assert require_agreement(world.books, TERMS.id).called == 1_800
    world.do(SubstituteRepo(identifier, SHARE, 100), *BOTH)
    assert require_agreement(world.books, TERMS.id).called == 0
    world.block()
    assert [(each.debtor, each.amount) for each in require_agreement(world.books, TERMS.id).calls] == [(BOB, 7_000)]


# Joint settlement


def refinancing(world, *new):
    """Alice's repo with Bob ends on Tuesday, when she has neither money nor free bonds, and others start."""
    old = started(world, end_day=TODAY + 1)
    world.do(new, "alice", "carol")
    leave(world, "alice")
    leave(world, "alice", 0, BOND)
    return old


def with_carol(**terms):
    return repo(buyer=CAROL, start_day=TODAY + 1, **terms)


@pytest.mark.parametrize(
    ("cash", "units", "expected"),
    [(9_000, 100, ["ended", "running"]), (8_999, 100, ["running", "pending"]), (9_000, 101, ["running", "pending"])],
)
def test_a_refinancing_settles_if_it_covers_the_money_and_the_collateral(world, cash, units, expected):
    old = refinancing(world, new := with_carol(cash=cash, units=units))
    until(world, 1)
    has_settled = expected[0] == "ended"
    assert statuses(world, old, new.id) == expected
    assert (world.free("carol", BOND), world.free("bob", CASH)) == ((100, 50_000) if has_settled else (0, 41_000))
    assert len(list(world.books.rows(ShortRepo))) == (0 if has_settled else 4)


def test_paired_repos_take_no_part_in_a_refinancing(world):
    new = [with_carol(units=50), with_carol(units=50)]
    old = refinancing(world, *new)
    world.do(PairOffRepos(new[0].id, new[1].id), "alice", "carol")
    until(world, 1, 15)
    assert statuses(world, old, *(each.id for each in new)) == ["running", "pending", "pending"]


@pytest.mark.parametrize(
    ("cash", "obstacle", "expected"),
    [
        (9_000, "", ["ended", "running"]),
        (8_999, "", ["running", "running"]),
        (9_000, "suspension", ["running", "pending"]),
        (9_000, "closed day", ["running", "pending"]),
    ],
)
def test_a_retry_starts_the_late_repo_that_funds_it_if_that_may_settle(world, cash, obstacle, expected):
    """Carol was short at 14:30, on a calendar of their own. She has the money when the end is retried at 15:00."""
    later = calendar("LATER", settlement=14 * 60 + 30)
    world.do([later, replace(NO_CALLS, other=CAROL, calendar="LATER")], "operator", "alice", "carol")
    old = refinancing(world, new := with_carol(asset=SHARE, cash=cash))
    leave(world, "carol")
    run(world, at(TODAY + 1, 14, 45))
    leave(world, "carol", cash)
    if obstacle == "suspension":
        suspend(world, SHARE)
    elif obstacle:
        world.do(CloseDay(account("operator"), "LATER", TODAY + 1, "storm"), "operator")
    until(world, 1, 15)
    assert statuses(world, old, new.id) == expected
    assert row(world, old).next_ms == (0 if expected[0] == "ended" else at(TODAY + 1, 16))


# Reorganisations


@pytest.mark.parametrize("kind", [TITLE, PLEDGED_REPO])
def test_outturns_join_the_collateral_of_the_repos_in_that_share_only(world, kind):
    """Seven shares bring two new ones, and are then split."""
    in_shares, in_bonds = (started(world, kind, asset=each, units=70, end_day=TODAY + 9) for each in (SHARE, BOND))
    reorganise(world, MANDATORY["spin_off"])
    assert row(world, in_shares).collateral == {SHARE: 70, NEW_SHARE: 20}
    reorganise(world, MANDATORY["split"])
    assert [row(world, each).collateral for each in (in_shares, in_bonds)] == [{SHARE: 140, NEW_SHARE: 20}, {BOND: 70}]
    world.do(SubstituteRepo(in_shares, BOND), *BOTH)
    assert (world.free("alice", SHARE), row(world, in_shares).outturns) == (2_000, ())


@pytest.mark.parametrize(
    ("action", "rules", "collateral"),
    [
        ("spin_off", None, {SHARE: 70, NEW_SHARE: 20}),
        ("spin_off", {"most_holders": 99}, {SHARE: 70, NEW_SHARE: 20}),
        ("spin_off", {"most_share_ppm": 999_999}, None),
        ("merger", None, {NEW_SHARE: 30, CASH: 8_750}),
        ("merger", {"most_holders": 99}, None),
        ("lapse_of_rights", None, None),
    ],
)
def test_a_repo_that_has_not_started_is_cancelled_unless_it_can_promise_the_outturns(world, action, rules, collateral):
    world.do(made := repo(asset=SHARE, units=70, start_day=TODAY + 2), *BOTH)
    if rules:
        world.do(
            [Transfer(account("issuer"), DAVE, NEW_SHARE, 9), SetHolderRules(CSDC, NEW_SHARE, **rules)],
            "issuer",
            "csdc",
        )
    reorganise(world, MANDATORY[action])
    expected = (["pending"], collateral) if collateral else (["cancelled"], {SHARE: 70})
    assert (statuses(world, made.id), row(world, made.id).collateral) == expected


@pytest.mark.parametrize(("units", "outturns"), [(3, 0), (4, 1), (69, 19)])
def test_a_partial_repurchase_takes_its_share_of_the_outturns_rounded_down(world, units, outturns):
    identifier = started(world, asset=SHARE, units=70, cash=7_000, end_day=TODAY + 1)
    reorganise(world, MANDATORY["spin_off"])
    before = world.free("bob", NEW_SHARE), world.free("bob", CASH)
    world.do(part := DeliverRepoPart(identifier, salt(), SHARE, units), *BOTH)
    assert (world.free("bob", NEW_SHARE), world.free("bob", CASH)) == (before[0] - outturns, before[1] + 100 * units)
    assert row(world, part.id).collateral == {SHARE: 70 - units, NEW_SHARE: 20 - outturns}


@pytest.mark.parametrize(("is_in_use", "received"), [(True, [NEW_SHARE]), (False, [])])
def test_an_amendment_keeps_only_the_outturns_that_are_in_use(world, is_in_use, received):
    started(world, PLEDGED_REPO, asset=SHARE if is_in_use else BOND, units=70)
    reorganise(world, MANDATORY["spin_off"])
    world.do(NO_CALLS, *BOTH)
    assert [each.asset for each in require_agreement(world.books, TERMS.id).received] == received


@pytest.mark.parametrize(("action", "expected"), [("merger", "ok"), ("cash_merger", "bad_repo")])
def test_a_novation_accepts_money_only_next_to_a_security(world, action, expected):
    world.do(replace(NO_CALLS, by=CAROL), "carol", "bob")
    identifier = started(world, asset=SHARE, units=70)
    reorganise(world, MANDATORY[action])
    assert world.judged(NovateRepo(identifier, CAROL), "carol", *BOTH)[0] == expected


def test_substituted_collateral_is_no_outturn(world):
    identifier = started(world, asset=SHARE, units=70)
    reorganise(world, MANDATORY["merger"])
    assert row(world, identifier).is_replaced
    world.do(SubstituteRepo(identifier, BOND), *BOTH)
    assert (row(world, identifier).is_replaced, world.free("bob", NEW_SHARE)) == (False, 0)


def test_an_open_call_stands_while_a_merger_leaves_the_collateral_without_a_price(world):
    started(world, PLEDGED_REPO, asset=SHARE, units=70)
    world.do([CorrectValue(account("auditor"), asset_text(SHARE), TODAY, "1.5", "typo")], "auditor")
    world.do(replace(TERMS, greatest_age=0, grace_days=3), *BOTH)
    reorganise(world, MANDATORY["merger"])
    until(world, 1, 9)
    assert [(each.debtor, each.amount) for each in require_agreement(world.books, TERMS.id).calls] == [(ALICE, 2_800)]


def test_rights_that_are_owed_as_income_follow_their_own_split(world):
    started(world, asset=SHARE, units=70, end_day=TODAY + 9)
    leave(world, "bob", 0, SHARE)
    open_trades.pay(world, "rights")
    run(world, at(TODAY + 1, 17))
    reorganise(world, terms_of(ReorganisationKind.SPLIT, outturn(NEW_SHARE, 3), asset=NEW_SHARE))
    assert [(each.payer, each.money, each.total) for each in debts_under(world.books, TERMS.id)] == [
        (BOB, NEW_SHARE, 3 * 140)
    ]
    world.do(Transfer(DAVE, BOB, NEW_SHARE, 3 * 140), "dave")
    until(world, 2)
    assert (debts_under(world.books, TERMS.id), world.free("alice", NEW_SHARE)) == ([], 3 * 2_000)


# The costs of tasks (docs/reference/protocol/scheduled-tasks.md)


def costs(world, time_ms):
    """Return the cost of the block at a time. It includes the valuations that its steps make due."""
    run(world, time_ms - 1)
    return world.wait_until(time_ms).due.cost


@pytest.mark.parametrize(("repos", "actions", "owed", "cost"), [(1, 0, 0, 5), (3, 0, 0, 7), (1, 1, 0, 6), (1, 1, 1, 7)])
def test_a_valuation_costs_4_and_1_for_each_repo_action_and_debt(world, repos, actions, owed, cost):
    for _ in range(repos):
        started(world)
    if actions:
        fund(world, announced(world, record_day=TODAY + 1 - owed, payment_day=TODAY + 2))
    assert costs(world, at(TODAY + 1, 14)) == cost


@pytest.mark.parametrize(("is_closed", "cost"), [(False, 16 + 6), (True, 8 + 8 + 6)])
def test_a_step_costs_8_for_each_repo(world, is_closed, cost):
    """The pair starts in one task. On a closed day each has its own."""
    pair = [repo(start_day=TODAY + 1) for _ in range(2)]
    world.do(pair, *BOTH)
    world.do(PairOffRepos(pair[0].id, pair[1].id), *BOTH)
    if is_closed:
        world.do(CloseDay(account("operator"), "TARGET", TODAY + 1, "storm"), "operator")
    assert costs(world, at(TODAY + 1, 14)) == cost


def test_a_late_repo_that_would_fund_a_step_adds_8_to_its_cost(world):
    """The first attempt finds no late repo, and the second finds the first. Each agreement is then valued."""
    refinancing(world, with_carol(cash=8_999))
    assert costs(world, at(TODAY + 1, 14)) == 8 + (8 + 8) + 2 * 5


@pytest.mark.parametrize(("funding", "expected"), [(40_000, []), (0, [(BOB, 1_500, at(TODAY + 2) + HOUR_MS)])])
def test_income_is_collected_once_the_issuer_has_paid_and_is_awaited_hourly(world, funding, expected):
    started(world)
    leave(world, "issuer")
    action = announced(world, payment_day=TODAY + 2)
    if funding:
        leave(world, "issuer", funding)
        fund(world, action)
    run(world, at(TODAY + 2, 0, 2))
    waiting = [(each.payer, each.total, each.next_ms) for each in debts_under(world.books, TERMS.id)]
    assert waiting == expected
