"""One firm's view of its trade: its reference, counterparty, price, charges, quantities and status."""

import pytest

from p2pledger.engine.application import NotEntitled
from p2pledger.market.features.settlement.views import firm_trade as firm_trades
from p2pledger.market.features.settlement.views.firm_sides import firm_reference
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.budget import Budgeted
from p2pledger.primitives.market.fails import part_id
from p2pledger.primitives.market.instructions import Cancel, Leg, LockInstruction, SetHold
from p2pledger.primitives.market.netting import side_id
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.responses.firm_trade import FirmTrade, TradeLine, total_of
from tests.market.closing import close
from tests.market.days.market import ACCOUNTS
from tests.market.features.settlement import fails
from tests.market.features.settlement.firm_views import (
    NAMES,
    allocate,
    allow_parts,
    figures,
    lines,
    market,
    pair,
    pay,
    report,
    run,
    sale,
    settle_part,
    side,
    view,
)
from tests.market.market_world import BOND, CASH, SHARE, account
from tests.market.reading.queries import asked
from tests.market.small_market import key
from tests.market.trading import TODAY, at


def hold(world, trade, name, on=True):
    world.do(SetHold(trade, ACCOUNTS[name], on), name[0])


def cancel(world, trade, *names):
    world.do([Cancel(trade, ACCOUNTS[name]) for name in names], *names)


def story(found):
    return found.own_reference, found.status, figures(found.quantity), figures(found.amount)


def test_each_firm_sees_its_own_side_of_a_pair():
    world = market()
    ours, theirs = pair(world, reference="DEAL")
    for named in ours, theirs:
        seller, buyer = view(world, named, "a"), view(world, named, "b")
        assert (seller.trade, seller.side, seller.delivers, NAMES[seller.counterparty]) == (ours, ours, True, "b")
        assert (buyer.trade, buyer.side, buyer.delivers, NAMES[buyer.counterparty]) == (ours, theirs, False, "a")
        assert story(seller) == ("A-1", "pending", (40, 0, 40), (4_003, 0, 4_003))
        assert (buyer.own_reference, buyer.common_reference, buyer.venue) == ("B-1", "DEAL", b"")
    assert view(world, theirs) == buyer
    assert (buyer.trade_day, buyer.settle_day, buyer.calendar, buyer.is_open) == (TODAY, TODAY, "GROSS", True)
    run(world)
    done = view(world, theirs, "a")
    assert story(done) == ("A-1", "settled", (40, 40, 0), (4_003, 4_003, 0))
    assert (done.reason, done.why, done.reason_piece, done.is_open) == ("", "", b"", False)
    [piece] = done.pieces
    assert (piece.id, piece.kind, piece.number, piece.status, done.piece_count) == (ours, "whole", 0, "settled", 1)
    assert (figures(piece.quantity), piece.final_ms > 0, piece.final_height > 0) == ((40, 40, 0), True, True)


def test_an_unmatched_side_is_shown_alone():
    world = market()
    ours = side(world, "a", "b", "A-1", *sale("a", "b"))
    assert story(view(world, ours)) == ("A-1", "unmatched", (40, 0, 40), (4_003, 0, 4_003))
    assert (view(world, ours).reason, view(world, ours).pieces[0].status) == ("CMIS", "unmatched")
    assert (view(world, ours, "b").side, view(world, ours, "b").own_reference) == (b"", "")
    cancel(world, ours, "a")
    assert story(view(world, ours)) == ("A-1", "cancelled", (40, 0, 0), (4_003, 0, 0))


