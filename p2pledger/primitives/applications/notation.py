"""An application's values as JSON and as text, for commands, the HTTP API and the explorer.

In JSON, bytes and accounts are hexadecimal strings, a Decimal is its text, and a date or a time is that of ISO 8601.
An integer that a double would round is a string too. Among a call's arguments, an account may also be a name.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date
from decimal import Decimal
from typing import Any, Final

from p2pledger.primitives.applications.annotations import Dialect, parse_type
from p2pledger.primitives.applications.parameters import check_arguments
from p2pledger.primitives.applications.scalars import scalar_from_text, scalar_text
from p2pledger.primitives.applications.value_types import Choice, Nullable, is_scalar
from p2pledger.primitives.applications.values import Account, decode_value, encode_value
from p2pledger.primitives.responses.applications import MethodLine
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys

MAX_JSON_INTEGER: Final = 2**53 - 1


def value_to_json(value: Any, name_of: Callable[[bytes], str] = bytes.hex) -> Any:
    """Return a value with only the types of JSON. ``name_of`` gives the text of an account."""
    if isinstance(value, Account):
        return name_of(bytes(value))
    if isinstance(value, bytes | Decimal | date) or (type(value) is int and abs(value) > MAX_JSON_INTEGER):
        return scalar_text(value)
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
    """Convert the strings among a call's arguments to their scalars. Accounts stay strings. Raises ValueError."""
    return check_arguments(line.parameters, given, scalar_from_text, Dialect.NAMED_ACCOUNTS)


def arguments_from_words(line: MethodLine, words: Mapping[str, str]) -> dict[str, Any]:
    """Convert a command's arguments. A string of JSON is written without quotes, and all else as JSON. ValueError."""
    types = {each.name: each.type for each in line.parameters}
    given: dict[str, object] = {}
    for name, word in words.items():
        given[name] = word
        if not _is_string(types.get(name, "str"), word):
            with suppress(ValueError):
                given[name] = parse_json(word, make_object=reject_duplicate_keys)
    return arguments_from_json(line, given)


def _is_string(type_text: str, word: str) -> bool:
    """Return whether a word stands for itself. Where null is no valid string, it stands for None."""
    wanted = parse_type(type_text)
    wanted = wanted.item if isinstance(wanted, Nullable) else wanted
    if isinstance(wanted, Choice):
        return word in wanted.values
    if wanted.text in ("str", "bytes", "Account"):
        return True
    return is_scalar(wanted) and wanted.text not in ("int", "bool") and word != "null"
