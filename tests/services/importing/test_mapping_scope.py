"""A mapping applies to the files that have its columns, and there it outranks what a header suggests."""

import pytest

from p2pledger.services.importing import Format, read_rows
from tests.services.importing.files import problems, read
from tests.services.importing.imports import BOND

HELD = {"table": "holdings", "defaults": {"party": "Ann"}}
COLUMNS = {"ISIN": "instrument", "Held today": "quantity"}
DEFAULTS = {"party": "Ann", "counterparty": "Bo", "settlement_date": "T+2"}
HEADER, ROW = "REF,TRADE DATE,SIDE,ISIN,CCY", f"T,2026-03-02,Buy,{BOND},EUR"


def read_both(folder, first, second, **format):
    paths = folder / "first.csv", folder / "second.csv"
    for path, text in zip(paths, (first, second), strict=True):
        path.write_text(text)
    return list(read_rows(paths, Format(**format)))


@pytest.mark.parametrize("columns", [{}, COLUMNS])
def test_instruments_do_not_become_holdings(tmp_path, columns):
    [(table, cells)] = read(
        tmp_path, f"instrument,register,name,face_value\n{BOND},CSDC,Osier,1000", columns=columns, **HELD
    )
    assert (table, cells["face_value"]) == ("instruments", "1000")


@pytest.mark.parametrize(
    ("doubtful", "quantity", "columns", "cause"),
    [
        (f"ISIN,CSD,Name,Face Value\n{BOND},CSDC,Osier,1000", "Qty", {}, "holdings, or of instruments"),
        (f"ISIN,Name,Face Value\n{BOND},Osier,1000", "Held today", COLUMNS, "another header than 'Face Value'"),
    ],
)
def test_a_table_does_not_borrow_the_defaults_of_another(tmp_path, doubtful, quantity, columns, cause):
    positions = f"ISIN,{quantity}\n{BOND},40"
    [(_, _, found)] = problems(read_both(tmp_path, doubtful, positions, columns=columns, **HELD))
    assert cause in found
    named = {**columns, "Face Value": "quantity"}
    assert [table for table, _ in read_both(tmp_path, doubtful, doubtful, columns=named, **HELD)] == ["holdings"] * 2
    alone = read(tmp_path, doubtful, columns=columns, **HELD)
    assert problems(alone) if columns else alone[0][0] == "holdings"  # A mapping without columns fits any header.


def test_a_single_table_does_not_take_the_scale_of_a_column_that_it_lacks(tmp_path):
    found = read(tmp_path, f"ISIN,Qty\n{BOND},5", columns=COLUMNS, scale={"quantity": 1_000}, **HELD)
    assert "the mapping's scale" in problems(found)[0][2]


@pytest.mark.parametrize("net", ["897", "900"])
def test_an_ignored_total_does_not_overrule_separate_charges(tmp_path, net):
    text = f"{HEADER},Qty,Gross Amount,Commission,Tax,Total Fees,Net Amount\n{ROW},5,900,2,1,3,{net}"
    found = read(tmp_path, text.replace("Buy", "Sell"), defaults=DEFAULTS, ignore=("Total Fees",), charges="separate")
    assert bool(problems(found)) == (net == "897")


def test_a_table_does_not_borrow_the_scale_of_another(tmp_path):
    trades, holdings = f"{HEADER},Volume,Amount\n{ROW},2,900", f"party,instrument,quantity\nAnn,{BOND},5"
    format = {"defaults": DEFAULTS, "columns": {"Volume": "quantity"}, "scale": {"quantity": 100}}
    [(_, _, cause)] = problems(read_both(tmp_path, trades, holdings, **format))
    assert "the mapping's scale" in cause


@pytest.mark.parametrize(
    ("header", "columns"),
    [
        ("QTY,PRICE,ACCRUED INT,NET AMT", {}),
        ("TRADE QTY,PRICE,BOND INT,NET AMT", {"TRADE QTY": "quantity", "BOND INT": "accrued_interest"}),
        ("Qty,Price (AVG),Accrued INT,Net Amt", {"Price (AVG)": "price", "Accrued INT": "accrued_interest"}),
        ("Qty,Price,Accrued,Amount (Principal)", {"Amount (Principal)": "net_amount"}),
        ("QTY,PRICE,ACCRUED EUR,NET AMT EUR", {}),
    ],
)
def test_a_word_in_a_header_is_no_currency(tmp_path, header, columns):
    text = f"{HEADER},{header}\n{ROW},100,98.50,12.30,9862.30"
    [(_, cells)] = read(tmp_path, text, defaults=DEFAULTS, columns=columns)
    assert (cells["quantity"], cells["amount"], cells["currency"]) == ("100", "9862.3", "EUR")


