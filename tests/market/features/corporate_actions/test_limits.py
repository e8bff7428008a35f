"""The limits of corporate actions: cases at, just before and just after each (docs/market/corporate-actions.md).

Day 0 is a Monday. Alice and Bob hold 1,000 bonds each, and Alice and Carol 1,000 shares each.
"""

from copy import copy
from dataclasses import replace
from functools import cache

import pytest

from p2pledger.market.conditions.corporate_actions import ActionStatus
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, FundAction, Rounding, WithdrawAction
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.instruments import SetHolderRules
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.reorganisations import Elect
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    NEW_SHARE,
    VOLUNTARY,
    carry_out,
    outturn,
    price,
    terms_of,
    with_outturns,
)
from tests.market.features.corporate_actions.servicing import AT_PAR, ISSUER, coupon, market, row_of
from tests.market.features.settlement.charging import owed
from tests.market.features.settlement.denials import deny
from tests.market.features.settlement.fails import run
from tests.market.market_world import BOND, CASH, OTHER_CASH, SHARE, account, founded
from tests.market.trading import TODAY, at, calendar, salt

ALICE, BOB, CAROL, DAVE, CSDC = map(account, ("alice", "bob", "carol", "dave", "csdc"))
SIGNERS = "issuer", "csdc", "icbc", "alice", "bob", "carol"
SPLIT, BONUS, MERGER, CALL, EXERCISE = (
    MANDATORY[name] for name in ("split", "stock_dividend", "merger", "partial_call", "lapse_of_rights")
)
TENDER, CONVERSION = VOLUNTARY["tender"], VOLUNTARY["conversion"]
CHOICE = terms_of(Kind.MERGER, outturn(NEW_SHARE, 1), outturn(CASH, 1, option=2))


@cache
def _funded():
    return with_outturns(founded())


def funded():
    """The issuer has 100,000.00 and a million new shares."""
    return copy(_funded())


def verdict(world, *operations, at_ms=None):
    return world.judged(operations, *SIGNERS, at_ms=at_ms)[0]


def announce(world, action):
    """Use a transaction of its own. The signers of a funding or a withdrawal are found in the state before it."""
    world.do(action, *SIGNERS)
    return world


def on(day, terms, **changes):
    """Return a reorganisation with its record date."""
    return replace(terms, salt=salt(), record_day=TODAY + day, **changes)


def dividend(record, ex=None, **terms):
    days = {"record_day": TODAY + record, "payment_day": TODAY + record + 1, "ex_day": 0 if ex is None else TODAY + ex}
    return coupon(**{"kind": ActionKind.DIVIDEND, "asset": SHARE, **days, **terms})


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"per": 0}, "bad_action"),
        ({"amount": 0}, "bad_action"),
        ({"days": 30}, "bad_action"),
        ({"year_days": 360}, "bad_action"),
        ({"payment_day": TODAY}, "bad_action"),
        ({"record_day": TODAY - 1}, "bad_action"),
        ({"asset": CASH}, "not_permitted"),
        ({"money": SHARE}, "wrong_money"),
        ({"ex_day": TODAY + 1}, "bad_action"),
        ({"kind": ActionKind.REORGANISATION}, "bad_action"),
        ({"kind": ActionKind.RIGHTS}, "wrong_money"),
        ({"kind": ActionKind.RIGHTS, "money": NEW_SHARE}, "ok"),
        ({"kind": ActionKind.RIGHTS, "money": BOND}, "bad_action"),
        (AT_PAR, "ok"),
        ({**AT_PAR, "rounding": Rounding.HALF_UP}, "bad_action"),
        ({**AT_PAR, "days": 30, "year_days": 360}, "bad_action"),
    ],
)
def test_the_terms_of_a_payment(terms, expected):
    assert verdict(funded(), coupon(**terms)) == expected


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "bad_action")])
@pytest.mark.parametrize(
    "action",
    [coupon(), on(0, SPLIT), dividend(3, ex=1), on(3, BONUS, ex_day=TODAY + 1)],
    ids=["record date", "record date of a split", "ex-date", "ex-date of a bonus"],
)
def test_an_action_is_announced_before_its_record_date_ends_and_its_ex_date_begins(action, ms, expected):
    assert verdict(funded(), action, at_ms=at(TODAY + 1, ms=ms)) == expected


