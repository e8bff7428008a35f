"""A draft asks about a column which shows that a row may be no plain trade or position."""

import pytest

from p2pledger.services.importing import Format, Problem, read_rows
from tests.services.importing.drafts import GIVEN, draft, terms
from tests.services.importing.files import questions

TRADES = "Buy,SLW,10,50.00,500.00", "Buy,SLW,12,50.00,600.00", "Sell,QNC,3,21.00,63.00"
POSITIONS = "SLW,10,50.00,500.00", "SLW,5,50.00,250.00", "SLW,15,50.00,750.00", "QNC,4,20.00,80.00"


def draft_trades(folder, header, cells, rows=TRADES):
    lines = (f"2026-03-16,USD,{row},{cell}" for row, cell in zip(rows, cells.split("|"), strict=True))
    return draft(folder, "\n".join([f"Trade Date,Ccy,Action,Symbol,Quantity,Price,Value,{header}", *lines]))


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
        ("Outcome", "Filled|Expired|Filled"),
        ("Progress", "Executed|Open|Executed"),
        ("Update", "New|Chg|Fil"),
        ("Level", "Order|Execution|Execution"),
        ("Description", "SALLOW|SALLOW CXL PREV TRADE|QUINCE"),
        ("Narrative", "Bought|Trade reversal of 9 March|Sold"),
        ("Product", "Stock|CFD|Stock"),
        ("Right", "|Call|"),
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
        ("Time in force", "Day|Open|Day"),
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
    assert asked(draft_trades(tmp_path, "Debit,Credit", cells)[0]) == ["Debit", "Credit"]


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
