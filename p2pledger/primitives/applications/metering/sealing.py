"""Finds the objects that outlive a call: everything that an application's modules hold once they are loaded.

A change of one would be lost at a restart, and trials and queries would make it on some nodes only. The guards refuse
it before it happens, since queries run beside blocks. A library's object is sealed, but its inside is not searched.
"""

from __future__ import annotations

import decimal
import functools
import gc
import io
import sys
from collections import ChainMap, UserDict, UserList, defaultdict, deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from types import (
    BuiltinMethodType,
    CellType,
    FunctionType,
    MappingProxyType,
    MethodType,
    MethodWrapperType,
    ModuleType,
    SimpleNamespace,
)
from typing import Any, Final, TypeAliasType, TypeVar

from p2pledger.primitives.applications.metering.meter import Sealed, active_meter, state_error

_UNSEALED: Final = (str, bytes, int, float, type(None), ModuleType)
"""Values that cannot change, and modules, which the guards know by their type."""
_UNGUARDED: Final = frozenset(
    {
        *("_io._IOBase", "codecs.StreamReader", "codecs.StreamWriter", "mmap.mmap"),
        *("codecs.IncrementalDecoder", "codecs.IncrementalEncoder"),
        *("zlib.Compress", "zlib.Decompress", "_bz2.BZ2Compressor", "_bz2.BZ2Decompressor"),
        *("_lzma.LZMACompressor", "_lzma.LZMADecompressor"),
        *("compression.zstd.ZstdCompressor", "compression.zstd.ZstdDecompressor"),
        *("contextlib.ExitStack", "difflib.SequenceMatcher", "graphlib.TopologicalSorter", "html.parser.HTMLParser"),
    }
)
"""The classes whose objects change with almost every use, also by a library to which they are passed."""
_HOLDERS: Final = (
    *(dict, frozendict, list, tuple, set, frozenset),
    *(deque, ChainMap, UserDict, UserList, MappingProxyType, SimpleNamespace),
    *(BuiltinMethodType, MethodType, MethodWrapperType),
    *(CellType, staticmethod, classmethod, property, functools.partial),
)
_DEFERRED: Final = "__annotations__", "__bound__", "__constraints__", "__default__", "__type_params__", "__value__"


def seal(modules: Iterable[ModuleType], instance: object) -> Sealed:
    """Return the objects that these modules and the application's instance lead to."""
    namespaces = {module.__name__: vars(module) for module in modules}
    sealed = {id(each): ("a global variable", each) for each in namespaces.values()}
    waiting: deque[tuple[str, Any]] = deque([("self", vars(instance))])
    for namespace in namespaces.values():
        waiting += [(name, value) for name, value in namespace.items() if not name.startswith("__")]
    waiting += [("a context of the module decimal", each) for each in (decimal.BasicContext, decimal.ExtendedContext)]
    standard_streams = {id(each) for each in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)}
    while waiting:
        name, value = waiting.popleft()
        is_own = type(value).__module__ in namespaces  # A member of a StrEnum is a str, but has attributes.
        if (isinstance(value, _UNSEALED) and not is_own) or id(value) in sealed or id(value) in standard_streams:
            continue
        sealed[id(value)] = name, value
        if isinstance(value, decimal.Context):
            waiting.append((name, value.traps))
        if isinstance(value, type):
            if value.__module__ in namespaces:
                _hide_addresses(value)
                waiting += [(name, each) for each in _evaluate_deferred(value)]
                waiting += [(f"{value.__name__}.{key}", each) for key, each in vars(value).items()]
        elif isinstance(value, FunctionType):
            if value.__module__ in namespaces:
                parts = value.__defaults__, value.__kwdefaults__, value.__closure__, vars(value)
                waiting += [(name, each) for each in _evaluate_deferred(value)]
                waiting += [(f"a default or a variable of {value.__name__}", each) for each in parts]
        elif isinstance(value, TypeAliasType | TypeVar):
            waiting += [(name, each) for each in _evaluate_deferred(value)]
        elif type(value) is functools.cached_property:
            value.__class__ = _UnsealedCachedProperty
        elif isinstance(value, _HOLDERS) or is_own:
            if isinstance(value, defaultdict) and (factory := value.default_factory):
                if getattr(factory, "func", None) is not _create_default:  # Two classes may share their modules.
                    value.default_factory = functools.partial(_create_default, name, factory)
            waiting += [(name, each) for each in (getattr(value, "__dict__", None), *gc.get_referents(value))]
    return sealed


def find_sealing_fault(value: object) -> str:
    """Return why an object must not outlive a call, or an empty text if the guards can protect it."""
    if isinstance(value, io.StringIO | io.BytesIO) and value.closed:  # A ``with`` statement leaves its variable.
        return ""
    if _UNGUARDED.isdisjoint(f"{base.__module__}.{base.__name__}" for base in type(value).__mro__):
        return ""
    return f"holds a {type(value).__name__}, which changes when it is used: create it inside the method"


def _evaluate_deferred(value: object) -> list[object]:
    """Return the annotations, the aliased type and the like, which Python evaluates on their first use.

    Only the first call in each process would otherwise pay for their steps.
    """
    found = []
    for attribute in _DEFERRED:
        with suppress(Exception):  # Such as a name under TYPE_CHECKING. Then each use evaluates it, and fails alike.
            found.append(getattr(value, attribute))
    return found


def _hide_addresses(kind: Any) -> None:
    """Remove the address from the default ``repr`` of a class's instances, since it differs between processes."""

    def describe(self: object) -> str:
        text: str = super(kind, self).__repr__()  # In a subclass, a later base may have a ``repr`` of its own.
        return text.replace(f" at {id(self):#x}>", ">")

    if kind.__repr__ is object.__repr__:
        kind.__repr__ = describe


def _create_default(name: str, factory: Callable[[], object]) -> object:
    """Refuse to add a key to a sealed ``defaultdict``, which a mere lookup does."""
    if active_meter():
        raise state_error(name)
    return factory()


class _UnsealedCachedProperty(functools.cached_property[Any]):
    """Keeps no value in a sealed object: the first call would take more steps than the later ones."""

    def __get__(self, instance: Any, owner: type[Any] | None = None) -> Any:
        if instance is not None and (meter := active_meter()) and id(vars(instance)) in meter.sealed:
            return self.func(instance)
        return super().__get__(instance, owner)
