"""Who owes a penalty, to whom, and whose mandate pays it (docs/market/settlement-fails.md).

A share costs 50.00. Ten thousand shares cost 50.00 a day at their own rate, and 25.00 at the cash rate.
"""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.fails.blame import CoverCheck, CutOffBalance
from p2pledger.market.features.settlement.fails.penalty_rows import Debt, IndebtedCustomer, Penalty
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.contracts import CorrectValue
from p2pledger.primitives.market.credit import ReserveUnits
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, part_id
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Leg, Origin, SetHold
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.names import asset_text
from tests.market.authority import by_authority, release
from tests.market.features.parties.customers import BROKER, open_sub, with_customer
from tests.market.features.settlement.fails import (
    ALICE,
    BOB,
    CAROL,
    CSDC,
    DAVE,
    SSE,
    allow,
    mandate,
    market,
    price,
    run,
    sold,
)
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.schedule import scheduled
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, affirm, at, instruct, leg, matched

NAMES = "alice", "bob", "carol", "dave", "sse", "csdc", "issuer", "icbc"
SHARES, PRICE = leg("alice", "bob", SHARE, 10_000), leg("bob", "alice", CASH, 50_000_000)
VENUE = SetVenue(CSDC, SHARE, SSE, True), AuthoriseVenue(ALICE, SSE, True), AuthoriseVenue(BOB, SSE, True)
CUT_OFF_MS = at(TODAY, 16, ms=999)


def owed(world, day=0):
    """Return the debtor, creditor and amount of each penalty in the evening. No check of cover may be left."""
    run(world, at(TODAY + day, 17))
    assert [*world.books.rows(CoverCheck), *world.books.rows(CutOffBalance)] == []
    return sorted((row.debtor, row.creditor, row.amount) for _, row in world.books.rows(Penalty))


def paid(world):
    rows = [row for _, row in world.books.rows(Penalty)]
    assert len([*world.books.rows(Debt)]) == sum(row.paid < row.amount for row in rows)
    return sorted((row.amount, row.paid) for row in rows)


def reported(*legs):
    return instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET")


@pytest.mark.parametrize(
    ("legs", "holder", "expected"),
    [
        pytest.param([SHARES, PRICE], "alice", (ALICE, BOB, 5_000), id="a seller"),
        pytest.param([SHARES, PRICE], "bob", (BOB, ALICE, 2_500), id="a buyer"),
        pytest.param([SHARES, PRICE], "sse", (SSE, BOB, 5_000), id="a venue"),
        pytest.param([SHARES], "bob", (BOB, ALICE, 5_000), id="a receiver free of payment"),
        pytest.param([PRICE], "bob", (BOB, ALICE, 2_500), id="a payer"),
        pytest.param([PRICE], "alice", (ALICE, BOB, 2_500), id="a payee"),
    ],
)
def test_the_holder_of_a_trade_pays_at_its_sides_rate(legs, holder, expected):
    world = market()
    made = reported(*legs) if holder == "sse" else instruct("alice", legs, "bob", calendar="TARGET")
    world.do([*VENUE, made, affirm(made, "bob"), SetHold(made.id, account(holder), True)], *NAMES)
    assert owed(world) == [expected]


@pytest.mark.parametrize(
    ("block_account", "heirs", "expected"),
    [
        pytest.param(ALICE, [CAROL], (ALICE, BOB, 5_000), id="the seller"),
        pytest.param(BOB, [CAROL], (BOB, ALICE, 2_500), id="the buyer"),
        pytest.param(BOB, [CAROL, DAVE], (BOB, ALICE, 2_500), id="the buyer, after a second allocation"),
    ],
)
def test_a_block_account_that_holds_an_allocation_pays_as_the_side_that_it_has_allocated(
    block_account, heirs, expected
):
    world = market()
    piece, holder, other = sold(world), block_account, BOB if block_account == ALICE else ALICE
    world.do(SetHold(piece, block_account, True), *NAMES)
    for heir in heirs:
        world.do(AllocateBlock(piece, holder, SHARE, (Allocation(heir, 10_000),), (other,)), *NAMES)
        piece, holder = part_id(piece, 1), heir
    assert owed(world) == [expected]


def test_a_leg_between_two_accounts_of_the_seller_bears_no_penalty():
    world = market()
    desk = further_account(world)
    matched(world, [SHARES, Leg(ALICE, desk, SHARE, 10_000), PRICE], calendar="TARGET")
    assert owed(world) == [(ALICE, BOB, 5_000)]


