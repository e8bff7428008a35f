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


@pytest.mark.parametrize(
    ("header", "columns"),
    [("instrument,register,name,face_value", {}), ("ISIN,CSD,Name,Face Value", COLUMNS)],
)
def test_instruments_do_not_become_holdings(tmp_path, header, columns):
    [(table, cells)] = read(tmp_path, f"{header}\n{BOND},CSDC,Osier,1000", columns=columns, **HELD)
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
    assert read(tmp_path, doubtful, columns=columns, **HELD)[0][0] == "holdings"  # The mapping can mean no other file.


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
