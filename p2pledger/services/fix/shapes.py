"""Reads messages faster by remembering their shapes. A counterparty sends the same few sequences of tags all day.

A *shape* is a message type and its tags in order. Once the dictionary has accepted one message of a shape, its
structure is known to be valid, and only the values of later ones need checking. Whatever is not plainly valid goes to
the dictionary, as do messages with groups or data fields. So the result is always the dictionary's.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from p2pledger.services.fix.dictionary import Dictionary
from p2pledger.services.fix.message import ADMIN_TYPES, Message, Reject

_MAX_SHAPES: Final = 64
_MAX_FRAME_BYTES: Final = 2_048


class _Shape(NamedTuple):
    header: tuple[int, ...]
    body: tuple[int, ...]
    formats: tuple[tuple[int, Callable[[str], object]], ...]
    choices: tuple[tuple[int, frozenset[str]], ...]
    """The format checks and the allowed values, each paired with the position of its field."""


class ShapeReader:
    """Reads messages as the dictionary does, but faster, by caching the tag sequences that were valid.

    Each session has its own reader, so no other session can evict its cache.
    """

    def __init__(self, dictionary: Dictionary) -> None:
        self._dictionary = dictionary
        self._shapes: dict[tuple[str, ...], _Shape] = {}

    def read(self, raw: bytes) -> tuple[Message, Reject | None]:
        if len(raw) > _MAX_FRAME_BYTES:
            return self._dictionary.read(raw)
        parts = raw[:-1].decode("latin-1").replace("=", "\x01=\x01").split("\x01")
        values = parts[2::3]
        if not len(parts) == 3 * raw.count(1) == 3 * parts[1::3].count("=") or "" in values:
            return self._dictionary.read(raw)  # Some field has no value, or not exactly one equals sign.
        key = values[2], *parts[::3]
        if (shape := self._shapes.get(key)) is not None and _is_valid(shape, values):
            header = dict(zip(shape.header, values, strict=False))
            return Message.of(values[2], dict(zip(shape.body, values[len(header) :], strict=False)), header), None
        message, fault = self._dictionary.read(raw)
        if shape is None and fault is None:
            self._learn(key, message)
        return message, fault

    def _learn(self, key: tuple[str, ...], message: Message) -> None:
        dictionary, header, body = self._dictionary, tuple(message.header.values), tuple(message.values)
        tags, layout = (*header, *body), dictionary.messages.get(message.type)
        if layout is None or (*map(str, tags), "10") != key[1:] or not dictionary.data_fields.keys().isdisjoint(tags):
            return
        listed = {**layout.members, **dictionary.header.members}
        if any(listed.get(tag) is not None for tag in tags):
            return
        fields = dictionary.session_fields if message.type in ADMIN_TYPES else dictionary.fields
        checked = [(at, fields[tag]) for at, tag in enumerate(tags) if tag in listed] + [(-1, fields[10])]
        formats = tuple((at, field.format) for at, field in checked if field.format is not None)
        choices = tuple((at, field.values) for at, field in checked if field.values)
        if len(self._shapes) >= _MAX_SHAPES:
            del self._shapes[next(iter(self._shapes))]
        self._shapes[key] = _Shape(header, body, formats, choices)


def _is_valid(shape: _Shape, values: list[str]) -> bool:
    for at, format in shape.formats:
        if format(values[at]) is None:
            return False
    return all(values[at] in choices for at, choices in shape.choices)
