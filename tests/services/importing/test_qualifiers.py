"""A draft asks about a column which shows that a row may be no plain trade or position."""

import re
from decimal import Decimal

import pytest

from p2pledger.services.importing import Format, Problem, read_rows
from tests.services.importing.drafts import GIVEN, draft, terms
from tests.services.importing.files import questions

pytestmark = pytest.mark.slow

TRADES = "Buy,SLW,10,50.00,500.00", "Buy,SLW,12,50.00,600.00", "Sell,QNC,3,21.00,63.00"
POSITIONS = "SLW,10,50.00,500.00", "SLW,5,50.00,250.00", "SLW,15,50.00,750.00", "QNC,4,20.00,80.00"


def draft_trades(folder, header, cells, rows=TRADES, amount="Value"):
    lines = (f"2026-03-16,USD,{row},{cell}" for row, cell in zip(rows, cells.split("|"), strict=True))
    return draft(folder, "\n".join([f"Trade Date,Ccy,Action,Symbol,Quantity,Price,{amount},{header}", *lines]))


def draft_positions(folder, header, cells):
    lines = (f"{row},{cell}" for row, cell in zip(POSITIONS, cells.split("|"), strict=True))
    return draft(folder, "\n".join([f"Symbol,Quantity,Price,Value,{header}", *lines]), defaults={"party": "Ann"})


def asked(text):
    return [line.split('"')[1] for line in questions(text) if line.startswith('"')]


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("Correction", "N|Y|N"),
        ("Rev", "|R|"),
        ("Deleted", "false|true|false"),
        ("Short Sell", "No|No|Yes"),
        ("Event", "Fill|Bust|Fill"),
        ("Handling", "Filled|Expired|Filled"),
        ("Progress", "Executed|Open|Executed"),
        ("Update", "New|Chg|Fil"),
        ("Level", "Order|Execution|Execution"),
        ("Description", "SALLOW|SALLOW CXL PREV TRADE|QUINCE"),
        ("Narrative", "Bought|Trade reversal of 9 March|Sold"),
        ("Product", "Stock|CFD|Stock"),
        ("Right", "|Call|"),
        ("Right", "|OPT|"),
        ("Resultado", "Ejecutada|Caducada|Ejecutada"),
        ("Time in force", "Day|Day|Day"),
        ("D/C", "D|C|C"),
        ("Soll/Haben", "Soll|Haben|Haben"),
    ],
)
def test_a_column_that_may_qualify_a_trade_is_a_question(tmp_path, header, cells):
    assert asked(draft_trades(tmp_path, header, cells)[0]) == [header]


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("Correction", "N|N|N"),
        ("Time in force,Trade ID", "Day,1|Open,2|Day,3"),
        ("Handling,Fee", "Ejecutada,0|Ejecutada,0|Ejecutada,0"),
        ("Routing,Trade ID", "Smart,1|Direct,2|Smart,3"),
        ("Sector", "Rail|Rail|Food"),
        ("Description", "SALLOW SHORT TERM FUND|SALLOW 500 COVERED CALL ETF|QUINCE"),
        ("Dr/Cr", "DR|DR|CR"),
        ("Debit,Credit", "500.00,|600.00,|,63.00"),
    ],
)
def test_a_column_that_agrees_with_the_trades_is_left_out(tmp_path, header, cells):
    text, rows = draft_trades(tmp_path, header, cells)
    assert questions(text) == []
    assert terms(rows) == [f"2026-03-16 {x} USD" for x in ("Ann SLW 10 500", "Ann SLW 12 600", "Bo QNC 3 63")]


@pytest.mark.parametrize("cells", ["501.00,|601.00,|,62.00", "500.00,|,600.00|,63.00"], ids=["fee", "reversal"])
def test_debits_and_credits_that_contradict_the_amounts_are_questions(tmp_path, cells):
    assert asked(draft_trades(tmp_path, "Debit,Credit", cells, amount="Net Amount")[0]) == ["Debit", "Credit"]


