"""Decodes the lines of a CSV file, and notices when its encoding is not the one that was named."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from p2pledger.primitives.text.parsers import MAX_ROW_LENGTH
from p2pledger.primitives.text.saved_text import normalise_spaces
from p2pledger.services.importing.hints import WORDS_BY_ENCODING
from p2pledger.services.importing.saved_tables import BadRow

_CHUNK: Final = 65_536
_MAX_WORDS: Final = 1_000
_UNDECODED: Final = re.compile("[\0\udc80-\udcff]")
_CUT_CHARACTER: Final = re.compile('[\udc80-\udcff](?= *(?:[",;\t]|$))')
"""Matches the first half of a character at the end of a cell. Some programs cut names to a number of bytes."""
_GARBLED: Final = re.compile("[A-Za-z][\u3400-\u9fff][a-z]|[\xa1-\xff]{4}")
"""Matches Western text that was decoded as Chinese, and the reverse."""
_NOT_WESTERN: Final = re.compile(rb"[\x80-\xff]{3}|[\0\x81\x8d\x8f\x90\x9d]|[a-z][\xa3\xb3\xb9\xbf][a-z]")
"""Matches bytes that are no text in cp1252. The last are signs there, but letters of a word in cp1250."""


def is_unicode(encoding: str) -> bool:
    return codecs.lookup(encoding).name.startswith("utf")


def confirm_encoding(path: Path, encoding: str, *, is_own: bool) -> str:
    """Return the encoding in which to read a file, for which one that is not Unicode was named.

    An encoding for all files does not concern a file that is evidently UTF-8. Raises ValueError if the bytes contradict
    the file's own encoding, or if one for all files may not be meant for this one. It would change names unnoticed.
    """
    words = _find_utf8_words(path)
    if any(_is_evidently_utf8(word, encoding) for word in words):
        if is_own:
            raise ValueError(f"it is UTF-8, and {encoding} would garble {words[0][:20]!r}. Name no encoding for it")
        return "utf-8"
    if not is_own:
        if words:
            options = f"--encoding {path.name}=utf-8 or {path.name}={encoding}"
            raise ValueError(f"it could be {encoding} or UTF-8. Name its own encoding: {options}")
        _require_not_garbled(path, encoding)
    return encoding


def _is_evidently_utf8(word: str, other: str) -> bool:
    """Return whether the UTF-8 bytes of some characters beyond ASCII are no plausible text in another encoding."""
    data = word.encode()
    try:
        reading = data.decode(other)
    except UnicodeDecodeError:
        return True
    if len(reading) == len(data):  # A capital before a sign, as in CAFÉ”, gives one rare letter in UTF-8.
        return len(word) > 1 or not "\u0180" <= word < "\u0800"
    is_common_chinese = reading.encode("gb2312", "ignore") == data
    return max(word) >= "\u0800" and not is_common_chinese


def _require_not_garbled(path: Path, encoding: str) -> None:
    if not codecs.lookup(encoding).name.startswith(("gb", "cp1252", "iso8859-1")):
        return
    with path.open(encoding=encoding, errors="replace") as text:
        for part in iter(lambda: text.read(_CHUNK), ""):
            if not part.isascii() and (found := _GARBLED.search(part)):
                how = f"Name its own encoding, such as --encoding {path.name}=cp1252 or {path.name}=gb18030"
                raise ValueError(f"in {encoding} it has {found[0]!r}, so it seems to have another encoding. {how}")


def guess_encoding(path: Path) -> str:
    """Return the encoding to propose for a file that is not Unicode, by its everyday words; "" if none is evident."""
    with path.open("rb") as file:
        data = file.read(_CHUNK)
    with suppress(UnicodeDecodeError):
        codecs.getincrementaldecoder("utf-8")().decode(data)
        return ""
    counts = {}
    for encoding, words in WORDS_BY_ENCODING.items():
        text = data.decode(encoding, "replace").lower()
        counts[encoding] = sum(word in text for word in words.split())
    if most := max(counts.values()):
        best = [encoding for encoding, count in counts.items() if count == most]
        return best[0] if len(best) == 1 else ""
    return "" if _NOT_WESTERN.search(data) else "cp1252"


def _find_utf8_words(path: Path) -> list[str]:
    """Return a file's first runs of characters beyond ASCII; none unless the whole file is valid UTF-8."""
    words: list[str] = []
    with path.open(encoding="utf-8") as text:
        try:
            for part in iter(lambda: text.read(_CHUNK), ""):
                if len(words) < _MAX_WORDS and not part.isascii():
                    words += re.findall("[^\0-\x7f]+", part)
        except UnicodeDecodeError:
            return []
    return words


def read_lines(path: Path, encoding: str) -> Iterator[str]:
    """Yield a file's lines, decoded and with normalised spaces.

    Raises ``BadRow`` at the first line that is too long or cannot be decoded. Half a character becomes U+FFFD, which
    refuses its row only if the cell is read.
    """
    shown, may_be_cut = encoding.upper().removesuffix("-SIG"), not is_unicode(encoding)
    hint = f"Name its encoding, such as --encoding {path.name}=gb18030 or cp1252, or save it as 'CSV UTF-8'"
    with path.open(encoding=encoding, errors="surrogateescape") as text:
        try:
            for number, line in enumerate(iter(lambda: text.readline(MAX_ROW_LENGTH + 1), ""), start=1):
                if len(line) > MAX_ROW_LENGTH:
                    raise BadRow(number, f"a row has more than {MAX_ROW_LENGTH:,} characters")
                decoded = _CUT_CHARACTER.sub("\ufffd", line) if may_be_cut else line
                if found := _UNDECODED.search(decoded):
                    raise BadRow(number, f"byte {ord(found[0]) & 255:02X} is not valid {shown} text. {hint}")
                yield normalise_spaces(decoded.lstrip("\ufeff"))
        except UnicodeError:  # Bytes below 128 cannot be escaped.
            raise BadRow(0, f"it is not valid {shown} text, or is cut off. {hint}") from None
