"""A file without settlement dates gets its market's standard cycle, but only on evidence that agrees."""

import re

import pytest

from p2pledger.services.importing import Format, import_market_sync
from p2pledger.services.importing.cycles import Security, find_standard_cycle
from p2pledger.services.importing.drafting import try_draft
from p2pledger.services.importing.staging import BadCell
from tests.services.importing.drafts import draft
from tests.services.importing.files import problems, questions, read
from tests.services.importing.imports import started

AMERICAN = Security("US9900000012", "Sallow Rail", "ESVUFR", currency="USD")
GERMAN = Security("DE9900000019", "Quince Foods", "ESVUFR", currency="EUR")
IRISH_ETF = Security("IE9900000014", "Medlar World UCITS ETF", "CIOGES", currency="USD")
BOND = Security("US9900000020", "Osier 2031", "DBFTFB", currency="USD")
FIRMS = {"party": "broker-1", "counterparty": "broker-2"}


@pytest.mark.parametrize(
    ("security", "priced_in", "paid_in", "place", "day", "cycle"),
    [
        (AMERICAN, "USD", "USD", "", "2024-05-24", "T+2 in North America"),
        (AMERICAN, "USD", "USD", "", "2024-05-28", "T+1 in North America"),
        (AMERICAN, "USD", "EUR", "", "2026-03-16", "T+1 in North America"),
        (AMERICAN, "", "USD", "", "2026-03-16", "T+1 in North America"),
        (AMERICAN, "EUR", "EUR", "Xetra", "2026-03-16", "T+2 in Europe"),
        (GERMAN, "EUR", "EUR", "", "2027-10-08", "T+2 in Europe"),
        (GERMAN._replace(mic="XNYS"), "USD", "USD", "", "2026-03-16", "T+1 in North America"),
        (AMERICAN._replace(mic="XNGS"), "USD", "USD", "US", "2026-03-16", "T+1 in North America"),
        (IRISH_ETF, "GBP", "GBP", "", "2026-03-16", "T+2 in Europe"),
        (Security("IN9900000013", "Teak Mills", "ESVUFR"), "INR", "INR", "", "2023-01-27", "T+1 in India"),
        (Security("JP9900000010", "Kiri Index", "CEOGEU"), "JPY", "JPY", "", "2019-07-16", "T+2 in Japan"),
    ],
)
def test_the_market_and_the_trade_date_give_the_cycle(security, priced_in, paid_in, place, day, cycle):
    assert str(find_standard_cycle(security, priced_in, paid_in, [place], day)) == cycle


@pytest.mark.parametrize(
    ("security", "priced_in", "place", "day", "why"),
    [
        (BOND, "USD", "", "2026-03-16", "does not show that US9900000020 is a share"),
        (AMERICAN._replace(cfi=""), "USD", "", "2026-03-16", "does not show that"),
        (IRISH_ETF._replace(name="Medlar World Fund"), "EUR", "", "2026-03-16", "does not show that"),
        (IRISH_ETF._replace(cfi="CFOGES"), "EUR", "", "2026-03-16", "does not show that"),
        (AMERICAN, "EUR", "", "2026-03-16", "US9900000012 and a price in EUR do not show one market"),
        (IRISH_ETF, "USD", "", "2026-03-16", "do not show one market"),
        (IRISH_ETF, "", "", "2026-03-16", "described in USD, and no price is stated in EUR"),
        (AMERICAN._replace(mic="XLON"), "USD", "", "2026-03-16", "XLON and a price in USD"),
        (AMERICAN, "USD", "LSE", "2026-03-16", "LSE and a price in USD do not show one market"),
        (AMERICAN._replace(mic="XNYS"), "USD", "Elsewhere", "2026-03-16", "none is known for the exchange 'ELSEWHERE'"),
        (AMERICAN._replace(mic="XLUX"), "USD", "", "2026-03-16", "none is known for the exchange 'XLUX'"),
        (IRISH_ETF._replace(mic="XLON"), "USD", "US", "2026-03-16", "XLON and a price in USD do not show one market"),
        (IRISH_ETF, "USD", "US", "2026-03-16", "IE9900000014 and a price in USD do not show one market"),
        (AMERICAN, "USD", "GB", "2026-03-16", "GB and a price in USD do not show one market"),
        (AMERICAN, "USD", "otc", "2026-03-16", "off the exchange"),
        (AMERICAN, "KRW", "", "2026-03-16", "none is known for prices in KRW"),
        (AMERICAN, "USD", "", "2017-09-01", "known only from 2017-09-05"),
        (GERMAN, "EUR", "", "2027-10-11", "due to change on 2027-10-11"),
    ],
)
def test_other_evidence_is_refused_by_name(security, priced_in, place, day, why):
    with pytest.raises(BadCell) as refused:
        find_standard_cycle(security, priced_in, "EUR", [place], day)
    assert why in refused.value.cause


def test_a_column_of_cycles_gives_the_settlement_dates(tmp_path):
    file = "Trade Date,Side,Symbol,Qty,Amount,Ccy,Term\n2026-03-16,Buy,SLW,10,500,USD,T+3"
    text, [(_, row)] = draft(tmp_path, file, defaults=FIRMS)
    assert (questions(text), row["settlement_date"]) == ([], "T+3")


