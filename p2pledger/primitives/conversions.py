"""Converts an application's integers, buffers and texts, such as NumPy's, to ``int``, ``bytes`` and ``str``.

Any other value is returned unchanged, so that the caller's own check refuses it with its own error.
"""

from __future__ import annotations

from decimal import Decimal
from operator import index
from typing import Any, Final

_COMMON_TYPES: Final = frozenset({str, int, float, Decimal, bool, bytes, list, tuple, dict, type(None)})
_BYTE_FORMATS: Final = ("B", "b", "c")


def convert_integer(value: Any) -> Any:
    """Return an object with ``__index__`` as an int. A bool stays a bool."""
    if isinstance(value, int) or not hasattr(value, "__index__"):
        return value
    try:
        return index(value)
    except TypeError:  # An array has the method too.
        return value


def convert_buffer(value: Any) -> Any:
    """Return a flat buffer of bytes as bytes. Wider items are left alone, since their bytes depend on the machine."""
    if type(value) in _COMMON_TYPES:
        return value
    try:
        view = memoryview(value)
    except TypeError, ValueError:
        return value
    return view.tobytes() if view.ndim == 1 and view.format.endswith(_BYTE_FORMATS) else value


def convert_text(value: Any) -> Any:
    """Return a subclass of str, such as an item of an array or an enum, as a plain str, which the codec requires."""
    return str.__str__(value) if isinstance(value, str) else value


def convert_argument(value: Any) -> Any:
    """Convert a value that may be an integer, a buffer or a text."""
    return value if type(value) in _COMMON_TYPES else convert_buffer(convert_integer(convert_text(value)))
