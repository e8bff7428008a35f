"""Whether a trade's numbers show that its payment excludes its charges."""

from decimal import Decimal

import pytest

from p2pledger.services.trade_amounts import Amount, TradeAmounts


def amount(text, currency=""):
    return None if text is None else Amount(Decimal(text), currency)


@pytest.mark.parametrize(
    ("price", "interest", "charges", "net", "expected"),
    [
        ("7", None, [], "72", False),
        ("7", None, ["0"], "72", False),
        ("7", None, ["2"], "70", False),
        ("7", None, ["2"], "70.99", False),
        ("7", None, ["2"], "71", True),
        ("7", None, ["2"], "72", True),
        ("7", None, ["-2"], "68", True),
        ("7", None, ["-2"], "70", False),
        ("7", None, ["0", "9", "2"], "72", True),
        ("7", "3", ["2"], "73", False),
        ("7", "3", ["2"], "75", True),
        ("7", None, ["2"], None, True),
        (None, None, ["2"], "0.01", True),
    ],
)
def test_a_payment_may_include_a_charge_unless_the_price_explains_it(price, interest, charges, net, expected):
    stated = {"price": amount(price), "accrued_interest": amount(interest), "net": amount(net)}
    trade = TradeAmounts(Decimal(10), "CNY", charges=tuple(map(amount, charges)), **stated)
    assert trade.may_include_charges() == expected


@pytest.mark.parametrize("price", [{"price": amount("7", "USD")}, {"price": amount("700"), "is_percent": True}])
def test_a_price_that_cannot_be_converted_explains_nothing(price):
    assert TradeAmounts(Decimal(10), "CNY", charges=(amount("2"),), net=amount("70"), **price).may_include_charges()
