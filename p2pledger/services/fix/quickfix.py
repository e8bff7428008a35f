"""Reads a counterparty's dictionary in QuickFIX's XML format.

The file comes from outside. Its size, nesting and expansion through components are bounded, and a document type
declaration is refused, so it can neither define entities nor name other files.
"""

from __future__ import annotations

from hashlib import sha256
from pathlib import Path
from typing import Final, NoReturn
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers.expat import ExpatError, ParserCreate

from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.market.definitions import Definition
from p2pledger.services.fix.dictionary import FIX44, FIX50SP2, FIXT11, Dictionary, Field, Layout, define_field
from p2pledger.services.fix.message import ADMIN_TYPES
from p2pledger.services.fix.standard import standard_dictionary

MAX_FILE_BYTES: Final = 8 * 2**20
_MAX_DEPTH: Final = 32
_MAX_MEMBERS: Final = 2_000_000
"""The maximum number of members in all layouts together, after components are expanded."""


def read_dictionary(path: Path, transport: Path | None = None) -> Dictionary:
    """Return the strict dictionary of a FIX 4.4 or FIX 5.0 SP2 file. Raises BadConfiguration.

    For 5.0 SP2, ``transport`` names the FIXT.1.1 file with the header and session messages; by default they are the
    built-in ones.
    """
    return read_dictionary_files(path, transport)[0]


def identify_dictionary(path: Path) -> Definition:
    """Return a dictionary's version and hash, as the rulebook names it. Raises BadConfiguration."""
    file = _File(path)
    if file.version != FIXT11:
        read_dictionary(path)
    return file.definition


def read_dictionary_files(path: Path, transport: Path | None = None) -> tuple[Dictionary, tuple[Definition, ...]]:
    """Like ``read_dictionary``, but also return the version and hash of each file as it was read."""
    application = _File(path)
    definitions = [application.definition]
    if application.version not in ("FIX.4.4", "FIX.5.0"):
        application.refuse(f"it is for {application.version}, not FIX 4.4 or 5.0 SP2")
    own = application.dictionary()
    if application.version == FIX44:
        if transport is not None:
            application.refuse("FIX 4.4 has no separate transport dictionary")
        return application.checked(own), tuple(definitions)
    session = standard_dictionary(FIXT11)
    if transport is not None:
        file = _File(transport)
        if file.version != FIXT11:
            file.refuse(f"it is for {file.version}, not {FIXT11}")
        session = file.checked(file.dictionary())
        definitions.append(file.definition)
    admin = {kind: layout for kind, layout in session.messages.items() if kind in ADMIN_TYPES or transport}
    dictionary = session._replace(
        messages={**own.messages, **admin},
        fields={**session.fields, **own.fields},
        data_fields={**session.data_fields, **own.data_fields},
        is_tolerant=False,
    )
    return dictionary, tuple(definitions)


