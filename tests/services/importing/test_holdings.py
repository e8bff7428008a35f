"""Holdings and free deliveries get their units from the instrument, the row's numbers or the header, or are refused."""

from itertools import count

import pytest

from p2pledger.primitives.names import is_valid_isin
from p2pledger.services.importing import Format, import_market_sync
from tests.services.importing.files import problems, read
from tests.services.importing.imports import TODAY, started
from tests.services.venues.files import directory_of

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_decimal_context")]

ISINS = filter(is_valid_isin, (f"XS98{number:08}" for number in count()))
OPEN = "units or face amount"
IN_DOLLARS = {"defaults": {"price_currency": "USD"}}
IN_PENCE = {"defaults": {"price_currency": "GBp"}}
DEFAULTS = {"trade_date": str(TODAY), "settlement_date": "T+0", "currency": "CNY"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory.mktemp("holdings")) as cluster:
        yield cluster


@pytest.fixture
def load(cluster, tmp_path):
    def load(*texts, directory=cluster.directory, **settings):
        paths = [tmp_path / f"{at}.csv" for at in range(len(texts))]
        for path, text in zip(paths, texts, strict=True):
            path.write_text(text, "utf-8")
        return import_market_sync(paths, directory, format=Format(".", **settings))

    return load


def instrument(terms):
    isin = next(ISINS)
    return isin, f"ISIN,Register,Name,Face Value,Quoted In\n{isin},CCDC,Paper {isin},{terms}"


def held(cluster, isin, who="broker-1"):
    return cluster.ledger().holdings(who).get(f"{isin}@CCDC", 0)


def repeated(report, reference):
    """Return the tables of a reload. The day's trades of other tests are missing from it, and nothing else is wrong."""
    assert (report.is_valid, report.problem_count, report.breaks) == (True, 0, ())
    assert all(each.kind == "missing" and each.reference != reference for each in report.discrepancies)
    return report.tables


def expect(report, units, expected):
    if isinstance(expected, str):
        [problem] = report.problems
        assert (problem.row, expected in problem.cause, units) == (2, True, 0), problem.cause
    else:
        assert (report.check().reconciled > 0, units) == (True, expected)


