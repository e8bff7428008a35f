"""Decodes user-edited text files. It is the only entry point for scenarios, manifests, tables, keys and proposals.

The encoding is detected from a byte-order mark, or from the zero bytes of UTF-16; otherwise it is UTF-8. All line ends
become ``\n``, and non-breaking spaces become plain ones. Legacy code pages cannot be distinguished, and a wrong guess
could change a name, so such a file is refused with the line number and a hint.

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

_BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # begins with the mark of UTF-16, so it has to be asked first
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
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
_SNIFF_BYTES: Final = 4_096
"""The number of bytes that are examined to detect UTF-16 without a byte-order mark."""
_SAVE_AS_UTF8_HINT: Final = "Save it again as UTF-8 text; a spreadsheet calls that 'CSV UTF-8'"
_UNUSUAL_SPACE: Final = re.compile(f"[{''.join(map(chr, _SPACE_TRANSLATION))}]")


def decode_text(data: bytes, where: str, *, error: type[InvalidInput] = InvalidInput, code: str | None = None) -> str:
    """Decode a file's bytes. An error names the path ``where`` and the line."""
    encoding, mark_bytes = detect_encoding(data, where, error=error, code=code)
    data = data[mark_bytes:]
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as fault:
        before = data[: fault.start].decode(encoding, "replace")
        shown = data[fault.start : fault.start + 1].hex().upper()
        why = (
            f"byte {shown} is not valid {encoding.upper()}: the file is in the code page of an older system, or damaged"
        )
        raise error(
            "the text cannot be read", where=_error_location(where, before), why=why, hint=_SAVE_AS_UTF8_HINT, code=code
        ) from None
    if not text.strip("\ufeff\0 \t\r\n"):
        raise error("the file is empty", where=where, hint="Save or fetch it again", code=code)
    text = text.lstrip("\ufeff").replace("\r\n", "\n").replace("\r", "\n").translate(_SPACE_TRANSLATION)
    if "\0" in text:
        why = "it contains a zero byte, so it is a binary file or is damaged"
        place = _error_location(where, text[: text.index("\0")])
        raise error("this is not a text file", where=place, why=why, hint=_SAVE_AS_UTF8_HINT, code=code)
    return text


def detect_encoding(
    beginning: bytes, where: str, *, error: type[InvalidInput] = InvalidInput, code: str | None = None
) -> tuple[str, int]:
    """Return the encoding that a file's first 4 KiB show, and the length of its byte-order mark."""
    for begins, what in _BINARY_FILE_SIGNATURES:
        if beginning.startswith(begins):
            raise error("this is not a text file", where=where, why=f"it is {what}", hint=_SAVE_AS_UTF8_HINT, code=code)
    for mark, marked in _BYTE_ORDER_MARKS:
        if beginning.startswith(mark):
            return marked, len(mark)
    return _utf16_without_mark(beginning[:_SNIFF_BYTES]) if b"\0" in beginning[:_SNIFF_BYTES] else "utf-8", 0


def normalise_spaces(text: str) -> str:
    """Replace non-breaking spaces by plain ones."""
    return text if text.isascii() or not _UNUSUAL_SPACE.search(text) else text.translate(_SPACE_TRANSLATION)


def _error_location(where: str, before: str) -> str:
    """Return the file name and line number of an error that follows the text ``before``."""
    lines = before.replace("\r\n", "\n").replace("\r", "\n").count("\n") + 1
    return f"{where}, line {lines}"


def _utf16_without_mark(beginning: bytes) -> str:
    """Detect UTF-16 without a byte-order mark. The position of the zero byte in Latin letters gives the byte order."""
    even, odd, few = beginning[::2].count(0), beginning[1::2].count(0), len(beginning) // 8
    if odd > max(few, 4 * even):
        return "utf-16-le"
    return "utf-16-be" if even > max(few, 4 * odd) else "utf-8"


def diagnose_corruption(data: bytes) -> str:
    """Guess how a binary file, such as a proof, was corrupted in transit. Return "" if nothing shows it."""
    if not data:
        return "the file is empty"
    if data.isascii() and not re.search(rb"[\0-\x08\x0e-\x1f]", data):
        return "it is a text, and none was ever written there"
    if data.startswith(tuple(mark for mark, _ in _BYTE_ORDER_MARKS[:1])) or data.count("\ufffd".encode()) > 2:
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
