"""Repos and pledges: title, income, margin calls, defaults and close-out. Alice and bob have 1,000 bonds and 500.00."""

from __future__ import annotations

from dataclasses import replace

import pytest

from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.money import Quarantine
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import (
    ChangeRepoRate,
    CloseOutRepos,
    DeliverRepoPart,
    EndRepo,
    IncomeTo,
    MoveRepoMargin,
    NovateRepo,
    Obtained,
    PairOffRepos,
    RepoKind,
    RepriceRepo,
    RollRepo,
    SubstituteRepo,
)
from p2pledger.primitives.responses.repos import Repos
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.servicing import announced, fund, gains, money_of, told
from tests.market.features.repo.repos import (
    ALICE,
    BOB,
    BOTH,
    CAROL,
    CLOSE_OUT,
    DAILY,
    DAVE,
    ELIGIBLE,
    PLEDGE,
    PLEDGED_REPO,
    TERMS,
    TITLE,
    agreement,
    called,
    line,
    publish,
    repo,
    spend,
    started,
    tasks,
    until,
)
from tests.market.features.repo.repos import world as world
from tests.market.market_world import BOND, BOND_ACROSS, CASH, SHARE, World, account, with_money
from tests.market.trading import TODAY, at, salt


@pytest.mark.parametrize(("kind", "pledged", "paid"), [(PLEDGE, 100, 0), (PLEDGED_REPO, 100, 9_000), (TITLE, 0, 9_000)])
def test_where_collateral_and_cash_are(world: World, kind: RepoKind, pledged: int, paid: int) -> None:
    started(world, kind, rate=DAILY)
    assert (world.holding("alice", BOND).locked, world.free("bob", BOND)) == (pledged, 1_100 - pledged)
    assert world.free("alice", CASH) == 50_000 + paid
    until(world, 3)
    assert (world.free("alice", BOND), world.free("alice", CASH)) == (1_000, 50_000 + paid - 9_027)
    assert next_due_ms(world.version) is None


def test_only_the_buyer_releases_a_pledge(world: World) -> None:
    pledge = started(world, PLEDGE, end_day=0)
    world.refuse("not_permitted", EndRepo(pledge, by=ALICE, release=True), "alice")
    world.do(EndRepo(pledge, by=BOB, release=True), "bob")
    assert (world.free("alice", BOND), world.free("alice", CASH)) == (1_000, 50_000)


def test_notice_ends_an_open_repo_on_the_next_business_day(world: World) -> None:
    opened, fixed = started(world, end_day=0), started(world)
    world.refuse("bad_repo", EndRepo(fixed, by=BOB), "bob")
    world.refuse("bad_repo", EndRepo(opened, TODAY + 700, ALICE), "alice")
    world.refuse("not_permitted", EndRepo(opened, by=CAROL), "carol")
    until(world, 4)
    world.do(EndRepo(opened, by=BOB), "bob")
    until(world, 7)
    assert (line(world, opened).status, line(world, opened).end_day) == ("ended", TODAY + 7)


# Income


@pytest.mark.quick_cases("0-1-1500")
@pytest.mark.parametrize(
    ("kind", "income", "to_bob"),
    [
        (TITLE, IncomeTo.SELLER, 0),
        (PLEDGED_REPO, IncomeTo.SELLER, 0),
        (PLEDGE, IncomeTo.BUYER, 1_500),
    ],
)
def test_income_reaches_whom_the_terms_name_when_the_issuer_pays(
    world: World, kind: RepoKind, income: IncomeTo, to_bob: int
) -> None:
    started(world, kind, income=income, largest_piece=33)
    fund(world, announced(world, calendar="TARGET"))
    before = money_of(world)
    until(world, 1, 13)
    assert gains(world, before) == {}
    for day in (1, 2):
        until(world, day)
        assert gains(world, before) == {"alice": 15_000 - to_bob, "bob": 15_000 + to_bob}