@pytest.mark.parametrize(("ex", "expected"), [(3, "ok"), (4, "bad_action")])
def test_an_ex_date_is_at_most_a_day_after_the_record_date(ex, expected):
    assert [verdict(funded(), each) for each in (dividend(2, ex), on(2, BONUS, ex_day=TODAY + ex))] == [expected] * 2


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "action_closed")])
@pytest.mark.parametrize("change", ["withdrawal", "correction"])
def test_an_action_changes_until_its_record_date_ends(change, ms, expected):
    world, action = funded(), coupon()
    world.do(action, *SIGNERS)
    later = replace(action, record_day=TODAY + 1, payment_day=TODAY + 2)
    operation = WithdrawAction(action.id) if change == "withdrawal" else later
    assert verdict(world, operation, at_ms=at(TODAY + 1, ms=ms)) == expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"amount": 151}, "ok"),
        ({"ex_day": TODAY + 2}, "bad_action"),
        ({"kind": ActionKind.INTEREST, "ex_day": 0}, "bad_action"),
    ],
)
def test_a_correction_keeps_an_ex_date_that_has_begun(changes, expected):
    world, action = funded(), dividend(3, ex=1)
    world.do(action, *SIGNERS)
    assert verdict(world, replace(action, **changes), at_ms=at(TODAY + 1)) == expected


@pytest.mark.parametrize(
    ("is_funded", "changes", "expected"),
    [
        (False, {"money": OTHER_CASH}, "ok"),
        (True, {"money": OTHER_CASH}, "bad_action"),
        (False, {"asset": SHARE}, "bad_action"),
    ],
)
def test_a_correction_keeps_the_asset_and_any_funded_money(is_funded, changes, expected):
    action = coupon()
    funding = [FundAction(action.id, CASH, 1)] * is_funded
    assert verdict(announce(funded(), action), *funding, replace(action, **changes)) == expected


def test_a_corrected_action_has_only_its_new_record_date():
    world, action = funded(), coupon()
    later = replace(action, record_day=TODAY + 1, payment_day=TODAY + 2)
    announce(world, action).do([FundAction(action.id, CASH, 30_000), later], *SIGNERS)
    world.do(Transfer(ALICE, DAVE, BOND, 1_000), "alice", at_ms=at(TODAY + 1, 9))
    run(world, at(TODAY + 2, 1))
    assert (world.free("alice", CASH), world.free("dave", CASH)) == (50_000, 15_000)


@pytest.mark.parametrize(
    ("action", "count", "expected"),
    [
        (coupon, 64, "ok"),
        (coupon, 65, "bad_action"),
        (lambda: on(1, TENDER), 16, "ok"),
        (lambda: on(1, TENDER), 17, "bad_action"),
        (lambda: coupon(**AT_PAR), 2, "bad_action"),
    ],
)
def test_the_open_actions_of_one_security(action, count, expected):
    assert verdict(funded(), *(action() for _ in range(count))) == expected


@pytest.mark.parametrize(
    ("money", "amount", "expected"),
    [
        (CASH, 0, "zero_amount"),
        (CASH, 10_000_000, "ok"),
        (CASH, 10_000_001, "insufficient_free"),
        (OTHER_CASH, 1, "wrong_money"),
    ],
    ids=["nothing", "all free money", "more", "another money"],
)
@pytest.mark.parametrize("action", [coupon(), on(0, TENDER)], ids=["coupon", "tender"])
def test_the_funding_of_an_action(action, money, amount, expected):
    assert verdict(announce(funded(), action), FundAction(action.id, money, amount)) == expected


