"""Trades and resting business at the edges of a reorganisation. ``test_actions_by_trade.py`` has the plain cases."""

from dataclasses import astuple, replace

import pytest

from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.exchange.matching import OrderBook
from p2pledger.market.features.exchange.rows import Uncrossing, finished_order
from p2pledger.market.features.instruments.mirrors import statements_of
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.market.features.settlement.rows import Settlement
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.drafts import PostDraft, encode_operations
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import Cancel, Origin, SetHold
from p2pledger.primitives.market.instruments import Describe, Nature
from p2pledger.primitives.market.links import AgreeLink, Cross, Reconcile
from p2pledger.primitives.market.netting import DeclareDefault, LeaveMarket, PostCover
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from p2pledger.primitives.market.trading import BookPhase, SetBookPhase, Side
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.matching import NOVATED
from p2pledger.primitives.responses.views import InstructionReasons
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.corporate_actions.open_trades import (
    ALICE,
    BOB,
    BOOK,
    CAROL,
    CSDC,
    DAVE,
    DUE,
    FEN,
    ISSUER,
    SALE,
    SSE,
    bought,
    check,
    gains,
    market,
    order,
    pay,
    run_to,
    sold,
)
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    announce,
    carry_out,
    outturn,
    reorganise,
    terms_of,
)
from tests.market.features.corporate_actions.servicing import told
from tests.market.features.netting import house
from tests.market.features.settlement import fails
from tests.market.market_world import BOND, BOND_ACROSS, CASH, SHARE, account, founded, in_bulk
from tests.market.small_market import altered
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, lock, marked, offer, salt, state

SPLIT = MANDATORY["split"]


def plus(amounts, cash):
    return amounts | {CASH: amounts.get(CASH, 0) + cash}


# Market claims


@pytest.mark.quick_cases("merger-closed")
@pytest.mark.parametrize("days", [3, 40], ids=["open", "closed"])
@pytest.mark.parametrize("action", ["split", "merger", "cash_merger"])
def test_an_earlier_dividend_is_passed_on_for_the_old_units(action, days):
    world = market()
    sold(world, settle_day=TODAY + days)
    pay(world, "dividend")
    announce(world, MANDATORY[action], days=1)
    run_to(world, at(TODAY + days + 1))
    assert gains(world) == plus(bought(action), 300)


def test_each_dividend_between_two_splits_counts_the_units_of_its_own_record_date():
    world = market()
    sold(world, settle_day=TODAY + 6)
    for day in range(3):
        pay(world, "dividend", TODAY + 2 * day, funded=8_000)
    reorganise(world, SPLIT)  # A dividend with the same record date is paid on the old units.
    announce(world, SPLIT, days=2)
    run_to(world, at(TODAY + 7))
    assert gains(world) == {SHARE: 400, CASH: 3 * (100 + 200 + 400) - 3_000}


def test_a_cancelled_trade_passes_nothing_on():
    world = market()
    trade = sold(world)
    pay(world, "dividend")
    reorganise(world, SPLIT)
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    run_to(world, at(DUE + 1))
    assert gains(world) == {}


def test_parts_and_allocations_of_a_transformed_trade_share_its_claims():
    world = market()
    trade = sold(world, settle_day=TODAY + 1, calendar=house.NET)
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True, trade, SHARE, 20)], "alice", "bob")
    pay(world, "dividend")
    reorganise(world, SPLIT)
    world.refuse("bad_part", SettlePart(trade, ALICE, SHARE, 39), "alice", at_ms=at(TODAY + 1, 9))
    world.do([SettlePart(trade, ALICE, SHARE, 40), Issue(CASH, DAVE, 50_000)], "alice", "icbc")
    pieces = Allocation(BOB, 60), Allocation(DAVE, 100)
    world.do(AllocateBlock(trade, BOB, SHARE, pieces, (ALICE,)), "alice", "bob", "dave")
    run_to(world, at(DUE))
    assert gains(world) == gains(world, "dave") == {SHARE: 100, CASH: 150 - 1_500}


