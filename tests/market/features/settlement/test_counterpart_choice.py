"""Which waiting instruction a new one matches, and when it waits itself (docs/reference/protocol/sides.md)."""

from dataclasses import replace

import pytest

from p2pledger.market.features.settlement.rows import IsoReason, legs_of
from p2pledger.market.features.settlement.search.match_index import Search
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Cancel, Leg, SetHold
from tests.market.features.corporate_actions.reorganising import MANDATORY, Kind, outturn, reorganise, terms_of
from tests.market.features.parties.customers import BROKER, DAVE, open_sub, with_customer
from tests.market.features.settlement.fails import run
from tests.market.features.settlement.further_accounts import further_account
from tests.market.features.settlement.schedule import scheduled
from tests.market.features.settlement.sides import ALICE, BOB, bought, purchase, sale, side, venue_trade, with_venue
from tests.market.market_world import BOND, CASH, SHARE, account, founded
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, state

NAMES = "alice", "bob", "carol", "sse"


def with_legs(made, legs):
    return replace(made, legs=tuple(legs), leg_count=len(legs))


def waiting(world):
    return {key[32:] for key, _ in world.books.rows(Statement)}


@pytest.mark.parametrize(
    ("sales", "reference", "chosen"),
    [
        pytest.param([(703, "", 9), (698, "", 9)], "", 1, id="the nearer below"),
        pytest.param([(697, "", 9), (702, "", 9)], "", 1, id="the nearer above"),
        pytest.param([(691, "", 9), (695, "", 9), (699, "", 9), (693, "", 9)], "", 2, id="the nearest of four below"),
        pytest.param([(701, "", 300), (702, "", 2)], "", 0, id="the nearer with a wider tolerance"),
        pytest.param([(701, "", 1), (702, "", 300)], "", 0, id="the nearer with a narrower tolerance"),
        pytest.param([(703, "", 2), (705, "", 9)], "", 1, id="the nearer is beyond its own tolerance"),
        pytest.param([(700, "", 9), (705, "T", 9)], "T", 1, id="the common reference before the amount"),
        pytest.param([(705, "", 9), (700, "U", 9)], "T", 0, id="none before another reference"),
        pytest.param([(705, "", 9), (701, "U", 9)], "", 1, id="without a reference, the amount decides"),
        pytest.param([(701, "", 9), (705, "U", 9)], "", 0, id="also against a reference"),
        pytest.param([(690, "", 20), (710, "", 20)], "", None, id="both are beyond the buyer's tolerance"),
    ],
)
def test_a_purchase_at_700_with_a_tolerance_of_9_takes_the_best_sale(sales, reference, chosen):
    """Each sale is given as its price, common reference and tolerance."""
    world, own = founded(), purchase(tolerance=9, reference=reference)
    made = [sale(f"S{n}", price=each[0], reference=each[1], tolerance=each[2]) for n, each in enumerate(sales)]
    world.do([*made, own], *NAMES)
    pair = b"" if chosen is None else made[chosen].id
    assert state(world, own.id).pair == pair
    assert waiting(world) == {each.id for each in made} - {pair} | (set() if pair else {own.id})
    assert len(scheduled(world, DueKind.INSTRUCTION_EXPIRY)) == len(waiting(world))


@pytest.mark.parametrize(
    ("own", "reason"),
    [
        (purchase(asset=SHARE), IsoReason.DSEC),
        (purchase(quantity=8), IsoReason.DQUA),
        (purchase(price=701), IsoReason.DMON),
        (purchase(trade_day=TODAY + 1), IsoReason.DTRD),
        (purchase(settle_day=TODAY + 3), IsoReason.DDAT),
        (purchase(reference="U"), IsoReason.NMAT),
    ],
    ids=lambda each: each if isinstance(each, IsoReason) else "",
)
def test_an_unmatched_side_names_the_term_in_which_its_nearest_counterpart_differs(own, reason):
    world, distant = founded(), sale("D", quantity=50, price=1, settle_day=TODAY + 9)
    world.do([distant, sale(reference="T"), own], *NAMES)
    assert state(world, own.id).reason is reason


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("seller", ["first", "second", "main"])
def test_a_sale_from_a_sub_account_takes_the_purchase_that_names_it(seller, order):
    """Bob has three purchases from the broker: one names only the firm, and two name a customer each."""
    world = with_customer()
    accounts = {"main": BROKER, "first": open_sub(world), "second": open_sub(world, DAVE)}
    purchases = {name: side(BOB, BROKER, name, each) for name, each in accounts.items()}
    own = side(BROKER, BOB, "S", accounts[seller])
    world.do([*list(purchases.values())[::order], own], "bob", "broker")
    assert state(world, own.id).pair == purchases[seller].id