@pytest.mark.parametrize("action", [coupon(), on(0, TENDER)], ids=["coupon", "tender"])
def test_a_withdrawn_action_returns_its_funding_and_takes_no_more(action):
    world = funded()
    announce(world, action).do([FundAction(action.id, CASH, 5), WithdrawAction(action.id)], *SIGNERS)
    assert [verdict(world, each) for each in (FundAction(action.id, CASH, 1), WithdrawAction(action.id))] == [
        "action_closed"
    ] * 2
    run(world, at(TODAY + 2))
    assert (world.free("issuer", CASH), row_of(world, action).status) == (10_000_000, ActionStatus.WITHDRAWN)


OPERATIONS = {
    "announce": lambda action: coupon(),
    "reorganise": lambda action: on(1, TENDER),
    "withdraw": WithdrawAction,
    "fund": lambda action: FundAction(action, CASH, 1),
    "elect": lambda action: Elect(ISSUER, action, SHARE, 1),
}


@pytest.mark.parametrize("name", OPERATIONS)
def test_the_actor_needs_the_permission(name):
    world, tender = funded(), on(0, TENDER)
    world.do(tender, *SIGNERS)
    deny(world, "issuer", type(operation := OPERATIONS[name](tender.id)))
    world.refuse("not_permitted", operation, *SIGNERS, rule="denied")


@pytest.mark.parametrize(("funding", "paid", "returned"), [(29_999, 0, 0), (30_000, 15_000, 0), (30_001, 15_000, 1)])
def test_holders_are_paid_only_from_full_funding_and_the_rest_returns(funding, paid, returned):
    world, action = founded(), coupon()
    announce(world, action).do([Issue(CASH, ISSUER, funding), FundAction(action.id, CASH, funding)], *SIGNERS)
    run(world, at(TODAY + 1, 1))
    assert (world.free("alice", CASH), world.free("issuer", CASH)) == (50_000 + paid, returned)


@pytest.mark.parametrize(("ms", "paid", "debts"), [(-1, 0, []), (0, 10_000, [5_000, 5_000])])
def test_an_underfunded_payment_waits_30_days_and_then_takes_the_issuers_free_money(ms, paid, debts):
    world, action = founded(), coupon()
    announce(world, action).do([Issue(CASH, ISSUER, 20_000), FundAction(action.id, CASH, 5_000)], *SIGNERS)
    run(world, at(TODAY + 31, ms=ms))
    assert (world.free("alice", CASH), [amount for *_, amount in owed(world)]) == (50_000 + paid, debts)


@pytest.mark.parametrize(
    ("is_closed", "time_ms", "paid"),
    [
        (False, at(TODAY + 2, 14, ms=-1), 0),
        (False, at(TODAY + 2, 14), 15_000),
        (True, at(TODAY + 3, 14, ms=-1), 0),
        (True, at(TODAY + 3, 14), 15_000),
    ],
)
def test_holders_are_paid_at_the_settlement_time_of_the_first_open_day(is_closed, time_ms, paid):
    world, action = market(), coupon(calendar="TARGET", payment_day=TODAY + 2)
    closure = [CloseDay(account("operator"), "TARGET", TODAY + 2, "typhoon")] * is_closed
    world.do([calendar(), action, *closure], "operator", *SIGNERS)
    world.do(FundAction(action.id, CASH, 30_000), "issuer", at_ms=at(TODAY + 1, 9))
    run(world, time_ms)
    assert world.free("alice", CASH) == 50_000 + paid


@pytest.mark.parametrize(("ms", "holder"), [(-1, "dave"), (0, "alice")])
@pytest.mark.parametrize(
    "action", [coupon(asset=SHARE), on(0, terms_of(Kind.SPIN_OFF, outturn(CASH, "0.15")))], ids=["coupon", "spin-off"]
)
def test_the_holder_at_the_end_of_the_record_date_is_entitled(action, ms, holder):
    world = funded()
    announce(world, action).do(FundAction(action.id, CASH, 30_000), *SIGNERS)
    world.block(world.signed(Transfer(ALICE, DAVE, SHARE, 1_000), "alice"), at_ms=at(TODAY + 1, ms=ms))
    run(world, at(TODAY + 1, 1))
    assert world.free(holder, CASH) == funded().free(holder, CASH) + 15_000


