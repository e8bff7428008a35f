"""Which legs are charges, and how much of them needs free money (docs/reference/protocol/settlement.md#charges)."""

import pytest

from p2pledger.market.features.settlement.legs.charges import legs_to_fund
from p2pledger.market.features.settlement.legs.inferred_labels import has_split_price, infer_labels
from p2pledger.market.features.settlement.legs.labels import label_legs
from p2pledger.market.features.settlement.rows import InstructionRow, LegRow
from p2pledger.market.rule import Refused
from p2pledger.primitives.market.instructions import Origin
from tests.market.features.settlement.further_accounts import further_account
from tests.market.market_world import BOND, CASH, OTHER_CASH, account, founded, opened

SSE = account("sse")


def legs(text):
    """Read legs such as ``alice>bob 7b, bob>court 5*``: ``b`` marks bonds, ``o`` another money, and ``*`` a charge."""
    rows = []
    for route, amount in map(str.split, text.split(", ")):
        ends = [opened("alice", name) if name == "desk" else account(name) for name in route.split(">")]
        asset = {"b": BOND, "o": OTHER_CASH}.get(amount.rstrip("*")[-1], CASH)
        rows.append(LegRow(*ends, asset, int(amount.rstrip("bo*")), amount.endswith("*")))
    return rows


@pytest.fixture(scope="module")
def books():
    further_account(world := founded())
    return world.books


@pytest.mark.parametrize(
    "labelled",
    [
        pytest.param("alice>bob 7b, bob>alice 700", id="sale"),
        pytest.param("alice>bob 7b, bob>alice 700, alice>sse 1*, bob>court 2*", id="fees"),
        pytest.param("alice>bob 7b, bob>alice 700, sse>bob 1*", id="rebate"),
        pytest.param("alice>bob 7b, bob>alice 700, sse>court 1, carol>bob 2", id="payments of others"),
        pytest.param("alice>bob 7b, bob>alice 700, alice>bob 1", id="payment back"),
        pytest.param("alice>bob 7b, bob>alice 700, desk>alice 1*", id="commission within a firm"),
        pytest.param("alice>bob 7b, bob>desk 700, desk>court 1*", id="accounts of one firm"),
        pytest.param("alice>bob 7b, bob>carol 700, bob>court 1, bob>sse 2*", id="price to an agent"),
        pytest.param("bob>alice 7b, desk>alice 1*, alice>carol 700", id="commission, and price to an agent"),
        pytest.param("alice>bob 7b, alice>court 1*", id="fee on a free delivery"),
        pytest.param("alice>bob 7b, bob>sse 1*", id="the receiver's fee on a free delivery"),
        pytest.param("alice>bob 7b, sse>alice 1*", id="rebate on a free delivery"),
        pytest.param("alice>desk 7b, desk>alice 700, desk>sse 1*", id="sale within a firm"),
        pytest.param("alice>bob 700, bob>court 1", id="payments alone"),
        pytest.param("alice>bob 7b, bob>alice 700, alice>court 1b", id="securities to a third party"),
    ],
)
def test_the_labels_that_version_9_infers_for_a_venues_legs(books, labelled):
    assert infer_labels(books, legs(labelled.replace("*", "")), SSE) == legs(labelled)


@pytest.mark.parametrize(
    ("labelled", "needs"),
    [
        ("bob>alice 700, alice>sse 699*", [700]),
        ("bob>alice 700, alice>sse 700*", [700]),
        ("bob>alice 700, alice>sse 701*", [700, 1]),
        ("alice>sse 701*, bob>alice 700", [700, 1]),
        ("bob>alice 700, alice>sse 400*, alice>court 400*", [700, 100]),
        ("bob>alice 700, alice>sse 5o*", [700, 5]),
        ("bob>alice 700, alice>bob 5", [700, 5]),
        ("sse>bob 5*, bob>court 6*", [5, 1]),
        ("bob>court 6*, sse>bob 5*", [6, 5]),
    ],
)
def test_a_charge_needs_only_what_earlier_proceeds_leave(labelled, needs):
    assert [leg.amount for leg in legs_to_fund(legs(labelled)).values()] == needs


@pytest.mark.parametrize(
    ("charges", "is_split"),
    [
        ("bob>carol 700*", False),
        ("bob>carol 701*", True),
        ("bob>carol 400*, bob>court 301*", True),
        ("bob>sse 701*", False),
        ("alice>carol 701*", False),
        ("bob>carol 1o*", True),
    ],
)
def test_an_earlier_buyers_charges_above_the_price_may_be_a_split_price(books, charges, is_split):
    report = InstructionRow(SSE, Origin.VENUE, b"", "T", 1, 1, "", 0, 3, bytes(32))
    assert has_split_price(books, report, legs(f"alice>bob 7b, bob>alice 700, {charges}")) is is_split


@pytest.mark.parametrize(
    ("charge", "is_clear"),
    [("alice>court 5o*", True), ("bob>sse 5o*", True), ("bob>court 1o*", False), ("sse>bob 1o*", False)],
)
def test_a_charge_in_another_money_than_the_price_needs_a_seller_or_a_venue(books, charge, is_clear):
    labelled = f"alice>bob 7b, bob>alice 700, {charge}"
    if is_clear:
        assert label_legs(books, legs(labelled.replace("*", "")), ()) == legs(labelled)
    else:
        with pytest.raises(Refused, match="leg 2"):
            label_legs(books, legs(labelled.replace("*", "")), ())