@pytest.mark.parametrize("is_sale_first", [True, False])
@pytest.mark.parametrize("sender", ["main", "sub"])
def test_each_firm_chooses_its_account_and_the_sellers_price_settles(sender, is_sale_first):
    world = with_customer()
    sub, desk = open_sub(world), further_account(world, owner="bob")
    sold = side(sub if sender == "sub" else BROKER, BOB, "S", sub, tolerance=5)
    paid = with_legs(side(desk, BROKER, "P", tolerance=5), [Leg(BROKER, desk, BOND, 7), Leg(desk, BROKER, CASH, 703)])
    world.do([sold, paid] if is_sale_first else [paid, sold], "broker", "desk")
    row = state(world, sold.id)
    assert (row.is_principal, row.pair, row.is_agreed, row.firms) == (True, paid.id, True, b"")
    legs = [(each.giver, each.taker, each.amount) for each in legs_of(world.books, sold.id)]
    assert legs == [(sub, desk, 7), (desk, sub, 700)]


def test_a_hold_of_a_main_account_passes_to_the_account_that_its_firm_chooses():
    world, sold = founded(), sale()
    desk = further_account(world, owner="bob")
    paid = with_legs(side(desk, ALICE, "P"), [Leg(ALICE, desk, BOND, 7), Leg(desk, ALICE, CASH, 700)])
    world.do([sold, SetHold(sold.id, BOB, True), paid], "alice", "bob", "desk")
    assert state(world, sold.id).holds == 1
    world.do(SetHold(sold.id, desk, False), "bob", "desk")
    assert state(world, sold.id).holds == 0


@pytest.mark.parametrize(("price", "is_agreed"), [(700, True), (701, False)])
def test_a_third_partys_affirmation_of_the_buyers_half_counts_only_for_equal_legs(price, is_agreed):
    world, third = founded(), leg("carol", "bob", SHARE, 1)
    paid, sold = purchase(price=price, tolerance=1), sale(tolerance=1)
    paid, sold = (with_legs(each, [*each.legs, third]) for each in (paid, sold))
    world.do([paid, affirm(paid, "carol"), sold], *NAMES)
    assert (state(world, sold.id).pair, state(world, sold.id).is_agreed) == (paid.id, is_agreed)


# Waiting


@pytest.mark.parametrize(
    ("waited_ms", "retry_ms"),
    [
        (at(TODAY, 13, 58), at(TODAY, 13, 59)),
        (at(TODAY, 15, 58), at(TODAY, 15, 59, ms=999)),
    ],
)
def test_a_side_that_a_limit_stops_is_placed_again_a_minute_before_each_settlement_time_and_cut_off(
    waited_ms, retry_ms
):
    world, terms = founded(), {"calendar": "TARGET"}
    limit = SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, BOND, 6)
    world.do([calendar(), limit, sale(**terms), purchase(**terms)], "operator", *NAMES, at_ms=at(TODAY, 9))
    assert [state(world, each.id).rule[:7] for each in (sale(), purchase())] == ["waits: "] * 2
    run(world, waited_ms)
    world.do(replace(limit, limit=7), "bob")
    run(world, retry_ms + 1)
    row = state(world, sale().id)
    assert (row.pair, row.rule, row.entry.time_ms) == (purchase().id, "", at(TODAY, 9))
    assert (waiting(world), scheduled(world, DueKind.PLACE_AGAIN)) == (set(), [])


@pytest.mark.parametrize(("own_reference", "expected"), [("P", "ok"), ("", "over_limit")])
def test_only_a_side_waits_for_room_under_a_limit(own_reference, expected):
    world = founded()
    world.do([SetLimit(BOB, ALICE, LimitKind.COUNTERPARTY, BOND, 6), sale()], *NAMES)
    assert world.judged(purchase(own_reference), "bob")[0] == expected
    assert len(waiting(world)) == (2 if own_reference else 1)