@pytest.mark.parametrize(
    ("terms", "headers", "cells", "settings", "expected"),
    [
        # The numbers decide.
        ("500,", "Quantity,Price,Market Value", "40000,98.25,39300", {}, 80),
        ("500,", "Quantity,Price,Market Value", "80,98.25,39300", {}, 80),
        ("5,", "Nominal,Kurs,Kurswert", "300,41.20,12360", {}, 300),
        ("500,", "Quantity,Price,Accrued,Market Value", "40000,98.25,210,39510", {}, 80),
        (",", "Quantity,Price,Market Value", "3,41.20,124", {}, 3),
        (",", "Quantity,Price,Market Value", "3,$41.20,$123.60", {}, 3),
        (",", "Quantity,Price,Market Value", "300,41.20,12630", {}, "300 x 41.2 = 12,360, not 12,630"),
        (",", "Quantity,Price,Market Value", "300,41.20,12630", {"tolerance": "3%"}, 300),
        (",", "Quantity,Price,Market Value", "300,41.20,12630", {"ignore": ["Market Value"]}, 300),
        (",", "Quantity,Price,Market Value", "40000,98-08,39300", {}, "cannot be checked"),
        (",", "Quantity,Price,Ccy,Market Value (CHF)", "300,41.20,USD,11000", {}, 300),
        (",", "Quantity,Price,Market Price,Market Value %,Market Value", "300,30,41.20,7,12360", {}, 300),
        (",", "Quantity,Price,Market Value", "40000,98.25,39300", {}, "needs the face value"),
        (",", "Quantity,Price,Market Value", "300,0,1", {}, "= 0, not 1"),
        (",", "Quantity,Price,Market Value", "300,41.20,0", {}, "not 0"),
        (",", "Quantity,Price,Market Value", "300,0,0", {}, 300),
        (",", "Quantity,Price", "300,suspended", {}, 300),
        (",", "Quantity,Price,Market Value", "300,#N/A,", {}, 300),
        # The file lacks a term of the check, and the header is clear. Release 0.5.0 read these correctly.
        (",", "Quantity,Price,Market Value", "300,#N/A,12630", {}, 300),
        (",", "Quantity,Price,Market Value", "300,41.20,#REF!", {}, 300),
        ("500,", "Nominal,Price,Market Value", "40000,98-08,39300", {}, 80),
        (",", "Units,Price,Market Value", "80,98.25%,39300", {}, 80),
        (",", "Shares,Price,Market Value", "1000,120,1200", {}, 1000),
        ("500,", "Nominal,Price,Market Value", "40000,98.25,39510", {}, 80),
        # No exchange rate is assumed, since one would explain a wrong quantity too.
        (",", "Qty,Price,Market Value (USD)", "600,$41.20,12360", {}, "not 12,360"),
        (",", "Qty,Price,Market Value (USD)", "300,$41.20,12360", {}, 300),
        (",", "Qty,Price (USD),Market Value", "600,41.20,12360", {}, "not 12,360"),
        ("5,units", "Shares,Price,Market Value (USD)", "600,41.20,12360", {}, "not 12,360"),
        ("500,", "Nominal,Price,Market Value (EUR)", "80000,98.25%,39300", {}, "not 39,300"),
        (",", "Quantity,Price,Market Value (CHF)", "300,41.20,11000", {}, "needs both currencies"),
        (",", "Quantity,Price,Market Value (CHF)", "300,41.20,11000", IN_DOLLARS, 300),
        (",", "Quantity,Price,Market Value (CHF)", "300,41.20,11000", {"ignore": ["Market Value (CHF)"]}, 300),
        ("500,", "Nominal,Price,Market Value (HKD)", "40000,98.25%,36000", IN_DOLLARS, 80),
        ("5,", "Qty,Price,Market Value (EUR)", "301,120,33000", IN_DOLLARS, 301),
        # No missing term explains these.
        (",", "Quantity,Price,Market Value (HKD)", "40000,98.25,306540", {}, "not 306,540"),
        ("500,", "Quantity,Price,Market Value", "40000,98.25,39510", {}, "not 39,510"),
        ("500,", "Nominal,Price,Market Value", "40000,98.25,49300", {}, "not 49,300"),
        # A converted value or an unreadable price cannot confirm an open header.
        ("100,", "Quantity,Price,Market Value (JPY)", "40000,98.25,6288000", {}, "not 6,288,000"),
        ("100,units", "Quantity,Price,Market Value (JPY)", "40000,98.25,6288000", IN_DOLLARS, 40000),
        ("5,", "Nominal,Price,Market Value (EUR)", "1000,120,1400", {}, "not 1,400"),
        ("500,", "Nominal,Price,Market Value (EUR)", "40000,98.25,36000", IN_DOLLARS, 80),
        ("5,", "Nominal,Price,Market Value (GBP)", "1000,120 pence,1200", {}, 1000),
        ("5,", "Nominal,Price,Market Value (GBP)", "1000,120,#REF!", {}, "cannot be checked"),
        ("5,", "Nominal,Price,Market Value (GBP)", "1000,#N/A,1200", {}, "cannot be checked"),
        ("5,", "Nominal,Price,Ccy,Market Value (EUR)", "3500,112.30,SEK,34588.40", {}, OPEN),
        ("5,units", "Nominal,Price,Ccy,Market Value (EUR)", "3500,112.30,SEK,34588.40", {}, 3500),
        ("100,", "Nominal,Price,Market Value (EUR)", "1000,9500,110000", IN_PENCE, OPEN),
        ("0.01,", "Qty,Price,Ccy,Market Value (USD)", "250000,97.35,EUR,264538.04", {}, OPEN),
        ("0.01,face", "Qty,Price,Ccy,Market Value (USD)", "250000,97.35,EUR,264538.04", {}, 25_000_000),
        ("100,", "Qty,Price,Market Value (JPY)", "40000,98.25%,4205100", {}, "not 4,205,100"),
        # Nor can unlisted interest: this share is priced in pence, and valued in francs.
        ("5,", "Nominal,Price,Market Value,Ccy", "1000,120,1284,CHF", {}, "not 1,284"),
        # No missing term decides between a header and an instrument that contradict each other.
        ("0.01,face", "Shares,Price,Market Value (JPY)", "40000,98.25,6288000", {}, "not 6,288,000"),
        ("500,face", "Shares,Price,Market Value (JPY)", "40100,98.25,6288000", {}, "not 6,288,000"),
        # Another notation of the price does not excuse an extra 0 in the quantity.
        ("1000,", "Face Amount,Price,Market Value", "2500000,101.25,253125", {}, "not 253,125"),
        ("1000,face", "Quantity,Price,Market Value", "2500000,101.25,253125", {}, "not 253,125"),
        ("1000,face", "Quantity,Price,Market Value", "250000,1012.50,253125", {}, 250),
        ("1000,face", "Quantity,Price,Market Value", "2500000,101.25,253125", {"price_type": "unit"}, 2500),
        ("10,units", "Quantity,Price,Market Value", "12000,101.50,121800", {}, "not 121,800"),
        ("10,units", "Quantity,Price,Market Value", "12000,101.50%,121800", {}, 12000),
        # A default currency of prices does not overrule the row.
        (",", "Qty,Price (EUR),Market Value (EUR)", "600,41.20,12360", IN_DOLLARS, "not 12,360"),
        (",", "Qty,Price (EUR),Market Value (EUR)", "300,41.20,12360", IN_DOLLARS, 300),
        ("10,", "Shares,Price,Price Ccy,Market Value (GBP)", "4000,120,GBp,4800", {}, 4000),
        ("10,", "Qty,Price,Market Value", "4000,1.20,4800", {"price_type": "unit"}, 4000),
        ("100,", "Nominal,Price,Market Value (GBP)", "40000,98.25,39300", IN_PENCE, OPEN),
        ("0.01,", "Nominal,Price,Accrued,Market Value (GBP)", "40000,98.25,210,39300", IN_PENCE, OPEN),
        # Numbers that fit both notations.
        ("100,", "Qty,Price,Market Value (JPY)", "40000,98-08,6288000", {}, "cannot be checked"),
        ("0.01,", "Qty,Price,Market Value", "40000,98-08,39300", {}, "cannot be checked"),
        ("0.01,", "Qty,Price,Market Value (JPY)", "40000,98.25,6288000", {}, "not 6,288,000"),
        ("0.01,", "Qty,Market Value", "40000,39300", {}, OPEN),
        ("0.01,face", "Qty,Market Value", "40000,39300", {}, 4_000_000),
        ("0.01,", "Qty,Market Value", "300,12360", {}, 300),
        ("5,", "Nominal,Market Value (GBP)", "1000,1200", {}, OPEN),
        ("500,", "Quantity,Price,Market Value", "40000,0,0", {}, OPEN),
        ("500,", "Quantity,Price,Market Value", "40000,0.9825,39300", {}, OPEN),
        ("0.25,", "Quantity,Price,Market Value", "1000,120,1200", {}, OPEN),
        ("0.25,", "Quantity,Price (GBp),Market Value", "1000,120,1200", {}, 1000),
        ("5,", "Quantity,Price,Market Value", "1000,120,1200", {}, "in pence"),
        ("5,", "Nominal,Price,Market Value (GBP)", "1000,120,1200", {}, "in pence"),
        ("100,", "Quantity,Price,Market Value (ZAR)", "1000,9500,95000", {}, "in pence"),
        ("5,", "Quantity,Price,Market Value", "1000,120,1200", {"defaults": {"price_currency": "GBp"}}, 1000),
        ("5,", "Quantity,Price,Market Value (EUR)", "1000,120,1200", {}, 200),
        ("1,", "Quantity,Price,Market Value (GBP)", "1000,120,1200", {}, 1000),
        ("100,", "Quantity,Price,Market Value (GBP)", "1000,120,1200", {}, "in pence"),
        ("100,", "Nominal,Price (GBP)", "1000,120", {}, "in pence"),
        ("100,units", "Nominal,Price,Market Value", "1000,120,1200", {}, "in pence"),
        ("100,units", "Nominal,Price (GBp),Market Value", "1000,120,1200", {}, 1000),
        ("100,face", "Quantity,Price,Market Value (GBP)", "1000,120,1200", {}, 10),
        ("0.01,", "Nominal,Price,Accrued,Market Value (GBP)", "1000,120,7,1200", {}, 100_000),
        ("0.01,", "Nominal,Price,Market Value (GBP)", "0,120,0", {}, 0),
        ("5,units", "Quantity,Price,Market Value (GBP)", "1000,120,1200", {}, 1000),
        (",", "Shares,Price,Market Value (GBP)", "1000,120,1200", {}, 1000),
        # The instrument decides.
        ("500,face", "Quantity", "40000", {}, 80),
        ("5,units", "Nominal", "300", {}, 300),
        ("500,face", "Shares,Price,Market Value", "40000,98.25,39300", {}, 80),
        ("500,face", "Units", "80", {}, 'quoted in "face"'),
        ("5,units", "Quantity,Price,Market Value", "1000,120,1200", {}, "not 1,200"),
        (",face", "Quantity", "40000", {}, "needs one"),
        ("500,units", "Nominal,Market Value", "40000,39300", {}, 'quoted in "units"'),
        ("500,units", "Nominal,Price", "40000,98.25%", {}, 'quoted in "units"'),
        ("500,units", "Nominal,Market Value", "80,39300", {}, 80),
        # The header decides.
        ("500,", "Nominal,Price", "40000,98.25", {}, 80),
        ("5,", "Nominal,Price", "300,41.20", {}, OPEN),
        ("0.25,", "Nominal", "300", {}, OPEN),
        ("5,", "Face Amount,Market Value", "300,12360", {}, OPEN),
        ("500,", "Units,Price,Market Value", "40000,98.25,39300", {}, "not 39,300"),
        ("5,", "Quantity,Market Value", "300,12360", {}, 300),
        ("500,", "Quantity,Market Value (HKD)", "40000,306540", {}, OPEN),
        ("500,", "Quantity,Market Value", "1000,491250", {}, 1000),
        ("500,", "Quantity", "40000", {}, OPEN),
        ("500,", "Quantity", "40000", {"quantity_type": "face"}, 80),
        ("500,", "Quantity", "40001", {}, 40001),
        ("500,", "quantity", "40000", {}, 40000),
        ("500,", "quantity,market_value", "40000,39300", {"ignore": ["market_value"]}, OPEN),
        ("0.01,", "Quantity", "40000", {}, OPEN),
        ("5,", "Nominal", "300", {}, OPEN),
    ],
)
def test_a_holding_is_read_as_meant_or_refused(cluster, load, terms, headers, cells, settings, expected):
    isin, listing = instrument(terms)
    report = load(listing, f"party,instrument,{headers}\nbroker-1,{isin},{cells}", **settings)
    expect(report, held(cluster, isin), expected)