def test_an_orders_events_are_a_question_in_any_language(tmp_path):
    rows = "Buy,SLW,10,50.00,-500.00", "Buy,SLW,10,51.00,-510.00", "Buy,QNC,3,21.00,-63.00"
    assert asked(draft_trades(tmp_path, "Order No,Evento", "7,Alta|7,Cambio|8,Alta", rows)[0]) == ["Evento"]


@pytest.mark.parametrize(("cells", "is_asked"), [("Titres|Espèces|Titres", True), ("Rail|Rail|Food", False)])
def test_twin_rows_are_a_question_if_a_word_tells_them_apart(tmp_path, cells, is_asked):
    rows = "Buy,SLW,10,50.00,-500.00", "Buy,SLW,10,50.00,-500.00", "Buy,QNC,3,21.00,-63.00"
    assert asked(draft_trades(tmp_path, "Volet", cells, rows)[0]) == ["Volet"] * is_asked


def test_a_payment_without_a_price_among_priced_trades_is_a_question(tmp_path):
    assert asked(draft_trades(tmp_path, "Desk", "A|A", (TRADES[0], "Buy,SLW,10,,2.50"))[0]) == ["Price"]


def test_a_dividend_is_no_sale_in_a_table_without_sides(tmp_path):
    rows = "2026-03-16,SLW,10,50.00,-500.00,USD,", "2026-03-17,SLW,-10,0.25,2.50,USD,Dividend"
    assert asked(draft(tmp_path, "\n".join(["Date,Symbol,Quantity,Price,Amount,Ccy,Memo", *rows]))[0]) == ["Memo"]


def test_a_closed_position_is_not_one_trade(tmp_path):
    file = "Symbol,Qty,Open Date,Open Price,Close Date,Close Price,Side,Ccy\nSLW,10,2026-03-16,5,2026-03-18,6,Buy,USD"
    assert "Open Date" in asked(draft(tmp_path, file)[0])


@pytest.mark.parametrize(
    ("paid", "received", "tolerance"),
    [("504.95", "58.05", '"4.95"'), ("502.00", "62.80", '"0.5%"'), ("495.00", "62.37", ""), ("540.00", "60.00", "")],
    ids=["flat fee", "commission", "rate", "large"],
)
def test_a_tolerance_is_proposed_only_for_differences_that_look_like_costs(tmp_path, paid, received, tolerance):
    rows = f"Buy,SLW,10,50.00,{paid}", f"Sell,QNC,3,21.00,{received}"
    text, read = draft_trades(tmp_path, "Desk", "A|A", rows, amount="Net Amount")
    assert re.findall(r"\ntolerance = (\S+)", text) == [tolerance] * bool(tolerance)
    if tolerance:
        assert [Decimal(cells["amount"]) for _, cells in read] == [Decimal(paid), Decimal(received)]


def test_further_units_beside_an_unconfirmed_quantity_are_a_question(tmp_path):
    file = "Symbol,Qty,T1 Qty,Sector\nSLW,10,5,Rail\nQNC,4,0,Food"
    assert asked(draft(tmp_path, file, defaults={"party": "Ann"})[0]) == ["T1 Qty"]


@pytest.mark.parametrize("entry", ["Buy commission", "Purchase tax"])
def test_a_charge_that_repeats_its_trades_quantity_is_no_purchase(tmp_path, entry):
    text, _ = draft_trades(tmp_path, "Desk", "A|A", (TRADES[0], f"{entry},SLW,10,0.05,0.50"))
    assert asked(text) == [entry]


def test_units_at_a_price_are_not_skipped_for_lack_of_a_ticker(tmp_path):
    text, _ = draft_trades(tmp_path, "Desk", "A|A|A", (TRADES[0], "Subscription,,20,5.00,100.00", "Deposit,,9,1,9"))
    assert asked(text) == ["Subscription"]


def test_a_priced_trade_for_nothing_is_a_question(tmp_path):
    text, _ = draft_trades(tmp_path, "Desk", "A|" * 6 + "A", (*TRADES, *TRADES, "Buy,SLW,7,50.00,0.00"))
    assert asked(text) == ["Value"]


def test_a_market_segment_is_a_question(tmp_path):
    text, _ = draft_trades(tmp_path, "Mercado", "Mercado à Vista|Mercado a Termo|Mercado à Vista")
    assert asked(text) == ["Mercado"]