def test_a_pending_row_gets_no_standard_cycle(tmp_path):
    rows = (f"2026-03-16,Buy,SLW,10,500,USD,{status}" for status in ("Executed", "Pending"))
    file = "\n".join(["Trade Date,Side,ISIN,Qty,Amount,Ccy,Status", *rows])
    found = read(tmp_path, file, references="content", defaults={**FIRMS, "settlement_date": "standard"})
    assert [(row, "unfilled order" in cause) for row, _, cause in problems(found)] == [(3, True)]


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cycles")
    rows = [f"{x.isin},CSDC,{x.name},{x.currency},{x.cfi},{x.name[:3].upper()}" for x in (AMERICAN, GERMAN, BOND)]
    with started(folder) as cluster:
        lines = ["instrument,register,name,currency,cfi,ticker", "USD,ICBC,Dollar,,,", "EUR,ICBC,Euro,,,", *rows]
        (path := folder / "instruments.csv").write_text("\n".join(lines))
        import_market_sync(path, cluster.directory).check()
        yield cluster.directory


def draft_on_ledger(folder, directory, *rows, header="Trade Date,Side,ISIN,Qty,Price,Amount,Ccy"):
    (path := folder / "t.csv").write_text("\n".join([header, *rows]))
    return try_draft(lambda x: import_market_sync(path, directory, dry_run=True, format=x), Format(defaults=FIRMS))[0]


@pytest.mark.slow
def test_a_draft_proposes_the_cycles_and_a_later_bond_is_refused(tmp_path, directory):
    days = ("2024-05-17", AMERICAN), ("2024-06-07", AMERICAN), ("2024-06-07", GERMAN)
    text = draft_on_ledger(tmp_path, directory, *(f"{day},Buy,{x.isin},10,5.00,50.00,{x.currency}" for day, x in days))
    assert re.findall(r"settling (\S+)", text) == ["2024-05-21", "2024-06-10", "2024-06-11"]
    assert re.search(r'\n"settlement_date" = "standard"  # proposed: .*T\+1 in North America, T\+2 in Europe', text)

    (mapping := tmp_path / "m.toml").write_text(text)
    later = f"Trade Date,Side,ISIN,Qty,Price,Amount,Ccy\n2024-06-07,Buy,{BOND.isin},10,5.00,50.00,USD"
    (path := tmp_path / "later.csv").write_text(later)
    [problem] = import_market_sync(path, directory, format=Format.load(mapping)).problems
    assert (problem.row, problem.column) == (2, "settlement_date")
    assert problem.cause.startswith("no standard cycle applies")


@pytest.mark.slow
@pytest.mark.parametrize(("date", "security"), [("Trade Date", BOND), ("Booking Date", AMERICAN)])
def test_a_draft_asks_if_one_row_lacks_the_evidence(tmp_path, directory, date, security):
    rows = (f"2024-06-07,Buy,{each.isin},10,5.00,50.00,USD" for each in (AMERICAN, security))
    text = draft_on_ledger(tmp_path, directory, *rows, header=f"{date},Side,ISIN,Qty,Price,Amount,Ccy")
    assert '# "settlement_date" = "T+2"' in questions(text)
    assert "standard" not in text


@pytest.mark.slow
@pytest.mark.parametrize(("venue", "is_proposed"), [("NYSE", True), ("XETRA", False), ("Elsewhere", False)])
def test_a_tickers_currency_counts_only_on_an_exchange_that_has_it(tmp_path, directory, venue, is_proposed):
    row = f"2024-06-07,Buy,SAL,10,5.00,50.00,{venue}"
    text = draft_on_ledger(tmp_path, directory, row, header="Trade Date,Side,Symbol,Qty,Price,Amount,Exchange")
    assert ('\n"currency" = "USD"' in text) == is_proposed


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "cells", "is_proposed"),
    [
        ("Exchange", "NYSE", True),
        ("Exchange", "", True),
        ("Market", "US", True),
        ("Exchange", "LSE", False),
        ("Börse", "Elsewhere", False),
        ("Market Code", "XLON", False),
        ("Venue,Exchange", "ARCX,NYSE", True),
        ("Venue,Listing Exchange", "London,NYSE", False),
        ("Venue,Exchange", "NYSE,LSE", False),
    ],
)
def test_a_stated_exchange_must_belong_to_the_cycles_market(tmp_path, directory, header, cells, is_proposed):
    row = f"2024-06-07,Buy,{AMERICAN.isin},10,5.00,50.00,USD,{cells}"
    text = draft_on_ledger(tmp_path, directory, row, header=f"Trade Date,Side,ISIN,Qty,Price,Amount,Ccy,{header}")
    assert ('"settlement_date" = "standard"' in text) == is_proposed
    assert ('# "settlement_date" = "T+2"' in questions(text)) != is_proposed


@pytest.mark.slow
def test_a_draft_rounds_the_payments_of_fractions(tmp_path, directory):
    text = draft_on_ledger(tmp_path, directory, f"2024-06-07,Buy,{AMERICAN.isin},3,5.1255,15.3765,USD")
    assert "\nround_amounts = true  # proposed: some payments have more decimals" in text


LISTINGS = "MX XMEX MXN,CZ XPRA CZK,HU XBUD HUF,RO XBSE RON,IS XICE ISK,IE XMSM EUR,GR XATH EUR,DE XSTU EUR,DE XETA EUR"


@pytest.mark.parametrize("listing", [*LISTINGS.split(","), "IE ETFP EUR", "GB AIMX GBP"])
def test_a_home_listing_keeps_its_cycle(listing):
    country, mic, currency = listing.split()
    share = Security(f"{country}9900000012", "Sallow Rail", "ESVUFR", mic, currency)
    assert find_standard_cycle(share, currency, currency, [], "2026-03-16").business_days == (
        1 if country == "MX" else 2
    )
