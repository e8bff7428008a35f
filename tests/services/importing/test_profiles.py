"""A column's values must agree with its meaning, whatever the mapping sets."""

import zipfile
from datetime import date

import pytest
from openpyxl import Workbook

from p2pledger.services.importing import Format, read_rows
from p2pledger.services.importing.profiles import Sample
from tests.services.importing.drafts import draft
from tests.services.importing.files import problems, questions, read, with_part
from tests.services.importing.imports import BOND

FIRMS = {"party": "Ann", "counterparty": "Bo"}
HEADER = "Ref,Trade Date,Settle Date,B/S,ISIN,Qty,Net Amount"
ROW = f"2026-03-02,2026-03-04,Buy,{BOND},10,700.00"


def blotter(header, *cells):
    return "\n".join([f"{HEADER},{header}", *(f"T-{at},{ROW},{cell}" for at, cell in enumerate(cells))])


def test_currency_codes_are_no_value_date(tmp_path):
    text = blotter("Valuta", "NOK", "CHF").replace("Settle Date", "Note")
    [(row, column, cause)] = problems(read(tmp_path, text, defaults={**FIRMS, "currency": "NOK"}))
    assert (row, column) == (1, "Valuta")
    assert "it would give the settlement_date, but has currency codes" in cause


@pytest.mark.parametrize(
    ("header", "format"),
    [
        ("Valuta", {"columns": {"Settle Date": "settlement_date"}}),
        ("Ccy", {"ignore": ["Ccy"]}),
        ("Devise", {"columns": {"Devise": "ignore"}}),
        ("Remark", {}),
    ],
)
def test_a_default_currency_does_not_overrule_a_column_that_is_left_out(tmp_path, header, format):
    defaults = {**FIRMS, "currency": "NOK@BANK"}
    [(row, column, cause)] = problems(read(tmp_path, blotter(header, "NOK", "CHF"), defaults=defaults, **format))
    assert (row, column) == (3, header)
    assert "it says CHF, but the default currency is NOK" in cause
    agreeing = read(tmp_path, blotter(header, "NOK", "NOK"), defaults=defaults, **format)
    assert [cells["currency"] for _, cells in agreeing] == ["NOK@BANK"] * 2


@pytest.mark.parametrize("header", ["Fee Currency", "Instrumentvaluta", "Ticker"])
def test_a_header_may_say_that_its_codes_are_not_those_of_the_payment(tmp_path, header):
    [(_, cells)] = read(tmp_path, blotter(header, "ALL"), defaults={**FIRMS, "currency": "NOK"}, ignore=[header])
    assert cells["currency"] == "NOK"


@pytest.mark.parametrize(("header", "name", "default"), [("ISIN", "instrument", "XS9900000027"), ("B/S", "side", "S")])
def test_other_defaults_must_agree_too(tmp_path, header, name, default):
    found = read(tmp_path, blotter("Ccy", "EUR"), defaults={**FIRMS, name: default}, ignore=[header])
    assert [each[:2] for each in problems(found)] == [(2, header)]


def test_skipped_rows_are_no_evidence(tmp_path):
    text = blotter("Ccy", "EUR") + "\nF,EUR,EUR,Fee,,,1,EUR" * 9
    assert len(read(tmp_path, text, defaults=FIRMS, skip={"B/S": ["Fee"]})) == 1


@pytest.mark.parametrize("references", ["", "unique", "daily"])
@pytest.mark.parametrize("header", ["Order ID", "Auftrags-Nr", "委托编号"])
def test_the_number_of_an_order_is_the_reference_only_without_a_better_one(tmp_path, header, references):
    text, format = blotter("Ccy", "EUR").replace("Ref", header), {"defaults": FIRMS, "references": references}
    [(_, cells)] = read(tmp_path, text, **format)
    assert cells["reference"] == "T-0"
    [(_, cells)] = read(tmp_path, blotter(f"Ccy,{header}", "EUR,77"), **format)
    assert cells["reference"] == "T-0"


