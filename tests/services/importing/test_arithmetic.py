"""A row agrees with itself, or is refused with its sum."""

import pytest

from tests.services.importing.files import problems, read

pytestmark = pytest.mark.usefixtures("no_decimal_context")

HEAD, ROW = "Trade Date,Settle Date,Firm,Counterparty,ISIN,Ccy,Ref,B/S", "2026-12-28,2026-12-30,Ann,Bo,XS9900000019,CNY"
PAID, BY_PRICE = {"charges": "paid"}, {"price_type": "unit"}
TOLERANT = {"columns": {"Montant": "amount"}, "tolerance": "1%"}


def blotter(folder, headers, *rows, **format):
    return read(
        folder, "\n".join([f"{HEAD},{headers}", *(f"{ROW},T{at},{row}" for at, row in enumerate(rows))]), **format
    )


@pytest.mark.parametrize(
    ("headers", "row", "format", "expected"),
    [
        ("Qty,Price,Net Amount", "Buy,37,100,3700", {}, ("37", "3700")),
        ("Qty,Price,Net Amount", "Buy,37,101,37370", {}, "37 x 101 = 3,737, not 37,370"),
        ("Qty,Price,Net Amount", "Buy,37,101,37370", {"defaults": {"lot_size": "10"}}, ("370", "37370")),
        ("Qty,Price,Net Amount", "Buy,100,50,35621", {}, "100 x 50 = 5,000, not 35,621"),
        ("Qty,Price,Net Amount", "Buy,100,50,0", {}, ("100", "0")),
        ("Qty,Price,Gross Amount,Net Amount", "Buy,100,50,0,0", {}, ("100", "0")),
        ("Qty,Price,Gross Amount,Net Amount", "Buy,100,50,4000,0", {}, "= 5,000, not 4,000"),
        ("Qty,Price,Fee,Net Amount", "Buy,100,50,2,0", {}, "not 0"),
        ("Qty,Price,Net Amount", "Buy,100,0,0", {}, ("100", "0")),
        ("Qty,Price,Net Amount", "Buy,9000,0.00,12", {}, "9,000 x 0 = 0, not 12"),
        ("Qty,Price,Price Ccy,Net Amount", "Buy,9000,0,USD,12", {}, "= 0, not 12"),
        ("Qty,Gross Amount,Net Amount", "Buy,9000,0,12", {}, "= 0, not 12"),
        ("Qty,Price,Dirty Price,Net Amount", "Buy,10,5,0,50", {}, ("10", "50")),
        ("Qty,Price,Gross Amount,Net Amount", "Buy,10,5,0,50", {}, ("10", "50")),
        ("Qty,Price,Gross Amount,Net Amount", "Buy,10,5,0,60", {}, "= 50, not 60"),
        ("Qty,Price,Commission,Tax,Fees,Net Amount", "Buy,10,100,2,1,3,1003", {"charges": "separate"}, ("10", "1003")),
        ("Qty,Price,Commission,Tax,Fees,Net Amount", "Buy,10,100,2,1,3,1000", PAID, ("10", "1000")),
        ("Qty,Price", "Buy,10,0", BY_PRICE, ("10", "0")),
        ("Qty,Price,Kurswert,Fee,Amount", "Buy,10000,99,990000,3,990005", PAID, "not 990,005"),
        ("Qty,Principal,Accrued", "Buy,10,990,7", {}, ("10", "997")),
        ("Qty,Capital,Accrued", "Buy,10,990,7", {"columns": {"Capital": "amount"}}, "net_amount or gross_amount"),
        ("Qty,Price,Capital,Accrued", "Buy,10,99,990,7", {"columns": {"Capital": "amount"}}, ("10", "997")),
        ("Qty,Price,Capital,Accrued", "Buy,10,99,997,7", {"columns": {"Capital": "amount"}}, ("10", "997")),
        ("Qty,Price,佣金,过户费,手续费,发生金额", "Sell,10,100,3,1,4,996", {}, ("10", "996")),
        ("Qty,Price,Brokerage,Tax,Levy,Amount", "Sell,10,100,4,1,3,996", {}, ("10", "996")),
        ("Qty,Commission,Tax,Fees,Gross Amount", "Buy,10,3,1,4,1000", PAID, "equals the sum of other charges"),
        ("Qty,Tax,Fees,Gross Amount", "Buy,10,4,4,1000", PAID | {"columns": {"Fees": "charge"}}, ("10", "1008")),
        ("Qty,Commission,Total Fees,Gross Amount", "Buy,10,3,5,1000", PAID, "named as a total"),
        (
            "Qty,Commission,Total Fees,Gross Amount",
            "Buy,10,3,5,1000",
            PAID | {"ignore": ["Commission"]},
            ("10", "1005"),
        ),
        ("Qty,佣金,印花税,过户费,手续费,Gross Amount", "Buy,10,3,7,1,4,1000", PAID, "sum of other charges"),
        ("Qty,Commission,Tax,Fee,Gross Amount", "Buy,10,3,1,4,1000", PAID, "sum of other charges"),
        ("Qty,Commission,Stamp Duty,Levy,Gross Amount", "Buy,10,6,5,1,1000", PAID, ("10", "1012")),
        ("Qty,Commission,Stamp Duty,Levy,Gross Amount", "Buy,10,4,5,1,1000", PAID, ("10", "1010")),
        ("Qty,Price,Commission,Fees,Net Amount", "Buy,10,100,2,5,1002", PAID, "= 1,007, not 1,002"),
        ("Qty,Price,Kurswert,Fee,Amount", "Buy,3,33.334,100.002,2,100.00", PAID, ("3", "102")),
        ("Qty,Price,Montant,Accrued", "Buy,10,99,997,7", TOLERANT, ("10", "997")),
        ("Qty,Price,Montant,Accrued", "Buy,10,99,990,7", TOLERANT, "net_amount or gross_amount"),
        ("Qty,Price,Fee,Net Amount", "Sell,10,100,2,1002", {}, ("10", "1002")),
        ("Qty,Price,Fee,Net Amount", "Buy,10,100,2,1000", {}, ("10", "1000")),
        ("Qty,Price,Fee,Net Amount", "Buy,10,100,2,1001", {}, "= 1,002, not 1,001"),
        ("Qty,Price,Net Amount", "Buy,1000,10.33,10333.33", {}, ("1000", "10333.33")),
        ("Qty,Price,Net Amount", "Buy,1000,10.3300,10333.33", {}, "does not add up"),
        ("Qty,Price,Net Amount", "Buy,10,100,1004", {"tolerance": "0.5%"}, ("10", "1004")),
        ("Qty,Price,Net Amount", "Buy,10,100,1006", {"tolerance": "5"}, "does not add up"),
        ("Qty,Price,Net Amount", "Buy,10,100,10000", {"check_amounts": False}, "far from quantity times price"),
        ("Qty,Price,Net Amount", "Buy,10,100,1030", {"check_amounts": False}, "does not add up"),
        ("Qty,Price,Net Amount", "Buy,10,on request,1030", {"check_amounts": False}, ("10", "1030")),
        ("Qty,Price,Fee (USD),Net Amount", "Buy,10,100,2,1003", {"check_amounts": False}, ("10", "1003")),
        ("Qty,Price,Fee (USD),Net Amount", "Buy,10,100,2,10030", {"check_amounts": False}, "shown in USD"),
        ("Qty,Price,Net Amount", "Buy,10,100,10000", {"tolerance": "99999"}, "far from quantity times price"),
        ("Qty,Price,Net Amount", "Buy,10,99-16,995", {}, "cannot be checked"),
        ("Qty,Price,Fee,Net Amount", "Buy,10,100,#REF!,1002", {}, "error #REF!"),
        ("Shares,Price,Net Amount", "Buy,100,50,50", {}, "far from"),
        ("Qty,Clean Price,Dirty Price,Gross Amount", "Buy,100,100.25,102.11,10025", {}, "= 10,211, not 10,025"),
        ("Qty,Clean Price,Dirty Price,Net Amount", "Buy,100,100.25,102.11,10211", {}, ("100", "10211")),
        ("Qty,Price,Dirty Price,Accrued,Net Amount", "Buy,100,100.25,102.11,5,10030", {}, "at the dirty price"),
        ("Qty,净价,应计利息,结算金额", "Buy,100,100.25,1.86,10211", {}, ("100", "10211")),
        ("Qty,净价,应计利息", "Buy,100,100.25,1.86", BY_PRICE, "may be quoted like the price"),
        ("Qty,Price,Accrued,Fee,Net Amount", "Sell,10,99.5,-1.20,2,991.80", {}, ("10", "991.8")),
        ("Qty,Price,Accrued,Fee,Net Amount", "Buy,10,99.5,-1.20,2,991.80", PAID, "- 1.2 interest + 2 charges = 995.8"),
        ("Qty,Price,Fee,Net Amount", "Buy,10,100,-2,-1002", {}, ("10", "1002")),
        ("Qty,Price,Fee,Net Amount", "Sell,10,100,2,1002", {"charges": "received"}, ("10", "1002")),
        ("Qty,Price,Fee,Net Amount", "Buy,10,100,2,1000", PAID, "= 1,002, not 1,000"),
        ("Qty,Price,Fee,Net Amount", "Buy,10,100,2,1000", {"charges": "separate"}, ("10", "1000")),
        ("Qty,Price,Fee %,Net Amount", "Buy,10,100,0.2,1002", {}, ("10", "1002")),
        ("Qty,Price,Fee,Amount", "Buy,10,100,2,1002", {"ignore": ["Fee"]}, ("10", "1002")),
        ("Qty,Price,Fee,Amount", "Buy,10,100,2,1000", {}, "may change the payment"),
        ("Qty,Price,Fee,Amount", "Buy,10,100,2,1000", PAID, ("10", "1002")),
        ("Qty,Price,Fee,Amount", "Buy,10000,1.25,2,12500", PAID, ("10000", "12502")),
        ("Qty,Price,Fee,Amount", "Buy,10000,1.25,2,12502", PAID, ("10000", "12502")),
        ("Qty,Price,Fee,Amount", "Buy,10000,1.25,2,12510", PAID, "net_amount or gross_amount"),
        ("Qty,Fee,Gross Amount", "Sell,10,2,1000", PAID, ("10", "998")),
        ("Qty,Fee,Gross Amount", "Sell,10,-2,1000", PAID, "a charge is negative"),
        ("Qty,Fee,Gross Amount", "Sell,10,2,1", PAID, "make it negative"),
        ("Qty,Price,Fee (USD),Gross Amount", "Sell,10,9,2,90", PAID | {"check_amounts": False}, "shown in USD"),
        ("Qty,Fee (USD),Gross Amount", "Sell,10,2,1000", PAID, "shown in USD"),
        ("Qty,Fee,Gross Amount", "Buy,10,2,1000", {"columns": {"Gross Amount": "amount"}}, "may change the payment"),
        ("Qty,Fee,Montant", "Buy,10,2,1000", {"columns": {"Montant": "amount"}}, ("10", "1000")),
        ("Qty,Price,Fee,Montant", "Buy,10,100,2,1000", {"columns": {"Montant": "amount"}}, "= 1,002, not 1,000"),
        ("Qty,Fee,Amount", "Buy,10,2,1000", {"columns": {"Amount": "amount"}}, "may change the payment"),
        ("Qty,Fee,Montant", "Buy,10,2,1000", {"columns": {"Montant": "net_amount"}}, ("10", "1000")),
        ("Qty,Price,Montant", "Buy,10,90,1000", {"columns": {"Montant": "net_amount"}}, "= 900, not 1,000"),
        ("Qty,Price,Dev,Net Amount", "Buy,10,90,USD,1000", {"columns": {"Dev": "price_currency"}}, "shown in USD"),
        ("Qty,Price,Price Ccy,Exchange Rate,Net Amount", "Buy,100,50,USD,7.1242,35621", {}, ("100", "35621")),
        ("Qty,Price,Price Ccy,Exchange Rate,Net Amount", "Buy,100,50,USD,0.1404,35621", {}, ("100", "35621")),
        ("Qty,Price,Price Ccy,Exchange Rate,Net Amount", "Buy,100,50,USD,7.2,35621", {}, "100 x 50 USD x 7.2"),
        ("Qty,Price,Price Ccy,Exchange Rate,Gross Amount,Fee", "Buy,10,50,USD,0.1250,4000,3", PAID, ("10", "4003")),
        ("Qty,Price,Price Ccy,Exchange Rate,Gross Amount,Fee", "Buy,10,50,USD,8,4100,3", PAID, "= 4,000, not 4,100"),
        ("Qty,Price,Price Ccy,Exchange Rate,Gross Amount,Fee (USD)", "Buy,10,50,USD,8,4000,3", PAID, "shown in USD"),
        ("Qty,Price,Gross Amount,Accrued,Net Amount", "Buy,9000,100,900000,12,900000", {}, "= 900,012, not 900,000"),
        ("Qty,Price,Gross Amount,Accrued,Net Amount", "Buy,9000,100,900012,12,900012", {}, ("9000", "900012")),
        ("Qty,Gross Amount,Kurswert,Net Amount", "Buy,10,1000,1000,1000", {}, ("10", "1000")),
        ("Qty,Gross Amount,Kurswert,Net Amount", "Buy,10,900,900,1000", {}, "= 900, not 1,000"),
        ("Qty,Price,Accrued,Stückzinsen,Net Amount", "Buy,10,100,2,2,1002", {}, ("10", "1002")),
        ("Qty,Price,Accrued %,Accrued,Net Amount", "Buy,10,1000,1,100,10100", {}, ("10", "10100")),
        ("Qty,Price,Dirty Price,全价,Amount", "Buy,10,100,101,101,1010", {}, ("10", "1010")),
        ("Qty,Price,Commission,Tax,Fees,Net Amount", "Buy,10,100,2,1,3,1003", {}, ("10", "1003")),
        ("Qty,Price,Commission,Tax,Fees,Net Amount", "Sell,10,100,2,0,2,998", {}, ("10", "998")),
        ("Qty,Price,Commission,Tax,Fees,Net Amount", "Buy,10,100,2,1,4,1004", {}, "= 1,007, not 1,004"),
        ("Qty,Price,Fees,Commission,Tax,Net Amount", "Buy,10,100,3,2,1,1003", {}, ("10", "1003")),
        ("Qty,Price,Commission,Fees,Tax,Net Amount", "Sell,10,100,2,3,1,997", {}, ("10", "997")),
        ("Qty,Price,Fees,Commission,Tax,Net Amount", "Sell,10,100,3,2,1,994", {}, ("10", "994")),
        ("Qty,Price,Accrued,Net Amount", "Buy,10,100.50,5,1005", {"columns": {"Price": "dirty_price"}}, ("10", "1005")),
        ("Qty,Kurswert,Accrued,Net Amount", "Buy,10,1005,5,1005", {"ignore": ["Kurswert"]}, ("10", "1005")),
        ("Qty,Price,Tax,SEC Fee,Net Amount", "Sell,10,100,1,2,997", {"ignore": ["SEC Fee"]}, ("10", "997")),
        ("Qty,Price,Fee Code,Net Amount", "Sell,10,100,A,1000", {"ignore": ["Fee Code"]}, ("10", "1000")),
        ("Qty,Price,Commission,Tax,Net Amount", "Buy,10,100,2,2,1002", {}, "= 1,004, not 1,002"),
        ("Qty,Price,Commission,Fees,Net Amount", "Buy,10,100,2,2,1004", {}, ("10", "1004")),
        ("Qty,Price,Tax Id,Net Amount", 'Buy,10,1.5,"1,5",15.00', {"ignore": ["Tax Id"]}, ("10", "15")),
        ("Qty,Price,SEC Fee,Net Amount", "Buy,10,100,$2,1000", {"ignore": ["SEC Fee"]}, ("10", "1000")),
        ("Qty,Price,Batch,Net Amount", "Buy,10,100,2,1002", {"ignore": ["Batch"]}, "= 1,000, not 1,002"),
        ("Qty,Price", "Buy,3,0.3350", BY_PRICE | {"round_amounts": True}, ("3", "1.01")),
        ("Qty,Price", "Buy,300,99.5", {"price_type": "percent"}, "units or face amount"),
        ("Qty,Amount", "Sell,10,-1000", {"negative": ["proceeds"]}, ("10", "1000")),
        ("Qty,Amount,Type", "Buy,10,1000,Repo", {}, "'Repo' is not known to mean trade"),
        ("Qty,Amount,Order State", "Buy,10,1000,Rejected", {"ignore": ["Order State"]}, "'Rejected' suggests"),
        ("Qty,Amount,Status,Note", "Buy,10,1000,,Reversal of A", {}, "'Reversal of A' suggests"),
    ],
)
def test_a_row_is_read_as_meant_or_refused(tmp_path, headers, row, format, expected):
    found = blotter(tmp_path, headers, row, **format)
    if isinstance(expected, str):
        [(line, _, cause)] = problems(found)
        assert (line, expected in cause) == (2, True), cause
    else:
        assert problems(found) == []
        assert [(cells["quantity"], cells["amount"]) for _, cells in found] == [expected]


@pytest.mark.parametrize(
    ("rows", "column"),
    [
        (("Buy,10,1003", "Buy,20,2006", "Buy,10,-1003"), "amount"),
        (("Buy,10,-1003", "Buy,20,-2006", "Buy,10,1003"), "amount"),
        (("Sell,-10,1003", "Sell,-20,2006", "Sell,10,1003"), "quantity"),
    ],
)
def test_a_row_with_the_opposite_sign_of_its_side_is_refused(tmp_path, rows, column):
    assert [each[:2] for each in problems(blotter(tmp_path, "Qty,Net Amount", *rows))] == [(4, column)]


def test_a_payment_is_not_computed_from_one_of_two_columns(tmp_path):
    found = blotter(tmp_path, "Qty,Gross Amount,Accrued,Stückzinsen", "Buy,10,1000,2,3")
    assert [each[:2] for each in problems(found)] == [(1, "Stückzinsen")]