@pytest.mark.parametrize(
    ("terms", "headers", "cells", "expected"),
    [
        (",", "Qty,Price,Net Amount", "1000,41.20,0", 1000),
        ("500,", "Qty,Price,Gross Amount,Net Amount", "1000,98.25,982.50,0", 2),
        ("500,", "Qty,Price,Net Amount", "1000,98.25,0", OPEN),
        ("500,", "Qty,Price,Net Amount", "1000,0.9825,982.50", OPEN),
        ("500,face", "Qty,Net Amount", "1000,0", 2),
        ("500,face", "Qty,Net Amount", "1000,982.50", 2),
        ("500,units", "Nominal,Net Amount", "1000,982.50", 'quoted in "units"'),
        ("500,units", "Nominal,Price,Net Amount", "1000,98.25,982.50", 2),
        ("5,units", "Nominal,Net Amount", "1000,1200", 1000),
        ("5,", "Nominal,Net Amount", "1000,1200", OPEN),
        ("20,", "Nominal,Net Amount", "1000,2500", OPEN),
        ("20,", "Nominal,Net Amount", "1000,990", 50),
        ("5,", "Nominal,Price,Price Ccy,Net Amount", "1000,0.29,USD,2100", OPEN),
        ("0.01,", "Qty,Net Amount", "1000,982.50", OPEN),
        ("0.01,", "Qty,Price,Net Amount", "1000,,0", OPEN),
        ("500,", "Qty,Net Amount", "1000,0", OPEN),
        ("500,", "quantity,amount", "1000,0", 1000),
        ("0.01,", "Qty,Net Amount", "100,4120", 100),
        ("1000,", "Face Amount,Price,Net Amount", "20000,101.25,2025", "not 2,025"),
        ("10,units", "Qty,Price,Net Amount", "120,101.50,1218", "not 1,218"),
    ],
)
def test_a_trade_follows_the_same_rules(cluster, load, terms, headers, cells, expected):
    isin, listing = instrument(terms)
    load(listing, f"party,ISIN,Units\nbroker-1,{isin},5000", quantity_type="units").check()
    report = load(
        listing, f"Ref,Seller,Buyer,ISIN,{headers}\n{isin},broker-1,broker-2,{isin},{cells}", defaults=DEFAULTS
    )
    expect(report, held(cluster, isin, "broker-2"), expected)


