"""The last block before the cut-off counts in full, and so does all that decides whether a side is short then."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.features.settlement.fails.blame import CoverCheck, CutOffBalance
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.credit import CommitUnits
from p2pledger.primitives.market.instructions import AuthoriseVenue, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.responses.fails import Penalties
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import announce, outturn, terms_of
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.parties.customers import BROKER
from tests.market.features.settlement.fails import (
    ALICE,
    BOB,
    CAROL,
    CSDC,
    DAVE,
    SSE,
    agreed,
    charges,
    market,
    price,
    run,
    sold,
)
from tests.market.market_world import CASH, SHARE, founded
from tests.market.trading import TODAY, at, calendar, instruct, leg, state

CUT_OFF_MS = at(TODAY, 16, 0, 0, 999)
SIGNERS = "alice", "bob", "broker", "dave", "issuer"
CREDIT = Issue(SHARE, ALICE, 9_000)


def close_day(world, last, first=(), *, early_ms=5, pause_ms=30):
    """Make the last block before the cut-off and the first after it, and assess the day."""
    run(world, CUT_OFF_MS - early_ms - 1)
    world.do(last, *SIGNERS, at_ms=CUT_OFF_MS - early_ms)
    if first:
        world.do(first, *SIGNERS, at_ms=CUT_OFF_MS + pause_ms)
    else:
        world.wait_until(CUT_OFF_MS + pause_ms)
    run(world, at(TODAY, 17))
    assert check_invariants(world.version) == []
    assert [*world.books.rows(CoverCheck), *world.books.rows(CutOffBalance)] == []


def debtors(world):
    return [line.debtor for line in told(world, Penalties, "penalties", BOB, b"").lines]


@pytest.mark.quick_cases("5-30-False")
@pytest.mark.parametrize("real_time", [False, True])
@pytest.mark.parametrize(("early_ms", "pause_ms"), [(5, 30), (0, 1), (50_000, 14 * 60_000)])
def test_a_credit_in_the_last_block_settles_a_chain(early_ms, pause_ms, real_time):
    world = market()
    world.do(calendar(real_time=real_time), "operator")
    trades = sold(world), *agreed(world, [("bob", "dave", [leg("bob", "dave", SHARE, 10_000)], "TARGET")])
    close_day(world, CREDIT, early_ms=early_ms, pause_ms=pause_ms)
    assert [(state(world, x).settlement, state(world, x).effective_day) for x in trades] == [
        (Settlement.SETTLED, TODAY)
    ] * 2
    assert debtors(world) == []


def test_a_credit_in_the_last_block_settles_in_real_time_without_penalties():
    world = founded()
    world.do([calendar(real_time=True), Issue(CASH, BOB, 50_000_000)], "operator", "icbc")
    trade = sold(world)
    close_day(world, CREDIT)
    assert state(world, trade).settlement is Settlement.SETTLED


@pytest.mark.parametrize("rules_version", [7, 8])
def test_a_credit_after_the_cut_off_is_late_as_is_the_last_block_under_version_7(rules_version):
    world, other = market(), Issue(SHARE, DAVE, 1)
    world.rules_version = rules_version
    trade = sold(world)
    close_day(world, *((CREDIT, other) if rules_version == 7 else (other, CREDIT)))
    assert (state(world, trade).settlement, debtors(world)) == (Settlement.FAILING, [ALICE])


@pytest.mark.parametrize(("on", "debtor"), [(True, BOB), (False, ALICE)], ids=["set", "released"])
def test_a_hold_counts_as_the_last_block_left_it(on, debtor):
    world = market()
    trade = sold(world)
    if not on:
        world.do(SetHold(trade, BOB, True), "bob")
    close_day(world, SetHold(trade, BOB, on))
    assert debtors(world) == [debtor]


def test_a_transfer_in_the_first_block_after_the_cut_off_blames_nobody():
    world = market()
    sold(world, 1_000, 10**9)
    close_day(world, Issue(SHARE, DAVE, 1), Transfer(ALICE, DAVE, SHARE, 1))
    assert debtors(world) == [BOB]


def test_a_seller_is_covered_by_a_trade_that_the_last_block_funded():
    world = market()
    sold(world, 1_000, 10**9)
    agreed(world, [("dave", "alice", [leg("dave", "alice", SHARE, 5_000)], "TARGET")])
    world.do(Transfer(ALICE, CAROL, SHARE, 1), "alice", at_ms=at(TODAY, 14, 0, 1))
    close_day(world, Issue(SHARE, DAVE, 5_000))
    assert debtors(world) == [BOB]


def omnibus_sale(cash, share=0):
    """The broker sells 400 shares to Bob. It has them, but ``share`` of them are Carol's."""
    world, omnibus = market(), RegisterAccount(BROKER, BROKER, CSDC, Tier.BROKER, AccountKind.OMNIBUS)
    world.do([omnibus, Issue(SHARE, BROKER, 400 - world.free("broker", SHARE))], "broker", "csdc", "issuer")
    if share:
        world.do(Allocate(BROKER, b"", CAROL, SHARE, share), "broker")
    agreed(world, [("broker", "bob", [leg("broker", "bob", SHARE, 400), leg("bob", "broker", CASH, cash)], "TARGET")])
    return world


