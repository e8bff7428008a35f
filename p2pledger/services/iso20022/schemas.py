"""Parses, checks and writes ISO 20022 XML.

``faults_of`` checks a document against the gateway's own tables. ISO's schemas are not part of the package;
``official_faults`` validates against them with lxml where the operator has them.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Collection, Iterator, Mapping
from decimal import Decimal
from functools import lru_cache
from hashlib import sha256
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from xml.etree.ElementTree import Element, ParseError, SubElement, fromstring, indent, tostring
from xml.parsers.expat import ExpatError, ParserCreate

from p2pledger.engine.storage.files import read_input
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.market.definitions import Definition, find_objection
from p2pledger.primitives.text.saved_text import decode_text
from p2pledger.services.iso20022.elements import INCOMING
from p2pledger.services.iso20022.grammar import faults
from p2pledger.services.iso20022.outgoing_elements import OUTGOING
from p2pledger.services.iso20022.versions import READ, WRITTEN, family

if TYPE_CHECKING:
    from lxml.etree import XMLSchema


MAX_DEPTH: Final = 64
MAX_NAME_LENGTH: Final = 256
"""The maximum length of an element, attribute or namespace name. The parser copies a namespace into each name."""
_NOT_CHARSETS: Final = ("idna", "punycode", "unicode-escape", "raw-unicode-escape")
"""Python's codecs that are not character sets. The first two take quadratic time."""
_URN: Final = "urn:iso:std:iso:20022:tech:xsd:"
_DOCUMENT: Final = re.compile(rf"\{{{_URN}([a-z]{{4}}\.[0-9]{{3}}\.[0-9]{{3}}\.[0-9]{{2}})\}}Document")
_NOT_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


def require_packages() -> None:
    """Raise BadConfiguration ``missing_package`` without the extra ``messages``, which ISO's schemas need."""
    if find_spec("lxml") is None:
        hint = "Run pip install 'p2pledger[messages]'"
        raise BadConfiguration("validation by schemas needs the package lxml", hint=hint, code="missing_package")


def parse(data: bytes, message: str) -> Element:
    """Return the only Document in a file, which must be of the type ``message``. It may be in an envelope.

    Raises InvalidInput ``bad_message``.
    """
    document = document_in(parse_file(data))
    if message_of(document) != message:
        why = f"it is {document.tag[:100]}"
        raise InvalidInput(f"it is not a Document of {_URN}{message}", why=why, code="bad_message")
    return document


def parse_file(data: bytes) -> Element:
    """Return the root element. InvalidInput ``bad_message`` if the bytes are no XML or exceed its limits."""
    try:
        text = decoded(data).lstrip()
        _check_limits(text)
        return fromstring(text)
    except (ParseError, ExpatError, ValueError, LookupError) as error:
        raise InvalidInput("it is not well-formed XML", why=str(error)[:200], code="bad_message") from None


def outermost(element: Element) -> list[Element]:
    """Return the application headers and the Documents of ISO 20022 that are not inside another."""
    if message_of(element) or element.tag.rpartition("}")[2] == "AppHdr":
        return [element]
    return [found for child in element for found in outermost(child)]


def document_in(root: Element) -> Element:
    """Return the only ISO 20022 Document under ``root``; failing that, any Document element, or ``root`` itself.

    Raises InvalidInput ``bad_message`` if there are several.
    """
    documents = list(filter(message_of, outermost(root)))
    if len(documents) > 1:
        what, hint = f"it holds {len(documents)} messages", "In a bulk file, each header must come before its message"
        raise InvalidInput(what, hint=hint, code="bad_message")
    return documents[0] if documents else next(root.iterfind(".//{*}Document"), root)


def message_of(document: Element) -> str:
    """Return the identifier of a Document's message, such as ``sese.023.001.11``; empty for any other element."""
    found = _DOCUMENT.fullmatch(document.tag)
    return found[1] if found else ""


def decoded(data: bytes) -> str:
    """Return the text of an XML file, by its declared or apparent encoding."""
    declared = re.match(rb"<\?xml[^>]*encoding=[\"'](?!(?i:utf))([\w-]{1,64})", data)
    if not declared:
        return decode_text(data, "the message", code="bad_message")
    if (encoding := codecs.lookup(declared[1].decode()).name) in _NOT_CHARSETS:
        raise LookupError(f"unknown encoding: {encoding}")
    return data.decode(encoding)


def refuse_doctype(*declared: object) -> None:
    """Raise InvalidInput for a DOCTYPE, so that a document can declare no entities."""
    raise InvalidInput("it has a DOCTYPE, which ISO 20022 does not allow", code="bad_message")


