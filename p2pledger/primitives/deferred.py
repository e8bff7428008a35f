"""Dataclasses whose methods are compiled when they are first used.

``dataclasses.dataclass`` compiles six methods for each frozen class at import. A node imports 1,300 such classes and
uses few of those methods, so that was half of its start. The ``dataclass`` of this file adds the slots, and defers the
methods and the standard decorator's analysis of the fields. The result is an ordinary dataclass, and the two kinds can
inherit from each other. Type checkers take it for the standard one.

Two threads may compile one method at the same time. Both get the same result, so there is no lock.
"""

from __future__ import annotations

import dataclasses
import inspect
import re
import reprlib
import sys
from collections.abc import Callable, Iterable
from dataclasses import MISSING, FrozenInstanceError, fields
from functools import cache, partial
from types import CodeType, LazyImportType
from typing import TYPE_CHECKING, Any, Final, get_origin

from p2pledger.primitives.accelerators import accelerate, layout_of


def resolve_lazy_imports(package: str) -> None:
    """Perform the lazy imports (PEP 810) of a package's loaded modules, and of those that this loads."""
    done = set[str]()
    while names := [name for name in [*sys.modules] if name.startswith(f"{package}.") and name not in done]:
        for module in map(sys.modules.__getitem__, names):
            for name in [name for name, value in vars(module).copy().items() if type(value) is LazyImportType]:
                getattr(module, name)
        done.update(names)


def defer(kind: type[Any], name: str, make: Callable[[type[Any]], object]) -> None:
    """Give a class an attribute that becomes ``make(kind)`` when it is first read."""
    setattr(kind, name, _DeferredAttribute(kind, name, make))


class _DeferredAttribute:
    __slots__ = ("kind", "make", "name")

    def __init__(self, kind: type[Any], name: str, make: Callable[[type[Any]], Any]) -> None:
        self.kind, self.name, self.make = kind, name, make

    def __get__(self, instance: object, owner: type[Any] | None = None) -> Any:
        made = self.make(self.kind)
        setattr(self.kind, self.name, made)
        return made.__get__(instance, owner) if hasattr(made, "__get__") else made


if TYPE_CHECKING:
    from dataclasses import dataclass as dataclass
else:

    def dataclass(kind=None, /, **options):
        """Act like ``dataclasses.dataclass``, but compile methods on first use if the options are exactly
        ``frozen=True, slots=True``.
        """
        decorate = _build_dataclass if options == {"frozen": True, "slots": True} else dataclasses.dataclass(**options)
        return decorate if kind is None else decorate(kind)


@dataclasses.dataclass(frozen=True, slots=True)
class _TemplateDataclass:
    """A template that supplies the attributes common to all frozen slotted dataclasses."""


def _build_dataclass(given: type[Any]) -> type[Any]:
    annotations = inspect.get_annotations(given)
    if not _is_plain(given, annotations):
        return dataclasses.dataclass(frozen=True, slots=True)(given)
    defaults = {name: getattr(given, name) for name in annotations if hasattr(given, name)}
    names = [name for name, hint in annotations.items() if not _NO_FIELD.match(_hint_text(hint))]
    inherited = {slot for base in given.__mro__[1:] for slot in _slots_of(base)}
    dropped = {*names, *inherited, *_DROPPED_ATTRIBUTES}
    members = {name: value for name, value in vars(given).items() if name not in dropped}
    members["__dataclass_fields__"] = None  # ``__init_subclass__`` recognises the finished class by this name.
    members["__slots__"] = tuple([name for name in names if name not in inherited])
    members["__qualname__"] = given.__qualname__
    metaclass: Any = type(given)
    kind: type[Any] = metaclass(given.__name__, given.__bases__, members | _SHARED_ATTRIBUTES)
    defer(kind, "__dataclass_fields__", partial(_make_fields, annotations, defaults))
    for name, make in _METHOD_FACTORIES.items():
        defer(kind, name, make)
    if "__match_args__" not in members:
        defer(kind, "__match_args__", _make_match_args)
    if not given.__doc__:
        defer(kind, "__doc__", _make_doc)
    return kind


def _make_fields(annotations: dict[str, Any], defaults: dict[str, Any], kind: type[Any]) -> dict[str, Any]:
    """Return the ``__dataclass_fields__`` of a class, inherited ones first.

    The standard decorator reads them from a copy without bases, since it would compile methods for a frozen subclass.
    """
    members = {**defaults, "__annotations__": annotations, "__module__": kind.__module__, "__doc__": kind.__name__}
    copy: type[Any] = dataclasses.dataclass(init=False, repr=False, eq=False)(type(kind.__name__, (), members))
    found = [getattr(base, "__dataclass_fields__", {}) for base in (*kind.__mro__[:0:-1], copy)]
    return {name: one for each in found for name, one in each.items()}


def _make_match_args(kind: type[Any]) -> tuple[str, ...]:
    return tuple([one.name for one in fields(kind) if not one.kw_only])


def _hint_text(hint: object) -> str:
    return hint if isinstance(hint, str) else repr(get_origin(hint) or hint)


def _slots_of(kind: type[Any]) -> Iterable[str]:
    slots: str | Iterable[str] = vars(kind).get("__slots__", ())
    return (slots,) if isinstance(slots, str) else slots