def test_a_prefix_does_not_make_a_cancellation_a_trade(tmp_path):
    text = blotter("Ccy", "EUR").replace("Buy", "Buy cancelled")
    [(_, _, cause)] = problems(read(tmp_path, text, defaults=FIRMS, values={"side": {"Buy*": "buy"}}))
    assert "suggests that the trade is cancelled" in cause


@pytest.mark.parametrize(
    ("status", "key", "cause"), [("Done, cancelled", "Done*", "is cancelled"), ("Amended", "A*", "means amend")]
)
def test_a_prefix_does_not_overrule_a_status(tmp_path, status, key, cause):
    text = blotter("Ccy,Status", f'EUR,"{status}"')
    assert cause in problems(read(tmp_path, text, defaults=FIRMS, values={"status": {key: "new"}}))[0][2]


def test_a_default_action_does_not_overrule_a_remark(tmp_path):
    text = blotter("Ccy,Remark", "EUR,", "EUR,Cancelled by phone")
    assert [each[:2] for each in problems(read(tmp_path, text, defaults={**FIRMS, "action": "new"}))] == [(3, "Remark")]
    assert problems(read(tmp_path, text, defaults={**FIRMS, "action": "cancel"})) == []


def test_signs_do_not_overrule_a_side_that_is_left_out(tmp_path):
    text, format = blotter("Ccy", "EUR").replace("Buy", "Sell"), {"defaults": FIRMS, "signed": True, "ignore": ["B/S"]}
    assert "it says sell, but the quantity's sign means buy" in problems(read(tmp_path, text, **format))[0][2]
    [(_, cells)] = read(tmp_path, text.replace(",10,", ",-10,"), **format)
    assert cells["seller"] == "Ann"


def test_a_default_currency_does_not_overrule_a_price_that_gives_the_amount(tmp_path):
    defaults = {**FIRMS, "currency": "NOK"}
    [(_, _, cause)] = problems(read(tmp_path, blotter("Price (USD),Fee", "69.90,1.00"), defaults=defaults))
    assert "quantity times the price in USD, but the default currency is NOK" in cause
    [(_, cells)] = read(tmp_path, blotter("Price (USD),Fee", "6.50,1.00"), defaults=defaults)
    assert cells["currency"] == "NOK"


def test_a_left_out_column_that_means_something_else_is_no_evidence(tmp_path):
    text = blotter("Ccy", "USD").replace("Net Amount", "Net Amount (NOK)")
    [(_, cells)] = read(tmp_path, text, defaults={**FIRMS, "currency": "NOK"}, ignore=["Ccy"])
    assert cells["currency"] == "NOK"
    text = blotter("Ccy,Trader", "EUR,S").replace("B/S", "Note")
    [(_, cells)] = read(tmp_path, text, defaults={**FIRMS, "side": "buy"})
    assert cells["buyer"] == "Ann"


@pytest.mark.parametrize(
    ("title", "format", "amount"),
    [
        ("Amounts in thousands", {"scale": {"amount": 1_000}}, "700000"),
        ("单位：万元", {"scale": {"amount": 10_000}}, "7000000"),
        ("Beträge in TEUR", {"scale": {"amount": 1_000}}, "700000"),
        ("Fund size in millions", {"ignore": ["Fund size in millions"]}, "700"),
        ("Amounts in thousands", {"scale": {"amount": 1}}, ""),
        ("Amounts in millions", {"scale": {"amount": 1_000}}, ""),
        ("Amounts in thousands", {"scale": {"quantity": 1_000}}, ""),
        ("Amounts in cents", {"scale": {"quantity": 100}}, ""),
    ],
)
def test_a_scale_must_be_the_one_that_a_title_states(tmp_path, title, format, amount):
    found = read(tmp_path, f"{title}\n{blotter('Ccy', 'EUR')}", defaults=FIRMS, **format)
    assert [each[:2] for each in problems(found)][:1] == [(1, "amount")] * (not amount)
    assert not amount or found[0][1]["amount"] == amount