def test_a_linked_side_gives_its_reference_and_its_charges():
    world, legs = market(), sale("a/1", "b")
    trade = report(world, *legs, pay("a/1", "sse", 7), pay("b", "sse", 9))
    own = side(world, "a", "b", "A-1", *legs, pay("a/1", "a", 30), venue="sse")
    for name in "a", "a/1":
        seller = view(world, trade, name)
        assert (seller.side, seller.own_reference, seller.common_reference) == (own, "A-1", "V-9")
        assert (NAMES[seller.account], NAMES[seller.venue], lines(seller.price)) == (
            "a/1", "sse", [("b", "a/1", 4_003, 0, 4_003)],
        )  # fmt: skip
        assert lines(seller.charges) == [("a/1", "sse", 7, 0, 7), ("a/1", "a", 30, 0, 30)]
    run(world)
    buyer, venue = view(world, own, "b"), view(world, own, "sse")
    assert (buyer.side, buyer.own_reference, NAMES[buyer.counterparty]) == (b"", "V-9", "a")
    assert lines(buyer.charges) == [("b", "sse", 9, 9, 0)]
    assert lines(view(world, own).charges) == [("a/1", "sse", 7, 7, 0), ("a/1", "a", 30, 30, 0)]
    assert (venue.side, venue.counterparty, venue.delivers, NAMES[venue.account]) == (trade, b"", False, "sse")
    assert (story(venue), len(venue.charges)) == (("V-9", "settled", (40, 40, 0), (4_003, 4_003, 0)), 2)


def test_a_trade_of_rules_without_labels_has_its_fee_outside_the_price():
    world = market(8)
    trade = report(world, *sale("a", "b"), pay("b", "sse", 9))
    found = view(world, trade, "b")
    assert (figures(found.amount), lines(found.charges)) == ((4_003, 0, 4_003), [("b", "sse", 9, 0, 9)])


def test_in_a_cross_each_customer_has_its_own_side():
    world, legs = market(), sale("a/1", "a/2")
    trade = report(world, *legs, pay("a/1", "sse", 7), pay("a/2", "sse", 9))
    own = side(world, "a/1", "a/2", "SELL", *legs, venue="sse")
    seller, buyer = view(world, trade, "a/1"), view(world, trade, "a/2")
    assert (seller.side, seller.own_reference, seller.delivers, NAMES[seller.counterparty]) == (own, "SELL", True, "a")
    assert (buyer.side, buyer.own_reference, buyer.delivers, NAMES[buyer.account]) == (b"", "V-9", False, "a/2")
    assert ([x.agreed for x in seller.charges], [x.agreed for x in buyer.charges]) == ([7], [9])
    side(world, "a/2", "a/1", "BUY", *legs, venue="sse")
    assert [firm_reference(world.books, trade, ACCOUNTS[name]) for name in ("a/1", "a/2")] == ["SELL", "BUY"]


@pytest.mark.parametrize(
    ("reference", "own"),
    [("", "A-1"), ("DEAL", "A-1"), ("", "A" * 33), ("", "A" * 35), ("D" * 32 + "€", "A-1"), ("2026/7", "A/1")],
)
def test_an_allocated_trade_is_not_cancelled(reference, own):
    world = market()
    ours, theirs = pair(world, own=(own, "B-1"), reference=reference)
    allocate(world, theirs, "b", ("b/1", 30), ("b/2", 10))
    for named in ours, theirs, part_id(ours, 2), part_id(theirs, 1):
        found = view(world, named, "a")
        assert (found.trade, found.side, found.common_reference) == (ours, ours, reference)
        assert story(found) == (own, "pending", (40, 0, 40), (4_003, 0, 4_003))
    assert firm_reference(world.books, part_id(ours, 2), ACCOUNTS["b/2"]) == "B-1"
    hold(world, part_id(ours, 2), "a")
    run(world)
    found = view(world, ours, "b")
    assert story(found) == ("B-1", "partly_settled", (40, 30, 10), (4_003, 3_002, 1_001))
    assert (found.is_held, found.reason, found.reason_piece) == (True, "PRCY", part_id(ours, 2))
    assert [(x.kind, x.number, NAMES[x.account], x.status, x.amount.agreed) for x in found.pieces] == [
        ("allocation", 1, "b/1", "settled", 3_002),
        ("allocation", 2, "b/2", "failing", 1_001),
    ]


def test_the_allocations_of_a_trade_without_references_have_none():
    world = market()
    trade = report(world, *sale("a", "b"), reference="")
    allocate(world, trade, "b", ("b/1", 30), ("b/2", 10))
    found = view(world, part_id(trade, 1), "b/1")
    assert (found.trade, found.own_reference, found.common_reference) == (trade, "", "")


