"""Decodes user-edited text files. It is the only entry point for scenarios, manifests, tables, keys and proposals.

A file is Unicode unless the user names its encoding. Legacy code pages cannot be distinguished, and a wrong guess could
change a name, so such a file is refused with the line number and a hint. All line ends become ``\n``, and non-breaking
spaces become plain ones.

The caller chooses the error class, so that bad configuration has its own exit code.
"""

from __future__ import annotations

import codecs
import json
import re
import unicodedata
from collections.abc import Callable
from typing import Any, Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.parsers import parse_json, parse_toml, reject_duplicate_keys

_MARKED_ENCODINGS: Final = ("utf-8-sig", "utf-16", "utf-32")
"""The encodings that a byte-order mark announces."""
_BINARY_FILE_SIGNATURES: Final = (
    (b"PK\3\4", "a workbook or an archive"),
    (b"\xd0\xcf\x11\xe0", "a workbook of an older Excel"),
    (b"\x1f\x8b", "compressed"),
    (b"%PDF", "a PDF"),
)
"""The leading bytes of binary formats that users mistake for text files."""
_SPACE_TRANSLATION: Final = dict.fromkeys(map(ord, "\u00a0\u2007\u202f"), " ")
"""Non-breaking spaces, which web pages and word processors insert unnoticed."""
_QUOTE_TRANSLATION: Final = str.maketrans("\u201c\u201d\u201e\u2018\u2019", '"""\'\'')
_SYNTAX_CHARACTERS: Final = " \"'=,:[]{}.#"
_SAVE_AS_UTF8_HINT: Final = "Save it again as UTF-8 text; a spreadsheet calls that 'CSV UTF-8'"
_UNUSUAL_SPACE: Final = re.compile(f"[{''.join(map(chr, _SPACE_TRANSLATION))}]")


def choose_encoding(beginning: bytes, named: str = "") -> str:
    """Return the encoding of a byte-order mark, or else the named one, or else the file's form of Unicode.

    Every reader of text files gets its encoding here. ``beginning`` has at least the file's first four bytes.
    """
    unicode = json.detect_encoding(beginning)
    return named if named and unicode not in _MARKED_ENCODINGS else unicode


def binary_format_of(beginning: bytes) -> str:
    """Describe a file that users mistake for text, such as ``a PDF``. Return "" for any other."""
    return next((what for signature, what in _BINARY_FILE_SIGNATURES if beginning.startswith(signature)), "")


def decode_text(data: bytes, where: str, *, error: type[InvalidInput] = InvalidInput, code: str | None = None) -> str:
    """Decode a file's bytes. An error names the path ``where`` and the line."""
    if what := binary_format_of(data):
        raise error("this is not a text file", where=where, why=f"it is {what}", hint=_SAVE_AS_UTF8_HINT, code=code)
    try:
        text = data.decode(choose_encoding(data))
    except UnicodeDecodeError as fault:
        place = _error_location(where, fault.object[: fault.start].decode(fault.encoding, "replace"))
        why = (
            f"byte {fault.object[fault.start]:02X} is not valid {fault.encoding.upper()}: "
            "the file is in the code page of an older system, or damaged"
        )
        raise error("the text cannot be read", where=place, why=why, hint=_SAVE_AS_UTF8_HINT, code=code) from None
    if not text.strip("\ufeff\0 \t\r\n"):
        raise error("the file is empty", where=where, hint="Save or fetch it again", code=code)
    if "\0" in text:
        why = "it contains a zero byte, so it is a binary file or is damaged"
        place = _error_location(where, text[: text.index("\0")])
        raise error("this is not a text file", where=place, why=why, hint=_SAVE_AS_UTF8_HINT, code=code)
    return normalise_spaces(text.lstrip("\ufeff").replace("\r\n", "\n").replace("\r", "\n"))