@pytest.mark.parametrize(
    ("terms", "rule"),
    [
        (replace(SPLIT, outturns=(outturn(SHARE, 0),)), "an outturn of nothing"),
        (replace(SPLIT, outturns=(outturn(SHARE, 3, 3),)), "a split of 1 for 1"),
        (replace(BONUS, outturns=(outturn(SHARE, 3, 3, 1),)), ""),
        (replace(SPLIT, outturns=(outturn(NEW_SHARE, 2),)), "its only outturn must be the asset itself"),
        (replace(SPLIT, default=1), "this kind has no options"),
        (replace(SPLIT, units=1), "only a call or a tender has units"),
        (replace(SPLIT, money=CASH), "money without a price"),
        (replace(SPLIT, ex_day=TODAY + 1), "only a stock dividend has an ex-date"),
        (replace(BONUS, money=b""), "a price needs money"),
        (replace(CHOICE, default=2), ""),
        (replace(CHOICE, default=3), "the default is no option"),
        (replace(CHOICE, kind=Kind.SPIN_OFF), "this kind has no options"),
        (replace(CHOICE, kind=Kind.PARTIAL_CALL, units=1), "this kind has no options"),
        (replace(CHOICE, kind=Kind.TENDER), ""),
        (replace(CHOICE, outturns=CHOICE.outturns[1:]), "an option has no outturn"),
        (replace(CHOICE, outturns=CHOICE.outturns[:1] * 2), "an option names an asset twice"),
        (replace(CHOICE, outturns=(outturn(SHARE, 2),)), "the asset is its own outturn"),
        (terms_of(Kind.MERGER, outturn(CASH, 1, 3, 1)), "money has no fraction price"),
        (replace(CALL, units=0), "a partial call needs the units called"),
        (replace(CALL, min_units=1), "only a tender has a minimum"),
        (replace(TENDER, default=1), "a tender has no default"),
        (replace(TENDER, min_units=500), ""),
        (replace(TENDER, min_units=501), "the minimum exceeds the units"),
        (replace(TENDER, units=0, min_units=501), ""),
        (replace(CONVERSION, price=price(1)), "only an exercise has a subscription price"),
        (replace(EXERCISE, default=1), "a subscription cannot be the default"),
        (replace(EXERCISE, outturns=(outturn(CASH, 1),)), "a subscription price buys one security"),
        (replace(EXERCISE, outturns=CHOICE.outturns), "a subscription price buys one security"),
    ],
)
def test_the_terms_of_a_reorganisation(terms, rule):
    assert funded().judged(on(0, terms), *SIGNERS)[2] == rule


def test_prices_are_in_money_and_money_is_not_reorganised():
    world = funded()
    assert verdict(world, on(0, BONUS, money=BOND)) == "wrong_money"
    assert verdict(world, on(0, terms_of(Kind.SPLIT, outturn(CASH, 2), asset=CASH))) == "bad_action"


def test_a_salt_announces_one_reorganisation():
    tender = on(0, TENDER)
    assert verdict(funded(), tender, tender) == "identifier_used"


@pytest.mark.parametrize(
    ("terms", "expected"), [(TENDER, "ok"), (CONVERSION, "unauthorised")], ids=["tender", "conversion"]
)
def test_only_a_tender_needs_no_issuer(terms, expected):
    assert funded().judged(on(0, terms, by=BOB), "bob", "csdc")[0] == expected