def test_a_side_that_is_linked_to_an_allocation_has_that_as_its_trade():
    world = market()
    trade = report(world, *sale("a", "b", cash=4_000), pay("b", "sse", 8))
    allocate(world, trade, "b", ("b/1", 30), ("b/2", 10))
    own = side(world, "b", "a", "FUND-2", *sale("a", "b/2", 10, 1_000), pay("b/2", "b", 5), reference="V-9/2")
    run(world)
    found = view(world, own)
    assert (found.trade, found.side, found.pieces[0].kind) == (part_id(trade, 2), own, "whole")
    assert story(found) == ("FUND-2", "settled", (10, 10, 0), (1_000, 1_000, 0))
    assert story(view(world, own, "a")) == ("V-9", "settled", (40, 40, 0), (4_000, 4_000, 0))
    assert lines(view(world, trade, "b").charges) == [
        ("b/1", "sse", 6, 6, 0), ("b/2", "sse", 2, 2, 0), ("b/2", "b", 5, 5, 0),
    ]  # fmt: skip


@pytest.mark.parametrize(("reference", "expected"), [("", ""), ("DEAL", "DEAL/2")])
def test_another_party_has_only_its_allocation(reference, expected):
    world = market()
    ours, _ = pair(world, reference=reference)
    allocate(world, ours, "b", ("b/1", 30), ("c", 10))
    found = view(world, part_id(ours, 2), "c")
    assert (found.trade, story(found)) == (part_id(ours, 2), (expected, "pending", (10, 0, 10), (1_001, 0, 1_001)))
    assert [NAMES[each.account] for each in view(world, part_id(ours, 2), "b").pieces] == ["b/1", "c"]
    with pytest.raises(NoView) as caught:
        view(world, ours, "c")
    assert caught.value.code == "not_a_participant"


def test_parts_add_up_and_a_cancelled_rest_is_not_open(monkeypatch):
    world, legs = market(), sale("a", "b")
    ours = side(world, "a", "b", "A-1", *legs, pay("a", "tax", 80))
    side(world, "b", "a", "B-1", *legs, pay("b", "tax", 40))
    allow_parts(world, "a", "b")
    for units in 7, 3:
        settle_part(world, ours, units)
    found = view(world, part_id(ours, 2), "a")
    assert story(found) == ("A-1", "partly_settled", (40, 10, 30), (4_003, 1_000, 3_003))
    assert lines(found.charges) == [("a", "tax", 80, 20, 60)]
    assert lines(view(world, ours, "b").charges) == [("b", "tax", 40, 0, 40)]
    assert [(x.kind, x.number, x.status, figures(x.quantity)) for x in found.pieces] == [
        ("part", 1, "settled", (7, 7, 0)), ("part", 2, "settled", (3, 3, 0)), ("whole", 0, "pending", (30, 0, 30)),
    ]  # fmt: skip
    monkeypatch.setattr(firm_trades, "PIECES_PAGE", 2)
    pages = [view(world, ours, "a", skip) for skip in (0, 2, 3)]
    assert [each.pieces for each in pages] == [found.pieces[:2], found.pieces[2:], ()]
    assert {(each.piece_count, story(each)) for each in pages} == {(3, story(found))}

    assert found.cancellation == "none"
    cancel(world, ours, "a")
    assert [view(world, ours, name).cancellation for name in "ab"] == ["ours", "theirs"]
    cancel(world, ours, "b")
    found = view(world, ours, "b")
    assert story(found) == ("B-1", "partly_cancelled", (40, 10, 0), (4_003, 1_000, 0))
    assert (lines(found.charges), found.cancellation, found.reason) == ([("b", "tax", 40, 10, 0)], "none", "CANI")