@pytest.mark.parametrize(("cfi", "expected"), [("ESVUFR", 300), ("DBFTFR", 60)])
def test_the_cfi_code_says_what_a_nominal_is(cluster, load, cfi, expected):
    isin, listing = instrument("5,")
    load(listing).check()
    terms = {"nature": "native", "cfi": cfi, "ticker": cfi, "currency": "CNY", "governing_law": "China"}
    days = {"issue_size": "any", "issue_day": str(TODAY), "maturity_day": "2049-12-31"}
    cluster.ledger().do("accredit", by="CCDC", issuer="CCDC", until_ms="2049-12-31T00:00Z").check()
    cluster.ledger().do("describe", by="CCDC", asset=f"{isin}@CCDC", **terms, **days).check()
    cluster.ledger().do("set_status", by="CCDC", asset=f"{isin}@CCDC", status="active").check()
    expect(load(f"party,ISIN,Nominal,Price\nbroker-1,{isin},300,41.20"), held(cluster, isin), expected)


def test_a_face_amount_that_entered_as_units_does_not_reconcile(load):
    isin, listing = instrument("500,")
    plain = f"party,ISIN,Qty\nbroker-1,{isin},40000"
    load(listing, plain, quantity_type="units").check()
    assert load(plain).check().tables["holdings"].present == 1
    [problem] = load(f"party,ISIN,Qty,Price,Market Value\nbroker-1,{isin},40000,98.25,39300").problems
    assert "different quantity" in problem.cause