def _is_plain(given: type[Any], annotations: dict[str, Any]) -> bool:
    """Return whether a class's methods can be deferred: it defines none of the generated methods itself, its
    constructor takes just its fields, and the dataclasses among its bases are deferred too.
    """
    own, shared = vars(given), _SHARED_ATTRIBUTES["__dataclass_params__"]
    return (
        own.keys().isdisjoint([*_SHARED_ATTRIBUTES, *_METHOD_FACTORIES, "__slots__"])
        and all(vars(base).get("__dataclass_params__", shared) is shared for base in given.__mro__[1:])
        and not any("InitVar" in _hint_text(hint) for hint in annotations.values())
        and all(one.init and one.default_factory is MISSING for one in own.values() if type(one) is dataclasses.Field)
    )


def _compile_method(kind: type[Any], name: str, parameters: str, lines: list[str], **names: Any) -> Any:
    """Compile a method that can refer to ``names``. It gets the globals of the class's module, for its annotations."""
    body = "\n  ".join(lines or ["pass"])
    source = f"def outer({', '.join(names)}):\n def {name}({parameters}):\n  {body}\n return {name}"
    made: dict[str, Any] = {}
    exec(_compile_source(source), getattr(sys.modules.get(kind.__module__), "__dict__", {}), made)
    method = made["outer"](**names)
    method.__qualname__ = f"{kind.__qualname__}.{name}"
    return method


@cache
def _compile_source(source: str) -> CodeType:
    """Compile source, with a cache because many classes have the same fields and so the same methods."""
    return compile(source, "<string>", "exec", dont_inherit=True)


def _make_init(kind: type[Any]) -> Any:
    """Generate ``__init__`` for a class.

    It sets each slot through its descriptor, which is faster than the standard ``object.__setattr__``.
    """
    own = fields(kind)
    names = {f"_set_{one.name}": getattr(kind, one.name).__set__ for one in own}
    names |= {f"_default_{one.name}": one.default for one in own if one.default is not MISSING}
    parameters = [_parameter_source(one) for one in own if not one.kw_only]
    if by_name := [_parameter_source(one) for one in own if one.kw_only]:
        parameters += ["*", *by_name]
    lines = [f"_set_{one.name}(self, {one.name})" for one in own]
    if hasattr(kind, "__post_init__"):
        lines.append("self.__post_init__()")
    method = _compile_method(kind, "__init__", ", ".join(["self", *parameters]), lines, **names)
    method.__annotate__ = lambda _format: {**{one.name: one.type for one in own}, "return": None}
    return method if by_name else accelerate("init", layout_of(kind), method.__defaults__ or ())(method)


def _parameter_source(field: dataclasses.Field[Any]) -> str:
    return field.name if field.default is MISSING else f"{field.name}=_default_{field.name}"


def _tuple_source(of: str, chosen: Iterable[dataclasses.Field[Any]]) -> str:
    return "(" + "".join([f"{of}.{one.name}, " for one in chosen]) + ")"


def _make_eq(kind: type[Any]) -> Any:
    compared = [one for one in fields(kind) if one.compare]
    same = f"{_tuple_source('self', compared)} == {_tuple_source('other', compared)}"
    line = f"return {same} if other.__class__ is self.__class__ else NotImplemented"
    return _compile_method(kind, "__eq__", "self, other", [line])


def _make_hash(kind: type[Any]) -> Any:
    hashed = [one for one in fields(kind) if (one.compare if one.hash is None else one.hash)]
    return _compile_method(kind, "__hash__", "self", [f"return hash({_tuple_source('self', hashed)})"])


def _make_repr(kind: type[Any]) -> Any:
    shown = ", ".join([f"{one.name}={{self.{one.name}!r}}" for one in fields(kind) if one.repr])
    line = f"return self.__class__.__qualname__ + f'({shown})'"
    return reprlib.recursive_repr()(_compile_method(kind, "__repr__", "self", [line]))


def _make_doc(kind: type[Any]) -> str:
    return kind.__name__ + str(inspect.signature(kind)).removesuffix(" -> None")


def _refuse_to_set(self: object, name: str, value: object) -> None:
    raise FrozenInstanceError(f"cannot assign to field {name!r}")


def _refuse_to_delete(self: object, name: str) -> None:
    raise FrozenInstanceError(f"cannot delete field {name!r}")


_NO_FIELD: Final = re.compile(r"(\w+\.)?(ClassVar|KW_ONLY)\b|<dataclasses\._KW_ONLY_TYPE")
"""Matches the annotations that declare no field."""
_DROPPED_ATTRIBUTES: Final = {"__dict__", "__weakref__"} - vars(_TemplateDataclass).keys()
"""The attributes that the standard decorator of this Python version leaves out of a slotted class."""
_METHOD_FACTORIES: Final = {"__init__": _make_init, "__eq__": _make_eq, "__hash__": _make_hash, "__repr__": _make_repr}
_SHARED_ATTRIBUTES: Final = {
    "__setattr__": _refuse_to_set,
    "__delattr__": _refuse_to_delete,
    **{
        name: vars(_TemplateDataclass)[name]
        for name in ("__dataclass_params__", "__getstate__", "__setstate__", "__replace__")
    },
}
