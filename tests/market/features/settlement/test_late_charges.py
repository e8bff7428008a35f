"""Charges that reach a trade after its match, at each limit and through each successor (docs/market/charges.md)."""

import pytest

from p2pledger.market.features.settlement.credit import usage
from p2pledger.market.features.settlement.rows import Processing
from p2pledger.market.features.settlement.trade import added_charges
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, part_id
from p2pledger.primitives.market.instructions import Cancel
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.parties import AccountKind, OpenSubAccount, RegisterAccount, RoleNumber, Tier
from tests.market.credit_world import lines_of
from tests.market.features.governance.council import enact
from tests.market.features.settlement.charging import add_duty, owed
from tests.market.features.settlement.fails import ALICE, BOB, CAROL, CSDC, DAVE, SSE, market, run, sold
from tests.market.features.settlement.places import FEES, send
from tests.market.features.settlement.sides import purchase, sale, state_of, venue_trade, with_venue
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, at, leg, marked, matched, salt, state

BROKER, COURT = account("broker"), account("court")
ALL = "alice", "bob", "sse", "broker"


# A venue's report of a trade that has settled: Alice sells 7 bonds for 7.00.


def committed(units):
    return CommitUnits(ALICE, SSE, CASH, units)


def credit_line(units):
    return SetLimit(BROKER, ALICE, LimitKind.CREDIT, CASH, units)


@pytest.mark.parametrize(
    ("fees", "limits", "is_linked"),
    [
        pytest.param([700], [committed(1), credit_line(0)], True, id="the proceeds pay all"),
        pytest.param([710], [committed(10)], True, id="committed money pays the rest"),
        pytest.param([711], [committed(10)], False, id="it lacks a cent"),
        pytest.param([706, 4], [committed(10)], True, id="it pays two charges"),
        pytest.param([706, 5], [committed(10)], False, id="it pays only one"),
        pytest.param([710], [credit_line(10)], True, id="credit pays the rest"),
        pytest.param([711], [credit_line(10)], False, id="the credit lacks a cent"),
        pytest.param([710], [committed(10), credit_line(0)], True, id="committed money takes no credit"),
    ],
)
def test_the_charges_of_a_late_report_must_fit_the_limits_but_are_not_counted(fees, limits, is_linked):
    world = with_venue()
    send(world, sale(reference="T", settle_day=TODAY), purchase(reference="T", settle_day=TODAY))
    world.pass_days(0.999)
    world.do(limits, *ALL)
    charges = [leg("alice", payee, CASH, fee) for payee, fee in zip(("sse", "court"), fees, strict=False)]
    send(world, report := venue_trade(*charges, settle_day=TODAY))
    is_rejected = state(world, report.id).processing is Processing.REJECTED
    assert (state_of(world, report) == "linked", is_rejected) == (is_linked, not is_linked)
    assert world.free("sse", CASH) + world.free("court", CASH) == sum(fees) * is_linked
    assert [line.used for line in lines_of(world)] == [0] * len(limits)


@pytest.mark.parametrize(("fees", "expected"), [((), Processing.CANCELLED), (FEES, Processing.REJECTED)])
def test_a_report_that_repeats_a_retired_trade_is_cancelled_or_with_charges_rejected(fees, expected):
    world = with_venue(retention_days=1)
    send(world, sale(reference="T", settle_day=TODAY), purchase(reference="T", settle_day=TODAY))
    world.pass_days(4)
    send(world, report := venue_trade(*fees, settle_day=TODAY + 7))
    send(world, Cancel(report.id, ALICE), Cancel(report.id, BOB))
    assert (state(world, report.id).processing, world.free("sse", CASH)) == (expected, 0)


def test_a_tax_office_has_no_say_in_a_doubt():
    world, report = with_venue(), venue_trade(leg("court", "bob", CASH, 1))
    send(world, sale(), purchase(), report := marked(report, 2))
    world.refuse("not_a_participant", Cancel(report.id, COURT), "court")
    assert state_of(world, report) == "conflicting"


# Allocations


def with_funds(count):
    """Return a market, and customers' accounts with 1,000.00 each, for which Bob's keys sign."""
    world = market()
    enact(world, to.SetRoles(BOB, (RoleNumber.BROKER,)))
    openings = [OpenSubAccount(BOB, salt(), each) for each in (CAROL, DAVE, BROKER, COURT)[:count]]
    omnibus = RegisterAccount(BOB, BOB, CSDC, Tier.BROKER, AccountKind.OMNIBUS)
    world.do(omnibus, "bob", "csdc")
    world.do([*openings, *(Issue(CASH, each.id, 100_000) for each in openings)], "bob", "csdc", "icbc")
    return world, [each.id for each in openings]


def allocation(trade, by, *shares):
    return AllocateBlock(trade, by, SHARE, tuple(Allocation(*each) for each in shares), (ALICE,))