def test_a_block_keeps_the_charges_of_its_parts():
    world = market()
    trade = report(world, *sale("a", "b"), pay("b", "sse", 80))
    allow_parts(world, "a", "b")
    settle_part(world, trade, 10)
    allocate(world, trade, "b", ("b/1", 20), ("b/2", 10))
    found = view(world, trade, "b")
    assert lines(found.charges) == [("b", "sse", 20, 20, 0), ("b/1", "sse", 40, 0, 40), ("b/2", "sse", 20, 0, 20)]
    assert [(x.kind, x.number) for x in found.pieces] == [("part", 1), ("allocation", 2), ("allocation", 3)]
    assert figures(found.quantity) == (40, 10, 30)


def test_a_charge_counts_once_after_a_part_and_a_nested_allocation():
    world = market()
    trade = report(world, *sale("a", "b", cash=4_000), pay("b", "sse", 8))
    allow_parts(world, "a", "b")
    settle_part(world, trade, 10)
    allocate(world, trade, "b", ("b/1", 20), ("b/2", 10))
    allocate(world, part_id(trade, 2), "b/1", ("b/1", 10), ("b/3", 10))
    charges = {payer: agreed for payer, _, agreed, _, _ in lines(view(world, trade, "b").charges)}
    assert charges == {"b": 2, "b/1": 2, "b/2": 2, "b/3": 2}


def split_tonight(world, asset):
    terms = ReorganisationKind.SPLIT, asset, TODAY, (Outturn(asset, 2 * 10**8, 1),)
    world.do(AnnounceReorganisation(account("issuer"), bytes(16), *terms), "issuer", "csdc")
    fails.run(world, at(TODAY + 1, 1))


@pytest.mark.parametrize(("rules_version", "quantity"), [(9, (40, None, 30)), (10, (80, 60, 20))])
def test_a_block_follows_a_split_of_its_open_allocation(rules_version, quantity):
    """A part and one allocation have settled before the split."""
    world = market(rules_version)
    trade = report(world, *sale("a", "b", cash=4_000))
    allow_parts(world, "a", "b")
    settle_part(world, trade, 10)
    allocate(world, trade, "b", ("b/1", 20), ("b/2", 10))
    hold(world, part_id(trade, 3), "a")
    run(world)
    split_tonight(world, BOND)
    for name in "ab":
        found = view(world, trade, name)
        assert (found.status, figures(found.quantity)) == ("partly_settled", quantity)
        assert figures(found.amount) == (4_000, 3_000, 1_000) or rules_version == 9
        assert [(NAMES[each.giver], NAMES[each.taker]) for each in found.deliveries] == [("a", "b")]


def test_a_novated_trade_follows_a_split_for_the_firm_whose_side_is_open():
    world, legs = market(), (Leg(ACCOUNTS["c"], ACCOUNTS["b"], SHARE, 5), pay("b", "c", 500_000), pay("c", "sse", 4))
    trade = report(world, *legs, calendar="CCP")
    run(world)
    split_tonight(world, SHARE)
    seller, buyer = (view(world, trade, name) for name in "cb")
    assert story(seller) == ("V-9", "failing", (10, 0, 10), (500_000, 0, 500_000))
    assert (lines(seller.deliveries), lines(seller.charges)) == ([("c", "b", 10, 0, 10)], [("c", "sse", 4, 0, 4)])
    assert story(buyer) == ("V-9", "settled", (5, 5, 0), (500_000, 500_000, 0))


def test_a_novated_sale_to_two_buyers_keeps_both_after_a_split():
    world = market()
    deliveries = Leg(ACCOUNTS["c"], ACCOUNTS["b"], SHARE, 10), Leg(ACCOUNTS["c"], ACCOUNTS["a"], SHARE, 4)
    trade = report(world, *deliveries, pay("b", "c", 100_000), pay("a", "c", 40_000), calendar="CCP")
    run(world)
    split_tonight(world, SHARE)
    seller = view(world, trade, "c")
    assert lines(seller.deliveries) == [("c", "b", 10, 0, 10), ("c", "a", 4, 0, 4)]
    assert lines(seller.price) == [("b", "c", 100_000, 0, 100_000), ("a", "c", 40_000, 0, 40_000)]


