"""Input at a limit is parsed, and input beyond it is refused by name."""

import json
import tomllib

import pytest

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text import parsers
from p2pledger.primitives.text.parsers import MAX_ROW_LENGTH, CsvRows, parse_json, parse_toml
from p2pledger.primitives.text.saved_tables import Table
from p2pledger.primitives.text.saved_text import parse_json_file, parse_toml_file

LIMITS = {
    "JSON lists": (parse_json, lambda n: "[" * n + "]" * n, 64, "64 levels"),
    "JSON objects": (parse_json, lambda n: '{"a\\\\":' * n + "0" + "}" * n, 64, "64 levels"),
    "JSON in UTF-16": (parse_json, lambda n: ("[" * n + "]" * n).encode("utf-16"), 64, "64 levels"),
    "JSON name": (parse_json, lambda n: f'[{{"{"a" * n}": 0}}]', 1_024, "1,024 characters"),
    "TOML lists": (parse_toml, lambda n: f"a = {'[' * n}{']' * n}", 63, "64 levels"),
    "TOML dotted key": (parse_toml, lambda n: ".".join(['"a"'] * n) + " = 0.5", 64, "64 levels"),
    "TOML header and key": (parse_toml, lambda n: f"[{'a.' * 31}a]\n{'a.' * n}a = 0", 31, "64 levels"),
    "TOML name": (parse_toml, lambda n: f"'{'a' * n}' = 0", 1_024, "1,024 characters"),
    "TOML number": (parse_toml, lambda n: f"a = 0x{'f' * n}", 1_022, "1,024 characters"),
    "CSV row": (lambda text: list(CsvRows([text, text])), lambda n: "a" * n, MAX_ROW_LENGTH, "262,144 characters"),
    "CSV row of many lines": (lambda lines: list(CsvRows(lines)), lambda n: ['"', "a" * n, '"'], 262_142, "262,144"),
}


@pytest.mark.parametrize("kind", LIMITS)
def test_a_limit_is_exact(kind: str) -> None:
    parse, make, limit, message = LIMITS[kind]
    assert parse(make(limit))
    for size in (limit + 1, limit + 100_000):
        with pytest.raises(ValueError, match=message):
            parse(make(size))


def test_size_and_values_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parsers, "MAX_JSON_VALUES", 100)
    monkeypatch.setattr(parsers, "MAX_TOML_TOKENS", 100)
    with pytest.raises(ValueError, match="100 values"):
        parse_json(str([0] * 101))
    with pytest.raises(ValueError, match="100 tokens"):
        parse_toml(f"a = {[0] * 50}")
    for parse in (parse_json, parse_toml):
        with pytest.raises(ValueError, match="larger than 64 MiB"):
            parse(" " * (2**26 + 1))


def test_strings_and_comments_are_not_structure() -> None:
    noise = "[{." * 100
    value = [noise, f'"{noise}', f"{noise}\\", noise, "a" * 5_000]
    assert parse_json(json.dumps(value)) == value
    text = f"""# {noise} "
a = {json.dumps(value)}
b = ['C:\\', '{noise}', '"', "'", "#", {", ".join(["0.5"] * 100)}]
c = [\"\"\"
{noise}"\\\"\"\"{noise}\"\"\"\", '''{noise}
''{noise}'''', "{noise}"]
"""
    assert parse_toml(text) == tomllib.loads(text)


def test_messages_do_not_repeat_long_input() -> None:
    name = "a" * 1_000
    repeated = "{" + "".join(f'"{number}": 0,' for number in range(50_000)) + f'"{name}": 0, "{name}": 0}}'
    for read in (
        lambda: parse_json_file(repeated.encode(), "f", "file"),
        lambda: parse_toml_file(f"[{name}]\n[{name}]", "f", "file"),
        lambda: list(Table(f"n\n{name}\n", "f", ["n"], wholes=["n"])),
    ):
        with pytest.raises(InvalidInput) as refused:
            read()
        assert len(str(refused.value)) < 300
