"""Published allotments and auction results, by the product's functions and on the ledger."""

import csv
import json
from decimal import Decimal

import pytest

from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market import allotment
from p2pledger.primitives.market.offerings import BidRate, Method, Subscribe
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.offerings.raising import (
    ALICE,
    advance,
    allotted,
    crowd,
    line,
    offering,
    opened,
    send,
)
from tests.market.market_world import BOND, CASH, founded


@pytest.fixture
def examples(shared_data):
    rows = json.loads((shared_data / "offerings/allotments.json").read_text(encoding="utf-8"))
    return lambda rule: [row for row in rows if row["rule"] == rule] or pytest.fail(f"no example of {rule}")


def test_the_treasury_rounds_awards_up_and_caps_a_bidder(examples):
    for row in examples("treasury_proration"):
        basis_points = int(Decimal(row["percent"]) * 100)
        assert allotment.share_rounded_up(row["bid"], basis_points, row["multiple"]) == row["expected"]
    for row in examples("treasury_cap"):
        assert allotment.bidder_cap(row["offered"], 35, row["net_long"]) == row["expected"]


def test_one_lot_then_pro_rata(examples):
    for row in examples("lot_then_pro_rata"):
        first_lots = row["applicants"] * row["lot"]
        pool, demand = row["offered"] - first_lots, row["demand"] - first_lots
        assert row["lot"] + allotment.share_rounded_half_up(row["bid"] - row["lot"], pool, demand, 1) == row["expected"]


def test_one_lot_then_pro_rata_on_the_ledger(examples):
    """A ten-thousandth of the published offering: ten applicants ask for 1,400 of 350 shares."""
    rows, world = examples("lot_then_pro_rata"), founded()
    made = offering(world, 350, method=Method.LOT_THEN_PRO_RATA, lot=20, over_allotment=10)
    bids = [*(row["bid"] for row in rows), 340, *[100] * 6]
    opened(world, made)
    send(world, [Subscribe(who, made.id, bid) for who, bid in zip(crowd(world, 10, 10**6), bids, strict=True)])
    advance(world, made)
    assert allotted(world, made)[:3] == [row["expected"] for row in rows]


@pytest.mark.slow
def test_the_lottery_has_the_published_number_of_winners(examples):
    for row in examples("lottery"):
        winners = allotment.draw_winners(bytes(32), range(1, row["applicants"] + 1), row["offered"], row["lot"])
        assert len(set(winners)) == row["expected"]["winners"]
        assert row["offered"] - len(winners) * row["lot"] == row["expected"]["left_over"]


def test_shares_of_a_co_sale(examples):
    for row in examples("tag_along"):
        shares = [allotment.share_rounded_down(each, row["sold"], sum(row["holdings"]), 1) for each in row["holdings"]]
        assert shares == [(each, 0) for each in row["expected"]]


@pytest.mark.slow
def test_real_treasury_auctions_on_the_ledger(shared_data):
    """The bids are not published. These have the same total, high rate and percentage at that rate."""
    with (shared_data / "offerings/treasury_results.csv").open(encoding="utf-8") as file:
        rows = list(csv.DictReader(file))
    assert len(rows) == 8
    for row in rows:
        world, offered, tendered = founded(), int(row["offered"]), int(row["tendered"])
        high, marginal = read_rate(f"{row['high_rate']}%"), 10**9
        method = Method.YIELD_AUCTION if row["kind"] == "note" else Method.DISCOUNT_AUCTION
        terms = {"method": method, "term": int(row["term"]), "max_rate": read_rate("9%"), "over_allotment": 10**6}
        made = opened(world, offering(world, offered, security=BOND, lot=100, cap_percent=35, **terms))
        better = offered - int(Decimal(row["percent_at_high"]) * marginal / 100)
        bids, cap = [(marginal, high)], offered * 35 // 100
        for total, rate in ((better - 10**6, high - 10_000), (tendered - better - marginal, high + 10_000)):
            bids += [(min(cap, total - start), rate) for start in range(0, total, cap)]
        bidders = crowd(world, len(bids), offered * 100)
        world.do([Issue(CASH, ALICE, 10**9), Subscribe(ALICE, made.id, 10**6)], "icbc", "alice")
        send(world, [BidRate(who, made.id, *bid) for who, bid in zip(bidders, bids, strict=True)])
        advance(world, made)
        found = line(world, made)
        assert (found.price_per_100, found.coupon) == (row["price"], row["coupon"] and f"{row['coupon']}%")
        assert (found.percent_filled, found.bid_to_cover) == (row["percent_at_high"], row["bid_to_cover"])
        assert allotment.bid_to_cover(tendered, int(row["accepted"])) == Decimal(row["bid_to_cover"]) * 100