def check_element(name: str, attributes: Mapping[str, str], depth: int) -> None:
    """Raise InvalidInput ``bad_message`` if a start tag exceeds the limits."""
    if depth > MAX_DEPTH:
        raise InvalidInput(f"it is nested more than {MAX_DEPTH} levels deep", code="bad_message")
    if attributes:
        namespaces = [value for key, value in attributes.items() if key.partition(":")[0] == "xmlns"]
        name = max(name, *attributes, *namespaces, key=len)
    if len(name) > MAX_NAME_LENGTH:
        raise InvalidInput(f"a name or namespace has more than {MAX_NAME_LENGTH} characters", code="bad_message")


def _check_limits(text: str) -> None:
    """Read the text without building a tree or expanding namespaces."""
    depth = 0

    def start(name: str, attributes: dict[str, str]) -> None:
        nonlocal depth
        depth += 1
        check_element(name, attributes, depth)

    def end(name: str) -> None:
        nonlocal depth
        depth -= 1

    parser = ParserCreate()
    parser.StartDoctypeDeclHandler, parser.StartElementHandler, parser.EndElementHandler = refuse_doctype, start, end
    parser.Parse(text, True)


def faults_of(document: Element, message: str) -> Iterator[str]:
    """Yield a Document's breaches of its schema, each with a path, in the elements that the gateway reads or writes."""
    return faults(document, (INCOMING | OUTGOING).get(family(message)), "Document", f"{{{_URN}{message}}}")


def official_faults(document: Element, folder: Path) -> list[str]:
    """Return a Document's breaches of ISO's schema, if the folder has it as a file such as ``sese.023.001.11.xsd``.

    BadConfiguration if that file is no schema, or lxml is missing.
    """
    message = message_of(document)
    path = folder / f"{message}.xsd"
    if not path.is_file():
        return []
    require_packages()
    from lxml import etree

    schema, alone = _schema(path, _hash_file(path)), Element(document.tag, document.attrib)
    alone.extend(document)  # Without the text that follows it in an envelope.
    if schema.validate(etree.fromstring(tostring(alone, "unicode"))):
        return []
    errors: Any = schema.error_log
    return [each.message.replace(f"{{{_URN}{message}}}", "")[:300] for each in errors]


def identify_schema(path: Path) -> Definition:
    """Return the message and hash of a schema, as the rulebook names it. Raises InvalidInput."""
    data = read_input(path)
    found = re.search(rf"targetNamespace\s*=\s*[\"']{_URN}([a-z0-9.]{{15}})[\"']", data.decode(errors="replace"))
    if not found or found[1] not in (*READ, *WRITTEN):
        hint = "'p2pledger docs iso-20022' lists the messages"
        what = "it is not the schema of a message that the gateway reads or writes"
        raise InvalidInput(what, where=str(path), hint=hint, code="bad_message")
    return Definition(found[1], sha256(data).hexdigest())


def find_schema_objection(voted: Collection[Definition], message: str, folder: Path | None) -> str:
    """Return why the vote excludes a message or its schema in the folder; empty if it does not."""
    path = folder / f"{message}.xsd" if voted and folder else None
    return find_objection(voted, Definition(message, _hash_file(path) if path and path.is_file() else ""), "schemas")


def _hash_file(path: Path) -> str:
    return sha256(read_input(path)).hexdigest()


@lru_cache(maxsize=32)
def _schema(path: Path, digest: str) -> XMLSchema:
    """Compile a schema. ``digest`` is part of the cache's key, since a vote may replace the file."""
    from lxml import etree

    try:
        return etree.XMLSchema(etree.parse(str(path), etree.XMLParser(resolve_entities=False, no_network=True)))
    except (etree.LxmlError, OSError) as error:
        raise BadConfiguration("it is not an XML schema", where=str(path), why=str(error)[:200]) from None


def write(message: str, content: Mapping[str, Any]) -> bytes:
    """Return a validated Document in UTF-8. Raises InvalidInput ``not_expressible`` if a value violates the schema.

    Keys are names of elements, or paths such as ``TradDt/Dt/Dt``; ``@Ccy`` is an attribute and ``#`` the text beside
    it. A list repeats its element. None and empty texts are left out.
    """
    document = Element("Document", xmlns=_URN + message)
    _fill(document, content)
    indent(document)
    data = f'<?xml version="1.0" encoding="UTF-8"?>\n{tostring(document, "unicode")}\n'.encode()
    for fault in faults_of(parse(data, message), message):
        raise InvalidInput(f"{message} cannot express this", why=fault, code="not_expressible")
    return data


def _fill(element: Element, content: Any) -> None:
    if not isinstance(content, Mapping):
        text = f"{content:f}" if isinstance(content, Decimal) else str(content)
        element.text = text.lower() if isinstance(content, bool) else _NOT_XML.sub("\ufffd", text)
        return
    for path, value in content.items():
        if path == "#":
            _fill(element, value)
        elif path.startswith("@"):
            element.set(path[1:], value)
        elif value not in (None, ""):
            for item in value if isinstance(value, list) else [value]:
                inner = element
                for name in path.split("/"):
                    inner = SubElement(inner, name)
                _fill(inner, item)