def test_a_misread_holding_that_its_row_cannot_correct_gives_a_warning(load):
    isin, listing = instrument("500,")
    load(listing, f"party,ISIN,Qty\nbroker-1,{isin},40000", quantity_type="units").check()
    report = load(f"party,ISIN,Qty,Price,Market Value\nbroker-1,{isin},40000,98.25,39510").check()
    [warning] = report.warnings
    assert "0.csv, row 2, column market_value: check this holding" in warning


def test_misread_holdings_beyond_the_listed_ones_are_counted(load, monkeypatch):
    monkeypatch.setattr("p2pledger.services.importing.holdings.MAX_LISTED", 1)
    isin, listing = instrument("500,")
    rows = [f"{party},{isin},40000" for party in ("broker-1", "broker-2", "CCDC")]
    load(listing, "\n".join(["party,ISIN,Qty", *rows]), quantity_type="units").check()
    priced = "\n".join(["party,ISIN,Qty,Price,Market Value", *(f"{row},98.25,39510" for row in rows)])
    listed, further = load(priced).check().warnings
    assert "row 2, column market_value: check this holding" in listed
    assert further == "further holdings that are already imported, but not confirmed by their rows: 2"


def test_a_converted_value_gives_a_warning(load):
    isin, listing = instrument(",")
    rows = f"broker-1,{isin},300,41.20,USD,11000\nbroker-2,{isin},300,41.20,CHF,12360"
    [warning] = load(listing, f"party,ISIN,Qty,Price,Ccy,Market Value (CHF)\n{rows}").check().warnings
    assert warning.startswith("holdings whose quantity is not checked")
    assert warning.endswith(": 1")


