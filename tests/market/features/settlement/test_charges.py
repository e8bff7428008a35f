"""In gross settlement, a charge is paid from the proceeds, and only the principal legs decide a trade's course."""

from dataclasses import replace

import pytest

from p2pledger import core
from p2pledger.market.features.settlement.fails.penalty_rows import Penalty
from p2pledger.market.features.settlement.queue import floods
from p2pledger.market.features.settlement.queue.rows import WaitByRank
from p2pledger.market.features.settlement.rows import Processing, Settlement, legs_of
from p2pledger.market.holdings.buckets import Encumbrance
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, part_id
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.responses.views import InstructionReasons
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.reorganising import MANDATORY, reorganise
from tests.market.features.obligations.indebting import indebt
from tests.market.features.settlement.charging import owed
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CSDC, DAVE, SSE, allow, market, run, tasks
from tests.market.market_world import CASH, SHARE, account, in_bulk
from tests.market.reading.queries import seen
from tests.market.trading import TODAY, at, calendar, instruct, leg, lock, settle, state

PEOPLE = "alice", "bob", "carol", "dave"
SALE = leg("alice", "bob", SHARE, 40), leg("bob", "alice", CASH, 2_000)
FEE, DUTY, REBATE = leg("alice", "sse", CASH, 12), leg("bob", "court", CASH, 10), leg("sse", "bob", CASH, 8)


def venue(*, real_time=False, rules_version=None, **cash):
    """Alice and Carol have 1,000 shares each, and people have only the money that is named."""
    world = market()
    world.rules_version = rules_version or world.rules_version
    grants = [SetVenue(CSDC, SHARE, SSE, True), *(AuthoriseVenue(account(name), SSE, True) for name in PEOPLE)]
    held = [(account(name), world.free(name, CASH)) for name in PEOPLE]
    moves = [Transfer(owner, account("auditor"), CASH, amount) for owner, amount in held if amount]
    issues = [Issue(CASH, account(name), amount) for name, amount in cash.items()]
    world.do([calendar(real_time=real_time), *grants, *moves, *issues], "operator", "csdc", "icbc", *PEOPLE)
    return world