def spent(world, funds):
    run(world, at(TODAY, 15))
    assert owed(world) == []
    return [100_000 - world.books.holding(CASH, each).free for each in funds]


@pytest.mark.parametrize(
    ("max_shares", "expected"),
    [
        pytest.param(6, [0, 0, 3_030, 9_090], id="all are within the limit"),
        pytest.param(5, [0, 80, 3_010, 9_030], id="the second one's are beyond it"),
        pytest.param(3, [40, 80, 3_000, 9_000], id="both are beyond it"),
    ],
)
def test_allocations_of_allocations_share_a_later_charge_up_to_a_limit(monkeypatch, max_shares, expected):
    """Two funds get 4 and 8 shares. Each passes a quarter to a third fund, and the rest to a fourth."""
    monkeypatch.setattr(added_charges, "_MAX_SHARES", max_shares)
    world, funds = with_funds(4)
    trade = sold(world, 12, 12_000)
    first = allocation(trade, BOB, (funds[0], 4), (funds[1], 8))
    further = [allocation(part_id(trade, n), funds[n - 1], (funds[2], n), (funds[3], 3 * n)) for n in (1, 2)]
    world.do([first, *further], "bob", "alice")
    add_duty(world, trade, 120)
    assert spent(world, funds) == expected


@pytest.mark.parametrize(("amounts", "shares"), [((90, 30), [40, 80]), ((30, 90), [40, 80]), ((30, 30), [20, 40])])
def test_each_further_charge_of_a_block_is_shared_once(amounts, shares):
    world, funds = with_funds(2)
    legs = [leg("alice", "bob", SHARE, 12), leg("bob", "alice", CASH, 12_000), leg("bob", "court", CASH, amounts[0])]
    trade = matched(world, legs, calendar="TARGET")
    world.do(allocation(trade, BOB, (funds[0], 4), (funds[1], 8)), "bob", "alice")
    add_duty(world, trade, amounts[1])
    assert spent(world, funds) == [4_000 + shares[0], 8_000 + shares[1]]
    assert world.free("court", CASH) == sum(amounts)


def test_an_account_with_its_own_keys_pays_the_charge_that_it_has_signed_and_no_added_one():
    world = market()
    world.do(Issue(CASH, fund := world.open("bob", "first"), 100_000), "icbc")
    legs = [leg("alice", "bob", SHARE, 12), leg("bob", "alice", CASH, 12_000), leg("bob", "sse", CASH, 7)]
    trade, before = matched(world, legs, calendar="TARGET"), world.free("bob", CASH)
    world.do(allocation(trade, BOB, (fund, 12)), "bob", "alice", "first")
    add_duty(world, trade, 30)
    assert (spent(world, [fund]), before - world.free("bob", CASH)) == ([12_007], 30)


@pytest.mark.parametrize(("line", "expected"), [(12_000, "ok"), (11_999, "over_limit")])
def test_a_charge_that_the_proceeds_pay_takes_none_of_an_allocated_accounts_credit(line, expected):
    """Bob sells for a customer, who gets 1.00 and pays 121.00 to the tax office."""
    world, [fund] = with_funds(1)
    legs = [leg("bob", "alice", SHARE, 12), leg("alice", "bob", CASH, 100), leg("bob", "court", CASH, 12_100)]
    trade = matched(world, legs, calendar="TARGET")
    world.do(SetLimit(account("icbc"), fund, LimitKind.CREDIT, CASH, line), "icbc", "bob")
    assert world.judged(allocation(trade, BOB, (fund, 12)), "bob", "alice")[0] == expected


@pytest.mark.parametrize(("most", "expected"), [(2, "ok"), (1, "bad_part")])
def test_a_trade_is_allocated_again_only_while_its_limits_can_be_recorded(monkeypatch, most, expected):
    monkeypatch.setattr(usage, "_MAX_FURTHER", most)
    world, funds = with_funds(2)
    trade = sold(world, 12, 12_000)
    world.do([SetLimit(account("icbc"), each, LimitKind.CREDIT, CASH, 12_000) for each in funds], "icbc", "bob")
    world.do(allocation(trade, BOB, (funds[0], 12)), "bob", "alice")
    assert world.judged(allocation(part_id(trade, 1), funds[0], (funds[1], 12)), "bob", "alice")[0] == expected


# Payment


def test_a_charge_whose_payee_may_not_hold_the_money_is_owed_and_stays_with_its_payer():
    world = market()
    trade = sold(world, 12, 12_000)
    run(world, at(TODAY, 15))
    world.do(SetHolderRules(account("icbc"), CASH, most_holders=1), "icbc")
    before = world.holding("bob", CASH)
    add_duty(world, trade, 30)
    assert (world.holding("bob", CASH), owed(world)) == (before, [(BOB, COURT, 30)])