@pytest.mark.parametrize("action", ["spin_off", "cash_merger"])
def test_a_partly_settled_trade_is_shown_after_its_transformation(action):
    world = market()
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    trade = sold(world, [replace(SALE[0], amount=1_500), SALE[1]])
    run_to(world, at(DUE, 20))
    reorganise(world, MANDATORY[action])
    why = told(world, InstructionReasons, "instruction_reasons", trade).why
    assert why.endswith("1 part settled earlier")


def test_rights_that_have_lapsed_are_not_owed():
    world = market()
    sold(world, settle_day=TODAY + 4)
    pay(world, "rights")
    run_to(world, at(TODAY + 2))
    reorganise(world, terms_of(Kind.EXERCISE, outturn(BOND, 1), asset=NEW_SHARE))
    run_to(world, at(TODAY + 5))
    assert (gains(world), list(world.books.rows(Obligation))) == ({SHARE: 100, CASH: -3_000}, [])


def test_the_buyer_of_an_underfunded_bond_gets_the_claim_on_the_issuer():
    world = market()
    world.do(Transfer(ISSUER, DAVE, CASH, 10_000_000 - 100_000), "issuer")
    sold(world, settle_day=TODAY + 33)
    pay(world, "redemption", funded=500)
    run_to(world, at(TODAY + 34))
    assert gains(world) == {CASH: 5_000 - 3_000}
    owed = {row.creditor: (row.debtor, row.amount) for _, row in world.books.rows(Obligation)}
    assert owed == {ALICE: (ISSUER, 135_000), BOB: (ISSUER, 15_000), CAROL: (ISSUER, 150_000)}


def test_before_version_5_a_trade_in_a_redeemed_bond_fails():
    world = founded(rules_version=4)
    world.do(Issue(CASH, ISSUER, 400_000), "icbc")
    trade = sold(world)
    pay(world, "redemption")
    run_to(world, at(DUE + 1))
    assert (state(world, trade).reason, gains(world)) == ("LACK", {})


# Instructions


def test_a_trade_from_before_the_record_date_is_refused_and_a_later_one_stays_in_the_core():
    world = market()
    reorganise(world, SPLIT)
    late = instruct("alice", SALE, "bob", settle_day=DUE)
    world.refuse("bad_value_date", late, "alice", rule="leg 0: traded before the split of US0378331005@CSDC")
    assert in_bulk(world, replace(late, trade_day=TODAY + 1), "alice")


def test_an_affirmation_of_the_old_legs_is_refused():
    world = market()
    legs = [SALE[0], leg("dave", "alice", CASH, 3_000)]
    entered = marked(instruct("sse", legs, origin=Origin.VENUE, settle_day=DUE))
    world.do(entered, "sse")
    reorganise(world, SPLIT)
    world.refuse("bad_legs", affirm(entered, "dave"), "dave")
    world.do(affirm(entered, "dave", [leg("alice", "bob", SHARE, 200), legs[1]]), "dave")


def test_a_leg_beyond_64_bits_cancels_its_trade():
    world = market()
    trade = sold(world, [leg("alice", "bob", SHARE, 2**63), SALE[1]])
    reorganise(world, SPLIT)
    assert state(world, trade).rule == "split of US0378331005@CSDC: a leg would exceed 64 bits"


def test_a_reorganisation_that_lapses_leaves_trades_alone():
    world = market()
    trade = sold(world)
    assert carry_out(world, announce(world, terms_of(Kind.MERGER, outturn(CASH, 10**6)))).lapsed
    run_to(world, at(DUE + 1))
    assert (state(world, trade).settlement, gains(world)) == (Settlement.SETTLED, {SHARE: 100, CASH: -3_000})


