"""Reads, checks and writes ISO 20022 XML by the schema classes of python-iso20022.

The classes carry the rules of the schemas as metadata, and their own parser enforces almost none. ``faults_of`` does:
names, order and number of elements, choices, code lists, lengths, patterns, digits and bounds.
"""

from __future__ import annotations

import codecs
import re
import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields, is_dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache
from importlib import import_module
from importlib.util import find_spec, module_from_spec
from math import inf
from typing import Any, Final, get_args, get_origin
from xml.etree.ElementTree import Element, ParseError, SubElement, fromstring, indent, tostring
from xml.parsers.expat import ExpatError, ParserCreate

from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.text.saved_text import text_of

__all__ = ["ADVICE", "CONFIRMATION", "HOLDINGS", "INSTRUCTION", "faults_of", "parse", "require_packages", "write"]

INSTRUCTION: Final = "sese.023.001.11"
ADVICE: Final = "sese.024.001.12"
CONFIRMATION: Final = "sese.025.001.11"
HOLDINGS: Final = "semt.002.001.11"
MAX_DEPTH: Final = 64
MAX_NAME_LENGTH: Final = 256
"""Of an element, an attribute or a namespace. The parser copies a namespace into every name that uses it."""
_NOT_CHARSETS: Final = ("idna", "punycode", "unicode-escape", "raw-unicode-escape")
"""Python's codecs that are not character sets. The first two take quadratic time."""
_URN: Final = "urn:iso:std:iso:20022:tech:xsd:"
_INSTANCE: Final = "{http://www.w3.org/2001/XMLSchema-instance}"
_DAY: Final = r"\d{4}-\d\d-\d\d"
_ZONE: Final = r"(Z|[+-](0\d|1[0-4]):[0-5]\d)?"
_FORMS: Final = {
    "bool": ("true|false|1|0", "true or false"),
    "Decimal": (r"[+-]?(\d+\.?\d*|\.\d+)", "a number such as 5012.50"),
    "XmlDate": (_DAY + _ZONE, "a date such as 2026-03-02"),
    "XmlDateTime": (rf"{_DAY}T\d\d:\d\d:\d\d(\.\d+)?{_ZONE}", "a time such as 2026-03-02T10:00:00Z"),
}
_NOT_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


def require_packages() -> None:
    """BadConfiguration ``missing_package`` without the extra ``messages``."""
    if find_spec("python_iso20022") is None:
        hint = "In a clone of p2pledger, run: pip install '.[messages]'"
        raise BadConfiguration("messages need the package python_iso20022", hint=hint, code="missing_package")


@cache
def _document_class(message: str) -> Any:
    require_packages()
    area = f"python_iso20022.{message[:4]}"
    # The package of a business area imports all its messages, which takes seconds. An empty one stands in meanwhile.
    spec = None if area in sys.modules else find_spec(area)
    if spec is not None:
        sys.modules[area] = module_from_spec(spec)
    try:
        models = import_module(f"{area}.{message.replace('.', '_')}.models")
    finally:
        if spec is not None:
            del sys.modules[area]
    return getattr(models, message.replace(".", "").capitalize())


@dataclass(frozen=True, slots=True)
class _Part:
    """An element, attribute or text that a class allows."""

    kind: Any
    least: int
    most: float
    facets: Mapping[str, Any]


@cache
def _parts(kind: Any) -> dict[str, _Part]:
    """In the schema's order, by name: ``@Ccy`` for an attribute, ``#`` for the text, ``*`` for any element."""
    parts = {}
    for field in fields(kind):
        facets = field.metadata
        name = {"Element": "", "Attribute": "@", "Wildcard": "*"}.get(facets.get("type", ""), "#")
        least = facets.get("min_occurs", int(facets.get("required", False)))
        most = facets.get("max_occurs", inf) if get_origin(field.type) is list else 1
        parts[name + facets.get("name", "")] = _Part((*get_args(field.type), field.type)[0], least, most, facets)
    return parts


def parse(data: bytes, message: str) -> Element:
    """The one Document in a file, which may stand in an envelope with its header. InvalidInput ``bad_message``."""
    require_packages()
    try:
        text = _decoded(data).lstrip()
        _check_limits(text)
        root = fromstring(text)
    except (ParseError, ExpatError, ValueError, LookupError) as error:
        raise InvalidInput("it is not well-formed XML", why=str(error)[:200], code="bad_message") from None
    documents = [each for each in root.iter() if each.tag.rpartition("}")[2] == "Document"]
    wanted = [each for each in documents if each.tag == f"{{{_URN}{message}}}Document"]
    if len(wanted) > 1:
        raise InvalidInput(f"it holds {len(wanted)} messages", hint="Put each in a file of its own", code="bad_message")
    if not wanted:
        why = f"it is {(*documents, root)[0].tag[:100]}"
        raise InvalidInput(f"it is no Document of {_URN}{message}", why=why, code="bad_message")
    return wanted[0]