@pytest.mark.parametrize(("legs", "amounts"), [([6_000, 4_000], [2_000, 3_000]), ([1, 9_999], [1, 5_000])])
def test_a_short_seller_pays_for_each_of_its_deliveries(legs, amounts):
    world = market()
    matched(world, [*(replace(SHARES, amount=each) for each in legs), PRICE], calendar="TARGET")
    assert owed(world) == [(ALICE, BOB, each) for each in amounts]


@pytest.mark.parametrize(("free", "debtor"), [(399, ALICE), (400, BOB)])
@pytest.mark.parametrize("reserved", [600, 700], ids=["all are used", "some are not"])
def test_at_the_cut_off_a_seller_counts_only_the_committed_units_that_its_trade_uses(reserved, free, debtor):
    """The trade of 1,000 shares uses 600 reserved ones. Bob is short all day."""
    world = market()
    made = reported(replace(SHARES, amount=1_000), replace(PRICE, amount=60_000_000))
    further = [ReserveUnits(SSE, ALICE, SHARE, reserved - 600)] * (reserved > 600)
    position = Issue(SHARE, ALICE, reserved - 599), ReserveUnits(SSE, ALICE, SHARE, 600)
    world.do([*VENUE, *position, made, *further], *NAMES)
    run(world, at(TODAY, 15))
    world.do(Transfer(ALICE, DAVE, SHARE, 401 - free), "alice")
    assert [each[0] for each in owed(world)] == [debtor]


@pytest.mark.parametrize(("ms", "debtor"), [(0, ALICE), (1, BOB)])
def test_a_seller_that_gives_its_units_away_is_short_only_if_it_does_so_by_the_cut_off(ms, debtor):
    world = market()
    sold(world, 1_000, 60_000_000)
    run(world, CUT_OFF_MS - 1)
    world.do(Transfer(ALICE, DAVE, SHARE, 1), "alice", at_ms=CUT_OFF_MS + ms)
    assert [each[0] for each in owed(world)] == [debtor]


def test_two_trades_share_the_copy_of_a_balance_until_the_last_is_assessed():
    world = market()
    first, _ = sold(world, 1_000, 60_000_000), sold(world, 600, 60_000_000)
    run(world, at(TODAY, 15))
    world.do([Cancel(first, ALICE), Cancel(first, BOB), Transfer(ALICE, DAVE, SHARE, 401)], "alice", "bob")
    assert owed(world) == [(ALICE, BOB, 300)]


@pytest.mark.parametrize(("arriving", "amount"), [(0, 4_500), (1_000, 4_000), (8_998, 1)])
def test_only_the_quantity_that_is_open_at_the_cut_off_bears_a_penalty(arriving, amount):
    world = market()
    allow(world)
    sold(world)
    run(world, at(TODAY, 15))
    if arriving:
        world.do(Issue(SHARE, ALICE, arriving), "issuer")
    assert owed(world) == [(ALICE, BOB, amount)]


@pytest.mark.parametrize(
    ("terms", "is_exempt"),
    [
        pytest.param({"account": ALICE, "asset": SHARE}, True, id="the seller's shares"),
        pytest.param({"account": BOB, "asset": CASH}, True, id="the buyer's money"),
        pytest.param({"account": ALICE, "asset": CASH}, False, id="the seller's money"),
        pytest.param({"account": ALICE, "asset": SHARE, "catches_later": False}, False, id="without later credits"),
    ],
)
@pytest.mark.parametrize("hour", [13, 15], ids=["before the attempt", "after it"])
def test_only_a_freeze_of_a_delivering_holding_with_its_later_credits_exempts(terms, is_exempt, hour):
    world = market()
    sold(world)
    run(world, at(TODAY, hour))
    world.do(by_authority(power=Power.FREEZE, **{"catches_later": True} | terms), "regulator", "court")
    assert owed(world) == ([] if is_exempt else [(ALICE, BOB, 5_000)])


@pytest.mark.parametrize(
    ("frozen_ms", "released_ms", "is_exempt"),
    [
        (CUT_OFF_MS, 0, True),
        (at(TODAY, 13), at(TODAY, 15), False),
        (at(TODAY, 15), CUT_OFF_MS, False),
        (at(TODAY, 15), CUT_OFF_MS + 1, True),
    ],
)
def test_an_exemption_counts_as_it_stands_at_the_cut_off(frozen_ms, released_ms, is_exempt):
    world, freeze = market(), by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE, catches_later=True)
    sold(world)
    for time_ms, order in (frozen_ms, freeze), (released_ms, release(freeze)):
        if time_ms:
            run(world, time_ms - 1)
            world.do(order, "regulator", "court", at_ms=time_ms)
    assert owed(world) == ([] if is_exempt else [(ALICE, BOB, 5_000)])


