"""Numbers as people type them, and those that only look like some."""

from __future__ import annotations

import pytest

from p2pledger.primitives.text.typed_text import normalise_number


@pytest.mark.parametrize(
    ("text", "point", "number"),
    [
        ("1,050.25", ".", "1050.25"), ("1 050.25", ".", "1050.25"), ("1'234'567", ".", "1234567"), (".5", ".", "0.5"),
        ("871.00", ".", "871.00"), ("007", ".", "7"), ("１２．５", ".", "12.5"), ("−3", ".", "-3"),
        ("1.050,25", ",", "1050.25"), ("0,885", ",", "0.885"), ("1,234", ",", "1.234"), ("1,234", ".", "1234"),
    ],
)  # fmt: skip
def test_numbers_are_normalised(text: str, point: str, number: str) -> None:
    assert normalise_number(text, point) == number


@pytest.mark.parametrize(
    "text", ["", ".", "-", "1,5", "0,885", "1,23,456", "1,234 567", "1.234,5", "1e5", "٣", "1_000"]
)
def test_number_lookalikes_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not a number"):
        normalise_number(text)