class _File:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._root, digest = self._parse()
        self.version = ".".join(
            self._root.get(name, default) for name, default in (("type", "FIX"), ("major", "?"), ("minor", "?"))
        )
        self.definition = Definition(FIX50SP2 if self.version == "FIX.5.0" else self.version, digest)
        self._tags: dict[str, int] = {}
        self._fields: dict[int, Field] = {}
        self._data_fields: dict[int, int] = {}
        self._components = {each.get("name", ""): each for each in self._root.iterfind("components/component")}
        self._expanded: dict[str, Layout] = {}
        self._depths: dict[int, int] = {}
        self._members = 0

    def refuse(self, why: str) -> NoReturn:
        raise BadConfiguration("the FIX dictionary cannot be used", where=str(self._path), why=why)

    def _parse(self) -> tuple[Element, str]:
        """Return the root element, and the SHA-256 of the file."""
        builder, parser = TreeBuilder(), ParserCreate()
        parser.StartElementHandler, parser.EndElementHandler = builder.start, builder.end
        parser.StartDoctypeDeclHandler = lambda *_: self.refuse("it has a document type declaration")
        try:
            with self._path.open("rb") as file:
                data = file.read(MAX_FILE_BYTES + 1)
            if len(data) > MAX_FILE_BYTES:
                self.refuse(f"it is larger than {MAX_FILE_BYTES:,} bytes")
            parser.Parse(data, True)
        except OSError as error:
            self.refuse(error.strerror or str(error))
        except (ExpatError, LookupError, ValueError) as error:  # The last two come from an unknown encoding.
            self.refuse(f"it is not well-formed XML: {error}")
        root = builder.close()
        if root.tag != "fix":
            self.refuse("its root element is not <fix>")
        return root, sha256(data).hexdigest()

    def dictionary(self) -> Dictionary:
        for each in self._root.iterfind("fields/field"):
            name, number = each.get("name", ""), each.get("number", "")
            if not (number.isascii() and number.isdigit() and len(number) < 10 and int(number)):
                self.refuse(f"field {name!r} has no valid number")
            values = frozenset(value.get("enum", "") for value in each.iterfind("value"))
            # MsgType is checked against the messages, of which a transport dictionary lists only its own.
            is_open = each.get("allowOtherValues") == "true" or int(number) == 35
            self._tags[name] = int(number)
            self._fields[int(number)] = define_field(each.get("type", "").upper(), frozenset() if is_open else values)
        header, trailer = (self._layout(self._root.find(name), 0) for name in ("header", "trailer"))
        messages = {each.get("msgtype", ""): self._layout(each, 0) for each in self._root.iterfind("messages/message")}
        return Dictionary(self.version, header, trailer, messages, self._fields, self._fields, self._data_fields)

    def checked(self, dictionary: Dictionary) -> Dictionary:
        """Return the dictionary after checking that it has the session messages and the required header and trailer."""
        if missing := ADMIN_TYPES - dictionary.messages.keys():
            self.refuse(f"it lacks the session messages {', '.join(sorted(missing))}")
        if not dictionary.header.members.keys() >= {8, 9, 34, 35, 49, 52, 56} or 10 not in dictionary.trailer.members:
            self.refuse("its header or trailer lacks a required standard field")
        return dictionary

    def _layout(self, element: Element | None, depth: int) -> Layout:
        if depth > _MAX_DEPTH:
            self.refuse(f"components and groups contain themselves, or are nested more than {_MAX_DEPTH} deep")
        members: dict[int, Layout | None] = {}
        required: dict[int, None] = {}
        for child in () if element is None else element:
            name, is_required = child.get("name", ""), child.get("required", "").upper() == "Y"
            if child.tag == "component":
                if name not in self._components:
                    self.refuse(f"component {name!r} is not defined")
                if name not in self._expanded:
                    self._expanded[name] = self._layout(self._components[name], depth + 1)
                part = self._expanded[name]
            elif name not in self._tags:
                self.refuse(f"field {name!r} is not defined")
            else:
                tag = self._tags[name]
                if self._fields[tag].type in ("DATA", "XMLDATA"):
                    self._note_data_field(name, next(reversed(members), 0))
                part = Layout({tag: self._group(child, depth) if child.tag == "group" else None}, (tag,))
            self._members += len(part.members) + 1
            if self._members > _MAX_MEMBERS:
                self.refuse(f"its components expand to more than {_MAX_MEMBERS:,} fields")
            members.update(part.members)
            required.update(dict.fromkeys(part.required if is_required else ()))
        return Layout(members, tuple(required))

    def _group(self, element: Element, depth: int) -> Layout:
        group = self._layout(element, depth + 1)
        if not group.members or not group.members.keys().isdisjoint((8, 9, 10, 35)):
            self.refuse(f"group {element.get('name')!r} is empty, or contains a field of the frame")
        # Components are expanded once, so the depth of the recursion says nothing about groups inside them.
        self._depths[id(group)] = 1 + max(self._depths[id(each)] if each else 0 for each in group.members.values())
        if self._depths[id(group)] > _MAX_DEPTH:
            self.refuse(f"groups are nested more than {_MAX_DEPTH} deep")
        return group

    def _note_data_field(self, name: str, previous: int) -> None:
        length = self._tags.get(f"{name}Len") or self._tags.get(f"{name}Length") or previous
        if length and self._fields[length].type in ("LENGTH", "INT") and self._tags[name] not in (8, 9, 10, 35):
            self._data_fields[self._tags[name]] = length