def _decoded(data: bytes) -> str:
    declared = re.match(rb"<\?xml[^>]*encoding=[\"'](?!(?i:utf))([\w-]{1,64})", data)
    if not declared:
        return text_of(data, "the message", code="bad_message")
    if (encoding := codecs.lookup(declared[1].decode()).name) in _NOT_CHARSETS:
        raise LookupError(f"unknown encoding: {encoding}")
    return data.decode(encoding)


def _check_limits(text: str) -> None:
    """Read the text without building a tree or expanding namespaces. Without a DOCTYPE there are no entities."""
    depth = 0

    def doctype(*declared: object) -> None:
        raise InvalidInput("it has a DOCTYPE, which ISO 20022 does not allow", code="bad_message")

    def start(name: str, attributes: dict[str, str]) -> None:
        nonlocal depth
        depth += 1
        if depth > MAX_DEPTH:
            raise InvalidInput(f"it is nested more than {MAX_DEPTH} levels deep", code="bad_message")
        namespaces = [value for key, value in attributes.items() if key.partition(":")[0] == "xmlns"]
        if max(map(len, (name, *attributes, *namespaces))) > MAX_NAME_LENGTH:
            raise InvalidInput(f"a name or namespace has more than {MAX_NAME_LENGTH} characters", code="bad_message")

    def end(name: str) -> None:
        nonlocal depth
        depth -= 1

    parser = ParserCreate()
    parser.StartDoctypeDeclHandler, parser.StartElementHandler, parser.EndElementHandler = doctype, start, end
    parser.Parse(text, True)


def faults_of(document: Element, message: str) -> Iterator[str]:
    """What a Document does against its schema, each with the path of its element."""
    return _faults(document, _Part(_document_class(message), 1, 1, {}), "Document", f"{{{_URN}{message}}}")


def _faults(element: Element, part: _Part, path: str, namespace: str) -> Iterator[str]:
    kind = part.kind
    is_choice, parts = "Choice" in kind.__name__, _parts(part.kind) if is_dataclass(kind) else {"#": part}
    if "*" in parts:
        return
    texts = {f"@{name}": value for name, value in element.attrib.items() if not name.startswith(_INSTANCE)}
    if "#" in parts:
        texts["#"] = element.text or ""
    elif any((text or "").strip() for text in (element.text, *(child.tail for child in element))):
        yield f"{path} has text where elements belong"
    for name, text in texts.items():
        if name not in parts:
            yield f"{path} may not have the attribute {name[1:60]}"
        elif fault := _value_fault(text, parts[name]):
            yield f"{path}{name.strip('#')} is {text[:60]!r}, and must {fault}"
    names = [each.tag.removeprefix(namespace) if each.tag[0] == "{" else f"{{}}{each.tag}" for each in element]
    counts, order, reached = Counter([*names, *texts]), list(parts), 0
    for name, inner in parts.items():
        if counts[name] < inner.least:
            yield f"{path}/{name} is missing"
        elif counts[name] > inner.most:
            yield f"{path}/{name} occurs {counts[name]} times, and may occur {inner.most}"
    if is_choice and len(set(names)) != 1:
        yield f"{path} needs exactly one of {', '.join(parts)}"
    for name, child in zip(names, element, strict=True):
        if name not in parts:
            yield f"{path}/{name[:100]} is not in the schema"
            continue
        if order.index(name) < reached:
            yield f"{path}/{name} must come before {order[reached]}"
        reached = order.index(name)
        yield from _faults(child, parts[name], f"{path}/{name}", namespace)


def _value_fault(text: str, part: _Part) -> str:
    """What a value must be or have; empty where it is right."""
    kind, facets = part.kind, part.facets
    if issubclass(kind, Enum):
        codes = [each.value for each in kind]
        return "" if text in codes else f"be one of {', '.join(codes)}"
    if kind is str:
        least, most = facets.get("min_length", 0), facets.get("max_length", inf)
        if not least <= len(text) <= most:
            return f"have {least} to {most} characters"
        return f"match {facets['pattern']}" if "pattern" in facets and not re.fullmatch(facets["pattern"], text) else ""
    (form, words), text = _FORMS[kind.__name__], text.strip(" \t\r\n")
    if not re.fullmatch(form, text, re.ASCII):
        return f"be {words}"
    if kind is Decimal:
        whole, _, fraction = text.lstrip("+-").partition(".")
        fraction = fraction.rstrip("0")
        if len(fraction) > facets.get("fraction_digits", inf):
            return f"have at most {facets['fraction_digits']} decimals"
        if len(whole.lstrip("0") + fraction) > facets.get("total_digits", inf):
            return f"have at most {facets['total_digits']} digits"
        if "min_inclusive" in facets and Decimal(text) < facets["min_inclusive"]:
            return f"be at least {facets['min_inclusive']}"
    elif kind is not bool:
        try:
            date.fromisoformat(text[:10])
            if "T" in text:
                datetime.fromisoformat(text.replace("T24:00:00", "T00:00:00"))
        except ValueError:
            return f"be {words}"
    return ""


def write(message: str, content: Mapping[str, Any]) -> bytes:
    """A checked Document in UTF-8. InvalidInput ``not_expressible`` where a value does not fit the schema.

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
