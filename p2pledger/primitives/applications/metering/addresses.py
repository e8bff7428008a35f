"""Refuses to turn a value into text that shows its address in memory, which differs between validators."""

from __future__ import annotations

import hashlib
from functools import partial
from types import BuiltinMethodType, CoroutineType, FunctionType, GeneratorType, MethodType
from typing import Any, Final

_SHOWING_ADDRESSES: Final = frozenset(
    {BuiltinMethodType, CoroutineType, FunctionType, GeneratorType, MethodType, memoryview, partial}
    | {type(hashlib.sha256()), type(hashlib.shake_128())}
)
_DEFAULTS: Final = (object.__repr__, object.__str__, object.__format__)


def require_no_address(value: object) -> None:
    """Raise RuntimeError for a function, a generator, or an object such as a ``map`` that has no text of its own."""
    kind: Any = type(value)
    if kind is str or kind is int:
        return
    if kind in _SHOWING_ADDRESSES or (kind.__repr__, kind.__str__, kind.__format__) == _DEFAULTS:
        raise RuntimeError(
            f"the text of a {kind.__name__} has its address, which differs between validators: is () or list() missing?"
        )