@pytest.mark.parametrize(("ms", "day"), [(0, 1), (1, 2)])
def test_a_penalty_without_a_price_is_charged_after_the_next_cut_off_that_has_one(ms, day):
    world = market(greatest_age=0)
    world.do(price("50", TODAY + 2), "sse")
    trade = sold(world, day=TODAY + 1)
    run(world, at(TODAY + 1, 16, ms=998))
    world.do(price("50", TODAY + 1), "sse", at_ms=at(TODAY + 1, 16, ms=999 + ms))
    run(world, at(TODAY + 1, 17))
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    assert paid(world) == [(5_000, 5_000) if day == 1 else (0, 0)]
    assert (owed(world, 2), scheduled(world, DueKind.ASSESS_PENALTIES)) == ([(ALICE, BOB, 5_000)], [])


# Collection


def customers_fail(world, own_limit, brokers_limit, buyer="bob"):
    """Carol's sub-account has 100.00 and no shares, and so has her broker. Return that account."""
    sub = open_sub(with_customer(world))
    mandates = [mandate(who, limit) for who, limit in ((sub, own_limit), (BROKER, brokers_limit)) if limit is not None]
    made = replace(instruct("broker", [Leg(sub, account(buyer), SHARE, 10_000)], buyer, calendar="TARGET"), by=sub)
    money = Issue(CASH, sub, 10_000), Issue(CASH, BROKER, 10_000)
    world.do([*money, *mandates, made, affirm(made, buyer)], "icbc", "broker", "bob")
    run(world, at(TODAY, 17))
    return sub


@pytest.mark.parametrize(
    ("own_limit", "brokers_limit", "debits"),
    [
        (5_000, 5_000, (5_000, 0)),
        (4_999, 5_000, (4_999, 1)),
        (None, 5_000, (0, 5_000)),
        (0, 4_999, (0, 4_999)),
        (2_000, 2_000, (2_000, 2_000)),
        (2_000, None, (2_000, 0)),
        (None, None, (0, 0)),
    ],
)
def test_a_brokers_mandate_pays_what_its_customers_does_not(own_limit, brokers_limit, debits):
    world = market()
    sub = customers_fail(world, own_limit, brokers_limit)
    assert tuple(10_000 - world.books.holding(CASH, each).free for each in (sub, BROKER)) == debits
    is_owed = sum(debits) < 5_000
    assert (paid(world), len([*world.books.rows(IndebtedCustomer)])) == ([(5_000, sum(debits))], is_owed)
    assert scheduled(world, DueKind.COLLECT_PENALTIES) == [at(TODAY + 1, 16, 0, 1)] * is_owed


def test_a_brokers_mandate_pays_no_debt_to_the_broker_itself():
    world = market()
    customers_fail(world, 2_000, 5_000, "broker")
    assert (paid(world), world.free("broker", CASH)) == ([(5_000, 2_000)], 12_000)


def test_a_brokers_new_mandate_collects_its_customers_old_debts_at_once():
    world = market()
    customers_fail(world, None, None)
    world.do(mandate(BROKER), "broker")
    run(world, world.now_ms + 1_000)
    assert (paid(world), [*world.books.rows(IndebtedCustomer)]) == ([(5_000, 5_000)], [])


@pytest.mark.parametrize(("customers_money", "debit"), [(1_000, 5_000), (1_001, 4_999), (6_000, 0)])
def test_no_penalty_is_debited_from_the_customers_money_in_an_omnibus_account(customers_money, debit):
    world = with_customer(market())
    made = instruct("broker", [leg("broker", "bob", SHARE, 10_000)], "bob", calendar="TARGET")
    money = Issue(CASH, BROKER, 6_000), Allocate(BROKER, b"", CAROL, CASH, customers_money)
    world.do([*money, mandate(BROKER), made, affirm(made, "bob")], "icbc", "broker", "bob")
    run(world, at(TODAY, 17))
    assert (paid(world), world.free("broker", CASH)) == ([(5_000, debit)], 6_000 - debit)


@pytest.mark.parametrize(("corrected", "amount"), [("19", 1_900), ("20", 2_000), ("21", 2_100)])
def test_a_collection_goes_on_after_a_correction_has_ended_its_first_debt(corrected, amount):
    """Alice owes two penalties, and has paid 20.00 of the first."""
    world = market()
    world.do(mandate(ALICE, 2_000), "alice")
    sold(world)
    sold(world)
    run(world, at(TODAY, 17))
    world.do([CorrectValue(SSE, asset_text(SHARE), TODAY, corrected, "typo"), mandate(ALICE)], "sse", "alice")
    run(world, world.now_ms + 1_000)
    assert paid(world) == [(amount, amount), (max(2_000, amount),) * 2]
