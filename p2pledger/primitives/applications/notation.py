"""An application's values as JSON and as text, for commands, the HTTP API and the explorer.

In JSON, bytes and accounts are hexadecimal strings. An account among a call's arguments may also be a name.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from p2pledger.primitives.applications.parameters import check_arguments
from p2pledger.primitives.applications.values import Account, decode_value, encode_value
from p2pledger.primitives.responses.applications import MethodLine, MethodParameter
from p2pledger.primitives.text.parsers import parse_json


def value_to_json(value: Any, name_of: Callable[[bytes], str] = bytes.hex) -> Any:
    """Return a value with only the types of JSON. ``name_of`` gives the text of an account."""
    if isinstance(value, Account):
        return name_of(bytes(value))
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, dict):
        return {name: value_to_json(each, name_of) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [value_to_json(each, name_of) for each in value]
    return value


def value_text(value: Any, name_of: Callable[[bytes], str] = bytes.hex) -> str:
    """Return a value as one line of JSON."""
    return json.dumps(value_to_json(value, name_of), ensure_ascii=False)


def fields_text(fields: Mapping[str, Any], name_of: Callable[[bytes], str] = bytes.hex) -> str:
    """Return arguments or the fields of an event as ``name=value, ...``."""
    return ", ".join(f"{name}={value_text(value, name_of)}" for name, value in fields.items())


def call_text(method: str, arguments: bytes, name_of: Callable[[bytes], str] = bytes.hex) -> str:
    """Return a call as ``method(name=value, ...)``. Arguments that are no map of values are shown in hexadecimal."""
    with suppress(ValueError, TypeError):
        fields = decode_value(arguments) if arguments else {}
        if type(fields) is dict and encode_value(fields):  # A caller can send any MessagePack.
            return f"{method}({fields_text(fields, name_of)})"
    return f"{method}({arguments.hex()})"


def arguments_from_json(line: MethodLine, given: object) -> dict[str, Any]:
    """Convert the hexadecimal strings among a call's arguments to bytes. Accounts stay strings. Raises ValueError."""

    def convert(wanted: str, value: object) -> object:
        is_hex = isinstance(value, str) and re.fullmatch("(?:[0-9a-fA-F]{2})*", value)
        return bytes.fromhex(str(value)) if wanted == "bytes" and is_hex else value

    named = [
        MethodParameter(each.name, each.type.replace("Account", "str"), each.is_required) for each in line.parameters
    ]
    return check_arguments(named, given, convert)


def arguments_from_words(line: MethodLine, words: Mapping[str, str]) -> dict[str, Any]:
    """Convert a command's arguments. A str, bytes or Account is the word itself, and all else JSON. ValueError."""
    types = {each.name: each.type.removesuffix(" | None") for each in line.parameters}
    given: dict[str, object] = {}
    for name, word in words.items():
        given[name] = word
        if types.get(name, "str") not in ("str", "bytes", "Account"):
            with suppress(ValueError):
                given[name] = parse_json(word)
    return arguments_from_json(line, given)