def test_an_empty_column_of_settlement_dates_does_not_make_orders_trades(tmp_path):
    (path := tmp_path / "t.csv").write_text(
        "Order ID,Trade Date,Settlement Date,Side,Symbol,Qty,Amount,Ccy,Status\n1,2026-03-16,,Buy,SLW,10,500,USD,Active"
    )
    [problem] = read_rows(path, Format(defaults=GIVEN))
    assert isinstance(problem, Problem)
    assert "may mean an unfilled order" in problem.cause


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("Type", "Cash|Margin|Cash|Short"),
        ("Short Indicator", "N|N|N|Y"),
        ("Dr/Cr", "CR|CR|CR|DR"),
        ("Sub-balance", "Settled|Settled|Settled|Pending receipt"),
        ("Lot", "1|2|All|1"),
        ("Lot", "1|2|Wszystkie|1"),
        ("Description", "SALLOW|SALLOW|Total SALLOW|QUINCE"),
        ("Description", "SALLOW|CALL SLW 55 EXP 03-19|SALLOW|QUINCE"),
        ("Acquired", "2025-01-03|2025-06-03||"),
        ("As of", "2026-01-30|2026-02-27|2026-03-31|2026-03-31"),
    ],
)
def test_a_column_that_may_qualify_a_position_is_a_question(tmp_path, header, cells):
    assert asked(draft_positions(tmp_path, header, cells)[0]) == [header]


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("Term", "Long|Short|Short|Short"),
        ("Acquired", "2025-01-03|2025-06-03|2025-07-01|2025-07-01"),
        ("Description", "TOTAL MARKET FUND|TOTAL MARKET FUND|TOTAL MARKET FUND|QUINCE"),
    ],
)
def test_lots_need_no_question(tmp_path, header, cells):
    text, rows = draft_positions(tmp_path, header, cells)
    assert (questions(text), [row[1]["quantity"] for row in rows]) == ([], ["10", "5", "15", "4"])


def test_a_remark_is_a_question_although_all_headers_are_known(tmp_path):
    file = "Symbol,Description,Quantity\nSLW,SALLOW,10\nSLW,CALL SLW 55 EXP 03-19,2"
    text, rows = draft(tmp_path, file, defaults={"party": "Ann"})
    assert asked(text) == [row.column for row in rows if isinstance(row, Problem)] == ["Description"]


def test_a_whole_factor_is_a_contract_size_and_no_exchange_rate(tmp_path):
    file = "Symbol,Quantity,Price,Value,Currency\nSLW,10,50.00,25000.00,USD\nQNC,5,20.00,5000.00,USD"
    assert '"Value" = "market_value"' in draft(tmp_path, file, defaults={"party": "Ann"})[0]


@pytest.mark.parametrize("header", ["Situación", "État", "Stan", "Статус", "ステータス", "Outcome", "Result"])
@pytest.mark.parametrize("cells", ["Caducada", "Filled|Partial"])
def test_an_unknown_status_is_a_question_in_the_smallest_table(tmp_path, header, cells):
    text, _ = draft_trades(tmp_path, header, cells, TRADES[: len(cells.split("|"))])
    assert asked(text) in ([header], ["Partial"])


@pytest.mark.parametrize(
    ("cells", "question"), [("Open|Open", "Status"), ("Executed|Pending", "Status"), ("Filled|Pending", "Pending")]
)
def test_an_open_status_without_settlement_dates_is_a_question(tmp_path, cells, question):
    assert asked(draft_trades(tmp_path, "Status", cells, TRADES[:2], amount="Amount")[0]) == [question]


def test_an_open_status_beside_a_settlement_date_is_a_live_trade(tmp_path):
    cells = "Executed,2026-03-18|Pending,2026-03-18"
    text, rows = draft_trades(tmp_path, "Status,Settlement Date", cells, TRADES[:2], amount="Amount")
    assert (questions(text), len(terms(rows))) == ([], 2)


def test_a_column_mercado_of_known_exchanges_is_no_question(tmp_path):
    assert asked(draft_trades(tmp_path, "Mercado", "NYSE|NASDAQ|NYSE")[0]) == []
