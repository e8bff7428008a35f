"""A mark beside each money leg becomes the operation's field ``labels``."""

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.instructions import CorrectInstruction, Leg, LegLabel, corrected_terms
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.notation.amendments import parse_amendment
from p2pledger.primitives.notation.operations import format_operation_fields, referenced_assets
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.notation.values import Names

BOND, CASH = asset_id("DE0005140008@CSDC"), asset_id("CNY@ICBC")
A, B, AGENT = (bytes([number]) * 32 for number in (1, 2, 3))
NAMES = Names({"a": A, "b": B, "price": AGENT, "Agent, Ltd": AGENT}, {BOND: 0, CASH: 2})
TERMS = {"by": "a", "origin": "party", "trade_day": "2031-03-04", "settle_day": "2031-03-04", "tolerance": "0"}
LEGS = Leg(A, B, BOND, 7), Leg(B, AGENT, CASH, 70_000), Leg(B, AGENT, CASH, 35)
LABELS = LegLabel.DELIVERY, LegLabel.PRICE, LegLabel.CHARGE
DELIVERY = "a,b,DE0005140008@CSDC,7"
PAYMENT = {"giver": "b", "taker": "price", "asset": "CNY@ICBC"}


def parsed(legs, **fields):
    return parse_operation("instruct", {**TERMS, "leg_count": "3", "legs": legs, **fields}, NAMES, bytes(16))


@pytest.mark.parametrize(
    "legs",
    [
        f"{DELIVERY}; b,price,CNY@ICBC,700,price; b,price,CNY@ICBC,0.35, Charge",
        f"{DELIVERY},delivery; b,Agent, Ltd,CNY@ICBC,700,price; b,Agent, Ltd,CNY@ICBC,0.35,charge",
        [DELIVERY, "b,Agent, Ltd,CNY@ICBC,700,price", ("b", "price", "CNY@ICBC", "0.35", "charge")],
        [DELIVERY, {**PAYMENT, "amount": "700", "label": "price"}, {**PAYMENT, "amount": "0.35", "label": "charge"}],
    ],
    ids=["text", "a name with a comma", "a list", "tables"],
)
def test_marks_become_labels(legs):
    operation = parsed(legs)
    assert (operation.legs, operation.labels) == (LEGS, LABELS)
    assert parse_operation("instruct", format_operation_fields(operation, NAMES), NAMES) == operation


def test_the_assets_of_marked_legs_are_looked_up():
    assert referenced_assets("instruct", {"legs": f"{DELIVERY}; b,a,CNY@ICBC,700,price"}) == {BOND, CASH}


@pytest.mark.parametrize("empty", [{}, {"label": ""}])
def test_a_party_named_price_is_no_mark(empty):
    operation = parsed([DELIVERY, {**PAYMENT, "amount": "700", **empty}, "b,price,CNY@ICBC,0.35"])
    assert (operation.legs, operation.labels) == (LEGS, ())


@pytest.mark.parametrize(
    ("legs", "fields", "error"),
    [
        ("b,a,CNY@ICBC,700,fee", {}, "is not a valid leg"),
        ("b,price,CNY@ICBC,1,700", {}, "is not a valid leg"),
        ([{**PAYMENT, "amount": "7", "label": "fee"}], {}, "'fee' is not valid"),
        ("b,a,CNY@ICBC,700,price", {"labels": "charge"}, "marked twice"),
    ],
)
def test_a_wrong_mark_is_refused(legs, fields, error):
    with pytest.raises(InvalidInput, match=error):
        parsed(legs, **fields)


def test_added_legs_take_no_marks():
    fields = {"instruction": "00" * 32, "by": "a", "first": "1", "legs": "b,a,CNY@ICBC,700,price"}
    with pytest.raises(InvalidInput, match="cannot be marked"):
        parse_operation("add_legs", fields, NAMES)


def test_a_correction_takes_marks():
    legs = f"{DELIVERY}; b,price,CNY@ICBC,700,price; b,price,CNY@ICBC,0.35,charge"
    fields, present = {"instruction": "00" * 32, "by": "a", "legs": legs}, corrected_terms("T", 1, 1, "", LEGS[:1])
    correction = parse_amendment(CorrectInstruction, fields, NAMES, b"", present, 0)
    assert (correction.legs, correction.labels) == (LEGS, LABELS)
