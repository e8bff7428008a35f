"""The order of day and month in a table's dates."""

import pytest

from p2pledger.services.importing.cells import Spelling
from p2pledger.services.importing.columns import Column
from p2pledger.services.importing.mapping import Format

AMBIGUOUS, MONTH_FIRST = "03/04/2026", "03/25/2026"


def make_date_reader(given):
    spelling = Spelling(given, has_dotted_days=True)
    for cell in (AMBIGUOUS, MONTH_FIRST):
        spelling.observe_date(cell)
    spelling.decide()
    return spelling.reader(Column("trade_date", "date"))


def test_a_given_date_order_overrides_the_inferred_one():
    read_inferred = make_date_reader(Format())
    assert read_inferred(AMBIGUOUS) == "2026-03-04"

    read_day_first = make_date_reader(Format(dates="dmy"))
    assert read_day_first(AMBIGUOUS) == "2026-04-03"
    with pytest.raises(ValueError, match="this table has the day first"):
        read_day_first(MONTH_FIRST)


@pytest.mark.parametrize("has_dotted_days", [True, False])
@pytest.mark.parametrize(
    ("given", "other", "day"),
    [
        ("", "06.01.2027", "2027-01-04"),
        ("", "25/03/2026", "2027-01-04"),
        ("mdy", MONTH_FIRST, "2027-04-01"),
        ("", "01.25.2027", "2027-04-01"),
        ("mdy", "06.01.2027", "2027-04-01"),
    ],
)
def test_a_dotted_date_has_the_day_first(given, other, day, has_dotted_days):
    spelling = Spelling(Format(dates=given), has_dotted_days=has_dotted_days)
    spelling.observe_date(other)
    spelling.decide()
    read = spelling.reader(Column("trade_date", "date"))
    assert {read(cell) for cell in ("04.01.2027", "4. 1. 2027", "Mo, 04.01.2027 09:30 Uhr")} == {day}


@pytest.mark.parametrize(
    ("others", "cell"),
    [
        ([MONTH_FIRST], "04.01.2027"),
        ([MONTH_FIRST], "04.01.27"),
        ([MONTH_FIRST, "25.03.2026", "26.03.2026"], "04.01.2027"),
        (["25/03/2026", "01.25.2027"], "04.01.2027"),
    ],
)
def test_a_dotted_date_against_the_evidence_of_its_table_is_refused(others, cell):
    spelling = Spelling(Format(), has_dotted_days=True)
    for other in others:
        spelling.observe_date(other)
    spelling.decide()
    read = spelling.reader(Column("trade_date", "date"))
    with pytest.raises(ValueError, match=r"may mean 2027-0[14]-0[14] or 2027-0[14]-0[14].*--dates"):
        read(cell)
    assert read("05.05.2027") == "2027-05-05"