@pytest.mark.parametrize("header", ["WKN", "Ticker", "local_code"])
def test_a_lone_column_of_local_codes_names_the_security(cluster, load, header):
    isin = next(ISINS)
    listing = f"ISIN,Register,Name,{header}\n{isin},CCDC,Paper {isin},A0B1C2"
    trade = f"Ref,Seller,Buyer,{header},Qty,Amount\n{isin},broker-1,broker-2,A0B1C2,4,90"
    load(listing, f"Account,{header},Qty\nbroker-1,A0B1C2,9", trade, defaults=DEFAULTS).check()
    assert (held(cluster, isin), held(cluster, isin, "broker-2")) == (5, 4)
    by_default = load(trade, defaults=DEFAULTS | {"instrument": isin})
    assert repeated(by_default, isin)["trades"].present == 1
    [problem] = load(listing, f"Account,{header},SEDOL,Qty\nbroker-3,A0B1C2,X,9").problems
    assert "A mapping can name it" in problem.cause


def test_local_codes_come_from_the_instruments(cluster, load, tmp_path):
    first, second = next(ISINS), next(ISINS)
    listing = f"ISIN,Register,Name,证券代码,Ticker,WKN\n{first},CCDC,A,000017,osr,X1\n{second},CCDC,B,600017,CNY,X1"
    trade = "Ref,Seller,Buyer,Security,Qty,Amount\nL1,broker-1,broker-2,{},4,90"
    load(trade.format("OSR"), "party,Security,Qty\nbroker-1,000017,9", listing, defaults=DEFAULTS).check()
    assert (held(cluster, first), held(cluster, first, "broker-2")) == (5, 4)
    assert repeated(load(trade.format(first), defaults=DEFAULTS), "L1")["trades"].present == 1
    home = directory_of(cluster, tmp_path / "office", "broker-2")
    again = load(listing, trade.format("000017"), directory=home, defaults=DEFAULTS)
    tables = repeated(again, "L1")
    assert (tables["instruments"].present, tables["trades"].present, again.drafts) == (2, 1, {})
    for code, cause in ("X1", "several instruments"), ("CNY", "several instruments"), ("17", "no instrument"):
        [problem] = load(listing, trade.format(code), table="trades", defaults=DEFAULTS).problems
        assert cause in problem.cause


@pytest.mark.parametrize(
    ("terms", "headers", "cells", "expected"),
    [
        ("5,", "Qty,Price,Net Amount", "1000,120,1200", "in pence"),
        ("5,", "Qty,Price,Price Ccy,Net Amount", "1000,120,GBp,1200", 1000),
        ("100,", "Qty,Price,Net Amount", "1000,120,1200", "in pence"),
        ("100,", "Qty,Price,Net Amount", "1000,120%,1200", 10),
        ("0.01,", "Nominal,Price,Accrued,Net Amount", "10,120,0.07,12.07", 1000),
    ],
)
def test_a_trade_in_pounds_tells_pence_from_percent(cluster, load, terms, headers, cells, expected):
    isin, listing = instrument(terms)
    load(f"{listing}\nGBP,ICBC,Pound,,", f"party,ISIN,Units\nbroker-1,{isin},5000\nbroker-2,GBP,9000")
    trade = f"Ref,Seller,Buyer,ISIN,Ccy,{headers}\n{isin},broker-1,broker-2,{isin},GBP,{cells}"
    expect(load(trade, defaults=DEFAULTS), held(cluster, isin, "broker-2"), expected)


def test_a_british_isin_may_be_priced_in_pence_without_a_currency(cluster, load):
    isin = "GB0002634946"
    listing = f"ISIN,Register,Name,Face Value,Quoted In\n{isin},CCDC,Share,100,"
    holding = f"party,ISIN,Qty,Price,Market Value\nbroker-1,{isin},1000,120,1200"
    expect(load(listing, holding), held(cluster, isin), "in pence")
    expect(load(f"{listing}units", holding), held(cluster, isin), 1000)


@pytest.mark.parametrize(("isin", "currency"), [("GB0007980591", "GBP"), ("GB0009252882", "USD")])
def test_a_british_isin_implies_no_exchange_rate(cluster, load, isin, currency):
    listing = f"ISIN,Register,Name\n{isin},CCDC,Ordinary {isin}"
    holding = f"party,ISIN,Qty,Price,Market Value ({currency})\nbroker-1,{isin},{{}},41.20,12360"
    expect(load(listing, holding.format(600)), held(cluster, isin), "not 12,360")
    expect(load(listing, holding.format(300)), held(cluster, isin), 300)