def test_a_buyer_who_has_sold_the_bonds_pays_their_income_but_not_before_a_late_issuer(world: World) -> None:
    started(world)
    spend(world, "bob", BOND)
    action, before = announced(world), money_of(world)
    until(world, 2)
    assert gains(world, before) == {}
    fund(world, action)
    until(world, 2, 15)
    assert gains(world, before) == {"alice": 15_000, "bob": -1_500, "dave": 16_500}


@pytest.mark.slow
def test_a_buyer_passes_on_only_the_part_that_the_issuer_paid_and_its_claim_for_the_rest(world: World) -> None:
    started(world, end_day=TODAY + 60)
    world.do(Transfer(account("issuer"), account("icbc"), CASH, world.free("issuer", CASH) - 10_000), "issuer")
    announced(world)
    before = money_of(world)
    for day in (2, 32, 33):
        until(world, day)
    assert gains(world, before) == {"alice": 5_000, "bob": 5_000}
    assert [row.amount for _, row in world.books.rows(Obligation)] == [10_000, 10_000]


def test_the_record_day_decides_whatever_happens_to_repos_after_it(world: World) -> None:
    before = money_of(world)
    changed = started(world)
    started(world, end_day=TODAY + 1)
    started(world, start_day=TODAY + 1, units=50)
    fund(world, announced(world, payment_day=TODAY + 4))
    world.do(SubstituteRepo(changed, SHARE), *BOTH, at_ms=at(TODAY + 1))
    until(world, 4)
    assert gains(world, before) == {"alice": 15_000, "bob": 15_000}


@pytest.mark.quick_cases("1")
@pytest.mark.parametrize("kind", [PLEDGED_REPO, TITLE])
def test_the_seller_gets_the_money_of_collateral_that_is_redeemed(world: World, kind: RepoKind) -> None:
    before = money_of(world)
    publish(world, 1, "0.5")
    identifier = started(world, kind, cash=4_500)
    fund(world, announced(world, kind=ActionKind.REDEMPTION, per=1, amount=50), 100_000)
    until(world, 4)
    assert (line(world, identifier).status, gains(world, before)) == ("ended", {"alice": 50_000, "bob": 50_000})


# Margin


def test_a_call_is_met_by_securities_less_their_haircut(world: World) -> None:
    called(world)
    assert (agreement(world).called, agreement(world).deadline_ms) == (1_800, at(TODAY + 2, 16, ms=999))
    assert (tasks(world, "alice"), tasks(world, "bob")) == (["move_repo_margin"], ["wait"])
    margin = MoveRepoMargin(ALICE, BOB, CASH, SHARE, 10)
    world.do(margin, "alice")
    until(world, 2)
    assert (agreement(world).called, agreement(world).deadline_ms) == (200, at(TODAY + 2, 16, ms=999))
    world.do(margin, "alice")
    assert tasks(world, "alice") == []
    world.refuse("margin_short", replace(margin, amount=9, withdraw=True), "alice")
    world.do(replace(margin, amount=8, withdraw=True), "alice")
    until(world, 7)
    assert world.free("alice", SHARE) == 1_000


@pytest.mark.parametrize(("kind", "call"), [(TITLE, (BOB, 1_800)), (PLEDGED_REPO, (b"", 0))])
def test_a_buyer_is_called_only_if_he_has_title(world: World, kind: RepoKind, call: tuple[bytes, int]) -> None:
    called(world, kind, "1.2")
    assert (agreement(world).debtor, agreement(world).called) == call


def test_free_money_meets_a_call_at_its_deadline_and_helps_to_repurchase(world: World) -> None:
    identifier = called(world)
    world.do(Transfer(ALICE, DAVE, CASH, 50_000), "alice")
    until(world, 2, 16)
    assert (world.holding("alice", CASH).locked, tasks(world, "bob")) == (1_800, [])
    until(world, 7)
    assert (line(world, identifier).status, world.holding("alice", CASH).total) == ("ended", 0)