def test_after_a_novation_each_firm_has_its_own_outcome():
    world = market()
    legs = Leg(ACCOUNTS["c"], ACCOUNTS["b"], SHARE, 5), pay("b", "c", 500_000), pay("b", "sse", 9), pay("c", "sse", 4)
    trade = report(world, *legs, calendar="CCP")
    own = side(world, "c", "b", "C-1", *legs[:2], calendar="CCP", venue="sse")
    run(world)
    seller, buyer = (view(world, side_id(trade, ACCOUNTS[name]), name) for name in "cb")
    assert (seller.trade, seller.side, NAMES[seller.counterparty], seller.reason) == (trade, own, "b", "LACK")
    assert story(seller) == ("C-1", "failing", (5, 0, 5), (500_000, 0, 500_000))
    assert story(buyer) == ("V-9", "settled", (5, 5, 0), (500_000, 500_000, 0))
    assert (lines(seller.charges), lines(buyer.charges)) == ([("c", "sse", 4, 0, 4)], [("b", "sse", 9, 9, 0)])
    assert [(x.id, x.kind) for x in seller.pieces] == [(side_id(trade, ACCOUNTS["c"]), "novated")]
    central = view(world, seller.reason_piece)
    assert (central.trade, NAMES[central.counterparty], central.delivers) == (seller.reason_piece, "c", False)


@pytest.mark.parametrize(("rules_version", "added"), [(9, (30, 30, 0)), (10, (30, 0, 30))])
def test_an_added_charge_is_settled_when_the_ledger_has_collected_it(rules_version, added):
    world, legs = market(rules_version), (Leg(ACCOUNTS["c"], ACCOUNTS["b"], SHARE, 5), pay("b", "c", 500_000))
    report(world, *legs, calendar="CCP")
    own = side(world, "c", "b", "C-1", *legs, pay("c", "tax", 30), calendar="CCP", venue="sse")
    run(world)
    assert [figures(each) for each in view(world, own).charges] == [added]
    assert world.free("tax", CASH) == added[1]


def test_the_number_of_parts_does_not_change_the_rows_that_are_read(monkeypatch):
    monkeypatch.setattr(firm_trades, "PIECES_PAGE", 1)
    world = market()
    ours, _ = pair(world)
    allow_parts(world, "a", "b")
    counts = []
    for parts in 2, 12:
        for _ in range(parts):
            settle_part(world, ours, 1)
        state = Budgeted(world.version, "test", 10**6)
        found = firm_trades.firm_trade(Reading(state, world.place, key("a").public_key), ours)
        counts.append(state.rows)
    assert counts[0] == counts[1]
    assert (figures(found.quantity), figures(found.amount)) == ((40, 14, 26), (4_003, 1_400, 2_603))


def test_a_failing_piece_gives_the_reason():
    world = market()
    ours, _ = pair(world)
    allocate(world, ours, "b", ("b/1", 20), ("b/3", 10), ("b/2", 10))
    cancel(world, part_id(ours, 1), "a", "b")
    run(world)
    seller, buyer = view(world, ours, "a"), view(world, ours, "b")
    assert (seller.reason, buyer.reason, buyer.reason_piece) == ("CMON", "MONY", part_id(ours, 2))
    assert (figures(buyer.quantity), buyer.is_held) == ((40, 10, 10), False)


def test_a_locked_trade_says_so():
    world = market()
    ours, _ = pair(world)
    assert not view(world, ours).is_locked
    world.do(LockInstruction(ours, ACCOUNTS["a"]), "a")
    assert view(world, ours).is_locked


def test_a_venue_that_deals_has_two_prices():
    world = market()
    trade = report(world, *sale("a", "sse", cash=690), *sale("sse", "b", cash=700))
    seller, buyer = view(world, trade, "a"), view(world, trade, "b")
    assert (seller.amount.agreed, buyer.amount.agreed, buyer.quantity.agreed) == (690, 700, 40)
    assert (NAMES[seller.counterparty], view(world, trade, "sse").counterparty) == ("sse", b"")