@pytest.mark.parametrize(("most_holders", "expected"), [(2, "holder_limit"), (3, "ok")])
@pytest.mark.parametrize("units", [0, 500])
def test_an_offeror_must_be_able_to_hold_the_shares(units, most_holders, expected):
    rules = SetHolderRules(CSDC, SHARE, most_holders=most_holders)
    assert verdict(funded(), rules, on(0, TENDER, by=BOB, units=units)) == expected


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (on(2, TENDER), on(2, SPLIT), "bad_action"),
        (on(2, TENDER), on(3, SPLIT), "ok"),
        (on(2, SPLIT), on(1, TENDER), "ok"),
        (on(2, SPLIT), on(2, TENDER), "bad_action"),
        (on(2, TENDER), on(3, CONVERSION), "ok"),
        (on(3, MERGER), on(3, MERGER, asset=BOND), "ok"),
        (on(3, MERGER), on(3, terms_of(Kind.SPLIT, outturn(NEW_SHARE, 2), asset=NEW_SHARE)), "bad_action"),
        (on(5, BONUS, ex_day=TODAY + 3), on(2, TENDER), "ok"),
        (on(5, BONUS, ex_day=TODAY + 3), on(3, TENDER), "bad_action"),
        (on(2, TENDER), on(5, BONUS, ex_day=TODAY + 3), "ok"),
        (on(3, TENDER), on(5, BONUS, ex_day=TODAY + 3), "bad_action"),
        (on(2, BONUS, ex_day=TODAY + 1), on(9, BONUS, ex_day=TODAY + 8), "bad_action"),
    ],
)
def test_the_order_of_two_reorganisations_of_one_security(first, second, expected):
    assert verdict(funded(), first, second) == expected


def test_a_withdrawn_reorganisation_is_in_nobodys_way():
    earlier = on(3, BONUS, ex_day=TODAY + 2)
    assert verdict(announce(funded(), earlier), WithdrawAction(earlier.id), on(3, BONUS, ex_day=TODAY + 2)) == "ok"


@pytest.mark.parametrize("order", [1, -1], ids=["bonus first", "dividend first"])
@pytest.mark.parametrize(
    ("income", "expected"),
    [
        (dividend(5, ex=3), "ok"),
        (dividend(5, ex=4), "bad_action"),
        (dividend(6, ex=3), "bad_action"),
        (dividend(6, ex=5), "bad_action"),
        (dividend(6, ex=6), "ok"),
        (dividend(5, kind=ActionKind.INTEREST), "ok"),
    ],
)
def test_a_dividend_goes_ex_by_a_bonus_issues_ex_date_or_after_its_record_date(income, expected, order):
    assert verdict(funded(), *[on(5, BONUS, ex_day=TODAY + 3), income][::order]) == expected


@pytest.mark.parametrize(
    ("terms", "changes", "expected"),
    [
        (TENDER, {"units": 1_000}, "ok"),
        (TENDER, {"units": 1_001}, "insufficient_free"),
        (TENDER, {"units": 0}, "bad_election"),
        (TENDER, {"asset": BOND}, "bad_election"),
        (TENDER, {"option": 2}, "bad_election"),
        (CHOICE, {"option": 2}, "ok"),
        (SPLIT, {}, "bad_election"),
        (EXERCISE, {"units": 1}, "bad_election"),
        (EXERCISE, {"units": 2}, "ok"),
    ],
)
def test_the_terms_of_an_election(terms, changes, expected):
    action = on(0, terms)
    assert verdict(funded(), action, replace(Elect(ALICE, action.id, SHARE, 10), **changes)) == expected


@pytest.mark.parametrize(("ms", "expected"), [(-1, "ok"), (0, "action_closed")])
def test_an_election_is_made_until_the_record_date_ends(ms, expected):
    world, tender = funded(), on(0, TENDER)
    world.do(tender, *SIGNERS)
    assert verdict(world, Elect(ALICE, tender.id, SHARE, 10), at_ms=at(TODAY + 1, ms=ms)) == expected


