"""Splits a bulk file, such as a business file (head.002), into its messages. It builds no tree.

Each message keeps its own bytes and its application header, so a message that comes again is recognised.
"""

from __future__ import annotations

from html import escape
from typing import Final
from xml.parsers.expat import ExpatError, ParserCreate

from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.iso20022.inbox import MAX_BYTES, MAX_OPEN
from p2pledger.services.iso20022.schemas import check_element, decoded, refuse_doctype

MAX_FILE_BYTES: Final = 16 * 2**20
MAX_MESSAGES: Final = MAX_OPEN
_MAX_NAMES: Final = 10_000
"""The maximum number of distinct element and attribute names, since the parser keeps each."""
_MAX_NAMESPACES: Final = 32
"""The maximum number of namespaces declared around a message. They are copied into each message that uses them."""
_CHUNK_BYTES: Final = 65_536


def split(data: bytes) -> list[bytes]:
    """Return the messages of a file. A single one, or a file that cannot be split safely, is returned whole."""
    try:
        messages = _Splitter(decoded(data).lstrip().encode()).run() if len(data) <= MAX_FILE_BYTES else []
    except ExpatError, InvalidInput, ValueError, LookupError:
        return [data]  # Processing it names the fault.
    return messages if len(messages) > 1 else [data]


class _Splitter:
    """Finds the messages in a bulk file.

    ``_open``: the name and the namespace declarations of each open element outside the messages.
    """

    def __init__(self, data: bytes) -> None:
        self._data, self._parser = data, ParserCreate("utf-8")
        self._open: list[tuple[str, dict[str, str]]] = []
        self._names: set[str] = set()
        self._messages: list[bytes] = []
        self._header = b""
        self._header_depth = self._inner_depth = self._begin = self._last_event = self._total_bytes = 0

    def run(self) -> list[bytes]:
        parser = self._parser
        parser.StartDoctypeDeclHandler = refuse_doctype
        parser.StartElementHandler, parser.EndElementHandler = self._start, self._end
        for at in range(0, len(self._data), _CHUNK_BYTES):
            if at - self._last_event > MAX_BYTES:
                raise ValueError("an XML tag or text is longer than the limit for a whole message")
            parser.Parse(self._data[at : at + _CHUNK_BYTES])
        parser.Parse(b"", True)
        return self._messages

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        self._last_event = self._parser.CurrentByteIndex
        check_element(name, attributes, len(self._open) + self._inner_depth + 1)
        self._names.update(attributes, (name,))
        local = name.rpartition(":")[2]
        if self._inner_depth:
            self._inner_depth += 1
        elif local in ("AppHdr", "Document"):
            self._inner_depth, self._begin = 1, self._last_event
        else:
            self._open.append((local, {key: uri for key, uri in attributes.items() if key.split(":")[0] == "xmlns"}))
            if sum(len(declared) for _, declared in self._open) > _MAX_NAMESPACES:
                raise ValueError("the file has too many XML namespaces")
        if len(self._names) > _MAX_NAMES:
            raise ValueError("the file has too many distinct XML names")

    def _end(self, name: str) -> None:
        at = self._last_event = self._parser.CurrentByteIndex
        if not self._inner_depth:
            # A header that reached the wrong message could turn a copy into an instruction.
            if self._header and len(self._open) <= self._header_depth and self._open[-1][0] != "Pyld":
                raise ValueError("a business application header is not followed by a message")
            self._open.pop()
            self._header_depth = min(self._header_depth, len(self._open))
            return
        self._inner_depth -= 1
        if self._inner_depth:
            return
        # The position is that of the end tag, or after the tag of an empty element.
        is_empty = not self._data.startswith(f"</{name}".encode(), at)
        element = self._data[self._begin : at if is_empty else self._data.index(b">", at) + 1]
        if name.endswith("Document"):
            self._add(self._header + element)
            self._header = b""
        elif self._header:
            raise ValueError("a business application header is not followed by a message")
        else:
            self._header, self._header_depth = self._enveloped(element), len(self._open)

    def _add(self, message: bytes) -> None:
        self._messages.append(self._enveloped(message))
        self._total_bytes += len(self._messages[-1])
        if len(self._messages) > MAX_MESSAGES or self._total_bytes > 2 * MAX_FILE_BYTES:
            raise ValueError("the file has too many messages, or repeats its namespaces too often")

    def _enveloped(self, inner: bytes) -> bytes:
        """Wrap XML elements in a parent that declares the namespaces which they inherit."""
        declared = {key: uri for _, each in self._open for key, uri in each.items()}
        used = "".join(
            f' {key}="{escape(uri)}"'
            for key, uri in declared.items()
            if key == "xmlns" or f"{key[6:]}:".encode() in inner
        )
        return f"<Envelope{used}>".encode() + inner + b"</Envelope>"
