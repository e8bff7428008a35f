"""Bytes of files as texts: what editors and systems make of one text, and what cannot be known."""

from __future__ import annotations

import codecs

import pytest

from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.text.saved_text import (
    decode_text,
    diagnose_corruption,
    parse_json_file,
    parse_toml_file,
    require_integer,
    require_text,
)

TEXT = 'name = "Zürich 北京"\nnodes = 3\n\nlast = "Ω"\n'
WINDOWS = TEXT.replace("\n", "\r\n")
SAVED = {
    "plain": TEXT.encode(),
    "mark": codecs.BOM_UTF8 + TEXT.encode(),
    "two marks": 2 * codecs.BOM_UTF8 + TEXT.encode(),
    "crlf": WINDOWS.encode(),
    "no-break spaces": TEXT.replace(" ", "\xa0").encode(),
    "cr": TEXT.replace("\n", "\r").encode(),
    "notepad unicode": codecs.BOM_UTF16_LE + WINDOWS.encode("utf-16-le"),
    "big-endian": codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
    "utf-16 without mark": WINDOWS.encode("utf-16-le"),
    "big-endian without mark": TEXT.encode("utf-16-be"),
    "utf-32": codecs.BOM_UTF32_LE + TEXT.encode("utf-32-le"),
}


@pytest.mark.parametrize("form", SAVED)
def test_every_file_encoding_gives_the_same_text(form: str) -> None:
    assert decode_text(SAVED[form], "file.toml") == TEXT


@pytest.mark.parametrize(
    ("data", "where", "why"),
    [
        ("city = 'Zürich'\n".encode("cp1252"), "line 1", "byte FC is not valid UTF-8: the file is in the code page"),
        (b"a = 1\r\nb = 2\r\n" + "c = '上海'".encode("gbk"), "line 3", "code page of an older system"),
        (b"a = 1\nb = 'x\0'\n", "line 2", "zero byte"),
        (codecs.BOM_UTF16_LE + b"a\0b", "line 1", "UTF-16-LE"),
        (b"PK\3\4rest", "file.toml", "a workbook or an archive"),
        (b"\x1f\x8brest", "file.toml", "compressed"),
    ],
)  # fmt: skip
def test_undecodable_text_is_refused_with_its_line_and_a_hint(data: bytes, where: str, why: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        decode_text(data, "file.toml", error=BadConfiguration, code="some_code")
    error = caught.value
    assert (type(error), error.code) == (BadConfiguration, "some_code")
    assert error.where.startswith("file.toml")
    assert error.where.endswith(where)
    assert why in error.why
    assert "UTF-8" in error.hint


def test_json_is_read_in_any_encoding_and_errors_are_explained() -> None:
    text = '{\n "name": "上海",\n "weight": 2\n}\n'
    for data in (text.encode("utf-8-sig"), text.encode("utf-16"), text.replace("\n", "\r\n").encode()):
        assert parse_json_file(data, "file.json", "proposal") == {"name": "上海", "weight": 2}
    for wrong, why in (
        (text.replace(",", ""), "line 3 column 2"),
        ('{"weight": 1, "weight": 2}', "'weight' appears twice in one object"),
        ("[" * 100_000, "64 levels deep"),
    ):
        with pytest.raises(InvalidInput, match="this is not a valid proposal") as caught:
            parse_json_file(wrong.encode(), "file.json", "proposal")
        assert why in caught.value.why


@pytest.mark.parametrize(
    ("text", "where", "hint"),
    [
        ("a = 1\nb ： 5\n", "line 2", "a fullwidth colon where ':' should be"),
        ("a = \u201cx\u201d\n", "line 1", "a left double quotation mark where '\"' should be"),
        ("a ＝ 1\n", "line 1", "a fullwidth equals sign where '=' should be"),
        ("latency_ms = 1,5\n", "line 1", "Use a point as the decimal mark"),
        ("```\na = 1\n", "line 1", ""),
    ],
)
def test_toml_errors_give_a_location_and_a_hint(text: str, where: str, hint: str) -> None:
    with pytest.raises(InvalidInput, match="the manifest is not TOML") as caught:
        parse_toml_file(text, "network.toml", "the manifest")
    assert where in caught.value.why
    assert hint in caught.value.hint


def test_an_empty_file_is_reported_as_empty() -> None:
    for data in (b"", b"\r\n \r\n", codecs.BOM_UTF16_LE):
        with pytest.raises(InvalidInput, match="the file is empty"):
            decode_text(data, "file.toml")


def test_json_values_are_type_checked() -> None:
    assert (require_integer(3, "n"), require_integer(3.0, "n"), require_text("上海", "name")) == (3, 3, "上海")
    for wrong in (3.5, "3", True, None, float("nan"), float("inf")):
        with pytest.raises(ValueError, match=r"weight is .*, which is not a whole number"):
            require_integer(wrong, "weight")
    for wrong in (None, "", "  ", 3):
        with pytest.raises(ValueError, match="not text"):
            require_text(wrong, "name")


def test_the_cause_of_a_corrupted_binary_file_is_diagnosed() -> None:
    proof = bytes(range(256)) * 4 + b"\n\n"
    assert diagnose_corruption(proof) == ""
    for data, why in (
        (b"", "empty"),
        (proof.hex().encode(), "it is a text"),
        (proof.decode("utf-8", "replace").encode(), "an editor"),
        (codecs.BOM_UTF8 + proof, "an editor"),
        (proof.replace(b"\n", b"\r\n"), "line ends"),
    ):
        assert why in diagnose_corruption(data)