def test_a_substitution_that_leaves_a_call_open_is_refused(world: World) -> None:
    identifier, rule = called(world), "the substitution leaves a call open: 10.00 short"
    world.refuse("margin_short", SubstituteRepo(identifier, SHARE, 50), *BOTH, rule=rule)
    world.do(SubstituteRepo(identifier, SHARE), *BOTH)
    until(world, 1)
    assert (world.free("alice", BOND), world.holding("alice", SHARE).locked, tasks(world, "alice")) == (1_000, 57, [])


def test_a_stale_price_admits_no_new_business_and_excuses_no_call(world: World) -> None:
    world.do(replace(TERMS, greatest_age=0), *BOTH)
    identifier = called(world)
    spend(world)
    until(world, 3)
    margin, agreed = MoveRepoMargin(ALICE, BOB, CASH, BOND, 1), replace(CLOSE_OUT, agreed=True)
    for operation in (repo(end_day=0), RepriceRepo(identifier), SubstituteRepo(identifier, BOND), margin, agreed):
        world.refuse("stale_price", operation, *BOTH, rule="DE0005140008@CSDC of 2026-03-05")
    publish(world, 3, "0.8", by="bob")
    until(world, 3, 15)
    assert (tasks(world, "auditor"), tasks(world, "bob")) == (["publish_price"], ["close_out_repos"])
    publish(world, 3, "0.8", by="sse")
    until(world, 3, 16)
    assert (tasks(world, "auditor"), tasks(world, "bob")) == ([], ["close_out_repos"])


# Being late


def test_a_start_that_fails_is_cancelled_at_its_deadline(world: World) -> None:
    spend(world, "bob")
    identifier = started(world)
    assert tasks(world, "bob") == ["cover_repo"]
    until(world, 2)
    assert (line(world, identifier).status, world.free("alice", BOND)) == ("cancelled", 1_000)
    assert next_due_ms(world.version) is None


@pytest.mark.parametrize(("late", "asset", "interest"), [("alice", CASH, 36), ("bob", BOND, 27)])
def test_interest_runs_on_only_against_a_late_seller(world: World, late: str, asset: bytes, interest: int) -> None:
    started(world, rate=DAILY)
    spend(world, late, asset)
    until(world, 4, 9)
    world.do(Transfer(DAVE, account(late), asset, world.free("dave", asset)), "dave")
    until(world, 4)
    assert world.free("bob", CASH) == 50_000 + interest


def test_a_part_of_a_pledge_is_bought_back(world: World) -> None:
    identifier = started(world, PLEDGED_REPO, rate=DAILY)
    part = DeliverRepoPart(identifier, salt(), BOND, 40)
    world.refuse("bad_repo", part, *BOTH, rule="no delivery is due")
    until(world, 3, 9)
    world.do(part, *BOTH)
    assert (world.free("alice", BOND), world.free("bob", CASH)) == (940, 41_000 + 3_611)
    until(world, 3)
    assert (world.free("alice", BOND), world.free("bob", CASH)) == (1_000, 50_027)


def test_a_closed_day_moves_the_end(world: World) -> None:
    identifier = started(world)
    world.do(CloseDay(account("operator"), "TARGET", TODAY + 3, "typhoon"), "operator")
    for day, status in ((3, "running"), (4, "ended")):
        until(world, day)
        assert line(world, identifier).status == status


@pytest.mark.slow
def test_nobody_defaults_while_the_money_is_in_quarantine(world: World) -> None:
    called(with_money(world))
    spend(world)
    world.do(Quarantine(account("pboc"), CASH, True, bytes(32)), "pboc")
    until(world, 9)
    world.refuse("bad_repo", CLOSE_OUT, "bob", rule="the other side is not in default")


# Close-out