def test_a_seller_that_gives_its_units_to_a_customer_is_short():
    world = omnibus_sale(10**9)
    close_day(world, Allocate(BROKER, b"", CAROL, SHARE, 1))
    assert debtors(world) == [BROKER]


@pytest.mark.parametrize(("cash", "expected"), [(10**9, [BOB]), (1, [])])
def test_a_seller_that_takes_its_units_back_from_a_customer_is_covered(cash, expected):
    world = omnibus_sale(cash, share=1)
    close_day(world, Allocate(BROKER, CAROL, b"", SHARE, 1))
    assert debtors(world) == expected


@pytest.mark.parametrize(("seized", "recommitted"), [(1, 0), (1, 999), (0, 0)])
@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_seller_whose_committed_units_are_seized_is_short(seized, recommitted, is_replaced):
    world, commit = market(), CommitUnits(ALICE, SSE, SHARE, 1_000)
    world.do([SetVenue(CSDC, SHARE, SSE, True), AuthoriseVenue(BOB, SSE, True), commit], "csdc", "alice", "bob")
    legs = [leg("alice", "bob", SHARE, 1_000), leg("bob", "alice", CASH, 10**9)]
    world.do(instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET"), "sse")
    run(world, at(TODAY, 15))
    if seized:
        order = by_authority(power=Power.CLAWBACK, account=ALICE, asset=SHARE, quantity=seized, target=CAROL)
        world.do(order, "regulator", "court")
    if recommitted:
        world.do(replace(commit, amount=recommitted), "alice")
    close_day(world, Issue(SHARE, ALICE if is_replaced else DAVE, 1))
    assert debtors(world) == [ALICE if seized and not is_replaced else BOB]


def test_a_seller_whose_receipt_a_debt_reserves_is_short():
    world = market()
    sold(world, 1_000, 10**9)
    run(world, at(TODAY, 15))
    world.do(Transfer(ALICE, DAVE, SHARE, 1_000), "alice")
    with world.version.branch() as branch:
        books = Books(branch)
        owe(books, world.place, ALICE, DAVE, SHARE, 1, DebtCause.MARKET_CLAIM, bytes(32))
        books.post(branch)
        world.version = branch.commit()
    run(world, CUT_OFF_MS - 5)
    world.do(Transfer(DAVE, ALICE, SHARE, 1_000), "dave", at_ms=CUT_OFF_MS - 4)
    assert world.free("alice", SHARE) == 1_000
    assert [row.available for _, row in world.books.rows(CutOffBalance)] == [999]
    run(world, at(TODAY, 17))
    assert debtors(world) == [ALICE]


@pytest.mark.quick_cases("1-7-16-False", "2-1-15-True")
@pytest.mark.parametrize("is_short", [False, True])
@pytest.mark.parametrize("hour", [15, 16, 24])
@pytest.mark.parametrize(("new", "old"), [(1, 7), (2, 1)])
def test_a_split_changes_neither_the_blame_nor_the_amount(new, old, hour, is_short):
    """The record date ends at this hour of the trade's day, in the issuer's time zone. The cut-off is at 16:00."""
    world = market()
    world.do([calendar("HOME", utc_offset_minutes=60 * (24 - hour)), price("50", TODAY - 1)], "operator", "sse")
    announce(world, replace(terms_of(ReorganisationKind.SPLIT, outturn(SHARE, new, old)), calendar="HOME"))
    sold(world, 700, 10**9)
    run(world, at(TODAY, 14, 30))
    world.do(Transfer(ALICE, DAVE, SHARE, 307 if is_short else 300), "alice")
    run(world, at(TODAY, 15, 59, 59))
    if hour == 16:
        world.wait_until(CUT_OFF_MS + 30)
    run(world, at(TODAY + 1, 1))
    assert world.free("alice", SHARE) == (693 if is_short else 700) * new // old
    assert charges(world) == [(0, ALICE, 3_50, "paid") if is_short else (0, BOB, 1_75, "paid")]
    assert [*world.books.rows(CoverCheck), *world.books.rows(CutOffBalance)] == []
