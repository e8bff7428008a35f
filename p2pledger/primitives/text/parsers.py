"""The only callers of the JSON, TOML and CSV parsers. XML has its own in ``iso20022/schemas.py``.

The parsers of the standard library have no limits, so a text's size and depth are checked first. Every fault is a
ValueError.
"""

from __future__ import annotations

import csv
import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate
from typing import Any, Final

MAX_DOCUMENT_BYTES: Final = 64 * 2**20
"""The maximum size of a JSON or TOML document. A decoded text is measured in characters."""
MAX_TABLE_BYTES: Final = 2**30
"""The maximum size of a CSV file that is read whole."""
MAX_DEPTH: Final = 64
MAX_ROW_LENGTH: Final = 262_144

_TOO_DEEP_MESSAGE: Final = f"it is nested more than {MAX_DEPTH} levels deep"
_DEPTH_CHANGES: Final = {"[": 1, "{": 1, "]": -1, "}": -1}
_NON_BRACKET_BYTES: Final = bytes(byte for byte in range(256) if chr(byte) not in _DEPTH_CHANGES)
_KEY_PART: Final = r"""(?:[\w-]+|"(?:[^"\\\n]|\\.)*"|'[^'\n]*')"""
_LONG_DOTTED_KEY: Final = rf"(?m)(?:^|[{{,])[ \t\[]*(?:{_KEY_PART}[ \t]*\.[ \t]*){{{MAX_DEPTH}}}"


def reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object from its pairs.

    Raises ValueError for a repeated name, since parsers differ in which value they take.
    """
    values = dict(pairs)
    if len(values) != len(pairs):
        [(twice, _)] = Counter(name for name, _ in pairs).most_common(1)
        raise ValueError(f"{twice[:60]!r} appears twice in one object")
    return values


def parse_json(
    text: str | bytes | bytearray,
    *,
    make_object: Callable[[list[tuple[str, Any]]], Any] | None = None,
    decimal: Callable[[str], Any] = float,
) -> Any:
    """Return the value of a JSON text. ``decimal`` converts the numbers that have a fraction or an exponent."""
    _check_size(len(text))
    if not isinstance(text, str):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    if text.count("[") + text.count("{") > MAX_DEPTH:
        _check_json_depth(text)
    return json.loads(text, object_pairs_hook=make_object, parse_float=decimal)


def _check_json_depth(text: str) -> None:
    """Refuse deep nesting, as in a request's body. The parser and the code after it would overflow the stack."""
    syntax = re.sub(r'"[^"]*"?', "", text.replace("\\\\", "").replace('\\"', ""))
    brackets = syntax.encode("ascii", "ignore").translate(None, _NON_BRACKET_BYTES).decode()
    if max(accumulate(map(_DEPTH_CHANGES.__getitem__, brackets)), default=0) > MAX_DEPTH:
        raise ValueError(_TOO_DEEP_MESSAGE)


def parse_toml(text: str) -> dict[str, Any]:
    """Return the tables of a TOML text."""
    import tomllib

    _check_size(len(text))
    if text.count(".") >= MAX_DEPTH and re.search(_LONG_DOTTED_KEY, text):  # tomllib needs quadratic memory for it.
        raise ValueError(_TOO_DEEP_MESSAGE)
    try:
        return tomllib.loads(text)
    except RecursionError:
        raise ValueError(_TOO_DEEP_MESSAGE) from None


class CsvRows:
    """An iterator over the rows of CSV lines, which limits a row's length.

    ``line_count`` is the number of lines read so far; a quoted cell may span several.
    """

    def __init__(self, lines: Iterable[str], *, max_row_length: int = MAX_ROW_LENGTH, **dialect: Any) -> None:
        self.line_count = self._row_length = 0
        self._max_row_length = max_row_length
        csv.field_size_limit(max(csv.field_size_limit(), max_row_length))  # It is one setting for the whole process.
        self._reader = csv.reader(self._limit_row_length(lines), **dialect)

    def _limit_row_length(self, lines: Iterable[str]) -> Iterator[str]:
        for line in lines:
            self.line_count += 1
            self._row_length += len(line)
            if self._row_length > self._max_row_length:
                raise ValueError(f"a row has more than {self._max_row_length:,} characters")
            yield line

    def __iter__(self) -> CsvRows:
        return self

    def __next__(self) -> list[str]:
        self._row_length = 0
        try:
            return next(self._reader)
        except csv.Error as error:
            raise ValueError(str(error)) from None


def _check_size(size: int) -> None:
    if size > MAX_DOCUMENT_BYTES:
        raise ValueError(f"it is larger than {MAX_DOCUMENT_BYTES // 2**20} MiB")