def test_a_ticker_of_three_letters_is_no_currency(cluster, load):
    isin = next(ISINS)
    listing = f"ISIN,Register,Name,Face Value,Ticker\n{isin},CCDC,Bund,500,DBR\nNOK,ICBC,Krone,,"
    holding = "party,Security,Nominal (EUR)\nbroker-1,{},40000"
    trade = "Ref,Seller,Buyer,Security,Nominal (EUR),Amount\nD1,broker-1,broker-2,{},1000,990"
    for text in holding, trade:
        [problem] = load(listing, text.format("NOK"), defaults=DEFAULTS).problems
        assert problem.cause == "it is shown in EUR, but the currency is NOK"
    load(listing, holding.format("DBR"), trade.format("DBR"), defaults=DEFAULTS).check()
    assert (held(cluster, isin), held(cluster, isin, "broker-2")) == (78, 2)


def test_a_balance_in_pence_is_not_issued_as_pounds(tmp_path):
    found = read(tmp_path, "Account,Asset,Balance,Ccy\nAnn,GBP,5000,GBX\nBo,GBp,5000,GBX\nCy,GBP,50,GBP")
    assert [each[:2] for each in problems(found)] == [(2, "currency")]
    assert [cells["quantity"] for _, cells in found[:2]] == ["50", "50"]


@pytest.mark.parametrize(
    "identity", [{}, {"own_side": True}, {"references": "content"}, {"references": "content", "whole_days": True}]
)
@pytest.mark.parametrize(
    ("terms", "headers", "cells", "earlier"),
    [
        ("5,units", "Nominal,Net Amount", "1000,1200", {"quantity_type": "face"}),
        (",", "Qty,Principal,Accrued", "10,990,7", {"columns": {"Principal": "net_amount"}}),
    ],
)
def test_a_row_that_is_now_read_differently_is_not_booked_again(
    cluster, load, identity, terms, headers, cells, earlier
):
    """The ``earlier`` settings give the reading of 0.5.0."""
    isin, listing = instrument(terms)
    load(listing, f"party,ISIN,Units\nbroker-1,{isin},5000").check()
    trade = f"Ref,Firm,B/S,Counterparty,ISIN,{headers}\n{isin},broker-1,Sell,broker-2,{isin},{cells}"
    settings = {"defaults": DEFAULTS, **identity, **({"source": isin} if "references" in identity else {})}
    assert load(listing, trade, **settings, **earlier).check().tables["trades"].new == 1
    before = held(cluster, isin)
    assert (load(listing, trade, **settings).is_valid, held(cluster, isin)) == (False, before)
    assert repeated(load(listing, trade, **settings, **earlier), isin)["trades"].present == 1


def test_lots_are_not_issued_as_units(cluster, load):
    isin, listing = instrument(",")
    holding = f"party,ISIN,Lots\nbroker-1,{isin},3"
    mapping = {"columns": {"Lots": "quantity"}, "defaults": {"lot_size": "100"}}
    report = load(listing, holding, **mapping)
    assert held(cluster, isin) == 0
    assert "[scale]" in report.problems[0].cause
    expect(load(listing, holding, columns=mapping["columns"], scale={"quantity": 100}), held(cluster, isin), 300)


def test_a_scale_for_holdings_does_not_multiply_traded_lots_twice(cluster, load):
    isin, listing = instrument(",")
    holding = f"party,ISIN,Lots\nbroker-1,{isin},300"
    trade = f"Ref,Seller,Buyer,ISIN,Lots,Amount\n{isin},broker-1,broker-2,{isin},2,90"
    mapping = {"columns": {"Lots": "quantity"}, "scale": {"quantity": 100}}
    report = load(listing, holding, trade, **mapping, defaults=DEFAULTS | {"lot_size": "100"})
    assert (report.is_valid, held(cluster, isin, "broker-2")) == (False, 0)
    expect(load(listing, holding, trade, **mapping, defaults=DEFAULTS), held(cluster, isin, "broker-2"), 200)


def test_the_lot_size_of_a_mapping_for_holdings_is_not_ignored(cluster, load):
    isin, listing = instrument(",")
    report = load(listing, f"party,ISIN,Qty\nbroker-1,{isin},3", table="holdings", defaults={"lot_size": "100"})
    assert held(cluster, isin) == 0
    assert "[scale]" in report.problems[0].cause