@pytest.mark.quick_cases("1-93-21")
@pytest.mark.parametrize(("kind", "kept", "surplus"), [(PLEDGED_REPO, 93, 21), (TITLE, 100, 700)])
def test_the_surplus_of_a_close_out_goes_back(world: World, kind: RepoKind, kept: int, surplus: int) -> None:
    started(world, kind)
    spend(world)
    until(world, 4, 15)
    world.refuse("bad_repo", CLOSE_OUT, "bob", rule="the other side is not in default")
    until(world, 4, 16)
    world.refuse("bad_repo", CloseOutRepos(ALICE, BOB, CASH), "alice")
    world.refuse("unauthorised", replace(CLOSE_OUT, agreed=True), "bob")
    for price in ("0.94", "1.06", "1e0", "1/0"):
        world.refuse("bad_repo", replace(CLOSE_OUT, prices=(Obtained(BOND, price),)), "bob")
    world.do(replace(CLOSE_OUT, prices=(Obtained(BOND, "0.97"),)), "bob")
    world.refuse("bad_repo", CLOSE_OUT, "bob", rule="the master agreement was closed out")
    assert (world.free("bob", BOND), world.free("alice", BOND)) == (1_000 + kept, 1_000 - kept)
    assert (world.free("alice", CASH), next_due_ms(world.version)) == (surplus, None)


def test_all_that_is_owed_both_ways_becomes_one_sum_and_others_are_untouched(world: World) -> None:
    other = repo(PLEDGED_REPO, buyer=CAROL, asset=SHARE)
    world.do([replace(TERMS, other=CAROL), other], "alice", "carol")
    started(world, TITLE, units=400, rate=DAILY)
    started(world, PLEDGED_REPO)
    started(world, PLEDGED_REPO, seller=BOB, buyer=ALICE, units=50)
    started(world, start_day=TODAY + 3, end_day=0)
    world.do(MoveRepoMargin(ALICE, BOB, CASH, CASH, 1_000), "alice")
    announced(world, payment_day=TODAY + 9)
    spend(world)
    publish(world, 1, "0.5")
    until(world, 2, 16)
    before = money_of(world)
    world.do(CLOSE_OUT, "bob")
    until(world, 2, 16)
    net = (36_072 - 400 * 50) + 9_000 - 4_500 - 400 * 15
    closed, loss = agreement(world), net - 1_000 - 100 * 50
    assert (closed.debtor, closed.net_sum, closed.open_count) == (ALICE, net, 0)
    assert [(each.payer, each.amount) for each in closed.debts] == [(ALICE, loss)]
    assert (world.free("bob", BOND), gains(world, before)) == (1_500, {"alice": -1_000, "bob": 1_000})
    assert (line(world, other.id).status, world.holding("alice", SHARE).locked) == ("running", 100)
    world.do(Transfer(DAVE, ALICE, CASH, loss), "dave")
    until(world, 3)
    assert (agreement(world).debts, gains(world, before)["bob"]) == ((), 1_000 + loss)


def test_a_pledge_goes_before_a_freeze_but_cannot_grow_under_it(world: World) -> None:
    identifier = started(world, PLEDGED_REPO)
    world.do(by_authority(power=Power.FREEZE, account=ALICE), "regulator", "court")
    dearer, agreed = ChangeRepoRate(identifier, DAILY), replace(CLOSE_OUT, agreed=True)
    for operation in (dearer, agreed, TERMS, repo(), RollRepo(identifier, TODAY + 7)):
        world.refuse("order_stops", operation, *BOTH)
    until(world, 4, 16)
    world.do(CLOSE_OUT, "bob")
    assert (world.free("bob", BOND), world.free("alice", BOND)) == (1_090, 910)
    world.refuse("order_stops", Transfer(ALICE, DAVE, BOND, 1), "alice")