def book(path, *cells):
    workbook = Workbook()
    for row in [*HEADER.split(","), "Ccy"], [*cells, "Buy", BOND, 10, 700, "EUR"]:
        workbook.active.append(row)
    workbook.save(path)
    return path


@pytest.mark.slow
def test_the_order_of_dates_does_not_excuse_a_swapped_cell(tmp_path):
    format = Format(dates="dmy", defaults=FIRMS)
    swapped = book(tmp_path / "a.xlsx", "T", date(2026, 10, 6), "14/06/2026")
    assert "day and month may be swapped" in problems(list(read_rows(swapped, format)))[0][2]
    [(_, cells)] = read_rows(book(tmp_path / "b.xlsx", "T", date(2026, 6, 10), "14/06/2026"), format)
    assert cells["trade_date"] == "2026-06-10"


def test_date_cells_are_read_beside_an_ambiguous_date_that_stayed_a_text(tmp_path):
    workbook = Workbook()
    workbook.active.append([*HEADER.split(","), "Ccy"])
    for cells in ("T-1", "12/06/2026", "16/06/2026"), ("T-2", date(2026, 2, 3), date(2026, 2, 5)):
        workbook.active.append([*cells, "Buy", BOND, 10, 700, "EUR"])
    workbook.save(path := tmp_path / "t.xlsx")
    rows = read_rows(path, Format(dates="dmy", defaults=FIRMS))
    assert [cells["trade_date"] for _, cells in rows] == ["2026-06-12", "2026-02-03"]


@pytest.mark.parametrize(
    ("cell", "dates", "expected"),
    [
        ("10272026", "mdy", "2026-10-27"),
        ("02032026", "dmy", "2026-03-02"),
        ("10272026", "dmy", "has the day first"),
        ("10272026", "", "--dates dmy or mdy"),
        ("1112026", "mdy", "lost a leading zero"),
        ("46322", "", "serial number"),
    ],
)
def test_a_date_of_digits_is_read_or_explained(tmp_path, cell, dates, expected):
    [found] = read(tmp_path, blotter("Ccy", "EUR").replace("2026-03-02", cell), defaults=FIRMS, dates=dates)
    assert expected in (found[1]["trade_date"] if isinstance(found, tuple) else found.cause)


@pytest.mark.slow
@pytest.mark.parametrize("error", ["#GETTING_DATA", "#BUSY!", "#Wird geladen"])
def test_an_error_cell_is_no_reference(tmp_path, error):
    path = book(tmp_path / "t.xlsx", "#N/A", date(2026, 3, 2), date(2026, 3, 4))
    with_part(path, "xl/worksheets/sheet1.xml", b"#N/A", error.encode())
    [(_, column, cause)] = problems(list(read_rows(path, Format(defaults=FIRMS))))
    assert (column, cause) == ("reference", f"it is the spreadsheet's error {error}")


def test_a_strict_workbook_is_named(tmp_path):
    ordinary, strict = book(tmp_path / "t.xlsx"), tmp_path / "strict.xlsx"
    with zipfile.ZipFile(ordinary) as source, zipfile.ZipFile(strict, "w") as target:
        for name in source.namelist():
            data = source.read(name)
            for part in b"officeDocument", b"spreadsheetml":
                data = data.replace(b"schemas.openxmlformats.org/%s/2006" % part, b"purl.oclc.org/ooxml/" + part)
            target.writestr(name, data)
    [problem] = read_rows(strict)
    assert "Strict Open XML" in problem.cause


def test_a_web_page_is_named(tmp_path):
    [problem] = read(tmp_path, "\n<HTML><table>\n<tr><td>ISIN</td><td>Qty</td></tr></table></HTML>")
    assert "it is a web page" in problem.cause