@pytest.mark.parametrize(("units", "cash"), [(0, 0), (29, 175), (57, 343), (58, 350)])
def test_an_election_replaces_the_earlier_one_with_its_subscription_money(units, cash):
    """29 rights buy 25 shares at 0.07 each."""
    world, action = funded(), on(0, EXERCISE)
    world.do([action, *(Elect(ALICE, action.id, SHARE, each) for each in (100, units))], *SIGNERS)
    assert (world.free("alice", SHARE), world.free("alice", CASH)) == (1_000 - units, 50_000 - cash)
    assert require_reorganisation(world.books, action.id).elected == (units,)


@pytest.mark.parametrize(
    ("terms", "units", "expected"), [(TENDER, 10, "ok"), (TENDER, 11, "order_stops"), (CHOICE, 11, "ok")]
)
def test_a_freeze_of_the_funding_stops_only_larger_voluntary_elections(terms, units, expected):
    world, action = funded(), on(0, terms)
    funding = FundAction(action.id, action.outturns[0].asset, 10_000)
    announce(world, action).do([funding, Elect(ALICE, action.id, SHARE, 10)], *SIGNERS)
    world.do(by_authority(power=Power.FREEZE, account=ISSUER), "regulator", "court")
    assert verdict(world, Elect(ALICE, action.id, SHARE, units)) == expected


@pytest.mark.parametrize(("is_withdrawn", "expected"), [(False, "holder_limit"), (True, "ok")])
def test_an_election_keeps_its_place_among_the_holders_of_the_outturn(is_withdrawn, expected):
    action = on(0, CONVERSION)
    elections = [Elect(ALICE, action.id, SHARE, units) for units in ((30, 0) if is_withdrawn else (30,))]
    rules = SetHolderRules(CSDC, NEW_SHARE, most_holders=2)
    assert verdict(funded(), rules, action, *elections, Elect(CAROL, action.id, SHARE, 30)) == expected


@pytest.mark.parametrize(
    ("tendered", "bought"),
    [((100, 199), (0, 0)), ((100, 200), (100, 200)), ((200, 300), (200, 300)), ((400, 600), (200, 300))],
    ids=["below the minimum", "at the minimum", "at the limit", "above it"],
)
def test_a_tender_buys_from_its_minimum_on_and_pro_rata_above_its_limit(tendered, bought):
    world, tender = funded(), on(0, TENDER, min_units=300)
    elections = [Elect(each, tender.id, SHARE, units) for each, units in zip((ALICE, CAROL), tendered, strict=True)]
    world.do([tender, *elections], *SIGNERS)
    carry_out(world, tender)
    assert [1_000 - world.free(name, SHARE) for name in ("alice", "carol")] == [*bought]
    assert [world.free(name, CASH) - 50_000 for name in ("alice", "carol")] == [275 * units for units in bought]


@pytest.mark.parametrize(("units", "left"), [(1_998, 1), (2_000, 0), (2_001, 1_000)])
def test_a_call_lapses_if_it_names_more_units_than_exist(units, left):
    world, call = funded(), on(0, CALL, units=units)
    world.do(call, *SIGNERS)
    assert (bool(carry_out(world, call).lapsed), world.free("alice", SHARE)) == (units > 2_000, left)


@pytest.mark.parametrize(("cash", "left"), [(499_999, 1_000), (500_000, 0)])
def test_a_merger_lapses_if_its_outturns_lack_one_unit(cash, left):
    world, merger = founded(), on(0, MANDATORY["cash_merger"])
    world.do([Issue(CASH, ISSUER, cash), merger], *SIGNERS)
    carry_out(world, merger)
    assert (world.free("alice", SHARE), world.free("issuer", CASH)) == (left, cash if left else 0)


@pytest.mark.parametrize(("frozen", "sold"), [(ALICE, 0), (CAROL, 10)])
def test_an_election_that_is_frozen_at_the_record_date_is_void(frozen, sold):
    world, tender = funded(), on(0, TENDER)
    world.do([tender, Elect(ALICE, tender.id, SHARE, 10)], *SIGNERS)
    world.do(by_authority(power=Power.FREEZE, account=frozen, asset=SHARE), "regulator", "court")
    carry_out(world, tender)
    assert world.holding("alice", SHARE).total == 1_000 - sold