def test_a_currency_in_a_mapped_header_still_counts(tmp_path):
    found = read(tmp_path, f"{HEADER},QTY,PAID USD\n{ROW},1,9", defaults=DEFAULTS, columns={"PAID USD": "amount"})
    assert "shown in USD" in problems(found)[0][2]


def test_a_mapped_header_outranks_a_known_one(tmp_path):
    text = f"{HEADER},Quantity,Filled,Amount\n{ROW},100,40,900"
    [(_, cells)] = read(tmp_path, text, defaults=DEFAULTS, columns={"Filled": "quantity"})
    assert cells["quantity"] == "40"


@pytest.mark.parametrize(
    ("header", "columns"),
    [
        ("ISIN,CSD,Name,Face Value,Currency", {"Shs": "quantity"}),
        ("ISIN,CSD,Name,Face Value,Currency", {"#4": "quantity"}),
        ("instrument,register,name,face value,currency", {}),
    ],
)
def test_a_list_of_face_amounts_does_not_become_instruments(tmp_path, header, columns):
    text = f"{header}\n{BOND},CSDC,Osier,5000,EUR"
    [(_, _, cause)] = problems(read(tmp_path, text, columns=columns, **HELD))
    assert "holdings, or of instruments" in cause
    [(table, cells)] = read(tmp_path, text, columns={"Face Value": "quantity"}, **HELD)
    assert (table, cells["quantity"]) == ("holdings", "5000")


def test_two_tables_of_holdings_share_the_defaults(tmp_path):
    found = read_both(tmp_path, f"ISIN,Held today\n{BOND},4", f"ISIN,Qty\n{BOND},5", columns=COLUMNS, **HELD)
    assert [(cells["party"], cells["quantity"]) for _, cells in found] == [("Ann", "4"), ("Ann", "5")]


def test_two_tables_of_trades_share_the_defaults(tmp_path):
    first, second = f"{HEADER},Shs,Amount\n{ROW},5,9", f"{HEADER},Quantity,Amount\n{ROW.replace('T', 'U', 1)},6,9"
    assert not problems(
        read_both(tmp_path, first, second, table="trades", defaults=DEFAULTS, columns={"Shs": "quantity"})
    )


@pytest.mark.parametrize("code", ["ALL", "TOP", "BTC"])
def test_a_currency_in_brackets_is_not_replaced_by_the_default(tmp_path, code):
    text = f"Ref,Trade Date,Side,ISIN,Qty,Paid ({code})\nT,2026-03-02,Buy,{BOND},5,9"
    assert problems(
        read(tmp_path, text, defaults={**DEFAULTS, "currency": "EUR"}, columns={f"Paid ({code})": "amount"})
    )


@pytest.mark.parametrize("code", ["ALL", "TOP", "BTC"])
@pytest.mark.parametrize(("amount", "is_mapped"), [("NET AMT", False), ("PAID", True)])
@pytest.mark.parametrize("is_default", [False, True])
def test_the_last_word_of_the_amount_may_give_the_currency(tmp_path, code, amount, is_mapped, is_default):
    text = f"REF,TRADE DATE,SIDE,ISIN,QTY,PRICE {code},FEES {code},{amount} {code}\nT,2026-03-02,Buy,{BOND},5,2,1,11"
    columns = {f"{amount} {code}": "amount"} if is_mapped else {}
    defaults = {**DEFAULTS, "currency": code} if is_default else DEFAULTS
    [(_, cells)] = read(tmp_path, text, defaults=defaults, columns=columns)
    assert (cells["amount"], cells["currency"]) == ("11", code)


def test_an_amount_in_lek_must_agree_with_its_row_unless_it_is_mapped(tmp_path):
    text = f"{HEADER},QTY,NET AMT ALL\n{ROW},5,9"
    [(_, cells)] = read(tmp_path, text.replace("EUR", "ALL"), defaults=DEFAULTS)
    assert cells["currency"] == "ALL"
    assert "shown in ALL" in problems(read(tmp_path, text, defaults=DEFAULTS))[0][2]
    [(_, cells)] = read(tmp_path, text, defaults=DEFAULTS, columns={"NET AMT ALL": "amount"})
    assert cells["currency"] == "EUR"