def test_a_mapped_local_code_names_the_security(tmp_path):
    text, format = blotter("Ccy,Titel", "EUR,OS31"), {"defaults": FIRMS, "columns": {"Titel": "local_code"}}
    assert [cells["instrument"] for _, cells in read(tmp_path, text, **format)] == [BOND]
    assert [cells["instrument"] for _, cells in read(tmp_path, text, ignore=["ISIN"], **format)] == ["OS31"]


def test_half_a_character_matters_only_in_a_cell_that_is_read(tmp_path):
    cut = "青桐".encode("gb18030")[:-1]
    header = "账户,证券名称,证券代码,持仓数量\n".encode("gb18030")
    [(_, cells)] = read(tmp_path, header + b"Ann," + cut + b",600001,300", encoding="gb18030")
    assert (cells["instrument"], cells["quantity"]) == ("600001", "300")
    [(_, column, cause)] = problems(read(tmp_path, header + cut + b",A,600001,300", encoding="gb18030"))
    assert (column, "cut in half" in cause) == ("party", True)


@pytest.mark.parametrize(("name", "own", "shared"), [("Sören", "cp1252", "gb18030"), ("李明华", "gb18030", "cp1252")])
def test_an_encoding_for_all_files_does_not_garble_a_name(tmp_path, name, own, shared):
    data = f"name,roles,country\n{name},investor,DE".encode(own)
    assert "another encoding" in problems(read(tmp_path, data, encoding=shared))[0][2]
    assert read(tmp_path, data, encoding=own)[0][1]["name"] == name


def positions(header, *cells):
    return "\n".join([f"Account,ISIN,Quantity,{header}", *(f"Ann,{BOND},{cell}" for cell in cells)])


@pytest.mark.parametrize(
    ("header", "long", "short"),
    [
        ("Position Direction", "LONG", "SHORT"),
        ("Long/Short", "Long", "Short"),
        ("L/S", "L", "S"),
        ("Side", "Buy", "Sell"),
        ("买卖", "买", "卖"),
        ("多空", "多", "空"),
    ],
)
def test_a_short_position_is_not_read_as_a_long_one(tmp_path, header, long, short):
    text = positions(header, f"300,{long}", f"40,{short}")
    [(row, column, cause)] = problems(read(tmp_path, text, table="holdings", ignore=[header]))
    assert (row, column) == (3, header)
    assert "the position is short" in cause
    signed = read(tmp_path, text.replace(",40,", ",-40,"), table="holdings", ignore=[header])
    assert [cells["quantity"] for _, cells in signed] == ["300", "-40"]


@pytest.mark.parametrize(("header", "other", "cell"), [("Long/Short Term", "Long", "Short"), ("Short Name", "OS", "S")])
def test_a_tax_lots_term_and_a_name_are_no_direction(tmp_path, header, other, cell):
    found = read(tmp_path, positions(header, f"300,{other}", f"40,{cell}"), table="holdings", ignore=[header])
    assert [cells["quantity"] for _, cells in found] == ["300", "40"]


@pytest.mark.parametrize(("row", "mark"), [(["190,32", "0.99%"], ","), (["0.99%", "190,32"], ".")])
def test_the_first_decimal_separator_wins_a_tie(row, mark):
    assert Sample([row], Format()).decimal_mark == mark


@pytest.mark.slow
@pytest.mark.parametrize(("header", "cells"), [("Yield;Balance", "0.99%;7190,32"), ("Balance;Yield", "7190,32;0.99%")])
def test_a_tie_does_not_decide_between_thousands_and_decimals(tmp_path, header, cells):
    file = f"Trade Date;Side;Symbol;Qty;Amount;Ccy;{header}\n2026-03-16;Buy;SLW;1.500;3.000;EUR;{cells}"
    text, rows = draft(tmp_path, file)
    assert [line.partition(" = ")[0] for line in questions(text)] == ["# decimal"]
    assert [column for _, column, _ in problems(rows)] == ["quantity", "amount"]