def test_a_locked_trade_whose_reservation_is_incomplete_releases_all_outturns():
    """No regulatory order takes settling units today."""
    world = market()
    trade = sold(world)
    world.do(lock(trade, "alice"), "alice")
    world.version = altered(world.version, Table.ENCUMBRANCES, CASH + BOB + trade, None)
    world.version = altered(world.version, Table.HOLDINGS, CASH + BOB, Holding(50_000).encode())
    reorganise(world, MANDATORY["reverse_split"])
    assert state(world, trade).rule.endswith("an order took what was reserved")
    assert not any(world.books.rows(Encumbrance))


def test_penalties_count_the_units_and_prices_of_their_own_days():
    """The price of the first day arrives only after the split."""
    world = fails.market(greatest_age=0)
    fails.sold(world, day=TODAY + 1)
    announce(world, SPLIT, days=1)
    fails.run(world, at(TODAY + 2, 9))
    world.do([fails.price("50", TODAY + 1), fails.price("25", TODAY + 2)], "sse")
    fails.run(world, at(TODAY + 3, 9))
    assert fails.charges(world) == [(day, ALICE, 50_00, "paid") for day in (1, 2)]


# While the conversion is half done


@pytest.mark.quick_cases("merger")
@pytest.mark.parametrize("action", ["reverse_split", "merger"])
def test_no_operation_or_task_sees_a_mix(action):
    world = market(due_per_block=1)
    due_at_once, later = sold(world, settle_day=TODAY + 1), sold(world)
    unaffirmed = marked(instruct("sse", [SALE[0], leg("dave", "alice", CASH, 1)], origin=Origin.VENUE, settle_day=DUE))
    at_venue = instruct("sse", SALE, origin=Origin.VENUE, settle_day=DUE)
    limit = SetLimit(SSE, ALICE, LimitKind.VENUE, SHARE, 700)
    world.do([limit, unaffirmed, CommitUnits(ALICE, SSE, SHARE, 300), at_venue], "sse", "alice")
    house.join(world, "carol", cover={SHARE: 100})
    attempts = [
        (instruct("alice", SALE, "bob", trade_day=TODAY + 1, settle_day=DUE), "alice"),
        (affirm(unaffirmed, "dave"), "dave"),
        ([Cancel(later, ALICE), Cancel(later, BOB)], "alice", "bob"),
        (lock(later, "alice"), "alice"),
        (AllocateBlock(later, BOB, SHARE, (Allocation(DAVE, 100),), (ALICE,)), "alice", "bob", "dave"),
        (AllowPartial(ALICE, True, b"", SHARE, 5), "alice"),
        (limit, "sse"),
        (CommitUnits(ALICE, SSE, SHARE, 1), "alice"),
        (offer("bob", gives=CASH, takes=SHARE, expires_ms=at(DUE)), "bob"),
        (order("bob", Side.BUY, 1, 30), "bob"),
        (BOOK, "sse"),
        (PostDraft(ALICE, salt(), encode_operations([Transfer(ALICE, BOB, SHARE, 1)]), at(DUE)), "alice"),
        (AgreeLink(b"CSDC", b"CCDC", SHARE[:12], 5), "csdc", "ccdc"),
        (PostCover(CAROL, house.NET, SHARE, 1), "carol"),
        (LeaveMarket(CAROL, house.NET), "carol", "dealer"),
    ]
    terms = announce(world, MANDATORY[action])
    carry_out(world, terms, Step.CHECK)
    seen = set()
    while (step := require_reorganisation(world.books, terms.id).step) < Step.REOPEN:
        is_new = step not in seen or (step is Step.FOLLOW and world.height % 4 == 0)
        if step is Step.FOLLOW and action == "merger":
            seen.add(step)
            break  # From here on its trades are in another asset, whose business goes on.
        receipts = world.block(*[world.signed(*each) for each in attempts if is_new])
        seen.add(step)
        for receipt, attempt in zip(receipts, attempts, strict=False):
            assert not receipt.succeeded, (step, attempt[0])
            assert step >= Step.FOLLOW or receipt.reason is Reason.REGISTER_CLOSED, (step, attempt[0], receipt)
    assert {Step.CONVERT_POSITIONS, Step.FOLLOW} <= seen
    run_to(world, at(DUE, 1))
    check(world)
    assert {state(world, each).settlement for each in (due_at_once, later, at_venue.id)} == {Settlement.SETTLED}
    assert gains(world) == {asset: 3 * amount for asset, amount in bought(action).items()}