def test_frozen_collateral_secures_no_borrowed_securities_and_no_novated_debt(world: World) -> None:
    world.do([replace(TERMS, other=CAROL), replace(TERMS, by=CAROL)], *BOTH, "carol")
    started(world, PLEDGED_REPO, cash=1)
    borrowed = started(world, seller=BOB, buyer=ALICE, units=1)
    world.do(elsewhere := repo(buyer=CAROL), "alice", "carol")
    world.do(by_authority(power=Power.FREEZE, account=ALICE, asset=BOND), "regulator", "court")
    more = repo(seller=BOB, buyer=ALICE, asset=SHARE, cash=1)
    for operation in (more, SubstituteRepo(borrowed, BOND, 500), NovateRepo(elsewhere.id, BOB)):
        world.refuse("order_stops", operation, *BOTH, "carol")


# Bad input and limits


def test_what_does_not_fit_is_refused_by_name(world: World) -> None:
    identifier = started(world)
    for operation, rule in (
        (repo(asset=BOND_ACROSS), "the agreement does not list the asset as eligible"),
        (repo(cash=9_001), "collateral after its haircut: 0.01 short"),
        (repo(buyer=ALICE), "the two have no master agreement in this money"),
        (repo(end_day=TODAY), "the end is not after the start"),
        (repo(end_day=TODAY + 5), "calendar TARGET: next open day Monday 2026-03-09"),
        (repo(end_day=2**32 - 1), "the day is more than 100 years ahead"),
        (repo(largest_piece=1), "more than 64 pieces"),
        (repo(income=IncomeTo.BUYER), "under a transfer of title the income goes to the seller"),
        (replace(TERMS, eligible=ELIGIBLE[1:]), "DE0005140008@CSDC is in use as collateral"),
        (replace(TERMS, eligible=ELIGIBLE * 2), "an asset is eligible twice"),
        (PairOffRepos(identifier, identifier), "a pair is two repos under one agreement"),
        (EndRepo(identifier, by=BOB, release=True), "only a plain pledge is released"),
    ):
        assert world.judged(operation, *BOTH)[2] == rule
    world.refuse("overflow", repo(units=U64_MAX), *BOTH)
    for operation in (repo(), TERMS, RepriceRepo(identifier), EndRepo(identifier)):
        world.refuse("unauthorised", operation, "bob")


def test_a_price_beyond_all_money_stops_nothing(world: World) -> None:
    identifier = called(world, TITLE, "9" * 18)
    world.refuse("overflow", RepriceRepo(identifier), *BOTH)
    until(world, 3)
    world.do(CloseOutRepos(ALICE, BOB, CASH), "alice")
    until(world, 4)
    assert agreement(world).net_sum == U64_MAX


@pytest.mark.slow
def test_a_full_agreement_starts_over_several_blocks_and_is_closed_out_at_once(world: World) -> None:
    world.do([repo(PLEDGED_REPO, units=64, largest_piece=1) for _ in range(4)], *BOTH)
    world.refuse("bad_repo", repo(), *BOTH, rule="more than 256 repos would be open under the agreement")
    world.wait_until(at(TODAY, 14))
    assert 0 < world.holding("alice", BOND).locked < 256
    until(world, 0)
    world.do(replace(CLOSE_OUT, agreed=True), *BOTH)
    assert (world.free("bob", BOND), world.holding("alice", BOND).locked) == (1_231, 0)


@pytest.mark.slow
def test_a_large_book_comes_in_pages(world: World) -> None:
    for name in ("bob", "carol", "dave", "broker"):
        pieces = [repo(buyer=account(name), units=64, largest_piece=1) for _ in range(4)]
        world.do([replace(TERMS, other=account(name)), *pieces], "alice", name)
    first = told(world, Repos, "repos", ALICE, b"")
    second = told(world, Repos, "repos", ALICE, first.more)
    assert (len({each.repo for each in first.lines + second.lines}), len(second.lines), second.more) == (
        1_024,
        256,
        b"",
    )