def normalise_spaces(text: str) -> str:
    """Replace non-breaking spaces by plain ones."""
    return text if text.isascii() or not _UNUSUAL_SPACE.search(text) else text.translate(_SPACE_TRANSLATION)


def _error_location(where: str, before: str) -> str:
    """Return the file name and line number of an error that follows the text ``before``."""
    lines = before.replace("\r\n", "\n").replace("\r", "\n").count("\n") + 1
    return f"{where}, line {lines}"


def diagnose_corruption(data: bytes) -> str:
    """Guess how a binary file, such as a proof, was corrupted in transit. Return "" if nothing shows it."""
    if not data:
        return "the file is empty"
    if data.isascii() and not re.search(rb"[\0-\x08\x0e-\x1f]", data):
        return "it is a text, and none was ever written there"
    if data.startswith(codecs.BOM_UTF8) or data.count("\ufffd".encode()) > 2:
        return "an editor has saved it as a text, which changes bytes"
    if data.count(b"\n") > 2 and data.count(b"\n") == data.count(b"\r\n"):
        return "its line ends were changed, as a transfer in text mode does"
    return ""


def parse_json_file(
    data: bytes,
    where: str,
    what: str,
    *,
    error: type[InvalidInput] = InvalidInput,
    code: str | None = None,
    decimal: Callable[[str], Any] = float,
) -> Any:
    """Parse a JSON file. ``what`` describes the expected file, for errors.

    A repeated name is refused, since parsers differ in which value they take. ``decimal`` converts numbers with a
    fraction; ``str`` keeps all digits.
    """
    text = decode_text(data, where, error=error, code=code)
    try:
        return parse_json(text, make_object=reject_duplicate_keys, decimal=decimal)
    except ValueError as fault:
        why = f"it is not JSON: {fault}"
        hint = _lookalike_hint(text, str(fault))
        raise error(f"this is not a valid {what}", where=where, why=why, hint=hint, code=code) from None


def require_text(value: Any, what: str) -> str:
    """Return a JSON value that is a non-empty string. Raises ValueError for any other."""
    if not isinstance(value, str) or not value.strip():
        raise ValueError(f"{what} is {_shorten_message(json.dumps(value))}, which is not text")
    return value


def require_integer(value: Any, what: str) -> int:
    """Return a JSON integer, accepting 3.0 too. Raises ValueError for any other value, described by ``what``."""
    if type(value) is float and value.is_integer():
        return int(value)
    if type(value) is not int:
        raise ValueError(f"{what} is {_shorten_message(json.dumps(value))}, which is not a whole number")
    return value


def parse_toml_file(
    text: str, where: str, what: str, *, error: type[InvalidInput] = InvalidInput, code: str | None = None
) -> dict[str, Any]:
    """Parse a TOML file. ``what`` describes the expected file, for errors."""
    try:
        return parse_toml(text)
    except ValueError as fault:
        hint = _lookalike_hint(text, str(fault))
        raise error(
            f"{what} is not TOML", where=where, why=_shorten_message(str(fault)), hint=hint, code=code
        ) from None


def _shorten_message(text: str) -> str:
    """Shorten a long error message by cutting out its middle. The end is kept, because parsers name the line there."""
    return text if len(text) <= 200 else f"{text[:120]}...{text[-60:]}"


def _lookalike_hint(text: str, fault: str) -> str:
    """Return a hint if the faulty line has a look-alike of a syntax character, or a decimal comma."""
    found = re.search(r"line (\d+)", fault)
    line = "".join(text.split("\n", int(found[1]))[int(found[1]) - 1 : int(found[1])]) if found else ""
    for letter in dict.fromkeys(line):
        plain = unicodedata.normalize("NFKC", letter).translate(_QUOTE_TRANSLATION)
        if letter != plain and plain in _SYNTAX_CHARACTERS:
            return f"The line has a {unicodedata.name(letter).lower()} where {plain!r} should be"
    return "Use a point as the decimal mark" if re.search(r"\d,\d", line) else ""