# Netting


@pytest.mark.slow
@pytest.mark.parametrize("step", [Step.WAIT, Step.CONVERT_POSITIONS, Step.FOLLOW])
def test_a_cycle_that_meets_a_conversion_settles_in_one_kind_of_units(step):
    """In the calendar EAST, the record date ends at 10:00 UTC, just as the cycle closes."""
    world = market(due_per_block=1)
    world.do(calendar("EAST", utc_offset_minutes=14 * 60), "operator")
    terms = announce(world, replace(MANDATORY["reverse_split"], calendar="" if step else "EAST"))
    day = TODAY + bool(step)
    world.do([house.traded([leg("alice", "bob", SHARE, 70), SALE[1]], settle_day=day) for _ in range(4)], "sse")
    carry_out(world, terms, step)
    house.run(world, at(day, 10))
    run_to(world, at(day, 11))
    check(world)
    assert require_reorganisation(world.books, terms.id).step is Step.ENDED
    assert gains(world) == {SHARE: 40, CASH: -12_000}


@pytest.mark.parametrize("action", ["split", "cash_merger"])
def test_a_transformed_trade_keeps_its_guarantee_and_its_claims(action):
    world = market()
    house.join(world, "alice", "bob", cap=30_000, cover={CASH: 30_000})
    entered = house.traded(SALE, settle_day=TODAY + 1)
    world.do(
        [entered, SetHold(entered.id, ALICE, True), Issue(CASH, account("dealer"), 25_000)], "sse", "alice", "icbc"
    )
    world.do(Transfer(CAROL, account("dealer"), SHARE, 100), "carol")
    pay(world, "dividend")
    reorganise(world, MANDATORY[action])
    run_to(world, at(TODAY + 1, 15))
    check(world)
    assert (state(world, entered.id).rule, gains(world)) == (NOVATED, plus(bought(action), 300))


def test_a_default_during_a_conversion_closes_out_the_new_units_from_the_outturns_of_the_cover():
    world = market(due_per_block=1)
    house.publish(world, SHARE, "0.3")
    house.join(world, "alice", cap=2_000, cover={SHARE: 700})
    house.join(world, "bob", cap=10_000, cover={CASH: 10_000})
    sale = house.traded([leg("alice", "bob", SHARE, 70), leg("bob", "alice", CASH, 2_100)], settle_day=DUE)
    world.do(sale, "sse")
    terms = announce(world, terms_of(Kind.MERGER, outturn(NEW_SHARE, 3, 7)))
    carry_out(world, terms, Step.CONVERT_POSITIONS)
    world.do(
        [DeclareDefault(ALICE, house.NET), PublishValue(account("auditor"), asset_text(NEW_SHARE), TODAY + 1, "1")],
        "dealer",
        "auditor",
    )
    run_to(world, at(TODAY + 1, 1))
    check(world)
    assert gains(world, "dealer", 0) == {NEW_SHARE: 9}, "30 shares at 1.00 cost 9.00 more than the trade's 21.00"


# Books and links