@pytest.mark.parametrize("count", [1, 3, 4, 5])
def test_waiting_sales_that_a_report_has_put_in_doubt_hide_no_counterpart(count):
    """The search sets four aside, and goes on a second later. Only the dearer sale is no venue's."""
    world = with_venue()
    doubtful = [sale(f"S{number}", tolerance=1) for number in range(count)]
    free, own = replace(sale("F", price=701, tolerance=1), otc=True), replace(purchase(tolerance=1), otc=True)
    world.do([*doubtful, free, venue_trade(), own], *NAMES)
    assert state(world, own.id).pair == (free.id if count < 4 else b"")
    assert [state(world, each.id).conflict != b"" for each in doubtful].count(True) == min(count, 4)
    run(world, world.now_ms + 3_000)
    assert (state(world, own.id).pair, [*world.books.rows(Search)]) == (free.id, [])
    assert (waiting(world) & {own.id, free.id}, scheduled(world, DueKind.REINDEX_UNMATCHED)) == (set(), [])


def test_a_search_ends_with_its_cancelled_instruction():
    world = with_venue()
    doubtful = [sale(f"S{number}", tolerance=1) for number in range(4)]
    free, own = replace(sale("F", price=701, tolerance=1), otc=True), replace(purchase(tolerance=1), otc=True)
    world.do([*doubtful, free, venue_trade(), own, Cancel(own.id, BOB)], *NAMES)
    run(world, world.now_ms + 3_000)
    assert (waiting(world), [*world.books.rows(Search)], state(world, free.id).pair) == ({free.id}, [], b"")


# Late sides


@pytest.mark.parametrize("is_share_first", [True, False])
@pytest.mark.parametrize("order", [1, -1], ids=["shares first", "bonds first"])
def test_a_late_pair_goes_through_the_reorganisations_of_its_two_securities_in_their_order(is_share_first, order):
    """The shares merge into bonds one for one, and the bonds split in two."""
    world, legs = founded(), [leg("alice", "bob", SHARE, 10), leg("alice", "bob", BOND, 1)][::order]
    halves = [instruct(by, legs, other, settle_day=TODAY + 3) for by, other in (("alice", "bob"), ("bob", "alice"))]
    world.do([Issue(BOND, account("issuer"), 4_000), halves[0]], "issuer", "alice")
    actions = terms_of(Kind.MERGER, outturn(BOND, 1)), terms_of(Kind.SPLIT, outturn(BOND, 2), asset=BOND)
    for terms in actions if is_share_first else actions[::-1]:
        reorganise(world, terms)
    world.do(halves[1], "bob")
    assert sum(each.amount for each in legs_of(world.books, halves[0].id)) == (22 if is_share_first else 12)


@pytest.mark.parametrize(("trade_day", "units"), [(0, 14), (1, 7)])
def test_a_side_that_comes_after_a_split_counts_the_units_of_its_trade_date(trade_day, units):
    world, terms = founded(), {"asset": SHARE, "trade_day": TODAY + trade_day}
    reorganise(world, MANDATORY["split"])
    world.do([sale(**terms), purchase(**terms)], *NAMES)
    bought(world)
    assert world.free("bob", SHARE) == units


@pytest.mark.parametrize(("trade_day", "is_open"), [(0, True), (1, False)])
def test_a_split_cancels_an_unmatched_side_that_is_dated_after_its_record_date(trade_day, is_open):
    world, made = founded(), sale(asset=SHARE, trade_day=TODAY + trade_day)
    world.do(made, "alice")
    reorganise(world, MANDATORY["split"])
    assert (state(world, made.id).is_open, waiting(world)) == (is_open, {made.id} if is_open else set())


@pytest.mark.parametrize(
    ("made", "expected"),
    [
        pytest.param(sale(asset=SHARE), "ok", id="a side"),
        pytest.param(sale("", asset=SHARE), "bad_value_date", id="no own reference"),
        pytest.param(replace(sale(asset=SHARE), leg_count=3), "bad_value_date", id="incomplete"),
        pytest.param(with_legs(sale(), [leg("alice", "bob", SHARE, 1)] * 16), "ok", id="16 legs"),
        pytest.param(with_legs(sale(), [leg("alice", "bob", SHARE, 1)] * 17), "bad_value_date", id="17 legs"),
        pytest.param(instruct("alice", [leg("alice", "bob", SHARE, 1)], settle_day=TODAY + 2),
                     "bad_value_date", id="no counterparty"),
    ],
)  # fmt: skip
def test_only_a_small_complete_side_waits_with_a_trade_date_before_a_split(made, expected):
    world = founded()
    reorganise(world, MANDATORY["split"])
    assert world.judged(made, "alice")[0] == expected
