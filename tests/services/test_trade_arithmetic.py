"""The arithmetic of ``services/trade_amounts.py``, without a ledger."""

from decimal import Decimal

import pytest

from p2pledger.services.trade_amounts import (
    Amount,
    ForeignCurrency,
    Mismatch,
    TradeAmounts,
    UnknownFaceValue,
    price_rounding,
)


def amount(value, currency="", rounding=0):
    return Amount(Decimal(value), currency, Decimal(rounding))


def trade(quantity=10, **fields):
    return TradeAmounts(Decimal(quantity), "CNY", **fields)


PRICE, INTEREST, FACE = amount(99), amount(15), Decimal(1_000)
DOLLAR = amount(7, "USD")
ROUNDED_PRICE = amount(99, rounding="0.005")
ROUNDED_DOLLARS = {"gross": amount(100, "USD", "0.01"), "exchange_rate": amount(7, "USD", "0.001")}

CONSISTENT = {
    "free of payment": (trade(), 10, 0),
    "net alone": (trade(net=amount(5)), 10, 5),
    "price": (trade(price=PRICE), 10, 990),
    "lots": (trade(price=PRICE, lot_size=Decimal(5)), 50, 4_950),
    "price for 100 units": (trade(price=PRICE, price_per=100), 10, "9.9"),
    "units in percent": (trade(price=PRICE, is_percent=True, face_value=FACE), 10, 9_900),
    "face amount": (trade(2_500, price=PRICE, is_face_amount=True, face_value=FACE), "2.5", "247.5"),
    "face in percent": (trade(2_000, price=PRICE, is_face_amount=True, is_percent=True, face_value=FACE), 2, 1_980),
    "interest and charges": (trade(price=PRICE, accrued_interest=INTEREST, charges=(amount(3), amount(-1))), 10, 1_007),
    "ex-coupon": (trade(price=PRICE, accrued_interest=INTEREST.negated()), 10, 975),
    "gross before price": (trade(price=ROUNDED_PRICE, gross=amount("990.04")), 10, "990.04"),
    "net before price": (trade(price=ROUNDED_PRICE, net=amount("989.96")), 10, "989.96"),
    "rounded net": (trade(price=amount("99.04"), net=amount(990, rounding="0.5")), 10, 990),
    "dirty price includes interest": (trade(dirty_price=PRICE, accrued_interest=INTEREST), 10, 990),
    "dirty price explains net": (trade(price=PRICE, dirty_price=amount(100), net=amount(1_000)), 10, 1_000),
    "dirty price excludes charges": (
        trade(price=PRICE, dirty_price=amount("100.5"), accrued_interest=INTEREST, charges=(amount(3),)),
        10,
        1_008,
    ),
    "own currency": (trade(price=amount(99, "CNY"), exchange_rate=DOLLAR), 10, 990),
    "foreign price": (trade(price=amount(2, "USD"), exchange_rate=DOLLAR), 10, 140),
    "foreign zero": (trade(price=PRICE, charges=(amount(0, "USD"),)), 10, 990),
    "rounded rate": (trade(**ROUNDED_DOLLARS, net=amount("700.16")), 10, "700.16"),
    "many digits": (trade(10**30 + 1, price=PRICE), 10**30 + 1, 99 * (10**30 + 1)),
}


@pytest.mark.parametrize(("amounts", "units", "payment"), CONSISTENT.values(), ids=CONSISTENT)
def test_units_and_payment(amounts, units, payment):
    amounts.check()
    assert (amounts.units(), amounts.payment()) == (Decimal(units), Decimal(payment))


@pytest.mark.parametrize(
    ("amounts", "field", "text"),
    [
        (trade(price=PRICE, gross=amount(991)), "gross", "10 x 99 = 990, not 991"),
        (trade(price=ROUNDED_PRICE, net=amount("990.05")), "net", "10 x 99 = 990, not 990.05"),
        (trade(**ROUNDED_DOLLARS, net=amount("700.17")), "net", "700 gross = 700, not 700.17"),
        (trade(price=PRICE, dirty_price=amount(98)), "dirty_price", "10 x 99 = 990, not 980 at the dirty price"),
        (
            trade(gross=amount(990), accrued_interest=INTEREST, charges=(amount(-2),), net=amount(990)),
            "net",
            "990 gross + 15 interest - 2 charges = 1,003, not 990",
        ),
        (
            trade(price=PRICE, lot_size=Decimal(2), is_percent=True, face_value=FACE, net=amount(1)),
            "net",
            "10 lots x 2 x 1,000 face value x 99% = 19,800, not 1",
        ),
        (
            trade(2_000, price=PRICE, price_per=10, is_face_amount=True, face_value=FACE, net=amount(1)),
            "net",
            "2,000 / 1,000 face value x 99 / 10 = 19.8, not 1",
        ),
        (trade(price=amount(2, "USD"), exchange_rate=DOLLAR, net=amount(20)), "net", "10 x 2 USD x 7 = 140, not 20"),
    ],
)
def test_a_mismatch_names_its_field_and_shows_the_sum(amounts, field, text):
    with pytest.raises(Mismatch) as raised:
        amounts.check()
    assert (raised.value.field, str(raised.value)) == (field, text)


@pytest.mark.parametrize(("net", "is_far"), [(494, True), (495, False), (1_980, False), (1_981, True)])
def test_a_mismatch_is_far_beyond_a_factor_of_two(net, is_far):
    with pytest.raises(Mismatch) as raised:
        trade(price=PRICE, net=amount(net)).check()
    assert raised.value.is_far == is_far


@pytest.mark.parametrize("rate", [None, DOLLAR])
@pytest.mark.parametrize("field", ["price", "gross", "accrued_interest", "charges"])
def test_a_foreign_amount_needs_the_rate_of_its_currency(field, rate):
    euros = amount(1, "EUR")
    fields = {"price": PRICE, field: (euros,) if field == "charges" else euros}
    with pytest.raises(ForeignCurrency, match="shown in EUR, but the currency is CNY") as raised:
        trade(**fields, exchange_rate=rate).payment()
    assert raised.value.field == field


@pytest.mark.parametrize("face_value", [None, Decimal(0)])
@pytest.mark.parametrize(
    ("notation", "method"), [("is_face_amount", "units"), ("is_face_amount", "payment"), ("is_percent", "payment")]
)
def test_face_amounts_and_percentages_need_a_face_value(notation, method, face_value):
    amounts = trade(price=PRICE, face_value=face_value, **{notation: True})
    with pytest.raises(UnknownFaceValue):
        getattr(amounts, method)()


@pytest.mark.parametrize(("decimals", "rounding"), [(0, "0.005"), (2, "0.005"), (3, "0.0005")])
def test_a_price_is_taken_to_have_at_least_two_decimals(decimals, rounding):
    assert price_rounding(decimals) == Decimal(rounding)
