"""Tables as spreadsheets save them: the same rows from all, and what may mean two things is refused with its line."""

from __future__ import annotations

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.importing.saved_tables import Table

ROWS = [("DE0005140008", "11.885", "3777"), ("DE0005140016", "1234.5", "871")]
PLAIN = "Isin,Name,MaxPrice,Volume\nDE0005140008,Bank,11.885,3777\nDE0005140016,Bond,1234.5,871\n"
SEMICOLONS = PLAIN.replace(",", ";")


def table(text: str) -> Table:
    return Table(text, "t.csv", ("Isin", "MaxPrice", "Volume"), decimals=("MaxPrice",), wholes=("Volume",))


SAVED = {
    "plain": PLAIN,
    "semicolons": SEMICOLONS,
    "tabs": PLAIN.replace(",", "\t"),
    "separator line": "sep=;\n" + SEMICOLONS,
    "title": "Prices of the day\n\n" + PLAIN,
    "comments": "# Exported: 2024-01-05, by hand\n# Isin, Volume\n" + PLAIN,
    "letter case": PLAIN.replace("Isin,Name,MaxPrice", "ISIN , name,MAXPRICE "),
    "words": PLAIN.replace("MaxPrice", "Max Price").replace("Isin", "isin"),
    "quotes": "\n".join(",".join(f'"{cell}"' for cell in line.split(",")) for line in PLAIN.splitlines()),
    "spaces": PLAIN.replace(",", ", "),
    "blank rows": PLAIN.replace("\n", "\n\n , ,,\n"),
    "columns behind": PLAIN.replace("\n", ",,\n"),
    "whole with decimals": PLAIN.replace("871", "871.0").replace("3777", "3777.00"),
    "other order": "Volume,MaxPrice,Isin\n3777,11.885,DE0005140008\n871,1234.5,DE0005140016\n",
    "thousands": PLAIN.replace("1234.5", '"1,234.5"').replace("3777", '"3,777"'),
    "decimal commas": SEMICOLONS.replace(".", ","),
    "decimal commas and thousands": SEMICOLONS.replace(".", ",").replace("1234", "1.234").replace("3777", "3.777"),
    "thin spaces": SEMICOLONS.replace("1234", "1\u202f234"),
    "scientific": PLAIN.replace("871", "8.71E+02").replace("3777", "3.777000E+03"),
    "full width": PLAIN.replace("871", "８７１"),
}


@pytest.mark.parametrize("form", SAVED)
def test_the_same_rows_from_every_spreadsheet(form: str) -> None:
    assert [(line.cells["Isin"], line.cells["MaxPrice"], line.cells["Volume"]) for line in table(SAVED[form])] == ROWS


def test_lines_are_counted_as_an_editor_does() -> None:
    text = "A title\n" + PLAIN.replace("Bank", '"A bank\nof two lines"')
    assert [line.number for line in table(text)] == [3, 5]


@pytest.mark.parametrize(
    ("text", "line", "why"),
    [
        (SEMICOLONS.replace("11.885", "11,88"), 3, "1234.5 has a different decimal mark from 11,88 in line 2"),
        (SEMICOLONS.replace("11.885", "11,885").replace("1234.5", "99"), 2, "11,885 is ambiguous"),
        ("Isin;MaxPrice;Volume\nDE0005140008;12;3.000\n", 2, "3.000 is ambiguous"),
        (PLAIN.replace("11.885", "11,885"), 2, "more cells than the header"),
        (PLAIN.replace(",871", ""), 3, "too few cells"),
        (PLAIN.replace("871", "871.5"), 3, "'871.5', which is not a whole number"),
        (PLAIN.replace("871", "8.7E+02"), 3, "rounded by a spreadsheet"),
        (PLAIN.replace("871", ""), 3, "column Volume is empty"),
        (PLAIN.replace("1234.5", "n/a"), 3, "MaxPrice is 'n/a'"),
        (PLAIN.replace("Bond", '"Bond'), 3, "unexpected end of data"),
        (PLAIN.replace("Volume", "Size"), 1, "column Volume is missing"),
        (PLAIN.replace("Name", "volume"), 1, "column Volume appears twice"),
        ("", 1, "no line names the columns"),
    ],
)  # fmt: skip
def test_an_ambiguous_table_is_refused_with_its_line(text: str, line: int, why: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        list(table(text))
    assert caught.value.where == f"t.csv, line {line}"
    assert why in caught.value.why
