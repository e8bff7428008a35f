"""A skipped cancellation must not leave its trade to be booked."""

import pytest

from p2pledger.services.importing import reversals
from tests.services.importing.drafts import GIVEN, draft, terms
from tests.services.importing.files import problems, questions, read

HEADER = "Trade Date,Ccy,Type,Symbol,Quantity,Amount"
ORIGINAL, REBOOKED = "Buy,SLW,2.5,500.25", "Buy,SLW,2.5,500.26"


def statement(*rows):
    return "\n".join([HEADER, *(f"2026-03-16,USD,{row}" for row in rows)])


def read_skipping(folder, entry, *rows, **format):
    values = {"side": {entry: "skip"}}
    return read(folder, statement(*rows), references="content", defaults=GIVEN, values=values, **format)


@pytest.mark.parametrize(
    "entry", ["Storno", "Cancel Buy", "Reversal", "Cancel Dividend Reinvestment", "Cancel Buy after Reverse Split"]
)
@pytest.mark.parametrize("is_first", [False, True])
def test_a_skipped_reversal_is_refused_beside_its_trade(tmp_path, entry, is_first):
    rows = [ORIGINAL, f"{entry},SLW,-2.5,-500.25"][:: -1 if is_first else 1]
    [(row, _, cause)] = problems(read_skipping(tmp_path, entry, *rows, REBOOKED))
    assert row == 3 - is_first
    assert f"may cancel row {2 + is_first}" in cause


@pytest.mark.parametrize(
    ("entry", "cells", "skip"),
    [
        ("Storno", "QNC,-2.5,-500.25", {}),
        ("Storno", "SLW,,-1.50", {}),
        ("Reverse Split", "SLW,-2.5,", {}),
        ("Dividend Reversal", "SLW,2.5,-1.50", {}),
        ("Transfer", "SLW,-2.5,0", {}),
        ("Storno", "SLW,-2.5,-500.25", {"Type": ["Storno"]}),
    ],
)
def test_other_skipped_entries_leave_the_trades_alone(tmp_path, entry, cells, skip):
    rows = read_skipping(tmp_path, entry, ORIGINAL, f"{entry},{cells}", skip=skip)
    assert terms(rows) == ["2026-03-16 Ann SLW 2.5 500.25 USD"]


@pytest.mark.parametrize(("bought", "reversed"), [("2.5", "-2.50"), ("1000", '"(1,000.00)"')])
def test_quantities_are_compared_as_numbers(tmp_path, bought, reversed):
    rows = f"Buy,SLW,{bought},500.25", f"Storno,SLW,{reversed},-500.25"
    [(row, _, cause)] = problems(read_skipping(tmp_path, "Storno", *rows))
    assert (row, "may cancel row 2" in cause) == (3, True)


def test_a_reversed_dividend_is_refused_beside_a_reinvested_one(tmp_path):
    file = statement("Reinvest Dividend,SLW,2.5,500.25", "Dividend Reversal,SLW,-2.5,-500.25")
    values = {"side": {"Reinvest Dividend": "buy", "Dividend Reversal": "skip"}}
    [(row, _, cause)] = problems(read(tmp_path, file, references="content", defaults=GIVEN, values=values))
    assert (row, "may cancel row 2" in cause) == (3, True)


def test_a_draft_says_that_skipping_undoes_nothing(tmp_path):
    text, _ = draft(tmp_path, statement(ORIGINAL, "Storno,SLW,-2.5,-500.25"))
    assert questions(text) == ['"Storno" = "?"']
    assert "does not undo its trade" in text


def test_a_reversal_beyond_the_limit_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(reversals, "_MAX_REVERSALS", 1)
    rows = "Storno,QNC,-1,-5", "Storno,SLW,-2.5,-500.25", ORIGINAL
    [(row, _, cause)] = problems(read_skipping(tmp_path, "Storno", *rows))
    assert (row, cause.startswith("too many cancellations")) == (3, True)


def test_repeated_terms_need_no_room(tmp_path, monkeypatch):
    monkeypatch.setattr(reversals, "_MAX_REVERSALS", 1)
    rows = read_skipping(tmp_path, "Storno", "Storno,QNC,,-5", "Storno,QNC,,-7", ORIGINAL)
    assert terms(rows) == ["2026-03-16 Ann SLW 2.5 500.25 USD"]


def read_reinvesting(folder, entry, *rows):
    values = {"side": {entry: "buy", "Dividend Reversal": "skip"}}
    return read(folder, statement(*rows), references="content", defaults=GIVEN, values=values)


@pytest.mark.parametrize("entry", ["DRIP", "Div Reinv", "Réinvestissement"])
def test_a_reversed_dividend_is_refused_beside_any_reinvestment(tmp_path, entry):
    rows = read_reinvesting(tmp_path, entry, f"{entry},SLW,2.5,500.25", "Dividend Reversal,SLW,-2.5,-500.25")
    assert [row for row, _, _ in problems(rows)] == [3]


def test_a_reversed_cash_dividend_leaves_an_ordinary_purchase_alone(tmp_path):
    rows = "Buy,SLW,100,5000.25", "Reinvest Shares,QNC,1.5,50.25", "Dividend Reversal,SLW,100,-12.50"
    assert problems(read_reinvesting(tmp_path, "Reinvest Shares", *rows)) == []


@pytest.mark.parametrize(("bought", "reversed"), [("1000", '"-1,000"'), ("100", "-100.000")])
def test_quantities_are_compared_in_a_table_of_whole_numbers(tmp_path, bought, reversed):
    rows = read_skipping(tmp_path, "Storno", f"Buy,SLW,{bought},500", f"Storno,SLW,{reversed},-500")
    assert [row for row, _, _ in problems(rows)] == [3]


def test_a_reversed_dividend_hides_no_cancellation_in_another_spelling(tmp_path):
    rows = "Buy,SLW,100,5000.25", "Storno,SLW,-100,-5000.25", "Dividend Reversal,SLW,100.00,-12.50"
    values = {"side": {"Storno": "skip", "Dividend Reversal": "skip"}}
    found = problems(read(tmp_path, statement(*rows), references="content", defaults=GIVEN, values=values))
    assert [row for row, _, _ in found] == [3]


@pytest.mark.parametrize("entry", ["Buy DRIP", "Buy - Div Reinv", "Achat réinvestissement"])
def test_a_reinvestment_that_also_says_buy(tmp_path, entry):
    rows = f"{entry},SLW,2.5,500.25", "Dividend Reversal,SLW,-2.5,-500.25"
    values = {"side": {entry: "buy", "Dividend Reversal": "skip"}}
    found = problems(read(tmp_path, statement(*rows), references="content", defaults=GIVEN, values=values))
    assert [row for row, _, _ in found] == [3]