@pytest.mark.parametrize(
    ("payments", "sellers", "buyers"),
    [
        ([("b", "agent", 700)], 700, 700),
        ([("c", "a", 700)], 700, 700),
        ([("b", "a", 100), ("b", "agent", 600)], 700, 700),
        ([("b", "sse", 700), ("sse", "a", 690)], 690, 700),
    ],
    ids=["to the seller's agent", "from the buyer's", "a split price", "through a third party"],
)
def test_a_price_that_passes_an_agent_counts_once(payments, sellers, buyers):
    world, paid = market(), [pay(*each) for each in payments]
    trade = report(world, sale("a", "b")[0], pay("b", "tax", 3), *paid, charges=[1])
    seller, buyer = view(world, trade, "a"), view(world, trade, "b")
    assert (seller.amount.agreed, buyer.amount.agreed, NAMES[seller.counterparty]) == (sellers, buyers, "b")
    assert (lines(seller.charges), lines(buyer.charges)) == ([], [("b", "tax", 3, 0, 3)])


def test_a_closed_network_shows_a_firm_only_its_own_view():
    world, legs = market(), sale("a/1", "b/1")
    trade = report(world, *legs, pay("a/1", "sse", 7), pay("b/1", "sse", 9))
    side(world, "a", "b", "A-1", *sale("a/1", "b"), pay("a/1", "a", 30), venue="sse")
    close(world)

    def as_read_by(reader, name=""):
        return asked(world, reader, FirmTrade, "firm_trade", trade, ACCOUNTS.get(name, b""), 0)

    found = as_read_by("b")
    assert (NAMES[found.account], found.own_reference, lines(found.charges)) == (
        "b/1",
        "V-9",
        [("b/1", "sse", 9, 0, 9)],
    )
    assert [each.agreed for each in as_read_by("sse").charges] == [7, 9]
    for reader, name in ("b", "a"), ("b", "a/1"), ("c", "c"), ("c", ""), ("sse", "a"):
        with pytest.raises((NoView, NotEntitled), match="may not read"):
            as_read_by(reader, name)


def test_the_reader_of_a_holding_sees_the_view_of_its_account():
    world = market()
    trade = report(world, *sale("a", "b/1"), pay("a", "sse", 7))
    close(world)

    def as_issuer(name=""):
        return asked(world, "issuer", FirmTrade, "firm_trade", trade, ACCOUNTS.get(name, b""), 0)

    assert [NAMES[as_issuer(name).account] for name in ("", "a")] == ["a", "a"]
    assert (as_issuer("a").quantity.agreed, as_issuer("a").charges) == (40, ())
    with pytest.raises((NoView, NotEntitled), match="may not read"):
        as_issuer("c")


def test_each_piece_has_its_own_lock_and_request_to_cancel():
    world = market()
    ours, theirs = pair(world)
    assert [view(world, ours, name).pair for name in "ab"] == [theirs, ours]
    allocate(world, ours, "b", ("b", 10), ("b", 10), ("b", 20))
    cancel(world, part_id(ours, 1), "a")
    cancel(world, part_id(ours, 2), "a", "b")
    world.do(LockInstruction(part_id(ours, 3), ACCOUNTS["a"]), "a")
    for name, asked_by in ("a", "ours"), ("b", "theirs"):
        first, second, third = view(world, ours, name).pieces
        assert [each.cancellation for each in (first, second, third)] == [asked_by, "none", "none"]
        assert [each.is_locked for each in (first, second, third)] == [False, False, True]
        assert (second.status, second.reason) == ("cancelled", "CANI")


def line(giver, taker, asset=CASH, settled=1):
    return TradeLine(giver, taker, asset, 2, 5, settled, 3)


@pytest.mark.parametrize(
    ("some", "total"),
    [
        ([], None),
        ([line(b"b", b"a")], (5, 1, 3)),
        ([line(b"b", b"a"), line(b"b", b"lender")], (10, 2, 6)),
        ([line(b"b", b"a"), line(b"b", b"lender", settled=None)], (10, None, 6)),
        ([line(b"b", b"a"), line(b"a", b"b")], None),
        ([line(b"b", b"a"), line(b"b", b"a", BOND)], None),
    ],
)
def test_lines_are_added_only_in_one_asset_and_direction(some, total):
    assert ((found := total_of(some)) and figures(found)) == total