def reported(world, *legs, **terms):
    world.do(trade := instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET", **terms), "sse")
    return trade.id


def second_account(world):
    """Return another account of Alice's party, which has authorised the venue."""
    second = world.open("alice", "second")
    entry = RegisterAccount(second, ALICE, CSDC, Tier.INVESTOR, AccountKind.OWN)
    world.do([entry, AuthoriseVenue(second, SSE, True)], "alice", "second", "csdc")
    return second


def cash(world):
    return {name: free for name in (*PEOPLE, "sse", "court") if (free := world.free(name, CASH))}


def is_settled(world, trade):
    return state(world, trade).settlement is Settlement.SETTLED


@pytest.mark.parametrize("real_time", [False, True], ids=["gross", "real time"])
@pytest.mark.parametrize("legs", [(*SALE, FEE, DUTY), (DUTY, FEE, *SALE[::-1])], ids=["last", "first"])
def test_a_seller_without_money_pays_its_fee_from_the_proceeds(legs, real_time):
    world = venue(real_time=real_time, bob=2_010)
    reported(world, *legs)
    run(world, at(TODAY, 18))
    assert cash(world) == {"alice": 1_988, "sse": 12, "court": 10}
    assert not any(world.books.rows(Penalty))


def test_before_version_9_the_fee_needs_free_money():
    world = venue(rules_version=8, bob=2_000)
    trade = reported(world, *SALE, FEE)
    run(world, at(TODAY, 15))
    world.rules_version = 9
    run(world, at(TODAY + 1, 15))
    assert state(world, trade).reason == "MONY"
    world.do(Issue(CASH, ALICE, 12), "icbc")
    run(world, at(TODAY + 1, 16))
    assert cash(world) == {"alice": 2_000, "sse": 12}


@pytest.mark.skipif(not core.compiled, reason="needs the compiled core")
def test_the_core_settles_a_trade_with_charges():
    world = venue(bob=4_020)
    requested, due = (reported(world, FEE, *SALE, DUTY) for _ in range(2))
    run(world, at(TODAY, 13))
    assert in_bulk(world, settle(requested, "sse"), "sse")
    cost, _ = world.version.branch().settle_due(world.height + 1, state(world, due).due_ms, 4, world.rules_version)
    assert cost == 4


def test_only_the_excess_over_the_proceeds_is_needed():
    world = venue(alice=4, bob=5)
    trade = reported(world, SALE[0], leg("bob", "alice", CASH, 5), leg("alice", "court", CASH, 3), FEE)
    run(world, at(TODAY, 15))
    [short] = seen(world, InstructionReasons, "instruction_reasons", trade).short
    assert (short.account, short.needed, short.free) == (ALICE, 10, 4)
    world.do(Issue(CASH, ALICE, 6), "icbc")
    run(world, at(TODAY, 15, 1))
    assert cash(world) == {"sse": 12, "court": 3}


def test_a_seller_is_not_asked_to_cover_a_fee_that_its_proceeds_pay():
    world = venue(bob=2_000)
    trade = reported(world, *SALE, FEE)
    assert "cover" not in tasks(world, ALICE)
    assert seen(world, InstructionReasons, "instruction_reasons", trade).short == ()


def test_the_proceeds_of_one_account_pay_no_other_accounts_charge():
    world = venue(bob=2_000)
    second = second_account(world)
    trade = reported(world, *SALE, replace(FEE, giver=second))
    run(world, at(TODAY, 15))
    assert state(world, trade).reason == "MONY"


@pytest.mark.parametrize("real_time", [False, True], ids=["gross", "real time"])
def test_a_rebate_pays_a_later_charge_but_not_the_price(real_time):
    world = venue(real_time=real_time, bob=1_995, sse=8)
    trade = reported(world, REBATE, *SALE, leg("bob", "court", CASH, 2))
    run(world, at(TODAY, 15))
    assert state(world, trade).reason == "MONY"
    world.do(Issue(CASH, BOB, 5), "icbc")
    run(world, at(TODAY, 15, 1))
    assert cash(world) == {"alice": 2_000, "bob": 6, "court": 2}


def test_a_short_seller_is_blamed_before_a_buyer_that_lacks_only_the_duty():
    world = venue(bob=2_000)
    trade = reported(world, DUTY, leg("bob", "dave", CASH, 2_000), leg("dave", "bob", SHARE, 40))
    run(world, at(TODAY, 18))
    assert (state(world, trade).reason, state(world, trade).rule) == ("LACK", "leg 2")
    assert [(row.debtor, row.creditor, row.quantity) for _, row in world.books.rows(Penalty)] == [(DAVE, BOB, 40)]


def test_a_freeze_of_the_fees_money_exempts_no_short_seller():
    world = venue(bob=2_000)
    world.do(by_authority(power=Power.FREEZE, account=DAVE, asset=CASH, catches_later=True), "regulator", "court")
    reported(world, leg("dave", "bob", SHARE, 40), leg("bob", "dave", CASH, 2_000), leg("dave", "sse", CASH, 12))
    run(world, at(TODAY, 18))
    assert [row.debtor for _, row in world.books.rows(Penalty)] == [DAVE]


def test_a_lock_reserves_nothing_for_a_fee_from_the_proceeds():
    world = venue(bob=2_010)
    trade = reported(world, *SALE, FEE, DUTY, settle_day=TODAY + 2)
    world.do(lock(trade, "sse"), "sse")
    assert sorted(row.amount for _, row in world.books.rows(Encumbrance)) == [40, 2_010]
    reorganise(world, MANDATORY["split"])
    assert [each.is_charge for each in legs_of(world.books, trade)] == [False, False, True, True]
    run(world, at(TODAY + 2, 15))
    assert cash(world) == {"alice": 1_988, "sse": 12, "court": 10}
    assert not any(world.books.rows(Encumbrance))


@pytest.mark.parametrize("is_locked", [False, True], ids=["open", "locked"])
def test_an_order_over_the_proceeds_stops_an_open_trade_and_makes_a_locked_one_owe(is_locked):
    world = venue(bob=2_000)
    trade = reported(world, *SALE, FEE)
    if is_locked:
        world.do(lock(trade, "sse"), "sse")
    order = by_authority(power=Power.FREEZE, account=ALICE, asset=CASH, catches_later=True)
    world.do(order, "regulator", "court")
    run(world, at(TODAY, 15))
    assert (is_settled(world, trade), owed(world)) == (is_locked, [(ALICE, SSE, 12)] * is_locked)
    assert state(world, trade).reason == ("" if is_locked else "SBLO")
    world.do(release(order), "regulator", "court")
    run(world, at(TODAY + 1, 9))
    assert (cash(world), owed(world)) == ({"alice": 1_988, "sse": 12}, [])


def test_an_indebted_seller_pays_the_fee_before_its_older_debts():
    world = venue(bob=2_000)
    indebt(world, ALICE, DAVE, CASH, 5_000)
    reported(world, *SALE, FEE)
    run(world, at(TODAY, 15))
    assert (cash(world), owed(world)) == ({"dave": 1_988, "sse": 12}, [(ALICE, DAVE, 3_012)])


def test_a_part_pays_its_share_of_the_fee_from_its_proceeds():
    world = venue(bob=500, sse=8)
    allow(world)  # The venue pays a rebate, and has not been asked.
    trade = reported(world, REBATE, *SALE, FEE)
    run(world, at(TODAY, 15))
    assert (world.free("bob", SHARE), cash(world)) == (10, {"alice": 497, "bob": 2, "sse": 9})
    for each in (trade, part_id(trade, 1)):
        assert [one.is_charge for one in legs_of(world.books, each)] == [True, False, False, True]


def test_a_charge_is_no_price_for_a_part():
    world = venue(bob=100)
    allow(world)
    world.do(Transfer(ALICE, CAROL, SHARE, 990), "alice")
    reported(world, SALE[0], leg("bob", "alice", CASH, 1), leg("bob", "sse", CASH, 40))
    run(world, at(TODAY, 15))
    assert world.free("bob", SHARE) == 0


def test_allocations_keep_the_labels_and_pay_from_their_proceeds():
    world = venue(bob=2_000)
    funds = [world.open("alice", name) for name in ("first", "second")]
    world.do([Transfer(ALICE, each, SHARE, 30) for each in funds], "alice")
    trade = reported(world, *SALE, FEE)
    shares = Allocation(funds[0], 10), Allocation(funds[1], 30)
    world.do(AllocateBlock(trade, ALICE, SHARE, shares, (BOB, SSE)), "alice", "bob", "sse", "first", "second")
    run(world, at(TODAY, 15))
    assert [world.books.holding(CASH, each).free for each in funds] == [497, 1_491]


def test_a_gridlock_is_resolved_with_fees_from_the_proceeds():
    world = venue(real_time=True, carol=2_100)
    run(world, at(TODAY, 9))
    resale = leg("dave", "carol", SHARE, 40), leg("carol", "dave", CASH, 2_100)
    reported(world, leg("dave", "sse", CASH, 7), *resale)
    reported(world, FEE, leg("alice", "dave", SHARE, 40), leg("dave", "alice", CASH, 2_000))
    run(world, at(TODAY, 9, 1))
    assert cash(world) == {"alice": 1_988, "dave": 93, "sse": 19}


def test_a_flood_waits_for_the_missing_securities_and_not_for_the_fee():
    world, count = venue(real_time=True, bob=100_000), floods.FLOOD_TASKS + 8
    run(world, at(TODAY, 9))
    legs = leg("dave", "sse", CASH, 3), leg("bob", "dave", CASH, 50), leg("dave", "bob", SHARE, 1), DUTY
    world.do([instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET") for _ in range(count)], "sse")
    world.wait_until(world.now_ms + 1)
    assert {key[1:49] for key, _ in world.books.rows(WaitByRank)} == {SHARE + DAVE}
    world.do(Transfer(ALICE, DAVE, SHARE, count), "alice")
    run(world, at(TODAY, 9, 2))
    assert world.free("dave", CASH) == 47 * count


def test_a_fee_from_the_proceeds_takes_no_credit_and_no_committed_money():
    world = venue(alice=5, bob=2_000)
    world.do(
        [AuthoriseVenue(ALICE, SSE, False), CommitUnits(ALICE, SSE, SHARE, 40), CommitUnits(ALICE, SSE, CASH, 5)],
        "alice",
    )
    world.do(SetLimit(account("broker"), ALICE, LimitKind.CREDIT, CASH, 0), "broker", "alice")
    trade = reported(world, FEE, *SALE)
    run(world, at(TODAY, 15))
    assert is_settled(world, trade)


def test_the_same_proceeds_do_not_keep_two_charges_off_a_credit_limit():
    """Alice gets 5 and pays charges of 3 and 12, so she needs 10 of her broker's credit."""
    world = venue(alice=10, bob=5)
    legs = SALE[0], leg("bob", "alice", CASH, 5), leg("alice", "court", CASH, 3), FEE
    world.do(SetLimit(account("broker"), ALICE, LimitKind.CREDIT, CASH, 9), "broker", "alice")
    world.refuse("over_limit", instruct("sse", legs, origin=Origin.VENUE, calendar="TARGET"), "sse")
    world.do(SetLimit(account("broker"), ALICE, LimitKind.CREDIT, CASH, 10), "broker", "alice")
    reported(world, *legs)
    run(world, at(TODAY, 15))
    assert cash(world) == {"sse": 12, "court": 3}


def test_a_venues_limit_counts_a_fee_in_full():
    world = venue(bob=2_000)
    world.do(SetLimit(SSE, ALICE, LimitKind.VENUE, CASH, 11), "sse")
    world.refuse("over_limit", instruct("sse", (*SALE, FEE), origin=Origin.VENUE, calendar="TARGET"), "sse")


@pytest.mark.parametrize(("rules_version", "is_cancelled"), [(8, False), (9, True)])
def test_the_sides_cancel_a_failing_trade_without_the_tax_office(rules_version, is_cancelled):
    world = venue(rules_version=rules_version)
    trade = reported(world, *SALE, DUTY, REBATE)
    run(world, at(TODAY, 15))
    world.do([Cancel(trade, ALICE), Cancel(trade, BOB)], "alice", "bob")
    assert (state(world, trade).processing is Processing.CANCELLED) is is_cancelled


def test_an_account_that_only_pays_a_fee_cannot_prevent_a_cancellation():
    world = venue()
    second = second_account(world)
    trade = reported(world, *SALE, replace(FEE, giver=second))
    world.do([Cancel(trade, each) for each in (second, ALICE, BOB)], "alice", "bob", "second")
    assert state(world, trade).is_open
    other = reported(world, *SALE, replace(FEE, giver=second))
    world.do([Cancel(other, each) for each in (ALICE, BOB, SSE)], "alice", "bob", "sse")
    assert state(world, other).processing is Processing.CANCELLED
