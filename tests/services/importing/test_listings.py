"""A draft takes from the ledger's instruments what they establish, and no more."""

import re
from dataclasses import replace

import pytest

from p2pledger import sync
from p2pledger.services.importing import Format, compare_positions_sync, import_market_sync, market
from p2pledger.services.importing.drafting import try_draft
from tests.services.importing.files import questions
from tests.services.importing.imports import BOND, TODAY, started

pytestmark = pytest.mark.slow

SHARE, FOREIGN = "XS9900000027", "XS9900000035"
FIRMS = {"party": "broker-1", "counterparty": "broker-2", "settlement_date": "T+2"}
INSTRUMENTS = f"""instrument,register,name,currency,ticker,cfi
USD,ICBC,Dollar,,,
{BOND},CSDC,Osier 2031,USD,OS31,DBFTFB
{SHARE},CSDC,Sallow Rail,USD,SLW,ESVUFR
{FOREIGN},CSDC,Quince Foods,CAD,QNC,ESVUFR
XS9900000043,CSDC,Medlar Bank,USD,CASH,ESVUFR"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    folder = tmp_path_factory.mktemp("listings")
    with started(folder) as cluster:
        (path := folder / "instruments.csv").write_text(INSTRUMENTS)
        import_market_sync(path, cluster.directory).check()
        yield cluster.directory


def draft(folder, directory, header, *rows):
    lines = [f"Date,B/S,{header}", *(f"{TODAY},Buy,{row}" for row in rows)]
    (path := folder / "t.csv").write_text("\n".join(lines))
    return try_draft(lambda x: import_market_sync(path, directory, dry_run=True, format=x), Format(defaults=FIRMS))[0]


def test_tickers_and_a_dollar_sign_need_no_question(tmp_path, directory):
    text = draft(tmp_path, directory, "Symbol,Qty,Price,Amount", "SLW,10,$5.00,$50.00")
    assert questions(text) == [], text
    assert f'"SLW" = "{SHARE}@CSDC"' in text
    assert '"currency" = "USD"' in text


@pytest.mark.parametrize(
    ("header", "rows"),
    [
        ("Symbol,Qty,Price,Amount", ["SLW,10,$5.00,$50.00", "QNC,10,$5.00,$50.00"]),
        ("Symbol,Qty,Price,Amount", ["SLW,10,5.00,50.00", "QNC,10,5.00,50.00"]),
        ("ISIN,Qty,Price,Amount", [f"{SHARE},10,5.00,50.00"]),
        ("Symbol,Qty,Amount", ["SLW,10,50.00"]),
        ("Symbol,Qty,Price,Amount", ["SLW,10,5.00,45.00"]),
        ("Symbol,Qty,Price,Amount,FX Rate", ["SLW,10,5.00,50.00,1.10"]),
        ("Symbol,Qty,Price,Amount,Fee Ccy", ["SLW,10,5.00,50.00,EUR"]),
    ],
)
def test_a_currency_needs_a_sign_or_a_listings_price_and_securities_that_agree(tmp_path, directory, header, rows):
    assert '# "currency" = "?"' in questions(draft(tmp_path, directory, header, *rows))


@pytest.mark.parametrize(("header", "row"), [("Symbol", "SLW"), ("ISIN,Symbol", f"{SHARE},SLW")])
def test_a_tickers_price_is_in_the_currency_of_its_listing(tmp_path, directory, header, row):
    text = draft(tmp_path, directory, f"{header},Qty,Price,Amount", f"{row},10,5.00,50.00")
    assert questions(text) == [], text
    assert '"currency" = "USD"  # proposed: the ledger describes' in text


def test_a_ticker_in_another_currency_may_be_a_namesake(tmp_path, directory):
    assert questions(draft(tmp_path, directory, "Symbol,Qty,Amount,Ccy", "QNC,10,50.00,USD")) == ['"QNC" = "?"']


@pytest.mark.parametrize(("code", "is_proposed"), [("SLW", True), ("OS31", False)])
def test_only_a_share_is_known_to_be_priced_per_unit(tmp_path, directory, code, is_proposed):
    text = draft(tmp_path, directory, "Symbol,Qty,Price,Ccy", f"{code},10,99.50,USD")
    assert ('\nprice_type = "unit"' in text) == is_proposed


def test_descriptions_count_alike_when_they_are_read_in_pages(tmp_path, directory, monkeypatch):
    monkeypatch.setattr(market, "_MAX_SINGLE_DESCRIPTIONS", 0)
    # Only its CFI code shows that this nominal, which is worth par, counts shares.
    (path := tmp_path / "t.csv").write_text(f"Account,ISIN,Nominal,Market Value\nbroker-1,{SHARE},300,300")
    assert [each.in_file for each in compare_positions_sync(path, directory).breaks if each.in_file] == [300]


def test_names_show_the_column_of_securities(tmp_path, directory):
    (path := tmp_path / "t.csv").write_text("Paper,Region,Units,Price\nSallow Rail,North,300,5\nQuince Foods,West,20,7")
    format = Format(defaults={"party": "broker-1"})
    text, comparison = try_draft(lambda each: compare_positions_sync(path, directory, format=each), format)
    assert questions(text) == [], text
    stated = {each.asset: each.in_file for each in comparison.breaks if each.in_file}
    assert stated == {f"{SHARE}@CSDC": 300, f"{FOREIGN}@CSDC": 20}


def compare(folder, directory, text):
    (path := folder / "t.csv").write_text(text)
    format = Format(defaults={"party": "broker-1"})
    return try_draft(lambda each: compare_positions_sync(path, directory, format=each), format)


def test_an_open_charge_does_not_hide_the_notation_of_the_price(tmp_path, directory):
    text = draft(tmp_path, directory, "Symbol,Qty,Price,Ccy,Brokerage,Venue Levy", "SLW,10,99.50,USD,3.00,0.40")
    assert [line.partition(" = ")[0] for line in questions(text)] == ["# charges", '"Venue Levy"']


@pytest.mark.parametrize(
    ("rows", "is_replaced"),
    [("7K1,SLW,3\n7K2,QNC,4", True), ("7K1,SLW,3\n7K2,SLW,4", False), ("OS31,SLW,3\n7K2,QNC,4", False)],
)
def test_tickers_replace_the_senders_own_codes_if_they_pair_with_them(tmp_path, directory, rows, is_replaced):
    text, _ = compare(tmp_path, directory, "Security #,Symbol,Qty,Day Gain\n" + rows.replace("\n", ",1.5\n") + ",1.5")
    assert ('"Symbol" = "instrument"' in text, questions(text) == []) == (is_replaced, is_replaced), text


@pytest.mark.parametrize("code", ["795000AB1", "SLWW"])
def test_an_issuers_ticker_does_not_replace_the_code_of_its_bond_or_warrant(tmp_path, directory, code):
    text, _ = compare(tmp_path, directory, f"Security ID,Ticker,Qty,Day Gain\n{code},SLW,5000,1.5")
    assert questions(text) == [f'"{code}" = "?"']


def test_a_ticker_with_its_name_is_translated_only_if_both_agree(tmp_path, directory):
    text, _ = compare(tmp_path, directory, "Security,Qty,Day Gain\nSLW Sallow Rail,5,1.5\nSLW Quince Foods,5,1.5")
    assert questions(text) == ['"SLW QUINCE FOODS" = "?"']


def test_a_ticker_is_translated_while_its_rows_side_is_open(tmp_path, directory):
    lines = ["Date,B/S,Symbol,Qty,Amount,Ccy", *(f"{TODAY},SS,{code},5,50.00,USD" for code in ("SLW", "QNC"))]
    (path := tmp_path / "t.csv").write_text("\n".join(lines))
    text, _ = try_draft(lambda x: import_market_sync(path, directory, dry_run=True, format=x), Format(defaults=FIRMS))
    assert f'"SLW" = "{SHARE}@CSDC"' in text
    assert FOREIGN not in text


@pytest.mark.parametrize("cells", ["2,3.10,1.5,620.00", "2,3.10,1.5,-6.20", "2,3.10,1.5,6200.00", "9,3.10,1.5,6.20"])
def test_a_position_that_its_value_refutes_is_a_question(tmp_path, directory, cells):
    text, comparison = compare(tmp_path, directory, f"Symbol,Qty,Last,Day Gain,Value\nSLW,10,5,1.5,50\nQNC,{cells}")
    assert [(each.row, each.column) for each in comparison.problems] == [(3, "market_value")]
    assert questions(text)


def test_a_problem_without_a_setting_is_asked_about(tmp_path, directory):
    text, _ = compare(tmp_path, directory, f"ISIN,Qty\n{SHARE},3\n{FOREIGN},")
    [question] = questions(text)
    assert "row 3, column quantity: it is empty" in question


@pytest.mark.parametrize(("place", "is_left_out"), [("Vault Frankfurt", True), ("CSDC", False)])
def test_a_custodians_own_place_of_safekeeping_is_no_register(tmp_path, directory, place, is_left_out):
    text, comparison = compare(tmp_path, directory, f"ISIN;Stück;Lagerstelle\n{SHARE};3;{place}")
    assert ('"Lagerstelle" = "ignore"' in text, questions(text)) == (is_left_out, [])
    assert [(each.asset, each.in_file) for each in comparison.breaks if each.in_file] == [(f"{SHARE}@CSDC", 3)]


def test_a_misspelt_register_is_refused_and_is_no_break(tmp_path, directory):
    _, comparison = compare(tmp_path, directory, f"ISIN,Qty,register\n{SHARE},3,CSDX")
    assert ([each.column for each in comparison.problems], comparison.breaks) == (["instrument"], ())


@pytest.mark.parametrize("table", ["Scheme,House,Units\nSallow Rail,North,3", "Symbol,Qty,Day Gain\nSLW**,3,1.5"])
def test_a_name_beside_one_known_header_or_a_starred_ticker_needs_no_question(tmp_path, directory, table):
    text, comparison = compare(tmp_path, directory, table)
    assert questions(text) == [], text
    assert [(each.asset, each.in_file) for each in comparison.breaks if each.in_file] == [(f"{SHARE}@CSDC", 3)]


def test_a_lone_ticker_is_no_footnote(tmp_path, directory):
    text, comparison = compare(tmp_path, directory, "Symbol,Qty,Day Gain\nSLW,3,1.5\nQNC,,")
    assert "ignore = " not in text
    assert [(each.row, each.column) for each in comparison.problems] == [(3, "quantity")]


def test_a_security_named_like_cash_is_not_skipped(tmp_path, directory):
    text, comparison = compare(tmp_path, directory, "Symbol,Qty,Price,Day Gain,Value\nSLW,3,5,1.5,15\nCASH,,,,67.80")
    assert "CASH" not in text
    assert [(each.row, each.column) for each in comparison.problems] == [(3, "quantity")]


def test_rows_have_their_securities_names_although_their_accounts_are_open(tmp_path, directory):
    text, _ = compare(tmp_path, directory, "Account,Symbol,Qty\nA-1,SLW,3\nA-2,QNC,4")
    assert questions(text) == ['"A-1" = "?"', '"A-2" = "?"']
    assert f"row 2: A-1 holds 3 Sallow Rail ({SHARE}@CSDC)" in text


def test_the_only_calendar_is_proposed_for_rows_of_both_sides(tmp_path):
    with started(tmp_path) as cluster:
        with sync.connect(cluster.directory) as ledger:
            hours = {"opening_minute": "00:00", "cut_off_minute": "24:00", "settlement_minute": "23:59"}
            ledger.do("set_calendar", by="CSDC", name="X", zone="UTC", late="move", weekend="", **hours).check()
        text = draft(tmp_path, cluster.directory, "ISIN,Qty,Amount,Ccy", "CND100000017@CSDC,5,500.00,CNY@ICBC")
    assert ('"calendar" = "X"  # proposed' in text, questions(text)) == (True, [])


def test_old_trades_are_refused_until_the_offered_date_is_set(tmp_path, directory):
    (path := tmp_path / "t.csv").write_text(f"Ref,Date,B/S,ISIN,Qty,Amount,Ccy\n1,2020-03-02,Buy,{SHARE},10,50,USD")

    def run(format):
        return import_market_sync(path, directory, dry_run=True, format=format)

    text, report = try_draft(run, format := Format(defaults=FIRMS))
    assert [each.column for each in report.problems] == ["settlement_date"]
    assert f"broker-2 sells 10 Sallow Rail ({SHARE}@CSDC) to broker-1" in text
    [question] = questions(text)
    assert run(replace(format, settle_from=re.match('# settle_from = "(.+?)"', question)[1])).is_valid


@pytest.mark.parametrize(
    ("code", "advice"),
    [
        ("USO", "If it is a ticker or a name"),
        ("XS9900000050", "Add it to a table of instruments"),
        ("XS990000027", f"Did you mean {SHARE}@CSDC?"),
        (f"{SHARE}@CCDC", f"Did you mean {SHARE}@CSDC?"),
    ],
)
def test_an_instrument_is_suggested_only_for_a_typing_error(tmp_path, directory, code, advice):
    (path := tmp_path / "t.csv").write_text(f"party,instrument,quantity\nbroker-1,{code},3")
    [problem] = import_market_sync(path, directory, dry_run=True).problems
    assert advice in problem.cause
    assert ("Did you mean" in problem.cause) == ("Did you mean" in advice)


@pytest.mark.parametrize(("title", "header"), [("Account in EUR\n", "Desk"), ("", "Exchange")])
def test_a_ticker_gives_no_currency_beside_another_or_beside_a_venue(tmp_path, directory, title, header):
    (path := tmp_path / "t.csv").write_text(
        f"{title}Date,B/S,Symbol,Qty,Price,Amount,{header}\n{TODAY},Buy,SLW,10,5,50,X"
    )
    text, _ = try_draft(lambda x: import_market_sync(path, directory, dry_run=True, format=x), Format(defaults=FIRMS))
    assert questions(text) == ['# "currency" = "?"']
