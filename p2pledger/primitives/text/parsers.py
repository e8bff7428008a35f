"""The only callers of the JSON, TOML and CSV parsers. XML has its own in ``iso20022/schemas.py``.

The parsers of the standard library have no limits: they recurse, tomllib takes quadratic time for a dotted key, and a
few bytes of input can become a large object. So a text is measured before it is parsed. Every fault is a ValueError.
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
MAX_NAME_LENGTH: Final = 1_024
MAX_JSON_VALUES: Final = 4_000_000
MAX_TOML_TOKENS: Final = 1_000_000
MAX_ROW_LENGTH: Final = 262_144

_TOO_DEEP_MESSAGE: Final = f"it is nested more than {MAX_DEPTH} levels deep"
_DEPTH_CHANGES: Final = {"[": 1, "{": 1, "]": -1, "}": -1}
_NON_BRACKET_BYTES: Final = bytes(byte for byte in range(256) if chr(byte) not in _DEPTH_CHANGES)
_TOML_TOKEN_PATTERN: Final = re.compile(
    r"""#[^\n]*|"{3}.*?(?:"{3,5}|\Z)|'{3}.*?(?:'{3,5}|\Z)|"[^"\n]*"?|'[^'\n]*'?|[\w-]+|\n\s*|\S""", re.DOTALL
)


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
    make_object: Callable[[list[tuple[str, Any]]], Any] = dict,
    decimal: Callable[[str], Any] = float,
) -> Any:
    """Return the value of a JSON text. ``decimal`` converts the numbers that have a fraction or an exponent."""
    _check_size(len(text))
    if not isinstance(text, str):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    if len(text) > MAX_JSON_VALUES or text.count("[") + text.count("{") > MAX_DEPTH:
        _check_json_structure(text)

    def check_object(pairs: list[tuple[str, Any]]) -> Any:
        _check_names(name for name, _ in pairs)
        return make_object(pairs)

    return json.loads(text, object_pairs_hook=check_object, parse_float=decimal)


def _check_json_structure(text: str) -> None:
    too_many = ValueError(f"it has more than {MAX_JSON_VALUES:,} values")
    text = _mask_escapes(text)
    if text.count('"') > 4 * MAX_JSON_VALUES:  # A value has a name and may be a string.
        raise too_many
    syntax = re.sub(r'"[^"]*"?', "", text)
    brackets = syntax.encode("ascii", "ignore").translate(None, _NON_BRACKET_BYTES).decode()
    if syntax.count(",") + len(brackets) // 2 > MAX_JSON_VALUES:
        raise too_many
    if max(accumulate(map(_DEPTH_CHANGES.__getitem__, brackets)), default=0) > MAX_DEPTH:
        raise ValueError(_TOO_DEEP_MESSAGE)


def parse_toml(text: str) -> dict[str, Any]:
    """Return the tables of a TOML text."""
    import tomllib

    _check_size(len(text))
    depth = dots = 0
    for count, found in enumerate(_TOML_TOKEN_PATTERN.finditer(_mask_escapes(text)), start=1):
        first = text[found.start()]
        depth += _DEPTH_CHANGES.get(first, 0)
        dots = 0 if first in "=,\n" else dots + (first == ".")
        if max(depth, dots) > MAX_DEPTH:
            raise ValueError(_TOO_DEEP_MESSAGE)
        if count > MAX_TOML_TOKENS:
            raise ValueError(f"it has more than {MAX_TOML_TOKENS:,} tokens")
        if first not in "#\n\"'" and found.end() - found.start() > MAX_NAME_LENGTH:
            raise ValueError(f"a name or number has more than {MAX_NAME_LENGTH:,} characters")
    tables = tomllib.loads(text)
    _check_toml_value(tables, 1)
    return tables


def _check_toml_value(value: object, depth: int) -> None:
    """Check the names and depth of parsed TOML. Headers, dotted keys and brackets all add depth, so parse first."""
    if isinstance(value, dict):
        _check_names(value)
        value = list(value.values())
    if isinstance(value, list):
        if depth > MAX_DEPTH:
            raise ValueError(_TOO_DEEP_MESSAGE)
        for item in value:
            _check_toml_value(item, depth + 1)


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


def _mask_escapes(text: str) -> str:
    """Mask escaped quotes and backslashes, keeping the length, so that every double quote begins or ends a string."""
    return text.replace("\\\\", "__").replace('\\"', "__")


def _check_size(size: int) -> None:
    if size > MAX_DOCUMENT_BYTES:
        raise ValueError(f"it is larger than {MAX_DOCUMENT_BYTES // 2**20} MiB")


def _check_names(names: Iterable[str]) -> None:
    if max(map(len, names), default=0) > MAX_NAME_LENGTH:
        raise ValueError(f"a name has more than {MAX_NAME_LENGTH:,} characters")