@pytest.mark.slow
def test_an_unfinished_auction_ends_and_trading_goes_on_at_the_new_prices():
    world = market(due_per_block=1)
    world.do(replace(BOOK, reference_price=30 * FEN, price_limit=read_rate("10%")), "sse")
    world.do([order("alice", Side.SELL, 1, 31), order("bob", Side.BUY, 1, 31)], "alice", "bob")
    orders = [order(*each, 1, 30) for each in (("alice", Side.SELL), ("bob", Side.BUY)) for _ in range(100)]
    world.do([SetBookPhase(SSE, BOOK.id, BookPhase.CALL), *orders], "sse", "alice", "bob")
    terms = announce(world, SPLIT)
    world.do(SetBookPhase(SSE, BOOK.id, BookPhase.CONTINUOUS), "sse", at_ms=at(TODAY + 1) - 1)
    carry_out(world, terms, Step.CANCEL)
    assert any(world.books.rows(Uncrossing))
    check(world)
    run_to(world, at(TODAY + 1, 1))
    check(world)
    ends = {finished_order(world.books, world.now_ms, each.id).rule for each in orders}
    book = OrderBook(world.books, world.place, BOOK.id)
    assert ends == {"split of US0378331005@CSDC"}
    assert (book.row.lowest, book.row.highest, book.ticker.last_price) == (14 * FEN, 17 * FEN, 16 * FEN)
    world.do([order("alice", Side.SELL, 2, 15), order("bob", Side.BUY, 2, 15)], "alice", "bob")
    assert gains(world) == {SHARE: 4, CASH: -61}


def test_units_cross_only_between_registers_with_the_same_splits_and_the_limit_follows():
    world = market()
    links = AgreeLink(b"CSDC", b"CCDC", BOND[:12], 100), AgreeLink(b"CCDC", b"CSDC", BOND[:12], 10)
    world.do([*links, Cross(ALICE, BOND, b"CCDC", 60, salt())], "csdc", "ccdc", "alice")
    for asset, depository in ((BOND, "csdc"), (BOND_ACROSS, "ccdc")):
        carry_out(
            world, announce(world, terms_of(Kind.SPLIT, outturn(asset, 3), asset=asset), 0, ("issuer", depository))
        )
        for source, target in ((BOND, b"CCDC"), (BOND_ACROSS, b"CSDC")) * (asset == BOND):
            rule = "a reorganisation has reached only one of the registers"
            world.refuse("no_link", Cross(ALICE, source, target, 1, salt()), "alice", rule=rule)
    world.refuse("above_link_limit", Cross(ALICE, BOND, b"CCDC", 121, salt()), "alice")
    world.do([Cross(ALICE, BOND, b"CCDC", 120, salt()), Cross(ALICE, BOND_ACROSS, b"CSDC", 300, salt())], "alice")
    check(world)
    assert world.free("alice", BOND) == 3_000


def test_a_mirror_is_reconciled_in_the_units_of_the_reported_day():
    world = market()
    mirror = Describe(CSDC, SHARE, Nature.MIRROR, "ESVUFR", "", "SHARE", "CNY", 0, 1, 0, "CN")
    world.do(mirror, "csdc", "issuer")
    reorganise(world, SPLIT)
    world.do([Reconcile(SHARE, TODAY, 2_000, bytes(32)), Reconcile(SHARE, TODAY + 1, 4_000, bytes(32))], "csdc")
    assert [astuple(row)[:2] for *_, row in statements_of(world.version)] == [(2_000, 2_000), (4_000, 4_000)]


def test_a_transformed_pair_says_so_and_retires():
    world = market(retention_days=1)
    halves = [instruct(by, SALE, other, settle_day=TODAY + 4) for by, other in (("bob", "alice"), ("alice", "bob"))]
    world.do(halves, "alice", "bob")
    terms = announce(world, MANDATORY["merger"], days=2)
    carry_out(world, terms)
    assert {state(world, half.id).rule for half in halves} == {"transformed by the merger of US0378331005@CSDC"}
    world.pass_days(6)
    assert gains(world) == bought("merger")
    assert not any(world.version.count(table) for table in (Table.INSTRUCTIONS, Table.LEGS))
